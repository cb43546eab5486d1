//! Defines what a backup is, for `quorate backup` and `quorate restore`.
//!
//! A backup has a manifest, the two databases, and the trustee's other files under their full
//! paths. It is either a directory without secrets, or a tar archive that is encrypted with age.
//! The backups of further accounts follow below `accounts/NAME`, in the same form.
//! Earlier releases wrote a directory with only the databases.

pub(crate) mod age;
pub(crate) mod check;
pub(crate) mod gather;
mod keys;
mod named;
mod place;
mod relocation;
pub(crate) mod staged;

use std::collections::BTreeMap;
use std::io::{BufRead as _, Write as _};
use std::path::{Component, Path, PathBuf};

use quorate_files::{LAST_BACKUP, danger};
use quorate_node::Config;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::contexts::Contexts;
use check::Verdict;
use named::NamedFiles;
pub(crate) use place::Place;

/// The name of the manifest, which comes first in an archive.
pub(crate) const MANIFEST: &str = "backup.json";

/// The extension of a backup that has failed its check, so that no rotation counts it as a good one.
pub(crate) const INCOMPLETE: &str = "incomplete";

/// Describes a backup.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) node_id: String,
    pub(crate) cluster_id: String,
    pub(crate) account: Option<String>,
    /// The accounts whose backups follow this one.
    #[serde(default)]
    pub(crate) further: Vec<String>,
    pub(crate) made_ms: Option<u64>,
    /// The node's [`key_digests`] at that time.
    #[serde(default)]
    pub(crate) keys: Vec<String>,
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
    /// What the configuration and the environment named. Releases before 0.3.0 did not record it.
    pub(crate) named: Option<NamedFiles>,
    /// What the check found when the backup was made.
    #[serde(default)]
    pub(crate) verdict: Verdict,
}

impl Manifest {
    /// Records the backup's time and keys in the data directory, for `status` and `doctor`.
    pub(crate) fn record_time(&self) -> anyhow::Result<()> {
        if let Some(time) = self
            .made_ms
            .and_then(|it| quorate_date::Style::Iso.format(it))
        {
            let mut file = tempfile::NamedTempFile::with_suffix_in(".tmp", &self.data_dir)?;
            writeln!(file, "{time}\n{}", self.keys.join(" "))?;
            Place::of(&self.data_dir)?
                .with_mode(0o644)
                .apply(file.as_file())?;
            // A rename follows no link that the node's user has left for root.
            file.persist(self.data_dir.join(LAST_BACKUP))?;
        }
        Ok(())
    }

    /// Finds what a relative path of the configuration meant. A backup does not record the
    /// directory from which it counted.
    fn resolve(&self, written: &Path) -> PathBuf {
        let mut parts = Vec::from_iter(written.components());
        parts.retain(|part| *part != Component::CurDir);
        let tail = parts.rsplit(|part| *part == Component::ParentDir).next();
        let tail = PathBuf::from_iter(tail.unwrap_or_default());
        let beside = self.config.with_file_name(&tail);
        let files = self.files.keys().chain(self.left_out.keys());
        let found = files
            .chain(self.dirs.keys())
            .filter(|path| path.ends_with(&tail))
            .min_by_key(|path| **path != beside);
        found.cloned().unwrap_or(written.to_owned())
    }

    /// One line for each file that the backup lacks.
    pub(crate) fn lacks(&self) -> Vec<String> {
        let all = self.left_out.iter();
        all.map(|(path, why)| format!("{}: {why}", path.display()))
            .collect()
    }
}

/// The digests of the signing keys that are in readable files.
pub(crate) fn key_digests(config: &Config) -> Vec<String> {
    let names = [
        "keys.vote_key_path",
        "keys.node_key_path",
        "keys.chain_key_path",
        "chain.key_path",
        "chain.wallet_key_path",
    ];
    let digest = |name: &str| digest_of(Path::new(config.chain.settings.text(name)?)).ok();
    names.into_iter().filter_map(digest).collect()
}

/// The directory of a further account within a backup.
pub(crate) fn dir_of(account: &str) -> PathBuf {
    Path::new("accounts").join(account)
}

/// The JSON of a backup or a restore: the first account's fields, and those of all in `accounts`.
pub(crate) fn summary(accounts: Vec<Value>) -> Value {
    let mut json = accounts.first().cloned().unwrap_or_default();
    if accounts.len() > 1 {
        json["accounts"] = accounts.into();
    }
    json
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
