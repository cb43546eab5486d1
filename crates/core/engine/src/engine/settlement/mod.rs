//! Brings decided payments to the chain, cancels them, and observes their results.

pub(super) mod attempts;
pub(super) mod delivery;
pub(super) mod destinations;
pub(super) mod endings;
mod fees;
pub(super) mod give_up;
pub(super) mod observer;
pub(super) mod related;
pub(super) mod reports;
pub(super) mod watched;
