//! Describes what differs between networks: their names, their block numbers and their limits.

use super::blocks::Header;

/// The most gas that one transaction is given. EIP-7825 allows 2²⁴.
const MAX_GAS: u64 = 16_000_000;

/// The most bytes of data in one transaction. geth's pool takes 128 KiB in all, and
/// Arbitrum's sequencer takes 95,000 bytes.
const MAX_LEN: usize = 120 * 1024;
const MAX_LEN_ON_ARBITRUM: usize = 90_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stack {
    Ethereum,
    Arbitrum,
    ZkSync,
}

const KNOWN: [(u64, &str, Stack); 13] = [
    (1, "Ethereum mainnet", Stack::Ethereum),
    (10, "OP Mainnet", Stack::Ethereum),
    (137, "Polygon PoS", Stack::Ethereum),
    (300, "ZKsync Era Sepolia", Stack::ZkSync),
    (324, "ZKsync Era", Stack::ZkSync),
    (8453, "Base", Stack::Ethereum),
    (42161, "Arbitrum One", Stack::Arbitrum),
    (42170, "Arbitrum Nova", Stack::Arbitrum),
    (84532, "Base Sepolia", Stack::Ethereum),
    (421_614, "Arbitrum Sepolia", Stack::Arbitrum),
    (560_048, "Hoodi", Stack::Ethereum),
    (11_155_111, "Sepolia", Stack::Ethereum),
    (11_155_420, "OP Sepolia", Stack::Ethereum),
];

fn known(chain_id: u64) -> Option<(&'static str, Stack)> {
    let found = KNOWN.iter().find(|(id, _, _)| *id == chain_id);
    found.map(|(_, name, stack)| (*name, *stack))
}

/// The name of a network, such as "Base (chain 8453)".
pub fn network_name(chain_id: u64) -> String {
    match known(chain_id) {
        Some((name, _)) => format!("{name} (chain {chain_id})"),
        None => format!("chain {chain_id}"),
    }
}

/// What Safe puts before an address on a network, as in `eth:0x…` (EIP-3770).
pub fn address_prefix(chain_id: u64) -> Option<&'static str> {
    Some(match chain_id {
        // The development chains of geth and anvil stand in for mainnet.
        1 | 1337 | 31337 => "eth",
        10 => "oeth",
        56 => "bnb",
        100 => "gno",
        137 => "matic",
        8453 => "base",
        42161 => "arb1",
        42170 => "arb-nova",
        42220 => "celo",
        43114 => "avax",
        59144 => "linea",
        84532 => "basesep",
        421_614 => "arb-sep",
        534_352 => "scr",
        560_048 => "hoe",
        11_155_111 => "sep",
        11_155_420 => "opsep",
        _ => return None,
    })
}

/// Why a network is not supported, if its chain id alone shows that.
pub fn unsupported(chain_id: u64) -> Option<&'static str> {
    let (_, stack) = known(chain_id)?;
    (stack == Stack::ZkSync).then_some(
        "its own virtual machine derives contract addresses and counts gas differently from \
         Ethereum, so money sent to the account's address could be lost",
    )
}

/// The rules of a network that a node must follow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Network {
    /// The `NUMBER` opcode gives a block number of Ethereum here. The payment marker stores
    /// that number, so it does not say in which block of this chain the payment is.
    pub(super) is_arbitrum: bool,
    /// The most gas that one transaction can have.
    pub(super) max_gas: u64,
    /// The most bytes of data that one transaction can have.
    pub(super) max_len: usize,
}

impl Network {
    /// Reads the rules from the latest block. Every chain that runs Arbitrum's software has
    /// the field `l1BlockNumber`, so such a chain is recognised even if its id is not known.
    pub(super) fn of(chain_id: u64, latest: &Header) -> Self {
        let is_arbitrum = latest.l1_block_number.is_some()
            || known(chain_id).is_some_and(|(_, stack)| stack == Stack::Arbitrum);
        // The next block's gas limit can be lower by one part in 1,024.
        let block = latest.gas_limit.map(|limit| limit.0 - limit.0 / 1_024);
        Self {
            is_arbitrum,
            max_gas: block.map_or(MAX_GAS, |block| block.min(MAX_GAS)),
            max_len: match is_arbitrum {
                true => MAX_LEN_ON_ARBITRUM,
                false => MAX_LEN,
            },
        }
    }
}

#[cfg(test)]
impl Network {
    pub(super) const ETHEREUM: Self = Self {
        is_arbitrum: false,
        max_gas: MAX_GAS,
        max_len: MAX_LEN,
    };
}
