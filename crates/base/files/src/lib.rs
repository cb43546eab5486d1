//! Declares each file that a node stores, with its rule for backups.
//!
//! The node, the chains' clients and the commands all take a file's name from here, so a new file
//! cannot be added without deciding whether an old copy of it is safe to restore. The files are in
//! `node.data_dir`, unless their comments say otherwise.
//!
//! This crate must not read or write a file, or know a file's format.

use std::fmt;
use std::path::Path;

/// What a backup does with a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backup {
    /// It is copied through SQLite, and marked so that the node knows that it is old. A plain copy
    /// lacks that mark.
    Database,
    /// It is copied into every backup, because it holds no secret.
    Public,
    /// It is copied, but into a backup without encryption only if everybody may read it.
    Private,
    /// It is left out for this reason.
    LeftOut(&'static str),
    /// It is left out, and never restored, because an old copy does this harm.
    Dangerous(&'static str),
    /// It is left out without a word, because it describes one process or one machine.
    Transient,
}

/// A file or directory that a node stores.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoredFile {
    /// The name, in which one `*` may stand for a part that varies.
    pub name: &'static str,
    /// What a backup does with it.
    pub backup: Backup,
}

const VOTES_TWICE: &str = "a node could vote twice with a plain copy of it";
const OWN_BACKUP: &str = "it is a store, which needs a backup of its own";

macro_rules! files {
    ($($(#[doc = $doc:literal])* $file:ident = $name:literal, $backup:expr;)*) => {
        $(
            $(#[doc = $doc])*
            pub const $file: StoredFile = StoredFile { name: $name, backup: $backup };
        )*

        /// All of them. The first whose name matches declares a file.
        pub const ALL: &[StoredFile] = &[$($file),*];
    };
}

files! {
    /// The replicated log, the sign guard, and the trustee's approvals and stops.
    JOURNAL = "journal.db", Backup::Database;
    /// The state that the node derives from the replicated log, the search index, and what the chain
    /// has shown of each payment.
    REPLICA = "log.db", Backup::Database;
    /// The directory with the node's PBFT votes. A restored node must start without them, so that it
    /// knows that it has lost some.
    PBFT = "pbft", Backup::Transient;
    /// In that directory, the record from which on those votes are complete.
    FIRST_START = "first-start", Backup::Dangerous(VOTES_TWICE);

    /// The ids that the trustee's accounts have used. It is in `accounts.claims_dir`.
    CLAIMS = "claims.db", Backup::Dangerous("an old copy lacks claims, so the nodes rebuild it");
    /// The people and their passkeys. With several accounts, it is in `accounts.claims_dir`.
    PEOPLE = "people.db", Backup::Dangerous(
        "an old copy would bring removed people back, so invite the people again after a restore"
    );
    /// The names and makers of payment runs. It is beside [`PEOPLE`].
    RUNS = "runs.db", Backup::Dangerous(
        "it has only the names of payment runs and what people have said about their files"
    );

    /// The embedded store of the replicated log. It is in `storage.embedded_dir`.
    BOARD = "board.db", Backup::LeftOut(OWN_BACKUP);
    /// The development ledger. It is in `storage.embedded_dir`.
    LEDGER = "ledger.db", Backup::LeftOut(OWN_BACKUP);
    /// The audit record without PostgreSQL. It is in `storage.embedded_dir`.
    AUDIT = "audit.db", Backup::LeftOut("the node rebuilds it from the replicated log");

    /// The trustee's policy, unless `node.policy` names another file.
    POLICY = "policy.toml", Backup::Private;
    /// The trustee's address book, unless `node.address_book` names another file.
    ADDRESS_BOOK = "address-book.toml", Backup::Private;
    /// Beside the policy, an operator's permission for one change of the rules.
    PERMIT = "*.allowed", Backup::Dangerous(
        "it allows one change of the rules, which may be unwanted later"
    );

    /// The latest rules, for commands that inspect the chain and for finding peers.
    LATEST_RULES = "latest.rules", Backup::Public;
    /// Rules that are decided but may not be in force, for `quorate chain recover`.
    DECIDED_RULES = "decided-*.rules", Backup::Public;
    /// The TLS certificates that the node has seen revoked, which stay out if a list is lost.
    REVOKED_CERTIFICATES = "revoked-certificates.txt", Backup::Public;
    /// How far notifications have come.
    NOTIFY_CURSOR = "notify.cursor", Backup::Public;
    /// How far a watcher has read its chain.
    WATCHER_CURSOR = "*.cursor", Backup::Public;
    /// The address of the gas wallet with which the node last started. The rules do not name that
    /// key, so backups compare it with this file.
    WALLET_ADDRESS = "gas-wallet.address", Backup::Public;
    /// On Ethereum, the last final block that the node has accepted.
    FINAL_BLOCK = "final-block.json", Backup::Public;
    /// On Bitcoin, the account's coins and how far the chain has been read.
    BITCOIN_SCAN = "bitcoin.scan", Backup::Private;
    /// The money at earlier addresses, and what an operator has dismissed of it.
    OLD_ADDRESSES = "old-addresses.json", Backup::Private;

    /// An operator has asked for a pause, which the node has not stored yet.
    PAUSE_REQUESTED = "pause-requested", Backup::Private;
    /// The node has exited before it could store a stop.
    STOP_UNSAVED = "stop-unsaved", Backup::Private;
    /// The node has exited because its journal was deleted or replaced.
    JOURNAL_REPLACED = "journal-replaced", Backup::Private;
    /// A PKCS#11 token has refused the PIN. The node does not try again, because that could lock the token.
    PIN_REFUSED = "pin-refused-*", Backup::Private;
    /// Space that is kept for stops on a full disk, and the three marks above while they are not set.
    SPARE = "*.spare", Backup::Transient;
    /// It exists from a restore until an operator has confirmed it.
    RESTORE_UNCONFIRMED = "restore-unconfirmed", Backup::Transient;
    /// The time of the last backup in RFC 3339, and on a second line the digests of its keys.
    LAST_BACKUP = "last-backup", Backup::Transient;
    /// The conditions of which the notification channel has been told.
    TOLD_CONDITIONS = "told-conditions.json", Backup::Transient;
    /// A running node locks it, so that no second node uses the directory.
    LOCK = "lock", Backup::Transient;
    /// A file that is about to replace another one.
    UNFINISHED = "*.tmp", Backup::Transient;
    /// The write-ahead log of a database.
    WRITE_AHEAD_LOG = "*.db-wal", Backup::Transient;
    /// The index of such a log.
    SHARED_MEMORY = "*.db-shm", Backup::Transient;
    /// The rollback journal of a database that has no such log.
    ROLLBACK_JOURNAL = "*.db-journal", Backup::Transient;
}

/// The names of the files whose rule is [`Backup::Database`].
pub const DATABASES: [&str; 2] = [JOURNAL.name, REPLICA.name];

impl StoredFile {
    /// The name with `part` in the place of its `*`.
    pub fn with(self, part: &str) -> String {
        self.name.replacen('*', part, 1)
    }

    /// The name of this database's write-ahead log.
    pub fn write_ahead_log(self) -> String {
        format!("{}-wal", self.name)
    }

    fn matches(self, name: &str) -> bool {
        match self.name.split_once('*') {
            Some((start, end)) => name
                .strip_prefix(start)
                .is_some_and(|rest| rest.ends_with(end)),
            None => name == self.name,
        }
    }

    /// Whether this is the file, or a copy of a database under a longer name, such as `journal.db.old`.
    fn may_be(self, name: &str) -> bool {
        self.matches(name) || self.name.ends_with(".db") && name.starts_with(self.name)
    }
}

impl AsRef<Path> for StoredFile {
    fn as_ref(&self) -> &Path {
        Path::new(self.name)
    }
}

impl fmt::Display for StoredFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// The rule for a file with this name, or `None` if no node stores such a file.
pub fn backup_of(name: &str) -> Option<Backup> {
    let file = ALL.iter().find(|file| file.matches(name))?;
    Some(file.backup)
}

/// The reason why a backup leaves out a database that no node has declared.
pub const FOREIGN_STORE: &str = OWN_BACKUP;

/// Why an old copy of this file is dangerous, wherever it lies and whatever names it. `exists` looks
/// at the disk, or at the contents of a backup.
pub fn danger(path: &Path, exists: impl Fn(&Path) -> bool) -> Option<&'static str> {
    let name = path.file_name()?.to_string_lossy();
    let has_votes = |dir: &Path| {
        exists(&dir.join(FIRST_START))
            || dir.ends_with(PBFT) && exists(&dir.with_file_name(JOURNAL.name))
    };
    if path.ancestors().any(has_votes) {
        return Some(VOTES_TWICE);
    }
    let mut candidates = ALL.iter().filter(|file| file.may_be(&name));
    candidates.find_map(|file| match file.backup {
        Backup::Database => Some(VOTES_TWICE),
        Backup::Dangerous(why) => Some(why),
        Backup::Public | Backup::Private | Backup::LeftOut(_) | Backup::Transient => None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_dangerous(path: &str, existing: &[&str]) -> bool {
        let exists = |path: &Path| existing.iter().any(|name| path == Path::new(name));
        danger(Path::new(path), exists).is_some()
    }

    #[test]
    fn no_declaration_hides_a_later_one() {
        for file in ALL {
            assert_eq!(backup_of(&file.with("x")), Some(file.backup), "{file}");
        }
        let databases = ALL.iter().filter(|file| file.backup == Backup::Database);
        assert_eq!(Vec::from_iter(databases.map(|file| file.name)), DATABASES);
    }

    #[test]
    fn a_secret_whose_name_resembles_a_declared_file_is_not_public() {
        for name in ["notify.secret", "callback-secret", "watcher-erp.url"] {
            assert_eq!(backup_of(name), None, "{name}");
        }
    }

    #[test]
    fn plain_copies_of_votes_people_and_permits_are_dangerous_and_other_files_are_not() {
        for path in [
            "data/journal.db",
            "data/journal.db-wal",
            "home/journal.db.old",
            "data/log.db",
            "shared/claims.db",
            "shared/people.db-wal",
            "shared/runs.db",
            "etc/policy.toml.allowed",
        ] {
            assert!(is_dangerous(path, &[]), "{path}");
        }
        assert!(is_dangerous("data/pbft/1.wal", &["data/journal.db"]));
        assert!(is_dangerous("old/votes/1.wal", &["old/votes/first-start"]));
        for path in ["data/policy.toml", "data/latest.rules", "pbft/vote.key"] {
            assert!(!is_dangerous(path, &["data/journal.db"]), "{path}");
        }
    }
}
