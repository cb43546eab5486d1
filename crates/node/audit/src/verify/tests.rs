//! Checks that recomputing the seals does not hide tampering, because each violation, including its
//! key and proof, is also compared with the log.

use quorate_protocol::PeerId;
use quorate_protocol::wire::{Accusations, ViolationType, ban_proof};
use quorate_testkit::{Cluster, Options, tx};

use super::*;
use crate::suite::script::Script;

/// A violation of each kind of proof.
fn script() -> Script {
    let mut script = Script::new();
    let lie = script.double_vote(4, &tx("a"));
    script.violation(4, &tx("a"), ViolationType::DoubleVoting, Some(lie));
    let accusations = (0..4).map(|by| script.accused(by, 3)).collect();
    let proof = ban_proof::Kind::Accusations(Accusations { accusations });
    script.banned(3, ViolationType::InvalidSignature, proof);
    script.violation(2, &tx("a"), ViolationType::SilentFailure, None);
    script
}

/// The rows that a store writes which knows these rules.
fn rows(script: &Script, lineage: &Lineage) -> Vec<ViolationRow> {
    let mut page = Page::of_new_store(lineage.cluster_id());
    let batch = Batch::new(0, &script.entries, lineage).expect("a log");
    batch.carry_out(&mut page).expect("it fits");
    assert_eq!(page.violations.len(), 3);
    page.violations
}

fn findings(expected: &[ViolationRow], found: &[ViolationRow], lineage: &Lineage) -> Vec<String> {
    let mut out = Findings::default();
    out.violations(expected, found, &BTreeSet::new(), &[], lineage);
    let all = out.into_vec().into_iter();
    all.map(|it| format!("{} {}", it.kind.as_str(), it.row))
        .collect()
}

#[test]
fn key_and_proof_are_compared_with_the_log() {
    let script = script();
    let lineage = Lineage::from(script.cluster.rules().clone());
    let expected = rows(&script, &lineage);
    assert_eq!(findings(&expected, &expected, &lineage), [""; 0]);
    type Edit = fn(&mut ViolationRow);
    let edits: [(usize, Edit); 9] = [
        (0, |row| row.peer_id = None),
        (0, |row| row.peer_id = Some(PeerId([7; 32]))),
        (0, |row| row.evidence["proof"] = "".into()),
        (0, |row| row.evidence["proof"] = "00".into()),
        (0, |row| row.evidence["proof"] = serde_json::Value::Null),
        (0, |row| {
            let text = row.evidence["proof"].as_str().unwrap().to_uppercase();
            row.evidence["proof"] = text.into();
        }),
        (1, |row| {
            drop(row.evidence.as_object_mut().unwrap().remove("proof"))
        }),
        (1, |row| {
            let text = row.evidence["proof"].as_str().unwrap();
            row.evidence["proof"] = text[..text.len() - 2].into();
        }),
        (2, |row| row.evidence["proof"] = "00".into()),
    ];
    for (case, (i, edit)) in edits.into_iter().enumerate() {
        let mut found = expected.clone();
        edit(&mut found[i]);
        let wanted = [format!("edited {}", i + 1)];
        assert_eq!(findings(&expected, &found, &lineage), wanted, "case {case}");
    }
    // The proof of another row.
    let mut found = expected.clone();
    found[0].evidence["proof"] = expected[1].evidence["proof"].clone();
    assert_eq!(findings(&expected, &found, &lineage), ["edited 1"]);
}

/// A store wrote its rows when there were fewer rules documents.
#[test]
fn a_store_may_have_known_fewer_rules() {
    let script = script();
    let later = script.cluster.successor(4, 3, Options::default());
    let [short, long] = [&script.cluster, &later].map(|it| Lineage::from(it.rules().clone()));
    let expected = rows(&script, &long);
    assert_eq!(findings(&expected, &rows(&script, &short), &long), [""; 0]);
    // Other rules than those of its statements are not the proof.
    let other = Lineage::from(Cluster::new(5, 5).rules().clone());
    assert_eq!(
        findings(&expected, &rows(&script, &other), &long),
        ["edited 1", "edited 2"]
    );
}

#[test]
fn one_forged_number_is_one_finding() {
    let script = script();
    let lineage = Lineage::from(script.cluster.rules().clone());
    let expected = rows(&script, &lineage);
    let first = Head::before_all(lineage.cluster_id());
    let last = Head {
        id: 3,
        hash: expected[2].hash,
    };
    for (id, missing) in [
        (5, "4"),
        (6, "4 to 5"),
        (u64::MAX, "4 to 18446744073709551614"),
    ] {
        let mut found = expected.clone();
        found.push(ViolationRow {
            id,
            ..expected[2].clone()
        });
        let mut out = Findings::default();
        let gaps = out.seals(first, last, &found);
        out.violations(&expected, &found, &BTreeSet::new(), &gaps, &lineage);
        let told: Vec<_> = out
            .into_vec()
            .into_iter()
            .map(|it| (it.kind, it.row))
            .collect();
        let wanted = [
            (FindingKind::Removed, missing.to_owned()),
            (FindingKind::Inserted, id.to_string()),
        ];
        assert_eq!(told, wanted);
    }
    let mut out = Findings::default();
    let last = Head {
        id: u64::MAX,
        ..last
    };
    let everything = 1..=u64::MAX;
    assert_eq!(out.seals(first, last, &[]), [everything]);
    assert_eq!(out.into_vec().len(), 1);
}
