//! Tests that a list of payments takes few requests, and that each is judged as if it were alone.

use futures_util::future::join_all;
use quorate_chain::{ContractAccount as _, PaymentChecks as _};
use quorate_ethereum_rules::contracts::COURIER;
use quorate_ethereum_rules::erc20::TRANSFER;
use quorate_ethereum_rules::{Amount, Call, ChainAddress, Word, abi};
use quorate_protocol::Value;
use quorate_testkit::servers::provider::{Plan, Provider, Reply};
use quorate_testkit::servers::{Anvil, AnvilOptions, Fork, Geth};
use serde_json::json;

use super::geth::{account, needs_gas};
use super::rig::{ETHER, fresh, pay};
use crate::Endpoints;
use crate::markers::{SharedReads, are_set};

/// It burns all its gas.
const GLUTTON: &str = "5b5f56";
/// Like the standard bridges of OP Mainnet and Base, it reverts unless `msg.sender == tx.origin`.
const ONLY_WALLETS: &str = "3332146009575f5ffd5b00";
/// It reverts if `msg.sender == tx.origin`.
const ONLY_CONTRACTS: &str = "3332036009575f5ffd5b00";
/// A call with data arms it, and it takes ether only once it is armed.
const ARMED: &str = "365f5417600a575f5ffd5b60015f5500";
/// It takes ether only once.
const ONCE: &str = "5f54600a5760015f55005b5f5ffd";
const ANSWERS_FALSE: &str = "60205ff3";
const ANSWERS_TRUE: &str = "60015f5260205ff3";
/// USDT is such a token.
const ANSWERS_NOTHING: &str = "00";

fn value(call: &Call) -> Value {
    quorate_testkit::data(&call.to_value())
}

fn transfer(token: ChainAddress) -> Call {
    let arguments = [abi::address(&fresh()), abi::number(5_u64)].concat();
    Call {
        amount: Amount(0),
        data: [&TRANSFER.selector[..], &arguments].concat(),
        ..pay(token)
    }
}

fn url(provider: &Provider) -> String {
    format!("http://127.0.0.1:{}", provider.port)
}

fn calls(provider: &Provider) -> usize {
    let counts = provider.counts();
    counts.methods.get("eth_call").copied().unwrap_or(0)
}

async fn each_row_is_judged_alone(fork: Fork) {
    let geth = Geth::start(fork, 0);
    let rig = account(&geth, 1_000_000).await;
    let provider = Provider::before(geth.port());
    let ethereum = rig.open(&url(&provider)).await;
    let deploy = |code: &str| geth.deploy(&hex::decode(code).unwrap());
    let [glutton, armed, once] = [GLUTTON, ARMED, ONCE].map(deploy);
    let tenths = |tenths| Call {
        amount: Amount(tenths * ETHER / 10),
        ..pay(fresh())
    };
    let arming = Call {
        data: vec![1],
        ..pay(armed)
    };
    let long = Call {
        data: vec![7; 900],
        ..pay(deploy(ANSWERS_TRUE))
    };
    // Each row has the finding of its own simulation.
    let mut rows = vec![
        (pay(deploy(ONLY_WALLETS)), Some("WOULD_FAIL")),
        (pay(deploy(ONLY_CONTRACTS)), None),
        (arming, None),
        (pay(armed), Some("WOULD_FAIL")),
        (pay(once), None),
        (pay(once), None),
        (tenths(7), None),
        (tenths(7), None),
        (tenths(11), Some("WOULD_FAIL")),
        (transfer(deploy(ANSWERS_TRUE)), None),
        (transfer(deploy(ANSWERS_FALSE)), Some("ANSWERS_FALSE")),
        (transfer(deploy(ANSWERS_NOTHING)), None),
        (transfer(fresh()), Some("NO_CONTRACT")),
        (
            pay(geth.deploy(&needs_gas(3_000_000))),
            Some("GAS_TOO_SMALL"),
        ),
        (pay(glutton), Some("WOULD_FAIL")),
    ];
    for (call, expected) in &rows {
        let doubt = ethereum.simulate(&value(call)).await.unwrap();
        let reason = doubt.as_ref().map(|doubt| doubt.reason.reason());
        assert_eq!(reason, *expected, "{call}: {doubt:?}");
    }
    // Together, these burn more gas and have more bytes than one request can have.
    rows.extend((0..20).flat_map(|_| [(pay(glutton), Some("WOULD_FAIL")), (pay(fresh()), None)]));
    rows.extend((0..50).map(|_| (long.clone(), None)));
    rows.extend((0..200).map(|_| (pay(fresh()), None)));
    let values = Vec::from_iter(rows.iter().map(|(call, _)| value(call)));
    let expected = Vec::from_iter(rows.iter().map(|(_, finding)| finding.is_none()));
    provider.reset(Plan::default());
    assert_eq!(ethereum.simulate_list(&values).await.unwrap(), expected);
    assert!(calls(&provider) <= 15, "{:?}", provider.counts());

    // This endpoint takes neither large requests nor state overrides.
    provider.script(|call| {
        let is_refused = call.params.to_string().len() > 12_000 || call.params[2].is_object();
        (call.method == "eth_call" && is_refused).then_some(Reply::Status(413))
    });
    assert_eq!(ethereum.simulate_list(&values).await.unwrap(), expected);
    assert!(provider.counts().scripted > 0);

    // An endpoint's own lack of gas is no verdict on a payment.
    provider.answer("eth_call", Reply::Error(200, -32_000, "out of gas"));
    let sound = value(&pay(fresh()));
    assert!(ethereum.simulate(&sound).await.is_err());
    assert!(ethereum.try_calls(&sound, &[], None).await.is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs geth"]
async fn each_row_is_judged_alone_under_osaka() {
    each_row_is_judged_alone(Fork::Osaka).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs geth"]
async fn each_row_is_judged_alone_under_amsterdam() {
    each_row_is_judged_alone(Fork::Amsterdam).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs geth"]
async fn no_row_passes_with_the_gas_that_an_earlier_one_has_given_back() {
    let geth = Geth::start(Fork::Amsterdam, 0);
    let rig = account(&geth, 100_000).await;
    let ethereum = rig.open(&geth.endpoint()).await;
    let values = Vec::from_iter((0..20).map(|_| value(&pay(fresh()))));
    assert_eq!(ethereum.simulate_list(&values).await.unwrap(), [false; 20]);
    // A delivery adds the missing gas, so these payments are not held.
    let tried = ethereum.try_calls(&values[0], &[], None).await.unwrap();
    assert_eq!(tried.failure, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs anvil"]
async fn markers_are_read_together_where_the_endpoint_allows_it() {
    let anvil = Anvil::start(&AnvilOptions::default());
    let provider = Provider::before(anvil.port());
    let endpoints = Endpoints::new(vec![url(&provider).parse().unwrap()], None).unwrap();
    let slots = Vec::from_iter((0..250_u64).map(abi::number));
    let words = Vec::from_iter((0..250_u64).map(|at| abi::number(at % 7)));
    for (slot, word) in slots.iter().zip(&words) {
        anvil.set_storage(COURIER.address, slot, word);
    }
    let set = Vec::from_iter(words.iter().map(|word| *word != [0; 32]));
    let shared = SharedReads::default();
    let read_all = async || -> Vec<Option<Word>> {
        join_all(slots.iter().map(|slot| shared.latest(&endpoints, *slot))).await
    };

    assert_eq!(are_set(&endpoints, &slots).await.unwrap(), set);
    assert_eq!(
        read_all().await,
        Vec::from_iter(words.iter().copied().map(Some))
    );
    assert_eq!(provider.counts().total(), 6);

    // One endpoint refuses the override, and the other ignores it.
    let refusal = Reply::Error(200, -32_602, "too many arguments, want at most 2");
    for reply in [refusal, Reply::Result(json!("0x"))] {
        provider.answer("eth_call", reply);
        assert_eq!(are_set(&endpoints, &slots).await.unwrap(), set);
        assert_eq!(read_all().await, [None; 250]);
    }
}
