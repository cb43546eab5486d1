//! An id ends for good exactly when t trustees want that.
//!
//! - The replicated log aborts an id only for the give-ups of t members, and ends it only for the
//!   promises of t members under the same rules. From the abort on, the id gets no try and no nonce.
//!   This is checked under the assumption `store`.
//! - An honest node signs a give-up only if its operator has asked to give that id up for good.
//! - Under the assumption `progress`, an id that t honest operators have given up ends for good, unless
//!   it gets its nonce first.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{CallId, Effect, Event, OperatorAct};
use quorate_protocol::state::WITH_ENDINGS;
use quorate_protocol::statement::EndingBody;
use quorate_protocol::wire::board_event::Event as LogEvent;
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::{BoardEntry, EndingAct, EndingStep, RequestChange};
use quorate_protocol::{Domain, TxId};

use super::liveness::is_asked;
use super::parsed::parse;
use super::{honest_store, verified_under};
use crate::plan::Disk;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Ended {
    ids: BTreeMap<TxId, Ending>,
    /// The give-ups that a machine has yet to answer.
    unanswered: BTreeMap<CallId, TxId>,
    reached: BTreeSet<&'static str>,
}

#[derive(Default)]
struct Ending {
    /// The machines whose operators have ever asked to give the id up.
    asked: BTreeSet<usize>,
    /// The machines that have accepted that, and have no reason to forget it.
    standing: BTreeSet<usize>,
    /// The members whose signed give-ups are in the log.
    give_ups: BTreeSet<String>,
    /// The members whose promises under the current rules are in the log.
    promises: BTreeSet<String>,
    is_aborted: bool,
}

impl Invariant for Ended {
    fn name(&self) -> &'static str {
        "ended"
    }

    fn watches(&self) -> &'static [Sort] {
        &[
            Sort::Entry,
            Sort::OtherEvent,
            Sort::OtherEffect,
            Sort::Sign,
            Sort::Died,
        ]
    }

    fn reached(&self) -> BTreeSet<&'static str> {
        self.reached.clone()
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match *what {
            Happening::Entry { entry, .. }
                if honest_store(world) && !world.plan().has_lying_store() =>
            {
                self.count(world, entry)?;
                return self.judge(world, entry);
            }
            Happening::Event {
                place,
                event: Event::Operate { request, act },
            } => self.is_called(place, *request, act),
            Happening::Effect { place, effect } if !world.is_liar(place) => {
                return self.does(world, place, effect);
            }
            Happening::Died {
                place,
                disk: Disk::Lost | Disk::Restored,
            } => {
                for ending in self.ids.values_mut() {
                    ending.standing.remove(&place);
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        let state = world.store().views()[0].state();
        if !is_asked(world) || state.protocol() < WITH_ENDINGS {
            return Ok(());
        }
        for (tx_id, ending) in self.ids.iter().filter(|(tx_id, _)| !state.is_used(tx_id)) {
            let counts = |member: &usize| {
                ending.standing.contains(member) && !state.is_banned(world.node_id(*member))
            };
            if ending.is_aborted {
                return Err(format!("{tx_id} is given up, but never gets its promises"));
            }
            if world.honest().filter(counts).count() >= world.rules().threshold() {
                return Err(format!(
                    "{tx_id} never ends, although t honest operators have given it up"
                ));
            }
        }
        Ok(())
    }
}

impl Ended {
    fn is_called(&mut self, place: usize, request: CallId, act: &OperatorAct) {
        match act {
            OperatorAct::GiveUpForGood { tx_id } => {
                let ending = self.ids.entry(tx_id.clone()).or_default();
                ending.asked.insert(place);
                self.unanswered.insert(request, tx_id.clone());
            }
            OperatorAct::OverruleGiveUp { tx_id } => {
                if let Some(ending) = self.ids.get_mut(tx_id) {
                    ending.standing.remove(&place);
                }
            }
            _ => {}
        }
    }

    fn does(&mut self, world: &World, place: usize, effect: &Effect) -> Result<(), String> {
        match effect {
            Effect::Operated { request, result } => {
                if let Some(tx_id) = self.unanswered.remove(request)
                    && result.is_ok()
                {
                    self.ids.entry(tx_id).or_default().standing.insert(place);
                }
            }
            Effect::Sign {
                domain: Domain::Ending,
                statement,
                ..
            } => {
                let (_, said) = parse::<EndingBody>(statement).map_err(|e| e.to_string())?;
                let ending = self.ids.get(&said.tx_id);
                let was_asked = ending.is_some_and(|ending| ending.asked.contains(&place));
                if said.act == EndingAct::GiveUp && !was_asked {
                    let name = world.node_id(place);
                    return Err(format!("{name} gives {} up by itself", said.tx_id));
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Counts the statement of an entry.
    fn count(&mut self, world: &World, entry: &BoardEntry) -> Result<(), String> {
        let Some(Op::Ending(signed)) = entry.op.as_ref().and_then(|op| op.op.as_ref()) else {
            return Ok(());
        };
        if world.protocol() < WITH_ENDINGS {
            return Err("the log takes a give-up or a promise before protocol 10".into());
        }
        let (by, said) = verified_under::<EndingBody>(signed, |_| world.rules())?;
        let ending = self.ids.entry(said.tx_id).or_default();
        match said.act {
            EndingAct::Promise => ending.promises.insert(by.to_string()),
            _ => ending.give_ups.insert(by.to_string()),
        };
        Ok(())
    }

    fn judge(&mut self, world: &World, entry: &BoardEntry) -> Result<(), String> {
        let threshold = world.rules().threshold();
        for event in &entry.events {
            if let Some(LogEvent::RulesChanged(changed)) = &event.event {
                for ending in self.ids.values_mut() {
                    ending.promises.clear();
                    ending.give_ups.retain(|by| !changed.left.contains(by));
                }
            }
            if self.ids.is_empty() {
                return Ok(());
            }
            let Ok(ballot) = TxId::new(&event.tx_id) else {
                continue;
            };
            let Some(ending) = self.ids.get_mut(&ballot.user_id()) else {
                continue;
            };
            let wrong = |why: &str| Err(format!("{ballot} {why}"));
            match &event.event {
                Some(LogEvent::EndingChanged(changed)) => match changed.step() {
                    EndingStep::Aborted if ending.give_ups.len() < threshold => {
                        return wrong("is aborted for fewer than t give-ups");
                    }
                    EndingStep::Aborted => ending.is_aborted = true,
                    EndingStep::Ended if ending.promises.len() < threshold => {
                        return wrong("ends with fewer than t promises under the current rules");
                    }
                    _ => {}
                },
                Some(LogEvent::Reserved(_)) if ending.is_aborted => {
                    return wrong("gets a nonce, although t members have given its id up");
                }
                Some(LogEvent::Reserved(_)) if !ending.standing.is_empty() => {
                    self.reached.insert("a give-up loses against the nonce");
                }
                Some(LogEvent::RequestChanged(changed))
                    if ending.is_aborted && changed.change() == RequestChange::Released =>
                {
                    return wrong("is released, although t members have given it up");
                }
                _ => {}
            }
        }
        Ok(())
    }
}
