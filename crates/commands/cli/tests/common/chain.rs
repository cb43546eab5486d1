//! Gives tests access to the Ethereum node that `quorate dev --chain anvil` starts.

use quorate_chain_ethereum::Endpoints;
use quorate_chain_ethereum::encoding::Quantity;
use serde_json::{Value, json};

use super::Dev;

/// The chain that the cluster pays on.
pub(crate) struct Chain {
    asks: Endpoints,
    runtime: tokio::runtime::Runtime,
}

impl Chain {
    pub(crate) fn of(dev: &Dev) -> Self {
        let url = dev.ready()["chain"]["rpc_url"].clone();
        let url = url.as_str().expect("a URL").parse().expect("a URL");
        Self {
            asks: Endpoints::new(vec![url], None).expect("an endpoint"),
            runtime: tokio::runtime::Runtime::new().expect("a runtime"),
        }
    }

    pub(crate) fn ask<T: serde::de::DeserializeOwned>(&self, method: &str, params: Value) -> T {
        let answer = self.runtime.block_on(self.asks.ask(method, params));
        answer.unwrap_or_else(|error| panic!("{method}: {error}"))
    }

    pub(crate) fn balance(&self, whom: &str) -> u128 {
        let Quantity(wei) = self.ask("eth_getBalance", json!([whom, "latest"]));
        wei
    }

    /// No block comes any more.
    pub(crate) fn stand_still(&self) {
        let _: Value = self.ask("anvil_setIntervalMining", json!([0]));
    }
}
