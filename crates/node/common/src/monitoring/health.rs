//! Defines readiness: the causes that make a node not ready, and the advice for each cause.
//!
//! The module `probes` of `quorate-node-api` runs the checks, and reports the result at `/ready`.

use std::time::Duration;

use quorate_protocol::command;
use quorate_protocol::wire::{FailingKey, HealthFacts};
use serde_json::{Value, json};

use crate::shared::beats::Loop;
use crate::shared::disk::DISK_ADVICE;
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

macro_rules! causes {
    (on $account:ident; $($name:ident, $word:literal, $advice:expr;)*) => {
        /// Why a node is not ready. The names are stable.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Cause {
            $(#[doc = concat!("`", $word, "`, which [`Cause::advice`] explains.")] $name,)*
        }

        impl Cause {
    /// The cause that says that this loop has stalled.
    pub fn stalled(which: Loop) -> Self {
        match which {
            Loop::Driver => Self::DriverStalled,
            Loop::Follower => Self::FollowerStalled,
            Loop::Projector => Self::ProjectorStalled,
            Loop::Certificates => Self::CertificatesStalled,
        }
    }

            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// Its name in JSON, in metrics and in the log.
            pub const fn word(self) -> &'static str {
                match self { $(Self::$name => $word,)* }
            }

            /// What to do about it. The account has a name if the trustee runs several.
            pub fn advice(self, $account: Option<&str>) -> String {
                match self { $(Self::$name => $advice.into(),)* }
            }
        }
    };
}

causes! {
    on account;
    Stopping, "stopping", "The node is shutting down. Use another node, or wait until this one \
         has restarted.";
    NotInService, "not_in_service", "The node is still reading the replicated log or recording \
         its start there. Wait. If this lasts, check whether board_unavailable is also \
         reported.";
    SigningStopped, "signing_stopped", "The detail says why the node does not sign. A \
         quarantine ends by itself. For any other reason, follow QuorateSigningStopped in \
         docs/alerts.md.";
    SignerUnavailable, "signer_unavailable", "The detail names a key that does not sign, and \
         why. Repair its token or service, or the access to it. The node keeps trying, except \
         with a PIN that the token has refused. Meanwhile t other trustees can still decide.";
    TooFewTrustees, "too_few_trustees", format!("No new ballot is opened until a ban is lifted. \
         Run `quorate violations` to see why trustees were banned, and lift mistaken bans with \
         {}. Do not unban a trustee whose key may be stolen.",
         command!(on account, "quorate unban NODE_ID"));
    NoRoom, "no_room", format!("The node accepts only stops, and resumes by itself when its \
         disk has room. {DISK_ADVICE}");
    ClockOff, "clock_off", "Correct this machine's clock (NTP, chrony). The node refuses votes \
         until its clock agrees with those of the other nodes.";
    LogAhead, "board_ahead", "A node with a wrong clock has moved the replicated log's time \
         into the future. Check the clocks of all nodes, and wait until the time that the \
         detail names.";
    DriverStalled, "driver_stalled", "The node's main loop is stuck. Check the disk that holds \
         data_dir, take a stack trace, and then restart the node.";
    FollowerStalled, "follower_stalled", "The node has stopped reading the replicated log. \
         Check the log's store, and then restart the node.";
    ProjectorStalled, "projector_stalled", "The node has stopped writing to the audit store. \
         Check the audit store, and then restart the node.";
    CertificatesStalled, "certificates_stalled", "The node has stopped reloading its TLS \
         certificates. Restart the node.";
    LogUnavailable, "board_unavailable", "The node refuses votes until it can use the \
         replicated log. If the detail asks for a restart, start this node again. Otherwise \
         check the log's store: etcd, the disk that holds embedded_dir, or with PBFT the other \
         nodes.";
    WritesStalled, "writes_stalled", "The log's store answers, but does not record what this \
         node writes. With etcd, check its alarms and this node's permission to write. With the \
         embedded store, check the disk and whether a process has locked board.db. With PBFT, \
         run `quorate info` for every node. The node keeps trying.";
    AuditUnavailable, "audit_unavailable", "Check PostgreSQL, or the disk that holds \
         embedded_dir. Votes are still accepted. Payments wait if chain.audit_first is on, which \
         is the default on the development ledger. Otherwise they continue and are recorded later.";
    ChainUnavailable, "chain_unavailable", "Check the endpoint that the detail names, or add \
         another one (see \"Change a node's endpoints\" in docs/alerts.md). Votes are still \
         accepted, and payments continue if t other trustees can reach the chain.";
    EndpointRefuses, "endpoint_refuses", "Follow the advice in the detail, or add another \
         endpoint. Votes are still accepted. This node keeps trying, and other nodes deliver \
         the payment when it is their turn.";
    FinalityBroken, "finality_broken", format!("A block that was final has changed, so do not \
         rely on confirmed payments for now. Compare the block with an endpoint of another \
         provider. Then stop the node, run {}, and start it again. Votes are still accepted, but \
         until then this node does not approve, send or confirm payments.",
         command!(on account, "quorate reconcile --config FILE"));
    AccountWrong, "account_wrong", "The paying account is not as the rules expect, so this node \
        does not approve or send payments. First check whether this node has missed a change of \
        rules: compare `quorate rules show` with the other trustees. Then follow the detail, and \
        QuorateAccountWrong in docs/alerts.md, which has the steps for each chain and for a lost \
        anchor. If the account's owners were changed, find out why \
        before anybody changes them back, because that could restore a removed key.";
    EndpointsDisagree, "endpoints_disagree", "Find out which endpoint is right, for example by \
         asking a third one, and remove the wrong one as \"Change a node's endpoints\" in \
         docs/alerts.md describes. Votes are still \
         accepted, but until then this node does not approve, send or confirm payments.";
    ApprovalsWithheld, "approvals_withheld", "The chain key did not sign an approval. Check its \
         signer. Votes are still accepted, but until it signs again, payments need the \
         approvals of t other trustees.";
    LogQuota, "board_quota", "etcd is nearly full, and it refuses all writes when it reaches \
         its quota. Compact and defragment etcd, or raise the quota.";
    CertificateExpiring, "certificate_expiring", format!("If the detail names the node's own \
         certificate, {RENEWAL}. That page also says how to replace a CA. Get a new certificate \
         for etcd from etcd's CA.");
    CertificateRevoked, "certificate_revoked", "This node's TLS certificate is revoked, so \
         nobody should rely on the node. Create a request with a new key (`quorate certs renew \
         FILE --new-key`), have the cluster CA sign it, and replace both the key and the \
         certificate.";
    CrlExpiring, "crl_expiring", format!("While a revocation list is expired, all certificates \
         of its CA are refused. To renew the list, {RENEWAL}.");
}

impl Cause {
    /// Whether this cause makes the node refuse votes.
    pub(crate) fn stops_votes(self) -> bool {
        matches!(
            self,
            Self::Stopping
                | Self::NotInService
                | Self::NoRoom
                | Self::ClockOff
                | Self::LogAhead
                | Self::DriverStalled
                | Self::FollowerStalled
                | Self::LogUnavailable
                | Self::WritesStalled
                | Self::CertificateRevoked
        )
    }
}

/// A cause that a check has found, with its details.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The cause.
    pub cause: Cause,
    /// A human-readable description of what was found.
    pub detail: String,
}

impl Finding {
    /// Pairs a cause with what was found.
    pub fn new(cause: Cause, detail: impl Into<String>) -> Self {
        let detail = detail.into();
        Self { cause, detail }
    }
}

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

/// The result of the latest health check.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Readiness {
    /// Whether any check has run yet.
    pub looked: bool,
    /// What keeps it from being ready; empty when nothing does.
    pub findings: Vec<Finding>,
    /// Problems that do not make the node unready, each as a stable name and a description.
    pub warnings: Vec<(&'static str, String)>,
    /// The facts behind the findings and warnings.
    pub facts: HealthFacts,
    /// The account that the advice names, if the trustee runs several.
    pub account: Option<String>,
}

impl Readiness {
    /// Whether nothing is wrong.
    pub fn is_ready(&self) -> bool {
        self.looked && self.findings.is_empty()
    }

    /// Whether this cause was found.
    pub fn has(&self, cause: Cause) -> bool {
        self.findings.iter().any(|finding| finding.cause == cause)
    }

    /// Whether votes are taken.
    pub fn takes_votes(&self) -> bool {
        self.looked && !self.findings.iter().any(|f| f.cause.stops_votes())
    }

    /// The body of the answer of `/ready`.
    pub fn json(&self, node_id: &str) -> Value {
        let causes = self.findings.iter().map(|finding| {
            json!({
                "cause": finding.cause.word(),
                "detail": finding.detail,
                "do": finding.cause.advice(self.account.as_deref()),
            })
        });
        let warnings = self
            .warnings
            .iter()
            .map(|(word, detail)| json!({"warning": word, "detail": detail}));
        json!({
            "warnings": warnings.collect::<Vec<_>>(),
            "ready": self.is_ready(),
            "node_id": node_id,
            "causes": causes.collect::<Vec<_>>(),
            "facts": facts_to_json(&self.facts),
        })
    }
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
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let keys = facts["failing_keys"].as_array().into_iter().flatten();
    let keys = keys.map(|key| FailingKey {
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
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_cause_has_a_word_of_its_own_and_advice() {
        let words: BTreeSet<_> = Cause::ALL.iter().map(|cause| cause.word()).collect();
        assert_eq!(words.len(), Cause::ALL.len());
        assert!(Cause::ALL.iter().all(|cause| cause.advice(None).len() > 20));
    }

    #[test]
    fn the_advice_fits_a_trustee_from_setup_with_several_accounts() {
        for (cause, words) in [
            (Cause::TooFewTrustees, "unban NODE_ID --account sol`"),
            (Cause::FinalityBroken, "--config FILE --account sol`"),
            (Cause::CertificateExpiring, "setup accept"),
            (Cause::CrlExpiring, "setup accept"),
            (Cause::EndpointsDisagree, "Change a node's endpoints"),
        ] {
            let readiness = Readiness {
                findings: vec![Finding::new(cause, "")],
                account: Some("sol".into()),
                ..Readiness::default()
            };
            let advice = readiness.json("a")["causes"][0]["do"].to_string();
            assert!(advice.contains(words), "{advice}");
        }
    }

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
        let finding = Finding::new(Cause::AuditUnavailable, "away");
        readiness.findings.push(finding);
        assert!(!readiness.is_ready() && readiness.takes_votes());
        let told = readiness.json("node1");
        assert_eq!(told["causes"][0]["cause"], "audit_unavailable");
        assert_eq!(told["ready"], false);
    }
}
