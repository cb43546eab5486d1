//! Tests how segments are applied: the log's time, votes, statements that t members must make
//! together, and messages that have no effect.

mod cost;
mod custody;
mod epochs;
mod failures;
mod holders;
mod overdue;
mod reports;
mod requests;

use proptest::prelude::*;
use quorate_protocol::state::{
    Applied, LogState, MAX_LEASE_MS, RETENTION_MS, Refusal, ReplayError,
};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{
    AbortReason, AccusationKind, BallotState, BoardEntry, ChainOutcome, LogMessage,
    OperatorActKind, Reservation,
};
use quorate_protocol::{Choice, segment};
use quorate_testkit::{Cluster, FakeVerifier, NOW, Options, number, tx};

use crate::state::support::kinds;

/// A log, and the state that reads it.
struct Log {
    cluster: Cluster,
    state: LogState,
    segments: Vec<Vec<u8>>,
    entries: Vec<BoardEntry>,
    now: u64,
}

impl Log {
    fn new(n: usize, t: usize, options: Options) -> Self {
        let cluster = Cluster::with(n, t, options);
        let state = LogState::new(cluster.rules().clone());
        let (segments, entries) = (Vec::new(), Vec::new());
        let mut log = Self {
            cluster,
            state,
            segments,
            entries,
            now: NOW,
        };
        log.tell((0..n).collect::<Vec<_>>());
        log
    }

    fn read(&mut self, segment: Vec<u8>) -> Applied {
        let applied = self.state.apply_segment(&segment, &FakeVerifier);
        self.segments.push(segment);
        self.entries.extend(applied.entries.clone());
        applied
    }

    /// Member 0 writes this; the kinds of all that happened.
    fn write(&mut self, said: impl IntoIterator<Item = Said>) -> Vec<&'static str> {
        let segment = self.cluster.segment(0, &self.state.head(), said, self.now);
        let applied = self.read(segment);
        assert_eq!(applied.void, None);
        let events = applied.entries.into_iter().flat_map(|entry| entry.events);
        let events: Vec<_> = events.map(|event| event.event.unwrap()).collect();
        kinds(&events)
    }

    fn head(&self, i: usize) -> Said {
        Said::Head(self.cluster.head(i, &self.state.head(), self.now))
    }

    /// These say what time it is.
    fn tell(&mut self, who: impl IntoIterator<Item = usize>) -> Vec<&'static str> {
        let heads: Vec<_> = who.into_iter().map(|i| self.head(i)).collect();
        self.write(heads)
    }

    fn vote(&self, i: usize, choice: impl Into<Choice>) -> Said {
        Said::Vote(self.cluster.vote(i, &tx("a"), choice, self.now))
    }

    fn votes(&self, who: impl IntoIterator<Item = usize>, value: u64) -> Vec<Said> {
        who.into_iter()
            .map(|i| self.vote(i, number(value)))
            .collect()
    }

    fn state(&self) -> BallotState {
        self.state.ballot(&tx("a")).unwrap().state
    }

    fn reservation(&self) -> Reservation {
        self.state
            .ballot(&tx("a"))
            .unwrap()
            .reservation
            .clone()
            .unwrap()
    }

    fn decisions(&self, who: impl IntoIterator<Item = usize>, value: u64) -> Vec<Said> {
        let (a, reserved) = (tx("a"), self.reservation());
        let decide = |i| {
            self.cluster
                .decision(i, &a, &number(value), Some(&reserved))
        };
        who.into_iter().map(|i| Said::Decision(decide(i))).collect()
    }

    fn seen(&self, who: impl IntoIterator<Item = usize>, outcome: ChainOutcome) -> Vec<Said> {
        let (a, reserved) = (tx("a"), self.reservation());
        let round = self.state.ballot(&a).unwrap().round;
        let see = |i| {
            self.cluster
                .observation_in_round(i, &a, &reserved, outcome, round)
        };
        who.into_iter().map(|i| Said::Observation(see(i))).collect()
    }
}

#[test]
fn a_ballot_takes_four_segments_from_its_votes_to_its_end() {
    let mut log = Log::new(5, 4, Options::default().times(300_000, 1_000, 30_000));
    let votes = log.votes(0..4, 7);
    assert_eq!(
        log.write(votes),
        ["state", "vote", "vote", "vote", "vote", "state"]
    );
    assert_eq!(log.state(), BallotState::ThresholdReached);
    // Nobody has to ask for the reservation: it is time.
    log.now += 999;
    assert!(log.write([]).is_empty());
    log.now += 1;
    assert_eq!(log.write([])[..2], ["reserved", "state"]);
    assert_eq!(log.reservation().nonce, 7);

    // Three decisions are nothing, nor are four in two segments.
    let three = log.decisions(0..3, 7);
    assert!(log.write(three).is_empty());
    let one = log.decisions(3..4, 7);
    assert!(log.write(one).is_empty());
    let all = log.decisions(0..5, 7);
    assert_eq!(log.write(all), ["certified", "lease"]);
    let lease = log.state.ballot(&tx("a")).unwrap().lease.clone().unwrap();
    assert_eq!(
        (lease.holder, lease.until_ms),
        (log.cluster.node_id(0), log.now + MAX_LEASE_MS)
    );

    let seen = log.seen(1..5, ChainOutcome::Confirmed);
    assert_eq!(log.write(seen), ["concluded", "state", "lease"]);
    assert_eq!(log.state(), BallotState::Confirmed);

    // The roll is called when t clocks have come to the deadline, not fewer.
    log.now += 300_000 + 30_001;
    assert!(log.tell(0..3).is_empty());
    assert_eq!(log.tell(3..4), ["violation", "reputation"]);
    log.now += RETENTION_MS;
    assert_eq!(log.tell(0..4), ["collected"]);
    assert_eq!(log.state.collected(&tx("a")), Some(BallotState::Confirmed));
    assert_eq!(log.state.next_alarm_ms(0), None);
}

#[test]
fn dissent_beside_the_last_vote_counts_and_the_liar_is_banned_after_the_move() {
    let mut log = Log::new(5, 3, Options::default().times(300_000, 0, 30_000));
    let mut votes = log.votes(0..3, 7);
    votes.push(log.vote(3, number(8)));
    let events = log.write(votes);
    assert_eq!(log.state(), BallotState::AbortedByzantine);
    assert_eq!(
        events[events.len() - 4..],
        ["violation", "state", "reputation", "banned"]
    );
    let aborts = |log: &Log, reason| -> Vec<_> {
        let abort = |i| Said::Abort(log.cluster.abort(i, &tx("a"), reason));
        (0..3).map(abort).collect()
    };
    let wrong = aborts(&log, AbortReason::Split);
    assert!(log.write(wrong).is_empty());
    let right = aborts(&log, AbortReason::Byzantine);
    assert_eq!(log.write(right), ["abort"]);

    // Three operators lift the ban, three accusations bring one.
    let banned = log.cluster.node_id(3);
    let ban = log.state.member(&banned).unwrap().ban.clone().unwrap();
    let digest = quorate_protocol::detector::proof_digest(&ban.proof);
    let unban = OperatorActKind::Unban;
    let acts: Vec<_> = (0..3)
        .map(|i| {
            Said::Act(
                log.cluster
                    .act(i, unban, banned.as_str(), vec![digest], log.now),
            )
        })
        .collect();
    assert!(log.write(acts[..2].to_vec()).is_empty());
    assert_eq!(log.write(acts), ["unbanned", "reputation"]);
    let accuse = |i| {
        let kind = AccusationKind::Malformed;
        Said::Accusation(log.cluster.accusation(i, 3, kind, log.now))
    };
    let accusations: Vec<_> = (0..3).map(accuse).collect();
    let events = log.write(accusations);
    assert_eq!(events.last(), Some(&"banned"));
}

#[test]
fn a_nonce_that_another_takes_is_reserved_anew() {
    let mut log = Log::new(3, 2, Options::default().times(300_000, 0, 30_000));
    let votes = log.votes(0..3, 7);
    log.write(votes);
    let taken = log.seen(0..2, ChainOutcome::NonceTaken);
    assert_eq!(log.write(taken), ["reserved"]);
    assert_eq!(log.reservation().nonce, 8);
    let decisions = log.decisions(0..2, 7);
    assert_eq!(log.write(decisions), ["certified", "lease"]);
}

#[test]
fn what_does_not_follow_or_is_unsigned_has_no_effect_and_uses_its_number_up() {
    let mut log = Log::new(3, 2, Options::default());
    let (votes, before) = (log.votes(0..2, 7), log.state.head());
    let good = log.cluster.segment(0, &before, votes.clone(), log.now);
    let mut other = before;
    other.digest[0] ^= 1;
    let elsewhere = log.cluster.segment(0, &other, votes.clone(), log.now);
    let outsider = Cluster::with(
        3,
        2,
        Options {
            name: "other".into(),
            ..Options::default()
        },
    );
    let unsigned = outsider.segment(0, &before, votes, log.now);
    let mut broken = good.clone();
    let last = broken.len() - 1;
    broken[last] ^= 1;
    let tried = [
        (Vec::new(), "follow"),
        (b"garbage".to_vec(), "read"),
        (elsewhere, "follow"),
        (unsigned, "signed"),
        (broken, "read"),
    ];
    let mut heads = vec![before];
    for (segment, why) in tried {
        let mut state = log.state.clone();
        let applied = state.apply_segment(&segment, &FakeVerifier);
        assert!(
            applied.void.as_ref().unwrap().to_string().contains(why),
            "{applied:?}"
        );
        assert!(applied.entries.is_empty() && applied.batches.is_empty());
        assert_eq!(state.head().number, before.number + 1);
        assert!(!heads.contains(&state.head()));
        heads.push(state.head());
        // The log goes on behind it, and only there.
        assert_eq!(
            state.apply_segment(&good, &FakeVerifier).void,
            Some(segment::Void::Elsewhere)
        );
    }
    assert_eq!(log.read(good).void, None);
    assert_eq!(log.state(), BallotState::ThresholdReached);
}

#[test]
fn one_clock_alone_does_not_move_the_logs_time() {
    let skew = 30_000;
    let mut log = Log::new(5, 4, Options::default().times(300_000, 0, skew));
    assert_eq!(log.state.time_ms(), NOW);
    log.now += 1_000_000;
    // A writer, and one head beside its own, both far ahead: two of them could.
    log.write([]);
    assert_eq!(log.state.time_ms(), NOW + skew);
    log.tell([0]);
    assert_eq!(log.state.time_ms(), NOW + skew);
    log.tell([1]);
    assert_eq!(log.state.time_ms(), log.now);
    // All were wrong together, and are right again: t say so, since it stands.
    log.now = NOW + 50;
    log.tell(0..3);
    assert_eq!(log.state.time_ms(), NOW + 1_000_000);
    log.tell(0..4);
    assert_eq!(log.state.time_ms(), NOW + 50);
    assert_eq!(log.state.certain_ms(), Some(NOW + 50 + skew));

    // A vote counts from its own time, however far the log's is behind.
    log.now += 600_000;
    let votes = log.votes(0..2, 7);
    assert_eq!(log.write(votes), ["state", "vote", "vote"]);
    let deadline = log.state.ballot(&tx("a")).unwrap().deadline_ms();
    assert_eq!(deadline, Some(log.now + 300_000));
}

/// What somebody says in a random segment: a member, which transaction, which value, what
/// kind, and milliseconds.
type Word = (usize, u8, u8, u8, u64);

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn every_reader_comes_to_the_same_and_the_entries_say_it_all(
        segments in prop::collection::vec(
            (prop::collection::vec((0..4_usize, 0..3_u8, 0..2_u8, 0..6_u8, 0..400_u64), 0..12), 0..900_u64),
            1..25,
        ),
        outvote: bool,
    ) {
        let options = Options::default().times(1_000, 100, 500);
        let options = if outvote { options.outvote() } else { options };
        let mut log = Log::new(4, 3, options);
        for (words, after) in segments {
            log.now += after;
            let said = words.into_iter().flat_map(|word| speak(&log, word)).collect::<Vec<_>>();
            // What a writer leaves out would change nothing.
            let mut unwanted = said.clone();
            unwanted.retain(|said| !log.state.wants(&LogMessage { said: Some(said.clone()) }));
            let head = log.state.head();
            let nothing = log.cluster.segment(0, &head, [], log.now);
            let unwanted = log.cluster.segment(0, &head, unwanted, log.now);
            let one = log.state.clone().apply_segment(&nothing, &FakeVerifier);
            let other = log.state.clone().apply_segment(&unwanted, &FakeVerifier);
            prop_assert_eq!(one.entries, other.entries);
            log.write(said);
        }
        let mut again = LogState::new(log.cluster.rules().clone());
        let mut entries = Vec::new();
        for segment in &log.segments {
            entries.extend(again.apply_segment(segment, &FakeVerifier).entries);
        }
        prop_assert_eq!(&entries, &log.entries);
        prop_assert!(again == log.state);
        // Whoever has the entries alone comes to the same ballots and members.
        let mut replayed = LogState::new(log.cluster.rules().clone());
        for entry in entries {
            match replayed.replay(entry.clone(), &FakeVerifier) {
                // Where the log's time was behind: entries of a log that has no heads are
                // held against their time.
                Err(ReplayError::Unjustified { refusal: Refusal::FromFuture { .. }, .. }) => {
                    return Ok(());
                }
                derived => prop_assert_eq!(derived, Ok(entry)),
            }
        }
        let ballots = |state: &LogState| state.ballots().cloned().collect::<Vec<_>>();
        prop_assert_eq!(ballots(&replayed), ballots(&again));
        for i in 0..4 {
            let node_id = log.cluster.node_id(i);
            prop_assert_eq!(replayed.member(&node_id), again.member(&node_id));
        }
        // Nothing that could be done was left.
        for ballot in again.ballots() {
            prop_assert_eq!(again.due(ballot, again.time_ms()).ops, []);
        }
    }
}

fn speak(log: &Log, (i, t, value, kind, ago): Word) -> Vec<Said> {
    let tx_id = tx(&format!("tx{t}"));
    let ballot = log.state.ballot(&tx_id);
    let reservation = ballot.and_then(|ballot| ballot.reservation.clone());
    let value = number(value.into());
    match (kind, ballot.zip(reservation)) {
        (0, _) => vec![log.head(i)],
        (1, Some((ballot, reservation))) => {
            let value = ballot.value.clone().unwrap();
            let decide = |i| log.cluster.decision(i, &tx_id, &value, Some(&reservation));
            (0..4)
                .filter(|other| *other != i)
                .map(|i| Said::Decision(decide(i)))
                .collect()
        }
        (2, Some((ballot, reservation))) => {
            let outcome = match ago % 3 {
                0 => ChainOutcome::NonceTaken,
                1 => ChainOutcome::Undone,
                _ => ChainOutcome::Confirmed,
            };
            let see = |i| {
                let round = ballot.round;
                log.cluster
                    .observation_in_round(i, &tx_id, &reservation, outcome, round)
            };
            (0..4)
                .filter(|other| *other != i)
                .map(|i| Said::Observation(see(i)))
                .collect()
        }
        _ => vec![Said::Vote(log.cluster.vote(
            i,
            &tx_id,
            value,
            log.now - ago,
        ))],
    }
}

#[test]
fn what_an_earlier_version_has_left_open_ends_at_its_deadline() {
    let mut old = Log::new(5, 4, Options::default().times(300_000, 0, 30_000));
    old.write(old.votes(0..3, 7));
    let mut state = LogState::new(old.cluster.rules().clone());
    for entry in old.entries.clone() {
        state.replay(entry, &FakeVerifier).unwrap();
    }
    state.goes_on_behind(&[7; 32]);
    let mut log = Log { state, ..old };
    log.read(b"even if the first is junk".to_vec());
    log.tell(0..5);
    assert_eq!(log.state.next_alarm_ms(0), Some(NOW + 300_000));
    log.now += 300_000;
    log.tell(0..5);
    assert_eq!(log.state(), BallotState::AbortedTimeout);
}
