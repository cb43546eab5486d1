//! Shares the rules in force with all parts of a node, and keeps a copy in the data
//! directory. The replicated log determines which rules are in force.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use prost::Message as _;
use quorate_crypto::file;
use quorate_protocol::{NodeId, Rules};
use quorate_tasks::Handle;
use tokio::sync::watch;

/// The latest rules that a running node knows, for all its parts.
#[derive(Clone, Debug)]
pub struct InForce(watch::Sender<Arc<Rules>>);

impl InForce {
    /// Begins with the rules that the node starts with.
    pub fn new(rules: Arc<Rules>) -> Self {
        Self(watch::Sender::new(rules))
    }

    /// The latest rules.
    pub fn get(&self) -> Arc<Rules> {
        self.0.borrow().clone()
    }

    /// Wakes when the node learns later rules.
    pub fn watch(&self) -> watch::Receiver<Arc<Rules>> {
        self.0.subscribe()
    }

    /// Adopts the rules of the log, unless they are already known, as happens during a replay.
    pub fn learn(&self, rules: &Arc<Rules>) {
        if self.get().find(&rules.digest()).is_none() {
            self.0.send_replace(rules.clone());
        }
    }

    /// Calls `begin` once for each member but `own`, now and whenever one joins. The tasks that it
    /// starts end with this one, so that a restart does not double them.
    pub async fn for_each_peer(self, own: NodeId, mut begin: impl FnMut(NodeId) -> Handle) {
        let (mut changes, mut known) = (self.0.subscribe(), BTreeSet::from([own]));
        let mut tasks = Vec::new();
        loop {
            for member in self.get().members() {
                if known.insert(member.node_id.clone()) {
                    tasks.push(begin(member.node_id.clone()).owned());
                }
            }
            // This cannot fail, because `self` holds the sender.
            let _ = changes.changed().await;
        }
    }

    /// Keeps the copy in a data directory up to date.
    pub async fn copy_to(self, data_dir: impl AsRef<Path>) {
        let (path, mut changes) = (
            data_dir.as_ref().join(quorate_files::LATEST_RULES),
            self.0.subscribe(),
        );
        loop {
            let rules = self.get();
            if rules.epoch() > 1 {
                let path = path.clone();
                // This fails only when the node is stopping.
                let _ = tokio::task::spawn_blocking(move || save(&path, &rules)).await;
            }
            let _ = changes.changed().await;
        }
    }
}

/// Saves rules that are decided but not in force, for `quorate chain recover`. Their handover can
/// execute even if the cluster never learns of it. Each change has its own file, because a change
/// that seemed to have failed can still execute when the chain undoes blocks.
pub fn save_decided(data_dir: &Path, next: &Rules) {
    let (epoch, digest) = (next.epoch(), next.digest().to_string());
    let path = data_dir.join(quorate_files::DECIDED_RULES.with(&format!("{epoch}-{digest:.16}")));
    if next.settlement().has_owners() && !path.exists() {
        save(&path, next);
    }
}

fn save(path: &Path, rules: &Rules) {
    if let Err(error) = file::write_atomic(path, &rules.file().encode_to_vec(), file::PUBLIC) {
        // Manual: The node could not write `latest.rules` or `decided-*.rules` in `data_dir`, so
        // `quorate chain check` and `quorate chain recover` may find only older rules.
        tracing::warn!(%error, "rules.not_copied: `chain check` and `chain recover` may find only \
             outdated rules");
    }
}
