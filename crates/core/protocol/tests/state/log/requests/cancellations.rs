//! Tests that only its own member cancels a request, only before its release, and for good.

use super::*;

fn requested_under(protocol: u32) -> Log {
    let mut log = Log::new(
        5,
        3,
        Options::default().times(TIMEOUT_MS, SETTLE_MS, 30_000),
    );
    (0..5).for_each(|i| log.start(i, 1, Some(protocol)));
    log.ask(0, &number(7));
    log
}

fn cancellation() -> RequestBody {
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
fn a_cancelled_request_takes_its_members_share_until_it_expires() {
    let mut log = requested_under(9);
    log.write([log.signed(0, &cancellation())]);
    assert_eq!(log.state.requests_of(&log.cluster.node_id(0)), 1);
    log.pass(DEFAULT_LIFETIME_MS);
    assert_eq!(log.state.requests_of(&log.cluster.node_id(0)), 0);
}

#[test]
fn a_request_cannot_be_cancelled_after_its_release_or_before_protocol_9() {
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
