//! Reads and writes password-encrypted keystores in version 3 of the Web3 Secret Storage
//! Definition, as geth, foundry and wallets produce them. The reader accepts their small
//! differences: the case of field names, a `0x` prefix, and a missing address.

use aes::Aes128;
use ctr::cipher::{KeyIvInit, StreamCipher};
use quorate_protocol::chain_key::{ChainAddress, keccak};
use serde_json::{Value, json};
use sha2::Sha256;
use zeroize::Zeroizing;

use super::{EthereumKey, digits};

/// The limit on scrypt's work, N × r × p. It allows at most 512 MiB, twice what geth uses. A file
/// that asked for more could delay a node's start or exhaust its memory.
const MAX_SCRYPT: u64 = 1 << 22;

/// The limit on PBKDF2 iterations. It is 40 times what wallets use, and takes a few seconds.
const MAX_ROUNDS: u64 = 10_000_000;

/// Why a keystore cannot be opened.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeystoreError {
    /// Not JSON, or another document.
    #[error(
        "\"{0}\" is missing or invalid, so the file is incomplete or is not an account keystore"
    )]
    Field(&'static str),
    /// The keystore uses a version or algorithm that is not supported.
    #[error("\"{name}\" is {found}, but only {known} is supported: export the key again")]
    Unknown {
        /// The field.
        name: &'static str,
        /// What it says.
        found: String,
        /// What it may say.
        known: &'static str,
    },
    /// Opening it would take too much time or memory.
    #[error("it would take too long to open: export the key with the wallet's default settings")]
    Costly,
    /// The password is not the one that it was made with.
    #[error("the password is wrong")]
    Password,
    /// The key does not match the address in the keystore.
    #[error("it names the address {said}, but contains the key of {found}")]
    Address {
        /// What it says.
        said: String,
        /// Whose key is in it.
        found: ChainAddress,
    },
}

/// Opens a keystore.
pub(super) fn open(text: &str, password: &[u8]) -> Result<EthereumKey, KeystoreError> {
    let file: Value = serde_json::from_str(text).map_err(|_| KeystoreError::Field("crypto"))?;
    if let Ok(version) = field(&file, "version") {
        known("version", version.to_string().trim_matches('"'), "3")?;
    }
    let crypto = field(&file, "crypto")?;
    let mut secret = Zeroizing::new(bytes(crypto, "ciphertext")?);
    let derived = derive(crypto, password)?;
    if bytes(crypto, "mac")? != mac(&derived, &secret) {
        return Err(KeystoreError::Password);
    }
    crypt(crypto, &derived, &mut secret)?;
    let key = secret.as_slice().try_into().ok();
    let key = key.and_then(EthereumKey::from_bytes);
    let key = key.ok_or(KeystoreError::Field("ciphertext"))?;

    let said = word(&file, "address").unwrap_or_default();
    let found = key.address();
    if !said.is_empty() && hex::decode(digits(said)).as_deref() != Ok(&found.0) {
        let said = said.to_owned();
        return Err(KeystoreError::Address { said, found });
    }
    Ok(key)
}

/// Writes a keystore; `random` makes it differ from every other.
pub(super) fn seal(
    key: &EthereumKey,
    password: &[u8],
    random: &[u8; 64],
) -> Result<String, KeystoreError> {
    let (salt, rest) = random.split_at(32);
    let (iv, id) = rest.split_at(16);
    let mut crypto = json!({
        "cipher": "aes-128-ctr",
        "cipherparams": { "iv": hex::encode(iv) },
        "kdf": "scrypt",
        // These are OWASP's recommended parameters. They cost half of geth's, because a node opens
        // the keystore at every start.
        "kdfparams": { "n": 1 << 17, "r": 8, "p": 1, "dklen": 32, "salt": hex::encode(salt) },
    });
    let mut secret = Zeroizing::new(key.0.to_bytes().to_vec());
    let derived = derive(&crypto, password)?;
    crypt(&crypto, &derived, &mut secret)?;
    crypto["mac"] = hex::encode(mac(&derived, &secret)).into();
    crypto["ciphertext"] = hex::encode(&*secret).into();
    let file = json!({
        "address": hex::encode(key.address().0),
        "crypto": crypto,
        "id": uuid(id),
        "version": 3,
    });
    Ok(format!("{file:#}"))
}

/// Derives the key from the password. One half decrypts, and the other is for the MAC.
fn derive(crypto: &Value, password: &[u8]) -> Result<Zeroizing<[u8; 32]>, KeystoreError> {
    let params = field(crypto, "kdfparams")?;
    let salt = bytes(params, "salt")?;
    let number = |name| {
        let number = field(params, name)?.as_u64().filter(|number| *number > 0);
        number.ok_or(KeystoreError::Field(name))
    };
    // A longer key begins with the same bytes.
    if number("dklen")? < 32 {
        return Err(KeystoreError::Field("dklen"));
    }
    let mut key = Zeroizing::new([0; 32]);
    match &*word(crypto, "kdf")?.to_ascii_lowercase() {
        "scrypt" => {
            let (n, r, p) = (number("n")?, number("r")?, number("p")?);
            if !n.is_power_of_two() {
                return Err(KeystoreError::Field("n"));
            }
            if n.saturating_mul(r).saturating_mul(p) > MAX_SCRYPT {
                return Err(KeystoreError::Costly);
            }
            scrypt::Params::new(n.ilog2() as u8, r as u32, p as u32)
                .ok()
                .and_then(|params| scrypt::scrypt(password, &salt, &params, &mut *key).ok())
                .ok_or(KeystoreError::Field("kdfparams"))?;
        }
        "pbkdf2" => {
            known("prf", word(params, "prf")?, "hmac-sha256")?;
            let rounds = number("c")?;
            if rounds > MAX_ROUNDS {
                return Err(KeystoreError::Costly);
            }
            pbkdf2::pbkdf2_hmac::<Sha256>(password, &salt, rounds as u32, &mut *key);
        }
        other => return known("kdf", other, "scrypt or pbkdf2").map(|()| key),
    }
    Ok(key)
}

/// Tells a right password from a wrong one.
fn mac(derived: &[u8; 32], ciphertext: &[u8]) -> [u8; 32] {
    keccak(&[&derived[16..], ciphertext])
}

/// Encrypts and decrypts alike.
fn crypt(crypto: &Value, derived: &[u8; 32], text: &mut [u8]) -> Result<(), KeystoreError> {
    known("cipher", word(crypto, "cipher")?, "aes-128-ctr")?;
    let iv = bytes(field(crypto, "cipherparams")?, "iv")?;
    ctr::Ctr128BE::<Aes128>::new_from_slices(&derived[..16], &iv)
        .map_err(|_| KeystoreError::Field("iv"))?
        .apply_keystream(text);
    Ok(())
}

fn field<'a>(json: &'a Value, name: &'static str) -> Result<&'a Value, KeystoreError> {
    let mut fields = json.as_object().into_iter().flatten();
    let found = fields.find(|(found, _)| found.eq_ignore_ascii_case(name));
    found
        .map(|(_, value)| value)
        .ok_or(KeystoreError::Field(name))
}

fn word<'a>(json: &'a Value, name: &'static str) -> Result<&'a str, KeystoreError> {
    field(json, name)?
        .as_str()
        .ok_or(KeystoreError::Field(name))
}

fn bytes(json: &Value, name: &'static str) -> Result<Vec<u8>, KeystoreError> {
    hex::decode(digits(word(json, name)?)).map_err(|_| KeystoreError::Field(name))
}

fn known(name: &'static str, found: &str, known: &'static str) -> Result<(), KeystoreError> {
    if found.eq_ignore_ascii_case(known) {
        return Ok(());
    }
    let found = found.to_owned();
    Err(KeystoreError::Unknown { name, found, known })
}

/// A random id as the definition wants it written.
fn uuid(random: &[u8]) -> String {
    let mut text = hex::encode(random);
    text.replace_range(12..13, "4");
    text.replace_range(16..17, "8");
    for at in [20, 16, 12, 8] {
        text.insert(at, '-');
    }
    text
}

#[cfg(test)]
mod tests;
