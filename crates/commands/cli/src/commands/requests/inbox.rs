//! `quorate inbox` lists what waits for this trustee, and the command that answers each entry.

use clap::Args;
use quorate_protocol::{TxId, command};
use quorate_review::is_open;
use quorate_wire::v1::choice::Kind;
use quorate_wire::v1::{Choice, ListPaymentsRequest, ListPaymentsResponse, Payment, PaymentScope};

use super::{review, show};
use crate::accounts::AccountsArgs;
use crate::client::Client;
use crate::failure::Outcome;
use crate::freshness;
use crate::output::{Out, message_json};
use crate::scope::Scope;

const EXAMPLES: &str = "\
Examples:
  quorate inbox
  quorate inbox --all                        also the requests that you have answered
  quorate inbox --account bitcoin            only one of several accounts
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

impl InboxArgs {
    /// A page token belongs to the list of one account.
    pub(crate) fn scope(&self) -> Scope {
        Scope::all_unless(self.page_token.is_some())
    }
}

pub(crate) async fn run(args: InboxArgs, out: Out) -> Outcome {
    if args.scope() == Scope::OneAccount {
        // This fails unless the flags select one account.
        args.nodes.remote.target()?;
    }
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
    let read = Box::pin(args.nodes.show(out, ask, show));
    freshness::with_warnings(&args.nodes.remote, out, read).await
}

fn print(out: Out, page: &ListPaymentsResponse, account: Option<&str>) {
    let on = &account.map_or(String::new(), |it| format!(" --account {it}"));
    review::print_around(out, &review::notices(&page.payments), || {
        show::print_table(out, &page.payments)
    });
    let unchecked = page.payments.iter().filter(|it| it.unchecked);
    let unchecked = quorate_invoice::listed(unchecked.map(|it| &it.tx_id), usize::MAX);
    if !unchecked.is_empty() {
        out.line(format!(
            "Not compared with the chain yet, so a review may have more warnings: {unchecked}"
        ));
    }
    for advice in page
        .payments
        .iter()
        .filter_map(|payment| vote_advice(payment, account))
    {
        out.line(advice);
    }
    if (page.payments.iter()).any(|it| is_open(it) && it.due_vote.is_none()) {
        out.line(format!(
            "To answer a request, run {} or {}.",
            command!(on account, "quorate approve ID"),
            command!(on account, "quorate decline ID")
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
fn vote_advice(payment: &Payment, account: Option<&str>) -> Option<String> {
    let id = &payment.tx_id;
    if let Some(due) = &payment.due_vote {
        return Some(format!(
            "{id}: your vote is due, and this node does not hold the vote key. Have the client \
             that holds the key sign and submit the equivalent of:\n  {}",
            vote_command(&due.tx_id, due.value.as_ref(), account)?
        ));
    }
    if payment.request.is_some() {
        return None;
    }
    if TxId::new(id).is_ok_and(|id| id.is_rules()) {
        return Some(format!(
            "{id} changes the rules. Review it with {}. Then vote, or add \
             --abstain to decline:\n  {}",
            command!(on account, "quorate rules diff"),
            command!(on account, "quorate rules vote {}", id).line()
        ));
    }
    Some(format!(
        "{id} is a direct ballot. A vote is final, and a vote for a value that loses can get this \
         trustee banned. If your own records show this value, run:\n  {}",
        vote_command(id, payment.value.as_ref(), account)?
    ))
}

fn vote_command(id: &str, value: Option<&Choice>, account: Option<&str>) -> Option<String> {
    let vote = match value?.kind.as_ref()? {
        Kind::Number(number) => {
            command!(on account, "quorate vote --tx-id {} --value {}", id, number)
        }
        Kind::Data(data) => {
            command!(on account, "quorate vote --tx-id {} --data {}", id, hex::encode(data))
        }
        Kind::Abstention(_) => command!(on account, "quorate vote --tx-id {} --abstain", id),
    };
    Some(vote.line().to_owned())
}
