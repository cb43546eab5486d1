//! Declares and reads the settings for payments on Ethereum.

use std::path::Path;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_chain::recovery::Recovery;
use quorate_chain::{
    Chain, ChainClient, ChainError, ChainProvider, Finding, KeySources, Remote, Setup,
};
use quorate_ethereum_rules::ChainAddress;
use quorate_settings::{ConfigError, Key, Kind, Settings, de};
use quorate_signer::KeySource;
use serde::Deserialize;

use crate::recovery::SafeRecovery;
use crate::{Endpoints, Ethereum, Options, Requests, check_chain, follower};

/// Ethereum's entry in the registry.
pub const CLIENT: ChainClient = ChainClient {
    keys: EthereumSettings::KEYS,
    payer_keys: &EthereumSettings::PAYER_KEYS,
    purpose: "is for payments on Ethereum",
    advice: Some(
        "On Ethereum, keys.chain_key_path approves payments and chain.wallet_key_path pays for gas",
    ),
    read: |settings| Ok(Arc::new(EthereumSettings::read(settings)?)),
};

const PER_DAY: Kind = Kind::Number(1_000, u64::MAX);

/// The settings of a node whose cluster pays on Ethereum.
#[derive(Clone, Debug, Deserialize)]
pub struct EthereumSettings {
    /// The chain key and the endpoints.
    #[serde(skip)]
    pub remote: Remote,
    /// The key of the wallet that pays for gas. Without it, this node delivers no payments.
    #[serde(skip)]
    pub wallet: Option<KeySource>,
    /// The address of a wallet that is not in a file.
    #[serde(default, rename = "wallet", deserialize_with = "de::optional")]
    pub wallet_address: Option<ChainAddress>,
    /// The most that a unit of gas may cost, in gwei.
    pub max_fee_gwei: u64,
    max_requests_per_day: Option<u64>,
    idle_requests_per_day: u64,
}

impl EthereumSettings {
    /// The keys that Ethereum owns.
    const KEYS: &[Key] = &Remote::keys_with::<19>(&[
        Key::text("chain.wallet_key_path"),
        Key::text("chain.wallet_key_uri"),
        Key::text("chain.wallet_password_path"),
        Key::new("chain.wallet_signer_url", Kind::Url),
        Key::text("chain.wallet"),
        Key::new("chain.max_fee_gwei", Kind::Number(1, 1_000_000)).or("100"),
        Key::new("chain.max_requests_per_day", PER_DAY),
        Key::new("chain.idle_requests_per_day", PER_DAY).or("8640"),
    ]);
    /// A node can submit payments if one of these keys is set.
    const PAYER_KEYS: [&str; 3] = [
        "chain.wallet_key_path",
        "chain.wallet_key_uri",
        "chain.wallet_signer_url",
    ];

    /// Reads Ethereum's keys. None is required here, because the rules may name another chain.
    ///
    /// # Errors
    /// [`ConfigError`] if a value is not valid, or if the values do not fit together.
    pub fn read(settings: &Settings) -> Result<Self, ConfigError> {
        let read = Self {
            remote: Remote::read(settings)?,
            wallet: KeySource::account_from_settings(
                settings,
                Self::PAYER_KEYS,
                "chain.wallet_password_path",
            )?,
            ..settings.section(Self::KEYS, "chain")?
        };
        let is_remote = read.wallet.as_ref().is_some_and(|it| it.path().is_none());
        match (is_remote, read.wallet_address) {
            (true, None) => Err(ConfigError::missing("chain.wallet")),
            (false, Some(_)) => Err(ConfigError::missing("chain.wallet_signer_url")),
            _ => Ok(read),
        }
    }

    /// How many requests the endpoints may be sent.
    pub fn requests(&self) -> Requests {
        Requests {
            max_per_day: self.max_requests_per_day,
            idle_per_day: self.idle_requests_per_day,
        }
    }

    /// The options with which a node or a command uses the chain.
    pub fn options(&self, setup: Setup<'_>) -> Options {
        Options {
            rules: setup.rules.clone(),
            node_id: setup.node_id.clone(),
            endpoints: self.remote.endpoints.clone(),
            ca_path: self.remote.ca_path.clone(),
            data_dir: setup.data_dir.map(Path::to_owned),
            approver: setup.approver,
            wallet: setup.wallet,
            max_fee_gwei: self.max_fee_gwei,
            requests: self.requests(),
        }
    }
}

#[async_trait]
impl ChainProvider for EthereumSettings {
    fn open(&self, setup: Setup<'_>) -> Result<Arc<dyn Chain>, ChainError> {
        let runtime = tokio::runtime::Handle::try_current();
        let runtime = runtime.map_err(|error| ChainError::Unavailable(error.to_string()))?;
        let chain = runtime.block_on(Ethereum::open(self.options(setup)))?;
        Ok(Arc::new(chain))
    }

    fn rehearse(&self, _: bool) -> Result<(), ChainError> {
        Endpoints::new(
            self.remote.endpoints.clone(),
            self.remote.ca_path.as_deref(),
        )
        .map(drop)
    }

    fn keys(&self) -> KeySources<'_> {
        KeySources {
            approver: self.remote.chain_key.as_ref(),
            wallet: self.wallet.as_ref(),
            wallet_address: self.wallet_address,
            own_file: None,
        }
    }

    fn check_complete(&self) -> Result<(), ConfigError> {
        self.remote.check_complete()
    }

    async fn check(&self, setup: Setup<'_>) -> Result<Vec<Finding>, ChainError> {
        check_chain(&self.options(setup)).await
    }

    fn recovery(&self) -> Option<Box<dyn Recovery + '_>> {
        Some(Box::new(SafeRecovery {
            endpoints: &self.remote.endpoints,
            ca_path: self.remote.ca_path.as_deref(),
            max_fee_gwei: self.max_fee_gwei,
        }))
    }

    fn explorer_url(&self) -> Option<String> {
        self.remote.explorer_url.clone()
    }

    fn forget_final_block(&self, data_dir: &Path) -> std::io::Result<()> {
        follower::forget_final_block(data_dir)
    }
}
