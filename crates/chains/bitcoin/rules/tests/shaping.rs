//! Tests how the ceilings shape transactions.

use proptest::prelude::*;
use quorate_protocol::attempt::Cause;

use crate::rig::{BTC, Rig, unsigned};

/// An account with 49 small deposits, at 200 sat/vB and the default ceiling.
fn crowded(root: u64) -> Rig {
    let mut rig = Rig::new(root);
    for _ in 0..49 {
        rig.deposit(100_000);
    }
    rig.view.height += 1;
    (rig.terms.rate, rig.terms.ceilings.max_fee) = (Some(200_000), 500_000);
    rig
}

/// Mines transactions until a nonce is carried out, and returns how many that took.
fn finish(rig: &mut Rig, nonce: u64) -> usize {
    let last = (1..100).find(|_| {
        let sent = rig.send();
        assert!(sent.built.fee <= rig.terms.ceilings.max_fee);
        rig.mine(&unsigned(&sent));
        sent.pays(nonce)
    });
    last.unwrap()
}

#[test]
fn two_equal_payments_to_one_payee_have_two_outputs() {
    let mut rig = Rig::new(BTC);
    rig.pay(1_000_000);
    rig.pay(1_000_000);
    let outputs = unsigned(&rig.send()).output;
    let paid = outputs.iter().filter(|it| it.value.to_sat() == 1_000_000);
    assert_eq!(paid.count(), 2);
}

#[test]
fn deposits_are_gathered_only_while_fees_are_low() {
    let mut rig = crowded(5 * BTC);
    rig.pay(1_000_000);
    assert_eq!(unsigned(&rig.send()).input.len(), 1);
    rig.give_up(0);
    let cancellation = rig.send();
    assert!(cancellation.built.fee < 70_000);
    rig.mine(&unsigned(&cancellation));
    rig.terms.rate = Some(5_000);
    rig.pay(1_000_000);
    assert_eq!(unsigned(&rig.send()).input.len(), 50);
}

#[test]
fn a_payment_that_needs_many_deposits_merges_them_under_the_ceiling() {
    let mut rig = crowded(100_000);
    rig.pay(3_000_000);
    assert_eq!(finish(&mut rig, 0), 4);
}

#[test]
fn no_fee_is_spent_on_merging_for_a_payment_that_cannot_be_made() {
    let mut rig = crowded(100_000);
    rig.pay(4_500_000);
    let plan = rig.plan();
    assert_eq!((plan.propose.len(), plan.waits[0].cause), (0, Cause::Funds));
}

#[test]
fn a_handover_under_the_ceiling_leaves_nothing_behind() {
    let mut rig = crowded(BTC);
    rig.change(&rig.cluster.amended(&[], &[3], 3));
    assert!(finish(&mut rig, 0) > 1);
    assert_eq!(
        rig.view
            .coins
            .values()
            .filter(|it| it.spent.is_none())
            .count(),
        1
    );
}

#[test]
fn either_ceiling_splits_a_batch_and_leaves_room_for_a_cancellation() {
    let mut rig = Rig::new(BTC);
    [1_000; 40].into_iter().for_each(|it| rig.pay(it));
    let (mut daily, mut generous) = (rig.clone(), rig.clone());
    (
        rig.terms.ceilings.max_fee,
        daily.terms.ceilings.max_daily_fees,
    ) = (8_000, 8_000);
    let part = rig.send().draft.clone();
    assert!((5..20).contains(&part.nonces.end));
    assert_eq!(daily.send().draft, part);
    rig.give_up(3);
    assert!(rig.send().cancelled.contains(&3));

    assert!(!generous.would_sign(part));
    generous.waited_ms += 120_000;
    assert_eq!(generous.plan().sign.len(), 1);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn under_any_ceiling_a_similar_node_signs_each_step_and_all_is_paid(
        coins in prop::collection::vec(100_000..300_000_u64, 3..14),
        payments in 1..12_u64,
        rate in 2_000..60_000_u64,
        percent in 51..200_u64,
        size in 400..1_500_u64,
    ) {
        let mut rig = Rig::new(coins[0]);
        for satoshis in &coins[1..] {
            rig.deposit(*satoshis);
        }
        rig.terms.ceilings.max_fee = rate * size / 1_000;
        (0..payments).for_each(|_| rig.pay(coins.iter().sum::<u64>() / 3 / payments));
        for _ in 0..30 {
            rig.terms.rate = Some(rate);
            let Some(draft) = rig.plan().propose.pop() else { break };
            rig.terms.rate = Some(rate * percent / 100);
            prop_assert!(rig.would_sign(draft), "{:?}", rig.plan().waits);
            let attempt = rig.state.attempts().last().unwrap().clone();
            prop_assert!(attempt.built.fee <= rig.terms.ceilings.max_fee);
            rig.mine(&unsigned(&attempt));
        }
        prop_assert!(rig.state.attempts().iter().any(|it| it.pays(payments - 1)), "{:?}", rig.plan().waits);
    }
}
