//! Tests behaviour that is specific to the SQLite file: the check of its cluster ID, disk faults,
//! and data from earlier versions. The conformance suite tests what all stores have in common.

use std::sync::Arc;

use prost::Message;
use quorate_protocol::state::LogState;
use quorate_testkit::{Cluster, FakeVerifier, NOW, number, ops, tx};
use rusqlite::{Connection, params};
use tempfile::TempDir;

use super::*;

struct Bench {
    directory: TempDir,
    cluster: Cluster,
}

impl Bench {
    fn new() -> Self {
        Self {
            directory: tempfile::tempdir().unwrap(),
            cluster: Cluster::new(5, 4),
        }
    }

    fn path(&self) -> PathBuf {
        self.directory.path().join("board.db")
    }

    fn try_open(&self, cluster: &Cluster) -> Result<Embedded, StoreError> {
        let options = Options {
            busy_wait: Duration::from_millis(30),
            ..Options::default()
        };
        Embedded::open(self.path(), &cluster.rules().cluster_id(), options)
    }

    fn open(&self) -> Embedded {
        self.try_open(&self.cluster).unwrap()
    }

    fn raw(&self) -> Connection {
        Connection::open(self.path()).unwrap()
    }

    fn refuses_to_open(&self) -> String {
        match self.try_open(&self.cluster) {
            Err(StoreError::Corrupt(why)) => why,
            other => panic!("{other:?}"),
        }
    }
}

async fn set(log: &Embedded, pragma: &'static str, value: i64) {
    let done = log.ask(move |file| Ok(file.set(pragma, value)?)).await;
    done.unwrap();
}

#[tokio::test]
async fn a_file_belongs_to_one_cluster() {
    let bench = Bench::new();
    bench.open().append(1, b"a".to_vec()).await.unwrap();
    let other = Cluster::new(4, 3);
    let error = bench.try_open(&other).unwrap_err();
    let expected = StoreError::OtherCluster {
        found: bench.cluster.rules().cluster_id(),
        expected: other.rules().cluster_id(),
    };
    assert_eq!(error, expected);
    assert!(error.to_string().contains("use another data directory"));
    assert_eq!(bench.open().last().await, Ok(1));
}

#[test]
fn a_newer_file_is_left_alone() {
    let bench = Bench::new();
    bench.open();
    let newer = (file::SCHEMA_VERSION + 1).to_be_bytes();
    let sql = "UPDATE meta SET value = ?1 WHERE key = 'schema_version'";
    bench.raw().execute(sql, [&newer[..]]).unwrap();
    let error = bench.try_open(&bench.cluster).unwrap_err();
    assert_eq!(error, StoreError::NewerSchema { found: 3, known: 2 });
}

#[test]
fn a_file_of_something_else_is_left_alone() {
    let bench = Bench::new();
    bench
        .raw()
        .execute_batch("CREATE TABLE cats (name)")
        .unwrap();
    let before = std::fs::read(bench.path()).unwrap();
    assert!(bench.refuses_to_open().contains("not a Quorate log"));
    assert_eq!(std::fs::read(bench.path()).unwrap(), before);

    let bench = Bench::new();
    let text = "this is a letter to a friend, and no database at all. ".repeat(20);
    std::fs::write(bench.path(), &text).unwrap();
    bench.refuses_to_open();
    assert_eq!(std::fs::read_to_string(bench.path()).unwrap(), text);
}

#[test]
fn a_directory_that_is_missing_is_said() {
    let path = Path::new("/nowhere/at/all/board.db");
    let error = Embedded::open(path, &ClusterId([7; 32]), Options::default()).unwrap_err();
    assert!(matches!(error, StoreError::Unavailable(_)), "{error:?}");
    assert!(error.is_passing());
}

#[tokio::test]
async fn many_may_make_the_file_at_once() {
    for _ in 0..10 {
        let bench = Bench::new();
        let openers: Vec<_> = (0..6)
            .map(|_| {
                let (path, id) = (bench.path(), bench.cluster.rules().cluster_id());
                std::thread::spawn(move || Embedded::open(path, &id, Options::default()))
            })
            .collect();
        for (number, opener) in (1..).zip(openers) {
            let log = opener.join().unwrap().unwrap();
            assert_eq!(log.append(number, vec![7]).await, Ok(Written::Here));
        }
    }
}

#[tokio::test]
async fn a_disk_that_is_full_or_read_only_passes() {
    let bench = Bench::new();
    let log = bench.open();
    log.append(1, b"a".to_vec()).await.unwrap();
    for (pragma, ill, well, expected) in [
        ("max_page_count", 1, 1_000_000, "the disk is full"),
        ("query_only", 1, 0, "read-only"),
    ] {
        set(&log, pragma, ill).await;
        let error = log.append(2, vec![7; 100_000]).await.unwrap_err();
        assert!(
            error.is_passing() && error.to_string().contains(expected),
            "{error}"
        );
        assert_eq!(log.read(1).await.unwrap(), [b"a"]);
        set(&log, pragma, well).await;
    }
    assert_eq!(log.append(2, vec![7; 100_000]).await, Ok(Written::Here));
}

#[tokio::test]
async fn a_locked_file_is_busy_and_not_for_ever() {
    let bench = Bench::new();
    let log = bench.open();
    let other = bench.raw();
    other.execute_batch("BEGIN IMMEDIATE").unwrap();
    assert_eq!(log.append(1, vec![7]).await, Err(StoreError::Busy));
    other.execute_batch("ROLLBACK").unwrap();
    assert_eq!(log.append(1, vec![7]).await, Ok(Written::Here));
}

fn derived(state: &LogState) -> Derived<'_> {
    Derived {
        state,
        last: None,
        verifier: &FakeVerifier,
    }
}

/// As the version before segments made it.
const EARLIER: &str = "
    CREATE TABLE meta (key TEXT PRIMARY KEY, value BLOB NOT NULL) STRICT, WITHOUT ROWID;
    CREATE TABLE board_log (
        revision INTEGER PRIMARY KEY,
        time_ms INTEGER NOT NULL,
        op BLOB NOT NULL,
        events BLOB NOT NULL
    ) STRICT;
";

#[tokio::test]
async fn the_log_of_an_earlier_version_is_read_and_goes_on_in_segments() {
    let bench = Bench::new();
    let file = bench.raw();
    file.execute_batch(EARLIER).unwrap();
    let id = bench.cluster.rules().cluster_id();
    let meta = "INSERT INTO meta VALUES (?1, ?2)";
    file.execute(meta, params!["cluster_id", &id.0[..]])
        .unwrap();
    let version = 1_u64.to_be_bytes();
    file.execute(meta, params!["schema_version", version])
        .unwrap();
    let mut state = LogState::new(Arc::clone(bench.cluster.rules()));
    let mut entries = Vec::new();
    let insert = "INSERT INTO board_log VALUES (?1, ?2, ?3, x'')";
    for i in 0..5 {
        let vote = bench.cluster.vote(i, &tx("a"), number(1), NOW);
        let applied = state.apply(&ops::record_vote(vote), NOW, &FakeVerifier);
        let Ok(quorate_protocol::state::Outcome::Applied(entry)) = applied else {
            panic!("{applied:?}");
        };
        let op = entry.op.clone().unwrap().encode_to_vec();
        file.execute(
            insert,
            params![entry.revision.cast_signed(), NOW.cast_signed(), op],
        )
        .unwrap();
        entries.push(quorate_protocol::wire::BoardEntry {
            events: Vec::new(),
            ..entry
        });
    }
    let looks = Options {
        only_looks: true,
        ..Options::default()
    };
    let looking = Embedded::open(bench.path(), &id, looks).unwrap();
    assert_eq!(looking.last().await, Ok(0));
    assert!(looking.read(1).await.unwrap().is_empty());
    // The earlier version may go on with a file that was only looked at.
    file.execute(insert, params![6, 6, b""]).unwrap();
    file.execute("DELETE FROM board_log WHERE revision = 6", [])
        .unwrap();

    let log = bench.open();
    let mut known = LogState::new(Arc::clone(bench.cluster.rules()));
    assert_eq!(log.earlier(derived(&known)).await.unwrap(), entries);
    known.replay(entries[0].clone(), &FakeVerifier).unwrap();
    assert_eq!(log.earlier(derived(&known)).await.unwrap(), entries[1..]);
    assert!(log.earlier(derived(&state)).await.unwrap().is_empty());
    assert_eq!(log.append(1, vec![7]).await, Ok(Written::Here));
    let refused = file.execute(insert, params![6, 6, b""]).unwrap_err();
    assert!(
        refused.to_string().contains("newer version of quorate"),
        "{refused}"
    );
}

#[test]
fn only_the_oldest_handle_on_a_file_polls_and_it_wakes_the_others() {
    let (one, other) = (Bench::new(), Bench::new());
    let [a, b, c, elsewhere] = [&one, &one, &one, &other].map(|bench| {
        let (jobs, waiting) = mpsc::channel();
        let jobs = Arc::new(jobs);
        let handle = (bench.path(), Arc::downgrade(&jobs));
        HANDLES.lock().push(handle.clone());
        (handle, waiting, jobs)
    });
    let woken = || [&a, &b, &c, &elsewhere].map(|it| it.1.try_iter().count());
    assert_eq!((share_news(&a.0, false), woken()), (true, [0, 0, 0, 0]));
    assert_eq!((share_news(&c.0, true), woken()), (false, [1, 0, 0, 0]));
    assert_eq!((share_news(&a.0, true), woken()), (true, [0, 1, 1, 0]));
    drop(a);
    assert!(share_news(&b.0, false));
}
