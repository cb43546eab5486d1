//! Stores the replicated log on the members' own nodes, using PBFT.
//!
//! This module adds files and a thread to the pure `quorate_pbft` replica. The caller provides the
//! network streams, and decides where one PBFT instance ends and the next begins.

mod instance;
mod links;
mod wal;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant, UNIX_EPOCH};

use async_trait::async_trait;
use parking_lot::Mutex;
use prost::Message as _;
use quorate_engine::Written;
use quorate_pbft::{Config, MAX_MEMBERS, Notice, Query};
use quorate_protocol::segment::{Head, MAX_SEGMENT_LEN};
use quorate_protocol::wire::{BoardEntry, PbftFrame, PbftStatus, Segment};
use quorate_protocol::{Domain, NodeId, Rules, Verifier};
use quorate_sqlite::failed_writes;
use tokio::sync::{oneshot, watch};

use crate::{Derived, LogStore, StoreError};
use instance::{Input, Instance, Ports, patient};
pub use links::{Outbox, Process};
pub use quorate_pbft::Role;
use wal::Reader;

/// The most bytes in a frame.
pub const MAX_FRAME: usize = MAX_SEGMENT_LEN;

/// How long a quorum is waited for before its lack is an error.
const PATIENCE: Duration = Duration::from_secs(1);

/// A callback that runs on the replica's thread after each step. It receives an empty status when
/// the replica has stopped.
pub type Observer = Arc<dyn Fn(&[Notice], &PbftStatus) + Send + Sync>;

/// Signs with the node key. It may block for some seconds, and returns `None` while the key is
/// unavailable.
pub type Signer = Arc<dyn Fn(Domain, &[u8]) -> Option<Vec<u8>> + Send + Sync>;

/// Says whether the disk has room. While it has none, the replica waits instead of writing.
pub type HasRoom = Arc<dyn Fn() -> bool + Send + Sync>;

/// The identity and settings of this member.
pub struct Options {
    /// The directory in which each instance gets a subdirectory.
    pub dir: PathBuf,
    /// The member.
    pub own: NodeId,
    /// Its node key.
    pub signer: Signer,
    /// Checks the others' signatures.
    pub verifier: Arc<dyn Verifier>,
    /// How long a batch may wait before the primary is replaced.
    pub view_timeout_ms: u64,
    /// For metrics.
    pub observer: Observer,
    /// Is asked before every write.
    pub has_room: HasRoom,
}

/// One member's part in PBFT. It runs at most one instance, and serves the segments that earlier
/// instances ordered.
pub struct Pbft {
    options: Options,
    ports: Ports,
    instance: Mutex<Option<Arc<Instance>>>,
    /// The segment after which the current instance or store took over the log.
    base: Mutex<Option<Head>>,
    /// The earlier instance that was last asked for.
    earlier: Mutex<Option<Arc<Reader>>>,
    retired: AtomicBool,
}

fn failed(dir: &Path, error: &io::Error) -> StoreError {
    StoreError::Unavailable(format!("{}: {error}", dir.display()))
}

/// The base that a frame names.
pub fn base_of(frame: &PbftFrame) -> Option<Head> {
    Some(Head {
        number: frame.base_number,
        digest: frame.base[..].try_into().ok()?,
    })
}

impl Pbft {
    /// Does nothing yet.
    pub fn new(options: Options) -> Self {
        let ports = Ports {
            links: Arc::default(),
            heads: watch::Sender::new(0),
            observer: options.observer.clone(),
            has_room: options.has_room.clone(),
        };
        Self {
            options,
            ports,
            instance: Mutex::default(),
            base: Mutex::default(),
            earlier: Mutex::default(),
            retired: AtomicBool::default(),
        }
    }

    /// Returns the identity and settings of this member.
    pub fn options(&self) -> &Options {
        &self.options
    }

    fn dir(&self, base: Head) -> PathBuf {
        self.options
            .dir
            .join(format!("{}-{}", base.number, hex::encode(base.digest)))
    }

    /// Starts an instance that orders the segments after `base`. A [`Role::Learner`] without
    /// files of that instance starts nothing. Blocks.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] names the file that cannot be used.
    pub fn enter(&self, rules: &Arc<Rules>, base: Head, role: Role) -> Result<(), StoreError> {
        self.leave(Some(base));
        let (dir, options) = (self.dir(base), &self.options);
        if role == Role::Learner && !dir.exists() {
            return Ok(());
        }
        let own = rules.members().position(|it| it.node_id == options.own);
        let Some(own) = own.filter(|_| rules.epoch() > 1 || rules.total() <= MAX_MEMBERS) else {
            return Err(StoreError::Unavailable(format!(
                "PBFT requires that this node is a member, and supports at most {MAX_MEMBERS} \
                 members"
            )));
        };
        let mut challenge = [0; 32];
        getrandom::fill(&mut challenge)
            .map_err(|error| StoreError::Unavailable(error.to_string()))?;
        let stopping = Arc::<AtomicBool>::default();
        let config = Config {
            rules: rules.clone(),
            base,
            own,
            signer: patient(options.signer.clone(), stopping.clone()),
            verifier: options.verifier.clone(),
            view_timeout_ms: options.view_timeout_ms,
            challenge,
            started_ms: UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64,
        };
        // Hold the lock, so that replies to the replica's first messages find the instance.
        let mut instance = self.instance.lock();
        if self.retired.load(Ordering::SeqCst) {
            return Ok(());
        }
        *instance = Some(
            Instance::start(&dir, config, role, self.ports.clone(), stopping)
                .inspect_err(|error| {
                    if failed_writes::is_disk_failure(error) {
                        failed_writes::note_file(&dir, error);
                    }
                })
                .map_err(|error| failed(&dir, &error))?
                .into(),
        );
        Ok(())
    }

    /// Stops the current instance. Another instance or store continues the log after `base`.
    /// Blocks.
    pub fn leave(&self, base: Option<Head>) {
        // Stop it without the lock first. It may wait for a task that signs, and a task that waits
        // for the lock would keep that one from running.
        if let Ok(instance) = self.instance() {
            instance.stop();
        }
        let mut instance = self.instance.lock();
        if let Some(instance) = instance.take() {
            instance.stop();
            (self.ports.observer)(&[], &PbftStatus::default());
        }
        (*self.base.lock(), *self.earlier.lock()) = (base, None);
    }

    /// Takes part in no instance again. Blocks.
    pub fn retire(&self) {
        self.retired.store(true, Ordering::SeqCst);
        self.leave(None);
    }

    fn instance(&self) -> Result<Arc<Instance>, StoreError> {
        let why =
            || {
                StoreError::Unavailable(match self.retired.load(Ordering::SeqCst) {
                    true => "PBFT: stopped, because another process is signing for this member"
                        .to_owned(),
                    false => "this node is not taking part in PBFT at the current end of its log"
                        .to_owned(),
                })
            };
        self.instance.lock().clone().ok_or_else(why)
    }

    /// The instance, while a quorum votes and it is up to date.
    async fn current(&self) -> Result<Arc<Instance>, StoreError> {
        let instance = self.instance()?;
        let mut shown = instance.shown.clone();
        let is_current = tokio::time::timeout(PATIENCE, shown.wait_for(|it| it.is_current))
            .await
            .is_ok_and(|it| it.is_ok());
        match is_current {
            true => Ok(instance),
            false => Err(StoreError::Unavailable(format!(
                "PBFT: {}",
                shown.borrow().status.summary
            ))),
        }
    }

    /// How the replica is, if one runs.
    pub fn status(&self) -> Option<PbftStatus> {
        let instance = self.instance().ok()?;
        let shown = instance.shown.borrow();
        let mut times = Vec::from(shown.finality_ms.clone());
        times.sort_unstable();
        let [finality_p50_ms, finality_p99_ms] =
            [50, 99].map(|it| times.get(times.len() * it / 100).copied().unwrap_or(0));
        Some(PbftStatus {
            finality_p50_ms,
            finality_p99_ms,
            ..shown.status.clone()
        })
    }

    /// The primary of the current view, if a replica runs.
    pub fn primary(&self) -> Option<NodeId> {
        NodeId::new(&self.instance().ok()?.shown.borrow().status.primary).ok()
    }

    /// Tells the replica which members are banned. A banned member never leads a view.
    pub fn set_banned(&self, banned: &[NodeId]) {
        if let Ok(instance) = self.instance() {
            instance.tell(Input::Banned(
                banned.iter().filter_map(|it| instance.place(it)).collect(),
            ));
        }
    }

    /// Signs encoded `LogMessages`, and gives the number of their segment when they have one.
    ///
    /// # Errors
    /// [`StoreError::Unavailable`] says what the replica waits for.
    pub async fn order(&self, messages: Vec<u8>) -> Result<u64, StoreError> {
        self.submit(|answer| Input::Messages(messages, answer))
            .await
    }

    async fn submit(
        &self,
        input: impl FnOnce(oneshot::Sender<u64>) -> Input,
    ) -> Result<u64, StoreError> {
        let (answer, answered) = oneshot::channel();
        self.current().await?.tell(input(answer));
        answered.await.map_err(|_| {
            StoreError::Unavailable(
                "PBFT: too many batches are waiting, or the rules or the store have just changed"
                    .to_owned(),
            )
        })
    }

    /// A stream to a process of another member has come up.
    pub fn connect(&self, peer: &NodeId, process: Process) -> Outbox {
        let outbox = self.ports.links.add(peer, process);
        if let Ok(instance) = self.instance()
            && let Some(member) = instance.place(peer)
        {
            instance.tell(Input::Connected(member));
        }
        outbox
    }

    /// Whether a stream to a node stands.
    pub fn is_connected(&self, peer: &NodeId) -> bool {
        self.ports.links.has(peer)
    }

    /// Returns a frame without a message, which only announces the current base.
    pub fn heartbeat(&self) -> PbftFrame {
        self.base
            .lock()
            .map(|base| links::frame(base, None))
            .unwrap_or_default()
    }

    /// Reports further bytes of a peer's frame that is taking long to arrive.
    pub fn arriving(&self, peer: &NodeId, bytes: u64) {
        if let Ok(instance) = self.instance()
            && let Some(member) = instance.place(peer)
        {
            instance.tell(Input::Arriving(member, bytes));
        }
    }

    /// Handles a frame from a peer. Waits while too many of that peer's messages are unprocessed.
    pub async fn receive(&self, peer: &NodeId, frame: PbftFrame) {
        let (Some(base), Some(message)) = (base_of(&frame), links::message_in(frame)) else {
            return;
        };
        let Some(instance) = self.instance().ok().filter(|it| it.base == base) else {
            if let Some(query) = Query::of(&message, false)
                && let Some(reader) = self.archive(base)
            {
                self.serve(peer, base, reader, query).await;
            }
            return;
        };
        let Some(member) = instance.place(peer) else {
            return;
        };
        if let Some(query) = Query::of(&message, true) {
            self.serve(peer, base, instance.reader.clone(), query).await;
        }
        // Even a small message costs a signature check. The minimum charge limits a malicious
        // member to 64 messages in the inbox.
        let len = message.encoded_len().clamp(MAX_FRAME / 32, MAX_FRAME);
        if let Ok(room) = instance.room[member]
            .clone()
            .acquire_many_owned(len as u32)
            .await
        {
            instance.tell(Input::Message(member, message.into(), room));
        }
    }

    fn archive(&self, base: Head) -> Option<Arc<Reader>> {
        let dir = Some(self.dir(base)).filter(|dir| dir.exists())?;
        let mut earlier = self.earlier.lock();
        earlier.take_if(|it| it.dir != dir);
        Some(
            earlier
                .get_or_insert_with(|| Reader::new(dir).into())
                .clone(),
        )
    }

    async fn serve(&self, peer: &NodeId, base: Head, reader: Arc<Reader>, query: Query) {
        let fetch = query.fetch.clone();
        let began = Instant::now();
        match blocking(reader, move |reader| reader.serve(&fetch)).await {
            Ok(messages) => messages
                .into_iter()
                .map(|served| query.answer(served))
                .for_each(|it| self.ports.links.send(std::slice::from_ref(peer), base, it)),
            // Manual: A peer asked for data that it is missing, and this node could not read the
            // data from `data_dir/pbft`.
            Err(error) => tracing::warn!(%error, %peer, "pbft.not_served"),
        }
        // A peer that keeps requesting whole files gets at most half of a thread's time.
        if began.elapsed() > Duration::from_millis(10) {
            tokio::time::sleep(began.elapsed()).await;
        }
    }
}

async fn blocking<T: Send + 'static>(
    reader: Arc<Reader>,
    read: impl FnOnce(&Reader) -> io::Result<T> + Send + 'static,
) -> Result<T, StoreError> {
    let read = tokio::task::spawn_blocking(move || {
        read(&reader).map_err(|error| failed(&reader.dir, &error))
    });
    read.await.unwrap_or(Err(StoreError::Closed))
}

#[async_trait]
impl LogStore for Pbft {
    async fn append(&self, _number: u64, segment: Vec<u8>) -> Result<Written, StoreError> {
        for batch in Segment::decode(&*segment).unwrap_or_default().batches {
            self.submit(|answer| Input::Batch(batch.into(), answer))
                .await?;
        }
        Ok(Written::Here)
    }

    async fn put_back(&self, _: u64, _: Vec<Vec<u8>>) -> Result<(), StoreError> {
        Err(StoreError::ReadOnly(
            "segments cannot be restored into PBFT, which accepts a segment only from a quorum"
                .to_owned(),
        ))
    }

    /// Does nothing. Members need the commit certificates to catch up, and these are stored nowhere
    /// else.
    async fn compact(&self, _first: u64) -> Result<(), StoreError> {
        Ok(())
    }

    async fn read(&self, from: u64) -> Result<Vec<Vec<u8>>, StoreError> {
        let instance = self.instance()?;
        let (first, last) = (instance.base.number + 1, instance.reader.proven());
        match from {
            _ if from < first => Err(StoreError::Compacted { first }),
            _ if from > last => Ok(Vec::new()),
            // This segment has just been written, so reading it does not wait for the disk.
            _ if from == last => {
                let reader = &instance.reader;
                reader.segments(from).map_err(|it| failed(&reader.dir, &it))
            }
            _ => blocking(instance.reader.clone(), move |reader| reader.segments(from)).await,
        }
    }

    async fn last(&self) -> Result<u64, StoreError> {
        let instance = self.current().await?;
        let (proven, shown) = (instance.reader.proven(), instance.shown.borrow());
        match (
            proven.max(shown.status.number + shown.status.lag),
            instance.held,
        ) {
            (last, held) if last < held => Err(StoreError::Unavailable(format!(
                "PBFT ends at segment {last}, but this node holds the log up to segment {held}: \
                 to move an existing log to PBFT, use `cluster move` (see \
                 docs/operate/stores.md#move-a-cluster); after lost disks, read \
                 docs/recover/data.md before you set pbft.restart_at"
            ))),
            (last, _) => Ok(last),
        }
    }

    fn watch(&self) -> watch::Receiver<u64> {
        self.ports.heads.subscribe()
    }

    async fn earlier(&self, _: Derived<'_>) -> Result<Vec<BoardEntry>, StoreError> {
        Ok(Vec::new())
    }

    fn backend(&self) -> &'static str {
        "pbft"
    }
}
