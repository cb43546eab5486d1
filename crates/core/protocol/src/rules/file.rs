//! Keeps the segments that began the epochs together with the rules.
//!
//! The proof of an epoch names no place in the replicated log, so it is valid on every branch of a
//! fork. A node with an empty disk needs the segment too, to recognise the branch of the others.

use std::sync::Arc;

use super::Rules;
use crate::ids::Head;
use crate::wire::{HandoverSegment, RulesFile};

impl Rules {
    /// The segment that began this epoch. It is unknown for rules that were read from a proof.
    pub fn handover_segment(&self) -> Option<Head> {
        self.handover_segment
    }

    pub(crate) fn begun_at(mut self, segment: Head) -> Self {
        self.handover_segment = Some(segment);
        self
    }

    /// The proof of these rules, and the segments that began their epochs.
    pub fn file(&self) -> RulesFile {
        let all = std::iter::successors(Some(self), |rules| rules.previous.as_deref());
        let handovers = all.filter_map(|rules| {
            let Head { number, digest } = rules.handover_segment?;
            Some(HandoverSegment {
                epoch: rules.epoch,
                number,
                digest: digest.to_vec(),
            })
        });
        RulesFile {
            links: self.proof().links,
            handovers: handovers.collect(),
        }
    }

    /// Adds the segments that began the epochs. Returns `None` if a digest is malformed.
    pub fn with_handovers(self: &Arc<Self>, handovers: &[HandoverSegment]) -> Option<Arc<Self>> {
        let mut previous = None;
        for rules in self.history().collect::<Vec<_>>().into_iter().rev() {
            let mut next = Self {
                previous,
                ..Self::clone(rules)
            };
            if let Some(handover) = handovers
                .iter()
                .find(|handover| handover.epoch == next.epoch)
            {
                let number = handover.number;
                let digest = handover.digest[..].try_into().ok()?;
                next = next.begun_at(Head { number, digest });
            }
            previous = Some(Arc::new(next));
        }
        previous
    }
}
