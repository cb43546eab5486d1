//! Describes what differs between networks: their block numbers, their limits and their prices.

use quorate_chain::FeePreset;
use quorate_ethereum_rules::network::{is_arbitrum, network_name};

use super::blocks::Header;

/// The most gas that one transaction is given. EIP-7825 allows 2²⁴.
const MAX_GAS: u64 = 16_000_000;

/// The most bytes of data in one transaction. geth's pool takes 128 KiB in all, and
/// Arbitrum's sequencer takes 95,000 bytes.
const MAX_LEN: usize = 120 * 1024;
const MAX_LEN_ON_ARBITRUM: usize = 90_000;

/// Polygon PoS, where a unit of gas ordinarily costs 100 to 650 gwei. The ceiling is three times that,
/// so that a transaction can be replaced. Bor refuses a transaction whose gas limit may cost more than
/// one coin, which a payment with this `call_gas` does only above about 1,200 gwei.
const POLYGON: FeePreset = FeePreset {
    call_gas: 350_000,
    max_fee_gwei: 2_000,
};

/// The least tip that the network's pools take, in wei. Bor's default is 25 gwei, on Polygon PoS and on
/// its test network Amoy. Some endpoints suggest less all the same.
pub(super) fn least_tip(chain_id: u64) -> u128 {
    match chain_id {
        137 | 80_002 => 25_000_000_000,
        _ => 0,
    }
}

/// See [`quorate_chain::Profile::fee_preset`].
pub(super) fn fee_preset(chain_id: &str) -> Option<FeePreset> {
    (chain_id.parse::<u64>() == Ok(137)).then_some(POLYGON)
}

/// A warning if payments with this `call_gas` would wait at lower prices than the preset allows.
pub(super) fn excess_of_call_gas(chain_id: u64, call_gas: u64) -> Option<String> {
    let fitting = fee_preset(&chain_id.to_string())?.call_gas;
    (call_gas > fitting).then(|| {
        format!(
            "with call_gas = {call_gas}, payments on {} can wait while gas is expensive, because \
             endpoints refuse a transaction that may cost more than one coin. Unless your contract \
             calls need more, give `--call-gas {fitting}` when you create the rules or propose new ones",
            network_name(chain_id)
        )
    })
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
        let is_arbitrum = latest.l1_block_number.is_some() || is_arbitrum(chain_id);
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
