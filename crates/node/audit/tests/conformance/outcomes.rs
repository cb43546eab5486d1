//! Checks the view `payment_outcomes`, and the tables behind it.

use std::sync::Arc;

use quorate_protocol::wire::{BallotState, ChainOutcome, PaymentOutcome};
use quorate_testkit::{number, tx};

use super::AuditFixture;
use super::projection::project;
use super::script::Script;
use crate::archive::Horizon;
use crate::rows::{OutcomesCursor, OutcomesStep};

pub(super) async fn the_view_has_one_row_for_each_id(place: &dyn AuditFixture) {
    let mut script = Script::new();
    let store = place
        .open(Arc::clone(script.cluster.rules()))
        .await
        .unwrap();
    let value = number(1);
    script.vote(0, &tx("inv"), value.clone());
    script.moved(
        &tx("inv"),
        BallotState::Collecting,
        BallotState::AbortedTimeout,
        None,
    );
    for (nonce, id) in (7..).zip(["request-try:2:inv", "direct", "pending"]) {
        let reservation = script.reservation(&tx(id), &value, nonce);
        script
            .decided(&tx(id), &value)
            .reserved(&tx(id), &value, &reservation, false);
        script.certified(&tx(id), &value, &reservation);
        if id != "pending" {
            script.concluded(&tx(id), ChainOutcome::Confirmed, nonce);
        }
    }
    project(&*store, &script).await;
    // The aborted try must not stand for its payment before a node has looked for requests.
    assert_eq!(place.count("payment_outcomes").await, 0);
    assert_eq!(store.outcomes_cursor().await.unwrap(), None);

    let open = PaymentOutcome {
        tx_id: "inv".into(),
        status: "OPEN".into(),
        digest: vec![1; 32],
        ..PaymentOutcome::default()
    };
    let paid = PaymentOutcome {
        status: "CONFIRMED".into(),
        ended: true,
        ballot_id: "request-try:2:inv".into(),
        ..open.clone()
    };
    let cursor = OutcomesCursor {
        revision: script.head(),
        seen: script.head() + 1,
        digest: [3; 32],
    };
    let step = |is_first, outcomes| OutcomesStep {
        is_first,
        outcomes,
        cursor,
        logged_ms: script.time(),
    };
    for outcome in [open, paid] {
        store
            .record_outcomes(&step(false, vec![outcome.clone()]))
            .await
            .unwrap();
        assert_eq!(store.outcome(&tx("inv")).await.unwrap(), Some(outcome));
    }
    assert_eq!(store.outcomes_cursor().await.unwrap(), Some(cursor));
    let is_paid =
        "status = 'CONFIRMED' AND ended AND tx_hash IS NOT NULL AND confirmed_at IS NOT NULL";
    for archives in [false, true] {
        if archives {
            let in_a_year = Horizon::at(script.time() + 365 * 24 * 3_600_000);
            assert!(store.archive(in_a_year, 10).await.unwrap().submissions >= 2);
        }
        for (condition, count) in [
            ("TRUE".to_owned(), 3),
            (
                format!("tx_id = 'inv' AND ballot_id = 'request-try:2:inv' AND {is_paid}"),
                1,
            ),
            (
                format!("tx_id = 'direct' AND ballot_id = tx_id AND {is_paid}"),
                1,
            ),
            (
                "tx_id = 'pending' AND status = 'SUBMITTED' AND NOT ended".to_owned(),
                1,
            ),
        ] {
            let rows = format!("payment_outcomes WHERE {condition}");
            assert_eq!(place.count(&rows).await, count, "{condition}");
        }
    }
    store
        .record_outcomes(&step(true, Vec::new()))
        .await
        .unwrap();
    assert_eq!(store.outcome(&tx("inv")).await.unwrap(), None);
}
