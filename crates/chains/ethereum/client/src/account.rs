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
//!
//! An adopted Safe may have any published version. Its own code is checked too, it must have no
//! module guard, and the courier must have the marker of its adoption by this cluster.

use futures_util::future::try_join_all;
use quorate_chain::Finding;
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::adoption::{self, Controls};
use quorate_ethereum_rules::contracts::{COURIER, Contract, FALLBACK, MULTI_SEND, SAFE, SAFE_L2};
use quorate_ethereum_rules::repair::SafeState;
use quorate_ethereum_rules::versions::{HANDLERS, PROXIES, SINGLETONS};
use quorate_ethereum_rules::{ChainAddress, Owners, Safe, Word, abi, keccak};
use quorate_protocol::{Rules, command};
use serde_json::{Value, json};

use super::rpc::{Endpoints, RpcError};

/// Why a node approves nothing for the account.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AccountFault {
    pub(super) kind: FaultKind,
    /// Everything that is wrong, in one human-readable text.
    pub(super) detail: String,
}

/// The faults that the follower treats differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FaultKind {
    /// The account's creation or adoption is in a block that is not final yet.
    NotFinal,
    /// Nothing is wrong except the owners or the threshold, which change with the rules.
    OtherOwners,
    /// The chain has undone a handover, so the account has earlier owners again.
    Rewound,
    Other,
}

impl AccountFault {
    pub(super) fn rewound(account_name: Option<&str>) -> Self {
        let repair = command!(on account_name, "quorate chain repair --config FILE");
        Self {
            kind: FaultKind::Rewound,
            detail: format!(
                "the chain has undone a change of the rules, so the Safe has its earlier owners \
                 again. The nodes send the undone transactions again, and approve nothing new \
                 until those are final. If this lasts, run {repair}"
            ),
        }
    }
}

/// Whether the cluster has its account at a block.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Presence {
    Present,
    /// Only a later block shows its creation or adoption.
    NotFinal,
    Missing,
}

/// The result of [`check`].
pub(super) struct AccountCheck {
    pub(super) findings: Vec<Finding>,
    presence: Presence,
    /// How many of the failed findings are about the owners or the threshold.
    owner_faults: usize,
}

impl AccountCheck {
    fn new(findings: Vec<Finding>, presence: Presence) -> Self {
        Self {
            findings,
            presence,
            owner_faults: 0,
        }
    }

    /// What is wrong, or `None` when all is good.
    pub(super) fn fault(&self) -> Option<AccountFault> {
        let wrong = |finding: &Finding| {
            let why = finding.is.as_ref().err()?;
            Some(format!("{}: {why}", finding.what))
        };
        let wrong: Vec<_> = self.findings.iter().filter_map(wrong).collect();
        if wrong.is_empty() {
            return None;
        }
        let kind = if self.presence == Presence::NotFinal {
            FaultKind::NotFinal
        } else if wrong.len() == self.owner_faults {
            FaultKind::OtherOwners
        } else {
            FaultKind::Other
        };
        Some(AccountFault {
            kind,
            detail: wrong.join("; "),
        })
    }
}

/// The message for an account whose creation is not final yet.
const NOT_FINAL: &str = "was created, but its block is not final yet: wait for finality";

/// A longer list of owners is not read, because it comes from a faulty endpoint.
const MOST_OWNERS: usize = 1_024;

/// What to do about owners or a threshold that differ from the rules. The rules that this node
/// knows may be out of date, and then "correcting" the account would restore a removed key.
fn advice_on_owners(account_name: Option<&str>) -> String {
    let repair = command!(on account_name, "quorate chain repair --config FILE");
    format!(
        "If the rules were changed, this node has not read that change yet: let it catch up with \
         the replicated log, and change nothing on the chain. If the chain has undone final \
         blocks, run {repair}. If the trustees have run `safe leave`, this cluster can never pay \
         again, so stop its nodes. Otherwise the owners signed a transaction outside Quorate: \
         agree with the other trustees on what happened before anybody undoes it, and never make \
         a removed trustee's key an owner again"
    )
}

/// The storage of a Safe, which is the same in all supported versions.
mod slot {
    pub(super) const SINGLETON: u64 = 0;
    pub(super) const MODULES: u64 = 1;
    pub(super) const OWNERS: u64 = 2;
    pub(super) const OWNER_COUNT: u64 = 3;
    pub(super) const THRESHOLD: u64 = 4;
    pub(super) const NONCE: u64 = 5;
    pub(super) const GUARD: &str = "guard_manager.guard.address";
    pub(super) const MODULE_GUARD: &str = "module_manager.module_guard.address";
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

/// Reads the owners or the modules. Returns `None` if the storage holds no valid list.
async fn list(
    endpoints: &Endpoints,
    account: &ChainAddress,
    mapping: u64,
    at: &Value,
) -> Result<Option<Vec<ChainAddress>>, RpcError> {
    let mut all = Vec::new();
    loop {
        let slot = entry(mapping, all.last().unwrap_or(&SENTINEL));
        match address_in(&endpoints.storage(account, &slot, at).await?) {
            SENTINEL => return Ok(Some(all)),
            next if next == ChainAddress::ZERO || all.len() == MOST_OWNERS => return Ok(None),
            next => all.push(next),
        }
    }
}

/// The state override with which one owner is enough.
pub(super) fn threshold_of_one() -> (Word, Word) {
    (abi::number(slot::THRESHOLD), abi::number(1_u8))
}

/// The name and the version of an existing Safe, if all of its code is published.
pub(super) async fn version(
    endpoints: &Endpoints,
    account: &ChainAddress,
    at: &Value,
) -> Result<Result<String, String>, RpcError> {
    let code = endpoints.code(account, at).await?;
    let singleton = endpoints
        .storage(account, &abi::number(slot::SINGLETON), at)
        .await?;
    let known = SINGLETONS
        .iter()
        .find(|(it, _)| abi::address(&it.address) == singleton);
    Ok(
        match known.filter(|_| PROXIES.contains(&keccak(&[&code]))) {
            Some((it, version)) => code_of(endpoints, it, at)
                .await?
                .is
                .map(|_| format!("{} {version}", it.name)),
            None if code.is_empty() => {
                Err(format!("there is no contract at {account} on this chain"))
            }
            None => Err(format!(
                "{account} is not a Safe with the published code of version 1.3.0, 1.4.1 or 1.5.0. \
             That includes a Safe that was created before version 1.3.0 and upgraded"
            )),
        },
    )
}

/// Who and what can act for an existing Safe. Returns `None` if it was never set up.
pub(super) async fn controls(
    endpoints: &Endpoints,
    account: &ChainAddress,
    at: &Value,
) -> Result<Option<Controls>, RpcError> {
    let read = async |name: &str| {
        let word = endpoints
            .storage(account, &keccak(&[name.as_bytes()]), at)
            .await?;
        Ok::<_, RpcError>((word != [0; 32]).then(|| address_in(&word)))
    };
    let (owners, modules) = tokio::try_join!(
        list(endpoints, account, slot::OWNERS, at),
        list(endpoints, account, slot::MODULES, at)
    )?;
    let Some((owners, modules)) = owners.zip(modules) else {
        return Ok(None);
    };
    let handler = abi::address(&read(slot::FALLBACK).await?.unwrap_or(ChainAddress::ZERO));
    Ok(Some(Controls {
        owners: Owners(owners),
        modules,
        guard: read(slot::GUARD).await?,
        module_guard: read(slot::MODULE_GUARD).await?,
        has_published_handler: is_published_handler(endpoints, &handler, at).await?,
    }))
}

async fn is_published_handler(
    endpoints: &Endpoints,
    word: &Word,
    at: &Value,
) -> Result<bool, RpcError> {
    match HANDLERS
        .iter()
        .find(|it| abi::address(&it.address) == *word)
    {
        Some(handler) => Ok(code_of(endpoints, handler, at).await?.is.is_ok()),
        None => Ok(false),
    }
}

/// Whether the Safe of these rules was handed to their cluster.
pub(super) async fn is_adopted(
    endpoints: &Endpoints,
    rules: &Rules,
    safe: &Safe,
    at: &Value,
) -> Result<bool, RpcError> {
    let slot = adoption::mark(&rules.cluster_id()).slot(&safe.account);
    Ok(endpoints.storage(&COURIER.address, &slot, at).await? != [0; 32])
}

/// Checks what is special about an adopted Safe.
async fn check_adopted(
    endpoints: &Endpoints,
    rules: &Rules,
    safe: &Safe,
    at: &Value,
) -> Result<AccountCheck, RpcError> {
    let account = &safe.account;
    let latest = json!("latest");
    if !is_adopted(endpoints, rules, safe, at).await? {
        // The handover uses two nonces. This is read first, so that it is not mistaken for another.
        let next = nonce(endpoints, account, &latest).await?;
        let has_moved = safe.adopted_at.is_some_and(|first| next > first - 2);
        let is_adopted_now = is_adopted(endpoints, rules, safe, &latest).await?;
        let why = match is_adopted_now {
            true => format!("its marker {NOT_FINAL}"),
            false if has_moved => format!(
                "the owners of {account} have used the nonce of the handover for something else, so \
                 this cluster can no longer adopt it: see \"If the nonce has moved\" in \
                 docs/operate/move-from-a-safe.md"
            ),
            false => format!(
                "the owners of {account} have not handed it to this cluster yet: see `quorate safe adopt --help`"
            ),
        };
        let presence = if is_adopted_now {
            Presence::NotFinal
        } else {
            Presence::Missing
        };
        let findings = vec![Finding::new("adoption", Err(why))];
        return Ok(AccountCheck::new(findings, presence));
    }
    let is = version(endpoints, account, at).await?;
    let guard = match endpoints
        .storage(account, &keccak(&[slot::MODULE_GUARD.as_bytes()]), at)
        .await?
    {
        word if word == [0; 32] => Ok("none".to_owned()),
        word => Err(format!(
            "{} was set outside Quorate: remove it in the Safe app",
            address_in(&word)
        )),
    };
    let findings = vec![
        Finding::new(
            "account",
            is.map(|it| format!("{account}, an adopted {it}")),
        ),
        Finding::new("module guard", guard),
    ];
    Ok(AccountCheck::new(findings, Presence::Present))
}

/// Checks the code of a Safe that Quorate creates.
async fn check_created(
    endpoints: &Endpoints,
    account: &ChainAddress,
    at: &Value,
) -> Result<AccountCheck, RpcError> {
    let slot = abi::number(slot::SINGLETON);
    let mut findings = Vec::new();
    let singleton = endpoints.storage(account, &slot, at).await?;
    let presence = if singleton != [0; 32] {
        Presence::Present
    } else if endpoints.storage(account, &slot, &json!("latest")).await? != [0; 32] {
        Presence::NotFinal
    } else {
        Presence::Missing
    };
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
        _ if presence == Presence::NotFinal => Err(format!("{account} {NOT_FINAL}")),
        _ => Err(format!(
            "{account} does not exist yet: create it with `quorate safe create --config FILE`"
        )),
    };
    findings.push(Finding::new("account", is));
    Ok(AccountCheck::new(findings, presence))
}

/// The account at a block, for a cluster in this epoch. Returns `None` if it is not a valid Safe.
pub(super) async fn state(
    endpoints: &Endpoints,
    safe: &Safe,
    epoch: u64,
    at: &Value,
) -> Result<Option<SafeState>, RpcError> {
    let account = &safe.account;
    let read = async |slot: Word| endpoints.storage(account, &slot, at).await;
    let Some(owners) = list(endpoints, account, slot::OWNERS, at).await? else {
        return Ok(None);
    };
    let threshold = number_in(&read(abi::number(slot::THRESHOLD)).await?);
    let marker = safe.handover_mark(epoch + 1, &[0; 32]).slot(account);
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
            "missing at {at}: deploy it with `quorate safe create --config FILE`. If you already did, wait \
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
    account_name: Option<&str>,
    at: &Value,
) -> Result<AccountCheck, RpcError> {
    let Some(safe) = rules.safe() else {
        return Ok(AccountCheck::new(Vec::new(), Presence::Missing));
    };
    let account = safe.account;
    let read = async |slot: Word| endpoints.storage(&account, &slot, at).await;
    let contracts = [SAFE, MULTI_SEND, FALLBACK, COURIER];
    let codes = contracts
        .iter()
        .map(|contract| code_of(endpoints, contract, at));
    let mut findings = try_join_all(codes).await?;

    let own = match safe.adopted_at {
        Some(_) => check_adopted(endpoints, rules, safe, at).await?,
        None => check_created(endpoints, &account, at).await?,
    };
    findings.extend(own.findings);
    let presence = own.presence;
    if presence != Presence::Present {
        return Ok(AccountCheck::new(findings, presence));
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
    let advice = advice_on_owners(account_name);
    let is = match (&*missing, count == members.len() as u64) {
        ([], true) => Ok(format!("the {count} members")),
        ([], false) => Err(format!(
            "the account has {count}, and only {} of them are members. {advice}",
            members.len()
        )),
        (missing, _) => Err(format!(
            "the account's owners do not include {}. {advice}",
            missing.join(", ")
        )),
    };
    let mut owner_faults = usize::from(is.is_err());
    findings.push(Finding::new("owners", is));

    let words = [
        abi::number(slot::THRESHOLD),
        keccak(&[slot::GUARD.as_bytes()]),
        entry(slot::MODULES, &SENTINEL),
        keccak(&[slot::FALLBACK.as_bytes()]),
    ];
    let words = try_join_all(words.map(read)).await?;
    let [threshold, guard, module, fallback] = &*words else {
        return Ok(AccountCheck {
            findings,
            presence,
            owner_faults,
        });
    };
    let t = rules.threshold() as u64;
    let is = match number_in(threshold) {
        Some(found) if found == t => Ok(t.to_string()),
        found => Err(format!(
            "it is {}, and this node's rules say {t}. {advice}",
            found.unwrap_or(u64::MAX)
        )),
    };
    owner_faults += usize::from(is.is_err());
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
    let is_published = *fallback == abi::address(&FALLBACK.address)
        || safe.adopted_at.is_some() && is_published_handler(endpoints, fallback, at).await?;
    let is = match is_published {
        true => Ok("the published one".to_owned()),
        false => Err(format!(
            "{} can act in the account's name: set the fallback handler back to {} in the Safe app",
            address_in(fallback),
            FALLBACK.address
        )),
    };
    findings.push(Finding::new("fallback handler", is));
    Ok(AccountCheck {
        findings,
        presence,
        owner_faults,
    })
}

/// Where a mapping keeps what belongs to an address.
fn entry(mapping: u64, key: &ChainAddress) -> Word {
    keccak(&[&abi::address(key), &abi::number(mapping)])
}

fn address_in(word: &Word) -> ChainAddress {
    ChainAddress::try_from(&word[12..]).unwrap_or(ChainAddress::ZERO)
}
