//! A local cluster with fault injection. While it runs, nodes can be stopped, killed, paused,
//! partitioned, delayed or replaced by liars. `quorate dev` owns the cluster, and its subcommands
//! send requests through the control socket.

mod act;
mod control;
mod liar;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use quorate_node::{Faults, Freezer, Hurt, Network};
use quorate_protocol::NodeId;
use quorate_protocol::advice::Command;
use quorate_protocol::command;

pub(crate) use act::{Act, NodeReport, Report, parse_delay};
use act::{known, parts};
pub(crate) use control::{Control, ask};
use liar::Standing;

use crate::byzantine::{Liar, TestType};
use crate::failure::{Failure, Outcome};
use crate::local::{Cluster, Mode, Plan};

/// What is in a node's place.
enum State {
    Running,
    Paused,
    Stopped,
    Killed,
    Lying(
        TestType,
        #[allow(dead_code, reason = "it lies until it is dropped")] Standing,
    ),
}

impl State {
    fn name(&self) -> &'static str {
        match self {
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Stopped => "stopped",
            Self::Killed => "killed",
            Self::Lying(..) => "lying",
        }
    }
}

/// One node, and what is done to it.
struct Toy {
    state: State,
    faults: Faults,
    delay: Duration,
    /// Whether a liar has replaced this node before. If so, the trustee may be banned.
    lied: bool,
}

/// The cluster and what is done to it.
pub(crate) struct Playground {
    cluster: Cluster,
    toys: BTreeMap<NodeId, Toy>,
    parts: Vec<BTreeSet<NodeId>>,
    /// Which part has the log.
    board: usize,
}

impl Playground {
    /// Starts a cluster with nothing wrong.
    ///
    /// # Errors
    /// As [`Cluster::start`].
    pub(crate) async fn start(plan: &Plan, mode: Mode) -> Outcome<Self> {
        let made = parking_lot::Mutex::new(BTreeMap::new());
        let faults = |node_id: &NodeId| {
            let faults = Faults {
                network: Some(Network::default()),
                freezer: Some(Freezer::default()),
                ..Faults::default()
            };
            let mut made = made.lock();
            made.insert(node_id.clone(), faults.clone());
            faults
        };
        let cluster = Cluster::start_with(plan, mode, faults).await?;
        let made = made.into_inner();
        let toys = made.into_iter().map(|(node_id, faults)| {
            let toy = Toy {
                state: State::Running,
                faults,
                delay: Duration::ZERO,
                lied: false,
            };
            (node_id, toy)
        });
        let toys: BTreeMap<_, _> = toys.collect();
        Ok(Self {
            parts: vec![toys.keys().cloned().collect()],
            toys,
            cluster,
            board: 0,
        })
    }

    /// The cluster.
    pub(crate) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Stops it, drained.
    pub(crate) async fn stop(mut self) {
        self.toys.clear();
        self.cluster.stop().await;
    }

    /// Carries out a request.
    ///
    /// # Errors
    /// When the request cannot be carried out. The error suggests what to try.
    pub(crate) async fn act(&mut self, act: Act) -> Outcome<Report> {
        let done = match act {
            Act::Status {} => "nothing was changed".to_owned(),
            Act::Stop { node } => self.down(&node, false).await?,
            Act::Kill { node } => self.down(&node, true).await?,
            Act::Start { node } => self.up(&node).await?,
            Act::Pause { node } => self.freeze(&node, true)?,
            Act::Resume { node } => self.freeze(&node, false)?,
            Act::Partition { parts } => self.partition(&parts)?,
            Act::Delay { node, delay_ms } => self.delay(&node, delay_ms)?,
            Act::Heal {} => self.heal(),
            Act::Lie { node, liar } => self.lie(&node, &liar).await?,
        };
        Ok(self.report(done).await)
    }

    fn commands_for(&self, node: &str) -> NodeCommands {
        let account = self.cluster.layout().added_name();
        let dir = self.cluster.layout().first();
        NodeCommands {
            start: command!(on account, "quorate dev start {} --data-dir {}", node, dir),
            stop: command!(on account, "quorate dev stop {} --data-dir {}", node, dir),
            resume: command!(on account, "quorate dev resume {} --data-dir {}", node, dir),
        }
    }

    fn toy(&mut self, name: &str) -> Outcome<(NodeId, &mut Toy)> {
        let all: Vec<_> = self.toys.keys().cloned().collect();
        let node_id = known(name, &all)?;
        match self.toys.get_mut(&node_id) {
            Some(toy) => Ok((node_id, toy)),
            None => Err(Failure::failed(format!("there is no node {name:?}"))),
        }
    }

    async fn down(&mut self, name: &str, killed: bool) -> Outcome<String> {
        let commands = self.commands_for(name);
        let (node_id, toy) = self.toy(name)?;
        if let State::Stopped | State::Killed = toy.state {
            return Err(is_already(&node_id, &toy.state, &commands.start));
        }
        thaw(toy);
        toy.state = match killed {
            true => State::Killed,
            false => State::Stopped,
        };
        match killed {
            true => self.cluster.kill_node(&node_id).await,
            false => self.cluster.stop_node(&node_id).await,
        }
        Ok(match killed {
            true => format!("{node_id} was killed, as if by kill -9"),
            false => format!("{node_id} has drained and stopped"),
        })
    }

    async fn up(&mut self, name: &str) -> Outcome<String> {
        let commands = self.commands_for(name);
        let (node_id, toy) = self.toy(name)?;
        match toy.state {
            State::Running => return Err(is_already(&node_id, &toy.state, &commands.stop)),
            State::Paused => return self.freeze(name, false),
            // A liar goes when its state does.
            State::Stopped | State::Killed | State::Lying(..) => toy.state = State::Stopped,
        }
        let (faults, lied) = (toy.faults.clone(), toy.lied);
        self.cluster.start_node(&node_id, &faults).await?;
        if let Some(toy) = self.toys.get_mut(&node_id) {
            toy.state = State::Running;
        }
        // A node that is cut off from the replicated log cannot come into service yet.
        if self.reaches_log(&node_id) {
            self.cluster.until_one_started(&node_id).await?;
        }
        Ok(match lied {
            true => {
                format!("{node_id} is running honestly again; if it was banned, the ban remains")
            }
            false => format!("{node_id} is running"),
        })
    }

    fn freeze(&mut self, name: &str, frozen: bool) -> Outcome<String> {
        let commands = self.commands_for(name);
        let (node_id, toy) = self.toy(name)?;
        match (&toy.state, frozen) {
            (State::Running, true) | (State::Paused, false) => {}
            (State::Paused, true) => {
                return Err(is_already(&node_id, &toy.state, &commands.resume));
            }
            (state, true) => {
                return Err(Failure::failed(format!("{node_id} is {}", state.name()))
                    .hint(format!("start it first: {}", commands.start.line())));
            }
            (state, false) => {
                return Err(Failure::failed(format!("{node_id} is {}", state.name()))
                    .hint("only a paused node can be resumed"));
            }
        }
        toy.state = match frozen {
            true => State::Paused,
            false => State::Running,
        };
        let faults = toy.faults.clone();
        self.cluster.freeze_node(&node_id, &faults, frozen)?;
        Ok(match frozen {
            true => format!("{node_id} is paused"),
            false => format!("{node_id} has resumed"),
        })
    }

    fn partition(&mut self, named: &[Vec<String>]) -> Outcome<String> {
        let all: Vec<_> = self.toys.keys().cloned().collect();
        let (cut, board) = parts(named, &all)?;
        if cut.len() < 2 {
            return Err(
                Failure::usage("this partition puts all nodes into one part").hint(
                    "name only some of the nodes, as in `quorate dev partition node1,node2`; \
                     `quorate dev heal` removes a partition",
                ),
            );
        }
        (self.parts, self.board) = (cut, board);
        self.apply();
        let with_log = names(&self.parts[self.board]);
        let parts: Vec<_> = self.parts.iter().map(names).collect();
        Ok(format!(
            "the network is partitioned into {}; only {with_log} can reach the \
             replicated log",
            parts.join(" | ")
        ))
    }

    fn delay(&mut self, name: &str, delay_ms: u64) -> Outcome<String> {
        let delay = Duration::from_millis(delay_ms);
        if delay > act::LONGEST_DELAY {
            return Err(
                Failure::usage(format!("a delay of {delay_ms} ms is too long"))
                    .hint("choose a delay from 0 to 2s, or freeze the node with `dev pause`"),
            );
        }
        let (node_id, toy) = self.toy(name)?;
        toy.delay = delay;
        self.apply();
        Ok(format!(
            "{node_id} now delays each frame and each request to the replicated log by \
             {delay_ms} ms"
        ))
    }

    fn heal(&mut self) -> String {
        self.parts = vec![self.toys.keys().cloned().collect()];
        self.board = 0;
        for toy in self.toys.values_mut() {
            toy.delay = Duration::ZERO;
        }
        self.apply();
        "all partitions and delays are removed; stopped nodes stay stopped".to_owned()
    }

    async fn lie(&mut self, name: &str, liar: &str) -> Outcome<String> {
        let lie: TestType = liar.parse().map_err(Failure::usage)?;
        let (node_id, toy) = self.toy(name)?;
        // A liar that is there already goes now.
        thaw(toy);
        toy.state = State::Stopped;
        self.cluster.stop_node(&node_id).await;
        let rules = self.cluster.rules().clone();
        let context = self.cluster.context(&node_id);
        let files = self.cluster.layout().node(&node_id);
        let keys = Liar::load(&node_id, rules, &files, &context.cacert)?;
        let others = self.toys.keys().filter(|other| **other != node_id);
        let others = others.map(|other| (other.clone(), self.cluster.context(other).endpoint));
        let standing = Standing::start(keys, others.collect(), lie.liar());
        let listen = |other: &NodeId| self.runs(other) && self.same_part(other, &node_id);
        let listeners: Vec<_> = self
            .toys
            .keys()
            .filter(|other| listen(other))
            .cloned()
            .collect();
        standing.until_settled(&listeners).await;
        if let Some(toy) = self.toys.get_mut(&node_id) {
            toy.state = State::Lying(lie, standing);
            toy.lied = true;
        }
        Ok(format!(
            "{node_id} now lies ({}) whenever the other trustees vote",
            lie.name()
        ))
    }

    fn runs(&self, node_id: &NodeId) -> bool {
        let toy = self.toys.get(node_id);
        toy.is_some_and(|toy| matches!(toy.state, State::Running))
    }

    fn same_part(&self, one: &NodeId, other: &NodeId) -> bool {
        let mut parts = self.parts.iter();
        parts.any(|part| part.contains(one) && part.contains(other))
    }

    fn reaches_log(&self, node_id: &NodeId) -> bool {
        let part = self.parts.get(self.board);
        part.is_some_and(|part| part.contains(node_id))
    }

    /// Applies the current partition and delays to every node. Both ends of a link enforce a
    /// partition, so a liar is cut off too, although it enforces nothing itself.
    fn apply(&self) {
        for (node_id, toy) in &self.toys {
            let own = self.parts.iter().find(|part| part.contains(node_id));
            let others = self.toys.keys();
            let cut = others.filter(|other| !own.is_some_and(|part| part.contains(*other)));
            let hurt = Hurt {
                cut: cut.cloned().collect(),
                log_away: !self.reaches_log(node_id),
                delay: toy.delay,
            };
            self.cluster.hurt_node(node_id, &toy.faults, hurt);
        }
    }

    async fn report(&self, done: String) -> Report {
        let nodes = self.toys.iter().map(async |(node_id, toy)| {
            let part = self.parts.iter().position(|part| part.contains(node_id));
            let asks = matches!(toy.state, State::Running);
            let reason = match asks {
                true => self.cluster.obstacle(node_id).await,
                false => None,
            };
            let runs = matches!(toy.state, State::Running | State::Paused);
            let pid = self.cluster.pid(node_id).map(|pid| *pid.borrow());
            NodeReport {
                node_id: node_id.to_string(),
                state: toy.state.name().to_owned(),
                liar: match &toy.state {
                    State::Lying(lie, _) => Some(lie.name().to_owned()),
                    _ => None,
                },
                in_service: asks && reason.is_none(),
                reason,
                part: part.map_or(0, |part| part + 1),
                board: self.reaches_log(node_id),
                delay_ms: u64::try_from(toy.delay.as_millis()).unwrap_or(u64::MAX),
                pid: runs.then(|| pid.unwrap_or_else(std::process::id)),
            }
        });
        Report {
            done,
            data_dir: self.cluster.layout().root().to_owned(),
            mode: match self.cluster.mode() {
                Mode::Inside => "tasks",
                Mode::Processes => "processes",
            }
            .to_owned(),
            board: match self.cluster.etcd() {
                Some(_) => "etcd",
                None => "file",
            }
            .to_owned(),
            nodes: join_all(nodes).await,
        }
    }
}

/// Resumes a paused node, because a paused node cannot drain.
fn thaw(toy: &Toy) {
    if let Some(freezer) = &toy.faults.freezer {
        quorate_node::Loop::ALL
            .into_iter()
            .for_each(|which| freezer.thaw(which));
    }
}

/// The commands that a refusal can advise for one node.
struct NodeCommands {
    start: Command,
    stop: Command,
    resume: Command,
}

fn is_already(node_id: &NodeId, state: &State, other: &Command) -> Failure {
    Failure::failed(format!("{node_id} is already {}", state.name()))
        .hint(format!("did you mean {other}?"))
}

fn names(part: &BTreeSet<NodeId>) -> String {
    let names: Vec<_> = part.iter().map(NodeId::as_str).collect();
    names.join(", ")
}
