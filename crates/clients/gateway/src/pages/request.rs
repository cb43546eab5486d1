//! The form for a new payment, which leads to the review page.

use maud::{Markup, html};
use quorate_protocol::wire::request_item::What;
use quorate_protocol::wire::{
    GetAddressBookRequest, GetAddressBookResponse, Payee, Payment, PaymentOrder, RequestItem,
};
use quorate_review::{Plan, Source};

use super::act::Kind;
use super::drafts::Sent;
use super::payment::{self, corrected};
use super::review::{self, Intent};
use super::words::{days_field, empty, url};
use super::{Page, View, upload, wording};
use crate::error::Problem;

pub(super) async fn page(mut view: View, mut sent: Sent) -> Page {
    view.is_live = false;
    if !view.requests() && sent.url.is_none() {
        return view.show(
            "New payment",
            &empty(
                "Your role can only read",
                &html! { "Ask a colleague to request the payment." },
            ),
        );
    }
    let request = GetAddressBookRequest { balances: false };
    let book: GetAddressBookResponse = view.look("RequestService/GetAddressBook", request).await?;
    let old = html! { (again(&view, &book, &mut sent).await?) (corrected(&view, sent.get("tx_id")).await) };
    let refuse = |why: &str| {
        show(
            &view,
            &book,
            &sent,
            &html! {
                (old) p .notice.bad role="alert" { "This cannot be requested: " bdi { (why) } }
            },
        )
    };
    if sent.url.is_none() {
        return show(&view, &book, &sent, &old);
    }
    let typed = |name| sent.get(name).trim().to_owned();
    let intent = Intent::read("request", sent.get("days"))?;
    let what = match (sent.get("kind"), sent.get("replace")) {
        ("", "") => What::Order(PaymentOrder {
            payee: typed("payee"),
            amount: typed("amount"),
            asset: typed("asset"),
            chain_memo: sent.get("chain_memo").to_owned(),
        }),
        ("", failed) => What::Replace(failed.to_owned()),
        (kind, _) => {
            let kind: Kind = serde_json::from_value(kind.into()).map_err(Problem::invalid)?;
            match kind.read(&view, sent.get("value")) {
                Ok(choice) => What::Value((&choice).into()),
                Err(problem) => return refuse(&problem.message),
            }
        }
    };
    let items = [RequestItem {
        tx_id: typed("tx_id"),
        what: Some(what),
        memo: typed("memo"),
    }];
    let plan = Plan::new(view.node.session(), intent.act, Source::Named(&items)).await?;
    if let Some(refused) = plan.skipped.first() {
        return refuse(&wording::error(&refused.error));
    }
    let query = serde_urlencoded::to_string(&sent.form).map_err(Problem::internal)?;
    let parts = [(&view, plan)];
    let main = html! {
        (old)
        (review::body(intent, &parts, ("", 0)))
        @if sent.get("replace").is_empty() { (review::back(&format!("./new?{query}"), "Edit")) }
    };
    view.show(&intent.question(&parts), &main)
}

/// Fills the form in from a paid payment, and says what has changed since.
async fn again(
    view: &View,
    book: &GetAddressBookResponse,
    sent: &mut Sent,
) -> Result<Markup, Problem> {
    if sent.get("again").is_empty() {
        return Ok(html! {});
    }
    let old = payment::under_id(view, sent.get("again"))
        .await?
        .into_iter()
        .find(payment::can_repeat);
    let old: Payment = old.ok_or_else(|| Problem::invalid(
        "only a paid transfer can be paid again. A new reference could pay any other payment twice",
    ))?;
    let had = |it: &&Payee| it.address == old.payee || it.former_addresses.contains(&old.payee);
    let (payee, address) = match Vec::from_iter(book.payees.iter().filter(had))[..] {
        [now] => (&*now.name, &*now.address),
        [] if old.payee_name.is_empty() => (&*old.payee, &*old.payee),
        _ => ("", ""),
    };
    if sent.form.iter().all(|it| it.0 != "amount") {
        let amount = payment::retyped(&old);
        let values = [
            ("payee", payee),
            ("amount", &amount),
            ("asset", &old.asset),
            ("chain_memo", &old.chain_memo),
        ];
        sent.form
            .extend(values.map(|(name, it)| (name.to_owned(), it.to_owned())));
    }
    Ok(html! {
        div #again .notice.warn[address != old.payee] {
            p { (old.tx_id) " paid " (payment::heading(view, &old)) " on " (view.date(quorate_invoice::status::dated_ms(&old))) ". This is a further payment, with its own reference." }
            @if address != old.payee {
                p { strong { @if address.is_empty() { "That address no longer belongs to one payee, so choose the payee yourself." } @else { "The payee's address has changed." } } }
                dl .facts {
                    dt { "Then" } dd .address { (old.payee) }
                    @if !address.is_empty() { dt { "Now" } dd .address { (address) } }
                }
            }
            @if !old.chain_memo.is_empty() { p { "Its chain memo was " code { bdi { (old.chain_memo) } } "." } }
        }
    })
}

fn show(view: &View, book: &GetAddressBookResponse, sent: &Sent, above: &Markup) -> Page {
    // A browser would otherwise select the first asset, and keep the amount.
    let asset = sent.get("asset");
    let is_unknown = !asset.is_empty() && book.assets.iter().all(|it| it.symbol != asset);
    let is_repeated = !sent.get("again").is_empty();
    let main = html! {
        h1 { @if is_repeated { "Pay again" } @else { "New payment" } }
        @if !view.accounts.is_empty() && !is_repeated {
            nav .chips.pay-from aria-label="Pay from" {
                span .faint { "Pay from" }
                @for name in &view.accounts {
                    @let kept = ["tx_id", "payee", "memo"].map(|it| (it, sent.get(it)));
                    a href=(view.top(&url(&format!("./accounts/{name}/new"), &kept))) aria-current=[(*name == view.node.account).then_some("true")] { (name) }
                }
            }
        }
        (view.account_line())
        (above)
        @if is_unknown {
            p .notice.warn { "The asset " code { (asset) } " is not in your address book. Ask your operator to add it, or choose another asset. Then enter the amount again." }
        }
        form #single .fields.card method="post" action="./new" data-keep="new single" {
            @if is_repeated { input type="hidden" name="again" value=(sent.get("again")); }
            label { "Reference, such as the invoice number" input name="tx_id" value=(sent.get("tx_id")) required maxlength="110" autocapitalize="off" autocomplete="off"; }
            @if view.pays() {
                label { "Payee, by name or address" input name="payee" value=(sent.get("payee")) list="payees" required autocapitalize="off" autocomplete="off"; }
                datalist #payees { @for payee in &book.payees { option value=(payee.name) { (payee.address) } } }
                label { "Amount" input name="amount" value=[(!is_unknown).then_some(sent.get("amount"))] inputmode="decimal" placeholder="1250.50" required autocomplete="off"; }
                label {
                    "Asset"
                    select name="asset" required[is_unknown] {
                        @if is_unknown { option value="" selected { "Choose an asset" } }
                        @for asset in &book.assets { option selected[asset.symbol == sent.get("asset")] { (asset.symbol) } }
                    }
                }
                @if view.has_chain_memos() {
                    label { "Chain memo, which is public (optional)" input name="chain_memo" value=(sent.get("chain_memo")) maxlength="256" autocapitalize="off" autocomplete="off"; }
                }
            } @else {
                label {
                    "Kind"
                    select name="kind" {
                        option value="number" { "a number" }
                        option value="text" selected[sent.get("kind") == "text"] { "text" }
                        option value="hex" selected[sent.get("kind") == "hex"] { "bytes, in hexadecimal" }
                    }
                }
                label { "Value" input name="value" value=(sent.get("value")) required autocomplete="off" autocapitalize="off"; }
            }
            label { "Note for the approvers (optional)" input name="memo" value=(sent.get("memo")) maxlength="256"; }
            (days_field(sent.get("days")))
            div .actions { button { "Review" } }
        }
        @if !is_repeated {
            h2 { "Many payments from a spreadsheet" }
            div .card { (upload::form(view, &Sent::default())) }
            @if view.makes_calls { p { a href="./calls" { "Call a contract, or upload a Transaction Builder file" } } }
        }
    };
    view.show_bare("New payment", &html! { div .compose { (main) } })
}
