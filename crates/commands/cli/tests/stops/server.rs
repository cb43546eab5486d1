//! One trustee's server, with a node and an endpoint for each of the two accounts.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use quorate_crypto::file;
use quorate_testkit::servers::free_port;
use quorate_testkit::servers::provider::{Provider, Reply};
use serde_json::Value;

use super::answers::Answers;
use super::machine::Machine;
use super::network::Network;
use crate::common::small_disk::SmallDisk;
use crate::common::trustee::Trustee;
use crate::common::{Run, Running, http, signal, text, until};
use crate::providers::chain::Chain;
use crate::providers::receiver::Receiver;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Account {
    pub(super) index: usize,
    pub(super) name: &'static str,
    /// The directory of its configuration, within a trustee's home.
    pub(super) dir: &'static str,
}

pub(super) const MAIN: Account = Account {
    index: 0,
    name: "main",
    dir: "own",
};
pub(super) const SECOND: Account = Account {
    index: 1,
    name: "second",
    dir: "own/accounts/second",
};
pub(super) const ACCOUNTS: [Account; 2] = [MAIN, SECOND];

const SEND_METHODS: [&str; 4] = [
    "eth_sendRawTransaction",
    "sendrawtransaction",
    "broadcast_tx_sync",
    "sendTransaction",
];

const WEBHOOK_SECRET: &str = "notify-secret";

/// Whether endpoints refuse transactions.
#[derive(Clone, Default)]
pub(super) struct Refusal(Arc<AtomicBool>);

impl Refusal {
    pub(super) fn set(&self, is_on: bool) {
        self.0.store(is_on, Ordering::SeqCst);
    }

    pub(super) fn is_on(&self) -> bool {
        self.0.load(Ordering::SeqCst)
    }
}

pub(super) struct Node {
    process: Option<Running>,
    pub(super) port: u16,
    pub(super) health: String,
    endpoint: Provider,
    url: String,
    pub(super) refusal: Refusal,
    /// Makes the endpoint fail every request.
    pub(super) failure: Refusal,
    /// Only Bob's nodes send to it.
    pub(super) webhook: Receiver,
}

impl Node {
    fn new(network: &Network, outage: Refusal) -> Self {
        let endpoint = network.chain().provider(0);
        let refusal = Refusal::default();
        let causes = [refusal.clone(), outage];
        let failure = Refusal::default();
        let fails = failure.clone();
        endpoint.script(move |call| {
            if fails.is_on() {
                return Some(Reply::Status(503));
            }
            let refuses =
                SEND_METHODS.contains(&&*call.method) && causes.iter().any(Refusal::is_on);
            refuses.then_some(Reply::Error(200, -31_999, "sending is switched off"))
        });
        let webhook = Receiver::start();
        webhook.open();
        Self {
            webhook,
            process: None,
            port: free_port(),
            health: format!("127.0.0.1:{}", free_port()),
            url: network.chain().url(&endpoint),
            endpoint,
            refusal,
            failure,
        }
    }

    pub(super) fn refused_sends(&self) -> usize {
        self.endpoint.counts().scripted
    }

    /// Sends a signal, such as `STOP`, to the running node.
    pub(super) fn signal(&self, name: &str) {
        let process = self.process.as_ref().expect("a running node");
        signal(process.0.id().into(), name);
    }

    /// The answer of `/ready`, which is empty while the node does not answer.
    pub(super) fn readiness(&self) -> String {
        http::get(&self.health, "/ready").unwrap_or_default()
    }
}

pub(super) struct Server {
    pub(super) nodes: [Node; 2],
    /// The disk with the nodes' files, if a mishap needs to fill it.
    pub(super) disk: Option<SmallDisk>,
    pub(super) trustee: Trustee,
    pub(super) machine: Machine,
    /// Whether the nodes refuse an id of the other account. Nodes on different machines cannot.
    pub(super) shares_claims: bool,
    /// The directory for the log output and for the transcript of all commands.
    records: PathBuf,
    answers: Answers,
}

impl Server {
    /// `outage` makes the endpoints of all servers refuse transactions.
    pub(super) fn new(
        name: &'static str,
        network: &Network,
        outage: &Refusal,
        records: &Path,
        answers: &Answers,
    ) -> Self {
        let mut trustee = Trustee::new(name);
        match network.chain() {
            Chain::Ethereum(_) => {}
            Chain::Bitcoin(..) => {
                trustee.set("chain.gather_ms", "500");
                trustee.set("chain.poll_ms", "500");
            }
            Chain::Devnet(_) => trustee.set("chain.poll_ms", "250"),
        }
        let secret = format!("whsec_{}", "A".repeat(32));
        let secret_path = trustee.home.path().join(WEBHOOK_SECRET);
        file::write_new(&secret_path, secret.as_bytes(), file::SECRET).expect("a file");
        Self {
            nodes: ACCOUNTS.map(|_| Node::new(network, outage.clone())),
            trustee,
            disk: None,
            machine: Machine::new(),
            shares_claims: true,
            records: records.into(),
            answers: answers.clone(),
        }
    }

    pub(super) fn path(&self, file: &str) -> PathBuf {
        self.trustee.home.path().join(file)
    }

    pub(super) fn record(&self, file: &str) -> fs::File {
        let path = self.records.join(file);
        fs::File::options()
            .create(true)
            .append(true)
            .open(path)
            .expect(file)
    }

    fn log_file(&self, account: Account) -> String {
        format!("{}-{}.log", self.trustee.name, account.name)
    }

    pub(super) fn log_output(&self, account: Account) -> String {
        fs::read_to_string(self.records.join(self.log_file(account))).expect("log output")
    }

    /// Adds a line to the transcript, with the time of day as the log output has it.
    pub(super) fn note(&self, line: &str) {
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .expect("a time")
            .as_secs();
        let time = format!(
            "{:02}:{:02}:{:02}",
            now / 3600 % 24,
            now / 60 % 60,
            now % 60
        );
        writeln!(self.record("transcript"), "{time} {line}").expect("a transcript");
    }

    /// Runs a command whose words have no spaces, with `--json` and this file of contexts.
    pub(super) fn try_with(&self, contexts: &Path, words: &str) -> Run {
        let mut command = self.trustee.home.command();
        command.env("QUORATE_CONFIG", contexts);
        command.args(words.split_whitespace()).arg("--json");
        let run = Run::of(command.output().expect("the binary runs"));
        let answer: Value = serde_json::from_str(&run.stdout).unwrap_or_default();
        let name = self.trustee.name;
        self.note(&format!(
            "{name}# {words}\n  exit {}: {answer} {:?}",
            run.code, run.stderr
        ));
        self.answers.add_command(name, words, &run, &answer);
        run
    }

    pub(super) fn try_run(&self, words: &str) -> Run {
        self.try_with(&self.trustee.home.contexts(), words)
    }

    /// The answer of a command that may fail, or null.
    pub(super) fn ask(&self, words: &str) -> Value {
        serde_json::from_str(&self.try_run(words).stdout).unwrap_or_default()
    }

    /// Runs a command that must succeed. "Not now" is repeated.
    #[track_caller]
    pub(super) fn run(&self, words: &str) -> Value {
        until(words, || {
            Some(self.try_run(words)).filter(|run| run.code != 3)
        })
        .expect(0)
        .json()
    }

    pub(super) fn status(&self, account: Account, id: &str) -> Value {
        self.ask(&format!("status {id} --account {}", account.name))
    }

    pub(super) fn join(&self, founder: &Self, network: &Network) {
        let mut join = format!("setup join club.invitation --name {}", self.trustee.name);
        join += &network.rpc_urls();
        for account in ACCOUNTS {
            let address = format!(
                "{}=127.0.0.1:{}",
                account.name, self.nodes[account.index].port
            );
            join += &format!(" --address {address} --listen-addr {address}");
        }
        self.trustee
            .join_with(&founder.trustee, "club", || self.run(&join));
    }

    /// Accepts the cluster file that `setup finish` has described, and funds the gas wallets.
    pub(super) fn accept(&self, founder: &Self, finished: &Value, network: &Network) {
        founder.trustee.send("club.cluster", &self.trustee);
        let fingerprint = text(&finished["fingerprint"]);
        let accepted = self.run(&format!(
            "setup accept club.cluster --fingerprint {fingerprint}"
        ));
        for account in ACCOUNTS {
            if let Some(wallet) = accepted["accounts"][account.index]["gas_wallet"].as_str() {
                network.fund(wallet);
            }
        }
    }

    /// Replaces a file in both data directories, so that no node can read half of it.
    pub(super) fn install(&self, file: &str, text: &str) {
        for account in ACCOUNTS {
            let data = self.path(account.dir).join("data");
            fs::create_dir_all(&data).expect("a directory");
            self.trustee.write("own/draft", text);
            fs::rename(self.path("own/draft"), data.join(file)).expect(file);
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.nodes.iter().all(|node| node.process.is_some())
    }

    /// Whether a node has ended by itself.
    pub(super) fn has_exited(&mut self) -> bool {
        let mut processes = self.nodes.iter_mut().flat_map(|node| &mut node.process);
        processes.any(|process| process.0.try_wait().expect("a status").is_some())
    }

    pub(super) fn start(&mut self) {
        for account in ACCOUNTS {
            let mut config = format!("{}/config.toml", account.dir);
            if !self.shares_claims {
                let mut settings: toml::Table = self.trustee.read(&config).parse().expect("TOML");
                settings.remove("accounts");
                config = format!("{}.toml", account.name);
                self.trustee.write(&config, &settings.to_string());
            }
            let log = self.record(&self.log_file(account));
            let urls = self.path(&format!("{}.urls", account.name));
            // The copy has the mode that a file with secrets needs.
            fs::copy(self.path(account.dir).join("rpc.urls"), &urls).expect("a copy");
            let node = &mut self.nodes[account.index];
            fs::write(&urls, &node.url).expect("a file");
            let mut command = self.trustee.home.command();
            command.env("QUORATE_CHAIN_ENDPOINTS_PATH", urls);
            self.machine.host(&mut command);
            command.env("QUORATE_NODE_HEALTH_ADDR", &node.health);
            if self.trustee.name == "bob" {
                let secret_path = self.trustee.home.path().join(WEBHOOK_SECRET);
                command.env("QUORATE_NOTIFY_URL", &node.webhook.url);
                command.env("QUORATE_NOTIFY_SECRET_PATH", secret_path);
                command.env("QUORATE_NOTIFY_JSON_DECLINES", "true");
            }
            command.args(["run", "--config", &config]);
            command.stdout(log.try_clone().expect("a file")).stderr(log);
            node.process = Some(Running(command.spawn().expect("the binary runs")));
        }
    }

    /// Ends both nodes with SIGKILL.
    pub(super) fn kill(&mut self) {
        for node in &mut self.nodes {
            node.process = None;
        }
    }

    /// Kills the nodes, and deletes all that they have stored. The keys stay.
    pub(super) fn lose_data(&mut self) {
        self.kill();
        for account in ACCOUNTS {
            fs::remove_dir_all(self.path(account.dir).join("data")).expect("a data directory");
        }
        for entry in fs::read_dir(self.path("own/accounts"))
            .expect("a directory")
            .flatten()
        {
            if entry.path().is_file() {
                fs::remove_file(entry.path()).expect("a shared database");
            }
        }
    }
}
