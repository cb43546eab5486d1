//! `quorate demo` runs nine scenarios on local clusters and checks the result of each.

use std::path::PathBuf;

use clap::Args;

use crate::demo;
use crate::failure::Outcome;
use crate::output::Out;

const EXAMPLES: &str = "\
Examples:
  quorate demo
  quorate demo --scenario 2                  run only the double-vote scenario
  quorate demo --scenario 9                  pay a spreadsheet of invoices, and stop a theft
  quorate demo --keep proofs/                save the certificates and the evidence
  quorate demo --json | jq .holds

Each scenario starts five real nodes with their own keys, TLS certificates and mutual TLS
connections. Their files are in a temporary directory that is removed afterwards. The exit code
is 0 only if every check passes.";

/// Run nine scenarios on a cluster of five trustees, and check each result
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub struct DemoArgs {
    /// Run only this scenario (can be repeated)
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=9))]
    scenario: Vec<u8>,

    /// Save the decision certificates, abort proofs and evidence in this directory
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,

    /// Log level of the nodes; they log to standard error
    #[arg(
        long,
        value_name = "LEVEL",
        env = "RUST_LOG",
        default_value = "off",
        hide_default_value = true
    )]
    log_level: String,
}

pub(crate) async fn run(args: DemoArgs, out: Out) -> Outcome {
    let run = demo::run(&args.scenario, args.keep.as_deref(), &args.log_level, out);
    Box::pin(run).await
}
