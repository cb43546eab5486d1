//! Connects Bitcoin's settings to the node and the commands.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use quorate_chain::recovery::Recovery;
use quorate_chain::{
    Chain, ChainClient, ChainError, ChainProvider, Finding, KeySources, Setup, check_keys,
};
use quorate_http::Http;
use quorate_protocol::Rules;
use quorate_settings::ConfigError;

use crate::chain::Bitcoin;
use crate::recovery::CoinRecovery;
use crate::settings::{BitcoinSettings, KEYS};
use crate::{check, store};

/// Bitcoin's entry in the registry.
pub const CLIENT: ChainClient = ChainClient {
    keys: KEYS,
    payer_keys: &[],
    purpose: "is for payments on Bitcoin",
    advice: Some(
        "On Bitcoin, keys.chain_key_path signs payments and the account pays its own fees",
    ),
    read: |settings| Ok(Arc::new(BitcoinSettings::read(settings)?)),
};

#[async_trait]
impl ChainProvider for BitcoinSettings {
    fn open(&self, setup: Setup<'_>) -> Result<Arc<dyn Chain>, ChainError> {
        check_keys(setup.rules, setup.node_id, setup.approver.as_ref(), None)?;
        let runtime = tokio::runtime::Handle::try_current();
        let runtime = runtime.map_err(|error| ChainError::Unavailable(error.to_string()))?;
        Ok(Arc::new(runtime.block_on(Bitcoin::open(self, setup))?))
    }

    fn rehearse(&self, _: bool) -> Result<(), ChainError> {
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

    fn check_complete(&self, rules: &Rules) -> Result<(), ConfigError> {
        self.remote.check_for_attempts(rules)
    }

    async fn check(&self, setup: Setup<'_>) -> Result<Vec<Finding>, ChainError> {
        check::check_chain(self, setup).await
    }

    async fn check_destination(&self, proposed: &Rules) -> Result<Finding, ChainError> {
        check::check_root(&self.rpc(proposed)?, proposed).await
    }

    fn recovery(&self) -> Option<Box<dyn Recovery + '_>> {
        Some(Box::new(CoinRecovery(self)))
    }

    fn explorer_url(&self) -> Option<String> {
        self.remote.explorer_url.clone()
    }

    fn forget_final_block(&self, data_dir: &Path) -> std::io::Result<()> {
        store::forget_final_block(data_dir)
    }
}
