//! Shows which version of each reloadable file is in force. On Kubernetes, a changed file reaches
//! the pod a minute or so after the operator's command has returned.

use std::path::Path;

use aws_lc_rs::digest::{SHA256, digest};

use super::Meter;

/// No larger file is accepted as a policy or an address book.
const MOST_BYTES: u64 = 8 << 20;

/// What `sha256sum` prints for a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checksum(String);

impl Checksum {
    /// The SHA-256 digest of a file's contents.
    pub fn of(contents: &[u8]) -> Self {
        Self(hex::encode(digest(&SHA256, contents)))
    }

    /// Returns `None` for a file that cannot be read, which the file's loader reports.
    pub fn read(path: &Path) -> Option<Self> {
        let file = path.metadata().ok()?;
        if !file.is_file() || file.len() > MOST_BYTES {
            return None;
        }
        Some(Self::of(&std::fs::read(path).ok()?))
    }
}

impl Meter {
    /// Notes the version of a file that now applies, or that none applies.
    pub fn put_in_force(&self, file: &'static str, checksum: Option<Checksum>) {
        let mut files = self.files.lock();
        if let Some(earlier) = files.remove(file) {
            self.file_info.remove([file.to_owned(), earlier.0]);
        }
        if let Some(checksum) = checksum {
            files.insert(file, checksum.clone());
            self.file_info.of([file.to_owned(), checksum.0]).set(1.0);
        }
    }
}
