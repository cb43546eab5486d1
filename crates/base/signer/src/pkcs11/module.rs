//! Loads PKCS#11 modules, and initialises them again while a token is missing.
//!
//! The modules of SoftHSM and YubiHSM look for their tokens only in `C_Initialize`. The standard
//! forbids `C_Finalize` during any other call, so every call holds the module's lock for reading.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error, RvError};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};

/// A process never unloads a module.
static MODULES: Mutex<BTreeMap<PathBuf, Arc<Module>>> = Mutex::new(BTreeMap::new());

/// Whether two files have led to one library. No lock covers all of its calls then.
static IS_ALIASED: AtomicBool = AtomicBool::new(false);

/// The least time between two initialisations. It is longer while sessions are open, because a
/// working token of the same module has to log in again each time.
const PAUSE: Duration = Duration::from_secs(1);
const PAUSE_IN_USE: Duration = Duration::from_secs(30);

/// When a module was initialised. Each session holds a clone, and is void under any other value.
pub(super) type Generation = Arc<Instant>;

pub(super) struct Module {
    pub(super) library: Pkcs11,
    generation: RwLock<Generation>,
}

fn initialise(library: &Pkcs11) -> Result<(), Error> {
    library.initialize(CInitializeArgs::new(CInitializeFlags::OS_LOCKING_OK))
}

impl Module {
    pub(super) fn load(path: &Path) -> Result<Arc<Self>, Error> {
        let file = path.canonicalize().unwrap_or_else(|_| path.to_owned());
        let mut modules = MODULES.lock();
        if let Some(module) = modules.get(&file) {
            return Ok(module.clone());
        }
        let library = Pkcs11::new(path)?;
        match initialise(&library) {
            Err(Error::Pkcs11(RvError::CryptokiAlreadyInitialized, _)) => {
                IS_ALIASED.store(true, Ordering::SeqCst)
            }
            other => other?,
        }
        let generation = RwLock::new(Arc::new(Instant::now()));
        let module = Arc::new(Self {
            library,
            generation,
        });
        Ok(modules.entry(file).or_insert(module).clone())
    }

    /// Keeps the module initialised for as long as the result is held.
    pub(super) fn enter(&self) -> RwLockReadGuard<'_, Generation> {
        self.generation.read()
    }

    /// Makes the module look for tokens again, unless it has just done so or a call is running.
    /// Waiting for that call could block every key, and the next failure comes here again.
    pub(super) fn restart(&self) -> Result<(), Error> {
        let Some(mut generation) = self.generation.try_write() else {
            return Ok(());
        };
        let pause = match Arc::strong_count(&*generation) {
            1 => PAUSE,
            _ => PAUSE_IN_USE,
        };
        if generation.elapsed() < pause || IS_ALIASED.load(Ordering::SeqCst) {
            return Ok(());
        }
        match self.library.clone().finalize() {
            // The previous initialisation has failed.
            Err(Error::Pkcs11(RvError::CryptokiNotInitialized, _)) => {}
            other => other?,
        }
        let result = initialise(&self.library);
        *generation = Arc::new(Instant::now());
        result
    }
}
