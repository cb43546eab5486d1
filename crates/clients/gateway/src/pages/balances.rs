//! The page with each account's balances and address.

use futures_util::future::join_all;
use maud::{Markup, html};
use prost::Message as _;
use quorate_protocol::wire::{GetAddressBookRequest, InfoRequest, RulesDocument, RulesLink};

use super::words::{advice, copyable, money, technical, url};
use super::{Accounts, Page, View, problem};
use crate::error::Problem;

/// The account's address under the rules in force.
fn address(view: &View) -> Option<String> {
    address_under(view, view.rules.rules.as_ref()?.links.last()?)
}

/// The account's address, if it has never had another. A handover can move the money to a new one.
pub(super) fn only_address(view: &View) -> Option<String> {
    let links = &view.rules.rules.as_ref()?.links;
    let mut all = links.iter().map(|link| address_under(view, link));
    let first = all.next()?;
    all.all(|other| other == first).then_some(first)?
}

fn address_under(view: &View, link: &RulesLink) -> Option<String> {
    let account = RulesDocument::decode(&*link.document).ok()?.chain?.account;
    // The rules have an Ethereum address without its checksum.
    let read = view.payments.as_ref()?.address(&account);
    Some(read.map_or(account, |it| it.to_string()))
}

/// The reports of money that the balances do not include. Only operators can read them.
async fn left_behind(view: &View) -> Vec<String> {
    if !view.node.is_operator {
        return Vec::new();
    }
    let info = view.node.client.info(InfoRequest {}).await;
    let troubles = info
        .into_iter()
        .flat_map(|info| info.chain_status)
        .flat_map(|chain| chain.troubles);
    let left = troubles.filter(|trouble| trouble.trouble == "money_left_behind");
    left.map(|trouble| trouble.detail).collect()
}

async fn card(view: &View) -> Markup {
    let request = GetAddressBookRequest { balances: true };
    let book = view.node.client.get_address_book(request).await;
    let book = book.map_err(Problem::from);
    let left = left_behind(view).await;
    let name = if view.accounts.is_empty() {
        ""
    } else {
        &view.node.account
    };
    html! {
        section .card.account {
            h2 { @if name.is_empty() { "Your account" } @else { (name) } " " small { (view.network()) } }
            @for report in &left { (advice(report)) }
            @match &book {
                Err(why) => div .notice.bad { (problem::brief(why)) },
                Ok(book) if book.assets.is_empty() => p .faint { "This account makes no payments, so it has no balance." },
                Ok(book) => {
                    @for warning in &book.warnings { p .notice.bad { "Tell your operator: " (warning) } }
                    ul .items { @for it in &book.assets { li {
                        span .grow { (it.symbol) }
                        @if it.balance.is_empty() { "The balance could not be read." } @else { (money(&it.balance, &it.symbol)) }
                    } } }
                    @if let Some(address) = address(view) { p { small { "Address" } br; (copyable(&address, "account's address")) } }
                    p .actions {
                        a .button href=(view.link("./statement")) { "Statement" }
                        a .button href=(view.top(&url("./payments", &[("account", name)]))) { "Its payments" }
                    }
                    @if book.assets.iter().any(|it| !it.token.is_empty() || it.balance.is_empty()) {
                        (technical(&html! { @for it in &book.assets { p {
                            (it.symbol) " " @if !it.token.is_empty() { (copyable(&it.token, "token's address")) } (it.balance_error)
                        } } }))
                    }
                }
            }
        }
    }
}

pub(super) async fn page(accounts: Accounts) -> Page {
    let first = &accounts.views[0];
    // Balances come from the chain, so an automatic refresh does not ask for them.
    if !first.fresh {
        return accounts.show("Accounts", &html! {});
    }
    let cards = join_all(accounts.views.iter().map(card)).await;
    let main = html! {
        p .lead { "Balances as of " (first.time(first.rules.server_time_ms)) ". " a href="" { "Read them again" } }
        div #assets { @for it in cards { (it) } }
    };
    accounts.show("Accounts", &main)
}
