//! How a running node is put together: what its parts share, and one step after the other.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use quorate_audit::{AuditError, AuditStore};
use quorate_chain::Chain;
use quorate_crypto::{CachedVerifier, SigningKey};
use quorate_engine::Engine;
use quorate_log::LogStore;
use quorate_protocol::NodeId;
use quorate_protocol::wire::MessageReceived;
use quorate_telemetry::{Exporter, LogHandle, StageSink};
use quorate_tls::{Listener, ListenerOptions, OutwardTls, Registry, TlsMaterial};
use tokio::sync::{broadcast, mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::handle::Running;
use super::pbft;
use super::threads::Life;
use crate::peers::certificates::{self, Certificates};
use crate::peers::clocks::{PeerClocks, Whereabouts};
use crate::peers::exchange::{Admission, Dialler, Roster, Sessions};
use crate::peers::pbft::{Streams, Surroundings};
use crate::record::collector::Collector;
use crate::record::compaction::compact;
use crate::record::compaction::serve::History;
use crate::record::custody::Switch;
use crate::record::feed::Feed;
use crate::record::journal::{Journal, SegmentReader, SharedJournal};
use crate::record::replica::{Replica, keep};
use crate::record::seen::SeenAudit;
use crate::record::{projector, shown};
use crate::run::driver::{Driver, Ports};
use crate::run::follower::Follower;
use crate::run::parts::{Parts, StartError};
use crate::serve::limits::Limits;
use crate::serve::operator::Operators;
use crate::serve::probes::http::Server as HealthServer;
use crate::serve::probes::monitor::{Monitor, ask_the_driver};
use crate::serve::probes::sample::Sampler;
use crate::serve::server;
use crate::serve::service::{Api, GateRules, Quota};
use crate::shared::beats::Beats;
use crate::shared::clock::{Clock, wall_ms};
use crate::shared::faults::Faults;
use crate::shared::mailbox::{Mailbox, Message, Pulse};
use crate::shared::network::Distant;
use crate::shared::prewarm::Prewarmer;
use crate::shared::rules::InForce;
use crate::watch::alerts::Alerts;
use crate::watch::health::{HealthLimits, Readiness};
use crate::watch::metrics::Meter;
use crate::watch::metrics::stores::Timed;
use crate::watch::payments::Payments;
use crate::watch::traces::{Rows, Traces};
use crate::watch::unexpected;
use crate::watch::wanted::Wanted;

/// Direct messages that a watcher may be behind before it misses some.
const MESSAGES: usize = 64;

/// Puts a node together on its own threads.
pub(super) async fn assemble(
    mut parts: Parts,
    engine: Engine,
    (journal, kept): (Journal, Arc<Replica>),
    life: Life,
) -> Result<Running, StartError> {
    let rules = parts.rules.clone();
    let in_force = InForce::new(rules.clone());
    let clock = Clock::start(parts.faults.clock_ahead_ms);
    let (mailbox, inbox) = Mailbox::new();
    let registry = Registry::new();
    let meter = Arc::new(Meter::new(&parts.node_id, engine.state().rules()));
    let (switch, pbft) = pbft::switch(&parts, &meter);
    parts.store = switch.clone();
    parts.store = Distant::over(parts.store, parts.faults.network.as_ref());
    meter.resume(engine.state());
    measure(&mut parts, &meter);
    let alerts = Arc::new(Alerts::new(
        meter.clone(),
        parts.node_id.clone(),
        &rules,
        parts.telemetry.alert_webhook.take(),
    ));
    let admission = Admission::new(registry.clone()).behind(parts.faults.network.clone());
    let admission = Arc::new(admission);
    tokio::spawn(admission.clone().obey_network());
    let roster = Arc::new(Roster::default());
    let stopping = CancellationToken::new();
    let peers = Whereabouts {
        own: parts.node_id.clone(),
        rules: in_force.clone(),
        bootstrap: parts.peers.clone(),
        roster: roster.clone(),
    };
    let client = parts.tls.client();
    let clocks = PeerClocks::start(
        clock,
        rules.clock_skew_ms(),
        &client,
        peers.clone(),
        &stopping,
    );
    let ending = CancellationToken::new();
    let surroundings = Surroundings {
        rules: in_force.watch(),
        address: parts.advertised(),
        tls: client.clone(),
        registry: registry.clone(),
        addresses: pbft::addresses(switch.clone(), peers.clone()),
        network: parts.faults.network.clone(),
        ending: ending.clone(),
    };
    let streams = Streams::start(pbft, surroundings);
    let listener = listen(parts.listener, &parts.tls, &registry)?;
    let addr = listener
        .local_addr()
        .map_err(|e| cannot_listen("the given socket", &e))?;
    let journal = SharedJournal::new(journal);
    let audit = look_at(parts.audit, &journal, &alerts).await?;
    let exporter = parts.telemetry.exporter(&parts.node_id, &rules);
    let stages: Arc<dyn StageSink> = meter.clone();
    let traces = Traces::new(
        parts.node_id.clone(),
        rules.clone(),
        stages.clone(),
        parts.telemetry.traces(),
        rand::random(),
    );
    let rows = Rows::new(
        &parts.node_id,
        rules.cluster_id(),
        stages,
        parts.telemetry.traces().zip(exporter.clone()),
        rand::random(),
    );
    let (beat, pulse) = watch::channel(Pulse::default());
    let payments = Arc::new(Payments::new(
        parts.chain.clone(),
        meter.clone(),
        alerts.clone(),
        (clock, rules.clock_skew_ms()),
    ));
    let shares_files = parts.storage.embedded_dir != parts.data_dir;
    let common = Common {
        node_id: parts.node_id,
        feed: Arc::new(Feed::new(rules.cluster_id(), kept.clone())),
        kept,
        data_dir: parts.data_dir,
        peers,
        lacks: watch::Sender::new(None),
        rules: in_force.clone(),
        clock,
        clocks,
        mailbox,
        pulse,
        prewarmer: Prewarmer::new(in_force.clone(), parts.verifier.clone()),
        verifier: parts.verifier,
        registry,
        admission,
        roster,
        tls: parts.tls,
        outward: parts.outward,
        store: parts.store,
        audit,
        payments,
        chain: parts.chain,
        doors: listener.counters(),
        messages: broadcast::Sender::new(MESSAGES),
        next_request: Arc::new(AtomicU64::new(1)),
        exporter,
        meter,
        alerts,
        beats: Arc::new(Beats::new(parts.health_limits.silence)),
        quota: Arc::new(Quota::new(parts.limits.unstarted_per_client)),
        faults: parts.faults,
        shows_values: parts.telemetry.trace_values,
        stopping,
        ending,
        switch,
        streams,
        shares_files,
        drain: CancellationToken::new(),
    };
    let keys = (parts.vote_key, parts.node_key);
    let driver = common.driver(engine, journal.clone(), inbox, keys, traces, beat);
    let drained = CancellationToken::new();
    tokio::spawn(life.run(driver, drained.clone()));
    let readiness = common.look_after(parts.health_limits);
    let health_addr = match parts.health {
        None => None,
        Some(socket) => Some(common.serve_health(socket, &readiness)?),
    };
    let sessions = common.sessions(&parts.limits);
    let operators = common.operators(&readiness, addr, health_addr, parts.log);
    let served = common.serve(
        listener,
        operators,
        sessions.clone(),
        &parts.limits,
        &readiness,
    );
    common.follow(journal, rows);
    let dialler = Dialler {
        rules: in_force.clone(),
        sessions,
        tls: client,
        registry: common.registry.clone(),
    };
    dialler.start(parts.peers);
    tokio::spawn(in_force.copy_to(common.data_dir.clone()));
    let certificates = common.certificates();
    Ok(Running {
        addr,
        mailbox: common.mailbox,
        pulse: common.pulse,
        exporter: common.exporter,
        meter: common.meter,
        readiness,
        health_addr,
        certificates,
        doors: common.doors,
        registry: common.registry,
        feed: common.feed,
        kept: common.kept,
        stopping: common.stopping,
        ending: common.ending,
        drain: common.drain,
        draining: tokio::sync::Mutex::new(false),
        drained,
        served,
    })
}

/// What the parts of a node share.
struct Common {
    node_id: NodeId,
    data_dir: PathBuf,
    peers: Whereabouts,
    lacks: watch::Sender<Option<String>>,
    rules: InForce,
    clock: Clock,
    clocks: Arc<PeerClocks>,
    mailbox: Mailbox,
    pulse: watch::Receiver<Pulse>,
    prewarmer: Prewarmer,
    verifier: Arc<CachedVerifier>,
    registry: Registry,
    admission: Arc<Admission>,
    roster: Arc<Roster>,
    tls: Arc<TlsMaterial>,
    outward: Option<Arc<OutwardTls>>,
    store: Arc<dyn LogStore>,
    switch: Arc<Switch>,
    streams: Streams,
    shares_files: bool,
    audit: Arc<SeenAudit>,
    chain: Arc<dyn Chain>,
    payments: Arc<Payments>,
    feed: Arc<Feed>,
    kept: Arc<Replica>,
    doors: Arc<quorate_tls::Counters>,
    messages: broadcast::Sender<MessageReceived>,
    next_request: Arc<AtomicU64>,
    exporter: Option<Exporter>,
    meter: Arc<Meter>,
    alerts: Arc<Alerts>,
    beats: Arc<Beats>,
    quota: Arc<Quota>,
    faults: Faults,
    shows_values: bool,
    stopping: CancellationToken,
    ending: CancellationToken,
    drain: CancellationToken,
}

impl Common {
    /// What carries out the engine's effects; it is not run yet.
    fn driver(
        &self,
        engine: Engine,
        journal: SharedJournal,
        inbox: mpsc::Receiver<Message>,
        (vote_key, node_key): (Option<SigningKey>, Arc<SigningKey>),
        traces: Traces,
        beat: watch::Sender<Pulse>,
    ) -> Driver {
        let ports = Ports {
            switch: self.switch.clone(),
            prewarmer: self.prewarmer.clone(),
            rules: self.rules.clone(),
            store: self.store.clone(),
            audit: self.audit.clone(),
            chain: self.chain.clone(),
            payments: self.payments.clone(),
            vote_key: vote_key.map(Arc::new),
            node_key,
            kept: self.kept.clone(),
            verifier: self.verifier.clone(),
            feed: self.feed.clone(),
            admission: self.admission.clone(),
            messages: self.messages.clone(),
            roster: self.roster.clone(),
            exporter: self.exporter.clone(),
            meter: self.meter.clone(),
            alerts: self.alerts.clone(),
            quota: self.quota.clone(),
            faults: self.faults.clone(),
            shows_values: self.shows_values,
        };
        let channel = (self.mailbox.clone(), inbox);
        Driver::new(engine, journal, self.clock, ports, traces, channel, beat)
    }

    /// Begins to watch how the node and its surroundings are; gives what it finds.
    fn look_after(&self, limits: HealthLimits) -> watch::Receiver<Readiness> {
        let (look, readiness) = watch::channel(Readiness::default());
        let monitor = Monitor {
            limits,
            lacks: self.lacks.subscribe(),
            beats: self.beats.clone(),
            mailbox: self.mailbox.clone(),
            pulse: self.pulse.clone(),
            store: self.store.clone(),
            audit: self.audit.clone(),
            chain: self.chain.clone(),
            payments: self.payments.clone(),
            tls: self.tls.clone(),
            outward: self.outward.clone(),
            meter: self.meter.clone(),
            alerts: self.alerts.clone(),
            clocks: self.clocks.clone(),
            stopping: self.stopping.clone(),
        };
        tokio::spawn(monitor.run(look));
        let unexpected = unexpected::Watch {
            rules: self.rules.get(),
            chain: self.chain.clone(),
            store: self.store.clone(),
            mailbox: self.mailbox.clone(),
            pulse: self.pulse.clone(),
            alerts: self.alerts.clone(),
        };
        tokio::spawn(unexpected.run());
        let wanted = Wanted::new(
            self.meter.clone(),
            self.mailbox.clone(),
            &self.rules.get(),
            self.alerts.clone(),
        );
        tokio::spawn(wanted.run());
        tokio::spawn(ask_the_driver(
            self.beats.clone(),
            self.mailbox.clone(),
            limits.every,
        ));
        readiness
    }

    /// Serves health and metrics; gives where.
    fn serve_health(
        &self,
        socket: std::net::TcpListener,
        readiness: &watch::Receiver<Readiness>,
    ) -> Result<SocketAddr, StartError> {
        let sampler = Sampler {
            meter: self.meter.clone(),
            mailbox: self.mailbox.clone(),
            pulse: self.pulse.clone(),
            feed: self.feed.clone(),
            audit: self.audit.clone(),
            doors: self.doors.clone(),
            tls: self.tls.clone(),
            outward: self.outward.clone(),
            alerts: self.alerts.clone(),
            spans: self.exporter.clone(),
            turn: tokio::sync::Mutex::default(),
        };
        let served = HealthServer::over(socket, self.node_id.clone(), readiness.clone(), sampler);
        let served = served.and_then(|server| Ok((server.addr()?, server)));
        let (addr, server) =
            served.map_err(|e| cannot_listen("the given socket for health", &e))?;
        tokio::spawn(server.serve());
        Ok(addr)
    }

    /// The streams with other nodes.
    fn sessions(&self, limits: &Limits) -> Arc<Sessions> {
        let sessions = Sessions::new(
            self.node_id.clone(),
            self.mailbox.clone(),
            self.prewarmer.clone(),
            self.admission.clone(),
            self.meter.clone(),
            limits.frames_per_sec,
            self.stopping.clone(),
        );
        Arc::new(sessions.with_roster(self.roster.clone()))
    }

    /// What operators may ask and order.
    fn operators(
        &self,
        readiness: &watch::Receiver<Readiness>,
        addr: SocketAddr,
        health_addr: Option<SocketAddr>,
        log: Option<LogHandle>,
    ) -> Operators {
        Operators {
            own: self.node_id.clone(),
            rules: self.rules.clone(),
            mailbox: self.mailbox.clone(),
            next_request: self.next_request.clone(),
            pulse: self.pulse.clone(),
            readiness: readiness.clone(),
            audit: self.audit.clone(),
            tls: self.tls.clone(),
            registry: self.registry.clone(),
            addr,
            health_addr,
            started_ms: wall_ms(),
            alerts: self.alerts.clone(),
            clocks: self.clocks.clone(),
            switch: self.switch.clone(),
            streams: self.streams.clone(),
            shares_files: self.shares_files,
            chain: self.chain.clone(),
            log,
            drain: self.drain.clone(),
        }
    }

    /// Serves clients, operators and other nodes. What it gives is cancelled when the
    /// last call has ended.
    fn serve(
        &self,
        listener: Listener,
        operators: Operators,
        sessions: Arc<Sessions>,
        limits: &Limits,
        readiness: &watch::Receiver<Readiness>,
    ) -> CancellationToken {
        let api = Arc::new(Api {
            history: History::new(SegmentReader::in_dir(&self.data_dir), self.rules.clone()),
            rules: self.rules.clone(),
            own: self.node_id.clone(),
            mailbox: self.mailbox.clone(),
            feed: self.feed.clone(),
            audit: self.audit.clone(),
            meter: self.meter.clone(),
            clock: self.clock,
            clocks: self.clocks.clone(),
            pulse: self.pulse.clone(),
            quota: self.quota.clone(),
            stopping: self.stopping.clone(),
            ending: self.ending.clone(),
            next_request: self.next_request.clone(),
            messages: self.messages.clone(),
            payments: self.payments.clone(),
        });
        let gate = Arc::new(GateRules::new(
            self.node_id.clone(),
            self.rules.get().cluster_name().to_owned(),
            self.admission.clone(),
            limits,
            self.meter.clone(),
            self.clock,
        ));
        let server = server::serve(
            listener,
            api,
            operators,
            sessions,
            gate,
            readiness.clone(),
            self.stopping.clone(),
        );
        let served = CancellationToken::new();
        let last = served.clone();
        tokio::spawn(async move {
            server.await;
            last.cancel();
        });
        served
    }

    /// Begins to follow the log: for the engine, for this node's own entries, for the audit
    /// store, and for people who look into the store.
    fn follow(&self, journal: SharedJournal, rows: Rows) {
        let (beats, faults) = self.watched();
        let follower = Follower {
            switch: self.switch.clone(),
            streams: self.streams.clone(),
            store: self.store.clone(),
            audit: self.audit.clone(),
            prewarmer: self.prewarmer.clone(),
            verifier: self.verifier.clone(),
            mailbox: self.mailbox.clone(),
            journal: journal.clone(),
            peers: self.peers.clone(),
            tls: self.tls.client(),
            data_dir: self.data_dir.clone(),
            lacks: self.lacks.clone(),
            alerts: self.alerts.clone(),
            kept: self.kept.clone(),
            beats,
            faults,
        };
        tokio::spawn(follower.run());
        tokio::spawn(compact(self.store.clone(), journal, self.mailbox.clone()));
        tokio::spawn(keep(self.feed.clone(), self.kept.clone()));
        tokio::spawn(shown::show(
            self.store.clone(),
            self.mailbox.clone(),
            self.feed.clone(),
        ));
        let collector = Collector {
            clock: self.clock,
            meter: self.meter.clone(),
            alerts: self.alerts.clone(),
        };
        let own = projector::Own {
            node_id: self.node_id.clone(),
            store: self.store.clone(),
            pulse: self.pulse.clone(),
            mailbox: self.mailbox.clone(),
        };
        tokio::spawn(projector::project(
            self.feed.clone(),
            self.audit.clone(),
            own,
            rows,
            collector,
            self.watched(),
        ));
    }

    /// Begins to watch the files of certificates and revocation lists.
    fn certificates(&self) -> Arc<Certificates> {
        let certificates = Arc::new(Certificates {
            tls: self.tls.clone(),
            outward: self.outward.clone(),
            registry: self.registry.clone(),
            meter: self.meter.clone(),
            alerts: self.alerts.clone(),
        });
        tokio::spawn(certificates::watch(certificates.clone(), self.watched()));
        certificates
    }

    /// What a loop that is watched for standing still needs.
    fn watched(&self) -> (Arc<Beats>, Faults) {
        (self.beats.clone(), self.faults.clone())
    }
}

/// Looks at the audit store once, for what no waiting mends. A node whose audit store
/// is away starts all the same, and takes votes.
async fn look_at(
    audit: Arc<dyn AuditStore>,
    journal: &SharedJournal,
    alerts: &Arc<Alerts>,
) -> Result<Arc<SeenAudit>, StartError> {
    let backend = audit.backend();
    let audit = SeenAudit::new(audit, journal.clone(), alerts.clone())?;
    match audit.cursor().await {
        Ok(cursor) => tracing::debug!(backend, cursor, "audit.opened"),
        Err(AuditError::Unavailable(why)) => {
            tracing::warn!(%why, "audit.away: submissions pause, votes are still taken");
        }
        Err(error) => return Err(error.into()),
    }
    Ok(Arc::new(audit))
}

fn listen(
    socket: std::net::TcpListener,
    tls: &Arc<quorate_tls::TlsMaterial>,
    registry: &Registry,
) -> Result<Listener, StartError> {
    let listener = socket
        .set_nonblocking(true)
        .and_then(|()| tokio::net::TcpListener::from_std(socket));
    let listener = listener.map_err(|e| cannot_listen("the given socket", &e))?;
    let options = ListenerOptions::default();
    Ok(Listener::over(
        listener,
        tls.clone(),
        registry.clone(),
        options,
    ))
}

/// Puts a watch on the stores, and says who this is.
fn measure(parts: &mut Parts, meter: &Arc<Meter>) {
    let info = meter.node_info.of([
        parts.node_id.to_string(),
        env!("CARGO_PKG_VERSION").to_owned(),
        parts.store.backend().to_owned(),
        parts.audit.backend().to_owned(),
        parts.chain.kind().to_owned(),
    ]);
    info.set(1.0);
    parts.store = Arc::new(Timed::new(parts.store.clone(), meter.clone()));
    parts.audit = Arc::new(Timed::new(parts.audit.clone(), meter.clone()));
    parts.chain = Arc::new(Timed::new(parts.chain.clone(), meter.clone()));
}

fn cannot_listen(on: &str, error: &std::io::Error) -> StartError {
    StartError::Listen {
        addr: on.to_owned(),
        reason: error.to_string(),
    }
}
