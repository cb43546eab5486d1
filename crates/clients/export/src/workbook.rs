//! Writes xlsx files. The rows go through a temporary file, and not through memory.

use std::fs::File;
use std::path::Path;

use quorate_protocol::wire::{AccountLine, AccountSummary, ListPaymentsResponse, Payment};
use rust_xlsxwriter::{Color, Format, Workbook, Worksheet, XlsxError};

use crate::payments::{
    EXPORT_COLUMNS, MAKER_COLUMN, RUN_COLUMN, export_cells, export_entries, export_maker,
};
use crate::statement::{
    STATEMENT_COLUMNS, SUMMARY_COLUMNS, statement_cells, statement_heading, summary_cells,
};
use crate::zone::{DAY_MS, Zone, known_time, local_cells, local_columns};

/// The width of each column, in characters.
const WIDTHS: [u8; 13] = [24, 46, 20, 8, 46, 22, 32, 24, 70, 14, 22, 80, 24];

/// The same for a statement, and for its totals.
const STATEMENT_WIDTHS: [u8; 14] = [12, 22, 8, 22, 24, 46, 20, 32, 24, 24, 46, 70, 14, 80];
const SUMMARY_WIDTHS: [u8; 8] = [24, 24, 24, 24, 24, 24, 24, 60];

/// These columns of a workbook repeat the amount and the time in the spreadsheet's own types.
const TYPED_COLUMNS: [&str; 2] = ["for_sums", "date_utc"];

/// The number of 1970-01-01 among a spreadsheet's days.
const UNIX_EPOCH_DAY: f64 = 25_569.0;

/// Why a workbook cannot be written.
#[derive(Debug, thiserror::Error)]
pub enum WorkbookError {
    /// The period has too many rows.
    #[error("a worksheet has room for only 1,048,575 payments or lines")]
    Full,
    /// A file cannot be written.
    #[error("cannot write the workbook: {0}")]
    Failed(String),
}

impl From<XlsxError> for WorkbookError {
    fn from(error: XlsxError) -> Self {
        match error {
            XlsxError::RowColumnLimitError => Self::Full,
            error => Self::Failed(error.to_string()),
        }
    }
}

/// The export of payments. Each method fails if its file cannot be written.
pub struct PaymentsWorkbook {
    book: Workbook,
    rows: u32,
    zone: Option<Zone>,
}

impl PaymentsWorkbook {
    /// Begins a workbook whose temporary files are in `directory`.
    pub fn new(
        directory: &Path,
        has_accounts: bool,
        has_runs: bool,
        zone: Option<Zone>,
    ) -> Result<Self, WorkbookError> {
        let mut headings = EXPORT_COLUMNS.to_vec();
        headings.extend(has_accounts.then_some("account"));
        headings.extend(TYPED_COLUMNS);
        headings.push(MAKER_COLUMN);
        headings.extend(local_columns(zone.as_ref()));
        headings.extend(has_runs.then_some(RUN_COLUMN));
        let mut book = Workbook::new();
        book.set_tempdir(directory)?;
        add_sheet(&mut book, "Payments", &headings, &WIDTHS)?;
        Ok(Self {
            book,
            rows: 0,
            zone,
        })
    }

    /// Adds a page of payments. It needs an `account` and a `run_name` exactly if the workbook has
    /// those columns.
    pub fn add(
        &mut self,
        page: ListPaymentsResponse,
        account: Option<&str>,
        run_name: impl Fn(&Payment) -> Option<String>,
    ) -> Result<(), WorkbookError> {
        for payment in export_entries(page) {
            self.rows += 1;
            let mut row = Row::new(self.book.worksheet_from_index(0)?, self.rows);
            row.cells(&EXPORT_COLUMNS, &export_cells(&payment))?;
            if let Some(account) = account {
                row.text(account)?;
            }
            row.typed(&payment.amount, payment.block_time_ms)?;
            row.text(export_maker(&payment))?;
            row.local(self.zone.as_ref(), payment.block_time_ms)?;
            if let Some(name) = run_name(&payment) {
                row.text(&name)?;
            }
        }
        Ok(())
    }

    /// Writes the workbook.
    pub fn save(mut self, file: &mut File) -> Result<(), WorkbookError> {
        Ok(self.book.save_to_writer(file)?)
    }
}

/// A statement, with its lines on one worksheet and its totals on another. Each method fails if its
/// file cannot be written.
pub struct StatementWorkbook {
    book: Workbook,
    rows: u32,
    zone: Option<Zone>,
}

impl StatementWorkbook {
    /// Begins a workbook whose temporary files are in `directory`.
    pub fn new(directory: &Path, zone: Option<Zone>) -> Result<Self, WorkbookError> {
        let mut headings = STATEMENT_COLUMNS.to_vec();
        headings.extend(TYPED_COLUMNS);
        headings.extend(local_columns(zone.as_ref()));
        let mut book = Workbook::new();
        book.set_tempdir(directory)?;
        add_sheet(&mut book, "Statement", &headings, &STATEMENT_WIDTHS)?;
        Ok(Self {
            book,
            rows: 0,
            zone,
        })
    }

    /// Adds a line.
    pub fn add(&mut self, line: &AccountLine) -> Result<(), WorkbookError> {
        self.rows += 1;
        let mut row = Row::new(self.book.worksheet_from_index(0)?, self.rows);
        if line.kind == "outflow" {
            row.style = Format::new().set_bold().set_font_color(Color::Red);
        }
        row.cells(&STATEMENT_COLUMNS, &statement_cells(line))?;
        // The other lines add up to the closing balance, so a sum must not include it.
        let summed = match &*line.kind {
            "closing" => "",
            _ => &line.amount,
        };
        row.typed(summed, line.time_ms)?;
        Ok(row.local(self.zone.as_ref(), line.time_ms)?)
    }

    /// Adds the totals, and writes the workbook.
    pub fn save(mut self, summary: &AccountSummary, file: &mut File) -> Result<(), WorkbookError> {
        let sheet = add_sheet(&mut self.book, "Totals", &SUMMARY_COLUMNS, &SUMMARY_WIDTHS)?;
        for (number, totals) in (1..).zip(&summary.assets) {
            let [asset, figures @ ..] = summary_cells(totals);
            let mut row = Row::new(sheet, number);
            row.text(&asset)?;
            for figure in &figures {
                row.amount(figure)?;
            }
        }
        let heading = statement_heading(summary);
        let notes = std::iter::once(&heading).chain(&summary.notes);
        for (number, note) in (summary.assets.len() as u32 + 2..).zip(notes) {
            Row::new(sheet, number).text(note)?;
        }
        Ok(self.book.save_to_writer(file)?)
    }
}

fn add_sheet<'a>(
    book: &'a mut Workbook,
    name: &str,
    headings: &[&str],
    widths: &[u8],
) -> Result<&'a mut Worksheet, XlsxError> {
    let sheet = book.add_worksheet_with_constant_memory()?;
    for column in 0..headings.len() {
        sheet.set_column_width(column as u16, *widths.get(column).unwrap_or(&24))?;
    }
    sheet.set_name(name)?.set_freeze_panes(1, 0)?;
    sheet.write_row_with_format(0, 0, headings.iter().copied(), &Format::new().set_bold())
}

/// Writes the cells of one row from left to right.
struct Row<'a> {
    sheet: &'a mut Worksheet,
    number: u32,
    column: u16,
    style: Format,
}

impl<'a> Row<'a> {
    fn new(sheet: &'a mut Worksheet, number: u32) -> Self {
        Self {
            sheet,
            number,
            column: 0,
            style: Format::new(),
        }
    }

    /// A text keeps its leading zeros, and never becomes a formula.
    fn text(&mut self, text: &str) -> Result<(), XlsxError> {
        if !text.is_empty() {
            self.sheet
                .write_string_with_format(self.number, self.column, text, &self.style)?;
        }
        self.column += 1;
        Ok(())
    }

    fn figure(&mut self, figure: Option<f64>, format: &str) -> Result<(), XlsxError> {
        if let Some(figure) = figure {
            let style = self.style.clone().set_num_format(format);
            self.sheet
                .write_number_with_format(self.number, self.column, figure, &style)?;
        }
        self.column += 1;
        Ok(())
    }

    /// An amount is a number if a spreadsheet can hold all of its digits, and otherwise a text.
    fn amount(&mut self, text: &str) -> Result<(), XlsxError> {
        let digits = text.trim_start_matches(['-', '0', '.']).replace('.', "");
        match text.parse::<f64>() {
            Ok(amount) if digits.len() <= 15 => {
                let (_, fraction) = text.split_once('.').unwrap_or_default();
                let format = format!("0.{}", "0".repeat(fraction.len().max(2)));
                self.figure(Some(amount), &format)
            }
            _ => self.text(text),
        }
    }

    /// The cells that the CSV file has too.
    fn cells(&mut self, headings: &[&str], cells: &[String]) -> Result<(), XlsxError> {
        for (heading, cell) in headings.iter().zip(cells) {
            match *heading {
                "amount" => self.amount(cell)?,
                _ => self.text(cell)?,
            }
        }
        Ok(())
    }

    /// The cells of [`TYPED_COLUMNS`].
    fn typed(&mut self, amount: &str, time_ms: u64) -> Result<(), XlsxError> {
        self.figure(amount.parse().ok(), "0.00#######")?;
        self.figure(known_time(time_ms).map(day_number), "yyyy-mm-dd hh:mm:ss")
    }

    /// The cells that a zone adds. The date has the spreadsheet's own type.
    fn local(&mut self, zone: Option<&Zone>, time_ms: u64) -> Result<(), XlsxError> {
        if let [date, name] = &local_cells(zone, time_ms)[..] {
            self.figure(quorate_date::read_day(date).map(day_number), "yyyy-mm-dd")?;
            self.text(name)?;
        }
        Ok(())
    }
}

fn day_number(time_ms: u64) -> f64 {
    UNIX_EPOCH_DAY + time_ms as f64 / DAY_MS as f64
}
