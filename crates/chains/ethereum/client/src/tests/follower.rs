//! Tests what a node observes on scripted chains.

use std::time::Duration;

use quorate_engine::{ChainAnswer, ChainAsk, Sighting};
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::contracts::COURIER;
use quorate_ethereum_rules::{Amount, Call, ChainAddress, Mark, Safe, Word, abi, keccak};
use quorate_protocol::wire::{ChainOutcome, Reservation};
use quorate_testkit::{Cluster, Options as RulesOptions, data, tx};
use tempfile::TempDir;
use tokio::time::timeout;

use super::super::account::nonce_slot;
use super::super::follower::View;
use super::super::follower::forget_final_block;
use super::super::{Ethereum, Options, Requests};
use super::node::{Fault, Node};
use quorate_chain::{Chain, ChainError, Monitor as _, SigningChain as _, TroubleKind};

/// An idle node that looks as often as a busy one, so that tests need not wait for it.
pub(super) const EAGER: Requests = Requests {
    max_per_day: None,
    idle_per_day: u64::MAX,
    history_per_day: u64::MAX,
    standstill: Duration::from_secs(3),
};

pub(super) struct ScriptedChain {
    cluster: Cluster,
    dir: TempDir,
}

impl ScriptedChain {
    pub(super) fn new() -> Self {
        Self {
            cluster: Cluster::with(5, 3, RulesOptions::default().ethereum()),
            dir: tempfile::tempdir().unwrap(),
        }
    }

    async fn try_open(&self, nodes: &[&Node]) -> Result<Ethereum, ChainError> {
        let options = Options {
            rules: self.cluster.rules().clone(),
            node_id: self.cluster.node_id(0),
            endpoints: nodes.iter().map(|node| node.endpoint()).collect(),
            ca_path: None,
            data_dir: Some(self.dir.path().to_owned()),
            approver: None,
            wallet: None,
            max_fee_gwei: 100,
            account_name: Some("payroll".into()),
            requests: EAGER,
        };
        Ethereum::open(options).await
    }

    pub(super) async fn open(&self, nodes: &[&Node]) -> Ethereum {
        self.try_open(nodes).await.unwrap()
    }

    pub(super) fn safe(&self) -> &Safe {
        self.cluster.rules().safe().unwrap()
    }

    pub(super) fn reservation(&self, tx_id: &str, nonce: u64) -> Reservation {
        let call = Call {
            to: ChainAddress([7; 20]),
            amount: Amount(5),
            data: Vec::new(),
            again: None,
        };
        Reservation {
            account: self.safe().account.to_lower(),
            nonce,
            payload: self
                .safe()
                .payload(&tx(tx_id), &data(&call.to_value()))
                .unwrap(),
        }
    }

    /// From this block on, the account's next nonce is that.
    pub(super) fn use_nonces(&self, node: &Node, block: u64, next: u64) {
        let word = (block, self.safe().account, nonce_slot(), abi::number(next));
        node.script().storage.push(word);
    }

    /// A mark for this reservation's thing.
    fn mark(&self, node: &Node, block: u64, reservation: &Reservation, payment: Option<Word>) {
        let mark = Mark::of(&reservation.payload).unwrap();
        let mut word = payment.unwrap_or(mark.payment);
        word[24..].copy_from_slice(&block.to_be_bytes());
        let slot = mark.slot(&self.safe().account);
        node.script()
            .storage
            .push((block, COURIER.address, slot, word));
    }
}

pub(super) async fn until(ethereum: &Ethereum, what: impl Fn(&View) -> bool) -> View {
    let mut view = ethereum.view.clone();
    let seen = timeout(Duration::from_secs(30), view.wait_for(what)).await;
    seen.expect("it comes").unwrap().clone()
}

pub(super) async fn look(
    ethereum: &Ethereum,
    reservation: &Reservation,
) -> Result<Sighting, String> {
    let reservation = reservation.clone();
    match ethereum
        .ask(ChainAsk::Look {
            reservation,
            hint: Default::default(),
        })
        .await
    {
        ChainAnswer::Seen(sighting) => Ok(sighting),
        ChainAnswer::Unavailable(why) => Err(why),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_chain_that_was_not_read_yet_is_not_reported_as_well() {
    let (place, node) = (ScriptedChain::new(), Node::start().await);
    // One thread: the follower takes its first step when this test waits.
    let ethereum = place.open(&[&node]).await;
    let is_away = || {
        let troubles = ethereum.report().troubles;
        troubles.iter().any(|it| it.kind == TroubleKind::Away)
    };
    assert!(is_away());
    until(&ethereum, |view| view.looked.is_some()).await;
    assert!(!is_away());
}

#[tokio::test]
async fn what_became_of_a_payment_is_read_from_its_mark_and_the_events() {
    let (place, node) = (ScriptedChain::new(), Node::start().await);
    let all: Vec<_> = (0..6)
        .map(|i| place.reservation(&format!("tx{i}"), i))
        .collect();
    let safe = place.safe();
    let hash = |i: usize| safe.hash(&safe.payment(&all[i], &[]));
    let cancelled = safe.hash(&safe.cancellation(3));
    let failure = keccak(&[b"ExecutionFailure(bytes32,uint256)"]);
    let success = keccak(&[b"ExecutionSuccess(bytes32,uint256)"]);
    place.use_nonces(&node, 30, 5);
    place.use_nonces(&node, 40, 6); // not final
    place.mark(&node, 30, &all[0], None);
    place.mark(&node, 29, &all[1], Some([9; 32]));
    node.script().events = vec![
        (28, [failure, hash(2)]),
        (30, [success, cancelled]),
        (30, [failure, [1; 32]]),
        (30, [success, hash(0)]),
        (30, [failure, hash(1)]),
    ];
    let ethereum = place.open(&[&node]).await;
    let block = |number| node.script().hash(number).to_vec();
    for (i, outcome, tx_hash, number) in [
        (0, ChainOutcome::Confirmed, hash(0).to_vec(), 30),
        // By another payment, whose block it is.
        (1, ChainOutcome::Reverted, Vec::new(), 29),
        (2, ChainOutcome::Reverted, hash(2).to_vec(), 28),
        (3, ChainOutcome::Cancelled, cancelled.to_vec(), 30),
        (4, ChainOutcome::NonceTaken, Vec::new(), 0),
    ] {
        let block_hash = if number > 0 {
            block(number)
        } else {
            Vec::new()
        };
        let expected = Sighting::Final {
            outcome,
            tx_hash,
            block_number: number,
            block_hash,
        };
        assert_eq!(look(&ethereum, &all[i]).await, Ok(expected), "{i}");
    }
    let seen = look(&ethereum, &all[5]).await;
    assert!(matches!(seen, Ok(Sighting::Unused { .. })), "{seen:?}");

    // What is final is read once; only an event may have been left out.
    let asked = |method| node.asked(method);
    let before = (asked("eth_getLogs"), asked("eth_getBlockByNumber"));
    for reservation in &all {
        look(&ethereum, reservation).await.unwrap();
    }
    assert_eq!((asked("eth_getLogs"), before.0), (before.0, before.0));
    node.script().events.push((30, [failure, hash(4)]));
    {
        let mut script = node.script();
        (script.latest, script.finalized) = (132, Some(68));
    }
    until(&ethereum, |view| {
        view.last.is_some_and(|last| last.number == 68)
    })
    .await;
    let now = look(&ethereum, &all[4]).await.unwrap();
    let reverted = matches!(
        now,
        Sighting::Final {
            outcome: ChainOutcome::Reverted,
            ..
        }
    );
    assert!(reverted, "{now:?}");
}

#[tokio::test]
async fn events_are_found_though_only_few_blocks_are_searched_at_once() {
    let (place, node) = (ScriptedChain::new(), Node::start().await);
    let first = place.reservation("tx", 0);
    let hash = place.safe().hash(&place.safe().payment(&first, &[]));
    let failure = keccak(&[b"ExecutionFailure(bytes32,uint256)"]);
    place.use_nonces(&node, 3_000, 1);
    node.script().events = vec![(3_000, [failure, hash])];
    {
        let mut script = node.script();
        (script.latest, script.finalized, script.range) = (3_100, Some(3_036), 100);
    }
    let ethereum = place.open(&[&node]).await;
    let found = look(&ethereum, &first).await.unwrap();
    assert!(
        matches!(
            found,
            Sighting::Final {
                block_number: 3_000,
                ..
            }
        ),
        "{found:?}"
    );

    // While no events can be read, nobody says that an unexpected transaction took the nonce.
    node.script().range = 0;
    let (place, second) = (ScriptedChain::new(), place.reservation("another", 0));
    let ethereum = place.open(&[&node]).await;
    let why = look(&ethereum, &second).await.unwrap_err();
    assert!(why.contains("the range is too wide"), "{why}");
    assert_eq!(kinds(&ethereum), [TroubleKind::Refused]);
    node.script().range = 2;
    drop(ethereum);
    let ethereum = place.open(&[&node]).await;
    // It need not search far where it has seen when the nonce was used.
    place.use_nonces(&node, 3_066, 2);
    node.script().events = vec![(3_066, [failure, [1; 32]])];
    {
        let mut script = node.script();
        (script.latest, script.finalized) = (3_131, Some(3_067));
    }
    until(&ethereum, |view| {
        view.last.is_some_and(|last| last.nonce == 2)
    })
    .await;
    let found = look(&ethereum, &place.reservation("other", 1))
        .await
        .unwrap();
    let taken = matches!(
        found,
        Sighting::Final {
            outcome: ChainOutcome::NonceTaken,
            ..
        }
    );
    assert!(taken, "{found:?}");
}

fn kinds(ethereum: &Ethereum) -> Vec<TroubleKind> {
    let troubles = ethereum.report().troubles;
    troubles
        .iter()
        .map(|trouble| trouble.kind)
        // The scripted chain has no account, and its blocks are dated 1970.
        .filter(|kind| ![TroubleKind::AccountWrong, TroubleKind::Stale].contains(kind))
        .collect()
}

#[tokio::test]
async fn endpoints_must_agree_and_one_that_lags_is_passed_over() {
    let (place, one, two) = (
        ScriptedChain::new(),
        Node::start().await,
        Node::start().await,
    );
    let ethereum = place.open(&[&one, &two]).await;
    let view = until(&ethereum, |view| view.looked.is_some()).await;
    assert_eq!(
        (view.last.unwrap().number, kinds(&ethereum)),
        (36, Vec::new())
    );

    // One goes on, the other stands still: the older block counts for a while.
    let go_on = |node: &Node, latest| {
        let mut script = node.script();
        (script.latest, script.finalized) = (latest, Some(latest - 64));
    };
    go_on(&one, 164);
    until(&ethereum, |view| {
        view.latest.is_some_and(|block| block.number.0 == 164)
    })
    .await;
    assert_eq!(ethereum.report().final_block, 36);
    go_on(&one, 165);
    until(&ethereum, |view| {
        view.last.is_some_and(|last| last.number == 101)
    })
    .await;
    assert_eq!(kinds(&ethereum), [TroubleKind::EndpointLeftOut]);

    // It is back, with another past.
    two.script().forks.insert(90, 1);
    go_on(&two, 200);
    go_on(&one, 198);
    until(&ethereum, |view| view.unsure.is_some()).await;
    assert_eq!(kinds(&ethereum)[0], TroubleKind::EndpointsDisagree);
    let reservation = place.reservation("tx", 0);
    let why = look(&ethereum, &reservation).await.unwrap_err();
    assert!(why.contains("height 134"), "{why}");
    two.script().forks.clear();
    until(&ethereum, |view| view.unsure.is_none()).await;
    let seen = look(&ethereum, &reservation).await;
    assert!(matches!(seen, Ok(Sighting::Unused { .. })), "{seen:?}");
}

#[tokio::test]
async fn after_a_final_block_is_undone_nothing_is_observed_until_people_have_looked() {
    let (place, node) = (ScriptedChain::new(), Node::start().await);
    let reservation = place.reservation("tx", 0);
    place.use_nonces(&node, 30, 1);
    place.mark(&node, 30, &reservation, None);
    let ethereum = place.open(&[&node]).await;
    assert!(look(&ethereum, &reservation).await.is_ok());
    node.script().forks.insert(20, 1);
    let undo = |latest| {
        let mut script = node.script();
        script.storage.clear();
        (script.latest, script.finalized) = (latest, Some(latest - 60));
    };
    undo(110);
    until(&ethereum, |view| view.unsure.is_some()).await;
    let unsure = async |ethereum: &Ethereum| {
        assert_eq!(kinds(ethereum), [TroubleKind::FinalityBroken]);
        let why = look(ethereum, &reservation).await.unwrap_err();
        assert!(
            why.contains("block 36")
                && why.contains("`quorate reconcile --config FILE --account payroll`"),
            "{why}"
        );
    };
    unsure(&ethereum).await;
    // Neither a new block nor a restart changes that.
    undo(111);
    until(&ethereum, |view| {
        view.latest.is_some_and(|block| block.number.0 == 111)
    })
    .await;
    unsure(&ethereum).await;
    drop(ethereum);
    let ethereum = place.open(&[&node]).await;
    until(&ethereum, |view| view.looked.is_some()).await;
    unsure(&ethereum).await;
    drop(ethereum);
    forget_final_block(place.dir.path()).unwrap();
    let ethereum = place.open(&[&node]).await;
    let seen = look(&ethereum, &reservation).await;
    assert!(matches!(seen, Ok(Sighting::Unused { .. })), "{seen:?}");
}

#[tokio::test]
async fn without_final_blocks_nothing_is_observed() {
    let (place, node) = (ScriptedChain::new(), Node::start().await);
    node.script().finalized = None;
    let ethereum = place.open(&[&node]).await;
    let reservation = place.reservation("tx", 0);
    let why = look(&ethereum, &reservation).await.unwrap_err();
    assert!(why.contains("final"), "{why}");
    assert_eq!(
        kinds(&ethereum),
        [TroubleKind::Away, TroubleKind::EndpointLeftOut]
    );
}

#[tokio::test]
async fn finality_that_stands_still_is_told_and_payments_go_on() {
    let (place, node) = (ScriptedChain::new(), Node::start().await);
    let ethereum = place.open(&[&node]).await;
    let view = until(&ethereum, |view| view.looked.is_some()).await;
    assert_eq!(view.block_seconds, 1.0);
    node.script().latest = 131;
    until(&ethereum, |view| {
        view.latest.is_some_and(|block| block.number.0 == 131)
    })
    .await;
    {
        let mut script = node.script();
        (script.latest, script.finalized) = (132, Some(68));
    }
    until(&ethereum, |view| {
        view.last.is_some_and(|last| last.number == 68)
    })
    .await;
    let report = ethereum.report();
    assert_eq!(report.finality_seconds, 95.0);
    assert_eq!((report.latest_block, report.final_block), (132, 68));
    for (latest, troubles) in [(258, &[][..]), (259, &[TroubleKind::FinalityLate])] {
        node.script().latest = latest;
        until(&ethereum, |view| {
            view.latest.is_some_and(|block| block.number.0 == latest)
        })
        .await;
        assert_eq!(kinds(&ethereum), troubles);
    }
    // A restart now finds no state of the final block any more.
    node.script().keeps = 128;
    drop(ethereum);
    let ethereum = place.open(&[&node]).await;
    let view = until(&ethereum, |view| view.looked.is_some()).await;
    assert!(view.account.is_some() && view.unsure.is_none(), "{view:?}");
    let seen = look(&ethereum, &place.reservation("tx", 0)).await;
    assert_eq!(
        seen,
        Ok(Sighting::Unused {
            final_block: Some(68)
        })
    );
}

#[tokio::test]
async fn another_chain_stops_the_start_and_an_endpoint_that_is_away_does_not() {
    let (place, node) = (ScriptedChain::new(), Node::start().await);
    node.script().chain_id = 5;
    let refused = place.try_open(&[&node]).await.err();
    let Some(ChainError::OtherChain { found, expected }) = refused else {
        panic!("{refused:?}");
    };
    assert!(
        found.starts_with("5 (at 127.0.0.1:") && expected == "31337",
        "{found}"
    );

    node.script().chain_id = 31337;
    node.script().fault = Some(Fault::Status(502, None));
    let ethereum = place.open(&[&node]).await;
    let view = until(&ethereum, |view| view.looked.is_some()).await;
    assert_eq!(view.unsure.unwrap().kind, TroubleKind::Away);
    assert!(ethereum.recent_blocks(1).await.is_err());
    node.script().fault = None;
    until(&ethereum, |view| view.unsure.is_none()).await;
    assert_eq!(ethereum.recent_blocks(9).await.unwrap()[0].number, 100);
}
