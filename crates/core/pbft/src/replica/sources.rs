//! Decides which member is asked for a missing part, and when a request counts as unanswered.
//!
//! A replica cannot tell whether its own link or its source's link is slow. It therefore never
//! repeats a request whose answer is still arriving. Instead, it gives each source a short turn,
//! lets the answers arrive, and continues with the source that was fastest.

use std::collections::BTreeMap;

use quorate_protocol::segment::Head;

use super::{BEAT_MS, OPEN};

/// A source that sends less than this (128 kbit/s) only trickles, and is replaced.
pub(super) const LEAST_BYTES_PER_MS: u64 = 16;

/// How long an answer may take to begin. Each late answer doubles this time, at most twice.
const PATIENCE_MS: u64 = 1_000;
const MOST_DOUBLINGS: u32 = 2;

/// How long a source may pause, however fast it was before.
const LONGEST_PAUSE_MS: u64 = 3_000;

/// How long unverified bytes can keep a request open. The largest batch needs 22 s at 512 kbit/s.
const LONGEST_UNVERIFIED_MS: u64 = 30_000;

/// How long a source gets new requests before it is compared with the others.
const TURN_MS: u64 = 2_000;

/// After this time, a source that was slow gets another turn.
const REMEMBERED_MS: u64 = 60_000;

/// A long turn is remembered for so many times its length, which bounds the time that a liar wastes.
const REMEMBERED_TURNS: u64 = 10;

/// What one request asks for.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Want {
    Page(u64),
    Header(Head),
    Batches(Head),
}

impl Want {
    pub(super) fn is_batches(&self) -> bool {
        matches!(self, Self::Batches(_))
    }
}

/// The time for which a sender's bytes justify waiting for more of them.
#[derive(Clone, Copy, Default)]
pub(super) struct Credit {
    pub(super) until_ms: u64,
}

impl Credit {
    pub(super) fn earn(&mut self, now_ms: u64, bytes: u64) {
        let until_ms = self.until_ms.max(now_ms) + bytes / LEAST_BYTES_PER_MS;
        self.until_ms = until_ms.min(now_ms + LONGEST_PAUSE_MS);
    }
}

/// A request expires between these two times, when its source's credit ends.
struct Request {
    earliest_ms: u64,
    latest_ms: u64,
}

impl Request {
    fn expires_ms(&self, credit: Credit) -> u64 {
        credit.until_ms.clamp(self.earliest_ms, self.latest_ms)
    }
}

#[derive(Default)]
struct Source {
    /// Expired requests stay, because they are open again if the source resumes.
    requests: BTreeMap<Want, Request>,
    credit: Credit,
    /// The speed of its last turn, and until when that measurement counts.
    bytes_per_s: u64,
    measured_until_ms: u64,
}

impl Source {
    fn open(&self, now_ms: u64) -> impl Iterator<Item = &Want> {
        self.requests
            .iter()
            .filter(move |(_, request)| request.expires_ms(self.credit) > now_ms)
            .map(|(want, _)| want)
    }
}

struct Turn {
    began_ms: u64,
    bytes: u64,
}

impl Turn {
    fn is_overdue(&self, now_ms: u64) -> bool {
        now_ms >= self.began_ms + TURN_MS
    }

    fn bytes_per_s(&self, now_ms: u64) -> u64 {
        self.bytes * 1_000 / (now_ms - self.began_ms).max(1)
    }
}

#[derive(Default)]
pub(super) struct Sources {
    members: BTreeMap<usize, Source>,
    current: usize,
    turn: Option<Turn>,
    /// Whether the last turn was used up, so that the next one may go to another member.
    must_compare: bool,
    /// How many answers the current source has given within its turns.
    answers: u64,
    doublings: u32,
}

impl Sources {
    /// How many segments may be requested at once. A new source begins with one, because a request
    /// cannot be taken back if the source turns out to be slow.
    pub(super) fn window(&self) -> u64 {
        OPEN.min(1 + self.answers)
    }

    /// Forgets the requests for everything else.
    pub(super) fn keep(&mut self, now_ms: u64, wants: &[Want]) {
        for source in self.members.values_mut() {
            source.requests.retain(|want, _| wants.contains(want));
        }
        if wants.is_empty() {
            if let Some(turn) = self.turn.as_ref().filter(|turn| turn.is_overdue(now_ms)) {
                self.end_turn(now_ms, turn.bytes_per_s(now_ms));
            }
            self.turn = None;
            self.answers = 0;
            self.doublings = 0;
        }
    }

    /// Stops waiting for a member that was asked only because it was the primary.
    pub(super) fn forget_primary(&mut self, member: usize) {
        if member != self.current || self.turn.is_none() {
            self.members.entry(member).or_default().requests.clear();
        }
    }

    pub(super) fn was_asked(&self, want: Want) -> bool {
        self.members
            .values()
            .any(|source| source.requests.contains_key(&want))
    }

    pub(super) fn owes_batches(&self, member: usize) -> bool {
        let source = self.members.get(&member);
        source.is_some_and(|source| source.requests.keys().any(Want::is_batches))
    }

    /// When the last request for a part expires, or 0 if there is none.
    pub(super) fn expires_ms(&self, want: Want) -> u64 {
        let expiry = |source: &Source| Some(source.requests.get(&want)?.expires_ms(source.credit));
        self.members.values().filter_map(expiry).max().unwrap_or(0)
    }

    pub(super) fn asked(&mut self, now_ms: u64, member: usize, want: Want) {
        // A second copy of one header costs little, and a new view may be waiting for that header.
        let patience_ms = match want {
            Want::Header(_) => BEAT_MS,
            Want::Page(_) | Want::Batches(_) => PATIENCE_MS,
        };
        let request = Request {
            earliest_ms: now_ms + (patience_ms << self.doublings),
            latest_ms: now_ms + LONGEST_UNVERIFIED_MS,
        };
        self.members
            .entry(member)
            .or_default()
            .requests
            .insert(want, request);
    }

    /// Some bytes of an unfinished message have arrived.
    pub(super) fn arriving(&mut self, now_ms: u64, member: usize, bytes: u64) {
        self.members
            .entry(member)
            .or_default()
            .credit
            .earn(now_ms, bytes);
    }

    /// A missing part has arrived, and is verified.
    pub(super) fn answered(&mut self, now_ms: u64, member: usize, bytes: u64, is_batch: bool) {
        let source = self.members.entry(member).or_default();
        if source.requests.is_empty() {
            return;
        }
        if source.open(now_ms).next().is_none() {
            self.doublings = MOST_DOUBLINGS.min(self.doublings + 1);
        }
        source.credit.earn(now_ms, bytes);
        for request in source.requests.values_mut() {
            request.latest_ms += bytes / LEAST_BYTES_PER_MS;
        }
        if member == self.current
            && let Some(turn) = &mut self.turn
        {
            turn.bytes += bytes;
            if is_batch && !turn.is_overdue(now_ms) {
                self.answers += 1;
            }
        }
    }

    /// Chooses the member to ask for a part that has no open request. Returns `None` if no member
    /// is reached, or while the last answers of a turn are arriving.
    pub(super) fn choose(&mut self, now_ms: u64, want: Want, reached: &[usize]) -> Option<usize> {
        if self.must_compare {
            return self.next_turn(now_ms, reached);
        }
        let source = self.members.entry(self.current).or_default();
        let has_failed = source.requests.contains_key(&want);
        let is_answering = source.open(now_ms).any(Want::is_batches);
        // No other message of a source gets through while one of its large batches is arriving.
        if has_failed || !is_answering && !reached.contains(&self.current) {
            self.end_turn(now_ms, 0);
            self.answers = 0;
            return self.next_turn(now_ms, reached);
        }
        let turn = self.turn.get_or_insert(Turn {
            began_ms: now_ms,
            bytes: 0,
        });
        if !turn.is_overdue(now_ms) {
            return Some(self.current);
        }
        if is_answering {
            // A new view may be waiting for a header, so it does not wait for the batches.
            return matches!(want, Want::Header(_)).then_some(self.current);
        }
        let bytes_per_s = turn.bytes_per_s(now_ms);
        self.end_turn(now_ms, bytes_per_s);
        self.next_turn(now_ms, reached)
    }

    fn end_turn(&mut self, now_ms: u64, bytes_per_s: u64) {
        let took_ms = self.turn.take().map_or(0, |turn| now_ms - turn.began_ms);
        let last = self.members.entry(self.current).or_default();
        last.bytes_per_s = bytes_per_s;
        last.measured_until_ms =
            now_ms + REMEMBERED_MS.max(REMEMBERED_TURNS * took_ms.min(LONGEST_UNVERIFIED_MS));
        self.must_compare = true;
    }

    /// Turns to a member whose speed is unknown, or else to the fastest. Equal members take turns.
    fn next_turn(&mut self, now_ms: u64, reached: &[usize]) -> Option<usize> {
        let speed = |member: usize| match self.members.get(&member) {
            Some(source) if now_ms < source.measured_until_ms => source.bytes_per_s,
            _ => u64::MAX,
        };
        let next = reached
            .iter()
            .copied()
            .min_by_key(|member| (std::cmp::Reverse(speed(*member)), *member <= self.current))?;
        if next != self.current {
            self.answers = 0;
        }
        self.current = next;
        self.must_compare = false;
        self.turn = Some(Turn {
            began_ms: now_ms,
            bytes: 0,
        });
        let source = self.members.entry(next).or_default();
        source
            .requests
            .retain(|_, request| request.expires_ms(source.credit) > now_ms);
        Some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Member 0 answers just before its request expires, and the others answer at once.
    #[test]
    fn a_source_that_answers_just_in_time_gets_little_of_the_time() {
        for pauses_between_pages in [false, true] {
            let mut sources = Sources::default();
            let mut now_ms = 0;
            let mut wasted_ms = 0;
            for number in 0..10_000 {
                let want = Want::Page(number);
                sources.keep(now_ms, &[want]);
                let member = sources.choose(now_ms, want, &[0, 1, 2]).unwrap();
                sources.asked(now_ms, member, want);
                now_ms += 100;
                if member == 0 {
                    now_ms += 29_000;
                    wasted_ms += 29_000;
                    sources.arriving(now_ms, member, 16_000);
                }
                sources.answered(now_ms, member, 200, false);
                if pauses_between_pages {
                    sources.keep(now_ms, &[]);
                }
            }
            assert!(wasted_ms < now_ms / 8, "{wasted_ms} of {now_ms} ms");
        }
    }
}
