//! The files in `data_dir` that pause a node without its journal.
//!
//! A mark must be set even when the disk is full. The node therefore creates a spare file for each
//! mark at its start, and setting or clearing the mark only renames that file.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use quorate_engine::Record;
use quorate_files::StoredFile;
use quorate_protocol::statement::{MAX_MEMO_LEN, to_memo};
use quorate_protocol::wire::Paused;
use rustix::fs::{Mode, OFlags};

use super::journal::{Journal, JournalError};

/// The clients of the pauses that no caller has begun. No TLS certificate can have these names.
pub const THE_NODE: &str = "the node itself";
const LOCAL_OPERATOR: &str = "an operator on the node's machine";

const LOST_STOP: &str = "The node ended while it could not write to its disk, so it may have lost a \
    decline, a withdrawal, a give-up, a removal or a pause. Ask your colleagues to repeat theirs before you resume.";

/// A reason for which a node starts paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// An operator has asked for a pause, which the node has not stored yet.
    Requested,
    /// The node has exited before it could store a stop.
    UnsavedStop,
}

impl Mark {
    fn file(self) -> StoredFile {
        match self {
            Self::Requested => quorate_files::PAUSE_REQUESTED,
            Self::UnsavedStop => quorate_files::STOP_UNSAVED,
        }
    }

    fn path(self, data_dir: &Path) -> PathBuf {
        data_dir.join(self.file())
    }

    /// Where the mark's file is while the mark is not set.
    fn spare_path(self, data_dir: &Path) -> PathBuf {
        data_dir.join(quorate_files::SPARE.with(self.file().name))
    }

    /// Whether the mark is set. A mark that cannot be checked counts as set.
    pub fn is_set(self, data_dir: &Path) -> bool {
        self.path(data_dir).try_exists().unwrap_or(true)
    }

    /// Sets the mark durably. Its reason is left out if the disk has no room for it.
    ///
    /// # Errors
    /// The directory cannot be changed.
    pub fn set(self, data_dir: &Path, reason: &str) -> io::Result<()> {
        let path = self.path(data_dir);
        if !path.try_exists()? {
            let written = self.write_spare(data_dir, reason);
            fs::rename(self.spare_path(data_dir), &path)
                .map_err(|error| written.err().unwrap_or(error))?;
        }
        File::open(data_dir)?.sync_all()
    }

    /// Clears the mark. A failure is only reported, because it causes no more than another pause.
    pub fn clear(self, data_dir: &Path) {
        let path = self.path(data_dir);
        let cleared = fs::rename(&path, self.spare_path(data_dir))
            .and_then(|()| File::open(data_dir)?.sync_all());
        if let Err(error) = cleared {
            // Manual: The node cannot remove a file that makes it pause. Remove that file before you
            // resume.
            tracing::warn!(%error, path = %path.display(), "policy.pause_mark_kept");
        }
    }

    /// Overwrites the spare file in place, so that it keeps its space on the disk.
    fn write_spare(self, data_dir: &Path, reason: &str) -> io::Result<()> {
        let path = self.spare_path(data_dir);
        if let Ok(new) = File::create_new(&path) {
            // The node's user must be able to use a file that root has created.
            new.set_permissions(Permissions::from_mode(0o644))?;
            let _ = fchown(&new, Some(fs::metadata(data_dir)?.uid()), None);
        }
        // Root must not follow a link that the node's user has put there.
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let mut spare = File::from(rustix::fs::open(&path, flags, Mode::RUSR | Mode::WUSR)?);
        let mut line = to_memo(reason).into_bytes();
        line.resize(MAX_MEMO_LEN, b' ');
        spare.write_all(&line)
    }

    /// The pause that the mark calls for, if it is set.
    pub fn pause(self, data_dir: &Path, now_ms: u64) -> Option<Paused> {
        if !self.is_set(data_dir) {
            return None;
        }
        Some(match self {
            Self::Requested => {
                let line = fs::read_to_string(self.path(data_dir)).unwrap_or_default();
                Paused {
                    client: LOCAL_OPERATOR.to_owned(),
                    reason: to_memo(line.trim_end()),
                    since_ms: now_ms,
                }
            }
            Self::UnsavedStop => Paused {
                client: THE_NODE.to_owned(),
                reason: LOST_STOP.to_owned(),
                since_ms: now_ms,
            },
        })
    }
}

/// The pause with which a node starts. If both marks are set, it gives both reasons.
pub(crate) fn pause_at_start(data_dir: &Path, now_ms: u64) -> Option<Paused> {
    let lost = Mark::UnsavedStop.pause(data_dir, now_ms);
    match Mark::Requested.pause(data_dir, now_ms) {
        Some(requested) if lost.is_some() => Some(with_lost_stop(requested)),
        requested => requested.or(lost),
    }
}

fn with_lost_stop(mut paused: Paused) -> Paused {
    paused.reason = format!("{} ({LOST_STOP})", paused.reason);
    paused
}

/// Creates the spare files at a node's start, and reports a stop that its last run may have lost.
pub fn prepare(data_dir: &Path, journal: &mut Journal) -> Result<(), JournalError> {
    for mark in [Mark::Requested, Mark::UnsavedStop] {
        if !mark.spare_path(data_dir).exists() {
            // If this fails, `Mark::set` tries again, and reports its failure to whoever stops.
            let _ = mark.write_spare(data_dir, "");
        }
    }
    if !Mark::UnsavedStop.is_set(data_dir) {
        return Ok(());
    }
    // Manual: The node's last run ended before it could store a stop, so the node starts
    // [paused](docs/operate/policy.md#pause).
    tracing::error!("node.stop_lost: the node may have lost a stop, so it starts paused");
    // The engine keeps the reason of an earlier pause, but whoever ends it must learn of the loss.
    if let Some(earlier) = journal.policy_records()?.paused
        && !earlier.reason.contains(LOST_STOP)
    {
        journal.commit(&[Record::Pause(Some(with_lost_stop(earlier)))])?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_reuses_its_spare_file_and_keeps_its_first_reason() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path();
        let mark = Mark::Requested;
        let inode = || fs::metadata(mark.path(dir)).unwrap().ino();
        mark.set(dir, "a stolen\nlaptop").unwrap();
        mark.set(dir, "nothing").unwrap();
        assert_eq!(mark.pause(dir, 1).unwrap().reason, "a stolen laptop");
        assert!(!Mark::UnsavedStop.is_set(dir));

        let first = inode();
        mark.clear(dir);
        assert_eq!(mark.pause(dir, 1), None);
        mark.set(dir, "fraud").unwrap();
        assert_eq!(mark.pause(dir, 1).unwrap().reason, "fraud");
        assert_eq!(inode(), first);
        Mark::UnsavedStop.set(dir, "").unwrap();
        let reason = pause_at_start(dir, 1).unwrap().reason;
        assert!(reason.starts_with("fraud") && reason.contains(LOST_STOP));
        assert!(mark.set(&dir.join("missing"), "").is_err());
    }
}
