//! The timeouts and policies that a change of rules may replace.

use std::sync::Arc;

use prost::Message as _;

use super::{Change, Rules};
use crate::ids::NodeId;
use crate::wire::{DecisionStatement, DissentPolicy, RulesDocument, SilencePolicy};

/// The values that may differ between epochs, other than the members and t. A ballot keeps those of
/// the epoch in which it opened. The clock skew is not among them, because the log's time depends
/// on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// Milliseconds from the vote that starts a ballot to its deadline.
    pub vote_timeout_ms: u64,
    /// Milliseconds between reaching the threshold and reserving a nonce.
    pub settle_window_ms: u64,
    /// The policy for dissenting votes.
    pub dissent: DissentPolicy,
    /// The policy for members that do not vote.
    pub silence: SilencePolicy,
    /// The gas that each call is guaranteed to get on Ethereum. It is 0 on other chains.
    pub call_gas: u64,
}

/// A setting as the list of changes shows it.
struct SettingText {
    name: &'static str,
    text: String,
}

impl Settings {
    pub(super) fn write_to(self, document: &mut RulesDocument) {
        document.vote_timeout_ms = self.vote_timeout_ms;
        document.settle_window_ms = self.settle_window_ms;
        document.set_dissent(self.dissent);
        document.set_silence(self.silence);
        document.chain.get_or_insert_default().call_gas = self.call_gas;
    }

    /// The dissent policy, as the command line spells it.
    pub fn dissent_word(self) -> &'static str {
        match self.dissent {
            DissentPolicy::Outvote => "outvote",
            DissentPolicy::Abort | DissentPolicy::Unspecified => "abort",
        }
    }

    /// The silence policy, as the command line spells it.
    pub fn silence_word(self) -> &'static str {
        match self.silence {
            SilencePolicy::Ban => "ban",
            SilencePolicy::Mark | SilencePolicy::Unspecified => "mark",
        }
    }

    fn in_words(self) -> [SettingText; 5] {
        let setting = |name, text| SettingText { name, text };
        [
            setting("the vote timeout", exactly(self.vote_timeout_ms)),
            setting("the settle window", exactly(self.settle_window_ms)),
            setting("the dissent policy", self.dissent_word().into()),
            setting("the silence policy", self.silence_word().into()),
            setting("call_gas", self.call_gas.to_string()),
        ]
    }

    pub(super) fn changes_to(self, next: Self) -> impl Iterator<Item = Change> {
        let pairs = self.in_words().into_iter().zip(next.in_words());
        pairs
            .filter(|(old, new)| old.text != new.text)
            .map(|(old, new)| Change::Setting {
                name: old.name,
                from: old.text,
                to: new.text,
            })
    }
}

/// A duration in the largest unit that needs no rounding, because rounding could hide a change.
fn exactly(ms: u64) -> String {
    let units = [(3_600_000, "h"), (60_000, "min"), (1_000, "s")];
    let fits = |(size, _): &(u64, &str)| ms > 0 && ms.is_multiple_of(*size);
    let (size, unit) = units.into_iter().find(fits).unwrap_or((1, "ms"));
    format!("{} {unit}", ms / size)
}

impl Rules {
    /// The timeouts and policies of this epoch.
    pub fn settings(&self) -> Settings {
        Settings {
            vote_timeout_ms: self.vote_timeout_ms,
            settle_window_ms: self.settle_window_ms,
            dissent: self.dissent,
            silence: self.silence,
            call_gas: self.chain.call_gas,
        }
    }

    /// The longest vote lifetime of all epochs in which a member had the keys that it has now.
    /// Ballots of those epochs can still record its votes, even after they have ended.
    pub fn longest_vote_lifetime_ms(self: &Arc<Self>, node_id: &NodeId) -> u64 {
        let own = self.history().filter(|rules| rules.keeps(self, node_id));
        own.map(|rules| rules.vote_lifetime_ms())
            .fold(self.vote_lifetime_ms(), u64::max)
    }

    /// The epoch that reserved a nonce. An epoch is taken to end with the handover that
    /// the next epoch's proof names.
    pub fn at_nonce(self: &Arc<Self>, nonce: u64) -> &Arc<Self> {
        let handover_nonce = |rules: &Self| {
            let decision = rules.link.justification.as_ref()?.decisions.first()?;
            let body = DecisionStatement::decode(&*decision.statement).ok()?;
            Some(body.reservation?.nonce)
        };
        let mut epochs = self.history();
        epochs
            .find(|rules| handover_nonce(rules).is_none_or(|last| last < nonce))
            .unwrap_or(self)
    }
}
