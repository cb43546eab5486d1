//! Reads spreadsheets of payments, and writes the CSV export of paid ones.
//!
//! [`read`] turns a CSV or xlsx file into a [`Sheet`]. It passes payees, amounts and assets on as
//! text, because only the node has the address book that gives them a meaning. [`export_header`]
//! and [`export_row`] write the export one line at a time.

mod cells;
mod export;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::fmt;

use quorate_protocol::wire::request_item::What;
use quorate_protocol::wire::{Choice, ItemError, PaymentOrder, RequestItem, choice};

use cells::{Cell, Format, Line};
pub use export::{export_header, export_row};

/// The most rows that a file may have below its header.
pub const MAX_ROWS: usize = 20_000;

/// The largest file, in bytes.
pub const MAX_FILE_LEN: usize = 16 << 20;

/// The most bytes that an xlsx file may have once it is unpacked.
pub const MAX_UNPACKED_LEN: usize = 64 << 20;

/// The header must be among this many first rows that are not empty.
const HEADER_WITHIN: usize = 100;

/// The columns that are read. Columns with other names are ignored.
const NAMES: [&str; 6] = ["id", "payee", "amount", "asset", "value", "memo"];

/// The valid rows of a spreadsheet. Their ids are all different.
#[derive(Clone, Debug, PartialEq)]
pub struct Sheet {
    /// The rows below the header, without the empty ones.
    pub rows: Vec<Row>,
    columns: Columns,
}

/// One row of a spreadsheet.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// The row's number as a spreadsheet program shows it, starting at 1.
    pub line: usize,
    /// What the row asks for.
    pub item: RequestItem,
}

/// What is wrong with a file, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SheetError {
    /// The row's number, unless the error is about the whole file.
    pub line: Option<usize>,
    /// The column's letter and name, such as `C (amount)`, if the error is about one cell.
    pub column: Option<String>,
    /// What is wrong, and how to correct it.
    pub message: String,
}

impl SheetError {
    fn of_file(message: impl fmt::Display) -> Self {
        Self {
            line: None,
            column: None,
            message: message.to_string(),
        }
    }

    fn at(line: usize, column: Option<String>, message: impl fmt::Display) -> Self {
        Self {
            line: Some(line),
            column,
            message: message.to_string(),
        }
    }
}

impl fmt::Display for SheetError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.line, &self.column) {
            (Some(line), Some(column)) => write!(f, "row {line}, column {column}: ")?,
            (Some(line), None) => write!(f, "row {line}: ")?,
            (None, _) => {}
        }
        f.write_str(&self.message)
    }
}

impl std::error::Error for SheetError {}

impl Sheet {
    /// Adds the row and the column to the node's error about `rows[index]`.
    pub fn locate(&self, index: usize, error: &ItemError) -> SheetError {
        let name = match error.field.as_str() {
            "tx_id" => "id",
            other => other,
        };
        SheetError {
            line: self.rows.get(index).map(|row| row.line),
            column: self.columns.label(name),
            message: error.message.clone(),
        }
    }
}

/// Reads a CSV or xlsx file. The content decides which of the two it is.
///
/// # Errors
/// Returns every error that was found, in the order of the rows.
pub fn read(bytes: &[u8]) -> Result<Sheet, Vec<SheetError>> {
    let (lines, format) = cells::read(bytes).map_err(|error| vec![error])?;
    let (header, body) = split_at_header(&lines).map_err(|error| vec![error])?;
    let columns = Columns::of(header).map_err(|error| vec![error])?;
    if body.is_empty() {
        return Err(vec![SheetError::of_file(
            "the file has no rows below its header",
        )]);
    }
    if body.len() > MAX_ROWS {
        return Err(vec![too_many_rows()]);
    }
    let (mut rows, mut errors, mut seen) = (Vec::new(), Vec::new(), HashMap::new());
    for line in body {
        match columns.item(header, line, format) {
            Err(error) => errors.push(error),
            Ok(item) => {
                let line = line.number;
                let first = *seen.entry(item.tx_id.clone()).or_insert(line);
                if first != line {
                    let id = &item.tx_id;
                    let message =
                        format!("the id {id:?} is also in row {first}. Give each row its own id");
                    errors.push(SheetError::at(line, columns.label("id"), message));
                }
                rows.push(Row { line, item });
            }
        }
    }
    match errors.is_empty() {
        true => Ok(Sheet { rows, columns }),
        false => Err(errors),
    }
}

fn too_many_rows() -> SheetError {
    SheetError::of_file(format!(
        "the file has more than {MAX_ROWS} rows. Split it into smaller files"
    ))
}

/// The cells of a row that hold the name of a known column.
fn names(line: &Line) -> impl Iterator<Item = (&'static str, usize)> {
    line.cells.iter().filter_map(|(column, cell)| {
        let text = cell.text().ok()?;
        let name = NAMES.iter().find(|name| name.eq_ignore_ascii_case(text))?;
        Some((*name, *column))
    })
}

/// Returns the header and the rows below it. The header is the first row with two known names.
fn split_at_header(lines: &[Line]) -> Result<(&Line, &[Line]), SheetError> {
    let mut first = lines.iter().take(HEADER_WITHIN);
    match first.position(|line| names(line).count() >= 2) {
        Some(at) => Ok((&lines[at], &lines[at + 1..])),
        None => Err(SheetError::of_file(
            "the file has no header. Add a row that names the columns id, payee, amount and \
             asset, or the columns id and value. A column named memo is optional",
        )),
    }
}

/// The position of each known column.
#[derive(Clone, Debug, PartialEq)]
struct Columns(HashMap<&'static str, usize>);

impl Columns {
    fn of(header: &Line) -> Result<Self, SheetError> {
        let refuse = |message: String| Err(SheetError::at(header.number, None, message));
        let mut found = HashMap::new();
        for (name, column) in names(header) {
            if let Some(first) = found.insert(name, column) {
                let (first, second) = (letter(first), letter(column));
                return refuse(format!(
                    "the columns {first} and {second} are both named {name}. Rename one of them"
                ));
            }
        }
        let has = |name: &str| found.contains_key(name);
        let needed: &[&str] = match has("value") {
            true if has("payee") || has("amount") || has("asset") => {
                return refuse(
                    "the header has a value column and also columns of a payment. Use either \
                     id, payee, amount and asset, or id and value"
                        .into(),
                );
            }
            true => &["id"],
            false => &NAMES[..4],
        };
        match needed.iter().find(|name| !has(name)) {
            Some(name) => refuse(format!("the header has no column named {name}. Add one")),
            None => Ok(Self(found)),
        }
    }

    fn label(&self, name: &str) -> Option<String> {
        Some(format!("{} ({name})", letter(*self.0.get(name)?)))
    }

    fn item(&self, header: &Line, line: &Line, format: Format) -> Result<RequestItem, SheetError> {
        // An unquoted separator in a cell moves all later cells, which could change the amount.
        let unnamed = line.cells.iter().find(|(at, _)| header.get(*at).is_none());
        if let Some((column, _)) = unnamed.filter(|_| format != Format::Xlsx) {
            return Err(SheetError::at(
                line.number,
                Some(letter(*column)),
                "this cell is in a column without a name. If an amount or a memo contains the \
                 separator, put it in double quotes. Otherwise name the column in the header",
            ));
        }
        let refuse = |name, message: String| SheetError::at(line.number, self.label(name), message);
        let cell = |name: &str| self.0.get(name).and_then(|column| line.get(*column));
        let text = |name| match cell(name).map(Cell::text) {
            Some(text) => text.map_err(|why| refuse(name, why.into())),
            None if name == "memo" => Ok(""),
            None => Err(refuse(name, format!("the {name} is missing"))),
        };
        let tx_id = text("id")?.to_owned();
        let what = if self.0.contains_key("value") {
            What::Value(value(text("value")?).map_err(|why| refuse("value", why))?)
        } else {
            let amount = text("amount")?;
            let is_text = matches!(cell("amount"), Some(Cell::Text(_)));
            if format != Format::Commas && is_text && may_group_thousands(amount) {
                let whole = amount.replace('.', "");
                let message = format!(
                    "the amount {amount} is ambiguous, because the point may separate thousands. \
                     Write {whole} or {amount}0"
                );
                return Err(refuse("amount", message));
            }
            if let Some(rest) = self.rest_of_amount(line, amount, format) {
                let message = format!(
                    "{amount},{rest} may be one amount that its comma has split into two cells. \
                     Write the amount with a decimal point and no comma, such as {amount}.00"
                );
                return Err(refuse("amount", message));
            }
            What::Order(PaymentOrder {
                payee: text("payee")?.to_owned(),
                amount: amount.to_owned(),
                asset: text("asset")?.to_owned(),
            })
        };
        let memo = text("memo")?.split(['\r', '\n', '\t', '\u{2028}', '\u{2029}']);
        let memo: Vec<_> = memo.filter(|part| !part.is_empty()).collect();
        Ok(RequestItem {
            tx_id,
            what: Some(what),
            memo: memo.join(" "),
        })
    }

    /// Returns the cell after a whole amount, if that cell looks like the digits after a comma.
    fn rest_of_amount<'a>(&self, line: &'a Line, amount: &str, format: Format) -> Option<&'a str> {
        let next = self.0.get("amount")? + 1;
        let rest = line.get(next)?.text().ok()?;
        let (whole, decimals) = rest.split_once('.').unwrap_or((rest, "0"));
        let is_split = format == Format::Commas
            && self.0.get("id") != Some(&next)
            && whole.len() <= 3
            && [amount, whole, decimals].into_iter().all(is_digits);
        is_split.then_some(rest)
    }
}

fn is_digits(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether an amount has the form `1.250`, which means 1250 in many countries.
fn may_group_thousands(amount: &str) -> bool {
    amount.split_once('.').is_some_and(|(head, tail)| {
        let fits = head.len() <= 3 && !head.starts_with('0') && tail.len() == 3;
        fits && is_digits(head) && is_digits(tail)
    })
}

fn value(text: &str) -> Result<Choice, String> {
    let kind = match text.strip_prefix("0x").or(text.strip_prefix("0X")) {
        Some(digits) => hex::decode(digits).ok().map(choice::Kind::Data),
        None => text.parse().ok().map(choice::Kind::Number),
    };
    match kind {
        Some(_) => Ok(Choice { kind }),
        None => Err(format!(
            "{text:?} is not a valid value. Write a whole number from 0 to {}, or 0x and pairs \
             of hexadecimal digits",
            u64::MAX
        )),
    }
}

/// A column's letters: A for 0, and AA for 26.
fn letter(column: usize) -> String {
    let last = char::from(b'A' + (column % 26) as u8);
    match column / 26 {
        0 => last.into(),
        more => format!("{}{last}", letter(more - 1)),
    }
}
