//! Builds a configuration from the merged settings. Serde reads most fields, and this module adds
//! those that depend on several keys or have a syntax of their own.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;

use quorate_settings::{ConfigError, Settings, de};
use quorate_signer::KeySource;
use quorate_telemetry::{LogSettings, otlp};
use serde::{Deserialize, Deserializer};

use super::TelemetrySection;
use super::keys::KEYS;
use super::{
    AccountsSection, ChainSection, Config, EtcdSection, KeysSection, NodeSection, PeerAddress,
    Secret, StorageSection, StoreKind,
};

pub(super) fn config(
    mut settings: Settings,
    environment: &BTreeMap<String, String>,
) -> Result<Config, ConfigError> {
    let data_dir = PathBuf::from(settings.text("node.data_dir").unwrap_or_default());
    for (name, path) in [
        (
            "node.address_book",
            data_dir.join(quorate_files::ADDRESS_BOOK),
        ),
        ("node.policy", data_dir.join(quorate_files::POLICY)),
        ("storage.embedded_dir", data_dir),
    ] {
        settings.set_default(name, path.to_string_lossy());
    }
    settings.set_default("network.rate_limit_votes_per_sec", 5000);
    let rate = settings.get("network.rate_limit_votes_per_sec").cloned();
    settings.set_default("network.rate_limit_burst", rate);

    if !matches!(settings.text("mtls.tls_version"), None | Some("1.3")) {
        let reason = "must be \"1.3\": older versions of TLS are not supported";
        return Err(settings.invalid("mtls.tls_version", reason));
    }
    let accounts = AccountsSection::read(&settings)?;
    if accounts.as_ref().is_some_and(AccountsSection::is_added) {
        // The usual prefix has only the cluster's name, which all accounts share.
        let id = settings
            .text("consensus.cluster_id")
            .unwrap_or_default()
            .to_lowercase();
        settings.set_default("storage.etcd_prefix", format!("/quorate/{id}/"));
    }
    let mut node: NodeSection = settings.section(KEYS, "node")?;
    node.policy.is_required = settings.is_set("node.policy");
    Ok(Config {
        node,
        accounts,
        keys: signing_keys(&settings)?,
        mtls: settings.section(KEYS, "mtls")?,
        network: settings.section(KEYS, "network")?,
        storage: storage(&settings)?,
        consensus: settings.section(KEYS, "consensus")?,
        logging: logging(&settings)?,
        telemetry: TelemetrySection {
            variables: otlp::Variables::of(environment),
            ..settings.section(KEYS, "telemetry")?
        },
        notify: super::notify::read(&settings)?,
        chain: ChainSection::read(settings)?,
    })
}

fn signing_keys(settings: &Settings) -> Result<KeysSection, ConfigError> {
    let vote = KeySource::from_settings(settings, "keys.vote_key_path", "keys.vote_key_uri")?;
    let node = KeySource::from_settings(settings, "keys.node_key_path", "keys.node_key_uri")?
        .ok_or_else(|| ConfigError::missing("keys.node_key_path"))?;
    node.check_for_node_key()
        .map_err(|why| settings.invalid("keys.node_key_uri", why))?;
    Ok(KeysSection { vote, node })
}

fn storage(settings: &Settings) -> Result<StorageSection, ConfigError> {
    #[derive(Deserialize)]
    struct Written {
        coordinator: String,
        embedded_dir: PathBuf,
        postgres_ca_path: Option<PathBuf>,
    }
    let written: Written = settings.section(KEYS, "storage")?;
    let name = written.coordinator;
    let coordinator = name.to_ascii_lowercase().parse::<StoreKind>();
    let coordinator = coordinator
        .map_err(|why| settings.invalid("storage.coordinator", format!("{why}, not {name:?}")))?;
    Ok(StorageSection {
        coordinator,
        etcd: match EtcdSection::read(settings) {
            Err(error) if coordinator == StoreKind::Etcd => return Err(error),
            etcd => etcd.map_err(|error| error.to_string()),
        },
        pbft: settings.section(KEYS, "pbft")?,
        embedded_dir: written.embedded_dir,
        postgres_url: settings.secret("storage.postgres_url")?.map(Secret),
        postgres_ca_path: written.postgres_ca_path,
    })
}

fn logging(settings: &Settings) -> Result<LogSettings, ConfigError> {
    let default = LogSettings::default();
    let logging = LogSettings {
        level: settings.parse("logging.level")?.unwrap_or(default.level),
        format: settings.parse("logging.format")?.unwrap_or(default.format),
    };
    logging
        .check()
        .map_err(|why| settings.invalid("logging.level", why))?;
    Ok(logging)
}

/// Where to listen: an address of this machine, all of them (`:9000`), or `localhost`.
fn listen_at(text: &str) -> Result<SocketAddr, String> {
    let address = match text.rsplit_once(':') {
        Some(("", port)) => format!("0.0.0.0:{port}"),
        Some(("localhost", port)) => format!("127.0.0.1:{port}"),
        _ => text.to_owned(),
    };
    address.parse().map_err(|_| {
        format!("must be an IP address of this machine and a port, like 0.0.0.0:9000, not {text:?}")
    })
}

pub(super) fn listen_addr<'de, D: Deserializer<'de>>(from: D) -> Result<SocketAddr, D::Error> {
    de::checked(from, listen_at)
}

pub(super) fn health_addr<'de, D: Deserializer<'de>>(
    from: D,
) -> Result<Option<SocketAddr>, D::Error> {
    de::checked(from, |text| {
        let address = (text != "none").then(|| listen_at(text)).transpose();
        address.map_err(|why| format!("{why}. To turn this server off, write \"none\""))
    })
}

impl<'de> Deserialize<'de> for PeerAddress {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        de::checked(from, str::parse::<Self>)
    }
}
