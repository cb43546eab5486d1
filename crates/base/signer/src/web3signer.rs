//! Signs for an Ethereum address through a Web3Signer in its `eth1` mode.

use std::path::PathBuf;
use std::time::Duration;

use async_trait::async_trait;
use http::{StatusCode, Uri};
use quorate_http::{Answer, ClientCertificate, Endpoint, Http};
use quorate_protocol::chain_key::{ChainAddress, keccak};
use serde_json::json;
use tokio::sync::OnceCell;

use crate::SignError::{self, Unavailable, WrongKey};
use crate::{Identity, Signer};

/// How to reach a Web3Signer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Web3SignerAt {
    /// Its URL.
    pub endpoint: Endpoint,
    /// The CA of its TLS certificate. The default is the system's.
    pub ca_path: Option<PathBuf>,
    /// The TLS certificate to present. Web3Signer has no other way to authenticate a client.
    pub client: Option<ClientCertificate>,
}

pub(crate) struct Web3Signer {
    http: Http,
    at: Endpoint,
    address: ChainAddress,
    /// The URL that signs for this address. Web3Signer names keys by their public keys.
    signs_at: OnceCell<Uri>,
}

fn bytes_of(text: &str) -> Vec<u8> {
    hex::decode(text.trim_start_matches("0x")).unwrap_or_default()
}

fn body_of(answer: Result<Answer, String>) -> Result<bytes::Bytes, SignError> {
    let answer = answer.map_err(Unavailable)?;
    match answer.status {
        status if status.is_success() => Ok(answer.body),
        StatusCode::FORBIDDEN => Err(Unavailable(
            "it answered 403 Forbidden: add the host in its URL to its --http-host-allowlist"
                .into(),
        )),
        status => Err(Unavailable(format!("it answered {status}"))),
    }
}

impl Web3Signer {
    pub(crate) fn new(at: &Web3SignerAt, address: Option<ChainAddress>) -> Result<Self, String> {
        if at.client.is_some() && at.endpoint.uri().scheme_str() != Some("https") {
            return Err(format!(
                "the URL of the signer at {} must begin with https://, because a client \
                 certificate is set",
                at.endpoint
            ));
        }
        let setting = "keys.signer_ca_path or --signer-ca";
        Ok(Self {
            http: Http::presenting(
                at.ca_path.as_deref(),
                at.client.as_ref(),
                setting,
                Duration::from_secs(4),
            )?,
            at: at.endpoint.clone(),
            address: address.ok_or("give the address of the key that Web3Signer should use")?,
            signs_at: OnceCell::new(),
        })
    }

    async fn find_key(&self) -> Result<Uri, SignError> {
        let answer = self.http.get(&self.at, &self.url("publicKeys")?).await;
        let keys: Vec<String> = serde_json::from_slice(&body_of(answer)?)
            .map_err(|_| Unavailable("its list of keys cannot be parsed: check its URL".into()))?;
        let mut keys = keys.iter().map(|key| bytes_of(key));
        match keys.find(|key| keccak(&[key])[12..] == self.address.0) {
            Some(key) => self.url(&format!("sign/0x{}", hex::encode(key))),
            None => Err(WrongKey(format!(
                "it has no key for {}: load that key into the signer",
                self.address
            ))),
        }
    }

    fn url(&self, what: &str) -> Result<Uri, SignError> {
        let base = self.at.uri().to_string();
        let url = format!("{}/api/v1/eth1/{what}", base.trim_end_matches('/'));
        url.parse().map_err(|_| {
            Unavailable("its URL is not a valid base URL: put nothing after the path".into())
        })
    }
}

#[async_trait]
impl Signer for Web3Signer {
    fn place(&self) -> String {
        format!("the signer at {}", self.at)
    }

    async fn identity(&self) -> Result<Identity, SignError> {
        self.find_key().await?;
        Ok(Identity::Address(self.address))
    }

    fn hashes_by_itself(&self) -> bool {
        true
    }

    async fn sign(&self, message: &[u8]) -> Result<Vec<u8>, SignError> {
        let url = self.signs_at.get_or_try_init(|| self.find_key()).await?;
        let question = json!({ "data": format!("0x{}", hex::encode(message)) });
        let answer = body_of(self.http.post(&self.at, url, question.to_string()).await)?;
        // Some versions answer with plain text, and others with a JSON string.
        let mut signature = bytes_of(String::from_utf8_lossy(&answer).trim().trim_matches('"'));
        signature.truncate(64);
        Ok(signature)
    }
}
