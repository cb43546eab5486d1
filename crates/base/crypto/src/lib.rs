//! Signatures and key files for Quorate: verification that gives the same result on every node,
//! signing keys and member records.
//!
//! [`verify`] verifies signatures, and [`cache`] caches the results. [`key`] signs statements, and
//! [`ethereum`] signs payments. [`mod@file`] reads and writes files safely, and [`pem`] reads TLS
//! certificates. [`member`] creates the records that a cluster starts from.
//!
//! Ed25519 and ML-DSA are both behind the protocol's `Verifier` trait. Single and batched
//! verification must never give different results, because nodes would then derive different states
//! from one log.
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

pub mod cache;
pub mod ethereum;
pub mod file;
pub mod key;
pub mod member;
mod ml_dsa;
pub mod pem;
mod twice;
pub mod verify;

pub use cache::CachedVerifier;
pub use ethereum::{EthereumKey, EthereumKeyError};
pub use file::FileError;
pub use key::{KeyError, SigningKey};
pub use member::{MemberError, make_member_record, read_member, write_member};
pub use verify::{Ed25519Verifier, VerifyItem, verify_batch};
