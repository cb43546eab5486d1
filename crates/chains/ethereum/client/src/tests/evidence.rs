//! Tests that missing logs never give a payment a new nonce, and that a taken nonce still does.

use quorate_chain::{Monitor as _, SigningChain as _};
use quorate_engine::{ChainAnswer, ChainAsk, Conclusion, LookHint, Sighting};
use quorate_ethereum_rules::{Word, keccak};
use quorate_protocol::wire::ChainOutcome::{self, Cancelled, NonceTaken, Reverted};
use quorate_protocol::wire::Reservation;

use super::follower::{ScriptedChain, look, until};
use super::node::Node;
use super::rig::eventually;
use crate::Ethereum;
use crate::encoding::data;

/// The block in which the Safe uses its nonces 1 and 2. The reservation has nonce 2.
const USED_IN: u64 = 1_000;

struct Scene {
    chain: ScriptedChain,
    node: Node,
    reservation: Reservation,
}

/// The hint for an open ballot that began at the time of this block.
fn opened_in(block: u64) -> LookHint {
    LookHint {
        opened_ms: Some((1_000_000 + block) * 1_000),
        concluded: None,
    }
}

impl Scene {
    /// The logs show every transaction except the one with the reservation's nonce.
    async fn new() -> Self {
        let chain = ScriptedChain::new();
        let node = Node::start().await;
        chain.use_nonces(&node, 10, 1);
        chain.use_nonces(&node, USED_IN, 3);
        let reservation = chain.reservation("rent", 2);
        let scene = Self {
            chain,
            node,
            reservation,
        };
        scene.log(10, "Success", [1; 32]);
        scene.log(USED_IN, "Success", [2; 32]);
        scene
    }

    fn log(&self, block: u64, result: &str, hash: Word) {
        let topic = keccak(&[format!("Execution{result}(bytes32,uint256)").as_bytes()]);
        self.node.script().events.push((block, [topic, hash]));
    }

    fn finalize(&self) {
        let mut script = self.node.script();
        script.latest = USED_IN + 64;
        script.finalized = Some(USED_IN);
    }

    /// Starts a node before or after the nonce's use becomes final.
    async fn follow(&self, starts_late: bool) -> Ethereum {
        if starts_late {
            self.finalize();
        }
        let ethereum = self.chain.open(&[&self.node]).await;
        until(&ethereum, |view| view.last.is_some()).await;
        self.finalize();
        until(&ethereum, |view| {
            view.last.is_some_and(|last| last.nonce == 3)
        })
        .await;
        ethereum
    }

    async fn look(&self, ethereum: &Ethereum, hint: LookHint) -> Result<ChainOutcome, String> {
        let reservation = self.reservation.clone();
        match ethereum.ask(ChainAsk::Look { reservation, hint }).await {
            ChainAnswer::Seen(Sighting::Final { outcome, .. }) => Ok(outcome),
            ChainAnswer::Unavailable(why) => Err(why),
            other => panic!("{other:?}"),
        }
    }

    async fn outcome(&self, ethereum: &Ethereum) -> ChainOutcome {
        eventually(ethereum, async || {
            self.look(ethereum, opened_in(900)).await.ok()
        })
        .await
    }
}

#[tokio::test]
async fn a_payment_waits_for_lagging_logs_and_then_ends_as_they_say() {
    for starts_late in [false, true] {
        for expected in [Cancelled, Reverted, NonceTaken] {
            let scene = Scene::new().await;
            let ethereum = scene.follow(starts_late).await;
            let why = scene.look(&ethereum, opened_in(900)).await.unwrap_err();
            assert!(why.contains("only 1 of the Safe's 2"), "{why}");
            let safe = scene.chain.safe();
            let payment = safe.payment(&scene.reservation, &[]);
            match expected {
                Cancelled => scene.log(USED_IN, "Success", safe.hash(&safe.cancellation(2))),
                Reverted => scene.log(USED_IN, "Failure", safe.hash(&payment)),
                _ => scene.log(USED_IN, "Success", [3; 32]),
            }
            assert_eq!(scene.outcome(&ethereum).await, expected);
        }
    }
}

#[tokio::test]
async fn logs_that_keep_lagging_are_reported_with_their_endpoint() {
    let scene = Scene::new().await;
    let ethereum = scene.follow(false).await;
    let named = format!("the logs of {}", scene.node.endpoint());
    eventually(&ethereum, async || {
        scene.look(&ethereum, opened_in(900)).await.unwrap_err();
        let mut troubles = ethereum.report().troubles.into_iter();
        troubles.find(|trouble| trouble.detail.contains(&named))
    })
    .await;
    let other = scene.chain.reservation("other", 0);
    look(&ethereum, &other).await.unwrap();
    let mut troubles = ethereum.report().troubles.into_iter();
    assert!(troubles.any(|trouble| trouble.detail.contains(&named)));
}

#[tokio::test]
async fn block_times_that_are_hours_behind_do_not_replace_the_logs() {
    let scene = Scene::new().await;
    let ethereum = scene.follow(false).await;
    scene.look(&ethereum, opened_in(50_000)).await.unwrap_err();
}

#[tokio::test]
async fn a_success_without_a_marker_gives_no_result() {
    let scene = Scene::new().await;
    let safe = scene.chain.safe();
    scene.log(
        USED_IN,
        "Success",
        safe.hash(&safe.payment(&scene.reservation, &[])),
    );
    let ethereum = scene.follow(false).await;
    scene.look(&ethereum, opened_in(900)).await.unwrap_err();
}

#[tokio::test]
async fn a_nonce_that_was_used_before_the_ballot_needs_neither_logs_nor_history() {
    let scene = Scene::new().await;
    scene.node.script().keeps = 128;
    let ethereum = scene.follow(true).await;
    assert_eq!(
        scene.look(&ethereum, opened_in(2_000)).await,
        Ok(NonceTaken)
    );
}

#[tokio::test]
async fn an_old_state_also_shows_that_a_nonce_was_used_before_the_ballot() {
    let scene = Scene::new().await;
    scene.chain.use_nonces(&scene.node, 20, 3);
    let ethereum = scene.follow(true).await;
    assert_eq!(scene.look(&ethereum, opened_in(900)).await, Ok(NonceTaken));
}

#[tokio::test]
async fn only_a_node_without_an_earlier_reading_needs_the_history() {
    for starts_late in [false, true] {
        let scene = Scene::new().await;
        scene.node.script().keeps = 128;
        scene.log(USED_IN, "Success", [3; 32]);
        // A restart keeps the readings.
        drop(scene.follow(starts_late).await);
        let ethereum = scene.follow(true).await;
        if starts_late {
            let why = scene.look(&ethereum, opened_in(900)).await.unwrap_err();
            assert!(why.contains("without the Safe's state"), "{why}");
            scene.node.script().keeps = u64::MAX;
        }
        assert_eq!(scene.outcome(&ethereum).await, NonceTaken);
    }
}

#[tokio::test]
async fn a_ballot_that_opens_again_does_not_inherit_an_unverified_result() {
    let scene = Scene::new().await;
    let ethereum = scene.follow(false).await;
    let ended = LookHint {
        concluded: Some(Conclusion::InBlock(USED_IN)),
        ..opened_in(900)
    };
    assert_eq!(scene.look(&ethereum, ended).await, Ok(NonceTaken));
    scene.look(&ethereum, opened_in(900)).await.unwrap_err();
}

#[tokio::test]
async fn all_nodes_judge_a_rejection_from_before_the_ballot_alike() {
    for starts_late in [false, true] {
        // The script has a block for each second, so the later ballot is three days younger.
        for (opened, expected) in [(50_000, Cancelled), (260_000, NonceTaken)] {
            let scene = Scene::new().await;
            let safe = scene.chain.safe();
            scene.log(USED_IN, "Success", safe.hash(&safe.cancellation(2)));
            let ethereum = scene.follow(starts_late).await;
            let seen = scene.look(&ethereum, opened_in(opened)).await;
            assert_eq!(seen, Ok(expected), "{starts_late} {opened}");
        }
    }
}

#[tokio::test]
async fn a_zero_for_a_pruned_state_yields_to_a_reading_from_before_an_outage() {
    for is_logged in [true, false] {
        let scene = Scene::new().await;
        if is_logged {
            scene.log(USED_IN, "Success", [3; 32]);
        }
        let ethereum = scene.chain.open(&[&scene.node]).await;
        until(&ethereum, |view| view.last.is_some()).await;
        {
            let mut script = scene.node.script();
            script.latest = 5_064;
            script.finalized = Some(5_000);
            script.keeps = 128;
            script.pruned_as = Some(data(&[0; 32]));
        }
        until(&ethereum, |view| {
            view.last.is_some_and(|last| last.nonce == 3)
        })
        .await;
        let seen = scene.look(&ethereum, opened_in(900)).await;
        if is_logged {
            assert_eq!(seen, Ok(NonceTaken));
        } else {
            let why = seen.unwrap_err();
            assert!(why.contains("only 1 of the Safe's 2"), "{why}");
        }
    }
}
