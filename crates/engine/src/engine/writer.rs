//! The replicated log: how this node reads it, and who writes it. Whoever wrote last goes
//! on, by habit and not by right: the next in turn steps in when something that it holds is
//! missing for too long. Two that write at once do no harm, for one gets the number and the
//! other reads on.

mod heads;

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::log::{first, next};
use quorate_protocol::segment::{Head, MAX_BATCH_LEN, MAX_MESSAGES, Void, pack};
use quorate_protocol::state::LogState;
use quorate_protocol::statement::{self, BatchBody, SignedHead, Vote, VoteBody};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{BallotState, BoardEntry, LogBatch, LogMessage, SignedStatement};
use quorate_protocol::{NodeId, TxId};

use super::evaluate::earlier;
use super::outcomes::digest_of;
use super::start::Phase;
use super::{Engine, Pending, Signing, Timer};
use crate::api::{Alert, Effect, Now, Record, Ticket, Written};

/// How long an answer of the store is waited for, and what was written to be read back.
const ANSWER_MS: u64 = 2_000;

/// When to try again after the store could not be written.
const RETRY_MS: u64 = 500;

/// How often a node says at least how far it holds the log.
const HEAD_EVERY_MS: u64 = 10_000;

/// The latest segments whose digests are kept, to hold what others say against them.
const DIGESTS: usize = 4_096;

/// The most votes that are held for the log. Each trustee has an equal share, so that a liar
/// fills its own and nobody else's.
pub(super) const MOST_HELD: usize = 65_536;

/// What the log lacks, and what is known of who holds it.
#[derive(Default)]
pub(super) struct Writer {
    /// Messages that the log lacks, as they came.
    waiting: BTreeMap<u64, Waiting>,
    /// Where they are, by their digests.
    places: BTreeMap<[u8; 32], u64>,
    /// How many of them are votes of whom on what.
    votes: BTreeMap<(NodeId, TxId), usize>,
    /// How many of them are peers' votes, by trustee.
    shares: BTreeMap<NodeId, usize>,
    arrived: u64,
    /// At which head of the log, and up to which of them, it was asked whether they are wanted.
    sifted: (u64, u64),
    /// Counts heads that were news.
    heard: u64,
    rests: Option<Rests>,
    writing: Option<Writing>,
    /// Who put the last batch together.
    taker: Option<NodeId>,
    /// See [`Engine::turn`].
    turn: u64,
    /// When the last segment was read.
    read_mono: u64,
    /// The digest of the log that earlier versions kept, as far as there is one.
    before: Option<[u8; 32]>,
    /// The last head of each member.
    heads: BTreeMap<NodeId, SignedHead>,
    digests: BTreeMap<u64, [u8; 32]>,
    /// Something was decided by what this node holds now.
    tells: bool,
    signing_head: bool,
    told_mono: Option<u64>,
    /// When the store was asked last where the log ends.
    looked_mono: u64,
    /// Ballots whose decision waits until t hold the log.
    unheld: BTreeSet<TxId>,
    /// Whose log is another one, as far as it was told.
    apart: BTreeSet<NodeId>,
    /// It has left its log, and starts again.
    left: bool,
}

/// A message that the log lacks.
struct Waiting {
    message: LogMessage,
    digest: [u8; 32],
    vote: Option<(NodeId, TxId)>,
    /// The time that a vote bears.
    dated_ms: u64,
    /// When it came, on the monotonic clock. Others have it then, too, but for this node's
    /// own start and proposal.
    since: u64,
}

/// There was nothing to write or to say: nor is there before this changes, or that time has
/// come.
struct Rests {
    position: u64,
    arrived: u64,
    /// Heads that were heard, where they tell whether it is time.
    heard: Option<u64>,
    until_mono: u64,
}

/// A batch on its way.
struct Writing {
    /// The log's head that it was made for.
    behind: u64,
    until_mono: u64,
}

/// Whether a vote is held for the log.
pub(super) enum Holds {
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
        | Said::Head(signed) => Some(signed),
        Said::Proposal(proposal) => proposal.act.as_ref(),
        Said::Note(_) | Said::Equivocation(_) => None,
    }
}

/// Counts one less.
fn less<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K) {
    if let Some(count) = counts.get_mut(key) {
        *count -= 1;
        if *count == 0 {
            counts.remove(key);
        }
    }
}

fn message(said: Said) -> LogMessage {
    LogMessage { said: Some(said) }
}

impl Writer {
    /// Heads count under the rules that they name; and what counts only together may have lost
    /// a part.
    pub(super) fn enter_epoch(&mut self) {
        self.keep(0, |message| matches!(message.said, Some(Said::Vote(_))));
        self.heads.clear();
        self.apart.clear();
        self.tells = true;
    }

    /// This node writes no more.
    pub(super) fn retire(&mut self) {
        self.keep(0, |_| false);
    }

    /// Keeps a message until the log has it, or needs it no more.
    pub(super) fn put(&mut self, now: Now, said: Said) {
        if matches!(said, Said::Boot(_)) {
            // Of a start that is said again the last word counts.
            self.keep(0, |other| !matches!(other.said, Some(Said::Boot(_))));
        }
        let dated_ms = match &said {
            Said::Vote(vote) => {
                statement::parse::<VoteBody>(&vote.statement).map_or(0, |(_, body)| body.time_ms)
            }
            _ => 0,
        };
        self.add(now, said, None, dated_ms);
    }

    /// Keeps a peer's vote, if its trustee has no more than its share of what is held, and
    /// no more than two on one transaction: they are all that evidence needs.
    pub(super) fn hold(&mut self, now: Now, vote: &Vote, share: usize) -> Holds {
        if self.places.contains_key(&digest_of(&vote.signed)) {
            return Holds::Already;
        }
        let key = (vote.node_id.clone(), vote.body.tx_id.clone());
        let alike = self.votes.get(&key).copied().unwrap_or(0);
        let of_trustee = self.shares.get(&vote.node_id).copied().unwrap_or(0);
        if alike >= 2 || of_trustee >= share {
            return Holds::NoRoom;
        }
        let said = Said::Vote(vote.signed.clone());
        self.add(now, said, Some(key), vote.body.time_ms);
        Holds::New
    }

    fn add(&mut self, now: Now, said: Said, vote: Option<(NodeId, TxId)>, dated_ms: u64) {
        let Some(digest) = signed_in(&said).map(digest_of) else {
            return;
        };
        if self.places.contains_key(&digest) {
            return;
        }
        let alone = matches!(said, Said::Boot(_) | Said::Proposal(_) | Said::Move(_));
        self.arrived += 1;
        self.places.insert(digest, self.arrived);
        if let Some(vote) = &vote {
            *self.votes.entry(vote.clone()).or_default() += 1;
            *self.shares.entry(vote.0.clone()).or_default() += 1;
        }
        let waiting = Waiting {
            message: message(said),
            digest,
            vote,
            dated_ms,
            since: if alone { 0 } else { now.mono_ms },
        };
        self.waiting.insert(self.arrived, waiting);
    }

    /// Drops what would change nothing. That is asked of each once for each head of the log.
    fn keep_wanted(&mut self, state: &LogState) {
        let number = state.head().number;
        let (at, arrived) = std::mem::replace(&mut self.sifted, (number, self.arrived));
        let from = if at == number { arrived + 1 } else { 0 };
        self.keep(from, |message| state.wants(message));
    }

    fn keep(&mut self, from: u64, keeps: impl Fn(&LogMessage) -> bool) {
        let gone = self
            .waiting
            .extract_if(from.., |_, waiting| !keeps(&waiting.message));
        for (_, gone) in gone.collect::<Vec<_>>() {
            self.forget(gone);
        }
    }

    fn forget(&mut self, gone: Waiting) {
        self.places.remove(&gone.digest);
        if let Some(vote) = gone.vote {
            less(&mut self.shares, &vote.0);
            less(&mut self.votes, &vote);
        }
    }

    /// What the log has need not be written again, whatever came of it; but for what counts
    /// only together, of which somebody may have written a part.
    fn read(&mut self, messages: &[LogMessage]) {
        if self.waiting.is_empty() {
            return;
        }
        for said in messages.iter().filter_map(|message| message.said.as_ref()) {
            if let Said::Vote(signed) | Said::Accusation(signed) | Said::Boot(signed) = said
                && let Some(place) = self.places.get(&digest_of(signed))
                && let Some(gone) = self.waiting.remove(place)
            {
                self.forget(gone);
            }
        }
    }

    /// How many peers' votes wait.
    pub(super) fn votes(&self) -> usize {
        self.shares.values().sum()
    }

    /// The votes that wait.
    pub(super) fn held_votes(&self) -> impl Iterator<Item = &SignedStatement> {
        let waiting = self.waiting.values();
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

    /// What goes into one batch: what counts only together stays together.
    fn batch(&self, state: &LogState, now: Now) -> Vec<LogMessage> {
        let mut len = 0;
        let fits = |message: &&LogMessage| {
            let Some(said) = &message.said else {
                return false;
            };
            let together = matches!(
                said,
                Said::Decision(_) | Said::Abort(_) | Said::Observation(_) | Said::Act(_)
            );
            len += said.encoded_len() + 4;
            len <= if together {
                4 * MAX_BATCH_LEN
            } else {
                MAX_BATCH_LEN
            }
        };
        let messages = self.timely(state, now).take(MAX_MESSAGES - 256);
        let messages = messages.map(|waiting| &waiting.message);
        messages.take_while(fits).cloned().collect()
    }

    /// The members that hold this node's log, as far as they have said so, and up to where.
    fn holders(&self) -> impl Iterator<Item = u64> {
        let holds = |head: &&SignedHead| {
            self.digests.get(&head.body.number) == Some(&head.body.segment_digest)
        };
        let holders = self.heads.values().filter(holds);
        holders.map(|head| head.body.number)
    }

    /// Up to where so many members hold this node's log; none while fewer have said so.
    fn held_by(&self, members: usize) -> Option<u64> {
        let mut numbers: Vec<u64> = self.holders().collect();
        numbers.sort_unstable_by_key(|number| std::cmp::Reverse(*number));
        numbers.get(members.checked_sub(1)?).copied()
    }
}

impl Engine {
    /// Reads what this node has kept.
    pub(super) fn kept(&mut self, now: Now, entries: Vec<BoardEntry>, segments: &[Vec<u8>]) {
        let mut believed = Vec::new();
        for entry in entries {
            let revision = entry.revision;
            let digest = self.writer.before;
            let digest = digest.unwrap_or_else(|| first(self.state.rules().cluster_id()));
            let digest = next(&digest, &entry);
            match self.state.replay(entry, self.verifier.as_ref()) {
                Ok(derived) => {
                    for event in &derived.events {
                        self.happened(now, event, &derived);
                    }
                    believed.push(derived);
                }
                Err(error) => {
                    self.stop_for_rollback(format!("entry {revision} of the old log: {error}"));
                    return;
                }
            }
            self.writer.before = Some(digest);
            self.state.goes_on_behind(&digest);
        }
        for segment in segments {
            believed.extend(self.read_on(now, segment));
        }
        if !believed.is_empty() {
            self.out.push(Effect::Believed { entries: believed });
        }
    }

    /// From here on others may be held against what this node holds.
    pub(super) fn begin_log(&mut self) {
        let Head { number, digest } = self.state.head();
        self.writer.digests.insert(number, digest);
        self.writer.turn = self.find_turn();
    }

    /// This node's turn to write: 0 for whoever wrote last, then in the members' order,
    /// banned ones left out.
    pub(super) fn turn(&self) -> u64 {
        self.writer.turn
    }

    fn find_turn(&self) -> u64 {
        let members = self.state.rules().members().map(|member| &member.node_id);
        let free = members.filter(|node_id| !self.state.is_banned(node_id));
        let free: Vec<&NodeId> = free.collect();
        let place = |node_id: &NodeId| free.iter().position(|other| *other == node_id);
        let first = self.writer.taker.as_ref().and_then(place).unwrap_or(0);
        let own = place(&self.config.node_id).unwrap_or(free.len());
        ((own + free.len() - first) % free.len().max(1)) as u64
    }

    /// Reads the log on.
    pub(super) fn segments(&mut self, now: Now, from: u64, segments: Vec<Vec<u8>>) {
        let mut believed = Vec::new();
        for (number, segment) in (from..).zip(segments) {
            if number != self.position() + 1 || self.writer.left {
                continue;
            }
            let previous = self.state.head().digest;
            believed.extend(self.read_on(now, &segment));
            let time_ms = now.wall_ms;
            self.persist(Record::Segment {
                number,
                previous,
                time_ms,
                segment,
            });
            // What follows may have to come from elsewhere.
            if self.state.custody().base.number == number {
                self.ask_for_the_head_again(now);
                break;
            }
        }
        self.look_at_unheld();
        if !believed.is_empty() {
            self.out.push(Effect::Believed { entries: believed });
        }
        self.caught_up(now);
    }

    /// Reads the next segment.
    fn read_on(&mut self, now: Now, segment: &[u8]) -> Vec<BoardEntry> {
        let applied = self.state.apply_segment(segment, self.verifier.as_ref());
        let Head { number, digest } = self.state.head();
        // What was kept was told of when it was read.
        if let Some(void) = applied.void.filter(|_| self.phase != Phase::Kept) {
            let detail = format!("segment {number} has no effect: {void}");
            self.alert(Alert::StoreTampering { detail });
            // Whoever wrote it read another log than this one.
            if void == Void::Elsewhere {
                self.put_back();
            }
        }
        let writer = &mut self.writer;
        writer.read_mono = now.mono_ms;
        writer.taker = applied.taker.or(writer.taker.take());
        writer.writing.take_if(|writing| writing.behind < number);
        writer.read(&applied.messages);
        writer.digests.insert(number, digest);
        if writer.digests.len() > DIGESTS {
            writer.digests.pop_first();
        }
        self.writer.turn = self.find_turn();
        for entry in &applied.entries {
            for event in &entry.events {
                self.happened(now, event, entry);
            }
        }
        applied.entries
    }

    /// Writes what the log lacks, or what time it is, if nothing is on its way.
    pub(super) fn write_log(&mut self, now: Now) {
        let stopped = matches!(self.signing, Signing::Stopped(_));
        if self.writer.left || stopped || !self.is_live() || self.rests(now) {
            return;
        }
        self.tell_head(now);
        let patience = self.turn() * self.stagger_ms();
        let threshold = self.state.rules().threshold();
        let (state, writer) = (&self.state, &mut self.writer);
        let wake = writer.told_mono.map(|at| at + HEAD_EVERY_MS);
        if let Some(writing) = &writer.writing {
            if writing.until_mono > now.mono_ms {
                let until = writing.until_mono;
                self.wake_log(now, earlier(wake, Some(until)));
                return;
            }
            writer.writing = None;
        }
        // A log that goes on from an old one begins when t agree on where that ended.
        let begins = state.head().number == 0 && state.revision() > 0;
        if begins && writer.holders().count() < threshold {
            self.wake_log(now, wake);
            return;
        }
        writer.keep_wanted(state);
        let news = writer.heads.values();
        let news = news.filter(|head| state.wants_head(&head.node_id, &head.body));
        let news: Vec<SignedHead> = news.cloned().collect();
        // Who is not the one to write gives it time to do so.
        let rings = state.would_ring(now.wall_ms.saturating_sub(patience), &news);
        let waiting = writer.timely(state, now).map(|waiting| waiting.since);
        let due = waiting
            .min()
            .map(|since| if since > 0 { since + patience } else { 0 });
        // What the last writer may have dated as it liked is held against another's clock.
        let other = state.awaits_another_clock(&self.config.node_id);
        let due = earlier(due, other.then_some(writer.read_mono + patience));
        if !rings && due.is_none_or(|at| at > now.mono_ms) {
            let passed = state.time_ms().min(now.wall_ms.saturating_sub(patience));
            let next = state.next_alarm_ms(passed);
            // When it is time each says what its clock shows, and writes when it is its turn.
            let next = next.map(|at_ms| match at_ms > now.wall_ms {
                true => at_ms - now.wall_ms,
                false => (at_ms + patience).saturating_sub(now.wall_ms).max(50),
            });
            let next = next.map(|in_ms| now.mono_ms.saturating_add(in_ms));
            let next = earlier(earlier(wake, due), next);
            let certain = state.certain_ms().unwrap_or(0).min(state.time_ms());
            let rung = state.next_alarm_ms(certain);
            writer.rests = Some(Rests {
                position: state.head().number,
                arrived: writer.arrived,
                heard: rung
                    .is_some_and(|at_ms| at_ms <= now.wall_ms)
                    .then_some(writer.heard),
                until_mono: next.unwrap_or(0),
            });
            self.wake_log(now, next);
            return;
        }
        let mut messages = Vec::new();
        if rings || state.certain_ms().is_none_or(|at_ms| at_ms < now.wall_ms) {
            let heads = news.into_iter();
            messages.extend(heads.map(|head| message(Said::Head(head.signed))));
        }
        messages.extend(writer.batch(state, now));
        let behind = state.head();
        writer.writing = Some(Writing {
            behind: behind.number,
            until_mono: now.mono_ms + ANSWER_MS,
        });
        let (messages, messages_digest) = pack(messages);
        let body = BatchBody {
            time_ms: now.wall_ms,
            messages_digest,
            submits: self.config.submits,
        };
        let rules = self.state.rules().clone();
        let pending = |_| Pending::SignBatch(behind, now.wall_ms, messages);
        self.sign(now, pending, &rules, &body);
        self.wake_log(now, earlier(wake, Some(now.mono_ms + ANSWER_MS)));
    }

    fn rests(&self, now: Now) -> bool {
        let writer = &self.writer;
        let rests = writer.rests.as_ref().is_some_and(|rests| {
            now.mono_ms < rests.until_mono
                && (rests.position, rests.arrived) == (self.position(), writer.arrived)
                && rests.heard.is_none_or(|heard| heard == writer.heard)
        });
        rests && !writer.tells
    }

    fn wake_log(&mut self, now: Now, at: Option<u64>) {
        if let Some(at) = at {
            self.wake_at(Timer::Log, at.max(now.mono_ms + 1));
        }
    }

    pub(super) fn batch_signed(
        &mut self,
        now: Now,
        (head, time_ms, messages): (Head, u64, Vec<u8>),
        result: Result<SignedStatement, String>,
    ) {
        match result {
            Ok(taker) if self.state.head() == head => {
                let batch = LogBatch {
                    messages,
                    taker: Some(taker),
                };
                let ticket = self.ask(now, Pending::Write);
                self.out.push(Effect::Write {
                    ticket,
                    head,
                    batch,
                    time_ms,
                });
            }
            // Somebody else has written meanwhile.
            Ok(_) => self.writer.writing = None,
            Err(_) => self.write_again(now),
        }
    }

    fn write_again(&mut self, now: Now) {
        if let Some(writing) = &mut self.writer.writing {
            writing.until_mono = now.mono_ms + RETRY_MS;
        }
    }

    /// The store's answer to a batch.
    pub(super) fn written(&mut self, now: Now, ticket: Ticket, result: Result<Written, String>) {
        let Some(asked) = self.answered(ticket) else {
            return;
        };
        match result {
            // What counts is what is read back.
            Ok(Written::Here) => self.took(now, asked.mono_ms),
            Ok(Written::Taken) => {}
            Ok(Written::Short { last }) => {
                self.is_short(last, asked.position);
                self.write_again(now);
            }
            Err(why) => {
                self.write_again(now);
                self.store_is_away(&why);
            }
        }
    }

    /// The store ends there: it has lost the log's end if this node had more when it asked.
    pub(super) fn is_short(&mut self, last: u64, held: u64) {
        if last < held {
            self.alert(Alert::StoreRollback {
                detail: format!(
                    "the store ends at segment {last}, and this node holds {held}: it puts them back"
                ),
            });
            self.put_back();
        }
    }

    /// Has the store hold what this node does.
    fn put_back(&mut self) {
        let held = self.committed();
        self.out.push(Effect::PutBack { held });
    }

    /// The next entry of a state that is signed for.
    pub(super) fn is_signed_for(state: BallotState) -> bool {
        state == BallotState::Submitted || quorate_protocol::ballot::is_aborted(state)
    }
}
