//! Encodes transactions of version 1 (SIMD-0385). They have room for eleven signatures, which the
//! older formats have not. Tests decode them with Solana's own library.

use std::cmp::Reverse;

use crate::address::Pubkey;

/// The first byte of a message.
const VERSION: u8 = 0x81;

/// The message sets the priority fee, the compute limit and the limit of loaded data. A limit that
/// is left out would be zero.
const CONFIGURED: u32 = 0b1111;
const LOADED_BYTES: u32 = 8 << 20;

/// Where the addresses begin.
const KEYS_AT: usize = 42;

/// The limits of the format.
const MOST_BYTES: usize = 4_096;
const MOST_ITEMS: usize = 64;
const MOST_SIGNERS: usize = 12;

/// What an instruction does with an account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Role {
    pub(crate) key: Pubkey,
    pub(crate) signs: bool,
    pub(crate) writes: bool,
}

/// A call of a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Instruction {
    pub(crate) program: Pubkey,
    pub(crate) accounts: Vec<Role>,
    pub(crate) data: Vec<u8>,
}

/// The bytes that are signed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message(pub Vec<u8>);

impl Message {
    /// Encodes the steps with a total priority fee and a compute limit.
    ///
    /// # Errors
    /// A human-readable reason if they do not fit into one transaction.
    pub fn new(
        payer: Pubkey,
        steps: &[Instruction],
        blockhash: Pubkey,
        (priority_fee, units): (u64, u32),
    ) -> Result<Self, String> {
        let mut roles = vec![Role {
            key: payer,
            signs: true,
            writes: true,
        }];
        for step in steps {
            let program = Role {
                key: step.program,
                signs: false,
                writes: false,
            };
            for role in step.accounts.iter().chain([&program]) {
                match roles.iter_mut().find(|known| known.key == role.key) {
                    Some(known) => {
                        known.signs |= role.signs;
                        known.writes |= role.writes;
                    }
                    None => roles.push(*role),
                }
            }
        }
        // The sort is stable, so the payer stays first.
        roles.sort_by_key(|role| Reverse((role.signs, role.writes)));
        let count = |signs, writes| {
            roles
                .iter()
                .filter(|role| (role.signs, role.writes) == (signs, writes))
                .count()
        };
        let signers = count(true, true) + count(true, false);
        let place = |key| roles.iter().position(|role| role.key == key).unwrap_or(0) as u8;

        let mut out = vec![
            VERSION,
            signers as u8,
            count(true, false) as u8,
            count(false, false) as u8,
        ];
        out.extend(CONFIGURED.to_le_bytes());
        out.extend(blockhash.0);
        out.extend([steps.len() as u8, roles.len() as u8]);
        out.extend(roles.iter().flat_map(|role| role.key.0));
        out.extend(priority_fee.to_le_bytes());
        out.extend([units, LOADED_BYTES].map(u32::to_le_bytes).concat());
        for step in steps {
            out.extend([place(step.program), step.accounts.len() as u8]);
            out.extend((step.data.len() as u16).to_le_bytes());
        }
        for step in steps {
            out.extend(step.accounts.iter().map(|role| place(role.key)));
            out.extend(&step.data);
        }
        match steps.len().max(roles.len()) <= MOST_ITEMS
            && signers <= MOST_SIGNERS
            && out.len() + 64 * signers <= MOST_BYTES
        {
            true => Ok(Self(out)),
            false => Err("the transaction would be too large".into()),
        }
    }

    /// The keys that must sign, beginning with the payer.
    pub fn signers(&self) -> impl Iterator<Item = Pubkey> {
        let keys = self.0.get(KEYS_AT..).unwrap_or_default().as_chunks().0;
        keys.iter()
            .copied()
            .map(Pubkey)
            .take(self.0.get(1).map_or(0, |count| (*count).into()))
    }

    /// The transaction with these signatures. A missing one is left blank.
    pub fn signed<'a>(&self, signature: impl Fn(Pubkey) -> Option<&'a [u8]>) -> Vec<u8> {
        let all = self
            .signers()
            .flat_map(|signer| signature(signer).unwrap_or(&[0; 64]));
        self.0.iter().chain(all).copied().collect()
    }

    /// Splits a transaction into its message and its signatures.
    pub fn split(transaction: &[u8]) -> Option<(Self, &[u8])> {
        let end = transaction
            .len()
            .checked_sub(64 * usize::from(*transaction.get(1)?))?;
        Some((Self(transaction[..end].into()), &transaction[end..]))
    }

    /// Verifies a signature as Solana does, which is stricter than the check of a vote.
    pub fn verifies(&self, key: Pubkey, signature: &[u8]) -> bool {
        // The message names its signers, so the signature of another member cannot complete it.
        if !self.signers().any(|signer| signer == key) {
            return false;
        }
        let named = ed25519_dalek::VerifyingKey::from_bytes(&key.0).ok();
        let both = named.zip(ed25519_dalek::Signature::from_slice(signature).ok());
        both.is_some_and(|(key, signature)| key.verify_strict(&self.0, &signature).is_ok())
    }
}
