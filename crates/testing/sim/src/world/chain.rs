//! A model of a ledger with one account. It has blocks at a fixed interval, pending transactions,
//! reorganisations and unexpected transactions. Nonces are used in order, as on Ethereum. Like
//! the real ledger, it executes one payment for each `tx_id`, whoever sends it.

use std::collections::BTreeMap;

use prost::Message as _;
use quorate_engine::{ChainAnswer, ChainAsk, Sighting};
use quorate_ethereum_rules::ChainAddress;
use quorate_protocol::wire::Payload;

use super::blocks::{BLOCK_MS, Blocks};

/// A transaction in a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mined {
    /// Its nonce.
    pub nonce: u64,
    /// Its payload.
    pub payload: Vec<u8>,
    /// Its hash.
    pub tx_hash: Vec<u8>,
    /// It took effect; false when the chain reverted it.
    pub succeeded: bool,
    /// Height of its block.
    pub block: u64,
    /// Sent by somebody else than the nodes, or by operators to cancel; of a Safe, whatever
    /// is no payment of the trustees' multi-send.
    pub foreign: bool,
    /// Whom an account with owners has paid with it. A multisig account names its payee by a hash.
    pub payee: Option<ChainAddress>,
    /// What has left such an account beside the fee: each address, with its amount. The first nonce of
    /// a transaction has all.
    pub outputs: Vec<(Vec<u8>, u64)>,
}

#[derive(Clone, Debug)]
struct Waiting {
    payload: Vec<u8>,
    tx_hash: Vec<u8>,
    foreign: bool,
}

/// The chain.
#[derive(Debug, Default)]
pub struct Chain {
    first_nonce: u64,
    /// The depth at which an unexpected transaction is final. The rules must name a depth for which
    /// this is true, or a reservation could never be replaced safely.
    confirmations: u64,
    /// In blocks, by nonce: those before the next nonce, without a gap.
    mined: BTreeMap<u64, Mined>,
    waiting: BTreeMap<u64, Waiting>,
    blocks: Blocks,
    /// Payloads that the chain reverts.
    pub(super) reverted: std::collections::BTreeSet<Vec<u8>>,
}

/// What the chain did while time passed.
#[derive(Debug)]
pub(super) enum Change {
    Mined(Mined),
    Undone(Mined),
}

impl Chain {
    pub(super) fn new(first_nonce: u64, confirmations: u32) -> Self {
        Self {
            first_nonce,
            confirmations: confirmations.into(),
            ..Self::default()
        }
    }

    /// What is in blocks now, by nonce.
    pub fn mined(&self) -> impl Iterator<Item = &Mined> {
        self.mined.values()
    }

    /// The nonce that the account's next transaction must have.
    pub fn next_nonce(&self) -> u64 {
        self.first_nonce + self.mined.len() as u64
    }

    /// Mines what waits, up to this moment.
    pub(super) fn advance(&mut self, now: u64) -> Vec<Change> {
        let mut changes = Vec::new();
        let head = now / BLOCK_MS;
        if head <= self.blocks.head {
            return changes;
        }
        // Everything that waits goes into the first of the new blocks.
        let block = self.blocks.head + 1;
        self.blocks.head = head;
        while let Some(next) = self.waiting.remove(&self.next_nonce()) {
            let nonce = self.next_nonce();
            let mined = Mined {
                nonce,
                succeeded: !self.reverted.contains(&next.payload)
                    && self.marked(&next.payload).is_none(),
                payload: next.payload,
                tx_hash: next.tx_hash,
                block,
                foreign: next.foreign,
                payee: None,
                outputs: Vec::new(),
            };
            self.mined.insert(nonce, mined.clone());
            changes.push(Change::Mined(mined));
        }
        let used = self.next_nonce();
        self.waiting.retain(|nonce, _| *nonce >= used);
        changes
    }

    /// Drops the last `depth` blocks. What was in them waits again, unless it is lost.
    pub(super) fn reorganise(&mut self, depth: u32, lost: bool) -> Vec<Change> {
        let is_final = |mined: &&Mined| mined.foreign && self.depth(mined) >= self.confirmations;
        let rest = self.mined.values().filter(is_final).map(|m| m.block + 1);
        let from = rest.max().unwrap_or(1).max(self.blocks.last(depth));
        self.blocks.undo(from);
        let mut changes = Vec::new();
        while let Some(last) = self.mined.last_entry() {
            if last.get().block < from {
                break;
            }
            let mined = last.remove();
            if !lost {
                let waiting = Waiting {
                    payload: mined.payload.clone(),
                    tx_hash: mined.tx_hash.clone(),
                    foreign: mined.foreign,
                };
                self.waiting.insert(mined.nonce, waiting);
            }
            changes.push(Change::Undone(mined));
        }
        changes
    }

    pub(super) fn drop_waiting(&mut self) {
        self.waiting.clear();
    }

    /// Somebody with the chain key sends what no reservation explains.
    pub(super) fn transact(&mut self, nonce: u64, payload: Vec<u8>) {
        self.take(nonce, payload, true);
    }

    /// Lets a transaction wait for a block. Only a foreign transaction can replace one of the
    /// nodes' transactions.
    fn take(&mut self, nonce: u64, payload: Vec<u8>, foreign: bool) {
        let there = self.waiting.get(&nonce);
        if nonce >= self.next_nonce() && there.is_none_or(|there| foreign && !there.foreign) {
            let tx_hash = hash_of(nonce, foreign, &payload);
            self.waiting.insert(
                nonce,
                Waiting {
                    payload,
                    tx_hash,
                    foreign,
                },
            );
        }
    }

    /// Answers an engine.
    pub(super) fn answer(&mut self, ask: ChainAsk) -> ChainAnswer {
        match ask {
            ChainAsk::Look { reservation, .. } => ChainAnswer::Seen(self.look(reservation.nonce)),
            ChainAsk::Plan(_) | ChainAsk::Sign(_) => {
                ChainAnswer::Unavailable("this chain has no attempts".into())
            }
            ChainAsk::Deliver(delivery) => {
                self.take(delivery.nonce, delivery.call, false);
                ChainAnswer::Delivered
            }
        }
    }

    /// The payment that has set a payload's marker.
    pub fn marked(&self, payload: &[u8]) -> Option<&Mined> {
        let marker = |payload| Some(Payload::decode(payload).ok()?.tx_id);
        let wanted = marker(payload).filter(|it| !it.is_empty())?;
        self.mined()
            .find(|it| it.succeeded && marker(&it.payload).as_ref() == Some(&wanted))
    }

    /// How deep it lies: 1 is the head itself.
    fn depth(&self, mined: &Mined) -> u64 {
        self.blocks.head - mined.block + 1
    }

    fn look(&self, nonce: u64) -> Sighting {
        if let Some(mined) = self.mined.get(&nonce) {
            // A payment that was made before is reported with the earlier block.
            let first = (!mined.succeeded)
                .then(|| self.marked(&mined.payload))
                .flatten();
            let first = first.filter(|it| it.nonce < nonce).unwrap_or(mined);
            let is_same = first.payload == mined.payload;
            return Sighting::Included {
                tx_hash: if is_same {
                    first.tx_hash.clone()
                } else {
                    Vec::new()
                },
                payload: mined.payload.clone(),
                succeeded: first.succeeded && is_same,
                block_number: first.block,
                block_hash: self.blocks.hash(first.block),
                depth: self.depth(mined),
            };
        }
        match self.waiting.get(&nonce) {
            Some(waiting) => Sighting::Pending {
                tx_hash: waiting.tx_hash.clone(),
                payload: waiting.payload.clone(),
            },
            None => Sighting::Nothing,
        }
    }
}

fn hash_of(nonce: u64, foreign: bool, payload: &[u8]) -> Vec<u8> {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&nonce.to_be_bytes());
    hasher.update(&[u8::from(foreign)]);
    hasher.update(payload);
    hasher.finalize().as_bytes().to_vec()
}
