//! Attempts grow the replicated log at a bounded rate, and only while a ballot waits for the chain.
//! A member gets 16 attempts for each step that t members have taken together, and one more for each
//! hour. This holds for what the log accepts from a liar, and for what an honest node proposes.
//! On Cosmos and Solana, the log accepts that many for the payment of each nonce and for its cancellation.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::Effect;
use quorate_protocol::attempt::AttemptId;
use quorate_protocol::state::LogState;
use quorate_protocol::wire::BallotState;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::{Domain, NodeId};

use crate::plan::ChainKind;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

const QUOTA: usize = 16;
const HOUR_MS: u64 = 60 * 60 * 1_000;

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Rationed {
    complete: BTreeSet<AttemptId>,
    /// The number of give-ups and changes of rules, and of nonces where each has its own quota.
    renewals: usize,
    /// When a ballot last stopped waiting. It may have waited earlier in the same segment.
    ended_ms: Option<u64>,
    /// How many attempts each machine has proposed.
    proposed: BTreeMap<usize, usize>,
}

impl Invariant for Rationed {
    fn name(&self) -> &'static str {
        "rationed"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry, Sort::Accepted, Sort::Sign]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Entry { entry, .. } => {
                for event in &entry.events {
                    match event.event {
                        Some(Event::GivenUp(_) | Event::RulesChanged(_)) => self.renewals += 1,
                        Some(Event::Reserved(_)) if world.plan().chain != ChainKind::Bitcoin => {
                            self.renewals += 1
                        }
                        Some(Event::Concluded(_)) => self.ended_ms = Some(world.now_ms()),
                        _ => {}
                    }
                }
                Ok(())
            }
            Happening::Accepted { view, attempt } => {
                let state = world.store().views()[*view].state();
                let own = || state.attempts().iter().filter(|it| it.by == attempt.by);
                let alike = own()
                    .filter(|it| (it.slot(), &it.cancelled) == (attempt.slot(), &attempt.cancelled))
                    .count();
                if world.plan().chain != ChainKind::Bitcoin
                    && alike > QUOTA + (world.now_ms() / HOUR_MS) as usize
                {
                    return Err(format!(
                        "{} has made {alike} attempts for one nonce",
                        attempt.by
                    ));
                }
                self.check(world, state, &attempt.by, own().count())
            }
            Happening::Effect {
                place,
                effect:
                    Effect::Sign {
                        domain: Domain::Attempt,
                        ..
                    },
            } => {
                let count = *self
                    .proposed
                    .entry(*place)
                    .and_modify(|it| *it += 1)
                    .or_insert(1);
                let engine = world.places()[*place].engine();
                engine.map_or(Ok(()), |it| {
                    self.check(world, it.state(), it.node_id(), count)
                })
            }
            _ => Ok(()),
        }
    }
}

impl Rationed {
    fn check(
        &mut self,
        world: &World,
        state: &LogState,
        by: &NodeId,
        count: usize,
    ) -> Result<(), String> {
        if state.ballots().all(|it| it.state != BallotState::Submitted)
            && self.ended_ms != Some(world.now_ms())
        {
            return Err(format!("{by} makes an attempt while no ballot waits"));
        }
        self.complete.extend(
            state
                .attempts()
                .iter()
                .filter(|it| it.is_complete())
                .map(|it| it.built.id),
        );
        if !world.store().is_honest() {
            // After a forged segment, the nodes can share entries that the store's log never shows.
            let nonces = match world.plan().chain {
                ChainKind::Bitcoin => 0,
                _ => state.reserved_nonces().count(),
            };
            let given_up = state.ballots().filter(|it| it.given_up).count();
            let changes = state.rules().history().skip(1).count();
            self.renewals = self.renewals.max(nonces + given_up + changes);
        }
        let most =
            QUOTA * (1 + self.complete.len() + self.renewals) + (world.now_ms() / HOUR_MS) as usize;
        match count > most {
            true => Err(format!(
                "{by} has made {count} attempts, but may make only {most}"
            )),
            false => Ok(()),
        }
    }
}
