//! The conformance suite for stores of the replicated log. [`run_all`] checks that a store keeps
//! the guarantees of [`LogStore`].
//!
//! A store implements [`Builder`] and [`Store`] in its tests, and awaits [`run_all`] on a
//! multi-threaded Tokio runtime. Each check prints its name before it runs, and panics if it fails.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_engine::Written;
use quorate_protocol::Rules;
use quorate_protocol::segment::MAX_SEGMENT_LEN;
use quorate_testkit::Cluster;

use quorate_log::{LogStore, StoreError};

/// Makes stores.
#[async_trait]
pub(crate) trait Builder: Send + Sync {
    /// A fresh, empty store for the cluster that these rules are the genesis of.
    async fn store(&self, rules: Arc<Rules>) -> Box<dyn Store>;
}

/// One store, whatever it is made of.
#[async_trait]
pub(crate) trait Store: Send + Sync {
    /// A further handle on it.
    async fn handle(&self) -> Arc<dyn LogStore>;

    /// Stops the store as roughly as it must bear, and starts it again. The suite
    /// has dropped its handles before.
    async fn restart(&self);

    /// Takes a segment out of the log, as somebody with access to the store can.
    async fn lose(&self, number: u64);
}

/// No single check may take longer: a store that hangs is to fail, not to hang the
/// tests.
const LIMIT: Duration = Duration::from_secs(300);

/// Runs every check.
///
/// # Panics
/// When a check fails.
pub(crate) async fn run_all(builder: &dyn Builder) {
    check("numbers follow each other", numbers(builder)).await;
    check("one segment for each number", one_for_each(builder)).await;
    check("the last is linearizable", last_is_true(builder)).await;
    check("watchers wake", watchers_wake(builder)).await;
    check("large segments come in pieces", large(builder)).await;
    check("a gap ends the log, and is filled", gap(builder)).await;
    check("what is put back stands", put_back(builder)).await;
    check("a compacted log goes on", compacted(builder)).await;
    check("a restart keeps everything", restart(builder)).await;
}

async fn check(name: &str, run: impl Future<Output = ()>) {
    println!("log store suite: {name}");
    let ended = tokio::time::timeout(LIMIT, run).await;
    assert!(ended.is_ok(), "{name}: not done after {LIMIT:?}");
}

async fn fresh(builder: &dyn Builder) -> Box<dyn Store> {
    let rules = Arc::clone(Cluster::new(5, 3).rules());
    builder.store(rules).await
}

/// Repeats what fails for now.
async fn patiently<T, F: Future<Output = Result<T, StoreError>>>(act: impl Fn() -> F) -> T {
    loop {
        match act().await {
            Ok(done) => return done,
            Err(error) => assert!(error.is_passing(), "{error}"),
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn text(number: u64) -> Vec<u8> {
    format!("segment {number}").into_bytes()
}

/// Writes a segment whether answers get lost or not; false when another has its number.
async fn write(log: &dyn LogStore, number: u64, segment: Vec<u8>) -> bool {
    match patiently(|| log.append(number, segment.clone())).await {
        Written::Here => true,
        Written::Taken => all(log, number).await.first() == Some(&segment),
        Written::Short { last } => panic!("{number} does not follow {last}"),
    }
}

async fn all(log: &dyn LogStore, from: u64) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    loop {
        let from = from + all.len() as u64;
        let more = patiently(|| log.read(from)).await;
        if more.is_empty() {
            return all;
        }
        all.extend(more);
    }
}

async fn numbers(builder: &dyn Builder) {
    let store = fresh(builder).await;
    let log = store.handle().await;
    assert_eq!(patiently(|| log.last()).await, 0);
    assert!(all(&log, 1).await.is_empty());
    let ahead = patiently(|| log.append(2, text(2))).await;
    assert_eq!(ahead, Written::Short { last: 0 });
    for number in 1..=5 {
        assert!(write(&log, number, text(number)).await);
    }
    let taken = patiently(|| log.append(3, b"other".to_vec())).await;
    assert_eq!(taken, Written::Taken);
    let ahead = patiently(|| log.append(7, text(7))).await;
    assert_eq!(ahead, Written::Short { last: 5 });
    assert_eq!(all(&log, 1).await, (1..=5).map(text).collect::<Vec<_>>());
    assert_eq!(all(&log, 4).await, [text(4), text(5)]);
    assert!(all(&log, 6).await.is_empty());
}

/// Several write at once: each number is given once, and all read the same.
async fn one_for_each(builder: &dyn Builder) {
    const EACH: u64 = 20;
    let store = fresh(builder).await;
    let mut writers = Vec::new();
    for writer in 0..4_u64 {
        let log = store.handle().await;
        writers.push(tokio::spawn(async move {
            let mut next = 1;
            for number in 0..EACH {
                let own = format!("{writer} {number}").into_bytes();
                while !write(&log, next, own.clone()).await {
                    next += 1;
                }
                next += 1;
            }
            log
        }));
    }
    let mut logs = Vec::new();
    for writer in writers {
        logs.push(writer.await.expect("a writer"));
    }
    let log = all(&logs[0], 1).await;
    let mut once = log.clone();
    once.sort_unstable();
    once.dedup();
    assert_eq!((log.len(), once.len()), (80, 80));
    for other in &logs[1..] {
        assert_eq!(all(other, 1).await, log);
    }
}

async fn last_is_true(builder: &dyn Builder) {
    let store = fresh(builder).await;
    let (one, other) = (store.handle().await, store.handle().await);
    for number in 1..=20 {
        assert!(write(&one, number, text(number)).await);
        assert_eq!(patiently(|| other.last()).await, number);
        assert_eq!(all(&other, number).await, [text(number)]);
    }
}

async fn watchers_wake(builder: &dyn Builder) {
    let store = fresh(builder).await;
    let (one, other) = (store.handle().await, store.handle().await);
    let mut heard = other.watch();
    for number in 1..=5 {
        assert!(write(&one, number, text(number)).await);
        let woken = heard.wait_for(|last| *last >= number).await;
        drop(woken.expect("the handle is there"));
        assert_eq!(all(&other, number).await, [text(number)]);
    }
}

async fn large(builder: &dyn Builder) {
    let store = fresh(builder).await;
    let log = store.handle().await;
    let segment = |number: u8| vec![number; MAX_SEGMENT_LEN];
    for number in 1..=12 {
        assert!(write(&log, number.into(), segment(number)).await);
    }
    let newcomer = store.handle().await;
    let read = all(&newcomer, 1).await;
    assert!(read.iter().zip(1..).all(|(read, n)| *read == segment(n)));
    assert_eq!(read.len(), 12);
}

async fn gap(builder: &dyn Builder) {
    let store = fresh(builder).await;
    let log = store.handle().await;
    for number in 1..=20 {
        assert!(write(&log, number, text(number)).await);
    }
    store.lose(13).await;
    let newcomer = store.handle().await;
    assert_eq!(patiently(|| newcomer.last()).await, 12);
    assert_eq!(all(&newcomer, 1).await.len(), 12);
    patiently(|| log.put_back(13, vec![text(13)])).await;
    assert_eq!(patiently(|| newcomer.last()).await, 20);
    assert_eq!(all(&newcomer, 13).await.len(), 8);
}

async fn put_back(builder: &dyn Builder) {
    let store = fresh(builder).await;
    let log = store.handle().await;
    for number in 1..=5 {
        assert!(write(&log, number, text(number)).await);
    }
    let others = vec![b"four".to_vec(), b"five".to_vec(), b"six".to_vec()];
    patiently(|| log.put_back(4, others.clone())).await;
    let newcomer = store.handle().await;
    assert_eq!(all(&newcomer, 4).await, others);
    assert_eq!(patiently(|| newcomer.last()).await, 6);
}

async fn compacted(builder: &dyn Builder) {
    let store = fresh(builder).await;
    let log = store.handle().await;
    for number in 1..=9 {
        assert!(write(&log, number, text(number)).await);
    }
    // Never all of it.
    patiently(|| log.compact(10)).await;
    assert_eq!(all(&store.handle().await, 1).await.len(), 9);
    patiently(|| log.compact(5)).await;
    let newcomer = store.handle().await;
    let read = patiently(|| async {
        match newcomer.read(4).await {
            Err(error) if error.is_passing() => Err(error),
            read => Ok(read),
        }
    });
    assert_eq!(read.await, Err(StoreError::Compacted { first: 5 }));
    assert_eq!(all(&newcomer, 5).await.len(), 5);
    for number in [1, 2, 4, 5] {
        let written = patiently(|| newcomer.append(number, text(0))).await;
        assert_eq!(written, Written::Taken, "{number}");
    }
    assert!(write(&newcomer, 10, text(10)).await);
    assert_eq!(patiently(|| log.last()).await, 10);
    store.lose(8).await;
    let newcomer = store.handle().await;
    assert_eq!(patiently(|| newcomer.last()).await, 7);
}

async fn restart(builder: &dyn Builder) {
    let store = fresh(builder).await;
    let log = store.handle().await;
    for number in 1..=50 {
        assert!(write(&log, number, text(number)).await);
    }
    drop(log);
    store.restart().await;
    let log = store.handle().await;
    assert_eq!(all(&log, 1).await, (1..=50).map(text).collect::<Vec<_>>());
    assert!(write(&log, 51, text(51)).await);
}
