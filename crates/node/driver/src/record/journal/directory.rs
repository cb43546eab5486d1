//! Locks a data directory, so that two processes never sign with one journal.

use std::fs::{File, OpenOptions, TryLockError};
use std::path::Path;

use super::{Journal, JournalError};

/// The lock on a data directory. The operating system removes it when the process dies.
pub(super) struct Lock(File);

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing the file is not enough: a child that another thread is starting has a
        // copy of it until it runs its own program.
        let _ = self.0.unlock();
    }
}

impl Journal {
    /// Whether a process has the journal in `data_dir` open. This creates no file.
    ///
    /// # Errors
    /// The directory's lock cannot be checked.
    pub fn is_in_use(data_dir: &Path) -> std::io::Result<bool> {
        let file = match File::open(data_dir.join(quorate_files::LOCK)) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(false),
            opened => opened?,
        };
        match file.try_lock_shared() {
            Ok(()) => file.unlock().map(|()| false),
            Err(TryLockError::WouldBlock) => Ok(true),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}

/// Makes SQLite recover the journal from the disk. After a failed flush, the system's cache still
/// shows a commit that the disk lacks, and a power failure would then undo all later commits too.
pub(super) fn forget_cached_wal(data_dir: &Path) -> Result<(), JournalError> {
    let path = data_dir.join(quorate_files::JOURNAL.write_ahead_log());
    let forget = |wal: File| {
        wal.sync_all()?;
        #[cfg(target_os = "linux")]
        rustix::fs::fadvise(&wal, 0, None, rustix::fs::Advice::DontNeed)?;
        Ok(())
    };
    match File::open(&path).and_then(forget) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(JournalError::Io {
            path,
            reason: error.to_string(),
        }),
        _ => Ok(()),
    }
}

pub(super) fn lock(data_dir: &Path) -> Result<Lock, JournalError> {
    let failed = |path: &Path, e: std::io::Error| JournalError::Io {
        path: path.to_owned(),
        reason: match e.kind() {
            std::io::ErrorKind::PermissionDenied | std::io::ErrorKind::ReadOnlyFilesystem => {
                format!(
                    "{e}; give the user that runs the node write access there, or set node.data_dir to another directory"
                )
            }
            _ => e.to_string(),
        },
    };
    std::fs::create_dir_all(data_dir).map_err(|e| failed(data_dir, e))?;
    let path = data_dir.join(quorate_files::LOCK);
    let file = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&path)
        .map_err(|e| failed(&path, e))?;
    match file.try_lock() {
        Ok(()) => Ok(Lock(file)),
        Err(TryLockError::WouldBlock) => Err(JournalError::InUse(data_dir.to_owned())),
        Err(TryLockError::Error(e)) => Err(failed(&path, e)),
    }
}
