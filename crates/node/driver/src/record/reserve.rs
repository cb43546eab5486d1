//! Reserves disk space, so that a node can store stops while its disk is full.
//!
//! - Blocks are allocated beyond the end of the journal's write-ahead log. Commits grow into them,
//!   and no other program can take them.
//! - A spare file holds the space that the node needs to open its stores. A start on a full disk
//!   releases half of that file.
//!
//! Not every file system can allocate in advance, so errors are ignored here. A node without a
//! reserve exits when a commit fails, and a [mark](super::pause_marks) keeps the stop.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_node_common::shared::disk::Space;
use quorate_node_common::shared::ticks;
use rustix::fs::{FallocateFlags, fallocate};

const TOP_UP_EVERY: Duration = Duration::from_secs(1);

fn spare_path(data_dir: &Path) -> PathBuf {
    data_dir.join(quorate_files::SPARE.with("space"))
}

/// Makes room for a start on a full disk. The other half remains for further starts.
pub fn release_for_start(data_dir: &Path) {
    if Space::of(data_dir).is_some_and(|space| !space.suffices()) {
        let spare = File::options().write(true).open(spare_path(data_dir));
        let _ = spare.and_then(|spare| spare.set_len(spare.metadata()?.len() / 2));
    }
}

/// The reserves of a node whose journal is open.
#[derive(Clone)]
pub(crate) struct Reserve {
    data_dir: PathBuf,
    /// The length of the write-ahead log when both reserves were last complete.
    complete_at: Option<u64>,
}

impl Reserve {
    /// Takes what the disk can spare.
    pub(crate) fn take(data_dir: PathBuf) -> Self {
        let mut reserve = Self {
            data_dir,
            complete_at: None,
        };
        if let Some(space) = Space::of(&reserve.data_dir) {
            // The node of another account may be starting on the same full disk.
            let _ = reserve.extend_wal(space.margin_bytes().min(space.free_bytes / 2));
        }
        reserve.top_up();
        reserve
    }

    /// Keeps the reserves complete for as long as the node runs.
    pub(crate) async fn keep(mut self) {
        loop {
            tokio::time::sleep(ticks::until_next(TOP_UP_EVERY)).await;
            if self.complete_at != self.wal_len() {
                tokio::task::block_in_place(|| self.top_up());
            }
        }
    }

    fn top_up(&mut self) {
        // The reserves take three margins, and must leave the four with which a node resumes.
        let Some(space) = Space::of(&self.data_dir).filter(|space| space.has_margins(7)) else {
            return;
        };
        self.complete_at = self.wal_len();
        let _ = self.extend_wal(space.margin_bytes());
        let _ = self.fill_spare(2 * space.margin_bytes());
    }

    fn wal_path(&self) -> PathBuf {
        self.data_dir.join(quorate_files::JOURNAL.write_ahead_log())
    }

    fn wal_len(&self) -> Option<u64> {
        Some(self.wal_path().metadata().ok()?.len())
    }

    /// SQLite does not notice this, because the file keeps its length and carries no locks.
    #[cfg(target_os = "linux")]
    fn extend_wal(&self, bytes: u64) -> io::Result<()> {
        let wal = File::options().write(true).open(self.wal_path())?;
        Ok(fallocate(
            &wal,
            FallocateFlags::KEEP_SIZE,
            wal.metadata()?.len(),
            bytes,
        )?)
    }

    #[cfg(not(target_os = "linux"))]
    fn extend_wal(&self, _: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn fill_spare(&self, bytes: u64) -> io::Result<()> {
        let spare = File::options()
            .create(true)
            .append(true)
            .open(spare_path(&self.data_dir))?;
        if spare.metadata()?.len() < bytes {
            fallocate(&spare, FallocateFlags::empty(), 0, bytes)?;
        }
        Ok(())
    }
}
