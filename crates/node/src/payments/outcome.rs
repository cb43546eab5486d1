//! Words what may be claimed about a payment that has failed or was undone, and how to repeat it.
//! Commands, pages, exports and notifications show these sentences, and add no advice of their own.

use quorate_engine::replacements::{failed_value, successor};
use quorate_protocol::TxId;
use quorate_protocol::ballot::state_name;
use quorate_protocol::state::LogState;
use quorate_protocol::wire::{Ballot, BallotState, ChainOutcome, FailureEvidence};

use crate::shared::human::utc;

/// Everything under one transaction id that decides whether its payment may be repeated.
pub(crate) struct Tries {
    tx_id: TxId,
    ballots: Vec<Ballot>,
    is_requested: bool,
    is_used: bool,
    shares_markers: bool,
    has_attempts: bool,
}

impl Tries {
    pub(crate) fn of(state: &LogState, tx_id: &TxId) -> Self {
        let tx_id = tx_id.user_id();
        let ids = state.ballots_of(&tx_id).into_iter();
        Self {
            ballots: ids.filter_map(|it| state.view_of_any_age(&it)).collect(),
            is_requested: state.requested(&tx_id).is_some(),
            is_used: state.is_used(&tx_id),
            shares_markers: state.rules().settlement().shares_markers(),
            has_attempts: state.rules().settlement().attempts().is_some(),
            tx_id,
        }
    }

    /// The weakest evidence of any try. There is none while a try or a request can still pay.
    pub(crate) fn failure(&self) -> FailureEvidence {
        let weakest = self.ballots.iter().map(Ballot::failure).min();
        weakest.filter(|_| !self.is_requested).unwrap_or_default()
    }

    fn advice(&self) -> String {
        let id = &self.tx_id;
        let mut submissions = self.ballots.iter().flat_map(|it| &it.submission);
        if submissions.any(|it| it.outcome() == ChainOutcome::Reverted && it.tx_hash.is_empty()) {
            return "Its payment marker was already used, so another transaction has made this \
                    payment. Do not repeat it."
                .to_owned();
        }
        let failure = self.failure();
        let lost_its_nonce = self
            .ballots
            .iter()
            .flat_map(|it| &it.submission)
            .any(|it| it.outcome() == ChainOutcome::NonceTaken);
        let claim = match failure {
            FailureEvidence::Observed if self.has_attempts && lost_its_nonce => {
                "It may have been paid, because Quorate does not know which transaction has taken \
                 its nonce."
            }
            FailureEvidence::Unspecified if self.is_requested => {
                return format!("An open request can still pay {id}, so do not use a new id.");
            }
            FailureEvidence::Unspecified => {
                return format!(
                    "Another try has paid {id} or can still pay it, so do not use a new id."
                );
            }
            FailureEvidence::Unproven => {
                "The failure is not proven, so a fork of the replicated log could still pay it."
            }
            FailureEvidence::Observed => {
                "The trustees saw the failure on the chain, but a provider that they share could \
                 have faked it."
            }
            FailureEvidence::Proven => {
                "Every ballot of this id has an abort proof, and can never be paid."
            }
        };
        let request = match self.is_used {
            true => format!("run `quorate request --again {id}`"),
            false => "request it under the same id".to_owned(),
        };
        let step = match failure {
            // Even a proof does not cover the attempts that `--again` has made under other ids.
            _ if self.shares_markers => format!(
                "If it is still owed, {request}, or repeat a direct vote with \
                 `quorate vote --again {id}`. Both keep the payment marker, so they cannot pay twice. \
                 Their review shows why the call would fail now, if it would."
            ),
            // Under a new id, a replacement would lose its guards.
            FailureEvidence::Proven if self.has_attempts => {
                format!("If it is still owed, {request}.")
            }
            FailureEvidence::Proven => {
                format!("If it is still owed, {request}, or vote for it under a new id.")
            }
            FailureEvidence::Observed if self.has_attempts => format!(
                "Check the account's transactions at an independent endpoint or block explorer. \
                 Only if none has made this payment, run `quorate request --replace {id}`. See \
                 docs/pay/repeat.md."
            ),
            FailureEvidence::Observed => "Attempts share no payment marker in this cluster, so \
                 check the failure at an independent endpoint before you repeat the payment. See \
                 docs/pay/repeat.md."
                .to_owned(),
            _ => "Do not repeat it until it has an abort proof. See docs/pay/repeat.md.".to_owned(),
        };
        format!("{claim} {step}")
    }
}

/// Names the decided attempt under another id that has a failed ballot's payment marker. `--again`
/// calls the attempts `ID`, `ID.2`, `ID.3` and so on.
fn repeated(state: &LogState, tx_id: &TxId, failed: &Ballot) -> Option<String> {
    let marker = |id: &TxId, ballot: &Ballot| {
        let again = || {
            state
                .rules()
                .payment(&ballot.value.as_ref()?.try_into().ok()?)?
                .again
        };
        again().unwrap_or_else(|| id.user_id())
    };
    let first = marker(tx_id, failed);
    let later = (2..).map_while(|number| TxId::new(&format!("{first}.{number}")).ok());
    let attempts = std::iter::once(first.clone()).chain(later);
    let latest =
        attempts.map_while(|id| Some((state.view_of_any_age(&state.ballots_of(&id).pop()?)?, id)));
    let (ballot, id) = latest
        .filter(|(_, id)| *id != tx_id.user_id())
        .find(|(it, id)| {
            matches!(it.state(), BallotState::Submitted | BallotState::Confirmed)
                && marker(id, it) == first
        })?;
    Some(format!(
        "Do not repeat it, and see `quorate status {id}`, which is the same payment and is {}.",
        state_name(ballot.state())
    ))
}

/// The advice for a failed payment whose replacement is requested or decided.
fn replaced(state: &LogState, tx_id: &TxId) -> Option<String> {
    state.rules().settlement().attempts()?;
    let next = TxId::new(&successor(tx_id)).ok()?;
    let value = failed_value(state, &tx_id.user_id())?;
    if state.is_used(&next) {
        let latest = state.view_of_any_age(&state.ballots_of(&next).pop()?)?;
        return Some(format!(
            "Do not repeat it, and see `quorate status {next}`, which replaces it and is {}.",
            state_name(latest.state())
        ));
    }
    // The approvers of the replacement still have to check the failure.
    state.requested(&next)?.of_value(&value)?;
    Some(format!(
        "It has a replacement, so see `quorate status {next}` before you do anything. {}",
        Tries::of(state, tx_id).advice()
    ))
}

/// The text of [`Ballot::advice`].
pub(crate) fn advice(state: &LogState, tx_id: &TxId, ballot: &Ballot) -> String {
    if tx_id.is_rules() {
        return String::new();
    }
    let undone = (ballot.undone_ms > 0).then(|| {
        let since = match ballot.state() {
            BallotState::Confirmed => format!("It was paid again at {}", utc(ballot.since_ms)),
            BallotState::Submitted => "The nodes send it again, so do not repeat it".to_owned(),
            other => format!("It then ended as {}", state_name(other)),
        };
        format!(
            "The chain undid this confirmed payment, as the trustees reported at {}. {since}.",
            utc(ballot.undone_ms)
        )
    });
    let has_failed = ballot.failure() != FailureEvidence::Unspecified;
    let failed = has_failed.then(|| {
        repeated(state, tx_id, ballot)
            .or_else(|| replaced(state, tx_id))
            .unwrap_or_else(|| Tries::of(state, tx_id).advice())
    });
    Vec::from_iter(undone.into_iter().chain(failed)).join(" ")
}

#[cfg(test)]
mod tests {
    use FailureEvidence::{Observed, Proven, Unproven, Unspecified};

    use super::*;

    fn tries(evidence: &[FailureEvidence], shares_markers: bool) -> Tries {
        let ballot = |it: &FailureEvidence| Ballot {
            failure: (*it).into(),
            ..Ballot::default()
        };
        Tries {
            tx_id: TxId::new("inv").unwrap(),
            ballots: evidence.iter().map(ballot).collect(),
            is_requested: false,
            is_used: evidence.last() == Some(&Observed),
            shares_markers,
            has_attempts: false,
        }
    }

    #[test]
    fn the_weakest_try_decides_what_is_claimed_and_advised() {
        let phrases = ["never be paid", "under a new id", "--again", "independent"];
        for (evidence, shares_markers, expected) in [
            ([Proven, Proven], false, "never be paid, under a new id"),
            ([Proven, Proven], true, "never be paid, --again"),
            ([Observed, Proven], true, "--again"),
            ([Unproven, Proven], true, "--again"),
            ([Proven, Observed], false, "independent"),
            ([Proven, Unproven], false, ""),
            ([Proven, Unspecified], true, ""),
        ] {
            let mut tries = tries(&evidence, shares_markers);
            let said = |text: String| {
                Vec::from_iter(phrases.into_iter().filter(|it| text.contains(it))).join(", ")
            };
            assert_eq!(said(tries.advice()), expected, "{evidence:?}");
            tries.is_requested = true;
            assert_eq!(said(tries.advice()), "", "{evidence:?}");
        }
    }

    #[test]
    fn an_unknown_transaction_may_have_made_the_payment() {
        let mut tries = Tries {
            has_attempts: true,
            ..tries(&[Observed], false)
        };
        let submission = tries.ballots[0].submission.get_or_insert_default();
        submission.set_outcome(ChainOutcome::NonceTaken);
        assert!(tries.advice().starts_with("It may have been paid"));
        assert!(tries.advice().contains("--replace inv"));
    }

    #[test]
    fn a_payment_whose_marker_was_used_is_not_repeated() {
        let mut tries = tries(&[Observed], true);
        let submission = tries.ballots[0].submission.get_or_insert_default();
        submission.set_outcome(ChainOutcome::Reverted);
        assert!(tries.advice().ends_with("Do not repeat it."));
    }
}
