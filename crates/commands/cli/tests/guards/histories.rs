//! Plays random histories of monthly runs on a real cluster. What is paid must be what the last accepted
//! file says, apart from the rows that were named as too late.
//!
//! `QUORATE_HISTORIES=100` plays more histories, and a failure names its seed.

use std::collections::BTreeSet;

use fastrand::Rng;
use quorate_review::{Choices, Entry, FilePart, Mode, Pick, Plan, Session, Verdict, plan_file};
use quorate_sheet::Options;
use quorate_wire::v1::{Payment, PaymentScope, RequestAct};

use super::runs::{PAYEES, order, start};
use super::stage::{Stage, grpc};
use crate::common::until;

#[derive(Clone, Debug)]
struct Row {
    payee: &'static str,
    amount: u32,
    invoice: u32,
    is_by_address: bool,
}

/// A payee's address and an amount.
type Transfer = (String, String);

fn transfer(payment: &Payment) -> Transfer {
    (payment.payee.clone(), payment.amount.clone())
}

struct History<'a> {
    stage: &'a Stage,
    random: Rng,
    /// The name of this month's run, which is also the note of its rows.
    name: String,
    has_invoices: bool,
    rows: Vec<Row>,
    last_amount: u32,
    last_invoice: u32,
    /// What has happened, for the message of a failure.
    story: Vec<String>,
}

impl History<'_> {
    fn session(&self, node: usize) -> Session<'_> {
        Session {
            client: &self.stage.clients[node - 1],
            others: &[],
            progress: &|_, _| (),
        }
    }

    fn new_row(&mut self) -> Row {
        self.last_amount += 1;
        self.last_invoice += 1;
        Row {
            // With few payees, most of them have several rows.
            payee: PAYEES[self.random.usize(..3)],
            amount: self.last_amount,
            invoice: self.last_invoice,
            is_by_address: self.random.u32(..4) == 0,
        }
    }

    fn file(&self) -> String {
        let number = if self.has_invoices { "invoice" } else { "page" };
        let mut text = format!("payee,amount,asset,memo,{number}\n");
        for row in &self.rows {
            let payee = match row.is_by_address {
                true => &self.stage.names[row.payee],
                false => row.payee,
            };
            text += &format!("{payee},{},USD,{},{}\n", row.amount, self.name, row.invoice);
        }
        text
    }

    fn plan(&self, node: usize, act: RequestAct, choices: &Choices) -> Plan {
        let options = Options {
            name: Some(self.name.clone()),
            ..Options::default()
        };
        let sheet = quorate_sheet::read(self.file().as_bytes(), &options).expect("a sheet");
        let parts = [FilePart {
            account: "",
            session: self.session(node),
            sheet: &sheet,
        }];
        let plans = self.stage.runtime.block_on(plan_file(&parts, act, choices));
        plans
            .map_err(|failed| failed.error)
            .expect("a plan")
            .remove(0)
    }

    /// Replaces the run with the file, as a maker who answers every question truthfully.
    fn upload(&mut self) -> Plan {
        self.story.push(format!("upload\n{}", self.file()));
        let mut choices = Choices {
            is_person: true,
            mode: Some(Mode::Replace),
            ..Choices::default()
        };
        let mut plan = self.plan(1, RequestAct::Request, &choices);
        if plan.missing_run.is_some() {
            assert!(self.own().is_empty(), "{}", self.story.join("\n"));
            choices.mode = None;
            plan = self.plan(1, RequestAct::Request, &choices);
        }
        for question in plan.open_questions() {
            // The other trustee's payments are never rows of the file.
            let is_same = question.earlier.description == question.description
                && self
                    .own()
                    .iter()
                    .any(|own| own.tx_id == question.earlier.tx_id);
            let verdict = if is_same {
                Verdict::Same
            } else {
                Verdict::Further
            };
            choices
                .verdicts
                .insert((question.row, question.earlier.tx_id.clone()), verdict);
        }
        if !choices.verdicts.is_empty() {
            self.story.push(format!("answer {:?}", choices.verdicts));
            plan = self.plan(1, RequestAct::Request, &choices);
        }
        let errors = Vec::from_iter(plan.skipped.iter().map(|row| &row.error.message));
        assert!(errors.is_empty(), "{errors:?} in {}", self.story.join("\n"));
        let session = self.session(1);
        let outdated = Vec::from_iter(plan.outdated.iter().map(|old| Pick::from(old).name));
        let left = self
            .stage
            .runtime
            .block_on(session.cancel_outdated(&outdated));
        assert!(
            left.is_ok_and(|done| done.left.is_empty()),
            "{}",
            self.story.join("\n")
        );
        let items = Vec::from_iter(plan.entries.iter().map(Entry::item));
        let made = self
            .stage
            .runtime
            .block_on(session.create_in(None, &items, 0, &mut plan.run));
        if let Err(cut) = made {
            panic!("{} in {}", cut.error, self.story.join("\n"));
        }
        self.stage.settle();
        plan
    }

    /// This month's rows that the maker has requested, in this scope.
    fn listed(&self, scope: PaymentScope) -> Vec<Payment> {
        let page = grpc!(
            self.stage,
            1,
            list_payments,
            ListPaymentsRequest {
                scope: scope.into(),
                text: self.name.clone(),
                page_size: 1000
            }
        );
        let mut all = page.expect("a list").payments;
        all.retain(|payment| {
            payment
                .request
                .iter()
                .any(|request| request.memo == self.name)
        });
        all
    }

    fn own(&self) -> Vec<Payment> {
        [PaymentScope::Open, PaymentScope::History]
            .map(|scope| self.listed(scope))
            .concat()
    }

    fn paid(&self) -> Vec<Payment> {
        let mut all = self.listed(PaymentScope::History);
        all.retain(|payment| payment.status == "CONFIRMED");
        all
    }

    fn until_closed(&self, all: &[Payment]) {
        let digests = BTreeSet::from_iter(all.iter().map(|payment| &payment.digest));
        until("the payments", || {
            let open = self.stage.list(PaymentScope::Open);
            open.iter()
                .all(|payment| !digests.contains(&payment.digest))
                .then_some(())
        });
        self.stage.settle();
    }

    fn pay(&self, all: &[Payment]) {
        for node in [1, 2] {
            self.stage.answer(node, RequestAct::Approve, all);
        }
        self.until_closed(all);
    }

    fn some_open_rows(&mut self, what: &str) -> Vec<Payment> {
        let mut open = self.listed(PaymentScope::Open);
        open.sort_by_key(|payment| payment.tx_id.clone());
        open.retain(|_| self.random.u32(..3) == 0);
        let ids = Vec::from_iter(open.iter().map(|payment| &payment.tx_id));
        self.story.push(format!("{what} {ids:?}"));
        open
    }

    fn correct(&mut self) {
        let new = self.new_row();
        let at = self.random.usize(..self.rows.len());
        match self.random.u32(..7) {
            0 => self.rows[at].amount = new.amount,
            1 => self.rows[at].payee = new.payee,
            2 if self.rows.len() > 1 => drop(self.rows.remove(at)),
            3 => self.rows.push(Row {
                invoice: new.invoice,
                ..self.rows[at].clone()
            }),
            4 => self.random.shuffle(&mut self.rows),
            5 => self
                .rows
                .iter_mut()
                .for_each(|row| row.is_by_address ^= self.random.bool()),
            _ => self.rows.insert(at, new),
        }
    }

    /// The other trustee requests a row's payment under an id that looks like the row's.
    fn meddle(&mut self) {
        let row = self.rows[self.random.usize(..self.rows.len())].clone();
        let endings = ["usd.9", "usd.2", "usd.1", "usd", "deposit", "ltd-usd"];
        let at = self.random.usize(..endings.len());
        let id = format!("{}-{}-{}", self.name, row.payee, endings[at]);
        let item = order(&id, row.payee, row.amount);
        let review = self.stage.review(2, vec![item.clone()]).reviews.remove(0);
        if review.error.is_some()
            || review
                .payment
                .is_some_and(|payment| !payment.status.is_empty())
        {
            return;
        }
        let made = self.stage.request(2, vec![item]);
        // Under an id that the file itself can give, a paid request would rightly be the row.
        let is_paid = !["usd", "usd.2"].contains(&endings[at]) && self.random.bool();
        self.story.push(format!(
            "node2 requests {id} for {}, paid: {is_paid}",
            row.amount
        ));
        match is_paid {
            true => self.pay(&made),
            false => self.stage.answer(2, RequestAct::Cancel, &made),
        }
    }

    fn month(&mut self) {
        if self.random.bool() {
            self.meddle();
        }
        self.upload();
        for _ in 0..self.random.u32(3..7) {
            match self.random.u32(..6) {
                0 | 1 => {
                    let rows = self.some_open_rows("pay");
                    self.pay(&rows);
                }
                2 => {
                    let rows = self.some_open_rows("cancel");
                    self.stage.answer(1, RequestAct::Cancel, &rows);
                }
                3 => self.meddle(),
                _ => {
                    (0..self.random.u32(1..4)).for_each(|_| self.correct());
                    self.upload();
                }
            }
        }
        let paid_before = BTreeSet::from_iter(self.paid().into_iter().map(|payment| payment.tx_id));
        let last = self.upload();
        let open = self.listed(PaymentScope::Open);
        // Both trustees approve their own copies, and only those.
        for node in [1, 2] {
            let plan = self.plan(node, RequestAct::Approve, &Choices::default());
            let rows = Vec::from_iter(plan.entries.into_iter().map(|entry| entry.payment));
            self.stage.answer(node, RequestAct::Approve, &rows);
        }
        let story = self.story.join("\n");
        let mut unapproved = self.listed(PaymentScope::Open);
        unapproved.retain(|payment| payment.approved_by.len() < 2);
        let ids = Vec::from_iter(unapproved.iter().map(|payment| &payment.tx_id));
        assert!(
            ids.is_empty(),
            "the files do not approve {ids:?} in {story}"
        );
        self.until_closed(&open);

        let correction = last.correction.unwrap_or_default();
        let late = Vec::from_iter(
            correction
                .replaced()
                .filter(|old| correction.is_too_late(old)),
        );
        assert!(
            late.iter().all(|old| paid_before.contains(&old.tx_id)),
            "{story}"
        );
        let changed = correction.late_changes();
        let left_out = BTreeSet::from_iter(changed.map(|change| change.row));
        let due = self
            .rows
            .iter()
            .zip(2..)
            .filter(|(_, line)| !left_out.contains(line));
        let due = due.map(|(row, _)| (self.stage.names[row.payee].clone(), row.amount.to_string()));
        let mut expected = Vec::from_iter(due.chain(late.into_iter().map(transfer)));
        let mut paid = Vec::from_iter(self.paid().iter().map(transfer));
        expected.sort();
        paid.sort();
        assert_eq!(paid, expected, "{story}");
    }
}

#[test]
fn what_is_paid_is_what_the_last_file_says() {
    let stage = start();
    let count =
        std::env::var("QUORATE_HISTORIES").map_or(8, |count| count.parse().expect("a number"));
    for seed in 0..count {
        let mut history = History {
            stage: &stage,
            random: Rng::with_seed(seed),
            name: String::new(),
            has_invoices: seed % 4 == 3,
            rows: Vec::new(),
            last_amount: 0,
            last_invoice: 1_000 * seed as u32,
            story: vec![format!("seed {seed}")],
        };
        history.rows = (0..4).map(|_| history.new_row()).collect();
        for month in ["jan", "feb"] {
            history.name = format!("{month}{seed}x");
            for row in &mut history.rows {
                history.last_invoice += 1;
                row.invoice = history.last_invoice;
            }
            history.month();
        }
    }
}
