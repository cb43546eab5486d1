//! Queues the messages that are waiting to be written to the replicated log, and applies back
//! pressure when the queue is too old.

mod selection;

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::state::LogState;
use quorate_protocol::statement::{
    self, DecisionBody, Header, ReportBody, RequestBody, Signed, Vote, VoteBody,
};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{AttachedRequest, LogMessage, SignedStatement};
use quorate_protocol::{NodeId, TxId};

use super::flights::{BatchId, Flights};
use super::message;
use crate::api::Now;
use crate::engine::votes::evaluate::earlier;
use crate::engine::votes::outcomes::digest_of;
pub(super) use selection::Scope;

/// Back pressure starts when one of this node's own votes has waited this long. Peers' votes do not
/// count, because a faulty peer could otherwise block honest clients.
const OVERDUE_MS: u64 = 5_000;

/// The most peer votes that are held for the log. Each trustee has an equal share, so a faulty
/// trustee can fill only its own.
pub(crate) const MOST_HELD: usize = 65_536;

/// How long a report waits for those of the other members, in milliseconds.
const REPORTS_MS: u64 = 50;

/// The most reports of one peer that are held. The peer writes any further ones itself.
const MOST_REPORTS: usize = 64;

/// The same for the bytes of a peer's requests, approvals and stops.
const MOST_REQUEST_BYTES: usize = 256 << 10;

/// What the notes of a node begin with. A PBFT replica writes other notes to probe the log.
const NOTE_TAG: &[u8] = b"quorate.note.v1\0";

/// The content of a message that is a node's note.
pub(super) fn note_in(said: &Said) -> Option<&[u8]> {
    match said {
        Said::Note(note) => note.strip_prefix(NOTE_TAG),
        _ => None,
    }
}

/// The part of a batch in which a message travels. See [`selection`].
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lane {
    /// What a trustee does not send to all nodes, such as its approvals, stops and boots.
    Trustee,
    /// Proofs, reports, and votes on ballots that exist.
    Finishing,
    /// Votes on ballots that the log does not have yet.
    Opening,
}

/// Whose vote a peer has sent, and on which transaction.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct VoteKey {
    node_id: NodeId,
    tx_id: TxId,
}

/// The content of the statements that every ballot has. Each new head of the log asks for it.
enum Parsed {
    Vote(Header, VoteBody),
    Decision(Header, DecisionBody),
}

impl Parsed {
    fn of(said: &Said) -> Option<Self> {
        match said {
            Said::Vote(signed) => {
                let (header, body) = statement::parse(&signed.statement).ok()?;
                Some(Self::Vote(header, body))
            }
            Said::Decision(signed) => {
                let (header, body) = statement::parse(&signed.statement).ok()?;
                Some(Self::Decision(header, body))
            }
            _ => None,
        }
    }
}

/// How far [`Backlog::keep_wanted`] has looked.
#[derive(Default)]
struct Sifted {
    /// The number of the log's last segment.
    position: u64,
    /// The place of the last message.
    arrived: u64,
}

/// A message that the log lacks.
struct Waiting {
    message: LogMessage,
    digest: [u8; 32],
    /// It is `None` unless the message is a peer's vote.
    vote: Option<VoteKey>,
    parsed: Option<Box<Parsed>>,
    /// The bytes that it takes in a batch.
    len: usize,
    lane: Lane,
    /// Whether it must be in the same batch as the message before it.
    continues_proof: bool,
    /// Whether this is a vote that was cast after half of its ballot's time.
    is_late: bool,
    /// Whether the log was found to have another vote of this trustee.
    is_second: bool,
    /// The peer whose report, request, approval or stop this is.
    author: Option<NodeId>,
    /// The time that a vote bears.
    dated_ms: u64,
    /// When the message arrived, on the monotonic clock.
    since: u64,
    /// How long it is left to the writer, if it is this node's own business.
    left_ms: u64,
    /// The latest batch that has taken it.
    batch: Option<BatchId>,
}

impl Waiting {
    fn is_in(&self, flights: &Flights) -> bool {
        self.batch.is_some_and(|batch| flights.has(batch))
    }

    fn vote_by(&self, node_id: &NodeId) -> Option<&VoteBody> {
        match self.parsed.as_deref()? {
            Parsed::Vote(header, body) if header.node_id == *node_id => Some(body),
            _ => None,
        }
    }

    /// Whether this node writes the message without waiting for its turn.
    fn is_own_business(&self) -> bool {
        self.lane == Lane::Trustee && self.author.is_none()
    }
}

/// The times of the oldest messages that could go into a batch.
#[derive(Default)]
pub(super) struct Oldest {
    /// When the first message is due that this node writes out of turn.
    pub(super) own_mono: Option<u64>,
    /// Since when any other message waits.
    pub(super) shared_mono: Option<u64>,
}

/// Whether a vote is held for the log.
pub(crate) enum Holds {
    New,
    Already,
    /// Its trustee has filled its share.
    NoRoom,
}

fn signed_in(said: &Said) -> Option<&SignedStatement> {
    match said {
        Said::Vote(signed)
        | Said::Decision(signed)
        | Said::Abort(signed)
        | Said::Observation(signed)
        | Said::Accusation(signed)
        | Said::Act(signed)
        | Said::Boot(signed)
        | Said::Move(signed)
        | Said::Report(signed)
        | Said::Request(signed)
        | Said::Ending(signed)
        | Said::Attempt(signed)
        | Said::AttemptSignature(signed)
        | Said::Head(signed) => Some(signed),
        Said::Proposal(proposal) => proposal.act.as_ref(),
        Said::AttachedRequest(attached) => attached.request.as_ref(),
        Said::Note(_) | Said::Equivocation(_) | Said::Supports(_) => None,
    }
}

/// Whether a message is not sent to all nodes, so that its author does not wait for its turn.
pub(super) fn is_written_by_its_author(said: &Said) -> bool {
    matches!(
        said,
        Said::Boot(_)
            | Said::Proposal(_)
            | Said::Move(_)
            | Said::Request(_)
            | Said::AttachedRequest(_)
            | Said::Ending(_)
            | Said::Attempt(_)
            | Said::AttemptSignature(_)
    ) || note_in(said).is_some()
}

/// Lowers a count, and removes it at zero.
fn less<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K, by: usize) {
    if let Some(count) = counts.get_mut(key) {
        *count -= by;
        if *count == 0 {
            counts.remove(key);
        }
    }
}

/// Messages that wait for the log.
#[derive(Default)]
pub(crate) struct Backlog {
    /// Messages that the log lacks, as they came.
    waiting: BTreeMap<u64, Waiting>,
    /// Where they are, by their digests.
    places: BTreeMap<[u8; 32], u64>,
    /// How many of them are votes of whom on what.
    votes: BTreeMap<VoteKey, usize>,
    /// How many of them are peers' votes, by trustee.
    shares: BTreeMap<NodeId, usize>,
    /// How many of them are peers' reports, by member.
    reports: BTreeMap<NodeId, usize>,
    /// The bytes of peers' requests, approvals and stops, by member.
    request_bytes: BTreeMap<NodeId, usize>,
    /// The bytes of the messages that no batch has taken yet.
    unsent_bytes: usize,
    /// How many of them are late votes.
    late_votes: usize,
    /// Which of them are this node's own votes.
    own: BTreeSet<u64>,
    pub(super) arrived: u64,
    /// When a batch last took votes that open a ballot.
    pub(super) opened_mono: u64,
    sifted: Sifted,
}

impl Backlog {
    /// Keeps a message until the log has it, or needs it no more.
    pub(crate) fn put(&mut self, now: Now, said: Said) {
        if matches!(said, Said::Boot(_)) {
            // A new boot statement replaces the previous one.
            self.keep(0, |other| !matches!(other.said, Some(Said::Boot(_))));
        }
        self.add_new(now, said);
    }

    /// Keeps a note until the log has it.
    pub(crate) fn put_note(&mut self, now: Now, data: &[u8]) {
        let digest = blake3::hash(data).into();
        if !self.places.contains_key(&digest) {
            self.add(now, Said::Note([NOTE_TAG, data].concat()), digest, None);
        }
    }

    /// Keeps the parts of a proof, which count only if one batch has them all.
    pub(crate) fn put_proof(&mut self, now: Now, parts: impl Iterator<Item = Said>) {
        for (index, part) in parts.enumerate() {
            if let Some(added) = self.add_new(now, part) {
                added.continues_proof = index > 0;
            }
        }
    }

    /// Keeps a statement about a request that the writer has got too, and gives the writer some time.
    pub(super) fn put_passed_on(&mut self, now: Now, request: SignedStatement, left_ms: u64) {
        if let Some(added) = self.add_new(now, Said::Request(request)) {
            added.left_ms = left_ms;
        }
    }

    /// Holds a peer's vote if its trustee is within its share. At most two votes per trustee and
    /// transaction are held, because evidence needs no more.
    pub(crate) fn hold(&mut self, now: Now, vote: &Vote, digest: [u8; 32], share: usize) -> Holds {
        if self.places.contains_key(&digest) {
            return Holds::Already;
        }
        let key = VoteKey {
            node_id: vote.node_id.clone(),
            tx_id: vote.body.tx_id.clone(),
        };
        let alike = self.votes.get(&key).copied().unwrap_or(0);
        let of_trustee = self.shares.get(&vote.node_id).copied().unwrap_or(0);
        if alike >= 2 || of_trustee >= share {
            return Holds::NoRoom;
        }
        let said = Said::Vote(vote.signed.clone());
        self.add(now, said, digest, Some(key));
        Holds::New
    }

    /// Holds a peer's report, unless too many of that peer are waiting.
    pub(crate) fn hold_report(&mut self, now: Now, report: Signed<ReportBody>) {
        if self.reports.get(&report.node_id) < Some(&MOST_REPORTS)
            && let Some(added) = self.add_new(now, Said::Report(report.signed))
        {
            added.author = Some(report.node_id.clone());
            *self.reports.entry(report.node_id).or_default() += 1;
        }
    }

    /// Holds a peer's request, approval or stop, unless too many of that peer are waiting.
    pub(crate) fn hold_request(&mut self, now: Now, request: Signed<RequestBody>) {
        if self.request_bytes.get(&request.node_id) < Some(&MOST_REQUEST_BYTES)
            && let Some(added) = self.add_new(now, Said::Request(request.signed))
        {
            added.author = Some(request.node_id.clone());
            let len = added.len;
            *self.request_bytes.entry(request.node_id).or_default() += len;
        }
    }

    /// Adds a message unless it is waiting already.
    fn add_new(&mut self, now: Now, said: Said) -> Option<&mut Waiting> {
        let digest = digest_of(signed_in(&said)?);
        if self.places.contains_key(&digest) {
            return None;
        }
        Some(self.add(now, said, digest, None))
    }

    fn add(
        &mut self,
        now: Now,
        said: Said,
        digest: [u8; 32],
        vote: Option<VoteKey>,
    ) -> &mut Waiting {
        let alone = is_written_by_its_author(&said);
        self.arrived += 1;
        self.places.insert(digest, self.arrived);
        if let Some(vote) = &vote {
            *self.votes.entry(vote.clone()).or_default() += 1;
            *self.shares.entry(vote.node_id.clone()).or_default() += 1;
        } else if matches!(said, Said::Vote(_)) {
            self.own.insert(self.arrived);
        }
        let parsed = Parsed::of(&said);
        let len = said.encoded_len() + 4;
        self.unsent_bytes += len;
        self.waiting.entry(self.arrived).or_insert(Waiting {
            message: message(said),
            digest,
            vote,
            dated_ms: match &parsed {
                Some(Parsed::Vote(_, vote)) => vote.time_ms,
                _ => 0,
            },
            parsed: parsed.map(Box::new),
            len,
            lane: if alone {
                Lane::Trustee
            } else {
                Lane::Finishing
            },
            continues_proof: false,
            is_late: false,
            is_second: false,
            author: None,
            since: now.mono_ms,
            left_ms: 0,
            batch: None,
        })
    }

    /// Drops what would change nothing. That is asked of each once for each head of the log.
    pub(super) fn keep_wanted(&mut self, state: &LogState) {
        let position = state.head().number;
        let arrived = self.arrived;
        let before = std::mem::replace(&mut self.sifted, Sifted { position, arrived });
        let from = if before.position == position {
            before.arrived + 1
        } else {
            0
        };
        let mut newly_late = 0;
        self.retain(from, |waiting| {
            let (header, vote) = match waiting.parsed.as_deref() {
                Some(Parsed::Vote(header, vote)) => (header, vote),
                Some(Parsed::Decision(header, decision)) => {
                    return state.wants_parsed_decision(header, decision);
                }
                None => return state.wants(&waiting.message),
            };
            if !state.wants_parsed_vote(header, vote) {
                return false;
            }
            let Some(ballot) = state.ballot(&vote.tx_id) else {
                waiting.lane = Lane::Opening;
                return true;
            };
            waiting.lane = Lane::Finishing;
            let half_time_ms = ballot.opened_ms + ballot.rules.vote_timeout_ms() / 2;
            if vote.time_ms > half_time_ms && !waiting.is_late {
                waiting.is_late = true;
                newly_late += 1;
            }
            true
        });
        self.late_votes += newly_late;
    }

    pub(crate) fn keep(&mut self, from: u64, keeps: impl Fn(&LogMessage) -> bool) {
        self.retain(from, |waiting| keeps(&waiting.message));
    }

    pub(super) fn drop_votes(&mut self, node_id: &NodeId, vote: &VoteBody) {
        self.retain(0, |waiting| {
            waiting
                .vote_by(node_id)
                .is_none_or(|other| other.tx_id != vote.tx_id || other.choice != vote.choice)
        });
    }

    /// The votes of a trustee that a batch has taken.
    pub(super) fn votes_in(&self, batch: BatchId, node_id: &NodeId) -> Vec<VoteBody> {
        let all = self.waiting.values();
        let taken = all.filter(|waiting| waiting.batch == Some(batch));
        let votes = taken.filter_map(|waiting| waiting.vote_by(node_id));
        votes.cloned().collect()
    }

    fn retain(&mut self, from: u64, mut keeps: impl FnMut(&mut Waiting) -> bool) {
        let gone = self
            .waiting
            .extract_if(from.., |_, waiting| !keeps(waiting));
        for (_, gone) in gone.collect::<Vec<_>>() {
            self.forget(gone);
        }
    }

    fn forget(&mut self, gone: Waiting) {
        if let Some(place) = self.places.remove(&gone.digest) {
            self.own.remove(&place);
        }
        if gone.batch.is_none() {
            self.unsent_bytes -= gone.len;
        }
        self.late_votes -= usize::from(gone.is_late);
        match &gone.author {
            Some(author) if gone.lane == Lane::Trustee => {
                less(&mut self.request_bytes, author, gone.len)
            }
            Some(author) => less(&mut self.reports, author, 1),
            None => {}
        }
        if let Some(vote) = gone.vote {
            less(&mut self.shares, &vote.node_id, 1);
            less(&mut self.votes, &vote, 1);
        }
    }

    /// Drops the messages that are now in the log, whatever their effect was. Parts of a proof are
    /// kept, because another writer may have written only some of them.
    pub(super) fn read(&mut self, messages: &[LogMessage]) {
        if self.waiting.is_empty() {
            return;
        }
        for said in messages.iter().filter_map(|message| message.said.as_ref()) {
            let digest: Option<[u8; 32]> = match said {
                Said::Vote(signed)
                | Said::Accusation(signed)
                | Said::Boot(signed)
                | Said::Head(signed)
                | Said::Request(signed)
                | Said::Ending(signed)
                | Said::AttachedRequest(AttachedRequest {
                    request: Some(signed),
                    ..
                })
                | Said::Attempt(signed)
                | Said::AttemptSignature(signed)
                | Said::Report(signed) => Some(digest_of(signed)),
                _ => note_in(said).map(|data| blake3::hash(data).into()),
            };
            if let Some(digest) = digest
                && let Some(place) = self.places.get(&digest)
                && let Some(gone) = self.waiting.remove(place)
            {
                self.forget(gone);
            }
        }
    }

    /// The peers' votes that now contradict a vote in the log. Each is returned only once.
    pub(super) fn new_second_votes(&mut self, state: &LogState) -> Vec<SignedStatement> {
        let unchecked = self
            .waiting
            .values_mut()
            .filter(|waiting| !waiting.is_second);
        let seconds = unchecked.filter_map(|waiting| {
            let vote = waiting.vote.as_ref()?;
            state.ballot(&vote.tx_id)?.votes.get(&vote.node_id)?;
            waiting.is_second = true;
            let said = waiting.message.said.as_ref()?;
            if !state.wants(&waiting.message) {
                return None;
            }
            signed_in(said).cloned()
        });
        seconds.collect()
    }

    /// How many peers' votes wait.
    pub(crate) fn votes(&self) -> usize {
        self.shares.values().sum()
    }

    /// The votes that wait, with or without those of peers.
    pub(crate) fn held_votes(&self, of_peers: bool) -> impl Iterator<Item = &SignedStatement> {
        let waiting = self.waiting.values();
        let waiting = waiting.filter(move |waiting| of_peers || waiting.vote.is_none());
        waiting.filter_map(|waiting| match &waiting.message.said {
            Some(Said::Vote(vote)) => Some(vote),
            _ => None,
        })
    }

    /// What can go into the log now: what is dated too far ahead waits for its time.
    fn timely(&self, state: &LogState, now: Now) -> impl Iterator<Item = &Waiting> {
        let waiting = self.waiting.values();
        waiting.filter(move |waiting| !state.is_ahead(waiting.dated_ms, now.wall_ms))
    }

    /// Whether a first vote is ready to be written. Only a first vote's time affects the ballot.
    pub(super) fn has_first_votes(&self, state: &LogState, now: Now) -> bool {
        self.timely(state, now).any(|waiting| match &waiting.vote {
            Some(VoteKey { node_id, tx_id }) => state
                .ballot(tx_id)
                .is_none_or(|ballot| ballot.votes.get(node_id).is_none()),
            None => matches!(waiting.message.said, Some(Said::Vote(_))),
        })
    }

    /// Whether a vote waits that was cast after half of its ballot's time.
    pub(super) fn has_late_votes(&self) -> bool {
        self.late_votes > 0
    }

    /// A vote that opens a ballot counts from `opens_mono` at the earliest.
    pub(super) fn oldest(
        &self,
        state: &LogState,
        now: Now,
        flights: &Flights,
        opens_mono: u64,
    ) -> Oldest {
        // Fewer than t reports conclude nothing, so they wait a moment for the others.
        let few = self.reports.len() + 1 < state.rules().threshold();
        let mut oldest = Oldest::default();
        for waiting in self
            .timely(state, now)
            .filter(|waiting| !waiting.is_in(flights))
        {
            let since = match &waiting.message.said {
                Some(Said::Report(_)) if few => waiting.since + REPORTS_MS,
                _ if waiting.lane == Lane::Opening => waiting.since.max(opens_mono),
                _ => waiting.since + waiting.left_ms,
            };
            let earliest = match waiting.is_own_business() {
                true => &mut oldest.own_mono,
                false => &mut oldest.shared_mono,
            };
            *earliest = earlier(*earliest, Some(since));
        }
        oldest
    }

    /// How long the oldest message that can go into the log has waited.
    pub(super) fn waited_ms(&self, state: &LogState, now: Now) -> u64 {
        let oldest = self.timely(state, now).next();
        oldest.map_or(0, |oldest| now.mono_ms.saturating_sub(oldest.since))
    }

    /// Why no further ballot should be opened, if none should. This node writes itself after
    /// `patience_ms`.
    pub(super) fn pressure(&self, state: &LogState, now: Now, patience_ms: u64) -> Option<String> {
        let mut own = self.own.iter().filter_map(|place| self.waiting.get(place));
        let oldest = own.find(|waiting| !state.is_ahead(waiting.dated_ms, now.wall_ms));
        let waited_ms = oldest.map_or(0, |oldest| now.mono_ms.saturating_sub(oldest.since));
        (waited_ms >= OVERDUE_MS + patience_ms).then(|| {
            format!(
                "this node's votes have waited {} s for the replicated log ({} pending), so it \
                 opens no new ballot until the store accepts them",
                waited_ms / 1_000,
                self.own.len()
            )
        })
    }
}
