//! `quorate watch` streams the events of the replicated log as they happen.

use clap::Args;
use quorate_protocol::ballot::is_final;
use quorate_wire::v1::board_event::Event;
use quorate_wire::v1::{BoardEvent, WatchRequest};
use serde_json::json;
use tokio_stream::StreamExt;

use crate::args::OptionalTxArg;
use crate::client::Client;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{
    Out, event_line, is_closed, message_json, message_json_as, message_line, print_advice,
};
use crate::remote::RemoteArgs;

const EXAMPLES: &str = "\
Examples:
  quorate watch                           everything from now on
  quorate watch tx_001                    one transaction, from its first event on
  quorate watch --from 1 --json           the whole replicated log, one JSON object per line
  quorate watch tx_001 --until-final      exit when the ballot ends

Unless you name a transaction, the command also shows messages that other operators send to this
node with `quorate send`. With --json, each message is an object with the single field
\"message\".

The command runs until you press Ctrl-C, regardless of --timeout. If nobody has voted on the
named transaction yet, it waits.";

/// Show the events of the replicated log as they happen
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct WatchArgs {
    #[command(flatten)]
    tx: OptionalTxArg,

    /// Start at this revision of the replicated log
    #[arg(
        long,
        value_name = "REV",
        default_value_t = 0,
        hide_default_value = true
    )]
    from: u64,

    /// Exit when the transaction is CONFIRMED, FAILED, aborted or expired
    #[arg(long)]
    until_final: bool,

    #[command(flatten)]
    remote: RemoteArgs,
}

pub(crate) async fn run(args: WatchArgs, out: Out) -> Outcome {
    let tx_id = args.tx.tx_id();
    if args.until_final && tx_id.is_none() {
        return Err(Failure::usage("--until-final needs a transaction")
            .hint("give a transaction id, as in `quorate watch tx_001 --until-final`"));
    }
    let target = args.remote.target()?;
    let request = WatchRequest {
        tx_id: tx_id.unwrap_or_default(),
        from_revision: args.from,
        past_only: false,
    };
    let client = Client::connect(&target)?;
    let encoding = client.encoding().await?;
    let mut events = client.watch(request).await?;
    while let Some(answer) = events.next().await {
        let answer =
            answer.map_err(|status| Failure::from_status(&status, &target.context.endpoint))?;
        if let Some(message) = &answer.message {
            out.line(message_line(out, message));
            out.json(&json!({ "message": message_json("MessageReceived", message) }));
        }
        if is_closed() {
            return Ok(());
        }
        let Some(event) = answer.event else { continue };
        out.line(event_line(out, encoding, &event));
        out.json(&message_json_as(encoding, "BoardEvent", &event));
        if is_closed() {
            return Ok(());
        }
        if args.until_final && is_end(&event) {
            // The event may be an old one, whose result the chain has undone since.
            if !out.is_json()
                && let Ok(ballot) = client.status(&event.tx_id).await
            {
                print_advice(out, &ballot.advice, client.account());
            }
            return Ok(());
        }
    }
    // The stream only ends when the node stops.
    Err(Failure::new(
        Exit::Unavailable,
        format!("{} closed the event stream", target.name),
    )
    .hint("run the command again with --from set to the last revision shown plus one"))
}

fn is_end(event: &BoardEvent) -> bool {
    match &event.event {
        Some(Event::StateChanged(change)) => is_final(change.to()),
        Some(Event::Expired(_)) => true,
        _ => false,
    }
}
