//! The state of one PBFT member. The submodules implement normal operation, view changes, catching
//! up, persistence and status reports.

mod catch_up;
mod disk;
mod normal;
mod sources;
mod status;
mod view_change;

use std::collections::{BTreeMap, BTreeSet};

use prost::Message as _;
use prost::bytes::Bytes;
use quorate_protocol::Domain;
use quorate_protocol::segment::{Head, batch_digest, open_batch, pack};
use quorate_protocol::statement::{BatchBody, bytes_to_sign};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{
    LogBatch, LogMessage, PbftMessage, PbftPhase, PbftProgress, PbftViewChange, PbftVotes,
    SignedStatement,
};

use crate::archive::PAGE;
use crate::committee::{Committee, Point};
use crate::parts::{MAX_PAYLOAD, Parts, Waiting};
use crate::{Config, Digest, Message, Notice, Output, Record, To};
use sources::LEAST_BYTES_PER_MS;

/// Segments that may be accepted and not delivered.
const OPEN: u64 = 8;

/// Votes are kept for this many numbers after the head.
const WINDOW: u64 = 32;

/// How often progress is told, and what is unanswered is sent again.
const BEAT_MS: u64 = 500;

/// A larger batch is not resent while it is being ordered. Between distant or busy members, N²
/// copies of it would otherwise delay it further.
const SMALL_BATCH: usize = 16 * 1_024;

/// How long a batch may still be on its way over a slow link.
fn transfer_ms(batch: &Bytes) -> u64 {
    batch.len() as u64 / LEAST_BYTES_PER_MS
}

/// A member, as this one knows it.
#[derive(Default)]
struct Peer {
    heard_ms: Option<u64>,
    progress: PbftProgress,
    /// Its last progress was so far behind that it could not keep a new batch until it needs it.
    is_far_behind: bool,
    /// Not before then is its progress answered again.
    answer_ms: u64,
    /// It has answered this start's challenge.
    welcomed: bool,
    /// Its latest VIEW-CHANGE.
    change: Option<PbftViewChange>,
    /// Its last vote of each phase, and whether that is on the disk.
    last: BTreeMap<PbftPhase, (PbftVotes, bool)>,
    /// In which view it was last seen to lie.
    lied_in: Option<u64>,
    banned: bool,
}

/// One member of a PBFT instance. Pass it the incoming messages and batches, then call
/// [`Replica::step`].
pub struct Replica {
    committee: Committee,
    own: usize,
    /// See [`crate::Role::Learner`].
    is_learner: bool,
    now_ms: u64,
    promises: disk::Promises,
    /// Whether the promises have changed since they were written to disk.
    promised: bool,
    /// The messages that this member signed and that no certificate covers yet, with their times.
    said: Vec<(Point, u64, Message)>,
    /// The last delivered segment.
    head: Head,
    /// The highest certificate of COMMITs.
    committed: Option<PbftVotes>,
    parts: Parts,
    /// Each member's first vote, by number, view and phase.
    votes: BTreeMap<(u64, u64, PbftPhase), normal::Slot>,
    /// All members, including this one.
    peers: Vec<Peer>,
    timers: view_change::Timers,
    catch_up: catch_up::CatchUp,
    /// The batch with which a replica with an outdated disk learns the current view.
    probe: Option<Digest>,
    /// See [`PbftProgress::registration`]. It is signed once in each process.
    registration: Option<PbftVotes>,
    beat_ms: u64,
    out: Output,
}

impl Replica {
    /// A replica without a past; [`Replica::replay`] gives it one. Its clock begins at 0.
    pub fn new(config: Config) -> Self {
        let mut peers: Vec<_> = config.rules.members().map(|_| Peer::default()).collect();
        peers[config.own].welcomed = true;
        Self {
            own: config.own,
            is_learner: false,
            now_ms: 0,
            promises: disk::Promises::new(config.base),
            promised: false,
            said: Vec::new(),
            head: config.base,
            committed: None,
            parts: Parts::default(),
            votes: BTreeMap::new(),
            peers,
            timers: view_change::Timers::default(),
            catch_up: catch_up::CatchUp::default(),
            probe: None,
            registration: None,
            beat_ms: 0,
            out: Output::default(),
            committee: Committee::new(config),
        }
    }

    /// Submits a batch that this member has signed. The replica keeps it until [`Notice::Ordered`]
    /// names the returned digest. Returns `None` if the batch is too large, is already known, or
    /// exceeds the quota.
    pub fn submit(&mut self, now_ms: u64, bytes: Bytes) -> Option<Digest> {
        let digest = batch_digest(&bytes);
        self.parts
            .may_wait(&digest, bytes.len(), self.own)
            .then(|| {
                self.spread(&bytes);
                self.parts.wait(Waiting {
                    resend_ms: now_ms + transfer_ms(&bytes),
                    digest,
                    bytes,
                    from: self.own,
                    since_ms: now_ms,
                });
                digest
            })
    }

    /// Sends a new batch to the members that can use it. The others fetch it when they get there.
    fn spread(&mut self, batch: &Bytes) {
        let near = self
            .others()
            .filter(|member| !self.peers[*member].is_far_behind);
        self.out
            .at_once
            .push((To::Members(near.collect()), Message::Batch(batch.clone())));
    }

    /// Takes another member's message. What is wrong, late or far ahead is dropped.
    pub fn receive(&mut self, now_ms: u64, from: usize, message: Message) {
        let Some(peer) = self.peers.get_mut(from).filter(|_| from != self.own) else {
            return;
        };
        (self.now_ms, peer.heard_ms) = (now_ms, Some(now_ms));
        self.handle(from, message);
    }

    fn handle(&mut self, from: usize, message: Message) {
        match message {
            Message::Batch(bytes) => self.on_batch(from, bytes),
            Message::Votes(votes) if votes.signatures.len() == 1 => self.on_vote(from, votes),
            Message::Votes(votes) => self.on_certificate(votes),
            Message::PrePrepare(proposal) => self.on_pre_prepare(from, proposal),
            Message::ViewChange(change) => self.on_view_change(from, change),
            Message::NewView(new_view) => self.on_new_view(from, new_view),
            Message::Progress(progress) => self.on_progress(from, progress),
            Message::Welcome(welcome) => self.on_welcome(from, welcome),
            Message::Fetch(fetch) => self.on_fetch(from, &fetch),
            Message::Headers(headers) => self.on_headers(from, headers),
        }
    }

    /// A stream to a member has come up: it need not wait for the next beat.
    pub fn connected(&mut self, member: usize) {
        self.peers[member].answer_ms = 0;
        // What was sent on the previous stream may be lost.
        for batch in &mut self.parts.waiting {
            batch.resend_ms = 0;
        }
        self.tell_progress(member);
    }

    /// Sets the banned members. A banned member cannot lead a view. Its votes still count, because
    /// removing a vote from a certificate could lose a committed segment.
    pub fn set_banned(&mut self, banned: &BTreeSet<usize>) {
        for (member, peer) in self.peers.iter_mut().enumerate() {
            peer.banned = banned.contains(&member) && banned.len() < self.committee.quorum;
        }
    }

    /// Does all that follows from what has come and from the time.
    pub fn step(&mut self, now_ms: u64) -> Output {
        self.now_ms = now_ms;
        self.mind_old_disk();
        while self.certify()
            || self.deliver()
            || self.accept()
            || self.change_view()
            || self.propose()
        {}
        self.fetch();
        if now_ms >= self.beat_ms {
            self.beat();
        }
        if std::mem::take(&mut self.promised) {
            self.out.records.push(self.promises.record());
        }
        std::mem::take(&mut self.out)
    }

    /// When to step at the latest.
    pub fn wake_ms(&self) -> u64 {
        let others = self
            .timers
            .next_ms()
            .into_iter()
            .chain(self.catch_up.next_ms);
        others.fold(self.beat_ms, u64::min).max(self.now_ms + 1)
    }

    fn on_batch(&mut self, from: usize, bytes: Bytes) {
        let digest = batch_digest(&bytes);
        self.note_push(from, &digest, bytes.len() as u64);
        let config = &self.committee.config;
        if bytes.len() <= MAX_PAYLOAD && self.is_wanted(&digest) {
            self.count_fetched(from, &digest, bytes.len());
            self.parts.add_batch(digest, bytes, false);
        } else if self.parts.may_wait(&digest, bytes.len(), from)
            && open_batch(&bytes, &config.rules, &*config.verifier).is_ok()
        {
            self.parts.wait(Waiting {
                resend_ms: 0,
                digest,
                bytes,
                from,
                since_ms: self.now_ms,
            });
        }
    }

    /// Puts a message of its own into the log.
    fn log(&mut self, said: Said) -> Option<Digest> {
        if self.is_learner {
            return None;
        }
        let (messages, _) = pack(vec![LogMessage { said: Some(said) }]);
        self.submit(self.now_ms, self.seal(self.now_ms, messages))
    }

    /// The batch of these `LogMessages`, signed.
    pub fn seal(&self, now_ms: u64, messages: Vec<u8>) -> Bytes {
        let config = &self.committee.config;
        let body = BatchBody {
            time_ms: config.started_ms + now_ms,
            messages_digest: *blake3::hash(&messages).as_bytes(),
            submits: false,
        };
        let statement = bytes_to_sign(
            &config.rules,
            &self.committee.members[self.own].node_id,
            &body,
        );
        let signature = (config.signer)(Domain::Batch, &statement);
        let taker = Some(SignedStatement {
            statement,
            signature,
            approval: Vec::new(),
        });
        LogBatch { messages, taker }.encode_to_vec().into()
    }

    /// Signs a vote and broadcasts the message that `wrap` builds from it. This member handles it
    /// at once. The others get it once it is durable, and it is resent until it has had its effect.
    fn say(&mut self, vote: PbftVotes, wrap: impl FnOnce(PbftVotes) -> Message) {
        let point = Point::of(&vote);
        self.promises.sign(&vote);
        self.promised = true;
        self.out.notices.push(Notice::Voted(vote.phase()));
        let message = wrap(self.committee.sign(vote));
        self.out.records.push(Record::Said(PbftMessage {
            kind: Some(message.clone()),
        }));
        self.out.messages.push((To::All, message.clone()));
        self.said.push((point, self.now_ms, message.clone()));
        self.handle(self.own, message);
    }

    fn send(&mut self, member: usize, message: Message) {
        self.out.at_once.push((To::Member(member), message));
    }

    fn beat(&mut self) {
        self.beat_ms = self.now_ms + BEAT_MS;
        self.write_what_was_heard();
        for member in self.others() {
            self.tell_progress(member);
        }
        let is_old = |since_ms: u64| since_ms + BEAT_MS / 2 <= self.now_ms;
        let again = self
            .said
            .iter()
            .filter(|(_, since_ms, _)| is_old(*since_ms));
        let mut again: Vec<_> = again.map(|(.., message)| message.clone()).collect();
        // A faulty member may have sent its PREPARE to only a few members.
        if !again.is_empty() && !self.promises.changing && self.lock() > self.committed() {
            again.extend(self.promises.lock.clone().map(Message::Votes));
        }
        again.extend(self.batch_to_resend().map(Message::Batch));
        self.out
            .messages
            .extend(again.into_iter().map(|message| (To::All, message)));
    }

    /// The oldest batch is resent, so that the primary is not replaced over a batch that it never saw.
    fn batch_to_resend(&mut self) -> Option<Bytes> {
        let oldest = self.parts.waiting.first()?;
        let old_ms = oldest.since_ms.max(self.timers.moved_ms) + BEAT_MS / 2;
        if self.now_ms < old_ms.max(oldest.resend_ms) || !self.is_current() {
            return None;
        }
        // A member that is behind may hold a batch that the others have delivered already.
        if oldest.bytes.len() > SMALL_BATCH && (self.lag() > 0 || self.is_under_way(&oldest.digest))
        {
            return None;
        }
        let oldest = self.parts.waiting.first_mut()?;
        oldest.resend_ms = self.now_ms + transfer_ms(&oldest.bytes);
        Some(oldest.bytes.clone())
    }

    /// Whether the primary of a working view has proposed a batch.
    fn is_under_way(&self, batch: &Digest) -> bool {
        let proposed = self.proposed(self.promises.view, self.head.number + 1);
        let header = proposed.and_then(|head| self.parts.headers.get(&head));
        !self.promises.changing && header.is_some_and(|header| header.batches.contains(batch))
    }

    fn tell_progress(&mut self, member: usize) {
        let progress = PbftProgress {
            view: self.promises.view,
            number: self.head.number,
            committed_view: self.committed().view,
            challenge: match self.peers[member].welcomed {
                true => Bytes::new(),
                false => Bytes::copy_from_slice(&self.committee.config.challenge),
            },
            registration: self.registration().filter(|_| !self.peers[member].welcomed),
        };
        self.out
            .messages
            .push((To::Member(member), Message::Progress(progress)));
    }

    fn on_progress(&mut self, from: usize, mut progress: PbftProgress) {
        let challenge = std::mem::take(&mut progress.challenge);
        let registration = progress.registration.take();
        let committed = self.committed();
        let is_behind =
            progress.number < committed.head.number || progress.committed_view < committed.view;
        self.peers[from].is_far_behind = self.head.number.saturating_sub(progress.number) > PAGE;
        self.peers[from].progress = progress;
        if self.now_ms < self.peers[from].answer_ms || !is_behind && challenge.is_empty() {
            return;
        }
        self.peers[from].answer_ms = self.now_ms + BEAT_MS / 2;
        if let Some(commits) = self.committed.clone().filter(|_| is_behind) {
            self.out
                .messages
                .push((To::Member(from), Message::Votes(commits)));
        }
        if !challenge.is_empty() && !self.is_learner {
            registration.iter().for_each(|it| self.register(from, it));
            self.welcome(from, &challenge);
        }
    }

    fn others(&self) -> impl Iterator<Item = usize> + use<> {
        let own = self.own;
        (0..self.peers.len()).filter(move |member| *member != own)
    }

    fn reaches(&self, member: usize) -> bool {
        member == self.own
            || self.peers[member]
                .heard_ms
                .is_some_and(|at| self.now_ms < at + 3 * BEAT_MS)
    }

    fn reached(&self) -> usize {
        (0..self.peers.len())
            .filter(|member| self.reaches(*member))
            .count()
    }

    fn primary(&self) -> usize {
        self.committee.primary(self.promises.view)
    }

    fn lock(&self) -> Point {
        self.committee.point(self.promises.lock.as_ref())
    }

    fn committed(&self) -> Point {
        self.committee.point(self.committed.as_ref())
    }

    fn lag(&self) -> u64 {
        self.committed()
            .head
            .number
            .saturating_sub(self.head.number)
    }
}
