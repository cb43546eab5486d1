//! Runs a real PBFT replica beside each engine, in plans that have no other store.
//!
//! This module starts, steps and stops the replicas, as a node's PBFT host does. `calls` answers
//! the engine's appends and reads, `links` carries the messages, and `bounds` handles faults
//! that PBFT cannot tolerate. The world's store only mirrors the first delivery of each segment,
//! for the invariants and the liars. No engine reads from it.

mod bounds;
mod calls;
mod links;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_pbft::{Config, Digest, MemoryDisk, Message, Past, Replica, Role};
use quorate_protocol::Rules;
use quorate_protocol::segment::Head;
use quorate_protocol::statement::KeyRole;
use quorate_protocol::wire::board_op::Op;
use quorate_testkit::{FakeVerifier, fake_signature};

use super::happening::Happening;
use super::{Due, World};
use crate::plan::{Disk, Pbft};
pub(super) use calls::Call;

/// How soon a replica that waits for its disk or its key tries again.
const STALLED_MS: u64 = 100;

/// What reaches a machine's PBFT host.
#[derive(Debug)]
pub(super) enum Input {
    /// The step that was scheduled for this time is due.
    Step(u64),
    /// A call of the engine.
    Call(Call),
    /// A message of this member, for the instance with this base.
    Message(usize, Head, Message),
    /// A TLS record of this member's unfinished message.
    Record(usize),
}

/// One machine's part in PBFT. Only `disks` and `past` survive a crash.
#[derive(Default)]
pub(super) struct Host {
    /// The files of each instance, by its base.
    disks: BTreeMap<Head, MemoryDisk>,
    past: Past,
    /// The last handover that the engine has read.
    base: Option<Head>,
    instance: Option<Box<Instance>>,
    /// Another process has started with this member's keys.
    retired: bool,
    /// When the engine last got segments.
    fed_ms: u64,
    /// When the last message to each machine arrives.
    arrivals: BTreeMap<usize, u64>,
}

struct Instance {
    replica: Replica,
    rules: Arc<Rules>,
    base: Head,
    /// The plan's index of each member of the committee.
    members: Vec<usize>,
    /// The last segment that the node knew of when the replica started.
    held: u64,
    started_ms: u64,
    step_at: Option<u64>,
    /// The calls that wait for a quorum, with their deadlines.
    early: Vec<(u64, Call)>,
    /// The appends whose batches wait to be ordered.
    submitted: BTreeMap<Digest, Call>,
}

impl Host {
    /// A machine before its first start.
    pub(super) fn set_up(pbft: Option<Pbft>) -> Self {
        let mut host = Self::default();
        host.past.was_recorded = pbft.is_some_and(|it| !it.is_manual);
        host.past.complete_from = host.past.was_recorded.then_some(0);
        host
    }

    /// The process has died. A backup leaves the PBFT files out, so a restore loses them too.
    pub(super) fn lose(&mut self, disk: Disk) {
        let Self { disks, past, .. } = std::mem::take(self);
        self.past.was_recorded = past.was_recorded;
        if matches!(disk, Disk::Kept | Disk::Unsynced) {
            (self.disks, self.past) = (disks, past);
        }
    }

    /// A machine with a plain copy of these files.
    pub(super) fn copied(&self) -> Self {
        Self {
            disks: self.disks.clone(),
            past: self.past,
            ..Self::default()
        }
    }

    /// The segments of the running instance from this number on, up to the last certificate.
    fn read(&self, from: u64) -> Vec<Vec<u8>> {
        let Some(disk) = self
            .instance
            .as_ref()
            .and_then(|it| self.disks.get(&it.base))
        else {
            return Vec::new();
        };
        let numbers = from..=disk.proven().unwrap_or(0);
        numbers.map_while(|number| disk.segment(number)).collect()
    }
}

impl World {
    pub(super) fn has_pbft(&self) -> bool {
        self.plan.pbft.is_some()
    }

    /// The segment after which the latest instance orders the log.
    fn latest_base(&self) -> Head {
        self.store.views[0].state().custody().base
    }

    fn committee(&self, rules: &Rules) -> Vec<usize> {
        let members = rules.members();
        members
            .filter_map(|it| self.cluster.index(&it.node_id))
            .collect()
    }

    pub(super) fn pbft_post(&mut self, in_ms: u64, place: usize, input: Input) {
        let life = self.places[place].life;
        self.schedule(in_ms, Due::Pbft(place, life, Box::new(input)));
    }

    pub(super) fn pbft_input(&mut self, place: usize, input: Input) {
        match input {
            Input::Step(at) => drop(self.step_replica(place, at)),
            Input::Record(from) => self.take_record(place, from),
            Input::Call(call) => self.take_call(place, call),
            Input::Message(from, base, message) => self.take_message(place, from, base, message),
        }
    }

    /// Moves to the instance that the engine's log names, and tells the replica of bans.
    pub(super) fn pbft_follow(&mut self, place: usize) -> Option<()> {
        let view_timeout_ms = self.plan.pbft?.view_timeout_ms;
        let machine = &mut self.places[place];
        let engine = machine.engine.as_ref()?;
        let base = engine.state().custody().base;
        if machine.pbft.base.is_none() {
            machine.pbft.past.generation = machine.journal.durable.generation;
        }
        if engine.is_in_service() {
            machine.pbft.past.booted(engine.position());
        }
        if !machine.pbft.retired && machine.pbft.base.replace(base) != Some(base) {
            self.leave_instance(place);
            self.enter_instance(place, base, view_timeout_ms);
            self.places[place].pbft.fed_ms = self.now;
            self.news(place);
        }
        let machine = &mut self.places[place];
        let state = machine.engine.as_ref()?.state();
        let members = state.rules().members().enumerate();
        let banned = members.filter(|(_, it)| state.is_banned(&it.node_id));
        let banned: BTreeSet<_> = banned.map(|(index, _)| index).collect();
        machine.pbft.instance.as_mut()?.replica.set_banned(&banned);
        Some(())
    }

    pub(super) fn pbft_retire(&mut self, place: usize) {
        self.leave_instance(place);
        let host = &mut self.places[place].pbft;
        (host.retired, host.base) = (true, None);
    }

    fn enter_instance(&mut self, place: usize, base: Head, view_timeout_ms: u64) -> Option<()> {
        let machine = &self.places[place];
        let engine = machine.engine()?;
        let rules = engine.state().rules().clone();
        let latest = machine.keys.rules();
        let in_log = engine
            .state()
            .member(&machine.node_id)
            .map_or(0, |it| it.generation);
        let may_have_voted = machine.pbft.past.may_have_voted(base.number, in_log);
        let role = Role::of(
            engine.is_member(),
            engine.position(),
            &rules,
            latest,
            may_have_voted,
        )
        .filter(|it| *it != Role::Learner || machine.pbft.disks.contains_key(&base))?;
        let members = self.committee(&rules);
        let key = machine.keys.key(machine.member, KeyRole::Node).clone();
        let mut replica = Replica::new(Config {
            rules: rules.clone(),
            base,
            own: members.iter().position(|it| *it == machine.member)?,
            signer: Arc::new(move |domain, statement| fake_signature(&key, domain, statement)),
            verifier: Arc::new(FakeVerifier),
            view_timeout_ms,
            challenge: std::array::from_fn(|_| self.rng.u8(..)),
            started_ms: self.wall(place),
        });
        let host = &mut self.places[place].pbft;
        replica.replay(host.disks.entry(base).or_default().records().to_vec());
        replica.assume(role);
        host.instance = Some(Box::new(Instance {
            replica,
            rules,
            base,
            members,
            held: role.known_end(),
            started_ms: self.now,
            step_at: None,
            early: Vec::new(),
            submitted: BTreeMap::new(),
        }));
        self.step_soon(place);
        Some(())
    }

    fn leave_instance(&mut self, place: usize) {
        if let Some(instance) = self.places[place].pbft.instance.take() {
            let early = instance.early.into_iter().map(|(_, call)| call);
            for call in early.chain(instance.submitted.into_values()) {
                self.refuse_call(place, &call);
            }
        }
    }

    /// Inputs collect while the disk is busy, and one step handles them all.
    fn step_soon(&mut self, place: usize) {
        let wait = self.span(self.plan.noise.store_ms);
        self.step_in(place, wait);
    }

    fn step_in(&mut self, place: usize, in_ms: u64) {
        let at = self.now + in_ms;
        if let Some(instance) = &mut self.places[place].pbft.instance
            && instance.step_at.is_none_or(|due| due > at)
        {
            instance.step_at = Some(at);
            self.pbft_post(in_ms, place, Input::Step(at));
        }
    }

    /// Steps a replica and carries out its output. The process may die before any write or send.
    fn step_replica(&mut self, place: usize, at: u64) -> Option<()> {
        let member = self.places[place].member;
        let instance = self.places[place].pbft.instance.as_mut()?;
        instance.step_at.take_if(|due| *due == at)?;
        if self.faults.store_away(member, self.now) || self.faults.keys_away(member, self.now) {
            self.step_in(place, STALLED_MS);
            return None;
        }
        let (base, now_ms) = (instance.base, self.now - instance.started_ms);
        let output = instance.replica.step(now_ms);
        let (rules, wake_ms) = (instance.rules.clone(), instance.replica.wake_ms());
        self.step_in(place, wake_ms - now_ms);
        self.send_messages(place, output.at_once)?;
        if !output.records.is_empty() {
            self.survives(place).then_some(())?;
            let host = &mut self.places[place].pbft;
            let (disk, instance) = (host.disks.get_mut(&base)?, host.instance.as_ref()?);
            let before = disk.proven();
            disk.write(&output.records, &instance.replica);
            if disk.proven() != before {
                self.mirror(place, base);
                self.news(place);
            }
        }
        self.judge(&Happening::Stepped {
            place,
            rules: &rules,
            records: &output.records,
            notices: &output.notices,
        });
        self.send_messages(place, output.messages)?;
        self.answer_calls(place, &output.notices)
    }

    /// Copies new segments to the world's store. What an instance orders after its handover is not
    /// part of the log.
    fn mirror(&mut self, place: usize, base: Head) {
        let view = &self.store.views[0];
        let (from, entries) = (view.stored() + 1, view.log.len());
        for (number, segment) in (from..).zip(self.places[place].pbft.read(from)) {
            let follows = Head::before(&segment) == Some(self.store.views[0].state().head());
            if self.latest_base() == base && follows {
                self.log_append(0, number, segment);
                self.check_committee();
            }
        }
        let news = self.store.views[0].log[entries..].iter();
        let given_up = news.filter_map(|entry| match entry.op.as_ref()?.op.as_ref()? {
            Op::GiveUp(op) if !self.has_owners() => quorate_protocol::TxId::new(&op.tx_id).ok(),
            _ => None,
        });
        for tx_id in given_up.collect::<Vec<_>>() {
            self.cancel_if_given_up(&tx_id);
        }
    }

    /// Operators export new rules from a node, so they cannot act before a node has read them.
    pub(super) fn is_handover_unread(&self) -> bool {
        let base = Some(self.latest_base());
        self.has_pbft() && self.places.iter().all(|it| it.pbft.base != base)
    }

    /// Whether an operator has yet to install the keys of the latest epoch.
    pub(super) fn awaits_keys(&self) -> bool {
        let has_keys = |it: usize| {
            self.rules()
                .keeps(self.places[it].keys.rules(), self.node_id(it))
        };
        self.has_pbft() && !self.honest().all(has_keys)
    }

    /// Finds an honest member that is not in service with a current replica of the latest instance.
    pub fn pbft_straggler(&self) -> Option<usize> {
        self.plan.pbft?;
        self.honest().find(|member| {
            let machine = &self.places[*member];
            let both = machine.engine().zip(machine.pbft.instance.as_ref());
            !both.is_some_and(|(engine, it)| {
                engine.is_in_service() && it.base == self.latest_base() && it.replica.is_current()
            })
        })
    }
}
