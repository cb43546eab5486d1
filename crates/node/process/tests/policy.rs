//! Tests who may pause and resume a trustee, and that only a valid answer of a callback approves.

use aws_lc_rs::hmac;
use axum::http::{HeaderMap, StatusCode};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_crypto::file;
use quorate_grpc::v1::policy_service_client::PolicyServiceClient;
use quorate_grpc::v1::request_service_client::RequestServiceClient;
use quorate_protocol::wire::{self, BallotState, PolicyMode};
use quorate_testkit::tx;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::Code;

use crate::common::*;
use crate::notify::{create, requests, takes_requests, warned};

const KEY: [u8; 32] = [7; 32];

/// Each id names the flaw in the service's answer.
const FLAWS: [&str; 7] = [
    "unsigned",
    "other-key",
    "replayed",
    "other-digest",
    "unknown",
    "echo",
    "error",
];

fn reply(
    headers: &HeaderMap,
    question: &Value,
) -> (StatusCode, [(&'static str, String); 1], String) {
    let flaw = question["data"]["tx_id"].as_str().unwrap();
    let header = |name: &str| headers[name].to_str().unwrap();
    let (mut key, mut id, mut status) = (KEY, header("webhook-id"), StatusCode::OK);
    let (mut name, mut body) = (
        "webhook-signature",
        json!({"digest": question["data"]["digest"], "decision": "approve"}),
    );
    match flaw {
        "unsigned" => name = "other",
        "other-key" => key = [8; 32],
        "replayed" => id = "msg_1",
        "other-digest" => body["digest"] = "00".repeat(32).into(),
        "unknown" => body["decision"] = "yes".into(),
        "echo" => body = question.clone(),
        "error" => status = StatusCode::INTERNAL_SERVER_ERROR,
        _ => {}
    }
    let signed = format!("{id}.{}.{body}", header("webhook-timestamp"));
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), signed.as_bytes());
    (
        status,
        [(name, format!("v1,{}", STANDARD.encode(tag)))],
        body.to_string(),
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_signed_answer_for_this_very_question_approves() {
    let (count, mut asked) = watch::channel(Vec::new());
    let service = axum::Router::new().fallback(async move |headers: HeaderMap, body: String| {
        let question: Value = body.parse().unwrap();
        count.send_modify(|all| all.push(question["data"]["tx_id"].clone()));
        if question["data"]["tx_id"] == "silent" {
            std::future::pending::<()>().await;
        }
        reply(&headers, &question)
    });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let text = format!(
        "callback.erp = {{ url = 'http://{}', secret_path = 'secret' }}\n\
         rule = [{{ name = 'all', kind = 'number', result = 'allow' }}]",
        listener.local_addr().unwrap()
    );
    tokio::spawn(axum::serve(listener, service).into_future());
    let mut cluster = Cluster::new(1, 1).without_pbft();
    let path = cluster.home(0).join("policy.toml");
    std::fs::write(&path, text).unwrap();
    file::write_new(
        &path.with_file_name("secret"),
        STANDARD.encode(KEY).as_bytes(),
        file::SECRET,
    )
    .unwrap();
    cluster.settings = vec![("node.policy".into(), path.display().to_string())];
    let node = cluster.start(0).await;
    takes_requests(&[&node]).await;

    create(requests(&cluster, 0, "client"), &FLAWS, "")
        .await
        .unwrap();
    let asked_again = asked.wait_for(|all| {
        FLAWS
            .iter()
            .all(|id| all.iter().filter(|it| *it == id).count() > 1)
    });
    soon("a second question for each", asked_again)
        .await
        .unwrap();
    warned(&node, "automation_stopped", true).await;

    // The next question is asked while this one is still open, and so is not yet named as failed.
    create(requests(&cluster, 0, "client"), &["silent"], "")
        .await
        .unwrap();
    soon(
        "the question",
        asked.wait_for(|all| all.contains(&json!("silent"))),
    )
    .await
    .unwrap();
    create(requests(&cluster, 0, "client"), &["valid"], "")
        .await
        .unwrap();
    soon(
        "the next question",
        asked.wait_for(|all| all.contains(&json!("valid"))),
    )
    .await
    .unwrap();
    let mut policy = PolicyServiceClient::new(cluster.channel(0, &cluster.person(0, "client")));
    let state = policy.get_policy(wire::GetPolicyRequest {}).await.unwrap();
    let trouble = &state.get_ref().programs[0].trouble;
    assert!(
        FLAWS.iter().all(|id| trouble.contains(id)) && !trouble.contains("silent"),
        "{trouble}"
    );
    let ballots = node.until(|engine: &quorate_engine::Engine| {
        let is_paid = engine.state().ballot(&tx("valid"))?.state == BallotState::Confirmed;
        is_paid.then(|| engine.state().ballots().count())
    });
    assert_eq!(soon("the payment", ballots).await.unwrap(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_named_policy_must_exist_and_only_an_operator_resumes() {
    let mut cluster = Cluster::new(1, 1).without_pbft();
    cluster.settings = vec![(
        "node.policy".into(),
        cluster.home(0).join("none").display().to_string(),
    )];
    let node = cluster.start(0).await;
    takes_requests(&[&node]).await;
    let at = |name| PolicyServiceClient::new(cluster.channel(0, &cluster.person(0, name)));
    let state = at("client")
        .get_policy(wire::GetPolicyRequest {})
        .await
        .unwrap();
    assert_eq!(state.get_ref().mode(), PolicyMode::Unusable);
    assert!(
        warned(&node, "policy_invalid", true)
            .await
            .unwrap()
            .contains("refuses all")
    );
    let nothing = at("client")
        .explain_policy(wire::ExplainPolicyRequest::default())
        .await;
    assert_eq!(nothing.unwrap_err().code(), Code::InvalidArgument);

    let paused = at("client")
        .pause(wire::PauseRequest::default())
        .await
        .unwrap();
    assert_eq!(paused.into_inner().paused.unwrap().client, "client");
    let refused = at("client").resume(wire::ResumeRequest {}).await;
    assert_eq!(refused.unwrap_err().code(), Code::PermissionDenied);
    warned(&node, "paused", true).await;
    assert!(
        at("operator")
            .resume(wire::ResumeRequest {})
            .await
            .unwrap()
            .get_ref()
            .was_paused
    );
    warned(&node, "paused", false).await;

    // Only an operator continues deposits, and only those that the node would list.
    takes_requests(&[&node]).await;
    let unlisted = wire::ContinueDepositsRequest {
        digests: vec![vec![7; 32]],
    };
    let refused = at("client").continue_deposits(unlisted.clone()).await;
    assert_eq!(refused.unwrap_err().code(), Code::PermissionDenied);
    let listed = at("operator")
        .list_held_deposits(wire::ListHeldDepositsRequest {})
        .await;
    assert!(listed.unwrap().get_ref().deposits.is_empty());
    let continued = at("operator").continue_deposits(unlisted).await;
    assert!(continued.unwrap().get_ref().tx_ids.is_empty());

    let mut approver = RequestServiceClient::new(cluster.channel(0, &cluster.person(0, "client")));
    let unnamed = wire::OverruleStopsRequest {
        overrules: vec![wire::Overrule::default()],
    };
    let refused = approver.overrule_stops(unnamed).await;
    assert_eq!(refused.unwrap_err().code(), Code::InvalidArgument);
}
