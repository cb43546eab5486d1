//! Builds the spans of requests: their changes in the replicated log, and what this trustee's policy
//! says about them. A request's span is a root of its trace, and each try hangs under it.

use std::time::Instant;

use quorate_engine::Ruled;
use quorate_protocol::TxId;
use quorate_protocol::state::LogState;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{
    BoardEntry, BoardEvent, Request, RequestChange, RequestChanged, RequestState,
};
use quorate_protocol::words::request_word;
use quorate_telemetry::{Span, TraceContext};

use super::{Traces, is_exported};

impl Traces {
    /// Keeps the requests that these entries close. The state is that after all entries, so it no
    /// longer has them, and every node must still give their tries the same parent.
    pub(super) fn note_closed(&mut self, entries: &[BoardEntry]) {
        self.closing.clear();
        if !self.is_on() {
            return;
        }
        for event in entries.iter().flat_map(|entry| &entry.events) {
            if let Some(Event::RequestChanged(changed)) = &event.event
                && let Some(request) = changed.request.as_ref().filter(|request| request.closed)
            {
                let tries = request.tries.iter().cloned();
                self.closing.extend(tries.map(|id| (id, request.clone())));
            }
        }
    }

    /// The span of the request that a ballot is a try of, if it is one.
    pub(super) fn request_of(&self, ballot: &TxId, state: &LogState) -> Option<Span> {
        let tx_id = ballot.user_id();
        let open = state.open_requests(&tx_id);
        let is_try = |request: &&Request| request.tries.iter().any(|id| id == ballot.as_str());
        let request = open.iter().find(is_try);
        let request = request.or_else(|| self.closing.get(ballot.as_str()))?;
        Some(self.request_root(&tx_id, request))
    }

    /// It has only what never changes, because a collector keeps one of several identical copies.
    fn request_root(&self, tx_id: &TxId, request: &Request) -> Span {
        let context = self.request_context(tx_id, request);
        let at_ms = request.opened_ms;
        let mut span = self
            .common(tx_id, ("request", 0, 0), (at_ms, at_ms))
            .with("quorate.digest", hex::encode(&request.digest))
            .with("quorate.requested_by", request.requested_by.clone())
            .with("quorate.expires_ms", request.expires_ms);
        span.span_id = context.span_id;
        span.parent = None;
        span
    }

    fn request_context(&self, tx_id: &TxId, request: &Request) -> TraceContext {
        TraceContext::request(&self.cluster_id, tx_id, &request.digest, request.expires_ms)
    }

    pub(super) fn request_changed(
        &mut self,
        (index, event): (u64, &BoardEvent),
        tx_id: &TxId,
        changed: &RequestChanged,
        state: &LogState,
    ) {
        let (Some(settings), Some(request)) = (self.settings, &changed.request) else {
            return;
        };
        if !self.is_on() {
            return;
        }
        let context = self.request_context(tx_id, request);
        let is_sampled = is_exported(settings, &context, tx_id);
        // An aborted try is always exported, so the trace must also show what came of it.
        let has_lapsed = changed.change() == RequestChange::Lapsed || request.tries.len() > 1;
        let has_ended_unpaid = request.closed
            && !request.tries.is_empty()
            && request.state() != RequestState::Confirmed;
        if !is_sampled && !has_lapsed && !has_ended_unpaid {
            return;
        }
        let name = match changed.change() {
            RequestChange::Unspecified => return,
            RequestChange::Requested => {
                let root = self.request_root(tx_id, request);
                return self.ready.push(vec![root]);
            }
            RequestChange::Approved => "request.approved",
            RequestChange::Declined => "request.declined",
            RequestChange::Withdrawn => "request.withdrawn",
            RequestChange::Released => "request.released",
            RequestChange::Lapsed => "request.lapsed",
            RequestChange::Closed => "request.closed",
        };
        let start_ms = match request.closed {
            true => request.opened_ms,
            false => event.time_ms,
        };
        let approvers = request.approved_by.iter().map(|name| name.as_str().into());
        let mut span = self
            .common(
                tx_id,
                (name, event.revision, index),
                (start_ms, event.time_ms),
            )
            .with("quorate.state", request_word(request.state()))
            .with("quorate.approved_by", approvers.collect::<Vec<_>>())
            .with("quorate.threshold", u64::from(request.threshold));
        span.parent = Some(context.span_id);
        if !changed.node_id.is_empty() {
            span = span.with("quorate.trustee", changed.node_id.clone());
        } else if let Some(ballot_id) = request.tries.last() {
            span = span.with("quorate.ballot_id", ballot_id.clone());
        }
        let mut declines = request.declines.iter();
        // A reason can name the payee and the amount.
        if let Some(decline) = declines.find(|decline| decline.node_id == changed.node_id)
            && settings.values
        {
            span = span.with("quorate.reason", decline.reason.clone());
        }
        if request.state() == RequestState::Failed {
            span = span.failed(match state.is_given_up_for_good(tx_id) {
                true => "the id was given up for good",
                false => "the payment has failed",
            });
        }
        self.ready.push(vec![span]);
    }

    /// This trustee's policy has ruled on a request or on a ballot's value.
    pub fn ruled(&mut self, ruled: &Ruled, state: &LogState) {
        let Some(settings) = self.settings.filter(|_| self.is_on()) else {
            return;
        };
        let Some(parent) = self.subject_of(ruled, state) else {
            return;
        };
        if !is_exported(settings, &parent, &ruled.tx_id) {
            return;
        }
        let (now, ruling) = (Instant::now(), &ruled.ruling);
        let id = (self.ids.next_id(), "policy.ruled");
        let mut span = self
            .span(parent, &ruled.tx_id.as_str().into(), id, (now, now))
            .with("quorate.occasion", ruled.occasion)
            .with("quorate.result", ruling.result.clone())
            .with("quorate.rule", ruling.rule.clone())
            .with("quorate.enforced", ruling.enforced);
        if settings.values {
            span = span.with("quorate.reason", ruling.message.clone());
        }
        self.ready.push(vec![span]);
    }

    /// The request or the ballot that a ruling is about. A refused direct vote may have neither.
    fn subject_of(&self, ruled: &Ruled, state: &LogState) -> Option<TraceContext> {
        let (cluster_id, tx_id) = (&self.cluster_id, ruled.tx_id.user_id());
        let request = state.requested(&tx_id).and_then(|requested| {
            // The value of a later try differs from the requested one.
            let release = requested.release.as_ref();
            let release = release.filter(|release| release.value == ruled.value);
            let released = || requested.of_digest(&release?.digest);
            requested.of_value(&ruled.value).or_else(released)
        });
        match request {
            Some(request) => {
                let (digest, expires_ms) = (&request.digest, request.expires_ms);
                Some(TraceContext::request(
                    cluster_id, &tx_id, digest, expires_ms,
                ))
            }
            None => state
                .ballot(&ruled.tx_id)
                .map(|_| TraceContext::decision(cluster_id, &ruled.tx_id)),
        }
    }
}
