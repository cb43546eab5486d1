//! Reads and writes the files that the user names on the command line, and turns errors into a
//! [`Failure`] with the right exit code.

use std::path::{Path, PathBuf};

use quorate_crypto::file;

use crate::failure::{Failure, Outcome};

/// Writes a world-readable file atomically, and creates its parent directories. The path `-` means
/// standard output.
///
/// # Errors
/// When the directory or the file cannot be written.
pub fn write_atomically(path: &Path, bytes: &[u8]) -> Outcome {
    if path == Path::new("-") {
        crate::output::write_file(bytes);
        return Ok(());
    }
    if let Some(parent) = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty())
    {
        std::fs::create_dir_all(parent)
            .map_err(|e| Failure::failed(format!("cannot create {}: {e}", parent.display())))?;
    }
    file::write_atomic(path, bytes, file::PUBLIC).map_err(Failure::failed)
}

/// Reads a file whole.
///
/// # Errors
/// When it cannot be read.
pub fn read(path: &Path) -> Outcome<Vec<u8>> {
    file::read(path).map_err(Failure::usage)
}

/// Reads a text file, in UTF-8 or as Windows saves it.
///
/// # Errors
/// When it cannot be read.
pub fn read_text(path: &Path) -> Outcome<String> {
    file::read_text(path).map_err(Failure::usage)
}

/// Makes a path absolute, for files that will later be read from another working directory.
pub fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}
