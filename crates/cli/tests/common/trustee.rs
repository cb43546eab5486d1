//! Trustees that set themselves up with `quorate setup`, each in a home of its own.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Stdio;

use quorate_testkit::servers::free_port;
use serde_json::Value;

use super::{Home, Run, Running, until};

pub(crate) const CONFIG: &str = "own/config.toml";

pub(crate) struct Trustee {
    pub(crate) name: &'static str,
    pub(crate) home: Home,
    pub(crate) address: String,
    health: String,
}

impl Trustee {
    pub(crate) fn new(name: &'static str) -> Self {
        let [address, health] = [(); 2].map(|()| format!("127.0.0.1:{}", free_port()));
        let mut home = Home::new();
        home.env.push(("QUORATE_SETUP_DIR".into(), "own".into()));
        home.env
            .push(("QUORATE_NODE_HEALTH_ADDR".into(), health.clone()));
        Self {
            name,
            home,
            address,
            health,
        }
    }

    /// Overrides a configuration key from the node's next start on.
    pub(crate) fn set(&mut self, key: &str, value: &str) {
        let name = format!("QUORATE_{}", key.replace('.', "_").to_uppercase());
        self.home.env.push((name, value.into()));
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

    /// Answers the founder's invitation to the cluster `club`.
    #[track_caller]
    pub(crate) fn join(&self, founder: &Self, flags: &str) -> Value {
        founder.send("club.invitation", self);
        let Self { name, address, .. } = self;
        let joined = self.run(&format!(
            "setup join club.invitation --name {name} --address {address} \
             --listen-addr {address} {flags}"
        ));
        self.send(&format!("{name}.enrolment"), founder);
        joined
    }

    /// Starts the node. Dropping the result kills it with SIGKILL.
    pub(crate) fn start(&self) -> Running {
        self.start_at(CONFIG, &self.health)
    }

    /// The same with another configuration and another address for health.
    pub(crate) fn start_at(&self, config: &str, health: &str) -> Running {
        let log = std::fs::File::options()
            .create(true)
            .append(true)
            .open(self.home.path().join("log"));
        let mut command = self.home.command();
        command
            .args(["run", "--config", config])
            .env("QUORATE_NODE_HEALTH_ADDR", health)
            .stdout(Stdio::null())
            .stderr(log.expect("a file"));
        Running(command.spawn().expect("the binary runs"))
    }

    /// The value of a metric, which is named with its labels.
    pub(crate) fn metric(&self, name: &str) -> Option<f64> {
        let all = get(&self.health, "/metrics")?;
        all.lines()
            .find_map(|it| it.strip_prefix(name)?.trim().parse().ok())
    }

    /// Waits until `/ready` contains `wanted`, and returns the whole answer.
    #[track_caller]
    pub(crate) fn until_ready_says(&self, wanted: &str) -> String {
        until_ready_says(&self.health, wanted)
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

/// Waits until `/ready` at this address contains `wanted`, and returns the whole answer.
#[track_caller]
pub(crate) fn until_ready_says(address: &str, wanted: &str) -> String {
    until(wanted, || {
        get(address, "/ready").filter(|it| it.contains(wanted))
    })
}

fn get(address: &str, path: &str) -> Option<String> {
    let (mut stream, mut answer) = (TcpStream::connect(address).ok()?, String::new());
    write!(stream, "GET {path} HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n").ok()?;
    stream.read_to_string(&mut answer).ok()?;
    Some(answer)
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
    let accept = |it| {
        all[0].send("club.cluster", it);
        it.run(&format!("setup accept club.cluster --cluster-id {id}"))
    };
    all.iter().map(accept).collect()
}
