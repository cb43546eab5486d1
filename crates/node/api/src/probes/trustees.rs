//! Finds out which trustees can sign, from what this node sees and from what its peers say.
//!
//! A peer's word can only take it out of the count. It never outweighs a missing stream or a missing
//! signature, and it changes neither what this node signs nor its HTTP status.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use quorate_engine::{Engine, Now};
use quorate_node_common::monitoring::conditions::{Condition, Finding};
use quorate_node_common::monitoring::standing::{Facts, Trustee, describe};
use quorate_node_common::shared::clock::millis;
use quorate_protocol::NodeId;
use quorate_protocol::wire::{Ability, SigningState};

/// A peer that is away for less is merely restarting.
pub(super) const LONGEST_RESTART: Duration = Duration::from_secs(180);

/// A peer's claim of a longer time is cut to this, so that it cannot name an absurd date.
const LONGEST_CLAIM_MS: u64 = 366 * 86_400_000;

/// What the engine knows about one member.
#[derive(Clone)]
pub(super) struct Member {
    node_id: NodeId,
    is_banned: bool,
    is_reached: bool,
    /// Whether it is unreachable, or signs no regular heads.
    is_absent: bool,
    said: Option<Ability>,
}

/// All members, sorted by their names.
pub(super) fn members(engine: &Engine, now: Now) -> Vec<Member> {
    let absent = engine.absent(now);
    let member = |node_id: &NodeId| Member {
        node_id: node_id.clone(),
        is_banned: engine.state().is_banned(node_id),
        is_reached: engine.reaches(node_id),
        is_absent: absent.contains(node_id),
        said: engine.ability_of(node_id, now),
    };
    let all = engine.state().rules().members();
    all.map(|entry| member(&entry.node_id)).collect()
}

impl Member {
    fn state(&self, is_starting: bool) -> SigningState {
        let said = self
            .said
            .map(|ability| match SigningState::try_from(ability.state) {
                // Only this node can find these, and only a newer node knows further causes.
                Ok(SigningState::Unreachable | SigningState::Silent | SigningState::Banned)
                | Err(_) => SigningState::Stopped,
                Ok(state) => state,
            });
        match said.unwrap_or(SigningState::Unspecified) {
            _ if self.is_banned => SigningState::Banned,
            SigningState::Signs | SigningState::Unspecified if self.is_absent => {
                // A node that is starting has not met its peers yet.
                match (is_starting, self.is_reached) {
                    (true, _) => SigningState::Unspecified,
                    (false, true) => SigningState::Silent,
                    (false, false) => SigningState::Unreachable,
                }
            }
            state => state,
        }
    }
}

/// A time in which one trustee has not signed.
struct Outage {
    began: Instant,
    state: SigningState,
    /// When that state began, in milliseconds since the Unix epoch.
    since_ms: u64,
}

/// Remembers since when each trustee has been unable to sign.
#[derive(Default)]
pub(super) struct Outages(BTreeMap<NodeId, Outage>);

/// This node's own part in a count of the trustees.
pub(super) struct Own<'a> {
    pub(super) node_id: &'a NodeId,
    pub(super) ability: Ability,
    pub(super) is_starting: bool,
}

impl Outages {
    /// Says of each member whether it can sign now.
    pub(super) fn update(
        &mut self,
        members: &[Member],
        own: &Own<'_>,
        now_ms: u64,
    ) -> Vec<Trustee> {
        let mut earlier = std::mem::take(&mut self.0);
        let mut all = Vec::new();
        for member in members {
            let is_own = member.node_id == *own.node_id;
            let said = if is_own {
                Some(own.ability)
            } else {
                member.said
            };
            let state = match is_own && !member.is_banned {
                true => own.ability.state(),
                false => member.state(own.is_starting),
            };
            let mut trustee = Trustee {
                node_id: member.node_id.clone(),
                state,
                since_ms: 0,
                sends: said.is_some_and(|ability| ability.sends)
                    && !matches!(state, SigningState::Silent | SigningState::Banned),
            };
            if !trustee.may_sign() {
                let claim = said.filter(|ability| ability.state() == state);
                let lasted_ms = claim.map_or(0, |ability| ability.lasted_ms.min(LONGEST_CLAIM_MS));
                let mut outage = Outage {
                    began: Instant::now(),
                    state,
                    since_ms: now_ms.saturating_sub(lasted_ms),
                };
                if let Some(known) = earlier.remove(&member.node_id) {
                    outage.began = known.began;
                    if known.state == state {
                        outage.since_ms = known.since_ms;
                    }
                }
                trustee.since_ms = outage.since_ms;
                self.0.insert(member.node_id.clone(), outage);
            }
            all.push(trustee);
        }
        all
    }

    /// Names the peers that are paused, and those that have not signed for `patience`.
    pub(super) fn findings(&self, facts: &Facts, patience: Duration) -> Vec<Finding> {
        let mut paused = Vec::new();
        let mut unable = Vec::new();
        for peer in facts.missing() {
            let outage = self.0.get(&peer.node_id);
            match peer.state {
                _ if peer.node_id == facts.own => {}
                // The trustees have banned it themselves.
                SigningState::Banned => {}
                SigningState::Pause => paused.push(peer),
                _ if outage.is_some_and(|outage| outage.began.elapsed() >= patience) => {
                    unable.push(peer)
                }
                _ => {}
            }
        }
        let groups = [
            (Condition::PeerPause, paused),
            (Condition::PeerCannotSign, unable),
        ];
        let found = groups.into_iter().filter(|(_, peers)| !peers.is_empty());
        Vec::from_iter(found.map(|(condition, peers)| Finding {
            condition,
            detail: describe(&peers),
            trustees: peers.iter().map(|peer| peer.node_id.clone()).collect(),
        }))
    }
}

/// What this node has last told its peers about itself.
#[derive(Default)]
pub(super) struct Told(Option<(Ability, Instant)>);

impl Told {
    /// Returns the word for the peers, if it differs from the last one.
    pub(super) fn news(&self, ability: Ability) -> Option<Ability> {
        let lasted_ms = match self.0 {
            Some((told, _)) if told == ability => return None,
            Some((told, since)) if told.state == ability.state => millis(since.elapsed()),
            _ => 0,
        };
        Some(Ability {
            lasted_ms,
            ..ability
        })
    }

    pub(super) fn note(&mut self, ability: Ability) {
        let since = match self.0 {
            Some((told, since)) if told.state == ability.state => since,
            _ => Instant::now(),
        };
        self.0 = Some((ability, since));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peers_word_cannot_silence_what_this_node_sees() {
        let state = |is_absent: bool, said: Option<i32>| {
            let member = Member {
                node_id: NodeId::new("bob").unwrap(),
                is_banned: false,
                is_reached: true,
                is_absent,
                said: said.map(|state| Ability {
                    state,
                    ..Ability::default()
                }),
            };
            member.state(false)
        };
        let signs = Some(SigningState::Signs.into());
        assert_eq!(state(false, signs), SigningState::Signs);
        assert_eq!(state(true, signs), SigningState::Silent);
        assert_eq!(state(false, None), SigningState::Unspecified);
        assert_eq!(
            state(true, Some(SigningState::Quarantine.into())),
            SigningState::Quarantine
        );
        assert_eq!(
            state(false, Some(SigningState::Banned.into())),
            SigningState::Stopped
        );
        assert_eq!(state(false, Some(999)), SigningState::Stopped);
    }
}
