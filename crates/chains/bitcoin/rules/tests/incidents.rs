//! Repeats what went wrong in other projects. Each test names the project's issue or pull request.

use bitcoin::Transaction;
use bitcoin::consensus::deserialize;
use quorate_bitcoin_rules::{Account, Outcome};
use quorate_protocol::attempt::{Attempt, Cause};
use quorate_protocol::sends::Sent;
use quorate_protocol::wire::ChainOutcome;
use quorate_testkit::{Cluster, Options, coin};

use crate::rig::{BTC, Rig, anchor_after, draft, unsigned};

fn vsize(attempt: &Attempt) -> u64 {
    let bytes = attempt
        .rules
        .settlement()
        .attempts()
        .unwrap()
        .assemble(attempt)
        .unwrap();
    deserialize::<Transaction>(&bytes).unwrap().vsize() as u64
}

/// Fedimint 5465.
#[test]
fn a_fee_bump_shares_an_input_with_the_original() {
    let mut rig = Rig::new(100_000);
    rig.pay(1_000);
    let first = rig.send();
    let better = rig.deposit(BTC);
    rig.terms.rate = Some(30_000);
    assert_eq!(rig.propose(draft(0..1, &[better], 9_000)), None);
    assert_eq!(unsigned(&rig.send()).input[0], unsigned(&first).input[0]);
    let mined = rig.mine(&unsigned(&first));
    assert_eq!(
        rig.view.outcome(&rig.state.work(), 0, false),
        Outcome::Paid(first.built.id, mined)
    );
    let plan = rig.plan();
    assert!(plan.propose.is_empty() && plan.send.is_empty());
}

/// sBTC 1363.
#[test]
fn new_signers_cannot_pay_what_the_old_ones_have_signed() {
    let mut rig = Rig::new(BTC);
    rig.pay(1_000);
    let (payment, before) = (rig.send(), rig.view.height);
    rig.change(&rig.cluster.amended(&[], &[3], 3));
    assert_eq!(
        rig.propose(draft(1..2, &[anchor_after(&payment)], 3_000)),
        None
    );
    rig.mine(&unsigned(&payment));
    rig.observe(0, ChainOutcome::Confirmed);
    let handover = rig.send();
    rig.mine(&unsigned(&handover));
    rig.observe(1, ChainOutcome::Confirmed);
    assert_eq!(rig.state.rules().epoch(), 2);

    rig.view.rewind(before);
    rig.observe(0, ChainOutcome::Undone);
    for anchor in [rig.deposit(BTC), anchor_after(&handover), (coin(0), BTC)] {
        assert_eq!(rig.propose(draft(0..1, &[anchor], 3_000)), None);
    }
    assert_eq!(rig.plan().send, [payment.built.id]);
}

/// ckBTC 5749.
#[test]
fn fees_rise_up_to_the_ceiling_although_the_estimate_stays_too_low() {
    let mut rig = Rig::new(BTC);
    (rig.terms.rate, rig.terms.ceilings.max_fee) = (Some(0), 1_500);
    rig.terms.block_rate = 50_000;
    rig.pay(1_000);
    let mut last = 0;
    for _ in 0..4 {
        let sent = rig.send();
        assert!(sent.built.fee >= last.max(vsize(&sent)) + vsize(&sent));
        last = sent.built.fee;
        rig.run(3, |_| Sent::Held);
        assert_eq!(rig.plan().waits[0].cause, Cause::Block);
        rig.run(1, |_| Sent::Held);
    }
    rig.view.height += 1_000;
    let plan = rig.plan();
    assert_eq!(
        (plan.waits[0].cause, plan.propose.len(), plan.send.len()),
        (Cause::Fee, 0, 1)
    );
    // A long wait must not make the next step larger.
    rig.terms.ceilings.max_fee = BTC;
    assert_eq!(rig.send().built.fee, (last * 5).div_ceil(4));
}

#[test]
fn fees_do_not_stop_just_below_the_rate_of_the_latest_block() {
    let mut rig = Rig::new(BTC);
    rig.terms.rate = Some(2_000);
    rig.terms.block_rate = 10_000;
    rig.pay(1_000);
    let mut rate = 0;
    while !rig.plan().propose.is_empty() {
        let sent = rig.send();
        rate = sent.built.fee * 1_000 / vsize(&sent);
        rig.run(4, |_| Sent::Held);
    }
    assert!((10_000..=12_510).contains(&rate), "{rate}");
}

/// ckBTC 6260.
#[test]
fn a_payment_that_needs_too_many_coins_gathers_them_first() {
    let mut rig = Rig::new(BTC);
    for _ in 0..80 {
        rig.deposit(BTC);
    }
    rig.pay(70 * BTC);
    let shapes = [(); 2].map(|()| {
        let sent = rig.send();
        rig.mine(&unsigned(&sent));
        assert!((10 * vsize(&sent)..11 * vsize(&sent)).contains(&sent.built.fee));
        (unsigned(&sent).input.len(), sent.pays(0))
    });
    assert_eq!(shapes, [(50, false), (32, true)]);
    let largest = Cluster::with(20, 20, Options::default().bitcoin());
    assert!(Account::of(largest.rules()).unwrap().vsize(50, [34; 502]) < 60_000);
}

/// Chainflip 4063.
#[test]
fn a_handover_takes_the_deposits_and_leaves_the_dust() {
    let mut rig = Rig::new(BTC);
    let (large, _) = rig.deposit(BTC);
    for _ in 0..100 {
        rig.deposit(1_000);
    }
    rig.change(&rig.cluster.amended(&[], &[3], 3));
    assert!(!rig.would_sign(draft(0..1, &[(coin(0), BTC)], 2_500)));
    let tx = unsigned(&rig.send());
    assert_eq!(
        Vec::from_iter(tx.input.iter().map(|it| it.previous_output)),
        [coin(0), large]
    );
    let next = Account::of(&rig.state.changing().unwrap().rules).unwrap();
    assert_eq!(tx.output[0].script_pubkey, next.address.script_pubkey());
}

/// Chainflip 3222.
#[test]
fn members_change_without_any_deposit_and_even_without_money() {
    let mut rig = Rig::new(10_000);
    rig.change(&rig.cluster.amended(&[], &[3], 3));
    assert!(rig.send().is_handover);

    let mut rig = Rig::new(546);
    let rules = rig.cluster.rules();
    rig.change(&rules.amended_from(
        rules.records(),
        4,
        rules.settings(),
        (&coin(5).to_string(), &[]),
    ));
    assert_eq!(
        (rig.state.rules().threshold(), rig.state.reservations()),
        (4, 0)
    );
}
