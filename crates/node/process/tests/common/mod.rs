//! Starts clusters of real nodes in the test process. Each node has its own keys, TLS
//! certificates and ports, and uses mutual TLS.
#![allow(
    dead_code,
    unreachable_pub,
    reason = "each test file uses its own part"
)]

pub mod calls;
pub mod passkey;
pub mod paying;
pub mod scrape;

use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use quorate_audit::AuditStore;
use quorate_chains::genesis::{GenesisParams, init_rules};
use quorate_crypto::{EthereumKey, SigningKey, make_member_record};
use quorate_ethereum_rules::SafeRules as _;
use quorate_node::config::PeerAddress;
use quorate_node::peers::exchange::{RawError, RawSession, RawTarget, raw_session};
use quorate_protocol::statement::{Body, VoteBody, bytes_to_sign};
use quorate_protocol::wire::{self, Ballot, BallotState, SignedStatement, SubmitRequest};
use quorate_protocol::{Choice, NodeId, Rules, TxId};

use quorate_grpc::v1::vote_service_client::VoteServiceClient;
use quorate_node::run::stores::open_audit;
use quorate_node::{Config, Faults, Node, NodeHandle, Parts};
use quorate_testkit::servers::{
    Etcd, Postgres, free_listener, free_port, listen_again, stop_listening,
};
use quorate_tls::identity::PersonRole;
use quorate_tls::pki::{
    self, InitCa, Issue, NodeFiles, PersonFiles, Request, SignRequest, Validity,
};
use quorate_tls::{ClientPaths, ClientTls, DialOptions, ExpectedPeer, connect};
use tempfile::TempDir;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tonic_types::StatusExt as _;

/// Long enough for a machine under load; everything is waited for, nothing slept for.
pub const PATIENCE: Duration = Duration::from_secs(120);

pub type Client = VoteServiceClient<Channel>;

/// The files of a cluster, and the ports that its nodes will listen on.
pub struct Cluster {
    dir: TempDir,
    pub rules: Rules,
    pub ids: Vec<NodeId>,
    addrs: Vec<SocketAddr>,
    /// The audit store, if on PostgreSQL.
    pub postgres_url: Option<String>,
    /// Lines of `[storage]` that put the log into etcd, or have PBFT keep it.
    pub etcd: Option<String>,
    /// Where nodes that pay on Ethereum ask; nobody listens there at first.
    pub endpoint: String,
    /// Settings that override every node's configuration file, as `--set` does.
    pub settings: Vec<(String, String)>,
    /// Held from the start, so that nobody else takes a port before its node starts.
    sockets: Vec<Option<TcpListener>>,
}

impl Cluster {
    pub fn new(n: usize, t: u32) -> Self {
        Self::with(n, t, |_| {})
    }

    /// With other rules than the defaults, which suit tests: a short settle window.
    pub fn with(n: usize, t: u32, change: impl FnOnce(&mut GenesisParams)) -> Self {
        Self::make(n, t, false, change)
    }

    /// Trustees that pay on Ethereum. Tests bring a chain of their own, or have one from
    /// [`paying`].
    pub fn paying(n: usize, t: u32) -> Self {
        Self::make(n, t, true, |params| {
            params.chain = wire::ChainTarget {
                kind: wire::ChainKind::Ethereum.into(),
                chain_id: "31337".to_owned(),
                encoding: wire::PayloadEncoding::EvmCall.into(),
                call_gas: 1_000_000,
                ..wire::ChainTarget::default()
            };
        })
    }

    fn make(n: usize, t: u32, pays: bool, change: impl FnOnce(&mut GenesisParams)) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path();
        let name = "test".to_owned();
        pki::init_cluster_ca(&InitCa {
            dir: root.join("ca"),
            cluster_name: name.clone(),
            validity: Validity::authority(),
        })
        .unwrap();
        let ids: Vec<_> = (1..=n)
            .map(|i| NodeId::new(&format!("node{i}")).unwrap())
            .collect();
        let mut members = Vec::new();
        for node_id in &ids {
            let home = root.join(node_id.as_str());
            let files = NodeFiles::in_dir(&home, node_id);
            let request = Request {
                dir: home.clone(),
                cluster_name: name.clone(),
                node_id: node_id.clone(),
                sans: Vec::new(),
                authority_validity: Validity::authority(),
            };
            let [vote, node] = [(); 2].map(|()| SigningKey::generate().unwrap());
            let chain = pays.then(|| EthereumKey::generate().unwrap());
            let member = make_member_record(&name, node_id, &vote, &node, chain.as_ref());
            pki::request_with(&request, &vote, &node, &member.unwrap()).unwrap();
            if let Some(key) = chain {
                key.write_new(&home.join("chain.key"), None).unwrap();
            }
            pki::sign_request(&SignRequest {
                ca_dir: root.join("ca"),
                csr: files.csr.clone(),
                node_id: node_id.clone(),
                sans: Vec::new(),
                out: files.cert.clone(),
                validity: Validity::leaf(),
            })
            .unwrap();
            for (role, person) in [
                (PersonRole::Client, "client"),
                (PersonRole::Operator, "operator"),
            ] {
                pki::issue(&Issue {
                    trustee_dir: home.clone(),
                    node_id: node_id.clone(),
                    role,
                    name: person.to_owned(),
                    out_dir: home.clone(),
                    validity: Validity::leaf(),
                })
                .unwrap();
            }
            members.push(files.member);
        }
        quorate_chain_ledger::ChainKey::generate()
            .unwrap()
            .write_new(&root.join("chain.key"))
            .unwrap();
        let mut params = GenesisParams::new(name, t);
        params.settle_window_ms = 20;
        change(&mut params);
        let rules = init_rules(&params, &members, &root.join("genesis.rules")).unwrap();
        let sockets: Vec<_> = ids.iter().map(|_| free_listener()).collect();
        let addrs = sockets.iter().map(|s| s.local_addr().unwrap()).collect();
        Self {
            dir,
            rules,
            ids,
            addrs,
            postgres_url: postgres_url(),
            etcd: etcd(),
            endpoint: format!("http://127.0.0.1:{}", free_port()),
            settings: Vec::new(),
            sockets: sockets.into_iter().map(Some).collect(),
        }
    }

    pub fn has_pbft(&self) -> bool {
        self.etcd.as_deref() == Some(PBFT)
    }

    /// For a test that runs fewer nodes than a quorum, or needs the log outside of them.
    pub fn without_pbft(mut self) -> Self {
        self.etcd.take_if(|lines| lines == PBFT);
        self
    }

    pub fn home(&self, i: usize) -> PathBuf {
        self.dir.path().join(self.ids[i].as_str())
    }

    pub fn files(&self, i: usize) -> NodeFiles {
        NodeFiles::in_dir(&self.home(i), &self.ids[i])
    }

    pub fn shared(&self) -> PathBuf {
        self.dir.path().join("shared")
    }

    pub fn ca_cert(&self) -> PathBuf {
        pki::cluster_ca_cert(&self.dir.path().join("ca"))
    }

    pub fn addr(&self, i: usize) -> String {
        self.addrs[i].to_string()
    }

    /// The audit store that the nodes share.
    pub fn audit(&self) -> Arc<dyn AuditStore> {
        let lineage = Arc::new(self.rules.clone()).into();
        open_audit(&self.config(0).storage, lineage, true).unwrap()
    }

    pub fn config(&self, i: usize) -> Config {
        let toml = self.config_text(i, "127.0.0.1:0");
        let file = Some(("test.toml", toml.as_str()));
        Config::from_parts(file, &Default::default(), &self.settings).unwrap()
    }

    /// Gives node `i`'s port up to a process of its own, whose configuration this is.
    pub fn hand_over(&mut self, i: usize) -> String {
        if let Some(socket) = self.sockets[i].take() {
            stop_listening(&socket);
        }
        self.config_text(i, &self.addr(i))
    }

    fn config_text(&self, i: usize, listen_addr: &str) -> String {
        let text = |path: PathBuf| toml::Value::String(path.display().to_string());
        let files = self.files(i);
        let pays = self.rules.safe().is_some();
        let chain_key = text(self.home(i).join("chain.key"));
        let (approves, chain) = match pays {
            true => (format!("chain_key_path = {chain_key}\n"), self.pays(i)),
            false => (
                String::new(),
                format!(
                    "[chain]\nkey_path = {}\n",
                    text(self.dir.path().join("chain.key"))
                ),
            ),
        };
        format!(
            "[node]\nnode_id = \"{}\"\nlisten_addr = \"{listen_addr}\"\nhealth_addr = \"127.0.0.1:0\"\ndata_dir = {}\n\
             [keys]\nvote_key_path = {}\nnode_key_path = {}\n{approves}\
             [mtls]\nca_cert_path = {}\nclients_ca_path = {}\nnode_cert_path = {}\nnode_key_path = {}\n\
             [storage]\nembedded_dir = {}\npostgres_url = \"{}\"\n{}\n\
             [consensus]\ncluster_id = \"{}\"\nrules_path = {}\n\
             {chain}",
            self.ids[i],
            text(self.home(i).join("data")),
            text(files.vote_key),
            text(files.node_key),
            text(self.ca_cert()),
            text(files.clients_ca_cert),
            text(files.cert),
            text(files.key),
            text(self.shared()),
            self.postgres_url.as_deref().unwrap_or_default(),
            self.etcd.as_deref().unwrap_or_default(),
            self.rules.cluster_id(),
            text(self.dir.path().join("genesis.rules")),
        )
    }

    fn pays(&self, i: usize) -> String {
        let wallet = paying::wallet_key(&self.home(i));
        let wallet = match wallet.exists() {
            true => format!("wallet_key_path = {:?}\n", wallet),
            false => String::new(),
        };
        format!("[chain]\nendpoints = [{:?}]\n{wallet}", self.endpoint)
    }

    /// The chain key of trustee `i`, where it has one.
    pub fn chain_key(&self, i: usize) -> EthereumKey {
        EthereumKey::read(&self.home(i).join("chain.key"), None).unwrap()
    }

    /// The parts of node `i`, as from its configuration.
    pub fn parts(&mut self, i: usize) -> Parts {
        let mut parts = self.open(i);
        let again = || listen_again(self.addrs[i]);
        parts.listener = self.sockets[i].take().unwrap_or_else(again);
        let peer = |p: usize| PeerAddress {
            node_id: Some(self.ids[p].clone()),
            host: self.addrs[p].ip().to_string(),
            port: self.addrs[p].port(),
        };
        parts.peers = (0..self.ids.len()).filter(|p| *p != i).map(peer).collect();
        parts
    }

    /// The same without peers, on a port that nobody knows.
    pub fn parts_on_any_port(&self, i: usize) -> Parts {
        self.open(i)
    }

    fn open(&self, i: usize) -> Parts {
        let config = self.config(i);
        match self.etcd.as_ref().is_some_and(|lines| lines != PBFT) || self.rules.safe().is_some() {
            false => Parts::open(&config).unwrap(),
            // It waits for etcd or the chain, which only a thread that may block can do.
            true => tokio::task::block_in_place(|| Parts::open(&config)).unwrap(),
        }
    }

    pub async fn start(&mut self, i: usize) -> NodeHandle {
        self.start_with(i, |_| {}).await
    }

    pub async fn start_with(&mut self, i: usize, change: impl FnOnce(&mut Parts)) -> NodeHandle {
        let mut parts = self.parts(i);
        change(&mut parts);
        Node::start(parts).await.unwrap()
    }

    pub async fn start_faulty(&mut self, i: usize, faults: Faults) -> NodeHandle {
        self.start_with(i, |parts| parts.faults = faults).await
    }

    /// Starts all nodes and waits until each is in service and has a stream to each
    /// other.
    pub async fn start_all(&mut self) -> Vec<NodeHandle> {
        let mut nodes = Vec::new();
        for i in 0..self.ids.len() {
            nodes.push(self.start(i).await);
        }
        for node in &nodes {
            connected(node, self.ids.len() - 1).await;
        }
        nodes
    }

    /// What dials as some person of node `i`'s trustee.
    pub fn person(&self, i: usize, name: &str) -> Arc<ClientTls> {
        let files = PersonFiles::in_dir(&self.home(i), name);
        ClientTls::load(&ClientPaths {
            ca_cert: self.ca_cert(),
            cert: files.cert,
            key: files.key,
        })
        .unwrap()
    }

    /// What dials with node `i`'s own certificate.
    pub fn node_tls(&self, i: usize) -> Arc<ClientTls> {
        let files = self.files(i);
        ClientTls::load(&ClientPaths {
            ca_cert: self.ca_cert(),
            cert: files.cert,
            key: files.key,
        })
        .unwrap()
    }

    pub fn channel(&self, i: usize, tls: &Arc<ClientTls>) -> Channel {
        let options = DialOptions {
            connect_timeout: PATIENCE,
            keep_alive_timeout: PATIENCE,
            ..DialOptions::default()
        };
        connect(tls, &self.addr(i), ExpectedPeer::any(), options).unwrap()
    }

    /// A client of node `i`, by its own trustee's certificate.
    pub fn client(&self, i: usize) -> Client {
        VoteServiceClient::new(self.channel(i, &self.person(i, "client")))
    }

    pub fn node_key(&self, i: usize) -> SigningKey {
        SigningKey::read(&self.files(i).node_key).unwrap()
    }

    pub fn vote_key(&self, i: usize) -> SigningKey {
        SigningKey::read(&self.files(i).vote_key).unwrap()
    }

    /// A vote of trustee `i`, signed here.
    pub fn vote(
        &self,
        i: usize,
        tx_id: &str,
        choice: impl Into<Choice>,
        time_ms: u64,
    ) -> SignedStatement {
        let body = VoteBody {
            tx_id: TxId::new(tx_id).unwrap(),
            choice: choice.into(),
            time_ms,
        };
        let statement = bytes_to_sign(&self.rules, &self.ids[i], &body);
        let signature = self.vote_key(i).sign(VoteBody::DOMAIN, &statement);
        SignedStatement {
            statement,
            signature,
            approval: Vec::new(),
        }
    }

    pub fn target(&self, as_node: usize, to: usize) -> RawTarget {
        RawTarget {
            tls: self.node_tls(as_node),
            addr: self.addr(to),
        }
    }

    /// A stream to node `to` on which trustee `as_node` has said nothing yet.
    pub async fn unheard(&self, as_node: usize, to: usize) -> RawSession {
        let target = self.target(as_node, to);
        let opened = async || RawSession::connect(&target).await;
        again_while(no_connection, opened).await.unwrap()
    }

    /// A stream to node `to` on which trustee `as_node` may say anything.
    pub async fn raw(&self, as_node: usize, to: usize) -> RawSession {
        let target = self.target(as_node, to);
        let (rules, id, key) = (&self.rules, &self.ids[as_node], self.node_key(as_node));
        let greeted = async || raw_session(&target, rules, id, &key, 1).await;
        again_while(no_connection, greeted).await.unwrap()
    }
}

/// With this in the environment all clusters keep their audit record on PostgreSQL:
/// `QUORATE_TEST_AUDIT=postgres cargo test -p quorate-node`.
const AUDIT: &str = "QUORATE_TEST_AUDIT";

fn postgres_url() -> Option<String> {
    match std::env::var(AUDIT).ok()?.as_str() {
        "" | "sqlite" => None,
        "postgres" => Some(Postgres::shared().database().url()),
        other => panic!("{AUDIT} is sqlite or postgres, not {other}"),
    }
}

/// With this in the environment all clusters keep their log in etcd:
/// `QUORATE_TEST_BOARD=etcd cargo test -p quorate-node`.
const BOARD: &str = "QUORATE_TEST_BOARD";

pub const PBFT: &str = "coordinator = \"pbft\"";

fn etcd() -> Option<String> {
    match std::env::var(BOARD).ok()?.as_str() {
        "" | "embedded" => None,
        "etcd" => Some(in_etcd(Etcd::shared())),
        "pbft" => Some(PBFT.to_owned()),
        other => panic!("{BOARD} is embedded, etcd or pbft, not {other}"),
    }
}

/// The lines of `[storage]` that put a log of its own into these servers.
pub fn in_etcd(etcd: &Etcd) -> String {
    format!(
        "coordinator = \"etcd\"\netcd_endpoints = {:?}\netcd_prefix = {:?}",
        etcd.endpoints(),
        etcd.fresh_prefix()
    )
}

pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    u64::try_from(since.as_millis()).unwrap()
}

/// Waits, but not for ever.
pub async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    match tokio::time::timeout(PATIENCE, future).await {
        Ok(value) => value,
        Err(_) => panic!("waited in vain: {what}"),
    }
}

/// Waits until the engine shows something, and the journal and the metrics have caught up with it.
async fn until_carried_out<T: Send + 'static>(
    node: &NodeHandle,
    what: &str,
    look: impl Fn(&quorate_engine::Engine) -> Option<T> + Clone + Send + 'static,
) -> T {
    let found = soon(what, node.until(look)).await.unwrap();
    // The driver answers a query before it carries out the effects of the same batch. A second
    // query is in a later batch.
    soon(what, node.look(|_| ())).await;
    found
}

/// Waits until a node is in service and has that many streams.
pub async fn connected(node: &NodeHandle, peers: usize) {
    let look = move |engine: &quorate_engine::Engine| {
        (engine.is_in_service() && engine.connected().count() >= peers).then_some(())
    };
    let what = format!("{} in service with {peers} peers", node.node_id());
    until_carried_out(node, &what, look).await;
}

/// Waits until a node's own log shows a ballot in one of these states.
pub async fn ballot_in(node: &NodeHandle, tx_id: &str, states: &[BallotState]) -> Ballot {
    let (tx_id, states) = (TxId::new(tx_id).unwrap(), states.to_vec());
    let what = format!("{tx_id} in {states:?} at {}", node.node_id());
    let look = move |engine: &quorate_engine::Engine| {
        engine
            .view(&tx_id)
            .filter(|ballot| states.contains(&ballot.state()))
    };
    until_carried_out(node, &what, look).await
}

/// Waits until a node's log shows a member banned.
pub async fn banned(node: &NodeHandle, member: &NodeId) {
    let (what, member) = (
        format!("{member} banned at {}", node.node_id()),
        member.clone(),
    );
    let look =
        move |engine: &quorate_engine::Engine| engine.state().is_banned(&member).then_some(());
    until_carried_out(node, &what, look).await;
}

pub fn number(tx_id: &str, number: u64) -> SubmitRequest {
    SubmitRequest {
        tx_id: tx_id.to_owned(),
        vote: Some(wire::submit_request::Vote::Number(number)),
        wait: wire::WaitFor::Recorded.into(),
    }
}

pub fn handed(tx_id: &str, statement: SignedStatement) -> SubmitRequest {
    SubmitRequest {
        tx_id: tx_id.to_owned(),
        vote: Some(wire::submit_request::Vote::Statement(statement)),
        wait: wire::WaitFor::Recorded.into(),
    }
}

/// Votes the same number at some nodes, one after the other. A node may be unable to take
/// a vote just now, or in time, and a slow machine may lose a connection, which is an
/// answer that no node gave: then the vote is repeated.
pub async fn vote_at(cluster: &Cluster, at: impl IntoIterator<Item = usize>, tx_id: &str, n: u64) {
    submit_at(cluster, at, number(tx_id, n)).await;
}

/// Does the same as [`vote_at`] with any request.
pub async fn submit_at(
    cluster: &Cluster,
    at: impl IntoIterator<Item = usize>,
    request: SubmitRequest,
) {
    for i in at {
        let mut client = cluster.client(i);
        let vote = async || client.submit(request.clone()).await;
        let not_now = |status: &Status| {
            let code = status.code();
            matches!(code, Code::Unavailable | Code::DeadlineExceeded)
                || status.get_details_error_info().is_none()
        };
        let submitted = again_while(not_now, vote).await;
        submitted.unwrap_or_else(|status| panic!("node {i}: {status}"));
    }
}

/// Pauses between two polls of a condition. A loop without a pause would take a core from the nodes.
pub async fn next_poll() {
    tokio::time::sleep(Duration::from_millis(50)).await;
}

fn no_connection(error: &RawError) -> bool {
    matches!(error, RawError::Connect(_))
}

/// Tries until it works, fails in another way than these, or has failed for long.
pub async fn again_while<T, E>(
    passes: impl Fn(&E) -> bool,
    mut attempt: impl AsyncFnMut() -> Result<T, E>,
) -> Result<T, E> {
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(error) if passes(&error) && began.elapsed() < PATIENCE => {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
            result => return result,
        }
    }
}

/// The stable reason of an error.
pub fn reason(status: &Status) -> String {
    let info = status.get_details_error_info();
    info.unwrap_or_else(|| panic!("no ErrorInfo in {status:?}"))
        .reason
}

pub fn refused<T: std::fmt::Debug>(result: Result<T, Status>, code: Code, why: &str) -> Status {
    let status = result.expect_err("must be refused");
    assert_eq!(
        (status.code(), &*reason(&status)),
        (code, why),
        "{status:?}"
    );
    status
}
