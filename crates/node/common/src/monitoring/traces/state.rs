//! Builds spans from the events of the replicated log: a ballot opens, changes state or
//! ends, or a vote is recorded. Misbehaviour is handled in `lies`.

use std::sync::Arc;
use std::time::Instant;

use quorate_engine::Now;
use quorate_protocol::ballot::{is_aborted, is_final, state_name};
use quorate_protocol::state::LogState;
use quorate_protocol::wire::{
    BallotState, BoardEntry, BoardEvent, StateChanged, VoteRecorded, board_event,
};
use quorate_protocol::{Choice, NodeId, TxId};
use quorate_telemetry::{Span, Stage};

use super::ballot::Way;
use super::headlines::Ended;
use super::{ENDED, Handled, Traces, VoteKey, WAITS_MS};

/// When the entries that are being applied were read and handled.
pub(super) struct Reading {
    pub(super) read: Instant,
    pub(super) handled: Handled,
    together: usize,
}

impl Traces {
    /// Processes entries that the engine has applied.
    pub fn believed(
        &mut self,
        entries: &[BoardEntry],
        state: &LogState,
        now: Now,
        in_service: bool,
    ) {
        if in_service && !self.live {
            self.live = true;
            // What is open from before this start has lost its root if the collector
            // began anew too; the same again does no harm.
            let open: Vec<_> = self.ballots.keys().cloned().collect();
            self.ballots.change_each(|it| it.is_old = true);
            for tx_id in open {
                self.root(&tx_id, state);
            }
        }
        let (read, handled) = match self.entries.take() {
            Some((arrival, Some(applied))) => (arrival.read, applied),
            _ => (self.handled.began, self.handled),
        };
        let reading = Reading {
            read,
            handled,
            together: entries.len(),
        };
        self.batch = None;
        self.note_closed(entries);
        for entry in entries {
            for (index, event) in (0..).zip(&entry.events) {
                self.happened((index, event), state, now, &reading);
            }
        }
    }

    fn happened(
        &mut self,
        (index, event): (u64, &BoardEvent),
        state: &LogState,
        now: Now,
        reading: &Reading,
    ) {
        use board_event::Event as E;
        if let Some(E::Banned(banned)) = &event.event {
            self.banned(event, index, banned);
            return;
        }
        let Ok(tx_id) = TxId::new(&event.tx_id) else {
            return;
        };
        match &event.event {
            Some(E::StateChanged(changed)) => self.moved(&tx_id, event, changed, state, now),
            Some(E::VoteRecorded(vote)) => self.recorded(&tx_id, event, vote, state, now, reading),
            Some(E::ViolationFound(found)) => {
                self.violation((index, event), &tx_id, found, state, reading);
            }
            Some(E::RequestChanged(changed)) => {
                self.request_changed((index, event), &tx_id, changed, state);
                self.request_headline(&tx_id, event, changed, state);
            }
            Some(E::EndingChanged(changed)) => {
                self.ending_changed((index, event), &tx_id, changed, state);
            }
            Some(E::Reserved(_)) => self.passes(&tx_id, event, "reserved", None),
            Some(E::Certified(_)) => self.passes(&tx_id, event, "certified", None),
            Some(E::GivenUp(_)) => self.passes(&tx_id, event, "given up", None),
            Some(E::LeaseChanged(lease)) => {
                let holder = NodeId::new(&lease.node_id).ok();
                let name = match holder {
                    Some(_) => "lease taken",
                    None => "lease given back",
                };
                self.passes(&tx_id, event, name, holder);
            }
            Some(E::Expired(_)) => {
                self.closed(&tx_id, event, "EXPIRED", None, state);
                self.forget(&tx_id);
            }
            Some(E::Collected(_)) => self.forget(&tx_id),
            _ => {}
        }
    }

    /// The log says one more thing of a ballot's way to the chain.
    fn passes(
        &mut self,
        tx_id: &TxId,
        event: &BoardEvent,
        name: &'static str,
        who: Option<NodeId>,
    ) {
        let who = who.map(|who| ("quorate.submitter", self.names.of(&who).into()));
        if self.is_on()
            && let Some(ballot) = self.ballots.get_mut(tx_id)
        {
            ballot.passes(event.time_ms, name, who.into_iter().collect());
        }
    }

    /// The ballot's own span, which every node exports as soon as the ballot is open. A request's span
    /// comes with it, because the collector may have missed that span days ago. It has no state,
    /// because it could never be updated.
    fn root(&mut self, tx_id: &TxId, state: &LogState) {
        let Some(in_log) = state.ballot(tx_id) else {
            return;
        };
        let Some(ballot) = self.ballots.get(tx_id) else {
            return;
        };
        let Some(opened_ms) = ballot.opened_ms.filter(|_| !is_final(ballot.state)) else {
            return;
        };
        let context = ballot.root;
        let rules = &in_log.rules;
        let mut span = self
            .common(tx_id, ("decision", 0, 0), (opened_ms, opened_ms))
            .with("quorate.threshold", rules.threshold())
            .with("quorate.total", rules.total());
        span.span_id = context.span_id;
        let request = self.request_of(tx_id, state);
        span.parent = request.as_ref().map(|request| request.span_id);
        self.emit(tx_id, request.into_iter().chain([span]).collect());
    }

    fn moved(
        &mut self,
        tx_id: &TxId,
        event: &BoardEvent,
        changed: &StateChanged,
        log_state: &LogState,
        now: Now,
    ) {
        let is_on = self.is_on();
        let ballot = self.ballot(tx_id);
        let state = changed.to();
        ballot.state = state;
        ballot.since_ms = event.time_ms;
        if is_on {
            ballot.passes(event.time_ms, state_name(state), Vec::new());
        }
        let opens = changed.from() == BallotState::Unspecified;
        if opens {
            ballot.opened_ms = Some(event.time_ms);
            if self.settings.is_some() {
                self.tops.opened(tx_id, event.time_ms);
            }
            if is_on {
                self.root(tx_id, log_state);
            }
        } else if ballot.opened_ms.is_none() {
            // It was forgotten here, and goes on after all.
            ballot.opened_ms = log_state.ballot(tx_id).map(|ballot| ballot.opened_ms);
        }
        self.wait_from(tx_id, now, (!is_final(state)).then_some(WAITS_MS));
        if is_final(state) {
            self.end_submission(tx_id, state_name(state));
            let reason = is_aborted(state) || state == BallotState::Failed;
            let reason =
                reason.then(|| quorate_protocol::words::shown_reason(&changed.reason).into());
            self.closed(tx_id, event, state_name(state), reason, log_state);
            self.ended.push_back(tx_id.clone());
            // Ended ballots are kept mainly for spans that finish late.
            while self.ended.len() > if is_on { ENDED } else { ENDED / 8 } {
                let Some(oldest) = self.ended.pop_front() else {
                    break;
                };
                let over = |b: &super::Ballot| is_final(b.state);
                if self.ballots.get(&oldest).is_some_and(over) {
                    self.forget(&oldest);
                }
            }
        }
    }

    /// The whole of a ballot, when it ended.
    fn closed(
        &mut self,
        tx_id: &TxId,
        event: &BoardEvent,
        state: &'static str,
        failed: Option<Arc<str>>,
        log_state: &LogState,
    ) {
        if !self.is_on() {
            return;
        }
        let Some(ballot) = self.ballots.get(tx_id) else {
            return;
        };
        let Some(opened_ms) = ballot.opened_ms else {
            return;
        };
        let events = ballot.path.clone();
        let count = ballot.voters.len();
        let voters: Vec<_> = ballot.voters.keys().cloned().collect();
        let round = log_state.ballot(tx_id).map_or(0, |ballot| ballot.round);
        let times = (opened_ms, event.time_ms);
        let mut span = self
            .common(tx_id, ("decision.closed", event.revision, 0), times)
            .with("quorate.state", state)
            .with("quorate.votes", count)
            .with("quorate.voters", self.names.list(voters.iter()))
            .with("quorate.round", u64::from(round))
            .with("quorate.took_ms", event.time_ms.saturating_sub(opened_ms));
        span.events = events;
        let ill = failed.is_some();
        span.error = failed.clone();
        if ill {
            self.show(tx_id);
        }
        self.emit(tx_id, vec![span]);
        let ended = Ended {
            event,
            opened_ms,
            state,
            error: failed,
        };
        self.ballot_headline(tx_id, &ended, log_state);
    }

    fn recorded(
        &mut self,
        tx_id: &TxId,
        event: &BoardEvent,
        recorded: &VoteRecorded,
        state: &LogState,
        now: Now,
        reading: &Reading,
    ) {
        let choice = recorded.choice.as_ref().map(Choice::try_from);
        let (Ok(voter), Some(Ok(choice))) = (NodeId::new(&recorded.node_id), choice) else {
            return;
        };
        let key = (tx_id.clone(), voter, choice);
        let live = self.live;
        let ballot = self.ballot(tx_id);
        if ballot.opened_ms.is_none() {
            // It ended so long ago that it was forgotten here.
            ballot.opened_ms = state.ballot(tx_id).map(|ballot| ballot.opened_ms);
        }
        if live {
            self.arrive(&key, Way::Log, reading.read, None);
        }
        let (_, voter, choice) = &key;
        let ballot = self.ballot(tx_id);
        ballot.voters.insert(voter.clone(), choice.clone());
        let recorded_votes = ballot.voters.len();
        if !live {
            ballot
                .tracks
                .retain(|t| t.voter != *voter || t.choice != *choice);
            return;
        }
        if let Some(track) = ballot.track(voter, choice) {
            track.counted = Some((reading.handled.ended, event.revision));
            // A client that was told otherwise was told too early.
            track.failed = None;
        }
        self.count(&key, event.revision, reading);
        self.check(&key, reading, |span| span.with("quorate.result", "clean"));
        // The state is that after the whole segment, so each of its votes would measure the same.
        let in_log = state.ballot(tx_id).map(|ballot| ballot.votes.len());
        if self.is_on() || in_log <= Some(recorded_votes) {
            self.look(&key, state, now);
        }
        self.settle(tx_id);
    }

    fn count(&mut self, key: &VoteKey, revision: u64, reading: &Reading) {
        let times = (reading.read, reading.handled.ended);
        self.measure(Stage::Count, times.0, times.1);
        let leader = self.batch.map(|(_, leader)| leader);
        let together = reading.together;
        let span = self.under(key, Stage::Count.name(), times, |mut span| {
            span.links.extend(leader);
            span.with("quorate.revision", revision)
                .with("quorate.batch", together)
        });
        if let (None, Some(first)) = (leader, span) {
            self.batch = Some((reading.read, first));
        }
        // It belongs to the recording, where this node did that.
        if let Some(track) = self.track(key) {
            let store = |span: &&Span| span.name == Stage::Store.name();
            if let Some(store) = track.spans.iter().find(store).map(|span| span.span_id)
                && let Some(count) = track.spans.last_mut()
                && count.name == Stage::Count.name()
            {
                count.parent = Some(store);
            }
        }
    }

    pub(super) fn check(
        &mut self,
        key: &VoteKey,
        reading: &Reading,
        add: impl FnOnce(Span) -> Span,
    ) {
        let times = (reading.handled.began, reading.handled.ended);
        self.measure(Stage::ByzantineCheck, times.0, times.1);
        self.under(key, Stage::ByzantineCheck.name(), times, add);
    }

    /// Looks at the ballot as the engine does after each vote: counts by value, and
    /// asks the table for the next move.
    fn look(&mut self, key: &VoteKey, log_state: &LogState, now: Now) {
        let (tx_id, ..) = key;
        let Some(ballot) = log_state.ballot(tx_id) else {
            return;
        };
        let began = Instant::now();
        let (values, count) = {
            let counts = ballot.counts();
            (counts.len(), counts.values().copied().max().unwrap_or(0))
        };
        let counted = Instant::now();
        let next = log_state.next_move(tx_id, now.wall_ms);
        let judged = Instant::now();
        self.measure(Stage::Aggregate, began, counted);
        self.measure(Stage::ThresholdCheck, counted, judged);
        if !self.is_on() {
            return;
        }
        let threshold = ballot.rules.threshold();
        let state = state_name(ballot.state);
        let voters = self.names.list(ballot.votes.keys());
        let missing = self.names.list(ballot.without_vote());
        let recorded = ballot.votes.len();
        self.under(key, Stage::Aggregate.name(), (began, counted), |span| {
            span.with("quorate.count", count)
                .with("quorate.votes", recorded)
                .with("quorate.values", values)
        });
        let times = (counted, judged);
        self.under(key, Stage::ThresholdCheck.name(), times, |span| {
            let span = span
                .with("quorate.state", state)
                .with("quorate.count", count)
                .with("quorate.threshold", threshold)
                .with("quorate.reached", count >= threshold)
                .with("quorate.voters", voters)
                .with("quorate.missing", missing);
            match next {
                Some(next) => span.with("quorate.next", state_name(next.to)),
                None => span,
            }
        });
    }
}
