//! Tests requests on the embedded ledger, with the commands that users run.

use quorate_grpc::v1::request_service_client::RequestServiceClient;
use quorate_tls::{ClientPaths, ClientTls, DialOptions, ExpectedPeer};
use quorate_wire::v1::{self, choice::Kind, request_item::What};
use serde_json::{Value, json};

use crate::common::{Dev, Home, run, until, until_status};

/// Starts a cluster in which two of three trustees decide, and waits until it takes requests.
fn start(home: &Home) -> Dev {
    let dev = Dev::start(home, &["--nodes", "3", "--threshold", "2"]);
    until_requests_work(home, &["node1", "node2", "node3"]);
    dev
}

/// Waits until these nodes use a protocol version that has requests.
pub(crate) fn until_requests_work(home: &Home, nodes: &[&str]) {
    for node in nodes {
        until("protocol version 5", || {
            let info = home.run(&["info", "--node", node, "--json"]);
            let info = (info.code == 0).then(|| info.json())?;
            (info["nodes"][0]["answer"]["protocol"].as_u64()? >= 5).then_some(())
        });
    }
}

fn inbox(home: &Home, node: &str) -> Vec<Value> {
    let page = home.run(&["inbox", "--node", node, "--json"]).expect(0);
    let payments = page.json()["payments"].take();
    let payments = payments.as_array().expect("payments").iter();
    payments.map(|it| it["tx_id"].clone()).collect()
}

fn until_in_inbox(home: &Home, node: &str, id: &str) {
    until(id, || inbox(home, node).contains(&json!(id)).then_some(()));
}

#[test]
fn a_request_is_declined_withdrawn_approved_and_exported() {
    let home = &Home::new();
    let _dev = start(home);
    let request = [
        "request",
        "a",
        "--value",
        "42",
        "--memo",
        "=1+1",
        "--expires",
        "12h",
        "--json",
    ];
    assert_eq!(home.vote(&request).json()["created"], 1);
    assert_eq!(home.vote(&request).json()["already_requested"], 1);
    let status = run(home, "status a");
    assert_eq!(status["state"], "UNSPECIFIED");
    assert_eq!(status["requests"][0]["status"], "OPEN");
    home.run(&["status", "unknown"]).expect(4);

    until_in_inbox(home, "node2", "a");
    home.vote(&["decline", "a", "--reason", "too much", "--node", "node2"]);
    assert!(!inbox(home, "node2").contains(&json!("a")));
    let all = home.run(&["inbox", "--all", "--node", "node2"]).expect(0);
    assert!(all.stdout.contains("=1+1"), "{}", all.stdout);
    let status = home.run(&["status", "a", "--node", "node2"]).expect(0);
    assert!(status.stdout.contains("node2: too much"));

    // Without a terminal, the review is shown and nothing is signed.
    let unasked = home.run(&["approve", "a"]).expect(2);
    assert!(unasked.stdout.contains("42") && unasked.stderr.contains("--yes"));
    assert!(inbox(home, "node1").contains(&json!("a")));
    home.vote(&["approve", "a", "--yes"]);
    home.vote(&["withdraw", "a"]);
    home.vote(&["approve", "a", "--yes", "--node", "node2"]);
    let status = run(home, "status a --node node2");
    assert_eq!(status["requests"][0]["approved_by"], json!(["node2"]));
    assert_eq!(status["state"], "UNSPECIFIED");
    home.vote(&["approve", "a", "--yes"]);
    until_status(home, "node1", "a", |it| {
        it["requests"][0]["request"]["state"] == "CONFIRMED"
    });
    assert_eq!(home.vote(&request).json()["already_paid"], 1);
    assert_eq!(run(home, "approve a")["already_paid"], 1);
    home.run(&["withdraw", "a"]).expect(1);

    let csv = until("the export", || {
        home.run(&[
            "export",
            "--from",
            "2020-01-01",
            "--to",
            "2999-12-31",
            "--output",
            "paid.csv",
        ])
        .expect(0);
        let csv = std::fs::read_to_string(home.path().join("paid.csv")).expect("a file");
        csv.contains("\na,").then_some(csv)
    });
    assert!(csv.contains(",'=1+1,node1 node2,"), "{csv}");
    let none = home.run(&["export", "--to", "2020-01-01", "--format", "json"]);
    assert_eq!(none.expect(0).json(), json!({ "payments": [] }));
    let failed = [
        "export",
        "-o",
        "paid.csv",
        "--endpoint",
        crate::common::NOBODY,
        "--context",
        "node1",
    ];
    home.run(&failed).expect(3);
    let kept = std::fs::read_to_string(home.path().join("paid.csv"));
    assert_eq!(kept.expect("a file"), csv);
    assert_eq!(
        home.run(&["addresses", "--json"]).expect(0).json()["assets"],
        json!([])
    );
}

#[test]
fn competing_requests_need_a_digest_and_direct_ballots_are_in_the_inbox() {
    let home = &Home::new();
    let _dev = start(home);
    home.vote(&["request", "b", "--value", "1"]);
    let second = home
        .vote(&["request", "b", "--data", "cafe", "--yes", "--json"])
        .json();
    let digest = second["payments"][0]["digest"].as_str().expect("a digest");
    let unclear = home.run(&["approve", "b", "--yes"]).expect(2).stderr;
    assert!(unclear.contains(digest), "{unclear}");
    let unclear = home.run(&["cancel", "b"]).expect(2).stderr;
    assert!(unclear.contains("the mistaken request"), "{unclear}");
    home.vote(&["decline", "b", "--digest", digest]);
    home.vote(&["withdraw", "b", "--digest", digest]);
    home.vote(&["approve", "b", "--digest", digest, "--yes"]);
    until_in_inbox(home, "node2", "b");
    home.vote(&[
        "approve", "b", "--digest", digest, "--yes", "--node", "node2",
    ]);
    let paid = until_status(home, "node1", "b", |it| it["state"] == "CONFIRMED");
    assert_eq!(paid["value"]["data"], "cafe");

    home.vote(&["vote", "direct", "--value", "7", "--node", "node2"]);
    until_in_inbox(home, "node1", "direct");
    let listed = home.run(&["inbox"]).expect(0).stdout;
    assert!(
        listed.contains("quorate vote --tx-id direct --value 7"),
        "{listed}"
    );
    let ui = crate::common::ui::Ui::start(home);
    crate::common::search::agrees_with_the_lists(&ui);
    // The request aborts the direct ballot, and is paid in a second try.
    home.vote(&["request", "direct", "--value", "8", "--yes"]);
    until_status(home, "node2", "direct", |it| {
        it["requests"][0]["status"] == "OPEN"
    });
    for node in ["node1", "node2"] {
        home.vote(&["approve", "direct", "--yes", "--node", node]);
    }
    until_status(home, "node1", "direct", |it| {
        it["requests"][0]["status"] == "CONFIRMED"
    });
    assert_eq!(
        crate::common::search::agrees_with_the_lists(&ui)["total"],
        2
    );
}

#[test]
fn a_file_is_requested_whole_or_not_at_all() {
    let home = &Home::new();
    let _dev = start(home);
    let write = |text: &str| std::fs::write(home.path().join("f.csv"), text).expect("a file");
    // The wrong row is in the second call to the node.
    let rows = (1..=1001).fold("id;value\n".to_owned(), |all, n| {
        all + &format!("r{n};{n}\n")
    });
    let request = ["request", "--file", "f.csv", "--yes", "--json"];
    write(&format!("{rows}not an id;1\n"));
    let refused = home.run(&request).expect(2).stderr;
    assert!(refused.contains("row 1003, column A (id)"), "{refused}");
    write(&rows);
    let review = home.run(&request[..3]).expect(2).stdout;
    let unseen = (1..=1001).find(|it| !review.contains(&format!(" r{it} ")));
    assert_eq!(unseen, None, "a review lists every row");
    home.run(&["status", "r1"]).expect(4);
    assert_eq!(home.vote(&request).json()["created"], 1001);
    assert_eq!(home.vote(&request).json()["already_requested"], 1001);

    let first = home
        .run(&["inbox", "--limit", "1", "--json"])
        .expect(0)
        .json();
    let token = first["next_page_token"].as_str().expect("a token");
    let next = home.run(&["inbox", "--page-token", token, "--json"]);
    assert_ne!(
        next.expect(0).json()["payments"][0]["tx_id"],
        first["payments"][0]["tx_id"]
    );

    home.vote(&["decline", "r3"]);
    write("id,value\nr1,1\nr2,9\nr3,3\nmissing,4\n");
    let report = home.run(&["approve", "--file", "f.csv", "--yes", "--json"]);
    let report = report.expect(1).json();
    assert_eq!(report["answered"], 1);
    assert_eq!(report["payments"][0]["tx_id"], "r1");
    let reasons = [0, 1, 2].map(|at| &report["skipped"][at]["reason"]);
    assert_eq!(reasons, ["DIFFERENT", "DECLINED", "NOT_REQUESTED"]);
}

#[tokio::test]
async fn the_commands_see_what_a_program_does_over_grpc() {
    let home = &Home::new();
    let _dev = start(home);
    let contexts = std::fs::read_to_string(home.contexts()).expect("contexts");
    let contexts: toml::Table = contexts.parse().expect("TOML");
    let setting = |key: &str| contexts["contexts"]["node1"][key].as_str().expect(key);
    let paths = ClientPaths {
        ca_cert: setting("cacert").into(),
        cert: setting("cert").into(),
        key: setting("key").into(),
    };
    let tls = ClientTls::load(&paths).expect("certificates");
    let (any, options) = (ExpectedPeer::any(), DialOptions::default());
    let channel = quorate_tls::connect_any(&tls, &[setting("endpoint")], any, options);
    let mut client = RequestServiceClient::new(channel.expect("a channel"));

    let tx_id = || "c".to_owned();
    let items = vec![v1::RequestItem {
        tx_id: tx_id(),
        what: Some(What::Value(v1::Choice {
            kind: Some(Kind::Number(5)),
        })),
        memo: String::new(),
    }];
    let review = v1::ReviewRequest {
        for_vote: false,
        items: items.clone(),
        earlier: Vec::new(),
    };
    let mut review = client.review(review).await.expect("a review").into_inner();
    let digest = review.reviews.remove(0).payment.expect("a payment").digest;
    let create = v1::CreateRequestsRequest {
        items,
        lifetime_ms: 0,
    };
    client.create_requests(create).await.expect("a request");
    let answer = v1::AnswerRequestsRequest {
        act: v1::RequestAct::Approve.into(),
        requests: vec![v1::RequestName {
            shown: None,
            tx_id: tx_id(),
            digest: digest.clone(),
        }],
        reason: String::new(),
    };
    home.vote(&["decline", "c"]);
    let requests = answer.requests.clone();
    let kept = client.approve_unless_declined(v1::ApproveUnlessDeclinedRequest { requests });
    let kept = kept
        .await
        .expect("an answer")
        .into_inner()
        .results
        .remove(0);
    assert_eq!(kept.error.expect("a refusal").reason, "DECLINED");
    client.answer_requests(answer).await.expect("an answer");
    let shown = &run(home, "status c")["requests"][0];
    assert_eq!(shown["digest"], hex::encode(&digest));
    assert_eq!(shown["own_answer"], "APPROVE");

    let open = v1::ListPaymentsRequest {
        scope: v1::PaymentScope::Open.into(),
        ..Default::default()
    };
    let open = client
        .list_payments(open)
        .await
        .expect("a page")
        .into_inner();
    assert!(open.payments.iter().any(|it| it.digest == digest));
    let found = client.get_payment(v1::GetPaymentRequest {
        compare: false,
        tx_id: tx_id(),
    });
    assert_eq!(found.await.expect("a payment").get_ref().payments.len(), 1);
    let backwards = v1::GetAccountStatementRequest {
        from_ms: 2,
        until_ms: 1,
    };
    let refused = client
        .get_account_statement(backwards)
        .await
        .expect_err("a refusal");
    assert!(refused.message().contains("until_ms"), "{refused}");
    let book = client.get_address_book(v1::GetAddressBookRequest::default());
    assert_eq!(
        run(home, "addresses")["path"],
        book.await.expect("a book").get_ref().path
    );
}
