//! Reads the payment lists of wallets, which have no asset column and often no header.

use quorate_invoice::amount::{check_unit, is_sat};
use quorate_invoice::quoted;

use crate::csv::SEPARATORS;
use crate::grid::{Cell, Line, Table};
use crate::header::{Layout, Options};
use crate::note::Note;
use crate::unread::{is_address, is_number};

/// Whether a row has only an address and an amount, and the user has named the asset.
pub(crate) fn is_bare(line: &Line, options: &Options) -> bool {
    let [payee, amount] = &line.cells[..] else {
        return false;
    };
    options.asset.is_some()
        && options.headings.is_empty()
        && is_address(&payee.text)
        && !payee.text.contains(SEPARATORS)
        && is_number(&amount.text)
}

/// Gives a header to a table that begins with a bare row. Any other first row could name the unit.
pub(crate) fn add_header(table: &mut Table, options: &Options) {
    let first = table.lines.first().filter(|it| is_bare(it, options));
    if let Some(first) = first.filter(|_| options.header_of(table).is_none()) {
        let heading = |(cell, name): (&Cell, &str)| Cell {
            column: cell.column,
            text: name.into(),
            ..Cell::default()
        };
        let cells = first.cells.iter().zip(["payee", "amount"]).map(heading);
        let header = Line {
            cells: cells.collect(),
            ..*first
        };
        table.lines.insert(0, header);
    }
}

/// Refuses a named asset if a title or the heading of the amounts has another unit.
pub(crate) fn check_asset(layout: &Layout<'_>) -> Result<(), Note> {
    let (columns, header) = (layout.columns, layout.header);
    let Some(asset) = &columns.asset else {
        return Ok(());
    };
    let spell = |text: &str| text.to_lowercase().replace("satoshi", "sat");
    let is_other = |unit: &&str| !is_address(asset) && check_unit(unit, asset).is_err();
    let is_apart = |it: char| it.is_whitespace() || "()[]_-,.:/".contains(it);
    // An unknown word beside "amount" may be a unit. A heading of one word is only a name.
    let heading = spell(columns.text(header, "amount"));
    let heading = heading.replace("amount", " amount ");
    let words = Vec::from_iter(heading.split(is_apart).filter(|it| !it.is_empty()));
    let is_unit = |it: &&str| match words.len() {
        1 => is_sat(it) || it.ends_with("btc") || ["bits", "msat", "usd", "eur"].contains(it),
        _ => ![
            "amount", "value", "in", "net", "gross", "total", "due", "payment",
        ]
        .contains(it),
    };
    let titles = spell(&Vec::from_iter(layout.above.iter().flat_map(Line::texts)).join(" "));
    let in_titles = titles.split(is_apart).filter(|it| is_sat(it));
    match words.iter().copied().filter(is_unit).chain(in_titles).find(is_other) {
        None => Ok(()),
        Some(unit) => Err(columns.note(header.number, "amount", format!(
            "the file seems to count its amounts in {}, but --asset is {}. Quorate converts no \
             amounts, so name the file's own unit. If that word is not a unit, remove it from the file",
            quoted(unit), quoted(asset)
        ))),
    }
}
