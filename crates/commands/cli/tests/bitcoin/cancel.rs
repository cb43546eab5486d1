//! Tests how paused trustees cancel one of the payments that share a transaction, while fees are high.

use quorate_testkit::servers::Bitcoin;
use serde_json::Value;

use super::{Club, mine_until};
use crate::common::ui::Ui;
use crate::common::{has, until};

#[test]
#[ignore = "make test-all"]
fn a_pause_holds_up_no_cancellation_once_each_operator_has_chosen() {
    let chain = Bitcoin::start();
    let mut club = Club::found(&chain, &["alice", "bob"], "--threshold 2 --confirmations 2");
    let set_rate = |rate| {
        club.endpoints
            .iter()
            .for_each(|it| it.set_estimate(Some(rate)));
        chain.mine_empty(1);
    };
    let [alice, bob] = &club.trustees[..] else {
        unreachable!()
    };
    set_rate(50);
    chain.fund_many(&club.account(), &[100_000; 49]);
    chain.mine(3);
    for (number, id) in (1..).zip(["wanted", "wrong", "doubtful"]) {
        club.order(
            id,
            &format!("{id} --pay {} --amount 0.01BTC", Bitcoin::payee(number)),
        );
        for it in [alice, bob] {
            it.until(
                &format!("status {id}"),
                if number == 1 {
                    "waits for a block"
                } else {
                    "next transaction"
                },
            );
        }
    }
    set_rate(200);
    let shared = until("one transaction with all payments", || {
        chain.mempool().pop().filter(|it| it.output.len() == 5)
    });
    assert!(shared.input.len() <= 2, "the small deposits are not needed");

    for (it, late) in [
        (alice, "withdraw wanted"),
        (bob, "decline wanted --reason late"),
    ] {
        let said = it.try_run(late);
        has(
            &(said.stdout + &said.stderr),
            &["changes nothing", "give it up"],
        );
    }
    let listed = alice.run("give-up wrong --dry-run --related give-up");
    let related = listed["nodes"][0]["answer"]["related"]
        .as_array()
        .expect("a list");
    let fields = |it: &Value| {
        format!(
            "{} {} {}",
            it["tx_id"], it["comes_before"], it["shares_transaction"]
        )
    };
    assert_eq!(
        Vec::from_iter(related.iter().map(fields)),
        [r#""wanted" true true"#, r#""doubtful" false true"#]
    );
    let mistyped = alice.try_run("give-up wrong --also doubtful,typo");
    has(&mistyped.stderr, &["typo", "Nothing was given up"]);
    assert!(
        !alice
            .run("status wrong")
            .to_string()
            .contains("asked to cancel")
    );
    for it in [alice, bob] {
        it.run("pause --reason theft");
        let said = it.try_run("give-up wrong").expect(0);
        has(&said.stdout, &["wanted", "doubtful", "0.01"]);
        has(&said.stderr, &["the pause can hold up", "--let-pay"]);
    }
    alice.until("status wrong", "The cancellation of wrong waits for wanted");
    alice.until_ready_says("payment_stuck");
    alice.run("give-up wrong --let-pay wanted");
    alice.until("status wrong", "1 of 2 signatures");
    alice.until_ready_says("none from bob");
    let answer = alice.run("give-up wrong --let-pay wanted --related give-up");
    assert_eq!(answer["nodes"][0]["answer"]["warning"], "");
    club.nodes[1] = None;
    club.nodes[1] = Some(bob.start());
    bob.until("status wrong", "The cancellation of wrong waits for wanted");
    assert_eq!(chain.mempool(), [shared]);

    let (ui, path) = (Ui::start(&bob.home), "/act?do=give-up&tx_id=wrong");
    has(&ui.page(path), &[r#"name="wanted""#, &Bitcoin::payee(3)]);
    let done = ui.post(
        path,
        "application/x-www-form-urlencoded",
        "wanted=pay&doubtful=give-up",
    );
    has(&done, &["also given up doubtful"]);
    until("the replacement", || {
        chain.mempool().pop().filter(|it| it.output.len() == 3)
    });
    for (id, state) in [
        ("wanted", "CONFIRMED"),
        ("wrong", "FAILED"),
        ("doubtful", "FAILED"),
    ] {
        mine_until(&chain, id, || {
            (alice.run(&format!("status {id}"))["state"] == state).then_some(())
        });
    }
    assert_eq!(
        [1, 2, 3].map(|it| chain.received(&Bitcoin::payee(it)).len()),
        [1, 0, 0]
    );
    // Neither the late answers nor the pause have changed the record of who approved.
    for it in [alice, bob] {
        let said = it.try_run("status wanted").expect(0).stdout;
        let is_named = |line: &str| line.contains("our people") && line.contains("approved");
        assert!(
            said.lines().any(is_named) && !said.contains("declined"),
            "{said}"
        );
    }
}
