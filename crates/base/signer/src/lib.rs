//! Signs with keys that are in files, PKCS#11 tokens, AWS KMS, Azure Key Vault or a Web3Signer.
//!
//! Each of these places implements [`Signer`], and a [`KeySource`] says which one to open. Other
//! crates sign through [`StatementKey`] and [`AccountKey`]. Those types verify every signature,
//! limit the wait for it, and record the signer's [`Condition`].
//!
//! This crate must not block its caller, or pass on a signer's answer without verifying it.
#![cfg_attr(
    not(test),
    deny(clippy::unwrap_used, clippy::panic, clippy::expect_used)
)]

mod api;
mod azure;
mod ecdsa;
mod key;
mod kms;
mod pkcs11;
mod settings;
mod source;
mod web3signer;

pub use api::{Identity, SignError, Signer};
pub use azure::{AzureLogin, KeyVault, VaultUri};
pub use key::{AccountKey, Condition, Key, ONLY_KECCAK, StatementKey};
pub use kms::{Kms, KmsUri};
pub use pkcs11::{Token, TokenUri};
pub use quorate_protocol::chain_key::Curve;
pub use source::{KeySource, KeyUri, OpenError};
pub use web3signer::Web3SignerAt;
