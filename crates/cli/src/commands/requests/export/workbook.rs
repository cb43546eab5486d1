//! Writes the export as an xlsx file. The rows go through a temporary file, and not through memory.

use std::fs::File;
use std::path::Path;

use quorate_sheet::{
    EXPORT_COLUMNS, STATEMENT_COLUMNS, SUMMARY_COLUMNS, export_cells, export_entries,
    statement_cells, summary_cells,
};
use quorate_wire::v1::{AccountSummary, ListPaymentsRequest};
use rust_xlsxwriter::{Format, Workbook, Worksheet, XlsxError};

use super::statement::{Wanted, each_line, heading};
use super::{Exported, Source, each_page};
use crate::failure::{Failure, Outcome};

/// The width of each column, in characters.
const WIDTHS: [u8; 13] = [24, 46, 20, 8, 46, 22, 32, 24, 70, 14, 22, 80, 24];

/// The same for a statement.
const STATEMENT_WIDTHS: [u8; 14] = [12, 22, 8, 22, 24, 46, 20, 32, 24, 24, 46, 70, 14, 80];

fn cannot(error: XlsxError) -> Failure {
    match error {
        XlsxError::RowColumnLimitError => {
            Failure::failed("a worksheet has room for only 1,048,575 payments or lines")
                .hint("export a shorter period with --from and --to, or export CSV")
        }
        error => Failure::failed(format!("cannot write the workbook: {error}")),
    }
}

/// Writes all pages.
pub(super) async fn export(
    source: &Source,
    request: ListPaymentsRequest,
    directory: &Path,
    file: &mut File,
) -> Outcome<Exported> {
    let (mut book, mut row) = (Workbook::new(), 0);
    let sheet =
        begin(&mut book, directory, "Payments", (&EXPORT_COLUMNS, &WIDTHS)).map_err(cannot)?;
    let last = EXPORT_COLUMNS.len() as u16;
    if source.names_accounts {
        sheet
            .write_string_with_format(0, last, "account", &Format::new().set_bold())
            .map_err(cannot)?;
    }
    let exported = each_page(source, request, |page, account| {
        export_entries(page)
            .try_for_each(|payment| {
                row += 1;
                write_row(sheet, row, export_cells(&payment), |column| {
                    EXPORT_COLUMNS[column] == "amount"
                })?;
                account.map_or(Ok(()), |it| sheet.write_string(row, last, it).map(drop))
            })
            .map_err(cannot)
    })
    .await?;
    book.save_to_writer(file).map_err(cannot)?;
    Ok(exported)
}

/// Writes the totals of a statement on one worksheet, and its lines on another.
pub(super) async fn statement(
    wanted: Wanted<'_>,
    directory: &Path,
    file: &mut File,
) -> Outcome<AccountSummary> {
    let (mut book, mut row) = (Workbook::new(), 0);
    let columns = (&STATEMENT_COLUMNS[..], &STATEMENT_WIDTHS[..]);
    let sheet = begin(&mut book, directory, "Statement", columns).map_err(cannot)?;
    let summary = each_line(wanted, |line| {
        row += 1;
        let is_amount = |column| STATEMENT_COLUMNS[column] == "amount";
        write_row(sheet, row, statement_cells(line), is_amount).map_err(cannot)
    })
    .await?;
    let columns = (&SUMMARY_COLUMNS[..], &[24; 8][..]);
    let sheet = begin(&mut book, directory, "Totals", columns).map_err(cannot)?;
    for (row, it) in (1..).zip(&summary.assets) {
        write_row(sheet, row, summary_cells(it), |column| column > 0).map_err(cannot)?;
    }
    let notes = [heading(&summary)].into_iter().chain(summary.notes.clone());
    for (row, note) in (summary.assets.len() as u32 + 2..).zip(notes) {
        sheet.write_string(row, 0, note).map_err(cannot)?;
    }
    book.save_to_writer(file).map_err(cannot)?;
    Ok(summary)
}

fn begin<'a>(
    book: &'a mut Workbook,
    directory: &Path,
    name: &str,
    (headings, widths): (&[&str], &[u8]),
) -> Result<&'a mut Worksheet, XlsxError> {
    let sheet = book
        .set_tempdir(directory)?
        .add_worksheet_with_constant_memory()?;
    for (column, width) in (0..).zip(widths) {
        sheet.set_column_width(column, *width)?;
    }
    sheet.set_name(name)?.set_freeze_panes(1, 0)?;
    sheet.write_row_with_format(0, 0, headings.iter().copied(), &Format::new().set_bold())
}

/// An amount is a number if a spreadsheet can hold all of its digits. All other cells are text, so
/// that an id keeps its zeros and a memo never becomes a formula.
fn write_row(
    sheet: &mut Worksheet,
    row: u32,
    cells: impl IntoIterator<Item = String>,
    is_amount: impl Fn(usize) -> bool,
) -> Result<(), XlsxError> {
    for (column, text) in (0_u16..).zip(cells) {
        let digits = text
            .trim_start_matches(['-', '0', '.'])
            .replace('.', "")
            .len();
        match text.parse::<f64>() {
            Ok(amount) if is_amount(column.into()) && digits <= 15 => {
                let decimals = text.split_once('.').map_or(0, |(_, it)| it.len()).max(2);
                let format = Format::new().set_num_format(format!("0.{}", "0".repeat(decimals)));
                sheet.write_number_with_format(row, column, amount, &format)?
            }
            _ => sheet.write_string(row, column, text)?,
        };
    }
    Ok(())
}
