//! Stores the first-start record of [`quorate_pbft::Past`]. The file is in the directory of the PBFT
//! votes, so that it is lost with them and is in no backup.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use quorate_crypto::file;

/// The directory of a node's PBFT votes.
pub fn dir(data_dir: &Path) -> PathBuf {
    data_dir.join(quorate_files::PBFT)
}

/// A record that cannot be read counts as lost.
pub fn read(dir: &Path) -> Option<u64> {
    fs::read_to_string(dir.join(quorate_files::FIRST_START))
        .ok()?
        .trim()
        .parse()
        .ok()
}

/// Records that `dir` has every vote of the instances that begin at this segment or later.
///
/// # Errors
/// The directory or the file cannot be written.
pub fn write(dir: &Path, segment: u64) -> io::Result<()> {
    file::create_private_dir(dir).map_err(io::Error::other)?;
    let path = dir.join(quorate_files::FIRST_START);
    file::write_atomic(&path, format!("{segment}\n").as_bytes(), file::PUBLIC)
        .map_err(io::Error::other)?;
    // The node's user must be able to read what root has written, whatever root's umask is.
    fs::set_permissions(path, Permissions::from_mode(file::PUBLIC))
}
