//! Chooses the rules that a node starts with: those of its rules file, or a later version
//! that it has saved in its data directory.

use std::sync::Arc;

use quorate_chains::genesis::read_rules;
use quorate_node_common::config::Config;
use quorate_protocol::{Rules, command};

use crate::run::parts::StartError;

/// Returns the latest known rules in which this trustee still has the keys that its rules
/// file names. The configuration is checked against that file.
///
/// # Errors
/// [`StartError::Rules`], or [`StartError::Config`] if the configuration contradicts the
/// file.
pub fn configured_rules(config: &Config) -> Result<Arc<Rules>, StartError> {
    let named = pinned_rules(config)?;
    config.check(&named)?;
    let copy = read_rules(&config.node.data_dir.join(quorate_files::LATEST_RULES)).ok();
    let copy = copy
        .filter(|copy| continues(copy, &named))
        .and_then(|copy| copy.with_handovers(&named.file().handovers));
    let mut later = copy.iter().flat_map(Rules::history);
    let latest = later.find(|rules| rules.keeps(&named, &config.node.node_id));
    Ok(latest.unwrap_or(&named).clone())
}

/// Whether the saved copy continues the rules file on the same branch of the replicated log. The
/// file wins, because the node could have saved the copy while a store showed it another branch.
fn continues(copy: &Arc<Rules>, named: &Arc<Rules>) -> bool {
    copy.find(&named.digest()).is_some_and(|copy| {
        std::iter::zip(copy.history(), named.history())
            .filter_map(|(copy, named)| copy.handover_segment().zip(named.handover_segment()))
            .all(|(saved, named)| saved == named)
    })
}

/// The rules in a configuration's file, if they are of the cluster that it pins.
///
/// # Errors
/// [`StartError::Rules`].
pub fn pinned_rules(config: &Config) -> Result<Arc<Rules>, StartError> {
    let (path, pinned) = (&config.consensus.rules_path, config.consensus.cluster_id);
    let wrong = |reason| StartError::Rules {
        path: path.clone(),
        reason,
    };
    let rules = read_rules(path).map_err(wrong)?;
    if rules.cluster_id() != pinned {
        return Err(wrong(format!(
            "these rules belong to cluster {}, but {pinned} is pinned in consensus.cluster_id: \
             use the rules of the pinned cluster, or get the cluster id from the other trustees \
             and pin these rules with {}",
            rules.cluster_id(),
            command!(
                "quorate rules accept {} --cluster-id CLUSTER_ID --config FILE",
                path
            )
        )));
    }
    Ok(rules)
}
