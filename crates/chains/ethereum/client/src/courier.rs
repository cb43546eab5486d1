//! Defines the courier, a small helper contract, and the format of the bundles that it delivers.
//!
//! The courier has two jobs, which it distinguishes by the length of the call data. Exactly 64
//! bytes are a payment marker (an idempotency key), which it stores only once per caller. Longer
//! data is a bundle of approvals. It forwards each approval to the account with a separate gas
//! limit.

use quorate_engine::Delivery;
use quorate_ethereum_rules::ChainAddress;

use super::gas::floor;

/// Makes contracts at addresses that follow from their code. It is on every chain: anybody
/// can put it there (github.com/Arachnid/deterministic-deployment-proxy).
pub(super) const DEPLOYER: ChainAddress = ChainAddress([
    0x4e, 0x59, 0xb4, 0x48, 0x47, 0xb3, 0x79, 0x57, 0x85, 0x88, 0x92, 0x0c, 0xa7, 0x8f, 0xbf, 0x26,
    0xc0, 0xb4, 0x95, 0x6c,
]);

/// What the courier wants left beside the gas of the next approval before it begins with it.
const RESERVE_GAS: u64 = 196_608;

/// Before the first record: 12 bytes that say whether it is strict, and the account.
const HEAD_LEN: usize = 32;

/// The courier's bytecode. Each record of a bundle holds the gas (4 bytes), the number of leading
/// bytes shared with the previous call (2), the number of bytes that follow (2), and those bytes.
/// In strict mode, which is used for estimates, the courier reverts where it would otherwise stop
/// or continue silently.
#[rustfmt::skip]
pub(super) const CODE: [u8; 132] = [
    0x36, 0x60, 0x40, 0x14, 0x60, MARK, 0x57,
    0x60, 0x20,                                     // the first record
    0x5b, 0x80, 0x36, 0x11, 0x15, 0x60, END, 0x57,  // NEXT: none is left
    0x80, 0x35, 0x60, 0xc0, 0x1c,
    0x80, 0x61, 0xff, 0xff, 0x16,                   // how many bytes follow
    0x81, 0x60, 0x10, 0x1c, 0x61, 0xff, 0xff, 0x16, // their place in memory
    0x91, 0x60, 0x20, 0x1c,                         // its gas
    0x80, 0x62, 0x03, 0x00, 0x00, 0x01, 0x5a, 0x11, 0x15, 0x60, SHORT, 0x57,
    0x81, 0x84, 0x60, 0x08, 0x01, 0x84, 0x37,       // behind what stands there
    0x5f, 0x5f, 0x83, 0x85, 0x01, 0x5f, 0x5f, 0x5f, 0x35, 0x86, 0xf1, // the call
    0x15, 0x5f, 0x35, 0x60, 0xa0, 0x1c, 0x16, 0x60, FAIL, 0x57,
    0x50, 0x90, 0x50, 0x01, 0x60, 0x08, 0x01, 0x60, 0x01, 0x60, NEXT, 0x57,
    0x5b, 0x5f, 0x35, 0x60, 0xa0, 0x1c, 0x60, FAIL, 0x57, // SHORT: too little gas is left
    0x5b, 0x00,                                     // END
    0x5b, 0x5f, 0x5f, 0xfd,                         // FAIL
    0x5b, 0x33, 0x5f, 0x52, 0x5f, 0x35, 0x60, 0x20, 0x52, // MARK: under (caller, thing),
    0x60, 0x40, 0x5f, 0x20, 0x80, 0x54, 0x60, FAIL, 0x57, // unless something is there,
    0x60, 0x20, 0x35, 0x43, 0x17, 0x90, 0x55, 0x00, // the payment and the block
];
const NEXT: u8 = 0x09;
const SHORT: u8 = 0x5b;
const END: u8 = 0x64;
const FAIL: u8 = 0x66;
const MARK: u8 = 0x6a;

/// What the deployer is called with to put the courier on the chain: salt 0, and code that
/// gives [`CODE`] back.
pub(super) fn creation() -> Vec<u8> {
    [&[0; 32][..], &creating(&CODE)].concat()
}

/// The code that creates a contract with this code, which must have fewer than 256 bytes.
pub(super) fn creating(code: &[u8]) -> Vec<u8> {
    let len = code.len() as u8;
    let returns = [0x60, len, 0x80, 0x60, 9, 0x5f, 0x39, 0x5f, 0xf3];
    [&returns, code].concat()
}

/// Approvals on their way to the account, in the order of its nonce.
#[derive(Clone, Debug)]
pub(super) struct Bundle {
    data: Vec<u8>,
    /// Where each record ends.
    ends: Vec<usize>,
    /// Gas of the first.
    first: u64,
}

impl Bundle {
    /// As many of these as fit into `max_len` bytes. Each gets `extra` gas beside its floor.
    pub(super) fn new<'a>(
        account: &ChainAddress,
        approvals: impl IntoIterator<Item = &'a Delivery>,
        extra: u64,
        max_len: usize,
    ) -> Self {
        let data = [&[0; HEAD_LEN - 20][..], &account.0].concat();
        let mut bundle = Self {
            data,
            ends: Vec::new(),
            first: 0,
        };
        let mut last: &[u8] = &[];
        for Delivery { call, gas, .. } in approvals {
            let gas = floor(*gas) + extra;
            let shared = call.iter().zip(last).take_while(|(a, b)| a == b).count();
            let shared = shared.min(u16::MAX.into());
            let rest = &call[shared..];
            let (Ok(gas_word), Ok(len)) = (u32::try_from(gas), u16::try_from(rest.len())) else {
                break;
            };
            if bundle.data.len() + 8 + rest.len() > max_len {
                break;
            }
            bundle.data.extend(gas_word.to_be_bytes());
            bundle.data.extend((shared as u16).to_be_bytes());
            bundle.data.extend(len.to_be_bytes());
            bundle.data.extend(rest);
            if bundle.ends.is_empty() {
                bundle.first = gas;
            }
            bundle.ends.push(bundle.data.len());
            last = call;
        }
        bundle
    }

    /// How many approvals are in it.
    pub(super) fn len(&self) -> usize {
        self.ends.len()
    }

    /// The first ones alone.
    pub(super) fn first(&self, len: usize) -> Self {
        let ends = self.ends.iter().take(len).copied().collect::<Vec<_>>();
        let end = ends.last().copied().unwrap_or(HEAD_LEN);
        Self {
            data: self.data[..end].to_vec(),
            ends,
            first: self.first,
        }
    }

    /// What the courier is called with.
    pub(super) fn data(&self) -> &[u8] {
        &self.data
    }

    /// Returns the call data in strict mode, for gas estimates. Otherwise an estimate would find
    /// the least gas with which the courier does nothing.
    pub(super) fn strict(&self) -> Vec<u8> {
        let mut data = self.data.clone();
        data[HEAD_LEN - 21] = 1;
        data
    }

    /// A lower bound of the gas limit: with less, the courier would not begin with the first.
    pub(super) fn least_gas(&self) -> u64 {
        let byte = |byte: &u8| if *byte == 0 { 4 } else { 16 };
        least_gas(self.first) + self.data.iter().map(byte).sum::<u64>()
    }
}

/// The same for one approval with this share, without the transaction's data. The first figure
/// covers the transaction itself and the courier's few instructions.
pub(super) fn least_gas(share: u64) -> u64 {
    22_000 + RESERVE_GAS + share
}

#[cfg(test)]
mod tests {
    use quorate_ethereum_rules::contracts::COURIER;
    use quorate_ethereum_rules::keccak;

    use super::*;

    #[test]
    fn the_courier_is_the_one_whose_marks_are_believed() {
        assert_eq!(keccak(&[&CODE]), COURIER.code_hash);
        let (salt, code) = (&creation()[..32], &creation()[32..]);
        let made = keccak(&[&[0xff], &DEPLOYER.0, salt, &keccak(&[code])]);
        assert_eq!(made[12..], COURIER.address.0);
        assert_eq!(
            DEPLOYER.to_string(),
            "0x4e59b44847b379578588920cA78FbF26c0B4956C"
        );
    }

    fn approval(nonce: u64, call: &[u8]) -> Delivery {
        let call = call.to_vec();
        Delivery {
            nonce,
            call,
            gas: 0,
            changes_owners: false,
            is_batch: false,
        }
    }

    /// What the courier would hand on: gas and calls.
    fn unpack(data: &[u8]) -> Vec<(u32, Vec<u8>)> {
        let (mut memory, mut calls, mut rest) = (Vec::new(), Vec::new(), &data[HEAD_LEN..]);
        while let Some((record, more)) = rest.split_first_chunk::<8>() {
            let short = |at: usize| usize::from(u16::from_be_bytes([record[at], record[at + 1]]));
            let (shared, len) = (short(4), short(6));
            memory.truncate(shared);
            assert_eq!(memory.len(), shared);
            memory.extend(&more[..len]);
            let gas = [record[0], record[1], record[2], record[3]];
            calls.push((u32::from_be_bytes(gas), memory.clone()));
            rest = &more[len..];
        }
        calls
    }

    #[test]
    fn a_call_leaves_out_what_it_shares_with_the_one_before() {
        let account = ChainAddress([7; 20]);
        let calls: [&[u8]; 5] = [b"abcdef", b"abcxyz", b"abcxyz", b"abc", b"qabcx"];
        let all: Vec<_> = calls.iter().map(|call| approval(1, call)).collect();
        let bundle = Bundle::new(&account, &all, 1_234_567 - floor(0), 1_000);
        assert_eq!(bundle.len(), 5);
        assert_eq!(bundle.data()[..12], [0; 12]);
        assert_eq!(bundle.data()[12..32], account.0);
        assert_eq!(bundle.data().len(), 32 + 5 * 8 + 6 + 3 + 5);
        let unpacked = unpack(bundle.data());
        for (call, got) in calls.iter().zip(&unpacked) {
            assert_eq!(*got, (1_234_567, call.to_vec()));
        }
        assert_eq!(unpack(&bundle.strict()), unpacked);
        assert_eq!(bundle.strict()[..12], [[0; 11].as_slice(), &[1]].concat());
        assert_eq!(unpack(bundle.first(2).data()), unpacked[..2]);
    }

    #[test]
    fn a_bundle_ends_where_a_transaction_does() {
        let all: Vec<_> = (0..=255)
            .map(|first| approval(first, &[first as u8; 1_000]))
            .collect();
        let bundle = Bundle::new(&ChainAddress([7; 20]), &all, 0, 90_000);
        assert_eq!(bundle.len(), (90_000 - 32) / 1_008);
        assert_eq!(unpack(bundle.data()).len(), bundle.len());
    }
}
