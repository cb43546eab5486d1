//! Finds the account's earlier balances and its movements.
//!
//! An endpoint without a wallet knows no balances. So the blocks that have touched the account are
//! read again from the first one on, and only the unspent coins are kept. The scan says which blocks
//! those are.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use async_trait::async_trait;
use bitcoin::{Network, OutPoint, ScriptBuf, Transaction, TxIn};
use quorate_bitcoin_rules::{DUST, id_of, network_of};
use quorate_chain::ChainError;
use quorate_chain::history::{Flow, History, Kept, Movement, Stretch};
use quorate_chain::rpc::Forecast;
use quorate_protocol::payment::{Address, Token};

use crate::follower::final_height;
use crate::rpc::{Rpc, RpcError};
use crate::scan::{Scan, scripts_of};
use crate::standing::Standing;

/// The account after some block.
#[derive(Clone, Default)]
struct Coins {
    network: Option<Network>,
    scripts: Vec<ScriptBuf>,
    unspent: BTreeMap<OutPoint, u64>,
    /// Why some coins are not known.
    missing: Option<String>,
}

impl Coins {
    /// Applies a transaction. Outputs to the account are change if the account has sent it.
    fn read(&mut self, tx: &Transaction, block: u64) -> Vec<Movement> {
        let spent = tx.input.iter();
        let spent = Vec::from_iter(spent.filter_map(|it| self.unspent.remove(&it.previous_output)));
        let names_account = |it: &TxIn| {
            let script = it.witness.witness_script();
            script.is_some_and(|it| self.scripts.contains(&it.to_p2wsh()))
        };
        let is_own =
            !spent.is_empty() || self.missing.is_some() && tx.input.iter().any(names_account);
        let (mut received, mut sent, mut txid) = (0, 0, None);
        let mut found = Vec::new();
        for (vout, output) in (0..).zip(&tx.output) {
            let satoshis = output.value.to_sat();
            sent += u128::from(satoshis);
            if satoshis >= DUST && self.scripts.contains(&output.script_pubkey) {
                let txid = *txid.get_or_insert_with(|| tx.compute_txid());
                self.unspent.insert(OutPoint::new(txid, vout), satoshis);
                received += u128::from(satoshis);
            } else if is_own {
                let payee = self
                    .network
                    .and_then(|it| bitcoin::Address::from_script(&output.script_pubkey, it).ok());
                let payee = payee.map(|it| Address::canonical(&it.to_string()));
                found.push((Flow::Out, satoshis.into(), payee));
            }
        }
        let units = match is_own {
            false => received,
            // The fee is known only if the amounts of all inputs are.
            true if spent.len() < tx.input.len() => 0,
            true => u128::from(spent.iter().sum::<u64>()).saturating_sub(sent),
        };
        found.push((if is_own { Flow::Fee } else { Flow::In }, units, None));
        let movement = |(flow, units, counterparty)| Movement {
            flow,
            token: None,
            units,
            counterparty,
            transaction: id_of(*txid.get_or_insert_with(|| tx.compute_txid())).into(),
            block,
        };
        found
            .into_iter()
            .filter(|it| it.1 > 0)
            .map(movement)
            .collect()
    }
}

pub(crate) struct Past {
    rpc: Arc<Rpc>,
    scan: Arc<Scan>,
    /// The account's first block, and the last final block.
    blocks: RangeInclusive<u64>,
    /// The first block that is not applied to `coins` yet.
    next: u64,
    coins: Coins,
    /// An endpoint has shown a block. Before that, the blocks may be pruned, and cost no requests.
    has_read: bool,
}

impl Past {
    pub(crate) fn new(rpc: Arc<Rpc>, now: &Standing) -> Self {
        let epochs = now.rules().history();
        let first = epochs.map(|it| it.chain().first_block).min();
        let scan = now.seen.scan.clone();
        Self {
            rpc,
            blocks: first.unwrap_or(0).max(1)..=final_height(now.rules(), scan.view.height),
            scan,
            next: 1,
            has_read: false,
            coins: Coins {
                network: network_of(&now.rules().chain().chain_id),
                scripts: scripts_of(&now.demand.owners),
                ..Coins::default()
            },
        }
    }

    /// Says how many requests the blocks from `height` to `end` need.
    async fn announce(&self, height: u64, end: u64) {
        let scanned_from = self.scan.active_from.clamp(height, end + 1);
        let unscanned = scanned_from - height;
        let active = self.scan.active.range(scanned_from..end + 1).count() as u64;
        let explanation = match unscanned {
            0 => format!(
                "The node must read {active} more blocks that have touched the account, because a \
                 balance follows from all earlier ones"
            ),
            _ => format!(
                "The node must read {unscanned} blocks from before its upgrade, because it does not \
                 know which of them have touched the account. The node's operator can avoid that \
                 with chain.scan_from, as docs/pay/statements.md describes"
            ),
        };
        let forecast = Forecast {
            // One request finds a block's hash, and another reads the block.
            requests: 2 * (unscanned + active),
            explanation,
        };
        self.rpc.pool.announce(forecast).await;
    }

    /// Applies the next block that may have touched the account, unless it is after `end`.
    async fn step(&mut self, end: u64) -> Result<Stretch, ChainError> {
        let unscanned = self.next.max(*self.blocks.start());
        let unscanned = Some(unscanned).filter(|it| *it < self.scan.active_from);
        let active = self.scan.active.range(self.next..).next().copied();
        let height = unscanned.into_iter().chain(active).min();
        let Some(height) = height.filter(|it| *it <= end) else {
            self.next = end + 1;
            return Ok(Stretch::empty(end));
        };
        if self.has_read {
            self.announce(height, end).await;
        }
        let hash = self.rpc.hash_at(height).await?;
        let read = move |(coins, found): &mut (Coins, Vec<Movement>), tx| {
            found.extend(coins.read(&tx, height));
        };
        let state = (self.coins.clone(), Vec::new());
        let mut stretch = Stretch::empty(height);
        match self.rpc.fold_block(hash, state, read).await {
            Ok((_, state)) => {
                (self.coins, stretch.movements) = state;
                self.has_read = true;
            }
            Err(RpcError::Refused { message: why, .. }) => {
                let oldest = self.rpc.tip().await?.oldest;
                stretch.last = oldest.saturating_sub(1).clamp(height, end);
                stretch.missing = Some(format!(
                    "The deposits, outflows and fees in the blocks {height} to {} are not listed, \
                     because no endpoint shows these blocks ({why}).",
                    stretch.last
                ));
                // A coin that was spent in those blocks does no harm, as no balance is given now.
                self.coins.missing = Some(format!(
                    "it follows from block {height}, and {why}. The fee of a transaction that \
                     spends a coin from such a block is not known either"
                ));
            }
            Err(error) => return Err(error.into()),
        }
        self.next = stretch.last + 1;
        Ok(stretch)
    }
}

#[async_trait]
impl History for Past {
    async fn last_final(&mut self) -> Result<u64, ChainError> {
        Ok(*self.blocks.end())
    }

    async fn time_ms(&mut self, block: u64) -> Result<Kept<u64>, ChainError> {
        let header = self.rpc.header(self.rpc.hash_at(block).await?).await?;
        Ok(Ok(u64::from(header.time) * 1_000))
    }

    async fn balance(&mut self, _: &Token, block: u64) -> Result<Kept<u128>, ChainError> {
        while self.next <= block {
            self.step(block).await?;
        }
        let sum = self.coins.unspent.values().copied().map(u128::from).sum();
        Ok(self.coins.missing.clone().map_or(Ok(sum), Err))
    }

    async fn movements(
        &mut self,
        _: &[Token],
        blocks: RangeInclusive<u64>,
    ) -> Result<Stretch, ChainError> {
        self.step(*blocks.end()).await
    }

    fn fee_note(&self) -> Option<&'static str> {
        None
    }

    fn lists_deposits(&self) -> bool {
        true
    }
}
