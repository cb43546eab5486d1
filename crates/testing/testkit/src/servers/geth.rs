//! Runs a real geth for tests, in development mode, with the contracts that an account needs.

use std::fs::{self, File};
use std::path::Path;
use std::process::Child;
use std::thread;
use std::time::{Duration, Instant};

use quorate_ethereum_rules::ChainAddress;
use serde_json::{Value, json};

use super::anvil::{self, LAST_WORDS, PATIENCE, Refusal};
use super::ground::{Ground, find_installed, find_tool};
use super::ports::free_port;

/// The account that `geth --dev` unlocks. The genesis gives it all the money.
const FAUCET: &str = "0x71562b71999873db5b286df957af199ec94617f7";

/// The rules that a chain follows from its genesis on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fork {
    /// The gas prices before Amsterdam.
    Osaka,
    /// New storage slots and accounts cost several times as much.
    Amsterdam,
}

/// A geth with a chain of its own. Its block gas limit is 11.5 million, and every 32nd block
/// makes those before it final. Its methods block, and panic when geth does not do as asked.
pub struct Geth {
    ground: Ground,
    port: u16,
    child: Child,
}

impl Geth {
    /// The chain id of every such chain.
    pub const CHAIN_ID: u64 = 1337;

    /// Starts a node that makes a block every `seconds`, or with each transaction if that is 0.
    ///
    /// # Panics
    /// When this machine has no geth. The message says how to install it.
    pub fn start(fork: Fork, seconds: u64) -> Self {
        let genesis = format!("geth-{fork:?}.json").to_lowercase();
        let (binary, genesis) = find_tool("geth").zip(find_installed(&genesis)).unwrap_or_else(|| {
            panic!("this test needs geth and its genesis: run tools/setup geth, which builds it with Go")
        });
        let ground = Ground::new("geth", &[], LAST_WORDS).expect("a directory for geth");
        let port = free_port();
        let script = format!(
            r#"echo $$ >pid && "$1" --datadir data init "$2" && exec "$1" --datadir data --dev \
            --dev.period {seconds} --http --http.addr 127.0.0.1 --http.port {port} --ipcdisable \
            --nodiscover --maxpeers 0 --cache 128 --verbosity 2"#
        );
        let log = File::create(ground.path().join("log")).expect("a log file");
        let mut command = ground.command(Path::new("sh"));
        command.args(["-c", &script, "geth"]).arg(binary);
        command.arg(genesis.canonicalize().expect("the genesis"));
        command
            .stdout(log.try_clone().expect("a log file"))
            .stderr(log);
        let child = command.spawn().expect("sh starts");
        let mut node = Self {
            ground,
            port,
            child,
        };
        let begun = Instant::now();
        while node.try_ask("eth_chainId", json!([])).is_err() {
            let has_ended = node.child.try_wait().is_ok_and(|status| status.is_some());
            assert!(
                !has_ended && begun.elapsed() < PATIENCE,
                "geth does not answer:\n{}",
                node.log()
            );
            thread::sleep(Duration::from_millis(10));
        }
        // The genesis is dated 1970, so the chain gets a block of today.
        node.mine(1);
        node
    }

    /// Its port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Where clients find it, as a URL.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Asks it by JSON-RPC.
    pub fn ask(&self, method: &str, params: Value) -> Value {
        let answer = self.try_ask(method, params);
        answer.unwrap_or_else(|refusal| panic!("{method}: {refusal:?}"))
    }

    /// The same, for a request that it may refuse.
    ///
    /// # Errors
    /// [`Refusal`], with the code 0 when there was no answer.
    pub fn try_ask(&self, method: &str, params: Value) -> Result<Value, Refusal> {
        anvil::ask(self.port, method, params)
    }

    /// Sends a transaction from the account that has all the money, and returns its receipt.
    /// `transaction` needs no `from`, and gets an estimated `gas` if it has none.
    pub fn execute(&self, mut transaction: Value) -> Value {
        transaction["from"] = FAUCET.into();
        let hash = self.ask("eth_sendTransaction", json!([transaction]));
        let (begun, mut nudges) = (Instant::now(), 0);
        loop {
            // Just after its start, geth can miss a transaction or its block until another one comes.
            if begun.elapsed().as_secs() / 15 > nudges {
                nudges += 1;
                self.ask(
                    "eth_sendTransaction",
                    json!([{"from": FAUCET, "to": FAUCET}]),
                );
            }
            // geth refuses this request for as long as it indexes transactions.
            match self.try_ask("eth_getTransactionReceipt", json!([hash])) {
                Ok(receipt) if self.has_reached(&receipt["blockNumber"]) => return receipt,
                _ => assert!(
                    begun.elapsed() < PATIENCE,
                    "{hash} is in no block:\n{}",
                    self.log()
                ),
            }
            thread::sleep(Duration::from_millis(2));
        }
    }

    /// Whether the latest block is at least this high. geth serves a receipt a moment before its
    /// block becomes the latest, and would estimate the next transaction's gas on the older state.
    fn has_reached(&self, block: &Value) -> bool {
        let height = |it: &Value| u64::from_str_radix(it.as_str()?.strip_prefix("0x")?, 16).ok();
        height(block).is_some() && height(&self.ask("eth_blockNumber", json!([]))) >= height(block)
    }

    /// Sends money and data to an address, and waits until that has succeeded in a block.
    pub fn send(&self, to: ChainAddress, wei: u128, data: &[u8]) {
        let (value, data) = (anvil::number(wei), anvil::digits(data));
        let receipt = self.execute(json!({"to": to.to_lower(), "value": value, "data": data}));
        assert_eq!(receipt["status"], "0x1", "{receipt}");
    }

    /// Puts a contract with this code on the chain, and returns its address.
    pub fn deploy(&self, code: &[u8]) -> ChainAddress {
        let len = u8::try_from(code.len()).expect("a short contract");
        let returns = [0x60, len, 0x80, 0x60, 9, 0x5f, 0x39, 0x5f, 0xf3];
        let receipt = self.execute(json!({"data": anvil::digits(&[&returns, code].concat())}));
        let address = receipt["contractAddress"].as_str().expect("a contract");
        address.parse().expect("an address")
    }

    /// Makes at least this many blocks, each with one transaction that does nothing.
    pub fn mine(&self, blocks: u64) {
        for _ in 0..blocks {
            self.execute(json!({"to": FAUCET}));
        }
    }

    /// The balance of an address, in wei.
    pub fn balance(&self, of: ChainAddress) -> u128 {
        anvil::read_number(&self.ask("eth_getBalance", json!([of.to_lower(), "latest"])))
    }

    /// Its log output so far.
    pub fn log(&self) -> String {
        fs::read_to_string(self.ground.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Geth {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
