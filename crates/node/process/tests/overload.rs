//! Tests that an overloaded node tells its clients when to retry, still answers its operator, and
//! loses no vote that it has accepted.

use std::time::Duration;

use futures_util::future::try_join_all;
use quorate_grpc::v1::policy_service_client::PolicyServiceClient;
use quorate_node::{Faults, Freezer, Loop};
use quorate_protocol::wire::{BallotState, PauseRequest, ResumeRequest, StatusRequest};
use tonic::Code;
use tonic_types::StatusExt as _;

use crate::common::*;

#[tokio::test(flavor = "multi_thread")]
async fn clients_are_told_when_to_retry_and_the_operator_is_answered() {
    overload(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_overloaded_node_pauses_and_its_clients_can_repeat_their_votes() {
    overload(true).await;
}

async fn overload(pauses: bool) {
    let mut cluster = Cluster::new(1, 1);
    let freezer = Freezer::default();
    let faults = Faults {
        freezer: Some(freezer.clone()),
        ..Faults::default()
    };
    let node = cluster.start_faulty(0, faults).await;
    vote_at(&cluster, [0], "before", 1).await;
    ballot_in(&node, "before", &[BallotState::Confirmed]).await;

    // The node reads no more segments, so its ballots stay in progress.
    freezer.freeze(Loop::Follower);
    let mut client = cluster.client(0);
    let submit = |n| {
        let (mut client, tx_id) = (client.clone(), format!("tx-{n}"));
        tokio::spawn(async move { (client.submit(number(&tx_id, 1)).await, tx_id) })
    };
    let calls = Vec::from_iter((0..300).map(submit));
    let is_full = node.until(|engine| (engine.load().waiting_votes > 0).then_some(()));
    soon("a vote that waits for its turn", is_full)
        .await
        .unwrap();
    let turned_away = "impatient".to_owned();
    let refusal = soon("a refusal before the deadline", async {
        loop {
            let mut request = tonic::Request::new(number(&turned_away, 1));
            request.set_timeout(Duration::from_secs(2));
            match client.submit(request).await {
                // A slow node may not even have queued this vote in time.
                Err(late) if [Code::DeadlineExceeded, Code::Cancelled].contains(&late.code()) => {}
                answer => return answer,
            }
        }
    });
    let status = refused(refusal.await, Code::Unavailable, "OVERLOADED");
    let delay = status.get_details_retry_info().unwrap().retry_delay;
    assert_eq!(delay, Some(Duration::from_secs(1)));
    let tx_id = "before".to_owned();
    client.status(StatusRequest { tx_id }).await.unwrap();
    let operator = cluster.channel(0, &cluster.person(0, "operator"));
    let mut operator = PolicyServiceClient::new(operator);
    if pauses {
        operator.pause(PauseRequest::default()).await.unwrap();
    }
    operator.resume(ResumeRequest {}).await.unwrap();
    let metrics = scrape::Samples::of(&node).await;
    assert!(metrics.value("rate_limited_total{what=\"overload\"}") >= 1.0);

    freezer.thaw(Loop::Follower);
    let warned = node.until_found(|found| found.has(quorate_node::Condition::Overloaded));
    soon("the warning", warned).await.unwrap();
    let rest = try_join_all(calls).await.unwrap();
    if pauses {
        // The pause has held back the votes that the log had not recorded.
        let held = rest.iter().filter(|(answer, _)| {
            answer
                .as_ref()
                .is_err_and(|status| reason(status) == "VOTE_NOT_DUE")
        });
        let held = Vec::from_iter(held.map(|(_, tx_id)| tx_id.clone()));
        assert!(held.len() >= 255, "{}", held.len());
        for (_, tx_id) in rest.iter().filter(|(answer, _)| answer.is_ok()) {
            ballot_in(&node, tx_id, &[BallotState::Confirmed]).await;
        }
        for tx_id in held.iter().step_by(64) {
            vote_at(&cluster, [0], tx_id, 1).await;
            ballot_in(&node, tx_id, &[BallotState::Confirmed]).await;
        }
        return;
    }
    // The patient callers' votes have waited, and none had to be repeated.
    assert!(rest.iter().all(|(answer, _)| answer.is_ok()));
    vote_at(&cluster, [0], &turned_away, 1).await;
    for tx_id in rest.iter().map(|(_, tx_id)| tx_id).chain([&turned_away]) {
        ballot_in(&node, tx_id, &[BallotState::Confirmed]).await;
    }
}
