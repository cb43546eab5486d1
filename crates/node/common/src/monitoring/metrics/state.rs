//! Updates the metrics of ballots and members from the entries that this node applies.

use std::collections::HashMap;
use std::sync::Arc;

use quorate_protocol::ballot::{STATES, is_final, state_name};
use quorate_protocol::state::LogState;
use quorate_protocol::wire::{
    AccusationKind, BallotState, BoardEntry, BoardEvent, StateChanged, ViolationType, board_event,
};
use quorate_protocol::words::violation_word;
use quorate_protocol::{NodeId, Rules, TxId};

use super::{Meter, seconds};

/// What must be remembered of ballots that are not final.
#[derive(Debug, Default)]
pub(super) struct InLog {
    open: HashMap<Box<str>, Times>,
    /// Whether a ballot was reopened since the last count.
    is_miscounted: bool,
}

/// Milliseconds since the Unix epoch, by the log's time.
#[derive(Clone, Copy, Debug, Default)]
struct Times {
    opened: Option<u64>,
    submitted: Option<u64>,
    /// It collects votes, and has not that of this node's trustee.
    wanted: bool,
}

impl Meter {
    /// Sets the gauges to a log that begins at a snapshot.
    pub fn resume(&self, from: &LogState) {
        let mut log_state = self.state.lock();
        self.board_revision.set(from.revision() as f64);
        for (state, count) in from.census() {
            self.ballots.of([state_name(state)]).set(count as f64);
        }
        for ballot in from.ballots().filter(|ballot| !is_final(ballot.state)) {
            self.active_votes.inc_by(f64::from(collects(ballot.state)));
            self.etcd_active_transactions.inc();
            let has_voted = self
                .own
                .as_ref()
                .is_some_and(|own| ballot.votes.contains_key(own));
            let times = Times {
                opened: Some(ballot.opened_ms),
                submitted: (ballot.state == BallotState::Submitted).then_some(ballot.since_ms),
                wanted: ballot.state == BallotState::Collecting && !has_voted,
            };
            log_state.open.insert(ballot.tx_id.as_str().into(), times);
        }
        let members = from.rules().members().map(|member| &member.node_id);
        for (node_id, member) in members.filter_map(|id| Some((id, from.member(id)?))) {
            let trustee = || [node_id.to_string()];
            let banned = f64::from(member.ban.is_some());
            self.member_banned.of(trustee()).set(banned);
            let reputation = f64::from(member.reputation) / 1000.0;
            self.peer_reputation.of(trustee()).set(reputation);
            if member.total_votes > 0 {
                let last = seconds(member.latest_vote_ms.min(from.time_ms()));
                self.last_vote_timestamp.of(trustee()).set(last);
            }
        }
    }

    /// Processes applied entries in order. Gauges follow all entries, and counters only new
    /// ones.
    pub fn believed(&self, entries: &[BoardEntry], rules: &Arc<Rules>) {
        let mut state = self.state.lock();
        for entry in entries {
            let is_news = self.is_news(entry);
            for event in &entry.events {
                self.event(&mut state, event, is_news);
                if let Some(board_event::Event::RulesChanged(changed)) = &event.event
                    && let Some(rules) = rules.history().find(|it| it.epoch() == changed.epoch)
                {
                    changed.left.iter().for_each(|node_id| self.left(node_id));
                    self.rules(rules);
                    if self
                        .own
                        .as_ref()
                        .is_some_and(|own| changed.joined.contains(&own.to_string()))
                    {
                        state
                            .open
                            .values_mut()
                            .for_each(|times| times.wanted = false);
                    }
                }
            }
        }
        if let Some(last) = entries.last() {
            self.board_revision.set(last.revision as f64);
        }
    }

    /// Counts the ballots again after one was reopened. Its events do not say whether it had been
    /// collected, and so had left the gauge already.
    pub fn recount(&self, entries: &[BoardEntry], from: &LogState) {
        let mut log_state = self.state.lock();
        let is_current = entries
            .last()
            .is_some_and(|it| it.revision == from.revision());
        if is_current && std::mem::take(&mut log_state.is_miscounted) {
            let census = from.census();
            for state in STATES {
                let count = census.get(&state).copied().unwrap_or(0);
                self.ballots.of([state_name(state)]).set(count as f64);
            }
        }
    }

    /// How long the oldest ballot that is SUBMITTED has been so, in milliseconds; 0 when
    /// there is none.
    pub fn submission_age_ms(&self, now_ms: u64) -> u64 {
        let state = self.state.lock();
        let oldest = state
            .open
            .values()
            .filter_map(|times| times.submitted)
            .min();
        oldest.map_or(0, |submitted| now_ms.saturating_sub(submitted))
    }

    /// Ballots that have waited for the vote of this node's trustee for so long, the oldest
    /// first.
    pub(crate) fn wanted(&self, now_ms: u64, patience_ms: u64) -> Vec<TxId> {
        let own = self
            .own
            .as_ref()
            .filter(|own| self.members().contains(*own))
            .map(|own| [own.to_string()]);
        // Nobody waits for a banned one.
        let counts = own.is_some_and(|own| self.member_banned.of(own).get() == 0.0);
        let state = self.state.lock();
        let waits = |times: &Times| {
            let opened = times.opened.filter(|_| times.wanted && counts)?;
            (now_ms.saturating_sub(opened) >= patience_ms).then_some(opened)
        };
        let open = state.open.iter();
        let waiting = open.filter_map(|(tx_id, times)| Some((waits(times)?, tx_id)));
        let mut waiting: Vec<_> = waiting.collect();
        waiting.sort_unstable();
        self.votes_wanted.set(super::number(waiting.len()));
        let names = waiting.into_iter();
        names
            .filter_map(|(_, tx_id)| TxId::new(tx_id).ok())
            .collect()
    }

    fn event(&self, log_state: &mut InLog, event: &BoardEvent, is_news: bool) {
        use board_event::Event as E;
        let Some(what) = &event.event else { return };
        match what {
            E::VoteRecorded(vote) => {
                let trustee = self.member(&vote.node_id);
                let last = self.last_vote_timestamp.of([trustee.clone()]);
                last.set(seconds(event.time_ms));
                let own = self.own.as_ref().map(NodeId::as_str);
                if own == Some(&vote.node_id)
                    && let Some(times) = log_state.open.get_mut(&*event.tx_id)
                {
                    times.wanted = false;
                }
                if is_news {
                    self.votes_received.of([trustee]).inc();
                }
            }
            E::StateChanged(change) => self.moved(log_state, event, change, is_news),
            E::Expired(_) => {
                let state = state_name(BallotState::Collecting);
                self.ballots.of([state]).dec();
                self.active_votes.dec();
                self.etcd_active_transactions.dec();
                log_state.open.remove(&*event.tx_id);
                if is_news {
                    self.ballots_expired.inc();
                }
            }
            E::Collected(collected) => {
                self.ballots.of([state_name(collected.state())]).dec();
            }
            E::ViolationFound(found) if is_news => {
                let kind = found.r#type();
                let label = violation_word(kind);
                let trustee = self.member(&found.node_id);
                self.violations.of([trustee, label.into()]).inc();
                let of_a_vote = [ViolationType::DoubleVoting, ViolationType::MinorityVote];
                if of_a_vote.contains(&kind) {
                    self.votes_rejected_byzantine.of([label]).inc();
                }
            }
            E::Accused(accused) if is_news => {
                let label = violation_word(match accused.kind() {
                    AccusationKind::InvalidSignature => ViolationType::InvalidSignature,
                    AccusationKind::Operator => ViolationType::Operator,
                    AccusationKind::Malformed | AccusationKind::Unspecified => {
                        ViolationType::Malformed
                    }
                });
                let trustee = self.member(&accused.node_id);
                self.accusations.of([trustee, label.into()]).inc();
                if accused.kind() != AccusationKind::Operator {
                    self.votes_rejected_byzantine.of([label]).inc();
                }
            }
            E::Banned(banned) => {
                self.member_banned
                    .of([self.member(&banned.node_id)])
                    .set(1.0);
                if is_news {
                    self.banned_peers.inc();
                }
            }
            E::Unbanned(unbanned) => {
                let trustee = self.member(&unbanned.node_id);
                self.member_banned.of([trustee]).set(0.0);
            }
            E::ReputationChanged(changed) => {
                let trustee = self.member(&changed.node_id);
                let reputation = f64::from(changed.thousandths) / 1000.0;
                self.peer_reputation.of([trustee]).set(reputation);
            }
            _ => {}
        }
    }

    fn moved(
        &self,
        log_state: &mut InLog,
        event: &BoardEvent,
        change: &StateChanged,
        is_news: bool,
    ) {
        let (from, to) = (change.from(), change.to());
        log_state.is_miscounted |= is_final(from);
        if from != BallotState::Unspecified {
            self.ballots.of([state_name(from)]).dec();
        }
        self.ballots.of([state_name(to)]).inc();
        let step = |gauge: &quorate_telemetry::metrics::Gauge, was: bool, is: bool| {
            gauge.inc_by(f64::from(is) - f64::from(was));
        };
        step(&self.active_votes, collects(from), collects(to));
        let open = |state| state != BallotState::Unspecified && !is_final(state);
        step(&self.etcd_active_transactions, open(from), open(to));

        let times = log_state
            .open
            .entry(event.tx_id.as_str().into())
            .or_default();
        if from == BallotState::Unspecified {
            times.opened = Some(event.time_ms);
            times.wanted = true;
        }
        // Who votes later changes nothing.
        times.wanted &= to == BallotState::Collecting;
        if to == BallotState::Submitted {
            times.submitted = Some(event.time_ms);
        }
        let times = *times;
        if is_final(to) {
            log_state.open.remove(&*event.tx_id);
        }
        if !is_news {
            return;
        }
        let since = |time: u64| seconds(event.time_ms.saturating_sub(time));
        self.ballot_moves.of([state_name(to)]).inc();
        match to {
            BallotState::ThresholdReached => {
                self.threshold_reached.inc();
            }
            BallotState::AbortedByzantine => {
                self.transactions_aborted_byzantine.inc();
            }
            BallotState::Submitted | BallotState::Confirmed | BallotState::Failed
                if times.submitted.is_some() =>
            {
                self.blockchain_submissions.of([state_name(to)]).inc();
            }
            _ => {}
        }
        if let (BallotState::Confirmed, Some(submitted)) = (to, times.submitted) {
            self.submission_latency.observe(since(submitted));
        }
        if let (true, Some(opened)) = (is_final(to), times.opened) {
            let duration = self.ballot_duration.of([state_name(to)]);
            duration.observe(since(opened));
        }
    }
}

/// Whether votes still count, or the settle window runs.
fn collects(state: BallotState) -> bool {
    matches!(
        state,
        BallotState::Collecting | BallotState::ThresholdReached
    )
}

#[cfg(test)]
mod tests {
    use quorate_protocol::wire::{Collected, Expired, VoteRecorded};

    use super::*;

    fn entry(revision: u64, time_ms: u64, tx_id: &str, event: board_event::Event) -> BoardEntry {
        BoardEntry {
            revision,
            time_ms,
            op: None,
            events: vec![BoardEvent {
                revision,
                time_ms,
                tx_id: tx_id.to_owned(),
                event: Some(event),
            }],
        }
    }

    fn change(from: BallotState, to: BallotState) -> board_event::Event {
        board_event::Event::StateChanged(StateChanged {
            from: from.into(),
            to: to.into(),
            ..StateChanged::default()
        })
    }

    fn value(meter: &Meter, series: &str) -> f64 {
        let text = meter.export();
        let line = text.lines().find_map(|l| l.strip_prefix(series));
        line.unwrap_or_else(|| panic!("no {series} in\n{text}"))
            .trim()
            .parse()
            .unwrap()
    }

    #[test]
    fn gauges_follow_history_and_counters_only_news() {
        use BallotState::{
            AbortedByzantine, Collecting, Confirmed, Submitted, ThresholdReached, Unspecified,
        };
        let mut meter = Meter::default();
        meter.begin();
        meter.started_ms = 1_000;
        for (revision, time, tx_id, from, to) in [
            (1, 10, "old", Unspecified, Collecting),
            (2, 20, "old", Collecting, AbortedByzantine),
            (3, 900, "tx", Unspecified, Collecting),
            (4, 1_100, "tx", Collecting, ThresholdReached),
            (5, 1_200, "tx", ThresholdReached, Submitted),
            (6, 1_500, "tx", Submitted, Confirmed),
            (7, 1_600, "open", Unspecified, Collecting),
        ] {
            meter.believed(
                &[entry(revision, time, tx_id, change(from, to))],
                quorate_testkit::Cluster::new(1, 1).rules(),
            );
        }
        let vote = VoteRecorded {
            node_id: "nobody-we-know".into(),
            ..VoteRecorded::default()
        };
        meter.believed(
            &[entry(
                8,
                1_700,
                "open",
                board_event::Event::VoteRecorded(vote),
            )],
            quorate_testkit::Cluster::new(1, 1).rules(),
        );
        for (series, expected) in [
            ("quorate_ballots{state=\"ABORTED_BYZANTINE\"}", 1.0),
            ("quorate_ballots{state=\"CONFIRMED\"}", 1.0),
            ("quorate_ballots{state=\"COLLECTING\"}", 1.0),
            ("quorate_ballots{state=\"SUBMITTED\"}", 0.0),
            ("quorate_active_votes", 1.0),
            ("quorate_etcd_active_transactions", 1.0),
            ("quorate_transactions_aborted_byzantine_total", 0.0),
            ("quorate_threshold_reached_total", 1.0),
            (
                "quorate_blockchain_submissions_total{state=\"CONFIRMED\"}",
                1.0,
            ),
            ("quorate_submission_latency_seconds_sum", 0.3),
            (
                "quorate_ballot_duration_seconds_sum{state=\"CONFIRMED\"}",
                0.6,
            ),
            ("quorate_votes_received_total{node_id=\"other\"}", 1.0),
            ("quorate_board_revision", 8.0),
        ] {
            assert!(
                (value(&meter, series) - expected).abs() < 1e-9,
                "{series} is {}",
                value(&meter, series)
            );
        }
        // What leaves the state leaves the gauges.
        let expired = board_event::Event::Expired(Expired {});
        let collected = Collected {
            state: Confirmed.into(),
        };
        meter.believed(
            &[
                entry(9, 1_800, "open", expired),
                entry(10, 1_900, "tx", board_event::Event::Collected(collected)),
            ],
            quorate_testkit::Cluster::new(1, 1).rules(),
        );
        assert_eq!(value(&meter, "quorate_ballots{state=\"COLLECTING\"}"), 0.0);
        assert_eq!(value(&meter, "quorate_ballots{state=\"CONFIRMED\"}"), 0.0);
        assert_eq!(value(&meter, "quorate_active_votes"), 0.0);
        let log_state = meter.state.lock();
        assert!(log_state.open.is_empty(), "{:?}", log_state.open);
    }
    #[test]
    fn the_oldest_submission_ages_until_it_is_concluded() {
        use BallotState::{Collecting, Confirmed, Submitted, ThresholdReached, Unspecified};
        let meter = Meter::default();
        let mut revision = 0;
        let mut moves = |time, tx_id, from, to| {
            revision += 1;
            meter.believed(
                &[entry(revision, time, tx_id, change(from, to))],
                quorate_testkit::Cluster::new(1, 1).rules(),
            );
        };
        moves(1_000, "a", Unspecified, Collecting);
        assert_eq!(meter.submission_age_ms(9_000), 0, "it still collects votes");
        moves(1_500, "a", Collecting, ThresholdReached);
        moves(2_000, "a", ThresholdReached, Submitted);
        moves(2_500, "b", Unspecified, Collecting);
        moves(3_000, "b", Collecting, Submitted);
        assert_eq!(meter.submission_age_ms(9_000), 7_000);
        assert_eq!(meter.submission_age_ms(1_999), 0, "this clock is behind");
        moves(9_000, "a", Submitted, Confirmed);
        assert_eq!(meter.submission_age_ms(9_000), 6_000);
        moves(9_100, "b", Submitted, Confirmed);
        assert_eq!(meter.submission_age_ms(9_200), 0);
        // A reorganisation undid it: it is under way again from then on.
        moves(9_500, "a", Confirmed, Submitted);
        assert_eq!(meter.submission_age_ms(9_700), 200);
    }
}
