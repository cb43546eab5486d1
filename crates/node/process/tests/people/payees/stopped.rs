//! An address that was stopped does not come back unnoticed.

use super::*;

async fn request_a_dollar(site: &Site, id: &str, payee: &str) -> RequestName {
    let mut client = requests(&site.0, 0, "client");
    let wanted = wire::CreateRequestsRequest {
        items: vec![wire::RequestItem {
            tx_id: id.into(),
            ..dollars(payee, "1")
        }],
        lifetime_ms: 0,
    };
    let made = again_while(
        |_| true,
        async || client.create_requests(wanted.clone()).await,
    );
    let made = made.await.unwrap().into_inner().payments.remove(0);
    RequestName {
        tx_id: made.tx_id,
        digest: made.digest,
        shown: None,
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_address_returns_with_a_warning_and_its_earlier_requests_need_a_person() {
    let mut site = with_dollars();
    let hook = Receiver::start().await;
    let node = site.0.start(0).await;
    takes_requests(&[&node]).await;
    let [ann, ben, _] = Passkey::all();
    let ann = &site.enrol("ann", "approver", ann).await;
    let ben = &site.enrol("ben", "approver", ben).await;
    node.kill().await;
    let node = hook.node(&mut site.0, "json", |_| {}).await;
    site.write(
        "policy.toml",
        "add_payees = { people = ['ann', 'ben'], delay = '1s' }
         rule = [{ name = 'all', payees = ['added-payees', 'address-book'], result = 'approve' }]",
    );
    site.listed(|list| list.obstacle.is_empty().then_some(()))
        .await;
    for name in ["thief", "filed"] {
        site.stop(Some(ben), &site.propose(ann, name).await)
            .await
            .unwrap();
    }
    let early = request_a_dollar(&site, "early", "dev:thief").await;

    let proposed = site
        .vouch(ann, &payee("Harmless", "DEV:Thief"))
        .await
        .unwrap();
    let confirmed = site.vouch(ben, &proposed).await.unwrap();
    let announced = loop {
        let mut post = hook.next().await;
        post.answer("200 OK").await;
        if post.body["type"] == "payee.announced" {
            break post.body["data"]["text"].as_str().unwrap().to_owned();
        }
    };
    site.reaches(&confirmed, PayeeState::Added, "").await;
    let held = warned(&node, "approval_held", true).await.unwrap();
    for said in [
        &proposed.warnings[0].message,
        &confirmed.warnings[0].message,
        &announced,
        &held,
    ] {
        assert!(
            said.contains("UTC as the payee \"thief\" (ben has stopped it)"),
            "{said}"
        );
    }

    // The hold outlasts a restart, and does not apply to later requests.
    node.kill().await;
    let node = hook.node(&mut site.0, "json", |_| {}).await;
    request_a_dollar(&site, "late", "Harmless").await;
    ballot_in(&node, "late", &[BallotState::Confirmed]).await;
    let held = warned(&node, "approval_held", true).await.unwrap();
    assert!(held.contains("decline early."), "{held}");
    crate::notify::approve(requests(&site.0, 0, "client"), &early)
        .await
        .unwrap();
    ballot_in(&node, "early", &[BallotState::Confirmed]).await;
    warned(&node, "approval_held", false).await;

    // The operator's file does not release an earlier request either.
    request_a_dollar(&site, "other", "dev:filed").await;
    site.write("address-book.toml", "payees.Supplier = 'dev:filed'");
    let held = warned(&node, "approval_held", true).await.unwrap();
    assert!(held.contains("decline other."), "{held}");
    node.kill().await;
}
