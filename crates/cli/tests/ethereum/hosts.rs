//! Trustees that share nothing but the network. Each has a home directory of its own, and only
//! public files travel between the homes. Nodes are started from `/`, as systemd starts them.

use std::net::TcpListener;
use std::process::Stdio;

use quorate_ethereum_rules::ChainAddress;
use quorate_testkit::servers::{Anvil, Etcd, free_listener, free_port, stop_listening};
use serde_json::Value;

use super::cluster::{ETHER, run};
use crate::common::trustee::until_ready_says;
use crate::common::{Home, Running, until};

/// One trustee's machine.
pub(super) struct Host {
    pub(super) name: &'static str,
    pub(super) home: Home,
    pub(super) wallet: ChainAddress,
    socket: TcpListener,
    health: u16,
}

/// Copies a file to another machine. A secret must never need to travel.
fn send(from: &Home, file: &str, to: &Home) {
    let bytes = std::fs::read(from.path().join(file)).expect(file);
    assert!(!String::from_utf8_lossy(&bytes).contains("PRIVATE KEY"));
    std::fs::create_dir_all(to.path().join("certs")).expect("a directory");
    std::fs::write(to.path().join(file), bytes).expect(file);
}

fn address(json: &Value) -> ChainAddress {
    let text = json.as_str().expect("a text");
    text.parse().expect("an address")
}

impl Host {
    /// Makes a trustee's keys, and has the CA run the command that `certs request` prints.
    fn enrol(name: &'static str, ca: &Home, chain: &str) -> Self {
        let home = Home::new();
        let request = format!(
            "certs request --cluster bridge --chain {chain} --node-id {name} --san {name}.example"
        );
        let said = home.run(&request.split(' ').collect::<Vec<_>>()).expect(0);
        let mut lines = said.stdout.lines().map(str::trim);
        let sign = lines.find(|line| line.starts_with("quorate certs sign"));
        send(&home, &format!("certs/{name}.csr"), ca);
        run(ca, &sign.expect("the next step")["quorate ".len()..]);
        send(ca, &format!("certs/{name}.crt"), &home);
        send(ca, "certs/ca.crt", &home);
        run(
            &home,
            &format!("certs issue --node-id {name} --name app --role operator"),
        );
        let wallet = address(&run(&home, "keygen --kind ethereum -o gas.key")["address"]);
        let host = Self {
            name,
            home,
            wallet,
            socket: free_listener(),
            health: free_port(),
        };
        host.run(&format!(
            "config set-context {name} --endpoint {} --cacert certs/ca.crt --cert certs/app.crt \
             --key certs/app.key --operator-cert certs/app.crt --operator-key certs/app.key",
            host.addr()
        ));
        host.run(&format!("config use-context {name}"));
        host
    }

    fn addr(&self) -> String {
        self.socket.local_addr().expect("it is bound").to_string()
    }

    fn configure(&self, first: &Self, anvil: Option<&Anvil>, etcd: &str) {
        let (name, addr, health) = (self.name, self.addr(), self.health);
        let approves = anvil.map(|_| format!("chain_key_path = 'certs/{name}-chain.key'\n"));
        let chain = anvil.map(|anvil| {
            let endpoint = anvil.endpoint();
            format!("[chain]\nendpoints = [{endpoint:?}]\nwallet_key_path = 'gas.key'\n")
        });
        let (approves, chain) = (approves.unwrap_or_default(), chain.unwrap_or_default());
        let text = format!(
            "[node]\nnode_id = {name:?}\nlisten_addr = {addr:?}\nhealth_addr = '127.0.0.1:{health}'\n\
             [keys]\nvote_key_path = 'certs/{name}-vote.key'\nnode_key_path = 'certs/{name}-node.key'\n\
             {approves}\
             [mtls]\nca_cert_path = 'certs/ca.crt'\nclients_ca_path = 'certs/{name}-clients-ca.crt'\n\
             node_cert_path = 'certs/{name}.crt'\nnode_key_path = 'certs/{name}.key'\n\
             [network]\nbootstrap_peers = ['{}@{}']\n\
             [storage]\ncoordinator = 'pbft'\n{etcd}\n\
             {chain}",
            first.name,
            first.addr(),
        );
        std::fs::write(self.home.path().join("node.toml"), text).expect("a file");
    }

    /// Runs a command that must succeed, and returns its JSON. "Not now" is repeated.
    #[track_caller]
    pub(super) fn run(&self, words: &str) -> Value {
        let words: Vec<_> = words.split_whitespace().chain(["--json"]).collect();
        self.home.vote(&words).json()
    }

    /// Starts the node. Dropping the result kills it with SIGKILL.
    pub(super) fn start(&self) -> Running {
        let mut log = std::fs::File::options();
        let log = log
            .create(true)
            .append(true)
            .open(self.home.path().join("log"));
        let mut command = self.home.command();
        command.args(["run", "--set", "logging.format=json", "--config"]);
        command
            .arg(self.home.path().join("node.toml"))
            .current_dir("/");
        command.stdout(Stdio::null()).stderr(log.expect("a file"));
        Running(command.spawn().expect("the binary runs"))
    }

    /// The lines that the node has logged in all its runs and that contain all these words.
    pub(super) fn logged(&self, words: &[&str]) -> usize {
        let log = std::fs::read_to_string(self.home.path().join("log")).expect("a log");
        let has_all = |line: &&str| words.iter().all(|word| line.contains(word));
        log.lines().filter(has_all).count()
    }

    /// Waits until the node's `/ready` contains a word.
    #[track_caller]
    pub(super) fn until_ready_says(&self, word: &str) {
        until_ready_says(&format!("127.0.0.1:{}", self.health), word);
    }

    /// Waits until the JSON of a command is as wanted.
    #[track_caller]
    pub(super) fn until(&self, words: &str, is_so: impl Fn(&Value) -> bool) -> Value {
        let args: Vec<_> = words.split(' ').chain(["--json"]).collect();
        until(&format!("`{words}` at {}", self.name), || {
            let run = self.home.run(&args);
            (run.code == 0).then(|| run.json()).filter(&is_so)
        })
    }
}

/// Sets up five trustees, of whom four decide, on PBFT. With `anvil` they pay there and could move
/// their log to etcd. Otherwise they have no chain, and use no server at all.
pub(super) fn set_up(anvil: Option<&Anvil>) -> [Host; 5] {
    let (chain, flags, etcd) = match anvil {
        Some(anvil) => {
            let etcd = Etcd::shared();
            let (endpoints, prefix) = (etcd.endpoints(), etcd.fresh_prefix());
            (
                "ethereum",
                format!("--chain-id 31337 --endpoint {}", anvil.endpoint()),
                format!("etcd_endpoints = {endpoints:?}\netcd_prefix = {prefix:?}"),
            )
        }
        None => ("none", String::new(), String::new()),
    };
    let ca = Home::new();
    run(&ca, "certs init --cluster bridge");
    let hosts = ["alice", "bob", "carol", "dave", "erin"].map(|name| Host::enrol(name, &ca, chain));
    let [alice, others @ ..] = &hosts;
    for host in others {
        send(
            &host.home,
            &format!("certs/{}.member", host.name),
            &alice.home,
        );
    }
    let rules = alice.run(&format!(
        "rules init --cluster bridge --threshold 4 --members certs -o genesis.rules \
         --chain {chain} {flags}"
    ));
    let cluster_id = rules["cluster_id"].as_str().expect("an id");
    for host in &hosts {
        send(&alice.home, "genesis.rules", &host.home);
        host.configure(alice, anvil, &etcd);
        host.run(&format!(
            "rules accept genesis.rules --cluster-id {cluster_id} --config node.toml"
        ));
    }
    if let Some(anvil) = anvil {
        for host in &hosts {
            anvil.set_balance(host.wallet, ETHER);
        }
        alice.run("safe create --config node.toml");
        anvil.set_balance(address(&rules["account"]), 100 * ETHER);
        alice.until("chain check --config node.toml", |_| true);
    }
    hosts.iter().for_each(|host| stop_listening(&host.socket));
    hosts
}

/// Starts all nodes, and waits until they are connected to each other.
pub(super) fn start(hosts: &[Host; 5]) -> [Running; 5] {
    let nodes = hosts.each_ref().map(Host::start);
    for host in hosts {
        host.until("peers", |it| {
            let peers = it["peers"].as_array().expect("peers");
            peers.iter().all(|peer| peer["connected"] == true)
        });
    }
    nodes
}

/// Waits until each of these nodes shows a ballot in a state.
pub(super) fn until_state(hosts: &[Host], tx_id: &str, state: &str) {
    for host in hosts {
        host.until(&format!("status {tx_id}"), |it| it["state"] == state);
    }
}

/// Changes the rules to t = 3, and waits until every node has the new rules.
pub(super) fn lower_the_threshold(hosts: &[Host; 5]) {
    let proposed = hosts[0].run("rules propose --threshold 3");
    let tx_id = proposed["tx_id"].as_str().expect("a ballot");
    for host in &hosts[1..] {
        host.until("rules diff", |it| it.to_string().contains(tx_id));
        host.run(&format!("rules vote {tx_id}"));
    }
    for host in hosts {
        host.until("rules show", |it| it["threshold"] == 3);
    }
}
