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
//!
//! Each policy reaches the engine together with the tokens that `decimals` holds.

mod decimals;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_engine::policy::Verdict;
use quorate_engine::{Event, LoadedPolicy};
use quorate_node_common::config::PolicyFile;
use quorate_node_common::monitoring::metrics::Checksum;
use quorate_node_common::shared::human::utc;
use quorate_node_common::shared::mailbox::Gone;
use quorate_node_driver::record::journal::SharedJournal;
use quorate_protocol::payment::Address;
use quorate_protocol::wire::PayeeProposal;
use quorate_tasks::{Handle, Task, spawn};
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use self::decimals::Verifier;
use super::file::{Loaded, load_with, sentence};
use super::permit;
use super::program::ProgramContext;
use super::watcher::Watcher;
use crate::payments::book::Book;

const EVERY: Duration = Duration::from_millis(500);

/// A file with a mistake is read again after so many looks, because the mistake may be in another
/// file that it names.
const RETRY_AFTER: u32 = 10;

/// The policy, the address book and the permit.
const OWN_FILES: usize = 3;

/// The inode, size and time of change of each file that exists.
type Stamps = Vec<Option<(u64, u64, i64, i64)>>;

/// The task that follows the files.
pub(crate) struct PolicyLoader {
    file: PolicyFile,
    journal: SharedJournal,
    context: ProgramContext,
    /// The other files that the policy in force names.
    others: Vec<PathBuf>,
    /// The files as they were before they were last read.
    read: Stamps,
    checksums: Checksums,
    /// The running watchers and callbacks.
    programs: Vec<Handle>,
    in_force: Option<InForce>,
    verifier: Verifier,
    /// What the engine was last given.
    given: LoadedPolicy,
    /// The watchers that have not been started, and the token that each watcher pays.
    waiting: Vec<Watcher>,
    paid_tokens: BTreeMap<String, Address>,
}

/// The policy in force, and what it was read from.
struct InForce {
    loaded_policy: LoadedPolicy,
    text: String,
    book: CurrentBook,
    /// The last book with which the text could be read.
    readable: CurrentBook,
}

/// These are taken before the files are loaded, so they are never newer than what is in force.
#[derive(Default)]
struct Checksums {
    policy: Option<Checksum>,
    book: Option<Checksum>,
}

type CurrentBook = Result<Arc<Book>, String>;

impl PolicyLoader {
    /// Reads the files for the first time, and returns what the engine must start with.
    pub(crate) async fn start(
        file: PolicyFile,
        journal: SharedJournal,
        context: ProgramContext,
    ) -> LoadedPolicy {
        let mut loader = Self {
            file,
            journal,
            verifier: Verifier::new(context.assessor.clone()),
            given: LoadedPolicy::default(),
            waiting: Vec::new(),
            paid_tokens: BTreeMap::new(),
            context,
            others: Vec::new(),
            read: Vec::new(),
            checksums: Checksums::default(),
            programs: Vec::new(),
            in_force: None,
        };
        let (book, loaded) = loader.load().await;
        loader.given = loader.loaded_policy(&loaded);
        loader.context.oversight.read(loaded.as_ref().err());
        if loaded.is_ok() {
            loader.report_policy();
            loader.report_book(&book);
        }
        let loaded = loaded.ok().flatten();
        loader.note_readmissions(&book, 0).await;
        loader.list_tokens(&book, loaded.as_ref()).await;
        loader.hold_tokens();
        let loaded_policy = loader.given.clone();
        loader.adopt(loaded, book);
        let added = loader.context.assessor.book.added.subscribe();
        // Without this task, the engine would go on approving under a policy that its operator has
        // replaced. A restart would lose the policy that stays in force while its file has a mistake.
        spawn("policy loader", Task::vital(loader.run(added)));
        loaded_policy
    }

    fn stamps(&self) -> Stamps {
        let permit = permit::path(&self.file.path);
        let own: [_; OWN_FILES] = [&self.file.path, self.context.assessor.book.path(), &permit];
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
        let policy_path = self.file.path.clone();
        let book_path = self.context.assessor.book.path().to_owned();
        let checksums = spawn_blocking(move || Checksums {
            policy: Checksum::read(&policy_path),
            book: Checksum::read(&book_path),
        });
        self.checksums = checksums.await.unwrap_or_default();
        let (file, journal) = (self.file.clone(), self.journal.clone());
        let file_of_book = self.context.assessor.book.clone();
        let book = spawn_blocking(move || file_of_book.current()).await;
        let book = book.unwrap_or_else(|error| Err(error.to_string()));
        let (current, seen) = (book.clone(), self.context.assessor.book.seen());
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

    fn loaded_policy(&self, loaded: &Result<Option<Loaded>, String>) -> LoadedPolicy {
        let known = match loaded {
            Ok(Some(loaded)) => loaded.known.clone(),
            _ => self.context.assessor.book.current_or_empty().addresses(),
        };
        let policy = loaded
            .as_ref()
            .map(|it| it.as_ref().map(|it| it.policy.clone()));
        LoadedPolicy {
            policy: policy.map_err(String::clone),
            known: Arc::new(known.into_iter().collect()),
            held_tokens: Vec::new(),
        }
    }

    /// Tells the verifier what has been read. A file that cannot be read keeps its earlier tokens.
    async fn list_tokens(&mut self, book: &CurrentBook, loaded: Option<&Loaded>) {
        if let Ok(book) = book {
            self.verifier.of_book = book.tokens();
        }
        if let Some(loaded) = loaded {
            self.verifier.of_policy.clone_from(&loaded.tokens);
        }
        self.verifier.await_first_answers().await;
    }

    /// Puts the held tokens into the loaded policy. Returns whether they have changed.
    fn hold_tokens(&mut self) -> bool {
        let enforces = matches!(&self.given.policy, Ok(Some(policy)) if !policy.only_reports);
        let held = self.verifier.held(enforces);
        self.context.oversight.hold_tokens(&held);
        std::mem::replace(&mut self.given.held_tokens, held) != self.given.held_tokens
    }

    /// Gives the engine the same policy again if other tokens are held now.
    async fn follow_tokens(&mut self) -> Result<(), Gone> {
        if self.hold_tokens() {
            let event = Event::LoadedPolicy(self.given.clone());
            self.context.node.mailbox.event(event).await?;
            self.start_watchers();
        }
        Ok(())
    }

    /// A watcher whose token is held does not start, because it would request wrong amounts.
    fn start_watchers(&mut self) {
        for watcher in std::mem::take(&mut self.waiting) {
            let token = self.paid_tokens.get(&watcher.name);
            let mut all = self.given.held_tokens.iter();
            if let Some(held) = all.find(|held| Some(&held.address) == token) {
                let why = Some(held.why.clone());
                self.context.oversight.program(&watcher.name, 0, why);
                self.waiting.push(watcher);
            } else {
                let task =
                    Task::restarted(&self.context, move |context| watcher.clone().run(context));
                self.programs.push(spawn("watcher", task).owned());
            }
        }
    }

    /// Stores since when the book has the addresses of stopped payees. The log's time counts too, so
    /// that a slow clock does not make an earlier request look like a later one.
    async fn note_readmissions(&mut self, book: &CurrentBook, log_ms: u64) {
        let Ok(book) = book.clone() else { return };
        let now_ms = self.context.node.clock.wall_ms().max(log_ms);
        let is_listed = move |address: &str| book.name(&Address::canonical(address)).is_some();
        let noted = self
            .journal
            .run(move |journal| journal.note_readmissions(is_listed, now_ms));
        // Without this record, every request for such an address needs a person.
        let _ = noted.await;
    }

    /// Reads the policy in force again with a changed address book. Returns `None` if nothing changes.
    async fn follow_book(&mut self, book: &CurrentBook) -> Option<(LoadedPolicy, Option<Loaded>)> {
        let identity = |it: &CurrentBook| it.as_ref().ok().map(|it| Arc::as_ptr(it).addr());
        let in_force = self.in_force.as_mut()?;
        let reduced = self
            .context
            .assessor
            .book
            .after_removals(in_force.readable.as_ref().ok()?);
        if reduced.is_none() && identity(&in_force.book) == identity(book) {
            return None;
        }
        in_force.book = book.clone();
        let (mut loaded_policy, text) = (in_force.loaded_policy.clone(), in_force.text.clone());
        let path = self.file.path.clone();
        let read = |book: CurrentBook| {
            let (path, text) = (path.clone(), text.clone());
            spawn_blocking(move || load_with(&path, book, Some(text)))
        };
        if let Ok(Ok(loaded)) = read(book.clone()).await {
            let loaded = Ok(Some(loaded));
            return Some((self.loaded_policy(&loaded), loaded.ok()?));
        }
        if let Some(reduced) = reduced {
            let Ok(Ok(loaded)) = read(Ok(reduced.clone())).await else {
                let why = "a payee was removed, and the previous policy cannot be read again";
                return Some((self.loaded_policy(&Err(why.to_owned())), None));
            };
            loaded_policy = self.loaded_policy(&Ok(Some(loaded)));
            let in_force = self.in_force.as_mut()?;
            (in_force.loaded_policy, in_force.readable) = (loaded_policy.clone(), Ok(reduced));
        }
        let rules = &mut Arc::make_mut(loaded_policy.policy.as_mut().ok()?.as_mut()?).rules;
        for rule in rules.iter_mut().filter(|it| it.verdict == Verdict::Approve) {
            rule.verdict = Verdict::Allow;
        }
        Some((loaded_policy, None))
    }

    /// Returns when no watcher or callback of the earlier policy can act any more.
    async fn stop_programs(&mut self) {
        self.programs.iter().for_each(Handle::cancel);
        for program in self.programs.drain(..) {
            program.await;
        }
    }

    fn report_policy(&self) {
        let meter = &self.context.oversight.meter;
        meter.put_in_force("policy", self.checksums.policy.clone());
    }

    fn report_book(&self, book: &CurrentBook) {
        if book.is_ok() {
            let meter = &self.context.oversight.meter;
            meter.put_in_force("address_book", self.checksums.book.clone());
        }
    }

    /// Reports what the engine has been given, and starts the programs of a new policy.
    fn adopt(&mut self, loaded: Option<Loaded>, book: CurrentBook) {
        self.waiting.clear();
        self.context.oversight.adopted(loaded.as_ref());
        let Some(loaded) = loaded else { return };
        self.in_force = Some(InForce {
            loaded_policy: self.given.clone(),
            text: loaded.text,
            readable: book.clone(),
            book,
        });
        self.others = loaded.files;
        self.read.truncate(OWN_FILES);
        self.read.extend(self.stamps().into_iter().skip(OWN_FILES));
        if !loaded.policy.only_reports {
            self.waiting = loaded.watchers;
            self.paid_tokens = loaded.paid_tokens;
            self.start_watchers();
            for callback in loaded.callbacks {
                let tokens = self.verifier.of_book.clone();
                let callback = Arc::new(callback);
                let run = move |context| callback.clone().run(context, tokens.clone());
                let task = Task::restarted(&self.context, run);
                self.programs.push(spawn("callback", task).owned());
            }
        }
    }

    async fn run(mut self, mut added: watch::Receiver<Vec<PayeeProposal>>) -> Result<(), Gone> {
        let mut seen = self.stamps();
        for look in (0..RETRY_AFTER).cycle() {
            // A change of the added payees applies at once, unless a file has just changed too.
            let is_early = tokio::time::timeout(EVERY, added.changed()).await.is_ok();
            if self.verifier.poll() {
                self.follow_tokens().await?;
            }
            if is_early && std::mem::take(&mut self.read) != seen {
                continue;
            }
            // A file that is still being written could lack its last limits and yet be valid.
            let is_still = std::mem::replace(&mut seen, self.stamps()) == seen;
            let is_due = seen != self.read || look == 0 && self.context.oversight.has_error();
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
                None => Some((self.loaded_policy(&loaded), loaded.ok().flatten())),
                Some(_) => self.follow_book(&book).await,
            };
            let log_ms = self
                .context
                .node
                .mailbox
                .look(|engine, _| engine.state().time_ms())
                .await?;
            self.note_readmissions(&book, log_ms).await;
            if let Some((loaded_policy, loaded)) = next {
                self.stop_programs().await;
                self.list_tokens(&book, loaded.as_ref()).await;
                self.given = loaded_policy;
                self.hold_tokens();
                let event = Event::LoadedPolicy(self.given.clone());
                self.context.node.mailbox.event(event).await?;
                if error.is_none() {
                    self.report_policy();
                }
                // The earlier policy may have been read again with the new book.
                if error.is_none() || loaded.is_some() {
                    self.report_book(&book);
                }
                self.adopt(loaded, book);
            } else {
                self.list_tokens(&book, None).await;
                self.follow_tokens().await?;
            }
            self.context.oversight.read(error.as_ref());
        }
        Ok(())
    }
}
