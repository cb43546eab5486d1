//! Finds the payments that can hold up a cancellation, and keeps the operator's choice about them.
//!
//! The choice to let a payment be paid is not durable. Forgetting it only withholds signatures, and
//! the payment's status then asks for the choice again.

use std::collections::BTreeSet;

use quorate_protocol::attempt::{Attempt, Cause, Exclusion};
use quorate_protocol::ballot::Ballot;
use quorate_protocol::wire::{RelatedChoice, RelatedPayment};
use quorate_protocol::{TxId, command};

use crate::api::{Now, Reject};
use crate::engine::Engine;

impl Engine {
    /// The waiting payments that come before this one or share a signed transaction with it, in the
    /// order of their nonces. Later ones that are signed count too, because a cancellation releases them.
    pub fn related(&self, tx_id: &TxId) -> Vec<RelatedPayment> {
        let nonce_of = |it: &Ballot| Some(it.reservation.as_ref()?.nonce);
        let exclusion = self.state.rules().exclusion();
        let own = self.state.ballot(tx_id).and_then(nonce_of);
        let Some(own) = own.filter(|_| exclusion != Some(Exclusion::Marker)) else {
            return Vec::new();
        };
        let is_mined = |nonce| {
            self.attempt_wait(nonce)
                .is_some_and(|it| it.cause == Cause::Finality)
        };
        let open = BTreeSet::from_iter(
            self.state
                .submitted()
                .filter_map(nonce_of)
                .filter(|it| !is_mined(*it)),
        );
        let signed = self.state.attempts().iter();
        let signed = Vec::from_iter(
            signed.filter(|it| it.is_complete() && open.contains(&it.draft.nonces.start)),
        );
        let describe = |ballot: &Ballot| {
            let nonce = nonce_of(ballot).filter(|it| *it != own && !ballot.given_up)?;
            let paying = || signed.iter().filter(|it| it.pays(nonce));
            let shares_transaction = paying().any(|it| it.pays(own));
            let signed = match exclusion {
                Some(_) => paying().next().is_some(),
                None => ballot.certificate.is_some(),
            };
            let choice = if self.has_given_up(ballot) {
                RelatedChoice::GiveUp
            } else if self.attempts.let_pay.get(&nonce) == Some(&ballot.tx_id) {
                RelatedChoice::LetPay
            } else {
                RelatedChoice::Unspecified
            };
            (open.contains(&nonce) && (nonce < own || signed)).then(|| RelatedPayment {
                tx_id: ballot.tx_id.to_string(),
                nonce,
                comes_before: nonce < own,
                shares_transaction,
                signed,
                choice: choice.into(),
                description: ballot
                    .value
                    .iter()
                    .map(|it| ballot.rules.words(it))
                    .collect(),
            })
        };
        let mut all = Vec::from_iter(self.state.submitted().filter_map(describe));
        all.sort_by_key(|it| it.nonce);
        all
    }

    pub(super) fn has_given_up(&self, ballot: &Ballot) -> bool {
        self.give_up_acts(ballot)
            .iter()
            .any(|it| it.0 == self.node_id())
    }

    /// Carries out all choices or none. The acts are sent together, because each replacement of a
    /// shared transaction raises its fee.
    pub(crate) fn resolve_related(
        &mut self,
        now: Now,
        tx_id: &TxId,
        give_up: &[TxId],
        let_pay: &[TxId],
    ) -> Result<(), Reject> {
        let related = self.related(tx_id);
        let find = |id: &TxId| related.iter().find(|it| it.tx_id == id.as_str());
        let unrelated = |field, id: &TxId| Reject::Invalid {
            field,
            detail: format!(
                "{id} neither waits before {tx_id} nor shares its transaction. Nothing was signed, \
                 so look at the related payments again"
            ),
        };
        // Other trustees may have given a payment up since it was listed.
        let is_open = |id: &&TxId| self.state.ballot(id).is_none_or(|it| !it.given_up);
        if let Some(id) = give_up.iter().filter(is_open).find(|id| find(id).is_none()) {
            return Err(unrelated("give_up", id));
        }
        let mut allowed = Vec::new();
        for id in let_pay {
            let it = find(id).ok_or_else(|| unrelated("let_pay", id))?;
            if it.choice() == RelatedChoice::GiveUp || give_up.contains(id) {
                return Err(Reject::Invalid {
                    field: "let_pay",
                    detail: format!(
                        "a request to give {id} up cannot be withdrawn, so this trustee cannot let it be paid. Nothing was signed. Ask the other trustees to give it up too"
                    ),
                });
            }
            allowed.push((it.nonce, id.clone()));
        }
        let command = Vec::from_iter(std::iter::once(tx_id).chain(give_up).cloned());
        self.operator_give_up(now, &command)?;
        self.attempts.let_pay.extend(allowed);
        Ok(())
    }

    /// Whether the operator lets this nonce be paid during the pause.
    pub(crate) fn lets_pay(&self, nonce: u64) -> bool {
        let chosen = self.attempts.let_pay.get(&nonce);
        chosen.is_some_and(|id| self.state.reserved_for(nonce) == Some(id))
    }

    /// Whether a paused node may sign an attempt. It may hurry a payment that the chain could make
    /// anyway, but it never makes another payment possible.
    pub(crate) fn pause_allows(&self, attempt: &Attempt) -> bool {
        let mut paid = attempt.draft.nonces.clone().filter(|it| attempt.pays(*it));
        !attempt.draft.nonces.is_empty()
            && paid.all(|it| self.lets_pay(it))
            && self.adds_no_payment(attempt)
    }

    /// Whether complete rivals already make all payments of an attempt.
    pub(crate) fn adds_no_payment(&self, attempt: &Attempt) -> bool {
        let all = self.state.attempts().iter();
        let rivals =
            Vec::from_iter(all.filter(|it| it.is_complete() && it.slot() == attempt.slot()));
        let mut paid = attempt.draft.nonces.clone().filter(|it| attempt.pays(*it));
        paid.all(|nonce| rivals.iter().any(|it| it.pays(nonce)))
    }

    /// Says why a paused node does not sign an attempt, and how a cancellation after it can go on.
    pub(crate) fn pause_advice(&self, attempt: &Attempt) -> String {
        let (first, paused) = (
            attempt.draft.nonces.start,
            "this trustee has paused, so its node signs only cancellations",
        );
        let is_ordered = self.state.rules().exclusion() != Some(Exclusion::Marker);
        let is_later = |it: &&Ballot| {
            is_ordered && it.given_up && it.reservation.as_ref().is_some_and(|it| it.nonce > first)
        };
        let Some((later, ahead)) = self
            .state
            .submitted()
            .find(is_later)
            .zip(self.state.reserved_for(first))
        else {
            return paused.into();
        };
        let (later, mut rivals) = (&later.tx_id, self.state.attempts().iter());
        let is_asked = self
            .state
            .ballot(ahead)
            .is_some_and(|it| self.has_given_up(it));
        let remedy = match rivals
            .any(|it| it.is_complete() && it.slot() == attempt.slot() && it.pays(first))
        {
            _ if is_asked => {
                format!("This trustee has given {ahead} up, so ask the others to do the same")
            }
            true => format!(
                "Run {} to list such payments, and then choose with `--let-pay` or `--also`",
                command!(on self.account_name(), "quorate give-up {} --dry-run", later)
            ),
            false => format!(
                "No signed transaction can pay {ahead}, so give it up too, or end the pause if all waiting payments are wanted"
            ),
        };
        format!(
            "{paused}. The cancellation of {later} waits for {ahead}, which comes before it. {remedy}"
        )
    }
}
