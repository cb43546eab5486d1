//! The rules that a store needs to know: whose keys are whose, and what a third party
//! needs to check a proof.

use std::sync::{Arc, PoisonError, RwLock};

use quorate_protocol::rules::Member;
use quorate_protocol::wire::RulesChain;
use quorate_protocol::{ClusterId, NodeId, PeerId, Rules, RulesDigest};

/// The latest rules that are known, with those before them. Copies learn together.
#[derive(Clone, Debug)]
pub struct Lineage(Arc<RwLock<Arc<Rules>>>);

impl Lineage {
    fn rules(&self) -> Arc<Rules> {
        self.0
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Whoever derives entries tells their rules here before it hands them over.
    pub fn learn(&self, rules: &Arc<Rules>) {
        let mut known = self.0.write().unwrap_or_else(PoisonError::into_inner);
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

    /// Whether a key was a member's in some epoch. None: that it had no key then.
    pub(crate) fn had_key(&self, node_id: &NodeId, peer_id: Option<&PeerId>) -> bool {
        let had = |rules: &Arc<Rules>| rules.member(node_id).map(|it| &it.peer_id) == peer_id;
        match peer_id {
            Some(_) => self.rules().history().any(had),
            None => had(self.rules().first()),
        }
    }

    /// The chain up to the rules with this digest; whole when they are unknown.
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
