//! Declares and reads the settings that all chains on a network share.

use std::path::PathBuf;

use quorate_http::Endpoint;
use quorate_settings::{ConfigError, Key, Kind, Settings, de, lists};
use quorate_signer::KeySource;
use serde::{Deserialize, Deserializer};

const KEYS: &[Key] = &[
    Key::text("keys.chain_key_path"),
    Key::text("keys.chain_key_uri"),
    Key::text("keys.chain_password_path"),
    Key::new("keys.chain_signer_url", Kind::Url),
    Key::text("keys.signer_ca_path"),
    Key::text("keys.signer_cert_path"),
    Key::text("keys.signer_key_path"),
    Key::new("chain.endpoints", Kind::Urls).secret(),
    Key::text("chain.endpoints_path"),
    Key::text("chain.ca_path"),
    Key::text("chain.explorer_url"),
];

/// How a node reaches a chain, and where its chain key is.
#[derive(Clone, Debug, Default, Deserialize)]
pub struct Remote {
    /// The key that approves payments.
    #[serde(skip)]
    pub chain_key: Option<KeySource>,
    /// The endpoints, in order of preference. Messages show only their hosts.
    #[serde(default, deserialize_with = "listed_endpoints")]
    pub endpoints: Vec<Endpoint>,
    /// The CA certificates of endpoints and signers. The default is the system's.
    pub ca_path: Option<PathBuf>,
    /// The block explorer that responses link to, without a trailing slash.
    #[serde(default, deserialize_with = "explorer")]
    pub explorer_url: Option<String>,
}

impl Remote {
    /// The shared keys, followed by a chain's own.
    ///
    /// # Panics
    /// At compile time, unless `N` is the number of all these keys.
    pub const fn keys_with<const N: usize>(own: &[Key]) -> [Key; N] {
        let mut all = [Key::text(""); N];
        let (shared, rest) = all.split_at_mut(KEYS.len());
        shared.copy_from_slice(KEYS);
        rest.copy_from_slice(own);
        all
    }

    /// Reads the shared keys, none of which is required here.
    ///
    /// # Errors
    /// [`ConfigError`] if a value is not valid, or if the values do not fit together.
    pub fn read(settings: &Settings) -> Result<Self, ConfigError> {
        let places = [
            "keys.chain_key_path",
            "keys.chain_key_uri",
            "keys.chain_signer_url",
        ];
        let mut read = Self {
            chain_key: KeySource::account_from_settings(
                settings,
                places,
                "keys.chain_password_path",
            )?,
            ..settings.section(KEYS, "chain")?
        };
        if let Some(text) = settings.secret("chain.endpoints")? {
            let invalid = |why| settings.invalid("chain.endpoints_path", why);
            read.endpoints = endpoints(&lists::endpoints(&text)).map_err(invalid)?;
            if read.endpoints.is_empty() {
                let path = settings.text("chain.endpoints_path").unwrap_or_default();
                let why = format!("names {path}, which holds no URL: write one URL on each line");
                return Err(invalid(why));
            }
        }
        Ok(read)
    }

    /// Fails unless there are an endpoint and a chain key.
    pub fn check_complete(&self) -> Result<(), ConfigError> {
        match (&self.endpoints[..], &self.chain_key) {
            ([], _) => Err(ConfigError::missing("chain.endpoints")),
            (_, None) => Err(ConfigError::missing("keys.chain_key_path")),
            _ => Ok(()),
        }
    }
}

/// Errors never repeat a URL, because URLs contain API keys.
fn endpoints(urls: &[impl AsRef<str>]) -> Result<Vec<Endpoint>, String> {
    let read = (1..).zip(urls).map(|(number, url)| {
        let endpoint = url.as_ref().parse::<Endpoint>();
        endpoint.map_err(|why| format!("has an invalid URL as entry number {number}: {why}"))
    });
    read.collect()
}

fn listed_endpoints<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Endpoint>, D::Error> {
    endpoints(&Vec::<String>::deserialize(from)?).map_err(serde::de::Error::custom)
}

/// Accepts a URL if appending `/tx/HASH` to it gives a link that is safe to follow.
fn explorer<'de, D: Deserializer<'de>>(from: D) -> Result<Option<String>, D::Error> {
    let is_web = |uri: http::Uri| matches!(uri.scheme_str(), Some("http" | "https"));
    de::checked(from, |url| {
        (url.parse().is_ok_and(is_web) && !url.contains(['?', '#', '@']))
            .then(|| Some(url.trim_end_matches('/').to_owned()))
            .ok_or("must be the address of a block explorer, such as https://sepolia.etherscan.io")
    })
}
