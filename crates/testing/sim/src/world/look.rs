//! Read-only access to a world, for the invariants and the trace.

use quorate_engine::Now;
use quorate_protocol::NodeId;
use quorate_testkit::{Cluster, NOW};

use super::chain::Mined;
use super::multisig::Multisig;
use super::safe::SafeChain;
use super::store::Store;
use super::{Client, Machine, World};
use crate::plan::Plan;

impl World {
    /// The plan that runs.
    pub fn plan(&self) -> &Plan {
        &self.plan
    }

    /// The members and their keys.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Milliseconds from the start.
    pub fn now_ms(&self) -> u64 {
        self.now
    }

    /// The true time: milliseconds since the Unix epoch.
    pub fn true_wall(&self) -> u64 {
        NOW + self.now
    }

    /// The wall clock of a machine.
    pub fn wall(&self, place: usize) -> u64 {
        self.now_of(&self.places[place]).wall_ms
    }

    pub(super) fn now_of(&self, place: &Machine) -> Now {
        let off_ms = place.clock_off_ms + place.clock_jump_ms;
        Now {
            wall_ms: self.true_wall().saturating_add_signed(off_ms),
            mono_ms: self.now,
        }
    }

    /// How many events engines were given. What an engine wants is judged before the next.
    pub fn events(&self) -> u64 {
        self.events
    }

    /// The machines; member `i`'s first is at index `i`.
    pub fn places(&self) -> &[Machine] {
        &self.places
    }

    /// The id of a machine's member.
    pub fn node_id(&self, place: usize) -> &NodeId {
        &self.places[place].node_id
    }

    /// A machine's member lies.
    pub fn is_liar(&self, place: usize) -> bool {
        self.is_liar_member(self.places[place].member)
    }

    /// A member lies.
    pub fn is_liar_member(&self, member: usize) -> bool {
        self.plan.liars.contains_key(&member)
    }

    /// A member has lost what it had written, once at least.
    pub fn has_forgotten(&self, member: usize) -> bool {
        self.forgetful.contains(&member)
    }

    /// A member, by id, lies.
    pub fn is_liar_id(&self, node_id: &NodeId) -> bool {
        let member = self.cluster.index(node_id);
        member.is_some_and(|member| self.is_liar_member(member))
    }

    /// The members that do not lie.
    pub fn honest(&self) -> impl Iterator<Item = usize> + '_ {
        (0..self.cluster.n())
            .filter(|member| !self.is_liar_member(*member) && self.is_member(*member))
    }

    /// The store's logs.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The chain on which trustees own the paying account, if it is such a one.
    pub fn safe(&self) -> Option<&SafeChain> {
        self.safe.as_ref()
    }

    pub(crate) fn multisig(&self) -> Option<&Multisig> {
        self.multisig.as_ref()
    }

    /// Whether the chain itself demands the signatures of t trustees.
    pub(crate) fn has_owners(&self) -> bool {
        self.safe.is_some() || self.multisig.is_some()
    }

    /// When such a chain last undid a final block.
    pub(crate) fn broken_ms(&self) -> Option<u64> {
        self.safe()
            .and_then(SafeChain::broken_ms)
            .or_else(|| self.multisig()?.broken_ms)
    }

    /// What the chain has in its blocks, by nonce.
    pub fn mined(&self) -> impl Iterator<Item = &Mined> {
        let safe = self.safe.iter().flat_map(SafeChain::done);
        let multisig = self.multisig.iter().flat_map(|it| &it.done);
        safe.chain(multisig).chain(self.chain.mined())
    }

    /// Whether so few endpoints lie that any t equal observations include a true one.
    pub fn sees_clearly(&self) -> bool {
        let misled = self.faults.misled.iter();
        let misled = misled.filter(|member| !self.is_liar_member(**member));
        misled.count() + self.plan.liars.len() < self.least_threshold()
    }

    /// Whether a member's own endpoint has made things up.
    pub fn is_misled(&self, member: usize) -> bool {
        self.faults.misled.contains(&member)
    }

    /// The clients so far.
    pub fn clients(&self) -> &[Client] {
        &self.clients
    }

    /// The members that were able to vote on [`crate::tx::Tx::LAST`] when they were
    /// asked to, if they were.
    pub fn asked_once_more(&self) -> Option<&[usize]> {
        self.once_more.as_deref()
    }

    /// The faults are over.
    pub fn is_calm(&self) -> bool {
        self.calm
    }
}
