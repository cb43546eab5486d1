//! Tests gas limits on a real geth, before and after the Amsterdam fork.

use quorate_engine::ChainAsk;
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::{Amount, Call, ChainAddress, Owners};
use quorate_protocol::payment::Address;
use quorate_protocol::wire::ChainOutcome::{Cancelled, Confirmed, Reverted};
use quorate_testkit::servers::{Fork, Geth};
use serde::Deserialize as _;
use serde_json::json;

use super::super::encoding::{Quantity, data, quantity};
use super::super::{
    Endpoints, check_chain, check_network, create_account, gas_to_send, unmeasured_gas,
};
use super::anvil::owner;
use super::follower::look;
use super::rig::{ETHER, Rig, eventually, fresh, outcome, pay, wrong};
use quorate_chain::{Books as _, Monitor as _, PaymentChecks as _, SigningChain as _};

/// Creates the account as `quorate safe create` does, funds it, and makes that final.
pub(super) async fn account(geth: &Geth, call_gas: u64) -> Rig {
    let rig = Rig::new(Geth::CHAIN_ID, call_gas);
    geth.send(rig.wallet.address(), 10 * ETHER, &[]);
    create_account(&rig.options(&geth.endpoint()))
        .await
        .unwrap();
    geth.send(rig.safe().account, ETHER, &[]);
    geth.mine(33);
    rig
}

/// Code that reverts unless it was called with at least this much gas.
pub(super) fn needs_gas(gas: u64) -> Vec<u8> {
    let gas = u32::try_from(gas).unwrap().to_be_bytes();
    [
        &[0x63][..],
        &gas,
        &[0x5a, 0x10, 0x60, 0x0b, 0x57, 0x00, 0x5b, 0x5f, 0x5f, 0xfd],
    ]
    .concat()
}

async fn everything_is_delivered(fork: Fork) {
    let geth = Geth::start(fork, 0);
    let glutton = geth.deploy(&[0x5b, 0x5f, 0x56]);
    for call_gas in [100_000, 1_000_000, 2_000_000, 10_000_000] {
        let rig = account(&geth, call_gas).await;
        let findings = check_chain(&rig.options(&geth.endpoint())).await.unwrap();
        let is_too_small = fork == Fork::Amsterdam && call_gas == 100_000;
        let warned: Vec<_> = findings
            .iter()
            .filter(|it| it.is.is_err())
            .map(|it| (&*it.what, it.is_warning))
            .collect();
        let expected = [("signed gas", true)];
        assert_eq!(
            warned,
            expected[..usize::from(is_too_small)],
            "{:?}",
            wrong(&findings)
        );

        // A first payment, a payee that needs all its gas, one that burns more, a cancellation,
        // more new addresses than one transaction has gas for, and six more owners.
        let ethereum = rig.open(&geth.endpoint()).await;
        let exact = geth.deploy(&needs_gas(call_gas - 5));
        let mut payees = vec![fresh(), exact, glutton, fresh()];
        payees.extend((0..if call_gas == 1_000_000 { 60 } else { 3 }).map(|_| fresh()));
        let all = (0..)
            .zip(&payees)
            .map(|(nonce, to)| rig.reservation(nonce, &pay(*to)));
        let mut all: Vec<_> = all.collect();
        let mut owners = Owners(rig.rules.account().unwrap().owners.clone());
        let more: Vec<_> = (0..11).map(|i| owner(i).address()).collect();
        // The signed gas of a larger change would not fit into this chain's blocks.
        let more = &more[..if call_gas == 10_000_000 { 6 } else { 11 }];
        let handover = rig.safe().handover(1, &[7; 32], &owners.change(more, 4));
        all.push(rig.reserve(all.len() as u64, handover));
        for reservation in &all {
            match reservation.nonce {
                3 => drop(
                    ethereum
                        .ask(ChainAsk::Deliver(rig.approve(&rig.safe().cancellation(3))))
                        .await,
                ),
                _ => rig.deliver(&ethereum, reservation).await,
            }
        }
        eventually(&ethereum, async || {
            let _ = look(&ethereum, &all[all.len() - 1]).await;
            (ethereum.report().next_nonce == all.len() as u64).then_some(())
        })
        .await;
        geth.mine(33);
        for (nonce, reservation) in all.iter().enumerate() {
            let expected = [Confirmed, Confirmed, Reverted, Cancelled]
                .get(nonce)
                .copied()
                .unwrap_or(Confirmed);
            let (found, block) = outcome(&ethereum, reservation, || {}).await;
            assert_eq!(found, expected, "nonce {nonce} with call_gas {call_gas}");
            if let Some(payee) = payees.get(nonce).filter(|_| found == Confirmed) {
                assert_eq!(geth.balance(*payee), 1);
                let hash = rig.safe().hash(&rig.safe().payment(reservation, &[]));
                let real = ethereum.transaction(&hash, block).await.unwrap().unwrap();
                let receipt = geth.ask(
                    "eth_getTransactionReceipt",
                    json!([data(&real.chain_tx_hash)]),
                );
                assert_eq!(receipt["blockNumber"], quantity(block));
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-full"]
async fn everything_is_delivered_over_the_whole_range_of_call_gas_under_osaka_at_full_size() {
    everything_is_delivered(Fork::Osaka).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-all"]
async fn everything_is_delivered_over_the_whole_range_of_call_gas_under_amsterdam() {
    everything_is_delivered(Fork::Amsterdam).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "make test-all"]
async fn certificates_can_be_sent_by_hand_with_the_gas_that_is_printed() {
    for fork in [Fork::Osaka, Fork::Amsterdam] {
        let geth = Geth::start(fork, 0);
        let endpoints = Endpoints::new(vec![geth.endpoint().parse().unwrap()], None).unwrap();
        for (call_gas, is_measured) in [
            (100_000, true),
            (100_001, false),
            (10_000_000, true),
            (9_999_999, false),
        ] {
            let rig = account(&geth, call_gas).await;
            let payees = [fresh(), fresh()];
            // Both are measured before the first is sent.
            let mut all = Vec::new();
            for (nonce, payee) in (0..).zip(payees) {
                let approval = rig.approve(
                    &rig.safe()
                        .payment(&rig.reservation(nonce, &pay(payee)), &[]),
                );
                let gas = match is_measured {
                    true => gas_to_send(&endpoints, rig.safe(), &approval)
                        .await
                        .unwrap(),
                    false => unmeasured_gas(&approval),
                };
                all.push(json!({"to": rig.safe().account.to_lower(), "data": data(&approval.call), "gas": quantity(gas)}));
            }
            all.into_iter()
                .for_each(|transaction| drop(geth.execute(transaction)));
            assert_eq!(
                payees.map(|payee| geth.balance(payee)),
                [1, 1],
                "{fork:?} {call_gas}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs geth"]
async fn signed_gas_that_is_too_small_is_named_beforehand() {
    for (fork, call_gas, is_too_small) in [
        (Fork::Osaka, 100_000, false),
        (Fork::Amsterdam, 100_000, true),
        (Fork::Amsterdam, 400_000, false),
    ] {
        let geth = Geth::start(fork, 0);
        let rig = account(&geth, call_gas).await;
        let url = geth.endpoint();
        let warnings = check_network(url.parse().unwrap(), None, rig.safe(), 3)
            .await
            .unwrap();
        assert_eq!(warnings.len(), usize::from(is_too_small), "{warnings:?}");
        assert!(
            warnings.iter().all(|it| it.contains("--call-gas 350000")),
            "{warnings:?}"
        );

        let ethereum = rig.open(&url).await;
        let doubt = async |call: Call| {
            ethereum
                .simulate(&quorate_testkit::data(&call.to_value()))
                .await
                .unwrap()
        };
        let reason = async |call| doubt(call).await.map(|doubt| doubt.reason.to_string());
        assert_eq!(
            reason(pay(fresh())).await,
            is_too_small.then(|| "GAS_TOO_SMALL".into())
        );
        let hungry = doubt(pay(geth.deploy(&needs_gas(3_000_000))))
            .await
            .unwrap();
        assert!(
            hungry.detail.contains("The payment would fail"),
            "{hungry:?}"
        );
        let too_much = Call {
            amount: Amount(2 * ETHER),
            ..pay(fresh())
        };
        assert_eq!(reason(too_much).await.unwrap(), "WOULD_FAIL");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs geth"]
async fn balances_are_read_in_ether_and_in_tokens() {
    let geth = Geth::start(Fork::Osaka, 0);
    let rig = account(&geth, 100_000).await;
    let ethereum = rig.open(&geth.endpoint()).await;
    assert_eq!(ethereum.balance(None).await.unwrap(), ETHER);

    // Each contract returns the word that its first instructions compute.
    let token = |word: &[u8]| geth.deploy(&[word, &[0x5f, 0x52, 0x60, 0x20, 0x5f, 0xf3]].concat());
    let ether_of_the_argument = token(&[0x60, 0x04, 0x35, 0x31]);
    let named = |it: ChainAddress| Some(Address::canonical(&it.to_string()));
    let all_ones = token(&[0x5f, 0x19]);
    for (token, expected) in [(ether_of_the_argument, ETHER), (all_ones, u128::MAX)] {
        assert_eq!(ethereum.balance(named(token)).await.unwrap(), expected);
    }
    for other in [fresh(), geth.deploy(&[0x5f, 0x5f, 0xfd])] {
        let error = ethereum
            .balance(named(other))
            .await
            .unwrap_err()
            .to_string();
        assert!(error.contains("check the token's address"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs geth"]
async fn an_old_payment_and_its_time_are_found_after_a_restart() {
    let geth = Geth::start(Fork::Osaka, 0);
    let rig = account(&geth, 100_000).await;
    let payment = rig.safe().payment(&rig.reservation(0, &pay(fresh())), &[]);
    let (to, call) = (rig.safe().account.to_lower(), rig.approve(&payment).call);
    let receipt =
        geth.execute(json!({"to": to, "data": data(&call), "gas": quantity(1_000_000_u64)}));
    // The latest block would not do, because geth sometimes adds an empty one.
    let block = geth.ask("eth_getBlockByHash", json!([receipt["blockHash"], false]));
    let number = |field: &str| Quantity::<u64>::deserialize(&block[field]).unwrap().0;
    // By then geth has dropped the state of the payment's block.
    geth.mine(200);

    let ethereum = rig.open(&geth.endpoint()).await;
    let hash = rig.safe().hash(&payment);
    let found = ethereum
        .transaction(&hash, number("number"))
        .await
        .unwrap()
        .ok();
    assert_eq!(
        data(&found.unwrap().chain_tx_hash),
        block["transactions"][0]
    );
    let time = ethereum.block_time_ms(number("number")).await;
    assert_eq!(time.unwrap().unwrap(), number("timestamp") * 1_000);
    assert!(ethereum.block_time_ms(1 << 40).await.is_err());
}
