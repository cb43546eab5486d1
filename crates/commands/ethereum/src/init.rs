//! The flags of `quorate rules init` for Ethereum.

use std::sync::Arc;

use clap::Args;
use quorate_console::failure::Outcome;
pub use quorate_ethereum_rules::network::network_name;
use quorate_ethereum_rules::{EvmPayments, SafeRules as _};
use quorate_protocol::Rules;
use quorate_protocol::payment::PaymentFormat;
use quorate_protocol::wire::{ChainTarget, PayloadEncoding};

use crate::calls::payee;

/// The contract that gets the decided numbers.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Numbers for a contract, on Ethereum")]
pub struct EthereumArgs {
    /// Vote on numbers, and pass each decided number to this contract. Without this option, the
    /// trustees vote on payments and calls
    #[arg(long, value_name = "0xCONTRACT", requires_all = ["function", "chain_id"])]
    pub contract: Option<String>,

    /// The contract function that receives the number. Its one parameter must be uint64, uint128,
    /// uint256 or int256
    #[arg(long, value_name = "NAME(TYPE)", requires = "contract")]
    function: Option<String>,
}

impl EthereumArgs {
    /// Writes the contract into the chain's part of the genesis.
    pub fn apply(&self, target: &mut ChainTarget) -> Outcome {
        if let Some(contract) = &self.contract {
            target.set_encoding(PayloadEncoding::EvmTemplate);
            target.destination = payee(contract)?.to_lower();
            target.function = self.function.clone().unwrap_or_default();
        }
        Ok(())
    }
}

/// The network of a cluster that pays on Ethereum.
pub fn chain_id_of(rules: &Rules) -> Option<u64> {
    rules.safe().map(|it| it.chain_id)
}

/// How addresses are written on a network.
pub fn payments_on(chain_id: u64) -> Arc<dyn PaymentFormat> {
    let chain_id = Some(chain_id);
    Arc::new(EvmPayments { chain_id })
}
