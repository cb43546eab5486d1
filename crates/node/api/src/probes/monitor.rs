//! Periodically checks the node's loops, stores and certificates, and publishes the result
//! as its readiness.
//!
//! One check takes at most the time that a store is given to answer, or twice that time for
//! the members of etcd.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::OptionFuture;
use quorate_chain::Chain;
use quorate_log::{LogStore, MemberStatus};
use quorate_node_common::monitoring::alerts::{Alerts, Found, Lasting, Name};
use quorate_node_common::monitoring::health::{
    Cause, Finding, HealthLimits, MissingSegments, Readiness, ahead_of,
};
use quorate_node_common::monitoring::key_files;
use quorate_node_common::monitoring::metrics::{Meter, seconds};
use quorate_node_common::monitoring::payments::{PaymentReports, attempts};
use quorate_node_common::shared::beats::{Beats, Loop};
use quorate_node_common::shared::clock::wall_ms;
use quorate_node_common::shared::disk::Disks;
use quorate_node_common::shared::human;
use quorate_node_common::shared::keys::KeyConditions;
use quorate_node_common::shared::mailbox::{EngineStatus, Mailbox};
use quorate_node_common::shared::ticks;
use quorate_node_driver::peers::certificates::Certificates;
use quorate_node_driver::peers::clocks::PeerClocks;
use quorate_node_driver::peers::pbft::Streams;
use quorate_node_driver::record::seen::SeenAudit;
use quorate_node_payments::payments::book::AddressBook;
use quorate_node_payments::policy::oversight::Oversight;
use quorate_protocol::command;
use quorate_protocol::wire::{FailingKey, HealthFacts};
use quorate_signer::Condition;
use quorate_tasks::Supervisor;
use quorate_tls::{OutwardTls, TlsMaterial};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{disk, progress, tasks};

/// How long a problem must last before it raises an alert. Other nodes cover shorter ones.
const WORTH_AN_ALERT: Duration = Duration::from_secs(5);

/// While all is well, the members of the log's store are asked for their status only once in so many
/// checks, because every node asks every member.
const CHECKS_PER_STATUS: u32 = 5;

/// How often rows of the audit store are counted.
const COUNT_EVERY: Duration = Duration::from_secs(60);

/// The parts of the node that the monitor checks.
#[derive(Clone)]
pub(crate) struct Monitor {
    /// The account's name, if the trustee runs several.
    pub(crate) account: Option<String>,
    pub(crate) limits: HealthLimits,
    pub(crate) disks: Arc<Disks>,
    pub(crate) keys: KeyConditions,
    pub(crate) claims: Option<Arc<quorate_node_driver::record::claims::Claims>>,
    /// What the node waits for from its peers.
    pub(crate) lacks: watch::Receiver<Option<MissingSegments>>,
    /// Why notifications are delayed.
    pub(crate) notify_trouble: watch::Receiver<Option<String>>,
    /// Why the view `payment_outcomes` is out of date, if it is.
    pub(crate) outcomes_trouble: watch::Receiver<Option<String>>,
    pub(crate) exporter: Option<quorate_telemetry::Exporter>,
    pub(crate) book: Arc<AddressBook>,
    pub(crate) oversight: Arc<Oversight>,
    pub(crate) beats: Arc<Beats>,
    pub(crate) mailbox: Mailbox,
    pub(crate) engine_status: watch::Receiver<EngineStatus>,
    pub(crate) store: Arc<dyn LogStore>,
    pub(crate) streams: Streams,
    pub(crate) audit: Arc<SeenAudit>,
    pub(crate) chain: Arc<dyn Chain>,
    pub(crate) reports: Arc<PaymentReports>,
    pub(crate) requests: Arc<quorate_node_driver::record::requests::VoteRequests>,
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) meter: Arc<Meter>,
    pub(crate) alerts: Arc<Alerts>,
    pub(crate) clocks: Arc<PeerClocks>,
    pub(crate) stopping: CancellationToken,
    pub(crate) supervisor: Supervisor,
}

/// Sends heartbeats on behalf of the driver. The driver may be idle for a long time, so
/// this task queries it to see whether it still responds.
pub(crate) async fn ask_the_driver(beats: Arc<Beats>, mailbox: Mailbox, every: Duration) {
    loop {
        beats.moves(Loop::Driver);
        if mailbox.look(|_, _| ()).await.is_err() {
            return;
        }
        beats.waits(Loop::Driver, every);
        tokio::time::sleep(ticks::until_next(every)).await;
    }
}

impl Monitor {
    /// Repeats the checks for as long as the node runs, and publishes each result.
    pub(crate) async fn run(mut self, found: watch::Sender<Readiness>) {
        let _warning = tasks::WarnsWhenDropped {
            readiness: found.clone(),
            stopping: self.stopping.clone(),
        };
        let mut lasting = Lasting::new(self.alerts.clone());
        let mut counted: Option<Instant> = None;
        for cause in Cause::ALL {
            self.meter.not_ready.of([cause.word()]);
        }
        let mut well_at: Option<Instant> = None;
        let mut shortfall = progress::Shortfall::default();
        loop {
            let mut readiness = self.look(&mut well_at).await;
            disk::report(&self.disks, &self.meter, &mut readiness);
            shortfall.hide_while_brief(&mut readiness);
            readiness.warnings.extend(tasks::warnings(&self.supervisor));
            lasting.now(Instant::now(), self.worth_an_alert(&readiness));
            self.publish(&found, readiness);
            if counted.is_none_or(|at| at.elapsed() >= COUNT_EVERY) {
                counted = Some(Instant::now());
                self.count().await;
            }
            tokio::select! {
                () = tokio::time::sleep(ticks::until_next(self.limits.every)) => {}
                // A change of service is told at once.
                changed = self.engine_status.wait_for(|engine_status| engine_status.in_service == found.borrow().has(Cause::NotInService)) => {
                    if changed.is_err() {
                        return;
                    }
                }
                () = self.stopping.cancelled(), if !found.borrow().has(Cause::Stopping) => {}
            }
        }
    }

    fn publish(&self, found: &watch::Sender<Readiness>, readiness: Readiness) {
        self.meter.ready.set(f64::from(readiness.is_ready()));
        for cause in Cause::ALL {
            let found = f64::from(readiness.has(*cause));
            self.meter.not_ready.of([cause.word()]).set(found);
        }
        found.send_if_modified(|old| {
            if old.is_ready() != readiness.is_ready() {
                let causes: Vec<_> = readiness.findings.iter().map(|f| f.cause.word()).collect();
                match readiness.is_ready() {
                    // Manual: `/ready` reports that the node is ready.
                    true => tracing::info!("node.ready"),
                    // Manual: `/ready` has begun to report that the node is not ready. `causes`
                    // lists the [reasons](docs/operate/monitoring.md#health).
                    false => tracing::warn!(causes = causes.join(","), "node.not_ready"),
                }
            }
            let changed = *old != readiness;
            *old = readiness;
            changed
        });
    }

    fn worth_an_alert(&self, readiness: &Readiness) -> Vec<Found> {
        let findings = readiness.findings.iter();
        let found = findings.filter_map(|finding| {
            Some(Found {
                name: match finding.cause {
                    Cause::LogUnavailable | Cause::WritesStalled => Name::LogUnavailable,
                    Cause::AuditUnavailable => Name::AuditUnavailable,
                    Cause::TooFewTrustees => Name::TooFewTrustees,
                    Cause::ClockOff | Cause::LogAhead => Name::Clock,
                    _ => return None,
                },
                about: self.alerts.this_node(),
                detail: finding.detail.clone(),
                after: WORTH_AN_ALERT,
            })
        });
        let mut found: Vec<_> = found.collect();
        found.extend(self.disks.shortage().map(|detail| Found {
            name: Name::DiskLow,
            about: self.alerts.this_node(),
            detail,
            after: WORTH_AN_ALERT,
        }));
        if self.store.backend() == quorate_protocol::state::StoreKind::Etcd.name()
            && let Some(log) = found.iter().find(|it| it.name == Name::LogUnavailable)
        {
            let name = Name::EtcdUnhealthy;
            found.push(Found {
                name,
                ..log.clone()
            });
        }
        found
    }

    /// Runs all checks once. `well_at` is when the members of the log's store last reported that
    /// they were all well.
    async fn look(&self, well_at: &mut Option<Instant>) -> Readiness {
        let mut findings = Vec::new();
        if self.stopping.is_cancelled() {
            findings.push(Finding::new(Cause::Stopping, "the node is draining"));
        }
        if !self.engine_status.borrow().in_service {
            let detail = "the node has not read the replicated log to its end, or the log has \
                 not recorded this start of the node yet";
            findings.push(Finding::new(Cause::NotInService, detail));
        }
        if let Some(off) = self.clocks.off() {
            findings.push(Finding::new(Cause::ClockOff, off.to_string()));
        }
        let (stores, of_engine) = tokio::join!(self.stores(well_at), self.engine());
        findings.extend(of_engine.findings);
        let mut facts = of_engine.facts;
        facts.lacks_quorum = self.streams.lacks_quorum();
        for (which, late) in self.beats.stalled() {
            let detail = format!(
                "the {which:?} loop has made no progress for {}",
                human::duration(late)
            );
            findings.push(Finding::new(Cause::stalled(which), detail));
        }
        findings.extend(stores);
        findings.extend(self.certificates());
        let mut warnings = self.reports.warnings();
        for (name, key) in &self.keys.all {
            match key.condition() {
                Condition::Working => {}
                Condition::Slow(took) => {
                    let (place, took) = (key.place(), took.as_millis());
                    warnings.push((
                        "signer_slow",
                        format!("{name}: {place}: a signature takes {took} ms"),
                    ));
                }
                Condition::Failing(why) => {
                    let detail = format!("{name}: {why}");
                    findings.push(Finding::new(Cause::SignerUnavailable, detail));
                    facts.failing_keys.push(FailingKey {
                        name: (*name).to_owned(),
                        error: why.to_string(),
                    });
                }
            }
        }
        // These causes explain why nothing is written, and have the better advice.
        let explains = [Cause::LogUnavailable, Cause::SignerUnavailable];
        if findings.iter().any(|it| explains.contains(&it.cause)) {
            findings.retain(|it| it.cause != Cause::WritesStalled);
        }
        warnings.extend(self.requests.warning());
        let unrecorded = self.outcomes_trouble.borrow().clone();
        warnings.extend(unrecorded.map(|why| ("outcomes_unrecorded", why)));
        let unexported = self
            .exporter
            .as_ref()
            .and_then(quorate_telemetry::Exporter::failure);
        warnings.extend(unexported.map(|why| ("traces_unexported", why)));
        let ignored = self.certificates.tls.ignored_revocations().into_iter();
        warnings.extend(ignored.map(|why| ("revocations_ignored", why)));
        warnings.extend(self.certificates.warning());
        warnings.extend(key_files::warnings(&self.keys));
        warnings.extend(of_engine.warnings);
        warnings.extend(self.oversight.warnings(&mut facts));
        let delayed = self.notify_trouble.borrow().clone();
        warnings.extend(delayed.map(|why| ("webhook_failing", why)));
        let unchecked = self.claims.as_ref().and_then(|it| it.trouble());
        warnings.extend(unchecked.map(|why| ("ids_unchecked", why)));
        let mistake = self.book.current().err();
        warnings.extend(mistake.map(|why| ("address_book_invalid", why)));
        Readiness {
            looked: true,
            findings,
            warnings,
            facts,
            account: self.account.clone(),
        }
    }

    /// Returns why nothing is signed, written or decided, and whether any trustee is left to spare.
    /// An unresponsive driver is detected by its missing heartbeats instead.
    async fn engine(&self) -> Readiness {
        let pbft = self.streams.status();
        let silence = self.limits.silence;
        let retirement = self.streams.retirement(self.account.as_deref());
        let look = self.mailbox.look(move |engine, now| {
            let mut facts = HealthFacts {
                quarantined: retirement.is_none() && engine.is_quarantined(now),
                left_rules: retirement.is_some() || engine.has_left_rules(),
                ..HealthFacts::default()
            };
            let mut warnings = ban_warnings(engine);
            if let Some(at_work) = progress::nodes_at_work(engine, now, pbft.as_ref()) {
                let detail = format!("{at_work}. Start any node that is down, and stop no other");
                if progress::has_too_few(engine, now) {
                    warnings.push((progress::TOO_FEW, at_work.clone()));
                }
                warnings.push(("no_node_to_spare", detail));
                facts.nodes_at_work = at_work;
            }
            if engine.is_overloaded(now) {
                let detail = "clients offer more ballots than the cluster can decide, so this node \
                     has told some of them to retry";
                warnings.push(("overloaded", detail.to_owned()));
            }
            let mut findings = Vec::new();
            if let Some(why) = retirement.or(engine.signing_stopped(now)) {
                findings.push(Finding::new(Cause::SigningStopped, why));
            }
            if let Some(until) = engine.log_is_ahead(now) {
                findings.push(Finding::new(Cause::LogAhead, ahead_of(until, now.wall_ms)));
            }
            if let Some(why) = engine.too_few_trustees() {
                findings.push(Finding::new(Cause::TooFewTrustees, why));
            }
            findings.extend(progress::writes(engine, now, silence));
            let readiness = Readiness {
                findings,
                warnings,
                facts,
                ..Readiness::default()
            };
            (readiness, attempts::delays(engine, now.wall_ms))
        });
        let answered = tokio::time::timeout(self.limits.answer, look).await;
        let Ok(Ok((readiness, delays))) = answered else {
            return Readiness::default();
        };
        self.reports.delayed(delays);
        readiness
    }

    /// Asks all stores at once.
    async fn stores(&self, well_at: &mut Option<Instant>) -> Vec<Finding> {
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
            (Cause::LogUnavailable, log_store),
            (Cause::AuditUnavailable, audit),
        ] {
            findings.extend(answer.err().map(|why| Finding::new(cause, why)));
        }
        findings.extend(chain);
        for (store, cause) in [
            ("board", Cause::LogUnavailable),
            ("audit", Cause::AuditUnavailable),
            ("chain", Cause::ChainUnavailable),
        ] {
            let away = findings.iter().any(|finding| finding.cause == cause);
            self.meter.store_up.of([store]).set(f64::from(!away));
        }
        let lacks = self.lacks.borrow().clone();
        findings.extend(lacks.map(|missing| Finding::new(Cause::LogUnavailable, missing.detail)));
        if let Some(members) = members {
            let is_well = members
                .as_ref()
                .is_ok_and(|all| all.iter().all(|it| it.trouble.is_none()));
            *well_at = is_well.then(Instant::now);
            findings.extend(self.members(&members.unwrap_or_default()));
        }
        if !findings.is_empty() {
            *well_at = None;
        }
        findings
    }

    /// Checks the chain. A chain that is followed over a network reports its own problems.
    async fn chain(&self, within: Duration) -> Vec<Finding> {
        if let Some(findings) = self.reports.look() {
            return findings;
        }
        let asked = answered(within, self.chain.recent_blocks(1)).await;
        let away = asked.err();
        away.map(|why| Finding::new(Cause::ChainUnavailable, why))
            .into_iter()
            .collect()
    }

    /// Checks the status that the members of the log's store report.
    fn members(&self, members: &[MemberStatus]) -> Vec<Finding> {
        // After the log has moved, the last state of its former etcd must not raise alerts.
        if self.store.backend() != quorate_protocol::state::StoreKind::Etcd.name() {
            self.meter.etcd_member_up.clear();
            self.meter.etcd_db_size.clear();
            self.meter.etcd_db_quota.clear();
        }
        for member in members {
            let label = || [member.endpoint.clone()];
            let up = f64::from(member.trouble.is_none());
            self.meter.etcd_member_up.of(label()).set(up);
            if let Some(used) = member.used_bytes {
                self.meter.etcd_db_size.of(label()).set(used as f64);
            }
            if let Some(quota) = member.quota_bytes {
                self.meter.etcd_db_quota.of(label()).set(quota as f64);
            }
        }
        space(members, self.limits.quota_percent)
    }

    fn certificates(&self) -> Vec<Finding> {
        let now = wall_ms();
        let left = expiries(
            &self.certificates.tls,
            self.certificates.outward.as_deref(),
            &self.meter,
            now,
        );
        let margin = self.limits.expiry.as_secs_f64();
        let near = |(what, left): (&'static str, f64)| {
            let cause = match what {
                "crl" => Cause::CrlExpiring,
                _ => Cause::CertificateExpiring,
            };
            let time = Duration::try_from_secs_f64(left.abs()).unwrap_or_default();
            let time = human::duration(time);
            let detail = match left > 0.0 {
                true => format!("{what}: expires in {time}"),
                false => format!("{what}: expired {time} ago"),
            };
            (left <= margin).then(|| Finding::new(cause, detail))
        };
        let revoked = self.certificates.tls.own_revoked().then(|| {
            let detail = format!(
                "this node's TLS certificate (serial number {}) is revoked",
                self.certificates.tls.own().serial
            );
            Finding::new(Cause::CertificateRevoked, detail)
        });
        left.into_iter().filter_map(near).chain(revoked).collect()
    }

    async fn count(&self) {
        let asked = self.audit.store().submission_counts();
        if let Ok(Ok(counts)) = tokio::time::timeout(self.limits.answer, asked).await {
            self.meter
                .postgres_active_submissions
                .set(counts.pending as f64);
            self.meter
                .postgres_archived_submissions
                .set(counts.archived as f64);
        }
    }
}

/// What bans mean for this node, without making it unready.
fn ban_warnings(engine: &quorate_engine::Engine) -> Vec<(&'static str, String)> {
    let (able, rules, own) = (
        engine.able_trustees(),
        engine.state().rules(),
        engine.node_id(),
    );
    let mut warnings = Vec::new();
    if engine.state().is_banned(own) {
        let detail = format!(
            "this trustee is banned, so its votes do not count and other nodes refuse its \
             connections. `quorate violations` says why. The ban ends when {} trustees have run {}",
            rules.threshold(),
            command!(on engine.account_name(), "quorate unban {}", own)
        );
        warnings.push(("trustee_banned", detail));
    }
    if able == rules.threshold() && able < rules.total() {
        let detail = "exactly t trustees are not banned, so every one of them must vote";
        warnings.push(("no_trustee_to_spare", detail.to_owned()));
    }
    warnings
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
        is_near(used, quota, quota_percent).then(|| Finding::new(Cause::LogQuota, detail))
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
            .then(|| Finding::new(Cause::LogUnavailable, detail))
    });
    near.into_iter().chain(full).collect()
}

fn is_near(used: u64, quota: u64, percent: u64) -> bool {
    u128::from(used) * 100 >= u128::from(quota) * u128::from(percent)
}

/// Returns the seconds until each certificate and revocation list expires, by metric label,
/// and updates those metrics.
pub(crate) fn expiries(
    tls: &TlsMaterial,
    outward: Option<&OutwardTls>,
    meter: &Meter,
    now_ms: u64,
) -> Vec<(&'static str, f64)> {
    let expiries = tls.expiries();
    let outward = outward.map(OutwardTls::expiries);
    let left = |not_after_ms: u64| seconds(not_after_ms) - seconds(now_ms);
    let mut all = Vec::new();
    for (what, at) in [
        ("node", Some(expiries.own_ms)),
        ("ca", expiries.cluster_ca_ms),
        ("clients_ca", expiries.clients_ca_ms),
        ("etcd", outward.and_then(|outward| outward.own_ms)),
        ("etcd_ca", outward.and_then(|outward| outward.ca_ms)),
    ] {
        if let Some(at) = at {
            meter.certificate_expiry.of([what]).set(left(at));
            all.push((what, left(at)));
        }
    }
    const YEAR_S: f64 = 365.0 * 86_400.0;
    meter.crl_expiry.set(expiries.crl_ms.map_or(YEAR_S, left));
    all.extend(expiries.crl_ms.map(|at| ("crl", left(at))));
    all
}

#[cfg(test)]
mod tests {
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
        assert!(near.has(Cause::LogQuota) && near.takes_votes());
        member.trouble = Some("alarm:NOSPACE ".into());
        let full = found(&member);
        assert!(full.has(Cause::LogUnavailable) && !full.takes_votes());
    }
}
