//! Records members' reports in the ballots that they name. A ballot is concluded when the latest
//! reports of t members agree on it, in whichever segments they came.

use std::sync::Arc;

use super::LogState;
use super::upgrade::WITH_REPORTS;
use crate::ballot::{Ballot, RecordedReport};
use crate::ids::{NodeId, TxId};
use crate::statement::{ObservationBody, ReportBody, Signed};
use crate::wire::board_op::Op;
use crate::wire::{ChainOutcome, ConcludeOp, ReserveOp, SignedStatement};

impl LogState {
    /// Whether reports conclude this ballot. Otherwise t single observations in one batch do. The
    /// proof of a change of rules contains single observations, and a report cannot speak for the
    /// members of an earlier epoch. A collected ballot keeps no reports.
    pub fn takes_reports(&self, ballot: &Ballot) -> bool {
        self.protocol >= WITH_REPORTS
            && ballot.rules == self.rules
            && !ballot.tx_id.is_rules()
            && self.ballot(&ballot.tx_id).is_some()
    }

    /// Whether an observation in a member's report would be recorded. An older report cannot
    /// replace a newer one, so replaying reports has no effect.
    pub(super) fn is_news(&self, by: &NodeId, time_ms: u64, seen: &ObservationBody) -> bool {
        self.ballot(&seen.tx_id).is_some_and(|ballot| {
            self.takes_reports(ballot)
                && ballot.is_in_round(seen)
                && ballot
                    .reports
                    .get(by)
                    .is_none_or(|last| last.time_ms < time_ms)
        })
    }

    /// Records a report, and returns the ballots that it has changed.
    pub(super) fn take_report(&mut self, report: Signed<ReportBody>) -> Vec<TxId> {
        let by = report.node_id;
        let time_ms = report.body.time_ms;
        let mut changed = Vec::new();
        for seen in report.body.observations {
            if self.is_news(&by, time_ms, &seen)
                && let Some(ballot) = self.ballots.get_mut(&seen.tx_id).map(Arc::make_mut)
            {
                changed.push(seen.tx_id.clone());
                ballot
                    .reports
                    .insert(by.clone(), RecordedReport { time_ms, seen });
            }
        }
        changed
    }

    /// The operation that follows when t members agree on an observation. `observations` are their
    /// signed observations, or empty if the ballot holds their reports.
    pub(super) fn conclusion(
        &self,
        ballot: &Ballot,
        seen: &ObservationBody,
        observations: Vec<SignedStatement>,
    ) -> Op {
        let tx_id = ballot.tx_id.to_string();
        match seen.outcome == ChainOutcome::NonceTaken && self.may_reserve_anew(ballot) {
            true => Op::Reserve(ReserveOp {
                tx_id,
                reservation: self.next_reservation(ballot),
                observations,
            }),
            false => Op::Conclude(ConcludeOp {
                tx_id,
                observations,
            }),
        }
    }
}
