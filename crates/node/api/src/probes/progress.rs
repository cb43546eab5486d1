//! Judges the cluster by what this node has observed: whether its statements reach the replicated
//! log, and how many other nodes are at work.

use std::time::{Duration, Instant};

use quorate_engine::{Engine, Now};
use quorate_node_common::monitoring::conditions::Condition;
use quorate_node_common::monitoring::health::Readiness;
use quorate_node_common::monitoring::standing::Facts;
use quorate_node_common::shared::human;
use quorate_protocol::wire::{PbftStatus, SigningState};

/// How long nodes that start together may take to hear from each other.
pub(super) const GREETING_TIME: Duration = Duration::from_secs(3);

/// Remembers since when fewer than t trustees have been at work.
#[derive(Default)]
pub(super) struct Shortfall(Option<Instant>);

impl Shortfall {
    pub(super) fn hide_while_brief(&mut self, readiness: &mut Readiness) {
        let conditions = [Condition::TooFewAtWork, Condition::CannotPay];
        if !conditions.iter().any(|condition| readiness.has(*condition)) {
            self.0 = None;
        } else if self.0.get_or_insert_with(Instant::now).elapsed() < GREETING_TIME {
            let findings = &mut readiness.findings;
            findings.retain(|finding| !conditions.contains(&finding.condition));
        }
    }
}

/// Whether absent trustees keep the cluster from deciding. Bans alone have a cause of their own.
pub(super) fn has_too_few(engine: &Engine, now: Now) -> bool {
    let absent = engine.absent(now).len();
    absent > 0 && engine.able_trustees() < engine.state().rules().threshold() + absent
}

/// Reports a statement that has waited for the replicated log for longer than `limit`.
pub(super) fn stalled_write(engine: &Engine, now: Now, limit: Duration) -> Option<String> {
    let waited = Duration::from_millis(engine.unwritten_ms(now));
    (waited > limit && !engine.is_stopped()).then(|| {
        let waited = human::duration(waited);
        format!("this node has tried to write to the replicated log for {waited}, without success")
    })
}

/// Counts the nodes at work, if so many are missing that the cluster cannot lose another one.
pub(super) fn nodes_at_work(facts: &Facts, pbft: Option<&PbftStatus>) -> Option<String> {
    let mut missing = facts.missing();
    missing.retain(|trustee| trustee.state != SigningState::Banned);
    let total = facts.trustees.len();
    let mut detail = if !missing.is_empty() && facts.at_work() <= facts.threshold {
        format!(
            "this node sees {} of {total} trustees at work, and a decision needs {}",
            facts.at_work(),
            facts.threshold
        )
    } else {
        let pbft = pbft?;
        let voting = pbft.reached.saturating_sub(pbft.quiet.into());
        if voting > pbft.quorum || voting as usize >= total {
            return None;
        }
        format!(
            "this node sees {voting} of {total} nodes at work, and PBFT needs {}",
            pbft.quorum
        )
    };
    if !missing.is_empty() {
        detail += &format!(
            ". These are unreachable or do not sign: {}",
            quorate_invoice::listed(missing.iter().map(|trustee| &trustee.node_id), 10)
        );
    }
    Some(detail)
}
