//! Fewer than N − t + 1 liars cannot burn a `tx_id`, that is, make its ballot fail by voting early
//! and then staying silent.
//!
//! There is one intended exception. Under `dissent = abort`, each liar can abort the ballots that
//! it has voted in, once, before it is banned. Clusters that prefer liveness use `outvote`.
//!
//! This needs the assumptions `store` and `progress`.

use std::collections::BTreeSet;

use quorate_protocol::ballot::Ballot;
use quorate_protocol::wire::{BallotState, DissentPolicy, RequestAct};
use quorate_protocol::{Choice, NodeId, Value};

use super::limited::limited_amount;
use super::{banned_by, honest_store};
use crate::plan::account::AccountAct;
use crate::plan::guards::{Check, GuardAct, REFUSED_TX, Reply};
use crate::plan::{Act, Disk};
use crate::tx::Tx;
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// Fewer than N − t + 1 liars abort only the ballots that the dissent policy lets them abort.
#[derive(Default)]
pub(super) struct Burned {
    /// Who was ever banned.
    banned: BTreeSet<String>,
}

impl Invariant for Burned {
    fn name(&self) -> &'static str {
        "burned"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry]
    }

    fn sees(&mut self, _world: &World, what: &Happening<'_>) -> Result<(), String> {
        if let Happening::Entry { entry, .. } = what {
            self.banned.extend(banned_by(entry).map(str::to_owned));
        }
        Ok(())
    }

    fn ends(&mut self, world: &World) -> Result<(), String> {
        let (n, t) = (world.rules().total(), world.rules().threshold());
        let honest: Vec<NodeId> = world.honest().map(|i| world.cluster().node_id(i)).collect();
        let all_there = honest.len() >= t;
        let banned = honest.iter().any(|id| self.banned.contains(id.as_str()));
        if !honest_store(world) || !all_there || banned || 2 * t <= n {
            return Ok(());
        }
        for ballot in world.store().views()[0].state().ballots() {
            let lost = matches!(
                ballot.state,
                BallotState::AbortedByzantine | BallotState::AbortedSplit
            );
            if !lost || *ballot.rules != *world.rules() || !agree(world, ballot) {
                continue;
            }
            let by_policy = ballot.state == BallotState::AbortedByzantine
                && world.rules().dissent() == DissentPolicy::Abort
                && ballot.votes.keys().any(|id| world.is_liar_id(id));
            if !by_policy {
                return Err(format!(
                    "{} ended as {:?} although all honest trustees agree: {}",
                    ballot.tx_id, ballot.state, ballot.reason
                ));
            }
        }
        Ok(())
    }
}

/// The member whose node a step keeps from voting in a ballot. Its trustee then does not agree, even if
/// one of its clients asks for a vote, and the node abstains.
fn stopping_node(act: &Act, ballot: &Ballot) -> Option<usize> {
    let is_this = |tx: &Tx| tx.id() == ballot.tx_id;
    match act {
        Act::Account(AccountAct::Pause { node, .. }) => Some(*node),
        Act::Request {
            node,
            act: RequestAct::Decline | RequestAct::Withdraw | RequestAct::Cancel,
            tx,
            ..
        } if is_this(tx) => Some(*node),
        Act::Guard { node, act } => {
            let stops = match act {
                GuardAct::GiveUp(tx) | GuardAct::GiveUpForGood(tx) | GuardAct::Claim { tx, .. } => {
                    is_this(tx)
                }
                GuardAct::Refuse => is_this(&REFUSED_TX),
                GuardAct::Answer { check, reply, .. } => {
                    matches!(check, Check::Rules | Check::Account)
                        && *reply == Reply::Negative
                        && ballot.tx_id.is_rules()
                }
                GuardAct::ClaimsAway { .. } | GuardAct::Overrule(_) => false,
            };
            stops.then_some(*node)
        }
        // On a public chain, a node starts paused after a loss.
        Act::Crash {
            node,
            disk: Disk::Lost | Disk::Restored,
            ..
        } if ballot.rules.settlement().has_owners() => Some(*node),
        _ => None,
    }
}

/// All honest clients that asked, asked for one value, and no policy refuses a direct vote for it.
fn agree(world: &World, ballot: &Ballot) -> bool {
    let has_abstained = |node: usize| {
        let vote = ballot.votes.get(world.node_id(node));
        !world.is_liar_member(node)
            && vote.is_some_and(|own| own.vote.body.choice == Choice::Abstention)
    };
    let has_stopped = world.plan().steps.iter().any(|step| {
        match &step.act {
            // A node that is out of touch keeps such a give-up before the payment has a nonce.
            Act::GiveUp { tx } if tx.id() == ballot.tx_id => world.honest().any(has_abstained),
            act => stopping_node(act, ballot).is_some_and(has_abstained),
        }
    });
    let clients = world.clients().iter();
    let clients = clients.filter(|client| !world.is_liar_member(client.node));
    let clients = clients.filter(|client| client.tx.id() == ballot.tx_id);
    let mut first: Option<&Value> = None;
    for client in clients {
        let Choice::Value(value) = &client.choice else {
            return false;
        };
        if *first.get_or_insert(value) != value {
            return false;
        }
    }
    !has_stopped
        && !world.staff_payments().contains(&ballot.tx_id)
        && first.is_some_and(|value| limited_amount(value).is_none())
}
