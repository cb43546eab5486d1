//! The flags that make a command use its own Ethereum endpoint instead of a node's endpoints.

use std::path::PathBuf;

use clap::Args;
use quorate_chain_ethereum::{Endpoint, Endpoints};
use quorate_ethereum_rules::Safe;

use quorate_console::failure::{Failure, Outcome};

/// An Ethereum endpoint to simulate at, instead of the node's endpoints.
#[derive(Clone, Debug, Default, Args)]
pub struct RpcArgs {
    /// Simulate at this Ethereum endpoint, instead of through a node
    #[arg(
        long,
        value_name = "URL",
        env = "QUORATE_RPC_URL",
        hide_env_values = true
    )]
    rpc_url: Option<String>,

    /// CA certificates for that endpoint, if the system does not already trust its CA
    #[arg(long, value_name = "FILE", env = "QUORATE_RPC_CA_PATH")]
    rpc_ca_path: Option<PathBuf>,
}

impl RpcArgs {
    /// The endpoint that was named, if any.
    ///
    /// # Errors
    /// `BAD_ENDPOINT`.
    pub fn open(&self) -> Outcome<Option<Endpoints>> {
        let url = self.rpc_url.as_ref().filter(|url| !url.is_empty());
        url.map(|url| self.open_url(url)).transpose()
    }

    /// The endpoint at a URL, with the CA certificates that were named.
    ///
    /// # Errors
    /// `BAD_ENDPOINT`. The URL is not repeated, because it may hold a key.
    pub(super) fn open_url(&self, url: &str) -> Outcome<Endpoints> {
        let bad = |why: String| Failure::named("BAD_ENDPOINT", why);
        let endpoint = url
            .parse::<Endpoint>()
            .map_err(|error| bad(format!("--rpc-url: {error}")))?;
        let endpoints = Endpoints::new(vec![endpoint], self.rpc_ca_path.as_deref());
        endpoints.map_err(|error| bad(error.to_string()))
    }
}

/// The same endpoint, which is only used if it serves the account's chain.
pub(super) fn of_chain(endpoint: Option<Endpoints>, safe: &Safe) -> Option<Endpoints> {
    endpoint.map(|endpoint| endpoint.of_chain(safe.chain_id))
}
