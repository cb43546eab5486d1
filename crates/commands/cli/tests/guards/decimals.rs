//! A token is held while the chain does not confirm its decimals, and is paid afterwards.

use quorate_ethereum_rules::ChainAddress;

use super::anvil::{NINE_DECIMALS, flawed_endpoint, set_code};
use super::stage::Stage;
use crate::common::{has, http, run, text, until};
use crate::policy::ACME;

const POLICY: &str = "
limit = [{ name = 'daily', amount = '1000 ODD', window = '1d' }]
rule = [
  { name = 'small', up_to = '500 ODD', result = 'RESULT' },
  { name = 'ether', asset = 'ETH', result = 'RESULT' },
]";

fn write_book(stage: &Stage, node: usize, symbol: &str, decimals: u32) {
    let address = &stage.names["ODD"];
    let book = format!(
        "payees.acme = '{ACME}'\ntokens.{symbol} = {{ address = '{address}', decimals = {decimals} }}"
    );
    stage.write(stage.data(node, "address-book.toml"), book);
}

fn until_ready_says(stage: &Stage, words: &str) {
    until(words, || {
        let answer = http::get(text(&stage.dev.node(1)["health"]), "/ready").ok()?;
        answer.contains(words).then_some(())
    });
}

fn restart(stage: &Stage) {
    run(&stage.home, "dev stop node1 --data-dir cluster");
    stage.run("dev start node1 --data-dir cluster");
}

/// Pays ether behind a released request, which the first node must still not have voted for.
fn only_ether_is_paid(stage: &Stage, id: &str) {
    stage.run(&format!("request {id} --pay acme --amount 1ETH -y"));
    stage.pay(id);
    assert!(!stage.has_voted("early"));
    assert!(stage.has_approved("early"));
    assert!(!stage.has_approved("huge"));
}

#[test]
#[ignore = "needs anvil"]
fn wrong_or_unverified_decimals_hold_only_their_token() {
    let mut stage = Stage::start("--chain anvil --nodes 2 --processes");
    for (name, byte) in [("ODD", 0x37), ("MUTE", 0x32)] {
        stage
            .names
            .insert(name, ChainAddress([byte; 20]).to_string());
    }
    stage.policy = POLICY;
    let stage = &stage;
    set_code(stage, "ODD", NINE_DECIMALS);
    (1..=2).for_each(|node| write_book(stage, node, "ODD", 9));
    stage.install("allow", "");
    let flaw = flawed_endpoint(stage);
    stage.run("request early --pay acme --amount 5ODD -y -n node2; approve early -y");

    write_book(stage, 1, "ODD", 18);
    let wrong = "ODD has 9 decimals on the chain, but 18";
    until_ready_says(stage, wrong);
    stage.run("request huge --pay acme --amount 400000ODD -y -n node2");
    stage.run("approve huge -y -n node2; approve early -y -n node2");
    let check = format!("policy check {}", stage.data(1, "policy.toml").display());
    for command in [
        "approve huge -y",
        "status early",
        "doctor",
        "policy explain",
        &check,
    ] {
        has(&stage.says(command), &[wrong]);
    }
    *flaw.lock().expect("a lock") = "no-decimals";
    for command in ["addresses", "export", &check] {
        has(&stage.says(command), &[wrong]);
    }
    *flaw.lock().expect("a lock") = "";
    let explained = stage.says("policy explain --pay acme --amount 1ODD");
    has(&explained, &["the policy cannot be applied"]);

    // The book is right now, but the policy in force still has the wrong amounts.
    write_book(stage, 1, "RENAMED", 9);
    let stale = "the policy in force was read with 18";
    until_ready_says(stage, stale);
    has(&stage.says("approve huge -y"), &[stale]);
    only_ether_is_paid(stage, "first");

    write_book(stage, 1, "ODD", 18);
    *flaw.lock().expect("a lock") = "no-decimals";
    restart(stage);
    until_ready_says(stage, "the decimals of ODD are not verified yet");
    for command in ["addresses", "export", &check] {
        has(&stage.says(command), &["decimals of ODD were not compared"]);
    }
    // On a busy machine, the command can time out before the node has refused it.
    stage.until_says("approve huge -y --timeout 3", "not verified yet");
    only_ether_is_paid(stage, "second");

    write_book(stage, 1, "ODD", 9);
    *flaw.lock().expect("a lock") = "";
    stage.until("early", |payment| payment.status == "CONFIRMED");
    has(
        &stage.says("status huge"),
        &["no rule of the policy allows"],
    );
    assert!(!stage.says(&check).contains("decimals"));
}
