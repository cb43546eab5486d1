//! Tests which differences between two logs count as conflicts.

use quorate_protocol::wire::ChainOutcome::{Confirmed, Reverted};

use crate::offline::reconcile::log::*;
use crate::offline::reconcile::script::Script;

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
        let mut script = Script::new();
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
    let mut believed = Script::new();
    let paid = believed.ended("paid", 1, Confirmed);
    believed.collect(&paid);
    let mut now = Script::new();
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
    let mut now = Script::new();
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
        let mut script = Script::new();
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
    let mut now = Script::new();
    now.submitted("a", 1);
    assert_eq!(
        said(&believed, [&tx_id], &now),
        ["a was CONFIRMED; now it is SUBMITTED"]
    );
}

#[test]
fn another_payload_for_the_same_nonce_is_a_conflict() {
    let (mut believed, mut now) = (Script::new(), Script::new());
    believed.submitted("a", 1);
    now.submitted("a", 2);
    assert_eq!(
        said(&believed, [], &now),
        ["nonce 7 was reserved for a; now its reservation is different"]
    );
    // What had not ended may have an end now.
    let mut now = Script::new();
    now.ended("a", 1, Confirmed);
    assert_eq!(said(&believed, [], &now), [] as [String; 0]);
}
