//! The Bitcoin side of a local cluster: a miner for btcd, and the account's root coin.
//!
//! btcd deletes its regtest chain at each start. The miner therefore keeps all blocks in a file, and
//! submits them again before the nodes start.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use bitcoin::consensus::{deserialize_partial, serialize};
use bitcoin::{Block, BlockHash};
use quorate_chains::CHAINS;
use quorate_chains::genesis::{GenesisParams, make_genesis};
use quorate_crypto::Ed25519Verifier;
use quorate_crypto::member::read_member;
use quorate_protocol::Rules;
use quorate_testkit::regtest::{MATURE, Regtest};
use quorate_wire::v1::{ChainKind, ChainTarget, PayloadEncoding};
use tokio::task::{JoinHandle, spawn_blocking};

use crate::failure::{Failure, Outcome};

/// The example payees: acme, globex and a stranger.
pub(super) const PAYEES: [&str; 3] = [
    "bcrt1qsg4n8tv8c9y2pgs2twnu6h4u4f5dx6sck707ks",
    "bcrt1qt0q6prfgus87089rajc80vaaznlsphum9jjxpw",
    "bcrt1q94c3vs4hy6cygqtz0j5lhtpj7hy9xra3cpcc0y",
];

/// The root coin has 50 BTC.
const MONEY: u64 = 5_000_000_000;

const CONFIRMATIONS: u32 = 3;

/// The miner makes a block each second until every transaction is final. Otherwise it waits for this
/// many seconds, because each block makes the next start slower.
const IDLE_SECONDS: u32 = 5;

fn failed(error: impl std::fmt::Display) -> Failure {
    Failure::failed(format!("the local Bitcoin chain cannot be used: {error}"))
        .hint("use another --data-dir, or delete this cluster and all its decisions with --clean")
}

/// Mines until it is stopped or dropped.
pub(super) struct Miner {
    stop: mpsc::Sender<()>,
    task: JoinHandle<()>,
}

impl Miner {
    /// Restores the chain that is saved in `dir`, or makes a new one, and begins to mine.
    pub(super) async fn start(node: Regtest, dir: &Path) -> Outcome<Self> {
        let path = dir.join("blocks");
        let restored = spawn_blocking(move || Saved::restore(node, &path)).await;
        let mut saved = restored.map_err(failed)?.map_err(failed)?;
        let (stop, stopped) = mpsc::channel();
        let task = spawn_blocking(move || {
            let mut goes_on = true;
            while goes_on {
                goes_on =
                    stopped.recv_timeout(Duration::from_secs(1)) == Err(RecvTimeoutError::Timeout);
                if let Err(error) = saved.tick()
                    && goes_on
                {
                    // Manual: `quorate dev` could not mine a block on its Bitcoin development
                    // chain.
                    tracing::error!(%error, "chain.not_mined");
                }
            }
        });
        Ok(Self { stop, task })
    }

    /// Saves the last blocks, and stops.
    pub(super) async fn stop(self) {
        drop(self.stop);
        let _ = self.task.await;
    }
}

/// The file of blocks, in which each block comes after its parent.
struct Saved {
    node: Regtest,
    file: File,
    hashes: BTreeSet<BlockHash>,
    /// The seconds since a block had a transaction.
    quiet: u32,
}

impl Saved {
    fn restore(node: Regtest, path: &Path) -> io::Result<Self> {
        let mut file = File::options()
            .create(true)
            .read(true)
            .append(true)
            .open(path)?;
        let (mut bytes, mut read) = (Vec::new(), 0);
        file.read_to_end(&mut bytes)?;
        let mut hashes = BTreeSet::from([node.block(0)?.block_hash()]);
        while let Ok((block, len)) = deserialize_partial::<Block>(&bytes[read..]) {
            node.submit(&block)?;
            hashes.insert(block.block_hash());
            read += len;
        }
        // A crash can leave half a block.
        file.set_len(read as u64)?;
        // btcd does not tidy its mempool until it has a recent block.
        let height = node.height()?;
        node.extend(height, MATURE.saturating_sub(height).max(1))?;
        Ok(Self {
            node,
            file,
            hashes,
            quiet: 0,
        })
    }

    fn tick(&mut self) -> io::Result<()> {
        self.quiet += 1;
        let waiting = self.node.mempool()?;
        if !waiting.is_empty()
            || self.quiet <= CONFIRMATIONS
            || self.quiet.is_multiple_of(IDLE_SECONDS)
        {
            self.node.mine(&waiting)?;
        }
        // The user may have mined or reorganised blocks too.
        let mut new = Vec::new();
        for height in (0..=self.node.height()?).rev() {
            match self.node.block(height)? {
                block if self.hashes.contains(&block.block_hash()) => break,
                block => new.push(block),
            }
        }
        for block in new.iter().rev() {
            self.file.write_all(&serialize(block))?;
            self.hashes.insert(block.block_hash());
            if block.txdata.len() > 1 {
                self.quiet = 0;
            }
        }
        Ok(())
    }
}

/// Funds the account of these members, and names that coin as the root in the parameters.
pub(super) fn make_root(url: &str, params: &mut GenesisParams, members: &[PathBuf]) -> Outcome {
    params.chain = ChainTarget {
        kind: ChainKind::Bitcoin.into(),
        chain_id: "regtest".into(),
        encoding: PayloadEncoding::BitcoinPayment.into(),
        confirmations: CONFIRMATIONS,
        ..ChainTarget::default()
    };
    let records = members.iter().map(|path| read_member(path).map(|it| it.0));
    let records = records.collect::<Result<_, _>>().map_err(Failure::failed)?;
    let rootless = make_genesis(params, records)
        .and_then(|it| Rules::genesis(&it, CHAINS, &Ed25519Verifier))
        .map_err(Failure::usage)?;
    let node = Regtest::at(url).map_err(failed)?;
    let (height, coins) = node
        .fund(&rootless.chain().account, &[MONEY])
        .map_err(failed)?;
    (params.chain.first_block, params.chain.start) = (height, coins[0].to_string());
    node.extend(height, CONFIRMATIONS.into()).map_err(failed)
}

/// Checks that the restored chain is the one on which the cluster was created.
pub(super) fn check_root(url: &str, genesis: &Rules) -> Outcome {
    let ChainTarget {
        first_block, start, ..
    } = genesis.chain();
    let block = Regtest::at(url).and_then(|node| node.block(*first_block));
    let mut all = block.iter().flat_map(|it| &it.txdata);
    match all.any(|it| start.starts_with(&it.compute_txid().to_string())) {
        true => Ok(()),
        false => Err(failed(format!(
            "the file btcd/blocks has lost the root coin {start}"
        ))),
    }
}
