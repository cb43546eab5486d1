//! The Quorate protocol: votes, ballots, rules documents, proofs, and the state that is derived
//! from the replicated log.
//!
//! The crate is pure. It uses no clock, randomness, I/O or async. It computes hashes itself and
//! verifies signatures through the [`Verifier`] trait.
//!
//! It must not link any cryptography except hashes, and must not accept a message that has not
//! passed through a validating constructor.
//!
//! A good reading order is:
//!
//! - [`ids`] and [`choice`] define the basic types.
//! - [`statement`] parses and verifies signed statements.
//! - [`rules`] says who the members are and how they decide.
//! - [`ballot`] holds the votes on one transaction, and [`fsm`] is its state machine.
//! - [`request`] holds the approvals that can come before a ballot.
//! - [`outcome`] and [`prospect`] say what has become of an id, and whether it will be paid.
//! - [`detector`] verifies evidence of misbehaviour.
//! - [`state`] is the replicated state machine, `LogState`. [`segment`] encodes its input, and
//!   [`log`] hashes its entries.
//! - [`proof`] verifies proofs offline.
//! - [`settlement`], [`attempt`] and [`payment`] define what each chain must supply.
//! - [`batch`] handles the batches that peers exchange, and [`words`] formats names for messages.
//! - [`advice`] builds the commands that messages quote, and [`message`] keeps their facts.
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

mod address;
pub mod advice;
pub mod ballot;
pub mod batch;
pub mod chain_key;
pub mod choice;
pub mod detector;
pub mod fsm;
pub mod ids;
pub mod log;
pub mod message;
pub mod outcome;
pub mod payment;
pub mod proof;
pub mod prospect;
pub mod reasons;
pub mod recency;
pub mod request;
pub mod rules;
pub mod segment;
pub mod state;
pub mod statement;
mod verifier;
pub mod words;

pub use address::{Address, AddressError};
pub use choice::{Choice, Value};
pub use ids::{ClusterId, NodeId, PeerId, RulesDigest, TxId, TxMap};
pub use quorate_wire::v1 as wire;
pub use rules::settlement::{self, ChainRules, Chains, Settlement};
pub use rules::{Rules, attempt, multisig, sends, small_fee};
pub use verifier::{Domain, PublicKey, Verifier};
