//! Results are true on every branch of the replicated log.
//!
//! - A ballot with an abort proof is never paid.
//! - CONFIRMED means that the chain has executed the payment. A failure that t members have observed
//!   means that the nonce was used, and that no branch pays the ballot. This needs the assumption
//!   `endpoints`, and the last part also needs `finality`.
//! - When the chain undoes a result, the log corrects it, however old the ballot is. This needs the
//!   assumption `progress`, and `upgraded` for a collected ballot.
//! - A node approves a second nonce only after the first nonce was taken.
//!
//! All of this needs the assumption `trustees`. What the holder of the ledger's key pays by itself
//! falls under `owners`.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::Effect;
use quorate_protocol::ballot::Ballot;
use quorate_protocol::statement::DecisionBody;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{BallotState, BoardEvent, FailureEvidence, StateChanged};
use quorate_protocol::{Domain, TxId};

use super::liveness::is_asked;
use super::parsed::parse;
use super::{honest_store, is_binding};
use crate::world::chain::Mined;
use crate::world::happening::{Happening, Invariant, Sort};
use crate::world::{NOTICED_MS, World};

/// The log's result for a payment is true, and no node approves a second nonce too early.
#[derive(Default)]
pub(super) struct Paid {
    /// By member and transaction: the nonces that it has approved.
    approved: BTreeMap<(usize, TxId), BTreeSet<u64>>,
    /// The ballots for which an honest node has signed a decision.
    decided: BTreeSet<TxId>,
    /// The nonces and payloads that any branch has reserved for each ballot.
    reserved: BTreeMap<TxId, Vec<(u64, Vec<u8>)>>,
    /// The strongest evidence of a failure that any branch has shown to clients.
    failed: BTreeMap<TxId, FailureEvidence>,
    /// The transactions that the chain has undone although they may have been final.
    undone: Vec<Mined>,
}

/// Whether the chain may have undone a final block. The ledger's model undoes blocks of any depth.
pub(super) fn is_finality_broken(world: &World) -> bool {
    world.broken_ms().is_some() || !world.has_owners() && world.undone_ms.is_some()
}

impl Invariant for Paid {
    fn name(&self) -> &'static str {
        "paid"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry, Sort::Sign, Sort::Mined, Sort::Undone]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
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
            Happening::Entry { view, entry } => entry
                .events
                .iter()
                .try_for_each(|it| self.follow(world, *view, it)),
            Happening::Mined(_) => self
                .failed
                .keys()
                .try_for_each(|it| self.stays_unpaid(world, it)),
            Happening::Undone(mined) if is_finality_broken(world) => {
                self.undone.push(Mined::clone(mined));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        // The world waits until nodes notice a reorganisation, but not always on the ledger.
        let is_noticed = world.has_owners()
            || world
                .undone_ms
                .is_none_or(|at| world.now_ms() >= at + NOTICED_MS);
        if !is_noticed || !is_asked(world) {
            return Ok(());
        }
        let state = world.store().views()[0].state();
        for tx_id in self.reserved.keys() {
            let collected = || state.collected(tx_id).filter(|_| world.is_upgraded());
            let wrong = match state.ballot(tx_id).map(|it| it.state).or_else(collected) {
                Some(BallotState::Confirmed) if !world.mined().any(|it| self.pays(tx_id, it)) => {
                    "CONFIRMED, but the chain does not show it"
                }
                Some(BallotState::Failed) if self.is_paid_by_cluster(world, tx_id) => {
                    "FAILED, but the chain has paid it"
                }
                _ => continue,
            };
            return Err(format!("{tx_id} stays {wrong}"));
        }
        Ok(())
    }
}

impl Paid {
    fn reservations(&self, tx_id: &TxId) -> &[(u64, Vec<u8>)] {
        self.reserved.get(tx_id).map_or(&[], Vec::as_slice)
    }

    fn pays(&self, tx_id: &TxId, mined: &Mined) -> bool {
        mined.succeeded
            && self
                .reservations(tx_id)
                .iter()
                .any(|it| it.1 == mined.payload)
    }

    /// The nonce is compared too, because all tries of a handover have the same payload.
    fn is_paid_by_cluster(&self, world: &World, tx_id: &TxId) -> bool {
        let all = self.reservations(tx_id);
        let mut paid = world.mined().filter(|it| it.succeeded && !it.foreign);
        paid.any(|mined| {
            all.iter()
                .any(|it| it.0 == mined.nonce && it.1 == mined.payload)
        })
    }

    fn stays_unpaid(&self, world: &World, tx_id: &TxId) -> Result<(), String> {
        let evidence = match self.failed.get(tx_id) {
            Some(FailureEvidence::Proven) => "an abort proof",
            Some(FailureEvidence::Observed)
                if world.sees_clearly() && !is_finality_broken(world) =>
            {
                "a failure that t members have signed"
            }
            _ => return Ok(()),
        };
        // Two branches can give one nonce to two tries of a handover. Without an honest decision for
        // this try, the chain has executed the other one.
        let is_other_try = tx_id.is_rules() && !self.decided.contains(tx_id);
        match self.is_paid_by_cluster(world, tx_id) && !is_other_try && is_binding(world) {
            true => Err(format!("{tx_id} is paid, although it has {evidence}")),
            false => Ok(()),
        }
    }

    fn follow(&mut self, world: &World, view: usize, event: &BoardEvent) -> Result<(), String> {
        let (Some(Event::Reserved(_) | Event::StateChanged(_) | Event::AbortProven(_)), Ok(tx_id)) =
            (&event.event, TxId::new(&event.tx_id))
        else {
            return Ok(());
        };
        let Some(ballot) = world.store().views()[view].state().ballot(&tx_id) else {
            return Ok(());
        };
        match &event.event {
            Some(Event::Reserved(it)) => {
                let reserved = it
                    .reservation
                    .iter()
                    .map(|it| (it.nonce, it.payload.clone()));
                self.reserved
                    .entry(tx_id.clone())
                    .or_default()
                    .extend(reserved);
            }
            Some(Event::StateChanged(changed)) => self.changes(world, ballot, changed)?,
            _ => {}
        }

        let evidence = ballot.failure();
        if evidence == FailureEvidence::Unproven && ballot.is_decided() && world.plan().is_latest {
            return Err(format!(
                "{tx_id} has lost its nonce and failed, but t members have not signed that"
            ));
        }
        if evidence > FailureEvidence::Unproven {
            let known = self.failed.entry(tx_id.clone()).or_default();
            *known = evidence.max(*known);
        }
        self.stays_unpaid(world, &tx_id)
    }

    fn changes(
        &self,
        world: &World,
        ballot: &Ballot,
        changed: &StateChanged,
    ) -> Result<(), String> {
        let (tx_id, nonce) = (
            &ballot.tx_id,
            ballot.reservation.as_ref().map(|it| it.nonce),
        );
        let ever = || world.mined().chain(&self.undone);
        let is_paid = || ever().any(|it| self.pays(tx_id, it));
        let has_nonce = |mined: &Mined| {
            self.reservations(tx_id)
                .iter()
                .any(|it| it.0 == mined.nonce)
        };
        // A nonce also ends with its anchor or its sequence, which needs the assumption `finality`.
        let is_void = || {
            world
                .multisig()
                .zip(nonce)
                .is_some_and(|(chain, nonce)| !chain.may_pay(nonce) || is_finality_broken(world))
        };
        let wrong = match changed.row {
            11 if !is_paid() => "CONFIRMED, but the payee was not paid",
            12 if !ever().any(|it| Some(it.nonce) == nonce) && !is_void() => {
                "FAILED, but can still be paid"
            }
            // A failed handover is corrected if another try succeeds.
            13 if !self
                .undone
                .iter()
                .any(|it| has_nonce(it) || self.pays(tx_id, it))
                && (changed.from() == BallotState::Confirmed || !is_paid()) =>
            {
                "reported as undone, but was not undone"
            }
            _ => return Ok(()),
        };
        match world.sees_clearly() && is_binding(world) {
            true => Err(format!("{tx_id} is {wrong}")),
            false => Ok(()),
        }
    }

    /// A decision is also an approval. Checks that a member approves only one nonce, until another
    /// transaction has used that nonce.
    fn approves(&mut self, world: &World, place: usize, statement: &[u8]) -> Result<(), String> {
        let parsed = parse::<DecisionBody>(statement);
        let (_, body) = parsed.map_err(|error| error.to_string())?;
        let member = world.places()[place].member();
        if !world.is_liar_member(member) {
            self.decided.insert(body.tx_id.clone());
        }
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
            **nonce != reservation.nonce
                && !world
                    .mined()
                    .chain(&self.undone)
                    .any(|mined| mined.nonce == **nonce)
        };

        match nonces.iter().find(is_open) {
            Some(first) => Err(format!(
                "{} approves {} with nonce {}, although nonce {first} can still pay it",
                world.node_id(place),
                body.tx_id,
                reservation.nonce
            )),
            _ => Ok(()),
        }
    }
}
