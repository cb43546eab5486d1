//! Simulates machines, disks and a network. In every test it checks that honest members never
//! deliver different segments, sign conflicting votes, get convicted or exceed their memory bounds.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message as _;
use prost::bytes::Bytes;
use quorate_pbft::{
    Config, Digest, MemoryDisk, Message, Notice, Output, Record, Replica, To, serve,
};
use quorate_protocol::segment::{Head, batch_digest, header_digest};
use quorate_protocol::statement::{KeyRole, PbftVoteBody};
use quorate_protocol::wire::{
    PbftPhase, PbftPrePrepare, PbftSignature, PbftStatus, PbftVotes, SegmentHeader,
};
use quorate_testkit::{Cluster, FakeVerifier, fake_signature};

#[derive(Clone, Default)]
pub(crate) struct Disk {
    files: MemoryDisk,
    pub(crate) log: Vec<Bytes>,
    pub(crate) ordered: BTreeSet<Bytes>,
}

#[derive(Default)]
pub(crate) struct Machine {
    pub(crate) member: usize,
    pub(crate) replica: Option<Replica>,
    pub(crate) disk: Disk,
    /// The disk is a backup, and says so until the replica has written that down.
    pub(crate) marked: bool,
    /// It has lost its key, so the test fails if its replica signs anything.
    pub(crate) is_learner: bool,
    /// It loses power after so many more writes or sends, and starts again at once.
    pub(crate) fuse: Option<usize>,
    started_ms: u64,
    wake_ms: u64,
}

/// From a member to a machine.
type Flying = Box<(usize, usize, Message)>;
type Passes = Box<dyn FnMut(usize, usize, &Message) -> bool>;

pub(crate) struct World {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) rng: fastrand::Rng,
    pub(crate) now_ms: u64,
    pub(crate) timeout_ms: u64,
    pub(crate) most_delay_ms: u64,
    /// Member i's first is at i; twins come behind.
    pub(crate) machines: Vec<Machine>,
    pub(crate) liars: BTreeSet<usize>,
    pub(crate) convicted: BTreeSet<usize>,
    /// All that was signed and has left a machine.
    pub(crate) seen: Vec<Message>,
    pub(crate) log: Vec<Bytes>,
    /// What honest members have signed, by member, phase, view and number.
    pub(crate) signed: BTreeMap<(usize, PbftPhase, u64, u64), Bytes>,
    /// Whether a message gets from one machine to another.
    passes: Passes,
    flying: BTreeMap<(u64, u64), Flying>,
    count: u64,
}

pub(crate) fn vote_in(message: &Message) -> Option<&PbftVotes> {
    match message {
        Message::Votes(vote) => Some(vote),
        Message::PrePrepare(it) => it.vote.as_ref(),
        Message::ViewChange(it) => it.vote.as_ref(),
        Message::NewView(it) => it.vote.as_ref(),
        _ => None,
    }
}

pub(crate) fn head_of(votes: &PbftVotes) -> Head {
    Head {
        number: votes.number,
        digest: votes.digest[..].try_into().unwrap(),
    }
}

impl World {
    /// Members who have welcomed each other.
    pub(crate) fn new(n: usize) -> Self {
        Self::of(Arc::new(Cluster::new(n, n)), 0, 2_000)
    }

    pub(crate) fn of(cluster: Arc<Cluster>, seed: u64, timeout_ms: u64) -> Self {
        let mut world = Self {
            cluster,
            rng: fastrand::Rng::with_seed(seed),
            now_ms: 0,
            timeout_ms,
            most_delay_ms: 1,
            machines: Vec::new(),
            liars: BTreeSet::new(),
            convicted: BTreeSet::new(),
            seen: Vec::new(),
            log: Vec::new(),
            signed: BTreeMap::new(),
            passes: Box::new(|_, _, _| true),
            flying: BTreeMap::new(),
            count: 0,
        };
        (0..world.cluster.n()).for_each(|member| world.add(member));
        world.run(10);
        world
    }

    pub(crate) fn base(&self) -> Head {
        Head::first(self.cluster.rules().cluster_id())
    }

    pub(crate) fn add(&mut self, member: usize) {
        self.machines.push(Machine {
            member,
            ..Machine::default()
        });
        self.start(self.machines.len() - 1);
    }

    /// Starts a machine from its disk, whether it runs or not.
    pub(crate) fn start(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        let key = self.cluster.key(machine.member, KeyRole::Node).clone();
        let is_learner = machine.is_learner;
        let mut replica = Replica::new(Config {
            rules: self.cluster.rules().clone(),
            base: Head::first(self.cluster.rules().cluster_id()),
            own: machine.member,
            signer: Arc::new(move |domain, statement| {
                assert!(!is_learner, "a learner has signed");
                fake_signature(&key, domain, statement)
            }),
            verifier: Arc::new(FakeVerifier),
            view_timeout_ms: self.timeout_ms,
            challenge: std::array::from_fn(|_| self.rng.u8(..)),
            started_ms: self.now_ms,
        });
        replica.replay(machine.disk.files.records().to_vec());
        if is_learner {
            replica.assume(quorate_pbft::Role::Learner);
        }
        if machine.marked {
            replica.distrust_disk();
        }
        (machine.replica, machine.started_ms, machine.wake_ms) =
            (Some(replica), self.now_ms, self.now_ms);
    }

    pub(crate) fn stop(&mut self, at: usize) {
        (self.machines[at].replica, self.machines[at].wake_ms) = (None, u64::MAX);
    }

    /// From now on the test speaks for this member.
    pub(crate) fn corrupt(&mut self, member: usize) {
        self.stop(member);
        self.liars.insert(member);
    }

    pub(crate) fn let_pass(
        &mut self,
        passes: impl FnMut(usize, usize, &Message) -> bool + 'static,
    ) {
        self.passes = Box::new(passes);
    }

    pub(crate) fn heal(&mut self) {
        self.let_pass(|_, _, _| true);
    }

    pub(crate) fn replica(&self, at: usize) -> &Replica {
        self.machines[at].replica.as_ref().unwrap()
    }

    pub(crate) fn status(&self, at: usize) -> PbftStatus {
        self.replica(at).status()
    }

    /// Hands a machine a new batch.
    pub(crate) fn submit(&mut self, at: usize) -> Option<Digest> {
        self.submit_bytes(at, 8)
    }

    /// The same with messages of this length.
    pub(crate) fn submit_bytes(&mut self, at: usize, len: usize) -> Option<Digest> {
        self.count += 1;
        let machine = &mut self.machines[at];
        let replica = machine.replica.as_mut()?;
        let batch = replica.seal(0, self.count.to_le_bytes().repeat(len / 8));
        let digest = replica.submit(self.now_ms - machine.started_ms, batch);
        self.step(at);
        digest
    }

    /// Whether all honest machines that run deliver a new batch of this one in time.
    pub(crate) fn orders(&mut self, at: usize, within_ms: u64) -> bool {
        let (end, batch) = (self.now_ms + within_ms, self.submit(at).unwrap());
        while self.now_ms < end {
            self.run(10);
            let has = |it: &Machine| {
                it.replica.is_none()
                    || self.liars.contains(&it.member)
                    || it.disk.ordered.contains(&batch[..])
            };
            if self.machines.iter().all(has) {
                return true;
            }
        }
        false
    }

    pub(crate) fn run(&mut self, ms: u64) {
        let end = self.now_ms + ms;
        loop {
            let (wake_ms, at) = self
                .machines
                .iter()
                .map(|it| it.wake_ms)
                .zip(0..)
                .min()
                .unwrap();
            if let Some(next) = self
                .flying
                .first_entry()
                .filter(|it| it.key().0 <= wake_ms.min(end))
            {
                self.now_ms = next.key().0;
                let (from, to, message) = *next.remove();
                self.hand(from, to, message);
            } else if wake_ms <= end {
                self.now_ms = wake_ms;
                self.step(at);
            } else {
                return self.now_ms = end;
            }
        }
    }

    /// A member's message arrives at a machine.
    pub(crate) fn hand(&mut self, from: usize, at: usize, message: Message) {
        let machine = &mut self.machines[at];
        let Some(replica) = &mut machine.replica else {
            return;
        };
        let served = match &message {
            Message::Fetch(fetch) => serve(&mut machine.disk.files, fetch),
            _ => Vec::new(),
        };
        replica.receive(self.now_ms - machine.started_ms, from, message);
        // Like a real host it takes all that has come before it steps.
        machine.wake_ms = self.now_ms;
        served
            .into_iter()
            .for_each(|message| self.send(at, To::Member(from), message));
    }

    /// Some bytes of a member's unfinished message arrive at a machine.
    pub(crate) fn hand_bytes(&mut self, from: usize, at: usize, bytes: usize) {
        let machine = &mut self.machines[at];
        if let Some(replica) = &mut machine.replica {
            replica.arriving(self.now_ms - machine.started_ms, from, bytes as u64);
            machine.wake_ms = self.now_ms;
        }
    }

    fn step(&mut self, at: usize) {
        let machine = &mut self.machines[at];
        let replica = machine.replica.as_mut().unwrap();
        let output = replica.step(self.now_ms - machine.started_ms);
        machine.wake_ms = machine.started_ms + replica.wake_ms();
        assert!(replica.load() < 1_000, "machine {at} fills its memory");
        if self.carry_out(at, output).is_none() {
            self.start(at);
        }
    }

    /// None when the power is gone.
    fn burn(&mut self, at: usize) -> Option<()> {
        if let Some(left) = self.machines[at].fuse.take() {
            self.machines[at].fuse = Some(left.checked_sub(1)?);
        }
        Some(())
    }

    fn carry_out(&mut self, at: usize, output: Output) -> Option<()> {
        for (to, message) in output.at_once {
            self.burn(at)?;
            self.send(at, to, message);
        }
        if !output.records.is_empty() {
            self.burn(at)?;
            self.write(at, output.records);
        }
        for (to, message) in output.messages {
            self.burn(at)?;
            self.send(at, to, message);
        }
        for notice in output.notices {
            if let Notice::Equivocation(member) = notice {
                assert!(
                    self.liars.contains(&member),
                    "false evidence against {member}"
                );
                self.convicted.insert(member);
            }
        }
        Some(())
    }

    fn write(&mut self, at: usize, records: Vec<Record>) {
        let Machine {
            disk,
            marked,
            replica,
            ..
        } = &mut self.machines[at];
        *marked = false;
        disk.files.write(&records, replica.as_ref().unwrap());
        for record in &records {
            if let Record::Delivered(it) = record {
                assert_eq!(it.number as usize, disk.log.len() + 1);
                assert!(disk.files.segment(it.number).is_some());
                if self.log.len() == disk.log.len() {
                    self.log.push(it.digest.clone());
                }
                assert_eq!(
                    self.log[disk.log.len()],
                    it.digest,
                    "a fork at {}",
                    it.number
                );
                disk.log.push(it.digest.clone());
                disk.ordered.extend(it.batches.iter().cloned());
            }
        }
    }

    fn send(&mut self, at: usize, to: To, message: Message) {
        let from = self.machines[at].member;
        if let Some(vote) = vote_in(&message)
            .filter(|it| matches!(&*it.signatures, [one] if one.member as usize == from))
        {
            let before = self.signed.insert(
                (from, vote.phase(), vote.view, vote.number),
                vote.digest.clone(),
            );
            if before.as_ref() != Some(&vote.digest) {
                let may = self.liars.contains(&from) || vote.phase() == PbftPhase::ViewChange;
                assert!(before.is_none() || may, "{from} signs two: {vote:?}");
                self.seen.push(message.clone());
            }
        }
        for (other, machine) in self.machines.iter().enumerate() {
            if machine.member != from
                && to.includes(machine.member)
                && (self.passes)(at, other, &message)
            {
                self.count += 1;
                let arrives = self.now_ms + self.rng.u64(1..=self.most_delay_ms);
                self.flying.insert(
                    (arrives, self.count),
                    Box::new((from, other, message.clone())),
                );
            }
        }
    }

    /// What these members say, by their keys.
    pub(crate) fn forge(
        &self,
        by: &[usize],
        phase: PbftPhase,
        (view, lock_view): (u64, u64),
        head: Head,
    ) -> PbftVotes {
        let Head { number, digest } = head;
        let body = PbftVoteBody {
            base: self.base().digest,
            phase,
            view,
            number,
            digest,
            lock_view,
        };
        let sign = |member: &usize| PbftSignature {
            member: *member as u32,
            signature: self.cluster.say(*member, &body).signature.into(),
        };
        PbftVotes {
            phase: phase.into(),
            view,
            number,
            digest: digest.to_vec().into(),
            lock_view,
            signatures: by.iter().map(sign).collect(),
        }
    }

    /// A view's primary proposes a new segment to some machines.
    pub(crate) fn propose(&mut self, view: u64, previous: Head, to: &[usize]) -> Head {
        self.count += 1;
        let (primary, batch) = (view as usize % self.cluster.n(), self.count.to_le_bytes());
        let number = previous.number + 1;
        let batches = vec![batch_digest(&batch).to_vec()];
        let header = SegmentHeader {
            number,
            previous: previous.digest.to_vec(),
            time_ms: 0,
            batches,
        }
        .encode_to_vec();
        let head = Head {
            number,
            digest: header_digest(&header),
        };
        let vote = Some(self.forge(&[primary], PbftPhase::Prepare, (view, 0), head));
        let proposal = Message::PrePrepare(PbftPrePrepare {
            vote,
            header: header.into(),
        });
        for at in to {
            self.hand(primary, *at, proposal.clone());
            self.hand(primary, *at, Message::Batch(batch.to_vec().into()));
        }
        head
    }
}
