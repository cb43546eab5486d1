//! A paused node signs no approval, no vote for a value and no decision, and sends only cancellations.
//! It takes back what its chain client still has to send. The exceptions are the ballots that its
//! operator has let through during this pause, and decisions for a nonce that is already used.
//! On Solana, the payment marker takes the place of the nonce. `signed` checks the signatures of
//! attempts.
//!
//! A running node refuses no pause. A pause counts from the node's answer, and outlasts restarts. In a
//! plan with staff, it also outlasts a lost disk if the node can notice the loss, and has a policy or a
//! public chain.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{CallId, ChainAsk, Delivery, Effect, Event, OperatorAct};
use quorate_protocol::ballot::is_final;
use quorate_protocol::state::LogState;
use quorate_protocol::statement::DecisionBody;
use quorate_protocol::wire::Reservation;
use quorate_protocol::{Domain, TxId};

use super::parsed::parse;
use super::passes::Passes;
use super::{can_notice_loss, supported_id};
use crate::plan::{ChainKind, Disk};
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Paused {
    machines: BTreeMap<usize, PauseRecord>,
    passes: Passes,
    /// The nonces that the chain has ever executed.
    used: BTreeSet<u64>,
    /// The payloads that the chain has ever executed.
    executed: BTreeSet<Vec<u8>>,
    reached: BTreeSet<&'static str>,
}

#[derive(Default)]
struct PauseRecord {
    is_paused: bool,
    /// The latest call that asks for a pause.
    asked: Option<CallId>,
    /// Whether the chain client may still send what it got outside a pause.
    has_deliveries: bool,
}

impl Invariant for Paused {
    fn name(&self) -> &'static str {
        "paused"
    }

    fn watches(&self) -> &'static [Sort] {
        &[
            Sort::OtherEvent,
            Sort::OtherEffect,
            Sort::Sign,
            Sort::AskChain,
            Sort::Died,
            Sort::Mined,
        ]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        self.passes.follow(what);
        match *what {
            Happening::Event {
                place,
                event:
                    Event::Operate {
                        request,
                        act: OperatorAct::Pause(pause),
                    },
            } => {
                let machine = self.machines.entry(place).or_default();
                match pause {
                    Some(_) => machine.asked = Some(*request),
                    None => machine.is_paused = false,
                }
            }
            Happening::Mined(mined) => {
                self.used.insert(mined.nonce);
                self.executed.insert(mined.payload.clone());
            }
            Happening::Died { place, disk } => {
                let machine = self.machines.entry(place).or_default();
                machine.has_deliveries = false;
                if machine.is_paused && matches!(disk, Disk::Lost | Disk::Restored) {
                    let has_stakes = world.has_owners() || world.staff_rule(place).is_some();
                    machine.is_paused =
                        world.plan().has_staff() && has_stakes && can_notice_loss(world, place);
                    self.reached
                        .extend(machine.is_paused.then_some("a pause outlasts a lost disk"));
                }
            }
            Happening::Effect { place, effect } if !world.is_liar(place) => {
                return self
                    .does(world, place, effect)
                    .map_err(|what| format!("{} {what}", world.node_id(place)));
            }
            _ => {}
        }
        Ok(())
    }

    fn reached(&self) -> BTreeSet<&'static str> {
        self.reached.clone()
    }
}

impl Paused {
    /// A lying endpoint can show an unused nonce as used (assumption `endpoints`).
    fn could_pay(&self, world: &World, place: usize, decision: &DecisionBody) -> bool {
        let reservation = decision.reservation.as_ref();
        let ballot = world.places()[place]
            .engine()
            .and_then(|engine| engine.state().ballot(&decision.tx_id));
        !ballot.is_some_and(|ballot| is_final(ballot.state))
            && world.sees_clearly()
            && !world.is_misled(place)
            && reservation.is_none_or(|reserved| !self.is_spent(world, reserved))
    }

    /// On two branches of a forked log, one payment can have two nonces. Solana refuses the second
    /// payment, because the first has set the payment marker.
    fn is_spent(&self, world: &World, reservation: &Reservation) -> bool {
        let has_marker =
            world.plan().chain == ChainKind::Solana && self.executed.contains(&reservation.payload);
        has_marker || self.used.contains(&reservation.nonce)
    }

    fn does(&mut self, world: &World, place: usize, effect: &Effect) -> Result<(), String> {
        let machine = self.machines.entry(place).or_default();
        let Some(state) = world.places()[place].engine().map(|engine| engine.state()) else {
            return Ok(());
        };
        match effect {
            Effect::RecallSends => machine.has_deliveries = false,
            Effect::Operated { request, result } if machine.asked == Some(*request) => {
                if let Err(reject) = result {
                    return Err(format!("refuses a pause: {reject}"));
                }
                if machine.has_deliveries {
                    return Err("pauses without taking back its deliveries".into());
                }
                machine.is_paused = true;
                if state.submitted().any(|ballot| ballot.certificate.is_some()) {
                    self.reached.insert("a pause meets a signed payment");
                }
            }
            Effect::Sign {
                domain, statement, ..
            } if machine.is_paused => {
                let id = match domain {
                    Domain::Decision => parse::<DecisionBody>(statement)
                        .ok()
                        .filter(|(_, decision)| self.could_pay(world, place, decision))
                        .map(|(_, decision)| decision.tx_id),
                    _ => supported_id(*domain, statement),
                };
                if let Some(id) = id {
                    if !self.passes.is_let_through(place, state, &id) {
                        return Err(format!(
                            "signs for {id} ({domain:?}), although it is paused"
                        ));
                    }
                    self.reached
                        .insert("a paused node signs what was let through");
                }
            }
            Effect::Chain {
                ask: ChainAsk::Deliver(delivery),
                ..
            } => {
                if !machine.is_paused {
                    machine.has_deliveries = true;
                    return Ok(());
                }
                for id in paid_by(state, delivery) {
                    if !self.passes.is_chosen(place, id)
                        && !self.passes.is_let_through(place, state, id)
                    {
                        return Err(format!("sends {id}, although it is paused"));
                    }
                    self.reached
                        .insert("a paused node sends what its operator allows");
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// The ballots that a delivery pays. `once` checks that a ballot which is given up is only cancelled.
fn paid_by<'a>(state: &'a LogState, delivery: &Delivery) -> Vec<&'a TxId> {
    let sent = state.attempts().iter().rfind(|attempt| {
        let chain = attempt.rules.settlement().attempts();
        attempt.draft.nonces.contains(&delivery.nonce)
            && attempt.is_complete()
            && chain.and_then(|chain| chain.assemble(attempt)).as_ref() == Some(&delivery.call)
    });
    if let Some(attempt) = sent {
        let paid = attempt
            .draft
            .nonces
            .clone()
            .filter(|nonce| attempt.pays(*nonce));
        return paid.filter_map(|nonce| state.reserved_for(nonce)).collect();
    }
    let is_wanted = |id: &&TxId| state.observable(id).is_none_or(|ballot| !ballot.given_up);
    Vec::from_iter(state.reserved_for(delivery.nonce).filter(is_wanted))
}
