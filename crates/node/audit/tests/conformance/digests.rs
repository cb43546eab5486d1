//! Checks the rows of `projected_entries` that cover a whole SQL transaction and have no copies.

use std::sync::Arc;

use quorate_testkit::{number, tx};

use super::forks::divergence;
use super::projection::project;
use super::script::Script;
use super::tampering::check;
use super::{AuditFixture, Builder};
use crate::lineage::Lineage;
use crate::rows::Filter;
use crate::store::AuditStore;
use crate::verify::{Report, verify};

pub(super) async fn run_all(builder: &dyn Builder) {
    one_row_has_the_digest_of_each_entry(&*builder.place().await).await;
    a_fork_within_a_row_is_found_at_its_revision(&*builder.place().await).await;
    a_changed_or_missing_row_is_reported(builder).await;
    entries_from_before_segments_need_their_copies(&*builder.place().await).await;
}

/// Revision 1 is copied. One row covers the revisions 2 to 6, and another one 7 to 11.
async fn filled(place: &dyn AuditFixture) -> (Script, Arc<dyn AuditStore>) {
    let mut script = Script::new();
    let rules = Arc::clone(script.cluster.rules());
    let store = place.open(rules).await.expect("the store opens");
    for revision in 1..=11 {
        script.vote(0, &tx(&format!("t{revision}")), number(1));
        if revision % 5 == 1 {
            project(&*store, &script).await;
        }
    }
    assert_eq!(script.head(), 11);
    (script, store)
}

fn digests_of(script: &Script, revisions: impl Iterator<Item = u64>) -> Vec<(u64, [u8; 32])> {
    let digest = |revision| (revision, script.mark(revision).digest.unwrap());
    revisions.map(digest).collect()
}

fn reported(report: Report) -> Vec<(&'static str, String)> {
    let findings = report.findings.into_iter();
    findings
        .map(|finding| (finding.table, finding.row))
        .collect()
}

async fn one_row_has_the_digest_of_each_entry(place: &dyn AuditFixture) {
    let (script, store) = filled(place).await;
    assert_eq!(place.count("projected_entries").await, 3);
    for after in 0..=12 {
        for limit in [1, 4, 99] {
            let expected = digests_of(&script, (after + 1..=11).take(limit as usize));
            assert_eq!(store.digests(after, limit).await.unwrap(), expected);
        }
    }
    assert_eq!(store.log(0, 99).await.unwrap().len(), 1);
}

async fn a_fork_within_a_row_is_found_at_its_revision(place: &dyn AuditFixture) {
    let (was, store) = filled(place).await;
    // The new branch ends before the row does.
    let mut is = was.parted(3);
    is.vote(1, &tx("other"), number(1));
    let found = divergence(&*store, &is).await.expect("another fork");
    assert_eq!(found.parted_at(), 3);
    store.quarantine(found).await.unwrap();
    assert_eq!(store.digests(0, 99).await.unwrap(), digests_of(&is, 1..=3));
    project(&*store, &is).await;
    assert_eq!(check(&*store, &is).await.unwrap().findings, []);

    let votes = store.votes(&Filter::default()).await.unwrap();
    let current = Vec::from_iter(votes.iter().map(|vote| vote.tx_id.as_str()));
    assert_eq!(current, ["t1", "t2", "t3", "other"]);
    assert_eq!(
        place
            .count("lost_rows WHERE of_table = 'vote_history'")
            .await,
        8
    );
}

async fn a_changed_or_missing_row_is_reported(builder: &dyn Builder) {
    let middle = "WHERE tx_ids LIKE 't2 %'";
    for (change, revision) in [
        ("DELETE FROM projected_entries", "2"),
        ("UPDATE projected_entries SET operation = NULL", "2"),
        (
            "UPDATE projected_entries SET digest = substr(operation, 1, 32)",
            "6",
        ),
    ] {
        let place = builder.place().await;
        let (script, store) = filled(&*place).await;
        let statement = format!("{change} {middle}");
        place.sql(&statement).await.expect(change);
        let report = check(&*store, &script).await.expect(change);
        let expected = [("projected_entries", revision.to_owned())];
        assert_eq!(reported(report), expected, "{change}");
    }
}

async fn entries_from_before_segments_need_their_copies(place: &dyn AuditFixture) {
    let (script, store) = filled(place).await;
    let lineage = Lineage::from(Arc::clone(script.cluster.rules()));
    let found = async |before_segments| {
        let log = async |after| Ok(script.after(after).to_vec());
        let report = verify(&*store, &lineage, before_segments, log).await;
        reported(report.unwrap())
    };
    assert_eq!(found(1).await, []);
    assert_eq!(found(2).await, [("projected_entries", "2".to_owned())]);
}
