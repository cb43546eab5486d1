//! Tests the claims of two accounts that share one file.

use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{AbortProven, BoardEntry, BoardEvent};
use quorate_testkit::Cluster;
use tempfile::TempDir;

use super::*;

const VALUE: Value = Value::Number(1);

fn id(text: &str) -> TxId {
    TxId::new(text).unwrap()
}

fn open(dir: &TempDir, name: &str, approved: &[TxId]) -> Claims {
    let section = AccountsSection {
        name: name.into(),
        all: vec!["a".into(), "b".into()],
        claims_dir: dir.path().into(),
    };
    let rules = Cluster::new(if name == "a" { 3 } else { 4 }, 3)
        .rules()
        .clone();
    Claims::open(section, InForce::new(rules), approved).unwrap()
}

fn both(dir: &TempDir) -> [Claims; 2] {
    let both = ["a", "b"].map(|name| open(dir, name, &[]));
    both[0]
        .write(PATIENCE, |db| {
            db.execute("UPDATE account SET revision = 0", [])
        })
        .unwrap();
    both
}

fn is_free(claims: &Claims, text: &str) -> bool {
    claims.refusal(&id(text), &VALUE).is_none()
}

#[test]
fn only_changes_of_rules_are_signed_before_every_account_has_entered_its_ids() {
    let dir = TempDir::new().unwrap();
    let a = open(&dir, "a", &[]);
    a.write(PATIENCE, |db| {
        db.execute("UPDATE account SET revision = 0", [])
    })
    .unwrap();
    let _b = open(&dir, "b", &[]);
    let refused = a.claim(Holder::Ballot(&id("x")), &VALUE).unwrap_err();
    assert!(
        refused.to_string().contains("the account b has used"),
        "{refused}"
    );
    a.claim(Holder::Ballot(&TxId::rules(2, 1)), &VALUE).unwrap();
}

#[test]
fn a_claim_covers_tries_and_replacements_and_ends_with_its_last_holder() {
    let dir = TempDir::new().unwrap();
    let [a, b] = both(&dir);
    let (first, second) = (id("inv"), id("inv").request_try(2).unwrap());
    for holder in [
        Holder::Approval(&first),
        Holder::Ballot(&first),
        Holder::Ballot(&second),
    ] {
        a.claim(holder, &VALUE).unwrap();
    }
    for other in ["inv", second.as_str(), "replace:replace:inv"] {
        assert!(is_free(&a, other) && b.claim(Holder::Ballot(&id(other)), &VALUE).is_err());
    }
    a.committed(&[Record::Approval {
        tx_id: first.clone(),
        approval: None,
    }]);
    for ballot in [first, second] {
        assert!(!is_free(&b, "inv"));
        let event = BoardEvent {
            tx_id: ballot.to_string(),
            event: Some(Event::AbortProven(AbortProven::default())),
            ..BoardEvent::default()
        };
        let entry = BoardEntry {
            events: vec![event],
            ..BoardEntry::default()
        };
        a.write(PATIENCE, |db| {
            a.enter(db, &"node1".parse().unwrap(), &entry)
        })
        .unwrap();
    }
    assert!(is_free(&b, "inv"));
}

#[test]
fn a_start_keeps_only_the_approvals_of_the_journal() {
    let dir = TempDir::new().unwrap();
    let [a, b] = both(&dir);
    a.claim(Holder::Approval(&id("lost")), &VALUE).unwrap();
    a.claim(Holder::Ballot(&id("voted")), &VALUE).unwrap();
    a.sync().unwrap();
    drop((a, open(&dir, "a", &[id("older")])));
    assert_eq!(
        ["lost", "voted", "older"].map(|it| is_free(&b, it)),
        [true, false, false]
    );
}

#[test]
fn of_two_accounts_that_race_for_an_id_exactly_one_wins() {
    let dir = TempDir::new().unwrap();
    let (both, start) = (both(&dir), std::sync::Barrier::new(2));
    let race = |claims: &Claims| {
        Vec::from_iter((0..300).map(|number| {
            start.wait();
            claims
                .claim(Holder::Ballot(&id(&format!("inv-{number}"))), &VALUE)
                .is_ok()
        }))
    };
    let [a, b] = std::thread::scope(|scope| {
        both.each_ref()
            .map(|it| scope.spawn(move || race(it)))
            .map(|it| it.join().unwrap())
    });
    assert!(a.iter().zip(b).all(|(a, b)| *a != b));
}

#[test]
fn a_lock_fails_no_flush_and_a_delayed_release_spares_a_newer_claim() {
    let dir = TempDir::new().unwrap();
    let [a, b] = both(&dir);
    let (ids, approve) = (["gone", "again"], |it| {
        a.claim(Holder::Approval(&id(it)), &VALUE)
    });
    assert_eq!(ids.map(approve), [Ok(()), Ok(())]);
    let other = Connection::open(dir.path().join(quorate_files::CLAIMS)).unwrap();
    other.execute_batch("BEGIN EXCLUSIVE").unwrap();
    a.sync().unwrap();
    a.committed(&ids.map(|it| Record::Approval {
        tx_id: id(it),
        approval: None,
    }));
    assert_eq!(approve("again"), Err(claims_locked()));
    drop(other);
    assert_eq!(["again", "later"].map(approve), [Ok(()), Ok(())]);
    assert_eq!(ids.map(|it| is_free(&b, it)), [true, false]);
}
