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

/// A trouble that is back within this time has never ended. A node that keeps crashing would otherwise
/// raise no alert, because it can sign for a moment after each start.
pub(super) const RELAPSE: Duration = Duration::from_secs(15);

/// More peers with the same trouble share one finding, so that a large cluster floods no channel.
const SINGLY: usize = 6;

/// A peer's claim of a longer time is cut to this, so that it cannot name an absurd date.
const LONGEST_CLAIM_MS: u64 = 366 * 86_400_000;

/// What the engine knows about one member.
#[derive(Clone)]
pub(super) struct Member {
    node_id: NodeId,
    is_banned: bool,
    is_reached: bool,
    has_stream: bool,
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
        has_stream: engine.version_with(node_id).is_some(),
        is_absent: absent.contains(node_id),
        said: engine.ability_of(node_id, now),
    };
    let all = engine.state().rules().members();
    all.map(|entry| member(&entry.node_id)).collect()
}

/// Names the peers that are at work, but cannot say whether they sign, because they lack a stream.
pub(super) fn unheard(members: &[Member], own: &NodeId) -> Option<Finding> {
    let is_unheard = |member: &&Member| {
        member.node_id != *own && !member.is_absent && !member.is_banned && !member.has_stream
    };
    let peers = members.iter().filter(is_unheard);
    let trustees = Vec::from_iter(peers.map(|member| member.node_id.clone()));
    let names = quorate_invoice::listed(&trustees, SINGLY);
    (!trustees.is_empty()).then(|| Finding {
        condition: Condition::PeerUnheard,
        detail: format!("this node hears {names} only through other nodes"),
        trustees,
    })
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
    last_seen: Instant,
    /// When its pause began, if it has not been heard of since without one. A pause outlasts a restart.
    paused_ms: Option<u64>,
    state: SigningState,
    /// When that state began, in milliseconds since the Unix epoch.
    since_ms: u64,
}

/// Whether a trustee in this state may also be paused. Its node names a pause before any other cause.
fn may_hide_pause(state: SigningState) -> bool {
    matches!(
        state,
        SigningState::Unreachable | SigningState::Silent | SigningState::Disk
    )
}

fn findings_about(condition: Condition, peers: &[Trustee]) -> Vec<Finding> {
    let size = if peers.len() > SINGLY { peers.len() } else { 1 };
    let finding = |peers: &[Trustee]| Finding {
        condition,
        detail: describe(&Vec::from_iter(peers)),
        trustees: peers.iter().map(|peer| peer.node_id.clone()).collect(),
    };
    peers.chunks(size).map(finding).collect()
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
        relapse: Duration,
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
            let known = earlier.remove(&member.node_id);
            if !trustee.may_sign() {
                let claim = said.filter(|ability| ability.state() == state);
                let lasted_ms = claim.map_or(0, |ability| ability.lasted_ms.min(LONGEST_CLAIM_MS));
                let mut outage = Outage {
                    began: Instant::now(),
                    last_seen: Instant::now(),
                    paused_ms: None,
                    state,
                    since_ms: now_ms.saturating_sub(lasted_ms),
                };
                if let Some(known) = known {
                    outage.began = known.began;
                    if known.state == state {
                        outage.since_ms = known.since_ms;
                    }
                    outage.paused_ms = if may_hide_pause(state) {
                        known.paused_ms
                    } else {
                        None
                    };
                }
                if state == SigningState::Pause {
                    outage.paused_ms = Some(outage.since_ms);
                }
                trustee.since_ms = outage.since_ms;
                self.0.insert(member.node_id.clone(), outage);
            } else if let Some(mut known) = known
                && known.last_seen.elapsed() < relapse
            {
                known.state = state;
                if state == SigningState::Signs {
                    known.paused_ms = None;
                }
                self.0.insert(member.node_id.clone(), known);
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
            // The trustees know of a ban, because they have made it.
            if peer.node_id == facts.own || peer.state == SigningState::Banned {
                continue;
            }
            let Some(outage) = self.0.get(&peer.node_id) else {
                continue;
            };
            if let Some(since_ms) = outage.paused_ms {
                paused.push(Trustee {
                    state: SigningState::Pause,
                    since_ms,
                    ..peer.clone()
                });
            }
            if peer.state != SigningState::Pause && outage.began.elapsed() >= patience {
                unable.push(peer.clone());
            }
        }
        let mut found = findings_about(Condition::PeerPause, &paused);
        found.extend(findings_about(Condition::PeerCannotSign, &unable));
        found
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
    fn a_pause_outlasts_its_nodes_absence_and_an_outage_outlasts_a_good_moment() {
        let alice = NodeId::new("alice").unwrap();
        let mut outages = Outages::default();
        let mut look = |said: Option<SigningState>| {
            let bob = Member {
                node_id: NodeId::new("bob").unwrap(),
                is_banned: false,
                is_reached: said.is_some(),
                has_stream: said.is_some(),
                is_absent: said.is_none(),
                said: said.map(|state| Ability {
                    state: state.into(),
                    ..Ability::default()
                }),
            };
            let own = Own {
                node_id: &alice,
                ability: Ability::default(),
                is_starting: false,
            };
            outages.update(&[bob], &own, 7, Duration::from_hours(1));
            let outage = outages.0.values().next().unwrap();
            (outage.began, outage.paused_ms)
        };
        let (began, paused_ms) = look(Some(SigningState::Pause));
        assert_eq!(paused_ms, Some(7));
        assert_eq!(look(None), (began, Some(7)));
        assert_eq!(look(Some(SigningState::Signs)), (began, None));
        assert_eq!(look(None), (began, None));
    }

    #[test]
    fn a_peers_word_cannot_silence_what_this_node_sees() {
        let state = |is_absent: bool, said: Option<i32>| {
            let member = Member {
                node_id: NodeId::new("bob").unwrap(),
                is_banned: false,
                is_reached: true,
                has_stream: true,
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
