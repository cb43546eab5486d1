//! Stores the labels of all trustees' runs, and the doubts that this trustee's makers have accepted.
//!
//! A label reaches the other trustees as notes in the replicated log, which change no state. Nobody
//! verifies what it says, so it only names and orders rows, and finds a trustee's own earlier runs.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use prost::Message as _;
use quorate_node_common::shared::status::ApiError;
use quorate_protocol::request::MAX_LIFETIME_MS;
use quorate_protocol::statement::check_memo;
use quorate_protocol::wire::{AcceptedDoubt, FindRunsRequest, RunId, RunLabel, RunNote};
use quorate_protocol::{ClusterId, NodeId, TxId};
use quorate_tasks::{Task, spawn};
use rusqlite::{Connection, params};

use super::Runs;
use crate::record::journal::column;

pub(super) const TABLES: &str = "
CREATE TABLE IF NOT EXISTS label (cluster BLOB, trustee TEXT, expires_ms INTEGER, written_ms INTEGER, first_row INTEGER, name TEXT, id_prefix TEXT, part BLOB, PRIMARY KEY (cluster, trustee, expires_ms, written_ms, first_row));
CREATE INDEX IF NOT EXISTS label_name ON label (name);
CREATE INDEX IF NOT EXISTS label_prefix ON label (id_prefix);
CREATE TABLE IF NOT EXISTS own_row (cluster BLOB, tx_id TEXT, expires_ms INTEGER, PRIMARY KEY (cluster, tx_id, expires_ms)) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS doubt (expires_ms INTEGER, tx_id TEXT, message TEXT, PRIMARY KEY (expires_ms, tx_id, message))";

/// The most rows of a file.
pub const MOST_ROWS: usize = 20_000;

/// The most runs that a label continues.
const MOST_CONTINUED: usize = 50;

/// The most ids in one note, which then takes less than a quarter of a batch.
const ROWS_IN_A_NOTE: usize = 500;

/// The most notes that wait to be stored.
pub(super) const MOST_WAITING_NOTES: usize = 512;

/// The most notes that are kept of one trustee on one account. The oldest go first.
const MOST_KEPT_NOTES: u32 = 5_000;

/// How far two trustees' clocks can differ. A label from the future would head the list of runs.
pub const TRUSTEE_SKEW_MS: u64 = 86_400_000;

/// How far ahead a note's run can expire. Runs are found with the
/// latest expiry first, so notes of impossible runs would otherwise hide a trustee's real ones for ever.
const FURTHEST_EXPIRY_MS: u64 = MAX_LIFETIME_MS + TRUSTEE_SKEW_MS;

/// Says what is wrong with a label.
pub fn check(label: &RunLabel) -> Result<(), String> {
    check_memo(&label.name).map_err(|why| format!("a name is written like a memo, and {why}"))?;
    if label.continues_ms.len() > MOST_CONTINUED {
        return Err(format!("it may continue {MOST_CONTINUED} runs"));
    }
    if label.tx_ids.len().max(label.late_tx_ids.len()) > MOST_ROWS {
        return Err(format!("it may have {MOST_ROWS} ids"));
    }
    let prefix = Some(&label.id_prefix).filter(|prefix| !prefix.is_empty());
    for id in label.tx_ids.iter().chain(&label.late_tx_ids).chain(prefix) {
        TxId::new(id).map_err(|why| why.to_string())?;
    }
    if let Some(run) = &label.repeats {
        NodeId::new(&run.requested_by).map_err(|why| why.to_string())?;
    }
    Ok(())
}

/// Divides a label into notes for the replicated log.
pub fn notes(mut label: RunLabel, expires_ms: u64, written_ms: u64) -> Vec<RunNote> {
    let ids = std::mem::take(&mut label.tx_ids);
    let late_ids = std::mem::take(&mut label.late_tx_ids);
    let note = |first_row: usize| {
        let share = |list: &[String], offset: usize| {
            let place = |row: usize| row.saturating_sub(offset).min(list.len());
            list[place(first_row)..place(first_row + ROWS_IN_A_NOTE)].to_vec()
        };
        RunNote {
            expires_ms,
            written_ms,
            first_row: first_row as u32,
            label: Some(RunLabel {
                tx_ids: share(&ids, 0),
                late_tx_ids: share(&late_ids, ids.len()),
                ..label.clone()
            }),
        }
    };
    let starts = (0..(ids.len() + late_ids.len()).max(1)).step_by(ROWS_IN_A_NOTE);
    starts.map(note).collect()
}

fn insert(
    db: &Connection,
    cluster_id: ClusterId,
    trustee: &NodeId,
    note: &RunNote,
) -> rusqlite::Result<()> {
    let Some(label) = &note.label else {
        return Ok(());
    };
    let mut insert = db.prepare_cached("REPLACE INTO label VALUES (?,?,?,?,?,?,?,?)")?;
    insert.execute(params![
        cluster_id.0,
        trustee.as_str(),
        column(note.expires_ms),
        column(note.written_ms),
        note.first_row,
        label.name.to_lowercase(),
        label.id_prefix,
        label.encode_to_vec(),
    ])?;
    let prune = "DELETE FROM label WHERE rowid IN (SELECT rowid FROM label
        WHERE cluster = ?1 AND trustee = ?2 ORDER BY rowid DESC LIMIT -1 OFFSET ?3)";
    let writer = params![cluster_id.0, trustee.as_str(), MOST_KEPT_NOTES];
    db.prepare_cached(prune)?.execute(writer)?;
    Ok(())
}

fn expiry(row: &rusqlite::Row<'_>) -> rusqlite::Result<u64> {
    row.get(0).map(i64::cast_unsigned)
}

/// A run that has a label.
pub struct NamedRun {
    /// The run.
    pub id: RunId,
    /// The name in its latest label, in lower case. It may be empty.
    pub name: String,
    /// When its first label was written.
    pub first_written_ms: u64,
}

impl Runs {
    /// All runs of an account that have labels, newest first.
    pub fn names(&self, cluster_id: ClusterId) -> Result<Vec<NamedRun>, ApiError> {
        let sql = "SELECT expires_ms, trustee, written_ms, name FROM label
            WHERE cluster = ?1 AND first_row = 0 ORDER BY trustee, expires_ms, written_ms";
        let mut all = self.read(|db| {
            let mut select = db.prepare_cached(sql)?;
            let mut rows = select.query([cluster_id.0])?;
            let mut all = Vec::<NamedRun>::new();
            while let Some(row) = rows.next()? {
                let id = RunId {
                    expires_ms: expiry(row)?,
                    requested_by: row.get(1)?,
                };
                let name = row.get(3)?;
                match all.last_mut().filter(|last| last.id == id) {
                    Some(same) => same.name = name,
                    None => all.push(NamedRun {
                        id,
                        name,
                        first_written_ms: row.get(2).map(i64::cast_unsigned)?,
                    }),
                }
            }
            Ok(all)
        })?;
        all.sort_by_key(|run| std::cmp::Reverse(run.first_written_ms));
        Ok(all)
    }

    /// The latest label of each run of an account, without its ids.
    pub fn labels(&self, cluster_id: ClusterId) -> Result<HashMap<RunId, RunLabel>, ApiError> {
        let sql = "SELECT expires_ms, trustee, part FROM label
            WHERE cluster = ?1 AND first_row = 0 ORDER BY trustee, expires_ms, written_ms";
        self.read(|db| {
            let mut select = db.prepare_cached(sql)?;
            let mut rows = select.query([cluster_id.0])?;
            let mut all = HashMap::new();
            while let Some(row) = rows.next()? {
                let id = RunId {
                    expires_ms: expiry(row)?,
                    requested_by: row.get(1)?,
                };
                let mut label = RunLabel::decode(row.get_ref(2)?.as_blob()?).unwrap_or_default();
                label.tx_ids = Vec::new();
                label.late_tx_ids = Vec::new();
                all.insert(id, label);
            }
            Ok(all)
        })
    }

    /// Waits until the notes that have arrived so far are stored. A label comes before its requests.
    pub async fn await_notes(&self) {
        drop(self.note_turn.lock().await);
    }

    /// Stores a note from the replicated log in the background, unless too many are waiting.
    pub(crate) fn queue_note(
        self: &Arc<Self>,
        cluster_id: ClusterId,
        from: NodeId,
        data: &[u8],
        now_ms: u64,
    ) {
        let Ok(place) = self.note_places.clone().try_acquire_owned() else {
            // Manual: Names of payment runs arrived faster than they could be stored, so the pages
            // show a run without its name or its order. This node cannot warn if that run repeats an
            // earlier one.
            tracing::debug!(%from, "run.label_dropped");
            return;
        };
        let (runs, data) = (self.clone(), data.to_vec());
        let store_label = async move {
            let _turn = runs.note_turn.lock().await;
            let writer = runs.clone();
            let store = move || writer.take_note(cluster_id, &from, &data, now_ms);
            let _ = tokio::task::spawn_blocking(store).await;
            drop(place);
        };
        spawn("label of a run", Task::job(store_label));
    }

    /// A malformed note has no effect, like any such message.
    fn take_note(&self, cluster_id: ClusterId, from: &NodeId, data: &[u8], now_ms: u64) {
        let Ok(note) = RunNote::decode(data) else {
            return;
        };
        let is_valid = |label: &RunLabel| {
            label.tx_ids.len() + label.late_tx_ids.len() <= ROWS_IN_A_NOTE && check(label).is_ok()
        };
        let first_row = note.first_row as usize;
        if first_row < 2 * MOST_ROWS
            && note.expires_ms <= now_ms.saturating_add(FURTHEST_EXPIRY_MS)
            && note.written_ms <= now_ms.saturating_add(TRUSTEE_SKEW_MS)
            && first_row.is_multiple_of(ROWS_IN_A_NOTE)
            && note.label.as_ref().is_some_and(is_valid)
            && let Err(error) = self.with(|db| insert(db, cluster_id, from, &note))
        {
            // Manual: The name and the order of a payment run could not be written to `runs.db`, so
            // the pages show the run without them. This node cannot warn if that run repeats an earlier
            // one.
            tracing::warn!(%from, ?error, "run.label_not_saved");
        }
    }

    /// Stores what this trustee's maker says about a run, before its rows are requested.
    pub fn describe_own(
        &self,
        (cluster_id, own): (ClusterId, &NodeId),
        expires_ms: u64,
        notes: &[RunNote],
        doubts: &[AcceptedDoubt],
    ) -> Result<(), ApiError> {
        self.with(|db| {
            let mut add_row = db.prepare_cached("INSERT OR IGNORE INTO own_row VALUES (?,?,?)")?;
            for note in notes {
                insert(db, cluster_id, own, note)?;
                for tx_id in note.label.iter().flat_map(|label| &label.tx_ids) {
                    add_row.execute(params![cluster_id.0, tx_id, column(expires_ms)])?;
                }
            }
            let mut add_doubt = db.prepare_cached("INSERT OR IGNORE INTO doubt VALUES (?,?,?)")?;
            for doubt in doubts {
                add_doubt.execute(params![column(expires_ms), doubt.tx_id, doubt.message])?;
            }
            Ok(())
        })
    }

    /// The latest label of a run. It has its ids only `with_rows`.
    pub fn label(
        &self,
        cluster_id: ClusterId,
        run: &RunId,
        with_rows: bool,
    ) -> Result<Option<RunLabel>, ApiError> {
        let sql = "SELECT part FROM label WHERE cluster = ?1 AND trustee = ?2 AND expires_ms = ?3
            AND written_ms = (SELECT max(written_ms) FROM label WHERE cluster = ?1 AND trustee = ?2 AND expires_ms = ?3)
            ORDER BY first_row LIMIT ?4";
        let most_parts: i64 = if with_rows { -1 } else { 1 };
        let parts: Vec<Vec<u8>> = self.read(|db| {
            let key = params![
                cluster_id.0,
                run.requested_by,
                column(run.expires_ms),
                most_parts
            ];
            db.prepare_cached(sql)?
                .query_map(key, |row| row.get(0))?
                .collect()
        })?;
        let mut parts = parts.iter().flat_map(|part| RunLabel::decode(&**part));
        let Some(mut label) = parts.next() else {
            return Ok(None);
        };
        for part in parts {
            label.tx_ids.extend(part.tx_ids);
            label.late_tx_ids.extend(part.late_tx_ids);
        }
        if !with_rows {
            label.tx_ids.clear();
            label.late_tx_ids.clear();
        }
        Ok(Some(label))
    }

    /// The expiries of a trustee's runs with the wanted name or id prefix.
    pub fn named(
        &self,
        cluster_id: ClusterId,
        trustee: &str,
        wanted: &FindRunsRequest,
    ) -> Result<BTreeSet<u64>, ApiError> {
        let sql = "SELECT expires_ms FROM label WHERE name = ?3 AND ?3 != '' AND +cluster = ?1 AND trustee = ?2
            UNION SELECT expires_ms FROM label WHERE id_prefix = ?4 AND ?4 != '' AND +cluster = ?1 AND trustee = ?2";
        let name = wanted.name.to_lowercase();
        self.read(|db| {
            let key = params![cluster_id.0, trustee, name, wanted.id_prefix];
            db.prepare_cached(sql)?.query_map(key, expiry)?.collect()
        })
    }

    /// The expiries of a trustee's runs that continue its run with this expiry.
    pub fn continuing(
        &self,
        cluster_id: ClusterId,
        trustee: &str,
        earlier_ms: u64,
    ) -> Result<BTreeSet<u64>, ApiError> {
        let sql = "SELECT expires_ms, part FROM label WHERE cluster = ?1 AND trustee = ?2 AND first_row = 0";
        self.read(|db| {
            let mut select = db.prepare_cached(sql)?;
            let mut rows = select.query(params![cluster_id.0, trustee])?;
            let mut expiries = BTreeSet::new();
            while let Some(row) = rows.next()? {
                let label = RunLabel::decode(row.get_ref(1)?.as_blob()?);
                if label.is_ok_and(|label| label.continues_ms.contains(&earlier_ms)) {
                    expiries.insert(expiry(row)?);
                }
            }
            Ok(expiries)
        })
    }

    /// The expiries of this trustee's runs whose files had one of these ids, or a further payment of one.
    pub fn with_ids(
        &self,
        cluster_id: ClusterId,
        ids: &[String],
    ) -> Result<BTreeSet<u64>, ApiError> {
        let sql = "SELECT expires_ms FROM own_row WHERE cluster = ?1 AND tx_id = ?2
            UNION ALL SELECT expires_ms FROM own_row WHERE cluster = ?1 AND tx_id BETWEEN ?2 || '.n00000000' AND ?2 || '.nffffffff'";
        self.read(|db| {
            let mut select = db.prepare_cached(sql)?;
            let mut expiries = BTreeSet::new();
            for id in ids {
                for found in select.query_map(params![cluster_id.0, id], expiry)? {
                    expiries.insert(found?);
                }
            }
            Ok(expiries)
        })
    }

    /// The accepted doubts of one of this trustee's runs.
    pub fn doubts(&self, expires_ms: u64) -> Result<Vec<AcceptedDoubt>, ApiError> {
        let sql = "SELECT tx_id, message FROM doubt WHERE expires_ms = ?1 ORDER BY rowid";
        let doubt = |row: &rusqlite::Row<'_>| {
            Ok(AcceptedDoubt {
                tx_id: row.get(0)?,
                message: row.get(1)?,
            })
        };
        self.read(|db| {
            let key = [column(expires_ms)];
            db.prepare_cached(sql)?.query_map(key, doubt)?.collect()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_counts_only_for_its_writer_and_its_account() {
        let dir = tempfile::tempdir().unwrap();
        let runs = Runs::new(dir.path());
        let [here, elsewhere] = [ClusterId([1; 32]), ClusterId([2; 32])];
        let [ann, ben] = ["ann", "ben"].map(|name| NodeId::new(name).unwrap());
        let label = |name: &str, rows: usize| RunLabel {
            name: name.into(),
            late_tx_ids: (0..rows / 2).map(|row| format!("late-{row}")).collect(),
            tx_ids: (0..rows).rev().map(|row| format!("row-{row}")).collect(),
            ..RunLabel::default()
        };
        let write = |from: &NodeId, label: RunLabel, written_ms| {
            for note in notes(label, 7, written_ms).iter().rev() {
                runs.take_note(here, from, &note.encode_to_vec(), 0);
            }
        };
        let run = RunId {
            requested_by: "ann".into(),
            expires_ms: 7,
        };
        let read = |cluster_id| runs.label(cluster_id, &run, true).ok().unwrap();

        write(&ann, label("March", 1_201), 1);
        write(&ben, label("Forged", 2), 2);
        write(&ann, label("Two\nlines", 2), 3);
        runs.take_note(here, &ann, b"\xff", 0);
        assert_eq!(read(here), Some(label("March", 1_201)));
        assert_eq!(read(elsewhere), None);

        write(&ann, label("March, corrected", 3), 4);
        assert_eq!(read(here), Some(label("March, corrected", 3)));

        let distant = RunId {
            expires_ms: FURTHEST_EXPIRY_MS + 1,
            ..run.clone()
        };
        let note = notes(label("Distant", 1), distant.expires_ms, 5)[0].encode_to_vec();
        for (now_ms, is_kept) in [(0, false), (1, true)] {
            runs.take_note(here, &ann, &note, now_ms);
            let kept = runs.label(here, &distant, false).ok().unwrap();
            assert_eq!(kept.is_some(), is_kept);
        }
    }
}
