//! Admission control. It lets open ballots finish first when clients offer more than the cluster
//! can do.
//!
//! A vote that would open a ballot waits while too many ballots are in progress. It is turned away
//! only if its caller's deadline is near or the queue is full, because a refusal and its repeat cost
//! the time that the open ballots need. A vote on a ballot that exists never waits.
//!
//! The nodes do not agree on which ballots they admit, so a node may turn away the vote for a
//! ballot that other nodes open a moment later. The node therefore keeps that vote for a while, and
//! casts it if the ballot appears. Otherwise the ballot would depend on the client's retry, and the
//! trustee could be marked silent. The same holds for a vote whose client stops waiting, because a
//! client that retries has replaced the vote that was kept for it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_protocol::ballot::is_final;
use quorate_protocol::statement::{VoteBody, parse};
use quorate_protocol::wire::BallotState;
use quorate_protocol::{TxId, Value};

use super::clients::{Call, unavailable};
use super::line::{Line, QueuedCall};
use crate::api::{CallId, Handed, Now, Reject, Submit};
use crate::engine::distance::Distance;
use crate::engine::local::Journal;
use crate::engine::{Engine, Timer};

/// So many ballots may always be in progress, but in a large cluster only so many votes.
const LEAST_WINDOW: usize = 256;
const VOTES_IN_LEAST_WINDOW: usize = 6_400;

/// The delay that a larger window may add to a ballot. It must exceed the writer's pauses on a
/// ballot's way, or the window could never grow.
const TARGET_MS: u64 = 1_000;

/// A ballot passes through so many segments, each of which takes as long as a vote.
const SEGMENTS: u64 = 4;

/// A vote that takes at most so much longer than the distance explains has met no queue. This
/// allows for the writer's pauses.
const PROMPT_MS: u64 = 250;

/// Each recent vote that has met no queue makes room for so many further ballots.
const BALLOTS_PER_PROMPT_VOTE: usize = 2;

/// A step is blocked by something other than load, such as a pause or an unavailable chain, if
/// steps that began so much later have ended, or if no step has ended for so long. It must not keep
/// new ballots from opening.
const STUCK_MS: u64 = 5_000;

/// A longer settle window is a deliberate wait, and does not count as progress.
const SHORT_SETTLE_MS: u64 = 1_000;

/// A node reports overload if a vote has waited so long for its turn.
const LONG_WAIT_MS: u64 = 2_000;

/// How many votes may wait for their turn.
const MOST_WAITING: usize = 4_096;

/// How long a vote is kept after its client was told to retry, and how many bytes may be kept.
const KEEP_MS: u64 = 30_000;
const MOST_KEPT_BYTES: usize = 16 << 20;

fn least_window(members: usize) -> usize {
    LEAST_WINDOW.min(VOTES_IN_LEAST_WINDOW / members)
}

/// The value that a client votes for. An abstention has none.
fn value_of(submit: &Submit) -> Option<Value> {
    match &submit.handed {
        Handed::Choice(choice) => choice.value().cloned(),
        Handed::Statement(signed) => {
            let (_, vote) = parse::<VoteBody>(&signed.statement).ok()?;
            vote.choice.value().cloned()
        }
    }
}

/// The ballots in progress, and the votes that wait for them.
#[derive(Default)]
pub(crate) struct Admission {
    /// Since when each of this trustee's votes is on its way to the log, unless its ballot is in
    /// `deciding`.
    voting: BTreeMap<TxId, u64>,
    /// Since when the nodes work on each ballot that has reached its threshold.
    deciding: BTreeMap<TxId, u64>,
    /// When stuck steps are next dropped.
    sweep_mono: u64,
    /// When the recent ballots have left `deciding`.
    finished: VecDeque<u64>,
    /// When the recent votes were recorded that have met no queue.
    prompt: VecDeque<u64>,
    /// When a step last ended, and the latest beginning of any step that has ended.
    ended_mono: u64,
    overtaker_began_mono: u64,
    /// How long a vote takes to reach the log without load.
    distance: Distance,
    /// How long the slower of the recent votes have taken, with or without load.
    vote_ms: u64,
    /// The calls that wait. Their votes are in [`crate::engine::Local::parked`].
    waiting: Line,
    kept: BTreeMap<TxId, KeptVote>,
    /// The kept votes, oldest first. An entry stays when its vote is taken or replaced.
    kept_order: VecDeque<KeptEntry>,
    kept_bytes: usize,
    /// When a vote was last turned away, or was last seen to have waited long.
    overloaded_mono: Option<u64>,
}

/// The vote of a call that has left the queue.
struct DequeuedVote {
    tx_id: TxId,
    submit: Submit,
}

/// A vote that was turned away, with the call that brought it.
struct KeptVote {
    request: CallId,
    submit: Submit,
}

/// The age and the size of a kept vote, which decide when the vote is forgotten.
struct KeptEntry {
    since_mono: u64,
    tx_id: TxId,
    request: CallId,
    len: usize,
}

impl Admission {
    /// How many ballots wait for the nodes, and not for a trustee or a public chain.
    pub(crate) fn in_progress(&self) -> usize {
        self.voting.len() + self.deciding.len()
    }

    /// The same without this trustee's votes. All nodes count about the same.
    pub(crate) fn deciding(&self) -> usize {
        self.deciding.len()
    }

    /// How many of the ballots in progress were admitted without a sign that the nodes can keep up.
    pub(crate) fn unproven_load(&self, members: usize) -> usize {
        self.in_progress().min(least_window(members))
    }

    pub(crate) fn distance_ms(&self) -> u64 {
        self.distance.ms()
    }

    pub(crate) fn vote_ms(&self) -> u64 {
        self.vote_ms
    }

    pub(crate) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Whether a new call may open its ballot at once.
    pub(crate) fn is_free(&self, members: usize) -> bool {
        self.waiting.is_empty() && self.has_room(members)
    }

    /// The window is what has recently finished within the target latency, so it grows with the
    /// speed of the machines and with the distance between them.
    ///
    /// Between distant nodes, that alone would take many seconds to follow a rise in the load. Votes
    /// that meet no queue therefore widen the window for as long as their ballots travel.
    fn has_room(&self, members: usize) -> bool {
        let unqueued = least_window(members) + BALLOTS_PER_PROMPT_VOTE * self.prompt.len();
        self.in_progress() < unqueued.max(self.finished.len())
    }

    fn step_ended(&mut self, now: Now, began_mono: u64) {
        self.ended_mono = now.mono_ms;
        self.overtaker_began_mono = self.overtaker_began_mono.max(began_mono);
    }

    pub(crate) fn vote_began(&mut self, now: Now, tx_id: &TxId) {
        if !self.deciding.contains_key(tx_id) {
            self.voting.insert(tx_id.clone(), now.mono_ms);
        }
    }

    pub(crate) fn vote_recorded(&mut self, now: Now, tx_id: &TxId) {
        let Some(since) = self.voting.remove(tx_id) else {
            return;
        };
        let took_ms = now.mono_ms.saturating_sub(since);
        self.vote_ms = took_ms.max((15 * self.vote_ms + took_ms) / 16);
        self.step_ended(now, since);
        self.distance.note(now, took_ms);
        if took_ms <= self.distance.ms() + PROMPT_MS {
            self.prompt.push_back(now.mono_ms);
        }
    }

    pub(crate) fn vote_failed(&mut self, tx_id: &TxId) {
        self.voting.remove(tx_id);
    }

    pub(crate) fn finish(&mut self, now: Now, tx_id: &TxId) {
        if let Some(since) = self.deciding.remove(tx_id) {
            self.step_ended(now, since);
            self.finished.push_back(now.mono_ms);
        }
    }

    /// Removes a call from the queue, if it is there.
    pub(crate) fn leave(&mut self, request: CallId) {
        self.waiting.remove(request);
    }

    /// Takes the vote that was kept for a transaction.
    pub(crate) fn take_kept(&mut self, tx_id: &TxId) -> Option<Submit> {
        self.kept.remove(tx_id).map(|kept| kept.submit)
    }

    /// Keeps a vote for which no client waits any more.
    pub(crate) fn keep(&mut self, now: Now, tx_id: TxId, request: CallId, submit: Submit) {
        const OVERHEAD: usize = 512;
        let len = OVERHEAD
            + match &submit.handed {
                Handed::Statement(signed) => signed.statement.len() + signed.signature.len(),
                Handed::Choice(choice) => match choice.value() {
                    Some(Value::Data(data)) => data.len(),
                    _ => 0,
                },
            };
        self.kept_bytes += len;
        self.kept_order.push_back(KeptEntry {
            since_mono: now.mono_ms,
            tx_id: tx_id.clone(),
            request,
            len,
        });
        self.kept.insert(tx_id, KeptVote { request, submit });
    }

    fn forget_old(&mut self, now: Now, slack_ms: u64) {
        let is_older = |since: u64, ms: u64| now.mono_ms >= since + ms;
        let travel_ms = SEGMENTS * self.distance.ms();
        let latency_ms = TARGET_MS + travel_ms;
        while let Some(_old) = self.prompt.pop_front_if(|at| is_older(*at, travel_ms)) {}
        while let Some(_old) = self.finished.pop_front_if(|at| is_older(*at, latency_ms)) {}
        while let Some(oldest) = self.kept_order.pop_front_if(|oldest| {
            self.kept_bytes > MOST_KEPT_BYTES || is_older(oldest.since_mono, KEEP_MS)
        }) {
            self.kept_bytes -= oldest.len;
            let kept = self.kept.get(&oldest.tx_id);
            if kept.is_some_and(|kept| kept.request == oldest.request) {
                self.kept.remove(&oldest.tx_id);
            }
        }
        if now.mono_ms >= self.sweep_mono {
            self.sweep_mono = now.mono_ms + STUCK_MS / 10;
            let stuck_ms = STUCK_MS + 2 * slack_ms;
            let reached_mono = match is_older(self.ended_mono, stuck_ms) {
                true => now.mono_ms,
                false => self.overtaker_began_mono,
            };
            self.voting.retain(|_, at| *at + stuck_ms > reached_mono);
            self.deciding.retain(|_, at| *at + stuck_ms > reached_mono);
        }
    }
}

impl Engine {
    /// How many ballots wait for the nodes, and not for a trustee or a public chain.
    pub fn in_progress(&self) -> usize {
        self.admission.in_progress()
    }

    /// Whether a vote has recently waited long for its turn, or was turned away and may still be kept.
    pub fn is_overloaded(&self, now: Now) -> bool {
        let last = self.admission.overloaded_mono;
        last.is_some_and(|at| now.mono_ms < at + KEEP_MS)
    }

    /// Counts a ballot as in progress, or no longer, when it enters a state.
    pub(crate) fn note_progress(&mut self, now: Now, tx_id: &TxId, state: BallotState) {
        let is_short = self.state.rules().settle_window_ms() <= SHORT_SETTLE_MS;
        if is_final(state) {
            self.admission.finish(now, tx_id);
        } else if state == BallotState::Submitted
            || state == BallotState::ThresholdReached && is_short
        {
            self.admission.voting.remove(tx_id);
            self.admission.deciding.insert(tx_id.clone(), now.mono_ms);
        }
    }

    /// Queues a call whose vote is parked. If the queue is full, one call is turned away.
    pub(crate) fn await_turn(&mut self, now: Now, tx_id: TxId, client: String, request: CallId) {
        let call = QueuedCall {
            since_mono: now.mono_ms,
            tx_id,
            client,
        };
        self.admission.waiting.insert(request, call);
        if self.admission.waiting() > MOST_WAITING
            && let Some(surplus) = self.admission.waiting.surplus()
        {
            self.turn_away(now, surplus);
        }
    }

    /// Lets the waiting votes open their ballots as far as there is room.
    pub(crate) fn admit(&mut self, now: Now) {
        self.admission.forget_old(now, self.slack_ms());
        while let Some(since_mono) = self.admission.waiting.since_mono() {
            if now.mono_ms >= since_mono + LONG_WAIT_MS {
                self.admission.overloaded_mono = Some(now.mono_ms);
            }
            if !self.admission.has_room(self.state.rules().total()) {
                let at = self.admission.sweep_mono;
                return self.timers.wake_by(Timer::Admission, at);
            }
            if let Some(request) = self.admission.waiting.next_turn()
                && let Some(vote) = self.dequeue(request)
            {
                self.submit(now, Call::Admitted(request), vote.submit);
            }
        }
    }

    /// Tells the client of a vote that waits for its turn to retry, and keeps the vote.
    pub(crate) fn turn_away(&mut self, now: Now, request: CallId) {
        let Some(DequeuedVote { tx_id, submit }) = self.dequeue(request) else {
            return;
        };
        let why = format!(
            "the cluster is overloaded. This node keeps the vote on {tx_id} for {} s and may still \
             cast it, so do not pay in another way",
            KEEP_MS / 1_000
        );
        self.answer(request, Err(unavailable("OVERLOADED", &why)));
        self.admission.keep(now, tx_id, request, submit);
        self.admission.overloaded_mono = Some(now.mono_ms);
    }

    /// Takes a call out of the queue. Returns `None` if it does not wait for its turn.
    fn dequeue(&mut self, request: CallId) -> Option<DequeuedVote> {
        let tx_id = self.admission.waiting.remove(request)?.tx_id;
        let submit = self.locals.get_mut(&tx_id)?.parked.remove(&request)?;
        self.calls.remove(&request);
        self.touch(&tx_id);
        Some(DequeuedVote { tx_id, submit })
    }

    /// Refuses the votes for a value that wait or were kept for an id, if `refusal_of` has a reason.
    /// The gate checks a vote only when it is cast, and the stop may have ended by then. A caller's
    /// vote also passes that caller's own stop, which is right only if the vote came later.
    pub(crate) fn refuse_waiting_votes(
        &mut self,
        tx_id: &TxId,
        refusal_of: impl Fn(&Self, &Value) -> Option<Reject>,
    ) {
        // A call that repeats a recorded vote must learn that the vote counts.
        if self.own_recorded(tx_id).is_some() {
            return;
        }
        let refusal = |submit: &Submit| refusal_of(self, &value_of(submit)?);
        let kept = self.admission.kept.get(tx_id);
        let is_kept_refused = kept.is_some_and(|kept| refusal(&kept.submit).is_some());
        let local = self.locals.get(tx_id);
        let parked = local.into_iter().flat_map(|local| &local.parked);
        let refused = parked.filter_map(|(request, submit)| Some((*request, refusal(submit)?)));
        for (request, refusal) in Vec::from_iter(refused) {
            if let Some(local) = self.locals.get_mut(tx_id) {
                local.parked.remove(&request);
            }
            self.admission.leave(request);
            self.calls.remove(&request);
            self.answer(request, Err(refusal));
            self.note_refused(tx_id);
        }
        if is_kept_refused {
            self.admission.take_kept(tx_id);
            self.note_refused(tx_id);
        }
    }

    /// The ids for which a call is under way, or a vote is kept.
    pub(crate) fn ids_of_waiting_votes(&self) -> BTreeSet<TxId> {
        let called = self.calls.values().map(|waiting| &waiting.tx_id);
        called.chain(self.admission.kept.keys()).cloned().collect()
    }

    /// Casts the votes that wait or were kept for a ballot that another trustee has opened.
    pub(crate) fn follow_opened(&mut self, now: Now, tx_id: &TxId) {
        let is_awaited = !self.admission.waiting.is_empty() || !self.admission.kept.is_empty();
        if !is_awaited || self.state.ballot(tx_id).is_none() {
            return;
        }
        let local = self.locals.get_mut(tx_id);
        let Some(local) = local.filter(|local| local.journal == Journal::Known) else {
            return;
        };
        for (request, submit) in std::mem::take(&mut local.parked) {
            self.admission.leave(request);
            self.calls.remove(&request);
            self.submit(now, Call::Admitted(request), submit);
        }
        if let Some(submit) = self.admission.take_kept(tx_id) {
            self.submit(now, Call::Kept, submit);
        }
    }
}
