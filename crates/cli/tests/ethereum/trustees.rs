//! Five real trustees, each with its own keys, data directory and gas wallet, set up with the
//! commands of docs/ethereum.md. They have nothing in common but etcd, PostgreSQL and an
//! Ethereum endpoint, and pay exactly once, though all of them are killed on the way.

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use crate::common::{Home, Running, change_rules, until, until_status};
use quorate_testkit::servers::{
    Anvil, AnvilOptions, Blocks, Etcd, Postgres, free_listener, stop_listening,
};
use serde_json::{Value, json};

/// The last one joins later.
const TRUSTEES: [&str; 6] = ["alice", "bob", "carol", "dave", "erin", "frank"];

const PAYEE: &str = "0x5aAeb6053F3E94C9b9A09f33669435E7Ef1BeAed";

const ETHER: u128 = 1_000_000_000_000_000_000;

/// What all trustees use.
struct Common {
    anvil: Anvil,
    /// The lines of `[storage]`.
    storage: String,
}

struct Trustee<'a> {
    home: &'a Home,
    name: &'static str,
    socket: TcpListener,
}

impl Trustee<'_> {
    fn dir(&self) -> PathBuf {
        self.home.path().join(self.name)
    }

    fn addr(&self) -> SocketAddr {
        self.socket.local_addr().expect("it is bound")
    }

    fn config(&self) -> String {
        format!("{}/node.toml", self.name)
    }

    /// Runs a command that names this trustee, and its directory.
    fn run(&self, args: &[&str]) -> Value {
        let own = ["--node-id", self.name, "--dir", self.name, "--json"];
        self.home.run(&[args, &own].concat()).expect(0).json()
    }

    /// Writes what its node needs to know, but for the rules.
    fn configure(&self, others: &[String], common: &Common) {
        let (name, dir, addr) = (self.name, self.dir(), self.addr());
        let dir = dir.display();
        let ca = self.home.path().join("certs/ca.crt");
        let text = format!(
            "[node]\nnode_id = {name:?}\nlisten_addr = \"{addr}\"\nadvertise_addr = \"{addr}\"\n\
             health_addr = \"127.0.0.1:0\"\ndata_dir = \"{dir}/data\"\n\
             [keys]\nvote_key_path = \"{dir}/{name}-vote.key\"\nnode_key_path = \"{dir}/{name}-node.key\"\n\
             chain_key_path = \"{dir}/{name}-chain.key\"\n\
             [mtls]\nca_cert_path = {ca:?}\nclients_ca_path = \"{dir}/{name}-clients-ca.crt\"\n\
             node_cert_path = \"{dir}/{name}.crt\"\nnode_key_path = \"{dir}/{name}.key\"\n\
             [network]\nbootstrap_peers = {others:?}\n\
             [storage]\n{}\n\
             [chain]\nendpoints = [{:?}]\nwallet_key_path = \"{dir}/gas.key\"\n",
            common.storage,
            common.anvil.endpoint(),
        );
        std::fs::write(self.home.path().join(self.config()), text).expect("a file");
    }

    fn start(&self) -> Running {
        let log = std::fs::File::create(self.dir().join("log")).expect("a file");
        let mut command = self.home.command();
        command.args(["run", "--config", &self.config()]);
        command.stdout(Stdio::null()).stderr(log);
        Running(command.spawn().expect("the binary runs"))
    }
}

#[test]
fn five_trustees_that_share_no_file_pay_once_and_hand_their_account_over() {
    let etcd = Etcd::shared();
    let (endpoints, prefix) = (etcd.endpoints(), etcd.fresh_prefix());
    pay_and_hand_over(&format!(
        "coordinator = \"etcd\"\netcd_endpoints = {endpoints:?}\netcd_prefix = {prefix:?}"
    ));
}

#[test]
fn the_same_with_pbft() {
    pay_and_hand_over("coordinator = \"pbft\"");
}

fn pay_and_hand_over(store: &str) {
    let anvil = Anvil::start(&AnvilOptions {
        blocks: Blocks::Every(Duration::from_secs(1)),
        slots_in_an_epoch: 1,
        ..AnvilOptions::default()
    });
    let database = Postgres::shared().database();
    let storage = format!("{store}\npostgres_url = {:?}", database.url());
    let common = Common { anvil, storage };
    let anvil = &common.anvil;
    let home = Home::new();
    let trustees = TRUSTEES.map(|name| Trustee {
        home: &home,
        name,
        socket: free_listener(),
    });

    home.run(&["certs", "init", "--cluster", "bridge"])
        .expect(0);
    let mut members = Vec::new();
    for trustee in &trustees {
        let name = trustee.name;
        trustee.run(&[
            "certs",
            "request",
            "--cluster",
            "bridge",
            "--chain",
            "ethereum",
        ]);
        let (csr, cert) = (format!("{name}/{name}.csr"), format!("{name}/{name}.crt"));
        let sign = [
            "certs",
            "sign",
            "--node-id",
            name,
            "--csr",
            &csr,
            "-o",
            &cert,
        ];
        home.run(&sign).expect(0);
        trustee.run(&["certs", "issue", "--name", "app", "--role", "operator"]);
        let gas = format!("{name}/gas.key");
        let wallet = ["keygen", "--kind", "ethereum", "-o", &gas, "--json"];
        let wallet = home.run(&wallet).expect(0).json();
        let wallet = wallet["address"].as_str().expect("an address");
        anvil.set_balance(wallet.parse().expect("an address"), ETHER);
        members.push(format!("{name}/{name}.member"));
    }
    let endpoint = anvil.endpoint();
    let init = [
        "rules",
        "init",
        "--cluster",
        "bridge",
        "--threshold",
        "3",
        "-o",
        "genesis.rules",
        "--chain-id",
        "31337",
        "--endpoint",
        &endpoint,
        "--json",
        "--members",
    ];
    let members: Vec<_> = members[..5].iter().map(String::as_str).collect();
    let rules = home.run(&[&init[..], &members].concat()).expect(0).json();
    let text = |key: &str| rules[key].as_str().expect("text").to_owned();
    let (cluster_id, account) = (text("cluster_id"), text("account"));

    for trustee in &trustees {
        let others = trustees.iter().filter(|other| other.name != trustee.name);
        let others: Vec<_> = others
            .map(|other| format!("{}@{}", other.name, other.addr()))
            .collect();
        trustee.configure(&others, &common);
        let config = trustee.config();
        let accept = [
            "rules",
            "accept",
            "genesis.rules",
            "--cluster-id",
            &cluster_id,
        ];
        home.run(&[&accept[..], &["--config", &config]].concat())
            .expect(0);
        let (name, addr) = (trustee.name, trustee.addr().to_string());
        let (cert, key) = (format!("{name}/app.crt"), format!("{name}/app.key"));
        let context = ["config", "set-context", name, "--endpoint", &addr];
        let files = [
            "--cacert",
            "certs/ca.crt",
            "--cert",
            &cert,
            "--key",
            &key,
            "--operator-cert",
            &cert,
            "--operator-key",
            &key,
        ];
        home.run(&[&context[..], &files].concat()).expect(0);
    }
    let config = trustees[0].config();
    let create = ["safe", "create", "--config", &config, "--json"];
    assert_eq!(home.run(&create).expect(0).json()["made"], true);
    assert_eq!(home.run(&create).expect(0).json()["made"], false);
    // When it is final.
    let check = ["chain", "check", "--config", &config];
    until("a chain that is fit for money", || {
        (home.run(&check).code == 0).then_some(())
    });
    anvil.set_balance(account.parse().expect("an address"), 100 * ETHER);

    for trustee in &trustees {
        stop_listening(&trustee.socket);
    }
    let nodes: Vec<_> = trustees[..5].iter().map(Trustee::start).collect();
    let call = [
        "vote",
        "invoice-17",
        "--call",
        PAYEE,
        "--amount",
        "0.1ether",
    ];
    let three = [&call[..], &["--node", "alice,bob,carol", "--wait"]].concat();
    // Else two would wait for a third that has refused, for it is still starting.
    home.vote(&[&three[..], &["recorded"]].concat());
    home.vote(&[&three[..], &["decided"]].concat());
    drop(nodes);
    let nodes: Vec<_> = trustees[..5].iter().map(Trustee::start).collect();
    let paid = home.vote(&[&three[..], &["confirmed", "--json"]].concat());
    for vote in paid.json()["votes"].as_array().expect("votes") {
        assert_eq!(vote["ballot"]["state"], json!("CONFIRMED"), "{vote}");
    }
    let payee = PAYEE.parse().expect("an address");
    assert_eq!(anvil.balance(payee), ETHER / 10);
    // Those who did not vote have seen it, too.
    let status = ["status", "invoice-17", "--context", "erin", "--json"];
    until("the others to know", || {
        let said = home.run(&status);
        (said.code == 0 && said.json()["state"] == "CONFIRMED").then_some(())
    });

    let frank = &trustees[5];
    let early = home.run(&["run", "--config", &frank.config()]);
    assert!(
        early.code != 0 && early.stderr.contains("quorate rules export"),
        "{}",
        early.stderr
    );
    let pay = |tx_id, amount, nodes| {
        home.vote(&[
            "vote", tx_id, "--call", PAYEE, "--amount", amount, "--yes", "--node", nodes,
        ])
    };
    pay("open", "1ether", "alice,bob");
    // The first owner in the account's list, and one in its middle.
    let flags = [
        "--add",
        "frank/frank.member",
        "--remove",
        "alice,carol",
        "--threshold",
        "2",
    ];
    change_rules(&home, &flags, "bob,dave,erin");
    let open = until_status(&home, "bob", "open", |it| it["state"] == "FAILED");
    assert!(open["reason"].to_string().contains("vote again"), "{open}");
    home.run(&["rules", "export", "--node", "bob", "-o", "cluster.rules"])
        .expect(0);
    home.run(&[
        "rules",
        "accept",
        "cluster.rules",
        "--cluster-id",
        &cluster_id,
        "--config",
        &frank.config(),
    ])
    .expect(0);
    let _frank = frank.start();
    // Behind a newcomer, which the list has in front.
    change_rules(&home, &["--remove", "bob"], "dave,erin");
    until_status(&home, "frank", "rules:3:1", |it| it["state"] == "CONFIRMED");
    pay("invoice-18", "0.2ether", "frank,dave");
    until_status(&home, "frank", "invoice-18", |it| {
        it["state"] == "CONFIRMED"
    });
    assert_eq!(anvil.balance(payee), 3 * ETHER / 10);
    for command in [["chain", "check"], ["audit", "verify"]] {
        home.run(&[&command[..], &["--config", "dave/node.toml"]].concat())
            .expect(0);
    }
    until("the record to know the newcomer", || {
        let sql = "DO $$ BEGIN ASSERT (SELECT total_votes FROM node_reputation WHERE node_id = 'frank') = 1; END $$";
        database.sql(sql).ok()
    });
    drop(nodes);
}

#[test]
fn the_dry_run_for_public_networks_ends_well() {
    let anvil = Anvil::start(&AnvilOptions {
        blocks: Blocks::Every(Duration::from_secs(1)),
        slots_in_an_epoch: 1,
        ..AnvilOptions::default()
    });
    let home = Home::new();
    let wallet = ["keygen", "--kind", "ethereum", "-o", "gas.key", "--json"];
    let wallet = home.run(&wallet).expect(0).json();
    let wallet = wallet["address"].as_str().expect("an address");
    anvil.set_balance(wallet.parse().expect("an address"), ETHER);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tools/dry-run");
    let mut run = home.command_of(script);
    run.env("QUORATE", env!("CARGO_BIN_EXE_quorate"));
    run.args([
        &anvil.endpoint(),
        "gas.key",
        "--chain-id",
        "31337",
        "--dir",
        "run",
    ]);
    let ended = run.output().expect("it runs");
    let said = String::from_utf8_lossy(&ended.stdout);
    assert!(
        ended.status.success() && said.contains("is CONFIRMED"),
        "{ended:?}"
    );
}
