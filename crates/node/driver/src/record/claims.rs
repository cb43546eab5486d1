//! Stores the ids that a trustee's accounts have claimed, in one SQLite file that all of the
//! trustee's nodes open.
//!
//! An approval holds its claim while it is in the journal. A vote or a decision holds its claim until
//! the ballot has an abort proof. The file can be rebuilt, which `rebuild` does, and no node claims
//! anything before all nodes have done so. It also has a copy of each account's declines by clients.

mod rebuild;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use prost::Message as _;
use quorate_engine::{ClaimedIds, Holder, IdDecline, IdDeclines, Record, Reject};
use quorate_node_common::config::AccountsSection;
use quorate_node_common::shared::locks::{PATIENCE, SharedFile, claims_locked};
use quorate_node_common::shared::rules::InForce;
use quorate_protocol::message::Message;
use quorate_protocol::{TxId, Value, command, compose};
use quorate_sqlite::{Durability, failed_writes, is_busy};
use rusqlite::types::FromSqlError;
use rusqlite::{Connection, OptionalExtension as _, TransactionBehavior, params};
use tokio::sync::Notify;

use crate::record::journal::JournalError;

pub(crate) use self::rebuild::Sources;

/// How long the engine gives another node's transaction to end. After that it waits no more until
/// the file has been free again, and approvals and votes are repeated instead.
const MOMENT: Duration = Duration::from_millis(20);

/// `revision` is how far an account's log was read. It is null until the first reading is complete.
const TABLES: &str = "
CREATE TABLE IF NOT EXISTS account (number INTEGER PRIMARY KEY, cluster_id TEXT NOT NULL UNIQUE,
  name TEXT NOT NULL, revision INTEGER, syncs INTEGER NOT NULL DEFAULT 0);
CREATE TABLE IF NOT EXISTS claim (id TEXT, account INTEGER, is_ballot INTEGER, holder TEXT,
  PRIMARY KEY (id, account, is_ballot, holder)) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS by_holder ON claim (account, is_ballot, holder);
CREATE TABLE IF NOT EXISTS decline (id TEXT, account INTEGER, declines BLOB NOT NULL,
  PRIMARY KEY (id, account)) WITHOUT ROWID;
";

type Sql<T> = rusqlite::Result<T>;
type Failure = Box<dyn std::error::Error + Send + Sync>;

/// One node's access to the claims.
pub struct Claims {
    file: SharedFile<Connection>,
    /// SQLite's write-ahead log, which exists while any connection is open, and carries no lock.
    wal: File,
    /// Whether a claim has found the file locked since the last write.
    is_locked: AtomicBool,
    /// The approvals whose claims the next write releases.
    dropped: Mutex<BTreeSet<TxId>>,
    /// The declines that the next write copies from the journal.
    declines: Mutex<BTreeMap<TxId, IdDeclines>>,
    /// Makes `follow` write, so that it waits for the lock in the engine's place.
    wanted: Notify,
    section: AccountsSection,
    rules: InForce,
    /// This account's number in the file.
    own: i64,
    is_complete: AtomicBool,
    is_unsynced: AtomicBool,
    /// Why this node cannot enter what its log shows.
    failure: Mutex<Option<String>>,
}

fn columns(holder: Holder<'_>) -> (bool, &TxId) {
    match holder {
        Holder::Approval(tx_id) => (false, tx_id),
        Holder::Ballot(tx_id) => (true, tx_id),
    }
}

impl Claims {
    /// Opens or creates the file, and makes the claims of approvals equal to the journal's.
    pub fn open(
        section: AccountsSection,
        rules: InForce,
        approved: &[TxId],
    ) -> Result<Self, Failure> {
        let path = section.claims_dir.join(quorate_files::CLAIMS);
        let (file, own) = SharedFile::new(()).run(PATIENCE, |()| {
            let db = quorate_sqlite::open(&path, Durability::Deferred, Duration::ZERO)?;
            db.pragma_update(None, "trusted_schema", false)?;
            db.execute_batch(TABLES)?;
            db.query_row(
                "INSERT INTO account (cluster_id, name) VALUES (?1, ?2)
                 ON CONFLICT DO UPDATE SET name = ?2 RETURNING number",
                [&rules.get().cluster_id().to_string(), &section.name],
                |row| row.get(0),
            )
            .map(|own| (SharedFile::new(db), own))
        })?;
        let mut wal = path.canonicalize()?.into_os_string();
        wal.push("-wal");
        let claims = Self {
            file,
            wal: File::open(wal)?,
            is_locked: AtomicBool::new(false),
            dropped: Mutex::default(),
            declines: Mutex::default(),
            wanted: Notify::new(),
            section,
            rules,
            own,
            is_complete: AtomicBool::new(false),
            is_unsynced: AtomicBool::new(false),
            failure: Mutex::default(),
        };
        claims.write(PATIENCE, |db| {
            db.execute(
                "DELETE FROM claim WHERE account = ?1 AND is_ballot = 0",
                [own],
            )?;
            approved
                .iter()
                .try_for_each(|it| claims.add(db, Holder::Approval(it), None))
        })?;
        Ok(claims)
    }

    fn write<T>(&self, patience: Duration, change: impl Fn(&Connection) -> Sql<T>) -> Sql<T> {
        self.file.run(patience, |connection| {
            let db = connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
            // Releases come first, so that a late one never removes a newer claim.
            let dropped = self.dropped.lock().clone();
            for tx_id in &dropped {
                self.remove(&db, Holder::Approval(tx_id))?;
            }
            let result = change(&db)?;
            // These come last, because `change` can copy older declines of the same ids.
            let declines = self.declines.lock().clone();
            for (tx_id, declines) in &declines {
                self.set_declines(&db, tx_id, declines)?;
            }
            db.commit()?;
            let is_unwritten =
                |tx_id: &TxId, now: &mut IdDeclines| declines.get(tx_id) != Some(now);
            self.declines.lock().retain(is_unwritten);
            self.dropped.lock().retain(|it| !dropped.contains(it));
            self.is_locked.store(false, Ordering::Relaxed);
            Ok(result)
        })
    }

    /// The ids that a payment pays: its own, and that of the payment which it repeats. Tries and
    /// replacements count as their original.
    fn ids(&self, tx_id: &TxId, value: Option<&Value>) -> Vec<String> {
        let again = value.and_then(|it| self.rules.get().payment(it)?.again);
        let all = again.iter().chain([tx_id]).filter(|_| !tx_id.is_rules());
        all.map(|it| {
            it.user_id()
                .as_str()
                .trim_start_matches(TxId::REPLACES)
                .to_owned()
        })
        .collect()
    }

    fn add(&self, db: &Connection, holder: Holder<'_>, value: Option<&Value>) -> Sql<()> {
        let (is_ballot, tx_id) = columns(holder);
        let mut insert =
            db.prepare_cached("INSERT OR IGNORE INTO claim VALUES (?1, ?2, ?3, ?4)")?;
        for id in self.ids(tx_id, value) {
            insert.execute(params![id, self.own, is_ballot, tx_id.as_str()])?;
        }
        Ok(())
    }

    fn remove(&self, db: &Connection, holder: Holder<'_>) -> Sql<()> {
        let (is_ballot, tx_id) = columns(holder);
        let mut delete = db.prepare_cached(
            "DELETE FROM claim WHERE account = ?1 AND is_ballot = ?2 AND holder = ?3",
        )?;
        delete
            .execute(params![self.own, is_ballot, tx_id.as_str()])
            .map(drop)
    }

    fn set_declines(&self, db: &Connection, tx_id: &TxId, declines: &IdDeclines) -> Sql<()> {
        let mut replace = db.prepare_cached("REPLACE INTO decline VALUES (?1, ?2, ?3)")?;
        replace
            .execute(params![tx_id.as_str(), self.own, declines.encode_to_vec()])
            .map(drop)
    }

    fn read_declines(&self, db: &Connection, tx_id: &TxId) -> Sql<Vec<IdDecline>> {
        let mut select = db.prepare_cached(
            "SELECT name, declines FROM decline JOIN account ON number = account
             WHERE id = ?1 AND account <> ?2",
        )?;
        let mut rows = select.query(params![tx_id.as_str(), self.own])?;
        let mut all = Vec::new();
        while let Some(row) = rows.next()? {
            let declines = IdDeclines::decode(row.get_ref(1)?.as_blob()?);
            for mut decline in declines.map_err(FromSqlError::other)?.all {
                decline.account = row.get(0)?;
                all.push(decline);
            }
        }
        Ok(all)
    }

    fn rival(&self, db: &Connection, tx_id: &TxId, value: &Value) -> Sql<Option<Message>> {
        let mut select = db.prepare_cached(
            "SELECT name, is_ballot, holder FROM claim JOIN account ON number = account
             WHERE id = ?1 AND account <> ?2 ORDER BY is_ballot DESC",
        )?;
        for id in self.ids(tx_id, Some(value)) {
            let found = select
                .query_row(params![id, self.own], |row| row.try_into())
                .optional()?;
            let Some((name, is_ballot, holder)): Option<(String, bool, String)> = found else {
                continue;
            };
            return Ok(Some(match is_ballot {
                true => compose!(
                    format!("{id} is paid or may still be paid on the account {name}, "),
                    "so this trustee does not pay it here too: see ",
                    Message::lookup(&holder, Some(&name))
                ),
                false => compose!(
                    format!("this trustee has approved {id} on the account {name}, "),
                    "so it does not pay it here too. If that was a mistake, ",
                    Message::run(&command!(on Some(&name), "quorate withdraw {}", holder))
                ),
            }));
        }
        Ok(None)
    }

    /// The names of the trustee's accounts, beginning with this node's own.
    pub fn accounts(&self) -> Vec<String> {
        let mut all = self.section.all.clone();
        all.sort_by_key(|it| *it != self.section.name);
        all
    }

    /// Another account on which this trustee has approved an id, or has voted for it.
    pub fn holding_account(&self, tx_id: &TxId) -> Option<String> {
        let sql = "SELECT name FROM claim JOIN account ON number = account
                   WHERE id = ?1 AND account <> ?2";
        let key = params![tx_id.as_str(), self.own];
        let read = |db: &mut Connection| db.query_row(sql, key, |row| row.get(0));
        self.file.run(PATIENCE, read).ok()
    }

    /// Why this account cannot claim a payment, if another account has it.
    pub fn refusal(&self, tx_id: &TxId, value: &Value) -> Option<Message> {
        // `claim` and the health check report a file that cannot be read.
        self.file
            .run(PATIENCE, |db| self.rival(db, tx_id, value))
            .ok()?
    }

    fn unusable(&self, error: impl std::fmt::Display) -> String {
        let file = self.section.claims_dir.join(quorate_files::CLAIMS);
        format!("{} cannot be used: {error}", file.display())
    }

    /// Why nothing can be claimed yet.
    fn awaited(&self) -> Option<String> {
        if self.is_complete.load(Ordering::Relaxed) {
            return None;
        }
        let sql = "SELECT 1 FROM account WHERE name = ?1 AND revision IS NOT NULL";
        let mut missing = Vec::new();
        for name in &self.section.all {
            match self
                .file
                .run(PATIENCE, |db| db.prepare_cached(sql)?.exists([name]))
            {
                Ok(exists) => missing.extend((!exists).then_some(&**name)),
                Err(error) => return Some(self.unusable(error)),
            }
        }
        self.is_complete
            .store(missing.is_empty(), Ordering::Relaxed);
        (!missing.is_empty()).then(|| {
            format!(
                "this node approves and votes for no payment until it knows which ids the account {} \
                 has used. Start or restart this trustee's node of that account, and wait until it is in service",
                missing.join(" and the account ")
            )
        })
    }

    /// What an operator must know about the claims.
    pub fn trouble(&self) -> Option<String> {
        let failure = self.failure.lock().clone();
        failure.or_else(|| self.awaited())
    }

    /// Makes the claims durable, with one write to the disk for all that are new. This is the flush
    /// that `synchronous = FULL` would add to each commit, and it needs no lock.
    pub(crate) fn sync(&self) -> Result<(), JournalError> {
        if !self.is_unsynced.load(Ordering::Relaxed) {
            return Ok(());
        }
        self.wal.sync_all().map_err(|error| {
            let path = self.section.claims_dir.join(quorate_files::CLAIMS);
            failed_writes::note_file(&path, &error);
            JournalError::Io {
                path,
                reason: error.to_string(),
            }
        })?;
        self.is_unsynced.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Releases the claims of the approvals that these durable records have dropped, and copies their
    /// declines.
    pub(crate) fn committed(&self, records: &[Record]) {
        let mut dropped = BTreeMap::from_iter(records.iter().filter_map(|it| match it {
            Record::Approval { tx_id, approval } => Some((tx_id, approval.is_none())),
            _ => None,
        }));
        dropped.retain(|_, is_dropped| *is_dropped);
        let declines = BTreeMap::from_iter(records.iter().filter_map(|record| match record {
            Record::IdDeclines { tx_id, declines } => Some((tx_id.clone(), declines.clone())),
            _ => None,
        }));
        if dropped.is_empty() && declines.is_empty() {
            return;
        }
        self.declines.lock().extend(declines);
        self.dropped.lock().extend(dropped.into_keys().cloned());
        // The caller holds the journal, for which the node's other tasks may wait.
        let result = self.write(Duration::ZERO, |_| Ok(()));
        if let Err(error) = &result {
            self.wanted.notify_one();
            if !is_busy(&result) {
                // Manual: The node could not release the
                // [claims](docs/operate/accounts.md#an-id-is-paid-on-one-account) of withdrawn
                // approvals. It keeps trying.
                tracing::warn!(%error, "claims.not_released: the node keeps trying");
            }
        }
    }
}

impl ClaimedIds for Claims {
    fn declines_elsewhere(&self, tx_id: &TxId) -> Vec<IdDecline> {
        // A reader never waits for a writer. If the file cannot be read, `claim` fails too, so
        // nothing is approved.
        let declines = self.file.run(MOMENT, |db| self.read_declines(db, tx_id));
        declines.unwrap_or_default()
    }

    fn claim(&self, holder: Holder<'_>, value: &Value) -> Result<(), Reject> {
        let tx_id = columns(holder).1;
        if tx_id.is_rules() {
            return Ok(());
        }
        let unavailable = |why| Reject::Unavailable {
            reason: "IDS_UNCHECKED",
            why,
            retry_ms: 1_000,
        };
        self.awaited().map_or(Ok(()), |why| Err(unavailable(why)))?;
        let is_locked = self.is_locked.load(Ordering::Relaxed);
        let patience = if is_locked { Duration::ZERO } else { MOMENT };
        let rival = self.write(patience, |db| match self.rival(db, tx_id, value)? {
            None => self.add(db, holder, Some(value)).map(|()| None),
            rival => Ok(rival),
        });
        if is_busy(&rival) {
            self.is_locked.store(true, Ordering::Relaxed);
            self.wanted.notify_one();
            return Err(claims_locked());
        }
        self.is_unsynced
            .fetch_or(matches!(rival, Ok(None)), Ordering::Relaxed);
        let rival = rival.map_err(|error| unavailable(self.unusable(error)))?;
        rival.map_or(Ok(()), |why| {
            Err(Reject::Policy {
                reason: "OTHER_ACCOUNT",
                why: why.text,
            })
        })
    }
}
