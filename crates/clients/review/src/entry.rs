//! One reviewed item of a plan.

use quorate_protocol::wire::{Payment, RequestItem};

use crate::session::exact;

/// A reviewed item.
pub struct Entry {
    /// Its row, if it is from a file.
    pub row: Option<usize>,
    /// The memo for a new request.
    pub memo: String,
    /// What the node says about it.
    pub payment: Payment,
}

impl Entry {
    /// The item for exactly the reviewed value.
    pub fn item(&self) -> RequestItem {
        exact(&self.payment, &self.memo)
    }
}
