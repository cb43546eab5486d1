//! Tests that limits, balances, signals and reviews work on a chain other than Ethereum.

use crate::common::statement::{ALL, Statement};
use crate::common::ui::Ui;
use crate::common::{Home, has, run, until, until_status};
use crate::policy::{alone, until_policy};

const POLICY: &str = "
    [[limit]]
    name = 'daily'
    amount = '100 USD'
    window = '24h'

    [[rule]]
    name = 'any payment'
    result = 'allow'
";

#[test]
fn payments_on_the_ledger_pass_the_same_guards() {
    let home = &Home::new();
    let _dev = alone(home, &["--payments"]);
    let plan = "chain recover plan --to dev:acme --config cluster/node1/config.toml --json";
    let plan = home.run(&Vec::from_iter(plan.split(' '))).expect(2);
    assert_eq!(plan.error()["reason"], "RECOVERY_UNSUPPORTED");
    let path = "cluster/node1/data/policy.toml";
    std::fs::write(home.path().join(path), POLICY).unwrap();
    let refused = home.run(&["policy", "check", path]).expect(2).stderr;
    assert!(refused.contains("--rules"), "{refused}");
    let checked = run(
        home,
        &format!("policy check {path} --rules cluster/genesis.rules"),
    );
    until_policy(home, "node1", |it| {
        it["fingerprint"] == checked["fingerprint"]
    });
    let pay = |id, payee, amount, wanted: &str| {
        let review = home.vote(&["request", id, "--pay", payee, "--amount", amount, "--yes"]);
        home.vote(&["approve", id, "--yes"]);
        until_status(home, "node1", id, |it| {
            it["requests"].to_string().contains(wanted)
        });
        review.stdout + &review.stderr
    };

    pay("first", "acme", "60 USD", "CONFIRMED");
    // Another spelling of the address is the same payee, and falls under the same limit.
    let review = pay("second", "DEV:Acme", "60.00 usd", "has no room");
    assert!(review.contains("also appears as first"), "{review}");
    let review = pay("large", "dev:a-acme", "2000000 EUR", "waits for money");
    assert!(review.contains("begins and ends like dev:acme"), "{review}");

    // The bytes of a payment are a payment, however they are submitted.
    let direct = |id, text: &str| home.run(&["vote", id, "--data", &hex::encode(text)]);
    let refused = direct("direct", "pay 1.00 USD to dev:acme").stderr;
    assert!(refused.contains("limit \"daily\""), "{refused}");
    direct("overdrawn", "pay 2000000.00 EUR to dev:acme").expect(0);
    until_status(home, "node1", "overdrawn", |it| it["state"] == "FAILED");
    let again = home.run(&["request", "--again", "overdrawn", "--json"]);
    assert_eq!(again.expect(2).error()["reason"], "NO_SHARED_MARKER");

    let assets = &run(home, "addresses")["assets"];
    assert_eq!(
        [0, 1].map(|at| &assets[at]["balance"]),
        ["999940", "1000000"]
    );
    let paid = until("the export", || {
        run(home, "export")["payments"].get(0).cloned()
    });
    assert_eq!([&paid["tx_id"], &paid["payee"]], ["first", "dev:acme"]);
    let warning = |payee| home.run(&["export", "--payee", payee]).expect(0).stderr;
    assert!(warning("acmee").contains("Check its spelling"));
    assert!(!warning("Acme").contains("warning"));
    let unknown = home.run(&["export", "--asset", "USDX", "--json"]);
    assert_eq!(unknown.expect(2).error()["reason"], "UNKNOWN_ASSET");
    check_statement(home);
}

/// The account has opened with a million of each asset, and has paid 60 USD.
fn check_statement(home: &Home) {
    let statement = Statement::of(home, ALL);
    statement.assert_totals(0, 0, [1_000_000, 0, 60, 0, 0, 999_940]);
    statement.assert_splits(home);
    let people = &statement.lines("payment")[0]["approved_by_people"];
    assert_eq!(
        *people,
        run(home, "export")["payments"][0]["approved_by_people"]
    );
    assert!(people[0].is_string(), "{people}");
    let later = Statement::of(home, "--from 2999-01-01");
    later.assert_totals(0, 0, [999_940, 0, 0, 0, 0, 999_940]);
    let before = Statement::of(home, "--from 2020-01-01 --to 2020-01-31");
    before.assert_totals(0, 0, [1_000_000, 0, 0, 0, 0, 1_000_000]);
    let export = |flags: &str| {
        let words = format!("export --statement {flags}");
        home.run(&Vec::from_iter(words.split_whitespace()))
    };
    has(
        &export(ALL).expect(0).stdout,
        &[",USD,-60,first,dev:acme,acme,,node1,"],
    );
    let said = export(&format!("{ALL} -o all.xlsx")).expect(0).stdout;
    has(
        &said,
        &["999940", "agrees with the chain", "exported to all.xlsx"],
    );
    has(&export("").expect(2).stderr, &["--from"]);
    export(&format!("{ALL} --payee acme")).expect(2);

    let (ui, address) = (Ui::start(home), &statement.0["summary"]["address"]);
    crate::common::search::agrees_with_the_lists(&ui);
    let address = format!("<code>{}</code>", address.as_str().unwrap());
    has(&ui.page("/balances"), &[&address, "./statement"]);
    has(
        &ui.page("/statement"),
        &["\"true\">This month", "tx_id=first"],
    );
    has(
        &ui.page("/statement?from=2020-01-01&to="),
        &[
            "999\u{202f}940.00",
            "-60.00 USD",
            "./payment?tx_id=first",
            "./v1/statement?from_ms=1577836800000",
        ],
    );
    has(
        &ui.page("/statement?from=2020-02-01&to=2020-01-31"),
        &["Swap the two dates"],
    );
    has(
        &ui.page("/v1/statement?from_ms=5&until_ms=5"),
        &["until_ms"],
    );
}

#[test]
fn a_genesis_names_its_assets() {
    let home = &Home::new();
    run(home, "certs request --cluster shop --node-id ann --dir ann");
    let init = |more: &[&str]| {
        let rest = Vec::from_iter("--cluster shop -t 1 --members ann -o genesis.rules".split(' '));
        home.run(&[&["rules", "init", "--asset"], more, &rest].concat())
    };
    for (flags, words) in [
        (&["1,000 USD"][..], "without thousands separators"),
        (&["5 US$"], "1 to 8 capital letters"),
        (&["5 USD", "--asset", "6 usd"], "named twice"),
        (&["5 USD", "--chain", "none"], "remove --asset"),
    ] {
        let refused = init(flags).expect(2).stderr;
        assert!(refused.contains(words), "{refused}");
    }
    let made = init(&["1000.00 usd", "--asset", "5 JPY"]).expect(0).stdout;
    assert!(made.contains("opened with 1000.00 USD, 5 JPY"), "{made}");
}
