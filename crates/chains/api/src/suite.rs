//! The conformance suite for chains.
//!
//! A backend supplies a [`Builder`]. Checks that need a fault which the backend cannot produce are
//! skipped, as reported by [`ChainFixture::can`].

use std::sync::Arc;

use async_trait::async_trait;
use quorate_engine::{ChainAnswer, ChainAsk, Delivery, LookHint, Sighting};
use quorate_protocol::attempt::{Attempt, Work};
use quorate_protocol::wire::Reservation;

use crate::api::{BlockTransaction, Chain, ChainError, SigningChain};
use crate::faults::{Faults, FaultyChain};

/// Makes chains for the suite.
#[async_trait]
pub trait Builder: Send + Sync {
    /// A fresh chain that nothing was sent to, shared with no other test.
    async fn place(&self) -> Box<dyn ChainFixture>;
}

/// A fault that not every chain can be made to show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// [`Faults::hold`] and [`Faults::drop_waiting`].
    Hold,
    /// [`Faults::reorganise`], its transactions waiting again.
    ReorganiseAndKeep,
    /// [`Faults::reorganise`], its transactions gone.
    ReorganiseAndDrop,
    /// [`Faults::revert_next`].
    Revert,
}

/// One chain; it goes with the value.
#[async_trait]
pub trait ChainFixture: Send + Sync {
    /// Another endpoint of the chain, one that delivers from [`ChainFixture::account`].
    async fn open(&self) -> Result<Arc<dyn SigningChain>, ChainError>;

    /// Makes the chain go wrong.
    fn faults(&self) -> &dyn Faults;

    /// Whether the chain can be made to show a fault.
    fn can(&self, fault: Fault) -> bool;

    /// An account that can pay.
    fn account(&self) -> String;

    /// Its first nonce.
    fn first_nonce(&self) -> u64;
}

/// Runs every test of the suite, one after the other, each on a chain of its own.
///
/// # Panics
/// When the backend does not behave; the message says where.
pub async fn run_all(builder: &dyn Builder) {
    Test::new(builder).await.looking_changes_nothing().await;
    Test::new(builder)
        .await
        .a_transaction_is_included_once()
        .await;
    Test::new(builder).await.a_nonce_is_used_once().await;
    Test::new(builder).await.depth_counts_from_the_head().await;
    Test::new(builder)
        .await
        .a_later_nonce_waits_for_the_one_before()
        .await;
    Test::new(builder).await.blocks_are_chained().await;
    Test::new(builder)
        .await
        .of_many_senders_at_once_one_wins()
        .await;
    Test::new(builder)
        .await
        .a_lost_reply_is_found_by_looking()
        .await;
    Test::new(builder)
        .await
        .an_unexpected_transaction_shows()
        .await;
    Test::new(builder)
        .await
        .what_waits_can_be_replaced_and_dropped()
        .await;
    Test::new(builder)
        .await
        .an_undone_transaction_can_be_sent_again()
        .await;
    Test::new(builder)
        .await
        .a_reverted_transaction_uses_its_nonce()
        .await;
}

/// Returns the request to deliver a payload at a nonce.
pub fn delivery(nonce: u64, payload: &[u8]) -> ChainAsk {
    ChainAsk::Deliver(Delivery {
        nonce,
        call: payload.to_vec(),
        gas: 0,
        changes_owners: false,
        is_batch: false,
    })
}

/// Delivers a payload. The chain must accept the request even if the nonce is used or taken.
pub async fn deliver(chain: &dyn SigningChain, nonce: u64, payload: &[u8]) {
    let answer = chain.ask(delivery(nonce, payload)).await;
    assert_eq!(answer, ChainAnswer::Delivered, "nonce {nonce}");
}

/// Returns all transactions that are in a block, oldest first.
pub async fn included(chain: &dyn Chain) -> Vec<BlockTransaction> {
    let blocks = chain.recent_blocks(usize::MAX).await.expect("blocks");
    let oldest_first = blocks.into_iter().rev();
    oldest_first.flat_map(|block| block.transactions).collect()
}

fn look(account: String, nonce: u64) -> ChainAsk {
    let reservation = Reservation {
        account,
        nonce,
        payload: Vec::new(),
    };
    ChainAsk::Look {
        reservation,
        hint: Default::default(),
    }
}

/// One test's chain.
struct Test {
    place: Box<dyn ChainFixture>,
    chain: Arc<dyn SigningChain>,
}

impl Test {
    async fn new(builder: &dyn Builder) -> Self {
        let place = builder.place().await;
        let chain = place.open().await.expect("the chain opens");
        Self { place, chain }
    }

    /// The nonce so many after the first.
    fn nonce(&self, after: u64) -> u64 {
        self.place.first_nonce() + after
    }

    async fn look(&self, nonce: u64) -> Sighting {
        match self.chain.ask(look(self.place.account(), nonce)).await {
            ChainAnswer::Seen(seen) => seen,
            other => panic!("{other:?}"),
        }
    }

    async fn deliver(&self, nonce: u64, payload: &[u8]) {
        deliver(&*self.chain, nonce, payload).await;
    }

    async fn mine(&self, blocks: u32) {
        self.place.faults().mine(blocks).await.expect("blocks");
    }

    /// Delivers a payload, brings it into a block, and returns the hash that the block lists.
    async fn submit(&self, nonce: u64, payload: &[u8]) -> Vec<u8> {
        self.deliver(nonce, payload).await;
        self.mine(1).await;
        let mut all = included(&*self.chain).await.into_iter();
        let ours = all.find(|found| found.nonce == nonce && found.payload == payload);
        ours.expect("the payload is in a block").tx_hash
    }

    /// How often the payload is in a block.
    async fn count(&self, payload: &[u8]) -> usize {
        let all = included(&*self.chain).await;
        all.iter().filter(|found| found.payload == payload).count()
    }

    /// Asserts that this payload waits for a block at the nonce, and returns its hash.
    async fn waiting(&self, nonce: u64, expected: &[u8]) -> Vec<u8> {
        match self.look(nonce).await {
            Sighting::Pending { tx_hash, payload } if payload == expected => tx_hash,
            other => panic!("{other:?}"),
        }
    }

    async fn looking_changes_nothing(self) {
        let nonce = self.nonce(0);
        let before = self.chain.recent_blocks(10).await.expect("blocks");
        for nonce in [nonce, u64::MAX, nonce] {
            assert_eq!(self.look(nonce).await, Sighting::Nothing);
        }
        let after = self.chain.recent_blocks(10).await.expect("blocks");
        assert_eq!(after, before);
    }

    async fn a_transaction_is_included_once(self) {
        let nonce = self.nonce(0);
        let listed = self.submit(nonce, b"payload").await;
        let seen = self.look(nonce).await;
        let Sighting::Included {
            tx_hash,
            payload,
            succeeded,
            block_hash,
            depth,
            ..
        } = &seen
        else {
            panic!("{seen:?}");
        };
        assert_eq!(*tx_hash, listed);
        assert_eq!((&**payload, *succeeded), (&b"payload"[..], true));
        assert!(!tx_hash.is_empty() && !block_hash.is_empty() && *depth >= 1);

        let other = self.place.open().await.expect("another endpoint");
        for endpoint in [&self.chain, &self.chain, &other] {
            deliver(&**endpoint, nonce, b"payload").await;
        }
        assert_eq!(self.look(nonce).await, seen, "a repetition changes nothing");
        self.mine(1).await;
        assert_eq!(self.count(b"payload").await, 1);
    }

    async fn a_nonce_is_used_once(self) {
        let nonce = self.nonce(0);
        let first = self.submit(nonce, b"first").await;
        self.deliver(nonce, b"second").await;
        self.mine(1).await;
        assert!(matches!(
            self.look(nonce).await,
            Sighting::Included { tx_hash, .. } if tx_hash == first
        ));
        assert_eq!(self.count(b"second").await, 0);
        self.submit(self.nonce(1), b"second").await;
        assert_eq!(self.count(b"second").await, 1);
    }

    async fn depth_counts_from_the_head(self) {
        let nonce = self.nonce(0);
        self.submit(nonce, b"payload").await;
        let depth = self.depth(nonce).await;
        self.mine(1).await;
        assert_eq!(self.depth(nonce).await, depth + 1);
        self.mine(3).await;
        assert_eq!(self.depth(nonce).await, depth + 4);
        self.submit(self.nonce(1), b"next").await;
        assert!(self.depth(nonce).await > depth + 4);
    }

    async fn depth(&self, nonce: u64) -> u64 {
        match self.look(nonce).await {
            Sighting::Included {
                depth,
                block_number,
                ..
            } => {
                let blocks = self.chain.recent_blocks(1).await.expect("blocks");
                assert_eq!(depth, blocks[0].number - block_number + 1);
                depth
            }
            other => panic!("{other:?}"),
        }
    }

    async fn a_later_nonce_waits_for_the_one_before(self) {
        self.deliver(self.nonce(1), b"later").await;
        self.mine(1).await;
        let later = self.waiting(self.nonce(1), b"later").await;
        self.submit(self.nonce(0), b"earlier").await;
        for (after, payload) in [(0, &b"earlier"[..]), (1, b"later")] {
            assert!(matches!(
                self.look(self.nonce(after)).await,
                Sighting::Included { payload: found, .. } if found == payload
            ));
            assert_eq!(self.count(payload).await, 1);
        }
        assert!(matches!(
            self.look(self.nonce(1)).await,
            Sighting::Included { tx_hash, .. } if tx_hash == later
        ));
    }

    async fn blocks_are_chained(self) {
        for after in 0..3 {
            self.submit(self.nonce(after), &[after as u8 + 1]).await;
        }
        let blocks = self.chain.recent_blocks(3).await.expect("blocks");
        assert_eq!(blocks.len(), 3);
        for pair in blocks.windows(2) {
            assert_eq!(pair[0].number, pair[1].number + 1, "newest first");
            assert_eq!(pair[0].parent, pair[1].hash);
            assert_ne!(pair[0].hash, pair[1].hash);
        }
        assert!(self.chain.recent_blocks(0).await.expect("none").is_empty());
        let all = self.chain.recent_blocks(usize::MAX).await.expect("blocks");
        let ours = all.iter().rev().flat_map(|block| &block.transactions);
        let ours: Vec<_> = ours
            .filter(|found| found.account == self.place.account())
            .map(|found| (found.nonce, found.payload.clone(), found.succeeded))
            .collect();
        let expected = (0..3).map(|after| (self.nonce(after), vec![after as u8 + 1], true));
        assert_eq!(ours, expected.collect::<Vec<_>>());
    }

    async fn of_many_senders_at_once_one_wins(self) {
        let nonce = self.nonce(0);
        let mut sending = tokio::task::JoinSet::new();
        for i in 0..16_u8 {
            let endpoint = self.place.open().await.expect("an endpoint");
            sending.spawn(async move { deliver(&*endpoint, nonce, &[i]).await });
        }
        sending.join_all().await;
        self.mine(1).await;
        let all = included(&*self.chain).await;
        let [winner] = &all[..] else {
            panic!("{all:?}");
        };
        assert_eq!(winner.account, self.place.account());
        assert_eq!(winner.nonce, nonce);
        assert!(matches!(winner.payload[..], [i] if i < 16), "{winner:?}");
    }

    async fn a_lost_reply_is_found_by_looking(self) {
        let nonce = self.nonce(0);
        let endpoint = FaultyChain::new(Shared(Arc::clone(&self.chain)));
        endpoint.lose_requests(1);
        endpoint.lose_replies(1);
        let answer = endpoint.ask(delivery(nonce, b"payload")).await;
        assert!(matches!(answer, ChainAnswer::Unavailable(_)));
        self.mine(1).await;
        assert_eq!(self.look(nonce).await, Sighting::Nothing);
        let answer = endpoint.ask(delivery(nonce, b"payload")).await;
        assert!(matches!(answer, ChainAnswer::Unavailable(_)));
        self.mine(1).await;
        assert!(matches!(
            self.look(nonce).await,
            Sighting::Included { payload, .. } if payload == b"payload"
        ));
        deliver(&endpoint, nonce, b"payload").await;
        assert_eq!((endpoint.sends(), self.count(b"payload").await), (2, 1));

        endpoint.set_away(true);
        let answer = endpoint.ask(look(self.place.account(), nonce)).await;
        assert!(matches!(answer, ChainAnswer::Unavailable(_)));
        assert!(endpoint.recent_blocks(1).await.is_err());
        endpoint.set_away(false);
        assert_eq!(endpoint.kind(), self.chain.kind());
        assert!(endpoint.recent_blocks(1).await.is_ok());
    }

    async fn an_unexpected_transaction_shows(self) {
        let nonce = self.nonce(0);
        let (account, faults) = (self.place.account(), self.place.faults());
        faults
            .take_nonce(&account, nonce, b"theirs")
            .await
            .expect("taken");
        self.mine(1).await;
        self.deliver(nonce, b"ours").await;
        // The third party cannot use the nonce a second time either, whatever it is told.
        drop(faults.take_nonce(&account, nonce, b"again").await);
        self.mine(1).await;
        assert!(matches!(
            self.look(nonce).await,
            Sighting::Included { payload, .. } if payload == b"theirs"
        ));
        assert_eq!(included(&*self.chain).await.len(), 1);
    }

    async fn what_waits_can_be_replaced_and_dropped(self) {
        if !self.place.can(Fault::Hold) {
            return;
        }
        let (nonce, faults) = (self.nonce(0), self.place.faults());
        faults.hold(true).await.expect("held");
        self.deliver(nonce, b"payload").await;
        let ours = self.waiting(nonce, b"payload").await;
        // A later delivery does not replace the transaction that waits.
        for payload in [&b"payload"[..], &b"rival"[..]] {
            self.deliver(nonce, payload).await;
            assert_eq!(self.waiting(nonce, b"payload").await, ours);
        }
        // A third party that holds the account's key can replace it.
        let account = self.place.account();
        let taken = faults.take_nonce(&account, nonce, b"theirs").await;
        taken.expect("taken");
        self.deliver(nonce, b"payload").await;
        assert_ne!(self.waiting(nonce, b"theirs").await, ours);

        faults.drop_waiting().await.expect("dropped");
        assert_eq!(self.look(nonce).await, Sighting::Nothing);
        assert_eq!(self.submit(nonce, b"payload").await, ours);
        faults.hold(false).await.expect("released");
        assert_eq!(self.count(b"payload").await, 1);
    }

    async fn an_undone_transaction_can_be_sent_again(self) {
        let faults = self.place.faults();
        let mut nonce = self.nonce(0);
        for (keep, fault) in [
            (true, Fault::ReorganiseAndKeep),
            (false, Fault::ReorganiseAndDrop),
        ] {
            if !self.place.can(fault) {
                continue;
            }
            let payload = [u8::from(keep) + 1];
            let first = self.submit(nonce, &payload).await;
            self.mine(2).await;
            let before = self.look(nonce).await;
            let Sighting::Included {
                block_hash, depth, ..
            } = before
            else {
                panic!("{before:?}");
            };
            let depth = u32::try_from(depth).expect("a small depth");
            faults.reorganise(depth - 1, keep).await.expect("undone");
            assert_eq!(self.depth(nonce).await, 1, "it is the head now");
            faults.reorganise(1, keep).await.expect("undone");
            match self.look(nonce).await {
                Sighting::Pending { tx_hash, .. } if keep => assert_eq!(tx_hash, first),
                Sighting::Nothing if !keep => {}
                other => panic!("keep {keep}: {other:?}"),
            }
            self.deliver(nonce, &payload).await;
            self.mine(1).await;
            assert!(matches!(
                self.look(nonce).await,
                Sighting::Included { tx_hash, block_hash: other, .. }
                    if tx_hash == first && other != block_hash
            ));
            assert_eq!(self.count(&payload).await, 1);
            nonce += 1;
        }
    }

    async fn a_reverted_transaction_uses_its_nonce(self) {
        if !self.place.can(Fault::Revert) {
            return;
        }
        let nonce = self.nonce(0);
        self.place.faults().revert_next().await.expect("set");
        let reverted = self.submit(nonce, b"payload").await;
        // A second delivery at the same nonce does not give the transaction another try.
        self.deliver(nonce, b"payload").await;
        self.mine(1).await;
        assert!(matches!(
            self.look(nonce).await,
            Sighting::Included { succeeded: false, tx_hash, .. } if tx_hash == reverted
        ));
        assert_eq!(self.count(b"payload").await, 1);
        self.submit(self.nonce(1), b"next").await;
        assert!(matches!(
            self.look(self.nonce(1)).await,
            Sighting::Included {
                succeeded: true,
                ..
            }
        ));
    }
}

/// An endpoint that others use too.
struct Shared(Arc<dyn SigningChain>);

#[async_trait]
impl Chain for Shared {
    async fn look_up(&self, reservation: Reservation, hint: LookHint) -> ChainAnswer {
        self.0.look_up(reservation, hint).await
    }

    async fn plan_for(&self, work: Arc<Work>) -> ChainAnswer {
        self.0.plan_for(work).await
    }

    async fn recent_blocks(&self, limit: usize) -> Result<Vec<crate::api::Block>, ChainError> {
        self.0.recent_blocks(limit).await
    }

    fn parts(&self) -> crate::api::Parts<'_> {
        self.0.parts()
    }

    fn kind(&self) -> &'static str {
        self.0.kind()
    }
}

#[async_trait]
impl SigningChain for Shared {
    async fn sign_attempt(&self, attempt: Arc<Attempt>) -> ChainAnswer {
        self.0.sign_attempt(attempt).await
    }

    async fn send(&self, delivery: Delivery) -> ChainAnswer {
        self.0.send(delivery).await
    }

    fn recall_sends(&self) {
        self.0.recall_sends();
    }
}
