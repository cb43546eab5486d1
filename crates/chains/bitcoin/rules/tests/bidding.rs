//! Tests on what evidence a node raises a fee, and which of the signed rivals it sends.

use quorate_protocol::attempt::Cause;
use quorate_protocol::sends::Sent;
use quorate_testkit::coin;

use crate::rig::{BTC, Rig, draft};

/// A payment that is signed at the usual fee, and that fee.
fn signed() -> (Rig, u64) {
    let mut rig = Rig::new(BTC);
    rig.pay(10_000);
    let usual = rig.send().built.fee;
    (rig, usual)
}

fn rival_held() -> Sent {
    Sent::RivalHeld("insufficient fee".into())
}

#[test]
fn refused_sends_raise_no_fee_and_are_named() {
    let (mut rig, usual) = signed();
    rig.view.height += 90;
    assert_eq!(rig.run(90, |_| Sent::Failed("scriptpubkey".into())), usual);
    assert!(!rig.would_sign(draft(0..1, &[(coin(0), BTC)], 2 * usual)));
    (rig.terms.rate, rig.terms.ceilings.max_fee) = (Some(100_000), usual);
    let wait = rig.plan().waits.remove(0);
    assert_eq!(wait.cause, Cause::Unsent);
    assert!(wait.detail.contains("scriptpubkey") && !wait.detail.contains("max_fee"));
}

#[test]
fn waiting_in_a_mempool_raises_a_fee_only_so_far() {
    for answer in [Sent::Held, rival_held()] {
        let (mut rig, usual) = signed();
        let fee = rig.run(90, |_| answer.clone());
        assert!((2 * usual..=usual * 5 / 2).contains(&fee), "{fee}");
        assert!(!rig.would_sign(draft(0..1, &[(coin(0), BTC)], (fee * 5).div_ceil(4))));
        let wait = rig.plan().waits.remove(0);
        assert!(
            wait.cause == Cause::Stalled && wait.detail.contains("has peers"),
            "{wait:?}"
        );
    }
}

#[test]
fn a_refusal_as_too_cheap_raises_the_fee_until_it_is_accepted() {
    let (mut rig, usual) = signed();
    let fee = rig.run(40, |fee| {
        if fee < 6 * usual {
            Sent::TooCheap("fee not met".into())
        } else {
            Sent::Held
        }
    });
    assert!((6 * usual..8 * usual).contains(&fee), "{fee}");
}

#[test]
fn dear_rivals_are_sent_only_when_the_price_needs_them() {
    let (mut rig, usual) = signed();
    let dear = rig.complete(draft(0..1, &[(coin(0), BTC)], 100 * usual));
    assert_eq!(rig.run(1, |_| Sent::Held), usual);
    rig.terms.rate = Some(50_000);
    assert_eq!(rig.send().built.fee, 5 * usual);
    rig.terms.rate = Some(900_000);
    let plan = rig.plan();
    assert_eq!((plan.send, plan.propose), (vec![dear.built.id], vec![]));
}

#[test]
fn a_payees_child_transaction_is_outbid_after_the_price_has_risen() {
    let (mut rig, usual) = signed();
    rig.terms.rate = Some(20_000);
    let mut with_twin = rig.clone();
    let pinned = |fee| {
        if fee < 10 * usual {
            rival_held()
        } else {
            Sent::Held
        }
    };
    assert!((10 * usual..13 * usual).contains(&rig.run(60, pinned)));
    for _ in 0..12 {
        let fee = with_twin.run(2, pinned);
        assert!(fee <= 5 * usual, "{fee}");
        if with_twin
            .state
            .attempts()
            .iter()
            .all(|it| it.built.fee != fee + 1)
        {
            with_twin.complete(draft(0..1, &[(coin(0), BTC)], fee + 1));
        }
    }
}

#[test]
fn a_node_that_never_sends_signs_a_replacement_but_proposes_none() {
    let (mut rig, usual) = signed();
    rig.submits = false;
    assert_eq!(
        [2, 3].map(|it| rig.would_sign(draft(0..1, &[(coin(0), BTC)], it * usual))),
        [true, false]
    );
    assert_eq!(rig.plan().propose, []);
}

#[test]
fn a_cancellation_outbids_every_rival_that_the_ceiling_allows() {
    let (mut rig, usual) = signed();
    rig.complete(draft(0..1, &[(coin(0), BTC)], 100 * usual));
    rig.give_up(0);
    rig.terms.ceilings.max_fee = 50 * usual;
    assert!(rig.run(20, |_| rival_held()) < 3 * usual);
    assert!(rig.plan().waits[0].detail.contains("raise chain.max_fee"));
    rig.terms.ceilings.max_fee = BTC;
    assert!(rig.send().built.fee > 100 * usual);
}

#[test]
fn a_paused_node_proposes_only_what_its_operator_has_chosen() {
    let mut rig = Rig::new(BTC);
    [1_000; 3].into_iter().for_each(|it| rig.pay(it));
    rig.send();
    rig.pay(1_000);
    rig.give_up(1);
    for (chosen, end) in [(vec![0], 2), (vec![0, 2, 3], 3)] {
        rig.pause = Some(chosen.into_iter().collect());
        let proposed = rig.plan().propose.remove(0);
        assert_eq!(proposed.nonces, 0..end);
        rig.pause = None;
        assert!(rig.would_sign(proposed));
    }
}

#[test]
fn a_forced_rate_is_not_paid_for_further_payments() {
    let mut rig = Rig::new(BTC);
    (0..30).for_each(|_| _ = rig.deposit(100_000));
    [1_000; 3].into_iter().for_each(|it| rig.pay(it));
    rig.send();
    rig.give_up(2);
    let first = rig.send().built.fee;
    [1_000; 20].into_iter().for_each(|it| rig.pay(it));
    rig.give_up(1);
    assert!((1..9).all(|it| !rig.would_sign(draft(0..23, &[(coin(0), BTC)], it * first))));
    assert!(rig.send().built.fee < first * 13 / 10);
}

#[test]
fn a_liars_small_rival_lends_its_high_rate_to_no_replacement() {
    let mut rig = Rig::new(BTC);
    let mut all = vec![(coin(0), BTC)];
    all.extend((0..30).map(|_| rig.deposit(100_000)));
    rig.pay(1_000);
    rig.complete(draft(0..1, &all, 25_000));
    rig.complete(draft(0..1, &all[..1], 25_100));
    let next = rig.send();
    assert_eq!(crate::rig::unsigned(&next).input.len(), 31);
    assert!(next.built.fee < 45_000);
}

#[test]
fn a_cancellation_outbids_an_unknown_rival_without_waiting() {
    let (mut rig, usual) = signed();
    rig.give_up(0);
    assert!(
        rig.run(9, |fee| if fee < 5 * usual {
            rival_held()
        } else {
            Sent::Held
        }) >= 5 * usual
    );
}

#[test]
fn a_cheaper_cancellation_is_signed_if_it_can_be_relayed_and_forces_no_rise() {
    let (mut rig, usual) = signed();
    rig.complete(draft(0..1, &[(coin(0), BTC)], 100 * usual));
    rig.give_up(0);
    let needed = rig.clone().send().built.fee;
    assert!(!rig.would_sign(draft(0..1, &[(coin(0), BTC)], usual / 20)));
    assert!(rig.would_sign(draft(0..1, &[(coin(0), BTC)], usual * 3 / 2)));
    let cheaper = rig.complete(draft(0..1, &[(coin(0), BTC)], needed - 1));
    assert_eq!(rig.plan().send, [cheaper.built.id]);
    assert_eq!(rig.send().built.fee, needed);
}

#[test]
fn neither_a_liar_nor_the_daily_ceiling_keeps_a_cancellation_out() {
    let mut rig = Rig::new(BTC);
    [1_000; 4].into_iter().for_each(|it| rig.pay(it));
    rig.terms.ceilings.max_fee = 6_000;
    assert!(!rig.would_sign(draft(0..4, &[(coin(0), BTC)], 6_000)));
    rig.terms.ceilings.max_fee = BTC;
    rig.terms.ceilings.max_daily_fees = rig.send().built.fee;
    [1, 3].into_iter().for_each(|it| rig.give_up(it));
    rig.pause = Some([0, 2].into());
    assert!(!rig.would_sign(draft(0..2, &[(coin(0), BTC)], 4_500)));
    assert_eq!(rig.send().cancelled, [1, 3].into());
}

#[test]
fn a_pause_is_no_evidence_for_a_higher_fee() {
    for is_paused in [true, false] {
        let (mut rig, _) = signed();
        rig.run(1, |_| Sent::Held);
        rig.pause = is_paused.then(Default::default);
        rig.plan();
        rig.view.height += 50;
        rig.pause = None;
        let id = rig.plan().send[0];
        rig.planner.sent(id, Sent::Held, rig.view.height);
        assert_eq!(rig.plan().propose.is_empty(), is_paused);
    }
}

#[test]
fn a_cancellation_leaves_a_transaction_that_the_pause_withholds() {
    let mut rig = Rig::new(BTC);
    rig.pay(1_000);
    rig.pay(1_000);
    rig.give_up(0);
    rig.complete(draft(0..2, &[(coin(0), BTC)], 5_000));
    assert_eq!(rig.plan().propose, []);
    rig.pause = Some([].into());
    assert_eq!(rig.plan().propose[0].nonces, 0..1);
}

#[test]
fn a_cancellation_outbids_a_payment_whose_signatures_came_after_the_give_up() {
    const HIDDEN_FEE: u64 = 15_000;
    for is_in_mempool in [true, false] {
        let mut rig = Rig::new(BTC);
        // The small fee is below the hidden one.
        rig.terms.ceilings.max_fee = 10 * HIDDEN_FEE;
        rig.pay(10_000);
        rig.propose(draft(0..1, &[(coin(0), BTC)], HIDDEN_FEE))
            .unwrap();
        rig.give_up(0);
        let fee = rig.run(20, |fee| match is_in_mempool && fee <= HIDDEN_FEE {
            true => rival_held(),
            false => Sent::Held,
        });
        assert_eq!(fee > HIDDEN_FEE, is_in_mempool, "{fee}");
        assert!(fee < HIDDEN_FEE * 3 / 2, "{fee}");
    }
}

#[test]
fn a_cancellation_outbids_what_this_node_has_signed_and_the_others_sign_it() {
    for (hidden_fee, is_plausible) in [(5_000, true), (50_000, false)] {
        let mut rig = Rig::new(BTC);
        rig.terms.ceilings.max_fee = 100_000;
        rig.pay(10_000);
        let hidden = rig
            .propose(draft(0..1, &[(coin(0), BTC)], hidden_fee))
            .unwrap();
        rig.give_up(0);
        assert!(rig.run(1, |_| Sent::Held) < hidden_fee);
        let mut other = rig.clone();
        rig.signed_here.insert(hidden.built.id);
        let dearer = rig.send();
        assert!(dearer.built.fee > hidden_fee);
        assert_eq!(other.would_sign(dearer.draft.clone()), is_plausible);
    }
}

#[test]
fn a_node_with_a_high_rate_signs_a_cancellation_at_once_and_a_payment_after_two_minutes() {
    for max_fee in [BTC, 10_000] {
        let (mut rig, usual) = signed();
        rig.give_up(0);
        rig.terms.rate = Some(130_000);
        rig.terms.ceilings.max_fee = max_fee;
        assert!(rig.would_sign(draft(0..1, &[(coin(0), BTC)], usual * 5 / 4)));

        let terms = rig.terms;
        let mut rig = Rig {
            terms,
            ..Rig::new(BTC)
        };
        rig.pay(10_000);
        assert!(!rig.would_sign(draft(0..1, &[(coin(0), BTC)], usual)));
        let status = rig.plan().waits.remove(0).detail;
        for words in ["10.0 sat/vB", "130.0 sat/vB", "none from node1, node2"] {
            assert!(status.contains(words), "{status}");
        }
        rig.waited_ms += 120_000;
        assert_eq!(rig.plan().sign.len(), 1);
    }
}

#[test]
fn a_waiting_transaction_climbs_to_the_small_fee_which_any_node_signs() {
    let (mut rig, usual) = signed();
    let small = 8 * usual;
    rig.surcharges = 0;
    rig.terms.ceilings.max_fee = 100 * small;
    let signs = |rig: &Rig, fee| rig.clone().would_sign(draft(0..1, &[(coin(0), BTC)], fee));
    assert!(!signs(&rig, small));
    assert_eq!(rig.run(20, |_| Sent::Failed("503".into())), usual);
    assert!(signs(&rig, small) && !signs(&rig, small + 1) && !signs(&rig, usual + 1));
    assert!(!signs(
        &Rig {
            surcharges: BTC / 10 - usual,
            ..rig.clone()
        },
        small
    ));
    let fee = rig.run(60, |_| Sent::Held);
    assert!((small * 4 / 5..=small).contains(&fee), "{fee}");
    assert_eq!(rig.plan().waits[0].cause, Cause::Stalled);
}

#[test]
fn a_node_whose_rate_the_account_cannot_pay_signs_a_cheaper_payment_after_two_minutes() {
    let mut rig = Rig::new(20_000);
    rig.terms.rate = Some(130_000);
    rig.pay(10_000);
    assert!(!rig.would_sign(draft(0..1, &[(coin(0), 20_000)], 3_000)));
    rig.waited_ms += 120_000;
    assert_eq!(rig.plan().sign.len(), 1);
}

/// An account with a waiting payment and so many final deposits, and all its coins.
fn with_deposits(count: usize) -> (Rig, Vec<(bitcoin::OutPoint, u64)>) {
    let mut rig = Rig::new(BTC);
    let mut coins = vec![(coin(0), BTC)];
    coins.extend((0..count).map(|_| rig.deposit(100_000)));
    rig.view.height += 10;
    rig.pay(10_000);
    (rig, coins)
}

#[test]
fn a_large_unsigned_rival_justifies_no_dear_cancellation() {
    let (mut rig, coins) = with_deposits(40);
    rig.terms.ceilings.max_fee = 500_000;
    rig.propose(draft(0..1, &coins, 100_000)).unwrap();
    rig.give_up(0);
    assert!(!rig.would_sign(draft(0..1, &coins[..1], 100_500)));
    assert!(rig.would_sign(draft(0..1, &coins[..1], 6_000)));
}

#[test]
fn a_cheap_cancellation_must_not_be_large() {
    let (mut rig, coins) = with_deposits(40);
    rig.complete(draft(0..1, &coins[..1], 3_000));
    rig.give_up(0);
    assert!(!rig.would_sign(draft(0..1, &coins, 30_000)));
    assert!(rig.would_sign(draft(0..1, &coins[..1], 1_000)));
}
