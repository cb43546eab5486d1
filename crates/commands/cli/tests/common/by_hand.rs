//! Sets up a cluster with the single commands of docs/operate/by-hand.md, on Ethereum or on a chain
//! without a server. Each trustee has a home of its own, and only public files travel between homes.

use quorate_ethereum_rules::ChainAddress;
use quorate_testkit::servers::{Anvil, Etcd};
use serde_json::Value;

use super::test_chain::{Ethereum, Serverless, TestChain, address};
use super::trustee::Trustee;
use super::{Home, Running, run, text};

/// The last one is not a member at first.
const NAMES: [&str; 6] = ["alice", "bob", "carol", "dave", "erin", "frank"];

/// The line of `[storage]` for a cluster that needs no server.
pub(crate) const PBFT: &str = "coordinator = \"pbft\"";

/// The lines of `[storage]` for a cluster that can reach etcd, and starts with this coordinator.
pub(crate) fn with_etcd(coordinator: &str) -> String {
    let etcd = Etcd::shared();
    let (urls, prefix) = (etcd.endpoints(), etcd.fresh_prefix());
    format!("coordinator = {coordinator:?}\netcd_endpoints = {urls:?}\netcd_prefix = {prefix:?}")
}

/// Where the trustees' homes are.
#[derive(Clone, Copy, PartialEq)]
enum Homes {
    /// Within the CA's home, which has a context for each node. Every node knows all addresses.
    Nested,
    /// Anywhere. A trustee has only its own context, and its node knows only Alice's address. Its
    /// configuration has relative paths.
    Apart,
}

/// Five trustees, and a sixth who may join. No node runs at first.
pub(crate) struct Cluster {
    pub(crate) trustees: [Trustee; 6],
    /// The trustees' gas wallets, if the chain has any.
    pub(crate) wallets: Vec<ChainAddress>,
    /// What `rules init` has printed.
    pub(crate) genesis: Value,
}

impl Cluster {
    /// Three of five decide, and the test acts for all of them from `home`.
    pub(crate) fn set_up(home: &Home, chain: &impl TestChain, storage: &str) -> Self {
        Self::found(home, Homes::Nested, chain, storage, "--threshold 3")
    }

    /// The same on `anvil`, which the trustees reach at `endpoint`.
    pub(crate) fn on_anvil(home: &Home, anvil: &Anvil, endpoint: String, storage: &str) -> Self {
        Self::set_up(home, &Ethereum::Anvil(anvil, endpoint), storage)
    }

    /// The same on the embedded ledger `shared/ledger.db`, with these flags for `rules init`.
    pub(crate) fn on_ledger(home: &Home, storage: &str, flags: &str) -> Self {
        run(home, "keygen --kind chain -o chain.key");
        let [dir, key] = ["shared", "chain.key"].map(|it| home.path().join(it));
        let storage = format!("{storage}\nembedded_dir = {dir:?}\n[chain]\nkey_path = {key:?}");
        let flags = format!("--threshold 3 {flags}");
        Self::found(home, Homes::Nested, &Serverless("ledger"), &storage, &flags)
    }

    /// Four of five decide, and each trustee acts from its own home. The nodes log JSON.
    pub(crate) fn apart(chain: &impl TestChain, storage: &str) -> Self {
        let storage = format!("{storage}\n[logging]\nformat = 'json'");
        let flags = format!("--threshold 4 --chain {}", chain.name());
        Self::found(&Home::new(), Homes::Apart, chain, &storage, &flags)
    }

    /// `storage` has the lines of `[storage]`, which further tables may follow.
    fn found(ca: &Home, homes: Homes, chain: &impl TestChain, storage: &str, flags: &str) -> Self {
        run(ca, "certs init --cluster bridge");
        let trustees = NAMES.map(|name| enrol(name, ca, homes, chain.name()));
        for it in &trustees[..5] {
            send(&it.home, &format!("certs/{}.member", it.name), ca);
        }
        let mut init =
            format!("rules init --cluster bridge --members certs -o genesis.rules {flags}");
        let (mut wallets, mut endpoint) = (Vec::new(), None);
        if let Some((network, url)) = chain.network() {
            init += &format!(" {network} --endpoint {url}");
            let keygen = format!("keygen --kind {} -o gas.key", chain.name());
            wallets.extend(trustees.iter().map(|it| it.run(&keygen)["address"].take()));
            endpoint = Some(url);
        }
        let genesis = run(ca, &init);
        let id = text(&genesis["cluster_id"]);
        for it in &trustees {
            configure(it, &trustees, homes, storage, endpoint.as_deref());
            send(ca, "genesis.rules", &it.home);
            it.run(&format!(
                "rules accept genesis.rules --cluster-id {id} --config node.toml"
            ));
        }
        chain.fund_wallets(&Vec::from_iter(wallets.iter().map(text)));
        chain.create_account(&trustees[0]);
        Self {
            trustees,
            wallets: wallets.iter().map(address).collect(),
            genesis,
        }
    }

    pub(crate) fn account(&self) -> ChainAddress {
        address(&self.genesis["account"])
    }

    pub(crate) fn members(&self) -> &[Trustee; 5] {
        self.trustees.first_chunk().expect("five members")
    }

    /// Starts the nodes of the five members. Dropping one kills it with SIGKILL.
    pub(crate) fn start(&self) -> Vec<Running> {
        self.members().iter().map(Trustee::start).collect()
    }
}

/// Copies a file to another machine. A secret must never need to travel.
fn send(from: &Home, file: &str, to: &Home) {
    let bytes = std::fs::read(from.path().join(file)).expect(file);
    assert!(!String::from_utf8_lossy(&bytes).contains("PRIVATE KEY"));
    std::fs::write(to.path().join(file), bytes).expect(file);
}

/// Makes a trustee's keys and its context. The CA runs the command that `certs request` prints.
fn enrol(name: &'static str, ca: &Home, homes: Homes, chain: &str) -> Trustee {
    let (home, san) = match homes {
        Homes::Nested => (ca.nested(name), String::new()),
        Homes::Apart => (Home::new(), format!("--san {name}.example")),
    };
    let it = Trustee::living_in(home, name, "node.toml");
    let said = it.try_run(&format!(
        "certs request --cluster bridge --chain {chain} --node-id {name} {san}"
    ));
    let said = said.expect(0).stdout;
    let mut lines = said.lines().map(str::trim);
    let sign = lines.find(|line| line.starts_with("quorate certs sign"));
    send(&it.home, &format!("certs/{name}.csr"), ca);
    run(ca, &sign.expect("the next step")["quorate ".len()..]);
    send(ca, &format!("certs/{name}.crt"), &it.home);
    send(ca, "certs/ca.crt", &it.home);
    it.run(&format!(
        "certs issue --node-id {name} --name app --role operator"
    ));
    let (user, app) = match homes {
        Homes::Nested => (ca, format!("{name}/certs/app")),
        Homes::Apart => (&it.home, "certs/app".into()),
    };
    let context = format!(
        "config set-context {name} --endpoint {} --cacert certs/ca.crt --cert {app}.crt \
         --key {app}.key --operator-cert {app}.crt --operator-key {app}.key",
        it.address
    );
    run(user, &context);
    if homes == Homes::Apart {
        it.run(&format!("config use-context {name}"));
    }
    it
}

/// Writes what a trustee's node needs to know, except for the rules.
fn configure(it: &Trustee, all: &[Trustee], homes: Homes, storage: &str, endpoint: Option<&str>) {
    let (name, address, health) = (it.name, &it.address, &it.health);
    let known = all.iter().filter(|other| match homes {
        Homes::Nested => other.name != it.name,
        Homes::Apart => other.name == NAMES[0],
    });
    let peers = Vec::from_iter(known.map(|it| format!("{}@{}", it.name, it.address)));
    let home = it.home.path().display();
    let (dir, optional) = match homes {
        Homes::Nested => (
            format!("{home}/"),
            format!("advertise_addr = {address:?}\ndata_dir = '{home}/data'"),
        ),
        Homes::Apart => Default::default(),
    };
    let mut text = format!(
        "[node]\nnode_id = {name:?}\nlisten_addr = {address:?}\nhealth_addr = {health:?}\n\
         {optional}\n\
         [mtls]\nca_cert_path = '{dir}certs/ca.crt'\n\
         clients_ca_path = '{dir}certs/{name}-clients-ca.crt'\n\
         node_cert_path = '{dir}certs/{name}.crt'\nnode_key_path = '{dir}certs/{name}.key'\n\
         [network]\nbootstrap_peers = {peers:?}\n\
         [storage]\n{storage}\n\
         [keys]\nvote_key_path = '{dir}certs/{name}-vote.key'\n\
         node_key_path = '{dir}certs/{name}-node.key'\n"
    );
    if let Some(url) = endpoint {
        text += &format!(
            "chain_key_path = '{dir}certs/{name}-chain.key'\n\
             [chain]\nendpoints = [{url:?}]\nwallet_key_path = '{dir}gas.key'\n"
        );
    }
    it.write(it.config, &text);
}
