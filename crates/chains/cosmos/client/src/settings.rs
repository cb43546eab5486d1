//! Holds the values of the settings for Cosmos.

use quorate_chain::rpc::RpcError;
use quorate_chain::{ChainError, Remote};
use quorate_protocol::Rules;
use quorate_protocol::attempt::Ceilings;
use quorate_settings::de;
use serde::{Deserialize, Deserializer};

use crate::price::{Prices, Quote, read_price};
use crate::rpc::Node;

/// The settings of a node whose cluster pays on a Cosmos SDK chain.
#[derive(Clone, Debug, Deserialize)]
pub(crate) struct CosmosSettings {
    #[serde(skip)]
    pub(crate) remote: Remote,
    pub(crate) poll_ms: Option<u64>,
    /// The operator's own price of a million gas.
    #[serde(default, deserialize_with = "price")]
    pub(crate) gas_price: Option<u64>,
    pub(crate) pad_gas: bool,
}

fn price<'de, D: Deserializer<'de>>(from: D) -> Result<Option<u64>, D::Error> {
    de::checked(from, |text| {
        read_price(text).map(Some).ok_or(
            "must be the price of one gas in the smallest unit, at most 1.8e13, as in \"0.025\"",
        )
    })
}

impl CosmosSettings {
    pub(crate) fn ceilings(&self, rules: &Rules) -> Result<Ceilings, ChainError> {
        Ok(self.remote.ceilings(rules, [5_000, 100_000])?)
    }

    /// The current price of a million gas, and where it comes from.
    pub(crate) async fn price(&self, node: &Node, rules: &Rules) -> Result<Quote, RpcError> {
        let mut prices = Prices::new(self.gas_price, rules);
        prices.refresh(node, 0, true).await;
        prices.failure().cloned().map_or(Ok(prices.current()), Err)
    }

    pub(crate) async fn connect(&self, rules: &Rules) -> Result<Node, ChainError> {
        Node::connect(&self.remote, &rules.chain().chain_id).await
    }
}
