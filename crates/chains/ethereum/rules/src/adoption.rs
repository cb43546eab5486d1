//! Builds the transaction with which the owners of an existing Safe hand it to a cluster.
//!
//! The owners install the trustees' chain keys with a threshold of N. Their last call executes the
//! *acceptance*, a second transaction that all N keys have signed, and that lowers the threshold to
//! t. If one key is wrong or the nonce has moved, everything reverts and the owners stay.

use quorate_protocol::{ClusterId, Rules};

use crate::abi::{self, Arg};
use crate::contracts::FALLBACK;
use crate::safe::multi_send;
use crate::{ChainAddress, Mark, Owners, SafeRules as _, SafeTx};

/// Everything that can act for a Safe, or can stop it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Controls {
    /// The owners.
    pub owners: Owners,
    /// The modules, in the Safe's order.
    pub modules: Vec<ChainAddress>,
    /// The guard of the owners' transactions.
    pub guard: Option<ChainAddress>,
    /// The guard of the modules' transactions, which exists from version 1.5.0 on.
    pub module_guard: Option<ChainAddress>,
    /// Whether the fallback handler is one of [`crate::versions::HANDLERS`].
    pub has_published_handler: bool,
}

/// The marker which shows that a Safe was handed to this very cluster.
pub fn mark(cluster_id: &ClusterId) -> Mark {
    // No `tx_id` contains a space, so no payment has this marker.
    Mark::named(&[b"adoption ", &cluster_id.0[..]].concat(), cluster_id.0)
}

/// The transaction that all trustees sign, if the cluster adopts a Safe.
pub fn acceptance(genesis: &Rules) -> Option<SafeTx> {
    let safe = genesis.safe()?;
    let threshold = Arg::Word(abi::number(genesis.threshold() as u64));
    let calls = [abi::call("changeThreshold(uint256)", &[threshold])];
    let packed = [mark(&genesis.cluster_id()).packed(), safe.own_calls(&calls)];
    Some(SafeTx {
        data: multi_send(&packed.concat()),
        ..safe.management(&[], safe.adopted_at? - 1)
    })
}

/// The calls that the owners have the Safe make to itself. `approvals` are all N signatures of the
/// acceptance, in ascending order of their signers' addresses.
pub fn calls(genesis: &Rules, found: &Controls, approvals: &[u8]) -> Option<Vec<Vec<u8>>> {
    let word = |it: &ChainAddress| Arg::Word(abi::address(it));
    let none = || [word(&ChainAddress::ZERO)];
    // Each module is the first of the list when its turn comes, and the list begins at the address 1.
    let first = |it| {
        abi::call(
            "disableModule(address,address)",
            &[Arg::Word(abi::number(1_u8)), word(it)],
        )
    };
    let mut calls = Vec::from_iter(found.modules.iter().map(first));
    calls.extend(found.guard.map(|_| abi::call("setGuard(address)", &none())));
    calls.extend(
        found
            .module_guard
            .map(|_| abi::call("setModuleGuard(address)", &none())),
    );
    if !found.has_published_handler {
        calls.push(abi::call(
            "setFallbackHandler(address)",
            &[word(&FALLBACK.address)],
        ));
    }
    calls.extend(
        found
            .owners
            .clone()
            .arrange(&genesis.owners(), genesis.total()),
    );
    calls.push(genesis.safe()?.execution(&acceptance(genesis)?, approvals));
    Some(calls)
}
