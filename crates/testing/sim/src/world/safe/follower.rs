//! Models what a node reads about the Safe through its own endpoint: the last final block, the
//! account's nonce at that block, and the payment markers. It reads events only when a marker is
//! missing.

use quorate_engine::{ChainAnswer, Sighting};
use quorate_ethereum_rules::{Mark, Word};
use quorate_protocol::wire::{ChainOutcome, Reservation};

use super::{SafeChain, final_at};

/// How many blocks a lagging endpoint is behind.
const BEHIND: u64 = 30;

/// What is wrong with an endpoint.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::world) struct Endpoint {
    pub(in crate::world) lags: bool,
    pub(in crate::world) hides: bool,
    pub(in crate::world) lies: bool,
}

/// The last final block that a node has accepted. It is stored on the node's disk.
#[derive(Debug)]
pub(super) struct Believed {
    block: u64,
    hash: Vec<u8>,
    /// That block has changed. The node observes nothing until an operator has reconciled it.
    pub(super) is_broken: bool,
    /// An operator has been told.
    pub(super) is_told: bool,
}

impl Believed {
    pub(super) fn block(&self) -> u64 {
        self.block
    }
}

impl SafeChain {
    /// What became of a reservation, as far as a machine's follower knows.
    pub(super) fn look(
        &mut self,
        (place, endpoint): (usize, Endpoint),
        reservation: &Reservation,
        payment: Word,
    ) -> ChainAnswer {
        let head = self.blocks.head;
        let block = final_at(head.saturating_sub(if endpoint.lags { BEHIND } else { 0 }));
        if let Some(believed) = self.believed.get_mut(&place) {
            believed.is_broken |= believed.hash != self.blocks.hash(believed.block);
            if believed.is_broken {
                return ChainAnswer::Unavailable("a final block was undone".into());
            } else if block < believed.block {
                return ChainAnswer::Unavailable("the endpoint is behind".into());
            }
        }
        let hash = self.blocks.hash(block);
        let believed = Believed {
            block,
            hash,
            is_broken: false,
            is_told: false,
        };
        self.believed.insert(place, believed);
        ChainAnswer::Seen(match endpoint.lies {
            true => made_up(reservation.nonce, block),
            false => self.seen(reservation, payment, block, endpoint.hides),
        })
    }

    fn seen(&self, reservation: &Reservation, payment: Word, block: u64, hides: bool) -> Sighting {
        let account = &self.account;
        let used = usize::try_from(reservation.nonce).ok();
        let used = used.and_then(|nonce| account.done.get(nonce));
        let Some(used) = used.filter(|used| used.block <= block) else {
            return Sighting::Unused {
                final_block: Some(block),
            };
        };
        let cancellation = || {
            let tx = account.safe.cancellation(reservation.nonce);
            account.safe.hash(&tx)
        };
        let mark = Mark::of(&reservation.payload);
        let mark = mark.and_then(|mark| mark.read(&account.mark(&mark.key, block)));
        let (outcome, tx_hash, number) = match mark {
            Some((number, true)) => (ChainOutcome::Confirmed, payment.to_vec(), number),
            Some((number, false)) => (ChainOutcome::Reverted, Vec::new(), number),
            None if !hides && used.tx_hash == payment && !used.succeeded => {
                (ChainOutcome::Reverted, payment.to_vec(), used.block)
            }
            None if !hides && used.payload.is_empty() && used.tx_hash == cancellation() => {
                (ChainOutcome::Cancelled, cancellation().to_vec(), used.block)
            }
            None => return taken(),
        };
        Sighting::Final {
            outcome,
            tx_hash,
            block_number: number,
            block_hash: self.blocks.hash(number),
        }
    }
}

/// An unexpected transaction took the nonce.
fn taken() -> Sighting {
    Sighting::Final {
        outcome: ChainOutcome::NonceTaken,
        tx_hash: Vec::new(),
        block_number: 0,
        block_hash: Vec::new(),
    }
}

/// A false observation. All lying endpoints agree, as if they belonged to one provider.
fn made_up(nonce: u64, block: u64) -> Sighting {
    let outcome = match nonce % 4 {
        0 => ChainOutcome::Confirmed,
        1 => ChainOutcome::Reverted,
        2 => return taken(),
        _ => {
            return Sighting::Unused {
                final_block: Some(block),
            };
        }
    };
    Sighting::Final {
        outcome,
        tx_hash: b"made up".to_vec(),
        block_number: block,
        block_hash: b"made up".to_vec(),
    }
}
