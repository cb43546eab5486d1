//! Reads the `[accounts]` section, which a node has if its trustee runs several accounts.

use std::path::{Path, PathBuf};

use quorate_protocol::ids::check_cluster_name;
use quorate_settings::{ConfigError, Settings};
use serde::Deserialize;

use super::keys::KEYS;

/// `[accounts]`: this node's place among its trustee's accounts.
#[derive(Clone, Debug, Deserialize)]
pub struct AccountsSection {
    /// The account that this node serves.
    pub name: String,
    /// The accounts whose nodes share `claims_dir`. The account that existed before the others is first.
    pub all: Vec<String>,
    /// The directory of the file in which those nodes claim ids.
    pub claims_dir: PathBuf,
}

impl AccountsSection {
    pub(super) fn read(settings: &Settings) -> Result<Option<Self>, ConfigError> {
        let keys = ["accounts.name", "accounts.all", "accounts.claims_dir"];
        if !keys.iter().any(|it| settings.is_set(it)) {
            return Ok(None);
        }
        let read: Self = settings.section(KEYS, "accounts")?;
        for (at, name) in read.all.iter().enumerate() {
            check_cluster_name(name)
                .map_err(|why| settings.invalid(keys[1], format!("has {name:?}: {why}")))?;
            if read.all[..at].contains(name) {
                return Err(settings.invalid(keys[1], format!("has {name} twice")));
            }
        }
        match read.all.contains(&read.name) {
            true => Ok(Some(read)),
            false => Err(settings.invalid(keys[0], "must be one of the names in accounts.all")),
        }
    }

    /// Whether this account was added to another one, whose TLS certificates it shares.
    pub fn is_added(&self) -> bool {
        self.all.first() != Some(&self.name)
    }

    /// The directory of an added account, within that of the first account's configuration.
    pub fn dir_of(first: &Path, name: &str) -> PathBuf {
        first.join("accounts").join(name)
    }
}
