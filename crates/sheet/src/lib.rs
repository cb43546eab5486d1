//! Reads spreadsheets of payments, and writes the export of paid ones and account statements.
//!
//! [`read`] turns a CSV or xlsx file into a [`Sheet`]. Every line and cell that is not empty is a
//! payment, a header, a title or a checked total, or else is named in an error or a warning. Payees
//! and assets are passed on as text, because only the node has the address book.
//!
//! `csv` and `workbook` turn bytes into the cells of `grid`. `header` finds the columns, `rows`
//! reads the payments with the help of `amounts` and `totals`, and `unread` names everything else.
//! `labels` collects what may name a unit, an account or a network, and `agreement` compares that
//! with the node's review.

mod accounts;
mod agreement;
mod amounts;
mod contacts;
mod csv;
mod export;
mod file;
mod grid;
mod header;
mod labels;
mod lists;
mod names;
mod note;
mod prose;
mod rounding;
mod rows;
mod statement;
mod totals;
mod unread;
mod workbook;

pub use agreement::Payer;
pub use contacts::{Contact, read_contacts};
pub use export::{
    EXPORT_COLUMNS, MAKER_COLUMN, export_cells, export_entries, export_header, export_maker,
    export_row,
};
pub use file::{Sheet, read};
pub use grid::{MAX_FILE_LEN, MAX_ROWS, MAX_UNPACKED_LEN};
pub use header::{COLUMNS, Options};
pub use note::Note;
pub use rows::Row;
pub use statement::{
    STATEMENT_COLUMNS, SUMMARY_COLUMNS, statement_cells, statement_header, statement_row,
    summary_cells,
};
