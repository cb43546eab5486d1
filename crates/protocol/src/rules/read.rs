//! Reads and validates the members and the chain settings of a rules document.

use std::collections::{BTreeMap, BTreeSet};

use super::CALL_GAS;
use super::{MAX_MEMBERS, Member, RulesError, open_member, within, wrong};
use crate::evm::{ChainAddress, Safe, Template};
use crate::ids::NodeId;
use crate::settlement::Settlement;
use crate::verifier::Verifier;
use crate::wire::{self, ChainKind, PayloadEncoding, RulesDocument};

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
fn read_owners(members: &BTreeMap<NodeId, Member>, own: bool) -> Result<(), RulesError> {
    let mut owners = BTreeSet::new();
    for (node_id, member) in members {
        let why = match member.chain_address {
            Some(_) if !own => {
                "has a chain key, but this chain does not use one: create its record without a \
                 chain key"
            }
            None if own => "has no chain key: create its record with `--chain ethereum`",
            Some(owner) if !owners.insert(owner) => "has the chain key of another member",
            _ => continue,
        };
        return wrong("members", format!("{node_id} {why}"));
    }
    Ok(())
}

fn read_safe(chain: &wire::ChainTarget) -> Result<Safe, RulesError> {
    let chain_id = chain.chain_id.parse::<u64>().ok();
    let chain_id = chain_id.filter(|id| id.to_string() == chain.chain_id && *id != 0);
    let Some(chain_id) = chain_id else {
        return wrong(
            "chain.chain_id",
            "must be a decimal number, such as 11155111",
        );
    };
    let account = chain.account.parse::<ChainAddress>().ok();
    let Some(account) = account.filter(|account| account.to_lower() == chain.account) else {
        return wrong("chain.account", "must be an address in lower case");
    };
    within("chain.first_nonce", chain.first_nonce, 0, 0)?;
    within("chain.confirmations", chain.confirmations.into(), 0, 0)?;
    let template = match chain.encoding() {
        PayloadEncoding::EvmCall if chain.destination.is_empty() && chain.function.is_empty() => {
            None
        }
        PayloadEncoding::EvmCall => {
            return wrong(
                "chain.destination",
                "must be empty, because each value names its own payee",
            );
        }
        PayloadEncoding::EvmTemplate => {
            let template = Template::new(&chain.destination, &chain.function);
            Some(template.or_else(|why| wrong("chain", why))?)
        }
        _ => return wrong("chain.encoding", "is not supported on this chain"),
    };
    Ok(Safe {
        chain_id,
        account,
        call_gas: within(
            "chain.call_gas",
            chain.call_gas,
            *CALL_GAS.start(),
            *CALL_GAS.end(),
        )?,
        template,
    })
}

pub(super) fn read_chain(
    chain: Option<&wire::ChainTarget>,
    members: &BTreeMap<NodeId, Member>,
) -> Result<(wire::ChainTarget, Settlement), RulesError> {
    let Some(chain) = chain else {
        return wrong("chain", "is missing");
    };
    let (settlement, depths) = match chain.kind() {
        ChainKind::Unspecified => return wrong("chain.kind", "unknown or unspecified"),
        ChainKind::Ethereum => {
            // Check the owners first, because the account is derived from them.
            read_owners(members, true)?;
            return Ok((chain.clone(), Settlement::Ethereum(read_safe(chain)?)));
        }
        ChainKind::Ledger => (Settlement::Ledger, (1, 1000)),
        ChainKind::None => (Settlement::Certificate, (0, 0)),
    };
    if chain.encoding() != PayloadEncoding::QuorateV1
        && chain.encoding() != PayloadEncoding::Unspecified
    {
        return wrong("chain.encoding", "is not supported on this chain");
    }
    within("chain.call_gas", chain.call_gas, 0, 0)?;
    within("chain.function", chain.function.len() as u64, 0, 0)?;
    if chain.encoding() == PayloadEncoding::Unspecified {
        return wrong("chain.encoding", "unknown or unspecified");
    }
    within("chain.chain_id", chain.chain_id.len() as u64, 1, 64)?;
    within("chain.account", chain.account.len() as u64, 1, 128)?;
    within("chain.destination", chain.destination.len() as u64, 0, 128)?;
    within(
        "chain.confirmations",
        chain.confirmations.into(),
        depths.0,
        depths.1,
    )?;
    read_owners(members, false)?;
    Ok((chain.clone(), settlement))
}
