//! Defines how a chain's client is configured, checked and opened.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use async_trait::async_trait;
use quorate_protocol::chain_key::{ChainKey, Curve};
use quorate_protocol::payment::Address;
use quorate_protocol::wire::ChainTarget;
use quorate_protocol::{NodeId, Rules};
use quorate_settings::{ConfigError, Key, Settings};
use quorate_signer::{AccountKey, KeySource};

use crate::api::{Chain, ChainError};
use crate::recovery::Recovery;
use crate::remote::Remote;

type Read = fn(&Settings) -> Result<Arc<dyn ChainProvider>, ConfigError>;

/// What the registry knows about a chain's client.
pub struct ChainClient {
    /// The configuration keys that it owns. Two chains may own the same key.
    pub keys: &'static [Key],
    /// A node can submit payments if one of these keys is set. The list is empty if the account
    /// pays its own fees, so that every node can submit.
    pub payer_keys: &'static [&'static str],
    /// What an error says about one of its keys if the rules name another chain.
    pub purpose: &'static str,
    /// What an error about another chain's key adds if the rules name this chain.
    pub advice: Option<&'static str>,
    /// Reads its keys. None may be required here, because the rules may name another chain.
    pub read: Read,
}

/// Where the keys are that a node uses on a chain.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeySources<'a> {
    /// This trustee's chain key.
    pub approver: Option<&'a KeySource>,
    /// The wallet that pays fees.
    pub wallet: Option<&'a KeySource>,
    /// The address of a wallet that is not in a file.
    pub wallet_address: Option<ChainKey>,
    /// A secret file that the client reads by itself.
    pub own_file: Option<&'a PathBuf>,
}

/// For whom a chain is opened.
pub struct Setup<'a> {
    /// The cluster's rules.
    pub rules: &'a Arc<Rules>,
    /// This trustee.
    pub node_id: &'a NodeId,
    /// Where a running node stores what it has seen. A command has none, and stores nothing.
    pub data_dir: Option<&'a Path>,
    /// The directory that the nodes of one machine share.
    pub embedded_dir: &'a Path,
    /// Whether transactions may be sent.
    pub submits: bool,
    /// This trustee's chain key. Without it, nothing is approved.
    pub approver: Option<AccountKey>,
    /// The wallet that pays fees.
    pub wallet: Option<AccountKey>,
}

/// A chain's settings on one node.
#[async_trait]
pub trait ChainProvider: fmt::Debug + Send + Sync {
    /// Opens the chain. This blocks, and a remote chain needs a tokio runtime.
    fn open(&self, setup: Setup<'_>) -> Result<Arc<dyn Chain>, ChainError>;

    /// Reads the files that [`Self::open`] would read, without a network and without any change.
    fn rehearse(&self, submits: bool) -> Result<(), ChainError>;

    /// Where its keys are.
    fn keys(&self) -> KeySources<'_>;

    /// Fails if a setting is missing that a node needs when the rules name this chain.
    fn check_complete(&self, _rules: &Rules) -> Result<(), ConfigError> {
        Ok(())
    }

    /// Tests everything that a payment on a remote chain needs, for `quorate chain check`.
    async fn check(&self, setup: Setup<'_>) -> Result<Vec<Finding>, ChainError> {
        let place = setup.rules.settlement().place();
        Err(ChainError::Settings(format!(
            "this cluster pays {place}, and has no account on a network"
        )))
    }

    /// Runs [`Self::check_destination`], and also checks that the handover would succeed now.
    async fn check_start(&self, proposed: &Rules) -> Result<Finding, ChainError> {
        self.check_destination(proposed).await
    }

    /// Checks in a final state of the chain that the members of proposed rules control their account,
    /// and that it can pay from their starting point. Without this check, a node signs nothing for
    /// those rules. The error is for an endpoint that cannot tell.
    async fn check_destination(&self, proposed: &Rules) -> Result<Finding, ChainError> {
        let place = proposed.settlement().place();
        Err(ChainError::Settings(format!(
            "this cluster pays {place}, and needs no starting point"
        )))
    }

    /// Checks a network at the endpoints, and returns its part of a genesis. `fee_asset` describes
    /// the native asset of a network that the client does not know.
    async fn target(
        &self,
        _network: &str,
        _fee_asset: Option<&str>,
    ) -> Result<ChainTarget, ChainError> {
        Err(ChainError::Settings(
            "this chain has flags of its own".into(),
        ))
    }

    /// The number in the starting point of rules that have a new account or a new start. The rules
    /// that are passed in have any other number.
    async fn start_number(&self, _draft: &Rules) -> Result<u64, ChainError> {
        Err(ChainError::Settings(
            "name the starting point with --start".into(),
        ))
    }

    /// Creates what the account needs on the chain, and what it needs to receive these tokens. It is
    /// safe to repeat. The wallet pays. Returns nothing if an account needs no creation.
    async fn create(
        &self,
        _setup: Setup<'_>,
        _tokens: &[Address],
    ) -> Result<Vec<Finding>, ChainError> {
        Ok(Vec::new())
    }

    /// How the account is emptied without a node, if the trustees' chain keys control it.
    fn recovery(&self) -> Option<Box<dyn Recovery + '_>> {
        None
    }

    /// The block explorer that responses link to, without a trailing slash.
    fn explorer_url(&self) -> Option<String> {
        None
    }

    /// The name of the chain's file in the shared directory, if the chain is a local file.
    fn embedded_file(&self) -> Option<&'static str> {
        None
    }

    /// Forgets which block was final, after an operator has investigated why it was undone.
    fn forget_final_block(&self, _data_dir: &Path) -> std::io::Result<()> {
        Ok(())
    }
}

/// One thing that was checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// What was checked, such as "owners".
    pub what: String,
    /// What was found, or else what is wrong and what to do.
    pub is: Result<String, String>,
    /// What is wrong does not keep a payment from going through.
    pub is_warning: bool,
}

impl Finding {
    /// A result that stops payments if it is an error.
    pub fn new(what: impl Into<String>, is: Result<String, String>) -> Self {
        let what = what.into();
        Self {
            what,
            is,
            is_warning: false,
        }
    }

    /// A problem that does not stop payments.
    pub fn warning(what: impl Into<String>, why: String) -> Self {
        Self {
            is_warning: true,
            ..Self::new(what, Err(why))
        }
    }
}

impl Finding {
    /// Whether a node's chain key is its trustee's, and signs.
    pub async fn of_chain_key(remote: &Remote, setup: &Setup<'_>) -> Self {
        let checked = async {
            let source = remote
                .chain_key
                .as_ref()
                .ok_or("there is none: set keys.chain_key_path")?;
            let key = source.find_chain_key(curve_of(setup.rules), None).await;
            let key = key.map_err(|it| it.to_string())?;
            check_keys(setup.rules, setup.node_id, Some(&key), None)
                .map_err(|it| it.to_string())?;
            key.key().check().await.map_err(|it| it.to_string())?;
            Ok(format!(
                "it is in {}, and signs for {}",
                key.key().place(),
                setup.node_id
            ))
        };
        Self::new("chain key", checked.await)
    }
}

/// The curve of the chain keys and gas wallets of a cluster.
pub fn curve_of(rules: &Rules) -> Curve {
    let key = rules.members().find_map(|it| it.chain_key);
    key.map_or(Curve::Secp256k1, ChainKey::curve)
}

/// Checks that the approver's key is this trustee's, and that the wallet's key approves for nobody.
/// A wallet's key is more exposed, so it must not also be an owner of the account.
///
/// # Errors
/// [`ChainError::Key`] names the key that is wrong.
pub fn check_keys(
    rules: &Rules,
    node_id: &NodeId,
    approver: Option<&AccountKey>,
    wallet: Option<&AccountKey>,
) -> Result<(), ChainError> {
    let own = rules.member(node_id).and_then(|member| member.chain_key);
    let key = approver.map(AccountKey::id);
    if let (Some(key), Some(own)) = (key, own)
        && key != own
    {
        let why = format!(
            "the key's address is {key}, but the rules list {node_id} with the address {own}: \
             check keys.chain_key_path"
        );
        return Err(ChainError::Key(why));
    }
    let wallet = wallet.map(AccountKey::id);
    let owner = rules
        .members()
        .find(|member| wallet.is_some() && member.chain_key == wallet);
    match owner {
        Some(owner) => Err(ChainError::Key(format!(
            "the gas wallet uses the key that approves for {}: use a separate key for the wallet",
            owner.node_id
        ))),
        None => Ok(()),
    }
}
