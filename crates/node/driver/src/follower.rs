//! The follower feeds the replicated log to the engine, strictly in order and with the
//! signatures verified in advance.
//!
//! It first replays the segments in this node's journal, and then follows the store. It
//! fetches from peers whatever the store does not provide.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_audit::AuditStore;
use quorate_crypto::CachedVerifier;
use quorate_engine::{Alert, Event};
use quorate_log::{Derived, LogStore, StoreError};
use quorate_node_common::monitoring::alerts::Alerts;
use quorate_node_common::monitoring::health::MissingSegments;
use quorate_node_common::shared::beats::{Beats, Loop};
use quorate_node_common::shared::clock::wall_ms;
use quorate_node_common::shared::disk::Disks;
use quorate_node_common::shared::faults::Faults;
use quorate_node_common::shared::mailbox::{Arrival, Gone, Mailbox, Message};
use quorate_node_common::shared::prewarm::Prewarmer;
use quorate_protocol::segment::Head;
use quorate_protocol::state::{LogState, StoreKind};
use quorate_protocol::wire::BoardEntry;
use quorate_tasks::End;
use tokio::sync::watch;

use crate::peers::clocks::Whereabouts;
use crate::peers::pbft::Streams;
use crate::record::active_store::Switch;
use crate::record::compaction::fetch::{Download, TURN};
use crate::record::compaction::rests::Rests;
use crate::record::feed::RECENT;
use crate::record::journal::{JournalError, SharedJournal};
use crate::record::replica::Replica;
use crate::record::seen::SeenAudit;

/// Entries read and fed together.
const CHUNK: usize = 256;

/// How long to wait for a change notification before polling anyway.
const LOOK_AGAIN: Duration = Duration::from_secs(5);

/// How long to wait after an error.
const PAUSE: Duration = Duration::from_millis(500);

/// How often the alert is repeated while the store withholds segments.
const ALERT_AGAIN: Duration = Duration::from_secs(60);

/// How long a start may take to replay the journal.
const REPLAY_TIME: Duration = Duration::from_secs(3600);

/// How many entries the engine may be ahead of `log.db`. Those entries stay in memory.
const AHEAD: u64 = 2 * RECENT as u64;

/// What a new member of PBFT waits for before it can ask for segments.
const UNCONFIRMED: &str = "too few peers confirm that the rules or the store changed there. Start \
    the nodes of the previous members, or see docs/operate/rules.md#with-pbft";

/// Why the log cannot be fed any more.
#[derive(Debug, thiserror::Error)]
enum Ended {
    #[error(transparent)]
    Gone(#[from] Gone),
    /// A node that cannot use its journal must stop.
    #[error(transparent)]
    Journal(#[from] JournalError),
    #[error("cannot read the replicated log that an earlier version wrote: {0}")]
    Earlier(StoreError),
    #[error("cannot store segments from peers in data_dir: {0}")]
    Download(#[from] std::io::Error),
    #[error("a thread failed: {0}")]
    Thread(#[from] tokio::task::JoinError),
}

/// The follower and the components that it uses.
pub(crate) struct Follower {
    pub(crate) store: Arc<dyn LogStore>,
    pub(crate) switch: Arc<Switch>,
    pub(crate) streams: Streams,
    pub(crate) audit: Arc<SeenAudit>,
    pub(crate) prewarmer: Prewarmer,
    pub(crate) verifier: Arc<CachedVerifier>,
    pub(crate) mailbox: Mailbox,
    pub(crate) journal: SharedJournal,
    pub(crate) kept: Arc<Replica>,
    pub(crate) beats: Arc<Beats>,
    pub(crate) alerts: Arc<Alerts>,
    pub(crate) faults: Faults,
    pub(crate) peers: Whereabouts,
    pub(crate) data_dir: PathBuf,
    pub(crate) disks: Arc<Disks>,
    /// Says what this node waits for from its peers, while it does.
    pub(crate) lacks: watch::Sender<Option<MissingSegments>>,
}

impl Follower {
    /// Feeds until the driver is gone.
    pub(crate) async fn run(self) -> End {
        let ended = match self.feed_kept().await {
            Ok(()) => self.follow().await,
            Err(ended) => Err(ended),
        };
        if let Err(ended) = ended
            && !matches!(ended, Ended::Gone(_))
        {
            // The driver may be gone, too.
            let _ = self.mailbox.send(Message::Fatal(ended.to_string())).await;
        }
        // The driver is gone, or it ends the node with that reason.
        End::Done
    }

    /// Replays what this node has stored: first the entries that an earlier version wrote, then
    /// the segments.
    async fn feed_kept(&self) -> Result<(), Ended> {
        self.beats.waits(Loop::Follower, REPLAY_TIME);
        let snapshot = self
            .mailbox
            .look(|engine, _| (engine.position(), engine.state().revision()));
        let (mut number, mut revision) = match snapshot.await? {
            (0, _) => (1, self.feed_earlier().await?),
            (position, revision) => (position + 1, revision),
        };
        loop {
            let read = self.journal.run(move |journal| journal.segments(number));
            let segments = read.await?;
            if segments.is_empty() {
                break;
            }
            let segments = self.prewarmer.segments(segments).await;
            revision = self.kept(Vec::new(), segments).await?;
            number = self.mailbox.look(|engine, _| engine.position()).await? + 1;
        }
        self.until_room().await;
        // A journal that was restored from a backup has fewer segments. The rest is derived
        // again.
        let kept = self.kept.clone();
        let rest = tokio::task::spawn_blocking(move || kept.give_up_after(revision, wall_ms()));
        rest.await??;
        Ok(self.mailbox.event(Event::Start).await?)
    }

    /// Holds the start back while a disk is full. The node accepts stops meanwhile.
    async fn until_room(&self) {
        while !self.disks.has_room() {
            self.beats.waits(Loop::Follower, REPLAY_TIME);
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Feeds the log of versions before segments, if there was one; gives its last revision.
    async fn feed_earlier(&self) -> Result<u64, Ended> {
        let begins = self.kept.begins()?;
        let (mut revision, mut last) = (0, None);
        while begins.is_none_or(|begins| revision < begins) {
            let left = begins.map_or(CHUNK as u64, |begins| begins - revision);
            let limit = usize::try_from(left).unwrap_or(CHUNK).min(CHUNK);
            let entries = self.kept.read(revision, limit)?;
            if entries.is_empty() {
                break;
            }
            last = entries.last().cloned();
            let entries = self.prewarmer.entries(entries).await;
            revision = self.kept(entries, Vec::new()).await?;
        }
        if begins == Some(revision) {
            return Ok(revision);
        }
        let earlier = Earlier {
            store: self.store.as_ref(),
            audit: self.audit.store(),
            verifier: &self.verifier,
        };
        let mut state = self
            .mailbox
            .look(|engine, _| engine.state().clone())
            .await?;
        loop {
            let entries = match earlier.behind(&state, last.as_ref()).await {
                Err(error) if error.is_passing() => {
                    // Manual: The node cannot yet read the log entries that precede the first
                    // segment. The event gives the reason, and the node tries again.
                    tracing::warn!(%error, "log.waits: cannot read the log of an earlier \
                         version yet, retrying");
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
                entries => entries.map_err(Ended::Earlier)?,
            };
            let Some(next) = entries.last().cloned() else {
                break;
            };
            last = Some(next);
            revision = self.kept(entries, Vec::new()).await?;
            state = self
                .mailbox
                .look(|engine, _| engine.state().clone())
                .await?;
        }
        self.until_room().await;
        let kept = self.kept.clone();
        tokio::task::spawn_blocking(move || kept.begin_after(revision)).await??;
        if revision > 0 {
            // Manual: The node has read the log entries that precede the first segment. The
            // segments continue after this revision.
            tracing::info!(revision, "log.begins: segments continue after this entry");
        }
        Ok(revision)
    }

    /// Feeds stored entries and segments, and returns the last revision that the engine
    /// applied.
    async fn kept(&self, entries: Vec<BoardEntry>, segments: Vec<Vec<u8>>) -> Result<u64, Ended> {
        let event = Event::Kept { entries, segments };
        self.mailbox.event(event).await?;
        let revision = self.mailbox.look(|engine, _| engine.state().revision());
        let revision = revision.await?;
        // `log.db` cannot keep up on a full disk, but people must still find what they want to stop.
        if self.disks.has_room() {
            self.kept.reaches(revision.saturating_sub(AHEAD)).await;
        }
        Ok(revision)
    }

    /// Follows the store as new segments are appended.
    async fn follow(&self) -> Result<(), Ended> {
        let mut next = self.mailbox.look(|engine, _| engine.position()).await? + 1;
        let (mut away, mut fed, mut alerted) = (false, Instant::now(), None);
        loop {
            self.faults.pass(Loop::Follower).await;
            self.beats.moves(Loop::Follower);
            let mut handovers = self.switch.handovers();
            let opened = self.switch.current().await;
            let mut changes = self.store.watch();
            changes.borrow_and_update();
            let read = match opened {
                Ok(_) => self.read(next).await,
                Err(error) => Err(error),
            };
            if read.as_ref().is_ok_and(|segments| !segments.is_empty()) {
                fed = Instant::now();
            } else if fed.elapsed() > PAUSE
                && self.disks.has_room()
                && let Some(head) = self
                    .beyond_the_store(next, read.is_ok(), &mut alerted)
                    .await?
            {
                (next, fed) = (self.download(next, head).await?, Instant::now());
                continue;
            }
            let segments = match read {
                Ok(segments) => segments,
                Err(StoreError::Compacted { first }) => {
                    next = self.fetch(next, first).await?;
                    continue;
                }
                Err(error) => {
                    if !std::mem::replace(&mut away, true) {
                        // Manual: The store of the replicated log does not answer.
                        tracing::warn!(%error, "coordinator.away");
                    }
                    tokio::time::sleep(PAUSE).await;
                    continue;
                }
            };
            if std::mem::take(&mut away) {
                // Manual: The store of the replicated log answers again.
                tracing::info!("coordinator.back");
            }
            self.lacks.send_if_modified(|lacks| lacks.take().is_some());
            let is_end = segments.is_empty();
            if !is_end {
                next = self.feed(next, segments).await?;
            }
            if is_end || *changes.borrow_and_update() == next - 1 {
                self.beats.waits(Loop::Follower, LOOK_AGAIN);
                let changed = tokio::select! {
                    changed = tokio::time::timeout(LOOK_AGAIN, changes.changed()) => changed,
                    _ = handovers.changed() => continue,
                };
                if matches!(changed, Ok(Err(_))) {
                    // The store sends no more notifications, so poll.
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    /// Reads from the store. A node whose answer from etcd is still arriving has not stalled.
    async fn read(&self, from: u64) -> Result<Vec<Vec<u8>>, StoreError> {
        if self.switch.kind() == StoreKind::Etcd {
            self.beats
                .waits(Loop::Follower, quorate_log::etcd::LONGEST_ANSWER);
        }
        let read = self.store.read(from).await;
        self.beats.moves(Loop::Follower);
        read
    }

    /// Called when the store returned nothing from `next` on. Returns a later head that peers
    /// hold, if there is one. Then either the log has moved to another store, or the store
    /// `answers` but withholds segments.
    async fn beyond_the_store(
        &self,
        next: u64,
        answers: bool,
        alerted: &mut Option<Instant>,
    ) -> Result<Option<Head>, Ended> {
        let bases = self.streams.bases();
        let moved = self.switch.vouched(&bases, &self.streams.rules());
        if let Some(base) = moved.filter(|base| base.number >= next) {
            return Ok(Some(base));
        }
        let is_pbft = self.switch.kind() == StoreKind::Pbft;
        if is_pbft
            && !answers
            && let Some(base) = bases.iter().max().filter(|base| base.number >= next)
        {
            self.show(MissingSegments {
                awaits_confirmation: true,
                ..MissingSegments::new(next, base.number, UNCONFIRMED)
            });
        }
        // PBFT's replica may be behind, and catches up by itself.
        if !answers || is_pbft {
            return Ok(None);
        }
        let theirs = self.mailbox.look(|engine, _| engine.head_of_others());
        let Some(head) = theirs.await? else {
            return Ok(None);
        };
        // Read again, because by now an honest store has everything that the peers read from it.
        if !self.read(next).await.is_ok_and(|it| it.is_empty()) {
            return Ok(None);
        }
        if alerted.is_none_or(|at| at.elapsed() > ALERT_AGAIN) {
            *alerted = Some(Instant::now());
            let detail = format!(
                "the store does not return segment {next}, although peers hold the log up to \
                 segment {}: this node fetches the missing segments from its peers",
                head.number
            );
            self.alerts.engine(&Alert::StoreRollback { detail });
        }
        Ok(Some(head))
    }

    /// Feeds segments from a number on; gives the number that the engine wants then.
    async fn feed(&self, from: u64, segments: Vec<Vec<u8>>) -> Result<u64, Ended> {
        self.beats.moves(Loop::Follower);
        let mut arrival = Arrival::now();
        arrival.together = segments.len();
        let segments = self.prewarmer.segments(segments).await;
        arrival.checked = Instant::now();
        let primary = self.switch.primary();
        let fed = self.mailbox.ask(|fed| Message::Segments {
            from,
            segments,
            primary,
            arrival,
            fed,
        });
        let engine_status = fed.await?;
        self.kept
            .reaches(engine_status.revision.saturating_sub(AHEAD))
            .await;
        Ok(engine_status.position + 1)
    }

    /// Fetches and feeds the segments before the store's `first` one, if peers provide them.
    /// Returns the number of the next segment that the engine needs.
    async fn fetch(&self, next: u64, first: u64) -> Result<u64, Ended> {
        let begins = self.read(first).await.unwrap_or_default();
        let before = begins.first().and_then(|segment| Head::before(segment));
        let Some(before) = before.filter(|head| head.number == first - 1) else {
            self.tell(
                next,
                first - 1,
                &format!(
                    "the store's first segment, {first}, cannot be read; if this lasts, delete \
                     that segment from the store"
                ),
            );
            tokio::time::sleep(PAUSE).await;
            return Ok(next);
        };
        self.download(next, before).await
    }

    fn tell(&self, first: u64, last: u64, how: &str) {
        self.show(MissingSegments::new(first, last, how));
    }

    fn show(&self, missing: MissingSegments) {
        let detail = missing.detail.clone();
        if self.lacks.send_replace(Some(missing)).is_none() {
            // Manual: This node is missing segments that the store does not provide, so it requests
            // them from its peers. `/ready` shows the progress.
            tracing::warn!(detail, "log.fetching: /ready shows the progress");
        }
    }

    /// Fetches and feeds the segments from `next` up to the head `before`.
    async fn download(&self, mut next: u64, before: Head) -> Result<u64, Ended> {
        let tell = move |how: String| self.tell(next, before.number, &how);
        // The reason why the last attempt failed stays visible during this one.
        let shown = self.lacks.borrow().clone();
        if shown.is_none_or(|missing| missing.awaits_confirmation) {
            tell("the node is asking its peers for them".to_owned());
        }
        let mut download = Download::new(&self.data_dir, next, before)?;
        let all = download.left();
        let mut rests = Rests::default();
        while download.left() > 0 {
            let left = download.left();
            for peer in [self.peers.all(), self.streams.own_words()].concat() {
                let began = std::time::Instant::now();
                if rests.is_resting(&peer.to_string(), began) {
                    continue;
                }
                let fetched = download.end();
                self.beats.waits(Loop::Follower, TURN);
                match download.ask(&self.peers.dialler, &peer).await {
                    Ok(()) => break,
                    Err(why) => tell(format!(
                        "{} still have to be fetched from peers; {peer}: {why}",
                        download.left()
                    )),
                }
                rests.note(
                    peer.to_string(),
                    began,
                    std::time::Instant::now(),
                    download.end() - fetched,
                );
            }
            if download.left() == left {
                // The fast peers have failed, so the slow ones are needed.
                rests = Rests::default();
            }
            tokio::time::sleep(PAUSE).await;
            if download.left() == all {
                // The store may have been repaired in the meantime.
                return Ok(next);
            }
        }
        if next == 1
            && download.begins() != self.mailbox.look(|engine, _| engine.state().head()).await?
        {
            tell(
                "they continue the log of an earlier version, which this node does not have. \
                 Move data_dir aside, and start this node on a new one that holds only a copy of \
                 another node's log.db. The node will not vote during its quarantine, because it \
                 has lost its sign guard"
                    .to_owned(),
            );
            tokio::time::sleep(LOOK_AGAIN).await;
            return Ok(next);
        }
        while let Some(mut segments) = download.pop()? {
            tell(format!(
                "the node has fetched them and is reading segment {next}"
            ));
            // The engine pauses wherever the log has moved to another store or PBFT instance.
            while !segments.is_empty() {
                let from = next;
                next = self.feed(from, segments.clone()).await?;
                segments.drain(..(next - from) as usize);
            }
        }
        // Manual: The node has fetched missing segments from its peers. The event gives their
        // number.
        tracing::info!(segments = all, "log.fetched");
        Ok(next)
    }
}

/// The places other than the node's own copy that may hold the log of versions before
/// segments.
pub struct Earlier<'a> {
    /// The store of the replicated log.
    pub store: &'a dyn LogStore,
    /// The audit store.
    pub audit: &'a dyn AuditStore,
    /// Verifies the signatures of what is read.
    pub verifier: &'a CachedVerifier,
}

impl Earlier<'_> {
    /// Returns some entries after `last`, or none at the end. Entries that have left etcd are
    /// read from the audit record, if it has them.
    pub async fn behind(
        &self,
        state: &LogState,
        last: Option<&BoardEntry>,
    ) -> Result<Vec<BoardEntry>, StoreError> {
        let derived = Derived {
            state,
            last,
            verifier: self.verifier,
        };
        let left = match self.store.earlier(derived).await {
            Err(StoreError::Left(left)) => left,
            entries => return entries,
        };
        let limit = u32::try_from(CHUNK).unwrap_or(u32::MAX);
        let recorded = self.audit.log(state.revision(), limit).await;
        let mut recorded = recorded.map_err(|error| StoreError::Unavailable(error.to_string()))?;
        recorded.retain(|entry| entry.revision <= left);
        match recorded.is_empty() {
            true => Err(StoreError::Left(left)),
            false => Ok(recorded),
        }
    }
}
