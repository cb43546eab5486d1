//! Tests that the field names of `--json` output stay the same, because scripts rely on them. The
//! test runs every command and compares its fields with `json_fields.txt`. Removing or renaming a
//! field is a breaking change. To add new fields to the file, run the test with
//! `QUORATE_REWRITE=1`.
//!
//! Only the logs of earlier versions have the event `lease_changed`, so `ethereum/answers.rs` checks
//! its fields.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::Stdio;

use crate::common::chain::Chain;
use crate::common::trustee::CONFIG;
use crate::common::{Dev, Home, Running, until, until_streams};
use crate::ethereum::team::Team;
use quorate_testkit::servers::Postgres;
use serde_json::Value;

const LIST: &str = include_str!("json_fields.txt");

/// Commands that print no JSON of their own, and why.
const NONE: &[(&str, &str)] = &[
    ("run", "a node prints nothing but its log"),
    ("pbft start", "its prompt prints what is asked for there"),
    ("completions", "a script for a shell, whoever asks"),
    (
        "chain dismiss",
        "it needs an old address, so multisig/left_behind.rs checks its one field",
    ),
];

/// Fields under these hold names that are not ours, or what a seed has drawn: one stands
/// for all of them.
const MAPS: &[&str] = &["metadata", "faults"];

/// Every command's fields, as they are seen.
#[derive(Default)]
struct Seen(BTreeMap<String, BTreeSet<String>>);

impl Seen {
    /// Runs a command and notes what it prints: one document, or one for each line.
    #[track_caller]
    fn run(&mut self, home: &Home, command: &str, args: &[&str]) -> Value {
        self.ends(home, command, args, 0)
    }

    #[track_caller]
    fn ends(&mut self, home: &Home, command: &str, args: &[&str], code: i32) -> Value {
        let words: Vec<_> = command.split(' ').collect();
        let line = [&words[..], args, &["--json"]].concat();
        let run = match (command, code) {
            ("vote", 0) => home.vote(&line),
            _ => home.run(&line).expect(code),
        };
        self.note(command, &run.stdout)
    }

    /// Notes `info` once the warnings of a starting cluster have ended.
    fn info(&mut self, home: &Home) {
        let run = until("the warnings to end", || {
            let run = home.run(&["info", "--json"]).expect(0);
            run.json()["nodes"][0]["answer"]["warnings"][0]
                .is_null()
                .then_some(run)
        });
        self.note("info", &run.stdout);
    }

    /// Notes documents; gives the last one.
    #[track_caller]
    fn note(&mut self, command: &str, text: &str) -> Value {
        let fields = self.0.entry(command.to_owned()).or_default();
        let mut last = Value::Null;
        for document in serde_json::Deserializer::from_str(text).into_iter::<Value>() {
            last = document.unwrap_or_else(|e| panic!("{command}: {e}\n{text}"));
            paths("", &last, fields);
        }
        assert!(!last.is_null(), "{command} prints nothing: {text}");
        last
    }

    fn text(&self) -> String {
        let lines = self.0.iter().flat_map(|(command, fields)| {
            fields
                .iter()
                .map(move |field| format!("{command}: {field}\n"))
        });
        lines.collect()
    }
}

/// Every field's path; items of a list are `[]`.
fn paths(at: &str, value: &Value, fields: &mut BTreeSet<String>) {
    match value {
        Value::Object(map) => {
            for (name, value) in map {
                let path = match at {
                    "" => name.clone(),
                    at => format!("{at}.{name}"),
                };
                fields.insert(path.clone());
                if !MAPS.contains(&name.as_str()) {
                    paths(&path, value, fields);
                }
            }
        }
        Value::Array(items) => items
            .iter()
            .for_each(|item| paths(&format!("{at}[]"), item, fields)),
        _ => {}
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn fields_keep_their_names() {
    let home = Home::new();
    let mut seen = Seen::default();
    offline(&home, &mut seen);
    with_a_cluster(&home, &mut seen);
    guided_setup(&mut seen);
    with_operators(&mut seen);
    with_ethereum(&mut seen);
    with_solana(&mut seen);
    with_rules_and_pages(&mut seen);
    with_an_eviction(&mut seen);
    none_is_missing(&home, &seen);
    compare(&seen);
}

fn with_an_eviction(seen: &mut Seen) {
    let home = &Home::new();
    let _dev = Dev::start(home, &["--nodes", "2", "--threshold", "1"]);
    seen.run(home, "rules evict", &["node2", "--yes"]);
}

fn guided_setup(seen: &mut Seen) {
    let home = &Home::new();
    let mut step =
        |command, words: &str| seen.run(home, command, &Vec::from_iter(words.split(' ')));
    step(
        "setup invite",
        "--cluster solo --trustees me -t 1 --chain-id none",
    );
    step(
        "setup join",
        "solo.invitation --name me --address me:1 --dir own",
    );
    let finished = step("setup finish", "me.enrolment");
    let id = finished["cluster_id"].as_str().expect("an id");
    step(
        "setup accept",
        &format!("solo.cluster --dir own --cluster-id {id}"),
    );
    step(
        "setup configure",
        "--dir own --notify-url https://hooks.example.org/x",
    );
}

/// What needs no cluster.
fn offline(home: &Home, seen: &mut Seen) {
    seen.run(home, "version", &[]);
    seen.run(home, "benchmark", &["--iterations", "1"]);
    seen.run(home, "man", &["pages"]);
    seen.run(home, "certs init", &["--cluster", "solo"]);
    let names = ["--cluster", "solo", "--node-id", "alone"];
    seen.run(home, "certs request", &names);
    seen.run(home, "certs sign", &["--node-id", "alone"]);
    let person = ["--node-id", "alone", "--name", "app"];
    seen.run(home, "certs issue", &person);
    seen.run(home, "certs show", &["certs/alone.crt"]);
    let ca = ["certs/alone.crt", "--ca", "certs/ca.crt"];
    seen.run(home, "certs verify", &ca);
    seen.run(home, "certs renew", &["certs/alone.crt"]);
    seen.run(home, "certs revoke", &["certs/app.crt"]);
    seen.run(home, "certs crl", &["--node-id", "alone"]);
    seen.run(home, "keygen", &["-o", "vote.key"]);
    let wallet = ["--kind", "ethereum", "-o", "wallet.key"];
    seen.run(home, "keygen", &wallet);
    let init = [
        "--cluster",
        "solo",
        "--threshold",
        "1",
        "--members",
        "certs",
        "-o",
        "genesis.rules",
    ];
    let rules = seen.run(home, "rules init", &init);
    let cluster_id = rules["cluster_id"].as_str().expect("an id").to_owned();
    let config = "[node]\nnode_id = \"alone\"\n[keys]\nnode_key_path = \"certs/alone-node.key\"\n\
         [mtls]\nca_cert_path = \"certs/ca.crt\"\nclients_ca_path = \"certs/alone-clients-ca.crt\"\n\
         node_cert_path = \"certs/alone.crt\"\nnode_key_path = \"certs/alone.key\"\n\
         [consensus]\n";
    std::fs::write(home.path().join("node.toml"), config).expect("a file");
    let accept = [
        "genesis.rules",
        "--config",
        "node.toml",
        "--cluster-id",
        &cluster_id,
    ];
    seen.run(home, "rules accept", &accept);
    seen.run(home, "config check", &["--config", "node.toml"]);
    let context = [
        "prod",
        "--endpoint",
        "localhost:1",
        "--cacert",
        "certs/ca.crt",
        "--cert",
        "certs/app.crt",
        "--key",
        "certs/app.key",
    ];
    seen.run(home, "config set-context", &context);
    seen.run(home, "config use-context", &["prod"]);
    seen.run(home, "config current-context", &[]);
    seen.run(home, "config get-contexts", &[]);
    seen.run(home, "config delete-context", &["prod"]);
    seen.run(home, "demo", &["--scenario", "1"]);
    let sim = ["--seed", "1", "--schedules", "1", "--out", "sim"];
    seen.run(home, "sim", &sim);
    seen.run(home, "sim", &["--seed", "1", "--trace"]);
    let database = Postgres::shared().database();
    let url = database.url();
    seen.run(home, "audit migrate", &["--postgres-url", &url]);
    // Errors have the same fields, whichever command fails.
    let error = home.run(&["status", "tx", "--json"]).expect(2);
    seen.note("an error", &error.stderr);
}

fn with_a_cluster(home: &Home, seen: &mut Seen) {
    let dev = Dev::start(home, &["--json", "--seed", "fields"]);
    let cluster_id = dev.ready()["cluster_id"]
        .as_str()
        .expect("an id")
        .to_owned();
    let four = ["--node", "node1,node2,node3,node4", "--wait", "confirmed"];
    let vote = [&["tx_1", "--value", "42"][..], &four].concat();
    seen.run(home, "vote", &vote);
    let data = [&["tx_2", "--data", "cafe"][..], &four].concat();
    seen.run(home, "vote", &data);
    seen.run(home, "status", &["tx_1"]);
    seen.run(home, "status", &["tx_1", "--node", "node1,node2"]);
    seen.run(home, "watch", &["tx_1", "--until-final"]);
    seen.run(home, "trace", &["tx_1"]);
    seen.run(home, "list", &[]);
    seen.run(home, "rules show", &[]);
    seen.run(home, "rules show", &["genesis.rules"]);
    until("the certificate", || {
        let run = home.run(&["certificate", "tx_1", "-o", "tx_1.proof"]);
        (run.code == 0).then_some(())
    });
    seen.run(home, "certificate", &["tx_1", "-o", "tx_1.proof"]);
    let verify = ["tx_1.proof", "--cluster-id", &cluster_id];
    seen.run(home, "verify", &verify);
    let config = ["--config", "cluster/node1/config.toml"];
    until("the record", || {
        let run = home.run(&[&["audit", "verify", "--json"][..], &config].concat());
        (run.expect(0).json()["transactions"] == 2).then_some(())
    });
    seen.run(home, "audit verify", &config);
    seen.run(home, "gc", &[&config[..], &["--dry-run"]].concat());
    let here = ["--data-dir", "cluster"];
    for act in [
        &["dev status"][..],
        &["dev stop", "node5"],
        &["dev start", "node5"],
        &["dev kill", "node5"],
        &["dev start", "node5"],
        &["dev pause", "node5"],
        &["dev resume", "node5"],
        &["dev partition", "node5"],
        &["dev delay", "node5", "1ms"],
        &["dev heal"],
    ] {
        seen.run(home, act[0], &[&act[1..], &here].concat());
    }
    // One that lies for evidence, and one that only lies.
    let lie = ["--test-type", "double-vote", "--node", "node5"];
    let told = seen.run(home, "test-byzantine", &[&lie[..], &here].concat());
    let tx_id = told["tx_id"].as_str().expect("an id").to_owned();
    until("the abort proof", || {
        let run = home.run(&["certificate", &tx_id, "-o", "aborted.proof"]);
        (run.code == 0).then_some(())
    });
    let evidence = [&*tx_id, "--evidence-dir", "lies"];
    let saved = seen.run(home, "certificate", &evidence);
    let file = saved["files"][0].as_str().expect("a file");
    seen.run(home, "verify", &[file, "--cluster-id", &cluster_id]);
    seen.run(home, "watch", &[&*tx_id, "--until-final"]);
    let lie = ["node5", "silent"];
    seen.run(home, "dev lie", &[&lie[..], &here].concat());
    assert_eq!(dev.terminate(), 0);
    let log = std::fs::read_to_string(home.path().join("dev.log")).expect("a log");
    let lines: Vec<_> = log.lines().filter(|line| line.starts_with('{')).collect();
    seen.note("dev", &lines.join("\n"));
    let reconcile = [&config[..], &["--dry-run"]].concat();
    seen.run(home, "reconcile", &reconcile);
}

/// What operators call.
fn with_operators(seen: &mut Seen) {
    let home = &Home::new();
    let dev = Dev::start(home, &["--nodes", "4", "--threshold", "3"]);
    // The doctor ends with 0 when nobody misses anybody.
    for node in ["node1", "node2", "node3", "node4"] {
        until_streams(home, node);
    }
    until("every node to be well", || {
        (home.run(&["doctor", "--all"]).code == 0).then_some(())
    });
    seen.info(home);
    seen.run(home, "status", &["--timeout", "30"]);
    seen.run(home, "peers", &[]);
    seen.run(home, "reputation", &[]);
    seen.run(home, "monitor", &["--count", "1"]);
    seen.run(home, "doctor", &["--all", "--verbose"]);
    seen.run(home, "send", &["node2", "hello"]);
    seen.run(home, "benchmark", &["--ballots", "1"]);
    let config = "cluster/node1/config.toml";
    seen.run(home, "backup", &["copy", "--config", config]);
    seen.run(home, "restore", &["copy", "--dry-run"]);
    seen.run(home, "log-level", &["error"]);
    seen.run(home, "ban", &["node3", "--all"]);
    until("the cluster's ban", || {
        let said = home.run(&["reputation", "node3", "--json"]).expect(0);
        (said.json()["trustees"][0]["banned"] == true).then_some(())
    });
    seen.run(home, "unban", &["node3", "--all"]);
    let lie = ["--test-type", "double-vote", "--node", "node4"];
    let here = ["--data-dir", "cluster"];
    seen.run(home, "test-byzantine", &[&lie[..], &here].concat());
    until("the violation", || {
        let found = home.run(&["violations", "--json"]).expect(0).stdout;
        found.contains("DOUBLE_VOTING").then_some(())
    });
    seen.run(home, "violations", &[]);
    seen.run(
        home,
        "cluster move",
        &["--to", "embedded", "--node", "node1"],
    );
    seen.run(home, "drain", &["--node", "node3"]);
    drop(dev);
    seen.run(home, "pbft keygen", &[]);
    seen.run(home, "pbft network", &["--nodes", "1", "--dir", "."]);
    home.run(&["pbft", "network", "stop", "--dir", "."])
        .expect(0);
    seen.run(home, "pbft bench", &["--rate", "10", "--seconds", "1"]);
}

/// What only a cluster has that pays on Ethereum.
fn with_ethereum(seen: &mut Seen) {
    let home = &Home::new();
    let args = [
        "--nodes",
        "1",
        "--threshold",
        "1",
        "--chain",
        "anvil",
        "--json",
    ];
    let dev = Dev::start(home, &args);
    let payee = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
    let pay = [
        "rent",
        "--call",
        payee,
        "--amount",
        "1gwei",
        "--wait",
        "confirmed",
    ];
    seen.run(home, "vote", &pay);
    seen.run(home, "status", &["rent"]);
    seen.run(home, "list", &[]);
    seen.run(home, "watch", &["rent", "--until-final"]);
    seen.run(
        home,
        "certificate",
        &["rent", "--transaction", "-o", "rent.proof"],
    );
    let cluster_id = dev.ready()["cluster_id"].clone();
    let pinned = ["--cluster-id", cluster_id.as_str().expect("an id")];
    let verify = [&["rent.proof", "--transaction"][..], &pinned].concat();
    seen.run(home, "verify", &verify);
    seen.info(home);
    let config = ["--config", "cluster/node1/config.toml"];
    seen.run(home, "chain check", &config);
    seen.run(home, "chain repair", &config);
    seen.run(home, "safe create", &config);
    let calls = [&config[..], &["--transaction"]].concat();
    seen.run(home, "safe create", &calls);
    let url = dev.ready()["chain"]["rpc_url"].clone();
    let wallet = seen.run(home, "keygen", &["--kind", "ethereum", "-o", "gas.key"]);
    let _: Value = Chain::of(&dev).ask(
        "anvil_setBalance",
        serde_json::json!([wallet["address"], "0xde0b6b3a7640000"]),
    );
    seen.run(
        home,
        "dry-run",
        &[
            url.as_str().expect("a URL"),
            "gas.key",
            "--chain-id",
            "31337",
        ],
    );
    with_requests(home, seen, payee);
    with_an_existing_safe(&dev, seen);
    // What is on the chain already cannot be given up.
    Chain::of(&dev).stand_still();
    let pay = [
        "late", "--call", payee, "--amount", "2gwei", "--wait", "decided",
    ];
    seen.run(home, "vote", &pay);
    seen.run(home, "give-up", &["late"]);
    seen.run(home, "policy init", &[]);
    seen.run(home, "policy check", &[]);
    seen.run(home, "policy replay", &[]);
    let bridge = include_str!("../../../../examples/bridge/policy.toml")
        .replace("= 900", "= 31337")
        .replace("agree = 2", "agree = 1")
        .replace("from_block = 1", "from_block = 0");
    std::fs::write(home.path().join("bridge.toml"), bridge).expect("a file");
    let (path, url) = (
        home.path().join("source-endpoints"),
        dev.ready()["chain"]["rpc_url"].take(),
    );
    let url = url.as_str().expect("a URL").as_bytes();
    quorate_crypto::file::write_new(&path, url, quorate_crypto::file::SECRET).expect("a file");
    seen.run(home, "policy unpaid", &["bridge.toml"]);
    seen.run(home, "policy continue", &["--dry-run"]);
    let apply = ["policy.toml", "--config", "cluster/node1/config.toml"];
    seen.run(home, "policy apply", &apply);
    crate::policy::until_policy(home, "node1", |it| it["limits"][0].is_object());
    seen.run(home, "pause", &[]);
    seen.run(home, "policy explain", &["bill"]);
    seen.run(home, "resume", &[]);
    with_a_recovery(home, seen, &dev, payee);
}

fn with_a_recovery(home: &Home, seen: &mut Seen, dev: &Dev, payee: &str) {
    let _: Value = Chain::of(dev).ask("anvil_setIntervalMining", serde_json::json!([1]));
    crate::common::until_status(home, "node1", "late", |it| it["state"] != "SUBMITTED");
    let mut step = |name, words: &str, code| {
        let words = format!("{words} --config cluster/node1/config.toml");
        seen.ends(home, name, &Vec::from_iter(words.split(' ')), code)
    };
    let not_a_token = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
    step(
        "chain recover plan",
        &format!("--to {payee} --token {not_a_token}"),
        0,
    );
    step("chain recover sign", "recovery.plan --yes", 0);
    step("chain recover send", "recovery.plan", 1);
}

fn with_requests(home: &Home, seen: &mut Seen, payee: &str) {
    crate::requests::until_requests_work(home, &["node1"]);
    let pay = ["bill", "--pay", payee, "--amount", "0.5 ETH", "--yes"];
    seen.run(home, "request", &pay);
    seen.run(home, "inbox", &[]);
    seen.run(home, "decline", &["bill"]);
    seen.run(home, "status", &["bill"]);
    seen.run(home, "withdraw", &["bill"]);
    home.vote(&[
        "request", "typo", "--pay", payee, "--amount", "5 ETH", "--yes",
    ]);
    seen.run(home, "cancel", &["typo"]);
    let file = format!("id,payee,amount,asset\nbill,{payee},0.5,ETH\nother,{payee},1,ETH\n");
    std::fs::write(home.path().join("bills.csv"), file).expect("a file");
    seen.ends(home, "approve", &["--file", "bills.csv", "--yes"], 1);
    until("the export", || {
        let export = home.run(&["export"]).stdout;
        export.contains("\nbill,").then_some(())
    });
    seen.run(home, "export", &[]);
    seen.run(home, "export", &["-o", "paid.csv"]);
    let statement = ["--statement", "--from", "2020-01-01", "-o", "all.csv"];
    seen.run(home, "export", &statement[..3]);
    seen.run(home, "export", &statement);
    seen.run(home, "addresses", &[]);
}

fn with_solana(seen: &mut Seen) {
    let home = &Home::new();
    let dev = Dev::start(home, &["--chain", "solana", "--nodes", "1"]);
    let config = dev.node(1)["config"].as_str().expect("a path").to_owned();
    seen.run(home, "chain create", &["--config", &config]);
}

fn with_rules_and_pages(seen: &mut Seen) {
    let home = &Home::new();
    let _dev = Dev::start(home, &["--nodes", "2", "--threshold", "1"]);
    let invited = seen.run(home, "people invite", &["ann", "--url", crate::people::URL]);
    let code = crate::people::register(home, &invited);
    seen.run(home, "people activate", &["ann", "--code", &code]);
    let added = seen.run(home, "people add-passkey", &["ann"]);
    let code = crate::people::register(home, &added);
    seen.run(home, "people remove-passkey", &["ann", "--code", &code]);
    seen.run(home, "people list", &[]);
    seen.run(home, "people sign-out", &["ann"]);
    seen.run(home, "people remove", &["ann"]);
    let proposed = seen.run(home, "rules propose", &["--threshold", "2"]);
    let digest = proposed["rules"]["digest"].as_str().expect("a digest");
    home.run(&["pause"]).expect(0);
    seen.run(home, "rules let-through", &[digest]);
    home.run(&["resume"]).expect(0);
    seen.run(home, "rules diff", &[]);
    seen.run(home, "rules vote", &["--wait", "confirmed"]);
    for threshold in ["2", "1"] {
        seen.run(home, "rules change", &["--threshold", threshold, "--yes"]);
    }
    seen.run(home, "rules export", &["-o", "cluster.rules"]);
    seen.run(home, "rules show", &["cluster.rules", "--history"]);
    // As Windows saves it.
    let config = "\u{feff}listen_addr = '127.0.0.1:0'\r\ncert_path = 'node1/node1.crt'\r\nkey_path = 'node1/node1.key'\r\n[callers]\r\n";
    std::fs::write(home.path().join("cluster/gateway.toml"), config).expect("a file");
    let ui = [
        "ui",
        "--port",
        "0",
        "--no-open",
        "--jaeger-url",
        "http://jaeger",
    ];
    let gateway = [
        "gateway",
        "--config",
        "cluster/gateway.toml",
        "--jaeger-url",
        "http://jaeger",
    ];
    for line in [&ui[..], &gateway] {
        let child = home
            .command()
            .args(line)
            .arg("--json")
            .stdout(Stdio::piped())
            .spawn();
        let mut server = Running(child.expect("it runs"));
        let first = BufReader::new(server.0.stdout.take().expect("a pipe"))
            .lines()
            .next();
        seen.note(line[0], &first.expect("a line").expect("text"));
    }
}

/// A command that is not run here could change its fields unseen.
fn with_an_existing_safe(dev: &Dev, seen: &mut Seen) {
    let url = dev.ready()["chain"]["rpc_url"]
        .as_str()
        .expect("a URL")
        .to_owned();
    let mut team = Team::with_safe(url, 31337, &["1.4.1"]);
    team.set_up(drop);
    let mut last = &team.trustees[0];
    for it in &team.trustees {
        if it.name != last.name {
            last.send("signed.json", it);
        }
        let args = [
            "--config",
            CONFIG,
            "--file",
            "signed.json",
            "--output",
            "out.json",
            "--from-block",
            "1",
            "--remove-modules-and-guards",
            "--yes",
        ];
        seen.run(&it.home, "safe adopt", &args);
        last = it;
    }
    let file = serde_json::from_str(&last.read("out.json")).expect("JSON");
    team.execute(&file).expect("the handover");
    let token = team.token.to_string();
    let warned = last.try_run(&format!(
        "safe leave --config {CONFIG} --owners {token} --threshold 1 --file left.json"
    ));
    assert!(warned.stderr.contains("is a contract"), "{}", warned.stderr);
    let args = ["--config", CONFIG, "--owners", &token, "-t", "1", "--yes"];
    seen.run(&last.home, "safe leave", &args);
}

fn none_is_missing(home: &Home, seen: &Seen) {
    let surface = home.run(&["surface"]).expect(0).json();
    let commands = surface["commands"].as_array().expect("commands");
    assert!(commands.len() > 40, "{}", commands.len());
    for command in commands {
        let name = command["command"].as_str().expect("a name");
        let Some(name) = name.strip_prefix("quorate ") else {
            continue;
        };
        let excused = NONE.iter().any(|(none, _)| *none == name);
        let known = excused || command["group"] == true || seen.0.contains_key(name);
        assert!(known, "`quorate {name} --json` is not run here: add it");
    }
}

fn compare(seen: &Seen) {
    let text = seen.text();
    if std::env::var_os("QUORATE_REWRITE").is_some() {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/json_fields.txt");
        std::fs::write(path, text).expect("the list is written");
        return;
    }
    let (listed, found): (BTreeSet<_>, BTreeSet<_>) =
        (LIST.lines().collect(), text.lines().collect());
    let gone: Vec<_> = listed.difference(&found).collect();
    let new: Vec<_> = found.difference(&listed).collect();
    assert!(
        gone.is_empty(),
        "scripts rely on these fields, and they are gone: {gone:#?}"
    );
    assert!(
        new.is_empty(),
        "these fields are not in json_fields.txt; if they are meant, run this test with \
         QUORATE_REWRITE=1: {new:#?}"
    );
}
