//! Anomaly signals for payments and for the trustees' voting. Each is a plain statistic with a
//! name, a number and a baseline. A signal can be shown or can hold a request, but it never bans.

mod payments;
mod trustees;

pub use payments::{Excess, Habits, Known, PAYMENT_SIGNALS};
pub use trustees::{Patterns, Rate, Shift, TRUSTEE_SIGNALS};
