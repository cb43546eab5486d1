//! Signing keys and their files. A key file is PKCS#8 in PEM with mode 0600. The file of a hybrid
//! key has a second block with ML-DSA-87 after the Ed25519 block. A key for Solana is in the format
//! of Solana's own tools, which is a JSON array of the seed's and the public key's 64 bytes.

use std::path::{Path, PathBuf};

use ed25519_dalek::Signer as _;
use ed25519_dalek::pkcs8::spki::der::pem::LineEnding;
use ed25519_dalek::pkcs8::{DecodePrivateKey, EncodePrivateKey, KeypairBytes};
use quorate_protocol::wire::SignatureScheme;
use quorate_protocol::{Domain, PublicKey};
use zeroize::{Zeroize, Zeroizing};

use crate::file::{self, FileError};
use crate::ml_dsa;
use crate::twice::Twice;

/// Why a key could not be made, read or written.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    /// The file.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file is there, but holds no such key.
    #[error(
        "{} does not contain an Ed25519 private key in PKCS#8 PEM or a Solana keypair: `openssl \
         pkey -in FILE -noout -text` shows what it contains",
        .0.display()
    )]
    Malformed(PathBuf),
    /// The library made no key.
    #[error("cannot generate an ML-DSA key")]
    MlDsa,
    /// The operating system gave no randomness.
    #[error("cannot get random bytes from the operating system: {0}")]
    Randomness(getrandom::Error),
}

/// A vote key or a node key. Wiped from memory when dropped; its `Debug` shows the
/// public key only.
pub struct SigningKey {
    first: ed25519_dalek::SigningKey,
    second: Option<ml_dsa::Key>,
    copies: Option<Twice>,
}

impl SigningKey {
    fn new(first: ed25519_dalek::SigningKey, second: Option<ml_dsa::Key>) -> Self {
        Self {
            copies: Twice::of(&first),
            first,
            second,
        }
    }

    /// A new key from the operating system's randomness.
    ///
    /// # Errors
    /// [`KeyError::Randomness`].
    pub fn generate() -> Result<Self, KeyError> {
        let mut seed = Zeroizing::new([0; 32]);
        getrandom::fill(&mut *seed).map_err(KeyError::Randomness)?;
        Ok(Self::from_seed(*seed))
    }

    /// The key of a seed: for tests and reproducible development clusters. Whoever
    /// knows the seed has the key.
    pub fn from_seed(mut seed: [u8; 32]) -> Self {
        let key = Self::new(ed25519_dalek::SigningKey::from_bytes(&seed), None);
        seed.zeroize();
        key
    }

    /// Adds a new ML-DSA-87 key, which makes this a hybrid key.
    ///
    /// # Errors
    /// [`KeyError::Randomness`].
    pub fn hybrid(self) -> Result<Self, KeyError> {
        let mut seed = Zeroizing::new([0; 32]);
        getrandom::fill(&mut *seed).map_err(KeyError::Randomness)?;
        self.hybrid_from_seed(&seed)
    }

    /// Adds an ML-DSA-87 key that is derived from a seed as in FIPS 204.
    ///
    /// # Errors
    /// [`KeyError::MlDsa`].
    pub fn hybrid_from_seed(self, seed: &[u8; 32]) -> Result<Self, KeyError> {
        let second = Some(ml_dsa::Key::from_seed(seed).ok_or(KeyError::MlDsa)?);
        Ok(Self { second, ..self })
    }

    /// Its public key.
    pub fn public_key(&self) -> PublicKey {
        let first = self.first.verifying_key();
        let first = first.as_bytes().as_slice();
        match &self.second {
            None => PublicKey {
                scheme: SignatureScheme::Ed25519,
                bytes: first.into(),
            },
            Some(second) => PublicKey {
                scheme: SignatureScheme::Ed25519MlDsa87,
                bytes: [first, second.public_key()].concat().into(),
            },
        }
    }

    /// The signature over `domain.tag() || statement`.
    pub fn sign(&self, domain: Domain, statement: &[u8]) -> Vec<u8> {
        self.sign_tagged(&[domain.tag(), statement].concat())
    }

    /// The signature over a message that already begins with its domain's tag.
    pub fn sign_tagged(&self, message: &[u8]) -> Vec<u8> {
        let mut signature = self.first.sign(message).to_bytes().to_vec();
        if let Some(second) = &self.second {
            signature.extend(second.sign(message));
        }
        signature
    }

    /// Like [`Self::sign`], but returns `None` instead of a signature that faulty memory has damaged.
    pub(crate) fn sign_checked(&self, domain: Domain, statement: &[u8]) -> Option<Vec<u8>> {
        let message = [domain.tag(), statement].concat();
        let mut signature = self.copies.as_ref()?.sign(&message)?;
        if let Some(key) = &self.second {
            // ML-DSA is randomised, so its half has to be verified.
            let half = key.sign(&message);
            ml_dsa::verify(key.public_key(), &message, &half).then(|| signature.extend(half))?;
        }
        Some(signature)
    }

    /// Reads a key file.
    ///
    /// # Errors
    /// [`FileError::Exposed`] if other users can access the file, with the command that fixes it.
    /// [`KeyError::Malformed`] if the file does not contain such a key.
    pub fn read(path: &Path) -> Result<Self, KeyError> {
        Self::parse(path, &file::read_secret(path)?)
    }

    /// Like [`Self::read`], for the contents of the file at `path`.
    ///
    /// # Errors
    /// [`KeyError::Malformed`].
    pub fn parse(path: &Path, contents: &[u8]) -> Result<Self, KeyError> {
        file::text(contents)
            .map(Zeroizing::new)
            .and_then(|text| Self::from_pem(&text).or_else(|| Self::from_keypair(&text)))
            .ok_or_else(|| KeyError::Malformed(path.to_owned()))
    }

    fn from_keypair(text: &str) -> Option<Self> {
        let bytes = Zeroizing::new(serde_json::from_str::<Vec<u8>>(text).ok()?);
        let first =
            ed25519_dalek::SigningKey::from_keypair_bytes(bytes[..].try_into().ok()?).ok()?;
        Some(Self::new(first, None))
    }

    /// Like [`Self::write_new`], in the format of Solana's tools.
    ///
    /// # Errors
    /// [`FileError::Exists`] or another [`FileError`].
    pub fn write_keypair(&self, path: &Path) -> Result<(), KeyError> {
        let bytes = Zeroizing::new(self.first.to_keypair_bytes());
        let text = Zeroizing::new(format!("{:?}\n", &bytes[..]));
        Ok(file::write_new(path, text.as_bytes(), file::SECRET)?)
    }

    fn from_pem(text: &str) -> Option<Self> {
        let (first, second) = match text.match_indices("-----BEGIN").nth(1) {
            None => (text, None),
            Some((at, _)) => (
                text[..at].trim_end(),
                Some(ml_dsa::Key::from_pem(&text[at..])?),
            ),
        };
        let first = ed25519_dalek::SigningKey::from_pkcs8_pem(first).ok()?;
        Some(Self::new(first, second))
    }

    /// Writes a new key file, for its owner only; never over an old one.
    ///
    /// # Errors
    /// [`FileError::Exists`] or another [`FileError`].
    pub fn write_new(&self, path: &Path) -> Result<(), KeyError> {
        let pem = self
            .pem()
            .ok_or_else(|| KeyError::Malformed(path.to_owned()))?;
        Ok(file::write_new(path, pem.as_bytes(), file::SECRET)?)
    }

    /// Omits the public key, because every tool can read version 1 of PKCS#8.
    fn pem(&self) -> Option<Zeroizing<String>> {
        let mut pair = KeypairBytes {
            secret_key: self.first.to_bytes(),
            public_key: None,
        };
        let pem = pair.to_pkcs8_pem(LineEnding::LF).ok();
        pair.secret_key.zeroize();
        match &self.second {
            None => pem,
            Some(second) => Some([pem?.as_str(), &second.pem()?].concat().into()),
        }
    }
}

impl std::fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("SigningKey")
            .field(&self.public_key().peer_id())
            .finish()
    }
}

/// Makes a key and writes it to a new file: `quorate keygen`.
///
/// # Errors
/// [`KeyError`], for instance when the file exists already.
pub fn keygen(path: &Path) -> Result<PublicKey, KeyError> {
    let key = SigningKey::generate()?;
    key.write_new(path)?;
    Ok(key.public_key())
}

#[cfg(test)]
mod tests;
