//! The third pass, which compares each account's first line and its alerts with a trial payment.
//!
//! Alice watches only her own two nodes. Carol pauses the main account, which then depends on Bob,
//! while the second account still has her. No mishap has an expected line: everybody tries to get the
//! trials paid, and the chain shows whether the line was true.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::cluster::PATIENCE;
use super::mishaps::{Mishap, named, start_bob};
use super::prometheus::{Prometheus, http_json};
use super::server::{ACCOUNTS, Account, MAIN, SECOND, Server};
use super::stage::{Payment, Signer, Stage, as_caller, items};
use super::stop::Stop;
use crate::common::text;

const CANNOT_PAY: &str = "QuorateCannotPay";
const STUCK: &str = "QuorateSubmissionStuck";

/// The promise of docs/alerts.md, counted from just before Carol's pause.
const CANNOT_PAY_FIRES: Range<Duration> = Duration::from_secs(180)..Duration::from_secs(300);
/// Five minutes, and 45 s for the decision, twice a test chain's finality time and the scrape.
const STUCK_FIRES_WITHIN: Duration = Duration::from_secs(345);
/// A line may lag so long behind a payment, because peers report their state with a delay.
const LAG: Duration = Duration::from_secs(15);
/// A node refuses approvals during some mishaps, so people repeat theirs.
const APPROVE_EVERY: Duration = Duration::from_secs(20);

/// This must not leave Carol's nodes.
const REASON: &str = "mallory-is-suspected";

/// One payment for each account.
type Trials = [Payment; 2];

const fn trials(main: &'static str, second: &'static str) -> Trials {
    [Payment::due(main), Payment::due(second).on(SECOND)]
}

const WHILE_DOWN: Trials = trials("main-while-down", "second-while-down");
const DURING: Trials = trials("main-during", "second-during");
const AFTER: Trials = trials("main-after", "second-after");

/// Some mishaps need an open request that Bob has approved.
pub(super) const STOPS: &[Stop] = &[Stop {
    configure: |stage, _| {
        stage.payments.extend([WHILE_DOWN, DURING, AFTER].concat());
        // Only nodes that share claims know their accounts' names, which label the alerts.
        stage.cluster.alice.shares_claims = true;
    },
    ..Stop::of(Payment::stopped("open"))
}];

/// Alice's node sends a payment, but no second trustee can see it on the chain. Only this pass has
/// this mishap, and only on Ethereum.
pub(super) const STUCK_PAYMENT: Mishap = Mishap {
    strike: |stage| {
        let payment = DURING[MAIN.index];
        let cluster = &stage.cluster;
        cluster.refuse_sends(MAIN, true);
        stage.order(payment);
        cluster.until_state(&cluster.alice, MAIN, payment.id, &["SUBMITTED"]);
        let_peers_endpoints_fail(stage, true);
        cluster.refuse_sends(MAIN, false);
    },
    repair: |stage| let_peers_endpoints_fail(stage, false),
    ..named("stuck-payment")
};

fn let_peers_endpoints_fail(stage: &Stage, fail: bool) {
    for peer in [&stage.cluster.bob, &stage.cluster.carol] {
        peer.nodes[MAIN.index].failure.set(fail);
    }
}

fn readiness(server: &Server, account: Account) -> Value {
    http_json(&server.nodes[account.index].readiness())
}

fn standing(server: &Server, account: Account) -> Value {
    readiness(server, account)["standing"].take()
}

fn until_all_can_pay(stage: &Stage) {
    for server in stage.cluster.servers() {
        for account in ACCOUNTS {
            let what = format!("CAN_PAY on {} at {}", account.name, server.trustee.name);
            stage
                .cluster
                .until(&what, || standing(server, account)["kind"] == "CAN_PAY");
        }
    }
}

/// Whether Alice's node lists an alert among its own.
fn node_fires(stage: &Stage, alert: &str, account: Account) -> bool {
    let info = stage
        .cluster
        .alice
        .run(&format!("info --account {}", account.name));
    items(&info["nodes"][0]["answer"]["alerts"]).any(|raised| raised["name"] == alert)
}

/// A person at each trustee tries to approve a trial.
fn all_approve(stage: &Stage, trial: Payment) {
    let approve = trial.command("approve --yes --timeout 3");
    let cluster = &stage.cluster;
    cluster
        .bob
        .try_run(&format!("{approve} {}", as_caller("ben")));
    cluster.carol.try_run(&approve);
    if let Some(joined) = stage.joining.as_ref().filter(|server| server.is_running()) {
        joined.try_run(&approve);
    }
}

/// Alice must learn of the pause, unless a change of the members has taken the account from Carol.
fn carol_pauses(stage: &Stage) {
    let cluster = &stage.cluster;
    cluster
        .carol
        .try_run(&format!("pause --account main --reason {REASON}"));
    cluster.until("Alice to see Carol's pause", || {
        let line = standing(&cluster.alice, MAIN);
        let name = cluster.carol.trustee.name;
        let carol = items(&line["trustees"]).find(|trustee| trustee["node_id"] == name);
        line.is_object() && carol.is_none_or(|carol| carol["state"] == "pause")
    });
}

/// What Alice has seen of one trial so far.
struct Watch {
    trial: Payment,
    kind: String,
    kind_since: Instant,
    paid_since: Option<Instant>,
    approved_at: Option<Instant>,
    /// Each change of the line, with its time.
    story: Vec<String>,
    is_over: bool,
}

impl Watch {
    fn new(trial: Payment) -> Self {
        Self {
            trial,
            kind: String::new(),
            kind_since: Instant::now(),
            paid_since: None,
            approved_at: None,
            story: Vec::new(),
            is_over: false,
        }
    }

    fn look(&mut self, stage: &Stage, began: Instant) {
        let seconds = began.elapsed().as_secs();
        let line = standing(&stage.cluster.alice, self.trial.account);
        let kind = text(&line["kind"]);
        if kind != self.kind {
            stage.cluster.alice.note(&format!("alice: {line}"));
            self.story.push(format!("{kind} at {seconds} s"));
            if kind == "DELAYED" {
                self.story.push(line["summary"].to_string());
            }
            self.kind = kind.into();
            self.kind_since = Instant::now();
        }
        if self.paid_since.is_some() {
            return;
        }
        if stage.received(self.trial) > 0 {
            self.story.push(format!("paid at {seconds} s"));
            self.paid_since = Some(Instant::now());
        } else if self
            .approved_at
            .is_none_or(|at| at.elapsed() > APPROVE_EVERY)
        {
            all_approve(stage, self.trial);
            self.approved_at = Some(Instant::now());
        }
    }
}

/// Alice's monitoring during one round.
pub(super) struct Observer {
    round: String,
    prometheus: Prometheus,
    /// The trials that Alice has ordered.
    ordered: Vec<Payment>,
    /// The accounts for which QuorateCannotPay was right.
    unable: BTreeSet<&'static str>,
}

impl Observer {
    /// Begins to watch a healthy cluster, which must be able to pay and must raise nothing.
    pub(super) fn start(stage: &mut Stage, round: String) -> Self {
        until_all_can_pay(stage);
        let prometheus = Prometheus::watching(&stage.cluster.alice);
        stage.cluster.until("both accounts in Prometheus", || {
            let able = prometheus.series("max by (account) (quorate_can_pay) == 1");
            able.len() == ACCOUNTS.len()
        });
        for alert in prometheus.have_fired("severity!='info'") {
            stage.fail("healthy", &format!("Prometheus fires {alert}"));
        }
        for account in ACCOUNTS {
            for condition in items(&readiness(&stage.cluster.alice, account)["conditions"]) {
                if condition["severity"] == "critical" {
                    stage.fail("healthy", &format!("Alice's node reports {condition}"));
                }
            }
        }
        Self {
            round,
            prometheus,
            ordered: Vec::new(),
            unable: BTreeSet::new(),
        }
    }

    /// Runs between a mishap's two strikes. The round would otherwise start Bob's nodes at once.
    pub(super) fn watch_while_bob_is_down(&mut self, stage: &mut Stage) {
        self.watch(stage, WHILE_DOWN);
        start_bob(stage);
        self.until_recovered(stage);
    }

    pub(super) fn watch_mishap(&mut self, stage: &mut Stage) {
        self.watch(stage, DURING);
        // The repair is a change of the members, which needs Carol's vote. In all other rounds she
        // stays paused, so that only Bob's repair can end an alert.
        if stage.joining.is_some() {
            stage.cluster.carol.try_run("resume --account main");
        }
    }

    fn order(&mut self, stage: &Stage, trial: Payment) {
        stage.order(trial);
        self.ordered.push(trial);
    }

    /// Follows both trials until each is paid or has its alert.
    fn watch(&mut self, stage: &mut Stage, trials: Trials) {
        let began = Instant::now();
        let outage_began = stage.all_paused_at.take().unwrap_or(began);
        carol_pauses(stage);
        for trial in trials {
            self.order(stage, trial);
        }
        let mut watches = trials.map(Watch::new);
        while watches.iter().any(|watch| !watch.is_over) {
            for watch in watches.iter_mut().filter(|watch| !watch.is_over) {
                watch.look(stage, began);
                let Some(verdict) = self.verdict(watch, outage_began.elapsed()) else {
                    continue;
                };
                watch.is_over = true;
                let story = watch.story.join(", ");
                match verdict {
                    Ok(alert) => self.accept(stage, watch, alert),
                    Err(why) => stage.fail(watch.trial.id, &format!("{why} ({story})")),
                }
            }
            std::thread::sleep(Duration::from_secs(2));
            stage.cluster.network.advance();
        }
    }

    /// Returns nothing while it is too early to say. A true line has an alert if the trial is unpaid.
    fn verdict(
        &self,
        watch: &mut Watch,
        elapsed: Duration,
    ) -> Option<Result<Option<&'static str>, String>> {
        let kind = watch.kind.as_str();
        let wrong = |why: &str| Some(Err(format!("WRONG ANSWER: the line is {kind}, {why}")));
        let (alert, in_time) = match (kind, watch.paid_since) {
            ("CAN_PAY", Some(_)) => return Some(Ok(None)),
            (_, Some(paid)) if paid.elapsed() > LAG => return wrong("but the trial is paid"),
            (_, Some(_)) => return None,
            ("CANNOT_PAY" | "CUT_OFF", None) => (CANNOT_PAY, CANNOT_PAY_FIRES),
            ("DELAYED", None) => (STUCK, Duration::ZERO..STUCK_FIRES_WITHIN),
            // A line that keeps changing must not keep the round alive.
            _ if watch.kind_since.elapsed() > PATIENCE || elapsed > STUCK_FIRES_WITHIN => {
                return wrong("but the trial is unpaid");
            }
            _ => return None,
        };
        let seconds = elapsed.as_secs();
        if elapsed > in_time.end {
            return wrong(&format!("but {alert} has not fired within {seconds} s"));
        }
        if !self.prometheus.fires(alert, watch.trial.account.name) {
            return None;
        }
        if elapsed < in_time.start {
            return wrong(&format!("and {alert} has fired after only {seconds} s"));
        }
        watch.story.push(format!("{alert} at {seconds} s"));
        Some(Ok(Some(alert)))
    }

    /// Prints a true line, and compares all other answers with it.
    fn accept(&mut self, stage: &mut Stage, watch: &Watch, alert: Option<&str>) {
        let Payment { id, account, .. } = watch.trial;
        let line = standing(&stage.cluster.alice, account);
        let at_bob = standing(&stage.cluster.bob, account);
        println!(
            "        {} {id}: {}; Alice reads {}, and Bob has {}",
            self.round,
            watch.story.join(", "),
            line["summary"],
            at_bob["kind"]
        );
        if alert == Some(CANNOT_PAY) {
            self.unable.insert(account.name);
            check_call(stage, id, &line);
        }
        if let Some(alert) = alert
            && !node_fires(stage, alert, account)
        {
            stage.fail(id, &format!("Alice's node does not list {alert}"));
        }
        if alert.is_none() && node_fires(stage, CANNOT_PAY, account) {
            stage.fail(id, &format!("it is paid, but the node lists {CANNOT_PAY}"));
        }
        check_doctor(stage, watch.trial, alert.is_some());
        check_peers(stage, watch.trial, alert.is_none());
    }

    /// Runs during [`STUCK_PAYMENT`]. The healthy second account must not silence the alert.
    pub(super) fn watch_stuck_payment(&mut self, stage: &mut Stage) {
        let began = Instant::now();
        let [stuck, healthy] = DURING;
        self.ordered.push(stuck);
        self.order(stage, healthy);
        stage.cluster.until("both transactions", || {
            DURING.iter().all(|trial| stage.received(*trial) > 0)
        });
        while !self.prometheus.fires(STUCK, MAIN.name) {
            assert!(began.elapsed() < STUCK_FIRES_WITHIN, "{STUCK} is silent");
            std::thread::sleep(Duration::from_secs(2));
        }
        let seconds = began.elapsed().as_secs();
        let status = stage.cluster.alice.status(MAIN, stuck.id);
        let waits_for = text(&status["outcome"]["prospect"]["waits_for"]);
        println!(
            "        {} {}: {STUCK} at {seconds} s; it waits for {waits_for:?}",
            self.round, stuck.id
        );
        if status["state"] != "SUBMITTED"
            || !["bob", "carol"].iter().all(|name| waits_for.contains(name))
        {
            stage.fail(
                stuck.id,
                &format!("`status` omits who is missing: {status}"),
            );
        }
        if !node_fires(stage, STUCK, MAIN) {
            stage.fail(stuck.id, &format!("Alice's node does not list {STUCK}"));
        }
        let report = stage.cluster.alice.ask("doctor --account main");
        let mut bad = items(&report["findings"]).filter(|finding| finding["level"] == "bad");
        if !bad.any(|finding| finding.to_string().contains(stuck.id)) {
            stage.fail(stuck.id, "no bad finding of `doctor` names it");
        }
        check_doctor(stage, stuck, true);
        let elsewhere = format!("alertname='{STUCK}',account!='main'");
        for alert in self.prometheus.have_fired(&elsewhere) {
            stage.fail(healthy.id, &format!("it is paid, but {alert} has fired"));
        }
        // Without their endpoints, the peers cannot sign the next payment either.
        if self.prometheus.fires(CANNOT_PAY, MAIN.name) {
            self.unable.insert(MAIN.name);
        }
    }

    /// Waits until all trials are paid, all lines are CAN_PAY, and both alerts have ended.
    fn until_recovered(&self, stage: &Stage) {
        for &trial in &self.ordered {
            stage.cluster.until(trial.id, || {
                if stage.received(trial) > 0 {
                    return true;
                }
                all_approve(stage, trial);
                false
            });
        }
        until_all_can_pay(stage);
        for account in ACCOUNTS {
            for alert in [CANNOT_PAY, STUCK] {
                stage.cluster.until(&format!("the end of {alert}"), || {
                    !self.prometheus.fires(alert, account.name)
                        && !node_fires(stage, alert, account)
                });
            }
        }
    }

    pub(super) fn watch_recovery(&mut self, stage: &mut Stage) {
        for trial in AFTER {
            self.order(stage, trial);
        }
        self.until_recovered(stage);
        for account in ACCOUNTS {
            stage.barrier(account, Signer::Bob);
        }
        for &trial in &self.ordered {
            let received = stage.received(trial);
            if received != stage.cluster.network.units(trial.amount) {
                stage.fail(trial.id, &format!("the payee has {received} units"));
            }
        }
        for alert in self
            .prometheus
            .have_fired(&format!("alertname='{CANNOT_PAY}'"))
        {
            if !self.unable.iter().any(|name| alert["account"] == *name) {
                stage.fail(
                    "alerts",
                    &format!("the account could pay, but {alert} has fired"),
                );
            }
        }
    }
}

/// Either of Bob and Carol could end the trouble. Alice is needed only if her endpoint refuses too.
fn check_call(stage: &mut Stage, id: &str, line: &Value) {
    let call = Vec::from_iter(items(&line["call"]).map(text));
    let summary = text(&line["summary"]);
    let is_right = if stage.cluster.outage.is_on() {
        call == ["alice", "bob", "carol"] && summary.contains("the other trustees")
    } else {
        call == ["bob", stage.cluster.carol.trustee.name]
            && call.iter().all(|name| summary.contains(name))
    };
    if !is_right {
        stage.fail(id, &format!("WRONG ANSWER: whom to call in {line}"));
    }
}

/// `doctor` must begin with the same line, and nothing that Alice reads may have Carol's reason.
fn check_doctor(stage: &mut Stage, Payment { id, account, .. }: Payment, must_be_bad: bool) {
    let alice = &stage.cluster.alice;
    let mut report = None;
    // The line can change between the two questions.
    stage.cluster.until("`doctor` to begin with the line", || {
        let line = standing(alice, account);
        let run = alice
            .trustee
            .home
            .run(&["doctor", "--account", account.name]);
        alice.note(&format!("alice# doctor\n{}", run.stdout));
        let first = run.stdout.lines().next().unwrap_or_default();
        let is_same = first.contains(text(&line["summary"]));
        report = Some(run);
        is_same
    });
    let report = report.expect("a report");
    let info = alice.run(&format!("info --account {}", account.name));
    let read = [
        report.stdout,
        info.to_string(),
        alice.nodes[account.index].readiness(),
        alice.log_output(account),
    ];
    if read.iter().any(|said| said.contains(REASON)) {
        stage.fail(id, "Alice can read the reason of Carol's pause");
    }
    if must_be_bad && report.code != 1 {
        stage.fail(id, "it waits, but `doctor` finds nothing bad");
    }
}

/// The lines of Bob and Carol must fit the trial too. A node that is cut off cannot know whether
/// the others pay, so CUT_OFF fits both outcomes, and its words must say so.
fn check_peers(stage: &mut Stage, trial: Payment, is_paid: bool) {
    let fitting: &[&str] = if is_paid {
        &["CAN_PAY", "CUT_OFF"]
    } else {
        &["CANNOT_PAY", "DELAYED", "CUT_OFF"]
    };
    let members = standing(&stage.cluster.alice, trial.account)["trustees"].take();
    let mut errors = Vec::new();
    for peer in [&stage.cluster.bob, &stage.cluster.carol] {
        let name = peer.trustee.name;
        if !peer.is_running() || items(&members).all(|member| member["node_id"] != name) {
            continue;
        }
        let fits = |line: &Value| fitting.iter().any(|kind| line["kind"] == *kind);
        let began = Instant::now();
        let mut line = standing(peer, trial.account);
        while !fits(&line) && began.elapsed() < LAG {
            std::thread::sleep(Duration::from_secs(1));
            line = standing(peer, trial.account);
        }
        peer.note(&format!("{name}: {line}"));
        let admits_payments = line["summary"].to_string().contains("may still pay");
        if !fits(&line) || line["kind"] == "CUT_OFF" && !admits_payments {
            let fact = if is_paid { "paid" } else { "not paid" };
            errors.push(format!("WRONG ANSWER: it is {fact}, but {name} has {line}"));
        }
    }
    for error in errors {
        stage.fail(trial.id, &error);
    }
}
