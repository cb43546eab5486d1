//! Tests that a node names its own account in the commands that it advises.

use quorate_protocol::wire::request_item::What;
use quorate_protocol::wire::submit_request::Vote;
use quorate_protocol::{Value, wire};
use tonic::{Code, Status};

use crate::common::paying::{self, payee, payment};
use crate::common::*;
use crate::notify::{Receiver, approve, requests, takes_requests};

/// The code of a contract that reverts every call.
const REVERTS: [u8; 5] = [0x60, 0, 0x60, 0, 0xfd];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs anvil"]
async fn the_notification_of_a_failed_payment_names_the_account() {
    let anvil = paying::chain();
    anvil.set_code(payee("rent"), &REVERTS);
    let mut cluster = Cluster::paying(1, 1).without_pbft();
    let _endpoint = paying::open(&mut cluster, &anvil);
    let claims_dir = cluster.home(0).join("accounts").display().to_string();
    cluster.settings = vec![
        ("accounts.name".into(), "base".into()),
        ("accounts.all".into(), "base".into()),
        ("accounts.claims_dir".into(), claims_dir),
    ];
    let receiver = Receiver::start().await;
    let node = receiver.node(&mut cluster, "json", |_| {}).await;
    takes_requests(&[&node]).await;

    let Some(Vote::Data(call)) = payment("rent", payee("rent"), 1).vote else {
        panic!("a payment is data")
    };
    let request = wire::CreateRequestsRequest {
        items: vec![wire::RequestItem {
            tx_id: "rent".into(),
            what: Some(What::Value((&Value::data(&call).unwrap()).into())),
            memo: String::new(),
        }],
        lifetime_ms: 0,
    };
    let mut client = requests(&cluster, 0, "client");
    let is_starting = |status: &Status| status.code() == Code::Unavailable;
    let created = again_while(is_starting, async || {
        client.create_requests(request.clone()).await
    });
    let requested = created.await.unwrap().into_inner().payments.remove(0);
    let name = wire::RequestName {
        tx_id: requested.tx_id,
        digest: requested.digest,
        shown: None,
    };
    approve(client, &name).await.unwrap();
    // Only a direct vote makes a payment that is known to fail.
    let vote = wire::SubmitRequest {
        wait: wire::WaitFor::Unspecified.into(),
        ..payment("rent", payee("rent"), 1)
    };
    submit_at(&cluster, [0], vote).await;

    let advice = loop {
        let mut post = receiver.next().await;
        post.answer("200 OK").await;
        let mut events = post.body["data"]["events"].as_array().unwrap().iter();
        if let Some(closed) = events.find(|event| event["type"] == "request.closed") {
            break closed["advice"].to_string();
        }
    };
    for command in [
        "`quorate request --again rent --account base`",
        "`quorate vote --again rent --account base`",
    ] {
        assert!(advice.contains(command), "{advice}");
    }
}
