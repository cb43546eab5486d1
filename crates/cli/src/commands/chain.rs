//! `quorate chain check`: whether a chain, and the account on it, are as a node needs them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, Subcommand};
use quorate_chain::ethereum::check_chain;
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

Looks at the endpoints, the last final block, and the account there: its owners, threshold, guard,
modules and fallback handler, and the contracts that it rests on. A node approves payments only while
all of that holds. Then at what payments need to go: the fee, and this node's gas wallet. Ends with 1
if something is wrong.";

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
    let found = check_chain(&options).await;
    let mut findings = Findings::default();
    for finding in found.map_err(Failure::usage)? {
        match finding.is {
            Ok(is) => findings.good("chain", finding.what, is),
            Err(wrong) => findings.bad("chain", (finding.what, wrong), ""),
        }
    }
    findings.report(out, true)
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
