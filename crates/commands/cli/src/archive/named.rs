//! Says which file of a backup is which key, and which keys are kept elsewhere.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_crypto::file;
use serde::{Deserialize, Serialize};

/// The name of each signing key, and how its settings begin.
const SIGNING_KEYS: [(&str, &str); 4] = [
    ("the vote key", "keys.vote"),
    ("the node key", "keys.node"),
    ("the chain key", "keys.chain"),
    ("the gas wallet", "chain.wallet"),
];

/// What a configuration names. It holds no secret.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct NamedFiles {
    /// The absolute path of each file, by the setting that names it.
    pub(super) paths: BTreeMap<String, PathBuf>,
    /// One sentence for each signing key that is not in a file.
    pub(super) elsewhere: Vec<String>,
}

impl NamedFiles {
    /// `setting` returns the text of a setting, and `resolve` makes a path absolute.
    pub(super) fn new<'a>(
        setting: impl Fn(&str) -> Option<&'a str>,
        resolve: impl Fn(&Path) -> PathBuf,
    ) -> Self {
        let setting = |name: &str| setting(name).filter(|text| !text.is_empty());
        let mut named = Self::default();
        for key in quorate_node::config::keys() {
            // A cookie file belongs to the endpoint.
            if key.name.ends_with("_path")
                && key.name != "chain.cookie_path"
                && let Some(path) = setting(key.name)
            {
                named.paths.insert(key.name.into(), resolve(path.as_ref()));
            }
        }
        for (name, prefix) in SIGNING_KEYS {
            let uri = setting(&format!("{prefix}_key_uri"));
            let place = match uri.and_then(|uri| uri.trim().split(':').next()) {
                Some("pkcs11") => "in a PKCS#11 token",
                Some("awskms") => "in AWS KMS",
                Some("azurekv") => "in Azure Key Vault",
                _ if setting(&format!("{prefix}_signer_url")).is_some() => "in a Web3Signer",
                _ if prefix == "keys.vote" && setting("keys.vote_key_path").is_none() => {
                    "not configured on this node"
                }
                _ => continue,
            };
            named.elsewhere.push(format!("{name} is {place}"));
        }
        named
    }

    /// Reads a configuration as plain TOML, which works without the files that it names.
    pub(super) fn in_toml(contents: &[u8], resolve: impl Fn(&Path) -> PathBuf) -> Option<Self> {
        let table: toml::Table = file::text(contents)?.parse().ok()?;
        let setting = |name: &str| {
            let (section, key) = name.split_once('.')?;
            table.get(section)?.get(key)?.as_str()
        };
        Some(Self::new(setting, resolve))
    }

    pub(super) fn path(&self, setting: &str) -> Option<&Path> {
        self.paths.get(setting).map(PathBuf::as_path)
    }
}

/// Whether the file that a key of the configuration or of the policy names holds no secret.
pub(super) fn is_public(setting: &str) -> bool {
    let endings = ["ca_path", "cert_path", "crl_path", "rules_path"];
    endings.iter().any(|ending| setting.ends_with(ending))
}
