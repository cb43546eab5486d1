//! Tests that stores of earlier versions give the same answers as they gave then: the same states,
//! the same proofs byte for byte, and the same events at the same revisions.
//!
//! Each archive `stores/COMMIT-KIND.tar.gz` holds five trustees in `cluster/`, and what that commit
//! answered in `expected/`. Its keys are for tests only. In text files, `@DIR@` stands for the
//! directory `cluster/`. d9aad8f wrote format 1, 8165bff format 2, e773596 format 3, e47e296
//! format 4, ab830a9 format 5, and 30c0514 format 6. docs/reference/releases.md names these releases.

use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::UNIX_EPOCH;

use quorate_testkit::servers::etcd::EtcdOptions;
use quorate_testkit::servers::{Durability, Etcd, Postgres, free_port};
use serde_json::Value;

use super::stored::unpack;
use crate::common::{Home, Running, run, until, until_status};

const ALL: &str = "node1,node2,node3,node4,node5";

#[test]
fn embedded_stores_of_format_1() {
    answers_as_then(&unpack("d9aad8f-embedded.tar.gz"), &[]);
}

#[test]
fn embedded_stores_of_format_2() {
    answers_as_then(&unpack("8165bff-embedded.tar.gz"), &[]);
}

#[test]
#[ignore = "make test-all"]
fn pbft_stores_of_format_2() {
    answers_as_then(&unpack("8165bff-pbft.tar.gz"), &[]);
}

#[test]
#[ignore = "needs etcd"]
fn etcd_and_postgresql_of_format_1() {
    on_servers("d9aad8f-cluster.tar.gz");
}

#[test]
#[ignore = "make test-all"]
fn etcd_and_postgresql_of_format_2() {
    on_servers("8165bff-cluster.tar.gz");
}

#[test]
fn embedded_stores_of_format_3() {
    answers_as_then(&unpack("e773596-embedded.tar.gz"), &[]);
}

#[test]
#[ignore = "make test-all"]
fn pbft_stores_of_format_3() {
    answers_as_then(&unpack("e773596-pbft.tar.gz"), &[]);
}

#[test]
#[ignore = "make test-all"]
fn etcd_and_postgresql_of_format_3() {
    on_servers("e773596-cluster.tar.gz");
}

#[test]
fn embedded_stores_of_format_4() {
    answers_as_then(&unpack("e47e296-embedded.tar.gz"), &[]);
}

#[test]
#[ignore = "make test-all"]
fn pbft_stores_of_format_4() {
    answers_as_then(&unpack("e47e296-pbft.tar.gz"), &[]);
}

#[test]
#[ignore = "make test-all"]
fn etcd_and_postgresql_of_format_4() {
    on_servers("e47e296-cluster.tar.gz");
}

#[test]
fn embedded_stores_of_format_5() {
    answers_as_then(&unpack("ab830a9-embedded.tar.gz"), &[]);
}

#[test]
fn pbft_stores_of_format_5() {
    answers_as_then(&unpack("ab830a9-pbft.tar.gz"), &[]);
}

#[test]
#[ignore = "needs etcd"]
fn etcd_and_postgresql_of_format_5() {
    on_servers("ab830a9-cluster.tar.gz");
}

#[test]
fn embedded_stores_of_format_6() {
    answers_as_then(&unpack("30c0514-embedded.tar.gz"), &[]);
}

#[test]
fn pbft_stores_of_format_6() {
    answers_as_then(&unpack("30c0514-pbft.tar.gz"), &[]);
}

#[test]
#[ignore = "needs etcd"]
fn etcd_and_postgresql_of_format_6() {
    on_servers("30c0514-cluster.tar.gz");
}

#[test]
fn every_released_flag_key_and_metric_still_exists() {
    let surface = run(&Home::new(), "surface");
    let mut flags = Vec::new();
    for command in surface["commands"].as_array().expect("commands") {
        let name = command["command"].as_str().expect("a name")["quorate".len()..].trim();
        let remote = surface["remote_flags"]
            .as_array()
            .filter(|_| command["remote"] == true);
        let own = command["flags"]
            .as_array()
            .into_iter()
            .chain(remote)
            .flatten();
        let own = own
            .flat_map(|it| [it["flag"].as_str(), it["short"].as_str()])
            .flatten();
        let own = own.chain(["--help", "-h", "--json", "--version", "-V"]);
        flags.extend(own.map(|flag| format!("{name} {}", flag.trim_start_matches('-'))));
    }
    let keys: Vec<_> = quorate_node::config::keys()
        .map(|it| format!("`{}`", it.name))
        .collect();
    // Another test keeps this page equal to the list of metrics.
    let metrics = include_str!("../../../../../docs/reference/metrics.md");
    let released = [
        include_str!("stores/8165bff-surface.txt"),
        include_str!("stores/e773596-surface.txt"),
        include_str!("stores/e47e296-surface.txt"),
        include_str!("stores/ab830a9-surface.txt"),
        include_str!("stores/30c0514-surface.txt"),
    ];
    for line in released.into_iter().flat_map(str::lines) {
        let exists = match line.split_once(' ').expect("a kind") {
            ("key", key) => keys.iter().any(|it| it == key),
            ("metric", metric) => metrics.contains(metric),
            (_, flag) => {
                let (name, flag) = flag.rsplit_once(' ').expect("a command and a flag");
                flags.contains(&format!("{name} {}", flag.trim_start_matches('-')))
            }
        };
        assert!(exists, "{line}");
    }
}

fn on_servers(archive: &str) {
    let home = unpack(archive);
    let dir = home.path().join("cluster");
    let etcd = Etcd::start(EtcdOptions {
        data: Some(dir.join("etcd")),
        ..EtcdOptions::default()
    });
    let server = Postgres::start(Durability::Fast);
    let database = server.database();
    for role in ["quorate_owner", "quorate_node"] {
        let made = database.sql(&format!("CREATE ROLE {role} LOGIN"));
        made.expect("a superuser may");
    }
    database.load(&dir.join("audit.sql")).expect("it is whole");
    // One dump was made with its roles' privileges, and the others without.
    let dump = std::fs::read_to_string(dir.join("audit.sql")).expect("a file");
    let url = match dump.contains("GRANT") {
        true => database.url_as("quorate_node"),
        false => database.url(),
    };
    let servers = [("ETCD_ENDPOINTS", etcd.endpoint(0)), ("POSTGRES_URL", url)];
    answers_as_then(&home, &servers);
}

/// Gives a stored node fresh certificates and a context, and returns its configuration file.
fn prepare(home: &Home, node: &str, port: u16) -> PathBuf {
    let dir = home.path().join("cluster");
    let (config, ca, own, person) = match dir.join("keys").exists() {
        true => (
            format!("keys/{node}.toml"),
            "keys",
            "keys",
            format!("{node}-"),
        ),
        false => (format!("{node}/config.toml"), "ca", node, String::new()),
    };
    let (config, ca) = (dir.join(config), format!("cluster/{ca}"));
    let text = std::fs::read_to_string(&config).expect("a file");
    std::fs::write(&config, text.replace("@DIR@", &dir.to_string_lossy())).expect("a file");
    let operator = format!("cluster/{own}/{person}operator");
    run(
        home,
        &format!("certs renew cluster/{own}/{node}.crt --dir {ca}"),
    );
    run(home, &format!("certs renew {operator}.crt"));
    run(
        home,
        &format!(
            "config set-context {node} --endpoint localhost:{port} --cacert {ca}/ca.crt \
         --cert {operator}.crt --key {operator}.key \
         --operator-cert {operator}.crt --operator-key {operator}.key"
        ),
    );
    config
}

fn answers_as_then(home: &Home, servers: &[(&str, String)]) {
    let ports = [(); 5].map(|()| free_port());
    let command = |words: &[&str], config: &Path| -> Command {
        let mut command = home.command();
        command.args(words).arg("--config").arg(config);
        command.envs(servers.iter().cloned());
        command
    };
    let (mut nodes, mut configs) = (Vec::new(), Vec::new());
    for (node, port) in ALL.split(',').zip(ports) {
        let config = prepare(home, node, port);
        let mut start = command(&["run"], &config);
        start.env("LISTEN_ADDR", format!("127.0.0.1:{port}"));
        start.env("QUORATE_NODE_ADVERTISE_ADDR", format!("localhost:{port}"));
        start.env("QUORATE_NODE_HEALTH_ADDR", "none");
        let peers = ALL
            .split(',')
            .zip(ports)
            .filter(|(other, _)| *other != node);
        let peers: Vec<_> = peers
            .map(|(id, port)| format!("{id}@localhost:{port}"))
            .collect();
        start.env("BOOTSTRAP_PEERS", peers.join(","));
        let log = std::fs::File::create(home.path().join(node)).expect("a file");
        let child = start.stdout(Stdio::null()).stderr(log).spawn();
        nodes.push(Running(child.expect("the binary runs")));
        configs.push(config);
    }
    run(home, "config use-context node1");
    for (node, process) in ALL.split(',').zip(&mut nodes) {
        until("the node to be in service", || {
            let has_ended = process.0.try_wait().expect("a child").is_some();
            assert!(
                !has_ended,
                "{:?}",
                std::fs::read_to_string(home.path().join(node))
            );
            let said = home.run(&["info", "--node", node, "--json"]).stdout;
            said.contains("\"in_service\": true").then_some(())
        });
    }
    for file in std::fs::read_dir(home.path().join("expected")).expect("a directory") {
        compare(home, &file.expect("an entry").path());
    }

    // The cluster goes on, and its audit record fits the whole log.
    let banned = run(home, "reputation node5")
        .to_string()
        .contains("\"banned\":true");
    let voters = ALL.strip_suffix(",node5").filter(|_| banned).unwrap_or(ALL);
    home.vote(&["vote", "afterwards", "--value", "5", "--node", voters]);
    until_status(home, "node1", "afterwards", |it| it["state"] == "CONFIRMED");
    let audited = command(&["audit", "verify"], &configs[0]).output();
    let audited = audited.expect("the binary runs");
    assert!(audited.status.success(), "{audited:?}");
}

/// Compares one stored answer with the answer of today.
fn compare(home: &Home, file: &Path) {
    let name = file.file_name().and_then(|it| it.to_str()).expect("a name");
    let bytes = std::fs::read(file).expect("a file");
    if let Some(tx_id) = name.strip_suffix(".proof") {
        run(home, &format!("certificate {tx_id} -o today.proof"));
        let today = std::fs::read(home.path().join("today.proof")).expect("a file");
        return assert!(today == bytes, "{name} differs");
    }
    let documents = serde_json::Deserializer::from_slice(&bytes).into_iter::<Value>();
    let then: Vec<_> = documents.map(|it| it.expect("JSON")).collect();
    match name.trim_end_matches(".json") {
        "events.jsonl" => {
            let mut watch = home.command();
            watch
                .args(["watch", "--from", "1", "--json"])
                .stdout(Stdio::piped());
            let mut watch = Running(watch.spawn().expect("the binary runs"));
            let mut lines = BufReader::new(watch.0.stdout.take().expect("a pipe")).lines();
            for event in &then {
                let line = lines.next().expect("an event").expect("a text");
                is_within(event, &serde_json::from_str(&line).expect("JSON"), name);
            }
        }
        "rules" => is_within(&then[0], &run(home, "rules show"), name),
        // The export reads the audit record, which a node may still be opening.
        "export" => is_within(&then[0], &home.vote(&["export", "--json"]).json(), name),
        "inbox" => {
            let today = run(home, "inbox --all");
            let today = today["payments"].as_array().expect("a list");
            let now_ms = UNIX_EPOCH.elapsed().expect("a time").as_millis() as u64;
            for open in then[0]["payments"].as_array().expect("a list") {
                // Once a request has expired, only the stored events still show it.
                if open["request"]["expires_ms"].as_u64().expect("a time") > now_ms {
                    let found = today.iter().find(|it| it["tx_id"] == open["tx_id"]);
                    is_within(open, found.expect("an open request"), name);
                }
            }
        }
        // The newest come first, and trustees have been marked as silent since.
        "violations" => {
            let oldest_first = |all: &Value| {
                let all = all["violations"].as_array().expect("a list");
                all.iter().rev().cloned().collect::<Value>()
            };
            is_within(
                &oldest_first(&then[0]),
                &oldest_first(&run(home, "violations")),
                name,
            );
        }
        // Reputations have moved since, because deadlines have passed. Their names must remain.
        "reputation" => assert_eq!(
            then[0].to_string().matches("node_id").count(),
            run(home, "reputation")
                .to_string()
                .matches("node_id")
                .count()
        ),
        // A ballot that was open has timed out or expired since.
        _ if then[0]["state"] == "COLLECTING" => {}
        _ => {
            let tx_id = then[0]["tx_id"].as_str().expect("a ballot");
            assert_eq!(
                run(home, &format!("status {tx_id}"))["state"],
                then[0]["state"],
                "{name}"
            );
        }
    }
}

/// Today's answer may have more fields, longer lists, another clock, and other `reason` sentences.
#[track_caller]
fn is_within(then: &Value, today: &Value, path: &str) {
    match then {
        Value::Object(fields) => {
            for (name, value) in fields
                .iter()
                .filter(|(name, _)| !["reason", "server_time_ms"].contains(&name.as_str()))
            {
                is_within(value, &today[name], &format!("{path}.{name}"));
            }
        }
        Value::Array(items) => {
            for (at, item) in items.iter().enumerate() {
                is_within(item, &today[at], &format!("{path}[{at}]"));
            }
        }
        _ => assert_eq!(then, today, "{path}"),
    }
}
