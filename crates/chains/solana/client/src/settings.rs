//! Holds the values of the settings for Solana.

use quorate_chain::{ChainError, GasWallet, Remote};
use quorate_protocol::Rules;
use quorate_protocol::attempt::Ceilings;
use serde::Deserialize;

use crate::rpc::Node;

/// The settings of a node whose cluster pays on Solana.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct SolanaSettings {
    #[serde(skip)]
    pub(crate) remote: Remote,
    #[serde(skip)]
    pub(crate) wallet: GasWallet,
    pub(crate) poll_ms: Option<u64>,
    /// The operator's own price, in micro-lamports for a compute unit.
    pub(crate) priority_fee: Option<u64>,
}

impl SolanaSettings {
    pub(crate) fn ceilings(&self, rules: &Rules) -> Result<Ceilings, ChainError> {
        Ok(self.remote.ceilings(rules, [20, 5_000])?)
    }

    pub(crate) async fn connect(&self, rules: &Rules) -> Result<Node, ChainError> {
        Ok(Node {
            own_price: self.priority_fee,
            ..Node::connect(&self.remote, &rules.chain().chain_id).await?
        })
    }
}

/// A number that nobody can predict.
pub(crate) fn random() -> Result<u64, ChainError> {
    getrandom::u64()
        .map_err(|why| ChainError::Unavailable(format!("the system gives no random number: {why}")))
}
