//! Tests that t give-ups end an id for good before its nonce, and what the prospect says on the way.

use quorate_protocol::prospect::{IdState, add_account};
use quorate_protocol::request::MAX_GIVE_UPS;
use quorate_protocol::state::RETENTION_MS;
use quorate_protocol::statement::EndingBody;
use quorate_protocol::wire::EndingAct::{self, GiveUp, Promise};
use quorate_protocol::wire::{FailureEvidence, PaymentOutcome, Prospect, ProspectKind, Refund};

use super::cancellations::{cancellation, requested_under};
use super::*;

impl Log {
    fn ending(&self, i: usize, id: &str, act: EndingAct) -> Said {
        let tx_id = tx(id);
        Said::Ending(self.cluster.say(i, &EndingBody { tx_id, act }))
    }

    fn say_ending(&mut self, who: Range<usize>, act: EndingAct) -> Vec<&'static str> {
        self.write(who.map(|i| self.ending(i, "a", act)).collect::<Vec<_>>())
    }

    fn id_state(&self) -> IdState {
        let mut id = IdState::of(&self.state, &tx("a"), self.state.views_of(&tx("a")));
        let events = self.entries.iter().rev().flat_map(|entry| &entry.events);
        let views = events.filter_map(|event| match &event.event {
            Some(Event::RequestChanged(changed)) => changed.request.clone(),
            _ => None,
        });
        id.requests.extend(views.filter(|view| view.closed));
        id
    }

    pub(super) fn prospect(&self) -> Prospect {
        self.id_state().outcome().prospect.unwrap()
    }

    /// Takes the id from three give-ups to its end. `ballot` is the one that they abort.
    fn end_for_good(&mut self, ballot: &str) {
        self.say_ending(0..3, GiveUp);
        assert_eq!(self.prospect().kind(), ProspectKind::Unknown);
        assert_eq!(self.refuses(4, &request_for(&number(9))), "ID_USED");
        assert!(self.say_ending(0..3, Promise).is_empty());
        self.prove_abort(ballot, AbortReason::Timeout);
        self.say_ending(3..5, Promise);
        assert_eq!(self.prospect().kind(), ProspectKind::Unknown);
        assert_eq!(self.prospect().refund(), Refund::Unsafe);
        assert_eq!(self.trying().unwrap_or(ballot), ballot);
        self.say_ending(0..1, Promise);
    }
}

#[test]
fn three_give_ups_end_an_id_at_every_stage_before_its_nonce() {
    type Stage = fn(&mut Log) -> &'static str;
    let stages: [Stage; 6] = [
        |_| "a",
        |log| {
            log.write([log.signed(0, &cancellation())]);
            "a"
        },
        |log| {
            log.answer(0..3, Approve, &number(7));
            "a"
        },
        |log| {
            log.answer(0..3, Approve, &number(7));
            log.cast("a", 0..3, number(7));
            "a"
        },
        |log| {
            log.answer(0..3, Approve, &number(7));
            log.split();
            SECOND
        },
        |log| {
            log.cast("a", 0..1, number(5));
            "a"
        },
    ];
    for reach in stages {
        let mut log = requested_under(10);
        let ballot = reach(&mut log);
        let was_cancelled = !log.closed().is_empty();
        log.end_for_good(ballot);
        if !was_cancelled {
            assert_eq!(log.closed(), [RequestState::Failed]);
        }
        for _ in 0..2 {
            let outcome = log.id_state().outcome();
            assert_eq!(outcome.status, "FAILED");
            assert_eq!(outcome.failure(), FailureEvidence::Proven);
            assert_eq!(log.prospect().kind(), ProspectKind::Never);
            assert_eq!(log.prospect().refund(), Refund::Safe);
            assert_eq!(log.refuses(4, &request_for(&number(9))), "ID_USED");
            log.cast(ballot, 0..5, number(7));
            log.pass(RETENTION_MS + 1);
            assert_eq!(log.state.reservations(), 0);
        }
        assert!(log.state.collected(&tx(ballot)).is_some());
    }
}

#[test]
fn fewer_give_ups_stop_nothing_and_are_forgotten_with_the_nonce() {
    let mut log = requested_under(10);
    log.say_ending(3..5, GiveUp);
    assert!(log.say_ending(3..5, GiveUp).is_empty());
    assert_eq!(log.prospect().missing_give_ups, 1);
    log.answer(0..3, Approve, &number(7));
    log.pay("a", &number(7), ChainOutcome::Confirmed);
    assert_eq!(log.state.giving_up(&tx("a")).count(), 0);
    assert!(log.say_ending(0..5, GiveUp).is_empty());
    assert_eq!(log.prospect().kind(), ProspectKind::Paid);
}

#[test]
fn give_ups_need_protocol_10() {
    let mut log = requested_under(9);
    assert!(log.say_ending(0..5, GiveUp).is_empty());
    assert_eq!(log.prospect().missing_give_ups, 0);
    assert!(log.prospect().advice.contains("upgraded"));
}

#[test]
fn a_liar_fills_only_its_own_share_of_give_ups() {
    let mut log = requested_under(10);
    let all = Vec::from_iter((0..MAX_GIVE_UPS).map(|n| log.ending(4, &format!("x{n}"), GiveUp)));
    for batch in all.chunks(2_000) {
        log.write(batch.to_vec());
    }
    assert!(log.say_ending(4..5, GiveUp).is_empty());
    log.end_for_good("a");
    assert_eq!(log.prospect().kind(), ProspectKind::Never);
}

#[test]
fn a_decline_says_who_else_must_decline() {
    let mut log = requested_under(10);
    assert_eq!(log.prospect().kind(), ProspectKind::Open);
    log.answer(0..5, Approve, &number(7));
    log.answer(0..2, Decline, &number(7));
    let prospect = log.prospect();
    assert_eq!(prospect.kind(), ProspectKind::UnderWay);
    let [first, second, third] = [2, 3, 4].map(|i| log.cluster.node_id(i));
    let wanted = format!("will still be paid unless {first}, {second} or {third} declines it too.");
    assert!(prospect.summary.ends_with(&wanted), "{}", prospect.summary);

    log.answer(2..3, Decline, &number(7));
    assert_eq!(log.prospect().kind(), ProspectKind::Unknown);
    log.prove_abort("a", AbortReason::Timeout);
    assert_eq!(log.prospect().kind(), ProspectKind::NotNow);
    assert_eq!(log.prospect().refund(), Refund::Unsafe);
}

#[test]
fn a_node_that_is_out_of_touch_knows_only_final_results() {
    let mut log = requested_under(10);
    let cut_off = |log: &Log| {
        let mut id = log.id_state();
        id.out_of_touch_ms = Some(7);
        id.outcome().prospect.unwrap()
    };
    assert_eq!(cut_off(&log).kind(), ProspectKind::Unknown);
    assert_eq!(cut_off(&log).unknown_since_ms, 7);
    log.end_for_good("a");
    assert_eq!(cut_off(&log).kind(), ProspectKind::Never);
    assert_eq!(cut_off(&log).refund(), Refund::Unsafe);
}

#[test]
fn a_refund_is_safe_only_when_no_other_account_can_pay() {
    let mut log = requested_under(10);
    let open = log.id_state().outcome();
    log.end_for_good("a");
    let ended = log.id_state().outcome();
    for (there, refund) in [
        (None, Refund::Safe),
        (Some(&ended), Refund::Safe),
        (Some(&open), Refund::Unsafe),
        (Some(&PaymentOutcome::default()), Refund::AfterChecks),
    ] {
        let mut here = ended.clone();
        add_account(&mut here, "btc", there);
        let prospect = here.prospect.unwrap();
        assert_eq!(prospect.refund(), refund);
        assert_eq!(
            prospect.refund_advice.contains("btc"),
            refund != Refund::Safe
        );
    }
}

#[test]
fn a_failure_on_the_chain_keeps_the_advice_to_check_it() {
    let mut log = requested_under(10);
    log.answer(0..3, Approve, &number(7));
    log.pay("a", &number(7), ChainOutcome::Reverted);
    assert_eq!(log.prospect().kind(), ProspectKind::Never);
    assert_eq!(log.prospect().refund(), Refund::AfterChecks);
}

#[test]
fn a_call_that_is_cancelled_without_a_certificate_is_never_only_if_its_id_stays_used() {
    for protocol in [9, 10] {
        let options = Options::default().ethereum().times(TIMEOUT_MS, 0, 30_000);
        let mut log = Log::new(5, 3, options);
        (0..5).for_each(|i| log.start(i, 1, Some(protocol)));
        log.cast("a", 0..3, payment(None));
        log.conclude(&tx("a"), ChainOutcome::Cancelled);
        let was_never = log.prospect().kind() == ProspectKind::Never;

        let change = log.certify(&log.cluster.amended(&[2, 3], &[4], 2));
        log.conclude(&change, ChainOutcome::Confirmed);
        log.tell(0..5);
        assert!(log.state.ballot(&tx("a")).unwrap().superseded);
        assert_eq!(was_never, protocol == 10);
        assert_eq!(log.state.is_used(&tx("a")), was_never);
    }
}
