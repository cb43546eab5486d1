//! Names a member's chain key. A member record is verified before any rules name a chain, so the
//! signature schemes belong to the protocol: Ed25519, or secp256k1 over Keccak-256 with a key that
//! is known by its 20-byte address. An address in mixed case carries an ERC-55 checksum, which is verified.

use std::fmt;
use std::str::FromStr;

/// The Keccak-256 of the concatenated parts.
pub fn keccak(parts: &[&[u8]]) -> [u8; 32] {
    use sha3::Digest;
    let mut hasher = sha3::Keccak256::new();
    for part in parts {
        hasher.update(part);
    }
    hasher.finalize().into()
}

/// The algorithm of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Curve {
    /// For vote keys and node keys, and for chain keys and gas wallets on Solana.
    Ed25519,
    /// For chain keys and gas wallets on the other chains.
    Secp256k1,
}

/// The public name of a chain key or a gas wallet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ChainKey {
    /// The key's address.
    Secp256k1(ChainAddress),
    /// The public key, which is shown in Base58.
    Ed25519([u8; 32]),
}

impl ChainKey {
    /// Its algorithm.
    pub fn curve(self) -> Curve {
        match self {
            Self::Secp256k1(_) => Curve::Secp256k1,
            Self::Ed25519(_) => Curve::Ed25519,
        }
    }

    /// The address of a secp256k1 key.
    pub fn address(self) -> Option<ChainAddress> {
        match self {
            Self::Secp256k1(address) => Some(address),
            Self::Ed25519(_) => None,
        }
    }

    /// The bytes in a member record.
    pub fn as_bytes(&self) -> &[u8] {
        match self {
            Self::Secp256k1(address) => &address.0,
            Self::Ed25519(key) => key,
        }
    }
}

impl From<ChainAddress> for ChainKey {
    fn from(address: ChainAddress) -> Self {
        Self::Secp256k1(address)
    }
}

impl FromStr for ChainKey {
    type Err = ChainAddressError;

    fn from_str(text: &str) -> Result<Self, ChainAddressError> {
        let mut key = [0; 32];
        match bs58::decode(text).onto(&mut key) {
            Ok(32) => Ok(Self::Ed25519(key)),
            _ => text.parse().map(Self::Secp256k1),
        }
    }
}

impl fmt::Display for ChainKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Secp256k1(address) => address.fmt(f),
            Self::Ed25519(key) => bs58::encode(key).into_string().fmt(f),
        }
    }
}

/// An address on the chain. Shown with its checksum.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ChainAddress(pub [u8; 20]);

/// Why a text is not a valid address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChainAddressError {
    /// Too long, too short, or other characters.
    #[error("an address is 0x and 40 hexadecimal digits")]
    Form,
    /// The upper and lower case letters do not match the ERC-55 checksum.
    #[error("the address has a typing error, because its checksum does not match: copy it again")]
    Checksum,
}

impl ChainAddress {
    /// The zero address.
    pub const ZERO: Self = Self([0; 20]);

    /// The address in lower case, as it appears in the rules and in signed data.
    pub fn to_lower(self) -> String {
        let mut text = String::with_capacity(42);
        text.push_str("0x");
        for byte in self.0 {
            for digit in [byte >> 4, byte & 15] {
                text.extend(char::from_digit(digit.into(), 16));
            }
        }
        text
    }
}

impl TryFrom<&[u8]> for ChainAddress {
    type Error = ChainAddressError;

    fn try_from(bytes: &[u8]) -> Result<Self, ChainAddressError> {
        let bytes = bytes.try_into().map_err(|_| ChainAddressError::Form)?;
        Ok(Self(bytes))
    }
}

impl FromStr for ChainAddress {
    type Err = ChainAddressError;

    /// An address in a single case is accepted without a checksum. To require a checksum, call
    /// [`has_checksum`].
    fn from_str(text: &str) -> Result<Self, ChainAddressError> {
        let digits = text.strip_prefix("0x").or_else(|| text.strip_prefix("0X"));
        let digits = digits.ok_or(ChainAddressError::Form)?;
        if digits.len() != 40 || !digits.is_ascii() {
            return Err(ChainAddressError::Form);
        }
        let mut bytes = [0; 20];
        for (i, byte) in bytes.iter_mut().enumerate() {
            let pair = digits
                .get(2 * i..2 * i + 2)
                .filter(|pair| !pair.starts_with('+'));
            *byte = pair
                .and_then(|pair| u8::from_str_radix(pair, 16).ok())
                .ok_or(ChainAddressError::Form)?;
        }
        let address = Self(bytes);
        match has_checksum(text) && address.to_string().get(2..) != Some(digits) {
            true => Err(ChainAddressError::Checksum),
            false => Ok(address),
        }
    }
}

/// Whether an address is written in mixed case, and so carries a checksum that detects typing
/// errors.
pub fn has_checksum(text: &str) -> bool {
    let digits = || text.chars().skip(2);
    digits().any(|c| c.is_ascii_uppercase()) && digits().any(|c| c.is_ascii_lowercase())
}

impl fmt::Display for ChainAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lower = self.to_lower();
        let digits = lower.get(2..).unwrap_or_default();
        let hash = keccak(&[digits.as_bytes()]);
        f.write_str("0x")?;
        digits.chars().enumerate().try_for_each(|(i, digit)| {
            let nibble = hash[i / 2] >> (4 * (1 - i % 2)) & 15;
            write!(
                f,
                "{}",
                if nibble > 7 {
                    digit.to_ascii_uppercase()
                } else {
                    digit
                }
            )
        })
    }
}

impl fmt::Debug for ChainAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
