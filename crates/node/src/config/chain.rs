//! `[chain]`, and the keys of `[keys]` that a chain needs. Which of them mean something, the
//! rules say: they name the chain.

use std::path::{Path, PathBuf};

use quorate_chain::ethereum::{Endpoint, Requests};
use quorate_protocol::Rules;
use quorate_protocol::evm::ChainAddress;

use super::reader::{Reader, text_of};
use super::source::Raw;
use super::{ConfigError, KeysSection, Place};

/// The most that a unit of gas may cost, in gwei, unless it is set.
const MAX_FEE_GWEI: u64 = 100;

/// Keys that mean something where the trustees own the paying account, and nowhere else.
const ETHEREUM: [(&str, &str); 14] = [
    ("keys", "chain_key_path"),
    ("keys", "chain_password_path"),
    ("keys", "chain_signer_url"),
    ("chain", "endpoints"),
    ("chain", "endpoints_path"),
    ("chain", "ca_path"),
    ("chain", "wallet_key_path"),
    ("chain", "wallet_password_path"),
    ("chain", "wallet_signer_url"),
    ("chain", "wallet"),
    ("chain", "max_fee_gwei"),
    ("chain", "max_requests_per_day"),
    ("chain", "idle_requests_per_day"),
    ("chain", "explorer_url"),
];

/// `[chain]`: where decided values go, and what pays for it.
#[derive(Clone, Debug)]
pub struct ChainSection {
    /// This node submits decided values; needs a key.
    pub submit: bool,
    /// The ledger's: the key of the paying account; without one this node only looks.
    pub key_path: Option<PathBuf>,
    /// Ethereum's endpoints, the first first. Shown by their hosts only.
    pub endpoints: Vec<Endpoint>,
    /// The CA certificates of endpoints and signers; the system's without it.
    pub ca_path: Option<PathBuf>,
    /// The key of the wallet that pays for gas; without one this node only looks.
    pub wallet_key_path: Option<PathBuf>,
    /// The password of that key's file.
    pub wallet_password_path: Option<PathBuf>,
    /// Signs for the wallet instead of a key file, and for which address.
    pub wallet_signer: Option<(Endpoint, ChainAddress)>,
    /// The most that a unit of gas may cost, in gwei.
    pub max_fee_gwei: u64,
    /// How many requests the endpoints may be sent.
    pub requests: Requests,
    /// The block explorer that answers link to, without a slash at its end.
    pub explorer_url: Option<String>,
    /// Where the first key stands that only Ethereum has, and the first that only the
    /// ledger has.
    of_ethereum: Option<(String, Place)>,
    of_ledger: Option<(String, Place)>,
}

impl ChainSection {
    /// Whether this section and `keys` fit the chain that the rules name.
    pub(super) fn check(&self, keys: &KeysSection, rules: &Rules) -> Result<(), ConfigError> {
        let pays = rules.safe().is_some();
        let (other, why) = match pays {
            true => (
                &self.of_ledger,
                "is the ledger's, and these rules pay on Ethereum: there keys.chain_key_path approves payments, and chain.wallet_key_path pays for gas",
            ),
            false => (
                &self.of_ethereum,
                "is for payments on Ethereum, and these rules pay on the embedded ledger: remove it",
            ),
        };
        if let Some((key, place)) = other {
            return Err(ConfigError::Value {
                place: place.clone(),
                key: key.clone(),
                reason: why.to_owned(),
            });
        }
        if !pays {
            return Ok(());
        }
        let approves = keys.chain_key_path.is_some() || keys.chain_signer_url.is_some();
        for (is_there, section, key) in [
            (!self.endpoints.is_empty(), "chain", "endpoints"),
            (approves, "keys", "chain_key_path"),
        ] {
            Reader::need(section, key, is_there.then_some(()))?;
        }
        Ok(())
    }
}

/// Whether `/tx/0x…` can be appended to a URL to give a link that is safe to follow.
fn is_site(url: &str) -> bool {
    let is_web = |uri: http::Uri| matches!(uri.scheme_str(), Some("http" | "https"));
    url.parse().is_ok_and(is_web) && !url.contains(['?', '#', '@'])
}

impl Reader {
    pub(super) fn chain(&self) -> Result<ChainSection, ConfigError> {
        let key_path: Option<PathBuf> = self.text("chain", "key_path")?;
        let wallet_key_path: Option<PathBuf> = self.text("chain", "wallet_key_path")?;
        let wallet_signer = self.text("chain", "wallet_signer_url")?;
        let wallet = self.text("chain", "wallet")?;
        let wallet_signer = match (wallet_signer, wallet) {
            (None, None) => None,
            (url, address) => Some((
                Self::need("chain", "wallet_signer_url", url)?,
                Self::need("chain", "wallet", address)?,
            )),
        };
        self.alone("chain", ["wallet_key_path", "wallet_signer_url"])?;
        let wallet_password_path = self.text("chain", "wallet_password_path")?;
        if wallet_password_path.is_some() {
            Self::need("chain", "wallet_key_path", wallet_key_path.as_ref())?;
        }
        let submit = self.take("chain", "submit", |raw| match raw {
            Raw::Flag(flag) => Ok(*flag),
            _ => Err("must be true or false".to_owned()),
        })?;
        let of_ethereum = ETHEREUM.iter().find_map(|key| self.written(key));
        let pays = wallet_key_path.is_some() || wallet_signer.is_some();
        let submit = submit.map(|(submit, _)| submit);
        if submit == Some(true) && !pays {
            match of_ethereum {
                Some(_) => Self::need("chain", "wallet_key_path", None)?,
                None => Self::need("chain", "key_path", key_path.as_ref().map(|_| ()))?,
            }
        }
        let max_fee = self.take("chain", "max_fee_gwei", |raw| match raw {
            Raw::Number(gwei @ 1..=1_000_000) => Ok(*gwei),
            _ => Err("must be 1 to 1000000".to_owned()),
        })?;
        let per_day = |key| {
            let read = self.take("chain", key, |raw| match raw {
                Raw::Number(requests @ 1_000..) => Ok(*requests),
                _ => Err("must be 1000 or more".to_owned()),
            });
            read.map(|read| read.map(|(requests, _)| requests))
        };
        let explorer_url = self.take("chain", "explorer_url", |raw| match raw {
            Raw::Text(url) if is_site(url) => Ok(url.trim_end_matches('/').to_owned()),
            _ => Err(
                "must be the address of a block explorer, such as https://sepolia.etherscan.io"
                    .to_owned(),
            ),
        })?;
        Ok(ChainSection {
            requests: Requests {
                max_per_day: per_day("max_requests_per_day")?,
                idle_per_day: per_day("idle_requests_per_day")?
                    .unwrap_or(Requests::default().idle_per_day),
            },
            explorer_url: explorer_url.map(|(url, _)| url),
            submit: submit.unwrap_or(key_path.is_some() || pays),
            of_ledger: self.written(&("chain", "key_path")),
            key_path,
            endpoints: self.endpoints()?,
            ca_path: self.text("chain", "ca_path")?,
            wallet_key_path,
            wallet_password_path,
            wallet_signer,
            max_fee_gwei: max_fee.map_or(MAX_FEE_GWEI, |(gwei, _)| gwei),
            of_ethereum,
        })
    }

    pub(super) fn keys(&self) -> Result<KeysSection, ConfigError> {
        self.alone("keys", ["chain_key_path", "chain_signer_url"])?;
        let chain_key_path = self.text("keys", "chain_key_path")?;
        let chain_password_path = self.text("keys", "chain_password_path")?;
        if chain_password_path.is_some() {
            Self::need("keys", "chain_key_path", chain_key_path.as_ref())?;
        }
        Ok(KeysSection {
            vote_key_path: self.text("keys", "vote_key_path")?,
            node_key_path: self.needed("keys", "node_key_path")?,
            chain_key_path,
            chain_password_path,
            chain_signer_url: self.text("keys", "chain_signer_url")?,
        })
    }

    /// Endpoints in a list, or one a line in a file. None of them is repeated in an error:
    /// they hold API keys.
    fn endpoints(&self) -> Result<Vec<Endpoint>, ConfigError> {
        self.alone("chain", ["endpoints", "endpoints_path"])?;
        let read = |number: usize, url: &str| {
            let endpoint = url.parse::<Endpoint>();
            endpoint.map_err(|why| format!("has no good URL as number {number}: {why}"))
        };
        let listed = self.take("chain", "endpoints", |raw| match raw {
            Raw::List(urls) => (1..).zip(urls).map(|(n, url)| read(n, url)).collect(),
            _ => Err("must be a list".to_owned()),
        })?;
        let in_file = self.take("chain", "endpoints_path", |raw| match raw {
            Raw::Text(path) => {
                let text = text_of(Path::new(path))?;
                let urls = super::lists::endpoints(&text);
                let urls: Vec<_> = (1..).zip(urls).map(|(n, url)| read(n, url)).collect();
                match urls.is_empty() {
                    true => Err(format!("names {path}, which holds no URL: one a line")),
                    false => urls.into_iter().collect(),
                }
            }
            _ => Err("must be a text".to_owned()),
        })?;
        let found = listed.or(in_file);
        Ok(found.map(|(endpoints, _)| endpoints).unwrap_or_default())
    }

    /// Two keys that say the same in two ways stand for each other.
    fn alone(&self, section: &'static str, keys: [&'static str; 2]) -> Result<(), ConfigError> {
        let [one, other] = keys.map(|key| self.written(&(section, key)));
        match one.zip(other) {
            None => Ok(()),
            Some(((one, _), (key, place))) => Err(ConfigError::Value {
                place,
                key,
                reason: format!("is set beside {one}: keep one of the two"),
            }),
        }
    }

    /// The name and place of a key that says something.
    fn written(&self, key: &(&'static str, &'static str)) -> Option<(String, Place)> {
        let (raw, place) = self.0.get(key)?;
        let empty = match raw {
            Raw::Text(text) => text.is_empty(),
            Raw::List(items) => items.is_empty(),
            _ => false,
        };
        (!empty).then(|| (format!("{}.{}", key.0, key.1), place.clone()))
    }
}
