//! `quorate doctor` finds problems with nodes and their environment, and says how to fix them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;

use crate::account_files;
use crate::doctor::{Findings, accounts, machine, nodes, watchers};
use crate::failure::Outcome;
use crate::operator::OperatorArgs;
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate doctor                              check every node you have an operator certificate for
  quorate doctor --config config.toml         check one node, on its own machine
  quorate doctor --config config.toml --all   do both
  quorate doctor --json | jq '.findings[] | select(.level != \"good\")'

Without --config, the command asks each running node whether it is ready, and compares the
nodes' clocks, versions and rules. This needs operator certificates.

With --config, it checks one node's keys, TLS certificate and host names, ports, directories,
stores and peers. The node does not have to be running.

The command changes nothing. The exit code is 1 if any finding is `bad`.";

/// Find problems with nodes, and say how to fix them
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct DoctorArgs {
    /// Check the node of this configuration file, on its own machine. Running nodes are then asked
    /// only if you also give --all, --node or --endpoint
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Also show the checks that passed
    #[arg(short, long)]
    verbose: bool,

    /// Check every account. With --config, give the first account's configuration. Running nodes are
    /// asked on every account anyway, unless --account names one
    #[arg(long, conflicts_with = "account")]
    all_accounts: bool,

    #[command(flatten)]
    operator: OperatorArgs,
}

pub(crate) async fn run(mut args: DoctorArgs, out: Out) -> Outcome {
    let mut findings = Findings::default();
    let configs = match &args.config {
        Some(first) if args.all_accounts => account_files::configs(first)?,
        config => Vec::from_iter(config.clone().map(|it| (None, it))),
    };
    for (account, config) in configs {
        let before = findings.0.len();
        machine::examine(&config, &mut findings).await;
        watchers::examine(&config, &mut findings).await;
        accounts::label(&mut findings.0[before..], account.as_ref());
    }
    let remote = &args.operator.remote;
    let named = args.operator.all || !remote.nodes.is_empty() || remote.endpoint.is_some();
    if named || args.config.is_none() {
        args.operator.all |= !named;
        let trustees = args.operator.nodes()?;
        let mut by_account = BTreeMap::<_, Vec<_>>::new();
        for target in args.operator.remote.on_every_account(trustees.clone())? {
            by_account
                .entry(target.context.account.clone())
                .or_default()
                .push(target);
        }
        for (account, targets) in by_account {
            let before = findings.0.len();
            nodes::examine(targets, &mut findings).await;
            accounts::label(&mut findings.0[before..], account.as_ref());
        }
        accounts::compare(&trustees, &mut findings).await;
    }
    findings.report(out, args.verbose)
}
