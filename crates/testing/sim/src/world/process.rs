//! Starts, crashes and resumes the simulated node processes.

use std::collections::BTreeSet;
use std::sync::Arc;

use quorate_engine::{
    Config, Engine, Event, JournalContents, PROTOCOL_MIN, PROTOCOL_VERSION, Setup, Trust,
};
use quorate_protocol::state::{LogState, WITH_ENDINGS};
use quorate_testkit::FakeVerifier;

use super::guards::Claims;
use super::{Due, Hand, Journal, Machine, World};
use crate::liars::Beside;
use crate::plan::{Act, Disk};
use crate::world::happening::Happening;

impl World {
    pub(super) fn install(&mut self, member: usize, second: bool) {
        let kind = self.plan.liars.get(&member).copied();
        let beside = kind.map_or(Beside::Engine, |kind| kind.beside());
        let most = i64::try_from(self.plan.noise.clock_off_ms).unwrap_or(0);
        let clock_off_ms = match most {
            0 => 0,
            most => self.rng.i64(-most..=most),
        };
        self.places.push(Machine {
            member,
            keys: self.cluster.clone(),
            node_id: self.cluster.node_id(member),
            engine: None,
            runs_engine: beside != Beside::Nothing,
            liar: kind.filter(|_| !second).map(|kind| kind.make()),
            life: 0,
            journal: Journal::default(),
            pbft: super::pbft::Host::set_up(self.plan.pbft),
            loaded_policy: Default::default(),
            refuses: false,
            claims: Claims::of(&self.plan, member),
            checks: Default::default(),
            unsynced: Vec::new(),
            backup: Journal::default(),
            doom: None,
            clock_off_ms,
            clock_jump_ms: 0,
            tick_at: None,
            feed_due: false,
            paused: None,
            wake_at: None,
            view: 0,
            alerts: Vec::new(),
            lag_ms: match beside {
                Beside::LateEngine(lag_ms) => lag_ms,
                _ => 0,
            },
            idles: beside == Beside::Idler,
            advertises: None,
            speaks: None,
            unwelcome: Default::default(),
        });
    }

    pub(super) fn start(&mut self, index: usize) {
        let place = &mut self.places[index];
        let is_down = |hand: &Hand| hand.down.contains(&index);
        if place.engine.is_some() || self.hand.as_deref().is_some_and(is_down) {
            return;
        }
        if !place.runs_engine {
            self.start_liar(index);
            return;
        }
        place.life += 1;
        place.unsynced.clear();
        self.staff.clocks.remove(&index);
        let engine = Engine::new(self.setup_of(index));
        self.places[index].engine = Some(Box::new(engine));
        self.judge(&Happening::Started { place: index });
        let segments = self.places[index].journal.segments.clone();
        let entries = Vec::new();
        self.feed(index, Event::Kept { entries, segments });
        self.feed(index, Event::Start);
        self.pbft_follow(index);
        if self.places[index].liar.is_some() {
            self.start_liar(index);
        }
        for other in 0..self.places.len() {
            if other != index {
                let (a, b) = (index.min(other), index.max(other));
                self.schedule(2, Due::Dial(a, b));
            }
        }
    }

    fn setup_of(&self, index: usize) -> Setup {
        let place = &self.places[index];
        let usual = match self.is_old(index) {
            true => (PROTOCOL_MIN, PROTOCOL_MIN),
            false if self.awaits_upgrade(place.member) => (PROTOCOL_MIN, WITH_ENDINGS - 1),
            false => (PROTOCOL_MIN, PROTOCOL_VERSION),
        };
        let (least, greatest) = place.speaks.unwrap_or(usual);
        let rules = place.keys.rules();
        let journal = &place.journal;
        Setup {
            config: Config {
                node_id: place.node_id.clone(),
                rules: rules.clone(),
                signs_votes: true,
                submits: place.member < self.plan.shape.submitters,
                account_name: None,
                advertises: place.advertises.clone(),
                speaks: least..=greatest,
            },
            verifier: Arc::new(FakeVerifier),
            state: LogState::new(rules.first().clone()),
            journal: JournalContents {
                durable: journal.durable,
                approvals: journal.approvals.clone(),
                addresses: journal.addresses.values().cloned().collect(),
                policy: journal.policy.clone(),
            },
            vetoes: journal.stops.0.clone(),
            loaded_policy: place.loaded_policy.clone(),
            trust: Trust::default(),
            passkeys: BTreeSet::new(),
            claims: place.claims.clone().map(|claims| claims as _),
        }
    }

    /// In a quarter of all schedules, one node runs the oldest version until it restarts. So these
    /// schedules begin with single observations, and many switch to reports under way.
    pub(super) fn is_old(&self, index: usize) -> bool {
        index == 0
            && self.places[index].life == 1
            && self.plan.seed % 4 == 3
            && !self.plan.is_latest
    }

    /// Whether the plan upgrades a member's node later.
    fn awaits_upgrade(&self, member: usize) -> bool {
        let mut later = self.plan.steps.iter().filter(|step| step.at_ms > self.now);
        !self.plan.is_latest && later.any(|step| step.act == Act::Upgrade { node: member })
    }

    /// The second machine of a twin starts.
    pub(super) fn start_twin(&mut self, member: usize, copied: bool) {
        let seconds = self.cluster.n()..self.places.len();
        let second = seconds
            .into_iter()
            .find(|i| self.places[*i].member == member);
        let Some(second) = second.filter(|second| self.places[*second].engine.is_none()) else {
            return;
        };
        if copied {
            self.places[second].journal = self.places[member].journal.clone();
            self.places[second].pbft = self.places[member].pbft.copied();
        }
        self.start(second);
    }

    /// A process that stood still goes on: all that waited happens now.
    pub(super) fn resume(&mut self, index: usize) {
        for due in self.places[index].paused.take().unwrap_or_default() {
            self.happen(due);
        }
    }

    /// Counts one effect towards a scheduled crash. Returns false if the process dies before it.
    pub(super) fn survives(&mut self, index: usize) -> bool {
        match &mut self.places[index].doom {
            Some(doom) if doom.effects > 0 => doom.effects -= 1,
            Some(doom) => {
                let (disk, down_ms) = (doom.disk, doom.down_ms);
                self.die(index, disk, down_ms);
                return false;
            }
            None => {}
        }
        true
    }

    pub(super) fn die(&mut self, index: usize, disk: Disk, down_ms: u64) {
        if self.places[index].engine.is_none() {
            return;
        }
        let disk = self.bound_loss(index, disk);
        if matches!(disk, Disk::Lost | Disk::Restored) {
            self.forgetful.insert(self.places[index].member);
        }
        self.judge(&Happening::Died { place: index, disk });
        if let Err(detail) = self.places[index].lose(disk) {
            self.fail("stage", detail);
        }
        if let Some(safe) = &mut self.safe {
            safe.die(index, disk);
        }
        if let Some(multisig) = &mut self.multisig {
            multisig.die(index);
        }
        self.lose_streams(index);
        self.schedule(down_ms.max(1), Due::Start(index));
    }
}
