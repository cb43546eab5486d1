//! The flags that name a chain and its endpoint, and the one way from them to a genesis. What differs
//! between chains is in each chain's [`Profile`].

use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use clap::{Args, ValueEnum};
use quorate_chain::{ChainError, Creation, FeePreset, Founding, Profile};
use quorate_chains::CHAINS;
use quorate_chains::genesis::GenesisParams;
use quorate_http::Endpoint;
use quorate_node::config::ChainSection;
use quorate_protocol::advice::Command;
use quorate_protocol::attempt::Exclusion;
use quorate_protocol::chain_key::Curve;
use quorate_protocol::payment::{Address, PaymentFormat};
use quorate_protocol::wire::{ChainKind, ChainTarget};
use quorate_protocol::{ChainRules, Rules, command};
use serde::{Deserialize, Serialize};

use crate::config_file::Setting;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::Out;
use crate::prompt::confirm;

/// The default of `--call-gas`. It is part of every genesis that a script makes, so it must not change.
const CALL_GAS: u64 = 1_000_000;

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

    /// How an account is set up, if the chain is on a network.
    pub(crate) fn profile(self) -> Option<&'static Profile> {
        profile(self.kind())
    }

    /// Whether each node has a wallet that pays fees.
    pub(crate) fn has_wallets(self) -> bool {
        self.profile().is_some_and(|it| it.gas_money.is_some())
    }

    /// See [`Profile::signs_digests`].
    pub(crate) fn signs_digests(self) -> bool {
        self.profile().is_some_and(|it| it.signs_digests)
    }

    /// Whether a flag that only some chains have applies to this one.
    pub(crate) fn takes(self, flag: &str) -> bool {
        match self.profile() {
            Some(it) => it.network_flag == flag || it.flags.contains(&flag),
            None => self == Self::Ledger && ["--confirmations", "--asset"].contains(&flag),
        }
    }

    /// Fails if one of these flags is given, but does not apply to this chain.
    pub(crate) fn check_flags(self, flags: &[(&str, bool)]) -> Outcome {
        let Some((flag, _)) = flags.iter().find(|it| it.1 && !self.takes(it.0)) else {
            return Ok(());
        };
        let others = Self::value_variants().iter().filter(|it| it.takes(flag));
        let (own, others) = (
            self.flag(),
            Vec::from_iter(others.map(|it| it.flag())).join(" or "),
        );
        let why =
            format!("{flag} does not fit the chain {own}: it applies only to --chain {others}");
        Err(Failure::usage(why).hint(format!("remove {flag}")))
    }
}

/// How an account is set up, if the chain is on a network.
pub(crate) fn profile(kind: ChainKind) -> Option<&'static Profile> {
    quorate_chains::client(kind)?.profile.as_ref()
}

/// A chain and the name of its network, which is empty if none has been named.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Place(pub(crate) Chain, pub(crate) String);

impl FromStr for Place {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match (text.parse::<u64>(), Chain::from_str(text, false)) {
            (Ok(id), _) => Ok(Self(Chain::Ethereum, id.to_string())),
            _ if quorate_bitcoin_commands::is_network(text) => {
                Ok(Self(Chain::Bitcoin, text.into()))
            }
            (_, Ok(chain)) => Ok(Self(chain, String::new())),
            _ => Err("give a number, the name of a Bitcoin network, cosmos, solana or none"),
        }
    }
}

impl Place {
    /// The chain's profile, if its network still has to be named.
    pub(crate) fn lacks_network(&self) -> Option<&'static Profile> {
        self.0.profile().filter(|_| self.1.is_empty())
    }

    /// Fails if the network is named by a preset that is no longer offered.
    pub(crate) fn check_is_offered(&self) -> Outcome {
        let Self(chain, name) = self;
        let withdrawn = |profile: &Profile| (profile.withdrawn_preset)(name);
        let Some(notice) = chain.profile().and_then(withdrawn) else {
            return Ok(());
        };
        let why = format!("the network {name} is no longer offered. {}", notice.report);
        Err(Failure::named("PRESET_WITHDRAWN", why).hint(notice.advice))
    }

    /// See [`Profile::fee_preset`].
    pub(crate) fn fee_preset(&self) -> Option<FeePreset> {
        (self.0.profile()?.fee_preset)(&self.1)
    }

    /// The settings that a new configuration needs on this network.
    pub(crate) fn preset_settings(&self) -> Vec<Setting> {
        let ceiling = self.fee_preset().map(|preset| preset.max_fee_gwei);
        Vec::from_iter(ceiling.map(|gwei| ("chain.max_fee_gwei".to_owned(), gwei.into())))
    }

    /// The chain's part of a genesis, with the chain's defaults.
    pub(crate) fn draft(&self) -> ChainTarget {
        let mut draft = GenesisParams::new("", 0).chain;
        if let Some(profile) = self.0.profile() {
            draft = (profile.draft)();
            draft.chain_id.clone_from(&self.1);
        } else if self.0 == Chain::None {
            draft.set_kind(ChainKind::None);
            (draft.chain_id, draft.confirmations) = ("none".into(), 0);
        }
        draft
    }
}

/// The files that go with an endpoint on the command line.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct EndpointFiles {
    /// CA certificates for the endpoint, if the system does not already trust its CA
    #[arg(long, value_name = "FILE", env = "QUORATE_RPC_CA_PATH")]
    pub(crate) rpc_ca_path: Option<PathBuf>,

    /// Bitcoin Core's cookie file, instead of a password in the endpoint's URL
    #[arg(long, value_name = "FILE")]
    pub(crate) rpc_cookie_path: Option<PathBuf>,
}

impl EndpointFiles {
    /// The settings of a command that has only this endpoint, or none.
    pub(crate) fn at(&self, url: Option<&str>) -> Outcome<ChainSection> {
        // The URL may hold a password, so no error repeats it.
        let read = url.map(Endpoint::from_str).transpose();
        read.map_err(|it| Failure::named("BAD_ENDPOINT", it))?;
        let files = [
            ("chain.ca_path", &self.rpc_ca_path),
            ("chain.cookie_path", &self.rpc_cookie_path),
        ];
        let flags = files.map(|(key, it)| Some((key.into(), it.as_ref()?.display().to_string())));
        let flags = Vec::from_iter(flags.into_iter().flatten());
        ChainSection::at(url, &flags).map_err(Failure::usage)
    }
}

/// The flags that `rules init` and `setup invite` share.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "The chain")]
pub(crate) struct NetworkArgs {
    /// The chain to pay on [default: ethereum with --chain-id, bitcoin with --network, and otherwise
    /// ledger for `rules init`]
    #[arg(long, value_enum)]
    chain: Option<Chain>,

    /// The network on Ethereum: 1 for mainnet, 11155111 for Sepolia, 31337 for anvil. `none` is the
    /// same as --chain none
    #[arg(long, value_name = "N|none")]
    pub(crate) chain_id: Option<Place>,

    /// The network. On Bitcoin: bitcoin (which is mainnet), testnet4, signet or regtest. On Cosmos:
    /// cosmoshub, osmosis, local or a chain id. On Solana: mainnet, devnet, testnet or local
    #[arg(long, value_name = "NAME", conflicts_with_all = ["chain_id", "call_gas"])]
    network: Option<String>,

    /// On Ethereum, the gas that each call is guaranteed to get, from 100000 to 10000000. A payee can
    /// also burn this much gas, at the expense of the gas wallets [default: 1000000, or 350000 on Polygon
    /// if `setup invite` asks for the terms]
    #[arg(long, value_name = "GAS")]
    pub(crate) call_gas: Option<u64>,

    /// The depth at which a block counts as final. 1 means the latest block [default: 6 on Bitcoin, 1
    /// on the embedded ledger]
    #[arg(long, value_name = "N")]
    pub(crate) confirmations: Option<u32>,

    /// On Bitcoin, the height from which nodes search blocks for deposits. It must not be after the first
    /// deposit [default: six blocks before the endpoint's latest block]
    #[arg(long, value_name = "HEIGHT")]
    pub(crate) first_block: Option<u64>,

    /// On Cosmos, the asset in which fees are paid, if --network is a chain id, as in JUNO:6:ujuno
    #[arg(long, value_name = "SYMBOL:DECIMALS:DENOM")]
    fee_asset: Option<String>,

    /// On Cosmos, accept a threshold that tolerates no dishonest trustee, such as 2 of 3
    #[arg(long)]
    pub(crate) yes: bool,

    #[command(flatten)]
    pub(crate) files: EndpointFiles,
}

impl NetworkArgs {
    /// Where the cluster pays, as far as the flags say.
    pub(crate) fn place(&self) -> Outcome<Option<Place>> {
        match (self.chain, self.chain_id.clone(), self.network.clone()) {
            (Some(chain), Some(Place(named, _)), _) if chain != named => {
                let (own, named) = (chain.flag(), named.flag());
                let why = format!(
                    "this --chain-id does not fit --chain {own}: it applies only to --chain {named}"
                );
                Err(Failure::usage(why).hint("remove either --chain or --chain-id"))
            }
            (chain, _, Some(name)) => Ok(Some(Place(chain.unwrap_or(Chain::Bitcoin), name))),
            (chain, place, None) => Ok(place.or(chain.map(|it| Place(it, String::new())))),
        }
    }

    /// The flags for one of several accounts on the chains `all`. A flag that only some chains have
    /// must apply to exactly one of the accounts.
    pub(crate) fn for_account(&self, place: &Place, all: &[Chain]) -> Outcome<Self> {
        fn keep<T>(value: &mut Option<T>, flag: &str, own: Chain, all: &[Chain]) -> Outcome {
            let count = all.iter().filter(|it| it.takes(flag)).count();
            if value.is_some() && count != 1 {
                let why = format!("{flag} must apply to one account, but it applies to {count}");
                return Err(Failure::usage(why).hint("remove it, or add the accounts one by one"));
            }
            value.take_if(|_| !own.takes(flag));
            Ok(())
        }
        let (mut it, own) = (self.clone(), place.0);
        it.chain_id = Some(place.clone());
        keep(&mut it.confirmations, "--confirmations", own, all)?;
        keep(&mut it.first_block, "--first-block", own, all)?;
        keep(&mut it.fee_asset, "--fee-asset", own, all)?;
        keep(&mut it.files.rpc_cookie_path, "--rpc-cookie-path", own, all)?;
        Ok(it)
    }

    /// Fails if a flag does not apply to this chain.
    pub(crate) fn check(&self, chain: Chain) -> Outcome {
        chain.check_flags(&[
            ("--network", self.network.is_some()),
            ("--confirmations", self.confirmations.is_some()),
            ("--first-block", self.first_block.is_some()),
            ("--fee-asset", self.fee_asset.is_some()),
        ])
    }

    /// Checks the network for t of n trustees, and returns the chain's part of their genesis. `url`
    /// gives an endpoint or `none`, and is called only for a chain on a network.
    pub(crate) async fn target(
        &self,
        place: &Place,
        (t, n): (u32, usize),
        url: impl FnOnce() -> Outcome<String>,
        out: Out,
    ) -> Outcome<ChainTarget> {
        let (chain, profile, mut target) = (place.0, place.0.profile(), place.draft());
        place.check_is_offered()?;
        self.check(chain)?;
        if self.files.rpc_cookie_path.is_some() && !chain.takes("--rpc-cookie-path") {
            out.note(
                "warning: --rpc-cookie-path is ignored, because this chain has no cookie file",
            );
        }
        let most = chain.rules().map_or(n, ChainRules::most_members);
        if profile.is_some() && n > most {
            let why = format!("an account on {chain} can have at most {most} trustees, not {n}");
            return Err(Failure::named("TOO_MANY_TRUSTEES", why).hint("name fewer trustees"));
        }
        let url = profile.map(|_| url()).transpose()?;
        let url = url.as_deref().filter(|it| *it != "none");
        if url.is_none() && profile.is_some_and(|it| it.needs_endpoint) {
            let why = format!("the network is checked at an endpoint on {chain}");
            return Err(Failure::usage(why).hint(
                "give a URL, with --endpoint for `rules init` or --rpc-url for `setup invite`",
            ));
        }
        target.confirmations = self.confirmations.unwrap_or(target.confirmations);
        if chain.takes("--call-gas") {
            target.call_gas = self.call_gas.unwrap_or(CALL_GAS);
        }
        let mut founding = Founding {
            target,
            fee_asset: self.fee_asset.as_deref(),
            first_block: self.first_block,
            // The rules refuse any other threshold with their own message.
            threshold: (t as usize).min(n).max(1),
        };
        let section = self.files.at(url)?;
        let found = section.provider_of(chain.kind()).target(&mut founding);
        let explain = |error| match &error {
            ChainError::OtherChain { found, expected } if chain.takes("--chain-id") => {
                let hint = format!(
                    "give an endpoint of chain {expected}, or use --chain-id {found} if you meant that chain"
                );
                failure(error).hint(hint)
            }
            _ => failure(error),
        };
        for finding in found.await.map_err(explain)? {
            match finding.is {
                Err(why) if finding.is_warning => out.note(format!("warning: {why}")),
                is => drop(is.map_err(Failure::failed)?),
            }
        }
        if url.is_none() && profile.is_some() {
            out.note(
                "warning: no endpoint was asked whether the account can pay on this network. Do not \
                 send money to the account until `quorate chain check` has found it on the chain, \
                 or asks for a first deposit",
            );
        }
        Ok(founding.target)
    }
}

/// Gives a chain's error its exit code and advice.
pub(crate) fn failure(error: ChainError) -> Failure {
    match error {
        ChainError::Unavailable(_) => Failure::new(Exit::Unavailable, error)
            .hint("use another endpoint, or repeat the command later"),
        ChainError::PassedOver(_) => Failure::new(Exit::Unavailable, error),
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

/// Whether each new account must be created, and then verified before it gets money.
pub(crate) fn needs_verified_creation(rules: &Rules) -> bool {
    profile(rules.chain().kind()).is_some_and(|it| it.creation == Creation::Verified)
}

/// The step that creates the account of a genesis, if it needs one.
pub(crate) fn creation_step(rules: &Rules, config: &Path) -> Option<Command> {
    let command = match profile(rules.chain().kind())?.creation {
        Creation::Needless => return None,
        // Only a Safe has a command of its own.
        Creation::Safe => command!("quorate safe create --config {}", config),
        Creation::Verified => command!("quorate chain create --config {}", config),
    };
    let is_new = rules.epoch() == 1 && !rules.chain().adopted;
    is_new.then_some(command)
}

/// The valid tokens of an address book, by their symbols in lower case. A mistake elsewhere in the
/// book does not matter.
pub(crate) fn book_tokens(
    book: &toml::Table,
    format: &dyn PaymentFormat,
) -> BTreeMap<String, Address> {
    let tokens = book.get("tokens").and_then(toml::Value::as_table);
    BTreeMap::from_iter(tokens.into_iter().flatten().filter_map(|(symbol, entry)| {
        let address = format.token(entry.get("address")?.as_str()?).ok()?;
        Some((symbol.to_lowercase(), address))
    }))
}

/// Where deposits go.
pub(crate) fn deposit_address(rules: &Rules) -> Option<String> {
    match needs_verified_creation(rules) {
        true => Some("the address that the check shows".into()),
        false => rules.settlement().account(),
    }
}
