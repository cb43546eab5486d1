//! Keeps in `log.db` what the state forgets: the requests that have ended, and which ballots were
//! decided for a call or an invoice. Both follow from events, so they are filled again when the log
//! is replayed.

use std::cmp::Reverse;

use prost::Message as _;
use quorate_invoice::id;
use quorate_protocol::payment::{Action, Address, Asset, Kind, PaymentFormat};
use quorate_protocol::state::ListCursor;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{BallotState, BoardEvent, Choice, Request, RequestState};
use quorate_protocol::{TxId, Value};
use rusqlite::types::FromSqlError;
use rusqlite::{Connection, Row, params};

use super::Replica;
use super::snapshots::tx_id;
use crate::record::journal::{JournalError, column};

/// A hash under which payments are found that may be duplicates of each other.
pub type Key = [u8; 32];

fn hash(parts: &[&[u8]]) -> Key {
    *blake3::hash(&parts.concat()).as_bytes()
}

/// Identifies what a call does, whichever payment marker it uses.
fn call_key(action: &Action) -> Key {
    let token = match &action.asset {
        Some(Asset::Money(token)) => token.as_ref(),
        _ => None,
    };
    let (to, data) = action.call.as_ref().map(|it| (&it.to, &*it.data)).unzip();
    let names = [action.payee.as_ref(), token, to].map(|it| it.map_or("", |it| it.as_str()));
    let head = format!("{} {} ", action.units, names.join(" "));
    // No chain has both a call's data and a memo.
    hash(&[
        head.as_bytes(),
        action.batch.as_ref().map_or(&[], |it| &it.hash),
        data.unwrap_or_default(),
        action.memo.as_bytes(),
    ])
}

/// The key of an action, and those of the payments within it. Any other movement also has the key of
/// the plain payment that does the same.
pub fn call_keys(format: &dyn PaymentFormat, action: &Action) -> Vec<Key> {
    let calls = action.batch.iter().flat_map(|it| &it.calls);
    let paying = calls.filter(|it| it.kind != Kind::Allowance && it.asset.is_some());
    let others = action.parts().iter().filter(|it| it.kind == Kind::Call);
    let plain = |it| Some(call_key(&format.decode(&format.encode(&it).ok()?)?));
    let moved = others
        .flat_map(|it| format.debits(it, None))
        .filter_map(plain);
    [action]
        .into_iter()
        .chain(paying)
        .map(call_key)
        .chain(moved)
        .collect()
}

/// Identifies an id, whatever its letter case and leading zeros are.
pub fn id_key(id: &str) -> Key {
    hash(&[b"id ", id::folded(id).as_bytes()])
}

/// Identifies the invoice of each payee, whatever name the payee has in the id.
pub fn invoice_keys(format: &dyn PaymentFormat, id: &str, action: &Action) -> Vec<Key> {
    let number = id::folded_number(id);
    let debits = action.parts().iter().flat_map(|it| format.debits(it, None));
    debits.map(|it| invoice_key(&it.payee, &number)).collect()
}

/// The same for one payee. `number` is from [`id::folded_number`].
pub fn invoice_key(payee: &Address, number: &str) -> Key {
    let payee = payee.as_str().as_bytes();
    hash(&[b"invoice ", payee, b" ", number.as_bytes()])
}

/// Identifies the payments that repeat the one with this id, and so have its payment marker.
pub fn marker_key(first: &TxId) -> Key {
    hash(&[b"again ", first.as_str().as_bytes()])
}

/// The keys under which a decided action is stored.
fn stored_keys(format: &dyn PaymentFormat, id: &str, action: &Action) -> Vec<Key> {
    let invoices = id::invoice_number(id).map(|_| invoice_keys(format, id, action));
    [call_keys(format, action), invoices.unwrap_or_default()].concat()
}

/// The request that an event closes, if it closes one.
pub fn closed_by(event: &BoardEvent) -> Option<&Request> {
    match &event.event {
        Some(Event::RequestChanged(changed)) => changed.request.as_ref().filter(|it| it.closed),
        _ => None,
    }
}

/// Whether a request has ended without a ballot that stands for it in the history.
pub fn is_untried(request: &Request) -> bool {
    request.tries.is_empty()
        && !matches!(
            request.state(),
            RequestState::Confirmed | RequestState::Failed
        )
}

/// The value that gets a nonce in an event, or that may have got one on another branch of the log.
fn payable(event: &BoardEvent) -> Option<&Choice> {
    match event.event.as_ref()? {
        Event::Reserved(it) => it.value.as_ref(),
        Event::StateChanged(it)
            if it.to() == BallotState::Failed && it.from() != BallotState::Submitted =>
        {
            it.value.as_ref()
        }
        _ => None,
    }
}

pub(super) fn note(
    connection: &Connection,
    format: Option<&dyn PaymentFormat>,
    event: &BoardEvent,
) -> Result<(), JournalError> {
    let index = |keys: &mut dyn Iterator<Item = Key>, id: &str| {
        let mut put = connection.prepare_cached("REPLACE INTO decided VALUES (?1, ?2, ?3)")?;
        for key in keys {
            put.execute(params![key, column(event.revision), id])?;
        }
        Ok::<_, JournalError>(())
    };
    if let Some(request) = closed_by(event) {
        let mut put = connection.prepare_cached("REPLACE INTO closed VALUES (?1, ?2, ?3, ?4)")?;
        let listed_ms = is_untried(request).then(|| column(request.opened_ms));
        put.execute(params![
            column(event.revision),
            event.tx_id,
            listed_ms,
            request.encode_to_vec()
        ])?;
    } else if let Some(Ok(value)) = payable(event).map(Value::try_from)
        && let Ok(tx_id) = TxId::new(&event.tx_id).map(|it| it.user_id())
    {
        let (id, call) = (tx_id.as_str(), format.and_then(|it| it.decode(&value)));
        // Most ids need no key, because they are their own folded form and are found directly.
        let folded = (id::folded(id) != id).then(|| id_key(id));
        let marker = call.as_ref().and_then(|call| call.again.as_ref());
        index(&mut marker.map(marker_key).into_iter(), id)?;
        let keys = format
            .zip(call)
            .map(|(format, it)| stored_keys(format, id, &it));
        index(&mut keys.into_iter().flatten().chain(folded), id)?;
    } else if let (Some(Event::Certified(it)), Some(format)) = (&event.event, format)
        && let Some(proof) = it.proof.as_ref().filter(|it| !it.calls.is_empty())
        && let Ok(tx_id) = TxId::new(&event.tx_id)
    {
        let calls = format.decode_calls(&proof.calls);
        index(
            &mut calls
                .iter()
                .flat_map(|it| stored_keys(format, tx_id.user_id().as_str(), it)),
            tx_id.user_id().as_str(),
        )?;
    }
    Ok(())
}

impl Replica {
    /// The ended requests for a transaction id, newest first. At most 100 are returned.
    pub fn closed_requests(&self, tx_id: &TxId) -> Vec<Request> {
        let sql = "SELECT request FROM closed WHERE tx_id = ?1 ORDER BY revision DESC LIMIT 100";
        let read = |row: &Row<'_>| {
            Ok(Request::decode(row.get_ref(0)?.as_blob()?).map_err(FromSqlError::other)?)
        };
        self.select(sql, [tx_id.as_str()], read)
    }

    /// The next positions after `after` among the requests that ended without a ballot, in the
    /// order in which ballots are listed.
    pub fn untried_requests(&self, after: Option<&ListCursor>, limit: usize) -> Vec<ListCursor> {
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

    /// The next ids of archived ballots and ended requests that begin with `start`, in ascending order.
    pub fn ids_after(&self, after: &str, start: &str, limit: usize) -> Vec<TxId> {
        let sql = "SELECT tx_id FROM ballots WHERE tx_id > ?1 AND tx_id < ?2
                   UNION SELECT tx_id FROM closed WHERE tx_id > ?1 AND tx_id < ?2
                   ORDER BY tx_id LIMIT ?3";
        let end = format!("{start}{}", char::MAX);
        self.select(sql, params![after, end, column(limit as u64)], tx_id)
    }

    /// The latest ids that were decided under a key. One of them may be from an abandoned fork,
    /// so the caller must compare them with the state.
    pub fn decided_for(&self, key: &Key) -> Vec<TxId> {
        self.select(
            "SELECT tx_id FROM decided WHERE key = ?1 ORDER BY revision DESC LIMIT 4",
            [key],
            tx_id,
        )
    }
}
