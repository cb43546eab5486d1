//! Reads and checks the etcd keys of the `[storage]` section.

use std::path::PathBuf;

use quorate_settings::{ConfigError, Settings};
use serde::Deserialize;

use super::Secret;
use super::keys::KEYS;

/// The endpoints of etcd, and the credentials that this node uses there.
#[derive(Clone, Debug, Deserialize)]
pub struct EtcdSection {
    /// Its members: `host:port`, `http://host:port` or `https://host:port`.
    #[serde(rename = "etcd_endpoints")]
    pub endpoints: Vec<String>,
    /// The prefix of all keys. The default is `/quorate/<cluster name>/`.
    #[serde(rename = "etcd_prefix")]
    pub prefix: Option<String>,
    /// Name and password, if etcd asks for them.
    #[serde(skip)]
    pub user: Option<(String, Secret)>,
    /// The CA of the members' certificates, for `https`.
    #[serde(rename = "etcd_ca_path")]
    pub ca_path: Option<PathBuf>,
    /// Our certificate for etcd and its key, if it asks for one.
    #[serde(skip)]
    pub own: Option<(PathBuf, PathBuf)>,
}

impl EtcdSection {
    /// Reads the etcd keys. They are required only while etcd stores the replicated log.
    pub(super) fn read(settings: &Settings) -> Result<Self, ConfigError> {
        let password = settings.secret("storage.etcd_password")?.map(Secret);
        let etcd = Self {
            user: match (settings.parse("storage.etcd_user")?, password) {
                (None, Some(_)) => return Err(ConfigError::missing("storage.etcd_user")),
                (Some(_), None) => return Err(ConfigError::missing("storage.etcd_password")),
                (name, password) => name.zip(password),
            },
            own: settings.pair("storage.etcd_cert_path", "storage.etcd_key_path")?,
            ..settings.section(KEYS, "storage")?
        };
        let wrong = |reason: &str| Err(settings.invalid("storage.etcd_endpoints", reason));
        let is_secured = |at: &String| at.starts_with("https://");
        let has_tls = etcd.ca_path.is_some() || etcd.own.is_some();
        if etcd.endpoints.is_empty() {
            wrong("must be a list of at least one host:port")
        } else if has_tls && !etcd.endpoints.iter().all(is_secured) {
            // TLS settings must never be ignored silently.
            wrong("must all begin with https://, because etcd_ca_path or etcd_cert_path is set")
        } else if etcd.ca_path.is_none() && etcd.endpoints.iter().any(is_secured) {
            Err(ConfigError::missing("storage.etcd_ca_path"))
        } else if let Some(other) = etcd.endpoints.iter().find(|at| !is_known(at)) {
            wrong(&format!(
                "has the invalid entry {other:?}: write host:port, http://host:port or \
                 https://host:port"
            ))
        } else {
            Ok(etcd)
        }
    }
}

/// Whether an endpoint is written in one of the three ways.
fn is_known(endpoint: &str) -> bool {
    match endpoint.split_once("://") {
        Some((scheme, _)) => ["http", "https"].contains(&scheme),
        None => true,
    }
}
