//! Stores the rows that only this node knows, until the audit record has them.

use prost::Message;
use quorate_audit::rows::{PasskeyApproval, PolicyResult, VoteRequest};
use quorate_protocol::wire::{PasskeyAssertion, PolicyRuling};
use quorate_protocol::{NodeId, TxId};
use rusqlite::Connection;

use super::policy::message;
use super::{Journal, JournalError};

/// What version 17 adds. Each value holds all rows of one commit. No key is used twice, so that
/// forgetting old rows cannot hit new ones.
pub(super) const V17: &str = "
CREATE TABLE audit_outbox (key INTEGER PRIMARY KEY AUTOINCREMENT, value BLOB NOT NULL);
";

/// A read ends after so many rows, which one call to the audit store can write.
const PAGE_ROWS: usize = 5_000;

/// Rows for the audit record.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct AuditRows {
    #[prost(message, repeated, tag = "1")]
    pub(crate) calls: Vec<Call>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) assertions: Vec<Assertion>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) rulings: Vec<Ruling>,
}

/// The stored form of a [`VoteRequest`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Call {
    #[prost(string, tag = "1")]
    pub(crate) tx_id: String,
    #[prost(string, tag = "2")]
    pub(crate) client: String,
    #[prost(string, tag = "3")]
    pub(crate) serial: String,
    #[prost(string, tag = "4")]
    pub(crate) choice: String,
    #[prost(uint64, tag = "5")]
    pub(crate) time_ms: u64,
}

/// The stored form of a [`PasskeyApproval`].
#[derive(Clone, PartialEq, Message)]
pub struct Assertion {
    /// The name of the person who has signed.
    #[prost(string, tag = "1")]
    pub person: String,
    /// What the passkey has returned.
    #[prost(message, required, tag = "2")]
    pub assertion: PasskeyAssertion,
    /// The passkey's public key.
    #[prost(bytes = "vec", tag = "3")]
    pub public_key: Vec<u8>,
    /// When the node accepted it, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "4")]
    pub time_ms: u64,
}

/// The stored form of a [`PolicyResult`].
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Ruling {
    #[prost(string, tag = "1")]
    pub(crate) tx_id: String,
    #[prost(string, tag = "2")]
    pub(crate) occasion: String,
    #[prost(string, tag = "3")]
    pub(crate) client: String,
    #[prost(string, tag = "4")]
    pub(crate) choice: String,
    #[prost(message, required, tag = "5")]
    pub(crate) ruling: PolicyRuling,
    #[prost(string, tag = "6")]
    pub(crate) fingerprint: String,
    #[prost(uint64, tag = "7")]
    pub(crate) time_ms: u64,
}

/// The oldest stored rows.
pub(crate) struct Unrecorded {
    /// The key of the last value that was read.
    pub(crate) last_key: i64,
    /// Whether more rows may wait already.
    pub(crate) is_full: bool,
    pub(crate) calls: Vec<VoteRequest>,
    pub(crate) assertions: Vec<PasskeyApproval>,
    pub(crate) rulings: Vec<PolicyResult>,
}

fn tx_id(text: &str) -> Result<TxId, JournalError> {
    TxId::new(text).map_err(|error| JournalError::Corrupt(format!("audit_outbox: {error}")))
}

impl AuditRows {
    pub(crate) fn len(&self) -> usize {
        self.calls.len() + self.assertions.len() + self.rulings.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    fn append(&mut self, later: Self) {
        self.calls.extend(later.calls);
        self.assertions.extend(later.assertions);
        self.rulings.extend(later.rulings);
    }

    fn of_node(self, own: &NodeId, last_key: i64) -> Result<Unrecorded, JournalError> {
        let is_full = self.len() >= PAGE_ROWS;
        let calls = self.calls.into_iter().map(|call| {
            Ok(VoteRequest {
                tx_id: tx_id(&call.tx_id)?,
                node_id: own.clone(),
                client: call.client,
                serial: call.serial,
                choice: call.choice,
                requested_ms: call.time_ms,
            })
        });
        let assertions = self.assertions.into_iter().map(|row| PasskeyApproval {
            node_id: own.clone(),
            person: row.person,
            assertion: row.assertion,
            public_key: row.public_key,
            approved_ms: row.time_ms,
        });
        let rulings = self.rulings.into_iter().map(|row| {
            Ok(PolicyResult {
                tx_id: tx_id(&row.tx_id)?,
                node_id: own.clone(),
                occasion: row.occasion,
                client: row.client,
                choice: row.choice,
                ruling: row.ruling,
                fingerprint: row.fingerprint,
                ruled_ms: row.time_ms,
            })
        });
        Ok(Unrecorded {
            last_key,
            is_full,
            calls: calls.collect::<Result<_, JournalError>>()?,
            assertions: assertions.collect(),
            rulings: rulings.collect::<Result<_, JournalError>>()?,
        })
    }
}

pub(super) fn store(file: &Connection, rows: &AuditRows) -> Result<(), JournalError> {
    if !rows.is_empty() {
        let mut insert = file.prepare_cached("INSERT INTO audit_outbox VALUES (NULL, ?1)")?;
        insert.execute([rows.encode_to_vec()])?;
    }
    Ok(())
}

impl Journal {
    /// Whether the audit record may lack any rows.
    pub(crate) fn has_unrecorded(&self) -> Result<bool, JournalError> {
        let sql = "SELECT 1 FROM audit_outbox";
        Ok(self.connection.prepare_cached(sql)?.exists([])?)
    }

    /// The oldest of those rows after a key.
    pub(crate) fn unrecorded(
        &self,
        own: &NodeId,
        after_key: i64,
    ) -> Result<Option<Unrecorded>, JournalError> {
        let mut select = self
            .connection
            .prepare_cached("SELECT * FROM audit_outbox WHERE key > ?1 ORDER BY key")?;
        let mut stored = select.query([after_key])?;
        let mut page = AuditRows::default();
        let mut last_key = None;
        while page.len() < PAGE_ROWS
            && let Some(row) = stored.next()?
        {
            last_key = Some(row.get(0)?);
            page.append(message(row)?);
        }
        last_key.map(|key| page.of_node(own, key)).transpose()
    }

    /// Deletes the rows up to [`Unrecorded::last_key`].
    pub(crate) fn forget_recorded(&self, last_key: i64) -> Result<(), JournalError> {
        let sql = "DELETE FROM audit_outbox WHERE key <= ?1";
        Ok(self.connection.execute(sql, [last_key]).map(drop)?)
    }
}
