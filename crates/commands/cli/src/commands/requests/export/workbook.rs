//! Writes the export or a statement as an xlsx file.

use std::fs::File;
use std::path::Path;

use quorate_export::{PaymentsWorkbook, StatementWorkbook, WorkbookError};
use quorate_wire::v1::{AccountSummary, ListPaymentsRequest};

use super::statement::{Wanted, each_line};
use super::{Exported, Source, each_page};
use crate::failure::{Failure, Outcome};

fn cannot(error: WorkbookError) -> Failure {
    match error {
        WorkbookError::Full => Failure::failed(error)
            .hint("export a shorter period with --from and --to, or export CSV"),
        WorkbookError::Failed(_) => Failure::failed(error),
    }
}

/// Writes all pages. The temporary files are in `directory`.
pub(super) async fn export(
    source: &Source,
    request: ListPaymentsRequest,
    directory: &Path,
    file: &mut File,
) -> Outcome<Exported> {
    let zone = source.zone.clone();
    let mut book =
        PaymentsWorkbook::new(directory, source.names_accounts, false, zone).map_err(cannot)?;
    let exported = each_page(source, request, |page, account| {
        book.add(page, account, |_| None).map_err(cannot)
    })
    .await?;
    book.save(file).map_err(cannot)?;
    Ok(exported)
}

/// Writes a whole statement.
pub(super) async fn statement(
    wanted: Wanted<'_>,
    directory: &Path,
    file: &mut File,
) -> Outcome<AccountSummary> {
    let mut book = StatementWorkbook::new(directory, wanted.zone.cloned()).map_err(cannot)?;
    let summary = each_line(wanted, |line| book.add(line).map_err(cannot)).await?;
    book.save(&summary, file).map_err(cannot)?;
    Ok(summary)
}
