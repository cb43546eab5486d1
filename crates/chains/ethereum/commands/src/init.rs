//! The flags of `quorate rules init` for Ethereum, and the check of a network before a set-up.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use quorate_chain::ChainError;
use quorate_chain_ethereum::{Endpoint, check_network};
use quorate_console::failure::{Exit, Failure, Outcome};
use quorate_console::output::Out;
pub use quorate_ethereum_rules::network::network_name;
use quorate_ethereum_rules::network::unsupported;
use quorate_ethereum_rules::{CALL_GAS, ChainAddress, EvmPayments, Safe, SafeRules as _};
use quorate_protocol::Rules;
use quorate_protocol::payment::PaymentFormat;
use quorate_protocol::wire::{ChainKind, ChainTarget, PayloadEncoding};

use crate::calls::payee;

/// Where the trustees pay on Ethereum, and what.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Payments and calls, on Ethereum")]
pub struct EthereumArgs {
    /// The chain id: 1 for Ethereum mainnet, 11155111 for Sepolia, 31337 for anvil
    #[arg(
        long,
        value_name = "N",
        requires = "endpoint",
        conflicts_with_all = ["account", "destination", "first_nonce", "confirmations", "asset"]
    )]
    pub chain_id: Option<u64>,

    /// An endpoint of that chain. It is used to check that the network is supported, and to
    /// simulate a first payment. It also applies on the other chains. On Ethereum and Bitcoin, `none` skips these checks
    #[arg(long, value_name = "URL|none", requires = "remote_chain")]
    pub endpoint: Option<String>,

    /// CA certificates for that endpoint, if the system does not already trust its CA
    #[arg(long, value_name = "FILE", env = "QUORATE_RPC_CA_PATH")]
    pub rpc_ca_path: Option<PathBuf>,

    /// The gas that each call is guaranteed to get, from 100000 to 10000000. A payee can also burn
    /// this much gas, at the expense of the gas wallets
    #[arg(
        long,
        value_name = "GAS",
        default_value_t = 1_000_000,
        requires = "chain_id"
    )]
    call_gas: u64,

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
    /// The chain's part of the genesis.
    pub fn target(&self, chain_id: u64) -> Outcome<ChainTarget> {
        let mut target = target(chain_id, self.call_gas);
        if let Some(contract) = &self.contract {
            target.set_encoding(PayloadEncoding::EvmTemplate);
            target.destination = payee(contract)?.to_lower();
            target.function = self.function.clone().unwrap_or_default();
        }
        Ok(target)
    }

    /// Runs [`check_payments`] if a chain is named. The rules refuse an invalid `call_gas` later.
    pub async fn check(&self, threshold: usize, out: Out) -> Outcome {
        let Some(chain_id) = self.chain_id.filter(|_| CALL_GAS.contains(&self.call_gas)) else {
            return Ok(());
        };
        let url = self.endpoint.as_deref().unwrap_or_default();
        let endpoint = (url, self.rpc_ca_path.as_deref());
        check_payments(endpoint, chain_id, self.call_gas, threshold, out).await
    }
}

/// The chain's part of a genesis whose trustees vote on payments and calls.
pub fn target(chain_id: u64, call_gas: u64) -> ChainTarget {
    ChainTarget {
        kind: ChainKind::Ethereum.into(),
        chain_id: chain_id.to_string(),
        encoding: PayloadEncoding::EvmCall.into(),
        call_gas,
        ..ChainTarget::default()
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

/// Checks that payments can be made on this network. Money that is sent to an account
/// which cannot be created is lost.
pub async fn check_payments(
    (url, ca_path): (&str, Option<&Path>),
    chain_id: u64,
    call_gas: u64,
    threshold: usize,
    out: Out,
) -> Outcome {
    if let Some(why) = unsupported(chain_id) {
        return Err(Failure::failed(format!(
            "{} is not supported: {why}",
            network_name(chain_id)
        )));
    }
    if url == "none" {
        out.note(format!(
            "warning: no endpoint was asked whether the account can be created on chain \
                 {chain_id}. Do not send money to the account until `quorate chain check` has \
                 found it on the chain"
        ));
        return Ok(());
    }
    // The URL may hold a key, so no error repeats it.
    let endpoint = url.parse::<Endpoint>();
    let endpoint = endpoint.map_err(|e| Failure::named("BAD_ENDPOINT", e))?;
    let safe = Safe {
        chain_id,
        account: ChainAddress::ZERO,
        call_gas,
        template: None,
        adopted_at: None,
    };
    let checked = check_network(endpoint, ca_path, &safe, threshold).await;
    let warnings = checked.map_err(|error| match &error {
        ChainError::Unavailable(_) => Failure::new(Exit::Unavailable, &error)
            .hint("use another endpoint, or repeat the command later"),
        ChainError::OtherChain { found, .. } => {
            let message =
                format!("the endpoint serves chain {found}, but --chain-id is {chain_id}");
            Failure::named("WRONG_CHAIN", message).hint(format!(
                "give an endpoint of chain {chain_id}, or use --chain-id {found} if you \
                     meant chain {found}"
            ))
        }
        _ => Failure::failed(&error),
    })?;
    for warning in warnings {
        out.note(format!("warning: {warning}"));
    }
    Ok(())
}
