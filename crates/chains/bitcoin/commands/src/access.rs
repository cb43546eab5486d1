//! Asks an endpoint about a network and a root, before they become part of the rules.

use std::path::PathBuf;

use bitcoin::OutPoint;
use clap::Args;
use quorate_bitcoin_rules::{Account, root_of};
use quorate_chain::ChainError;
use quorate_chain_bitcoin::{Rpc, check_root};
use quorate_console::failure::{Exit, Failure, Outcome};
use quorate_console::output::Out;
use quorate_console::remote::Target;
use quorate_http::Endpoint;
use quorate_node::config::ChainSection;
use quorate_protocol::Rules;

use crate::terms::{BitcoinArgs, Network};

/// A reorganisation could put the first deposit this far below today's latest block.
const MARGIN: u64 = 6;

/// How a command reaches Bitcoin.
#[derive(Clone, Debug, Args)]
pub struct Access {
    /// Check a new starting point, such as a root on Bitcoin, at the endpoints in this node's configuration
    #[arg(long, value_name = "FILE", conflicts_with = "rpc_url")]
    pub config: Option<PathBuf>,

    /// Check a new starting point at this endpoint. `none` skips this check, but not your node's own
    #[arg(long, value_name = "URL|none")]
    pub rpc_url: Option<String>,

    /// CA certificates for that endpoint, if the system does not already trust its CA
    #[arg(skip = std::env::var_os("QUORATE_RPC_CA_PATH").map(PathBuf::from))]
    pub rpc_ca_path: Option<PathBuf>,

    /// Bitcoin Core's cookie file
    #[arg(skip)]
    pub rpc_cookie_path: Option<PathBuf>,
}

impl BitcoinArgs {
    /// The access to this endpoint, with the cookie file of these flags.
    pub fn access(&self, rpc_url: Option<String>, rpc_ca_path: Option<PathBuf>) -> Access {
        Access {
            config: None,
            rpc_url,
            rpc_ca_path,
            rpc_cookie_path: self.rpc_cookie_path.clone(),
        }
    }
}

fn failure(error: impl Into<ChainError>) -> Failure {
    match error.into() {
        error @ ChainError::Unavailable(_) => Failure::new(Exit::Unavailable, error)
            .hint("use another endpoint, or repeat the command later"),
        ChainError::OtherChain { found, expected } => {
            let message = format!("the endpoint serves the network {found:?}, not {expected:?}");
            Failure::named("WRONG_CHAIN", message).hint("give an endpoint of the cluster's network")
        }
        error => Failure::usage(error),
    }
}

impl Access {
    /// Falls back to the endpoint in the context of a development cluster.
    pub fn or_of(&self, target: &Target) -> Self {
        let rpc_url = self.rpc_url.clone().or(target.context.rpc_url.clone());
        Self {
            rpc_url,
            ..self.clone()
        }
    }

    fn rpc(&self, network: &str) -> Outcome<Option<Rpc>> {
        let Some(url) = self.rpc_url.as_ref().filter(|it| *it != "none") else {
            return Ok(None);
        };
        // The URL may hold a password, so no error repeats it.
        let endpoint: Endpoint = url
            .parse()
            .map_err(|it| Failure::named("BAD_ENDPOINT", it))?;
        let (ca, cookie) = (self.rpc_ca_path.as_deref(), self.rpc_cookie_path.as_deref());
        Rpc::new(&[endpoint], ca, cookie, network)
            .map(Some)
            .map_err(failure)
    }

    /// Checks the endpoint's network, and returns the first block of a new account.
    pub async fn first_block(
        &self,
        network: &Network,
        given: Option<u64>,
        out: Out,
    ) -> Outcome<u64> {
        let Some(rpc) = self.rpc(&network.to_string())? else {
            let first = given.ok_or_else(|| {
                Failure::usage("--first-block is missing, and there is no endpoint to ask for it")
                    .hint("name an endpoint, or give the current height from a block explorer")
            })?;
            out.note(
                "warning: no endpoint was asked about the network and the first block. Run \
                 `quorate chain check` before you send money",
            );
            return Ok(first);
        };
        let height = rpc.tip().await.map_err(failure)?.height;
        match given.unwrap_or(height.saturating_sub(MARGIN)) {
            first if first <= height + 1 => Ok(first),
            first => Err(Failure::usage(format!(
                "the first block is {first}, but the chain is only at block {height}, so nodes \
                 would miss deposits"
            ))
            .hint("give a lower --first-block")),
        }
    }

    /// Fails if these rules name a new root that is not a final coin of their account. Returns a
    /// warning if there is no endpoint to ask.
    pub async fn check_root(&self, rules: &Rules) -> Outcome<Option<String>> {
        let is_new = rules.epoch() == 1 || rules.starts_afresh();
        let Some(root) = root_of(rules).filter(|_| is_new) else {
            return Ok(None);
        };
        let account = &rules.chain().account;
        let found = match (&self.config, self.rpc(&rules.chain().chain_id)?) {
            (Some(path), _) => {
                let chain =
                    ChainSection::load(Some(path), None, &[]).map_err(Failure::bad_config)?;
                chain.provider(rules).check_start(rules).await
            }
            (None, Some(rpc)) => check_root(&rpc, rules).await,
            (None, None) => {
                let flags = if rules.epoch() == 1 {
                    "--endpoint"
                } else {
                    "--config or --rpc-url"
                };
                return Ok(Some(format!(
                    "the root was not checked. Make sure that {root} is an unspent deposit to \
                     {account}, with {flags} or in a block explorer"
                )));
            }
        };
        found.map_err(failure)?.is.map(|_| None).map_err(|why| {
            Failure::named("BAD_ROOT", why).hint(format!(
                "the root must be a final deposit to {account}. Nothing was signed"
            ))
        })
    }

    /// Searches the blocks from `next` on for a deposit of at least so many satoshis, and advances
    /// `next` past the blocks that have none.
    pub async fn find_deposit(
        &self,
        rules: &Rules,
        next: &mut u64,
        least: u64,
    ) -> Outcome<Option<OutPoint>> {
        let known = self.rpc(&rules.chain().chain_id)?.zip(Account::of(rules));
        let (rpc, account) = known.ok_or_else(|| Failure::usage("no Bitcoin endpoint is given"))?;
        for height in *next..=rpc.tip().await.map_err(failure)?.height {
            let script = account.address.script_pubkey();
            let hash = rpc.hash_at(height).await.map_err(failure)?;
            let read = rpc.fold_block(hash, None, move |found, tx| {
                for (vout, it) in (0..).zip(&tx.output) {
                    if it.script_pubkey == script && it.value.to_sat() >= least {
                        *found = Some(OutPoint::new(tx.compute_txid(), vout));
                    }
                }
            });
            match read.await.map_err(failure)?.1 {
                None => *next = height + 1,
                found => return Ok(found),
            }
        }
        Ok(None)
    }
}
