//! Lets a busy node read its clients' connections in intervals.
//!
//! Votes that arrive one by one each need their own wake-up, journal commit and frame to the
//! writer. Under a heavy steady load, that costs a third more CPU time than votes in groups do.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// Connections are read in intervals from so many ballots in progress.
const BUSY: usize = 16;

/// The interval grows by a millisecond for so many ballots, up to a limit. That is a small part of
/// the time that a ballot takes under such a load.
const BALLOTS_PER_MS: usize = 2;
const LONGEST_MS: usize = 75;

/// The load of a node, which sets the interval.
#[derive(Clone, Default)]
pub struct Pace(Arc<AtomicUsize>);

impl Pace {
    /// Records how many ballots are in progress.
    pub fn set(&self, ballots: usize) {
        self.0.store(ballots, Ordering::Relaxed);
    }

    /// How long a connection is left unread, if the node is busy.
    pub fn interval(&self) -> Option<Duration> {
        let ballots = self.0.load(Ordering::Relaxed);
        let ms = (ballots / BALLOTS_PER_MS).min(LONGEST_MS);
        (ballots >= BUSY).then(|| Duration::from_millis(ms as u64))
    }
}
