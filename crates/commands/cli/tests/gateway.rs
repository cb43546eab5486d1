//! Tests the HTTP gateway with clients that are slow, that disconnect, or that are behind a proxy.

mod prospects;

use std::io::{BufRead as _, Read as _};

use serde_json::{Value, json};

use crate::common::ui::Ui;
use crate::common::{Dev, Home, until, until_streams};

fn is_ok(head: &str) -> bool {
    head.split(' ').nth(1) == Some("200")
}

#[test]
fn readers_that_stop_reading_block_nobody_and_one_that_reconnects_is_not_sent_away() {
    let home = Home::new();
    let dev = Dev::start(&home, &["--nodes", "2", "--threshold", "2"]);
    until_streams(&home, "node1");
    let ui = Ui::start(&home);
    let stuck: Vec<_> = (0..4).map(|_| ui.get("/v1/events", &ui.bearer())).collect();
    assert!(
        stuck[0].1.contains("x-accel-buffering: no"),
        "{}",
        stuck[0].1
    );
    // Each direct message is an event of 64 KiB.
    std::fs::write(home.path().join("message"), vec![b'x'; 65_536]).expect("a file");
    for _ in 0..100 {
        home.run(&["send", "node1", "@message", "--node", "node2"])
            .expect(0);
        let (_, head) = ui.get("/v1/rules", &ui.bearer());
        assert!(is_ok(&head), "{head}");
    }
    drop(stuck);

    // A proxy's own login and other sites' cookies do not hide the gateway's cookie.
    let port = ui.address.rsplit(':').next().expect("a port");
    let cookie = format!(
        "Cookie: town=Zürich\r\nCookie: a=ü; quorate-{port}={}\r\n",
        ui.token
    );
    let (_, head) = ui.get(
        "/v1/rules",
        &format!("Authorization: Basic YTpi\r\n{cookie}"),
    );
    assert!(is_ok(&head), "{head}");
    let browser = "Origin: https://proxy.example\r\nSec-Fetch-Site: same-origin\r\n";
    let (_, head) = ui.get(
        "/v1/rules",
        &format!("Authorization: Bearer proxy\r\n{browser}{cookie}"),
    );
    assert!(is_ok(&head), "{head}");
    let (mut answer, _) = ui.get(
        "/v1/rules",
        &format!("Sec-Fetch-Site: same-site\r\nOrigin: https://proxy.example\r\n{cookie}"),
    );
    let mut body = String::new();
    answer.read_to_string(&mut body).expect("a body");
    assert!(
        body.contains("https://proxy.example") && body.contains(&ui.address),
        "{body}"
    );

    // A browser gives up for good on any status but 200.
    assert_eq!(dev.terminate(), 0);
    let (mut answer, head) = ui.get(
        "/v1/events",
        &format!("{}Last-Event-ID: 1.1\r\n", ui.bearer()),
    );
    body.clear();
    answer.read_to_string(&mut body).expect("a body");
    assert!(
        is_ok(&head) && body.contains("retry:") && !body.contains("id:"),
        "{head}{body}"
    );
    assert!(!is_ok(&ui.get("/v1/events", &ui.bearer()).1));
}

#[test]
fn an_early_reconnect_misses_nothing_and_every_tx_id_has_a_url() {
    let home = Home::new();
    let _dev = Dev::start(&home, &["--nodes", "1", "--threshold", "1"]);
    let ui = Ui::start(&home);
    let body = |path: &str, more: &str| {
        let (mut answer, head) = ui.get(path, &format!("{}{more}", ui.bearer()));
        assert!(is_ok(&head), "{path}: {head}");
        let mut body = Vec::new();
        answer.read_to_end(&mut body).expect("a body");
        body
    };
    let (stream, _) = ui.get("/v1/events", &ui.bearer());
    let first = stream.lines().next().expect("a line").expect("a text");
    let id = first.strip_prefix("id: ").expect("an id before any event");
    home.vote(&["vote", "..", "--value", "7", "--wait", "confirmed"]);
    let missed = body(
        "/v1/events?past_only=true",
        &format!("Last-Event-ID: {id}\r\n"),
    );
    let all = body("/v1/events?past_only=true&tx_id=..", "");
    let (missed, all) = (
        String::from_utf8_lossy(&missed),
        String::from_utf8_lossy(&all),
    );
    let opening = all.lines().find(|line| line.starts_with("data:"));
    assert!(missed.contains(opening.expect("an event")), "{missed}");

    let ballot: Value = serde_json::from_slice(&body("/v1/ballot?tx_id=..", "")).expect("JSON");
    assert_eq!(ballot["ballot"]["txId"], "..");
    home.run(&["certificate", "..", "-o", "it.proof"]).expect(0);
    let saved = std::fs::read(home.path().join("it.proof")).expect("a file");
    assert_eq!(body("/v1/ballot/proof?tx_id=..", ""), saved);
    let api: Value = serde_json::from_slice(&body("/v1/openapi.json", "")).expect("JSON");
    let proof = &api["paths"]["/v1/ballots/{tx_id}/proof"]["get"]["responses"]["200"];
    assert_eq!(
        proof["content"]["application/octet-stream"]["schema"]["format"],
        "binary"
    );
}

#[test]
fn requests_are_made_answered_listed_and_exported_over_http() {
    let home = Home::new();
    let _dev = Dev::start(&home, &["--nodes", "1", "--threshold", "1"]);
    let ui = Ui::start(&home);
    let text = |method: &str, path: &str, body: &str| {
        let (mut answer, head) = ui.send(method, path, &ui.bearer(), body.as_bytes());
        let mut text = String::new();
        answer.read_to_string(&mut text).expect("a body");
        assert!(is_ok(&head), "{path}: {head}{text}");
        text
    };
    let read = |text: String| serde_json::from_str::<Value>(&text).expect("JSON");
    let get = |path: &str| read(text("GET", path, ""));
    let post = |path: &str, body: Value| read(text("POST", path, &body.to_string()));

    // The body of this review is larger than the limit of the other routes.
    let items: Vec<_> = (0..1_000)
        .map(|n| json!({ "txId": format!("web-{n}"), "value": { "number": n }, "memo": "m".repeat(256) }))
        .collect();
    let reviewed = post("/v1/requests/review", json!({ "items": items }));
    assert_eq!(reviewed["reviews"][999]["payment"]["txId"], "web-999");
    let made = post("/v1/requests", json!({ "items": items[..4] }));
    assert_eq!(made["created"], 4);
    assert_eq!(get("/v1/payments?scope=inbox&text=web-")["total"], 4);
    assert_eq!(get("/v1/address-book")["payees"], json!([]));

    let name =
        |n: usize| json!({ "txId": items[n]["txId"], "digest": made["payments"][n]["digest"] });
    post(
        "/v1/requests/answers?act=approve",
        json!({ "requests": [name(0), name(1), name(2)] }),
    );
    post(
        "/v1/requests/answers?act=decline",
        json!({ "requests": [name(3)], "reason": "no" }),
    );
    let declined = &get("/v1/payment?tx_id=web-3")["payments"][0];
    assert_eq!(declined["request"]["declines"][0]["reason"], "no");
    for tx_id in ["web-0", "web-1", "web-2"] {
        until(&format!("{tx_id} to be paid"), || {
            let found = get(&format!("/v1/payments/{tx_id}"));
            (found["payments"][0]["status"] == "CONFIRMED").then_some(())
        });
    }
    let csv = text("GET", "/v1/export?page_size=1", "");
    let rows = csv.lines().filter(|line| line.starts_with("web-"));
    assert_eq!(rows.count(), 3, "{csv}");

    assert!(text("GET", "/", "").contains("<h2>Needs your approval</h2>"));
    assert!(text("GET", "/?state=CONFIRMED", "").contains("<h1>Ballots</h1>"));
}
