//! Tests that the overview has the balances, what needs attention, and the sums of each period.

use quorate_grpc::v1::request_service_client::RequestServiceClient;
use quorate_protocol::wire::{self, BallotState, GetOverviewRequest, RequestAct};
use tonic::Code;
use tonic::transport::Channel;

use crate::common::*;
use crate::notify::{requests, takes_requests};
use crate::search::{answer, item, named};

/// The second period has every payment of the test.
const STARTS_MS: [u64; 3] = [1, 2, 1 << 50];

fn client_as(cluster: &Cluster, role: &str) -> RequestServiceClient<Channel> {
    requests(cluster, 0, role)
}

fn wanted(period_starts_ms: &[u64]) -> GetOverviewRequest {
    GetOverviewRequest {
        period_starts_ms: period_starts_ms.to_vec(),
        renew_balances: true,
    }
}

fn told(overview: &wire::GetOverviewResponse) -> String {
    let sums = |sums: &[wire::PaymentSum]| String::from_iter(sums.iter().map(|sum| &*sum.amount));
    let mut parts = Vec::new();
    for group in overview.attention.iter().chain(&overview.own) {
        let (reason, count) = (group.reason(), group.count);
        parts.push(format!("{reason:?} {count}={}", sums(&group.sums)));
    }
    let usd = overview.assets.iter().find(|asset| asset.asset == "USD");
    let usd = usd.expect("the asset");
    parts.push(format!(
        "{}-{}={}",
        usd.balance, usd.committed, usd.available
    ));
    parts.push(format!("deposit {}", usd.to_deposit));
    let paid = Vec::from_iter(overview.periods.iter().map(|period| sums(&period.sums)));
    parts.push(format!("paid {}", paid.join("|")));
    parts.join(", ")
}

/// Waits for an overview, because the node reads balances and past payments in the background.
async fn expect(cluster: &Cluster, role: &str, expected: &str) {
    let mut client = client_as(cluster, role);
    let mut last = String::new();
    let matches = async {
        while last != expected {
            next_poll().await;
            let overview = client.get_overview(wanted(&STARTS_MS)).await.unwrap();
            let now = told(overview.get_ref());
            if now != last {
                println!("{now}");
            }
            last = now;
        }
    };
    soon(expected, matches).await;
}

async fn create(cluster: &Cluster, rows: &[&str], lifetime_ms: u64) -> Vec<wire::Payment> {
    let items = rows.iter().map(|row| item(row)).collect();
    let label = wire::RunLabel {
        name: "March".into(),
        ..Default::default()
    };
    let request = wire::CreateRunRequest {
        items,
        lifetime_ms,
        label: (rows.len() > 1).then_some(label),
        ..Default::default()
    };
    let mut client = client_as(cluster, "client");
    let created = client.create_run(request).await.unwrap();
    created.into_inner().requests.unwrap().payments
}

#[tokio::test(flavor = "multi_thread")]
async fn the_overview_lists_a_payment_until_it_is_settled() {
    let assets = vec![wire::LedgerAsset {
        symbol: "USD".into(),
        decimals: 2,
        balance: "100000".into(),
    }];
    let mut cluster = Cluster::with(1, 1, |it| it.chain.ledger_assets = assets).without_pbft();
    let node = cluster.start(0).await;
    takes_requests(&[&node]).await;
    let rows = [
        "paid,dev:ann,100,USD",
        "large,dev:ben,1000,USD",
        "larger,dev:cleo,2000,USD",
        "wrong,dev:dana,7,USD",
        "waits,dev:emil,8,USD",
    ];
    let run = create(&cluster, &rows, 0).await;
    answer(&cluster, RequestAct::Approve, &run[0]).await;
    ballot_in(&node, "paid", &[BallotState::Confirmed]).await;
    answer(&cluster, RequestAct::Approve, &run[1]).await;
    answer(&cluster, RequestAct::Approve, &run[2]).await;
    answer(&cluster, RequestAct::Decline, &run[3]).await;
    create(&cluster, &["late,dev:finn,9,USD"], 3_000).await;

    let attention = "ShortOfMoney 2=3000, Declined 1=7, Expired 1=9";
    let money = "900-3000=-2100, deposit 2100, paid |100|";
    let all = format!("{attention}, Unspecified 1=8, {money}");
    expect(&cluster, "client", &all).await;
    let history = wire::ListRunHistoryRequest::default();
    let runs = client_as(&cluster, "client")
        .list_run_history(history)
        .await;
    let listed = runs.unwrap().into_inner().runs.remove(0);
    assert_eq!((listed.paid, listed.short_of_money), (1, 2));
    // Another caller has made none of these requests.
    expect(&cluster, "operator", &format!("{attention}, {money}")).await;

    let mut client = client_as(&cluster, "client");
    let cancel = wire::CancelRequestsRequest {
        requests: run[1..].iter().flat_map(named).collect(),
    };
    client.cancel_requests(cancel).await.unwrap();
    create(&cluster, &["late,dev:finn,9,USD"], 0).await;
    let settled = "Unspecified 1=9, 900-0=900, deposit , paid |100|";
    expect(&cluster, "client", settled).await;

    let unordered = client.get_overview(wanted(&[2, 1])).await.unwrap_err();
    assert_eq!(unordered.code(), Code::InvalidArgument);
}
