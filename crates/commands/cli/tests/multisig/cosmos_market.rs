//! Tests fees and cancellations on a chain with the fee market module of the Cosmos Hub.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::DevnetNode;
use serde_json::json;

use super::{Club, fund, has, text};
use crate::common::trustee::{CONFIG, Trustee, change_rules};
use crate::common::until;

struct Market(Club<Devnet>);

impl Market {
    fn alice(&self) -> &Trustee {
        &self.0.trustees[0]
    }

    fn all_run(&self, words: &str) {
        for it in &self.0.trustees {
            it.run(words);
        }
    }

    fn check(&self) -> String {
        self.alice()
            .try_run(&format!("chain check --config {CONFIG}"))
            .stdout
    }

    fn set_price(&self, price: &str) {
        self.0
            .chain
            .order(json!({"Market": price}))
            .expect("the chain obeys");
        let line = format!("{price} uatom, from the chain's fee market");
        until(&line, || self.check().contains(&line).then_some(()));
    }

    fn order(&self, id: &str, atom: u32) {
        self.0.order(
            id,
            &format!("{id} --pay {} --amount {atom}ATOM", self.0.chain.payee(1)),
        );
    }

    fn paid(&self) -> u128 {
        self.0
            .chain
            .balance(&self.0.chain.payee(1))
            .expect("a balance")
    }

    fn lose_sends(&self, loses: bool) {
        self.0
            .endpoints
            .iter()
            .for_each(|it| it.set_swallowing(loses));
    }

    /// Has payments signed, which the endpoints accept and lose from now on.
    fn sign_unsent(&self, all: [(&str, u32); 2]) {
        self.lose_sends(true);
        for (id, atom) in all {
            self.order(id, atom);
            self.alice()
                .until(&format!("status {id}"), "waits for a block");
        }
    }

    fn a_payment_pays_the_current_price(&self, id: &str, price: &str, per_thousand: u128) {
        self.set_price(price);
        let (chain, account) = (self.0.chain, self.0.account());
        let before = chain.balance(&account).expect("a balance");
        self.order(id, 1);
        let hash = self.0.until_state(id, "CONFIRMED")["submission"]["transaction_hash"].take();
        let hash = BASE64_STANDARD.encode(hex::decode(text(&hash)).expect("a hash"));
        let found = until("the index", || chain.ask("tx", json!({"hash": hash})).ok());
        let gas: u128 = text(&found["tx_result"]["gas_wanted"])
            .parse()
            .expect("a number");
        let fee = before - 1_000_000 - chain.balance(&account).expect("a balance");
        assert_eq!(fee, (gas * per_thousand).div_ceil(1_000));
    }

    fn paused_nodes_raise_an_earlier_fee_only_after_a_choice(&self) {
        let before = self.paid();
        self.sign_unsent([("wanted", 2), ("unwanted", 3)]);
        self.all_run("pause");
        self.set_price("0.1");
        self.lose_sends(false);
        self.alice().until("status wanted", "has paused");
        self.all_run("give-up unwanted");
        self.alice().until("status unwanted", "--let-pay");
        assert_eq!(self.paid(), before);
        self.all_run("give-up unwanted --related pay");
        self.0.until_state("wanted", "CONFIRMED");
        self.0.until_state("unwanted", "FAILED");
        assert_eq!(self.paid(), before + 2_000_000);
        self.all_run("resume");
    }

    fn a_recovery_ends_with_money_only_for_fees(&self, [small, large]: [&str; 2], pauses: bool) {
        let (chain, account, before) = (self.0.chain, self.0.account(), self.paid());
        let (alice, bob) = (self.alice(), &self.0.trustees[1]);
        fund(chain, &account, 1_000);
        self.sign_unsent([(small, 10), (large, 400)]);
        if pauses {
            self.all_run("pause");
        }
        let recover =
            |who: &Trustee, step: &str| who.run(&format!("chain recover {step} --config {CONFIG}"));
        recover(
            alice,
            &format!("plan --to {} -o {small}.plan", chain.payee(2)),
        );
        recover(alice, &format!("sign {small}.plan --yes"));
        alice.send(&format!("{small}.plan"), bob);
        recover(bob, &format!("sign {small}.plan --yes"));
        recover(bob, &format!("send {small}.plan --rpc-url {}", chain.url()));
        assert_eq!(chain.balance(&account).ok(), Some(0));

        self.lose_sends(false);
        for id in [small, large] {
            self.all_run(&format!("give-up {id}"));
        }
        has(
            &self.0.until_state(small, "FAILED").to_string(),
            &["NONCE_TAKEN"],
        );
        for it in [alice, bob] {
            it.until(&format!("status {large}"), "deposit for fees only");
        }
        fund(chain, &account, 5);
        has(
            &self.0.until_state(large, "FAILED").to_string(),
            &["CANCELLED"],
        );
        if pauses {
            self.all_run("resume");
        }
        change_rules(
            &self.0.trustees,
            &format!("--no-handover --yes --config {CONFIG}"),
            || (),
        );
        self.0.trustees.iter().for_each(Trustee::until_ready);
        assert_eq!(self.paid(), before);
    }
}

#[test]
#[ignore = "make test-all"]
fn fees_follow_the_market_and_cancellations_need_only_their_fee() {
    let node = DevnetNode::start(Devnet::Cosmos, 250, "-market");
    let members = ["alice", "bob"].map(|it| (Trustee::new(it), String::new()));
    let it = Market(Club::set_up(node.chain, members.into(), "-t 2 --yes"));
    // The disabled market reports a price of 1 uatom.
    has(&it.check(), &["0.005 uatom, which is usual"]);
    it.set_price("0.005");
    let it = Market(it.0.open());
    it.a_payment_pays_the_current_price("dear", "0.07", 70);
    it.a_payment_pays_the_current_price("cheap", "0.006", 6);
    it.paused_nodes_raise_an_earlier_fee_only_after_a_choice();
    it.a_recovery_ends_with_money_only_for_fees(["rent", "grant"], false);
    it.a_recovery_ends_with_money_only_for_fees(["audit", "salary"], true);
}
