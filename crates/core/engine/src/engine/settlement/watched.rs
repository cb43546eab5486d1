//! Chooses the concluded ballots that a node keeps watching for a reorganisation.

use std::collections::VecDeque;

use quorate_protocol::TxId;

use crate::engine::WATCHED_AFTERWARDS;

struct WatchedResult {
    tx_id: TxId,
    /// The block in which t members saw the result.
    block_number: u64,
}

/// At most [`WATCHED_AFTERWARDS`] results, in the order in which the node began to watch them.
#[derive(Default)]
pub(crate) struct WatchedResults(VecDeque<WatchedResult>);

impl WatchedResults {
    /// Adds a result. If the list is full, returns the ballot that gives up its place.
    ///
    /// Any member can make a node watch an old result again, by signing an observation of it. The
    /// half with the latest blocks therefore always stays, because a reorganisation undoes those
    /// first. In the other half the longest watched result goes, so that an old result that was
    /// just added stays long enough to be checked.
    pub(crate) fn add(&mut self, tx_id: TxId, block_number: u64) -> Option<TxId> {
        self.0.push_back(WatchedResult {
            tx_id,
            block_number,
        });
        if self.0.len() <= WATCHED_AFTERWARDS {
            return None;
        }
        let mut blocks = Vec::from_iter(self.0.iter().map(|result| result.block_number));
        let (_, &mut median, _) = blocks.select_nth_unstable(WATCHED_AFTERWARDS / 2);
        let is_older = |result: &WatchedResult| result.block_number <= median;
        let at = self.0.iter().position(is_older)?;
        self.0.remove(at).map(|result| result.tx_id)
    }
}

#[cfg(test)]
mod tests {
    use quorate_testkit::tx;

    use super::*;

    const FULL: u64 = WATCHED_AFTERWARDS as u64;

    /// Adds a result in this block, and returns the id that has to go.
    fn add(watched: &mut WatchedResults, block_number: u64) -> Option<String> {
        let gone = watched.add(tx(&format!("in-{block_number}")), block_number);
        gone.map(|tx_id| tx_id.to_string())
    }

    #[test]
    fn new_results_take_the_places_of_the_oldest() {
        let mut watched = WatchedResults::default();
        for block_number in 0..3 * FULL {
            let oldest = block_number.checked_sub(FULL).map(|at| format!("in-{at}"));
            assert_eq!(add(&mut watched, block_number), oldest);
        }
    }

    #[test]
    fn old_results_leave_the_latest_half_and_stay_for_a_while() {
        let mut watched = WatchedResults::default();
        for block_number in 10_000..10_000 + FULL {
            add(&mut watched, block_number);
        }
        let gone = Vec::from_iter((0..4 * FULL).filter_map(|old| add(&mut watched, old)));
        let older_half = 10_000..10_000 + FULL / 2;
        let expected = older_half.chain(0..4 * FULL - FULL / 2);
        assert_eq!(gone, Vec::from_iter(expected.map(|at| format!("in-{at}"))));
    }
}
