//! Declares and reads the settings of the embedded ledger.

use std::path::PathBuf;

use quorate_settings::{ConfigError, Key, Settings};
use serde::Deserialize;

/// The settings of a node whose cluster pays on the embedded ledger.
#[derive(Clone, Debug, Deserialize)]
pub struct LedgerSettings {
    /// The key of the paying account. Without it, this node only observes.
    pub key_path: Option<PathBuf>,
}

impl LedgerSettings {
    /// The keys that the ledger owns.
    pub const KEYS: &[Key] = &[Key::text("chain.key_path")];
    /// A node can submit payments if one of these keys is set.
    pub const PAYER_KEYS: [&str; 1] = ["chain.key_path"];
    /// What an error says about one of the ledger's keys if the rules name another chain.
    pub const PURPOSE: &str = "applies only to the embedded ledger";

    /// Reads the ledger's keys.
    ///
    /// # Errors
    /// [`ConfigError`] if a value is not valid.
    pub fn read(settings: &Settings) -> Result<Self, ConfigError> {
        settings.section(Self::KEYS, "chain")
    }
}
