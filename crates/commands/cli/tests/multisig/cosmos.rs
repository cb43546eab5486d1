//! Tests what people see on Cosmos, and the attacks and traps of that chain.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use prost::encoding::{decode_varint, encode_varint};
use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::DevnetNode;
use quorate_testkit::servers::provider::{Provider, Reply};
use serde_json::json;

use super::{Club, People, fund, has, start, text};
use crate::common::statement::{ALL, Statement};
use crate::common::trustee::{CONFIG, Trustee, change_rules};
use crate::common::{Home, run, until};

const IBC: &str = "ibc/27394FB092D2ECCD56123C74F36E4C1F926001CEADA9CA97EA622B25F41E5EB2";
const FEE_COLLECTOR: &str = "cosmos17xpfvakm2amg962yls6f84z3kell8c5lserqta";

const POLICY: &str = r#"
limit = [{ name = "daily", amount = "5000 ATOM", window = "24h" }]
rule = [
    { name = "small", payees = ["acme", "exchange"], up_to = "1 ATOM", result = "approve" },
    { name = "tiny", up_to = "0.5 ATOM", result = "approve" },
    { name = "rest", result = "allow" },
]"#;

impl People<Devnet> {
    fn mistakes_are_refused_on_cosmos(&self) {
        let payee = self.chain.payee(1);
        for (flags, why) in [
            (
                "osmo1qypqxpq9qcrsszg2pvxq6rs0zqg3yyc5helwsw --amount 1ATOM",
                ["BAD_ADDRESS", "another chain"],
            ),
            (
                "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed --amount 1ATOM",
                ["BAD_ADDRESS", "Ethereum"],
            ),
            (
                &format!("{} --amount 1ATOM", &payee[..44]),
                ["BAD_ADDRESS", "checksum"],
            ),
            (
                &format!("{FEE_COLLECTOR} --amount 1ATOM"),
                ["UNPAYABLE_PAYEE", "module"],
            ),
            (
                "acme --amount 1uice",
                ["UNKNOWN_ASSET", "smallest unit of ICE"],
            ),
            ("acme --amount 1ICE", ["UNPAYABLE_TOKEN", "disabled"]),
            (
                "exchange --amount 1ATOM",
                ["CHAIN_MEMO_REQUIRED", "--chain-memo"],
            ),
            (
                "acme --amount 1ATOM --chain-memo Müller",
                ["BAD_CHAIN_MEMO", "ASCII"],
            ),
            (
                &format!("acme --amount 1ATOM --chain-memo {}", "m".repeat(257)),
                ["BAD_CHAIN_MEMO", "256"],
            ),
        ] {
            has(
                &self.says(&format!("request bad --pay {flags} --yes --json")),
                &why,
            );
        }
        has(
            &self.says(&format!(
                "vote bad --pay {} --amount 1ATOM --json",
                self.chain.payee(2)
            )),
            &["CHAIN_MEMO_REQUIRED"],
        );
    }

    fn a_vote_carries_its_memo(&self) {
        let payee = self.chain.payee(3);
        has(
            &self.says(&format!(
                "vote direct --pay {payee} --amount 1ATOM --chain-memo 4711 --yes"
            )),
            &["4711"],
        );
        has(
            &self.until_state("direct", "CONFIRMED").to_string(),
            &["4711"],
        );
    }

    fn a_spreadsheet_with_memos_is_paid(&self) {
        let rows = |memo| {
            format!(
                "id,payee,amount,asset,Chain Memo\na,exchange,12,ATOM,{memo}\nb,exchange,12,ATOM,\"<a&\"\"b\\>\"\nc,acme,0.5,USDC,\n"
            )
        };
        self.write("pay.csv", &rows("1.04E+15"));
        has(&self.says("request --file pay.csv --yes"), &["shortened"]);
        for changed in ["#N/A", "104729.0", "'0104729"] {
            self.write("pay.csv", &rows(changed));
            has(
                &self.says("request --file pay.csv --yes --json"),
                &["error", "may have changed"],
            );
        }
        self.write("pay.csv", &rows("0104729"));
        let review = self.says("request --file pay.csv --yes");
        has(&review, &["0104729", "3 requested"]);
        assert!(!review.contains("same payment"), "{review}");
        // The memo is part of what a trustee compares with its own copy.
        self.write("own.csv", &rows("104729"));
        self.says("approve --file own.csv --yes");
        self.until_state("c", "CONFIRMED");
        has(&self.says("inbox"), &["0104729"]);
        run(&self.home, "approve --file pay.csv --yes");
        let hash = self.until_state("a", "CONFIRMED")["submission"]["transaction_hash"].take();
        let found = self.chain.ask(
            "tx",
            json!({"hash": BASE64_STANDARD.encode(hex::decode(text(&hash)).expect("a hash"))}),
        );
        let raw = BASE64_STANDARD
            .decode(text(&found.expect("a transaction")["tx"]))
            .expect("Base64");
        has(&String::from_utf8_lossy(&raw), &["0104729"]);
        assert_eq!(
            self.chain.balance(&self.chain.payee(2)).ok(),
            Some(24_000_000)
        );
        assert_eq!(
            self.chain.coins(&self.chain.payee(1), IBC).ok(),
            Some(500_000)
        );
        for shown in [
            self.says("status a"),
            self.says("export"),
            self.ui.page("/payment?tx_id=a"),
        ] {
            has(&shown, &[text(&hash), "0104729"]);
        }
        has(&self.ui.page("/history"), &["0104729"]);
        has(&self.ui.page("/new"), &["chain_memo"]);
        has(&self.ui.page("/balances"), &["ATOM", "USDC"]);
    }

    fn a_policy_approves_no_memo(&self) {
        self.write("cluster/node1/data/policy.toml", POLICY);
        crate::policy::until_policy(&self.home, "node1", |it| it.to_string().contains("daily"));
        run(
            &self.home,
            "request shared --pay exchange --amount 1ATOM --chain-memo 7 --yes",
        );
        has(
            &self.says("request tiny --pay exchange --amount 0.5ATOM --chain-memo 7 --yes"),
            &["1 requested"],
        );
        run(&self.home, "request own --pay acme --amount 1ATOM --yes");
        self.until_state("own", "CONFIRMED");
        has(
            &self.says("policy explain --pay exchange --amount 1ATOM --chain-memo 7"),
            &["rest"],
        );
        for id in ["shared", "tiny"] {
            has(
                &self.says(&format!("status {id}")),
                &["needs 1 more approval"],
            );
        }
    }
}

#[test]
#[ignore = "needs Cosmos"]
fn people_pay_with_memos_and_any_denomination() {
    let it = People::start(Home::new(), Devnet::Cosmos);
    let ([acme, exchange], account) = ([1, 2].map(|number| it.chain.payee(number)), it.account());
    it.chain
        .order(json!({"Fund": account, "Coins": format!("9000000{IBC},5uice"), "Freeze": "uice"}))
        .expect("coins");
    until("the coins", || {
        it.chain.coins(&account, "uice").ok().filter(|it| *it > 0)
    });
    it.write_book(&format!(
        "[payees]\nacme = {acme:?}\nexchange = {{ address = {exchange:?}, requires_chain_memo = true }}\n\
         [tokens]\nUSDC = {{ address = {:?}, decimals = 6 }}\nICE = {{ address = 'uice', decimals = 0 }}",
        IBC.to_lowercase()
    ));
    it.mistakes_are_refused_on_cosmos();
    it.a_vote_carries_its_memo();
    it.a_spreadsheet_with_memos_is_paid();
    it.give_up_and_replace();
    it.a_policy_approves_no_memo();

    // The chain continues after a restart.
    let People { dev, home, .. } = it;
    assert_eq!(dev.terminate(), 0);
    let it = People::start(home, Devnet::Cosmos);
    has(
        &it.says(&format!("chain check {}", it.config())),
        &["a payment uses"],
    );
    assert_eq!(it.chain.balance(&exchange).ok(), Some(24_000_000));
}

/// The same signed transaction with a longer encoding. Protobuf keeps the last of two memos.
fn padded(raw: &[u8], bytes: usize) -> Vec<u8> {
    let (mut rest, mut memo, mut out) = (&raw[1..], vec![0x12], vec![0x0a]);
    let body = decode_varint(&mut rest).expect("a length");
    encode_varint(bytes as u64, &mut memo);
    memo.resize(memo.len() + bytes, b'x');
    encode_varint(body + memo.len() as u64, &mut out);
    [&out, &memo, rest].concat()
}

/// The same with 10^12 written in hexadecimal.
fn respelled(raw: &[u8]) -> Vec<u8> {
    let at = raw
        .windows(13)
        .position(|it| it == b"1000000000000")
        .expect("the amount");
    [&raw[..at], b"0x0E8D4A51000", &raw[at + 13..]].concat()
}

#[test]
#[ignore = "make test-all"]
fn whoever_sees_the_signatures_can_fail_a_payment_once_but_never_double_it() {
    let node = start(Devnet::Cosmos);
    let (club, chain) = (
        Club::found(node.chain, &["alice"], "-t 1 --yes"),
        node.chain,
    );
    let (alice, relay, payee) = (&club.trustees[0], &club.endpoints[0], chain.payee(1));
    fund(chain, &club.account(), 2_000_000);
    relay.set_swallowing(true);
    let intercept = |id: &str, flags: &str, change: &dyn Fn(&[u8]) -> Vec<u8>, state| {
        relay.take_sent();
        club.order(id, flags);
        let raw = until("a transaction", || relay.take_sent().pop());
        let sent = chain
            .ask(
                "broadcast_tx_sync",
                json!({"tx": BASE64_STANDARD.encode(change(&raw))}),
            )
            .expect("an answer");
        assert_eq!(sent["code"], 0, "{sent}");
        let ended = club.until_state(id, state);
        assert_eq!(ended["submission"]["transaction_hash"], sent["hash"]);
        // The original comes too late.
        assert_eq!(
            chain
                .ask(
                    "broadcast_tx_sync",
                    json!({"tx": BASE64_STANDARD.encode(raw)})
                )
                .expect("an answer")["code"],
            32
        );
    };
    let pay = |id, amount| format!("{id} --pay {payee} --amount {amount}ATOM --chain-memo m");
    intercept("hex", &pay("hex", 1_000_000), &respelled, "CONFIRMED");
    intercept("long", &pay("long", 1), &|it| padded(it, 100), "CONFIRMED");
    intercept(
        "spoilt",
        &pay("spoilt", 1),
        &|it| padded(it, 4_500),
        "FAILED",
    );
    intercept(
        "replace:spoilt",
        "--replace spoilt",
        &|it| padded(it, 700_000),
        "CONFIRMED",
    );
    assert_eq!(chain.balance(&payee).ok(), Some(1_000_002_000_000));

    // The keys use the sequence outside the cluster, while a signed payment waits.
    club.order("lost", &pay("lost", 2));
    until("a transaction", || relay.take_sent().pop());
    for step in [
        &format!("plan --to {}", chain.payee(2)),
        "sign recovery.plan --yes",
        &format!("send recovery.plan --rpc-url {}", chain.url()),
    ] {
        alice.run(&format!("chain recover {step} --config {CONFIG}"));
    }
    relay.set_swallowing(false);
    alice.until("status lost", "When a sequence is lost");
    alice.until("info --json", "QuorateOrphanSubmission");
    alice.until_ready_says("account_wrong");
    has(
        &alice
            .try_run(&format!("request {} --yes --json", pay("late", 1)))
            .stderr,
        &["ACCOUNT_BLOCKED"],
    );
    let statement = Statement::of(&alice.home, ALL);
    has(
        &statement.lines("missing")[0].to_string(),
        &["outside the cluster"],
    );
    assert_eq!(statement.0["summary"]["assets"][0]["incomplete"], false);
    assert_eq!(
        statement.lines("outflow")[0]["counterparty"],
        chain.payee(2)
    );
    alice.run("give-up lost");
    has(
        &club.until_state("lost", "FAILED").to_string(),
        &["NONCE_TAKEN"],
    );
    change_rules(
        &club.trustees,
        &format!("--no-handover --yes --config {CONFIG}"),
        || (),
    );
    // The empty account cannot pay for a handover, so none is proposed.
    alice.run("setup invite --trustees bob");
    Trustee::new("bob").join(alice, &format!("--rpc-url {}", chain.url()));
    let add = format!("rules change --add bob.enrolment --threshold 2 --yes --config {CONFIG}");
    has(&alice.try_run(&add).stderr, &["a handover costs"]);
    assert_eq!(alice.run("rules diff")["proposals"], json!([]));
    fund(chain, &club.account(), 10);
    alice.until_ready();
    club.order("late", &pay("late", 3));
    club.until_state("late", "CONFIRMED");
    assert_eq!(chain.balance(&payee).ok(), Some(1_000_005_000_000));
}

#[test]
#[ignore = "needs Cosmos"]
fn a_payment_with_padded_gas_survives_padding() {
    let (node, mut alice) = (start(Devnet::Cosmos), Trustee::new("alice"));
    alice.set("chain.pad_gas", "true");
    alice.set("chain.gas_price", "0.006");
    let mut club = Club::set_up(node.chain, vec![(alice, String::new())], "-t 1 --yes").open();
    let check = club.trustees[0].run(&format!("chain check --config {CONFIG}"));
    has(&check.to_string(), &["0.006", "from chain.gas_price"]);
    club.endpoints[0].set_swallowing(true);
    club.order(
        "a",
        &format!(
            "a --pay {} --amount 1ATOM --chain-memo m",
            node.chain.payee(1)
        ),
    );
    let raw = padded(
        &until("a transaction", || club.endpoints[0].take_sent().pop()),
        4_500,
    );
    let sent = node.chain.ask(
        "broadcast_tx_sync",
        json!({"tx": BASE64_STANDARD.encode(raw)}),
    );
    assert_eq!(
        club.until_state("a", "CONFIRMED")["submission"]["transaction_hash"],
        sent.expect("an answer")["hash"]
    );

    // A statement repeats a failed search, and says when it gives up. The pool itself tries three times.
    let (alice, provider) = (&club.trustees[0], Provider::before(node.chain.port()));
    alice.write(
        "own/rpc.urls",
        &format!("http://127.0.0.1:{}", provider.port),
    );
    club.nodes[0] = None;
    club.nodes[0] = Some(alice.start());
    alice.until_ready();
    for (mut failures, missing) in [(0..3, 0), (0..99, 1)] {
        provider.script(move |it| {
            let is_search = it.params.to_string().contains("transfer.sender");
            (is_search && failures.next().is_some()).then_some(Reply::Status(502))
        });
        let it = Statement::of(&alice.home, ALL);
        assert_eq!(it.lines("missing").len(), missing, "{:#}", it.0);
        assert!(!it.0.to_string().contains("one by one"), "{:#}", it.0);
    }
}

#[test]
#[ignore = "needs Cosmos"]
fn an_endpoint_without_results_ends_no_payment() {
    let node = DevnetNode::start(Devnet::Cosmos, 250, "-no-index");
    let (club, payee) = (
        Club::found(node.chain, &["alice"], "-t 1 --yes"),
        node.chain.payee(1),
    );
    let alice = &club.trustees[0];
    has(
        &alice
            .try_run(&format!("chain check --config {CONFIG}"))
            .expect(1)
            .stdout,
        &["ABCI responses"],
    );
    club.order("a", &format!("a --pay {payee} --amount 1ATOM"));
    alice.until("status a", "full history");
    club.until_state("a", "SUBMITTED");
    assert_eq!(node.chain.balance(&payee).ok(), Some(1_000_000));

    // A statement takes neither this payment nor its fee for a smaller deposit.
    let statement = Statement::until(&alice.home, ALL, 1, "missing");
    let left = node
        .chain
        .balance(&club.account())
        .expect("a balance")
        .cast_signed();
    statement.assert_totals(0, 6, [0, 0, 0, 0, left, left]);
    assert_eq!(statement.lines("pending")[0]["tx_id"], "a");
}
