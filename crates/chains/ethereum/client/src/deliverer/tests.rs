//! Tests the deliverer. Each test has its own Ethereum node, which mines a block only on request.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_chain::rpc::{Dialect, Pool};
use quorate_crypto::EthereumKey;
use quorate_ethereum_rules::contracts::FACTORY;
use quorate_ethereum_rules::{Amount, Call as Payment, ChainAddress, Creation, Safe, SafeTx};
use quorate_protocol::wire::Reservation;
use quorate_protocol::{TxId, Value};
use quorate_testkit::servers::{
    Anvil, AnvilOptions, Blocks, Complaint, Misbehaving, Profile, Sending,
};
use serde_json::json;

use super::terms::FEW;
use super::*;
use crate::GWEI;
use crate::encoding::data;
use crate::network::Network;
use crate::rpc::{DIALECT, Endpoints};
use crate::wallet::GasWallet;

const T: usize = 3;
const ETHER: u128 = 1_000_000_000_000_000_000;
const CEILING: u128 = 100 * GWEI;

/// How long a test waits for one answer, or for one turn of a node.
const PATIENCE: Duration = Duration::from_secs(300);

/// On a busy machine, anvil takes longer to estimate a large bundle than a real node waits. The node
/// would then send a smaller bundle, so its size would depend on the speed of the machine.
fn patient(endpoint: &str) -> Endpoints {
    let dialect = Dialect {
        time: |_| PATIENCE,
        ..DIALECT
    };
    Endpoints::of_pool(Pool::new(dialect, &[endpoint.parse().unwrap()], None).unwrap())
}

/// An account of five trustees on a chain of its own.
struct Bench {
    anvil: Anvil,
    keys: Vec<EthereumKey>,
    safe: Safe,
    heads: watch::Sender<Option<Head>>,
}

impl Bench {
    fn new() -> Self {
        let anvil = Anvil::start(&AnvilOptions {
            blocks: Blocks::OnDemand,
            slots_in_an_epoch: 4,
            ..AnvilOptions::default()
        });
        let keys = (1..=5).map(|i| EthereumKey::from_bytes(&[i; 32]).unwrap());
        let mut keys: Vec<_> = keys.collect();
        keys.sort_by_key(EthereumKey::address);
        let creation = Creation {
            owners: keys.iter().map(EthereumKey::address).collect(),
            threshold: T as u32,
            salt: [7; 32],
        };
        let by = Anvil::wallet(9);
        anvil
            .send(&by, FACTORY.address, 0, &creation.call())
            .unwrap();
        anvil.mine(1);
        let account = creation.address();
        anvil.set_balance(account, 10 * ETHER);
        let safe = Safe {
            chain_id: 31337,
            account,
            call_gas: 100_000,
            template: None,
            adopted_at: None,
        };
        Self {
            anvil,
            keys,
            safe,
            heads: watch::Sender::new(None),
        }
    }

    /// A node with one of the chain's wallets.
    fn node(&self, place: u64, wallet: usize) -> Deliverer {
        self.node_at(&self.anvil.endpoint(), place, wallet)
    }

    fn node_at(&self, endpoint: &str, place: u64, wallet: usize) -> Deliverer {
        let endpoints = patient(endpoint);
        let key = EthereumKey::from_bytes(&Anvil::wallet(wallet).key).unwrap();
        let terms = Terms {
            safe: self.safe.clone(),
            owners: watch::channel(quorate_testkit::Cluster::new(T, T).rules().clone().into()).1,
            place,
            wallet: GasWallet::new(Arc::new(endpoints), key.into(), self.safe.chain_id),
            ceiling: CEILING,
            account_name: None,
        };
        Deliverer::spawn(terms, self.heads.subscribe())
    }

    fn nonce(&self) -> u64 {
        let mut slot = [0; 32];
        slot[31] = 5;
        let word = self.anvil.storage(self.safe.account, &slot);
        u64::from_be_bytes(word[24..].try_into().unwrap())
    }

    /// Shows the nodes the latest block, and waits until they have done what they want to.
    async fn show(&self, nodes: &[&Deliverer]) {
        let latest = self
            .anvil
            .ask("eth_getBlockByNumber", json!(["latest", false]));
        let number = |field: &str| {
            let digits = latest[field].as_str().unwrap();
            u128::from_str_radix(&digits[2..], 16).unwrap()
        };
        let head = Head {
            number: number("number") as u64,
            step: number("number") as u64,
            network: Network::ETHEREUM,
            nonce: self.nonce(),
            final_nonce: 0,
        };
        self.heads.send_replace(Some(head));
        for node in nodes {
            let mut status = node.status.clone();
            let seen = status.wait_for(|status| status.head == Some(head));
            tokio::time::timeout(PATIENCE, seen)
                .await
                .expect("in time")
                .unwrap();
        }
    }

    /// A block, and what the nodes do then.
    async fn block(&self, nodes: &[&Deliverer]) {
        self.anvil.mine(1);
        self.show(nodes).await;
    }

    /// The same before a block with this base fee.
    async fn dear_block(&self, nodes: &[&Deliverer], next: u128) {
        self.anvil.mine(1);
        self.anvil.set_next_base_fee(next);
        self.show(nodes).await;
    }

    /// What pays somebody for a ballot, at a nonce.
    fn payment(&self, tx_id: &str, to: ChainAddress, wei: u128, nonce: u64) -> Delivery {
        let call = Payment {
            to,
            amount: Amount(wei),
            data: Vec::new(),
            again: None,
        };
        let value = Value::data(&call.to_value()).unwrap();
        let payload = self.safe.payload(&TxId::new(tx_id).unwrap(), &value);
        let reservation = Reservation {
            account: self.safe.account.to_lower(),
            nonce,
            payload: payload.unwrap(),
        };
        self.approve(&self.safe.payment(&reservation, &[]), &self.keys[..T])
    }

    fn approve(&self, tx: &SafeTx, keys: &[EthereumKey]) -> Delivery {
        let message = self.safe.message(tx);
        let approvals: Vec<_> = keys.iter().flat_map(|key| key.sign(&message)).collect();
        self.safe.approved(tx, &approvals)
    }

    /// So many payments of 1 wei to somebody new each, from this nonce on.
    fn payments(&self, from: u64, count: u64) -> (Vec<Delivery>, Vec<ChainAddress>) {
        let payees: Vec<_> = (0..count).map(|_| fresh()).collect();
        let all = payees.iter().zip(from..);
        let all = all.map(|(payee, nonce)| self.payment(&format!("tx-{nonce}"), *payee, 1, nonce));
        (all.collect(), payees)
    }

    fn balances(&self, of: &[ChainAddress]) -> Vec<u128> {
        of.iter().map(|payee| self.anvil.balance(*payee)).collect()
    }
}

/// An address that nobody has used.
fn fresh() -> ChainAddress {
    static NEXT: AtomicUsize = AtomicUsize::new(1);
    let mut address = ChainAddress([0xee; 20]);
    let next = NEXT.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    address.0[..8].copy_from_slice(&next);
    address
}

fn kinds(node: &Deliverer) -> Vec<TroubleKind> {
    node.troubles().iter().map(|trouble| trouble.kind).collect()
}

/// Waits until the node has sent so many transactions.
async fn until_sent(node: &Deliverer, endpoint: &Misbehaving, count: usize) {
    let mut status = node.status.clone();
    let sent = status.wait_for(|_| endpoint.sent().len() == count);
    tokio::time::timeout(PATIENCE, sent)
        .await
        .expect("a transaction before the next block")
        .unwrap();
}

mod outsiders;
mod refusals;

#[tokio::test]
#[ignore = "needs anvil"]
async fn what_comes_while_one_block_is_made_travels_together() {
    let bench = Bench::new();
    let node = bench.node(0, 0);
    let (payments, payees) = bench.payments(0, 100);
    node.deliver(payments[0].clone());
    bench.show(&[&node]).await;
    for payment in &payments[1..] {
        node.deliver(payment.clone());
    }
    bench.block(&[&node]).await;
    assert_eq!(bench.nonce(), 1, "the first went at once");
    bench.block(&[&node]).await;
    assert_eq!(bench.nonce(), 100);
    assert_eq!(bench.balances(&payees), vec![1; 100]);
    assert_eq!(node.troubles(), []);
    assert!(node.wallet().unwrap().payments > FEW);
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn what_a_transaction_has_no_gas_for_is_in_the_next() {
    let mut bench = Bench::new();
    bench.safe.call_gas = 1_000_000;
    let endpoint = Misbehaving::before(&bench.anvil);
    let node = bench.node_at(&endpoint.endpoint(), 0, 0);
    let glutton = fresh();
    bench.anvil.set_code(glutton, &code::GLUTTON);
    for nonce in 0..20 {
        node.deliver(bench.payment(&format!("greedy-{nonce}"), glutton, 1, nonce));
    }
    let (payments, payees) = bench.payments(20, 5);
    payments
        .into_iter()
        .for_each(|payment| node.deliver(payment));
    bench.show(&[&node]).await;
    bench.block(&[&node]).await;
    assert!((11..=14).contains(&bench.nonce()), "{}", bench.nonce());
    bench.block(&[&node]).await;
    assert_eq!(bench.balances(&payees), [1; 5]);
    let sent = endpoint.sent();
    assert!(sent.len() == 2 && sent.iter().all(|tx| tx.gas <= Network::ETHEREUM.max_gas));
    assert_eq!(node.troubles(), []);
}

/// An endpoint before another one, by which everything costs next to no gas. With
/// `approves_all`, every simulation succeeds too.
async fn underestimating(endpoint: &str, approves_all: bool) -> String {
    let behind = Arc::new(patient(endpoint));
    let answer = async move |body: String| {
        let question: serde_json::Value = serde_json::from_str(&body).unwrap();
        let (method, params) = (question["method"].as_str().unwrap(), &question["params"]);
        let result = match method {
            "eth_estimateGas" => Ok(quantity(21_000_u64)),
            "eth_call" if approves_all => Ok(json!("0x")),
            _ => behind.ask(method, params.clone()).await,
        };
        let answer = match result {
            Ok(result) => json!({"id": 1, "result": result}),
            Err(error) => json!({"id": 1, "error": {"code": 3, "message": error.to_string()}}),
        };
        answer.to_string()
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let router = axum::Router::new().fallback(answer);
    tokio::spawn(async { axum::serve(listener, router).await });
    format!("http://127.0.0.1:{port}")
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn estimates_that_are_too_low_are_believed_once() {
    let bench = Bench::new();
    let node = bench.node_at(&underestimating(&bench.anvil.endpoint(), false).await, 0, 0);
    let (payments, payees) = bench.payments(0, 20);
    payments
        .into_iter()
        .for_each(|payment| node.deliver(payment));
    bench.show(&[&node]).await;
    bench.block(&[&node]).await;
    let first = bench.nonce();
    assert!((1..20).contains(&first), "{first}");
    let expected = format!("for only {first} of its 20 payments");
    assert!(
        node.troubles()[0].detail.contains(&expected),
        "{:?}",
        node.troubles()
    );
    bench.block(&[&node]).await;
    assert_eq!(
        (bench.balances(&payees), node.troubles()),
        (vec![1; 20], vec![])
    );
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn dropped_transactions_are_sent_again_as_they_were() {
    let bench = Bench::new();
    let endpoint = Misbehaving::before(&bench.anvil);
    let node = bench.node_at(&endpoint.endpoint(), 0, 0);
    let (payments, payees) = bench.payments(0, 1);
    endpoint.next_sending(Sending::Swallow);
    node.deliver(payments[0].clone());
    bench.show(&[&node]).await;
    bench.block(&[&node]).await;
    assert_eq!(endpoint.sent().len(), 1);
    bench.block(&[&node]).await;
    bench.block(&[&node]).await;
    assert_eq!(bench.balances(&payees), [1]);
    let sent = endpoint.sent();
    assert!(sent.len() == 2 && sent[0] == sent[1]);
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn what_was_given_up_is_not_sent_again() {
    let bench = Bench::new();
    let endpoint = Misbehaving::before(&bench.anvil);
    let node = bench.node_at(&endpoint.endpoint(), 0, 0);
    let (payments, payees) = bench.payments(0, 2);
    endpoint.next_sending(Sending::Swallow);
    node.deliver(payments[0].clone());
    bench.show(&[&node]).await;
    node.deliver(bench.approve(&bench.safe.cancellation(0), &bench.keys[..T]));
    node.deliver(payments[1].clone());
    for _ in 0..2 {
        bench.block(&[&node]).await;
    }
    assert_eq!((bench.nonce(), bench.balances(&payees)), (2, vec![0, 1]));

    // A transaction that the pool holds is replaced before the next block can include it.
    let ((payments, payees), before) = (bench.payments(2, 1), endpoint.sent().len());
    node.deliver(payments[0].clone());
    bench.block(&[&node]).await;
    assert_eq!(endpoint.sent().len(), before + 1);
    let cancellation = bench.approve(&bench.safe.cancellation(2), &bench.keys[..T]);
    node.deliver(cancellation.clone());
    bench.show(&[]).await;
    until_sent(&node, &endpoint, before + 2).await;
    // The engine repeats its deliveries, which must cost no request.
    let (asked, mut status) = (endpoint.asked("eth_getBalance"), node.status.clone());
    status.mark_unchanged();
    node.deliver(cancellation);
    bench.show(&[]).await;
    status.changed().await.unwrap();
    assert_eq!(endpoint.asked("eth_getBalance"), asked);
    bench.block(&[&node]).await;
    assert_eq!((bench.nonce(), bench.balances(&payees)), (3, vec![0]));
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn an_endpoints_words_decide_nothing() {
    let bench = Bench::new();
    let endpoint = Misbehaving::before(&bench.anvil);
    let node = bench.node_at(&endpoint.endpoint(), 0, 0);
    let words = ["already known", "nonce too low", "¿qué?"];
    let (payments, payees) = bench.payments(0, words.len() as u64);
    for (payment, words) in payments.iter().zip(words) {
        endpoint.next_sending(Sending::TakeAndDeny(words.into()));
        node.deliver(payment.clone());
        bench.block(&[&node]).await;
    }
    bench.block(&[&node]).await;
    assert_eq!(bench.balances(&payees), [1; 3]);
    assert_eq!((endpoint.sent().len(), node.troubles()), (3, vec![]));
    // Nor do they hold up what was refused indeed.
    let (payments, payees) = bench.payments(3, 1);
    endpoint.next_sending(Sending::Refuse("already known".into()));
    node.deliver(payments[0].clone());
    for _ in 0..3 {
        bench.block(&[&node]).await;
    }
    assert_eq!(bench.balances(&payees), [1]);
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn what_waits_for_a_lower_fee_pays_more_until_the_ceiling() {
    let bench = Bench::new();
    let endpoint = Misbehaving::before(&bench.anvil);
    let node = bench.node_at(&endpoint.endpoint(), 0, 0);
    let (payments, payees) = bench.payments(0, 3);
    node.deliver(payments[0].clone());
    bench.show(&[&node]).await;
    node.deliver(payments[1].clone());
    // The base fee leaves it behind.
    let first = endpoint.sent()[0].clone();
    bench.anvil.set_next_base_fee(first.max_fee + 1);
    for _ in 0..2 {
        bench.dear_block(&[&node], first.max_fee + 1).await;
    }
    let second = endpoint.sent()[1].clone();
    assert!(second.max_fee * 10 >= first.max_fee * 11 && second.tip * 10 >= first.tip * 11);
    bench.block(&[&node]).await;
    assert_eq!(
        bench.balances(&payees),
        [1, 1, 0],
        "with what has come since"
    );

    bench.dear_block(&[&node], CEILING).await;
    node.deliver(payments[2].clone());
    for _ in 0..2 {
        bench.dear_block(&[&node], CEILING).await;
    }
    let troubles = node.troubles();
    assert_eq!(kinds(&node), [TroubleKind::FeeTooHigh]);
    assert!(
        troubles[0].detail.contains("allows only 100 gwei"),
        "{troubles:?}"
    );
    assert_eq!(endpoint.sent().len(), 2);
    bench.dear_block(&[&node], GWEI).await;
    bench.block(&[&node]).await;
    assert_eq!(bench.balances(&payees), [1, 1, 1]);
    assert_eq!(node.troubles(), []);
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn a_wallet_that_others_use_is_told_and_goes_on() {
    let bench = Bench::new();
    let node = bench.node(0, 0);
    let (payments, payees) = bench.payments(0, 1);
    bench.show(&[&node]).await;
    bench
        .anvil
        .send(&Anvil::wallet(0), fresh(), 1, &[])
        .unwrap();
    node.deliver(payments[0].clone());
    bench.block(&[&node]).await;
    assert_eq!(kinds(&node), [TroubleKind::WalletShared]);
    bench.block(&[&node]).await;
    assert_eq!(bench.balances(&payees), [1]);
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn two_nodes_with_one_wallet_pay_once_and_say_so() {
    let bench = Bench::new();
    let endpoint = Misbehaving::before(&bench.anvil);
    let [one, other] = [0, 0].map(|place| bench.node_at(&endpoint.endpoint(), place, 0));
    let (payments, payees) = bench.payments(0, 2);
    // They want to send different bundles at the same nonce.
    one.deliver(payments[0].clone());
    payments
        .into_iter()
        .for_each(|payment| other.deliver(payment));
    for _ in 0..8 {
        bench.block(&[&one, &other]).await;
    }
    assert_eq!(bench.balances(&payees), [1; 2]);
    let told = [&one, &other].map(|node| kinds(node).contains(&TroubleKind::WalletShared));
    assert!(told.contains(&true), "{told:?}");
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn a_node_that_starts_anew_finds_what_it_had_sent() {
    let bench = Bench::new();
    let endpoint = Misbehaving::before(&bench.anvil);
    let (payments, payees) = bench.payments(0, 3);
    let killed = bench.node_at(&endpoint.endpoint(), 0, 0);
    killed.deliver(payments[0].clone());
    bench.show(&[&killed]).await;
    drop(killed);
    // Its transaction is on its way, and the next one wants that nonce for all three.
    let node = bench.node_at(&endpoint.endpoint(), 0, 0);
    payments
        .into_iter()
        .for_each(|payment| node.deliver(payment));
    bench.show(&[&node]).await;
    assert_eq!(endpoint.sent().len(), 2);
    for _ in 0..8 {
        bench.block(&[&node]).await;
    }
    assert_eq!(bench.balances(&payees), [1; 3]);
    assert_eq!(node.troubles(), []);
}

/// Code of payees.
mod code {
    /// Takes all gas, and fails.
    pub(super) const GLUTTON: [u8; 3] = [0x5b, 0x5f, 0x56];
    /// Reverts.
    pub(super) const REVERTS: [u8; 3] = [0x5f, 0x5f, 0xfd];
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn an_empty_wallet_leaves_it_to_the_next_node() {
    let bench = Bench::new();
    let (poor, rich) = (bench.node(0, 0), bench.node(1, 1));
    let both = [&poor, &rich];
    bench.anvil.set_balance(Anvil::wallet(0).address, 0);
    let (payments, payees) = bench.payments(0, 1);
    for node in both {
        node.deliver(payments[0].clone());
    }
    bench.show(&both).await;
    for _ in 0..4 {
        bench.block(&both).await;
    }
    assert_eq!(
        (kinds(&poor), kinds(&rich)),
        (vec![TroubleKind::WalletLow], vec![])
    );
    assert_eq!(poor.wallet().unwrap().payments, 0);
    assert_eq!(bench.balances(&payees), [0]);
    bench.block(&both).await;
    bench.block(&both).await;
    assert_eq!(bench.balances(&payees), [1]);
    // People hear of it before it is empty.
    bench
        .anvil
        .set_balance(Anvil::wallet(1).address, 40_000_000 * GWEI);
    let next = bench.payments(1, 1);
    rich.deliver(next.0[0].clone());
    bench.dear_block(&both, 10 * GWEI).await;
    let left = rich.wallet().unwrap().payments;
    assert!(
        kinds(&rich) == [TroubleKind::WalletLow] && (10..FEW).contains(&left),
        "{left}"
    );
    bench.block(&both).await;
    assert_eq!(bench.balances(&next.1), [1]);
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn what_a_reorganisation_undoes_is_sent_again() {
    let bench = Bench::new();
    let node = bench.node(0, 0);
    let (payments, payees) = bench.payments(0, 3);
    for payment in &payments {
        node.deliver(payment.clone());
        bench.block(&[&node]).await;
    }
    bench.block(&[&node]).await;
    assert_eq!(bench.balances(&payees), [1; 3]);
    bench.anvil.reorg(3);
    assert!(bench.nonce() < 3);
    for _ in 0..4 {
        bench.block(&[&node]).await;
    }
    assert_eq!((bench.nonce(), bench.balances(&payees)), (3, vec![1; 3]));
}

#[tokio::test]
#[ignore = "needs anvil"]
async fn a_missing_approval_is_named() {
    let bench = Bench::new();
    let node = bench.node(0, 0);
    let (payments, payees) = bench.payments(0, 3);
    node.deliver(payments[0].clone());
    node.deliver(payments[2].clone());
    for _ in 0..8 {
        bench.block(&[&node]).await;
    }
    let troubles = node.troubles();
    assert_eq!(kinds(&node), [TroubleKind::NonceBlocked]);
    assert!(troubles[0].detail.contains("nonce 1,"), "{troubles:?}");
    node.deliver(payments[1].clone());
    for _ in 0..2 {
        bench.block(&[&node]).await;
    }
    assert_eq!(
        (bench.balances(&payees), node.troubles()),
        (vec![1; 3], vec![])
    );
}
