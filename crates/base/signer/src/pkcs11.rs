//! Signs with a key in a PKCS#11 token.
//!
//! A call into a vendor's module blocks, and may never return. Each key therefore has a few threads
//! of its own, with one session each. After an error a thread opens a new session and finds the
//! key again, because object handles die with their session.

mod login;
mod module;
mod session;
mod uri;

use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc as blocking};
use std::time::Duration;

use async_trait::async_trait;
use cryptoki::error::Error;
use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use crate::key::AT_ONCE;
use crate::{Curve, Identity, SignError, Signer};
use module::{Generation, Module};
use session::KeySession;
pub use uri::TokenUri;

type Job = Box<dyn FnOnce(&mut Worker) + Send>;

/// A key in a token.
pub struct Token {
    place: String,
    /// This field is dropped before the next one, which tells the threads to end.
    jobs: mpsc::Sender<Job>,
    _threads: Threads,
}

/// Waits a moment for the threads to close their sessions. Modules such as SoftHSM crash if the
/// process exits during a call.
struct Threads(Mutex<blocking::Receiver<()>>);

impl Drop for Threads {
    fn drop(&mut self) {
        let ended = self.0.get_mut();
        let _ = ended.recv_timeout(Duration::from_secs(2));
    }
}

struct Worker {
    uri: TokenUri,
    curve: Curve,
    state: Option<PathBuf>,
    module: Option<Arc<Module>>,
    session: Option<(KeySession, Generation)>,
}

impl Worker {
    fn run(mut self, jobs: &Mutex<mpsc::Receiver<Job>>) {
        let next = || jobs.lock().blocking_recv();
        while let Some(job) = next() {
            job(&mut self);
        }
        if let Some(module) = self.module.take() {
            let generation = module.enter();
            drop(self.take_session(&generation));
        }
    }

    fn take_session(&mut self, current: &Generation) -> Option<KeySession> {
        let (session, generation) = self.session.take()?;
        if Arc::ptr_eq(&generation, current) {
            return Some(session);
        }
        session.abandon();
        None
    }

    /// Tokens close idle sessions, so a failure in an old session is repeated in a new one.
    fn with_session<T>(
        &mut self,
        work: impl Fn(&mut KeySession) -> Result<T, SignError>,
    ) -> Result<T, SignError> {
        let module = self
            .module
            .clone()
            .map_or_else(|| Module::load(&self.uri.module), Ok)?;
        self.module = Some(module.clone());
        let generation = module.enter();
        if let Some(mut session) = self.take_session(&generation)
            && let Ok(done) = work(&mut session)
        {
            self.session = Some((session, Arc::clone(&generation)));
            return Ok(done);
        }
        let state = self.state.as_deref();
        // A node only signs. Commands, which have no state directory, may also generate keys.
        let opened = match login::open(&module.library, &self.uri, state.is_none()) {
            Ok(opened) => opened,
            Err(error) => {
                drop(generation);
                module.restart()?;
                return Err(error);
            }
        };
        let mut session = KeySession::new(opened, &self.uri, self.curve, state)?;
        let done = work(&mut session)?;
        self.session = Some((session, Arc::clone(&generation)));
        Ok(done)
    }
}

impl From<Error> for SignError {
    fn from(error: Error) -> Self {
        Self::Unavailable(match error {
            // The error's own text is a paragraph of the standard.
            Error::Pkcs11(code, function) => format!("C_{function:?} failed with {code:?}"),
            Error::LibraryLoading(why) => format!("cannot load the module in module-path: {why}"),
            other => other.to_string(),
        })
    }
}

impl Token {
    /// Starts the key's threads, without contacting the token. A refused PIN is recorded in the
    /// directory `state`. Only a command that stops at its first error may do without one.
    ///
    /// # Errors
    /// A description of why the file with the PIN is unusable.
    pub fn new(uri: &TokenUri, curve: Curve, state: Option<&Path>) -> Result<Self, String> {
        uri.pin()?;
        let ((jobs, queue), (alive, ended)) = (mpsc::channel(AT_ONCE + 1), blocking::channel());
        let queue = Arc::new(Mutex::new(queue));
        for _ in 0..=AT_ONCE {
            let worker = Worker {
                uri: uri.clone(),
                curve,
                state: state.map(Path::to_owned),
                module: None,
                session: None,
            };
            let (queue, alive) = (queue.clone(), alive.clone());
            let spawned = quorate_tasks::spawn_thread("quorate-pkcs11", move || {
                worker.run(&queue);
                drop(alive);
            });
            spawned.map_err(|error| format!("cannot start a thread: {error}"))?;
        }
        Ok(Self {
            place: uri.name().into(),
            jobs,
            _threads: Threads(ended.into()),
        })
    }

    async fn ask<T: Send + 'static>(
        &self,
        work: impl Fn(&mut KeySession) -> Result<T, SignError> + Send + 'static,
    ) -> Result<T, SignError> {
        let (answer, answered) = oneshot::channel();
        let job = move |worker: &mut Worker| {
            // The caller may have given up, before the work or during it.
            if !answer.is_closed() {
                let _ = answer.send(worker.with_session(work));
            }
        };
        // A job that cannot be sent drops `answer`.
        let _ = self.jobs.send(Box::new(job)).await;
        answered
            .await
            .unwrap_or_else(|_| Err(SignError::Unavailable("its threads have ended".into())))
    }

    pub(crate) async fn generate_if_missing(&self) -> Result<bool, SignError> {
        self.ask(|session| session.generate_if_missing()).await
    }
}

#[async_trait]
impl Signer for Token {
    fn place(&self) -> String {
        self.place.clone()
    }

    async fn identity(&self) -> Result<Identity, SignError> {
        self.ask(|session| session.identity()).await
    }

    async fn sign(&self, message: &[u8]) -> Result<Vec<u8>, SignError> {
        let message = message.to_vec();
        self.ask(move |session| session.sign(&message)).await
    }
}
