//! The files in `data_dir` that pause a node without its journal.
//!
//! A mark must be set even when the disk is full. The node therefore creates a spare file for each
//! mark at its start, and setting or clearing the mark only renames that file.

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, PermissionsExt as _, fchown};
use std::path::{Path, PathBuf};

use quorate_engine::Engine;
use quorate_files::StoredFile;
use quorate_protocol::statement::{MAX_MEMO_LEN, to_memo};
use quorate_protocol::wire::Paused;
use rustix::fs::{Mode, OFlags};

/// The client of a pause that was asked for without a call. No TLS certificate can have this name.
const LOCAL_OPERATOR: &str = "an operator on the node's machine";

const LOST_STOP: &str = "The node ended while it could not write to its disk, so it may have lost a \
    decline, a withdrawal, a give-up, a removal or a pause. Ask your colleagues to repeat theirs before you resume.";

const LOST_JOURNAL: &str = "The file journal.db was deleted or replaced while the node was running, so the \
    node may have lost votes and stops. Before you resume, follow \"A deleted or replaced file\" in docs/operate/server.md.";

/// How many reasons a mark holds. Each takes [`MAX_MEMO_LEN`] bytes of its file.
const MOST_REASONS: usize = 8;

/// A reason for which a node starts paused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mark {
    /// An operator has asked for a pause, which the node has not stored yet.
    Requested,
    /// The node has exited before it could store a stop.
    UnsavedStop,
    /// The node has exited because its journal was deleted or replaced.
    JournalReplaced,
}

impl Mark {
    const ALL: [Self; 3] = [Self::Requested, Self::UnsavedStop, Self::JournalReplaced];

    fn file(self) -> StoredFile {
        match self {
            Self::Requested => quorate_files::PAUSE_REQUESTED,
            Self::UnsavedStop => quorate_files::STOP_UNSAVED,
            Self::JournalReplaced => quorate_files::JOURNAL_REPLACED,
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
        if path.try_exists()? {
            // The mark pauses the node whether or not this reason is stored.
            let _ = self.add_reason(data_dir, reason);
        } else {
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
        spare.write_all(&padded(reason))?;
        spare.set_len(MAX_MEMO_LEN as u64)
    }

    fn add_reason(self, data_dir: &Path, reason: &str) -> io::Result<()> {
        let known = self.reasons(data_dir);
        let is_known = known.iter().any(|old| padded(old) == padded(reason));
        if is_known || known.len() >= MOST_REASONS {
            return Ok(());
        }
        // Root must not follow a link that the node's user has put there.
        let flags = OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let mark = File::from(rustix::fs::open(self.path(data_dir), flags, Mode::empty())?);
        mark.write_all_at(&padded(reason), (known.len() * MAX_MEMO_LEN) as u64)?;
        mark.sync_all()
    }

    fn reasons(self, data_dir: &Path) -> Vec<String> {
        let bytes = fs::read(self.path(data_dir)).unwrap_or_default();
        let lines = bytes.chunks(MAX_MEMO_LEN).take(MOST_REASONS);
        lines
            .map(|line| to_memo(String::from_utf8_lossy(line).trim_end()))
            .collect()
    }

    /// The pauses that the mark calls for. There are none unless it is set.
    pub fn pauses(self, data_dir: &Path, now_ms: u64) -> Vec<Paused> {
        let pause = |client: &str, reason: &str| Paused {
            client: client.to_owned(),
            reason: reason.to_owned(),
            since_ms: now_ms,
            later: Vec::new(),
        };
        match self.path(data_dir).try_exists() {
            Ok(true) => {}
            Ok(false) => return Vec::new(),
            // The mark may be set, but an error of the disk must not read as an operator's pause.
            Err(error) => {
                let reason = format!(
                    "The node cannot check whether the file {} in its data_dir asks for a pause: \
                     {error}. Check the disk before you resume.",
                    self.file()
                );
                return vec![pause(Engine::THE_NODE, &reason)];
            }
        }
        match self {
            Self::Requested => {
                let mut reasons = self.reasons(data_dir);
                if reasons.is_empty() {
                    reasons.push(String::new());
                }
                let by_operator = |reason: &String| pause(LOCAL_OPERATOR, reason);
                reasons.iter().map(by_operator).collect()
            }
            Self::UnsavedStop => vec![pause(Engine::THE_NODE, LOST_STOP)],
            Self::JournalReplaced => vec![pause(Engine::THE_NODE, LOST_JOURNAL)],
        }
    }
}

fn padded(reason: &str) -> Vec<u8> {
    let mut line = to_memo(reason).into_bytes();
    line.resize(MAX_MEMO_LEN, b' ');
    line
}

/// The pauses with which a node starts.
pub(crate) fn pauses_at_start(data_dir: &Path, now_ms: u64) -> Vec<Paused> {
    let marks = Mark::ALL.into_iter();
    marks
        .flat_map(|mark| mark.pauses(data_dir, now_ms))
        .collect()
}

/// Creates the spare files at a node's start, and reports what its last run may have lost.
pub fn prepare(data_dir: &Path) {
    for mark in Mark::ALL {
        if !mark.spare_path(data_dir).exists() {
            // If this fails, `Mark::set` tries again, and reports its failure to whoever stops.
            let _ = mark.write_spare(data_dir, "");
        }
    }
    if Mark::UnsavedStop.is_set(data_dir) {
        // Manual: The node's last run ended before it could store a stop, so the node starts
        // [paused](docs/operate/policy.md#pause).
        tracing::error!("node.stop_lost: the node may have lost a stop, so it starts paused");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_reuses_its_spare_file_and_keeps_each_reason() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = temporary.path();
        let mark = Mark::Requested;
        let inode = || fs::metadata(mark.path(dir)).unwrap().ino();
        let reasons = || {
            Vec::from_iter(
                pauses_at_start(dir, 1)
                    .into_iter()
                    .map(|pause| pause.reason),
            )
        };
        for reason in ["a stolen\nlaptop", "upgrade", "upgrade"] {
            mark.set(dir, reason).unwrap();
        }
        assert_eq!(reasons(), ["a stolen laptop", "upgrade"]);

        let first = inode();
        mark.clear(dir);
        assert!(reasons().is_empty());
        mark.set(dir, "fraud").unwrap();
        assert_eq!(inode(), first);
        Mark::UnsavedStop.set(dir, "").unwrap();
        assert_eq!(reasons(), ["fraud", LOST_STOP]);
        assert!(mark.set(&dir.join("missing"), "").is_err());
    }

    #[test]
    fn a_mark_that_cannot_be_checked_is_not_an_operators_pause() {
        let not_a_directory = tempfile::NamedTempFile::new().unwrap();
        let pauses = Mark::Requested.pauses(not_a_directory.path(), 1);
        assert_eq!(pauses[0].client, Engine::THE_NODE);
        assert!(pauses[0].reason.contains("Check the disk"));
    }
}
