//! Declares the configuration keys of a node. Each chain declares its own keys.

use quorate_settings::{Key, Kind};

use super::chain::chains;

const NUMBER: Kind = Kind::Number(0, u64::MAX);
const LIMIT: Kind = Kind::Number(1, u32::MAX as u64);

/// The keys that apply on every chain. `reader` adds the defaults that depend on each other.
pub(super) const KEYS: &[Key] = &[
    Key::text("node.node_id").short("NODE_ID"),
    Key::text("node.peer_id").short("PEER_ID"),
    Key::text("node.listen_addr")
        .or("0.0.0.0:9000")
        .short("LISTEN_ADDR"),
    Key::text("node.advertise_addr"),
    Key::text("node.health_addr").or("127.0.0.1:8080"),
    Key::text("node.data_dir"),
    Key::text("node.address_book"),
    Key::text("node.policy"),
    Key::text("node.pages_url"),
    Key::new("node.backup_interval_hours", Kind::Number(1, 8_784)),
    Key::text("keys.vote_key_path"),
    Key::text("keys.vote_key_uri"),
    Key::text("keys.node_key_path"),
    Key::text("keys.node_key_uri"),
    Key::text("mtls.ca_cert_path"),
    Key::text("mtls.clients_ca_path"),
    Key::text("mtls.node_cert_path"),
    Key::text("mtls.node_key_path"),
    Key::text("mtls.crl_path"),
    Key::text("mtls.tls_version").or("1.3"),
    Key::new("network.bootstrap_peers", Kind::List).short("BOOTSTRAP_PEERS"),
    Key::new("network.rate_limit_votes_per_sec", LIMIT),
    Key::new("network.rate_limit_burst", LIMIT),
    Key::new("network.rate_limit_frames_per_sec", LIMIT).or("10000"),
    Key::new("network.max_unstarted_per_client", LIMIT).or("2500"),
    Key::text("storage.coordinator").or("embedded"),
    Key::new("storage.etcd_endpoints", Kind::List).short("ETCD_ENDPOINTS"),
    Key::text("storage.etcd_prefix"),
    Key::text("storage.etcd_user"),
    Key::text("storage.etcd_password").secret(),
    Key::text("storage.etcd_password_path"),
    Key::text("storage.etcd_ca_path"),
    Key::text("storage.etcd_cert_path"),
    Key::text("storage.etcd_key_path"),
    Key::text("storage.embedded_dir"),
    Key::text("storage.postgres_url")
        .short("POSTGRES_URL")
        .secret(),
    Key::text("storage.postgres_url_path"),
    Key::text("storage.postgres_ca_path"),
    Key::new("pbft.view_timeout_ms", Kind::Number(100, 60_000)).or("2000"),
    Key::new("pbft.restart_at", NUMBER),
    Key::text("pbft.recorded_dir"),
    Key::text("consensus.cluster_id"),
    Key::text("consensus.rules_path"),
    Key::new("consensus.total_nodes", NUMBER).short("TOTAL_NODES"),
    Key::new("consensus.threshold", NUMBER).short("THRESHOLD"),
    Key::new("consensus.vote_timeout_secs", NUMBER).short("VOTE_TIMEOUT_SECS"),
    Key::new("chain.submit", Kind::Flag),
    Key::new("chain.audit_first", Kind::Flag),
    Key::text("logging.level").or("info").short("RUST_LOG"),
    Key::text("logging.format").or("human"),
    Key::text("telemetry.otlp_endpoint"),
    Key::new("telemetry.sample_ratio", Kind::Ratio).or("1"),
    Key::new("telemetry.trace_values", Kind::Flag).or("false"),
    Key::text("telemetry.alert_webhook"),
    Key::new("notify.url", Kind::Url).secret(),
    Key::text("notify.url_path"),
    Key::text("notify.secret_path"),
    Key::text("notify.format").or("json"),
    Key::new("notify.json_declines", Kind::Flag).or("false"),
    Key::new("notify.json_conditions", Kind::Flag).or("false"),
    Key::new("notify.confirm_approvals", Kind::Flag).or("false"),
    Key::text("notify.ca_path"),
    Key::text("accounts.name"),
    Key::new("accounts.all", Kind::List),
    Key::text("accounts.claims_dir"),
];

/// Returns every key once, including those of the chains, in the order of the documentation.
pub fn keys() -> impl Iterator<Item = Key> {
    let mut keys = KEYS.to_vec();
    for key in chains().flat_map(|chain| chain.keys) {
        if keys.iter().all(|it| it.name != key.name) {
            let last = keys.iter().rposition(|it| it.section() == key.section());
            keys.insert(last.map_or(keys.len(), |at| at + 1), *key);
        }
    }
    keys.into_iter()
}
