//! Keeps in `log.db` what the state forgets: the requests that have ended, and which ballots were
//! decided for a call. Both follow from events, so they are filled again when the log is replayed.

use std::cmp::Reverse;

use prost::Message as _;
use quorate_protocol::evm::Call;
use quorate_protocol::state::ListCursor;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{BoardEvent, Request, RequestState};
use quorate_protocol::{TxId, Value};
use rusqlite::types::FromSqlError;
use rusqlite::{Connection, Row, params};

use super::Replica;
use super::snapshots::tx_id;
use crate::record::journal::{JournalError, column};

/// Identifies what a call does, whichever payment marker it uses.
pub(crate) fn call_key(call: &Call) -> [u8; 32] {
    let bytes = [&call.to.0[..], &call.amount.0.to_be_bytes(), &call.data].concat();
    *blake3::hash(&bytes).as_bytes()
}

/// The request that an event closes, if it closes one.
pub(crate) fn closed_by(event: &BoardEvent) -> Option<&Request> {
    match &event.event {
        Some(Event::RequestChanged(changed)) => changed.request.as_ref().filter(|it| it.closed),
        _ => None,
    }
}

/// Whether a request has ended without a ballot that stands for it in the history.
pub(crate) fn is_untried(request: &Request) -> bool {
    request.tries.is_empty()
        && !matches!(
            request.state(),
            RequestState::Confirmed | RequestState::Failed
        )
}

pub(super) fn note(connection: &Connection, event: &BoardEvent) -> Result<(), JournalError> {
    if let Some(request) = closed_by(event) {
        let mut put = connection.prepare_cached("REPLACE INTO closed VALUES (?1, ?2, ?3, ?4)")?;
        let listed_ms = is_untried(request).then(|| column(request.opened_ms));
        put.execute(params![
            column(event.revision),
            event.tx_id,
            listed_ms,
            request.encode_to_vec()
        ])?;
    } else if let Some(Event::Reserved(reserved)) = &event.event
        && let Some(Ok(value)) = reserved.value.as_ref().map(Value::try_from)
        && let Ok(call) = Call::read(&value)
    {
        let mut put = connection.prepare_cached("INSERT OR IGNORE INTO calls VALUES (?1, ?2)")?;
        put.execute(params![call_key(&call), event.tx_id])?;
    }
    Ok(())
}

impl Replica {
    /// The ended requests for a transaction id, newest first. At most 100 are returned.
    pub(crate) fn closed_requests(&self, tx_id: &TxId) -> Vec<Request> {
        let sql = "SELECT request FROM closed WHERE tx_id = ?1 ORDER BY revision DESC LIMIT 100";
        let read = |row: &Row<'_>| {
            Ok(Request::decode(row.get_ref(0)?.as_blob()?).map_err(FromSqlError::other)?)
        };
        self.select(sql, [tx_id.as_str()], read)
    }

    /// The next positions after `after` among the requests that ended without a ballot, in the
    /// order in which ballots are listed.
    pub(crate) fn untried_requests(
        &self,
        after: Option<&ListCursor>,
        limit: usize,
    ) -> Vec<ListCursor> {
        let sql = "SELECT DISTINCT tx_id, listed_ms FROM closed
                   WHERE listed_ms <= ?1 AND (listed_ms < ?1 OR tx_id > ?2)
                   ORDER BY listed_ms DESC, tx_id LIMIT ?3";
        let (opened_ms, after) = after.map_or((u64::MAX, ""), |(at, tx_id)| (at.0, tx_id.as_str()));
        let read = |row: &Row<'_>| Ok((Reverse(row.get(1).map(i64::cast_unsigned)?), tx_id(row)?));
        self.select(
            sql,
            params![column(opened_ms), after, column(limit as u64)],
            read,
        )
    }

    /// Some of the ballots that were decided for a call. One of them may be from an abandoned fork,
    /// so the caller must compare them with the state.
    pub(crate) fn decided_for(&self, call_key: &[u8; 32]) -> Vec<TxId> {
        self.select(
            "SELECT tx_id FROM calls WHERE call = ?1 LIMIT 4",
            [call_key],
            tx_id,
        )
    }
}
