//! Resolves a transaction id to the request and the try that decide it.
//!
//! One id can have several requests, and several ballots of which the first has the id itself. Whoever
//! says what has become of a payment uses [`resolve`], so that an aborted try or a superseded request
//! is never taken for the payment. [`crate::prospect`] adds whether the id will be paid.

use crate::ballot::{is_final, state_name};
use crate::statement::request_digest;
use crate::wire::{Ballot, BallotState, PaymentOutcome, Request, RequestState};
use crate::words::request_word;
use crate::{ClusterId, TxId, Value};

/// Whether a ballot has decided a request, as one of its tries or by direct votes for its value.
pub fn stands_for(ballot: &Ballot, request: &Request) -> bool {
    let was_decided = matches!(
        request.state(),
        RequestState::Confirmed | RequestState::Failed
    );
    request.tries.contains(&ballot.tx_id) || was_decided && ballot.value == request.value
}

/// Says what has become of an id, or returns `None` if it has neither a request nor a ballot.
///
/// `requests` has the open requests, and then the ended ones with the newest first. `ballots` has the
/// oldest first.
pub fn resolve(
    cluster_id: ClusterId,
    tx_id: &TxId,
    requests: &[Request],
    ballots: &[Ballot],
) -> Option<PaymentOutcome> {
    let mut outcome = match deciding(requests, ballots)? {
        Deciding::Request(request) => PaymentOutcome {
            status: request_word(request.state()).to_owned(),
            ended: request.closed,
            digest: request.digest.clone(),
            ..PaymentOutcome::default()
        },
        // The give-ups have ended all requests of the id, so the latest one stands for them.
        Deciding::Ballot(ballot) if !ballot.promised_by.is_empty() => {
            let tried = requests.iter().find(|request| stands_for(ballot, request));
            PaymentOutcome {
                status: request_word(RequestState::Failed).to_owned(),
                ended: true,
                digest: match tried.or(requests.first()) {
                    Some(request) => request.digest.clone(),
                    None => digest_of_votes(cluster_id, tx_id, ballot).unwrap_or_default(),
                },
                ballot_id: ballot.tx_id.clone(),
                ..PaymentOutcome::default()
            }
        }
        Deciding::Ballot(ballot) => {
            let request = requests.iter().find(|request| stands_for(ballot, request));
            PaymentOutcome {
                status: status_of(ballot, request).to_owned(),
                ended: is_final(ballot.state()),
                digest: match request {
                    Some(request) => request.digest.clone(),
                    None => digest_of_votes(cluster_id, tx_id, ballot).unwrap_or_default(),
                },
                ballot_id: ballot.tx_id.clone(),
                ..PaymentOutcome::default()
            }
        }
    };
    outcome.tx_id = tx_id.to_string();
    if outcome.ended {
        // A paid ballot has no evidence of a failure, which is weaker than any other.
        let weakest = ballots.iter().map(Ballot::failure).min();
        outcome.set_failure(weakest.unwrap_or_default());
    }
    Some(outcome)
}

enum Deciding<'a> {
    /// A request that has no ballot at present.
    Request(&'a Request),
    Ballot(&'a Ballot),
}

fn deciding<'a>(requests: &'a [Request], ballots: &'a [Ballot]) -> Option<Deciding<'a>> {
    // This need not be the last try, because the chain can undo the failure of an earlier one.
    let in_state = |state| ballots.iter().find(|ballot| ballot.state() == state);
    let settling = in_state(BallotState::Confirmed)
        .or_else(|| in_state(BallotState::Submitted))
        .or_else(|| ballots.iter().find(|ballot| !is_final(ballot.state())))
        .or_else(|| ballots.iter().find(|ballot| !ballot.promised_by.is_empty()));
    if let Some(ballot) = settling {
        return Some(Deciding::Ballot(ballot));
    }
    let open = requests.iter().filter(|request| !request.closed);
    let nearest_to_payment = open.min_by_key(|request| match request.state() {
        RequestState::Released => 0,
        RequestState::Declined => 2,
        _ => 1,
    });
    if let Some(request) = nearest_to_payment {
        return Some(Deciding::Request(request));
    }
    let Some(last) = ballots.last() else {
        return requests.first().map(Deciding::Request);
    };
    let later = requests
        .iter()
        .find(|request| request.opened_ms >= last.since_ms && !stands_for(last, request));
    Some(later.map_or(Deciding::Ballot(last), Deciding::Request))
}

fn status_of(ballot: &Ballot, request: Option<&Request>) -> &'static str {
    let has_ended_unpaid = is_final(ballot.state()) && ballot.state() != BallotState::Confirmed;
    match request.map(Request::state) {
        // A request is closed only once, but the chain can undo the payment that closed it.
        Some(RequestState::Confirmed) if has_ended_unpaid => request_word(RequestState::Failed),
        Some(state) if has_ended_unpaid => request_word(state),
        _ => state_name(ballot.state()),
    }
}

/// The digest that a request for a ballot's decided or leading value would have.
fn digest_of_votes(cluster_id: ClusterId, tx_id: &TxId, ballot: &Ballot) -> Option<Vec<u8>> {
    let leading = || ballot.tally.first()?.value.as_ref();
    let value = Value::try_from(ballot.value.as_ref().or_else(leading)?).ok()?;
    Some(request_digest(cluster_id, tx_id, &value).to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::FailureEvidence;

    const SECOND: &str = "request-try:2:inv";

    fn request(number: u8, state: RequestState, closed: bool, tries: &[&str]) -> Request {
        Request {
            digest: vec![number],
            value: Some((&Value::Number(number.into())).into()),
            state: state.into(),
            closed,
            tries: tries.iter().map(ToString::to_string).collect(),
            opened_ms: 1,
            ..Request::default()
        }
    }

    fn ballot(tx_id: &str, state: BallotState, failure: FailureEvidence) -> Ballot {
        Ballot {
            tx_id: tx_id.to_owned(),
            state: state.into(),
            value: Some((&Value::Number(1)).into()),
            failure: failure.into(),
            since_ms: 2,
            ..Ballot::default()
        }
    }

    fn aborted() -> Ballot {
        ballot("inv", BallotState::AbortedTimeout, FailureEvidence::Proven)
    }

    fn second(state: BallotState) -> Ballot {
        ballot(SECOND, state, FailureEvidence::Unspecified)
    }

    fn outcome(requests: &[Request], ballots: &[Ballot]) -> PaymentOutcome {
        let tx_id = TxId::new("inv").unwrap();
        resolve(ClusterId([7; 32]), &tx_id, requests, ballots).unwrap()
    }

    fn summary(requests: &[Request], ballots: &[Ballot]) -> String {
        let found = outcome(requests, ballots);
        let end = if found.ended { "ended" } else { "open" };
        let failure = found.failure();
        let PaymentOutcome {
            status,
            digest,
            ballot_id,
            ..
        } = found;
        format!("{status} {end} {digest:?} {ballot_id:?} {failure:?}")
    }

    #[test]
    fn a_paid_second_try_outweighs_the_first_and_a_superseded_rival() {
        let requests = [
            request(2, RequestState::Superseded, true, &[]),
            request(1, RequestState::Confirmed, true, &["inv", SECOND]),
        ];
        assert_eq!(
            summary(&requests, &[aborted(), second(BallotState::Confirmed)]),
            r#"CONFIRMED ended [1] "request-try:2:inv" Unspecified"#
        );
    }

    #[test]
    fn an_aborted_try_does_not_end_an_open_request() {
        let open = [request(1, RequestState::Open, false, &["inv"])];
        assert_eq!(
            summary(&open, &[aborted()]),
            r#"OPEN open [1] "" Unspecified"#
        );
        let expired = [request(1, RequestState::Expired, true, &["inv"])];
        assert_eq!(
            summary(&expired, &[aborted()]),
            r#"EXPIRED ended [1] "inv" Proven"#
        );
    }

    #[test]
    fn the_open_request_that_is_nearest_to_its_payment_decides() {
        let mut open = vec![request(1, RequestState::Declined, false, &[])];
        assert_eq!(summary(&open, &[]), r#"DECLINED open [1] "" Unspecified"#);
        open.push(request(2, RequestState::Open, false, &[]));
        assert_eq!(summary(&open, &[]), r#"OPEN open [2] "" Unspecified"#);
        open.push(request(3, RequestState::Released, false, &["inv"]));
        assert_eq!(summary(&open, &[]), r#"RELEASED open [3] "" Unspecified"#);
    }

    #[test]
    fn the_chain_can_undo_the_result_that_closed_a_request() {
        let paid = [request(1, RequestState::Confirmed, true, &["inv", SECOND])];
        assert_eq!(
            summary(&paid, &[aborted(), second(BallotState::Submitted)]),
            r#"SUBMITTED open [1] "request-try:2:inv" Unspecified"#
        );
        let failed = ballot(SECOND, BallotState::Failed, FailureEvidence::Observed);
        assert_eq!(
            summary(&paid, &[aborted(), failed.clone()]),
            r#"FAILED ended [1] "request-try:2:inv" Observed"#
        );
        let first = ballot("inv", BallotState::Confirmed, FailureEvidence::Unspecified);
        assert_eq!(
            summary(&paid, &[first, failed]),
            r#"CONFIRMED ended [1] "inv" Unspecified"#
        );
    }

    #[test]
    fn of_an_ended_ballot_and_an_ended_request_the_later_one_decides() {
        let mut cancelled = [request(2, RequestState::Cancelled, true, &[])];
        assert_eq!(outcome(&cancelled, &[aborted()]).status, "ABORTED_TIMEOUT");
        cancelled[0].opened_ms = 3;
        assert_eq!(
            summary(&cancelled, &[aborted()]),
            r#"CANCELLED ended [2] "" Proven"#
        );
    }

    #[test]
    fn direct_votes_have_the_digest_that_a_request_for_their_value_would_have() {
        let paid = ballot("inv", BallotState::Confirmed, FailureEvidence::Unspecified);
        let tx_id = TxId::new("inv").unwrap();
        let digest = request_digest(ClusterId([7; 32]), &tx_id, &Value::Number(1));
        assert_eq!(outcome(&[], &[paid]).digest, digest);
        assert_eq!(resolve(ClusterId([7; 32]), &tx_id, &[], &[]), None);
    }
}
