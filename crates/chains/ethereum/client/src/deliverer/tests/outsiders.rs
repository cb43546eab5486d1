//! Tests the deliverer against hostile payees, and against others who deliver its payments.

use super::*;

#[tokio::test]
#[ignore = "needs anvil"]
async fn greedy_and_failing_payees_hold_up_nobody() {
    let bench = Bench::new();
    let node = bench.node(0, 0);
    let (mut payments, mut payees) = bench.payments(0, 12);
    let (glutton, reverts) = (fresh(), fresh());
    bench.anvil.set_code(glutton, &code::GLUTTON);
    bench.anvil.set_code(reverts, &code::REVERTS);
    payments[3] = bench.payment("greedy", glutton, 1, 3);
    payments[4] = bench.payment("fails", reverts, 1, 4);
    payments[5] = bench.payment("dear", fresh(), 11 * ETHER, 5);
    for payment in payments {
        node.deliver(payment);
    }
    bench.show(&[&node]).await;
    bench.block(&[&node]).await;
    assert_eq!(bench.nonce(), 12);
    payees.drain(3..6);
    assert_eq!(bench.balances(&payees), vec![1; 9]);
    assert_eq!(bench.balances(&[glutton, reverts]), [0, 0]);
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn too_little_gas_uses_nothing_up() {
    let bench = Bench::new();
    let payment = bench.payment("a", fresh(), 1, 0);
    let call = |gas: u64| {
        let (to, data) = (bench.safe.account.to_lower(), data(&payment.call));
        let from = Anvil::wallet(0).address.to_lower();
        let call = json!({"from": from, "to": to, "data": data, "gas": quantity(gas)});
        bench.anvil.try_ask("eth_call", json!([call, "latest"]))
    };
    let answers: Vec<_> = (50_000..payment.gas + 170_000)
        .step_by(5_000)
        .map(|gas| call(gas).map(|answer| answer.as_str().unwrap().ends_with('1')))
        .collect();
    // Refused, or carried out; never used up without being paid.
    let first = answers.iter().position(Result::is_ok).unwrap();
    assert!(first > 10 && answers[first..].iter().all(|answer| *answer == Ok(true)));
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn third_parties_may_deliver_first() {
    let bench = Bench::new();
    let node = bench.node(0, 0);
    let (payments, payees) = bench.payments(0, 5);
    for payment in &payments[..4] {
        node.deliver(payment.clone());
    }
    bench.show(&[&node]).await;
    // This transaction comes before ours in the same block, because it pays more.
    let outsider = Anvil::wallet(5);
    let sent = json!([{
        "from": outsider.address.to_lower(),
        "to": bench.safe.account.to_lower(),
        "data": data(&payments[0].call),
        "gas": quantity(1_000_000_u64),
        "maxFeePerGas": quantity(90 * GWEI),
        "maxPriorityFeePerGas": quantity(80 * GWEI),
    }]);
    bench.anvil.ask("eth_sendTransaction", sent);
    bench.block(&[&node]).await;
    assert_eq!(bench.nonce(), 4);
    assert_eq!(bench.balances(&payees), [1, 1, 1, 1, 0]);

    // Fewer than t have approved it: nobody can send it.
    let nothing = bench.safe.cancellation(4);
    node.deliver(bench.approve(&nothing, &bench.keys[..T - 1]));
    for _ in 0..2 {
        bench.block(&[&node]).await;
    }
    let troubles = node.troubles();
    assert_eq!(troubles[0].kind, TroubleKind::NonceBlocked);
    assert!(troubles[0].detail.contains("GS020"), "{troubles:?}");
    node.deliver(payments[4].clone());
    for _ in 0..2 {
        bench.block(&[&node]).await;
    }
    assert_eq!(bench.balances(&payees), [1; 5]);
    assert_eq!(node.troubles(), []);
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn a_payee_that_calls_back_is_paid_once() {
    let bench = Bench::new();
    let node = bench.node(0, 0);
    let eager = fresh();
    // It calls the account with the next approval, which is another one for the same tx_id,
    // unless it has done so: slot 0.
    let twin = bench.payment("a", eager, 1, 1);
    let size = (twin.call.len() as u16).to_be_bytes();
    let head = [
        &[0x5f, 0x54, 0x60, 0x30, 0x57, 0x60, 1, 0x5f, 0x55, 0x61][..],
        &size,
        &[0x61, 0, 0x32, 0x5f, 0x39, 0x5f, 0x5f, 0x61],
        &size,
        &[0x5f, 0x5f, 0x73],
        &bench.safe.account.0,
        &[0x5a, 0xf1, 0x50, 0x5b, 0],
    ];
    bench
        .anvil
        .set_code(eager, &[&head.concat()[..], &twin.call].concat());
    let mut safe = bench.safe.clone();
    safe.call_gas = 600_000;
    let bench = Bench { safe, ..bench };
    node.deliver(bench.payment("a", eager, 1, 0));
    node.deliver(twin);
    bench.show(&[&node]).await;
    for _ in 0..3 {
        bench.block(&[&node]).await;
    }
    assert_eq!((bench.nonce(), bench.anvil.balance(eager)), (2, 1));
}
