//! Tests a node whose disk is full, in a separate process. The node must refuse votes, obey
//! stops, lose nothing that it acknowledged, and resume by itself when there is space.
//!
//! A file size limit simulates the full disk. It makes every write fail in the same way,
//! and it needs no privileges.

use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

use crate::common::*;
use crate::notify::{create, requests, takes_requests};
use quorate_engine::{ChainAsk, Effect, Record};
use quorate_grpc::v1::operator_service_client::OperatorServiceClient;
use quorate_grpc::v1::policy_service_client::PolicyServiceClient;
use quorate_node::record::pause_marks::Mark;
use quorate_node::{Config, Fate, Node, OnEffect, Parts};
use quorate_protocol::wire::{
    self, BallotState, DrainRequest, RequestAct, StatusRequest, SubmitRequest, WaitFor,
};
use tonic::Code;
use tonic::transport::Channel;
use tonic_types::StatusExt as _;

/// Names the configuration file for the child process.
const CONFIG: &str = "QUORATE_TEST_CONFIG";

/// The disk becomes full just before the node would deliver this payment.
const LAST_MOMENT: &str = "last-moment";

fn limit_files(pid: u32, bytes: &str) {
    let limited = Command::new("prlimit")
        .arg(format!("--pid={pid}"))
        .arg(format!("--fsize={bytes}:unlimited"))
        .status();
    assert!(limited.expect("prlimit runs").success());
}

/// Fills the disk when the segment with the decision of [`LAST_MOMENT`] arrives, and reports deliveries.
fn fill_at_the_last_moment() -> OnEffect {
    let is_decided = AtomicBool::new(false);
    Arc::new(move |effect| {
        match effect {
            Effect::Persist(Record::Outcome { tx_id, .. }) => {
                is_decided.store(tx_id.as_str() == LAST_MOMENT, Ordering::Relaxed);
            }
            Effect::Persist(Record::Segment { .. })
                if is_decided.swap(false, Ordering::Relaxed) =>
            {
                limit_files(std::process::id(), "0");
            }
            Effect::Chain {
                ask: ChainAsk::Deliver(_),
                ..
            } => println!("\ndelivers"),
            _ => {}
        }
        Fate::Go
    })
}

/// Not a test: what the child process runs. It does nothing in the parent.
#[tokio::test(flavor = "multi_thread")]
async fn the_child_process() {
    let Ok(path) = std::env::var(CONFIG) else {
        return;
    };
    let config = Config::load(Some(Path::new(&path)), &[]).unwrap();
    let mut parts = tokio::task::block_in_place(|| Parts::open(&config)).unwrap();
    parts.faults.on_effect = Some(fill_at_the_last_moment());
    let node = Node::start(parts).await.unwrap();
    takes_requests(&[&node]).await;
    println!("\nready {}", node.health_addr().unwrap());
    let how = node.stopped().await;
    // The operator's answer is on its way until then.
    node.shutdown().await;
    println!("\nstopped {how:?}");
}

/// A child that dies with its test.
struct Process {
    child: Child,
    health: std::net::SocketAddr,
    says: Receiver<String>,
}

impl Process {
    /// Starts it, deaf to the signal that a write beyond the limit gives, and waits
    /// until it is in service.
    fn start(config: &Path) -> Self {
        let mut child = Command::new("sh")
            .args(["-c", "trap '' XFSZ; exec \"$0\" \"$@\""])
            .arg(std::env::current_exe().unwrap())
            .args(["--exact", "hostile_disk::the_child_process", "--nocapture"])
            .env(CONFIG, config)
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut lines = lines.map_while(Result::ok);
        let health = lines.find_map(|line| line.strip_prefix("ready ")?.parse().ok());
        let health = health.expect("it did not come into service");
        // Whoever writes to a pipe that nobody reads waits, or dies.
        let (tell, says) = channel();
        std::thread::spawn(move || {
            for line in lines {
                // The test may have ended.
                let _ = tell.send(line);
            }
        });
        Self {
            child,
            health,
            says,
        }
    }

    /// How the node has ended, by its own words.
    fn ended(&self) -> String {
        loop {
            let line = self.says.recv_timeout(Duration::from_secs(60));
            if let Some(how) = line.expect("it ends").strip_prefix("stopped ") {
                return how.to_owned();
            }
        }
    }

    /// From now on no file of its may grow beyond so many bytes.
    fn limit_files(&self, bytes: &str) {
        limit_files(self.child.id(), bytes);
    }

    fn is_alive(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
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

#[tokio::test(flavor = "multi_thread")]
async fn a_full_disk_refuses_votes_loses_nothing_and_passes() {
    let mut cluster = Cluster::new(1, 1);
    let config = cluster.shared().with_file_name("full.toml");
    std::fs::write(&config, cluster.hand_over(0)).unwrap();
    let mut node = Process::start(&config);
    confirmed(&cluster, "before").await.unwrap();

    node.limit_files("0");
    // The first meets the journal as it fails, the others are refused at once.
    for tx_id in ["full1", "full2", "full3"] {
        let status = cluster.client(0).submit(number(tx_id, 1)).await;
        let status = refused(status, Code::Unavailable, "NO_ROOM");
        assert!(status.message().contains("make room"), "{status}");
        assert!(status.get_details_retry_info().is_some());
    }
    // It says so, and answers questions.
    let told = soon("it says what is wrong", async {
        loop {
            let (status, body) = scrape::get(node.health, "/ready").await;
            if status == 503 && body.contains("no_room") {
                return body;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
    assert!(told.await.contains("Free some space"));
    let status = StatusRequest {
        tx_id: "before".into(),
    };
    let ballot = cluster.client(0).status(status).await.unwrap().into_inner();
    assert_eq!(ballot.ballot.unwrap().state(), BallotState::Confirmed);
    assert!(node.is_alive(), "a full disk is no crash");

    node.limit_files("unlimited");
    // The same vote again, as it was told to.
    let again = soon("there is room", async {
        while let Err(status) = confirmed(&cluster, "full1").await {
            assert_eq!(status.code(), Code::Unavailable, "{status:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    });
    again.await;
    assert!(node.is_alive());
    // Killed and started again, it knows all that it acknowledged.
    drop(node);
    let _again = Process::start(&config);
    for tx_id in ["before", "full1"] {
        let other = cluster.client(0).submit(number(tx_id, 2)).await;
        refused(other, Code::FailedPrecondition, "SECOND_CHOICE");
        confirmed(&cluster, tx_id).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_room_drains_like_any_other() {
    let mut cluster = Cluster::new(1, 1);
    let config = cluster.shared().with_file_name("full.toml");
    std::fs::write(&config, cluster.hand_over(0)).unwrap();
    let node = Process::start(&config);
    node.limit_files("0");
    let status = cluster.client(0).submit(number("full", 1)).await;
    refused(status, Code::Unavailable, "NO_ROOM");
    let operator = cluster.channel(0, &cluster.person(0, "operator"));
    let mut operator = OperatorServiceClient::new(operator);
    operator.drain(DrainRequest {}).await.unwrap();
    let ended = tokio::task::spawn_blocking(move || node.ended());
    assert_eq!(ended.await.unwrap(), "Shutdown");
}

fn policy(cluster: &Cluster) -> PolicyServiceClient<Channel> {
    PolicyServiceClient::new(cluster.channel(0, &cluster.person(0, "operator")))
}

async fn paused(cluster: &Cluster) -> Option<wire::Paused> {
    let state = policy(cluster).get_policy(wire::GetPolicyRequest {}).await;
    state.unwrap().into_inner().paused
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
        reason: String::new(),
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

#[tokio::test(flavor = "multi_thread")]
async fn a_stop_on_a_full_disk_overtakes_what_was_waiting() {
    let mut cluster = Cluster::new(1, 1).without_pbft();
    let config = cluster.shared().with_file_name("full.toml");
    std::fs::write(&config, cluster.hand_over(0)).unwrap();
    let node = Process::start(&config);
    let fraud = create(requests(&cluster, 0, "client"), &["fraud"], "")
        .await
        .unwrap();
    refused(
        confirmed(&cluster, LAST_MOMENT).await,
        Code::Unavailable,
        "NO_ROOM",
    );

    // The commands read a payment before they stop it, and a segment is waiting for the disk.
    assert_eq!(status_of(&cluster, "fraud").await, "OPEN");
    let declined = answer(&cluster, RequestAct::Decline, &fraud).await.unwrap();
    assert!(declined.payment.unwrap().stop_unpublished);
    assert!(declined.error.unwrap().message.contains("disk is full"));
    let pause = policy(&cluster).pause(wire::PauseRequest::default()).await;
    assert!(pause.unwrap().into_inner().warning.contains("disk is full"));
    refused(resume(&cluster).await, Code::Unavailable, "NO_ROOM");

    node.limit_files("unlimited");
    until_status(&cluster, "fraud", "DECLINED").await;
    assert!(node.says.try_iter().all(|line| line != "delivers"));
    assert_eq!(status_of(&cluster, LAST_MOMENT).await, "SUBMITTED");
    resume(&cluster).await.unwrap();
    until_status(&cluster, LAST_MOMENT, "CONFIRMED").await;

    // This vote is still waiting for its signature when the pause comes.
    node.limit_files("0");
    refused(
        confirmed(&cluster, "direct").await,
        Code::Unavailable,
        "NO_ROOM",
    );
    policy(&cluster)
        .pause(wire::PauseRequest::default())
        .await
        .unwrap();
    node.limit_files("unlimited");
    create(requests(&cluster, 0, "client"), &["later"], "")
        .await
        .unwrap();
    let direct = StatusRequest {
        tx_id: "direct".into(),
    };
    let unknown = cluster.client(0).status(direct).await.unwrap_err();
    assert_eq!(unknown.code(), Code::NotFound);
    resume(&cluster).await.unwrap();

    // Every stop was written in the end, and a refused vote is not a stop.
    node.limit_files("0");
    refused(
        confirmed(&cluster, "full").await,
        Code::Unavailable,
        "NO_ROOM",
    );
    drop(node);
    let _again = Process::start(&config);
    assert_eq!(paused(&cluster).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mark_makes_a_node_start_paused() {
    let mut cluster = Cluster::new(1, 1).without_pbft();
    let config = cluster.shared().with_file_name("full.toml");
    std::fs::write(&config, cluster.hand_over(0)).unwrap();
    let mut node = Process::start(&config);
    let fraud = create(requests(&cluster, 0, "client"), &["fraud"], "")
        .await
        .unwrap();
    refused(
        confirmed(&cluster, LAST_MOMENT).await,
        Code::Unavailable,
        "NO_ROOM",
    );
    drop(node);
    Mark::Requested
        .set(&cluster.home(0).join("data"), "theft")
        .unwrap();
    node = Process::start(&config);
    assert_eq!(paused(&cluster).await.unwrap().reason, "theft");

    for was_paused in [true, false] {
        let status = if was_paused { "SUBMITTED" } else { "CONFIRMED" };
        node.limit_files("0");
        answer(&cluster, RequestAct::Decline, &fraud).await.unwrap();
        drop(node);
        node = Process::start(&config);
        let reason = paused(&cluster).await.unwrap().reason;
        assert!(reason.contains("may have lost"), "{reason}");
        assert_eq!(reason.contains("theft"), was_paused);
        assert_eq!(status_of(&cluster, LAST_MOMENT).await, status);
        resume(&cluster).await.unwrap();
        until_status(&cluster, LAST_MOMENT, "CONFIRMED").await;
    }
    drop(node);
    let _again = Process::start(&config);
    assert_eq!(paused(&cluster).await, None);
}
