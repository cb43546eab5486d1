//! Detects whether files have changed since they were read, by comparing their metadata.

use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;

/// The metadata of several files, for comparison with a later state.
pub(crate) type Stamps = Vec<Option<Stamp>>;

/// One file: device, inode, length, and when it and its entry changed, in seconds and
/// nanoseconds.
pub(crate) type Stamp = (u64, u64, u64, (i64, i64), (i64, i64));

/// Reads the files' metadata. Follows symbolic links, so that a link that now points to a different
/// file counts as a change.
pub(crate) fn stamps<'a>(files: impl IntoIterator<Item = Option<&'a PathBuf>>) -> Stamps {
    let stamp = |path: &PathBuf| {
        let of = std::fs::metadata(path).ok()?;
        let changed = (of.mtime(), of.mtime_nsec());
        let moved = (of.ctime(), of.ctime_nsec());
        Some((of.dev(), of.ino(), of.len(), changed, moved))
    };
    let files = files.into_iter();
    files.map(|path| path.and_then(stamp)).collect()
}
