//! Opens the chain that the rules name, with the endpoints and keys of the configuration.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_chain::ethereum::{self, Endpoint, Ethereum, Signer, Web3Signer};
use quorate_chain::{Chain, ChainError, ChainKey, Ledger, LedgerOptions, NoChain};
use quorate_crypto::EthereumKey;
use quorate_protocol::evm::ChainAddress;
use quorate_protocol::{Rules, Settlement};
use tokio::runtime::Handle;

use crate::config::Config;
use crate::run::parts::StartError;

/// Opens the chain for a running node. This blocks. For Ethereum it must be called within a
/// tokio runtime.
pub(crate) fn open_chain(
    config: &Config,
    rules: &Arc<Rules>,
) -> Result<Arc<dyn Chain>, StartError> {
    Ok(match rules.settlement() {
        Settlement::Ledger => {
            let key = config.chain.key_path.as_deref();
            let key = key.filter(|_| config.chain.submit).map(ChainKey::read);
            let options = LedgerOptions::for_target(rules.chain(), key.transpose()?);
            Arc::new(Ledger::open(ledger(config), options)?)
        }
        Settlement::Ethereum(_) => {
            let runtime = runtime()?;
            let options = runtime.block_on(payments(config, rules))?;
            Arc::new(runtime.block_on(Ethereum::open(options))?)
        }
        Settlement::Certificate => Arc::new(NoChain),
    })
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
        endpoints: config.chain.endpoints.clone(),
        ca_path: config.chain.ca_path.clone(),
        data_dir: None,
        approver: None,
        wallet: None,
        max_fee_gwei: config.chain.max_fee_gwei,
        requests: config.chain.requests,
    }
}

/// The options of a node that approves payments, and that delivers them if it has a wallet.
///
/// # Errors
/// [`StartError::ChainKey`] for an unusable key file, and [`StartError::Chain`] for a
/// signer that does not have the key. An unreachable signer is not an error, because it is
/// asked again when there is something to sign.
async fn payments(config: &Config, rules: &Arc<Rules>) -> Result<ethereum::Options, StartError> {
    let (keys, chain) = (&config.keys, &config.chain);
    let ca = chain.ca_path.as_deref();
    let member = rules.member(&config.node.node_id);
    let own = member.and_then(|member| member.chain_address);
    let approver = match (&keys.chain_key_path, keys.chain_signer_url.clone().zip(own)) {
        (Some(path), _) => Some(from_file(path, keys.chain_password_path.as_deref())?),
        (None, Some(elsewhere)) => Some(signer(elsewhere, ca).await?),
        (None, None) => None,
    };
    let paying = match chain.submit {
        true => with_wallet(config, rules).await?,
        false => looks(config, rules),
    };
    Ok(ethereum::Options {
        data_dir: Some(config.node.data_dir.clone()),
        approver,
        ..paying
    })
}

/// The options of a command that reads the chain or pays for gas on it.
///
/// # Errors
/// [`StartError`] if the wallet's key file or signer is unusable.
pub async fn with_wallet(
    config: &Config,
    rules: &Arc<Rules>,
) -> Result<ethereum::Options, StartError> {
    let chain = &config.chain;
    let wallet = match (&chain.wallet_key_path, &chain.wallet_signer) {
        (Some(path), _) => Some(from_file(path, chain.wallet_password_path.as_deref())?),
        (None, Some(elsewhere)) => Some(signer(elsewhere.clone(), chain.ca_path.as_deref()).await?),
        (None, None) => None,
    };
    Ok(ethereum::Options {
        wallet,
        ..looks(config, rules)
    })
}

fn from_file(path: &Path, password: Option<&Path>) -> Result<Arc<dyn Signer>, StartError> {
    Ok(Arc::new(EthereumKey::read(path, password)?))
}

async fn signer(
    (at, address): (Endpoint, ChainAddress),
    ca: Option<&Path>,
) -> Result<Arc<dyn Signer>, StartError> {
    let signer = Web3Signer::new(at.clone(), address, ca)?;
    match signer.has_key().await {
        Ok(true) => {}
        Ok(false) => {
            let why = format!(
                "the signer at {at} has no key for {address}: load that key into the signer"
            );
            return Err(ChainError::Key(why).into());
        }
        Err(why) => tracing::warn!(%at, %why, "chain.signer_away: the node will ask the signer \
             again when it needs a signature"),
    }
    Ok(Arc::new(signer))
}
