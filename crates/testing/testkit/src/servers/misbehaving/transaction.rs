//! Decodes the signed EIP-1559 transactions that a wallet sends.

use alloy_rlp::{Header, PayloadView};
use k256::ecdsa::{RecoveryId, Signature, VerifyingKey};
use quorate_ethereum_rules::{ChainAddress, Word, keccak};

/// A signed transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// As it was sent.
    pub raw: Vec<u8>,
    /// Its name on the chain.
    pub hash: Word,
    /// Who signed it.
    pub from: ChainAddress,
    /// Whom it calls.
    pub to: ChainAddress,
    /// Its place among those of its sender.
    pub nonce: u64,
    /// The most that whoever makes the block gets for a unit of gas, in wei.
    pub tip: u128,
    /// The most that a unit of gas may cost in all, in wei.
    pub max_fee: u128,
    /// How much gas it may take.
    pub gas: u64,
    /// What it calls with.
    pub data: Vec<u8>,
}

impl Transaction {
    /// Reads a signed transaction; none if it is not one of EIP-1559.
    pub(super) fn read(raw: &[u8]) -> Option<Self> {
        let mut rest = raw.strip_prefix(&[2])?;
        let PayloadView::List(fields) = Header::decode_raw(&mut rest).ok()? else {
            return None;
        };
        let [_, nonce, tip, max_fee, gas, to, _, data, _, is_odd, r, s] = fields[..] else {
            return None;
        };
        let number = |field| {
            let digits = bytes(field)?.iter();
            Some(digits.fold(0_u128, |number, byte| number << 8 | u128::from(*byte)))
        };
        let signed = fields[..9].concat();
        let mut message = vec![2];
        let (list, payload_length) = (true, signed.len());
        Header {
            list,
            payload_length,
        }
        .encode(&mut message);
        message.extend(signed);

        let rs = [word(bytes(r)?)?, word(bytes(s)?)?].concat();
        let id = RecoveryId::new(number(is_odd)? == 1, false);
        let signature = Signature::from_slice(&rs).ok()?;
        let hash = keccak(&[&message]);
        let key = VerifyingKey::recover_from_prehash(&hash, &signature, id).ok()?;
        let point = key.to_sec1_point(false);
        Some(Self {
            raw: raw.to_owned(),
            hash: keccak(&[raw]),
            from: ChainAddress::try_from(&keccak(&[&point.as_bytes()[1..]])[12..]).ok()?,
            to: ChainAddress::try_from(bytes(to)?).ok()?,
            nonce: number(nonce)? as u64,
            tip: number(tip)?,
            max_fee: number(max_fee)?,
            gas: number(gas)? as u64,
            data: bytes(data)?.to_owned(),
        })
    }

    /// Whether geth lets it take the other's place: 10 % more on both fees.
    pub(super) fn outbids(&self, other: &Self) -> bool {
        let is_more = |new: u128, old: u128| new > old && new >= old * 110 / 100;
        is_more(self.tip, other.tip) && is_more(self.max_fee, other.max_fee)
    }
}

fn bytes(mut field: &[u8]) -> Option<&[u8]> {
    Header::decode_bytes(&mut field, false).ok()
}

/// With the zeros before it, which RLP leaves out.
fn word(short: &[u8]) -> Option<Word> {
    let mut word = [0; 32];
    let start = word.len().checked_sub(short.len())?;
    word[start..].copy_from_slice(short);
    Some(word)
}
