//! This crate provides fixtures for tests. The binary `quorate-node` must not link it.
//!
//! [`Cluster`] creates rules and statements with a fake signature scheme that is fast and
//! deterministic. [`ops`] wraps statements into log operations. With the feature `servers`, the
//! module `servers` starts real servers that stop when the test ends.
//!
//! The fake scheme offers no security, because anyone who knows a public key can sign with it.
//! Invalid arguments cause a panic.

pub mod archive;
mod cluster;
#[cfg(feature = "regtest")]
pub mod devnet;
#[cfg(feature = "regtest")]
mod http;
mod log;
pub mod manual;
mod multisig;
pub mod ops;
#[cfg(feature = "regtest")]
pub mod regtest;
mod scheme;
mod script;
#[cfg(feature = "servers")]
pub mod servers;

pub use cluster::{Cluster, NOW, Options, data, number, tx};
pub use log::messages_of;
pub use multisig::{bitcoin_payment, coin};
pub use scheme::{FakeVerifier, fake_approval, fake_key, fake_signature};
pub use script::Script;

/// The chains that tests and the simulator have models for.
pub const CHAINS: quorate_protocol::Chains = &[
    &quorate_ledger_rules::LedgerRules::NoChain,
    &quorate_ledger_rules::LedgerRules::Ledger,
    &quorate_ethereum_rules::EthereumRules,
    &quorate_bitcoin_rules::BitcoinRules,
    &quorate_cosmos_rules::CosmosRules,
    &quorate_solana_rules::SolanaRules,
];
