//! Tests the commands and the pages with the accounts of `quorate dev`.

use quorate_testkit::devnet::Devnet;
use quorate_testkit::regtest::Regtest;
use serde_json::{Value, json};

use super::{reading, says, try_run};
use crate::common::chain::Chain;
use crate::common::ui::Ui;
use crate::common::{Dev, Home, has, run, text, until};

pub(super) const ALL: [&str; 4] = ["anvil", "bitcoin", "cosmos", "solana"];

const SHEET: &str = "id,Account,payee,amount,asset\n\
    a,anvil,acme,1.5,ETH\nb,Bitcoin,acme,0.25,BTC\nc,cosmos,acme,12,ATOM\nd,solana,acme,2,SOL\n";

fn write(home: &Home, file: &str, text: &str) {
    std::fs::write(home.path().join(file), text).expect(file);
}

fn every_account_starts_with_its_own_policy(home: &Home) {
    run(home, "dev start node1 --account bitcoin --data-dir cluster");
    until("all accounts to resume", || {
        (try_run(home, "resume --all-accounts").code == 0).then_some(())
    });
    let config = "cluster/node1/config.toml";
    for (name, amount) in ALL
        .into_iter()
        .zip(["0.002 ETH", "0.0002 BTC", "1 ATOM", "0.02 SOL"])
    {
        let said = says(
            home,
            0,
            &format!("policy init {name}.toml --config {config} --account {name}"),
        );
        says(
            home,
            0,
            &format!("policy check {name}.toml --config {config} --account {name}"),
        );
        let applied = run(home, crate::rules::printed(&said));
        assert_eq!(
            [&applied["taken"], &applied["warnings"]],
            [&json!(true), &json!([])]
        );
        let id = format!("trial-{name}");
        home.vote(&[
            "request",
            &id,
            "--account",
            name,
            "--pay",
            "acme",
            "--amount",
            amount,
            "--yes",
        ]);
        let approved = home.vote(&["approve", &id, "--account", name, "--yes", "--json"]);
        assert_eq!(approved.json()["answered"], 1);
    }
    has(
        &says(
            home,
            2,
            &format!("policy apply anvil.toml --config {config} --account solana"),
        ),
        &["another account"],
    );
    run(home, "rules propose --dissent outvote --account bitcoin");
    let said = says(home, 0, "rules diff --account bitcoin");
    has(
        &says(home, 0, "rules diff"),
        &["nothing is proposed", crate::rules::printed(&said)],
    );
    let vote = format!("{} --config {config}", crate::rules::printed(&said));
    has(&says(home, 0, &vote), &["allowed", "recorded"]);
}

fn a_spreadsheet_pays_on_every_chain(home: &Home, dev: &Dev) {
    let books = run(home, "addresses --all-accounts");
    let acme = |at: usize| text(&books["accounts"][at]["payees"][0]["address"]);
    let before = Chain::of(dev).balance(acme(0));
    for (wrong, why) in [("Bitcoin", "base"), ("Bitcoin", ""), ("anvil", "solana")] {
        write(home, "wrong.csv", &SHEET.replace(wrong, why));
        has(
            &says(home, 2, "request --file wrong.csv --yes"),
            &["1 error", "Nothing was signed"],
        );
    }
    write(home, "wrong.csv", &SHEET.replace("Account", "Network"));
    has(
        &says(home, 2, "request --file wrong.csv --yes --account anvil"),
        &["--column account="],
    );
    write(home, "wrong.csv", &SHEET.replace("\nb,", "\nA,"));
    has(
        &says(home, 2, "request --file wrong.csv --yes"),
        &["DOUBTFUL_FILE", "letter case"],
    );
    write(home, "pay.csv", SHEET);
    has(
        &says(home, 0, "request --file pay.csv --yes --account cosmos"),
        &["only the rows for the account cosmos", "1 requested"],
    );
    has(
        &says(home, 0, "request --file pay.csv --yes"),
        &[
            "account anvil, on chain 31337",
            "account bitcoin, on Bitcoin (regtest)",
            "cosmos: 0 requested, 1 already",
            "solana: 1 requested",
        ],
    );
    let inbox = run(home, "inbox --all-accounts");
    for (at, id) in ["a", "b", "c", "d"].into_iter().enumerate() {
        assert_eq!(inbox["accounts"][at]["account"], ALL[at]);
        assert_eq!(inbox["accounts"][at]["payments"][3]["tx_id"], id);
    }
    assert_eq!(
        run(home, "approve --file pay.csv --yes")["accounts"][3]["answered"],
        1
    );
    until("four payments", || {
        (run(home, "export --all-accounts")["payments"]
            .as_array()?
            .len()
            == 4)
            .then_some(())
    });
    let export = says(home, 0, "export --all-accounts");
    has(
        &export,
        &[
            "description,people,account,requested_by\r",
            ",anvil,",
            "\r\nb,",
            ",solana,",
        ],
    );
    says(home, 0, "export --all-accounts -o all.xlsx");
    let only = run(home, "export --all-accounts --asset BTC");
    assert!(only["payments"][0]["tx_id"] == "b" && only["payments"][1].is_null());

    let url = |name| text(&dev.ready()["accounts"][name]["chain"]["rpc_url"]).to_owned();
    let port = |name| {
        url(name)
            .rsplit(':')
            .next()
            .and_then(|it| it.parse().ok())
            .expect("a port")
    };
    assert_eq!(
        Chain::of(dev).balance(acme(0)) - before,
        1_500_000_000_000_000_000
    );
    assert_eq!(
        Devnet::Cosmos(port("cosmos")).balance(acme(2)).ok(),
        Some(12_000_000)
    );
    assert_eq!(
        Devnet::Solana(port("solana")).balance(acme(3)).ok(),
        Some(2_000_000_000)
    );
    let height = run(home, "export --account bitcoin")["payments"][0]["block_number"].to_string();
    let block = Regtest::at(&url("bitcoin"))
        .and_then(|it| it.block(height.trim_matches('"').parse().expect("a height")));
    let paid = quorate_testkit::regtest::output(acme(1), 25_000_000).expect("an output");
    assert!(
        block
            .expect("a block")
            .txdata
            .iter()
            .any(|it| it.output.contains(&paid))
    );
}

fn no_account_is_guessed(home: &Home, dev: &Dev) {
    for words in [
        "inbox --page-token x",
        "list --page-token x",
        "watch --from 2",
        "give-up a",
        "resume",
        "request x --pay acme --amount 1BTC",
        "vote x --value 1",
    ] {
        has(
            &says(home, 2, words),
            &["ACCOUNT_REQUIRED", "anvil, bitcoin, cosmos, solana"],
        );
    }
    has(&says(home, 2, "inbox --account base"), &["UNKNOWN_ACCOUNT"]);

    // The certificates are good on every port, but the cluster id is not.
    let [first, added] = ["anvil", "cosmos"].map(|it| dev.ready()["accounts"][it].take());
    let at = |account: &Value| {
        let flag = |name| format!(" --{name} {}", text(&account["nodes"][0][name]));
        ["endpoint", "cacert", "cert", "key"].map(flag).concat()
    };
    let named = |account: &Value| format!("--cluster-id {}", text(&account["cluster_id"]));
    has(
        &says(home, 1, &format!("vote x --abstain {}", at(&added))),
        &["CLUSTER_NOT_NAMED"],
    );
    for (port, id) in [(&first, &added), (&added, &first)] {
        for command in ["vote x --abstain", "watch"] {
            has(
                &says(home, 1, &format!("{command} {} {}", at(port), named(id))),
                &["WRONG_CLUSTER"],
            );
        }
    }
    says(home, 0, &format!("status a {}", at(&first)));
    has(
        &says(home, 0, &format!("pause {}", at(&first))),
        &["does not reach bitcoin, cosmos, solana"],
    );
    says(home, 1, &format!("pause --all-accounts {}", at(&first)));
    run(home, "resume --account anvil");
    let endpoint = text(&added["nodes"][0]["endpoint"]);
    home.run(&[
        "status",
        "c",
        "--endpoint",
        endpoint,
        "--context",
        "node1",
        "--account",
        "cosmos",
    ])
    .expect(0);

    // Another person builds the same context by hand.
    let [cert, key] = ["operator_cert", "operator_key"].map(|it| text(&first["nodes"][0][it]));
    let operator = format!("--operator-cert {cert} --operator-key {key}");
    run(
        home,
        &format!(
            "config set-context own {} {} {operator}",
            at(&first),
            named(&first)
        ),
    );
    // Until the context has the other accounts, only the node knows them.
    write(
        home,
        "two.csv",
        "id,account,payee,amount,asset\nx,anvil,acme,1,ETH\ny,cosmos,acme,2,ETH",
    );
    has(
        &home
            .run(&["request", "--file", "two.csv", "--yes", "--node", "own"])
            .expect(2)
            .stderr,
        &[
            "DOUBTFUL_FILE",
            "the account \"cosmos\", but row 3 would be paid from anvil 0x",
        ],
    );
    let add = format!(
        "config set-context own --account atom --endpoint {endpoint} {}",
        named(&added)
    );
    has(&says(home, 2, &add), &["needs a name first"]);
    run(home, "config set-context own --account ether");
    run(home, &add);
    has(
        &says(home, 0, "addresses --proposed --all-accounts --node own"),
        &["own does not reach bitcoin, solana"],
    );
    let missed = ["own does not reach bitcoin, solana"];
    for command in ["resume --all-accounts", "status"] {
        let said = try_run(home, &format!("{command} --node own")).stderr;
        has(&said, &missed);
    }
    has(&says(home, 1, "doctor --all-accounts --node own"), &missed);
    has(&try_run(home, "doctor --context own").stdout, &missed);
    home.run(&[
        "status",
        "c",
        "--node",
        "own",
        "--account",
        "atom",
        "--cluster-id",
        text(&added["cluster_id"]),
    ])
    .expect(0);
}

fn an_id_is_used_on_one_account(home: &Home) {
    let request = |id, on| {
        format!(
            "request {id} --pay acme --amount 1{} --account {on}",
            if on == "cosmos" { "ATOM" } else { "SOL" }
        )
    };
    has(
        &says(home, 2, &format!("{} --yes", request("a", "cosmos"))),
        &["OTHER_ACCOUNT", "quorate status a --account anvil"],
    );
    let payee = Devnet::Cosmos(0).payee(1);
    has(
        &says(
            home,
            1,
            &format!("vote a --pay {payee} --amount 1ATOM --account cosmos --yes"),
        ),
        &["OTHER_ACCOUNT"],
    );
    for (similar, of) in [
        ("A", "a, which is CONFIRMED"),
        ("INV-0101", "inv-101, which is OPEN"),
    ] {
        has(
            &says(home, 0, &format!("{} --yes", request(similar, "solana"))),
            &[&format!("letter case from {of} on the account anvil")],
        );
    }
    has(
        &says(home, 4, "status a --account Solana"),
        &["Only the account solana", "--account anvil"],
    );
    let said = says(home, 4, "cancel a --account solana");
    has(&said, &["knows no request a.", "--account anvil"]);
    assert!(!said.contains("repeat that vote"), "{said}");
    has(
        &says(home, 2, &request("c", "cosmos")),
        &["ID_USED", "`quorate status c --account cosmos`"],
    );
    has(
        &says(home, 2, "request --again c --account cosmos"),
        &["`quorate status c --account cosmos`"],
    );
    // An open request does not hide that the invoice is paid.
    let same = "--pay acme --amount 12ATOM --account cosmos";
    says(home, 0, &format!("request C {same} --yes"));
    let said = says(home, 2, &format!("request third {same}"));
    let (before, _) = said.split_once("as C (open").expect(&said);
    has(before, &["as c (paid"]);
    has(
        &says(home, 2, &request("C", "solana")),
        &[
            "also OPEN on the account cosmos",
            "from c, which is CONFIRMED on the account cosmos",
        ],
    );
    // A request alone claims nothing, but the review finds it.
    says(home, 0, &format!("{} --yes", request("twice", "solana")));
    has(
        &says(home, 2, &request("twice", "cosmos")),
        &["this id is also OPEN on the account solana"],
    );
}

fn the_pages_show_all_accounts(ui: &Ui) {
    has(
        &ui.page("/"),
        &[
            "./accounts/solana/payment?tx_id=twice",
            "./accounts/anvil/review",
            "bitcoin-inv-101",
        ],
    );
    has(&ui.page("/balances"), &["ETH", "BTC", "ATOM", "SOL"]);
    has(&ui.page("/v1/payment?tx_id=a"), &["CONFIRMED"]);
    has(
        &ui.page("/accounts/cosmos/v1/payment?tx_id=c"),
        &["12 ATOM"],
    );
    has(&ui.page("/accounts/base/v1/rules"), &["UNKNOWN_ACCOUNT"]);
    has(&ui.get("/accounts/cosmos", &ui.bearer()).1, &["./cosmos/"]);
    let file = SHEET.replace("\nb,", "\nnew,");
    has(
        &ui.upload(
            "/accounts/bitcoin/upload",
            &[("act", "request")],
            file.as_bytes(),
        ),
        &[
            "Request 1 payment?",
            "bitcoin, on Bitcoin (regtest)",
            "1 for cosmos",
        ],
    );
}

fn a_wallets_list_means_what_it_says_on_every_chain(home: &Home, ui: &Ui) {
    let books = run(home, "addresses --all-accounts");
    let units = [
        ("ETH", "gwei"),
        ("BTC", "sats"),
        ("ATOM", "uatom"),
        ("SOL", "lamports"),
    ];
    for (at, (account, (asset, unit))) in ALL.into_iter().zip(units).enumerate() {
        let payee = text(&books["accounts"][at]["payees"][0]["address"]);
        let flags = format!("--file list.csv --yes --account {account} --id-prefix list");
        let check = |label: &str, asset: &str, round_down: &str, code, words: &str| {
            let file = format!("{payee},0.0200000000000000009,{label}");
            write(home, "list.csv", &file);
            let fields = [
                ("act", "request"),
                ("id_prefix", "list"),
                ("list_asset", asset),
                ("round_down", round_down),
            ];
            has(
                &ui.upload(
                    &format!("/accounts/{account}/upload"),
                    &fields,
                    file.as_bytes(),
                ),
                &[&words.replace("add --round-down", "tick “Round down”")],
            );
            let flag = if asset.is_empty() { "" } else { "--asset" };
            has(
                &says(
                    home,
                    code,
                    &format!("request {flags} {flag} {asset} {round_down}"),
                ),
                &[words],
            );
        };
        check("Rent", "", "", 2, "Name the unit of its amounts");
        check("Rent", asset, "", 2, "add --round-down to pay 0.02");
        check(unit, asset, "--round-down", 2, "column C names the unit");
        check(
            "mainnet",
            asset,
            "--round-down",
            2,
            "column C names the network",
        );
        check(
            "Rent",
            asset,
            "--round-down",
            0,
            "0.0200000000000000009 is rounded down to 0.02 ",
        );
        has(
            &says(
                home,
                0,
                &format!("approve --round-down {flags} --asset {asset}"),
            ),
            &["1 approved"],
        );
    }
}

fn another_spelling_is_found_on_another_account(home: &Home) {
    let book = run(home, "addresses --account solana");
    let acme = text(&book["payees"][0]["address"]);
    let file = format!("invoice,payee,amount,asset\n7,{acme},3,SOL");
    write(home, "moved.csv", &file);
    for act in [
        "request --invoice 7 --pay acme --amount 3ATOM",
        "approve acme::7",
    ] {
        says(home, 0, &format!("{act} --account cosmos --yes"));
        has(
            &says(home, 2, "request --file moved.csv --account solana --yes"),
            &["DOUBTFUL_FILE", "the same as in acme::7", "account cosmos"],
        );
    }

    // The wallet's list has paid this row on Cosmos, by address. No two accounts here share an
    // asset, so only `approve` gets as far as the doubts.
    let approve = "approve --file moved.csv --id-prefix list --account solana --yes";
    for (kept, has_moved) in [("", true), ("cosmos,acme,0.02,ATOM\n", false)] {
        let file = format!("account,payee,amount,asset\n{kept}solana,acme,0.02,ATOM");
        write(home, "moved.csv", &file);
        let said = try_run(home, approve).stderr;
        let doubt = "on the account cosmos pays the same payee";
        assert_eq!(said.contains(doubt), has_moved, "{said}");
        assert_eq!(said.contains(" --account cosmos`"), has_moved, "{said}");
    }
}

fn a_stopped_account_is_named_and_stops_no_other(home: &Home, ui: &Ui) {
    run(home, "dev stop node1 --account bitcoin --data-dir cluster");
    reading::a_stopped_account_hides_no_other(home);
    has(
        &says(home, 3, "inbox --all-accounts"),
        &["account bitcoin: ", "twice"],
    );
    has(
        &says(home, 3, "addresses --all-accounts"),
        &["account bitcoin: ", "SOL"],
    );
    has(
        &says(home, 3, "export --all-accounts -o cut.csv"),
        &["account bitcoin: "],
    );
    assert!(!home.path().join("cut.csv").exists());
    has(
        &says(home, 3, "status --timeout 30"),
        &["account bitcoin: ", "the node did not answer", " SOL"],
    );
    has(
        &says(home, 1, "doctor --all-accounts"),
        &["node1 (bitcoin)", "not compared"],
    );
    has(
        &says(home, 3, "approve --file pay.csv --yes"),
        &["account bitcoin: ", "--account"],
    );
    // This file may have moved its run's row on Bitcoin to Solana.
    write(
        home,
        "moved.csv",
        &SHEET.replace("b,Bitcoin,acme,0.25,BTC", "moved-b,solana,acme,3,SOL"),
    );
    let request = "request --file moved.csv --yes";
    has(
        &says(home, 2, request),
        &["DOUBTFUL_FILE", "the run has rows there"],
    );
    has(
        &says(home, 0, &format!("{request} --add-to-run")),
        &["solana: 1 requested"],
    );
    run(home, "cancel moved-b --account solana");
    has(&ui.page("/"), &["The account bitcoin is missing", "twice"]);
    has(
        &says(home, 0, "approve twice --account solana --yes"),
        &["the account bitcoin did not answer", "1 approved"],
    );

    let paused = home
        .command()
        .arg("pause")
        .env("QUORATE_ACCOUNT", "anvil")
        .output()
        .expect("the binary runs");
    let said = String::from_utf8_lossy(&paused.stdout);
    assert_eq!(
        (paused.status.code(), said.matches("is paused").count()),
        (Some(1), 3),
        "{said}"
    );
    assert_eq!(said.matches("1 of its 1").count(), 3, "{said}");
    has(
        &ui.page("/accounts/cosmos/payment?tx_id=C"),
        &["`quorate resume --account cosmos`"],
    );
    for command in ["status C --account cosmos", "inbox --all-accounts"] {
        has(
            &try_run(home, command).stdout,
            &["`quorate resume --account cosmos`"],
        );
    }
    run(home, "dev start node1 --account bitcoin --data-dir cluster");
    assert_eq!(
        says(home, 0, "resume --all-accounts")
            .matches("has resumed")
            .count(),
        3
    );
}

fn a_pause_on_the_pages_covers_all_accounts(home: &Home, ui: &Ui) {
    let paused_for = |reason| {
        let all = ALL.map(|it| {
            ui.page(&format!("/accounts/{it}/v1/policy"))
                .contains(reason)
        });
        try_run(home, "resume --all-accounts");
        all
    };
    until("the restarted account", || {
        ui.page("/accounts/bitcoin/v1/rules")
            .contains("threshold")
            .then_some(())
    });
    ui.post("/v1/pause", "application/json", r#"{"reason":"only one"}"#);
    assert_eq!(paused_for("only one"), [true, false, false, false]);

    // The context `own` has two of the accounts, under other names.
    let missed = ["may still pay", "does not reach bitcoin, solana"];
    has(
        &says(home, 1, "pause --node own --reason outdated-context"),
        &missed,
    );
    let paused = home
        .run(&["pause", "--node", "own", "--json"])
        .expect(1)
        .json();
    assert_eq!(paused["missed_accounts"], json!(["bitcoin", "solana"]));
    let paused = run(home, "pause --node own --account atom");
    assert_eq!(paused["missed_accounts"], Value::Null);
    let partial = Ui::start_with(home, &["--node", "own"]);
    let cancel = "/run?by=node1&expires=1&act=cancel";
    has(&partial.page(cancel), &["does not reach bitcoin, solana"]);
    assert!(!ui.page(cancel).contains("does not reach"));
    let page = partial.submit("/act?do=pause", "reason=again");
    has(&page, &missed);
    has(&page, &["Not all accounts are paused"]);
    assert_eq!(paused_for("outdated-context"), [true, false, true, false]);

    let [other, own] = ["cosmos", "bitcoin"].map(|it| format!("/accounts/{it}/act?do=pause"));
    has(&ui.page("/"), &["act?do=pause"]);
    has(
        &ui.submit(&other, "reason=stolen+laptop"),
        &["All accounts are paused"],
    );
    assert_eq!(paused_for("stolen laptop"), [true; 4]);

    run(home, "dev stop node1 --account bitcoin --data-dir cluster");
    for path in [other, own] {
        has(&ui.page(&path), &["on all accounts", "name=\"reason\""]);
        has(
            &ui.submit(&path, "reason=stolen+phone"),
            &[
                "Not all accounts are paused",
                "The account bitcoin has not confirmed",
            ],
        );
        assert_eq!(paused_for("stolen phone"), [true, false, true, true]);
    }
}

#[test]
#[ignore = "make test-all"]
fn one_trustee_pays_on_four_chains() {
    let home = &Home::new();
    let dev = &Dev::start(home, &["--chain", &ALL.join(","), "--nodes", "1"]);
    a_spreadsheet_pays_on_every_chain(home, dev);
    reading::every_account_is_read(home);
    reading::an_id_is_found_on_its_account(home);
    reading::no_account_overwrites_the_file_of_another(home);
    no_account_is_guessed(home, dev);
    an_id_is_used_on_one_account(home);
    let ui = &Ui::start(home);
    the_pages_show_all_accounts(ui);
    super::wording::a_page_keeps_what_was_typed_and_names_the_account(home, ui);
    a_wallets_list_means_what_it_says_on_every_chain(home, ui);
    another_spelling_is_found_on_another_account(home);
    super::runs::a_corrected_run_keeps_its_other_accounts(home, ui);
    a_stopped_account_is_named_and_stops_no_other(home, ui);
    a_pause_on_the_pages_covers_all_accounts(home, ui);
    super::stopping::a_stop_reaches_every_account(home, dev);
    every_account_starts_with_its_own_policy(home);
    reading::a_policy_is_read_on_its_own_account(home);
}
