//! Ends `quorate rules evict` with the thief's requests and with what is left to do.

use quorate_protocol::command;
use quorate_wire::v1::{GetPolicyRequest, ListPaymentsRequest, Payment, PaymentScope};
use serde_json::{Value, json};

use super::EvictArgs;
use super::payments::user_id;
use super::removal::{Removal, Stage};
use crate::accounts::Results;
use crate::client::Client;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{Out, Tone};

/// A thief can make thousands of requests, which would push the next steps off the screen.
const MOST_SHOWN: usize = 20;

pub(super) async fn end(args: &EvictArgs, all: &[Removal<'_>], out: Out) -> Outcome {
    let mut results = Results::new(true);
    let mut is_paused = false;
    for removal in all {
        let result = match &removal.stage {
            Stage::Done(epoch) => done(args, removal, *epoch, out).await,
            Stage::Failed(failure) => Err(failure.clone()),
            Stage::Waiting(stage, text) => Ok(json!({ "stage": stage, "waits_for": text })),
        };
        is_paused |= result.as_ref().is_ok_and(|json| json["paused"] == true);
        results.add(removal.target.context.account.as_deref(), result);
        if let Stage::Waiting(_, text) = &removal.stage {
            let why = format!("the keys of {} are still valid: {text}", args.trustee);
            let failure =
                Failure::new(Exit::Deadline, why).hint("stay paused, and repeat the command");
            results.fail(removal.target.account(), failure);
        }
    }
    if all
        .iter()
        .all(|removal| matches!(removal.stage, Stage::Done(_)))
    {
        warn_of_unused_give_ups(args, all, out);
        print_next_steps(args, all, is_paused, out);
    }
    results.end(out)
}

async fn done(args: &EvictArgs, removal: &Removal<'_>, epoch: u64, out: Out) -> Outcome<Value> {
    let trustee = &args.trustee;
    let payments = removal.choices.report(&removal.node, out).await?;
    let requests = requests_of(&removal.node, trustee.as_str()).await?;
    if !requests.is_empty() {
        removal.node.announce(out).await?;
        let mut table = out.table(&[&format!("requested by {trustee}"), "value"]);
        for payment in requests.iter().take(MOST_SHOWN) {
            let cells = [&payment.tx_id, &payment.description];
            table.add_row(cells.map(|text| out.cell(Tone::Warn, text)));
        }
        out.line(table);
        out.line(format!(
            "The thief may have made the open requests of {trustee}, of which there are {}. No rule \
             approves them, and every review warns of them. None was given up, because a real \
             invoice may have the same id. {} lists them all.",
            requests.len(),
            command!(on removal.target.account(), "quorate inbox --all")
        ));
    }
    let is_paused = removal
        .node
        .get_policy(GetPolicyRequest {})
        .await?
        .paused
        .is_some();
    let ids = Vec::from_iter(requests.iter().map(|payment| &payment.tx_id));
    Ok(
        json!({ "stage": "done", "epoch": epoch, "paused": is_paused, "requests": ids, "payments": payments }),
    )
}

async fn requests_of(node: &Client, trustee: &str) -> Outcome<Vec<Payment>> {
    let mut request = ListPaymentsRequest {
        scope: PaymentScope::Open.into(),
        ..ListPaymentsRequest::default()
    };
    let mut found = Vec::new();
    loop {
        let page = node.list_payments(request.clone()).await?;
        found.extend(page.payments.into_iter().filter(|payment| {
            let request = payment.request.as_ref();
            request.is_some_and(|request| request.requested_by == trustee)
        }));
        if page.next_page_token.is_empty() {
            return Ok(found);
        }
        request.page_token = page.next_page_token;
    }
}

/// An operator must not believe that a payment was stopped when it was not waiting.
fn warn_of_unused_give_ups(args: &EvictArgs, all: &[Removal<'_>], out: Out) {
    let mut unused = Vec::from_iter(
        all.iter()
            .flat_map(|removal| removal.choices.unused_give_ups()),
    );
    let everywhere = unused.clone();
    // Each account has the ids of the flags, and only one of them can have the payment.
    unused.retain(|id| {
        let is_flag = args.give_up.iter().any(|given| user_id(given) == **id);
        !is_flag || everywhere.iter().filter(|other| *other == id).count() == all.len()
    });
    unused.sort();
    unused.dedup();
    for id in unused {
        out.note(format!(
            "warning: this command has not given {id} up, because the handover did not wait for it. \
             Before you resume, check {}",
            command!("quorate status {}", id)
        ));
    }
}

fn print_next_steps(args: &EvictArgs, all: &[Removal<'_>], is_paused: bool, out: Out) {
    let trustee = &args.trustee;
    if let [one] = all
        && let Some(account) = one.target.account()
    {
        return out.line(format!(
            "{trustee} is removed only from the account {account}. Resume nowhere before {} has \
             ended on all accounts.",
            command!("quorate rules evict {}", trustee)
        ));
    }
    let resume = match all {
        [one] => command!(on one.target.account(), "quorate resume"),
        _ => command!("quorate resume --all-accounts"),
    };
    out.line(match is_paused {
        true => {
            format!("{trustee} is removed, and you stay paused. When you are ready, run {resume}.")
        }
        false => format!("{trustee} is removed, and you are not paused."),
    });
    out.line(format!(
        "Nodes now refuse {trustee}. Also end its access to etcd and PostgreSQL, if you share them. \
         If {trustee} was the founder, the thief has the cluster CA, so follow \"Take over from the \
         founder\" in docs/operate/certificates.md."
    ));
}
