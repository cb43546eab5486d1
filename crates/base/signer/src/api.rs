//! Defines the [`Signer`] trait, and implements it for keys that were read from files.

use std::fmt;

use async_trait::async_trait;
use quorate_crypto::{EthereumKey, SigningKey};
use quorate_protocol::PublicKey;
use quorate_protocol::chain_key::ChainAddress;

/// The [`Signer::place`] of a key that was read from a file.
const KEY_FILE: &str = "a key file";

/// The public half of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity {
    /// The public key of a vote key, a node key, or a key for Solana.
    Key(PublicKey),
    /// The address of a chain key or a gas wallet.
    Address(ChainAddress),
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Key(key) => write!(f, "{:.64}", hex::encode(&key.bytes)),
            Self::Address(address) => address.fmt(f),
        }
    }
}

/// Why there is no signature. The text never contains a PIN or another credential.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignError {
    /// The signer cannot be reached, or refuses to sign. It may work later.
    #[error("{0}")]
    Unavailable(String),
    /// The signer works, but does not hold the expected key.
    #[error("{0}")]
    WrongKey(String),
}

impl SignError {
    /// Says which signer has failed.
    #[must_use]
    pub fn of(self, signer: &dyn fmt::Display) -> Self {
        match self {
            Self::Unavailable(why) => Self::Unavailable(format!("{signer}: {why}")),
            Self::WrongKey(why) => Self::WrongKey(format!("{signer}: {why}")),
        }
    }
}

/// A place that holds one private key. No method blocks the calling thread, and the caller may
/// drop a future that takes too long.
#[async_trait]
pub trait Signer: Send + Sync {
    /// Where the key is, without any credential.
    fn place(&self) -> String;

    /// Whether the key was read from a file, so that it needs no service and no credentials.
    fn is_file(&self) -> bool {
        false
    }

    /// Asks for the public half of the key.
    ///
    /// # Errors
    /// [`SignError`].
    async fn identity(&self) -> Result<Identity, SignError>;

    /// Signs the input as it is. For an Ed25519 key that is the message. For a secp256k1 key it is
    /// a digest of 32 bytes, and the result is r and s with 32 bytes each, where s may be in either
    /// half. The result is not verified yet.
    ///
    /// # Errors
    /// [`SignError`].
    async fn sign(&self, input: &[u8]) -> Result<Vec<u8>, SignError>;

    /// Whether it takes a message instead of a digest, and always hashes that with Keccak-256.
    fn hashes_by_itself(&self) -> bool {
        false
    }
}

#[async_trait]
impl Signer for SigningKey {
    fn place(&self) -> String {
        KEY_FILE.into()
    }

    fn is_file(&self) -> bool {
        true
    }

    async fn identity(&self) -> Result<Identity, SignError> {
        Ok(Identity::Key(self.public_key()))
    }

    async fn sign(&self, message: &[u8]) -> Result<Vec<u8>, SignError> {
        Ok(self.sign_tagged(message))
    }
}

#[async_trait]
impl Signer for EthereumKey {
    fn place(&self) -> String {
        KEY_FILE.into()
    }

    fn is_file(&self) -> bool {
        true
    }

    async fn identity(&self) -> Result<Identity, SignError> {
        Ok(Identity::Address(self.address()))
    }

    async fn sign(&self, digest: &[u8]) -> Result<Vec<u8>, SignError> {
        Ok(self.sign_digest(digest)[..64].to_vec())
    }
}
