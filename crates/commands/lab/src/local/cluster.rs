//! Starts, stops and queries the nodes of a local cluster.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use quorate_chain_ledger::{ChainKey, Ledger, LedgerOptions};
use quorate_chains::CHAINS;
use quorate_chains::genesis::read_rules;
use quorate_console::operator::as_operator;
use quorate_console::waiting::until_some;
use quorate_crypto::Ed25519Verifier;
use quorate_node::{Config, Faults, Hurt, Loop, Network, Node, NodeHandle, Parts, Stopped};
use quorate_protocol::proof::verify_rules;
use quorate_protocol::{NodeId, Rules};
use quorate_telemetry::LogHandle;
use quorate_tls::pki;
use quorate_wire::v1::{InfoRequest, ReputationRequest};
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::sync::watch;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

use super::btcd::check_root;
use super::build::{Built, Plan, build};
use super::chain::Software;
use super::ethereum::open_account;
use super::layout::{Layout, NodeLayout};
use super::ports::Ports;
use super::process::Supervised;
use super::ready::{Ready, ReadyChain, ReadyNode};
use crate::client::{Client, channel};
use crate::contexts::Context;
use crate::failure::{Exit, Failure, Outcome};
use crate::network_line::line_of;
use crate::remote::Target;
use crate::waiting::START;

/// How long a client of a local cluster waits for an answer.
const ANSWER: Duration = Duration::from_secs(30);

/// How long a node has to say whether it is in service.
const ASKED: Duration = Duration::from_secs(10);

/// Where the nodes run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// As tasks of this process.
    Inside,
    /// As processes of their own.
    Processes,
}

enum Running {
    Inside(Box<NodeHandle>),
    Process(Supervised),
}

/// A local cluster.
pub(crate) struct Cluster {
    built: Built,
    rules: Arc<Rules>,
    mode: Mode,
    log: Option<LogHandle>,
    running: BTreeMap<NodeId, Running>,
}

impl Cluster {
    /// Where etcd is, if it keeps the log.
    pub(crate) fn etcd(&self) -> Option<&[String]> {
        self.built.etcd.as_deref()
    }

    /// Creates or reuses the cluster's files, starts every node, and waits until all nodes have
    /// started.
    ///
    /// # Errors
    /// When a file or port cannot be had, a node does not start, or does not come into
    /// service.
    pub(crate) async fn start(plan: &Plan, mode: Mode) -> Outcome<Self> {
        Self::start_with(plan, mode, |_| Faults::default()).await
    }

    /// The same with faults in the nodes, which must run inside.
    ///
    /// # Errors
    /// As [`Cluster::start`].
    pub(crate) async fn start_with(
        plan: &Plan,
        mode: Mode,
        faults: impl Fn(&NodeId) -> Faults,
    ) -> Outcome<Self> {
        // 25 nodes in one process exceed the usual limit of 1,024 open files. If the system refuses
        // a higher limit, smaller clusters still work.
        let mut files = getrlimit(Resource::Nofile);
        files.current = files.maximum;
        let _ = setrlimit(Resource::Nofile, files);
        let built = build(plan)?;
        let rules = Arc::new(built.rules.clone());
        match plan.software.zip(built.rpc_url.as_ref()) {
            Some((Software::Bitcoin, url)) => check_root(url, &rules)?,
            Some((software, url)) => match software.devnet(url) {
                Some(chain) => super::devnet::open_account(chain, &rules, &built.layout).await?,
                None => open_account(software, url, &rules, &built.layout).await?,
            },
            None => {}
        }
        let mut cluster = Self {
            built,
            rules,
            mode,
            log: plan.log.clone(),
            running: BTreeMap::new(),
        };
        for node_id in cluster.node_ids() {
            if let Err(failure) = cluster.start_node(&node_id, &faults(&node_id)).await {
                cluster.stop().await;
                return Err(failure);
            }
        }
        if let Err(failure) = cluster.until_started().await {
            cluster.stop().await;
            return Err(failure);
        }
        Ok(cluster)
    }

    /// Starts one node that does not run.
    ///
    /// # Errors
    /// When it does not start.
    pub(crate) async fn start_node(&mut self, node_id: &NodeId, faults: &Faults) -> Outcome {
        let Entry::Vacant(place) = self.running.entry(node_id.clone()) else {
            return Ok(());
        };
        let node = self.built.layout.node(node_id);
        let running = match self.mode {
            Mode::Processes => {
                let hurt = faults.network.as_ref().map(Network::hurt);
                let line = line_of(&hurt.unwrap_or_default());
                Running::Process(Supervised::start(node, line)?)
            }
            Mode::Inside => Running::Inside(Box::new(
                start_inside(&self.built.layout, &node, faults, self.log.clone()).await?,
            )),
        };
        place.insert(running);
        Ok(())
    }

    /// Waits until a node inside has ended by itself, and gives how; none for a node that
    /// does not run inside.
    pub(crate) async fn stopped(&self, node_id: &NodeId) -> Option<Stopped> {
        match self.running.get(node_id) {
            Some(Running::Inside(node)) => Some(node.stopped().await),
            _ => None,
        }
    }

    /// Stops one node, drained.
    pub(crate) async fn stop_node(&mut self, node_id: &NodeId) {
        match self.running.remove(node_id) {
            Some(Running::Inside(node)) => node.shutdown().await,
            Some(Running::Process(process)) => process.stop().await,
            None => {}
        }
    }

    /// Ends one node as a crash does.
    pub(crate) async fn kill_node(&mut self, node_id: &NodeId) {
        match self.running.remove(node_id) {
            Some(Running::Inside(node)) => node.kill().await,
            Some(Running::Process(process)) => process.kill().await,
            None => {}
        }
    }

    /// Pauses or resumes one node. `faults` must be the faults that the node was started with.
    ///
    /// # Errors
    /// When its process cannot be signalled.
    pub(crate) fn freeze_node(&self, node_id: &NodeId, faults: &Faults, frozen: bool) -> Outcome {
        match self.running.get(node_id) {
            Some(Running::Process(process)) => process.freeze(frozen),
            Some(Running::Inside(_)) => {
                if let Some(freezer) = &faults.freezer {
                    Loop::ALL.into_iter().for_each(|which| match frozen {
                        true => freezer.freeze(which),
                        false => freezer.thaw(which),
                    });
                }
                Ok(())
            }
            None => Ok(()),
        }
    }

    /// Puts the network of one node into this state; `faults` are those that it was
    /// started with.
    pub(crate) fn hurt_node(&self, node_id: &NodeId, faults: &Faults, hurt: Hurt) {
        if let Some(Running::Process(process)) = self.running.get(node_id) {
            process.tell(line_of(&hurt));
        }
        if let Some(network) = &faults.network {
            network.set(hurt);
        }
    }

    /// Asks as a client, because a user may have revoked the operator's TLS certificate.
    async fn is_in_service(&self, node_id: &NodeId) -> bool {
        let asked = async {
            let mut health = HealthClient::new(channel(&self.context(node_id)).ok()?);
            let answer = health.check(HealthCheckRequest::default()).await.ok()?;
            Some(answer.into_inner().status() == ServingStatus::Serving)
        };
        tokio::time::timeout(ASKED, asked).await == Ok(Some(true))
    }

    /// Says why a node is out of service. Returns `None` if the node is in service.
    pub(crate) async fn obstacle(&self, node_id: &NodeId) -> Option<String> {
        let asked = async {
            let operator = self.operator(node_id)?;
            let causes = operator.info(InfoRequest {}).await?.causes;
            let own = ReputationRequest {
                node_id: node_id.to_string(),
            };
            let own = operator.reputation(own).await.unwrap_or_default();
            // A banned node may be healthy, but it refuses every vote.
            let ban = own.trustees.iter().find(|it| it.banned);
            let ban =
                ban.map(|_| "its trustee is banned until the operators lift the ban".to_owned());
            let why = ban
                .into_iter()
                .chain(causes.into_iter().map(|it| it.detail));
            Outcome::Ok(Vec::from_iter(why).join(". Also, "))
        };
        match asked.await {
            Ok(why) if !why.is_empty() => Some(why),
            _ if self.is_in_service(node_id).await => None,
            Ok(_) => Some("it is still starting".into()),
            Err(failure) => Some(failure.to_string()),
        }
    }

    /// Stops every node, drained, all at once.
    pub(crate) async fn stop(mut self) {
        let running = std::mem::take(&mut self.running);
        let stops = running.into_values().map(|running| async {
            match running {
                Running::Inside(node) => node.shutdown().await,
                Running::Process(process) => process.stop().await,
            }
        });
        futures_util::future::join_all(stops).await;
    }

    /// Waits until every running node has started.
    ///
    /// # Errors
    /// When one of them does not.
    pub(crate) async fn until_started(&self) -> Outcome {
        for node_id in self.running.keys() {
            self.until_one_started(node_id).await?;
        }
        Ok(())
    }

    /// Whether waiting would not remove this cause soon.
    fn lasts(&self, cause: &str) -> bool {
        match cause {
            "signing_stopped" | "too_few_trustees" => true,
            // A new Safe has the same cause until its block is final, and that needs no repair.
            "account_wrong" => self.rules.settlement().attempts().is_some(),
            _ => false,
        }
    }

    /// Waits until this node is in service, or stays out of service for a lasting reason: a
    /// quarantine, too many bans, keys that have left the rules, or an account that needs a repair.
    /// The other nodes can work meanwhile, and the commands of a repair need the running cluster.
    ///
    /// # Errors
    /// When neither happens in time.
    pub(crate) async fn until_one_started(&self, node_id: &NodeId) -> Outcome {
        let what = format!("{node_id} to come into service");
        let waited = until_some(&what, START, async || {
            if self.is_in_service(node_id).await {
                return Ok(Some(()));
            }
            let info = async { self.operator(node_id)?.info(InfoRequest {}).await };
            let info = info.await.unwrap_or_default();
            let causes = || info.causes.iter().map(|it| it.cause.as_str());
            let stays_out =
                causes().any(|it| self.lasts(it)) && causes().all(|it| it != "not_in_service");
            let has_left = async || {
                let rules = self.client(node_id).ok()?.rules().await.ok()?.rules?;
                let rules =
                    verify_rules(&rules, &self.rules.cluster_id(), CHAINS, &Ed25519Verifier)
                        .ok()?;
                (!rules.last()?.keeps(&self.rules, node_id)).then_some(())
            };
            Ok(match stays_out {
                true => Some(()),
                false => has_left().await,
            })
        })
        .await;
        let Err(failure) = waited else {
            return Ok(());
        };
        let Some(why) = self.obstacle(node_id).await else {
            return Ok(());
        };
        let log = self.built.layout.node(node_id).log();
        let hint = match self.mode {
            Mode::Processes => format!("see the node's log output in {}", log.display()),
            Mode::Inside => {
                "start again with RUST_LOG=info to see the node's log output".to_owned()
            }
        };
        Err(Failure::new(Exit::Unavailable, format!("{failure}: {why}")).hint(hint))
    }

    /// The trustees, ascending.
    pub(crate) fn node_ids(&self) -> Vec<NodeId> {
        self.built
            .nodes
            .iter()
            .map(|(node_id, _)| node_id.clone())
            .collect()
    }

    /// The genesis.
    pub(crate) fn rules(&self) -> &Arc<Rules> {
        &self.rules
    }

    /// Where the files are.
    pub(crate) fn layout(&self) -> &Layout {
        &self.built.layout
    }

    /// Where the nodes run.
    pub(crate) fn mode(&self) -> Mode {
        self.mode
    }

    /// Its keys come from a seed: everybody who knows it has them.
    pub(crate) fn seeded(&self) -> bool {
        self.built.seeded
    }

    /// The files were there already.
    pub(crate) fn continued(&self) -> bool {
        self.built.continued
    }

    /// How to talk to a node.
    pub(crate) fn context(&self, node_id: &NodeId) -> Context {
        let node = self.built.layout.node(node_id);
        let port = self.ports(node_id).map(|ports| ports.grpc);
        Context {
            endpoint: format!("127.0.0.1:{}", port.unwrap_or_default()),
            cacert: pki::cluster_ca_cert(&self.built.layout.ca_dir()),
            cert: node.client.cert,
            key: node.client.key,
            operator_cert: Some(node.operator.cert),
            operator_key: Some(node.operator.key),
            rpc_url: self.built.rpc_url.clone(),
            cluster_id: Some(self.rules.cluster_id().to_string()),
            ..Context::default()
        }
    }

    /// One context for each node, named after the node.
    pub(crate) fn contexts(&self) -> Vec<(String, Context)> {
        let named = |id: &NodeId| (id.to_string(), self.context(id));
        self.node_ids().iter().map(named).collect()
    }

    /// Whether the cluster pays assets on the embedded ledger.
    pub(crate) fn has_ledger_assets(&self) -> bool {
        !self.rules.chain().ledger_assets.is_empty()
    }

    fn ports(&self, node_id: &NodeId) -> Option<Ports> {
        let mut nodes = self.built.nodes.iter();
        let found = nodes.find(|(id, _)| id == node_id);
        found.map(|(_, ports)| *ports)
    }

    /// A client of a node.
    ///
    /// # Errors
    /// When its certificate cannot be read.
    pub(crate) fn client(&self, node_id: &NodeId) -> Outcome<Client> {
        Client::connect(&self.target(node_id))
    }

    fn operator(&self, node_id: &NodeId) -> Outcome<Client> {
        let target = Target {
            timeout: ASKED,
            ..self.target(node_id)
        };
        Client::connect(&as_operator(target)?)
    }

    fn target(&self, node_id: &NodeId) -> Target {
        Target {
            name: node_id.to_string(),
            trustee_name: None,
            context: self.context(node_id),
            timeout: ANSWER,
        }
    }

    /// The content of the ready file.
    pub(crate) fn ready(&self) -> Ready {
        let nodes = self.node_ids().into_iter().map(|node_id| {
            let context = self.context(&node_id);
            let NodeLayout {
                files, operator, ..
            } = self.built.layout.node(&node_id);
            let health = self.ports(&node_id).map_or(0, |ports| ports.health);
            ReadyNode {
                health: format!("127.0.0.1:{health}"),
                endpoint: context.endpoint,
                cacert: context.cacert,
                cert: context.cert,
                key: context.key,
                operator_cert: operator.cert,
                operator_key: operator.key,
                vote_key: files.vote_key,
                node_key: files.node_key,
                config: self.built.layout.node(&node_id).config(),
                pid: self
                    .pid(&node_id)
                    .map_or_else(std::process::id, |pid| *pid.borrow()),
                node_id: node_id.to_string(),
            }
        });
        Ready {
            cluster_id: self.rules.cluster_id().to_string(),
            data_dir: self.built.layout.root().to_owned(),
            nodes: nodes.collect(),
            chain: self.chain(),
            accounts: BTreeMap::new(),
        }
    }

    fn chain(&self) -> Option<ReadyChain> {
        Some(ReadyChain {
            rpc_url: self.built.rpc_url.clone()?,
            // Except on Ethereum, the account changes with the members.
            account: self.latest_rules().settlement().account()?,
        })
    }

    /// The newest rules that any node has saved.
    pub(crate) fn latest_rules(&self) -> Arc<Rules> {
        let saved =
            |id: NodeId| read_rules(&self.layout().node(&id).data().join("latest.rules")).ok();
        let saved = self.node_ids().into_iter().filter_map(saved);
        saved
            .max_by_key(|it| it.epoch())
            .unwrap_or_else(|| self.rules.clone())
    }

    /// The process of a node that has one of its own, now and whenever it changes.
    pub(crate) fn pid(&self, node_id: &NodeId) -> Option<watch::Receiver<u32>> {
        match self.running.get(node_id) {
            Some(Running::Process(process)) => Some(process.pid()),
            _ => None,
        }
    }
}

/// Starts a node as a task of this process. The node ignores the process's environment, because
/// every node would apply the same overrides. Only the telemetry settings are passed on.
async fn start_inside(
    layout: &Layout,
    node: &NodeLayout,
    faults: &Faults,
    log: Option<LogHandle>,
) -> Outcome<NodeHandle> {
    let path = node.config();
    let text = crate::files::read(&path)?;
    let text = String::from_utf8_lossy(&text);
    let name = path.display().to_string();
    let traces: BTreeMap<_, _> = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(|(name, _)| name.starts_with("QUORATE_TELEMETRY_") || name.starts_with("OTEL_"))
        .collect();
    let config = Config::from_parts(Some((&name, &text)), &traces, &[]).map_err(Failure::usage)?;
    let layout = layout.clone();
    let clock_ahead_ms = faults.clock_ahead_ms;
    let open = move || open_parts(&config, &layout, clock_ahead_ms);
    let opened = tokio::task::spawn_blocking(open).await;
    let mut parts = opened.map_err(Failure::failed)??;
    parts.faults = faults.clone();
    parts.log = log;
    Node::start(parts).await.map_err(Failure::failed)
}

/// Opens a node's parts. The embedded ledger gets the node's shifted clock, because it dates the
/// payments.
fn open_parts(config: &Config, layout: &Layout, clock_ahead_ms: i64) -> Outcome<Parts> {
    let mut parts = Parts::open(config).map_err(Failure::failed)?;
    if clock_ahead_ms != 0 && Software::of(&parts.rules).is_none() {
        let key = ChainKey::read(&layout.chain_key()).map_err(Failure::failed)?;
        let options = LedgerOptions {
            clock_ahead_ms,
            ..LedgerOptions::for_target(parts.rules.chain(), Some(key))
        };
        let ledger = Ledger::open(layout.ledger(), options).map_err(Failure::failed)?;
        parts.chain = Arc::new(ledger);
    }
    Ok(parts)
}
