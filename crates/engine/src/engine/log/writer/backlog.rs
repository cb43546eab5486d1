//! Queues the messages that are waiting to be written to the replicated log, and applies back
//! pressure when the queue is too old.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::segment::{MAX_BATCH_LEN, MAX_MESSAGES};
use quorate_protocol::state::LogState;
use quorate_protocol::statement::{self, Header, ReportBody, Signed, Vote, VoteBody};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{AttachedRequest, LogMessage, SignedStatement};
use quorate_protocol::{NodeId, TxId};

use super::message;
use crate::api::Now;
use crate::engine::votes::outcomes::digest_of;

/// Back pressure starts when one of this node's own votes has waited this long. Peers' votes do not
/// count, because a faulty peer could otherwise block honest clients.
const OVERDUE_MS: u64 = 5_000;

/// The most peer votes that are held for the log. Each trustee has an equal share, so a faulty
/// trustee can fill only its own.
pub(crate) const MOST_HELD: usize = 65_536;

/// How long a report waits for those of the other members, in milliseconds.
const REPORTS_MS: u64 = 50;

/// A batch may open ballots so many milliseconds early, because the clocks round differently.
const EARLY_MS: u64 = 5;

/// The most reports of one peer that are held. The peer writes any further ones itself.
const MOST_REPORTS: usize = 64;

/// A message that the log lacks.
struct Waiting {
    message: LogMessage,
    digest: [u8; 32],
    vote: Option<(NodeId, TxId)>,
    /// A vote's content, from the first time that it was compared with the state.
    parsed: Option<Box<(Header, VoteBody)>>,
    /// Whether this is a vote on a ballot that the log does not have yet.
    opens: bool,
    /// Whether the log was found to have another vote of this trustee.
    is_second: bool,
    /// The peer whose report this is.
    reporter: Option<NodeId>,
    /// The time that a vote bears.
    dated_ms: u64,
    /// When the message arrived, on the monotonic clock. It is 0 for messages that only this node
    /// has, such as its own boot or proposal, so that they are written at once.
    since: u64,
    /// The same for every message.
    arrived_mono: u64,
    /// When it is written again, if it is in a batch that later batches may overlap.
    resend_mono: Option<u64>,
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
        | Said::Attempt(signed)
        | Said::AttemptSignature(signed)
        | Said::Head(signed) => Some(signed),
        Said::Proposal(proposal) => proposal.act.as_ref(),
        Said::AttachedRequest(attached) => attached.request.as_ref(),
        Said::Note(_) | Said::Equivocation(_) | Said::Supports(_) => None,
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

/// Messages that wait for the log.
#[derive(Default)]
pub(crate) struct Backlog {
    /// Messages that the log lacks, as they came.
    waiting: BTreeMap<u64, Waiting>,
    /// Where they are, by their digests.
    places: BTreeMap<[u8; 32], u64>,
    /// How many of them are votes of whom on what.
    votes: BTreeMap<(NodeId, TxId), usize>,
    /// How many of them are peers' votes, by trustee.
    shares: BTreeMap<NodeId, usize>,
    /// How many of them are peers' reports, by member.
    reports: BTreeMap<NodeId, usize>,
    /// Which of them are this node's own votes.
    own: BTreeSet<u64>,
    pub(super) arrived: u64,
    /// When a batch last took votes that open a ballot.
    pub(super) opened_mono: u64,
    /// The log head and the last message for which `keep_wanted` has run.
    sifted: (u64, u64),
}

impl Backlog {
    /// Keeps a message until the log has it, or needs it no more.
    pub(crate) fn put(&mut self, now: Now, said: Said) {
        if matches!(said, Said::Boot(_)) {
            // A new boot statement replaces the previous one.
            self.keep(0, |other| !matches!(other.said, Some(Said::Boot(_))));
        }
        let dated_ms = match &said {
            Said::Vote(vote) => {
                statement::parse::<VoteBody>(&vote.statement).map_or(0, |(_, body)| body.time_ms)
            }
            _ => 0,
        };
        if let Some(digest) = signed_in(&said).map(digest_of) {
            self.add(now, (said, digest), None, dated_ms);
        }
    }

    /// Holds a peer's vote if its trustee is within its share. At most two votes per trustee and
    /// transaction are held, because evidence needs no more.
    pub(crate) fn hold(&mut self, now: Now, vote: &Vote, digest: [u8; 32], share: usize) -> Holds {
        if self.places.contains_key(&digest) {
            return Holds::Already;
        }
        let key = (vote.node_id.clone(), vote.body.tx_id.clone());
        let alike = self.votes.get(&key).copied().unwrap_or(0);
        let of_trustee = self.shares.get(&vote.node_id).copied().unwrap_or(0);
        if alike >= 2 || of_trustee >= share {
            return Holds::NoRoom;
        }
        let said = Said::Vote(vote.signed.clone());
        self.add(now, (said, digest), Some(key), vote.body.time_ms);
        Holds::New
    }

    /// Holds a peer's report, unless too many of that peer are waiting.
    pub(crate) fn hold_report(&mut self, now: Now, report: Signed<ReportBody>) {
        let next = self.arrived + 1;
        if self.reports.get(&report.node_id) < Some(&MOST_REPORTS) {
            self.put(now, Said::Report(report.signed));
        }
        if let Some(added) = self.waiting.get_mut(&next) {
            *self.reports.entry(report.node_id.clone()).or_default() += 1;
            added.reporter = Some(report.node_id);
        }
    }

    fn add(
        &mut self,
        now: Now,
        (said, digest): (Said, [u8; 32]),
        vote: Option<(NodeId, TxId)>,
        dated_ms: u64,
    ) {
        if self.places.contains_key(&digest) {
            return;
        }
        let alone = matches!(
            said,
            Said::Boot(_)
                | Said::Proposal(_)
                | Said::Move(_)
                | Said::Request(_)
                | Said::AttachedRequest(_)
                | Said::Attempt(_)
                | Said::AttemptSignature(_)
        );
        self.arrived += 1;
        self.places.insert(digest, self.arrived);
        if let Some(vote) = &vote {
            *self.votes.entry(vote.clone()).or_default() += 1;
            *self.shares.entry(vote.0.clone()).or_default() += 1;
        } else if matches!(said, Said::Vote(_)) {
            self.own.insert(self.arrived);
        }
        let waiting = Waiting {
            message: message(said),
            digest,
            vote,
            parsed: None,
            opens: false,
            is_second: false,
            reporter: None,
            dated_ms,
            since: if alone { 0 } else { now.mono_ms },
            arrived_mono: now.mono_ms,
            resend_mono: None,
        };
        self.waiting.insert(self.arrived, waiting);
    }

    /// Drops what would change nothing. That is asked of each once for each head of the log.
    pub(super) fn keep_wanted(&mut self, state: &LogState) {
        let number = state.head().number;
        let (at, arrived) = std::mem::replace(&mut self.sifted, (number, self.arrived));
        let from = if at == number { arrived + 1 } else { 0 };
        self.retain(from, |waiting| {
            if let (None, Some(Said::Vote(vote))) = (&waiting.parsed, &waiting.message.said) {
                waiting.parsed = statement::parse(&vote.statement).ok().map(Box::new);
            }
            match waiting.parsed.as_deref() {
                Some((header, body)) => {
                    waiting.opens = state.ballot(&body.tx_id).is_none();
                    state.wants_parsed_vote(header, body)
                }
                None => state.wants(&waiting.message),
            }
        });
    }

    pub(crate) fn keep(&mut self, from: u64, keeps: impl Fn(&LogMessage) -> bool) {
        self.retain(from, |waiting| keeps(&waiting.message));
    }

    fn retain(&mut self, from: u64, keeps: impl Fn(&mut Waiting) -> bool) {
        let gone = self.waiting.extract_if(from.., |_, it| !keeps(it));
        for (_, gone) in gone.collect::<Vec<_>>() {
            self.forget(gone);
        }
    }

    fn forget(&mut self, gone: Waiting) {
        if let Some(place) = self.places.remove(&gone.digest) {
            self.own.remove(&place);
        }
        if let Some(reporter) = &gone.reporter {
            less(&mut self.reports, reporter);
        }
        if let Some(vote) = gone.vote {
            less(&mut self.shares, &vote.0);
            less(&mut self.votes, &vote);
        }
    }

    /// Drops the messages that are now in the log, whatever their effect was. Parts of a proof are
    /// kept, because another writer may have written only some of them.
    pub(super) fn read(&mut self, messages: &[LogMessage]) {
        if self.waiting.is_empty() {
            return;
        }
        for said in messages.iter().filter_map(|message| message.said.as_ref()) {
            if let Said::Vote(signed)
            | Said::Accusation(signed)
            | Said::Boot(signed)
            | Said::Request(signed)
            | Said::AttachedRequest(AttachedRequest {
                request: Some(signed),
                ..
            })
            | Said::Attempt(signed)
            | Said::AttemptSignature(signed)
            | Said::Report(signed) = said
                && let Some(place) = self.places.get(&digest_of(signed))
                && let Some(gone) = self.waiting.remove(place)
            {
                self.forget(gone);
            }
        }
    }

    /// The peers' votes that now contradict a vote in the log. Each is returned only once.
    pub(super) fn new_second_votes(&mut self, state: &LogState) -> Vec<SignedStatement> {
        let unchecked = self.waiting.values_mut().filter(|it| !it.is_second);
        let seconds = unchecked.filter_map(|it| {
            let (node_id, tx_id) = it.vote.as_ref()?;
            state.ballot(tx_id)?.votes.get(node_id)?;
            it.is_second = true;
            let said = it.message.said.as_ref();
            signed_in(said.filter(|_| state.wants(&it.message))?).cloned()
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
        let waiting = waiting.filter(move |it| of_peers || it.vote.is_none());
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
            Some((node_id, tx_id)) => state
                .ballot(tx_id)
                .is_none_or(|ballot| ballot.votes.get(node_id).is_none()),
            None => matches!(waiting.message.said, Some(Said::Vote(_))),
        })
    }

    /// Whether a vote waits that was cast after half of its ballot's time.
    pub(super) fn has_late_votes(&self, state: &LogState) -> bool {
        let is_late = |(_, vote): &(Header, VoteBody)| {
            let ballot = state.ballot(&vote.tx_id);
            ballot.is_some_and(|it| vote.time_ms > it.opened_ms + it.rules.vote_timeout_ms() / 2)
        };
        let mut all = self.waiting.values();
        all.any(|it| match (it.parsed.as_deref(), &it.message.said) {
            (Some(vote), _) => is_late(vote),
            (_, Some(Said::Vote(it))) => {
                statement::parse(&it.statement).is_ok_and(|it| is_late(&it))
            }
            _ => false,
        })
    }

    /// Selects the messages for one batch. Parts of a proof get a higher size limit, so that they
    /// stay together. With `resend_mono`, further batches leave these messages out until that time.
    /// Votes that open a ballot are left out until `opens_mono`.
    pub(super) fn batch(
        &mut self,
        state: &LogState,
        now: Now,
        opens_mono: u64,
        resend_mono: Option<u64>,
    ) -> Vec<LogMessage> {
        // Everything is resent together, because the parts of a proof must be in one batch.
        let is_overdue = |it: &Waiting| it.resend_mono.is_some_and(|at| at <= now.mono_ms);
        if self.waiting.values().any(is_overdue) {
            self.unsend();
        }
        let (mut messages, mut len) = (Vec::new(), 0);
        let may_open = now.mono_ms + EARLY_MS >= opens_mono;
        let unsent = self.waiting.values_mut().filter(|waiting| {
            waiting.resend_mono.is_none()
                && (may_open || !waiting.opens)
                && !state.is_ahead(waiting.dated_ms, now.wall_ms)
        });
        for waiting in unsent.take(MAX_MESSAGES - 256) {
            let Some(said) = &waiting.message.said else {
                break;
            };
            let most = match said {
                Said::Decision(_) | Said::Abort(_) | Said::Observation(_) | Said::Act(_) => {
                    4 * MAX_BATCH_LEN
                }
                _ => MAX_BATCH_LEN,
            };
            len += said.encoded_len() + 4;
            if len > most {
                break;
            }
            if waiting.opens {
                self.opened_mono = now.mono_ms;
            }
            waiting.resend_mono = resend_mono;
            messages.push(waiting.message.clone());
        }
        messages
    }

    /// Lets the next batch take the messages of earlier ones, which may not arrive.
    pub(super) fn unsend(&mut self) {
        for waiting in self.waiting.values_mut() {
            waiting.resend_mono = None;
        }
    }

    /// Since when the oldest message waits that can go into the log. A vote that opens a ballot
    /// counts from `opens_mono` at the earliest.
    pub(super) fn oldest(&self, state: &LogState, now: Now, opens_mono: u64) -> Option<u64> {
        // Fewer than t reports conclude nothing, so they wait a moment for the others.
        let few = self.reports.len() + 1 < state.rules().threshold();
        let since = |waiting: &Waiting| match (waiting.resend_mono, &waiting.message.said) {
            (Some(at), _) => at,
            (_, Some(Said::Report(_))) if few => waiting.since + REPORTS_MS,
            _ if waiting.opens => waiting.since.max(opens_mono),
            _ => waiting.since,
        };
        self.timely(state, now).map(since).min()
    }

    /// How long the oldest message that can go into the log has waited.
    pub(super) fn waited_ms(&self, state: &LogState, now: Now) -> u64 {
        let oldest = self.timely(state, now).next();
        oldest.map_or(0, |it| now.mono_ms.saturating_sub(it.arrived_mono))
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
