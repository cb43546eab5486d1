//! Tests that one endpoint which runs ahead, prunes or refuses does not outweigh the sound ones.

use std::time::{Duration, Instant};

use quorate_chain::rpc::{Dialect, Pool, Server};
use quorate_chain::{Monitor as _, TroubleKind};
use quorate_engine::Sighting;
use quorate_ethereum_rules::{Amount, Call, ChainAddress, keccak};
use quorate_protocol::wire::ChainOutcome;
use serde_json::{Value, json};

use super::follower::{EAGER, ScriptedChain, look, until};
use super::node::{Fault, Node};
use super::rig::eventually;
use crate::encoding::data;
use crate::follower::View;
use crate::list_simulation::passing;
use crate::rpc::DIALECT;
use crate::simulation::through_safe;
use crate::{Endpoints, prefer_current, refusal};

async fn three() -> [Node; 3] {
    [
        Node::start().await,
        Node::start().await,
        Node::start().await,
    ]
}

fn connect(nodes: &[Node]) -> Endpoints {
    Endpoints::new(nodes.iter().map(Node::endpoint).collect(), None).unwrap()
}

fn names_an_endpoint(view: &View) -> bool {
    view.troubles
        .iter()
        .any(|trouble| trouble.kind == TroubleKind::EndpointLeftOut)
}

#[tokio::test]
async fn a_final_block_that_falls_back_is_named_only_if_that_lasts() {
    let chain = ScriptedChain::new();
    let node = Node::start().await;
    let ethereum = chain.open(&[&node]).await;
    until(&ethereum, |view| view.last.is_some()).await;
    let began = Instant::now();
    node.script().finalized = Some(20);
    node.script().latest += 1;
    let view = until(&ethereum, names_an_endpoint).await;
    assert!(began.elapsed() >= EAGER.standstill);
    assert!(view.troubles[0].detail.ends_with("16 blocks behind"));
    assert_eq!(ethereum.report().final_block, 36);

    node.script().finalized = Some(36);
    until(&ethereum, |view| !names_an_endpoint(view)).await;
}

#[tokio::test]
async fn a_late_endpoint_that_catches_up_between_two_blocks_is_noticed() {
    let chain = ScriptedChain::new();
    let nodes = three().await;
    nodes[0].script().finalized = Some(50);
    let ethereum = chain.open(&nodes.each_ref()[..2]).await;
    let view = until(&ethereum, |view| view.last.is_some()).await;
    assert_eq!(view.last.unwrap().number, 36);
    assert!(!names_an_endpoint(&view));
    nodes[1].script().finalized = Some(50);
    until(&ethereum, |view| {
        view.last.is_some_and(|last| last.number == 50)
    })
    .await;
}

#[tokio::test]
async fn a_hasty_endpoint_makes_nothing_final_and_is_named() {
    for count in [3, 2] {
        let chain = ScriptedChain::new();
        let nodes = three().await;
        nodes[0].script().finalized = Some(50);
        let ethereum = chain.open(&nodes.each_ref()[..count]).await;
        for latest in 101..104 {
            nodes.iter().for_each(|node| node.script().latest = latest);
            until(&ethereum, |view| {
                view.latest.is_some_and(|block| block.number.0 == latest)
            })
            .await;
        }
        until(&ethereum, names_an_endpoint).await;
        let mut report = ethereum.report();
        assert_eq!(report.final_block, 36);
        report
            .troubles
            .retain(|trouble| trouble.kind == TroubleKind::EndpointLeftOut);
        let [only] = &report.troubles[..] else {
            panic!("{report:?}")
        };
        assert!(
            only.detail
                .contains(&format!("endpoint {}:", nodes[0].endpoint())),
            "{only:?}"
        );
        nodes[1].script().finalized = Some(40);
        until(&ethereum, |view| {
            view.last.is_some_and(|last| last.number == 40)
        })
        .await;
    }
}

#[tokio::test]
async fn a_lagging_endpoint_on_another_branch_still_stops_the_node() {
    let nodes = three().await;
    nodes[2].script().finalized = Some(30);
    nodes[2].script().forks.insert(20, 1);
    let chain = ScriptedChain::new();
    let ethereum = chain.open(&nodes.each_ref()).await;
    let view = until(&ethereum, |view| view.looked.is_some()).await;
    assert_eq!(view.unsure.unwrap().kind, TroubleKind::EndpointsDisagree);
}

#[tokio::test]
async fn a_silently_pruned_endpoint_hides_no_rejection_from_two_with_narrow_ranges() {
    let chain = ScriptedChain::new();
    let nodes = three().await;
    let rejection = [
        keccak(&[b"ExecutionSuccess(bytes32,uint256)"]),
        chain.safe().hash(&chain.safe().cancellation(0)),
    ];
    nodes.iter().for_each(|node| chain.use_nonces(node, 30, 1));
    nodes[0].script().keeps = 8;
    nodes[0].script().pruned_as = Some(data(&[0; 32]));
    for sound in &nodes[1..] {
        sound.script().events.push((30, rejection));
        sound.script().range = 10;
    }
    let ethereum = chain.open(&nodes.each_ref()).await;
    let reservation = chain.reservation("rent", 0);
    let seen = eventually(&ethereum, async || look(&ethereum, &reservation).await.ok()).await;
    assert!(
        matches!(
            seen,
            Sighting::Final {
                outcome: ChainOutcome::Cancelled,
                ..
            }
        ),
        "{seen:?}"
    );

    let endpoints = connect(&nodes);
    let logs = async |from| {
        endpoints
            .logs::<Value>(json!([{"fromBlock": from, "toBlock": "0x20"}]))
            .await
            .unwrap()
    };
    assert!(logs("0x0").await.is_err());
    assert_eq!(logs("0x19").await.unwrap().len(), 1);
}

#[tokio::test]
async fn besus_null_is_a_pruned_state() {
    let chain = ScriptedChain::new();
    let node = Node::start().await;
    chain.use_nonces(&node, 30, 1);
    node.script().keeps = 8;
    node.script().pruned_as = Some(Value::Null);
    let ethereum = chain.open(&[&node]).await;
    assert_eq!(
        until(&ethereum, |view| view.looked.is_some()).await.unsure,
        None
    );
    let nodes = [node];
    let read = connect(&nodes)
        .storage(&chain.safe().account, &[0; 32], &json!("0x1"))
        .await;
    assert!(read.unwrap_err().is_gone());
}

#[tokio::test]
async fn refused_logs_pause_no_other_method_unless_a_rate_limit_is_named() {
    for (message, is_limit) in [
        ("limit exceeded", false),
        ("project ID request rate exceeded", true),
    ] {
        let nodes = [Node::start().await];
        let endpoints = connect(&nodes);
        nodes[0].script().fault = Some(Fault::Error(json!({"code": -32005, "message": message})));
        let filter = json!([{"fromBlock": "0x1", "toBlock": "0x1"}]);
        let error = endpoints
            .server(0)
            .hasty()
            .ask::<Value>("eth_getLogs", &filter)
            .await
            .unwrap_err();
        assert_eq!(error.meaning().is_none(), is_limit, "{error}");
        assert!(is_limit || endpoints.limits().is_empty());
    }
}

#[tokio::test]
async fn a_zero_for_a_pruned_state_is_no_nonce() {
    for count in [1, 3] {
        let chain = ScriptedChain::new();
        let nodes = three().await;
        for node in &nodes {
            chain.use_nonces(node, 30, 1);
            node.script().keeps = 8;
        }
        nodes[0].script().pruned_as = Some(data(&[0; 32]));
        let ethereum = chain.open(&nodes.each_ref()[..count]).await;
        let view = until(&ethereum, |view| view.looked.is_some()).await;
        assert!(view.last.is_none() && view.unsure.is_none());
    }
}

#[tokio::test]
async fn a_zero_counts_if_one_endpoint_has_the_state() {
    let nodes = three().await;
    nodes[1].script().keeps = 8;
    nodes[2].script().keeps = 8;
    let account = ScriptedChain::new().safe().account;
    let endpoints = connect(&nodes);
    let read = async || endpoints.storage(&account, &[0; 32], &json!("0x1")).await;
    assert_eq!(read().await, Ok([0; 32]));
    nodes[0].script().keeps = 8;
    nodes[0].script().pruned_as = Some(data(&[0; 32]));
    assert!(read().await.unwrap_err().is_gone());
}

#[tokio::test]
async fn an_endpoint_without_any_state_stops_nothing() {
    let chain = ScriptedChain::new();
    let nodes = three().await;
    nodes.iter().for_each(|node| chain.use_nonces(node, 30, 1));
    nodes[0].script().keeps = 0;
    let ethereum = chain.open(&nodes.each_ref()).await;
    let view = until(&ethereum, |view| view.looked.is_some()).await;
    assert_eq!((view.nonce, view.unsure), (1, None));
}

#[tokio::test]
async fn an_empty_list_of_logs_does_not_outweigh_two_endpoints_that_fail() {
    let nodes = three().await;
    for sound in &nodes[1..] {
        sound.script().fault = Some(Fault::Status(503, None));
    }
    let endpoints = connect(&nodes);
    // In the second round, the failed endpoints are not even asked.
    for _ in 0..2 {
        let filter = json!([{"fromBlock": "0x0", "toBlock": "0x20"}]);
        endpoints.logs::<Value>(filter).await.unwrap_err();
    }
}

async fn passes(endpoints: &Endpoints, chain: &ScriptedChain, call: &Call) -> bool {
    let simulator = through_safe(endpoints, chain.safe(), None).await.unwrap();
    let calls = std::slice::from_ref(call);
    passing(&simulator, calls).await.unwrap() == [true]
}

#[tokio::test]
async fn a_lagging_endpoint_does_not_overrule_a_failed_simulation() {
    let chain = ScriptedChain::new();
    let call = Call {
        to: ChainAddress([7; 20]),
        amount: Amount(5),
        data: Vec::new(),
        again: None,
    };
    for count in [3, 2] {
        let nodes = three().await;
        nodes[0].script().latest = 90;
        let endpoints = connect(&nodes[..count]);
        prefer_current(&endpoints).await;
        assert!(passes(&endpoints, &chain, &call).await);

        for node in &nodes {
            node.script().reverts_from = 95;
        }
        assert!(!passes(&endpoints, &chain, &call).await);

        // The lagging endpoint is still better than none.
        for sound in &nodes[1..] {
            sound.script().fault = Some(Fault::Status(500, None));
        }
        assert!(passes(&endpoints, &chain, &call).await);
    }
}

#[tokio::test]
async fn an_endpoint_that_has_stopped_since_the_last_look_passes_no_simulation() {
    let chain = ScriptedChain::new();
    let call = Call {
        to: ChainAddress([7; 20]),
        amount: Amount(5),
        data: Vec::new(),
        again: None,
    };
    for (stopped, reverts_from, expected) in [(2, 110, false), (0, 110, false), (0, u64::MAX, true)]
    {
        let nodes = three().await;
        let mut endpoints = connect(&nodes);
        // On a busy machine, even these endpoints can take longer than a node waits.
        endpoints.comparison_time = Duration::from_secs(60);
        prefer_current(&endpoints).await;
        for node in &nodes {
            node.script().latest = 120;
            node.script().reverts_from = reverts_from;
        }
        nodes[stopped].script().latest = 100;
        assert_eq!(passes(&endpoints, &chain, &call).await, expected);
    }
}

#[tokio::test]
async fn a_simulation_does_not_wait_until_a_silent_spare_endpoint_fails() {
    let nodes = three().await;
    nodes[2].script().fault = Some(Fault::Hangs);
    let never_fails = Dialect {
        time: |_| Duration::from_secs(3_600),
        ..DIALECT
    };
    let all = Vec::from_iter(nodes.iter().map(Node::endpoint));
    let endpoints = Endpoints::of_pool(Pool::new(never_fails, &all, None).unwrap());
    let call = Call {
        to: ChainAddress([7; 20]),
        amount: Amount(5),
        data: Vec::new(),
        again: None,
    };
    let chain = ScriptedChain::new();
    let found = passes(&endpoints, &chain, &call);
    let found = tokio::time::timeout(Duration::from_secs(60), found).await;
    assert!(found.expect("an answer"));
}

#[tokio::test]
async fn an_accepted_send_counts_although_another_endpoint_knows_it_already() {
    let refuse = |message: &str| Some(Fault::Error(json!({"code": -32000, "message": message})));
    let nodes = three().await;
    let endpoints = connect(&nodes);
    let params = &json!([]);
    // Only the errors matter here, so any method can take the place of a send.
    let send = |server| async move {
        let answer = Server::ask::<Value>(server, "eth_chainId", params).await;
        answer.map(drop)
    };
    nodes[0].script().fault = refuse("already known");
    let sent = endpoints.broadcast(refusal::as_answer, refusal::is_verdict, send);
    assert_eq!(sent.await, Ok(()));

    nodes[0].script().fault = refuse("transaction underpriced");
    nodes[1].script().fault = refuse("transaction underpriced");
    let sent = endpoints.broadcast(refusal::as_answer, refusal::is_verdict, send);
    assert!(sent.await.unwrap_err().mentions(&["underpriced"]));
}
