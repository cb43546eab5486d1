//! Loads and checks the configuration of a node.
//!
//! Settings come from a TOML file. Environment variables override the file, and flags
//! override both. An unknown key is an error with a suggestion: if a misspelt key were
//! ignored, the operator would rely on a setting that has no effect.

mod accounts;
mod chain;
mod etcd;
mod explain;
mod keys;
mod notify;
mod paths;
pub mod peer_address;
mod reader;
mod telemetry;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use quorate_protocol::state::StoreKind;
use quorate_protocol::{Address, ClusterId, NodeId, PeerId, Rules};
use quorate_settings::{Settings, de};
use quorate_signer::KeySource;
use quorate_telemetry::LogSettings;
use serde::Deserialize;

pub use accounts::AccountsSection;
pub use chain::ChainSection;
pub use etcd::EtcdSection;
pub use explain::{Explained, Origin, Setting};
pub use keys::keys;
pub use peer_address::PeerAddress;
pub use quorate_settings::{ConfigError, Kind, SettingLocation};
pub use telemetry::TelemetrySection;

use crate::monitoring::notify::NotifySection;

/// The documented default configuration, as a file to start from.
pub const DEFAULT_TOML: &str = include_str!("../../config/default.toml");

/// `[node]`: the identity, addresses and data directory of this node.
#[derive(Clone, Debug, Deserialize)]
pub struct NodeSection {
    /// The trustee.
    #[serde(deserialize_with = "de::parsed")]
    pub node_id: NodeId,
    /// Its peer id, checked against the rules if it is given.
    #[serde(default, deserialize_with = "de::optional")]
    pub peer_id: Option<PeerId>,
    /// Where to listen for gRPC.
    #[serde(deserialize_with = "reader::listen_addr")]
    pub listen_addr: SocketAddr,
    /// The address that this node announces to its peers. The default is the listening address,
    /// if that names a single interface.
    #[serde(default, deserialize_with = "de::optional")]
    pub advertise_addr: Option<Address>,
    /// Where to serve health and metrics. `None` turns them off.
    #[serde(deserialize_with = "reader::health_addr")]
    pub health_addr: Option<SocketAddr>,
    /// The directory of the journal. Only one process can use it at a time.
    pub data_dir: PathBuf,
    /// The file with this trustee's names for payees and tokens. It need not exist.
    pub address_book: PathBuf,
    /// The file with this trustee's policy.
    pub policy: PolicyFile,
    /// The address at which people open the pages, for invitations and notifications.
    #[serde(default, deserialize_with = "de::optional")]
    pub pages_url: Option<crate::shared::pages::PagesUrl>,
    /// The hours between two scheduled backups. Without it, the node does not watch its backups.
    pub backup_interval_hours: Option<u64>,
}

impl NodeSection {
    /// The time between two scheduled backups.
    pub fn backup_interval(&self) -> Option<std::time::Duration> {
        self.backup_interval_hours
            .map(std::time::Duration::from_hours)
    }
}

/// Where a trustee's policy is.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct PolicyFile {
    /// The path.
    pub path: PathBuf,
    /// Whether the configuration names the file, so that the node signs nothing without it.
    #[serde(skip)]
    pub is_required: bool,
}

/// `[keys]`: where the signing keys are.
#[derive(Clone, Debug)]
pub struct KeysSection {
    /// The key that signs votes. `None` if clients sign the votes.
    pub vote: Option<KeySource>,
    /// The key that signs all other statements of the node.
    pub node: KeySource,
}

/// `[mtls]`: certificates.
#[derive(Clone, Debug, Deserialize)]
pub struct MtlsSection {
    /// The cluster CA, which certifies nodes.
    pub ca_cert_path: PathBuf,
    /// This trustee's own CA, which certifies its clients and operators.
    pub clients_ca_path: PathBuf,
    /// This node's certificate.
    pub node_cert_path: PathBuf,
    /// The key of that certificate.
    pub node_key_path: PathBuf,
    /// The file of certificate revocation lists, if there is one.
    pub crl_path: Option<PathBuf>,
}

impl MtlsSection {
    /// The same files as the TLS layer takes them.
    pub fn paths(&self) -> quorate_tls::TlsPaths {
        quorate_tls::TlsPaths {
            ca_cert: self.ca_cert_path.clone(),
            clients_ca: Some(self.clients_ca_path.clone()),
            node_cert: self.node_cert_path.clone(),
            node_key: self.node_key_path.clone(),
            crl: self.crl_path.clone(),
        }
    }
}

/// `[network]`: peers and limits.
#[derive(Clone, Debug, Deserialize)]
pub struct NetworkSection {
    /// The addresses of some peers. The node learns the other addresses from them.
    #[serde(default)]
    pub bootstrap_peers: Vec<PeerAddress>,
    /// Calls per second that one client identity may make.
    pub rate_limit_votes_per_sec: u32,
    /// Calls that one client identity may make in a burst.
    pub rate_limit_burst: u32,
    /// Frames per second that one peer may send. Further frames are delayed, not dropped.
    pub rate_limit_frames_per_sec: u32,
    /// Ballots that one client identity may keep open while too few other trustees have
    /// voted on them.
    pub max_unstarted_per_client: u32,
}

/// `[pbft]`: local settings of PBFT. Anything that members must agree on is in the rules.
#[derive(Clone, Debug, Deserialize)]
pub struct PbftSection {
    /// How long a batch may wait before the primary is replaced.
    pub view_timeout_ms: u64,
    /// For disaster recovery: PBFT restarts after this segment.
    pub restart_at: Option<u64>,
    /// The data directory that has had a first-start record. This is a path and not a switch,
    /// because the configuration from set-up may be used with another directory, as on Kubernetes.
    pub recorded_dir: Option<PathBuf>,
}

/// Text that must never appear in log output or in a message.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// The text itself.
    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(hidden)")
    }
}

/// `[storage]`: where the replicated log and the audit record are stored.
#[derive(Clone, Debug)]
pub struct StorageSection {
    /// The store of the replicated log, until the log itself records a move to another store.
    pub coordinator: StoreKind,
    /// The etcd settings, or why they are unusable. They are needed only while etcd stores the
    /// log.
    pub etcd: Result<EtcdSection, String>,
    /// The settings that apply while PBFT orders the log.
    pub pbft: PbftSection,
    /// The directory of the embedded log, audit store and ledger, which all nodes of the
    /// machine share. The default is the data directory.
    pub embedded_dir: PathBuf,
    /// Where the audit store is, if on PostgreSQL:
    /// `postgresql://user:password@host:5432/database`.
    pub postgres_url: Option<Secret>,
    /// The CA that signed PostgreSQL's certificate. If it is set, TLS is required.
    pub postgres_ca_path: Option<PathBuf>,
}

/// `[consensus]`: which cluster, checked against its rules document.
#[derive(Clone, Debug, Deserialize)]
pub struct ConsensusSection {
    /// The pinned cluster id.
    #[serde(deserialize_with = "de::parsed")]
    pub cluster_id: ClusterId,
    /// The file of the rules documents from the genesis on.
    pub rules_path: PathBuf,
    total_nodes: Option<u64>,
    threshold: Option<u64>,
    vote_timeout_secs: Option<u64>,
}

/// The configuration of one node.
#[derive(Clone, Debug)]
pub struct Config {
    /// `[node]`
    pub node: NodeSection,
    /// `[keys]`
    pub keys: KeysSection,
    /// `[mtls]`
    pub mtls: MtlsSection,
    /// `[network]`
    pub network: NetworkSection,
    /// `[storage]`
    pub storage: StorageSection,
    /// `[consensus]`
    pub consensus: ConsensusSection,
    /// `[chain]`
    pub chain: ChainSection,
    /// `[logging]`
    pub logging: LogSettings,
    /// `[telemetry]`
    pub telemetry: TelemetrySection,
    /// `[notify]`, if it names a webhook.
    pub notify: Option<NotifySection>,
    /// `[accounts]`, if the trustee runs several.
    pub accounts: Option<AccountsSection>,
}

fn environment() -> BTreeMap<String, String> {
    // Names that are not UTF-8 are none of ours.
    std::env::vars_os()
        .filter_map(|(k, v)| Some((k.into_string().ok()?, v.into_string().ok()?)))
        .collect()
}

fn load_settings(
    path: Option<&Path>,
    environment: &BTreeMap<String, String>,
    flags: &[(String, String)],
) -> Result<Settings, ConfigError> {
    let text = path.map(quorate_crypto::file::read_text).transpose()?;
    let name = path.map(Path::to_string_lossy);
    merge_settings(name.as_deref().zip(text.as_deref()), environment, flags)
}

fn merge_settings(
    file: Option<(&str, &str)>,
    environment: &BTreeMap<String, String>,
    flags: &[(String, String)],
) -> Result<Settings, ConfigError> {
    let keys: Vec<_> = keys().collect();
    let mut settings = Settings::merge(&keys, file, environment, flags)?;
    paths::anchor(Path::new(file.map_or("", |(path, _)| path)), &mut settings);
    Ok(settings)
}

impl Config {
    /// Reads the file, if a path is given. The process's environment overrides the file, and
    /// `flags` (pairs of `section.key` and text) override both.
    ///
    /// # Errors
    /// The first [`ConfigError`] that applies.
    pub fn load(path: Option<&Path>, flags: &[(String, String)]) -> Result<Self, ConfigError> {
        let environment = environment();
        reader::config(load_settings(path, &environment, flags)?, &environment)
    }

    /// Like [`Config::load`], but takes the file's name and text, and the environment, as
    /// arguments.
    ///
    /// # Errors
    /// The first [`ConfigError`] that applies.
    pub fn from_parts(
        file: Option<(&str, &str)>,
        environment: &BTreeMap<String, String>,
        flags: &[(String, String)],
    ) -> Result<Self, ConfigError> {
        reader::config(merge_settings(file, environment, flags)?, environment)
    }

    /// The account that advised commands must name, if the trustee runs several.
    pub fn account_name(&self) -> Option<&str> {
        self.accounts
            .as_ref()
            .map(|accounts| accounts.name.as_str())
    }

    /// Compares the configuration with the rules document in force.
    ///
    /// # Errors
    /// [`ConfigError::Mismatch`] for the first value that differs. [`ConfigError::Value`] for a
    /// key that does not apply to the chain of the rules, and [`ConfigError::Missing`] for a
    /// key that this chain needs.
    pub fn check(&self, rules: &Rules) -> Result<(), ConfigError> {
        let differs = |key: &'static str, configured: String, ruled: String| {
            Err(ConfigError::Mismatch {
                place: self.chain.settings.location(key),
                key,
                configured,
                ruled,
            })
        };
        let consensus = &self.consensus;
        let numbers = [
            (
                &consensus.total_nodes,
                "consensus.total_nodes",
                rules.total() as u64 * 1000,
            ),
            (
                &consensus.threshold,
                "consensus.threshold",
                rules.threshold() as u64 * 1000,
            ),
            (
                &consensus.vote_timeout_secs,
                "consensus.vote_timeout_secs",
                rules.vote_timeout_ms(),
            ),
        ];
        for (configured, key, ruled_thousandths) in numbers {
            if let Some(number) = configured
                && number.saturating_mul(1000) != ruled_thousandths
            {
                let ruled = match ruled_thousandths % 1000 {
                    0 => (ruled_thousandths / 1000).to_string(),
                    rest => format!("{}.{rest:03}", ruled_thousandths / 1000),
                };
                return differs(key, number.to_string(), ruled);
            }
        }
        let Some(member) = rules.member(&self.node.node_id) else {
            let members: Vec<_> = rules.members().map(|m| m.node_id.as_str()).collect();
            return differs(
                "node.node_id",
                self.node.node_id.to_string(),
                format!("the members are {}", members.join(", ")),
            );
        };
        match self.node.peer_id {
            Some(peer_id) if peer_id != member.peer_id => differs(
                "node.peer_id",
                peer_id.to_string(),
                member.peer_id.to_string(),
            ),
            _ => self.chain.check(rules),
        }
    }
}
