//! What the founder of a cluster on Bitcoin chooses.

use std::fmt;
use std::path::PathBuf;
use std::str::FromStr;

use clap::Args;
use quorate_bitcoin_rules::{MAX_KEYS, Payments, network_of};
use quorate_console::failure::{Failure, Outcome};
use quorate_protocol::Rules;
use quorate_protocol::wire::{ChainKind, ChainTarget, PayloadEncoding};
use serde::{Deserialize, Serialize};

/// The flags that `rules init` and `setup invite` share.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Payments on Bitcoin, Cosmos and Solana")]
#[group(conflicts_with_all = ["chain_id", "call_gas"])]
pub struct BitcoinArgs {
    /// The network. On Bitcoin: bitcoin (which is mainnet), testnet4, signet or regtest. On Cosmos:
    /// cosmoshub, noble, osmosis, local or a chain id. On Solana: mainnet, devnet, testnet or local
    #[arg(long, value_name = "NAME")]
    pub network: Option<String>,

    /// On Bitcoin, the height from which nodes search blocks for deposits. It must not be after the first
    /// deposit [default: six blocks before the endpoint's latest block]
    #[arg(long, value_name = "HEIGHT", requires = "network")]
    pub first_block: Option<u64>,

    /// Bitcoin Core's cookie file, instead of a password in the endpoint's URL
    #[arg(long, value_name = "FILE")]
    pub rpc_cookie_path: Option<PathBuf>,
}

/// A known network, under the name that the rules give it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct Network(String);

impl FromStr for Network {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let known = network_of(text).map(|_| Self(text.into()));
        known.ok_or("the network must be bitcoin (which is mainnet), testnet4, signet or regtest")
    }
}

impl TryFrom<String> for Network {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        text.parse()
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Network {
    /// Reads the value of `--network`.
    pub fn named(text: &str) -> Outcome<Self> {
        text.parse().map_err(|why| {
            Failure::usage(format!("--network {text:?}: {why}"))
                .hint("for another chain, add --chain cosmos or --chain solana")
        })
    }

    /// The terms for so many trustees. The caller sets the first block.
    pub fn terms(&self, trustees: usize, confirmations: Option<u32>) -> Outcome<BitcoinTerms> {
        if trustees > MAX_KEYS {
            let message = format!(
                "a Bitcoin account can have at most {MAX_KEYS} trustees, not {trustees}, because \
                 nobody could spend from a larger multisig"
            );
            return Err(Failure::named("TOO_MANY_TRUSTEES", message).hint("name fewer trustees"));
        }
        Ok(BitcoinTerms {
            network: self.clone(),
            first_block: 0,
            confirmations: confirmations.unwrap_or(6),
        })
    }

    /// Fails unless the value of `--pay` can be paid on this network.
    pub fn check_payee(&self, text: &str) -> Outcome {
        let read = Payments::on(&self.0).map(|it| it.payee(text)).transpose();
        read.map(drop)
            .map_err(|why| Failure::named("BAD_ADDRESS", format!("--pay {text:?}: {why}")))
    }
}

/// Bitcoin's part of an invitation. No change of the rules can alter it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BitcoinTerms {
    /// Where the cluster pays.
    pub network: Network,
    /// The height from which nodes search blocks for deposits.
    pub first_block: u64,
    /// The depth at which a block is final.
    pub confirmations: u32,
}

impl BitcoinTerms {
    /// The terms of a cluster that pays on Bitcoin.
    pub fn of(rules: &Rules) -> Option<Self> {
        let chain = rules.chain();
        (chain.kind() == ChainKind::Bitcoin).then(|| Self {
            network: Network(chain.chain_id.clone()),
            first_block: chain.first_block,
            confirmations: chain.confirmations,
        })
    }

    /// The chain's part of a genesis without a root.
    pub fn target(&self) -> ChainTarget {
        ChainTarget {
            kind: ChainKind::Bitcoin.into(),
            chain_id: self.network.to_string(),
            encoding: PayloadEncoding::BitcoinPayment.into(),
            first_block: self.first_block,
            confirmations: self.confirmations,
            ..ChainTarget::default()
        }
    }
}

impl fmt::Display for BitcoinTerms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (network, first, depth) = (&self.network, self.first_block, self.confirmations);
        write!(
            f,
            "Bitcoin (network {network}, from block {first}, final at depth {depth})"
        )
    }
}
