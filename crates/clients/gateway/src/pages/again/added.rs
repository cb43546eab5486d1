//! The people whom a requester adds when a run is paid again.

use maud::{Markup, html};
use quorate_invoice::id;
use quorate_invoice::named::NamedMemo;

use super::{Line, Row, Typed, typed};

/// For how many people the form has room. More are easier to add in a file.
const PLACES: usize = 3;

/// What was typed about one person.
pub(super) struct Added<'a> {
    name: &'a str,
    address: &'a str,
    amount: &'a str,
    asset: &'a str,
    number: &'a str,
    chain_memo: &'a str,
    account: &'a str,
}

fn field(what: &str, place: usize) -> String {
    format!("added.{what}.{place}")
}

impl<'a> Added<'a> {
    fn read(form: &Typed<'a>, place: usize) -> Self {
        let get = |what| typed(form, &field(what, place));
        Self {
            name: get("name"),
            address: get("address"),
            amount: get("amount"),
            asset: get("asset"),
            number: get("number"),
            chain_memo: get("chain_memo"),
            account: get("account"),
        }
    }

    /// The asset and the account are filled in beforehand, so they do not count.
    fn is_empty(&self) -> bool {
        [
            self.name,
            self.address,
            self.amount,
            self.number,
            self.chain_memo,
        ] == [""; 5]
    }

    pub(super) fn all(form: &Typed<'a>) -> Vec<Self> {
        let all = (0..PLACES).map(|place| Self::read(form, place));
        all.filter(|person| !person.is_empty()).collect()
    }

    /// The person's line in the new file. `like` is a row of the earlier run.
    pub(super) fn line(&self, like: &Row<'_>) -> Result<Line<'a>, String> {
        // Without an address, the name must be in the payee list.
        let (payee, name) = match self.address {
            "" => (self.name, ""),
            address => (address, self.name),
        };
        if payee.is_empty() || self.amount.is_empty() {
            return Err(
                "A new person needs an amount, and an address or a name from your payee list"
                    .to_owned(),
            );
        }
        let has_invoices = id::invoice_number(&like.paid.tx_id).is_some();
        Ok(Line {
            payee,
            memo: NamedMemo { name, note: "" },
            amount: self.amount,
            asset: self.asset,
            chain_memo: self.chain_memo,
            account: self.account,
            tx_id: match self.number {
                "" => None,
                number if has_invoices => Some(id::of_invoice(payee, number)),
                number => Some(id::typed(number)),
            },
        })
    }
}

/// The fields, with the asset and the account of a row of the earlier run.
pub(super) fn fields(like: &Row<'_>, form: &Typed<'_>) -> Markup {
    let view = like.view;
    let or = |text: &'_ str, usual: &'_ str| if text.is_empty() { usual } else { text }.to_owned();
    html! {
        details #add-people open[!Added::all(form).is_empty()] {
            summary { "Add a person" }
            p .faint.small { "Somebody in your payee list needs no address. To add more than " (PLACES) " people, take the rows from a file." }
            @for place in 0..PLACES {
                @let person = Added::read(form, place);
                div .added role="group" aria-label={ "New person " (place + 1) } {
                    label { "Name" input name=(field("name", place)) value=(person.name) maxlength="80" autocomplete="off"; }
                    label { "Address" input name=(field("address", place)) value=(person.address) autocapitalize="off" autocomplete="off"; }
                    label { "Amount" input name=(field("amount", place)) value=(person.amount) inputmode="decimal" autocomplete="off"; }
                    label { "Asset" input name=(field("asset", place)) value=(or(person.asset, &like.paid.asset)) autocapitalize="off"; }
                    @if like.has_number { label { "Number" input name=(field("number", place)) value=(person.number) autocapitalize="off" autocomplete="off"; } }
                    @if view.has_chain_memos() { label { "Chain memo" input name=(field("chain_memo", place)) value=(person.chain_memo) autocomplete="off"; } }
                    @if !view.accounts.is_empty() {
                        @let chosen = or(person.account, &view.node.account);
                        label { "Account" select name=(field("account", place)) { @for name in &view.accounts { option selected[*name == chosen] { (name) } } } }
                    }
                }
            }
        }
    }
}
