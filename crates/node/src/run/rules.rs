//! A node's rules: those of its file, a copy of the latest in its data directory, and those in
//! force, which the log says.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use prost::Message as _;
use quorate_crypto::genesis::read_rules;
use quorate_protocol::{NodeId, Rules};
use tokio::sync::watch;

use crate::config::Config;
use crate::run::parts::StartError;

/// Only saves reading the log: for commands that look at the chain, and for finding peers.
const COPY: &str = "latest.rules";

/// The latest rules that a configuration leads to, in which its trustee has the keys that its
/// rules file names. The configuration is held against that file.
///
/// # Errors
/// [`StartError::Rules`], or [`StartError::Config`] when they differ.
pub fn configured_rules(config: &Config) -> Result<Arc<Rules>, StartError> {
    let named = pinned_rules(config)?;
    config.check(&named)?;
    let copy = read_rules(&config.node.data_dir.join(COPY)).ok();
    let copy = copy.filter(|copy| copy.find(&named.digest()).is_some());
    let mut later = copy.iter().flat_map(Rules::history);
    let latest = later.find(|rules| rules.keeps(&named, &config.node.node_id));
    Ok(latest.unwrap_or(&named).clone())
}

/// The rules in a configuration's file, if they are of the cluster that it pins.
pub(crate) fn pinned_rules(config: &Config) -> Result<Arc<Rules>, StartError> {
    let (path, pinned) = (&config.consensus.rules_path, config.consensus.cluster_id);
    let wrong = |reason| StartError::Rules {
        path: path.clone(),
        reason,
    };
    let rules = read_rules(path).map_err(wrong)?;
    if rules.cluster_id() != pinned {
        return Err(wrong(format!(
            "these rules are of cluster {}, but {pinned} is pinned: use the rules of the pinned cluster, or pin this one with `quorate rules accept`",
            rules.cluster_id()
        )));
    }
    Ok(rules)
}

/// The latest rules that a running node knows, for all its parts.
#[derive(Clone, Debug)]
pub(crate) struct InForce(watch::Sender<Arc<Rules>>);

impl InForce {
    pub(crate) fn new(rules: Arc<Rules>) -> Self {
        Self(watch::Sender::new(rules))
    }

    pub(crate) fn get(&self) -> Arc<Rules> {
        self.0.borrow().clone()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Arc<Rules>> {
        self.0.subscribe()
    }

    /// Takes those of the log, unless that is only read again up to what is known.
    pub(crate) fn learn(&self, rules: &Arc<Rules>) {
        if self.get().find(&rules.digest()).is_none() {
            self.0.send_replace(rules.clone());
        }
    }

    /// Calls `begin` once for each member but `own`, now and whenever one joins.
    pub(crate) async fn for_each_peer(self, own: NodeId, mut begin: impl FnMut(NodeId)) {
        let (mut changes, mut known) = (self.0.subscribe(), BTreeSet::from([own]));
        loop {
            for member in self.get().members() {
                if known.insert(member.node_id.clone()) {
                    begin(member.node_id.clone());
                }
            }
            // The sender is this one's own.
            let _ = changes.changed().await;
        }
    }

    /// Keeps the copy in a data directory up to date.
    pub(crate) async fn copy_to(self, data_dir: impl AsRef<Path>) {
        let (path, mut changes) = (data_dir.as_ref().join(COPY), self.0.subscribe());
        loop {
            let rules = self.get();
            // One that is cut short proves an earlier epoch, or is passed over.
            if rules.epoch() > 1
                && let Err(error) = tokio::fs::write(&path, rules.proof().encode_to_vec()).await
            {
                tracing::warn!(%error, "rules.not_copied: `quorate chain check` may go by older rules");
            }
            let _ = changes.changed().await;
        }
    }
}
