//! Tests how nodes and `reconcile` handle a log store that was restored from an older copy.

use std::path::PathBuf;
use std::time::Duration;

use quorate_audit::AuditStore;
use quorate_audit::rows::SubmissionState;
use quorate_chain::Chain as _;
use quorate_chain_ledger::{Ledger, LedgerOptions};
use quorate_node::offline::audit::check_record;
use quorate_node::offline::reconcile::{Fate, Options, ReconcileError, Reconciliation, reconcile};
use quorate_node::{NodeHandle, StartError};
use quorate_protocol::TxId;
use quorate_protocol::wire::BallotState;
use quorate_testkit::servers::Postgres;
use rusqlite::Connection;

use crate::common::*;

const DRY_RUN: Options = Options {
    dry_run: true,
    accept_loss: false,
};
const ACCEPT_LOSS: Options = Options {
    dry_run: false,
    accept_loss: true,
};

/// These tests copy the log's file.
fn with_a_file(n: usize, t: u32) -> Cluster {
    let mut cluster = Cluster::new(n, t);
    cluster.etcd = None;
    cluster
}

async fn decided(cluster: &Cluster, nodes: &[NodeHandle], tx_id: &str) {
    vote_at(cluster, 0..nodes.len(), tx_id, 1).await;
    for node in nodes {
        ballot_in(node, tx_id, &[BallotState::Confirmed]).await;
    }
}

async fn shut_down(nodes: Vec<NodeHandle>) {
    for node in nodes {
        node.shutdown().await;
    }
}

/// Waits until the last handle in the log, or on another file of SQLite, is closed:
/// SQLite then removes its write-ahead log, and it is one file. Of two handles that close
/// at once each may leave that to the other one; so the last handle is one of its own.
async fn closed(cluster: &Cluster, file: &str) -> PathBuf {
    let log_store = cluster.shared().join(file);
    let log = cluster.shared().join(format!("{file}-wal"));
    let gone = async {
        while log.exists() {
            let looked = Connection::open(&log_store).and_then(|log_store| {
                let sql = "SELECT count(*) FROM sqlite_schema";
                log_store.query_row(sql, [], |row| row.get::<_, i64>(0))
            });
            drop(looked);
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    soon("it is closed", gone).await;
    log_store
}

async fn reconciled(cluster: &Cluster, i: usize, options: Options) -> Reconciliation {
    reconcile(cluster.config(i), options).await.unwrap()
}

async fn payments(cluster: &Cluster) -> u64 {
    let options = LedgerOptions::for_target(cluster.rules.chain(), None);
    let ledger = Ledger::open(cluster.shared().join("ledger.db"), options).unwrap();
    let blocks = ledger.recent_blocks(1000).await.unwrap();
    blocks.iter().map(|b| b.transactions.len() as u64).sum()
}

/// A copy of the log, or of another file, as it is.
fn backed_up(cluster: &Cluster, file: &str) -> PathBuf {
    let backup = cluster.shared().join(format!("{file}.backup"));
    let file = Connection::open(cluster.shared().join(file)).unwrap();
    let copy = file.execute("VACUUM INTO ?1", [backup.to_str().unwrap()]);
    copy.unwrap();
    backup
}

/// A cluster that has confirmed "kept" and "lost", and whose store was then restored from a
/// copy that had only the first.
async fn with_an_older_log() -> Cluster {
    let mut cluster = with_a_file(3, 2);
    let nodes = cluster.start_all().await;
    decided(&cluster, &nodes, "kept").await;
    // Within one start: the nodes' generations show nothing.
    let backup = backed_up(&cluster, "board.db");
    decided(&cluster, &nodes, "lost").await;
    shut_down(nodes).await;
    std::fs::copy(&backup, closed(&cluster, "board.db").await).unwrap();
    cluster
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_put_back_what_an_older_copy_has_lost_and_nothing_is_paid_twice() {
    let mut cluster = with_an_older_log().await;
    let told = reconciled(&cluster, 0, DRY_RUN).await;
    assert_eq!((told.same, told.others), (told.found, 0));
    assert_eq!(told.lost.len() as u64, told.kept - told.found);
    assert!(told.lost.iter().all(|lost| lost.fate == Fate::PutBack));
    assert!(told.lost.iter().any(|lost| lost.what == "reserve for lost"));
    let told_again = reconciled(&cluster, 0, DRY_RUN).await;
    assert_eq!(told_again, told, "it changed nothing");

    let nodes = cluster.start_all().await;
    let running = reconcile(cluster.config(0), Options::default()).await;
    let Err(ReconcileError::Open(StartError::Journal(error))) = running else {
        panic!("{running:?}");
    };
    assert!(error.to_string().contains("another process"), "{error}");
    for node in &nodes {
        ballot_in(node, "lost", &[BallotState::Confirmed]).await;
    }
    assert!(nodes.iter().any(|node| node.counts().alerts > 0));
    decided(&cluster, &nodes, "after").await;
    shut_down(nodes).await;
    assert_eq!(payments(&cluster).await, 3);
    for i in 0..3 {
        let done = reconciled(&cluster, i, DRY_RUN).await;
        assert!(done.is_whole() && done.lost.is_empty(), "{done:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_lost_can_be_put_back_while_no_node_runs() {
    let cluster = with_an_older_log().await;
    let done = reconciled(&cluster, 0, Options::default()).await;
    assert!(
        !done.lost.is_empty() && done.is_whole() && done.may_sign,
        "{done:?}"
    );
    assert!(
        done.audit.is_ok() && done.audit_findings.is_empty(),
        "{done:?}"
    );
    assert_eq!(done.unexplained, None);
    assert!(done.reserved.iter().all(|reserved| reserved.fits));
    assert_eq!(done.reserved.len(), 2);
    let again = reconciled(&cluster, 0, Options::default()).await;
    assert_eq!((again.lost.len(), again.may_sign), (0, true));
}

/// The third node, without its disk, goes on with the store as it is.
async fn goes_on_alone(cluster: &mut Cluster) {
    std::fs::remove_dir_all(cluster.home(2).join("data")).unwrap();
    let alone = cluster.start(2).await;
    soon("it to write", alone.in_service()).await;
    alone.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_t_nodes_hold_replaces_another_that_one_has_begun() {
    let mut cluster = with_an_older_log().await;
    goes_on_alone(&mut cluster).await;
    let told = reconciled(&cluster, 0, DRY_RUN).await;
    let [conflict, ..] = &*told.conflicts else {
        panic!("{told:?}");
    };
    assert!(
        conflict.starts_with("nonce 1 was reserved for lost"),
        "{conflict}"
    );
    assert!(told.others > 0 && !told.may_sign, "{told:?}");

    let both = [cluster.start(0).await, cluster.start(1).await];
    for node in &both {
        ballot_in(node, "lost", &[BallotState::Confirmed]).await;
    }
    // Whoever has begun the other log leaves it, and joins when it is started again.
    let third = cluster.start(2).await;
    let stopped = soon("it leaves its log", third.stopped()).await;
    assert!(
        format!("{stopped:?}").contains("started again"),
        "{stopped:?}"
    );
    drop(third);
    let third = cluster.start(2).await;
    ballot_in(&third, "lost", &[BallotState::Confirmed]).await;
    // Without its disk it signs nothing for a while.
    vote_at(&cluster, 0..2, "after", 1).await;
    for node in both.iter().chain([&third]) {
        ballot_in(node, "after", &[BallotState::Confirmed]).await;
    }
    assert_eq!(payments(&cluster).await, 3);
}

/// The age up to which the log accepts a vote. It is short because a test waits for it.
const VOTE_TIMEOUT_MS: u64 = 10_000;
const SKEW_MS: u64 = 5_000;
const WINDOW_MS: u64 = VOTE_TIMEOUT_MS + 2 * SKEW_MS;

fn with_a_short_window() -> Cluster {
    let mut cluster = Cluster::with(3, 2, |params| {
        params.vote_timeout_ms = VOTE_TIMEOUT_MS;
        params.clock_skew_ms = SKEW_MS;
    });
    cluster.etcd = None;
    cluster
}

async fn ended(audit: &dyn AuditStore, tx_id: &TxId) {
    soon("the record has its end", async {
        while audit.final_state(tx_id).await.unwrap() != Some(BallotState::Confirmed) {
            next_poll().await;
        }
    })
    .await;
}

/// Whether the lost transaction is on the chain.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Lost {
    Paid,
    /// As if it had been reserved and never sent: the ledger goes back, too.
    Unpaid,
}

/// Reserved and recorded, and then lost: the record must let another transaction have
/// the nonce that the log gives it, and forget nothing.
async fn the_record_follows_the_log(mut cluster: Cluster, fate: Lost) {
    let nodes = cluster.start_all().await;
    decided(&cluster, &nodes, "kept").await;
    let files = match fate {
        Lost::Paid => &["board.db"][..],
        Lost::Unpaid => &["board.db", "ledger.db"],
    };
    let backups = files.iter().map(|file| (file, backed_up(&cluster, file)));
    let backups: Vec<_> = backups.collect();
    decided(&cluster, &nodes, "lost").await;
    let voted_ms = now_ms();
    let (lost, other) = (TxId::new("lost").unwrap(), TxId::new("other").unwrap());
    let audit = cluster.audit();
    ended(&*audit, &lost).await;
    shut_down(nodes).await;
    for (file, backup) in backups {
        std::fs::copy(backup, closed(&cluster, file).await).unwrap();
    }
    // Its votes are too old to be said again.
    while now_ms() <= voted_ms + WINDOW_MS {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    goes_on_alone(&mut cluster).await;
    for i in 0..2 {
        let stands = audit.mark().await.unwrap();
        let told = reconciled(&cluster, i, ACCEPT_LOSS).await;
        assert!(told.may_sign && !told.conflicts.is_empty(), "{told:?}");
        assert_eq!(audit.mark().await.unwrap(), stands);
    }

    let nodes = [cluster.start(0).await, cluster.start(1).await];
    connected(&nodes[0], 1).await;
    vote_at(&cluster, 0..2, "other", 3).await;
    for node in &nodes {
        ballot_in(node, "other", &[BallotState::Confirmed]).await;
    }
    ended(&*audit, &other).await;
    for node in nodes {
        node.shutdown().await;
    }
    let row = audit.submission(&other).await.unwrap().expect("a row");
    match fate {
        // Its first nonce was used on the chain by what the log has lost.
        Lost::Paid => assert_eq!((row.nonce, payments(&cluster).await), (Some(2), 3)),
        Lost::Unpaid => assert_eq!((row.nonce, payments(&cluster).await), (Some(1), 2)),
    }
    let paid = audit.final_state(&lost).await.unwrap();
    assert_eq!(paid, Some(BallotState::Confirmed), "it is not forgotten");

    let report = check_record(cluster.config(0)).await.unwrap().report;
    assert_eq!(report.findings, []);
    let [fork] = &*report.losses.forks else {
        panic!("{:?}", report.losses.forks);
    };
    assert!(fork.parted_at < fork.reached);
    let named: Vec<_> = report.losses.submissions().collect();
    let row = named.iter().find(|row| row.place.is_some());
    let row = row.expect("the lost reservation");
    let confirmed = Some(SubmissionState::Confirmed);
    assert_eq!((row.tx_id.as_ref(), row.state), (Some(&lost), confirmed));
    assert_eq!(row.place.as_ref().map(|(_, nonce)| *nonce), Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_record_in_sqlite_follows_the_log() {
    Box::pin(the_record_follows_the_log(
        with_a_short_window(),
        Lost::Unpaid,
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_log_has_lost_and_the_chain_has_is_not_paid_twice() {
    Box::pin(the_record_follows_the_log(
        with_a_short_window(),
        Lost::Paid,
    ))
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs PostgreSQL"]
async fn the_record_in_postgres_follows_the_log() {
    let database = Postgres::shared().database();
    let mut cluster = with_a_short_window();
    cluster.postgres_url = Some(database.url());
    Box::pin(the_record_follows_the_log(cluster, Lost::Unpaid)).await;
}
