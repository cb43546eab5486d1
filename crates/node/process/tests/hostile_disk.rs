//! Tests a node whose disk is full or fails. On a full disk, it must store stops, refuse all else, and
//! resume by itself. After a failed write, it must exit and lose nothing that it has acknowledged.
//!
//! These tests only tell the node that its disk is full, so they need no privileges. The table of
//! stops and the test of a year fill a real file system.

use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use crate::common::*;
use crate::notify::{create, requests, takes_requests};
use quorate_grpc::v1::operator_service_client::OperatorServiceClient;
use quorate_grpc::v1::policy_service_client::PolicyServiceClient;
use quorate_node::record::pause_marks::Mark;
use quorate_node::{Condition, Config, Node, NodeHandle, Parts, Readiness, Stopped};
use quorate_protocol::wire::{self, BallotState, DrainRequest, RequestAct, SubmitRequest, WaitFor};
use quorate_testkit::servers::usual_command;
use tempfile::TempDir;
use tonic::Code;
use tonic::transport::Channel;
use tonic_types::StatusExt as _;

/// Names the configuration file for the child process.
const CONFIG: &str = "QUORATE_TEST_CONFIG";

/// Not a test: what the child process runs. It does nothing in the parent.
#[tokio::test(flavor = "multi_thread")]
async fn the_child_process() {
    let Ok(path) = std::env::var(CONFIG) else {
        return;
    };
    let config = Config::load(Some(Path::new(&path)), &[]).unwrap();
    let parts = tokio::task::block_in_place(|| Parts::open(&config)).unwrap();
    let node = Node::start(parts).await.unwrap();
    takes_requests(&[&node]).await;
    println!("\nready");
    let how = node.stopped().await;
    println!("\nstopped {how:?}");
}

/// The library of `hostile_disk.c`, the files that control it, and the node's configuration.
struct FailingDisk(TempDir);

impl FailingDisk {
    fn under(cluster: &mut Cluster) -> Self {
        // The usual directory for temporary files may not allow programs.
        let dir = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
        std::fs::write(dir.path().join("disk.c"), include_str!("hostile_disk.c")).unwrap();
        let mut compiler = usual_command("cc");
        compiler.args("-Wall -shared -fPIC disk.c -o disk.so".split(' '));
        assert!(compiler.current_dir(&dir).status().unwrap().success());
        std::fs::write(dir.path().join("node.toml"), cluster.hand_over(0)).unwrap();
        Self(dir)
    }

    fn fail_once(&self, fault: &str) {
        std::fs::write(self.0.path().join(fault), "").unwrap();
    }

    /// Starts the node, and waits until it is in service.
    fn start(&self) -> Process {
        let process = self.spawn();
        process.line_after("ready");
        process
    }

    fn spawn(&self) -> Process {
        let mut child = usual_command(std::env::current_exe().unwrap())
            .args(["--exact", "hostile_disk::the_child_process", "--nocapture"])
            .env(CONFIG, self.0.path().join("node.toml"))
            .env("LD_PRELOAD", self.0.path().join("disk.so"))
            .env("DISK_FAULTS", self.0.path())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let (tell, says) = channel();
        std::thread::spawn(move || {
            lines
                .map_while(Result::ok)
                .try_for_each(|line| tell.send(line))
        });
        Process { child, says }
    }
}

/// A child that dies with its test.
struct Process {
    child: Child,
    says: Receiver<String>,
}

impl Process {
    fn line_after(&self, words: &str) -> String {
        loop {
            let line = self.says.recv_timeout(Duration::from_secs(120));
            if let Some(rest) = line.expect(words).strip_prefix(words) {
                return rest.to_owned();
            }
        }
    }

    /// Waits until the node has failed, and returns its reason.
    fn failure(self) -> String {
        self.line_after("stopped Failed")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

async fn confirmed(cluster: &Cluster, tx_id: &str) -> Result<(), tonic::Status> {
    let request = SubmitRequest {
        wait: WaitFor::Confirmed.into(),
        ..number(tx_id, 1)
    };
    let answer = cluster.client(0).submit(request).await?.into_inner();
    assert_eq!(answer.ballot.unwrap().state(), BallotState::Confirmed);
    Ok(())
}

fn policy(cluster: &Cluster) -> PolicyServiceClient<Channel> {
    PolicyServiceClient::new(cluster.channel(0, &cluster.person(0, "operator")))
}

async fn paused(cluster: &Cluster) -> Option<wire::Paused> {
    let state = policy(cluster).get_policy(wire::GetPolicyRequest {}).await;
    state.unwrap().into_inner().paused
}

async fn pause_reasons(cluster: &Cluster) -> String {
    let pauses = paused(cluster).await.expect("a pause");
    pauses.all().map(|pause| &*pause.reason).collect()
}

async fn resume(cluster: &Cluster) -> Result<(), tonic::Status> {
    policy(cluster)
        .resume(wire::ResumeRequest {})
        .await
        .map(drop)
}

async fn answer(
    cluster: &Cluster,
    act: RequestAct,
    name: &wire::RequestName,
) -> Result<wire::AnswerResult, tonic::Status> {
    let request = wire::AnswerRequestsRequest {
        act: act.into(),
        requests: vec![name.clone()],
        reason: "wrong amount".into(),
    };
    let answered = requests(cluster, 0, "client")
        .answer_requests(request)
        .await?;
    Ok(answered.into_inner().results.remove(0))
}

async fn status_of(cluster: &Cluster, tx_id: &str) -> String {
    let request = wire::GetPaymentRequest {
        tx_id: tx_id.into(),
        compare: false,
    };
    let found = requests(cluster, 0, "client").get_payment(request).await;
    found.unwrap().into_inner().payments.remove(0).status
}

async fn until_status(cluster: &Cluster, tx_id: &str, status: &str) {
    let reached = async {
        while status_of(cluster, tx_id).await != status {
            next_poll().await;
        }
    };
    soon(status, reached).await;
}

async fn until_found(node: &NodeHandle, wanted: impl Fn(&Readiness) -> bool) -> Readiness {
    soon("a finding", node.until_found(wanted)).await.unwrap()
}

fn warns(found: &Readiness, wanted: &str) -> bool {
    found
        .warnings()
        .any(|warning| warning.condition.word() == wanted)
}

/// Each fault is followed by the name of the store that the node must blame.
async fn exits_after_each(mut cluster: Cluster, faults: &[(&str, &str)]) {
    cluster.postgres_url = None;
    let disk = FailingDisk::under(&mut cluster);
    let mut node = disk.start();
    confirmed(&cluster, "before").await.unwrap();
    for (number, (fault, store)) in faults.iter().enumerate() {
        let tx_id = format!("during-{number}");
        disk.fail_once(fault);
        // Whether these are answered depends on when the store is written.
        let calls = async {
            let request = format!("request-{number}");
            let _ = create(requests(&cluster, 0, "client"), &[&request], "").await;
            let _ = confirmed(&cluster, &tx_id).await;
            std::future::pending().await
        };
        let why: String = tokio::select! {
            why = tokio::task::spawn_blocking(move || node.failure()) => why.unwrap(),
            never = calls => never,
        };
        assert!(why.contains(store), "{fault}: {why}");
        node = disk.start();
        confirmed(&cluster, &tx_id).await.unwrap();
    }
    let other = cluster.client(0).submit(number("before", 2)).await;
    refused(other, Code::FailedPrecondition, "SECOND_CHOICE");
    assert_eq!(paused(&cluster).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_failed_write_of_any_store_ends_the_node() {
    let mut cluster = Cluster::new(1, 1);
    cluster.etcd = None;
    let faults = [
        ("write-runs.db-wal", "runs.db"),
        ("flush-journal.db-wal", "journal"),
        ("write-journal.db-wal", "journal"),
        ("flush-board.db-wal", "board.db"),
        ("flush-audit.db-wal", "audit.db"),
        ("flush-ledger.db-wal", "ledger"),
        ("write-log.db-wal", "log.db"),
    ];
    exits_after_each(cluster, &faults).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_failed_flush_of_pbft_ends_the_node() {
    let mut cluster = Cluster::new(1, 1);
    cluster.etcd = Some(PBFT.to_owned());
    exits_after_each(cluster, &[("flush-00000000000000000000.wal", "pbft")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_is_announced_stores_stops_and_passes() {
    let mut cluster = Cluster::new(2, 2);
    cluster.etcd = Some(PBFT.to_owned());
    let free = Arc::new(AtomicU64::new(u64::MAX));
    let limit = |parts: &mut Parts| parts.faults.free_bytes = Some(free.clone());
    let mut node = cluster.start_with(0, limit).await;
    let peer = cluster.start(1).await;
    takes_requests(&[&node, &peer]).await;
    let fraud = create(requests(&cluster, 0, "client"), &["fraud"], "")
        .await
        .unwrap();
    let spare = cluster.home(0).join("data/space.spare").metadata().unwrap();
    assert!(spare.blocks() * 512 >= 2 << 20);

    free.store(6 << 20, Ordering::Relaxed);
    until_found(&node, |found| found.is_ready() && warns(found, "disk_low")).await;
    let (_, metrics) = scrape::get(node.health_addr().unwrap(), "/metrics").await;
    assert!(
        metrics.contains("\nquorate_disk_low 1") && metrics.contains("quorate_disk_free_bytes{")
    );

    free.store(400_000, Ordering::Relaxed);
    let status = refused(
        confirmed(&cluster, "full").await,
        Code::Unavailable,
        "NO_ROOM",
    );
    assert!(status.get_details_retry_info().is_some());
    let declined = answer(&cluster, RequestAct::Decline, &fraud).await.unwrap();
    assert!(declined.payment.unwrap().stop_unpublished);
    assert!(declined.error.unwrap().message.contains("disk is full"));
    until_found(&peer, |found| warns(found, "too_few_at_work")).await;
    let found = until_found(&node, |found| found.has(Condition::NoRoom)).await;
    assert!(!found.has(Condition::LogUnavailable) && !warns(&found, "no_node_to_spare"));

    // The decline is on the disk, so a crash needs no pause.
    node.kill().await;
    node = cluster.start_with(0, limit).await;
    assert_eq!(paused(&cluster).await, None);
    free.store(u64::MAX, Ordering::Relaxed);
    takes_requests(&[&node]).await;
    until_status(&cluster, "fraud", "DECLINED").await;

    // This time, PBFT continues in the same process.
    free.store(0, Ordering::Relaxed);
    let pause = policy(&cluster).pause(wire::PauseRequest::default()).await;
    assert!(pause.unwrap().into_inner().warning.contains("disk is full"));
    refused(resume(&cluster).await, Code::Unavailable, "NO_ROOM");
    free.store(u64::MAX, Ordering::Relaxed);
    resume(&cluster).await.unwrap();
    vote_at(&cluster, 0..2, "after", 1).await;
    ballot_in(&node, "after", &[BallotState::Confirmed]).await;
    until_found(&peer, |found| !warns(found, "too_few_at_work")).await;

    free.store(0, Ordering::Relaxed);
    let operator = cluster.channel(0, &cluster.person(0, "operator"));
    OperatorServiceClient::new(operator)
        .drain(DrainRequest {})
        .await
        .unwrap();
    assert_eq!(soon("the end", node.stopped()).await, Stopped::Shutdown);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_that_cannot_be_stored_makes_a_node_start_paused() {
    let mut cluster = Cluster::new(1, 1).without_pbft();
    let disk = FailingDisk::under(&mut cluster);
    let mut node = disk.start();
    let fraud = create(requests(&cluster, 0, "client"), &["fraud"], "")
        .await
        .unwrap();
    let data_dir = cluster.home(0).join("data");
    // A trigger fails this very commit, and not one that happens to come just before it.
    let journal = rusqlite::Connection::open(data_dir.join("journal.db")).unwrap();
    let trigger = "CREATE TRIGGER fault BEFORE INSERT ON consent \
         WHEN instr(NEW.value, CAST('wrong amount' AS BLOB)) BEGIN SELECT RAISE(ABORT, 'fault'); END";
    drop(node);
    journal.execute_batch(trigger).unwrap();
    Mark::Requested.set(&data_dir, "theft").unwrap();
    node = disk.start();
    assert_eq!(paused(&cluster).await.unwrap().reason, "theft");

    for was_paused in [true, false] {
        let declined = answer(&cluster, RequestAct::Decline, &fraud).await;
        assert!(!declined.is_ok_and(|result| result.error.is_none()));
        node.failure();
        node = disk.start();
        let reason = pause_reasons(&cluster).await;
        assert!(reason.contains("may have lost"), "{reason}");
        assert_eq!(reason.contains("theft"), was_paused);
        resume(&cluster).await.unwrap();
    }
    drop(node);
    let _again = disk.start();
    assert_eq!(paused(&cluster).await, None);
}

/// An answer may name the disk's error, but nobody's stop.
fn assert_blames_nobody(answer: &impl std::fmt::Debug) {
    let text = format!("{answer:?}");
    for word in ["withdr", "decline", "somebody"] {
        assert!(!text.contains(word), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_or_replaced_journal_ends_the_node_and_pauses_its_next_start() {
    for is_replaced in [false, true] {
        let mut cluster = Cluster::new(1, 1).without_pbft();
        let disk = FailingDisk::under(&mut cluster);
        let node = disk.start();
        let data_dir = cluster.home(0).join("data");
        let journal = data_dir.join("journal.db");
        if is_replaced {
            std::fs::copy(&journal, data_dir.join("copy")).unwrap();
            std::fs::rename(data_dir.join("copy"), &journal).unwrap();
        } else {
            std::fs::remove_file(&journal).unwrap();
            std::fs::remove_file(data_dir.join("log.db")).unwrap();
        }
        assert_blames_nobody(&confirmed(&cluster, "after").await.unwrap_err());
        let why = node.failure();
        let what = if is_replaced { "replaced" } else { "deleted" };
        assert!(why.contains(&format!("journal.db was {what}")), "{why}");

        let _again = disk.spawn();
        let answers = async {
            let request = wire::GetPolicyRequest {};
            while policy(&cluster).get_policy(request).await.is_err() {
                next_poll().await;
            }
        };
        soon("the next start", answers).await;
        let reason = pause_reasons(&cluster).await;
        assert!(reason.contains("journal.db was deleted or"), "{reason}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_node_notices_that_another_store_is_gone() {
    let mut cluster = Cluster::new(1, 1);
    cluster.etcd = Some(PBFT.to_owned());
    let disk = FailingDisk::under(&mut cluster);
    for name in ["log.db", "pbft"] {
        let node = disk.start();
        assert_eq!(paused(&cluster).await, None);
        let path = cluster.home(0).join("data").join(name);
        std::fs::rename(&path, path.with_file_name("moved")).unwrap();
        let why = node.failure();
        assert!(why.contains(&format!("{name} was deleted")), "{why}");
        std::fs::rename(path.with_file_name("moved"), &path).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_read_of_the_journal_ends_the_node_and_stops_no_payment() {
    let mut cluster = Cluster::new(1, 1).without_pbft();
    let disk = FailingDisk::under(&mut cluster);
    let mut node = disk.start();
    let journal = rusqlite::Connection::open(cluster.home(0).join("data/journal.db")).unwrap();
    for is_review in [false, true] {
        let tx_id = format!("during-{is_review}");
        // A missing table fails the engine's read, and not one that happens to come just before it.
        let hide = "ALTER TABLE veto RENAME TO hidden; ALTER TABLE id_decline RENAME TO hidden_too";
        journal.execute_batch(hide).unwrap();
        if is_review {
            let value = quorate_protocol::Choice::from(quorate_protocol::Value::Number(1));
            let item = wire::RequestItem {
                tx_id: tx_id.clone(),
                what: Some(wire::request_item::What::Value((&value).into())),
                ..Default::default()
            };
            let review = wire::ReviewRequest {
                items: vec![item],
                for_vote: true,
                ..Default::default()
            };
            let answer = requests(&cluster, 0, "client").review(review).await;
            assert_blames_nobody(&answer.unwrap_err());
        } else {
            let refusal = confirmed(&cluster, &tx_id).await.unwrap_err();
            assert!(refusal.message().contains("cannot read"), "{refusal}");
            assert_blames_nobody(&refusal);
        }
        let why = node.failure();
        assert!(why.contains("cannot read") && why.contains("journal.db"));

        let show = "ALTER TABLE hidden RENAME TO veto; ALTER TABLE hidden_too RENAME TO id_decline";
        journal.execute_batch(show).unwrap();
        node = disk.start();
        confirmed(&cluster, &tx_id).await.unwrap();
    }
}
