//! The gRPC client of a Quorate node, which the command line and the HTTP gateway both use.
//!
//! [`channel`] connects with mutual TLS, and [`Client`] has one function for each RPC method.
//! [`verify`] checks a proof offline.
//!
//! This crate also generates the test vectors for the SDKs in `sdk/`. It must not word the advice
//! that users see, or choose an exit code or an HTTP status.
//!
//! End every message that you write with `..Default::default()`, so that your program still compiles
//! when a later release has given that message another field. For the same reason, end every
//! pattern on a message with `..`, and every `match` on a generated enum with an arm `_ =>`.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use quorate_client::wire::{SubmitRequest, WaitFor, submit_request::Vote};
//! use quorate_client::{Client, ClientPaths, channel};
//!
//! # async fn vote() -> Result<(), Box<dyn std::error::Error>> {
//! let paths = ClientPaths { ca_cert: "ca.crt".into(), cert: "app.crt".into(), key: "app.key".into() };
//! let client = Client::new(channel("localhost:9001", &paths)?, Duration::from_secs(30));
//! let vote = SubmitRequest {
//!     tx_id: "shipment-7-pallets".into(),
//!     vote: Some(Vote::Number(42)),
//!     wait: WaitFor::Confirmed.into(),
//!     ..Default::default()
//! };
//! println!("{:?}", client.submit(vote).await?.ballot);
//! # Ok(())
//! # }
//! ```

use quorate_chains::CHAINS;

mod accounts;
mod client;
mod connect;
mod error;
pub mod older_nodes;
#[cfg(test)]
mod released_messages;
#[cfg(test)]
mod released_traits;
mod statement;

pub use accounts::missed_accounts;
pub use client::{Client, GRACE, Watch};
pub use connect::{ConnectError, channel};
pub use error::Error;
pub use quorate_protocol::proof::{Fact, ProofError, Verified};
pub use quorate_protocol::{ClusterId, wire};
pub use quorate_tls::ClientPaths;
pub use statement::AccountStatement;

/// Verifies an encoded `quorate.v1.Proof` from the cluster id alone. Without `min_epoch`, keys
/// that were replaced long ago could still have signed the proof.
///
/// # Errors
/// [`ProofError`] says why the proof is not valid.
pub fn verify(
    proof: &[u8],
    cluster_id: &ClusterId,
    min_epoch: Option<u64>,
) -> Result<Verified, ProofError> {
    quorate_protocol::proof::verify(
        proof,
        cluster_id,
        min_epoch,
        CHAINS,
        &quorate_crypto::Ed25519Verifier,
    )
}
