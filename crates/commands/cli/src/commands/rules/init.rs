//! `quorate rules init` creates the genesis rules from the trustees' member records. The digest of
//! the genesis rules is the cluster id.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args, ValueEnum};
use quorate_bitcoin_commands::{OutPoint, parse_coin};
use quorate_chains::CHAINS;
use quorate_chains::genesis::{GenesisParams, init_rules, make_genesis};
use quorate_crypto::Ed25519Verifier;
use quorate_crypto::member::{member_files, read_member};
use quorate_engine::PROTOCOL_VERSION;
use quorate_ethereum_commands::init::EthereumArgs;
use quorate_protocol::Rules;
use quorate_protocol::command;
use quorate_protocol::rules::{FIRST_PROTOCOL, chain_of};
use quorate_protocol::wire::{DissentPolicy, LedgerAsset, SilencePolicy};
use quorate_protocol::words::weak_threshold;
use quorate_review::start_warning;

use super::print_rules;
use super::start::{self, Access};
use crate::chains::{Chain, NetworkArgs, Place, confirm_threshold};
use crate::failure::{Failure, Outcome};
use crate::notices;
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate rules init --cluster bridge --threshold 4 --members members/ -o genesis.rules \\
    --protocol latest
A cluster without a chain only issues decision certificates:
  quorate rules init --cluster oracle --threshold 4 --members members/ -o genesis.rules \\
    --protocol latest --chain none
For a cluster that pays on Ethereum, the member records must contain chain keys. In the second
example, the trustees vote on numbers that are passed to one contract:
  quorate rules init --cluster bridge --threshold 4 --members members/ -o genesis.rules \\
    --protocol latest --chain-id 11155111 --endpoint https://rpc.example.org/KEY
  quorate rules init --cluster prices --threshold 4 --members members/ -o genesis.rules \\
    --protocol latest --chain-id 11155111 --endpoint https://rpc.example.org/KEY \\
    --contract 0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed --function 'updatePrice(uint256)'
For a cluster that pays on Bitcoin, the member records must contain chain keys too:
  quorate rules init --cluster bridge --threshold 4 --members members/ -o genesis.rules \\
    --chain bitcoin --network signet --endpoint https://rpc.example.org/KEY
The same on Cosmos and Solana:
    --chain cosmos --network cosmoshub --endpoint https://rpc.example.org/KEY
    --chain solana --network devnet --endpoint https://rpc.example.org/KEY";

/// Create the genesis rules from the member records, and print the cluster id
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
#[command(group = ArgGroup::new("remote_chain").args(["chain_id", "network"]))]
#[command(mut_arg("call_gas", |it| it.requires("chain_id")))]
pub(super) struct InitArgs {
    /// The cluster's name, as in the member records: 1 to 63 characters from a-z 0-9 -
    #[arg(long, value_name = "NAME")]
    cluster: String,

    /// The threshold t: the number of equal votes that decide a ballot, from 1 to the number of
    /// members
    #[arg(short, long, value_name = "T")]
    threshold: u32,

    /// Member records, or directories that contain them
    #[arg(long, value_name = "FILE|DIR", required = true, num_args = 1..)]
    members: Vec<PathBuf>,

    /// The file to write the rules to. An existing file is never overwritten
    #[arg(short, long, value_name = "FILE")]
    output: PathBuf,

    #[command(flatten)]
    policy: PolicyArgs,

    #[command(flatten)]
    ledger: LedgerArgs,

    #[command(flatten)]
    network: NetworkArgs,

    /// An endpoint with which the network is checked. On Ethereum and Bitcoin, `none` skips the check
    #[arg(long, value_name = "URL|none", requires = "remote_chain")]
    endpoint: Option<String>,

    /// On Bitcoin, the root, which is a confirmed deposit to the account. The account's address does not
    /// depend on it [default: the trustees name the root later, with `rules propose`]
    #[arg(long, value_name = "TXID:VOUT", value_parser = parse_coin)]
    start: Option<OutPoint>,

    #[command(flatten)]
    ethereum: EthereumArgs,
}

/// The policies of a genesis, with the defaults of the protocol.
#[derive(Clone, Debug, Args)]
pub(crate) struct PolicyArgs {
    /// What happens when one value has t votes and a trustee has voted for another value
    #[arg(long, value_enum, default_value_t = Dissent::Abort)]
    pub(crate) dissent: Dissent,

    /// What happens to a trustee that misses votes until its reputation falls below 0.3
    #[arg(long, value_enum, default_value_t = Silence::Mark)]
    pub(crate) silence: Silence,

    /// Milliseconds from the vote that starts a ballot to its deadline
    #[arg(long, value_name = "MS", default_value_t = 300_000)]
    pub(crate) vote_timeout_ms: u64,

    /// Milliseconds between reaching the threshold and reserving a nonce. A dissenting vote can
    /// still stop the ballot during this time
    #[arg(long, value_name = "MS", default_value_t = 100)]
    pub(crate) settle_window_ms: u64,

    /// The largest allowed difference between two clocks, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 30_000)]
    pub(crate) clock_skew_ms: u64,

    /// The protocol version that the cluster starts with. `latest` is recommended [default:
    /// compatible, or latest if `setup invite` asks for the terms]
    #[arg(long, value_enum)]
    pub(crate) protocol: Option<Protocol>,
}

impl PolicyArgs {
    /// Says what a cluster misses that starts with the oldest protocol, unless the user chose that.
    pub(crate) fn note_old_protocol(&self, out: Out) {
        if self.protocol.is_none() {
            out.note(format!(
                "note: this cluster starts with protocol {FIRST_PROTOCOL}, so that earlier releases \
                 can read its genesis. Until every trustee has started its node, it takes no \
                 requests, and a change of its rules is not protected against a forking store. To \
                 avoid that, create the cluster with --protocol latest"
            ));
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Protocol {
    /// This release's newest version applies from the start. Nodes and verifiers from before
    /// protocol 9 cannot read the genesis
    Latest,
    /// The genesis names no version. The cluster upgrades when every trustee has started its node
    Compatible,
}

impl Protocol {
    /// The version that the genesis names.
    pub(crate) fn named(self) -> Option<u32> {
        (self == Self::Latest).then_some(PROTOCOL_VERSION)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Dissent {
    /// The ballot is aborted. The dissenter is banned if t is above N/2
    Abort,
    /// The ballot continues without the dissenting vote. The dissenter is still banned if t is
    /// above N/2
    Outvote,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Silence {
    /// The missed votes are recorded and lower its reputation, but it is not banned
    Mark,
    /// The trustee is banned
    Ban,
}

impl From<Dissent> for DissentPolicy {
    fn from(dissent: Dissent) -> Self {
        match dissent {
            Dissent::Abort => Self::Abort,
            Dissent::Outvote => Self::Outvote,
        }
    }
}

impl From<Silence> for SilencePolicy {
    fn from(silence: Silence) -> Self {
        match silence {
            Silence::Mark => Self::Mark,
            Silence::Ban => Self::Ban,
        }
    }
}

/// Where the embedded ledger pays.
#[derive(Clone, Debug, Args)]
#[group(conflicts_with_all = ["chain_id", "network"])]
struct LedgerArgs {
    /// The paying account on the embedded ledger
    #[arg(long, value_name = "NAME", default_value = "quorate")]
    account: String,

    /// The destination of decided values on the embedded ledger
    #[arg(
        long,
        value_name = "NAME",
        default_value = "",
        hide_default_value = true
    )]
    destination: String,

    /// The nonce of the first submission to the embedded ledger
    #[arg(long, value_name = "N", default_value_t = 0)]
    first_nonce: u64,

    /// Give the account on the embedded ledger an asset with this opening balance, such as
    /// "1000000.00 USD". The asset gets as many decimals as are written. Repeat it for more assets
    #[arg(long, value_name = "BALANCE", value_parser = asset)]
    asset: Vec<LedgerAsset>,
}

fn asset(text: &str) -> Result<LedgerAsset, &'static str> {
    let form =
        "give a number without thousands separators and a symbol, such as \"1000000.00 USD\"";
    let (number, symbol) = text.trim().split_once(' ').ok_or(form)?;
    let (whole, part) = number.split_once('.').unwrap_or((number, ""));
    let balance: u128 = format!("{whole}{part}").parse().map_err(|_| form)?;
    Ok(LedgerAsset {
        symbol: symbol.trim().to_uppercase(),
        decimals: part.len() as u32,
        balance: balance.to_string(),
    })
}

pub(super) async fn init(args: InitArgs, out: Out) -> Outcome {
    let records = records(&args.members)?;
    let place = args.network.place()?;
    let place = place.unwrap_or(Place(Chain::Ledger, String::new()));
    let params = params(&args, &place, &records, out).await?;
    let invalid = |error: &dyn std::fmt::Display| {
        let chain = place.0.curve().map(|_| place.0.flag());
        let request = command!(
            "quorate certs request --chain {} --cluster {} --node-id ID",
            chain,
            args.cluster
        );
        Failure::usage(format!("the rules were not created: {error}")).hint(format!(
            "check that each trustee created its member record with {request}"
        ))
    };
    let rules = preview(&params, &records).map_err(|error| invalid(&error))?;
    let access = Access {
        config: None,
        rpc_url: args.endpoint.clone(),
        files: args.network.files.clone(),
    };
    if args.start.is_some()
        && let Some(warning) = start::check(&access, &rules).await?
    {
        out.note(format!("warning: {warning}"));
    }
    confirm_threshold(&rules, args.network.yes, out)?;
    let rules = init_rules(&params, &records, &args.output).map_err(|error| invalid(&error))?;
    print_rules(out, &rules);
    notices::warn(out, rules.chain());
    let weak = weak_threshold(rules.threshold(), rules.total());
    for warning in weak.into_iter().chain(start_warning(&rules)) {
        out.note(format!("warning: {warning}"));
    }
    if rules.first_protocol() == FIRST_PROTOCOL {
        args.policy.note_old_protocol(out);
    }
    let minutes = rules.vote_timeout_ms() / 60_000;
    if minutes >= 60 {
        out.note(format!(
            "warning: a node that loses its disk cannot vote for at least as long as the vote \
             timeout, which is {} h {} min, because it no longer knows how it has voted",
            minutes / 60,
            minutes % 60
        ));
    }
    let accept = command!(
        "quorate rules accept {} --cluster-id {} --config FILE",
        args.output,
        rules.cluster_id()
    );
    let output = args.output.display();
    out.line(format!(
        "written to {output}. Next, every trustee compares the cluster id with the others, and \
         runs this with its node's configuration:\n  {}",
        accept.line()
    ));
    Ok(())
}

/// The genesis that would be written.
fn preview(params: &GenesisParams, records: &[PathBuf]) -> anyhow::Result<Rules> {
    let members = records.iter().map(|it| read_member(it).map(|it| it.0));
    let document = make_genesis(params, members.collect::<Result<_, _>>()?)?;
    Ok(Rules::genesis(&document, CHAINS, &Ed25519Verifier)?)
}

/// Lists the member records that were named, including those in the named directories.
fn records(members: &[PathBuf]) -> Outcome<Vec<PathBuf>> {
    let mut records = Vec::new();
    for path in members {
        if path.is_dir() {
            records.extend(member_files(path).map_err(Failure::usage)?);
        } else {
            records.push(path.clone());
        }
    }
    Ok(records)
}

async fn params(
    args: &InitArgs,
    place: &Place,
    records: &[PathBuf],
    out: Out,
) -> Outcome<GenesisParams> {
    let (policy, ledger) = (&args.policy, &args.ledger);
    let mut params = GenesisParams::new(&args.cluster, args.threshold);
    params.dissent = policy.dissent.into();
    params.silence = policy.silence.into();
    params.vote_timeout_ms = policy.vote_timeout_ms;
    params.settle_window_ms = policy.settle_window_ms;
    params.clock_skew_ms = policy.clock_skew_ms;
    params.first_protocol = policy.protocol.and_then(Protocol::named).unwrap_or(0);
    if let Some(it) = place.lacks_network() {
        let why = format!("{} is missing. Give {}", it.network_flag, it.networks);
        return Err(Failure::usage(why));
    }
    place.0.check_flags(&[
        ("--start", args.start.is_some()),
        ("--contract", args.ethereum.contract.is_some()),
        ("--asset", !ledger.asset.is_empty()),
    ])?;
    let url = || match (&args.endpoint, &args.network.chain_id) {
        (None, Some(_)) => Err(Failure::usage("--chain-id needs --endpoint <URL|none>")),
        (url, _) => Ok(url.as_deref().unwrap_or("none").into()),
    };
    let size = (args.threshold, records.len());
    params.chain = args.network.target(place, size, url, out).await?;
    params
        .chain
        .start
        .extend(args.start.map(|it| it.to_string()));
    args.ethereum.apply(&mut params.chain)?;
    if place.0.profile().is_some() {
        return Ok(params);
    }
    if let Some(owner) = records.iter().find(|record| is_owner(record)) {
        let message = format!(
            "{} contains a chain key, so this cluster pays on a public chain, but no \
             --chain-id was given, and no --network",
            owner.display()
        );
        return Err(Failure::usage(message).hint(
            "add --chain-id <N> --endpoint <URL>. The chain id is 1 for Ethereum mainnet and \
             11155111 for Sepolia. For Bitcoin, Cosmos or Solana, add --chain <CHAIN> --network <NAME> --endpoint <URL>. For any \
             other cluster, create the records without `--chain ethereum`",
        ));
    }
    params.chain.account.clone_from(&ledger.account);
    params.chain.destination.clone_from(&ledger.destination);
    params.chain.first_nonce = ledger.first_nonce;
    params.chain.ledger_assets.clone_from(&ledger.asset);
    // A mistake in these flags must not be blamed on the member records.
    let read = chain_of(&params.chain, CHAINS).map(|it| it.read(&params.chain));
    read.transpose()
        .map_err(|why| Failure::usage(format!("the rules were not created: {why}")))?;
    Ok(params)
}

fn is_owner(record: &Path) -> bool {
    read_member(record).is_ok_and(|(_, member)| member.chain_key.is_some())
}
