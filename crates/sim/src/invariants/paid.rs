//! When the trustees own the paying account, the result in the replicated log matches the chain.
//! CONFIRMED means that the payment marker shows this payment. FAILED means that the marker does
//! not show it and the nonce is used. A failure may cost another attempt, but never money. A node
//! approves a second nonce only after t observations that the first nonce was taken.
//!
//! The observations must be true only while fewer than t members lie or have lying endpoints, and
//! while two values cannot both be decided (see [`super::is_binding`]).

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::Effect;
use quorate_protocol::statement::DecisionBody;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{BallotState, StateChanged};
use quorate_protocol::{Domain, TxId};

use super::parsed::parse;
use super::{honest_store, is_binding};
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// The log's result for a payment is true, and no node approves a second nonce too early.
#[derive(Default)]
pub(super) struct Paid {
    /// By member and transaction: the nonces that it has approved.
    approved: BTreeMap<(usize, TxId), BTreeSet<u64>>,
}

impl Invariant for Paid {
    fn name(&self) -> &'static str {
        "paid"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry, Sort::Sign]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        let Some(safe) = world.safe() else {
            return Ok(());
        };
        match what {
            Happening::Effect {
                place,
                effect:
                    Effect::Sign {
                        domain: Domain::Decision,
                        statement,
                        ..
                    },
            } => self.approves(world, *place, statement),
            // Blocks that are gone prove nothing.
            Happening::Entry { view, entry } if safe.broken_ms().is_none() => {
                let mut events = entry.events.iter();
                events.try_for_each(|event| match &event.event {
                    Some(Event::StateChanged(changed)) => {
                        self.changes(world, *view, &event.tx_id, changed)
                    }
                    _ => Ok(()),
                })
            }
            _ => Ok(()),
        }
    }
}

impl Paid {
    fn changes(
        &self,
        world: &World,
        view: usize,
        tx_id: &str,
        changed: &StateChanged,
    ) -> Result<(), String> {
        let state = world.store().views()[view].state();
        let ballot = TxId::new(tx_id).ok().and_then(|tx_id| state.ballot(&tx_id));
        let reservation = ballot.and_then(|ballot| ballot.reservation.as_ref());
        let Some(reservation) = reservation.filter(|_| world.sees_clearly() && is_binding(world))
        else {
            return Ok(());
        };
        let used = world
            .mined()
            .find(|mined| mined.nonce == reservation.nonce)
            .map(|mined| mined.block);
        let paid = world
            .mined()
            .find(|mined| mined.payee.is_some() && mined.payload == reservation.payload)
            .map(|mined| mined.block);
        let wrong = match (changed.row, changed.to()) {
            (_, BallotState::Confirmed) if paid.is_none() => {
                "CONFIRMED, but the payee was not paid"
            }
            (_, BallotState::Failed) if used.is_none() => "FAILED, but can still be paid",
            (_, BallotState::Failed) if paid.is_some() && paid <= used => {
                "FAILED, but was already paid"
            }
            // What failed may be paid in the end, by an approval that liars kept.
            (13, _) if changed.from() == BallotState::Confirmed || paid.is_none() => {
                "reported as undone, but was not undone"
            }
            _ => return Ok(()),
        };
        Err(format!("{tx_id} is {wrong}"))
    }

    /// A decision is also an approval. Checks that a member approves only one nonce, until another
    /// transaction has used that nonce.
    fn approves(&mut self, world: &World, place: usize, statement: &[u8]) -> Result<(), String> {
        let parsed = parse::<DecisionBody>(statement);
        let (_, body) = parsed.map_err(|error| error.to_string())?;
        let member = world.places()[place].member();
        let forgot = world.has_forgotten(member) && !honest_store(world);
        let Some(reservation) = body.reservation.filter(|_| !forgot) else {
            return Ok(());
        };
        if world.is_liar_member(member) || !world.sees_clearly() {
            return Ok(());
        }
        let key = (member, body.tx_id.clone());
        let nonces = self.approved.entry(key).or_default();
        nonces.insert(reservation.nonce);
        let is_open = |nonce: &&u64| {
            **nonce != reservation.nonce && !world.mined().any(|mined| mined.nonce == **nonce)
        };
        let broken = world.safe().and_then(|safe| safe.broken_ms()).is_some();
        match nonces.iter().find(is_open) {
            Some(first) if !broken => Err(format!(
                "{} approves {} with nonce {}, although nonce {first} can still pay it",
                world.node_id(place),
                body.tx_id,
                reservation.nonce
            )),
            _ => Ok(()),
        }
    }
}
