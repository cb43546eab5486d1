//! Holds the state that the components of a node share, and builds each component from it.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use quorate_chain::Chain;
use quorate_crypto::CachedVerifier;
use quorate_engine::Engine;
use quorate_protocol::NodeId;
use quorate_protocol::wire::MessageReceived;
use quorate_telemetry::{Exporter, LogHandle};
use quorate_tls::Listener;
use tokio::sync::{broadcast, mpsc, watch};
use tokio_util::sync::CancellationToken;

use super::network::Network;
use super::shutdown::Shutdown;
use super::storage::Storage;
use crate::monitoring::alerts::Alerts;
use crate::monitoring::health::{HealthLimits, Readiness};
use crate::monitoring::key_files;
use crate::monitoring::metrics::{Meter, stalls};
use crate::monitoring::notify::Webhook;
use crate::monitoring::payments::Payments;
use crate::monitoring::traces::{Calls, Traces};
use crate::monitoring::unexpected;
use crate::monitoring::wanted::Wanted;
use crate::payments::Assessor;
use crate::payments::destinations::Destinations;
use crate::payments::forecast::Forecasts;
use crate::payments::old_addresses::OldAddresses;
use crate::payments::recorder::Recorder;
use crate::peers::certificates::{self, Certificates};
use crate::peers::exchange::Sessions;
use crate::policy::oversight::Oversight;
use crate::policy::payees::Payees;
use crate::policy::program::ProgramContext;
use crate::record::claims::Claims;
use crate::record::compaction::serve::History;
use crate::record::journal::{SegmentReader, SharedJournal};
use crate::record::requests::VoteRequests;
use crate::run::driver::{Driver, Ports};
use crate::run::funds::Funds;
use crate::run::parts::StartError;
use crate::serve::limits::Limits;
use crate::serve::operator::Operators;
use crate::serve::probes::http::Server as HealthServer;
use crate::serve::probes::monitor::{Monitor, ask_the_driver};
use crate::serve::probes::sample::Sampler;
use crate::serve::server;
use crate::serve::service::{Api, Cluster, GateRules, Quota};
use crate::shared::beats::Beats;
use crate::shared::clock::{Clock, wall_ms};
use crate::shared::disk::Disks;
use crate::shared::faults::Faults;
use crate::shared::keys::Keys;
use crate::shared::mailbox::{EngineStatus, Mailbox, Message};
use crate::shared::pace::Pace;
use crate::shared::prewarm::Prewarmer;
use crate::shared::rules::InForce;

/// What the parts of a node share.
pub(super) struct Common {
    pub(super) destinations: Destinations,
    pub(super) forecasts: Arc<Forecasts>,
    pub(super) old_addresses: Arc<OldAddresses>,
    pub(super) node_id: NodeId,
    pub(super) keys: Keys,
    pub(super) network: Network,
    pub(super) storage: Storage,
    pub(super) shutdown: Shutdown,
    pub(super) data_dir: PathBuf,
    pub(super) disks: Arc<Disks>,
    pub(super) claims: Option<Arc<Claims>>,
    pub(super) people: Arc<crate::people::People>,
    pub(super) assessor: Arc<Assessor>,
    /// Whether this node shares the TLS certificates of its trustee's first account.
    pub(super) is_added: bool,
    pub(super) webhook: Option<Arc<Webhook>>,
    /// The account's name, if the trustee runs several.
    pub(super) account: Option<String>,
    pub(super) notify_trouble: watch::Sender<Option<String>>,
    pub(super) oversight: Arc<Oversight>,
    pub(super) rules: InForce,
    pub(super) clock: Clock,
    pub(super) mailbox: Mailbox,
    pub(super) engine_status: watch::Receiver<EngineStatus>,
    pub(super) prewarmer: Prewarmer,
    pub(super) verifier: Arc<CachedVerifier>,
    pub(super) chain: Arc<dyn Chain>,
    pub(super) payments: Arc<Payments>,
    pub(super) requests: Arc<VoteRequests>,
    pub(super) messages: broadcast::Sender<MessageReceived>,
    pub(super) next_request: Arc<AtomicU64>,
    pub(super) exporter: Option<Exporter>,
    pub(super) calls: Arc<Calls>,
    pub(super) meter: Arc<Meter>,
    pub(super) alerts: Arc<Alerts>,
    pub(super) beats: Arc<Beats>,
    pub(super) quota: Arc<Quota>,
    pub(super) pace: Pace,
    pub(super) faults: Faults,
}

impl Common {
    /// Builds the driver, without running it.
    pub(super) fn driver(
        &self,
        engine: Engine,
        journal: SharedJournal,
        inbox: mpsc::Receiver<Message>,
        traces: Traces,
        beat: watch::Sender<EngineStatus>,
        shows_values: bool,
    ) -> Driver {
        let ports = Ports {
            disks: self.disks.clone(),
            claims: self.claims.clone(),
            data_dir: self.data_dir.clone(),
            switch: self.storage.switch.clone(),
            prewarmer: self.prewarmer.clone(),
            rules: self.rules.clone(),
            store: self.storage.store.clone(),
            audit: self.storage.audit.clone(),
            audits_first: self.storage.audits_first,
            chain: self.chain.clone(),
            payments: self.payments.clone(),
            keys: self.keys.clone(),
            kept: self.storage.replica.clone(),
            verifier: self.verifier.clone(),
            feed: self.storage.feed.clone(),
            runs: self.assessor.runs.clone(),
            admission: self.network.admission(),
            messages: self.messages.clone(),
            roster: self.network.roster(),
            exporter: self.exporter.clone(),
            meter: self.meter.clone(),
            alerts: self.alerts.clone(),
            quota: self.quota.clone(),
            pace: self.pace.clone(),
            faults: self.faults.clone(),
            shows_values,
            oversight: self.oversight.clone(),
        };
        let channel = (self.mailbox.clone(), inbox);
        Driver::new(engine, journal, self.clock, ports, traces, channel, beat)
    }

    /// What the policy's watchers and callbacks work with.
    pub(super) fn context(&self) -> ProgramContext {
        ProgramContext {
            assessor: self.assessor.clone(),
            next_request: self.next_request.clone(),
            engine_status: self.engine_status.clone(),
            data_dir: self.data_dir.clone(),
            oversight: self.oversight.clone(),
        }
    }

    /// Starts the health monitor and the other watchers, and returns the node's readiness.
    pub(super) fn look_after(
        &self,
        limits: HealthLimits,
        certificates: Arc<Certificates>,
    ) -> watch::Receiver<Readiness> {
        let (look, readiness) = watch::channel(Readiness::default());
        for (_, key) in self.keys.all() {
            tokio::spawn(key.clone().keep_checking());
        }
        tokio::spawn(key_files::watch(
            self.keys.clone(),
            self.data_dir.clone(),
            self.meter.clone(),
            self.alerts.clone(),
        ));
        let recorder = Recorder {
            node: self.assessor.clone(),
            audit: self.storage.audit.clone(),
            engine_status: self.engine_status.clone(),
            trouble: watch::Sender::new(None),
        };
        let monitor = Monitor {
            disks: self.disks.clone(),
            outcomes_trouble: recorder.trouble.subscribe(),
            exporter: self.exporter.clone(),
            account: self.account.clone(),
            claims: self.claims.clone(),
            keys: self.keys.clone(),
            limits,
            streams: self.network.streams(),
            lacks: self.storage.lacks.subscribe(),
            notify_trouble: self.notify_trouble.subscribe(),
            book: self.assessor.book.clone(),
            oversight: self.oversight.clone(),
            beats: self.beats.clone(),
            mailbox: self.mailbox.clone(),
            engine_status: self.engine_status.clone(),
            store: self.storage.store.clone(),
            audit: self.storage.audit.clone(),
            chain: self.chain.clone(),
            payments: self.payments.clone(),
            requests: self.requests.clone(),
            certificates,
            meter: self.meter.clone(),
            alerts: self.alerts.clone(),
            clocks: self.network.clocks(),
            stopping: self.shutdown.stopping(),
        };
        tokio::spawn(monitor.run(look));
        tokio::spawn(recorder.run());
        tokio::spawn(stalls::measure(self.meter.longest_stall.clone()));
        let unexpected = unexpected::Watch {
            rules: self.rules.get(),
            chain: self.chain.clone(),
            store: self.storage.store.clone(),
            mailbox: self.mailbox.clone(),
            engine_status: self.engine_status.clone(),
            alerts: self.alerts.clone(),
        };
        tokio::spawn(unexpected.run());
        let (payments, audit) = (self.payments.clone(), self.storage.audit.clone());
        tokio::spawn(async move { payments.record_transactions(audit.store()).await });
        let (requests, audit) = (self.requests.clone(), self.storage.audit.clone());
        let own = self.node_id.clone();
        let journal = self.assessor.journal.clone();
        let disks = self.disks.clone();
        tokio::spawn(async move { requests.record(own, journal, audit.store(), &disks).await });
        let wanted = Wanted::new(
            self.meter.clone(),
            self.mailbox.clone(),
            &self.rules.get(),
            self.alerts.clone(),
        );
        tokio::spawn(wanted.run());
        tokio::spawn(self.assessor.clone().keep_indexing());
        tokio::spawn(self.network.clocks().keep_reporting(self.mailbox.clone()));
        tokio::spawn(
            self.assessor
                .clone()
                .keep_screening(self.engine_status.clone()),
        );
        if self.rules.get().settlement().attempts().is_some() {
            tokio::spawn(self.destinations.clone().run(self.engine_status.clone()));
            tokio::spawn(self.old_addresses.clone().run(self.engine_status.clone()));
        }
        tokio::spawn(self.forecasts.clone().run(self.engine_status.clone()));
        if self.rules.get().settlement().payments().is_some() {
            let funds = Funds {
                mailbox: self.mailbox.clone(),
                engine_status: self.engine_status.clone(),
                payments: self.payments.clone(),
                assessor: self.assessor.clone(),
            };
            tokio::spawn(funds.run());
        }
        tokio::spawn(
            self.oversight
                .clone()
                .run(self.mailbox.clone(), self.people.clone()),
        );
        tokio::spawn(ask_the_driver(
            self.beats.clone(),
            self.mailbox.clone(),
            limits.every,
        ));
        readiness
    }

    /// Starts the HTTP server for health and metrics, and returns its address.
    pub(super) fn serve_health(
        &self,
        socket: std::net::TcpListener,
        readiness: &watch::Receiver<Readiness>,
        doors: Arc<quorate_tls::Counters>,
    ) -> Result<SocketAddr, StartError> {
        let sampler = Sampler {
            meter: self.meter.clone(),
            mailbox: self.mailbox.clone(),
            engine_status: self.engine_status.clone(),
            feed: self.storage.feed.clone(),
            audit: self.storage.audit.clone(),
            doors,
            tls: self.network.tls(),
            outward: self.network.outward(),
            alerts: self.alerts.clone(),
            spans: self.exporter.clone(),
            turn: tokio::sync::Mutex::default(),
        };
        let server = HealthServer {
            cluster_id: self.rules.get().cluster_id(),
            node_id: self.node_id.clone(),
            readiness: readiness.clone(),
            sampler,
        };
        let started = server.start(socket);
        started.map_err(|e| cannot_listen("the given socket for health", &e))
    }

    /// The streams with other nodes.
    pub(super) fn sessions(&self, limits: &Limits) -> Arc<Sessions> {
        let sessions = Sessions::new(
            self.node_id.clone(),
            self.mailbox.clone(),
            self.prewarmer.clone(),
            self.network.admission(),
            self.meter.clone(),
            limits.frames_per_sec,
            self.shutdown.stopping(),
        );
        let sessions = sessions.with_failures(self.network.peers().dialler.failures.clone());
        Arc::new(sessions.with_roster(self.network.roster()))
    }

    /// Builds the operator service.
    pub(super) fn operators(
        &self,
        readiness: &watch::Receiver<Readiness>,
        addr: SocketAddr,
        health_addr: Option<SocketAddr>,
        log: Option<LogHandle>,
        shares_files: bool,
    ) -> Operators {
        Operators {
            calls: self.calls.clone(),
            own: self.node_id.clone(),
            rules: self.rules.clone(),
            mailbox: self.mailbox.clone(),
            next_request: self.next_request.clone(),
            engine_status: self.engine_status.clone(),
            readiness: readiness.clone(),
            audit: self.storage.audit.clone(),
            tls: self.network.tls(),
            registry: self.network.registry(),
            addr,
            health_addr,
            started_ms: wall_ms(),
            peers: self.network.peers(),
            alerts: self.alerts.clone(),
            clocks: self.network.clocks(),
            switch: self.storage.switch.clone(),
            streams: self.network.streams(),
            shares_files,
            payments: self.payments.clone(),
            forecasts: self.forecasts.clone(),
            old_addresses: self.old_addresses.clone(),
            chain: self.chain.clone(),
            log,
            drain: self.shutdown.request(),
        }
    }

    /// Starts the gRPC server. The returned token is cancelled when the last call has ended.
    pub(super) fn serve(
        &self,
        listener: Listener,
        operators: Operators,
        sessions: Arc<Sessions>,
        limits: &Limits,
        readiness: &watch::Receiver<Readiness>,
        certificates: Arc<Certificates>,
    ) -> CancellationToken {
        let payees = Arc::new(Payees {
            context: self.context(),
            people: self.people.clone(),
            webhook: self.webhook.clone(),
            account: self.account.clone(),
            changed: Default::default(),
            signing: Default::default(),
        });
        // Delays run only while the server accepts a stop.
        let duties = payees.clone().run(self.storage.audit.clone());
        tokio::spawn(self.shutdown.stopping().run_until_cancelled_owned(duties));
        let api = Arc::new(Api {
            calls: self.calls.clone(),
            payees,
            readiness: readiness.clone(),
            destinations: self.destinations.clone(),
            forecasts: self.forecasts.clone(),
            statements: tokio::sync::Semaphore::new(crate::serve::service::MOST_STATEMENTS).into(),
            certificates,
            assessor: self.assessor.clone(),
            people: self.people.clone(),
            history: History::new(SegmentReader::in_dir(&self.data_dir), self.rules.clone()).into(),
            streams: Arc::default(),
            searches: Arc::default(),
            inbox: Arc::default(),
            oversight: self.oversight.clone(),
            audit: self.storage.audit.clone(),
            meter: self.meter.clone(),
            clocks: self.network.clocks(),
            engine_status: self.engine_status.clone(),
            quota: self.quota.clone(),
            stopping: self.shutdown.stopping(),
            ending: self.shutdown.ending(),
            next_request: self.next_request.clone(),
            messages: self.messages.clone(),
            requests: self.requests.clone(),
        });
        tokio::spawn(api.clone().obey_marks(self.data_dir.clone()));
        let mut gate = GateRules::new(
            self.node_id.clone(),
            Cluster {
                name: self.rules.get().cluster_name().to_owned(),
                id: self.rules.get().cluster_id().to_string(),
                must_be_named: self.is_added,
            },
            self.network.admission(),
            limits,
            self.meter.clone(),
            self.clock,
        );
        gate.people = Some(self.people.clone());
        let server = server::serve(
            (listener, self.pace.clone()),
            api,
            operators,
            sessions,
            Arc::new(gate),
            readiness.clone(),
            self.shutdown.stopping(),
        );
        let served = CancellationToken::new();
        let last = served.clone();
        tokio::spawn(async move {
            server.await;
            last.cancel();
        });
        served
    }

    /// Begins to watch the files of certificates and revocation lists.
    pub(super) fn certificates(&self) -> Arc<Certificates> {
        let certificates = Arc::new(Certificates {
            tls: self.network.tls(),
            outward: self.network.outward(),
            registry: self.network.registry(),
            meter: self.meter.clone(),
            engine: self.mailbox.clone().into(),
            rejected: None.into(),
            alerts: self.alerts.clone(),
        });
        tokio::spawn(certificates::watch(certificates.clone(), self.watched()));
        certificates
    }

    /// What a loop needs to send heartbeats and to be frozen by tests.
    pub(super) fn watched(&self) -> (Arc<Beats>, Faults) {
        (self.beats.clone(), self.faults.clone())
    }
}

pub(super) fn cannot_listen(on: &str, error: &std::io::Error) -> StartError {
    StartError::Listen {
        addr: on.to_owned(),
        reason: error.to_string(),
    }
}
