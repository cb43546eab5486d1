//! Defines Solana's addresses, and the two ways to derive an address that has no private key.

use std::fmt;
use std::str::FromStr;

use sha2::{Digest as _, Sha256};

/// An address. It is shown in Base58, and has no checksum.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Pubkey(pub [u8; 32]);

/// The system program.
pub const SYSTEM: Pubkey = Pubkey([0; 32]);
/// The original token program.
pub const TOKEN: Pubkey = Pubkey::known(b"TokenkegQfeZyiNwAJbNbGKPFXCWuBvf9Ss623VQ5DA");
/// The token program with extensions.
pub const TOKEN_2022: Pubkey = Pubkey::known(b"TokenzQdBNbLqP5VEhdkAS6EPFLC1PHnBqCXEpPxuEb");
/// The mint of wrapped SOL.
pub const WRAPPED_SOL: Pubkey = Pubkey::known(b"So11111111111111111111111111111111111111112");
/// The account that holds the time.
pub const CLOCK: Pubkey = Pubkey::known(b"SysvarC1ock11111111111111111111111111111111");
pub(crate) const ASSOCIATED: Pubkey =
    Pubkey::known(b"ATokenGPvbdGVxr1b2hvZbsiqW5xWH25efTNsLJA8knL");
pub(crate) const MEMO: Pubkey = Pubkey::known(b"MemoSq4gqABAXKb96qnH8TysNcWxMyWCqXgDLGmfcHr");
pub(crate) const BLOCKHASHES: Pubkey =
    Pubkey::known(b"SysvarRecentB1ockHashes11111111111111111111");
pub(crate) const RENT: Pubkey = Pubkey::known(b"SysvarRent111111111111111111111111111111111");

impl Pubkey {
    /// Reads a constant. A wrong one does not compile.
    pub(crate) const fn known(text: &[u8]) -> Self {
        Self(bs58::decode(text).into_array_const_unwrap())
    }

    /// Reads exactly 32 bytes.
    pub fn read(bytes: &[u8]) -> Option<Self> {
        bytes.try_into().ok().map(Self)
    }

    /// The address that this key can create for a program with a seed.
    pub fn with_seed(self, seed: &str, program: Self) -> Self {
        Self(Sha256::digest([&self.0, seed.as_bytes(), &program.0].concat()).into())
    }

    /// Whether no private key can exist for it, because it is not on the curve.
    pub fn is_keyless(&self) -> bool {
        ed25519_dalek::VerifyingKey::from_bytes(&self.0).is_err()
    }

    /// This owner's associated token account.
    pub fn token_account(self, mint: Self, program: Self) -> Self {
        let candidate = |bump: u8| {
            let parts: [&[u8]; 6] = [
                &self.0,
                &program.0,
                &mint.0,
                &[bump],
                &ASSOCIATED.0,
                b"ProgramDerivedAddress",
            ];
            Self(Sha256::digest(parts.concat()).into())
        };
        // Each candidate is off the curve with a probability of one half.
        (1..=u8::MAX)
            .rev()
            .map(candidate)
            .find(Self::is_keyless)
            .unwrap_or_default()
    }
}

impl FromStr for Pubkey {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let mut key = Self::default();
        match bs58::decode(text).onto(&mut key.0) {
            Ok(32) => Ok(key),
            _ => Err(
                "this is not a Solana address, which has 32 to 44 characters of Base58: copy it again",
            ),
        }
    }
}

impl fmt::Display for Pubkey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        bs58::encode(self.0).into_string().fmt(f)
    }
}

impl fmt::Debug for Pubkey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
