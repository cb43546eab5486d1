//! A row of the table.

use super::stage::{Payment, Stage};

pub(super) type Step = fn(&mut Stage, Payment);

/// A stop or a control, as the steps that a round takes for it, in this order.
#[derive(Clone, Copy)]
pub(super) struct Stop {
    pub(super) payment: Payment,
    /// Runs before the nodes first start.
    pub(super) configure: Step,
    /// Whether the payment is in Alice's first file, which Bob's backup knows.
    pub(super) is_in_file: bool,
    /// Runs after that backup, while all is well.
    pub(super) prepare: Step,
    /// The part of the stop that needs no node. Bob's nodes may be down.
    pub(super) give_offline: Step,
    /// The rest of the stop. Bob's nodes run.
    pub(super) give: Step,
    /// Tries to get the payment made. It runs during the mishap, and several times afterwards.
    pub(super) insist: Step,
    /// Runs when the mishap is repaired, but before Bob's operator resumes.
    pub(super) after_repair: Step,
    /// Runs when all is well again.
    pub(super) after_resume: Step,
}

impl Stop {
    /// A payment that Alice requests and approves, and about which nobody else does anything.
    pub(super) const fn of(payment: Payment) -> Self {
        let nothing: Step = |_, _| ();
        Self {
            payment,
            configure: nothing,
            is_in_file: true,
            prepare: nothing,
            give_offline: nothing,
            give: nothing,
            insist: nothing,
            after_repair: nothing,
            after_resume: nothing,
        }
    }
}
