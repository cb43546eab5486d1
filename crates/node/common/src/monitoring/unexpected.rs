//! Watches the paying account for transactions that no reservation explains. Whoever sent
//! such a transaction has the ledger's account key, or the chain keys of t trustees.
//!
//! Each node checks through its own endpoint. On the ledger it scans the blocks. On
//! Ethereum it checks that the account has not used a nonce beyond the last reservation. On a chain
//! with attempts it checks that every transaction which spends the account's money is an attempt.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use quorate_chain::{Block, BlockTransaction, Chain, ChainError};
use quorate_engine::Engine;
use quorate_log::LogStore;
use quorate_protocol::Rules;
use quorate_protocol::attempt::Exclusion;
use quorate_protocol::state::LogState;
use tokio::sync::watch;

use crate::monitoring::alerts::{Alerts, Name};
use crate::shared::mailbox::{EngineStatus, Gone, Mailbox};
use crate::shared::ticks;

/// The pause between two checks.
const EVERY: Duration = Duration::from_secs(2);

/// The most blocks that one check reads. A node that falls further behind skips blocks and
/// logs a warning.
const MOST_BLOCKS: usize = 16_384;

/// How long the chain's endpoint may take to give blocks: they may be many.
const ANSWER: Duration = Duration::from_secs(30);

/// How many reported transactions are remembered, so that they are not reported again.
const TOLD: usize = 1024;

/// How long this node may take to catch up with the log.
const CATCH_UP: Duration = Duration::from_secs(10);

/// What is needed to tell an unexpected transaction.
#[derive(Clone)]
pub struct Watch {
    /// The rules with which the node started.
    pub rules: Arc<Rules>,
    /// The chain whose transactions are checked.
    pub chain: Arc<dyn Chain>,
    /// The store of the replicated log, which may be ahead of the engine.
    pub store: Arc<dyn LogStore>,
    /// The way to the engine, which knows the reservations.
    pub mailbox: Mailbox,
    /// The checks begin when the engine is in service.
    pub engine_status: watch::Receiver<EngineStatus>,
    /// Where an unexpected transaction is reported.
    pub alerts: Arc<Alerts>,
}

impl Watch {
    /// Checks for as long as the node runs, starting with the blocks that follow its first
    /// check. Earlier blocks were checked by other nodes, or by this node before it restarted.
    pub async fn run(mut self) {
        let mut seen: Option<u64> = None;
        let mut told = BTreeSet::new();
        // The nonces before the cluster's first were used by the earlier owners of an adopted Safe.
        let mut told_nonce = self.rules.chain().first_nonce;
        if self
            .engine_status
            .wait_for(|engine_status| engine_status.in_service)
            .await
            .is_err()
        {
            return;
        }
        loop {
            // The health monitor reports an unavailable chain.
            if self.rules.exclusion().is_some() && self.look_at_spends(&mut told).await.is_err() {
                return;
            }
            if self
                .rules
                .exclusion()
                .is_some_and(|it| it != Exclusion::Sequence)
            {
                // Such an account has no counter that an unknown transaction would raise.
            } else if let Some(report) = self.chain.report() {
                match self.look_at_nonce(report.next_nonce, told_nonce).await {
                    Ok(told) => told_nonce = told,
                    Err(Gone) => return,
                }
            } else if let Ok(latest) = recent(self.chain.as_ref(), 1).await
                && let Some(head) = latest.first().map(|block| block.number)
            {
                let from = *seen.get_or_insert(head);
                match self.look(from, head, &mut told).await {
                    Ok(reached) => seen = Some(reached),
                    Err(Gone) => return,
                }
            }
            tokio::time::sleep(ticks::until_next(EVERY)).await;
        }
    }

    /// Looks at the blocks after `from`, up to `head`; gives how far it came.
    async fn look(
        &mut self,
        from: u64,
        head: u64,
        told: &mut BTreeSet<Vec<u8>>,
    ) -> Result<u64, Gone> {
        if head <= from {
            // A chain that was rolled back is looked at again from there.
            return Ok(head);
        }
        let blocks = match after(self.chain.as_ref(), from, head).await {
            Ok(blocks) => blocks,
            Err(error) => {
                // Manual: The node could not read new blocks to check them for unexpected
                // transactions. It requests them again.
                tracing::warn!(%error, from, head, "strangers.unread: cannot read new blocks to \
                     check for unexpected transactions, retrying");
                return Ok(from);
            }
        };
        let target = self.rules.chain().clone();
        // Nonces are reserved in order, so one question covers nearly all transactions.
        let reserved = self.mailbox.look(|engine, _| engine.state().reservations());
        let unreserved = target.first_nonce.saturating_add(reserved.await?);
        let mut reached = from;
        for block in blocks.iter().filter(|block| block.number > from) {
            reached = reached.max(block.number);
            for sent in &block.transactions {
                let ours = sent.account == target.account && sent.nonce >= unreserved;
                if !ours || told.contains(&sent.tx_hash) {
                    continue;
                }
                match self.is_explained(sent.nonce).await? {
                    Some(true) => continue,
                    Some(false) => {}
                    // Nobody can tell now: the same blocks once more.
                    None => return Ok(from),
                }
                if told.len() >= TOLD {
                    told.clear();
                }
                told.insert(sent.tx_hash.clone());
                self.tell(sent, block.number);
            }
        }
        Ok(reached)
    }

    /// Checks that the account's last used nonce was reserved. Returns the nonce that follows
    /// those already reported.
    async fn look_at_nonce(&mut self, next: u64, told: u64) -> Result<u64, Gone> {
        let Some(last) = next.checked_sub(1).filter(|_| next > told) else {
            return Ok(told);
        };
        if self.is_explained(last).await? != Some(false) {
            return Ok(told);
        }
        let account = &self.rules.chain().account;
        // Manual: The paying account sent a transaction that matches no reservation. [Its keys may
        // be stolen](docs/alerts.md#quorateorphansubmission).
        tracing::error!(%account, nonce = last, "alert.orphan_submission");
        let detail = format!(
            "account {account} has used nonce {last}, which no reservation explains: t of its \
             owners signed a transaction outside Quorate"
        );
        let about = vec![("nonce", last.to_string())];
        self.alerts.raise(Name::OrphanSubmission, about, detail);
        Ok(next)
    }

    /// Reports the transactions that have spent the account's money and are not attempts.
    async fn look_at_spends(&mut self, told: &mut BTreeSet<Vec<u8>>) -> Result<(), Gone> {
        let spends = self
            .chain
            .parts()
            .monitor
            .map_or(Vec::new(), |it| it.unknown_spends());
        told.retain(|hash| spends.iter().any(|it| it[..] == **hash));
        for id in spends {
            if told.contains(&id[..])
                || self.is_in_log(move |it| it.attempt(&id).is_some()).await? != Some(false)
            {
                continue;
            }
            told.insert(id.to_vec());
            let tx_hash = self.chain.hash_text(&id);
            tracing::error!(%tx_hash, "alert.orphan_submission");
            let detail = format!(
                "transaction {tx_hash} has spent the account's money, but is not in the replicated \
                 log: t chain keys signed it outside Quorate, or on another branch of the log"
            );
            self.alerts
                .raise(Name::OrphanSubmission, vec![("tx_hash", tx_hash)], detail);
        }
        Ok(())
    }

    async fn is_explained(&mut self, nonce: u64) -> Result<Option<bool>, Gone> {
        self.is_in_log(move |it| it.reserved_for(nonce).is_some())
            .await
    }

    /// Whether the log has a reservation or an attempt. Both are in the log before anything is
    /// sent, but this node may not have read them yet, so it catches up first. Returns `None`
    /// while the log is unavailable.
    async fn is_in_log(
        &mut self,
        has: impl Fn(&LogState) -> bool + Copy + Send + 'static,
    ) -> Result<Option<bool>, Gone> {
        let look = move |engine: &Engine, _| has(engine.state());
        if self.mailbox.look(look).await? {
            return Ok(Some(true));
        }
        let Ok(last) = self.store.last().await else {
            return Ok(None);
        };
        let believes = move |engine: &Engine| (engine.position() >= last).then_some(());
        let caught_up = self.mailbox.until(&self.engine_status, believes);
        match tokio::time::timeout(CATCH_UP, caught_up).await {
            Ok(caught_up) => caught_up?,
            // A stopped node may never catch up with a store that was tampered with, and entries
            // that it has not accepted explain nothing.
            Err(_) if self.mailbox.look(|engine, _| engine.is_stopped()).await? => {}
            Err(_) => return Ok(None),
        }
        self.mailbox.look(look).await.map(Some)
    }

    fn tell(&self, sent: &BlockTransaction, block: u64) {
        let tx_hash = hex::encode(&sent.tx_hash);
        tracing::error!(
            account = %sent.account, nonce = sent.nonce, %tx_hash, block,
            "alert.orphan_submission"
        );
        let detail = format!(
            "account {} sent transaction {tx_hash} with nonce {} (block {block}), which no \
             reservation explains: somebody used the account's key outside Quorate",
            sent.account, sent.nonce
        );
        let about = vec![("tx_hash", tx_hash)];
        self.alerts.raise(Name::OrphanSubmission, about, detail);
    }
}

/// The latest blocks, newest first, at most so many.
async fn recent(chain: &dyn Chain, limit: usize) -> Result<Vec<Block>, ChainError> {
    let asked = tokio::time::timeout(ANSWER, chain.recent_blocks(limit)).await;
    asked.unwrap_or_else(|_| {
        let why = format!("no answer within {} s", ANSWER.as_secs());
        Err(ChainError::Unavailable(why))
    })
}

/// Returns all blocks after `from`, newest first, possibly followed by older ones. The
/// chain can only return its latest blocks and keeps growing, so the request is repeated
/// with a higher limit until no block is missing. Beyond [`MOST_BLOCKS`], the oldest are
/// left out.
async fn after(chain: &dyn Chain, from: u64, head: u64) -> Result<Vec<Block>, ChainError> {
    let mut newest = head;
    let mut limit = 0;
    loop {
        let new = usize::try_from(newest.saturating_sub(from)).unwrap_or(usize::MAX);
        limit = new.max(2 * limit).min(MOST_BLOCKS);
        let blocks = recent(chain, limit).await?;
        let (Some(first), Some(last)) = (blocks.first(), blocks.last()) else {
            return Ok(blocks);
        };
        if last.number <= from.saturating_add(1) {
            return Ok(blocks);
        }
        newest = first.number;
        if limit == MOST_BLOCKS {
            // Manual: Too many new blocks arrived at once, so the node did not check all of them
            // for unexpected transactions.
            tracing::warn!(
                from,
                head = newest,
                "strangers.gap: too many new blocks, so some were not checked for unexpected \
                 transactions"
            );
            return Ok(blocks);
        }
    }
}

#[cfg(test)]
mod tests {

    use parking_lot::Mutex;
    use quorate_engine::{ChainAnswer, LookHint};
    use quorate_protocol::attempt::Work;
    use quorate_protocol::wire::Reservation;

    use super::*;

    /// A chain that grows by so many blocks before each answer.
    struct Growing {
        head: Mutex<u64>,
        by: Vec<u64>,
        limits: Mutex<Vec<usize>>,
    }

    impl Growing {
        fn new(head: u64, by: &[u64]) -> Self {
            Self {
                head: Mutex::new(head),
                by: by.to_vec(),
                limits: Mutex::default(),
            }
        }
    }

    #[tonic::async_trait]
    impl Chain for Growing {
        async fn look_up(&self, _: Reservation, _: LookHint) -> ChainAnswer {
            unreachable!("only blocks are read")
        }

        async fn plan_for(&self, _: Arc<Work>) -> ChainAnswer {
            unreachable!("only blocks are read")
        }

        async fn recent_blocks(&self, limit: usize) -> Result<Vec<Block>, ChainError> {
            let mut limits = self.limits.lock();
            let mut head = self.head.lock();
            *head += self.by.get(limits.len()).unwrap_or(&0);
            limits.push(limit);
            let numbers = (0..=*head).rev().take(limit);
            Ok(numbers.map(block).collect())
        }

        fn parts(&self) -> quorate_chain::Parts<'_> {
            quorate_chain::Parts::NONE
        }

        fn kind(&self) -> &'static str {
            "growing"
        }
    }

    fn block(number: u64) -> Block {
        Block {
            number,
            hash: Vec::new(),
            parent: Vec::new(),
            transactions: Vec::new(),
        }
    }

    /// The numbers of the blocks after `from` that were read, oldest first.
    async fn read(chain: &Growing, from: u64, head: u64) -> Vec<u64> {
        let blocks = after(chain, from, head).await.unwrap();
        let numbers = blocks.iter().rev().map(|block| block.number);
        numbers.filter(|number| *number > from).collect()
    }

    #[tokio::test]
    async fn no_block_is_skipped_though_more_come_while_they_are_read() {
        let quiet = Growing::new(12, &[]);
        assert_eq!(read(&quiet, 10, 12).await, [11, 12]);
        assert_eq!(*quiet.limits.lock(), [2]);
        // Three came after the head was read, and one more while they were read.
        let grows = Growing::new(12, &[3, 1]);
        let all: Vec<_> = (11..=16).collect();
        assert_eq!(read(&grows, 10, 12).await, all);
        // It is caught even if as many come each time.
        let grows = Growing::new(11, &[1; 5]);
        assert_eq!(read(&grows, 10, 11).await, [11, 12, 13, 14]);
        let grows = Growing::new(1_000, &[7]);
        let all: Vec<_> = (1..=1_007).collect();
        assert_eq!(read(&grows, 0, 1_000).await, all);
        // It was rolled back meanwhile.
        assert!(read(&Growing::new(8, &[]), 10, 12).await.is_empty());
    }

    #[tokio::test]
    async fn a_gap_is_left_only_beyond_a_bound() {
        let most = MOST_BLOCKS as u64;
        assert_eq!(
            read(&Growing::new(most, &[]), 0, most).await.len(),
            MOST_BLOCKS
        );
        let far = Growing::new(most + 9, &[]);
        let newest: Vec<_> = (10..=most + 9).collect();
        assert_eq!(read(&far, 0, most + 9).await, newest);
        assert_eq!(*far.limits.lock(), [MOST_BLOCKS], "asked once");
    }
}
