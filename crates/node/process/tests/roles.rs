//! Tests which roles may call which methods, and the rate limits and deadlines of calls.

use std::num::NonZeroU32;
use std::time::Duration;

use crate::common::*;
use quorate_grpc::v1::vote_service_client::VoteServiceClient;
use quorate_node::Limits;
use quorate_node::peers::exchange::RawSession;
use quorate_protocol::wire::{
    BallotState, GetRulesRequest, ListRequest, Standing, StatusRequest, SubmitRequest, WaitFor,
};
use tokio_stream::StreamExt as _;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1::{ListServiceResponse, ServerReflectionRequest};
use tonic_types::StatusExt as _;

/// Waits until a node says that it serves: it does so a moment after it is in service.
async fn serving(health: &mut HealthClient<Channel>, request: HealthCheckRequest) {
    let mut answers = health.watch(request).await.unwrap().into_inner();
    soon("SERVING", async {
        while let Some(answer) = answers.message().await.unwrap() {
            if answer.status() == ServingStatus::Serving {
                return;
            }
        }
        panic!("the watch ended");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_certificate_opens_its_own_doors_only() {
    let mut cluster = Cluster::new(3, 2);
    let nodes = cluster.start_all().await;
    let rules = || GetRulesRequest {};

    for person in ["client", "operator"] {
        let channel = cluster.channel(0, &cluster.person(0, person));
        let mut own = VoteServiceClient::new(channel);
        own.get_rules(rules()).await.unwrap();
    }
    // A node may speak on streams, and not vote in another's name.
    let channel = cluster.channel(0, &cluster.node_tls(1));
    let mut node = VoteServiceClient::new(channel.clone());
    refused(
        node.get_rules(rules()).await,
        Code::PermissionDenied,
        "WRONG_ROLE",
    );
    refused(
        node.submit(number("t", 1)).await,
        Code::PermissionDenied,
        "WRONG_ROLE",
    );
    // A client may vote, and not speak on streams.
    let target = quorate_node::peers::exchange::RawTarget {
        tls: cluster.person(0, "client"),
        addr: cluster.addr(0),
    };
    let error = RawSession::connect(&target)
        .await
        .err()
        .unwrap()
        .to_string();
    assert!(error.contains("it is only for nodes"), "{error}");
    // A client of another node does not even get a connection.
    let channel_of_other = cluster.channel(0, &cluster.person(1, "client"));
    let mut other = VoteServiceClient::new(channel_of_other);
    let status = other.submit(number("t", 1)).await.unwrap_err();
    assert!(status.get_details_error_info().is_none(), "{status:?}");
    assert_ne!(status.code(), Code::Ok);

    // Health and reflection are for everybody with a certificate.
    let mut health = HealthClient::new(channel.clone());
    for service in ["", "quorate.v1.VoteService"] {
        let request = HealthCheckRequest {
            service: service.to_owned(),
        };
        serving(&mut health, request).await;
    }
    let request = ServerReflectionRequest {
        host: String::new(),
        message_request: Some(MessageRequest::ListServices(String::new())),
    };
    let mut answers = ServerReflectionClient::new(channel)
        .server_reflection_info(tokio_stream::once(request))
        .await
        .unwrap()
        .into_inner();
    let answer = answers.next().await.unwrap().unwrap();
    let Some(MessageResponse::ListServicesResponse(ListServiceResponse { service })) =
        answer.message_response
    else {
        panic!("no list");
    };
    let names: Vec<_> = service.iter().map(|s| s.name.as_str()).collect();
    for name in ["quorate.v1.VoteService", "grpc.health.v1.Health"] {
        assert!(names.contains(&name), "{names:?}");
    }
    assert_eq!(nodes[0].counts().calls_forbidden, 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn too_many_calls_are_told_when_to_go_on() {
    let mut cluster = Cluster::new(1, 1);
    let node = cluster.start_with(0, |parts| {
        let one = NonZeroU32::MIN;
        parts.limits = Limits {
            calls_per_sec: one,
            burst: one,
            ..Limits::default()
        };
    });
    let node = node.await;
    connected(&node, 0).await;
    let mut client = cluster.client(0);
    let mut limited = None;
    // However slow the machine is, two of so many calls fall into one second. The method must have no
    // reserve for stops, because a slow machine would never use that up.
    for _ in 0..1000 {
        if let Err(status) = client.list(ListRequest::default()).await {
            limited = Some(status);
            break;
        }
    }
    let status = limited.expect("a limit");
    assert_eq!(status.code(), Code::ResourceExhausted);
    assert_eq!(reason(&status), "RATE_LIMITED");
    let delay = status
        .get_details_retry_info()
        .unwrap()
        .retry_delay
        .unwrap();
    assert!(delay > Duration::ZERO && delay <= Duration::from_secs(1));
    // The operator has a limit of its own.
    let channel = cluster.channel(0, &cluster.person(0, "operator"));
    let mut operator = VoteServiceClient::new(channel);
    operator.list(ListRequest::default()).await.unwrap();
    assert!(node.counts().calls_limited >= 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deadline_ends_the_wait_and_not_the_vote() {
    let mut cluster = Cluster::new(3, 3);
    let nodes = cluster.start_all().await;
    let answer = soon("the node's own answer", async {
        loop {
            let mut request = Request::new(SubmitRequest {
                wait: WaitFor::Confirmed.into(),
                ..number("alone", 1)
            });
            // This client gives up by itself then, too; of so many seconds the node leaves
            // it half a second for its answer to arrive. A machine may stall for longer.
            request.set_timeout(Duration::from_secs(6));
            let answer = cluster.client(0).submit(request).await;
            let gave_up = |status: &Status| status.get_error_details().error_info().is_none();
            if !answer.as_ref().is_err_and(gave_up) {
                return answer;
            }
        }
    });
    let status = refused(answer.await, Code::DeadlineExceeded, "DEADLINE_EXCEEDED");
    assert!(
        status.message().contains("repeating it is safe"),
        "{status}"
    );
    ballot_in(&nodes[0], "alone", &[BallotState::Collecting]).await;
    let status = StatusRequest {
        tx_id: "alone".into(),
    };
    let ballot = cluster
        .client(0)
        .status(status)
        .await
        .unwrap()
        .into_inner()
        .ballot
        .unwrap();
    assert_eq!(ballot.trustees[0].standing(), Standing::Voted);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_is_not_serving_before_it_is_in_service() {
    let mut cluster = Cluster::new(1, 1);
    let mut parts = cluster.parts(0);
    // Its view of the log stands still: it cannot see its own boot.
    let faulty = quorate_log::testing::Faulty::new(parts.store.clone());
    faulty.set_away(true);
    let held = faulty.clone();
    parts.store = std::sync::Arc::new(faulty);
    let node = quorate_node::Node::start(parts).await.unwrap();
    let channel = cluster.channel(0, &cluster.person(0, "client"));
    let mut health = HealthClient::new(channel);
    let request = HealthCheckRequest::default;
    let answer = health.check(request()).await.unwrap().into_inner();
    assert_eq!(answer.status(), ServingStatus::NotServing);
    let status = cluster.client(0).submit(number("t", 1)).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status:?}");
    assert!(status.get_details_retry_info().is_some());
    held.set_away(false);
    soon("service", node.in_service()).await;
    serving(&mut health, request()).await;
    cluster.client(0).submit(number("t", 1)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_relayed_act_counts_only_with_its_signature_and_only_from_a_node() {
    use quorate_protocol::statement::{Body as _, OperatorActBody};
    use quorate_protocol::wire::{OperatorActKind, RelayUnbanRequest, SignedStatement};
    let mut cluster = Cluster::new(3, 2);
    let _nodes = cluster.start_all().await;
    let act = |kind, signer: usize| {
        let body = OperatorActBody {
            kind,
            subject: cluster.ids[1].to_string(),
            time_ms: now_ms(),
            nonce: 0,
            pardoned: (kind == OperatorActKind::Unban)
                .then_some([1; 32])
                .into_iter()
                .collect(),
        };
        let statement =
            quorate_protocol::statement::bytes_to_sign(&cluster.rules, &cluster.ids[1], &body);
        let act = Some(SignedStatement {
            signature: cluster
                .node_key(signer)
                .sign(OperatorActBody::DOMAIN, &statement),
            statement,
            approval: Vec::new(),
        });
        RelayUnbanRequest { act }
    };
    let mut node = VoteServiceClient::new(cluster.channel(0, &cluster.node_tls(1)));
    let mut client = VoteServiceClient::new(cluster.channel(0, &cluster.person(0, "client")));
    let (unban, give_up) = (OperatorActKind::Unban, OperatorActKind::GiveUp);
    node.relay_unban(act(unban, 1)).await.unwrap();
    for wrong in [act(unban, 2), act(give_up, 1), RelayUnbanRequest::default()] {
        assert_eq!(
            node.relay_unban(wrong).await.unwrap_err().code(),
            Code::InvalidArgument
        );
    }
    refused(
        client.relay_unban(act(unban, 1)).await,
        Code::PermissionDenied,
        "WRONG_ROLE",
    );
}
