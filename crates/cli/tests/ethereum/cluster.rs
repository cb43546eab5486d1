//! Sets up test trustees as docs/start/setup.md describes. Each trustee has its own keys,
//! data directory and gas wallet. They share only their stores and an Ethereum endpoint, or
//! the embedded ledger.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use quorate_ethereum_rules::ChainAddress;
use quorate_testkit::servers::{
    Anvil, AnvilOptions, Blocks, free_listener, free_port, stop_listening,
};
use serde_json::Value;

pub(super) use crate::common::run;
use crate::common::{Home, Running, until};

/// The last one is not a member at first.
const NAMES: [&str; 6] = ["alice", "bob", "carol", "dave", "erin", "frank"];

pub(super) const ETHER: u128 = 1_000_000_000_000_000_000;

/// The line of `[storage]` for a cluster that needs no server.
pub(super) const PBFT: &str = "coordinator = \"pbft\"";

/// Starts a chain on which a block is final two blocks later.
pub(super) fn start_anvil(block_time: Duration) -> Anvil {
    Anvil::start(&AnvilOptions {
        blocks: Blocks::Every(block_time),
        slots_in_an_epoch: 1,
        ..AnvilOptions::default()
    })
}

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
/// On the embedded ledger the account is zero.
pub(super) struct Cluster<'a> {
    pub(super) trustees: [Trustee<'a>; 6],
    pub(super) cluster_id: String,
    pub(super) account: ChainAddress,
}

fn address(json: &Value) -> ChainAddress {
    json.as_str()
        .and_then(|text| text.parse().ok())
        .expect("an address")
}

impl<'a> Trustee<'a> {
    fn enrol(home: &'a Home, name: &'static str, chain: &str) -> Self {
        let own = format!("--node-id {name} --dir {name}");
        run(
            home,
            &format!("certs request --cluster bridge --chain {chain} {own}"),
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
    fn configure(&self, others: &[String], storage: &str, endpoint: Option<&str>) {
        let (name, dir, addr, health) = (self.name, self.dir(), self.addr(), self.health);
        let dir = dir.display();
        let ca = self.home.path().join("certs/ca.crt");
        let (approves, chain) = match endpoint {
            Some(endpoint) => (
                format!("chain_key_path = \"{dir}/{name}-chain.key\"\n"),
                format!("endpoints = [{endpoint:?}]\nwallet_key_path = \"{dir}/gas.key\""),
            ),
            None => (
                String::new(),
                format!("key_path = {:?}", self.home.path().join("chain.key")),
            ),
        };
        let text = format!(
            "[node]\nnode_id = {name:?}\nlisten_addr = \"{addr}\"\nadvertise_addr = \"{addr}\"\n\
             health_addr = \"127.0.0.1:{health}\"\ndata_dir = \"{dir}/data\"\n\
             [keys]\nvote_key_path = \"{dir}/{name}-vote.key\"\nnode_key_path = \"{dir}/{name}-node.key\"\n\
             {approves}\
             [mtls]\nca_cert_path = {ca:?}\nclients_ca_path = \"{dir}/{name}-clients-ca.crt\"\n\
             node_cert_path = \"{dir}/{name}.crt\"\nnode_key_path = \"{dir}/{name}.key\"\n\
             [network]\nbootstrap_peers = {others:?}\n\
             [storage]\n{storage}\n\
             [chain]\n{chain}\n",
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
        let (chain_id, endpoint) = (common.chain_id, common.endpoint.as_str());
        let flags = format!("--chain-id {chain_id} --endpoint {endpoint}");
        let cluster = Self::enrol(home, &common.storage, &flags, Some(endpoint));
        for trustee in &cluster.trustees {
            (common.fund)(trustee.wallet, ETHER);
        }
        for is_made in [true, false] {
            let made = home.run(&["safe", "create", "--config", "alice/node.toml", "--json"]);
            assert_eq!(made.expect(0).json()["made"], is_made);
        }
        (common.fund)(cluster.account, 100 * ETHER);
        until("the account to be final", || {
            let check = home.run(&["chain", "check", "--config", "alice/node.toml"]);
            (check.code == 0).then_some(())
        });
        cluster
    }

    /// Sets up trustees that pay on `anvil`, which they reach at `endpoint`.
    pub(super) fn on_anvil(home: &'a Home, anvil: &Anvil, endpoint: String, storage: &str) -> Self {
        let common = Common {
            endpoint,
            chain_id: 31337,
            storage: storage.to_owned(),
            fund: &|to, wei| anvil.set_balance(to, wei),
        };
        Self::set_up(home, &common)
    }

    /// Sets up trustees that pay on the embedded ledger `shared/ledger.db`. The `flags` are those of
    /// `rules init`.
    pub(super) fn on_ledger(home: &'a Home, storage: &str, flags: &str) -> Self {
        run(home, "keygen --kind chain -o chain.key");
        let storage = format!("{storage}\nembedded_dir = {:?}", home.path().join("shared"));
        Self::enrol(home, &storage, flags, None)
    }

    /// Makes the keys, the rules, the configurations and the contexts. Without an endpoint, the
    /// cluster pays on the embedded ledger.
    fn enrol(home: &'a Home, storage: &str, flags: &str, endpoint: Option<&str>) -> Self {
        run(home, "certs init --cluster bridge");
        let chain = endpoint.map_or("ledger", |_| "ethereum");
        let trustees = NAMES.map(|name| Trustee::enrol(home, name, chain));
        let members = NAMES[..5]
            .iter()
            .map(|name| format!("{name}/{name}.member "));
        let rules = run(
            home,
            &format!(
                "rules init --cluster bridge --threshold 3 -o genesis.rules {flags} --members {}",
                members.collect::<String>()
            ),
        );
        let cluster_id = rules["cluster_id"].as_str().expect("an id").to_owned();
        for trustee in &trustees {
            let others = trustees.iter().filter(|other| other.name != trustee.name);
            let others: Vec<_> = others
                .map(|other| format!("{}@{}", other.name, other.addr()))
                .collect();
            trustee.configure(&others, storage, endpoint);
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
        let account = endpoint.map_or(ChainAddress::ZERO, |_| address(&rules["account"]));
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
