//! Ethereum keys (secp256k1) and their files. A trustee's chain key approves payments, and a wallet
//! key pays for gas. A key file is either an encrypted keystore, with its password in a second
//! file, or the plain private key.

mod keystore;

use std::path::{Path, PathBuf};

use k256::ecdsa::SigningKey;
use quorate_protocol::chain_key::{ChainAddress, keccak};
use unicode_normalization::UnicodeNormalization as _;
use zeroize::Zeroizing;

use crate::file::{self, FileError};
use crate::verify::address_of;

pub use keystore::KeystoreError;

/// Why a chain key could not be made, read or written.
#[derive(Debug, thiserror::Error)]
pub enum EthereumKeyError {
    /// The key file or the password file cannot be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// The file is there, but holds something else.
    #[error(
        "{} does not contain a chain key: it must be a keystore in JSON, or the private key as 64 \
         hexadecimal digits",
        .0.display()
    )]
    Malformed(PathBuf),
    /// A key or an address was given instead of a file name. The error does not repeat it, because
    /// other people may see the error.
    #[error(
        "expected a file name, but found a chain key or an address: put the key into a file and \
         give the name of that file"
    )]
    NotAFile,
    /// The file contains an address instead of a key.
    #[error(
        "{} contains an address, not a private key: export the private key or a keystore from the \
         wallet",
        .0.display()
    )]
    Address(PathBuf),
    /// The file is a keystore, but no password file was given.
    #[error(
        "{} is a keystore: also give the file that contains its password",
        .0.display()
    )]
    NoPassword(PathBuf),
    /// The password file contains no password.
    #[error(
        "{} does not contain a password: the first line must be the password, in UTF-8",
        .0.display()
    )]
    NotAPassword(PathBuf),
    /// The keystore was made with another password.
    #[error("the password in {} does not open the keystore {}", password.display(), path.display())]
    WrongPassword {
        /// The keystore.
        path: PathBuf,
        /// The file with the password.
        password: PathBuf,
    },
    /// The keystore is invalid or unsupported.
    #[error("{} cannot be opened: {source}", path.display())]
    Keystore {
        /// Where it is.
        path: PathBuf,
        /// Why not.
        source: KeystoreError,
    },
    /// The operating system gave no randomness.
    #[error("cannot get random bytes from the operating system: {0}")]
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
            // Random bytes are an invalid key about once in 2¹²⁷ tries.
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

    /// Reads a key file. For a keystore, the first line of the file `password` is the password, and
    /// opening takes about a second. A plain key of 64 hexadecimal digits needs no password.
    ///
    /// # Errors
    /// [`FileError::Exposed`] if other users can access one of the files, with the command that
    /// fixes it. Otherwise another [`EthereumKeyError`].
    pub fn read(path: &Path, password: Option<&Path>) -> Result<Self, EthereumKeyError> {
        Self::read_with(path, password, file::read_secret)
    }

    /// Like [`Self::read`], for files that are not on the disk, such as those in a backup.
    ///
    /// # Errors
    /// [`EthereumKeyError`].
    pub fn read_with<Bytes: AsRef<[u8]>>(
        path: &Path,
        password: Option<&Path>,
        read: impl Fn(&Path) -> Result<Bytes, FileError>,
    ) -> Result<Self, EthereumKeyError> {
        let malformed = || EthereumKeyError::Malformed(path.to_owned());
        let named = path.to_str().map(digits).and_then(|d| hex::decode(d).ok());
        if named.is_some_and(|bytes| matches!(bytes.len(), 20 | 32)) && !path.exists() {
            return Err(EthereumKeyError::NotAFile);
        }
        let bytes = read(path)?;
        let text = file::text(bytes.as_ref())
            .map(Zeroizing::new)
            .ok_or_else(malformed)?;
        let text = text.trim();
        if text.starts_with('{') {
            let Some(password) = password else {
                return Err(EthereumKeyError::NoPassword(path.to_owned()));
            };
            let readings = passwords_in(password, read(password)?.as_ref())?;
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

    /// Writes the key to a new file that only its owner can access. An existing file is never
    /// overwritten. With a password file the result is a keystore, and without one it is the plain
    /// key.
    ///
    /// # Errors
    /// [`FileError::Exists`] or another [`EthereumKeyError`].
    pub fn write_new(&self, path: &Path, password: Option<&Path>) -> Result<(), EthereumKeyError> {
        let text = match password {
            Some(file) => {
                let password = passwords_in(file, &file::read_secret(file)?)?.swap_remove(0);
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
        self.sign_digest(&keccak(&[message]))
    }

    /// Signs a digest of 32 bytes in the same form.
    pub fn sign_digest(&self, digest: &[u8]) -> [u8; 65] {
        let (rs, id) = self.0.sign_prehash_recoverable(digest);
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
fn passwords_in(path: &Path, bytes: &[u8]) -> Result<Vec<Zeroizing<String>>, EthereumKeyError> {
    let text = file::text(bytes).map(Zeroizing::new);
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
