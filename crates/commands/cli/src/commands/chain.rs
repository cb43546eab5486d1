//! `quorate chain check` tests whether a node's endpoints, the network and the paying
//! account can process a payment. `quorate chain repair` recovers from broken finality, and
//! `quorate chain recover` empties the account.

mod dismiss;
mod recover;
mod repair;

use std::path::Path;
use std::sync::Arc;

use clap::{Args, Subcommand};
use quorate_chain::Finding;
use quorate_console::configs::{self, ConfigFlags, ReadingFlags};
use quorate_node::run::rules::configured_rules;
use quorate_node::{Config, with_wallet};
use quorate_protocol::Rules;

use crate::chains::{creation_step, failure, needs_verified_creation};
use crate::doctor::Findings;
use crate::failure::{Failure, Outcome};
use crate::notices;
use crate::output::Out;
use crate::scope::Scope;

const EXAMPLES: &str = "\
Examples:
  quorate chain check --config alice.toml
  quorate chain check --config alice.toml --all-accounts && echo ready for payments

The command tests everything that a payment needs. On Ethereum, that is:
  - each endpoint, the kind of network, and the age of the latest block
  - the last final block, its state, and how many blocks one log query may cover
  - the account's owners, threshold, guard, modules and fallback handler, and its contracts
  - a simulated first payment to a new address, and whether the signed gas is enough for it
  - the fee, this node's gas wallet, and whether the endpoint accepts such a transaction
On Bitcoin, it tests each endpoint, its network and its blocks, the root and the fee.
On Cosmos and Solana, it tests each endpoint, the account, a simulated payment and the fee.
It costs nothing and needs no running node. The exit code is 1 if a payment would not go through.";

/// Check the chain that a cluster pays on, or create, repair or empty the paying account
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
        #[command(flatten)]
        config: ReadingFlags,

        /// Check each of the trustee's accounts that pays on a chain
        #[arg(long, conflicts_with = "account")]
        all_accounts: bool,
    },
    /// On Solana, create the account and its token accounts. It is safe to repeat
    #[command(after_help = "Example:\n  quorate chain create --config alice.toml --token MINT")]
    Create {
        #[command(flatten)]
        config: ConfigFlags,

        /// The mint of a token for which the account should take deposits. May be repeated
        #[arg(long, value_name = "MINT", value_delimiter = ',')]
        token: Vec<String>,
    },
    /// Let payments go on after the chain has undone final blocks
    Repair(repair::RepairArgs),
    /// Move the account's assets to one address, with t chain keys and no running node
    Recover(Box<recover::RecoverArgs>),
    /// Stop reporting money that stays at an old address
    Dismiss(Box<dismiss::DismissArgs>),
}

impl ChainArgs {
    pub(crate) fn scope(&self) -> Scope {
        match self.command {
            ChainCommand::Check { .. } => Scope::AllAccounts,
            ChainCommand::Create { .. } | ChainCommand::Repair(_) | ChainCommand::Dismiss(_) => {
                Scope::OneAccount
            }
            ChainCommand::Recover(_) => Scope::NoAccount,
        }
    }
}

pub(crate) async fn run(args: ChainArgs, out: Out) -> Outcome {
    let config = match args.command {
        ChainCommand::Check {
            config,
            all_accounts,
        } => {
            if all_accounts || !config.accounts_to_cover()?.is_empty() {
                return check_all(&config.config.map_or_else(configs::first, Ok)?, out).await;
            }
            config.only(out)?
        }
        ChainCommand::Create { config, token } => {
            return create(&config.path()?, &token, out).await;
        }
        ChainCommand::Dismiss(args) => return dismiss::run(*args, out).await,
        ChainCommand::Repair(args) => return Box::pin(repair::run(args, out)).await,
        ChainCommand::Recover(args) => return Box::pin(recover::run(*args, out)).await,
    };
    let (config, rules) = configured(&config)?;
    let found = check(&config, &rules).await?;
    findings(found).report(out, true)
}

async fn check_all(config: &Path, out: Out) -> Outcome {
    let mut all = Vec::new();
    for (name, path) in configs::all(config) {
        let found = async {
            let (config, rules) = configured(&path)?;
            if config.chain.provider(&rules).network().is_none() {
                return Ok(vec![Finding::new(
                    "account",
                    Ok("it is on no network".into()),
                )]);
            }
            check(&config, &rules).await
        };
        let failed = |why: Failure| vec![Finding::new("configuration", Err(why.message().into()))];
        for mut it in Box::pin(found).await.unwrap_or_else(failed) {
            it.what.extend(name.iter().map(|name| format!(" ({name})")));
            all.push(it);
        }
    }
    findings(all).report(out, true)
}

async fn create(path: &Path, tokens: &[String], out: Out) -> Outcome {
    let (config, rules) = configured(path)?;
    if !needs_verified_creation(&rules) {
        let message = format!(
            "this command creates no account {}",
            rules.settlement().place()
        );
        let hint = creation_step(&rules, path)
            .map_or("the account needs no creation".into(), |step| {
                format!("run {step}")
            });
        return Err(Failure::usage(message).hint(hint));
    }
    let format = quorate_chains::payment_format(Some(&rules));
    let token = |it: &String| {
        format
            .token(it)
            .map_err(|why| Failure::usage(format!("--token {it:?}: {why}")))
    };
    let tokens = tokens.iter().map(token).collect::<Outcome<Vec<_>>>()?;
    let setup = with_wallet(&config, &rules).await.map_err(Failure::usage)?;
    out.note("Creating what is missing, and waiting until it is final.");
    let starts = config.chain.provider(&rules).starts().map_err(failure)?;
    let created = starts.create(setup, &tokens).await.map_err(failure)?;
    let mut found = check(&config, &rules).await?;
    // No address for deposits is shown unless the account is verified.
    if found
        .iter()
        .any(|it| it.what == "account" && (it.is.is_ok() || it.is_warning))
    {
        found.extend(created);
    }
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
    let place = rules.settlement().place();
    let why = format!("this cluster pays {place}, and has no account on a network");
    let network = config.chain.provider(rules).network();
    let found = network.ok_or_else(|| Failure::usage(why))?.check(setup);
    let mut found = found.await.map_err(Failure::usage)?;
    if let Some(notice) = notices::of_config(config, rules) {
        found.push(Finding::warning("notice", notice.to_string()));
    }
    Ok(found)
}

fn load(path: &Path) -> Outcome<Config> {
    Config::load(Some(path), &[]).map_err(Failure::bad_config)
}
