//! Tests that a handover leaves no known token without consent, and that what it leaves is reported.

use quorate_testkit::devnet::Devnet;
use serde_json::json;

use super::{Club, has, start, text};
use crate::common::trustee::{CONFIG, Trustee};
use crate::common::ui::Ui;
use crate::common::until;

/// Sends a token to an address, and returns the token's address. Solana gets a new mint for a name.
fn deposit(chain: Devnet, token: &str, to: &str, units: u64) -> String {
    if let Devnet::Cosmos(_) = chain {
        chain
            .order(json!({"Fund": to, "Coins": format!("{units}{token}")}))
            .expect("tokens");
        return token.to_owned();
    }
    let mint = match token.parse::<quorate_solana_rules::Pubkey>() {
        Ok(_) => json!(token),
        Err(_) => chain.ask("test_createMint", json!([{}])).expect("a mint"),
    };
    chain
        .ask("test_mintTo", json!([mint, to, units]))
        .expect("tokens");
    text(&mint).to_owned()
}

fn left_behind(trustee: &Trustee) -> String {
    let status = trustee.until_json("status", |status| {
        status["accounts"][0]["left_behind"].is_array()
    });
    status["accounts"][0]["left_behind"].to_string()
}

fn leave_only_what_is_named(kind: fn(u16) -> Devnet) {
    let node = start(kind);
    let chain = node.chain;
    let mut club = Club::found(chain, &["alice", "dave", "erin"], "-t 2 --yes");
    let old = club.account();
    let [alice, dave, _] = &club.trustees[..] else {
        unreachable!()
    };
    let usd = deposit(chain, "uusdc", &old, 474_900);
    let eur = deposit(chain, "uosmo", &old, 700);
    let book = format!(
        "tokens.USD = {{ address = '{usd}', decimals = 6 }}\ntokens.EUR = {{ address = '{eur}', decimals = 6 }}"
    );
    alice.write("own/data/address-book.toml", &book);
    alice.until("addresses", "0.0007");

    // To Dave, whose address book is empty, both tokens are a stranger's. He types first.
    let change = format!("rules change --threshold 3 --yes --config {CONFIG}");
    dave.run(&change);
    alice.until("rules diff", "rules:2:1");
    let held = alice.try_run(&change).expect(1);
    has(
        &held.stderr,
        &[
            "CONSENT_REQUIRED",
            "0.4749 USD",
            "0.0007 EUR",
            "--move",
            &usd,
        ],
    );
    has(&held.stdout, &["stays at", &old, "a new starting point"]);

    // A balance that cannot be read holds the vote too, unless the operator names it.
    let question = match chain {
        Devnet::Cosmos(_) => json!(hex::encode(&eur)),
        Devnet::Solana(_) => chain
            .ask("test_mintTo", json!([eur, old, 0]))
            .expect("a token account"),
    };
    club.endpoints[0].set_failing(question.as_str());
    let held = alice.try_run("rules vote --leave USD --yes").expect(1);
    has(&held.stderr, &["EUR, whose balance cannot be read"]);
    alice.run(&format!(
        "rules change --threshold 3 --move usd --leave EUR --yes --config {CONFIG}"
    ));
    club.endpoints[0].set_failing(None);
    dave.until("rules diff", "rules:2:2");
    dave.run(&format!("{change} --move {usd}"));
    until("the new account", || (alice.account() != old).then_some(()));
    alice.until("addresses", "0.4749");
    let report = format!("0.0007 EUR is at {old}");
    alice.until("status --json", &report);
    // A node judges its conditions once a second, so `doctor` can be that much later.
    alice.until("doctor --json", &report);
    has(
        &alice.try_run("doctor --json").stdout,
        &[&report, "chain dismiss EUR --epoch 1"],
    );
    has(&Ui::start(&alice.home).page("/balances"), &[&report]);
    // The handover has taught Dave's node the token, so his next proposal takes it along.
    dave.until(
        &format!("rules propose --threshold 2 --dry-run --config {CONFIG}"),
        &usd,
    );

    // Neither a restart nor an emptied address book ends the report.
    club.nodes[0] = None;
    alice.write("own/data/address-book.toml", "");
    club.nodes[0] = Some(alice.start());
    has(
        &left_behind(alice),
        &[&format!("700 units of the token {eur}")],
    );
    alice.write("own/data/address-book.toml", &book);
    for wrong in ["USD --epoch 2", "EUR --epoch 9", "GBP --epoch 1"] {
        alice.try_run(&format!("chain dismiss {wrong}")).expect(2);
    }
    has(
        text(&alice.run("chain dismiss eur --epoch 1")["dismissed"]),
        &[&report],
    );
    club.nodes[0] = None;
    club.nodes[0] = Some(alice.start());
    assert!(!left_behind(alice).contains(&eur));

    // A further deposit is reported again. A node reads all balances when it starts.
    club.nodes[0] = None;
    deposit(chain, &eur, &old, 100);
    super::fund(chain, &old, 1);
    club.nodes[0] = Some(alice.start());
    alice.until("status", "0.0008 EUR is at");

    let signers = match chain {
        Devnet::Solana(_) => "--signers alice,dave",
        Devnet::Cosmos(_) => "",
    };
    let plan = format!(
        "chain recover plan --epoch 1 --to {} {signers} --config {CONFIG}",
        chain.payee(1)
    );
    for flags in ["--token EUR --output named.plan", "--output recovery.plan"] {
        assert_eq!(
            alice.run(&format!("{plan} {flags}"))["amounts"][1]["units"],
            "800"
        );
    }
    for (from, to) in [(alice, dave), (dave, alice)] {
        from.run(&format!(
            "chain recover sign recovery.plan --yes --config {CONFIG}"
        ));
        from.send("recovery.plan", to);
    }
    alice.run(&format!(
        "chain recover send recovery.plan --config {CONFIG}"
    ));
    until("the end of the report", || {
        (left_behind(alice) == "[]").then_some(())
    });
}

#[test]
#[ignore = "make test-all"]
fn only_a_named_token_stays_behind_on_solana() {
    leave_only_what_is_named(Devnet::Solana);
}

#[test]
#[ignore = "make test-all"]
fn only_a_named_token_stays_behind_on_cosmos() {
    leave_only_what_is_named(Devnet::Cosmos);
}
