//! Tests requests: their answers, their release, their tries (row 19) and their limits.

use std::ops::Range;

use quorate_ethereum_rules::{Amount, Call};
use quorate_protocol::request::{
    DEFAULT_LIFETIME_MS, MAX_COMPETING, MAX_LIFETIME_MS, MAX_OPEN_REQUESTS, Release, Request,
};
use quorate_protocol::statement::{RequestBody, parse};
use quorate_protocol::wire::RequestAct::{self, Approve, Decline, Withdraw};
use quorate_protocol::wire::RequestState;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::{TxId, Value};
use quorate_testkit::data;

use super::*;

mod batches;
mod cancellations;
mod endings;

const TIMEOUT_MS: u64 = 300_000;
const SETTLE_MS: u64 = 1_000;
const EXPIRES_MS: u64 = NOW + DEFAULT_LIFETIME_MS;
const SECOND: &str = "request-try:2:a";

/// Five members of whom three decide, with protocol 5.
fn upgraded(options: Options, settle_ms: u64) -> Log {
    let mut log = Log::new(5, 3, options.times(TIMEOUT_MS, settle_ms, 30_000));
    (0..5).for_each(|i| log.start(i, 1, Some(5)));
    log
}

/// A log in which member 0 has requested the number 7 under the id "a".
fn requested() -> Log {
    let mut log = upgraded(Options::default().ban_silence(), SETTLE_MS);
    assert_eq!(log.ask(0, &number(7)), ["request"]);
    log
}

/// The same, after the members 0 to 2 have approved.
fn released() -> Log {
    let mut log = requested();
    log.answer(0..3, Approve, &number(7));
    log
}

fn request_for(value: &Value) -> RequestBody {
    RequestBody::new(RequestAct::Request, tx("a"), value.clone(), EXPIRES_MS)
}

fn payment(again: Option<&str>) -> Value {
    let call = Call {
        to: "0x70997970C51812dc3A010C7d01b50e0d17dc79C8"
            .parse()
            .unwrap(),
        amount: Amount(5),
        data: Vec::new(),
        again: again.map(tx),
    };
    data(&call.to_value())
}

impl Log {
    fn signed(&self, i: usize, body: &RequestBody) -> Said {
        Said::Request(self.cluster.say(i, body))
    }

    fn ask(&mut self, i: usize, value: &Value) -> Vec<&'static str> {
        self.write([self.signed(i, &request_for(value))])
    }

    /// An answer whose counter is higher than that of every answer in the log.
    fn answer_body(&self, act: RequestAct, value: &Value) -> RequestBody {
        RequestBody {
            act,
            counter: self.state.revision(),
            ..request_for(value)
        }
    }

    fn answer(&mut self, who: Range<usize>, act: RequestAct, value: &Value) -> Vec<&'static str> {
        let body = self.answer_body(act, value);
        self.write(who.map(|i| self.signed(i, &body)).collect::<Vec<_>>())
    }

    /// Checks that a statement has no effect, and returns the reason for which it is refused.
    #[track_caller]
    fn refuses(&mut self, i: usize, body: &RequestBody) -> &'static str {
        let refusal = self.state.takes_request(&self.cluster.node_id(i), body);
        let said = Some(self.signed(i, body));
        assert!(!self.state.wants(&LogMessage { said: said.clone() }));
        assert!(self.write(said).is_empty());
        refusal.unwrap_err().reason()
    }

    fn request(&self) -> &Request {
        &self.state.requested(&tx("a")).unwrap().all[0]
    }

    fn approvals(&self) -> usize {
        self.state.approvers(self.request()).count()
    }

    fn release(&self) -> Option<&Release> {
        self.state.requested(&tx("a"))?.release.as_ref()
    }

    /// The id of the try that is under way.
    fn trying(&self) -> Option<&str> {
        self.release().map(|release| release.ballot.as_str())
    }

    /// The states in which requests were closed, oldest first.
    fn closed(&self) -> Vec<RequestState> {
        let events = self.entries.iter().flat_map(|entry| &entry.events);
        let views = events.filter_map(|event| match &event.event {
            Some(Event::RequestChanged(changed)) => changed.request.as_ref(),
            _ => None,
        });
        views.filter(|it| it.closed).map(|it| it.state()).collect()
    }

    fn cast(
        &mut self,
        id: &str,
        who: Range<usize>,
        choice: impl Into<Choice>,
    ) -> Vec<&'static str> {
        let choice = choice.into();
        let vote = |i| Said::Vote(self.cluster.vote(i, &tx(id), choice.clone(), self.now));
        self.write(who.map(vote).collect::<Vec<_>>())
    }

    fn pass(&mut self, ms: u64) -> Vec<&'static str> {
        self.now += ms;
        self.tell(0..5)
    }

    /// The state of a ballot, and the row that led to it.
    fn last_move(&self, id: &str) -> (BallotState, u32) {
        let last = self.state.ballot(&tx(id)).unwrap().path.last().unwrap();
        (last.state(), last.row)
    }

    fn prove_abort(&mut self, id: &str, reason: AbortReason) {
        let abort = |i| Said::Abort(self.cluster.abort(i, &tx(id), reason));
        let events = self.write((0..3).map(abort).collect::<Vec<_>>());
        assert_eq!(events.first(), Some(&"abort"));
    }

    /// Lets the try that is under way split, because three members abstain.
    fn split(&mut self) {
        let id = self.trying().unwrap().to_owned();
        self.cast(&id, 2..5, Choice::Abstention);
        self.prove_abort(&id, AbortReason::Split);
    }

    /// Takes a ballot from the votes of the members 0 to 2 to its result on the chain.
    fn pay(&mut self, id: &str, value: &Value, outcome: ChainOutcome) {
        self.cast(id, 0..3, value.clone());
        self.pass(SETTLE_MS);
        let id = tx(id);
        let reserved = self.state.ballot(&id).unwrap().reservation.clone();
        let decide = |i| Said::Decision(self.cluster.decision(i, &id, value, reserved.as_ref()));
        self.write((0..3).map(decide).collect::<Vec<_>>());
        self.conclude(&id, outcome);
    }

    fn is_anybody_blamed(&self) -> bool {
        let events = self.entries.iter().flat_map(|entry| &entry.events);
        let mut events = events.map(|event| &event.event);
        events.any(|it| matches!(it, Some(Event::ViolationFound(_) | Event::Banned(_))))
    }
}

const ENDED_EARLY: (BallotState, u32) = (BallotState::AbortedTimeout, 19);

#[test]
fn requests_are_refused_until_every_member_has_protocol_5() {
    let mut log = Log::new(5, 3, Options::default());
    (0..5).for_each(|i| log.start(i, 1, Some(if i < 4 { 5 } else { 4 })));
    assert_eq!(log.refuses(0, &request_for(&number(7))), "UPGRADE_PENDING");
    // An older node records this vote, so a newer node must record it too.
    assert_eq!(log.cast(SECOND, 0..1, number(7)), ["state", "vote"]);
    log.start(4, 2, Some(5));
    assert_eq!(log.ask(0, &number(7)), ["request"]);
}

#[test]
fn t_approvals_release_a_request_and_its_payment_closes_it() {
    let mut log = requested();
    assert_eq!(log.approvals(), 0, "a request is not an approval");
    assert!(log.ask(1, &number(7)).is_empty());
    log.answer(0..2, Approve, &number(7));
    log.answer(3..5, Decline, &number(7));
    log.pass(RETENTION_MS);
    assert_eq!((log.approvals(), log.trying()), (2, None));
    log.answer(2..3, Approve, &number(7));
    assert_eq!(log.trying(), Some("a"));
    log.pay("a", &number(7), ChainOutcome::Confirmed);
    assert_eq!(log.closed(), [RequestState::Confirmed]);
    assert_eq!(log.state.requests().count(), 0);
    assert_eq!(log.state.requests_of(&log.cluster.node_id(0)), 0);
}

#[test]
fn declines_can_be_changed_until_the_request_expires() {
    let mut log = requested();
    log.answer(0..3, Decline, &number(7));
    let view = log.state.request_view(&tx("a"), log.request());
    assert_eq!(view.state(), RequestState::Declined);
    log.answer(2..5, Approve, &number(7));
    assert_eq!(log.trying(), Some("a"));

    let mut log = requested();
    log.answer(0..3, Decline, &number(7));
    log.pass(DEFAULT_LIFETIME_MS);
    assert_eq!(log.closed(), [RequestState::Declined]);
}

#[test]
fn an_approval_cannot_be_replayed_after_its_withdrawal() {
    let mut log = requested();
    let approval = log.signed(0, &log.answer_body(Approve, &number(7)));
    assert_eq!(log.write([approval.clone()]), ["request"]);
    log.answer(0..1, Withdraw, &number(7));
    assert!(log.write([approval]).is_empty());

    // The withdrawal also wins if it arrives first.
    let delayed = log.signed(1, &log.answer_body(Approve, &number(7)));
    log.answer(2..3, Decline, &number(7));
    log.answer(1..2, Withdraw, &number(7));
    assert!(log.write([delayed]).is_empty());
    assert_eq!(log.approvals(), 0);
}

#[test]
fn an_approval_cannot_be_replayed_when_the_value_is_requested_again() {
    let mut log = requested();
    let approval = log.answer_body(Approve, &number(7));
    log.write([log.signed(0, &approval)]);
    assert!(log.pass(DEFAULT_LIFETIME_MS - 1).is_empty());
    log.pass(1);
    assert_eq!(log.closed(), [RequestState::Expired]);
    assert_eq!(log.refuses(0, &request_for(&number(7))), "BAD_EXPIRY");
    let renewed = RequestBody {
        expires_ms: log.now + DEFAULT_LIFETIME_MS,
        ..request_for(&number(7))
    };
    assert_eq!(log.write([log.signed(4, &renewed)]), ["request"]);
    assert_eq!(log.refuses(0, &approval), "UNKNOWN_REQUEST");
}

#[test]
fn of_competing_requests_one_is_paid_and_the_other_is_superseded() {
    let mut log = requested();
    log.ask(4, &number(8));
    log.answer(0..2, Approve, &number(7));
    log.answer(0..2, Approve, &number(8));
    assert_eq!(log.approvals(), 0, "the second approval replaces the first");
    log.answer(3..5, Approve, &number(7));
    log.answer(2..3, Approve, &number(8));
    assert_eq!(log.release().unwrap().value, number(8));
    log.pay("a", &number(8), ChainOutcome::Confirmed);
    let closed = [RequestState::Superseded, RequestState::Confirmed];
    assert_eq!(log.closed(), closed);
}

#[test]
fn a_competing_request_waits_while_a_payment_is_submitted() {
    let mut log = released();
    log.ask(4, &number(8));
    log.cast("a", 0..3, number(7));
    log.pass(SETTLE_MS);
    log.answer(0..5, Approve, &number(8));
    log.pass(DEFAULT_LIFETIME_MS);
    assert_eq!(log.state(), BallotState::Submitted);
    assert_eq!(log.release().unwrap().value, number(7));
    assert_eq!(log.state.ballots_of(&tx("a")), [tx("a")]);
}

#[test]
fn a_try_accepts_only_the_requested_value_or_an_abstention() {
    let mut log = released();
    assert!(log.cast("a", 3..4, number(8)).is_empty());
    log.cast("a", 0..1, number(7));
    assert!(log.cast("a", 0..5, number(8)).is_empty());
    assert_eq!(log.cast("a", 4..5, Choice::Abstention), ["vote"]);
    assert!(log.cast(SECOND, 0..3, number(7)).is_empty(), "not started");
    assert!(!log.is_anybody_blamed());
}

#[test]
fn nobody_is_marked_silent_in_a_try() {
    let mut log = released();
    log.pay("a", &number(7), ChainOutcome::Confirmed);
    log.pass(2 * TIMEOUT_MS);
    assert!(log.state.ballot(&tx("a")).unwrap().roll_called);
    assert!(!log.is_anybody_blamed());
}

#[test]
fn row_19_aborts_a_direct_ballot_that_is_in_the_way() {
    let mut log = requested();
    log.cast("a", 2..4, number(8));
    log.cast("a", 4..5, number(9));
    log.answer(0..3, Approve, &number(7));
    assert_eq!((log.last_move("a"), log.trying()), (ENDED_EARLY, None));
    log.prove_abort("a", AbortReason::Timeout);
    assert_eq!(log.trying(), Some(SECOND));
    log.pay(SECOND, &number(7), ChainOutcome::Confirmed);
    log.pass(2 * TIMEOUT_MS);
    assert_eq!(log.closed(), [RequestState::Confirmed]);
    assert!(!log.is_anybody_blamed());
}

#[test]
fn a_direct_ballot_that_has_t_votes_keeps_its_id() {
    let mut log = requested();
    log.cast("a", 0..3, number(8));
    log.answer(0..5, Approve, &number(7));
    assert_eq!(log.state(), BallotState::ThresholdReached);
    log.pay("a", &number(8), ChainOutcome::Confirmed);
    assert_eq!(log.closed(), [RequestState::Superseded]);
}

#[test]
fn a_request_does_not_expire_while_direct_votes_pay_its_value() {
    for (protocol, value, closed) in [
        (10, 7, RequestState::Confirmed),
        (10, 8, RequestState::Expired),
        (9, 7, RequestState::Expired),
    ] {
        let mut log = Log::new(
            5,
            3,
            Options::default().times(TIMEOUT_MS, SETTLE_MS, 30_000),
        );
        (0..5).for_each(|i| log.start(i, 1, Some(protocol)));
        log.ask(0, &number(7));
        log.cast("a", 0..5, number(value));
        log.pass(SETTLE_MS);
        assert_eq!(log.state(), BallotState::Submitted);
        log.pass(DEFAULT_LIFETIME_MS);
        log.pay("a", &number(value), ChainOutcome::Confirmed);
        assert_eq!(log.closed(), [closed], "{protocol}, {value}");
    }
}

#[test]
fn row_19_aborts_a_try_that_loses_an_approval_before_its_reservation() {
    for votes in [0, 1, 3] {
        let mut log = released();
        log.cast("a", 0..votes, number(7));
        log.answer(0..1, Withdraw, &number(7));
        assert_eq!(log.last_move("a"), ENDED_EARLY);
        log.answer(3..4, Approve, &number(7));
        assert_eq!(log.trying(), Some("a"), "there is no abort proof yet");
        log.prove_abort("a", AbortReason::Timeout);
        assert_eq!(log.trying(), Some(SECOND));
        let member = log.state.member(&log.cluster.node_id(0));
        assert_eq!(member.unwrap().unstarted, 0);
    }
}

#[test]
fn row_19_aborts_a_try_whose_request_expires() {
    let mut log = released();
    log.pass(DEFAULT_LIFETIME_MS);
    assert_eq!(log.last_move("a"), ENDED_EARLY);
    assert_eq!(log.closed(), []);
    log.prove_abort("a", AbortReason::Timeout);
    assert_eq!(log.closed(), [RequestState::Expired]);
    assert!(!log.state.is_used(&tx("a")));
}

#[test]
fn row_19_moves_to_a_fresh_id_for_an_approver_that_has_voted_otherwise() {
    let mut log = released();
    let approval = RequestBody {
        voted_otherwise: true,
        ..log.answer_body(Approve, &number(7))
    };
    log.write([log.signed(2, &approval)]);
    assert_eq!(log.last_move("a"), ENDED_EARLY);
    log.prove_abort("a", AbortReason::Timeout);
    log.pay(SECOND, &number(7), ChainOutcome::Confirmed);
    assert_eq!(log.closed(), [RequestState::Confirmed]);
}

#[test]
fn the_approval_of_a_banned_member_does_not_count() {
    let mut log = released();
    log.cast("a", 2..3, number(7));
    log.cast("a", 2..3, Choice::Abstention);
    log.prove_abort("a", AbortReason::Byzantine);
    assert_eq!((log.approvals(), log.trying()), (2, None));
    assert_eq!(log.refuses(2, &request_for(&number(8))), "BANNED");
    assert_eq!(log.answer(2..3, Withdraw, &number(7)), ["request"]);
    let approval = log.answer_body(Approve, &number(7));
    assert_eq!(log.refuses(2, &approval), "BANNED");
}

#[test]
fn each_try_waits_longer_until_a_new_trustee_approves() {
    let mut log = released();
    log.split();
    assert_eq!(log.trying(), Some(SECOND));
    for wait_ms in [TIMEOUT_MS, 2 * TIMEOUT_MS, 4 * TIMEOUT_MS] {
        log.split();
        log.answer(2..3, Withdraw, &number(7));
        log.answer(2..3, Approve, &number(7));
        log.pass(wait_ms - 1);
        assert_eq!(log.trying(), None);
        log.pass(1);
    }
    log.split();
    log.answer(3..4, Approve, &number(7));
    assert_eq!(log.trying(), Some("request-try:6:a"));
    assert!(!log.is_anybody_blamed());
}

#[test]
fn later_tries_of_a_call_have_the_payment_marker_of_the_first() {
    for (again, marker) in [(None, "a"), (Some("earlier"), "earlier")] {
        let mut log = upgraded(Options::default().ethereum(), 0);
        log.ask(0, &payment(again));
        log.answer(0..3, Approve, &payment(again));
        assert_eq!(log.release().unwrap().value, payment(again));
        log.split();
        assert_eq!(log.release().unwrap().value, payment(Some(marker)));
        assert!(log.cast(SECOND, 0..3, payment(None)).is_empty());
        log.pay(SECOND, &payment(Some(marker)), ChainOutcome::Reverted);
        assert_eq!(log.closed(), [RequestState::Failed], "no third try");
    }
}

#[test]
fn an_id_stays_used_up_after_its_ballots_are_collected() {
    let mut log = released();
    log.split();
    log.pay(SECOND, &number(7), ChainOutcome::Confirmed);
    for _ in 0..2 {
        assert_eq!(log.refuses(0, &request_for(&number(7))), "ID_USED");
        assert_eq!(log.refuses(1, &request_for(&number(8))), "ID_USED");
        log.pass(2 * RETENTION_MS);
    }
    let collected = log.state.collected(&tx(SECOND));
    assert_eq!(collected, Some(BallotState::Confirmed));
    assert_eq!(log.state.ballots_of(&tx("a")), [tx("a"), tx(SECOND)]);
}

#[test]
fn an_approval_lapses_when_its_keys_are_replaced() {
    let mut log = upgraded(Options::default(), 0);
    log.ask(0, &number(7));
    log.answer(3..5, Approve, &number(7));
    let stolen = log.signed(4, &log.answer_body(Approve, &number(7)));
    log.certify(&log.cluster.amended(&[], &[4], 3));
    assert!(log.write([stolen]).is_empty());
    log.answer(0..1, Approve, &number(7));
    assert_eq!((log.approvals(), log.trying()), (2, None));
    log.answer(4..5, Approve, &number(7));
    assert_eq!(log.trying(), Some("a"));
}

#[test]
fn a_lower_threshold_releases_a_request_with_the_approvals_that_it_has() {
    let mut log = upgraded(Options::default(), 0);
    log.ask(0, &number(7));
    log.answer(0..2, Approve, &number(7));
    log.certify(&log.cluster.amended(&[3, 4], &[], 2));
    assert_eq!(log.trying(), Some("a"));
}

#[test]
fn a_try_that_new_rules_ended_stays_void_after_it_is_collected() {
    let mut log = upgraded(Options::default().ethereum(), 0);
    log.ask(0, &payment(None));
    log.answer(0..3, Approve, &payment(None));
    log.cast("a", 0..2, payment(None));
    let change = log.certify(&log.cluster.amended(&[2, 3], &[4], 2));
    log.conclude(&change, ChainOutcome::Confirmed);
    log.cluster = log.cluster.under(log.state.rules());
    assert_eq!(log.last_move("a"), (BallotState::Failed, 16));
    assert_eq!(log.trying(), Some(SECOND));
    log.cast(SECOND, 0..2, payment(Some("a")));
    log.now += RETENTION_MS;
    log.tell([0, 1, 4]);
    assert_eq!(log.state.collected(&tx("a")), Some(BallotState::Failed));
    assert_eq!(log.last_move(SECOND).0, BallotState::Submitted);
    assert_eq!((log.closed(), log.trying()), (vec![], Some(SECOND)));
}

#[test]
fn a_member_fills_only_its_own_share_of_the_requests() {
    let mut log = upgraded(Options::default(), 0);
    for value in 0..MAX_COMPETING as u64 {
        assert_eq!(log.ask(4, &number(value)), ["request"]);
    }
    let one_more = request_for(&number(99));
    assert_eq!(log.refuses(4, &one_more), "TOO_MANY_REQUESTS");
    assert_eq!(log.ask(0, &number(99)), ["request"]);

    let numbered = |at: usize| RequestBody {
        tx_id: tx(&format!("r{at}")),
        ..request_for(&number(7))
    };
    let all: Vec<_> = (MAX_COMPETING..MAX_OPEN_REQUESTS).map(numbered).collect();
    for some in all.chunks(200) {
        log.write(some.iter().map(|it| log.signed(4, it)).collect::<Vec<_>>());
    }
    assert_eq!(log.refuses(4, &numbered(0)), "TOO_MANY_REQUESTS");
    assert_eq!(log.write([log.signed(0, &numbered(0))]), ["request"]);
}

#[test]
fn the_lifetime_the_value_the_id_and_the_memo_are_checked() {
    let mut log = upgraded(Options::default().ethereum(), 0);
    assert_eq!(log.refuses(0, &request_for(&number(7))), "NO_PAYLOAD");
    let lasting = |lifetime_ms| RequestBody {
        expires_ms: NOW + lifetime_ms,
        ..request_for(&payment(None))
    };
    let too_long = log.signed(0, &lasting(MAX_LIFETIME_MS + RETENTION_MS));
    assert!(log.write([too_long]).is_empty());
    let longest = log.signed(0, &lasting(MAX_LIFETIME_MS));
    assert_eq!(log.write([longest]), ["request"]);

    let parses = |id: &str, memo: &str| {
        let body = RequestBody {
            tx_id: TxId::new(id).unwrap(),
            memo: memo.to_owned(),
            ..request_for(&payment(None))
        };
        parse::<RequestBody>(&log.cluster.say(0, &body).statement).is_ok()
    };
    assert!(parses(&"a".repeat(110), &"ä".repeat(128)));
    for id in ["a".repeat(111).as_str(), "rules:2:1", SECOND] {
        assert!(!parses(id, ""), "{id}");
    }
    for memo in ["m".repeat(257).as_str(), "a\nb", "\u{1b}[2J", "\u{202e}"] {
        assert!(!parses("a", memo), "{memo:?}");
    }
}
