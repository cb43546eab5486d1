//! Declares and reads the settings of the embedded ledger, and opens it with them.

use std::path::PathBuf;
use std::sync::Arc;

use async_trait::async_trait;
use quorate_chain::{
    ChainClient, ChainError, ChainProvider, Finding, Founding, KeySources, Location, Payer, Setup,
    SigningChain,
};
use quorate_settings::Key;

use crate::{ChainKey, Ledger, LedgerOptions};

const KEY_PATH: &str = "chain.key_path";

/// The ledger's entry in the registry.
pub const CLIENT: ChainClient = ChainClient {
    keys: &[Key::text(KEY_PATH)],
    payer: Payer::Node(&[KEY_PATH]),
    profile: None,
    purpose: "applies only to the embedded ledger",
    advice: None,
    read: |settings| {
        let key_path = settings.parse(KEY_PATH)?;
        Ok(Arc::new(LedgerSettings { key_path }))
    },
};

#[derive(Debug)]
struct LedgerSettings {
    /// The key of the paying account. Without it, this node only observes.
    key_path: Option<PathBuf>,
}

impl LedgerSettings {
    fn key(&self, submits: bool) -> Result<Option<ChainKey>, ChainError> {
        let path = self.key_path.as_deref().filter(|_| submits);
        path.map(ChainKey::read).transpose()
    }
}

#[async_trait]
impl ChainProvider for LedgerSettings {
    fn open(&self, setup: Setup<'_>) -> Result<Arc<dyn SigningChain>, ChainError> {
        let options = LedgerOptions::for_target(setup.rules.chain(), self.key(setup.submits)?);
        let ledger = Ledger::open(setup.embedded_dir.join(quorate_files::LEDGER), options)?;
        Ok(Arc::new(ledger))
    }

    fn check_start(&self, submits: bool) -> Result<(), ChainError> {
        self.key(submits).map(drop)
    }

    fn keys(&self) -> KeySources<'_> {
        KeySources {
            own_file: self.key_path.as_ref(),
            ..KeySources::default()
        }
    }

    async fn target(&self, _: &mut Founding<'_>) -> Result<Vec<Finding>, ChainError> {
        Ok(Vec::new())
    }

    fn location(&self) -> Location<'_> {
        Location::File(quorate_files::LEDGER.name)
    }
}
