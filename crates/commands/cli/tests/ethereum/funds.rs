//! Tests that approved requests wait for money, and that people can repeat a failed payment under
//! the rules and the limit of the bridge's policy.

use std::time::Duration;

use quorate_crypto::file;
use quorate_ethereum_rules::{Amount, Call, ChainAddress, abi};
use quorate_testkit::servers::Misbehaving;

use crate::common::by_hand::{Cluster, PBFT};
use crate::common::test_chain::{ETHER, start_anvil};
use crate::common::{Dev, Home, run, until, until_status};
use crate::policy::{install, until_policy};
use crate::requests::until_requests_work;

const POLICY: &str = include_str!("../../../../../examples/bridge/policy.toml");
const NAMES: [&str; 5] = ["alice", "bob", "carol", "dave", "erin"];

/// The code of a contract that reverts every call.
const REVERTS: [u8; 5] = [0x60, 0, 0x60, 0, 0xfd];

/// The code of a token that answers every call with 1, which is both a balance and `true`.
const ANSWERS_ONE: [u8; 10] = [0x60, 1, 0x60, 0, 0x52, 0x60, 32, 0x60, 0, 0xf3];

fn payee(number: u8) -> ChainAddress {
    ChainAddress([0xe0 + number; 20])
}

#[test]
#[ignore = "make test-all"]
fn requests_wait_for_money_and_a_failed_one_is_repeated_within_the_limit() {
    let home = &Home::new();
    let chain = start_anvil(Duration::from_millis(250));
    let endpoint = Misbehaving::before(&chain);
    let cluster = Cluster::on_anvil(home, &chain, endpoint.endpoint(), PBFT);
    let rules = &POLICY[POLICY.find("[[limit]]").expect("a limit")..];
    let policy = rules
        .replace("\"watcher:deposits\", ", "")
        .replace("\"ann\"", "\"app\"");
    for name in &NAMES[..2] {
        let dir = home.path().join(name).join("data");
        file::create_private_dir(&dir).expect("a directory");
        std::fs::write(dir.join("policy.toml"), &policy).expect("a file");
    }
    assert!(
        !run(home, "policy check alice/data/policy.toml")
            .to_string()
            .contains("kind =")
    );
    let mut nodes = cluster.start();
    until_requests_work(home, &NAMES);
    let act = |words: &str| home.vote(&words.split(' ').collect::<Vec<_>>());
    let is = |name: &str, id: &str, status: &str| {
        until_status(home, name, id, |it| it["requests"][0]["status"] == status)
    };
    let approve = |id: &str, names: &[&str]| {
        for name in names {
            is(name, id, "OPEN");
            act(&format!("approve {id} --yes --node {name}"));
        }
    };
    let pay = |id: &str, to, ether: u8| {
        act(&format!(
            "request {id} --pay {} --amount {ether}ETH --yes --node alice",
            payee(to)
        ));
        approve(id, &NAMES[..3]);
    };
    let waits = |name: &str, id: &str, words: &str| {
        until_status(home, name, id, |it| {
            it["requests"][0]["waits_for"].to_string().contains(words)
        })
    };
    let doctor = || home.run(&["doctor", "--node", "alice"]).stdout;
    let alice = &cluster.trustees[0];

    chain.set_balance(cluster.account(), 5 * ETHER);
    chain.set_code(payee(5), &REVERTS);
    pay("large", 1, 6);
    pay("one", 2, 3);
    pay("other", 3, 3);
    pay("reverts", 5, 1);
    // Two units of a token wait while the balance is one, but not if it has no `balanceOf`.
    let args = [abi::address(&payee(1)), abi::number(2_u128)].map(abi::Arg::Word);
    let data = abi::call("transfer(address,uint256)", &args);
    let odd = Call {
        to: payee(6),
        amount: Amount(0),
        data,
        again: None,
    };
    chain.set_code(odd.to, &ANSWERS_ONE);
    act(&format!(
        "request odd --data {} --yes --node erin",
        hex::encode(odd.to_value())
    ));
    approve("odd", &NAMES[2..]);
    waits("erin", "odd", "waits for money: it needs 2");
    chain.set_code(odd.to, &[0]);
    is("erin", "odd", "CONFIRMED");
    is("alice", "one", "CONFIRMED");
    waits("alice", "reverts", "simulation of it succeeds");
    chain.set_code(payee(5), &super::FAILS_UNFORESEEN);
    is("alice", "reverts", "FAILED");
    for (name, id) in [("alice", "large"), ("alice", "other"), ("erin", "other")] {
        assert_eq!(
            waits(name, id, "the account has 2 ETH")["state"],
            "UNSPECIFIED"
        );
    }
    alice.until_ready_says("large waits for money");
    until("the metric", || {
        let metrics = alice.get("/metrics");
        metrics
            .contains("quorate_requests_unfunded 2")
            .then_some(())
    });
    until("the advice", || {
        let said = doctor();
        (said.contains("waits_for_money") && said.contains("request --again reverts")).then_some(())
    });
    let said = home.run(&["status", "large", "--node", "alice"]).stdout;
    assert_eq!(said.matches("waits for money").count(), 1, "{said}");
    let unknown = home.run(&["request", "--again", "nope", "--node", "alice"]);
    let said = unknown.expect(4).stderr;
    assert!(said.contains("no request with the id nope"), "{said}");
    for id in ["large", "one"] {
        let refused = home.run(&["request", "--again", id, "--node", "alice", "--json"]);
        assert_eq!(refused.expect(2).error()["reason"], "NOT_FAILED");
    }

    endpoint.set(|it| it.down = true);
    act("withdraw other --node bob");
    waits("alice", "large", "can read the account's balance");
    endpoint.set(|it| it.down = false);
    chain.set_balance(cluster.account(), 20 * ETHER);
    chain.set_code(payee(5), &[0]);
    let again = "request --again reverts --yes --node alice";
    assert_eq!(run(home, again)["payments"][0]["tx_id"], "reverts.2");
    assert_eq!(run(home, again)["already_requested"], 1);
    let repeat_is = |status: &str| format!("reverts.2`, which is the same payment and is {status}");
    assert!(doctor().contains(&repeat_is("OPEN")));
    approve("reverts.2", &NAMES[..3]);
    is("alice", "large", "CONFIRMED");
    is("alice", "reverts.2", "CONFIRMED");
    until_policy(home, "alice", |it| it["limits"][0]["paid"] == "10");
    assert_eq!(run(home, again)["already_paid"], 1);
    let used = format!(
        "request reverts --pay {} --amount 2ETH --node alice",
        payee(5)
    );
    let said = home.run(&Vec::from_iter(used.split(' '))).expect(2).stderr;
    assert!(
        said.contains("Do not repeat it") && !said.contains("--again"),
        "{said}"
    );
    let advice = run(home, "status reverts --node alice")["advice"].to_string();
    assert!(advice.contains(&repeat_is("CONFIRMED")), "{advice}");
    assert!(
        act("status reverts --node alice")
            .stdout
            .contains(&repeat_is("CONFIRMED"))
    );
    assert_eq!(
        [1, 2, 3, 5].map(|it| chain.balance(payee(it)) / ETHER),
        [6, 3, 0, 1]
    );
    until("the warnings to end", || {
        let said = doctor();
        (!said.contains("waits_for_money") && !said.contains("reverts")).then_some(())
    });

    drop(nodes.remove(2));
    until("the warning", || {
        doctor().contains("PBFT needs 4").then_some(())
    });
    approve("other", &["bob"]);
    waits("bob", "other", "cannot reach carol");

    drop(nodes.remove(2));
    // On a busy machine, the command can time out with exit code 5 before the node has answered.
    let stuck = until("an answer to the withdrawal", || {
        let answer = home.run(&["withdraw", "other", "--node", "bob", "--timeout", "2"]);
        (answer.code != 5).then_some(answer.stderr)
    });
    assert!(
        stuck.contains("quorate doctor") && !stuck.contains("in about"),
        "{stuck}"
    );
}

#[test]
fn a_missing_rule_for_changes_is_named_and_nothing_is_repeated_without_a_marker() {
    let home = &Home::new();
    let dev = Dev::start(home, &["--nodes", "1", "--threshold", "1"]);
    let refused = home.run(&["request", "--again", "rent", "--json"]);
    assert_eq!(refused.expect(2).error()["reason"], "NO_SHARED_MARKER");

    let path = install(
        home,
        &dev,
        r#"rule = [{ name = "all", kind = "number", result = "allow" }]"#,
    );
    let checked = home.run(&["policy", "check", &path]).expect(0).stdout;
    assert!(checked.contains("kind = \"rules\""), "{checked}");
    let proposed = home
        .vote(&["rules", "propose", "--vote-timeout-ms", "77000", "--json"])
        .json();
    let tx_id = proposed["tx_id"].as_str().expect("a ballot");
    let refused = home.run(&["rules", "vote", tx_id]).expect(1);
    let said = refused.stdout + &refused.stderr;
    assert!(said.contains("kind = \"rules\""), "{said}");
}
