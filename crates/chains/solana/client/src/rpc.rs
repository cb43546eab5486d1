//! Asks the endpoints of a Solana network.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_chain::history::Kept;
use quorate_chain::rpc::{Class, Dialect, Meaning, Pool, RpcError, Server, mentions};
use quorate_chain::{ChainError, ChainTransaction, Remote, Trouble};
use quorate_protocol::chain_key::ChainKey;
use quorate_protocol::sends::Sent;
use quorate_signer::AccountKey;
use quorate_solana_rules::steps::FREEZE;
use quorate_solana_rules::{Message, Pubkey, Stored, TOKEN};
use serde_json::{Value, json};

/// An endpoint may be so many slots from the others, which is about 5 s on mainnet. That allows for
/// providers that answer at slightly different times, and leaves out one that has fallen behind.
///
/// Under Alpenglow a block is final within a slot, so no distance reveals an endpoint that calls its
/// latest block final. Only the use of the lowest slot guards against that.
const LAG: u64 = 24;

/// The lowest priority fee, in lamports for a million compute units. Agave's estimate is each block's
/// cheapest transaction, and so is usually 0, although such a price often does not land.
const LEAST_PRICE: u64 = 100_000;

/// The compute limit of the transactions that commands send.
pub(crate) const MOST_UNITS: u32 = 1_400_000;

/// Agave's code for a transaction whose simulation has failed.
pub(crate) const WOULD_FAIL: i64 = -32_002;

/// Agave's codes for a slot without a block. QuickNode also uses the first for its rate limit.
pub(crate) const SKIPPED: [i64; 2] = [-32_007, -32_009];

const DIALECT: Dialect = Dialect {
    identify: || ("getGenesisHash", json!([])),
    network_in: |result| Some(result.as_str()?.into()),
    classify: |code, message| match code {
        WOULD_FAIL => Some(Class::Refusal(Meaning::Verdict)),
        // The block is cleaned up, or the node keeps no history.
        -32_001 | -32_011 => Some(Class::Refusal(Meaning::Gone)),
        _ if SKIPPED.contains(&code) && mentions(message, &["skipped"]) => {
            Some(Class::Refusal(Meaning::Gone))
        }
        _ if mentions(message, &["limit", "rate exceeded"]) => None,
        // The node lags, or cannot reach its long-term storage.
        -32_004 | -32_005 | -32_014 | -32_016 | -32_019 | -32_020 => Some(Class::NotNow),
        _ => None,
    },
    null_is_gone: &[],
    refused_like_limits: &[],
    advice: &[],
    time: |_| Duration::from_secs(8),
    bytes: 32 << 20,
};

/// Why a simulation fails.
pub(crate) enum Failure {
    /// An attempt's payment marker is set already. Its second instruction mints to that marker, which
    /// is then frozen. The token program's code for a frozen account is 17.
    Marked,
    Other(String),
}

impl std::fmt::Display for Failure {
    fn fmt(&self, to: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        to.write_str(match self {
            Self::Marked => "the account of the second instruction is frozen",
            Self::Other(why) => why,
        })
    }
}

/// How certain a state must be.
#[derive(Clone, Copy)]
pub(crate) enum Commitment {
    /// A supermajority has voted for its block.
    Confirmed,
    /// It is final, and not older than this slot.
    Finalized(u64),
}

/// An account, as one answer shows it.
pub(crate) struct DatedAccount {
    pub(crate) stored: Stored,
    /// The slot of that answer's state, if the endpoint names it.
    pub(crate) slot: Option<u64>,
}

/// The rent that exempts an account without data. Rent is falling, so it is never assumed.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rent {
    pub(crate) empty_account: u64,
}

impl Rent {
    /// The rent is proportional to the data and 128 bytes of overhead.
    pub(crate) fn of(self, bytes: u64) -> u64 {
        self.empty_account.saturating_mul(128 + bytes).div_ceil(128)
    }
}

/// The current priority fee.
pub(crate) struct Quote {
    /// In lamports for a million compute units.
    pub(crate) price: u64,
    /// A warning if no endpoint has estimated it.
    pub(crate) doubt: Option<String>,
}

/// What has become of a transaction that is in a block.
pub(crate) enum Status {
    /// Its block may be on a fork, so its result does not count yet.
    NotFinal,
    Succeeded,
    Failed,
}

/// A successful transaction.
#[derive(Clone, Debug)]
pub(crate) struct Landed {
    pub(crate) signature: String,
    pub(crate) slot: u64,
}

pub(crate) struct Node {
    pub(crate) endpoints: Pool,
    /// The operator's own price.
    pub(crate) own_price: Option<u64>,
    /// The name that advised commands give to `--account`.
    pub(crate) account_name: Option<String>,
}

/// The address of a chain key or a wallet.
pub(crate) fn key_of(key: &AccountKey) -> Pubkey {
    match key.id() {
        ChainKey::Ed25519(bytes) => Pubkey(bytes),
        ChainKey::Secp256k1(_) => Pubkey::default(),
    }
}

fn stored(account: &Value) -> Option<Stored> {
    Some(match account {
        Value::Null => Stored::default(),
        _ => Stored {
            lamports: account["lamports"].as_u64()?,
            owner: account["owner"].as_str()?.parse().ok()?,
            is_program: account["executable"].as_bool()?,
            data: STANDARD.decode(account["data"][0].as_str()?).ok()?,
        },
    })
}

/// One page of successful transactions, and the signature before which the next page begins.
async fn signatures(
    server: Server<'_>,
    address: Pubkey,
    options: &Value,
) -> Result<(Vec<Landed>, Option<Value>), RpcError> {
    let read = |result: Value| {
        let all = result.as_array()?;
        let landed = |entry: &Value| {
            Some(Landed {
                signature: entry["signature"].as_str()?.into(),
                slot: entry["slot"].as_u64()?,
            })
        };
        Some((
            all.iter()
                .rev()
                .filter(|entry| entry["err"].is_null())
                .map(landed)
                .collect::<Option<_>>()?,
            all.get(999).map(|entry| entry["signature"].clone()),
        ))
    };
    server
        .call(
            "getSignaturesForAddress",
            json!([address.to_string(), options]),
            read,
        )
        .await
}

pub(crate) async fn transaction<T>(
    server: Server<'_>,
    signature: &str,
    read: impl Fn(Value) -> Option<T>,
) -> Result<T, RpcError> {
    let options = json!({ "encoding": "json", "commitment": "finalized", "maxSupportedTransactionVersion": 1 });
    server
        .call("getTransaction", json!([signature, options]), read)
        .await
}

/// Whether a transaction itself has called a program with this data and this first account.
pub(crate) async fn has_called(
    server: Server<'_>,
    signature: &str,
    (program, account): (Pubkey, Pubkey),
    data: &[u8],
) -> Result<bool, RpcError> {
    let wanted = &[
        program.to_string(),
        account.to_string(),
        bs58::encode(data).into_string(),
    ];
    let read = |result: Value| {
        let message = &result["transaction"]["message"];
        let key = |at: &Value| message["accountKeys"].get(at.as_u64()? as usize)?.as_str();
        let fits = |instruction: &Value| {
            [
                key(&instruction["programIdIndex"]),
                key(&instruction["accounts"][0]),
                instruction["data"].as_str(),
            ] == wanted.each_ref().map(|text| Some(&**text))
        };
        Some(message["instructions"].as_array()?.iter().any(fits))
    };
    transaction(server, signature, read).await
}

impl Node {
    /// Any network passes if the genesis hash is empty.
    pub(crate) fn new(remote: &Remote, genesis: &str) -> Result<Self, ChainError> {
        Ok(Self {
            endpoints: remote.pool(DIALECT, genesis)?,
            own_price: None,
            account_name: remote.account_name().map(str::to_owned),
        })
    }

    pub(crate) async fn connect(remote: &Remote, genesis: &str) -> Result<Self, ChainError> {
        let node = Self::new(remote, genesis)?;
        node.final_slot().await?;
        Ok(node)
    }

    /// The last final slot that all endpoints have reached, apart from those that lag.
    pub(crate) async fn final_slot(&self) -> Result<u64, RpcError> {
        let params = json!([{ "commitment": "finalized" }]);
        let read = |result: Value| Some((result.as_u64()?, ()));
        let all = self
            .endpoints
            .choose(LAG, |server| server.call("getSlot", params.clone(), read));
        Ok(all.await?.into_iter().min().unwrap_or_default().0)
    }

    /// Fails if two endpoints show different blocks in a final slot.
    pub(crate) async fn compare(&self, slot: u64) -> Result<(), Trouble> {
        let options =
            json!({ "commitment": "finalized", "transactionDetails": "none", "rewards": false });
        let read = |result: Value| result["blockhash"].as_str().map(str::to_owned);
        self.endpoints
            .compare(slot, |server| {
                server.call("getBlock", json!([slot, options]), read)
            })
            .await
    }

    pub(crate) async fn genesis(&self) -> Result<String, RpcError> {
        self.endpoints.first(Server::network).await
    }

    pub(crate) async fn ask<T>(
        &self,
        method: &'static str,
        params: Value,
        read: impl Fn(Value) -> Option<T> + Copy,
    ) -> Result<T, RpcError> {
        self.endpoints
            .first(|server| server.call(method, params.clone(), read))
            .await
    }

    /// The accounts at these addresses, in the same order.
    pub(crate) async fn accounts(
        &self,
        addresses: &[Pubkey],
        commitment: Commitment,
    ) -> Result<Vec<Stored>, RpcError> {
        let all = self.dated_accounts(addresses, commitment).await?;
        Ok(all.into_iter().map(|account| account.stored).collect())
    }

    /// The same with their slots. Those can differ, because a long list takes several requests.
    pub(crate) async fn dated_accounts(
        &self,
        addresses: &[Pubkey],
        commitment: Commitment,
    ) -> Result<Vec<DatedAccount>, RpcError> {
        // A payee can be a program of many megabytes.
        let mut options = json!({ "encoding": "base64", "commitment": "confirmed", "dataSlice": { "offset": 0, "length": 4_096 } });
        if let Commitment::Finalized(slot) = commitment {
            options["commitment"] = "finalized".into();
            options["minContextSlot"] = slot.into();
        }
        let options = &options;
        let asked = self.endpoints.first(|server| {
            server.in_parts(addresses, move |some| {
                let read = |result: Value| {
                    let values = result["value"]
                        .as_array()
                        .filter(|values| values.len() == some.len())?;
                    let slot = result["context"]["slot"].as_u64();
                    let dated = |value| {
                        Some(DatedAccount {
                            stored: stored(value)?,
                            slot,
                        })
                    };
                    values.iter().map(dated).collect()
                };
                let names = Vec::from_iter(some.iter().map(Pubkey::to_string));
                server.call("getMultipleAccounts", json!([names, options]), read)
            })
        });
        asked.await
    }

    /// Like [`Self::accounts`], for a fixed number.
    pub(crate) async fn these<const N: usize>(
        &self,
        addresses: [Pubkey; N],
        commitment: Commitment,
    ) -> Result<[Stored; N], RpcError> {
        let mut all = self.accounts(&addresses, commitment).await?.into_iter();
        Ok(addresses.map(|_| all.next().unwrap_or_default()))
    }

    pub(crate) async fn rent(&self) -> Result<Rent, RpcError> {
        self.ask("getMinimumBalanceForRentExemption", json!([0]), |result| {
            result.as_u64().map(|empty_account| Rent { empty_account })
        })
        .await
    }

    pub(crate) async fn blockhash(&self) -> Result<Pubkey, RpcError> {
        let read = |result: Value| result["value"]["blockhash"].as_str()?.parse().ok();
        let params = json!([{ "commitment": "confirmed" }]);
        // The blockhash of an endpoint that lags may have expired already.
        if let Some(server) = self.endpoints.ahead_of_the_other()
            && let Ok(blockhash) = server
                .hasty()
                .call("getLatestBlockhash", params.clone(), read)
                .await
        {
            return Ok(blockhash);
        }
        self.ask("getLatestBlockhash", params, read).await
    }

    /// A price that was enough in three of four recent blocks, for a transaction that writes these
    /// accounts. If the endpoints refuse that question, it is the lowest price, with a warning.
    pub(crate) async fn price(&self, written: &[Pubkey]) -> Result<Quote, RpcError> {
        if let Some(price) = self.own_price {
            return Ok(Quote { price, doubt: None });
        }
        let read = |result: Value| {
            let mut all = result
                .as_array()?
                .iter()
                .map(|entry| entry["prioritizationFee"].as_u64())
                .collect::<Option<Vec<_>>>()?;
            all.sort_unstable();
            Some(
                all.get(all.len() * 3 / 4)
                    .copied()
                    .unwrap_or(0)
                    .max(LEAST_PRICE),
            )
        };
        let params = json!([Vec::from_iter(written.iter().map(Pubkey::to_string))]);
        match self.ask("getRecentPrioritizationFees", params, read).await {
            Err(why) if why.meaning().is_some() => {
                let why = format!(
                    "no endpoint estimates fees ({why}), so transactions start at the lowest priority \
                     fee and may never land. Set chain.priority_fee, or add another endpoint"
                );
                Ok(Quote {
                    price: LEAST_PRICE,
                    doubt: Some(why),
                })
            }
            price => Ok(Quote {
                price: price?,
                doubt: None,
            }),
        }
    }

    /// Simulates a message without signatures. The inner error says why it fails.
    pub(crate) async fn simulate(
        &self,
        message: &Message,
    ) -> Result<Result<(), Failure>, RpcError> {
        let options = json!({ "encoding": "base64", "commitment": "confirmed", "sigVerify": false, "replaceRecentBlockhash": true });
        let params = &json!([STANDARD.encode(message.signed(|_| None)), options]);
        let ask = |server| {
            Server::call(
                server,
                "simulateTransaction",
                params.clone(),
                move |result| {
                    let logs = result["value"]["logs"]
                        .as_array()
                        .into_iter()
                        .flatten()
                        .filter_map(Value::as_str);
                    let said = logs
                        .filter_map(|line| line.strip_prefix("Program log: Error: "))
                        .next_back();
                    Some(match result["value"].get("err")? {
                        Value::Null => Ok(()),
                        // The endpoint has chosen that blockhash itself.
                        error if error == "BlockhashNotFound" => return None,
                        error if error["InstructionError"] == json!([1, { "Custom": 17 }]) => {
                            Err(Failure::Marked)
                        }
                        error => Err(Failure::Other(
                            server.quoted(&said.map_or(error.to_string(), str::to_owned)),
                        )),
                    })
                },
            )
        };
        self.endpoints.first(ask).await
    }

    /// Sends a transaction to every endpoint. Each simulates it first, so that a failure costs nothing.
    pub(crate) async fn send(&self, transaction: &[u8]) -> Result<(), RpcError> {
        self.send_expecting(transaction, &["already been processed"])
            .await
    }

    /// Like [`Self::send`], where a refusal with any of these phrases counts as a success.
    pub(crate) async fn send_expecting(
        &self,
        transaction: &[u8],
        harmless: &[&str],
    ) -> Result<(), RpcError> {
        let options =
            json!({ "encoding": "base64", "preflightCommitment": "confirmed", "maxRetries": 0 });
        let params = &json!([STANDARD.encode(transaction), options]);
        // No refusal says anything about the fee, because there is no mempool.
        let failed = |why: &RpcError| Sent::Failed(why.to_string());
        let sent = self
            .endpoints
            .broadcast(failed, RpcError::is_verdict, |server| async move {
                match server.ask::<Value>("sendTransaction", params).await {
                    Err(why) if why.mentions(harmless) => Ok(()),
                    answer => answer.map(drop),
                }
            });
        sent.await
    }

    /// The transaction that has frozen a marker. Strangers' transactions can name the marker too.
    pub(crate) async fn freezer(&self, marker: Pubkey) -> Result<Kept<ChainTransaction>, RpcError> {
        let found = self.endpoints.shown(|server| async move {
            let (all, _) =
                signatures(server, marker, &json!({ "commitment": "finalized" })).await?;
            for landed in all.iter().take(10) {
                if has_called(server, &landed.signature, (TOKEN, marker), &[FREEZE]).await?
                    && let Ok(chain_tx_hash) = bs58::decode(&landed.signature).into_vec()
                {
                    return Ok(ChainTransaction {
                        tx_hash: marker.0,
                        chain_tx_hash,
                        block_number: landed.slot,
                    });
                }
            }
            Err(server.refusal(
                Meaning::Gone,
                "it lists no transaction that has set the payment marker",
            ))
        });
        found.await
    }

    /// The oldest thousand or more of an address's last `pages` thousand transactions, as far as they are
    /// final and successful. The flag says whether the list begins with the first one.
    pub(crate) async fn oldest(
        &self,
        address: Pubkey,
        pages: usize,
    ) -> Result<(Vec<Landed>, bool), RpcError> {
        let mut all = Vec::new();
        let mut options = json!({ "commitment": "finalized" });
        for _ in 0..pages {
            let (older, before) = self
                .endpoints
                .fullest(
                    |server| signatures(server, address, &options),
                    |(page, next)| (next.is_some(), page.len()),
                )
                .await?
                .map_err(RpcError::Unavailable)?;
            all.truncate(1_000);
            all.splice(..0, older);
            match before {
                Some(before) => options["before"] = before,
                None => return Ok((all, true)),
            }
        }
        Ok((all, false))
    }

    pub(crate) async fn block_time_ms(&self, slot: u64) -> Result<Kept<u64>, RpcError> {
        let found = self.endpoints.shown(|server| async move {
            let seconds: Option<u64> = server.ask("getBlockTime", &json!([slot])).await?;
            seconds.ok_or_else(|| {
                server.refusal(Meaning::NotUnderstood, &format!("slot {slot} has no time"))
            })
        });
        Ok(found.await?.map(|seconds| seconds.saturating_mul(1_000)))
    }
}

/// A transaction's id, which is its first signature.
pub(crate) fn signature_of(transaction: &[u8]) -> String {
    let first = Message::split(transaction).and_then(|(_, signatures)| signatures.get(..64));
    bs58::encode(first.unwrap_or_default()).into_string()
}
