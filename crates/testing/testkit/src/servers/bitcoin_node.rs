//! Runs a real Bitcoin node for tests: `bitcoind` if one is installed, and otherwise btcd.

use std::fs::File;
use std::path::Path;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use bitcoin::hashes::Hash as _;
use bitcoin::{Address, Block, Network, OutPoint, ScriptBuf, Transaction, WPubkeyHash};
use serde_json::Value;

use super::anvil::{LAST_WORDS, PATIENCE};
use super::ground::{Ground, find_installed, find_tool};
use super::ports::free_port;
use crate::regtest::{BTCD_FLAGS, MATURE, Regtest, output};

/// A regtest chain. Its methods block, and panic when the node does not do as asked. Amounts are in
/// satoshis.
pub struct Bitcoin {
    pub(super) node: Regtest,
    process: Option<(Child, Ground)>,
}

impl Bitcoin {
    /// Starts a chain of 101 blocks, which grows only when the test mines.
    pub fn start() -> Self {
        let port = free_port();
        let (binary, flags) = match find_tool("bitcoind") {
            Some(core) => (
                core,
                format!(
                    "-regtest -datadir=. -listen=0 -connect=0 -dnsseed=0 -disablewallet -rpcuser=dev \
                 -rpcpassword=dev -rpcworkqueue=200 -rpcport={port}"
                ),
            ),
            None => (
                find_tool("btcd").expect("this test needs btcd: run tools/setup bitcoin"),
                format!("{BTCD_FLAGS} --datadir=. --logdir=. --rpclisten=127.0.0.1:{port}"),
            ),
        };
        let ground = Ground::new("bitcoin", &[], LAST_WORDS).expect("a directory for the node");
        let log = File::create(ground.path().join("log")).expect("a log file");
        let mut command = ground.command(Path::new("sh"));
        command.args(["-c", &format!(r#"echo $$ >pid && exec "$0" {flags} 2>&1"#)]);
        let mut child = command.arg(binary).stdout(log).spawn().expect("sh starts");
        let (node, begun) = (Regtest(port), Instant::now());
        while node.height().is_err() {
            assert!(
                matches!(child.try_wait(), Ok(None)) && begun.elapsed() < PATIENCE,
                "the Bitcoin node does not answer"
            );
            std::thread::sleep(Duration::from_millis(10));
        }
        let chain = Self {
            node,
            process: Some((child, ground)),
        };
        chain.mine_empty(MATURE);
        chain
    }

    /// The chain that `quorate dev` runs at this URL.
    pub fn at(url: &str) -> Self {
        Self {
            node: Regtest::at(url).expect("a local URL"),
            process: None,
        }
    }

    /// A different P2WPKH address for each number.
    pub fn payee(number: u32) -> String {
        let script = ScriptBuf::new_p2wpkh(&WPubkeyHash::hash(&number.to_be_bytes()));
        Address::from_script(&script, Network::Regtest)
            .expect("an address")
            .to_string()
    }

    /// A Python that can import embit, which shares no code with Quorate's libraries.
    pub fn python() -> Command {
        Command::new(
            find_installed("embit/bin/python")
                .expect("this test needs embit: run tools/setup bitcoin"),
        )
    }

    /// The node's URL, with its credentials.
    pub fn endpoint(&self) -> String {
        self.node.url()
    }

    /// Calls a method.
    #[track_caller]
    pub fn ask(&self, method: &str, params: Value) -> Value {
        self.try_ask(method, params).expect("a result")
    }

    /// Calls a method that the node may refuse.
    pub fn try_ask(&self, method: &str, params: Value) -> std::io::Result<Value> {
        self.node.ask(method, params)
    }

    /// The height of the latest block.
    pub fn height(&self) -> u64 {
        self.node.height().expect("a height")
    }

    /// Pays an address up to 50 BTC in a new block.
    pub fn fund(&self, address: &str, satoshis: u64) -> OutPoint {
        self.fund_many(address, &[satoshis])[0]
    }

    /// Pays an address several coins in one transaction and a new block.
    pub fn fund_many(&self, address: &str, amounts: &[u64]) -> Vec<OutPoint> {
        self.node.fund(address, amounts).expect("a deposit").1
    }

    /// Mines blocks with the transactions of the mempool.
    pub fn mine(&self, blocks: u64) {
        (0..blocks).for_each(|_| self.mine_with(&self.mempool()));
    }

    /// Mines blocks that leave the mempool out.
    pub fn mine_empty(&self, blocks: u64) {
        self.node.extend(self.height(), blocks).expect("blocks");
    }

    /// Mines one block with exactly these transactions.
    pub fn mine_with(&self, transactions: &[Transaction]) {
        self.node.mine(transactions).expect("a block");
    }

    /// Replaces the latest blocks with empty ones, and adds one more.
    pub fn reorganise(&self, depth: u64) {
        self.node
            .extend(self.height() - depth, depth + 1)
            .expect("a longer branch");
    }

    /// The transactions that wait for a block, without the children of others that wait.
    pub fn mempool(&self) -> Vec<Transaction> {
        self.node.mempool().expect("a mempool")
    }

    /// A block of the best chain.
    pub fn block(&self, height: u64) -> Block {
        self.node.block(height).expect("a block")
    }

    /// All transactions of the best chain, except the miners' rewards.
    pub fn transactions(&self) -> Vec<Transaction> {
        (MATURE..=self.height())
            .flat_map(|at| self.block(at).txdata.split_off(1))
            .collect()
    }

    /// The amount of each output in the best chain that pays an address.
    pub fn received(&self, address: &str) -> Vec<u64> {
        let script = output(address, 0).expect("an address").script_pubkey;
        let outputs = self.transactions().into_iter().flat_map(|it| it.output);
        outputs
            .filter(|it| it.script_pubkey == script)
            .map(|it| it.value.to_sat())
            .collect()
    }
}

impl Drop for Bitcoin {
    fn drop(&mut self) {
        if let Some((child, _)) = &mut self.process {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}
