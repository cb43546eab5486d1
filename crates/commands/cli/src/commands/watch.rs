//! `quorate watch` streams the events of the replicated log as they happen.

use clap::Args;
use futures_util::future::join_all;
use quorate_console::prospects;
use quorate_protocol::ballot::is_final;
use quorate_protocol::command;
use quorate_wire::v1::board_event::Event;
use quorate_wire::v1::{BoardEvent, RequestState, WatchRequest};
use serde_json::json;
use tokio::sync::watch;
use tokio_stream::StreamExt;

use crate::accounts::{AccountsArgs, Results};
use crate::args::OptionalTxArg;
use crate::client::Client;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{
    Out, event_line, is_closed, message_json, message_json_as, message_line, print_advice,
};
use crate::remote::{RemoteArgs, Target};
use crate::scope::Scope;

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
named transaction yet, it waits.

--until-final follows one ballot. If a later try or request decides the id instead, the last lines
say whether it will be paid. With --json, that is an object with the single field \"outcome\".

If the command covers several accounts, each line and each JSON object names its account.";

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

impl WatchArgs {
    /// Each account counts its own revisions, so only the first means the same on all of them.
    pub(crate) fn scope(&self) -> Scope {
        Scope::all_unless(self.from > 1)
    }
}

pub(crate) async fn run(args: WatchArgs, out: Out) -> Outcome {
    let tx_id = args.tx.tx_id();
    if args.until_final && tx_id.is_none() {
        return Err(Failure::usage("--until-final needs a transaction")
            .hint("give a transaction id, as in `quorate watch tx_001 --until-final`"));
    }
    let nodes = AccountsArgs::from(args.remote.clone());
    if args.scope() == Scope::AllAccounts && nodes.covers_all() {
        return follow_all(&args, &nodes.targets(out).await?, out).await;
    }
    follow(&args, &args.remote.target()?, None, out).await
}

/// Follows every account. An account that fails is named at once, and the others go on.
async fn follow_all(args: &WatchArgs, targets: &[Target], out: Out) -> Outcome {
    let is_ending = watch::Sender::new(false);
    let follow_one = async |target: &Target| {
        let outcome = tokio::select! {
            outcome = follow(args, target, target.account(), out) => outcome,
            outcome = until_needless(args, target, is_ending.subscribe(), out) => outcome,
        };
        if let Err(failure) = &outcome {
            out.line(format!("{} is not watched: {failure}", target.name));
            out.json(&json!({ "account": target.account(), "error": failure.to_json() }));
        }
        // A failure counts too, because the awaited ballot may be on the account that has failed.
        if args.until_final || is_closed() {
            is_ending.send_replace(true);
        }
        outcome
    };
    let outcomes = join_all(targets.iter().map(|target| Box::pin(follow_one(target)))).await;
    let mut results = Results::new(true);
    for (target, outcome) in targets.iter().zip(outcomes) {
        if let Err(failure) = outcome {
            results.fail(target.account(), failure);
        }
    }
    results.outcome()
}

/// Returns when the watch has ended on another account, unless this account has the ballot too.
/// An id that was aborted on one account may still be paid on another.
async fn until_needless(
    args: &WatchArgs,
    target: &Target,
    mut is_ending: watch::Receiver<bool>,
    out: Out,
) -> Outcome {
    is_ending
        .wait_for(|is_ending| *is_ending)
        .await
        .map_err(Failure::failed)?;
    if is_closed() {
        return Ok(());
    }
    let tx_id = args.tx.tx_id().unwrap_or_default();
    let client = Client::connect(target)?;
    match client.status(&tx_id).await {
        Ok(_) => std::future::pending().await,
        Err(failure) if failure.is_absence() => warn_of_open_request(&client, &tx_id, out).await,
        Err(failure) => Err(failure),
    }
}

/// An open request is named but not awaited, because it may be a duplicate that nobody approves.
async fn warn_of_open_request(client: &Client, tx_id: &str, out: Out) -> Outcome {
    match client.get_compared_payment(tx_id).await {
        Ok(known) if known.payments.iter().any(quorate_review::is_open) => {
            out.note(format!(
                "warning: {tx_id} also has an open request on another account, which could pay it \
                 too: see {}",
                command!(on client.account(), "quorate status {}", tx_id)
            ));
            Ok(())
        }
        Err(failure) if !failure.is_absence() => Err(failure),
        _ => Ok(()),
    }
}

/// Prints the events of one account. `label` is its name, if several accounts share the output.
async fn follow(args: &WatchArgs, target: &Target, label: Option<&str>, out: Out) -> Outcome {
    let request = WatchRequest {
        tx_id: args.tx.tx_id().unwrap_or_default(),
        from_revision: args.from,
        past_only: false,
    };
    let client = Client::connect(target)?;
    let encoding = client.encoding().await?;
    let mut events = client.watch(request).await?;
    while let Some(answer) = events.next().await {
        let answer = answer.map_err(|status| {
            Failure::from_status_on(&status, &target.context.endpoint, target.account())
        });
        let answer = match answer {
            Err(failure) if failure.reason() == Some("SHUTTING_DOWN") => {
                let stopping = failure.reworded(format!("{} is stopping", target.name));
                return Err(stopping.hint(how_to_continue(label)));
            }
            answer => answer?,
        };
        if let Some(message) = &answer.message {
            out.stream_entry(
                label,
                message_line(out, message),
                json!({ "message": message_json("MessageReceived", message) }),
            );
        }
        if is_closed() {
            return Ok(());
        }
        let Some(event) = answer.event else { continue };
        out.stream_entry(
            label,
            event_line(out, encoding, &event),
            message_json_as(encoding, "BoardEvent", &event),
        );
        if is_closed() {
            return Ok(());
        }
        if args.until_final && ends_request_unpaid(&event) {
            explain_wait(&client, &event.tx_id, out).await;
        }
        if args.until_final && is_end(&event) {
            print_outcome(&client, &event.tx_id, label, out).await;
            return Ok(());
        }
    }
    // The stream only ends when the node stops.
    Err(Failure::new(
        Exit::Unavailable,
        format!("{} closed the event stream", target.name),
    )
    .hint(how_to_continue(label)))
}

fn how_to_continue(label: Option<&str>) -> String {
    match label {
        Some(account) => format!(
            "run the command again with --account {account}, and with --from set to that \
             account's last revision shown plus one"
        ),
        None => "run the command again with --from set to the last revision shown plus one".into(),
    }
}

/// Says what has become of the id after one of its ballots has ended. The chain may have undone that
/// ballot's result since, and a later try or a corrected request may pay instead of it.
async fn print_outcome(client: &Client, ballot_id: &str, label: Option<&str>, out: Out) {
    let Ok(status) = client.status_with_outcome(ballot_id).await else {
        return;
    };
    if let Some(ballot) = &status.ballot {
        print_advice(out, &ballot.advice);
    }
    let Some(outcome) = &status.outcome else {
        return;
    };
    if outcome.ballot_id == ballot_id {
        // Scripts read the last line as the result, and here the event is that result.
        return;
    }
    out.stream_entry(
        label,
        format!("This ballot does not decide {}.", outcome.tx_id),
        json!({ "outcome": message_json("PaymentOutcome", outcome) }),
    );
    prospects::print(out, outcome, client.account());
}

/// Says why the watch goes on after its request has ended. The event may be an old one, so the node
/// is asked whether the id has had another request or a ballot since.
async fn explain_wait(client: &Client, tx_id: &str, out: Out) {
    let Ok(known) = client.get_payment(tx_id).await else {
        return;
    };
    if !known.ballots.is_empty() || known.payments.iter().any(quorate_review::is_open) {
        return;
    }
    let place = client
        .account()
        .map_or(String::new(), |name| format!(" on the account {name}"));
    out.note(format!(
        "the request {tx_id}{place} has ended without a ballot. This command still waits for one, \
         which only a new request or a direct vote can open. Press Ctrl-C to stop waiting"
    ));
}

fn ends_request_unpaid(event: &BoardEvent) -> bool {
    let Some(Event::RequestChanged(changed)) = &event.event else {
        return false;
    };
    changed.request.as_ref().is_some_and(|request| {
        matches!(
            request.state(),
            RequestState::Cancelled | RequestState::Expired
        )
    })
}

fn is_end(event: &BoardEvent) -> bool {
    match &event.event {
        Some(Event::StateChanged(change)) => is_final(change.to()),
        Some(Event::Expired(_)) => true,
        _ => false,
    }
}
