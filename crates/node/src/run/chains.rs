//! Opens the chain that the rules name, with the endpoints and keys of the configuration.

use std::path::PathBuf;
use std::sync::Arc;

use quorate_chain::ethereum::{self, Ethereum};
use quorate_chain::{Chain, ChainError, ChainKey, Ledger, LedgerOptions, NoChain};
use quorate_protocol::{Rules, Settlement};
use tokio::runtime::Handle;

use crate::config::Config;
use crate::run::keys::{open_wallet, tolerate_outage};
use crate::run::parts::StartError;
use crate::shared::keys::Keys;

/// Opens the chain for a running node. This blocks. For Ethereum it must be called within a
/// tokio runtime.
pub(crate) fn open_chain(
    config: &Config,
    rules: &Arc<Rules>,
    keys: &Keys,
) -> Result<Arc<dyn Chain>, StartError> {
    Ok(match rules.settlement() {
        Settlement::Ledger => Arc::new(open_ledger(config, rules)?),
        Settlement::Ethereum(_) => {
            let runtime = runtime()?;
            let options = ethereum::Options {
                data_dir: Some(config.node.data_dir.clone()),
                approver: keys.chain.clone(),
                wallet: keys.wallet.clone(),
                ..looks(config, rules)
            };
            Arc::new(runtime.block_on(Ethereum::open(options))?)
        }
        Settlement::Certificate => Arc::new(NoChain),
    })
}

/// Opens the embedded ledger, with its key if this node submits. This blocks.
///
/// # Errors
/// [`StartError`] if the ledger or its key is unusable.
pub fn open_ledger(config: &Config, rules: &Rules) -> Result<Ledger, StartError> {
    let key = config.ledger.key_path.as_deref();
    let key = key.filter(|_| config.chain.submit).map(ChainKey::read);
    let options = LedgerOptions::for_target(rules.chain(), key.transpose()?);
    Ok(Ledger::open(ledger(config), options)?)
}

/// Opens the chain read-only, whether or not the node is running. Nothing is signed, sent
/// or stored.
pub(crate) fn look_at_chain(
    config: &Config,
    rules: &Arc<Rules>,
) -> Result<Box<dyn Chain>, StartError> {
    Ok(match rules.settlement() {
        Settlement::Ledger => {
            let options = LedgerOptions::for_target(rules.chain(), None);
            Box::new(Ledger::open(ledger(config), options)?)
        }
        Settlement::Ethereum(_) => {
            Box::new(runtime()?.block_on(Ethereum::open(looks(config, rules)))?)
        }
        Settlement::Certificate => Box::new(NoChain),
    })
}

/// The path of the embedded ledger.
pub(crate) fn ledger(config: &Config) -> PathBuf {
    config.storage.embedded_dir.join("ledger.db")
}

fn runtime() -> Result<Handle, ChainError> {
    Handle::try_current().map_err(|error| ChainError::Unavailable(error.to_string()))
}

fn looks(config: &Config, rules: &Arc<Rules>) -> ethereum::Options {
    ethereum::Options {
        rules: rules.clone(),
        node_id: config.node.node_id.clone(),
        endpoints: config.ethereum.endpoints.clone(),
        ca_path: config.ethereum.ca_path.clone(),
        data_dir: None,
        approver: None,
        wallet: None,
        max_fee_gwei: config.ethereum.max_fee_gwei,
        requests: config.ethereum.requests(),
    }
}

/// The options of a command that reads the chain or pays for gas on it.
///
/// # Errors
/// [`StartError`] if the wallet's key file or signer is unusable.
pub async fn with_wallet(
    config: &Config,
    rules: &Arc<Rules>,
) -> Result<ethereum::Options, StartError> {
    let wallet = open_wallet(config)?;
    if let Some(wallet) = &wallet {
        tolerate_outage("the gas wallet", wallet.key().check().await)?;
    }
    Ok(ethereum::Options {
        wallet,
        ..looks(config, rules)
    })
}
