//! Words what may be claimed about a payment that has failed or was undone, and how to repeat it.
//! Commands, pages, exports and notifications show these sentences, and add no advice of their own.

use quorate_engine::Engine;
use quorate_engine::replacements::{failed_value, successor};
use quorate_node_common::shared::human::utc;
use quorate_protocol::ballot::state_name;
use quorate_protocol::message::Message;
use quorate_protocol::state::LogState;
use quorate_protocol::wire::{Ballot, BallotState, ChainOutcome, FailureEvidence};
use quorate_protocol::{TxId, command, compose};

/// What is known about a payment that has failed or was undone, and what to do next.
#[derive(Default)]
pub(crate) struct Advice {
    pub(crate) message: Message,
    /// Whether the message offers a replacement, which can pay twice.
    pub(crate) offers_replacement: bool,
}

impl Advice {
    fn without_replacement(message: impl Into<Message>) -> Self {
        Self {
            message: message.into(),
            offers_replacement: false,
        }
    }
}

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
        Self {
            ballots: state.views_of(&tx_id),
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

    fn advice(&self, account: Option<&str>) -> Advice {
        let id = &self.tx_id;
        let mut submissions = self.ballots.iter().flat_map(|it| &it.submission);
        if submissions.any(|it| it.outcome() == ChainOutcome::Reverted && it.tx_hash.is_empty()) {
            return Advice::without_replacement(
                "Its payment marker was already used, so another transaction has made this \
                    payment. Do not repeat it.",
            );
        }
        let last = self.ballots.last();
        if last.is_some_and(|last| !last.given_up_by.is_empty()) {
            return Advice::without_replacement(format!(
                "The trustees have given {id} up for good, so the id cannot be used again. Before \
                 you pay in another way, make sure that this is safe and that nobody has refunded it."
            ));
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
                return Advice::without_replacement(format!(
                    "An open request can still pay {id}, so do not use a new id."
                ));
            }
            FailureEvidence::Unspecified => {
                return Advice::without_replacement(format!(
                    "Another try has paid {id} or can still pay it, so do not use a new id."
                ));
            }
            FailureEvidence::Unproven => {
                "The failure is not proven, so a fork of the replicated log could still pay it."
            }
            FailureEvidence::Observed => {
                "The trustees saw the failure on the chain, but a provider that they share could \
                 have faked it."
            }
            FailureEvidence::Proven => {
                "Every ballot of this id has an abort proof, so none of them can be paid."
            }
        };
        let request = match self.is_used {
            true => Message::run(&command!(on account, "quorate request --again {}", id)),
            false => "request it under the same id".into(),
        };
        let if_owed = compose!("If it is still owed, ", request);
        let mut offers_replacement = false;
        let step = match failure {
            // Even a proof does not cover the attempts that `--again` has made under other ids.
            _ if self.shares_markers => compose!(
                if_owed,
                ", or repeat a direct vote with ",
                command!(on account, "quorate vote --again {}", id),
                ". Both keep the payment marker, so they cannot pay twice. Their review shows why \
                 the call would fail now, if it would."
            ),
            // Under a new id, a replacement would lose its guards.
            FailureEvidence::Proven if self.has_attempts => compose!(if_owed, "."),
            FailureEvidence::Proven => compose!(if_owed, ", or vote for it under a new id."),
            FailureEvidence::Observed if self.has_attempts => {
                offers_replacement = true;
                compose!(
                    "Check the account's transactions at an independent endpoint or block \
                     explorer. Only if none has made this payment, ",
                    Message::run(&command!(on account, "quorate request --replace {}", id)),
                    ". See docs/pay/repeat.md."
                )
            }
            FailureEvidence::Observed => "Attempts share no payment marker in this cluster, so \
                check the failure at an independent endpoint before you repeat the payment. See \
                docs/pay/repeat.md."
                .into(),
            _ => "Do not repeat it until it has an abort proof. See docs/pay/repeat.md.".into(),
        };
        Advice {
            message: compose!(claim, " ", step),
            offers_replacement,
        }
    }
}

/// Names the decided attempt under another id that has a failed ballot's payment marker. `--again`
/// calls the attempts `ID`, `ID.2`, `ID.3` and so on.
fn repeated(engine: &Engine, tx_id: &TxId, failed: &Ballot) -> Option<Advice> {
    let state = engine.state();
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
    Some(Advice::without_replacement(compose!(
        "Do not repeat it, and see ",
        Message::lookup(id, engine.account_name()),
        ", which is the same payment and is ",
        Message::status(state_name(ballot.state())),
        "."
    )))
}

/// The advice for a failed payment whose replacement is requested or decided.
fn replaced(engine: &Engine, tx_id: &TxId) -> Option<Advice> {
    let state = engine.state();
    let account = engine.account_name();
    state.rules().settlement().attempts()?;
    let next = TxId::new(&successor(tx_id)).ok()?;
    let value = failed_value(state, &tx_id.user_id())?;
    if state.is_used(&next) {
        let latest = state.view_of_any_age(&state.ballots_of(&next).pop()?)?;
        return Some(Advice::without_replacement(compose!(
            "Do not repeat it, and see ",
            Message::lookup(&next, account),
            ", which replaces it and is ",
            Message::status(state_name(latest.state())),
            "."
        )));
    }
    // The approvers of the replacement still have to check the failure.
    state.requested(&next)?.of_value(&value)?;
    let mut advice = Tries::of(state, tx_id).advice(account);
    advice.message = compose!(
        "It has a replacement, so see ",
        Message::lookup(&next, account),
        " before you do anything. ",
        advice.message
    );
    Some(advice)
}

/// The content of [`Ballot::advice`] and [`Ballot::replaceable`].
pub(crate) fn advice(engine: &Engine, tx_id: &TxId, ballot: &Ballot) -> Advice {
    if tx_id.is_rules() {
        return Advice::default();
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
    if ballot.failure() == FailureEvidence::Unspecified {
        return Advice::without_replacement(undone.unwrap_or_default());
    }
    let mut advice = repeated(engine, tx_id, ballot)
        .or_else(|| replaced(engine, tx_id))
        .unwrap_or_else(|| Tries::of(engine.state(), tx_id).advice(engine.account_name()));
    if let Some(undone) = undone {
        advice.message = compose!(undone, " ", advice.message);
    }
    advice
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
        let phrases = [
            "none of them can be paid",
            "under a new id",
            "--again",
            "independent",
        ];
        for (evidence, shares_markers, expected) in [
            (
                [Proven, Proven],
                false,
                "none of them can be paid, under a new id",
            ),
            ([Proven, Proven], true, "none of them can be paid, --again"),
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
            assert_eq!(
                said(tries.advice(None).message.text),
                expected,
                "{evidence:?}"
            );
            tries.is_requested = true;
            assert_eq!(said(tries.advice(None).message.text), "", "{evidence:?}");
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
        let advice = tries.advice(Some("btc"));
        let text = advice.message.text;
        assert!(text.starts_with("It may have been paid"));
        assert!(text.contains("`quorate request --replace inv --account btc`"));
        assert!(advice.offers_replacement);
    }

    #[test]
    fn an_id_cannot_make_the_advice_offer_a_replacement() {
        let tries = Tries {
            tx_id: TxId::new("q1--replace").unwrap(),
            ..tries(&[Observed], true)
        };
        assert!(!tries.advice(None).offers_replacement);
    }

    #[test]
    fn a_payment_whose_marker_was_used_is_not_repeated() {
        let mut tries = tries(&[Observed], true);
        let submission = tries.ballots[0].submission.get_or_insert_default();
        submission.set_outcome(ChainOutcome::Reverted);
        assert!(
            tries
                .advice(None)
                .message
                .text
                .ends_with("Do not repeat it.")
        );
    }
}
