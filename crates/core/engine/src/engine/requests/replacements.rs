//! Guards the replacement of a FAILED payment on a chain with attempts.
//!
//! Such a chain has no payment marker, and a provider that the trustees share can fake a failure. A
//! replacement can therefore pay twice, so a person must approve it. The guards depend on the id
//! alone, because a requester can type that id and a lying trustee can write it to the log.

use quorate_protocol::message::Message;
use quorate_protocol::state::LogState;
use quorate_protocol::wire::FailureEvidence;
use quorate_protocol::{Rules, TxId, Value, command, compose, reasons};

use crate::api::Reject;
use crate::engine::Engine;
use crate::policy::Action;

/// The one id under which a payment can be replaced.
pub fn successor(failed: &TxId) -> String {
    format!("{}{}", TxId::REPLACES, failed.user_id())
}

/// The payments that an id replaces, latest first. There are several if a replacement has failed too.
pub fn predecessors(rules: &Rules, tx_id: &TxId) -> impl Iterator<Item = TxId> + use<> {
    let before = |id: &TxId| TxId::new(id.as_str().strip_prefix(TxId::REPLACES)?).ok();
    let latest = if rules.settlement().attempts().is_some() {
        before(&tx_id.user_id())
    } else {
        None
    };
    std::iter::successors(latest, before)
}

/// The value of a payment whose failure t trustees have seen on the chain.
pub fn failed_value(state: &LogState, tx_id: &TxId) -> Option<Value> {
    // The id of a try would give its request a second successor.
    let is_own_id = !tx_id.is_rules() && tx_id.tried_for().is_none();
    let last = state.view_of_any_age(&state.ballots_of(tx_id).pop()?)?;
    // An unproven failure may be paid on another branch. A ballot with an abort proof needs no
    // replacement, because its own id can be requested again.
    if !is_own_id || last.failure() != FailureEvidence::Observed {
        return None;
    }
    Value::try_from(&last.value?).ok()
}

impl Engine {
    pub(crate) fn is_replacement(&self, tx_id: &TxId) -> bool {
        predecessors(self.state.rules(), tx_id).next().is_some()
    }

    /// The given-up payment that a request repeats, if there is one. A payment marker names only the
    /// first attempt, so the later ones are found by their usual ids, such as `inv-17.2`.
    pub fn repeated_give_up(&self, tx_id: &TxId, action: &Action) -> Option<TxId> {
        let is_given_up = |id: &TxId| {
            let last = self.state.ballots_of(id).pop();
            let submission =
                last.and_then(|ballot| self.state.view_of_any_age(&ballot)?.submission);
            submission.is_some_and(|submission| submission.given_up)
                || self.state.is_given_up_for_good(id)
        };
        let Some(first) = &action.again else {
            return predecessors(self.state.rules(), tx_id).find(is_given_up);
        };
        let later = (2..u32::MAX)
            .map(|number| format!("{first}.{number}"))
            .map_while(|id| TxId::new(id.as_str()).ok())
            .take_while(|id| id != tx_id && !self.state.ballots_of(id).is_empty());
        std::iter::once(first.clone())
            .chain(later)
            .find(is_given_up)
    }

    /// Checks that every payment which an id replaces has this value, and is still FAILED.
    ///
    /// # Errors
    /// [`Reject::Policy`] with the reason `NOT_FAILED`.
    pub fn check_replacement(&self, tx_id: &TxId, value: &Value) -> Result<(), Reject> {
        match self.replacement_obstacle(tx_id, value) {
            None => Ok(()),
            Some(why) => Err(Reject::Policy {
                reason: reasons::NOT_FAILED,
                why: why.text,
            }),
        }
    }

    /// Why [`Self::check_replacement`] refuses an id, if it does.
    pub fn replacement_obstacle(&self, tx_id: &TxId, value: &Value) -> Option<Message> {
        let mut earlier = predecessors(self.state.rules(), tx_id);
        let id = earlier.find(|id| failed_value(&self.state, id).as_ref() != Some(value))?;
        Some(compose!(
            format!("{tx_id} would replace {id}, which is not a FAILED payment"),
            " with the same payee and amount: see ",
            Message::lookup(&id, self.account_name())
        ))
    }

    /// Refuses a client's vote for a replacement, unless this trustee has approved its request.
    pub(crate) fn check_replacing_vote(&self, ballot: &TxId) -> Result<(), Reject> {
        let Some(failed) = predecessors(self.state.rules(), ballot).next() else {
            return Ok(());
        };
        match self.owed_vote(&ballot.user_id()) {
            Some(owed) if owed.release.ballot == *ballot => Ok(()),
            _ => Err(Reject::Policy {
                reason: reasons::POLICY_REFUSED,
                why: format!(
                    "a replacement can pay twice, so it takes no direct votes: run {}, and \
                     approve that request",
                    command!(on self.account_name(), "quorate request --replace {}", failed)
                ),
            }),
        }
    }
}
