//! Holds approvals and votes in a token until the chain has confirmed the address book's decimals.
//!
//! A policy's amounts are converted with those decimals, so a wrong number multiplies every limit by
//! a power of ten. The held tokens arrive in the same [`crate::LoadedPolicy`] as the policy, so no policy
//! is ever in force without them.

use quorate_protocol::payment::Action;
use quorate_protocol::wire::PolicyRuling;
use quorate_protocol::{TxId, Value};

use super::Engine;
use crate::api::{HeldToken, Reject};

/// When a client should try again while the chain has not answered.
const RETRY_MS: u64 = 2_000;

impl Engine {
    /// The address book's part of [`Engine::check_bars`].
    pub(super) fn wrong_decimals(&self, tx_id: &TxId, value: &Value) -> Option<Reject> {
        if self.gate.loaded_policy.held_tokens.is_empty() {
            return None;
        }
        let held = self.held_token(&self.state.action(tx_id, value))?;
        let why = held.why.clone();
        Some(match held.awaits_chain {
            true => Reject::Unavailable {
                reason: "DECIMALS_UNVERIFIED",
                why,
                retry_ms: RETRY_MS,
            },
            false => Reject::Policy {
                reason: "WRONG_DECIMALS",
                why,
            },
        })
    }

    /// What takes the place of the policy's ruling for an action in a held token.
    pub fn held_ruling(&self, action: &Action) -> Option<PolicyRuling> {
        self.held_token(action).map(|held| PolicyRuling {
            result: "hold".into(),
            message: format!(
                "the policy cannot be applied until the address book and the chain agree on the \
                 decimals of the token {}",
                held.address
            ),
            enforced: true,
            ..PolicyRuling::default()
        })
    }

    /// A token that needs the operator comes first, because trying again would not help.
    fn held_token(&self, action: &Action) -> Option<&HeldToken> {
        let all = self.gate.loaded_policy.held_tokens.iter();
        all.filter(|held| held.covers(action))
            .min_by_key(|held| held.awaits_chain)
    }
}
