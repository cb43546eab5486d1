//! Writes the export of paid payments and account statements, as CSV and as xlsx.
//!
//! The command and the gateway both use this crate, so their files are the same. `payments` and
//! `statement` make the cells and the lines of CSV, and `workbook` puts the same cells into xlsx. A
//! file that is given a [`Zone`] has two further columns at its end.
//!
//! This crate must not move a column, or hold a whole file in memory.

mod payments;
mod statement;
mod workbook;
mod zone;

pub use payments::{
    RUN_COLUMN, export_entries, export_header, export_maker, export_row, with_last_cell,
};
pub use statement::{
    SUMMARY_COLUMNS, statement_header, statement_heading, statement_row, summary_cells,
};
pub use workbook::{PaymentsWorkbook, StatementWorkbook, WorkbookError};
pub use zone::{DAY_MS, Zone};
