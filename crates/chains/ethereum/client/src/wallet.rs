//! Manages the wallet that pays for gas. It signs and sends EIP-1559 transactions, and reads the
//! wallet's nonce, balance and receipts.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use alloy_rlp::{Encodable, encode_list};
use quorate_ethereum_rules::abi::{self, Arg};
use quorate_ethereum_rules::{ChainAddress, Word, keccak};
use quorate_signer::AccountKey;
use serde::Deserialize;
use serde_json::{Value, json};

use super::encoding::{Bytes, Data, Quantity, data, quantity};
use super::fees::{self, Bidding, Fees};
use super::network::least_tip;
use super::refusal;
use super::rpc::{Endpoints, RpcError};

/// What makes a transaction one of EIP-1559.
const KIND: u8 = 2;

/// The `GasPriceOracle` of OP-stack networks, which knows the L1 fee.
const L1_ORACLE: &str = "0x420000000000000000000000000000000000000f";

/// The most bytes that an unsigned transaction has beside its data.
const ENVELOPE_LEN: usize = 100;

/// A call of a contract.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call<'a> {
    pub(super) to: ChainAddress,
    pub(super) data: &'a [u8],
}

/// A transaction, signed and not sent yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Signed {
    pub(super) raw: Vec<u8>,
    pub(super) hash: Word,
}

/// The wallet and its market at one block.
#[derive(Clone, Copy, Debug)]
pub(super) struct Standing {
    /// How many transactions of the wallet are in blocks.
    pub(super) nonce: u64,
    /// What is in it, in wei.
    pub(super) balance: u128,
    /// The next block's base fee.
    pub(super) base_fee: u128,
    pub(super) market: Fees,
}

impl Standing {
    /// What to offer at this block.
    pub(super) fn bidding(&self, ceiling: u128) -> Bidding {
        Bidding {
            base_fee: self.base_fee,
            market: self.market,
            ceiling,
        }
    }

    /// What a unit of gas costs in the next block, in wei.
    pub(super) fn price(&self) -> u128 {
        self.base_fee.saturating_add(self.market.tip)
    }
}

/// What became of a transaction in a block.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Receipt {
    pub(super) transaction_hash: Bytes<32>,
    status: Quantity,
    logs: Vec<Log>,
}

#[derive(Clone, Debug, Deserialize)]
struct Log {
    address: Bytes<20>,
}

impl Receipt {
    pub(super) fn succeeded(&self) -> bool {
        self.status == Quantity(1)
    }

    /// Whether a contract did something in it.
    pub(super) fn moved(&self, contract: &ChainAddress) -> bool {
        self.logs.iter().any(|log| log.address.0 == contract.0)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct History {
    /// One more than blocks: the last is the next block's.
    base_fee_per_gas: Vec<Quantity<u128>>,
    #[serde(default)]
    reward: Option<Vec<Vec<Quantity<u128>>>>,
}

/// One key's account on the chain.
#[derive(Clone)]
pub(super) struct GasWallet {
    pub(super) endpoints: Arc<Endpoints>,
    pub(super) signer: AccountKey,
    pub(super) chain_id: u64,
    /// The network has shown that it charges no L1 fee.
    has_no_oracle: Arc<AtomicBool>,
}

impl GasWallet {
    pub(super) fn new(endpoints: Arc<Endpoints>, signer: AccountKey, chain_id: u64) -> Self {
        Self {
            endpoints,
            signer,
            chain_id,
            has_no_oracle: Arc::default(),
        }
    }

    pub(super) fn address(&self) -> ChainAddress {
        self.signer.address()
    }

    /// How it is at a block: its number, or `latest`.
    pub(super) async fn standing(&self, at: &Value) -> Result<Standing, RpcError> {
        let of = json!([self.address().to_lower(), at]);
        let blocks = json!([quantity(fees::BLOCKS), at, [50]]);
        let (Quantity(nonce), Quantity(balance), history) = tokio::try_join!(
            self.endpoints
                .ask::<Quantity>("eth_getTransactionCount", of.clone()),
            self.endpoints.ask::<Quantity<u128>>("eth_getBalance", of),
            self.endpoints.ask::<History>("eth_feeHistory", blocks),
        )?;
        // Not every endpoint has this method, and the history is enough for most networks.
        let suggested = self
            .endpoints
            .ask("eth_maxPriorityFeePerGas", json!([]))
            .await;
        let suggested = suggested.map_or(0, |Quantity(tip)| tip);
        let suggested = suggested.max(least_tip(self.chain_id));
        let tips = history.reward.unwrap_or_default();
        let tips: Vec<_> = tips.iter().flatten().map(|tip| tip.0).collect();
        let base_fee = history.base_fee_per_gas.last().map_or(0, |fee| fee.0);
        Ok(Standing {
            nonce,
            balance,
            base_fee,
            market: Fees::market(base_fee, &tips, suggested),
        })
    }

    /// The most that an OP-stack network charges beside gas for this much data, in wei. It is 0
    /// on every other network.
    pub(super) async fn l1_fee(&self, len: usize) -> Result<u128, RpcError> {
        if self.has_no_oracle.load(Ordering::Relaxed) {
            return Ok(0);
        }
        let len = Arg::Word(abi::number((len + ENVELOPE_LEN) as u64));
        let input = abi::call("getL1FeeUpperBound(uint256)", &[len]);
        let call = json!([{"to": L1_ORACLE, "data": data(&input)}, "latest"]);
        let returned = match self.endpoints.ask("eth_call", call).await {
            Ok(Data(returned)) => returned,
            Err(error) if error.is_verdict() => Vec::new(),
            Err(error) => return Err(error),
        };
        self.has_no_oracle
            .store(returned.is_empty(), Ordering::Relaxed);
        Ok(returned
            .last_chunk()
            .map_or(0, |fee| u128::from_be_bytes(*fee)))
    }

    /// The wallet's next nonce after the transactions in the endpoint's pool.
    pub(super) async fn pending_nonce(&self) -> Result<u64, RpcError> {
        let of = json!([self.address().to_lower(), "pending"]);
        let nonce = self.endpoints.ask("eth_getTransactionCount", of);
        let Quantity(nonce) = nonce.await?;
        Ok(nonce)
    }

    /// Whether most endpoints have forgotten a transaction, or never had it. Without an answer it
    /// counts as forgotten, because sending it again does no harm.
    pub(super) async fn is_lost(&self, hash: &Word) -> bool {
        let params = json!([data(hash)]);
        let all = self
            .endpoints
            .each(|server| server.ask::<Value>("eth_getTransactionByHash", &params))
            .await;
        let answers = Vec::from_iter(all.into_iter().flatten());
        let lacking = answers.iter().filter(|found| found.is_null()).count();
        answers.is_empty() || lacking > answers.len() / 2
    }

    /// Signs a call with so much gas.
    pub(super) async fn sign(
        &self,
        nonce: u64,
        fees: Fees,
        gas: u64,
        call: Call<'_>,
    ) -> Result<Signed, String> {
        let id = self.chain_id;
        let message = encode(id, nonce, fees, gas, call, None);
        let signature = self
            .signer
            .sign(&message)
            .await
            .map_err(|e| e.to_string())?;
        let raw = encode(id, nonce, fees, gas, call, Some(&signature));
        let hash = keccak(&[&raw]);
        Ok(Signed { raw, hash })
    }

    /// Hands signed bytes to every endpoint, because one may accept them and pass nothing on. It waits
    /// for no rate limit, because the fees would be out of date. Only the chain shows what comes of it.
    pub(super) async fn send(&self, raw: &[u8]) -> Result<(), RpcError> {
        let params = &json!([data(raw)]);
        self.endpoints
            .broadcast(
                refusal::as_answer,
                refusal::is_verdict,
                |server| async move {
                    server
                        .hasty()
                        .ask::<Value>("eth_sendRawTransaction", params)
                        .await
                        .map(drop)
                },
            )
            .await
    }

    /// What became of the latest of these that is in a block.
    pub(super) async fn receipt(&self, hashes: &[Word]) -> Result<Option<Receipt>, RpcError> {
        for hash in hashes.iter().rev() {
            let params = json!([data(hash)]);
            // An endpoint whose index lags would make the transaction look like a stranger's.
            let receipt = self.endpoints.fullest(
                |server| server.ask::<Option<Receipt>>("eth_getTransactionReceipt", &params),
                Option::is_some,
            );
            if let Some(receipt) = receipt.await?.map_err(RpcError::Unavailable)? {
                return Ok(Some(receipt));
            }
        }
        Ok(None)
    }

    /// The gas that a call needs at a block, if that is no more than `most`.
    pub(super) async fn estimate(
        &self,
        call: Call<'_>,
        most: u64,
        at: &Value,
    ) -> Result<u64, RpcError> {
        let call = json!({
            "from": self.address().to_lower(),
            "to": call.to.to_lower(),
            "gas": quantity(most),
            "data": data(call.data),
        });
        let params = json!([call, at]);
        let Quantity(gas) = self.endpoints.ask("eth_estimateGas", params).await?;
        Ok(gas)
    }
}

/// A transaction that moves no money itself: what is signed, or what is sent.
fn encode(
    chain_id: u64,
    nonce: u64,
    fees: Fees,
    gas: u64,
    call: Call<'_>,
    signature: Option<&[u8; 65]>,
) -> Vec<u8> {
    // The wallet only pays for gas, so it sends no ether.
    let amount = 0_u8;
    let accesses = Vec::<u64>::new();
    let mut fields: Vec<&dyn Encodable> = vec![
        &chain_id, &nonce, &fees.tip, &fees.max, &gas, &call.to.0, &amount, &call.data, &accesses,
    ];
    let (r, s, is_odd);
    if let Some(signature) = signature {
        r = short(&signature[..32]);
        s = short(&signature[32..64]);
        is_odd = signature[64] == 28;
        fields.extend([&is_odd as &dyn Encodable, &r, &s]);
    }
    let mut bytes = vec![KIND];
    encode_list::<&dyn Encodable, dyn Encodable>(&fields, &mut bytes);
    bytes
}

/// A number as RLP has it: without the zeros before it.
fn short(number: &[u8]) -> &[u8] {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    &number[zeros..]
}

#[cfg(test)]
mod tests;
