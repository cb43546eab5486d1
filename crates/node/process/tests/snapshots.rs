//! Tests that finished ballots leave a node's memory without any visible effect, even after
//! a kill or a start from a backup.

use futures_util::StreamExt as _;
use quorate_node::offline::audit::check_record;
use quorate_node::offline::backup::back_up;
use quorate_protocol::wire::{
    Ballot, BallotState, GetCertificateRequest, ListRequest, PaymentStage, SubmitRequest, WaitFor,
    WatchRequest,
};
use tonic::Code;

use crate::common::scrape::Samples;
use crate::common::*;

/// A ballot of one trustee takes five entries, and a snapshot is due after 5,000.
const BALLOTS: usize = 1_400;

async fn listed(cluster: &Cluster) -> Vec<Ballot> {
    let (mut all, mut request) = (Vec::new(), ListRequest::default());
    loop {
        let page = cluster
            .client(0)
            .list(request.clone())
            .await
            .unwrap()
            .into_inner();
        all.extend(page.ballots);
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            // What only the process knew.
            all.iter_mut()
                .flat_map(|b| &mut b.submission)
                .for_each(|sent| sent.attempts = 0);
            return all;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_answers_the_same_from_its_snapshot() {
    let mut cluster = Cluster::new(1, 1).without_pbft();
    let node = cluster.start_all().await.remove(0);
    let client = &cluster.client(0);
    let vote = async |at| {
        let request = SubmitRequest {
            wait: WaitFor::Confirmed.into(),
            ..number(&format!("tx{at}"), 1)
        };
        client.clone().submit(request).await.unwrap();
    };
    futures_util::stream::iter(0..BALLOTS)
        .for_each_concurrent(50, vote)
        .await;
    let before = listed(&cluster).await;
    assert_eq!(before.len(), BALLOTS);
    let resident = node.look(|engine| engine.state().ballots().count()).await;
    assert!(resident.unwrap() < BALLOTS - 300, "{resident:?}");
    node.kill().await;

    // It does not read what lies before the snapshot.
    let journal = rusqlite::Connection::open(cluster.home(0).join("data/journal.db")).unwrap();
    journal
        .execute("UPDATE segment SET segment = x'00' WHERE number = 1", [])
        .unwrap();
    drop(journal);
    let node = cluster.start(0).await;
    connected(&node, 0).await;
    assert!(listed(&cluster).await == before);
    let paid = crate::search::search(&cluster, |it| it.set_stage(PaymentStage::Paid)).await;
    assert_eq!((paid.total as usize, paid.payments.len()), (BALLOTS, 100));
    let confirmed = Samples::of(&node)
        .await
        .value("ballots{state=\"CONFIRMED\"}");
    assert_eq!(confirmed, BALLOTS as f64);
    let (mut client, tx_id) = (cluster.client(0), "tx0".to_owned());
    refused(
        client.submit(number(&tx_id, 2)).await,
        Code::FailedPrecondition,
        "SECOND_CHOICE",
    );
    let request = GetCertificateRequest {
        tx_id: tx_id.clone(),
    };
    assert!(
        client
            .get_certificate(request)
            .await
            .unwrap()
            .get_ref()
            .proof
            .is_some()
    );
    // Reading one ballot's events skips blocks of others, and misses none.
    let past = async |tx_id: &str| {
        let request = WatchRequest {
            tx_id: tx_id.to_owned(),
            from_revision: u64::from(tx_id.is_empty()),
            past_only: true,
        };
        let events = client.clone().watch(request).await.unwrap().into_inner();
        let events = events.map(|answer| answer.unwrap().event.unwrap());
        soon("the end of the past", events.collect::<Vec<_>>()).await
    };
    let all = past("").await;
    for tx_id in (0..BALLOTS).step_by(97).map(|at| format!("tx{at}")) {
        let own: Vec<_> = all.iter().filter(|e| e.tx_id == tx_id).cloned().collect();
        assert!(format!("{own:?}").contains("voted first"), "{own:?}");
        assert_eq!(past(&tx_id).await, own);
    }
    assert_eq!(past("unknown").await, []);

    vote_at(&cluster, [0], "next", 1).await;
    ballot_in(&node, "next", &[BallotState::Confirmed]).await;
    let head = node.look(|engine| engine.state().revision()).await.unwrap();
    let audit = cluster.audit();
    soon("the record", async {
        while audit.cursor().await.unwrap() < head {}
    })
    .await;
    let checked = check_record(cluster.config(0)).await.unwrap();
    assert_eq!(checked.report.findings, []);
    assert!(checked.chain.unwrap().fits());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_starts_from_a_backup_catches_up_and_signs_nothing_twice() {
    let mut cluster = Cluster::new(3, 2);
    let mut nodes = cluster.start_all().await;
    vote_at(&cluster, 0..3, "before", 1).await;
    let (data, copy) = (cluster.home(2).join("data"), cluster.home(2).join("copy"));
    assert!(back_up(&data, &copy).unwrap().segments > 0);
    let again = back_up(&data, &copy).unwrap_err().to_string();
    assert!(again.contains("exists"), "{again}");
    // Without its vote: nothing but the copy's mark tells that the guard is old.
    vote_at(&cluster, 0..2, "since", 1).await;
    nodes.remove(2).kill().await;

    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(&copy, &data).unwrap();
    let node = cluster.start(2).await;
    connected(&node, 2).await;
    ballot_in(&node, "since", &[BallotState::Confirmed]).await;
    let mut client = cluster.client(2);
    refused(
        client.submit(number("before", 2)).await,
        Code::FailedPrecondition,
        "SECOND_CHOICE",
    );
    refused(
        client.submit(number("new", 1)).await,
        Code::Unavailable,
        "QUARANTINE",
    );
}
