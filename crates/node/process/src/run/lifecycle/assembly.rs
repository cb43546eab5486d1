//! Creates the parts of a running node from the bottom up, and connects them.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use quorate_audit::{AuditError, AuditStore};
use quorate_engine::{Config, Engine, JournalContents, PROTOCOL_MIN, PROTOCOL_VERSION, Setup};
use quorate_node_api::Quota;
use quorate_node_api::Servers;
use quorate_node_common::config::AccountsSection;
use quorate_node_common::context::NodeContext;
use quorate_node_common::monitoring::alerts::Alerts;
use quorate_node_common::monitoring::metrics::Meter;
use quorate_node_common::monitoring::metrics::stores::Timed;
use quorate_node_common::monitoring::payments::PaymentReports;
use quorate_node_common::monitoring::traces::{Calls, Rows, Settings, Traces};
use quorate_node_common::shared::beats::Beats;
use quorate_node_common::shared::clock::Clock;
use quorate_node_common::shared::disk::Disks;
use quorate_node_common::shared::mailbox::{EngineStatus, Mailbox};
use quorate_node_common::shared::network::Distant;
use quorate_node_common::shared::pace::Pace;
use quorate_node_common::shared::rules::InForce;
use quorate_node_driver::driver::{Driver, DriverParts};
use quorate_node_driver::network::{Network, NetworkParts};
use quorate_node_driver::peers::certificates::trust;
use quorate_node_driver::record::claims::Claims;
use quorate_node_driver::record::feed::Feed;
use quorate_node_driver::record::held_files::{HeldFiles, Places};
use quorate_node_driver::record::journal::{Journal, JournalError, SharedJournal, VetoReader};
use quorate_node_driver::record::replica::Replica;
use quorate_node_driver::record::runs::Runs;
use quorate_node_driver::record::seen::SeenAudit;
use quorate_node_driver::storage::Storage;
use quorate_node_payments::people::People;
use quorate_node_payments::services::{ServiceParts, Services};
use quorate_protocol::state::LogState;
use tokio::sync::{broadcast, watch};
use tokio_util::sync::CancellationToken;

use super::handle::Running;
use super::pbft;
use super::shutdown::Shutdown;
use super::threads::Life;
use crate::run::parts::{Parts, StartError};
use crate::run::stores::create_local_dir;

/// Direct messages that a watcher may be behind before it misses some.
const MESSAGES: usize = 64;

/// Puts a node together on its own threads.
pub(super) async fn assemble(
    mut parts: Parts,
    state: LogState,
    journal: Journal,
    replica: Arc<Replica>,
    life: Life,
) -> Result<Running, StartError> {
    let meter = Arc::new(Meter::new(&parts.node_id, state.rules()));
    let disks = Arc::new(disks_of(&parts)?);
    let (switch, pbft) = pbft::switch(&parts, &meter, &disks, journal.durable()?.generation);
    parts.store = Distant::over(switch.clone(), parts.faults.network.as_ref());
    meter.resume(&state);
    measure(&mut parts, &meter);

    let shutdown = Shutdown::default();
    let (mailbox, inbox) = Mailbox::new();
    let engine_status = watch::Sender::new(EngineStatus::default());
    let node = context(
        &mut parts,
        meter,
        disks,
        mailbox,
        &engine_status,
        &shutdown,
        &life,
    );

    let held_files = held_files(&parts);
    let config = engine_config(&parts);
    let verifier = parts.verifier.clone();
    let network_parts = NetworkParts {
        tls: parts.tls.clone(),
        outward: parts.outward.clone(),
        advertised: parts.advertised(),
        bootstrap: parts.peers,
        frames_per_sec: parts.limits.frames_per_sec,
        verifier: parts.verifier,
        switch: switch.clone(),
        pbft,
    };
    let network = Network::start(&node, network_parts);
    let listener = network
        .listen(parts.listener)
        .map_err(|error| cannot_listen("the given socket", &error))?;
    let doors = listener.counters();

    let journal = SharedJournal::new(journal);
    let accounts = parts.accounts.as_ref();
    let shared_dir = accounts.map_or(&node.data_dir, |accounts| &accounts.claims_dir);
    let storage = Storage {
        audit: look_at(parts.audit, &journal, &node.alerts).await?,
        claims: open_claims(parts.accounts.clone(), &node.rules, &journal).await?,
        journal,
        store: parts.store,
        switch,
        feed: Arc::new(Feed::new(parts.rules.cluster_id(), replica.clone())),
        replica,
        runs: Runs::new(shared_dir).into(),
        requests: Arc::default(),
        audits_first: parts.audits_first,
        lacks: watch::Sender::new(None),
    };

    let unreadable = |reason| StartError::ReadOnly {
        path: shared_dir.join(quorate_files::PEOPLE),
        reason,
    };
    let (people, passkeys) =
        People::open(&node, shared_dir, parts.pages_url.clone()).map_err(unreadable)?;
    let contents = storage.journal.run(journal_contents).await?;
    let service_parts = ServiceParts {
        address_book: parts.address_book,
        policy: parts.policy,
        people,
        pages_url: parts.pages_url,
        webhook: parts.webhook,
        starts: quorate_chain::StartChecks::of(parts.provider),
        signs_votes: parts.keys.vote.is_some(),
    };
    let (services, loaded_policy) = Services::start(&node, &storage, service_parts).await?;

    let vetoes = Arc::new(VetoReader::open(&node.data_dir)?);
    let engine = Engine::new(Setup {
        config,
        verifier,
        state,
        journal: contents,
        vetoes: vetoes.clone(),
        loaded_policy,
        trust: trust(&parts.tls),
        passkeys,
        claims: storage.claims.clone().map(|claims| claims as _),
    });
    let known = Vec::from_iter(engine.addresses().map(|(member, _)| member.clone()));
    let forget_others = move |journal: &mut Journal| journal.keep_addresses_of(&known);
    storage.journal.run(forget_others).await?;

    let spans = SpanBuilders {
        node: node.clone(),
        settings: parts.telemetry.traces(),
    };
    let servers = Servers {
        node: &node,
        storage: &storage,
        network: &network,
        services: &services,
        keys: parts.keys.conditions(),
        limits: parts.limits,
        health_limits: parts.health_limits,
        quota: Arc::new(Quota::new(parts.limits.unstarted_per_client)),
        pace: Pace::default(),
        messages: broadcast::Sender::new(MESSAGES),
        calls: Arc::new(spans.calls()),
        log: parts.log,
        drain: shutdown.request(),
        shares_files: parts.storage.embedded_dir != parts.data_dir,
        is_added: accounts.is_some_and(AccountsSection::is_added),
    };
    let driver_parts = DriverParts {
        engine,
        vetoes,
        held_files,
        inbox,
        engine_status,
        keys: parts.keys,
        chain: parts.chain,
        traces: spans.traces(),
        listeners: vec![servers.quota.clone(), services.oversight.clone()],
        messages: servers.messages.clone(),
        pace: servers.pace.clone(),
        shows_values: parts.telemetry.trace_values,
    };
    let driver = Driver::new(&node, &storage, &network, driver_parts);
    storage.start_tasks(&node, &network, move || spans.rows());
    let drained = CancellationToken::new();
    life.start(driver, drained.clone());
    let serving = servers
        .start(listener, parts.health)
        .map_err(|error| cannot_listen("the given sockets", &error))?;
    network.connect(&node);

    Ok(Running {
        addr: serving.addr,
        readiness: serving.readiness,
        health_addr: serving.health_addr,
        served: serving.served,
        mailbox: node.mailbox,
        engine_status: node.engine_status,
        exporter: node.exporter,
        meter: node.meter,
        registry: network.certificates.registry.clone(),
        certificates: network.certificates,
        doors,
        feed: storage.feed,
        kept: storage.replica,
        shutdown,
        draining: tokio::sync::Mutex::new(false),
        drained,
    })
}

fn engine_config(parts: &Parts) -> Config {
    let advertises = parts.advertised();
    if advertises.is_none() {
        // Manual: The node has no address to announce to its peers. Set `node.advertise_addr`.
        tracing::warn!(
            "network.not_advertised: set node.advertise_addr, so that peers learn this node's \
             address"
        );
    }
    let (least, greatest) = parts.speaks.unwrap_or((PROTOCOL_MIN, PROTOCOL_VERSION));
    Config {
        node_id: parts.node_id.clone(),
        rules: parts.rules.clone(),
        signs_votes: parts.keys.vote.is_some(),
        submits: parts.submits,
        account_name: parts
            .accounts
            .as_ref()
            .map(|accounts| accounts.name.clone()),
        advertises,
        speaks: least..=greatest,
    }
}

fn journal_contents(journal: &mut Journal) -> Result<JournalContents, JournalError> {
    Ok(JournalContents {
        durable: journal.durable()?,
        approvals: journal.approvals()?.into_iter().collect(),
        addresses: journal.addresses()?,
        policy: journal.policy_records()?,
    })
}

fn context(
    parts: &mut Parts,
    meter: Arc<Meter>,
    disks: Arc<Disks>,
    mailbox: Mailbox,
    engine_status: &watch::Sender<EngineStatus>,
    shutdown: &Shutdown,
    life: &Life,
) -> NodeContext {
    let clock = Clock::start(parts.faults.clock_ahead_ms);
    let alerts = Arc::new(Alerts::new(
        meter.clone(),
        parts.node_id.clone(),
        &parts.rules,
        parts
            .accounts
            .as_ref()
            .map(|accounts| accounts.name.clone()),
        parts.telemetry.alert_webhook.take(),
    ));
    let reports = PaymentReports::new(
        parts.chain.clone(),
        meter.clone(),
        (clock, &parts.rules),
        parts.explorer_url.take(),
    );
    NodeContext {
        node_id: parts.node_id.clone(),
        account_name: parts
            .accounts
            .as_ref()
            .map(|accounts| accounts.name.clone()),
        data_dir: parts.data_dir.clone(),
        rules: InForce::new(parts.rules.clone()),
        clock,
        mailbox,
        engine_status: engine_status.subscribe(),
        next_request: Arc::new(AtomicU64::new(1)),
        disks,
        chain: parts.chain.clone(),
        reports: Arc::new(reports),
        meter,
        alerts,
        exporter: parts.telemetry.exporter(&parts.node_id, &parts.rules),
        beats: Arc::new(Beats::new(parts.health_limits.silence)),
        supervisor: life.threads.supervisor.clone(),
        faults: parts.faults.clone(),
        stopping: shutdown.stopping(),
        ending: shutdown.ending(),
    }
}

/// Creates what builds the spans of the driver, the projector and the servers.
struct SpanBuilders {
    node: NodeContext,
    /// It is `None` if traces are off.
    settings: Option<Settings>,
}

impl SpanBuilders {
    fn traces(&self) -> Traces {
        let node = &self.node;
        Traces::new(
            node.node_id.clone(),
            node.rules.get(),
            node.meter.clone(),
            self.settings,
            rand::random(),
        )
    }

    fn rows(&self) -> Rows {
        let node = &self.node;
        let output = self.settings.zip(node.exporter.clone());
        Rows::new(
            &node.node_id,
            node.rules.get().cluster_id(),
            node.meter.clone(),
            output,
            rand::random(),
        )
    }

    fn calls(&self) -> Calls {
        let node = &self.node;
        let output = self.settings.zip(node.exporter.clone());
        Calls::new(
            &node.node_id,
            node.rules.get().cluster_id(),
            output,
            rand::random(),
        )
    }
}

fn cannot_listen(on: &str, error: &std::io::Error) -> StartError {
    StartError::Listen {
        addr: on.to_owned(),
        reason: error.to_string(),
    }
}

/// Creates the directory that the trustee's accounts share, and finds the disks of all stores.
fn disks_of(parts: &Parts) -> Result<Disks, StartError> {
    let mut dirs = vec![&parts.data_dir, &parts.storage.embedded_dir];
    if let Some(accounts) = &parts.accounts {
        create_local_dir(&accounts.claims_dir)?;
        dirs.push(&accounts.claims_dir);
    }
    Ok(Disks::of(dirs.into_iter(), parts.faults.free_bytes.clone()))
}

fn held_files(parts: &Parts) -> HeldFiles {
    let accounts = parts.accounts.as_ref();
    let places = Places {
        data_dir: &parts.data_dir,
        shared_dir: accounts.map_or(&parts.data_dir, |accounts| &accounts.claims_dir),
        embedded_dir: &parts.storage.embedded_dir,
        has_claims: accounts.is_some(),
        has_audit_file: parts.storage.postgres_url.is_none(),
        has_ledger: parts.chain.kind() == "ledger",
    };
    HeldFiles::new(&places, parts.store.backend())
}

async fn open_claims(
    section: Option<AccountsSection>,
    rules: &InForce,
    journal: &SharedJournal,
) -> Result<Option<Arc<Claims>>, StartError> {
    let Some(section) = section else {
        return Ok(None);
    };
    let approved = journal.run(|it| it.approvals()).await?;
    let (approved, path) = (
        Vec::from_iter(approved.into_iter().map(|it| it.0)),
        section.claims_dir.clone(),
    );
    let claims = Claims::open(section, rules.clone(), &approved);
    let reason = |error| format!("the claims in accounts.claims_dir cannot be opened: {error}");
    claims
        .map(|it| Some(Arc::new(it)))
        .map_err(|it| StartError::ReadOnly {
            path,
            reason: reason(it),
        })
}

/// Checks the audit store once, to fail early on errors that waiting cannot fix. If the
/// store is only unavailable, the node still starts and accepts votes.
async fn look_at(
    audit: Arc<dyn AuditStore>,
    journal: &SharedJournal,
    alerts: &Arc<Alerts>,
) -> Result<Arc<SeenAudit>, StartError> {
    let backend = audit.backend();
    let audit = SeenAudit::new(audit, journal.clone(), alerts.clone())?;
    match audit.cursor().await {
        // Manual: The node opened the audit store. `cursor` is the revision that the audit record
        // has reached.
        Ok(cursor) => tracing::debug!(backend, cursor, "audit.opened"),
        Err(AuditError::Unavailable(why)) => {
            tracing::warn!(%why, "audit.away: votes are still accepted, and submissions to the \
                 development ledger wait");
        }
        Err(error) => return Err(error.into()),
    }
    Ok(Arc::new(audit))
}

/// Wraps the stores so that their latency is measured, and sets the node's info metric.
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
