//! `quorate doctor` finds problems with nodes and their environment, and says how to fix them.

use std::path::PathBuf;

use clap::Args;

use crate::doctor::{Findings, machine, nodes, watchers};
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

    #[command(flatten)]
    operator: OperatorArgs,
}

pub(crate) async fn run(mut args: DoctorArgs, out: Out) -> Outcome {
    let mut findings = Findings::default();
    if let Some(config) = &args.config {
        machine::examine(config, &mut findings).await;
        watchers::examine(config, &mut findings).await;
    }
    let remote = &args.operator.remote;
    let named = args.operator.all || !remote.nodes.is_empty() || remote.endpoint.is_some();
    if named || args.config.is_none() {
        args.operator.all |= !named;
        nodes::examine(args.operator.targets()?, &mut findings).await;
    }
    findings.report(out, args.verbose)
}
