//! Chooses the concluded ballots that a node keeps watching for a reorganisation.

use std::collections::VecDeque;

use quorate_protocol::TxId;
use quorate_protocol::recency::Recency;

use crate::engine::WATCHED_AFTERWARDS;

struct WatchedResult {
    tx_id: TxId,
    recency: Recency,
}

/// At most [`WATCHED_AFTERWARDS`] results, in the order in which they were added.
#[derive(Default)]
pub(crate) struct WatchedResults(VecDeque<WatchedResult>);

impl WatchedResults {
    /// Adds a result, in place of an earlier result of the same ballot. If the list is full, returns
    /// the ballot to stop watching.
    ///
    /// Any member can make a node watch an old result again, by signing an observation of it. The
    /// more recent half therefore always stays, because a reorganisation undoes those results first.
    /// Of the older half, the result that was added first is removed.
    pub(crate) fn add(&mut self, tx_id: TxId, recency: Recency) -> Option<TxId> {
        self.0.retain(|result| result.tx_id != tx_id);
        self.0.push_back(WatchedResult { tx_id, recency });
        if self.0.len() <= WATCHED_AFTERWARDS {
            return None;
        }
        let mut all = Vec::from_iter(self.0.iter().map(|result| result.recency));
        let (_, &mut median, _) = all.select_nth_unstable(WATCHED_AFTERWARDS / 2);
        let at = self.0.iter().position(|result| result.recency <= median)?;
        self.0.remove(at).map(|result| result.tx_id)
    }

    /// The log's time was corrected to `now_ms`. Results with a later time would otherwise outrank
    /// every new result.
    pub(crate) fn turn_back(&mut self, now_ms: u64) {
        for WatchedResult { recency, .. } in &mut self.0 {
            recency.concluded_ms = recency.concluded_ms.min(now_ms);
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_testkit::tx;

    use super::*;

    const FULL: u64 = WATCHED_AFTERWARDS as u64;

    fn id(nonce: u64) -> TxId {
        tx(&format!("tx-{nonce}"))
    }

    fn add(watched: &mut WatchedResults, nonce: u64, concluded_ms: u64) -> Option<TxId> {
        let recency = Recency {
            concluded_ms,
            nonce: Some(nonce),
        };
        watched.add(id(nonce), recency)
    }

    #[test]
    fn new_results_take_the_places_of_the_oldest() {
        let mut watched = WatchedResults::default();
        for nonce in 0..3 * FULL {
            let oldest = nonce.checked_sub(FULL).map(id);
            assert_eq!(add(&mut watched, nonce, nonce / 10), oldest);
        }
    }

    #[test]
    fn old_results_replace_only_the_older_half() {
        let mut watched = WatchedResults::default();
        for nonce in 10_000..10_000 + FULL {
            add(&mut watched, nonce, 1);
        }
        let gone = Vec::from_iter((0..4 * FULL).filter_map(|old| add(&mut watched, old, 1)));
        let older_half = 10_000..10_000 + FULL / 2;
        let expected = older_half.chain(0..4 * FULL - FULL / 2);
        assert_eq!(gone, Vec::from_iter(expected.map(id)));
    }

    #[test]
    fn a_result_that_is_concluded_again_counts_as_recent() {
        let mut watched = WatchedResults::default();
        for nonce in 10_000..10_000 + FULL {
            add(&mut watched, nonce, 1);
        }
        assert_eq!(add(&mut watched, 10_000, 2), None);
        for old in 0..4 * FULL {
            assert_ne!(add(&mut watched, old, 0), Some(id(10_000)));
        }
    }
}
