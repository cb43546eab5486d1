//! Runs real nodes against a real etcd. The tests kill the leader of three members, connect
//! with TLS and a user, and restore etcd from an older copy while the nodes run.

use std::sync::Arc;

use crate::common::scrape::Samples;
use crate::common::{Cluster, ballot_in, banned, connected, in_etcd, soon, vote_at};
use quorate_node::{NodeHandle, Parts, StartError};
use quorate_protocol::wire::BallotState;
use quorate_testkit::servers::etcd::EtcdOptions;
use quorate_testkit::servers::{Certificates, Etcd};

async fn apart<T: Send + 'static>(act: impl FnOnce() -> T + Send + 'static) -> T {
    tokio::task::spawn_blocking(act).await.unwrap()
}

async fn shut_down(nodes: Vec<NodeHandle>) {
    for node in nodes {
        node.shutdown().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn ballots_are_decided_while_the_leading_member_is_killed_and_a_node_comes_back() {
    let etcd = Arc::new(apart(|| Etcd::of(3)).await);
    let mut cluster = Cluster::new(5, 4);
    cluster.etcd = Some(in_etcd(&etcd));
    let mut nodes = cluster.start_all().await;
    vote_at(&cluster, 0..5, "before", 1).await;
    for node in &nodes {
        ballot_in(node, "before", &[BallotState::Confirmed]).await;
    }

    vote_at(&cluster, 0..3, "meanwhile", 2).await;
    let breaking = Arc::clone(&etcd);
    let leader = apart(move || {
        let leader = breaking.leader();
        breaking.kill(leader);
        leader
    })
    .await;
    let killed = nodes.remove(4);
    let generation = killed.look(|engine| engine.generation()).await.unwrap();
    killed.kill().await;
    vote_at(&cluster, [3], "meanwhile", 2).await;
    for node in &nodes {
        ballot_in(node, "meanwhile", &[BallotState::Confirmed]).await;
    }
    let mending = Arc::clone(&etcd);
    apart(move || {
        mending.restart(leader);
        mending.wait_healthy();
    })
    .await;

    let again = cluster.start(4).await;
    connected(&again, 4).await;
    for tx_id in ["before", "meanwhile"] {
        ballot_in(&again, tx_id, &[BallotState::Confirmed]).await;
    }
    assert!(again.look(|engine| engine.generation()).await.unwrap() > generation);
    nodes.push(again);
    shut_down(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn a_dissenter_is_banned_on_every_node() {
    let mut cluster = Cluster::new(4, 3);
    let etcd = apart(Etcd::shared).await;
    cluster.etcd = Some(in_etcd(etcd));
    let nodes = cluster.start_all().await;
    vote_at(&cluster, 0..2, "tx", 7).await;
    vote_at(&cluster, [3], "tx", 9).await;
    vote_at(&cluster, [2], "tx", 7).await;
    for node in &nodes {
        ballot_in(node, "tx", &[BallotState::AbortedByzantine]).await;
        banned(node, &cluster.ids[3]).await;
    }
    shut_down(nodes).await;
}

/// Waits until a node has raised more alerts than before.
async fn alerted(node: &NodeHandle, before: u64) {
    soon("an alert", async {
        while node.counts().alerts <= before {
            crate::common::next_poll().await;
        }
    })
    .await;
}

/// Where the log lies in the etcd that tests share.
fn with_a_prefix(cluster: &mut Cluster, etcd: &Etcd) -> String {
    let prefix = etcd.fresh_prefix();
    cluster.etcd = Some(format!(
        "coordinator = \"etcd\"\netcd_endpoints = {:?}\netcd_prefix = {prefix:?}",
        etcd.endpoints()
    ));
    format!("{}/segments/", prefix.trim_end_matches('/'))
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn what_somebody_writes_past_all_nodes_is_told_by_each_and_believed_by_none() {
    let mut cluster = Cluster::new(3, 2);
    let etcd = apart(Etcd::shared).await;
    let segments = with_a_prefix(&mut cluster, etcd);
    let nodes = cluster.start_all().await;
    let before: Vec<_> = nodes.iter().map(|node| node.counts().alerts).collect();
    apart(move || {
        // A node may be faster.
        for next in etcd.count(&segments) + 1..etcd.count(&segments) + 4 {
            etcd.put(&format!("{segments}{next:020}"), b"because I say so");
        }
    })
    .await;
    for (node, before) in nodes.iter().zip(before) {
        alerted(node, before).await;
    }
    vote_at(&cluster, 0..3, "tx", 1).await;
    for node in &nodes {
        ballot_in(node, "tx", &[BallotState::Confirmed]).await;
    }
    shut_down(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn what_was_overwritten_while_no_node_ran_reaches_who_has_lost_its_disk() {
    let mut cluster = Cluster::new(3, 2);
    let etcd = apart(Etcd::shared).await;
    let segments = with_a_prefix(&mut cluster, etcd);
    let nodes = cluster.start_all().await;
    vote_at(&cluster, 0..3, "tx", 1).await;
    for node in &nodes {
        ballot_in(node, "tx", &[BallotState::Confirmed]).await;
    }
    shut_down(nodes).await;

    apart(move || etcd.put(&format!("{segments}{:020}", 3), b"nothing")).await;
    std::fs::remove_dir_all(cluster.home(2).join("data")).unwrap();
    let mut nodes = vec![cluster.start(0).await, cluster.start(1).await];
    // It finds out that t others hold another log, and takes theirs.
    let third = cluster.start(2).await;
    soon("it leaves what it has read", third.stopped()).await;
    drop(third);
    // As a supervisor would: the others may not have put the segment back yet.
    let has_it = |engine: &quorate_engine::Engine| {
        engine
            .state()
            .ballots()
            .any(|it| it.state == BallotState::Confirmed)
            .then_some(())
    };
    let third = soon("it takes theirs", async {
        loop {
            let third = Box::pin(cluster.start(2)).await;
            if third.until(has_it).await.is_some() {
                return third;
            }
            third.stopped().await;
        }
    })
    .await;
    nodes.push(third);
    vote_at(&cluster, 0..2, "after", 1).await;
    for node in &nodes {
        ballot_in(node, "after", &[BallotState::Confirmed]).await;
    }
    shut_down(nodes).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn by_tls_and_with_a_user() {
    let secured = EtcdOptions {
        tls: true,
        auth: true,
        ..EtcdOptions::default()
    };
    let etcd = apart(move || Etcd::start(secured)).await;
    let tls = etcd.tls().expect("it speaks TLS");
    let user = etcd.user().expect("it has users");
    let mut cluster = Cluster::new(3, 2);
    let lines = format!(
        "{}\netcd_ca_path = {:?}\netcd_cert_path = {:?}\netcd_key_path = {:?}\netcd_user = {:?}",
        in_etcd(&etcd),
        tls.certificates.ca(),
        tls.client.cert,
        tls.client.key,
        user.name,
    );
    cluster.etcd = Some(format!("{lines}\netcd_password = {:?}", user.password));
    let nodes = cluster.start_all().await;
    vote_at(&cluster, 0..3, "tx", 1).await;
    for node in &nodes {
        ballot_in(node, "tx", &[BallotState::Confirmed]).await;
    }
    shut_down(nodes).await;

    cluster.etcd = Some(format!("{lines}\netcd_password = \"wrong\""));
    let config = cluster.config(0);
    let refused = apart(move || Parts::open(&config).err().unwrap()).await;
    let StartError::Log(error) = refused else {
        panic!("{refused}");
    };
    assert!(
        error.to_string().contains("authentication failed"),
        "{error}"
    );
    assert!(!error.to_string().contains("wrong"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn certificates_for_etcd_are_exchanged_while_the_node_runs() {
    let secured = EtcdOptions {
        tls: true,
        ..EtcdOptions::default()
    };
    let etcd = Arc::new(apart(move || Etcd::start(secured)).await);
    let tls = etcd.tls().expect("it speaks TLS");
    let mut cluster = Cluster::new(1, 1);
    cluster.etcd = Some(format!(
        "{}\netcd_ca_path = {:?}\netcd_cert_path = {:?}\netcd_key_path = {:?}",
        in_etcd(&etcd),
        tls.certificates.ca(),
        tls.client.cert,
        tls.client.key,
    ));
    let node = cluster.start(0).await;
    vote_at(&cluster, 0..1, "before", 1).await;
    ballot_in(&node, "before", &[BallotState::Confirmed]).await;

    // All of them anew, by another CA; etcd takes its own when it starts.
    let anew = Certificates::new(tls.certificates.ca().parent().unwrap());
    anew.server("etcd");
    anew.client(tls.client.cert.file_stem().unwrap().to_str().unwrap());
    node.reload_certificates().await.unwrap();
    let restarting = Arc::clone(&etcd);
    apart(move || {
        restarting.kill(0);
        restarting.restart(0);
        restarting.wait_healthy();
    })
    .await;
    vote_at(&cluster, 0..1, "after", 1).await;
    ballot_in(&node, "after", &[BallotState::Confirmed]).await;
    let samples = Samples::of(&node).await;
    for certificate in ["etcd", "etcd_ca"] {
        let name = format!("certificate_expiry_seconds{{certificate=\"{certificate}\"}}");
        assert!(samples.value(&name) > 0.0);
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn a_store_put_back_to_an_older_copy_gets_back_what_it_has_lost() {
    let etcd = Arc::new(apart(|| Etcd::of(1)).await);
    let mut cluster = Cluster::new(3, 2);
    cluster.etcd = Some(in_etcd(&etcd));
    let nodes = cluster.start_all().await;
    vote_at(&cluster, 0..3, "kept", 1).await;
    for node in &nodes {
        ballot_in(node, "kept", &[BallotState::Confirmed]).await;
    }
    let saving = Arc::clone(&etcd);
    let backup = apart(move || saving.snapshot()).await;
    vote_at(&cluster, 0..3, "lost", 1).await;
    for node in &nodes {
        ballot_in(node, "lost", &[BallotState::Confirmed]).await;
    }
    let restoring = Arc::clone(&etcd);
    apart(move || restoring.restore_older(&backup)).await;
    vote_at(&cluster, 0..3, "after", 1).await;
    for node in &nodes {
        ballot_in(node, "after", &[BallotState::Confirmed]).await;
    }
    shut_down(nodes).await;
    // Who has lost its disk reads all of it in the store.
    std::fs::remove_dir_all(cluster.home(0).join("data")).unwrap();
    let node = cluster.start(0).await;
    for tx_id in ["kept", "lost", "after"] {
        ballot_in(&node, tx_id, &[BallotState::Confirmed]).await;
    }
    node.shutdown().await;
}
