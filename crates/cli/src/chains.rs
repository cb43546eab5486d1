//! What the commands that found a cluster need to know about each chain. On Cosmos and Solana, the
//! chain's own client describes the network and chooses starting points.

use std::fmt::{self, Display};
use std::path::Path;

use clap::{Args, ValueEnum};
use quorate_chain::ChainError;
use quorate_chains::CHAINS;
use quorate_http::Endpoint;
use quorate_node::config::ChainSection;
use quorate_protocol::attempt::Exclusion;
use quorate_protocol::chain_key::Curve;
use quorate_protocol::multisig::FIRST_START;
use quorate_protocol::wire::{ChainKind, ChainTarget, CosmosNetwork, PayloadEncoding};
use quorate_protocol::{ChainRules, Rules};
use serde::{Deserialize, Serialize};

use crate::failure::{Exit, Failure, Outcome};
use crate::output::Out;
use crate::prompt::confirm;

/// The value of `--chain`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Chain {
    /// The embedded ledger, a file for development that all nodes must share
    Ledger,
    /// A Safe that the trustees own
    Ethereum,
    /// A multisig of the trustees' keys
    Bitcoin,
    /// A multisig on a Cosmos SDK chain
    Cosmos,
    /// A token multisig. This is experimental
    Solana,
    /// Nothing is paid. A ballot is CONFIRMED when it has its decision certificate
    None,
}

impl Display for Chain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self:?}")
    }
}

impl Chain {
    fn kind(self) -> ChainKind {
        match self {
            Self::Ledger => ChainKind::Ledger,
            Self::Ethereum => ChainKind::Ethereum,
            Self::Bitcoin => ChainKind::Bitcoin,
            Self::Cosmos => ChainKind::Cosmos,
            Self::Solana => ChainKind::Solana,
            Self::None => ChainKind::None,
        }
    }

    fn rules(self) -> Option<&'static dyn ChainRules> {
        CHAINS.iter().copied().find(|it| it.kind() == self.kind())
    }

    /// The word after `--chain`.
    pub(crate) fn flag(self) -> String {
        self.to_string().to_lowercase()
    }

    /// The curve of the trustees' chain keys, if they have any.
    pub(crate) fn curve(self) -> Option<Curve> {
        self.rules()?.chain_keys()
    }

    /// Whether its networks are [`Network`]s.
    pub(crate) fn has_networks(self) -> bool {
        matches!(self, Self::Cosmos | Self::Solana)
    }

    /// Whether each node has a wallet that pays fees.
    pub(crate) fn has_wallets(self) -> bool {
        matches!(self, Self::Ethereum | Self::Solana)
    }

    /// Whether chain keys sign something else than Keccak-256 hashes.
    pub(crate) fn signs_digests(self) -> bool {
        self == Self::Bitcoin || self.has_networks()
    }
}

/// The flags that `rules init` and `setup invite` share.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Payments on Cosmos")]
pub(crate) struct NetworkArgs {
    /// The asset in which fees are paid, if --network is a chain id, as in JUNO:6:ujuno
    #[arg(long, value_name = "SYMBOL:DECIMALS:DENOM")]
    pub(crate) fee_asset: Option<String>,

    /// Accept a threshold that tolerates no dishonest trustee, such as 2 of 3
    #[arg(long)]
    pub(crate) yes: bool,
}

/// A network of Cosmos or Solana, as an invitation names it. No change of the rules can alter it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Network {
    pub(crate) chain: Chain,
    /// The chain id, or the genesis hash.
    id: String,
    fees: Option<Fees>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Fees {
    prefix: String,
    denom: String,
    symbol: String,
    decimals: u32,
}

impl Network {
    /// Checks the network with this name at an endpoint, for a cluster with so many trustees.
    pub(crate) async fn find(
        chain: Chain,
        name: &str,
        args: &NetworkArgs,
        (url, ca): (&str, Option<&Path>),
        trustees: usize,
    ) -> Outcome<ChainTarget> {
        if let Some(most) = chain
            .rules()
            .map(ChainRules::most_members)
            .filter(|most| trustees > *most)
        {
            let message = format!(
                "a {chain} account can have at most {most} trustees, not {trustees}, because nobody \
                 could spend from a larger multisig"
            );
            return Err(Failure::named("TOO_MANY_TRUSTEES", message).hint("name fewer trustees"));
        }
        let section = at_endpoint(url, ca)?;
        let found = section
            .provider_of(chain.kind())
            .target(name, args.fee_asset.as_deref())
            .await;
        found.map_err(failure)
    }

    /// The network that a chain's part of the rules names.
    pub(crate) fn of(target: &ChainTarget) -> Option<Self> {
        let fees = |CosmosNetwork {
                        prefix,
                        denom,
                        symbol,
                        decimals,
                    }| Fees {
            prefix,
            denom,
            symbol,
            decimals,
        };
        Some(Self {
            chain: [Chain::Cosmos, Chain::Solana]
                .into_iter()
                .find(|it| it.kind() == target.kind())?,
            id: target.chain_id.clone(),
            fees: target.cosmos.clone().map(fees),
        })
    }

    /// The chain's part of a genesis.
    pub(crate) fn target(&self) -> ChainTarget {
        let fees = |Fees {
                        prefix,
                        denom,
                        symbol,
                        decimals,
                    }| CosmosNetwork {
            prefix,
            denom,
            symbol,
            decimals,
        };
        let encoding = if self.chain == Chain::Cosmos {
            PayloadEncoding::CosmosPayment
        } else {
            PayloadEncoding::SolanaPayment
        };
        ChainTarget {
            kind: self.chain.kind().into(),
            chain_id: self.id.clone(),
            encoding: encoding.into(),
            confirmations: 1,
            start: FIRST_START.into(),
            cosmos: self.fees.clone().map(fees),
            ..ChainTarget::default()
        }
    }
}

impl Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let id = self.id.escape_debug();
        match &self.fees {
            Some(Fees {
                denom,
                symbol,
                decimals,
                ..
            }) => {
                write!(
                    f,
                    "the Cosmos chain {id}, with fees in {} ({}, {decimals} decimals)",
                    symbol.escape_debug(),
                    denom.escape_debug()
                )
            }
            None => write!(f, "Solana, which is experimental (genesis hash {id})"),
        }
    }
}

/// The settings of a command that has only an endpoint.
pub(crate) fn at_endpoint(url: &str, ca: Option<&Path>) -> Outcome<ChainSection> {
    // The URL may hold a password, so no error repeats it.
    url.parse::<Endpoint>()
        .map_err(|it| Failure::named("BAD_ENDPOINT", it))?;
    let ca = Vec::from_iter(ca.map(|it| ("chain.ca_path".to_owned(), it.display().to_string())));
    ChainSection::load(None, Some(url.into()), &ca).map_err(Failure::bad_config)
}

/// Gives a chain's error its exit code and advice.
pub(crate) fn failure(error: ChainError) -> Failure {
    match error {
        ChainError::Unavailable(_) => Failure::new(Exit::Unavailable, error)
            .hint("use another endpoint, or repeat the command later"),
        ChainError::OtherChain { found, expected } => {
            let message = format!("the endpoint serves the network {found:?}, not {expected:?}");
            Failure::named("WRONG_CHAIN", message).hint("give an endpoint of the cluster's network")
        }
        error => Failure::usage(error),
    }
}

/// Asks before rules are made under which one liar and a forking store can pay twice.
pub(crate) fn confirm_threshold(rules: &Rules, yes: bool, out: Out) -> Outcome {
    let (t, n) = (rules.threshold(), rules.total());
    let is_tight = rules.exclusion() == Some(Exclusion::Sequence) && 2 * t == n + 1;
    let risk =
        format!("{t} of {n} tolerates no dishonest trustee while the replicated log is forked");
    confirm(out, &format!("{risk}. Use it anyway?"), yes || !is_tight).map_err(|refusal| {
        match refusal.reason() {
            Some("NOT_CONFIRMED") => Failure::named("NOT_CONFIRMED", risk)
                .hint("choose 3 of 4 or 5 of 7, or accept the risk with --yes"),
            _ => refusal,
        }
    })
}

/// The step that creates the account of a genesis, if it needs one.
pub(crate) fn creation_step(rules: &Rules, config: &dyn Display) -> Option<String> {
    let command = match rules.exclusion() {
        Some(Exclusion::Marker) => "chain create",
        None if rules.settlement().account().is_some() && !rules.chain().adopted => "safe create",
        _ => return None,
    };
    (rules.epoch() == 1).then(|| format!("quorate {command} --config {config}"))
}

/// Where deposits go. Money at a Solana address can be stolen until its multisig is verified.
pub(crate) fn deposit_address(rules: &Rules) -> Option<String> {
    match rules.exclusion() {
        Some(Exclusion::Marker) => Some("the address that the check shows".into()),
        _ => rules.settlement().account(),
    }
}
