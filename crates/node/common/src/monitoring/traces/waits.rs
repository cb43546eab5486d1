//! Builds the spans for ballots that make no progress. They say what each ballot waits for,
//! and record the alerts about it.

use std::sync::Arc;
use std::time::Instant;

use quorate_engine::{Alert, Engine, Now};
use quorate_protocol::TxId;
use quorate_protocol::ballot::state_name;
use quorate_protocol::wire::BallotState;
use quorate_telemetry::TraceContext;

use super::{Traces, WAITS_LONGEST_MS};
use crate::monitoring::payments::PaymentReports;

impl Traces {
    /// An operator must hear of something about a transaction.
    pub fn alerted(&mut self, alert: &Alert) {
        let (tx_id, why): (_, Arc<str>) = match alert {
            Alert::NonceTaken { tx_id, nonce } => {
                (tx_id, format!("nonce {nonce} was taken").into())
            }
            Alert::Submission { tx_id, detail } => (tx_id, detail.as_str().into()),
            _ => return,
        };
        let now = Instant::now();
        if let Some(span) = self.under_root(tx_id, "submission.alert", (now, now)) {
            self.show(tx_id);
            self.emit(tx_id, vec![span.failed(why)]);
        }
    }

    /// When to come back with [`Traces::waiting`], on the monotonic clock.
    pub fn next_wake(&self) -> Option<u64> {
        self.waits.first().map(|(at, _)| *at)
    }

    /// Comes back after this pause, if nothing moves before; never without one.
    pub(super) fn wait_from(&mut self, tx_id: &TxId, now: Now, pause_ms: Option<u64>) {
        if self.settings.is_none() {
            return;
        }
        let Some(ballot) = self.ballots.get_mut(tx_id) else {
            return;
        };
        let next = pause_ms.map(|pause| (now.mono_ms + pause, pause));
        if let Some((at, _)) = std::mem::replace(&mut ballot.waits, next) {
            self.waits.remove(&(at, tx_id.clone()));
        }
        if let Some((at, _)) = next {
            self.waits.insert((at, tx_id.clone()));
        }
    }

    /// Says of each ballot in which nothing has moved for a while what it waits for, as
    /// this node sees it.
    pub fn waiting(&mut self, engine: &Engine, now: Now, reports: &PaymentReports) {
        while let Some((at, tx_id)) = self.waits.first().cloned()
            && at <= now.mono_ms
        {
            let pause = self.ballots.get(&tx_id).and_then(|ballot| ballot.waits);
            self.waits.pop_first();
            let Some((_, pause)) = pause else { continue };
            let next = (pause * 4).min(WAITS_LONGEST_MS);
            self.wait_from(&tx_id, now, Some(next));
            if self.is_on() {
                self.waits_for(&tx_id, engine, reports);
            }
        }
    }

    fn waits_for(&mut self, tx_id: &TxId, engine: &Engine, reports: &PaymentReports) {
        let log_state = engine.state();
        let (Some(ballot), Some(in_log)) = (self.ballots.get(tx_id), log_state.ballot(tx_id))
        else {
            return;
        };
        let (root, tx): (TraceContext, _) = (ballot.root, ballot.tx.clone());
        let since_ms = ballot.since_ms;
        let missing = self.names.list(in_log.without_vote());
        let own = engine.node_id();
        let connected: Vec<_> = engine.connected().collect();
        let members = in_log.rules.members().map(|member| &member.node_id);
        let away = members.filter(|id| *id != own && !connected.contains(id));
        let away = self.names.list(away);
        let count = in_log.leading().map_or(0, |leading| leading.count);
        let state = in_log.state;
        let step = match state {
            BallotState::Collecting => "votes",
            BallotState::ThresholdReached => "its reservation",
            _ if in_log.certificate.is_none() => "t trustees' decisions",
            _ => "the chain, and t trustees who see it there",
        };
        let paid = reports
            .waits()
            .and_then(|waits| waits.of(in_log, log_state));
        let step = paid.map_or_else(|| step.to_owned(), |why| format!("{step}: {why}"));
        let now = Instant::now();
        let id = (self.ids.next_id(), "ballot.waiting");
        let mut span = self
            .span(root, &tx, id, (now, now))
            .with("quorate.state", state_name(state))
            .with("quorate.waits_for", step)
            .with("quorate.count", count)
            .with("quorate.threshold", in_log.rules.threshold())
            .with("quorate.missing", missing)
            .with("quorate.unreachable", away);
        span.start_ns = span.start_ns.min(since_ms.saturating_mul(1_000_000));
        if let Some(deadline_ms) = in_log.deadline_ms() {
            span = span.with("quorate.deadline_ms", deadline_ms);
        }
        if let Some(lease) = &in_log.lease {
            span = span.with("quorate.submitter", self.names.of(&lease.holder));
        }
        self.emit(tx_id, vec![span]);
    }
}
