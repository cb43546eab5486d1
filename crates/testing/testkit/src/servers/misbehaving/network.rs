//! Makes the proxy imitate another network, as described by a [`Profile`].

use quorate_ethereum_rules::contracts::COURIER;
use serde_json::{Value, json};

use super::{Misbehaviour, Profile, Shared, Transaction, View, block_of, read_height, refusal};
use crate::servers::anvil::{self, Refusal};

/// The `GasPriceOracle` of OP-stack networks.
const L1_ORACLE: &str = "0x420000000000000000000000000000000000000f";

/// What the `NUMBER` opcode gives in a block of the imitated Arbitrum.
fn l1_number(block: u64) -> u64 {
    block / 48 + 1
}

fn word(number: u128) -> Value {
    format!("0x{number:064x}").into()
}

/// The number in the last 8 bytes of hexadecimal data.
fn last_number(data: &Value) -> Option<u64> {
    let digits = data.as_str()?;
    u64::from_str_radix(digits.get(digits.len().checked_sub(16)?..)?, 16).ok()
}

/// Replaces the block number in the last 8 bytes of each word of hexadecimal data, unless it is 0.
fn with_l1_numbers(data: &str) -> String {
    let mut bytes = hex::decode(data.trim_start_matches("0x")).unwrap_or_default();
    for word in bytes.as_chunks_mut::<32>().0 {
        let digits = word.last_chunk_mut().expect("8 of 32 bytes");
        let number = u64::from_be_bytes(*digits);
        if number > 0 {
            *digits = l1_number(number).to_be_bytes();
        }
    }
    format!("0x{}", hex::encode(bytes))
}

impl Profile {
    /// The answer to a request that the real node would not answer in this way.
    pub(super) fn intercept(&self, method: &str, params: &Value) -> Option<Value> {
        match method {
            "eth_maxPriorityFeePerGas" if self.least_tip > 0 => {
                Some(anvil::number(self.least_tip).into())
            }
            "eth_call" if self.l1_fee > 0 && params[0]["to"] == L1_ORACLE => {
                let len = last_number(&params[0]["data"])?;
                Some(word(self.l1_fee * u128::from(len + 68)))
            }
            _ => None,
        }
    }

    /// Refuses a request for a state that is too old, in geth's words.
    pub(super) fn prune(
        &self,
        shared: &Shared,
        view: &View,
        method: &str,
        params: &mut Value,
    ) -> Result<(), Refusal> {
        let needs_state = !["eth_getBlockByNumber", "eth_feeHistory"].contains(&method);
        let Some((keeps, block)) = self
            .keeps_states
            .filter(|_| needs_state)
            .zip(block_of(method, params))
        else {
            return Ok(());
        };
        let height = match block["blockHash"].is_string() {
            true => read_height(
                &shared.ask("eth_getBlockByHash", json!([block["blockHash"], false]))?["number"],
            ),
            false => read_height(block),
        };
        match height.is_some_and(|height| height + keeps <= view.latest) {
            true => Err(refusal("missing trie node (path ) state is not available")),
            false => Ok(()),
        }
    }

    /// Refuses a transaction that the network's pool would not take, in its words.
    pub(super) fn admit(&self, shared: &Shared, sent: &Transaction) -> Result<(), Refusal> {
        let (size, most) = (sent.raw.len(), self.most_bytes);
        if size > most {
            return Err(refusal(&format!(
                "oversized data: transaction size {size}, limit {most}"
            )));
        }
        let cost = sent.max_fee * u128::from(sent.gas);
        if cost > 10_u128.pow(18) {
            return Err(refusal("tx fee exceeds the configured cap (1.00 ether)"));
        }
        if sent.tip < self.least_tip {
            let (tip, least) = (sent.tip, self.least_tip);
            return Err(refusal(&format!(
                "transaction gas price below minimum: gas tip cap {tip}, minimum needed {least}"
            )));
        }
        let balance = shared.ask("eth_getBalance", json!([sent.from.to_lower(), "latest"]))?;
        match self.l1_fee > 0 && anvil::read_number(&balance) < cost + self.l1_fee * size as u128 {
            true => Err(refusal("insufficient funds for gas * price + value")),
            false => Ok(()),
        }
    }
}

impl Misbehaviour {
    /// Changes the real node's result to the one that the imitated endpoint gives.
    pub(super) fn rewrite(&self, method: &str, params: &Value, result: &mut Value) {
        let profile = &self.profile;
        match method {
            "eth_getBlockByNumber" if result.is_object() => {
                let time = read_height(&result["timestamp"]).unwrap_or_default();
                result["timestamp"] =
                    anvil::number(time.saturating_sub(self.old_by.as_secs())).into();
                if let Some(number) = read_height(&result["number"]).filter(|_| profile.l1_field) {
                    result["l1BlockNumber"] = anvil::number(l1_number(number)).into();
                    result["gasLimit"] = "0x4000000000000".into();
                }
            }
            // A marker and the probe of `chain check` end in the number that the opcode gave.
            "eth_getStorageAt" | "eth_call" if profile.l1_numbers => {
                let is_marker = params[0] == *COURIER.address.to_lower();
                let is_probe = params[0]["data"]
                    .as_str()
                    .is_some_and(|code| code.starts_with("0x435f52"));
                let reads_markers = params[2][COURIER.address.to_lower()]["code"].is_string()
                    && params[0]["to"] == *COURIER.address.to_lower()
                    && params[0]["from"].is_null();
                if let Some(words) = result.as_str()
                    && (is_marker || is_probe || reads_markers)
                {
                    *result = with_l1_numbers(words).into();
                }
            }
            _ => {}
        }
    }
}
