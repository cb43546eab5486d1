//! Defines what a backup is, for `quorate backup` and `quorate restore`.
//!
//! A backup has a manifest, the two databases, and the trustee's other files under their full
//! paths. It is either a directory without secrets, or a tar archive that is encrypted with age.
//! Earlier releases wrote a directory with only the databases.

pub(crate) mod age;
pub(crate) mod gather;
mod place;

use std::collections::BTreeMap;
use std::io::BufRead as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use crate::contexts::Contexts;
pub(crate) use place::Place;

/// The name of the manifest, which comes first in an archive.
pub(crate) const MANIFEST: &str = "backup.json";

/// Describes a backup.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) node_id: String,
    pub(crate) cluster_id: String,
    pub(crate) made_ms: Option<u64>,
    pub(crate) config: PathBuf,
    pub(crate) data_dir: PathBuf,
    pub(crate) listen_addr: String,
    /// `data_dir`, and every directory above it or above a file.
    pub(crate) dirs: BTreeMap<PathBuf, Place>,
    pub(crate) files: BTreeMap<PathBuf, Place>,
    /// The BLAKE3 digest of everything else in the backup, by its name there.
    pub(crate) digests: BTreeMap<PathBuf, String>,
    /// The trustee's files that the backup lacks, each with the reason.
    pub(crate) left_out: BTreeMap<PathBuf, String>,
    pub(crate) contexts: Contexts,
}

impl Manifest {
    /// One line for each file that the backup lacks.
    pub(crate) fn lacks(&self) -> Vec<String> {
        let all = self.left_out.iter();
        all.map(|(path, why)| format!("{}: {why}", path.display()))
            .collect()
    }
}

/// The name that the file with this absolute path has in a backup.
pub(crate) fn name_of(path: &Path) -> PathBuf {
    Path::new("files").join(path.strip_prefix("/").unwrap_or(path))
}

pub(crate) fn digest_of(file: &Path) -> std::io::Result<String> {
    let mut hasher = blake3::Hasher::new();
    let mut reader = std::io::BufReader::with_capacity(1 << 16, std::fs::File::open(file)?);
    loop {
        let chunk = reader.fill_buf()?;
        let length = chunk.len();
        if length == 0 {
            return Ok(hasher.finalize().to_string());
        }
        hasher.update(chunk);
        reader.consume(length);
    }
}
