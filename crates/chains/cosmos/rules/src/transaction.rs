//! Builds the transaction of an attempt, and encodes it for signing and for sending.

use std::collections::BTreeMap;

use prost::Message;
use quorate_protocol::attempt::{Item, Task, Work};
use quorate_protocol::multisig::{Order, start_number};
use quorate_protocol::wire::{CosmosAttempt, CosmosCoin};
use quorate_protocol::{NodeId, Rules};
use sha2::{Digest as _, Sha256};

use crate::account::Account;
use crate::payments::{Payments, units_in};
use crate::sdk::{Any, AuthInfo, Fee, MsgSend, TxBody, TxRaw};

/// Every tag has this bit, which makes it a height that no chain reaches. JavaScript can still hold
/// such a number exactly.
const TAGGED: u64 = 1 << 52;

/// The tag of a cancellation has this bit. The bits below it are from the hash of the payload.
const CANCELS: u64 = 1 << 51;

/// The sequence of a nonce under the current starting point.
pub fn sequence_of(work: &Work, nonce: u64) -> Option<u64> {
    start_number(&work.rules.chain().start)?.checked_add(nonce.checked_sub(work.start_nonce)?)
}

/// One `MsgSend` from the account.
#[derive(Clone, PartialEq, Message)]
pub struct Transaction {
    /// The recipient.
    #[prost(string, tag = 1)]
    pub to: String,
    /// What it gets, sorted by denomination.
    #[prost(message, repeated, tag = 2)]
    pub coins: Vec<CosmosCoin>,
    /// The memo.
    #[prost(string, tag = 3)]
    pub memo: String,
    /// The `timeout_height`, from [`tag_of`].
    #[prost(uint64, tag = 4)]
    pub tag: u64,
    /// The number that the chain has given the account.
    #[prost(uint64, tag = 5)]
    pub account_number: u64,
    /// The account's sequence.
    #[prost(uint64, tag = 6)]
    pub sequence: u64,
    /// The gas limit.
    #[prost(uint64, tag = 7)]
    pub gas: u64,
    /// The total fee in the native asset.
    #[prost(uint64, tag = 8)]
    pub fee: u64,
}

/// An amount of a denomination.
pub fn coin(denom: &str, units: u128) -> CosmosCoin {
    let denom = denom.to_owned();
    let amount = units.to_string();
    CosmosCoin { denom, amount }
}

/// The signed number that tells equal payments apart. A transaction's hash cannot, because anybody
/// can encode the same signed content in another way.
pub fn tag_of(payload: &[u8], cancels: bool) -> u64 {
    let hash = blake3::derive_key("quorate.cosmos.tag.v1", payload);
    let bits = hash[..8]
        .iter()
        .fold(0, |all, byte| all << 8 | u64::from(*byte));
    let kind = if cancels { CANCELS } else { 0 };
    TAGGED | kind | (bits & (CANCELS - 1))
}

/// Whether a tag is that of a cancellation.
pub fn is_cancellation(tag: u64) -> bool {
    tag & CANCELS > 0
}

/// The tag of any transaction in a block.
pub fn tag_in(raw: &[u8]) -> Option<u64> {
    let body = TxBody::decode(&*TxRaw::decode(raw).ok()?.body_bytes);
    Some(body.ok()?.timeout_height)
}

fn coins_json(coins: &[CosmosCoin]) -> String {
    let all = coins
        .iter()
        .map(|coin| format!(r#"{{"amount":"{}","denom":"{}"}}"#, coin.amount, coin.denom));
    Vec::from_iter(all).join(",")
}

impl Transaction {
    /// Reads a transaction in a block, if Quorate has built it. The account number and the sequence stay 0.
    pub fn read(raw: &[u8]) -> Option<Self> {
        let raw = TxRaw::decode(raw).ok()?;
        let body = TxBody::decode(&*raw.body_bytes).ok()?;
        // `TAGGED` is the highest bit of every tag.
        if !(TAGGED..2 * TAGGED).contains(&body.timeout_height) {
            return None;
        }
        let message = Any::decode(body.messages.first()?.as_slice()).ok()?;
        let send = MsgSend::decode(&*message.value).ok()?;
        let auth_info = AuthInfo::decode(&*raw.auth_info_bytes).ok()?;
        let fee = Fee::decode(&*auth_info.fee).ok()?;
        Some(Self {
            to: send.to_address,
            coins: send.amount,
            memo: String::from_utf8(body.memo).ok()?,
            tag: body.timeout_height,
            gas: fee.gas_limit,
            fee: fee.amount.first()?.amount.parse().ok()?,
            ..Self::default()
        })
    }

    /// Whether it is a recovery, whose tag follows from its own content and not from a ballot.
    pub fn is_recovery(&self, rules: &Rules) -> bool {
        let untagged = Self {
            tag: 0,
            ..self.clone()
        };
        self.tag == tag_of(&untagged.digest(rules), false)
    }

    /// The transaction for a nonce. An error is a human-readable reason.
    pub fn of(
        work: &Work,
        nonce: u64,
        item: &Item,
        parameters: CosmosAttempt,
    ) -> Result<Self, String> {
        let chain = work.rules.chain();
        let cancels = item.task == Task::Cancel;
        let format = Payments::of(chain);
        let CosmosAttempt {
            account_number,
            gas,
            fee,
            coins,
            ..
        } = parameters;
        if parameters.cancels != cancels || gas == 0 || fee == 0 {
            return Err("an attempt needs gas and a fee, and must say whether it cancels".into());
        }
        let (to, coins, memo) =
            match Order::read(&item.payload).ok_or("the payload cannot be read")? {
                // The chain has no empty transaction, so the account sends itself one unit.
                _ if cancels && coins.is_empty() => (
                    chain.account.clone(),
                    vec![coin(format.denom(None), 1)],
                    String::new(),
                ),
                // The payee and the amount come from the decided value, and never from the proposer.
                Order::Pay { value, .. } if coins.is_empty() => {
                    let transfer = format.transfer(&value)?;
                    let denom = format.denom(transfer.token.as_ref());
                    (
                        transfer.payee.to_string(),
                        vec![coin(denom, transfer.units)],
                        transfer.memo,
                    )
                }
                // The chain refuses a list of coins that is empty or not sorted.
                Order::HandOver { to, assets }
                    if !cancels
                        && !coins.is_empty()
                        && coins.is_sorted_by(|one, next| one.denom < next.denom)
                        && coins.iter().all(|coin| {
                            assets.contains(&coin.denom) && units_in(&coin.amount).is_some()
                        }) =>
                {
                    (to, coins, String::new())
                }
                _ => {
                    return Err(
                        "only a handover names amounts, which must be of its own assets".into(),
                    );
                }
            };
        let sequence = sequence_of(work, nonce).ok_or("the nonce has no sequence")?;
        let tag = tag_of(&item.payload, cancels);
        Ok(Self {
            to,
            coins,
            memo,
            tag,
            account_number,
            sequence,
            gas,
            fee,
        })
    }

    fn fee_coins(&self, rules: &Rules) -> Vec<CosmosCoin> {
        vec![coin(
            Payments::of(rules.chain()).denom(None),
            self.fee.into(),
        )]
    }

    /// The Amino JSON that members sign. Only the memo can have characters that need escaping.
    fn sign_doc(&self, rules: &Rules, chain_id: &str) -> String {
        let Self {
            to,
            tag,
            account_number,
            sequence,
            gas,
            ..
        } = self;
        let from = &rules.chain().account;
        let fee = coins_json(&self.fee_coins(rules));
        let coins = coins_json(&self.coins);
        let escape = |letter| match letter {
            '"' | '\\' => format!("\\{letter}"),
            '&' | '<' | '>' => format!("\\u{:04x}", u32::from(letter)),
            _ => letter.to_string(),
        };
        let memo = String::from_iter(self.memo.chars().map(escape));
        let send = format!(r#"{{"amount":[{coins}],"from_address":"{from}","to_address":"{to}"}}"#);
        format!(
            r#"{{"account_number":"{account_number}","chain_id":"{chain_id}","fee":{{"amount":[{fee}],"gas":"{gas}"}},"memo":"{memo}","msgs":[{{"type":"cosmos-sdk/MsgSend","value":{send}}}],"sequence":"{sequence}","timeout_height":"{tag}"}}"#
        )
    }

    /// The hash that a chain key signs.
    pub fn digest(&self, rules: &Rules) -> [u8; 32] {
        Sha256::digest(self.sign_doc(rules, &rules.chain().chain_id)).into()
    }

    /// The same after an upgrade has changed the chain's id, unless that id is not valid.
    pub fn digest_on(&self, rules: &Rules, chain_id: &str) -> Option<[u8; 32]> {
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "._-".contains(letter);
        let is_valid = !chain_id.is_empty() && chain_id.chars().all(is_plain);
        is_valid.then(|| Sha256::digest(self.sign_doc(rules, chain_id)).into())
    }

    /// The bytes to send, if at least t members have signed.
    pub fn signed(&self, rules: &Rules, signatures: &BTreeMap<NodeId, Vec<u8>>) -> Option<Vec<u8>> {
        self.encoded(rules, signatures, &[])
    }

    fn message(&self, rules: &Rules) -> Vec<u8> {
        let send = MsgSend {
            from_address: rules.chain().account.clone(),
            to_address: self.to.clone(),
            amount: self.coins.clone(),
        };
        Any::pack("/cosmos.bank.v1beta1.MsgSend", &send).encode_to_vec()
    }

    fn encoded(
        &self,
        rules: &Rules,
        signatures: &BTreeMap<NodeId, Vec<u8>>,
        further: &[Self],
    ) -> Option<Vec<u8>> {
        let witness = Account::of(rules)?.witness(self.sequence, signatures)?;
        let sends = std::iter::once(self).chain(further);
        let body = TxBody {
            messages: sends.map(|send| send.message(rules)).collect(),
            memo: self.memo.clone().into(),
            timeout_height: self.tag,
        };
        let fee = Fee {
            amount: self.fee_coins(rules),
            gas_limit: self.gas,
        };
        let auth_info = AuthInfo {
            signer_infos: vec![witness.signer_info.encode_to_vec()],
            fee: fee.encode_to_vec(),
        };
        let raw = TxRaw {
            body_bytes: body.encode_to_vec(),
            auth_info_bytes: auth_info.encode_to_vec(),
            signatures: vec![witness.signature.encode_to_vec()],
        };
        Some(raw.encode_to_vec())
    }

    /// The bytes for a simulation, which counts the gas for signatures but does not verify them.
    /// The sends of `further` transactions follow its own.
    pub fn unsigned(&self, rules: &Rules, further: &[Self]) -> Option<Vec<u8>> {
        let blanks = rules
            .members()
            .map(|member| (member.node_id.clone(), vec![0; 64]));
        self.encoded(rules, &blanks.collect(), further)
    }
}
