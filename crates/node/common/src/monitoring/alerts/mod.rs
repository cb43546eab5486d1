//! Raises alerts for operators. Each alert is logged and counted, and it is sent
//! immediately if a webhook is configured. Raising an alert never blocks: if the queue is
//! full, the alert is dropped and the drop is counted.

mod firing;
mod lasting;
mod webhook;

use std::sync::Arc;
use std::time::{Instant, SystemTime};

use quorate_engine::Alert;
use quorate_protocol::wire::{BallotState, BoardEntry, FiringAlert, ViolationType, board_event};
use quorate_protocol::words::violation_word;
use quorate_protocol::{ClusterId, NodeId, Rules};
use quorate_tasks::{Task, spawn};
use tokio::sync::mpsc;

use crate::monitoring::conditions::Condition;
use crate::monitoring::events::trace_of;
use crate::monitoring::metrics::Meter;
pub use lasting::{Found, Lasting};
pub use webhook::{BadWebhook, Webhook};

/// How many alerts wait to be sent.
pub(crate) const CAPACITY: usize = 256;

/// How much an alert or a condition matters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// Somebody must look now.
    Critical,
    /// Somebody must look soon.
    Warning,
    /// Nothing is wrong, and somebody wants to know.
    Info,
}

impl Severity {
    /// The severity that has this name in labels and in the API.
    pub fn named(name: &str) -> Option<Self> {
        let mut all = [Self::Critical, Self::Warning, Self::Info].into_iter();
        all.find(|severity| severity.as_str() == name)
    }

    /// Its name in labels and in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Critical => "critical",
            Self::Warning => "warning",
            Self::Info => "info",
        }
    }
}

macro_rules! names {
    ($($(#[doc = $doc:literal])* $name:ident, $word:literal, $alertname:literal, $severity:ident;)*) => {
        /// The alerts that a node raises by itself.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Name {
            $($(#[doc = $doc])* $name,)*
        }

        impl Name {
            /// All of them.
            pub(crate) const ALL: &[Self] = &[$(Self::$name),*];

            /// The value of the label `alert`.
            pub fn word(self) -> &'static str {
                match self { $(Self::$name => $word,)* }
            }

            /// Its name at Alertmanager: the one of the rule in docker/prometheus.
            pub fn alertname(self) -> &'static str {
                match self { $(Self::$name => $alertname,)* }
            }

            /// How much it matters.
            pub(crate) fn severity(self) -> Severity {
                match self { $(Self::$name => Severity::$severity,)* }
            }
        }
    };
}

names! {
    /// The account has been unable to pay for three minutes.
    CannotPay, "cannot_pay", "QuorateCannotPay", Critical;
    /// Another trustee is paused.
    PeerPaused, "peer_pause", "QuoratePeerPaused", Warning;
    /// Another trustee has been unreachable or unable to sign for three minutes.
    PeerCannotSign, "peer_cannot_sign", "QuoratePeerCannotSign", Warning;
    /// This node signs nothing.
    SigningStopped, "signing_stopped", "QuorateSigningStopped", Critical;
    /// A scheduled backup was not made.
    BackupOverdue, "backup_overdue", "QuorateBackupOverdue", Warning;
    /// A TLS certificate expires soon.
    CertificateExpiry, "certificate_expiry", "QuorateCertificateExpiry", Warning;
    /// A revocation list expires soon.
    CrlExpiry, "crl_expiry", "QuorateCrlExpiry", Warning;
    /// A condition lasts that has no alert of its own.
    NeedsAttention, "needs_attention", "QuorateNeedsAttention", Warning;
    /// A trustee was caught misbehaving.
    Misbehaviour, "misbehaviour", "QuorateMisbehaviour", Critical;
    /// A ballot ended as ABORTED_BYZANTINE.
    TransactionAborted, "transaction_aborted", "QuorateTransactionAborted", Critical;
    /// Somebody other than a node wrote to a store.
    StoreTampering, "store_tampering", "QuorateStoreTampering", Critical;
    /// A store is older than what this node has seen.
    StoreRollback, "store_rollback", "QuorateStoreRollback", Critical;
    /// Two processes run one trustee.
    NewerSelf, "newer_self", "QuorateNewerSelf", Critical;
    /// The journal was lost or is outdated, so the node does not sign for a while.
    Quarantine, "quarantine", "QuorateQuarantine", Warning;
    /// Somebody else's transaction took a reserved nonce.
    NonceTaken, "nonce_taken", "QuorateNonceTaken", Critical;
    /// A submission failed, was undone, or does not get through.
    SubmissionFailed, "submission_failed", "QuorateSubmissionFailed", Critical;
    /// A transaction of the account that no reservation explains.
    OrphanSubmission, "orphan_submission", "QuorateOrphanSubmission", Critical;
    /// Two clocks are further apart than the rules allow.
    Clock, "clock", "QuorateClockSkew", Warning;
    /// The certificate files are invalid, or this node's own certificate is revoked.
    CertificatesNotTaken, "certificates_not_taken", "QuorateCertificatesNotTaken", Warning;
    /// A key file no longer holds the key that the node signs with.
    KeyFileChanged, "key_file_changed", "QuorateKeyFileChanged", Critical;
    /// A background task has panicked or ended early.
    TaskFailed, "task_failed", "QuorateTaskFailed", Warning;
    /// A peer speaks no version of the protocol that this node speaks.
    NoCommonVersion, "no_common_version", "QuorateNoCommonVersion", Warning;
    /// The store of the replicated log does not answer.
    LogUnavailable, "board_unavailable", "QuorateLogUnavailable", Critical;
    /// The replicated log is unavailable, and etcd is what stores it.
    EtcdUnhealthy, "etcd_unhealthy", "QuorateEtcdUnhealthy", Critical;
    /// The audit store does not answer.
    AuditUnavailable, "audit_unavailable", "QuoratePostgresDown", Critical;
    /// A disk of the node is full or nearly full.
    DiskLow, "disk_low", "QuorateDiskLow", Warning;
    /// Old rows could not be archived.
    CollectionFailed, "collection_failed", "QuorateCollectionFailed", Warning;
    /// A block that was final has been replaced.
    FinalityBroken, "finality_broken", "QuorateFinalityBroken", Critical;
    /// The paying account does not match the rules.
    AccountWrong, "account_wrong", "QuorateAccountWrong", Critical;
    /// No endpoint of the chain answers.
    ChainUnavailable, "chain_unavailable", "QuorateChainUnavailable", Warning;
    /// Endpoints show different final blocks.
    EndpointsDisagree, "endpoints_disagree", "QuorateEndpointsDisagree", Critical;
    /// An endpoint is of another chain, or behind.
    EndpointLeftOut, "endpoint_left_out", "QuorateEndpointLeftOut", Warning;
    /// Blocks do not become final in time.
    FinalityLate, "finality_late", "QuorateFinalityLate", Warning;
    /// So many trustees are banned that fewer than t can vote.
    TooFewTrustees, "too_few_trustees", "QuorateTooFewTrustees", Critical;
    /// An endpoint refuses something that a payment needs.
    EndpointRefuses, "endpoint_refuses", "QuorateEndpointRefuses", Warning;
    /// A rate limit or the request budget delays requests.
    RateLimited, "rate_limited", "QuorateRateLimited", Warning;
    /// A payment makes no progress.
    SubmissionStuck, "submission_stuck", "QuorateSubmissionStuck", Critical;
    /// The trustees have money that no payment will use.
    MoneyLeftBehind, "money_left_behind", "QuorateMoneyLeftBehind", Warning;
    /// No endpoint estimates fees.
    NoFeeEstimate, "no_fee_estimate", "QuorateNoFeeEstimate", Warning;
    /// An approved request waits for money.
    WaitsForMoney, "waits_for_money", "QuorateWaitsForMoney", Warning;
    /// The gas wallet is nearly empty.
    WalletLow, "wallet_low", "QuorateWalletLow", Warning;
    /// Something else sends from that wallet.
    WalletShared, "wallet_shared", "QuorateWalletShared", Warning;
    /// A ballot waits for this trustee's vote.
    VoteWanted, "vote_wanted", "QuorateVoteWanted", Info;
    /// The trustee is paused.
    Paused, "paused", "QuoratePaused", Warning;
    /// The policy file is missing or has a mistake.
    PolicyInvalid, "policy_invalid", "QuoratePolicyInvalid", Critical;
    /// The policy has refused a value.
    PolicyRefused, "policy_refused", "QuoratePolicyRefused", Warning;
    /// A watcher or a callback does not work.
    AutomationStopped, "automation_stopped", "QuorateAutomationStopped", Critical;
    /// A watcher has found an event that cannot be paid.
    EventUnpaid, "event_unpaid", "QuorateEventUnpaid", Warning;
    /// A payment has a look-alike payee or an unusual amount.
    PaymentAnomaly, "payment_anomaly", "QuoratePaymentAnomaly", Warning;
    /// A trustee votes differently than it used to.
    TrusteeAnomaly, "trustee_anomaly", "QuorateTrusteeAnomaly", Info;
}

/// The labels of an alert, apart from the cluster. Alerts with equal labels are the same
/// alert.
pub(crate) type About = Vec<(&'static str, String)>;

/// One alert on its way out.
#[derive(Clone, Debug)]
pub(crate) struct Raised {
    name: Name,
    about: About,
    detail: String,
    /// Since when it is so.
    at: SystemTime,
    /// When the condition ended. Always `None` for one-time events.
    over: Option<SystemTime>,
    detected: Instant,
}

/// Raises alerts.
#[derive(Debug)]
pub struct Alerts {
    meter: Arc<Meter>,
    own: NodeId,
    cluster_id: ClusterId,
    queue: Option<mpsc::Sender<Raised>>,
    firing: firing::Firing,
}

impl Alerts {
    /// Creates the alerts of one node. With a webhook, this spawns a task that sends them, so
    /// it must then be called within the node's runtime.
    pub fn new(
        meter: Arc<Meter>,
        own: NodeId,
        rules: &Rules,
        account: Option<String>,
        webhook: Option<Webhook>,
    ) -> Self {
        for name in Name::ALL {
            meter.alerts.of([name.word()]);
        }
        let queue = webhook.map(|webhook| {
            let (sender, waiting) = mpsc::channel(CAPACITY);
            let identity = webhook::Identity {
                cluster: rules.cluster_name().to_owned(),
                node_id: own.to_string(),
                account,
            };
            let waiting = Arc::new(tokio::sync::Mutex::new(waiting));
            let send = move |meter| {
                webhook::send(webhook.clone(), identity.clone(), waiting.clone(), meter)
            };
            spawn("alert delivery", Task::restarted(&meter, send));
            sender
        });
        Self {
            meter,
            own,
            cluster_id: rules.cluster_id(),
            queue,
            firing: firing::Firing::default(),
        }
    }

    /// Counts an alert and queues it for sending. The caller is responsible for logging it.
    pub fn raise(&self, name: Name, about: About, detail: impl Into<String>) {
        self.count(name);
        self.send(name, about, detail.into(), SystemTime::now(), None);
    }

    fn count(&self, name: Name) {
        self.meter.alert_raised(name.word());
    }

    fn send(
        &self,
        name: Name,
        about: About,
        detail: String,
        at: SystemTime,
        over: Option<SystemTime>,
    ) {
        let raised = Raised {
            name,
            about,
            detail,
            at,
            over,
            detected: Instant::now(),
        };
        self.firing.note(&raised);
        if let Some(queue) = &self.queue
            && queue.try_send(raised).is_err()
        {
            self.meter.alerts_dropped.inc();
        }
    }

    /// The label that says which node it is about: this one.
    pub fn this_node(&self) -> About {
        vec![("node_id", self.own.to_string())]
    }

    /// Those that fire now, the gravest first.
    pub fn firing(&self) -> Vec<FiringAlert> {
        self.firing.at(Instant::now())
    }

    /// The alerts that fire now and that no condition raises, apart from mere information.
    pub(crate) fn events(&self) -> Vec<FiringAlert> {
        let is_event = |alert: &FiringAlert| {
            let mut lasting = Condition::ALL
                .iter()
                .filter_map(|condition| condition.row().alerting);
            alert.name != Name::EtcdUnhealthy.alertname()
                && lasting.all(|alerting| alerting.name.alertname() != alert.name)
        };
        let mut all = self.firing();
        all.retain(|alert| alert.severity != Severity::Info.as_str() && is_event(alert));
        all
    }

    /// How many wait to be sent.
    pub fn waiting(&self) -> usize {
        self.queue
            .as_ref()
            .map_or(0, |queue| queue.max_capacity() - queue.capacity())
    }

    /// Logs and raises an alert of the engine.
    pub fn engine(&self, alert: &Alert) {
        match alert {
            Alert::Misbehaviour {
                node_id,
                kind,
                detail,
            } => {
                // Manual: A trustee was caught misbehaving. `node_id` names the trustee, and `kind`
                // names the violation.
                tracing::warn!(%node_id, kind = violation_word(*kind), %detail, "alert.misbehaviour");
                self.misbehaviour(node_id, *kind, detail);
            }
            Alert::StoreTampering { detail } => {
                // Manual: A store holds data that no node wrote. The event names the entry, the key
                // or the rows.
                tracing::error!(%detail, "alert.store_tampering");
                self.raise(
                    Name::StoreTampering,
                    vec![("store", "board".into())],
                    detail,
                );
            }
            Alert::StoreRollback { detail } => {
                // Manual: The replicated log or the audit store is older than what this node has
                // already seen, for example because it was restored from a backup.
                tracing::error!(%detail, "alert.store_rollback");
                self.raise(Name::StoreRollback, vec![("store", "board".into())], detail);
            }
            Alert::NewerSelf { generation } => {
                // Manual: Another process is running with this trustee's keys. This process has
                // stopped signing.
                tracing::error!(generation, "alert.newer_self");
                let detail = format!(
                    "another process with this trustee's keys has started (generation \
                     {generation}), so this process no longer signs. Stop one of the two. If \
                     you keep this one, restart it"
                );
                self.raise(Name::NewerSelf, self.this_node(), detail);
            }
            Alert::Quarantine { until_ms } => {
                // Manual: The node's journal was lost or restored from a backup. The node signs
                // nothing until the time in `until_ms`, so that it cannot vote twice.
                tracing::warn!(until_ms, "alert.quarantine");
                let until = crate::shared::human::utc(*until_ms);
                let detail = format!(
                    "this node's journal was lost or is outdated, so the node will not sign \
                     until {until}. The quarantine ends by itself; do not restore an old \
                     journal"
                );
                self.raise(Name::Quarantine, self.this_node(), detail);
            }
            Alert::NonceTaken { tx_id, nonce } => {
                let trace_id = trace_of(&self.cluster_id, tx_id.as_str());
                // Manual: An unexpected transaction used a nonce that was reserved for a payment.
                tracing::error!(%tx_id, trace_id, nonce, "alert.nonce_taken");
                let detail = format!(
                    "nonce {nonce}, reserved for {tx_id}, was taken by an unexpected transaction"
                );
                self.raise(Name::NonceTaken, vec![("tx_id", tx_id.to_string())], detail);
            }
            Alert::Submission { tx_id, detail } => {
                let trace_id = trace_of(&self.cluster_id, tx_id.as_str());
                // Manual: A submission failed, was undone by the chain, or is not getting through.
                // [It may still be paid](docs/alerts.md#quoratesubmissionfailed), so do not vote
                // for it under a new `tx_id` yet.
                tracing::error!(%tx_id, trace_id, %detail, "alert.submission");
                let about = vec![("tx_id", tx_id.to_string())];
                self.raise(Name::SubmissionFailed, about, detail);
            }
            Alert::NoCommonVersion { node_id, detail } => {
                // Manual: A peer and this node have no protocol version in common. The event gives
                // both version ranges.
                tracing::warn!(%node_id, %detail, "alert.no_common_version");
                let about = vec![("node_id", node_id.to_string())];
                self.raise(Name::NoCommonVersion, about, detail);
            }
            Alert::Clock { detail } => {
                // Manual: The time of the replicated log is ahead of this node's clock.
                tracing::warn!(%detail, "alert.clock");
                self.raise(Name::Clock, self.this_node(), detail);
            }
        }
    }

    fn misbehaviour(&self, node_id: &NodeId, kind: ViolationType, detail: &str) {
        let about = vec![
            ("node_id", node_id.to_string()),
            ("type", violation_word(kind).to_owned()),
        ];
        self.raise(Name::Misbehaviour, about, detail);
    }

    /// Raises the alerts that follow directly from applied entries.
    pub fn believed(&self, entries: &[BoardEntry]) {
        use board_event::Event as E;
        for entry in entries.iter().filter(|entry| self.meter.is_news(entry)) {
            for event in &entry.events {
                if let Some(E::StateChanged(change)) = &event.event
                    && change.to() == BallotState::AbortedByzantine
                {
                    let about = vec![("tx_id", event.tx_id.clone())];
                    self.raise(Name::TransactionAborted, about, &change.reason);
                }
            }
        }
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_told_apart() {
        let words: BTreeSet<_> = Name::ALL.iter().map(|name| name.word()).collect();
        let names: BTreeSet<_> = Name::ALL.iter().map(|name| name.alertname()).collect();
        assert_eq!(
            (words.len(), names.len()),
            (Name::ALL.len(), Name::ALL.len())
        );
    }

    /// The rules of Prometheus are about the same alerts, under the same names.
    #[test]
    fn every_alert_has_its_rule() {
        let path = concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/../../../docker/prometheus/alerts.yml"
        );
        let rules = std::fs::read_to_string(path).unwrap();
        for name in Name::ALL {
            let (alert, severity) = (name.alertname(), name.severity().as_str());
            let rule = rules
                .split("- alert: ")
                .find(|r| r.lines().next() == Some(alert));
            let rule = rule.unwrap_or_else(|| panic!("no rule {alert}"));
            assert!(rule.contains(&format!("severity: {severity}")), "{alert}");
        }
        for word in rules.split("alert=\"").skip(1) {
            let word = word.split('"').next().unwrap_or_default();
            assert!(Name::ALL.iter().any(|name| name.word() == word), "{word}");
        }
    }

    /// Alerts, and what the webhook would be told.
    pub(crate) fn listened_to(room: usize) -> (Arc<Alerts>, mpsc::Receiver<Raised>) {
        let (sender, waiting) = mpsc::channel(room);
        let alerts = Alerts {
            meter: Arc::default(),
            own: NodeId::new("node1").unwrap(),
            cluster_id: ClusterId([0; 32]),
            queue: Some(sender),
            firing: firing::Firing::default(),
        };
        (Arc::new(alerts), waiting)
    }

    #[test]
    fn who_has_no_room_is_dropped_and_counted() {
        let (alerts, mut waiting) = listened_to(1);
        let meter = alerts.meter.clone();
        for _ in 0..3 {
            alerts.raise(Name::Clock, alerts.this_node(), "off");
        }
        assert_eq!(alerts.waiting(), 1);
        assert_eq!(meter.alerts.of(["clock"]).get(), 3);
        assert_eq!(meter.alerts_dropped.get(), 2);
        assert_eq!(waiting.try_recv().unwrap().name, Name::Clock);
    }
}
