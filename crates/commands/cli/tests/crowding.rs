//! `make bench ONLY=crowding` floods a node and its gateway with calls that are within the limits. It
//! measures their memory, and how long a decline and a colleague's inbox take meanwhile.

use std::fmt::Write as _;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use prost::Message as _;
use quorate_console::client::{channel, open};
use quorate_console::contexts::{Context, Contexts};
use quorate_wire::v1;
use tokio::runtime::Runtime;
use tonic::transport::Channel;

use crate::common::ui::Ui;
use crate::common::{Dev, Home, PATIENCE, http, run};

const OPEN_REQUESTS: usize = 10_000;

/// How long each flood is watched, and how often a decline and an inbox are timed meanwhile.
const WATCHED: Duration = Duration::from_secs(8);
const PROBE_EVERY: Duration = Duration::from_millis(200);

const MOST_MB: u64 = 400;
const LONGEST_DECLINE: Duration = Duration::from_secs(1);
const LONGEST_INBOX: Duration = Duration::from_secs(2);

const LIST: &str = "/quorate.v1.RequestService/ListPayments";
const CREATE: &str = "/quorate.v1.RequestService/CreateRequests";
const WATCH: &str = "/quorate.v1.VoteService/Watch";

enum Flood {
    /// So many simultaneous requests to the gateway, whose answers are read.
    Http {
        count: usize,
        line: &'static str,
        body: String,
    },
    /// So many calls on each of so many connections, whose answers are never read.
    Unread {
        connections: usize,
        count: usize,
        method: &'static str,
        request: Vec<u8>,
    },
}

fn inbox(page_size: u32) -> v1::ListPaymentsRequest {
    v1::ListPaymentsRequest {
        scope: v1::PaymentScope::Open.into(),
        page_size,
        ..Default::default()
    }
}

fn floods() -> Vec<(&'static str, Flood)> {
    let unread = |connections, count, method, request| Flood::Unread {
        connections,
        count,
        method,
        request,
    };
    let rows = |row: &str, count| Flood::Http {
        count: 1,
        line: "POST /v1/requests",
        body: format!(r#"{{"items":[{}]}}"#, vec![row; count].join(",")),
    };
    let reads = Flood::Http {
        count: 150,
        line: "GET /v1/payments?scope=PAYMENT_SCOPE_OPEN&page_size=1000",
        body: String::new(),
    };
    let page = || inbox(1_000).encode_to_vec();
    let watch = v1::WatchRequest {
        from_revision: 1,
        ..Default::default()
    };
    let long_row = r#"{"txId":"inv-1","order":{"payee":"acme","amount":"1.00","asset":"USD"}}"#;
    // These two bytes are an empty element of field 1.
    let empty_items = [0x0a, 0].repeat(4_000_000);
    vec![
        ("150 pages through the gateway", reads),
        ("150 unread pages", unread(1, 150, LIST, page())),
        ("1,000 unread pages", unread(1, 1_000, LIST, page())),
        (
            "4,096 unread watches",
            unread(4, 1_024, WATCH, watch.encode_to_vec()),
        ),
        ("200,000 rows as JSON", rows(long_row, 200_000)),
        (
            "1.25 million short rows",
            rows(r#"{"txId":"a"}"#, 1_250_000),
        ),
        ("8 MB of empty items", unread(1, 1, CREATE, empty_items)),
    ]
}

/// As a streaming call, this returns with the answer's headers, and reads no further.
async fn begin(channel: Channel, method: &'static str, request: Vec<u8>) -> impl Send {
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.expect("a connection");
    let request = tonic::Request::new(request.into());
    let path = method.parse().expect("a path");
    client
        .server_streaming(request, path, quorate_grpc::RawCodec)
        .await
}

impl Flood {
    /// Runs until it is dropped.
    async fn run(self, context: Context, address: String, bearer: String) {
        match self {
            Self::Http { count, line, body } => {
                let headers = bearer + "Content-Type: application/json\r\n";
                for _ in 0..count {
                    let request = (address.clone(), headers.clone(), body.clone());
                    tokio::task::spawn_blocking(move || {
                        let (address, headers, body) = request;
                        let (answer, _) = http::send(&address, line, &headers, body.as_bytes())?;
                        std::io::read_to_string(answer)
                    });
                }
            }
            Self::Unread {
                connections,
                count,
                method,
                request,
            } => {
                let channels = (0..connections).map(|_| channel(&context).expect("a channel"));
                let calls = channels.flat_map(|channel| vec![channel; count]);
                let calls = calls.map(|channel| begin(channel, method, request.clone()));
                let _unread = join_all(calls).await;
                std::future::pending().await
            }
        }
    }
}

/// Returns the highest resident memory of a process since the last call, in MB.
fn take_peak_mb(pid: u64) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).expect("a process");
    let (_, rest) = status.split_once("VmHWM:").expect("a running process");
    let kib = rest.split_whitespace().next().expect("a number");
    // See proc_pid_clear_refs(5).
    std::fs::write(format!("/proc/{pid}/clear_refs"), "5").expect("the peak is reset");
    kib.parse::<u64>().expect("a number") * 1_024 / 1_000_000
}

async fn timed<T>(call: impl Future<Output = T>) -> (T, Duration) {
    let began = Instant::now();
    (call.await, began.elapsed())
}

fn request_many(home: &Home) {
    let mut rows = "id,payee,amount,asset,memo\n".to_owned();
    let memo = "Hosting and support. ".repeat(10);
    for row in 0..OPEN_REQUESTS {
        writeln!(rows, "inv-{row},dev:{row:032x},0.01,USD,{memo}{row}").expect("a text");
    }
    std::fs::write(home.path().join("all.csv"), rows).expect("a file");
    run(home, "request --file all.csv --yes --timeout 300");
}

#[test]
#[ignore = "make bench ONLY=crowding"]
fn no_flood_exhausts_memory_or_holds_up_a_decline() {
    let home = &Home::new();
    let flags = ["--payments", "--nodes", "2", "--processes"];
    let dev = Dev::start(home, &flags);
    request_many(home);
    let ui = Ui::start(home);
    let pids = [dev.pid(1), ui.process.0.id().into()];

    let contexts = Contexts::load(&home.contexts()).expect("the contexts");
    let current = contexts.current.as_deref().expect("a current context");
    let program = contexts.named(current).expect("a context").clone();
    let colleague = Context {
        cert: program.operator_cert.clone().expect("an operator"),
        key: program.operator_key.clone().expect("an operator"),
        ..program.clone()
    };
    // The floods have threads of their own, so that they do not delay the measuring client.
    let flooding = Runtime::new().expect("a runtime");
    let runtime = Runtime::new().expect("a runtime");
    let _inside = runtime.enter();
    let decliner = open(&program, PATIENCE).expect("a client");
    let colleague = open(&colleague, PATIENCE).expect("a client");
    let page = runtime.block_on(colleague.list_payments(inbox(1_000)));
    let mut payments = page.expect("a page").payments.into_iter();

    let mut missed = Vec::new();
    for (name, flood) in floods() {
        let _earlier = pids.map(take_peak_mb);
        let flood = flooding.spawn(flood.run(program.clone(), ui.address.clone(), ui.bearer()));
        let began = Instant::now();
        let mut longest_decline = Duration::ZERO;
        let mut longest_inbox = Duration::ZERO;
        while began.elapsed() < WATCHED {
            let payment = payments.next().expect("an open request");
            let decline = v1::AnswerRequestsRequest {
                act: v1::RequestAct::Decline.into(),
                requests: vec![v1::RequestName {
                    tx_id: payment.tx_id,
                    digest: payment.digest,
                    shown: None,
                }],
                reason: String::new(),
            };
            let (declined, took) = runtime.block_on(timed(decliner.answer_requests(decline)));
            assert_eq!(declined.expect(name).results[0].error, None, "{name}");
            longest_decline = longest_decline.max(took);
            let (listed, took) = runtime.block_on(timed(colleague.list_payments(inbox(25))));
            assert_eq!(listed.expect(name).payments.len(), 25, "{name}");
            longest_inbox = longest_inbox.max(took);
            std::thread::sleep(PROBE_EVERY);
        }
        let [node_mb, gateway_mb] = pids.map(take_peak_mb);
        flood.abort();
        println!(
            "{name:<30} node {node_mb} MB, gateway {gateway_mb} MB, decline {longest_decline:.2?}, \
             inbox {longest_inbox:.2?}"
        );
        if node_mb.max(gateway_mb) > MOST_MB
            || longest_decline > LONGEST_DECLINE
            || longest_inbox > LONGEST_INBOX
        {
            missed.push(name);
        }
    }
    flooding.shutdown_background();
    assert!(missed.is_empty(), "{missed:?}");
}
