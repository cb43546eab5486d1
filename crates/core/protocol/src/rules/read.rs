//! Reads and validates the members and the chain settings of a rules document.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{MAX_MEMBERS, Member, RulesError, open_member, within, wrong};
use crate::chain_key::Curve;
use crate::ids::NodeId;
use crate::rules::settlement::{ChainRules, Chains, Settlement};
use crate::verifier::Verifier;
use crate::wire::{self, RulesDocument};

pub(super) fn read_members(
    wire: &RulesDocument,
    verifier: &dyn Verifier,
) -> Result<BTreeMap<NodeId, Member>, RulesError> {
    within("members", wire.members.len() as u64, 1, MAX_MEMBERS as u64)?;
    let mut members = BTreeMap::new();
    let mut keys = BTreeSet::new();
    let mut last: Option<NodeId> = None;
    for signed in &wire.members {
        let member = open_member(signed, &wire.cluster_name, verifier)?;
        let node_id = member.node_id.clone();
        if last.as_ref().is_some_and(|last| *last >= node_id) {
            return wrong(
                "members",
                "must be in ascending order of node_id without repetition",
            );
        }
        // Whoever holds a key that occurs twice could count as two members towards t.
        for key in [&member.vote_key, &member.node_key] {
            if !keys.insert(key.clone()) {
                return wrong("members", format!("a key of {node_id} occurs twice"));
            }
        }
        last = Some(node_id.clone());
        members.insert(node_id, member);
    }
    Ok(members)
}

/// Checks that every member has a distinct chain key if the trustees own the paying account, and
/// that no member has one otherwise.
fn read_owners(members: &BTreeMap<NodeId, Member>, curve: Option<Curve>) -> Result<(), RulesError> {
    let mut owners = BTreeSet::new();
    for (node_id, member) in members {
        let why = match member.chain_key {
            Some(_) if curve.is_none() => {
                "has a chain key, but this chain does not use one: create its record without a \
                 chain key"
            }
            None if curve.is_some() => {
                "has no chain key: create its record with `--chain ethereum`, or with the name of \
                 the cluster's chain"
            }
            Some(owner) if Some(owner.curve()) != curve => {
                "has a chain key for another kind of chain: create its record again, and name the \
                 cluster's chain with --chain"
            }
            Some(owner) if !owners.insert(owner) => "has the chain key of another member",
            _ => continue,
        };
        return wrong("members", format!("{node_id} {why}"));
    }
    Ok(())
}

/// The kind of chain that a rules document names, if it is one of these.
pub fn chain_of(target: &wire::ChainTarget, chains: Chains) -> Option<&'static dyn ChainRules> {
    chains
        .iter()
        .copied()
        .find(|chain| chain.kind() == target.kind())
}

pub(super) fn derived_account(genesis: &RulesDocument, chains: Chains) -> Option<String> {
    chain_of(genesis.chain.as_ref()?, chains)?.derived_account(genesis)
}

/// The chain's part of a rules document, after its validation.
pub(super) struct CheckedChain {
    pub(super) target: wire::ChainTarget,
    pub(super) settlement: Arc<dyn Settlement>,
}

pub(super) fn read_chain(
    target: Option<&wire::ChainTarget>,
    members: &BTreeMap<NodeId, Member>,
    threshold: usize,
    chains: Chains,
) -> Result<CheckedChain, RulesError> {
    let Some(target) = target else {
        return wrong("chain", "is missing");
    };
    let Some(chain) = chain_of(target, chains) else {
        return wrong("chain.kind", "unknown or unspecified");
    };
    // The owners come first, because the account may be derived from them.
    read_owners(members, chain.chain_keys())?;
    let count = members.len();
    let most = chain.most_members();
    if count > most {
        return wrong(
            "members",
            format!("an account on this chain can have at most {most} members, not {count}"),
        );
    }
    if chain.needs_majority() && 2 * threshold <= count {
        return wrong(
            "threshold",
            format!(
                "must be more than half of the {count} members on this chain, not {threshold}. It \
                 has no payment markers, so two halves could each pay the same invoice"
            ),
        );
    }
    let settlement = chain.read(target)?;
    for (field, is_set) in [
        ("chain.start", !target.start.is_empty()),
        ("chain.first_block", target.first_block > 0),
        ("chain.handover_assets", !target.handover_assets.is_empty()),
        ("chain.cosmos", target.cosmos.is_some()),
        ("chain.adopted", target.adopted),
    ] {
        if is_set && !chain.own_fields().contains(&field) {
            return wrong(field, "is not used on this chain");
        }
    }
    Ok(CheckedChain {
        target: target.clone(),
        settlement,
    })
}
