//! Keeps new rules from taking effect on a branch of the log that fewer than t members hold.
//!
//! A decision certificate names no place in the log, so a store can copy the certificate of a change
//! to another branch. With the new members, that branch could have a quorum that knows nothing of
//! the outcomes that the old members have signed, and could pay a ballot that has an abort proof.
//! An epoch therefore ends only after the log shows that t of its members hold the decided change.
//!
//! From protocol 9 on, their heads must also cover the handover's result, and nothing undoes that
//! result before the epoch ends. Otherwise the handover could fail on another branch, and the old
//! members could pay a ballot that the new members have aborted.

use std::collections::BTreeSet;

use super::{LogState, WITH_HELD_CHANGES, WITH_TRUE_RESULTS};
use crate::ids::{NodeId, TxId};
use crate::segment::Head;
use crate::statement::SignedHead;

/// How many segments a head may lag. A member whose head comes too late signs another within 10 s.
const RECENT: usize = 256;

/// What the holders are counted for. The count starts again if either field differs.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct HeldChange {
    /// The ballot of the change.
    pub(super) tx_id: TxId,
    /// How many nonces were reserved.
    pub(super) reservations: u64,
}

/// The members that hold the log up to a decided change of the rules.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Holders {
    pub(super) subject: HeldChange,
    /// The latest segments since the count started.
    pub(super) recent: Vec<Head>,
    /// The members that have signed a head for such a segment.
    pub(super) members: BTreeSet<NodeId>,
}

impl Holders {
    pub(super) fn add_segment(&mut self, head: Head) {
        self.recent.truncate(RECENT - 1);
        self.recent.insert(0, head);
    }

    /// The holders, together with those that these heads add.
    fn with(&self, heads: &[SignedHead]) -> BTreeSet<NodeId> {
        let holding = heads.iter().filter(|head| {
            self.recent.contains(&Head {
                number: head.body.number,
                digest: head.body.segment_digest,
            })
        });
        let signers = holding.map(|head| &head.node_id);
        signers.chain(&self.members).cloned().collect()
    }
}

impl LogState {
    /// Counts the heads of a batch, after the rest of that batch has been applied.
    pub(super) fn count_holders(&mut self, heads: &[SignedHead]) {
        let subject = self.change_to_hold();
        match &mut self.holders {
            Some(holders) if Some(&holders.subject) == subject.as_ref() => {
                holders.members = holders.with(heads)
            }
            holders => {
                *holders = subject.map(|subject| Holders {
                    subject,
                    recent: Vec::new(),
                    members: BTreeSet::new(),
                });
            }
        }
    }

    /// The change for which heads count now.
    fn change_to_hold(&self) -> Option<HeldChange> {
        let tx_id = self.changing.clone()?;
        if self.protocol < WITH_HELD_CHANGES {
            return None;
        }
        // Heads from before the handover's result also fit a branch on which the handover fails.
        if self.protocol >= WITH_TRUE_RESULTS && !self.is_enacting() {
            return None;
        }
        Some(HeldChange {
            tx_id,
            reservations: self.reservations,
        })
    }

    /// Whether the epoch ends on every branch that continues this log.
    pub(super) fn is_enacting(&self) -> bool {
        self.protocol >= WITH_TRUE_RESULTS && self.due_change().is_some()
    }

    /// Whether the log still needs heads for a decided change.
    pub fn awaits_holders(&self) -> bool {
        let holders = self.holders.as_ref();
        holders.is_some_and(|holders| holders.members.len() < self.rules.threshold())
    }

    /// Whether these heads are all that new rules still wait for.
    pub fn would_enact(&self, heads: &[SignedHead]) -> bool {
        if !self.awaits_holders() {
            return false;
        }
        let holders = self.holders.as_ref();
        holders.is_some_and(|holders| holders.with(heads).len() >= self.rules.threshold())
            && self.due_change().is_some()
    }
}
