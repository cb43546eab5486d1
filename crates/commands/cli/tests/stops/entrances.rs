//! Asks Bob's nodes about each payment through `status`, the page, the Rust SDK and the SQL view, and
//! reads what they have sent to his webhook.

use quorate_wire::v1::{ProspectKind, StatusRequest};
use rusqlite::{Connection, OpenFlags};
use serde_json::Value;

use super::answers::Answer;
use super::caller::Caller;
use super::server::{ACCOUNTS, Account, Server};
use super::stage::{Payment, Stage};
use crate::common::text;
use crate::common::ui::Ui;

/// Returns nothing if the node does not know the id.
fn from_sdk(caller: &Caller, id: &str) -> Option<Answer> {
    let request = StatusRequest { tx_id: id.into() };
    let response = caller.runtime.block_on(caller.client.status(request));
    let outcome = response.ok()?.outcome?;
    let prospect = outcome.prospect.unwrap_or_default();
    let mut answer = Answer::new(id, "the SDK at bob", "", "");
    answer.kind = prospect.kind();
    answer.refund = prospect.refund();
    Some(answer)
}

fn from_status(bob: &Server, Payment { id, account, .. }: Payment) -> Answer {
    Answer::of_outcome(id, "`status` at bob", &bob.status(account, id)["outcome"])
}

fn from_page(ui: &Ui, Payment { id, account, .. }: Payment) -> Answer {
    let page = ui.page(&format!("/accounts/{}/payment?tx_id={id}", account.name));
    let mut tags = page.split(['<', '>']);
    let tag = tags.find(|tag| tag.contains(r#" id="prospect""#));
    let attribute = |name: &str| {
        let (_, rest) = tag?.split_once(&format!(" {name}=\""))?;
        rest.split('"').next()
    };
    let [kind, refund] = ["data-kind", "data-refund"].map(|name| attribute(name).unwrap_or(""));
    Answer::new(id, "the page at bob", kind, refund)
}

/// One column of an id's row in `payment_outcomes`, if that can be read now.
fn column(bob: &Server, account: Account, id: &str, name: &str) -> Option<String> {
    let path = bob.path(account.dir).join("data/audit.db");
    let database = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY).ok()?;
    let query = format!("SELECT {name} FROM payment_outcomes WHERE tx_id = ?1");
    database.query_row(&query, [id], |row| row.get(0)).ok()
}

fn from_sql(bob: &Server, Payment { id, account, .. }: Payment) -> Answer {
    let kind = column(bob, account, id, "prospect").unwrap_or_default();
    Answer::new(id, "the SQL view at bob", &kind, "")
}

fn from_webhook(event: &Value) -> Answer {
    Answer::of_outcome(
        text(&event["tx_id"]),
        "the webhook of bob",
        &event["outcome"],
    )
}

/// Records what the webhook has been told. Call this before Bob's server is dropped.
pub(super) fn read_webhook(stage: &Stage) {
    let nodes = stage.cluster.bob.nodes.iter();
    let events = Vec::from_iter(nodes.flat_map(|node| node.webhook.accepted()));
    stage.cluster.answers.add(events.iter().map(from_webhook));
}

/// Asks about each payment that Bob's nodes know, and records and returns the answers.
pub(super) fn survey(stage: &Stage) -> Vec<(Payment, [Answer; 4])> {
    let bob = &stage.cluster.bob;
    let ui = Ui::start(&bob.trustee.home);
    let callers = ACCOUNTS.map(|account| Caller::new(bob, account, None));
    let ask = |&payment: &Payment| {
        let answers = [
            from_sdk(&callers[payment.account.index], payment.id)?,
            from_status(bob, payment),
            from_page(&ui, payment),
            from_sql(bob, payment),
        ];
        bob.note(&format!("{}: {}", payment.id, listed(&answers)));
        stage.cluster.answers.add(answers.clone());
        Some((payment, answers))
    };
    stage.payments.iter().filter_map(ask).collect()
}

fn listed(answers: &[Answer]) -> String {
    let said = |answer: &Answer| format!("{} says {}", answer.source, answer.word());
    Vec::from_iter(answers.iter().map(said)).join(", ")
}

/// Waits until the webhook and the SQL view have a confirmed barrier, and so all earlier events.
pub(super) fn until_told_of(stage: &mut Stage, account: Account, barrier: &str) {
    let bob = &stage.cluster.bob;
    let mut closed = None;
    stage.cluster.until("the webhook and the SQL view", || {
        let mut events = bob.nodes[account.index].webhook.accepted().into_iter();
        closed = events.find(|event| event["tx_id"] == barrier && event["state"] == "CONFIRMED");
        let status = column(bob, account, barrier, "status");
        closed.is_some() && status.as_deref() == Some("CONFIRMED")
    });
    let answer = from_webhook(&closed.expect("an event"));
    if stage.has_prospects && answer.kind != ProspectKind::Paid {
        stage.fail(barrier, &format!("it is paid, but {}", listed(&[answer])));
    }
}

/// When all is repaired and settled, the entrances must agree with each other and with the chain. An
/// entrance that always said UNKNOWN would otherwise never be wrong.
pub(super) fn check_last_answers(stage: &mut Stage) {
    let surveyed = survey(stage);
    assert!(!surveyed.is_empty(), "the SDK knows no payment");
    if !stage.has_prospects {
        return;
    }
    for (payment, answers) in surveyed {
        let is_paid = stage.received(payment) > 0;
        let kind = answers[0].kind;
        let fits_the_chain = match kind {
            ProspectKind::Paid => is_paid,
            ProspectKind::Open | ProspectKind::NotNow | ProspectKind::Never => !is_paid,
            ProspectKind::UnderWay => !is_paid && payment.waits_for_limit,
            _ => false,
        };
        if !fits_the_chain || answers.iter().any(|answer| answer.kind != kind) {
            let fact = if is_paid { "paid" } else { "not paid" };
            let said = listed(&answers);
            stage.fail(
                payment.id,
                &format!("WRONG ANSWER: in the end it is {fact}, but {said}"),
            );
        }
    }
}
