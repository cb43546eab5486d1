//! Checks that the paying account, and the contracts that it depends on, match the rules. A node
//! approves nothing until this check passes.
//!
//! | at the final block | must be |
//! |-|-|
//! | code of `Safe`, `MultiSendCallOnly`, the fallback handler and the courier | the official code
//! |
//! | the contract that the account delegates to | that `Safe`, or the official `SafeL2` |
//! | owners, threshold | the members' addresses, t |
//! | guard, modules | none |
//! | fallback handler | the official handler |
//!
//! The code matters because a delegate call can do anything, the fallback handler acts in the
//! account's name, and only the courier writes payment markers. `SafeL2` differs from `Safe` only
//! in the events that it emits. The account's own code is not checked, because the account's
//! address is derived from it.

use futures_util::future::try_join_all;
use quorate_chain::Finding;
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::contracts::{COURIER, Contract, FALLBACK, MULTI_SEND, SAFE, SAFE_L2};
use quorate_ethereum_rules::repair::SafeState;
use quorate_ethereum_rules::{ChainAddress, Mark, Owners, Word, abi, keccak};
use quorate_protocol::Rules;
use serde_json::{Value, json};

use super::rpc::{Endpoints, RpcError};

/// What is wrong, in one text, or `None` when all is good.
pub(super) fn wrong(findings: &[Finding]) -> Option<String> {
    let wrong = |finding: &Finding| {
        let why = finding.is.as_ref().err()?;
        Some(format!("{}: {why}", finding.what))
    };
    let wrong: Vec<_> = findings.iter().filter_map(wrong).collect();
    (!wrong.is_empty()).then(|| wrong.join("; "))
}

/// Whether nothing is wrong except the owners and the threshold, which change with the rules.
pub(super) fn differs_only_in_owners(findings: &[Finding]) -> bool {
    let mut wrong = findings.iter().filter(|finding| finding.is.is_err());
    wrong.all(|finding| ["owners", "threshold"].contains(&&*finding.what))
}

/// The message for an account whose creation is not final yet. The follower matches on this text.
pub(super) const NOT_FINAL: &str = "was created, but its block is not final yet: wait for finality";

/// The message for an account whose handover was undone. The follower matches on this text.
pub(super) const REWOUND: &str = "the chain has undone a change of the rules, so the Safe has its \
    earlier owners again. The nodes send the undone transactions again, and approve nothing new \
    until those are final. If this lasts, run `quorate chain repair`";

/// A longer list of owners is not read, because it comes from a faulty endpoint.
const MOST_OWNERS: usize = 1_024;

/// What to do about owners or a threshold that differ from the rules. The rules that this node
/// knows may be out of date, and then "correcting" the account would restore a removed key.
const OTHER_OWNERS: &str = "If the rules were changed, this node has not read that change yet: \
    let it catch up with the replicated log, and change nothing on the chain. If the chain \
    has undone final blocks, run `quorate chain repair`. Otherwise the \
    owners signed a transaction outside Quorate: agree with the other trustees on what \
    happened before anybody undoes it, and never make a removed trustee's key an owner again";

/// The storage of a Safe 1.4.1: what is where.
mod slot {
    pub(super) const SINGLETON: u64 = 0;
    pub(super) const MODULES: u64 = 1;
    pub(super) const OWNERS: u64 = 2;
    pub(super) const OWNER_COUNT: u64 = 3;
    pub(super) const THRESHOLD: u64 = 4;
    pub(super) const NONCE: u64 = 5;
    pub(super) const GUARD: &str = "guard_manager.guard.address";
    pub(super) const FALLBACK: &str = "fallback_manager.handler.address";
}

/// Where the lists of owners and modules begin, and end.
const SENTINEL: ChainAddress = {
    let mut address = ChainAddress::ZERO;
    address.0[19] = 1;
    address
};

/// The storage of a new account with these owners, all of whom must approve.
pub(super) fn storage_of(singleton: &ChainAddress, owners: &[ChainAddress]) -> Vec<(Word, Word)> {
    let count = abi::number(owners.len() as u64);
    let list = || [&SENTINEL].into_iter().chain(owners);
    let links = list().zip(list().skip(1).chain([&SENTINEL]));
    let links = links.map(|(owner, next)| (entry(slot::OWNERS, owner), abi::address(next)));
    let fixed = [
        (abi::number(slot::SINGLETON), abi::address(singleton)),
        (abi::number(slot::OWNER_COUNT), count),
        (abi::number(slot::THRESHOLD), count),
        (
            keccak(&[slot::FALLBACK.as_bytes()]),
            abi::address(&FALLBACK.address),
        ),
    ];
    links.chain(fixed).collect()
}

/// The contract that an account's code calls. An account that does not exist yet will call
/// `Safe`.
pub(super) async fn singleton_of(
    endpoints: &Endpoints,
    account: &ChainAddress,
) -> Result<ChainAddress, RpcError> {
    let slot = abi::number(slot::SINGLETON);
    let word = endpoints.storage(account, &slot, &json!("latest")).await?;
    Ok(if word == [0; 32] {
        SAFE.address
    } else {
        address_in(&word)
    })
}

/// The account's next nonce at a block.
pub(super) async fn nonce(
    endpoints: &Endpoints,
    account: &ChainAddress,
    at: &Value,
) -> Result<u64, RpcError> {
    let word = endpoints.storage(account, &nonce_slot(), at).await?;
    Ok(number_in(&word).unwrap_or_default())
}

/// The account at a block, for a cluster in this epoch. Returns `None` if it is not a valid Safe.
pub(super) async fn state(
    endpoints: &Endpoints,
    account: &ChainAddress,
    epoch: u64,
    at: &Value,
) -> Result<Option<SafeState>, RpcError> {
    let read = async |slot: Word| endpoints.storage(account, &slot, at).await;
    let mut owners = Vec::new();
    loop {
        match address_in(&read(entry(slot::OWNERS, owners.last().unwrap_or(&SENTINEL))).await?) {
            SENTINEL => break,
            next if next == ChainAddress::ZERO || owners.len() == MOST_OWNERS => return Ok(None),
            next => owners.push(next),
        }
    }
    let threshold = number_in(&read(abi::number(slot::THRESHOLD)).await?);
    let marker = Mark::of_handover(epoch + 1, &[0; 32]).slot(account);
    Ok(Some(SafeState {
        nonce: nonce(endpoints, account, at).await?,
        owners: Owners(owners),
        threshold: threshold
            .and_then(|it| it.try_into().ok())
            .unwrap_or(usize::MAX),
        is_handed_on: endpoints.storage(&COURIER.address, &marker, at).await? != [0; 32],
    }))
}

/// Under which word the account keeps its nonce.
pub(super) fn nonce_slot() -> Word {
    abi::number(slot::NONCE)
}

/// The number in a word of storage; a larger one is no nonce and no count.
pub(super) fn number_in(word: &Word) -> Option<u64> {
    let (high, low) = word.split_last_chunk::<8>()?;
    high.iter()
        .all(|byte| *byte == 0)
        .then(|| u64::from_be_bytes(*low))
}

/// A published contract, at a block.
pub(super) async fn code_of(
    endpoints: &Endpoints,
    contract: &Contract,
    at: &Value,
) -> Result<Finding, RpcError> {
    let code = endpoints.code(&contract.address, at).await?;
    let at = contract.address;
    let is = match keccak(&[&code]) == contract.code_hash {
        true => Ok(format!("at {at}")),
        false if !code.is_empty() => Err(format!(
            "the code at {at} differs from the published contract: do not make payments on this \
             chain"
        )),
        false if *contract == COURIER => Err(format!(
            "missing at {at}: deploy it with `quorate safe create`. If you already did, wait \
             until that transaction is final"
        )),
        false => Err(format!(
            "missing at {at}: this chain has no Safe 1.4.1. Use another chain"
        )),
    };
    Ok(Finding::new(contract.name, is))
}

/// Looks at all of it at a block.
pub(super) async fn check(
    endpoints: &Endpoints,
    rules: &Rules,
    at: &Value,
) -> Result<Vec<Finding>, RpcError> {
    let Some(safe) = rules.safe() else {
        return Ok(Vec::new());
    };
    let account = safe.account;
    let read = async |slot: Word| endpoints.storage(&account, &slot, at).await;
    let contracts = [SAFE, MULTI_SEND, FALLBACK, COURIER];
    let codes = contracts
        .iter()
        .map(|contract| code_of(endpoints, contract, at));
    let mut findings = try_join_all(codes).await?;

    let singleton = read(abi::number(slot::SINGLETON)).await?;
    let is = match singleton {
        word if word == abi::address(&SAFE.address) => Ok(format!("{account}, a Safe 1.4.1")),
        // The Safe's app offers this migration on Layer 2 networks, whose indexer needs it.
        word if word == abi::address(&SAFE_L2.address) => {
            findings.push(code_of(endpoints, &SAFE_L2, at).await?);
            Ok(format!("{account}, a SafeL2 1.4.1"))
        }
        word if word != [0; 32] => Err(format!(
            "{account} is not a Safe 1.4.1 any more, because its owners changed its code outside Quorate. Agree with the other trustees on moving its money to a new account"
        )),
        _ => {
            let slot = abi::number(slot::SINGLETON);
            let latest = endpoints.storage(&account, &slot, &json!("latest")).await?;
            Err(match latest == [0; 32] {
                true => {
                    format!("{account} does not exist yet: create it with `quorate safe create`")
                }
                false => format!("{account} {NOT_FINAL}"),
            })
        }
    };
    let is_there = singleton != [0; 32];
    findings.push(Finding::new("account", is));
    if !is_there {
        return Ok(findings);
    }

    let members = rules.members().filter_map(|member| {
        let owner = member.chain_address?;
        Some((member.node_id.clone(), owner))
    });
    let members: Vec<_> = members.collect();
    let owned = members
        .iter()
        .map(|(_, owner)| read(entry(slot::OWNERS, owner)));
    let count = read(abi::number(slot::OWNER_COUNT));
    let (owned, count) = tokio::try_join!(try_join_all(owned), count)?;
    let missing = members
        .iter()
        .zip(owned)
        .filter(|(_, next)| *next == [0; 32]);
    let missing: Vec<_> = missing
        .map(|((who, owner), _)| format!("{who} ({owner})"))
        .collect();
    let count = number_in(&count).unwrap_or(u64::MAX);
    let is = match (&*missing, count == members.len() as u64) {
        ([], true) => Ok(format!("the {count} members")),
        ([], false) => Err(format!(
            "the account has {count}, and only {} of them are members. {OTHER_OWNERS}",
            members.len()
        )),
        (missing, _) => Err(format!(
            "the account's owners do not include {}. {OTHER_OWNERS}",
            missing.join(", ")
        )),
    };
    findings.push(Finding::new("owners", is));

    let words = [
        abi::number(slot::THRESHOLD),
        keccak(&[slot::GUARD.as_bytes()]),
        entry(slot::MODULES, &SENTINEL),
        keccak(&[slot::FALLBACK.as_bytes()]),
    ];
    let words = try_join_all(words.map(read)).await?;
    let [threshold, guard, module, fallback] = &*words else {
        return Ok(findings);
    };
    let t = rules.threshold() as u64;
    let is = match number_in(threshold) {
        Some(found) if found == t => Ok(t.to_string()),
        found => Err(format!(
            "it is {}, and this node's rules say {t}. {OTHER_OWNERS}",
            found.unwrap_or(u64::MAX)
        )),
    };
    findings.push(Finding::new("threshold", is));
    let is = match *guard == [0; 32] {
        true => Ok("none".to_owned()),
        false => Err(format!(
            "{} can block payments: remove it in the Safe app",
            address_in(guard)
        )),
    };
    findings.push(Finding::new("guard", is));
    let is = match *module == abi::address(&SENTINEL) {
        true => Ok("none".to_owned()),
        false => Err(format!(
            "{} can pay without the owners: remove it in the Safe app",
            address_in(module)
        )),
    };
    findings.push(Finding::new("modules", is));
    let is = match *fallback == abi::address(&FALLBACK.address) {
        true => Ok("the published one".to_owned()),
        false => Err(format!(
            "{} can act in the account's name: set the fallback handler back to {} in the Safe app",
            address_in(fallback),
            FALLBACK.address
        )),
    };
    findings.push(Finding::new("fallback handler", is));
    Ok(findings)
}

/// Where a mapping keeps what belongs to an address.
fn entry(mapping: u64, key: &ChainAddress) -> Word {
    keccak(&[&abi::address(key), &abi::number(mapping)])
}

fn address_in(word: &Word) -> ChainAddress {
    ChainAddress::try_from(&word[12..]).unwrap_or(ChainAddress::ZERO)
}
