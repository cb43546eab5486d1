//! Separate trustees set a cluster up, name its roots and pay, and the commands catch their mistakes.

use std::io::{BufRead as _, BufReader};
use std::process::Stdio;

use quorate_testkit::servers::{Bitcoin, BitcoinProxy, Moto, SoftHsm};

use super::mine_until;
use crate::common::test_chain::TestChain as _;
use crate::common::trustee::{CONFIG, Trustee, finish};
use crate::common::{Home, Running, refused, run, text, until};
use crate::setup::answer;

/// Returns the path of the cookie file of this endpoint.
fn cookie(core: &BitcoinProxy) -> String {
    core.cookie_path().display().to_string()
}

#[test]
#[ignore = "make test-all"]
fn keys_in_a_token_and_in_kms_name_a_root_pay_and_recover_from_an_old_address() {
    let (chain, moto) = (Bitcoin::start(), Moto::start());
    let mut all = ["alice", "bob"].map(|it| (&chain).trustee(it));
    let hsm = SoftHsm::create(&all[0].home.path().join("hsm"));
    all[0].home.env.extend(hsm.env());
    all[1].home.env.extend(moto.env());
    let ([alice, bob], url) = (&all, chain.endpoint());
    alice.run(&format!(
        "setup invite --cluster club --trustees alice,bob -t 2 --network regtest \
         --confirmations 1 --rpc-url {url}"
    ));
    for (it, key) in all.iter().zip([hsm.uri("chain"), moto.uri("chain")]) {
        it.join(alice, &format!("--rpc-url {url} --chain-key-uri {key}"));
    }
    let accepted = finish(&all).remove(0);
    assert!(accepted["gas_wallet"].is_null());
    let (account, id) = (text(&accepted["account"]), text(&accepted["cluster_id"]));
    let _nodes = all.each_ref().map(Trustee::start);
    all.iter().for_each(|it| drop(it.run("rules show")));
    name_the_root(&chain, &all, account);
    pay(&chain, &all, id);

    alice.write(
        "book.csv",
        &format!("name,address\nacme,{}\n", Bitcoin::payee(1)),
    );
    assert_eq!(alice.run("addresses --import book.csv")["added"], 1);
    bob.run(&format!("chain check --config {CONFIG}"));
    bob.run(&format!("doctor --config {CONFIG}"));

    let new = add_a_trustee_without_a_handover(&chain, &all, id);
    let recover =
        |it: &Trustee, words: &str| it.run(&format!("chain recover {words} --config {CONFIG}"));
    let plan = recover(alice, &format!("plan --to {} -o latest", Bitcoin::payee(2)));
    assert!(text(&plan["left_out"][0]["why"]).ends_with("--epoch 2"));
    let plan = recover(alice, &format!("plan --to {new} --epoch 2 -o old"));
    recover(alice, "sign old --yes");
    alice.send("old", bob);
    recover(bob, "sign old --yes");
    recover(bob, "send old");
    chain.mine(1);
    assert_eq!(
        plan["amounts"][0]["units"],
        chain.received(&new)[1].to_string()
    );
}

#[rustfmt::skip]
fn name_the_root(chain: &Bitcoin, all @ [alice, bob]: &[Trustee; 2], account: &str) {
    let (url, payee) = (chain.endpoint(), Bitcoin::payee(9));
    refused(alice.try_run(&format!("vote a --pay {payee} --amount 1BTC")), 2, "no root");
    let wrong = chain.fund(&payee, 50_000).to_string();
    let propose = ["rules", "propose", "--no-handover", "--start", &wrong, "--rpc-url", &url, "--json"];
    refused(alice.home.run(&propose), 2, "BAD_ROOT");
    let unchecked = alice.run(&format!("rules propose --no-handover --start {wrong}"));
    assert!(unchecked["warnings"].to_string().contains("not checked"));
    bob.until("rules diff", "rules:2:1");
    for diff in [["rules", "diff", "--rpc-url", &url], ["rules", "diff", "--config", CONFIG]] {
        let said = bob.home.run(&diff).expect(0).stdout;
        assert!(said.contains("do not vote"), "{said}");
    }
    refused(bob.home.run(&["rules", "vote", "--rpc-url", &url, "--json"]), 2, "BAD_ROOT");
    let core = BitcoinProxy::core(chain);
    let (url, cookie) = (core.endpoint(), cookie(&core));
    let said = bob.home.run(&["rules", "diff", "--rpc-url", &url, "--rpc-cookie-path", &cookie, "--rpc-ca-path", "own/ca.crt"]).expect(0).stdout;
    assert!(said.contains("do not vote"), "{said}");
    refused(bob.home.run(&["rules", "vote", "--rpc-url", &url, "--rpc-cookie-path", &cookie, "--rpc-ca-path", "own/ca.crt", "--json"]), 2, "BAD_ROOT");
    refused(bob.home.run(&["rules", "propose", "--no-handover", "--start", &wrong, "--rpc-url", &url, "--rpc-cookie-path", &cookie, "--rpc-ca-path", "own/ca.crt", "--json"]), 2, "BAD_ROOT");
    refused(bob.try_run("rules vote --rpc-url none --json"), 1, "does not pay the account");

    let root = chain.fund(account, 100_000_000).to_string();
    alice.home.vote(&["rules", "propose", "--no-handover", "--start", &root, "--config", CONFIG]);
    for it in all {
        it.until("rules diff", "rules:2:2");
        it.home.vote(&["rules", "vote", "rules:2:2", "--config", CONFIG]);
    }
    for it in all {
        it.until("rules show", &root);
        it.until_ready();
    }
}

fn pay(chain: &Bitcoin, all @ [alice, bob]: &[Trustee; 2], id: &str) {
    let payee = Bitcoin::payee(1);
    let other = |tx_id, to: &str, amount| format!("vote {tx_id} --pay {to} --amount {amount}");
    for it in all {
        it.home
            .vote(&["vote", "rent", "--pay", &payee, "--amount", "0.05 BTC"]);
    }
    until("the transaction", || chain.mempool().pop());
    chain.mine(1);
    bob.until("status rent", "CONFIRMED");
    assert_eq!(chain.received(&payee), [5_000_000]);
    bob.run("certificate rent -o rent.proof");
    let said = bob
        .try_run(&format!("verify rent.proof --cluster-id {id}"))
        .expect(0)
        .stdout;
    assert!(said.contains(&format!("pay 0.05 BTC to {payee}")), "{said}");
    let mainnet = "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4";
    for (words, code, why) in [
        (other("b", mainnet, "1BTC"), 2, "another network"),
        (other("b", &payee[..payee.len() - 1], "1BTC"), 2, "checksum"),
        (other("b", &payee, "545sat"), 2, "dust"),
        (other("b", &payee, "2BTC"), 2, "INSUFFICIENT_FUNDS"),
        (other("b", &payee, "0.05BTC"), 2, "SAME_CALL"),
        (other("rent", &payee, "0.5BTC"), 2, "DISSENT"),
        ("vote --again rent".into(), 2, "--replace"),
        ("certificate rent --transaction".into(), 1, "no transaction"),
        ("benchmark".into(), 2, "costs money"),
        (format!("chain repair -c {CONFIG}"), 2, "REPAIR_UNSUPPORTED"),
    ] {
        refused(alice.try_run(&format!("{words} --json")), code, why);
    }
}

/// Returns the new address.
fn add_a_trustee_without_a_handover(chain: &Bitcoin, all: &[Trustee; 2], id: &str) -> String {
    let (alice, carol) = (&all[0], Trustee::new("carol"));
    alice.run("setup invite --trustees carol");
    carol.join(alice, &format!("--rpc-url {}", chain.endpoint()));
    let preview = alice
        .home
        .vote(&[
            "rules",
            "propose",
            "--add",
            "carol.enrolment",
            "--dry-run",
            "--json",
        ])
        .json();
    assert!(alice.run("rules diff")["proposals"][0].is_null());
    let new = text(&preview["rules"]["account"]);
    let root = chain.fund(new, 50_000);
    alice.run(&format!(
        "rules propose --add carol.enrolment --no-handover --start {root} --config {CONFIG}"
    ));
    let diff = alice.try_run("rules diff").stdout;
    for words in [
        new,
        "all money stays behind",
        "chain keys of alice, bob",
        "can pay twice",
        "two starting points",
    ] {
        assert!(diff.contains(words), "{words}: {diff}");
    }
    for it in all {
        it.until("rules diff", "rules:3:1");
        refused(it.try_run("rules vote --yes"), 1, "--leave BTC");
        it.run("rules vote --leave BTC");
    }
    alice.until("rules show", new);
    alice.until("status --json", "the old address of epoch 2");
    alice.run("rules export -o now.rules");
    alice.run("setup finish carol.enrolment --rules now.rules");
    alice.send("club.cluster", &carol);
    let accepted = carol.run(&format!("setup accept club.cluster --cluster-id {id}"));
    assert_eq!(accepted["account"], new);
    new.into()
}

#[test]
#[ignore = "needs btcd"]
fn a_terminal_is_asked_for_the_network_and_mistakes_are_named() {
    let (chain, me) = (Bitcoin::start(), &Trustee::new("me"));
    let (url, core) = (chain.endpoint(), BitcoinProxy::core(&chain));
    let invite = |flags: &str| {
        me.try_run(&format!(
            "setup invite --cluster club -t 1 --chain bitcoin --json {flags}"
        ))
    };
    let many = String::from_iter((0..21).map(|n| format!("n{n},")));
    refused(
        invite(&format!("--network regtest --trustees {many}")),
        2,
        "TOO_MANY_TRUSTEES",
    );
    for (flags, why) in [
        ("", "--network is missing"),
        ("--chain-id 1", "does not fit"),
        ("--network signet", "WRONG_CHAIN"),
        ("--network regtest --first-block 9999", "miss deposits"),
        ("--network regtest --confirmations 0", "confirmations"),
    ] {
        refused(
            invite(&format!("--trustees me --rpc-url {url} {flags}")),
            2,
            why,
        );
    }
    let said = answer(me, "setup invite", &format!("me\nclub\n1\nregtest\n{url}"));
    assert!(said.contains("from block 95, final at depth 6"), "{said}");
    let first = me.read("club.invitation");
    chain.mine(1);
    invite(&format!("--trustees me --network regtest --rpc-url {url}")).expect(0);
    assert_eq!(me.read("club.invitation"), first);

    let (url, cookie) = (core.endpoint(), cookie(&core));
    #[rustfmt::skip]
    let again = [
        "setup", "invite", "--cluster", "club", "--trustees", "me", "-t", "1", "--chain", "bitcoin",
        "--network", "regtest", "--first-block", "7", "--confirmations", "2",
        "--rpc-url", &url, "--rpc-cookie-path", &cookie,
    ];
    answer(
        me,
        "setup join club.invitation",
        &format!("me\n{}\n{url}", me.address),
    );
    me.home.run(&again).expect(0);
    let finished = me.run("setup finish me.enrolment");
    let accept = format!(
        "setup accept club.cluster --cluster-id {}",
        text(&finished["cluster_id"])
    );
    refused(me.try_run(&accept), 1, "differ from your invitation");
    let signer = format!("--chain-signer {url} --chain-address 0x{}", "1".repeat(40));
    refused(
        me.try_run(&format!("setup join club.invitation {signer}")),
        2,
        "cannot sign for Bitcoin",
    );
    me.home
        .run(&[
            "setup",
            "join",
            "club.invitation",
            "--rpc-cookie-path",
            &cookie,
        ])
        .expect(0);
    assert!(me.read(CONFIG).contains(&cookie));
    let said = me.try_run(&accept).expect(0).stdout;
    assert!(
        said.contains("--no-handover --start") && !said.contains("safe create"),
        "{said}"
    );
}

#[test]
#[ignore = "needs btcd"]
fn a_dry_run_waits_for_a_deposit_and_pays_from_it() {
    let (chain, home, payee) = (Bitcoin::start(), Home::new(), Bitcoin::payee(1));
    let core = BitcoinProxy::core(&chain);
    let mut command = home.command();
    command.args([
        "dry-run",
        &core.endpoint(),
        "--network",
        "regtest",
        "--pay",
        &payee,
    ]);
    command.args(["--rpc-cookie-path", &cookie(&core), "--minutes", "5"]);
    let child = command.stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
    let mut child = Running(child.expect("the binary runs"));
    let mut said = BufReader::new(child.0.stderr.take().expect("a pipe")).lines();
    let asked = said.next().expect("a line").expect("text");
    chain.fund(asked.split_once(" sat to ").expect(&asked).1, 50_000);
    let status = mine_until(&chain, "the dry run", || {
        child.0.try_wait().expect("a status")
    });
    assert!(status.success(), "{:?}", Vec::from_iter(said));
    assert_eq!(chain.received(&payee), [1_000]);
    let plan = format!("chain recover plan -c quorate-dry-run/regtest/alice.toml --to {payee}");
    // An endpoint from the command line does not get the configured cookie.
    let other = format!("{plan} --rpc-url {}", core.endpoint());
    home.run(&Vec::from_iter(other.split(' '))).expect(3);
    run(&home, &plan);
}
