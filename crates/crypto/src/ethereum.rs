//! Chain keys: secp256k1, as Ethereum has them. A trustee's approves payments, a wallet's
//! pays for gas. Their files are those that wallets export: a keystore and a file with its
//! password, or the key itself.

mod keystore;

use std::path::{Path, PathBuf};

use k256::ecdsa::SigningKey;
use quorate_protocol::evm::{ChainAddress, keccak};
use unicode_normalization::UnicodeNormalization as _;
use zeroize::Zeroizing;

use crate::file::{self, FileError};
use crate::verify::address_of;

pub use keystore::KeystoreError;

/// Why a chain key could not be made, read or written.
#[derive(Debug, thiserror::Error)]
pub enum EthereumKeyError {
    /// The file, or that with its password.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file is there, but holds something else.
    #[error(
        "{} holds no chain key: it must be a keystore in JSON, or the private key as 64 \
         hexadecimal digits",
        .0.display()
    )]
    Malformed(PathBuf),
    /// A key or an address where the name of its file belongs. It is not repeated here, for
    /// errors are seen by others.
    #[error(
        "a chain key or an address stands where the name of a file belongs: put the key into a \
         file, and name that"
    )]
    NotAFile,
    /// An address where the key belongs.
    #[error(
        "{} holds an address, not the key that it belongs to: export the private key, or a \
         keystore, from the wallet",
        .0.display()
    )]
    Address(PathBuf),
    /// A keystore, and nothing to open it with.
    #[error(
        "{} is a keystore: name the file that holds its password, too",
        .0.display()
    )]
    NoPassword(PathBuf),
    /// A password file that holds none.
    #[error(
        "{} holds no password: it must be text in UTF-8, in the first line",
        .0.display()
    )]
    NotAPassword(PathBuf),
    /// The keystore was made with another password.
    #[error("the password in {} is not that of {}", password.display(), path.display())]
    WrongPassword {
        /// The keystore.
        path: PathBuf,
        /// The file with the password.
        password: PathBuf,
    },
    /// The keystore.
    #[error("{} cannot be opened: {source}", path.display())]
    Keystore {
        /// Where it is.
        path: PathBuf,
        /// Why not.
        source: KeystoreError,
    },
    /// The operating system gave no randomness.
    #[error("the operating system gave no randomness: {0}")]
    Randomness(getrandom::Error),
}

/// A chain key. Wiped from memory when dropped; its `Debug` shows the address only.
pub struct EthereumKey(SigningKey);

impl EthereumKey {
    /// A new key from the operating system's randomness.
    ///
    /// # Errors
    /// [`EthereumKeyError::Randomness`].
    pub fn generate() -> Result<Self, EthereumKeyError> {
        let mut bytes = Zeroizing::new([0; 32]);
        loop {
            getrandom::fill(&mut *bytes).map_err(EthereumKeyError::Randomness)?;
            // Once in 2¹²⁷ they are no key.
            if let Some(key) = Self::from_bytes(&bytes) {
                return Ok(key);
            }
        }
    }

    /// The key with this secret, big-endian. None for 0 and for what is not below the
    /// group's order.
    pub fn from_bytes(secret: &[u8; 32]) -> Option<Self> {
        SigningKey::from_slice(secret).ok().map(Self)
    }

    /// Reads a keystore, whose password is in the first line of the file `password`, or the
    /// key as 64 hexadecimal digits, which needs none. Opening a keystore takes about a
    /// second.
    ///
    /// # Errors
    /// [`FileError::Exposed`] when others than its owner can reach one of the files, with the
    /// command that mends it; otherwise another [`EthereumKeyError`].
    pub fn read(path: &Path, password: Option<&Path>) -> Result<Self, EthereumKeyError> {
        let malformed = || EthereumKeyError::Malformed(path.to_owned());
        let named = path.to_str().map(digits).and_then(|d| hex::decode(d).ok());
        if named.is_some_and(|bytes| matches!(bytes.len(), 20 | 32)) && !path.exists() {
            return Err(EthereumKeyError::NotAFile);
        }
        let bytes = file::read_secret(path)?;
        let text = file::text(&bytes)
            .map(Zeroizing::new)
            .ok_or_else(malformed)?;
        let text = text.trim();
        if text.starts_with('{') {
            let Some(password) = password else {
                return Err(EthereumKeyError::NoPassword(path.to_owned()));
            };
            let readings = read_passwords(password)?;
            let mut opened = readings
                .iter()
                .map(|it| keystore::open(text, it.as_bytes()));
            let opened = opened.find(|it| !matches!(it, Err(KeystoreError::Password)));
            return opened
                .unwrap_or(Err(KeystoreError::Password))
                .map_err(|source| {
                    let path = path.to_owned();
                    match source {
                        KeystoreError::Password => EthereumKeyError::WrongPassword {
                            path,
                            password: password.to_owned(),
                        },
                        source => EthereumKeyError::Keystore { path, source },
                    }
                });
        }
        let digits = digits(text);
        if hex::decode_to_slice(digits, &mut [0; 20]).is_ok() {
            return Err(EthereumKeyError::Address(path.to_owned()));
        }
        let mut secret = Zeroizing::new([0; 32]);
        hex::decode_to_slice(digits, &mut *secret).map_err(|_| malformed())?;
        Self::from_bytes(&secret).ok_or_else(malformed)
    }

    /// Writes a new file, for its owner only; never over an old one. With a file that holds a
    /// password it is a keystore, without one the key itself.
    ///
    /// # Errors
    /// [`FileError::Exists`] or another [`EthereumKeyError`].
    pub fn write_new(&self, path: &Path, password: Option<&Path>) -> Result<(), EthereumKeyError> {
        let text = match password {
            Some(file) => {
                let password = read_passwords(file)?.swap_remove(0);
                if password.is_empty() {
                    return Err(EthereumKeyError::NotAPassword(file.to_owned()));
                }
                let mut random = [0; 64];
                getrandom::fill(&mut random).map_err(EthereumKeyError::Randomness)?;
                let path = path.to_owned();
                keystore::seal(self, password.as_bytes(), &random)
                    .map_err(|source| EthereumKeyError::Keystore { path, source })?
            }
            None => hex::encode(Zeroizing::new(self.0.to_bytes())),
        };
        let text = Zeroizing::new(text);
        let line = Zeroizing::new([text.as_bytes(), b"\n"].concat());
        Ok(file::write_new(path, &line, file::SECRET)?)
    }

    /// Its address.
    pub fn address(&self) -> ChainAddress {
        address_of(self.0.verifying_key())
    }

    /// Signs the Keccak-256 of `message`: r, s and v, with s in the lower half and v 27 or
    /// 28. The same message gives the same signature (RFC 6979).
    pub fn sign(&self, message: &[u8]) -> [u8; 65] {
        let (rs, id) = self.0.sign_prehash_recoverable(&keccak(&[message]));
        let mut signature = [0; 65];
        signature[..64].copy_from_slice(&rs.to_bytes());
        signature[64] = 27 + u8::from(id.is_y_odd());
        signature
    }
}

impl std::fmt::Debug for EthereumKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("EthereumKey").field(&self.address()).finish()
    }
}

/// The digits of a hexadecimal text.
fn digits(text: &str) -> &str {
    let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"));
    digits.unwrap_or(text)
}

/// The passwords that a file may mean, because the tools that write keystores disagree. The first
/// is geth's reading, which is the first line as it is. Foundry takes the whole file without
/// trailing white space, and ethers normalises a password to NFKC. For most files these are all
/// the same, and only one is returned.
fn read_passwords(path: &Path) -> Result<Vec<Zeroizing<String>>, EthereumKeyError> {
    let bytes = file::read_secret(path)?;
    let text = file::text(&bytes).map(Zeroizing::new);
    let text = text.ok_or_else(|| EthereumKeyError::NotAPassword(path.to_owned()))?;
    let line = text.split('\n').next().unwrap_or_default();
    let line = line.trim_end_matches('\r');
    // The other tools take a byte-order mark for a part of the password.
    let marked = match bytes.starts_with("\u{feff}".as_bytes()) {
        true => format!("\u{feff}{line}"),
        false => line.to_owned(),
    };
    let readings = [
        line.to_owned(),
        text.trim_end().to_owned(),
        line.nfkc().collect(),
        marked,
    ];
    let mut distinct = Vec::new();
    for reading in readings.map(Zeroizing::new) {
        if !distinct.contains(&reading) {
            distinct.push(reading);
        }
    }
    Ok(distinct)
}

#[cfg(test)]
mod tests;
