//! Checks that rows which were written directly to the database and contradict the log are
//! quarantined, and that the projection then continues.

use std::sync::Arc;

use quorate_protocol::TxId;
use quorate_protocol::wire::{ChainOutcome, ViolationType};
use quorate_testkit::{number, tx};

use super::ProjectNext as _;
use super::forks::lost_submissions;
use super::projection::project;
use super::script::Script;
use super::submissions::{record_sent, row_of, variants, write_ahead};
use super::tampering::check;
use super::{AuditFixture, Builder};
use crate::divergence::contradicted;
use crate::error::AuditError;
use crate::rows::SubmissionState;
use crate::store::AuditStore;
use crate::verify::FindingKind;

pub(super) async fn run_all(builder: &dyn Builder) {
    no_row_stops_the_projection(builder).await;
    a_row_written_ahead_gives_way_to_the_log(&*builder.place().await).await;
    an_end_of_an_unknown_fork_is_quarantined(&*builder.place().await).await;
}

/// `kept` is confirmed at nonce 7, `waits` is reserved at 8.
async fn filled(place: &dyn AuditFixture) -> (Script, Arc<dyn AuditStore>) {
    let mut script = Script::new();
    let rules = Arc::clone(script.cluster.rules());
    let store = place.open(rules).await.expect("the store opens");
    reserved(&mut script, &tx("kept"), 7);
    script.concluded(&tx("kept"), ChainOutcome::Confirmed, 1);
    reserved(&mut script, &tx("waits"), 8);
    script.violation(3, &tx("kept"), ViolationType::SilentFailure, None);
    project(&*store, &script).await;
    (script, store)
}

fn reserved(script: &mut Script, tx_id: &TxId, nonce: u64) {
    let value = number(1);
    let reservation = script.reservation(tx_id, &value, nonce);
    script
        .decided(tx_id, &value)
        .reserved(tx_id, &value, &reservation, false)
        .certified(tx_id, &value, &reservation);
}

/// What a projector does whose entries the store refuses.
async fn put_right(store: &dyn AuditStore, script: &Script) {
    let from = store.cursor().await.unwrap();
    let refused = store
        .project_next(script.mark(from), script.after(from))
        .await;
    assert!(
        matches!(refused, Err(AuditError::Contradiction(_))),
        "{refused:?}"
    );
    assert_eq!(store.cursor().await.unwrap(), from, "nothing was written");
    let log = |after| {
        let rest = script.after(after);
        std::future::ready(Ok(rest[..rest.len().min(5)].to_vec()))
    };
    let found = contradicted(store, script.after(from), log).await;
    let found = found.expect("it can be told").expect("it stands there");
    let fork = store
        .quarantine(Arc::new(found))
        .await
        .expect("quarantined");
    assert!(fork.is_whole() && fork.parted_at == from, "{fork:?}");
    project(store, script).await;
}

async fn no_row_stops_the_projection(builder: &dyn Builder) {
    let aborted = "INSERT INTO blockchain_submissions (tx_id, state, submitted_at)
                   SELECT 'next', 'ABORTED_SPLIT', submitted_at FROM blockchain_submissions
                   WHERE tx_id = 'kept'";
    let squats = "INSERT INTO blockchain_submissions (tx_id, value, state, account, nonce,
                      payload, submitted_at)
                  SELECT 'evil', value, 'PENDING', account, '00000000000000000009', payload,
                      submitted_at
                  FROM blockchain_submissions WHERE tx_id = 'kept'";
    let fork = "INSERT INTO lost_pasts (id, found_at, parted_at, reached)
                SELECT 1, submitted_at, '00000000000000000000', '00000000000000000001'
                FROM blockchain_submissions WHERE tx_id = 'kept'";
    let violation = "INSERT INTO byzantine_violations (id, node_id, violation_type, proof_kind,
                         evidence_json, detected_at, hash)
                     SELECT 2, node_id, violation_type, proof_kind, evidence_json, detected_at,
                         hash
                     FROM byzantine_violations WHERE id = 1";
    let entry = "INSERT INTO projected_entries (revision, digest, tx_ids)
                 SELECT '00000000000000000017', digest, '' FROM projected_entries
                 WHERE revision = '00000000000000000001'";
    let cases: &[&[&str]] = &[
        &[aborted],
        &[aborted, fork],
        &[squats],
        &["DELETE FROM blockchain_submissions WHERE tx_id = 'waits'"],
        &["UPDATE blockchain_submissions SET state = 'CONFIRMED' WHERE tx_id = 'waits'"],
        // What it had is another's now.
        &[
            "UPDATE blockchain_submissions SET nonce = '00000000000000000009'
             WHERE tx_id = 'waits'",
            "INSERT INTO blockchain_submissions (tx_id, value, state, account, nonce, payload,
                 submitted_at)
             SELECT 'evil', value, 'FAILED', account, '00000000000000000008', payload,
                 submitted_at
             FROM blockchain_submissions WHERE tx_id = 'kept'",
        ],
        &["INSERT INTO blockchain_submissions_archive
           SELECT * FROM blockchain_submissions WHERE tx_id = 'kept'"],
        &[violation],
        &[entry],
    ];
    for case in cases {
        let place = builder.place().await;
        let (mut script, store) = filled(&*place).await;
        assert_eq!(script.head(), 16, "the entry that is forged comes next");
        for statement in *case {
            place.sql(statement).await.expect(statement);
        }
        let next = tx("next");
        script
            .concluded(&tx("waits"), ChainOutcome::Confirmed, 2)
            .concluded(&tx("kept"), ChainOutcome::Undone, 1)
            .concluded(&tx("kept"), ChainOutcome::Confirmed, 3)
            .violation(4, &next, ViolationType::SilentFailure, None);
        reserved(&mut script, &next, 9);
        put_right(&*store, &script).await;

        assert_eq!(row_of(&*store, &next).await.nonce, Some(9), "{case:?}");
        for (tx_id, state) in [
            (&next, SubmissionState::Pending),
            (&tx("waits"), SubmissionState::Confirmed),
            (&tx("kept"), SubmissionState::Confirmed),
        ] {
            let row = store.submission(tx_id).await.unwrap().expect("a row");
            assert_eq!(row.state, state, "{tx_id}: {case:?}");
        }
        let report = check(&*store, &script).await.expect("it can be told");
        let wrong = report.findings.iter();
        let wrong: Vec<_> = wrong.map(|it| (it.kind, it.table, &*it.row)).collect();
        match *case == [violation] {
            false => assert_eq!(wrong, [], "{case:?}"),
            // Nobody may take it away.
            true => {
                let kinds = [FindingKind::Edited, FindingKind::Inserted];
                let told = kinds.map(|kind| (kind, "byzantine_violations", "2"));
                assert_eq!(wrong, told);
            }
        }
        // And nothing was thrown away.
        let quarantined = report.losses.submissions().count();
        let was_there = case
            .iter()
            .any(|sql| sql.contains("blockchain_submissions"));
        let deleted = case[0].starts_with("DELETE");
        assert_eq!(
            quarantined > 0,
            was_there && !deleted,
            "{:?}",
            report.losses
        );
    }
}

/// A node of an earlier version wrote the row for a reservation that the log lost before it was
/// projected. The node may have sent the payment, so the row and the signed bytes are kept.
async fn a_row_written_ahead_gives_way_to_the_log(place: &dyn AuditFixture) {
    let (mut script, store) = filled(place).await;
    let (sent, next, value) = (tx("sent"), tx("next"), number(1));
    let reservation = script.reservation(&sent, &value, 9);
    let written = write_ahead(place, &sent, &value, &reservation).await;
    written.expect("the row is new");
    record_sent(place, &sent, &[1; 32], 1).await;

    reserved(&mut script, &next, 9);
    put_right(&*store, &script).await;
    assert_eq!(row_of(&*store, &next).await.nonce, Some(9));
    assert_eq!(store.submission(&sent).await.unwrap(), None);
    assert_eq!(
        lost_submissions(&*store).await,
        [(sent.clone(), SubmissionState::Pending, Some(9))]
    );
    assert_eq!(variants(place, &sent).await, 1);

    // The quarantined row does not keep the log from reserving another nonce for the transaction.
    reserved(&mut script, &sent, 10);
    project(&*store, &script).await;
    let row = row_of(&*store, &sent).await;
    assert_eq!((row.nonce, row.attempts, row.tx_hash), (Some(10), 0, None));
    let report = check(&*store, &script).await.expect("it can be told");
    assert_eq!(report.findings, []);
}

/// A store that was filled before it kept the log may have rows of another one.
async fn an_end_of_an_unknown_fork_is_quarantined(place: &dyn AuditFixture) {
    let (mut script, store) = filled(place).await;
    for statement in [
        "UPDATE blockchain_submissions SET tx_id = 'next', nonce = '00000000000000000042'
         WHERE tx_id = 'kept'",
        "DELETE FROM projected_entries",
    ] {
        place.sql(statement).await.expect(statement);
    }
    reserved(&mut script, &tx("next"), 9);
    put_right(&*store, &script).await;
    let row = row_of(&*store, &tx("next")).await;
    assert_eq!((row.state, row.nonce), (SubmissionState::Pending, Some(9)));
    // The transaction may have been paid, so an operator must be able to find the old row.
    assert_eq!(
        lost_submissions(&*store).await,
        [(tx("next"), SubmissionState::Confirmed, Some(42))]
    );
}
