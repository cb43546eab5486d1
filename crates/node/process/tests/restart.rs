//! Tests that state survives a kill, a crash after the sign guard was written, a drain, and
//! a lost connection to the log's store.

use std::time::{Duration, Instant};

use crate::common::scrape::Samples;
use crate::common::*;
use quorate_engine::Effect;
use quorate_node::record::journal::JournalError;
use quorate_node::{Faults, Hurt, Network, Node, StartError, Stopped};
use quorate_protocol::TxId;
use quorate_protocol::wire::{BallotState, StatusRequest, SubmitRequest, WaitFor};
use tonic::Code;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_killed_in_a_ballot_comes_back_and_agrees() {
    let mut cluster = Cluster::new(5, 4);
    let mut nodes = cluster.start_all().await;
    vote_at(&cluster, 0..3, "tx", 7).await;
    let first = nodes.remove(0);
    let generation = first.look(|engine| engine.generation()).await.unwrap();
    first.kill().await;
    // The others decide without it.
    vote_at(&cluster, [3], "tx", 7).await;
    for node in &nodes {
        ballot_in(node, "tx", &[BallotState::Confirmed]).await;
    }
    let again = cluster.start(0).await;
    connected(&again, 4).await;
    let ballot = ballot_in(&again, "tx", &[BallotState::Confirmed]).await;
    assert_eq!(ballot.tally[0].count, 4);
    assert!(again.look(|engine| engine.generation()).await.unwrap() > generation);
    assert_eq!(
        again
            .look(|engine| engine.state().is_banned(engine.node_id()))
            .await,
        Some(false)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sign_guard_outlives_the_process() {
    let mut cluster = Cluster::new(3, 3);
    // With PBFT the log takes two.
    let _other = cluster.start(1).await;
    // It crashes after its choice is durable and before anybody hears of the vote.
    let faults = Faults::crash_before(|effect| {
        matches!(effect, Effect::Sign { key, .. }
            if *key == quorate_protocol::statement::KeyRole::Vote)
    });
    let node = cluster.start_faulty(0, faults).await;
    connected(&node, 0).await;
    let mut client = cluster.client(0);
    let (submitted, stopped) = tokio::join!(client.submit(number("tx", 1)), node.stopped());
    assert_eq!(stopped, Stopped::Crash);
    assert!(submitted.is_err());
    drop(node);
    let again = cluster.start(0).await;
    connected(&again, 0).await;
    let mut client = cluster.client(0);
    let second = client.submit(number("tx", 2)).await;
    refused(second, Code::FailedPrecondition, "SECOND_CHOICE");
    client.submit(number("tx", 1)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn draining_answers_who_waits_and_loses_nothing() {
    let mut cluster = Cluster::new(3, 3);
    let mut nodes = cluster.start_all().await;
    vote_at(&cluster, 0..1, "kept", 1).await;
    // A client waits for a decision that does not come.
    let mut client = cluster.client(0);
    let waiting = tokio::spawn(async move {
        let request = SubmitRequest {
            wait: WaitFor::Decided.into(),
            ..number("waits", 1)
        };
        client.submit(request).await
    });
    ballot_in(&nodes[1], "waits", &[BallotState::Collecting]).await;
    let began = Instant::now();
    nodes.remove(0).shutdown().await;
    assert!(began.elapsed() < Duration::from_secs(30));
    let status = waiting.await.unwrap().unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status:?}");
    assert_eq!(reason(&status), "SHUTTING_DOWN");
    // Its peers heard a goodbye, or at least the end.
    let look = |engine: &quorate_engine::Engine| (engine.connected().count() == 1).then_some(());
    soon("the peers notice", nodes[0].until(look))
        .await
        .unwrap();

    // What was acknowledged is there, and the ballots go on.
    let again = cluster.start(0).await;
    connected(&again, 2).await;
    for tx_id in ["kept", "waits"] {
        let request = StatusRequest {
            tx_id: tx_id.into(),
        };
        let ballot = cluster
            .client(0)
            .status(request)
            .await
            .unwrap()
            .into_inner()
            .ballot;
        assert_eq!(ballot.unwrap().tally[0].count, 1);
        vote_at(&cluster, 1..3, tx_id, 1).await;
        ballot_in(&again, tx_id, &[BallotState::Confirmed]).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_trustee_runs_once() {
    let mut cluster = Cluster::new(1, 1);
    let node = cluster.start(0).await;
    let mut parts = cluster.parts_on_any_port(0);
    let second = Node::start(parts).await.err().expect("refused");
    assert!(
        matches!(second, StartError::Journal(JournalError::InUse(_))),
        "{second}"
    );
    node.kill().await;
    parts = cluster.parts_on_any_port(0);
    let third = Node::start(parts).await.unwrap();
    connected(&third, 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn parts_that_do_not_belong_together_do_not_start() {
    let cluster = Cluster::new(2, 2);
    let start = async |change: &dyn Fn(&mut quorate_node::Parts)| {
        let mut parts = cluster.parts_on_any_port(0);
        change(&mut parts);
        Node::start(parts).await.err().expect("refused").to_string()
    };
    let other_key = start(&|parts| parts.keys.node = cluster.node_key(1).into()).await;
    assert!(
        other_key.contains("the node key does not match the one"),
        "{other_key}"
    );
    let other_key = start(&|parts| parts.keys.vote = Some(cluster.vote_key(1).into())).await;
    assert!(
        other_key.contains("the vote key does not match the one"),
        "{other_key}"
    );
    let other = cluster.parts_on_any_port(1).tls;
    let identity = start(&|parts| parts.tls = other.clone()).await;
    assert!(identity.contains("use its own certificate"), "{identity}");
    let outsider = quorate_protocol::NodeId::new("node9").unwrap();
    let unknown = start(&|parts| parts.node_id = outsider.clone()).await;
    assert!(unknown.contains("not a member"), "{unknown}");
}

#[tokio::test(flavor = "multi_thread")]
async fn another_node_projects_when_the_one_that_did_is_cut_off_from_the_log() {
    let mut cluster = Cluster::new(4, 3);
    let networks = [(); 4].map(|()| Network::default());
    let mut nodes = Vec::new();
    for (i, network) in networks.iter().enumerate() {
        let faults = Faults {
            network: Some(network.clone()),
            ..Faults::default()
        };
        nodes.push(cluster.start_faulty(i, faults).await);
    }
    for node in &nodes {
        connected(node, 3).await;
    }
    let audit = cluster.audit();
    let recorded = async |tx_id: &str| {
        let id = TxId::new(tx_id).unwrap();
        let ended = async {
            while audit.final_state(&id).await.unwrap() != Some(BallotState::Confirmed) {
                next_poll().await;
            }
        };
        soon(&format!("{tx_id} in the record"), ended).await;
    };
    vote_at(&cluster, 0..4, "first", 1).await;
    recorded("first").await;
    // While the lease goes from one to another there may be none or two.
    let one = async {
        loop {
            let mut projecting = Vec::new();
            for (i, node) in nodes.iter().enumerate() {
                if Samples::of(node).await.value("audit_projecting") > 0.0 {
                    projecting.push(i);
                }
            }
            if let [one] = *projecting {
                return one;
            }
        }
    };
    let cut = soon("one node that projects", one).await;
    // Its peers and the audit store it still reaches.
    networks[cut].set(Hurt {
        log_away: true,
        ..Hurt::default()
    });
    let rest: Vec<_> = (0..4).filter(|i| *i != cut).collect();
    vote_at(&cluster, rest, "second", 2).await;
    recorded("second").await;
    let gives_up =
        async { while Samples::of(&nodes[cut]).await.value("audit_projecting") > 0.0 {} };
    soon("who is cut off to project no more", gives_up).await;
    networks[cut].set(Hurt::default());
    ballot_in(&nodes[cut], "second", &[BallotState::Confirmed]).await;
    for node in nodes {
        node.shutdown().await;
    }
}
