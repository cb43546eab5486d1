//! Runs anvil as an Ethereum node for tests, with a private chain on which the Safe's contracts are
//! already deployed.

use std::fs::{self, File};
use std::path::Path;
use std::process::Child;
use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use quorate_ethereum_rules::{ChainAddress, Word};
use serde_json::{Value, json};

use super::ground::{Ground, find_installed, find_tool};
use super::http;
use super::ports::free_port;

/// How long a node may take until it answers; the slowest machines are meant.
pub(super) const PATIENCE: Duration = Duration::from_secs(120);

/// A shell script that kills the node. It identifies the process by its directory, because the
/// process ID may have been reused.
pub(super) const LAST_WORDS: &str = r#"
pid=$(cat pid 2>/dev/null)
[ "$(readlink "/proc/$pid/cwd" 2>/dev/null)" = "$(pwd -P)" ] && kill -KILL "$pid""#;

/// What a chain for tests is like; the default is a block with each transaction, and
/// finality 64 blocks later.
#[derive(Clone, Debug)]
pub struct AnvilOptions {
    /// When there is a new block.
    pub blocks: Blocks,
    /// The block called `finalized` is twice as many back (Ethereum: 32).
    pub slots_in_an_epoch: u32,
    /// Its id; wallets and accounts of another chain are worth nothing here.
    pub chain_id: u64,
    /// Further arguments.
    pub arguments: Vec<String>,
}

impl Default for AnvilOptions {
    fn default() -> Self {
        Self {
            blocks: Blocks::Each,
            slots_in_an_epoch: 32,
            chain_id: 31337,
            arguments: Vec::new(),
        }
    }
}

/// When there is a new block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Blocks {
    /// With each transaction.
    Each,
    /// By [`Anvil::mine`] only.
    OnDemand,
    /// Whenever so much time has passed.
    Every(Duration),
}

/// Somebody who has 10,000 ether at the beginning. The key is known to the whole world.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wallet {
    /// The address.
    pub address: ChainAddress,
    /// The secret key.
    pub key: Word,
}

/// What the node says instead of a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// As JSON-RPC has it.
    pub code: i64,
    /// In its words.
    pub message: String,
    /// What a call reverted with, in hexadecimal digits.
    pub data: Option<String>,
}

/// An Ethereum node with a private chain. Its methods block, so a single-threaded async test must
/// call them through `spawn_blocking`.
///
/// Every method panics if the node fails the request, unless its documentation says otherwise.
pub struct Anvil {
    ground: Ground,
    port: u16,
    child: Child,
}

impl Anvil {
    /// The node that the tests of one binary share, with a block for each transaction; it
    /// starts with the first use. Each test takes a wallet and an account of its own, and
    /// undoes no blocks.
    pub fn shared() -> &'static Self {
        static SHARED: OnceLock<Anvil> = OnceLock::new();
        SHARED.get_or_init(|| Self::start(&AnvilOptions::default()))
    }

    /// Starts a node; comes back when it answers.
    ///
    /// # Panics
    /// When this machine has none, or not the contracts; the message says how to get them.
    pub fn start(options: &AnvilOptions) -> Self {
        let found = find_tool("anvil").zip(find_installed("safe-genesis.json"));
        let (binary, genesis) = found.unwrap_or_else(|| {
            panic!(
                "this test needs anvil and the Safe's contracts, and they are neither in \
                 $QUORATE_TOOLS_DIR nor in target/tools: run tools/setup chain, which installs \
                 them with npm"
            )
        });
        let ground = Ground::new("anvil", &[], LAST_WORDS)
            .unwrap_or_else(|error| panic!("cannot create a directory for anvil: {error}"));
        let port = free_port();
        let child = launch(&ground, &binary, &genesis, port, options)
            .unwrap_or_else(|error| panic!("anvil does not start: {error}"));
        let mut node = Self {
            ground,
            port,
            child,
        };
        let begun = Instant::now();
        while node.try_ask("eth_chainId", json!([])).is_err() {
            if let Ok(Some(status)) = node.child.try_wait() {
                panic!("anvil ended at its start ({status}):\n{}", node.log());
            }
            let late = begun.elapsed() > PATIENCE;
            assert!(!late, "anvil does not answer:\n{}", node.log());
            thread::sleep(Duration::from_millis(5));
        }
        node
    }

    /// Its port, for who wants to stand between.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Where clients find it, as a URL.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// One of ten wallets, from 0.
    pub fn wallet(number: usize) -> Wallet {
        let (address, key) = WALLETS[number];
        let key = hex::decode(key).ok().and_then(|key| key.try_into().ok());
        Wallet {
            address: address.parse().expect("an address"),
            key: key.expect("a key"),
        }
    }

    /// Asks it by JSON-RPC: `ask("eth_blockNumber", json!([]))`.
    pub fn ask(&self, method: &str, params: Value) -> Value {
        self.try_ask(method, params)
            .unwrap_or_else(|refusal| panic!("{method}: {refusal:?}"))
    }

    /// The same, for questions that it may refuse.
    ///
    /// # Errors
    /// [`Refusal`]; with the code 0 when there was no answer.
    pub fn try_ask(&self, method: &str, params: Value) -> Result<Value, Refusal> {
        ask(self.port, method, params)
    }

    /// Makes so many blocks at once, a second apart.
    pub fn mine(&self, blocks: u64) {
        // Each block takes longer than the one before, so one call for thousands would time out.
        const IN_ONE_CALL: u64 = 50;
        for mined in (0..blocks).step_by(IN_ONE_CALL as usize) {
            let next = IN_ONE_CALL.min(blocks - mined);
            self.ask("anvil_mine", json!([number(next)]));
        }
    }

    /// Undoes the last blocks, and makes as many empty ones in their place. Their
    /// transactions are forgotten.
    pub fn reorg(&self, blocks: u64) {
        self.ask("anvil_reorg", json!([blocks, []]));
    }

    /// The height of a block: `latest`, `safe` or `finalized`.
    pub fn height(&self, tag: &str) -> u64 {
        let block = self.ask("eth_getBlockByNumber", json!([tag, false]));
        read_number(&block["number"]) as u64
    }

    /// What the next block wants for each gas at least, in wei.
    pub fn set_next_base_fee(&self, wei: u128) {
        self.ask("anvil_setNextBlockBaseFeePerGas", json!([number(wei)]));
    }

    /// How much somebody has, in wei.
    pub fn balance(&self, of: ChainAddress) -> u128 {
        read_number(&self.ask("eth_getBalance", json!([of.to_lower(), "latest"])))
    }

    /// Gives or takes money, in wei.
    pub fn set_balance(&self, of: ChainAddress, wei: u128) {
        self.ask("anvil_setBalance", json!([of.to_lower(), number(wei)]));
    }

    /// Puts other code at an address; none makes a contract disappear.
    pub fn set_code(&self, at: ChainAddress, code: &[u8]) {
        self.ask("anvil_setCode", json!([at.to_lower(), digits(code)]));
    }

    /// What a contract keeps in a slot.
    pub fn storage(&self, of: ChainAddress, slot: &Word) -> Word {
        let params = json!([of.to_lower(), digits(slot), "latest"]);
        let word = self.ask("eth_getStorageAt", params);
        let word = read_digits(&word).and_then(|word| word.try_into().ok());
        word.expect("32 bytes")
    }

    /// Changes what a contract keeps in a slot.
    pub fn set_storage(&self, of: ChainAddress, slot: &Word, word: &Word) {
        let params = json!([of.to_lower(), digits(slot), digits(word)]);
        self.ask("anvil_setStorageAt", params);
    }

    /// Sends a plain transaction from one of its wallets; gives its hash. Whether it
    /// succeeded stands in `eth_getTransactionReceipt`.
    ///
    /// # Errors
    /// [`Refusal`], for one when it would revert.
    pub fn send(
        &self,
        from: &Wallet,
        to: ChainAddress,
        wei: u128,
        data: &[u8],
    ) -> Result<String, Refusal> {
        let mut transaction = json!({
            "from": from.address.to_lower(),
            "to": to.to_lower(),
            "value": number(wei),
            "data": digits(data),
        });
        transaction["gas"] = self.try_ask("eth_estimateGas", json!([transaction]))?;
        let hash = self.try_ask("eth_sendTransaction", json!([transaction]))?;
        Ok(hash.as_str().expect("a hash").to_owned())
    }

    /// What it has written to its log so far.
    pub fn log(&self) -> String {
        fs::read_to_string(self.ground.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Anvil {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn launch(
    ground: &Ground,
    binary: &Path,
    genesis: &Path,
    port: u16,
    options: &AnvilOptions,
) -> std::io::Result<Child> {
    let log = File::create(ground.path().join("log"))?;
    // It writes its number down before it is anvil, so that it does not escape the watch.
    let mut command = ground.command(Path::new("sh"));
    command.args(["-c", r#"echo $$ >pid && exec "$@""#, "anvil"]);
    command.arg(binary).args(["--host", "127.0.0.1"]);
    command.arg("--init").arg(genesis.canonicalize()?);
    // The genesis has none, and a chain that begins in 1970 stays there.
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = now.unwrap_or_default().as_secs();
    let slots = options.slots_in_an_epoch;
    for (flag, value) in [
        ("--port", u64::from(port)),
        ("--timestamp", now),
        ("--chain-id", options.chain_id),
        ("--slots-in-an-epoch", u64::from(slots)),
        ("--gas-limit", 60_000_000),
    ] {
        command.arg(flag).arg(value.to_string());
    }
    // Ethereum's limit for one transaction, which anvil else does not have.
    command.arg("--enable-tx-gas-limit");
    match options.blocks {
        Blocks::Each => {}
        Blocks::OnDemand => drop(command.arg("--no-mining")),
        Blocks::Every(time) => {
            let seconds = time.as_secs_f64().to_string();
            command.args(["--block-time", &seconds]);
        }
    }
    command.args(&options.arguments);
    // It keeps old states there.
    command.env("HOME", ground.path());
    command.stdout(log.try_clone()?).stderr(log);
    command.spawn()
}

/// Asks the node on this port of 127.0.0.1.
pub(super) fn ask(port: u16, method: &str, params: Value) -> Result<Value, Refusal> {
    let body = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
    let silent = |message: String| Refusal {
        code: 0,
        message,
        data: None,
    };
    let answer = http::post(port, "/", "", &body.to_string());
    let (status, answer) = answer.map_err(|error| silent(error.to_string()))?;
    let odd = |_| silent(format!("it answers {status}: {answer}"));
    let answer: Value = serde_json::from_str(&answer).map_err(odd)?;
    match answer.get("error") {
        None => Ok(answer["result"].clone()),
        Some(error) => Err(Refusal {
            code: error["code"].as_i64().unwrap_or_default(),
            message: error["message"].as_str().unwrap_or_default().to_owned(),
            data: error["data"].as_str().map(str::to_owned),
        }),
    }
}

/// A number as JSON-RPC wants it.
pub(super) fn number(of: impl Into<u128>) -> String {
    format!("{:#x}", of.into())
}

pub(super) fn read_number(json: &Value) -> u128 {
    let digits = json.as_str().and_then(|text| text.strip_prefix("0x"));
    let number = digits.and_then(|digits| u128::from_str_radix(digits, 16).ok());
    number.unwrap_or_else(|| panic!("not a valid number: {json}"))
}

/// Bytes as JSON-RPC wants them.
pub(super) fn digits(bytes: &[u8]) -> String {
    format!("0x{}", hex::encode(bytes))
}

/// Bytes as JSON-RPC has them.
pub(super) fn read_digits(json: &Value) -> Option<Vec<u8>> {
    hex::decode(json.as_str()?.strip_prefix("0x")?).ok()
}

/// What anvil derives from the mnemonic `test test test … junk`.
const WALLETS: [(&str, &str); 10] = [
    (
        "0xf39Fd6e51aad88F6F4ce6aB8827279cffFb92266",
        "ac0974bec39a17e36ba4a6b4d238ff944bacb478cbed5efcae784d7bf4f2ff80",
    ),
    (
        "0x70997970C51812dc3A010C7d01b50e0d17dc79C8",
        "59c6995e998f97a5a0044966f0945389dc9e86dae88c7a8412f4603b6b78690d",
    ),
    (
        "0x3C44CdDdB6a900fa2b585dd299e03d12FA4293BC",
        "5de4111afa1a4b94908f83103eb1f1706367c2e68ca870fc3fb9a804cdab365a",
    ),
    (
        "0x90F79bf6EB2c4f870365E785982E1f101E93b906",
        "7c852118294e51e653712a81e05800f419141751be58f605c371e15141b007a6",
    ),
    (
        "0x15d34AAf54267DB7D7c367839AAf71A00a2C6A65",
        "47e179ec197488593b187f80a00eb0da91f1b9d0b13f8733639f19c30a34926a",
    ),
    (
        "0x9965507D1a55bcC2695C58ba16FB37d819B0A4dc",
        "8b3a350cf5c34c9194ca85829a2df0ec3153be0318b5e2d3348e872092edffba",
    ),
    (
        "0x976EA74026E726554dB657fA54763abd0C3a0aa9",
        "92db14e403b83dfe3df233f83dfa3a0d7096f21ca9b0d6d6b8d88b2b4ec1564e",
    ),
    (
        "0x14dC79964da2C08b23698B3D3cc7Ca32193d9955",
        "4bbbf85ce3377467afe5d46f804f221813b2bb87f24d81f60f1fcdbf7cbf4356",
    ),
    (
        "0x23618e81E3f5cdF7f54C3d65f7FBc0aBf5B21E8f",
        "dbda1821b80551c9d65939329250298aa3472ba22feea921c0cf5d620ea67b97",
    ),
    (
        "0xa0Ee7A142d267C1f36714E4a8F75612F20a79720",
        "2a871d0798f97d79848a013d4936a73bf4cc922c825d33c1cf7073dff6d409c6",
    ),
];
