//! The tests of the reader and of the export.

mod many_ways;
mod text;
mod workbooks;

use quorate_protocol::wire::PaymentOrder;
use quorate_protocol::wire::request_item::What;
use quorate_sheet::{Note, Options, Row, Sheet};

fn read(bytes: &[u8]) -> Result<Sheet, Vec<Note>> {
    quorate_sheet::read(bytes, &Options::default())
}

fn error(bytes: impl AsRef<[u8]>) -> String {
    read(bytes.as_ref()).unwrap_err()[0].to_string()
}

fn order(row: &Row) -> PaymentOrder {
    match &row.item.what {
        Some(What::Order(order)) => order.clone(),
        _ => PaymentOrder::default(),
    }
}

fn amount(bytes: impl AsRef<[u8]>) -> String {
    order(&read(bytes.as_ref()).unwrap().rows[0]).amount
}

/// The ids with their amounts and then the warnings, or else the first error.
fn told_with(bytes: impl AsRef<[u8]>, options: &Options) -> String {
    let sheet = match quorate_sheet::read(bytes.as_ref(), options) {
        Ok(sheet) => sheet,
        Err(errors) => return format!("error: {}", errors[0]),
    };
    let rows = sheet
        .rows
        .iter()
        .map(|it| format!("{}={}", it.item.tx_id, order(it).amount));
    let warnings = sheet
        .warnings
        .iter()
        .map(|(reason, note)| format!("{reason}: {note}"));
    rows.chain(warnings).collect::<Vec<_>>().join(" ")
}

fn told(bytes: impl AsRef<[u8]>) -> String {
    told_with(bytes, &Options::default())
}
