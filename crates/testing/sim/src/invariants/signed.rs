//! A node signs only an attempt whose segment t members have stored. Its transaction pays exactly
//! the certified ballots of its range that are not given up, and keeps the change in the account.
//!
//! A paused node signs only cancellations, and payments that its operator has chosen during this pause
//! and that a complete rival already pays. The chain demands t signatures, so after N − t + 1 honest
//! nodes have paused, only the payments that one of them has already signed can be made. The exception
//! is a change of rules that the operator lets through, with the payments that the operator names for it.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{ChainAsk, Effect, Record};
use quorate_protocol::attempt::Attempt;
use quorate_protocol::state::LogState;
use quorate_protocol::wire::BallotState;

use super::passes::Passes;
use crate::calls;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};
use crate::world::multisig::Multisig;

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Signed {
    /// The members that have ever stored each segment.
    holders: BTreeMap<Vec<u8>, BTreeSet<usize>>,
    passes: Passes,
}

impl Invariant for Signed {
    fn name(&self) -> &'static str {
        "signed"
    }

    fn watches(&self) -> &'static [Sort] {
        &[
            Sort::OtherEffect,
            Sort::AskChain,
            Sort::OtherEvent,
            Sort::Died,
        ]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        self.passes.follow(what);
        let (Happening::Effect { place, effect }, Some(_)) = (what, world.multisig()) else {
            return Ok(());
        };
        match effect {
            Effect::Persist(Record::Segment { segment, .. }) => {
                self.holders
                    .entry(segment.clone())
                    .or_default()
                    .insert(world.places()[*place].member());
                Ok(())
            }
            Effect::Chain {
                ask: ChainAsk::Sign(attempt),
                ..
            } => self.check(world, *place, attempt).map_err(|why| {
                let (name, nonces) = (world.node_id(*place), &attempt.draft.nonces);
                format!("{name} signs an attempt for the nonces {nonces:?}, but {why}")
            }),
            _ => Ok(()),
        }
    }
}

impl Signed {
    fn check(&self, world: &World, place: usize, attempt: &Attempt) -> Result<(), &'static str> {
        let machine = &world.places()[place];
        let (journal, state) = (
            machine.journal(),
            machine.engine().ok_or("it is down")?.state(),
        );
        let segment = journal.segments.get(attempt.segment as usize - 1);
        let holders = segment
            .and_then(|it| self.holders.get(it))
            .ok_or("it has not stored it")?;
        let members = state
            .rules()
            .members()
            .filter_map(|it| world.cluster().index(&it.node_id));
        if members
            .filter(|it| world.is_liar_member(*it) || holders.contains(it))
            .count()
            < state.rules().threshold()
        {
            return Err("fewer than t members have stored it");
        }
        let mut paid = carried_out(world.multisig().ok_or("there is no chain")?, state, attempt)?;
        let is_let_through = |nonce: u64| {
            state
                .reserved_for(nonce)
                .is_some_and(|id| self.passes.is_let_through(place, state, id))
        };
        paid.retain(|nonce| !is_let_through(*nonce));
        // An attempt without nonces merges coins for the next nonce.
        let is_barred_merge =
            attempt.draft.nonces.is_empty() && !is_let_through(attempt.draft.nonces.start);
        let is_chosen = |nonce: &u64| {
            state
                .reserved_for(*nonce)
                .is_some_and(|id| self.passes.is_chosen(place, id))
        };
        let is_payable = |nonce: &u64| {
            state
                .attempts()
                .iter()
                .any(|it| it.slot() == attempt.slot() && it.is_complete() && it.pays(*nonce))
        };
        match () {
            () if journal.policy.paused.is_none() => Ok(()),
            () if is_barred_merge || !paid.iter().all(is_chosen) => Err("its trustee has paused"),
            () if !paid.iter().all(is_payable) => {
                Err("it is paused, and no complete rival pays the same")
            }
            () => Ok(()),
        }
    }
}

/// Compares the transaction with its ballots, and returns the nonces that it does not cancel.
fn carried_out(
    own: &Multisig,
    state: &LogState,
    attempt: &Attempt,
) -> Result<Vec<u64>, &'static str> {
    let found = own.chain.read(attempt).ok_or("it is not valid")?.outputs;
    let (mut outputs, mut paid) = (Vec::new(), Vec::new());
    for nonce in attempt.draft.nonces.clone() {
        let ballot = state
            .reserved_for(nonce)
            .and_then(|it| state.observable(it));
        let ballot = ballot.ok_or("one of them is not reserved")?;
        if ballot.given_up {
            continue;
        }
        if ballot.state != BallotState::Submitted || ballot.certificate.is_none() {
            return Err("one of their ballots is not SUBMITTED with a certificate");
        }
        paid.push(nonce);
        match ballot.tx_id.is_rules() {
            true => {
                let next = &state.changing().ok_or("no change is decided")?.rules;
                outputs.push((own.chain.address(next), found.first().map_or(0, |it| it.1)));
                if next
                    .chain()
                    .handover_assets
                    .contains(&calls::MINT.to_string())
                {
                    let token_account = [own.chain.address(next), calls::MINT.0.into()].concat();
                    outputs.extend(found.get(1).map(|(_, amount)| (token_account, *amount)));
                }
            }
            false => outputs.extend(ballot.value.as_ref().and_then(calls::output)),
        }
    }
    match found == outputs {
        true => Ok(paid),
        false => Err("its outputs differ from what the trustees have decided"),
    }
}
