//! Writes the export as an xlsx file. The rows go through a temporary file, and not through memory.

use std::fs::File;
use std::path::Path;

use quorate_sheet::{EXPORT_COLUMNS, export_cells, export_entries};
use quorate_wire::v1::{ListPaymentsRequest, Payment};
use rust_xlsxwriter::{Format, Workbook, Worksheet, XlsxError};

use super::{Exported, Source, each_page};
use crate::failure::{Failure, Outcome};

/// The width of each column, in characters.
const WIDTHS: [u8; 12] = [24, 46, 20, 8, 46, 22, 32, 24, 70, 14, 22, 80];

/// Writes all pages.
pub(super) async fn export(
    source: &Source,
    request: ListPaymentsRequest,
    directory: &Path,
    file: &mut File,
) -> Outcome<Exported> {
    let cannot = |error| match error {
        XlsxError::RowColumnLimitError => {
            Failure::failed("a worksheet has room for only 1,048,575 payments")
                .hint("export a shorter period with --from and --to, or export CSV")
        }
        error => Failure::failed(format!("cannot write the workbook: {error}")),
    };
    let (mut book, mut row) = (Workbook::new(), 0);
    let sheet = begin(&mut book, directory).map_err(cannot)?;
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
                write_row(sheet, row, &payment)?;
                account.map_or(Ok(()), |it| sheet.write_string(row, last, it).map(drop))
            })
            .map_err(cannot)
    })
    .await?;
    book.save_to_writer(file).map_err(cannot)?;
    Ok(exported)
}

fn begin<'a>(book: &'a mut Workbook, directory: &Path) -> Result<&'a mut Worksheet, XlsxError> {
    let sheet = book
        .set_tempdir(directory)?
        .add_worksheet_with_constant_memory()?;
    for (column, width) in (0..).zip(WIDTHS) {
        sheet.set_column_width(column, width)?;
    }
    sheet.set_name("Payments")?.set_freeze_panes(1, 0)?;
    sheet.write_row_with_format(0, 0, EXPORT_COLUMNS, &Format::new().set_bold())
}

/// An amount is a number if a spreadsheet can hold all of its digits. All other cells are text, so
/// that an id keeps its zeros and a memo never becomes a formula.
fn write_row(sheet: &mut Worksheet, row: u32, payment: &Payment) -> Result<(), XlsxError> {
    for ((column, name), text) in (0..).zip(EXPORT_COLUMNS).zip(export_cells(payment)) {
        let digits = text.trim_start_matches(['0', '.']).replace('.', "").len();
        match text.parse::<f64>() {
            Ok(amount) if name == "amount" && digits <= 15 => {
                let decimals = text.split_once('.').map_or(0, |(_, it)| it.len()).max(2);
                let format = Format::new().set_num_format(format!("0.{}", "0".repeat(decimals)));
                sheet.write_number_with_format(row, column, amount, &format)?
            }
            _ => sheet.write_string(row, column, text)?,
        };
    }
    Ok(())
}
