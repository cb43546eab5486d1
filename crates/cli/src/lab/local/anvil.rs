//! An Ethereum node for a local cluster: a chain of its own, with a block each second that
//! is final soon, and the contracts that an account rests on.

use std::net::UdpSocket;
use std::path::{Path, PathBuf};

use quorate_chain::ethereum::encoding::{Quantity, quantity};
use quorate_chain::ethereum::{Endpoints, RpcError};
use quorate_protocol::evm::{Amount, ChainAddress};
use serde::Deserialize;
use serde_json::{Value, json};

use super::tool::{Running, Tool, claim_port, find};
use crate::failure::{Failure, Outcome};

/// Anvil's own.
pub(crate) const CHAIN_ID: u64 = 31_337;

/// The genesis of `tools/setup chain`, as far as it is read here.
#[derive(Deserialize)]
struct Genesis {
    alloc: std::collections::BTreeMap<String, Contract>,
}

#[derive(Deserialize)]
struct Contract {
    #[serde(default)]
    code: String,
}

/// A running anvil.
pub(crate) struct LocalAnvil {
    url: String,
    running: Running,
    /// Of its port.
    _claim: UdpSocket,
}

impl LocalAnvil {
    /// Starts one that keeps its chain in `dir`, and puts the contracts there.
    ///
    /// # Errors
    /// When it or the contracts are missing on this machine, or it does not start.
    pub(crate) async fn start(dir: &Path) -> Outcome<Self> {
        let (binary, genesis) = parts()?;
        let mut tool = Tool {
            name: "anvil",
            binary,
            args: Vec::new(),
            dir,
            // It writes its chain when it is asked to end.
            end: "-TERM",
            not_for_it: "ANVIL_",
        };
        let (port, claim) = claim_port().map_err(|e| tool.cannot(&e))?;
        let state = dir.join("chain.json").display().to_string();
        let (port_text, chain_id) = (port.to_string(), CHAIN_ID.to_string());
        let args = [
            ["--host", "127.0.0.1"],
            ["--port", &port_text],
            ["--chain-id", &chain_id],
            ["--block-time", "1"],
            ["--slots-in-an-epoch", "1"],
            ["--state", &state],
        ];
        tool.args = args
            .as_flattened()
            .iter()
            .map(ToString::to_string)
            .collect();
        // Nodes ask for the state at the last final block, which may lie before the end.
        tool.args
            .extend(["--preserve-historical-states".into(), "--quiet".into()]);
        let url = format!("http://127.0.0.1:{port}");
        let wishes = Wishes::at(&url)?;
        let anvil = Self {
            running: tool.start(port).await?,
            url,
            _claim: claim,
        };
        for (address, contract) in genesis.alloc {
            if !contract.code.is_empty() {
                wishes
                    .tell("anvil_setCode", json!([address, contract.code]))
                    .await?;
            }
        }
        Ok(anvil)
    }

    /// Where it answers.
    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    /// Ends it, with its chain on the disk.
    pub(crate) async fn stop(self) {
        self.running.stop().await;
    }
}

/// What a chain for tests does when it is asked.
pub(super) struct Wishes(Endpoints);

impl Wishes {
    /// Of the one that answers there.
    ///
    /// # Errors
    /// When that is no URL.
    pub(super) fn at(url: &str) -> Outcome<Self> {
        let endpoint = url.parse().map_err(Failure::failed)?;
        let endpoints = Endpoints::new(vec![endpoint], None);
        Ok(Self(endpoints.map_err(Failure::failed)?))
    }

    /// Gives an address at least so much.
    ///
    /// # Errors
    /// When it does not answer.
    pub(super) async fn fund(&self, whom: &ChainAddress, least: Amount) -> Outcome {
        let whom = whom.to_lower();
        let Quantity(has) = self.ask("eth_getBalance", json!([whom, "latest"])).await?;
        if Amount(has) < least {
            self.tell("anvil_setBalance", json!([whom, quantity(least.0)]))
                .await?;
        }
        Ok(())
    }

    async fn ask<T: serde::de::DeserializeOwned>(&self, method: &str, params: Value) -> Outcome<T> {
        let failed = |error: RpcError| Failure::failed(format!("anvil: {method}: {error}"));
        self.0.ask(method, params).await.map_err(failed)
    }

    /// What it answers with nothing.
    async fn tell(&self, method: &str, params: Value) -> Outcome {
        self.ask::<Value>(method, params).await.map(drop)
    }
}

fn parts() -> Outcome<(PathBuf, Genesis)> {
    let missing = |what: &str| {
        Failure::failed(format!("{what} missing on this machine"))
            .hint("run this in a checkout, it fetches both: tools/setup chain")
    };
    let binary = find("bin/anvil").ok_or_else(|| missing("anvil, a node of Ethereum, is"))?;
    let path = find("safe-genesis.json").ok_or_else(|| missing("the Safe's contracts are"))?;
    let genesis = serde_json::from_slice(&crate::files::read(&path)?).map_err(|error| {
        Failure::failed(format!("{} is damaged: {error}", path.display()))
            .hint("delete it and run tools/setup chain")
    })?;
    Ok((binary, genesis))
}
