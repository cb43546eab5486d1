//! Tests one watcher with wrong settings, awkward deposits and endpoints that lack data.

use std::sync::{Arc, Mutex};

use quorate_crypto::file;
use quorate_ethereum_rules::{Amount, Call, ChainAddress};
use quorate_protocol::TxId;
use quorate_testkit::servers::Anvil;
use serde_json::{Value, json};
use tokio::runtime::Runtime;

use super::bridge::{AMOUNT, POLICY, VAULT, deposit, id, payee, source};
use crate::common::chain::Chain;
use crate::common::{Dev, Home, run, until, until_status};
use crate::policy::{alone, data_dir, install, until_policy};

/// Gets an endpoint's number, the method and its first parameter, and may replace the result.
type Flaw = Arc<dyn Fn(usize, &str, &Value) -> Option<Value> + Send + Sync>;

/// One trustee with three endpoints, of which two must agree.
struct Bridge {
    dev: Dev,
    home: Home,
    _endpoints: Runtime,
    source: Arc<Anvil>,
    flaw: Arc<Mutex<Option<Flaw>>>,
}

impl Bridge {
    fn start() -> Self {
        let (home, source) = (Home::new(), Arc::new(source(&[])));
        let (runtime, flaw) = (
            Runtime::new().expect("a runtime"),
            Arc::new(Mutex::new(None::<Flaw>)),
        );
        let urls = [0, 1, 2].map(|number| {
            let (source, flaw) = (source.clone(), flaw.clone());
            let router = axum::Router::new().fallback(async move |body: String| {
                let question: Value = body.parse().expect("JSON");
                let (method, params) = (
                    question["method"].as_str().expect("a method"),
                    &question["params"],
                );
                let flaw = flaw.lock().expect("a lock").clone();
                tokio::task::block_in_place(|| {
                    let result = flaw.and_then(|flaw| flaw(number, method, &params[0]));
                    let result = result.unwrap_or_else(|| source.ask(method, params.clone()));
                    json!({ "result": result }).to_string()
                })
            });
            let listener = runtime
                .block_on(tokio::net::TcpListener::bind("127.0.0.1:0"))
                .expect("a port");
            let url = format!("http://{}\n", listener.local_addr().expect("an address"));
            runtime.spawn(axum::serve(listener, router).into_future());
            url
        });
        let dev = alone(&home, &["--chain", "anvil"]);
        for (name, text) in [
            ("source-endpoints", urls.concat()),
            ("direct", source.endpoint()),
        ] {
            file::write_new(&data_dir(&dev).join(name), text.as_bytes(), file::SECRET)
                .expect("a file");
        }
        Self {
            dev,
            home,
            _endpoints: runtime,
            source,
            flaw,
        }
    }

    fn set(&self, flaw: impl Fn(usize, &str, &Value) -> Option<Value> + Send + Sync + 'static) {
        *self.flaw.lock().expect("a lock") = Some(Arc::new(flaw));
    }

    /// Starts the watcher anew, with one change to the example's policy.
    fn watch(&self, old: &str, new: &str) {
        install(&self.home, &self.dev, &POLICY.replacen(old, new, 1));
    }

    fn deposit(&self, to: u16, wei: u128) -> String {
        let hash = deposit(&self.source, to, wei);
        self.source.mine(3);
        hash
    }

    #[track_caller]
    fn until_paid(&self, id: &str) {
        until_status(&self.home, "node1", id, |it| {
            matches!(
                it["requests"][0]["status"].as_str(),
                Some("SUBMITTED" | "CONFIRMED")
            )
        });
    }

    /// Waits until all blocks are read, and the trouble has these words or is empty like them.
    #[track_caller]
    fn until_read(&self, words: &str) {
        let last = self.source.height("finalized");
        until_policy(&self.home, "node1", |it| {
            let trouble = it["programs"][0]["trouble"].as_str().unwrap_or("");
            it["programs"][0]["block"] == last
                && trouble.contains(words)
                && trouble.is_empty() == words.is_empty()
        });
    }

    fn unpaid(&self, flags: &str) -> Value {
        run(
            &self.home,
            &format!(
                "policy unpaid {}/policy.toml {flags}",
                data_dir(&self.dev).display()
            ),
        )
    }

    /// Whether `doctor` reports these words, from the node's `/ready` or from its configuration.
    fn doctor_says(&self, check: &str, words: &str) -> bool {
        let (node, mut line) = (self.dev.node(1), vec!["doctor", "--json"]);
        if check == "watcher" {
            line.extend(["--config", node["config"].as_str().expect("a path")]);
        }
        let report = self.home.run(&line).json();
        let mut findings = report["findings"].as_array().expect("findings").iter();
        findings.any(|it| {
            it["check"] == check && it["level"] != "good" && it["found"].to_string().contains(words)
        })
    }
}

#[test]
#[ignore = "needs anvil"]
fn a_watcher_that_cannot_see_a_deposit_says_why() {
    let bridge = Bridge::start();
    let hash = bridge.deposit(1, AMOUNT);
    let only = format!("agree = 2\nonly.to = '{}'", payee(2));
    for (old, new, words) in [
        ("b71d", "1234", "has no code on chain 900"),
        ("uint256", "uint128", "Deposit(address,uint128)"),
        ("indexed to", "to", "has 1 indexed parameters"),
        ("indexed to, uint256", "to, uint256 indexed", "can be paid"),
        ("= 900", "= 901", "serves chain 900, not 901"),
        (
            "from_block = 1",
            "from_block = 7000",
            "`from_block` is 7000",
        ),
        ("agree = 2", &only, "do not match: 1"),
    ] {
        bridge.watch(old, new);
        assert!(bridge.doctor_says("watcher", words), "{words}");
        until(words, || bridge.doctor_says("ready", words).then_some(()));
    }
    assert!(
        bridge.unpaid("")["warnings"][0]
            .to_string()
            .contains("`only`")
    );

    // A cursor of an earlier version has passed the deposit, and the list says how to get it paid.
    let block = bridge
        .source
        .ask("eth_getBlockByNumber", json!(["finalized", false]));
    let vault: ChainAddress = VAULT.parse().expect("an address");
    let cursor = json!({
        "selection": format!("900 {vault} Deposit(address,uint256)/2 from 1"),
        "block": { "number": block["number"], "hash": block["hash"] },
    });
    std::fs::write(
        data_dir(&bridge.dev).join("watcher-old.cursor"),
        cursor.to_string(),
    )
    .expect("a file");
    install(
        &bridge.home,
        &bridge.dev,
        &POLICY.replace("deposits", "old").replace("clients =", "#"),
    );
    bridge.until_read("");
    let found = &bridge.unpaid("--watcher old --from-block 4 --to-block 4")["unpaid"][0];
    assert_eq!(
        json!([
            found["tx_id"],
            found["transaction_hash"],
            found["block"],
            found["status"]
        ]),
        json!([id(&hash), hash, 4, "NOT_REQUESTED"])
    );
    assert_eq!(bridge.unpaid("--to-block 3")["deposits"], 0);
    bridge.set(|of, method, _| {
        (of == 0 && method == "eth_getTransactionReceipt").then_some(Value::Null)
    });
    let command = found["advice"]
        .as_str()
        .and_then(|it| it.split('`').nth(1))
        .expect("a command");
    bridge.home.vote(
        &command
            .split(' ')
            .skip(1)
            .chain(["--yes"])
            .collect::<Vec<_>>(),
    );
    bridge.until_paid(&id(&hash));
    assert!(!bridge.doctor_says("watcher", ""));
    until("no warning", || {
        (!bridge.doctor_says("ready", "watcher")).then_some(())
    });

    // A failed payment stays in the list until its repetition is paid.
    let chain = Chain::of(&bridge.dev);
    let set_code =
        |code: &str| chain.ask::<Value>("anvil_setCode", json!([payee(3).to_lower(), code]));
    set_code("0x5f5ffd");
    let failed = id(&bridge.deposit(3, AMOUNT));
    let status = || {
        bridge.unpaid("")["unpaid"]
            .get(0)
            .map_or(Value::Null, |it| it["status"].clone())
    };
    until("the reason", || {
        bridge
            .doctor_says("ready", "once the simulation succeeds")
            .then_some(())
    });
    assert_eq!(status(), "WAITING");
    set_code(&format!("0x{}", hex::encode(super::FAILS_UNFORESEEN)));
    until("the failure", || (status() == "FAILED").then_some(()));
    set_code("0x");
    let call = Call {
        to: payee(3),
        amount: Amount(AMOUNT),
        data: Vec::new(),
        again: TxId::new(&failed).ok(),
    };
    let (again, data) = (format!("{failed}.2"), hex::encode(call.to_value()));
    bridge
        .home
        .vote(&["request", &again, "--data", &data, "--yes"]);
    assert_eq!(status(), "WAITING");
    bridge.home.vote(&["approve", &again, "--yes"]);
    until("the repetition", || status().is_null().then_some(()));

    // One endpoint's logs lack the newer of two deposits, which the watcher reads together.
    bridge.set(|_, _, _| Some(Value::Null));
    let older = bridge.deposit(4, AMOUNT);
    let newer = bridge.deposit(5, AMOUNT);
    let source = bridge.source.clone();
    bridge.set(move |of, method, filter| {
        (of == 0 && method == "eth_getLogs").then(|| {
            let logs = source.ask(method, json!([filter]));
            let logs = logs.as_array().expect("logs").iter();
            logs.filter(|log| log["transactionHash"] != newer)
                .cloned()
                .collect()
        })
    });
    bridge.until_paid(&id(&older));
    until("the dispute", || {
        bridge
            .doctor_says("ready", "disagree about the events")
            .then_some(())
    });

    // All endpoints have pruned their logs without saying so.
    bridge.set(|_, _, _| None);
    assert_eq!(bridge.unpaid("")["warnings"], json!([]));
    bridge.set(|_, method, _| (method == "eth_getLogs").then(|| json!([])));
    assert!(
        bridge.unpaid("")["warnings"]
            .to_string()
            .contains("may be incomplete")
    );

    bridge.set(|of, method, _| (of == 0 && method == "eth_chainId").then(|| json!("0x5")));
    assert!(bridge.doctor_says("watcher", "serves chain 5"));
}

#[test]
#[ignore = "needs anvil"]
fn no_deposit_is_lost_or_holds_up_later_ones() {
    let bridge = Bridge::start();
    bridge.watch("", "");

    // One endpoint has no receipts at all, and none has the receipt of the first deposit.
    let stuck = deposit(&bridge.source, 1, AMOUNT);
    let hash = stuck.clone();
    bridge.set(move |of, method, first| {
        let lacks = of == 0 || *first == hash || method == "eth_getBlockReceipts";
        (method.contains("Receipt") && lacks).then_some(Value::Null)
    });
    bridge.source.mine(1);
    bridge.deposit(9, 0);
    bridge.until_paid(&id(&bridge.deposit(2, AMOUNT)));
    bridge.until_read(&format!("set aside transaction {stuck}"));
    let list = bridge.unpaid("--to-block 5");
    let statuses = list["unpaid"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|it| &it["status"]);
    assert_eq!(statuses.collect::<Vec<_>>(), ["UNREADABLE", "UNPAYABLE"]);

    // The logs are empty for a while.
    let lacks = |method: &str| method.contains("Receipt").then_some(Value::Null);
    bridge.set(move |_, method, _| lacks(method).or((method == "eth_getLogs").then(|| json!([]))));
    let hidden = bridge.deposit(3, AMOUNT);
    bridge.until_read("may hide new deposits");

    // A new start forgets neither, and the receipts of whole blocks are enough.
    bridge.set(|_, _, _| Some(Value::Null));
    bridge.watch("#", "##");
    bridge.until_read(&stuck);
    bridge.set(|_, method, _| (method == "eth_getTransactionReceipt").then_some(Value::Null));
    bridge.until_paid(&id(&stuck));
    bridge.until_paid(&id(&hidden));
    bridge.until_read("");

    // Without the cursor and without any receipt, nothing that is paid causes trouble.
    bridge.set(move |_, method, _| lacks(method));
    bridge.watch("from_block = 1", "from_block = 2");
    bridge.until_read("");

    // The endpoints cannot list the logs of one block.
    let crowded = bridge.source.height("latest") + 1;
    bridge.set(move |_, _, filter| {
        let end =
            |name| u64::from_str_radix(filter.get(name)?.as_str()?.strip_prefix("0x")?, 16).ok();
        let has_results = filter["topics"][0].as_str()?.starts_with("0xe1ff");
        (has_results && (end("fromBlock")?..=end("toBlock")?).contains(&crowded))
            .then_some(Value::Null)
    });
    bridge.until_paid(&id(&bridge.deposit(4, AMOUNT)));
    bridge.set(|_, _, _| None);

    // This code emits 24,000 empty events and then deposits, so its receipt has more than 8 MiB.
    bridge.watch("\"source-endpoints\"\nagree = 2", "'direct'\nagree = 1");
    let code = format!(
        "0x615dc05b5f5fa0600190038060035773{}6004525f5f60245f3461b71d5af100",
        hex::encode(payee(5).0)
    );
    let from = Anvil::wallet(0).address.to_lower();
    let large = bridge.source.ask(
        "eth_sendTransaction",
        json!([{"from": from, "data": code, "value": format!("{AMOUNT:#x}"), "gas": "0xb00000"}]),
    );
    bridge.source.mine(1);
    bridge.until_paid(&id(&bridge.deposit(6, AMOUNT)));
    bridge.until_paid(&format!(
        "evm:900:{}:24000",
        large.as_str().expect("a hash")
    ));
    bridge.until_read("");
    let chain = Chain::of(&bridge.dev);
    for number in 1..=6 {
        until("the money", || {
            (chain.balance(&payee(number).to_string()) > 0).then_some(())
        });
        assert_eq!(
            chain.balance(&payee(number).to_string()),
            AMOUNT,
            "payee {number}"
        );
    }
}

#[test]
fn the_list_of_unpaid_deposits_refuses_bad_input() {
    let home = Home::new();
    let listeners = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").expect("a port"));
    let urls = listeners
        .each_ref()
        .map(|it| format!("http://{}\n", it.local_addr().expect("an address")));
    file::write_new(
        &home.path().join("source-endpoints"),
        urls.concat().as_bytes(),
        file::SECRET,
    )
    .expect("a file");
    std::fs::write(home.path().join("policy.toml"), POLICY).expect("a file");
    for (flags, words) in [
        (
            &["--from-block", "2", "--to-block", "1"][..],
            "must not be after",
        ),
        (&["--watcher", "other"], "one of these: deposits"),
        (&["--address-book", "none.toml"], "does not exist"),
    ] {
        let refused = home.run(&[&["policy", "unpaid"], flags].concat()).expect(2);
        assert!(refused.stderr.contains(words), "{}", refused.stderr);
    }
}
