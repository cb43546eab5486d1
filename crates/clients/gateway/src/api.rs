//! The JSON API under `/v1`. Each route is one gRPC method of the node, in protobuf's JSON mapping.
//! The path, the query and the body fill the fields of the method's request.

mod download;
mod events;
mod export;
mod openapi;
mod scan;
mod selection;
mod statement;

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Path, Query};
use axum::http::HeaderMap;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DynamicMessage, Kind, MessageDescriptor, MethodDescriptor, SerializeOptions,
};
use quorate_protocol::wire::{GetCertificateRequest, Proof, proof};
use quorate_telemetry::trace;
use serde::Deserialize;
use serde_json::Value;

use crate::access::Site;
use crate::error::Problem;
use crate::node::{Arrived, Caller, Node};

/// HTTP method, path, and the node's method.
pub(crate) const ROUTES: [(&str, &str, &str); 40] = [
    ("get", "/v1/ballots", "VoteService/List"),
    ("get", "/v1/ballots/{tx_id}", "VoteService/Status"),
    ("post", "/v1/ballots/{tx_id}/votes", "VoteService/Submit"),
    (
        "get",
        "/v1/ballots/{tx_id}/certificate",
        "VoteService/GetCertificate",
    ),
    (
        "post",
        "/v1/ballots/{tx_id}/give-up",
        "OperatorService/GiveUp",
    ),
    (
        "post",
        "/v1/ballots/{tx_id}/give-up-for-good",
        "OperatorService/GiveUpForGood",
    ),
    (
        "post",
        "/v1/ballots/{tx_id}/overrule-give-up",
        "OperatorService/OverruleGiveUp",
    ),
    (
        "post",
        "/v1/ballots/{tx_id}/related",
        "OperatorService/ResolveRelated",
    ),
    ("get", "/v1/rules", "VoteService/GetRules"),
    ("get", "/v1/trustees", "OperatorService/Reputation"),
    ("post", "/v1/trustees/{node_id}/ban", "OperatorService/Ban"),
    (
        "post",
        "/v1/trustees/{node_id}/unban",
        "OperatorService/Unban",
    ),
    ("get", "/v1/violations", "OperatorService/Violations"),
    ("get", "/v1/peers", "OperatorService/Peers"),
    ("get", "/v1/info", "OperatorService/Info"),
    ("post", "/v1/requests", "RequestService/CreateRequests"),
    ("post", "/v1/requests/review", "RequestService/Review"),
    ("post", "/v1/requests/matches", "RequestService/MatchRows"),
    (
        "post",
        "/v1/requests/answers",
        "RequestService/AnswerRequests",
    ),
    (
        "post",
        "/v1/requests/approvals",
        "RequestService/ApproveUnlessDeclined",
    ),
    (
        "post",
        "/v1/requests/cancellations",
        "RequestService/CancelRequests",
    ),
    (
        "post",
        "/v1/requests/overrules",
        "RequestService/OverruleStops",
    ),
    ("get", "/v1/runs", "RequestService/ListRuns"),
    ("post", "/v1/requests/rows", "RequestService/ExtendRun"),
    ("post", "/v1/requests/runs", "RequestService/CreateRun"),
    ("post", "/v1/runs/review", "RequestService/ReviewRun"),
    ("post", "/v1/runs/search", "RequestService/FindRuns"),
    ("post", "/v1/runs/history", "RequestService/ListRunHistory"),
    ("post", "/v1/columns/used", "RequestService/SaveUsedColumns"),
    (
        "post",
        "/v1/columns/used/search",
        "RequestService/GetUsedColumns",
    ),
    ("post", "/v1/columns", "RequestService/SaveColumnChoice"),
    (
        "post",
        "/v1/columns/search",
        "RequestService/GetColumnChoice",
    ),
    ("post", "/v1/search", "RequestService/SearchPayments"),
    ("get", "/v1/payments", "RequestService/ListPayments"),
    ("get", "/v1/payments/{tx_id}", "RequestService/GetPayment"),
    ("get", "/v1/address-book", "RequestService/GetAddressBook"),
    ("get", "/v1/policy", "PolicyService/GetPolicy"),
    ("post", "/v1/policy/explain", "PolicyService/ExplainPolicy"),
    ("post", "/v1/pause", "PolicyService/Pause"),
    ("post", "/v1/resume", "PolicyService/Resume"),
];

pub(crate) const PROOF: &str = "/v1/ballots/{tx_id}/proof";
pub(crate) const ACCOUNTS: &str = "/v1/accounts";
pub(crate) const EVENTS: &str = "/v1/events";
pub(crate) const EXPORT: &str = "/v1/export";
pub(crate) const STATEMENT: &str = "/v1/statement";

/// Names and values of a path or a query.
pub(crate) type Pairs = Vec<(String, String)>;

/// A method by the name that [`ROUTES`] gives it.
pub(crate) fn describe(name: &str) -> Result<MethodDescriptor, Problem> {
    static POOL: LazyLock<DescriptorPool> = LazyLock::new(|| {
        DescriptorPool::decode(quorate_grpc::FILE_DESCRIPTOR_SET).unwrap_or_default()
    });
    let found = name.split_once('/').and_then(|(service, name)| {
        let service = POOL.get_service_by_name(&format!("quorate.v1.{service}"))?;
        service.methods().find(|method| method.name() == name)
    });
    found.ok_or_else(|| Problem::internal(format!("the protos have no {name}")))
}

/// Asks no node, so that a program can pause the other accounts while one is down.
async fn accounts(Extension(caller): Extension<Arc<Caller>>) -> Json<Value> {
    Json(serde_json::json!({ "accounts": caller.accounts() }))
}

pub(crate) fn routes() -> Router<Arc<Site>> {
    let own = Router::new()
        .route(
            "/v1/openapi.json",
            get(async || openapi::document().map(Json)),
        )
        .route(ACCOUNTS, get(accounts))
        .route(EVENTS, get(events::serve))
        .route(EXPORT, get(export::serve))
        .route(STATEMENT, get(statement::serve))
        .route(PROOF, get(download))
        .route(&by_query(PROOF), get(download));
    ROUTES.into_iter().fold(own, |router, (verb, path, name)| {
        let handler = move |Extension(node): Extension<Arc<Node>>,
                            Extension(Arrived(arrived)): Extension<Arrived>,
                            Path(path): Path<Pairs>,
                            Query(query): Query<Pairs>,
                            headers: HeaderMap,
                            body: Bytes| async move {
            let method = describe(name)?;
            let request = read(&method.input(), [path, query].concat(), &body)?;
            let client = match headers
                .get(trace::HEADER)
                .and_then(|value| value.to_str().ok())
            {
                Some(traceparent) => node.client.in_trace(traceparent),
                None => node.client.clone(),
            };
            let client = client.queued_for(waited_before(&headers) + arrived.elapsed());
            let answer = client.call_encoded(name, request.encode_to_vec()).await?;
            write(method.output(), &answer).map(Json)
        };
        let handler = if verb == "get" {
            get(handler)
        } else {
            post(handler)
        };
        match path.contains("{tx_id}") {
            true => router.route(&by_query(path), handler.clone()),
            false => router,
        }
        .route(path, handler)
    })
}

/// How long the caller says that its request had waited before it came here, as an SDK's retry does.
fn waited_before(headers: &HeaderMap) -> Duration {
    let said = headers.get(quorate_grpc::QUEUED_HEADER);
    let ms = said.and_then(|ms| ms.to_str().ok()?.parse().ok());
    Duration::from_millis(ms.unwrap_or(0))
}

/// The twin of a route that takes the `tx_id` from the query. Clients and proxies resolve `.` and
/// `..` in a path, and both are valid as a `tx_id`.
fn by_query(path: &str) -> String {
    path.replace("/ballots/{tx_id}", "/ballot")
        .replace("/payments/{tx_id}", "/payment")
}

/// A request of its parameters and its body.
pub(crate) fn read(
    kind: &MessageDescriptor,
    parameters: Pairs,
    body: &[u8],
) -> Result<DynamicMessage, Problem> {
    let mut request = match body
        .strip_prefix("\u{feff}".as_bytes())
        .unwrap_or(body)
        .trim_ascii()
    {
        [] => DynamicMessage::new(kind.clone()),
        body => read_body(kind, body).map_err(|why| {
            Problem::invalid(format!(
                "the body is not a valid {} in JSON: {why}",
                kind.name()
            ))
        })?,
    };
    for (name, text) in parameters {
        let field = kind
            .get_field_by_name(&name)
            .or_else(|| kind.get_field_by_json_name(&name));
        let field = field.ok_or_else(|| {
            let known: Vec<_> = kind.fields().map(|field| field.name().to_owned()).collect();
            Problem::invalid(format!(
                "there is no parameter {name:?}; there are: {}",
                known.join(", ")
            ))
        })?;
        let value = json_of(&field.kind(), &text);
        let value = if field.is_list() {
            Value::from(vec![value])
        } else {
            value
        };
        let one =
            DynamicMessage::deserialize(kind.clone(), Value::from_iter([(name.clone(), value)]));
        let one = one.map_err(|error| Problem::invalid(format!("{name}: {error}")))?;
        let rivals = field
            .containing_oneof()
            .map_or(vec![field.clone()], |all| all.fields().collect());
        let differs = |rival| {
            request.has_field(rival)
                && (*rival != field || request.get_field(rival) != one.get_field(rival))
        };
        if !field.is_list() && rivals.iter().any(differs) {
            return Err(Problem::invalid(format!(
                "{name} contradicts another part of the request"
            )));
        }
        request.transcode_from(&one).map_err(Problem::internal)?;
    }
    Ok(request)
}

/// A parameter's text as protobuf's JSON wants it, which takes numbers as strings.
fn json_of(kind: &Kind, text: &str) -> Value {
    let upper = text.to_uppercase();
    match kind {
        Kind::Bool if upper == "TRUE" || upper == "FALSE" => (upper == "TRUE").into(),
        // CONFIRMED will do for BALLOT_STATE_CONFIRMED.
        Kind::Enum(all) => {
            let ending = format!("_{upper}");
            let long = all.values().find(|value| value.name().ends_with(&ending));
            long.as_ref().map_or(text, |value| value.name()).into()
        }
        _ => text.into(),
    }
}

fn read_body(kind: &MessageDescriptor, body: &[u8]) -> Result<DynamicMessage, String> {
    scan::check(body).map_err(|error| error.to_string())?;
    let mut json = serde_json::Deserializer::from_slice(body);
    DynamicMessage::deserialize(kind.clone(), &mut json).map_err(|error| error.to_string())
}

/// An answer in JSON, with the fields that hold their default too.
pub(crate) fn write(kind: MessageDescriptor, answer: &[u8]) -> Result<Value, Problem> {
    let answer = DynamicMessage::decode(kind, answer).map_err(Problem::internal)?;
    let options = SerializeOptions::new().skip_default_fields(false);
    answer
        .serialize_with_options(serde_json::value::Serializer, &options)
        .map_err(Problem::internal)
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Which {
    tx_id: Option<String>,
    /// The first, second, … evidence instead of the certificate.
    evidence: Option<std::num::NonZeroUsize>,
}

/// The file that `quorate verify` reads.
async fn download(
    Extension(node): Extension<Arc<Node>>,
    Path(path): Path<Pairs>,
    Query(which): Query<Which>,
) -> Result<impl IntoResponse, Problem> {
    let tx_id = match (path.into_iter().next(), which.tx_id) {
        (Some((_, tx_id)), None) | (None, Some(tx_id)) => tx_id,
        _ => {
            return Err(Problem::invalid(
                "give the tx_id once, in the path or in the query",
            ));
        }
    };
    let request = GetCertificateRequest {
        tx_id: tx_id.clone(),
    };
    let all = node.client.get_certificate(request).await?;
    let (proof, name) = match which.evidence {
        None => (all.proof, tx_id),
        Some(number) => {
            let evidence = all.evidence.into_iter().nth(number.get() - 1);
            (
                evidence.map(|it| Proof {
                    kind: Some(proof::Kind::Evidence(it)),
                }),
                format!("{tx_id}.evidence-{number}"),
            )
        }
    };
    let proof = proof.ok_or_else(|| {
        Problem::new(
            StatusCode::NOT_FOUND,
            "NO_PROOF",
            "this ballot has no such proof",
        )
    })?;
    // The node has taken the tx_id, so it holds no quote.
    let file = format!("attachment; filename=\"{name}.proof\"");
    Ok(([(header::CONTENT_DISPOSITION, file)], proof.encode_to_vec()))
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::submit_request::Vote;
    use quorate_protocol::wire::{SubmitRequest, WaitFor, WatchRequest};

    use super::*;

    fn vote(query: &[(&str, &str)], body: &str) -> Result<SubmitRequest, String> {
        let pairs = [("tx_id", "a")]
            .iter()
            .chain(query)
            .map(|(name, text)| ((*name).into(), (*text).into()));
        let kind = describe("VoteService/Submit").unwrap().input();
        let read = read(&kind, pairs.collect(), body.as_bytes());
        Ok(read
            .map_err(|problem| problem.message)?
            .transcode_to()
            .unwrap())
    }

    #[test]
    fn a_parameter_says_yes_or_no() {
        let kind = describe("VoteService/Watch").unwrap().input();
        let past_only = |text: &str| {
            let read = read(&kind, vec![("past_only".into(), text.into())], &[]).ok()?;
            Some(read.transcode_to::<WatchRequest>().unwrap().past_only)
        };
        assert_eq!(
            ["true", "True", "false", "", "perhaps"].map(past_only),
            [Some(true), Some(true), Some(false), None, None]
        );
    }

    #[test]
    fn a_requested_number_is_read_exactly_or_not_at_all() {
        let kind = describe("RequestService/CreateRequests").unwrap().input();
        let body = br#"{"items": [{"txId": "a", "value": {"number": 9007199254740993}}]}"#;
        let why = read(&kind, Vec::new(), body).unwrap_err().message;
        assert!(why.contains("number must be a whole number"), "{why}");
    }

    #[test]
    fn a_vote_is_read_exactly_or_not_at_all() {
        let read = vote(
            &[("wait", "confirmed")],
            "\u{feff}{\"number\": \"18446744073709551615\", \"txId\": \"a\"}\r\n",
        )
        .unwrap();
        assert_eq!(
            (read.wait(), read.vote),
            (WaitFor::Confirmed, Some(Vote::Number(u64::MAX)))
        );
        for (query, body, words) in [
            (&[][..], r#"{"number": 9007199254740993}"#, "in quotes"),
            (&[], r#"{"number": 1e19}"#, "whole number"),
            (&[], r#"{"number": 1, "data": "AQ=="}"#, "oneof"),
            (&[], r#"{"number": 1, "number": 2}"#, "oneof"),
            (&[], r#"{"txId": "b"}"#, "contradicts"),
            (&[("number", "1")], r#"{"abstention": {}}"#, "contradicts"),
            (&[], r#"{"numbre": 1}"#, "numbre"),
            (&[("wiat", "1")], "", "there are: tx_id"),
            (&[], &"[".repeat(60_000), "not a valid SubmitRequest"),
        ] {
            let why = vote(query, body).unwrap_err();
            assert!(why.contains(words), "{why}");
        }
    }
}
