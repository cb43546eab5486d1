//! Creates the components of a running node in order, connects them and spawns their tasks.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use quorate_audit::{AuditError, AuditStore};
use quorate_engine::Engine;
use quorate_telemetry::StageSink;
use tokio::sync::{broadcast, watch};
use tokio_util::sync::CancellationToken;

use super::common::{Common, cannot_listen};
use super::handle::Running;
use super::network::Network;
use super::pbft;
use super::shutdown::Shutdown;
use super::storage::Storage;
use super::threads::Life;
use crate::config::AccountsSection;
use crate::monitoring::alerts::Alerts;
use crate::monitoring::metrics::Meter;
use crate::monitoring::metrics::stores::Timed;
use crate::monitoring::payments::Payments;
use crate::monitoring::traces::{Calls, Rows, Traces};
use crate::payments::Assessor;
use crate::payments::book::AddressBook;
use crate::payments::destinations::Destinations;
use crate::payments::forecast::Forecasts;
use crate::payments::notifier::Notifier;
use crate::payments::old_addresses::OldAddresses;
use crate::peers::certificates::trust;
use crate::people::People;
use crate::people::challenges::Challenges;
use crate::people::store::{PEOPLE_FILE, Store};
use crate::policy::loader::PolicyLoader;
use crate::policy::oversight::Oversight;
use crate::record::claims::{Claims, Sources};
use crate::record::feed::Feed;
use crate::record::journal::{Journal, SharedJournal, VetoReader};
use crate::record::replica::Replica;
use crate::record::reserve::Reserve;
use crate::record::runs::Runs;
use crate::record::seen::SeenAudit;
use crate::run::parts::{Parts, StartError};
use crate::run::stores::create_local_dir;
use crate::serve::service::Quota;
use crate::shared::beats::Beats;
use crate::shared::clock::Clock;
use crate::shared::disk::Disks;
use crate::shared::mailbox::{EngineStatus, Mailbox};
use crate::shared::network::Distant;
use crate::shared::prewarm::Prewarmer;
use crate::shared::rules::InForce;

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
    let meter = Arc::new(Meter::new(&parts.node_id, engine.state().rules()));
    let disks = Arc::new(disks_of(&parts)?);
    let (switch, pbft) = pbft::switch(&parts, &meter, &disks, journal.durable()?.generation);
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
    let shutdown = Shutdown::default();
    let network = Network::start(&parts, &in_force, clock, &switch, pbft, &shutdown);
    let listener = network
        .listen(parts.listener)
        .map_err(|e| cannot_listen("the given socket", &e))?;
    let doors = listener.counters();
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
    let calls = Calls::new(
        &parts.node_id,
        rules.cluster_id(),
        parts.telemetry.traces().zip(exporter.clone()),
        rand::random(),
    );
    let (beat, engine_status) = watch::channel(EngineStatus::default());
    let payments = Arc::new(Payments::new(
        parts.chain.clone(),
        meter.clone(),
        alerts.clone(),
        (clock, &rules),
        parts.explorer_url,
    ));
    let shares_files = parts.storage.embedded_dir != parts.data_dir;
    let oversight = Arc::new(Oversight {
        path: parts.policy.path.clone(),
        meter: meter.clone(),
        alerts: alerts.clone(),
        record: Arc::default(),
        notices: Default::default(),
        has_channel: parts.webhook.is_some(),
        state: Default::default(),
    });
    let feed = Arc::new(Feed::new(rules.cluster_id(), kept.clone()));
    let storage = Storage {
        store: parts.store,
        switch,
        audit,
        feed,
        replica: kept,
        audits_first: parts.audits_first,
        lacks: watch::Sender::new(None),
    };
    let is_added = parts
        .accounts
        .as_ref()
        .is_some_and(AccountsSection::is_added);
    let claims = open_claims(parts.accounts.clone(), &in_force, &journal).await?;
    let accounts = parts.accounts.as_ref();
    let (store, passkeys) = open_people(
        accounts.map_or(&parts.data_dir, |it| &it.claims_dir),
        &parts.data_dir,
    )?;
    let people = Arc::new(People {
        store,
        challenges: Challenges::new(rules.cluster_id().to_string(), parts.node_id.to_string()),
        url: parts.pages_url.clone(),
        engine: (mailbox.clone(), passkeys.clone()).into(),
    });
    if accounts.is_some() {
        tokio::spawn(people.clone().follow());
    }
    let assessor = Arc::new(Assessor {
        disks: disks.clone(),
        own: parts.node_id.clone(),
        account_name: accounts.map(|accounts| accounts.name.clone()),
        rules: in_force.clone(),
        clock,
        mailbox: mailbox.clone(),
        book: Arc::new(AddressBook::new(
            parts.address_book,
            quorate_chains::payment_format(Some(&rules)),
            journal.run(|it| it.payees()).await?,
        )),
        claims: claims.clone(),
        runs: Runs::new(accounts.map_or(&parts.data_dir, |it| &it.claims_dir)).into(),
        journal: journal.clone(),
        feed: storage.feed.clone(),
        kept: storage.replica.clone(),
        payments: payments.clone(),
        recent: Default::default(),
        index: Default::default(),
        blocks: Default::default(),
    });
    assessor
        .book
        .follow(journal.run(|it| it.proposals()).await?);
    let common = Common {
        webhook: parts.webhook.map(Arc::new),
        account: accounts.map(|it| it.name.clone()),
        forecasts: Forecasts::new(assessor.clone(), storage.switch.clone()).into(),
        old_addresses: OldAddresses::open(assessor.clone(), &parts.data_dir).into(),
        destinations: Destinations {
            assessor: assessor.clone(),
            provider: parts.provider,
        },
        claims,
        people,
        is_added,
        node_id: parts.node_id,
        keys: parts.keys,
        network,
        storage,
        shutdown,
        data_dir: parts.data_dir,
        disks,
        assessor,
        notify_trouble: watch::Sender::new(None),
        rules: in_force.clone(),
        clock,
        mailbox,
        engine_status,
        prewarmer: Prewarmer::new(in_force.clone(), parts.verifier.clone()),
        verifier: parts.verifier,
        payments,
        requests: oversight.record.clone(),
        oversight,
        chain: parts.chain,
        messages: broadcast::Sender::new(MESSAGES),
        next_request: Arc::new(AtomicU64::new(1)),
        exporter,
        calls: Arc::new(calls),
        meter,
        alerts,
        beats: Arc::new(Beats::new(parts.health_limits.silence)),
        quota: Arc::new(Quota::new(parts.limits.unstarted_per_client)),
        pace: Default::default(),
        faults: parts.faults,
    };
    if let Some(webhook) = common.webhook.clone() {
        let notifier = Notifier {
            webhook,
            pages: parts
                .pages_url
                .map(|it| it.of_account(accounts.map(|it| &*it.name))),
            notices: common.oversight.notices.clone(),
            node: common.assessor.clone(),
            signs_votes: common.keys.vote.is_some(),
            data_dir: common.data_dir.clone(),
            engine_status: common.engine_status.clone(),
            trouble: common.notify_trouble.clone(),
            old_ids_until: 0,
        };
        tokio::spawn(notifier.run());
    }
    if let Some(claims) = common.claims.clone() {
        tokio::spawn(claims.follow(Sources {
            own: common.node_id.clone(),
            journal: journal.clone(),
            feed: common.storage.feed.clone(),
            engine_status: common.engine_status.clone(),
        }));
    }
    let records = journal.run(|journal| journal.policy_records()).await?;
    let loaded_policy = PolicyLoader::start(parts.policy, journal.clone(), common.context()).await;
    let pays_on_public_chain = {
        let chain = engine.state().rules().settlement();
        chain.is_observed() && !chain.is_immediate()
    };
    let needs_policy = !matches!(loaded_policy.policy, Ok(None));
    let engine = engine
        .pausing_after_loss(pays_on_public_chain || needs_policy)
        .governed(loaded_policy, records)
        .checking_funds()
        .screening()
        .comparing_clocks()
        .reading_vetoes(Arc::new(VetoReader::open(&common.data_dir)?))
        .claiming(common.claims.clone().map(|it| it as _))
        .trusting(trust(&parts.tls), passkeys);
    let engine = match common.faults.skips_destinations {
        true => engine,
        false => engine.verifying_destinations().trying_rules(),
    };
    let driver = common.driver(
        engine,
        journal.clone(),
        inbox,
        traces,
        beat,
        parts.telemetry.trace_values,
    );
    tokio::spawn(Reserve::take(common.data_dir.clone()).keep());
    let drained = CancellationToken::new();
    tokio::spawn(life.run(driver, drained.clone()));
    let certificates = common.certificates();
    let readiness = common.look_after(parts.health_limits, certificates.clone());
    let health_addr = match parts.health {
        None => None,
        Some(socket) => Some(common.serve_health(socket, &readiness, doors.clone())?),
    };
    let sessions = common.sessions(&parts.limits);
    let operators = common.operators(&readiness, addr, health_addr, parts.log, shares_files);
    let served = common.serve(
        listener,
        operators,
        sessions.clone(),
        &parts.limits,
        &readiness,
        certificates.clone(),
    );
    common.storage.follow(&common, journal, rows);
    common.network.dial(sessions);
    tokio::spawn(in_force.copy_to(common.data_dir.clone()));

    Ok(Running {
        addr,
        mailbox: common.mailbox,
        engine_status: common.engine_status,
        exporter: common.exporter,
        meter: common.meter,
        readiness,
        health_addr,
        certificates,
        doors,
        registry: common.network.registry(),
        feed: common.storage.feed.clone(),
        kept: common.storage.replica.clone(),
        shutdown: common.shutdown,
        draining: tokio::sync::Mutex::new(false),
        drained,
        served,
    })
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

/// Opens the trustee's people, and returns the numbers of their active passkeys.
fn open_people(dir: &Path, data_dir: &Path) -> Result<(Store, BTreeSet<u64>), StartError> {
    let open = || {
        let store = Store::open(dir, data_dir)?;
        let active = store
            .active()
            .map_err(|it| tonic::Status::from(it).message().to_owned())?;
        Ok((store, active))
    };
    open().map_err(|reason: String| StartError::ReadOnly {
        path: dir.join(PEOPLE_FILE),
        reason,
    })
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
