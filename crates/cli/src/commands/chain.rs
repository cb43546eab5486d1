//! `quorate chain check`: whether a chain, and the account on it, are as a node needs them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, Subcommand};
use quorate_chain::ethereum::{Finding, check_chain};
use quorate_node::run::rules::configured_rules;
use quorate_node::{Config, with_wallet};
use quorate_protocol::Rules;

use crate::doctor::Findings;
use crate::failure::{Failure, Outcome};
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate chain check --config alice.toml
  quorate chain check --config alice.toml && echo fit for money

Tries everything that a payment needs:
  - each endpoint, the kind of network, and the age of the latest block
  - the last final block, its state, and how many blocks one log query may cover
  - the account's owners, threshold, guard, modules and fallback handler, and the contracts under it
  - a simulated first payment to a new address, and whether the signed gas is enough for it
  - the fee, this node's gas wallet, and whether the endpoint takes such a transaction
It costs no gas and needs no running node. The exit code is 1 if a payment would not go through.";

/// Look at the chain that a cluster pays on
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ChainArgs {
    #[command(subcommand)]
    command: ChainCommand,
}

#[derive(Debug, Subcommand)]
enum ChainCommand {
    /// Check endpoints, chain and account, a line for each thing
    #[command(after_help = EXAMPLES)]
    Check {
        /// The node's configuration: its rules and endpoints are used
        #[arg(short, long, value_name = "FILE")]
        config: PathBuf,
    },
}

pub(crate) async fn run(args: ChainArgs, out: Out) -> Outcome {
    let ChainCommand::Check { config } = args.command;
    let (config, rules) = paying(&config)?;
    let options = with_wallet(&config, &rules).await.map_err(Failure::usage)?;
    let found = check_chain(&options).await.map_err(Failure::usage)?;
    findings(found).report(out, true)
}

/// What a check of the chain found, in the form in which `doctor` prints.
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

/// A node's configuration, and its rules, where they pay on Ethereum.
///
/// # Errors
/// When one of them cannot be read, or the cluster pays otherwise.
pub(super) fn paying(path: &Path) -> Outcome<(Config, Arc<Rules>)> {
    let config = Config::load(Some(path), &[]).map_err(|error| {
        Failure::usage(error).hint("`quorate run --print-default-config` explains every key")
    })?;
    let rules = configured_rules(&config).map_err(Failure::usage)?;
    if rules.safe().is_none() {
        return Err(Failure::usage(
            "this cluster pays on its embedded ledger, and has no account on Ethereum",
        ));
    }
    Ok((config, rules))
}
