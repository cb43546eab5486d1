//! Signs this node's observations together in reports, and holds reports until the log has them.
//!
//! The log's state counts the reports, so nothing is collected or resent here. If the state lacks
//! this node's observation at its next look at the chain, the node reports it again.

use std::collections::BTreeMap;

use quorate_protocol::TxId;
use quorate_protocol::statement::{self, MAX_REPORTED, ObservationBody, ReportBody, Signed};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{Batch, SignedStatement};

use crate::api::Now;
use crate::engine::{Engine, Pending, Signing, Timer};

/// What is observed within so many milliseconds after a report goes into the next one together.
const TOGETHER_MS: u64 = 10;

/// The observations that are not signed yet.
#[derive(Default)]
pub(crate) struct Reports {
    unsigned: BTreeMap<TxId, ObservationBody>,
    /// The next report must be dated later than this.
    after_ms: u64,
    next_mono: u64,
}

impl Reports {
    /// Drops an observation, because its ballot has moved on.
    pub(crate) fn forget(&mut self, tx_id: &TxId) {
        self.unsigned.remove(tx_id);
    }
}

impl Engine {
    /// Queues an observation for the next report, unless the log has it already.
    pub(crate) fn report(&mut self, now: Now, seen: ObservationBody) {
        let ballot = self.state.ballot(&seen.tx_id);
        if let Some(last) = ballot.and_then(|ballot| ballot.reports.get(&self.config.node_id)) {
            if last.seen == seen {
                return;
            }
            self.reports.after_ms = self.reports.after_ms.max(last.time_ms);
        }
        self.reports.unsigned.insert(seen.tx_id.clone(), seen);
        self.timers
            .wake_by(Timer::Report, self.reports.next_mono.max(now.mono_ms));
    }

    pub(crate) fn sign_reports(&mut self, now: Now) {
        let unsigned: Vec<_> = std::mem::take(&mut self.reports.unsigned)
            .into_values()
            .collect();
        // A node that has stopped signing may follow a wrong log, or may no longer speak for its
        // trustee.
        if matches!(self.signing, Signing::Stopped(_)) {
            return;
        }
        // The log lets only a later report replace an earlier one. After the clock was set back,
        // this node could otherwise not report that a payment was undone.
        let time_ms = now.wall_ms.max(self.reports.after_ms.saturating_add(1));
        self.reports.after_ms = time_ms;
        self.reports.next_mono = now.mono_ms + TOGETHER_MS;
        let rules = self.state.rules().clone();
        for observations in unsigned.chunks(MAX_REPORTED).map(<[_]>::to_vec) {
            let body = ReportBody {
                time_ms,
                observations,
            };
            self.sign(now, |_| Pending::SignReport, &rules, &body);
        }
    }

    pub(crate) fn report_signed(&mut self, now: Now, signed: SignedStatement) {
        // Verify the signature before sending it, because peers accuse the sender of an invalid
        // signature.
        let rules = self.state.rules();
        let verifier = self.verifier.as_ref();
        if let Ok(report) = statement::open::<ReportBody>(&signed, rules, verifier) {
            self.writer.backlog.put(now, Said::Report(report.signed));
            let batch = Batch {
                reports: vec![signed],
                ..Batch::default()
            };
            // The writer's report tells the others that it is time to look at the chain.
            match self.writes() {
                true => self.send_to_all(batch),
                false => self.tell_writer(now, batch),
            }
        }
    }

    /// Holds a peer's report for the log. The chain may have news, so the first report on a ballot
    /// also causes a look.
    pub(crate) fn take_report(&mut self, now: Now, report: Signed<ReportBody>) {
        if !self.is_in_service() {
            return;
        }
        for seen in &report.body.observations {
            if let Some(local) = self.locals.get_mut(&seen.tx_id)
                && !std::mem::replace(&mut local.prompted, true)
                && local.own_observation.is_none()
            {
                local.look_mono = None;
                self.touched.insert(seen.tx_id.clone());
            }
        }
        self.writer.backlog.hold_report(now, report);
    }
}
