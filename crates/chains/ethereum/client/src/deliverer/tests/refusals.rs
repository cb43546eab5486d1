//! Tests the deliverer against endpoints that refuse transactions or return wrong simulations.

use super::*;

#[tokio::test]
#[ignore = "needs anvil"]
async fn payments_go_on_after_many_refusals_and_the_words_are_shown_meanwhile() {
    let bench = Bench::new();
    let endpoint = Misbehaving::before(&bench.anvil);
    let node = bench.node_at(&endpoint.endpoint(), 0, 0);
    let (payments, payees) = bench.payments(0, 1);
    endpoint.set(|it| it.sendings = Sending::Refuse("the sequencer is paused".into()));
    bench.dear_block(&[&node], 30 * GWEI).await;
    node.deliver(payments[0].clone());
    for _ in 0..12 {
        bench.dear_block(&[&node], 30 * GWEI).await;
    }
    let troubles = node.troubles();
    assert_eq!(kinds(&node), [TroubleKind::Refused]);
    assert!(
        troubles[0].detail.contains("the sequencer is paused"),
        "{troubles:?}"
    );
    let sent = endpoint.sent();
    assert!(
        sent.len() >= 12 && sent.iter().all(|tx| tx.max_fee < 70 * GWEI),
        "{}",
        sent.len()
    );
    endpoint.set(|it| it.sendings = Sending::Take);
    for _ in 0..2 {
        bench.dear_block(&[&node], 30 * GWEI).await;
    }
    assert_eq!(
        (bench.balances(&payees), node.troubles()),
        (vec![1], vec![])
    );
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn a_bundle_that_is_too_large_for_the_endpoint_is_split() {
    let bench = Bench::new();
    let endpoint = Misbehaving::before(&bench.anvil);
    endpoint.set(|it| it.profile.most_bytes = 4_000);
    let node = bench.node_at(&endpoint.endpoint(), 0, 0);
    let (payments, payees) = bench.payments(0, 20);
    payments
        .into_iter()
        .for_each(|payment| node.deliver(payment));
    for _ in 0..12 {
        bench.block(&[&node]).await;
    }
    assert!(endpoint.sent()[0].raw.len() > 4_000);
    assert_eq!(
        (bench.balances(&payees), node.troubles()),
        (vec![1; 20], vec![])
    );
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn no_transaction_may_cost_more_than_the_one_ether_that_geth_allows() {
    let mut bench = Bench::new();
    bench.safe.call_gas = 10_000_000;
    let endpoint = Misbehaving::before(&bench.anvil);
    let node = bench.node_at(&endpoint.endpoint(), 0, 0);
    let (payments, payees) = bench.payments(0, 3);
    // Twice this base fee, times 11 million gas, is 1.1 ether.
    bench.dear_block(&[&node], 60 * GWEI).await;
    payments
        .into_iter()
        .for_each(|payment| node.deliver(payment));
    for _ in 0..4 {
        bench.dear_block(&[&node], 60 * GWEI).await;
    }
    assert_eq!(bench.balances(&payees), [1; 3]);
    assert!(
        endpoint
            .sent()
            .iter()
            .all(|tx| tx.max_fee * u128::from(tx.gas) <= ETHER)
    );
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn a_wallet_that_cannot_pay_the_l1_fee_is_named_before_anything_is_sent() {
    let bench = Bench::new();
    let endpoint = Misbehaving::before(&bench.anvil);
    endpoint.set(|it| {
        it.profile = Profile {
            l1_fee: ETHER / 100,
            ..Profile::LOCAL
        }
    });
    bench.anvil.set_balance(Anvil::wallet(0).address, ETHER);
    let node = bench.node_at(&endpoint.endpoint(), 0, 0);
    node.deliver(bench.payments(0, 1).0.remove(0));
    for _ in 0..3 {
        bench.block(&[&node]).await;
    }
    assert_eq!(
        (kinds(&node), endpoint.sent()),
        (vec![TroubleKind::WalletLow], vec![])
    );
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn nothing_is_sent_that_could_not_be_simulated() {
    let bench = Bench::new();
    let endpoint = Misbehaving::before(&bench.anvil);
    let lacks = Complaint {
        status: 200,
        code: -32601,
        message: "not in your plan",
    };
    endpoint.set(|it| it.refuses = [("eth_estimateGas", lacks)].into());
    let node = bench.node_at(&endpoint.endpoint(), 0, 0);
    let (payments, payees) = bench.payments(0, 1);
    node.deliver(payments[0].clone());
    for _ in 0..3 {
        bench.block(&[&node]).await;
    }
    assert_eq!(
        (kinds(&node), endpoint.sent()),
        (vec![TroubleKind::Refused], vec![])
    );
    assert!(node.troubles()[0].detail.contains("not in your plan"));
    endpoint.set(|it| it.refuses.clear());
    for _ in 0..2 {
        bench.block(&[&node]).await;
    }
    assert_eq!(bench.balances(&payees), [1]);
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn a_delivery_that_moved_nothing_is_never_repeated_unchanged() {
    let bench = Bench::new();
    let endpoint = Misbehaving::before(&bench.anvil);
    let node = bench.node_at(&underestimating(&endpoint.endpoint(), true).await, 0, 0);
    // It has too few approvals, so the account refuses it, whatever the endpoint simulates.
    node.deliver(bench.approve(&bench.safe.cancellation(0), &bench.keys[..T - 1]));
    bench.block(&[&node]).await;
    bench.block(&[&node]).await;
    assert!(
        node.troubles()[0]
            .detail
            .contains("did not move the account's nonce 0")
    );
    for _ in 0..12 {
        // Far more blocks than any of its waits.
        bench.anvil.mine(90);
        bench.show(&[&node]).await;
    }
    let share = |tx: &quorate_testkit::servers::Transaction| tx.data[32..36].to_vec();
    let shares: Vec<_> = endpoint.sent().iter().map(share).collect();
    assert!(
        shares.len() == 5 && shares.is_sorted_by(|a, b| a < b),
        "{shares:?}"
    );
    assert!(
        node.troubles()[0]
            .detail
            .contains("sends no more for that nonce")
    );
    let (payments, payees) = bench.payments(0, 1);
    node.deliver(payments[0].clone());
    for _ in 0..2 {
        bench.block(&[&node]).await;
    }
    assert_eq!(bench.balances(&payees), [1]);
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn a_small_balance_lowers_the_fee_cap_and_shortens_the_bundle() {
    let bench = Bench::new();
    let endpoint = Misbehaving::before(&bench.anvil);
    // The L1 fee of all payments is above the balance, and so is one payment's gas at twice the base fee.
    endpoint.set(|it| it.profile.l1_fee = 1_500 * GWEI);
    bench
        .anvil
        .set_balance(Anvil::wallet(0).address, 40_000_000 * GWEI);
    let node = bench.node_at(&endpoint.endpoint(), 0, 0);
    let (payments, payees) = bench.payments(0, 80);
    payments.into_iter().for_each(|it| node.deliver(it));
    for _ in 0..2 {
        bench.dear_block(&[&node], 40 * GWEI).await;
    }
    assert_eq!(bench.balances(&payees[..1]), [1], "{:?}", node.troubles());
    let first = endpoint.sent().remove(0);
    assert!(first.max_fee < 80 * GWEI, "{}", first.max_fee);
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn a_payment_that_is_given_up_during_its_simulation_is_not_sent() {
    let bench = Bench::new();
    let endpoint = Misbehaving::before(&bench.anvil);
    let node = &bench.node_at(&endpoint.endpoint(), 0, 0);
    let ((payments, payees), nodes) = (bench.payments(0, 1), [node]);
    node.deliver(payments[0].clone());
    // The deliverer shares this thread, and needs several more answers before it can send.
    tokio::join!(bench.show(&nodes), async {
        while endpoint.asked("eth_getBalance") == 0 {
            tokio::task::yield_now().await;
        }
        node.deliver(bench.approve(&bench.safe.cancellation(0), &bench.keys[..T]));
    });
    until_sent(node, &endpoint, 1).await;
    for _ in 0..2 {
        bench.block(&nodes).await;
    }
    assert_eq!(
        (
            bench.nonce(),
            bench.balances(&payees),
            endpoint.sent().len()
        ),
        (1, vec![0], 1)
    );
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn a_recalled_payment_is_sent_only_when_it_is_delivered_again() {
    let bench = Bench::new();
    let endpoint = Misbehaving::before(&bench.anvil);
    let node = bench.node_at(&endpoint.endpoint(), 0, 0);
    let (payments, payees) = bench.payments(0, 2);
    endpoint.next_sending(Sending::Swallow);
    node.deliver(payments[0].clone());
    node.deliver(payments[1].clone());
    bench.show(&[&node]).await;
    node.recall();
    // The lost transaction carries both payments, so the node must not repeat it for the first one.
    for (payment, balances) in payments.into_iter().zip([[1, 0], [1, 1]]) {
        node.deliver(payment);
        for _ in 0..8 {
            bench.block(&[&node]).await;
        }
        assert_eq!(bench.balances(&payees), balances);
        assert_eq!(node.troubles(), []);
    }
}
