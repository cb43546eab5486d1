//! Writes payments as CSV, one line at a time.

use quorate_invoice::lines::{self, Line};
use quorate_protocol::wire::{ListPaymentsResponse, Payment};

/// The headings of the export.
pub const EXPORT_COLUMNS: [&str; 13] = [
    "id",
    "payee",
    "payee_name",
    "asset",
    "token",
    "amount",
    "memo",
    "approvers",
    "transaction_hash",
    "block_number",
    "block_time",
    "description",
    "people",
];

/// The heading of the very last column. Programs rely on the positions of all others.
pub const MAKER_COLUMN: &str = "requested_by";

/// The person who made the request if the node knows them, and otherwise the trustee.
pub fn export_maker(payment: &Payment) -> &str {
    match (&*payment.requested_by_person, &payment.request) {
        ("", Some(request)) => &request.requested_by,
        (person, _) => person,
    }
}

/// The first line of the export. It starts with a byte-order mark, without which Excel does not
/// read the file as UTF-8. An export of several accounts has the further column `account`.
pub fn export_header(has_accounts: bool) -> Vec<u8> {
    let first = EXPORT_COLUMNS.join(",") + if has_accounts { ",account" } else { "" };
    format!("\u{feff}{first},{MAKER_COLUMN}\r\n").into()
}

/// The payments of a page, and then a note for each payment that the chain has undone. A note has
/// neither an amount nor a valid id, so that no sum and no lookup takes it for a payment.
pub fn export_entries(page: ListPaymentsResponse) -> impl Iterator<Item = Payment> {
    let notes = page.undone.into_iter().map(|it| Payment {
        tx_id: format!("UNDONE {}", it.tx_id),
        description: format!("{}. {}", it.description, it.advice),
        amount: String::new(),
        block_number: 0,
        ..it
    });
    page.payments.into_iter().flat_map(rows).chain(notes)
}

/// One row for each line, so that the amounts of an export add up to what has left the account.
fn rows(mut payment: Payment) -> Vec<Payment> {
    (payment.attachment, payment.warnings) = (None, Vec::new());
    let shared = Payment {
        calls: Vec::new(),
        movements: Vec::new(),
        ..payment.clone()
    };
    let row = |line: Line<'_>| {
        // A node of an earlier version sends no movements.
        let [payee, payee_name, asset, token, amount] = match (line.movement, line.call, &shared) {
            (Some((_, it)), ..) => [&it.payee, &it.payee_name, &it.asset, &it.token, &it.amount],
            (_, Some(it), _) => [&it.payee, &it.payee_name, &it.asset, &it.token, &it.amount],
            (.., it) => [&it.payee, &it.payee_name, &it.asset, &it.token, &it.amount],
        }
        .map(String::clone);
        Payment {
            description: line.description,
            payee,
            payee_name,
            asset,
            token,
            amount,
            ..shared.clone()
        }
    };
    lines::of(&payment).into_iter().map(row).collect()
}

/// The line of one payment. No cell of it can become a spreadsheet formula.
pub fn export_row(payment: &Payment, account: Option<&str>) -> Vec<u8> {
    let cells = export_cells(payment)
        .map(|it| cell(&it))
        .into_iter()
        .chain(account.map(cell))
        .chain([cell(export_maker(payment))]);
    (Vec::from_iter(cells).join(",") + "\r\n").into_bytes()
}

/// The cells of one payment, in the order of [`EXPORT_COLUMNS`].
pub fn export_cells(payment: &Payment) -> [String; 13] {
    let block_number = match payment.block_number {
        0 => String::new(),
        number => number.to_string(),
    };
    let cells: [&str; 13] = [
        &payment.tx_id,
        &payment.payee,
        &payment.payee_name,
        &payment.asset,
        &payment.token,
        &payment.amount,
        payment.request.as_ref().map_or("", |it| &it.memo),
        &payment.approved_by.join(" "),
        &payment.transaction_hash,
        &block_number,
        &utc(payment.block_time_ms).unwrap_or_default(),
        &payment.description,
        &payment.approved_by_people.join(" "),
    ];
    cells.map(str::to_owned)
}

/// Quotes a cell if necessary, and puts an apostrophe before a character that would start a
/// formula. That includes a character after a semicolon, because a spreadsheet program that splits
/// lines at semicolons starts a new cell there.
pub(crate) fn cell(text: &str) -> String {
    let (mut safe, mut at_start) = (String::new(), true);
    for c in text.chars().map(|c| if c.is_control() { ' ' } else { c }) {
        if at_start && "=+-@＝＋－＠".contains(c) {
            safe.push('\'');
        }
        at_start = c == ';' || (at_start && (c.is_whitespace() || c == '"'));
        safe.push(c);
    }
    match safe.contains([',', ';', '"']) {
        true => format!("\"{}\"", safe.replace('"', "\"\"")),
        false => safe,
    }
}

pub(crate) fn utc(ms: u64) -> Option<String> {
    quorate_date::Style::Iso.format(ms).filter(|_| ms >= 1_000)
}
