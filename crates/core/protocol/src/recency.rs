//! Ranks finished ballots by how soon a reorganisation would undo them.

use crate::ballot::Ballot;

/// Orders results by when the log concluded them. That takes t members, so a liar cannot make an
/// old result look recent, as it could with a late vote and the ballot's revision. Block numbers
/// would not do either, because Solana's results and some failures have none.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Recency {
    /// When the ballot ended, in the log's time.
    pub concluded_ms: u64,
    /// Orders the results of one segment.
    pub nonce: Option<u64>,
}

impl Recency {
    /// The rank of a finished ballot.
    pub fn of(ballot: &Ballot) -> Self {
        Self {
            concluded_ms: ballot.since_ms,
            nonce: ballot.reservation.as_ref().map(|reserved| reserved.nonce),
        }
    }
}
