//! Tests a node whose clock is wrong. A few seconds do not matter. A node that is minutes
//! off must refuse votes, say why, and not hold up the other nodes.

use quorate_node::Condition;
use quorate_node::Faults;
use quorate_protocol::wire::BallotState;
use tonic::Code;
use tonic_types::StatusExt as _;

use crate::common::*;

fn ahead(clock_ahead_ms: i64) -> Faults {
    Faults {
        clock_ahead_ms,
        ..Faults::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn five_seconds_either_way_work() {
    let mut cluster = Cluster::new(3, 3);
    let mut nodes = Vec::new();
    for (i, ahead_ms) in [5_000, -5_000, 0].into_iter().enumerate() {
        nodes.push(cluster.start_faulty(i, ahead(ahead_ms)).await);
    }
    for node in &nodes {
        connected(node, 2).await;
    }
    for round in 0..3 {
        let tx_id = format!("tx{round}");
        vote_at(
            &cluster,
            [round, (round + 1) % 3, (round + 2) % 3],
            &tx_id,
            1,
        )
        .await;
        for node in &nodes {
            ballot_in(node, &tx_id, &[BallotState::Confirmed]).await;
        }
    }
}

async fn five_minutes(ahead_ms: i64, side: &str) {
    let mut cluster = Cluster::new(4, 3);
    let mut nodes = Vec::new();
    for i in 0..3 {
        nodes.push(cluster.start(i).await);
    }
    for node in &nodes {
        connected(node, 2).await;
    }
    let off = cluster.start_faulty(3, ahead(ahead_ms)).await;
    let found = off.until_found(|found| found.has(Condition::ClockOff));
    let found = soon("its clock is found off", found).await.unwrap();
    let finding = found
        .findings
        .iter()
        .find(|f| f.condition == Condition::ClockOff);
    let detail = &finding.unwrap().detail;
    assert!(detail.contains(side), "{detail}");
    assert!(detail.contains("correct this machine's clock"), "{detail}");
    // It can read the clocks while it is still starting, and would then give that as the reason.
    connected(&off, 0).await;
    // Its clients hear it, and where to go.
    let status = cluster.client(3).submit(number("tx", 1)).await;
    let status = refused(status, Code::Unavailable, "NODE_CLOCK_OFF");
    assert!(status.message().contains(side), "{status}");
    assert!(status.get_details_retry_info().is_some());
    // Its time moves nobody else's: they decide and submit as if it were not there.
    vote_at(&cluster, 0..3, "tx", 1).await;
    for node in &nodes {
        ballot_in(node, "tx", &[BallotState::Confirmed]).await;
    }
    let time_ms = nodes[0].look(|engine| engine.state().time_ms()).await;
    assert!(
        time_ms.unwrap() < now_ms() + 60_000,
        "the log's time is right"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn five_minutes_ahead_are_refused_and_hold_up_nobody() {
    five_minutes(300_000, "ahead of").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn five_minutes_behind_are_refused_and_hold_up_nobody() {
    five_minutes(-300_000, "behind").await;
}

/// No clock moves the log's time alone, but those of all who run do: who finds it ahead says
/// so, and until when.
#[tokio::test(flavor = "multi_thread")]
async fn a_log_that_is_ahead_says_until_when() {
    let mut cluster = Cluster::new(4, 2).without_pbft();
    let mut early = Vec::new();
    for i in 0..2 {
        early.push(cluster.start_faulty(i, ahead(7_200_000)).await);
    }
    connected(&early[0], 1).await;
    vote_at(&cluster, 0..2, "tx", 1).await;
    ballot_in(&early[0], "tx", &[BallotState::Confirmed]).await;
    for node in early {
        node.shutdown().await;
    }
    let node = cluster.start(2).await;
    let found = node.until_found(|found| found.has(Condition::LogAhead));
    let found = soon("the log's time is found ahead", found).await.unwrap();
    let finding = found
        .findings
        .iter()
        .find(|f| f.condition == Condition::LogAhead);
    let detail = &finding.unwrap().detail;
    assert!(
        detail.contains(" ahead of this node's clock, until 20"),
        "{detail}"
    );
    let config = cluster.config(1);
    let look = quorate_node::offline::audit::look_at_log(config)
        .await
        .unwrap();
    assert!(look.ahead.is_some_and(|ahead| ahead.contains("until 20")));
}
