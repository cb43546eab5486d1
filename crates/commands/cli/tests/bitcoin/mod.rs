//! Tests payments on a real Bitcoin node with the commands that users run.

mod bench;
mod cancel;
mod faults;
mod local;
mod network;
mod people;
mod recover;
mod setup;

use quorate_testkit::servers::Bitcoin;

use crate::common::club::Club;
use crate::common::until;

/// Mines a block before each look.
#[track_caller]
pub(crate) fn mine_until<T>(chain: &Bitcoin, what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    until(what, || {
        chain.mine(1);
        look()
    })
}
