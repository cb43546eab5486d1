//! `quorate export --statement` writes the lines of an account statement as the node sends them,
//! and then shows its totals.

use indicatif::ProgressBar;
use quorate_export::{
    SUMMARY_COLUMNS, Zone, statement_header, statement_heading, statement_row, summary_cells,
};
use quorate_wire::v1::{AccountLine, AccountSummary, GetAccountStatementRequest};

use super::add_local_date;
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::output::{self, Out, message_json};

/// The node and the period of a statement.
#[derive(Clone, Copy)]
pub(super) struct Wanted<'a> {
    pub(super) client: &'a Client,
    pub(super) period: GetAccountStatementRequest,
    pub(super) zone: Option<&'a Zone>,
    pub(super) out: Out,
    /// Lines that go to standard output must not be mixed with a spinner.
    pub(super) shows_progress: bool,
}

/// Passes each line to `take`. The summary is empty if the reader has closed standard output.
pub(super) async fn each_line(
    wanted: Wanted<'_>,
    mut take: impl FnMut(&AccountLine) -> Outcome,
) -> Outcome<AccountSummary> {
    let bar = match wanted.out.is_live() && wanted.shows_progress {
        true => ProgressBar::new_spinner(),
        false => ProgressBar::hidden(),
    };
    let mut statement = wanted.client.account_statement(wanted.period).await?;
    while !output::is_closed() {
        let part = wanted.client.explained(statement.next().await)?;
        for line in &part.lines {
            take(line)?;
            let warning = match &*line.kind {
                "missing" => line.description.clone(),
                "outflow" => format!(
                    "{} {} in the transaction {} is {}",
                    line.amount, line.asset, line.transaction_hash, line.description
                ),
                _ => continue,
            };
            bar.suspend(|| wanted.out.note(format!("warning: {warning}")));
        }
        if let Some(summary) = part.summary {
            return Ok(summary);
        }
        if !part.progress.is_empty() {
            bar.set_message(part.progress);
        }
    }
    Ok(AccountSummary::default())
}

/// Writes the statement as CSV or JSON.
pub(super) async fn export(
    wanted: Wanted<'_>,
    is_json: bool,
    mut write: impl FnMut(&[u8]) -> Outcome,
) -> Outcome<AccountSummary> {
    // Nothing is written before the first line, so that an early error is the only output.
    let mut before = match is_json {
        true => b"{\"lines\":[\n".to_vec(),
        false => statement_header(wanted.zone),
    };
    let summary = each_line(wanted, |line| {
        let (row, next) = match is_json {
            true => {
                let mut json = message_json("AccountLine", line);
                add_local_date(&mut json, wanted.zone, line.time_ms);
                (json.to_string().into_bytes(), ",\n")
            }
            false => (statement_row(line, wanted.zone), ""),
        };
        write(&[std::mem::replace(&mut before, next.into()), row].concat())
    })
    .await?;
    if is_json {
        let summary = message_json("AccountSummary", &summary);
        write(format!("\n],\"summary\":{summary}}}\n").as_bytes())?;
    }
    Ok(summary)
}

/// Prints the statement of one among several accounts, once it is complete.
pub(super) async fn print(wanted: Wanted<'_>) -> Outcome {
    let out = wanted.out;
    let mut whole = Vec::new();
    let summary = export(wanted, out.is_json(), |bytes| {
        whole.extend_from_slice(bytes);
        Ok(())
    })
    .await?;
    if out.is_json() {
        out.json(&serde_json::from_slice(&whole).map_err(Failure::failed)?);
    } else {
        // A byte order mark belongs only at the start of a file.
        out.raw(String::from_utf8_lossy(&whole).trim_start_matches('\u{feff}'));
        out.note(totals(&summary).join("\n"));
    }
    Ok(())
}

/// The totals as lines of text. A table would break long amounts across lines.
pub(super) fn totals(summary: &AccountSummary) -> Vec<String> {
    let mut lines = vec![statement_heading(summary)];
    for totals in &summary.assets {
        let [asset, figures @ .., result, outflows] = summary_cells(totals);
        lines.push(format!("{asset}: {result}"));
        let named = SUMMARY_COLUMNS[1..].iter().zip(figures);
        lines.extend(named.map(|(name, figure)| format!("  {name:<12} {figure}")));
        if !matches!(&*totals.outflows, "" | "0") {
            lines.push(format!(
                "  The unexplained amount includes outflows of {outflows}."
            ));
        }
    }
    [lines, summary.notes.clone()].concat()
}
