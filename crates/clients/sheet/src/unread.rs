//! Names everything in a file that is neither a payment, a header, a title nor a total.
//!
//! What looks like a payment is a doubt, which only a person can accept. Anything else is a plain
//! warning.

use std::collections::{BTreeMap, HashSet};

use quorate_invoice::Finding;
use quorate_invoice::{listed, quoted};
use quorate_protocol::compose;
use quorate_protocol::message::Message;
use quorate_protocol::wire::InputOption;

use crate::csv::SEPARATORS;
use crate::grid::{Cell, HEADER_WITHIN, Kind, Line, Table};
use crate::header::Layout;
use crate::names::is_address;
use crate::note::{Note, Warnings, letter};
use crate::totals::is_label;

pub(crate) struct Unread<'a> {
    layout: &'a Layout<'a>,
    /// The payees and assets of the file, and the most common assets, in lower case.
    names: HashSet<String>,
}

/// The fields of texts that may have lost their structure.
fn fields<'a>(texts: impl IntoIterator<Item = &'a str>) -> impl Iterator<Item = &'a str> {
    let all = texts
        .into_iter()
        .flat_map(|it| it.split(SEPARATORS))
        .flat_map(str::lines);
    all.map(|it| it.trim_matches([' ', '"']))
        .filter(|it| !it.is_empty())
}

fn has_digit(text: &str) -> bool {
    text.bytes().any(|byte| byte.is_ascii_digit())
}

pub(crate) fn is_number(text: &str) -> bool {
    has_digit(text)
        && text
            .chars()
            .all(|c| !c.is_alphabetic() && !"-/:".contains(c))
}

impl<'a> Unread<'a> {
    pub(crate) fn of(layout: &'a Layout<'a>) -> Self {
        let named = layout
            .body
            .iter()
            .flat_map(|line| ["payee", "asset"].map(|it| layout.columns.text(line, it)));
        let names = named
            .chain(["eth", "usdc", "usdt", "dai", "btc", "sats", "atom", "sol"])
            .filter(|it| (1..100).contains(&it.len()));
        Self {
            layout,
            names: names.map(str::to_lowercase).collect(),
        }
    }

    /// How many cells of each payment are not in the file, because the user has given them.
    fn given(&self) -> usize {
        self.layout.columns.asset.is_some().into()
    }

    fn is_name(&self, text: &str) -> bool {
        text.len() < 100 && (self.names.contains(&text.to_lowercase()) || is_address(text))
    }

    /// Whether some fields have a number, a payee or an asset, and something else.
    fn is_payment<'t>(&self, fields: impl Iterator<Item = &'t str>) -> bool {
        let (mut count, mut has_number, mut has_name) = (0, false, false);
        for field in fields.filter(|it| !is_label(it)) {
            count += 1;
            has_number = has_number || is_number(field);
            has_name = has_name || self.is_name(field);
        }
        count + self.given() >= 3 && has_number && has_name
    }

    /// Whether a row has a payment, in the header's columns or in others.
    fn holds_payment(&self, line: &Line) -> bool {
        let text = |name| self.layout.columns.text(line, name);
        let fits =
            has_digit(text("amount")) && !text("payee").is_empty() && !text("asset").is_empty();
        fits && !line.texts().any(is_label) || self.is_payment(fields(line.texts()))
    }

    /// Whether a row below the header is a comment, such as "Prepared by Ann".
    pub(crate) fn is_comment(&self, line: &Line) -> bool {
        let [only] = &line.cells[..] else {
            return false;
        };
        (only.text.contains(' ') || only.text.starts_with('#'))
            && (only.column == 0
                || !self.layout.columns.decides(only)
                || only.column == self.layout.header.cells[0].column)
            && !self.is_payment(fields(line.texts()).flat_map(str::split_whitespace))
            && fields(line.texts()).filter(|it| is_number(it)).count() == 0
    }

    pub(crate) fn warnings(&self, others: &[Table], warnings: &mut Warnings) {
        let Layout {
            above,
            header,
            body,
            table,
            ..
        } = self.layout;
        warnings.extend(others.iter().filter_map(|it| self.worksheet(it)));
        warnings.extend(above.iter().filter_map(|it| self.title(it)));
        warnings.extend(self.header());
        for line in std::iter::once(*header).chain(*body) {
            warnings.extend(
                line.cells
                    .iter()
                    .find_map(|cell| self.swallowed(line, cell)),
            );
        }
        self.columns(warnings);
        warnings.extend(table.conditional.iter().map(|range| {
            (Finding::HiddenCells, Note::of_file(format!(
                "a conditional format in {} can strike cells out or change how numbers are shown, \
                 and Quorate reads the rows without it. Delete the rows that must not be paid, and \
                 remove that format",
                quoted(range)
            )))
        }));
    }

    fn worksheet(&self, other: &Table) -> Option<(Finding, Note)> {
        let (name, read) = (quoted(&other.name), quoted(&self.layout.table.name));
        let message = format!("the worksheet {name} is not read, only {read}");
        if other.is_hidden || self.layout.options.worksheet.is_some() {
            return Some((Finding::UnreadText, Note::of_file(message)));
        }
        let is_table =
            |line: &Line| line.cells.len() + self.given() >= 3 && line.texts().any(is_number);
        let has_amounts = |line| {
            self.layout
                .options
                .names(line)
                .iter()
                .any(|it| it.0 == "amount")
        };
        let is_likely = other.is_active || other.lines.iter().take(HEADER_WITHIN).any(has_amounts);
        let payment = other
            .lines
            .iter()
            .find(|it| is_likely && is_table(it) || self.is_payment(it.texts()));
        Some(match payment {
            Some(line) => (
                Finding::UnreadPayment,
                Note::of_file(compose!(
                    format!(
                        "{message}, but its row {} looks like a payment: {}",
                        line.number,
                        line.excerpt()
                    ),
                    ". Choose the worksheet with ",
                    Message::input(InputOption::Worksheet),
                    ", and name its headings with ",
                    Message::input(InputOption::Headings)
                )),
            ),
            None if other.lines.is_empty() => return None,
            None => (Finding::UnreadText, Note::of_file(message)),
        })
    }

    fn title(&self, line: &Line) -> Option<(Finding, Note)> {
        let (text, note) = (line.excerpt(), |message| {
            Note::at(line.number, None, message)
        });
        if self.holds_payment(line) {
            return Some((
                Finding::UnreadPayment,
                note(format!(
                    "{text} looks like a payment, but is left out because it is above the header. Move \
                 it below the header, or delete it"
                )),
            ));
        }
        let least = if self.layout.columns.has("value") {
            2
        } else {
            3
        };
        let words = fields(line.texts()).flat_map(str::split_whitespace);
        let is_title = fields(line.texts()).count() < least
            && line.cells.iter().all(|it| it.kind != Kind::NoResult)
            && !self.is_payment(words);
        (!is_title).then(|| {
            (
                Finding::UnreadText,
                note(format!("{text} is above the header, and is not read")),
            )
        })
    }

    /// Finds a payment that a missing line break has joined to the header.
    fn header(&self) -> Option<(Finding, Note)> {
        let Layout {
            header,
            columns,
            body,
            ..
        } = self.layout;
        let unknown = header
            .cells
            .iter()
            .filter(|it| columns.name(it.column).is_none());
        // The payment's first cell has become the end of the last heading.
        let mut texts = unknown.clone().map(|it| &*it.text);
        let joined = texts
            .clone()
            .next()?
            .trim_start_matches(char::is_alphabetic);
        let number = texts
            .find(|it| is_number(it))
            .or(Some(joined).filter(|it| is_number(it) && !it.starts_with(' ')))?;
        let last = header.cells.last()?.column;
        let is_payment =
            unknown.count() + 2 * self.given() >= 4 && body.iter().all(|it| it.get(last).is_none());
        let reason = if is_payment {
            Finding::UnreadPayment
        } else {
            Finding::UnreadText
        };
        Some((
            reason,
            Note::at(
                header.number,
                None,
                format!(
                    "the header has the number {} in a heading. If it belongs to a payment, put a line \
             break before that payment",
                    quoted(number)
                ),
            ),
        ))
    }

    /// Finds rows inside a cell, where two stray double quotes or a careless paste have put them.
    fn swallowed(&self, line: &Line, cell: &Cell) -> Option<(Finding, Note)> {
        let (columns, text) = (self.layout.columns, &*cell.text);
        if !text.contains(SEPARATORS) {
            return None;
        }
        let separator = self.layout.table.separator.map(char::from);
        let fits = |row: &str| {
            let field = |name| row.split(separator?).nth(columns.position(name)?);
            field("value")
                .or(field("amount").filter(|_| field("asset").is_some() || self.given() > 0))
                .is_some_and(is_number)
        };
        let payment = text.lines().skip(1).find(|row| fits(row));
        // Quotes in the same column of two rows enclose the separators of one whole row.
        let last = line
            .cells
            .iter()
            .rfind(|it| columns.decides(it))
            .map_or(0, |it| it.column);
        let spans_a_row = text.contains('\n')
            && fields([text]).any(is_number)
            && separator.is_some_and(|it| text.matches(it).count() >= last.max(cell.column));
        let payment = payment.or((spans_a_row || self.is_payment(fields([text]))).then_some(text));
        let (reason, row) = match payment {
            Some(row) => (Finding::UnreadPayment, row),
            None if text.contains('\n') && text.contains(separator?) => (Finding::UnreadText, text),
            None => return None,
        };
        Some((
            reason,
            Note::at(
                line.number,
                Some(letter(cell.column)),
                format!(
                    "this cell contains {}, which is not read as a payment. If it is one, remove the \
             stray double quotes around it, and give it its own row",
                    quoted(row)
                ),
            ),
        ))
    }

    /// Names the columns that are not read, and the hidden cells that are.
    fn columns(&self, warnings: &mut Warnings) {
        let Layout {
            header,
            body,
            columns,
            ..
        } = self.layout;
        let mut found = BTreeMap::<_, Vec<_>>::new();
        for line in *body {
            for cell in &line.cells {
                let finding = match (columns.name(cell.column), cell.is_hidden) {
                    (Some("memo" | "payee_name"), true) => {
                        (Finding::UnreadText, "is read, but is hidden", "")
                    }
                    (Some(_), true) => (
                        Finding::HiddenCells,
                        "is read, but is hidden or covered by a merged cell",
                        ". Unhide the column or split the merged cell, and check its values",
                    ),
                    _ if cell.is_struck
                        && !columns.decides(cell)
                        && !is_left_out(self.layout, line) =>
                    {
                        (
                            Finding::UnreadText,
                            "does not decide what is paid, but is struck out",
                            "",
                        )
                    }
                    (None, true) => (
                        Finding::UnreadText,
                        "is hidden and is not read, but has content",
                        "",
                    ),
                    (None, false) => (Finding::UnreadColumn, "is not read, but has content", ""),
                    (Some(_), false) => continue,
                };
                found
                    .entry((cell.column, finding))
                    .or_default()
                    .push(line.number);
            }
        }
        for ((column, (reason, what, advice)), rows) in found {
            let heading = header
                .get(column)
                .map_or("no heading".to_owned(), |it| quoted(&it.text));
            let (column, noun) = (letter(column), if rows.len() == 1 { "row" } else { "rows" });
            let rows = listed(rows, 5);
            warnings.push((
                reason,
                Note::of_file(format!(
                    "column {column} ({heading}) {what} in {noun} {rows}{advice}"
                )),
            ));
        }
    }
}

/// Whether a person who looks at the worksheet would take a row as deleted.
pub(crate) fn is_left_out(layout: &Layout<'_>, line: &Line) -> bool {
    let is_struck = |name: &&str| {
        layout
            .columns
            .cell(line, name)
            .is_some_and(|it| it.is_struck)
    };
    line.is_hidden
        || [layout.columns.key(), "payee", "amount", "asset", "value"]
            .iter()
            .any(is_struck)
}
