//! Ranks finished ballots by how soon a reorganisation would undo them.

use crate::ballot::Ballot;

/// Orders results by when the log concluded them. That takes t members, so a liar cannot make an
/// old result look recent, as it could with a late vote and the ballot's revision. Block numbers
/// would not do either, because Solana's results and some failures have none.
///
/// A ballot without a nonce has no result that a chain could undo, so it ranks below all results.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Recency(Option<Conclusion>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Conclusion {
    time_ms: u64,
    nonce: u64,
}

impl Recency {
    /// The rank of a finished ballot.
    pub fn of(ballot: &Ballot) -> Self {
        match &ballot.reservation {
            Some(reserved) => Self::concluded(ballot.since_ms, reserved.nonce),
            None => Self(None),
        }
    }

    /// The rank of the result for a nonce that the log has concluded at this time.
    pub fn concluded(time_ms: u64, nonce: u64) -> Self {
        Self(Some(Conclusion { time_ms, nonce }))
    }

    /// Follows a correction of the log's time, which moves every later time back to `now_ms`.
    pub fn turn_back(&mut self, now_ms: u64) {
        if let Some(conclusion) = &mut self.0 {
            conclusion.time_ms = conclusion.time_ms.min(now_ms);
        }
    }
}
