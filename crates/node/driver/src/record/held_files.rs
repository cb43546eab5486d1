//! Notices that a store was deleted or replaced while the node runs.
//!
//! Writes to a deleted file still succeed, so the node would acknowledge votes and stops that its
//! next start cannot find. A file that is overwritten in place keeps its inode, and is not noticed.

use std::fmt;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use quorate_files::{AUDIT, BOARD, CLAIMS, JOURNAL, LEDGER, PBFT, PEOPLE, REPLICA, RUNS};
use quorate_protocol::state::StoreKind;

/// The health check wakes an idle driver every second, and each of those visits must find a check due.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Tells a file from another one with the same name. An open file's inode is never reused.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Identity {
    device: u64,
    inode: u64,
}

/// What a file is to the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Journal,
    /// It holds the replicated log, and may be removed once the cluster has moved to another store.
    LogStore(StoreKind),
    Other,
}

struct HeldFile {
    path: PathBuf,
    role: Role,
    /// It is `None` until the file is first seen, because some stores are created when first used.
    identity: Option<Identity>,
}

impl HeldFile {
    fn check(&mut self) -> Option<LostFile> {
        // Closing a second descriptor would release SQLite's locks, so the file is never opened.
        let found = match self.path.metadata() {
            Ok(metadata) => Some(Identity {
                device: metadata.dev(),
                inode: metadata.ino(),
            }),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            // This says nothing about the file. If the disk is failing, the store will report it.
            Err(_) => return None,
        };
        if self.identity.is_none() {
            self.identity = found;
        }
        (found != self.identity).then(|| LostFile {
            path: self.path.clone(),
            role: self.role,
            is_replaced: found.is_some(),
        })
    }
}

/// A store that is no longer where the node opened it.
#[derive(Debug)]
pub(crate) struct LostFile {
    path: PathBuf,
    role: Role,
    is_replaced: bool,
}

impl fmt::Display for LostFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.path.display();
        let what = match self.is_replaced {
            true => "replaced",
            false => "deleted or moved",
        };
        write!(f, "{path} was {what} while the node was running. ")?;
        if self.role == Role::Journal {
            f.write_str("The node may have lost votes and stops, and a plain copy of a journal can make it vote twice. ")?;
        }
        f.write_str("See \"A deleted or replaced file\" in docs/operate/server.md")
    }
}

/// The stores that a node keeps open.
pub struct HeldFiles {
    files: Vec<HeldFile>,
    checked_at: Instant,
}

/// Where a node's stores are.
pub struct Places<'a> {
    /// `node.data_dir`.
    pub data_dir: &'a Path,
    /// The directory of the files that the trustee's accounts share.
    pub shared_dir: &'a Path,
    /// `storage.embedded_dir`.
    pub embedded_dir: &'a Path,
    /// Whether the trustee has several accounts.
    pub has_claims: bool,
    /// Whether the audit record is in SQLite.
    pub has_audit_file: bool,
    /// Whether the chain is the development ledger.
    pub has_ledger: bool,
}

impl HeldFiles {
    /// Remembers the files that are there now. `log_store` is the backend of the replicated log.
    pub fn new(places: &Places<'_>, log_store: &str) -> Self {
        let mut held = Self {
            files: Vec::new(),
            checked_at: Instant::now(),
        };
        let mut hold = |path, role| {
            held.files.push(HeldFile {
                path,
                role,
                identity: None,
            });
        };
        // A write-ahead log is held only if its database is open already, because SQLite removes
        // that log when the last connection of any process closes.
        for (file, role) in [(JOURNAL, Role::Journal), (REPLICA, Role::Other)] {
            hold(places.data_dir.join(file), role);
            hold(places.data_dir.join(file.write_ahead_log()), role);
        }
        if places.has_claims {
            hold(places.shared_dir.join(CLAIMS), Role::Other);
        }
        hold(places.shared_dir.join(PEOPLE), Role::Other);
        hold(places.shared_dir.join(RUNS), Role::Other);
        hold(places.data_dir.join(PBFT), Role::LogStore(StoreKind::Pbft));
        let board = places.embedded_dir.join(BOARD);
        hold(board, Role::LogStore(StoreKind::Embedded));
        if places.has_audit_file {
            hold(places.embedded_dir.join(AUDIT), Role::Other);
        }
        if places.has_ledger {
            hold(places.embedded_dir.join(LEDGER), Role::Other);
        }
        held.check_all(log_store);
        held
    }

    /// Checks only the journal, which is cheap enough for every commit.
    pub(crate) fn check_journal(&mut self) -> Option<LostFile> {
        let files = self.files.iter_mut();
        let mut journal = files.filter(|file| file.role == Role::Journal);
        journal.find_map(HeldFile::check)
    }

    /// Whether it is time for [`Self::check_all`].
    pub(crate) fn is_check_due(&self) -> bool {
        self.checked_at.elapsed() >= CHECK_EVERY
    }

    /// The first file that is lost. The journal comes first, because its loss matters most.
    pub(crate) fn check_all(&mut self, log_store: &str) -> Option<LostFile> {
        self.checked_at = Instant::now();
        self.files.iter_mut().find_map(|file| {
            if matches!(file.role, Role::LogStore(kind) if kind.name() != log_store) {
                file.identity = None;
                return None;
            }
            file.check()
        })
    }
}

#[cfg(test)]
mod tests {
    use std::fs::{self, File};

    use super::*;

    #[test]
    fn a_file_is_held_once_it_exists_and_a_log_store_only_while_it_is_in_use() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path();
        let places = Places {
            data_dir: dir,
            shared_dir: dir,
            embedded_dir: dir,
            has_claims: false,
            has_audit_file: false,
            has_ledger: false,
        };
        let _board = File::create(dir.join(BOARD)).unwrap();
        let mut held = HeldFiles::new(&places, "embedded");
        let _people = File::create(dir.join(PEOPLE)).unwrap();
        assert!(held.check_all("embedded").is_none());

        fs::remove_file(dir.join(BOARD)).unwrap();
        let lost = held.check_all("embedded").unwrap().to_string();
        assert!(lost.contains("board.db was deleted"), "{lost}");
        assert!(held.check_all("pbft").is_none());

        fs::remove_file(dir.join(PEOPLE)).unwrap();
        File::create(dir.join(PEOPLE)).unwrap();
        let lost = held.check_all("pbft").unwrap().to_string();
        assert!(lost.contains("people.db was replaced"), "{lost}");
        assert!(held.check_journal().is_none());
    }
}
