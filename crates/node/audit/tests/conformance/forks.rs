//! Checks what happens when the log is restored from an older copy and continues differently. The
//! rows of the lost fork must be quarantined. They must not block the projection, and an operator
//! must still be able to find them.

use std::sync::Arc;

use quorate_protocol::wire::{BallotState, ChainOutcome, Silence, ViolationType, ban_proof};
use quorate_protocol::{TxId, Value};
use quorate_testkit::{number, tx};

use super::ProjectNext as _;
use super::projection::project;
use super::script::Script;
use super::submissions::{assert_duplicate, record_sent, row_of, variants, write_ahead};
use super::tampering::check;
use super::{AuditFixture, Builder};
use crate::VerifyError;
use crate::divergence::find;
use crate::error::AuditError;
use crate::fork::{Divergence, LostFork, LostRow};
use crate::rows::{Filter, SubmissionState};
use crate::store::AuditStore;

pub(super) async fn run_all(builder: &dyn Builder) {
    the_store_knows_of_which_log_it_is(&*builder.place().await).await;
    a_lost_reservation_gives_its_nonce_back(&*builder.place().await).await;
    rows_are_as_if_the_lost_fork_had_never_been(builder).await;
    a_lost_transaction_may_be_reserved_at_another_nonce(&*builder.place().await).await;
    a_reservation_that_both_forks_have_is_projected_again(&*builder.place().await).await;
    a_reservation_from_before_the_fork_is_restored(&*builder.place().await).await;
    an_abort_in_a_lost_fork_stays_on_record(&*builder.place().await).await;
    evidence_stays_and_may_be_found_again(&*builder.place().await).await;
    a_fork_may_be_lost_more_than_once(&*builder.place().await).await;
    of_two_who_quarantined_one_does(&*builder.place().await).await;
    a_store_from_before_the_digests_goes_on(&*builder.place().await).await;
    what_was_quarantined_stays_as_it_is(&*builder.place().await).await;
}

async fn open(place: &dyn AuditFixture, script: &Script) -> Arc<dyn AuditStore> {
    let rules = Arc::clone(script.cluster.rules());
    place.open(rules).await.expect("the store opens")
}

pub(super) async fn divergence(store: &dyn AuditStore, script: &Script) -> Option<Arc<Divergence>> {
    let log = |after| {
        let rest = script.after(u64::min(after, script.head()));
        std::future::ready(Ok(rest[..rest.len().min(3)].to_vec()))
    };
    find(store, log)
        .await
        .expect("it can be told")
        .map(Arc::new)
}

/// What a projector does that finds the log another one.
async fn quarantine(store: &dyn AuditStore, script: &Script) -> LostFork {
    let divergence = divergence(store, script).await.expect("another fork");
    let fork = store.quarantine(divergence).await.expect("quarantined");
    project(store, script).await;
    fork
}

async fn holds(store: &dyn AuditStore, script: &Script) {
    let report = check(store, script).await.expect("it can be told");
    assert_eq!(report.findings, []);
}

async fn lost_rows(store: &dyn AuditStore, table: &str) -> Vec<LostRow> {
    let mut rows = store.losses().await.unwrap().rows;
    rows.retain(|row| row.table == table);
    rows
}

/// Returns the transaction, state and nonce of each quarantined submission, oldest first.
pub(super) async fn lost_submissions(
    store: &dyn AuditStore,
) -> Vec<(TxId, SubmissionState, Option<u64>)> {
    let rows = lost_rows(store, "blockchain_submissions").await;
    let summary = |row: LostRow| {
        let nonce = row.place.map(|(_, nonce)| nonce);
        (
            row.tx_id.expect("a tx_id"),
            row.state.expect("a state"),
            nonce,
        )
    };
    rows.into_iter().map(summary).collect()
}

/// Decided, reserved at a nonce, and certified.
fn reserved(script: &mut Script, tx_id: &TxId, value: &Value, nonce: u64) {
    let reservation = script.reservation(tx_id, value, nonce);
    script
        .decided(tx_id, value)
        .reserved(tx_id, value, &reservation, false)
        .certified(tx_id, value, &reservation);
}

fn confirmed(script: &mut Script, tx_id: &TxId, value: &Value, nonce: u64) {
    reserved(script, tx_id, value, nonce);
    script.concluded(tx_id, ChainOutcome::Confirmed, nonce);
}

fn silence() -> ban_proof::Kind {
    ban_proof::Kind::Silence(Silence {})
}

/// A log with one confirmed transaction, `kept` at nonce 7, and one that is open.
fn common() -> Script {
    let mut script = Script::new();
    confirmed(&mut script, &tx("kept"), &number(1), 7);
    script.vote(0, &tx("open"), number(5));
    script
}

async fn the_store_knows_of_which_log_it_is(place: &dyn AuditFixture) {
    let mut was = common();
    let store = open(place, &was).await;
    assert_eq!(store.mark().await.unwrap(), was.mark(0));
    project(&*store, &was).await;
    let parted = was.head();
    was.vote(1, &tx("open"), number(5));
    let mut is = was.parted(parted);
    is.vote(1, &tx("open"), number(6))
        .vote(2, &tx("open"), number(6));

    // As long as the log is the one that is known, nothing parts.
    assert!(divergence(&*store, &was).await.is_none());
    assert!(divergence(&*store, &is).await.is_none());
    project(&*store, &was).await;
    assert_eq!(store.mark().await.unwrap(), was.mark(parted + 1));
    let digests = store.digests(parted - 1, 10).await.unwrap();
    let expected = [parted, parted + 1].map(|at| (at, was.mark(at).digest.unwrap()));
    assert_eq!(digests, expected);
    // A log that is too short says nothing.
    assert!(divergence(&*store, &was.parted(parted)).await.is_none());

    let refused = store
        .project_next(is.mark(parted + 1), is.after(parted + 1))
        .await;
    let Err(AuditError::OtherFork { revision }) = refused else {
        panic!("{refused:?}");
    };
    assert_eq!(revision, parted + 1);
    let told = check(&*store, &is).await;
    assert!(
        matches!(told, Err(VerifyError::OtherFork { cursor }) if cursor == parted + 1),
        "{told:?}"
    );
    let found = divergence(&*store, &is).await.expect("another fork");
    assert_eq!(found.parted_at(), parted);
    assert_eq!(store.mark().await.unwrap(), was.mark(parted + 1));
}

async fn a_lost_reservation_gives_its_nonce_back(place: &dyn AuditFixture) {
    let mut was = common();
    let store = open(place, &was).await;
    let (lost, other, value) = (tx("lost"), tx("other"), number(2));
    let parted = was.head();
    reserved(&mut was, &lost, &value, 8);
    project(&*store, &was).await;
    record_sent(place, &lost, &[1; 32], 1).await;

    let mut is = was.parted(parted);
    reserved(&mut is, &other, &value, 8);
    let reservation = is.reservation(&other, &value, 8);
    // The lost reservation holds the nonce until it is quarantined.
    assert_duplicate(write_ahead(place, &other, &value, &reservation).await);
    let fork = quarantine(&*store, &is).await;
    assert_eq!(
        (fork.id, fork.parted_at, fork.reached),
        (1, parted, was.head())
    );
    is.concluded(&other, ChainOutcome::Confirmed, 9);
    project(&*store, &is).await;
    let row = store.submission(&other).await.unwrap().expect("a row");
    assert_eq!(
        (row.state, row.nonce),
        (SubmissionState::Confirmed, Some(8))
    );
    assert_eq!(store.submission(&lost).await.unwrap(), None);
    holds(&*store, &is).await;

    // What was lost is there to be found.
    let losses = store.losses().await.unwrap();
    assert_eq!(losses.forks, [fork]);
    let [row] = &*lost_rows(&*store, "blockchain_submissions").await else {
        panic!("{:?}", losses.rows);
    };
    assert_eq!((row.fork, &row.tx_id), (1, &Some(lost.clone())));
    let account = reservation.account.clone();
    assert_eq!(row.place, Some((account, 8)));
    assert_eq!(row.state, Some(SubmissionState::Pending));
    let was = row.row.as_ref().expect("the row as it was");
    let payload = is.reservation(&lost, &value, 8).payload;
    assert_eq!(was["payload"], hex::encode(payload));
    assert!(was["tx_hash"].is_string(), "it was signed: {was}");
    assert_eq!(variants(place, &lost).await, 1, "the signed bytes are kept");
}

/// Compares every table with that of a store that never knew of the lost fork.
async fn rows_are_as_if_the_lost_fork_had_never_been(builder: &dyn Builder) {
    let (place, other) = (builder.place().await, builder.place().await);
    let mut was = common();
    let (a, b, split) = (tx("a"), tx("b"), tx("split"));
    was.vote(1, &a, number(1)).expired(&tx("open"));
    was.booted(2).reputation(1, 990);
    was.banned(3, ViolationType::SilentFailure, silence());
    let store = open(&*place, &was).await;
    let parted = was.head();
    // Of everything something is touched.
    was.vote(0, &tx("open"), number(5))
        .vote(4, &tx("kept"), number(1));
    was.unbanned(3).reputation(1, 500).booted(1);
    was.accused(0, 4);
    was.concluded(&tx("kept"), ChainOutcome::Undone, 7);
    was.concluded(&tx("kept"), ChainOutcome::Reverted, 9);
    confirmed(&mut was, &a, &number(1), 8);
    let (from, to) = (BallotState::Collecting, BallotState::AbortedSplit);
    was.vote(2, &split, number(3)).moved(&split, from, to, None);
    was.banned(4, ViolationType::SilentFailure, silence());
    was.vote(2, &b, number(4));
    project(&*store, &was).await;

    let mut is = was.parted(parted);
    is.vote(1, &b, number(9)).vote(0, &a, number(1));
    let accusation = is.accused(1, 4);
    confirmed(&mut is, &b, &number(9), 8);
    quarantine(&*store, &is).await;
    holds(&*store, &is).await;

    let fresh = open(&*other, &is).await;
    project(&*fresh, &is).await;
    for tx_id in [&a, &b, &split, &tx("kept"), &tx("open")] {
        let filter = Filter::tx(tx_id);
        let shown = store.votes(&filter).await.unwrap();
        assert_eq!(shown, fresh.votes(&filter).await.unwrap(), "{tx_id}");
        let shown = store.decision(tx_id).await.unwrap();
        assert_eq!(shown, fresh.decision(tx_id).await.unwrap(), "{tx_id}");
        let shown = store.submission(tx_id).await.unwrap();
        assert_eq!(shown, fresh.submission(tx_id).await.unwrap(), "{tx_id}");
    }
    let shown = store.reputations().await.unwrap();
    assert_eq!(shown, fresh.reputations().await.unwrap());
    let shown = store.bans(None).await.unwrap();
    assert_eq!(shown, fresh.bans(None).await.unwrap());
    let shown = store.accusations(&Filter::default()).await.unwrap();
    assert_eq!(shown.len(), 1);
    assert_eq!(shown[0].accusation, accusation);
    // And nothing was thrown away.
    let votes = lost_rows(&*store, "vote_history").await;
    let keys: Vec<_> = votes.iter().map(|row| &*row.key).collect();
    for key in [
        "a node1",
        "b node3",
        "split node3",
        "kept node5",
        "open node1",
    ] {
        assert!(keys.contains(&key), "{key}: {keys:?}");
    }
    for (table, count) in [
        ("blockchain_submissions", 3),
        ("submission_keys", 3),
        ("decisions", 2),
        ("bans", 1),
        ("accusations", 1),
    ] {
        let rows = lost_rows(&*store, table).await;
        assert_eq!(rows.len(), count, "{table}: {rows:?}");
    }
}

/// The transactions were reserved in the lost fork, and the log reserves them at other nonces. The
/// store follows the log, because it is the payment marker that prevents a second payment.
async fn a_lost_transaction_may_be_reserved_at_another_nonce(place: &dyn AuditFixture) {
    let mut was = common();
    let store = open(place, &was).await;
    let (twice, other, value) = (tx("twice"), tx("other"), number(2));
    let (done, third) = (tx("done"), tx("third"));
    let parted = was.head();
    reserved(&mut was, &twice, &value, 8);
    confirmed(&mut was, &done, &value, 9);
    project(&*store, &was).await;

    let mut is = was.parted(parted);
    let nonces = [(&other, 8), (&twice, 9), (&third, 10), (&done, 11)];
    for (tx_id, nonce) in nonces {
        reserved(&mut is, tx_id, &value, nonce);
    }
    quarantine(&*store, &is).await;
    holds(&*store, &is).await;
    for (tx_id, nonce) in nonces {
        let row = row_of(&*store, tx_id).await;
        assert_eq!(
            (row.state, row.nonce, row.attempts, row.tx_hash),
            (SubmissionState::Pending, Some(nonce), 0, None),
            "{tx_id}"
        );
    }
    let lost = [
        (done.clone(), SubmissionState::Confirmed, Some(9)),
        (twice.clone(), SubmissionState::Pending, Some(8)),
    ];
    assert_eq!(lost_submissions(&*store).await, lost);
    let ended = store.final_state(&done).await.unwrap();
    assert_eq!(ended, Some(BallotState::Confirmed));

    // The chain reports that `done` was paid before. The record of the first payment remains.
    is.concluded(&twice, ChainOutcome::Confirmed, 20)
        .concluded_with(&done, ChainOutcome::Reverted, 9, &[]);
    project(&*store, &is).await;
    holds(&*store, &is).await;
    let row = row_of(&*store, &twice).await;
    assert_eq!(row.state, SubmissionState::Confirmed);
    assert_eq!(row_of(&*store, &done).await.state, SubmissionState::Failed);
    assert_eq!(lost_submissions(&*store).await, lost);
    assert_eq!(variants(place, &done).await, 1);
}

async fn a_reservation_that_both_forks_have_is_projected_again(place: &dyn AuditFixture) {
    let mut was = common();
    let store = open(place, &was).await;
    let (a, early, value) = (tx("a"), tx("early"), number(2));
    let parted = was.head();
    confirmed(&mut was, &a, &value, 8);
    project(&*store, &was).await;

    // `early` belongs to the log that continues. A node of an earlier version wrote its row ahead
    // of the projection, and the row is quarantined like any other row that differs.
    let mut is = was.parted(parted);
    is.booted(1);
    reserved(&mut is, &a, &value, 8);
    reserved(&mut is, &early, &value, 9);
    let reservation = is.reservation(&early, &value, 9);
    let written = write_ahead(place, &early, &value, &reservation).await;
    written.expect("the row is new");
    record_sent(place, &early, &[1; 32], 2).await;
    let fork = quarantine(&*store, &is).await;
    assert_eq!(fork.parted_at, parted);
    holds(&*store, &is).await;
    assert_eq!(
        lost_submissions(&*store).await,
        [
            (a.clone(), SubmissionState::Confirmed, Some(8)),
            (early.clone(), SubmissionState::Pending, Some(9)),
        ]
    );
    for (tx_id, nonce) in [(&a, 8), (&early, 9)] {
        let row = row_of(&*store, tx_id).await;
        assert_eq!(
            (row.state, row.nonce, row.attempts, row.tx_hash),
            (SubmissionState::Pending, Some(nonce), 0, None),
            "{tx_id}"
        );
        assert_eq!(variants(place, tx_id).await, 1, "{tx_id}");
    }

    // The members see the transaction of the lost fork again, whose variant is already stored.
    // Another transaction took the nonce of `early`, so the log reserves a new nonce for `early`.
    let anew = is.reservation(&early, &value, 10);
    is.concluded(&a, ChainOutcome::Confirmed, 8)
        .reserved(&early, &value, &anew, true);
    project(&*store, &is).await;
    holds(&*store, &is).await;
    assert_eq!(row_of(&*store, &a).await.attempts, 1);
    assert_eq!(variants(place, &a).await, 1);
    assert_eq!(row_of(&*store, &early).await.nonce, Some(10));
}

async fn a_reservation_from_before_the_fork_is_restored(place: &dyn AuditFixture) {
    let mut was = common();
    let store = open(place, &was).await;
    let (paid, waits, value) = (tx("paid"), tx("waits"), number(2));
    reserved(&mut was, &paid, &value, 8);
    reserved(&mut was, &waits, &value, 9);
    project(&*store, &was).await;
    record_sent(place, &waits, &[1; 32], 2).await;
    let before = [row_of(&*store, &paid).await, row_of(&*store, &waits).await];
    let parted = was.head();
    was.concluded(&paid, ChainOutcome::Confirmed, 8);
    project(&*store, &was).await;

    let mut is = was.parted(parted);
    is.booted(1);
    quarantine(&*store, &is).await;
    holds(&*store, &is).await;
    // `paid` loses its attempt and its hash. `waits` differs from the log only in the columns that
    // an earlier version wrote, so it is not quarantined.
    let after = [row_of(&*store, &paid).await, row_of(&*store, &waits).await];
    assert_eq!(after, before);
    assert_eq!(
        lost_submissions(&*store).await,
        [(paid, SubmissionState::Confirmed, Some(8))]
    );
}

async fn an_abort_in_a_lost_fork_stays_on_record(place: &dyn AuditFixture) {
    let mut was = common();
    let store = open(place, &was).await;
    let (dead, value) = (tx("dead"), number(2));
    let parted = was.head();
    was.vote(0, &dead, value.clone());
    let (from, to) = (BallotState::Collecting, BallotState::AbortedTimeout);
    was.moved(&dead, from, to, None);
    project(&*store, &was).await;
    let mut is = was.parted(parted);
    reserved(&mut is, &dead, &value, 8);
    quarantine(&*store, &is).await;
    holds(&*store, &is).await;
    let ended = store.final_state(&dead).await.unwrap();
    assert_eq!(ended, Some(BallotState::AbortedTimeout));
    assert_eq!(row_of(&*store, &dead).await.state, SubmissionState::Pending);
    // A client that relied on the abort may have paid under another tx_id, so an operator must be
    // able to find the abort.
    assert_eq!(
        lost_submissions(&*store).await,
        [(dead, SubmissionState::AbortedTimeout, None)]
    );
}

async fn evidence_stays_and_may_be_found_again(place: &dyn AuditFixture) {
    let mut was = common();
    let kind = ViolationType::DoubleVoting;
    let lie = was.double_vote(4, &tx("kept"));
    was.violation(4, &tx("kept"), kind, Some(lie));
    let store = open(place, &was).await;
    let parted = was.head();
    let lies = [tx("a"), tx("b")].map(|tx_id| (was.double_vote(3, &tx_id), tx_id));
    for (lie, tx_id) in &lies {
        was.violation(3, tx_id, kind, Some(lie.clone()));
        was.violation(2, tx_id, ViolationType::SilentFailure, None);
    }
    project(&*store, &was).await;
    let before = store.violations(&Filter::default()).await.unwrap();
    assert_eq!(before.len(), 5);

    let mut is = was.parted(parted);
    let (lie, a) = &lies[0];
    is.violation(2, a, ViolationType::SilentFailure, None);
    is.violation(3, a, kind, Some(lie.clone()));
    let new = is.double_vote(3, &tx("new"));
    is.violation(3, &tx("new"), kind, Some(new));
    quarantine(&*store, &is).await;
    holds(&*store, &is).await;
    // One that was struck in this fork is struck in a later batch, too.
    is.decided(a, &number(1)).vote(3, a, number(1));
    project(&*store, &is).await;
    let reservation = is.reservation(a, &number(1), 8);
    is.reserved(a, &number(1), &reservation, false);
    project(&*store, &is).await;
    holds(&*store, &is).await;
    let decision = store.decision(a).await.unwrap().expect("a row");
    let liar = is.cluster.node_id(3);
    assert!(!decision.participating_nodes.contains(&liar));
    let after = store.violations(&Filter::default()).await.unwrap();
    assert_eq!(after[..5], before, "nothing was edited or deleted");
    let new: Vec<_> = after[5..].iter().map(|row| row.violation_type).collect();
    assert_eq!(new, [ViolationType::SilentFailure, kind, kind]);
    let marked = lost_rows(&*store, "byzantine_violations").await;
    let marked: Vec<_> = marked.iter().map(|row| &*row.key).collect();
    assert_eq!(marked, ["2", "3", "4", "5"]);
    let report = check(&*store, &is).await.expect("it can be told");
    assert_eq!(report.findings, []);
    assert_eq!(report.exempt, (2..=5).collect());
    let members = store.reputations().await.unwrap();
    let counted: Vec<_> = members.iter().map(|row| row.violations_count).collect();
    assert_eq!(counted, [0, 0, 1, 2, 1]);

    // What is edited or taken out is still found.
    place.unlock().await;
    let edit = "UPDATE byzantine_violations SET node_id = 'node1' WHERE id = 3";
    place.sql(edit).await.expect("edited");
    let report = check(&*store, &is).await.expect("it can be told");
    assert!(!report.findings.is_empty());
    for statement in [
        "UPDATE byzantine_violations SET node_id = 'node3' WHERE id = 3",
        "DELETE FROM byzantine_violations WHERE id = 6",
    ] {
        place.sql(statement).await.expect(statement);
    }
    let report = check(&*store, &is).await.expect("it can be told");
    assert_eq!(report.findings.len(), 1, "{:?}", report.findings);
    assert_eq!(report.findings[0].row, "6");
}

/// The second time the first fork comes back: a newer copy was found after all.
async fn a_fork_may_be_lost_more_than_once(place: &dyn AuditFixture) {
    let mut was = common();
    let store = open(place, &was).await;
    let (a, b, value) = (tx("a"), tx("b"), number(2));
    let parted = was.head();
    reserved(&mut was, &a, &value, 8);
    let lie = was.double_vote(4, &a);
    was.violation(4, &a, ViolationType::DoubleVoting, Some(lie));
    project(&*store, &was).await;
    let mut is = was.parted(parted);
    confirmed(&mut is, &b, &value, 8);
    assert_eq!(quarantine(&*store, &is).await.id, 1);
    holds(&*store, &is).await;

    was.concluded(&a, ChainOutcome::Confirmed, 9);
    let fork = quarantine(&*store, &was).await;
    assert_eq!(
        (fork.id, fork.parted_at, fork.reached),
        (2, parted, is.head())
    );
    holds(&*store, &was).await;
    assert_eq!(store.mark().await.unwrap().fork, 2);
    let row = store.submission(&a).await.unwrap().expect("a row");
    assert_eq!(row.state, SubmissionState::Confirmed);
    let forks = store.losses().await.unwrap().forks;
    assert_eq!(forks.iter().map(|fork| fork.id).collect::<Vec<_>>(), [1, 2]);
    // The store still shows that `b` was paid in the fork that is now lost.
    assert_eq!(store.submission(&b).await.unwrap(), None);
    let ended = store.final_state(&b).await.unwrap();
    assert_eq!(ended, Some(BallotState::Confirmed));
    assert_eq!(
        lost_submissions(&*store).await,
        [
            (a, SubmissionState::Pending, Some(8)),
            (b, SubmissionState::Confirmed, Some(8)),
        ]
    );
}

async fn of_two_who_quarantined_one_does(place: &dyn AuditFixture) {
    let mut was = common();
    let (store, other) = (open(place, &was).await, open(place, &was).await);
    let parted = was.head();
    was.vote(1, &tx("open"), number(5));
    project(&*store, &was).await;
    let mut is = was.parted(parted);
    is.vote(2, &tx("open"), number(5));
    let found = divergence(&*store, &is).await.expect("another fork");
    let (one, two) = tokio::join!(store.quarantine(found.clone()), other.quarantine(found));
    let done = [&one, &two].iter().filter(|done| done.is_ok()).count();
    assert_eq!(done, 1, "{one:?} {two:?}");
    let moved = |done: &Result<_, _>| matches!(done, Err(AuditError::CursorMoved { .. }));
    assert!(moved(&one) || moved(&two), "{one:?} {two:?}");
    assert_eq!(store.losses().await.unwrap().forks.len(), 1);
    project(&*other, &is).await;
    holds(&*store, &is).await;
}

async fn a_store_from_before_the_digests_goes_on(place: &dyn AuditFixture) {
    let mut was = common();
    let store = open(place, &was).await;
    project(&*store, &was).await;
    for statement in [
        "UPDATE audit_cursor SET digest = NULL",
        "DELETE FROM projected_entries",
    ] {
        place.sql(statement).await.expect(statement);
    }
    let unknown = store.mark().await.unwrap();
    assert_eq!((unknown.revision, unknown.digest), (was.head(), None));
    assert!(divergence(&*store, &was).await.is_none());
    holds(&*store, &was).await;
    was.vote(1, &tx("open"), number(5));
    let parted = was.head();
    project(&*store, &was).await;
    assert_eq!(store.mark().await.unwrap(), was.mark(parted));
    was.vote(2, &tx("open"), number(5));
    project(&*store, &was).await;
    let mut is = was.parted(parted);
    is.vote(3, &tx("open"), number(5));
    assert_eq!(quarantine(&*store, &is).await.parted_at, parted);
    holds(&*store, &is).await;
}

async fn what_was_quarantined_stays_as_it_is(place: &dyn AuditFixture) {
    let mut was = common();
    let store = open(place, &was).await;
    let parted = was.head();
    reserved(&mut was, &tx("lost"), &number(2), 8);
    project(&*store, &was).await;
    let mut is = was.parted(parted);
    is.booted(1);
    quarantine(&*store, &is).await;
    for statement in [
        "UPDATE lost_rows SET nonce = NULL, account = NULL",
        "DELETE FROM lost_rows",
        "UPDATE lost_pasts SET parted_at = reached",
        "DELETE FROM lost_pasts",
    ] {
        let refused = place.sql(statement).await.expect_err(statement);
        assert!(refused.contains("insert only"), "{statement}: {refused}");
    }
    holds(&*store, &is).await;
    // Verification also detects that the record of a lost fork is missing.
    place
        .sql("UPDATE audit_cursor SET past = 2")
        .await
        .expect("done");
    let report = check(&*store, &is).await.expect("it can be told");
    let [finding] = &*report.findings else {
        panic!("{:?}", report.findings);
    };
    assert_eq!((finding.table, &*finding.row), ("lost_pasts", "2"));
}
