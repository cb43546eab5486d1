//! The command line of `quorate chain recover`. URLs and key URIs are taken as text, because clap
//! would repeat an invalid one with its secrets.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use quorate_bitcoin_commands::{OutPoint, parse_coin};
use quorate_protocol::{ClusterId, NodeId};

use crate::commands::run::parse_setting;

const EXAMPLES: &str = "\
Examples:
  quorate chain recover plan --config alice.toml --to ADDRESS --token TOKEN
  quorate chain recover sign recovery.plan --config bob.toml --output bob.plan
  quorate chain recover send alice.plan bob.plan --config alice.toml

Without a node's configuration:
  quorate chain recover plan --cluster-id ID --rules cluster.rules --rpc-url URL --to ADDRESS
  quorate chain recover sign recovery.plan --cluster-id ID --chain-key bob-chain.key
  quorate chain recover send recovery.plan --cluster-id ID --rpc-url URL --wallet-key gas.key

On Bitcoin and Cosmos, the account pays the fee, so no wallet is needed:
  quorate chain recover plan --config alice.toml --to ADDRESS --epoch 2 --set chain.fee_rate=20
  quorate chain recover plan --config alice.toml --to ADDRESS --coin TXID:0 --coin TXID:1

On Solana, a plan names its t signers, and only the wallet that has made it can send it:
  quorate chain recover plan --config alice.toml --to ADDRESS --signers alice,bob,carol

A recovery bypasses all votes, pauses and limits, and pending payments can survive it. Stop the
nodes first. docs/recover/money.md has the whole procedure.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct RecoverArgs {
    #[command(subcommand)]
    pub(super) step: Step,
}

#[derive(Debug, Subcommand)]
pub(super) enum Step {
    /// Read the account's balances, and write a plan that moves them. This needs no chain key
    #[command(after_help = EXAMPLES)]
    Plan(PlanArgs),
    /// Review a plan, and sign it with your chain key. Only pruned Bitcoin coins need an endpoint
    #[command(after_help = EXAMPLES)]
    Sign(SignArgs),
    /// Send a plan that t trustees have signed, and report what remains. It is safe to repeat
    #[command(after_help = EXAMPLES)]
    Send(SendArgs),
}

#[derive(Clone, Debug, Args)]
pub(super) struct ClusterArgs {
    /// A node's configuration file, which gives the cluster id, the rules, the endpoints and the keys
    #[arg(short, long, value_name = "FILE")]
    pub(super) config: Option<PathBuf>,

    /// Use the configuration of this account, if the trustee runs several
    #[arg(long, value_name = "NAME")]
    pub(super) account: Option<String>,

    /// The cluster id from your own records, as 64 hexadecimal digits
    #[arg(long, value_name = "HEX", env = "QUORATE_CLUSTER_ID")]
    pub(super) cluster_id: Option<ClusterId>,

    /// An endpoint of the chain, instead of the configured ones
    #[arg(long, value_name = "URL")]
    pub(super) rpc_url: Option<String>,

    /// On Bitcoin, the cookie file of that endpoint
    #[arg(long, value_name = "FILE")]
    pub(super) rpc_cookie_path: Option<String>,

    /// On Cosmos, the id that an upgrade has given the chain. Take it from the chain's announcement
    #[arg(long, value_name = "ID")]
    pub(super) new_chain_id: Option<String>,

    /// Set a configuration key, such as chain.max_fee_gwei=300. Repeat the flag for more keys
    #[arg(long, value_name = "SECTION.KEY=VALUE", value_parser = parse_setting)]
    pub(super) set: Vec<(String, String)>,
}

#[derive(Debug, Args)]
pub(super) struct PlanArgs {
    /// The address that gets everything
    #[arg(long, value_name = "ADDRESS")]
    pub(super) to: String,

    /// The symbol or address of a token to move beside the native asset. Repeat the flag for every token
    /// [default: those of your address book and of all handovers]
    #[arg(long, value_name = "ASSET", value_delimiter = ',')]
    pub(super) token: Vec<String>,

    /// On Bitcoin, move only this coin, and search for no others. Repeat the flag for every coin
    #[arg(long, value_name = "TXID:VOUT", value_delimiter = ',', value_parser = parse_coin)]
    pub(super) coin: Vec<OutPoint>,

    /// On Solana, the t trustees that will sign
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    pub(super) signers: Vec<NodeId>,

    /// On Solana, the wallet that will send the plan: a key file or a key's URI [default: the gas wallet]
    #[arg(long, value_name = "KEY")]
    pub(super) wallet_key: Option<String>,

    /// The epoch whose members sign [default: the latest one whose keys control the account]
    #[arg(long, value_name = "NUMBER")]
    pub(super) epoch: Option<u64>,

    /// A rules file [default: the configured file, and those in the node's data directory]
    #[arg(long, value_name = "FILE", required_unless_present_any = ["config", "account"])]
    pub(super) rules: Option<PathBuf>,

    /// The file to write, which must not exist
    #[arg(short, long, value_name = "FILE", default_value = "recovery.plan")]
    pub(super) output: PathBuf,

    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
}

#[derive(Debug, Args)]
pub(super) struct SignArgs {
    /// The plan
    #[arg(value_name = "FILE")]
    pub(super) file: PathBuf,

    /// Your chain key: a key file, a keystore, or a pkcs11:, awskms: or azurekv: URI
    #[arg(long, value_name = "KEY")]
    pub(super) chain_key: Option<String>,

    /// A file whose first line is the password of that keystore
    #[arg(long, value_name = "FILE", requires = "chain_key")]
    pub(super) chain_password_file: Option<PathBuf>,

    /// Where to write the signed plan [default: the same file]
    #[arg(short, long, value_name = "FILE")]
    pub(super) output: Option<PathBuf>,

    /// Do not ask for confirmation
    #[arg(long, short)]
    pub(super) yes: bool,

    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
}

#[derive(Debug, Args)]
pub(super) struct SendArgs {
    /// The signed plan, or several copies of it that different trustees have signed
    #[arg(value_name = "FILE", required = true)]
    pub(super) files: Vec<PathBuf>,

    /// A rules file with later epochs, whose addresses are searched too [default: the node's files]
    #[arg(long, value_name = "FILE")]
    pub(super) rules: Option<PathBuf>,

    /// Any wallet that can pay the fees: a key file, a keystore, or a key's URI
    #[arg(long, value_name = "KEY")]
    pub(super) wallet_key: Option<String>,

    /// A file whose first line is the password of that keystore
    #[arg(long, value_name = "FILE", requires = "wallet_key")]
    pub(super) wallet_password_file: Option<PathBuf>,

    #[command(flatten)]
    pub(super) cluster: ClusterArgs,
}
