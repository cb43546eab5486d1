//! Routes every call to the store that holds the replicated log now.
//!
//! The configuration names the first store. The log itself says when it moves to another store,
//! or to PBFT among other members, and this module then opens and seeds the new one.

use std::sync::Arc;

use quorate_engine::{Engine, Written};
use quorate_log::{Derived, LogStore, MemberStatus, Pbft, StoreError};
use quorate_node_common::config::StorageSection;
use quorate_pbft::{Past, Role};
use quorate_protocol::segment::Head;
use quorate_protocol::state::{Custody, StoreKind};
use quorate_protocol::wire::BoardEntry;
use quorate_protocol::{NodeId, Rules};
use tokio::sync::{Mutex, watch};

use crate::record::first_start;
use crate::record::journal::SegmentReader;

/// The engine's state at the log's last handover, or at the node's start.
#[derive(Clone)]
struct Told {
    custody: Custody,
    /// The log has reached `pbft.restart_at`, so a new PBFT committee begins there.
    restarts: bool,
    rules: Arc<Rules>,
    /// This node's part in PBFT, if PBFT holds the log.
    role: Option<Role>,
}

/// Opens a store of a cluster with this genesis. Blocks.
type Opener = fn(StorageSection, StoreKind, &Arc<Rules>) -> Result<Arc<dyn LogStore>, String>;

/// A [`LogStore`] that hands each call to the store in charge.
pub struct Switch {
    storage: StorageSection,
    configured: Arc<dyn LogStore>,
    pbft: Arc<Pbft>,
    own: SegmentReader,
    past: parking_lot::Mutex<Past>,
    opener: Opener,
    told: watch::Sender<Option<Told>>,
    banned: watch::Sender<Vec<NodeId>>,
    store: watch::Sender<Arc<dyn LogStore>>,
    /// What that store was opened for.
    opened: Mutex<Option<(Custody, bool)>>,
}

fn away(why: impl ToString) -> StoreError {
    StoreError::Unavailable(why.to_string())
}

impl Switch {
    /// Begins with the configured store, and opens another one when the log moves there.
    pub fn new(
        storage: StorageSection,
        configured: Arc<dyn LogStore>,
        pbft: Arc<Pbft>,
        own: SegmentReader,
        past: Past,
        opener: Opener,
    ) -> Self {
        let store = watch::Sender::new(configured.clone());
        let (told, banned, opened) = Default::default();
        Self {
            storage,
            configured,
            pbft,
            own,
            past: past.into(),
            opener,
            told,
            banned,
            store,
            opened,
        }
    }

    /// Learns of handovers and bans. The driver calls this before it carries out any effect.
    pub(crate) fn follow(&self, engine: &Engine, latest: &Rules) {
        let (state, position) = (engine.state(), engine.position());
        let (custody, rules) = (state.custody(), state.rules());
        let restarts = self
            .storage
            .pbft
            .restart_at
            .is_some_and(|at| custody.base.number < at && at <= position);
        let is_news = self
            .told
            .borrow()
            .as_ref()
            .is_none_or(|it| (it.custody, it.restarts) != (custody, restarts));
        let past = self.past(engine);
        if is_news && engine.has_replayed() {
            // A restart gives up whatever followed, including later epochs.
            let latest = if restarts { rules } else { latest };
            let in_log = state.member(engine.node_id()).map_or(0, |it| it.generation);
            // With `restart_at`, the operator states that this instance is new.
            let base = custody.base.number;
            let is_new = restarts || self.storage.pbft.restart_at == Some(base);
            let may_have_voted = !is_new && past.may_have_voted(base, in_log);
            self.told.send_replace(Some(Told {
                custody,
                restarts,
                rules: rules.clone(),
                role: Role::of(engine.is_member(), position, rules, latest, may_have_voted),
            }));
        }
        let banned: Vec<_> = rules
            .members()
            .map(|it| &it.node_id)
            .filter(|it| state.is_banned(it))
            .cloned()
            .collect();
        if *self.banned.borrow() != banned {
            self.banned.send_replace(banned);
            self.pbft.set_banned(&self.banned.borrow());
        }
    }

    /// Writes a missing first-start record as soon as the node is in service on PBFT.
    fn past(&self, engine: &Engine) -> Past {
        let mut past = self.past.lock();
        let store = engine.state().custody().store;
        if store.unwrap_or_else(|| self.kind()) == StoreKind::Pbft
            && engine.is_in_service()
            && past.booted(engine.position())
            && let Err(error) = first_start::write(&self.pbft.options().dir, engine.position())
        {
            // Manual: The node could not write its [first-start
            // record](docs/recover/data.md#lost-pbft-votes), and tries again at its next start.
            tracing::warn!(%error, "pbft.not_recorded: the node tries again at its next start");
        }
        *past
    }

    /// Stops voting in PBFT because another process runs with this member's keys. Votes of both
    /// processes would get the member convicted.
    pub(crate) fn retire(&self) {
        self.pbft.retire();
    }

    /// The primary, while PBFT orders the log.
    pub(crate) fn primary(&self) -> Option<NodeId> {
        self.pbft.primary()
    }

    /// The kind of store in charge.
    pub fn kind(&self) -> StoreKind {
        self.told
            .borrow()
            .as_ref()
            .map_or(self.storage.coordinator, |told| self.kind_for(told))
    }

    fn kind_for(&self, told: &Told) -> StoreKind {
        match told.restarts {
            true => StoreKind::Pbft,
            false => told.custody.store.unwrap_or(self.storage.coordinator),
        }
    }

    /// Whether the other members' nodes are, or may be, where the log is.
    pub(crate) fn needs_peers(&self) -> bool {
        [self.kind(), self.storage.coordinator].contains(&StoreKind::Pbft)
    }

    /// The latest handover of the log that peers or this node's operator vouch for.
    pub(crate) fn vouched(&self, bases: &[Head], rules: &Rules) -> Option<Head> {
        quorate_pbft::vouched_handover(bases, rules, self.storage.pbft.restart_at)
    }

    /// The store in charge, opened. A node with a full disk uses no store, because the segments would
    /// take the space that its journal keeps for stops.
    pub(crate) async fn current(&self) -> Result<Arc<dyn LogStore>, StoreError> {
        if !(self.pbft.options().has_room)() {
            return Err(StoreError::Full);
        }
        let mut opened = self.opened.lock().await;
        let told = self.told.borrow().clone();
        if let Some(told) = told.filter(|it| *opened != Some((it.custody, it.restarts))) {
            self.store.send_replace(self.hand_over(&told).await?);
            *opened = Some((told.custody, told.restarts));
        }
        Ok(self.store.borrow().clone())
    }

    /// Is marked as changed when the log changes hands.
    pub(crate) fn handovers(&self) -> watch::Receiver<impl Sized + use<>> {
        self.told.subscribe()
    }

    async fn hand_over(&self, told: &Told) -> Result<Arc<dyn LogStore>, StoreError> {
        let (kind, mut base) = (self.kind_for(told), told.custody.base);
        if let Some(number) = self.storage.pbft.restart_at.filter(|_| told.restarts) {
            let own = self.own.last_of(number..=number).await.map_err(away)?;
            let before = Head {
                number: number - 1,
                digest: own.previous.try_into().unwrap_or_default(),
            };
            base = own
                .segments
                .iter()
                .fold(before, |head, segment| head.next(segment));
        }
        let store: Arc<dyn LogStore> = if let (StoreKind::Pbft, Some(role)) = (kind, told.role) {
            // In place, for a caller that gives up must not leave this half done.
            tokio::task::block_in_place(|| self.pbft.enter(&told.rules, base, role))?;
            self.pbft.set_banned(&self.banned.borrow());
            self.pbft.clone()
        } else {
            self.pbft.leave(Some(base));
            self.open(kind, &told.rules).await?
        };
        if kind != StoreKind::Pbft && told.custody.store.is_some() {
            self.seed(store.as_ref(), base.number).await?;
        }
        if kind != self.storage.coordinator {
            // Manual: The replicated log has moved to another store than the one that
            // `storage.coordinator` names. Update that setting before you remove the old store.
            tracing::warn!(coordinator = %kind, "log.moved: set storage.coordinator to the new store before you shut the old store down");
        }
        Ok(store)
    }

    /// Opens a store that the log may move to.
    pub async fn open(
        &self,
        kind: StoreKind,
        rules: &Arc<Rules>,
    ) -> Result<Arc<dyn LogStore>, StoreError> {
        let (open, storage, genesis) = (self.opener, self.storage.clone(), rules.first().clone());
        match kind {
            StoreKind::Pbft => Ok(self.pbft.clone()),
            _ if kind == storage.coordinator => Ok(self.configured.clone()),
            _ => tokio::task::spawn_blocking(move || open(storage, kind, &genesis))
                .await
                .map_err(away)?
                .map_err(away),
        }
    }

    /// Makes a store begin with the segment that moved the log there.
    async fn seed(&self, store: &dyn LogStore, number: u64) -> Result<(), StoreError> {
        let own = self.own.first_of(number..=number).await.map_err(away)?;
        let there = match store.read(number).await {
            Err(StoreError::Compacted { .. }) => return Ok(()),
            there => there?,
        };
        if there.first() != own.first() {
            store.put_back(number, own).await?;
        }
        store.compact(number).await
    }
}

#[tonic::async_trait]
impl LogStore for Switch {
    async fn append(&self, number: u64, segment: Vec<u8>) -> Result<Written, StoreError> {
        let store = self.current().await?;
        let is_over = || {
            self.told
                .borrow()
                .as_ref()
                .is_some_and(|it| number <= it.custody.base.number)
        };
        // PBFT must not order a batch from before the handover, and the handover is not an outage.
        match store.backend() == StoreKind::Pbft.name() {
            true if is_over() => Ok(Written::Taken),
            true => store
                .append(number, segment)
                .await
                .or_else(|error| is_over().then_some(Written::Taken).ok_or(error)),
            false => store.append(number, segment).await,
        }
    }

    async fn put_back(&self, from: u64, segments: Vec<Vec<u8>>) -> Result<(), StoreError> {
        self.current().await?.put_back(from, segments).await
    }

    async fn compact(&self, first: u64) -> Result<(), StoreError> {
        self.current().await?.compact(first).await
    }

    async fn read(&self, from: u64) -> Result<Vec<Vec<u8>>, StoreError> {
        let mut segments = self.current().await?.read(from).await?;
        if let Some(more) = self
            .storage
            .pbft
            .restart_at
            .and_then(|at| at.checked_sub(from))
        {
            segments.truncate((more as usize).saturating_add(1));
        }
        Ok(segments)
    }

    async fn last(&self) -> Result<u64, StoreError> {
        self.current().await?.last().await
    }

    /// Of the store that `Switch::current` gave last.
    fn watch(&self) -> watch::Receiver<u64> {
        self.store.borrow().watch()
    }

    async fn earlier(&self, derived: Derived<'_>) -> Result<Vec<BoardEntry>, StoreError> {
        self.configured.earlier(derived).await
    }

    async fn show(&self, keys: Vec<(String, Option<String>)>) -> Result<(), StoreError> {
        self.current().await?.show(keys).await
    }

    fn backend(&self) -> &'static str {
        self.kind().name()
    }

    async fn members(&self) -> Vec<MemberStatus> {
        let store = self.store.borrow().clone();
        store.members().await
    }
}
