//! No person, certificate, CA, node or store can make an honest trustee look guilty.
//!
//! Two policies can ban honest trustees by design. An honest minority is banned for its dissent,
//! and a trustee that is absent for long is banned under `silence = ban`. The check allows these
//! bans when honest clients asked for different values, or when the policy bans for silence.
//!
//! If a trustee loses its disk and the store also loses the log, nothing reminds the trustee of
//! what it signed (see `guard`). It may then be convicted of double voting.
//!
//! That case falls under the assumption `trustees`, and a dissent during a fork under `store`.
//!
//! A plain copy of a disk can get its trustee convicted too, as docs/recover/data.md warns. `guard`
//! still checks that such a node contradicts no vote that it could have known.

use std::collections::{BTreeMap, BTreeSet};

use quorate_engine::{Alert, Effect};
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{RequestAct, SilencePolicy, ViolationType};
use quorate_protocol::{NodeId, TxId, Value};

use super::honest_store;
use crate::calls;
use crate::plan::{Act, Disk};
use crate::world::World;
use crate::world::happening::{Happening, Invariant, Sort};

/// No honest trustee looks guilty.
#[derive(Default)]
pub(super) struct Innocent {
    /// Who was found in a minority.
    dissenters: BTreeSet<String>,
    /// Who has restored a plain copy of its disk.
    copiers: BTreeSet<NodeId>,
}

impl Invariant for Innocent {
    fn name(&self) -> &'static str {
        "innocent"
    }

    fn watches(&self) -> &'static [Sort] {
        &[Sort::Entry, Sort::OtherEffect, Sort::Died]
    }

    fn sees(&mut self, world: &World, what: &Happening<'_>) -> Result<(), String> {
        match what {
            Happening::Died {
                place,
                disk: Disk::Restored,
            } if world.places()[*place].has_plain_copy() => {
                self.copiers.insert(world.node_id(*place).clone());
                Ok(())
            }
            Happening::Entry { view, entry } => {
                for event in &entry.events {
                    let (name, kind, banned) = match &event.event {
                        Some(Event::ViolationFound(found)) => {
                            (&found.node_id, found.r#type(), false)
                        }
                        Some(Event::Banned(banned)) => (&banned.node_id, banned.r#type(), true),
                        _ => continue,
                    };
                    let Ok(node_id) = NodeId::new(name) else {
                        continue;
                    };
                    let member = world.cluster().index(&node_id);
                    let forgot = member.is_some_and(|member| world.has_forgotten(member));
                    let twice = kind == ViolationType::DoubleVoting;
                    let cannot_know =
                        self.copiers.contains(&node_id) || (forgot && !honest_store(world));
                    if world.is_liar_id(&node_id) || (twice && cannot_know) {
                        continue;
                    }
                    let fine = match (kind, banned) {
                        // Its ban names no ballot; the violation, which comes first, did.
                        (ViolationType::MinorityVote, true) => {
                            match self.dissenters.contains(name) {
                                true => Ok(()),
                                false => Err("it dissented in no ballot"),
                            }
                        }
                        (ViolationType::MinorityVote, false) => {
                            self.dissenters.insert(name.clone());
                            dissents(world, *view, &event.tx_id, &node_id)
                        }
                        _ => judge(world, kind, banned),
                    };
                    fine.map_err(|why| {
                        format!("{name} is honest but is convicted of {kind:?}: {why}")
                    })?;
                }
                Ok(())
            }
            Happening::Effect {
                place,
                effect:
                    Effect::Alert(Alert::Misbehaviour {
                        node_id,
                        kind: kind @ (ViolationType::InvalidSignature | ViolationType::Malformed),
                        detail,
                    }),
            } if !world.is_liar_id(node_id) => Err(format!(
                "{} accuses {node_id}, which is honest, of {kind:?}: {detail}",
                world.node_id(*place)
            )),
            _ => Ok(()),
        }
    }
}

fn judge(world: &World, kind: ViolationType, banned: bool) -> Result<(), &'static str> {
    match kind {
        ViolationType::DoubleVoting => Err("no honest trustee signs two choices"),
        ViolationType::InvalidSignature | ViolationType::Malformed => {
            Err("honest trustees do not accuse each other")
        }
        ViolationType::SilentFailure if banned && world.rules().silence() != SilencePolicy::Ban => {
            Err("the rules do not ban for silence")
        }
        _ => Ok(()),
    }
}

/// Checks that an honest trustee really dissented: honest clients asked for different values, and
/// its vote is in the log against t others. A vote on an earlier, expired ballot of the same
/// transaction does not count as dissent.
fn dissents(world: &World, view: usize, tx_id: &str, node_id: &NodeId) -> Result<(), &'static str> {
    let Ok(tx_id) = TxId::new(tx_id) else {
        return Err("there is no such transaction");
    };
    if !are_split(world, &tx_id) && !opposes_a_request(world, &tx_id, node_id) {
        return Err("all honest clients asked for one value");
    }
    if !honest_store(world) {
        return Ok(());
    }
    let Some(ballot) = world.store().views()[view].state().ballot(&tx_id) else {
        return Err("there is no such ballot");
    };
    let own = ballot.votes.get(node_id);
    let own = own.and_then(|own| own.vote.body.choice.value());
    let votes = ballot.votes.values().map(|recorded| &recorded.vote);
    let votes = votes.chain(ballot.second_votes.values());
    let mut others: BTreeMap<&Value, BTreeSet<&NodeId>> = BTreeMap::new();
    for vote in votes {
        if let Some(value) = vote.body.choice.value() {
            others.entry(value).or_default().insert(&vote.node_id);
        }
    }
    let t = ballot.rules.threshold();
    let stands = others
        .iter()
        .any(|(value, by)| own.is_some_and(|own| own != *value) && by.len() >= t);
    match stands {
        true => Ok(()),
        false => Err("the log does not show its vote against t others"),
    }
}

/// One honest trustee has approved a value, a client of another has voted directly for a different
/// one, and this trustee is one of the two. A node refuses such a vote, unless a forked log hides
/// the release from it. The approver is in a minority too if the direct votes reach t.
fn opposes_a_request(world: &World, tx_id: &TxId, node_id: &NodeId) -> bool {
    let member = world.cluster().index(node_id);
    let direct = world
        .clients()
        .iter()
        .filter(|it| !world.is_liar_member(it.node) && it.tx.id() == *tx_id);
    !honest_store(world)
        && world.plan().steps.iter().any(|step| match step.act {
            Act::Request {
                node,
                act: RequestAct::Approve,
                tx,
                of,
                ..
            } if tx.id() == *tx_id && !world.is_liar_member(node) => {
                let approved = calls::requested(world.rules(), tx_id, of).map(|it| it.0);
                let mut opposed = direct
                    .clone()
                    .filter(|it| it.choice.value() != approved.as_ref());
                opposed.any(|it| [Some(it.node), Some(node)].contains(&member))
            }
            _ => false,
        })
}

/// Clients of honest trustees asked for different values.
fn are_split(world: &World, tx_id: &TxId) -> bool {
    let clients = world.clients().iter();
    let clients = clients.filter(|client| !world.is_liar_member(client.node));
    let clients = clients.filter(|client| client.tx.id() == *tx_id);
    let mut values = clients.filter_map(|client| client.choice.value());
    let first = values.next();
    values.any(|value| Some(value) != first)
}
