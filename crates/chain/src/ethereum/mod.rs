//! Ethereum: decided ballots are paid from a Safe that the trustees own.
//!
//! `rpc` asks endpoints, over `http`. `blocks` is which blocks they show, `follower`
//! believes final ones and has `account` looked at there, and `outcome` is what became
//! of a payment. `check` is all of that once, for people. `deliverer` sends what is
//! approved, in bundles for the `courier`, and pays `fees` from its `wallet`.
//! `signer` is who signs, and `creation` makes accounts.

mod account;
mod blocks;
mod check;
mod courier;
mod creation;
mod deliverer;
pub mod encoding;
mod fees;
mod follower;
mod http;
mod outcome;
mod rpc;
mod signer;
#[cfg(test)]
mod tests;
mod wallet;

use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_engine::{ChainAnswer, ChainAsk, SendOutcome, Sighting};
use quorate_protocol::evm::Safe;
use quorate_protocol::wire::Reservation;
use quorate_protocol::{NodeId, Rules};
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use account::Finding;
pub use check::{chain_for_accounts, check_chain};
pub use creation::{CreateError, Created, Step, create_account, creation_calls};
pub use follower::forget_final_block;
pub use rpc::{BadEndpoint, Endpoint, Endpoints, RpcError};
pub use signer::{Signer, Web3Signer};

use self::blocks::{Header, trouble};
use self::deliverer::{Deliverer, Terms};
use self::encoding::Quantity;
use self::follower::{Follower, View};
use self::outcome::Outcomes;
use self::wallet::GasWallet;
use crate::Ownership;
use crate::api::{Block, Chain, ChainError, Report, TroubleKind};

/// In wei.
const GWEI: u128 = 1_000_000_000;

/// What a node needs to read the chain, to approve payments, and to deliver them.
pub struct Options {
    /// The cluster's rules: they name the chain, the account and its owners.
    pub rules: Arc<Rules>,
    /// This node.
    pub node_id: NodeId,
    /// Whom to ask, the first first. With `https` they need TLS 1.3: 1.2 is not built in.
    pub endpoints: Vec<Endpoint>,
    /// CA certificates of the endpoints; the system's without it.
    pub ca_path: Option<PathBuf>,
    /// Where the last final block that was believed is kept; nowhere for a look that is
    /// none of the node's own.
    pub data_dir: Option<PathBuf>,
    /// This trustee's chain key; without one nothing is approved.
    pub approver: Option<Arc<dyn Signer>>,
    /// What pays for gas; without one nothing is delivered.
    pub wallet: Option<Arc<dyn Signer>>,
    /// The most that a unit of gas may cost, in gwei.
    pub max_fee_gwei: u64,
}

/// The chain as the deliverer needs it, at the latest block and at the final one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// Height of the latest block.
    pub number: u64,
    /// Its time, in seconds since the Unix epoch.
    pub timestamp: u64,
    /// Its base fee, in wei for a unit of gas.
    pub base_fee: u128,
    /// The paying account's next nonce there.
    pub nonce: u64,
    /// Height of the last final block.
    pub final_number: u64,
    /// The paying account's next nonce there.
    pub final_nonce: u64,
}

/// The chain, as one node reads it and pays on it.
pub struct Ethereum {
    endpoints: Arc<Endpoints>,
    safe: Safe,
    approver: Option<Arc<dyn Signer>>,
    outcomes: Outcomes,
    owners: watch::Sender<Ownership>,
    view: watch::Receiver<View>,
    /// None without a wallet.
    deliverer: Option<Deliverer>,
    /// They end with it.
    _tasks: JoinSet<()>,
}

impl Ethereum {
    /// Asks the endpoints which chain they are of, and begins to follow it. Its tasks end
    /// with it. Endpoints that are away now are asked again.
    ///
    /// # Errors
    /// [`ChainError::OtherChain`]; [`ChainError::Key`] when the approver is not this
    /// member's, or the wallet is a member's; [`ChainError::Settings`].
    pub async fn open(options: Options) -> Result<Self, ChainError> {
        let rules = options.rules;
        let safe = rules
            .safe()
            .cloned()
            .ok_or_else(|| ChainError::Settings("the rules name no account on Ethereum".into()))?;
        check_keys(
            &rules,
            &options.node_id,
            options.approver.as_deref(),
            options.wallet.as_deref(),
        )?;
        let endpoints = Endpoints::new(options.endpoints, options.ca_path.as_deref())?;
        for (host, answer) in endpoints
            .ask_each::<Quantity>("eth_chainId", json!([]))
            .await
        {
            match answer {
                Ok(Quantity(found)) if found != safe.chain_id => {
                    return Err(ChainError::OtherChain {
                        found: format!("{found} (at {host})"),
                        expected: safe.chain_id.to_string(),
                    });
                }
                Ok(_) => {}
                Err(why) => tracing::warn!(host, %why, "chain.endpoint_away: it is asked again"),
            }
        }
        let endpoints = Arc::new(endpoints.of_chain(safe.chain_id));
        let owners = watch::Sender::new(Ownership::from(rules));
        let terms = options.wallet.map(|signer| {
            let wallet = GasWallet {
                endpoints: endpoints.clone(),
                signer,
                chain_id: safe.chain_id,
            };
            Terms::new(
                owners.subscribe(),
                &options.node_id,
                &safe,
                wallet,
                options.max_fee_gwei,
            )
        });
        let (ours, dir) = (endpoints.clone(), options.data_dir.as_deref());
        let follower = Follower::new(ours, owners.subscribe(), safe.clone(), dir)
            .map_err(ChainError::Settings)?;
        let view = follower.view();
        let deliverer = terms.map(|terms| Deliverer::spawn(terms, follower.heads()));
        let mut tasks = JoinSet::new();
        tasks.spawn(follower.run());
        Ok(Self {
            endpoints,
            safe,
            approver: options.approver,
            owners,
            outcomes: Outcomes::default(),
            view,
            deliverer,
            _tasks: tasks,
        })
    }

    /// What is known, as soon as anything is.
    async fn view(&self) -> Result<View, ChainError> {
        let mut view = self.view.clone();
        let looked = view.wait_for(|view| view.looked).await;
        let looked = looked.map(|view| view.clone());
        looked.map_err(|_| ChainError::Unavailable("the node is stopping".into()))
    }

    async fn look(&self, reservation: &Reservation) -> Result<Sighting, String> {
        let view = self.view().await.map_err(|error| error.to_string())?;
        if let Some(why) = view.unsure {
            return Err(why.detail);
        }
        let last = view.last.ok_or("no final block is known yet")?;
        if reservation.nonce >= last.nonce {
            let final_block = last.number;
            return Ok(Sighting::Unused { final_block });
        }
        let since = view.since(reservation.nonce);
        let outcome = self
            .outcomes
            .of(&self.endpoints, &self.safe, &last, since, reservation);
        outcome.await.map_err(|error| error.to_string())
    }
}

/// A trustee's key approves for that trustee only, and no such key pays for gas: the wallet's
/// lies where anybody's payment can drain it.
fn check_keys(
    rules: &Rules,
    node_id: &NodeId,
    approver: Option<&dyn Signer>,
    wallet: Option<&dyn Signer>,
) -> Result<(), ChainError> {
    let own = rules
        .member(node_id)
        .and_then(|member| member.chain_address);
    let key = approver.map(Signer::address);
    if let (Some(key), Some(own)) = (key, own)
        && key != own
    {
        let why = format!(
            "it is {key}'s, and the rules know {node_id} by {own}: see keys.chain_key_path"
        );
        return Err(ChainError::Key(why));
    }
    let wallet = wallet.map(Signer::address);
    let owner = rules
        .members()
        .find(|member| wallet.is_some() && member.chain_address == wallet);
    match owner {
        Some(owner) => Err(ChainError::Key(format!(
            "the wallet's is the one that approves for {}: take another key for it",
            owner.node_id
        ))),
        None => Ok(()),
    }
}

#[async_trait]
impl Chain for Ethereum {
    async fn ask(&self, ask: ChainAsk) -> ChainAnswer {
        let why = match ask {
            ChainAsk::Look { reservation } => match self.look(&reservation).await {
                Ok(sighting) => return ChainAnswer::Seen(sighting),
                Err(why) => why,
            },
            ChainAsk::Deliver(approval) => match &self.deliverer {
                Some(deliverer) => {
                    deliverer.deliver(approval);
                    return ChainAnswer::Sent(SendOutcome::Accepted);
                }
                None => "this node has no wallet: others deliver".into(),
            },
            ChainAsk::Prepare { .. } | ChainAsk::Send { .. } => {
                "payments from this account are approved and delivered, not signed and sent".into()
            }
        };
        ChainAnswer::Unavailable(why)
    }

    /// The latest block, without its transactions: they are thousands, and none of them is
    /// the account's own.
    async fn recent_blocks(&self, limit: usize) -> Result<Vec<Block>, ChainError> {
        let view = self.view().await?;
        match (view.unsure, view.latest) {
            (Some(why), _) if why.kind == TroubleKind::Away => {
                Err(ChainError::Unavailable(why.detail))
            }
            (_, latest) => {
                let block = |latest: Header| Block {
                    number: latest.number.0,
                    hash: latest.hash.0.to_vec(),
                    parent: latest.parent_hash.0.to_vec(),
                    transactions: Vec::new(),
                };
                Ok(latest.map(block).into_iter().take(limit).collect())
            }
        }
    }

    async fn approve(&self, message: &[u8]) -> Result<Vec<u8>, ChainError> {
        let none = || ChainError::Key("this node has none: see keys.chain_key_path".into());
        let approver = self.approver.as_ref().ok_or_else(none)?;
        let view = self.view().await?;
        // An endpoint that is away for a while changes nothing about the account.
        match (view.unsure, view.account) {
            (Some(why), _) if why.kind != TroubleKind::Away => {
                Err(ChainError::Unavailable(why.detail))
            }
            (_, Some(Ok(()))) => {
                let signed = approver.sign(message).await.map_err(ChainError::Key)?;
                Ok(signed.to_vec())
            }
            (_, Some(Err(why))) => Err(ChainError::Account(why)),
            (why, None) => {
                let why = why.map_or("the account was not looked at yet".into(), |why| why.detail);
                Err(ChainError::Unavailable(why))
            }
        }
    }

    fn report(&self) -> Option<Report> {
        let view = self.view.borrow();
        let account = view
            .account
            .as_ref()
            .and_then(|account| account.as_ref().err());
        let account = account.map(|why| trouble(TroubleKind::AccountWrong, why.clone()));
        // Nobody may take a node for ready that knows nothing of its account.
        let unread = (!view.looked).then(|| {
            let why = "the chain was not read since this node started: wait";
            trouble(TroubleKind::Away, why.into())
        });
        let troubles = view.unsure.clone().or(unread).into_iter().chain(account);
        let mut troubles: Vec<_> = troubles.chain(view.troubles.clone()).collect();
        let deliverer = self.deliverer.as_ref();
        troubles.extend(deliverer.into_iter().flat_map(Deliverer::troubles));
        troubles.sort_by_key(|trouble| trouble.kind);
        let latest = view.latest.as_ref();
        Some(Report {
            latest_block: latest.map_or(0, |latest| latest.number.0),
            latest_seconds: latest.map_or(0, |latest| latest.timestamp.0),
            final_block: view.last.map_or(0, |last| last.number),
            next_nonce: view.nonce,
            balance: view.balance,
            block_seconds: view.block_seconds,
            finality_seconds: view.finality_seconds,
            base_fee: latest
                .and_then(|latest| latest.base_fee_per_gas)
                .map_or(0, |fee| fee.0),
            wallet: deliverer.and_then(Deliverer::wallet),
            troubles,
        })
    }

    fn expect_owners(&self, owners: Ownership) {
        self.owners.send_replace(owners);
    }

    fn kind(&self) -> &'static str {
        "ethereum"
    }
}
