//! Lets the parts above the driver follow what the engine does, without the driver knowing them.

use quorate_engine::{Engine, Ruled};
use quorate_protocol::wire::BoardEntry;

/// Is told what the engine has done, and cannot change it.
///
/// The methods run inside the driver's loop, so they must return at once.
pub trait Listener: Send + Sync {
    /// The engine has applied these entries of the replicated log.
    fn applied(&self, engine: &Engine, entries: &[BoardEntry]);

    /// The policy has given a ruling, and the journal is about to commit. A row for the audit
    /// record that is queued now becomes durable in that commit.
    fn will_commit(&self, _ruled: &Ruled) {}

    /// The same ruling is durable.
    fn committed(&self, _ruled: &Ruled) {}
}
