//! The stages that a vote and a submission pass through.
//!
//! Each stage has one name, which is used both for its span in the transaction's trace and for
//! the label `stage` of the latency histogram.

use std::fmt;
use std::time::Duration;

/// A stage on the way from a vote to the chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Stage {
    /// The whole handling of one vote on one node, from its arrival until the replicated log
    /// has answered.
    Receive,
    /// Checking the format, signature and time of a vote.
    Validate,
    /// Recording a vote in the replicated log.
    Store,
    /// Updating the number of votes for a value, once the vote is in the replicated log.
    Count,
    /// Aggregating the recorded votes of a ballot.
    Aggregate,
    /// Comparing a vote with everything that its trustee has signed.
    ByzantineCheck,
    /// Checking whether t trustees have signed one value.
    ThresholdCheck,
    /// Taking the lease for a submission, and its reservation.
    SubmissionLock,
    /// The time from the first signed transaction until the chain reports the result.
    SubmissionSubmit,
    /// Writing the hash, block and time to the audit store.
    SubmissionPersist,
}

impl Stage {
    /// All stages, in the order in which they happen.
    pub const ALL: [Self; 10] = [
        Self::Receive,
        Self::Validate,
        Self::Store,
        Self::Count,
        Self::Aggregate,
        Self::ByzantineCheck,
        Self::ThresholdCheck,
        Self::SubmissionLock,
        Self::SubmissionSubmit,
        Self::SubmissionPersist,
    ];

    /// The name of its span, and the value of the label `stage`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Receive => "vote.receive",
            Self::Validate => "vote.validate",
            Self::Store => "vote.store",
            Self::Count => "vote.count",
            Self::Aggregate => "vote.aggregate",
            Self::ByzantineCheck => "byzantine.check",
            Self::ThresholdCheck => "threshold.check",
            Self::SubmissionLock => "submission.lock",
            Self::SubmissionSubmit => "submission.submit",
            Self::SubmissionPersist => "submission.persist",
        }
    }

    /// The limit for the stage's 99th percentile when all nodes are in one data centre.
    pub const fn limit(self) -> Duration {
        Duration::from_millis(match self {
            Self::Receive | Self::ThresholdCheck => 10,
            Self::Validate | Self::Count | Self::Aggregate | Self::ByzantineCheck => 5,
            Self::Store | Self::SubmissionLock | Self::SubmissionPersist => 20,
            Self::SubmissionSubmit => 500,
        })
    }
}

/// Receives the durations of stages. A node implements it with its histogram.
///
/// It is called on the node's main loop, whether or not traces are exported, so it must not
/// block or hold a lock for long.
pub trait StageSink: Send + Sync {
    /// Records that a stage finished, and how long it took.
    fn passed(&self, stage: Stage, took: Duration);
}

/// Discards the durations.
impl StageSink for () {
    fn passed(&self, _stage: Stage, _took: Duration) {}
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
