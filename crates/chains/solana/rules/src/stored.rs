//! Reads the accounts of the token programs, and says what cannot be paid correctly.

use quorate_protocol::wire::SolanaToken;

use crate::account::Account;
use crate::address::{Pubkey, TOKEN, TOKEN_2022};
use crate::steps::{MINT_BYTES, MULTISIG_BYTES, TOKEN_ACCOUNT_BYTES};

/// The state of a frozen token account.
const FROZEN: u8 = 2;

/// Where Token-2022 says what kind of account it has, and where its extensions begin.
const KIND_AT: usize = TOKEN_ACCOUNT_BYTES as usize;

// The kinds of account of Token-2022.
const KIND_MINT: u8 = 1;
const KIND_ACCOUNT: u8 = 2;

// The offsets of a token account's fields.
const OWNER_AT: usize = 32;
const AMOUNT_AT: usize = 64;
const STATE_AT: usize = 108;

// The offsets of a mint's fields. Each authority has four bytes that say whether it is set, and then
// its key. The mint authority comes first.
const MINT_AUTHORITY_KEY_AT: usize = 4;
const SUPPLY_AT: usize = 36;
const DECIMALS_AT: usize = 44;
const IS_INITIALIZED_AT: usize = 45;
const FREEZE_AUTHORITY_AT: usize = 46;

/// The offset of the time in the clock's account.
const UNIX_TIMESTAMP_AT: usize = 32;

// The values of Token-2022's `ExtensionType` that affect a payment.
const TRANSFER_FEE_CONFIG: u16 = 1;
const DEFAULT_ACCOUNT_STATE: u16 = 6;
const NON_TRANSFERABLE: u16 = 9;
const INTEREST_BEARING_CONFIG: u16 = 10;
const TRANSFER_HOOK: u16 = 14;
const SCALED_UI_AMOUNT: u16 = 25;
const PAUSABLE: u16 = 26;

/// The last extension that is known, which is `PermissionedBurn`.
const LAST_KNOWN_EXTENSION: u16 = 28;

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

impl Marker {
    /// The balance that stands for this marker on the chain. A cancellation mints nothing, so a
    /// payment mints one more than its nonce, which can be 0.
    pub(crate) fn units(self) -> u64 {
        match self {
            Self::Cancelled => 0,
            Self::Paid(nonce) => nonce.saturating_add(1),
        }
    }

    fn from_units(units: u64) -> Self {
        units.checked_sub(1).map_or(Self::Cancelled, Self::Paid)
    }
}

/// The state of the mint of the payment markers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkerMint {
    /// How much was minted. It is 0 until the first payment or handover.
    pub supply: u64,
    /// Who can mint and freeze.
    pub authority: Pubkey,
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
    /// The number of an extension whose effect on a payment is not known.
    pub unknown_extension: Option<u16>,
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

    /// The time in the clock's account, in seconds since the Unix epoch, or 0 if it has none.
    pub fn clock_seconds(&self) -> u64 {
        self.number(UNIX_TIMESTAMP_AT).unwrap_or(0)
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
        if !self.is_token(TOKEN_ACCOUNT_BYTES, KIND_ACCOUNT) {
            return None;
        }
        self.number(AMOUNT_AT)
    }

    /// Whether it is a frozen token account.
    pub fn is_frozen(&self) -> bool {
        self.units().is_some() && self.data[STATE_AT] == FROZEN
    }

    /// Reads a payment marker. Anybody can create one, so only a frozen marker counts.
    pub fn marker(&self) -> Option<Marker> {
        if self.owner != TOKEN || !self.is_frozen() {
            return None;
        }
        self.units().map(Marker::from_units)
    }

    /// Whether it is exactly this multisig. A key that was listed twice would count twice.
    pub fn is_multisig(&self, account: &Account) -> bool {
        // The third byte says that the multisig is initialised.
        let mut data = vec![account.threshold, account.keys.len() as u8, 1];
        data.extend(account.keys.iter().flat_map(|(_, key)| key.0));
        self.owner == TOKEN
            && self.data.len() as u64 == MULTISIG_BYTES
            && self.data.starts_with(&data)
    }

    /// Reads a marker mint, if the same key mints and freezes. Anybody else who could freeze a
    /// marker could cancel its payment.
    pub fn marker_mint(&self) -> Option<MarkerMint> {
        if self.owner != TOKEN || self.data.len() as u64 != MINT_BYTES {
            return None;
        }
        let mint_authority = &self.data[..SUPPLY_AT];
        let freeze_authority = &self.data[FREEZE_AUTHORITY_AT..];
        let has_authority = mint_authority[0] == 1;
        if !has_authority || mint_authority != freeze_authority {
            return None;
        }
        Some(MarkerMint {
            supply: self.number(SUPPLY_AT)?,
            authority: self.key(MINT_AUTHORITY_KEY_AT)?,
        })
    }

    /// The decimals, if this is a token's mint.
    pub fn decimals(&self) -> Option<u8> {
        let is_mint = self.is_token(MINT_BYTES, KIND_MINT) && self.data[IS_INITIALIZED_AT] == 1;
        is_mint.then(|| self.data[DECIMALS_AT])
    }

    /// Reads the mint at an address.
    ///
    /// # Errors
    /// A human-readable reason why its token cannot be paid correctly.
    pub fn mint(&self, address: Pubkey) -> Result<Mint, String> {
        let Some(decimals) = self.decimals() else {
            return Err(format!("{address} is not a token's mint on this network"));
        };
        let mut mint = Mint {
            address,
            program: self.owner,
            decimals,
            starts_frozen: false,
            unknown_extension: None,
        };
        let mut rest = self.data.get(KIND_AT + 1..).unwrap_or_default();
        while let Some((header, after)) = rest.split_first_chunk::<4>() {
            let extension = u16::from_le_bytes([header[0], header[1]]);
            let length = u16::from_le_bytes([header[2], header[3]]);
            let (data, next) = after.split_at(usize::from(length).min(after.len()));
            // A field that is cut off counts as set, so that the token is refused.
            let is_set = |at: std::ops::Range<usize>| {
                data.get(at)
                    .is_none_or(|field| field.iter().any(|byte| *byte > 0))
            };
            let why = match extension {
                // The current and the next fee, in basis points.
                TRANSFER_FEE_CONFIG if is_set(88..90) || is_set(106..108) => {
                    "takes a transfer fee, so the payee would get less than trustees approve"
                }
                NON_TRANSFERABLE => "cannot be transferred",
                INTEREST_BEARING_CONFIG | SCALED_UI_AMOUNT => {
                    "scales its amounts, so wallets would show another amount than trustees approve"
                }
                // The hook's program and the flag of a pause each follow an authority's key.
                TRANSFER_HOOK if is_set(32..64) => {
                    "has a transfer hook, which Quorate does not call"
                }
                PAUSABLE if is_set(32..33) => "is paused by its issuer",
                kind => {
                    mint.starts_frozen |= kind == DEFAULT_ACCOUNT_STATE && data == [FROZEN];
                    if kind > LAST_KNOWN_EXTENSION {
                        mint.unknown_extension = Some(kind);
                    }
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
                self.key(OWNER_AT).unwrap_or_default()
            )),
            () if self.is_token(MINT_BYTES, KIND_MINT) => {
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
            Some(_) if self.key(OWNER_AT) != Some(payee) => Err(format!(
                "the token account of {payee} now belongs to somebody else"
            )),
            _ => Ok(()),
        }
    }
}
