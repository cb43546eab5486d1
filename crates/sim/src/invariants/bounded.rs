//! "Only open ballots live in memory" (section 8); "bounded queues; a peer that cannot
//! keep up is resynchronised, never waited for" (section 9). What an engine holds is
//! bounded by what is open, and a queue that is full is not written to.

use std::collections::BTreeSet;

use quorate_engine::{Effect, Event, StreamId};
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
                    // Told of before it stood, it was told of for nothing.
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

/// When all has ended nothing waits for the log, and no question is left behind.
fn at_rest(world: &World, place: usize) -> Result<(), String> {
    let engine = world.places()[place].engine();
    let Some(engine) = engine.filter(|_| is_asked(world) && !world.is_liar(place)) else {
        return Ok(());
    };
    let load = engine.load();
    let most = engine.state().ballots().count() + world.cluster().n();
    match load.own_votes + load.held_votes > 0 || load.questions > most {
        true => Err(format!(
            "{} is at rest and still holds {load:?}",
            world.node_id(place)
        )),
        false => Ok(()),
    }
}

fn judge(world: &World, place: usize) -> Result<(), String> {
    let Some(engine) = world.places()[place].engine() else {
        return Ok(());
    };
    // On a store that lies an engine stops for good, with all that it holds.
    if !honest_store(world) {
        return Ok(());
    }
    let load = engine.load();
    let open = engine.state().ballots().count();
    // A transaction is known because the log has it, a vote for it is on its
    // way there, or a client or the journal is being asked about it.
    let caused = open + load.own_votes + load.held_votes + load.requests + load.questions;
    let bounds = [
        ("transactions", load.transactions, caused),
        // Who streams, and what waits, has an alarm each; and there are four more.
        (
            "timers",
            load.timers,
            load.transactions + 2 * load.streams + 4,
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
