//! Registers the chains. Other product crates reach a chain only through this crate. The module
//! `genesis` reads and creates a genesis with the list of chains.
//!
//! A program that only verifies proofs must not link a chain's client. Without the feature
//! `clients`, this crate therefore links only the pure parts.
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

pub mod genesis;

use std::sync::Arc;

use prost::Message as _;
use quorate_bitcoin_rules::BitcoinRules;
#[cfg(feature = "clients")]
pub use quorate_chain_ledger::ChainKey as LedgerKey;
use quorate_cosmos_rules::CosmosRules;
use quorate_ethereum_rules::{EthereumRules, EvmPayments, network::network_name};
use quorate_ledger_rules::LedgerRules;
use quorate_protocol::payment::PaymentFormat;
use quorate_protocol::rules::chain_of;
use quorate_protocol::wire::{ChainKind, GetRulesResponse, PayloadEncoding, RulesDocument};
use quorate_protocol::{Chains, Rules, Value};
use quorate_solana_rules::SolanaRules;
#[cfg(feature = "clients")]
use {quorate_chain::ChainClient, quorate_chain::contracts::Contracts};

macro_rules! register {
    ($($rules:expr => $client:expr,)*) => {
        /// The pure part of every chain.
        pub const CHAINS: Chains = &[$(&$rules),*];

        /// The client of every chain that has one.
        #[cfg(feature = "clients")]
        pub fn clients() -> impl Iterator<Item = (ChainKind, &'static ChainClient)> {
            let all = CHAINS.iter().zip([$($client),*]);
            all.filter_map(|(rules, client)| Some((rules.kind(), client?)))
        }
    };
}

register! {
    LedgerRules::NoChain => None,
    LedgerRules::Ledger => Some(&quorate_chain_ledger::CLIENT),
    EthereumRules => Some(&quorate_chain_ethereum::CLIENT),
    BitcoinRules => Some(&quorate_chain_bitcoin::CLIENT),
    CosmosRules => Some(&quorate_chain_cosmos::CLIENT),
    SolanaRules => Some(&quorate_chain_solana::CLIENT),
}

/// The client of a chain, if it has one.
#[cfg(feature = "clients")]
pub fn client(kind: ChainKind) -> Option<&'static ChainClient> {
    Some(clients().find(|it| it.0 == kind)?.1)
}

/// Whether trustees observe a Safe's own hash, and not the hash of the chain's transaction.
pub fn has_safe_hashes(encoding: PayloadEncoding) -> bool {
    [PayloadEncoding::EvmCall, PayloadEncoding::EvmTemplate].contains(&encoding)
}

/// The notation in which a policy names functions and events.
#[cfg(feature = "clients")]
pub const CONTRACTS: &dyn Contracts = &quorate_chain_ethereum::Solidity;

/// The notation of a trustee's address book and policy. If the rules are unknown or have no
/// payments, it is Ethereum's, because released versions read every such file in that way.
pub fn payment_format(rules: Option<&Rules>) -> Arc<dyn PaymentFormat> {
    let own = rules.and_then(|it| it.settlement().payments());
    own.unwrap_or_else(|| Arc::new(EvmPayments { chain_id: None }))
}

/// Where the cluster of a node's answer pays, such as "on Base (chain 8453)".
pub fn network(rules: &GetRulesResponse) -> Option<String> {
    let genesis = &rules.rules.as_ref()?.links.first()?.document;
    let target = RulesDocument::decode(&**genesis).ok()?.chain?;
    let (place, id) = (
        chain_of(&target, CHAINS)?.read(&target).ok()?.place(),
        &target.chain_id,
    );
    Some(match target.kind() {
        ChainKind::Ethereum => format!("on {}", network_name(id.parse().ok()?)),
        ChainKind::Ledger | ChainKind::None => place.to_owned(),
        _ => {
            let known = quorate_solana_rules::NETWORKS.iter().find(|it| it.1 == id);
            format!("{place} ({})", known.map_or(&**id, |it| it.0))
        }
    })
}

/// Describes a payment or a call for a client that knows only its encoding.
pub fn words(encoding: PayloadEncoding, value: &Value) -> Option<String> {
    CHAINS.iter().find_map(|it| it.words(encoding, value))
}
