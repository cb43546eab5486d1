//! An engine's memory and timers are bounded by the number of open ballots, and an engine never
//! writes to a full queue. A peer that cannot keep up is resynchronised later, and no node waits
//! for it.
//!
//! Of the collected ballots, a node keeps four that show a deep reorganisation, and at most 256 whose
//! results it had not checked on the chain when they were collected, or that the chain may have undone.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{ChainAnswer, ChainAsk, Effect, Event, StreamId, Ticket};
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
    /// The looks under way at results that are not collected, and their nonces.
    looks: BTreeMap<(usize, Ticket), u64>,
    /// The nonces for which each process has had the answer to such a look.
    checked: BTreeSet<(usize, u64)>,
}

impl Invariant for Bounded {
    fn name(&self) -> &'static str {
        "bounded"
    }

    fn watches(&self) -> &'static [Sort] {
        &[
            Sort::Stream,
            Sort::Send,
            Sort::Write,
            Sort::Died,
            Sort::AskChain,
            Sort::Seen,
        ]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Event { place, event } => {
                match event {
                    Event::QueueFull { stream } => {
                        self.full.insert((*place, *stream));
                    }
                    Event::Chain { ticket, answer } => {
                        if let (Some(nonce), ChainAnswer::Seen(_)) =
                            (self.looks.remove(&(*place, *ticket)), answer)
                        {
                            let state = world.store().views()[0].state();
                            let is_kept = state
                                .reserved_for(nonce)
                                .is_some_and(|it| state.ballot(it).is_some());
                            self.checked.extend(is_kept.then_some((*place, nonce)));
                        }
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
                Effect::Write { .. } => self.judge(world, *place),
                Effect::Chain {
                    ticket,
                    ask: ChainAsk::Look { reservation, hint },
                } if hint.concluded.is_some() => {
                    self.looks.insert((*place, *ticket), reservation.nonce);
                    Ok(())
                }
                _ => Ok(()),
            },
            Happening::Died { place, .. } => {
                self.full.retain(|(machine, _)| machine != place);
                self.checked.retain(|(machine, _)| machine != place);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        (0..world.places().len()).try_for_each(|place| {
            self.judge(world, place)?;
            self.at_rest(world, place)
        })
    }
}

impl Bounded {
    /// Checks that an idle engine has nothing waiting for the log and no unanswered requests.
    fn at_rest(&self, world: &World, place: usize) -> Result<(), String> {
        let engine = world.places()[place].engine();
        let Some(engine) = engine.filter(|_| is_asked(world) && !world.is_liar(place)) else {
            return Ok(());
        };
        let load = engine.load();
        let most = self.followed(world, place, engine.state()) + world.cluster().n();
        match load.own_votes + load.held_votes > 0 || load.questions > most {
            true => Err(format!(
                "{} is idle but still holds {load:?}",
                world.node_id(place)
            )),
            false => Ok(()),
        }
    }

    /// The ballots in memory, and the collected ones that a node may watch for a reorganisation.
    fn followed(&self, world: &World, place: usize, state: &LogState) -> usize {
        let is_collected = |nonce: &u64| {
            state
                .reserved_for(*nonce)
                .is_some_and(|it| state.collected(it).is_some())
        };
        let is_sure = world.undone_ms.is_none()
            && world.sees_clearly()
            && !world.is_misled(world.places()[place].member());
        let (checked, others): (Vec<_>, Vec<_>) = state
            .reserved_nonces()
            .filter(is_collected)
            .partition(|it| is_sure && self.checked.contains(&(place, *it)));
        state.ballots().count() + (checked.len() + others.len()).min(4 + others.len().min(256))
    }

    fn judge(&self, world: &World, place: usize) -> Result<(), String> {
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
        let open = self.followed(world, place, engine.state());
        let state = engine.state();
        let releases = state.requests().filter_map(|(_, it)| it.release.as_ref());
        let unopened = releases.filter(|it| state.ballot(&it.ballot).is_none());
        // A transaction is known because the log has it or has released it, a vote for it is on
        // its way there, or a client or the journal is being asked about it.
        let in_log = open + unopened.count();
        let caused = in_log + load.own_votes + load.held_votes + load.requests + load.questions;
        let bounds = [
            ("transactions", load.transactions, caused),
            // There is one timer for each stream and each pending item, and five more. Attempts add one.
            (
                "timers",
                load.timers,
                load.transactions + 2 * load.streams + 5 + usize::from(world.multisig().is_some()),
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
}
