//! Samples gauges and external counters when the metrics are scraped. All other metrics are
//! updated as events happen.

use std::sync::Arc;
use std::time::Duration;

use quorate_node_common::context::NodeContext;
use quorate_node_common::monitoring::alerts::Alerts;
use quorate_node_common::monitoring::metrics::{Checksum, Meter, number, seconds};
use quorate_node_common::shared::clock::wall_ms;
use quorate_node_common::shared::mailbox::{EngineStatus, Mailbox};
use quorate_node_driver::record::feed::Feed;
use quorate_node_driver::record::seen::SeenAudit;
use quorate_node_payments::payments::Assessor;
use quorate_protocol::NodeId;
use quorate_tls::{OutwardTls, TlsMaterial};
use tokio::sync::watch;

use crate::probes::expiry::expiries;
use crate::probes::funds;

/// How long a scrape waits for the engine. After that, it reports the previous values.
const LOOK: Duration = Duration::from_millis(500);

/// The parts of the node that are sampled.
pub(crate) struct Sampler {
    pub(crate) node: NodeContext,
    pub(crate) assessor: Arc<Assessor>,
    pub(crate) meter: Arc<Meter>,
    pub(crate) mailbox: Mailbox,
    pub(crate) engine_status: watch::Receiver<EngineStatus>,
    pub(crate) feed: Arc<Feed>,
    pub(crate) audit: Arc<SeenAudit>,
    pub(crate) doors: Arc<quorate_tls::Counters>,
    pub(crate) tls: Arc<TlsMaterial>,
    pub(crate) outward: Option<Arc<OutwardTls>>,
    pub(crate) alerts: Arc<Alerts>,
    /// Takes spans to the collector, if there is one.
    pub(crate) spans: Option<quorate_telemetry::Exporter>,
    /// Allows one scrape at a time, because external counters are copied by their difference.
    pub(crate) turn: tokio::sync::Mutex<()>,
}

/// What the engine shows.
struct Seen {
    load: quorate_engine::Load,
    connected: Vec<NodeId>,
    generation: u64,
    is_stopped: bool,
}

impl Sampler {
    /// All metrics as of now, as text.
    pub(crate) async fn export(&self) -> String {
        let _turn = self.turn.lock().await;
        let meter = &self.meter;
        let depth = |queue: &'static str, length: usize| {
            meter.queue_depth.of([queue]).set(number(length));
        };
        // Measure this first, because the query below waits in the same queue.
        depth("driver", self.mailbox.waiting());
        let look = self.mailbox.look(|engine, now| Seen {
            load: engine.load(),
            connected: engine.connected().cloned().collect(),
            generation: engine.generation(),
            is_stopped: engine.signing_stopped(now).is_some(),
        });
        if let Ok(Ok(seen)) = tokio::time::timeout(LOOK, look).await {
            depth("clients", seen.load.requests);
            depth("held_votes", seen.load.held_votes + seen.load.own_votes);
            depth("waiting_votes", seen.load.waiting_votes);
            depth("questions", seen.load.questions);
            depth("transactions", seen.load.transactions);
            raise_to(
                &meter.gossip_duplicates_dropped,
                seen.load.duplicates_dropped,
            );
            meter.gossip_mesh_peers.set(number(seen.load.mesh_peers));
            let mesh = seen.load.mesh;
            for (what, count) in [
                ("pushed", mesh.pushed),
                ("served", mesh.served),
                ("duplicate", mesh.duplicates),
                ("announced", mesh.announced),
                ("requested", mesh.requested),
                ("unanswered", mesh.unanswered),
            ] {
                raise_to(&meter.gossip_statements.of([what]), count);
            }
            self.connected(&seen.connected);
            meter.boot_generation.set(seen.generation as f64);
            meter.signing_stopped.set(f64::from(seen.is_stopped));
        }
        // The previous values stay if the engine is busy.
        let _ = tokio::time::timeout(LOOK, funds::sample(&self.node, &self.assessor)).await;
        depth("alerts", self.alerts.waiting());
        meter.queues();
        let in_service = self.engine_status.borrow().in_service;
        meter.in_service.set(f64::from(in_service));
        // While the node replays the log, an old submission may already have ended.
        let age_ms = match in_service {
            true => meter.submission_age_ms(wall_ms()),
            false => 0,
        };
        meter.submission_age.set(seconds(age_ms));
        let (believed, projected) = (*self.feed.heads().borrow(), self.audit.known().revision);
        meter.audit_revision.set(projected as f64);
        meter
            .audit_projection_lag
            .set(believed.saturating_sub(projected) as f64);
        raise_to(&meter.handshakes.of(["accepted"]), self.doors.accepted());
        for (why, count) in self.doors.refused() {
            raise_to(&meter.handshakes.of([why]), count);
        }
        if let Some(spans) = self.spans.as_ref().map(quorate_telemetry::Exporter::counts) {
            raise_to(&meter.trace_spans_exported, spans.exported);
            raise_to(&meter.trace_spans_dropped, spans.dropped);
        }
        raise_to(&meter.log_lines_lost, quorate_telemetry::lost_lines());
        expiries(&self.tls, self.outward.as_deref(), meter, wall_ms());
        let lists = self.tls.revocation_file();
        meter.put_in_force("crl", lists.as_deref().map(Checksum::of));
        meter.export()
    }

    fn connected(&self, connected: &[NodeId]) {
        for node_id in self.meter.members().iter() {
            // The node itself has no stream to itself, and no series.
            let label = [node_id.to_string()];
            if connected.contains(node_id) {
                self.meter.peer_connected.of(label).set(1.0);
            } else if self.meter.own.as_ref() != Some(node_id) {
                self.meter.peer_connected.of(label).set(0.0);
            }
        }
    }
}

/// Brings a counter up to what somebody else has counted.
fn raise_to(counter: &quorate_telemetry::metrics::Counter, count: u64) {
    counter.inc_by(count.saturating_sub(counter.get()));
}
