//! Separate trustees set a cluster up, pay, change its members and recover its money.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::{Moto, SoftHsm};
use serde_json::json;

use super::{Club, facts, fund, has, start, text};
use crate::common::statement::{ALL, Statement};
use crate::common::test_chain::TestChain as _;
use crate::common::trustee::{CONFIG, Trustee};
use crate::common::{Home, Running, run, until};
use crate::hardware::clouds::{Clouds, VOTE_KEY};

/// Alice's chain key is in a PKCS#11 token, and Bob's is in KMS, with this URI and these variables.
fn use_keys_in_hardware(kind: fn(u16) -> Devnet, in_kms: &str, env: Vec<(String, String)>) {
    let node = start(kind);
    let [mut alice, mut bob] = ["alice", "bob"].map(|it| node.chain.trustee(it));
    let (chain, hsm) = (node.chain, SoftHsm::create(&alice.home.path().join("hsm")));
    alice.home.env.extend(hsm.env());
    bob.home.env.extend(env);
    let keys = [&hsm.uri("chain"), in_kms].map(|it| format!("--chain-key-uri {it}"));
    let mut club = Club::set_up(chain, [alice, bob].into_iter().zip(keys).collect(), "-t 2").open();
    let ((name, symbol, decimals), old, payee) = (facts(chain), club.account(), chain.payee(1));
    let (alice, bob, whole) = (&club.trustees[0], &club.trustees[1], 10_u128.pow(decimals));
    let token = match chain {
        Devnet::Cosmos(_) => chain
            .order(json!({"Fund": old, "Coins": "700uusdc"}))
            .map(|()| json!("uusdc")),
        Devnet::Solana(_) => chain
            .ask("test_createMint", json!([{"token2022": true}]))
            .inspect(|mint| {
                chain
                    .ask("test_mintTo", json!([mint, old, 700]))
                    .expect("tokens");
            }),
    };
    let token = token.expect("a token");
    alice.write(
        "own/data/address-book.toml",
        &format!("tokens.USD = {{ address = {token}, decimals = 6 }}"),
    );
    bob.run(&format!("chain check --config {CONFIG}"));
    bob.run(&format!("doctor --config {CONFIG}"));

    club.order("rent", &format!("rent --pay {payee} --amount 2{symbol}"));
    club.until_state("rent", "CONFIRMED");
    bob.until("status rent", "CONFIRMED");
    bob.run("certificate rent -o rent.proof");
    let id = bob.run("rules show")["cluster_id"].take();
    has(
        &bob.try_run(&format!("verify rent.proof --cluster-id {}", text(&id)))
            .expect(0)
            .stdout,
        &[&format!("pay 2 {symbol} to {payee}")],
    );

    // Alice's address book has the token, so the handover moves it.
    let carol = Trustee::new("carol");
    alice.run("setup invite --trustees carol");
    carol.join(alice, &format!("--rpc-url {}", chain.url()));
    has(
        &alice
            .try_run("rules propose --add carol.enrolment")
            .expect(2)
            .stderr,
        &["--config"],
    );
    let flags = format!("--remove bob --threshold 1 --config {CONFIG}");
    if name == "cosmos" {
        has(
            &alice
                .try_run(&format!("rules propose {flags}"))
                .expect(2)
                .stderr,
            &["tolerates no dishonest trustee", "--yes"],
        );
        has(
            &alice
                .try_run(&format!("rules propose --threshold 1 --config {CONFIG}"))
                .expect(2)
                .stderr,
            &["more than half"],
        );
    }
    let without_tokens = alice.run(&format!(
        "rules propose {flags} --yes --move {symbol} --dry-run"
    ));
    assert!(
        !text(&without_tokens["changes"]).contains(text(&token)),
        "{without_tokens}"
    );
    assert_eq!(
        without_tokens["forecast"]["consequences"][0]["token"],
        token
    );
    let tx_id = alice.run(&format!("rules propose {flags} --yes"))["tx_id"].take();
    for it in [alice, bob] {
        it.until(
            &format!("rules diff --config {CONFIG}"),
            "the handover moves",
        );
        it.run(&format!(
            "rules vote {} --yes --config {CONFIG}",
            text(&tx_id)
        ));
    }
    until("the new account", || (club.account() != old).then_some(()));
    until("the token at the new account", || {
        (alice.run("addresses")["assets"][1]["balance"] == "0.0007").then_some(())
    });
    assert!(chain.balance(&club.account()).expect("a balance") > 997 * whole);

    // A late deposit needs the old keys, including Bob's.
    fund(chain, &old, 50);
    if name == "solana" {
        chain
            .ask("test_mintTo", json!([token, old, 9]))
            .expect("tokens");
    }
    club.nodes[0] = None;
    alice.run(&format!("reconcile --config {CONFIG}"));
    club.nodes[0] = Some(alice.start());
    alice.until("info", "chain recover plan --epoch 1");
    let vault = chain.payee(2);
    let recover =
        |it: &Trustee, words: &str| it.run(&format!("chain recover {words} --config {CONFIG}"));
    let plan = match chain {
        Devnet::Cosmos(_) => recover(alice, &format!("plan --to {vault} --epoch 1")),
        Devnet::Solana(_) => {
            fund(
                chain,
                text(&alice.run("keygen --kind solana -o spare.json")["address"]),
                1,
            );
            alice.run(&format!("chain recover plan --to {vault} --epoch 1 --signers alice,bob --wallet-key spare.json --config {CONFIG}"))
        }
    };
    for (from, to) in [(alice, bob), (bob, alice)] {
        recover(from, "sign recovery.plan --yes");
        from.send("recovery.plan", to);
    }
    let mut send = "send recovery.plan";
    if name == "solana" {
        let refused = alice.try_run(&format!("chain recover {send} --config {CONFIG}"));
        has(&refused.stderr, &["only the wallet"]);
        send = "send recovery.plan --wallet-key spare.json";
    }
    for sent in [1, 0] {
        assert_eq!(
            recover(alice, send)["sent"].as_array().map(Vec::len),
            Some(sent)
        );
    }
    assert_eq!(plan["amounts"][1]["units"] == "9", name == "solana");
    let recovered = chain.balance(&vault).expect("a balance");
    assert!(
        plan["amounts"][0]["units"] == recovered.to_string() && recovered > 49 * whole,
        "{plan}"
    );
    // The recovery is an outflow, but the handover is not.
    let statement = Statement::until(&alice.home, ALL, 1, "outflow");
    let mut outflows = statement.lines("outflow");
    outflows.retain(|it| it["asset"] == symbol);
    let amounts = Vec::from_iter(
        outflows
            .iter()
            .map(|it| text(&it["amount"]).parse().map(f64::round)),
    );
    assert_eq!(amounts, [Ok(-50.0)], "{:#}", statement.0);

    // Without a handover, the next payment starts afresh.
    alice.run(&format!(
        "rules propose --no-handover --yes --config {CONFIG}"
    ));
    // Only on Solana does a new start mean a new address.
    if name == "solana" {
        has(
            &alice.try_run("rules vote --yes").expect(1).stderr,
            &["--leave SOL,USD"],
        );
    }
    alice.run(&format!("rules vote --yes --leave {symbol},USD"));
    alice.until_json("rules show", |rules| rules["epoch"] == 3);
    fund(chain, &club.account(), 10);
    club.trustees.truncate(1);
    club.order("next", &format!("next --pay {payee} --amount 1{symbol}"));
    club.until_state("next", "CONFIRMED");
    assert_eq!(chain.balance(&payee).expect("a balance"), 3 * whole);
}

#[test]
#[ignore = "make test-all"]
fn keys_in_a_token_and_in_kms_pay_hand_over_and_recover_on_cosmos() {
    let moto = Moto::start();
    use_keys_in_hardware(Devnet::Cosmos, &moto.uri("chain"), moto.env());
}

#[test]
#[ignore = "make test-all"]
fn keys_in_a_token_and_in_kms_pay_hand_over_and_recover_on_solana() {
    let clouds = Clouds::start();
    use_keys_in_hardware(Devnet::Solana, VOTE_KEY, clouds.env());
}

#[test]
#[ignore = "needs Cosmos"]
fn terms_that_could_lose_money_are_refused_before_anybody_joins() {
    let (nodes, me) = (
        [start(Devnet::Cosmos), start(Devnet::Solana)],
        Trustee::new("a"),
    );
    let [cosmos, solana] = nodes
        .each_ref()
        .map(|it| format!("--chain {} --rpc-url {}", facts(it.chain).0, it.chain.url()));
    let invite = |flags: String| me.try_run(&format!("setup invite --cluster club {flags}"));
    for (flags, why) in [
        (
            format!("{cosmos} --network local -t 6 --trustees a,b,c,d,e,f,g,h"),
            "at most 7 trustees",
        ),
        (
            format!("{solana} --network local -t 8 --trustees a,b,c,d,e,f,g,h,i,j,k,l"),
            "at most 11 trustees",
        ),
        (
            format!("{cosmos} --network local -t 2 --trustees a,b,c,d"),
            "more than half",
        ),
        (
            format!("{cosmos} --network local -t 2 --trustees a,b,c"),
            "--yes",
        ),
        (
            format!("{cosmos} --network osmosis -t 2 --trustees a,b"),
            "not \"osmosis-1\"",
        ),
        (
            format!("{cosmos} --network juno-1 -t 2 --trustees a,b"),
            "--fee-asset",
        ),
        (
            format!("{cosmos} --network local --fee-asset X:6:utypo -t 2 --trustees a,b"),
            "no coins of",
        ),
        (
            format!("{solana} --network mainnet -t 2 --trustees a,b"),
            "5eykt4Us",
        ),
        (
            format!("{solana} --network local --confirmations 3 -t 2 --trustees a,b"),
            "does not fit",
        ),
    ] {
        has(&invite(flags).expect(2).stderr, &[why]);
    }
    fund(nodes[0].chain, &nodes[0].chain.payee(1), 1);
    me.run(&format!("setup invite --cluster own {cosmos} --network local --fee-asset COIN:6:uatom --yes -t 2 --trustees a,b,c --founder-dir other"));
    has(
        &invite(format!("{solana} --network local -t 1 --trustees a"))
            .expect(0)
            .stdout,
        &["experimental"],
    );
    me.join(&me, &format!("--rpc-url {}", nodes[1].chain.url()));
    let finished = me.run("setup finish a.enrolment");
    let said = me
        .try_run(&format!(
            "setup accept club.cluster --cluster-id {}",
            text(&finished["cluster_id"])
        ))
        .expect(0)
        .stdout;
    has(&said, &["Send SOL", "quorate chain create"]);
    let account = me.run("rules show own/cluster.rules")["account"].take();
    assert!(!said.contains(text(&account)), "{said}");
}

#[test]
#[ignore = "needs Cosmos"]
fn a_cluster_can_be_set_up_by_hand() {
    for node in [start(Devnet::Cosmos), start(Devnet::Solana)] {
        let (me, name, url) = (Trustee::new("a"), facts(node.chain).0, node.chain.url());
        // The local chain has no coins of a denomination until some are handed out.
        fund(node.chain, &node.chain.payee(1), 1);
        let key = me.run(&format!("keygen --kind {name} -o own.key"));
        me.run(&format!(
            "certs request --cluster club --node-id a --chain {name} --chain-key own.key"
        ));
        let flags = format!(
            "--cluster club --threshold 1 --members certs -o genesis.rules --chain {name} --network local --endpoint {url}"
        );
        let rules = match node.chain {
            Devnet::Cosmos(_) => me.run(&format!(
                "rules init {flags} --fee-asset COIN:6:uatom --yes"
            )),
            Devnet::Solana(_) => me.run(&format!("rules init {flags}")),
        };
        has(&rules.to_string(), &[text(&key["address"])]);
        assert_eq!(
            rules.to_string().contains("COIN"),
            name == "cosmos",
            "{rules}"
        );
    }
}

fn dry_run(kind: fn(u16) -> Devnet, units: u128) {
    let (node, home) = (start(kind), Home::new());
    let (chain, name, mut command) = (node.chain, facts(node.chain).0, home.command());
    command.args([
        "dry-run",
        &chain.url(),
        "--chain",
        name,
        "--network",
        "local",
        "--minutes",
        "5",
        "--pay",
        &chain.payee(1),
    ]);
    if name == "solana" {
        let wallet = run(&home, "keygen --kind solana -o wallet.json")["address"].take();
        // This pays for the account, but leaves too little for payments.
        chain
            .fund(&[(text(&wallet).into(), 14_000_000)])
            .expect("money");
        let failed = command
            .arg("wallet.json")
            .output()
            .expect("the binary runs");
        has(
            &String::from_utf8_lossy(&failed.stderr),
            &["gas wallet: ", "send it at least"],
        );
        fund(chain, text(&wallet), 1);
        // The default would not reach this price, not even with the small fee.
        chain
            .ask("test_setLeastPrice", serde_json::json!([700_000]))
            .expect("the chain obeys");
        command.args(["--priority-fee", "800000"]);
    } else {
        fund(chain, &chain.payee(2), 1);
        command.args(["--fee-asset", "COIN:6:uatom"]);
    }
    let mut child = Running(
        command
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the binary runs"),
    );
    let mut said = BufReader::new(child.0.stderr.take().expect("a pipe")).lines();
    let asked = said.next().expect("a line").expect("text");
    fund(chain, asked.split_once(" deposit to ").expect(&asked).1, 1);
    assert!(
        until("the dry run", || child.0.try_wait().expect("a status")).success(),
        "{:?}",
        Vec::from_iter(said)
    );
    assert_eq!(chain.balance(&chain.payee(1)).expect("a balance"), units);
}

#[test]
#[ignore = "needs Cosmos"]
fn a_dry_run_pays_from_a_deposit_on_cosmos() {
    dry_run(Devnet::Cosmos, 1);
}

#[test]
#[ignore = "needs Solana"]
fn a_dry_run_pays_from_a_deposit_on_solana() {
    dry_run(Devnet::Solana, 1_000_000);
}
