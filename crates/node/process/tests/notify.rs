//! Tests the webhook against a local HTTPS server, and the roles that may make and answer requests.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_crypto::{file, pem};
use quorate_engine::PROTOCOL_VERSION;
use quorate_grpc::v1::operator_service_client::OperatorServiceClient;
use quorate_grpc::v1::policy_service_client::PolicyServiceClient;
use quorate_grpc::v1::request_service_client::RequestServiceClient;
use quorate_node::{NodeHandle, Parts, Readiness};
use quorate_protocol::wire::{self, RequestAct};
use quorate_testkit::servers::Certificates;
use quorate_tls::pki::{self, Issue, Validity};
use serde_json::Value;
use tempfile::TempDir;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::{ServerConfig, crypto::aws_lc_rs::default_provider};
use tokio_rustls::server::TlsStream;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::common::*;

const KEY: [u8; 32] = [7; 32];

/// An HTTPS server whose requests the test reads and answers one by one.
pub(crate) struct Receiver {
    dir: TempDir,
    listener: TcpListener,
    acceptor: TlsAcceptor,
}

pub(crate) struct Post {
    stream: BufReader<TlsStream<TcpStream>>,
    pub(crate) headers: BTreeMap<String, String>,
    pub(crate) body: Value,
}

impl Receiver {
    pub(crate) async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let own = Certificates::new(dir.path()).server("receiver");
        let (chain, key) = (pem::certificates(&own.cert), pem::private_key(&own.key));
        let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(chain.unwrap(), key.unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("https://{}/hook/S3CRET\n", listener.local_addr().unwrap());
        let secret = format!("whsec_{}\n", STANDARD.encode(KEY));
        for (name, text) in [("url", url), ("secret", secret)] {
            file::write_new(&dir.path().join(name), text.as_bytes(), file::SECRET).unwrap();
        }
        Self {
            dir,
            listener,
            acceptor: Arc::new(config.unwrap()).into(),
        }
    }

    pub(crate) fn origin(&self) -> String {
        format!("https://{}", self.listener.local_addr().unwrap())
    }

    pub(crate) fn ca_path(&self) -> std::path::PathBuf {
        self.dir.path().join("ca.crt")
    }

    /// Starts node 0 with this webhook, and waits until it has a cursor.
    pub(crate) async fn node(
        &self,
        cluster: &mut Cluster,
        format: &str,
        change: impl FnOnce(&mut Parts),
    ) -> NodeHandle {
        let path = |name: &str| self.dir.path().join(name).display().to_string();
        let kept = [
            "accounts.",
            "notify.json_",
            "notify.confirm_",
            "node.backup_",
        ];
        cluster
            .settings
            .retain(|(key, _)| kept.iter().any(|prefix| key.starts_with(prefix)));
        cluster.settings.extend([
            ("notify.url_path".into(), path("url")),
            ("notify.secret_path".into(), path("secret")),
            ("notify.ca_path".into(), path("ca.crt")),
            ("notify.format".into(), format.into()),
            ("node.pages_url".into(), "https://Pay.example.org/q".into()),
        ]);
        let node = cluster.start_with(0, change).await;
        cluster.settings.clear();
        let cursor = cluster.home(0).join("data/notify.cursor");
        let written = again_while(|_| true, async || std::fs::metadata(&cursor));
        written.await.unwrap();
        node
    }

    /// Waits for a message to this path, and also returns the bytes of its body.
    pub(crate) async fn next_at(&self, path: &str) -> (Post, Vec<u8>) {
        let (stream, _) = soon("a message", self.listener.accept()).await.unwrap();
        let mut stream = BufReader::new(self.acceptor.accept(stream).await.unwrap());
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert_ne!(stream.read_line(&mut head).await.unwrap(), 0);
        }
        assert!(head.starts_with(&format!("POST {path} ")), "{head}");
        let headers = head.lines().filter_map(|line| line.split_once(": "));
        let headers: BTreeMap<String, String> =
            headers.map(|(k, v)| (k.into(), v.into())).collect();
        let mut body = vec![
            0;
            headers
                .get("content-length")
                .map_or(0, |len| len.parse().unwrap())
        ];
        stream.read_exact(&mut body).await.unwrap();
        let post = Post {
            stream,
            body: match headers["content-type"] == "application/json" {
                true => serde_json::from_slice(&body).unwrap(),
                false => Value::Null,
            },
            headers,
        };
        (post, body)
    }

    /// Waits for a notification, and verifies its signature.
    pub(crate) async fn next(&self) -> Post {
        let (post, body) = self.next_at("/hook/S3CRET").await;
        let headers = &post.headers;
        let (id, seconds) = (&headers["webhook-id"], &headers["webhook-timestamp"]);
        assert!((now_ms() / 1_000).abs_diff(seconds.parse().unwrap()) < 300);
        let signed = [format!("{id}.{seconds}.").as_bytes(), &body].concat();
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &KEY), &signed);
        assert_eq!(
            headers["webhook-signature"],
            format!("v1,{}", STANDARD.encode(tag))
        );
        post
    }

    /// Accepts notifications, and returns their events up to the message that has this one.
    async fn until(&self, last: &str) -> Vec<Value> {
        let mut events = Vec::new();
        loop {
            let mut post = self.next().await;
            post.answer("200 OK").await;
            events.extend(post.body["data"]["events"].as_array().unwrap().clone());
            if post.events().iter().any(|event| event == last) {
                return events;
            }
        }
    }
}

impl Post {
    /// Sends a status line, which may be followed by headers.
    pub(crate) async fn answer(&mut self, status: &str) {
        let text = format!("HTTP/1.1 {status}\r\ncontent-length: 0\r\nconnection: close\r\n\r\n");
        self.stream.write_all(text.as_bytes()).await.unwrap();
        self.stream.shutdown().await.unwrap();
    }

    /// Each event as its type, id and state.
    fn events(&self) -> Vec<String> {
        let events = self.body["data"]["events"].as_array().unwrap().iter();
        let words = |event: &Value| {
            let words = ["type", "tx_id", "state"].map(|field| event[field].as_str().unwrap());
            words.join(" ")
        };
        events.map(words).collect()
    }
}

type Requests = RequestServiceClient<Channel>;

pub(crate) fn requests(cluster: &Cluster, i: usize, name: &str) -> Requests {
    Requests::new(cluster.channel(i, &cluster.person(i, name)))
}

/// Issues a TLS certificate for one of the first trustee's people.
pub(crate) fn issue(cluster: &Cluster, role: &str, name: &str) {
    let issued = pki::issue(&Issue {
        trustee_dir: cluster.home(0),
        node_id: cluster.ids[0].clone(),
        role: role.parse().unwrap(),
        name: name.into(),
        out_dir: cluster.home(0),
        validity: Validity::leaf(),
    });
    issued.unwrap();
}

fn not_now(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded)
}

pub(crate) async fn takes_requests(nodes: &[&NodeHandle]) {
    for node in nodes {
        let look = |engine: &quorate_engine::Engine| {
            (engine.is_in_service() && engine.state().protocol() == PROTOCOL_VERSION).then_some(())
        };
        soon("the latest protocol", node.until(look)).await.unwrap();
    }
}

/// Requests the number 42 under each id, and returns the name of the first request.
pub(crate) async fn create(
    at: Requests,
    ids: &[&str],
    memo: &str,
) -> Result<wire::RequestName, Status> {
    create_for(at, ids, 42, memo).await
}

async fn create_for(
    mut at: Requests,
    ids: &[&str],
    number: u64,
    memo: &str,
) -> Result<wire::RequestName, Status> {
    let item = |id: &&str| wire::RequestItem {
        tx_id: (*id).into(),
        what: Some(wire::request_item::What::Value(
            (&quorate_protocol::Value::Number(number)).into(),
        )),
        memo: memo.into(),
    };
    let request = wire::CreateRequestsRequest {
        items: ids.iter().map(item).collect(),
        lifetime_ms: 0,
    };
    let created = again_while(not_now, async || at.create_requests(request.clone()).await);
    let first = created.await?.into_inner().payments.swap_remove(0);
    Ok(wire::RequestName {
        shown: None,
        tx_id: first.tx_id,
        digest: first.digest,
    })
}

pub(crate) async fn approve(mut at: Requests, name: &wire::RequestName) -> Result<(), Status> {
    let request = wire::AnswerRequestsRequest {
        act: RequestAct::Approve.into(),
        requests: vec![name.clone()],
        reason: String::new(),
    };
    // The node may not have read the request from the replicated log yet.
    let answered = again_while(not_now, async || {
        let answer = at.answer_requests(request.clone()).await?.into_inner();
        match &answer.results[0].error {
            Some(error) => Err(Status::unavailable(&error.message)),
            None => Ok(()),
        }
    });
    answered.await
}

pub(crate) async fn cancel(mut at: Requests, name: &wire::RequestName) {
    let requests = vec![name.clone()];
    let answer = at.cancel_requests(wire::CancelRequestsRequest { requests });
    assert_eq!(answer.await.unwrap().into_inner().results[0].error, None);
}

pub(crate) async fn give_up_for_good(cluster: &Cluster, at: usize, tx_id: &str) {
    let channel = cluster.channel(at, &cluster.person(at, "operator"));
    let request = wire::GiveUpForGoodRequest {
        tx_id: tx_id.into(),
        even_if_unknown: true,
    };
    let mut operator = OperatorServiceClient::new(channel);
    let given_up = again_while(not_now, async || {
        operator.give_up_for_good(request.clone()).await
    });
    given_up.await.unwrap();
}

/// Waits until `/ready` has a warning, or no longer has it, and returns its text.
pub(crate) async fn warned(node: &NodeHandle, name: &str, wanted: bool) -> Option<String> {
    let text = |found: &Readiness| {
        let warning = found
            .warnings()
            .find(|found| found.condition.word() == name);
        warning.map(|found| found.detail.clone())
    };
    let found = node.until_found(|found| text(found).is_some() == wanted);
    text(&soon(name, found).await.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_hears_of_every_later_request_despite_failures_and_restarts() {
    let (mut cluster, receiver) = (Cluster::new(3, 2).without_pbft(), Receiver::start().await);
    let others = [cluster.start(1).await, cluster.start(2).await];
    let node = cluster.start(0).await;
    takes_requests(&[&node, &others[0], &others[1]]).await;
    node.shutdown().await;
    let at = |cluster: &Cluster, i| requests(cluster, i, "client");
    create(at(&cluster, 1), &["history"], "").await.unwrap();

    let node = receiver.node(&mut cluster, "json", |_| {}).await;
    let name = create(at(&cluster, 1), &["first"], "March").await.unwrap();
    let mut failed = receiver.next().await;
    assert_eq!(failed.events(), ["request.created first OPEN"]);
    let event = &failed.body["data"]["events"][0];
    assert_eq!(event["memo"], "March");
    assert_eq!(
        event["url"],
        "https://pay.example.org/q/payment?tx_id=first"
    );
    assert_eq!(event["digest"], hex::encode(&name.digest));
    assert!(
        event["description"].as_str().unwrap().contains("42"),
        "{event}"
    );
    let began = Instant::now();
    failed.answer("500 Oops\r\nretry-after: 2").await;
    let mut again = receiver.next().await;
    assert!(began.elapsed() >= Duration::from_secs(2));
    assert_eq!(again.headers["webhook-id"], failed.headers["webhook-id"]);
    assert_eq!(again.body, failed.body);
    let warning = warned(&node, "webhook_failing", true).await.unwrap();
    assert!(
        warning.contains("500") && !warning.contains("S3CRET"),
        "{warning}"
    );
    again.answer("204 No Content").await;
    warned(&node, "webhook_failing", false).await;

    // The node crashes before this message is accepted, and misses the outcome of the first.
    create(at(&cluster, 1), &["second"], "").await.unwrap();
    let unanswered = receiver.next().await;
    assert_eq!(unanswered.events(), ["request.created second OPEN"]);
    node.kill().await;
    for i in [1, 2] {
        approve(at(&cluster, i), &name).await.unwrap();
    }
    let _node = receiver.node(&mut cluster, "json", |_| {}).await;
    let mut events = Vec::new();
    while events.len() < 2 {
        let mut post = receiver.next().await;
        events.extend(post.events());
        post.answer("200 OK").await;
    }
    assert_eq!(
        events,
        [
            "request.created second OPEN",
            "request.closed first CONFIRMED"
        ]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn large_messages_are_split_and_a_refused_event_is_set_aside_across_a_restart() {
    let (mut cluster, receiver) = (Cluster::new(1, 1).without_pbft(), Receiver::start().await);
    let node = receiver.node(&mut cluster, "json", |_| {}).await;
    takes_requests(&[&node]).await;
    let ids: Vec<_> = (0..250).map(|n| format!("inv-{n:03}")).collect();
    let ids: Vec<_> = ids.iter().map(String::as_str).collect();
    let (bad, mut told) = ("request.created inv-007 OPEN".to_owned(), Vec::new());
    // The second call's event is sent only after the outcome of the others has been saved.
    for (ids, count) in [(&ids[..], 249), (&["later"][..], 250)] {
        create(requests(&cluster, 0, "client"), ids, "")
            .await
            .unwrap();
        let accepted = async {
            while told.len() < count {
                let mut post = receiver.next().await;
                let status = match post.headers["content-length"].parse::<usize>().unwrap() {
                    64_001.. => panic!("the message should have been split"),
                    20_000.. => "413 Too Large",
                    _ if post.events().contains(&bad) => "422 Unprocessable",
                    _ => {
                        told.extend(post.events());
                        "200 OK"
                    }
                };
                post.answer(status).await;
            }
        };
        soon("the other events", accepted).await;
    }
    assert!(told.is_sorted_by(|a, b| a < b), "{told:?}");
    node.kill().await;
    let receiver = Receiver::start().await;
    let node = receiver.node(&mut cluster, "json", |_| {}).await;
    let warning = warned(&node, "webhook_failing", true).await.unwrap();
    assert!(
        warning.contains("inv-007") && warning.contains("422"),
        "{warning}"
    );
    let mut post = receiver.next().await;
    assert_eq!(post.events(), [bad]);
    post.answer("200 OK").await;
    warned(&node, "webhook_failing", false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slack_gets_a_summary_without_markup_and_hears_when_a_vote_is_due() {
    let (mut cluster, receiver) = (Cluster::new(3, 2).without_pbft(), Receiver::start().await);
    let others = [cluster.start(1).await, cluster.start(2).await];
    let keyless = |parts: &mut Parts| parts.keys.vote = None;
    let node = receiver.node(&mut cluster, "slack", keyless).await;
    takes_requests(&[&node, &others[0], &others[1]]).await;
    let at = |i| requests(&cluster, i, "client");
    let ids: Vec<_> = (0..30).map(|n| format!("inv-{n:02}")).collect();
    let item = |id: &String| wire::RequestItem {
        tx_id: id.clone(),
        what: Some(wire::request_item::What::Value(wire::Choice {
            kind: Some(wire::choice::Kind::Number(1)),
        })),
        memo: String::new(),
    };
    let run = wire::CreateRunRequest {
        items: ids.iter().map(item).collect(),
        label: Some(wire::RunLabel {
            name: "<!here> May".into(),
            new_rows: 30,
            ..Default::default()
        }),
        ..Default::default()
    };
    at(1).create_run(run).await.unwrap();

    let (mut told, mut messages) = (0, 0);
    while told < ids.len() {
        let mut post = receiver.next().await;
        let summary = post.body["text"].as_str().unwrap();
        let count = summary.strip_prefix("Requests in test at node1: ").unwrap();
        told += count
            .strip_suffix(" new")
            .unwrap()
            .parse::<usize>()
            .unwrap();
        messages += 1;
        let text = &post.body["blocks"][1]["text"];
        assert_eq!(text["type"], "plain_text");
        let run = "A run of 30 payments is new (requested by node2)\nName (not verified): &lt;!here&gt; May";
        assert_eq!(text["text"], run);
        let link = post.body["blocks"][2]["text"]["text"].as_str().unwrap();
        let url = "<https://pay.example.org/q/run?by=node2&amp;expires=";
        assert!(link.starts_with(url), "{link}");
        assert!(post.body["blocks"][3].is_null());
        post.answer("200 OK").await;
    }
    assert_eq!((told, messages), (ids.len(), 1));

    let name = create(at(1), &["inv-30"], "<!channel> R&D").await.unwrap();
    let mut post = receiver.next().await;
    let text = &post.body["blocks"][1]["text"];
    assert_eq!(text["type"], "plain_text");
    let memo = "\nMemo (not verified): &lt;!channel&gt; R&amp;D";
    assert!(text["text"].as_str().unwrap().ends_with(memo), "{text}");
    let link = post.body["blocks"][2]["text"]["text"].as_str().unwrap();
    let url = "<https://pay.example.org/q/payment?tx_id=inv-30";
    assert!(link.starts_with(url), "{link}");
    post.answer("200 OK").await;

    for i in [0, 1] {
        approve(at(i), &name).await.unwrap();
    }
    let due = receiver.next().await;
    assert_eq!(
        due.body["text"],
        "Requests in test at node1: 1 waiting for your vote"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn slack_hears_of_a_decline_a_colleagues_approval_a_limit_and_a_pause() {
    let (mut cluster, receiver) = (Cluster::new(1, 1).without_pbft(), Receiver::start().await);
    let path = cluster.home(0).join("policy.toml");
    let policy = "limit = [{ name = 'few', amount = 50, window = '1d' }]
        rule = [{ name = 'two', kind = 'number', result = 'hold', approvers = ['ann', 'ben'] }]";
    std::fs::write(&path, policy).unwrap();
    let node = receiver
        .node(&mut cluster, "slack", |parts| parts.policy.path = path)
        .await;
    takes_requests(&[&node]).await;
    for name in ["ann", "ben"] {
        issue(&cluster, "approver", name);
    }
    let hears = async |words: &str| loop {
        let mut post = receiver.next().await;
        post.answer("200 OK").await;
        let told = post.body.to_string();
        if told.contains(words) {
            break told;
        }
    };
    let at = |name| requests(&cluster, 0, name);
    let name = create(at("client"), &["first"], "").await.unwrap();
    let decline = wire::AnswerRequestsRequest {
        act: RequestAct::Decline.into(),
        requests: vec![name.clone()],
        reason: "<!here> too much".into(),
    };
    at("ann").answer_requests(decline.clone()).await.unwrap();
    let told = hears("node1 has declined: &lt;!here&gt; too much").await;
    assert!(
        told.contains("It can still be paid") && told.contains("Do not refund"),
        "{told}"
    );
    approve(at("ann"), &name).await.unwrap();
    hears("Approved by ann. It needs 1 more of these people: ben.").await;
    let withdrawal = wire::AnswerRequestsRequest {
        act: RequestAct::Withdraw.into(),
        ..decline
    };
    at("ann").answer_requests(withdrawal).await.unwrap();
    hears("node1 has withdrawn its answer").await;
    for person in ["ann", "ben"] {
        approve(at(person), &name).await.unwrap();
    }
    let name = create(at("client"), &["second"], "").await.unwrap();
    for person in ["ann", "ben"] {
        approve(at(person), &name).await.unwrap();
    }
    hears("second is waiting for a limit").await;
    give_up_for_good(&cluster, 0, "second").await;
    let told = hears("second is given up for good").await;
    assert!(
        told.contains("will never be paid") && told.contains("safe to refund"),
        "{told}"
    );
    let mut policy = PolicyServiceClient::new(cluster.channel(0, &cluster.person(0, "ann")));
    policy
        .pause(wire::PauseRequest {
            reason: "A laptop is gone".into(),
        })
        .await
        .unwrap();
    hears("ann has paused node1. A laptop is gone").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_address_book_is_a_warning_until_it_is_fixed() {
    let mut cluster = Cluster::new(3, 2).without_pbft();
    let path = cluster.home(0).join("book.toml");
    cluster.settings = vec![("node.address_book".into(), path.display().to_string())];
    let node = cluster.start(0).await;
    let write = |path: &Path, text: &str| file::write_atomic(path, text.as_bytes(), file::PUBLIC);
    write(&path, "[payees").unwrap();
    let warning = warned(&node, "address_book_invalid", true).await.unwrap();
    assert!(warning.contains("book.toml"), "{warning}");
    write(&path, "").unwrap();
    warned(&node, "address_book_invalid", false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_requesters_and_approvers_may_do_only_what_their_role_says() {
    let mut cluster = Cluster::new(3, 2);
    let nodes = cluster.start_all().await;
    takes_requests(&[&nodes[0]]).await;
    let denied = |result| refused::<()>(result, Code::PermissionDenied, "WRONG_ROLE");
    let at = |role| requests(&cluster, 0, role);
    for role in ["reader", "requester", "approver"] {
        issue(&cluster, role, role);
        let inbox = wire::ListPaymentsRequest {
            scope: wire::PaymentScope::Inbox.into(),
            ..Default::default()
        };
        at(role).list_payments(inbox).await.unwrap();
        let mut votes = Client::new(cluster.channel(0, &cluster.person(0, role)));
        denied(votes.submit(number("direct", 1)).await.map(drop));
    }
    denied(create(at("reader"), &["inv"], "").await.map(drop));
    let name = create(at("requester"), &["inv"], "").await.unwrap();
    denied(approve(at("requester"), &name).await);
    approve(at("approver"), &name).await.unwrap();
}

/// The CA is named by an environment variable, so the test runs itself again in a child process.
#[tokio::test(flavor = "multi_thread")]
async fn alerts_are_delivered_over_https() {
    let Some(ca) = std::env::var_os("QUORATE_TEST_ALERT_CA") else {
        let ca = tempfile::NamedTempFile::new().unwrap();
        let mut child = tokio::process::Command::new(std::env::current_exe().unwrap());
        child
            .arg("alerts_are_delivered_over_https")
            .envs(["QUORATE_TEST_ALERT_CA", "SSL_CERT_FILE"].map(|name| (name, ca.path())));
        let said = String::from_utf8(child.output().await.unwrap().stdout).unwrap();
        assert!(said.contains(" 1 passed"), "{said}");
        return;
    };
    let (mut cluster, receiver) = (Cluster::new(4, 3), Receiver::start().await);
    std::fs::copy(receiver.dir.path().join("ca.crt"), ca).unwrap();
    let url = format!("https://{}", receiver.listener.local_addr().unwrap());
    let first = tokio::spawn(async move { receiver.next_at("/api/v2/alerts").await.0.body });
    let alerting = |parts: &mut Parts| parts.telemetry.alert_webhook = Some(url.parse().unwrap());
    let mut nodes = vec![cluster.start_with(0, alerting).await];
    for i in 1..4 {
        nodes.push(cluster.start(i).await);
    }
    for node in &nodes {
        connected(node, 3).await;
    }
    crate::alerts::abort(&cluster, "tx").await;
    assert_eq!(first.await.unwrap()[0]["labels"]["cluster"], "test");
}

#[tokio::test(flavor = "multi_thread")]
async fn new_events_wait_while_500_are_set_aside() {
    let (mut cluster, receiver) = (Cluster::new(1, 1).without_pbft(), Receiver::start().await);
    let node = cluster.start(0).await;
    takes_requests(&[&node]).await;
    create(requests(&cluster, 0, "client"), &["later"], "")
        .await
        .unwrap();
    node.shutdown().await;
    let mut cursor = String::from("0\n");
    for n in 0..500 {
        let message = serde_json::json!({ "id": "old", "body": n.to_string() });
        cursor += &serde_json::json!({ "name": "old", "why": "", "message": message }).to_string();
        cursor += "\n";
    }
    std::fs::write(cluster.home(0).join("data/notify.cursor"), cursor).unwrap();
    let _node = receiver.node(&mut cluster, "json", |_| {}).await;
    // Without the limit, the new event would come before the second round of retries.
    for n in (0..500).chain(0..2) {
        let mut post = receiver.next().await;
        assert_eq!(post.body, n);
        post.answer("422 Unprocessable").await;
    }
    for _ in (2..500).chain(0..2) {
        receiver.next().await.answer("200 OK").await;
    }
    assert_eq!(
        receiver.next().await.events(),
        ["request.created later OPEN"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_undone_payment_is_announced_with_its_new_end() {
    undo_and_pay_again(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_undone_after_its_collection_is_announced_with_its_new_end() {
    undo_and_pay_again(2).await;
}

/// Pays a request, and loses the ledger so many days later.
async fn undo_and_pay_again(days: i64) {
    let (mut cluster, receiver) = (Cluster::new(1, 1).without_pbft(), Receiver::start().await);
    let told_until = async |last: &str| {
        let mut told = Vec::new();
        while told.last().is_none_or(|it| it != last) {
            let mut post = receiver.next().await;
            assert_eq!(post.body["data"]["events"][0]["memo"], "March");
            told.extend(post.events());
            post.answer("200 OK").await;
        }
        // A restart can repeat the events of the request.
        told.retain(|it| it.starts_with("payment."));
        told
    };
    let mut node = receiver.node(&mut cluster, "json", |_| {}).await;
    takes_requests(&[&node]).await;
    let at = |cluster: &Cluster| requests(cluster, 0, "client");
    let name = create(at(&cluster), &["old"], "March").await.unwrap();
    approve(at(&cluster), &name).await.unwrap();
    assert!(told_until("request.closed old CONFIRMED").await.is_empty());
    let later = |parts: &mut Parts| parts.faults.clock_ahead_ms = days * 86_400_000;
    if days > 0 {
        node.shutdown().await;
        node = cluster.start_with(0, later).await;
        crate::collected::collected(&node, "old").await;
    }
    node.shutdown().await;
    for file in ["ledger.db", "ledger.db-wal", "ledger.db-shm"] {
        let _ = std::fs::remove_file(cluster.shared().join(file));
    }

    let node = receiver.node(&mut cluster, "json", later).await;
    let expected = [
        "payment.undone old SUBMITTED",
        "payment.ended old CONFIRMED",
    ];
    assert_eq!(told_until(expected[1]).await, expected);
    let export = wire::ListPaymentsRequest {
        confirmed_only: true,
        ..Default::default()
    };
    let page = at(&cluster)
        .list_payments(export)
        .await
        .unwrap()
        .into_inner();
    assert_eq!(page.payments, page.undone);
    assert!(page.undone[0].advice.contains("paid again"), "{page:?}");
    let samples = scrape::Samples::of(&node).await;
    assert_eq!(samples.value("ballots{state=\"CONFIRMED\"}") as i64, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_events_from_before_the_upgrade_keep_ids_without_their_cluster() {
    let (mut cluster, receiver) = (Cluster::new(1, 1).without_pbft(), Receiver::start().await);
    let node = cluster.start(0).await;
    takes_requests(&[&node]).await;
    create(requests(&cluster, 0, "client"), &["old"], "")
        .await
        .unwrap();
    node.shutdown().await;
    // This is the file of 0.2.0, which has crashed before it could note the delivery.
    std::fs::write(cluster.home(0).join("data/notify.cursor"), "0\n").unwrap();
    let cluster_id = cluster.rules.cluster_id().to_string();
    let id_in = |post: &Post| {
        post.body["data"]["events"][0]["id"]
            .as_str()
            .unwrap()
            .to_owned()
    };

    let node = receiver.node(&mut cluster, "json", |_| {}).await;
    let mut old = receiver.next().await;
    assert_eq!(id_in(&old).split('-').count(), 2);
    assert_eq!(old.body["data"]["cluster_id"], cluster_id);
    old.answer("200 OK").await;
    create(requests(&cluster, 0, "client"), &["new"], "")
        .await
        .unwrap();
    let new = receiver.next().await;
    assert_eq!(new.events(), ["request.created new OPEN"]);
    assert!(id_in(&new).starts_with(&format!("{}-", &cluster_id[..16])));

    // An event that is sent again after a further start has the same id.
    node.kill().await;
    let _node = receiver.node(&mut cluster, "json", |_| {}).await;
    assert_eq!(id_in(&receiver.next().await), id_in(&new));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_program_that_asks_for_declines_hears_of_them_at_once() {
    let receiver = Receiver::start().await;
    let mut cluster = Cluster::new(1, 1);
    cluster
        .settings
        .push(("notify.json_declines".into(), "true".into()));
    let node = receiver.node(&mut cluster, "json", |_| {}).await;
    takes_requests(&[&node]).await;
    let mut client = requests(&cluster, 0, "client");
    let name = create(client.clone(), &["inv"], "").await.unwrap();
    receiver.next().await.answer("200 OK").await;
    let declined = client.answer_requests(wire::AnswerRequestsRequest {
        act: RequestAct::Decline.into(),
        requests: vec![name],
        reason: "not ours".into(),
    });
    declined.await.unwrap();
    let post = receiver.next().await;
    assert_eq!(post.events(), ["request.declined inv DECLINED"]);
    let prospect = &post.body["data"]["events"][0]["outcome"]["prospect"];
    assert_eq!(prospect["kind"], "NOT_NOW");
    assert_eq!(prospect["refund"], "UNSAFE");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_end_of_a_request_comes_with_what_has_become_of_its_id() {
    let (mut cluster, receiver) = (Cluster::new(1, 1).without_pbft(), Receiver::start().await);
    let at = |cluster: &Cluster| requests(cluster, 0, "client");
    let node = receiver.node(&mut cluster, "json", |_| {}).await;
    node.shutdown().await;

    // The amount is corrected and paid before the receiver hears of the cancellation.
    let node = cluster.start(0).await;
    takes_requests(&[&node]).await;
    let wrong = create_for(at(&cluster), &["po-7"], 1_205, "")
        .await
        .unwrap();
    cancel(at(&cluster), &wrong).await;
    let right = create_for(at(&cluster), &["po-7"], 120, "").await.unwrap();
    approve(at(&cluster), &right).await.unwrap();
    ballot_in(&node, "po-7", &[wire::BallotState::Confirmed]).await;
    node.shutdown().await;
    let _node = receiver.node(&mut cluster, "json", |_| {}).await;
    let events = receiver.until("request.closed po-7 CONFIRMED").await;
    let [created, cancelled, _, paid] = &events[..] else {
        panic!("{events:?}");
    };
    assert!(created["outcome"].is_null());
    assert_eq!(cancelled["state"], "CANCELLED");
    assert_eq!(cancelled["digest"], hex::encode(&wrong.digest));
    for outcome in [&cancelled["outcome"], &paid["outcome"]] {
        assert_eq!(outcome["status"], "CONFIRMED");
        assert_eq!(outcome["ended"], true);
        assert_eq!(outcome["digest"], hex::encode(&right.digest));
        assert_eq!(outcome["prospect"]["kind"], "PAID");
    }

    let deposit = create(at(&cluster), &["deposit"], "March").await.unwrap();
    cancel(at(&cluster), &deposit).await;
    let events = receiver.until("request.closed deposit CANCELLED").await;
    let prospect = &events.last().unwrap()["outcome"]["prospect"];
    assert_eq!(prospect["kind"], "NOT_NOW");
    assert_eq!(prospect["refund"], "UNSAFE");

    // Neither id has a request that could still be closed.
    for (tx_id, memo) in [("deposit", "March"), ("unknown", "")] {
        give_up_for_good(&cluster, 0, tx_id).await;
        let events = receiver
            .until(&format!("payment.ended {tx_id} FAILED"))
            .await;
        let [ended] = &events[..] else {
            panic!("{events:?}");
        };
        assert_eq!(ended["memo"], memo);
        assert_eq!(ended["outcome"]["failure"], "PROVEN");
        let prospect = &ended["outcome"]["prospect"];
        assert_eq!(prospect["kind"], "NEVER");
        assert_eq!(prospect["refund"], "SAFE");
        assert_eq!(prospect["given_up_by"][0], "node1");
    }
}
