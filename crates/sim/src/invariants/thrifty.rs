//! A node signs no fee above its trustee's ceiling, and none above twice its estimate unless a
//! replacement needs it. The fees of an attempt and of all that must execute before it stay within
//! the daily ceiling, whichever rivals the chain takes, and also after a lost disk.

use std::collections::BTreeMap;

use bitcoin::Transaction;
use bitcoin::consensus::deserialize;
use quorate_bitcoin_rules::LEAST_RATE;
use quorate_engine::{ChainAnswer, ChainAsk, Effect, Event};
use quorate_protocol::attempt::{Attempt, Ceilings};

use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// A day, less the time by which an attempt can precede its first signature.
const DAY_MS: u64 = 23 * 60 * 60 * 1_000;

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Thrifty {
    /// The ceilings that each machine's engine was last given.
    ceilings: BTreeMap<usize, Ceilings>,
}

impl Invariant for Thrifty {
    fn name(&self) -> &'static str {
        "thrifty"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Seen, Sort::AskChain]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Event {
                place,
                event:
                    Event::Chain {
                        answer: ChainAnswer::Planned(plan),
                        ..
                    },
            } => {
                self.ceilings.insert(*place, plan.ceilings);
                Ok(())
            }
            Happening::Effect {
                place,
                effect:
                    Effect::Chain {
                        ask: ChainAsk::Sign(attempt),
                        ..
                    },
            } => {
                let name = world.node_id(*place);
                let bounds = self
                    .bounds(world, *place, attempt)
                    .ok_or_else(|| format!("{name} signs without a plan"))?;
                match bounds.into_iter().find(|(fees, most, _)| fees > most) {
                    Some((fees, most, what)) => Err(format!(
                        "{name} signs for fees of {fees}, but {what} is {most}"
                    )),
                    None => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }
}

impl Thrifty {
    /// Each amount, with its bound and the name of that bound.
    fn bounds(
        &self,
        world: &World,
        place: usize,
        attempt: &Attempt,
    ) -> Option<[(u64, u64, &'static str); 4]> {
        let (chain, machine, ceilings) = (
            world.bitcoin()?,
            &world.places()[place],
            self.ceilings.get(&place)?,
        );
        let (tx, fee): (Transaction, _) = (
            deserialize(&attempt.built.transaction).ok()?,
            attempt.built.fee,
        );
        let has: u64 = tx
            .input
            .iter()
            .filter_map(|it| chain.amount(&it.previous_output))
            .sum();
        let true_fee = has.saturating_sub(tx.output.iter().map(|it| it.value.to_sat()).sum());

        let counts = |it: &Attempt| !it.only_cancels() && !it.is_handover;
        let parent = |tx: &Transaction| chain.candidates.get(&tx.input[0].previous_output.txid);
        let earlier = std::iter::successors(parent(&tx), |it| parent(&it.tx));
        let earlier =
            earlier.filter(|it| counts(&it.attempt) && world.now_ms() < it.signed_ms + DAY_MS);
        let daily = if counts(attempt) {
            fee + earlier.map(|it| it.attempt.built.fee).sum::<u64>()
        } else {
            0
        };

        let (size, rate) = (
            size_of(attempt)?,
            LEAST_RATE.max(*chain.highest_rates.get(&machine.member())?),
        );
        let rivals = machine
            .engine()?
            .state()
            .attempts()
            .iter()
            .filter(|it| it.is_complete() && it.slot() == attempt.slot());
        let replacing = rivals.filter_map(|it| {
            Some((it.built.fee + size).max(it.built.fee * size * 13 / (10 * size_of(it)?)))
        });
        Some([
            (true_fee, fee, "the stated fee"),
            (fee, ceilings.max_fee, "its ceiling"),
            (daily, ceilings.max_daily_fees, "its daily ceiling"),
            (
                fee,
                replacing.fold(2 * rate * size / 1_000, u64::max),
                "the most that its estimate allows",
            ),
        ])
    }
}

/// Slightly more than the size of the signed transaction, in vB.
fn size_of(attempt: &Attempt) -> Option<u64> {
    let tx: Transaction = deserialize(&attempt.built.transaction).ok()?;
    let witness = 10 + 73 * attempt.rules.threshold() + 34 * attempt.rules.total();
    Some((tx.base_size() + 3 + tx.input.len() * witness / 4) as u64)
}
