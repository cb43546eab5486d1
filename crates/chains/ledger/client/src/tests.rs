//! Runs the conformance suite against the ledger. Further tests check that the ledger survives a
//! kill at any point, detects edits, and pays each `tx_id` at most once.

use std::env;
use std::process::{Child, Command, Stdio};
use std::thread;

use quorate_engine::Sighting;
use quorate_protocol::wire::Reservation;
use quorate_testkit::{Cluster, Options, number, tx};
use tempfile::TempDir;

use super::*;
use quorate_chain::faults::Faults;
use quorate_chain::suite::{Builder, ChainFixture, Fault, deliver, delivery, included, run_all};

const ACCOUNT: &str = "treasury";

fn options(auto_blocks: u32) -> LedgerOptions {
    LedgerOptions {
        clock_ahead_ms: 0,
        chain_id: "test".into(),
        account: ACCOUNT.into(),
        first_nonce: 7,
        auto_blocks,
        assets: Assets::default(),
        key: Some(ChainKey::from_bytes([42; 32])),
    }
}

struct Files {
    auto_blocks: u32,
}

struct File {
    directory: TempDir,
    ledger: Ledger,
    auto_blocks: u32,
}

#[async_trait]
impl Builder for Files {
    async fn place(&self) -> Box<dyn ChainFixture> {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("ledger.db");
        Box::new(File {
            ledger: Ledger::open(path, options(self.auto_blocks)).unwrap(),
            directory,
            auto_blocks: self.auto_blocks,
        })
    }
}

#[async_trait]
impl ChainFixture for File {
    async fn open(&self) -> Result<Arc<dyn SigningChain>, ChainError> {
        let path = self.directory.path().join("ledger.db");
        Ok(Arc::new(Ledger::open(path, options(self.auto_blocks))?))
    }

    fn faults(&self) -> &dyn Faults {
        &self.ledger
    }

    fn can(&self, _fault: Fault) -> bool {
        true
    }

    fn account(&self) -> String {
        ACCOUNT.into()
    }

    fn first_nonce(&self) -> u64 {
        7
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn passes_the_suite() {
    run_all(&Files { auto_blocks: 0 }).await;
    run_all(&Files { auto_blocks: 3 }).await;
}

/// Opens a new ledger without empty blocks. The directory must outlive the ledger.
fn new_ledger() -> (TempDir, Ledger) {
    let directory = tempfile::tempdir().unwrap();
    let ledger = Ledger::open(directory.path().join("ledger.db"), options(0)).unwrap();
    (directory, ledger)
}

/// Returns the bytes that the ledger signs for a delivery.
fn signed(nonce: u64, payload: &[u8]) -> Vec<u8> {
    let options = options(0);
    let transaction = Transaction {
        chain_id: options.chain_id,
        account: options.account,
        nonce,
        attempt: 0,
        payload: payload.to_vec(),
    };
    transaction.sign(&options.key.unwrap()).unwrap()
}

/// Returns the payload that a cluster reserves for a decided value.
fn payment(tx_id: &str, value: u64) -> Vec<u8> {
    let cluster = Cluster::new(5, 4);
    cluster.rules().payload(&tx(tx_id), &number(value))
}

/// Returns the nonce of each transaction in a block and whether it succeeded, oldest first.
async fn outcomes(ledger: &Ledger) -> Vec<(u64, bool)> {
    let all = included(ledger).await;
    all.iter().map(|it| (it.nonce, it.succeeded)).collect()
}

/// Asserts that a look shows the payload at `nonce` as a repetition of the payment at `paid_at`.
/// It is reported with the earlier block, and has succeeded only if it is the very same payment.
async fn assert_paid_before(ledger: &Ledger, nonce: u64, expected: &[u8], paid_at: u64) {
    let first = look(ledger, paid_at).await;
    let Sighting::Included {
        succeeded: true,
        block_number: paid_in,
        block_hash: paid_hash,
        payload: paid,
        ..
    } = first
    else {
        panic!("nonce {paid_at}: {first:?}");
    };
    let second = look(ledger, nonce).await;
    let Sighting::Included {
        succeeded,
        tx_hash,
        payload,
        block_number,
        block_hash,
        ..
    } = second
    else {
        panic!("nonce {nonce}: {second:?}");
    };
    assert_eq!(
        [succeeded, !tx_hash.is_empty()],
        [paid == payload; 2],
        "nonce {nonce}"
    );
    assert_eq!(payload, expected);
    assert_eq!((block_number, block_hash), (paid_in, paid_hash));
}

async fn look(ledger: &Ledger, nonce: u64) -> Sighting {
    let reservation = Reservation {
        account: ACCOUNT.into(),
        nonce,
        payload: Vec::new(),
    };
    match ledger
        .ask(ChainAsk::Look {
            reservation,
            hint: Default::default(),
        })
        .await
    {
        ChainAnswer::Seen(seen) => seen,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn the_same_reservation_gives_the_same_bytes_in_every_process() {
    let (one, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let one = Ledger::open(one.path().join("a"), options(0)).unwrap();
    let other = Ledger::open(other.path().join("b"), options(9)).unwrap();
    let expected = transaction::hash(&signed(7, b"x"));
    for ledger in [&one, &other] {
        deliver(ledger, 7, b"x").await;
        assert_eq!(included(ledger).await[0].tx_hash, expected);
    }
}

#[tokio::test]
async fn a_second_payment_in_a_later_block_fails_and_uses_its_nonce() {
    for value in [1, 2] {
        let (_directory, ledger) = new_ledger();
        let second = payment("a", value);
        deliver(&ledger, 7, &payment("a", 1)).await;
        ledger.mine(3).await.unwrap();
        deliver(&ledger, 8, &second).await;
        assert_paid_before(&ledger, 8, &second, 7).await;
        // The depth is that of the failed transaction, because a reorganisation can still undo it.
        let seen = look(&ledger, 8).await;
        assert!(
            matches!(seen, Sighting::Included { depth: 1, .. }),
            "{seen:?}"
        );

        // Nonce 8 is used, so the next payment has no effect there and succeeds at nonce 9.
        deliver(&ledger, 8, &payment("b", 1)).await;
        deliver(&ledger, 9, &payment("b", 1)).await;
        deliver(&ledger, 10, &second).await;
        assert_paid_before(&ledger, 8, &second, 7).await;
        assert_paid_before(&ledger, 10, &second, 7).await;
        let expected = [(7, true), (8, false), (9, true), (10, false)];
        assert_eq!(outcomes(&ledger).await, expected, "value {value}");
        ledger.verify_integrity().await.unwrap();
    }
}

#[tokio::test]
async fn payments_lower_the_balance_once_and_never_below_zero() {
    let directory = tempfile::tempdir().unwrap();
    let asset = |symbol: &str| quorate_protocol::wire::LedgerAsset {
        symbol: symbol.into(),
        decimals: 0,
        balance: "100".into(),
    };
    let assets = Assets::of(&ChainTarget {
        ledger_assets: vec![asset("USD"), asset("EUR")],
        ..ChainTarget::default()
    });
    let options = LedgerOptions {
        assets,
        ..options(0)
    };
    let open = || Ledger::open(directory.path().join("ledger.db"), options.clone()).unwrap();
    let cluster = Cluster::new(5, 4);
    let pay = |id, amount| {
        let value = quorate_testkit::data(format!("pay {amount} to dev:acme").as_bytes());
        cluster.rules().payload(&tx(id), &value)
    };
    let euro = Some(quorate_protocol::payment::Address::canonical("dev:eur"));
    let balances = async || {
        let ledger = open();
        [
            ledger.balance(None).await,
            ledger.balance(euro.clone()).await,
        ]
        .map(Result::unwrap)
    };

    // In one block: a payment, its repetition, one that no longer fits, another asset, and a number.
    let all = [
        pay("a", "30 USD"),
        pay("a", "30 USD"),
        pay("b", "71 USD"),
        pay("c", "71 EUR"),
        payment("d", 5),
    ];
    let ledger = open();
    ledger
        .ask_all(
            (7..)
                .zip(&all)
                .map(|(nonce, it)| delivery(nonce, it))
                .collect(),
        )
        .await;
    assert_eq!(
        outcomes(&ledger).await,
        [(7, true), (8, false), (9, false), (10, true), (11, true)]
    );
    assert_eq!(balances().await, [70, 29]);
    assert!(ledger.block_time_ms(1).await.unwrap().unwrap() > 0);

    deliver(&ledger, 12, &pay("b", "70 USD")).await;
    assert_eq!(balances().await, [0, 29]);
    ledger.reorganise(1, false).await.unwrap();
    assert_eq!(balances().await, [70, 29]);
    ledger.verify_integrity().await.unwrap();
}

#[tokio::test]
async fn a_second_payment_in_the_same_block_fails_and_uses_its_nonce() {
    for value in [1, 2] {
        let (_directory, ledger) = new_ledger();
        let second = payment("a", value);
        // The lower nonce pays, although it is delivered later.
        let asks = vec![
            delivery(8, &second),
            delivery(7, &payment("a", 1)),
            delivery(9, &payment("b", 1)),
        ];
        assert_eq!(ledger.ask_all(asks).await, vec![ChainAnswer::Delivered; 3]);
        assert_eq!(ledger.verify_integrity().await.unwrap().number, 1);
        let expected = [(7, true), (8, false), (9, true)];
        assert_eq!(outcomes(&ledger).await, expected, "value {value}");
        assert_paid_before(&ledger, 8, &second, 7).await;
    }
}

/// Pays each `tx_id` twice. Every first payment must succeed, and every second payment must be
/// reported as a repetition of the first payment with the same `tx_id`.
async fn assert_each_is_paid_once(tx_ids: &[&str]) {
    let (_directory, ledger) = new_ledger();
    let count = tx_ids.len() as u64;
    for (tx_id, nonce) in tx_ids.iter().zip(7_u64..) {
        deliver(&ledger, nonce, &payment(tx_id, 1)).await;
    }
    for (tx_id, first) in tx_ids.iter().zip(7_u64..) {
        let second = payment(tx_id, 2);
        deliver(&ledger, first + count, &second).await;
        assert_paid_before(&ledger, first + count, &second, first).await;
    }
}

#[tokio::test]
async fn a_tx_id_that_is_a_prefix_of_another_has_its_own_marker() {
    assert_each_is_paid_once(&["pay", "pay1", "pay10"]).await;
    assert_each_is_paid_once(&["pay10", "pay1", "pay"]).await;
}

/// The longest `tx_id` is the only one whose length takes two bytes in the payload.
#[tokio::test]
async fn a_tx_id_of_128_characters_has_its_own_marker() {
    let prefix = "t".repeat(127);
    let (one, other) = (format!("{prefix}a"), format!("{prefix}b"));
    assert_each_is_paid_once(&[one.as_str(), other.as_str(), prefix.as_str()]).await;
}

#[tokio::test]
async fn another_cluster_or_account_may_pay_the_same_tx_id() {
    let (_directory, ledger) = new_ledger();
    deliver(&ledger, 7, &payment("a", 1)).await;
    let named = Options {
        name: "other".into(),
        ..Options::default()
    };
    let cluster = Cluster::with(5, 4, named);
    let payload = cluster.rules().payload(&tx("a"), &number(1));
    deliver(&ledger, 8, &payload).await;
    let elsewhere = LedgerOptions {
        account: "other".into(),
        ..options(0)
    };
    let elsewhere = Ledger::open(ledger.path(), elsewhere).unwrap();
    deliver(&elsewhere, 7, &payment("a", 1)).await;
    assert_eq!(outcomes(&ledger).await, [(7, true), (8, true), (7, true)]);
    assert_eq!(included(&ledger).await[2].account, "other");
}

#[tokio::test]
async fn a_payload_that_names_no_tx_id_has_no_marker() {
    for payload in [&b""[..], &[0xff_u8; 8][..]] {
        let (_directory, ledger) = new_ledger();
        deliver(&ledger, 7, payload).await;
        deliver(&ledger, 8, payload).await;
        assert_eq!(outcomes(&ledger).await, [(7, true), (8, true)]);
    }
}

#[tokio::test]
async fn a_reverted_payment_does_not_set_the_marker() {
    let (_directory, ledger) = new_ledger();
    let payload = payment("a", 1);
    ledger.revert_next().await.unwrap();
    for nonce in 7..10 {
        deliver(&ledger, nonce, &payload).await;
    }
    assert_eq!(outcomes(&ledger).await, [(7, false), (8, true), (9, false)]);
    assert_paid_before(&ledger, 9, &payload, 8).await;
    // The later payment does not change how the reverted transaction is reported.
    let reverted = Sighting::Included {
        tx_hash: transaction::hash(&signed(7, &payload)),
        payload: payload.clone(),
        succeeded: false,
        block_number: 1,
        block_hash: ledger.recent_blocks(3).await.unwrap()[2].hash.clone(),
        depth: 3,
    };
    assert_eq!(look(&ledger, 7).await, reverted);

    // A reverted payment does not set the marker for the rest of its own block either.
    ledger.revert_next().await.unwrap();
    let payload = payment("b", 1);
    let asks = vec![delivery(10, &payload), delivery(11, &payload)];
    assert_eq!(ledger.ask_all(asks).await, vec![ChainAnswer::Delivered; 2]);
    assert_eq!(outcomes(&ledger).await[3..], [(10, false), (11, true)]);
}

#[tokio::test]
async fn a_payment_that_a_reorganisation_undid_does_not_keep_the_marker() {
    let (_directory, ledger) = new_ledger();
    let payload = payment("a", 1);
    deliver(&ledger, 7, &payload).await;
    ledger.reorganise(1, false).await.unwrap();
    deliver(&ledger, 7, &payment("b", 1)).await;
    deliver(&ledger, 8, &payload).await;
    deliver(&ledger, 9, &payload).await;
    let expected = [(7, true), (8, true), (9, false)];
    assert_eq!(outcomes(&ledger).await, expected);
    assert_paid_before(&ledger, 9, &payload, 8).await;

    // If both payments wait again and go into a new block, only the first one succeeds again.
    ledger.reorganise(2, true).await.unwrap();
    assert_eq!(outcomes(&ledger).await, [(7, true)]);
    ledger.mine(1).await.unwrap();
    assert_eq!(outcomes(&ledger).await, expected);
    assert_paid_before(&ledger, 9, &payload, 8).await;
    ledger.verify_integrity().await.unwrap();
}

/// A file that an earlier version made has no index of the markers.
#[tokio::test]
async fn a_payment_in_the_file_of_an_earlier_version_sets_the_marker() {
    let (_directory, ledger) = new_ledger();
    let payload = payment("a", 1);
    deliver(&ledger, 7, &payload).await;
    let connection = Connection::open(ledger.path()).unwrap();
    let without_index = connection.execute_batch("DROP INDEX transactions_paid");
    without_index.unwrap();
    let upgraded = Ledger::open(ledger.path(), options(0)).unwrap();
    deliver(&upgraded, 8, &payload).await;
    assert_paid_before(&upgraded, 8, &payload, 7).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_handles_that_deliver_the_same_nonces_make_one_transaction_each() {
    const HANDLES: usize = 8;
    let (_directory, ledger) = new_ledger();
    let payments: Vec<_> = (7..19_u64)
        .map(|nonce| (nonce, payment(&format!("t{nonce}"), nonce)))
        .collect();
    let start = Arc::new(tokio::sync::Barrier::new(HANDLES));
    let mut delivering = tokio::task::JoinSet::new();
    for i in 0..HANDLES {
        let handle = Ledger::open(ledger.path(), options(0)).unwrap();
        let (start, mut payments) = (Arc::clone(&start), payments.clone());
        // Half of the handles begin with the last nonce, so some transactions have to wait.
        if i % 2 == 1 {
            payments.reverse();
        }
        delivering.spawn(async move {
            start.wait().await;
            for (nonce, payload) in payments {
                deliver(&handle, nonce, &payload).await;
            }
        });
    }
    delivering.join_all().await;
    let all = included(&ledger).await;
    assert!(all.iter().all(|it| it.succeeded), "{all:?}");
    let found: Vec<_> = all.into_iter().map(|it| (it.nonce, it.payload)).collect();
    assert_eq!(found, payments);
    ledger.verify_integrity().await.unwrap();
}

#[tokio::test]
async fn a_delivery_that_is_too_long_is_refused_and_leaves_its_nonce_free() {
    let (_directory, ledger) = new_ledger();
    let long = vec![0xff; transaction::MAX_LEN];
    let answer = ledger.ask(delivery(7, &long)).await;
    assert!(matches!(answer, ChainAnswer::Unavailable(_)), "{answer:?}");
    assert_eq!(look(&ledger, 7).await, Sighting::Nothing);
    deliver(&ledger, 7, b"x").await;
    assert_eq!(outcomes(&ledger).await, [(7, true)]);
}

#[tokio::test]
async fn auto_blocks_bury_each_transaction() {
    let directory = tempfile::tempdir().unwrap();
    let target = ChainTarget {
        chain_id: "test".into(),
        account: ACCOUNT.into(),
        first_nonce: u64::MAX - 1,
        confirmations: 12,
        ..ChainTarget::default()
    };
    let key = ChainKey::from_bytes([1; 32]);
    let options = LedgerOptions::for_target(&target, Some(key));
    let ledger = Ledger::open(directory.path().join("ledger.db"), options).unwrap();
    // The last two nonces that there are.
    for nonce in [u64::MAX - 1, u64::MAX] {
        deliver(&ledger, nonce, b"x").await;
        let seen = look(&ledger, nonce).await;
        assert!(
            matches!(seen, Sighting::Included { depth: 12, .. }),
            "{seen:?}"
        );
        deliver(&ledger, nonce, b"x").await;
        assert_eq!(
            look(&ledger, nonce).await,
            seen,
            "a repetition adds no block"
        );
    }
    ledger.mine(1).await.unwrap();
    assert_eq!(ledger.verify_integrity().await.unwrap().number, 25);
}

#[tokio::test]
async fn who_has_no_key_looks_and_does_not_submit() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ledger.db");
    let keyless = LedgerOptions {
        key: None,
        ..options(0)
    };
    let watcher = Ledger::open(&path, keyless).unwrap();
    let submitter = Ledger::open(&path, options(0)).unwrap();
    let answer = watcher.ask(delivery(7, b"x")).await;
    assert!(matches!(answer, ChainAnswer::Unavailable(_)), "{answer:?}");
    assert_eq!(look(&watcher, 7).await, Sighting::Nothing);
    deliver(&submitter, 7, b"x").await;
    let seen = look(&watcher, 7).await;
    assert!(matches!(seen, Sighting::Included { .. }), "{seen:?}");
    watcher.verify_integrity().await.unwrap();
}

#[test]
fn another_chain_or_key_is_refused() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ledger.db");
    drop(Ledger::open(&path, options(0)).unwrap());
    for other in [
        LedgerOptions {
            chain_id: "other".into(),
            ..options(0)
        },
        LedgerOptions {
            first_nonce: 8,
            ..options(0)
        },
    ] {
        let refused = Ledger::open(&path, other).err();
        assert!(
            matches!(refused, Some(ChainError::OtherChain { .. })),
            "{refused:?}"
        );
    }
    let other = LedgerOptions {
        key: Some(ChainKey::from_bytes([1; 32])),
        ..options(0)
    };
    let refused = Ledger::open(&path, other).err();
    assert!(matches!(refused, Some(ChainError::Key(_))), "{refused:?}");
    let connection = Connection::open(&path).unwrap();
    connection.pragma_update(None, "user_version", 2).unwrap();
    let refused = Ledger::open(&path, options(0)).err().unwrap().to_string();
    assert!(refused.contains("version 2"), "{refused}");
}

#[tokio::test]
async fn an_edit_anywhere_is_found() {
    let edits = [
        ("UPDATE transactions SET payload = x'00' WHERE block = 2", 2),
        (
            "UPDATE transactions SET nonce = '00000000000000000099' WHERE block = 2",
            2,
        ),
        (
            "UPDATE transactions SET account = 'mine' WHERE block = 2",
            2,
        ),
        ("UPDATE transactions SET succeeded = 0 WHERE block = 2", 2),
        ("UPDATE transactions SET tx_hash = x'00' WHERE block = 2", 2),
        (
            "UPDATE transactions SET raw = CAST(raw || x'00' AS BLOB) WHERE block = 2",
            2,
        ),
        (
            "UPDATE transactions SET raw = (SELECT raw FROM transactions WHERE block = 1),
              payload = (SELECT payload FROM transactions WHERE block = 1) WHERE block = 2",
            2,
        ),
        ("DELETE FROM transactions WHERE block = 2", 2),
        ("UPDATE transactions SET position = 1 WHERE block = 2", 2),
        ("UPDATE blocks SET hash = x'00' WHERE number = 2", 2),
        ("UPDATE blocks SET parent = x'00' WHERE number = 2", 2),
        ("UPDATE blocks SET fork = 9 WHERE number = 2", 2),
        ("DELETE FROM blocks WHERE number = 2", 2),
        ("UPDATE blocks SET hash = x'00' WHERE number = 0", 0),
        ("UPDATE blocks SET number = 77 WHERE number = 3", 3),
        ("DELETE FROM blocks", 0),
        ("DELETE FROM blocks WHERE number = 3", 3),
    ];
    for (edit, bad) in edits {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("ledger.db");
        let ledger = Ledger::open(&path, options(0)).unwrap();
        for nonce in 7..10_u64 {
            deliver(&ledger, nonce, &nonce.to_be_bytes()).await;
        }
        assert_eq!(ledger.verify_integrity().await.unwrap().number, 3);
        let connection = Connection::open(&path).unwrap();
        connection
            .pragma_update(None, "foreign_keys", false)
            .unwrap();
        connection.execute_batch(edit).unwrap();
        match ledger.verify_integrity().await {
            Err(ChainError::Tampered { block, .. }) => assert_eq!(block, bad, "{edit}"),
            other => panic!("{edit}: {other:?}"),
        }
    }
}

/// Somebody with the key and the file can write any block that hashes well.
#[tokio::test]
async fn a_block_that_no_ledger_makes_is_found() {
    for (nonce, hash_is_right, good) in [(8, true, true), (9, true, false), (8, false, false)] {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("ledger.db");
        let ledger = Ledger::open(&path, options(0)).unwrap();
        deliver(&ledger, 7, b"x").await;
        let raw = signed(nonce, b"y");
        let tx_hash = match hash_is_right {
            true => transaction::hash(&raw),
            false => vec![1; 32],
        };
        let connection = Connection::open(&path).unwrap();
        let (number, parent) = store::head(&connection).unwrap();
        let inside = [(&*tx_hash, true)].into_iter();
        let hash = store::block_hash(&ledger.identity, number + 1, 0, &parent, inside);
        connection
            .execute(
                "INSERT INTO blocks (number, hash, parent, fork) VALUES (?1, ?2, ?3, 0)",
                params![number + 1, hash, parent],
            )
            .unwrap();
        connection
            .execute(
                "INSERT INTO transactions VALUES (?1, 0, ?2, ?3, ?4, ?5, 1, ?6)",
                params![number + 1, tx_hash, ACCOUNT, Wide(nonce), b"y", raw],
            )
            .unwrap();
        match ledger.verify_integrity().await {
            Ok(head) => assert_eq!((head.number, good), (2, true)),
            Err(ChainError::Tampered { block, .. }) => assert_eq!((block, good), (2, false)),
            Err(other) => panic!("{other}"),
        }
    }
}

/// Somebody who has no key can compute every hash anew; the tags give it away.
#[tokio::test]
async fn a_ledger_made_up_without_the_key_is_found() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ledger.db");
    let other = LedgerOptions {
        key: Some(ChainKey::from_bytes([1; 32])),
        ..options(0)
    };
    let forger = Ledger::open(&path, other).unwrap();
    deliver(&forger, 7, b"x").await;
    let connection = Connection::open(&path).unwrap();
    connection
        .execute("UPDATE ledger SET key_check = NULL", [])
        .unwrap();
    let ledger = Ledger::open(&path, options(0)).unwrap();
    let found = ledger.verify_integrity().await;
    assert!(
        matches!(found, Err(ChainError::Tampered { block: 1, .. })),
        "{found:?}"
    );
}

const CHILD: &str = "QUORATE_CHAIN_TEST_CHILD";

fn child(order: String) -> Child {
    Command::new(env::current_exe().unwrap())
        .args(["--exact", "tests::child_process", "--nocapture"])
        .env(CHILD, order)
        .stdout(Stdio::null())
        .spawn()
        .unwrap()
}

/// Not a test of its own: the process that the tests below start. Its order is
/// `path@name@step`: submit nonces 7 to 56, and at the step die by its own hand.
#[test]
fn child_process() {
    let Ok(order) = env::var(CHILD) else { return };
    let parts: Vec<&str> = order.split('@').collect();
    let &[path, name, step] = &*parts else {
        panic!("{order}");
    };
    let last_step = match step {
        "enqueued" => Some(SendStage::Enqueued),
        "mined" => Some(SendStage::Mined),
        "committed" => Some(SendStage::Committed),
        _ => None,
    };
    let mut ledger = Ledger::open(path, options(1)).unwrap();
    if let Some(last_step) = last_step {
        ledger.step = Some(Arc::new(move |now| {
            if now == last_step {
                Command::new("sh")
                    .args(["-c", "kill -KILL $PPID"])
                    .status()
                    .unwrap();
                loop {
                    thread::park();
                }
            }
        }));
    }
    let runtime = tokio::runtime::Runtime::new().unwrap();
    runtime.block_on(async {
        for nonce in 7..57 {
            deliver(&ledger, nonce, name.as_bytes()).await;
        }
    });
}

#[tokio::test]
async fn a_kill_while_sending_leaves_a_ledger_that_verifies() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ledger.db");
    let ledger = Ledger::open(&path, options(1)).unwrap();
    // Each child begins with nonce 7 and dies with the first sending.
    for (step, there) in [
        ("enqueued", false),
        ("mined", false),
        ("committed", true),
        ("committed", true),
    ] {
        let status = child(format!("{}@x@{step}", path.display()))
            .wait()
            .unwrap();
        assert_eq!(status.code(), None, "{step}: the child was killed");
        let head = ledger.verify_integrity().await.unwrap();
        assert_eq!(head.number, if there { 2 } else { 0 }, "{step}");
        let seen = look(&ledger, 7).await;
        assert_eq!(
            matches!(seen, Sighting::Included { .. }),
            there,
            "{step}: {seen:?}"
        );
    }
    // A node that recovers delivers the same payload again.
    deliver(&ledger, 7, b"x").await;
    assert_eq!(ledger.recent_blocks(99).await.unwrap().len(), 3);
}

#[tokio::test]
async fn two_processes_that_want_the_same_nonces_get_one_entry_each() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ledger.db");
    let children: Vec<_> = ["one", "two"]
        .iter()
        .map(|name| child(format!("{}@{name}@none", path.display())))
        .collect();
    for mut child in children {
        assert!(child.wait().unwrap().success());
    }
    let ledger = Ledger::open(&path, options(1)).unwrap();
    assert_eq!(ledger.verify_integrity().await.unwrap().number, 100);
    let blocks = ledger.recent_blocks(usize::MAX).await.unwrap();
    let mut nonces: Vec<_> = blocks
        .iter()
        .flat_map(|block| &block.transactions)
        .map(|found| found.nonce)
        .collect();
    nonces.sort_unstable();
    assert_eq!(nonces, (7..57).collect::<Vec<_>>());
}

#[test]
fn many_handles_may_make_the_ledger_at_once() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ledger.db");
    let threads: Vec<_> = (0..8)
        .map(|_| {
            let path = path.clone();
            thread::spawn(move || Ledger::open(path, options(0)).map(drop))
        })
        .collect();
    for thread in threads {
        thread.join().unwrap().expect("it opens");
    }
}

#[tokio::test]
async fn the_faults_of_the_chain_show_in_every_process() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ledger.db");
    let test = Ledger::open(&path, options(0)).unwrap();
    let node = Ledger::open(&path, options(0)).unwrap();
    test.hold(true).await.unwrap();
    deliver(&node, 7, b"x").await;
    assert!(matches!(look(&node, 7).await, Sighting::Pending { .. }));
    test.hold(false).await.unwrap();
    // What waited goes along with the next one.
    deliver(&node, 8, b"y").await;
    assert!(matches!(
        look(&node, 7).await,
        Sighting::Included { depth: 1, .. }
    ));
    test.reorganise(99, false).await.unwrap();
    assert_eq!(
        node.recent_blocks(9).await.unwrap().len(),
        1,
        "the genesis stays"
    );
    assert_eq!(look(&node, 8).await, Sighting::Nothing);
    node.verify_integrity().await.unwrap();
}
