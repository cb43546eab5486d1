//! Keeps the engine's policy in step with the trustee's files, and runs the policy's programs.
//!
//! | the policy file | at the start | later |
//! |---|---|---|
//! | is valid | it is in force | it replaces the policy in force |
//! | has a mistake | everything is refused | the policy in force stays, with an alert |
//! | is missing, and the node needs one | everything is refused | the policy in force stays, with an alert |
//! | is missing otherwise | there is no policy | there is no policy |
//!
//! A node needs a policy once it has had one, or if its configuration names the file.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_engine::{Event, Mandate};
use tokio::task::{JoinSet, spawn_blocking};

use super::file::{Loaded, load};
use super::program::Desk;
use crate::config::PolicyFile;
use crate::record::journal::SharedJournal;

const EVERY: Duration = Duration::from_millis(500);

/// A file with a mistake is read again after so many looks, because the mistake may be in another
/// file that it names.
const RETRY_AFTER: u32 = 10;

/// The inode, size and time of change of each file that exists.
type Stamps = Vec<Option<(u64, u64, i64, i64)>>;

/// The task that follows the files.
pub(crate) struct Keeper {
    file: PolicyFile,
    journal: SharedJournal,
    desk: Desk,
    /// The other files that the policy in force names.
    others: Vec<PathBuf>,
    /// The files as they were before they were last read.
    read: Stamps,
    programs: JoinSet<()>,
}

impl Keeper {
    /// Reads the files for the first time, and returns what the engine must start with.
    pub(crate) async fn start(file: PolicyFile, journal: SharedJournal, desk: Desk) -> Mandate {
        let mut keeper = Self {
            file,
            journal,
            desk,
            others: Vec::new(),
            read: Vec::new(),
            programs: JoinSet::new(),
        };
        let loaded = keeper.load().await;
        let mandate = keeper.mandate(&loaded);
        keeper.adopt(loaded);
        tokio::spawn(keeper.run());
        mandate
    }

    fn stamps(&self) -> Stamps {
        let own = [&self.file.path, self.desk.book.path()];
        let paths = own
            .into_iter()
            .chain(self.others.iter().map(PathBuf::as_path));
        let files = paths.map(|path| path.metadata().ok());
        files
            .map(|it| it.map(|it| (it.ino(), it.len(), it.ctime(), it.ctime_nsec())))
            .collect()
    }

    async fn load(&mut self) -> Result<Option<Loaded>, String> {
        self.read = self.stamps();
        let (file, journal) = (self.file.clone(), self.journal.clone());
        let book = self.desk.book.path().to_owned();
        let loaded = spawn_blocking(move || {
            let is_missing = file
                .path
                .symlink_metadata()
                .is_err_and(|it| it.kind() == ErrorKind::NotFound);
            let has_had = journal
                .lock()
                .has_had_policy()
                .map_err(|it| it.to_string())?;
            if is_missing && !file.is_required && !has_had {
                return Ok(None);
            }
            let loaded = load(&file.path, &book).map_err(|it| it.to_string())?;
            if !has_had {
                journal.lock().note_policy().map_err(|it| it.to_string())?;
            }
            Ok(Some(loaded))
        });
        loaded.await.map_err(|error| error.to_string())?
    }

    fn mandate(&self, loaded: &Result<Option<Loaded>, String>) -> Mandate {
        let known = match loaded {
            Ok(Some(loaded)) => loaded.known.clone(),
            _ => self.desk.book.current().unwrap_or_default().addresses(),
        };
        let policy = loaded
            .as_ref()
            .map(|it| it.as_ref().map(|it| it.policy.clone()));
        Mandate {
            policy: policy.map_err(String::clone),
            known: Arc::new(known.into_iter().collect()),
        }
    }

    /// Reports the result of reading, and starts the programs of a new policy.
    fn adopt(&mut self, loaded: Result<Option<Loaded>, String>) {
        self.desk.oversight.loaded(&loaded);
        let Ok(Some(loaded)) = loaded else { return };
        self.others = loaded.files;
        self.read.truncate(2);
        self.read.extend(self.stamps().into_iter().skip(2));
        if !loaded.policy.only_reports {
            for watcher in loaded.watchers {
                self.programs.spawn(watcher.run(self.desk.clone()));
            }
            for callback in loaded.callbacks {
                self.programs.spawn(callback.run(self.desk.clone()));
            }
        }
    }

    async fn run(mut self) {
        let mut seen = self.stamps();
        for look in (0..RETRY_AFTER).cycle() {
            tokio::time::sleep(EVERY).await;
            // A file that is still being written could lack its last limits and yet be valid.
            let is_still = std::mem::replace(&mut seen, self.stamps()) == seen;
            let is_due = seen != self.read || look == 0 && self.desk.oversight.has_error();
            if !is_still || !is_due {
                continue;
            }
            let loaded = self.load().await;
            if self.stamps() != seen {
                self.read.clear();
                continue;
            }
            if loaded.is_ok() {
                self.programs.shutdown().await;
                let event = Event::Mandate(self.mandate(&loaded));
                if self.desk.mailbox.event(event).await.is_err() {
                    return;
                }
            }
            self.adopt(loaded);
        }
    }
}
