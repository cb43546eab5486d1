//! Tests the projection of the replicated log into the audit store.

use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use quorate_audit::{AuditStore as _, SqliteAudit};
use quorate_engine::Written;
use quorate_log::{Derived, LogStore, StoreError};
use quorate_node_common::monitoring::alerts::Alerts;
use quorate_node_common::shared::clock::Clock;
use quorate_node_common::shared::mailbox::Mailbox;
use quorate_protocol::wire::{BoardEntry, BoardEvent, board_event};
use quorate_testkit::Cluster;
use tokio::sync::watch;

use super::*;
use crate::record::journal::{Journal, SharedJournal};
use crate::record::replica::Replica;

/// A store that only reports where the log ends. `None` means that it is unavailable.
#[derive(Default)]
struct Log {
    head: Mutex<Option<u64>>,
    asked: AtomicUsize,
}

impl Log {
    fn set(&self, head: Option<u64>) {
        *self.head.lock() = head;
    }
}

#[tonic::async_trait]
impl LogStore for Log {
    async fn append(&self, _: u64, _: Vec<u8>) -> Result<Written, StoreError> {
        Err(StoreError::Unavailable("it takes nothing".into()))
    }

    async fn put_back(&self, _: u64, _: Vec<Vec<u8>>) -> Result<(), StoreError> {
        Err(StoreError::Unavailable("it takes nothing".into()))
    }

    async fn compact(&self, _: u64) -> Result<(), StoreError> {
        Err(StoreError::Unavailable("it takes nothing".into()))
    }

    async fn read(&self, _: u64) -> Result<Vec<Vec<u8>>, StoreError> {
        Err(StoreError::Unavailable("it shows nothing".into()))
    }

    async fn earlier(&self, _: Derived<'_>) -> Result<Vec<BoardEntry>, StoreError> {
        Err(StoreError::Unavailable("it shows nothing".into()))
    }

    async fn last(&self) -> Result<u64, StoreError> {
        self.asked.fetch_add(1, Ordering::Relaxed);
        let head = *self.head.lock();
        head.ok_or_else(|| StoreError::Unavailable("cut off for a test".into()))
    }

    fn watch(&self) -> watch::Receiver<u64> {
        watch::channel(0).1
    }

    fn backend(&self) -> &'static str {
        "heads"
    }
}

struct Node {
    projector: Projector,
    state: Arc<Log>,
    engine_status: watch::Sender<EngineStatus>,
    _home: tempfile::TempDir,
}

/// A node over a store that others have, too.
fn node(cluster: &Cluster, i: usize, store: &Arc<SqliteAudit>) -> Node {
    let home = tempfile::tempdir().unwrap();
    let (own, cluster_id) = (cluster.node_id(i), cluster.rules().cluster_id());
    let journal = Journal::open(home.path(), &own, &cluster_id).unwrap();
    let journal = SharedJournal::new(journal);
    let meter = Arc::new(Meter::default());
    let alerts = Alerts::new(meter.clone(), own.clone(), cluster.rules(), None, None);
    let alerts = Arc::new(alerts);
    let state = Arc::new(Log::default());
    let audit = SeenAudit::new(store.clone(), journal, alerts.clone()).unwrap();
    let kept = Arc::new(Replica::open(home.path(), None).unwrap());
    let feed = Arc::new(Feed::new(cluster_id, kept));
    state.set(Some(1));
    let engine_status = watch::Sender::new(EngineStatus::default());
    let following = Own {
        is_awaited: true,
        node_id: own.clone(),
        store: state.clone(),
        engine_status: engine_status.subscribe(),
        mailbox: Mailbox::new().0,
    };
    let collector = Collector {
        clock: Clock::start(0),
        meter: meter.clone(),
        alerts,
    };
    let rows = Rows::new(&own, cluster_id, meter.clone(), None, 0);
    let projector = Projector::new(feed, Arc::new(audit), following, rows, collector);
    let node = Node {
        projector,
        state,
        engine_status,
        _home: home,
    };
    node.believes([1]);
    node
}

fn entry(revision: u64) -> BoardEntry {
    BoardEntry {
        revision,
        ..BoardEntry::default()
    }
}

impl Node {
    /// It has read these segments, each with an entry.
    fn believes(&self, revisions: impl IntoIterator<Item = u64>) {
        let entries: Vec<_> = revisions.into_iter().map(entry).collect();
        let last = entries.last().map_or(0, |entry| entry.revision);
        self.projector.feed.push(entries);
        self.engine_status
            .send_modify(|engine_status| engine_status.position = last);
    }

    /// One round of the loop: whether this node had the lease in it.
    async fn leads(&mut self) -> bool {
        let projector = &mut self.projector;
        loop {
            match projector.step().await.ok().expect("the store answers") {
                Progress::Projected | Progress::Behind => {}
                Progress::UpToDate => return true,
                Progress::Others => {
                    projector.cursor = None;
                    return false;
                }
                Progress::Parted | Progress::Contradicted { .. } => panic!("one log"),
            }
        }
    }

    /// As if its lease were due to be prolonged.
    fn due(&mut self) {
        let prolonged = self.projector.prolonged.as_mut();
        *prolonged.expect("it has the lease") = Instant::now() - PROLONG;
    }

    /// As if it had been prolonged just now, however long this test has taken.
    fn just_now(&mut self) {
        let prolonged = self.projector.prolonged.as_mut();
        *prolonged.expect("it has the lease") = Instant::now() + LEASE;
    }

    /// Has the lease, before one that was not given back would lapse.
    async fn leads_soon(&mut self) {
        let leads = async {
            // A lease that was just ended lasts for the millisecond.
            while !self.leads().await {
                tokio::task::yield_now().await;
            }
        };
        let took = timeout(LEASE / 2, leads).await;
        took.expect("it takes the lease that was given back");
    }

    fn asked(&self) -> usize {
        self.state.asked.load(Ordering::Relaxed)
    }
}

/// Two nodes over one store.
fn two() -> ([Node; 2], tempfile::TempDir) {
    let cluster = Cluster::new(4, 3);
    let home = tempfile::tempdir().unwrap();
    let store = SqliteAudit::open(home.path().join("audit.db"), cluster.rules().clone());
    let store = Arc::new(store.unwrap());
    ([0, 1].map(|i| node(&cluster, i, &store)), home)
}

#[tokio::test]
async fn who_is_cut_off_from_the_log_leaves_the_record_to_others() {
    let ([mut a, mut b], _home) = two();
    assert!(a.leads().await && !b.leads().await);
    a.due();
    assert!(a.leads().await && !b.leads().await);
    // It would never find out by itself: it has nothing to read.
    a.state.set(None);
    a.just_now();
    assert!(a.leads().await, "prolonged just now");
    a.due();
    assert!(!a.leads().await);
    b.leads_soon().await;
    // It asks before it takes the lease, not with it in its hands.
    b.projector.give_back().await;
    for _ in 0..3 {
        assert!(!a.leads().await);
    }
    b.leads_soon().await;
    a.state.set(Some(1));
    assert!(!a.leads().await, "another's");
    b.projector.give_back().await;
    a.leads_soon().await;
}

#[tokio::test]
async fn who_does_not_come_to_believe_the_logs_log_leaves_the_record_to_others() {
    let ([mut a, mut b], _home) = two();
    assert!(a.leads().await);
    for ahead in [3, 9] {
        a.state.set(Some(ahead));
        a.due();
        assert!(a.leads().await, "a little behind");
    }
    // Time goes by, and it has come to where the log was, which has gone on.
    let since = |a: &mut Node| {
        a.projector
            .trails
            .as_mut()
            .map(|(_, since)| *since -= TRAILS)
    };
    assert!(since(&mut a).is_some());
    a.believes([2, 3]);
    a.due();
    assert!(a.leads().await);
    a.due();
    assert!(a.leads().await);
    assert!(since(&mut a).is_some());
    a.due();
    assert!(!a.leads().await);
    b.state.set(Some(3));
    b.believes([2, 3]);
    b.leads_soon().await;
    // It may project what it has applied, and may hold the lease again once it has caught up.
    b.projector.give_back().await;
    a.believes(4..=9);
    a.leads_soon().await;
    assert_eq!(a.projector.audit.cursor().await.unwrap(), 9);
}

#[tokio::test]
async fn only_who_has_the_lease_asks_the_log_and_only_when_it_has_nothing_to_project() {
    let ([mut a, mut b], _home) = two();
    assert!(a.leads().await);
    for revision in 2..=5 {
        a.believes([revision]);
        a.due();
        a.state.set(Some(revision));
        assert!(a.leads().await && !b.leads().await);
    }
    assert_eq!((a.asked(), b.asked()), (0, 0));
    a.due();
    assert!(a.leads().await && !b.leads().await);
    a.just_now();
    assert!(a.leads().await);
    assert_eq!((a.asked(), b.asked()), (1, 0));
}

#[tokio::test]
async fn who_has_not_read_so_far_yet_looks_for_nothing_that_is_old() {
    let ([mut a, mut b], _home) = two();
    b.believes([2, 3]);
    b.state.set(Some(3));
    assert!(b.leads().await);
    b.projector.give_back().await;
    a.leads_soon().await;
    a.projector.archive().await;
    assert!(a.projector.archived.is_none());
    a.believes([2, 3]);
    assert!(a.leads().await);
    a.projector.archive().await;
    assert!(a.projector.archived.is_some());
}

#[tokio::test]
async fn what_is_old_is_put_away_a_little_at_a_time() {
    let ([mut a, _], _home) = two();
    assert!(!a.projector.archive().await, "it has projected nothing yet");
    assert!(a.leads().await);
    assert!(!a.projector.archive().await, "there is nothing");
    assert!(a.projector.archived.is_some());
    assert!(!a.projector.archive().await, "it begins once an hour");
}

#[tokio::test(start_paused = true)]
async fn only_a_reservation_that_a_payment_waits_for_is_projected_at_once() {
    let ([mut node, _], _home) = two();
    let waited = async |node: &Node| {
        let began = tokio::time::Instant::now();
        node.projector.gather().await;
        began.elapsed()
    };
    assert_eq!(waited(&node).await, TOGETHER);
    let mut reserves = entry(2);
    reserves.events.push(BoardEvent {
        revision: 2,
        event: Some(board_event::Event::Reserved(Default::default())),
        ..BoardEvent::default()
    });
    node.projector.feed.push(vec![reserves]);
    assert_eq!(waited(&node).await, Duration::ZERO);
    node.projector.own.is_awaited = false;
    assert_eq!(waited(&node).await, TOGETHER);
    node.projector.own.is_awaited = true;
    node.projector.cursor = node.projector.feed.mark(2);
    assert_eq!(waited(&node).await, TOGETHER);
}

#[tokio::test]
async fn entries_are_copied_only_before_segments_and_before_protocol_10() {
    for (protocol, before_segments, copies) in [(9, 0, 4), (10, 0, 1), (10, 2, 3)] {
        let cluster = Cluster::new(3, 2);
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("audit.db");
        let store = Arc::new(SqliteAudit::open(path, cluster.rules().clone()).unwrap());
        let mut node = node(&cluster, 0, &store);
        let replica = Replica::open(node._home.path(), None).unwrap();
        replica.begin_after(before_segments).unwrap();
        node.engine_status
            .send_modify(|engine_status| engine_status.protocol = protocol);
        for revision in 2..=5 {
            assert!(node.leads().await);
            node.believes([revision]);
        }
        assert_eq!(store.digests(0, 9).await.unwrap().len(), 4);
        assert_eq!(store.log(0, 9).await.unwrap().len(), copies);
    }
}
