//! Provides the handle of a running node. The handle can query the node, shut it down
//! gracefully, or kill it.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use quorate_engine::Engine;
use quorate_node_common::monitoring::health::Readiness;
use quorate_node_common::monitoring::metrics::{Counts, Meter};
use quorate_node_common::shared::mailbox::{EngineStatus, Mailbox, Message};
use quorate_node_driver::driver::Stopped;
use quorate_node_driver::peers::certificates::Certificates;
use quorate_node_driver::record::feed::Feed;
use quorate_node_driver::record::replica::Replica;
use quorate_protocol::NodeId;
use quorate_tasks::{Supervisor, Task, spawn};
use quorate_telemetry::{ExportCounts, Exporter};
use quorate_tls::{OwnCertificate, PeerInfo, Registry};
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::shutdown::Shutdown;
use super::threads::Threads;

/// How long waiting clients may still be answered when the node drains.
const CLIENTS_TIME: Duration = Duration::from_secs(3);

/// How long goodbyes and last responses may take.
const FAREWELL_TIME: Duration = Duration::from_secs(5);

/// How long the last spans may take to leave.
const FLUSH_TIME: Duration = Duration::from_secs(2);

/// What a handle needs to know of a running node.
pub(super) struct Running {
    pub(super) addr: SocketAddr,
    pub(super) mailbox: Mailbox,
    pub(super) engine_status: watch::Receiver<EngineStatus>,
    pub(super) exporter: Option<Exporter>,
    pub(super) meter: Arc<Meter>,
    pub(super) readiness: watch::Receiver<Readiness>,
    pub(super) health_addr: Option<SocketAddr>,
    pub(super) certificates: Arc<Certificates>,
    pub(super) doors: Arc<quorate_tls::Counters>,
    pub(super) registry: Registry,
    pub(super) feed: Arc<Feed>,
    pub(super) kept: Arc<Replica>,
    pub(super) shutdown: Shutdown,
    /// Held while it drains; true once it has.
    pub(super) draining: tokio::sync::Mutex<bool>,
    /// The driver has ended as it was asked to.
    pub(super) drained: CancellationToken,
    /// The last call has ended.
    pub(super) served: CancellationToken,
}

/// A running node. Dropping the handle acts like a crash and does not wait for the node's
/// threads, which release the data directory a moment later. [`NodeHandle::kill`] does
/// wait.
pub struct NodeHandle {
    node_id: NodeId,
    running: Arc<Running>,
    threads: Threads,
    ended: watch::Receiver<Option<Stopped>>,
    _gone: DropGuard,
}

impl NodeHandle {
    /// Creates the handle of a node that runs on these threads. Operators can drain the node
    /// for as long as the handle exists.
    pub(super) fn of(
        node_id: NodeId,
        running: Running,
        threads: Threads,
        ended: watch::Receiver<Option<Stopped>>,
    ) -> Self {
        let running = Arc::new(running);
        let gone = CancellationToken::new();
        let drain = drain_when_asked(
            node_id.clone(),
            Arc::downgrade(&running),
            threads.clone(),
            gone.clone(),
        );
        spawn("shutdown", Task::job(drain));
        Self {
            node_id,
            running,
            threads,
            ended,
            _gone: gone.drop_guard(),
        }
    }

    /// The trustee it acts for.
    pub fn node_id(&self) -> &NodeId {
        &self.node_id
    }

    /// Where it listens.
    pub fn addr(&self) -> SocketAddr {
        self.running.addr
    }

    /// What it has counted.
    pub fn counts(&self) -> Counts {
        self.running.meter.counts()
    }

    /// Where it serves health and metrics, if it does.
    pub fn health_addr(&self) -> Option<SocketAddr> {
        self.running.health_addr
    }

    /// The result of the latest health check.
    pub fn readiness(&self) -> Readiness {
        self.running.readiness.borrow().clone()
    }

    /// Waits until a health check satisfies `wanted`. Returns `None` if the node stops first.
    pub async fn until_found(&self, wanted: impl Fn(&Readiness) -> bool) -> Option<Readiness> {
        let mut readiness = self.running.readiness.clone();
        let found = readiness.wait_for(|found| wanted(found)).await;
        found.ok().map(|found| found.clone())
    }

    /// Knows which of the node's background tasks have failed.
    pub fn supervisor(&self) -> &Supervisor {
        &self.threads.supervisor
    }

    /// The TLS certificate that the node currently uses.
    pub fn certificate(&self) -> OwnCertificate {
        self.running.certificates.tls.own()
    }

    /// Reloads the TLS certificates now, as the node does by itself when a file changes.
    ///
    /// # Errors
    /// The reason why the files were rejected. The old certificates stay in use, unless the
    /// node's own certificate is revoked, in which case the node refuses all connections.
    pub async fn reload_certificates(&self) -> Result<(), String> {
        self.running.certificates.reload().await
    }

    /// What became of its spans; none when traces are off.
    pub fn span_counts(&self) -> Option<ExportCounts> {
        self.running.exporter.as_ref().map(Exporter::counts)
    }

    /// The connections of this moment, incoming and outgoing.
    pub fn connections(&self) -> Vec<PeerInfo> {
        self.running.registry.connections()
    }

    /// The number of refused connections, by reason.
    pub fn refused_connections(&self) -> BTreeMap<&'static str, u64> {
        self.running.doors.refused()
    }

    /// Whether it is in service now.
    pub fn is_in_service(&self) -> bool {
        self.running.engine_status.borrow().in_service
    }

    /// Waits until it is in service; false if it ended before.
    pub async fn in_service(&self) -> bool {
        let mut engine_status = self.running.engine_status.clone();
        engine_status
            .wait_for(|engine_status| engine_status.in_service)
            .await
            .is_ok()
    }

    /// Runs a read-only query on the engine. Returns `None` if the node has stopped.
    pub async fn look<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Engine) -> T + Send + 'static,
    ) -> Option<T> {
        let mailbox = &self.running.mailbox;
        mailbox.look(|engine, _| look(engine)).await.ok()
    }

    /// Repeats a query until it returns a value. Returns `None` if the node stops first. The
    /// query runs after every change of the log, and also every 50 ms, because streams come and
    /// go without changing the log.
    pub async fn until<T: Send + 'static>(
        &self,
        look: impl Fn(&Engine) -> Option<T> + Clone + Send + 'static,
    ) -> Option<T> {
        let running = &self.running;
        running
            .mailbox
            .until(&running.engine_status, look)
            .await
            .ok()
    }

    /// Waits until the node stops by itself, and returns the reason. After an injected fault or
    /// a fatal error, all its tasks are gone by then. After an operator's drain, call
    /// [`NodeHandle::shutdown`] to wait for the remaining tasks.
    pub async fn stopped(&self) -> Stopped {
        let mut ended = self.ended.clone();
        let stopped = ended.wait_for(Option::is_some).await;
        stopped
            .ok()
            .and_then(|s| s.clone())
            .unwrap_or(Stopped::Crash)
    }

    /// Shuts the node down gracefully, within 30 s. The node refuses new work, answers waiting
    /// clients or tells them to retry, and says goodbye to its peers. Everything that it
    /// acknowledged stays durable.
    pub async fn shutdown(self) {
        drain(&self.node_id, &self.running, &self.threads).await;
    }

    /// Ends at once, as a crash does: nothing is flushed, nobody is told. Its tasks
    /// are gone and its data directory is free when this returns.
    pub async fn kill(self) {
        if !self.threads.end().await {
            // It was ending by itself.
            self.stopped().await;
        }
    }
}

/// Drains the node when an operator asks for it, unless its handle is gone before.
async fn drain_when_asked(
    node_id: NodeId,
    running: Weak<Running>,
    threads: Threads,
    gone: CancellationToken,
) {
    // Hold only a weak reference, because dropping the handle must release the data directory.
    let Some(asked) = running.upgrade().map(|running| running.shutdown.request()) else {
        return;
    };
    tokio::select! {
        () = asked.cancelled() => {}
        () = gone.cancelled() => return,
    }
    if let Some(running) = running.upgrade() {
        drain(&node_id, &running, &threads).await;
    }
}

/// Implements [`NodeHandle::shutdown`]. A second caller waits for the first.
async fn drain(node_id: &NodeId, running: &Running, threads: &Threads) {
    let mut drained = running.draining.lock().await;
    if *drained {
        return;
    }
    // Manual: The node was asked to stop, and has begun to shut down.
    tracing::info!(%node_id, "node.draining");
    threads.supervisor.close();
    let clients = async {
        while let Ok(1..) = running.mailbox.ask(Message::Waiting).await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    running.shutdown.run(CLIENTS_TIME, clients).await;
    let farewell = async {
        let _ = running.mailbox.ask(Message::Goodbye).await;
        // Clients that still wait are told that the node is stopping.
        let _ = running.mailbox.send(Message::Stop).await;
        running.drained.cancelled().await;
        running.served.cancelled().await;
        // Wait until `log.db` has every entry that this node has applied.
        let head = *running.feed.heads().borrow();
        running.kept.reaches(head).await;
    };
    if tokio::time::timeout(FAREWELL_TIME, farewell).await.is_err() {
        // Manual: The node's shutdown ran out of time to wait. `open` counts the connections that
        // had not closed by themselves.
        tracing::debug!(open = running.registry.len(), "node.connections_cut");
    }
    running.registry.cancel_where(|_| true);
    if let Some(exporter) = &running.exporter {
        exporter.flush(FLUSH_TIME).await;
    }
    threads.end().await;
    *drained = true;
    // Manual: The node has shut down.
    tracing::info!(%node_id, "node.stopped");
}

impl Drop for NodeHandle {
    fn drop(&mut self) {
        self.threads.leave();
    }
}
