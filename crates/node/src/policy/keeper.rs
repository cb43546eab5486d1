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
//!
//! The policy that stays in force still follows the address book. If it cannot be read with the
//! changed book either, it keeps its old addresses and approves nothing automatically. The
//! removal of an added payee applies even then.

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_engine::policy::Verdict;
use quorate_engine::{Event, Mandate};
use quorate_protocol::wire::PayeeProposal;
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};

use super::file::{Loaded, load_with, sentence};
use super::permit;
use super::program::Desk;
use crate::config::PolicyFile;
use crate::payments::book::Book;
use crate::record::journal::SharedJournal;
use crate::shared::human::utc;

const EVERY: Duration = Duration::from_millis(500);

/// A file with a mistake is read again after so many looks, because the mistake may be in another
/// file that it names.
const RETRY_AFTER: u32 = 10;

/// The policy, the address book and the permit.
const OWN_FILES: usize = 3;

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
    in_force: Option<InForce>,
}

/// The policy in force, and what it was read from.
struct InForce {
    mandate: Mandate,
    text: String,
    book: CurrentBook,
    /// The last book with which the text could be read.
    readable: CurrentBook,
}

type CurrentBook = Result<Arc<Book>, String>;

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
            in_force: None,
        };
        let (book, loaded) = keeper.load().await;
        let mandate = keeper.mandate(&loaded);
        keeper.desk.oversight.read(loaded.as_ref().err());
        keeper.adopt(loaded.ok().flatten(), &mandate, book);
        let added = keeper.desk.book.added.subscribe();
        tokio::spawn(keeper.run(added));
        mandate
    }

    fn stamps(&self) -> Stamps {
        let permit = permit::path(&self.file.path);
        let own: [_; OWN_FILES] = [&self.file.path, self.desk.book.path(), &permit];
        let paths = own
            .into_iter()
            .chain(self.others.iter().map(PathBuf::as_path));
        let files = paths.map(|path| path.metadata().ok());
        files
            .map(|it| it.map(|it| (it.ino(), it.len(), it.ctime(), it.ctime_nsec())))
            .collect()
    }

    async fn load(&mut self) -> (CurrentBook, Result<Option<Loaded>, String>) {
        self.read = self.stamps();
        let (file, journal) = (self.file.clone(), self.journal.clone());
        let file_of_book = self.desk.book.clone();
        let book = spawn_blocking(move || file_of_book.current()).await;
        let book = book.unwrap_or_else(|error| Err(error.to_string()));
        let (current, seen) = (book.clone(), self.desk.book.seen());
        let loaded = spawn_blocking(move || {
            journal
                .lock()
                .note_payees(&seen)
                .map_err(|it| it.to_string())?;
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
            let mut loaded = load_with(&file.path, current, None).map_err(|it| it.to_string())?;
            if let Some(rule) = permit::rule(&file.path) {
                let text = format!(
                    "Your operator has allowed one particular change of the trustees' shared rules until {}.",
                    utc(rule.until_ms.unwrap_or_default())
                );
                loaded.sentences.rules.insert(0, sentence("", text));
                Arc::make_mut(&mut loaded.policy).rules.insert(0, rule);
            }
            if !has_had {
                journal.lock().note_policy().map_err(|it| it.to_string())?;
            }
            Ok(Some(loaded))
        });
        (
            book,
            loaded.await.unwrap_or_else(|error| Err(error.to_string())),
        )
    }

    fn mandate(&self, loaded: &Result<Option<Loaded>, String>) -> Mandate {
        let known = match loaded {
            Ok(Some(loaded)) => loaded.known.clone(),
            _ => self.desk.book.current_or_empty().addresses(),
        };
        let policy = loaded
            .as_ref()
            .map(|it| it.as_ref().map(|it| it.policy.clone()));
        Mandate {
            policy: policy.map_err(String::clone),
            known: Arc::new(known.into_iter().collect()),
        }
    }

    /// Reads the policy in force again with a changed address book. Returns `None` if nothing changes.
    async fn follow_book(&mut self, book: &CurrentBook) -> Option<(Mandate, Option<Loaded>)> {
        let identity = |it: &CurrentBook| it.as_ref().ok().map(|it| Arc::as_ptr(it).addr());
        let in_force = self.in_force.as_mut()?;
        let reduced = self
            .desk
            .book
            .after_removals(in_force.readable.as_ref().ok()?);
        if reduced.is_none() && identity(&in_force.book) == identity(book) {
            return None;
        }
        in_force.book = book.clone();
        let (mut mandate, text) = (in_force.mandate.clone(), in_force.text.clone());
        let path = self.file.path.clone();
        let read = |book: CurrentBook| {
            let (path, text) = (path.clone(), text.clone());
            spawn_blocking(move || load_with(&path, book, Some(text)))
        };
        if let Ok(Ok(loaded)) = read(book.clone()).await {
            let loaded = Ok(Some(loaded));
            return Some((self.mandate(&loaded), loaded.ok()?));
        }
        if let Some(reduced) = reduced {
            let Ok(Ok(loaded)) = read(Ok(reduced.clone())).await else {
                let why = "a payee was removed, and the previous policy cannot be read again";
                return Some((self.mandate(&Err(why.to_owned())), None));
            };
            mandate = self.mandate(&Ok(Some(loaded)));
            let in_force = self.in_force.as_mut()?;
            (in_force.mandate, in_force.readable) = (mandate.clone(), Ok(reduced));
        }
        let rules = &mut Arc::make_mut(mandate.policy.as_mut().ok()?.as_mut()?).rules;
        for rule in rules.iter_mut().filter(|it| it.verdict == Verdict::Approve) {
            rule.verdict = Verdict::Allow;
        }
        Some((mandate, None))
    }

    /// Reports what the engine has been given, and starts the programs of a new policy.
    fn adopt(&mut self, loaded: Option<Loaded>, mandate: &Mandate, book: CurrentBook) {
        self.desk.oversight.adopted(loaded.as_ref());
        let Some(loaded) = loaded else { return };
        self.in_force = Some(InForce {
            mandate: mandate.clone(),
            text: loaded.text,
            readable: book.clone(),
            book,
        });
        self.others = loaded.files;
        self.read.truncate(OWN_FILES);
        self.read.extend(self.stamps().into_iter().skip(OWN_FILES));
        if !loaded.policy.only_reports {
            for watcher in loaded.watchers {
                self.programs.spawn(watcher.run(self.desk.clone()));
            }
            for callback in loaded.callbacks {
                self.programs.spawn(callback.run(self.desk.clone()));
            }
        }
    }

    async fn run(mut self, mut added: watch::Receiver<Vec<PayeeProposal>>) {
        let mut seen = self.stamps();
        for look in (0..RETRY_AFTER).cycle() {
            // A change of the added payees applies at once, unless a file has just changed too.
            let is_early = tokio::time::timeout(EVERY, added.changed()).await.is_ok();
            if is_early && std::mem::take(&mut self.read) != seen {
                continue;
            }
            // A file that is still being written could lack its last limits and yet be valid.
            let is_still = std::mem::replace(&mut seen, self.stamps()) == seen;
            let is_due = seen != self.read || look == 0 && self.desk.oversight.has_error();
            if !is_still || !is_due {
                continue;
            }
            let (book, loaded) = self.load().await;
            if self.stamps() != seen {
                self.read.clear();
                continue;
            }
            let error = loaded.as_ref().err().cloned();
            let next = match error {
                None => Some((self.mandate(&loaded), loaded.ok().flatten())),
                Some(_) => self.follow_book(&book).await,
            };
            if let Some((mandate, loaded)) = next {
                self.programs.shutdown().await;
                if self
                    .desk
                    .mailbox
                    .event(Event::Mandate(mandate.clone()))
                    .await
                    .is_err()
                {
                    return;
                }
                self.adopt(loaded, &mandate, book);
            }
            self.desk.oversight.read(error.as_ref());
        }
    }
}
