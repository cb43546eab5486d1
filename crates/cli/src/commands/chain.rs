//! `quorate chain check` tests whether a node's endpoints, the network and the paying
//! account can process a payment. `quorate chain repair` recovers from broken finality, and
//! `quorate chain recover` empties the account.

mod recover;
mod repair;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, Subcommand};
use quorate_chain::Finding;
use quorate_node::run::rules::configured_rules;
use quorate_node::{Config, with_wallet};
use quorate_protocol::Rules;

use crate::doctor::Findings;
use crate::failure::{Failure, Outcome};
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate chain check --config alice.toml
  quorate chain check --config alice.toml && echo ready for payments

The command tests everything that a payment needs. On Ethereum, that is:
  - each endpoint, the kind of network, and the age of the latest block
  - the last final block, its state, and how many blocks one log query may cover
  - the account's owners, threshold, guard, modules and fallback handler, and its contracts
  - a simulated first payment to a new address, and whether the signed gas is enough for it
  - the fee, this node's gas wallet, and whether the endpoint accepts such a transaction
On Bitcoin, it tests each endpoint, its network and its blocks, the root and the fee.
It costs nothing and needs no running node. The exit code is 1 if a payment would not go through.";

/// Check the chain that a cluster pays on, or repair or empty the paying account
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ChainArgs {
    #[command(subcommand)]
    command: ChainCommand,
}

#[derive(Debug, Subcommand)]
enum ChainCommand {
    /// Check the endpoints, the chain and the account, and print one line for each check
    #[command(after_help = EXAMPLES)]
    Check {
        /// The node's configuration file, which gives the rules and the endpoints
        #[arg(short, long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Let payments go on after the chain has undone final blocks
    Repair(repair::RepairArgs),
    /// Move the account's assets to one address, with t chain keys and no running node
    Recover(Box<recover::RecoverArgs>),
}

pub(crate) async fn run(args: ChainArgs, out: Out) -> Outcome {
    let config = match args.command {
        ChainCommand::Check { config } => config,
        ChainCommand::Repair(args) => return repair::run(args, out).await,
        ChainCommand::Recover(args) => return Box::pin(recover::run(*args, out)).await,
    };
    let (config, rules) = configured(&config)?;
    let found = check(&config, &rules).await?;
    findings(found).report(out, true)
}

/// Converts the results of a chain check to the form that `doctor` prints.
pub(super) fn findings(found: Vec<Finding>) -> Findings {
    let mut findings = Findings::default();
    for finding in found {
        match finding.is {
            Ok(is) => findings.good("chain", finding.what, is),
            Err(why) if finding.is_warning => findings.warn("chain", (finding.what, why), ""),
            Err(why) => findings.bad("chain", (finding.what, why), ""),
        }
    }
    findings
}

/// Loads a node's configuration and its rules.
pub(crate) fn configured(path: &Path) -> Outcome<(Config, Arc<Rules>)> {
    let config = load(path)?;
    let rules = configured_rules(&config).map_err(Failure::usage)?;
    Ok((config, rules))
}

/// Tests everything that a payment needs.
pub(super) async fn check(config: &Config, rules: &Arc<Rules>) -> Outcome<Vec<Finding>> {
    let setup = with_wallet(config, rules).await.map_err(Failure::usage)?;
    let found = config.chain.provider(rules).check(setup).await;
    found.map_err(Failure::usage)
}

fn load(path: &Path) -> Outcome<Config> {
    Config::load(Some(path), &[]).map_err(Failure::bad_config)
}
