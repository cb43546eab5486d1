//! Tests on one cluster that a payment can be called off, and that each command says what will become
//! of it. The table in `stops` does the same against mishaps.

use std::path::Path;

use serde_json::Value;

use crate::accounts::says;
use crate::common::{Dev, Home, has, run, until_status};
use crate::policy::until_policy;

const NODES: [&str; 3] = ["node1", "node2", "node3"];

const POLICY: &str = "
limit = [{ name = 'daily', amount = 100, window = '1d' }]
rule = [
  { name = 'small', kind = 'number', up_to = 95, result = 'approve' },
  { name = 'rest', kind = 'any', result = 'allow' },
]";

fn until_prospect(home: &Home, id: &str, kind: &str) -> Value {
    let has_kind = |status: &Value| status["outcome"]["prospect"]["kind"] == kind;
    for node in &NODES[1..] {
        until_status(home, node, id, has_kind);
    }
    until_status(home, NODES[0], id, has_kind)
}

/// Requests a value that all rules approve, and that the limit then holds.
fn request_and_wait(home: &Home, id: &str, value: u32) {
    run(home, &format!("request {id} --value {value} --yes"));
    until_status(home, "node1", id, |status| {
        status["outcome"]["prospect"]["approved_by"][2].is_string()
    });
}

#[test]
fn a_payment_is_called_off_and_each_command_says_whether_it_will_be_paid() {
    let home = &Home::new();
    let dev = Dev::start(home, &["--nodes", "3", "--threshold", "2"]);
    crate::requests::until_requests_work(home, &NODES);
    for (number, node) in (1..).zip(NODES) {
        let ready = dev.node(number);
        let config = ready["config"].as_str().expect("a path");
        let path = Path::new(config).with_file_name("data").join("policy.toml");
        std::fs::write(path, POLICY).expect("a file");
        until_policy(home, node, |policy| policy.to_string().contains("daily"));
    }
    run(home, "request first --value 90 --yes");
    until_prospect(home, "first", "PAID");

    one_decline_says_that_the_others_will_still_pay(home);
    the_requester_cancels_a_released_request_and_corrects_it(home);
    a_refund_is_safe_only_after_enough_give_ups(home);
    an_unknown_id_is_given_up_only_on_purpose(home);
    another_value_does_not_pass_a_decline_unseen(home);
    a_removed_trustee_leaves_marked_requests(home);
}

fn one_decline_says_that_the_others_will_still_pay(home: &Home) {
    request_and_wait(home, "inv-1", 50);
    has(
        &says(home, 0, "decline inv-1"),
        &[
            "will still be paid unless node2 or node3 declines it too",
            "Its requester, node1, can cancel it",
            "Do not refund it",
        ],
    );
    let second = run(home, "decline inv-1 -n node2");
    let prospect = &second["results"][0]["outcome"]["prospect"];
    assert_eq!(prospect["kind"], "NOT_NOW", "{second}");
    assert_eq!(prospect["refund"], "UNSAFE");
}

fn the_requester_cancels_a_released_request_and_corrects_it(home: &Home) {
    request_and_wait(home, "inv-2", 60);
    has(&says(home, 1, "cancel inv-2 -n node2"), &["only node1"]);
    has(
        &says(home, 0, "cancel inv-2"),
        &["1 cancelled", "if somebody requests it again"],
    );
    run(home, "request inv-2 --value 6 --yes");
    let paid = until_prospect(home, "inv-2", "PAID");
    has(&paid["outcome"]["prospect"]["value"].to_string(), &["6"]);

    // The id's own ballot is the cancelled try, and its end is not the payment's.
    let watch = "watch inv-2 --until-final";
    has(&says(home, 0, watch), &["ABORTED_TIMEOUT", "inv-2 is paid"]);
    let lines = says(home, 0, &format!("{watch} --json"));
    let last = lines.lines().rfind(|line| line.starts_with('{'));
    let last: Value = serde_json::from_str(last.expect("a line")).expect("JSON");
    assert_eq!(last["outcome"]["prospect"]["kind"], "PAID", "{last}");
}

fn a_refund_is_safe_only_after_enough_give_ups(home: &Home) {
    has(&says(home, 1, "give-up inv-1"), &["--for-good"]);
    let first = run(home, "give-up inv-1 --for-good");
    assert_eq!(first["outcome"]["prospect"]["refund"], "UNSAFE");
    assert_eq!(first["outcome"]["prospect"]["missing_give_ups"], 1);
    has(
        &says(home, 0, "give-up inv-1 --for-good -n node3"),
        &["inv-1 will never be paid", "It is safe to refund it"],
    );
    let ended = until_prospect(home, "inv-1", "NEVER");
    assert_eq!(ended["outcome"]["status"], "FAILED");
    assert_eq!(ended["outcome"]["failure"], "PROVEN");
    has(
        &says(home, 2, "request inv-1 --value 1 --yes"),
        &["ID_USED"],
    );
    has(&says(home, 1, "give-up inv-1 --overrule"), &["TOO_LATE"]);
    has(
        &says(home, 1, "give-up first --for-good"),
        &["first is paid"],
    );
}

fn an_unknown_id_is_given_up_only_on_purpose(home: &Home) {
    has(
        &says(home, 2, "give-up typo --for-good"),
        &["nothing was given up", "--even-if-unknown"],
    );
    run(home, "give-up typo --for-good --even-if-unknown --all");
    until_prospect(home, "typo", "NEVER");

    run(home, "request acme::inv-9 --value 500 --yes");
    has(
        &says(home, 0, "give-up INV-9 --for-good --even-if-unknown --all"),
        &["Do not refund it", "acme::inv-9 may be the same payment"],
    );
}

fn another_value_does_not_pass_a_decline_unseen(home: &Home) {
    let dir = "cluster/node1";
    run(
        home,
        &format!("certs issue --name ann --role approver --node-id node1 --dir {dir}"),
    );
    let ann = format!("--cert {dir}/ann.crt --key {dir}/ann.key");
    run(home, "request fx-1 --value 96 --yes");
    run(home, &format!("decline fx-1 --reason fraud {ann}"));
    run(home, "cancel fx-1");
    has(
        &says(home, 0, "request fx-1 --value 97"),
        &["ann has declined another value", "fraud"],
    );
    has(
        &says(home, 1, "approve fx-1 --yes"),
        &["Only that caller", "0 approved"],
    );
    has(
        &says(home, 1, "approve fx-1 --yes --json"),
        &["OTHER_VALUE_DECLINED"],
    );
    assert_eq!(
        run(home, &format!("approve fx-1 --yes {ann}"))["answered"],
        1
    );
}

fn a_removed_trustee_leaves_marked_requests(home: &Home) {
    run(home, "request stolen --value 98 --yes -n node3");
    for node in ["node1", "node2"] {
        let change = format!("rules change --remove node3 --threshold 2 --yes -n {node}");
        home.vote(&Vec::from_iter(change.split(' ')));
    }
    until_status(home, "node1", "stolen", |status| {
        status["requests"].to_string().contains("REQUESTER_LEFT")
    });
    has(
        &says(home, 0, "inbox --all"),
        &["requested by", "node3", "A thief may have made it"],
    );
}
