//! Signs this node's accusations, and keeps those of peers until they are in the replicated log.

use std::collections::BTreeMap;

use quorate_protocol::NodeId;
use quorate_protocol::state::LogState;
use quorate_protocol::statement::{self, Accusation, AccusationBody};
use quorate_protocol::wire::{self, SignedStatement};

use crate::api::{Alert, Now};
use crate::engine::peers::mesh::Worth;
use crate::engine::votes::outcomes::RETRY_MS;
use crate::engine::{Engine, Pending, Timer};

/// An accusation that this node makes.
#[derive(Clone, Debug)]
struct OwnAccusation {
    body: AccusationBody,
    /// None while it is being signed.
    signed: Option<SignedStatement>,
    /// When to ask for its signature, on the monotonic clock; none once asked.
    sign_mono: Option<u64>,
}

/// Names a peer's accusation.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct AccusationKey {
    accused: NodeId,
    by: NodeId,
    kind: i32,
}

/// This node's accusations that must be signed now.
struct DueAccusations {
    bodies: Vec<AccusationBody>,
    /// When the next one is due, on the monotonic clock.
    next_mono: Option<u64>,
}

/// The accusations of the current epoch.
#[derive(Default)]
pub(crate) struct Accusations {
    /// This node's accusations, by the accused member.
    own: BTreeMap<NodeId, OwnAccusation>,
    /// The accusations of peers.
    heard: BTreeMap<AccusationKey, SignedStatement>,
}

impl Accusations {
    /// Returns false if this node accuses that member already.
    fn add_own(&mut self, now: Now, body: AccusationBody) -> bool {
        if self.own.contains_key(&body.accused) {
            return false;
        }
        let own = OwnAccusation {
            body,
            signed: None,
            sign_mono: Some(now.mono_ms),
        };
        self.own.insert(own.body.accused.clone(), own);
        true
    }

    fn take_due(&mut self, now: Now) -> DueAccusations {
        let mut next_mono = None;
        let mut bodies = Vec::new();
        for own in self.own.values_mut() {
            match own.sign_mono {
                Some(at) if at <= now.mono_ms => {
                    own.sign_mono = None;
                    bodies.push(own.body.clone());
                }
                at => next_mono = crate::engine::votes::evaluate::earlier(next_mono, at),
            }
        }
        DueAccusations { bodies, next_mono }
    }

    /// As with votes, each author has an equal share, so a faulty member can fill only its own.
    fn hear(&mut self, accusation: Accusation, share: usize) -> Worth {
        let body = accusation.body;
        let key = AccusationKey {
            accused: body.accused,
            by: accusation.node_id,
            kind: i32::from(body.kind),
        };
        let of_author = self.heard.keys().filter(|other| other.by == key.by);
        if !self.heard.contains_key(&key) && of_author.count() >= share {
            return Worth::Unclear;
        }
        match self.heard.insert(key, accusation.signed) {
            None => Worth::New,
            Some(_) => Worth::Spent,
        }
    }

    /// Returns the accusations that the replicated log lacks, and forgets the peers' other ones.
    pub(crate) fn unwritten(&mut self, state: &LogState, own_id: &NodeId) -> Vec<SignedStatement> {
        self.heard
            .retain(|key, signed| state.wants_accusation(&key.accused, &key.by, signed));
        let own = self.own.iter().filter(|(accused, _)| {
            let member = state.member(accused);
            member.is_some_and(|member| {
                member.ban.is_none() && !member.accusations.contains_key(own_id)
            }) && !state.is_banned(own_id)
        });
        let own = own.filter_map(|(_, own)| own.signed.clone());
        own.chain(self.heard.values().cloned()).collect()
    }

    pub(crate) fn own_signed(&self) -> impl Iterator<Item = SignedStatement> {
        self.own.values().filter_map(|own| own.signed.clone())
    }

    pub(crate) fn withdraw(&mut self, accused: &NodeId) {
        self.own.remove(accused);
    }

    pub(crate) fn forget_heard(&mut self, accused: NodeId, by: NodeId, kind: i32) {
        self.heard.remove(&AccusationKey { accused, by, kind });
    }

    pub(crate) fn len(&self) -> usize {
        self.own.len() + self.heard.len()
    }
}

impl Engine {
    /// Accuses a peer of what this node saw on its stream, once per kind.
    pub(crate) fn accuse(&mut self, now: Now, body: AccusationBody, why: &str) {
        let kind = match body.kind {
            wire::AccusationKind::InvalidSignature => wire::ViolationType::InvalidSignature,
            wire::AccusationKind::Operator => wire::ViolationType::Operator,
            _ => wire::ViolationType::Malformed,
        };
        self.alert(Alert::Misbehaviour {
            node_id: body.accused.clone(),
            kind,
            detail: why.to_owned(),
        });
        if self.accusations.add_own(now, body) {
            self.sign_accusations(now);
        }
    }

    /// Requests the signatures that are due. Returns when the next one is due.
    pub(crate) fn sign_accusations(&mut self, now: Now) -> Option<u64> {
        let rules = self.state.rules().clone();
        let due = self.accusations.take_due(now);
        for body in due.bodies {
            let pending = |statement| Pending::SignAccusation(body.accused.clone(), statement);
            self.sign(now, pending, &rules, &body);
        }
        due.next_mono
    }

    pub(crate) fn accusation_signed(
        &mut self,
        now: Now,
        accused: &NodeId,
        statement: Vec<u8>,
        result: Result<SignedStatement, String>,
    ) {
        let rules = self.state.rules().clone();
        let Some(own) = self.accusations.own.get_mut(accused) else {
            return;
        };
        if statement::bytes_to_sign(&rules, &self.config.node_id, &own.body) != statement {
            return;
        }
        let good = result.ok().filter(|signed| {
            statement::open::<AccusationBody>(signed, &rules, self.verifier.as_ref()).is_ok()
        });
        let Some(signed) = good else {
            // The key was unavailable. The offence still happened, so try again.
            own.sign_mono = Some(now.mono_ms + RETRY_MS);
            self.timers.wake_by(Timer::Members, now.mono_ms + RETRY_MS);
            return;
        };
        own.signed = Some(signed.clone());
        self.broadcast(
            now,
            wire::Batch {
                accusations: vec![signed],
                ..wire::Batch::default()
            },
        );
        self.evaluate_members(now);
    }

    /// Remembers a peer's accusation until the log shows it.
    pub(crate) fn take_accusation(&mut self, now: Now, accusation: Accusation) -> Worth {
        let accused = &accusation.body.accused;
        let by = &accusation.node_id;
        if !self.state.wants_accusation(accused, by, &accusation.signed) || self.is_own(by) {
            return Worth::Spent;
        }
        let worth = self
            .accusations
            .hear(accusation, self.state.rules().total());
        if !matches!(worth, Worth::Unclear) {
            self.timers.wake_by(Timer::Members, now.mono_ms);
        }
        worth
    }
}
