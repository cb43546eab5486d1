//! `quorate cluster move` records that a trustee wants to move the replicated log to another store.
//! The log moves once t trustees have asked for the same store.

use clap::{Args, Subcommand};
use quorate_protocol::state::StoreKind;
use quorate_wire::v1::{MoveLogRequest, MoveLogResponse};
use serde_json::json;

use crate::client::Client;
use crate::failure::Outcome;
use crate::operator::OperatorArgs;
use crate::output::Out;
use crate::remote::Target;
use crate::rounds::each;

const EXAMPLES: &str = "\
Examples:
  quorate cluster move --to pbft          ask as the trustee of the current context
  quorate cluster move --to etcd --all    ask at every node you have an operator certificate for

When t trustees have asked for the same store, all nodes switch to it at the same segment,
without a restart. To move to etcd, every node must have been started with the same
storage.etcd_endpoints and storage.etcd_prefix. To withdraw your request, ask for the store that
is in use now.";

/// Change the store that holds the cluster's replicated log
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct ClusterArgs {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Ask to move the replicated log to another store. It moves when t trustees have asked
    #[command(after_help = EXAMPLES)]
    Move {
        /// The store to move to: embedded, etcd or pbft
        #[arg(long, value_name = "STORE")]
        to: StoreKind,

        #[command(flatten)]
        operator: OperatorArgs,
    },
}

pub(crate) async fn run(args: ClusterArgs, out: Out) -> Outcome {
    let Command::Move { to, operator } = args.command;
    let act = async |target: &Target| {
        Client::connect(target)?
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
            "set storage.coordinator = \"{to}\" on every node before you shut down the old store"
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
    let moved =
        format!("the replicated log has moved to {coordinator} after segment {last_segment}");
    match pause_ms {
        _ if !agreed.is_empty() => format!(
            "request recorded; {} of {threshold} agree: {}",
            agreed.len(),
            agreed.join(", ")
        ),
        _ if *last_segment == 0 => format!("the replicated log is stored in {coordinator}"),
        Some(ms) => format!("{moved}; it paused for {ms} ms"),
        None => format!("{moved}, but has not resumed there yet. `quorate info` shows why"),
    }
}
