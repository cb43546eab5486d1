//! The cells of a file, and the limits on them. Empty cells and rows are not stored, so a cell that
//! is far from the others costs no memory.

use std::rc::Rc;

use quorate_invoice::quoted;

use crate::note::Note;

/// The most rows that a file may have below its header.
pub const MAX_ROWS: usize = 20_000;

/// The largest file, in bytes.
pub const MAX_FILE_LEN: usize = 16 << 20;

/// The most bytes that an xlsx file may have once it is unpacked.
pub const MAX_UNPACKED_LEN: usize = 64 << 20;

/// The most cells that are not empty.
pub(crate) const MAX_CELLS: usize = 1_000_000;

/// The most bytes in a cell. Excel allows 32,767 characters.
pub(crate) const MAX_CELL_LEN: usize = 128 << 10;

/// The most columns, which is also Excel's limit.
pub(crate) const MAX_COLUMNS: usize = 16_384;

/// The header must be among this many first rows that are not empty.
pub(crate) const HEADER_WITHIN: usize = 100;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Kind {
    #[default]
    Text,
    /// A number that was typed into a workbook.
    Number,
    /// The numeric result of a formula.
    Computed,
    /// A formula whose result is not in the file.
    NoResult,
    Error,
    Date,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Cell {
    pub(crate) column: usize,
    /// The stored text, or the stored number with a decimal point.
    pub(crate) text: Rc<str>,
    /// The code of the number format, unless that is General.
    pub(crate) format: Option<Rc<String>>,
    /// The format of its row or column if it has no style, which some programs apply to it.
    pub(crate) inherited: Option<Rc<String>>,
    pub(crate) kind: Kind,
    /// Whether its column is hidden, or a merged cell covers it.
    pub(crate) is_hidden: bool,
    pub(crate) is_struck: bool,
}

/// A row that is not empty.
#[derive(Debug, Default)]
pub(crate) struct Line {
    pub(crate) number: usize,
    /// From left to right.
    pub(crate) cells: Vec<Cell>,
    /// How many fields a line of CSV has, including the empty ones.
    pub(crate) width: usize,
    pub(crate) is_hidden: bool,
}

impl Line {
    pub(crate) fn get(&self, column: usize) -> Option<&Cell> {
        let at = self.cells.binary_search_by_key(&column, |it| it.column);
        at.ok().map(|at| &self.cells[at])
    }

    pub(crate) fn texts(&self) -> impl Iterator<Item = &str> + Clone {
        self.cells.iter().map(|it| &*it.text)
    }

    /// The beginning of the row, for a message.
    pub(crate) fn excerpt(&self) -> String {
        let first: Vec<_> = self
            .texts()
            .take(20)
            .map(|it| format!("{it:.81}"))
            .collect();
        quoted(&first.join(", "))
    }
}

/// A worksheet, or the content of a CSV file.
#[derive(Debug, Default)]
pub(crate) struct Table {
    pub(crate) lines: Vec<Line>,
    /// The separator of a CSV file. A worksheet has none.
    pub(crate) separator: Option<u8>,
    pub(crate) name: String,
    /// Whether it is a wallet's list, whose header is not in the file.
    pub(crate) is_list: bool,
    pub(crate) is_hidden: bool,
    /// Whether the workbook opens on this worksheet.
    pub(crate) is_active: bool,
    /// A range in which a conditional format can strike cells out or change their number format.
    pub(crate) conditional: Option<String>,
}

impl Table {
    /// Whether it has too many rows wherever its header is, so that no more need to be read.
    pub(crate) fn is_full(&self) -> bool {
        self.lines.len() > MAX_ROWS + HEADER_WITHIN
    }

    pub(crate) fn push(&mut self, mut line: Line) {
        if !line.cells.is_empty() {
            line.cells.shrink_to_fit();
            self.lines.push(line);
        }
    }
}

/// How much content has been read. All worksheets share the limits.
#[derive(Default)]
pub(crate) struct Content {
    cells: usize,
    bytes: usize,
}

impl Content {
    /// Adds a cell to its row, unless the cell is empty.
    pub(crate) fn add(&mut self, line: &mut Line, cell: Cell) -> Result<(), Note> {
        if cell.text.is_empty() {
            return Ok(());
        }
        self.cells += 1;
        // Many cells of a workbook can refer to one long text.
        self.bytes += cell.text.len();
        if self.cells > MAX_CELLS || self.bytes > MAX_UNPACKED_LEN {
            return Err(too_much_content());
        }
        if cell.column >= MAX_COLUMNS
            || line.cells.last().is_some_and(|it| it.column >= cell.column)
        {
            return Err(Note::damaged(format!(
                "the cells of row {} are out of order or beyond column XFD",
                line.number
            )));
        }
        line.cells.push(cell);
        Ok(())
    }
}

pub(crate) fn too_much_content() -> Note {
    Note::of_file(format!(
        "the file holds more than {} MiB of data, or more than {MAX_CELLS} cells. Copy the \
         payments into a new file",
        MAX_UNPACKED_LEN >> 20
    ))
}
