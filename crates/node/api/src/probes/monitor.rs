//! Periodically finds the conditions of the node and its account, and publishes the result.
//!
//! One check takes at most the time that a store is given to answer, or twice that time for
//! the members of etcd. It reads only what the chain's client already knows, so it adds no request
//! to a public chain.

use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_log::LogStore;
use quorate_node_common::context::NodeContext;
use quorate_node_common::monitoring::conditions::{Condition, Finding};
use quorate_node_common::monitoring::health::{HealthLimits, MissingSegments, Readiness};
use quorate_node_common::monitoring::payments::attempts;
use quorate_node_common::monitoring::{backups, key_files};
use quorate_node_common::shared::beats::{Beats, Loop};
use quorate_node_common::shared::keys::KeyConditions;
use quorate_node_common::shared::mailbox::Mailbox;
use quorate_node_common::shared::{human, ticks};
use quorate_node_driver::peers::certificates::Certificates;
use quorate_node_driver::peers::clocks::PeerClocks;
use quorate_node_driver::peers::pbft::Streams;
use quorate_node_driver::record::claims::Claims;
use quorate_node_driver::record::requests::VoteRequests;
use quorate_node_driver::record::seen::SeenAudit;
use quorate_node_payments::services::Services;
use quorate_protocol::state::StoreKind;
use quorate_protocol::wire::FailingKey;
use quorate_signer::Condition as KeyCondition;
use quorate_telemetry::Exporter;
use tokio::sync::watch;

use super::account::AccountWatch;
use super::alarm::{self, Alarm};
use super::engine::EngineView;
use super::{disk, expiry, progress, tasks};

/// How often rows of the audit store are counted.
const COUNT_EVERY: Duration = Duration::from_secs(60);

/// The parts of the node that the monitor checks.
#[derive(Clone)]
pub(crate) struct Monitor {
    pub(crate) node: NodeContext,
    pub(crate) services: Services,
    pub(crate) limits: HealthLimits,
    pub(crate) keys: KeyConditions,
    pub(crate) claims: Option<Arc<Claims>>,
    /// What the node waits for from its peers.
    pub(crate) lacks: watch::Receiver<Option<MissingSegments>>,
    pub(crate) store: Arc<dyn LogStore>,
    pub(crate) streams: Streams,
    pub(crate) audit: Arc<SeenAudit>,
    /// Whether a payment is sent only once the audit store has its row.
    pub(crate) audits_first: bool,
    pub(crate) requests: Arc<VoteRequests>,
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) clocks: Arc<PeerClocks>,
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

fn stalled(which: Loop) -> Condition {
    match which {
        Loop::Driver => Condition::DriverStalled,
        Loop::Follower => Condition::FollowerStalled,
        Loop::Projector => Condition::ProjectorStalled,
        Loop::Certificates => Condition::CertificatesStalled,
    }
}

impl Monitor {
    /// Repeats the checks for as long as the node runs, and publishes each result.
    pub(crate) async fn run(self, found: watch::Sender<Readiness>) {
        let stopping = &self.node.stopping;
        let _warning = tasks::WarnsWhenDropped {
            readiness: found.clone(),
            stopping: stopping.clone(),
        };
        let mut engine_status = self.node.engine_status.clone();
        let mut alarm = Alarm::new(self.node.alerts.clone(), self.limits);
        let mut account = AccountWatch::default();
        let mut shortfall = progress::Shortfall::default();
        let mut engine = EngineView::default();
        let mut counted: Option<Instant> = None;
        let mut well_at: Option<Instant> = None;
        alarm::measure(
            &self.node.meter,
            &self.node.account_label(),
            &found.borrow(),
        );
        loop {
            let status = engine_status.borrow().clone();
            let (stores, ()) =
                tokio::join!(self.stores(&mut well_at), self.ask_engine(&mut engine));
            let mut readiness = self.look(status.in_service, stores, &engine);
            self.judge_account(&mut account, &engine, &mut readiness)
                .await;
            shortfall.hide_while_brief(&mut readiness);
            alarm.time(&mut readiness);
            // A node that is shutting down loses its peers and its stores, which is no news.
            if !stopping.is_cancelled() {
                alarm.raise(&readiness, self.store.backend() == StoreKind::Etcd.name());
            }
            self.publish(&found, readiness);
            if counted.is_none_or(|at| at.elapsed() >= COUNT_EVERY) {
                counted = Some(Instant::now());
                self.count().await;
            }
            // A change of service or a pause is told at once.
            let has_changed = engine_status.wait_for(|present| {
                present.in_service != status.in_service || present.is_paused != status.is_paused
            });
            tokio::select! {
                () = tokio::time::sleep(ticks::until_next(self.limits.every)) => {}
                changed = has_changed => {
                    if changed.is_err() {
                        return;
                    }
                }
                () = stopping.cancelled(), if !found.borrow().has(Condition::Stopping) => {}
            }
        }
    }

    fn publish(&self, found: &watch::Sender<Readiness>, readiness: Readiness) {
        found.send_if_modified(|old| {
            if *old == readiness {
                return false;
            }
            alarm::measure(&self.node.meter, &self.node.account_label(), &readiness);
            if old.is_ready() != readiness.is_ready() {
                let causes = Vec::from_iter(readiness.causes().map(|found| found.condition.word()));
                match readiness.is_ready() {
                    // Manual: `/ready` reports that the node is ready.
                    true => tracing::info!("node.ready"),
                    // Manual: `/ready` has begun to report that the node is not ready. `causes`
                    // lists the [reasons](docs/operate/monitoring.md#health).
                    false => tracing::warn!(causes = causes.join(","), "node.not_ready"),
                }
            }
            *old = readiness;
            true
        });
    }

    /// Keeps the last view if the engine does not answer, so that a slow moment ends no condition.
    /// An unresponsive driver is detected by its missing heartbeats instead.
    async fn ask_engine(&self, view: &mut EngineView) {
        let silence = self.limits.silence;
        let retirement = self.streams.retirement(self.node.account_name.as_deref());
        // A wrong clock would make every payment look stuck.
        let likely_ms = self.clocks.likely_wall_ms();
        let look = self.node.mailbox.look(move |engine, now| {
            let view = EngineView::of(engine, now, retirement, silence);
            (view, attempts::delays(engine, likely_ms))
        });
        if let Ok(Ok((present, delays))) = tokio::time::timeout(self.limits.answer, look).await {
            *view = present;
            self.node.reports.delayed(delays);
        }
    }

    /// Collects the conditions of this node itself.
    fn look(&self, in_service: bool, stores: Vec<Finding>, engine: &EngineView) -> Readiness {
        let node = &self.node;
        let mut findings = Vec::new();
        if node.stopping.is_cancelled() {
            findings.push(Finding::new(Condition::Stopping, "the node is draining"));
        }
        if !in_service {
            let detail = "the node has not read the replicated log to its end, or the log has \
                 not recorded this start of the node yet";
            findings.push(Finding::new(Condition::NotInService, detail));
        }
        if let Some(off) = self.clocks.off() {
            findings.push(Finding::new(Condition::ClockOff, off.to_string()));
        }
        findings.extend(engine.findings.iter().cloned());
        for (which, late) in node.beats.stalled() {
            let late = human::duration(late);
            let detail = format!("the {which:?} loop has made no progress for {late}");
            findings.push(Finding::new(stalled(which), detail));
        }
        findings.extend(stores);
        findings.extend(expiry::findings(
            &self.certificates,
            &node.meter,
            self.limits.expiry,
        ));
        findings.extend(self.exhausted_connections());
        findings.extend(node.reports.findings());
        let mut readiness = Readiness {
            looked: true,
            findings,
            facts: engine.facts.clone(),
            account: node.account_name.clone(),
            ..Readiness::default()
        };
        readiness.facts.lacks_quorum = self.streams.lacks_quorum();
        self.check_keys(&mut readiness);
        // These causes explain why nothing is written, and have the better advice.
        if readiness.has(Condition::LogUnavailable) || readiness.has(Condition::SignerUnavailable) {
            readiness
                .findings
                .retain(|finding| finding.condition != Condition::WritesStalled);
        }
        self.check_services(&mut readiness);
        disk::report(&node.disks, &node.meter, &mut readiness);
        readiness
    }

    fn exhausted_connections(&self) -> Option<Finding> {
        let limit = quorate_tls::ListenerOptions::default().max_per_identity;
        let callers = self.certificates.registry.people_with(limit);
        let detail = format!(
            "all {limit} connections that one certificate may have are open for {}, so further ones \
             take only stops",
            callers.join(" and ")
        );
        (!callers.is_empty()).then(|| Finding::new(Condition::ConnectionsExhausted, detail))
    }

    fn check_keys(&self, readiness: &mut Readiness) {
        for (name, key) in &self.keys.all {
            match key.condition() {
                KeyCondition::Working => {}
                KeyCondition::Slow(took) => {
                    let took = took.as_millis();
                    let detail = format!("{name}: {}: a signature takes {took} ms", key.place());
                    readiness
                        .findings
                        .push(Finding::new(Condition::SignerSlow, detail));
                }
                KeyCondition::Failing(why) => {
                    let detail = format!("{name}: {why}");
                    readiness
                        .findings
                        .push(Finding::new(Condition::SignerUnavailable, detail));
                    readiness.facts.failing_keys.push(FailingKey {
                        name: (*name).to_owned(),
                        error: why.to_string(),
                    });
                }
            }
        }
        readiness.findings.extend(key_files::findings(&self.keys));
    }

    fn check_services(&self, readiness: &mut Readiness) {
        let Self { node, services, .. } = self;
        let findings = &mut readiness.findings;
        findings.extend(services.oversight.findings(&mut readiness.facts));
        for (condition, why) in [
            (Condition::VoteRequestsUnrecorded, self.requests.warning()),
            (
                Condition::OutcomesUnrecorded,
                services.outcomes_trouble.borrow().clone(),
            ),
            (
                Condition::TracesUnexported,
                node.exporter.as_ref().and_then(Exporter::failure),
            ),
            (
                Condition::WebhookFailing,
                services.notify_trouble.borrow().clone(),
            ),
            (Condition::CodeUndelivered, services.people.codes.trouble()),
            (
                Condition::IdsUnchecked,
                self.claims.as_deref().and_then(Claims::trouble),
            ),
            (
                Condition::AddressBookInvalid,
                services.assessor.book.current().err(),
            ),
        ] {
            findings.extend(Finding::of(condition, why));
        }
        if let Some(interval) = self.limits.backup_interval {
            findings.extend(backups::overdue(
                &node.data_dir,
                interval,
                self.clocks.likely_wall_ms(),
            ));
        }
        findings.extend(tasks::findings(&node.supervisor));
    }
}
