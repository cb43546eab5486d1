//! Finds the payments that can hold up a cancellation or a handover, and says what an operator can do
//! about them.

use std::collections::BTreeSet;

use quorate_protocol::attempt::{Attempt, Cause, Exclusion};
use quorate_protocol::ballot::Ballot;
use quorate_protocol::wire::{BallotState, RelatedChoice, RelatedPayment};
use quorate_protocol::{TxId, command};

use crate::api::{Now, Reject};
use crate::engine::Engine;
use crate::engine::gate::Deed;
use crate::engine::pause::Pass;

const PAUSED: &str = "this trustee has paused, so its node signs and sends only cancellations and \
                      what its operator has let through";

fn nonce_of(ballot: &Ballot) -> Option<u64> {
    Some(ballot.reservation.as_ref()?.nonce)
}

impl Engine {
    /// The waiting payments that come before this one or share a signed transaction with it, in the
    /// order of their nonces. Later ones that are signed count too, because a cancellation releases them.
    pub fn related(&self, tx_id: &TxId) -> Vec<RelatedPayment> {
        match self.state.ballot(tx_id).and_then(nonce_of) {
            Some(nonce) if self.pays_in_order() => self.related_to(nonce, Pass::IfSigned),
            _ => Vec::new(),
        }
    }

    /// The payments that must end before the account can pass to new rules.
    pub fn payments_before_change(&self) -> Vec<RelatedPayment> {
        if !self.state.rules().settlement().has_owners() {
            return Vec::new();
        }
        let mut all = self.related_to(u64::MAX, Pass::Full);
        all.retain(|payment| TxId::new(&payment.tx_id).is_ok_and(|id| !id.is_rules()));
        all
    }

    fn pays_in_order(&self) -> bool {
        self.state.rules().exclusion() != Some(Exclusion::Marker)
    }

    fn is_mined(&self, nonce: u64) -> bool {
        self.attempt_wait(nonce)
            .is_some_and(|wait| wait.cause == Cause::Finality)
    }

    /// The payments that are related to a nonce. One counts as chosen if it has at least this pass.
    fn related_to(&self, own: u64, least: Pass) -> Vec<RelatedPayment> {
        let nonces = self.state.submitted().filter_map(nonce_of);
        let open = BTreeSet::from_iter(nonces.filter(|nonce| !self.is_mined(*nonce)));
        // Liars can complete in secret what the log shows as partly signed.
        let with_signatures = Vec::from_iter(self.state.attempts().iter().filter(|attempt| {
            (!attempt.signatures.is_empty() || self.has_signed(attempt))
                && open.contains(&attempt.draft.nonces.start)
        }));
        let describe = |ballot: &Ballot| {
            let nonce = nonce_of(ballot)?;
            if nonce == own || ballot.given_up || !open.contains(&nonce) {
                return None;
            }
            let paying = || with_signatures.iter().filter(|attempt| attempt.pays(nonce));
            let shares_transaction = paying().any(|attempt| attempt.pays(own));
            let signed = match self.state.rules().exclusion() {
                Some(_) => paying().any(|attempt| attempt.is_complete()),
                None => ballot.certificate.is_some(),
            };
            let choice = if self.has_given_up(ballot) {
                RelatedChoice::GiveUp
            } else if self.passes.of(ballot) >= Some(least) {
                RelatedChoice::LetPay
            } else {
                RelatedChoice::Unspecified
            };
            let is_related = nonce < own || signed || shares_transaction;
            if !is_related {
                return None;
            }
            Some(RelatedPayment {
                tx_id: ballot.tx_id.to_string(),
                nonce,
                comes_before: nonce < own,
                shares_transaction,
                signed,
                choice: choice.into(),
                description: ballot
                    .value
                    .iter()
                    .map(|value| match self.state.proposal(&ballot.tx_id) {
                        Some(change) => {
                            format!(
                                "a change of the rules: {}",
                                change.rules.changes_for_review()
                            )
                        }
                        None => ballot.rules.words(value),
                    })
                    .collect(),
            })
        };
        let mut all = Vec::from_iter(self.state.submitted().filter_map(describe));
        all.sort_by_key(|payment| payment.nonce);
        all
    }

    /// Checks that the operator can let these payments be paid.
    pub(crate) fn check_let_pay(
        &self,
        let_pay: &[TxId],
        listed: &[RelatedPayment],
    ) -> Result<(), Reject> {
        for id in let_pay {
            let detail = match listed.iter().find(|payment| payment.tx_id == id.as_str()) {
                None => format!(
                    "{id} is not among the payments to choose for. Nothing was changed, so list \
                     those payments again"
                ),
                Some(payment) if payment.choice() == RelatedChoice::GiveUp => format!(
                    "this trustee has given {id} up, so it cannot let it \
                     be paid. Nothing was changed. Ask the other trustees to give it up too"
                ),
                Some(_) => continue,
            };
            return Err(Reject::Invalid {
                field: "let_pay",
                detail,
            });
        }
        Ok(())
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
        if let Some(id) = let_pay.iter().find(|id| give_up.contains(id)) {
            return Err(Reject::Invalid {
                field: "let_pay",
                detail: format!("{id} cannot be both given up and paid, so nothing was changed"),
            });
        }
        let command = Vec::from_iter(std::iter::once(tx_id).chain(give_up).cloned());
        match self.check_let_pay(let_pay, &self.related(tx_id)) {
            // The node may lack those payments, which must not keep it from accepting the stop.
            Err(_) if self.is_out_of_touch(now) => return self.operator_give_up(now, &command),
            checked => checked?,
        }
        self.operator_give_up(now, &command)?;
        for id in let_pay {
            // This pass only hurries a payment that the chain could make anyway. A full pass would
            // let a paused node sign a payment that is not possible yet.
            self.passes.grant(id.clone(), Pass::IfSigned);
            self.touch(id);
        }
        Ok(())
    }

    /// Whether complete rivals already make all payments of an attempt.
    pub(crate) fn adds_no_payment(&self, attempt: &Attempt) -> bool {
        let mut paid = attempt
            .draft
            .nonces
            .clone()
            .filter(|nonce| attempt.pays(*nonce));
        paid.all(|nonce| self.has_paying_rival(attempt, nonce))
    }

    /// Whether a complete rival of an attempt pays this nonce.
    pub(crate) fn has_paying_rival(&self, attempt: &Attempt, nonce: u64) -> bool {
        self.state
            .attempts()
            .iter()
            .any(|rival| rival.slot() == attempt.slot() && rival.is_complete() && rival.pays(nonce))
    }

    /// Whether t trustees have signed a transaction that pays a ballot.
    fn is_signed(&self, ballot: &Ballot) -> bool {
        let mut attempts = self.state.attempts().iter();
        match nonce_of(ballot) {
            Some(nonce) if ballot.rules.exclusion().is_some() => {
                attempts.any(|attempt| attempt.pays(nonce) && attempt.is_complete())
            }
            _ => ballot.certificate.is_some(),
        }
    }

    /// Says how this trustee's pause holds up a ballot. The nonces before `next_nonce` are in blocks.
    pub fn pause_wait(&self, ballot: &Ballot, next_nonce: u64) -> Option<String> {
        if self.paused().is_none() || ballot.state != BallotState::Submitted {
            return None;
        }
        let is_held = |other: &Ballot| {
            let is_used =
                nonce_of(other).is_some_and(|nonce| nonce < next_nonce || self.is_mined(nonce));
            let needs_decision = other.certificate.is_none() && !other.given_up;
            let deed = if needs_decision {
                Deed::Decide(other)
            } else {
                Deed::Deliver(other)
            };
            !is_used && matches!(self.check_bars(deed), Err(Reject::Policy { .. }))
        };
        if is_held(ballot) {
            let mut wait = PAUSED.to_owned();
            if self.is_signed(ballot) {
                wait += ". A transaction for it is signed, and may have been sent before the pause. \
                         Anybody who has the signatures can send it, so do not pay in another way";
            }
            if let Some(command) = self.let_through_command(&ballot.tx_id) {
                wait += &format!(". If you want this change, run {command}");
            }
            return Some(wait);
        }
        let own = nonce_of(ballot)?;
        let is_handover = ballot.tx_id.is_rules() && !ballot.given_up;
        if !self.pays_in_order() && !is_handover {
            return None;
        }
        let earlier = self
            .state
            .submitted()
            .filter(|other| nonce_of(other) < Some(own));
        let ahead = earlier
            .filter(|other| is_held(other))
            .min_by_key(|other| nonce_of(other))?;
        Some(self.pause_advice(nonce_of(ahead)?, self.is_signed(ahead)))
    }

    /// Says that the pause holds up the payment with this nonce, and how a cancellation or a change of
    /// the rules after that payment can go on.
    pub(crate) fn pause_advice(&self, nonce: u64, is_signed: bool) -> String {
        let Some(ahead) = self.ballot_at(nonce) else {
            return PAUSED.into();
        };
        let later = || {
            self.state
                .submitted()
                .filter(|ballot| nonce_of(ballot) > Some(nonce))
        };
        let change = later()
            .find(|ballot| ballot.tx_id.is_rules() && self.passes.of(ballot) == Some(Pass::Full));
        let cancellation = later().find(|ballot| ballot.given_up && self.pays_in_order());
        let waiting = match (cancellation, change) {
            (Some(ballot), _) => format!("The cancellation of {}", ballot.tx_id),
            (None, Some(ballot)) => format!("The change {}", ballot.tx_id),
            (None, None) => return PAUSED.into(),
        };
        let id = &ahead.tx_id;
        let remedy = if self.has_given_up(ahead) {
            format!("This trustee has given {id} up, so ask the others to do the same")
        } else if let Some(command) =
            change.and_then(|ballot| self.let_through_command(&ballot.tx_id))
        {
            format!("Run {command} to list such payments, and to see how to choose for them")
        } else if is_signed && let Some(ballot) = cancellation {
            format!(
                "Run {} to list such payments, and then choose with `--let-pay` or `--also`",
                command!(on self.account_name(), "quorate give-up {} --dry-run", ballot.tx_id)
            )
        } else {
            format!(
                "No signed transaction can pay {id}, so give it up too, or end the pause if all \
                 waiting payments are wanted"
            )
        };
        format!("{PAUSED}. {waiting} waits for {id}, which comes before it. {remedy}")
    }
}
