//! Test helpers that run the binary as a user does, and that run `quorate dev` in a separate
//! process. They never sleep for a fixed time, but poll a condition until it holds.
#![allow(dead_code)]

pub(crate) mod by_hand;
pub(crate) mod chain;
pub(crate) mod club;
pub(crate) mod http;
pub(crate) mod invoices;
pub(crate) mod people;
pub(crate) mod release;
pub(crate) mod search;
pub(crate) mod small_disk;
pub(crate) mod source;
pub(crate) mod statement;
pub(crate) mod terminal;
pub(crate) mod test_chain;
pub(crate) mod theft;
pub(crate) mod trustee;
pub(crate) mod ui;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use prost::Message as _;
use quorate_protocol::wire::Payload;
use quorate_testkit::servers::{use_usual_umask, usual_command};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

/// Long enough for a machine that runs several tests on each core.
pub(crate) const PATIENCE: Duration = Duration::from_secs(300);

const LOOK_EVERY: Duration = Duration::from_millis(50);

/// What a run of the binary gave.
pub(crate) struct Run {
    pub(crate) code: i32,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

impl Run {
    pub(crate) fn of(output: Output) -> Self {
        Self {
            code: output.status.code().unwrap_or(-1),
            stdout: String::from_utf8(output.stdout).expect("text"),
            stderr: String::from_utf8(output.stderr).expect("text"),
        }
    }

    /// It ended so.
    #[track_caller]
    pub(crate) fn expect(self, code: i32) -> Self {
        assert_eq!(
            self.code, code,
            "stdout: {}\nstderr: {}",
            self.stdout, self.stderr
        );
        self
    }

    /// Its answer.
    #[track_caller]
    pub(crate) fn json(&self) -> Value {
        serde_json::from_str(&self.stdout)
            .unwrap_or_else(|e| panic!("no JSON: {e}\n{}\n{}", self.stdout, self.stderr))
    }

    /// Its error, as `--json` gives it.
    #[track_caller]
    pub(crate) fn error(&self) -> Value {
        let line = self.stderr.lines().last().unwrap_or_default();
        let json: Value = serde_json::from_str(line)
            .unwrap_or_else(|e| panic!("no JSON error: {e}\n{}", self.stderr));
        json["error"].clone()
    }
}

/// A home directory of a user who has never run the binary.
pub(crate) struct Home {
    dir: tempfile::TempDir,
    /// Variables for every command.
    pub(crate) env: Vec<(String, String)>,
    /// The program of an earlier release, if this user has not upgraded yet.
    pub(crate) release: Option<String>,
}

impl Home {
    pub(crate) fn new() -> Self {
        use_usual_umask();
        let dir = tempfile::tempdir().expect("a directory");
        Self {
            dir,
            env: Vec::new(),
            release: None,
        }
    }

    /// Another user's home, in the directory `name` of this home.
    pub(crate) fn nested(&self, name: &str) -> Self {
        let mut builder = tempfile::Builder::new();
        let dir = builder.prefix(name).rand_bytes(0).tempdir_in(self.path());
        Self {
            dir: dir.expect("a directory"),
            env: Vec::new(),
            release: None,
        }
    }

    /// One with what [`enrol`] makes in it.
    pub(crate) fn enrolled() -> Self {
        let home = Self::new();
        enrol(&home);
        home
    }

    /// What a certificate says.
    pub(crate) fn certificate(&self, file: &str) -> Value {
        let show = ["certs", "show", file, "--json"];
        self.run(&show).expect(0).json()
    }

    pub(crate) fn path(&self) -> &Path {
        self.dir.path()
    }

    /// The binary, in this home, with nothing of the surroundings' settings. `QUORATE_BIN` can give
    /// the absolute path of another build, so that a benchmark measures an optimised one.
    pub(crate) fn command(&self) -> Command {
        self.command_of(&self.program())
    }

    /// The path of the binary that this home runs.
    pub(crate) fn program(&self) -> String {
        let named = self.release.clone().or(std::env::var("QUORATE_BIN").ok());
        named.unwrap_or(env!("CARGO_BIN_EXE_quorate").to_owned())
    }

    /// The same for another program.
    pub(crate) fn command_of(&self, program: &str) -> Command {
        let mut command = usual_command(program);
        for (name, _) in std::env::vars_os() {
            let name = name.to_string_lossy().into_owned();
            // Where `dev --etcd` finds its etcd.
            if name == "QUORATE_TOOLS_DIR" {
                continue;
            }
            if ["QUORATE_", "XDG_", "AWS_", "RUST_LOG"]
                .iter()
                .any(|it| name.starts_with(it))
            {
                command.env_remove(name);
            }
        }
        command
            .envs(self.env.clone())
            .env("HOME", self.path())
            .current_dir(self.path())
            .stdin(Stdio::null());
        command
    }

    /// Runs the binary to its end.
    pub(crate) fn run(&self, args: &[&str]) -> Run {
        Run::of(self.command().args(args).output().expect("the binary runs"))
    }

    /// Runs a vote that is to be taken. What a node cannot do just now is repeated, as
    /// its exit code says.
    #[track_caller]
    pub(crate) fn vote(&self, args: &[&str]) -> Run {
        let taken = until("a vote to be taken", || {
            let run = self.run(args);
            (run.code != 3).then_some(run)
        });
        taken.expect(0)
    }

    pub(crate) fn contexts(&self) -> PathBuf {
        self.path().join(".config/quorate/contexts.toml")
    }
}

/// Asserts that a text contains all of these parts.
#[track_caller]
pub(crate) fn has(text: &str, parts: &[&str]) {
    assert!(
        parts.iter().all(|it| text.contains(it)),
        "{parts:?} in {text}"
    );
}

#[track_caller]
pub(crate) fn text(value: &Value) -> &str {
    value
        .as_str()
        .unwrap_or_else(|| panic!("{value} is not a text"))
}

/// Asserts that a command has ended with this code, and has these words in its error output.
#[track_caller]
pub(crate) fn refused(run: Run, code: i32, words: &str) -> Run {
    let run = run.expect(code);
    has(&run.stderr, &[words]);
    run
}

/// Runs a command whose words have no spaces, and returns its JSON.
#[track_caller]
pub(crate) fn run(home: &Home, words: &str) -> Value {
    let words: Vec<_> = words.split_whitespace().chain(["--json"]).collect();
    home.run(&words).expect(0).json()
}

/// Looks until something is there. A look usually starts a process, which competes with the nodes
/// for the CPU, so the pause grows with the wait.
#[track_caller]
pub(crate) fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = look() {
            return found;
        }
        assert!(began.elapsed() < PATIENCE, "waited in vain for {what}");
        std::thread::sleep((began.elapsed() / 4).clamp(LOOK_EVERY, 20 * LOOK_EVERY));
    }
}

/// A `quorate dev` in a process of its own.
pub(crate) struct Dev {
    child: Child,
    ready: PathBuf,
}

impl Dev {
    /// Starts it and waits until all nodes are in service.
    pub(crate) fn start(home: &Home, args: &[&str]) -> Self {
        let ready = home.path().join("ready.json");
        // Of an earlier one.
        let _ = std::fs::remove_file(&ready);
        let log = std::fs::File::create(home.path().join("dev.log")).expect("a log");
        let child = home
            .command()
            .args(["dev", "--data-dir", "cluster", "--base-port", "0"])
            .arg("--ready-file")
            .arg(&ready)
            .args(args)
            .stdout(log.try_clone().expect("a log"))
            .stderr(log)
            .spawn()
            .expect("the binary runs");
        let mut dev = Self { child, ready };
        until("the ready file", || {
            if let Some(status) = dev.child.try_wait().expect("a child") {
                let log = std::fs::read_to_string(home.path().join("dev.log"));
                panic!("dev ended with {status}: {}", log.unwrap_or_default());
            }
            dev.ready.exists().then_some(())
        });
        dev
    }

    /// What the ready file says now.
    pub(crate) fn ready(&self) -> Value {
        let text = std::fs::read_to_string(&self.ready).expect("a ready file");
        serde_json::from_str(&text).expect("a whole ready file")
    }

    /// A node in the ready file.
    pub(crate) fn node(&self, number: usize) -> Value {
        self.ready()["nodes"][number - 1].clone()
    }

    /// The process of a node.
    pub(crate) fn pid(&self, number: usize) -> u64 {
        self.node(number)["pid"].as_u64().expect("a pid")
    }

    /// The process of `dev` itself.
    pub(crate) fn own_pid(&self) -> u64 {
        self.child.id().into()
    }

    /// Asks it to stop and gives its exit code.
    pub(crate) fn terminate(mut self) -> i32 {
        signal(self.child.id().into(), "TERM");
        let status = until("dev to end", || self.child.try_wait().expect("a child"));
        status.code().unwrap_or(-1)
    }
}

impl Drop for Dev {
    fn drop(&mut self) {
        let log = self
            .ready
            .with_file_name("cluster/solana-node/solana-node.log");
        if std::thread::panicking() {
            print!("{}", std::fs::read_to_string(log).unwrap_or_default());
        }
        // Its nodes end with it: they watch their standard input.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Sends a signal to one process.
pub(crate) fn signal(pid: u64, name: &str) {
    let signal = match name {
        "CONT" => Signal::CONT,
        "HUP" => Signal::HUP,
        "INT" => Signal::INT,
        "KILL" => Signal::KILL,
        "STOP" => Signal::STOP,
        "TERM" => Signal::TERM,
        _ => panic!("{name} is not a known signal"),
    };
    let process = pid.try_into().ok().and_then(Pid::from_raw).expect("a pid");
    kill_process(process, signal).unwrap_or_else(|error| panic!("no signal to {pid}: {error}"));
}

/// Whether there is such a process. One that has ended and that nobody has waited for
/// yet is none: it holds nothing any more.
pub(crate) fn is_alive(pid: u64) -> bool {
    let Ok(stat) = std::fs::read_to_string(format!("/proc/{pid}/stat")) else {
        return false;
    };
    // Its name stands in brackets, and may hold some itself.
    let state = stat.rsplit_once(") ").map_or("", |(_, rest)| rest);
    !state.starts_with(['Z', 'X'])
}

/// Waits until a process has ended: its files and its ports are free then.
#[track_caller]
pub(crate) fn until_gone(pid: u64) {
    let what = format!("process {pid} to be gone");
    until(&what, || (!is_alive(pid)).then_some(()));
}

/// What a node tells about itself, by series.
pub(crate) fn metrics(node: &Value) -> BTreeMap<String, f64> {
    let address = node["health"].as_str().expect("an address");
    let answer = http::get(address, "/metrics").expect("an answer");
    let lines = answer.lines().filter(|line| line.starts_with("quorate_"));
    let read = |line: &str| {
        let (series, value) = line.rsplit_once(' ').expect("a value");
        (series.to_owned(), value.parse().expect("a number"))
    };
    lines.map(read).collect()
}

/// What a node says of a ballot, once it is as wanted.
#[track_caller]
pub(crate) fn until_status(
    home: &Home,
    node: &str,
    tx_id: &str,
    is_so: impl Fn(&Value) -> bool,
) -> Value {
    until(&format!("{tx_id} to be as wanted at {node}"), || {
        let run = home.run(&["status", tx_id, "--node", node, "--json"]);
        let ballot = (run.code == 0).then(|| run.json())?;
        is_so(&ballot).then_some(ballot)
    })
}

/// Waits until a node has a stream to each of the others.
#[track_caller]
pub(crate) fn until_streams(home: &Home, node: &str) -> Value {
    until(&format!("{node} to have all streams"), || {
        let run = home.run(&["peers", "--node", node, "--json"]);
        let peers = (run.code == 0).then(|| run.json())?;
        let mut all = peers["peers"].as_array()?.iter();
        all.all(|peer| peer["connected"] == true).then_some(peers)
    })
}

/// Waits until `doctor`, with these flags, warns of the version of exactly these nodes.
#[track_caller]
pub(crate) fn until_named_as_old(home: &Home, flags: &[&str], older: &[&str]) {
    until(&format!("doctor {flags:?} to name {older:?}"), || {
        let report = home
            .run(&[&["doctor", "--json"][..], flags].concat())
            .json();
        let findings = report["findings"].as_array()?.iter();
        let versions = Vec::from_iter(findings.filter(|it| it["check"] == "version"));
        let warnings = versions.iter().filter(|it| it["level"] == "warn");
        let subjects = warnings.flat_map(|it| text(&it["subject"]).split(", "));
        // An account's name may follow the node's.
        let named = Vec::from_iter(subjects.filter_map(|it| it.split(' ').next()));
        (!versions.is_empty() && named == older).then_some(())
    });
}

/// CA, request, certificate, client, rules: in `certs/` and `genesis.rules`, for one
/// trustee. Gives the cluster id.
pub(crate) fn enrol(home: &Home) -> String {
    home.run(&["certs", "init", "--cluster", "solo"]).expect(0);
    let request = [
        "certs",
        "request",
        "--cluster",
        "solo",
        "--node-id",
        "alone",
    ];
    let made = home
        .run(&[&request[..], &["--json"]].concat())
        .expect(0)
        .json();
    assert_eq!(made["csr"], "certs/alone.csr");
    // Keys are never overwritten.
    home.run(&request).expect(1);
    home.run(&["certs", "sign", "--node-id", "alone"]).expect(0);
    home.run(&["certs", "issue", "--node-id", "alone", "--name", "app"])
        .expect(0);
    let init = [
        "rules",
        "init",
        "--cluster",
        "solo",
        "--threshold",
        "1",
        "--members",
        "certs",
        "-o",
        "genesis.rules",
    ];
    let rules = home
        .run(&[&init[..], &["--json"]].concat())
        .expect(0)
        .json();
    assert_eq!(rules["threshold"], 1);
    assert_eq!(rules["members"][0]["node_id"], "alone");
    rules["cluster_id"].as_str().expect("an id").to_owned()
}

/// An address where nobody listens. No port that was free a moment ago: others who ask
/// the system for a free one may be given it.
pub(crate) const NOBODY: &str = "127.0.0.1:1";

/// A command that goes on; it ends with the test.
pub(crate) struct Running(pub(crate) Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Proposes other rules at the first of these nodes, has them all vote, and waits until they
/// are in force there.
#[track_caller]
pub(crate) fn change_rules(home: &Home, flags: &[&str], voters: &str) {
    let first = ["--node", voters.split(',').next().expect("one"), "--json"];
    let proposed = home
        .vote(&[&["rules", "propose"], flags, &first].concat())
        .json();
    let tx_id = proposed["tx_id"].as_str().expect("a ballot");
    home.vote(&["rules", "vote", tx_id, "--node", voters]);
    for node in voters.split(',') {
        until("the next epoch", || {
            let shown = home
                .run(&["rules", "show", "--node", node, "--json"])
                .expect(0)
                .json();
            (shown["digest"] == proposed["rules"]["digest"]).then_some(())
        });
    }
}

/// Waits until the audit record has the whole log. `audit verify` must never find a wrong or
/// quarantined row meanwhile.
#[track_caller]
pub(crate) fn until_audited(home: &Home, config: &str) {
    until("the audit record to have the whole log", || {
        let report = run(home, &format!("audit verify --config {config}"));
        assert_eq!(report["lost_pasts"], serde_json::json!([]), "{report:#}");
        (report["revision"] == report["log_head"]).then_some(())
    });
}

/// Returns the tx_ids that an embedded ledger has paid. Each must be there once, with success.
#[track_caller]
pub(crate) fn paid_once(ledger: &Path) -> BTreeSet<String> {
    let ledger = rusqlite::Connection::open(ledger).expect("a ledger");
    let select = ledger.prepare("SELECT payload, succeeded FROM transactions");
    let mut select = select.expect("its table");
    let read = |row: &rusqlite::Row<'_>| Ok((row.get::<_, Vec<u8>>(0)?, row.get::<_, bool>(1)?));
    let mut paid = BTreeSet::new();
    for row in select.query_map([], read).expect("its rows") {
        let (payload, succeeded) = row.expect("a row");
        let tx_id = Payload::decode(&*payload).expect("a payload").tx_id;
        assert!(succeeded, "a transaction of {tx_id} has failed");
        assert!(paid.insert(tx_id.clone()), "{tx_id} was paid twice");
    }
    paid
}

/// The highest resident memory that any node has had, in MB.
pub(crate) fn peak_mb(nodes: &[Option<Running>]) -> u64 {
    let of = |node: &Running| {
        let status = std::fs::read_to_string(format!("/proc/{}/status", node.0.id())).ok()?;
        status
            .split_once("VmHWM:")?
            .1
            .split_whitespace()
            .next()?
            .parse::<u64>()
            .ok()
    };
    let all = nodes
        .iter()
        .flatten()
        .map(|it| of(it).expect("a running node"));
    all.max().expect("a node") * 1024 / 1_000_000
}
