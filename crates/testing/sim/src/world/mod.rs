//! The simulated world of one schedule: machines with real engines, a store, a model of the chain,
//! clients, liars, and a queue of timed events. Simulated time advances only here.
//!
//! `process` starts and kills nodes, `effects` carries out the engines' effects, `faults` injects
//! faults, and `net` carries frames. `clients`, `people`, `staff` and `liars` drive the actors.
//! `checks` and `guards` take the place of the parts of a node that report to its gate.
//! `place`, `store` and `chain` model the machines and services, and all requests to the
//! store go through `log`. `look` gives read-only access, and `hand` lets a test control the world
//! without a plan. In some plans, `pbft` takes the place of the store.

mod blocks;
mod branches;
mod capacity;
pub mod chain;
mod checks;
mod clients;
mod clocks;
mod effects;
mod epochs;
mod faults;
pub(crate) mod guards;
pub mod hand;
pub mod happening;
mod liars;
mod log;
mod look;
pub(crate) mod multisig;
mod net;
mod operators;
pub mod panics;
mod paying;
mod pbft;
mod people;
mod place;
mod process;
mod progress;
mod queue;
pub mod safe;
pub(crate) mod staff;
pub mod store;
pub mod story;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use fastrand::Rng;
use quorate_engine::{Effect, Engine, Event};
use quorate_testkit::Cluster;

use crate::liars::Beside;
use crate::plan::{Act, ChainKind, Disk, Plan, TimedAct};
use crate::world::happening::{Happening, Invariant, Sort};
use crate::world::panics::PANIC;
use crate::world::story::Story;
use branches::Focus;
use chain::Chain;
use faults::Faults;
use hand::{Fate, Hand};
use net::Net;
use queue::{Due, Queue};
use safe::SafeChain;
use store::Store;

pub use clients::Client;
pub use place::{Journal, Machine};

/// The time to notice that a concluded transaction was undone. Nodes check every 15 s, and need as
/// long again to agree.
pub(crate) const NOTICED_MS: u64 = 40_000;

/// How often a world that is calm is asked whether it rests.
const REST_MS: u64 = 250;

/// More pending events than this mean that messages are multiplying without end.
const MOST_DUE: usize = 1_000_000;

/// The violation of an invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The invariant's name.
    pub invariant: &'static str,
    /// What it says.
    pub detail: String,
    /// Milliseconds from the start.
    pub at_ms: u64,
}

/// The result of a schedule.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// What broke, if anything did.
    pub failure: Option<Failure>,
    /// Ballots that the store's log saw, finished or not.
    pub ballots: u64,
    /// Events that engines were given.
    pub events: u64,
    /// Milliseconds that passed in the world.
    pub took_ms: u64,
    /// A digest of all that happened: equal plans have equal ones.
    pub fingerprint: u64,
    /// The situations around fees, cancellations and stops that it has reached.
    pub reached: BTreeSet<&'static str>,
    /// The bytes that each member's peers have sent to it.
    pub received: BTreeMap<usize, u64>,
}

/// The complete state of one simulation run.
pub struct World {
    plan: Arc<Plan>,
    cluster: Arc<Cluster>,
    epochs: epochs::Epochs,
    focus: Focus,
    has_unheld_change: bool,
    people: people::People,
    staff: staff::Staff,
    now: u64,
    pub(super) places: Vec<Machine>,
    pub(super) store: Store,
    pub(super) chain: Chain,
    /// In the ledger's place, where trustees own the paying account.
    pub(super) safe: Option<SafeChain>,
    multisig: Option<multisig::Multisig>,
    net: Net,
    links: capacity::Links,
    operators: operators::Operators,
    reached: BTreeSet<&'static str>,
    faults: Faults,
    pub(super) clients: Vec<Client>,
    /// Nonces of submissions that were given up.
    cancellations: Vec<u64>,
    requests: u64,
    request_of: BTreeMap<u64, usize>,
    queue: Queue,
    pub(super) rng: Rng,
    invariants: Vec<Box<dyn Invariant>>,
    /// Which of them watch each sort of happening, in their order.
    watching: Vec<Vec<usize>>,
    failure: Option<Failure>,
    events: u64,
    fingerprint: u64,
    calm: bool,
    /// When the chain last took something back.
    pub(crate) undone_ms: Option<u64>,
    /// Members that lost data from their disks. Whatever they signed that never reached the log is
    /// gone. If the store has lost data too, nothing may remain of what they signed.
    forgetful: BTreeSet<usize>,
    /// Who was able to decide the last ballot when it was asked for.
    once_more: Option<Vec<usize>>,
    pub(super) story: Option<Story>,
    /// Where a test drives it.
    hand: Option<Box<Hand>>,
}

impl World {
    /// The world of a plan, watched by these invariants.
    pub fn new(
        plan: Arc<Plan>,
        cluster: Arc<Cluster>,
        invariants: Vec<Box<dyn Invariant>>,
        story: Option<Story>,
    ) -> Self {
        let watch = |sort: &Sort| {
            let watches = |index: &usize| invariants[*index].watches().contains(sort);
            (0..invariants.len()).filter(watches).collect()
        };
        let watching = Sort::ALL.iter().map(watch).collect();
        let target = cluster.rules().chain();
        let chain = Chain::new(target.first_nonce, target.confirmations);
        Self {
            now: 0,
            places: Vec::new(),
            store: Store::new(cluster.clone()),
            chain,
            safe: SafeChain::new(cluster.rules(), plan.seed),
            multisig: multisig::Multisig::new(cluster.rules(), plan.seed),
            net: Net::default(),
            links: capacity::Links::default(),
            operators: operators::Operators::default(),
            reached: BTreeSet::new(),
            faults: Faults::new(cluster.n()),
            clients: Vec::new(),
            cancellations: Vec::new(),
            requests: 0,
            request_of: BTreeMap::new(),
            queue: Queue::default(),
            hand: None,
            rng: Rng::with_seed(plan.seed),
            invariants,
            watching,
            failure: None,
            forgetful: BTreeSet::new(),
            events: 0,
            fingerprint: plan.seed,
            calm: false,
            undone_ms: None,
            once_more: None,
            story,
            epochs: epochs::Epochs::default(),
            focus: Focus::Latest,
            has_unheld_change: false,
            people: people::People::default(),
            staff: staff::Staff::of(&plan),
            plan,
            cluster,
        }
    }

    /// Creates the machines, starts their processes, and schedules the plan's steps.
    fn settle_in(&mut self) {
        for member in 0..self.cluster.n() {
            self.install(member, false);
        }
        // The twins' second machines come after all first machines.
        let twins = self.plan.liars.iter();
        let twins = twins.filter(|(_, kind)| kind.beside() == Beside::Twins);
        let twins: Vec<usize> = twins.map(|(member, _)| *member).collect();
        for member in twins {
            self.install(member, true);
        }
        let plan = self.plan.clone();
        for (index, step) in plan.steps.iter().enumerate() {
            self.schedule(step.at_ms, Due::Step(index));
            self.foresee(&step.act);
        }
        for place in 0..self.places.len() {
            let member = self.places[place].member;
            let is_later =
                |step: &TimedAct| matches!(step.act, Act::Twin { node, .. } if node == member);
            if place < self.cluster.n() || !plan.steps.iter().any(is_later) {
                self.start(place);
            }
        }
        for a in 0..self.places.len() {
            for b in a + 1..self.places.len() {
                self.schedule(1, Due::Dial(a, b));
            }
        }
        self.next_block();
        self.staff_round();
        self.schedule(plan.calm_ms, Due::Calm);
    }

    /// Runs to the end. A panic is reported as a failure, and the trace ends at the panic.
    pub fn run(mut self) -> (Outcome, Option<Story>) {
        let aloud = self.story.is_some();
        if let Err(said) = panics::caught(aloud, || self.live()) {
            self.fail(PANIC, said);
        }
        let state = self.store.views[0].state();
        let outcome = Outcome {
            ballots: state.ballots().count() as u64,
            events: self.events,
            took_ms: self.now,
            fingerprint: self.fingerprint,
            failure: self.failure,
            reached: self.reached,
            received: self.links.received,
        };
        (outcome, self.story)
    }

    fn live(&mut self) {
        self.settle_in();
        self.check_committee();
        let shape = &self.plan.shape;
        // The longest that anything lasts by itself, and as much again: a vote's
        // lifetime, quarantine, lease patience, the pauses between retries.
        let lifetime = shape.vote_timeout_ms + 4 * shape.clock_skew_ms;
        let allowed_ms = 4 * lifetime + 300_000;
        let mut end = self.plan.calm_ms + allowed_ms;
        // On Solana, a liar can delay each handover, and the changes of rules wait for each other.
        let delays_handovers = self.plan.chain == ChainKind::Solana && !self.plan.liars.is_empty();
        let mut epoch = self.rules().epoch();
        while self.failure.is_none() {
            if delays_handovers && self.rules().epoch() > epoch {
                epoch = self.rules().epoch();
                end = end.max(self.now + allowed_ms);
            }
            let Some(due) = self.next_due(end) else { break };
            if let (true, Due::Rest) = (self.calm, &due) {
                self.mend_chain();
                let was_asked = self.once_more.is_some();
                if self.rests() && !self.vote_once_more() {
                    break;
                }
                // The last ballot gets as much time, however long the earlier ones have taken.
                if !was_asked && self.once_more.is_some() {
                    end = self.now + allowed_ms;
                }
                self.schedule(REST_MS, Due::Rest);
                continue;
            }
            self.happen(due);
            if self.queue.len() > MOST_DUE {
                self.fail(
                    "bounded",
                    format!("a message storm: {MOST_DUE} events are pending"),
                );
            }
        }
        if self.failure.is_none() {
            self.stop_removed_nodes();
            self.end();
        }
    }

    /// Time goes on to what is due next, unless that is after `end`.
    fn next_due(&mut self, end: u64) -> Option<Due> {
        let (at, number, due) = self.queue.take(end)?;
        self.now = self.now.max(at);
        self.fingerprint = mix(self.fingerprint ^ number, at);
        Some(due)
    }

    fn end(&mut self) {
        let mut invariants = std::mem::take(&mut self.invariants);
        for invariant in &mut invariants {
            if let Err(detail) = invariant.ends(self) {
                self.fail(invariant.name(), detail);
            }
            self.reached.extend(invariant.reached());
        }
        self.invariants = invariants;
    }

    /// The process that must run for this to happen.
    fn needs(due: &Due) -> Option<usize> {
        match due {
            Due::Event(place, ..)
            | Due::Tick(place, _)
            | Due::Feed(place, _)
            | Due::Checks(place, _)
            | Due::Pbft(place, ..) => Some(*place),
            _ => None,
        }
    }

    fn happen(&mut self, due: Due) {
        let paused = Self::needs(&due).and_then(|place| self.places[place].paused.as_mut());
        if let Some(waiting) = paused {
            waiting.push(due);
            return;
        }
        match due {
            Due::Rules => self.pursue_rules(),
            Due::StaffRound => self.staff_round(),
            Due::StaffCalls => self.make_waiting_calls(),
            Due::Checks(place, life) => {
                if self.places[place].life == life {
                    self.run_checks(place);
                }
            }
            Due::Claims(place, due) => self.claims_due(place, &due),
            Due::GiveUp(place, tx) => self.give_up_when_taken(place, tx),
            Due::GiveUpForGood(place, tx) => self.give_up_for_good(place, tx),
            Due::People => self.pursue_intentions(),
            Due::Epoch if self.is_handover_unread() => self.schedule(REST_MS, Due::Epoch),
            Due::Epoch => self.begin_epoch(),
            Due::Pbft(place, life, input) => {
                if self.places[place].life == life {
                    self.pbft_input(place, *input);
                }
            }
            Due::Resume(place) => self.resume(place),
            Due::Event(place, life, event) => {
                if self.places[place].life == life {
                    self.feed(place, event);
                }
            }
            Due::Tick(place, at) => {
                if self.places[place].tick_at == Some(at) {
                    self.places[place].tick_at = None;
                    self.feed(place, Event::Tick);
                }
            }
            Due::Feed(place, life) => self.log_feed(place, life),
            Due::Store { place, life, turn } => self.log_turn(place, life, *turn),
            Due::Step(index) => {
                let plan = self.plan.clone();
                self.act(&plan.steps[index].act);
            }
            Due::Client(index, at) => self.client_due(index, at),
            Due::Dial(a, b) => self.dial(a, b),
            Due::Hangup(stream) => self.hang_up(stream),
            Due::Drain(place) => self.drain(place),
            Due::Start(place) => self.start(place),
            Due::Wake(place, at) => self.wake_liar(place, at),
            Due::Mail(mail) => self.deliver_to_liar(*mail),
            Due::ClockRight(place) => {
                self.places[place].clock_jump_ms = 0;
                self.retick(place);
            }
            Due::Reconcile(place) => self.reconcile(place),
            Due::Calm => self.calm_down(),
            Due::Block => self.next_block(),
            Due::Rest => {}
        }
    }

    fn schedule(&mut self, in_ms: u64, due: Due) {
        self.queue.put(self.now + in_ms, due);
    }

    fn post(&mut self, in_ms: u64, place: usize, event: Event) {
        let life = self.places[place].life;
        self.schedule(in_ms, Due::Event(place, life, event));
    }

    /// A number from a span, both ends included.
    fn span(&mut self, (least, most): (u64, u64)) -> u64 {
        if least >= most {
            return least;
        }
        self.rng.u64(least..=most)
    }

    /// True so often in a thousand.
    fn chance(&mut self, share: u32) -> bool {
        share > 0 && !self.calm && self.rng.u32(0..1000) < share
    }

    /// By how much all that a machine hears and says takes longer. What a late liar
    /// says is late once more: see `Machine::lag_ms`.
    fn lag(&self, place: usize) -> u64 {
        self.faults.slow(self.places[place].member, self.now)
    }

    pub(super) fn judge(&mut self, what: &Happening<'_>) {
        let focus = self.follow_rules(what);
        if let Happening::Entry { entry, .. } = what {
            self.follow_requests(entry);
        }
        let sort = what.sort() as usize;
        if self.watching[sort].is_empty() && self.story.is_none() {
            return;
        }
        let mut invariants = std::mem::take(&mut self.invariants);
        self.focus = focus;
        for turn in 0..self.watching[sort].len() {
            let invariant = &mut invariants[self.watching[sort][turn]];
            if let Err(detail) = invariant.sees(self, what) {
                self.fail(invariant.name(), detail);
            }
        }
        self.invariants = invariants;
        if let Some(mut story) = self.story.take() {
            story.tell(self, what);
            self.story = Some(story);
        }
        self.focus = Focus::Latest;
    }

    fn fail(&mut self, invariant: &'static str, detail: String) {
        if self.failure.is_none() {
            let at_ms = self.now;
            self.failure = Some(Failure {
                invariant,
                detail,
                at_ms,
            });
        }
    }

    fn feed(&mut self, index: usize, event: Event) {
        let Some(mut engine) = self.places[index].engine.take() else {
            return;
        };
        self.events += 1;
        self.judge(&Happening::Event {
            place: index,
            event: &event,
        });
        let now = self.now_of(&self.places[index]);
        let is_gathered = !matches!(event, Event::Tick) && self.chance(self.plan.noise.gathered);
        // The invariant `drained` counts what this event alone sends. The end of its turn would add
        // the ordinary statements that earlier events have caused.
        let is_gathered = is_gathered || matches!(event, Event::Drained { .. });
        let effects = match is_gathered {
            true => engine.handle_more(now, event),
            false => engine.handle(now, event),
        };
        if is_gathered {
            // The turn ends with the next event, or with this one at the latest.
            self.post(GATHERING_MS, index, Event::Tick);
        }
        self.places[index].engine = Some(engine);
        self.fingerprint = mix(self.fingerprint, effects.len() as u64);
        for effect in effects {
            if self.places[index].idles && self.safe.is_none() && paying::delivers(&effect) {
                continue;
            }
            if !self.survives(index) {
                return;
            }
            let fate = self.hand.as_mut().map(|hand| hand.fate(index, &effect));
            if fate == Some(Fate::Dies) {
                return self.kill(index, Disk::Kept);
            }
            if !matches!(effect, Effect::Persist(_)) {
                self.sync(index);
            }
            self.judge(&Happening::Effect {
                place: index,
                effect: &effect,
            });
            if self.failure.is_some() {
                return;
            }
            match fate {
                Some(fate) => self.meet(index, effect, fate),
                None => self.carry_out(index, effect, 0),
            }
            // A node that leaves its branch exits, and carries out no further effect.
            if self.places[index].engine.is_none() {
                return;
            }
        }
        // A process that is doomed dies before the disk has caught up.
        if self.places[index].doom.is_none_or(|doom| doom.effects > 0) {
            self.sync(index);
        }
        self.check_soon(index);
        self.retick(index);
    }

    fn sync(&mut self, place: usize) {
        if let Err(detail) = self.places[place].sync() {
            self.fail("stage", detail);
        }
    }

    fn retick(&mut self, index: usize) {
        let place = &mut self.places[index];
        let Some(at) = place.engine.as_deref().and_then(Engine::next_wake) else {
            return;
        };
        let at = at.max(self.now);
        if place.tick_at.is_none_or(|due| due > at) {
            place.tick_at = Some(at);
            self.queue.put(at, Due::Tick(index, at));
        }
    }
}

/// How long a driver's turn may stay open for further events.
const GATHERING_MS: u64 = 2;

/// Stirs a number into a digest.
fn mix(digest: u64, number: u64) -> u64 {
    let stirred = (digest ^ number).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    stirred ^ (stirred >> 29)
}
