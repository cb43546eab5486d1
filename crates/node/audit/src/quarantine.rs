//! Copies the rows that differ from the replicated log to `lost_rows`, and replaces them with the
//! rows that the log gives up to the fork. The projection then continues from there.
//!
//! This module does no I/O and is shared by all backends. A backend reads the rows, and writes
//! those that changed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost::Message;
use quorate_protocol::wire::SignedStatement;
use quorate_protocol::{Choice, TxId, Value};
use serde_json::{Value as Json, json};

use crate::fork::{
    ACCUSATIONS, BANS, DECISIONS, Divergence, KEYS, LostFork, LostRow, MEMBERS, SUBMISSIONS,
    VIOLATIONS, VOTES,
};
use crate::page::{KeyRow, Page, Table};
use crate::projected::ProjectedRow;
use crate::rows::{
    AccusationRow, BanRow, DecisionRow, ReputationRow, SubmissionRow, SubmissionState,
    ViolationRow, VoteRow,
};
use crate::seal::{Head, canonical};
use crate::time;

/// The stored rows that a lost fork may have changed. Includes all violations, bans and accusations
/// that are not quarantined yet, in order of their numbers.
pub(crate) struct Shown {
    /// The transactions that it is about.
    pub(crate) tx_ids: BTreeSet<TxId>,
    /// All rows of those transactions, including their final states.
    pub(crate) page: Page,
    pub(crate) violations: Vec<ViolationRow>,
    pub(crate) bans: Vec<(u64, BanRow)>,
    pub(crate) accusations: Vec<(u64, AccusationRow)>,
    /// What remains of the row of `projected_entries` that covers entries on both sides of the fork.
    pub(crate) shortened: Option<ProjectedRow>,
}

/// Shortens the first of the rows after a fork to the entries that both branches have.
pub(crate) fn shortened(first: &[ProjectedRow], divergence: &Divergence) -> Option<ProjectedRow> {
    first.first()?.up_to(divergence.last.revision)
}

/// Returns the transactions whose rows may differ from the log. These are the transactions of the
/// lost `entries` (separated by spaces, as in `projected_entries`) or of the entries that could not
/// be projected. Every submission that differs is added, because it may occupy the account and
/// nonce of another transaction.
pub(crate) fn touched(
    divergence: &Divergence,
    entries: &[String],
    submissions: Vec<SubmissionRow>,
) -> BTreeSet<TxId> {
    let lost = entries.iter().flat_map(|ids| ids.split_ascii_whitespace());
    let lost = lost.filter_map(|text| TxId::new(text).ok());
    let differs = |row: &SubmissionRow| {
        let expected = divergence.page.submissions.row(&row.tx_id);
        expected.is_none_or(|expected| !says_the_same(row, expected))
    };
    let wrong = submissions.into_iter().filter(differs).map(|row| row.tx_id);
    let refused = divergence.contradicted.iter().flatten().cloned();
    lost.chain(wrong).chain(refused).collect()
}

/// Makes one row of a table equal to the `expected` row. Returns the row that was there, if that
/// differed.
fn renew<K: Ord + Clone, V: Clone>(
    table: &mut Table<K, V>,
    key: &K,
    expected: Option<&V>,
    is_same: impl Fn(&V, &V) -> bool,
) -> Option<V> {
    match (table.row(key), expected) {
        (None, None) => None,
        (Some(found), Some(expected)) if is_same(found, expected) => None,
        (_, expected) => {
            let found = table.remove(key.clone());
            if let Some(expected) = expected {
                table.put(key.clone(), expected.clone());
            }
            found
        }
    }
}

/// What is quarantined, beside what changes on the page.
#[derive(Default)]
pub(crate) struct Quarantined {
    pub(crate) rows: Vec<LostRow>,
    /// Bans by their number, and when they were lifted as far as the log says.
    pub(crate) lifted: Vec<(u64, Option<u64>)>,
}

impl Shown {
    /// Restores the page to its state at the revision where the forks diverge, and returns the rows
    /// that belong to the lost `fork`.
    pub(crate) fn quarantine(&mut self, divergence: &Divergence, fork: &LostFork) -> Quarantined {
        let mut quarantined = Quarantined::default();
        for tx_id in std::mem::take(&mut self.tx_ids) {
            self.transaction(&tx_id, divergence, &mut quarantined.rows);
        }
        for expected in divergence.page.members.rows() {
            let (members, peer_id) = (&mut self.page.members, &expected.peer_id);
            let found = renew(members, peer_id, Some(expected), PartialEq::eq);
            quarantined.rows.extend(found.map(|found| LostRow {
                key: peer_id.to_string(),
                ..lost(MEMBERS, Some(member_json(&found)))
            }));
        }
        match divergence.contradicted {
            None => self.in_their_tables(&divergence.page, &mut quarantined),
            Some(_) => self.in_the_way(&mut quarantined),
        }
        quarantined
            .rows
            .iter_mut()
            .for_each(|row| row.fork = fork.id);
        quarantined
    }

    /// Renews all rows of one transaction.
    fn transaction(&mut self, tx_id: &TxId, divergence: &Divergence, lost: &mut Vec<LostRow>) {
        let (page, log) = (&mut self.page, &divergence.page);
        // A submission stays in the archive if it is correct there. Otherwise it is a live row.
        let expected = log.submissions.row(tx_id);
        let archived = page.archive.row(tx_id);
        let archived = expected.filter(|it| archived.is_some_and(|row| says_the_same(row, it)));
        let live = expected.filter(|_| archived.is_none());
        for (table, expected) in [(&mut page.submissions, live), (&mut page.archive, archived)] {
            let found = renew(table, tx_id, expected, says_the_same);
            lost.extend(found.map(|found| LostRow {
                state: Some(found.state),
                place: found.account.clone().zip(found.nonce),
                ..of_tx(SUBMISSIONS, tx_id, submission_json(&found))
            }));
        }
        // A final state is never deleted. If the log has none, the row of a lost fork is listed,
        // and any other row is left for verification to report.
        let found = match log.keys.row(tx_id) {
            None if divergence.contradicted.is_some() => None,
            None => page.keys.row(tx_id).cloned(),
            expected => renew(&mut page.keys, tx_id, expected, |a, b| {
                a.final_state == b.final_state
            }),
        };
        lost.extend(found.map(|found| LostRow {
            state: Some(found.final_state),
            ..of_tx(KEYS, tx_id, key_json(&found))
        }));
        let (votes, expected) = (
            page.votes.entry(tx_id.clone()).or_default(),
            log.votes.get(tx_id),
        );
        let all = votes
            .rows()
            .chain(expected.into_iter().flat_map(Table::rows));
        for node_id in all.map(|row| row.node_id.clone()).collect::<BTreeSet<_>>() {
            let expected = expected.and_then(|votes| votes.row(&node_id));
            lost.extend(
                renew(votes, &node_id, expected, is_same_vote).map(|found| LostRow {
                    key: format!("{tx_id} {node_id}"),
                    ..of_tx(VOTES, tx_id, vote_json(&found))
                }),
            );
        }
        let found = renew(
            &mut page.decisions,
            tx_id,
            log.decisions.row(tx_id),
            PartialEq::eq,
        );
        lost.extend(found.map(|found| of_tx(DECISIONS, tx_id, decision_json(&found))));
    }

    /// Skips inserted violations that occupy the next numbers. Nodes may not delete them, so new
    /// violations are numbered after them.
    fn in_the_way(&mut self, quarantined: &mut Quarantined) {
        let head = &mut self.page.head;
        for found in &self.violations {
            if head.id.checked_add(1) == Some(found.id) {
                *head = Head {
                    id: found.id,
                    hash: found.hash,
                };
                quarantined.rows.push(LostRow {
                    key: found.id.to_string(),
                    tx_id: found.tx_id.clone(),
                    ..lost(VIOLATIONS, None)
                });
            }
        }
    }

    /// Marks as lost the rows that nodes may not delete. These rows stay in their tables.
    fn in_their_tables(&self, expected: &Page, quarantined: &mut Quarantined) {
        let mut wanted = Wanted::of(expected.violations.iter().map(|row| (said(row), ())));
        for found in &self.violations {
            if wanted.take(&said(found)).is_none() {
                quarantined.rows.push(LostRow {
                    key: found.id.to_string(),
                    tx_id: found.tx_id.clone(),
                    ..lost(VIOLATIONS, None)
                });
            }
        }
        let bans = expected.bans.iter();
        let mut wanted = Wanted::of(bans.map(|row| (said_of_ban(row), row.lifted_at_ms)));
        for (id, found) in &self.bans {
            match wanted.take(&said_of_ban(found)) {
                Some(lifted) if lifted != found.lifted_at_ms => {
                    quarantined.lifted.push((*id, lifted))
                }
                Some(_) => {}
                None => quarantined.rows.push(LostRow {
                    key: id.to_string(),
                    ..lost(BANS, None)
                }),
            }
        }
        let accusations = expected.accusations.iter();
        let mut wanted = Wanted::of(accusations.map(|row| (said_of_accusation(row), ())));
        for (id, found) in &self.accusations {
            if wanted.take(&said_of_accusation(found)).is_none() {
                quarantined.rows.push(LostRow {
                    key: id.to_string(),
                    tx_id: found.tx_id.clone(),
                    ..lost(ACCUSATIONS, None)
                });
            }
        }
    }
}

/// What the log gives, to be found one by one: there may be a hundred thousand.
struct Wanted<K, V>(BTreeMap<K, VecDeque<V>>);

impl<K: Ord, V> Wanted<K, V> {
    fn of(rows: impl Iterator<Item = (K, V)>) -> Self {
        let mut all: BTreeMap<_, VecDeque<_>> = BTreeMap::new();
        for (key, row) in rows {
            all.entry(key).or_default().push_back(row);
        }
        Self(all)
    }

    fn take(&mut self, key: &K) -> Option<V> {
        self.0.get_mut(key)?.pop_front()
    }
}

fn lost(table: &str, row: Option<Json>) -> LostRow {
    LostRow {
        fork: 0,
        table: table.to_owned(),
        key: String::new(),
        tx_id: None,
        state: None,
        place: None,
        row,
    }
}

fn of_tx(table: &str, tx_id: &TxId, row: Json) -> LostRow {
    LostRow {
        key: tx_id.to_string(),
        tx_id: Some(tx_id.clone()),
        ..lost(table, Some(row))
    }
}

/// Returns whether a row matches the log's submission. Ignores the columns that earlier versions
/// wrote outside the log: the attempts, and the hash while the submission is pending.
pub(crate) fn says_the_same(found: &SubmissionRow, expected: &SubmissionRow) -> bool {
    let pending = expected.state == SubmissionState::Pending;
    let told = SubmissionRow {
        attempts: expected.attempts,
        tx_hash: match pending {
            true => expected.tx_hash.clone(),
            false => found.tx_hash.clone(),
        },
        ..found.clone()
    };
    told == *expected
}

/// Returns the parts of a violation that the log determines. The key and the proof are left out,
/// because they depend on which rules documents the store knew when it wrote the row.
pub(crate) fn said(row: &ViolationRow) -> impl Ord + use<> {
    let mut evidence = String::new();
    match row.evidence.as_object() {
        Some(fields) => {
            let fields = fields.iter().filter(|(name, _)| *name != "proof");
            let fields = fields.map(|(name, value)| (name.clone(), value.clone()));
            canonical(&Json::Object(fields.collect()), &mut evidence);
        }
        None => canonical(&row.evidence, &mut evidence),
    }
    let what = (row.violation_type, row.proof_kind, row.detected_at_ms);
    (row.node_id.clone(), row.tx_id.clone(), what, evidence)
}

/// By all but the key, as [`said`], and when it was lifted.
fn said_of_ban(row: &BanRow) -> impl Ord + use<> {
    let what = (row.violation_type, row.proof_kind, row.banned_at_ms);
    (row.node_id.clone(), what, row.proof.encode_to_vec())
}

fn said_of_accusation(row: &AccusationRow) -> impl Ord + use<'_> {
    let SignedStatement {
        statement,
        signature,
        ..
    } = &row.accusation;
    (statement, signature, row.at_ms)
}

/// By all but the key, as [`said`].
fn is_same_vote(found: &VoteRow, expected: &VoteRow) -> bool {
    let told = VoteRow {
        peer_id: expected.peer_id,
        public_key: expected.public_key.clone(),
        ..found.clone()
    };
    told == *expected
}

fn at(ms: u64) -> Json {
    time::to_text(ms).into()
}

fn bytes(bytes: Option<&Vec<u8>>) -> Json {
    bytes.map(hex::encode).into()
}

fn value_json(value: Option<&Value>) -> Json {
    match value {
        None => Json::Null,
        Some(Value::Number(number)) => json!({ "value": number }),
        Some(Value::Data(data)) => json!({ "data": hex::encode(data) }),
    }
}

fn submission_json(row: &SubmissionRow) -> Json {
    json!({
        "tx_id": row.tx_id.as_str(),
        "state": row.state.as_str(),
        "value": value_json(row.value.as_ref()),
        "account": row.account,
        "nonce": row.nonce,
        "payload": bytes(row.payload.as_ref()),
        "tx_hash": bytes(row.tx_hash.as_ref()),
        "block_number": row.block_number,
        "attempts": row.attempts,
        "submitted_at": at(row.submitted_at_ms),
        "confirmed_at": row.confirmed_at_ms.map(at),
    })
}

fn key_json(row: &KeyRow) -> Json {
    json!({
        "tx_id": row.tx_id.as_str(),
        "final_state": row.final_state.as_str(),
        "at": at(row.at_ms),
    })
}

fn signed_json(signed: &SignedStatement) -> Json {
    json!({
        "statement": hex::encode(&signed.statement),
        "signature": hex::encode(&signed.signature),
    })
}

fn vote_json(row: &VoteRow) -> Json {
    json!({
        "tx_id": row.tx_id.as_str(),
        "node_id": row.node_id.as_str(),
        "peer_id": row.peer_id.map(|peer_id| peer_id.to_string()),
        "public_key": bytes(row.public_key.as_ref()),
        "choice": value_json(row.choice.value()),
        "abstained": row.choice == Choice::Abstention,
        "late": row.late,
        "expired": row.expired,
        "vote": signed_json(&row.vote),
        "received_at": at(row.received_at_ms),
    })
}

fn decision_json(row: &DecisionRow) -> Json {
    let nodes = row.participating_nodes.iter().map(|id| id.as_str());
    json!({
        "tx_id": row.tx_id.as_str(),
        "value": value_json(row.value.as_ref()),
        "participating_nodes": nodes.collect::<Vec<_>>(),
        "total_votes": row.total_votes,
        "threshold_reached": row.threshold_reached,
        "certificate": bytes(row.certificate.as_ref()),
    })
}

fn member_json(row: &ReputationRow) -> Json {
    json!({
        "node_id": row.node_id.as_str(),
        "thousandths": row.thousandths,
        "total_votes": row.total_votes,
        "violations_count": row.violations_count,
        "banned": row.banned,
        "last_seen": row.last_seen_ms.map(at),
    })
}
