//! Tests real nodes that order the replicated log themselves with PBFT. `make test` also
//! runs the tests of other files on PBFT.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use prost::Message as _;
use quorate_chains::CHAINS;
use quorate_crypto::{Ed25519Verifier, SigningKey};
use quorate_grpc::v1::pbft_service_client::PbftServiceClient;
use quorate_node::offline::audit::check_record;
use quorate_node::record::first_start;
use quorate_node::{Condition, NodeHandle};
use quorate_protocol::rules::digest_of;
use quorate_protocol::statement::{PbftVoteBody, bytes_to_sign};
use quorate_protocol::wire::pbft_message::Kind;
use quorate_protocol::wire::submit_request::Vote;
use quorate_protocol::wire::{
    BallotState, MoveLogRequest, MoveLogResponse, PbftFrame, PbftHello, PbftMessage, PbftPhase,
    PbftSignature, PbftStatus, PbftVotes, PeersRequest, ProposeRulesRequest, SubmitRequest,
    ViolationsRequest,
};
use quorate_protocol::{Domain, proof};
use quorate_testkit::servers::Etcd;
use quorate_tls::{DialOptions, ExpectedPeer, Registry, dial};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Status, Streaming};

use crate::common::scrape::Samples;
use crate::common::*;
use crate::operator::{info, operator};

fn on_pbft() -> Cluster {
    let mut cluster = Cluster::new(4, 3);
    cluster.etcd = Some(PBFT.to_owned());
    cluster
}

async fn pay(cluster: &Cluster, by: std::ops::Range<usize>, seen_at: &NodeHandle, tx_id: &str) {
    vote_at(cluster, by, tx_id, 1).await;
    ballot_in(seen_at, tx_id, &[BallotState::Confirmed]).await;
}

async fn replica_is(cluster: &Cluster, i: usize, wanted: impl Fn(&PbftStatus) -> bool) {
    let waiting = async {
        while !info(cluster, i).await.pbft.as_ref().is_some_and(&wanted) {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    soon("the replica", waiting).await;
}

async fn wish(cluster: &Cluster, i: usize, store: &str) -> Result<MoveLogResponse, Status> {
    let answer = operator(cluster, i)
        .move_log(MoveLogRequest {
            coordinator: store.to_owned(),
        })
        .await;
    answer.map(tonic::Response::into_inner)
}

async fn moved(cluster: &Cluster, store: &str) {
    for i in 0..3 {
        let answer = again_while(
            |it: &Status| it.code() == Code::Unavailable,
            async || wish(cluster, i, store).await,
        )
        .await
        .unwrap();
        println!("{answer:?}");
        assert_eq!(answer.coordinator == store, i == 2, "it takes t");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs etcd"]
async fn a_cluster_under_load_moves_from_etcd_to_pbft_and_back() {
    let mut cluster = Cluster::new(4, 3);
    cluster.etcd = Some(in_etcd(Etcd::shared()));
    let mut nodes = cluster.start_all().await;
    // It misses both moves.
    nodes.pop().unwrap().kill().await;
    assert_eq!(
        wish(&cluster, 0, "raft").await.unwrap_err().code(),
        Code::InvalidArgument
    );
    let (done, mut ballots) = (AtomicBool::new(false), Vec::new());
    let load = async {
        while !done.load(Ordering::Relaxed) {
            ballots.push(format!("load-{}", ballots.len()));
            vote_at(&cluster, 0..3, ballots.last().unwrap(), 1).await;
        }
    };
    let moves = async {
        for store in ["pbft", "etcd"] {
            moved(&cluster, store).await;
            pay(&cluster, 0..3, &nodes[0], store).await;
            let info = info(&cluster, 0).await;
            assert_eq!(
                (&*info.coordinator, info.pbft.is_some()),
                (store, store == "pbft")
            );
        }
        done.store(true, Ordering::Relaxed);
    };
    tokio::join!(load, moves);
    nodes.push(cluster.start(3).await);
    pay(&cluster, 1..4, &nodes[3], "back").await;
    for (node, tx_id) in nodes
        .iter()
        .flat_map(|node| ballots.iter().map(move |it| (node, it)))
    {
        ballot_in(node, tx_id, &[BallotState::Confirmed]).await;
    }
    let chain = check_record(cluster.config(0))
        .await
        .unwrap()
        .chain
        .unwrap();
    assert!(
        chain.fits() && chain.reserved.len() == ballots.len() + 3,
        "{chain:?}"
    );
    for i in 0..4 {
        let alerts = info(&cluster, i).await.alerts;
        assert!(
            alerts.iter().all(|it| !it.name.contains("Store")),
            "{alerts:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn who_comes_after_a_move_needs_no_old_store() {
    let mut cluster = Cluster::new(4, 3);
    let nodes = [cluster.start(0).await, cluster.start(1).await];
    connected(&nodes[0], 1).await;
    refused(
        wish(&cluster, 0, "pbft").await,
        Code::Unavailable,
        "PEER_AWAY",
    );
    let third = cluster.start(2).await;
    pay(&cluster, 0..3, &third, "before").await;
    moved(&cluster, "pbft").await;
    cluster.etcd = Some(PBFT.to_owned());
    let late = cluster.start_with(3, |parts| parts.peers.truncate(1)).await;
    pay(&cluster, 1..4, &late, "after").await;
    ballot_in(&late, "before", &[BallotState::Confirmed]).await;
}

/// A stream to node 1 with node 0's certificate and this key.
async fn stream(
    cluster: &Cluster,
    key: &SigningKey,
) -> (mpsc::UnboundedSender<PbftFrame>, Streaming<PbftFrame>) {
    let (tls, (say, said)) = (cluster.node_tls(0), mpsc::unbounded_channel());
    let dialled = dial(
        &tls,
        &cluster.addr(1),
        ExpectedPeer::any(),
        &Registry::new(),
        DialOptions::default(),
    )
    .await
    .unwrap();
    let heard = PbftServiceClient::new(dialled.channel)
        .replicate(UnboundedReceiverStream::new(said))
        .await;
    let mut heard = heard.unwrap().into_inner();
    let mut frame = heard.message().await.unwrap().unwrap();
    let PbftHello {
        challenge,
        signature,
        ..
    } = frame.hello.as_mut().unwrap();
    let signed = [
        &cluster.rules.cluster_id().0[..],
        &dialled.peer.local_certificate_digest,
        &dialled.peer.certificate_digest,
        challenge,
    ];
    *signature = key.sign(Domain::PbftHello, &signed.concat()).into();
    (0..2).for_each(|_| say.send(frame.clone()).unwrap());
    heard.message().await.unwrap().unwrap();
    (say, heard)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_peer_is_up_only_with_both_of_its_streams() {
    let mut cluster = on_pbft();
    let mut nodes = Vec::new();
    for i in 1..4 {
        nodes.push(cluster.start(i).await);
    }
    pay(&cluster, 1..4, &nodes[0], "in-service").await;
    let lacking = async |streams: &[&str]| loop {
        let answer = operator(&cluster, 1).peers(PeersRequest {}).await;
        let peer = answer.unwrap().into_inner().peers.remove(0);
        if peer.missing_streams == streams && peer.connected == (peer.last_error_ms == 0) {
            return peer;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    };
    let _exchange = cluster.raw(0, 1).await;
    let pbft = stream(&cluster, &cluster.node_key(0)).await;
    assert!(soon("both streams", lacking(&[])).await.connected);
    drop(pbft);
    assert!(!soon("one stream", lacking(&["pbft"])).await.connected);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_primary_that_equivocates_is_banned_with_evidence_and_a_certificate_alone_is_nobody() {
    let mut cluster = on_pbft();
    let mut nodes = Vec::new();
    for i in 1..4 {
        // Only the lie can end the view.
        nodes.push(
            cluster
                .start_with(i, |parts| parts.storage.pbft.view_timeout_ms = 600_000)
                .await,
        );
    }
    for i in 1..4 {
        replica_is(&cluster, i, |it| it.active).await;
    }
    let (_say, mut heard) = stream(&cluster, &cluster.vote_key(0)).await;
    assert!(!matches!(
        soon("the end", heard.message()).await,
        Ok(Some(_))
    ));

    let (key, base) = (cluster.node_key(0), cluster.rules.cluster_id().0);
    let (say, _heard) = stream(&cluster, &key).await;
    for digest in [[1; 32], [2; 32]] {
        let body = PbftVoteBody {
            base,
            phase: PbftPhase::Prepare,
            view: 0,
            number: 1,
            digest,
            lock_view: 0,
        };
        let signature = key
            .sign(
                Domain::Pbft,
                &bytes_to_sign(&cluster.rules, &cluster.ids[0], &body),
            )
            .into();
        let vote = PbftVotes {
            phase: body.phase.into(),
            number: 1,
            digest: digest.to_vec().into(),
            signatures: vec![PbftSignature {
                member: 0,
                signature,
            }],
            ..PbftVotes::default()
        };
        let message = Some(PbftMessage {
            kind: Some(Kind::Votes(vote)),
        });
        say.send(PbftFrame {
            base: base.to_vec().into(),
            message,
            ..PbftFrame::default()
        })
        .unwrap();
    }
    banned(&nodes[2], &cluster.ids[0]).await;
    pay(&cluster, 1..4, &nodes[0], "goes-on").await;
    let found = operator(&cluster, 3)
        .violations(ViolationsRequest::default())
        .await
        .unwrap()
        .into_inner();
    for evidence in [&found.bans[0].proof, &found.violations[0].proof] {
        proof::verify(
            &evidence.as_ref().unwrap().encode_to_vec(),
            &cluster.rules.cluster_id(),
            None,
            CHAINS,
            &Ed25519Verifier,
        )
        .unwrap();
    }
    assert!(
        check_record(cluster.config(1))
            .await
            .unwrap()
            .report
            .findings
            .is_empty()
    );
    let samples = Samples::of(&nodes[0]).await;
    assert_eq!(
        samples.value("consensus_byzantine_violations_total{type=\"equivocation\"}"),
        1.0
    );
    assert_eq!(samples.value("consensus_banned_nodes"), 1.0);
}

#[tokio::test(flavor = "multi_thread")]
async fn when_all_have_lost_their_votes_people_restart_it() {
    let mut cluster = on_pbft();
    let mut nodes = cluster.start_all().await;
    nodes.pop().unwrap().shutdown().await;
    pay(&cluster, 0..3, &nodes[0], "before").await;
    for node in nodes {
        node.shutdown().await;
    }
    let mut nodes = Vec::new();
    for i in 0..4 {
        std::fs::remove_dir_all(cluster.home(i).join("data/pbft")).unwrap();
        nodes.push(cluster.start(i).await);
    }
    let mut last = 0;
    for (i, node) in nodes.iter().enumerate() {
        replica_is(&cluster, i, |it| it.quiet).await;
        let held = node.look(|engine| engine.position()).await.unwrap();
        let says_so = |it: &quorate_node::Readiness| {
            it.findings.iter().any(|it| {
                it.condition == Condition::LogUnavailable
                    && it.detail.contains(&format!("up to segment {held}"))
            })
        };
        soon("the cause", node.until_found(says_so)).await.unwrap();
        last = last.max(held);
    }
    for node in nodes.drain(..) {
        node.shutdown().await;
    }
    for i in 0..4 {
        nodes.push(
            cluster
                .start_with(i, |parts| parts.storage.pbft.restart_at = Some(last))
                .await,
        );
    }
    pay(&cluster, 1..4, &nodes[3], "after").await;
    ballot_in(&nodes[3], "before", &[BallotState::Confirmed]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connected_member_that_does_not_vote_does_not_make_the_others_ready() {
    let mut cluster = on_pbft();
    let mut nodes = cluster.start_all().await;
    nodes.pop().unwrap().shutdown().await;
    pay(&cluster, 0..3, &nodes[0], "before").await;
    let stopped = cluster.ids[3].to_string();
    let warns = |it: &quorate_node::Readiness| {
        it.detail(Condition::NoNodeToSpare)
            .is_some_and(|detail| detail.contains(&stopped))
    };
    soon(
        "the warning",
        nodes[0].until_found(|it| it.is_ready() && warns(it)),
    )
    .await
    .unwrap();

    nodes.pop().unwrap().shutdown().await;
    let record = cluster.home(2).join("data/pbft/first-start");
    assert!(record.exists(), "a node set up by hand writes it itself");
    std::fs::remove_dir_all(cluster.home(2).join("data/pbft")).unwrap();
    let _quiet = cluster.start(2).await;
    for node in &nodes {
        let found = node.until_found(|it| {
            it.findings
                .iter()
                .any(|it| it.detail.contains("only 2 of the 3 needed vote"))
        });
        soon("the cause", found).await.unwrap();
    }
    let _back = cluster.start(3).await;
    soon(
        "the recovery",
        nodes[0].until_found(|it| it.is_ready() && !warns(it)),
    )
    .await
    .unwrap();
}

/// Begins the next epoch, of which node 3 is not a member.
async fn next_epoch(cluster: &Cluster, nodes: &[NodeHandle], threshold: usize) {
    let rules = nodes[0]
        .look(|it| it.state().rules().clone())
        .await
        .unwrap();
    let mut records = rules.records();
    records.remove(&cluster.ids[3]);
    let document = rules.amended(records, threshold, rules.settings());
    let tx_id = format!("rules:{}:1", rules.epoch() + 1);
    let vote = SubmitRequest {
        vote: Some(Vote::Data(digest_of(&document).0.to_vec())),
        ..number(&tx_id, 0)
    };
    let proposal = ProposeRulesRequest { document };
    let is_passing = |it: &Status| it.code() == Code::Unavailable;
    let propose = async || operator(cluster, 0).propose_rules(proposal.clone()).await;
    again_while(is_passing, propose).await.unwrap();
    for (i, node) in nodes.iter().enumerate() {
        if i > 0 {
            ballot_in(node, &tx_id, &[BallotState::Collecting]).await;
        }
        let submit = async || cluster.client(i).submit(vote.clone()).await;
        again_while(is_passing, submit).await.unwrap();
    }
    for node in nodes {
        ballot_in(node, &tx_id, &[BallotState::Confirmed]).await;
    }
}

/// Starts three of the four nodes with `pbft.recorded_dir`.
async fn start_recorded(cluster: &mut Cluster, restart_at: Option<u64>) -> Vec<NodeHandle> {
    let mut nodes = Vec::new();
    for i in 0..3 {
        let node = cluster.start_with(i, |parts| {
            parts.storage.pbft.recorded_dir = Some(parts.data_dir.clone());
            parts.storage.pbft.restart_at = restart_at;
        });
        nodes.push(node.await);
    }
    nodes
}

#[tokio::test(flavor = "multi_thread")]
async fn a_late_node_learns_of_its_removal_and_empty_disks_begin_no_second_log() {
    let mut cluster = on_pbft();
    for i in 0..3 {
        first_start::write(&first_start::dir(&cluster.home(i).join("data")), 0).unwrap();
    }
    let mut nodes = start_recorded(&mut cluster, None).await;
    pay(&cluster, 0..3, &nodes[0], "without-the-fourth").await;
    next_epoch(&cluster, &nodes, 3).await;
    next_epoch(&cluster, &nodes, 2).await;

    let late = cluster.start(3).await;
    let words = format!("removed {} in epoch 2", cluster.ids[3]);
    let found = late.until_found(|it| it.findings.iter().any(|it| it.detail.contains(&words)));
    soon("the removal", found).await.unwrap();
    assert!(info(&cluster, 3).await.signing_stopped.contains(&words));
    late.shutdown().await;

    // No peer remembers a vote. Only the operators can say that the log begins again.
    for restart_at in [None, Some(0)] {
        for (i, node) in nodes.into_iter().enumerate() {
            node.shutdown().await;
            std::fs::remove_dir_all(cluster.home(i).join("data")).unwrap();
        }
        nodes = start_recorded(&mut cluster, restart_at).await;
        for i in 0..3 {
            replica_is(&cluster, i, |it| {
                it.reached == 3 && it.quiet == restart_at.is_none()
            })
            .await;
        }
    }
}
