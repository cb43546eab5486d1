//! Checks the view `payment_outcomes`, and the tables behind it.

use std::sync::Arc;

use quorate_protocol::wire::{BallotState, ChainOutcome, PaymentOutcome};
use quorate_testkit::{number, tx};

use super::AuditFixture;
use super::projection::project;
use super::script::Script;
use crate::archive::Horizon;
use crate::rows::{
    EndingRow, OutcomesCursor, OutcomesStep, ProspectRow, ProspectsPosition, ProspectsStep,
};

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
        prospects: None,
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
                format!("tx_id = 'direct' AND ballot_id = tx_id AND prospect = 'PAID' AND {is_paid}"),
                1,
            ),
            (
                "tx_id = 'pending' AND status = 'SUBMITTED' AND prospect = 'UNDER_WAY' AND NOT ended".to_owned(),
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

/// Gives the tables the form that they have in release 0.3.0.
pub(crate) async fn go_back_to_0_3_0(place: &dyn AuditFixture, is_sqlite: bool) {
    let mut view = include_str!("payment_outcomes_0_3_0.sql").to_owned();
    if is_sqlite {
        view = view.replace("OR REPLACE VIEW", "VIEW");
    }
    for statement in [
        "DROP VIEW payment_outcomes",
        "DROP TABLE payment_prospects",
        "DROP TABLE payment_prospects_cursor",
        "DROP TABLE ending_statements",
        &view,
    ] {
        place.sql(statement).await.unwrap();
    }
}

/// A write of release 0.3.0, which gives `inv` a status.
pub(crate) fn old_step(revision: u64, status: &str) -> OutcomesStep {
    OutcomesStep {
        is_first: false,
        outcomes: vec![PaymentOutcome {
            tx_id: "inv".into(),
            status: status.into(),
            ..PaymentOutcome::default()
        }],
        cursor: OutcomesCursor {
            revision,
            seen: revision,
            digest: [3; 32],
        },
        logged_ms: 1,
        prospects: None,
    }
}

/// The same write with a prospect, and with a give-up.
pub(crate) fn new_step(revision: u64, status: &str, prospect: &'static str) -> OutcomesStep {
    let mut step = old_step(revision, status);
    step.prospects = Some(ProspectsStep {
        is_first: false,
        rows: vec![ProspectRow {
            tx_id: "inv".into(),
            status: status.into(),
            prospect,
            refund: "ASK_NODE",
            failure: "PROVEN",
            summary: "Words.".into(),
        }],
        endings: vec![EndingRow {
            tx_id: tx("inv"),
            revision: 1,
            node_id: "node1".into(),
            act: "GIVE_UP",
            logged_ms: 1,
        }],
        cursor: step.cursor,
    });
    step
}

pub(super) async fn a_prospect_is_shown_only_while_it_is_current(place: &dyn AuditFixture) {
    let rules = Arc::clone(Script::new().cluster.rules());
    let store = place.open(rules).await.unwrap();
    let shows = async |step: &OutcomesStep, condition: &str| {
        store.record_outcomes(step).await.unwrap();
        let rows = format!("payment_outcomes WHERE tx_id = 'inv' AND {condition}");
        assert_eq!(place.count(&rows).await, 1, "{condition}");
    };
    let recorded = "prospect = 'NOT_NOW' AND refund = 'ASK_NODE' AND failure = 'PROVEN' AND summary = 'Words.'";
    let unknown =
        "prospect = 'UNKNOWN' AND refund = 'UNSAFE' AND failure = 'UNSPECIFIED' AND summary = ''";
    let position = async || store.prospects_position().await.unwrap();
    assert_eq!(position().await, ProspectsPosition::Empty);
    let first = new_step(1, "CANCELLED", "NOT_NOW");
    shows(&first, recorded).await;

    // An older node takes over. A prospect can change although the status stays the same.
    shows(&old_step(2, "CANCELLED"), unknown).await;
    shows(&old_step(3, "OPEN"), unknown).await;
    shows(
        &old_step(4, "CONFIRMED"),
        "prospect = 'PAID' AND refund = 'UNSAFE'",
    )
    .await;
    assert_eq!(position().await, ProspectsPosition::At(first.cursor));

    // A new node takes over again, and its prospects need several writes to catch up.
    let mut behind = new_step(5, "CANCELLED", "NOT_NOW");
    behind.prospects.as_mut().unwrap().cursor.revision = 3;
    shows(&behind, unknown).await;
    shows(&new_step(5, "CANCELLED", "NOT_NOW"), recorded).await;
    assert_eq!(place.count("ending_statements").await, 1);

    // An older node that fills the table anew can reach the same position with a newer status.
    shows(&old_step(5, "OPEN"), unknown).await;

    let mut anew = new_step(1, "CANCELLED", "NOT_NOW");
    let prospects = anew.prospects.as_mut().unwrap();
    prospects.is_first = true;
    prospects.rows.clear();
    prospects.endings.clear();
    shows(&anew, unknown).await;
    assert_eq!(place.count("ending_statements").await, 0);
}

pub(crate) async fn the_view_of_0_3_0_is_replaced(place: &dyn AuditFixture, is_sqlite: bool) {
    let rules = Arc::clone(Script::new().cluster.rules());
    let store = place.open(rules.clone()).await.unwrap();
    go_back_to_0_3_0(place, is_sqlite).await;
    store.record_outcomes(&old_step(1, "OPEN")).await.unwrap();
    // An auditor's own view must survive.
    let own = "CREATE VIEW own AS SELECT tx_id, status FROM payment_outcomes";
    place.sql(own).await.unwrap();

    let store = place.open(rules).await.unwrap();
    let position = store.prospects_position().await.unwrap();
    assert_eq!(position, ProspectsPosition::Empty);
    let rows = "payment_outcomes WHERE status = 'OPEN' AND prospect = 'UNKNOWN'";
    assert_eq!(place.count(rows).await, 1);
    let step = new_step(1, "OPEN", "OPEN");
    store.record_outcomes(&step).await.unwrap();
    assert_eq!(
        place
            .count("payment_outcomes WHERE prospect = 'OPEN'")
            .await,
        1
    );
    assert_eq!(place.count("own").await, 1);
}
