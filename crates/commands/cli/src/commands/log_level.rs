//! `quorate log-level` changes the level of a running node's log output.

use clap::Args;
use quorate_wire::v1::SetLogLevelRequest;
use serde_json::json;

use crate::client::Client;
use crate::failure::Outcome;
use crate::operator::OperatorArgs;
use crate::output::Out;
use crate::remote::Target;
use crate::rounds::each;

const EXAMPLES: &str = "\
Examples:
  quorate log-level debug
  quorate log-level info,quorate_node=debug --all

The new level applies until the node restarts, or until SIGHUP makes it read its configuration
again.";

/// Change the log level of a running node
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct LogLevelArgs {
    /// error, warn, info, debug, trace or off, or filter directives such as info,quorate_node=debug
    #[arg(value_name = "LEVEL")]
    level: String,

    #[command(flatten)]
    operator: OperatorArgs,
}

pub(crate) async fn run(args: LogLevelArgs, out: Out) -> Outcome {
    let act = async |target: &Target| {
        let level = args.level.clone();
        let request = SetLogLevelRequest { level };
        Client::connect(target)?.set_log_level(request).await
    };
    let round = each(args.operator.targets()?, act).await;
    out.json_pretty(&json!({ "nodes": round.json("SetLogLevelResponse") }));
    round.shown(out, |answer| {
        format!(
            "the log level is now {} (it was {})",
            answer.level, answer.previous
        )
    })
}
