//! Builds the transaction of an attempt.
//!
//! The inputs are the anchor and some deposits. Output 0 takes all change and is the next anchor.
//! The payments follow in the order of their nonces. The last output holds a digest of everything
//! that the attempt means, for two reasons. An anchor then stands for the same payments in every
//! branch of the replicated log. And a liar cannot combine signatures for two attempts that each
//! understate another input, which would turn the difference into a fee.

use std::collections::BTreeSet;

use bitcoin::absolute::LockTime;
use bitcoin::consensus::{deserialize, serialize};
use bitcoin::hashes::Hash as _;
use bitcoin::transaction::Version;
use bitcoin::{Amount, OutPoint, ScriptBuf, Sequence, Transaction, TxIn, TxOut, Txid};
use prost::Message as _;
use quorate_protocol::attempt::{Attempt, AttemptId, Built, Draft, Item, Task, Work};
use quorate_protocol::wire::{BitcoinAttempt, BitcoinCoin, Payload};
use quorate_protocol::{Rules, Value};

use crate::account::Account;
use crate::payments::{DUST, Payments};

/// The most nonces of one transaction. Even 20 of 20 keys then need only 60,000 of the 100,000 vB
/// that nodes relay.
pub const MAX_NONCES: u64 = 500;

/// The most inputs beside the anchor.
pub const MAX_DEPOSITS: usize = 49;

/// The script lengths of the change and of the digest.
pub(crate) const FIXED_OUTPUTS: [usize; 2] = [34, 34];

/// A transaction's id in the byte order that block explorers show.
pub fn id_of(txid: Txid) -> AttemptId {
    let mut id = txid.to_byte_array();
    id.reverse();
    id
}

/// The inverse of [`id_of`].
pub fn txid_of(mut id: AttemptId) -> Txid {
    id.reverse();
    Txid::from_byte_array(id)
}

/// The root coin that these rules name.
pub fn root_of(rules: &Rules) -> Option<OutPoint> {
    rules.chain().start.parse().ok()
}

/// What a proposer chooses. Amounts are in satoshis.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Parameters {
    /// The anchor and then the deposits, each with its amount.
    pub inputs: Vec<(OutPoint, u64)>,
    /// The total fee.
    pub fee: u64,
}

impl Parameters {
    /// The canonical bytes.
    pub fn encode(&self) -> Vec<u8> {
        let coin = |&(at, satoshis): &(OutPoint, u64)| BitcoinCoin {
            txid: id_of(at.txid).into(),
            vout: at.vout,
            satoshis,
        };
        let inputs = self.inputs.iter().map(coin).collect();
        BitcoinAttempt {
            inputs,
            fee: self.fee,
        }
        .encode_to_vec()
    }

    /// Reads canonical bytes with 1 to 50 different inputs, and amounts that can exist.
    pub fn read(draft: &Draft) -> Option<Self> {
        let wire = BitcoinAttempt::decode(&*draft.parameters).ok()?;
        let coin = |input: BitcoinCoin| {
            Some((
                OutPoint::new(txid_of(input.txid.try_into().ok()?), input.vout),
                input.satoshis,
            ))
        };
        let inputs: Vec<_> = wire.inputs.into_iter().map(coin).collect::<Option<_>>()?;
        let different = inputs
            .iter()
            .map(|&(outpoint, _)| outpoint)
            .collect::<BTreeSet<_>>()
            .len();
        let is_valid = different == inputs.len()
            && (1..=MAX_DEPOSITS + 1).contains(&different)
            && inputs
                .iter()
                .map(|&(_, satoshis)| satoshis)
                .fold(wire.fee, u64::max)
                <= Amount::MAX_MONEY.to_sat();
        let parameters = Self {
            inputs,
            fee: wire.fee,
        };
        // The bytes enter the transaction's digest, so another encoding would make another rival.
        (is_valid && parameters.encode() == draft.parameters).then_some(parameters)
    }
}

/// The sum of these coins.
pub(crate) fn total(coins: &[(OutPoint, u64)]) -> u64 {
    coins
        .iter()
        .map(|&(_, satoshis)| satoshis)
        .fold(0, u64::saturating_add)
}

/// The output of an item, if it is a payment.
pub(crate) fn payment_of(item: &Item) -> Option<TxOut> {
    if item.task != Task::Pay {
        return None;
    }
    let payload = Payload::decode(&*item.payload).ok()?;
    let value = Value::try_from(&payload.value?).ok()?;
    Payments::on(&item.rules.chain().chain_id)?
        .output(&value)
        .ok()
}

/// The attempt that has created an anchor, or `None` for the root.
fn parent_of(anchor: OutPoint, nonce: u64, work: &Work) -> Result<Option<AttemptId>, String> {
    if Some(anchor) == root_of(&work.rules) && nonce == work.start_nonce {
        return Ok(None);
    }
    // If any other coin could stand for this nonce, two transactions could both pay the nonce.
    let id = id_of(anchor.txid);
    let is_known = work.attempts.iter().any(|parent| {
        parent.built.id == id
            && parent.draft.nonces.end == nonce
            && parent.rules.chain().start == work.rules.chain().start
    });
    match is_known && anchor.vout == 0 {
        true => Ok(Some(id)),
        false => Err(format!(
            "the coin {anchor} does not stand for nonce {nonce}"
        )),
    }
}

pub(crate) fn build(draft: &Draft, work: &Work) -> Result<Built, String> {
    let Parameters { inputs, fee } =
        Parameters::read(draft).ok_or("the parameters are not valid")?;
    let (anchor, _) = inputs[0];
    let parent = parent_of(anchor, draft.nonces.start, work)?;
    let mut meaning = blake3::Hasher::new();
    meaning
        .update(b"quorate.bitcoin-attempt.v1\0")
        .update(&work.rules.digest().0);
    meaning
        .update(&draft.nonces.start.to_be_bytes())
        .update(blake3::hash(&draft.parameters).as_bytes());
    let mut output = Vec::new();
    let mut account = work.rules.chain().account.clone();
    for item in work.items.values() {
        meaning
            .update(&[u8::from(item.task == Task::Cancel)])
            .update(blake3::hash(&item.payload).as_bytes());
        match item.task {
            Task::Pay => output.push(payment_of(item).ok_or("a payload is not a payment")?),
            Task::HandOver => {
                account = Payload::decode(&*item.payload)
                    .unwrap_or_default()
                    .destination
            }
            Task::Cancel => {}
        }
    }
    let paid: u64 = output.iter().map(|payment| payment.value.to_sat()).sum();
    let change = total(&inputs).saturating_sub(paid + fee);
    // The change is the next anchor, so it must exist, and nodes do not relay dust.
    if change < DUST {
        return Err(format!("the change would be less than {DUST} satoshis"));
    }
    let payments = Payments::on(&work.rules.chain().chain_id).ok_or("the network is unknown")?;
    output.insert(
        0,
        TxOut {
            value: Amount::from_sat(change),
            script_pubkey: payments.payee(&account)?.script_pubkey(),
        },
    );
    output.push(TxOut {
        value: Amount::ZERO,
        script_pubkey: ScriptBuf::new_op_return(meaning.finalize().as_bytes()),
    });
    let input = |&(previous_output, _): &(OutPoint, u64)| TxIn {
        previous_output,
        sequence: Sequence::ENABLE_RBF_NO_LOCKTIME,
        ..TxIn::default()
    };
    let tx = Transaction {
        version: Version::TWO,
        lock_time: LockTime::ZERO,
        input: inputs.iter().map(input).collect(),
        output,
    };
    Ok(Built {
        id: id_of(tx.compute_txid()),
        parent,
        fee,
        transaction: serialize(&tx),
    })
}

/// What a member signs for an attempt, which is one digest for each input.
pub fn digests(attempt: &Attempt) -> Option<Vec<[u8; 32]>> {
    let amounts = Parameters::read(&attempt.draft)?
        .inputs
        .into_iter()
        .map(|(_, satoshis)| satoshis);
    Account::of(&attempt.rules)?.digests(&deserialize(&attempt.built.transaction).ok()?, amounts)
}

/// The largest size of an attempt with its signatures, in vB.
pub(crate) fn vsize(attempt: &Attempt) -> Option<u64> {
    let tx: Transaction = deserialize(&attempt.built.transaction).ok()?;
    Some(Account::of(&attempt.rules)?.vsize(
        tx.input.len(),
        tx.output.iter().map(|output| output.script_pubkey.len()),
    ))
}
