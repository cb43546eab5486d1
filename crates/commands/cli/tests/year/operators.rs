//! Plays the operators. They type commands on their own servers and send files, and both are counted.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use quorate_testkit::servers::free_port;
use quorate_testkit::servers::provider::Provider;
use tempfile::TempDir;

use super::chains::{Account, Chain};
use super::manual::{Steps, shows};
use crate::common::small_disk::SmallDisk;
use crate::common::trustee::{CONFIG, Trustee};
use crate::common::{Run, Running, signal, until};

/// The commands that change nothing, and that an operator repeats while waiting. They count once.
const LOOKS: [&str; 7] = [
    "status",
    "info",
    "doctor",
    "inbox",
    "chain check",
    "rules diff",
    "rules show",
];
/// The endings of the files that trustees send to each other.
const MAIL: [&str; 4] = [".invitation", ".enrolment", ".cluster", ".plan"];
/// The longest wait is a restored node's quarantine.
const PATIENCE: Duration = Duration::from_secs(180);

pub(super) struct Server {
    nodes: BTreeMap<String, Running>,
    pub(super) disk: Option<SmallDisk>,
    /// The endpoint of the first account, once its key has changed.
    pub(super) provider: Option<Provider>,
    pub(super) trustee: Trustee,
    /// The address of each account's node.
    addresses: BTreeMap<&'static str, String>,
    /// What the latest `setup accept` has printed.
    pub(super) advice: String,
}

impl Server {
    /// Stands in for `quorate.target`, which `make boot-test` runs under real systemd.
    fn systemctl(&mut self, words: &str, accounts: &[Account]) {
        let (stops, starts) = match words {
            "enable --now quorate.target" => (false, true),
            "enable quorate.target" => (false, false),
            "restart quorate.target" => (true, true),
            "disable --now quorate.target quorate" => (true, false),
            _ => panic!("the test does not know `systemctl {words}`"),
        };
        if stops {
            self.nodes
                .values()
                .for_each(|it| signal(it.0.id().into(), "TERM"));
            for mut node in std::mem::take(&mut self.nodes).into_values() {
                until("a node to stop", || node.0.try_wait().expect("a status"));
            }
        }
        for Account { name, chain, .. } in accounts.iter().filter(|_| starts) {
            let config = match *name == accounts[0].name {
                true => CONFIG.to_owned(),
                false => format!("own/accounts/{name}/config.toml"),
            };
            let timer: &[&str] = match chain {
                Chain::Bitcoin(_) => &["--set=chain.gather_ms=500"],
                Chain::Cosmos(_) => &["--set=chain.poll_ms=250"],
                Chain::Ethereum(_) => &[],
            };
            let start = |it: &String| {
                self.trustee
                    .spawn(&mut self.trustee.home.command(), it, timer)
            };
            let node = self.nodes.entry(config).or_insert_with_key(start);
            until("a node to listen", || {
                assert_eq!(
                    node.0.try_wait().expect("a status"),
                    None,
                    "the node of {name} has ended"
                );
                TcpStream::connect(&self.addresses[name]).ok()
            });
        }
        if starts {
            self.start_gateway_and_backup();
        }
    }

    /// The flags that give the nodes of new accounts ports which no other test takes.
    fn ports(&mut self, accounts: &[Account]) -> String {
        let new = accounts[self.addresses.len()..]
            .iter()
            .map(|Account { name, .. }| {
                let address = format!("127.0.0.1:{}", free_port());
                self.addresses.insert(name, address.clone());
                format!(" --address {name}={address} --listen-addr {name}={address}")
            });
        new.collect()
    }

    /// Does what the package's gateway and timer do, if `quorate setup` has configured them.
    fn start_gateway_and_backup(&mut self) {
        const GATEWAY: &str = "own/gateway/gateway.toml";
        let home = &self.trustee.home;
        if home.path().join(GATEWAY).exists() && !self.nodes.contains_key(GATEWAY) {
            let mut gateway = home.command();
            gateway.args(["gateway", "--config", GATEWAY]);
            let gateway = gateway
                .stdout(Stdio::null())
                .spawn()
                .expect("the binary runs");
            self.nodes.insert(GATEWAY.into(), Running(gateway));
        }
        if home.path().join("own/backup.toml").exists() {
            // The timer waits until the node has written its files.
            let backup = || self.shell("quorate backup --scheduled --config own/config.toml");
            until("a scheduled backup", || (backup().code == 0).then_some(()));
        }
    }

    pub(super) fn shell(&self, line: &str) -> Run {
        Run::of(self.command(line).output().expect("bash runs"))
    }

    pub(super) fn command(&self, line: &str) -> Command {
        let home = &self.trustee.home;
        let line = line
            .replace("/etc/quorate", "$HOME/own")
            // Without the package, the data is within the directory of the configuration.
            .replace(" /var/lib/quorate /var/lib/quorate-accounts", "")
            .replace("/backups/", "")
            .replace(" --address $NAME.example.org:9000", "");
        assert!(!line.contains(" /var/"), "`{line}` leaves the home");
        let mut command = home.command_of("bash");
        command.args(["-euc", &line]);
        command
    }

    /// Starts the nodes that have exited, as systemd does.
    pub(super) fn revive(&mut self, accounts: &[Account]) {
        self.nodes
            .retain(|_, node| node.0.try_wait().expect("a status").is_none());
        self.systemctl("enable --now quorate.target", accounts);
    }

    /// Kills the nodes, and deletes every file but these, which were kept elsewhere.
    pub(super) fn lose_all_but(&mut self, kept: &[&str]) {
        self.nodes.clear();
        for entry in fs::read_dir(self.trustee.home.path())
            .expect("a home")
            .flatten()
        {
            if kept.iter().all(|it| entry.file_name() != *it) {
                let removed =
                    fs::remove_file(entry.path()).or_else(|_| fs::remove_dir_all(entry.path()));
                removed.expect("the file is deleted");
            }
        }
    }

    fn mail(&self) -> BTreeMap<String, String> {
        let entries = fs::read_dir(self.trustee.home.path())
            .expect("a home")
            .flatten();
        entries
            .flat_map(|it| it.file_name().into_string())
            .filter(|name| MAIL.iter().any(|it| name.ends_with(it)))
            .map(|name| (name.clone(), self.trustee.read(&name)))
            .collect()
    }
}

pub(super) struct Operators {
    pub(super) servers: BTreeMap<&'static str, Server>,
    pub(super) accounts: Vec<Account>,
    /// The latest version of each file that somebody has written for the others.
    pub(super) mail: BTreeMap<String, String>,
    /// A directory with the program, which a rebuild during the test does not replace.
    package: TempDir,
    variables: BTreeMap<String, String>,
    pub(super) commands: usize,
    files: usize,
    began: Instant,
}

impl Operators {
    pub(super) fn new() -> Self {
        let package = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
        let (built, own) = (
            env!("CARGO_BIN_EXE_quorate"),
            package.path().join("quorate"),
        );
        let linked = fs::hard_link(built, &own).or_else(|_| fs::copy(built, &own).map(drop));
        linked.expect("a copy of the program");
        Self {
            servers: BTreeMap::new(),
            accounts: Vec::new(),
            mail: BTreeMap::new(),
            package,
            variables: BTreeMap::new(),
            commands: 0,
            files: 0,
            began: Instant::now(),
        }
    }

    pub(super) fn add_server(&mut self, name: &'static str) {
        let mut trustee = Trustee::new(name);
        trustee.set("node.health_addr", "none");
        let home = trustee.home.path().display().to_string();
        let path = format!("{home}/bin:{}", std::env::var("PATH").expect("a PATH"));
        trustee
            .home
            .env
            .extend([("NAME".into(), name.into()), ("PATH".into(), path)]);
        trustee.set("setup_dir", &format!("{home}/own"));
        trustee.home.release = Some(format!("{home}/bin/quorate"));
        let server = Server {
            nodes: BTreeMap::new(),
            disk: None,
            provider: None,
            trustee,
            addresses: BTreeMap::new(),
            advice: String::new(),
        };
        self.servers.insert(name, server);
    }

    /// Tells all operators the value of one of the manual's variables.
    pub(super) fn tell(&mut self, name: &str, value: &str) {
        self.variables.insert(name.into(), value.into());
    }

    /// Prints and returns how many commands were typed and files sent since the last call.
    pub(super) fn count(&mut self, task: &str) -> (usize, usize) {
        println!(
            "== {task}: {} commands, {} files sent",
            self.commands, self.files
        );
        (
            std::mem::take(&mut self.commands),
            std::mem::take(&mut self.files),
        )
    }

    /// Returns the output of the last command.
    pub(super) fn follow(&mut self, steps: Steps) -> String {
        let mut output = String::new();
        for step in steps.0 {
            let (who, rest) = step.split_once("# ").expect("a prompt");
            let (line, shown) = rest.split_once('\n').unwrap_or((rest, ""));
            let names = match who {
                "each" => Vec::from_iter(self.servers.keys().copied()),
                _ => who.split(',').collect(),
            };
            for name in names {
                output = self.enter(name, line, shown);
            }
        }
        output
    }

    /// Types a line, which must succeed and print the lines in `shown`.
    pub(super) fn enter(&mut self, who: &str, line: &str, shown: &str) -> String {
        println!("{:>4} s  {who}# {line}", self.began.elapsed().as_secs());
        self.commands += match line.starts_with("for ") {
            true => 1,
            false => line.replace("&&", ";").split([';', '|']).count(),
        };
        self.deliver(who, line);
        let server = self.servers.get_mut(who).expect(who);
        server.trustee.home.env.extend(self.variables.clone());
        let line = match line.split_once(' ') {
            Some(("systemctl", words)) => {
                server.systemctl(words, &self.accounts);
                return String::new();
            }
            Some(("apt", "install ./quorate_*.deb age")) => {
                format!("ln -s '{}' bin", self.package.path().display())
            }
            Some(("dpkg", "--remove quorate")) => {
                server.systemctl("disable --now quorate.target quorate", &self.accounts);
                "rm bin".to_owned()
            }
            // The home stays the working directory, so the old files leave it instead.
            Some(("mkdir", "production && cd production")) => {
                server.addresses.clear();
                self.mail.clear();
                "shopt -s nullglob; rm -rf founder *.invitation *.enrolment *.cluster".to_owned()
            }
            Some(("rm", "move.age backup.key")) => line.to_owned(),
            _ if line.starts_with("quorate setup join") => {
                line.to_owned() + &server.ports(&self.accounts)
            }
            Some(("quorate" | "age-keygen" | "age" | "tar" | "for", _)) => line.to_owned(),
            _ => panic!("`{line}` might change the machine that runs the test"),
        };
        let before = server.mail();
        let output = self.expect(who, &line, shown);
        let server = self.servers.get_mut(who).expect(who);
        self.mail.extend(
            server
                .mail()
                .into_iter()
                .filter(|(name, text)| before.get(name) != Some(text)),
        );
        if line.starts_with("quorate setup accept") {
            server.advice.clone_from(&output);
        } else if line.starts_with("quorate setup finish") {
            let fingerprint = output.lines().find_map(|it| it.strip_prefix("fingerprint"));
            self.tell("FINGERPRINT", fingerprint.expect(&output).trim());
        }
        output
    }

    /// Sends an operator the files that its command names, unless it has their latest versions.
    fn deliver(&mut self, who: &str, line: &str) {
        let server = &self.servers[who];
        for (name, text) in &self.mail {
            let names_it = |word: &str| {
                word.strip_prefix('*')
                    .map_or(word == name, |it| name.ends_with(it))
            };
            if line.split(' ').any(names_it) && server.mail().get(name) != Some(text) {
                let has_url = self.accounts.iter().any(|it| text.contains(&it.url));
                assert!(
                    !has_url && !text.contains("PRIVATE KEY"),
                    "{name} holds a secret"
                );
                server.trustee.write(name, text);
                self.files += 1;
            }
        }
    }

    /// Runs a command without counting it. Only a look and the exit code for "not now" are repeated.
    pub(super) fn expect(&self, who: &str, line: &str, shown: &str) -> String {
        let only_looks = LOOKS
            .iter()
            .any(|it| line.starts_with(&format!("quorate {it}")));
        let began = Instant::now();
        until(line, || {
            let Run {
                code,
                stdout,
                stderr,
            } = self.servers[who].shell(line);
            self.accounts.iter().for_each(Account::mine);
            let output = stdout + &stderr;
            if code == 0 && shown.lines().all(|it| shows(&output, it)) {
                return Some(output);
            }
            assert!(
                (code == 3 || only_looks && code != 2) && began.elapsed() < PATIENCE,
                "{who}# {line}\nshould print:\n{shown}\nbut ended with {code}:\n{output}"
            );
            None
        })
    }
}
