//! Gives the audit store access to the cluster's rules of all epochs.
//!
//! The store needs the rules to map keys to members, and to build proofs that a third party can
//! verify.

use std::sync::Arc;

use parking_lot::RwLock;
use quorate_protocol::rules::Member;
use quorate_protocol::wire::RulesChain;
use quorate_protocol::{ClusterId, NodeId, PeerId, Rules, RulesDigest};

/// The latest known rules and all earlier rules. Clones share the same state.
#[derive(Clone, Debug)]
pub struct Lineage(Arc<RwLock<Arc<Rules>>>);

impl Lineage {
    fn rules(&self) -> Arc<Rules> {
        self.0.read().clone()
    }

    /// Records newer rules. Call this before passing the store any entries that depend on them.
    pub fn learn(&self, rules: &Arc<Rules>) {
        let mut known = self.0.write();
        if known.find(&rules.digest()).is_none() {
            *known = rules.clone();
        }
    }

    /// The cluster.
    pub fn cluster_id(&self) -> ClusterId {
        self.rules().cluster_id()
    }

    /// The members of the genesis; the log brings the others.
    pub(crate) fn founders(&self) -> Vec<Member> {
        self.rules().first().members().cloned().collect()
    }

    /// A member under the rules with this digest.
    pub(crate) fn member(&self, digest: &RulesDigest, node_id: &NodeId) -> Option<Member> {
        self.rules().find(digest)?.member(node_id).cloned()
    }

    /// A member under the latest rules that have it.
    pub(crate) fn latest(&self, node_id: &NodeId) -> Option<Member> {
        self.rules()
            .history()
            .find_map(|rules| rules.member(node_id))
            .cloned()
    }

    /// Returns whether the key belonged to this member in any epoch. For a `peer_id` of `None`,
    /// returns whether the node was absent from the genesis rules.
    pub(crate) fn had_key(&self, node_id: &NodeId, peer_id: Option<&PeerId>) -> bool {
        let had = |rules: &Arc<Rules>| rules.member(node_id).map(|it| &it.peer_id) == peer_id;
        match peer_id {
            Some(_) => self.rules().history().any(had),
            None => had(self.rules().first()),
        }
    }

    /// Returns the chain of rules up to this digest, or the whole chain if the digest is unknown.
    pub(crate) fn chain_to(&self, digest: Option<RulesDigest>) -> RulesChain {
        let rules = self.rules();
        digest
            .and_then(|digest| rules.find(&digest))
            .unwrap_or(&rules)
            .proof()
    }
}

impl From<Arc<Rules>> for Lineage {
    fn from(rules: Arc<Rules>) -> Self {
        Self(Arc::new(RwLock::new(rules)))
    }
}
