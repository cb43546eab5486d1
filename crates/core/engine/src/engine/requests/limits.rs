//! Counts the cluster's payments for the rolling limits and the anomaly signals.
//!
//! A node votes for a released request only if that request fits the limit together with all
//! requests that were released before it. Of any payments within one window, consider the one that
//! was released last. Its t voters include one of the N − t + 1 nodes that enforce the limit, and
//! that node has counted all the others. So the sum is within the limit.
//!
//! The counts follow from the replicated log, so they include what other trustees paid and what was
//! paid before the limit was set. [`super::dates`] says when each payment was made.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use quorate_protocol::message::Message;
use quorate_protocol::wire::{BallotState, PolicyRuling, StateChanged};
use quorate_protocol::words::duration;
use quorate_protocol::{TxId, Value, compose};

use crate::api::Now;
use crate::engine::log::start::Phase;
use crate::engine::{Engine, Timer};
use crate::policy::{Action, Limit, Place, Usage};
use crate::signals::Habits;

/// Earlier payments are read in steps of so many nonces, with this pause for the node's other work.
const NONCES_IN_A_STEP: usize = 128;
const STEP_MS: u64 = 2;

/// The use of all limits.
pub(crate) struct Counted {
    usages: Vec<Usage>,
    /// The earlier nonces that are still to be read. Nothing fits a limit until then.
    unread: Range<u64>,
    /// The segment of each release that was counted. It is 0 for a submitted direct ballot.
    places: BTreeMap<TxId, u64>,
    /// The ids that were counted since the sums were last worked out.
    new: BTreeSet<TxId>,
}

impl Counted {
    fn spend(&mut self, action: &Action, at_ms: u64, predates_loss: bool) {
        for usage in &mut self.usages {
            if let Some(units) = usage.limit.counts_past(action, predates_loss) {
                usage.spend(units, at_ms);
            }
        }
    }
}

/// A confirmed payment.
struct Paid {
    tx_id: TxId,
    action: Action,
    /// The log's time of its confirmation.
    time_ms: u64,
    predates_loss: bool,
}

impl Engine {
    pub(crate) fn limits(&self) -> &[Limit] {
        self.policy().map_or(&[], |policy| &policy.limits)
    }

    /// The use of each limit. There is none until the earlier payments have been counted.
    pub fn usages(&self) -> &[Usage] {
        self.counted().map_or(&[], |counted| &counted.usages)
    }

    fn counted(&self) -> Option<&Counted> {
        self.gate
            .counted
            .as_ref()
            .filter(|counted| counted.unread.is_empty())
    }

    fn paid_at(&mut self, nonce: u64) -> Option<Paid> {
        self.state.tidy();
        let tx_id = self.state.reserved_for(nonce)?;
        let view = self.state.view_of_any_age(tx_id)?;
        let reserved = view.submission.as_ref()?.reservation.as_ref()?;
        let value = Value::try_from(view.value.as_ref()?).ok()?;
        // A ballot whose nonce was taken has reserved a second one, and must count only once.
        if view.state() != BallotState::Confirmed || reserved.nonce != nonce {
            return None;
        }
        Some(Paid {
            tx_id: tx_id.user_id(),
            action: self.state.action(tx_id, &value),
            time_ms: view.since_ms,
            predates_loss: self.predates_loss(tx_id, Some(nonce), view.opened_ms),
        })
    }

    /// Reads the baseline of the anomaly signals, once the node has caught up with the log.
    pub(crate) fn learn_habits(&mut self) {
        if self.state.rules().settlement().payments().is_some() {
            let recent: Vec<_> = self
                .state
                .reserved_nonces()
                .rev()
                .take(Habits::RECENT)
                .collect();
            for nonce in recent.into_iter().rev() {
                if let Some(paid) = self.paid_at(nonce) {
                    self.gate.habits.note(paid.tx_id, paid.action);
                }
            }
        }
    }

    /// A time on this node's clock at which a payment had certainly been made.
    fn paid_by(&self, nonce: u64, time_ms: u64) -> u64 {
        let learned_ms = self.gate.kept.learned.get(&nonce).copied().unwrap_or(0);
        // The later time counts, because a payment that is dated too early frees its share of the
        // limit too early.
        learned_ms.max(time_ms.saturating_add(self.state.rules().clock_skew_ms()))
    }

    pub(crate) fn longest_window_ms(&self) -> u64 {
        self.limits()
            .iter()
            .map(|limit| limit.window_ms)
            .max()
            .unwrap_or(0)
    }

    /// A time that has certainly passed. Nothing later is forgotten, in case the clock has jumped.
    fn past_ms(&self, now: Now) -> u64 {
        now.wall_ms.min(self.state.time_ms())
    }

    /// Takes the next step in counting the longest window. That is needed only after a start, a
    /// change of the limits, or an undone payment.
    pub(crate) fn count_history(&mut self, now: Now) {
        if self.counted().is_some() || self.limits().is_empty() {
            return;
        }
        let begun = self.gate.counted.take();
        let mut counted = begun.unwrap_or_else(|| Counted {
            unread: self.state.reserved_nonces(),
            usages: self.limits().iter().cloned().map(Usage::new).collect(),
            places: BTreeMap::new(),
            new: BTreeSet::new(),
        });
        let from_ms = self.past_ms(now).saturating_sub(self.longest_window_ms());
        let skew_ms = self.state.rules().clock_skew_ms();
        let lowest = self
            .state
            .lowest_paid_since(from_ms.saturating_sub(skew_ms));
        for nonce in counted.unread.clone().rev().take(NONCES_IN_A_STEP) {
            counted.unread.end = nonce;
            let Some(paid) = self.paid_at(nonce) else {
                continue;
            };
            let at_ms = self.paid_by(nonce, paid.time_ms);
            // A lower nonce was paid later, and may still be in the window.
            if at_ms < from_ms && lowest.is_some_and(|lowest| lowest < nonce) {
                continue;
            }
            // No lower nonce was paid out of order, so all further payments are older still.
            if at_ms < from_ms && self.gate.kept.learned.range(..nonce).next().is_none() {
                counted.unread = 0..0;
                break;
            }
            counted.spend(&paid.action, at_ms, paid.predates_loss);
        }
        self.gate.counted = Some(counted);
        if self.counted().is_none() {
            return self.timers.wake_by(Timer::Requests, now.mono_ms + STEP_MS);
        }
        let submitted = self.state.submitted();
        let requested = self.state.requests().map(|(tx_id, _)| tx_id);
        let open: Vec<_> = submitted
            .map(|ballot| &ballot.tx_id)
            .chain(requested)
            .cloned()
            .collect();
        open.iter().for_each(|tx_id| self.count_pending(tx_id));
    }

    /// Counts what can still be paid under an id: its released request, or else its own ballot.
    pub(crate) fn count_pending(&mut self, tx_id: &TxId) {
        let release = self
            .state
            .requested(tx_id)
            .and_then(|requested| requested.release.as_ref());
        let predates_loss = self.outdated_ms().is_some()
            && self
                .state
                .ballot(release.map_or(tx_id, |release| &release.ballot))
                .is_some_and(|ballot| {
                    let nonce = ballot.reservation.as_ref().map(|reserved| reserved.nonce);
                    self.predates_loss(&ballot.tx_id, nonce, ballot.opened_ms)
                });
        let Some(counted) = &mut self.gate.counted else {
            return;
        };
        let pending = release
            .map(|release| (release.segment, &release.value))
            .or_else(|| {
                let ballot = self
                    .state
                    .ballot(tx_id)
                    .filter(|ballot| ballot.state == BallotState::Submitted)?;
                let value = ballot.value.as_ref()?;
                // A try counts under the id of its request, and must not count a second time here.
                if self.state.release_of(tx_id).is_some() {
                    return None;
                }
                Some((0, value))
            });
        if counted.places.get(tx_id) == pending.as_ref().map(|(segment, _)| segment) {
            return;
        }
        if let Some(segment) = counted.places.remove(tx_id) {
            for usage in &mut counted.usages {
                usage.set_pending(Place::new(segment, tx_id), None);
            }
        }
        if let Some((segment, value)) = pending {
            let action = self.state.action(tx_id, value);
            for usage in &mut counted.usages {
                let units = usage.limit.counts_past(&action, predates_loss);
                usage.set_pending(Place::new(segment, tx_id), units);
            }
            counted.places.insert(tx_id.clone(), segment);
            counted.new.insert(tx_id.clone());
        }
    }

    /// Follows a ballot's change of state.
    pub(crate) fn count_change(&mut self, now: Now, tx_id: &TxId, changed: &StateChanged) {
        let is_followed =
            !self.limits().is_empty() || self.state.rules().settlement().payments().is_some();
        let is_payment = [changed.from(), changed.to()].contains(&BallotState::Submitted);
        if !is_followed || !is_payment || self.phase == Phase::Kept {
            return;
        }
        let Some(ballot) = self.state.ballot_as_it_is(tx_id) else {
            return;
        };
        let Some(value) = &ballot.value else {
            return;
        };
        let Some(reserved) = &ballot.reservation else {
            return;
        };
        let action = self.state.action(tx_id, value);
        let nonce = reserved.nonce;
        let is_paid = changed.to() == BallotState::Confirmed;
        let predates_loss = self.predates_loss(tx_id, Some(nonce), ballot.opened_ms);
        // A node learns of a loss only when it has caught up.
        let may_predate = predates_loss || !self.is_live();
        if self
            .limits()
            .iter()
            .any(|limit| limit.counts_past(&action, may_predate).is_some())
        {
            if is_paid {
                let seems_old = self.paid_by(nonce, ballot.since_ms) < now.wall_ms;
                self.note_payment(now, nonce, seems_old);
            }
            let at_ms = self.paid_by(nonce, ballot.since_ms);
            match &mut self.gate.counted {
                // A later step of the count will find the ballot as it is then.
                Some(counted) if counted.unread.contains(&nonce) => {}
                Some(counted) if is_paid => counted.spend(&action, at_ms, predates_loss),
                // The chain has undone the payment, which must not count twice when it is repeated.
                counted if changed.from() == BallotState::Confirmed => *counted = None,
                _ => {}
            }
            self.revisit(now, tx_id);
        }
        if is_paid && self.is_live() {
            self.gate.habits.note(tx_id.user_id(), action);
        }
    }

    /// Works out which released requests fit now. Returns whether any payment is pending.
    pub(crate) fn settle_limits(&mut self, now: Now) -> bool {
        let past_ms = self.past_ms(now);
        let reached_ms = self.reached_ms();
        let window_ms = self.longest_window_ms();
        let Some(counted) = self
            .gate
            .counted
            .as_mut()
            .filter(|counted| counted.unread.is_empty())
        else {
            return false;
        };
        counted
            .usages
            .iter_mut()
            .for_each(|usage| usage.settle(reached_ms, past_ms));
        for tx_id in std::mem::take(&mut counted.new) {
            if let Some(value) = self
                .owed_vote(&tx_id)
                .map(|owed| owed.release.value.clone())
                && let Some(ruling) = self.limit_ruling(now.wall_ms, &tx_id)
            {
                self.report_ruling("vote", &tx_id, &value, String::new(), ruling);
            }
        }
        while let Some(oldest) = self.gate.kept.learned.first_entry()
            && oldest.get().saturating_add(window_ms) < past_ms
        {
            let nonce = *oldest.key();
            self.set_date(nonce, None);
        }
        self.usages().iter().any(|usage| usage.pending() > 0)
    }

    /// Whether the limits let this node vote for the request that was released in `segment`.
    pub(crate) fn fits(&self, segment: u64, tx_id: &TxId) -> bool {
        let is_clear = |counted: &Counted| {
            let place = Place::new(segment, tx_id);
            counted.places.get(tx_id) == Some(&segment)
                && !counted.usages.iter().any(|usage| usage.blocks(&place))
        };
        // Nothing fits before the earlier payments and this release are counted. Otherwise a
        // restart would let the cluster pay the whole limit again.
        !self.enforces() || self.limits().is_empty() || self.counted().is_some_and(is_clear)
    }

    /// Says which limit a released request waits for, and for how long.
    pub fn limit_ruling(&self, now_ms: u64, tx_id: &TxId) -> Option<PolicyRuling> {
        let counted = self.counted()?;
        let place = Place::new(*counted.places.get(tx_id)?, tx_id);
        let blocking = counted.usages.iter().filter(|usage| usage.blocks(&place));
        let usage = blocking.max_by_key(|usage| usage.fits_at(&place).unwrap_or(u64::MAX))?;
        let mut until = match usage.fits_at(&place) {
            Some(at_ms) => format!("for another {}", duration(at_ms.saturating_sub(now_ms))),
            None => format!(
                "until {} after earlier requests are paid",
                duration(usage.limit.window_ms)
            ),
        };
        if let Some(first) = usage.first_blocked().filter(|first| *first != tx_id) {
            until += &format!(". It waits behind {first}");
        }
        let fits_ms = usage
            .fits_at(&place)
            .unwrap_or(now_ms.saturating_add(usage.limit.window_ms));
        let request = self
            .state
            .requested(tx_id)
            .and_then(|requested| requested.of_digest(&requested.release.as_ref()?.digest));
        if let Some(request) = request.filter(|request| request.expires_ms <= fits_ms) {
            let left = duration(request.expires_ms.saturating_sub(now_ms));
            until += &format!(". The request expires before then, in {left}");
        }
        let rule = usage.limit.name.clone();
        let message = compose!(
            format!("the policy's limit \"{rule}\" has no room for "),
            Message::this_value(),
            format!(" {until}")
        );
        Some(PolicyRuling {
            result: "wait".to_owned(),
            message: message.text,
            mentions: message.mentions,
            uncounted_people: Vec::new(),
            rule,
            enforced: self.enforces(),
        })
    }
}
