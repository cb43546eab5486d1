//! The journal is a SQLite file with everything that this node must never forget: the sign
//! guard, the signed outcomes and the segments of the replicated log. The node signs
//! nothing until the commit is durable (write-ahead log, `synchronous = FULL`).
//!
//! Triggers refuse to change a guarded choice, to turn a signed outcome into its opposite,
//! or to delete either. This way, a bug in higher layers cannot make the trustee sign two
//! contradictory statements.

mod directory;
pub mod outbox;
mod payees;
mod policy;
mod schema;
mod segments;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use prost::Message as _;
use quorate_engine::{Approval, Durable, GuardedOutcome, GuardedVote, JournalEntry, Record};
use quorate_log::packed::pack;
use quorate_protocol::wire::{self, BallotState, SignedStatement};
use quorate_protocol::{Choice, ClusterId, Domain, NodeId, TxId};
use quorate_sqlite::{BUSY_WAIT, Durability, failed_writes};
use rusqlite::{Connection, OpenFlags, OptionalExtension as _, Transaction, params};

use directory::{Lock, forget_cached_wal, lock};
pub use payees::Proposal;
pub use policy::{Duty, Seen, VetoReader};
pub use segments::{Retention, SegmentReader};

/// The version of the tables.
const SCHEMA: i64 = 18;

/// How far the audit store was seen to have come.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reached {
    /// How many forks it had lost: revisions are compared within one.
    pub fork: u64,
    /// The log's revision.
    pub revision: u64,
}

/// Why the journal cannot be used. A node whose journal fails signs nothing more.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// Another process works on this data directory.
    #[error(
        "another process is using the data directory {}, and a trustee's node may run only \
         once: stop the other process, or give this one its own directory",
        .0.display()
    )]
    InUse(PathBuf),
    /// The directory or a file in it cannot be used.
    #[error("cannot use {}: {reason}", .path.display())]
    Io {
        /// Which one.
        path: PathBuf,
        /// Why.
        reason: String,
    },
    /// SQLite returned an error.
    #[error("the journal failed: {0}")]
    Sql(#[source] rusqlite::Error),
    /// `log.db`, the node's copy of the log's entries, is unusable.
    #[error(
        "this node's copy of the log's entries, {}, cannot be used: {reason}. Move that file \
         away and start the node again, which rebuilds it. Leave journal.db where it is, \
         because it prevents this trustee from voting twice",
        path.display()
    )]
    Replica {
        /// The file.
        path: PathBuf,
        /// Why.
        reason: String,
    },
    /// It is another node's or another cluster's.
    #[error(
        "the journal belongs to {found}, not to {own}: set node.data_dir to this node's own \
         data directory"
    )]
    Foreign {
        /// Whose it is.
        found: String,
        /// Whose it should be.
        own: String,
    },
    /// A newer version of this program wrote it.
    #[error(
        "a file in data_dir has schema version {0}, which is newer than this program supports: \
         run a newer version of Quorate"
    )]
    NewerSchema(i64),
    /// The thread that worked with it.
    #[error("the journal's thread failed: {0}")]
    Thread(#[from] tokio::task::JoinError),
    /// A row holds what this program never wrote.
    #[error("the journal is damaged: {0}")]
    Corrupt(String),
}

impl From<rusqlite::Error> for JournalError {
    fn from(error: rusqlite::Error) -> Self {
        failed_writes::note("journal.db or log.db", &error);
        Self::Sql(error)
    }
}

impl JournalError {
    /// Whether nothing was written, because the disk is full.
    pub fn is_want_of_room(&self) -> bool {
        matches!(self, Self::Sql(error) if failed_writes::is_want_of_room(error))
    }
}

/// The open journal; it holds the lock on the data directory as long as it lives.
pub struct Journal {
    connection: Connection,
    _lock: Lock,
}

/// The journal of a node that runs, for all its tasks.
#[derive(Clone)]
pub struct SharedJournal(Arc<Mutex<Journal>>);

impl SharedJournal {
    /// Shares an open journal between tasks.
    pub fn new(journal: Journal) -> Self {
        Self(Arc::new(Mutex::new(journal)))
    }

    /// Waits for the journal on this thread, so use it only for short work or where blocking is allowed.
    pub fn lock(&self) -> MutexGuard<'_, Journal> {
        self.0.lock()
    }

    /// Runs `work` on a thread that may block on the disk.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Journal) -> Result<T, JournalError> + Send + 'static,
    ) -> Result<T, JournalError> {
        let journal = self.clone();
        tokio::task::spawn_blocking(move || work(&mut journal.lock())).await?
    }
}

impl Journal {
    /// Opens the journal in `data_dir`, makes directory and journal if there are
    /// none, and keeps every other process out of the directory.
    ///
    /// # Errors
    /// [`JournalError::InUse`], [`JournalError::Foreign`], or what else is wrong.
    pub fn open(
        data_dir: &Path,
        node_id: &NodeId,
        cluster_id: &ClusterId,
    ) -> Result<Self, JournalError> {
        let lock = lock(data_dir)?;
        forget_cached_wal(data_dir)?;
        let path = data_dir.join(quorate_files::JOURNAL);
        let connection = quorate_sqlite::open(&path, Durability::Full, BUSY_WAIT)?;
        connection.pragma_update(None, "trusted_schema", false)?;
        let mut journal = Self {
            connection,
            _lock: lock,
        };
        journal.prepare(node_id, cluster_id)?;
        Ok(journal)
    }

    fn prepare(&mut self, node_id: &NodeId, cluster_id: &ClusterId) -> Result<(), JournalError> {
        let transaction = self.connection.transaction()?;
        let version: i64 = transaction.pragma_query_value(None, "user_version", |r| r.get(0))?;
        if version > SCHEMA {
            return Err(JournalError::NewerSchema(version));
        }
        if version == 0 {
            transaction.execute_batch(schema::TABLES)?;
            transaction.execute(
                "INSERT INTO owner VALUES (1, ?1, ?2)",
                params![node_id.as_str(), cluster_id.as_bytes()],
            )?;
        }
        for (since, tables) in [
            (2, schema::V2),
            (3, schema::V3),
            (4, schema::V4),
            (5, schema::V5),
            (6, schema::V6),
            (7, schema::V7),
            (8, policy::V8),
            (9, policy::V9),
            (10, schema::V10),
            (11, policy::V11),
            (12, policy::V12),
            (13, payees::V13),
            (14, policy::V14),
            (15, schema::V15),
            (16, schema::V16),
            (17, outbox::V17),
            (18, schema::V18),
        ] {
            if version < since {
                transaction.execute_batch(tables)?;
            }
        }
        if version < SCHEMA {
            policy::rewrite_consents(&transaction)?;
            transaction.pragma_update(None, "user_version", SCHEMA)?;
        }
        let (found, cluster): (String, Vec<u8>) =
            transaction.query_row("SELECT node_id, cluster_id FROM owner", [], |row| {
                Ok((row.get(0)?, row.get(1)?))
            })?;
        if found != node_id.as_str() || cluster != cluster_id.as_bytes() {
            return Err(JournalError::Foreign {
                found: format!("{found} of cluster {}", hex::encode(cluster)),
                own: format!("{node_id} of cluster {cluster_id}"),
            });
        }
        transaction.commit()?;
        Ok(())
    }

    /// Makes all records durable, in one transaction; they are when this returns.
    ///
    /// # Errors
    /// [`JournalError`]; then nothing of them was written.
    pub fn commit(&mut self, records: &[Record]) -> Result<(), JournalError> {
        self.commit_with(records, &outbox::AuditRows::default())
    }

    /// Like [`Self::commit`], and stores rows for the audit record in the same transaction.
    pub(crate) fn commit_with(
        &mut self,
        records: &[Record],
        rows: &outbox::AuditRows,
    ) -> Result<(), JournalError> {
        let transaction = self.connection.transaction()?;
        outbox::store(&transaction, rows)?;
        for record in records {
            write(&transaction, record)?;
        }
        transaction.commit()?;
        Ok(())
    }

    /// What an engine starts from.
    ///
    /// # Errors
    /// [`JournalError`].
    pub fn durable(&self) -> Result<Durable, JournalError> {
        let (generation, acknowledged) = self
            .connection
            .query_row("SELECT generation, acknowledged FROM generation", [], |r| {
                Ok((r.get(0)?, r.get(1)?))
            })
            .optional()?
            .unwrap_or((0, 0));
        Ok(Durable {
            generation: from_sql("generation", generation)?,
            acknowledged: from_sql("acknowledged", acknowledged)?,
        })
    }

    /// The signed addresses that members have announced.
    ///
    /// # Errors
    /// [`JournalError`].
    pub fn addresses(&self) -> Result<Vec<SignedStatement>, JournalError> {
        let mut all = self
            .connection
            .prepare("SELECT statement, signature FROM address ORDER BY node_id")?;
        let read = |row: &rusqlite::Row<'_>| {
            Ok(SignedStatement {
                statement: row.get(0)?,
                signature: row.get(1)?,
                approval: Vec::new(),
            })
        };
        Ok(all.query_map([], read)?.collect::<Result<_, _>>()?)
    }

    /// The open requests that this trustee approves.
    ///
    /// # Errors
    /// [`JournalError`].
    pub fn approvals(&self) -> Result<Vec<(TxId, Approval)>, JournalError> {
        let sql = "SELECT tx_id, digest, expires_ms, counter FROM approval";
        let read = |row: &rusqlite::Row<'_>| {
            let tx_id = TxId::new(row.get_ref(0)?.as_str()?);
            let approval = Approval {
                digest: row.get(1)?,
                expires_ms: row.get(2).map(i64::cast_unsigned)?,
                counter: row.get(3).map(i64::cast_unsigned)?,
            };
            Ok((
                tx_id.map_err(rusqlite::types::FromSqlError::other)?,
                approval,
            ))
        };
        let mut all = self.connection.prepare(sql)?;
        Ok(all.query_map([], read)?.collect::<Result<_, _>>()?)
    }

    /// Deletes the addresses of all nodes except `members`, so that former members are no
    /// longer dialled.
    ///
    /// # Errors
    /// [`JournalError`].
    pub fn keep_addresses_of(&mut self, members: &[NodeId]) -> Result<(), JournalError> {
        let transaction = self.connection.transaction()?;
        let known: Vec<String> = transaction
            .prepare("SELECT node_id FROM address")?
            .query_map([], |row| row.get(0))?
            .collect::<Result<_, _>>()?;
        for gone in known
            .iter()
            .filter(|id| !members.iter().any(|m| m.as_str() == **id))
        {
            transaction.execute("DELETE FROM address WHERE node_id = ?1", params![gone])?;
        }
        transaction.commit()?;
        Ok(())
    }

    /// The highest revision that this node has seen the audit store reach, 0 before the
    /// first, and how many forks the store had lost then.
    ///
    /// # Errors
    /// [`JournalError`].
    pub fn audit_seen(&self) -> Result<Reached, JournalError> {
        audit_seen(&self.connection)
    }

    /// Like [`Journal::audit_seen`], but reads the journal in `data_dir` without changing it,
    /// even while its node runs. Returns `None` if there is no journal.
    ///
    /// # Errors
    /// [`JournalError`].
    pub fn audit_seen_in(data_dir: &Path) -> Result<Option<Reached>, JournalError> {
        let path = data_dir.join(quorate_files::JOURNAL);
        if !path.exists() {
            return Ok(None);
        }
        let connection = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
        audit_seen(&connection).map(Some)
    }

    /// Says how the journal in `data_dir` is damaged, if SQLite finds that it is. The node may be
    /// running. A journal that is missing, locked or not readable does not count, because a restore
    /// would be the wrong remedy.
    pub fn damage_in(data_dir: &Path) -> Option<String> {
        use rusqlite::ErrorCode::{DatabaseCorrupt, NotADatabase};
        let path = data_dir.join(quorate_files::JOURNAL);
        let verdict =
            Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY).and_then(|file| {
                file.query_row("PRAGMA quick_check(1)", [], |row| row.get::<_, String>(0))
            });
        match verdict {
            Ok(verdict) => (verdict != "ok").then_some(verdict),
            Err(error) => matches!(
                error.sqlite_error_code(),
                Some(DatabaseCorrupt | NotADatabase)
            )
            .then(|| error.to_string()),
        }
    }

    /// Keeps the revision that the audit store has reached; a lower one than before
    /// changes nothing, unless the store has lost another fork since.
    ///
    /// # Errors
    /// [`JournalError`].
    pub fn keep_audit_seen(&mut self, seen: Reached) -> Result<(), JournalError> {
        self.connection.execute(
            "INSERT INTO audit_seen (id, past, revision) VALUES (1, ?1, ?2)
             ON CONFLICT (id) DO UPDATE
             SET past = excluded.past, revision = excluded.revision
             WHERE excluded.past > past OR excluded.revision > revision",
            params![to_sql(seen.fork)?, to_sql(seen.revision)?],
        )?;
        Ok(())
    }

    /// Looks several transactions up under one read lock, because taking it costs system calls.
    pub(crate) fn lookup_all(&self, tx_ids: &[&TxId]) -> Result<Vec<JournalEntry>, JournalError> {
        let begin = || self.connection.unchecked_transaction();
        let _reading = (tx_ids.len() > 1).then(begin).transpose()?;
        tx_ids.iter().map(|tx_id| self.lookup(tx_id)).collect()
    }

    /// What is kept about one transaction.
    ///
    /// # Errors
    /// [`JournalError`].
    pub fn lookup(&self, tx_id: &TxId) -> Result<JournalEntry, JournalError> {
        // Most transactions are new. One query finds that out, and takes the read lock only once.
        let mut any = self.connection.prepare_cached(
            "SELECT 1 FROM guard WHERE tx_id = ?1 UNION ALL SELECT 1 FROM verdict WHERE tx_id = ?1
             UNION ALL SELECT 1 FROM final WHERE tx_id = ?1
             UNION ALL SELECT 1 FROM last_nonce WHERE tx_id = ?1
             UNION ALL SELECT 1 FROM promise WHERE key = ?2",
        )?;
        let key = params![tx_id.as_str()];
        let user_id = tx_id.user_id();
        if !any.exists([tx_id.as_str(), user_id.as_str()])? {
            return Ok(JournalEntry::default());
        }
        let mut guard = self
            .connection
            .prepare_cached("SELECT choice, statement FROM guard WHERE tx_id = ?1")?;
        let guard: Option<(Vec<u8>, Vec<u8>)> = guard
            .query_row(key, |r| Ok((r.get(0)?, r.get(1)?)))
            .optional()?;
        let mut outcome = self
            .connection
            .prepare_cached("SELECT domain, statement FROM verdict WHERE tx_id = ?1")?;
        let outcome: Option<(String, Vec<u8>)> = outcome
            .query_row(key, |r| Ok((r.get(0)?, r.get(1)?)))
            .optional()?;
        let mut ended = self
            .connection
            .prepare_cached("SELECT state FROM final WHERE tx_id = ?1")?;
        let ended: Option<i32> = ended.query_row(key, |r| r.get(0)).optional()?;
        let mut last = self
            .connection
            .prepare_cached("SELECT nonce FROM last_nonce WHERE tx_id = ?1")?;
        let last: Option<i64> = last.query_row(key, |r| r.get(0)).optional()?;
        let mut promise = self
            .connection
            .prepare_cached("SELECT 1 FROM promise WHERE key = ?1")?;
        Ok(JournalEntry {
            has_promised: promise.exists([user_id.as_str()])?,
            last_nonce: last.map(i64::cast_unsigned),
            guard: guard
                .map(|(choice, statement)| {
                    read_choice(&choice).map(|choice| GuardedVote { choice, statement })
                })
                .transpose()?,
            outcome: outcome
                .map(|(domain, statement)| {
                    read_domain(&domain).map(|domain| GuardedOutcome { domain, statement })
                })
                .transpose()?,
            ended: ended.map(read_state).transpose()?,
        })
    }
}

fn audit_seen(connection: &Connection) -> Result<Reached, JournalError> {
    let sql = "SELECT past, revision FROM audit_seen";
    let seen = connection
        .query_row(sql, [], |r| Ok((r.get(0)?, r.get(1)?)))
        .optional()?;
    let (fork, revision) = seen.unwrap_or((0, 0));
    Ok(Reached {
        fork: from_sql("past", fork)?,
        revision: from_sql("revision", revision)?,
    })
}

fn write(transaction: &Transaction<'_>, record: &Record) -> Result<(), JournalError> {
    let run = |sql: &str, params: &[&dyn rusqlite::ToSql]| -> Result<(), JournalError> {
        transaction.prepare_cached(sql)?.execute(params)?;
        Ok(())
    };
    match record {
        Record::Generation {
            generation,
            acknowledged,
        } => run(
            "INSERT INTO generation VALUES (1, ?1, ?2) ON CONFLICT (id) DO UPDATE
             SET generation = excluded.generation, acknowledged = excluded.acknowledged",
            params![to_sql(*generation)?, to_sql(*acknowledged)?],
        ),
        Record::Guard {
            tx_id,
            choice,
            statement,
        } => run(
            "INSERT INTO guard VALUES (?1, ?2, ?3) ON CONFLICT (tx_id) DO UPDATE
             SET choice = excluded.choice, statement = excluded.statement",
            params![
                tx_id.as_str(),
                wire::Choice::from(choice).encode_to_vec(),
                statement
            ],
        ),
        Record::Outcome {
            tx_id,
            domain,
            statement,
        } => run(
            "INSERT INTO verdict VALUES (?1, ?2, ?3) ON CONFLICT (tx_id) DO UPDATE
             SET domain = excluded.domain, statement = excluded.statement",
            params![tx_id.as_str(), domain_name(*domain)?, statement],
        ),
        Record::LastNonce { tx_id, nonce } => run(
            "INSERT OR IGNORE INTO last_nonce VALUES (?1, ?2)",
            params![tx_id.as_str(), nonce.cast_signed()],
        ),
        Record::Final { tx_id, state } => run(
            "INSERT INTO final VALUES (?1, ?2) ON CONFLICT (tx_id) DO UPDATE SET state = excluded.state",
            params![tx_id.as_str(), *state as i32],
        ),
        Record::Approval { tx_id, approval } => match approval {
            None => run(
                "DELETE FROM approval WHERE tx_id = ?1",
                params![tx_id.as_str()],
            ),
            Some(it) => run(
                "REPLACE INTO approval VALUES (?1, ?2, ?3, ?4)",
                params![
                    tx_id.as_str(),
                    it.digest,
                    it.expires_ms.cast_signed(),
                    it.counter.cast_signed()
                ],
            ),
        },
        Record::Consents { tx_id, consents } => {
            policy::set_consents(transaction, tx_id, consents.as_ref())
        }
        Record::Veto { digest, veto } => policy::set_veto(transaction, digest, veto.as_ref()),
        Record::Stopwatch(stopwatch) => policy::set(
            transaction,
            "stopwatch",
            1,
            Some(prost::Message::encode_to_vec(stopwatch)),
        ),
        Record::Loss(loss) => policy::set_loss(transaction, loss),
        Record::Quarantine(generation) => {
            policy::set(transaction, "quarantine", 1, generation.map(column))
        }
        Record::Ended { digest, marks } => {
            policy::set(transaction, "ended", digest, Some(column(*marks)))
        }
        Record::Pause(paused) => {
            if let Some(it) = paused {
                let why = format!("A pause by {} has stopped it.", it.client);
                payees::stop_all(transaction, &it.client, &why, it.since_ms)?;
            }
            let value = paused.as_ref().map(|it| it.encode_to_vec());
            policy::set(transaction, "pause", 1, value)
        }
        Record::GiveUp { tx_id, stands } => {
            policy::set(transaction, "give_up", tx_id.as_str(), stands.then_some(1))
        }
        Record::GiveUpForGood { tx_id, stands } => {
            let value = stands.then_some(1);
            policy::set(transaction, "give_up_for_good", tx_id.as_str(), value)
        }
        Record::Promise { tx_id } => policy::set(transaction, "promise", tx_id.as_str(), Some(1)),
        Record::Declined { digest, revision } => {
            policy::set(transaction, "declined", digest, Some(column(*revision)))
        }
        Record::IdDeclines { tx_id, declines } => {
            let value = (!declines.all.is_empty()).then(|| declines.encode_to_vec());
            policy::set(transaction, "id_decline", tx_id.as_str(), value)
        }
        Record::Learned { nonce, time_ms } => policy::set(
            transaction,
            "learned",
            nonce.cast_signed(),
            time_ms.map(column),
        ),
        Record::Surcharge { key, surcharge } => {
            let value = surcharge.as_ref().map(prost::Message::encode_to_vec);
            policy::set(transaction, "surcharge", key, value)
        }
        Record::Address { node_id, signed } => run(
            "INSERT INTO address VALUES (?1, ?2, ?3) ON CONFLICT (node_id) DO UPDATE
             SET statement = excluded.statement, signature = excluded.signature",
            params![node_id.as_str(), signed.statement, signed.signature],
        ),
        Record::Segment {
            number,
            previous,
            time_ms,
            segment,
        } => run(
            "INSERT OR REPLACE INTO segment VALUES (?1, ?2, ?3,
                 ?5 + ifnull((SELECT total FROM segment WHERE number = ?1 - 1), 0), ?4, 1)",
            params![
                to_sql(*number)?,
                previous,
                column(*time_ms),
                pack(segment),
                column(segment.len() as u64)
            ],
        ),
    }
}

pub(crate) fn to_sql(number: u64) -> Result<i64, JournalError> {
    i64::try_from(number).map_err(|_| JournalError::Corrupt(format!("{number} is too large")))
}

/// A bound or a time, of which "very large" is all that matters.
pub(crate) fn column(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Reads a number that SQLite stores with a sign. `what` names it if it is negative.
pub fn from_sql(what: &str, number: i64) -> Result<u64, JournalError> {
    u64::try_from(number).map_err(|_| JournalError::Corrupt(format!("{what} is negative")))
}

fn domain_name(domain: Domain) -> Result<&'static str, JournalError> {
    match domain {
        Domain::Decision => Ok("decision"),
        Domain::Abort => Ok("abort"),
        other => Err(JournalError::Corrupt(format!(
            "{other:?} is not a kind of signed outcome"
        ))),
    }
}

fn read_domain(name: &str) -> Result<Domain, JournalError> {
    match name {
        "decision" => Ok(Domain::Decision),
        "abort" => Ok(Domain::Abort),
        other => Err(JournalError::Corrupt(format!("verdict {other:?}"))),
    }
}

fn read_choice(bytes: &[u8]) -> Result<Choice, JournalError> {
    wire::Choice::decode(bytes)
        .map_err(|e| e.to_string())
        .and_then(|choice| Choice::try_from(&choice).map_err(|e| e.to_string()))
        .map_err(|e| JournalError::Corrupt(format!("guard: {e}")))
}

fn read_state(state: i32) -> Result<BallotState, JournalError> {
    BallotState::try_from(state).map_err(|_| JournalError::Corrupt(format!("state {state}")))
}
