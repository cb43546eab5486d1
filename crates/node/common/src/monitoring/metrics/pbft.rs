//! Updates the metrics of this node's PBFT replica.

use quorate_pbft::Notice;
use quorate_protocol::wire::{PbftPhase, PbftStatus};

use super::{Meter, seconds};

impl Meter {
    /// Counts what the PBFT replica has done, and shows its status.
    pub fn pbft(&self, notices: &[Notice], status: &PbftStatus) {
        for notice in notices {
            match notice {
                Notice::Proposed => _ = self.consensus_proposals_sent.inc(),
                Notice::Voted(PbftPhase::Prepare) => _ = self.consensus_prepares_sent.inc(),
                Notice::Voted(PbftPhase::Commit) => _ = self.consensus_commits_sent.inc(),
                Notice::Voted(_) => {}
                Notice::Delivered => _ = self.consensus_vertices_finalized.inc(),
                Notice::Left(cause) => _ = self.consensus_view_changes.of([cause.word()]).inc(),
                Notice::Equivocation(_) => {
                    _ = self
                        .consensus_byzantine_violations
                        .of(["equivocation"])
                        .inc()
                }
                Notice::Fetched(bytes) => _ = self.consensus_fetched.inc_by(*bytes as u64),
                Notice::Ordered { phases_ms, .. } => {
                    self.consensus_finality_time_ms
                        .observe(phases_ms.iter().sum::<u64>() as f64);
                    for (phase, ms) in ["spread", "prepare", "commit"].into_iter().zip(phases_ms) {
                        self.consensus_phase_duration
                            .of([phase])
                            .observe(seconds(*ms));
                    }
                }
            }
        }
        self.consensus_current_view.set(status.view as f64);
        self.consensus_current_sequence.set(status.number as f64);
        self.consensus_stable_sequence.set(status.checkpoint as f64);
        self.consensus_lag.set(status.lag as f64);
        self.consensus_banned_nodes.set(status.banned.into());
        self.consensus_quiet.set(status.quiet.into());
    }
}
