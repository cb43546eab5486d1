//! Turns the bytes of a CSV or xlsx file into rows of cells. Empty cells and rows are not stored, so
//! a cell that is far from the others costs no memory.

use std::borrow::Cow;
use std::fmt::Display;
use std::io::{self, Cursor, Read as _};

use calamine::{DataRef, Reader as _, SheetType, SheetVisible, Xlsx};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use crate::{
    HEADER_WITHIN, MAX_FILE_LEN, MAX_ROWS, MAX_UNPACKED_LEN, SheetError, split_at_header,
    too_many_rows,
};

/// The most cells that are not empty.
const MAX_CELLS: usize = 1_000_000;

/// An extra last row of a CSV file. If it is not read as a row, a quote was never closed.
const END: &str = "\u{1}";

/// How a file was saved, which says how its numbers may be written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    Commas,
    /// CSV with another separator, as programs save it where the comma marks decimals.
    OtherSeparator,
    Xlsx,
}

#[derive(Debug)]
pub(crate) enum Cell {
    Text(String),
    /// A numeric cell, written with a decimal point.
    Number(String),
    /// A cell that cannot be used, and why. This is an error only in a column that is read.
    Unusable(&'static str),
}

impl Cell {
    fn of_text(text: &str) -> Option<Self> {
        let text = text.trim();
        (!text.is_empty()).then(|| Self::Text(text.into()))
    }

    fn of_number(number: String) -> Self {
        // Zeros at the end count, because a spreadsheet puts them in place of the digits it drops.
        let digits = number.trim_start_matches(['-', '0', '.']).bytes();
        match digits.filter(u8::is_ascii_digit).count() {
            0..=15 => Self::Number(number),
            _ => Self::Unusable(
                "the number has more than 15 significant digits, so the spreadsheet may have \
                 changed it. Round it, or format the cell as text and type it again",
            ),
        }
    }

    fn of_xlsx(data: &DataRef<'_>) -> Option<Self> {
        Some(match data {
            DataRef::Empty => return None,
            DataRef::String(text) => return Self::of_text(text),
            DataRef::SharedString(text) => return Self::of_text(text),
            DataRef::Int(number) => Self::of_number(number.to_string()),
            DataRef::Float(number) => Self::of_number(number.to_string()),
            DataRef::Bool(truth) => Self::Text(truth.to_string()),
            DataRef::Error(_) => {
                Self::Unusable("the cell shows an error instead of a value. Correct its formula")
            }
            DataRef::DateTime(_) | DataRef::DateTimeIso(_) | DataRef::DurationIso(_) => {
                Self::Unusable(
                    "the cell holds a date or a time. Format the cell as text and type it again",
                )
            }
        })
    }

    pub(crate) fn text(&self) -> Result<&str, &'static str> {
        match self {
            Self::Text(text) | Self::Number(text) => Ok(text),
            Self::Unusable(why) => Err(why),
        }
    }
}

/// A row that is not empty.
#[derive(Debug)]
pub(crate) struct Line {
    pub(crate) number: usize,
    /// The cells with their columns, from left to right.
    pub(crate) cells: Vec<(usize, Cell)>,
}

impl Line {
    pub(crate) fn get(&self, column: usize) -> Option<&Cell> {
        let at = self.cells.binary_search_by_key(&column, |(at, _)| *at);
        at.ok().map(|at| &self.cells[at].1)
    }
}

/// Collects cells in reading order, and enforces the limits.
#[derive(Default)]
struct Grid {
    lines: Vec<Line>,
    cells: usize,
    bytes: usize,
}

impl Grid {
    fn add(&mut self, number: usize, column: usize, cell: Cell) -> Result<(), SheetError> {
        self.cells += 1;
        // Many cells of an xlsx file can refer to one long text.
        self.bytes += cell.text().map_or(0, str::len);
        if self.cells > MAX_CELLS || self.bytes > MAX_UNPACKED_LEN {
            return Err(too_much_content());
        }
        let last = self.lines.last();
        let last = last.and_then(|line| Some((line.number, line.cells.last()?.0)));
        if last >= Some((number, column)) {
            return Err(damaged("its cells are not in order"));
        }
        match self.lines.last_mut().filter(|line| line.number == number) {
            Some(line) => line.cells.push((column, cell)),
            None => self.lines.push(Line {
                number,
                cells: vec![(column, cell)],
            }),
        }
        Ok(())
    }

    fn is_full(&self) -> bool {
        self.lines.len() > MAX_ROWS + HEADER_WITHIN
    }
}

fn too_much_content() -> SheetError {
    SheetError::of_file(format!(
        "the file holds more than {} MiB of data or more than {MAX_CELLS} cells. Copy the \
         payments into a new file",
        MAX_UNPACKED_LEN >> 20
    ))
}

fn damaged(why: impl Display) -> SheetError {
    SheetError::of_file(format!(
        "the file is not a valid CSV or xlsx file ({why}). Save it again as CSV or xlsx"
    ))
}

pub(crate) fn read(bytes: &[u8]) -> Result<(Vec<Line>, Format), SheetError> {
    if bytes.len() > MAX_FILE_LEN {
        return Err(SheetError::of_file(format!(
            "the file is larger than {} MiB. Split it into smaller files",
            MAX_FILE_LEN >> 20
        )));
    }
    if bytes.starts_with(b"PK\x03\x04") {
        return Ok((xlsx(bytes)?, Format::Xlsx));
    }
    if bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        return Err(damaged("it is an old xls file, or it has a password"));
    }
    let text = decode(bytes)?.replace("\r\n", "\n").replace('\r', "\n");
    let text = format!("{}\n{END}", text.trim_end_matches('\u{1a}'));
    let named = text.trim_start_matches('"').strip_prefix("sep=");
    let named = named.and_then(|rest| rest.bytes().next());
    for separator in named.into_iter().chain(*b",;\t") {
        let start = separated(&text, separator, |grid| grid.lines.len() > HEADER_WITHIN);
        if start.is_ok_and(|lines| split_at_header(&lines).is_err()) {
            continue;
        }
        let mut lines = separated(&text, separator, Grid::is_full)?;
        if lines.len() > MAX_ROWS + HEADER_WITHIN {
            return Err(too_many_rows());
        }
        if let Some(last) = lines.pop()
            && last.get(0).map(Cell::text) != Some(Ok(END))
        {
            let message = "a double quote in this row is never closed. Close or remove it";
            return Err(SheetError::at(last.number, None, message));
        }
        return Ok(match separator {
            b',' => (lines, Format::Commas),
            _ => (lines, Format::OtherSeparator),
        });
    }
    Ok((Vec::new(), Format::Commas))
}

fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, SheetError> {
    let (encoding, mark) = Encoding::for_bom(bytes).unwrap_or_else(|| match bytes {
        [_, 0, ..] => (UTF_16LE, 0),
        [0, _, ..] => (UTF_16BE, 0),
        _ if str::from_utf8(bytes).is_ok() => (UTF_8, 0),
        _ => (WINDOWS_1252, 0),
    });
    let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
    text.ok_or_else(|| damaged(format!("its text is not valid {}", encoding.name())))
}

/// Reads CSV until its end, or until the rows are enough.
fn separated(
    text: &str,
    separator: u8,
    is_enough: impl Fn(&Grid) -> bool,
) -> Result<Vec<Line>, SheetError> {
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes());
    let (mut grid, mut number, mut record) = (Grid::default(), 0, csv::StringRecord::new());
    while !is_enough(&grid) {
        // The reader skips empty lines, but a spreadsheet program numbers them.
        let rest = text.as_bytes().get(reader.position().byte() as usize..);
        let rest = rest.unwrap_or_default().iter();
        number += 1 + rest.take_while(|byte| **byte == b'\n').count();
        if !reader.read_record(&mut record).map_err(damaged)? {
            break;
        }
        for (column, text) in record.iter().enumerate() {
            if let Some(cell) = Cell::of_text(text) {
                grid.add(number, column, cell)?;
            }
        }
    }
    Ok(grid.lines)
}

/// Reads the one visible worksheet that has a header.
fn xlsx(bytes: &[u8]) -> Result<Vec<Line>, SheetError> {
    check_unpacked_len(bytes)?;
    let mut book = Xlsx::new(Cursor::new(bytes)).map_err(damaged)?;
    let mut sheets = book.sheets_metadata().to_vec();
    sheets.retain(|it| it.typ == SheetType::WorkSheet && it.visible == SheetVisible::Visible);
    let mut found: Option<(String, Vec<Line>)> = None;
    // All worksheets share the limits, because they can all refer to the same packed data.
    let mut grid = Grid::default();
    if sheets.len() > 50 {
        return Err(SheetError::of_file(
            "the file has more than 50 worksheets. Copy the payments into a new file",
        ));
    }
    for sheet in sheets {
        let mut reader = book.worksheet_cells_reader(&sheet.name).map_err(damaged)?;
        while let Some(cell) = reader.next_cell().map_err(damaged)? {
            let (row, column) = cell.get_position();
            if let Some(cell) = Cell::of_xlsx(cell.get_value()) {
                grid.add(row as usize + 1, column as usize, cell)?;
            }
            if grid.is_full() {
                break;
            }
        }
        let lines = std::mem::take(&mut grid.lines);
        if split_at_header(&lines).is_err() {
            continue;
        }
        if let Some((first, _)) = &found {
            return Err(SheetError::of_file(format!(
                "the worksheets {first:?} and {:?} both have payments. Save each in its own file",
                sheet.name
            )));
        }
        found = Some((sheet.name, lines));
    }
    Ok(found.map(|(_, lines)| lines).unwrap_or_default())
}

/// Unpacks the archive without keeping it, because the sizes that it states may be false.
fn check_unpacked_len(bytes: &[u8]) -> Result<(), SheetError> {
    let mut archive = zip::ZipArchive::new(Cursor::new(bytes)).map_err(damaged)?;
    let mut left = MAX_UNPACKED_LEN as u64;
    for index in 0..archive.len() {
        let mut part = archive.by_index(index).map_err(damaged)?.take(left + 1);
        let len = io::copy(&mut part, &mut io::sink()).map_err(damaged)?;
        left = left.checked_sub(len).ok_or_else(too_much_content)?;
    }
    Ok(())
}
