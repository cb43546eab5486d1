//! Tests that only its own member cancels a request, only before its nonce, and for good.

use quorate_protocol::wire::ProspectKind;

use super::*;

pub(super) fn requested_under(protocol: u32) -> Log {
    let mut log = Log::new(
        5,
        3,
        Options::default().times(TIMEOUT_MS, SETTLE_MS, 30_000),
    );
    (0..5).for_each(|i| log.start(i, 1, Some(protocol)));
    log.ask(0, &number(7));
    log
}

pub(super) fn cancellation() -> RequestBody {
    RequestBody {
        act: RequestAct::Cancel,
        ..request_for(&number(7))
    }
}

#[test]
fn a_cancelled_request_cannot_be_replayed_and_its_id_can_be_used_again() {
    let mut log = requested_under(9);
    log.answer(0..2, Approve, &number(7));
    assert_eq!(log.refuses(1, &cancellation()), "NOT_OWN_REQUEST");
    log.write([log.signed(0, &cancellation())]);
    assert_eq!(log.closed(), [RequestState::Cancelled]);
    for member in [0, 4] {
        assert_eq!(log.refuses(member, &request_for(&number(7))), "CANCELLED");
    }

    // The same value with another expiry is another request, which the old statements do not fit.
    let again = RequestBody {
        expires_ms: EXPIRES_MS + 1,
        ..request_for(&number(7))
    };
    log.write([log.signed(0, &again)]);
    assert_eq!(
        log.refuses(1, &log.answer_body(Approve, &number(7))),
        "UNKNOWN_REQUEST"
    );
    assert_eq!(log.refuses(0, &cancellation()), "UNKNOWN_REQUEST");
    assert_eq!(log.approvals(), 0);

    log.ask(0, &number(8));
    log.answer(0..3, Approve, &number(8));
    assert_eq!(log.release().map(|it| &it.value), Some(&number(8)));
}

#[test]
fn a_request_cannot_be_cancelled_while_direct_votes_pay_its_value() {
    for value in [7, 8] {
        let mut log = requested_under(10);
        log.cast("a", 0..5, number(value));
        log.pass(SETTLE_MS);
        assert_eq!(log.state(), BallotState::Submitted);
        log.write([log.signed(0, &cancellation())]);
        let is_cancelled = log.closed() == [RequestState::Cancelled];
        assert_eq!(is_cancelled, value == 8);
    }
}

#[test]
fn a_cancelled_request_takes_its_members_share_until_it_expires() {
    let mut log = requested_under(9);
    log.write([log.signed(0, &cancellation())]);
    assert_eq!(log.state.requests_of(&log.cluster.node_id(0)), 1);
    log.pass(DEFAULT_LIFETIME_MS);
    assert_eq!(log.state.requests_of(&log.cluster.node_id(0)), 0);
}

#[test]
fn a_request_cannot_be_cancelled_before_protocol_9_nor_after_its_release_before_protocol_10() {
    assert_eq!(
        requested_under(8).refuses(0, &cancellation()),
        "UPGRADE_PENDING"
    );
    let mut log = requested_under(9);
    log.answer(0..3, Approve, &number(7));
    assert_eq!(log.refuses(0, &cancellation()), "TOO_LATE");
    log.answer(0..3, Withdraw, &number(7));
    assert_eq!(log.refuses(0, &cancellation()), "TOO_LATE");
}

#[test]
fn a_released_request_ends_as_cancelled_only_with_its_abort_proof() {
    let mut log = requested_under(10);
    log.answer(0..3, Approve, &number(7));
    log.cast("a", 0..3, number(7));
    log.write([log.signed(0, &cancellation())]);
    assert_eq!(log.last_move("a"), (BallotState::AbortedTimeout, 19));
    log.pass(SETTLE_MS);
    assert_eq!(log.closed(), []);
    assert_eq!(log.prospect().kind(), ProspectKind::Unknown);

    log.prove_abort("a", AbortReason::Timeout);
    assert_eq!(log.closed(), [RequestState::Cancelled]);
    assert_eq!(log.prospect().kind(), ProspectKind::NotNow);
    assert_eq!(log.refuses(4, &request_for(&number(7))), "CANCELLED");
    assert!(!log.is_anybody_blamed());

    // The same trustee cannot keep the id from being paid by doing that again.
    log.ask(0, &number(8));
    log.answer(0..3, Approve, &number(8));
    assert_eq!(log.prospect().cancellable_by, "");
    let again = RequestBody {
        value: number(8),
        ..cancellation()
    };
    assert_eq!(log.refuses(0, &again), "TOO_LATE");
    log.pay(SECOND, &number(8), ChainOutcome::Confirmed);
    assert_eq!(log.prospect().value, Some((&number(8)).into()));
}

#[test]
fn the_nonce_makes_a_cancellation_too_late() {
    let mut log = requested_under(10);
    log.answer(0..3, Approve, &number(7));
    log.cast("a", 0..3, number(7));
    log.pass(SETTLE_MS);
    assert_eq!(log.refuses(0, &cancellation()), "TOO_LATE");
    assert_eq!(log.prospect().kind(), ProspectKind::UnderWay);
}
