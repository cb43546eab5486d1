//! `quorate drain` shuts a node down gracefully, in the same way as SIGTERM.

use clap::Args;
use quorate_console::configs;
use quorate_wire::v1::DrainRequest;
use serde_json::json;

use crate::client::Client;
use crate::failure::Outcome;
use crate::operator::OperatorArgs;
use crate::output::Out;
use crate::remote::Target;
use crate::rounds::each;

const EXAMPLES: &str = "\
Examples:
  quorate drain --node node2
  quorate drain --all              stop every node that you have an operator certificate for

The node stops accepting new requests, answers the requests that are waiting, and exits within
30 s. This command does not restart the node, but its service manager may.";

/// Shut a node down gracefully
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct DrainArgs {
    #[command(flatten)]
    operator: OperatorArgs,
}

pub(crate) async fn run(args: DrainArgs, out: Out) -> Outcome {
    let act = async |target: &Target| Client::connect(target)?.drain(DrainRequest {}).await;
    let targets = args.operator.targets()?;
    if let Some(Target { context, .. }) = targets.first() {
        configs::name_others(context.account.as_ref(), context.account_names(), out);
    }
    let round = each(targets, act).await;
    out.json_pretty(&json!({ "nodes": round.json("DrainResponse") }));
    round.shown(out, |answer| {
        format!(
            "is draining, and will exit within {} s",
            answer.within_ms / 1000
        )
    })
}
