//! A model of the Bitcoin network, with coins, a mempool and blocks. It knows nothing of Quorate,
//! and verifies multisig witnesses without the product's code.

use std::collections::BTreeMap;

use bitcoin::absolute::LockTime;
use bitcoin::hashes::Hash as _;
use bitcoin::secp256k1::{PublicKey, Secp256k1};
use bitcoin::sighash::SighashCache;
use bitcoin::transaction::Version;
use bitcoin::{BlockHash, OutPoint, Script, Transaction, TxIn, TxOut, Txid, ecdsa};
use quorate_protocol::sends::Sent;

use crate::world::blocks::Blocks;
use crate::world::multisig::model::{Market, OUTSIDE};

/// A valid transaction.
#[derive(Clone)]
pub(super) struct Valid {
    pub(super) tx: Transaction,
    pub(super) txid: Txid,
    /// `None` for a transaction that was made outside Quorate. It always pays enough.
    pub(super) fee: Option<u64>,
}

impl Valid {
    fn inputs(&self) -> impl Iterator<Item = OutPoint> {
        self.tx.input.iter().map(|it| it.previous_output)
    }

    fn rate(&self) -> u64 {
        self.fee
            .map_or(u64::MAX, |it| it * 1_000 / self.tx.vsize() as u64)
    }
}

#[derive(Default)]
pub(super) struct Network {
    pub(super) blocks: Blocks,
    /// The transactions of the best chain in their order, each with its height.
    pub(super) mined: Vec<(u64, Valid)>,
    pub(super) mempool: Vec<Valid>,
    /// Every output of the best chain, and the transaction that has spent it.
    pub(super) coins: BTreeMap<OutPoint, (TxOut, Option<Txid>)>,
    made: u32,
}

impl Network {
    pub(super) fn hash(&self, height: u64) -> BlockHash {
        BlockHash::from_byte_array(blake3::hash(&self.blocks.hash(height)).into())
    }

    pub(super) fn unspent(&self, at: &OutPoint) -> Option<&TxOut> {
        self.coins
            .get(at)
            .filter(|it| it.1.is_none())
            .map(|it| &it.0)
    }

    /// Makes a deposit, or a transaction in which the owners spend a coin by hand.
    pub(super) fn by_hand(&mut self, input: Option<OutPoint>, output: Vec<TxOut>) -> Valid {
        self.made += 1;
        let input = input.map(|previous_output| TxIn {
            previous_output,
            ..TxIn::default()
        });
        let tx = Transaction {
            version: Version::TWO,
            lock_time: LockTime::from_consensus(self.made),
            input: input.into_iter().collect(),
            output,
        };
        Valid {
            txid: tx.compute_txid(),
            tx,
            fee: None,
        }
    }

    /// Applies the consensus rules.
    pub(super) fn validate(&self, tx: Transaction) -> Option<Valid> {
        let mut has = 0;
        for (index, input) in tx.input.iter().enumerate() {
            let coin = self.unspent(&input.previous_output)?;
            unlock(&tx, index, coin)?;
            has += coin.value.to_sat();
        }
        let fee = has.checked_sub(tx.output.iter().map(|it| it.value.to_sat()).sum())?;
        Some(Valid {
            txid: tx.compute_txid(),
            tx,
            fee: Some(fee),
        })
    }

    /// Applies the relay policy. A replacement must raise the rate, and pay for its own size.
    pub(super) fn relay(&mut self, tx: Transaction, minimum: u64) -> Option<Sent> {
        let is_dust = |it: &TxOut| it.value < it.script_pubkey.minimal_non_dust();
        let txid = tx.compute_txid();
        if self.mempool.iter().any(|it| it.txid == txid) {
            return Some(Sent::Held);
        }
        let new = self
            .validate(tx)
            .filter(|it| !it.tx.output.iter().any(is_dust))?;
        if new.rate() < minimum.max(1_000) {
            return Some(Sent::TooCheap("mempool min fee not met".into()));
        }
        let conflicts = |old: &Valid| old.inputs().any(|it| new.inputs().any(|own| own == it));
        let outbid = |sum, old: &Valid| Some(sum + old.fee.filter(|_| old.rate() < new.rate())?);
        let least = self
            .mempool
            .iter()
            .filter(|it| conflicts(it))
            .try_fold(new.tx.vsize() as u64, outbid);
        if least.is_none() || new.fee < least {
            let is_outside = self
                .mempool
                .iter()
                .any(|it| it.fee.is_none() && conflicts(it));
            return Some(Sent::RivalHeld(
                if is_outside {
                    OUTSIDE
                } else {
                    "insufficient fee"
                }
                .into(),
            ));
        }
        self.mempool.retain(|it| !conflicts(it));
        self.mempool.push(new);
        Some(Sent::Held)
    }

    /// Mines a block. The miner puts `private` first, whatever its fee is.
    pub(super) fn mine(&mut self, market: Market, private: Option<Valid>) {
        self.blocks.head += 1;
        private.into_iter().for_each(|it| self.include(it));
        for it in std::mem::take(&mut self.mempool) {
            if it.rate() >= market.minimum && it.inputs().all(|at| self.unspent(&at).is_some()) {
                match it.rate() >= market.price.max(market.landing) && !market.is_empty {
                    true => self.include(it),
                    false => self.mempool.push(it),
                }
            }
        }
    }

    fn include(&mut self, valid: Valid) {
        self.mark_inputs(&valid, Some(valid.txid));
        for (vout, output) in (0..).zip(&valid.tx.output) {
            self.coins
                .insert(OutPoint::new(valid.txid, vout), (output.clone(), None));
        }
        self.mined.push((self.blocks.head, valid));
    }

    fn mark_inputs(&mut self, valid: &Valid, spender: Option<Txid>) {
        for at in valid.inputs() {
            self.coins.entry(at).and_modify(|it| it.1 = spender);
        }
    }

    /// Replaces the blocks from this height on by empty ones. A lost deposit never returns.
    pub(super) fn undo(&mut self, from: u64, is_lost: bool) {
        self.blocks.undo(from);
        while let Some((_, valid)) = self.mined.pop_if(|it| it.0 >= from) {
            self.coins.retain(|at, _| at.txid != valid.txid);
            self.mark_inputs(&valid, None);
            if !is_lost {
                self.mempool.insert(0, valid);
            }
        }
    }
}

/// Runs `OP_CHECKMULTISIG` for one P2WSH input.
fn unlock(tx: &Transaction, index: usize, coin: &TxOut) -> Option<()> {
    let witness: Vec<_> = tx.input[index].witness.iter().collect();
    let [[], signatures @ .., script] = &witness[..] else {
        return None;
    };
    let script = Script::from_bytes(script);
    let mut words = script.instructions().flatten();
    let threshold = words.next()?.script_num()?;
    let mut keys = words.filter_map(|it| PublicKey::from_slice(it.push_bytes()?.as_bytes()).ok());
    let (curve, mut cache) = (Secp256k1::verification_only(), SighashCache::new(tx));
    for bytes in signatures {
        let it = ecdsa::Signature::from_slice(bytes).ok()?;
        let digest = cache
            .p2wsh_signature_hash(index, script, coin.value, it.sighash_type)
            .ok()?;
        keys.find(|key| {
            curve
                .verify_ecdsa(&digest.into(), &it.signature, key)
                .is_ok()
        })?;
    }
    (script.to_p2wsh() == coin.script_pubkey && signatures.len() as i64 == threshold).then_some(())
}
