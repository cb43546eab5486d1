//! Measures the free space on a node's disks. A disk counts as full a little before writes would
//! fail, so that the node can stay up and store stops.

use std::collections::BTreeSet;
use std::fmt;
use std::fs::File;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

const MIB: u64 = 1 << 20;
const GIB: u64 = 1 << 30;

/// The number of tmpfs in statfs(2).
const TMPFS: i128 = 0x0102_1994;

/// What an operator does about a disk that is full or nearly full.
pub const DISK_ADVICE: &str = "Free some space on that disk or enlarge it, but do not delete the \
    node's files. See \"A full disk\" in docs/operate/server.md.";

/// The space on one file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// What a user other than root can still write.
    pub free_bytes: u64,
    total_bytes: u64,
    lacks_inodes: bool,
    is_in_memory: bool,
}

impl Space {
    /// Measures the file system of a directory, unless the directory cannot be opened or the file
    /// system reports no size.
    pub fn of(dir: &Path) -> Option<Self> {
        Self::of_open(&File::open(dir).ok()?)
    }

    fn of_open(dir: &File) -> Option<Self> {
        let system = rustix::fs::fstatfs(dir).ok()?;
        #[cfg(target_os = "linux")]
        let block_bytes = u64::try_from(i128::from(system.f_frsize)).ok()?;
        #[cfg(not(target_os = "linux"))]
        let block_bytes = u64::from(system.f_bsize);
        (system.f_blocks > 0).then(|| Self {
            free_bytes: system.f_bavail.saturating_mul(block_bytes),
            total_bytes: system.f_blocks.saturating_mul(block_bytes),
            lacks_inodes: system.f_files > 0 && system.f_ffree == 0,
            is_in_memory: i128::from(system.f_type) == TMPFS,
        })
    }

    /// The free space below which the disk counts as full. The reserves are measured in it too, so
    /// it is smaller where space is scarce.
    pub fn margin_bytes(self) -> u64 {
        match self.is_in_memory || self.total_bytes < GIB {
            true => MIB,
            false => 4 * MIB,
        }
    }

    /// Whether the disk has inodes left, and `count` times its margin of free bytes.
    pub fn has_margins(self, count: u64) -> bool {
        !self.lacks_inodes && self.free_bytes >= count * self.margin_bytes()
    }

    /// Whether a node may begin or resume its work. That takes more than it takes to continue, so
    /// that a released reserve is not mistaken for freed space.
    pub fn suffices(self) -> bool {
        self.has_margins(4)
    }

    /// Whether operators should be warned.
    pub fn is_low(self) -> bool {
        let plenty = if self.is_in_memory { 64 * MIB } else { GIB };
        self.free_bytes < plenty.min(self.total_bytes / 10) || !self.has_margins(8)
    }
}

impl fmt::Display for Space {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.lacks_inodes {
            return f.write_str("no free inodes");
        }
        write!(
            f,
            "{} of {} MiB free",
            self.free_bytes / MIB,
            self.total_bytes / MIB
        )
    }
}

/// The disks to which one node writes.
pub struct Disks {
    /// One open directory on each file system.
    dirs: Vec<(PathBuf, File)>,
    is_full: AtomicBool,
    /// The most free bytes that a test lets the node see.
    injected: Option<Arc<AtomicU64>>,
}

impl Disks {
    /// Leaves out directories that do not exist, because the node stores nothing there.
    pub fn of<'a>(
        dirs: impl Iterator<Item = &'a PathBuf>,
        injected: Option<Arc<AtomicU64>>,
    ) -> Self {
        let mut devices = BTreeSet::new();
        let dirs = dirs.filter_map(|path| {
            let dir = File::open(path).ok()?;
            let is_new = devices.insert(dir.metadata().ok()?.dev());
            is_new.then(|| (path.clone(), dir))
        });
        Self {
            dirs: dirs.collect(),
            is_full: true.into(),
            injected,
        }
    }

    /// The space that each disk has now, by its directory.
    pub fn spaces(&self) -> impl Iterator<Item = (&Path, Space)> {
        self.dirs.iter().filter_map(|(path, dir)| {
            let mut space = Space::of_open(dir)?;
            if let Some(most) = &self.injected {
                space.free_bytes = space.free_bytes.min(most.load(Ordering::Relaxed));
            }
            Some((path.as_path(), space))
        })
    }

    /// Whether the node may write anything but stops. It asks the system every time, because another
    /// program can fill a disk at any moment.
    pub fn has_room(&self) -> bool {
        let was_full = self.is_full.load(Ordering::Relaxed);
        let has_room = self.spaces().all(|(_, space)| match was_full {
            true => space.suffices(),
            false => space.has_margins(1),
        });
        self.is_full.store(!has_room, Ordering::Relaxed);
        has_room
    }

    /// Describes the disks that are low on space, if there are any.
    pub fn shortage(&self) -> Option<String> {
        let low = self.spaces().filter(|(_, space)| space.is_low());
        let low = Vec::from_iter(
            low.map(|(dir, space)| format!("the disk that holds {} has {space}", dir.display())),
        );
        (!low.is_empty()).then(|| low.join(", and "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_suits_the_size_of_the_disk() {
        for (total_bytes, is_in_memory, least) in [
            (500 * GIB, false, GIB),
            (5 * GIB, false, GIB / 2),
            (24 * GIB, true, 64 * MIB),
            (64 * MIB, true, 8 * MIB),
        ] {
            let space = |free_bytes, lacks_inodes| Space {
                free_bytes,
                total_bytes,
                lacks_inodes,
                is_in_memory,
            };
            assert!(!space(least, false).is_low());
            assert!(space(least - 1, false).is_low() && space(least - 1, false).suffices());
            assert!(!space(least, true).has_margins(1));
        }
    }
}
