//! When a full queue has room again, the peer is resynchronised. It receives the statements of the
//! open ballots once, and not everything that it missed.

use std::collections::BTreeMap;

use quorate_engine::{Effect, Event, StreamId};
use quorate_protocol::wire::frame;

use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// Batches that a resynchronisation may need beside one for each so many transactions, and
/// votes that the log lacks.
const MOST: usize = 1;
const TRANSACTIONS: usize = 32;

/// What follows on a full queue is bounded by what is open.
#[derive(Default)]
pub(super) struct Drained {
    /// By machine: the event that told it that a stream has drained, the stream, and the
    /// batches that followed on that event.
    sent: BTreeMap<usize, (u64, StreamId, usize)>,
}

impl Invariant for Drained {
    fn name(&self) -> &'static str {
        "drained"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Stream, Sort::Send]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Event {
                place,
                event: Event::Drained { stream },
            } => {
                self.sent.insert(*place, (world.events(), *stream, 0));
                Ok(())
            }
            Happening::Effect {
                place,
                effect: Effect::Send { stream, frame },
            } if matches!(frame.body, Some(frame::Body::Batch(_))) => {
                let Some((event, drained, sent)) = self.sent.get_mut(place) else {
                    return Ok(());
                };
                if *event != world.events() {
                    return Ok(());
                }
                *sent += usize::from(drained == stream);
                let engine = world.places()[*place].engine();
                let load = engine.map(|engine| engine.load()).unwrap_or_default();
                let held = load.transactions + load.own_votes + load.held_votes;
                match *sent > MOST + held / TRANSACTIONS {
                    true => Err(format!(
                        "{} sends {sent} batches into a queue that was full, for {held} transactions and votes",
                        world.node_id(*place)
                    )),
                    false => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }
}
