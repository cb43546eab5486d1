//! Tests `quorate dev --chain anvil`, in which five trustees pay from their account on a real
//! Ethereum node.

use crate::common::chain::Chain;
use crate::common::{Dev, Home, Run, until};
use serde_json::{Value, json};

const PAYEE: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
const TOKEN: &str = "0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359";
const FOUR: &str = "node1,node2,node3,node4";

fn refused(run: &Run, reason: &str) {
    let error = run.error();
    assert_eq!((run.code, &error["reason"]), (2, &json!(reason)), "{error}");
}

#[test]
#[ignore = "make test-all"]
fn four_trustees_pay_and_the_payee_has_it() {
    let home = Home::new();
    let dev = Dev::start(&home, &["--chain", "anvil"]);
    let account = dev.ready()["chain"]["account"].clone();
    let account = account.as_str().expect("an account").to_owned();
    let chain = Chain::of(&dev);
    let vote = |args: &[&str]| home.run(&[&["vote", "--json"][..], args].concat());

    // What the account cannot do, and what would do nothing.
    let pay = |tx, payee, amount| vote(&[tx, "--call", payee, "--amount", amount]);
    refused(&pay("a", &account, "1ether"), "NO_PAYLOAD");
    refused(&pay("a", PAYEE, "999999999ether"), "WOULD_FAIL");
    let transfer = ["--function", "transfer(address,uint256)"];
    let args = format!("{PAYEE},25000000");
    let token = [&["a", "--call", TOKEN][..], &transfer, &["--args", &args]].concat();
    refused(&vote(&token), "NO_CONTRACT");
    // PUSH1 32, PUSH1 0, RETURN: 32 zeros, whatever is asked.
    let _: Value = chain.ask("anvil_setCode", json!([TOKEN, "0x60206000f3"]));
    refused(&vote(&token), "ANSWERS_FALSE");
    let long = "00".repeat(1024);
    refused(
        &vote(&["a", "--call", TOKEN, "--call-data", &long]),
        "CALL_TOO_LARGE",
    );
    home.run(&["status", "a"]).expect(4);

    let four = ["--node", FOUR, "--wait", "confirmed"];
    let call = ["invoice-17", "--call", PAYEE, "--amount", "0.1ether"];
    let paid = vote(&[&call[..], &four].concat()).expect(0).json();
    for vote in paid["votes"].as_array().expect("votes") {
        assert_eq!(vote["ballot"]["state"], "CONFIRMED", "{vote}");
    }
    assert_eq!(chain.balance(PAYEE), 100_000_000_000_000_000);

    // Shown whole, to people and to machines.
    let said = format!("0.1 ether to {PAYEE}");
    let status = home
        .run(&["status", "invoice-17", "--json"])
        .expect(0)
        .json();
    assert_eq!(status["value"]["call"], said);
    for command in [
        &["status", "invoice-17"][..],
        &["list"],
        &["trace", "invoice-17"],
        &["watch", "invoice-17", "--until-final"],
    ] {
        let text = home.run(command).expect(0).stdout;
        let words: Vec<_> = text
            .split(|c: char| c.is_whitespace() || c == '│')
            .collect();
        assert!(words.concat().contains(&said.replace(' ', "")), "{text}");
    }

    // The same once more is asked about, and can be tied to the first.
    refused(&pay("invoice-18", PAYEE, "0.1ether"), "SAME_CALL");
    refused(&vote(&["--again", "invoice-17"]), "PAID_ALREADY");
    let again = vote(&[&["--again", "invoice-17", "--yes"][..], &four].concat());
    let again = again.expect(0).json();
    assert_eq!(again["votes"][0]["ballot"]["tx_id"], "invoice-17.2");
    assert_eq!(again["votes"][0]["ballot"]["state"], "FAILED");
    assert_eq!(chain.balance(PAYEE), 100_000_000_000_000_000);

    // A certificate is a transaction for any wallet.
    let show = ["certificate", "invoice-17", "--transaction", "--json"];
    let sent = home.run(&show).expect(0).json()["transaction"].clone();
    assert_eq!(
        (&sent["to"], &sent["account_nonce"]),
        (&json!(account), &json!(0))
    );
    home.run(&["certificate", "invoice-17", "-o", "a.proof"])
        .expect(0);
    let cluster_id = dev.ready()["cluster_id"].clone();
    let cluster_id = cluster_id.as_str().expect("an id");
    let verify = [
        "verify",
        "a.proof",
        "--cluster-id",
        cluster_id,
        "--transaction",
    ];
    let verified = home
        .run(&[&verify[..], &["--json"]].concat())
        .expect(0)
        .json();
    assert_eq!(verified["transaction"]["data"], sent["data"]);

    // All is there already, and as it should be.
    let config = ["--config", "cluster/node1/config.toml", "--json"];
    let made = home
        .run(&[&["safe", "create"][..], &config].concat())
        .expect(0)
        .json();
    assert_eq!(
        (&made["account"], &made["made"]),
        (&json!(account), &json!(false))
    );
    let calls = [&["safe", "create", "--transaction"][..], &config].concat();
    let calls = home.run(&calls).expect(0).json();
    assert_eq!(calls["calls"].as_array().expect("calls").len(), 2);
    let check = home.run(&[&["chain", "check"][..], &config].concat());
    assert_eq!(check.expect(0).json()["bad"], 0);

    // What no block takes can be given up. Whichever is first counts.
    chain.stand_still();
    let call = [
        "rent", "--call", PAYEE, "--amount", "1ether", "--node", FOUR,
    ];
    vote(&[&call[..], &["--wait", "decided"]].concat()).expect(0);
    let one = home
        .run(&["give-up", "--tx-id", "rent", "--json"])
        .expect(0)
        .json();
    assert_eq!(
        (&one["given_up"], &one["nodes"][0]["answer"]["threshold"]),
        (&json!(false), &json!(4))
    );
    let status = home.run(&["status", "rent", "--json"]).expect(0).stdout;
    assert!(status.contains("1 of 4 trustees have asked"), "{status}");
    let all = home.run(&["give-up", "rent", "--all"]).expect(0).stdout;
    assert!(all.contains("may still be made"), "{all}");
    // The answers may come before the nodes have heard of each other.
    assert!(all.contains("approve"), "{all}");
    until("its cancellation", || {
        let said = home.run(&["give-up", "rent", "--all", "--json"]);
        (said.json()["given_up"] == true).then_some(())
    });
    let _: Value = chain.ask("anvil_setIntervalMining", json!([1]));
    home.run(&["watch", "rent", "--until-final"]).expect(0);
    let end = home.run(&["status", "rent", "--json"]).expect(0).json();
    let paid = chain.balance(PAYEE) > 10_u128.pow(18);
    assert_eq!(end["state"], if paid { "CONFIRMED" } else { "FAILED" });

    // The chain goes on with the cluster.
    let anvil = chain.balance(PAYEE);
    drop(chain);
    assert_eq!(dev.terminate(), 0);
    let dev = Dev::start(&home, &["--chain", "anvil"]);
    assert_eq!(Chain::of(&dev).balance(PAYEE), anvil);
    let call = ["invoice-19", "--call", PAYEE, "--amount", "1gwei"];
    let paid = vote(&[&call[..], &four].concat()).expect(0).json();
    assert_eq!(paid["votes"][0]["ballot"]["state"], "CONFIRMED");
}
