//! The rules document, which names the members and says how they decide.
//!
//! The document of epoch 1, the genesis, needs no proof because its digest is the cluster id.
//! [`crate::proof::verify_rules`] verifies the later epochs.

pub mod attempt;
pub mod batches;
mod change;
mod file;
mod member;
pub mod multisig;
mod read;
pub mod sends;
mod settings;
pub mod settlement;
pub mod small_fee;

use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message;

use self::attempt::Exclusion;
use self::settlement::{Chains, Settlement};
use crate::choice::Value;
use crate::ids::{ClusterId, Head, NodeId, RulesDigest, TxId, check_cluster_name};
use crate::payment::{Action, Asset, Kind};

use crate::verifier::{Domain, Verifier};
use crate::wire::{self, DissentPolicy, RulesDocument, SilencePolicy};

pub use change::{Change, MAX_CHANGES};
pub use member::{Member, open_member};
pub use read::chain_of;
use read::{CheckedChain, derived_account, read_chain, read_members};
pub use settings::Settings;

/// The most members that a cluster may have.
pub const MAX_MEMBERS: usize = 200;

/// The most bytes a rules document may have.
pub const MAX_DOCUMENT_LEN: usize = 256 * 1024;

/// The protocol version that a cluster starts with, unless its genesis names or implies another.
pub const FIRST_PROTOCOL: u32 = 3;
/// The lowest protocol version that a genesis can name. Older nodes cannot read such a genesis.
pub const LEAST_NAMED_PROTOCOL: u32 = 9;

/// Why a rules document or a member record was refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RulesError {
    /// More bytes than a document may have.
    #[error("a rules document of {0} bytes is too large")]
    TooLarge(usize),
    /// Not a document.
    #[error("the rules document cannot be decoded: {0}")]
    Undecodable(String),
    /// Decodes, but is not what its own re-encoding gives.
    #[error("the rules document's bytes are not canonical")]
    NotCanonical,
    /// A field has an invalid value.
    #[error("{field}: {reason}")]
    Field {
        /// The field's name in the .proto file.
        field: &'static str,
        /// What is wrong with it.
        reason: String,
    },
    /// A member record that its own keys did not sign.
    #[error("the record of {0} is not signed by all of its keys")]
    NoPossession(NodeId),
    /// A key is malformed, or is so weak that one signature can match many messages.
    #[error("a key of {0} is weak or malformed")]
    WeakKey(NodeId),
    /// The genesis does not have the digest that was pinned.
    #[error("these rules belong to cluster {found}, not to the pinned cluster {pinned}")]
    OtherCluster {
        /// The genesis' digest.
        found: ClusterId,
        /// What was expected.
        pinned: ClusterId,
    },
}

/// Refuses a field of a rules document.
pub fn wrong<T>(field: &'static str, reason: impl Into<String>) -> Result<T, RulesError> {
    let reason = reason.into();
    Err(RulesError::Field { field, reason })
}

/// Returns the number in a field if it is within these bounds, and otherwise refuses the field.
pub fn within(field: &'static str, found: u64, least: u64, most: u64) -> Result<u64, RulesError> {
    if (least..=most).contains(&found) {
        return Ok(found);
    }
    wrong(field, format!("must be {least} to {most}, not {found}"))
}

/// The digest of a document: BLAKE3-256 of the rules tag and the bytes.
pub fn digest_of(document: &[u8]) -> RulesDigest {
    let mut hasher = blake3::Hasher::new();
    hasher.update(Domain::Rules.tag()).update(document);
    RulesDigest(*hasher.finalize().as_bytes())
}

/// A validated rules document, linked to the documents of all earlier epochs.
#[derive(Clone, Debug)]
pub struct Rules {
    previous: Option<Arc<Rules>>,
    /// The document, and what proves that it came into force.
    link: wire::RulesLink,
    /// The segment of the replicated log that began this epoch, if it is known.
    handover_segment: Option<Head>,
    first_protocol: u32,
    cluster_id: ClusterId,
    digest: RulesDigest,
    cluster_name: String,
    epoch: u64,
    predecessor: Option<RulesDigest>,
    members: BTreeMap<NodeId, Member>,
    threshold: usize,
    dissent: DissentPolicy,
    silence: SilencePolicy,
    vote_timeout_ms: u64,
    settle_window_ms: u64,
    clock_skew_ms: u64,
    chain: wire::ChainTarget,
    settlement: Arc<dyn Settlement>,
    chains: Chains,
}

/// Comparing digests is enough, because a digest covers the document and all earlier ones.
impl PartialEq for Rules {
    fn eq(&self, other: &Self) -> bool {
        self.digest == other.digest
    }
}

impl Eq for Rules {}

impl Rules {
    /// Reads a genesis document; its digest is the cluster id.
    ///
    /// # Errors
    /// [`RulesError`], the first that applies.
    pub fn genesis(
        document: &[u8],
        chains: Chains,
        verifier: &dyn Verifier,
    ) -> Result<Self, RulesError> {
        let rules = Self::read(document, None, chains, verifier)?;
        within("epoch", rules.epoch, 1, 1)?;
        rules.check_succession(&rules.chain)?;
        rules.check_account()?;
        Ok(rules)
    }

    /// The creator of an account can hide extra owners in it, so only the derived address is
    /// accepted.
    fn check_account(&self) -> Result<(), RulesError> {
        match derived_account(&self.decoded(), self.chains) {
            Some(account) if account != self.chain.account => wrong(
                "chain.account",
                format!(
                    "must be the address that is derived from the rest of the document: {account}"
                ),
            ),
            _ => Ok(()),
        }
    }

    /// Checks what follows from whether the account has changed since the previous epoch.
    fn check_succession(&self, old: &wire::ChainTarget) -> Result<(), RulesError> {
        let new = &self.chain;
        if old.account == new.account && !new.handover_assets.is_empty() {
            return wrong(
                "chain.handover_assets",
                "must be empty unless the account changes",
            );
        }
        // An anchor moves with the money. A sequence or a salt belongs to one address.
        let stays = self
            .exclusion()
            .is_some_and(|exclusion| exclusion != Exclusion::Anchor);
        if stays && old.account != new.account && old.start == new.start {
            return wrong("chain.start", "must change with the account");
        }
        Ok(())
    }

    /// How the chain lets only one attempt of a nonce execute, if it has attempts.
    pub fn exclusion(&self) -> Option<Exclusion> {
        Some(self.settlement.attempts()?.exclusion())
    }

    /// Reads the document of a later epoch. Whether the epoch before decided it is
    /// checked by [`crate::proof::verify_rules`].
    ///
    /// # Errors
    /// [`RulesError`], the first that applies.
    pub fn successor(&self, document: &[u8], verifier: &dyn Verifier) -> Result<Self, RulesError> {
        let next = Self::read(document, Some(self.cluster_id), self.chains, verifier)?;
        within("epoch", next.epoch, self.epoch + 1, self.epoch + 1)?;
        if next.predecessor != Some(self.digest) {
            return wrong(
                "predecessor",
                "is not the digest of the previous epoch's rules",
            );
        }
        if next.cluster_name != self.cluster_name {
            return wrong("cluster_name", "must not change");
        }
        let old = &self.chain;
        let new = &next.chain;
        let follows_members = self.settlement.attempts().is_some();
        if follows_members {
            next.check_account()?;
            next.check_succession(old)?;
        }
        let moves = (&old.chain_id, &old.cosmos) != (&new.chain_id, &new.cosmos)
            || old.account != new.account && !follows_members
            || old.adopted != new.adopted
            || old.adopted && old.first_nonce != new.first_nonce;
        if old.kind != new.kind || moves && self.settlement.has_owners() {
            return wrong("chain", "the chain and the paying account must not change");
        }
        let previous = Some(Arc::new(self.clone()));
        Ok(Self { previous, ..next })
    }

    /// Attaches the proof that these rules came into force. The caller must have verified it.
    pub(crate) fn enacted(
        mut self,
        justification: Option<wire::DecisionProof>,
        observations: Vec<wire::SignedStatement>,
    ) -> Self {
        self.link.justification = justification;
        self.link.observations = observations;
        self
    }

    /// The rules of the epoch before; none for the genesis.
    pub fn previous(&self) -> Option<&Arc<Self>> {
        self.previous.as_ref()
    }

    /// These rules and all before them, the latest first.
    pub fn history(self: &Arc<Self>) -> impl Iterator<Item = &Arc<Self>> {
        std::iter::successors(Some(self), |rules| rules.previous())
    }

    /// The genesis.
    pub fn first(self: &Arc<Self>) -> &Arc<Self> {
        self.history().last().unwrap_or(self)
    }

    /// These rules or earlier ones, by their digest.
    pub fn find(self: &Arc<Self>, digest: &RulesDigest) -> Option<&Arc<Self>> {
        self.history().find(|rules| rules.digest == *digest)
    }

    /// The document, and what proves that it came into force.
    pub fn link(&self) -> &wire::RulesLink {
        &self.link
    }

    /// The chain of documents from the genesis to these rules, for a third party to verify.
    pub fn proof(&self) -> wire::RulesChain {
        let all = std::iter::successors(Some(self), |rules| rules.previous.as_deref());
        let mut links: Vec<_> = all.map(|rules| rules.link.clone()).collect();
        links.reverse();
        wire::RulesChain { links }
    }

    /// Whether `node_id` is a member of both these rules and `other`, with the same keys.
    #[inline]
    pub fn keeps(&self, other: &Self, node_id: &NodeId) -> bool {
        let own = self.member(node_id);
        own.is_some() && (self == other || own == other.member(node_id))
    }

    /// If `cluster_id` is `None`, the document is read as a genesis.
    fn read(
        document: &[u8],
        cluster_id: Option<ClusterId>,
        chains: Chains,
        verifier: &dyn Verifier,
    ) -> Result<Self, RulesError> {
        if document.len() > MAX_DOCUMENT_LEN {
            return Err(RulesError::TooLarge(document.len()));
        }
        let wire =
            RulesDocument::decode(document).map_err(|e| RulesError::Undecodable(e.to_string()))?;
        // Decoding skips unknown fields, so two readers could otherwise find different rules under
        // one digest.
        if wire.encode_to_vec() != document {
            return Err(RulesError::NotCanonical);
        }
        check_cluster_name(&wire.cluster_name).or_else(|e| wrong("cluster_name", e.to_string()))?;
        let predecessor = match (wire.epoch, &*wire.predecessor) {
            (0, _) => return wrong("epoch", "must be at least 1"),
            (1, []) => None,
            (1, _) => return wrong("predecessor", "must be empty in a genesis"),
            (_, bytes) => Some(
                RulesDigest::try_from(bytes).or_else(|e| wrong("predecessor", e.to_string()))?,
            ),
        };
        let members = read_members(&wire, verifier)?;
        let threshold =
            within("threshold", wire.threshold.into(), 1, members.len() as u64)? as usize;
        if wire.dissent() == DissentPolicy::Unspecified {
            return wrong("dissent", "unknown or unspecified");
        }
        if wire.silence() == SilencePolicy::Unspecified {
            return wrong("silence", "unknown or unspecified");
        }
        let digest = digest_of(document);
        let CheckedChain {
            target: chain,
            settlement,
        } = read_chain(wire.chain.as_ref(), &members, threshold, chains)?;
        let first_protocol = match wire.first_protocol {
            0 => settlement.implied_protocol(),
            named @ LEAST_NAMED_PROTOCOL.. => named,
            _ => {
                return wrong(
                    "first_protocol",
                    format!("must be absent or at least {LEAST_NAMED_PROTOCOL}"),
                );
            }
        };
        Ok(Self {
            cluster_id: cluster_id.unwrap_or(ClusterId(digest.0)),
            digest,
            previous: None,
            handover_segment: None,
            first_protocol,
            link: wire::RulesLink {
                document: document.to_vec(),
                ..wire::RulesLink::default()
            },
            epoch: wire.epoch,
            predecessor,
            members,
            threshold,
            dissent: wire.dissent(),
            silence: wire.silence(),
            vote_timeout_ms: within("vote_timeout_ms", wire.vote_timeout_ms, 100, 86_400_000)?,
            settle_window_ms: within("settle_window_ms", wire.settle_window_ms, 0, 60_000)?,
            clock_skew_ms: within("clock_skew_ms", wire.clock_skew_ms, 100, 300_000)?,
            chain,
            settlement,
            chains,
            cluster_name: wire.cluster_name,
        })
    }

    /// The cluster these rules belong to.
    pub fn cluster_id(&self) -> ClusterId {
        self.cluster_id
    }

    /// The document's digest.
    pub fn digest(&self) -> RulesDigest {
        self.digest
    }

    /// The document's canonical bytes.
    pub fn document(&self) -> &[u8] {
        &self.link.document
    }

    /// The protocol version that is in force from the first segment on.
    pub fn first_protocol(&self) -> u32 {
        self.first_protocol
    }

    /// The cluster's name.
    pub fn cluster_name(&self) -> &str {
        &self.cluster_name
    }

    /// The epoch; 1 is the genesis.
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// A member by its id.
    pub fn member(&self, node_id: &NodeId) -> Option<&Member> {
        self.members.get(node_id)
    }

    /// Whether there is such a member.
    pub fn is_member(&self, node_id: &NodeId) -> bool {
        self.members.contains_key(node_id)
    }

    /// The members, ascending by id.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    /// N: how many members there are.
    pub fn total(&self) -> usize {
        self.members.len()
    }

    /// t: the number of votes that decide a ballot.
    pub fn threshold(&self) -> usize {
        self.threshold
    }

    /// f: Byzantine trustees tolerated, `floor((N - t) / 2)`.
    pub fn tolerated(&self) -> usize {
        (self.total() - self.threshold) / 2
    }

    /// N − t + 1: the number of votes that start a ballot. That many members could block it anyway.
    pub fn starters(&self) -> usize {
        self.total() - self.threshold + 1
    }

    /// The policy for dissenting votes.
    pub fn dissent(&self) -> DissentPolicy {
        self.dissent
    }

    /// The policy for members that do not vote.
    pub fn silence(&self) -> SilencePolicy {
        self.silence
    }

    /// From the vote that starts a ballot to its deadline, in milliseconds.
    pub fn vote_timeout_ms(&self) -> u64 {
        self.vote_timeout_ms
    }

    /// From the threshold to the reservation, in milliseconds.
    pub fn settle_window_ms(&self) -> u64 {
        self.settle_window_ms
    }

    /// What two clocks may differ by, in milliseconds.
    pub fn clock_skew_ms(&self) -> u64 {
        self.clock_skew_ms
    }

    /// The vote timeout + 2 × skew, in milliseconds. It limits the age of a vote that is recorded,
    /// the life of an unstarted ballot, and the time between two choices that count as double
    /// voting. A node that lost its sign guard waits somewhat longer than this.
    pub fn vote_lifetime_ms(&self) -> u64 {
        self.vote_timeout_ms + 2 * self.clock_skew_ms
    }

    /// Where decided values go.
    pub fn chain(&self) -> &wire::ChainTarget {
        &self.chain
    }

    /// How decided values take effect.
    pub fn settlement(&self) -> &dyn Settlement {
        &*self.settlement
    }

    /// The kinds of chain with which these rules were read.
    pub fn chains(&self) -> Chains {
        self.chains
    }

    /// What a value pays or calls, if this cluster votes on payments and can carry the value out.
    pub fn payment(&self, value: &Value) -> Option<Action> {
        let action = self.settlement.payments()?.decode(value)?;
        self.settlement.check(value).ok()?;
        Some(action)
    }

    /// Decodes a value of any kind, as a policy sees it.
    pub fn action(&self, tx_id: &TxId, value: &Value) -> Action {
        match value {
            _ if tx_id.is_rules() => Action::plain(Kind::Rules),
            Value::Number(number) => Action {
                asset: Some(Asset::Number),
                units: (*number).into(),
                ..Action::plain(Kind::Number)
            },
            Value::Data(_) => {
                let decoded = self
                    .settlement
                    .payments()
                    .and_then(|format| format.decode(value));
                decoded.unwrap_or(Action::plain(Kind::Bytes))
            }
        }
    }

    /// A human-readable form of a value. A call is described by what it does. This text is part of
    /// a ballot's stored reason, so it must not change between versions.
    pub fn words(&self, value: &Value) -> String {
        self.settlement
            .words(value)
            .unwrap_or_else(|| value.to_string())
    }

    /// The exact bytes that are sent for a decided value. They are empty for a value that the chain
    /// cannot use, but votes for such a value are refused.
    pub fn payload(&self, tx_id: &TxId, value: &Value) -> Vec<u8> {
        self.settlement.payload(self, tx_id, value)
    }

    /// A summary of these rules for clients.
    pub fn summary(&self) -> wire::RulesSummary {
        wire::RulesSummary {
            total_nodes: self.total() as u32,
            threshold: self.threshold as u32,
            tolerated: self.tolerated() as u32,
            dissent: self.dissent.into(),
            digest: self.digest.0.to_vec(),
            epoch: self.epoch,
            encoding: self.chain.encoding,
        }
    }
}

/// Derives the paying account from the rest of a genesis and writes it into the document, if the
/// trustees own the account.
pub fn name_account(document: &mut RulesDocument, chains: Chains) {
    if let Some(account) = derived_account(document, chains) {
        document.chain.get_or_insert_default().account = account;
    }
}
