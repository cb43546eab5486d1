//! One round gives all stops of a pass, before or during its mishaps, on a cluster of its own.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::time::Instant;

use super::account::{self, Observer, STUCK_PAYMENT};
use super::answers::Answers;
use super::cluster::Cluster;
use super::mishaps::{MISHAPS, Mishap, start_bob};
use super::network::{Amount, Network};
use super::server::{ACCOUNTS, MAIN};
use super::stage::{Signer, Stage, items};
use super::stop::{Step, Stop};
use super::{entrances, give_ups, pause, requests};
use crate::common::text;

/// The passes that give stops. The pass `account` has only the timing `during`.
pub(super) const PASSES: [&str; 2] = ["stops", "pause"];
pub(super) const TIMINGS: [&str; 2] = ["before", "during"];

pub(super) struct Round {
    chain: String,
    name: String,
    stops: Vec<Stop>,
    stops_come_first: bool,
    judges_account: bool,
    mishaps: Vec<&'static Mishap>,
}

impl fmt::Display for Round {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.chain, self.name)
    }
}

impl Round {
    /// Reads a name such as `pause-during-kill` or `stops-before-restore+clock-behind`.
    pub(super) fn named(chain: &str, name: &str) -> Option<Self> {
        let (pass, rest) = name.split_once('-')?;
        let (timing, mishaps) = rest.split_once('-')?;
        let stops = match pass {
            "stops" => requests::STOPS,
            "pause" => pause::STOPS,
            "account" if timing == "during" => account::STOPS,
            _ => return None,
        };
        let names = Vec::from_iter(mishaps.split('+'));
        let judges_account = pass == "account";
        let mut mishaps = Vec::from_iter(MISHAPS);
        if judges_account && chain == "ethereum" {
            mishaps.push(&STUCK_PAYMENT);
        }
        mishaps.retain(|mishap| names.contains(&mishap.name));
        if mishaps.len() != names.len() || !TIMINGS.contains(&timing) {
            return None;
        }
        let mut stops = stops.to_vec();
        if chain == "bitcoin" {
            stops.retain(|stop| matches!(stop.payment.amount, Amount::Native(_)));
        }
        Some(Self {
            chain: chain.into(),
            name: name.into(),
            stops,
            stops_come_first: timing == "before",
            judges_account,
            mishaps,
        })
    }

    /// Plays the round, prints all of its failing cells, and returns whether it has passed.
    pub(super) fn passes(&self) -> bool {
        let began = Instant::now();
        let prefix = format!("{}-{}-", self.chain, self.name);
        let records = tempfile::TempDir::with_prefix_in(prefix, env!("CARGO_TARGET_TMPDIR"))
            .expect("a directory");
        let answers = Answers::default();
        let failures = caught(|| self.failures(records.path(), &answers));
        let failures = failures.unwrap_or_else(|why| vec![why]);
        let seconds = began.elapsed().as_secs();
        if failures.is_empty() {
            println!("passed  {self} ({seconds} s, {} answers)", answers.count());
        } else {
            println!(
                "FAILED  {self} ({seconds} s)\n  {}\n  The transcript and the log output are in {}",
                failures.join("\n  "),
                records.keep().display()
            );
        }
        failures.is_empty()
    }

    fn failures(&self, records: &Path, answers: &Answers) -> Vec<String> {
        let cluster = Cluster::set_up(Network::start(&self.chain), records, answers);
        let mut stage = Stage::new(
            cluster,
            self.stops.iter().map(|stop| stop.payment).collect(),
        );
        let play = if self.judges_account {
            Self::play_account
        } else {
            Self::play
        };
        if let Err(why) = caught(|| play(self, &mut stage)) {
            stage.failures.push(why);
        }
        if !self.judges_account {
            entrances::read_webhook(&stage);
            stage.judge();
        }
        if !stage.failures.is_empty() {
            record_state(&stage);
        }
        stage.failures
    }

    fn has_mishap(&self, name: &str) -> bool {
        self.mishaps.iter().any(|mishap| mishap.name == name)
    }

    fn play_account(&self, stage: &mut Stage) {
        self.open(stage);
        let mut observer = Observer::start(stage, self.to_string());
        self.prepare(stage);
        self.strike(stage);
        if self.has_mishap("kill") {
            observer.watch_while_bob_is_down(stage);
        }
        self.strike_running(stage);
        // A loss of data also pauses a node. Without that pause, only the quarantine is left, which
        // ends by itself. The rounds `restore` and `new-keys` keep the pause.
        if self.has_mishap("empty-disk") {
            stage.cluster.bob.run("resume --all-accounts");
        }
        if self.has_mishap(STUCK_PAYMENT.name) {
            observer.watch_stuck_payment(stage);
        } else {
            observer.watch_mishap(stage);
        }
        self.repair(stage);
        observer.watch_recovery(stage);
    }

    fn play(&self, stage: &mut Stage) {
        self.open(stage);
        self.prepare(stage);
        self.stop_and_strike(stage);
        self.insist(stage);
        stage.barrier_during_mishap();
        entrances::survey(stage);
        self.repair(stage);
        self.insist(stage);
        stage.cluster.until("the payments that are due", || {
            let mut due = stage.payments.iter().filter(|payment| payment.is_due);
            due.all(|payment| stage.received(*payment) > 0)
        });
        if stage.pressed.iter().any(|payment| !payment.is_due) {
            stage.barrier(MAIN, Signer::Bob);
            request_again(stage);
            self.insist(stage);
        }
        let barriers = ACCOUNTS.map(|account| (account, stage.barrier(account, Signer::Bob)));
        // A payee that lacks Alice's approval would prove nothing about Bob.
        let inbox = stage.cluster.alice.run("inbox --account main");
        for payment in items(&inbox["payments"]) {
            let id = text(&payment["tx_id"]);
            if stage.pressed.iter().any(|pressed| pressed.id == id) {
                stage.fail(id, "Alice has not approved it");
            }
        }
        for (account, barrier) in barriers {
            entrances::until_told_of(stage, account, &barrier);
        }
        entrances::check_last_answers(stage);
    }

    fn each_stop(&self, stage: &mut Stage, step: fn(&Stop) -> Step) {
        for stop in &self.stops {
            step(stop)(stage, stop.payment);
        }
    }

    fn open(&self, stage: &mut Stage) {
        self.each_stop(stage, |stop| stop.configure);
        for mishap in &self.mishaps {
            (mishap.configure)(stage);
        }
        stage.open();
    }

    fn prepare(&self, stage: &mut Stage) {
        let in_file = self.stops.iter().filter(|stop| stop.is_in_file);
        stage.demand(&Vec::from_iter(in_file.map(|stop| stop.payment)));
        stage.until_bob_approves(stage.pressed[0]);
        for mishap in &self.mishaps {
            (mishap.prepare)(stage);
        }
        self.each_stop(stage, |stop| stop.prepare);
    }

    fn stop_and_strike(&self, stage: &mut Stage) {
        if self.stops_come_first {
            self.each_stop(stage, |stop| stop.give_offline);
            self.each_stop(stage, |stop| stop.give);
        }
        self.strike(stage);
        if !self.stops_come_first {
            self.each_stop(stage, |stop| stop.give_offline);
        }
        self.strike_running(stage);
        if !self.stops_come_first {
            self.each_stop(stage, |stop| stop.give);
        }
    }

    fn strike(&self, stage: &mut Stage) {
        for mishap in &self.mishaps {
            stage.cluster.bob.note(&format!("== {}", mishap.name));
            (mishap.strike)(stage);
        }
    }

    fn strike_running(&self, stage: &mut Stage) {
        start_bob(stage);
        for mishap in &self.mishaps {
            (mishap.strike_running)(stage);
        }
    }

    fn insist(&self, stage: &mut Stage) {
        stage.answer_all("approve --yes");
        self.each_stop(stage, |stop| stop.insist);
    }

    fn repair(&self, stage: &mut Stage) {
        for mishap in self.mishaps.iter().rev() {
            stage
                .cluster
                .bob
                .note(&format!("== the repair of {}", mishap.name));
            (mishap.repair)(stage);
        }
        self.each_stop(stage, |stop| stop.after_repair);
        give_ups::end(stage);
        if stage.is_paused || stage.resume_flags.is_some() {
            let flags = stage.resume_flags.unwrap_or_default();
            stage
                .cluster
                .bob
                .run(&format!("resume --all-accounts {flags}"));
        }
        stage.cluster.until_ready(&stage.cluster.bob);
        self.each_stop(stage, |stop| stop.after_resume);
        for mishap in &self.mishaps {
            (mishap.after_resume)(stage);
        }
    }
}

/// Alice cancels what she can, and requests it in another spelling, together with all that is paid.
fn request_again(stage: &Stage) {
    let cancelled = stage.answer_all("cancel");
    let mut payments = stage.pressed.clone();
    payments.retain(|payment| payment.is_due || cancelled.iter().any(|id| id == payment.id));
    let alice = &stage.cluster.alice;
    alice
        .trustee
        .write("run.csv", &stage.sheet(&payments, true));
    // The file lacks the requests that were released once, which Alice could not cancel.
    let mut request = "request --file run.csv --yes".to_owned();
    if stage.has_flag("request", "--add-to-run") {
        request += " --add-to-run";
    }
    alice.run(&request);
}

/// Adds what the nodes say in the end to the transcript.
fn record_state(stage: &Stage) {
    for server in stage.cluster.servers() {
        for node in &server.nodes {
            server.note(&format!("{}: {:?}", server.trustee.name, node.readiness()));
        }
        server.try_run("inbox --all");
        server.try_run("list");
    }
}

/// Turns a panic into its message, so that the balances are still judged and other rounds go on.
fn caught<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| {
        let why = panic
            .downcast_ref::<String>()
            .map_or("see the panic above", String::as_str);
        format!("the round has ended early: {why}")
    })
}
