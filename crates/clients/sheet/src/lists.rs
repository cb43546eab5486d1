//! Reads the payment lists of wallets that have no header: an address, an amount and perhaps a label.

use quorate_invoice::amount::Written;
use quorate_protocol::compose;
use quorate_protocol::message::Message;
use quorate_protocol::wire::InputOption;

use crate::csv::SEPARATORS;
use crate::grid::{Cell, Line, Table};
use crate::header::Options;
use crate::names::is_address;
use crate::note::Note;
use crate::unread::is_number;

/// What Disperse also takes between an address and its amount.
const GAPS: [char; 2] = [' ', '='];

/// The address and the amount of a row that has nothing else, except a label.
pub(crate) fn payment(line: &Line) -> Option<[&str; 2]> {
    let (payee, amount) = match &line.cells[..] {
        [only] => only.text.split_once(GAPS)?,
        [payee, amount] | [payee, amount, _] => (&*payee.text, &*amount.text),
        _ => return None,
    };
    let amount = amount.trim_start_matches(GAPS);
    let is_payee = is_address(payee) && !payee.contains(SEPARATORS) && !payee.contains(GAPS);
    (is_payee && (is_number(amount) || amount.parse::<Written>().is_ok()))
        .then_some([payee, amount])
}

/// Gives a header to a table that begins with such a row. Any other first row could be a header.
pub(crate) fn add_header(table: &mut Table, options: &Options) -> Result<(), Note> {
    if table.lines.first().and_then(payment).is_none() {
        return Ok(());
    }
    let mut advice = Message::default();
    if options.asset.is_none() {
        advice.push(". Name the unit of its amounts with ");
        advice.push(Message::input(InputOption::Asset));
    }
    if options.id_prefix.is_none() {
        advice.push(". Give the batch a name that all trustees use, with ");
        advice.push(Message::input(InputOption::IdPrefix));
    }
    if !options.headings.is_empty() {
        advice.push(". Leave out ");
        advice.push(Message::input(InputOption::Headings));
    }
    if !advice.text.is_empty() {
        return Err(Note::of_file(compose!(
            "the file is a list of addresses and amounts, and has no header",
            advice
        )));
    }
    for line in table.lines.iter_mut().filter(|it| it.cells.len() == 1) {
        if let Some(texts) = payment(line) {
            let whole = &line.cells[0];
            let cell = |(column, text): (_, &str)| Cell {
                column,
                text: text.into(),
                ..whole.clone()
            };
            line.cells = (whole.column..).zip(texts).map(cell).collect();
            line.width = line.width.max(2);
        }
    }
    let first = &table.lines[0];
    let [payee, amount] = [0, 1].map(|at| first.cells[at].column);
    // A third cell that may be the rest of an amount gets no heading, which makes it an error.
    let is_split = |line: &Line| {
        let both = line.get(amount).zip(line.get(amount + 1));
        both.is_some_and(|(one, next)| {
            is_number(&next.text)
                && format!("{},{}", one.text, next.text)
                    .parse::<Written>()
                    .is_ok()
        })
    };
    let has_labels = table.separator != Some(b',') || !table.lines.iter().any(is_split);
    // In a row of an address, an index and an amount, the index would be paid.
    let is_unclear = |line: &&Line| {
        let both = line.get(amount).zip(line.get(amount + 1));
        both.is_some_and(|(one, next)| {
            is_address(&next.text) || is_number(&next.text) && one.text.parse::<u128>().is_ok()
        })
    };
    if let Some(line) = table.lines.iter().find(is_unclear).filter(|_| has_labels) {
        let why = "the third cell may be the amount or the token, and not a label. Add a header that names \
                   the columns, such as payee, amount and memo";
        return Err(Note::at(line.number, None, why));
    }
    let names = [(payee, "payee"), (amount, "amount")]
        .into_iter()
        .chain(has_labels.then_some((amount + 1, "memo")));
    let cells = names.map(|(column, name)| Cell {
        column,
        text: name.into(),
        ..Cell::default()
    });
    let header = Line {
        cells: cells.collect(),
        width: first.width.max(amount + 2),
        ..*first
    };
    table.lines.insert(0, header);
    table.is_list = true;
    Ok(())
}
