//! `quorate rules init` creates the genesis rules from the trustees' member records. The digest of
//! the genesis rules is the cluster id.

use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use quorate_chain::ChainError;
use quorate_chain::ethereum::{Endpoint, check_network, network_name, unsupported};
use quorate_crypto::genesis::{GenesisParams, init_rules};
use quorate_crypto::member::{member_files, read_member};
use quorate_protocol::evm::{ChainAddress, Safe};
use quorate_protocol::rules::CALL_GAS;
use quorate_protocol::wire::{
    ChainKind, ChainTarget, DissentPolicy, PayloadEncoding, SilencePolicy,
};
use quorate_protocol::words::weak_threshold;

use super::print_rules;
use crate::calls::payee;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate rules init --cluster bridge --threshold 4 --members members/ -o genesis.rules
A cluster without a chain only issues decision certificates:
  quorate rules init --cluster oracle --threshold 4 --members members/ -o genesis.rules --chain none
For a cluster that pays on Ethereum, the member records must contain chain keys. In the second
example, the trustees vote on numbers that are passed to one contract:
  quorate rules init --cluster bridge --threshold 4 --members members/ -o genesis.rules \\
    --chain-id 11155111 --endpoint https://rpc.example.org/KEY
  quorate rules init --cluster prices --threshold 4 --members members/ -o genesis.rules \\
    --chain-id 11155111 --endpoint https://rpc.example.org/KEY \\
    --contract 0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed --function 'updatePrice(uint256)'";

/// Create the genesis rules from the member records, and print the cluster id
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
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

    /// What happens with a decided value [default: ethereum with --chain-id, otherwise ledger]
    #[arg(long, value_enum, requires_if("ethereum", "chain_id"))]
    chain: Option<Chain>,

    #[command(flatten)]
    policy: PolicyArgs,

    #[command(flatten)]
    ledger: LedgerArgs,

    #[command(flatten)]
    ethereum: EthereumArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Chain {
    /// It is paid on the embedded ledger, a file for development that all nodes must share
    Ledger,
    /// It is paid from a Safe that the trustees own
    Ethereum,
    /// Nothing is paid. A ballot is CONFIRMED when it has its decision certificate
    None,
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
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Dissent {
    /// The ballot is aborted. The dissenter is banned if t is above N/2
    Abort,
    /// The ballot continues without the dissenting vote. The dissenter is still banned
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

    /// The depth at which a block of the embedded ledger counts as final. 1 means the latest block
    /// [default: 1]
    #[arg(long, value_name = "N")]
    confirmations: Option<u32>,
}

/// Where the trustees pay on Ethereum, and what.
#[derive(Clone, Debug, Args)]
#[command(next_help_heading = "Payments and calls, on Ethereum")]
struct EthereumArgs {
    /// The chain id: 1 for Ethereum mainnet, 11155111 for Sepolia, 31337 for anvil
    #[arg(
        long,
        value_name = "N",
        requires = "endpoint",
        conflicts_with_all = ["account", "destination", "first_nonce", "confirmations"]
    )]
    chain_id: Option<u64>,

    /// An endpoint of that chain. It is used to check that the network is supported, and to
    /// simulate a first payment. `none` skips these checks
    #[arg(long, value_name = "URL|none", requires = "chain_id")]
    endpoint: Option<String>,

    /// CA certificates for that endpoint, if the system does not already trust its CA
    #[arg(long, value_name = "FILE", env = "QUORATE_RPC_CA_PATH")]
    rpc_ca_path: Option<PathBuf>,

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
    contract: Option<String>,

    /// The contract function that receives the number. Its one parameter must be uint64, uint128,
    /// uint256 or int256
    #[arg(long, value_name = "NAME(TYPE)", requires = "contract")]
    function: Option<String>,
}

impl EthereumArgs {
    fn target(&self, chain_id: u64) -> Outcome<ChainTarget> {
        let (encoding, destination) = match &self.contract {
            None => (PayloadEncoding::EvmCall, String::new()),
            Some(contract) => (PayloadEncoding::EvmTemplate, payee(contract)?.to_lower()),
        };
        Ok(ChainTarget {
            kind: ChainKind::Ethereum.into(),
            chain_id: chain_id.to_string(),
            encoding: encoding.into(),
            destination,
            function: self.function.clone().unwrap_or_default(),
            call_gas: self.call_gas,
            ..ChainTarget::default()
        })
    }
}

/// Checks that payments can be made on this network. Money that is sent to an account
/// which cannot be created is lost.
pub(crate) async fn check_payments(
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

pub(super) async fn init(args: InitArgs, out: Out) -> Outcome {
    let records = records(&args.members)?;
    let params = params(&args, &records)?;
    let invalid = |error: &dyn std::fmt::Display| {
        Failure::usage(format!("the rules were not created: {error}")).hint(format!(
            "check that each trustee created its member record with `quorate certs request{}`, \
             and with this cluster's name",
            match args.ethereum.chain_id {
                Some(_) => " --chain ethereum",
                None => "",
            }
        ))
    };
    // Values that no rules can have are refused below, with their own message.
    let threshold = args.threshold as usize;
    let is_valid =
        (1..=records.len()).contains(&threshold) && CALL_GAS.contains(&args.ethereum.call_gas);
    if let Some(chain_id) = args.ethereum.chain_id.filter(|_| is_valid) {
        let given = &args.ethereum;
        let endpoint = (
            given.endpoint.as_deref().unwrap_or_default(),
            given.rpc_ca_path.as_deref(),
        );
        check_payments(endpoint, chain_id, given.call_gas, threshold, out).await?;
    }
    let rules = init_rules(&params, &records, &args.output).map_err(|error| invalid(&error))?;
    print_rules(out, &rules);
    if let Some(warning) = weak_threshold(rules.threshold(), rules.total()) {
        out.note(format!("warning: {warning}"));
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
    let output = args.output.display();
    out.line(format!(
        "written to {output}. Next, every trustee compares the cluster id with the others, and \
         runs:\n  \
         quorate rules accept {output} --cluster-id {} --config <its config.toml>",
        rules.cluster_id()
    ));
    Ok(())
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

fn params(args: &InitArgs, records: &[PathBuf]) -> Outcome<GenesisParams> {
    let (policy, ledger) = (&args.policy, &args.ledger);
    let mut params = GenesisParams::new(&args.cluster, args.threshold);
    params.dissent = policy.dissent.into();
    params.silence = policy.silence.into();
    params.vote_timeout_ms = policy.vote_timeout_ms;
    params.settle_window_ms = policy.settle_window_ms;
    params.clock_skew_ms = policy.clock_skew_ms;
    if let Some(chain_id) = args.ethereum.chain_id {
        if args.chain.is_some_and(|chain| chain != Chain::Ethereum) {
            return Err(
                Failure::usage("--chain-id applies only to --chain ethereum")
                    .hint("remove either --chain or --chain-id"),
            );
        }
        params.chain = args.ethereum.target(chain_id)?;
        return Ok(params);
    }
    if let Some(owner) = records.iter().find(|record| is_owner(record)) {
        let message = format!(
            "{} contains a chain key, so this cluster pays on Ethereum, but no --chain-id was \
             given",
            owner.display()
        );
        return Err(Failure::usage(message).hint(
            "add --chain-id <N> --endpoint <URL>. The chain id is 1 for Ethereum mainnet and \
             11155111 for Sepolia. For any other cluster, create the records without `--chain \
             ethereum`",
        ));
    }
    params.chain.account.clone_from(&ledger.account);
    params.chain.destination.clone_from(&ledger.destination);
    params.chain.first_nonce = ledger.first_nonce;
    params.chain.confirmations = ledger.confirmations.unwrap_or(1);
    if args.chain == Some(Chain::None) {
        if ledger.confirmations.is_some() {
            return Err(
                Failure::usage("--confirmations does not apply to --chain none")
                    .hint("remove --confirmations"),
            );
        }
        params.chain.set_kind(ChainKind::None);
        (params.chain.chain_id, params.chain.confirmations) = ("none".into(), 0);
    }
    Ok(params)
}

fn is_owner(record: &Path) -> bool {
    read_member(record).is_ok_and(|(_, member)| member.chain_address.is_some())
}
