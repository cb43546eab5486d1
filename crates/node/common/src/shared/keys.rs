//! Holds the opened keys of a node.

use std::sync::Arc;

use futures_util::future::join_all;
use quorate_protocol::chain_key::ChainKey;
use quorate_signer::{AccountKey, Key, SignError, StatementKey};

use super::key_files::KeyFiles;

/// The keys that a node signs with, wherever they are.
#[derive(Clone)]
pub struct Keys {
    /// The key that signs votes. `None` if clients sign the votes.
    pub vote: Option<StatementKey>,
    /// The key that signs all other statements of the node.
    pub node: StatementKey,
    /// The key that approves payments on Ethereum.
    pub chain: Option<AccountKey>,
    /// The wallet that pays for gas.
    pub wallet: Option<AccountKey>,
    /// The files from which keys were read.
    pub files: Arc<KeyFiles>,
}

/// What the health checks may know about a node's keys. It cannot sign.
#[derive(Clone)]
pub struct KeyConditions {
    /// The condition of each key, with the name that messages use for that key.
    pub all: Vec<(&'static str, Arc<Key>)>,
    /// The files from which keys were read.
    pub files: Arc<KeyFiles>,
    /// The address of the wallet that pays for gas.
    pub wallet: Option<ChainKey>,
}

impl Keys {
    /// The part of the keys that cannot sign.
    pub fn conditions(&self) -> KeyConditions {
        KeyConditions {
            all: self.all().map(|(name, key)| (name, key.clone())).collect(),
            files: self.files.clone(),
            wallet: self.wallet.as_ref().map(AccountKey::id),
        }
    }

    /// Each key with the name that messages use for it.
    pub fn all(&self) -> impl Iterator<Item = (&'static str, &Arc<Key>)> {
        let all = [
            ("the vote key", self.vote.as_ref().map(StatementKey::key)),
            ("the node key", Some(self.node.key())),
            ("the chain key", self.chain.as_ref().map(AccountKey::key)),
            ("the gas wallet", self.wallet.as_ref().map(AccountKey::key)),
        ];
        all.into_iter().filter_map(|(name, key)| Some((name, key?)))
    }

    /// Has every key make a test signature. A key that works is returned.
    pub async fn check(&self) -> Vec<(&'static str, Result<Arc<Key>, SignError>)> {
        let mut checks = Vec::new();
        for (name, key) in self.all() {
            checks.push(async move { (name, key.check().await.map(|()| key.clone())) });
        }
        join_all(checks).await
    }
}
