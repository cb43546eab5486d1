//! Tests the store against a real etcd that is compacted, runs out of space, is restored from an
//! older copy, offers only a learner, or is written to by an outsider.

use std::sync::Arc;
use std::time::Duration;

use etcd_client::Client;
use prost::Message as _;
use quorate_engine::Written;
use quorate_log::etcd::{Options, Plain, User};
use quorate_log::{Derived, Etcd, LogStore, StoreError};
use quorate_protocol::state::{LogState, Outcome};
use quorate_protocol::statement::CheckpointBody;
use quorate_protocol::wire::{BoardEntry, Checkpoint, StoreRecord};
use quorate_testkit::servers::etcd::EtcdOptions;
use quorate_testkit::servers::{self, Proxy, Way};
use quorate_testkit::{Cluster, FakeVerifier, NOW, number, ops, tx};

const PREFIX: &str = "/quorate/test/";

fn options(endpoints: Vec<String>) -> Options {
    let mut options = Options::new(endpoints, "test");
    // For the slowest machines.
    options.patience = Duration::from_secs(60);
    options.request_timeout = Duration::from_secs(10);
    options
}

async fn open(cluster: &Cluster, options: Options) -> Etcd {
    let opened = Etcd::open(options, cluster.rules(), Arc::new(Plain));
    opened.await.expect("etcd opens")
}

/// Runs what blocks.
async fn apart<T: Send + 'static>(act: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(act)
        .await
        .expect("it ends well")
}

async fn start(options: EtcdOptions) -> Arc<servers::Etcd> {
    Arc::new(apart(move || servers::Etcd::start(options)).await)
}

fn text(number: u64) -> Vec<u8> {
    format!("segment {number}").into_bytes()
}

async fn write(log: &Etcd, numbers: std::ops::RangeInclusive<u64>) {
    for number in numbers {
        let written = log.append(number, text(number)).await;
        assert_eq!(written, Ok(Written::Here));
    }
}

/// Waits until this handle has been told of a segment.
async fn hears(log: &Etcd, number: u64) {
    let mut last = log.watch();
    let heard = last.wait_for(|last| *last >= number);
    let heard = tokio::time::timeout(Duration::from_secs(60), heard).await;
    drop(heard.expect("it is told").expect("the handle is there"));
}

fn with_user(mut options: Options, servers: &servers::Etcd) -> Options {
    let user = servers.user().expect("a user");
    options.user = Some(User {
        name: user.name.into(),
        password: user.password.into(),
    });
    options
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn another_cluster_of_the_same_name_is_told() {
    let servers = start(EtcdOptions::default()).await;
    let (one, other) = (Cluster::new(5, 3), Cluster::new(4, 3));
    write(&open(&one, options(servers.endpoints())).await, 1..=1).await;
    let opened = Etcd::open(options(servers.endpoints()), other.rules(), Arc::new(Plain)).await;
    let expected = StoreError::OtherCluster {
        found: one.rules().cluster_id(),
        expected: other.rules().cluster_id(),
    };
    assert_eq!(opened.err(), Some(expected));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn a_wrong_password_is_not_tried_again() {
    let servers = start(EtcdOptions {
        auth: true,
        ..EtcdOptions::default()
    })
    .await;
    let cluster = Cluster::new(5, 3);
    let mut options = with_user(options(servers.endpoints()), &servers);
    options.user.as_mut().expect("a user").password = "wrong".into();
    options.patience = Duration::MAX;
    let opened = Etcd::open(options, cluster.rules(), Arc::new(Plain));
    let opened = tokio::time::timeout(Duration::from_secs(120), opened).await;
    let error = opened.expect("it gives up").unwrap_err().to_string();
    assert!(error.contains("authentication failed"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn a_token_from_before_users_changed_is_renewed() {
    let servers = start(EtcdOptions {
        auth: true,
        jwt: true,
        ..EtcdOptions::default()
    })
    .await;
    let cluster = Cluster::new(5, 3);
    let log = open(&cluster, with_user(options(servers.endpoints()), &servers)).await;
    for round in 1..=3 {
        write(&log, round..=round).await;
        let asked = Arc::clone(&servers);
        apart(move || asked.add_user(&format!("user{round}"))).await;
        // Several at once find their token old.
        let asked = futures_util::future::join_all((0..5).map(|_| log.last())).await;
        assert!(asked.iter().all(|last| *last == Ok(round)), "{asked:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn a_token_that_a_restored_etcd_waits_for_is_replaced() {
    let servers = start(EtcdOptions {
        auth: true,
        ..EtcdOptions::default()
    })
    .await;
    let (cluster, old) = (Cluster::new(5, 3), Arc::clone(&servers));
    let snapshot = apart(move || old.snapshot()).await;
    let mut options = with_user(options(servers.endpoints()), &servers);
    options.request_timeout = Duration::from_secs(2);
    write(&open(&cluster, options.clone()).await, 1..=100).await;
    // This one's token names an index that the restored etcd does not have.
    let log = open(&cluster, options).await;
    assert_eq!(log.last().await, Ok(100));
    let restored = Arc::clone(&servers);
    apart(move || restored.restore_older(&snapshot)).await;
    let recovered = async { while log.last().await != Ok(0) {} };
    let recovered = tokio::time::timeout(Duration::from_secs(60), recovered).await;
    recovered.expect("it logs in again");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn whoever_sleeps_through_a_compaction_reads_on() {
    let servers = start(EtcdOptions::default()).await;
    let proxy = Proxy::to(servers.port(0));
    let cluster = Cluster::new(5, 3);
    let sleeper = open(&cluster, options(vec![proxy.endpoint()])).await;
    let awake = open(&cluster, options(servers.endpoints())).await;
    write(&awake, 1..=3).await;
    hears(&sleeper, 3).await;
    proxy.set(Way::Refuse);
    proxy.cut();
    write(&awake, 4..=6).await;
    let compacting = Arc::clone(&servers);
    apart(move || compacting.compact()).await;
    write(&awake, 7..=7).await;
    proxy.set(Way::Forward);
    hears(&sleeper, 7).await;
    let read = sleeper.read(4).await.expect("segments");
    assert_eq!(read, (4..=7).map(text).collect::<Vec<_>>());
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn a_full_store_refuses_at_once_and_says_why() {
    let servers = start(EtcdOptions {
        auth: true,
        quota_bytes: Some(16 * 1024 * 1024),
        ..EtcdOptions::default()
    })
    .await;
    let cluster = Cluster::new(5, 3);
    let log = open(&cluster, with_user(options(servers.endpoints()), &servers)).await;
    assert_eq!(log.members().await[0].trouble, None);
    let mut last = 0;
    let refused = loop {
        match log.append(last + 1, vec![7; 1_000_000]).await {
            Ok(written) => assert_eq!(written, Written::Here),
            Err(error) => break error,
        }
        last += 1;
        assert!(last < 100, "the quota does not hold");
    };
    assert!(refused.to_string().contains("space exceeded"), "{refused}");
    // What is there can still be read. Of the last one nobody knows.
    let there = log.last().await.expect("an answer");
    assert!((last..=last + 1).contains(&there), "{there} of {last}");
    // Etcd tells how large it is to root alone; that it is full it tells everybody.
    let told = tokio::time::timeout(Duration::from_secs(60), async {
        loop {
            if let Some(trouble) = log.members().await.remove(0).trouble {
                return trouble;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    });
    let told = told.await.expect("it is told");
    assert!(told.contains("NOSPACE"), "{told}");
    // A node can still start, and read.
    let again = open(&cluster, with_user(options(servers.endpoints()), &servers)).await;
    assert_eq!(again.last().await, Ok(there));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn a_member_that_only_learns_is_named_and_left() {
    let mut servers = apart(|| servers::Etcd::of(1)).await;
    let (servers, learner) = apart(move || {
        let learner = servers.add_learner();
        (servers, learner)
    })
    .await;
    let endpoints = [learner, 0].map(|member| servers.endpoint(member));
    let mut options = options(endpoints.to_vec());
    // Nor is a name that etcd does not ask for in the way.
    options.user = Some(User {
        name: "nobody".into(),
        password: "asked".into(),
    });
    let log = open(&Cluster::new(5, 3), options).await;
    write(&log, 1..=3).await;
    hears(&log, 3).await;
    let told = log.members().await.into_iter().map(|member| member.trouble);
    let [learner, voter] = told.collect::<Vec<_>>().try_into().expect("two members");
    assert!(learner.is_some_and(|trouble| trouble.contains("learner")));
    assert_eq!(voter, None);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn what_an_outsider_changes_ends_the_log_there_until_it_is_put_back() {
    let servers = start(EtcdOptions::default()).await;
    let log = open(&Cluster::new(5, 3), options(servers.endpoints())).await;
    write(&log, 1..=9).await;
    hears(&log, 9).await;
    let mut outsider = Client::connect(servers.endpoints(), None)
        .await
        .expect("a client");
    let key = |number: u64| format!("{PREFIX}segments/{number:020}");
    outsider.delete(key(4), None).await.expect("etcd lets him");
    assert_eq!(log.last().await, Ok(3));
    log.put_back(4, vec![text(4)]).await.expect("it is taken");
    outsider
        .put(key(7), "7", None)
        .await
        .expect("etcd lets him");
    let found = tokio::time::timeout(Duration::from_secs(60), async {
        while log.last().await != Ok(6) {}
    });
    found.await.expect("it is found");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn an_older_copy_of_the_store_ends_earlier() {
    let servers = start(EtcdOptions::default()).await;
    let log = open(&Cluster::new(5, 3), options(servers.endpoints())).await;
    write(&log, 1..=3).await;
    let backing_up = Arc::clone(&servers);
    let backup = apart(move || backing_up.snapshot()).await;
    write(&log, 4..=6).await;
    let restoring = Arc::clone(&servers);
    apart(move || restoring.restore_older(&backup)).await;
    let short = tokio::time::timeout(Duration::from_secs(60), async {
        loop {
            if let Ok(written) = log.append(7, text(7)).await {
                return written;
            }
        }
    });
    let short = short.await.expect("etcd is back");
    assert_eq!(short, Written::Short { last: 3 });
    let lost = (4..=6).map(text).collect();
    log.put_back(4, lost).await.expect("it is taken");
    write(&log, 7..=7).await;
}

/// Puts operations as the version before segments did, the log with them.
async fn earlier_layout(cluster: &Cluster, client: &mut Client) -> (LogState, Vec<BoardEntry>) {
    let mut state = LogState::new(Arc::clone(cluster.rules()));
    let mut entries = Vec::new();
    for i in 0..8 {
        let name = if i < 5 { "a" } else { "b" };
        // The fourth repeats the third: it was no part of the log.
        let member = if i == 3 { 2 } else { i % 5 };
        let op = ops::record_vote(cluster.vote(member, &tx(name), number(1), NOW));
        let record = StoreRecord {
            op: Some(op.clone()),
            time_ms: NOW + i as u64,
            op_id: vec![i as u8; 16],
            index: 0,
            origin: 0,
        };
        let key = format!("{PREFIX}{}/{i}", if i % 2 == 0 { "votes" } else { "log" });
        client
            .put(key, record.encode_to_vec(), None)
            .await
            .expect("a put");
        if let Ok(Outcome::Applied(entry)) = state.apply(&op, record.time_ms, &FakeVerifier) {
            entries.push(entry);
        }
    }
    (state, entries)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn the_log_of_an_earlier_version_is_read_on_from_anywhere() {
    let servers = start(EtcdOptions::default()).await;
    let cluster = Cluster::new(5, 3);
    let mut client = Client::connect(servers.endpoints(), None)
        .await
        .expect("a client");
    let (_, entries) = earlier_layout(&cluster, &mut client).await;
    assert_eq!(entries.len(), 7);
    let log = open(&cluster, options(servers.endpoints())).await;
    for known in 0..=entries.len() {
        let mut state = LogState::new(Arc::clone(cluster.rules()));
        for entry in &entries[..known] {
            state.replay(entry.clone(), &FakeVerifier).expect("it fits");
        }
        let derived = Derived {
            state: &state,
            last: entries[..known].last(),
            verifier: &FakeVerifier,
        };
        assert_eq!(
            log.earlier(derived).await.expect("entries"),
            entries[known..]
        );
    }
    // Where the first five have left etcd, only who has them reads on.
    let key = client
        .get(format!("{PREFIX}log/5"), None)
        .await
        .expect("a key");
    let body = CheckpointBody {
        revision: 5,
        log_digest: [7; 32],
        store_revision: key.kvs()[0].mod_revision().cast_unsigned(),
        store_index: 0,
    };
    let checkpoint = Checkpoint {
        statements: vec![cluster.say(0, &body)],
    };
    let key = format!("{PREFIX}checkpoint");
    client
        .put(key, checkpoint.encode_to_vec(), None)
        .await
        .expect("a put");
    let mut state = LogState::new(Arc::clone(cluster.rules()));
    let new = log.earlier(Derived {
        state: &state,
        last: None,
        verifier: &FakeVerifier,
    });
    assert_eq!(new.await, Err(StoreError::Left(5)));
    for entry in &entries[..5] {
        state.replay(entry.clone(), &FakeVerifier).expect("it fits");
    }
    let behind = log.earlier(Derived {
        state: &state,
        last: entries[..5].last(),
        verifier: &FakeVerifier,
    });
    assert_eq!(behind.await.expect("entries"), entries[5..]);
}
