//! The recipe "Require two gateways" of docs/operate/people.md.

use super::*;

const PAGE: &str = include_str!("../../../../../docs/operate/people.md");

fn on_bens_computer(ceremony: &mut Ceremony) {
    ceremony.client["origin"] = "http://localhost:8000".into();
    ceremony.host = "localhost";
}

/// Ben is invited to `quorate ui` on his own computer.
async fn enrol_ben(site: &Site, passkey: Passkey) -> Person {
    let invitation = wire::InvitePersonRequest {
        name: "ben".into(),
        role: "approver".into(),
        url: "http://localhost:8000/".into(),
    };
    let mut operator = site.people("operator");
    let link = operator
        .invite_person(invitation)
        .await
        .unwrap()
        .into_inner()
        .link;
    let new = passkey.registration_with(&link, on_bens_computer);
    let registered = site.people("laptop").register_passkey(new).await.unwrap();
    let activation = wire::ActivatePersonRequest {
        name: "ben".into(),
        code: registered.into_inner().code,
    };
    operator.activate_person(activation).await.unwrap();
    let assertion = passkey.sign(&site.sign_in_challenge().await, on_bens_computer);
    let session = site.present(assertion).await.unwrap();
    Person { passkey, session }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_shared_gateway_cannot_collect_the_second_approval() {
    let (_, rest) = PAGE.split_once("## Require two gateways").unwrap();
    let recipe = rest.split("```").nth(1).unwrap().trim_start_matches("toml");
    let mut cluster = Cluster::new(1, 1).without_pbft();
    let path = cluster.home(0).join("policy.toml");
    // This cluster decides numbers instead of payments.
    std::fs::write(&path, format!("{recipe}kind = 'number'\n")).unwrap();
    cluster.settings.extend([
        ("node.policy".into(), path.display().to_string()),
        ("node.pages_url".into(), URL.into()),
    ]);
    issue(&cluster, "reader", "gateway");
    issue(&cluster, "reader", "laptop");
    let node = cluster.start(0).await;
    takes_requests(&[&node]).await;
    let site = Site(cluster);
    let [anns, bens, _] = Passkey::all();
    let ann = site.enrol("ann", "approver", anns).await;
    let ben = enrol_ben(&site, bens).await;

    let name = site.request("a").await;
    site.approve(&ann, &name).await;
    // A browser puts the address of the page that it shows into each signature.
    let at_shared_gateway = site.signed(&ben, &name).await;
    assert!(site.send(&ben, &at_shared_gateway).await.is_err());
    assert_eq!(site.payment("a").await.awaited_people, ["ben"]);

    let challenge = site.challenge(&ben, &name).await.unwrap();
    let request = wire::ApproveWithPasskeyRequest {
        assertion: Some(ben.passkey.sign(&challenge, on_bens_computer)),
    };
    let mut laptop = site.people("laptop");
    laptop
        .approve_with_passkey(ben.says(request))
        .await
        .unwrap();
    assert_eq!(site.payment("a").await.approved_by, ["node1"]);
    node.shutdown().await;
}
