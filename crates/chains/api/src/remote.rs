//! Declares and reads the settings that all chains on a network share.

use std::path::PathBuf;
use std::time::Duration;

use quorate_http::Endpoint;
use quorate_protocol::Rules;
use quorate_protocol::attempt::Ceilings;
use quorate_protocol::chain_key::ChainKey;
use quorate_settings::{ConfigError, Key, Kind, Settings, de, lists};
use quorate_signer::{KeySource, ONLY_KECCAK};
use serde::{Deserialize, Deserializer};

use crate::api::ChainError;
use crate::rpc::{Dialect, HISTORY_PER_DAY, NODE_PATIENCE, Pool};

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
    Key::new("chain.max_requests_per_day", Kind::Number(1_000, u64::MAX)),
    Key::new("chain.history_requests_per_day", Kind::Number(1, u64::MAX)),
    Key::new("chain.standstill_ms", Kind::Number(1_000, 86_400_000)),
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
    /// The most requests that a node sends in any 24 hours.
    pub max_requests_per_day: Option<u64>,
    /// The most requests for statements, exports and searches to each endpoint in any 24 hours.
    history_requests_per_day: Option<u64>,
    /// How long the lower of two heights counts although it stands still.
    pub standstill_ms: Option<u64>,
    /// All settings, for the values that only the rules make readable.
    #[serde(skip)]
    settings: Settings,
}

/// The wallet that pays for a node's transactions.
#[derive(Clone, Debug, Default)]
pub struct GasWallet {
    /// Its key. Without it, the node sends no payments.
    pub source: Option<KeySource>,
    /// Its address, unless the key is in a file.
    pub address: Option<ChainKey>,
}

impl GasWallet {
    /// A node can submit payments if one of these keys is set.
    pub const PLACES: [&str; 3] = [
        "chain.wallet_key_path",
        "chain.wallet_key_uri",
        "chain.wallet_signer_url",
    ];

    /// Reads the wallet's keys, none of which is required.
    ///
    /// # Errors
    /// [`ConfigError`] if a value is not valid, or if the values do not fit together.
    pub fn read(settings: &Settings) -> Result<Self, ConfigError> {
        let source =
            KeySource::account_from_settings(settings, Self::PLACES, "chain.wallet_password_path")?;
        let address = settings.parse("chain.wallet")?;
        match (
            source.as_ref().is_some_and(|it| it.path().is_none()),
            address,
        ) {
            (true, None) => Err(ConfigError::missing("chain.wallet")),
            (false, Some(_)) => Err(ConfigError::missing("chain.wallet_signer_url")),
            _ => Ok(Self { source, address }),
        }
    }
}

impl Remote {
    /// The name that advised commands give to `--account`, if the trustee has several accounts.
    pub fn account_name(&self) -> Option<&str> {
        self.settings.text("accounts.name")
    }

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
            settings: settings.clone(),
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

    /// The value of `chain.history_requests_per_day`.
    pub fn history_per_day(&self) -> u64 {
        self.history_requests_per_day.unwrap_or(HISTORY_PER_DAY)
    }

    /// The endpoints of a network for a command.
    pub fn pool(&self, dialect: Dialect, network: &str) -> Result<Pool, ChainError> {
        Ok(Pool::new(dialect, &self.endpoints, self.ca_path.as_deref())?.of_network(network))
    }

    /// Gives a pool the budget and the patience of a node, unless it serves a command. `standstill`
    /// is the chain's default for `chain.standstill_ms`.
    pub fn for_node(&self, pool: Pool, is_command: bool, standstill: Duration) -> Pool {
        match is_command {
            true => pool,
            false => pool
                .with_budget(self.max_requests_per_day)
                .with_history_budget(self.history_per_day())
                .with_standstill(self.standstill_ms.map_or(standstill, Duration::from_millis))
                .with_patience(NODE_PATIENCE),
        }
    }

    /// Reads the ceilings on fees, in the native asset of these rules. The defaults are in
    /// thousandths of a whole unit.
    pub fn ceilings(&self, rules: &Rules, defaults: [u64; 2]) -> Result<Ceilings, ConfigError> {
        let mut units = rules
            .settlement()
            .payments()
            .map_or(Vec::new(), |it| it.assets());
        units.retain(|it| it.token.is_none());
        let read = |key: &'static str, thousandths: u64| {
            let native = units.first().ok_or_else(|| ConfigError::missing(key))?;
            let default = 10_u128.pow(native.decimals) * u128::from(thousandths) / 1_000;
            let amount = match self.settings.text(key) {
                None => Some(default),
                Some(text) => units.iter().find_map(|it| it.read(text)),
            };
            let why = format!(
                "must be a positive amount with its unit, as in {:?}",
                native.write(default)
            );
            let amount = amount.ok_or_else(|| self.settings.invalid(key, why))?;
            Ok::<_, ConfigError>(amount.try_into().unwrap_or(u64::MAX))
        };
        Ok(Ceilings {
            max_fee: read("chain.max_fee", defaults[0])?,
            max_daily_fees: read("chain.max_daily_fees", defaults[1])?,
        })
    }

    /// Like [`Self::check_complete`], for a chain with attempts. None of those uses Keccak-256.
    pub fn check_for_attempts(&self, rules: &Rules) -> Result<(), ConfigError> {
        let key = "keys.chain_signer_url";
        if self.settings.is_set(key) {
            let why = format!(
                "cannot be used {}. {ONLY_KECCAK}",
                rules.settlement().place()
            );
            return Err(self.settings.invalid(key, why));
        }
        self.ceilings(rules, [1_000; 2])?;
        self.check_complete()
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
