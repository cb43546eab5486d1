//! Takes a file or a selection of requests through a review to its submission. The command line
//! and the web pages both use this crate, and only display what it returns, so that neither can
//! lack a guard that the other has.
//!
//! [`Plan`] says what an act would do with each row, [`Group`] orders the warnings, and [`Session`]
//! makes the calls to the node. [`plan_file`] adds what only a file needs: the [`Question`] whether
//! a row repeats a payment, and the [`Correction`] of the trustee's earlier runs.
//!
//! The nodes match a file's rows with earlier requests, and this crate gives the rows the ids that
//! they have matched. It must not hold a guard that a program needs too. Such a guard belongs in
//! the node.

mod accounts;
mod columns;
mod correction;
mod earlier;
mod entry;
mod file;
mod forecast;
mod notices;
mod plan;
mod questions;
mod rules;
mod runs;
mod session;
pub mod stops;
mod whole_run;

pub use columns::{Basis, Offer, used_columns};
pub use correction::{Change, Correction, Mode, is_cancellable};
pub use entry::Entry;
pub use file::{AccountError, Choices, FilePart, plan_file};
pub use forecast::{ForecastAnswer, forecast_answers};
pub use notices::{Group, Notice, NoticeKind, derived_from, groups, lines_of, merged, warnings_of};
pub use plan::{Plan, Source};
pub use questions::{Question, Verdict};
pub use rules::{rules_warnings, start_warning};
pub use runs::{Cancellations, Differences, RunRows};
pub use session::{
    Answered, CHUNK, Held, Interrupted, Pick, Session, Skipped, exact, has_threshold, is_open,
    is_unconfirmed, transaction_hash,
};
pub use whole_run::WholeRun;

/// The largest Transaction Builder file that a node reads. A much larger one would not reach it.
pub const MAX_BATCH_FILE_LEN: usize = 1 << 20;
