//! Compares the reservations in the replicated log with what the chain shows for their
//! nonces.

use quorate_chain::{Chain, TroubleKind};
use quorate_engine::{ChainAnswer, Conclusion, LookHint, Sighting};
use quorate_protocol::TxId;
use quorate_protocol::attempt::Exclusion;
use quorate_protocol::state::LogState;
use quorate_protocol::wire::{BallotState, ChainOutcome, Reservation};
use quorate_protocol::words::outcome_word;

/// One reservation of the log, and what the chain shows for its nonce.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reserved {
    /// The transaction.
    pub tx_id: TxId,
    /// Its state in the log.
    pub state: BallotState,
    /// Its nonce.
    pub nonce: u64,
    /// A human-readable description of what the chain shows.
    pub shows: String,
    /// Whether the chain agrees with the log. It does not if it shows an unexpected
    /// transaction, none for a CONFIRMED ballot, or a successful one for a FAILED ballot.
    pub fits: bool,
    /// Whether the chain has shown anything. If not, it fits only if the evidence is gone for good.
    pub is_compared: bool,
}

/// Where the replicated log names no block, the marker and the nonce say enough. A search for
/// events could take thousands of requests.
const NO_SEARCH: LookHint = LookHint {
    opened_ms: None,
    concluded: Some(Conclusion::WithoutBlock),
};

/// What was reserved for a transaction, and its state.
pub(crate) type Submission = (TxId, BallotState, Reservation);

/// Checks each reservation, and the nonce after the last one. `collected` holds the known
/// reservations of ballots that have left the state.
pub(crate) async fn compare(
    chain: &dyn Chain,
    log_state: &LogState,
    collected: Vec<Submission>,
) -> (Vec<Reserved>, Option<String>) {
    let mut all = Vec::new();
    if !log_state.rules().settlement().is_observed() {
        return (all, None);
    }
    // The hash of a payment depends on the rules of its epoch.
    chain.expect_owners(log_state.rules().clone().into());
    let exclusion = log_state.rules().exclusion();
    let has_attempts = exclusion.is_some();
    // A look recognises only the attempts of the latest plan.
    if has_attempts
        && let ChainAnswer::Unavailable(why) = chain.plan_for(log_state.work().into()).await
    {
        return (all, Some(format!("cannot read the chain: {why}")));
    }
    let ballots = log_state.ballots().filter_map(|ballot| {
        let reservation = ballot.reservation.clone()?;
        Some((ballot.tx_id.clone(), ballot.state, reservation))
    });
    let mut ballots: Vec<_> = ballots.chain(collected).collect();
    ballots.sort_by_key(|(_, _, reservation)| reservation.nonce);
    for (tx_id, state, reservation) in ballots {
        let done = state == BallotState::Confirmed;
        let failed = state == BallotState::Failed;
        let known = if has_attempts {
            log_state.observable(&tx_id)
        } else {
            log_state.ballot(&tx_id)
        };
        let hint = known.map_or(NO_SEARCH, LookHint::of);
        let mut attempts = log_state.attempts().iter();
        let has_none = exclusion == Some(Exclusion::Anchor)
            && !attempts.any(|it| it.draft.nonces.contains(&reservation.nonce));
        let block = hint.concluded.and_then(Conclusion::block);
        let mut is_compared = true;
        let mut skip = |shows: &str, fits| {
            is_compared = false;
            (shows.to_owned(), fits)
        };
        let (shows, fits) = match look(chain, reservation.clone(), hint).await {
            // An attempt is forgotten only after a later one was paid, and that one is compared.
            _ if has_none && (done || failed) => skip(
                "not compared, because the replicated log keeps no attempt for it",
                true,
            ),
            // Only a payment marker is read without its block.
            Ok(Sighting::Unused {
                final_block: None | Some(0),
            }) if matches!(exclusion, Some(Exclusion::Anchor | Exclusion::Sequence)) => {
                skip("not compared, because no endpoint shows its block", true)
            }
            Ok(Sighting::Unused {
                final_block: Some(height),
            }) if done && block > Some(height) => {
                let shows = format!(
                    "nothing, but the endpoints may lag, because their last final block is only {height}"
                );
                (shows, false)
            }
            Ok(Sighting::Nothing | Sighting::Unused { .. }) => ("nothing".to_owned(), !done),
            Ok(Sighting::Pending { payload, .. }) => match payload == reservation.payload {
                true => ("its transaction, pending".to_owned(), !done),
                false => ("another transaction, pending".to_owned(), false),
            },
            Ok(Sighting::Included {
                payload,
                succeeded,
                block_number,
                ..
            }) => match (payload == reservation.payload, succeeded) {
                (true, true) => (format!("its transaction, in block {block_number}"), !failed),
                (true, false) => (
                    format!("its transaction, reverted in block {block_number}"),
                    !done,
                ),
                // A cancellation is one that the log gave up.
                (false, _) => (
                    format!("another transaction, in block {block_number}"),
                    failed,
                ),
            },
            Ok(Sighting::Final {
                outcome,
                block_number,
                ..
            }) => {
                let paid = outcome == ChainOutcome::Confirmed;
                let shows = match block_number {
                    0 => format!("{} (final)", outcome_word(outcome)),
                    _ => format!("{} (final), in block {block_number}", outcome_word(outcome)),
                };
                (shows, if paid { !failed } else { !done })
            }
            Err(why) => skip(&format!("unknown: {why}"), false),
        };
        all.push(Reserved {
            tx_id,
            state,
            nonce: reservation.nonce,
            shows,
            fits,
            is_compared,
        });
    }
    if has_attempts {
        return (all, beside_attempts(chain));
    }
    let target = log_state.rules().chain();
    let next = target.first_nonce.saturating_add(log_state.reservations());
    let behind = Reservation {
        account: target.account.clone(),
        nonce: next,
        payload: Vec::new(),
    };
    let unexplained = match look(chain, behind, NO_SEARCH).await {
        Ok(Sighting::Nothing | Sighting::Unused { .. }) => {
            staleness(chain).map(|why| format!("cannot check nonce {next} on the chain: {why}"))
        }
        Ok(_) => Some(format!(
            "the account {} has a transaction with nonce {next}, which the replicated log has \
             not reserved",
            target.account
        )),
        Err(why) => Some(format!("cannot check nonce {next} on the chain: {why}")),
    };
    (all, unexplained)
}

/// Why the endpoints may not know the latest payments.
fn staleness(chain: &dyn Chain) -> Option<String> {
    let mut troubles = chain.report()?.troubles.into_iter();
    Some(
        troubles
            .find(|trouble| trouble.kind == TroubleKind::Stale)?
            .detail,
    )
}

/// What has happened to the account that no attempt explains.
fn beside_attempts(chain: &dyn Chain) -> Option<String> {
    let mut troubles = chain.report()?.troubles.into_iter();
    let wrong = troubles.find(|it| it.kind == TroubleKind::AccountWrong);
    wrong.map(|it| it.detail).or_else(|| {
        let hash = chain.hash_text(chain.parts().monitor?.unknown_spends().first()?);
        Some(format!(
            "the unknown transaction {hash} has spent the account's money"
        ))
    })
}

async fn look(
    chain: &dyn Chain,
    reservation: Reservation,
    hint: LookHint,
) -> Result<Sighting, String> {
    match chain.look_up(reservation, hint).await {
        ChainAnswer::Seen(sighting) => Ok(sighting),
        ChainAnswer::Unavailable(why) => Err(why),
        other => Err(format!("the endpoint answered with {other:?}")),
    }
}

#[cfg(test)]
mod tests {
    use quorate_chain::{Block, ChainError};

    use super::*;
    use quorate_testkit::Script;

    /// A chain on which one nonce was used.
    struct Used {
        nonce: u64,
        payload: Vec<u8>,
        succeeded: bool,
    }

    #[tonic::async_trait]
    impl Chain for Used {
        async fn look_up(&self, reservation: Reservation, _: LookHint) -> ChainAnswer {
            if reservation.nonce != self.nonce {
                return ChainAnswer::Seen(Sighting::Nothing);
            }
            ChainAnswer::Seen(Sighting::Included {
                tx_hash: vec![1],
                payload: self.payload.clone(),
                succeeded: self.succeeded,
                block_number: 5,
                block_hash: vec![2],
                depth: 1,
            })
        }

        async fn plan_for(
            &self,
            _: std::sync::Arc<quorate_protocol::attempt::Work>,
        ) -> ChainAnswer {
            ChainAnswer::Seen(Sighting::Nothing)
        }

        async fn recent_blocks(&self, _: usize) -> Result<Vec<Block>, ChainError> {
            Ok(Vec::new())
        }

        fn parts(&self) -> quorate_chain::Parts<'_> {
            quorate_chain::Parts::NONE
        }

        fn kind(&self) -> &'static str {
            "used"
        }
    }

    #[tokio::test]
    async fn a_payment_that_took_effect_does_not_fit_a_ballot_that_failed() {
        for (outcome, succeeded, fits) in [
            (ChainOutcome::Confirmed, true, true),
            (ChainOutcome::Confirmed, false, false),
            (ChainOutcome::Reverted, false, true),
            (ChainOutcome::Reverted, true, false),
        ] {
            let mut script = Script::on_ledger();
            let tx_id = script.ended("a", 1, outcome);
            let reservation = script.reservation(&tx_id);
            let chain = Used {
                nonce: reservation.nonce,
                payload: reservation.payload,
                succeeded,
            };
            let (reserved, unexplained) = compare(&chain, &script.state, Vec::new()).await;
            let [reserved] = &*reserved else {
                panic!("{reserved:?}");
            };
            assert_eq!(reserved.fits, fits, "{reserved:?}");
            assert_eq!(unexplained, None);
        }
    }
}
