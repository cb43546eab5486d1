//! `quorate cluster move`: a trustee's part of moving the log to another store.

use clap::{Args, Subcommand};
use quorate_protocol::state::StoreKind;
use quorate_wire::v1::{MoveLogRequest, MoveLogResponse};
use serde_json::json;

use crate::failure::Outcome;
use crate::operator::{Operator, OperatorArgs};
use crate::output::Out;
use crate::remote::Target;
use crate::rounds::each;

const EXAMPLES: &str = "\
Examples:
  quorate cluster move --to pbft             the part of the current context's trustee
  quorate cluster move --to etcd --all       of every trustee whose operator certificate is held here

When t trustees have named the same store, all nodes change to it at one segment, without a restart.
For etcd every node must have been started with the same storage.etcd_endpoints and etcd_prefix. To
take a wish back, name the store in use.";

/// Change what keeps the cluster's log
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ClusterArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Say that the log move to another store; t who say so move it
    #[command(after_help = EXAMPLES)]
    Move {
        /// embedded, etcd or pbft
        #[arg(long, value_name = "STORE")]
        to: StoreKind,

        #[command(flatten)]
        operator: OperatorArgs,
    },
}

pub(crate) async fn run(args: ClusterArgs, out: Out) -> Outcome {
    let Command::Move { to, operator } = args.command;
    let act = async |target: &Target| {
        Operator::connect(target)?
            .move_log(MoveLogRequest {
                coordinator: to.to_string(),
            })
            .await
    };
    let round = each(operator.targets()?, act).await;
    let moved = round.good().any(|answer| answer.coordinator == to.name());
    out.json_pretty(&json!({ "moved": moved, "nodes": round.json("MoveLogResponse") }));
    let shown = round.shown_until(|answer| answer.coordinator == to.name(), out, told);
    if moved {
        out.line(format!(
            "set storage.coordinator = \"{to}\" on every node before the old store goes"
        ));
    }
    shown
}

fn told(answer: &MoveLogResponse) -> String {
    let MoveLogResponse {
        coordinator,
        agreed,
        threshold,
        last_segment,
        pause_ms,
    } = answer;
    let moved = format!("the log has moved to {coordinator} after segment {last_segment}");
    match pause_ms {
        _ if !agreed.is_empty() => format!(
            "said so; {} of {threshold} agree: {}",
            agreed.len(),
            agreed.join(", ")
        ),
        _ if *last_segment == 0 => format!("{coordinator} keeps the log"),
        Some(ms) => format!("{moved}; it paused for {ms} ms"),
        None => format!("{moved}, and has not gone on there yet: `quorate info` says why"),
    }
}
