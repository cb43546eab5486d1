//! An engine's memory and timers are bounded by the number of open ballots, and an engine never
//! writes to a full queue. A peer that cannot keep up is resynchronised later, and no node waits
//! for it.

use std::collections::BTreeSet;

use quorate_engine::{Effect, Event, StreamId};
use quorate_protocol::ballot::is_final;
use quorate_protocol::state::LogState;
use quorate_protocol::wire::frame;

use super::honest_store;
use super::liveness::is_asked;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// Memory, queues and timers are bounded by what is open.
#[derive(Default)]
pub(super) struct Bounded {
    /// Streams whose queues are full.
    full: BTreeSet<(usize, StreamId)>,
}

impl Invariant for Bounded {
    fn name(&self) -> &'static str {
        "bounded"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Stream, Sort::Send, Sort::Write, Sort::Died]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Event { place, event } => {
                match event {
                    Event::QueueFull { stream } => {
                        self.full.insert((*place, *stream));
                    }
                    // An engine ignores a notice that arrives before the stream is up.
                    Event::StreamUp { stream, .. }
                    | Event::Drained { stream }
                    | Event::StreamDown { stream } => {
                        self.full.remove(&(*place, *stream));
                    }
                    _ => {}
                }
                Ok(())
            }
            Happening::Effect { place, effect } => match effect {
                Effect::Send { stream, frame } => {
                    let batch = matches!(frame.body, Some(frame::Body::Batch(_)));
                    match batch && self.full.contains(&(*place, *stream)) {
                        false => Ok(()),
                        true => Err(format!(
                            "{} writes to a queue that is full",
                            world.node_id(*place)
                        )),
                    }
                }
                Effect::Write { .. } => judge(world, *place),
                _ => Ok(()),
            },
            Happening::Died { place, .. } => {
                self.full.retain(|(machine, _)| machine != place);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        (0..world.places().len()).try_for_each(|place| {
            judge(world, place)?;
            at_rest(world, place)
        })
    }
}

/// Checks that an idle engine has nothing waiting for the log and no unanswered requests.
fn at_rest(world: &World, place: usize) -> Result<(), String> {
    let engine = world.places()[place].engine();
    let Some(engine) = engine.filter(|_| is_asked(world) && !world.is_liar(place)) else {
        return Ok(());
    };
    let load = engine.load();
    let most = followed(engine.state()) + world.cluster().n();
    match load.own_votes + load.held_votes > 0 || load.questions > most {
        true => Err(format!(
            "{} is idle but still holds {load:?}",
            world.node_id(place)
        )),
        false => Ok(()),
    }
}

/// The ballots in memory, and the collected ones that a node may watch for a reorganisation.
fn followed(state: &LogState) -> usize {
    let reserved = state
        .reserved_nonces()
        .filter_map(|it| state.reserved_for(it));
    let collected = reserved.filter(|it| state.collected(it).is_some());
    state.ballots().count() + collected.count()
}

fn judge(world: &World, place: usize) -> Result<(), String> {
    let Some(engine) = world.places()[place].engine() else {
        return Ok(());
    };
    let unfinished = engine.state().ballots().filter(|it| !is_final(it.state));
    let listed = engine.state().unfinished().map(|it| &it.tx_id);
    if !listed.eq(unfinished.map(|it| &it.tx_id)) {
        return Err(format!(
            "{} has a wrong list of unfinished ballots",
            world.node_id(place)
        ));
    }
    // Assumption `store`: otherwise an engine may stop permanently and keep everything it holds.
    if !honest_store(world) {
        return Ok(());
    }
    let load = engine.load();
    let open = followed(engine.state());
    // A transaction is known because the log has it, a vote for it is on its
    // way there, or a client or the journal is being asked about it.
    let caused = open + load.own_votes + load.held_votes + load.requests + load.questions;
    let bounds = [
        ("transactions", load.transactions, caused),
        // There is one timer for each stream and each pending item, and five more. Attempts add one.
        (
            "timers",
            load.timers,
            load.transactions + 2 * load.streams + 5 + usize::from(world.bitcoin().is_some()),
        ),
        ("requests", load.requests, world.clients().len()),
    ];
    for (what, found, most) in bounds {
        if found > most {
            return Err(format!(
                "{} holds {found} {what}, more than {most}: {load:?}, {open} ballots",
                world.node_id(place)
            ));
        }
    }
    Ok(())
}
