//! Makes a consistent backup of a node's data directory, even while the node runs, and prepares
//! such a backup for a restore.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;
use std::sync::Arc;

use quorate_engine::{Engine, Record};
use quorate_files::{DATABASES, JOURNAL, REPLICA};
use quorate_node_common::shared::restored;
use quorate_node_driver::record::journal::{Journal, JournalError, from_sql};
use quorate_node_driver::record::replica::Replica;
use quorate_protocol::wire::Paused;
use quorate_protocol::{ClusterId, NodeId, Rules};
use rusqlite::{Connection, OpenFlags};

/// What was copied.
#[derive(Debug, Default)]
pub struct Backup {
    /// The log up to this segment.
    pub segments: u64,
    /// Size of all files.
    pub bytes: u64,
    /// Why a database could not be copied, by its name.
    pub failures: BTreeMap<&'static str, JournalError>,
}

/// Copies the sign guard, the log and the snapshot into a new directory. The copy's sign
/// guard is marked as outdated, so a node that starts from it goes into quarantine.
///
/// # Errors
/// [`JournalError::Io`] if the directory cannot be written. A database that cannot be copied is in
/// [`Backup::failures`] instead, because the other one is still worth saving.
pub fn back_up(data_dir: &Path, to: &Path) -> Result<Backup, JournalError> {
    let made = DirBuilder::new().mode(0o700).create(to);
    made.map_err(|error| failed(to, &error))?;
    copy_all(data_dir, to).inspect_err(|_| {
        // It was made just now; the first error is the one to tell.
        let _ = fs::remove_dir_all(to);
    })
}

/// Reads the databases in `dir` as a start would, and every segment too. This migrates them, so `dir`
/// must be a copy of the backup. The snapshot is read only if the rules are known.
///
/// # Errors
/// The [`JournalError`] that a node would meet.
pub fn check_data(
    dir: &Path,
    node_id: &NodeId,
    cluster_id: &ClusterId,
    rules: Option<&Arc<Rules>>,
) -> Result<(), JournalError> {
    check_pages(dir)?;
    let journal = Journal::open(dir, node_id, cluster_id)?;
    journal.durable()?;
    journal.addresses()?;
    journal.approvals()?;
    journal.policy_records()?;
    journal.payees()?;
    journal.proposals()?;
    journal.audit_seen()?;
    journal.floor()?;
    journal.check_segments()?;
    if let Some(rules) = rules {
        let genesis = rules.first();
        let replica = Arc::new(Replica::open(dir, genesis.settlement().payments())?);
        replica.restore(genesis, |head| journal.holds(head))?;
    }
    Ok(())
}

/// Pauses the trustee in a copy of its backup, and returns the pause that the backup had. A client's
/// pause is kept, because its reason may outlast the restore.
///
/// # Errors
/// [`JournalError`] if the copy is damaged, belongs to another node, or is not from [`back_up`].
pub fn mark_as_restored(
    dir: &Path,
    node_id: &NodeId,
    cluster_id: &ClusterId,
    account: Option<&str>,
    now_ms: u64,
) -> Result<Option<Paused>, JournalError> {
    check_pages(dir)?;
    let mut journal = Journal::open(dir, node_id, cluster_id)?;
    if journal.durable()?.generation != 0 {
        let why = "it is a plain file copy, from which the node could vote twice. Use a backup \
                   made by the command `backup`, or start with an empty data_dir";
        return Err(failed(JOURNAL.as_ref(), &why));
    }
    let earlier = journal.policy_records()?.paused;
    let kept = earlier
        .clone()
        .filter(|pause| !Engine::is_routine_pause(pause));
    let paused = kept.unwrap_or_else(|| Paused {
        client: Engine::RESTORER.to_owned(),
        reason: restored::why(account),
        since_ms: now_ms,
        later: Vec::new(),
    });
    journal.commit(&[Record::Pause(Some(paused))])?;
    drop(journal);
    // Closing moves the pause into the main file, but does not report a failure.
    match dir.join(JOURNAL.write_ahead_log()).exists() {
        true => Err(failed(
            dir,
            &"the pause could not be written. Make room on the disk",
        )),
        false => Ok(earlier),
    }
}

/// Has SQLite check the structure of both files.
fn check_pages(dir: &Path) -> Result<(), JournalError> {
    for name in DATABASES {
        let check = || {
            Connection::open(dir.join(name))?
                .query_row("PRAGMA quick_check(1)", [], |row| row.get(0))
        };
        let found: String = check().map_err(|error| failed(name.as_ref(), &error))?;
        if found != "ok" {
            return Err(failed(name.as_ref(), &found));
        }
    }
    Ok(())
}

fn failed(path: &Path, error: &dyn std::fmt::Display) -> JournalError {
    let (path, reason) = (path.to_owned(), error.to_string());
    JournalError::Io { path, reason }
}

fn copy_all(data_dir: &Path, to: &Path) -> Result<Backup, JournalError> {
    let mut backup = Backup::default();
    // Copy the journal last, because it must hold the segment at which the snapshot was taken.
    // The log records every start, so generation 0 is older than any of them.
    for (name, mark) in [
        (REPLICA.name, ""),
        (JOURNAL.name, "UPDATE generation SET generation = 0"),
    ] {
        let (from, partial) = (data_dir.join(name), to.join("partial"));
        let copy = || {
            let file = Connection::open_with_flags(&from, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
            file.execute("VACUUM INTO ?1", [partial.to_string_lossy()])?;
            let copy = Connection::open(&partial)?;
            // With this record, a restore would look like a restart during the same quarantine.
            if copy.table_exists(None, "quarantine")? {
                copy.execute_batch("DELETE FROM quarantine")?;
            }
            copy.execute_batch(mark)?;
            // Only a journal has this table, and only since format 2 of the replicated log.
            if !copy.table_exists(None, "segment")? {
                return Ok(0);
            }
            copy.query_row("SELECT ifnull(max(number), 0) FROM segment", [], |row| {
                row.get(0)
            })
        };
        match copy() {
            Ok(last) => backup.segments = from_sql("number", last)?,
            // The source is only read, so this says nothing about the node's data.
            Err(error) if error.sqlite_error_code() == Some(rusqlite::ErrorCode::DiskFull) => {
                let _ = fs::remove_file(&partial);
                return Err(failed(
                    to,
                    &"there is no room for the backup, so free space or choose another place",
                ));
            }
            Err(error) => {
                backup.failures.insert(name, failed(&from, &error));
                if partial.exists() {
                    fs::remove_file(&partial).map_err(|error| failed(to, &error))?;
                }
                continue;
            }
        }
        let finish = || {
            let file = File::open(&partial)?;
            file.sync_all()?;
            fs::rename(&partial, to.join(name))?;
            File::open(to)?.sync_all()?;
            file.metadata()
        };
        backup.bytes += finish().map_err(|error| failed(to, &error))?.len();
    }
    Ok(backup)
}
