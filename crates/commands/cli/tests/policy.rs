//! Tests a trustee's policy and its pause with the commands that users run.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use quorate_crypto::file;
use serde_json::{Value, json};

use crate::common::chain::Chain;
use crate::common::{Dev, Home, Running, metrics, run, signal, until, until_status};
use crate::requests::until_requests_work;

pub(crate) const ACME: &str = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
const LOOKALIKE: &str = "0x70990000000000000000000000000000000079c8";

const POLICY: &str = r#"
limit = [{ name = "daily", amount = "0.025 ETH", window = "24h" }]
rule = [
  { name = "small", payees = ["acme"], up_to = "0.01 ETH", result = "approve" },
  { name = "others", payees = ["globex"], up_to = "0.01 ETH", result = "hold", approvers = ["ann"] },
]"#;

/// The data directory of a dev cluster's first node.
pub(crate) fn data_dir(dev: &Dev) -> PathBuf {
    Path::new(dev.node(1)["config"].as_str().expect("a path")).with_file_name("data")
}

/// Waits until the state of a node's policy meets a condition.
#[track_caller]
pub(crate) fn until_policy(home: &Home, node: &str, is_so: impl Fn(&Value) -> bool) -> Value {
    until("the state of the policy", || {
        let told = home.run(&["policy", "explain", "--node", node, "--json"]);
        (told.code == 0)
            .then(|| told.json()["policy"].take())
            .filter(&is_so)
    })
}

/// Writes the first node's policy, and waits until it is in force.
pub(crate) fn install(home: &Home, dev: &Dev, text: &str) -> String {
    let path = data_dir(dev).join("policy.toml").display().to_string();
    std::fs::write(&path, text).expect("a file");
    let checked = home
        .run(&["policy", "check", &path, "--json"])
        .expect(0)
        .json();
    until_policy(home, "node1", |it| {
        it["fingerprint"] == checked["fingerprint"] && it["error"] == ""
    });
    path
}

pub(crate) fn alone(home: &Home, more: &[&str]) -> Dev {
    let dev = Dev::start(
        home,
        &[&["--nodes", "1", "--threshold", "1"], more].concat(),
    );
    until_requests_work(home, &["node1"]);
    dev
}

pub(crate) fn request(home: &Home, id: &str, payee: &str, amount: &str) -> String {
    home.vote(&[
        "request",
        id,
        "--pay",
        payee,
        "--amount",
        amount,
        "--memo",
        "0.01 ETH to acme",
        "--yes",
    ])
    .stdout
}

#[track_caller]
pub(crate) fn until_request(home: &Home, id: &str, status: &str) -> Value {
    until_status(home, "node1", id, |it| {
        it["requests"][0]["status"] == status
    })["requests"][0]
        .take()
}

#[track_caller]
pub(crate) fn until_audit_has(home: &Home, condition: &str) {
    let audit = rusqlite::Connection::open(home.path().join("cluster/shared/audit.db"))
        .expect("the record");
    let sql = format!("SELECT 1 FROM policy_results WHERE {condition}");
    until(condition, || audit.query_row(&sql, [], |_| Ok(())).ok());
}

#[test]
#[ignore = "needs anvil"]
fn a_policy_approves_holds_refuses_and_limits_payments() {
    let home = &Home::new();
    let dev = alone(home, &["--chain", "anvil"]);
    let (path, chain) = (install(home, &dev, POLICY), Chain::of(&dev));
    let before = chain.balance(ACME);

    // The memo describes an allowed payment, but the bytes pay a look-alike.
    let review = request(home, "theft", LOOKALIKE, "0.01 ETH");
    assert!(
        review.contains("begins and ends like") && review.contains("no rule of the policy"),
        "{review}"
    );
    until_request(home, "theft", "DECLINED");
    let refused = home
        .run(&["approve", "theft", "--yes", "--json"])
        .expect(1)
        .json();
    assert_eq!(refused["skipped"][0]["reason"], "POLICY_REFUSED");
    let vote = home.run(&[
        "vote",
        "direct",
        "--call",
        ACME,
        "--amount",
        "0.01ether",
        "--yes",
        "--json",
    ]);
    assert_eq!(vote.error()["reason"], "POLICY_REFUSED");
    until_audit_has(
        home,
        "tx_id = 'direct' AND result = 'refuse' AND rule = 'daily' AND client = 'client'",
    );
    assert!(request(home, "most", "acme", "900 ETH").contains("% of the account's"));
    let counted = metrics(&dev.node(1));
    assert_eq!(
        counted[r#"quorate_policy_results_total{occasion="vote",result="refuse"}"#],
        1.0
    );
    assert_eq!(
        counted[r#"quorate_payment_signals_total{signal="LOOKALIKE_PAYEE"}"#],
        1.0
    );
    assert_eq!(
        counted[r#"quorate_alerts_total{alert="payment_anomaly"}"#],
        1.0
    );

    request(home, "held", "globex", "0.001 ETH");
    let held = run(home, "approve held --yes");
    assert_eq!(
        [&held["answered"], &held["held"][0]["tx_id"]],
        [&json!(0), &json!("held")]
    );
    run(
        home,
        "certs issue --name ann --role approver --node-id node1 --dir cluster/node1",
    );
    let ann = "--cert cluster/node1/ann.crt --key cluster/node1/ann.key";
    assert_eq!(
        run(home, &format!("approve held --yes {ann}"))["answered"],
        1
    );
    for id in ["drain-1", "drain-2", "drain-3"] {
        request(home, id, "acme", "0.01 ETH");
    }
    until_request(home, "drain-2", "CONFIRMED");
    assert_eq!(
        until_request(home, "drain-3", "RELEASED")["policy"]["result"],
        "wait"
    );
    until_audit_has(
        home,
        "tx_id = 'drain-3' AND result = 'wait' AND rule = 'daily'",
    );
    let limit =
        &until_policy(home, "node1", |it| it["limits"][0]["pending"] == "0.01")["limits"][0];
    assert_eq!([&limit["paid"], &limit["left"]], ["0.021", "0"]);
    assert_eq!(
        (chain.balance(ACME) - before, chain.balance(LOOKALIKE)),
        (2 * 10_u128.pow(16), 0)
    );

    let told = home.run(&[
        "policy", "explain", "--pay", "globex", "--amount", "0.01 ETH", "--client", "ann", "--json",
    ]);
    let told = &told.expect(0).json()["values"][0];
    assert_eq!(
        [
            &told["payment"]["policy"]["rule"],
            &told["direct_vote"]["result"]
        ],
        ["others", "refuse"]
    );
    assert!(
        told["skipped"][0].to_string().contains("other payees"),
        "{told}"
    );

    std::fs::write(
        home.path().join("draft.toml"),
        POLICY.replace("0.025", "0.015"),
    )
    .expect("a file");
    let book = path.replace("policy.toml", "address-book.toml");
    home.run(&["policy", "check", "draft.toml", "--address-book", &book])
        .expect(0);
    let replay = home.run(&[
        "policy",
        "replay",
        "draft.toml",
        "--address-book",
        &book,
        "--days",
        "1",
        "--client",
        "ann",
        "--json",
    ]);
    let replay = replay.expect(0).json();
    assert_eq!(replay["payments"], 3);
    assert!(
        replay["results"].to_string().contains(r#""result":"wait""#),
        "{replay}"
    );

    // A higher limit takes effect without a restart, and remembers what was paid.
    install(home, &dev, &POLICY.replace("0.025", "0.04"));
    until_request(home, "drain-3", "CONFIRMED");
    until_policy(home, "node1", |it| it["limits"][0]["left"] == "0.009");
}

#[test]
fn a_broken_or_missing_file_and_a_pause_survive_kill_9() {
    let home = &Home::new();
    let dev = alone(home, &["--processes"]);
    let refusal = |id: &str, value: &str| {
        let vote =
            || Some(home.run(&["vote", id, "--value", value, "--json"])).filter(|it| it.code != 3);
        until("an answer", vote).error()["reason"].take()
    };
    let doctor_says = |words: &str| {
        until(words, || {
            home.run(&["doctor", "--json"])
                .stdout
                .contains(words)
                .then_some(())
        })
    };
    let rule = "[[rule]]\nname = 'prices'\nkind = 'number'\nup_to = 10\nresult = 'allow'\n";
    install(home, &dev, &format!("mode = 'report'\n{rule}"));
    home.vote(&["vote", "reported", "--value", "11"]);
    until_audit_has(
        home,
        "tx_id = 'reported' AND result = 'refuse' AND mode = 'report'",
    );

    let path = install(home, &dev, rule);
    assert!(
        home.run(&["policy", "explain", "--value", "10"])
            .stdout
            .contains("allows this value")
    );
    assert!(
        home.run(&["policy", "explain", "--data", "0a"])
            .stdout
            .contains("another kind of value")
    );
    home.run(&["policy", "init", &path]).expect(2);
    std::fs::write(&path, rule.replace("up_to", "upto")).expect("a file");
    let mistake = home.run(&["policy", "check", &path]).expect(2).stderr;
    assert!(
        mistake.contains("policy.toml, line 4: unknown field `upto`"),
        "{mistake}"
    );
    doctor_says("the previous policy stays in force");
    home.vote(&["vote", "a", "--value", "10"]);
    assert_eq!(refusal("b", "11"), "POLICY_REFUSED");

    let reason = format!("a stolen\nlaptop{}", "é".repeat(200));
    let paused = home.run(&["pause", "--reason", &reason]);
    let said = paused.expect(0).stdout;
    assert!(said.contains("when 1 of its 1 trustees"), "{said}");
    std::fs::remove_file(&path).expect("a file");
    signal(dev.pid(1), "KILL");
    let state = until_policy(home, "node1", |it| it["mode"] == "UNUSABLE");
    assert_eq!(
        state["paused"]["reason"],
        format!("a stolen laptop{}", "é".repeat(120))
    );
    assert_eq!(refusal("b", "1"), "PAUSED");
    let doctor_sees_pause = || {
        let report = home.run(&["doctor", "--json"]).stdout;
        report.contains("has paused this trustee")
    };
    assert!(doctor_sees_pause());
    home.run(&["resume", "--all"]).expect(0);
    assert!(!doctor_sees_pause());
    let node = dev.node(1);
    let config = node["config"].as_str().expect("a path");
    let marked = home.run(&["pause", "--config", config, "--offline"]);
    assert!(
        marked
            .expect(0)
            .stdout
            .contains("is running, and is paused")
    );
    assert!(doctor_sees_pause());
    home.run(&["resume", "--all"]).expect(0);
    assert_eq!(refusal("b", "1"), "POLICY_UNUSABLE");
    install(home, &dev, rule);
    home.vote(&["vote", "b", "--value", "1", "--wait", "confirmed"]);
}

#[test]
#[ignore = "needs anvil"]
fn the_example_callback_approves_only_its_own_invoices() {
    let home = &Home::new();
    let dev = alone(home, &["--chain", "anvil"]);
    let secret = data_dir(&dev).join("secret");
    file::write_new(
        &secret,
        b"whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw\n",
        file::SECRET,
    )
    .expect("a file");
    let invoices = |more: &str| {
        let rows = format!(
            "id,payee,amount,asset\ngood,acme,0.5,ETH\ndear,acme,0.5,ETH\nodd,acme,0.5,ETH\n{more}"
        );
        file::write_atomic(
            &home.path().join("invoices.csv"),
            rows.as_bytes(),
            file::PUBLIC,
        )
        .expect("a file");
    };
    invoices("");
    let mut service = home.command_of(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../examples/callback/service.py"
    ));
    service
        .args(["--port", "0", "--invoices", "invoices.csv", "--secret"])
        .arg(&secret);
    let mut service = Running(
        service
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()
            .expect("Python"),
    );
    let url = BufReader::new(service.0.stdout.take().expect("a pipe"))
        .lines()
        .next()
        .expect("a line")
        .expect("text");
    let rule = "[[rule]]\nname = 'invoices'\nclients = ['callback:erp']\nresult = 'allow'";
    install(
        home,
        &dev,
        &format!("[callback.erp]\nurl = '{url}'\nsecret_path = 'secret'\n{rule}"),
    );
    for (id, payee, amount) in [
        ("dear", "acme", "5 ETH"),
        ("odd", LOOKALIKE, "0.5 ETH"),
        ("late", "acme", "1 ETH"),
        ("good", "acme", "0.5 ETH"),
    ] {
        request(home, id, payee, amount);
    }
    until_request(home, "good", "CONFIRMED");
    let declined = until_request(home, "dear", "DECLINED");
    assert_eq!(
        declined["request"]["declines"][0]["reason"],
        "The payment differs from our invoice"
    );
    until_audit_has(
        home,
        "tx_id = 'odd' AND result = 'hold' AND client = 'callback:erp'",
    );
    until_audit_has(home, "tx_id = 'late' AND result = 'later'");
    invoices("late,acme,1,ETH\n");
    until_request(home, "late", "CONFIRMED");
    let held = until_request(home, "odd", "OPEN")["policy"]["message"].to_string();
    assert!(held.contains("leave it to a person: "), "{held}");
}
