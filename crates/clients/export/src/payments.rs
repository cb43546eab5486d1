//! Writes payments as CSV, one line at a time.

use quorate_invoice::lines::{self, Line};
use quorate_protocol::wire::{ListPaymentsResponse, Payment};

use crate::zone::{Zone, known_time, local_cells, local_columns};

/// The headings of the export.
pub(crate) const EXPORT_COLUMNS: [&str; 13] = [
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

/// The heading of the last column before those of a zone. Programs rely on all positions.
pub(crate) const MAKER_COLUMN: &str = "requested_by";

/// The person who made the request if the node knows them, and otherwise the trustee.
pub fn export_maker(payment: &Payment) -> &str {
    match (&*payment.requested_by_person, &payment.request) {
        ("", Some(request)) => &request.requested_by,
        (person, _) => person,
    }
}

/// The first line of the export. It starts with a byte-order mark, without which Excel does not
/// read the file as UTF-8. An export of several accounts has the further column `account`.
pub fn export_header(has_accounts: bool, zone: Option<&Zone>) -> Vec<u8> {
    let mut headings = EXPORT_COLUMNS.to_vec();
    headings.extend(has_accounts.then_some("account"));
    headings.push(MAKER_COLUMN);
    headings.extend(local_columns(zone));
    format!("\u{feff}{}\r\n", headings.join(",")).into()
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
pub fn export_row(payment: &Payment, account: Option<&str>, zone: Option<&Zone>) -> Vec<u8> {
    let cells = export_cells(payment)
        .map(|it| cell(&it))
        .into_iter()
        .chain(account.map(cell))
        .chain([cell(export_maker(payment))])
        .chain(local_cells(zone, payment.block_time_ms));
    (Vec::from_iter(cells).join(",") + "\r\n").into_bytes()
}

/// The heading of the optional last column, which has the name of each payment's run.
pub const RUN_COLUMN: &str = "run";

/// Adds a last cell to the header or to the line of a payment.
pub fn with_last_cell(mut line: Vec<u8>, text: &str) -> Vec<u8> {
    line.truncate(line.len().saturating_sub("\r\n".len()));
    line.extend(format!(",{}\r\n", cell(text)).bytes());
    line
}

/// The cells of one payment, in the order of [`EXPORT_COLUMNS`].
pub(crate) fn export_cells(payment: &Payment) -> [String; 13] {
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
    quorate_date::Style::Iso.format(known_time(ms)?)
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::Request;

    use super::*;

    fn text(line: Vec<u8>) -> String {
        String::from_utf8(line).unwrap()
    }

    #[test]
    fn no_exported_cell_is_a_formula() {
        let payment = Payment {
            tx_id: "-1".into(),
            payee_name: "\t@x".into(),
            request: Some(Request {
                memo: "=A(\"b\",1);+2".into(),
                ..Request::default()
            }),
            approved_by: vec!["a".into(), "b".into()],
            approved_by_people: vec!["ann".into(), "ben".into()],
            requested_by_person: "-cleo".into(),
            block_time_ms: 1_700_000_000_000,
            ..Payment::default()
        };
        assert_eq!(
            text(export_row(&payment, None, None)),
            "'-1,, '@x,,,,\"'=A(\"\"b\"\",1);'+2\",a b,,,2023-11-14T22:13:20Z,,ann ben,'-cleo\r\n"
        );
        assert_eq!(text(export_header(false, None)).split(',').count(), 14);
    }

    #[test]
    fn a_zone_adds_the_local_date_and_moves_no_column() {
        let west = Zone::named("America/Los_Angeles").unwrap();
        let payment = Payment {
            block_time_ms: quorate_date::read_time("2027-02-01T07:59:58Z").unwrap(),
            ended_ms: quorate_date::read_time("2027-02-01T08:13:00Z").unwrap(),
            ..Payment::default()
        };
        let header = |zone| text(export_header(true, zone));
        assert_eq!(
            header(Some(&west)),
            header(None).replace('\r', ",local_date,time_zone\r")
        );
        let row = |zone| text(export_row(&payment, Some("base"), zone));
        assert_eq!(
            row(Some(&west)),
            row(None).replace('\r', ",2027-01-31,America/Los_Angeles\r")
        );
    }
}
