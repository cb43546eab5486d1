//! Stores what the trustee's policy must not forget: the pause, which clients have approved or
//! declined, what watchers still owe, when payments were learned of, the addresses that payees have
//! had, and that the node has had a policy.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use parking_lot::Mutex;
use prost::Message;
use quorate_engine::{Consents, IdDecline, IdDeclines, Loss, PolicyRecords, StoredVetoes, Veto};
use quorate_protocol::payment::Address;
use quorate_protocol::{TxId, command};
use rusqlite::types::FromSqlError;
use rusqlite::{Connection, OptionalExtension as _, Row, ToSql, Transaction, params};

use super::{Journal, JournalError};

/// Every name of a payee with every address that it has had. Tokens and contracts are here too, with
/// a space before their names.
pub type Seen = BTreeSet<(String, Address)>;

/// What version 8 adds. Each table maps a key to one value.
pub(super) const V8: &str = "
CREATE TABLE consent (key TEXT PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE learned (key INTEGER PRIMARY KEY, value INTEGER NOT NULL);
CREATE TABLE pause (key INTEGER PRIMARY KEY CHECK (key = 1), value BLOB NOT NULL);
CREATE TABLE had_policy (key INTEGER PRIMARY KEY CHECK (key = 1));
";

/// What version 9 adds: every address that the address book has had for a name.
pub(super) const V9: &str = "
CREATE TABLE payee (name TEXT, address TEXT, PRIMARY KEY (name, address)) WITHOUT ROWID;
";

/// What version 11 adds: the names of the clients that approved, by the digest and the expiry of the
/// request. Unlike `consent`, it outlasts the request, so that exports can name them.
pub(super) const V11: &str = "
CREATE TABLE approvers (key BLOB PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID;
";

/// What version 12 adds: the vetoes of ended requests by their digests, the time before which some
/// may be missing, and the unpaid deposits of watchers by their ids.
pub(super) const V12: &str = "
CREATE TABLE veto (key BLOB PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;
CREATE TABLE outdated (key INTEGER PRIMARY KEY CHECK (key = 1), value INTEGER NOT NULL);
CREATE TABLE duty (key TEXT PRIMARY KEY, value BLOB NOT NULL) WITHOUT ROWID;
";

/// What version 14 adds: who made each request, with the same keys as `approvers`.
pub(super) const V14: &str = "
CREATE TABLE maker (key BLOB PRIMARY KEY, value TEXT NOT NULL) WITHOUT ROWID;
";

/// A deposit that a watcher has seen, and whose payment is not decided yet.
#[derive(Clone, PartialEq, Message)]
pub struct Duty {
    /// The watcher's name.
    #[prost(string, tag = "1")]
    pub watcher: String,
    /// The right payment.
    #[prost(message, required, tag = "2")]
    pub value: quorate_protocol::wire::Choice,
    /// The deposit's block on the source chain.
    #[prost(uint64, optional, tag = "3")]
    pub block: Option<u64>,
}

/// Reads vetoes on a connection of its own, so that the engine never waits for a commit.
pub struct VetoReader {
    connection: Mutex<Connection>,
    path: PathBuf,
    failure: OnceLock<String>,
}

impl VetoReader {
    /// Opens a connection of its own to the journal in this directory.
    pub fn open(data_dir: &Path) -> Result<Self, JournalError> {
        let path = data_dir.join(quorate_files::JOURNAL);
        Ok(Self {
            connection: Connection::open(&path)?.into(),
            path,
            failure: OnceLock::new(),
        })
    }

    /// Describes the first read error. The engine was then told of a stop that nobody may have made,
    /// so the node must exit before it stores or says anything that follows from that answer.
    pub(crate) fn failure(&self) -> Option<&str> {
        self.failure.get().map(String::as_str)
    }

    fn note(&self, error: &rusqlite::Error) {
        // Manual: The journal could not say whether a person has stopped a request, so the node
        // exits. Check the disk.
        tracing::error!(%error, "policy.veto_unreadable");
        self.failure.get_or_init(|| {
            format!(
                "cannot read {}: {error}. Check the disk, and run {} on the node's machine",
                self.path.display(),
                command!("quorate doctor --config FILE")
            )
        });
    }
}

impl StoredVetoes for VetoReader {
    fn marks_at_end(&self, digest: &[u8]) -> Option<u64> {
        let connection = self.connection.lock();
        let select = connection.prepare_cached("SELECT * FROM ended WHERE key = ?1");
        let found = select.and_then(|mut select| select.query_row([digest], number).optional());
        found.unwrap_or_else(|error| {
            self.note(&error);
            Some(0)
        })
    }

    fn declined_revision(&self, digest: &[u8]) -> Option<u64> {
        let connection = self.connection.lock();
        let select = connection.prepare_cached("SELECT * FROM declined WHERE key = ?1");
        let found = select.and_then(|mut select| select.query_row([digest], number).optional());
        found.unwrap_or_else(|error| {
            self.note(&error);
            Some(1)
        })
    }

    fn id_declines(&self, tx_id: &TxId) -> IdDeclines {
        let connection = self.connection.lock();
        let select = connection.prepare_cached("SELECT * FROM id_decline WHERE key = ?1");
        let key = [tx_id.as_str()];
        match select.and_then(|mut select| select.query_row(key, message).optional()) {
            Ok(found) => found.unwrap_or_default(),
            Err(error) => {
                self.note(&error);
                let unknown = IdDecline {
                    digest: vec![0; 32],
                    ..IdDecline::default()
                };
                IdDeclines { all: vec![unknown] }
            }
        }
    }

    fn decided_tries(&self, tx_id: &TxId) -> Option<Vec<TxId>> {
        let connection = self.connection.lock();
        // The range covers only the ids of later tries, because a semicolon follows the colon.
        let select = connection.prepare_cached(
            "SELECT tx_id FROM verdict WHERE tx_id > 'request-try:' AND tx_id < 'request-try;'
             AND domain = 'decision' AND substr(tx_id, -length(?1)) = ?1",
        );
        let found = select.and_then(|mut select| {
            let rows = select.query_map([tx_id.as_str()], id)?;
            rows.collect::<rusqlite::Result<Vec<_>>>()
        });
        let mut tries = found.inspect_err(|error| self.note(error)).ok()?;
        tries.retain(|ballot| ballot.user_id() == *tx_id);
        Some(tries)
    }

    fn find(&self, digest: &[u8]) -> Option<Veto> {
        let connection = self.connection.lock();
        let select = connection.prepare_cached("SELECT * FROM veto WHERE key = ?1");
        let found = select.and_then(|mut it| it.query_row([digest], message).optional());
        found.unwrap_or_else(|error| {
            self.note(&error);
            Some(Veto::default())
        })
    }
}

fn number(row: &Row<'_>) -> rusqlite::Result<u64> {
    row.get(1).map(i64::cast_unsigned)
}

/// Stores a loss. Finding one also stops the pending payees, because their stops may be lost too.
pub(super) fn set_loss(transaction: &Transaction<'_>, loss: &Loss) -> Result<(), JournalError> {
    if loss.segment.is_none() {
        let why = "A restore from a backup has stopped it.";
        super::payees::stop_all(transaction, "", why, loss.found_ms)?;
    }
    set(transaction, "loss", 1, Some(loss.encode_to_vec()))
}

pub(super) fn set_veto(
    transaction: &Transaction<'_>,
    digest: &[u8],
    veto: Option<&Veto>,
) -> Result<(), JournalError> {
    set(
        transaction,
        "veto",
        digest,
        veto.map(Message::encode_to_vec),
    )
}

fn request_key(digest: &[u8], expires_ms: u64) -> Vec<u8> {
    [digest, &expires_ms.to_be_bytes()].concat()
}

/// Fills the tables that follow from `consent` for the requests that are open during an upgrade.
pub(super) fn rewrite_consents(transaction: &Transaction<'_>) -> Result<(), JournalError> {
    let mut select = transaction.prepare("SELECT * FROM consent")?;
    let all: Vec<_> = select.query_map([], by_id)?.collect::<Result<_, _>>()?;
    (all.iter()).try_for_each(|(tx_id, it)| set_consents(transaction, tx_id, Some(it)))
}

pub(super) fn set_consents(
    transaction: &Transaction<'_>,
    tx_id: &TxId,
    consents: Option<&Consents>,
) -> Result<(), JournalError> {
    for maker in consents.into_iter().flat_map(Consents::makers) {
        let mut put = transaction.prepare_cached("INSERT OR IGNORE INTO maker VALUES (?1, ?2)")?;
        put.execute((request_key(maker.digest, maker.expires_ms), maker.name))?;
    }
    for approvers in consents.into_iter().flat_map(Consents::approvers) {
        set(
            transaction,
            "approvers",
            request_key(approvers.digest, approvers.expires_ms),
            (!approvers.names.is_empty()).then(|| approvers.names.join("\n")),
        )?;
    }
    set(
        transaction,
        "consent",
        tx_id.as_str(),
        consents.map(Message::encode_to_vec),
    )
}

/// Fills or empties one slot of such a table.
pub(super) fn set(
    transaction: &Transaction<'_>,
    table: &str,
    key: impl ToSql,
    value: Option<impl ToSql>,
) -> Result<(), JournalError> {
    let prepare = |sql: String| transaction.prepare_cached(&sql);
    match value {
        Some(value) => prepare(format!("REPLACE INTO {table} VALUES (?1, ?2)"))?
            .execute(params![key, value])?,
        None => prepare(format!("DELETE FROM {table} WHERE key = ?1"))?.execute([key])?,
    };
    Ok(())
}

pub(super) fn message<M: Message + Default>(row: &Row<'_>) -> rusqlite::Result<M> {
    Ok(M::decode(row.get_ref(1)?.as_blob()?).map_err(FromSqlError::other)?)
}

fn id(row: &Row<'_>) -> rusqlite::Result<TxId> {
    Ok(TxId::new(row.get_ref(0)?.as_str()?).map_err(FromSqlError::other)?)
}

fn by_id<M: Message + Default>(row: &Row<'_>) -> rusqlite::Result<(TxId, M)> {
    Ok((id(row)?, message(row)?))
}

impl Journal {
    pub(super) fn rows<T, C: FromIterator<T>>(
        &self,
        table: &str,
        read: fn(&Row<'_>) -> rusqlite::Result<T>,
    ) -> Result<C, JournalError> {
        let mut all = self.connection.prepare(&format!("SELECT * FROM {table}"))?;
        Ok(all.query_map([], read)?.collect::<Result<_, _>>()?)
    }

    /// What the engine starts from.
    pub fn policy_records(&self) -> Result<PolicyRecords, JournalError> {
        Ok(PolicyRecords {
            loss: self.rows::<_, Vec<_>>("loss", message)?.pop(),
            quarantine: self.rows::<_, Vec<_>>("quarantine", number)?.pop(),
            outdated_ms: self.rows::<_, Vec<_>>("outdated", number)?.pop(),
            stopwatch: self.rows::<_, Vec<_>>("stopwatch", message)?.pop(),
            paused: self.rows::<_, Vec<_>>("pause", message)?.pop(),
            give_ups: self.rows("give_up", id)?,
            give_ups_for_good: self.rows("give_up_for_good", id)?,
            consents: self.rows("consent", by_id)?,
            surcharges: self.rows("surcharge", |row| Ok((row.get(0)?, message(row)?)))?,
            learned: self.rows("learned", |row| {
                Ok((
                    row.get(0).map(i64::cast_unsigned)?,
                    row.get(1).map(i64::cast_unsigned)?,
                ))
            })?,
        })
    }

    /// The maker of a request, and its approvers on one line each. Unknown names are empty.
    pub fn people(&self, digest: &[u8], expires_ms: u64) -> Result<(String, String), JournalError> {
        let mut select = self.connection.prepare_cached(
            "SELECT ifnull((SELECT value FROM maker WHERE key = ?1), ''),
                    ifnull((SELECT value FROM approvers WHERE key = ?1), '')",
        )?;
        Ok(select.query_row([request_key(digest, expires_ms)], |row| row.try_into())?)
    }

    /// The deposits that wait for a decision, by the ids of their payments.
    pub fn duties(&self) -> Result<BTreeMap<TxId, Duty>, JournalError> {
        self.rows("duty", by_id)
    }

    /// Stores duties, and removes those that are `None`.
    pub fn set_duties(&mut self, all: &[(TxId, Option<Duty>)]) -> Result<(), JournalError> {
        let transaction = self.connection.transaction()?;
        for (tx_id, duty) in all {
            let value = duty.as_ref().map(Message::encode_to_vec);
            set(&transaction, "duty", tx_id.as_str(), value)?;
        }
        Ok(transaction.commit()?)
    }

    /// The names and addresses that the address book has had.
    pub fn payees(&self) -> Result<Seen, JournalError> {
        self.rows("payee", |row| {
            Ok((row.get(0)?, Address::canonical(&row.get::<_, String>(1)?)))
        })
    }

    /// Adds the names and addresses that are new to those.
    pub fn note_payees(&mut self, seen: &Seen) -> Result<(), JournalError> {
        let (known, transaction) = (self.payees()?, self.connection.transaction()?);
        for (name, address) in seen.difference(&known) {
            set(&transaction, "payee", name, Some(address.as_str()))?;
        }
        Ok(transaction.commit()?)
    }

    /// Whether this node has ever had a policy. If so, a missing file refuses everything.
    pub fn has_had_policy(&self) -> Result<bool, JournalError> {
        Ok(self
            .connection
            .prepare("SELECT 1 FROM had_policy")?
            .exists([])?)
    }

    /// Records that this node has had a policy.
    pub fn note_policy(&self) -> Result<(), JournalError> {
        Ok(self
            .connection
            .execute_batch("REPLACE INTO had_policy VALUES (1)")?)
    }

    /// The declines under the next ids, in the order of those ids.
    pub(crate) fn id_declines_after(
        &self,
        after: &str,
        limit: usize,
    ) -> Result<BTreeMap<TxId, IdDeclines>, JournalError> {
        let mut select = self
            .connection
            .prepare_cached("SELECT * FROM id_decline WHERE key > ?1 ORDER BY key LIMIT ?2")?;
        let rows = select.query_map(params![after, super::column(limit as u64)], by_id)?;
        Ok(rows.collect::<Result<_, _>>()?)
    }

    /// The next choices in the sign guard, in the order of their ids.
    pub(crate) fn votes_after(
        &self,
        after: &str,
        limit: usize,
    ) -> Result<Vec<(TxId, quorate_protocol::Choice)>, JournalError> {
        let mut select = self
            .connection
            .prepare_cached("SELECT tx_id FROM guard WHERE tx_id > ?1 ORDER BY tx_id LIMIT ?2")?;
        let mut votes = Vec::new();
        for text in select.query_map(
            rusqlite::params![after, super::column(limit as u64)],
            |row| row.get::<_, String>(0),
        )? {
            let tx_id = TxId::new(&text?)
                .map_err(|it| rusqlite::Error::from(rusqlite::types::FromSqlError::other(it)))?;
            votes.extend(
                self.lookup(&tx_id)?
                    .guard
                    .map(|guard| (tx_id, guard.choice)),
            );
        }
        Ok(votes)
    }
}
