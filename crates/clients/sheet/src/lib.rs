//! Reads spreadsheets of payments.
//!
//! [`read`] turns a CSV or xlsx file into a [`Sheet`]. It must not skip a cell without naming it:
//! every line and cell that is not empty is a payment, a header, a title or a checked total, or
//! else is named in an error or a warning. It must not resolve a payee or an asset either. Those
//! are passed on as text, because only the node has the trustee's address book.
//!
//! `csv` and `workbook` turn bytes into the cells of `grid`. `header` finds the columns, `rows`
//! reads the payments with the help of `amounts` and `totals`, and `unread` names everything else.
//! `labels` collects what may name a unit, an account or a network, and `agreement` compares that
//! with the node's review. `preview` shows a file to a person who says what its columns hold,
//! with the sums from `figures`.

mod accounts;
mod agreement;
mod amounts;
mod contacts;
mod csv;
mod figures;
mod file;
mod grid;
mod header;
mod labels;
mod lists;
mod names;
mod note;
mod preview;
mod prose;
mod rounding;
mod rows;
mod totals;
mod unread;
mod workbook;

pub use agreement::Payer;
pub use contacts::{Contact, read_contacts};
pub use figures::{Figures, Sum};
pub use file::{Sheet, read};
pub use grid::{MAX_FILE_LEN, MAX_ROWS, MAX_UNPACKED_LEN};
pub use header::{COLUMNS, Options};
pub use note::Note;
pub use preview::{Choice, Preview, preview};
pub use rows::Row;
