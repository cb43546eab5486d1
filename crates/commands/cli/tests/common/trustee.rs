//! A trustee with a home of its own, and its steps of `quorate setup`.

use std::process::{Command, Stdio};

use quorate_testkit::servers::free_port;
use serde_json::Value;

use super::{Home, Run, Running, http, text, until};

pub(crate) const CONFIG: &str = "own/config.toml";

pub(crate) struct Trustee {
    pub(crate) name: &'static str,
    pub(crate) home: Home,
    pub(crate) address: String,
    pub(super) health: String,
    /// The path of the configuration within the home.
    pub(super) config: &'static str,
}

impl Trustee {
    /// A trustee that will use `quorate setup`.
    pub(crate) fn new(name: &'static str) -> Self {
        let mut it = Self::living_in(Home::new(), name, CONFIG);
        it.home.env.push(("QUORATE_SETUP_DIR".into(), "own".into()));
        it.set("node.health_addr", &it.health.clone());
        it
    }

    pub(super) fn living_in(home: Home, name: &'static str, config: &'static str) -> Self {
        let [address, health] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
        Self {
            name,
            home,
            address,
            health,
            config,
        }
    }

    /// The absolute path of the configuration.
    pub(crate) fn config(&self) -> String {
        self.home.path().join(self.config).display().to_string()
    }

    /// Overrides a configuration key from the node's next start on.
    pub(crate) fn set(&mut self, key: &str, value: &str) {
        let name = format!("QUORATE_{}", key.replace('.', "_").to_uppercase());
        self.home.env.push((name, value.into()));
    }

    /// How many payments the node has stored all details of.
    pub(crate) fn stored_details(&self) -> u32 {
        stored_details(&self.home.path().join("own/data"))
    }

    /// Kills the node, and starts it without the details that it has stored.
    pub(crate) fn restart_without_details(&self, node: &mut Option<Running>) {
        *node = None;
        let file = rusqlite::Connection::open(self.home.path().join("own/data/log.db"));
        let file = file.expect("log.db");
        file.execute("DELETE FROM details", []).expect("a table");
        drop(file);
        *node = Some(self.start());
    }

    pub(crate) fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.home.path().join(file)).expect(file)
    }

    pub(crate) fn write(&self, file: &str, text: &str) {
        std::fs::write(self.home.path().join(file), text).expect(file);
    }

    /// Sends a file, which arrives with the line endings of email.
    pub(crate) fn send(&self, file: &str, to: &Self) {
        let text = self.read(file);
        assert!(!text.contains("PRIVATE KEY"));
        to.write(file, &text.replace('\r', "").replace('\n', "\r\n"));
    }

    /// Runs a command whose words have no spaces.
    pub(crate) fn try_run(&self, words: &str) -> Run {
        self.home.run(&Vec::from_iter(words.split_whitespace()))
    }

    /// Runs a command that must succeed, and returns its JSON. "Not now" is repeated.
    #[track_caller]
    pub(crate) fn run(&self, words: &str) -> Value {
        self.home
            .vote(&Vec::from_iter(words.split_whitespace().chain(["--json"])))
            .json()
    }

    /// Repeats a command until its output contains `wanted`.
    #[track_caller]
    pub(crate) fn until(&self, words: &str, wanted: &str) {
        let what = format!("{wanted} from `{words}` at {}", self.name);
        until(&what, || {
            self.try_run(words).stdout.contains(wanted).then_some(())
        });
    }

    /// Repeats a command until its JSON is as wanted.
    #[track_caller]
    pub(crate) fn until_json(&self, words: &str, is_so: impl Fn(&Value) -> bool) -> Value {
        until(&format!("`{words}` at {}", self.name), || {
            let run = self.try_run(&format!("{words} --json"));
            (run.code == 0).then(|| run.json()).filter(&is_so)
        })
    }

    /// Answers the founder's invitation to the cluster `club`.
    pub(crate) fn join(&self, founder: &Self, flags: &str) -> Value {
        let Self { name, address, .. } = self;
        let own = format!("--name {name} --address {address} --listen-addr {address}");
        self.join_with(founder, "club", || {
            self.run(&format!("setup join club.invitation {own} {flags}"))
        })
    }

    /// The same for any cluster, where `join` runs the command.
    pub(crate) fn join_with<T>(&self, founder: &Self, cluster: &str, join: impl Fn() -> T) -> T {
        founder.send(&format!("{cluster}.invitation"), self);
        let joined = join();
        self.send(&format!("{}.enrolment", self.name), founder);
        joined
    }

    /// Starts the node from `/`, as systemd does. Dropping the result kills it with SIGKILL.
    pub(crate) fn start(&self) -> Running {
        self.spawn(self.home.command().current_dir("/"), &self.config(), &[])
    }

    /// Starts a node from the home, with another configuration and another address for health.
    pub(crate) fn start_at(&self, config: &str, health: &str) -> Running {
        let mut command = self.home.command();
        self.spawn(command.env("QUORATE_NODE_HEALTH_ADDR", health), config, &[])
    }

    /// Starts the node from the home, with this program and further arguments.
    pub(crate) fn start_with(&self, program: &str, more: &[&str]) -> Running {
        self.spawn(&mut self.home.command_of(program), &self.config(), more)
    }

    pub(crate) fn spawn(&self, command: &mut Command, config: &str, more: &[&str]) -> Running {
        let log = self.home.path().join("log");
        let log = std::fs::File::options().create(true).append(true).open(log);
        command.args(["run", "--config", config]).args(more);
        command.stdout(Stdio::null()).stderr(log.expect("a file"));
        Running(command.spawn().expect("the binary runs"))
    }

    /// Counts the lines with all these words that the node has logged in all its runs.
    pub(crate) fn logged(&self, words: &[&str]) -> usize {
        let has_all = |line: &&str| words.iter().all(|word| line.contains(word));
        self.read("log").lines().filter(has_all).count()
    }

    /// A page of the node's health port, or nothing while the node does not answer.
    pub(crate) fn get(&self, path: &str) -> String {
        http::get(&self.health, path).unwrap_or_default()
    }

    /// The value of a metric, which is named with its labels.
    pub(crate) fn metric(&self, name: &str) -> Option<f64> {
        self.get("/metrics")
            .lines()
            .find_map(|it| it.strip_prefix(name)?.trim().parse().ok())
    }

    /// Waits until `/ready` contains `wanted`, and returns the whole answer.
    #[track_caller]
    pub(crate) fn until_ready_says(&self, wanted: &str) -> String {
        until(wanted, || {
            Some(self.get("/ready")).filter(|it| it.contains(wanted))
        })
    }

    #[track_caller]
    pub(crate) fn until_ready(&self) {
        self.until_ready_says(r#""ready":true"#);
    }

    /// The address of the current epoch, as the running node knows it.
    pub(crate) fn account(&self) -> String {
        text(&self.run("rules show")["account"]).into()
    }
}

impl Drop for Trustee {
    fn drop(&mut self) {
        let log = std::fs::read_to_string(self.home.path().join("log"));
        if let Some(log) = log.ok().filter(|_| std::thread::panicking()) {
            let lines: Vec<_> = log.lines().collect();
            println!(
                "{}:\n{}",
                self.name,
                lines[lines.len().saturating_sub(15)..].join("\n")
            );
        }
    }
}

/// The first trustee proposes other rules, and the first t vote for them. Calls `meanwhile` until
/// all trustees have the new rules.
#[track_caller]
pub(crate) fn change_rules(all: &[Trustee], flags: &str, meanwhile: impl Fn()) {
    let threshold = all[0].run("rules show")["threshold"].as_u64().expect("t");
    let proposed = all[0].run(&format!("rules propose {flags}"));
    let tx_id = proposed["tx_id"].as_str().expect("a ballot");
    all.iter().for_each(|it| it.until("rules diff", tx_id));
    for it in &all[..threshold as usize] {
        it.run(&format!("rules vote {tx_id} --yes --config {CONFIG}"));
    }
    until("the next epoch", || {
        meanwhile();
        let has_it = |it: &Trustee| it.run("rules show")["digest"] == proposed["rules"]["digest"];
        all.iter().all(has_it).then_some(())
    });
}

/// The first trustee finishes the set-up, and all accept it. Returns what `accept` told each.
pub(crate) fn finish(all: &[Trustee]) -> Vec<Value> {
    let files: String = all
        .iter()
        .map(|it| format!(" {}.enrolment", it.name))
        .collect();
    let finished = all[0].run(&format!("setup finish {files}"));
    let id = finished["cluster_id"].as_str().expect("an id");
    accept_with(all, "club", |it| {
        it.run(&format!("setup accept club.cluster --cluster-id {id}"))
    })
}

/// The first trustee sends the cluster file to all, and `accept` runs each trustee's command.
pub(crate) fn accept_with<T>(
    all: &[Trustee],
    cluster: &str,
    accept: impl Fn(&Trustee) -> T,
) -> Vec<T> {
    let file = format!("{cluster}.cluster");
    all.iter().for_each(|it| all[0].send(&file, it));
    all.iter().map(accept).collect()
}

/// How many payments the node with this data directory has stored all details of.
pub(crate) fn stored_details(data_dir: &std::path::Path) -> u32 {
    let file = rusqlite::Connection::open(data_dir.join("log.db")).expect("log.db");
    let sql = "SELECT count(*) FROM details WHERE due_ms IS NULL AND transaction_hash != ''";
    file.query_row(sql, [], |row| row.get(0)).expect("a count")
}
