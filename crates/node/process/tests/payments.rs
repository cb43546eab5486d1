//! Tests nodes that pay on Ethereum, using a mock chain. It checks what they approve and
//! send, what they report about it, and how t operators give up a payment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use crate::common::scrape::{Samples, get};
use crate::common::*;
use crate::notify::{approve, requests, takes_requests};
use quorate_chain::{
    Block, Chain, ChainError, ChainTransaction, ContractAccount, Cost, Decimals, Doubt, Inspection,
    Monitor, Ownership, Parts, PaymentChecks, Report, SigningChain, SimulationResult, Trouble,
    TroubleKind, Wallet,
};
use quorate_crypto::EthereumKey;
use quorate_engine::{ChainAnswer, Delivery, Engine, LookHint, Screening, Sighting};
use quorate_ethereum_rules::{Amount, Call, ChainAddress};
use quorate_grpc::v1::operator_service_client::OperatorServiceClient;
use quorate_invoice::Finding;
use quorate_node::{Condition, NodeHandle};
use quorate_protocol::attempt::{Attempt, Work};
use quorate_protocol::payment::{Address, Transfer};
use quorate_protocol::wire::{
    self, BallotState, ChainOutcome, GiveUpRequest, GiveUpResponse, InfoRequest, Reservation,
    StatusRequest, SubmitRequest, submit_request,
};
use tonic::{Code, Status};

/// What all nodes see of the chain.
#[derive(Default)]
struct World {
    report: Report,
    finals: BTreeMap<u64, ChainOutcome>,
    delivered: Vec<Delivery>,
    /// Why no key signs.
    withheld: Option<String>,
    /// What is found about every payee. Without it, the inspection fails.
    inspection: Option<Inspection>,
}

/// The chain as one node reaches it.
struct Played {
    key: EthereumKey,
    world: Arc<Mutex<World>>,
}

#[tonic::async_trait]
impl Chain for Played {
    async fn look_up(&self, reservation: Reservation, _: LookHint) -> ChainAnswer {
        let sighting = |outcome: &ChainOutcome| Sighting::Final {
            outcome: *outcome,
            tx_hash: vec![1; 32],
            block_number: 7,
            block_hash: vec![2; 32],
        };
        let found = self
            .world
            .lock()
            .finals
            .get(&reservation.nonce)
            .map(sighting);
        ChainAnswer::Seen(found.unwrap_or(Sighting::Nothing))
    }

    async fn plan_for(&self, _: Arc<Work>) -> ChainAnswer {
        unreachable!("this chain has no attempts")
    }

    async fn recent_blocks(&self, _: usize) -> Result<Vec<Block>, ChainError> {
        panic!("it is followed, not read")
    }

    fn parts(&self) -> Parts<'_> {
        Parts {
            monitor: Some(self),
            payment_checks: Some(self),
            contract: Some(self),
            ..Parts::NONE
        }
    }

    fn kind(&self) -> &'static str {
        "played"
    }
}

#[tonic::async_trait]
impl SigningChain for Played {
    async fn sign_attempt(&self, _: Arc<Attempt>) -> ChainAnswer {
        unreachable!("this chain has no attempts")
    }

    async fn send(&self, delivery: Delivery) -> ChainAnswer {
        self.world.lock().delivered.push(delivery);
        ChainAnswer::Delivered
    }

    fn recall_sends(&self) {}

    async fn approve(&self, message: &[u8]) -> Result<Vec<u8>, ChainError> {
        match &self.world.lock().withheld {
            Some(why) => Err(ChainError::Key(why.clone())),
            None => Ok(self.key.sign(message).to_vec()),
        }
    }
}

#[tonic::async_trait]
impl ContractAccount for Played {
    async fn try_calls(
        &self,
        _: &quorate_protocol::Value,
        _: &[u8],
        _: Option<&[Address]>,
    ) -> Result<SimulationResult, ChainError> {
        Ok(SimulationResult::default())
    }

    async fn paid_earlier(
        &self,
        markers: &[quorate_protocol::TxId],
    ) -> Result<Vec<bool>, ChainError> {
        Ok(vec![false; markers.len()])
    }

    async fn gas_to_send(&self, _: &Delivery) -> Result<u64, ChainError> {
        unreachable!("no test sends by hand")
    }
}

#[tonic::async_trait]
impl PaymentChecks for Played {
    async fn decimals(&self, _: &Address) -> Result<Decimals, ChainError> {
        Ok(Decimals::Unstated)
    }

    async fn inspect(&self, transfers: &[Transfer]) -> Result<Vec<Inspection>, ChainError> {
        match &self.world.lock().inspection {
            Some(found) => Ok(vec![found.clone(); transfers.len()]),
            None => Err(ChainError::Unavailable("no endpoint answers".into())),
        }
    }

    async fn simulate(&self, _: &quorate_protocol::Value) -> Result<Option<Doubt>, ChainError> {
        Ok(None)
    }

    async fn simulate_list(
        &self,
        values: &[quorate_protocol::Value],
    ) -> Result<Vec<bool>, ChainError> {
        Ok(vec![true; values.len()])
    }
}

impl Monitor for Played {
    fn report(&self) -> Report {
        self.world.lock().report.clone()
    }

    fn take_transactions(&self) -> Vec<ChainTransaction> {
        Vec::new()
    }

    fn hash_text(&self, hash: &[u8]) -> String {
        format!("0x{}", hex::encode(hash))
    }

    fn cost(&self, _: usize) -> Option<Cost> {
        None
    }

    fn unknown_spends(&self) -> Vec<[u8; 32]> {
        Vec::new()
    }

    fn expect_owners(&self, _: Ownership) {}
}

async fn start(cluster: &mut Cluster, world: &Arc<Mutex<World>>) -> Vec<NodeHandle> {
    let mut nodes = Vec::new();
    for i in 0..cluster.ids.len() {
        let chain = Arc::new(Played {
            key: cluster.chain_key(i),
            world: world.clone(),
        });
        let start = cluster.start_with(i, |parts| {
            parts.chain = chain;
            parts.submits = true;
            parts.health_limits.every = Duration::from_millis(50);
        });
        nodes.push(start.await);
    }
    for node in &nodes {
        connected(node, nodes.len() - 1).await;
    }
    nodes
}

fn payment() -> Vec<u8> {
    let call = Call {
        to: ChainAddress([7; 20]),
        amount: Amount(100_000_000_000_000_000),
        data: Vec::new(),
        again: None,
    };
    call.to_value()
}

async fn vote(cluster: &Cluster, i: usize, tx_id: &str) {
    let request = SubmitRequest {
        tx_id: tx_id.to_owned(),
        vote: Some(submit_request::Vote::Data(payment())),
        wait: wire::WaitFor::Recorded.into(),
    };
    cluster.client(i).submit(request).await.unwrap();
}

/// All vote for the same payment.
async fn pay(cluster: &Cluster, tx_id: &str) {
    for i in 0..cluster.ids.len() {
        vote(cluster, i, tx_id).await;
    }
}

async fn reason(cluster: &Cluster, tx_id: &str) -> String {
    let tx_id = tx_id.to_owned();
    let status = cluster.client(0).status(StatusRequest { tx_id }).await;
    status.unwrap().into_inner().ballot.unwrap().reason
}

async fn give_up(cluster: &Cluster, i: usize, tx_id: &str) -> Result<GiveUpResponse, Status> {
    let channel = cluster.channel(i, &cluster.person(i, "operator"));
    let tx_id = tx_id.to_owned();
    let mut operator = OperatorServiceClient::new(channel);
    let answer = operator.give_up(GiveUpRequest { tx_id });
    answer.await.map(tonic::Response::into_inner)
}

fn trouble(kind: TroubleKind, detail: &str) -> Trouble {
    Trouble {
        kind,
        detail: detail.to_owned(),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_give_up_on_a_full_disk_names_the_disk_even_if_one_trustee_decides() {
    let mut cluster = Cluster::paying(1, 1);
    let chain = Arc::new(Played {
        key: cluster.chain_key(0),
        world: Arc::default(),
    });
    let free = Arc::new(AtomicU64::new(u64::MAX));
    let start = cluster.start_with(0, |parts| {
        parts.chain = chain;
        parts.submits = true;
        parts.faults.free_bytes = Some(free.clone());
    });
    let node = start.await;
    connected(&node, 0).await;
    pay(&cluster, "invoice").await;
    ballot_in(&node, "invoice", &[BallotState::Submitted]).await;

    free.store(0, Ordering::Relaxed);
    let kept = give_up(&cluster, 0, "invoice").await;
    let status = refused(kept, Code::Unavailable, "NOT_RECORDED");
    assert!(status.message().contains("disk is full"), "{status:?}");

    free.store(u64::MAX, Ordering::Relaxed);
    let recorded = async {
        loop {
            let answer = give_up(&cluster, 0, "invoice").await;
            if answer.is_ok_and(|answer| answer.given_up) {
                break;
            }
            next_poll().await;
        }
    };
    soon("the give-up in the replicated log", recorded).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn t_operators_give_a_payment_up() {
    let world = Arc::new(Mutex::new(World::default()));
    let mut cluster = Cluster::paying(3, 2);
    let nodes = start(&mut cluster, &world).await;
    let unknown = give_up(&cluster, 0, "invoice").await;
    refused(unknown, Code::NotFound, "UNKNOWN_TRANSACTION");
    pay(&cluster, "invoice").await;
    for node in &nodes {
        ballot_in(node, "invoice", &[BallotState::Submitted]).await;
    }
    let one = give_up(&cluster, 0, "invoice").await.unwrap();
    assert_eq!(
        (&*one.acts_by, one.threshold),
        (&["node1".to_owned()][..], 2)
    );
    assert!(!one.given_up && one.act.is_some(), "{one:?}");
    let two = give_up(&cluster, 1, "invoice").await.unwrap();
    assert!(two.given_up && two.acts_by.len() == 2, "{two:?}");
    // Again is harmless, and the third is not needed.
    let three = give_up(&cluster, 2, "invoice").await.unwrap();
    assert!(three.given_up && three.act.is_none(), "{three:?}");
    world.lock().finals.insert(0, ChainOutcome::Cancelled);
    for node in &nodes {
        ballot_in(node, "invoice", &[BallotState::Failed]).await;
    }
    let late = give_up(&cluster, 0, "invoice").await;
    refused(late, Code::FailedPrecondition, "NOT_SUBMITTED");

    // A direct vote uses up the first try of a request. Operators still name the request's id.
    takes_requests(&Vec::from_iter(&nodes)).await;
    let value = quorate_testkit::data(&payment());
    let request = wire::CreateRequestsRequest {
        items: vec![wire::RequestItem {
            tx_id: "retried".into(),
            what: Some(wire::request_item::What::Value((&value).into())),
            memo: String::new(),
        }],
        lifetime_ms: 0,
    };
    let created = requests(&cluster, 0, "client")
        .create_requests(request)
        .await;
    let created = created.unwrap().into_inner().payments.swap_remove(0);
    let name = wire::RequestName {
        shown: None,
        tx_id: created.tx_id,
        digest: created.digest,
    };
    vote(&cluster, 2, "retried").await;
    let early = give_up(&cluster, 2, "retried").await.unwrap_err();
    assert!(early.message().contains("can still pay"), "{early:?}");
    for i in 0..2 {
        approve(requests(&cluster, i, "client"), &name)
            .await
            .unwrap();
    }
    let second = "request-try:2:retried";
    ballot_in(&nodes[0], second, &[BallotState::Submitted]).await;
    pay(&cluster, "later").await;
    for node in &nodes {
        ballot_in(node, "later", &[BallotState::Submitted]).await;
    }
    let choice = wire::ResolveRelatedRequest {
        tx_id: "later".into(),
        give_up: vec!["retried".into()],
        let_pay: Vec::new(),
    };
    let mut operator =
        OperatorServiceClient::new(cluster.channel(0, &cluster.person(0, "operator")));
    let related = operator
        .resolve_related(choice)
        .await
        .unwrap()
        .into_inner()
        .related;
    assert_eq!(related[0].choice(), wire::RelatedChoice::GiveUp);
    assert_eq!(give_up(&cluster, 1, "retried").await.unwrap().tx_id, second);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_the_chain_reports_is_told_where_people_look() {
    let world = Arc::new(Mutex::new(World::default()));
    let mut cluster = Cluster::paying(3, 2);
    let nodes = start(&mut cluster, &world).await;
    let wallet = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
    world.lock().report = Report {
        latest_block: 100,
        final_block: 36,
        finality_seconds: 768.0,
        block_seconds: 12.0,
        wallet: Some(Wallet {
            address: wallet.to_owned(),
            balance: 2_000_000_000_000_000_000,
            payments: 40,
        }),
        troubles: vec![
            trouble(TroubleKind::AccountWrong, "its guard is set"),
            trouble(TroubleKind::FeeTooHigh, "gas costs 130 gwei"),
        ],
        ..Report::default()
    };
    pay(&cluster, "invoice").await;
    ballot_in(&nodes[0], "invoice", &[BallotState::Submitted]).await;
    soon("the payment is approved", async {
        while !reason(&cluster, "invoice")
            .await
            .contains("0, is the next on the chain")
        {}
    })
    .await;
    let said = reason(&cluster, "invoice").await;
    assert!(
        said.contains("; its guard is set; gas costs 130 gwei"),
        "{said}"
    );

    let wrong = nodes[0].until_found(|found| found.has(Condition::AccountWrong));
    soon("not ready", wrong).await.unwrap();
    let (status, body) = get(nodes[0].health_addr().unwrap(), "/ready").await;
    assert!(
        status == 503 && body.contains("does not approve or send payments"),
        "{body}"
    );
    let samples = Samples::of(&nodes[0]).await;
    for (series, expected) in [
        ("chain_finality_seconds".to_owned(), 768.0),
        ("chain_height{block=\"final\"}".to_owned(), 36.0),
        ("chain_trouble{trouble=\"fee_too_high\"}".to_owned(), 1.0),
        ("chain_trouble{trouble=\"wallet_low\"}".to_owned(), 0.0),
        (format!("wallet_balance{{wallet=\"{wallet}\"}}"), 2.0),
        (format!("wallet_payments{{wallet=\"{wallet}\"}}"), 40.0),
    ] {
        assert!((samples.value(&series) - expected).abs() < 1e-9, "{series}");
    }
    let channel = cluster.channel(0, &cluster.person(0, "operator"));
    let info = OperatorServiceClient::new(channel)
        .info(InfoRequest {})
        .await;
    let chain = info.unwrap().into_inner().chain_status.unwrap();
    assert_eq!(chain.approver, cluster.chain_key(0).address().to_string());
    assert_eq!((chain.finality_ms, chain.troubles.len()), (768_000, 2));
    assert_eq!(chain.wallet.unwrap().balance_gwei, 2_000_000_000);

    world.lock().report.troubles.clear();
    let ready = nodes[0].until_found(|found| found.is_ready());
    soon("ready again", ready).await.unwrap();
    // An owner's transaction past the cluster uses the next nonce.
    world.lock().report.next_nonce = 2;
    soon("the unexpected transaction is told", async {
        let raised = "alerts_total{alert=\"orphan_submission\"}";
        while Samples::of(&nodes[0]).await.value(raised) < 1.0 {}
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chain_key_that_does_not_sign_is_named() {
    let world = Arc::new(Mutex::new(World::default()));
    world.lock().withheld = Some("the signer is away".to_owned());
    let mut cluster = Cluster::paying(3, 2);
    let nodes = start(&mut cluster, &world).await;
    pay(&cluster, "invoice").await;
    let named = nodes[0].until_found(|found| found.has(Condition::ApprovalsWithheld));
    soon("not ready", named).await.unwrap();
    let (_, body) = get(nodes[0].health_addr().unwrap(), "/ready").await;
    assert!(body.contains("the signer is away"), "{body}");
    assert!(world.lock().delivered.is_empty());
    world.lock().withheld = None;
    let ready = nodes[0].until_found(|found| found.is_ready());
    soon("ready again", ready).await.unwrap();
    soon("the payment is handed over", async {
        while world.lock().delivered.is_empty() {
            next_poll().await;
        }
    })
    .await;
    world.lock().finals.insert(0, ChainOutcome::Confirmed);
    ballot_in(&nodes[0], "invoice", &[BallotState::Confirmed]).await;
    takes_requests(&Vec::from_iter(&nodes)).await;
    check_rescreening(&cluster, &nodes[0], &world).await;
}

/// A rule approves rows during an outage. Only some are screened again together, and the vote for
/// the last row must wait for the next screening.
async fn check_rescreening(cluster: &Cluster, node: &NodeHandle, world: &Mutex<World>) {
    const ROWS: usize = 101;
    let policy = "rule = [{ name = 'small', up_to = '1 ETH', result = 'approve' }]";
    std::fs::write(cluster.home(0).join("data/policy.toml"), policy).unwrap();
    let value = quorate_testkit::data(&payment());
    let item = |at: usize| wire::RequestItem {
        tx_id: format!("row-{at}"),
        what: Some(wire::request_item::What::Value((&value).into())),
        memo: String::new(),
    };
    let mut client = requests(cluster, 1, "client");
    let made = client.create_requests(wire::CreateRequestsRequest {
        items: (0..ROWS).map(item).collect(),
        lifetime_ms: 0,
    });
    let made = made.await.unwrap().into_inner().payments;
    let approved = node.until(|engine: &Engine| {
        let rows = engine.doubted().map(|doubted| doubted.request);
        let approvals = rows.flat_map(|it| engine.state().approvers(it)).count();
        (approvals == ROWS).then_some(())
    });
    soon("the rule's approvals", approved).await.unwrap();

    world.lock().inspection = Some(Inspection {
        doubt: Some(Doubt::new(Finding::UnpayablePayee, "the payee is frozen")),
        ..Inspection::default()
    });
    let name = |it: wire::Payment| wire::RequestName {
        shown: None,
        tx_id: it.tx_id,
        digest: it.digest,
    };
    let second = wire::AnswerRequestsRequest {
        act: wire::RequestAct::Approve.into(),
        requests: made.into_iter().map(name).collect(),
        reason: String::new(),
    };
    client.answer_requests(second).await.unwrap();
    let held = node.until(|engine: &Engine| {
        let mut without_vote = 0;
        for doubted in engine.doubted() {
            if *doubted.screening == Screening::Unchecked {
                return None;
            }
            let ballot = engine.state().ballot(doubted.tx_id);
            if ballot.is_none_or(|it| !it.votes.contains_key(engine.node_id())) {
                without_vote += 1;
            }
        }
        Some(without_vote)
    });
    assert_eq!(soon("the second screening", held).await, Some(ROWS));
}
