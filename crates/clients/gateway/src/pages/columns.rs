//! Shows the first rows of an upload, with a menu above each column, and remembers what was chosen.

use maud::{Markup, html};
use quorate_protocol::wire::{
    GetAddressBookRequest, GetColumnChoiceRequest, SaveColumnChoiceRequest,
};
use quorate_sheet::{COLUMNS, Choice, Note, Options, Preview};

use super::View;
use super::drafts::Sent;
use crate::error::Problem;

/// How many rows are shown.
const SHOWN_ROWS: usize = 4;

/// Where a choice comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The headings say it.
    Headings,
    /// The form has it.
    Form,
    /// The trustee has made it for an earlier file with this header.
    Remembered,
    /// It is only likely, and no file is read by it.
    Likely,
}

pub(super) struct Columns {
    preview: Preview,
    choice: Choice,
    pub(super) origin: Origin,
}

/// What the menu calls a column.
pub(super) fn title(name: &str) -> &str {
    match name {
        "id" => "Reference",
        "invoice" => "Invoice number",
        "payee" => "Payee",
        "amount" => "Amount",
        "asset" => "Asset",
        "value" => "Plain value",
        "memo" => "Note",
        "chain_memo" => "Chain memo",
        "account" => "Paying account",
        other => other,
    }
}

fn is_offered(view: &View, name: &str) -> bool {
    match name {
        "id" | "memo" => true,
        "value" => view.takes_plain_values(),
        "chain_memo" => view.has_chain_memos() || !view.accounts.is_empty(),
        "account" => !view.accounts.is_empty(),
        _ => view.pays(),
    }
}

/// A form's choice counts only for the header that it was shown with.
fn fingerprint(preview: &Preview) -> String {
    blake3::hash(preview.headings.join("\0").as_bytes())
        .to_hex()
        .to_string()
}

fn has_ids(choice: &Choice) -> bool {
    choice.contains(&Some("id")) || choice.contains(&Some("invoice"))
}

impl Columns {
    pub(super) async fn of(
        view: &View,
        sent: &Sent,
        preview: Preview,
        options: &Options,
    ) -> Result<Self, Problem> {
        let read = preview.read_by(options);
        let (choice, origin) = if sent.get("header") == fingerprint(&preview) {
            let names = (0..read.len()).map(|at| sent.get(&format!("holds.{at}")).to_owned());
            let choice = preview.choice(&Vec::from_iter(names));
            let damaged = || Problem::invalid("the form is damaged. Load the page again");
            (choice.ok_or_else(damaged)?, Origin::Form)
        } else if sent.is_browser
            && options.headings.is_empty()
            && let Some(choice) = remembered(view, &preview).await
            && (choice != read || !preview.is_certain)
        {
            // Another file with these headings may need its ids, so that no invoice is paid twice.
            match has_ids(&read) && !has_ids(&choice) {
                true => (choice, Origin::Likely),
                false => (choice, Origin::Remembered),
            }
        } else if preview.is_certain {
            (read, Origin::Headings)
        } else {
            let book = view
                .node
                .client
                .get_address_book(GetAddressBookRequest::default());
            (preview.likely(options, &book.await?), Origin::Likely)
        };
        Ok(Self {
            preview,
            choice,
            origin,
        })
    }

    /// The options by which the file is read.
    pub(super) fn options(&self, given: &Options) -> Result<Options, Note> {
        match self.origin {
            Origin::Form | Origin::Remembered => self.preview.options(&self.choice, given),
            Origin::Headings | Origin::Likely => Ok(given.clone()),
        }
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.choice.iter().flatten().any(|chosen| *chosen == name)
    }

    /// Has the node remember a choice that has worked. Returns false if it could not.
    pub(super) async fn remember(&self, view: &View) -> bool {
        if self.origin != Origin::Form || !view.requests() {
            return true;
        }
        let names = self
            .choice
            .iter()
            .map(|name| name.unwrap_or_default().to_owned());
        let choice = SaveColumnChoiceRequest {
            headings: self.preview.headings.clone(),
            columns: names.collect(),
        };
        view.node.client.save_column_choice(choice).await.is_ok()
    }

    /// Says in one line how the file is read.
    pub(super) fn summary(&self) -> Markup {
        let columns = self.preview.headings.iter().zip(&self.choice);
        html! {
            @for (at, (heading, name)) in columns.enumerate() {
                @if at > 0 { ", " } @else { "Columns: " }
                @let meaning = name.map_or("not read", title);
                bdi { (heading) }
                @if !heading.eq_ignore_ascii_case(meaning) { " (" (meaning.to_lowercase()) ")" }
            }
        }
    }

    pub(super) fn menus(&self, view: &View) -> Markup {
        html! {
            input type="hidden" name="header" value=(fingerprint(&self.preview));
            div #columns {
                @for (at, (heading, chosen)) in self.preview.headings.iter().zip(&self.choice).enumerate() {
                    div .column {
                        select name={ "holds." (at) } aria-label={ "The column " (heading) " holds" } {
                            option value="" { "Not read" }
                            @for name in COLUMNS.into_iter().filter(|name| is_offered(view, name) || *chosen == Some(*name)) {
                                option value=(name) selected[*chosen == Some(name)] { (title(name)) }
                            }
                        }
                        strong { bdi { (heading) } }
                        @for row in self.preview.rows.iter().take(SHOWN_ROWS) { span { bdi { (row[at]) } } }
                    }
                }
            }
            @if self.preview.rows.len() > SHOWN_ROWS { p .faint.small { "These are the first " (SHOWN_ROWS) " rows of the file." } }
        }
    }
}

/// An older node remembers nothing, and the review reports any other failure.
async fn remembered(view: &View, preview: &Preview) -> Option<Choice> {
    let headings = preview.headings.clone();
    let found = view
        .node
        .client
        .get_column_choice(GetColumnChoiceRequest { headings });
    preview.choice(&found.await.ok()?.columns)
}
