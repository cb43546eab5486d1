//! Lets a test control a world step by step, without a plan. Nothing starts, connects or fails
//! until the test says so, and time passes only in [`ByHand::run`] and [`ByHand::until`]. The
//! engine's tests and the fuzzer use this module.
//!
//! The methods panic when an invariant is violated, or when the test asks for something that does
//! not exist.

mod taps;
mod watch;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use quorate_engine::{
    Alert, Answer, Effect, Engine, Event, Handed, Now, OperatorAct, PROTOCOL_MIN, PROTOCOL_VERSION,
    Reject, Submit, Wait,
};
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::{Safe, SafeTx};
use quorate_protocol::state::LogState;
use quorate_protocol::wire::{BallotState, BoardEntry, BoardOp, ChainKind};
use quorate_protocol::{Address, Choice, NodeId, TxId};
use quorate_testkit::Cluster;

use super::World;
use super::happening::Invariant;
use super::log::Turn;

use crate::liars::LiarKind;
use crate::plan::guards::{Check, Reply};
use crate::plan::{self, Act, Disk, Noise, Plan, Shape};
pub(super) use watch::Hand;
pub use watch::{Fate, Seen};

/// Longer than any test: a fault of this length lasts until it is ended.
const FOR_GOOD_MS: u64 = 1 << 40;

/// How long [`ByHand::until`] waits, in the world's time.
const PATIENCE_MS: u64 = 600_000;

/// A world that a test controls. Members are identified by their index.
pub struct ByHand {
    /// The members and their keys.
    pub cluster: Arc<Cluster>,
    /// The protocol versions that a test's hellos name.
    pub tap_speaks: (u32, u32),
    world: World,
}

impl Deref for ByHand {
    type Target = World;

    fn deref(&self) -> &World {
        &self.world
    }
}

fn quiet_plan(cluster: &Cluster) -> Plan {
    let rules = cluster.rules();
    Plan {
        pbft: None,
        seed: 0,
        chain: match rules.chain().kind() {
            ChainKind::Ethereum => plan::ChainKind::Safe,
            ChainKind::Bitcoin => plan::ChainKind::Bitcoin,
            ChainKind::Cosmos => plan::ChainKind::Cosmos,
            ChainKind::Solana => plan::ChainKind::Solana,
            _ => plan::ChainKind::Ledger,
        },
        shape: Shape {
            nodes: cluster.n(),
            threshold: cluster.t(),
            dissent: rules.dissent(),
            silence: rules.silence(),
            vote_timeout_ms: rules.vote_timeout_ms(),
            settle_window_ms: rules.settle_window_ms(),
            clock_skew_ms: rules.clock_skew_ms(),
            confirmations: rules.chain().confirmations,
            submitters: cluster.n(),
        },
        liars: BTreeMap::new(),
        noise: Noise::QUIET,
        steps: Vec::new(),
        calm_ms: FOR_GOOD_MS,
        once_more: false,
        is_latest: false,
    }
}

/// Processes, streams and faults.
impl ByHand {
    /// No node started, and these invariants watch.
    pub fn watched_by(cluster: Cluster, watched: Vec<Box<dyn Invariant>>) -> Self {
        Self::with_store(cluster, watched, None)
    }

    /// The same, with PBFT replicas in the place of the store if `pbft` is given.
    pub fn with_store(
        cluster: Cluster,
        watched: Vec<Box<dyn Invariant>>,
        pbft: Option<plan::Pbft>,
    ) -> Self {
        let plan = Arc::new(Plan {
            pbft,
            ..quiet_plan(&cluster)
        });
        let cluster = Arc::new(cluster);
        let mut world = World::new(plan, cluster.clone(), watched, None);
        world.hand = Some(Box::new(Hand::new(cluster.n())));
        (0..cluster.n()).for_each(|member| world.install(member, false));
        Self {
            cluster,
            tap_speaks: (PROTOCOL_MIN, PROTOCOL_VERSION),
            world,
        }
    }

    /// The test speaks for this member, and may lie.
    pub fn lies(&mut self, i: usize) {
        Arc::make_mut(&mut self.world.plan)
            .liars
            .insert(i, LiarKind::Silent);
    }

    fn hand(&mut self) -> &mut Hand {
        self.world.hand.as_mut().expect("it was made with one")
    }

    /// From its next start on a node says that it is reached there.
    pub fn advertise(&mut self, i: usize, address: Address) {
        self.world.places[i].advertises = Some(address);
    }

    /// From its next start on a node speaks these protocol versions.
    pub fn speak(&mut self, i: usize, versions: (u32, u32)) {
        self.world.places[i].speaks = Some(versions);
    }

    /// From now on, only the test answers a check of this node.
    pub fn answer_by_hand(&mut self, i: usize, check: Check) {
        self.world
            .faults
            .set_reply(i, check, Reply::Never, FOR_GOOD_MS);
    }

    /// The journal of a node that is down.
    pub fn journal_mut(&mut self, i: usize) -> &mut super::place::Journal {
        &mut self.world.places[i].journal
    }

    /// A process starts, without streams.
    pub fn start(&mut self, i: usize) {
        self.hand().down.remove(&i);
        self.hand().seen.reaches[i].clear();
        self.world.start(i);
    }

    /// A process is gone until it is started; its disk stays.
    pub fn kill(&mut self, i: usize) {
        self.world.kill(i, Disk::Kept);
    }

    /// The same, and this is left of its disk.
    pub fn crash(&mut self, i: usize, disk: Disk) {
        self.world.kill(i, disk);
    }

    /// Killed, started and connected to all.
    pub fn restart(&mut self, i: usize) {
        self.kill(i);
        self.start(i);
        (0..self.cluster.n()).for_each(|j| self.connect(i, j));
    }

    /// Two nodes keep a stream until one of them is killed.
    pub fn connect(&mut self, i: usize, j: usize) {
        let (a, b) = (i.min(j), i.max(j));
        if self.runs(a) && self.runs(b) {
            self.hand().links.insert((a, b));
            self.world.dial(a, b);
        }
    }

    /// So do all that run.
    pub fn connect_all(&mut self) {
        for i in 0..self.cluster.n() {
            (i + 1..self.cluster.n()).for_each(|j| self.connect(i, j));
        }
    }

    /// What a plan's step does, now.
    pub fn act(&mut self, act: Act) {
        self.world.foresee(&act);
        self.world.act(&act);
    }

    /// Makes the store unavailable, or available again.
    pub fn store_away(&mut self, away: bool) {
        let for_ms = if away { FOR_GOOD_MS } else { 0 };
        self.act(Act::StoreAway { node: None, for_ms });
    }

    /// Makes the chain unavailable, or available again.
    pub fn chain_away(&mut self, away: bool) {
        let for_ms = if away { FOR_GOOD_MS } else { 0 };
        self.act(Act::ChainAway { node: None, for_ms });
    }

    /// The random delays and losses. There are none at first.
    pub fn noise(&mut self) -> &mut Noise {
        &mut Arc::make_mut(&mut self.world.plan).noise
    }

    /// From now on this says what becomes of each effect, given whose it is.
    pub fn meddle(&mut self, fate: impl FnMut(usize, &Effect) -> Fate + 'static) {
        self.hand().meddler = Box::new(fate);
    }

    /// An engine is given an event, at once.
    pub fn feed(&mut self, i: usize, event: Event) {
        self.world.feed(i, event);
    }
}

/// Clients, operators, and other hands on store and chain.
impl ByHand {
    /// A client asks a node to vote. Gives the number of its request.
    pub fn submit(&mut self, i: usize, tx_id: &TxId, choice: impl Into<Choice>, wait: Wait) -> u64 {
        let submit = Submit {
            client: String::new(),
            tx_id: Some(tx_id.clone()),
            handed: Handed::Choice(choice.into()),
            wait,
        };
        self.hand_in(i, submit)
    }

    /// The same with any request.
    pub fn hand_in(&mut self, i: usize, submit: Submit) -> u64 {
        self.world
            .request(i, |request| Event::Submit { request, submit })
    }

    /// Gives a node a policy, which it keeps across restarts.
    pub fn set_policy(&mut self, i: usize, policy: quorate_engine::policy::Policy) {
        self.world.set_policy(i, policy);
    }

    /// An operator asks a node.
    pub fn operate(&mut self, i: usize, act: OperatorAct) -> u64 {
        self.world
            .request(i, |request| Event::Operate { request, act })
    }

    /// Writes the statements that justify an operation to the log, as member `by` would.
    pub fn write(&mut self, by: usize, op: &BoardOp) {
        self.world.log_say(by, op, self.wall(), 0);
    }

    /// A next segment, whatever it is.
    pub fn append(&mut self, segment: Vec<u8>) {
        let turn = Turn::Write {
            ticket: None,
            number: self.segments().len() as u64 + 1,
            segment,
        };
        self.world.log_turn(0, 0, turn);
    }

    /// Rolls the store back, so that it keeps only its first segments.
    pub fn put_back_store(&mut self, segments: usize) {
        self.world.log_roll_back(self.segments().len() - segments);
    }

    /// t owners of the Safe use its next nonce outside Quorate.
    pub fn owners_send(&mut self, tx: impl FnOnce(&Safe) -> SafeTx) {
        let tx = tx(self.cluster.rules().safe().expect("rules with a Safe"));
        self.world.safe_send(tx);
    }
}

/// Time, and what there is to see.
impl ByHand {
    /// Runs for so many milliseconds.
    pub fn run(&mut self, ms: u64) {
        let end = self.world.now + ms;
        while self.step(end) {}
        self.world.now = end;
        self.world.advance_chain();
    }

    /// Runs until the condition holds, for ten minutes of the world's time at most.
    pub fn until(&mut self, mut holds: impl FnMut(&Self) -> bool) {
        let end = self.world.now + PATIENCE_MS;
        while !holds(self) {
            assert!(
                self.step(end),
                "the condition was not met in time: {}",
                self.story()
            );
        }
    }

    fn step(&mut self, end: u64) -> bool {
        if let Some(failure) = &self.world.failure {
            panic!("{failure:?}{}", self.story());
        }
        let Some(due) = self.world.next_due(end) else {
            return false;
        };
        self.world.advance_chain();
        self.world.happen(due);
        true
    }

    /// What the log says, for a failed test.
    pub fn story(&self) -> String {
        let line = |entry: &BoardEntry| format!("\n{} {:?}", entry.revision, entry.events);
        self.entries().iter().map(line).collect()
    }

    /// The true time: milliseconds since the Unix epoch.
    pub fn wall(&self) -> u64 {
        self.true_wall()
    }

    /// A node's clocks.
    pub fn now(&self, i: usize) -> Now {
        self.now_of(&self.places[i])
    }

    /// Whether a node's process is there.
    pub fn runs(&self, i: usize) -> bool {
        self.places[i].engine.is_some()
    }

    /// The engine of a node that runs.
    pub fn engine(&self, i: usize) -> &Engine {
        self.places[i].engine().expect("the node runs")
    }

    /// What a node has told its operator.
    pub fn alerts(&self, i: usize) -> &[Alert] {
        self.places[i].alerts()
    }

    /// Whether a node lets no stream of a member in.
    pub fn refuses(&self, i: usize, member: &NodeId) -> bool {
        self.places[i].unwelcome.contains(member)
    }

    /// What engines have answered, signed and handed over.
    pub fn seen(&self) -> &Seen {
        &self.world.hand.as_ref().expect("it was made with one").seen
    }

    /// Takes what [`Self::seen`] returns about calls, so that a long run does not keep it all.
    pub fn take_answers(&mut self) -> BTreeMap<u64, Result<Answer, Reject>> {
        let seen = &mut self.hand().seen;
        seen.signed.clear();
        seen.delivered.clear();
        std::mem::take(&mut seen.answers)
    }

    /// The answer to a request, which must have come.
    pub fn answer(&self, request: u64) -> &Result<Answer, Reject> {
        self.seen().answers.get(&request).expect("an answer")
    }

    /// What the store's log means.
    pub fn log(&self) -> &LogState {
        self.world.store.views[0].state()
    }

    /// Its entries.
    pub fn entries(&self) -> &[BoardEntry] {
        self.world.store.views[0].log()
    }

    /// The segments that the store has now.
    pub fn segments(&self) -> &[Vec<u8>] {
        let view = &self.world.store.views[0];
        &view.segments[..view.kept]
    }

    /// The state of a ballot there.
    pub fn state(&self, tx_id: &TxId) -> Option<BallotState> {
        self.log().ballot(tx_id).map(|ballot| ballot.state)
    }
}
