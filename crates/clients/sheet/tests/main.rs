//! The tests of the reader and of the export.

mod agreement;
mod columns;
mod many_ways;
mod text;
mod workbooks;

use quorate_protocol::wire::PaymentOrder;
use quorate_protocol::wire::request_item::What;
use quorate_sheet::{Note, Options, Row, Sheet};

fn read(bytes: &[u8]) -> Result<Sheet, Vec<Note>> {
    agreement::reviewed(bytes, &Options::default(), "1")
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
    let sheet = match agreement::reviewed(bytes.as_ref(), options, "1") {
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
