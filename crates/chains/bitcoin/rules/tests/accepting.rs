//! Tests which attempts and signatures the replicated state accepts, and how their ballots end.

use bitcoin::OutPoint;
use quorate_bitcoin_rules::{Outcome, txid_of};
use quorate_protocol::attempt::Cause;
use quorate_protocol::state::{FREE_ATTEMPTS, RETENTION_MS, SLOW_ATTEMPT_MS};
use quorate_protocol::statement::AttemptSignatureBody;
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{BallotState, ChainOutcome};
use quorate_testkit::archive::{MemoryArchive, snapshots_change_nothing};
use quorate_testkit::{FakeVerifier, bitcoin_payment, coin, tx};

use crate::rig::{BTC, Rig, anchor_after, draft, unsigned};

/// Every node rebuilds old attempts from the log, so no upgrade of a library may change these.
#[test]
fn the_address_and_the_transaction_never_change() {
    let mut rig = Rig::new(BTC);
    [1_000, 2_000].into_iter().for_each(|it| rig.pay(it));
    rig.give_up(1);
    let attempt = rig.propose(draft(0..2, &[(coin(0), BTC)], 500)).unwrap();
    let amounts: Vec<_> = unsigned(&attempt)
        .output
        .iter()
        .map(|it| it.value.to_sat())
        .collect();
    assert_eq!(amounts, [BTC - 1_500, 1_000, 0]);
    assert_eq!(
        [
            &*rig.state.rules().chain().account,
            &*txid_of(attempt.built.id).to_string()
        ],
        [
            "bcrt1q5kdr5vrtnp9k7lv4t503zrr4hpfsaj2jazva90k22h7nj0939yes4yya28",
            "ed727a4b9dc0607ab560e6fad150439827ad5001334a8da6c30f7c20a87c8d0e"
        ]
    );
}

#[test]
fn an_anchor_must_stand_for_the_first_nonce_in_this_very_log() {
    let (mut rig, mut fork) = (Rig::new(BTC), Rig::new(BTC));
    // The two branches make the same payment under different ids.
    fork.decide(&tx("inv-1"), &bitcoin_payment(7, 1_000));
    [1_000; 2].into_iter().for_each(|it| rig.pay(it));
    rig.reserve(&tx("uncertified"), &bitcoin_payment(7, 1_000));
    let root = (coin(0), BTC);
    let [own, foreign] = [&mut rig, &mut fork]
        .map(|it| anchor_after(&it.propose(draft(0..1, &[root], 500)).unwrap()));
    for wrong in [
        draft(1..2, &[foreign], 500),
        draft(1..2, &[root], 500),
        draft(0..2, &[own], 500),
        draft(0..1, &[(coin(9), BTC), root], 500),
        draft(1..2, &[(OutPoint::new(own.0.txid, 1), BTC)], 500),
        draft(1..3, &[own], 500),
        draft(1..u64::MAX, &[own], 500),
        draft(1..2, &[own, own], 500),
        draft(1..2, &[], 500),
        draft(1..2, &[own], own.1 - 1_545),
        draft(1..2, &[(own.0, u64::MAX)], u64::MAX),
    ] {
        assert_eq!(rig.propose(wrong), None);
    }
    assert!(rig.propose(draft(1..2, &[own], own.1 - 1_546)).is_some());
}

#[test]
fn a_signature_counts_only_for_its_own_member_and_attempt() {
    let mut rig = Rig::new(BTC);
    rig.pay(1_000);
    // These understate different inputs, and have the same change.
    let [a, b] = [[BTC, 1], [1, BTC]].map(|[x, y]| {
        rig.propose(draft(0..1, &[(coin(0), x), (coin(1), y)], 500))
            .unwrap()
    });
    assert_ne!(a.built.id, b.built.id);
    let right = rig.cluster.sign_attempt(0, &a);
    let all = [
        rig.cluster.sign_attempt(0, &b),
        rig.cluster.sign_attempt(1, &a),
        right[..64].to_vec(),
        right,
    ];
    let counts = all.map(|signatures| {
        let body = AttemptSignatureBody {
            attempt: a.built.id,
            signatures,
        };
        rig.write([Said::AttemptSignature(rig.cluster.say(0, &body))]);
        rig.state.attempts()[0].signatures.len()
    });
    assert_eq!(counts, [0, 0, 0, 1]);
}

#[test]
fn a_flood_of_attempts_slows_down_to_one_an_hour() {
    let mut rig = Rig::new(BTC);
    rig.pay(1_000);
    let counts = [1_000, 2_000].map(|from| {
        let accepted = (from..from + 20)
            .filter_map(|fee| rig.propose(draft(0..1, &[(coin(0), BTC)], fee)))
            .count();
        rig.pass(SLOW_ATTEMPT_MS);
        accepted as u64
    });
    assert_eq!(counts, [FREE_ATTEMPTS, 1]);
}

#[test]
fn old_attempts_are_forgotten_but_the_anchor_is_not() {
    let mut rig = Rig::new(BTC);
    for nonce in 0..5 {
        rig.pay(1_000);
        let sent = rig.send();
        rig.mine(&unsigned(&sent));
        rig.observe(nonce, ChainOutcome::Confirmed);
        rig.pass(RETENTION_MS);
    }
    assert_eq!(rig.state.attempts().len(), 2);
    assert_eq!(
        rig.view.outcome(&rig.state.work(), 0, true),
        Outcome::Unknown
    );
    let mut archive = MemoryArchive::default();
    snapshots_change_nothing(rig.cluster.rules(), &rig.segments, 3, |it| {
        archive.store(it)
    })
    .unwrap();
}

#[test]
fn after_an_unknown_spend_only_given_up_ballots_end_and_a_new_root_continues() {
    let mut rig = Rig::new(BTC);
    rig.pay(1_000);
    let lost = rig.send();
    let mut unknown = unsigned(&lost);
    unknown.output.pop();
    let height = rig.mine(&unknown).height;
    assert_eq!(rig.plan().waits[0].cause, Cause::Account);
    assert_eq!(
        rig.view.outcome(&rig.state.work(), 0, false),
        Outcome::Unused(height)
    );
    for outcome in [ChainOutcome::NonceTaken, ChainOutcome::Cancelled] {
        rig.observe(0, outcome);
        assert_eq!(
            (rig.ballot(0).state, rig.state.reservations()),
            (BallotState::Submitted, 1)
        );
    }
    rig.give_up(0);
    assert_eq!(
        rig.view.outcome(&rig.state.work(), 0, false),
        Outcome::Taken
    );
    rig.observe(0, ChainOutcome::NonceTaken);

    let (root, _) = rig.deposit(BTC);
    rig.change(&rig.cluster.restarted(&root.to_string()));
    rig.pay(1_000);
    assert_eq!(rig.propose(draft(1..2, &[anchor_after(&lost)], 500)), None);
    assert_eq!(unsigned(&rig.send()).input[0].previous_output, root);
    let back = rig.cluster.restarted(&coin(0).to_string());
    assert!(rig.state.rules().proposed(&back, &FakeVerifier).is_err());
}

#[test]
fn a_missing_root_ends_a_ballot_only_if_no_attempt_pays_it() {
    let ends = [false, true].map(|has_attempt| {
        let mut rig = Rig::new(BTC);
        rig.pay(1_000);
        if has_attempt {
            rig.propose(draft(0..1, &[(coin(0), BTC)], 500)).unwrap();
        }
        rig.view.rewind(0);
        assert_eq!(rig.plan().start, None);
        rig.give_up(0);
        rig.view.outcome(&rig.state.work(), 0, false) == Outcome::Taken
    });
    assert_eq!(ends, [true, false]);
}
