//! The cluster makes progress once the faults stop, and no particular node is needed for that.
//! Every ballot that can be decided is decided, and every other ballot is closed by its deadline.
//! Every reservation is confirmed, or fails for a stated reason.
//!
//! This needs the assumptions `store`, `trustees` and `progress`. After a change of the rules it also
//! needs `endpoints` and `upgraded`, and the reason for a failure is checked under `finality`.

use std::collections::BTreeMap;

use quorate_ethereum_rules::Call;
use quorate_protocol::ballot::{Ballot, is_final};
use quorate_protocol::wire::{
    BallotState, ChainOutcome, DissentPolicy, FailureEvidence, Reservation,
};

use super::{clocks, honest_store};
use crate::plan::Act;
use crate::plan::account::AccountAct;
use crate::tx::Tx;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// A start takes so long at most.
const START_MS: u64 = 10_000;

/// Every ballot that can end does end.
#[derive(Default)]
pub(super) struct Liveness {
    /// When each machine's process last started.
    started: BTreeMap<usize, u64>,
}

impl Invariant for Liveness {
    fn name(&self) -> &'static str {
        "liveness"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Started]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        if let Happening::Started { place } = what {
            self.started.insert(*place, world.now_ms());
        }
        Ok(())
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        if !is_asked(world) {
            return Ok(());
        }
        for (index, place) in world.places().iter().enumerate() {
            if world.is_liar(index) || !world.is_member(place.member()) {
                continue;
            }
            let name = world.node_id(index);
            // The world may have become idle while a node was still down.
            let Some(engine) = place.engine() else {
                continue;
            };
            let since = self.started.get(&index).copied().unwrap_or(0);
            let since = since.max(world.plan().calm_ms);
            if !engine.is_in_service() && world.now_ms() > since + START_MS {
                return Err(format!("{name} is not in service"));
            }
            if engine.is_stopped() {
                let why = engine.signing_stopped(clocks(world, index));
                let why = why.unwrap_or_default();
                return Err(format!("{name} has stopped permanently: {why}"));
            }
        }
        for client in world.clients() {
            let mut machines = world.places().iter();
            let runs = machines.any(|p| p.member() == client.node && p.engine().is_some());
            if runs
                && world.is_member(client.node)
                && !client.is_done()
                && !world.is_liar_member(client.node)
            {
                return Err(format!(
                    "a client of {} has no answer on {}",
                    world.cluster().node_id(client.node),
                    client.tx.id()
                ));
            }
        }
        if world.wants_rules() {
            return Err("the change of rules that the trustees want never takes effect".into());
        }
        let state = world.store().views()[0].state();
        if let Some(asked) = world.asked_once_more()
            && asked.len() >= world.rules().threshold()
            && state.ballot(&Tx::LAST.id()).is_none()
        {
            return Err("the last ballot never opened".into());
        }
        for ballot in state.ballots() {
            if let Some(due) = state.due(ballot, state.time_ms()).ops.first() {
                return Err(format!("{} waits for {due:?}", ballot.tx_id));
            }
            let fine = Self::judge(world, ballot).and_then(|()| decided(world, ballot));
            fine.map_err(|why| {
                format!(
                    "{} is {:?} ({}): {why}",
                    ballot.tx_id, ballot.state, ballot.reason
                )
            })?;
        }
        Ok(())
    }
}

impl Liveness {
    fn judge(world: &World, ballot: &Ballot) -> Result<(), String> {
        if !is_final(ballot.state) {
            return Err("it never reaches a final state".into());
        }
        let is_unsigned = ballot.failure() == FailureEvidence::Unproven && world.plan().is_latest;
        if !ballot.is_proven() || is_unsigned {
            return Err("there is no proof of its result".into());
        }
        if ballot.deadline_ms().is_some() && !ballot.roll_called {
            return Err("its silent members were never marked".into());
        }
        let Some(reservation) = &ballot.reservation else {
            return Ok(());
        };
        let observed = ballot.observed.as_ref().map(|observed| observed.outcome);
        match ballot.state {
            BallotState::Failed => {
                let mut steps = world.plan().steps.iter();
                let reverts =
                    |act: &Act| matches!(act, Act::Revert { tx } if tx.id() == ballot.tx_id);
                let stated = match observed {
                    _ if ballot.given_up => true,
                    // On Cosmos, a signed payment fails if the owners have taken the money out.
                    _ if world.multisig().is_some() => {
                        observed == Some(ChainOutcome::Reverted)
                            && steps
                                .any(|it| matches!(it.act, Act::Account(AccountAct::Drain { .. })))
                    }
                    // A failed ballot stays failed, whatever replaces the undone blocks.
                    _ if world.safe().is_some_and(|safe| safe.broken_ms().is_some()) => true,
                    Some(outcome) if world.safe().is_some() => {
                        failed(world, ballot, reservation, outcome)
                    }
                    // A ballot of an earlier epoch gets no other nonce.
                    Some(ChainOutcome::NonceTaken) => {
                        *ballot.rules != *world.rules()
                            && world
                                .mined()
                                .any(|it| it.foreign && it.nonce == reservation.nonce)
                    }
                    observed => {
                        observed == Some(ChainOutcome::Reverted)
                            && (steps.any(|step| reverts(&step.act))
                                || world.chain.marked(&reservation.payload).is_some())
                    }
                };
                match stated {
                    true => Ok(()),
                    false => Err(format!("it failed without a reason: {observed:?}")),
                }
            }
            _ => Ok(()),
        }
    }
}

/// Whether the account shows why a payment failed: it was executed without effect, another ballot
/// made the same payment, or the owners rejected it outside Quorate.
fn failed(
    world: &World,
    ballot: &Ballot,
    reservation: &Reservation,
    outcome: ChainOutcome,
) -> bool {
    let payee = ballot.value.as_ref().and_then(|value| {
        let of_batch =
            crate::calls::batch_amount(value).map(|_| crate::calls::payee(&ballot.tx_id.user_id()));
        of_batch.or(Call::read(value).ok().map(|call| call.to))
    });
    let is_paid = || world.mined().any(|mined| mined.payee == payee);
    let mut mined = world.mined();
    let used = mined.find(|mined| mined.nonce == reservation.nonce);
    used.is_some_and(|used| match outcome {
        ChainOutcome::Reverted => {
            used.payload == reservation.payload && !used.succeeded || is_paid()
        }
        ChainOutcome::Cancelled => used.foreign && used.payload.is_empty(),
        // While the rules change, nothing gets another nonce; and an endpoint without events
        // cannot tell a payment that has failed from an unexpected one.
        ChainOutcome::NonceTaken => (used.foreign || !used.succeeded) && world.rules().epoch() > 1,
        _ => false,
    })
}

/// The last ballot, on which t honest trustees who could vote agree, is decided; unless
/// the rules let a liar abort it.
fn decided(world: &World, ballot: &Ballot) -> Result<(), String> {
    let asked = world.asked_once_more().unwrap_or_default();
    let could = asked.len() >= world.rules().threshold();
    if ballot.tx_id != Tx::LAST.id() || !could || ballot.state == BallotState::Confirmed {
        return Ok(());
    }
    let by_policy = ballot.rules.dissent() == DissentPolicy::Abort
        && ballot.state == BallotState::AbortedByzantine
        && ballot.votes.keys().any(|id| world.is_liar_id(id));
    match by_policy {
        true => Ok(()),
        false => Err(
            "it should be decided, because the faults are over and t honest trustees agree".into(),
        ),
    }
}

/// Whether this schedule must satisfy liveness as well as safety.
pub(super) fn is_asked(world: &World) -> bool {
    if !honest_store(world) || world.plan().has_lying_store() {
        return false;
    }
    let state = world.store().views()[0].state();
    let free = |member: &usize| !state.is_banned(&world.cluster().node_id(*member));
    let free: Vec<usize> = world.honest().filter(free).collect();
    let submitters = world.plan().shape.submitters;
    world.are_enough(&free) && free.iter().any(|member| *member < submitters)
}
