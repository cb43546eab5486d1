//! Tests how the configuration is read, and the errors for invalid settings.

use quorate_chain_ethereum::EthereumSettings;
use quorate_telemetry::Format;

use super::*;

fn parse(text: &str) -> Result<Config, ConfigError> {
    Config::from_parts(Some(("node.toml", text)), &BTreeMap::new(), &[])
}

fn with_environment(pairs: &[(&str, &str)]) -> Result<Config, ConfigError> {
    let environment = pairs
        .iter()
        .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
        .collect();
    Config::from_parts(Some(("node.toml", DEFAULT_TOML)), &environment, &[])
}

fn failure(result: Result<Config, ConfigError>) -> String {
    result.expect_err("must be refused").to_string()
}

/// Whether the key is an alternative to another key, so that both cannot be set.
fn stands_for_another(key: &str) -> bool {
    if key.ends_with("signer_url") || key.ends_with("_uri") || key == "wallet" {
        return true;
    }
    keys().any(|it| it.is_secret && key.strip_suffix("_path") == Some(it.field()))
}

/// The default file with every commented key made a real one.
fn all_keys_set() -> String {
    let is_key = |line: &str| {
        line.strip_prefix("# ")
            .and_then(|rest| rest.split_once(" = "))
            .is_some_and(|(key, _)| keys().any(|k| k.field() == key) && !stands_for_another(key))
    };
    DEFAULT_TOML
        .lines()
        .map(|line| if is_key(line) { &line[2..] } else { line })
        .collect::<Vec<_>>()
        .join("\n")
}

#[test]
fn the_default_file_names_every_key_and_shows_the_defaults() {
    let text = all_keys_set();
    for (section, key, short) in keys().map(|k| (k.section(), k.field(), k.short_variable)) {
        let after = text.split(&format!("[{section}]\n")).nth(1).unwrap();
        let body = after.split("\n[").next().unwrap();
        assert!(
            body.lines()
                .any(|l| l.trim_start_matches("# ").starts_with(&format!("{key} = "))),
            "{section}.{key} is not in default.toml"
        );
        if let Some(short) = short {
            assert!(body.contains(short), "{short} is not in default.toml");
        }
    }
    let (set, unset) = (parse(&text).unwrap(), parse(DEFAULT_TOML).unwrap());
    assert_eq!(set.node.listen_addr, unset.node.listen_addr);
    assert_eq!(set.node.data_dir, unset.node.data_dir);
    assert_eq!(set.logging, unset.logging);
    assert!(
        set.chain.submit
            && set
                .chain
                .providers
                .values()
                .any(|it| it.keys().own_file.is_some())
    );
    assert!(
        !unset.chain.submit,
        "without a key nothing can be submitted"
    );
    assert_eq!(set.storage.embedded_dir, unset.storage.embedded_dir);
    let limits = |c: &Config| {
        let n = &c.network;
        (
            n.rate_limit_votes_per_sec,
            n.rate_limit_burst,
            n.rate_limit_frames_per_sec,
            n.max_unstarted_per_client,
        )
    };
    assert_eq!(limits(&set), limits(&unset));
    assert_eq!(limits(&set), (5000, 5000, 10_000, 2500));
}

#[test]
fn a_misspelt_key_is_named_with_its_place_and_what_was_meant() {
    let text = "[node]\nnode_id = \"a\"\n  lisen_addr = \"0.0.0.0:1\"\n";
    assert_eq!(
        failure(parse(text)),
        "node.toml:3:3: there is no key lisen_addr in [node]: did you mean listen_addr?"
    );
    assert_eq!(
        failure(parse("[netwrok]\n")),
        "node.toml:1:2: there is no section [netwrok]: did you mean [network]?"
    );
    assert_eq!(
        failure(parse("[node]\nthreshold = 4\n")),
        "node.toml:2:1: there is no key threshold in [node]: did you mean threshold in [consensus]?"
    );
    assert_eq!(
        failure(parse("node_id = \"a\"\n")),
        "node.toml:1:1: there is no key node_id outside of a section: put it under [node]"
    );
    assert_eq!(
        failure(parse("[node]\nzzzzzzzz = 4\n")),
        "node.toml:2:1: there is no key zzzzzzzz in [node]"
    );
}

#[test]
fn broken_files_and_values_are_named_with_their_place() {
    assert!(failure(parse("[node]\nnode_id = \n")).starts_with("node.toml:2:"));
    for (text, part) in [
        (
            "[node]\nnode_id = 7",
            "node.toml:2:11: node.node_id must be a string",
        ),
        (
            "[node]\nnode_id = \"A\"",
            "node.toml:2:11: node.node_id is not valid",
        ),
        ("[consensus]\nthreshold = -1", "whole number, not negative"),
        ("[network]\nrate_limit_burst = 0", "must be 1 to"),
        ("[network]\nbootstrap_peers = [\"x\"]", "must be host:port"),
        (
            "[network]\nbootstrap_peers = [\"X@h:1\"]",
            "node_id may contain only",
        ),
        ("[mtls]\ntls_version = \"1.2\"", "must be \"1.3\""),
        ("[logging]\nlevel = \"loud\"", "is not a level"),
        ("[logging]\nformat = \"xml\"", "is unknown"),
        (
            "[storage]\ncoordinator = \"redis\"",
            "must be \"embedded\", \"etcd\" or \"pbft\"",
        ),
    ] {
        // The default file first, so that nothing is missing but what is tested.
        let section = text.split('\n').next().unwrap();
        let key = text.split('\n').nth(1).unwrap();
        let name = key.split(' ').next().unwrap();
        let kept: Vec<_> = DEFAULT_TOML
            .lines()
            .filter(|l| !l.starts_with(name))
            .collect();
        let whole = kept.join("\n").replace(section, text);
        let message = failure(parse(&whole));
        let expected = part.split(": ").last().unwrap();
        assert!(message.contains(expected), "{message}");
        assert!(message.starts_with("node.toml:"), "{message}");
    }
}

#[test]
fn pbft_has_a_timeout_within_limits() {
    let with = |ms| {
        with_environment(&[
            ("QUORATE_STORAGE_COORDINATOR", "pbft"),
            ("QUORATE_PBFT_VIEW_TIMEOUT_MS", ms),
        ])
    };
    assert_eq!(with("500").unwrap().storage.pbft.view_timeout_ms, 500);
    assert!(failure(with("0")).contains("pbft.view_timeout_ms"));
}

#[test]
fn traces_go_where_they_are_told_and_nowhere_by_default() {
    let unset = parse(DEFAULT_TOML).unwrap().telemetry;
    assert!(unset.otlp_endpoint.is_none());
    assert_eq!((unset.sample_ratio, unset.trace_values), (1.0, false));
    let set = with_environment(&[
        ("QUORATE_TELEMETRY_OTLP_ENDPOINT", "http://jaeger:4317"),
        ("QUORATE_TELEMETRY_SAMPLE_RATIO", "0.25"),
        ("QUORATE_TELEMETRY_TRACE_VALUES", "true"),
    ]);
    let set = set.unwrap().telemetry;
    let uri = set.otlp_endpoint.map(|endpoint| endpoint.to_string());
    assert_eq!(uri.as_deref(), Some("http://jaeger:4317/"));
    assert_eq!((set.sample_ratio, set.trace_values), (0.25, true));
    for ratio in ["0", "1", "1.0", "0.01"] {
        let text = DEFAULT_TOML.replace("# sample_ratio = 1.0", &format!("sample_ratio = {ratio}"));
        assert!(parse(&text).is_ok(), "{ratio}");
    }
    for bad in ["-0.1", "1.5", "\"half\"", "nan"] {
        let text = DEFAULT_TOML.replace("# sample_ratio = 1.0", &format!("sample_ratio = {bad}"));
        assert!(failure(parse(&text)).contains("from 0 to 1"), "{bad}");
    }
    let bare = with_environment(&[("QUORATE_TELEMETRY_OTLP_ENDPOINT", "jaeger:4317")]);
    assert!(failure(bare).contains("http://host:port"));
    let standard = with_environment(&[("OTEL_EXPORTER_OTLP_ENDPOINT", "https://jaeger:4317")]);
    assert!(unset.traces().is_none() && standard.unwrap().telemetry.traces().is_some());
}

#[test]
fn a_missing_key_says_where_to_put_it() {
    assert_eq!(
        failure(parse("")),
        "node.node_id is missing: set it in the file under [node] or as QUORATE_NODE_NODE_ID"
    );
    let keyless = with_environment(&[("QUORATE_CHAIN_SUBMIT", "true")]);
    assert!(failure(keyless).starts_with("chain.key_path is missing"));
    let without = DEFAULT_TOML.replace("\nrules_path", "\n# rules_path");
    assert!(failure(parse(&without)).starts_with("consensus.rules_path is missing"));
}

#[test]
fn environment_lies_over_the_file_and_flags_over_both() {
    let config = with_environment(&[
        ("NODE_ID", "node7"),
        ("LISTEN_ADDR", "127.0.0.1:7"),
        ("BOOTSTRAP_PEERS", "node2@h:2, [::1]:3"),
        ("QUORATE_NODE_DATA_DIR", "/tmp/d"),
        ("QUORATE_CHAIN_SUBMIT", "false"),
        ("QUORATE_CHAIN_KEY_PATH", "k"),
        ("RUST_LOG", "debug"),
        ("QUORATE_ENDPOINT", "is the command line's"),
        ("HOME", "/"),
    ])
    .unwrap();
    assert_eq!(config.node.node_id.as_str(), "node7");
    assert_eq!(config.node.listen_addr.port(), 7);
    assert_eq!(config.node.data_dir, Path::new("/tmp/d"));
    assert_eq!(config.storage.embedded_dir, Path::new("/tmp/d"));
    assert!(!config.chain.submit);
    assert_eq!(config.logging.level, "debug");
    let peers: Vec<_> = config
        .network
        .bootstrap_peers
        .iter()
        .map(|p| p.to_string())
        .collect();
    assert_eq!(peers, ["node2@h:2", "[::1]:3"]);

    let environment = BTreeMap::from([("NODE_ID".to_owned(), "node7".to_owned())]);
    let flags = [("node.node_id".to_owned(), "node8".to_owned())];
    let config = Config::from_parts(Some(("n", DEFAULT_TOML)), &environment, &flags).unwrap();
    assert_eq!(config.node.node_id.as_str(), "node8");
}

#[test]
fn a_bad_environment_is_named() {
    assert_eq!(
        failure(with_environment(&[("THRESHOLD", "four")])),
        "environment THRESHOLD: consensus.threshold must be a whole number, not negative (found \
         \"four\")"
    );
    assert_eq!(
        failure(with_environment(&[("QUORATE_NODE_DATADIR", "x")])),
        "environment QUORATE_NODE_DATADIR: there is no key datadir in [node]: did you mean \
         data_dir?"
    );
}

#[test]
fn numbers_that_differ_from_the_rules_stop_the_start_with_both_values() {
    let cluster = quorate_testkit::Cluster::new(5, 4);
    let rules = cluster.rules();
    let timeout = (rules.vote_timeout_ms() / 1000).to_string();
    let good = [
        ("TOTAL_NODES", "5"),
        ("THRESHOLD", "4"),
        ("VOTE_TIMEOUT_SECS", &*timeout),
    ];
    with_environment(&good).unwrap().check(rules).unwrap();
    with_environment(&[]).unwrap().check(rules).unwrap();
    for (name, value, part) in [
        (
            "TOTAL_NODES",
            "6",
            "total_nodes is 6, but the rules document says 5",
        ),
        (
            "THRESHOLD",
            "3",
            "environment THRESHOLD: consensus.threshold is 3, but the rules document says 4",
        ),
        (
            "VOTE_TIMEOUT_SECS",
            "1",
            "vote_timeout_secs is 1, but the rules document says",
        ),
        ("VOTE_TIMEOUT_SECS", "18446744073709551615", "but the rules"),
        (
            "NODE_ID",
            "node9",
            "node.node_id is node9, but the rules document says the members are node1, node2",
        ),
    ] {
        let config = with_environment(&[(name, value)]).unwrap();
        let message = config.check(rules).unwrap_err().to_string();
        assert!(message.contains(part), "{message}");
    }
    let own = rules.members().next().unwrap().peer_id.to_string();
    let other = rules.members().nth(1).unwrap().peer_id.to_string();
    let check = |id: &str| with_environment(&[("PEER_ID", id)]).unwrap().check(rules);
    check(&own).unwrap();
    assert!(check(&other).unwrap_err().to_string().contains(&own));
}

#[test]
fn the_url_of_postgresql_is_shown_nowhere() {
    let url = "postgresql://quorate:s3cret@db/quorate";
    let config = with_environment(&[("POSTGRES_URL", url)]).unwrap();
    let known = config.storage.postgres_url.as_ref().unwrap();
    assert_eq!(known.expose(), url);
    assert!(!format!("{config:?}").contains("s3cret"));
    let text = DEFAULT_TOML.replace(
        "[storage]",
        "[storage]\npostgres_url = [\"postgresql://quorate:s3cret@db/quorate\"]",
    );
    let wrong = failure(parse(&text));
    assert!(!wrong.contains("s3cret"), "{wrong}");
    assert!(parse(DEFAULT_TOML).unwrap().storage.postgres_url.is_none());
}

#[test]
fn a_secret_comes_by_file_or_environment_and_never_by_a_flag() {
    use std::os::unix::fs::PermissionsExt as _;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("url");
    std::fs::write(&path, "postgresql://quorate:s3cret@db/quorate\n").unwrap();
    let mode = |mode| {
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
    };
    mode(0o600);
    let named = path.to_str().unwrap();
    let variable = "QUORATE_STORAGE_POSTGRES_URL_PATH";
    let config = with_environment(&[(variable, named)]).unwrap();
    let url = config.storage.postgres_url.unwrap();
    assert_eq!(url.expose(), "postgresql://quorate:s3cret@db/quorate");
    let both = with_environment(&[(variable, named), ("POSTGRES_URL", "postgresql://x/y")]);
    assert!(failure(both).contains("keep one of the two"));
    mode(0o644);
    let open = failure(with_environment(&[(variable, named)]));
    assert!(open.contains("chmod"), "{open}");

    for secret in keys().filter(|key| key.is_secret) {
        let (section, key) = (secret.section(), secret.field());
        let sister = format!("{key}_path");
        assert!(keys().any(|k| k.section() == section && k.field() == sister));
        let flags = [(format!("{section}.{key}"), "s3cret".to_owned())];
        let refused = Config::from_parts(Some(("n", DEFAULT_TOML)), &BTreeMap::new(), &flags);
        let refused = failure(refused);
        assert!(refused.contains(&sister), "{refused}");
        assert!(!refused.contains("s3cret"), "{refused}");
    }
}

#[test]
fn what_is_written_arrives_in_its_section() {
    let dir = tempfile::tempdir().unwrap();
    let password = dir.path().join("password");
    quorate_crypto::file::write_new(&password, b"s3cret\n", quorate_crypto::file::SECRET).unwrap();
    let config = with_environment(&[
        ("QUORATE_NODE_ADVERTISE_ADDR", "node1.example.org:9000"),
        ("QUORATE_MTLS_TLS_VERSION", "1.3"),
        ("QUORATE_NETWORK_RATE_LIMIT_VOTES_PER_SEC", "5"),
        ("QUORATE_NETWORK_RATE_LIMIT_FRAMES_PER_SEC", "6"),
        ("QUORATE_STORAGE_COORDINATOR", "etcd"),
        ("ETCD_ENDPOINTS", "https://a:1, https://b:2"),
        ("QUORATE_STORAGE_ETCD_PREFIX", "/mine/"),
        ("QUORATE_STORAGE_ETCD_USER", "quorate"),
        (
            "QUORATE_STORAGE_ETCD_PASSWORD_PATH",
            password.to_str().unwrap(),
        ),
        ("QUORATE_STORAGE_ETCD_CA_PATH", "etcd-ca.crt"),
        ("QUORATE_STORAGE_ETCD_CERT_PATH", "etcd.crt"),
        ("QUORATE_STORAGE_ETCD_KEY_PATH", "etcd.key"),
        ("QUORATE_STORAGE_POSTGRES_CA_PATH", "postgres-ca.crt"),
        ("QUORATE_LOGGING_FORMAT", "json"),
    ])
    .unwrap();
    let advertised = config.node.advertise_addr.map(|addr| addr.to_string());
    assert_eq!(advertised.as_deref(), Some("node1.example.org:9000"));
    let network = &config.network;
    // What may be saved up follows the rate.
    assert_eq!(
        (network.rate_limit_votes_per_sec, network.rate_limit_burst),
        (5, 5)
    );
    assert_eq!(network.rate_limit_frames_per_sec, 6);
    let Ok(etcd) = &config.storage.etcd else {
        panic!("another coordinator");
    };
    assert_eq!(etcd.endpoints, ["https://a:1", "https://b:2"]);
    assert_eq!(etcd.prefix.as_deref(), Some("/mine/"));
    let (user, secret) = etcd.user.as_ref().unwrap();
    assert_eq!((&**user, secret.expose()), ("quorate", "s3cret"));
    assert_eq!(etcd.ca_path.as_deref(), Some(Path::new("etcd-ca.crt")));
    let own = etcd.own.as_ref().unwrap();
    assert_eq!(own, &("etcd.crt".into(), "etcd.key".into()));
    let ca = config.storage.postgres_ca_path.as_deref();
    assert_eq!(ca, Some(Path::new("postgres-ca.crt")));
    assert_eq!(config.logging.format, Format::Json);
    // Without endpoints there is no etcd to go to.
    let nowhere = with_environment(&[("QUORATE_STORAGE_COORDINATOR", "etcd")]);
    assert!(failure(nowhere).starts_with("storage.etcd_endpoints is missing"));
}

#[test]
fn what_is_to_secure_etcd_is_never_passed_over() {
    let refused = |lines: &[(&'static str, &'static str)], endpoints: &'static str| {
        let mut all = vec![
            ("QUORATE_STORAGE_COORDINATOR", "etcd"),
            ("ETCD_ENDPOINTS", endpoints),
        ];
        all.extend(lines);
        failure(with_environment(&all))
    };
    let ca = ("QUORATE_STORAGE_ETCD_CA_PATH", "etcd-ca.crt");
    let certificate = ("QUORATE_STORAGE_ETCD_CERT_PATH", "etcd.crt");
    let key = ("QUORATE_STORAGE_ETCD_KEY_PATH", "etcd.key");
    for plain in ["a:1", "http://a:1", "https://a:1, b:2"] {
        let why = refused(&[ca], plain);
        assert!(why.contains("must all begin with https://"), "{why}");
    }
    for (lines, missing) in [
        (&[][..], "storage.etcd_ca_path"),
        (&[certificate, key][..], "storage.etcd_ca_path"),
        (&[ca, certificate][..], "storage.etcd_key_path"),
        (&[ca, key][..], "storage.etcd_cert_path"),
        (
            &[ca, ("QUORATE_STORAGE_ETCD_USER", "u")][..],
            "storage.etcd_password",
        ),
        (
            &[ca, ("QUORATE_STORAGE_ETCD_PASSWORD", "p")][..],
            "storage.etcd_user",
        ),
    ] {
        let why = refused(lines, "https://a:1");
        assert!(why.starts_with(&format!("{missing} is missing")), "{why}");
    }
    let why = refused(&[], "HTTPS://a:1");
    assert!(why.contains("write host:port"), "{why}");
}

/// A file that only its owner reads.
fn secret_file(dir: &tempfile::TempDir, text: &[u8]) -> String {
    let path = dir.path().join("rpc.urls");
    let _ = std::fs::remove_file(&path);
    quorate_crypto::file::write_new(&path, text, quorate_crypto::file::SECRET).unwrap();
    path.display().to_string()
}

#[test]
fn endpoints_are_read_as_editors_leave_them_and_shown_by_their_hosts() {
    let dir = tempfile::tempdir().unwrap();
    let text =
        "\u{feff}# mine\r\nhttps://rpc.example/v2/S3CRET\r\n\r\n  http://127.0.0.1:8545 # here\r\n";
    let path = secret_file(&dir, text.as_bytes());
    let config = with_environment(&[
        ("QUORATE_CHAIN_ENDPOINTS_PATH", &path),
        ("QUORATE_CHAIN_CA_PATH", "rpc-ca.crt"),
        ("QUORATE_CHAIN_WALLET_KEY_PATH", "gas.json"),
        ("QUORATE_CHAIN_WALLET_PASSWORD_PATH", "gas.pass"),
        ("QUORATE_CHAIN_MAX_FEE_GWEI", "30"),
        ("QUORATE_CHAIN_MAX_REQUESTS_PER_DAY", "30000"),
        ("QUORATE_CHAIN_IDLE_REQUESTS_PER_DAY", "2000"),
        ("QUORATE_CHAIN_EXPLORER_URL", "https://basescan.org/"),
        ("QUORATE_KEYS_CHAIN_KEY_PATH", "chain.json"),
        ("QUORATE_KEYS_CHAIN_PASSWORD_PATH", "chain.pass"),
    ]);
    let config = config.unwrap();
    let chain = &EthereumSettings::read(&config.chain.settings).unwrap();
    let hosts: Vec<_> = chain
        .remote
        .endpoints
        .iter()
        .map(|e| e.to_string())
        .collect();
    assert_eq!(hosts, ["rpc.example", "127.0.0.1:8545"]);
    assert_eq!(
        chain.remote.ca_path.as_deref(),
        Some(Path::new("rpc-ca.crt"))
    );
    assert_eq!((config.chain.submit, chain.max_fee_gwei), (true, 30));
    assert_eq!(
        (chain.requests().max_per_day, chain.requests().idle_per_day),
        (Some(30_000), 2_000)
    );
    assert_eq!(
        chain.remote.explorer_url.as_deref(),
        Some("https://basescan.org")
    );
    for bad in [
        ("QUORATE_CHAIN_EXPLORER_URL", "javascript:alert(1)"),
        ("QUORATE_CHAIN_MAX_REQUESTS_PER_DAY", "5"),
    ] {
        assert!(with_environment(&[bad]).is_err(), "{bad:?}");
    }
    let keystore = |name| quorate_signer::KeySource::File {
        path: format!("{name}.json").into(),
        password: Some(format!("{name}.pass").into()),
    };
    assert_eq!(chain.wallet.source, Some(keystore("gas")));
    assert_eq!(chain.remote.chain_key, Some(keystore("chain")));
    assert!(!format!("{config:?}").contains("S3CRET"));

    for (text, why) in [
        (&b"\n# none\n"[..], "holds no URL"),
        (
            &b"https://a/S3CRET\nhttp://b/S3CRET\n"[..],
            "number 2: an endpoint on another machine",
        ),
        (&b"https://a/\xffS3CRET"[..], "save it as UTF-8"),
    ] {
        let path = secret_file(&dir, text);
        let refused = failure(with_environment(&[("QUORATE_CHAIN_ENDPOINTS_PATH", &path)]));
        assert!(
            refused.contains(why) && !refused.contains("S3CRET"),
            "{refused}"
        );
    }
    let refused = failure(with_environment(&[("QUORATE_CHAIN_ENDPOINTS", "S3CRET")]));
    assert!(!refused.contains("S3CRET"), "{refused}");
}

#[test]
fn two_ways_to_say_the_same_are_one_too_many() {
    let url = "https://signer.example/S3CRET";
    let address = "0x70997970C51812dc3A010C7d01b50e0d17dc79C8";
    let signers = with_environment(&[
        ("QUORATE_KEYS_CHAIN_SIGNER_URL", url),
        ("QUORATE_CHAIN_WALLET_SIGNER_URL", url),
        ("QUORATE_CHAIN_WALLET", address),
    ]);
    let signers = signers.unwrap();
    assert!(
        EthereumSettings::read(&signers.chain.settings)
            .unwrap()
            .remote
            .chain_key
            .is_some()
            && signers.chain.submit
    );
    let wallet = EthereumSettings::read(&signers.chain.settings)
        .unwrap()
        .wallet
        .address
        .unwrap();
    assert_eq!(wallet.to_string(), address);
    for (pairs, why) in [
        (
            [
                ("QUORATE_KEYS_CHAIN_SIGNER_URL", url),
                ("QUORATE_KEYS_CHAIN_KEY_PATH", "k"),
            ],
            "keep one of the two",
        ),
        (
            [
                ("QUORATE_CHAIN_ENDPOINTS", "https://a"),
                ("QUORATE_CHAIN_ENDPOINTS_PATH", "u"),
            ],
            "keep one of the two",
        ),
        (
            [
                ("QUORATE_CHAIN_WALLET_SIGNER_URL", url),
                ("QUORATE_CHAIN_SUBMIT", "true"),
            ],
            "chain.wallet is missing",
        ),
        (
            [
                ("QUORATE_CHAIN_WALLET", "0x12"),
                ("QUORATE_CHAIN_SUBMIT", "true"),
            ],
            "40 hexadecimal digits",
        ),
        (
            [
                ("QUORATE_CHAIN_WALLET_PASSWORD_PATH", "p"),
                ("QUORATE_CHAIN_SUBMIT", "false"),
            ],
            "chain.wallet_key_path is missing",
        ),
        (
            [
                ("QUORATE_CHAIN_ENDPOINTS", "https://a"),
                ("QUORATE_CHAIN_SUBMIT", "true"),
            ],
            "chain.wallet_key_path is missing",
        ),
        (
            [
                ("QUORATE_CHAIN_MAX_FEE_GWEI", "0"),
                ("QUORATE_CHAIN_SUBMIT", "false"),
            ],
            "must be 1 to",
        ),
    ] {
        let refused = failure(with_environment(&pairs));
        assert!(
            refused.contains(why) && !refused.contains("S3CRET"),
            "{refused}"
        );
    }
}

#[test]
fn keys_of_another_chain_are_named() {
    use quorate_testkit::{Cluster, Options};
    let ledger = Cluster::new(5, 4);
    let ethereum = Cluster::with(5, 4, Options::default().ethereum());
    let endpoint = ("QUORATE_CHAIN_ENDPOINTS", "https://rpc.example/S3CRET");
    let key = ("QUORATE_KEYS_CHAIN_KEY_PATH", "chain.json");
    let check = |pairs: &[(&str, &str)], cluster: &Cluster| {
        let checked = with_environment(pairs).unwrap().check(cluster.rules());
        checked.map_err(|error| error.to_string())
    };
    assert_eq!(check(&[], &ledger), Ok(()));
    assert_eq!(check(&[endpoint, key], &ethereum), Ok(()));
    for (pairs, cluster, why) in [
        (
            &[endpoint][..],
            &ledger,
            "environment QUORATE_CHAIN_ENDPOINTS: chain.endpoints is for payments on Ethereum",
        ),
        (
            &[endpoint, key, ("QUORATE_CHAIN_KEY_PATH", "k")][..],
            &ethereum,
            "environment QUORATE_CHAIN_KEY_PATH: chain.key_path applies only to the embedded \
             ledger",
        ),
        (&[key][..], &ethereum, "chain.endpoints is missing"),
        (&[endpoint][..], &ethereum, "keys.chain_key_path is missing"),
    ] {
        let refused = check(pairs, cluster).unwrap_err();
        assert!(
            refused.starts_with(why) && !refused.contains("S3CRET"),
            "{refused}"
        );
    }
}

#[test]
fn text_from_the_environment_has_no_blanks_around_it() {
    let config = with_environment(&[
        ("QUORATE_NODE_DATA_DIR", " data\n"),
        ("POSTGRES_URL", "postgresql://db/q\r\n"),
    ]);
    let config = config.unwrap();
    assert_eq!(config.node.data_dir, PathBuf::from("data"));
    let url = config.storage.postgres_url.unwrap();
    assert_eq!(url.expose(), "postgresql://db/q");
}

#[test]
fn what_kubernetes_says_of_its_services_is_no_key() {
    let links = with_environment(&[
        ("QUORATE_NODE_PORT", "tcp://10.0.0.7:9000"),
        ("QUORATE_NODE_PORT_9000_TCP_ADDR", "10.0.0.7"),
        ("QUORATE_NODE_SERVICE_HOST", "10.0.0.7"),
        ("QUORATE_NODE_SERVICE_PORT_GRPC", "9000"),
        ("QUORATE_NODE_1_SERVICE_PORT", "9000"),
        ("QUORATE_STORAGE_PORT", "tcp://10.0.0.8:2379"),
    ]);
    assert!(links.is_ok(), "{links:?}");
    // A variable that an operator set in order to choose the port is still an error.
    let meant = failure(with_environment(&[("QUORATE_NODE_PORT", "9000")]));
    assert!(meant.contains("there is no key port"), "{meant}");
}

#[test]
fn values_are_read_as_people_write_them() {
    let with = |line: &str, text: &str| {
        let key = text.split(' ').next().unwrap();
        let kept = DEFAULT_TOML
            .lines()
            .filter(|l| !l.starts_with(&format!("{key} =")));
        parse(
            &kept
                .collect::<Vec<_>>()
                .join("\n")
                .replace(line, &format!("{line}\n{text}")),
        )
    };
    let config = with("[consensus]", "threshold = \"4\"").unwrap();
    assert_eq!(config.consensus.threshold, Some(4));
    assert!(with("[storage]", "coordinator = \"EMBEDDED\"").is_ok());
    for (text, address) in [
        (":9001", "0.0.0.0:9001"),
        ("localhost:9001", "127.0.0.1:9001"),
        ("[::1]:9001", "[::1]:9001"),
    ] {
        let config = with("[node]", &format!("listen_addr = {text:?}")).unwrap();
        assert_eq!(config.node.listen_addr.to_string(), address);
    }
    let wrong = failure(with("[node]", "listen_addr = \"node1:9001\""));
    assert!(wrong.contains("like 0.0.0.0:9000"), "{wrong}");
    let two = with("[network]", "bootstrap_peers = [\"a:1 b:2\"]").unwrap();
    assert_eq!(two.network.bootstrap_peers.len(), 2);
    for peer in ["https://node2:9000", "2001:db8::5"] {
        let wrong = failure(with("[network]", &format!("bootstrap_peers = [{peer:?}]")));
        assert!(wrong.contains("must be host:port"), "{wrong}");
    }
}

#[test]
fn a_byte_order_mark_is_no_syntax() {
    assert!(parse(&format!("\u{feff}{DEFAULT_TOML}")).is_ok());
    assert!(parse(&DEFAULT_TOML.replace('\n', "\r\n")).is_ok());
}
