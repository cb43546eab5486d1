//! Advances the log's time at each batch, and tells a writer what its next segment would do to
//! that time.

use std::sync::Arc;

use super::BatchContext;
use crate::ballot::Ballot;
use crate::ids::{NodeId, TxId};
use crate::segment::Read;
use crate::state::LogState;
use crate::state::clocks::Clocks;
use crate::statement::{HeadBody, Signed, open};
use crate::verifier::Verifier;
use crate::wire::log_message::Said;

impl LogState {
    pub(super) fn heads_in(&self, batch: &Read, verifier: &dyn Verifier) -> Vec<Signed<HeadBody>> {
        batch
            .messages
            .iter()
            .filter_map(|message| match &message.said {
                Some(Said::Head(head)) => open(head, &self.rules, verifier).ok(),
                _ => None,
            })
            .collect()
    }

    pub(super) fn tell_time(&mut self, heads: &[Signed<HeadBody>], step: &mut BatchContext<'_>) {
        let number = self.head.number;
        let now_ms = self
            .clocks
            .tell(number, self.time_ms, step.written_ms, heads, &self.rules);
        if now_ms < self.time_ms {
            self.ballots.recall_until(u64::MAX, usize::MAX);
            step.touched.extend(self.ballots.resident.keys().cloned());
            self.turn_back(now_ms);
            self.touch_everything(step);
        }
        self.time_ms = now_ms;
        // Votes that arrived while the log's time lagged are compared with the next writer's clock.
        // A vote cannot have been signed later than that.
        let latest_ms = now_ms.max(step.written_ms);
        let others = |_: &TxId, taker: &mut NodeId| taker != step.taker;
        for (tx_id, _) in self.ahead.extract_if(.., others) {
            if let Some(ballot) = self.ballots.get_mut(&tx_id) {
                cap_votes(Arc::make_mut(ballot), latest_ms);
                step.touched.insert(tx_id);
            }
        }
    }

    /// All clocks were ahead and have been corrected. Moves every later time back to `now_ms`.
    fn turn_back(&mut self, now_ms: u64) {
        for member in self.members.values_mut() {
            if let Some(ban) = &mut member.ban {
                ban.since_ms = now_ms.min(ban.since_ms);
            }
        }
        self.ballots.resident.change_each(|ballot| {
            let ballot = Arc::make_mut(ballot);
            ballot.since_ms = now_ms.min(ballot.since_ms);
            ballot.opened_ms = now_ms.min(ballot.opened_ms);
            for passed in &mut ballot.path {
                passed.at_ms = now_ms.min(passed.at_ms);
            }
            cap_votes(ballot, now_ms);
        });
        for requested in self.requests.by_id.values_mut().map(Arc::make_mut) {
            requested
                .all
                .iter_mut()
                .for_each(|request| request.retry_ms = 0);
        }
    }

    /// Whether a vote dated `time_ms` is more than the skew ahead of the clock `now_ms`.
    pub fn is_ahead(&self, time_ms: u64, now_ms: u64) -> bool {
        time_ms > now_ms.saturating_add(self.rules.clock_skew_ms())
    }

    /// Whether a vote that another member wrote is dated ahead, and waits to be compared with the
    /// clock of `node_id`.
    pub fn awaits_another_clock(&self, node_id: &NodeId) -> bool {
        self.ahead.values().any(|taker| taker != node_id)
    }

    /// Whether a head says that the log's time stands far ahead.
    pub fn asks_back(&self, head: &HeadBody) -> bool {
        let next = self.head.number + 1;
        self.clocks.asks_back(next, self.time_ms, head, &self.rules)
    }

    /// The time that the clocks of t members have reached, plus the skew. Returns `None` until t
    /// members have a head in the log.
    pub fn certain_ms(&self) -> Option<u64> {
        self.clocks.certain(&self.rules)
    }

    /// The first alarm of a ballot or a request after `after_ms`, in milliseconds since the Unix epoch.
    pub fn next_alarm_ms(&self, after_ms: u64) -> Option<u64> {
        let ballots = self.ballots.next_alarm_ms(after_ms);
        ballots
            .into_iter()
            .chain(self.requests.alarms.after(after_ms))
            .min()
    }

    /// The log's time after a next segment with these heads and this writer's clock.
    pub fn time_by(&self, writer_ms: u64, heads: &[Signed<HeadBody>]) -> u64 {
        let next = self.head.number + 1;
        let mut clocks = self.clocks.clone();
        clocks.tell(next, self.time_ms, writer_ms, heads, &self.rules)
    }

    /// Whether a ballot alarm would become due in a next segment with these heads and this writer's
    /// clock.
    pub fn would_ring(&self, writer_ms: u64, heads: &[Signed<HeadBody>]) -> bool {
        let mut clocks = self.clocks.clone();
        let next = self.head.number + 1;
        let now_ms = clocks.tell(next, self.time_ms, writer_ms, heads, &self.rules);
        let certain = |clocks: &Clocks| clocks.certain(&self.rules).unwrap_or(0);
        let rings = |after: u64, until: u64| {
            until > after
                && self
                    .next_alarm_ms(after)
                    .is_some_and(|at_ms| at_ms <= until)
        };
        rings(self.time_ms, now_ms)
            || rings(certain(&self.clocks), certain(&clocks).min(now_ms))
            || now_ms < self.time_ms
    }
}

/// Limits the effective time of all votes in a ballot to `now_ms`.
fn cap_votes(ballot: &mut Ballot, now_ms: u64) {
    for (_, recorded) in ballot.votes.iter_mut() {
        recorded.time_ms = now_ms.min(recorded.time_ms);
    }
}
