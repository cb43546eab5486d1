//! Mines blocks and hands out coins on a private Bitcoin chain, for tests and for `quorate dev`.
//!
//! Blocks are built here, so they hold exactly the chosen transactions. Their rewards go to a script
//! that anybody can spend, so the faucet needs neither a wallet nor any state.

use std::io::{Error, Result};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::UNIX_EPOCH;

use bitcoin::absolute::LockTime;
use bitcoin::block::{self, Header};
use bitcoin::consensus::encode::{Decodable, deserialize_hex, serialize_hex};
use bitcoin::hashes::Hash as _;
use bitcoin::opcodes::OP_TRUE;
use bitcoin::script::Builder;
use bitcoin::transaction::Version;
use bitcoin::{
    Address, Amount, Block, Network, OutPoint, ScriptBuf, Transaction, TxIn, TxOut, Witness,
};
use serde_json::{Value, json};

use crate::http;

/// The flags of btcd, except for its port and its directories. The relay policy is the main network's.
pub const BTCD_FLAGS: &str = "--regtest --nolisten --nodnsseed --notls --rejectnonstd \
    --rpcuser=dev --rpcpass=dev --rpcmaxclients=200 --debuglevel=warn";

/// The height at which the faucet can spend its first reward.
pub const MATURE: u64 = 101;

/// The user `dev` with the password `dev`.
pub(crate) const AUTHORIZATION: &str = "Basic ZGV2OmRldg==";

/// The address that anybody can spend from.
pub fn faucet() -> Address {
    Address::p2wsh(&ScriptBuf::from(vec![OP_TRUE.to_u8()]), Network::Regtest)
}

/// Spends a coin of the [`faucet`].
pub fn spend(previous_output: OutPoint, output: Vec<TxOut>) -> Transaction {
    let witness = Witness::from_slice(&[[OP_TRUE.to_u8()]]);
    let input = vec![TxIn {
        previous_output,
        witness,
        ..TxIn::default()
    }];
    Transaction {
        version: Version::TWO,
        lock_time: LockTime::ZERO,
        input,
        output,
    }
}

/// An output that pays an address. It fails if the address is not valid.
pub fn output(address: &str, satoshis: u64) -> Result<TxOut> {
    let address: Address<_> = address.parse().map_err(Error::other)?;
    Ok(TxOut {
        value: Amount::from_sat(satoshis),
        script_pubkey: address.assume_checked().script_pubkey(),
    })
}

/// A client of the node at this port of 127.0.0.1. Its methods block, and fail if the node is
/// unreachable or refuses.
#[derive(Clone, Copy, Debug)]
pub struct Regtest(pub u16);

impl Regtest {
    /// The inverse of [`Self::url`].
    pub fn at(url: &str) -> Result<Self> {
        let port = url.rsplit(':').next().unwrap_or_default();
        port.parse().map(Self).map_err(Error::other)
    }

    /// The node's URL, with its credentials.
    pub fn url(self) -> String {
        format!("http://dev:dev@127.0.0.1:{}", self.0)
    }

    /// Returns the whole response, with its `result` and its `error`.
    pub(crate) fn exchange(self, method: &str, params: &Value) -> Result<Value> {
        let request = json!({"jsonrpc": "1.0", "id": 1, "method": method, "params": params});
        let header = format!("Authorization: {AUTHORIZATION}\r\n");
        let (_, body) = http::post(self.0, "/", &header, &request.to_string())?;
        serde_json::from_str(&body).map_err(|_| Error::other(format!("{method} failed: {body}")))
    }

    /// Calls a method.
    pub fn ask(self, method: &str, params: Value) -> Result<Value> {
        let mut response = self.exchange(method, &params)?;
        match response["error"].take() {
            Value::Null => Ok(response["result"].take()),
            error => Err(Error::other(format!("{method} failed: {error}"))),
        }
    }

    fn decoded<T: Decodable>(self, method: &str, params: Value) -> Result<T> {
        deserialize_hex(self.ask(method, params)?.as_str().unwrap_or_default())
            .map_err(Error::other)
    }

    /// The height of the latest block.
    pub fn height(self) -> Result<u64> {
        Ok(serde_json::from_value(
            self.ask("getblockcount", json!([]))?,
        )?)
    }

    /// A block of the best chain.
    pub fn block(self, height: u64) -> Result<Block> {
        self.decoded(
            "getblock",
            json!([self.ask("getblockhash", json!([height]))?, 0]),
        )
    }

    fn header(self, height: u64) -> Result<Header> {
        self.decoded(
            "getblockheader",
            json!([self.ask("getblockhash", json!([height]))?, false]),
        )
    }

    /// The transactions in the mempool whose inputs are in blocks.
    pub fn mempool(self) -> Result<Vec<Transaction>> {
        let ids: Vec<String> = serde_json::from_value(self.ask("getrawmempool", json!([]))?)?;
        let is_mined = |it: &TxIn| !ids.contains(&it.previous_output.txid.to_string());
        // A transaction can be replaced between the two calls.
        let all = ids
            .iter()
            .filter_map(|id| self.decoded("getrawtransaction", json!([id])).ok());
        Ok(all
            .filter(|it: &Transaction| it.input.iter().all(is_mined))
            .collect())
    }

    /// Hands a block to the node.
    pub fn submit(self, block: &Block) -> Result<()> {
        match self
            .ask("submitblock", json!([serialize_hex(block)]))?
            .as_str()
        {
            // Bitcoin Core says "inconclusive" of a block on a shorter branch.
            None | Some("inconclusive") => Ok(()),
            Some(why) => Err(Error::other(format!("a block was refused: {why}"))),
        }
    }

    /// Mines empty blocks on the block at this height, which need not be the latest.
    pub fn extend(self, height: u64, blocks: u64) -> Result<()> {
        let mut parent = self.header(height)?;
        (1..=blocks).try_for_each(|step| {
            let block = build(parent, height + step, &[]);
            parent = block.header;
            self.submit(&block)
        })
    }

    /// Mines one block with exactly these transactions, and returns its height.
    pub fn mine(self, transactions: &[Transaction]) -> Result<u64> {
        loop {
            let height = self.height()? + 1;
            let block = build(self.header(height - 1)?, height, transactions);
            self.submit(&block)?;
            // Another miner may have been faster.
            if self.header(height)? == block.header {
                return Ok(height);
            }
        }
    }

    /// Pays these amounts from the oldest unspent reward, which is 50 BTC at first. Returns the
    /// height of the new block, and the coins.
    pub fn fund(self, address: &str, amounts: &[u64]) -> Result<(u64, Vec<OutPoint>)> {
        let outputs = amounts
            .iter()
            .map(|it| output(address, *it))
            .collect::<Result<_>>()?;
        for height in 1..=self.height()? {
            let reward = self.block(height)?.txdata[0].compute_txid();
            if !self
                .ask("gettxout", json!([reward.to_string(), 0, false]))?
                .is_null()
            {
                let tx = spend(OutPoint::new(reward, 0), outputs);
                let txid = tx.compute_txid();
                let coins = (0..)
                    .take(amounts.len())
                    .map(|vout| OutPoint::new(txid, vout));
                return Ok((self.mine(&[tx])?, coins.collect()));
            }
        }
        Err(Error::other("the faucet has no coins"))
    }
}

fn build(parent: Header, height: u64, transactions: &[Transaction]) -> Block {
    // Two empty blocks on one parent must differ.
    static BUILT: AtomicU32 = AtomicU32::new(0);
    let tag = Builder::new()
        .push_int(height as i64)
        .push_slice(std::process::id().to_be_bytes())
        .push_slice(BUILT.fetch_add(1, Ordering::Relaxed).to_be_bytes());
    let value = Amount::from_sat(5_000_000_000 >> (height / 150).min(63));
    let mut coinbase = spend(
        OutPoint::null(),
        vec![TxOut {
            value,
            script_pubkey: faucet().script_pubkey(),
        }],
    );
    coinbase.input[0].script_sig = tag.into_script();
    coinbase.input[0].witness = Witness::from_slice(&[[0; 32]]);
    let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs() as u32;
    let mut block = Block {
        header: Header {
            version: block::Version::NO_SOFT_FORK_SIGNALLING,
            prev_blockhash: parent.block_hash(),
            time: now.max(parent.time + 1),
            nonce: 0,
            ..parent
        },
        txdata: [&[coinbase], transactions].concat(),
    };
    // The coinbase commits to the witnesses, as BIP 141 describes.
    let witnesses = block.witness_root().expect("the block has a coinbase");
    let commitment = Block::compute_witness_commitment(&witnesses, &[0; 32]);
    let script = [
        &[0x6a, 0x24, 0xaa, 0x21, 0xa9, 0xed][..],
        commitment.as_byte_array(),
    ]
    .concat();
    block.txdata[0].output.push(TxOut {
        value: Amount::ZERO,
        script_pubkey: script.into(),
    });
    block.header.merkle_root = block
        .compute_merkle_root()
        .expect("the block has a coinbase");
    while !parent.target().is_met_by(block.block_hash()) {
        block.header.nonce += 1;
    }
    block
}
