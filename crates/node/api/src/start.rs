//! Starts the gRPC server, the health checks and the HTTP server that reports them.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use quorate_node_common::context::NodeContext;
use quorate_node_common::monitoring::health::{HealthLimits, Readiness};
use quorate_node_common::monitoring::key_files;
use quorate_node_common::monitoring::metrics::stalls;
use quorate_node_common::monitoring::notify::Announcer;
use quorate_node_common::monitoring::traces::Calls;
use quorate_node_common::monitoring::unexpected;
use quorate_node_common::monitoring::wanted::Wanted;
use quorate_node_common::shared::clock::wall_ms;
use quorate_node_common::shared::keys::KeyConditions;
use quorate_node_common::shared::pace::Pace;
use quorate_node_driver::network::Network;
use quorate_node_driver::record::compaction::serve::History;
use quorate_node_driver::record::journal::SegmentReader;
use quorate_node_driver::storage::Storage;
use quorate_node_payments::services::Services;
use quorate_protocol::wire::MessageReceived;
use quorate_signer::Key;
use quorate_tasks::{Task, spawn};
use quorate_telemetry::LogHandle;
use quorate_tls::Listener;
use tokio::sync::{Semaphore, broadcast, watch};
use tokio_util::sync::CancellationToken;

use crate::limits::Limits;
use crate::operator::Operators;
use crate::probes::http::Server as HealthServer;
use crate::probes::monitor::{Monitor, ask_the_driver};
use crate::probes::sample::Sampler;
use crate::probes::tasks::{self, HEALTH_CHECKS};
use crate::server;
use crate::service::{Api, Cluster, GateRules, MOST_STATEMENTS, Quota};

/// What a node's servers are made from.
pub struct Servers<'a> {
    /// The node that they speak for.
    pub node: &'a NodeContext,
    /// Its stores.
    pub storage: &'a Storage,
    /// Its connections to its peers.
    pub network: &'a Network,
    /// Its checks of payments, its policy and its people.
    pub services: &'a Services,
    /// The condition of the keys, which the health checks report.
    pub keys: KeyConditions,
    /// The rate limits of clients.
    pub limits: Limits,
    /// The thresholds of the health checks.
    pub health_limits: HealthLimits,
    /// What each client may keep open. The driver must tell it about applied entries.
    pub quota: Arc<Quota>,
    /// How busy the engine is.
    pub pace: Pace,
    /// The direct messages of other trustees.
    pub messages: broadcast::Sender<MessageReceived>,
    /// Builds the spans of calls.
    pub calls: Arc<Calls>,
    /// The process's logger, if operators may change its level.
    pub log: Option<LogHandle>,
    /// The token that an operator cancels to ask for a shutdown.
    pub drain: CancellationToken,
    /// Whether `embedded_dir` differs from the node's own data directory.
    pub shares_files: bool,
    /// Whether this node shares the TLS certificates of its trustee's first account.
    pub is_added: bool,
}

/// The servers of a running node.
pub struct Serving {
    /// Where the gRPC server listens.
    pub addr: SocketAddr,
    /// Where health and metrics are served, if they are.
    pub health_addr: Option<SocketAddr>,
    /// The result of the latest health check.
    pub readiness: watch::Receiver<Readiness>,
    /// Is cancelled when the last call has ended.
    pub served: CancellationToken,
}

impl Servers<'_> {
    /// Starts to serve gRPC on `listener`, and health and metrics on `health` if that is given.
    ///
    /// # Errors
    /// Any error of the operating system.
    pub fn start(self, listener: Listener, health: Option<TcpListener>) -> io::Result<Serving> {
        let readiness = self.start_monitor();
        self.start_alerts();
        self.start_announcer(&readiness);
        let health_addr = match health {
            Some(socket) => Some(self.health_server(&readiness, &listener).start(socket)?),
            None => None,
        };
        let serving = Serving {
            addr: listener.local_addr()?,
            health_addr,
            readiness,
            served: CancellationToken::new(),
        };
        let api = Arc::new(self.api(&serving));
        spawn("offline pause", Task::restarted(&api, Api::obey_marks));
        let server = server::serve(
            (listener, self.pace.clone()),
            api,
            self.operators(&serving),
            self.network.sessions.clone(),
            Arc::new(self.gate()),
            serving.readiness.clone(),
            self.node.stopping.clone(),
        );
        let served = serving.served.clone();
        let serve = async move {
            server.await;
            served.cancel();
        };
        // A node that takes no decline and no pause must not go on signing.
        spawn("gRPC server", Task::vital(serve));
        Ok(serving)
    }

    /// Starts the health checks, and returns the node's readiness.
    fn start_monitor(&self) -> watch::Receiver<Readiness> {
        let Self {
            node,
            storage,
            network,
            services,
            ..
        } = *self;
        let monitor = Monitor {
            limits: self.health_limits,
            keys: self.keys.clone(),
            node: node.clone(),
            services: services.clone(),
            audits_first: storage.audits_first,
            claims: storage.claims.clone(),
            lacks: storage.lacks.subscribe(),
            store: storage.store.clone(),
            audit: storage.audit.clone(),
            requests: storage.requests.clone(),
            streams: network.streams.clone(),
            certificates: network.certificates.clone(),
            clocks: network.clocks.clone(),
        };
        let (found, readiness) = watch::channel(Readiness::default());
        for (_, key) in &self.keys.all {
            spawn("check of a key", Task::restarted(key, Key::keep_checking));
        }
        let check = move |monitor: Monitor| monitor.run(found.clone());
        spawn(HEALTH_CHECKS, Task::restarted(&monitor, check));
        let every = self.health_limits.every;
        let ask = move |node: NodeContext| ask_the_driver(node.beats, node.mailbox, every);
        spawn("heartbeat of the driver", Task::restarted(node, ask));
        spawn(
            "stall meter",
            Task::restarted(&node.meter.longest_stall, stalls::measure),
        );
        readiness
    }

    /// Starts the tasks that look for failed tasks, changed key files, unexpected transactions and
    /// missing votes.
    fn start_alerts(&self) {
        let node = self.node;
        spawn(
            "alerts about tasks",
            Task::restarted(node, tasks::keep_alerting),
        );

        let keys = self.keys.clone();
        let watch =
            move |node: NodeContext| key_files::watch(keys.clone(), node.data_dir, node.meter);
        spawn("check of key files", Task::restarted(node, watch));

        let unexpected = unexpected::Watch {
            rules: node.rules.get(),
            chain: node.chain.clone(),
            store: self.storage.store.clone(),
            mailbox: node.mailbox.clone(),
            engine_status: node.engine_status.clone(),
            alerts: node.alerts.clone(),
        };
        spawn(
            "unexpected transactions",
            Task::restarted(&unexpected, unexpected::Watch::run),
        );

        let remind = |node: NodeContext| {
            Wanted::new(node.meter, node.mailbox, &node.rules.get(), node.alerts).run()
        };
        spawn("wanted votes", Task::restarted(node, remind));
    }

    fn start_announcer(&self, readiness: &watch::Receiver<Readiness>) {
        let channel = self.services.webhook.as_ref();
        let Some(webhook) = channel.filter(|webhook| webhook.takes_conditions) else {
            return;
        };
        let node = self.node;
        let announcer = Announcer {
            node_id: node.node_id.clone(),
            account_name: node.account_name.clone(),
            rules: node.rules.clone(),
            data_dir: node.data_dir.clone(),
            alerts: node.alerts.clone(),
            webhook: webhook.clone(),
            readiness: readiness.clone(),
            limits: self.health_limits,
        };
        spawn(
            "notifications of conditions",
            Task::restarted(&announcer, Announcer::run),
        );
    }

    fn health_server(
        &self,
        readiness: &watch::Receiver<Readiness>,
        listener: &Listener,
    ) -> HealthServer {
        let Self {
            node,
            storage,
            network,
            ..
        } = *self;
        let sampler = Sampler {
            node: node.clone(),
            assessor: self.services.assessor.clone(),
            meter: node.meter.clone(),
            mailbox: node.mailbox.clone(),
            engine_status: node.engine_status.clone(),
            alerts: node.alerts.clone(),
            spans: node.exporter.clone(),
            feed: storage.feed.clone(),
            audit: storage.audit.clone(),
            doors: listener.counters(),
            tls: network.certificates.tls.clone(),
            outward: network.certificates.outward.clone(),
            turn: tokio::sync::Mutex::default(),
        };
        HealthServer {
            cluster_id: node.rules.get().cluster_id(),
            node_id: node.node_id.clone(),
            readiness: readiness.clone(),
            sampler,
        }
    }

    fn api(&self, serving: &Serving) -> Api {
        let segments = SegmentReader::in_dir(&self.node.data_dir);
        Api {
            node: self.node.clone(),
            storage: self.storage.clone(),
            services: self.services.clone(),
            certificates: self.network.certificates.clone(),
            clocks: self.network.clocks.clone(),
            history: History::new(segments, self.node.rules.clone()).into(),
            calls: self.calls.clone(),
            readiness: serving.readiness.clone(),
            quota: self.quota.clone(),
            messages: self.messages.clone(),
            streams: Arc::default(),
            old_entries: Default::default(),
            searches: Arc::default(),
            inbox: Arc::default(),
            overview: Arc::default(),
            statements: Semaphore::new(MOST_STATEMENTS).into(),
        }
    }

    fn operators(&self, serving: &Serving) -> Operators {
        let Self {
            node,
            storage,
            network,
            services,
            ..
        } = *self;
        Operators {
            own: node.node_id.clone(),
            rules: node.rules.clone(),
            mailbox: node.mailbox.clone(),
            next_request: node.next_request.clone(),
            engine_status: node.engine_status.clone(),
            alerts: node.alerts.clone(),
            chain: node.chain.clone(),
            reports: node.reports.clone(),
            audit: storage.audit.clone(),
            switch: storage.switch.clone(),
            tls: network.certificates.tls.clone(),
            registry: network.certificates.registry.clone(),
            peers: network.peers.clone(),
            clocks: network.clocks.clone(),
            streams: network.streams.clone(),
            assessor: services.assessor.clone(),
            people: services.people.clone(),
            forecasts: services.forecasts.clone(),
            old_addresses: services.old_addresses.clone(),
            readiness: serving.readiness.clone(),
            addr: serving.addr,
            health_addr: serving.health_addr,
            started_ms: wall_ms(),
            calls: self.calls.clone(),
            shares_files: self.shares_files,
            log: self.log.clone(),
            drain: self.drain.clone(),
        }
    }

    fn gate(&self) -> GateRules {
        let rules = self.node.rules.get();
        let cluster = Cluster {
            name: rules.cluster_name().to_owned(),
            id: rules.cluster_id().to_string(),
            must_be_named: self.is_added,
        };
        let mut gate = GateRules::new(
            self.node.node_id.clone(),
            cluster,
            self.network.admission.clone(),
            &self.limits,
            self.node.meter.clone(),
            self.node.clock,
        );
        gate.people = Some(self.services.people.clone());
        gate
    }
}
