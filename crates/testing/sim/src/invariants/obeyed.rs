//! Every honest node obeys the stops of its own trustee's staff.
//!
//! - A running node refuses no decline and no withdrawal.
//! - It signs no approval and no vote against a standing stop, and sends no vote that it had signed before.
//!   A stop ends only when its caller approves, or when a caller who has seen it overrules it.
//! - It signs neither before a hold has its approvals and the delay has passed in true time.
//! - It signs neither while its peers' clocks contradict its own.
//! - After a lost disk, it does not approve by itself what was stopped before. This needs the assumption
//!   `store`, and that the replicated log had both the request and a start of the node.
//!
//! Under the assumption `progress`, the log shows every stop in the end, and every approval that nobody
//! has stopped. `single` checks that t such approvals lead to a payment, and `paused` checks pauses.
//!
//! A stop counts from the node's answer, and an approval from the call.

mod clock;
mod trustee;
mod wishes;

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::Engine;
use quorate_protocol::wire::board_event::Event as LogEvent;
use quorate_protocol::wire::{BoardEntry, RequestChange};

use super::clocks;
use super::gate::sent_votes;
use super::liveness::is_asked;
use crate::plan::Disk;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};
use crate::world::staff::ANSWERED_MS;
use trustee::Trustee;

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Obeyed {
    trustees: BTreeMap<usize, Trustee>,
    /// The ids for which the log has ever had a request.
    requested: BTreeSet<String>,
    /// When the log last got a request, a change of rules or a lifted ban.
    changed_ms: u64,
}

impl Invariant for Obeyed {
    fn name(&self) -> &'static str {
        "obeyed"
    }

    fn watches(&self) -> &'static [Sort] {
        &[
            Sort::OtherEvent,
            Sort::OtherEffect,
            Sort::Sign,
            Sort::Send,
            Sort::Write,
            Sort::Started,
            Sort::Died,
            Sort::Entry,
        ]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        if world.staff_payments().is_empty() {
            return Ok(());
        }
        let place = match *what {
            Happening::Entry { entry, .. } => {
                self.recorded(world, entry);
                return Ok(());
            }
            Happening::Event { place, .. }
            | Happening::Effect { place, .. }
            | Happening::Started { place }
            | Happening::Died { place, .. }
                if !world.is_liar(place) =>
            {
                place
            }
            _ => return Ok(()),
        };
        let trustee = self
            .trustees
            .entry(place)
            .or_insert_with(|| Trustee::new(world, place));
        match what {
            Happening::Event { event, .. } => trustee.gets(world, event),
            Happening::Effect { effect, .. } => {
                return sent_votes(world, what)
                    .iter()
                    .try_for_each(|vote| trustee.sends(world, vote))
                    .and_then(|()| trustee.does(world, effect))
                    .map_err(|what| format!("{} {what}", world.node_id(place)));
            }
            Happening::Started { .. } => trustee.starts(world),
            Happening::Died {
                disk: Disk::Lost | Disk::Restored,
                ..
            } => trustee.loses_disk(world, &self.requested),
            _ => {}
        }
        Ok(())
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        if self.trustees.is_empty() || !is_asked(world) {
            return Ok(());
        }
        for trustee in self.trustees.values_mut() {
            let quiet_ms = trustee
                .disturbed_ms
                .max(self.changed_ms)
                .max(world.plan().calm_ms);
            if world.now_ms() >= quiet_ms + ANSWERED_MS && can_answer(world, trustee.place) {
                let name = world.node_id(trustee.place);
                trustee
                    .check_last_answers(world)
                    .map_err(|what| format!("{name} {what}"))?;
            }
        }
        Ok(())
    }

    fn reached(&self) -> BTreeSet<&'static str> {
        self.trustees
            .values()
            .flat_map(|trustee| &trustee.reached)
            .copied()
            .collect()
    }
}

impl Obeyed {
    fn recorded(&mut self, world: &World, entry: &BoardEntry) {
        for event in &entry.events {
            match &event.event {
                Some(LogEvent::RequestChanged(changed))
                    if changed.change() == RequestChange::Requested =>
                {
                    self.changed_ms = world.now_ms();
                    if !self.requested.insert(event.tx_id.clone()) {
                        self.trustees
                            .values_mut()
                            .for_each(|trustee| trustee.requested_again(&event.tx_id));
                    }
                }
                Some(LogEvent::RulesChanged(changed)) => {
                    self.changed_ms = world.now_ms();
                    for trustee in self.trustees.values_mut() {
                        trustee.members_left(world, &changed.left);
                    }
                }
                Some(LogEvent::Unbanned(_)) => self.changed_ms = world.now_ms(),
                _ => {}
            }
        }
    }
}

fn can_answer(world: &World, place: usize) -> bool {
    let signs = |engine: &Engine| {
        engine.paused().is_none() && engine.signing_stopped(clocks(world, place)).is_none()
    };
    world.is_member(place)
        && !world.store().views()[0]
            .state()
            .is_banned(world.node_id(place))
        && world.places()[place].engine().is_some_and(signs)
}
