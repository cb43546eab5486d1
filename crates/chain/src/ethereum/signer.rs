//! Signs for an Ethereum address, either with a key file or through a remote Web3Signer.

use std::path::Path;

use async_trait::async_trait;
use http::Uri;
use quorate_crypto::EthereumKey;
use quorate_crypto::verify::signer_of;
use quorate_protocol::evm::{ChainAddress, keccak};
use serde_json::json;
use tokio::sync::OnceCell;

use super::encoding::{Bytes, data};
use super::endpoint::Endpoint;
use super::http::{Answer, Http};
use crate::api::ChainError;

/// Signs in the name of one address on the chain.
#[async_trait]
pub trait Signer: Send + Sync {
    /// In whose name.
    fn address(&self) -> ChainAddress;

    /// Signs the Keccak-256 of `message`: r, s and v, with v 27 or 28 and the low s.
    ///
    /// # Errors
    /// Why it did not, and what to do.
    async fn sign(&self, message: &[u8]) -> Result<[u8; 65], String>;
}

#[async_trait]
impl Signer for EthereumKey {
    fn address(&self) -> ChainAddress {
        Self::address(self)
    }

    async fn sign(&self, message: &[u8]) -> Result<[u8; 65], String> {
        Ok(Self::sign(self, message))
    }
}

/// A Web3Signer, on a machine that holds the key.
pub struct Web3Signer {
    http: Http,
    at: Endpoint,
    address: ChainAddress,
    /// Where it signs for this address. It knows keys by themselves, not by addresses.
    signs_at: OnceCell<Uri>,
}

impl Web3Signer {
    /// The one at this URL, for this address. Its certificate is from the CAs in a file, or
    /// from the system's. Nothing is asked yet.
    ///
    /// # Errors
    /// [`ChainError::Settings`].
    pub fn new(
        at: Endpoint,
        address: ChainAddress,
        ca_path: Option<&Path>,
    ) -> Result<Self, ChainError> {
        Ok(Self {
            http: Http::new(ca_path)?,
            at,
            address,
            signs_at: OnceCell::new(),
        })
    }

    /// Whether it holds the key of this address.
    ///
    /// # Errors
    /// Why it does not say so: it may be away for a while.
    pub async fn has_key(&self) -> Result<bool, String> {
        Ok(self.signs_at().await?.is_some())
    }

    async fn signs_at(&self) -> Result<Option<&Uri>, String> {
        if let Some(url) = self.signs_at.get() {
            return Ok(Some(url));
        }
        let answer = self.http.get(&self.at, &self.url("publicKeys")?).await;
        let keys: Vec<Bytes<64>> = serde_json::from_slice(&self.read(answer)?)
            .map_err(|_| self.failed("its list of keys cannot be parsed: check its URL"))?;
        let is_ours = |Bytes(key): &&Bytes<64>| keccak(&[key])[12..] == self.address.0;
        let Some(Bytes(key)) = keys.iter().find(is_ours) else {
            return Ok(None);
        };
        let url = self.url(&format!("sign/0x{}", hex::encode(key)))?;
        Ok(Some(self.signs_at.get_or_init(|| async { url }).await))
    }

    fn url(&self, what: &str) -> Result<Uri, String> {
        let base = self.at.uri().to_string();
        let url = format!("{}/api/v1/eth1/{what}", base.trim_end_matches('/'));
        url.parse()
            .map_err(|_| self.failed("its URL is not a valid base URL: put nothing after the path"))
    }

    fn read(&self, answer: Result<Answer, String>) -> Result<bytes::Bytes, String> {
        let answer = answer.map_err(|why| self.failed(&why))?;
        match answer.status.is_success() {
            true => Ok(answer.body),
            false => Err(self.failed(&format!("it answered {}", answer.status))),
        }
    }

    fn failed(&self, why: &str) -> String {
        format!("the signer at {}: {why}", self.at)
    }
}

#[async_trait]
impl Signer for Web3Signer {
    fn address(&self) -> ChainAddress {
        self.address
    }

    async fn sign(&self, message: &[u8]) -> Result<[u8; 65], String> {
        let address = self.address;
        let Some(url) = self.signs_at().await? else {
            return Err(self.failed(&format!("it has no key for {address}")));
        };
        let question = json!({ "data": data(message) });
        let answer = self.read(self.http.post(&self.at, url, question.to_string()).await)?;
        // It is text, and with some versions JSON.
        let text = String::from_utf8_lossy(&answer);
        let digits = text.trim().trim_matches('"').trim_start_matches("0x");
        let mut signature = [0; 65];
        hex::decode_to_slice(digits, &mut signature)
            .map_err(|_| self.failed("its answer is not a valid signature"))?;
        match signer_of(message, &signature) {
            Some(signer) if signer == address => Ok(signature),
            Some(other) => Err(self.failed(&format!("it signs for {other}, not for {address}"))),
            None => Err(self.failed(&format!("its signature is not valid for {address}"))),
        }
    }
}

#[cfg(test)]
mod tests;
