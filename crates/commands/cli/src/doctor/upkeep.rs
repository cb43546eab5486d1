//! Checks what an operator must keep up: a policy, daily backups, and TLS files that have not expired.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate_console::configs;
use quorate_node::Config;
use quorate_node::monitoring::backups;
use quorate_tls::pki;
use quorate_wire::v1::{InfoResponse, PolicyMode};
use tonic::Code;

use super::{Findings, expiry};
use crate::archive::key_digests;
use crate::client::Client;
use crate::output::{Out, ago, clock_ms};
use crate::remote::Target;

/// Without a schedule, backups count as daily, so one of this age means that at least one has failed.
const OVERDUE: Duration = Duration::from_hours(48);

/// Whether this is a node of `quorate dev`, which needs no policy and no backup.
pub(crate) fn is_dev(cluster: &str, listen_addr: &str) -> bool {
    cluster == "dev"
        && listen_addr
            .parse()
            .is_ok_and(|it: SocketAddr| it.ip().is_loopback())
}

/// The trustee that issued a context's TLS certificate, or else the context's name.
pub(super) fn trustee(target: &Target) -> String {
    let identity = facts(&target.context.cert)
        .ok()
        .and_then(|it| it.identity.ok());
    identity.map_or(target.name.clone(), |it| it.node_id.to_string())
}

/// The configuration of a called node, or why it cannot be read here.
pub(crate) fn local(target: &Target) -> Result<(PathBuf, Config), String> {
    let path =
        configs::of_context(&target.context).ok_or("the node's files were not found from here")?;
    let config = Config::load(Some(&path), &[]).map_err(|it| it.to_string())?;
    // A workstation that has prepared a node for Kubernetes has only its configuration.
    if !config.node.data_dir.join(quorate_files::JOURNAL).exists() {
        return Err(format!(
            "the node's data was not found in {}",
            config.node.data_dir.display()
        ));
    }
    match trustee(target) == config.node.node_id.as_str() {
        true => Ok((path, config)),
        false => Err(format!("{} belongs to another trustee", path.display())),
    }
}

/// When `quorate backup` last saved this account, if it has recorded that for the present keys.
pub(crate) fn last_backup(config: &Config) -> Result<Option<u64>, String> {
    let data_dir = &config.node.data_dir;
    let made_ms = backups::last_backup_ms(data_dir)?;
    let record =
        std::fs::read_to_string(data_dir.join(quorate_files::LAST_BACKUP)).unwrap_or_default();
    let has_keys = key_digests(config)
        .iter()
        .all(|digest| record.contains(digest));
    Ok(if has_keys { made_ms } else { None })
}

/// Warns unless the last backup is recent. A time far in the future proves nothing.
pub(crate) fn backup(name: &str, config: &Config, findings: &mut Findings) {
    let overdue = config
        .node
        .backup_interval()
        .map_or(OVERDUE, backups::overdue_after);
    let found = match last_backup(config) {
        Ok(Some(at)) if Duration::from_millis(at.abs_diff(clock_ms())) < overdue => {
            return findings.good("backup", name, ago(at, clock_ms()));
        }
        Ok(Some(at)) => format!("the last backup is dated {}", ago(at, clock_ms())),
        Ok(None) => "no backup is recorded".to_owned(),
        Err(why) => format!("the last backup is unknown: {why}"),
    };
    findings.warn(
        "backup",
        (name, found),
        "back up every day, as docs/operate/backups.md describes",
    );
    findings.caused_by(super::health::BACKUP.to_owned());
}

/// Warns if nothing limits what the trustee's clients can have it sign.
pub(crate) fn policy(name: &str, mode: PolicyMode, findings: &mut Findings) {
    if matches!(mode, PolicyMode::Unspecified | PolicyMode::Report) {
        let found = "no policy is enforced, so the node signs whatever one of its clients asks for";
        findings.warn(
            "policy",
            (name, found),
            "write and apply a policy, as docs/operate/policy.md describes",
        );
    }
}

/// The node's warnings about tokens whose decimals contradict the chain or were not compared, each
/// with its remedy. Other checks report a node that does not answer, and an unreadable book.
pub(crate) async fn wrong_decimals(client: &Client) -> Vec<String> {
    // Only the second call asks the chain.
    let silent = |_, _| ();
    let node = client.session(&silent).client;
    let book = node.get_address_book(Default::default());
    let assets = book.await.unwrap_or_default().assets;
    if assets.iter().all(|it| it.token.is_empty()) {
        return Vec::new();
    }
    let mut warnings = Vec::new();
    for finding in client.get_address_book().await.unwrap_or_default().findings {
        if finding.reason == quorate_invoice::Finding::WrongDecimals {
            warnings.push(format!("{}. Correct the book", finding.message));
        } else if finding.reason == quorate_invoice::Finding::PartlySimulated {
            warnings.push(finding.message);
        }
    }
    warnings
}

/// When the TLS certificate in a file expires.
pub(crate) fn certificate_ends(path: &Path) -> Result<u64, String> {
    Ok(facts(path)?.not_after_ms)
}

pub(super) fn facts(path: &Path) -> Result<pki::CertFacts, String> {
    let pem = std::fs::read(path).map_err(|it| it.to_string())?;
    pki::show(&pem).map_err(|it| it.to_string())
}

/// When the node's two CAs and the first of its revocation lists expire.
pub(crate) fn authorities(config: &Config) -> Vec<(&PathBuf, Result<u64, String>)> {
    let mtls = &config.mtls;
    let lists = mtls.crl_path.iter().filter_map(|path| {
        let first =
            pki::show_crls(path).map(|all| all.iter().filter_map(|it| it.next_update_ms).min());
        Some((path, first.map_err(|it| it.to_string()).transpose()?))
    });
    let cas = [&mtls.ca_cert_path, &mtls.clients_ca_path].map(|it| (it, certificate_ends(it)));
    cas.into_iter().chain(lists).collect()
}

/// Checks those expiries. Other checks report a file that cannot be loaded.
pub(super) fn expiries(config: &Config, findings: &mut Findings) {
    for (path, ends) in authorities(config) {
        if let Ok(at) = ends {
            expiry(findings, path.display(), at, clock_ms());
        }
    }
}

/// Checks a running node, and its files if they are on this machine.
pub(super) async fn of_node(
    target: &Target,
    info: &InfoResponse,
    out: Out,
    findings: &mut Findings,
) {
    let name = &target.name;
    if is_dev(&info.cluster_name, &info.listen_addr) {
        return;
    }
    match async {
        Client::connect(target)?
            .get_policy(Default::default())
            .await
    }
    .await
    {
        Ok(answer) => policy(name, answer.mode(), findings),
        Err(it) if it.code() == Some(Code::Unimplemented) => {
            policy(name, PolicyMode::Unspecified, findings)
        }
        Err(why) => out.note(format!("note: the policy of {name} was not checked: {why}")),
    }
    match local(target) {
        Ok((_, config)) => {
            backup(name, &config, findings);
            expiries(&config, findings);
        }
        Err(why) => out.note(format!(
            "note: the backups and revocation lists of {name} were not checked: {why}"
        )),
    }
}
