//! The forms for a contract call and for a Transaction Builder file, and how calls are shown.

use maud::{Markup, html};
use quorate_protocol::wire::request_item::What;
use quorate_protocol::wire::{
    AccountChange, CallLine, CallOrder, CallsOrder, NameSource, Payment, RequestAct, RequestItem,
};
use quorate_review::{MAX_BATCH_FILE_LEN, Plan, Source, lines_of};

use super::drafts::Sent;
use super::payment::corrected;
use super::review::{self, Intent};
use super::words::{badge, days_field};
use super::{Page, View, wording};

/// Shows both forms with what was typed into them.
fn show(view: &View, old: &Markup, sent: &Sent, error: Option<&str>) -> Page {
    let typed = |name: &str| sent.get(name);
    let line = |label: &str, name: &str, is_required: bool| {
        html! {
            label { (label) input name=(name) value=(typed(name)) required[is_required] autocapitalize="off" autocomplete="off"; }
        }
    };
    let main = html! {
        (old)
        @if let Some(error) = error {
            div .notice.bad role="alert" { p { "Nothing was requested or approved:" } @for line in error.lines() { p { (line) } } }
        }
        h2 { "From Safe's Transaction Builder" }
        p { "The calls of a file run in order, and a revert undoes all of them. You can request a file, or approve the open request with this reference only if it has exactly the calls of your own copy." }
        form #batch .fields.card data-keep="new batch" method="post" action="./calls" enctype="multipart/form-data" {
            (line("Reference", "tx_id", true))
            label { "Transaction Builder file" input type="file" name="file" accept=".json,application/json" required; }
            (line("Note (optional)", "memo", false))
            (line("Gas (leave it empty to have it estimated)", "gas", false))
            (days_field(typed("days")))
            div .actions {
                button name="act" value="request" { "Request its calls…" }
                @if view.approves() { button .quiet name="act" value="approve" { "Approve if it matches…" } }
            }
        }
        h2 { "One call" }
        form #call .fields.card data-keep="new call" method="post" action="./calls" enctype="multipart/form-data" {
            (line("Reference", "tx_id", true))
            (line("Contract, by name or address", "to", true))
            (line("Function, such as deposit(uint256,address)", "function", true))
            (line("Arguments, separated by commas", "args", false))
            (line("Ether to send, such as 0.1 ETH (optional)", "amount", false))
            (line("Note (optional)", "memo", false))
            (days_field(typed("days")))
            div .actions { button .quiet name="act" value="request" { "Review" } }
        }
    };
    view.show("Contract calls", &main)
}

pub(super) async fn page(mut view: View, sent: Sent) -> Page {
    view.is_live = false;
    let typed = |name: &str| sent.get(name).to_owned();
    let old = corrected(&view, sent.get("tx_id")).await;
    let refuse = |why: &str| show(&view, &old, &sent, Some(why));
    if sent.url.is_none() {
        return show(&view, &old, &sent, None);
    }
    let intent = Intent::read(sent.get("act"), sent.get("days"))?;
    let gas = Some(typed("gas"))
        .filter(|it| !it.is_empty())
        .map_or(Ok(0), |it| it.parse());
    let Ok(gas) = gas else {
        return refuse("The gas must be a whole number, such as 500000.");
    };
    let mut order = CallsOrder {
        gas,
        ..CallsOrder::default()
    };
    match &sent.file {
        Some(file) if file.len() > MAX_BATCH_FILE_LEN => {
            return refuse("A Transaction Builder file may have at most 1 MiB.");
        }
        Some(file) => order.builder_file = file.to_vec(),
        None => order.calls.push(CallOrder {
            to: typed("to"),
            amount: typed("amount"),
            function: typed("function"),
            args: typed("args"),
            data: Vec::new(),
        }),
    }
    let items = [RequestItem {
        tx_id: typed("tx_id"),
        what: Some(What::Calls(order)),
        memo: typed("memo"),
    }];
    let plan = Plan::new(view.node.session(), intent.act, Source::Named(&items)).await?;
    match plan
        .skipped
        .first()
        .filter(|_| intent.act == RequestAct::Request)
    {
        Some(refused) => refuse(&wording::error(&refused.error)),
        None => {
            let parts = [(&view, plan)];
            view.show(
                &intent.question(&parts),
                &html! { (old) (review::body(intent, &parts, ("", 0))) },
            )
        }
    }
}

/// The calls of a payment. The requester's claims are set apart from what the node has decoded.
pub(super) fn list(payment: &Payment) -> Markup {
    html! {
        @if !payment.calls.is_empty() {
            div .calls {
                @if !payment.own_file.is_empty() { p { (payment.own_file) "." } }
                p { strong { "What the calls do" } @if payment.gas > 0 { span .faint { " with " (payment.gas) " gas in all" } } }
                ol {
                    @for call in &payment.calls {
                        li {
                            @for line in lines_of(call) { (indented(&line)) }
                        }
                    }
                }
            }
        }
    }
}

fn indented(line: &CallLine) -> Markup {
    let text = html! {
        @match line.source() {
            NameSource::Book => div { (line.text) },
            NameSource::File => div { (badge("open", "names from your file")) " " (line.text) },
            _ => div .claim { (badge("warn", "unverified")) " The requester claims: " code { (line.text) } },
        }
    };
    (0..line.depth.min(8)).fold(text, |inner, _| html! { div .inner { (inner) } })
}

/// What the node's simulation has shown.
pub(super) fn effects(payment: &Payment) -> Markup {
    html! {
        @if let Some(effects) = &payment.effects {
            div .calls.effects {
                p { strong { "In a trial without money" } }
                ul {
                    @for change in &effects.changes { li { (leaves(change)) } }
                    @if effects.changes.is_empty() { li { "no balance and no allowance changes" } }
                }
                p .faint { (effects.scope) "." }
            }
        }
    }
}

/// Words a payment as money that leaves, because "loses" sounds like an accident.
fn leaves(change: &AccountChange) -> String {
    match &*change.outflow {
        "" => change.description.clone(),
        outflow => format!(
            "Leaves the account: {outflow} (from {} to {})",
            change.before, change.after
        ),
    }
}
