//! `quorate inbox` lists what waits for this trustee, and the command that answers each entry.

use clap::Args;
use quorate_review::is_open;
use quorate_wire::v1::choice::Kind;
use quorate_wire::v1::{Choice, ListPaymentsRequest, ListPaymentsResponse, Payment, PaymentScope};

use super::{review, show};
use crate::accounts::AccountsArgs;
use crate::client::Client;
use crate::failure::Outcome;
use crate::output::{Out, message_json};

const EXAMPLES: &str = "\
Examples:
  quorate inbox
  quorate inbox --all                        also the requests that you have answered
  quorate inbox --all-accounts               if you run several accounts
  quorate inbox --json | jq -r '.payments[].tx_id'

The inbox has the requests that this trustee has not answered, the ballots that other trustees
have opened with a direct vote, and the votes that are due from a vote key kept off the node.";

/// List the requests and ballots that wait for this trustee, oldest first
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct InboxArgs {
    /// List all open requests instead, whether or not this trustee has answered them
    #[arg(long)]
    all: bool,

    /// Show at most this many entries
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,

    /// Continue an earlier list, with the token that it printed
    #[arg(
        long,
        value_name = "TOKEN",
        allow_hyphen_values = true,
        conflicts_with = "all_accounts"
    )]
    page_token: Option<String>,

    #[command(flatten)]
    nodes: AccountsArgs,
}

pub(crate) async fn run(args: InboxArgs, out: Out) -> Outcome {
    let (scope, nothing) = match args.all {
        true => (PaymentScope::Open, "there are no open requests"),
        false => (PaymentScope::Inbox, "nothing waits for this trustee"),
    };
    let request = ListPaymentsRequest {
        scope: scope.into(),
        page_size: args.limit,
        page_token: args.page_token.unwrap_or_default(),
        ..ListPaymentsRequest::default()
    };
    let ask = async |client: &Client| client.list_payments(request.clone()).await;
    let show = |client: &Client, page: ListPaymentsResponse| {
        if page.payments.is_empty() {
            out.line(nothing);
        }
        print(out, &page, client.account());
        message_json("ListPaymentsResponse", &page)
    };
    args.nodes.show(out, ask, show).await
}

fn print(out: Out, page: &ListPaymentsResponse, account: Option<&str>) {
    let on = &account.map_or(String::new(), |it| format!(" --account {it}"));
    review::print_around(out, &review::notices(&page.payments), account, || {
        show::print_table(out, &page.payments)
    });
    let unchecked = page.payments.iter().filter(|it| it.unchecked);
    let unchecked = quorate_invoice::listed(unchecked.map(|it| &it.tx_id), usize::MAX);
    if !unchecked.is_empty() {
        out.line(format!(
            "Not compared with the chain yet, so a review may have more warnings: {unchecked}"
        ));
    }
    for advice in page.payments.iter().filter_map(|it| vote_advice(it, on)) {
        out.line(advice + on);
    }
    if (page.payments.iter()).any(|it| is_open(it) && it.due_vote.is_none()) {
        out.line(format!(
            "To answer a request, run `quorate approve ID{on}` or `quorate decline ID{on}`."
        ));
    }
    if !page.next_page_token.is_empty() {
        out.line(format!(
            "This page has {} of {} entries. For the next page, add{on} --page-token {}",
            page.payments.len(),
            page.total,
            page.next_page_token
        ));
    }
}

/// Says how to vote, for an entry that needs a vote instead of an approval.
fn vote_advice(payment: &Payment, on: &str) -> Option<String> {
    let id = &payment.tx_id;
    if let Some(due) = &payment.due_vote {
        return Some(format!(
            "{id}: your vote is due, and this node does not hold the vote key. Have the client \
             that holds the key sign and submit the equivalent of:\n  {}",
            vote_command(&due.tx_id, due.value.as_ref())?
        ));
    }
    if payment.request.is_some() {
        return None;
    }
    if id.starts_with("rules:") {
        return Some(format!(
            "{id} changes the rules. Review it with `quorate rules diff{on}`. Then vote, or add \
             --abstain to decline:\n  \
             quorate rules vote {id}"
        ));
    }
    Some(format!(
        "{id} is a direct ballot. A vote is final, and a vote for a value that loses can get this \
         trustee banned. If your own records show this value, run:\n  {}",
        vote_command(id, payment.value.as_ref())?
    ))
}

fn vote_command(id: &str, value: Option<&Choice>) -> Option<String> {
    let value = match value?.kind.as_ref()? {
        Kind::Number(number) => format!("--value {number}"),
        Kind::Data(data) => format!("--data {}", hex::encode(data)),
        Kind::Abstention(_) => "--abstain".into(),
    };
    Some(format!("quorate vote --tx-id {id} {value}"))
}
