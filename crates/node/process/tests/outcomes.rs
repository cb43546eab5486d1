//! Tests that a payment's id leads to what became of the payment: in the API, in SQL and in its trace.

use std::sync::Arc;

use quorate_engine::Effect;
use quorate_grpc::v1::operator_service_client::OperatorServiceClient;
use quorate_node::offline::audit::check_record;
use quorate_node::offline::reconcile::{Options, reconcile};
use quorate_node::{Fate, Faults, Freezer, Loop};
use quorate_protocol::prospect::kind_word;
use quorate_protocol::wire::{self, BallotState, PaymentOutcome, RequestAct};
use quorate_protocol::{Domain, TxId, Value};
use quorate_telemetry::{TraceContext, otlp};
use quorate_testkit::servers::Collector;
use tokio::sync::Notify;
use tonic::{Code, Request};
use tonic_types::StatusExt as _;

use crate::common::*;
use crate::notify::{
    Receiver, approve, cancel, create, give_up_for_good, requests, takes_requests, warned,
};
use crate::traces::{assert_whole, named, start, to, trace_with};

/// As people write it. The node reads each slash as a hyphen.
const TYPED: &str = "INV/30";
const ID: &str = "INV-30";
const SECOND_TRY: &str = "request-try:2:INV-30";

const CALLERS_TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

fn traced<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    let header = format!("00-{CALLERS_TRACE}-00f067aa0ba902b7-01");
    request
        .metadata_mut()
        .insert("traceparent", header.parse().unwrap());
    request
}

async fn request(cluster: &Cluster, at: usize, number: u64) -> wire::RequestName {
    let item = wire::RequestItem {
        tx_id: TYPED.into(),
        what: Some(wire::request_item::What::Value(
            (&Value::Number(number)).into(),
        )),
        ..Default::default()
    };
    let mut client = requests(cluster, at, "client");
    let created = client.create_requests(traced(wire::CreateRequestsRequest {
        items: vec![item],
        ..Default::default()
    }));
    let payment = created.await.unwrap().into_inner().payments.remove(0);
    wire::RequestName {
        tx_id: payment.tx_id,
        digest: payment.digest,
        ..Default::default()
    }
}

async fn answer(cluster: &Cluster, at: usize, act: RequestAct, name: &wire::RequestName) {
    let mut client = requests(cluster, at, "client");
    let answered = client.answer_requests(traced(wire::AnswerRequestsRequest {
        act: act.into(),
        requests: vec![name.clone()],
        ..Default::default()
    }));
    assert_eq!(answered.await.unwrap().into_inner().results[0].error, None);
}

/// Waits until `GetPayment` gives this status, and the SQL view agrees with it.
async fn until_status(cluster: &Cluster, at: usize, status: &str) -> PaymentOutcome {
    let asked = wire::GetPaymentRequest {
        tx_id: TYPED.into(),
        ..Default::default()
    };
    let audit = rusqlite::Connection::open(cluster.shared().join("audit.db")).unwrap();
    let sql = "SELECT status, ended, digest, coalesce(ballot_id, '') FROM payment_outcomes WHERE tx_id = ?1";
    let agreed = again_while(
        |_| true,
        async || {
            let known = requests(cluster, at, "client")
                .get_payment(asked.clone())
                .await;
            let known = known.map_err(|error| error.to_string())?.into_inner();
            let outcome = known.outcome.unwrap();
            let mut payments = known.payments.iter();
            assert!(
                payments.any(|payment| (&payment.digest, &payment.status)
                    == (&outcome.digest, &outcome.status)),
                "{outcome:?}"
            );
            let row = audit.query_row(sql, [ID], |row| {
                Ok(PaymentOutcome {
                    status: row.get(0)?,
                    ended: row.get(1)?,
                    digest: row.get(2)?,
                    ballot_id: row.get(3)?,
                    ..outcome.clone()
                })
            });
            match outcome.status == status && row.as_ref() == Ok(&outcome) {
                true => Ok(outcome),
                false => Err(format!("{outcome:?} and {row:?}")),
            }
        },
    );
    let outcome = agreed.await.unwrap();
    let prospect = outcome.prospect.as_ref().unwrap();
    let sql = format!("SELECT prospect FROM payment_outcomes WHERE tx_id = '{ID}'");
    until_rows(cluster, &sql, &[kind_word(prospect.kind())]).await;
    outcome
}

/// Waits until a query with one column of text gives these rows.
async fn until_rows(cluster: &Cluster, sql: &str, wanted: &[&str]) {
    let audit = rusqlite::Connection::open(cluster.shared().join("audit.db")).unwrap();
    let shown = again_while(
        |_| true,
        async || {
            let mut query = audit.prepare(sql).unwrap();
            let rows = query.query_map([], |row| row.get::<_, String>(0)).unwrap();
            let rows = Vec::from_iter(rows.map(Result::unwrap));
            if rows == wanted { Ok(()) } else { Err(rows) }
        },
    );
    shown.await.unwrap();
}

async fn status(cluster: &Cluster, tx_id: &str) -> Result<wire::StatusResponse, tonic::Status> {
    let asked = wire::StatusRequest {
        tx_id: tx_id.into(),
    };
    Ok(cluster.client(0).status(asked).await?.into_inner())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_in_its_second_try_has_one_outcome_and_one_trace() {
    let collector = Collector::new();
    let mut cluster = Cluster::new(4, 3);
    let telemetry = vec![to(&collector.endpoint()); 4];
    let mut nodes = start(&mut cluster, &telemetry).await;
    takes_requests(&Vec::from_iter(&nodes)).await;

    let own = request(&cluster, 0, 42).await;
    let open = until_status(&cluster, 3, "OPEN").await;
    assert_eq!(
        (open.ended, &open.digest, &*open.ballot_id),
        (false, &own.digest, "")
    );
    let unknown = refused(
        status(&cluster, TYPED).await,
        Code::NotFound,
        "UNKNOWN_TRANSACTION",
    );
    assert!(
        unknown.message().contains("its request is OPEN"),
        "{unknown:?}"
    );
    let metadata = unknown.get_details_error_info().unwrap().metadata;
    assert_eq!(
        (&*metadata["status"], &*metadata["ended"]),
        ("OPEN", "false")
    );
    assert_eq!(metadata["digest"], hex::encode(&own.digest));
    answer(&cluster, 3, RequestAct::Decline, &own).await;
    let rival = request(&cluster, 3, 43).await;

    // The third approver is down, so the first try cannot end before an approval is withdrawn.
    approve(requests(&cluster, 2, "client"), &own)
        .await
        .unwrap();
    nodes.remove(2).shutdown().await;
    for at in [1, 0] {
        approve(requests(&cluster, at, "client"), &own)
            .await
            .unwrap();
    }
    answer(&cluster, 0, RequestAct::Withdraw, &own).await;
    ballot_in(&nodes[0], ID, &[BallotState::AbortedTimeout]).await;
    let between = until_status(&cluster, 0, "OPEN").await;
    assert_eq!((between.ended, &*between.ballot_id), (false, ""));
    answer(&cluster, 0, RequestAct::Approve, &own).await;
    nodes.push(
        cluster
            .start_with(2, |parts| parts.telemetry = telemetry[2].clone())
            .await,
    );

    let paid = until_status(&cluster, 0, "CONFIRMED").await;
    assert_eq!(
        (paid.ended, &*paid.tx_id, &*paid.ballot_id),
        (true, ID, SECOND_TRY)
    );
    assert!(paid.digest == own.digest && paid.digest != rival.digest);
    for (asked, state) in [
        (TYPED, BallotState::AbortedTimeout),
        (SECOND_TRY, BallotState::Confirmed),
    ] {
        let found = status(&cluster, asked).await.unwrap();
        assert_eq!(found.ballot.unwrap().state(), state);
        assert_eq!(found.outcome.as_ref(), Some(&paid));
    }
    let watch = wire::WatchRequest {
        tx_id: TYPED.into(),
        past_only: true,
        ..Default::default()
    };
    let mut events = cluster.client(0).watch(watch).await.unwrap().into_inner();
    assert_eq!(
        events
            .message()
            .await
            .unwrap()
            .unwrap()
            .event
            .unwrap()
            .tx_id,
        ID
    );

    let wanted = [
        ("request.closed", 6),
        ("decision.closed", 6),
        ("call.approve", 4),
    ];
    let trace = trace_with(&collector, &cluster, ID, &wanted);
    assert_whole(&trace);
    let declined = named(&trace, "request.declined")[0];
    assert_eq!(declined.attribute("quorate.trustee"), "node4");
    for ballot_id in [ID, SECOND_TRY] {
        let context =
            TraceContext::decision(&cluster.rules.cluster_id(), &TxId::new(ballot_id).unwrap());
        let ballot = trace
            .iter()
            .find(|span| span.span_id == context.span_id.to_string());
        assert_eq!(ballot.unwrap().parent, declined.parent, "{ballot_id}");
    }
    for name in [
        "call.request",
        "call.decline",
        "call.withdraw",
        "call.approve",
    ] {
        let mut links = named(&trace, name).into_iter().flat_map(|span| &span.links);
        assert!(links.any(|link| link.0 == CALLERS_TRACE), "{name}");
    }

    // A database that has lost the rows gets them again, and shows direct votes too.
    let audit = rusqlite::Connection::open(cluster.shared().join("audit.db")).unwrap();
    let wipe = "BEGIN IMMEDIATE; UPDATE request_outcomes SET status = 'FORKED';
                UPDATE request_outcomes_cursor SET digest = zeroblob(32); COMMIT";
    audit.execute_batch(wipe).unwrap();
    let vote = wire::SubmitStreamRequest {
        submit: Some(number("streamed", 7)),
        ..Default::default()
    };
    let results = cluster
        .client(0)
        .submit_stream(traced(tokio_stream::iter([vote])))
        .await;
    results.unwrap().into_inner().message().await.unwrap();
    vote_at(&cluster, [1, 3], "streamed", 7).await;
    until_status(&cluster, 0, "CONFIRMED").await;
    let sql = "SELECT group_concat(tx_id || ' ' || status || ' ' || length(tx_hash), ', ' ORDER BY tx_id) FROM payment_outcomes";
    let shown = again_while(
        |_| true,
        async || match audit.query_row(sql, [], |row| row.get::<_, String>(0)) {
            Ok(rows) if rows == "INV-30 CONFIRMED 32, streamed CONFIRMED 32" => Ok(()),
            other => Err(other),
        },
    );
    shown.await.unwrap();
    let streamed = trace_with(&collector, &cluster, "streamed", &[("vote.receive", 12)]);
    let mut links = streamed.iter().flat_map(|span| &span.links);
    assert!(links.any(|link| link.0 == CALLERS_TRACE));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_view_says_whether_an_id_will_be_paid_and_never_calls_a_refund_safe() {
    const ALL: &str = "SELECT tx_id || ' ' || status || ' ' || prospect || ' ' || refund
                       FROM payment_outcomes ORDER BY tx_id";
    let mut cluster = Cluster::new(3, 2).without_pbft();
    let nodes = cluster.start_all().await;
    takes_requests(&Vec::from_iter(&nodes)).await;
    let at = requests(&cluster, 0, "client");
    let cancelled = create(at.clone(), &["cancelled", "open"], "")
        .await
        .unwrap();
    cancel(at, &cancelled).await;
    for voter in 0..3 {
        vote_at(&cluster, [voter], "split", voter as u64).await;
    }
    // Too few give-ups change nothing.
    for tx_id in ["cancelled", "open", "unknown"] {
        give_up_for_good(&cluster, 0, tx_id).await;
    }
    let split = "split ABORTED_SPLIT NOT_NOW UNSAFE";
    let undecided = [
        "cancelled CANCELLED NOT_NOW UNSAFE",
        "open OPEN OPEN UNSAFE",
        split,
    ];
    until_rows(&cluster, ALL, &undecided).await;

    for tx_id in ["cancelled", "open", "unknown"] {
        give_up_for_good(&cluster, 1, tx_id).await;
    }
    let ended = [
        "cancelled FAILED NEVER ASK_NODE",
        "open FAILED NEVER ASK_NODE",
        split,
        "unknown FAILED NEVER ASK_NODE",
    ];
    until_rows(&cluster, ALL, &ended).await;
    let words = "SELECT failure || ': ' || summary FROM payment_outcomes WHERE tx_id = 'unknown'";
    let never = "PROVEN: unknown will never be paid, because node1 and node2 gave it up for good. \
                 Nobody had requested exactly this id here, so make sure that the payment does not \
                 have another id.";
    until_rows(&cluster, words, &[never]).await;
    let acts = "SELECT CASE act WHEN 'GIVE_UP' THEN node_id ELSE act END FROM ending_statements
                WHERE tx_id = 'unknown' ORDER BY revision";
    let trail = ["node1", "node2", "PROMISE", "PROMISE"];
    until_rows(&cluster, acts, &trail).await;

    // The prospects are missing after an upgrade, and behind after an older node has projected. The
    // outcomes must stay in the view meanwhile.
    let audit = rusqlite::Connection::open(cluster.shared().join("audit.db")).unwrap();
    let keep = "CREATE TRIGGER kept BEFORE DELETE ON request_outcomes
                BEGIN SELECT RAISE(ABORT, 'the outcomes must stay'); END";
    audit.execute_batch(keep).unwrap();
    for position in [
        "DELETE FROM payment_prospects_cursor",
        "UPDATE payment_prospects_cursor SET revision = 1",
    ] {
        let sql = format!(
            "BEGIN IMMEDIATE; UPDATE payment_prospects SET prospect = 'STALE';
             DELETE FROM ending_statements; {position}; COMMIT"
        );
        audit.execute_batch(&sql).unwrap();
        until_rows(&cluster, ALL, &ended).await;
        until_rows(&cluster, acts, &trail).await;
    }

    // These ballots were opened and aborted without a vote.
    let report = check_record(cluster.config(0)).await.unwrap().report;
    assert_eq!((report.findings, report.transactions), (vec![], 4));
    for node in nodes {
        node.shutdown().await;
    }
    let options = Options {
        dry_run: true,
        accept_loss: false,
    };
    let done = reconcile(cluster.config(0), options).await.unwrap();
    assert!(
        done.is_whole() && done.audit.is_ok() && done.audit_findings.is_empty(),
        "{done:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_is_cancelled_while_another_trustee_repeats_it_is_reported_as_cancelled() {
    let mut cluster = Cluster::new(3, 2).without_pbft();
    let freezer = Freezer::default();
    let is_signed = Arc::new(Notify::new());
    let signed = is_signed.clone();
    let faults = Faults {
        freezer: Some(freezer.clone()),
        on_effect: Some(Arc::new(move |effect| {
            if matches!(effect, Effect::Sign { domain, .. } if *domain == Domain::Request) {
                signed.notify_waiters();
            }
            Fate::Go
        })),
        ..Faults::default()
    };
    let first = cluster.start(0).await;
    let lagging = cluster.start_faulty(1, faults).await;
    let third = cluster.start(2).await;
    takes_requests(&[&first, &lagging, &third]).await;
    let item = |tx_id: &str| wire::RequestItem {
        tx_id: tx_id.into(),
        what: Some(wire::request_item::What::Value((&Value::Number(42)).into())),
        ..Default::default()
    };

    // A read that had begun before the freeze can still bring the cancellation.
    for round in 0..10 {
        let old = format!("old-{round}");
        let new = format!("new-{round}");
        let at = requests(&cluster, 0, "client");
        let name = create(at.clone(), &[&old], "").await.unwrap();
        let old_id = TxId::new(&old).unwrap();
        let seen = lagging.until(move |engine| engine.state().requested(&old_id).map(drop));
        soon("the request", seen).await.unwrap();
        freezer.freeze(Loop::Follower);
        cancel(at, &name).await;

        let both = wire::CreateRequestsRequest {
            items: vec![item(&old), item(&new)],
            ..Default::default()
        };
        let mut client = requests(&cluster, 1, "client");
        let request_signed = is_signed.notified();
        let call = tokio::spawn(async move { client.create_requests(both).await });
        soon("the new request", request_signed).await;
        freezer.thaw(Loop::Follower);
        let answer = call.await.unwrap().unwrap().into_inner();
        if answer.created == 1 {
            let statuses = Vec::from_iter(answer.payments.iter().map(|row| &row.status));
            assert_eq!(statuses, ["CANCELLED", "OPEN"]);
            return;
        }
    }
    panic!("the frozen node saw every cancellation");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collector_gets_its_header_over_tls_and_its_refusal_is_a_warning() {
    let receiver = Receiver::start().await;
    let variables = [
        ("ENDPOINT", receiver.origin()),
        ("PROTOCOL", "http/protobuf".to_owned()),
        ("HEADERS", "authorization=Bearer%20S3CRET".to_owned()),
        ("CERTIFICATE", receiver.ca_path().display().to_string()),
        ("TIMEOUT", PATIENCE.as_millis().to_string()),
    ];
    let variables = variables.map(|(name, value)| (format!("OTEL_EXPORTER_OTLP_{name}"), value));
    let mut cluster = Cluster::new(1, 1);
    let node = cluster.start_with(0, |parts| {
        parts.telemetry.variables = otlp::Variables::of(&variables.into());
        parts.telemetry.pace.probe = std::time::Duration::from_millis(10);
    });
    let node = node.await;

    let (mut post, _) = receiver.next_at("/v1/traces").await;
    assert_eq!(post.headers["authorization"], "Bearer S3CRET");
    post.answer("401 Unauthorized").await;
    let warning = warned(&node, "traces_unexported", true).await.unwrap();
    assert!(
        warning.contains("401") && warning.contains("OTEL_EXPORTER_OTLP_HEADERS"),
        "{warning}"
    );
    let mut operator =
        OperatorServiceClient::new(cluster.channel(0, &cluster.person(0, "operator")));
    let info = format!("{:?}", operator.info(wire::InfoRequest {}).await.unwrap());
    assert!(
        info.contains("traces_unexported") && !info.contains("S3CRET"),
        "{info}"
    );

    receiver
        .next_at("/v1/traces")
        .await
        .0
        .answer("200 OK")
        .await;
    warned(&node, "traces_unexported", false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_compressed_request_gets_a_reason() {
    let mut cluster = Cluster::new(1, 1);
    let _node = cluster.start(0).await;
    let mut request = Request::new(wire::GetRulesRequest {});
    request
        .metadata_mut()
        .insert("grpc-encoding", "gzip".parse().unwrap());
    let answer = cluster.client(0).get_rules(request).await;
    refused(answer, Code::Unimplemented, "COMPRESSION_UNSUPPORTED");
}
