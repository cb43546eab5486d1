//! Tests `quorate people` and `quorate cancel`. The node's own tests cover the assertions of
//! passkeys, and `tools/browser/people.mjs` covers the pages.

use quorate_engine::PROTOCOL_VERSION;
use serde_json::Value;

use crate::accounts::says;
use crate::common::ui::Ui;
use crate::common::{Dev, Home, has, run, until};
use crate::policy::{install, until_request};

pub(crate) const URL: &str = "http://localhost:8000";

/// The SHA-256 of `localhost`.
const HOST_HASH: &str = "49960de5880e8c687434170f6476605b8fe4aeb9a28632c7995cf3ba831d9763";

/// The beginning of an Ed25519 key in DER. An invitation's 24 random bytes complete it.
const PUBLIC_KEY: &str = "302a300506032b657003210019bf44096984cdfe";

/// What a browser would post to accept an invitation to `localhost`.
pub(crate) fn registration(link: &str) -> String {
    let (origin, token) = link.split_once("/join?token=").expect("a link");
    let client = hex::encode(format!(
        r#"{{"type":"webauthn.create","challenge":"","origin":"{origin}"}}"#
    ));
    format!(
        "token={token}&credential_id={token}&algorithm=-8&public_key={PUBLIC_KEY}{token}&client_data={client}\
         &authenticator_data={HOST_HASH}4500000000"
    )
}

/// Accepts an invitation, and returns the code on the page.
pub(crate) fn register(home: &Home, invited: &Value) -> String {
    let form = registration(invited["link"].as_str().expect("a link"));
    code_on(&Ui::start(home).post("/join", "application/x-www-form-urlencoded", form))
}

pub(crate) fn code_on(page: &str) -> String {
    let (_, rest) = page
        .split_once("<p id=\"code\">")
        .unwrap_or_else(|| panic!("no code in {page}"));
    rest[..14].to_owned()
}

#[test]
fn people_are_managed_and_only_its_maker_cancels_a_request() {
    let home = &Home::new();
    let dev = Dev::start(home, &["--nodes", "2", "--threshold", "2"]);
    has(&says(home, 2, "people invite ann"), &["node.pages_url"]);
    has(
        &says(home, 2, "people invite ann --url https://10.0.0.1"),
        &["no passkeys", "host name"],
    );
    has(
        &says(home, 2, &format!("people invite Zoë --url {URL}")),
        &["A-Z"],
    );
    let invited = run(
        home,
        &format!("people invite ann --role requester --url {URL}"),
    );
    has(
        &says(home, 1, "people activate ann --code 1"),
        &["has not registered"],
    );
    has(&says(home, 1, "people add-passkey ann"), &["not active"]);
    let code = register(home, &invited);
    let listed = says(home, 0, "people list ");
    assert!(
        listed.contains("waits for") && !listed.contains(&code),
        "{listed}"
    );
    has(
        &says(home, 1, "people activate ann --code 0000-0000-0000"),
        &["somebody else"],
    );
    let typed = code.replace('-', "").to_lowercase();
    assert_eq!(
        run(home, &format!("people activate Ann --code {typed}"))["person"]["role"],
        "requester"
    );
    has(
        &says(home, 1, &format!("people invite ANN --url {URL}")),
        &["people remove"],
    );
    let spare = register(home, &run(home, "people add-passkey ann"));
    let removal = format!("people remove-passkey ann --code {code}");
    has(&says(home, 1, &removal), &["nothing was removed"]);
    run(home, &format!("people activate ann --code {spare}"));
    has(&says(home, 0, "people list "), &[&code, &spare]);
    assert_eq!(run(home, &removal)["person"]["passkeys"][0]["code"], spare);
    has(&says(home, 0, "people sign-out ann"), &["0 sessions"]);
    run(home, "people remove ann");
    has(
        &says(home, 0, "addresses --proposed"),
        &["nobody has proposed"],
    );
    has(
        &says(home, 1, "addresses --stop 1 --reason wrong"),
        &["no proposed payee"],
    );
    has(&says(home, 1, "people remove ann"), &["people list"]);

    install(
        home,
        &dev,
        r#"rule = [{ name = "two", kind = "number", result = "hold", approvers = ["ann", "ben"] }]"#,
    );
    let [ann, ben] = ["ann", "ben"].map(|name| {
        run(
            home,
            &format!(
                "certs issue --name {name} --role approver --node-id node1 --dir cluster/node1"
            ),
        );
        format!("--cert cluster/node1/{name}.crt --key cluster/node1/{name}.key")
    });
    until("the newest protocol", || {
        (run(home, "info")["nodes"][0]["answer"]["protocol"] == PROTOCOL_VERSION).then_some(())
    });
    let request = |value: &str| home.vote(&["request", "a", "--value", value]);
    request("1");
    run(home, &format!("approve a --yes {ann}"));
    let waiting = |who: &str| {
        let all = run(home, &format!("inbox {who}"))["payments"].take();
        all.as_array()?
            .iter()
            .find(|it| it["tx_id"] == "a")
            .cloned()
    };
    assert_eq!(waiting(&ann), None);
    assert_eq!(
        waiting(&ben).expect("a request")["awaited_people"],
        serde_json::json!(["ben"])
    );
    has(
        &says(home, 0, "status a"),
        &["ann approved; still missing: 1 of ben"],
    );
    has(
        &says(home, 1, &format!("cancel a {ben}")),
        &["who has made it"],
    );
    until("the request", || {
        (home.run(&["status", "a", "--node", "node2"]).code == 0).then_some(())
    });
    has(
        &says(home, 1, "cancel a --operator --node node2"),
        &["only node1 can cancel"],
    );
    for _ in 0..2 {
        assert_eq!(run(home, "cancel a")["payments"][0]["status"], "CANCELLED");
    }

    // The same value is requested again, and Ann's earlier approval does not count for it.
    request("1");
    assert_eq!(run(home, &format!("approve a --yes {ben}"))["answered"], 0);
    let digest = until_request(home, "a", "OPEN")["digest"].take();
    let digest = digest.as_str().expect("a digest");
    assert_eq!(
        run(home, &format!("cancel a --operator --digest {digest}"))["answered"],
        1
    );
    request("2");
    for who in [&ben, &ann] {
        run(home, &format!("approve a --yes {who}"));
    }
    until("the correction", || {
        waiting("--node node2").filter(|it| it["description"] == "2")
    });
    run(home, "approve a --yes --node node2");
    assert_eq!(until_request(home, "a", "CONFIRMED")["description"], "2");
    has(&says(home, 1, "cancel a"), &["already CONFIRMED"]);
    has(&says(home, 0, "export"), &[",ben ann,client\r\n"]);
}
