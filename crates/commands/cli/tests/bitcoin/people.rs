//! Tests what requesters, approvers and operators see of payments in bitcoin.

use quorate_testkit::servers::Bitcoin;

use super::{Club, mine_until};
use crate::common::people::People;
use crate::common::statement::{ALL, Statement};
use crate::common::trustee::CONFIG;
use crate::common::{Home, metrics, run, until};
use crate::policy::{data_dir, until_policy};

const BASE58: &str = "mipcBbFg9gMiCh81Kj8tqqdgoZub1ZJRfn";

const POLICY: &str = r#"
limit = [{ name = "daily", amount = "100 BTC", window = "24h" }]
rule = [{ name = "all", up_to = "7000000000 sat", result = "approve" }]"#;

/// Checks that a text has these parts, and none of Ethereum's words.
#[track_caller]
fn has(text: &str, parts: &[&str]) {
    crate::common::has(text, parts);
    let is_foreign = |it: &&str| {
        it.starts_with("0x")
            || ["wei", "gwei", "ETH", "ether", "gas", "wallet", "Safe"].contains(it)
    };
    let foreign = text
        .split(|it: char| !it.is_alphanumeric() && !"_\"".contains(it))
        .find(is_foreign);
    assert_eq!(foreign, None, "{text}");
}

impl People<Bitcoin> {
    #[track_caller]
    fn until_has(&self, words: &str, part: &str) {
        has(&self.until_says(words, part), &[]);
    }

    fn mistakes_are_refused_by_name(&self) {
        for (payee, amount, why) in [
            (
                "bc1qw508d6qejxtdg4y5r3zarvary0c5xw7kv8f3t4",
                "1BTC",
                ["BAD_ADDRESS", "another network"],
            ),
            (&BASE58.to_lowercase(), "1BTC", ["BAD_ADDRESS", "checksum"]),
            ("acme", "545sat", ["BAD_AMOUNT", "dust"]),
            ("acme", "600.5sat", ["BAD_AMOUNT", "decimals"]),
        ] {
            has(
                &self.says(&format!(
                    "request bad --pay {payee} --amount {amount} --yes --json"
                )),
                &why,
            );
        }
    }

    fn a_spreadsheet_is_paid_and_exported(&self) {
        let payee = Bitcoin::payee(1);
        let rows = format!(
            "id,payee,amount,asset\na,{},0.05,BTC\nb,{BASE58},7000,sat\n",
            payee.to_uppercase()
        );
        std::fs::write(self.home.path().join("pay.csv"), rows).expect("a file");
        self.until_has("addresses", " 50 ");
        has(
            &self.says("request --file pay.csv --yes"),
            &[
                &payee,
                "total: 0.05007 BTC",
                "balance 50,",
                "fee: about 0.0000",
            ],
        );
        run(&self.home, "approve --file pay.csv --yes");
        self.until_state("a", "CONFIRMED");
        let paid = &self.until_state("b", "CONFIRMED")["submission"];
        assert_eq!(
            [&payee, BASE58].map(|it| self.chain.received(it)),
            [[5_000_000], [7_000]]
        );
        let spans = r#"quorate_stage_duration_seconds_count{stage="submission.submit"}"#;
        until("a span for each payment", || {
            (metrics(&self.dev.node(1)).get(spans) == Some(&2.0)).then_some(())
        });
        let txid = paid["transaction_hash"].as_str().expect("a hash");
        assert!(
            self.chain
                .transactions()
                .iter()
                .any(|it| it.compute_txid().to_string() == txid)
        );
        has(&paid["attempt_ids"].to_string(), &[txid]);
        for text in [
            self.says("status b"),
            self.says("export"),
            self.ui.page("/payment?tx_id=b"),
            self.ui.page("/ballot?tx_id=b"),
        ] {
            has(&text, &[txid, BASE58, "0.00007"]);
        }
        for text in [
            self.says("info"),
            self.ui.page("/health"),
            self.ui.page("/balances"),
        ] {
            has(&text, &["49.949", "BTC"]);
        }
    }

    fn the_whole_balance_leaves_nothing_for_the_fee(&self) {
        let book = run(&self.home, "addresses");
        let all = book["assets"][0]["balance"].as_str().expect("a balance");
        has(
            &self.says(&format!("request all --pay acme --amount {all}BTC --yes")),
            &["for the fee"],
        );
        run(&self.home, "approve all --yes");
        self.until_has("status all", "after fees");
        run(&self.home, "decline all");
    }

    fn a_stuck_payment_is_given_up_and_replaced(&self) {
        let payee = Bitcoin::payee(2);
        run(
            &self.home,
            &format!("vote big --pay {payee} --amount 60BTC --yes"),
        );
        self.until_has("status big", "send a deposit");
        run(
            &self.home,
            &format!("vote behind --pay {BASE58} --amount 800sat --yes"),
        );
        self.until_has("status behind", "which belongs to big");
        self.until_has("info --json", "QuorateSubmissionStuck");
        has(&self.says("doctor"), &["payment_stuck", "big"]);
        has(&self.ui.page("/health"), &["send a deposit"]);
        let stuck = metrics(&self.dev.node(1))[r#"quorate_chain_trouble{trouble="payment_stuck"}"#];
        assert!(stuck > 0.0);
        has(
            &self.says("request --replace big --yes --json"),
            &["NOT_FAILED"],
        );
        run(&self.home, "give-up big");
        self.until_state("big", "FAILED");
        has(
            &self.says("status big"),
            &["independent", "request --replace big"],
        );
        has(
            &self.says("request --again big --yes --json"),
            &["NO_SHARED_MARKER"],
        );
        has(
            &self.says("request replace:big --pay acme --amount 60BTC --yes --json"),
            &["NOT_FAILED"],
        );
        has(&self.ui.page("/payment?tx_id=big"), &["Replace…"]);
        let review = self.ui.post(
            "/new",
            "application/x-www-form-urlencoded",
            "replace=big&days=7",
        );
        has(&review, &["replace:big", "pays it twice", "a fee of about"]);

        std::fs::write(data_dir(&self.dev).join("policy.toml"), POLICY).expect("a file");
        until_policy(&self.home, "node1", |it| it.to_string().contains("daily"));
        let rules = run(&self.home, "rules show");
        self.chain.fund(
            rules["account"].as_str().expect("an address"),
            4_000_000_000,
        );
        has(
            &self.says("request --replace big --yes"),
            &["pays it twice", "approve replace:big"],
        );
        run(
            &self.home,
            "request small --pay acme --amount 900sats --yes",
        );
        self.until_state("small", "CONFIRMED");
        has(&self.says("status replace:big"), &["needs 1 more approval"]);
        run(&self.home, "approve replace:big --yes");
        self.until_state("replace:big", "CONFIRMED");
        let status = self.says("status big");
        has(&status, &["which replaces it and is CONFIRMED"]);
        assert!(!status.contains("--replace"), "{status}");
        let again = ["request", "--replace", "big", "--yes", "--json"];
        assert_eq!(self.home.run(&again).expect(0).json()["already_paid"], 1);
        assert_eq!(self.chain.received(&payee), [6_000_000_000]);
        assert!(!self.says("doctor").contains("FAILED"));
    }

    fn a_lost_anchor_stops_new_payments(&self) {
        let node = self.dev.node(1);
        let config = node["config"].as_str().expect("a path");
        for step in [
            &format!("plan --to {BASE58}"),
            "sign recovery.plan --yes",
            "send recovery.plan",
        ] {
            run(
                &self.home,
                &format!("chain recover {step} --config {config}"),
            );
        }
        self.until_has("info --json", "QuorateOrphanSubmission");
        let statement = Statement::until(&self.home, ALL, 1, "outflow");
        assert_eq!(statement.lines("outflow")[0]["counterparty"], BASE58);
        assert!(
            statement.lines("unexplained").is_empty(),
            "{:#}",
            statement.0
        );
        for command in ["request", "vote"] {
            has(
                &self.says(&format!(
                    "{command} late --pay {BASE58} --amount 1BTC --yes --json"
                )),
                &["ACCOUNT_BLOCKED", "anchor"],
            );
        }
        run(&self.home, "dev --data-dir cluster stop node1");
        has(
            &self.says("dev --data-dir cluster start node1"),
            &["node1 is out of service", "anchor"],
        );
    }
}

#[test]
#[ignore = "needs btcd"]
fn people_request_follow_and_replace_payments() {
    let people = People::on(Home::new(), "bitcoin", Bitcoin::at);
    people.mistakes_are_refused_by_name();
    people.a_spreadsheet_is_paid_and_exported();
    people.the_whole_balance_leaves_nothing_for_the_fee();
    people.a_stuck_payment_is_given_up_and_replaced();
    people.a_lost_anchor_stops_new_payments();
}

#[test]
#[ignore = "needs btcd"]
fn an_operator_reconciles_after_broken_finality() {
    let (chain, payee) = (Bitcoin::start(), Bitcoin::payee(1));
    let mut club = Club::found(&chain, &["alice"], "--threshold 1 --confirmations 2");
    let (alice, node) = (&club.trustees[0], &mut club.nodes[0]);
    alice.until_ready();
    alice.run(&format!("request a --pay {payee} --amount 1BTC --yes"));
    alice.run("approve a --yes");
    has(
        &alice.until_ready_says("waits for a block"),
        &["payment_waits", r#""ready":true"#],
    );
    let before = chain.height();
    mine_until(&chain, "the payment", || {
        (alice.run("status a")["state"] == "CONFIRMED").then_some(())
    });
    chain.reorganise(chain.height() - before);
    alice.until_ready_says("finality_broken");

    *node = None;
    let reconcile = |code| {
        alice
            .try_run(&format!("reconcile --config {CONFIG} --json"))
            .expect(code)
            .json()
    };
    assert_eq!(reconcile(1)["reserved"][0]["chain"], "nothing");
    *node = Some(alice.start());
    alice.until("status a", "The chain undid");
    mine_until(&chain, "the payment", || {
        (alice.run("status a")["state"] == "CONFIRMED").then_some(())
    });
    *node = None;
    assert_eq!(reconcile(0)["reserved"][0]["fits"], true);
    assert_eq!(chain.received(&payee), [100_000_000]);
}
