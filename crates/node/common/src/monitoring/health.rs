//! Defines the result of a health check, and its form at `/ready`.
//!
//! The module `probes` of `quorate-node-api` runs the checks.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_protocol::wire::{self, AccountStanding, FailingKey, HealthFacts, StandingKind};
use quorate_protocol::words::standing_word;
use serde_json::{Value, json};

use super::conditions::{Condition, Finding, Service};
use super::standing::state_word;
use crate::shared::human;

/// The timeouts and thresholds of the health checks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HealthLimits {
    /// The pause between two checks.
    pub every: Duration,
    /// How long a store may take to answer.
    pub answer: Duration,
    /// How long a loop may be silent beyond what it has announced, and how long a write may take
    /// to reach the replicated log.
    pub silence: Duration,
    /// How long before its expiry a certificate or revocation list is reported.
    pub expiry: Duration,
    /// The percentage of its quota from which a store is reported as nearly full.
    pub quota_percent: u64,
    /// The percentage of its time in the table for which a condition must last before its alert.
    /// Only tests lower it.
    pub hold_percent: u32,
    /// The time between two scheduled backups, if the operator has configured one.
    pub backup_interval: Option<Duration>,
}

impl HealthLimits {
    /// How long a condition must last, if the table gives this time.
    pub fn hold(&self, time: Duration) -> Duration {
        time * self.hold_percent / 100
    }
}

impl Default for HealthLimits {
    /// Checks every second. Allows 2 s for an answer and 15 s of silence. Reports an expiry 24
    /// h ahead, and a store at 90 % of its quota.
    fn default() -> Self {
        Self {
            every: Duration::from_secs(1),
            answer: Duration::from_secs(2),
            silence: Duration::from_secs(15),
            expiry: Duration::from_secs(24 * 3600),
            quota_percent: 90,
            hold_percent: 100,
            backup_interval: None,
        }
    }
}

/// How a node's TLS certificate and its revocation lists are renewed. A trustee cannot do that
/// alone, because only the founder has the key of the cluster CA.
pub const RENEWAL: &str = "follow \"Renew the TLS certificates every year\" in \
    docs/operate/certificates.md. Unless the cluster was set up by hand, the founder runs \
    `quorate setup finish --renew`, and each trustee runs `quorate setup accept FILE` with the new \
    cluster file, and with --dir unless its files are in /etc/quorate. A running node loads the \
    new files within a second";

/// Describes how far the log's time is ahead of this node's clock, and until when.
pub fn ahead_of(until_ms: u64, now_ms: u64) -> String {
    let ahead = Duration::from_secs(until_ms.saturating_sub(now_ms).div_ceil(1_000));
    format!(
        "the log's time is {} ahead of this node's clock, until {}",
        human::duration(ahead),
        human::utc(until_ms)
    )
}

/// Segments of the replicated log that the node must get from its peers.
#[derive(Clone, Debug)]
pub struct MissingSegments {
    /// A human-readable description of the segments, and of how far the node has come.
    pub detail: String,
    /// Whether peers must first confirm a change of the rules or the store, so that no download
    /// has been tried.
    pub awaits_confirmation: bool,
}

impl MissingSegments {
    /// Names the missing range. `progress` says how far their download has come.
    pub fn new(first: u64, last: u64, progress: &str) -> Self {
        Self {
            detail: format!(
                "this node lacks segments {first} to {last}, which the store does not provide: \
                 {progress}"
            ),
            awaits_confirmation: false,
        }
    }
}

/// For how long a condition has held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Age {
    /// When this process first found it, in milliseconds since the Unix epoch.
    pub since_ms: u64,
    /// Whether it has lasted long enough for its alert.
    pub is_alerting: bool,
}

/// The result of the latest health check.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Readiness {
    /// Whether any check has run yet.
    pub looked: bool,
    /// Everything that is wrong. One condition can have several findings.
    pub findings: Vec<Finding>,
    /// The age of each condition among the findings.
    pub ages: BTreeMap<Condition, Age>,
    /// Whether the account can pay.
    pub standing: AccountStanding,
    /// The facts behind the findings.
    pub facts: HealthFacts,
    /// The account that the advice names, if the trustee runs several.
    pub account: Option<String>,
}

impl Readiness {
    /// What keeps the node from being ready.
    pub fn causes(&self) -> impl Iterator<Item = &Finding> {
        self.findings
            .iter()
            .filter(|found| found.condition.is_cause())
    }

    /// The problems that leave the node ready.
    pub fn warnings(&self) -> impl Iterator<Item = &Finding> {
        self.findings
            .iter()
            .filter(|found| !found.condition.is_cause())
    }

    /// Whether nothing keeps the node from being ready.
    pub fn is_ready(&self) -> bool {
        self.looked && self.causes().next().is_none()
    }

    /// What was found about a condition, if it holds.
    pub fn detail(&self, condition: Condition) -> Option<&str> {
        let found = self
            .findings
            .iter()
            .find(|found| found.condition == condition);
        Some(&found?.detail)
    }

    /// Whether this condition was found.
    pub fn has(&self, condition: Condition) -> bool {
        self.detail(condition).is_some()
    }

    /// Whether votes are taken.
    pub fn takes_votes(&self) -> bool {
        let refuses = |found: &Finding| found.condition.row().service == Service::RefusesVotes;
        self.looked && !self.findings.iter().any(refuses)
    }

    /// The standing, which says so if no check has run yet.
    pub fn account_standing(&self) -> AccountStanding {
        match self.looked {
            true => self.standing.clone(),
            false => AccountStanding {
                kind: StandingKind::Unspecified.into(),
                summary: "This node has not finished its first health check.".to_owned(),
                ..AccountStanding::default()
            },
        }
    }

    /// A finding with all that its row of the table adds.
    pub fn describe(&self, finding: &Finding) -> wire::Condition {
        let condition = finding.condition;
        let age = self.ages.get(&condition);
        let alert = match condition.row().alerting {
            Some(alerting) if age.is_some_and(|age| age.is_alerting) => alerting.name.alertname(),
            _ => "",
        };
        wire::Condition {
            name: condition.word().to_owned(),
            severity: condition.row().severity.as_str().to_owned(),
            detail: finding.detail.clone(),
            advice: condition.advice(self.account.as_deref()),
            manual: condition.manual(),
            trustees: finding.trustees.iter().map(ToString::to_string).collect(),
            since_ms: age.map_or(0, |age| age.since_ms),
            alert: alert.to_owned(),
        }
    }

    /// The body of the answer of `/ready`.
    pub fn json(&self, node_id: &str) -> Value {
        let causes = self.causes().map(|finding| {
            json!({
                "cause": finding.condition.word(),
                "detail": finding.detail,
                "do": finding.condition.advice(self.account.as_deref()),
            })
        });
        let warnings = self
            .warnings()
            .map(|finding| json!({"warning": finding.condition.word(), "detail": finding.detail}));
        let conditions = self
            .findings
            .iter()
            .map(|finding| condition_to_json(&self.describe(finding)));
        json!({
            "standing": standing_to_json(&self.account_standing()),
            "warnings": Vec::from_iter(warnings),
            "ready": self.is_ready(),
            "node_id": node_id,
            "causes": Vec::from_iter(causes),
            "conditions": Vec::from_iter(conditions),
            "facts": facts_to_json(&self.facts),
        })
    }
}

/// A condition as `/ready` and notifications show it.
pub(crate) fn condition_to_json(condition: &wire::Condition) -> Value {
    json!({
        "name": condition.name,
        "severity": condition.severity,
        "detail": condition.detail,
        "advice": condition.advice,
        "manual": condition.manual,
        "trustees": condition.trustees,
        "since_ms": condition.since_ms,
        "alert": condition.alert,
    })
}

/// The standing as `/ready`, notifications and the commands show it.
pub fn standing_to_json(standing: &AccountStanding) -> Value {
    let trustees = standing.trustees.iter().map(|trustee| {
        json!({
            "node_id": trustee.node_id,
            "state": state_word(trustee.state()),
            "since_ms": trustee.since_ms,
        })
    });
    json!({
        "kind": standing_word(standing.kind()),
        "summary": standing.summary,
        "call": standing.call,
        "threshold": standing.threshold,
        "trustees": Vec::from_iter(trustees),
    })
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Reads the standing in an answer of `/ready`. A node of version 0.3.0 sends none.
pub fn standing_in_ready(ready: &Value) -> Option<AccountStanding> {
    let standing = ready.get("standing")?;
    let trustee = |trustee: &Value| {
        let name = format!("SIGNING_STATE_{}", text(&trustee["state"]).to_uppercase());
        wire::TrusteeAbility {
            node_id: text(&trustee["node_id"]),
            state: wire::SigningState::from_str_name(&name)
                .unwrap_or_default()
                .into(),
            since_ms: trustee["since_ms"].as_u64().unwrap_or(0),
        }
    };
    let kind = format!("STANDING_KIND_{}", text(&standing["kind"]));
    Some(AccountStanding {
        kind: StandingKind::from_str_name(&kind)
            .unwrap_or_default()
            .into(),
        summary: text(&standing["summary"]),
        call: items(&standing["call"]).map(text).collect(),
        threshold: standing["threshold"].as_u64()?.try_into().ok()?,
        trustees: items(&standing["trustees"]).map(trustee).collect(),
    })
}

/// Reads the conditions in an answer of `/ready`.
pub fn conditions_in_ready(ready: &Value) -> Vec<wire::Condition> {
    let condition = |found: &Value| wire::Condition {
        name: text(&found["name"]),
        severity: text(&found["severity"]),
        detail: text(&found["detail"]),
        advice: text(&found["advice"]),
        manual: text(&found["manual"]),
        trustees: items(&found["trustees"]).map(text).collect(),
        since_ms: found["since_ms"].as_u64().unwrap_or(0),
        alert: text(&found["alert"]),
    };
    items(&ready["conditions"]).map(condition).collect()
}

/// Lists only the facts that apply, because a probe may search `/ready` for a word such as "paused".
fn facts_to_json(facts: &HealthFacts) -> Value {
    let key = |key: &FailingKey| json!({"name": key.name, "error": key.error});
    let fields = [
        ("quarantined", json!(facts.quarantined)),
        ("left_rules", json!(facts.left_rules)),
        ("lacks_quorum", json!(facts.lacks_quorum)),
        ("paused_by_restore", json!(facts.paused_by_restore)),
        ("watcher_stopped", json!(facts.watcher_stopped)),
        ("failing_keys", facts.failing_keys.iter().map(key).collect()),
        ("nodes_at_work", json!(facts.nodes_at_work)),
    ];
    let defaults = [json!(false), json!([]), json!("")];
    fields
        .into_iter()
        .filter(|(_, value)| !defaults.contains(value))
        .collect()
}

/// Reads the facts in an answer of `/ready`. A node before version 0.3.0 sends none.
pub fn facts_in_ready(ready: &Value) -> Option<HealthFacts> {
    let facts = ready.get("facts")?;
    let keys = items(&facts["failing_keys"]).map(|key| FailingKey {
        name: text(&key["name"]),
        error: text(&key["error"]),
    });
    Some(HealthFacts {
        quarantined: facts["quarantined"] == true,
        left_rules: facts["left_rules"] == true,
        lacks_quorum: facts["lacks_quorum"] == true,
        paused_by_restore: facts["paused_by_restore"] == true,
        watcher_stopped: facts["watcher_stopped"] == true,
        failing_keys: keys.collect(),
        nodes_at_work: text(&facts["nodes_at_work"]),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ready_carries_the_facts_that_apply() {
        let mut readiness = Readiness::default();
        assert_eq!(readiness.json("a")["facts"], json!({}));
        assert_eq!(facts_in_ready(&json!({"ready": true})), None);
        readiness.facts = HealthFacts {
            quarantined: true,
            left_rules: true,
            lacks_quorum: true,
            paused_by_restore: true,
            watcher_stopped: true,
            failing_keys: vec![FailingKey {
                name: "a: key".into(),
                error: "denied".into(),
            }],
            nodes_at_work: "2 of 3".into(),
        };
        assert_eq!(facts_in_ready(&readiness.json("a")), Some(readiness.facts));
    }

    #[test]
    fn who_was_not_looked_at_is_not_ready() {
        let mut readiness = Readiness::default();
        assert!(!readiness.is_ready() && !readiness.takes_votes());
        readiness.looked = true;
        assert!(readiness.is_ready() && readiness.takes_votes());
        let finding = Finding::new(Condition::AuditUnavailable, "away");
        readiness.findings.push(finding);
        assert!(!readiness.is_ready() && readiness.takes_votes());
        let told = readiness.json("node1");
        assert_eq!(told["causes"][0]["cause"], "audit_unavailable");
        assert_eq!(told["ready"], false);
    }
}
