//! Hands out money on the private chains of `tools/cosmos` and `tools/solana`, for tests and for
//! `quorate dev`. It shares no code with the product's clients, so tests can count payments with it.

use std::io::{Error, Result};
use std::time::{Duration, Instant};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bitcoin::base58;
use bitcoin::bech32::{self, Bech32, Hrp};
use prost::Message as _;
use quorate_protocol::multisig::FIRST_START;
use quorate_protocol::wire::{ChainKind, ChainTarget, CosmosCoin, CosmosNetwork, PayloadEncoding};
use serde_json::{Value, json};

use crate::http;

/// A client of the node at this port of 127.0.0.1. Its methods block.
#[derive(Clone, Copy, Debug)]
pub enum Devnet {
    /// A node of `tools/cosmos`.
    Cosmos(u16),
    /// A node of `tools/solana`.
    Solana(u16),
}

#[derive(prost::Message)]
struct AccountInfo {
    #[prost(uint64, tag = 3)]
    number: u64,
}

/// Repeats a question for up to a minute, until it has an answer.
fn until<T>(ask: impl Fn() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    loop {
        match ask() {
            Err(_) if began.elapsed() < Duration::from_secs(60) => {
                std::thread::sleep(Duration::from_millis(50))
            }
            answer => return answer,
        }
    }
}

impl Devnet {
    /// The node's port.
    pub fn port(self) -> u16 {
        let (Self::Cosmos(port) | Self::Solana(port)) = self;
        port
    }

    /// The node's URL.
    pub fn url(self) -> String {
        format!("http://127.0.0.1:{}", self.port())
    }

    /// The node's flags for blocks at this interval. Its data directory must follow them.
    pub fn flags(self, block_ms: u64) -> String {
        match self {
            Self::Cosmos(port) => format!("-port {port} -block {block_ms}ms -home"),
            Self::Solana(port) => format!("--port {port} --slot-ms {block_ms} --home"),
        }
    }

    /// A numbered address for which nobody has a key.
    pub fn payee(self, number: u32) -> String {
        let hash = *blake3::hash(&number.to_be_bytes()).as_bytes();
        match self {
            Self::Cosmos(_) => {
                bech32::encode::<Bech32>(Hrp::parse_unchecked("cosmos"), &hash[..20])
                    .unwrap_or_default()
            }
            Self::Solana(_) => base58::encode(&hash),
        }
    }

    /// Calls a method. After one of `tools/solana/controls.mjs`, it waits until the effect is final.
    pub fn ask(self, method: &str, params: Value) -> Result<Value> {
        let result = self.call(method, params)?;
        if method.starts_with("test_") {
            until(|| self.call("test_checkFinal", json!([])))?;
        }
        Ok(result)
    }

    fn call(self, method: &str, params: Value) -> Result<Value> {
        let request = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
        let mut response: Value =
            serde_json::from_str(&http::post(self.port(), "/", "", &request.to_string())?.1)?;
        match response["error"].take() {
            Value::Null => Ok(response["result"].take()),
            error => Err(Error::other(format!("{method} failed: {error}"))),
        }
    }

    fn query(self, path: &str, data: &[u8]) -> Result<Vec<u8>> {
        let answer = &self.ask(
            "abci_query",
            json!({"path": path, "data": hex::encode(data)}),
        )?["response"];
        match answer["code"] == 0 {
            true => STANDARD
                .decode(answer["value"].as_str().unwrap_or_default())
                .map_err(Error::other),
            false => Err(Error::other(format!("{path} failed: {}", answer["log"]))),
        }
    }

    /// Gives a Cosmos node one of the orders in `tools/cosmos/control.go`.
    pub fn order(self, order: Value) -> Result<()> {
        self.query("/control", order.to_string().as_bytes())
            .map(drop)
    }

    /// The final balance of a denomination on Cosmos.
    pub fn coins(self, address: &str, denom: &str) -> Result<u128> {
        // The question has two strings, like a coin.
        let question = CosmosCoin {
            denom: address.into(),
            amount: denom.into(),
        };
        let answer = self.query(
            "/cosmos.bank.v1beta1.Query/Balance",
            &question.encode_to_vec(),
        )?;
        let coin = CosmosCoin::decode_length_delimited(answer.get(1..).unwrap_or_default())?;
        coin.amount.parse().map_err(Error::other)
    }

    /// The number that Cosmos has given an account.
    pub fn account_number(self, address: &str) -> Result<u64> {
        let question = CosmosCoin {
            denom: address.into(),
            amount: String::new(),
        };
        let answer = self.query(
            "/cosmos.auth.v1beta1.Query/AccountInfo",
            &question.encode_to_vec(),
        )?;
        Ok(AccountInfo::decode_length_delimited(answer.get(1..).unwrap_or_default())?.number)
    }

    /// The final balance in uatom or in lamports.
    pub fn balance(self, address: &str) -> Result<u128> {
        match self {
            Self::Cosmos(_) => self.coins(address, "uatom"),
            Self::Solana(_) => Ok(serde_json::from_value(
                self.ask("getBalance", json!([address]))?["value"].take(),
            )?),
        }
    }

    /// Gives each address at least its amount, and waits until that is final.
    pub fn fund(self, all: &[(String, u128)]) -> Result<()> {
        for (address, least) in all {
            match (self, least.saturating_sub(until(|| self.balance(address))?)) {
                (_, 0) => {}
                (Self::Cosmos(_), lacks) => {
                    self.order(json!({"Fund": address, "Coins": format!("{lacks}uatom")}))?
                }
                (Self::Solana(_), lacks) => {
                    _ = self.ask("requestAirdrop", json!([address, lacks]))?
                }
            }
        }
        all.iter().try_for_each(|(address, least)| {
            until(|| {
                (self.balance(address)? >= *least)
                    .then_some(())
                    .ok_or_else(|| Error::other(format!("{address} was not funded")))
            })
        })
    }

    /// Waits until the node answers, and returns the chain's part of a genesis.
    pub fn target(self) -> Result<ChainTarget> {
        let common = ChainTarget {
            confirmations: 1,
            start: FIRST_START.into(),
            ..ChainTarget::default()
        };
        Ok(match self {
            Self::Cosmos(_) => {
                until(|| self.query("/cosmos.auth.v1beta1.Query/Params", &[]))?;
                ChainTarget {
                    kind: ChainKind::Cosmos.into(),
                    chain_id: "quorate-test-1".into(),
                    encoding: PayloadEncoding::CosmosPayment.into(),
                    cosmos: Some(CosmosNetwork {
                        prefix: "cosmos".into(),
                        denom: "uatom".into(),
                        symbol: "ATOM".into(),
                        decimals: 6,
                    }),
                    ..common
                }
            }
            Self::Solana(_) => ChainTarget {
                kind: ChainKind::Solana.into(),
                chain_id: serde_json::from_value(until(|| self.ask("getGenesisHash", json!([])))?)?,
                encoding: PayloadEncoding::SolanaPayment.into(),
                ..common
            },
        })
    }
}
