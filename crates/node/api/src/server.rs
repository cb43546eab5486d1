//! Runs the gRPC server. It offers the vote, request, policy, people, operator and PBFT services,
//! health checks and reflection. Every call passes the gate, which checks role and rate, and
//! then the queue, which bounds the work in progress.

use std::sync::Arc;

use futures_util::TryStreamExt as _;
use quorate_grpc::FILE_DESCRIPTOR_SET;
use quorate_grpc::v1::operator_service_server::OperatorServiceServer;
use quorate_grpc::v1::people_service_server::PeopleServiceServer;
use quorate_grpc::v1::policy_service_server::PolicyServiceServer;
use quorate_grpc::v1::request_service_server::RequestServiceServer;
use quorate_grpc::v1::vote_service_server::SERVICE_NAME;
use quorate_node_common::monitoring::conditions::Condition;
use quorate_node_common::monitoring::health::Readiness;
use quorate_node_common::shared::pace::Pace;
use quorate_node_driver::peers::exchange::Sessions;
use quorate_tasks::{Task, spawn};
use quorate_tls::{Listener, PING_ANSWER, PING_INTERVAL, Role, SILENCE};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::transport::Server;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;

use crate::operator::Operators;
use crate::paced::Paced;
use crate::service::{
    Api, GateLayer, GateRules, MAX_ITEMS_LEN, MAX_REQUEST, MAX_ROWS_LEN, MOST_STREAMS, QueueLayer,
    Routes,
};

/// Serves until the node stops and the last call has ended.
pub(crate) async fn serve(
    (listener, pace): (Listener, Pace),
    api: Arc<Api>,
    operators: Operators,
    sessions: Arc<Sessions>,
    gate: Arc<GateRules>,
    readiness: watch::Receiver<Readiness>,
    stopping: CancellationToken,
) {
    // The engine signs until the last stage of a shutdown, so stops must reach it for as long.
    let ending = api.node.ending.clone();
    let pbft = operators.streams.service();
    let operators = OperatorServiceServer::new(operators).max_decoding_message_size(MAX_REQUEST);
    let requests =
        RequestServiceServer::from_arc(api.clone()).max_decoding_message_size(MAX_ROWS_LEN);
    let (reporter, health) = tonic_health::server::health_reporter();
    // Report NOT_SERVING until the first health check has run.
    report(&reporter, &Readiness::default()).await;
    let report = move |reporter| keep_reporting(reporter, readiness.clone(), stopping.clone());
    spawn("gRPC health", Task::restarted(&reporter, report));

    let reflection = || {
        tonic_reflection::server::Builder::configure()
            .register_encoded_file_descriptor_set(FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            // So that grpcurl shows what an error's details say.
            .register_encoded_file_descriptor_set(tonic_types::pb::FILE_DESCRIPTOR_SET)
    };
    // The descriptors are compiled in: either they are always good or never.
    let (v1, v1alpha) = (reflection().build_v1(), reflection().build_v1alpha());
    for error in [v1.as_ref().err(), v1alpha.as_ref().err()]
        .into_iter()
        .flatten()
    {
        // Manual: The gRPC reflection service could not be started.
        tracing::error!(%error, "server.no_reflection");
    }
    let server = Server::builder()
        .http2_keepalive_interval(Some(PING_INTERVAL))
        .http2_keepalive_timeout(Some(PING_ANSWER))
        .max_concurrent_streams(MOST_STREAMS)
        .layer(GateLayer(gate))
        .layer(QueueLayer::default())
        .add_service(
            PolicyServiceServer::from_arc(api.clone()).max_decoding_message_size(MAX_REQUEST),
        )
        .add_service(
            PeopleServiceServer::from_arc(api.clone()).max_decoding_message_size(MAX_ITEMS_LEN),
        )
        .add_service(Routes::new(sessions, api))
        .add_service(requests)
        .add_service(operators)
        .add_service(pbft)
        .add_service(health)
        .add_optional_service(v1.ok())
        .add_optional_service(v1alpha.ok());
    let incoming = listener.incoming(ending.clone()).map_ok(|connection| {
        // Open ballots wait for peers, so their connections are always read at once.
        let is_peer = connection.peer().identity.role == Role::Node;
        let pace = (!is_peer).then(|| pace.clone());
        Paced::new(connection.ending_after(SILENCE), pace.unwrap_or_default())
    });
    let served = server
        .serve_with_incoming_shutdown(incoming, ending.cancelled_owned())
        .await;
    if let Err(error) = served {
        // Manual: The gRPC server stopped with an error.
        tracing::error!(%error, "server.failed");
    }
}

/// The health service names of individual components, each with the cause that makes it
/// NOT_SERVING. The whole node (the empty name) and the vote service are reported in
/// addition.
const PARTS: [(&str, Condition); 3] = [
    ("quorate.board", Condition::LogUnavailable),
    ("quorate.audit", Condition::AuditUnavailable),
    ("quorate.chain", Condition::ChainUnavailable),
];

async fn report(reporter: &HealthReporter, readiness: &Readiness) {
    let status = |serving| match serving {
        true => ServingStatus::Serving,
        false => ServingStatus::NotServing,
    };
    for (name, serving) in [
        ("", readiness.is_ready()),
        (SERVICE_NAME, readiness.takes_votes()),
    ] {
        reporter.set_service_status(name, status(serving)).await;
    }
    for (name, cause) in PARTS {
        let serving = readiness.looked && !readiness.has(cause);
        reporter.set_service_status(name, status(serving)).await;
    }
}

/// Publishes the result of each health check until the node begins to stop.
async fn keep_reporting(
    reporter: HealthReporter,
    mut readiness: watch::Receiver<Readiness>,
    stopping: CancellationToken,
) {
    loop {
        let found = readiness.borrow_and_update().clone();
        report(&reporter, &found).await;
        tokio::select! {
            changed = readiness.changed() => if changed.is_err() { break },
            () = stopping.cancelled() => break,
        }
    }
    report(&reporter, &Readiness::default()).await;
}
