//! Writes an account statement as CSV, one line at a time.

use quorate_protocol::wire::{AccountLine, AccountSummary, AssetSummary};

use crate::payments::{cell, utc};
use crate::zone::{Zone, local_cells, local_columns};

/// The headings of a statement's lines.
pub(crate) const STATEMENT_COLUMNS: [&str; 14] = [
    "kind",
    "time",
    "asset",
    "amount",
    "id",
    "counterparty",
    "counterparty_name",
    "memo",
    "approvers",
    "people",
    "token",
    "transaction_hash",
    "block_number",
    "description",
];

/// The headings of a statement's totals.
pub const SUMMARY_COLUMNS: [&str; 9] = [
    "Asset",
    "Opening",
    "Deposits",
    "Payments",
    "Fees",
    "Unexplained",
    "Closing",
    "Result",
    "Outflows",
];

/// The first line of the file, with the byte-order mark that Excel needs.
pub fn statement_header(zone: Option<&Zone>) -> Vec<u8> {
    let headings = [&STATEMENT_COLUMNS[..], local_columns(zone)].concat();
    format!("\u{feff}{}\r\n", headings.join(",")).into()
}

/// Says which account and which blocks a statement covers.
pub fn statement_heading(summary: &AccountSummary) -> String {
    format!(
        "Account {}, after block {} up to block {}",
        summary.address, summary.opening_block, summary.closing_block
    )
}

/// The cells of one line, in the order of [`STATEMENT_COLUMNS`].
pub(crate) fn statement_cells(line: &AccountLine) -> [String; 14] {
    let block = Some(line.block_number).filter(|it| *it > 0);
    let cells: [&str; 14] = [
        &line.kind,
        &utc(line.time_ms).unwrap_or_default(),
        &line.asset,
        &line.amount,
        &line.tx_id,
        &line.counterparty,
        &line.counterparty_name,
        &line.memo,
        &line.approved_by.join(" "),
        &line.approved_by_people.join(" "),
        &line.token,
        &line.transaction_hash,
        &block.map(|it| it.to_string()).unwrap_or_default(),
        &line.description,
    ];
    cells.map(str::to_owned)
}

/// One line of the file. No cell can become a formula, but a negative amount stays a number.
pub fn statement_row(line: &AccountLine, zone: Option<&Zone>) -> Vec<u8> {
    let cells = STATEMENT_COLUMNS.into_iter().zip(statement_cells(line));
    let cells = cells.map(|(name, text)| match text.parse::<f64>() {
        Ok(number) if name == "amount" && number.is_finite() => text,
        _ => cell(&text),
    });
    let cells = cells.chain(local_cells(zone, line.time_ms));
    (Vec::from_iter(cells).join(",") + "\r\n").into_bytes()
}

/// The totals of one asset, in the order of [`SUMMARY_COLUMNS`].
pub fn summary_cells(it: &AssetSummary) -> [String; 9] {
    let result = match &*it.unexplained {
        _ if !matches!(&*it.outflows, "" | "0") => match it.incomplete {
            true => "incomplete: money may have left without approval",
            false => "differs from the chain: MONEY HAS LEFT WITHOUT APPROVAL",
        },
        _ if it.reconciled => "agrees with the chain",
        "" | "0" => "incomplete",
        _ if it.incomplete => "incomplete",
        _ => "differs from the chain",
    };
    let sum = |name: &str, sum: &str| match sum {
        _ if it.partial_sums.iter().all(|it| it != name) => sum.to_owned(),
        "" | "0" => String::new(),
        _ => format!("at least {sum}"),
    };
    let cells: [&str; 9] = [
        &it.asset,
        &it.opening,
        &sum("deposits", &it.deposits),
        &it.payments,
        &sum("fees", &it.fees),
        &it.unexplained,
        &it.closing,
        result,
        &sum("outflows", &it.outflows),
    ];
    cells.map(|it| if it.is_empty() { "not known" } else { it }.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_incomplete_statement_only_suspects_a_loss() {
        let it = AssetSummary {
            outflows: "700".into(),
            incomplete: true,
            ..AssetSummary::default()
        };
        assert!(summary_cells(&it)[7].starts_with("incomplete: money may"));
    }

    #[test]
    fn only_an_amount_may_start_with_a_minus_sign() {
        let row = |amount: &str| {
            let line = AccountLine {
                amount: amount.into(),
                tx_id: "-1".into(),
                memo: "=1+1".into(),
                ..AccountLine::default()
            };
            statement_row(&line, None)
        };
        assert_eq!(row("-1.50"), b",,,-1.50,'-1,,,'=1+1,,,,,,\r\n");
        assert!(row("-1+A1").starts_with(b",,,'-1+A1,"));
    }
}
