//! Tests that no caller's watches, unread answers or connections crowd out a stop or a colleague.

use futures_util::future::join_all;
use quorate_grpc::v1::policy_service_client::PolicyServiceClient;
use quorate_grpc::v1::request_service_client::RequestServiceClient;
use quorate_grpc::v1::vote_service_client::VoteServiceClient;
use quorate_protocol::wire::{self, RequestAct};
use tonic::transport::Channel;
use tonic::{Code, Request};
use tonic_types::StatusExt as _;

use crate::common::*;
use crate::notify::{create, requests, takes_requests};

async fn decline(channel: &Channel, name: &wire::RequestName) {
    let answer = wire::AnswerRequestsRequest {
        act: RequestAct::Decline.into(),
        requests: vec![name.clone()],
        reason: String::new(),
    };
    let mut client = RequestServiceClient::new(channel.clone());
    let declined = soon("the decline", client.answer_requests(answer)).await;
    assert_eq!(declined.unwrap().into_inner().results[0].error, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_approval_that_has_waited_does_not_end_the_decline_that_overtook_it() {
    let mut cluster = Cluster::new(1, 1).without_pbft();
    let node = cluster.start(0).await;
    takes_requests(&[&node]).await;
    let name = create(requests(&cluster, 0, "client"), &["stopped"], "").await;
    let name = name.unwrap();
    let channel = cluster.channel(0, &cluster.person(0, "client"));
    decline(&channel, &name).await;
    let approve = async |queued_ms: u64| {
        let mut answer = Request::new(wire::AnswerRequestsRequest {
            act: RequestAct::Approve.into(),
            requests: vec![name.clone()],
            reason: String::new(),
        });
        let metadata = answer.metadata_mut();
        metadata.insert(quorate_grpc::QUEUED_HEADER, queued_ms.into());
        let mut client = RequestServiceClient::new(channel.clone());
        let mut answers = client.answer_requests(answer).await.unwrap().into_inner();
        answers.results.remove(0).error.map(|error| error.reason)
    };
    assert_eq!(approve(600_000).await.unwrap(), "REVIEW_OUTDATED");
    assert_eq!(approve(0).await, None);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_that_does_not_fit_is_refused_and_a_decline_still_arrives() {
    let mut cluster = Cluster::new(1, 1).without_pbft();
    let node = cluster.start(0).await;
    takes_requests(&[&node]).await;
    let name = create(requests(&cluster, 0, "client"), &["stopped"], "").await;
    let channel = cluster.channel(0, &cluster.person(0, "client"));
    let watch = async |tx_id: String, from_revision| {
        let wanted = wire::WatchRequest {
            tx_id,
            from_revision,
            past_only: false,
        };
        VoteServiceClient::new(channel.clone()).watch(wanted).await
    };
    let beyond_the_end = watch(String::new(), 900_000).await;
    refused(beyond_the_end, Code::InvalidArgument, "FIELD_INVALID");
    let poll = wire::WatchRequest {
        tx_id: String::new(),
        from_revision: 900_000,
        past_only: true,
    };
    let polled = VoteServiceClient::new(channel.clone()).watch(poll).await;
    refused(polled, Code::InvalidArgument, "FIELD_INVALID");

    let all = join_all((0..1_100).map(|at| watch(format!("payout-{at}"), 0))).await;
    let (mut open, others): (Vec<_>, Vec<_>) = all.into_iter().partition(Result::is_ok);
    assert_eq!(open.len(), 1_024);
    for refusal in others {
        let status = refused(refusal, Code::ResourceExhausted, "TOO_MANY_WATCHES");
        // The released SDKs would repeat it silently.
        assert!(status.get_details_retry_info().is_none());
    }
    decline(&channel, &name.unwrap()).await;
    open.pop();
    let reopened = again_while(|_| true, async || watch("another".into(), 0).await);
    reopened.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn unread_lists_block_only_their_callers_further_lists() {
    let mut cluster = Cluster::new(1, 1).without_pbft();
    let node = cluster.start(0).await;
    takes_requests(&[&node]).await;
    let ids = Vec::from_iter((0..1_000).map(|at| format!("{at:0100}")));
    let ids = Vec::from_iter(ids.iter().map(String::as_str));
    let name = create(requests(&cluster, 0, "client"), &ids, &"m".repeat(256)).await;
    let mut page = wire::ListPaymentsRequest {
        page_size: 1_000,
        ..Default::default()
    };
    page.set_scope(wire::PaymentScope::Open);

    // As a streaming call, it returns with the answer's headers, and reads no further.
    let channel = cluster.channel(0, &cluster.person(0, "client"));
    let begin = async |seconds| {
        let mut client = tonic::client::Grpc::new(channel.clone());
        client.ready().await.unwrap();
        let path = "/quorate.v1.RequestService/ListPayments".parse().unwrap();
        let mut request = Request::new(prost::Message::encode_to_vec(&page).into());
        request.set_timeout(std::time::Duration::from_secs(seconds));
        client
            .server_streaming(request, path, quorate_grpc::RawCodec)
            .await
    };
    let mut unread = Vec::new();
    loop {
        match begin(5).await {
            Ok(answer) => unread.push(answer),
            Err(status) if status.code() == Code::Unavailable => {
                refused(Err::<(), _>(status), Code::Unavailable, "TOO_MANY_CALLS");
                break;
            }
            Err(slow) => assert_eq!(slow.code(), Code::Cancelled, "{slow:?}"),
        }
        assert!(unread.len() < 80, "the node keeps every unread answer");
    }

    let another = cluster.channel(0, &cluster.person(0, "client"));
    decline(&another, &name.unwrap()).await;
    let listed = requests(&cluster, 0, "operator")
        .list_payments(page.clone())
        .await;
    assert_eq!(listed.unwrap().into_inner().payments.len(), 1_000);
    drop(unread);
    begin(60).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pause_works_although_a_program_holds_all_connections_of_its_certificate() {
    let mut cluster = Cluster::new(1, 1).without_pbft();
    let node = cluster.start(0).await;
    takes_requests(&[&node]).await;
    let person = cluster.person(0, "client");
    let mut held = Vec::new();
    for count in 0..400 {
        let mut client = VoteServiceClient::new(cluster.channel(0, &person));
        let listed = client.list(wire::ListRequest::default()).await;
        if count < 256 {
            listed.unwrap();
        } else {
            refused(listed, Code::Unavailable, "TOO_MANY_CONNECTIONS");
        }
        held.push(client);
    }
    let mut policy = PolicyServiceClient::new(cluster.channel(0, &person));
    let paused = policy.pause(wire::PauseRequest::default()).await;
    assert!(paused.unwrap().into_inner().paused.is_some());

    let exhausted = quorate_node::Condition::ConnectionsExhausted;
    let warned = node.until_found(|found| found.has(exhausted));
    soon("the warning", warned).await.unwrap();

    let mut last = held.pop().unwrap();
    drop(held);
    let ended = node.until_found(|found| !found.has(exhausted));
    soon("the end of the warning", ended).await.unwrap();
    let listed = again_while(
        |_| true,
        async || last.list(wire::ListRequest::default()).await,
    );
    listed.await.unwrap();
}
