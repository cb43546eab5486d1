//! New rules take effect only through a decision that a third party can verify, and only when no
//! transaction of the previous epoch is on its way to the chain. Keys that were removed from the
//! rules no longer count.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::proof::verify_rules;
use quorate_protocol::statement::{AbortBody, Body, DecisionBody, ObservationBody, VoteBody};
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::{BallotState, BoardEvent, SignedStatement};
use quorate_testkit::CHAINS;
use quorate_testkit::FakeVerifier;

use super::{aborters, observers, verified};
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

#[derive(Default)]
pub(super) struct Epochs {
    branches: BTreeMap<usize, Branch>,
}

#[derive(Default)]
struct Branch {
    revision: u64,
    submitted: BTreeSet<String>,
    changing: Option<String>,
}

impl Invariant for Epochs {
    fn name(&self) -> &'static str {
        "epochs"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        let Happening::Entry { view, entry } = what else {
            return Ok(());
        };
        let branch = self.branches.entry(*view).or_default();
        if branch.revision + 1 != entry.revision {
            // The log has forked here. Its earlier entries are judged already.
            *branch = Branch::default();
            let before = &world.store().views()[*view].log()[..entry.revision as usize - 1];
            for event in before.iter().flat_map(|it| &it.events) {
                let _ = branch.take(world, event);
            }
        }
        branch.revision = entry.revision;
        entry
            .events
            .iter()
            .try_for_each(|event| branch.take(world, event))?;
        match entry.op.as_ref().and_then(|op| op.op.as_ref()) {
            _ if world.rules().epoch() == 1 => Ok(()),
            Some(Op::RecordVote(op)) => by_members::<VoteBody>(world, op.vote.as_slice()),
            Some(Op::Certify(op)) => by_members::<DecisionBody>(world, &op.decisions),
            Some(Op::ProveAbort(op)) if aborters(world, &op.tx_id, &op.aborts) != world.rules() => {
                by_members::<AbortBody>(world, &op.aborts)
            }
            Some(Op::Conclude(op)) if observers(world, op) != world.rules() => {
                by_members::<ObservationBody>(world, &op.observations)
            }
            _ => Ok(()),
        }
    }
}

impl Branch {
    fn take(&mut self, world: &World, event: &BoardEvent) -> Result<(), String> {
        let (tx_id, pays) = (&event.tx_id, world.has_owners());
        match &event.event {
            Some(Event::Reserved(reserved)) => {
                if let Some(change) = self.changing.as_ref().filter(|_| pays || !reserved.anew) {
                    return Err(format!(
                        "{tx_id} gets a nonce after the change of rules {change}"
                    ));
                }
                let then = world.rules_of(tx_id);
                let stay = then
                    .members()
                    .filter(|it| !world.has_left(tx_id, it.node_id.as_str()));
                if !reserved.anew && stay.count() < then.threshold() {
                    return Err(format!(
                        "{tx_id} gets a nonce although too few of its trustees are left \
                         to certify it"
                    ));
                }
                if pays && world.rules_of(tx_id) != world.rules() {
                    return Err(format!(
                        "{tx_id} gets a nonce although the account has other owners"
                    ));
                }
            }
            Some(Event::StateChanged(changed)) => {
                match changed.to() {
                    BallotState::Submitted => self.submitted.insert(tx_id.clone()),
                    _ => self.submitted.remove(tx_id),
                };
                if changed.row == 10 && tx_id.starts_with("rules:") {
                    self.changing = Some(tx_id.clone());
                }
                self.changing
                    .take_if(|change| change == tx_id && changed.to() == BallotState::Failed);
            }
            Some(Event::RulesChanged(changed)) => {
                let (rules, epoch) = (world.rules(), changed.epoch);
                self.changing = None;
                if let Some(other) = self.submitted.first() {
                    return Err(format!("epoch {epoch} begins while {other} is SUBMITTED"));
                }
                let proven =
                    verify_rules(&rules.proof(), &rules.cluster_id(), CHAINS, &FakeVerifier);
                proven.map_err(|error| format!("epoch {epoch} begins, and {error}"))?;
            }
            _ => {}
        }
        Ok(())
    }
}

fn by_members<B: Body + Clone + 'static>(
    world: &World,
    all: &[SignedStatement],
) -> Result<(), String> {
    for signed in all {
        let (by, body) = verified::<B>(world, signed)?;
        if let Some(tx_id) = body
            .ballot()
            .filter(|tx_id| world.has_left(tx_id.as_str(), by.as_str()))
        {
            return Err(format!("a removed key of {by} counts in {tx_id}"));
        }
    }
    Ok(())
}
