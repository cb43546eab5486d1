//! Tests the messages that users get when an Ethereum endpoint refuses a request or lacks a
//! feature.

use std::time::Duration;

use quorate_testkit::servers::{Complaint, Misbehaving, Sending};
use serde_json::json;

use crate::common::by_hand::Cluster;
use crate::common::test_chain::start_anvil;
use crate::common::trustee::Trustee;
use crate::common::{Home, run, until, until_status};

const PAYEE: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
const TOKEN: &str = "0xfB6916095ca1df60bB79Ce92cE3Ea74c37c5d359";
const WORDS: &str = "sending is not in your plan";

#[test]
#[ignore = "needs anvil"]
fn an_endpoints_refusal_is_shown_wherever_people_look_until_it_ends() {
    let anvil = start_anvil(Duration::from_secs(1));
    let (endpoint, home) = (Misbehaving::before(&anvil), Home::new());
    let cluster = Cluster::on_anvil(
        &home,
        &anvil,
        endpoint.endpoint(),
        &format!("embedded_dir = {:?}", home.path().join("shared")),
    );
    let explorer = ["--set", "chain.explorer_url=https://explorer.example/"];
    let start = |it: &Trustee| it.start_with(env!("CARGO_BIN_EXE_quorate"), &explorer);
    let _nodes: Vec<_> = cluster.trustees[..3].iter().map(start).collect();
    let alice = &cluster.trustees[0];
    alice.until_ready();

    // No context names an endpoint, so the node simulates. This token returns 32 zeros.
    anvil.set_code(
        TOKEN.parse().expect("an address"),
        &[0x60, 0x20, 0x5f, 0xf3],
    );
    let args = format!("{PAYEE}, 25e6");
    let transfer = [
        "vote",
        "a",
        "--node",
        "alice",
        "--json",
        "--call",
        TOKEN,
        "--function",
        "transfer(address to, uint256 amount)",
        "--args",
        &args,
    ];
    assert_eq!(
        home.run(&transfer).expect(2).error()["reason"],
        "ANSWERS_FALSE"
    );
    let lacks = Complaint {
        status: 200,
        code: -32601,
        message: "no calls today",
    };
    endpoint.set(|it| it.refuses = [("eth_call", lacks)].into());
    for more in [&[][..], &["--rpc-url", "http://127.0.0.1:1"]] {
        let error = home.run(&[&transfer[..], more].concat()).expect(3).error();
        assert_eq!(error["reason"], "NOT_SIMULATED", "{error}");
    }
    home.run(&["status", "a", "--node", "alice"]).expect(4);
    endpoint.set(|it| it.refuses.clear());

    endpoint.set(|it| it.sendings = Sending::Refuse(WORDS.into()));
    home.vote(&[
        "vote",
        "rent",
        "--call",
        PAYEE,
        "--amount",
        "1gwei",
        "--node",
        "alice,bob,carol",
    ]);
    until_status(&home, "alice", "rent", |it| {
        it["reason"].to_string().contains(WORDS)
    });
    until("/ready to say so", || {
        let ready = alice.get("/ready");
        (ready.contains("endpoint_refuses") && ready.contains(WORDS)).then_some(())
    });
    until("an alert", || {
        let info = run(&home, "info --node alice");
        let alerts = info["nodes"][0]["answer"]["alerts"].to_string();
        (alerts.contains("QuorateEndpointRefuses") && alerts.contains(WORDS)).then_some(())
    });
    for command in [
        &["doctor", "--node", "alice"][..],
        &["chain", "check", "--config", "alice/node.toml"],
    ] {
        let said = home.run(command).expect(1).stdout;
        assert!(said.contains(WORDS), "{said}");
    }
    let by_hand = run(&home, "certificate rent --transaction --node alice");
    assert_eq!(by_hand["transaction"]["gas_measured"], json!(true));

    endpoint.set(|it| it.sendings = Sending::Take);
    let paid = until_status(&home, "alice", "rent", |it| it["state"] == "CONFIRMED");
    let hash = format!(
        "0x{}",
        paid["submission"]["chain_tx_hash"]
            .as_str()
            .expect("a hash")
    );
    assert_eq!(
        anvil.ask("eth_getTransactionReceipt", json!([hash]))["status"],
        "0x1"
    );
    let said = home
        .run(&["status", "rent", "--node", "alice"])
        .expect(0)
        .stdout;
    assert!(
        said.contains(&format!("https://explorer.example/tx/{hash}")),
        "{said}"
    );
    alice.until_ready();
    assert!(
        alice
            .get("/metrics")
            .contains("quorate_chain_requests_total{method=\"eth_sendRawTransaction\"}")
    );
}

#[test]
fn rules_init_refuses_a_network_by_name_and_takes_a_private_ca() {
    let home = Home::new();
    run(
        &home,
        "certs request --cluster bridge --chain ethereum --node-id alice --dir alice",
    );
    let init = [
        "rules",
        "init",
        "--cluster",
        "bridge",
        "--threshold",
        "1",
        "--members",
        "alice",
        "-o",
        "genesis.rules",
    ];
    let refused = home
        .run(&[&init[..], &["--chain-id", "324", "--endpoint", "none"]].concat())
        .expect(1);
    assert!(
        refused
            .stderr
            .contains("ZKsync Era (chain 324) is not supported"),
        "{}",
        refused.stderr
    );
    let ca = [
        "--chain-id",
        "1",
        "--endpoint",
        "https://127.0.0.1:1",
        "--rpc-ca-path",
        "missing.crt",
    ];
    let refused = home.run(&[&init[..], &ca].concat());
    assert!(
        refused.code != 0 && refused.stderr.contains("missing.crt"),
        "{}",
        refused.stderr
    );
    assert!(!home.path().join("genesis.rules").exists());
}

#[test]
fn commands_that_simulate_name_a_bad_endpoint_or_ca_before_they_ask_anybody() {
    let home = Home::new();
    let dry_run = [
        "dry-run",
        "http://geth.example",
        "gas.json",
        "--password-file",
        "gas.pass",
        "--rpc-ca-path",
        "ca.crt",
        "--dir",
        "run",
    ];
    let refused = home.run(&dry_run).expect(2);
    assert!(
        refused.stderr.contains("http+insecure://"),
        "{}",
        refused.stderr
    );
    let url = "https://127.0.0.1:1";
    for refused in [
        home.run(&[
            "certificate",
            "a",
            "--transaction",
            "--rpc-url",
            url,
            "--rpc-ca-path",
            "missing.crt",
        ]),
        home.run(&[
            "verify",
            "a.proof",
            "--transaction",
            "--rpc-url",
            url,
            "--rpc-ca-path",
            "missing.crt",
        ]),
        home.run(&[
            "vote",
            "a",
            "--call",
            PAYEE,
            "--amount",
            "1wei",
            "--rpc-url",
            url,
            "--rpc-ca-path",
            "missing.crt",
        ]),
    ] {
        let said = refused.expect(2).stderr;
        assert!(said.contains("missing.crt"), "{said}");
    }
}
