//! The rules that a node starts with: those of its file, or a later copy in its data directory.

use std::sync::Arc;

use quorate_crypto::genesis::read_rules;
use quorate_protocol::Rules;

use crate::config::Config;
use crate::run::parts::StartError;
use crate::shared::rules::COPY;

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
