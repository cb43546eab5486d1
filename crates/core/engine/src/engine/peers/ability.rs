//! Carries each node's word on whether it can sign, for the health checks of its peers.
//!
//! Nothing in the engine reads these words, so a peer that lies can only cause a false report. A
//! word ends with its stream, so a node that has gone is never taken for one that signs.

use quorate_protocol::NodeId;
use quorate_protocol::wire::{Ability, frame};

use crate::api::{Now, StreamId};
use crate::engine::Engine;

/// A node's word, and when this node got it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DatedAbility {
    ability: Ability,
    mono_ms: u64,
}

impl DatedAbility {
    pub(super) fn new(now: Now, ability: Ability) -> Self {
        Self {
            ability,
            mono_ms: now.mono_ms,
        }
    }

    fn at(self, now: Now) -> Ability {
        let passed_ms = now.mono_ms.saturating_sub(self.mono_ms);
        Ability {
            lasted_ms: self.ability.lasted_ms.saturating_add(passed_ms),
            ..self.ability
        }
    }
}

impl Engine {
    /// What a peer says about itself, if this node has a stream to it and it has said anything.
    pub fn ability_of(&self, peer: &NodeId, now: Now) -> Option<Ability> {
        let stream = self.peers.stream(self.peers.stream_to(peer)?)?;
        Some(stream.ability?.at(now))
    }

    /// Whether this node is configured to send payments to the chain.
    pub fn submits(&self) -> bool {
        self.config.submits
    }

    pub(crate) fn set_own_ability(&mut self, now: Now, ability: Ability) {
        self.peers.own_ability = Some(DatedAbility::new(now, ability));
        for stream in self.peers.established() {
            // A stream without room gets the word when its queue has drained.
            if self.peers.has_room(stream) {
                self.say_ability(stream);
            }
        }
    }

    pub(super) fn say_ability(&mut self, stream: StreamId) {
        if let Some(own) = self.peers.own_ability {
            self.send(stream, frame::Body::Ability(own.at(self.clock.now)));
        }
    }
}
