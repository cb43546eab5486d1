//! Checks the rows of `blockchain_submissions` and `submission_variants`: what the projection
//! writes there, the uniqueness constraints, and the rows that an earlier version leaves behind.
//!
//! During a rolling upgrade, a node of an earlier version writes a PENDING row and its signed
//! variants itself, often before the projection has reached the reservation. The helpers in this
//! module write the same rows with SQL.

use std::sync::Arc;

use quorate_protocol::wire::{BallotState, ChainOutcome, Reservation};
use quorate_protocol::{TxId, Value};
use quorate_testkit::{number, tx};

use super::ProjectNext as _;
use super::projection::project;
use super::script::{Script, TX_HASH};
use super::tampering::check;
use super::{AuditFixture, Builder};
use crate::archive::Horizon;
use crate::error::AuditError;
use crate::rows::{SubmissionRow, SubmissionState};
use crate::store::AuditStore;
use crate::time;

pub(super) async fn run_all(builder: &dyn Builder) {
    the_tables_refuse_a_second_row(&*builder.place().await).await;
    a_nonce_is_not_projected_for_two_transactions(&*builder.place().await).await;
    a_transaction_in_a_block_has_an_attempt_and_a_variant(&*builder.place().await).await;
    a_transaction_in_no_block_has_neither(&*builder.place().await).await;
    a_payment_that_was_made_before_has_no_variant(&*builder.place().await).await;
    a_transaction_that_is_confirmed_again_keeps_its_variant(builder).await;
    another_hash_after_a_reorganisation_is_another_variant(&*builder.place().await).await;
    an_archived_row_comes_back_when_it_is_undone(&*builder.place().await).await;
    a_row_that_an_earlier_version_wrote_ahead_is_taken_over(&*builder.place().await).await;
    a_row_written_ahead_must_match_the_reservation(builder).await;
    a_new_reservation_drops_the_hash_of_the_old_nonce(&*builder.place().await).await;
}

/// The time at which the earlier version wrote its rows. No entry of a script has this time.
const WRITTEN_AT: &str = "2020-01-01T00:00:00.123Z";

/// Inserts the PENDING row of a reservation, as an earlier version does before it sends.
pub(super) async fn write_ahead(
    place: &dyn AuditFixture,
    tx_id: &TxId,
    value: &Value,
    reservation: &Reservation,
) -> Result<(), String> {
    let Value::Number(value) = value else {
        panic!("this helper writes only numbers");
    };
    let (account, nonce) = (&reservation.account, reservation.nonce);
    let payload = place.bytes(&reservation.payload);
    let sql = format!(
        "INSERT INTO blockchain_submissions (tx_id, value, state, account, nonce, payload,
             submitted_at)
         VALUES ('{tx_id}', '{value:020}', 'PENDING', '{account}', '{nonce:020}', {payload},
             '{WRITTEN_AT}')"
    );
    place.sql(&sql).await
}

/// Records a signed variant and the number of attempts for an existing row, as an earlier version
/// does when it sends.
pub(super) async fn record_sent(
    place: &dyn AuditFixture,
    tx_id: &TxId,
    tx_hash: &[u8],
    attempts: u32,
) {
    let (tx_hash, raw) = (place.bytes(tx_hash), place.bytes(b"signed bytes"));
    let sql = format!(
        "INSERT INTO submission_variants (tx_id, account, nonce, attempt, tx_hash, raw, signed_at)
         SELECT tx_id, account, nonce, {attempts} - 1, {tx_hash}, {raw}, submitted_at
         FROM blockchain_submissions WHERE tx_id = '{tx_id}';
         UPDATE blockchain_submissions SET tx_hash = {tx_hash}, attempts = {attempts}
         WHERE tx_id = '{tx_id}'"
    );
    place.sql(&sql).await.expect(&sql);
}

/// Counts the rows of `submission_variants` that belong to a transaction.
pub(super) async fn variants(place: &dyn AuditFixture, tx_id: &TxId) -> u64 {
    let rows = format!("submission_variants WHERE tx_id = '{tx_id}'");
    place.count(&rows).await
}

/// Returns the submission of a transaction that must have one.
pub(super) async fn row_of(store: &dyn AuditStore, tx_id: &TxId) -> SubmissionRow {
    let row = store.submission(tx_id).await.unwrap();
    row.unwrap_or_else(|| panic!("{tx_id} has no row"))
}

/// Asserts that a uniqueness constraint refused a statement.
#[track_caller]
pub(super) fn assert_duplicate(done: Result<(), String>) {
    let why = done.expect_err("the database must refuse a second row");
    assert!(why.to_lowercase().contains("unique constraint"), "{why}");
}

/// Returns whether the variant that the projection writes for this row and hash exists.
async fn has_variant(place: &dyn AuditFixture, row: &SubmissionRow, tx_hash: &[u8]) -> bool {
    let rows = format!(
        "submission_variants WHERE tx_id = '{}' AND account = '{}' AND nonce = '{:020}'
             AND attempt = 0 AND tx_hash = {} AND raw = {} AND signed_at = '{}'",
        row.tx_id,
        row.account.as_deref().expect("an account"),
        row.nonce.expect("a nonce"),
        place.bytes(tx_hash),
        place.bytes(row.payload.as_deref().expect("a payload")),
        time::to_text(row.submitted_at_ms),
    );
    place.count(&rows).await == 1
}

async fn open(place: &dyn AuditFixture, script: &Script) -> Arc<dyn AuditStore> {
    let rules = Arc::clone(script.cluster.rules());
    place.open(rules).await.expect("the store opens")
}

/// Adds the decision for the value 1 and its reservation to the log.
fn reserved(script: &mut Script, tx_id: &TxId, nonce: u64) {
    let value = number(1);
    let reservation = script.reservation(tx_id, &value, nonce);
    script
        .decided(tx_id, &value)
        .reserved(tx_id, &value, &reservation, false);
}

async fn assert_verifies(store: &dyn AuditStore, script: &Script) {
    let report = check(store, script).await.expect("the check completes");
    assert_eq!(report.findings, []);
}

/// Asserts that the store refuses the rest of the log, and that its cursor does not move.
async fn assert_contradicts(store: &dyn AuditStore, script: &Script) {
    let from = store.cursor().await.unwrap();
    let refused = store
        .project_next(script.mark(from), script.after(from))
        .await;
    assert!(
        matches!(refused, Err(AuditError::Contradiction(_))),
        "{refused:?}"
    );
    assert_eq!(store.cursor().await.unwrap(), from);
}

/// Moves every confirmed submission to the archive, and returns how many were moved.
async fn archive(store: &dyn AuditStore, script: &Script) -> u64 {
    let horizon = Horizon {
        confirmed_before_ms: script.time() + 1,
        voted_before_ms: 0,
    };
    let archived = store.archive(horizon, 100).await;
    archived.expect("archived").submissions
}

async fn the_tables_refuse_a_second_row(place: &dyn AuditFixture) {
    let mut script = Script::new();
    let store = open(place, &script).await;
    let (a, b, value) = (tx("a"), tx("b"), number(1));
    reserved(&mut script, &a, 7);
    script.concluded(&a, ChainOutcome::Confirmed, 3);
    project(&*store, &script).await;
    let row = row_of(&*store, &a).await;

    for (tx_id, nonce) in [(&a, 8), (&b, 7)] {
        let reservation = script.reservation(tx_id, &value, nonce);
        assert_duplicate(write_ahead(place, tx_id, &value, &reservation).await);
    }
    assert_eq!(row_of(&*store, &a).await, row);
    assert_eq!(store.submission(&b).await.unwrap(), None);
    // The same nonce of another account is another nonce.
    let mut elsewhere = script.reservation(&b, &value, 7);
    elsewhere.account = "other".into();
    write_ahead(place, &b, &value, &elsewhere).await.unwrap();

    assert_eq!(archive(&*store, &script).await, 1);
    for statement in [
        "INSERT INTO blockchain_submissions_archive (tx_id, state, submitted_at, attempts)
         SELECT tx_id, state, submitted_at, attempts FROM blockchain_submissions_archive",
        "INSERT INTO blockchain_submissions_archive (tx_id, state, account, nonce, submitted_at,
             attempts)
         SELECT 'x', state, account, nonce, submitted_at, attempts
         FROM blockchain_submissions_archive",
        "INSERT INTO submission_variants (tx_id, account, nonce, attempt, tx_hash, raw, signed_at)
         SELECT tx_id, account, nonce, 1, tx_hash, tx_hash, signed_at FROM submission_variants",
        "INSERT INTO submission_keys SELECT tx_id, 'FAILED', at FROM submission_keys",
    ] {
        assert_duplicate(place.sql(statement).await);
    }
    assert_eq!(row_of(&*store, &a).await, row);
}

async fn a_nonce_is_not_projected_for_two_transactions(place: &dyn AuditFixture) {
    let mut script = Script::new();
    let store = open(place, &script).await;
    let (a, b, odd, value) = (tx("a"), tx("b"), tx("odd"), number(1));
    reserved(&mut script, &a, 7);
    // Another account may use the same nonce, and SQL in its name is stored as plain text.
    let mut elsewhere = script.reservation(&odd, &value, 7);
    elsewhere.account = "'; DROP TABLE decisions; --".into();
    script
        .decided(&odd, &value)
        .reserved(&odd, &value, &elsewhere, false)
        .concluded(&odd, ChainOutcome::Confirmed, 3);
    project(&*store, &script).await;
    assert_eq!(row_of(&*store, &odd).await.account, Some(elsewhere.account));
    assert_verifies(&*store, &script).await;

    reserved(&mut script, &b, 7);
    assert_contradicts(&*store, &script).await;
    assert_eq!(store.submission(&b).await.unwrap(), None);
}

async fn a_transaction_in_a_block_has_an_attempt_and_a_variant(place: &dyn AuditFixture) {
    let mut script = Script::new();
    let store = open(place, &script).await;
    let ends = [
        (tx("confirmed"), 7, ChainOutcome::Confirmed),
        (tx("reverted"), 8, ChainOutcome::Reverted),
        (tx("last"), u64::MAX, ChainOutcome::Confirmed),
    ];
    // The first reservation is projected before its result, and the others together with theirs.
    for (i, (tx_id, nonce, outcome)) in ends.iter().enumerate() {
        reserved(&mut script, tx_id, *nonce);
        if i == 0 {
            project(&*store, &script).await;
        }
        script.concluded_with(tx_id, *outcome, 3, &nonce.to_be_bytes());
    }
    project(&*store, &script).await;
    for (tx_id, nonce, _) in &ends {
        let row = row_of(&*store, tx_id).await;
        assert_eq!(row.attempts, 1, "{tx_id}");
        let payload = script.reservation(tx_id, &number(1), *nonce).payload;
        assert_eq!(row.payload, Some(payload), "{tx_id}");
        let is_there = has_variant(place, &row, &nonce.to_be_bytes()).await;
        assert!(is_there, "{tx_id}");
    }
    assert_eq!(place.count("submission_variants").await, 3);
    assert_verifies(&*store, &script).await;
}

async fn a_transaction_in_no_block_has_neither(place: &dyn AuditFixture) {
    let mut script = Script::new();
    let store = open(place, &script).await;
    let (waits, taken, dead) = (tx("waits"), tx("taken"), tx("dead"));
    reserved(&mut script, &taken, 7);
    script.concluded(&taken, ChainOutcome::NonceTaken, 3);
    reserved(&mut script, &waits, 8);
    script.vote(0, &dead, number(1));
    let (from, to) = (BallotState::Collecting, BallotState::AbortedTimeout);
    script.moved(&dead, from, to, None);
    project(&*store, &script).await;
    for tx_id in [&waits, &taken, &dead] {
        let row = row_of(&*store, tx_id).await;
        assert_eq!((row.attempts, row.tx_hash), (0, None), "{tx_id}");
    }
    assert_eq!(place.count("submission_variants").await, 0);
}

/// When the payment marker was already set, the members observe a failure without a hash.
async fn a_payment_that_was_made_before_has_no_variant(place: &dyn AuditFixture) {
    let mut script = Script::new();
    let store = open(place, &script).await;
    let a = tx("a");
    reserved(&mut script, &a, 7);
    script.concluded_with(&a, ChainOutcome::Reverted, 3, &[]);
    project(&*store, &script).await;
    let row = row_of(&*store, &a).await;
    assert_eq!((row.state, row.attempts), (SubmissionState::Failed, 1));
    assert_eq!(variants(place, &a).await, 0);
    assert_verifies(&*store, &script).await;
}

/// The result is the same whether the entries are projected one by one or in one batch.
async fn a_transaction_that_is_confirmed_again_keeps_its_variant(builder: &dyn Builder) {
    for one_by_one in [true, false] {
        let place = builder.place().await;
        let mut script = Script::new();
        let store = open(&*place, &script).await;
        let a = tx("a");
        reserved(&mut script, &a, 7);
        for (outcome, block) in [
            (ChainOutcome::Confirmed, 3),
            (ChainOutcome::Undone, 3),
            (ChainOutcome::Confirmed, 5),
        ] {
            script.concluded(&a, outcome, block);
            if one_by_one {
                project(&*store, &script).await;
                assert_eq!(row_of(&*store, &a).await.attempts, 1, "{outcome:?}");
                assert_eq!(variants(&*place, &a).await, 1, "{outcome:?}");
            }
        }
        project(&*store, &script).await;
        let row = row_of(&*store, &a).await;
        assert_eq!(
            (row.state, row.block_number, row.attempts),
            (SubmissionState::Confirmed, Some(5), 1)
        );
        assert_eq!(variants(&*place, &a).await, 1);
        assert!(has_variant(&*place, &row, &TX_HASH).await);
        assert_verifies(&*store, &script).await;
    }
}

async fn another_hash_after_a_reorganisation_is_another_variant(place: &dyn AuditFixture) {
    let mut script = Script::new();
    let store = open(place, &script).await;
    let (a, first, second) = (tx("a"), [1_u8; 32], [2_u8; 32]);
    reserved(&mut script, &a, 7);
    script.concluded_with(&a, ChainOutcome::Confirmed, 3, &first);
    project(&*store, &script).await;
    script
        .concluded_with(&a, ChainOutcome::Undone, 3, &first)
        .concluded_with(&a, ChainOutcome::Confirmed, 5, &second);
    project(&*store, &script).await;
    let row = row_of(&*store, &a).await;
    assert_eq!(row.tx_hash, Some(second.to_vec()));
    assert_eq!(variants(place, &a).await, 2);
    assert!(has_variant(place, &row, &first).await);
    assert!(has_variant(place, &row, &second).await);
}

async fn an_archived_row_comes_back_when_it_is_undone(place: &dyn AuditFixture) {
    let mut script = Script::new();
    let store = open(place, &script).await;
    let a = tx("a");
    reserved(&mut script, &a, 7);
    script.concluded(&a, ChainOutcome::Confirmed, 3);
    project(&*store, &script).await;
    assert_eq!(archive(&*store, &script).await, 1);

    script.concluded(&a, ChainOutcome::Undone, 3);
    project(&*store, &script).await;
    let pending = Some(SubmissionState::Pending);
    let rows = store.submissions(pending, 10).await.unwrap();
    assert_eq!(rows.len(), 1);
    assert_eq!((rows[0].nonce, rows[0].attempts), (Some(7), 1));
    assert_eq!(store.submission_counts().await.unwrap().archived, 0);
    script.concluded(&a, ChainOutcome::Confirmed, 5);
    project(&*store, &script).await;
    assert_eq!(variants(place, &a).await, 1);
    assert_verifies(&*store, &script).await;
}

async fn a_row_that_an_earlier_version_wrote_ahead_is_taken_over(place: &dyn AuditFixture) {
    let mut script = Script::new();
    let store = open(place, &script).await;
    let (sent, unsent, value) = (tx("sent"), tx("unsent"), number(1));
    for (tx_id, nonce) in [(&unsent, 7), (&sent, 8)] {
        reserved(&mut script, tx_id, nonce);
        let reservation = script.reservation(tx_id, &value, nonce);
        let written = write_ahead(place, tx_id, &value, &reservation).await;
        written.expect("the row is new");
    }
    // The earlier version sent the payment twice, with a higher fee the second time.
    record_sent(place, &sent, &[1; 32], 1).await;
    record_sent(place, &sent, &TX_HASH, 2).await;
    assert_verifies(&*store, &script).await;

    project(&*store, &script).await;
    let row = row_of(&*store, &sent).await;
    assert_eq!((row.state, row.nonce), (SubmissionState::Pending, Some(8)));
    assert_eq!(row.submitted_at_ms, script.time(), "the log sets the time");
    assert_eq!((row.attempts, row.tx_hash), (2, Some(TX_HASH.to_vec())));
    assert_verifies(&*store, &script).await;

    script
        .concluded(&unsent, ChainOutcome::Confirmed, 3)
        .concluded(&sent, ChainOutcome::Confirmed, 3);
    project(&*store, &script).await;
    let row = row_of(&*store, &unsent).await;
    assert_eq!((row.state, row.attempts), (SubmissionState::Confirmed, 1));
    assert!(has_variant(place, &row, &TX_HASH).await);
    // The projection neither lowers the attempts nor replaces the bytes that were signed.
    let row = row_of(&*store, &sent).await;
    assert_eq!((row.state, row.attempts), (SubmissionState::Confirmed, 2));
    assert_eq!(variants(place, &sent).await, 2);
    assert!(!has_variant(place, &row, &TX_HASH).await);
    assert_verifies(&*store, &script).await;
    assert!(store.losses().await.unwrap().rows.is_empty());
}

async fn a_row_written_ahead_must_match_the_reservation(builder: &dyn Builder) {
    for (value, more_payload) in [(number(2), &b""[..]), (number(1), &b"x"[..])] {
        let place = builder.place().await;
        let mut script = Script::new();
        let store = open(&*place, &script).await;
        let a = tx("a");
        let mut reservation = script.reservation(&a, &number(1), 7);
        reservation.payload.extend_from_slice(more_payload);
        let written = write_ahead(&*place, &a, &value, &reservation).await;
        written.expect("the row is new");
        reserved(&mut script, &a, 7);
        assert_contradicts(&*store, &script).await;
    }
}

async fn a_new_reservation_drops_the_hash_of_the_old_nonce(place: &dyn AuditFixture) {
    let mut script = Script::new();
    let store = open(place, &script).await;
    let (a, value) = (tx("a"), number(1));
    reserved(&mut script, &a, 7);
    project(&*store, &script).await;
    record_sent(place, &a, &[1; 32], 1).await;

    let second = script.reservation(&a, &value, 8);
    script.reserved(&a, &value, &second, true);
    project(&*store, &script).await;
    let row = row_of(&*store, &a).await;
    assert_eq!((row.nonce, row.tx_hash), (Some(8), None));

    script.concluded(&a, ChainOutcome::Confirmed, 3);
    project(&*store, &script).await;
    let row = row_of(&*store, &a).await;
    assert!(has_variant(place, &row, &TX_HASH).await);
    assert_eq!(variants(place, &a).await, 2, "the old variant is kept");
    assert_verifies(&*store, &script).await;
}
