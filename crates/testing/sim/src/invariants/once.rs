//! A decided value takes effect on the chain at most once. A node submits only when the replicated
//! log has t decisions, and never sends a payload that was given up.
//!
//! On the ledger, anyone who holds the chain key can send alone, and some liars do. Their
//! transactions are marked as foreign, and only the engines' transactions are checked
//! (assumption `owners`). The ledger's marker keeps a payment from taking effect under two nonces.
//!
//! With a Safe, no `tx_id` is paid twice, no matter who sends an approval, when, or how often. Each
//! ballot has its own payee, and the check counts the payments to each payee. This check always
//! applies.
//!
//! On Bitcoin, no payee is paid twice and no nonce is executed twice, whatever stores, disks and
//! endpoints do. Between two roots, this needs the assumption `trustees`. On Solana, only the
//! part about nonces needs that assumption, and on Cosmos the part about payees always does.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{ChainAsk, Delivery, Effect};
use quorate_ethereum_rules::{Batch, keccak};
use quorate_protocol::TxId;
use quorate_protocol::state::LogState;
use quorate_protocol::wire::BallotState;
use quorate_protocol::wire::board_event::Event;

use super::{honest_store, is_binding};
use crate::plan::ChainKind;
use crate::world::World;
use crate::world::chain::Mined;
use crate::world::happening::{Happening, Invariant, Sort};

/// At most one effective action per transaction.
#[derive(Default)]
pub(super) struct Once {
    /// Of all reservations ever made, whose a payload is under each nonce. Only the tries
    /// of one handover have the same payload.
    reserved: BTreeMap<Vec<u8>, BTreeMap<u64, TxId>>,
    certified: BTreeSet<(TxId, u64)>,
    /// The call for each nonce that was found good last: all hand over the same one.
    handed: BTreeMap<u64, (Vec<u8>, bool)>,
}

impl Invariant for Once {
    fn name(&self) -> &'static str {
        "once"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry, Sort::Believed, Sort::AskChain, Sort::Mined]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Entry { view, entry } => {
                let state = world.store().views()[*view].state();
                for event in &entry.events {
                    self.in_log(state, &event.tx_id, event.event.as_ref())?;
                }
                Ok(())
            }
            // A lying store may show t nodes a different log from the one that it keeps.
            Happening::Effect {
                place,
                effect: Effect::Believed { entries, .. },
            } if !honest_store(world) => {
                let Some(engine) = world.places()[*place].engine() else {
                    return Ok(());
                };
                for event in entries.iter().flat_map(|entry| &entry.events) {
                    self.in_log(engine.state(), &event.tx_id, event.event.as_ref())?;
                }
                Ok(())
            }
            Happening::Mined(mined) => self.mined(world, mined),
            Happening::Effect {
                place,
                effect:
                    Effect::Chain {
                        ask: ChainAsk::Deliver(delivery),
                        ..
                    },
            } => match world.safe() {
                Some(_) => self.delivers(world, *place, delivery),
                // The invariant `signed` has checked the attempt, and anybody can send it.
                None if world.multisig().is_some() => Ok(()),
                None => sends(world, *place, delivery),
            },
            _ => Ok(()),
        }
    }
}

impl Once {
    fn in_log(
        &mut self,
        state: &LogState,
        tx_id: &str,
        event: Option<&Event>,
    ) -> Result<(), String> {
        let Ok(tx_id) = TxId::new(tx_id) else {
            return Ok(());
        };
        match event {
            Some(Event::Reserved(reserved)) => {
                let Some(reservation) = &reserved.reservation else {
                    return Err(format!("{tx_id} is reserved without a reservation"));
                };
                let nonces = self
                    .reserved
                    .entry(reservation.payload.clone())
                    .or_default();
                let other = nonces.values().find(|other| **other != tx_id);
                if let Some(other) = other.filter(|_| !tx_id.is_rules()) {
                    return Err(format!("{tx_id} has the payload of {other}"));
                }
                if let Some(ballot) = state.ballot(&tx_id)
                    && let Some(Ok(batch)) = ballot.value.as_ref().and_then(Batch::read)
                    && batch.hash != keccak(&[ballot.calls()])
                {
                    return Err(format!(
                        "{tx_id} is reserved with other calls than were voted for"
                    ));
                }
                nonces.insert(reservation.nonce, tx_id);
            }
            Some(Event::Certified(_)) => {
                let ballot = state.ballot(&tx_id);
                let reservation = ballot.and_then(|ballot| ballot.reservation.as_ref());
                if let Some(reservation) = reservation {
                    self.certified.insert((tx_id, reservation.nonce));
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn mined(&self, world: &World, mined: &Mined) -> Result<(), String> {
        let nonce = mined.nonce;
        let root = |it| world.multisig().and_then(|chain| chain.root_of(it));
        let all = || {
            world
                .mined()
                .filter(|it| root(it) == root(mined) || is_binding(world))
        };
        let paid = world.mined().filter(|it| {
            it.payee == mined.payee
                && match world.plan().chain {
                    ChainKind::Solana => true,
                    ChainKind::Cosmos => is_binding(world),
                    _ => root(it) == root(mined) || is_binding(world),
                }
        });
        if let Some(payee) = mined.payee.filter(|_| !mined.foreign)
            && let nonces @ [_, _, ..] = &*Vec::from_iter(paid.map(|it| it.nonce))
        {
            return Err(format!("{payee} is paid twice, with the nonces {nonces:?}"));
        }
        if all().filter(|it| it.nonce == nonce).count() > 1
            && (world.plan().chain != ChainKind::Solana || is_binding(world))
        {
            return Err(format!("nonce {nonce} is executed twice"));
        }
        if mined.foreign {
            return Ok(());
        }
        let Some(nonces) = self.reserved.get(&mined.payload) else {
            return Err(format!(
                "nonce {nonce} is used by a transaction that was never reserved"
            ));
        };
        let Some(tx_id) = nonces.get(&nonce) else {
            return Err(format!(
                "what is reserved as {nonces:?} is on the chain under nonce {nonce}"
            ));
        };
        // The account itself has seen t approvals, before the log perhaps.
        if world.has_owners() {
            return Ok(());
        }
        if !self.certified.contains(&(tx_id.clone(), nonce)) {
            return Err(format!("{tx_id} is on the chain and has no certificate"));
        }
        let effective = all().filter(|other| {
            let nonces = self.reserved.get(&other.payload);
            let of = nonces.and_then(|nonces| nonces.get(&other.nonce));
            !other.foreign && other.succeeded && of == Some(tx_id)
        });
        let nonces: Vec<u64> = effective.map(|other| other.nonce).collect();
        match nonces.len() {
            0 | 1 => Ok(()),

            _ => Err(format!("{tx_id} takes effect under the nonces {nonces:?}")),
        }
    }
}

impl Once {
    /// An engine is about to hand over what t owners have approved.
    fn delivers(&mut self, world: &World, place: usize, delivery: &Delivery) -> Result<(), String> {
        let (name, nonce) = (world.node_id(place), delivery.nonce);
        let known = self.handed.get(&nonce);
        let known = known.filter(|(call, _)| *call == delivery.call);
        let pays = known.map(|(_, pays)| *pays).or_else(|| {
            let mut epochs = world.cluster().rules().history();
            let tx =
                epochs.find_map(|rules| world.safe()?.approved(&delivery.call, nonce, rules))?;
            Some(tx.delegates)
        });
        let Some(pays) = pays else {
            return Err(format!(
                "{name} hands over nonce {nonce}, which t owners have not approved"
            ));
        };
        self.handed.insert(nonce, (delivery.call.clone(), pays));
        let engine = world.places()[place].engine();
        let ballot = engine.and_then(|engine| {
            let mut ballots = engine.state().ballots();
            ballots.find(|ballot| {
                let reservation = ballot.reservation.as_ref();
                ballot.state == BallotState::Submitted
                    && reservation.is_some_and(|r| r.nonce == nonce)
            })
        });
        match ballot {
            None => Err(format!(
                "{name} hands over nonce {nonce}, which no ballot in progress has reserved"
            )),
            Some(ballot) if ballot.given_up == pays => Err(format!(
                "{name} hands over {}, given up: {}, and cancelled: {}",
                ballot.tx_id, ballot.given_up, !pays
            )),
            Some(_) => Ok(()),
        }
    }
}

/// An engine is about to send a transaction to the ledger.
fn sends(world: &World, place: usize, delivery: &Delivery) -> Result<(), String> {
    let (nonce, payload) = (delivery.nonce, &*delivery.call);
    let name = world.node_id(place);
    let engine = world.places()[place].engine();
    let ballot = engine.and_then(|engine| {
        let mut ballots = engine.state().ballots();
        ballots.find(|ballot| {
            let reservation = ballot.reservation.as_ref();
            reservation.is_some_and(|r| r.payload == payload && r.nonce == nonce)
        })
    });
    let Some(ballot) = ballot else {
        return Err(format!(
            "{name} submits with nonce {nonce}, which is not reserved for that payload"
        ));
    };
    let tx_id = &ballot.tx_id;
    if ballot.certificate.is_none() {
        return Err(format!("{name} submits {tx_id} without a certificate"));
    }
    if ballot.given_up {
        return Err(format!("{name} submits {tx_id}, which was given up"));
    }
    if ballot.state != BallotState::Submitted {
        return Err(format!(
            "{name} submits {tx_id} in state {:?}",
            ballot.state
        ));
    }
    Ok(())
}
