//! What the callers of one trustee have said about one payment. A request is named by its expiry, which
//! differs whenever the payment is requested again.

use std::collections::BTreeSet;

use quorate_protocol::wire::RequestAct;

#[derive(Clone)]
pub(super) struct Stop {
    pub(super) caller: String,
    pub(super) act: RequestAct,
    /// The number of the event in which the node got it.
    pub(super) event: u64,
    /// The request that it stops, unless it stops all.
    pub(super) only_for: Option<u64>,
}

#[derive(Clone)]
pub(super) struct Approval {
    pub(super) caller: String,
    pub(super) expires_ms: u64,
    /// The true time of the call.
    pub(super) at_ms: u64,
}

#[derive(Clone, Default)]
pub(super) struct Wishes {
    /// The acknowledged stops that nobody has ended.
    pub(super) standing: Vec<Stop>,
    /// The stops that a pause brings back.
    ended: Vec<Stop>,
    /// Everybody who has ever tried to stop the payment.
    pub(super) objectors: BTreeSet<String>,
    /// Whether a stop was lost with a disk, and nobody has approved since.
    pub(super) has_lost_stop: bool,
    /// The approvals that the node may count, oldest first. It may have crashed before it answered.
    pub(super) possible: Vec<Approval>,
    /// The approvals that the node must count.
    pub(super) certain: Vec<Approval>,
    /// Whether a pause has voided an approval.
    pub(super) was_approved_before_pause: bool,
}

/// Adds an approval, unless its caller already approves that request.
pub(super) fn add_once(approvals: &mut Vec<Approval>, new: &Approval) {
    if !approvals
        .iter()
        .any(|old| old.caller == new.caller && old.expires_ms == new.expires_ms)
    {
        approvals.push(new.clone());
    }
}

impl Wishes {
    pub(super) fn stops_of(&self, expires_ms: u64) -> impl Iterator<Item = &Stop> {
        self.standing
            .iter()
            .filter(move |stop| stop.only_for.is_none_or(|only| only == expires_ms))
    }

    /// A caller's approval ends that caller's own stops, even if a colleague's stop remains.
    pub(super) fn end_own_stops(&mut self, approval: &Approval) {
        self.end_stops(approval, |stop| stop.caller == approval.caller);
    }

    /// Counts an approval if its caller has seen all stops of the colleagues, in a review after the
    /// event with this number.
    pub(super) fn approve(&mut self, approval: &Approval, reviewed_event: u64) {
        self.end_own_stops(approval);
        if self
            .stops_of(approval.expires_ms)
            .all(|stop| stop.event <= reviewed_event)
        {
            self.end_stops(approval, |_| true);
            self.has_lost_stop = false;
            add_once(&mut self.possible, approval);
        }
    }

    fn end_stops(&mut self, approval: &Approval, ends: impl Fn(&Stop) -> bool) {
        for mut stop in self.standing.extract_if(.., |stop| ends(stop)) {
            stop.only_for.get_or_insert(approval.expires_ms);
            self.ended.push(stop);
        }
    }

    /// A pause voids all approvals, because they may have come from a thief.
    pub(super) fn pause(&mut self) {
        self.was_approved_before_pause |= !self.possible.is_empty();
        self.possible.clear();
        self.standing.append(&mut self.ended);
    }

    /// The disk is lost. `is_noticeable` says whether the node can learn that it may have lost a stop.
    pub(super) fn lose(&mut self, is_noticeable: bool) {
        let was_stopped =
            self.has_lost_stop || self.standing.iter().any(|stop| stop.only_for.is_none());
        *self = Self {
            has_lost_stop: was_stopped && is_noticeable,
            objectors: std::mem::take(&mut self.objectors),
            ..Self::default()
        };
    }
}
