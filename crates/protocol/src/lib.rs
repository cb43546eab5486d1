//! The pure heart of Quorate: what a vote, a ballot, a rules document, a proof and
//! the state mean. No clock, no randomness, no socket, no file, no async; hashes
//! are computed here, signatures come in through [`Verifier`].
//!
//! Reading order: [`ids`] and [`choice`] are the words, [`statement`] what somebody
//! signed, [`rules`] who may decide, [`ballot`] one transaction's votes, [`fsm`] the
//! table of moves, [`detector`] what proves a lie, [`state`] the ordered record,
//! [`segment`] the log that it comes from, [`log`] its digest, [`proof`] what a third party can
//! check offline, [`evm`] what that means on Ethereum, [`batch`] what peers say to each other,
//! [`words`] what people read.
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

mod address;
pub mod ballot;
pub mod batch;
pub mod choice;
pub mod detector;
pub mod evm;
pub mod fsm;
pub mod ids;
pub mod log;
pub mod proof;
pub mod rules;
pub mod segment;
pub mod state;
pub mod statement;
mod verifier;
pub mod words;

pub use address::{Address, AddressError};
pub use choice::{Choice, Value};
pub use ids::{ClusterId, NodeId, PeerId, RulesDigest, TxId};
pub use quorate_wire::v1 as wire;
pub use rules::Rules;
pub use verifier::{Domain, PublicKey, Verifier};
