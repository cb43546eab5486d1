//! Keeps a slow or dishonest peer from taking most of the time while history is fetched.

use std::collections::BTreeMap;
use std::time::Instant;

/// A peer rests if the best turn so far was this many times faster than its own.
const SLOWER: u128 = 4;

/// It rests for so many times the length of its turn.
const TURNS: u32 = 10;

/// The peers that are left out for a while.
#[derive(Default)]
pub(crate) struct Rests {
    last: BTreeMap<String, Turn>,
    best_bytes_per_s: u128,
}

struct Turn {
    bytes_per_s: u128,
    rest_ends: Instant,
}

impl Rests {
    /// Notes a peer's turn, with the bytes of its verified pages.
    pub(crate) fn note(&mut self, peer: String, began: Instant, ended: Instant, bytes: u64) {
        let took = ended - began;
        let turn = Turn {
            bytes_per_s: u128::from(bytes) * 1_000 / took.as_millis().max(1),
            rest_ends: ended + TURNS * took,
        };
        self.best_bytes_per_s = self.best_bytes_per_s.max(turn.bytes_per_s);
        self.last.insert(peer, turn);
    }

    pub(crate) fn is_resting(&self, peer: &str, now: Instant) -> bool {
        let last = self.last.get(peer);
        last.is_some_and(|turn| {
            now < turn.rest_ends && SLOWER * turn.bytes_per_s < self.best_bytes_per_s
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_peer_rests_only_while_a_much_faster_one_is_known() {
        let began = Instant::now();
        let at = |seconds| began + Duration::from_secs(seconds);
        let mut rests = Rests::default();
        rests.note("slow".into(), at(0), at(70), 1_000);
        assert!(!rests.is_resting("slow", at(71)));
        rests.note("fast".into(), at(70), at(77), 1_750_000);
        assert!(rests.is_resting("slow", at(700)));
        assert!(!rests.is_resting("slow", at(771)));
        assert!(!rests.is_resting("fast", at(78)));
    }
}
