//! Checks a node's audit store against the replicated log and against the chain. The log is
//! not trusted either: it is replayed from the genesis, and every entry is verified.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use quorate_audit::verify::{Report, verify};
use quorate_audit::{AuditStore, Lineage, VerifyError};
use quorate_chain::Chain;
use quorate_crypto::CachedVerifier;
use quorate_log::{LogStore, StoreError};
use quorate_node_common::config::Config;
use quorate_node_common::monitoring::health::ahead_of;
use quorate_node_common::shared::clock::wall_ms;
use quorate_node_driver::follower::Earlier;
use quorate_node_driver::record::journal::{Journal, Reached, SegmentReader};
use quorate_node_driver::record::replica::ReplicaCopy;
use quorate_protocol::ballot::{Ballot, is_final};
use quorate_protocol::state::{LogState, RETENTION_MS};
use quorate_protocol::wire::{BoardEntry, Reservation};
use quorate_protocol::{Rules, log};

use crate::offline::reconcile::Reserved;
use crate::offline::reconcile::chain::compare;
use crate::run::chains::look_at_chain;
use crate::run::parts::StartError;
use crate::run::rules::pinned_rules;
use crate::run::stores::{Purpose, open_audit, open_stores};

/// Entries read at once.
const CHUNK: usize = 512;

/// Entries that are kept when they were asked for: they may be once more.
const KEPT: u64 = 4_096;

/// Why the record cannot be compared.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// The stores cannot be opened.
    #[error(transparent)]
    Open(#[from] StartError),
    /// They cannot be read, or do not belong together.
    #[error(transparent)]
    Verify(#[from] VerifyError),
}

/// How often the comparison is repeated while the log keeps growing and the chain does not
/// match.
const PASSES: usize = 20;

/// The result of comparing the audit record with the log and the chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checked {
    /// The record and the log.
    pub report: Report,
    /// The comparison of the log with the chain. `None` if this machine has no access to the
    /// chain.
    pub chain: Option<ChainCheck>,
}

/// What the chain shows for what was reserved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainCheck {
    /// For each reservation.
    pub reserved: Vec<Reserved>,
    /// What no reservation explains.
    pub unexplained: Option<String>,
}

impl ChainCheck {
    /// Whether the chain shows what the log says.
    pub fn fits(&self) -> bool {
        self.unexplained.is_none() && self.reserved.iter().all(|reserved| reserved.fits)
    }
}

/// Compares the audit store with the log, and the log with the chain. It changes nothing,
/// and nodes may be running.
///
/// # Errors
/// [`CheckError`] if the comparison cannot be made.
pub async fn check_record(config: Config) -> Result<Checked, CheckError> {
    let opened = blocking(move || {
        let (genesis, lineage) = rules_of(&config)?;
        let (store, audit, _) = open_stores(&config, &genesis, lineage.clone(), Purpose::Look)?;
        // Opening a ledger that is not there would make it.
        let file = config.chain.provider(&genesis).embedded_file();
        let is_there = file.is_none_or(|it| config.storage.embedded_dir.join(it).exists());
        let chain = is_there.then(|| look_at_chain(&config, &genesis));
        let chain = chain.transpose()?;
        let dir = &config.node.data_dir;
        let log = Log::new(genesis, store, audit.clone(), Arc::default(), dir);
        Ok((log, audit, lineage, chain))
    });
    let (mut log, audit, lineage, chain) = opened.await?;
    let before_segments = log.before_segments().await.map_err(VerifyError::Log)?;
    let report = verify(audit.as_ref(), &lineage, before_segments, async |after| {
        log.read(after).await
    });
    let report = report.await?;
    let chain = match chain {
        Some(chain) => Some(check_chain(chain.as_ref(), &mut log, &report).await?),
        None => None,
    };
    Ok(Checked { report, chain })
}

/// Compares every reservation with the chain. The chain may be ahead of the part of the log
/// that was read, in which case more is read and the comparison is repeated.
async fn check_chain(
    chain: &dyn Chain,
    log: &mut Log,
    report: &Report,
) -> Result<ChainCheck, CheckError> {
    let mut passes = 0;
    let mut head = log.read_all().await.map_err(VerifyError::from)?;
    loop {
        passes += 1;
        let collected = report.submissions.iter().filter_map(|row| {
            let reservation = Reservation {
                account: row.account.clone()?,
                nonce: row.nonce?,
                payload: row.payload.clone()?,
            };
            let state = log.state.collected(&row.tx_id)?;
            Some((row.tx_id.clone(), state, reservation))
        });
        let (reserved, unexplained) = compare(chain, &log.state, collected.collect()).await;
        let check = ChainCheck {
            reserved,
            unexplained,
        };
        let before = head;
        head = log.read_all().await.map_err(VerifyError::from)?;
        if check.fits() || head == before || passes == PASSES {
            return Ok(check);
        }
    }
}

/// Counts the ballots that are due to leave the log's state at `now_ms` (milliseconds since
/// the Unix epoch). The log removes them by itself. Nodes may be running.
///
/// # Errors
/// [`CheckError`] if the log cannot be read.
pub async fn collectable(config: Config, now_ms: u64) -> Result<usize, CheckError> {
    let mut log = blocking(move || Log::open(&config)).await?;
    log.read_all().await.map_err(VerifyError::from)?;
    let is_due = |ballot: &&Ballot| {
        is_final(ballot.state)
            && ballot.is_proven()
            && ballot.roll_called
            && ballot.since_ms.saturating_add(RETENTION_MS) <= now_ms
    };
    Ok(log.state.ballots().filter(is_due).count())
}

/// How far this node has seen the audit store reach; none without a journal. It may be
/// running.
///
/// # Errors
/// [`StartError`] when its journal cannot be read.
pub async fn last_seen(config: &Config) -> Result<Option<Reached>, StartError> {
    let data_dir = config.node.data_dir.clone();
    blocking(move || Ok(Journal::audit_seen_in(&data_dir)?)).await
}

/// Opens the audit store of a node's configuration, to write into it too if one `writes`;
/// nodes may be running.
///
/// # Errors
/// [`StartError`].
pub async fn open_record(config: Config, writes: bool) -> Result<Arc<dyn AuditStore>, StartError> {
    blocking(move || {
        let (_, lineage) = rules_of(&config)?;
        Ok(open_audit(&config.storage, lineage, writes)?)
    })
    .await
}

/// The status of the log's store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLook {
    /// "embedded", "etcd".
    pub backend: &'static str,
    /// The log's head.
    pub head: u64,
    /// How far its time is ahead of this machine's clock, and until when, if it is.
    pub ahead: Option<String>,
    /// What is wrong with members of it, each in one sentence.
    pub trouble: Vec<String>,
}

/// Reports where the log ends and how the members of its store are. Nodes may be running.
///
/// # Errors
/// [`StartError`] if the store cannot be read.
pub async fn look_at_log(config: Config) -> Result<LogLook, StartError> {
    let mut log = blocking(move || Log::open(&config)).await?;
    let members = log.store.members().await.into_iter();
    let trouble = members.filter_map(|m| Some(format!("{}: {}", m.endpoint, m.trouble?)));
    let trouble = trouble.collect();
    log.store.last().await?;
    let head = log.read_all().await;
    let head = head
        .map_err(|why| StoreError::Unavailable(format!("cannot read the replicated log: {why}")))?;
    let (state, now_ms) = (&log.state, wall_ms());
    let until_ms = state.time_ms();
    let ahead = until_ms > now_ms + state.rules().clock_skew_ms();
    Ok(LogLook {
        backend: log.store.backend(),
        head,
        ahead: ahead.then(|| ahead_of(until_ms, now_ms)),
        trouble,
    })
}

pub(crate) async fn blocking<T: Send + 'static>(
    open: impl FnOnce() -> Result<T, StartError> + Send + 'static,
) -> Result<T, StartError> {
    let opened = tokio::task::spawn_blocking(open).await;
    opened.unwrap_or_else(|error| Err(StartError::Runtime(error.to_string())))
}

/// The genesis, and the rules documents from it on.
pub(crate) fn rules_of(config: &Config) -> Result<(Arc<Rules>, Lineage), StartError> {
    let rules = pinned_rules(config)?;
    Ok((rules.first().clone(), rules.into()))
}

/// Why the log could not be derived any further.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplayError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error("entry {revision}: {why}")]
    Entry { revision: u64, why: String },
}

impl From<ReplayError> for StartError {
    fn from(error: ReplayError) -> Self {
        Self::Log(match error {
            ReplayError::Store(unavailable @ StoreError::Unavailable(_)) => unavailable,
            other => StoreError::Unavailable(other.to_string()),
        })
    }
}

impl From<ReplayError> for VerifyError {
    fn from(error: ReplayError) -> Self {
        Self::Log(error.to_string())
    }
}

/// The log as this program derives it, from its beginning on.
pub(crate) struct Log {
    genesis: Arc<Rules>,
    store: Arc<dyn LogStore>,
    audit: Arc<dyn AuditStore>,
    verifier: Arc<CachedVerifier>,
    copy: ReplicaCopy,
    replica: SegmentReader,
    pub(super) state: LogState,
    /// After which entry the segments go on; none while that is not known.
    begins: Option<u64>,
    /// The last entries that were derived: those that were not asked for yet, and some before.
    entries: VecDeque<BoardEntry>,
    /// Of the entries that earlier versions kept.
    digest: [u8; 32],
}

impl Log {
    /// Opens the configured stores read-only. This blocks.
    fn open(config: &Config) -> Result<Self, StartError> {
        let (genesis, lineage) = rules_of(config)?;
        let (store, audit, _) = open_stores(config, &genesis, lineage, Purpose::Look)?;
        let dir = &config.node.data_dir;
        Ok(Self::new(genesis, store, audit, Arc::default(), dir))
    }

    pub(crate) fn new(
        genesis: Arc<Rules>,
        store: Arc<dyn LogStore>,
        audit: Arc<dyn AuditStore>,
        verifier: Arc<CachedVerifier>,
        data_dir: &Path,
    ) -> Self {
        Self {
            state: LogState::new(genesis.clone()),
            digest: log::first(genesis.cluster_id()),
            genesis,
            store,
            audit,
            verifier,
            copy: ReplicaCopy::in_dir(data_dir),
            replica: SegmentReader::in_dir(data_dir),
            begins: None,
            entries: VecDeque::new(),
        }
    }

    pub(crate) fn state(&self) -> &LogState {
        &self.state
    }

    /// Derives what earlier versions have kept.
    pub(crate) async fn read_earlier(&mut self) -> Result<(), String> {
        while self.begins != Some(self.state.revision()) {
            self.go_on().await.map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// The revision after which the segments continue.
    pub(crate) async fn before_segments(&mut self) -> Result<u64, String> {
        loop {
            if let Some(revision) = self.begins {
                return Ok(revision);
            }
            self.skip_on().await.map_err(|error| error.to_string())?;
        }
    }

    /// Some entries after a revision; none at the log's end.
    pub(crate) async fn read(&mut self, after: u64) -> Result<Vec<BoardEntry>, String> {
        let oldest = self.state.revision() - self.entries.len() as u64;
        if after < oldest {
            // It was asked for before: from the beginning once more.
            self.state = LogState::new(self.genesis.clone());
            self.digest = log::first(self.genesis.cluster_id());
            self.begins = None;
            self.entries.clear();
        }
        while self.state.revision() <= after {
            if !self.go_on().await.map_err(|error| error.to_string())? {
                return Ok(Vec::new());
            }
            while self
                .entries
                .front()
                .is_some_and(|e| e.revision + KEPT <= after)
            {
                self.entries.pop_front();
            }
        }
        let next = self.entries.iter().filter(|entry| entry.revision > after);
        Ok(next.take(CHUNK).cloned().collect())
    }

    /// Derives the log to its end, and gives its last revision.
    pub(crate) async fn read_all(&mut self) -> Result<u64, ReplayError> {
        while self.skip_on().await? {}
        Ok(self.state.revision())
    }

    /// Derives more of the log without keeping its older entries. Returns false at its end.
    pub(crate) async fn skip_on(&mut self) -> Result<bool, ReplayError> {
        let spare = self.entries.len().saturating_sub(KEPT as usize);
        self.entries.drain(..spare);
        self.go_on().await
    }

    /// Derives more of the log; false at its end.
    async fn go_on(&mut self) -> Result<bool, ReplayError> {
        if self.state.head().number == 0 && self.begins != Some(self.state.revision()) {
            let entries = self.earlier().await?;
            if entries.is_empty() {
                self.begins = Some(self.state.revision());
            }
            for entry in entries {
                let revision = entry.revision;
                self.digest = log::next(&self.digest, &entry);
                let entry = self.state.replay(entry, self.verifier.as_ref());
                let entry = entry.map_err(|error| ReplayError::Entry {
                    revision,
                    why: error.to_string(),
                })?;
                self.entries.push_back(entry);
                self.state.goes_on_behind(&self.digest);
            }
            return Ok(true);
        }
        let segments = self.segments(self.state.head().number + 1).await?;
        for segment in &segments {
            let applied = self.state.apply_segment(segment, self.verifier.as_ref());
            self.audit.lineage().learn(self.state.rules());
            self.entries.extend(applied.entries);
            if self.state.custody().base == self.state.head() {
                break;
            }
        }
        Ok(!segments.is_empty())
    }

    /// The store's segments from a number on; where they have left it, this node's own.
    pub(crate) async fn segments(&self, from: u64) -> Result<Vec<Vec<u8>>, StoreError> {
        if self
            .state
            .custody()
            .store
            .is_some_and(|it| it.name() != self.store.backend())
        {
            return self.replica.read(from).await;
        }
        let first = match self.store.read(from).await {
            Err(StoreError::Compacted { first }) => first,
            read => return read,
        };
        let why = match self.replica.first_of(from..=first - 1).await {
            Ok(own) if !own.is_empty() => return Ok(own),
            Ok(_) => "the node's own copy ends before that segment".to_owned(),
            Err(error) => error.to_string(),
        };
        Err(StoreError::Unavailable(format!(
            "segment {from} was compacted in the store and cannot be read from this node's \
             data_dir ({why}): start the node, which fetches the segment from its peers"
        )))
    }

    /// Some entries of the log of versions before segments; none at its end.
    async fn earlier(&self) -> Result<Vec<BoardEntry>, StoreError> {
        let revision = self.state.revision();
        let begins = self.copy.begins().await?;
        let left = begins.map_or(CHUNK as u64, |begins| begins.saturating_sub(revision));
        let limit = usize::try_from(left).unwrap_or(CHUNK).min(CHUNK);
        let own = self.copy.entries(revision, limit).await?;
        if !own.is_empty() || begins == Some(revision) {
            return Ok(own);
        }
        let earlier = Earlier {
            store: self.store.as_ref(),
            audit: self.audit.as_ref(),
            verifier: &self.verifier,
        };
        earlier.behind(&self.state, self.entries.back()).await
    }
}
