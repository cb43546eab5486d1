//! The checks of `quorate doctor --config`, which run on a node's own machine. They cover the
//! configuration, keys, TLS certificate and its host names, rules, ports, directories, stores and
//! peers. They change nothing, and the node does not have to be running.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use quorate_crypto::{FileError, SigningKey, file};
use quorate_node::Config;
use quorate_node::monitoring::health::RENEWAL;
use quorate_node::offline::audit::{look_at_log, open_record};
use quorate_node::record::first_start;
use quorate_node::run::rules::{configured_rules, pinned_rules};
use quorate_node::run::start_check::check_start;
use quorate_protocol::advice::shell_word;
use quorate_protocol::state::StoreKind;
use quorate_protocol::{Rules, command};
use quorate_tls::pki::{self, CertFacts, Verify};
use quorate_wire::v1::{InfoResponse, PolicyMode};
use tokio::net::TcpStream;

use super::{Findings, Level, expiry, health, journal, signers, upkeep, watchers};
use crate::output::clock_ms;
use crate::{handover, notices, shell};

/// How long to wait for a port or a store to answer.
const ANSWER: Duration = Duration::from_secs(5);

/// Checks everything that one configuration file refers to. `is_asked` says that the caller also
/// asks the running node as an operator. Otherwise this returns what the node says about its account.
pub(crate) async fn examine(
    path: &Path,
    is_asked: bool,
    findings: &mut Findings,
) -> Option<super::Headline> {
    let file = path.display().to_string();
    let config = match Config::load(Some(path), &[]) {
        Ok(config) => config,
        Err(error) => {
            let advice =
                "correct the file. `quorate run --print-default-config` explains every key";
            findings.bad("configuration", (file, error), advice);
            return None;
        }
    };
    findings.good(
        "configuration",
        file,
        format!("valid, for node {}", config.node.node_id),
    );
    let rules = rules(path, &config, findings);
    if let Some(rules) = &rules {
        notices::report(notices::of_config(&config, rules), findings);
    }
    keys(&config, rules.as_deref(), findings);
    certificate(&config, rules.as_deref(), findings);
    // A start would only fail on the same files again.
    let usable = rules.clone().filter(|_| findings.count(Level::Bad) == 0);
    for why in config.mtls.paths().ignored_revocations() {
        findings.bad(
            "certificate",
            ("mtls.crl_path", why),
            "do what the finding says",
        );
    }
    for (part, error) in usable.iter().flat_map(|rules| check_start(&config, rules)) {
        if let Some(error) = error {
            findings.bad(
                "start",
                (part, error),
                "correct this, or the node will not start",
            );
        }
    }
    super::directories::examine(&config, findings);
    let runs = ports(&config, findings).await;
    let running = match runs {
        true => Some(signers::ask(&config, config.node.health_addr.map(reachable)).await),
        false => None,
    };
    signers::examine(&config, usable.as_deref(), running.as_ref(), findings).await;
    stores(&config, findings).await;
    watchers::examine(&config, findings).await;
    let (node, own) = (&config.node, config.node.node_id.as_str());
    if !running.iter().flatten().any(health::has_left) {
        super::peers::examine(&config, rules.as_ref(), findings).await;
        if rules.is_some_and(|it| !upkeep::is_dev(it.cluster_name(), &node.listen_addr.to_string()))
        {
            upkeep::backup(own, &config, findings);
            if !node.policy.is_required && matches!(node.policy.path.try_exists(), Ok(false)) {
                upkeep::policy(own, PolicyMode::Unspecified, findings);
            }
        }
    }
    let subject = match config.account_name() {
        Some(account) => format!("{own} ({account})"),
        None => own.to_owned(),
    };
    let headline =
        (!is_asked).then(|| super::Headline::new(&subject, running.iter().flatten().next()));
    match running {
        None => {
            let advice = &format!(
                "start it with `systemctl start quorate.target`, or without the package with {}",
                command!("quorate run --config {}", path)
            );
            findings.warn(
                "node",
                (own, "nothing is listening at the node's address"),
                advice,
            );
            findings.caused_by(health::absent(own));
        }
        Some(_) if is_asked => {}
        Some(Ok(info)) => reported(&config, info, findings),
        Some(Err(why)) if node.health_addr.is_some() => findings.warn(
            "node",
            (
                own,
                format!(
                    "the node's port is in use, but the node does not report its health: {why}"
                ),
            ),
            "if the node has just started, repeat this command. Otherwise the node is frozen, or \
             another program or account uses its port. Find the process with `ss -ltnp`, and read \
             the node's log output",
        ),
        Some(Err(why)) => findings.warn(
            "node",
            (own, format!("the running node was not asked: {why}")),
            "add --all, which asks the node as an operator",
        ),
    }
    headline
}

/// Adds what only the running node knows. These are warnings, because scripts take the exit code
/// to say whether the node can be started.
fn reported(config: &Config, mut info: InfoResponse, findings: &mut Findings) {
    let known = || findings.0.iter().filter(|it| it.level > Level::Good);
    for list in [&mut info.causes, &mut info.warnings] {
        list.retain(|new| {
            new.cause != quorate_node::Condition::SignerUnavailable.word()
                && !known().any(|it| new.detail.ends_with(&it.found))
        });
    }
    let missing = known()
        .filter(|it| it.check == "peers")
        .find_map(|it| it.cause.clone());
    let before = findings.0.len();
    health::examine(
        &info.node_id,
        config.account_name(),
        &info,
        &[],
        missing,
        findings,
    );
    for finding in &mut findings.0[before..] {
        finding.level = finding.level.min(Level::Warn);
    }
}

fn rules(path: &Path, config: &Config, findings: &mut Findings) -> Option<Arc<Rules>> {
    let file = config.consensus.rules_path.display();
    if let Some(why) = pinned_rules(config)
        .ok()
        .and_then(|it| handover::missing(&it))
    {
        findings.warn("rules", (&file, why), handover::ADVICE);
    }
    let data_dir = &config.node.data_dir;
    if first_start::read(&first_start::dir(data_dir)).is_some()
        && config.storage.pbft.recorded_dir.as_ref() != Some(data_dir)
    {
        let why = "after several lost disks, this node could take its empty disk for a first start";
        let advice = "set pbft.recorded_dir to the value of node.data_dir";
        findings.warn("pbft", (data_dir.display(), why), advice);
    }
    match configured_rules(config) {
        Err(error) => {
            let rules = &config.consensus.rules_path;
            let advice = &format!(
                "get the rules file and the cluster id that the other trustees use, check the file \
                 with {}, and pin it with {}",
                command!("quorate rules show {}", rules),
                command!(
                    "quorate rules accept {} --cluster-id CLUSTER_ID --config {}",
                    rules,
                    path
                )
            );
            findings.bad("rules", (file, error), advice);
            None
        }
        Ok(rules) => {
            let told = format!(
                "epoch {}, N = {}, t = {}, digest {}",
                rules.epoch(),
                rules.total(),
                rules.threshold(),
                hex::encode(rules.digest().0)
            );
            findings.good("rules", file, told);
            Some(rules)
        }
    }
}

fn keys(config: &Config, rules: Option<&Rules>, findings: &mut Findings) {
    let member = rules.and_then(|rules| rules.member(&config.node.node_id));
    if let (Some(rules), None) = (rules, member) {
        let found = format!("{} is not a trustee under these rules", config.node.node_id);
        findings.bad(
            "rules",
            (rules.cluster_name(), found),
            "set node.node_id to this trustee's id, or use the rules file of this trustee's \
             cluster",
        );
    }
    let signing = [
        ("vote", config.keys.vote.as_ref()),
        ("node", Some(&config.keys.node)),
    ];
    for (name, source) in signing {
        let Some(source) = source else {
            findings.good(
                "keys",
                name,
                "not on this node, because votes are signed elsewhere",
            );
            continue;
        };
        let Some(path) = source.path() else { continue };
        let ruled = member.map(|m| match name {
            "vote" => &m.vote_key,
            _ => &m.node_key,
        });
        let file = path.display();
        match (SigningKey::read(path), ruled) {
            (Err(error), _) => findings.bad(
                "keys",
                (file, error),
                "make sure that the key file exists, is complete, and can be read only by this \
                 user (chmod 600)",
            ),
            (Ok(key), Some(ruled)) if key.public_key() != *ruled => findings.bad(
                "keys",
                (
                    file,
                    format!("is not the {name} key that is listed in the rules"),
                ),
                "use the key that this trustee's member record was created with",
            ),
            (Ok(_), _) => findings.good("keys", file, format!("{name} key, private")),
        }
    }
    let others = [
        Some(&config.mtls.node_key_path),
        config
            .chain
            .providers
            .values()
            .find_map(|it| it.keys().own_file),
    ];
    for path in others.into_iter().flatten() {
        secret(path, findings);
    }
}

/// Checks that a key file can be read only by its owner.
pub(crate) fn secret(path: &Path, findings: &mut Findings) {
    let file = path.display();
    match file::read_secret(path) {
        Err(FileError::Exposed { mode, .. }) => {
            let advice = format!("chmod 600 {}", shell_word(&file.to_string()));
            findings.bad(
                "keys",
                (
                    file,
                    format!("has mode {mode:o}, so other users can access it"),
                ),
                &advice,
            );
        }
        Err(error) => findings.bad(
            "keys",
            (file, error),
            "put the key file at this path, and make it readable only by the user that needs it",
        ),
        Ok(_) => findings.good("keys", file, "private"),
    }
}

fn certificate(config: &Config, rules: Option<&Rules>, findings: &mut Findings) {
    let file = config.mtls.node_cert_path.display().to_string();
    let verified = pki::verify(&Verify {
        cert: config.mtls.node_cert_path.clone(),
        ca: config.mtls.ca_cert_path.clone(),
        crl: config.mtls.crl_path.clone(),
        now: SystemTime::now(),
    });
    let accept = shell::accept(&config.mtls.ca_cert_path);
    let facts = match verified {
        Ok(facts) => facts,
        Err(error) => {
            let advice = match config.mtls.node_cert_path.exists() {
                true => format!(
                    "inspect the certificate with {}. To get a new one, {RENEWAL}. On this \
                     machine, accept the cluster file with {accept}",
                    command!("quorate certs show {}", config.mtls.node_cert_path)
                ),
                false => format!(
                    "run {accept} with the founder's latest cluster file, or ask the cluster's CA \
                     for the certificate"
                ),
            };
            findings.bad("certificate", (file, error), &advice);
            return findings.caused_by(health::TLS_FILES.to_owned());
        }
    };
    expiry(findings, &file, facts.not_after_ms, clock_ms());
    let own = &config.node.node_id;
    if let Ok(identity) = &facts.identity {
        let cluster = rules.map(Rules::cluster_name);
        let other = identity.node_id != *own || cluster.is_some_and(|c| c != identity.cluster);
        match other {
            true => findings.bad(
                "identity",
                (
                    &file,
                    format!("belongs to {identity}, but this node is {own}"),
                ),
                "set mtls.node_cert_path to this node's own certificate",
            ),
            false => findings.good("identity", &file, identity),
        }
    }
    names(config, &facts, findings);
    let own_ca = &config.mtls.clients_ca_path;
    let advice = "set mtls.clients_ca_path to the trustee's own CA certificate, which \
                  `setup join` or `certs request` created";
    match std::fs::read(own_ca).map(|pem| pki::show(&pem)) {
        Err(error) => {
            let advice =
                format!("{advice}. Without it, the node accepts no client and no operator");
            findings.bad("certificate", (own_ca.display(), error), &advice);
        }
        Ok(Err(error)) => findings.bad("certificate", (own_ca.display(), error), advice),
        Ok(Ok(_)) => upkeep::expiries(config, findings),
    }
}

/// Checks that the certificate contains the advertised host, because peers verify that name.
fn names(config: &Config, facts: &CertFacts, findings: &mut Findings) {
    let host = match &config.node.advertise_addr {
        Some(address) => address.host().to_owned(),
        None if config.node.listen_addr.ip().is_unspecified() => {
            return findings.warn(
                "names",
                (
                    "node.advertise_addr",
                    "is not set, and node.listen_addr is a wildcard address that other nodes \
                     cannot connect to",
                ),
                "set node.advertise_addr to the host and port at which the other nodes reach \
                 this node",
            );
        }
        None => config.node.listen_addr.ip().to_string(),
    };
    match carries(facts, &host) {
        true => findings.good("names", &host, "is in the certificate"),
        false => {
            let names = facts.dns.iter().cloned();
            let names: Vec<_> = names
                .chain(facts.ips.iter().map(IpAddr::to_string))
                .collect();
            let found = format!(
                "is not among the certificate's names, which are {}",
                names.join(", ")
            );
            let advice = format!(
                "get a certificate that is requested and signed with --san {host}. Peers that \
                 connect to that name refuse the current certificate"
            );
            findings.bad("names", (&host, found), &advice);
        }
    }
}

fn carries(facts: &CertFacts, host: &str) -> bool {
    match host.parse::<IpAddr>() {
        Ok(ip) => facts.ips.contains(&ip),
        Err(_) => facts.dns.iter().any(|name| name.eq_ignore_ascii_case(host)),
    }
}

/// Checks the node's ports. Returns whether a process is listening at `node.listen_addr`.
async fn ports(config: &Config, findings: &mut Findings) -> bool {
    let mut runs = false;
    let ports = [
        ("node.listen_addr", Some(config.node.listen_addr)),
        ("node.health_addr", config.node.health_addr),
    ];
    for (key, addr) in ports {
        let Some(addr) = addr else { continue };
        let subject = format!("{key} {addr}");
        let listens = tokio::time::timeout(ANSWER, TcpStream::connect(reachable(addr)));
        if let Ok(Ok(_)) = listens.await {
            runs |= key == "node.listen_addr";
            // A node binds `listen_addr` first, so it never has only its health port.
            if runs {
                findings.good(
                    "ports",
                    subject,
                    "is in use, which is expected if this node is running",
                );
            } else {
                findings.warn(
                    "ports",
                    (
                        subject,
                        "is in use, although nothing listens at node.listen_addr",
                    ),
                    "find the process with `ss -ltnp`. If it is another program or account, choose \
                     another port, or this node will not start",
                );
            }
            continue;
        }
        match std::net::TcpListener::bind(addr) {
            Ok(_) => findings.good("ports", subject, "free"),
            Err(error) => findings.bad(
                "ports",
                (subject, error),
                "choose an address of this machine, and a port that this user is allowed to bind",
            ),
        }
    }
    runs
}

/// The address to connect to. A wildcard address becomes the loopback address.
fn reachable(addr: SocketAddr) -> SocketAddr {
    match addr.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => {
            SocketAddr::new(std::net::Ipv4Addr::LOCALHOST.into(), addr.port())
        }
        IpAddr::V6(ip) if ip.is_unspecified() => {
            SocketAddr::new(std::net::Ipv6Addr::LOCALHOST.into(), addr.port())
        }
        _ => addr,
    }
}

async fn stores(config: &Config, findings: &mut Findings) {
    let is_damaged = journal::examine(&config.node.data_dir, findings);
    let embedded = config.storage.coordinator == StoreKind::Embedded;
    let fresh = |name: &str| !config.storage.embedded_dir.join(name).exists();
    let later = "does not exist yet, and the node creates it at its first start";
    let is_new_member = config.storage.coordinator == StoreKind::Pbft
        && !config.node.data_dir.join(quorate_files::JOURNAL).exists();
    if embedded && fresh(quorate_files::BOARD.name) || is_new_member {
        findings.good("board", config.storage.coordinator.name(), later);
    } else {
        // Looking at the log opens the audit store, which does not exist before the first start.
        let (mut looking, scratch) = (config.clone(), tempfile::tempdir());
        if let Some(scratch) = scratch
            .as_ref()
            .ok()
            .filter(|_| !embedded && fresh(quorate_files::AUDIT.name))
        {
            looking.storage.embedded_dir = scratch.path().to_owned();
        }
        match look_at_log(looking).await {
            // With PBFT, or after a compaction, the log is read from the journal.
            Err(error) if is_damaged => {
                findings.bad("board", ("storage.coordinator", error), "");
                findings.caused_by(journal::damage(&config.node.data_dir));
            }
            Err(error) => findings.bad(
                "board",
                ("storage.coordinator", error),
                "check that the store of the replicated log is running and reachable. The node \
                 accepts no votes without it",
            ),
            Ok(look) => {
                let found = format!("answers, revision {}", look.head);
                findings.good("board", look.backend, found);
                if let Some(ahead) = look.ahead {
                    let advice = "wait until that time, and check the clocks of all nodes. One \
                         node wrote to the replicated log while its clock was wrong";
                    findings.warn("board", (look.backend, ahead), advice);
                }
                for trouble in look.trouble {
                    let advice = "repair or replace that member while the other members still \
                         form a majority";
                    findings.warn("board", (look.backend, trouble), advice);
                }
            }
        }
    }
    let postgres = config.storage.postgres_url.is_some();
    if !postgres && fresh(quorate_files::AUDIT.name) {
        return findings.good("audit", "sqlite", later);
    }
    let asked = async {
        let record = open_record(config.clone(), true)
            .await
            .map_err(|e| e.to_string())?;
        let cursor = record.cursor().await.map_err(|e| e.to_string())?;
        Ok::<_, String>((record.backend(), cursor))
    };
    let answer = quorate_net::timeout_besides_lookups(ANSWER, |_| true, asked).await;
    match answer.unwrap_or_else(|_| Err(format!("no answer within {} s", ANSWER.as_secs()))) {
        Ok((backend, cursor)) => {
            findings.good("audit", backend, format!("answers, at revision {cursor}"));
        }
        Err(error) => findings.bad(
            "audit",
            ("audit store", error),
            "check that the database is running. If its tables are missing or outdated, have \
             their owner run `quorate audit migrate`. Until then nothing is recorded, and \
             payments wait if chain.audit_first is on",
        ),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn an_address_for_all_is_knocked_at_here() {
        for (addr, expected) in [
            ("0.0.0.0:9000", "127.0.0.1:9000"),
            ("[::]:9000", "[::1]:9000"),
            ("10.0.0.1:9000", "10.0.0.1:9000"),
        ] {
            let addr: SocketAddr = addr.parse().unwrap();
            assert_eq!(reachable(addr).to_string(), expected);
        }
    }

    #[test]
    fn a_key_that_others_may_read_is_bad() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let judged = |mode| {
            let permissions = std::fs::Permissions::from_mode(mode);
            std::fs::set_permissions(file.path(), permissions).unwrap();
            let mut findings = Findings::default();
            secret(file.path(), &mut findings);
            findings.0.remove(0)
        };
        assert_eq!(judged(0o600).level, super::super::Level::Good);
        let open = judged(0o644);
        assert_eq!(open.level, super::super::Level::Bad);
        assert!(open.advice.starts_with("chmod 600 "), "{open:?}");
    }
}
