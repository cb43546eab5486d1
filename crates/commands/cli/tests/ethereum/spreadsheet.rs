//! Five trustees, each with its own keys, data, address book and copy of a spreadsheet, pay that
//! spreadsheet in ether and a token on geth. One row is tampered with, one is declined, and one node
//! is down for a while.

use std::time::Instant;

use quorate_ethereum_rules::ChainAddress;
use quorate_testkit::servers::{Fork, Geth};
use serde_json::{Value, json};

use crate::common::by_hand::{Cluster, PBFT};
use crate::common::test_chain::{ETHER, Ethereum};
use crate::common::{Home, run, until, until_status};
use crate::requests::until_requests_work;

const NAMES: [&str; 5] = ["alice", "bob", "carol", "dave", "erin"];
const TAMPERED: u128 = 2;
const DECLINED: u128 = 3;
const THIEF: ChainAddress = ChainAddress([0x66; 20]);

/// A token with `balanceOf` and `transfer`. It does not check the sender's balance, so the test can
/// fund the account with a transfer.
const TOKEN: &str = concat!(
    "5f3560e01c806370a0823114601b5763a9059cbb146026575f5ffd",
    "5b600435545f5260205ff3",
    "5b6024353354033355602435600435540160043555",
    "6024355f52600435337fddf252ad1be2c89b69c2b068fc378daa952ba7f163c4a11628f55a4df523b3ef60205fa3",
    "60015f5260205ff3",
);

fn payee(number: u128) -> ChainAddress {
    let mut address = ChainAddress([0xee; 20]);
    address.0[4..].copy_from_slice(&number.to_be_bytes());
    address
}

/// Even rows pay `number`.50 USDC, and odd rows pay `number` ten-thousandths of an ether.
fn sheet(rows: u128) -> String {
    let row = |number: u128| match number % 2 {
        0 => format!("inv-{number},payee{number},{number}.50,USDC,March\n"),
        _ => format!("inv-{number},payee{number},0.{number:04},ETH,March\n"),
    };
    "id,payee,amount,asset,memo\n".to_owned() + &(1..=rows).map(row).collect::<String>()
}

fn word(address: ChainAddress) -> String {
    format!("{:0>64}", hex::encode(address.0))
}

fn token_balance(geth: &Geth, token: ChainAddress, of: ChainAddress) -> u128 {
    let call = json!({ "to": token.to_lower(), "data": format!("0x70a08231{}", word(of)) });
    let answer = geth.ask("eth_call", json!([call, "latest"]));
    u128::from_str_radix(&answer.as_str().expect("a number")[2..], 16).expect("a number")
}

/// Approves a trustee's own copy, and returns the report.
fn approve(home: &Home, name: &str, code: i32) -> Value {
    let file = format!("{name}/march.csv");
    let line = [
        "approve", "--file", &file, "--yes", "--node", name, "--json",
    ];
    let done = until("the approvals", || {
        Some(home.run(&line)).filter(|it| it.code != 3)
    });
    done.expect(code).json()
}

/// Waits until the export has this many payments.
fn until_exported(home: &Home, name: &str, count: u128) -> Vec<Value> {
    until("the payments", || {
        let export = home.run(&["export", "--node", name, "--json"]);
        let payments = (export.code == 0).then(|| export.json()["payments"].take())?;
        payments
            .as_array()
            .filter(|it| it.len() as u128 == count)
            .cloned()
    })
}

fn pay_a_spreadsheet(rows: u128) {
    let (geth, home) = (&Geth::start(Fork::Amsterdam, 1), &Home::new());
    let cluster = Cluster::set_up(home, &Ethereum::Geth(geth), PBFT);
    let mut nodes = cluster.start();
    let token = geth.deploy(&hex::decode(TOKEN).expect("code"));
    let fund = format!(
        "a9059cbb{}{:064x}",
        word(cluster.account()),
        1_000_000_000_000_u64
    );
    geth.send(token, 0, &hex::decode(fund).expect("a call"));
    until_requests_work(home, &NAMES);

    let write = |path: &str, text: &str| std::fs::write(home.path().join(path), text).expect(path);
    let payees: String = (1..=rows)
        .map(|n| format!("payee{n} = \"{}\"\n", payee(n)))
        .collect();
    let book = format!("[payees]\n{payees}[tokens.USDC]\naddress = \"{token}\"\ndecimals = 6\n");
    for name in NAMES {
        let addresses = || run(home, &format!("addresses --node {name}"));
        write(addresses()["path"].as_str().expect("a path"), &book);
        until("the token's balance", || {
            (addresses()["assets"][1]["balance"].as_str()?.parse() == Ok(1e6)).then_some(())
        });
    }
    // Somebody has changed a payee in the requester's copy.
    let honest = sheet(rows);
    let tampered = honest.replace(&format!(",payee{TAMPERED},"), &format!(",{THIEF},"));
    write("alice/march.csv", &tampered);
    write("bob/march.csv", &honest.replace(',', ";").replace('.', ","));
    write("carol/march.csv", &sheet(rows / 2));
    write("erin/march.csv", &format!("\u{feff}March\n\n{honest}"));

    drop(nodes.pop());
    let began = Instant::now();
    let request = [
        "request",
        "--file",
        "alice/march.csv",
        "--yes",
        "--node",
        "alice",
    ];
    let requested = home.vote(&request).stdout;
    let declined = format!("inv-{DECLINED}");
    for name in ["bob", "carol", "dave"] {
        until_status(home, name, &format!("inv-{rows}"), |_| true);
        until_status(home, name, &declined, |_| true);
        home.vote(&[
            "decline",
            &declined,
            "--reason",
            "not delivered",
            "--node",
            name,
        ]);
    }
    assert_eq!(approve(home, "alice", 0)["answered"], json!(rows));
    for (name, rows) in [("bob", rows), ("carol", rows / 2)] {
        let report = approve(home, name, 1);
        assert_eq!(report["answered"], json!(rows - 2), "{report}");
        let skipped = [0, 1].map(|at| &report["skipped"][at]["reason"]);
        assert_eq!(skipped, ["DIFFERENT", "DECLINED"]);
    }
    until_exported(home, "dave", rows / 2 - 2);

    // The second half gets its third approval from the trustee whose node was down.
    nodes.push(cluster.trustees[4].start());
    until_exported(home, "erin", rows / 2 - 2);
    let report = approve(home, "erin", 1);
    assert_eq!(report["already_paid"], json!(rows / 2 - 2), "{report}");
    let difference = report["skipped"][0]["message"].as_str().expect("a text");
    assert!(difference.contains(&THIEF.to_string()), "{difference}");
    let exported = until_exported(home, "erin", rows - 2);
    let seconds = began.elapsed().as_secs();

    for number in 1..=rows {
        let expected = match number {
            TAMPERED | DECLINED => (0, 0),
            _ if number % 2 == 0 => (0, number * 1_000_000 + 500_000),
            _ => (number * ETHER / 10_000, 0),
        };
        let to = payee(number);
        let found = (geth.balance(to), token_balance(geth, token, to));
        assert_eq!(found, expected, "inv-{number}");
    }
    assert_eq!(token_balance(geth, token, THIEF), 0);
    for payment in &exported {
        let receipt = geth.ask(
            "eth_getTransactionReceipt",
            json!([payment["transaction_hash"]]),
        );
        assert_eq!(receipt["status"], "0x1", "{payment}");
        assert_ne!(payment["block_time_ms"], 0);
    }
    let one = payee(4).to_string();
    let csv = home.run(&[
        "export", "--payee", &one, "--asset", "usdc", "--node", "erin",
    ]);
    let csv = csv.expect(0).stdout;
    assert_eq!(csv.lines().count(), 2, "{csv}");
    assert!(
        csv.contains(&format!("inv-4,{one},payee4,USDC,{token},4.5")),
        "{csv}"
    );
    let status = until_status(home, "erin", &declined, |_| true);
    assert_eq!(status["requests"][0]["status"], "DECLINED");
    let reputation = run(home, "reputation --node erin").to_string();
    assert!(!reputation.contains(r#""banned":true"#), "{reputation}");

    // Importing the file again changes nothing, and an unclear amount is refused.
    let again = home.vote(&request).stdout;
    let (warnings, summary) = again.trim_end().rsplit_once('\n').expect("two parts");
    assert!(
        warnings.contains("bob has declined") && summary.starts_with("0 requested"),
        "{again}"
    );
    let single = |amount| {
        home.run(&[
            "request", "x", "--pay", "payee1", "--amount", amount, "--yes", "--node", "bob",
        ])
    };
    single("1,250 USDC").expect(2);
    single("0.0000001 USDC").expect(2);
    single("1,250.50 USDC").expect(0);
    println!(
        "{requested}{difference}\n{csv}{again}{} of {rows} rows were each paid once in {seconds} s",
        exported.len()
    );
}

#[test]
#[ignore = "make test-all"]
fn five_trustees_pay_only_the_rows_that_match_their_own_copies() {
    pay_a_spreadsheet(12);
}

#[test]
#[ignore = "make spreadsheet"]
fn two_hundred_rows() {
    pay_a_spreadsheet(200);
}
