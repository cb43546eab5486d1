//! Checks that the log's store, the audit store and the chain answer.

use std::time::{Duration, Instant};

use futures_util::future::OptionFuture;
use quorate_log::MemberStatus;
use quorate_node_common::monitoring::conditions::{Condition, Finding};

use super::monitor::Monitor;

/// While all is well, the members of the log's store are asked for their status only once in so many
/// checks, because every node asks every member.
const CHECKS_PER_STATUS: u32 = 5;

impl Monitor {
    /// Asks all stores at once.
    pub(super) async fn stores(&self, well_at: &mut Option<Instant>) -> Vec<Finding> {
        let within = self.limits.answer;
        let is_due = well_at.is_none_or(|at| at.elapsed() >= self.limits.every * CHECKS_PER_STATUS);
        let members = is_due.then(|| tokio::time::timeout(within + within, self.store.members()));
        let (log_store, audit, chain, members) = tokio::join!(
            answered(within, self.store.last()),
            answered(within, self.audit.cursor()),
            self.chain(within),
            OptionFuture::from(members),
        );
        let mut findings = Vec::new();
        for (cause, answer) in [
            (Condition::LogUnavailable, log_store),
            (Condition::AuditUnavailable, audit),
        ] {
            findings.extend(answer.err().map(|why| Finding::new(cause, why)));
        }
        findings.extend(chain);
        for (store, cause) in [
            ("board", Condition::LogUnavailable),
            ("audit", Condition::AuditUnavailable),
            ("chain", Condition::ChainUnavailable),
        ] {
            let away = findings.iter().any(|finding| finding.condition == cause);
            self.node.meter.store_up.of([store]).set(f64::from(!away));
        }
        let lacks = self.lacks.borrow().clone();
        findings
            .extend(lacks.map(|missing| Finding::new(Condition::LogUnavailable, missing.detail)));
        if let Some(members) = members {
            let is_well = members
                .as_ref()
                .is_ok_and(|all| all.iter().all(|it| it.trouble.is_none()));
            *well_at = is_well.then(Instant::now);
            findings.extend(self.members(&members.unwrap_or_default()));
        }
        if findings.iter().any(|finding| finding.condition.is_cause()) {
            *well_at = None;
        }
        findings
    }

    /// Checks the chain. A chain that is followed over a network reports its own problems.
    async fn chain(&self, within: Duration) -> Vec<Finding> {
        if let Some(findings) = self.node.reports.look() {
            return findings;
        }
        let asked = answered(within, self.node.chain.recent_blocks(1)).await;
        let away = asked.err();
        away.map(|why| Finding::new(Condition::ChainUnavailable, why))
            .into_iter()
            .collect()
    }

    /// Checks the status that the members of the log's store report.
    fn members(&self, members: &[MemberStatus]) -> Vec<Finding> {
        // After the log has moved, the last state of its former etcd must not raise alerts.
        if self.store.backend() != quorate_protocol::state::StoreKind::Etcd.name() {
            self.node.meter.etcd_member_up.clear();
            self.node.meter.etcd_db_size.clear();
            self.node.meter.etcd_db_quota.clear();
        }
        for member in members {
            let label = || [member.endpoint.clone()];
            let up = f64::from(member.trouble.is_none());
            self.node.meter.etcd_member_up.of(label()).set(up);
            if let Some(used) = member.used_bytes {
                self.node.meter.etcd_db_size.of(label()).set(used as f64);
            }
            if let Some(quota) = member.quota_bytes {
                self.node.meter.etcd_db_quota.of(label()).set(quota as f64);
            }
        }
        space(members, self.limits.quota_percent)
    }

    pub(super) async fn count(&self) {
        let asked = self.audit.store().submission_counts();
        if let Ok(Ok(counts)) = tokio::time::timeout(self.limits.answer, asked).await {
            self.node
                .meter
                .postgres_active_submissions
                .set(counts.pending as f64);
            self.node
                .meter
                .postgres_archived_submissions
                .set(counts.archived as f64);
        }
    }
}

async fn answered<T, E: std::fmt::Display>(
    within: Duration,
    asked: impl Future<Output = Result<T, E>>,
) -> Result<(), String> {
    match tokio::time::timeout(within, asked).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("no answer within {within:?}")),
    }
}

/// Checks that the members of the log's store have space left. An unreachable member shows
/// only in the metrics, because the other members continue without it.
fn space(members: &[MemberStatus], quota_percent: u64) -> Vec<Finding> {
    let near = members.iter().find_map(|member| {
        let (used, quota) = (member.used_bytes.unwrap_or_default(), member.quota_bytes?);
        let detail = format!("{} uses {used} of {quota} bytes", member.endpoint);
        is_near(used, quota, quota_percent).then(|| Finding::new(Condition::LogQuota, detail))
    });
    // One member's alarm makes the whole etcd cluster refuse writes.
    let full = members.iter().find_map(|member| {
        let trouble = member.trouble.as_deref()?;
        let detail = format!(
            "{} is out of space, so etcd refuses all writes: compact and defragment etcd, then \
             disarm the alarm",
            member.endpoint
        );
        trouble
            .contains("NOSPACE")
            .then(|| Finding::new(Condition::LogUnavailable, detail))
    });
    near.into_iter().chain(full).collect()
}

fn is_near(used: u64, quota: u64, percent: u64) -> bool {
    u128::from(used) * 100 >= u128::from(quota) * u128::from(percent)
}

#[cfg(test)]
mod tests {
    use quorate_node_common::monitoring::health::Readiness;

    use super::*;

    #[test]
    fn a_quota_is_near_its_end_from_the_share_on() {
        assert!(!is_near(89, 100, 90));
        assert!(is_near(90, 100, 90));
        assert!(is_near(u64::MAX, u64::MAX, 90));
    }

    #[test]
    fn a_store_without_space_takes_no_votes() {
        let mut member = MemberStatus {
            endpoint: "etcd1:2379".into(),
            trouble: None,
            used_bytes: Some(95),
            quota_bytes: Some(100),
        };
        let found = |member: &MemberStatus| {
            let findings = space(std::slice::from_ref(member), 90);
            Readiness {
                looked: true,
                findings,
                ..Readiness::default()
            }
        };
        let near = found(&member);
        assert!(near.has(Condition::LogQuota) && near.takes_votes());
        member.trouble = Some("alarm:NOSPACE ".into());
        let full = found(&member);
        assert!(full.has(Condition::LogUnavailable) && !full.takes_votes());
    }
}
