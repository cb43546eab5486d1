//! Tests real nodes whose keys are in SoftHSM and in imitated clouds, also while those fail.

#[path = "../../../base/signer/tests/clouds/mod.rs"]
pub(crate) mod clouds;

use quorate_engine::PROTOCOL_VERSION;
use quorate_testkit::servers::{Certificates, Moto, SoftHsm, TokenFault};

use crate::common::test_chain::{ETHER, address, start_anvil};
use crate::common::trustee::{CONFIG, Trustee, finish};
use crate::common::{signal, until};
use clouds::{Clouds, VOTE_KEY};

fn with_token(name: &'static str) -> (Trustee, SoftHsm) {
    let mut trustee = Trustee::new(name);
    let hsm = SoftHsm::create(&trustee.home.path().join("hsm"));
    trustee.home.env.extend(hsm.env());
    (trustee, hsm)
}

fn all_keys_in(hsm: &SoftHsm) -> String {
    format!(
        "--pkcs11 {} --node-key-uri {}",
        hsm.uri(""),
        hsm.uri("node")
    )
}

fn confirm(voters: &[Trustee], tx_id: &str, what: &str) {
    voters
        .iter()
        .for_each(|it| drop(it.run(&format!("vote {tx_id} {what}"))));
    voters
        .iter()
        .for_each(|it| it.until(&format!("status {tx_id}"), "CONFIRMED"));
}

#[test]
#[ignore = "needs SoftHSM"]
fn keys_in_a_token_and_in_kms_pay_before_and_after_call_gas_changes() {
    let anvil = start_anvil(std::time::Duration::from_secs(1));
    let (moto, (alice, hsm), mut bob) = (Moto::start(), with_token("alice"), Trustee::new("bob"));
    bob.home.env.extend(moto.env());
    let url = anvil.endpoint();
    alice.run(&format!(
        "setup invite --cluster club --trustees alice,bob -t 2 --chain-id 31337 --rpc-url {url}"
    ));
    alice.join(
        &alice,
        &format!(
            "--rpc-url {url} {} --wallet-key-uri {}",
            all_keys_in(&hsm),
            hsm.uri("gas")
        ),
    );
    bob.join(
        &alice,
        &format!(
            "--rpc-url {url} --chain-key-uri {} --wallet-key-uri {}",
            moto.uri("chain"),
            moto.uri("gas")
        ),
    );
    for key in ["vote", "node", "chain", "gas"] {
        assert!(
            !alice
                .home
                .path()
                .join(format!("own/alice-{key}.key"))
                .exists()
        );
    }
    let all = [alice, bob];
    let ([alice, bob], accepted) = (&all, finish(&all));
    let fund = |to, ether: u128| anvil.set_balance(address(to), ether * ETHER);
    // The wallet in KMS creates the account, and the wallet in the token sends the payments.
    fund(&accepted[1]["gas_wallet"], 10);
    bob.run(&format!("safe create --config {CONFIG}"));
    fund(&accepted[1]["gas_wallet"], 0);
    fund(&accepted[0]["gas_wallet"], 10);
    fund(&accepted[0]["account"], 1);
    let _nodes = all.each_ref().map(Trustee::start);
    all.iter().for_each(Trustee::until_ready);
    let payee = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
    confirm(&all, "first", &format!("--call {payee} --amount 5wei"));
    for (trustee, place) in [(alice, "a PKCS#11 token"), (bob, "AWS KMS")] {
        let check = format!(
            "age-keygen -o key; quorate backup -c {CONFIG} --encrypt-to $(age-keygen -y key) saved
             quorate restore saved --identity key --dry-run > said; grep 'the chain key is in {place}' said"
        );
        crate::restore::shell(trustee, &check);
    }

    alice.until("info --json", &format!("\"protocol\": {PROTOCOL_VERSION}"));
    alice.home.vote(&[
        "rules",
        "propose",
        "--call-gas",
        "400000",
        "--vote-timeout-ms",
        "600000",
        "--settle-window-ms",
        "0",
        "--dissent",
        "outvote",
        "--silence",
        "ban",
    ]);
    for trustee in &all {
        trustee.until(
            "rules diff",
            "the vote timeout goes from 5 min to 10 min, the settle window goes from 100 ms to 0 \
             ms, the dissent policy goes from abort to outvote, the silence policy goes from mark \
             to ban, call_gas goes from 1000000 to 400000",
        );
        trustee.run("rules vote");
    }
    all.iter()
        .for_each(|it| it.until("rules show", "400000 gas"));
    confirm(&all, "second", &format!("--call {payee} --amount 7wei"));
    assert_eq!(anvil.balance(payee.parse().expect("an address")), 12);
    // A node finds a payment's transaction by a hash that depends on call_gas.
    for tx_id in ["first", "second"] {
        alice.until(&format!("status {tx_id}"), "transaction 0x");
    }
}

/// The level that `doctor --config` gives to a key, and what it has found.
fn doctor_on(trustee: &Trustee, key: &str) -> String {
    let report = trustee
        .try_run(&format!("doctor --config {CONFIG} --verbose"))
        .stdout;
    let lines = report
        .lines()
        .filter(|it| it.contains(&format!("signer: {key}")));
    let [line] = Vec::from_iter(lines)[..] else {
        panic!("{report}")
    };
    line.to_owned()
}

#[test]
#[ignore = "needs moto"]
fn keys_in_key_vault_and_a_vote_key_in_kms_pay_and_doctor_asks_the_running_node() {
    let anvil = start_anvil(std::time::Duration::from_secs(1));
    let (clouds, mut me, url) = (Clouds::start(), Trustee::new("me"), anvil.endpoint());
    me.home.env.extend(clouds.env());
    me.run(&format!(
        "setup invite --cluster club --trustees me -t 1 --chain-id 31337 --rpc-url {url}"
    ));
    let [chain, gas] = ["chain", "gas"].map(|it| clouds.vault_key(it));
    me.join(&me, &format!("--rpc-url {url} --vote-key-uri {VOTE_KEY} --chain-key-uri {chain} --wallet-key-uri {gas}"));
    let accepted = finish(std::slice::from_ref(&me)).remove(0);
    for name in ["gas_wallet", "account"] {
        anvil.set_balance(address(&accepted[name]), 10 * ETHER);
    }
    me.run(&format!("safe create --config {CONFIG}"));
    for words in [
        format!("certs request --cluster c --node-id n --node-key-uri {VOTE_KEY}"),
        format!(
            "config check --config {CONFIG} --set keys.node_key_path= --set keys.node_key_uri={VOTE_KEY}"
        ),
    ] {
        assert!(me.try_run(&words).expect(2).stderr.contains("16 KiB"));
    }

    // AWS refuses the node's credentials, and accepts those of the operator's shell.
    clouds.write("refused", "first");
    let _node = me.start();
    me.home
        .env
        .push(("AWS_ACCESS_KEY_ID".into(), "shell".into()));
    me.until_ready_says("UnrecognizedClientException");
    me.until("doctor", "UnrecognizedClientException");
    let expect = |me: &Trustee, level: &str, words: &str| {
        let line = doctor_on(me, "the vote key");
        assert!(line.starts_with(level) && line.contains(words), "{line}");
    };
    expect(&me, "bad", "the running node cannot sign");
    me.home
        .env
        .push(("QUORATE_NODE_HEALTH_ADDR".into(), "none".into()));
    expect(&me, "warn", "cannot be asked");
    me.home.env.pop();
    clouds.write("refused", "shell");
    me.until_ready();
    expect(&me, "warn", "fails for this command");
    clouds.write("refused", "");
    expect(&me, "good", "also for the running node");

    let payee = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
    confirm(
        std::slice::from_ref(&me),
        "first",
        &format!("--call {payee} --amount 5wei"),
    );
    assert_eq!(anvil.balance(payee.parse().expect("an address")), 5);
}

#[test]
#[ignore = "needs SoftHSM"]
fn a_node_finds_a_token_that_arrives_after_its_start() {
    let (me, hsm) = with_token("me");
    me.run("setup invite --cluster club --trustees me -t 1 --chain-id none");
    me.join(&me, &all_keys_in(&hsm));
    let all = [me];
    finish(&all);
    let [tokens, away] = ["tokens", "away"].map(|it| hsm.0.join(it));
    std::fs::rename(&tokens, &away).expect("the token");
    std::fs::create_dir(&tokens).expect("an empty directory");
    let _node = all[0].start();
    all[0].until_ready_says("the token is not present");
    std::fs::rename(&away, &tokens).expect("the token");
    all[0].until_ready();
    confirm(&all, "late", "--value 1");
}

#[test]
#[ignore = "make test-all"]
fn slow_and_failing_tokens_are_named_and_do_not_block_a_node() {
    let (all, tokens): (Vec<_>, Vec<_>) = ["a", "b", "c", "d"].into_iter().map(with_token).unzip();
    all[0].run("setup invite --cluster club --trustees a,b,c,d -t 3 --chain-id none");
    for (trustee, hsm) in all.iter().zip(&tokens) {
        trustee.join(&all[0], &all_keys_in(hsm));
        hsm.set(TokenFault::Slow, true);
    }
    finish(&all);
    let mut nodes: Vec<_> = all.iter().map(Trustee::start).collect();
    all.iter().for_each(Trustee::until_ready);
    confirm(&all, "slow", "--value 1");
    let (first, hsm) = (&all[0], &tokens[0]);
    first.until_ready_says("signer_slow");
    first.until("doctor", "a signature takes");
    tokens.iter().for_each(|it| it.set(TokenFault::Slow, false));

    for (fault, why) in [
        (TokenFault::Hanging, "no answer within 10 s"),
        (TokenFault::Absent, "DeviceRemoved"),
        (TokenFault::Corrupt, "not valid"),
    ] {
        hsm.set(fault, true);
        confirm(&all[1..], &format!("during-{fault:?}"), "--value 2");
        let ready = first.until_ready_says(why);
        assert!(
            ready.contains("signer_unavailable") && !ready.contains("driver_stalled"),
            "{ready}"
        );
        first.until("doctor", why);
        first.until("status slow", "CONFIRMED");
        hsm.set(fault, false);
        first.until_ready();
        confirm(&all[..3], &format!("after-{fault:?}"), "--value 3");
    }

    // The replica waits for the node key, and must still stop when it is told to.
    hsm.set(TokenFault::Absent, true);
    confirm(&all[1..], "last", "--value 4");
    signal(nodes[0].0.id().into(), "TERM");
    assert!(
        until("the node to stop", || nodes[0]
            .0
            .try_wait()
            .expect("a child"))
        .success()
    );
}

#[test]
#[ignore = "needs SoftHSM"]
fn a_wrong_pin_is_tried_once_across_restarts_until_the_operator_acts() {
    let (me, hsm) = with_token("me");
    me.run("setup invite --cluster club --trustees me -t 1 --chain-id none");
    me.join(&me, &all_keys_in(&hsm));
    let all = [me];
    finish(&all);
    let ([me], mut said) = (&all, String::new());
    hsm.write_pin("wrong-S3CRET");
    for _ in 0..3 {
        let _killed = me.start();
        said += &me.until_ready_says("pin-refused-");
        said += &me
            .try_run(&format!("doctor --config {CONFIG}"))
            .expect(1)
            .stdout;
        said += &me
            .try_run(&format!("config check --config {CONFIG}"))
            .expect(0)
            .stdout;
    }
    assert_eq!(hsm.wrong_pins(), 1);

    hsm.write_pin(SoftHsm::PIN);
    let _node = me.start();
    let ready = me.until_ready_says("pin-refused-");
    let marker = ready
        .split("then delete ")
        .nth(1)
        .and_then(|rest| rest.split('"').next());
    std::fs::remove_file(marker.expect("the advice")).expect("the marker");
    confirm(&all, "at-last", "--value 1");
    assert!(!(said + &me.read("log")).contains("S3CRET"));

    me.run(&format!("keygen --uri {}", hsm.uri("other")));
    let elsewhere = format!(
        "--listen-addr 127.0.0.1:0 --set node.health_addr=none --set keys.vote_key_uri={}",
        hsm.uri("other")
    );
    let refused = me
        .try_run(&format!("run --config {CONFIG} {elsewhere}"))
        .expect(1)
        .stderr;
    assert!(
        refused.contains("the vote key") && refused.contains("is expected"),
        "{refused}"
    );
    for key in [
        "keys.node_key_uri",
        "keys.chain_key_uri",
        "chain.wallet_key_uri",
        "keys.chain_key_path",
    ] {
        let refused = me
            .try_run(&format!(
                "config check --config {CONFIG} --set {key}=pkcs11:?pin-value=S3CRET"
            ))
            .expect(2)
            .stderr;
        assert!(
            refused.contains(key) && !refused.contains("S3CRET"),
            "{refused}"
        );
    }
}

#[test]
#[ignore = "needs SoftHSM"]
fn the_single_commands_enrol_keys_that_are_in_a_token() {
    let (me, hsm) = with_token("me");
    let [token, vote, node, chain, gas] =
        &["", "vote", "node", "chain", "gas"].map(|it| hsm.uri(it));
    let made = me
        .home
        .run(&["keygen", "--kind", "ethereum", "--uri", chain, "--json"])
        .expect(0)
        .json();
    let requested = me
        .home
        .run(&[
            "certs",
            "request",
            "--cluster",
            "club",
            "--node-id",
            "me",
            "--chain",
            "ethereum",
            "--pkcs11",
            token,
            "--vote-key-uri",
            vote,
            "--node-key-uri",
            node,
            "--chain-key-uri",
            chain,
            "--json",
        ])
        .expect(0)
        .json();
    assert_eq!(
        (&requested["chain_address"], &requested["vote_key"]),
        (&made["address"], &vote.as_str().into())
    );
    me.run("setup invite --cluster club --trustees me -t 1 --chain-id 1 --rpc-url none");
    let joined = me
        .home
        .run(&[
            "setup",
            "join",
            "club.invitation",
            "--name",
            "me",
            "--address",
            "me:1",
            "--rpc-url",
            "https://a.example",
            "--pkcs11",
            token,
            "--vote-key-uri",
            vote,
            "--node-key-uri",
            node,
            "--chain-key-uri",
            chain,
            "--wallet-key-uri",
            gas,
            "--json",
        ])
        .expect(0)
        .json();
    assert_eq!(joined["chain_address"], made["address"]);
}

#[test]
fn the_client_certificate_for_web3signer_is_opened_wherever_it_can_be_set() {
    let me = Trustee::new("me");
    let ca = Certificates::new(me.home.path());
    let (_, _, url) = (
        ca.client("one"),
        ca.client("two"),
        &format!("https://{}", me.address),
    );
    let address = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";
    me.run("setup invite --cluster club --trustees me -t 1 --chain-id 1 --rpc-url none");
    let requested = me.home.run(&[
        "certs",
        "request",
        "--cluster",
        "club",
        "--node-id",
        "me",
        "--chain",
        "ethereum",
        "--chain-signer",
        url,
        "--chain-address",
        address,
        "--signer-ca",
        "ca.crt",
        "--signer-cert",
        "one.crt",
        "--signer-key",
        "two.key",
    ]);
    let joined = me.home.run(&[
        "setup",
        "join",
        "club.invitation",
        "--name",
        "me",
        "--address",
        "me:1",
        "--rpc-url",
        url,
        "--chain-signer",
        url,
        "--chain-address",
        address,
        "--signer-ca",
        "ca.crt",
        "--signer-cert",
        "one.crt",
        "--signer-key",
        "two.key",
    ]);
    me.join(&me, &format!("--rpc-url {url}"));
    finish(std::slice::from_ref(&me));
    let checked = me.try_run(&format!(
        "config check --config {CONFIG} --set keys.chain_key_path= --set keys.chain_signer_url={url} \
         --set keys.signer_ca_path=ca.crt --set keys.signer_cert_path=one.crt --set keys.signer_key_path=two.key"
    ));
    for run in [requested, joined, checked] {
        let said = run.stdout + &run.stderr;
        assert!(
            run.code == 2 && said.contains("two.key is not the key of one.crt"),
            "{said}"
        );
    }
}
