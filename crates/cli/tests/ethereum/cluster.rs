//! Sets up test trustees with the commands from docs/ethereum.md. Each trustee has its own keys,
//! data directory and gas wallet. They share only their stores and an Ethereum endpoint.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Stdio;

use quorate_protocol::evm::ChainAddress;
use quorate_testkit::servers::{free_listener, free_port, stop_listening};
use serde_json::Value;

use crate::common::{Home, Running, until};

/// The last one is not a member at first.
const NAMES: [&str; 6] = ["alice", "bob", "carol", "dave", "erin", "frank"];

pub(super) const ETHER: u128 = 1_000_000_000_000_000_000;

/// What all trustees use.
pub(super) struct Common<'a> {
    pub(super) endpoint: String,
    pub(super) chain_id: u64,
    /// The lines of `[storage]`.
    pub(super) storage: String,
    /// Gives an address this many wei.
    pub(super) fund: &'a dyn Fn(ChainAddress, u128),
}

pub(super) struct Trustee<'a> {
    home: &'a Home,
    pub(super) name: &'static str,
    socket: TcpListener,
    health: u16,
    pub(super) wallet: ChainAddress,
}

/// Five trustees of whom three decide, a sixth who may join, and their account with 100 ether.
pub(super) struct Cluster<'a> {
    pub(super) trustees: [Trustee<'a>; 6],
    pub(super) cluster_id: String,
    pub(super) account: ChainAddress,
}

/// Runs a command whose words have no spaces, and returns its JSON.
#[track_caller]
pub(super) fn run(home: &Home, words: &str) -> Value {
    let words: Vec<_> = words.split_whitespace().chain(["--json"]).collect();
    home.run(&words).expect(0).json()
}

fn address(json: &Value) -> ChainAddress {
    json.as_str()
        .and_then(|text| text.parse().ok())
        .expect("an address")
}

impl<'a> Trustee<'a> {
    fn enrol(home: &'a Home, name: &'static str) -> Self {
        let own = format!("--node-id {name} --dir {name}");
        run(
            home,
            &format!("certs request --cluster bridge --chain ethereum {own}"),
        );
        run(
            home,
            &format!("certs sign --node-id {name} --csr {name}/{name}.csr -o {name}/{name}.crt"),
        );
        run(
            home,
            &format!("certs issue --name app --role operator {own}"),
        );
        let wallet = run(home, &format!("keygen --kind ethereum -o {name}/gas.key"));
        Self {
            home,
            name,
            socket: free_listener(),
            health: free_port(),
            wallet: address(&wallet["address"]),
        }
    }

    fn dir(&self) -> PathBuf {
        self.home.path().join(self.name)
    }

    fn addr(&self) -> SocketAddr {
        self.socket.local_addr().expect("it is bound")
    }

    pub(super) fn config(&self) -> String {
        format!("{}/node.toml", self.name)
    }

    /// Writes what its node needs to know, except for the rules.
    fn configure(&self, others: &[String], common: &Common<'_>) {
        let (name, dir, addr, health) = (self.name, self.dir(), self.addr(), self.health);
        let dir = dir.display();
        let ca = self.home.path().join("certs/ca.crt");
        let text = format!(
            "[node]\nnode_id = {name:?}\nlisten_addr = \"{addr}\"\nadvertise_addr = \"{addr}\"\n\
             health_addr = \"127.0.0.1:{health}\"\ndata_dir = \"{dir}/data\"\n\
             [keys]\nvote_key_path = \"{dir}/{name}-vote.key\"\nnode_key_path = \"{dir}/{name}-node.key\"\n\
             chain_key_path = \"{dir}/{name}-chain.key\"\n\
             [mtls]\nca_cert_path = {ca:?}\nclients_ca_path = \"{dir}/{name}-clients-ca.crt\"\n\
             node_cert_path = \"{dir}/{name}.crt\"\nnode_key_path = \"{dir}/{name}.key\"\n\
             [network]\nbootstrap_peers = {others:?}\n\
             [storage]\n{}\n\
             [chain]\nendpoints = [{:?}]\nwallet_key_path = \"{dir}/gas.key\"\n",
            common.storage, common.endpoint,
        );
        std::fs::write(self.home.path().join(self.config()), text).expect("a file");
    }

    pub(super) fn start(&self) -> Running {
        self.start_with(env!("CARGO_BIN_EXE_quorate"), &[])
    }

    /// Starts its node from this program, with further arguments.
    pub(super) fn start_with(&self, program: &str, more: &[&str]) -> Running {
        let log = std::fs::File::create(self.dir().join("log")).expect("a file");
        let mut command = self.home.command_of(program);
        command.args(["run", "--config", &self.config()]).args(more);
        command.stdout(Stdio::null()).stderr(log);
        Running(command.spawn().expect("the binary runs"))
    }

    /// A page of its node's health port, or nothing while the node does not answer.
    pub(super) fn get(&self, path: &str) -> String {
        let mut answer = String::new();
        if let Ok(mut stream) = TcpStream::connect(("127.0.0.1", self.health)) {
            let _ = write!(stream, "GET {path} HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n");
            let _ = stream.read_to_string(&mut answer);
        }
        answer
    }
}

impl<'a> Cluster<'a> {
    /// Sets everything up. No node runs yet.
    pub(super) fn set_up(home: &'a Home, common: &Common<'_>) -> Self {
        run(home, "certs init --cluster bridge");
        let trustees = NAMES.map(|name| Trustee::enrol(home, name));
        let members = NAMES[..5]
            .iter()
            .map(|name| format!("{name}/{name}.member "));
        let rules = run(
            home,
            &format!(
                "rules init --cluster bridge --threshold 3 -o genesis.rules --chain-id {} --endpoint {} --members {}",
                common.chain_id,
                common.endpoint,
                members.collect::<String>()
            ),
        );
        let cluster_id = rules["cluster_id"].as_str().expect("an id").to_owned();
        for trustee in &trustees {
            (common.fund)(trustee.wallet, ETHER);
            let others = trustees.iter().filter(|other| other.name != trustee.name);
            let others: Vec<_> = others
                .map(|other| format!("{}@{}", other.name, other.addr()))
                .collect();
            trustee.configure(&others, common);
            let (name, config, addr) = (trustee.name, trustee.config(), trustee.addr());
            run(
                home,
                &format!("rules accept genesis.rules --cluster-id {cluster_id} --config {config}"),
            );
            run(
                home,
                &format!(
                    "config set-context {name} --endpoint {addr} --cacert certs/ca.crt --cert {name}/app.crt \
                 --key {name}/app.key --operator-cert {name}/app.crt --operator-key {name}/app.key"
                ),
            );
        }
        for is_made in [true, false] {
            let made = home.run(&["safe", "create", "--config", "alice/node.toml", "--json"]);
            assert_eq!(made.expect(0).json()["made"], is_made);
        }
        let account = address(&rules["account"]);
        (common.fund)(account, 100 * ETHER);
        until("the account to be final", || {
            let check = home.run(&["chain", "check", "--config", "alice/node.toml"]);
            (check.code == 0).then_some(())
        });
        trustees
            .iter()
            .for_each(|trustee| stop_listening(&trustee.socket));
        Self {
            trustees,
            cluster_id,
            account,
        }
    }

    /// Starts the nodes of the five members. Dropping one kills it with SIGKILL.
    pub(super) fn start(&self) -> Vec<Running> {
        self.trustees[..5].iter().map(Trustee::start).collect()
    }
}
