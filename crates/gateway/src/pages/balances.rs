//! The page with the account's balances and the trustee's address book.

use maud::{Markup, html};
use prost::Message as _;
use quorate_protocol::wire::{GetAddressBookRequest, GetAddressBookResponse, RulesDocument};

use super::words::{copyable, moment, table};
use super::{Page, View};
use crate::error::Problem;

async fn book(view: &View) -> Result<GetAddressBookResponse, Problem> {
    // Balances come from the chain, so an automatic refresh does not ask for them.
    if !view.fresh {
        return Ok(GetAddressBookResponse::default());
    }
    let request = GetAddressBookRequest { balances: true };
    view.node
        .ask("RequestService/GetAddressBook", request)
        .await
}

fn assets(book: &GetAddressBookResponse) -> Markup {
    let assets = book.assets.iter().map(|it| {
        let cells = [
            html! { (it.symbol) },
            html! { @if it.balance.is_empty() { "could not be read: " (it.balance_error) } @else { strong { (it.balance) } } },
            html! { @if !it.token.is_empty() { (copyable(&it.token, "token's address")) } },
        ];
        ("", cells)
    });
    table(["Asset", "Balance", "Token address"], assets)
}

/// The account's address under the rules in force, and the link to its statement.
fn account(view: &View) -> Markup {
    let link = view.rules.rules.as_ref().and_then(|it| it.links.last());
    let chain = link.and_then(|it| RulesDocument::decode(&*it.document).ok()?.chain);
    // The rules have an Ethereum address without its checksum.
    let address = chain.map(|it| {
        let read = view
            .payments
            .as_ref()
            .and_then(|format| format.address(&it.account).ok());
        read.map_or(it.account, |it| it.to_string())
    });
    html! {
        @if let Some(address) = address {
            p { "The account's address " (view.network()) " is " (copyable(&address, "account's address")) }
        }
        p { a href=(view.link("./statement")) { "Account statement" } }
    }
}

/// One account's part of the balances of all accounts.
pub(super) async fn part(view: &View) -> Result<Markup, Problem> {
    let book = book(view).await?;
    Ok(html! {
        @for warning in &book.warnings { p .notice.bad { "Warning: " (warning) } }
        @if book.assets.is_empty() { p .faint { "This account has no assets." } } @else { div .bare { (assets(&book)) } (account(view)) }
    })
}

pub(super) async fn page(view: View) -> Page {
    let book = book(&view).await?;
    let payees = book.payees.iter().map(|it| {
        let query = serde_urlencoded::to_string([("payee", &it.name)]).unwrap_or_default();
        let name = html! { a href={ "./history?" (query) } { (it.name) } };
        ("", [name, copyable(&it.address, "address")])
    });
    let main = html! {
        @for warning in &book.warnings { p .notice.bad { "Warning: " (warning) } }
        @if book.assets.is_empty() {
            p .notice { "This cluster does not vote on payments, so it has no balances and no address book." }
        } @else {
            p .faint { "The balances were read at " (moment(view.rules.server_time_ms)) ". " a href="./balances" { "Read them again" } }
            div #assets .bare { (assets(&book)) }
            (account(&view))
            h2 { "Payees" }
            @if book.payees.is_empty() { p { "Your address book has no payees." } }
            @else { div .bare { (table(["Name", "Address"], payees)) } }
            p .faint { "Payees and tokens come from your own address book. It is the file " code { (book.path) } " on your node's machine." }
        }
    };
    view.show("Balances", &main)
}
