//! Tests the search and the list of payment runs, and that their stored data survives an upgrade.

use prost::Message as _;
use quorate_grpc::v1::request_service_client::RequestServiceClient;
use quorate_protocol::wire::{
    self, BallotState, ListRunsRequest, PaymentScope, PaymentStage, RequestAct,
    SearchPaymentsRequest as Wanted, SearchPaymentsResponse,
};
use tonic::Code;

use crate::common::*;
use crate::notify::{requests, takes_requests};

/// The first node's answer, once its index is complete.
pub(crate) async fn search(
    cluster: &Cluster,
    change: impl Fn(&mut Wanted),
) -> SearchPaymentsResponse {
    let mut client: RequestServiceClient<_> = requests(cluster, 0, "client");
    let mut wanted = Wanted::default();
    change(&mut wanted);
    let complete = async {
        loop {
            match client.search_payments(wanted.clone()).await {
                Ok(page) if page.get_ref().caveats.is_empty() => return page.into_inner(),
                Err(status) if status.code() != Code::Unavailable => panic!("{status}"),
                _ => next_poll().await,
            }
        }
    };
    soon("a complete search", complete).await
}

/// The sorted ids, and then the sums.
async fn told(cluster: &Cluster, change: impl Fn(&mut Wanted)) -> String {
    let page = search(cluster, change).await;
    assert_eq!(page.total as usize, page.payments.len());
    let mut words = Vec::from_iter(page.payments.into_iter().map(|it| it.tx_id));
    words.sort();
    words.extend(
        page.sums
            .iter()
            .map(|it| format!("{:?}={}{}", it.stage(), it.amount, it.asset)),
    );
    words.join(" ")
}

pub(crate) fn item(row: &str) -> wire::RequestItem {
    let mut cells = row.split(',').map(str::to_owned);
    let [tx_id, payee, amount, asset, memo] = [(); 5].map(|()| cells.next().unwrap_or_default());
    let order = wire::PaymentOrder {
        payee,
        amount,
        asset,
        chain_memo: String::new(),
    };
    let what = Some(wire::request_item::What::Order(order));
    wire::RequestItem { tx_id, what, memo }
}

async fn create(cluster: &Cluster, rows: &[impl AsRef<str>]) -> wire::CreateRequestsResponse {
    let items = rows.iter().map(|it| item(it.as_ref())).collect();
    let request = wire::CreateRequestsRequest {
        items,
        lifetime_ms: 0,
    };
    let mut client = requests(cluster, 0, "client");
    client.create_requests(request).await.unwrap().into_inner()
}

pub(crate) fn named(it: &wire::Payment) -> Vec<wire::RequestName> {
    let (tx_id, digest) = (it.tx_id.clone(), it.digest.clone());
    vec![wire::RequestName {
        tx_id,
        digest,
        shown: None,
    }]
}

pub(crate) async fn answer(cluster: &Cluster, act: RequestAct, payment: &wire::Payment) {
    let request = wire::AnswerRequestsRequest {
        act: act.into(),
        requests: named(payment),
        reason: String::new(),
    };
    let mut client = requests(cluster, 0, "client");
    client.answer_requests(request).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn payments_are_found_summed_and_grouped() {
    let asset = |symbol: &str| wire::LedgerAsset {
        symbol: symbol.into(),
        decimals: 2,
        balance: "10000000".into(),
    };
    let assets = vec![asset("USD"), asset("EUR")];
    let mut cluster = Cluster::with(1, 1, |it| it.chain.ledger_assets = assets).without_pbft();
    let mut node = cluster.start(0).await;
    takes_requests(&[&node]).await;
    let data = cluster.home(0).join("data");
    let book = |address: &str| {
        let text = format!("[payees]\n'Müller' = '{address}'\n'Müller Bau' = 'dev:site'");
        std::fs::write(data.join("address-book.toml"), text).unwrap();
    };
    book("dev:old");
    let rows = [
        "inv-a,Müller,1250.50,USD,Hauptstraße",
        "b,Müller Bau,1250.50,EUR,5% off for José O'Brien",
        "c,dev:other,7,USD,ΟΔΟΣ_Α",
        "d,Müller,200000,USD",
    ];
    let made = create(&cluster, &rows).await;
    assert_eq!(
        told(&cluster, |_| ()).await,
        "b c d inv-a Open=201257.50USD Open=1250.50EUR"
    );
    let mut client = requests(&cluster, 0, "client");
    for (row, sends) in [
        (rows[0], true),
        (rows[3], false),
        ("new,Müller,1,USD", false),
    ] {
        let review = client.review(wire::ReviewRequest {
            items: vec![item(row)],
            ..Default::default()
        });
        let review = review.await.unwrap().into_inner().reviews.remove(0);
        let payment = review.payment.unwrap();
        assert_eq!(payment.approval_sends, sends, "{row}");
        assert!(format!("{:?}", payment.signals).contains("went to dev:old (Müller)"));
    }
    answer(&cluster, RequestAct::Approve, &made.payments[0]).await;
    ballot_in(&node, "inv-a", &[BallotState::Confirmed]).await;
    let cancel = wire::CancelRequestsRequest {
        requests: named(&made.payments[3]),
    };
    client.cancel_requests(cancel).await.unwrap();
    book("dev:new");
    create(&cluster, &["d,Müller,2,USD"]).await;
    check_filters(&cluster).await;
    assert_eq!(
        search(&cluster, |it| it.run = made.run.clone()).await.total,
        4
    );

    // The index is from another fork, is ahead of the log, does not exist yet, or has the tables of
    // the previous release.
    let paid = paid_payment(&cluster).await;
    let before = told(&cluster, |_| ()).await;
    let change = |file, sql: &str| {
        let file = rusqlite::Connection::open(data.join(file)).unwrap();
        file.execute_batch(sql).unwrap();
    };
    for sql in [
        "UPDATE searchable SET digest = zeroblob(32)",
        "UPDATE searchable SET seen = 9999",
        "DROP TABLE search; DROP TABLE searchable; PRAGMA user_version = 7",
        "ALTER TABLE search DROP COLUMN opened_ms; ALTER TABLE search DROP COLUMN block_ms;
         ALTER TABLE search DROP COLUMN transaction_hash; PRAGMA user_version = 9",
    ] {
        node.shutdown().await;
        change(
            "log.db",
            &format!("UPDATE search SET tx_id = 'lost'; {sql}"),
        );
        node = cluster.start(0).await;
        takes_requests(&[&node]).await;
        // The new index has no blocks, so this search has to ask the chain.
        let by_hash = told(&cluster, |it| it.text.clone_from(&paid.transaction_hash)).await;
        assert_eq!(by_hash, "inv-a Paid=1250.50USD", "{sql}");
        assert_eq!(told(&cluster, |_| ()).await, before, "{sql}");
    }
    let all = search(&cluster, |_| ()).await.payments;
    assert!(all.iter().all(|it| it.requested_by_person == "client"));
    node.shutdown().await;
    change(
        "journal.db",
        "DROP TABLE maker; DROP TABLE stopwatch; DROP TABLE give_up; DROP TABLE loss; DROP TABLE quarantine; DROP TABLE ended; DROP TABLE surcharge; DROP TABLE audit_outbox;
         DROP TABLE give_up_for_good; DROP TABLE promise; DROP TABLE declined; DROP TABLE id_decline; PRAGMA user_version = 13",
    );
    let node = cluster.start(0).await;
    takes_requests(&[&node]).await;
    let open = search(&cluster, |it| it.set_stage(PaymentStage::Open)).await;
    assert_eq!(open.payments[0].requested_by_person, "client");
    check_runs(&cluster).await;
    check_page_len(&cluster).await;
    check_screening(&cluster).await;

    // The index has no blocks, and its newest rows are payments that the chain never shows.
    ballot_in(&node, "row-1", &[BallotState::Confirmed]).await;
    node.shutdown().await;
    change(
        "log.db",
        "UPDATE search SET block_ms = NULL;
         WITH RECURSIVE number(n) AS (SELECT 1 UNION SELECT n + 1 FROM number WHERE n < 20)
         INSERT INTO search SELECT 1 << 50, 'gone-' || n, 0, 2, 0, '', '', '', 0, NULL, NULL FROM number",
    );
    let node = cluster.start(0).await;
    takes_requests(&[&node]).await;
    check_unread_blocks(&cluster, &paid.transaction_hash).await;
}

/// Listing a large run reads no block. A search for a hash gets past the payments without one.
async fn check_unread_blocks(cluster: &Cluster, hash: &str) {
    let declined = search(cluster, |wanted| wanted.text = "row-120".into()).await;
    let request = declined.payments[0].request.clone().unwrap();
    let run = wire::RunId {
        requested_by: request.requested_by,
        expires_ms: request.expires_ms,
    };
    let rows = search(cluster, |wanted| {
        wanted.run = Some(run.clone());
        wanted.page_size = 1_000;
    })
    .await
    .payments;
    assert!(rows.iter().any(|row| row.status == "CONFIRMED"));
    assert!(rows.iter().all(|row| row.block_time_ms == 0));

    let mut client = requests(cluster, 0, "client");
    let wanted = Wanted {
        text: hash.to_owned(),
        ..Wanted::default()
    };
    let found = async {
        loop {
            let page = client.search_payments(wanted.clone()).await.unwrap();
            match page.into_inner() {
                page if page.total > 0 => return page,
                _ => next_poll().await,
            }
        }
    };
    let page = soon("the payment with this hash", found).await;
    assert_eq!(page.payments[0].tx_id, "inv-a");
    let caveats = page.caveats.concat();
    assert!(caveats.contains("has not shown some paid"), "{caveats}");
}

/// The only paid payment. It is so near the end of this period that the search needs its block.
async fn paid_payment(cluster: &Cluster) -> wire::Payment {
    let page = search(cluster, |wanted| wanted.set_stage(PaymentStage::Paid)).await;
    let until_ms = page.payments[0].ended_ms + 60_000;
    let mut page = search(cluster, |wanted| {
        wanted.set_stage(PaymentStage::Paid);
        wanted.until_ms = until_ms;
    })
    .await;
    page.payments.remove(0)
}

async fn check_filters(cluster: &Cluster) {
    let (paid, euros) = ("inv-a Paid=1250.50USD", "b Open=1250.50EUR");
    for (text, expected) in [
        ("STRASSE", paid),
        (" INV/A ", paid),
        ("v:SITE", euros),
        ("1250.5 usd", paid),
        ("1,250.50", "b inv-a Open=1250.50EUR Paid=1250.50USD"),
        ("€1\u{202f}250,5", euros),
        ("müller haupt", paid),
        ("off 5%", euros),
        ("müller 1 250.50 USD inv", paid),
        ("bau haupt", ""),
        ("%", euros),
        ("muller haupt", paid),
        ("jose o’brien", euros),
        ("ÜLLER B", euros),
        ("_", "c Open=7USD"),
        ("οδος", "c Open=7USD"),
        ("1250", ""),
        ("site", ""),
    ] {
        assert_eq!(
            told(cluster, |it| it.text = text.into()).await,
            expected,
            "{text}"
        );
    }
    let both = "d d inv-a Open=2USD Paid=1250.50USD Ended=200000USD";
    for (payee, expected) in [("MÜLLER", both), ("DEV:Site", euros), ("Müll", "")] {
        assert_eq!(told(cluster, |it| it.payee = payee.into()).await, expected);
    }
    for (asset, expected) in [("eur", euros), ("BTC", "")] {
        assert_eq!(told(cluster, |it| it.asset = asset.into()).await, expected);
    }
    let payment = paid_payment(cluster).await;
    let hash = payment.transaction_hash.trim_start_matches("0x");
    assert_eq!(
        told(cluster, |it| it.text = hash.to_uppercase()).await,
        paid
    );
    assert_eq!(told(cluster, |it| it.text = "f".repeat(64)).await, "");
    let at_ms = payment.block_time_ms;
    for (period, expected) in [
        ((at_ms, at_ms + 1), paid),
        ((0, at_ms), ""),
        ((at_ms + 1, 0), ""),
    ] {
        let wanted =
            |it: &mut Wanted| (it.text, (it.from_ms, it.until_ms)) = ("inv".into(), period);
        assert_eq!(told(cluster, wanted).await, expected);
    }
    let all = search(cluster, |_| ()).await;
    assert!(
        all.payments
            .iter()
            .rev()
            .is_sorted_by_key(|it| it.ended_ms.max(it.opened_ms))
    );
    for (at, token) in all.page_tokens.iter().enumerate() {
        let page = search(cluster, |it| {
            (it.page_size, it.page_token) = (1, token.clone())
        })
        .await;
        assert_eq!(page.payments.first(), all.payments.get(at + 1));
        assert_eq!((page.more, page.total, &page.sums), (at < 3, 5, &all.sums));
    }
}

/// Two rows of one run and a single request are open.
async fn check_runs(cluster: &Cluster) {
    let client = requests(cluster, 0, "client");
    let list = async |page_size, skip, run: Option<wire::RunId>| {
        let (scope, runs) = (PaymentScope::Inbox.into(), Vec::from_iter(run));
        let wanted = ListRunsRequest {
            scope,
            page_size,
            skip,
            runs,
        };
        client.clone().list_runs(wanted).await.unwrap().into_inner()
    };
    let counts = async || {
        let page = list(0, 0, None).await;
        (page.runs.len(), page.total_runs, page.total_payments)
    };
    assert_eq!(counts().await, (0, 2, 3));
    // This run is too large to be assessed during a call. Its second row repeats the request d.
    let rows = Vec::from_iter((1..=120).map(|at| format!("row-{at},Müller,{at},USD")));
    let made = create(cluster, &rows).await;
    answer(cluster, RequestAct::Decline, &made.payments[119]).await;
    let first = list(9, 0, made.run.clone()).await;
    assert!(first.total_runs == 1 && first.runs[0].unchecked > 100);
    assert_eq!(counts().await, (0, 3, 122));
    let checked = async {
        loop {
            match list(1, 2, None).await.runs.remove(0) {
                run if run.unchecked == 0 => return run,
                _ => next_poll().await,
            }
        }
    };
    let run = soon("the checks of all rows", checked).await;
    assert_eq!(
        (run.id, run.count, run.exceptions, run.unsummed),
        (made.run, 119, 1, 0)
    );
    assert_eq!((&*run.sums[0].amount, run.sums[0].count), ("7140", 119));
    for (stage, expected) in [
        (
            PaymentStage::Unspecified,
            "row-12 row-120 Open=12USD Declined=120USD",
        ),
        (
            PaymentStage::Open,
            "row-12 row-120 Open=12USD Declined=120USD",
        ),
        (PaymentStage::Declined, "row-120 Declined=120USD"),
    ] {
        let found = told(cluster, |wanted| {
            wanted.text = "row-12".into();
            wanted.set_stage(stage);
        });
        assert_eq!(found.await, expected);
    }
    // The payee of c is not in the address book.
    let small = list(1, 0, None).await.runs.remove(0);
    assert_eq!((small.exceptions, &*small.first.unwrap().tx_id), (1, "b"));
    let costly = create(cluster, &["x,Müller,60000,USD", "y,Müller,70000,USD"]).await;
    assert_eq!(list(1, 0, costly.run).await.runs[0].exceptions, 2);
}

/// Each of these rows has its value twice, and once more in hexadecimal, so they exceed one answer.
async fn check_page_len(cluster: &Cluster) {
    let mut client = requests(cluster, 0, "client");
    let long = |at: u16| wire::RequestItem {
        tx_id: format!("long-{at}"),
        what: Some(wire::request_item::What::Value(wire::Choice {
            kind: Some(wire::choice::Kind::Data(at.to_be_bytes().repeat(512))),
        })),
        memo: String::new(),
    };
    for part in [0..400, 400..800] {
        let made = client.create_requests(wire::CreateRequestsRequest {
            items: part.map(long).collect(),
            lifetime_ms: 0,
        });
        let made = made.await.unwrap().into_inner().payments;
        let cancel = wire::CancelRequestsRequest {
            requests: made.iter().flat_map(named).collect(),
        };
        client.cancel_requests(cancel).await.unwrap();
    }
    let (mut page_token, mut rows) = (String::new(), 0);
    loop {
        let page = client.list_payments(wire::ListPaymentsRequest {
            scope: PaymentScope::History.into(),
            page_size: 1000,
            page_token,
            ..Default::default()
        });
        let page = page.await.unwrap().into_inner();
        assert!(page.encoded_len() < 3_200_000);
        rows += page
            .payments
            .iter()
            .filter(|it| it.tx_id.starts_with("long-"))
            .count();
        page_token = page.next_page_token;
        if page_token.is_empty() {
            break;
        }
    }
    assert_eq!(rows, 800);
}

/// A rule approves all 119 open rows of the large run, although only 100 are screened together.
async fn check_screening(cluster: &Cluster) {
    let policy = "rule = [{ name = 'small', up_to = '120 USD', result = 'approve' }]";
    std::fs::write(cluster.home(0).join("data/policy.toml"), policy).unwrap();
    let approved = again_while(
        |_| true,
        async || {
            let page = search(cluster, |it| (it.text, it.page_size) = ("row-".into(), 200)).await;
            let answers = page.payments.iter().map(wire::Payment::own_answer);
            let count = answers.filter(|it| *it == RequestAct::Approve).count();
            (count >= 119).then_some(count).ok_or(count)
        },
    );
    assert_eq!(approved.await, Ok(119));
}
