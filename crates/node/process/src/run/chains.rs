//! Opens the chain that the rules name, with the endpoints and keys of the configuration.

use std::sync::Arc;

use quorate_chain::{Chain, Setup, SigningChain};
use quorate_node_common::config::Config;
use quorate_node_common::shared::keys::Keys;
use quorate_protocol::Rules;

use crate::run::keys::{open_wallet, tolerate_outage};
use crate::run::parts::StartError;

/// Opens the chain for a running node. This blocks, and a remote chain needs a tokio runtime.
pub(crate) fn open_chain(
    config: &Config,
    rules: &Arc<Rules>,
    keys: &Keys,
) -> Result<Arc<dyn SigningChain>, StartError> {
    Ok(config.chain.provider(rules).open(Setup {
        data_dir: Some(&config.node.data_dir),
        submits: config.chain.submits(rules),
        approver: keys.chain.clone(),
        wallet: keys.wallet.clone(),
        ..read_only(config, rules)
    })?)
}

/// Opens the chain read-only, whether or not the node is running. Nothing is signed, sent
/// or stored.
pub(crate) fn look_at_chain(
    config: &Config,
    rules: &Arc<Rules>,
) -> Result<Arc<dyn Chain>, StartError> {
    Ok(config
        .chain
        .provider(rules)
        .open(read_only(config, rules))?)
}

fn read_only<'a>(config: &'a Config, rules: &'a Arc<Rules>) -> Setup<'a> {
    Setup {
        rules,
        node_id: &config.node.node_id,
        data_dir: None,
        embedded_dir: &config.storage.embedded_dir,
        submits: false,
        approver: None,
        wallet: None,
    }
}

/// The set-up of a command that reads the chain or pays fees on it.
///
/// # Errors
/// [`StartError`] if the wallet's key file or signer is unusable.
pub async fn with_wallet<'a>(
    config: &'a Config,
    rules: &'a Arc<Rules>,
) -> Result<Setup<'a>, StartError> {
    let wallet = open_wallet(config, rules)?;
    if let Some(wallet) = &wallet {
        tolerate_outage("the gas wallet", wallet.key().check().await)?;
    }
    Ok(Setup {
        wallet,
        submits: config.chain.submits(rules),
        ..read_only(config, rules)
    })
}
