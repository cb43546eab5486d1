//! Holds the trustee's policy, and gives its rules what they depend on.

use std::sync::Arc;

use quorate_protocol::wire::PolicyRuling;
use quorate_protocol::{TxId, Value};

use super::Engine;
use crate::api::{Effect, LoadedPolicy, Now, Ruled};
use crate::policy::{Action, Case, Policy, Signal};

impl Engine {
    /// The policy, whether it is enforced or only reports.
    pub fn policy(&self) -> Option<&Arc<Policy>> {
        self.gate.loaded_policy.policy.as_ref().ok()?.as_ref()
    }

    pub(crate) fn enforces(&self) -> bool {
        self.policy().is_some_and(|policy| !policy.only_reports)
    }

    /// Whether the node needs a policy and has no valid one.
    pub fn lacks_policy(&self) -> bool {
        self.gate.loaded_policy.policy.is_err()
    }

    /// What is unusual about a value.
    pub fn signals(&self, action: &Action) -> Vec<Signal> {
        self.with_case(0, action, None, |case| case.all_signals())
    }

    /// Gathers what a rule can depend on, and passes it to `rule`.
    pub fn with_case<T>(
        &self,
        now_ms: u64,
        action: &Action,
        clients: Option<&[&str]>,
        rule: impl FnOnce(&Case<'_>) -> T,
    ) -> T {
        let signals = &|call: &Action| {
            self.gate
                .habits
                .signals(call, &self.gate.loaded_policy.known)
        };
        rule(&Case {
            action,
            clients,
            now_ms,
            signals,
        })
    }

    pub(crate) fn set_policy(&mut self, now: Now, loaded_policy: LoadedPolicy) {
        let limits = |engine: &Self| engine.policy().map(|policy| policy.limits.clone());
        let before = limits(self);
        self.gate.loaded_policy = loaded_policy;
        self.gate.screenings.repeat();
        if before != limits(self) {
            self.gate.counted = None;
        }
        self.reconsider(now);
    }

    pub(crate) fn report_ruling(
        &mut self,
        occasion: &'static str,
        tx_id: &TxId,
        value: &Value,
        client: String,
        ruling: PolicyRuling,
    ) {
        self.out.push(Effect::Ruled(Box::new(Ruled {
            tx_id: tx_id.clone(),
            value: value.clone(),
            occasion,
            client,
            ruling,
        })));
    }
}
