//! Tests what a node proposes, and which parameters of other members it signs.

use proptest::prelude::*;
use quorate_bitcoin_rules::Outcome;
use quorate_protocol::attempt::Cause;
use quorate_testkit::coin;

use crate::rig::{BTC, Rig, draft, unsigned};

#[test]
fn a_liar_gets_no_signature_for_bad_parameters() {
    let mut rig = Rig::new(BTC);
    [1_000; 2].into_iter().for_each(|it| rig.pay(it));
    let (root, good, dust, reward) = (
        (coin(0), BTC),
        rig.deposit(BTC),
        rig.deposit(600),
        rig.deposit(BTC),
    );
    rig.view.coins.get_mut(&reward.0).unwrap().is_coinbase = true;
    for (what, bad) in [
        ("a low fee", draft(0..2, &[root], 1_400)),
        ("a high fee", draft(0..2, &[root], 6_000)),
        ("a split batch", draft(0..1, &[root], 3_000)),
        ("no payment", draft(0..0, &[root, good], 3_000)),
        (
            "an understated anchor",
            draft(0..2, &[(coin(0), BTC / 2)], 3_000),
        ),
        (
            "an understated deposit",
            draft(0..2, &[root, (good.0, BTC / 2)], 3_000),
        ),
        (
            "an unknown deposit",
            draft(0..2, &[root, (coin(99), BTC)], 3_000),
        ),
        ("dust", draft(0..2, &[root, dust], 3_000)),
        ("an immature reward", draft(0..2, &[root, reward], 3_000)),
    ] {
        assert!(!rig.would_sign(bad), "{what}");
    }
    assert!(rig.would_sign(draft(0..2, &[root], 3_000)));
    assert!(rig.would_sign(draft(0..2, &[root, good], 3_000)));
}

#[test]
fn an_unaffordable_payment_blocks_later_ones_until_it_is_given_up() {
    let mut rig = Rig::new(BTC);
    [BTC, 1_000].into_iter().for_each(|it| rig.pay(it));
    let plan = rig.plan();
    assert_eq!((plan.propose.len(), plan.waits[0].cause), (0, Cause::Funds));
    rig.give_up(0);
    let cancellation = rig.send();
    assert!(cancellation.only_cancels());
    let mined = rig.mine(&unsigned(&cancellation));
    assert_eq!(
        rig.view.outcome(&rig.state.work(), 0, false),
        Outcome::Cancelled(cancellation.built.id, mined)
    );
    assert!(rig.send().pays(1));
}

#[test]
fn a_small_cancellation_outbids_a_large_batch_but_can_come_too_late() {
    let mut rig = Rig::new(BTC);
    [1_000; 20].into_iter().for_each(|it| rig.pay(it));
    let batch = rig.send();
    rig.give_up(0);
    assert!(rig.plan().send.is_empty());
    assert!(rig.send().built.fee > batch.built.fee + 200);
    let mined = rig.mine(&unsigned(&batch));
    assert_eq!(
        rig.view.outcome(&rig.state.work(), 0, false),
        Outcome::Paid(batch.built.id, mined)
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn a_node_with_a_similar_estimate_signs_what_another_proposes(
        coins in prop::collection::vec(546..60_000_u64, 1..70),
        payments in prop::collection::vec(546..400_000_u64, 1..6),
        rate in 0..60_000_u64,
        percent in 51..200_u64,
    ) {
        let mut rig = Rig::new(coins[0]);
        for satoshis in &coins[1..] {
            rig.deposit(*satoshis);
        }
        payments.into_iter().for_each(|it| rig.pay(it));
        rig.terms.rate = Some(rate);
        let mut plan = rig.plan();
        rig.terms.rate = Some(rate * percent / 100);
        match plan.propose.pop() {
            Some(draft) => prop_assert!(rig.would_sign(draft), "{:?}", rig.plan().waits),
            None => prop_assert_eq!(plan.waits[0].cause, Cause::Funds),
        }
    }
}

#[test]
fn a_node_without_an_estimate_proposes_the_least_and_signs_the_rate_of_the_others() {
    for (own, signs) in [(Some(2_000), false), (None, true)] {
        let mut rig = Rig::new(BTC);
        rig.pay(10_000);
        let [least, proposed, dear] = [Some(2_000), own, Some(200_000)].map(|rate| {
            rig.terms.rate = rate;
            rig.plan().propose.remove(0)
        });
        rig.terms.rate = own;
        assert_eq!((proposed, rig.would_sign(dear)), (least, signs));
    }
}
