//! Reads the accounts of the token programs, and says what cannot be paid correctly.

use quorate_protocol::wire::SolanaToken;

use crate::account::Account;
use crate::address::{Pubkey, TOKEN, TOKEN_2022};
use crate::steps::{MINT_BYTES, MULTISIG_BYTES, TOKEN_ACCOUNT_BYTES};

/// The state of a frozen token account.
const FROZEN: u8 = 2;

/// Where Token-2022 says what kind of account it has, and where its extensions begin.
const KIND_AT: usize = TOKEN_ACCOUNT_BYTES as usize;

/// An account on the chain. The default stands for an address that holds nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// Its balance.
    pub lamports: u64,
    /// The program that owns it.
    pub owner: Pubkey,
    /// Whether it is a program.
    pub is_program: bool,
    /// Its data, or the first 4 KiB.
    pub data: Vec<u8>,
}

/// What a payment marker says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Marker {
    /// The id was paid under this nonce.
    Paid(u64),
    /// The id can never be paid.
    Cancelled,
}

/// A mint whose tokens can be paid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mint {
    /// Its address.
    pub address: Pubkey,
    /// Its token program.
    pub program: Pubkey,
    /// Its decimals.
    pub decimals: u8,
    /// Whether its issuer must thaw each new token account.
    pub starts_frozen: bool,
}

impl Mint {
    /// An amount of this token.
    pub fn token(&self, amount: u64) -> SolanaToken {
        SolanaToken {
            mint: self.address.0.into(),
            is_token_2022: self.program == TOKEN_2022,
            decimals: self.decimals.into(),
            amount,
        }
    }

    /// An owner's associated token account.
    pub fn account(&self, owner: Pubkey) -> Pubkey {
        owner.token_account(self.address, self.program)
    }
}

impl Stored {
    /// The little-endian number at an offset.
    pub fn number(&self, at: usize) -> Option<u64> {
        Some(u64::from_le_bytes(*self.data.get(at..)?.first_chunk()?))
    }

    /// The key at an offset.
    pub fn key(&self, at: usize) -> Option<Pubkey> {
        Pubkey::read(self.data.get(at..at + 32)?)
    }

    /// Whether a token program owns it, and it has this basic size or this kind of Token-2022.
    fn is_token(&self, bytes: u64, kind: u8) -> bool {
        let is_extended =
            self.data.len() as u64 != MULTISIG_BYTES && self.data.get(KIND_AT) == Some(&kind);
        [TOKEN, TOKEN_2022].contains(&self.owner)
            && (self.data.len() as u64 == bytes || is_extended)
    }

    /// The balance of a token account.
    pub fn units(&self) -> Option<u64> {
        self.number(64)
            .filter(|_| self.is_token(TOKEN_ACCOUNT_BYTES, 2))
    }

    /// Whether it is a frozen token account.
    pub fn is_frozen(&self) -> bool {
        self.units().is_some() && self.data[108] == FROZEN
    }

    /// Reads a payment marker. Anybody can create one, so only a frozen marker counts.
    pub fn marker(&self) -> Option<Marker> {
        let units = self
            .units()
            .filter(|_| self.owner == TOKEN && self.is_frozen())?;
        Some(units.checked_sub(1).map_or(Marker::Cancelled, Marker::Paid))
    }

    /// Whether it is exactly this multisig. A key that was listed twice would count twice.
    pub fn is_multisig(&self, account: &Account) -> bool {
        let mut data = vec![account.threshold, account.keys.len() as u8, 1];
        data.extend(account.keys.iter().flat_map(|it| it.1.0));
        self.owner == TOKEN
            && self.data.len() as u64 == MULTISIG_BYTES
            && self.data.starts_with(&data)
    }

    /// The supply of a marker mint, and its authority if the same key mints and freezes.
    pub fn marker_mint(&self) -> Option<(u64, Pubkey)> {
        let is_valid = self.owner == TOKEN
            && self.data.len() as u64 == MINT_BYTES
            && self.data[0] == 1
            && self.data[..36] == self.data[46..];
        Some((self.number(36).filter(|_| is_valid)?, self.key(4)?))
    }

    /// Reads the mint at an address.
    ///
    /// # Errors
    /// A human-readable reason why its token cannot be paid correctly.
    pub fn mint(&self, address: Pubkey) -> Result<Mint, String> {
        if !self.is_token(MINT_BYTES, 1) || self.data[45] != 1 {
            return Err(format!("{address} is not a token's mint on this network"));
        }
        let mut mint = Mint {
            address,
            program: self.owner,
            decimals: self.data[44],
            starts_frozen: false,
        };
        let mut rest = self.data.get(KIND_AT + 1..).unwrap_or_default();
        while let Some(([a, b, c, d], after)) = rest.split_first_chunk() {
            let (data, next) =
                after.split_at(usize::from(u16::from_le_bytes([*c, *d])).min(after.len()));
            let is_set = |at: std::ops::Range<usize>| {
                data.get(at).is_none_or(|it| it.iter().any(|it| *it > 0))
            };
            let why = match u16::from_le_bytes([*a, *b]) {
                // The current and the next fee, in basis points.
                1 if is_set(88..90) || is_set(106..108) => {
                    "takes a transfer fee, so the payee would get less than trustees approve"
                }
                9 => "cannot be transferred",
                10 | 25 => {
                    "scales its amounts, so wallets would show another amount than trustees approve"
                }
                14 if is_set(32..64) => "has a transfer hook, which Quorate does not call",
                26 if is_set(32..33) => "is paused by its issuer",
                kind => {
                    mint.starts_frozen |= kind == 6 && data == [FROZEN];
                    rest = next;
                    continue;
                }
            };
            return Err(format!("the token {address} {why}"));
        }
        Ok(mint)
    }

    /// Checks that money which is sent to this account reaches somebody.
    ///
    /// # Errors
    /// A human-readable reason.
    pub fn check_payee(&self, payee: Pubkey) -> Result<(), String> {
        match () {
            () if self.is_program => Err(format!("{payee} is a program, and not a wallet")),
            () if self.units().is_some() => Err(format!(
                "{payee} is a token account, whose owner would receive nothing: pay the owner's own address, {}",
                self.key(32).unwrap_or_default()
            )),
            () if self.is_token(MINT_BYTES, 1) => {
                Err(format!("{payee} is a token's mint, and not a wallet"))
            }
            () => Ok(()),
        }
    }

    /// Checks that this associated token account of a payee can take a token.
    ///
    /// # Errors
    /// A human-readable reason.
    pub fn check_target(&self, payee: Pubkey, mint: &Mint) -> Result<(), String> {
        match self.units() {
            None if mint.starts_frozen => {
                Err(format!("the issuer of this token has not admitted {payee}"))
            }
            Some(_) if self.is_frozen() => Err(format!(
                "the issuer has frozen the token account of {payee}"
            )),
            Some(_) if self.key(32) != Some(payee) => Err(format!(
                "the token account of {payee} now belongs to somebody else"
            )),
            _ => Ok(()),
        }
    }
}
