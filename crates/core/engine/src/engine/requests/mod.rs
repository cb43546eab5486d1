//! Answers requests for this trustee under its policy, and votes for those that are released.

pub(super) mod accounts;
pub(super) mod approvals;
pub(super) mod callers;
pub(super) mod consent;
pub(super) mod dates;
pub(super) mod declined;
pub(super) mod funds;
pub(super) mod limits;
pub(super) mod losses;
pub(super) mod other_values;
pub(super) mod presence;
pub mod replacements;
pub(super) mod revocation;
pub(super) mod screening;
pub(super) mod staff;
pub(super) mod stops;
pub(super) mod vetoes;
