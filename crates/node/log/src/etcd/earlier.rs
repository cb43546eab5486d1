//! Reads the legacy log format that was used in etcd before segments existed.
//!
//! Each operation was a separate key: votes under `votes/` and everything else under `log/`. The
//! operations are ordered by the etcd revision at which they were first written, and then by their
//! index in that transaction. Operations that the log state rejects were never part of the log.

use prost::Message as _;
use quorate_protocol::state::Outcome;
use quorate_protocol::statement::{CheckpointBody, parse};
use quorate_protocol::wire::{BoardEntry, Checkpoint, StoreRecord};

use super::wire::RangeRequest;
use super::{Connection, end_of, unsigned};
use crate::api::{Derived, StoreError};

/// How many keys one answer holds.
const PAGE: i64 = 2_000;

/// The position of a record: its etcd revision and its index in that transaction.
type RecordPosition = (u64, u32);

/// See [`crate::LogStore::earlier`].
pub(super) async fn read(
    connection: &Connection,
    derived: Derived<'_>,
) -> Result<Vec<BoardEntry>, StoreError> {
    let revision = derived.state.revision();
    let mut records: Vec<(RecordPosition, StoreRecord)> = Vec::new();
    for under in ["votes/", "log/"] {
        for (value, written) in all(connection, under).await? {
            let Ok(record) = StoreRecord::decode(&*value) else {
                continue;
            };
            let first = match record.origin {
                0 => written,
                origin => origin,
            };
            records.push(((first, record.index), record));
        }
    }
    records.sort_unstable_by_key(|(place, _)| *place);
    let begins = match checkpoint(connection).await? {
        // Entries up to a checkpoint that t members signed were removed from etcd.
        Some(left) if left.revision > revision => return Err(StoreError::Left(left.revision)),
        Some(left) => (left.store_revision, left.store_index),
        None => (0, 0),
    };
    records.retain(|(place, _)| *place > begins);
    let known = derived.last.and_then(|last| {
        let same = |record: &StoreRecord| record.op == last.op && record.time_ms <= last.time_ms;
        records.iter().rposition(|(_, record)| same(record))
    });
    let mut state = derived.state.clone();
    let mut entries = Vec::new();
    for (_, record) in records.into_iter().skip(known.map_or(0, |at| at + 1)) {
        let (op, time_ms) = (record.op.unwrap_or_default(), record.time_ms);
        if let Ok(Outcome::Applied(entry)) = state.apply(&op, time_ms, derived.verifier) {
            entries.push(entry);
        }
    }
    Ok(entries)
}

/// Up to where the log has left etcd.
async fn checkpoint(connection: &Connection) -> Result<Option<CheckpointBody>, StoreError> {
    let found = all(connection, "checkpoint").await?;
    let statement = found.iter().find_map(|(value, _)| {
        let Checkpoint { statements } = Checkpoint::decode(&**value).ok()?;
        let (_, body) = parse::<CheckpointBody>(&statements.first()?.statement).ok()?;
        Some(body)
    });
    Ok(statement)
}

/// All values under keys that begin so, and the revisions at which they were written.
async fn all(connection: &Connection, under: &str) -> Result<Vec<(Vec<u8>, u64)>, StoreError> {
    let under = connection.full(under);
    let mut range = RangeRequest {
        range_end: end_of(&under),
        key: under.into(),
        ..RangeRequest::default()
    };
    let mut found = Vec::new();
    loop {
        let page = connection.pages(range.clone(), PAGE).await?;
        let last = page.kvs.last().map(|kv| kv.key.clone());
        let values = page.kvs.into_iter();
        found.extend(values.map(|kv| (kv.value, unsigned(kv.mod_revision))));
        let Some(last) = last.filter(|_| page.more) else {
            return Ok(found);
        };
        range.key = last;
        range.key.push(0);
    }
}
