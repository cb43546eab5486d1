//! Decides when a node that is behind may trust its peers about a handover of the log.
//!
//! The log is handed over when it moves to another store, or to PBFT among other members. A node
//! that missed the handover cannot read it from the old committee, so it has to ask its peers.

use std::sync::Arc;

use quorate_protocol::segment::Head;
use quorate_protocol::{NodeId, Rules};

use crate::committee::tolerated;

/// Returns the latest handover that more peers report than may lie. `reported` has one entry for
/// each peer. A handover at `restart_at` needs only one report, because the node's own operator
/// has configured that segment.
pub fn vouched_handover(reported: &[Head], rules: &Rules, restart_at: Option<u64>) -> Option<Head> {
    // Members that have just joined cannot report anything yet.
    let before = rules.previous().map_or(usize::MAX, |it| it.total());
    let liars = tolerated(rules.total().min(before));
    let is_vouched = |base: &&Head| {
        Some(base.number) == restart_at || reported.iter().filter(|it| it == base).count() > liars
    };
    reported.iter().filter(is_vouched).max().copied()
}

/// The rules that removed or replaced the keys that `own` has in `known`, if `latest` shows any.
/// Peers give no segments to such a node, but their handshake still proves their latest rules.
pub fn retired_by<'a>(
    latest: &'a Arc<Rules>,
    known: &Rules,
    own: &NodeId,
) -> Option<&'a Arc<Rules>> {
    let later = latest.history().take_while(|it| it.epoch() > known.epoch());
    later.take_while(|it| !it.keeps(known, own)).last()
}

/// The part that a node takes in one instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The node has the key that the instance's rules name.
    Voter {
        /// The last segment that the node knows to exist. A replica whose files end before that
        /// segment does not trust them.
        known_end: u64,
        /// See [`crate::Past::may_have_voted`]. A replica without votes then starts quiet.
        may_have_voted: bool,
    },
    /// The node got new keys before it had read the handover. It signs nothing, and fetches the
    /// rest of the instance under COMMIT certificates, for which one peer is enough. If many members
    /// get new keys at once, too few peers could otherwise be left to vouch for the handover.
    ///
    /// Only a node that has files of the instance takes this role. A node with an empty disk waits
    /// for a [`vouched_handover`], so that it does not rely on keys that were retired long ago.
    Learner,
}

impl Role {
    /// The role in the instance of `rules`, for a node that has read the log up to `position`.
    ///
    /// A node that has `latest` rules of a later epoch knows that the log goes on. After a lost
    /// disk, it could otherwise order the log of an ended instance a second time, because no peer
    /// runs that instance and shows it its earlier votes.
    pub fn of(
        has_key: bool,
        position: u64,
        rules: &Rules,
        latest: &Rules,
        may_have_voted: bool,
    ) -> Option<Self> {
        let has_ended = latest.epoch() > rules.epoch();
        let known_end = position + u64::from(has_ended);
        match has_key {
            true => Some(Self::Voter {
                known_end,
                may_have_voted,
            }),
            false => has_ended.then_some(Self::Learner),
        }
    }

    /// The last segment that the instance must have before the node can write to it.
    pub const fn known_end(self) -> u64 {
        match self {
            Self::Voter { known_end, .. } => known_end,
            Self::Learner => 0,
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_testkit::Cluster;

    use super::*;

    #[test]
    fn one_liar_of_four_cannot_announce_a_handover() {
        let cluster = Cluster::new(4, 3);
        let at = |number| Head {
            number,
            digest: [1; 32],
        };
        let reported = [at(5), at(5), at(9)];
        assert_eq!(
            vouched_handover(&reported, cluster.rules(), None),
            Some(at(5))
        );
        assert_eq!(
            vouched_handover(&reported[1..], cluster.rules(), None),
            None
        );
        assert_eq!(
            vouched_handover(&reported, cluster.rules(), Some(9)),
            Some(at(9))
        );
    }
}
