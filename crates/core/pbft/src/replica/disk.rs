//! Persists a replica's promises, and handles a disk that is older than the votes that the replica
//! has sent.
//!
//! After a start, a replica votes only once a quorum has shown it its own last votes. If its disk
//! lacks one of them, the replica becomes *quiet*. It follows the log without voting, and submits a
//! fresh probe batch. The view that commits the probe is the last view in which it can have cast
//! the lost votes.
//!
//! A replica's first votes may reach only a few members. It therefore sends a *registration*, which
//! names its disk, and each member stores that before it answers. Any later quorum includes one of
//! those members, and shows a replica with a new disk the name of the old one.

use std::collections::BTreeMap;

use prost::Message as _;
use prost::bytes::Bytes;
use quorate_protocol::segment::Head;
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{PbftMessage, PbftPhase, PbftPromises, PbftVotes, PbftWelcome};

use super::Replica;
use super::catch_up::delivery;
use crate::committee::{Point, digest, voter};
use crate::parts::Header;
use crate::{Digest, Message, Record, Role, To};

/// The replica is quiet and does not know yet until which view.
const UNKNOWN: u64 = u64::MAX;

/// The registration of a replica that no longer needs the name of its disk, because it has become
/// quiet or has left a view. It sorts after every name, and before every real VIEW-CHANGE.
const NAMELESS: Point = Point {
    view: 0,
    head: Head {
        number: 1,
        digest: [0; 32],
    },
};

/// See [`PbftPromises`].
pub(super) struct Promises {
    pub(super) view: u64,
    pub(super) changing: bool,
    pub(super) accepted: Head,
    pub(super) lock: Option<PbftVotes>,
    signed: BTreeMap<PbftPhase, Point>,
    pub(super) quiet_until: u64,
}

impl Promises {
    pub(super) fn new(base: Head) -> Self {
        Self {
            view: 0,
            changing: false,
            accepted: base,
            lock: None,
            signed: BTreeMap::new(),
            quiet_until: 0,
        }
    }

    /// Records a vote of this member. Returns whether it is later than all earlier votes of its
    /// phase.
    pub(super) fn sign(&mut self, vote: &PbftVotes) -> bool {
        let is_later = self
            .signed
            .get(&vote.phase())
            .is_none_or(|last| *last < Point::of(vote));
        if is_later {
            self.signed.insert(vote.phase(), Point::of(vote));
        }
        is_later
    }

    /// Whether this vote of the member is the registration of another disk.
    fn names_another_disk(&self, vote: &PbftVotes) -> bool {
        let own = self.signed.get(&PbftPhase::ViewChange);
        vote.phase() == PbftPhase::ViewChange
            && own.is_some_and(|own| *own < NAMELESS && *own != Point::of(vote))
    }

    pub(super) fn record(&self) -> Record {
        Record::Promises(PbftPromises {
            view: self.view,
            changing: self.changing,
            accepted_number: self.accepted.number,
            accepted: Bytes::copy_from_slice(&self.accepted.digest),
            lock: self.lock.clone(),
            signed: self
                .signed
                .iter()
                .map(|(phase, point)| point.unsigned(*phase))
                .collect(),
            quiet_until: self.quiet_until,
        })
    }

    fn read(stored: PbftPromises) -> Self {
        Self {
            view: stored.view,
            changing: stored.changing,
            accepted: Head {
                number: stored.accepted_number,
                digest: digest(&stored.accepted),
            },
            lock: stored.lock,
            signed: stored
                .signed
                .iter()
                .map(|it| (it.phase(), Point::of(it)))
                .collect(),
            quiet_until: stored.quiet_until,
        }
    }
}

fn vote_in(message: &Message) -> Option<&PbftVotes> {
    match message {
        Message::Votes(vote) => Some(vote),
        Message::PrePrepare(it) => it.vote.as_ref(),
        Message::ViewChange(it) => it.vote.as_ref(),
        Message::NewView(it) => it.vote.as_ref(),
        _ => None,
    }
}

fn answer(challenge: &[u8], yours: &[PbftVotes]) -> Digest {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&digest(challenge));
    for vote in yours {
        hasher.update(&vote.encode_length_delimited_to_vec());
    }
    *hasher.finalize().as_bytes()
}

impl Replica {
    /// Restores the replica from its records, starting at the beginning or at an
    /// [`Replica::image`].
    pub fn replay(&mut self, records: impl IntoIterator<Item = Record>) {
        for record in records {
            match record {
                Record::Batch(part) => {
                    self.parts
                        .add_batch(digest(&part.digest), part.content, true)
                }
                Record::Header(part) => Header::read(&part.content)
                    .into_iter()
                    .for_each(|it| self.parts.add_header(it, true)),
                Record::Promises(stored) => {
                    self.promises = Promises::read(stored);
                    self.forget_what_is_over();
                }
                Record::Said(said) => self.said.extend(
                    said.kind
                        .and_then(|it| Some((Point::of(vote_in(&it)?), 0, it))),
                ),
                Record::Heard(vote) => {
                    if let Some(peer) = voter(&vote).and_then(|member| self.peers.get_mut(member)) {
                        peer.last.insert(vote.phase(), (vote, true));
                    }
                }
                Record::Goal(commits) => self.catch_up.goal = Some(commits),
                Record::Delivered(it) => {
                    self.head = Head {
                        number: it.number,
                        digest: digest(&it.digest),
                    };
                    let batches: Vec<_> = it.batches.iter().map(|it| digest(it)).collect();
                    self.parts.delivered(it.number, &batches);
                }
            }
        }
        let lock = self
            .promises
            .lock
            .clone()
            .filter(|it| it.phase() == PbftPhase::Commit);
        self.committed = lock.or_else(|| self.catch_up.goal.clone());
        self.forget_what_is_over();
        for (.., message) in self.said.clone() {
            self.handle(self.own, message);
        }
    }

    /// A compact set of records that replaces all earlier ones, except for the delivered segments.
    pub fn image(&self) -> Vec<Record> {
        let mut records = vec![
            delivery(self.head, &self.parts.recent),
            self.promises.record(),
        ];
        records.extend(self.catch_up.goal.clone().map(Record::Goal));
        records.extend(self.parts.written());
        let said = self.said.iter().map(|(.., it)| PbftMessage {
            kind: Some(it.clone()),
        });
        let heard = self.peers.iter().flat_map(|peer| peer.last.values());
        records.extend(
            said.map(Record::Said)
                .chain(heard.map(|(it, _)| Record::Heard(it.clone()))),
        );
        records
    }

    /// Gives the replica its role. Call this after [`Replica::replay`] and before the first step.
    pub fn assume(&mut self, role: Role) {
        self.is_learner = role == Role::Learner;
        let may_have_voted = matches!(role, Role::Voter { may_have_voted, .. } if may_have_voted);
        let is_lost = may_have_voted && self.promises.signed.is_empty();
        if is_lost || role.known_end() > self.head.number {
            self.distrust_disk();
        }
    }

    /// Marks the disk as outdated or lost, which makes the replica quiet.
    pub fn distrust_disk(&mut self) {
        (self.promises.quiet_until, self.promised) = (UNKNOWN, true);
        self.promises
            .sign(&NAMELESS.unsigned(PbftPhase::ViewChange));
    }

    /// This replica's signed registration. The first challenge becomes the name of the disk.
    pub(super) fn registration(&mut self) -> Option<PbftVotes> {
        if self.registration.is_none() && !self.is_learner {
            let (phase, digest) = (PbftPhase::ViewChange, self.committee.config.challenge);
            let head = Head { number: 0, digest };
            let own = self
                .promises
                .signed
                .entry(phase)
                .or_insert(Point { view: 0, head });
            self.registration = Some(self.committee.sign(NAMELESS.min(*own).unsigned(phase)));
            self.promised = true;
        }
        self.registration.clone()
    }

    /// Stores a member's first registration. It is durable before the welcome is sent.
    pub(super) fn register(&mut self, member: usize, vote: &PbftVotes) {
        if !self.peers[member].last.contains_key(&PbftPhase::ViewChange)
            && self.committee.is_vote(vote, PbftPhase::ViewChange, member)
        {
            self.note(member, vote);
        }
        self.write_what_was_heard();
    }

    pub(super) fn is_welcome(&self) -> bool {
        !self.is_learner && self.welcomed() >= self.committee.quorum
    }

    pub(super) fn welcomed(&self) -> usize {
        self.peers.iter().filter(|peer| peer.welcomed).count()
    }

    pub(super) fn may_vote(&self) -> bool {
        self.promises.quiet_until == 0 && self.is_welcome()
    }

    pub(super) fn mind_old_disk(&mut self) {
        match self.promises.quiet_until {
            0 => {}
            UNKNOWN if self.probe.is_none() => {
                self.probe = self.log(Said::Note(self.committee.config.challenge.to_vec()))
            }
            view if !self.awaits(view) => (self.promises.quiet_until, self.promised) = (0, true),
            _ => {}
        }
    }

    pub(super) fn probe_is_back(&mut self) {
        let goal = self.committee.point(self.catch_up.goal.as_ref());
        (self.promises.quiet_until, self.promised) = (goal.view + 1, true);
    }

    /// Keeps another member's latest vote, to show it to that member after its next start.
    pub(super) fn note(&mut self, member: usize, vote: &PbftVotes) {
        let last = &mut self.peers[member].last;
        if member != self.own
            && last
                .get(&vote.phase())
                .is_none_or(|(last, _)| Point::of(last) < Point::of(vote))
        {
            last.insert(vote.phase(), (vote.clone(), false));
        }
    }

    pub(super) fn has_heard_lately(&self, member: usize, phase: PbftPhase) -> bool {
        let last = self
            .peers
            .get(member)
            .and_then(|peer| peer.last.get(&phase));
        last.is_some_and(|(_, written)| !written)
    }

    pub(super) fn write_what_was_heard(&mut self) {
        for (vote, written) in self
            .peers
            .iter_mut()
            .flat_map(|peer| peer.last.values_mut())
        {
            if !std::mem::replace(written, true) {
                self.out.records.push(Record::Heard(vote.clone()));
            }
        }
    }

    pub(super) fn welcome(&mut self, member: usize, challenge: &[u8]) {
        let yours: Vec<_> = self.peers[member]
            .last
            .values()
            .map(|(vote, _)| vote.clone())
            .collect();
        let head = Head {
            number: 0,
            digest: answer(challenge, &yours),
        };
        let vote = Some(
            self.committee
                .sign(Point { view: 0, head }.unsigned(PbftPhase::Welcome)),
        );
        self.out.messages.push((
            To::Member(member),
            Message::Welcome(PbftWelcome { vote, yours }),
        ));
        // Resend the batches that were sent before this member connected.
        let own = self.parts.waiting.iter().filter(|it| it.from == self.own);
        self.out
            .messages
            .extend(own.map(|it| (To::Member(member), Message::Batch(it.bytes.clone()))));
        if !self.peers[member].welcomed {
            self.tell_progress(member);
        }
    }

    pub(super) fn on_welcome(&mut self, from: usize, welcome: PbftWelcome) {
        let PbftWelcome {
            vote: Some(vote),
            yours,
        } = welcome
        else {
            return;
        };
        let is_ours = |it: &PbftVotes| {
            it.phase() != PbftPhase::Welcome && self.committee.is_vote(it, it.phase(), self.own)
        };
        if self.peers[from].welcomed
            || yours.len() > 3
            || *vote.digest != answer(&self.committee.config.challenge, &yours)
            || !self.committee.is_vote(&vote, PbftPhase::Welcome, from)
            || !yours.iter().all(is_ours)
        {
            return;
        }
        self.peers[from].welcomed = true;
        for vote in &yours {
            let is_foreign = self.promises.names_another_disk(vote);
            if self.promises.sign(vote) || is_foreign {
                self.distrust_disk();
            }
        }
    }
}
