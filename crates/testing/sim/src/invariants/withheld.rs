//! Before a payment has its nonce, a node that has accepted a give-up signs no approval and no vote for
//! it, until its operator overrules that give-up.
//!
//! A node sends no unrecorded vote for such a payment, for an amount that its policy refuses, or during a
//! pause, even if it had accepted the vote before. Under `silence = ban`, an accepted direct vote still
//! leaves. `obeyed` checks the same for declines and withdrawals.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{CallId, Effect, Event, OperatorAct};
use quorate_protocol::state::LogState;
use quorate_protocol::{TxId, Value};

use super::gate::{Support, approval, first_vote, sent_votes};
use crate::calls;
use crate::plan::Disk;
use crate::plan::guards::REFUSED;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Withheld {
    /// The give-ups that a machine has yet to answer.
    asked: BTreeMap<CallId, TxId>,
    /// The payments that each machine's operator has given up.
    given_up: BTreeMap<usize, BTreeSet<TxId>>,
    reached: BTreeSet<&'static str>,
}

impl Invariant for Withheld {
    fn name(&self) -> &'static str {
        "withheld"
    }

    fn watches(&self) -> &'static [Sort] {
        &[
            Sort::OtherEvent,
            Sort::OtherEffect,
            Sort::Sign,
            Sort::Send,
            Sort::Write,
            Sort::Believed,
            Sort::Died,
        ]
    }

    fn reached(&self) -> BTreeSet<&'static str> {
        self.reached.clone()
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        self.follow(world, what);
        let Happening::Effect { place, .. } = *what else {
            return Ok(());
        };
        let machine = &world.places()[place];
        let is_paused = machine.journal().policy.paused.is_some();
        if !is_paused && !machine.refuses() && !self.given_up.contains_key(&place) {
            return Ok(());
        }
        let name = world.node_id(place);
        if let Some(support) = approval(world, what).or_else(|| first_vote(world, what))
            && let Some(why) = self.stop_of(world, &support)
        {
            return Err(format!(
                "{name} signs for {}, although {why}",
                support.tx_id
            ));
        }
        for vote in sent_votes(world, what) {
            // The operator can let a change of the rules through, which `paused` checks.
            let why = if is_paused && !vote.tx_id.is_rules() {
                Some("it is paused")
            } else if vote.is_decided() {
                None
            } else {
                self.stop_of(world, &vote)
            };
            match why {
                Some(_) if vote.must_leave(world) => {
                    self.reached.insert("a stopped vote leaves to avoid a ban");
                }
                Some(why) => {
                    return Err(format!(
                        "{name} sends its vote in {}, although {why}",
                        vote.tx_id
                    ));
                }
                None => {}
            }
        }
        Ok(())
    }
}

impl Withheld {
    fn follow(&mut self, world: &World, what: &Happening<'_>) {
        match *what {
            Happening::Event {
                place,
                event: Event::Operate { request, act },
            } => match act {
                OperatorAct::GiveUp { tx_id } | OperatorAct::GiveUpForGood { tx_id } => {
                    self.asked.insert(*request, tx_id.user_id());
                }
                OperatorAct::OverruleGiveUp { tx_id } => {
                    let was_kept = self.given_up.entry(place).or_default().remove(tx_id);
                    self.reached
                        .extend(was_kept.then_some("a give-up is overruled"));
                }
                _ => {}
            },
            Happening::Effect {
                place,
                effect: Effect::Operated { request, result },
            } => {
                let Some(tx_id) = self.asked.remove(request) else {
                    return;
                };
                let engine = world.places()[place].engine();
                // A node keeps no give-up for an id that t members have given up already.
                let is_open = |state: &LogState| {
                    !state.is_used(&tx_id) && !state.is_given_up_for_good(&tx_id)
                };
                if result.is_ok() && engine.is_some_and(|own| is_open(own.state())) {
                    self.reached.insert("a give-up comes before the nonce");
                    self.given_up.entry(place).or_default().insert(tx_id);
                }
            }
            Happening::Effect {
                place,
                effect: Effect::Believed { .. },
            } => {
                // A give-up ends with its payment, even if the node later follows another branch.
                if let Some(all) = self.given_up.get_mut(&place)
                    && let Some(engine) = world.places()[place].engine()
                {
                    all.retain(|tx_id| !engine.state().is_used(tx_id));
                }
            }
            Happening::Died {
                place,
                disk: Disk::Lost | Disk::Restored,
            } => drop(self.given_up.remove(&place)),
            _ => {}
        }
    }

    /// The give-up or the refusal that stands against an approval or a vote.
    fn stop_of(&self, world: &World, support: &Support<'_>) -> Option<&'static str> {
        let tx_id = support.tx_id.user_id();
        let given_up = self.given_up.get(&support.place);
        if given_up.is_some_and(|all| all.contains(&tx_id)) && !support.state.is_used(&tx_id) {
            return Some("its operator has given that payment up");
        }
        let refused = calls::choice(support.state.rules(), &tx_id, Value::Number(REFUSED).into());
        if world.places()[support.place].refuses() && refused.value() == Some(&support.value) {
            return Some("its policy refuses that amount");
        }
        None
    }
}
