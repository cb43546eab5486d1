//! Connects Bitcoin's settings to the node and the commands.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_bitcoin_rules::network_of;
use quorate_chain::recovery::Recovery;
use quorate_chain::{
    ChainClient, ChainError, ChainProvider, Creation, Finding, Founding, KeySources, Location,
    NetworkProvider, Payer, Profile, Remote, Setup, SigningChain, Starts, check_keys,
};
use quorate_http::Http;
use quorate_protocol::Rules;
use quorate_protocol::payment::Address;
use quorate_protocol::wire::{ChainKind, ChainTarget, PayloadEncoding};
use quorate_settings::ConfigError;

use crate::chain::Bitcoin;
use crate::recovery::CoinRecovery;
use crate::settings::{BitcoinSettings, KEYS};
use crate::{Rpc, check, store};

const NETWORKS: &str = "bitcoin (which is mainnet), testnet4, signet or regtest";

/// A reorganisation could put the first deposit this far below today's latest block.
const MARGIN: u64 = 6;

/// Bitcoin's entry in the registry.
pub const CLIENT: ChainClient = ChainClient {
    keys: KEYS,
    payer: Payer::Account,
    purpose: "is for payments on Bitcoin",
    advice: Some(
        "On Bitcoin, keys.chain_key_path signs payments and the account pays its own fees",
    ),
    read: |settings| Ok(Arc::new(BitcoinSettings::read(settings)?)),
    profile: Some(Profile {
        draft: || ChainTarget {
            kind: ChainKind::Bitcoin.into(),
            encoding: PayloadEncoding::BitcoinPayment.into(),
            confirmations: 6,
            ..ChainTarget::default()
        },
        network_flag: "--network",
        networks: NETWORKS,
        flags: &[
            "--confirmations",
            "--first-block",
            "--rpc-cookie-path",
            "--start",
        ],
        needs_endpoint: false,
        signs_digests: true,
        gas_money: None,
        creation: Creation::Needless,
        test_units: 1_000,
        fee_preset: |_| None,
        withdrawn_preset: |_| None,
        notice: |_, _| None,
    }),
};

#[async_trait]
impl ChainProvider for BitcoinSettings {
    fn open(&self, setup: Setup<'_>) -> Result<Arc<dyn SigningChain>, ChainError> {
        check_keys(setup.rules, setup.node_id, setup.approver.as_ref(), None)?;
        let runtime = tokio::runtime::Handle::try_current();
        let runtime = runtime.map_err(|error| ChainError::Unavailable(error.to_string()))?;
        Ok(Arc::new(runtime.block_on(Bitcoin::open(self, setup))?))
    }

    fn check_start(&self, _: bool) -> Result<(), ChainError> {
        let http = Http::trusting(
            self.remote.ca_path.as_deref(),
            "chain.ca_path",
            Duration::ZERO,
        );
        http.map(drop).map_err(ChainError::Settings)
    }

    fn keys(&self) -> KeySources<'_> {
        KeySources {
            approver: self.remote.chain_key.as_ref(),
            ..KeySources::default()
        }
    }

    async fn target(&self, founding: &mut Founding<'_>) -> Result<Vec<Finding>, ChainError> {
        let (remote, network) = (&self.remote, &founding.target.chain_id);
        if network_of(network).is_none() {
            return Err(ChainError::Settings(format!(
                "--network {network:?}: the network must be {NETWORKS}. For another chain, add --chain"
            )));
        }
        if remote.endpoints.is_empty() {
            let why = "--first-block is missing, and there is no endpoint to ask for it: name an \
                       endpoint, or give the current height from a block explorer";
            let first = founding.first_block;
            founding.target.first_block = first.ok_or_else(|| ChainError::Settings(why.into()))?;
            return Ok(Vec::new());
        }
        let (ca, cookie) = (remote.ca_path.as_deref(), self.cookie_path.as_deref());
        let rpc = Rpc::new(&remote.endpoints, ca, cookie, network)?;
        let tip = rpc.tip().await?.height;
        let first = founding.first_block.unwrap_or(tip.saturating_sub(MARGIN));
        if first > tip + 1 {
            return Err(ChainError::Settings(format!(
                "the first block is {first}, but the chain is only at block {tip}, so nodes would \
                 miss deposits: give a lower --first-block"
            )));
        }
        founding.target.first_block = first;
        Ok(Vec::new())
    }

    fn location(&self) -> Location<'_> {
        Location::Network(self)
    }
}

#[async_trait]
impl NetworkProvider for BitcoinSettings {
    fn remote(&self) -> &Remote {
        &self.remote
    }

    fn check_complete(&self, rules: &Rules) -> Result<(), ConfigError> {
        self.remote.check_for_attempts(rules)
    }

    async fn check(&self, setup: Setup<'_>) -> Result<Vec<Finding>, ChainError> {
        check::check_chain(self, setup).await
    }

    fn recovery(&self) -> Box<dyn Recovery + '_> {
        Box::new(CoinRecovery(self))
    }

    fn forget_final_block(&self, data_dir: &Path) -> std::io::Result<()> {
        store::forget_final_block(data_dir)
    }

    fn starts(&self) -> Option<&dyn Starts> {
        Some(self)
    }
}

#[async_trait]
impl Starts for BitcoinSettings {
    async fn check_destination(&self, proposed: &Rules) -> Result<Finding, ChainError> {
        check::check_root(&self.rpc(proposed)?, proposed, self.remote.account_name()).await
    }

    async fn check_start(&self, proposed: &Rules) -> Result<Finding, ChainError> {
        self.check_destination(proposed).await
    }

    async fn start_number(&self, _: &Rules) -> Result<u64, ChainError> {
        Err(ChainError::Settings("name the root with --start".into()))
    }

    async fn create(&self, _: Setup<'_>, _: &[Address]) -> Result<Vec<Finding>, ChainError> {
        Ok(Vec::new())
    }
}
