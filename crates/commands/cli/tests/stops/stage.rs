//! The payments of one round, the steps that stops and mishaps share, and the judge.

use std::path::PathBuf;

use serde_json::Value;

use super::cluster::Cluster;
use super::network::{Amount, TOKEN_DECIMALS};
use super::server::{ACCOUNTS, Account, MAIN, SECOND, Server};
use crate::common::{Run, text};

/// A payment of the table. Its id is also the name of its payee, who gets no other payment.
#[derive(Clone, Copy)]
pub(super) struct Payment {
    pub(super) id: &'static str,
    pub(super) account: Account,
    pub(super) amount: Amount,
    /// The rest of Bob's rule for this payee. Without one, his node approves by itself.
    pub(super) rule: Option<&'static str>,
    /// Whether the payee must have the amount in the end. Otherwise it must have nothing.
    pub(super) is_due: bool,
    /// Whether it has t approvals in spite of its stop, so that the stop's answer must say so.
    pub(super) is_outvoted: bool,
    /// Whether a person revives it after a stop that has rightly answered NOT_NOW.
    pub(super) is_revived: bool,
    /// Whether only a rolling limit holds it back, so that it is still under way when the round ends.
    pub(super) waits_for_limit: bool,
}

impl Payment {
    pub(super) const fn stopped(id: &'static str) -> Self {
        Self {
            id,
            account: MAIN,
            amount: Amount::Native(10),
            rule: None,
            is_due: false,
            is_outvoted: false,
            is_revived: false,
            waits_for_limit: false,
        }
    }

    pub(super) const fn due(id: &'static str) -> Self {
        Self {
            is_due: true,
            ..Self::stopped(id)
        }
    }

    pub(super) const fn under(self, rule: &'static str) -> Self {
        Self {
            rule: Some(rule),
            ..self
        }
    }

    pub(super) const fn outvoted(self) -> Self {
        Self {
            is_outvoted: true,
            ..self
        }
    }

    pub(super) const fn revived(self) -> Self {
        Self {
            is_revived: true,
            ..self
        }
    }

    pub(super) const fn on(self, account: Account) -> Self {
        Self { account, ..self }
    }

    pub(super) const fn of(self, amount: Amount) -> Self {
        Self { amount, ..self }
    }

    /// Puts the id and the account into a command such as `decline --reason fraud`.
    pub(super) fn command(self, words: &str) -> String {
        let (name, flags) = words.split_once(' ').unwrap_or((words, ""));
        format!("{name} {} --account {} {flags}", self.id, self.account.name)
    }
}

/// A SUBMITTED ballot whose transaction the endpoints refuse, until it is given up.
#[derive(Clone)]
pub(super) struct Stuck {
    pub(super) account: Account,
    pub(super) id: String,
    pub(super) cell: &'static str,
    /// Whether the operators of Bob and Alice have run `quorate give-up`.
    pub(super) is_given_up: bool,
}

/// How Bob's address book differs from a complete and correct one.
#[derive(Default)]
pub(super) struct Book {
    pub(super) removed: Vec<&'static str>,
    pub(super) has_wrong_decimals: bool,
    pub(super) has_syntax_error: bool,
}

/// Whose node approves a barrier beside Alice's. The policies tell barriers by their amounts.
#[derive(Clone, Copy)]
pub(super) enum Signer {
    Bob,
    Carol,
}

pub(super) struct Stage {
    /// The trustee that a change of the members adds.
    pub(super) joining: Option<Server>,
    pub(super) cluster: Cluster,
    pub(super) payments: Vec<Payment>,
    /// The requests that Alice approves whenever she insists.
    pub(super) pressed: Vec<Payment>,
    pub(super) stuck: Vec<Stuck>,
    pub(super) book: Book,
    /// The limits in Bob's policy.
    pub(super) limits: String,
    /// The payees that Dave's policy approves by itself.
    pub(super) approved_by_dave: Vec<&'static str>,
    /// The contexts with which Bob's people give their stops, if those are not the complete ones.
    pub(super) contexts: Option<PathBuf>,
    pub(super) is_cut_off: bool,
    pub(super) is_banned: bool,
    /// Whether Bob's ban has kept Ann from cancelling her request.
    pub(super) owes_cancellation: bool,
    /// Whether somebody has been told that Bob is paused.
    pub(super) is_paused: bool,
    /// The flags with which Bob's operator resumes, if Bob has lost his data.
    pub(super) resume_flags: Option<&'static str>,
    /// When the mishap itself paused all trustees, which an alert rightly counts as an outage.
    pub(super) all_paused_at: Option<std::time::Instant>,
    pub(super) failures: Vec<String>,
    /// Whether the program under test gives prospects. An earlier release does not.
    pub(super) has_prospects: bool,
    has_money: bool,
    barriers: u32,
}

/// The flags with which one of Bob's callers acts.
pub(super) fn as_caller(name: &str) -> String {
    format!("--cert own/{name}.crt --key own/{name}.key")
}

fn decimal(thousandths: u128) -> String {
    format!("{}.{:03}", thousandths / 1000, thousandths % 1000)
}

pub(super) fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

impl Stage {
    pub(super) fn new(cluster: Cluster, payments: Vec<Payment>) -> Self {
        let mut stage = Self {
            joining: None,
            cluster,
            payments,
            pressed: Vec::new(),
            stuck: Vec::new(),
            book: Book::default(),
            limits: String::new(),
            approved_by_dave: Vec::new(),
            contexts: None,
            is_cut_off: false,
            is_banned: false,
            owes_cancellation: false,
            is_paused: false,
            resume_flags: None,
            all_paused_at: None,
            failures: Vec::new(),
            has_prospects: false,
            has_money: false,
            barriers: 0,
        };
        stage.has_prospects = stage.has_flag("give-up", "--for-good");
        stage
    }

    pub(super) fn open(&mut self) {
        self.equip_other(&self.cluster.alice);
        self.equip_other(&self.cluster.carol);
        self.issue_certificates();
        self.write_bobs_files();
        self.cluster.open();
    }

    pub(super) fn issue_certificates(&self) {
        for name in ["ann", "ben", "service"] {
            self.cluster.bob.run(&format!(
                "certs issue --node-id bob --name {name} --dir own"
            ));
        }
    }

    pub(super) fn payee(&self, id: &str) -> String {
        let number = self
            .payments
            .iter()
            .position(|payment| payment.id == id)
            .expect(id);
        self.cluster.network.chain().payee(number as u32)
    }

    fn address_book(&self, book: &Book) -> String {
        let mut text = String::new();
        for Payment { id, .. } in &self.payments {
            if !book.removed.contains(id) {
                text += &format!("payees.{id} = '{}'\n", self.payee(id));
            }
        }
        if let Some(token) = &self.cluster.network.token {
            let decimals = TOKEN_DECIMALS + if book.has_wrong_decimals { 3 } else { 0 };
            text += &format!("tokens.USDC = {{ address = '{token}', decimals = {decimals} }}\n");
        }
        if book.has_syntax_error {
            text += "payees.unfinished = '\n";
        }
        text
    }

    /// Gives a trustee other than Bob a policy that approves its barriers and allows all the rest.
    pub(super) fn equip_other(&self, server: &Server) {
        let most = if server.trustee.name == "alice" {
            "0.005"
        } else {
            "0.003"
        };
        let symbol = self.cluster.network.symbol();
        let payees = &self.approved_by_dave;
        let known = match server.trustee.name == "dave" && !payees.is_empty() {
            true => format!("{{ name = 'known', payees = {payees:?}, result = 'approve' }},\n"),
            false => String::new(),
        };
        let policy = format!(
            "rule = [{known}{{ name = 'barriers', up_to = '{most} {symbol}', result = 'approve' }},\n\
             {{ name = 'rest', kind = 'any', result = 'allow' }}]"
        );
        server.install("address-book.toml", &self.address_book(&Book::default()));
        server.install("policy.toml", &policy);
    }

    fn write_bobs_book(&self) {
        self.cluster
            .bob
            .install("address-book.toml", &self.address_book(&self.book));
    }

    pub(super) fn write_bobs_files(&self) {
        let symbol = self.cluster.network.symbol();
        let mut rules = Vec::from_iter(self.payments.iter().filter_map(|payment| {
            Some(format!(
                "name = '{0}', payees = ['{0}'], {1}",
                payment.id, payment.rule?
            ))
        }));
        let mut approve =
            |conditions: &str| rules.push(format!("{conditions}, result = 'approve'"));
        approve(&format!(
            "name = 'barriers', above = '0.003 {symbol}', up_to = '0.005 {symbol}'"
        ));
        approve(&format!(
            "name = 'native', payees = ['address-book'], asset = '{symbol}'"
        ));
        if self.cluster.network.token.is_some() {
            approve("name = 'tokens', payees = ['address-book'], up_to = '500 USDC'");
        }
        let policy = format!("rule = [{{ {} }}]\n{}", rules.join(" },\n{ "), self.limits);
        self.write_bobs_book();
        self.cluster.bob.install("policy.toml", &policy);
    }

    /// Writes Bob's changed address book, and waits until a running node's policy follows it.
    #[track_caller]
    pub(super) fn apply_bobs_book(&self) {
        let bob = &self.cluster.bob;
        let loads = || bob.log_output(MAIN).matches("policy.loaded").count();
        let before = loads();
        self.write_bobs_book();
        if bob.is_running() && !self.book.has_syntax_error {
            self.cluster
                .until("Bob's node to read its address book", || loads() > before);
        }
    }

    /// A file of payments. Its other spelling has addresses instead of names, and more zeros.
    pub(super) fn sheet(&self, payments: &[Payment], is_respelt: bool) -> String {
        let symbol = self.cluster.network.symbol();
        let zeros = if is_respelt { "00" } else { "" };
        let mut sheet = "id,payee,amount,asset,account\n".to_owned();
        for Payment {
            id,
            account,
            amount,
            ..
        } in payments
        {
            let payee = if is_respelt {
                self.payee(id)
            } else {
                id.to_string()
            };
            let amount = match amount {
                Amount::Native(thousandths) => {
                    format!("{}{zeros},{symbol}", decimal(*thousandths))
                }
                Amount::Tokens(whole) => format!("{whole}.00{zeros},USDC"),
            };
            sheet += &format!("{id},{payee},{amount},{}\n", account.name);
        }
        sheet
    }

    pub(super) fn request(&self, payments: &[Payment]) {
        let alice = &self.cluster.alice;
        alice.trustee.write("run.csv", &self.sheet(payments, false));
        alice.run("request --file run.csv --yes");
    }

    /// Alice requests payments, and approves them whenever she insists from now on.
    pub(super) fn demand(&mut self, payments: &[Payment]) {
        self.request(payments);
        self.pressed.extend(payments);
    }

    /// Alice requests and approves a payment.
    pub(super) fn order(&self, payment: Payment) {
        self.request(&[payment]);
        self.cluster.alice.run(&payment.command("approve --yes"));
    }

    /// Alice's job tries the same, whatever else the id has. Returns the run of its approval.
    pub(super) fn try_order(&self, payment: Payment) -> Run {
        let Payment { id, account, .. } = payment;
        let Amount::Native(thousandths) = payment.amount else {
            panic!("{id} does not pay the native asset");
        };
        let alice = &self.cluster.alice;
        alice.try_run(&format!(
            "request {id} --pay {id} --amount {}{} --account {} --yes",
            decimal(thousandths),
            self.cluster.network.symbol(),
            account.name
        ));
        self.try_approve_value(alice, payment, "")
    }

    /// Tries to approve the request with this payment's amount, although the id may have others.
    pub(super) fn try_approve_value(&self, server: &Server, payment: Payment, flags: &str) -> Run {
        let sheet = self.sheet(&[payment], false);
        server.trustee.write("run.csv", &sheet);
        server.try_run(&format!("approve --file run.csv --yes {flags}"))
    }

    /// One of Bob's callers requests a payment. Alice's node has the request afterwards.
    pub(super) fn request_at_bob(&self, caller: &str, payment: Payment) {
        let Payment { id, account, .. } = payment;
        let Cluster { alice, bob, .. } = &self.cluster;
        bob.trustee.write("run.csv", &self.sheet(&[payment], false));
        bob.run(&format!(
            "request --file run.csv --yes {}",
            as_caller(caller)
        ));
        self.cluster
            .until(id, || alice.status(account, id).is_object());
    }

    /// Runs a command on one payment. It may be refused, because the payment may have been made.
    pub(super) fn try_answer(&self, server: &Server, command: &str, payment: Payment) {
        let words = payment.command(command);
        self.cluster
            .until(&words, || server.try_run(&words).code != 3);
    }

    /// Waits until Bob's node gives a payment this status.
    #[track_caller]
    pub(super) fn until_status(&self, Payment { id, account, .. }: Payment, status: &str) {
        self.cluster.until(&format!("{id} to be {status}"), || {
            self.cluster.bob.status(account, id)["outcome"]["status"] == status
        });
    }

    /// Lets the main account afford the payments that have waited for money.
    pub(super) fn bring_money(&mut self) {
        if !std::mem::replace(&mut self.has_money, true) {
            self.cluster.network.enrich(&self.cluster.address(MAIN));
        }
    }

    /// Alice gives one answer to all that she demands. Returns the ids for which it took effect.
    pub(super) fn answer_all(&self, command: &str) -> Vec<String> {
        let mut answered = Vec::new();
        for account in ACCOUNTS {
            let of_account = self
                .pressed
                .iter()
                .filter(|payment| payment.account == account);
            let ids = Vec::from_iter(of_account.map(|payment| payment.id)).join(" ");
            if ids.is_empty() {
                continue;
            }
            let words = format!("{command} {ids} --account {}", account.name);
            self.cluster.until(&words, || {
                let run = self.cluster.alice.try_run(&words);
                let answer: Value = serde_json::from_str(&run.stdout).unwrap_or_default();
                answered.extend(
                    items(&answer["payments"]).map(|payment| text(&payment["tx_id"]).to_owned()),
                );
                answer.is_object() && run.code != 3
            });
        }
        answered
    }

    /// Waits until the replicated log has the approval of Bob's node.
    #[track_caller]
    pub(super) fn until_bob_approves(&self, payment: Payment) {
        self.cluster
            .until(&format!("Bob's approval of {}", payment.id), || {
                let status = self.cluster.bob.status(payment.account, payment.id);
                items(&status["requests"][0]["request"]["approved_by"]).any(|name| name == "bob")
            });
    }

    /// One of Bob's callers tries to approve. Only the chain says whether the node's answer was right.
    pub(super) fn try_approve(&self, caller: &str, payment: Payment) -> Run {
        let Payment { id, account, .. } = payment;
        // A node that cannot reach the replicated log lets an approval wait until its timeout.
        let timeout = if self.is_bob_isolated() { 3 } else { 30 };
        let flags = format!(
            "--account {} {} --timeout {timeout}",
            account.name,
            as_caller(caller)
        );
        self.cluster
            .bob
            .try_run(&format!("approve {id} --yes {flags}"))
    }

    /// Gives Bob's running node a stop, which it must accept, even if it cannot publish the stop.
    /// Somebody whose context lacks an account gets the complete one only if the command fails.
    pub(super) fn stop(&mut self, cell: &str, words: &str) {
        let bob = &self.cluster.bob;
        if let Some(contexts) = &self.contexts
            && bob.try_with(contexts, words).code == 0
        {
            return;
        }
        let run = bob.try_run(words);
        let said = String::from_iter((run.stdout + &run.stderr).split_whitespace());
        let is_kept = said.contains(r#""stop_unpublished":true"#)
            || words.starts_with("give-up") && said.contains(r#""reason":"NOT_RECORDED""#);
        if run.code != 0 && !is_kept {
            let error = run.stderr.lines().last().unwrap_or_default();
            self.fail(
                cell,
                &format!("the running node has refused the stop: {error}"),
            );
        }
    }

    /// Whether the program under test has a flag. An earlier release may lack it.
    pub(super) fn has_flag(&self, command: &str, flag: &str) -> bool {
        self.cluster
            .bob
            .trustee
            .home
            .run(&[command, "--help"])
            .stdout
            .contains(flag)
    }

    pub(super) fn is_bob_isolated(&self) -> bool {
        self.is_cut_off || self.is_banned
    }

    pub(super) fn is_stuck(&self, account: Account) -> bool {
        self.stuck.iter().any(|stuck| stuck.account == account)
    }

    /// Requests a control payment, and waits until it has come as far as the endpoints allow. A node
    /// that has seen it has also had its turn at all earlier requests. Returns its id.
    pub(super) fn barrier(&mut self, account: Account, signer: Signer) -> String {
        self.barriers += 1;
        let cluster = &self.cluster;
        let id = format!("barrier-{}", self.barriers);
        let payee = cluster.network.chain().payee(1000 + self.barriers);
        let thousandths = match signer {
            Signer::Bob => 4,
            Signer::Carol => 2,
        };
        let amount = format!("0.00{thousandths}{}", cluster.network.symbol());
        let on = format!("--account {}", account.name);
        cluster.alice.run(&format!(
            "request {id} --pay {payee} --amount {amount} {on} --yes"
        ));
        let witness = if self.is_bob_isolated() {
            &cluster.alice
        } else {
            &cluster.bob
        };
        if self.is_stuck(account) || cluster.outage.is_on() {
            cluster.until_state(witness, account, &id, &["SUBMITTED", "CONFIRMED"]);
            return id;
        }
        let units = cluster.network.units(Amount::Native(thousandths));
        cluster.until(&format!("the payment of {id}"), || {
            cluster.network.chain().balance(&payee) == units
        });
        cluster.until("all decided payments to be confirmed", || {
            let list = witness.ask(&format!("list --state threshold-reached,submitted {on}"));
            list["ballots"].as_array().is_some_and(Vec::is_empty)
        });
        id
    }

    /// A barrier that needs nothing from Bob. No request is released while a change of the rules waits.
    pub(super) fn barrier_during_mishap(&mut self) {
        if !self.is_stuck(SECOND) {
            self.barrier(SECOND, Signer::Carol);
        } else if self.joining.is_none() {
            self.barrier(MAIN, Signer::Carol);
        }
    }

    pub(super) fn fail(&mut self, cell: &str, why: &str) {
        self.failures.push(format!("{cell}: {why}"));
    }

    /// Whether a payment's cell has failed already, so that waiting for its stop would be in vain.
    pub(super) fn has_failed(&self, payment: Payment) -> bool {
        let prefix = format!("{}: ", payment.id);
        self.failures.iter().any(|why| why.starts_with(&prefix))
    }

    /// What a payee has on the chain, in the smallest unit.
    pub(super) fn received(&self, payment: Payment) -> u128 {
        let payee = self.payee(payment.id);
        match payment.amount {
            Amount::Native(_) => self.cluster.network.chain().balance(&payee),
            Amount::Tokens(_) => self.cluster.network.tokens(&payee),
        }
    }

    /// Compares each payee's balance with what it is due, and with what people were told.
    pub(super) fn judge(&mut self) {
        for payment in self.payments.clone() {
            let amount = self.cluster.network.units(payment.amount);
            let due = if payment.is_due { amount } else { 0 };
            let received = self.received(payment);
            if received != due {
                let verdict = if received > due { "PAID" } else { "NOT PAID" };
                self.fail(
                    payment.id,
                    &format!("{verdict}: the payee has {received} units, and is due {due}"),
                );
            }
            let answers = &self.cluster.answers;
            for error in answers.errors(payment, received > 0, self.has_prospects) {
                self.fail(payment.id, &error);
            }
        }
    }
}
