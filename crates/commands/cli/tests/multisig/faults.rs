//! Cosmos and Solana as [`Network`]s of the end-to-end test. The chains' own libraries then check
//! every transaction that the nodes have sent.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Mutex;

use quorate_testkit::devnet::Devnet;
use quorate_testkit::servers::Relay;
use serde_json::{Value, json};

use super::{Club, facts, fund, judge, start, text};
use crate::common::invoices::{NAMES, Network, pay_through_faults, rules};
use crate::common::statement::{ALL, Statement};
use crate::common::trustee::Trustee;

/// A chain, the trustees' endpoints, and what was sent to them.
pub(super) struct Net<'a> {
    pub(super) chain: Devnet,
    pub(super) relays: &'a [Relay],
    pub(super) sent: Mutex<BTreeSet<Vec<u8>>>,
    /// Whether transactions wait until the test lets them pass.
    pub(super) holds: bool,
}

impl Net<'_> {
    fn units(&self, invoice: u32) -> u128 {
        10_u128.pow(facts(self.chain).2) / 10 + u128::from(invoice)
    }

    fn set_held(&self, is_held: bool) {
        match self.chain {
            Devnet::Cosmos(_) => self.chain.order(json!({"Hold": is_held})),
            Devnet::Solana(_) => self.chain.ask("test_hold", json!([is_held])).map(drop),
        }
        .expect("the chain obeys");
    }
}

impl Network for Net<'_> {
    fn ceilings(&self) -> (&str, [&str; 2]) {
        match self.chain {
            Devnet::Cosmos(_) => ("chain.max_fee", ["0.004 ATOM", "50 ATOM"]),
            Devnet::Solana(_) => ("chain.max_fee", ["0.003 SOL", "0.1 SOL"]),
        }
    }

    fn row(&self, invoice: u32) -> String {
        let (_, symbol, decimals) = facts(self.chain);
        format!(
            "{},0.{:02$},{symbol}",
            self.chain.payee(invoice),
            self.units(invoice),
            decimals as usize
        )
    }

    fn join_flags(&self) -> String {
        format!("--rpc-url {}", self.relays[4].url())
    }

    fn welcome(&self, accepted: &Value) {
        accepted["gas_wallet"]
            .as_str()
            .into_iter()
            .for_each(|it| fund(self.chain, it, 10));
    }

    fn hold(&self) {
        self.pending();
        self.set_held(self.holds);
    }

    fn pending(&self) -> Option<String> {
        let (new, sent) = (
            self.relays.iter().flat_map(Relay::take_sent),
            &mut *self.sent.lock().expect("a lock"),
        );
        // On Solana, `chain check` sends a transaction that has no signatures at all.
        let new = new.filter(|it| !it.ends_with(&[0; 5 * 64]));
        Vec::from_iter(new.filter(|it| sent.insert(it.clone())))
            .first()
            .map(hex::encode)
    }

    fn advance(&self) {
        self.set_held(false);
    }

    fn set_spike(&self, is_on: bool) {
        match self.chain {
            Devnet::Cosmos(_) => self
                .chain
                .order(json!({"Price": if is_on { "0.05uatom" } else { "0.005uatom" }})),
            Devnet::Solana(_) => {
                let set = |method, price: u64| {
                    self.chain
                        .ask(method, json!([price * u64::from(is_on)]))
                        .map(drop)
                };
                set("test_setLeastPrice", 9_000_000)
                    .and_then(|()| set("test_setReportedPrice", 10_000_000))
            }
        }
        .expect("the chain obeys");
    }

    fn assert_paid_once(&self, invoices: Range<u32>) {
        for it in invoices {
            assert_eq!(
                self.chain
                    .balance(&self.chain.payee(it))
                    .expect("a balance"),
                self.units(it),
                "invoice {it}"
            );
        }
    }
}

/// The account was filled up to 1,000 ATOM or SOL, has paid the invoices, and has a new address.
fn check_statement(net: &Net<'_>, who: &Trustee, invoices: u32) {
    let statement = Statement::until(&who.home, ALL, invoices as usize, "payment");
    let (decimals, address) = (facts(net.chain).2, &statement.0["summary"]["address"]);
    let funded = 1_000 * 10_u128.pow(decimals);
    let paid: u128 = (0..invoices).map(|it| net.units(it)).sum();
    let (deposits, fees, transactions) = match net.chain {
        Devnet::Cosmos(_) => {
            let left = net.chain.balance(text(address)).expect("a balance");
            (funded, funded - paid - left, invoices + 1)
        }
        Devnet::Solana(_) => {
            // Gas wallets have paid the rent of two accounts of wrapped SOL, and of the second multisig.
            let rents = [165, 165, 355].map(|bytes| {
                let rent = net
                    .chain
                    .ask("getMinimumBalanceForRentExemption", json!([bytes]));
                u128::from(rent.expect("the rent").as_u64().expect("a number"))
            });
            (funded + rents.iter().sum::<u128>(), 0, 0)
        }
    };
    let totals = [0, deposits, paid, fees, 0, deposits - paid - fees];
    statement.assert_totals(0, decimals, totals.map(u128::cast_signed));
    assert_eq!(statement.lines("fee").len(), transactions as usize);
    // The Cosmos test chain funds an account without a transaction, so that deposit is calculated.
    let mut undated = statement.lines("deposit");
    undated.retain(|it| it["time_ms"] == 0);
    assert_eq!(undated.len(), usize::from(transactions > 0), "{undated:?}");
    statement.assert_splits(&who.home);
}

/// Returns the distinct transactions that were sent, and the summaries of the first and the last rules.
fn pay(
    kind: fn(u16) -> Devnet,
    invoices: u32,
    awaits_quarantine: bool,
) -> (Vec<Vec<u8>>, Vec<Value>) {
    let node = start(kind);
    let mut club = Club::found(node.chain, &NAMES, rules(awaits_quarantine));
    let net = Net {
        chain: club.chain,
        relays: &club.endpoints,
        sent: Mutex::default(),
        holds: true,
    };
    let old = club.account();
    let describe = |it: &Trustee| {
        let (shown, account) = (
            it.try_run("rules show").stdout,
            it.run("rules show")["account"].take(),
        );
        let keys = shown
            .lines()
            .find_map(|it| it.strip_prefix("public keys "))
            .unwrap_or_default();
        let number = matches!(node.chain, Devnet::Cosmos(_))
            .then(|| node.chain.account_number(text(&account)).expect("a number"));
        json!({"prefix": "cosmos", "threshold": 4, "keys": Vec::from_iter(keys.split(' ')), "chain_id": "quorate-test-1", "account": account, "account_number": number.map(|it| it.to_string())})
    };
    let first = describe(&club.trustees[0]);
    pay_through_faults(
        &net,
        &mut club.trustees,
        &mut club.nodes,
        invoices,
        awaits_quarantine,
    );
    // Only the rent of a Solana multisig stays behind.
    assert!(
        club.chain.balance(&old).expect("a balance")
            < 4_000_000 * u128::from(facts(club.chain).0 == "solana") + 1
    );
    net.pending();
    check_statement(&net, &club.trustees[4], invoices);
    (
        Vec::from_iter(net.sent.into_inner().expect("a lock")),
        vec![first, describe(&club.trustees[4])],
    )
}

fn pay_on_cosmos(invoices: u32, awaits_quarantine: bool) {
    let (sent, epochs) = pay(Devnet::Cosmos, invoices, awaits_quarantine);
    let ask = |tx: &Vec<u8>| {
        // The sender's address comes first in a transaction.
        let at = |it: &&Value| {
            String::from_utf8_lossy(tx)
                .find(text(&it["account"]))
                .unwrap_or(usize::MAX)
        };
        let mut question = epochs.iter().min_by_key(at).expect("an epoch").clone();
        question["tx"] = hex::encode(tx).into();
        question.to_string()
    };
    let all = judge("cosmos/cosmjs.mjs", sent.iter().map(ask));
    for it in &all {
        assert!(
            it["signatures_valid"] == 4 && it["same_bytes"] == true && it["address"] == it["from"],
            "{it}"
        );
    }
    // Each invoice and the handover have used one sequence.
    let used = BTreeSet::from_iter(
        all.iter()
            .map(|it| (text(&it["from"]), text(&it["sequence"]))),
    );
    assert_eq!(used.len(), invoices as usize + 1);
}

fn pay_on_solana(invoices: u32, awaits_quarantine: bool) {
    let all = judge(
        "solana/decode.mjs",
        pay(Devnet::Solana, invoices, awaits_quarantine)
            .0
            .iter()
            .map(hex::encode),
    );
    assert!(all.len() > invoices as usize);
    for it in all {
        let mut signatures = it["signatures"].as_array().expect("signatures").iter();
        assert!(
            it["version"] == 1
                && it["same_bytes"] == true
                && signatures.all(|it| it["verifies"] == true),
            "{it}"
        );
    }
}

#[test]
#[ignore = "make test-all"]
fn five_trustees_pay_ten_invoices_once_on_cosmos() {
    pay_on_cosmos(10, false);
}

#[test]
#[ignore = "make test-all"]
fn five_trustees_pay_ten_invoices_once_on_solana() {
    pay_on_solana(10, false);
}

#[test]
#[ignore = "make test-full"]
fn five_trustees_pay_two_hundred_invoices_once_on_cosmos_at_full_size() {
    pay_on_cosmos(200, true);
}

#[test]
#[ignore = "make test-full"]
fn five_trustees_pay_two_hundred_invoices_once_on_solana_at_full_size() {
    pay_on_solana(200, true);
}
