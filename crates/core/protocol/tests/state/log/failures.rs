//! Tests that failures are signed by t members, and that results of any age can be corrected.

use prost::Message as _;
use quorate_protocol::proof::{Fact, verify};
use quorate_protocol::state::WITH_TRUE_RESULTS;
use quorate_protocol::wire::FailureEvidence::{self, Observed, Proven, Unproven, Unspecified};
use quorate_testkit::CHAINS;
use quorate_testkit::archive::{MemoryArchive, snapshots_change_nothing};

use super::holders::started;
use super::*;

const BOTH: [u32; 2] = [WITH_TRUE_RESULTS - 1, WITH_TRUE_RESULTS];

impl Log {
    fn failure(&self) -> FailureEvidence {
        self.state.view_of_any_age(&tx("a")).unwrap().failure()
    }

    fn observe(&mut self, id: &str, reserved: &Reservation, outcome: ChainOutcome, round: u32) {
        let see = |i| {
            self.cluster
                .observation_in_round(i, &tx(id), reserved, outcome, round)
        };
        self.write([0, 1, 2].map(see).map(Said::Observation));
    }
}

fn certified(protocol: u32) -> (Log, Reservation) {
    let mut log = started(protocol, Options::default());
    log.write(log.votes(0..3, 7));
    log.write(log.decisions(0..3, 7));
    let reserved = log.reservation();
    (log, reserved)
}

#[test]
fn the_observations_that_renew_a_ballot_cannot_fail_it_on_another_branch() {
    let shown = BOTH.map(|protocol| {
        let (mut log, reserved) = certified(protocol);
        let act = |i| {
            log.cluster
                .act(i, OperatorActKind::GiveUp, "a", Vec::new(), log.now)
        };
        log.write([0, 1, 2].map(act).map(Said::Act));
        [0, 1].map(|round| {
            log.observe("a", &reserved, ChainOutcome::NonceTaken, round);
            log.failure()
        })
    });
    assert_eq!(shown, [[Unproven, Unproven], [Unspecified, Observed]]);

    let (mut other, reserved) = certified(WITH_TRUE_RESULTS);
    other.observe("a", &reserved, ChainOutcome::NonceTaken, 1);
    assert_eq!(other.reservation(), reserved);
    other.observe("a", &reserved, ChainOutcome::NonceTaken, 0);
    assert_eq!(other.reservation().nonce, reserved.nonce + 1);
}

#[test]
fn one_vote_during_a_change_does_not_use_up_an_id() {
    let [old, new] = BOTH.map(|protocol| {
        let mut log = started(protocol, Options::default());
        log.write(log.votes([3], 7));
        log.certify(&log.cluster.amended(&[], &[0, 1], 3));
        log.tell(0..3);
        for cluster in [log.cluster.clone(), log.cluster.under(log.state.rules())] {
            assert_eq!(
                (log.state(), log.failure()),
                (BallotState::Failed, Unproven)
            );
            log.cluster = cluster.under(log.state.rules());
            log.write(
                (0..3).map(|i| Said::Abort(cluster.abort(i, &tx("a"), AbortReason::Timeout))),
            );
        }
        log
    });
    assert_eq!(
        [&old, &new].map(|it| (it.failure(), it.state.is_used(&tx("a")))),
        [(Unproven, true), (Proven, false)]
    );
    let proof = new
        .state
        .proofs(&tx("a"))
        .unwrap()
        .proof
        .unwrap()
        .encode_to_vec();
    let verified = verify(
        &proof,
        &new.state.rules().cluster_id(),
        Some(2),
        CHAINS,
        &FakeVerifier,
    );
    assert!(matches!(verified.unwrap().fact, Fact::Dead { .. }));
}

#[test]
fn no_branch_takes_back_a_handover_that_members_may_hold() {
    let mut log = started(WITH_TRUE_RESULTS, Options::default().ethereum());
    let id = log.certify(&log.cluster.amended(&[], &[0], 3));
    log.tell(0..3);
    log.conclude(&id, ChainOutcome::Confirmed);
    assert_eq!(log.state.rules().epoch(), 1, "those heads lack the result");
    let reserved = log.state.ballot(&id).unwrap().reservation.clone().unwrap();
    log.observe(id.as_str(), &reserved, ChainOutcome::Undone, 1);
    log.tell(0..3);
    assert_eq!(log.state.rules().handover_segment(), Some(log.state.head()));
}

#[test]
fn a_collected_payment_is_corrected_when_the_chain_undoes_it() {
    let shown = BOTH.map(|protocol| {
        let (mut log, reserved) = certified(protocol);
        let outcomes = [
            ChainOutcome::Confirmed,
            ChainOutcome::Undone,
            ChainOutcome::Reverted,
        ];
        for (round, outcome) in (0..).zip(outcomes) {
            log.observe("a", &reserved, outcome, round);
            log.now += RETENTION_MS;
            log.tell(0..4);
        }
        for every in 1..=3 {
            let mut archive = MemoryArchive::default();
            snapshots_change_nothing(log.cluster.rules(), &log.segments, every, |it| {
                archive.store(it)
            })
            .unwrap();
        }
        let view = log.state.view_of_any_age(&tx("a")).unwrap();
        (log.state.collected(&tx("a")).unwrap(), view.undone_ms)
    });
    assert_eq!(
        shown,
        [
            (BallotState::Confirmed, 0),
            (BallotState::Failed, NOW + RETENTION_MS)
        ]
    );
}
