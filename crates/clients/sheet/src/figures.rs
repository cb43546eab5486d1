//! Finds the columns that hold numbers, and adds each one up. A person who chooses among them knows
//! the sum that is due far better than the headings of an export.

use std::collections::BTreeMap;

use quorate_invoice::amount::{self, Mark, Written};

use crate::amounts;
use crate::grid::{Cell, Kind, Line};
use crate::names::{ASSETS, CURRENCIES, is_address, is_ticker};
use crate::totals::is_label;

/// No asset of a spreadsheet has more decimals.
const DECIMALS: u32 = 18;

/// A column that has numbers other than 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Figures {
    /// Its position among the headings.
    pub column: usize,
    /// The sum of all rows, or one for each asset if the rows have several. There is none if a cell
    /// cannot be read for certain.
    pub sums: Vec<Sum>,
}

/// The sum of some rows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sum {
    /// A plain number.
    pub number: String,
    /// The asset as the file spells it, in capitals. It is empty if all rows have the same.
    pub asset: String,
}

impl Figures {
    /// Its sums in one line, with each number written by `figure`.
    pub fn written(&self, figure: impl Fn(&str) -> String) -> Option<String> {
        let with_asset = |sum: &Sum| format!("{} {}", figure(&sum.number), sum.asset);
        let all = Vec::from_iter(self.sums.iter().map(with_asset));
        (!all.is_empty()).then(|| all.join(" and ").trim().replace("  ", " "))
    }
}

fn written(cell: &Cell) -> Option<Written> {
    match cell.kind {
        Kind::Text => {
            let written = cell.text.parse::<Written>().ok()?;
            let unit = written.unit.to_lowercase();
            let is_currency = CURRENCIES.split([' ', '/']).any(|known| known == unit);
            let may_lead = is_currency || is_ticker(&written.unit);
            let is_code = cell.text.starts_with(char::is_alphabetic) && !may_lead;
            (!is_code && (written.unit.len() <= 5 || may_lead)).then_some(written)
        }
        Kind::Number | Kind::Computed => {
            let number = amounts::number(cell).map_or(cell.text.to_string(), |(number, _)| number);
            // The zero settles that the point of `1.125` is a decimal point.
            let padding = if number.contains('.') { "0" } else { "" };
            let exact = format!("{number}{padding}").parse::<Written>().ok()?;
            match exact.ambiguity() {
                Some(_) => number.parse().ok(),
                None => Some(exact),
            }
        }
        Kind::NoResult | Kind::Error | Kind::Date => None,
    }
}

fn is_word(cell: &Cell) -> bool {
    cell.text.contains(char::is_alphabetic) && written(cell).is_none()
}

/// The rows that may be payments. A total has fewer words than the first row, and a label or none.
fn payments(body: &[Line]) -> Vec<&Line> {
    let words = |line: &Line| line.cells.iter().filter(|cell| is_word(cell)).count();
    let usual = body.first().map_or(0, words);
    let is_total = |line: &Line| {
        let is_unnamed = line.texts().any(is_label) || words(line) == 0;
        is_unnamed && words(line) < usual && !line.texts().any(is_address)
    };
    let is_struck = |line: &Line| line.cells.iter().any(|cell| cell.is_struck);
    let rows = body.iter();
    Vec::from_iter(rows.filter(|line| !line.is_hidden && !is_struck(line) && !is_total(line)))
}

fn is_zero(number: &Written) -> bool {
    let plain = number.with(Mark::Point).or(number.with(Mark::Comma));
    plain.is_some_and(amounts::is_zero)
}

/// Whether the cells count the rows from 1 on.
fn is_counter(cells: &[&Cell]) -> bool {
    let counts = |(cell, number): (&&Cell, u32)| *cell.text == number.to_string();
    cells.len() >= 3 && cells.iter().zip(1..).all(counts)
}

fn sum(cells: &[&Cell], text_mark: Option<Mark>) -> Option<String> {
    let mut units = 0_u128;
    // Accounting formats show a dash for 0.
    for cell in cells
        .iter()
        .filter(|cell| !matches!(&*cell.text, "-" | "–"))
    {
        let number = written(cell)?;
        let mark = match cell.kind {
            Kind::Text if number.ambiguity().is_some() => text_mark?,
            Kind::Text => number.only_mark().unwrap_or(Mark::Point),
            _ => Mark::Point,
        };
        units = units.checked_add(amount::read(number.with(mark)?, "", DECIMALS).ok()?)?;
    }
    Some(amount::write(units, DECIMALS))
}

/// The first column that names a known asset or currency in most rows.
fn asset_column(header: &Line, rows: &[&Line]) -> Option<usize> {
    let is_asset = |cell: &Cell| {
        let mut known = ASSETS.split([' ', '/']).chain(CURRENCIES.split([' ', '/']));
        known.any(|known| known.eq_ignore_ascii_case(&cell.text))
    };
    let sample = &rows[..rows.len().min(100)];
    let mut columns = header.cells.iter().map(|heading| heading.column);
    columns.find(|column| {
        let cells = sample.iter().filter_map(|line| line.get(*column));
        2 * cells.filter(|cell| is_asset(cell)).count() > sample.len()
    })
}

/// Adds a column up for each asset, because a sum of ether and dollars would match no figure.
fn sums(rows: &[&Line], column: usize, assets: Option<usize>, mark: Option<Mark>) -> Vec<Sum> {
    let mut by_asset = BTreeMap::<String, Vec<&Cell>>::new();
    for line in rows {
        let Some(cell) = line.get(column) else {
            continue;
        };
        let asset = match assets.and_then(|assets| line.get(assets)) {
            Some(named) => named.text.to_string(),
            None => written(cell).map(|number| number.unit).unwrap_or_default(),
        };
        by_asset.entry(asset.to_uppercase()).or_default().push(cell);
    }
    // Many files write their only unit in just some of the cells.
    if by_asset.keys().filter(|asset| !asset.is_empty()).count() < 2 {
        let cells = by_asset.into_values().flatten().collect();
        by_asset = BTreeMap::from([(String::new(), cells)]);
    }
    let all = by_asset.into_iter().map(|(asset, cells)| {
        let number = sum(&cells, mark)?;
        Some(Sum { number, asset })
    });
    Option::from_iter(all).unwrap_or_default()
}

/// Looks at every row, because the first rows of a column may be empty.
pub(crate) fn of(header: &Line, body: &[Line], given_mark: Option<Mark>) -> Vec<Figures> {
    let rows = payments(body);
    let assets = asset_column(header, &rows);
    let mut all = Vec::new();
    for (at, heading) in header.cells.iter().enumerate() {
        let cells = Vec::from_iter(rows.iter().filter_map(|line| line.get(heading.column)));
        let numbers = Vec::from_iter(cells.iter().filter_map(|cell| written(cell)));
        let words = cells.iter().filter(|cell| is_word(cell)).count();
        // A formula without a result may be the net amount, so the gross amount is not the only one.
        let has_formulas = cells
            .iter()
            .any(|it| matches!(it.kind, Kind::NoResult | Kind::Error));
        let has_numbers = !numbers.iter().all(is_zero) && numbers.len() >= words;
        if !has_numbers && !has_formulas || at == 0 && is_counter(&cells) {
            continue;
        }
        let mark = given_mark.or_else(|| numbers.iter().find_map(Written::only_mark));
        all.push(Figures {
            column: at,
            sums: sums(&rows, heading.column, assets, mark),
        });
    }
    all
}
