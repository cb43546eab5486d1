//! Remembers that a write of this process has failed, in whichever store.
//!
//! After a failed flush, Linux drops the data but keeps showing it to readers, and the next flush
//! succeeds. No retry can therefore be trusted. Every store passes its errors to [`note`], and a
//! node exits when [`first`] has one, whatever the store's caller has made of that error.

use std::io;
use std::path::Path;
use std::sync::OnceLock;

use rusqlite::{Error, ffi};

static FIRST: OnceLock<String> = OnceLock::new();

/// The number of an input/output error on Linux and macOS. It has no [`io::ErrorKind`].
const EIO: i32 = 5;

/// Describes the first write that has failed.
pub fn first() -> Option<&'static str> {
    FIRST.get().map(String::as_str)
}

/// Remembers a store's error if it is a failed write or flush.
pub fn note(store: &str, error: &Error) {
    let failures = [
        ffi::SQLITE_IOERR_WRITE,
        ffi::SQLITE_IOERR_FSYNC,
        ffi::SQLITE_IOERR_DIR_FSYNC,
        ffi::SQLITE_IOERR_TRUNCATE,
        ffi::SQLITE_IOERR_DELETE,
    ];
    if has_code(error, &failures) {
        FIRST.get_or_init(|| format!("cannot write {store}: {error}"));
    }
}

/// Remembers that a store which is not a SQLite file could not be written.
pub fn note_file(path: &Path, error: &io::Error) {
    FIRST.get_or_init(|| format!("cannot write {}: {error}", path.display()));
}

/// Whether the disk has refused or lost a write, as opposed to a file being locked or damaged.
pub fn is_disk_failure(error: &io::Error) -> bool {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    [FileTooLarge, QuotaExceeded, ReadOnlyFilesystem, StorageFull].contains(&error.kind())
        || error.raw_os_error() == Some(EIO)
}

/// Whether SQLite found no space. It has then undone the transaction before any flush, so the
/// transaction can safely be repeated.
pub fn is_want_of_room(error: &Error) -> bool {
    has_code(error, &[ffi::SQLITE_FULL, ffi::SQLITE_IOERR_SHMSIZE])
}

fn has_code(error: &Error, codes: &[i32]) -> bool {
    error
        .sqlite_error()
        .is_some_and(|error| codes.contains(&error.extended_code.get()))
}
