//! `quorate status` shows the requests and the ballot of one transaction: its approvals, its votes
//! and its outcome. Without an id, it shows the whole trustee.

mod checklist;
mod next;
mod trustee;

use std::path::PathBuf;

use clap::Args;
use quorate_console::proofs::save_proof;
use quorate_console::prospects;
use quorate_console::tries::TryArg;
use quorate_invoice::{Finding, Status};
use quorate_protocol::TxId;
use quorate_wire::v1::{Ballot, BallotState, GetPaymentResponse};
use serde_json::{Value, json};
use tonic::Code;

use super::requests::{payments_json, print_request};
use crate::accounts::{proof_file, read_each};
use crate::args::OptionalTxArg;
use crate::client::Client;
use crate::failure::Outcome;
use crate::freshness;
use crate::output::{Out, message_json, print_advice, print_ballot};
use crate::remote::RemoteArgs;
use crate::repeats::{Failed, with_markers};

const EXAMPLES: &str = "\
Examples:
  quorate status                                    every account, and the next step
  quorate status tx_001
  quorate status --tx-id tx_001 --json | jq .state
  quorate status tx_001 --node node1,node5          compare two nodes
  quorate status tx_001 --save-certificate tx_001.proof

Without an id, whatever cannot be read is shown as unknown. In JSON it is null, and `unread` says
why. The exit code is 3 if the node of an account does not answer.

The last lines say whether the id will be paid. In JSON, `outcome.prospect.kind` is PAID, UNDER_WAY,
OPEN, NOT_NOW, NEVER or UNKNOWN. Refund a payment only if `outcome.prospect.refund` is SAFE.

The JSON field `outcome.status` says what has become of the payment, and `state` is that of one
ballot. If a request needed several tries, that ballot is the deciding or else the latest one. While
a request has no ballot, `state` is UNSPECIFIED.

After a failure or an abort, `failure` is PROVEN, OBSERVED or UNPROVEN, and `advice` says how the
payment may be repeated. `undone_ms` is set if the chain has undone the confirmed payment.";

/// Show every account and the next step, or how one transaction stands
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES, mut_arg("timeout", shorter_without_an_id))]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    tx: OptionalTxArg,

    /// Also save the decision certificate or the abort proof to this file, for `quorate verify`
    #[arg(long, value_name = "FILE", requires = "OptionalTxArg")]
    save_certificate: Option<PathBuf>,

    #[command(flatten)]
    remote: RemoteArgs,
}

/// One account that hangs must not hold up the overview of the others.
fn shorter_without_an_id(timeout: clap::Arg) -> clap::Arg {
    let with_id = ["tx", "tx_id"].map(|it| (it, clap::builder::ArgPredicate::IsPresent, "30"));
    timeout
        .default_value("5")
        .default_value_ifs(with_id)
        .hide_default_value(true)
        .help("Seconds to wait for an answer [default: 30, or 5 without an id]")
}

pub(crate) async fn run(args: StatusArgs, out: Out) -> Outcome {
    let Some(tx_id) = args.tx.tx_id() else {
        return Box::pin(trustee::run(&args.remote, out)).await;
    };
    let read = read_each(&args.remote, out, async |remote| {
        show(&args, &tx_id, remote, out).await
    });
    freshness::with_warnings(&args.remote, out, Box::pin(read)).await
}

/// Prints the prospect, without repeating what the requests or the ballot above it wait for.
fn print_prospect(
    out: Out,
    known: &GetPaymentResponse,
    ballot: Option<&Ballot>,
    account: Option<&str>,
) {
    let Some(mut outcome) = known.outcome.clone() else {
        return;
    };
    let of_requests = known.payments.iter().map(|payment| &payment.waits_for);
    let mut shown = of_requests.chain(ballot.map(|ballot| &ballot.reason));
    if let Some(prospect) = &mut outcome.prospect
        && shown.any(|cause| *cause == prospect.waits_for)
    {
        prospect.waits_for.clear();
    }
    prospects::print(out, &outcome, account);
}

async fn show(args: &StatusArgs, tx_id: &str, remote: &RemoteArgs, out: Out) -> Outcome {
    let targets = remote.targets()?;
    let mut found = Vec::new();
    for target in &targets {
        let client = Client::connect(target)?;
        let (ballot, mut known) = fetch(&client, tx_id, out).await?;
        if let Some(outcome) = &mut known.outcome {
            client.check_other_accounts(outcome).await;
        }
        if targets.len() > 1 {
            out.line(out.bold(format!("according to {}:", target.name)));
        }
        for payment in &known.payments {
            print_request(out, payment, &known.ballots);
            if payment.undone_ms > 0
                && ballot
                    .as_ref()
                    .is_none_or(|it| it.tx_id != payment.ballot_id)
            {
                print_advice(out, &payment.advice);
            }
        }
        if let Some(outcome) = &known.outcome
            && outcome.prospect.is_none()
            && !outcome.ended
            && Status::named(&outcome.status) == Status::Declined
        {
            out.line(
                "Trustees can change their answers until it expires, so it can still be paid.",
            );
        }
        if let Some(ballot) = &ballot {
            print_ballot(out, ballot, client.account());
            if ballot.state() == BallotState::Failed
                && let Err(failure) = print_sequel(&client, tx_id, out).await
            {
                out.note(format!(
                    "warning: later attempts could not be read: {failure}"
                ));
            }
        }
        print_prospect(out, &known, ballot.as_ref(), client.account());
        let ballot = ballot.unwrap_or_else(|| Ballot {
            tx_id: tx_id.to_owned(),
            ..Ballot::default()
        });
        let mut json = message_json("Ballot", &ballot);
        json["requests"] = payments_json(&known.payments);
        json["outcome"] = json!(
            known
                .outcome
                .map(|outcome| message_json("PaymentOutcome", &outcome))
        );
        found.push((target.name.clone(), json));
    }
    // One node's answer is the ballot itself, so that `.state` works.
    match found.as_slice() {
        [(_, ballot)] => out.json_pretty(ballot),
        several => {
            let nodes: Vec<Value> = several
                .iter()
                .map(|(node, ballot)| json!({ "node": node, "ballot": ballot }))
                .collect();
            out.json_pretty(&json!({ "nodes": nodes }));
        }
    }
    if let (Some(file), Some(target)) = (&args.save_certificate, targets.first()) {
        let client = Client::connect(target)?;
        let proofs = TryArg::default()
            .subject(tx_id)?
            .proofs(&client, false)
            .await?;
        let file = proof_file(file, &client, tx_id, out).await?;
        let saved = save_proof(tx_id, &proofs.all, &file, client.account())?;
        out.line(format!("{saved} saved to {}", file.display()));
    }
    Ok(())
}

/// Names the attempt that repeats a failed payment, so that nobody pays it under a third id.
/// The node's own advice names such an attempt only once it is submitted.
async fn print_sequel(client: &Client, tx_id: &str, out: Out) -> Outcome {
    if let Some(rules) = with_markers(client).await?
        && let Ok(tx_id) = TxId::new(tx_id)
        && let Some(failed) = Failed::find(client, &rules, &tx_id).await?
        && let Some(sequel) = failed.sequel(client).await?
        && !matches!(sequel.status, Status::Submitted | Status::Confirmed)
    {
        out.line(sequel.advice);
    }
    Ok(())
}

/// Returns the ballot to show, if there is one, and the requests of the id with their ballots.
async fn fetch(
    client: &Client,
    tx_id: &str,
    out: Out,
) -> Outcome<(Option<Ballot>, GetPaymentResponse)> {
    let own = match client.status(tx_id).await {
        Err(failure) if failure.code() != Some(Code::NotFound) => return Err(failure),
        own => own,
    };
    let mut known = match client.get_compared_payment(tx_id).await {
        Ok(known) => known,
        // An older node has no requests.
        Err(failure) if matches!(failure.code(), Some(Code::NotFound | Code::Unimplemented)) => {
            GetPaymentResponse::default()
        }
        Err(failure) if own.is_err() => return Err(failure),
        Err(failure) => {
            out.note(format!(
                "warning: the requests could not be read, so a later try may be missing: {failure}"
            ));
            GetPaymentResponse::default()
        }
    };
    // Only requests are printed with their warnings.
    for voted in known
        .payments
        .extract_if(.., |payment| payment.request.is_none())
    {
        for flag in voted.warnings.iter().filter(|warning| {
            matches!(
                Finding::of(&warning.reason),
                Some(Finding::NotOnChain | Finding::LogsUnread | Finding::GivenUp)
            )
        }) {
            out.note(format!("warning: {} ({})", flag.message, flag.reason));
        }
    }
    let Some(first) = known.payments.first() else {
        return Ok((Some(own?), known));
    };
    // Showing an aborted first try would suggest that nothing was paid. The id of a later try
    // still shows that very try.
    let deciding_id = known.outcome.as_ref().map(|outcome| &outcome.ballot_id);
    let deciding = known
        .ballots
        .iter()
        .find(|ballot| Some(&ballot.tx_id) == deciding_id);
    let shown = deciding
        .or(known.ballots.last())
        .filter(|_| first.tx_id == tx_id);
    Ok((shown.cloned().or(own.ok()), known))
}
