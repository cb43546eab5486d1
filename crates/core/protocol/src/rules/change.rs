//! Changes of rules between epochs. This module checks that a proposed change is allowed, and lists
//! the differences.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use prost::Message as _;

use super::{Member, Rules, RulesError, Settings, name_account, wrong};
use crate::attempt::Exclusion;
use crate::ids::NodeId;
use crate::verifier::Verifier;
use crate::wire::{RulesDocument, SignedMemberRecord};

/// The maximum number of changes in one epoch. On Ethereum they must all fit in one decision, which
/// is limited to 16 KiB.
pub const MAX_CHANGES: usize = 32;

const STARTING_POINT: &str = "the starting point";

/// One difference from the previous epoch. Its `Display` text is stored in events, so it must not
/// change between versions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A new member.
    Added(NodeId),
    /// A member that was removed.
    Removed(NodeId),
    /// The same member with new keys.
    Rekeyed(NodeId),
    /// t: before, and after.
    Threshold(usize, usize),
    /// The assets that move to the new account.
    Handover(Vec<String>),
    /// One of the [`Settings`], or the starting point.
    Setting {
        /// Which one.
        name: &'static str,
        /// The old value.
        from: String,
        /// The new value.
        to: String,
    },
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Added(node_id) => write!(f, "{node_id} joins"),
            Self::Removed(node_id) => write!(f, "{node_id} leaves"),
            Self::Rekeyed(node_id) => write!(f, "{node_id} gets new keys"),
            Self::Threshold(from, to) => write!(f, "t goes from {from} to {to}"),
            Self::Handover(assets) => write!(f, "the handover moves {}", assets.join(" and ")),
            Self::Setting { name, from, to } => write!(f, "{name} goes from {from} to {to}"),
        }
    }
}

impl Member {
    fn shares_a_key(&self, other: &Self) -> bool {
        let keys = [&other.vote_key, &other.node_key];
        keys.contains(&&self.vote_key)
            || keys.contains(&&self.node_key)
            || self.chain_key.is_some() && self.chain_key == other.chain_key
    }
}

impl Rules {
    pub(super) fn decoded(&self) -> RulesDocument {
        // It was decoded when it was read.
        RulesDocument::decode(self.document()).unwrap_or_default()
    }

    /// The members' records, as they signed them.
    pub fn records(&self) -> BTreeMap<NodeId, SignedMemberRecord> {
        self.members
            .keys()
            .cloned()
            .zip(self.decoded().members)
            .collect()
    }

    /// The next epoch's document, with these members, this t and these settings. Nothing is checked.
    pub fn amended(
        &self,
        records: BTreeMap<NodeId, SignedMemberRecord>,
        threshold: usize,
        settings: Settings,
    ) -> Vec<u8> {
        self.amended_from(records, threshold, settings, (&self.chain.start, &[]))
    }

    /// Like [`Self::amended`], with a starting point for the account's attempts, and the assets of
    /// its handover.
    pub fn amended_from(
        &self,
        records: BTreeMap<NodeId, SignedMemberRecord>,
        threshold: usize,
        settings: Settings,
        (start, handover_assets): (&str, &[String]),
    ) -> Vec<u8> {
        let mut document = RulesDocument {
            epoch: self.epoch + 1,
            predecessor: self.digest.0.to_vec(),
            members: records.into_values().collect(),
            threshold: u32::try_from(threshold).unwrap_or(u32::MAX),
            ..self.decoded()
        };
        settings.write_to(&mut document);
        let chain = document.chain.get_or_insert_default();
        chain.start = start.into();
        chain.handover_assets = handover_assets.into();
        if self.settlement.attempts().is_some() {
            name_account(&mut document, self.chains);
        }
        document.encode_to_vec()
    }

    /// Reads a document that is proposed for the next epoch.
    ///
    /// # Errors
    /// [`RulesError`] as for [`Rules::successor`]. Also if the document changes nothing, has too
    /// many changes, changes anything but members, t and [`Settings`], or reuses an earlier key.
    pub fn proposed(
        self: &Arc<Self>,
        document: &[u8],
        verifier: &dyn Verifier,
    ) -> Result<Self, RulesError> {
        let next = self.successor(document, verifier)?;
        let start = &next.chain.start;
        // An earlier starting point already stands for another nonce.
        let is_used = start.is_empty() || self.history().any(|rules| rules.chain.start == *start);
        if next.starts_afresh() && is_used {
            return wrong(
                "chain.start",
                "must be a starting point that no earlier rules have named",
            );
        }
        // This guarantees that `rules diff` shows every change.
        let account = (&**start, &*next.chain.handover_assets);
        if self.amended_from(next.records(), next.threshold, next.settings(), account) != document {
            return wrong(
                "document",
                "the first protocol, the clock skew, the chain and the paying account cannot change",
            );
        }
        match next.changes().len() {
            0 => return wrong("document", "changes nothing"),
            1..=MAX_CHANGES => {}
            _ => {
                return wrong(
                    "members",
                    format!("at most {MAX_CHANGES} changes are allowed at once"),
                );
            }
        }
        // Otherwise a stolen key could become valid again, even in ballots of its old epoch.
        for new in next.members_not_in(self) {
            let mut earlier = self.history().flat_map(|rules| rules.members());
            if let Some(old) = earlier.find(|old| old.shares_a_key(new)) {
                let new = &new.node_id;
                let old = &old.node_id;
                return wrong(
                    "members",
                    format!(
                        "the new record of {new} reuses a key of {old}: replace all of its keys \
                         with new ones"
                    ),
                );
            }
        }
        Ok(next)
    }

    /// The members that are missing from `other`, or have different keys there.
    pub fn members_not_in<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a Member> {
        self.members()
            .filter(move |member| !other.keeps(self, &member.node_id))
    }

    /// What differs from the epoch before.
    pub fn changes(&self) -> Vec<Change> {
        let Some(before) = self.previous() else {
            return Vec::new();
        };
        let came = self
            .members_not_in(before)
            .map(|member| match member.node_id.clone() {
                node_id if before.is_member(&node_id) => Change::Rekeyed(node_id),
                node_id => Change::Added(node_id),
            });
        let went = before
            .members
            .keys()
            .filter(|node_id| !self.is_member(node_id));
        let from = before.threshold;
        let to = self.threshold;
        let threshold = (from != to).then_some(Change::Threshold(from, to));
        let named = |rules: &Self| match rules.chain.start.as_str() {
            "" => "none".to_owned(),
            start => start.to_owned(),
        };
        let start = self.starts_afresh().then(|| Change::Setting {
            name: STARTING_POINT,
            from: named(before),
            to: named(self),
        });
        let assets = &self.chain.handover_assets;
        let handover = (!assets.is_empty()).then(|| Change::Handover(assets.clone()));
        came.chain(went.cloned().map(Change::Removed))
            .chain(threshold)
            .chain(start)
            .chain(handover)
            .chain(before.settings().changes_to(self.settings()))
            .collect()
    }

    /// Whether these rules name another starting point than the previous epoch's.
    pub fn starts_afresh(&self) -> bool {
        self.previous()
            .is_some_and(|previous| previous.chain.start != self.chain.start)
    }

    /// The changes as one line of text.
    pub fn changes_in_words(&self) -> String {
        let changes: Vec<_> = self.changes().iter().map(Change::to_string).collect();
        changes.join(", ")
    }

    /// The changes for a review. Unlike a root on Bitcoin, a numbered starting point is nothing that
    /// a person could check, so its number is left out.
    pub fn changes_for_review(&self) -> String {
        let is_numbered = self.exclusion() != Some(Exclusion::Anchor);
        let words = |change: Change| match change {
            Change::Setting {
                name: STARTING_POINT,
                ..
            } if is_numbered => "the account gets a new starting point".to_owned(),
            change => change.to_string(),
        };
        Vec::from_iter(self.changes().into_iter().map(words)).join(", ")
    }

    /// The payload that hands the paying account from the previous epoch's owners to this epoch's.
    /// Returns `None` if the change of rules takes no transaction.
    pub fn handover(&self) -> Option<Vec<u8>> {
        self.settlement.handover(self)
    }
}
