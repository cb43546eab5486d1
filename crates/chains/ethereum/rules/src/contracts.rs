//! The addresses and code hashes of the contracts that the paying account depends on. The courier
//! is Quorate's own contract. The others are published at the same addresses on all chains
//! (github.com/safe-global/safe-deployments, version 1.4.1).

use super::{ChainAddress, Word};

/// A contract's address, and the Keccak-256 of the code that must be deployed there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contract {
    /// Its name.
    pub name: &'static str,
    /// Its address.
    pub address: ChainAddress,
    /// Keccak-256 of its code.
    pub code_hash: Word,
}

/// The Safe singleton, to which every account's proxy delegates.
pub const SAFE: Contract = Contract {
    name: "Safe",
    address: ChainAddress(bytes("41675C099F32341bf84BFc5382aF534df5C7461a")),
    code_hash: bytes("1fe2df852ba3299d6534ef416eefa406e56ced995bca886ab7a553e6d0c5e1c4"),
};

/// The Safe singleton with extra events for the indexers of Layer 2 networks. Accounts are created
/// with [`SAFE`], and their owners may migrate them to this contract.
pub const SAFE_L2: Contract = Contract {
    name: "SafeL2",
    address: ChainAddress(bytes("29fcB43b46531BcA003ddC8FCB67FFE91900C762")),
    code_hash: bytes("b1f926978a0f44a2c0ec8fe822418ae969bd8c3f18d61e5103100339894f81ff"),
};

/// The factory that creates accounts.
pub const FACTORY: Contract = Contract {
    name: "SafeProxyFactory",
    address: ChainAddress(bytes("4e1DCf7AD4e460CfD30791CCC4F9c8a4f820ec67")),
    code_hash: bytes("50c3cdc4074750a7a974204a716c999edd37482f907608d960b2b025ee0b3317"),
};

/// Handles the calls to an account that the account itself does not implement.
pub const FALLBACK: Contract = Contract {
    name: "CompatibilityFallbackHandler",
    address: ChainAddress(bytes("fd0732Dc9E303f09fCEf3a7388Ad10A83459Ec99")),
    code_hash: bytes("7c6007a5d711cea8dfd5d91f5940ec29c7f200fe511eb1fc1397b367af3c42f9"),
};

/// Makes several calls from an account atomically.
pub const MULTI_SEND: Contract = Contract {
    name: "MultiSendCallOnly",
    address: ChainAddress(bytes("9641d764fc13c8B624c04430C7356C1C7C8102e2")),
    code_hash: bytes("ecd5bd14a08c5d2122379900b2f272bdf107a7e92423c10dd5fe3254386c9939"),
};

/// Stores the payment markers and delivers bundles of approvals.
pub const COURIER: Contract = Contract {
    name: "courier",
    address: ChainAddress(bytes("1B636a92daE1A1e6Ec2017cDA357222b73a12774")),
    code_hash: bytes("46e1f4716d35252201c08cfdff4c4bcfa2247482a6037b5cbea1bb8e7f6d757e"),
};

/// All of them.
pub const ALL: [Contract; 6] = [SAFE, SAFE_L2, FACTORY, FALLBACK, MULTI_SEND, COURIER];

/// Keccak-256 of an account's creation code, from which the account's address is derived.
pub const ACCOUNT_CREATION_HASH: Word =
    bytes("76733d705f71b79841c0ee960a0ca880f779cde7ef446c989e6d23efc0a4adfb");

/// The bytes that hexadecimal digits stand for.
pub(crate) const fn bytes<const N: usize>(hex: &str) -> [u8; N] {
    const fn digit(digit: u8) -> u8 {
        assert!(digit.is_ascii_hexdigit());
        match digit {
            b'0'..=b'9' => digit - b'0',
            _ => digit.to_ascii_lowercase() - b'a' + 10,
        }
    }
    let hex = hex.as_bytes();
    assert!(hex.len() == 2 * N);
    let mut bytes = [0; N];
    let mut i = 0;
    while i < N {
        bytes[i] = digit(hex[2 * i]) << 4 | digit(hex[2 * i + 1]);
        i += 1;
    }
    bytes
}
