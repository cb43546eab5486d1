//! Works out which of a store's rows belong to a lost fork, and restores the rows to their earlier
//! values.
//!
//! Rows do not record which entry wrote them, so entries cannot be undone one by one. Instead, the
//! rows are compared with a page built from the log up to the fork. This module does no I/O and is
//! shared by all backends. A backend reads the rows and writes those that changed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use prost::Message;
use quorate_protocol::wire::{Reservation, SignedStatement};
use quorate_protocol::{Choice, TxId, Value};
use serde_json::{Value as Json, json};

use crate::fork::{
    ACCUSATIONS, BANS, Contradicted, DECISIONS, Divergence, KEYS, LostFork, LostRow, MEMBERS,
    SUBMISSIONS, VIOLATIONS, VOTES,
};
use crate::page::{KeyRow, Page};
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
}

/// The state of the submissions that [`touched`] wants to see; none for all.
pub(crate) fn looked_at(divergence: &Divergence) -> Option<SubmissionState> {
    let lost = divergence.contradicted.is_none();
    lost.then_some(SubmissionState::Pending)
}

/// Returns the transactions that a lost fork may have changed. These are the transactions of its
/// entries (separated by spaces, as in `projected_entries`), and those that engines wrote ahead of
/// the projection.
///
/// If no fork was lost and rows only contradict the log, returns the transactions of the rejected
/// entries and every transaction whose submission differs from the log. Such a row may occupy the
/// account and nonce of another transaction.
pub(crate) fn touched(
    divergence: &Divergence,
    entries: &[String],
    submissions: Vec<SubmissionRow>,
) -> BTreeSet<TxId> {
    if let Some(Contradicted { tx_ids, .. }) = &divergence.contradicted {
        let expected = &divergence.page.submissions;
        let is_right = |row: &SubmissionRow| {
            let expected = expected.row(&row.tx_id);
            expected.is_some_and(|expected| says_the_same(row, expected))
        };
        let wrong = submissions.into_iter().filter(|row| !is_right(row));
        let wrong = wrong.map(|row| row.tx_id);
        return wrong.chain(tx_ids.iter().cloned()).collect();
    }
    let named = entries
        .iter()
        .flat_map(|tx_ids| tx_ids.split_ascii_whitespace());
    let named = named.filter_map(|text| TxId::new(text).ok());
    named
        .chain(submissions.into_iter().map(|row| row.tx_id))
        .collect()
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
        self.submissions(divergence, &mut quarantined);
        self.keys(divergence, &mut quarantined);
        self.votes(&divergence.page, &mut quarantined);
        self.decisions(&divergence.page, &mut quarantined);
        self.members(&divergence.page, &mut quarantined);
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

    /// Keeps each row that the log explains, before or after the divergence. The columns that an
    /// engine writes (the attempts and the hash of what it signed) stay with the reservation.
    fn submissions(&mut self, divergence: &Divergence, quarantined: &mut Quarantined) {
        let page = &mut self.page;
        let live = page.submissions.rows().map(|row| (row.clone(), true));
        let archived = page.archive.rows().map(|row| (row.clone(), false));
        let found: Vec<_> = live.chain(archived).collect();
        for (found, live) in found {
            let tx_id = found.tx_id.clone();
            let ahead = divergence.ahead.get(&tx_id);
            let expected = divergence.page.submissions.row(&tx_id);
            let is_right = |row: &SubmissionRow| expected.is_some_and(|it| says_the_same(row, it));
            // A live row is a duplicate if the archive has the correct row.
            let doubled = live && page.archive.row(&tx_id).is_some_and(is_right);
            if is_right(&found) && !doubled {
                continue;
            }
            let reserved_ahead = ahead.is_some_and(|ahead| is_at(&found, ahead));
            let pending = found.state == SubmissionState::Pending;
            if expected.is_none() && reserved_ahead && pending {
                continue;
            }
            let same_place =
                expected.is_some_and(|e| (&e.account, e.nonce, &e.payload) == place_of(&found));
            let lost = found.account.clone().zip(found.nonce);
            let counts = divergence
                .contradicted
                .as_ref()
                .is_none_or(|it| it.counts(&found));
            quarantined.rows.push(LostRow {
                state: Some(found.state).filter(|_| counts),
                place: lost.filter(|_| counts && !same_place && !reserved_ahead),
                ..of_tx(SUBMISSIONS, &tx_id, submission_json(&found))
            });
            if !live {
                page.archive.remove(tx_id.clone());
            }
            match expected.filter(|_| !doubled) {
                // The other one is looked at by itself.
                Some(_) if !live && page.submissions.row(&tx_id).is_some() => {}
                Some(expected) => {
                    let mut row = expected.clone();
                    row.attempts = found.attempts;
                    if same_place && row.tx_hash.is_none() {
                        row.tx_hash = found.tx_hash;
                    }
                    page.submissions.put(tx_id, row);
                }
                None if live => {
                    page.submissions.remove(tx_id);
                }
                None => {}
            }
        }
        // Restore rows that somebody deleted.
        for tx_id in &self.tx_ids {
            let there = page.submissions.row(tx_id).or(page.archive.row(tx_id));
            if let (None, Some(expected)) = (there, divergence.page.submissions.row(tx_id)) {
                page.submissions.put(tx_id.clone(), expected.clone());
            }
        }
    }

    /// A final state is never deleted. It is only replaced if the log gives a different one.
    fn keys(&mut self, divergence: &Divergence, quarantined: &mut Quarantined) {
        let expected = &divergence.page;
        let found: Vec<_> = self.page.keys.rows().cloned().collect();
        for found in found {
            let expected = expected.keys.row(&found.tx_id);
            if expected.is_some_and(|expected| expected.final_state == found.final_state) {
                continue;
            }
            // No lost fork explains this row. It stays, and verification will report it.
            if expected.is_none() && divergence.contradicted.is_some() {
                continue;
            }
            quarantined.rows.push(LostRow {
                state: Some(found.final_state),
                ..of_tx(KEYS, &found.tx_id, key_json(&found))
            });
            if let Some(expected) = expected {
                self.page.keys.put(found.tx_id, expected.clone());
            }
        }
        // An end that the lost fork undid.
        for tx_id in &self.tx_ids {
            if let (None, Some(expected)) = (self.page.keys.row(tx_id), expected.keys.row(tx_id)) {
                self.page.keys.put(tx_id.clone(), expected.clone());
            }
        }
    }

    fn votes(&mut self, expected: &Page, quarantined: &mut Quarantined) {
        for (tx_id, votes) in &mut self.page.votes {
            let found: Vec<_> = votes.rows().cloned().collect();
            for found in found {
                let node_id = found.node_id.clone();
                let expected = expected.votes.get(tx_id).and_then(|all| all.row(&node_id));
                if expected.is_some_and(|expected| is_same_vote(&found, expected)) {
                    continue;
                }
                quarantined.rows.push(LostRow {
                    key: format!("{tx_id} {node_id}"),
                    ..of_tx(VOTES, tx_id, vote_json(&found))
                });
                match expected {
                    Some(expected) => votes.put(node_id, expected.clone()),
                    None => {
                        votes.remove(node_id);
                    }
                }
            }
        }
    }

    fn decisions(&mut self, expected: &Page, quarantined: &mut Quarantined) {
        for tx_id in &self.tx_ids {
            let expected = expected.decisions.row(tx_id);
            let found = self.page.decisions.row(tx_id).cloned();
            if found.as_ref() == expected {
                continue;
            }
            if let Some(found) = &found {
                let row = of_tx(DECISIONS, tx_id, decision_json(found));
                quarantined.rows.push(row);
            }
            match expected {
                Some(expected) => self.page.decisions.put(tx_id.clone(), expected.clone()),
                None => {
                    self.page.decisions.remove(tx_id.clone());
                }
            }
        }
    }

    fn members(&mut self, expected: &Page, quarantined: &mut Quarantined) {
        let found: Vec<_> = self.page.members.rows().cloned().collect();
        for found in found {
            let Some(expected) = expected.members.row(&found.peer_id) else {
                continue;
            };
            if *expected != found {
                quarantined.rows.push(LostRow {
                    key: found.peer_id.to_string(),
                    ..lost(MEMBERS, Some(member_json(&found)))
                });
                self.page.members.put(found.peer_id, expected.clone());
            }
        }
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

impl Contradicted {
    /// Returns whether a row that contradicts the log may describe a transaction that was sent, and
    /// must therefore still count for the uniqueness constraints. An engine writes a PENDING row,
    /// and adds a hash before it sends.
    fn counts(&self, row: &SubmissionRow) -> bool {
        match row.state {
            SubmissionState::Pending => row.tx_hash.is_some(),
            _ => !self.knows_all,
        }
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

type ReservedColumns<'a> = (&'a Option<String>, Option<u64>, &'a Option<Vec<u8>>);

fn place_of(row: &SubmissionRow) -> ReservedColumns<'_> {
    (&row.account, row.nonce, &row.payload)
}

fn is_at(row: &SubmissionRow, reservation: &Reservation) -> bool {
    row.account.as_ref() == Some(&reservation.account)
        && row.nonce == Some(reservation.nonce)
        && row.payload.as_ref() == Some(&reservation.payload)
}

/// Returns whether a row matches the log's submission. Ignores the columns that an engine writes
/// outside the log: the attempts, and the hash while the submission is pending.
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
