//! Writes the export as an xlsx file. The rows go through a temporary file, and not through memory.

use std::fs::File;
use std::path::Path;

use quorate_sheet::{
    EXPORT_COLUMNS, MAKER_COLUMN, STATEMENT_COLUMNS, SUMMARY_COLUMNS, export_cells, export_entries,
    export_maker, statement_cells, summary_cells,
};
use quorate_wire::v1::{AccountSummary, ListPaymentsRequest};
use rust_xlsxwriter::{Color, Format, Workbook, Worksheet, XlsxError};

use super::statement::{Wanted, each_line, heading};
use super::{DAY_MS, Exported, Source, each_page};
use crate::failure::{Failure, Outcome};

/// The width of each column, in characters.
const WIDTHS: [u8; 13] = [24, 46, 20, 8, 46, 22, 32, 24, 70, 14, 22, 80, 24];

/// The same for a statement.
const STATEMENT_WIDTHS: [u8; 14] = [12, 22, 8, 22, 24, 46, 20, 32, 24, 24, 46, 70, 14, 80];

/// These columns of a workbook repeat the amount and the time in the spreadsheet's own types.
const TYPED_COLUMNS: [&str; 2] = ["for_sums", "date_utc"];

/// The number of 1970-01-01 among a spreadsheet's days.
const UNIX_EPOCH_DAY: f64 = 25_569.0;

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
    let account = Vec::from_iter(source.names_accounts.then_some("account"));
    let headings = [
        &EXPORT_COLUMNS[..],
        &account,
        &TYPED_COLUMNS,
        &[MAKER_COLUMN],
    ]
    .concat();
    let sheet = begin(&mut book, directory, "Payments", (&headings, &WIDTHS)).map_err(cannot)?;
    let exported = each_page(source, request, |page, account| {
        export_entries(page)
            .try_for_each(|payment| {
                row += 1;
                let cells = export_cells(&payment)
                    .into_iter()
                    .chain(account.map(str::to_owned));
                let style = Format::new();
                write_row(sheet, row, cells, &style, |it| headings[it] == "amount")?;
                let last = headings.len() - 1;
                sheet.write_string(row, last as u16, export_maker(&payment))?;
                write_typed(
                    sheet,
                    (row, last),
                    &payment.amount,
                    payment.block_time_ms,
                    style,
                )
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
    let headings = [&STATEMENT_COLUMNS[..], &TYPED_COLUMNS].concat();
    let columns = (&headings[..], &STATEMENT_WIDTHS[..]);
    let sheet = begin(&mut book, directory, "Statement", columns).map_err(cannot)?;
    let summary = each_line(wanted, |line| {
        row += 1;
        let is_amount = |column| STATEMENT_COLUMNS[column] == "amount";
        let style = match &*line.kind {
            "outflow" => Format::new().set_bold().set_font_color(Color::Red),
            _ => Format::new(),
        };
        write_row(sheet, row, statement_cells(line), &style, is_amount).map_err(cannot)?;
        // The other lines add up to the closing balance, so a sum must not include it.
        let amount = if line.kind == "closing" {
            ""
        } else {
            &line.amount
        };
        write_typed(sheet, (row, headings.len()), amount, line.time_ms, style).map_err(cannot)
    })
    .await?;
    let columns = (&SUMMARY_COLUMNS[..], &[24, 24, 24, 24, 24, 24, 24, 60][..]);
    let sheet = begin(&mut book, directory, "Totals", columns).map_err(cannot)?;
    for (row, it) in (1..).zip(&summary.assets) {
        write_row(sheet, row, summary_cells(it), &Format::new(), |column| {
            column > 0
        })
        .map_err(cannot)?;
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
    for column in 0..headings.len() {
        sheet.set_column_width(column as u16, *widths.get(column).unwrap_or(&24))?;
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
    style: &Format,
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
                let format = style
                    .clone()
                    .set_num_format(format!("0.{}", "0".repeat(decimals)));
                sheet.write_number_with_format(row, column, amount, &format)?
            }
            _ if text.is_empty() => continue,
            _ => sheet.write_string_with_format(row, column, text, style)?,
        };
    }
    Ok(())
}

/// Writes the [`TYPED_COLUMNS`] of a row, which end before the given column.
fn write_typed(
    sheet: &mut Worksheet,
    (row, columns): (u32, usize),
    amount: &str,
    time_ms: u64,
    style: Format,
) -> Result<(), XlsxError> {
    let day = (time_ms >= 1_000).then(|| UNIX_EPOCH_DAY + time_ms as f64 / DAY_MS as f64);
    let cells = [
        (amount.parse().ok(), "0.00#######"),
        (day, "yyyy-mm-dd hh:mm:ss"),
    ];
    for (column, (number, format)) in ((columns - cells.len()) as u16..).zip(cells) {
        if let Some(number) = number {
            sheet.write_number_with_format(
                row,
                column,
                number,
                &style.clone().set_num_format(format),
            )?;
        }
    }
    Ok(())
}
