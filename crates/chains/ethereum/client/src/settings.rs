//! Declares and reads the settings for payments on Ethereum.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_chain::recovery::Recovery;
use quorate_chain::rpc::LONG_STANDSTILL;
use quorate_chain::{
    ChainClient, ChainError, ChainProvider, Creation, Finding, Founding, GasWallet, KeySources,
    Location, NetworkProvider, Payer, Profile, Remote, Setup, SigningChain, Starts,
};
use quorate_ethereum_rules::network::{network_name, unsupported};
use quorate_ethereum_rules::{CALL_GAS, ChainAddress, Safe};
use quorate_protocol::Rules;
use quorate_protocol::wire::{ChainKind, ChainTarget, PayloadEncoding};
use quorate_settings::{ConfigError, Key, Kind, Settings};
use serde::Deserialize;

use crate::network::{excess_of_call_gas, fee_preset};
use crate::recovery::SafeRecovery;
use crate::{Endpoints, Ethereum, Options, Requests, check_chain, check_network, follower};

/// Ethereum's entry in the registry.
pub const CLIENT: ChainClient = ChainClient {
    keys: EthereumSettings::KEYS,
    payer: Payer::Node(&GasWallet::PLACES),
    purpose: "is for payments on Ethereum",
    advice: Some(
        "On Ethereum, keys.chain_key_path approves payments and chain.wallet_key_path pays for gas",
    ),
    read: |settings| Ok(Arc::new(EthereumSettings::read(settings)?)),
    profile: Some(Profile {
        draft: || ChainTarget {
            kind: ChainKind::Ethereum.into(),
            encoding: PayloadEncoding::EvmCall.into(),
            ..ChainTarget::default()
        },
        network_flag: "--chain-id",
        networks: "1 for Ethereum mainnet, or 11155111 for Sepolia",
        flags: &["--call-gas", "--contract", "--safe"],
        needs_endpoint: false,
        signs_digests: false,
        gas_money: Some("ether for a few days of gas"),
        creation: Creation::Safe,
        test_units: 0,
        fee_preset,
        withdrawn_preset: |_| None,
        notice: |_, _| None,
    }),
};

const PER_DAY: Kind = Kind::Number(1_000, u64::MAX);

/// The settings of a node whose cluster pays on Ethereum.
#[derive(Clone, Debug, Deserialize)]
pub struct EthereumSettings {
    /// The chain key and the endpoints.
    #[serde(skip)]
    pub remote: Remote,
    /// The wallet that pays for gas.
    #[serde(skip)]
    pub wallet: GasWallet,
    /// The most that a unit of gas may cost, in gwei.
    pub max_fee_gwei: u64,
    max_requests_per_day: Option<u64>,
    idle_requests_per_day: u64,
}

impl EthereumSettings {
    /// The keys that Ethereum owns.
    const KEYS: &[Key] = &Remote::keys_with::<21>(&[
        Key::text("chain.wallet_key_path"),
        Key::text("chain.wallet_key_uri"),
        Key::text("chain.wallet_password_path"),
        Key::new("chain.wallet_signer_url", Kind::Url),
        Key::text("chain.wallet"),
        Key::new("chain.max_fee_gwei", Kind::Number(1, 1_000_000)).or("100"),
        Key::new("chain.idle_requests_per_day", PER_DAY).or("8640"),
    ]);

    /// Reads Ethereum's keys. None is required here, because the rules may name another chain.
    ///
    /// # Errors
    /// [`ConfigError`] if a value is not valid, or if the values do not fit together.
    pub fn read(settings: &Settings) -> Result<Self, ConfigError> {
        Ok(Self {
            remote: Remote::read(settings)?,
            wallet: GasWallet::read(settings)?,
            ..settings.section(Self::KEYS, "chain")?
        })
    }

    /// How many requests the endpoints may be sent.
    pub fn requests(&self) -> Requests {
        Requests {
            max_per_day: self.max_requests_per_day,
            idle_per_day: self.idle_requests_per_day,
            history_per_day: self.remote.history_per_day(),
            standstill: self
                .remote
                .standstill_ms
                .map_or(LONG_STANDSTILL, Duration::from_millis),
        }
    }

    /// The options with which a node or a command uses the chain.
    pub fn options(&self, setup: Setup<'_>) -> Options {
        Options {
            rules: setup.rules.clone(),
            node_id: setup.node_id.clone(),
            account_name: self.remote.account_name().map(str::to_owned),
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
    fn open(&self, setup: Setup<'_>) -> Result<Arc<dyn SigningChain>, ChainError> {
        let runtime = tokio::runtime::Handle::try_current();
        let runtime = runtime.map_err(|error| ChainError::Unavailable(error.to_string()))?;
        let chain = runtime.block_on(Ethereum::open(self.options(setup)))?;
        Ok(Arc::new(chain))
    }

    fn check_start(&self, _: bool) -> Result<(), ChainError> {
        Endpoints::new(
            self.remote.endpoints.clone(),
            self.remote.ca_path.as_deref(),
        )
        .map(drop)
    }

    fn keys(&self) -> KeySources<'_> {
        KeySources {
            approver: self.remote.chain_key.as_ref(),
            wallet: self.wallet.source.as_ref(),
            wallet_address: self.wallet.address,
            own_file: None,
        }
    }

    async fn target(&self, founding: &mut Founding<'_>) -> Result<Vec<Finding>, ChainError> {
        let refuse = |why| Ok(vec![Finding::new("network", Err(why))]);
        let (id, call_gas) = (&founding.target.chain_id, founding.target.call_gas);
        let invalid = |_| ChainError::Settings(format!("the chain id {id:?} is not a number"));
        let chain_id = id.parse().map_err(invalid)?;
        if let Some(why) = unsupported(chain_id) {
            return refuse(format!(
                "{} is not supported: {why}",
                network_name(chain_id)
            ));
        }
        let excess = excess_of_call_gas(chain_id, call_gas);
        let excess = excess.map(|why| Finding::warning("call_gas", why));
        // The rules refuse an invalid amount of gas with their own message.
        let endpoint = self.remote.endpoints.first();
        let Some(endpoint) = endpoint.filter(|_| CALL_GAS.contains(&call_gas)) else {
            return Ok(Vec::from_iter(excess));
        };
        let safe = Safe {
            chain_id,
            account: ChainAddress::ZERO,
            call_gas,
            template: None,
            adopted_at: None,
        };
        let (ca, warn) = (self.remote.ca_path.as_deref(), |it| {
            Finding::warning("network", it)
        });
        match check_network(endpoint.clone(), ca, &safe, founding.threshold).await {
            Err(ChainError::Settings(why)) => refuse(why),
            warnings => Ok(warnings?.into_iter().map(warn).chain(excess).collect()),
        }
    }

    fn location(&self) -> Location<'_> {
        Location::Network(self)
    }
}

#[async_trait]
impl NetworkProvider for EthereumSettings {
    fn remote(&self) -> &Remote {
        &self.remote
    }

    fn check_complete(&self, _: &Rules) -> Result<(), ConfigError> {
        self.remote.check_complete()
    }

    async fn check(&self, setup: Setup<'_>) -> Result<Vec<Finding>, ChainError> {
        check_chain(&self.options(setup)).await
    }

    fn recovery(&self) -> Box<dyn Recovery + '_> {
        Box::new(SafeRecovery {
            endpoints: &self.remote.endpoints,
            ca_path: self.remote.ca_path.as_deref(),
            max_fee_gwei: self.max_fee_gwei,
        })
    }

    fn forget_final_block(&self, data_dir: &Path) -> std::io::Result<()> {
        follower::forget_final_block(data_dir)
    }

    fn starts(&self) -> Option<&dyn Starts> {
        None
    }
}
