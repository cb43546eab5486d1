//! Signs this node's accusations, and keeps those of peers until they are in the replicated log.

use quorate_protocol::NodeId;
use quorate_protocol::statement::{self, Accusation, AccusationBody};
use quorate_protocol::wire::{self, SignedStatement};

use crate::api::{Alert, Now};
use crate::engine::mesh::Worth;
use crate::engine::outcomes::RETRY_MS;
use crate::engine::{Engine, Pending, Timer};

/// An accusation that this node makes.
#[derive(Clone, Debug)]
pub(super) struct OwnAccusation {
    pub(super) body: AccusationBody,
    /// None while it is being signed.
    pub(super) signed: Option<SignedStatement>,
    /// When to ask for its signature, on the monotonic clock; none once asked.
    pub(super) sign_mono: Option<u64>,
}

impl Engine {
    /// Accuses a peer of what this node saw on its stream, once per kind.
    pub(super) fn accuse(&mut self, now: Now, body: AccusationBody, why: &str) {
        let accused = body.accused.clone();
        let kind = match body.kind {
            wire::AccusationKind::InvalidSignature => wire::ViolationType::InvalidSignature,
            wire::AccusationKind::Operator => wire::ViolationType::Operator,
            _ => wire::ViolationType::Malformed,
        };
        self.alert(Alert::Misbehaviour {
            node_id: accused.clone(),
            kind,
            detail: why.to_owned(),
        });
        if self.accusations.contains_key(&accused) {
            return;
        }
        let own = OwnAccusation {
            body,
            signed: None,
            sign_mono: Some(now.mono_ms),
        };
        self.accusations.insert(accused, own);
        self.sign_accusations(now);
    }

    /// Requests the signatures that are due. Returns when the next one is due.
    pub(super) fn sign_accusations(&mut self, now: Now) -> Option<u64> {
        let rules = self.state.rules().clone();
        let mut wake = None;
        let mut due = Vec::new();
        for (accused, own) in &mut self.accusations {
            match own.sign_mono {
                Some(at) if at <= now.mono_ms => {
                    own.sign_mono = None;
                    due.push((accused.clone(), own.body.clone()));
                }
                at => wake = super::evaluate::earlier(wake, at),
            }
        }
        for (accused, body) in due {
            let pending = |statement| Pending::SignAccusation(accused, statement);
            self.sign(now, pending, &rules, &body);
        }
        wake
    }

    pub(super) fn accusation_signed(
        &mut self,
        now: Now,
        accused: &NodeId,
        statement: Vec<u8>,
        result: Result<SignedStatement, String>,
    ) {
        let rules = self.state.rules().clone();
        let Some(own) = self.accusations.get_mut(accused) else {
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
            self.wake_by(Timer::Members, now.mono_ms + RETRY_MS);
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
    pub(super) fn take_accusation(&mut self, now: Now, accusation: Accusation) -> Worth {
        let body = &accusation.body;
        let (accused, by) = (body.accused.clone(), accusation.node_id.clone());
        let wanted = self
            .state
            .wants_accusation(&accused, &by, &accusation.signed);
        if !wanted || self.is_own(&by) {
            return Worth::Spent;
        }
        // As with votes, each author has an equal share, so a faulty member can fill only its own.
        let share = self.state.rules().total();
        let key = (accused, by, i32::from(body.kind));
        let of_author = |(_, by, _): &&(NodeId, NodeId, i32)| *by == key.1;
        if !self.heard_accusations.contains_key(&key)
            && self.heard_accusations.keys().filter(of_author).count() >= share
        {
            return Worth::Unclear;
        }
        let known = self.heard_accusations.insert(key, accusation.signed);
        self.wake_by(Timer::Members, now.mono_ms);
        match known {
            None => Worth::New,
            Some(_) => Worth::Spent,
        }
    }
}
