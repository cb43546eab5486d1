//! Defines [`Parts`], the components that a node is built from, and creates them from a
//! configuration. [`StartError`] lists the reasons why a node can fail to start.

use std::net::TcpListener;
use std::num::NonZeroU32;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_audit::{AuditError, AuditStore};
use quorate_chain::{ChainError, SigningChain};
use quorate_crypto::CachedVerifier;
use quorate_log::{LogStore, StoreError};
use quorate_node_api::Limits;
use quorate_node_common::config::peer_address::default_address;
use quorate_node_common::config::{
    Config, ConfigError, PeerAddress, StorageSection, TelemetrySection,
};
use quorate_node_common::monitoring::health::HealthLimits;
use quorate_node_common::monitoring::notify::Webhook;
use quorate_node_common::shared::faults::Faults;
use quorate_node_common::shared::keys::Keys;
use quorate_node_driver::record::journal::JournalError;
use quorate_node_driver::record::reserve;
use quorate_protocol::state::StoreKind;
use quorate_protocol::{Address, NodeId, Rules};
use quorate_signer::OpenError;
use quorate_telemetry::LogHandle;
use quorate_tls::{OutwardTls, TlsError, TlsMaterial};

use crate::run::chains::open_chain;
use crate::run::keys::{compare, open_keys};
use crate::run::lifecycle::Starting;
use crate::run::rules::configured_rules;
use crate::run::stores::{Purpose, open_stores, prepare_shared_dir};

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The configuration.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The rules file.
    #[error("{}: {reason}", path.display())]
    Rules {
        /// Which file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// A key file or a signer.
    #[error(transparent)]
    Signer(#[from] OpenError),
    /// A key that the rules do not know as this trustee's.
    #[error(
        "the {key} key does not match the one that the rules name for {node_id}: use the key \
         that the member record was made with. If the key has been replaced since, {}",
        fetch_rules(account.as_deref())
    )]
    WrongKey {
        /// "vote" or "node".
        key: &'static str,
        /// The trustee.
        node_id: NodeId,
        /// The account's name, if the trustee runs several.
        account: Option<String>,
    },
    /// This node is not among the members.
    #[error(
        "{node_id} is not a member under these rules: if it has joined since, {}",
        fetch_rules(account.as_deref())
    )]
    NotAMember {
        /// The trustee.
        node_id: NodeId,
        /// The account's name, if the trustee runs several.
        account: Option<String>,
    },
    /// Certificates.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The TLS certificate belongs to another node.
    #[error(
        "the TLS certificate belongs to {found}, but this node is {own}: configure the node to \
         use its own certificate (mtls.node_cert_path)"
    )]
    OtherIdentity {
        /// Whom it names.
        found: String,
        /// Who this is.
        own: String,
    },
    /// The journal.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The log's store.
    #[error("the store of the replicated log: {0}")]
    Log(#[from] StoreError),
    /// The audit store.
    #[error("audit store: {0}")]
    Audit(#[from] AuditError),
    /// The chain.
    #[error("chain: {0}")]
    Chain(#[from] ChainError),
    /// A file that the `[notify]` section names.
    #[error("{0}")]
    Notify(String),
    /// The policy has a mistake. Only a check of the start fails with this, because a node starts anyway and
    /// refuses everything.
    #[error(transparent)]
    Policy(#[from] quorate_node_payments::policy::PolicyError),
    /// The address is in use or does not belong to this machine.
    #[error("cannot listen on {addr}: {reason}")]
    Listen {
        /// The address.
        addr: String,
        /// Why not.
        reason: String,
    },
    /// A directory cannot be created.
    #[error("cannot create {}: {reason}; give the user that runs the node write access there, \
         or set another directory", path.display())]
    Directory {
        /// Which one.
        path: PathBuf,
        /// Why not.
        reason: String,
    },
    /// The directory for files that several nodes write is on a network file system.
    #[error(
        "{} is on a network file system, where several machines could overwrite each other's \
         changes: set storage.embedded_dir and accounts.claims_dir to a local disk. Nodes on several machines must \
         share etcd, PostgreSQL and a chain instead",
        .0.display()
    )]
    NetworkFileSystem(PathBuf),
    /// A file that the node must write.
    #[error("cannot write {}: {reason}", path.display())]
    ReadOnly {
        /// The file.
        path: PathBuf,
        /// Why not.
        reason: String,
    },
    /// The node's runtime could not be started.
    #[error("the node could not start: {0}")]
    Runtime(String),
}

/// The advice for a node whose rules file is outdated.
fn fetch_rules(account: Option<&str>) -> String {
    format!(
        "have a trustee run {}, and pin that file with `quorate rules accept cluster.rules \
         --cluster-id CLUSTER_ID --config FILE`",
        quorate_protocol::command!(on account, "quorate rules export -o cluster.rules")
    )
}

/// The components of one node. Tests and demonstrations may replace any of them.
pub struct Parts {
    /// The trustee it acts for.
    pub node_id: NodeId,
    /// The directory of the journal.
    pub data_dir: PathBuf,
    /// The file with the trustee's names for payees and tokens.
    pub address_book: PathBuf,
    /// The file with the trustee's policy.
    pub policy: quorate_node_common::config::PolicyFile,
    /// The address at which people open the pages.
    pub pages_url: Option<quorate_node_common::shared::pages::PagesUrl>,
    /// The trustee's accounts, if it runs several.
    pub accounts: Option<quorate_node_common::config::AccountsSection>,
    /// Rules that name its keys; the log may bring later ones.
    pub rules: Arc<Rules>,
    /// The keys that the node signs with.
    pub keys: Keys,
    /// The node's certificates.
    pub tls: Arc<TlsMaterial>,
    /// The certificates for etcd, if there are any.
    pub outward: Option<Arc<OutwardTls>>,
    /// A bound, listening socket.
    pub listener: TcpListener,
    /// A bound, listening socket for health and metrics. `None` turns them off.
    pub health: Option<TcpListener>,
    /// The thresholds of the health checks.
    pub health_limits: HealthLimits,
    /// The addresses of some peers. The node learns the other addresses from them.
    pub peers: Vec<PeerAddress>,
    /// Where the others reach this node; the listener's address if none is given and it
    /// names one interface.
    pub advertise: Option<Address>,
    /// The lowest and highest protocol version that the node offers, for compatibility tests.
    /// `None` offers all known versions.
    pub speaks: Option<(u32, u32)>,
    /// Rate limits.
    pub limits: Limits,
    /// The store of the replicated log.
    pub store: Arc<dyn LogStore>,
    /// The settings of the stores that the log may move to.
    pub storage: StorageSection,
    /// The store of the audit record.
    pub audit: Arc<dyn AuditStore>,
    /// Where decided values go.
    pub chain: Arc<dyn SigningChain>,
    /// The chain's settings, with which the account of proposed rules is verified.
    pub provider: Arc<dyn quorate_chain::ChainProvider>,
    /// This node submits decided values.
    pub submits: bool,
    /// Whether a payment waits until the audit store has its row.
    pub audits_first: bool,
    /// The node's verifier with its cache.
    pub verifier: Arc<CachedVerifier>,
    /// Where traces go.
    pub telemetry: TelemetrySection,
    /// Where notifications about requests go.
    pub webhook: Option<Webhook>,
    /// The block explorer that answers link to.
    pub explorer_url: Option<String>,
    /// The process's logger, if operators of this node may change its level.
    pub log: Option<LogHandle>,
    /// Injected faults. A production node has none.
    pub faults: Faults,
    /// The node's runtime, if the parts were opened on it.
    pub(crate) starting: Option<Starting>,
}

impl Parts {
    /// Creates the components from a configuration. It reads keys, certificates and rules,
    /// opens the stores, and binds the addresses.
    ///
    /// This blocks, so async code must call it where blocking is allowed. With etcd or Ethereum
    /// it must run within a tokio runtime.
    ///
    /// # Errors
    /// The first [`StartError`] that applies.
    pub fn open(config: &Config) -> Result<Self, StartError> {
        let verifier = Arc::new(CachedVerifier::default());
        let rules = configured_rules(config)?;
        reserve::release_for_start(&config.node.data_dir);
        let storage = &config.storage;
        let provider = config.chain.provider(&rules);
        let embeds = storage.coordinator == StoreKind::Embedded
            || storage.postgres_url.is_none()
            || provider.embedded_file().is_some();
        if embeds {
            prepare_shared_dir(storage)?;
        }
        let keys = open_keys(config, &rules)?;
        let (store, audit, outward) =
            open_stores(config, rules.first(), rules.clone().into(), Purpose::Follow)?;
        let chain = open_chain(config, &rules, &keys)?;
        let revoked = config
            .node
            .data_dir
            .join(quorate_files::REVOKED_CERTIFICATES);
        let tls = TlsMaterial::load_remembering(config.mtls.paths(), revoked)?;
        let bind = |addr: std::net::SocketAddr, key: &str| {
            TcpListener::bind(addr).map_err(|e| StartError::Listen {
                addr: format!("{addr} ({key})"),
                reason: match e.kind() {
                    std::io::ErrorKind::AddrInUse => format!(
                        "{e}: another program, or another instance of this node, already \
                         listens there (`ss -ltnp` shows which). Stop it, or set {key} to \
                         another port"
                    ),
                    _ => e.to_string(),
                },
            })
        };
        let listener = bind(config.node.listen_addr, "node.listen_addr")?;
        let health = config.node.health_addr;
        let health = health.map(|addr| bind(addr, "node.health_addr"));
        let network = &config.network;
        let limit = |n| NonZeroU32::new(n).unwrap_or(NonZeroU32::MIN);
        Ok(Self {
            node_id: config.node.node_id.clone(),
            data_dir: config.node.data_dir.clone(),
            address_book: config.node.address_book.clone(),
            policy: config.node.policy.clone(),
            pages_url: config.node.pages_url.clone(),
            accounts: config.accounts.clone(),
            audits_first: config.chain.audits_first(&rules),
            submits: config.chain.submits(&rules),
            provider: config.chain.shared_provider(&rules),
            rules,
            keys,
            tls,
            outward,
            listener,
            health: health.transpose()?,
            health_limits: HealthLimits {
                backup_interval: config.node.backup_interval(),
                ..HealthLimits::default()
            },
            peers: network.bootstrap_peers.clone(),
            advertise: config.node.advertise_addr.clone(),
            speaks: None,
            limits: Limits {
                calls_per_sec: limit(network.rate_limit_votes_per_sec),
                burst: limit(network.rate_limit_burst),
                frames_per_sec: limit(network.rate_limit_frames_per_sec),
                unstarted_per_client: limit(network.max_unstarted_per_client),
                ..Limits::default()
            },
            store,
            storage: storage.clone(),
            audit,
            chain,
            verifier,
            telemetry: config.telemetry.clone(),
            webhook: open_webhook(config)?,
            explorer_url: provider
                .network()
                .and_then(|it| it.remote().explorer_url.clone()),
            log: None,
            faults: Faults::default(),
            starting: None,
        })
    }

    /// Where the others reach this node.
    pub(crate) fn advertised(&self) -> Option<Address> {
        let listens = || default_address(self.listener.local_addr().ok()?);
        self.advertise.clone().or_else(listens)
    }

    /// Checks that keys, certificate and rules belong together, and warns about rules that are
    /// valid but risky.
    ///
    /// # Errors
    /// [`StartError`] if a key, a certificate or the rules belong to another trustee.
    pub fn check(&self) -> Result<(), StartError> {
        let (rules, own) = (&self.rules, &self.node_id);
        let account = self.accounts.as_ref().map(|accounts| &*accounts.name);
        compare(&self.keys, rules, own, account)?;
        check_identity(rules, own, &self.tls)?;
        let (total, threshold) = (rules.total(), rules.threshold());
        if let Some(warning) = quorate_protocol::words::weak_threshold(threshold, total) {
            match 2 * threshold <= total {
                // Manual: The threshold t is at most half of the members, so two separate groups of
                // trustees can each reach it.
                true => tracing::warn!(total, threshold, "rules.two_halves: {warning}"),
                // Manual: The threshold t is below two thirds of the members, which is the
                // [recommended minimum](docs/design/security.md).
                false => tracing::warn!(total, threshold, "rules.low_threshold: {warning}"),
            }
        }
        Ok(())
    }
}

/// Reads the files of the webhook, if one is configured.
pub(crate) fn open_webhook(config: &Config) -> Result<Option<Webhook>, StartError> {
    let webhook = config
        .notify
        .as_ref()
        .map(|it| Webhook::open(it, ["notify.secret_path", "notify.ca_path"]));
    webhook.transpose().map_err(StartError::Notify)
}

/// Checks that the TLS certificate names this trustee in this cluster.
pub(crate) fn check_identity(
    rules: &Rules,
    own: &NodeId,
    tls: &TlsMaterial,
) -> Result<(), StartError> {
    let identity = tls.own().identity;
    if identity.node_id != *own || identity.cluster != rules.cluster_name() {
        return Err(StartError::OtherIdentity {
            found: identity.to_string(),
            own: format!("{own} of {}", rules.cluster_name()),
        });
    }
    Ok(())
}
