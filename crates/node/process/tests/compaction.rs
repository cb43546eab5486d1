//! Tests that nodes remove old segments from etcd, and that nothing depends on them being
//! there. This covers a node that lost its disk, a comparison of the audit record with the
//! log, and an etcd that lost all its data.

use std::time::Duration;

use quorate_grpc::v1::operator_service_client::OperatorServiceClient;
use quorate_node::offline::audit::check_record;
use quorate_node::{Faults, NodeHandle};
use quorate_protocol::TxId;
use quorate_protocol::rules::digest_of;
use quorate_protocol::wire::submit_request::Vote;
use quorate_protocol::wire::{BallotState, ProposeRulesRequest, SubmitRequest};
use quorate_testkit::servers::Etcd;
use tonic::Code;

use crate::common::*;

/// A day and some hours.
const LATER_MS: i64 = 30 * 3_600_000;

async fn start_later(cluster: &mut Cluster) -> Vec<NodeHandle> {
    let mut nodes = Vec::new();
    for i in 0..4 {
        let faults = Faults {
            clock_ahead_ms: LATER_MS,
            ..Faults::default()
        };
        nodes.push(cluster.start_faulty(i, faults).await);
    }
    for node in &nodes {
        connected(node, 3).await;
    }
    nodes
}

async fn confirm(cluster: &Cluster, nodes: &[NodeHandle], tx_id: &str) {
    vote_at(cluster, 0..3, tx_id, 1).await;
    for node in nodes {
        ballot_in(node, tx_id, &[BallotState::Confirmed]).await;
    }
}

async fn lower_threshold(cluster: &Cluster, nodes: &[NodeHandle]) {
    let document = cluster
        .rules
        .amended(cluster.rules.records(), 2, cluster.rules.settings());
    let vote = SubmitRequest {
        vote: Some(Vote::Data(digest_of(&document).0.to_vec())),
        ..number("rules:2:1", 0)
    };
    let mut operator =
        OperatorServiceClient::new(cluster.channel(0, &cluster.person(0, "operator")));
    operator
        .propose_rules(ProposeRulesRequest { document })
        .await
        .unwrap();
    for (i, node) in nodes[..3].iter().enumerate() {
        if i > 0 {
            ballot_in(node, "rules:2:1", &[BallotState::Collecting]).await;
        }
        cluster.client(i).submit(vote.clone()).await.unwrap();
    }
    for node in nodes {
        ballot_in(node, "rules:2:1", &[BallotState::Confirmed]).await;
    }
}

async fn shut_down(nodes: Vec<NodeHandle>) {
    for node in nodes {
        node.shutdown().await;
    }
}

/// Gives the cluster an empty store; and the key of its first segment.
fn empty_store(cluster: &mut Cluster, etcd: &Etcd) -> String {
    let prefix = etcd.fresh_prefix();
    cluster.etcd = Some(format!(
        "coordinator = \"etcd\"\netcd_endpoints = {:?}\netcd_prefix = {prefix:?}",
        etcd.endpoints()
    ));
    format!("{}/segments/{:020}", prefix.trim_end_matches('/'), 1)
}

fn has(etcd: &Etcd, key: &str) -> bool {
    tokio::task::block_in_place(|| etcd.count(key) > 0)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn what_is_old_leaves_etcd_and_who_comes_anew_has_it_from_its_peers() {
    let etcd = tokio::task::block_in_place(Etcd::shared);
    let mut cluster = Cluster::new(4, 3);
    let first = empty_store(&mut cluster, etcd);
    let nodes = cluster.start_all().await;
    confirm(&cluster, &nodes, "old").await;
    lower_threshold(&cluster, &nodes).await;
    assert!(has(etcd, &first));
    shut_down(nodes).await;

    let nodes = start_later(&mut cluster).await;
    confirm(&cluster, &nodes, "new").await;
    let gone = async {
        while has(etcd, &first) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    soon("the old segments have gone", gone).await;
    shut_down(nodes).await;

    std::fs::remove_dir_all(cluster.home(3).join("data")).unwrap();
    let nodes = start_later(&mut cluster).await;
    assert!(!has(etcd, &first));
    ballot_in(&nodes[3], "new", &[BallotState::Confirmed]).await;
    let log_state = nodes[3]
        .look(|engine| engine.state().clone())
        .await
        .unwrap();
    let old = TxId::new("old").unwrap();
    // By now it may be collected.
    let state = log_state.ballot(&old).map(|ballot| ballot.state);
    assert_eq!(
        state.or(log_state.collected(&old)),
        Some(BallotState::Confirmed)
    );
    assert_eq!(
        (log_state.reservations(), log_state.rules().epoch()),
        (2, 2)
    );
    let again = cluster.client(3).submit(number("old", 2)).await;
    assert_eq!(again.unwrap_err().code(), Code::FailedPrecondition);
    let report = check_record(cluster.config(3)).await.unwrap().report;
    assert_eq!(report.findings, []);
    // The first to start must hold all of the log.
    let end = log_state.head().number;
    let read = async {
        while nodes[0].look(|engine| engine.position()).await.unwrap() < end {
            next_poll().await;
        }
    };
    soon("the log's end", read).await;
    shut_down(nodes).await;

    empty_store(&mut cluster, etcd);
    let nodes = start_later(&mut cluster).await;
    confirm(&cluster, &nodes, "after").await;
    shut_down(nodes).await;
}
