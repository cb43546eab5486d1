//! The one table of everything that can be wrong with a node or its account.
//!
//! The health checks only say which conditions hold. What follows from a condition is in its row of
//! `list.rs`: `/ready`, `quorate doctor`, the metrics, the alerts, the notification channel, the
//! pages and `docs/reference/conditions.md` all read it there.

mod list;
#[cfg(test)]
mod tests;

use std::time::Duration;

use quorate_protocol::NodeId;
use quorate_protocol::wire::SigningState;

use super::alerts::{Name, Severity};
pub use list::Condition;

/// What a condition means for the node's HTTP status and for its gRPC health.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// The node stays ready, and `/ready` lists the condition among its `warnings`.
    Ready,
    /// The node is not ready, and `/ready` lists the condition among its `causes`.
    NotReady,
    /// The node is not ready, and refuses votes.
    RefusesVotes,
}

/// The alert that a condition raises, and how long the condition must last first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Alerting {
    /// The alert. It keeps the severity with which it was released, because routes depend on that.
    pub name: Name,
    /// Shorter troubles end by themselves, or other nodes cover them.
    pub after: Duration,
}

/// What follows from a condition.
#[derive(Clone, Copy, Debug)]
pub struct Row {
    /// `quorate doctor` calls a critical condition bad.
    pub severity: Severity,
    /// What it means for the node's status.
    pub service: Service,
    /// What the node tells its peers, if the condition keeps it from signing.
    pub obstacle: Option<SigningState>,
    /// Its alert. A condition that only explains or repeats another one has none.
    pub alerting: Option<Alerting>,
    /// The place in the manual that explains it, within `docs`.
    pub manual: &'static str,
}

impl Row {
    const fn new(severity: Severity, manual: &'static str) -> Self {
        Self {
            severity,
            service: Service::Ready,
            obstacle: None,
            alerting: None,
            manual,
        }
    }

    const fn not_ready(mut self) -> Self {
        self.service = Service::NotReady;
        self
    }

    const fn refuses_votes(mut self) -> Self {
        self.service = Service::RefusesVotes;
        self
    }

    const fn bars(mut self, obstacle: SigningState) -> Self {
        self.obstacle = Some(obstacle);
        self
    }

    const fn raises(mut self, name: Name, after: Duration) -> Self {
        self.alerting = Some(Alerting { name, after });
        self
    }
}

impl Condition {
    /// The condition with this name, unless only a newer version knows it.
    pub fn named(word: &str) -> Option<Self> {
        let mut all = Self::ALL.iter().copied();
        all.find(|condition| condition.word() == word)
    }

    /// Whether it makes the node unready.
    pub fn is_cause(self) -> bool {
        self.row().service != Service::Ready
    }

    /// Its place in the manual, from the repository's root.
    pub fn manual(self) -> String {
        format!("docs/{}", self.row().manual)
    }
}

/// A condition that a check has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The condition.
    pub condition: Condition,
    /// A human-readable description of what was found.
    pub detail: String,
    /// The other trustees that it is about.
    pub trustees: Vec<NodeId>,
}

impl Finding {
    /// Pairs a condition with what was found.
    pub fn new(condition: Condition, detail: impl Into<String>) -> Self {
        Self {
            condition,
            detail: detail.into(),
            trustees: Vec::new(),
        }
    }

    /// The peer that it is about, if each peer's trouble is news of its own.
    pub fn peer(&self) -> Option<&NodeId> {
        match (self.condition, &self.trustees[..]) {
            (Condition::PeerPause | Condition::PeerCannotSign, [peer]) => Some(peer),
            _ => None,
        }
    }

    /// The finding of a check that gives a reason only if something is wrong.
    pub fn of(condition: Condition, why: Option<String>) -> Option<Self> {
        Some(Self::new(condition, why?))
    }
}
