//! Tests that new rules take effect only on a branch that t of the old members hold.

use quorate_protocol::state::WITH_HELD_CHANGES;
use quorate_testkit::archive::{MemoryArchive, snapshots_change_nothing};

use super::*;

pub(super) fn started(protocol: u32, options: Options) -> Log {
    let mut log = Log::new(4, 3, options.times(300_000, 0, 30_000));
    (0..4).for_each(|i| log.start(i, 1, Some(protocol)));
    log
}

/// Two branches with the certificate of the same change. Only the first has aborted a ballot.
fn branches(protocol: u32) -> [Log; 2] {
    let [mut held, mut copy] = [(); 2].map(|()| started(protocol, Options::default()));
    held.write([0, 1].map(|i| held.vote(i, Choice::Abstention)));
    assert_eq!(held.state(), BallotState::AbortedSplit);
    copy.write([]);
    let document = held.cluster.amended(&[], &[0], 3);
    assert_eq!(held.certify(&document), copy.certify(&document));
    [held, copy]
}

#[test]
fn a_copied_certificate_does_not_change_the_rules_of_another_branch() {
    let [mut held, mut copy] = branches(WITH_HELD_CHANGES);
    let heads = [0, 1, 3].map(|i| held.head(i));
    held.write(heads.clone());
    copy.write(heads);
    // Member 3 lies, and signs for both branches.
    copy.tell([2, 3]);
    assert_eq!([&held, &copy].map(|it| it.state.rules().epoch()), [2, 1]);
    let waiting = copy.state.view(&copy.state.changing().unwrap().tx_id);
    assert!(waiting.unwrap().reason.contains("3 trustees confirm"));
}

#[test]
fn logs_of_earlier_protocols_replay_as_before() {
    let epochs = branches(WITH_HELD_CHANGES - 1).map(|it| it.state.rules().epoch());
    assert_eq!(epochs, [2, 2]);
}

#[test]
fn heads_count_from_the_decision_on_and_across_snapshots() {
    let mut log = started(WITH_HELD_CHANGES, Options::default());
    let early = [0, 1, 2].map(|i| log.head(i));
    log.certify(&log.cluster.amended(&[], &[0], 3));
    log.write(early);
    for member in [0, 0, 1, 2] {
        assert_eq!(log.state.rules().epoch(), 1);
        // A member can also hold the log up to a segment that has no effect.
        log.read(b"not a segment".to_vec());
        log.tell([member]);
    }
    assert_eq!(log.state.rules().epoch(), 2);
    let mut archive = MemoryArchive::default();
    snapshots_change_nothing(log.cluster.rules(), &log.segments, 1, |it| {
        archive.store(it)
    })
    .unwrap();
}

#[test]
fn the_holders_of_a_failed_change_do_not_count_for_the_next() {
    let mut log = started(WITH_HELD_CHANGES, Options::default().ethereum());
    let document = log.cluster.amended(&[], &[0], 3);
    let failed = log.certify(&document);
    log.tell(0..3);
    log.conclude(&failed, ChainOutcome::Reverted);
    let second = log.certify(&document);
    log.conclude(&second, ChainOutcome::Confirmed);
    assert_eq!(log.state.rules().epoch(), 1);
    log.tell(0..3);
    assert_eq!(log.state.rules().epoch(), 2);
}
