//! Tests that finished ballots are processed in steps when many of them are overdue at once.

use quorate_protocol::TxId;
use quorate_protocol::state::{BALLOTS_IN_A_STEP, WITH_STEPS};
use quorate_protocol::wire::ChainKind;
use quorate_testkit::archive::{MemoryArchive, snapshots_change_nothing};

use super::*;

const BALLOTS: usize = 3 * BALLOTS_IN_A_STEP;
const TIMEOUT_MS: u64 = 60_000;

fn id(i: usize) -> TxId {
    tx(&format!("tx-{i:04}"))
}

impl Log {
    /// Many archived ballots with the same deadline, on which member 3 has not voted.
    fn with_archive(protocol: u32) -> Self {
        let mut options = Options::default().times(TIMEOUT_MS, 0, 1_000);
        options.chain.set_kind(ChainKind::None);
        options.chain.confirmations = 0;
        let mut log = Self::new(4, 3, options);
        (0..4).for_each(|i| log.start(i, 1, Some(protocol)));
        let all = || (0..BALLOTS).flat_map(|at| (0..3).map(move |i| (i, id(at))));
        let vote = |(i, id)| Said::Vote(log.cluster.vote(i, &id, number(1), NOW));
        log.write(all().map(vote).collect::<Vec<_>>());
        let decide = |(i, id)| {
            let reserved = log.state.ballot(&id).unwrap().reservation.as_ref();
            Said::Decision(log.cluster.decision(i, &id, &number(1), reserved))
        };
        log.write(all().map(decide).collect::<Vec<_>>());
        let snapshot = log.state.snapshot(0);
        let archive = MemoryArchive::default().store(&snapshot);
        log.state = snapshot.into_state(archive);
        assert_eq!(log.state.ballots().count(), 0);
        log
    }

    fn drain(&mut self) {
        for _ in 0..2 {
            assert!(self.state.has_overdue());
            self.write([]);
        }
        assert!(!self.state.has_overdue());
        for every in [1, 7] {
            let mut archive = MemoryArchive::default();
            let rules = self.cluster.rules();
            snapshots_change_nothing(rules, &self.segments, every, |it| archive.store(it)).unwrap();
        }
    }
}

#[test]
fn a_batch_loads_one_step_and_an_open_ballot_does_not_wait() {
    let mut log = Log::with_archive(WITH_STEPS);
    log.now += 1;
    log.write(log.votes(0..2, 7));
    log.now += 2 * TIMEOUT_MS;
    log.tell(0..4);
    assert_eq!(log.state.ballots().count(), BALLOTS_IN_A_STEP + 4 + 1);
    assert_eq!(log.state(), BallotState::AbortedTimeout);
    log.drain();
    assert!((0..BALLOTS).all(|i| log.state.ballot(&id(i)).unwrap().roll_called));
}

#[test]
fn an_earlier_version_processes_all_ballots_at_once() {
    let mut log = Log::with_archive(WITH_STEPS - 1);
    log.now += RETENTION_MS;
    log.tell(0..4);
    assert!((0..BALLOTS).all(|i| log.state.collected(&id(i)).is_some()));
}

#[test]
fn a_late_vote_gains_nothing_from_the_wait() {
    let last = id(BALLOTS - 1);
    for down_ms in [2 * TIMEOUT_MS, RETENTION_MS] {
        let [at_once, in_steps] = [WITH_STEPS - 1, WITH_STEPS].map(|protocol| {
            let mut log = Log::with_archive(protocol);
            log.now += down_ms;
            log.tell(0..4);
            log.write([Said::Vote(log.cluster.vote(3, &last, number(1), log.now))]);
            let member = log.state.member(&log.cluster.node_id(3)).unwrap();
            let silent = log.state.ballot(&last).map(|it| it.silent.clone());
            (member.total_votes, silent)
        });
        assert_eq!(in_steps, at_once);
    }
}

#[test]
fn ballots_do_not_pile_up_in_memory_while_they_wait_for_t_clocks() {
    let mut log = Log::with_archive(WITH_STEPS);
    log.now += 2 * TIMEOUT_MS;
    for _ in 0..3 {
        assert!(log.tell(0..2).is_empty());
        assert_eq!(log.state.ballots().count(), BALLOTS_IN_A_STEP + 2);
        assert!(!log.state.has_overdue());
    }
    log.tell([2]);
    log.drain();
}
