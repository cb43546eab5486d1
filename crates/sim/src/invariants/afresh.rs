//! A node reads the head of the replicated log again before each send to the chain. The reservation
//! that it read before signing the transaction may be out of date by then.

use std::collections::BTreeSet;

use quorate_engine::{ChainAsk, Effect};

use crate::world::World;
use crate::world::chain::read;
use crate::world::happening::{Happening, Invariant, Sort};

/// The log's head is read between signing and sending, and before each further sending.
#[derive(Default)]
pub(super) struct Afresh {
    /// By machine and nonce: signed or sent since the head was last read.
    stale: BTreeSet<(usize, u64)>,
}

impl Invariant for Afresh {
    fn name(&self) -> &'static str {
        "afresh"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::OtherEffect, Sort::AskChain, Sort::Died]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Effect { place, effect } => match effect {
                Effect::ReadHead { .. } => self.stale.retain(|(of, _)| of != place),
                Effect::Chain { ask, .. } => match ask {
                    ChainAsk::Prepare { reservation, .. } => {
                        self.stale.insert((*place, reservation.nonce));
                    }
                    ChainAsk::Send { raw } => {
                        let nonce = read(raw).map_or(0, |(nonce, ..)| nonce);
                        if !self.stale.insert((*place, nonce)) {
                            return Err(format!(
                                "{} sends nonce {nonce} and has not read the log's head again",
                                world.node_id(*place)
                            ));
                        }
                    }
                    ChainAsk::Look { .. } | ChainAsk::Deliver(_) => {}
                },
                _ => {}
            },
            Happening::Died { place, .. } => self.stale.retain(|(of, _)| of != place),
            _ => {}
        }
        Ok(())
    }
}
