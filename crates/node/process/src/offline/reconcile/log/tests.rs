//! Tests which differences between two logs count as conflicts.

use prost::Message as _;
use quorate_protocol::attempt::Draft;
use quorate_protocol::state::WITH_ENDINGS;
use quorate_protocol::wire::ChainOutcome::{Confirmed, Reverted};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{BitcoinAttempt, BitcoinCoin, Supports};
use quorate_testkit::{Cluster, FakeVerifier, NOW, Options, bitcoin_payment, coin, tx};

use crate::offline::reconcile::log::*;
use quorate_testkit::Script;

/// The conflicts between `now` and the applied log, from which the given ballots were
/// collected.
fn said<'a>(
    believed: &Script,
    left: impl IntoIterator<Item = &'a TxId>,
    now: &Script,
) -> Vec<String> {
    let left = left.into_iter().cloned().collect();
    contradictions(&believed.state, &left, &now.state)
}

#[test]
fn the_same_is_no_conflict_whether_it_was_collected_or_not() {
    let lead = |collected: bool| {
        let mut script = Script::on_ledger();
        let paid = script.ended("paid", 1, Confirmed);
        let failed = script.ended("failed", 2, Reverted);
        let open = script.submitted("open", 3);
        if collected {
            script.collect(&paid);
            script.collect(&failed);
        }
        (script, [paid, failed], open)
    };
    let (stayed, _, _) = lead(false);
    let (left, gone, open) = lead(true);
    assert!(left.state.ballot(&gone[0]).is_none() && left.state.ballot(&open).is_some());
    let nothing: [String; 0] = [];
    assert_eq!(said(&stayed, [], &stayed), nothing);
    assert_eq!(said(&left, &gone, &left), nothing);
    assert_eq!(said(&left, &gone, &stayed), nothing);
    assert_eq!(said(&stayed, [], &left), nothing);
}

#[test]
fn what_was_collected_and_is_lost_is_a_conflict() {
    let mut believed = Script::on_ledger();
    let paid = believed.ended("paid", 1, Confirmed);
    believed.collect(&paid);
    let mut now = Script::on_ledger();
    assert_eq!(
        said(&believed, [&paid], &now),
        ["nonce 7 was reserved for paid; now it is not reserved"]
    );
    now.submitted("other", 1);
    assert_eq!(
        said(&believed, [&paid], &now),
        ["nonce 7 was reserved for paid; now it is reserved for other"]
    );
    // Whether the log has collected that or not.
    let mut now = Script::on_ledger();
    let other = now.ended("other", 1, Confirmed);
    now.collect(&other);
    assert_eq!(
        said(&believed, [&paid], &now),
        ["nonce 7 was reserved for paid; now it is reserved for other"]
    );
}

#[test]
fn another_end_is_a_conflict_on_whichever_side_it_was_collected() {
    let lead = |outcome, left| {
        let mut script = Script::on_ledger();
        let tx_id = script.ended("a", 1, outcome);
        if left {
            script.collect(&tx_id);
        }
        (script, tx_id)
    };
    for (was_left, is_left) in [(false, false), (false, true), (true, false), (true, true)] {
        let (believed, tx_id) = lead(Confirmed, was_left);
        let (now, _) = lead(Reverted, is_left);
        let left = was_left.then_some(&tx_id);
        let conflict = "a was CONFIRMED; now it is FAILED";
        assert_eq!(
            said(&believed, left, &now),
            [conflict],
            "{was_left} {is_left}"
        );
    }
    // The ballot is no longer final.
    let (believed, tx_id) = lead(Confirmed, true);
    let mut now = Script::on_ledger();
    now.submitted("a", 1);
    assert_eq!(
        said(&believed, [&tx_id], &now),
        ["a was CONFIRMED; now it is SUBMITTED"]
    );
}

#[test]
fn another_payload_for_the_same_nonce_is_a_conflict() {
    let (mut believed, mut now) = (Script::on_ledger(), Script::on_ledger());
    believed.submitted("a", 1);
    now.submitted("a", 2);
    assert_eq!(
        said(&believed, [], &now),
        ["nonce 7 was reserved for a; now its reservation is different"]
    );
    // What had not ended may have an end now.
    let mut now = Script::on_ledger();
    now.ended("a", 1, Confirmed);
    assert_eq!(said(&believed, [], &now), [] as [String; 0]);
}

#[test]
fn a_lost_certificate_and_a_lost_attempt_are_conflicts() {
    let cluster = Cluster::with(1, 1, Options::default().bitcoin());
    let (id, value) = (tx("a"), bitcoin_payment(1, 1_000));
    let after = |state: &LogState, said: Said, later_ms| {
        let mut state = state.clone();
        let head = Said::Head(cluster.head(0, &state.head(), NOW + later_ms));
        state.apply_segment(
            &cluster.segment(0, &state.head(), [head, said], NOW + later_ms),
            &FakeVerifier,
        );
        state
    };
    let vote = Said::Vote(cluster.vote(0, &id, value.clone(), NOW));
    let voted = after(&LogState::new(cluster.rules().clone()), vote.clone(), 0);
    let reserved = after(&voted, vote, 10_000);
    let reservation = reserved.ballot(&id).unwrap().reservation.as_ref();
    let certified = after(
        &reserved,
        Said::Decision(cluster.decision(0, &id, &value, reservation)),
        10_000,
    );
    let root = BitcoinCoin {
        txid: hex::decode(coin(0).txid.to_string()).unwrap(),
        vout: coin(0).vout,
        satoshis: 9_000,
    };
    let parameters = BitcoinAttempt {
        inputs: vec![root],
        fee: 500,
    }
    .encode_to_vec();
    let attempted = after(
        &certified,
        Said::Attempt(cluster.attempt(
            0,
            1,
            Draft {
                nonces: 0..1,
                parameters,
            },
        )),
        10_000,
    );

    let said = |own, found| contradictions(own, &BTreeSet::new(), found).concat();
    assert!(said(&certified, &reserved).contains("a had a decision certificate"));
    assert!(said(&attempted, &certified).contains("for [a] can still be executed"));
    assert_eq!(
        said(&certified, &attempted) + &said(&attempted, &attempted),
        ""
    );
}

#[test]
fn a_lost_give_up_for_good_is_a_conflict() {
    let cluster = Cluster::new(1, 1);
    let after = |state: &LogState, said: Vec<Said>| {
        let mut state = state.clone();
        state.apply_segment(&cluster.segment(0, &state.head(), said, NOW), &FakeVerifier);
        state
    };
    let supports = Said::Supports(Supports {
        generation: 1,
        protocol: WITH_ENDINGS,
    });
    let boot = Said::Boot(cluster.boot(0, 1, NOW));
    let upgraded = after(
        &LogState::new(cluster.rules().clone()),
        vec![boot, supports],
    );
    let body = EndingBody {
        tx_id: tx("a"),
        act: EndingAct::GiveUp,
    };
    let give_up = cluster.say(0, &body);
    let given_up = after(&upgraded, vec![Said::Ending(give_up.clone())]);

    let said = |own, found| contradictions(own, &BTreeSet::new(), found).concat();
    assert!(said(&given_up, &upgraded).contains("a was given up for good"));
    assert_eq!(said(&upgraded, &given_up) + &said(&given_up, &given_up), "");
    let op = Some(Op::Ending(give_up));
    assert_eq!(describe(&BoardOp { op }), "give-up of a by node1");
}
