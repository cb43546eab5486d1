//! Shows the first rows of an upload, with a menu above each column, and asks which column is paid.

use maud::{Markup, html};
use quorate_protocol::wire::{RequestAct, SaveUsedColumnsRequest};
use quorate_review::{Basis, Offer, used_columns};
use quorate_sheet::{COLUMNS, Choice, Figures, Note, Options, Preview};

use super::View;
use super::drafts::Sent;
use super::words::figure;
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
    /// The trustee has used it for an earlier file with this header.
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
        "payee_name" => "Payee's name",
        "amount" => "Amount",
        "asset" => "Asset",
        "value" => "Number or data to decide",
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

impl Columns {
    pub(super) async fn of(
        view: &View,
        sent: &Sent,
        preview: Preview,
        options: &Options,
        act: RequestAct,
    ) -> Result<Self, Problem> {
        let read = preview.read_by(options);
        let (choice, origin) = if sent.get("header") == fingerprint(&preview) {
            let names = (0..read.len()).map(|at| sent.get(&format!("holds.{at}")).to_owned());
            let choice = preview.choice(&Vec::from_iter(names));
            let damaged = || Problem::invalid("the form is damaged. Load the page again");
            let mut choice = choice.ok_or_else(damaged)?;
            if let Ok(column) = sent.get("paid").parse() {
                preview.pay(&mut choice, column);
            }
            (choice, Origin::Form)
        } else if preview.is_certain && !(sent.is_browser && options.headings.is_empty()) {
            (read, Origin::Headings)
        } else {
            let session = view.node.session();
            let Offer { choice, basis } = session.offer_columns(&preview, options, act).await?;
            let origin = match basis {
                Basis::Headings => Origin::Headings,
                // A program never depends on what a person has chosen.
                Basis::Used if sent.is_browser && options.headings.is_empty() => Origin::Remembered,
                Basis::Used | Basis::Likely => Origin::Likely,
            };
            (choice, origin)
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

    /// What the node is to remember once the file has been requested or approved.
    pub(super) fn used(&self, act: RequestAct) -> Option<SaveUsedColumnsRequest> {
        (self.origin == Origin::Form).then(|| used_columns(&self.preview, &self.choice, act))
    }

    /// The columns among which a person chooses the amount. It is empty if there is nothing to choose.
    fn alternatives(&self) -> Vec<&Figures> {
        let mut all = self.preview.amount_candidates(&self.choice);
        if all.len() < 2 || self.has("value") {
            all.clear();
        }
        all
    }

    /// Whether several columns could be the amount, and none is chosen.
    pub(super) fn lacks_amount(&self) -> bool {
        !self.has("amount") && !self.alternatives().is_empty()
    }

    fn amount_question(&self) -> Markup {
        let alternatives = self.alternatives();
        html! {
            @if !alternatives.is_empty() { fieldset #paid {
                legend { "Which column do you pay?" }
                p .faint.small { "Each column is shown with the sum of all its rows. Only one is paid, so if a row owes two amounts, add a column with their sum." }
                @for figures in alternatives {
                    @let column = &figures.column;
                    label {
                        input type="radio" name="paid" value=(column) checked[self.choice[*column] == Some("amount")];
                        bdi .grow { (self.preview.headings[*column]) } " "
                        @if let Some(sum) = figures.written(figure) { bdi .money { (sum) } } @else { small { "Not all cells are amounts" } }
                    }
                }
            } }
        }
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
        let alternatives = Vec::from_iter(self.alternatives().iter().map(|it| it.column));
        html! {
            (self.amount_question())
            input type="hidden" name="header" value=(fingerprint(&self.preview));
            div #columns {
                @for (at, (heading, chosen)) in self.preview.headings.iter().zip(&self.choice).enumerate() {
                    div .column {
                        // The question above alone says which of those columns is the amount.
                        @let is_asked = |name: &str| name == "amount" && alternatives.contains(&at);
                        select name={ "holds." (at) } aria-label={ "The column " (heading) " holds" } {
                            option value="" { @if alternatives.contains(&at) { "See above" } @else { "Not read" } }
                            @for name in COLUMNS.into_iter().filter(|name| !is_asked(name) && (is_offered(view, name) || *chosen == Some(*name))) {
                                option value=(name) selected[*chosen == Some(name)] { (title(name)) }
                            }
                        }
                        strong { bdi { (heading) } }
                        @for row in self.preview.rows.iter().take(SHOWN_ROWS) { span { bdi { (row[at]) } } }
                    }
                }
            }
            @if view.pays() && !self.has("payee_name") {
                p .faint.small { "If the file has addresses, choose a column with each payee's whole name. Quorate can then warn of a changed wallet." }
            }
            @if self.preview.rows.len() > SHOWN_ROWS { p .faint.small { "These are the first " (SHOWN_ROWS) " rows of the file." } }
        }
    }
}
