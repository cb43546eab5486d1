//! An honest node signs a decision or an abort only when t members have the segment that caused it
//! on their disks. If the store loses segments, a node that has them restores them.
//!
//! The restoring is checked under the assumption `store`.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::Effect;
use quorate_protocol::Domain;
use quorate_protocol::ballot::is_aborted;
use quorate_protocol::statement::{AbortBody, DecisionBody};
use quorate_protocol::wire::board_event::Event;

use super::honest_store;
use super::parsed::parse;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// A node asks the store where it ends several times within so long.
const NOTICED_MS: u64 = 60_000;

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Committed {
    /// The members that stored the segment that gave a transaction a nonce, or (`None`) aborted it.
    holders: BTreeMap<(String, Option<u64>), BTreeSet<usize>>,
}

impl Invariant for Committed {
    fn name(&self) -> &'static str {
        "committed"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Believed, Sort::Sign]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Effect {
                place,
                effect: Effect::Believed { entries, .. },
            } => {
                for event in entries.iter().flat_map(|entry| &entry.events) {
                    let nonce = match &event.event {
                        Some(Event::Reserved(reserved)) => {
                            reserved.reservation.as_ref().map(|r| r.nonce)
                        }
                        Some(Event::StateChanged(change))
                            if is_aborted(change.to())
                                || change.row == 16
                                || change.row == 10 && event.tx_id.starts_with("rules:") =>
                        {
                            None
                        }
                        _ => continue,
                    };
                    let holders = self.holders.entry((event.tx_id.clone(), nonce));
                    holders.or_default().insert(world.places()[*place].member());
                }
                Ok(())
            }
            Happening::Effect {
                place,
                effect: Effect::Sign {
                    domain, statement, ..
                },
            } => {
                let said = match domain {
                    Domain::Decision => parse::<DecisionBody>(statement)
                        .map(|(_, body)| (body.tx_id, body.reservation.map(|r| r.nonce))),
                    Domain::Abort => {
                        parse::<AbortBody>(statement).map(|(_, body)| (body.tx_id, None))
                    }
                    _ => return Ok(()),
                };
                let (tx_id, nonce) = said.map_err(|error| error.to_string())?;
                let holders = self.holders.entry((tx_id.to_string(), nonce)).or_default();
                // A node may not have read of the latest rules yet.
                let rules = world.places()[*place]
                    .engine()
                    .map_or(world.rules(), |it| it.state().rules());
                let members = rules
                    .members()
                    .filter_map(|it| world.cluster().index(&it.node_id));
                let lack = members
                    .filter(|it| !world.is_liar_member(*it) && !holders.contains(it))
                    .count();
                match rules.total() - lack >= rules.threshold() {
                    true => Ok(()),
                    false => Err(format!(
                        "{} signs for {tx_id} based on a segment that {lack} members do not have",
                        world.node_id(*place)
                    )),
                }
            }
            _ => Ok(()),
        }
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        if !honest_store(world) || world.now_ms() < world.plan().calm_ms + NOTICED_MS {
            return Ok(());
        }
        let stored = world.store().views()[0].stored();
        let engines = world.places().iter().filter_map(|place| place.engine());
        let mut signing = engines.filter(|engine| engine.is_in_service() && !engine.is_stopped());
        match signing
            .find(|engine| engine.position() > stored && !world.is_liar_id(engine.node_id()))
        {
            None => Ok(()),
            Some(engine) => Err(format!(
                "the store ends at segment {stored}, and {} does not restore the later segments",
                engine.node_id()
            )),
        }
    }
}
