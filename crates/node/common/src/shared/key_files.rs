//! Notices when a key file no longer holds the key that the node has read from it. The node goes on
//! signing from memory, so the loss would otherwise show only at its next start.

use std::path::Path;

use parking_lot::Mutex;
use quorate_crypto::file;
use quorate_signer::KeySource;

/// Opens a key's files again, and returns whether they hold the key that is in memory.
type Compare = Box<dyn Fn(&KeySource) -> Result<bool, String> + Send + Sync>;

/// The key files of a node.
#[derive(Default)]
pub struct KeyFiles(Vec<KeyFile>);

struct KeyFile {
    name: &'static str,
    source: KeySource,
    compare: Compare,
    last: Mutex<Comparison>,
}

#[derive(Default)]
struct Comparison {
    /// The digest of the files that were compared, if they could be read.
    digest: Option<blake3::Hash>,
    problem: Option<String>,
}

impl KeyFiles {
    /// Adds a key, unless it is in a signer, which has its own checks.
    pub fn add<E: ToString>(
        &mut self,
        name: &'static str,
        source: &KeySource,
        compare: impl Fn(&KeySource) -> Result<bool, E> + Send + Sync + 'static,
    ) {
        if source.path().is_some() {
            self.0.push(KeyFile {
                name,
                source: source.clone(),
                compare: Box::new(move |source| compare(source).map_err(|why| why.to_string())),
                last: Mutex::default(),
            });
        }
    }

    /// Compares every file with its key. This blocks.
    pub(crate) fn check(&self) {
        self.0.iter().for_each(KeyFile::check);
    }

    /// What the last check has found, with one sentence for each key.
    pub(crate) fn problems(&self) -> Vec<String> {
        let files = self.0.iter();
        files
            .filter_map(|file| file.last.lock().problem.clone())
            .collect()
    }
}

impl KeyFile {
    fn check(&self) {
        let digest = self.digest();
        // Opening a keystore takes a second, so files that have not changed are not opened again.
        if digest.is_some() && digest == self.last.lock().digest {
            return;
        }
        let cause = match (self.compare)(&self.source) {
            Ok(true) => None,
            Ok(false) => Some(format!("{} now holds another key", self.source)),
            Err(why) => Some(why),
        };
        // If a file was written meanwhile, the result may not belong to this digest.
        if digest != self.digest() {
            return;
        }
        let problem = cause.map(|cause| {
            format!(
                "{} is still in the node's memory, but a restart would not find it: {cause}",
                self.name
            )
        });
        *self.last.lock() = Comparison { digest, problem };
    }

    fn digest(&self) -> Option<blake3::Hash> {
        let KeySource::File { path, password } = &self.source else {
            return None;
        };
        let mut hasher = blake3::Hasher::new();
        for path in [path].into_iter().chain(password) {
            hasher.update(&file::read_secret(path).ok()?);
        }
        Some(hasher.finalize())
    }
}

/// The digest of a secret that has no public key, without the white space around it.
pub fn secret_digest(path: &Path) -> Result<blake3::Hash, file::FileError> {
    Ok(blake3::hash(file::read_secret(path)?.trim_ascii()))
}
