//! Keeps the [`Scan`] at the endpoint's latest block, and publishes it once it is durable.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bitcoin::block::Header;
use bitcoin::{OutPoint, Transaction};
use quorate_bitcoin_rules::{Coin, Mined, View, root_of};
use quorate_chain::rpc::LONG_STANDSTILL;
use quorate_chain::{ChainError, Ownership, Trouble, TroubleKind};
use quorate_protocol::attempt::Work;
use quorate_protocol::{Rules, RulesDigest, command};
use quorate_tasks::End;
use tokio::sync::watch;

use crate::gap::Gap;
use crate::rpc::{LAG, Rpc, RpcError, Tip};
use crate::scan::{Named, Scan};
use crate::settings::BitcoinSettings;
use crate::store;

/// How often a long scan stores and reports its progress.
const PROGRESS: Duration = Duration::from_secs(10);

/// How often a poll begins again because the chain has changed meanwhile.
const TRIES: usize = 5;

/// Between blocks, only one of so many polls asks for the fee rate.
const POLLS_PER_ESTIMATE: u64 = 12;

/// An estimate is used for so many blocks while the endpoints do not answer that question.
const ESTIMATE_BLOCKS: u64 = 3;

/// What the node has told the follower.
#[derive(Clone)]
pub(crate) struct Demand {
    pub(crate) owners: Ownership,
    pub(crate) work: Option<Arc<Work>>,
    /// It rises with each change that needs a poll. Nothing is read while it is 0.
    pub(crate) version: u64,
}

/// The result of the last poll.
#[derive(Clone, Default)]
pub(crate) struct Seen {
    pub(crate) scan: Arc<Scan>,
    pub(crate) latest: Option<Header>,
    pub(crate) rate: Option<Rate>,
    /// See [`quorate_bitcoin_rules::Terms::block_rate`]. It is 0 until this process has read a block.
    pub(crate) block_rate: u64,
    /// Which blocks this node has not read, and why their deposits are not known yet.
    pub(crate) gap: Option<String>,
    /// The rules of the last work whose coins were looked up. Under any other rules, the root may
    /// only seem to be missing.
    pub(crate) checked: Option<RulesDigest>,
    /// Why nothing may be concluded from the scan now.
    pub(crate) unsure: Option<Trouble>,
    /// The [`Demand::version`] that the poll has followed.
    pub(crate) version: u64,
}

/// What is known about the fee rate.
#[derive(Clone)]
pub(crate) enum Rate {
    Known {
        /// In satoshis for 1,000 vB.
        rate: u64,
        /// The height at which the rate was read.
        height: u64,
    },
    /// The endpoints have answered that they have no estimate.
    Absent(String),
    /// They have not answered, so they may have one.
    Late(String),
}

/// The height of the last final block.
pub(crate) fn final_height(rules: &Rules, latest: u64) -> u64 {
    (latest + 1).saturating_sub(rules.chain().confirmations.into())
}

/// The fees in a miner's reward, in satoshis for 1,000 of the million vB that a block can hold.
pub(crate) fn block_rate(network: &str, height: u64, reward: u64) -> u64 {
    let halvings = height / if network == "regtest" { 150 } else { 210_000 };
    reward.saturating_sub(5_000_000_000 >> halvings.min(63)) / 1_000
}

/// Reads all blocks of the account for a command. This can take hours.
pub(crate) async fn scan_once(
    settings: &BitcoinSettings,
    rules: &Arc<Rules>,
) -> Result<View, ChainError> {
    let mut follower = Follower::open(settings, rules, None).await?;
    let demand = Demand {
        owners: rules.clone().into(),
        work: None,
        version: 1,
    };
    follower
        .poll(&demand)
        .await
        .map_err(|trouble| ChainError::Unavailable(trouble.detail))?;
    Ok(follower.scan.view)
}

pub(crate) struct Follower {
    pub(crate) rpc: Arc<Rpc>,
    pub(crate) seen: watch::Sender<Seen>,
    settings: BitcoinSettings,
    dir: Option<PathBuf>,
    scan: Scan,
    /// Coins that were looked up in vain. If they are mined later, the scan finds them.
    absent: BTreeSet<OutPoint>,
    /// What the miner of the last block that was read has taken.
    reward: u64,
    polls: u64,
    gap: Gap,
}

impl Follower {
    pub(crate) async fn open(
        settings: &BitcoinSettings,
        rules: &Rules,
        dir: Option<&Path>,
    ) -> Result<Self, ChainError> {
        let read = |dir: &Path| {
            store::read(dir).map_err(|why| {
                let mut detail =
                    format!("{}: {why}", dir.join(quorate_files::BITCOIN_SCAN).display());
                if why.kind() == ErrorKind::InvalidData {
                    let account_name = settings.remote.account_name();
                    let reconcile = command!(on account_name, "quorate reconcile --config FILE");
                    detail +=
                        &format!(": run {reconcile}, and the node will read the blocks again");
                }
                ChainError::Settings(detail)
            })
        };
        let scan = dir.map(read).transpose()?.unwrap_or_default();
        let pool =
            settings
                .remote
                .for_node(settings.rpc(rules)?.pool, dir.is_none(), LONG_STANDSTILL);
        pool.check_network().await?;
        Ok(Self {
            rpc: Arc::new(Rpc { pool }),
            gap: Gap::default(),
            seen: watch::Sender::default(),
            settings: settings.clone(),
            dir: dir.map(Path::to_owned),
            scan,
            absent: BTreeSet::new(),
            reward: 0,
            polls: 0,
        })
    }

    /// Polls until finality is broken.
    pub(crate) async fn run(mut self, mut demands: watch::Receiver<Demand>) -> End {
        // A node that has lost its disk starts with old rules, and would miss later addresses.
        while demands.wait_for(|demand| demand.version > 0).await.is_ok() {
            let demand = demands.borrow_and_update().clone();
            let unsure = self.poll(&demand).await.err();
            let kind = unsure.as_ref().map(|trouble| trouble.kind);
            self.seen.send_modify(|seen| {
                seen.unsure = unsure;
                seen.version = demand.version;
            });
            if kind == Some(TroubleKind::FinalityBroken) {
                return End::Done;
            }
            let is_local = demand.owners.rules.chain().chain_id == "regtest";
            let is_busy = kind.is_some() || demand.work.is_some_and(|work| !work.items.is_empty());
            let pause_ms = self
                .settings
                .poll_ms
                .unwrap_or(if is_local { 200 } else { 5_000 });
            let pause = Duration::from_millis(pause_ms) * if is_busy || is_local { 1 } else { 6 };
            let rested = async {
                tokio::time::sleep(pause).await;
                if !is_busy {
                    self.rpc.pool.spare_turn().await;
                }
            };
            tokio::select! {
                () = rested => {}
                _ = demands.changed() => {}
            }
        }
        End::Done
    }

    async fn poll(&mut self, demand: &Demand) -> Result<(), Trouble> {
        let Demand { owners, work, .. } = demand;
        let named = Named::new(owners, work.as_deref(), &self.settings.coins);
        let before = self.seen.borrow().clone();
        for _ in 0..TRIES {
            let tip = self.rpc.tip().await?;
            let reached = self
                .scan
                .last_final
                .map_or(0, |block| block.height)
                .max(self.scan.view.height);
            if tip.height < reached {
                // The servers behind one URL get a block at different times.
                if tip.height + LAG >= reached && before.latest.is_some() && before.unsure.is_none()
                {
                    return Ok(());
                }
                let why = format!(
                    "the endpoint is at block {}, but this node has already read block {reached}: \
                     wait until it has caught up, or use another endpoint",
                    tip.height
                );
                return Err(Trouble::new(TroubleKind::Stale, why));
            }
            if self.scan.tip() != Some(tip.hash) {
                self.undo_replaced_blocks(&owners.rules, tip).await?;
                // One wrong answer must not hide the root for ever.
                let root = root_of(&owners.rules);
                self.absent.retain(|coin| Some(*coin) != root);
            }
            let height = self.scan.view.height;
            self.scan.aim(&self.settings, owners, tip);
            if self.scan.view.height != height {
                self.absent.clear();
            }
            let first = self.settings.first_block(&owners.rules);
            // A command searches by itself, if it needs to.
            let gap = if self.dir.is_some() {
                self.gap.close(&self.rpc, &mut self.scan, first)
            } else {
                None
            };
            if self.read_blocks(tip, &named).await? && self.look_up(tip, &named).await? {
                return self.publish(demand, tip, Seen { gap, ..before }).await;
            }
        }
        let why = "the endpoint's latest block changes between calls: check that its servers agree";
        Err(Trouble::new(TroubleKind::Away, why))
    }

    async fn undo_replaced_blocks(&mut self, rules: &Rules, tip: Tip) -> Result<(), Trouble> {
        self.rpc.compare(final_height(rules, tip.height)).await?;
        if let Some(Mined { height, hash }) = self.scan.last_final
            && self.rpc.hash_at(height).await? != hash
        {
            let account_name = self.settings.remote.account_name();
            let reconcile = command!(on account_name, "quorate reconcile --config FILE");
            let why = format!(
                "block {height} was final, but has been replaced by a different block, so nothing \
                 is observed, signed or sent. Compare with another endpoint and find out what \
                 happened; then stop the node and run {reconcile}"
            );
            return Err(Trouble::new(TroubleKind::FinalityBroken, why));
        }
        while let Some(hash) = self.scan.tip()
            && self.rpc.hash_at(self.scan.view.height).await? != hash
        {
            self.absent.clear();
            self.scan.rewind(self.scan.view.height - 1);
            if self.scan.tip().is_none() {
                self.scan.restart(self.scan.from);
            }
        }
        Ok(())
    }

    /// Returns false if the chain was reorganised meanwhile.
    async fn read_blocks(&mut self, tip: Tip, named: &Named) -> Result<bool, Trouble> {
        let mut since = Instant::now();
        for height in self.scan.view.height + 1..=tip.height {
            if since.elapsed() >= PROGRESS {
                self.keep().await?;
                // Manual: On Bitcoin, the node is searching blocks for deposits. It signs no
                // transaction until it has reached the latest block.
                tracing::info!(height, latest = tip.height, "chain.scanning");
                let why = format!(
                    "this node is searching for deposits, and is at block {height} of {}: wait",
                    tip.height
                );
                self.seen
                    .send_modify(|seen| seen.unsure = Some(Trouble::new(TroubleKind::Away, why)));
                since = Instant::now();
            }
            let hash = match height == tip.height {
                true => tip.hash,
                false => self.rpc.hash_at(height).await?,
            };
            let view = self.scan.view.clone();
            let scripts = self.scan.scripts.clone();
            let read = move |(view, reward): &mut (View, u64), tx: Transaction| {
                if tx.is_coinbase() {
                    *reward = tx
                        .output
                        .iter()
                        .map(|output| output.value.to_sat())
                        .fold(0, u64::saturating_add);
                }
                view.read(&tx, Mined { height, hash }, &scripts);
            };
            let (header, (view, reward)) = self.rpc.fold_block(hash, (view, 0), read).await?;
            self.reward = reward;
            if self
                .scan
                .tip()
                .is_some_and(|previous| previous != header.prev_blockhash)
            {
                return Ok(false);
            }
            if view.coins != self.scan.view.coins {
                self.scan.active.insert(height);
            }
            self.scan.view = View { height, ..view };
            self.scan.hashes.insert(height, hash);
            self.scan.trim(named);
        }
        Ok(self.scan.tip() == Some(tip.hash))
    }

    /// Adds the named coins that the scan lacks. Returns false if the latest block has changed.
    async fn look_up(&mut self, tip: Tip, named: &Named) -> Result<bool, RpcError> {
        loop {
            let mut lacking = self.scan.lacking(named, &self.absent);
            if lacking.is_empty() {
                self.scan.doubted.clear();
                self.absent = &self.absent & &self.scan.lacking(named, &BTreeSet::new());
                return Ok(true);
            }
            for at in lacking.clone() {
                let found = self.rpc.unspent(at).await?;
                let Some(unspent) = found.filter(|coin| self.scan.scripts.contains(&coin.script))
                else {
                    if self.settings.coins.contains(&at) {
                        // Manual: An entry of `chain.coins` is not an unspent coin of the account.
                        // Correct or remove it.
                        tracing::warn!(coin = %at, "chain.coin_unknown: an entry of chain.coins is not an unspent coin of the account");
                    }
                    continue;
                };
                if unspent.tip != tip.hash {
                    return Ok(false);
                }
                let mined = self
                    .block_at((tip.height + 1).saturating_sub(unspent.confirmations))
                    .await?;
                let coin = Coin {
                    satoshis: unspent.satoshis,
                    script: unspent.script,
                    mined,
                    is_coinbase: unspent.is_coinbase,
                    spent: None,
                };
                self.scan.view.coins.insert(at, coin);
                self.scan.active.insert(mined.height);
                lacking.remove(&at);
            }
            // An answer without a coin does not say for which block it holds.
            if !lacking.is_empty() && self.rpc.tip().await?.hash != tip.hash {
                return Ok(false);
            }
            self.absent.extend(lacking);
        }
    }

    async fn block_at(&self, height: u64) -> Result<Mined, RpcError> {
        let hash = match self.scan.hashes.get(&height) {
            Some(hash) => *hash,
            None => self.rpc.hash_at(height).await?,
        };
        Ok(Mined { height, hash })
    }

    async fn publish(&mut self, demand: &Demand, tip: Tip, mut seen: Seen) -> Result<(), Trouble> {
        let is_new = seen.scan.tip() != Some(tip.hash);
        self.polls += 1;
        let is_due =
            seen.version != demand.version || self.polls.is_multiple_of(POLLS_PER_ESTIMATE);
        if is_new || is_due || matches!(seen.rate, Some(Rate::Late(_))) {
            seen.rate = Some(match (self.settings.rate(&self.rpc).await, seen.rate) {
                (Ok(Ok(rate)), _) => Rate::Known {
                    rate,
                    height: tip.height,
                },
                // The endpoint that had the estimate may only be unavailable for a moment.
                (answer, Some(known @ Rate::Known { height, .. }))
                    if tip.height <= height + ESTIMATE_BLOCKS
                        && (answer.is_err() || !self.rpc.pool.left_out().is_empty()) =>
                {
                    known
                }
                (Ok(Err(why)), _) => Rate::Absent(why),
                (Err(why), _) => Rate::Late(why.to_string()),
            });
        }
        if is_new {
            seen.block_rate = block_rate(
                &demand.owners.rules.chain().chain_id,
                tip.height,
                self.reward,
            );
            seen.latest = Some(self.rpc.header(tip.hash).await?);
            let height = final_height(&demand.owners.rules, tip.height);
            if self
                .scan
                .last_final
                .is_none_or(|block| block.height < height)
            {
                self.scan.last_final = Some(self.block_at(height).await?);
            }
        }
        if *seen.scan != self.scan {
            // The final block must be on disk before anything is signed that depends on it.
            seen.scan = self.keep().await?;
        }
        seen.checked = demand.work.as_ref().map(|work| work.rules.digest());
        seen.unsure = None;
        self.seen.send_replace(seen);
        Ok(())
    }

    async fn keep(&self) -> Result<Arc<Scan>, Trouble> {
        let scan = Arc::new(self.scan.clone());
        let dir = self.dir.clone();
        let write = move || {
            dir.map_or(Ok(()), |dir| store::write(&dir, &scan))
                .map(|()| scan)
        };
        let written = tokio::task::spawn_blocking(write)
            .await
            .unwrap_or_else(|error| Err(error.into()));
        written.map_err(|why| {
            Trouble::new(
                TroubleKind::Away,
                format!("cannot store the account's coins: {why}"),
            )
        })
    }
}
