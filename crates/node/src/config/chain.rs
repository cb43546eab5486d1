//! Reads the `[chain]` section.
//!
//! The rules document names the chain, so it decides which of these keys apply. A key that
//! belongs to the other kind of chain is an error.

use std::path::{Path, PathBuf};

use quorate_chain::ethereum::{Endpoint, Requests};
use quorate_protocol::evm::ChainAddress;
use quorate_protocol::{Rules, Settlement};
use quorate_signer::KeySource;

use super::reader::{Reader, text_of};
use super::source::Raw;
use super::{ConfigError, KeysSection, SettingLocation};

/// The default of `chain.max_fee_gwei`.
const MAX_FEE_GWEI: u64 = 100;

/// The keys that apply only to payments on Ethereum.
const ETHEREUM: [(&str, &str); 19] = [
    ("keys", "chain_key_path"),
    ("keys", "chain_password_path"),
    ("keys", "chain_signer_url"),
    ("keys", "chain_key_uri"),
    ("keys", "signer_ca_path"),
    ("keys", "signer_cert_path"),
    ("keys", "signer_key_path"),
    ("chain", "endpoints"),
    ("chain", "endpoints_path"),
    ("chain", "ca_path"),
    ("chain", "wallet_key_path"),
    ("chain", "wallet_password_path"),
    ("chain", "wallet_signer_url"),
    ("chain", "wallet_key_uri"),
    ("chain", "wallet"),
    ("chain", "max_fee_gwei"),
    ("chain", "max_requests_per_day"),
    ("chain", "idle_requests_per_day"),
    ("chain", "explorer_url"),
];

/// `[chain]`: where decided values are submitted, and which key pays for that.
#[derive(Clone, Debug)]
pub struct ChainSection {
    /// Whether this node submits decided values. Submitting needs a key.
    pub submit: bool,
    /// See [`ChainSection::audits_first`]. The default depends on the chain.
    audit_first: Option<bool>,
    /// The key of the paying account on the embedded ledger. Without it, this node only
    /// observes.
    pub key_path: Option<PathBuf>,
    /// The Ethereum endpoints, in order of preference. Messages show only their hosts.
    pub endpoints: Vec<Endpoint>,
    /// The CA certificates of endpoints and signers. The default is the system's.
    pub ca_path: Option<PathBuf>,
    /// The key of the wallet that pays for gas. Without a wallet, this node delivers no
    /// payments.
    pub wallet: Option<KeySource>,
    /// The address of a wallet that is not in a file.
    pub wallet_address: Option<ChainAddress>,
    /// The most that a unit of gas may cost, in gwei.
    pub max_fee_gwei: u64,
    /// How many requests the endpoints may be sent.
    pub requests: Requests,
    /// The block explorer that responses link to, without a trailing slash.
    pub explorer_url: Option<String>,
    /// The first Ethereum-only key and the first ledger-only key that are set, for error
    /// messages.
    of_ethereum: Option<(String, SettingLocation)>,
    of_ledger: Option<(String, SettingLocation)>,
}

impl ChainSection {
    /// Whether a payment waits until the audit store has its row.
    pub(crate) fn audits_first(&self, rules: &Rules) -> bool {
        self.audit_first.unwrap_or(match rules.settlement() {
            Settlement::Ledger => true,
            Settlement::Ethereum(_) | Settlement::Certificate => false,
        })
    }

    /// Whether this section and `keys` fit the chain that the rules name.
    pub(super) fn check(&self, keys: &KeysSection, rules: &Rules) -> Result<(), ConfigError> {
        let settlement = rules.settlement();
        let (of_ledger, of_ethereum) = match settlement {
            Settlement::Ledger => (None, self.of_ethereum.as_ref()),
            Settlement::Ethereum(_) => (self.of_ledger.as_ref(), None),
            Settlement::Certificate => (self.of_ledger.as_ref(), self.of_ethereum.as_ref()),
        };
        let of_ledger = of_ledger.map(|key| (key, "applies only to the embedded ledger"));
        let of_ethereum = of_ethereum.map(|key| (key, "is for payments on Ethereum"));
        let advice = match settlement.has_owners() {
            true => {
                ". On Ethereum, keys.chain_key_path approves payments and chain.wallet_key_path pays for gas"
            }
            false => "",
        };
        if let Some(((key, place), why)) = of_ledger.or(of_ethereum) {
            return Err(ConfigError::Value {
                place: place.clone(),
                key: key.clone(),
                reason: format!(
                    "{why}, but the rules pay {}: remove it{advice}",
                    settlement.place()
                ),
            });
        }
        if !settlement.has_owners() {
            return Ok(());
        }
        let approves = keys.chain.is_some();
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
        let names = [
            "wallet_key_path",
            "wallet_key_uri",
            "wallet_password_path",
            "wallet_signer_url",
        ];
        let (wallet, wallet_address) = (
            self.ethereum_key("chain", names)?,
            self.text("chain", "wallet")?,
        );
        match (
            wallet.as_ref().is_some_and(|it| it.path().is_none()),
            wallet_address,
        ) {
            (true, None) => Self::need("chain", "wallet", None)?,
            (false, Some(_)) => Self::need("chain", "wallet_signer_url", None)?,
            _ => {}
        }
        let flag = |key| {
            let read = self.take("chain", key, |raw| match raw {
                Raw::Flag(flag) => Ok(*flag),
                _ => Err("must be true or false".to_owned()),
            });
            read.map(|read| read.map(|(flag, _)| flag))
        };
        let submit = flag("submit")?;
        let of_ethereum = ETHEREUM.iter().find_map(|key| self.written(key));
        let pays = wallet.is_some();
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
            audit_first: flag("audit_first")?,
            of_ledger: self.written(&("chain", "key_path")),
            key_path,
            endpoints: self.endpoints()?,
            ca_path: self.text("chain", "ca_path")?,
            wallet,
            wallet_address,
            max_fee_gwei: max_fee.map_or(MAX_FEE_GWEI, |(gwei, _)| gwei),
            of_ethereum,
        })
    }

    /// Reads the endpoints from a list, or from a file with one URL per line. Errors never
    /// repeat a URL, because URLs contain API keys.
    fn endpoints(&self) -> Result<Vec<Endpoint>, ConfigError> {
        self.alone("chain", ["endpoints", "endpoints_path"])?;
        let read = |number: usize, url: &str| {
            let endpoint = url.parse::<Endpoint>();
            endpoint.map_err(|why| format!("has an invalid URL as entry number {number}: {why}"))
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
                    true => Err(format!(
                        "names {path}, which holds no URL: write one URL on each line"
                    )),
                    false => urls.into_iter().collect(),
                }
            }
            _ => Err("must be a string".to_owned()),
        })?;
        let found = listed.or(in_file);
        Ok(found.map(|(endpoints, _)| endpoints).unwrap_or_default())
    }

    /// Fails if both of two alternative keys are set.
    pub(super) fn alone(
        &self,
        section: &'static str,
        keys: [&'static str; 2],
    ) -> Result<(), ConfigError> {
        let [one, other] = keys.map(|key| self.written(&(section, key)));
        match one.zip(other) {
            None => Ok(()),
            Some(((one, _), (key, place))) => Err(ConfigError::Value {
                place,
                key,
                reason: format!("cannot be set together with {one}: keep one of the two"),
            }),
        }
    }

    /// Returns the full name and the location of a key, if it is set and not empty.
    fn written(&self, key: &(&'static str, &'static str)) -> Option<(String, SettingLocation)> {
        let (raw, place) = self.0.get(key)?;
        let empty = match raw {
            Raw::Text(text) => text.is_empty(),
            Raw::List(items) => items.is_empty(),
            _ => false,
        };
        (!empty).then(|| (format!("{}.{}", key.0, key.1), place.clone()))
    }
}
