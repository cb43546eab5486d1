//! Dates payments for the rolling limits, so that no liar can move a payment out of its window.
//!
//! A lying writer can keep the log's time back. A node therefore notes its own time in the journal
//! when it learns of a payment that seems old. After a lost disk that would date the whole history
//! today, so the node then looks for its own signed heads, which show when it first knew of each
//! payment. For the time before its first start, it uses the heads of t members.

use std::collections::{BTreeMap, VecDeque};

use quorate_protocol::statement::{HeadBody, SignedHead, open};
use quorate_protocol::wire::LogMessage;
use quorate_protocol::wire::log_message::Said;

use crate::api::{Now, Record};
use crate::engine::Engine;

/// The payments for which the log has no head yet.
#[derive(Default)]
pub(crate) struct Dates {
    replayed: VecDeque<ReplayedPayment>,
    /// The segment of the latest payment.
    latest: Option<u64>,
    /// No stored date is later than this. It is `None` until the journal's dates have been checked.
    bound_ms: Option<u64>,
}

/// A payment that the node has read while catching up.
#[derive(Clone, Copy)]
struct ReplayedPayment {
    segment: u64,
    nonce: u64,
}

impl Dates {
    /// Whether a head for this segment is the first to cover all payments.
    pub(crate) fn take_undated(&mut self, segment: u64) -> bool {
        self.replayed = VecDeque::new();
        self.latest.take_if(|latest| *latest <= segment).is_some()
    }
}

impl Engine {
    /// Notes that the last segment has confirmed a payment under a limit.
    pub(crate) fn note_payment(&mut self, now: Now, nonce: u64, seems_old: bool) {
        let segment = self.position();
        self.gate.dates.latest = Some(segment);
        // A lying writer can keep the log's time back. A payment with that date would leave its
        // window early, and the cluster could pay more than the limit.
        if seems_old {
            self.set_date(nonce, Some(now.wall_ms));
            if !self.is_live() {
                self.gate
                    .dates
                    .replayed
                    .push_back(ReplayedPayment { segment, nonce });
            }
        }
    }

    pub(crate) fn set_date(&mut self, nonce: u64, time_ms: Option<u64>) {
        if let Some(time_ms) = time_ms
            && let Some(bound_ms) = &mut self.gate.dates.bound_ms
        {
            *bound_ms = time_ms.max(*bound_ms);
        }
        match time_ms {
            Some(time_ms) => self.gate.kept.learned.insert(nonce, time_ms),
            None => self.gate.kept.learned.remove(&nonce),
        };
        self.persist(Record::Learned { nonce, time_ms });
    }

    /// Moves the dates that a fast clock has put into the future back to the present. Their payments
    /// would otherwise use the limits for as much longer as the clock was ahead. The peers must have
    /// confirmed the clock.
    pub(crate) fn correct_dates(&mut self, now: Now) {
        let skew_ms = self.state.rules().clock_skew_ms();
        let latest_ms = now.wall_ms.saturating_add(skew_ms);
        // A node that has caught up can have a date for each payment of the longest window, and the
        // peers' clocks are read many times a minute.
        let bound_ms = self.gate.dates.bound_ms;
        if bound_ms.is_some_and(|bound_ms| bound_ms <= latest_ms) {
            return;
        }
        self.gate.dates.bound_ms = Some(latest_ms);
        let dates = self.gate.kept.learned.iter();
        let ahead = dates.filter(|(_, time_ms)| **time_ms > latest_ms);
        let nonces = Vec::from_iter(ahead.map(|(nonce, _)| *nonce));
        if nonces.is_empty() {
            return;
        }
        for nonce in nonces {
            self.set_date(nonce, Some(latest_ms));
        }
        self.gate.counted = None;
        self.revisit_requests(now);
    }

    /// Gives replayed payments the earlier dates that the heads in the last segment prove.
    pub(crate) fn date_payments(&mut self, now: Now, messages: &[LogMessage]) {
        if self.gate.dates.replayed.is_empty() {
            return;
        }
        let heads = messages.iter().filter_map(|message| match &message.said {
            Some(Said::Head(signed)) => {
                open::<HeadBody>(signed, self.state.rules(), &*self.verifier).ok()
            }
            _ => None,
        });
        let heads: Vec<_> = heads.filter(|head| self.writer.has(head)).collect();
        while let Some(&ReplayedPayment { segment, nonce }) = self.gate.dates.replayed.front()
            && let Some(held_ms) = self.held_by_ms(segment, &heads)
        {
            self.gate.dates.replayed.pop_front();
            let counts = held_ms.saturating_add(self.longest_window_ms()) >= now.wall_ms;
            self.set_date(nonce, counts.then_some(held_ms.min(now.wall_ms)));
            self.gate.counted = None;
        }
    }

    /// A time at which these heads prove that a segment existed.
    fn held_by_ms(&self, segment: u64, heads: &[SignedHead]) -> Option<u64> {
        let own = &self.config.node_id;
        let rules = self.state.rules();
        let covering = heads.iter().filter(|head| head.body.number >= segment);
        let times: BTreeMap<_, _> = covering
            .map(|head| (&head.node_id, head.body.time_ms))
            .collect();
        let had_started = self
            .state
            .member(own)
            .is_some_and(|member| member.generation > 0);
        if self.is_member() && had_started {
            return times.get(own).copied();
        }
        // At least one of the t earliest heads is honest, so liars cannot move the t-th time back.
        let mut times: Vec<_> = times.into_values().collect();
        times.sort_unstable();
        Some(
            times
                .get(rules.threshold() - 1)?
                .saturating_add(rules.clock_skew_ms()),
        )
    }
}
