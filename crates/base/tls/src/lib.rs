//! This crate manages TLS certificates and makes mutually authenticated TLS 1.3 connections.
//!
//! It only authenticates. The node decides which identity may call which method. This crate must
//! not decide who is a member either: a node certificate is not enough, and the peer must also send
//! a signed hello.
//!
//! Read the modules in this order:
//!
//! - [`identity`] parses the identity in a certificate.
//! - [`pki`] creates, renews and revokes certificates in files.
//! - [`material`] loads and reloads a node's certificates.
//! - [`listener`] accepts connections.
//! - [`client`] connects to a node.
//! - [`outward`] connects to other servers, such as etcd.
//! - [`registry`] tracks live connections and closes them after a ban or a revocation.

#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

pub mod client;
mod connection;
mod error;
pub mod identity;
pub mod listener;
pub mod material;
pub mod outward;
mod own;
pub mod pki;
mod places;
mod refused;
pub mod registry;
mod revocations;
mod stamps;
mod trust;
mod verifier;

pub use client::{
    CertificateFault, DialCause, DialError, DialOptions, Dialled, ExpectedPeer, Stage, connect,
    connect_any, dial, explain,
};
pub use connection::{Connection, PING_ANSWER, PING_INTERVAL, SILENCE};
pub use error::TlsError;
pub use identity::{Identity, IdentityError, Role, Serial};
pub use listener::{Counters, Listener, ListenerOptions};
pub use material::{ClientAuthorities, Expiries, TlsMaterial, TlsPaths};
pub use outward::{OutwardExpiries, OutwardPaths, OutwardTls};
pub use own::OwnCertificate;
pub use own::{ClientPaths, ClientTls};
pub use refused::{Refusal, Refused};
pub use registry::PeerInfo;
pub use registry::Registry;
pub use revocations::LostRevocation;
