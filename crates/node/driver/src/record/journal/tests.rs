//! Tests that the journal keeps its records and refuses to contradict them.

use quorate_protocol::Value;

use super::*;

fn node() -> NodeId {
    NodeId::new("node1").unwrap()
}

fn tx() -> TxId {
    TxId::new("tx_1").unwrap()
}

const CLUSTER: ClusterId = ClusterId([7; 32]);

fn open(dir: &Path) -> Journal {
    Journal::open(dir, &node(), &CLUSTER).unwrap()
}

fn guard(choice: impl Into<Choice>, statement: &[u8]) -> Record {
    Record::Guard {
        tx_id: tx(),
        choice: choice.into(),
        statement: statement.to_vec(),
    }
}

fn outcome(domain: Domain, statement: &[u8]) -> Record {
    Record::Outcome {
        tx_id: tx(),
        domain,
        statement: statement.to_vec(),
    }
}

#[test]
fn records_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let mut journal = open(dir.path());
    assert_eq!(journal.durable().unwrap(), Durable::default());
    assert_eq!(journal.lookup(&tx()).unwrap(), JournalEntry::default());
    journal
        .commit(&[
            Record::Generation {
                generation: 3,
                acknowledged: 2,
            },
            guard(Value::Number(u64::MAX), b"vote"),
            outcome(Domain::Abort, b"abort"),
            Record::LastNonce {
                tx_id: tx(),
                nonce: 7,
            },
            Record::Final {
                tx_id: tx(),
                state: BallotState::AbortedSplit,
            },
            Record::Segment {
                number: 1,
                previous: [0; 32],
                time_ms: 0,
                segment: b"one".to_vec(),
            },
        ])
        .unwrap();
    drop(journal);
    let journal = open(dir.path());
    let durable = Durable {
        generation: 3,
        acknowledged: 2,
    };
    assert_eq!(journal.durable().unwrap(), durable);
    assert_eq!(journal.segments(1).unwrap(), [b"one"]);
    let entry = JournalEntry {
        has_promised: false,
        guard: Some(GuardedVote {
            choice: Value::Number(u64::MAX).into(),
            statement: b"vote".to_vec(),
        }),
        outcome: Some(GuardedOutcome {
            domain: Domain::Abort,
            statement: b"abort".to_vec(),
        }),
        ended: Some(BallotState::AbortedSplit),
        last_nonce: Some(7),
    };
    assert_eq!(journal.lookup(&tx()).unwrap(), entry);
}

#[test]
fn a_guard_never_takes_another_choice() {
    let dir = tempfile::tempdir().unwrap();
    let mut journal = open(dir.path());
    journal.commit(&[guard(Value::Number(1), b"a")]).unwrap();
    // The same choice at another time is the same vote.
    journal.commit(&[guard(Value::Number(1), b"b")]).unwrap();
    for other in [
        Choice::Abstention,
        Value::Number(2).into(),
        Value::data(b"1").unwrap().into(),
    ] {
        let beside = Record::Generation {
            generation: 5,
            acknowledged: 5,
        };
        let error = journal.commit(&[beside, guard(other, b"c")]).unwrap_err();
        assert!(
            error.to_string().contains("holds another choice"),
            "{error}"
        );
    }
    let kept = journal.lookup(&tx()).unwrap().guard;
    assert_eq!(
        kept,
        Some(GuardedVote {
            choice: Value::Number(1).into(),
            statement: b"b".to_vec()
        })
    );
    assert_eq!(journal.durable().unwrap().generation, 0, "all or nothing");
    let deleted = journal.connection.execute("DELETE FROM guard", []);
    assert!(deleted.is_err());
}

#[test]
fn a_decision_and_an_abort_exclude_each_other() {
    let dir = tempfile::tempdir().unwrap();
    let mut journal = open(dir.path());
    journal.commit(&[outcome(Domain::Decision, b"a")]).unwrap();
    // A reservation made anew is decided anew.
    journal.commit(&[outcome(Domain::Decision, b"b")]).unwrap();
    assert!(journal.commit(&[outcome(Domain::Abort, b"c")]).is_err());
    assert!(journal.commit(&[outcome(Domain::Vote, b"c")]).is_err());
    let kept = journal.lookup(&tx()).unwrap().outcome;
    assert_eq!(
        kept,
        Some(GuardedOutcome {
            domain: Domain::Decision,
            statement: b"b".to_vec()
        })
    );
    assert!(
        journal
            .connection
            .execute("DELETE FROM verdict", [])
            .is_err()
    );
}

#[test]
fn a_data_directory_is_used_by_one_process_of_one_node() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open(dir.path());
    let second = Journal::open(dir.path(), &node(), &CLUSTER).err().unwrap();
    assert!(matches!(second, JournalError::InUse(_)), "{second}");
    drop(journal);
    let other = NodeId::new("node2").unwrap();
    let foreign = Journal::open(dir.path(), &other, &CLUSTER).err().unwrap();
    assert!(matches!(foreign, JournalError::Foreign { .. }), "{foreign}");
    let foreign = Journal::open(dir.path(), &node(), &ClusterId([8; 32]));
    assert!(matches!(foreign, Err(JournalError::Foreign { .. })));
    open(dir.path());
}

#[test]
fn a_newer_journal_and_a_bad_directory_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open(dir.path());
    journal
        .connection
        .pragma_update(None, "user_version", 19)
        .unwrap();
    drop(journal);
    let newer = Journal::open(dir.path(), &node(), &CLUSTER);
    assert!(matches!(newer, Err(JournalError::NewerSchema(19))));
    let file = dir.path().join("file");
    std::fs::write(&file, b"").unwrap();
    let bad = Journal::open(&file, &node(), &CLUSTER);
    assert!(matches!(bad, Err(JournalError::Io { .. })));
}

#[test]
fn what_was_seen_of_the_audit_store_never_falls() {
    let dir = tempfile::tempdir().unwrap();
    let mut journal = open(dir.path());
    let seen = |fork, revision| Reached { fork, revision };
    assert_eq!(journal.audit_seen().unwrap(), seen(0, 0));
    for (told, kept) in [
        (seen(0, 5), seen(0, 5)),
        (seen(0, 3), seen(0, 5)),
        (seen(0, 9), seen(0, 9)),
        // After a fork was lost, revisions seen on that fork no longer count.
        (seen(1, 2), seen(1, 2)),
        (seen(1, 1), seen(1, 2)),
        // A backup from before that, which has caught up.
        (seen(0, 2), seen(1, 2)),
        (seen(0, 7), seen(0, 7)),
    ] {
        journal.keep_audit_seen(told).unwrap();
        assert_eq!(journal.audit_seen().unwrap(), kept, "{told:?}");
    }
    drop(journal);
    assert_eq!(open(dir.path()).audit_seen().unwrap(), seen(0, 7));
}

#[test]
fn a_journal_of_version_1_is_brought_to_the_newest() {
    let dir = tempfile::tempdir().unwrap();
    let mut journal = open(dir.path());
    journal.commit(&[outcome(Domain::Decision, b"a")]).unwrap();
    journal
        .connection
        .execute_batch(
            "DROP TABLE audit_seen; DROP TABLE address; DROP TABLE segment; DROP TABLE floor;
             DROP TABLE approval; DROP TABLE consent; DROP TABLE learned; DROP TABLE pause;
             DROP TABLE had_policy; DROP TABLE payee; DROP TABLE last_nonce; DROP TABLE approvers;
             DROP TABLE veto; DROP TABLE outdated; DROP TABLE duty; DROP TABLE maker; DROP TABLE stopwatch; DROP TABLE give_up; DROP TABLE loss; DROP TABLE quarantine; DROP TABLE ended;
             DROP TABLE proposal; DROP TABLE payee_step; DROP TABLE surcharge; DROP TABLE audit_outbox;
             DROP TABLE give_up_for_good; DROP TABLE promise; DROP TABLE declined; DROP TABLE id_decline;
             CREATE TABLE seen (id INTEGER PRIMARY KEY, revision INTEGER NOT NULL);
             PRAGMA user_version = 1",
        )
        .unwrap();
    drop(journal);
    let mut journal = open(dir.path());
    let seen = Reached {
        fork: 1,
        revision: 1,
    };
    journal.keep_audit_seen(seen).unwrap();
    assert_eq!(journal.audit_seen().unwrap(), seen);
    let kept = journal.lookup(&tx()).unwrap().outcome;
    assert_eq!(
        kept,
        Some(GuardedOutcome {
            domain: Domain::Decision,
            statement: b"a".to_vec()
        })
    );
    assert_eq!(journal.addresses().unwrap(), []);
}

#[test]
fn addresses_of_members_are_kept_and_of_nobody_else() {
    let dir = tempfile::tempdir().unwrap();
    let mut journal = open(dir.path());
    let said = |text: &str| wire::SignedStatement {
        statement: text.into(),
        signature: b"s".to_vec(),
        approval: Vec::new(),
    };
    let id = |n: u32| NodeId::new(&format!("node{n}")).unwrap();
    let record = |n: u32, text: &str| Record::Address {
        node_id: id(n),
        signed: said(text),
    };
    journal
        .commit(&[record(2, "old"), record(3, "three"), record(2, "new")])
        .unwrap();
    drop(journal);
    let mut journal = open(dir.path());
    assert_eq!(journal.addresses().unwrap(), [said("new"), said("three")]);
    journal.keep_addresses_of(&[id(3), id(4)]).unwrap();
    assert_eq!(journal.addresses().unwrap(), [said("three")]);
}

#[test]
fn segments_are_read_in_pieces_and_forgotten_from_an_end() {
    let dir = tempfile::tempdir().unwrap();
    let mut journal = open(dir.path());
    let segment = |number: u64| Record::Segment {
        number,
        previous: [0; 32],
        time_ms: 0,
        segment: vec![number as u8; 400_000],
    };
    journal
        .commit(&(1..=5).map(segment).collect::<Vec<_>>())
        .unwrap();
    assert_eq!(journal.segments(1).unwrap().len(), 2);
    assert_eq!(journal.segments(5).unwrap(), [[5; 400_000]]);
    assert!(journal.segments(6).unwrap().is_empty());
    journal.forget_after(3).unwrap();
    assert_eq!(journal.segments(3).unwrap().len(), 1);
}

#[test]
fn the_floor_rises_fork_what_is_old_or_too_much_and_that_is_never_forgotten() {
    use quorate_protocol::segment::{Head, compose};
    let dir = tempfile::tempdir().unwrap();
    let mut journal = open(dir.path());
    let previous = [7; 32];
    let bytes = |number: u64| {
        let before = Head {
            number: number - 1,
            digest: previous,
        };
        compose(&before, &wire::LogBatch::default(), 1)
    };
    let segment = |number| Record::Segment {
        number,
        previous,
        time_ms: 10 * number,
        segment: if number == 5 {
            b"junk".to_vec()
        } else {
            bytes(number)
        },
    };
    journal
        .commit(&(1..=9).map(segment).collect::<Vec<_>>())
        .unwrap();
    let each = bytes(9).len() as u64;
    for (committed, since_ms, segments, floor, why) in [
        (9, 10, 99, 1, "all is young"),
        (0, 99, 0, 1, "nobody else has it"),
        (2, 99, 0, 2, "as far as t have it"),
        (9, 30, 99, 3, "by age"),
        (9, 50, 99, 4, "junk is no beginning"),
        (9, 0, 3, 7, "by size"),
        (3, 0, 99, 7, "it never sinks"),
    ] {
        let keep = Retention {
            since_ms,
            bytes: segments * each,
        };
        assert_eq!(
            journal.raise_floor(committed, keep).unwrap(),
            floor,
            "{why}"
        );
    }
    assert_eq!(journal.forget_after(0).unwrap(), 7);
    assert_eq!(journal.segments(1).unwrap().len(), 7);
}
