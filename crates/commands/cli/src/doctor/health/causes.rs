//! Turns a node's conditions into findings, and traces each to the cause that it shares with others.

use quorate_node::Condition;
use quorate_node::monitoring::alerts::Severity;
use quorate_node::monitoring::payments::trouble::is_of_chain;
use quorate_wire::v1::{InfoResponse, NotReadyCause, PeerNode};

use super::{BACKUP, TLS_FILES, absent, ban, disk, first_ban, has, outage, restore};
use crate::doctor::{Findings, Level};

/// What is needed to trace one node's conditions to their causes.
pub(super) struct Causes<'a> {
    pub(super) info: &'a InfoResponse,
    pub(super) peers: &'a [PeerNode],
    pub(super) name: &'a str,
    pub(super) account: Option<&'a str>,
    /// The cause of findings about the replicated log.
    pub(super) log: String,
    pub(super) has_no_quorum: bool,
    /// The cause that would explain why the cluster has too few trustees, or none to spare.
    pub(super) shortage: Option<String>,
}

impl Causes<'_> {
    /// The cause that a condition shares with other findings.
    fn of(&self, condition: Condition) -> Option<String> {
        use Condition as C;
        let Self { info, name, .. } = self;
        let own = &info.node_id;
        match condition {
            C::NoRoom | C::DiskLow => Some(disk(own)),
            C::NotInService | C::LogUnavailable | C::WritesStalled => Some(self.log.clone()),
            C::CertificateRenewalDue
            | C::CertificateExpiring
            | C::CrlRenewalDue
            | C::CrlExpiring => Some("expiry".to_owned()),
            C::ChainUnavailable
            | C::EndpointRefuses
            | C::EndpointLeftOut
            | C::RateLimited
            | C::FinalityLate
            | C::DestinationUnverified => outage(info),
            C::PaymentStuck => outage(info).or(self.shortage.clone()),
            C::TooFewTrustees => first_ban(self.peers),
            C::TrusteeBanned => Some(ban(own)),
            C::ClockOff | C::ClockOffChain => Some(format!("clock of {own}")),
            C::AuditUnavailable | C::ProjectorStalled => Some(format!("audit of {name}")),
            C::SignerUnavailable | C::ApprovalsWithheld => Some(format!("signer of {own}")),
            C::Paused if self.is_paused_by_restore() => Some(restore(info)),
            C::Paused => Some(format!("pause of {own}")),
            C::PeerPause => self
                .first_trustee(condition)
                .map(|peer| format!("pause of {peer}")),
            C::PeerCannotSign => self.first_trustee(condition).map(absent),
            C::CannotPay | C::TooFewAtWork | C::NoNodeToSpare => {
                let of_peers = || self.of(C::PeerPause).or(self.of(C::PeerCannotSign));
                self.shortage
                    .clone()
                    .or_else(of_peers)
                    .or(first_ban(self.peers))
            }
            C::CertificatesNotTaken => Some(TLS_FILES.to_owned()),
            C::BackupOverdue => Some(BACKUP.to_owned()),
            _ => None,
        }
    }

    fn first_trustee(&self, condition: Condition) -> Option<&str> {
        let mut all = self.info.conditions.iter();
        let found = all.find(|found| found.name == condition.word())?;
        found.trustees.first().map(String::as_str)
    }

    fn is_paused_by_restore(&self) -> bool {
        self.info
            .facts
            .as_ref()
            .is_some_and(|facts| facts.paused_by_restore)
    }

    /// The cause why this node itself does not sign, if it does not.
    pub(super) fn own_obstacle(&self) -> Option<String> {
        let mut all = Condition::ALL.iter().copied();
        self.of(
            all.find(|condition| condition.row().obstacle.is_some() && has(self.info, *condition))?
        )
    }

    /// Whether another finding already says the same.
    fn is_repetition(&self, condition: Condition) -> bool {
        let info = self.info;
        match condition {
            Condition::SigningStopped => !info.signing_stopped.is_empty(),
            Condition::NotInService => has(info, Condition::NoRoom),
            Condition::NoTrusteeToSpare => info.rules.is_some(),
            Condition::NoNodeToSpare => {
                has(info, Condition::TooFewAtWork) || has(info, Condition::CannotPay)
            }
            _ => false,
        }
    }

    /// The advice of the table, unless the condition is a mere consequence or a special case.
    fn advice(&self, condition: Condition) -> String {
        let info = self.info;
        let lacks_log = has(info, Condition::LogUnavailable);
        match condition {
            Condition::LogUnavailable if self.has_no_quorum => String::new(),
            Condition::NotInService | Condition::WritesStalled if self.has_no_quorum || lacks_log => String::new(),
            Condition::NoNodeToSpare if self.of(condition).is_some() => String::new(),
            Condition::Paused if self.is_paused_by_restore() => {
                "run `quorate status` on the node's machine, which says what to check and how to confirm it".to_owned()
            }
            Condition::WaitsForMoney if info.chain == "ledger" => {
                "the development ledger takes no deposits, so decline the request or let it expire".to_owned()
            }
            _ => {
                let advice = condition.advice(self.account);
                match advice.contains("docs/") {
                    true => advice,
                    false => format!("{advice} See {}.", condition.manual()),
                }
            }
        }
    }

    /// Adds one cause or warning. `level` applies if neither this version nor the node gives one.
    pub(super) fn report(&self, reported: &NotReadyCause, level: Level, findings: &mut Findings) {
        let name = self.name;
        let mut found = format!("{}: {}", reported.cause, reported.detail);
        let Some(condition) = Condition::named(&reported.cause) else {
            return self.report_unknown(reported, found, level, findings);
        };
        if self.is_repetition(condition) {
            return;
        }
        let check = match condition {
            Condition::PaymentWaits => return findings.good("payments", name, &reported.detail),
            Condition::CannotPay => "account",
            _ if is_of_chain(condition) && self.info.chain_status.is_some() => "chain",
            _ => "ready",
        };
        if condition == Condition::Paused && self.is_paused_by_restore() {
            found = "paused: it was restored from a backup, and nobody has confirmed the restore"
                .to_owned();
        }
        if condition == Condition::NoNodeToSpare
            && self.of(condition).is_some()
            && let Some(facts) = &self.info.facts
        {
            found = format!(
                "{}: {}. Stop no other node",
                reported.cause, facts.nodes_at_work
            );
        }
        let level = level_of(condition.row().severity);
        findings.add(level, check, (name, found), &self.advice(condition));
        findings.caused_by(self.of(condition));
    }

    /// A newer node describes its further conditions itself.
    fn report_unknown(
        &self,
        reported: &NotReadyCause,
        found: String,
        level: Level,
        findings: &mut Findings,
    ) {
        let mut all = self.info.conditions.iter();
        let Some(described) = all.find(|described| described.name == reported.cause) else {
            let advice = match reported.advice.as_str() {
                "" => "see docs/reference/conditions.md in the manual of the node's version",
                advice => advice,
            };
            return findings.add(level, "ready", (self.name, found), advice);
        };
        let level = Severity::named(&described.severity).map_or(level, level_of);
        findings.add(level, "ready", (self.name, found), &described.advice);
    }
}

fn level_of(severity: Severity) -> Level {
    match severity {
        Severity::Critical => Level::Bad,
        Severity::Warning => Level::Warn,
        Severity::Info => Level::Good,
    }
}
