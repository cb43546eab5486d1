//! What the earlier release leaves unfinished on the account `main` when `whole_upgrade.rs` replaces
//! it: a decline, a pause, an open payment run, and events that a webhook has not accepted.
//!
//! Carol's policy approves these payees by itself, and Alice approves them too. Only Carol's stops
//! therefore keep the money from moving.

use std::collections::BTreeSet;
use std::ops::Range;

use quorate_crypto::file;

use super::chain::Chain;
use super::receiver::Receiver;
use crate::common::trustee::Trustee;
use crate::common::{text, until};

/// The invoice that Carol declines.
const DECLINED: u32 = 50;

/// The invoices of the payment run.
const RUN: Range<u32> = 51..54;

/// The file has no ids, so both releases must derive the same ones.
const FILE: &str = "--file run.csv --id-prefix march --account main --yes";

/// Has Bob's nodes notify the receiver from their next start on.
pub(super) fn notify(bob: &mut Trustee, receiver: &Receiver) {
    let path = bob.home.path().join("notify-secret");
    let secret = format!("whsec_{}", "A".repeat(32));
    file::write_new(&path, secret.as_bytes(), file::SECRET).expect("a file");
    bob.set("notify.url", &receiver.url);
    bob.set("notify.secret_path", &path.display().to_string());
}

pub(super) fn carols_policy(chain: Chain<'_>) -> String {
    let payees = Vec::from_iter((DECLINED..RUN.end).map(|invoice| chain.payee(invoice)));
    let (_, symbol, _) = chain.facts();
    format!(
        "rule = [{{ name = 'known', payees = {payees:?}, up_to = '1 {symbol}', result = 'approve' }}]"
    )
}

pub(super) struct Unfinished<'a> {
    pub(super) chain: Chain<'a>,
    pub(super) receiver: &'a Receiver,
}

impl Unfinished<'_> {
    fn request_the_declined_invoice(&self, alice: &Trustee) {
        let payee = self.chain.payee(DECLINED);
        let (_, symbol, _) = self.chain.facts();
        let amount = self.chain.amount(DECLINED);
        alice.run(&format!(
            "request declined --pay {payee} --amount {amount}{symbol} --account main --yes"
        ));
    }

    /// Runs while all nodes have the earlier release.
    pub(super) fn begin(&self, alice: &Trustee, carol: &Trustee) {
        self.request_the_declined_invoice(alice);
        carol.until_json("status declined --account main", |status| {
            status["requests"][0]["request"]["approved_by"][0] == "carol"
        });
        carol.run("decline declined --reason fraud --account main");
        carol.run("pause --reason theft --account main");

        let (_, symbol, _) = self.chain.facts();
        let mut sheet = "payee,amount,asset\n".to_owned();
        for invoice in RUN {
            let payee = self.chain.payee(invoice);
            sheet += &format!("{payee},{},{symbol}\n", self.chain.amount(invoice));
        }
        for trustee in [alice, carol] {
            trustee.write("run.csv", &sheet);
        }
        alice.run(&format!("request {FILE}"));
        alice.run(&format!("approve {FILE}"));
        until("a refused notification", || self.receiver.refused().pop());
    }

    /// Runs when all nodes are upgraded, and have confirmed later payments.
    pub(super) fn finish(&self, alice: &Trustee, carol: &Trustee) {
        for invoice in DECLINED..RUN.end {
            assert_eq!(self.chain.balance(&self.chain.payee(invoice)), 0);
        }
        let refusal = carol.try_run(&format!("approve {FILE} --json"));
        assert!(
            format!("{}{}", refusal.stdout, refusal.stderr).contains("PAUSED"),
            "{}",
            refusal.stdout
        );

        // The decline must outlast its request.
        alice.run("cancel declined --account main");
        self.request_the_declined_invoice(alice);
        alice.run("approve declined --account main --yes");

        alice.run(&format!("request {FILE}"));
        carol.run("resume --account main");
        carol.run(&format!("approve {FILE}"));
        until("the payment of the run", || {
            self.chain.advance();
            self.chain.not_paid_once(RUN).is_none().then_some(())
        });
        self.check_notifications();
    }

    /// The receiver gets what it has refused under the same ids, and no event under two ids.
    fn check_notifications(&self) {
        let accepted = until("the notifications of the run's end", || {
            self.chain.advance();
            let accepted = self.receiver.accepted();
            let ends = accepted.iter().filter(|event| {
                text(&event["tx_id"]).starts_with("march") && event["state"] == "CONFIRMED"
            });
            let ended = BTreeSet::from_iter(ends.map(|event| text(&event["tx_id"])));
            (ended.len() == RUN.len()).then(|| accepted.clone())
        });
        for refused in self.receiver.refused() {
            until(&format!("the event {refused}"), || {
                let mut accepted = self.receiver.accepted().into_iter();
                accepted.find(|event| {
                    ["id", "type", "tx_id"]
                        .iter()
                        .all(|field| event[field] == refused[field])
                })
            });
        }
        let created = accepted.iter().filter(|event| {
            text(&event["tx_id"]).starts_with("march") && event["type"] == "request.created"
        });
        let ids = BTreeSet::from_iter(created.map(|event| text(&event["id"])));
        assert_eq!(ids.len(), RUN.len(), "{accepted:#?}");
    }

    /// Runs after a later payment is confirmed.
    pub(super) fn judge(&self) {
        assert_eq!(self.chain.balance(&self.chain.payee(DECLINED)), 0);
        assert_eq!(self.chain.not_paid_once(RUN), None);
    }
}
