//! A node signs only an attempt whose segment t members have stored. Its transaction pays exactly
//! the certified ballots of its range that are not given up, and keeps the change in the account.
//!
//! A paused node signs only cancellations. The chain demands t signatures, so after N − t + 1 honest
//! nodes have paused, only the attempts that one of them has already signed can pay.

use std::collections::{BTreeMap, BTreeSet};

use bitcoin::Transaction;
use bitcoin::consensus::deserialize;
use quorate_engine::{ChainAsk, Effect, Record};
use quorate_protocol::attempt::Attempt;
use quorate_protocol::state::LogState;
use quorate_protocol::wire::BallotState;

use crate::calls;
use crate::world::World;
use crate::world::bitcoin::script_of;
use crate::world::happening::{Happening, Invariant, Sort};

/// The invariant described in the module comment.
#[derive(Default)]
pub(super) struct Signed {
    /// The members that have ever stored each segment.
    holders: BTreeMap<Vec<u8>, BTreeSet<usize>>,
}

impl Invariant for Signed {
    fn name(&self) -> &'static str {
        "signed"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::OtherEffect, Sort::AskChain]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        let (Happening::Effect { place, effect }, Some(_)) = (what, world.bitcoin()) else {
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
        let only_cancels = carried_out(state, attempt)? == 0 && !attempt.draft.nonces.is_empty();
        match journal.policy.paused.is_some() && !only_cancels {
            true => Err("its trustee has paused"),
            false => Ok(()),
        }
    }
}

/// Compares the transaction with its ballots, and counts those that it does not cancel.
fn carried_out(state: &LogState, attempt: &Attempt) -> Result<usize, &'static str> {
    let (mut owners, mut outputs, mut count) = (&attempt.rules, Vec::new(), 0);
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
        count += 1;
        match ballot.tx_id.is_rules() {
            true => owners = &state.changing().ok_or("no change is decided")?.rules,
            false => outputs.extend(ballot.value.as_ref().and_then(calls::output)),
        }
    }
    let tx: Transaction = deserialize(&attempt.built.transaction).map_err(|_| "it is not valid")?;
    match &tx.output[..] {
        [change, paid @ .., digest]
            if change.script_pubkey == script_of(&owners.chain().account)
                && paid == outputs
                && digest.value.to_sat() == 0 =>
        {
            Ok(count)
        }
        _ => Err("its outputs differ from what the trustees have decided"),
    }
}
