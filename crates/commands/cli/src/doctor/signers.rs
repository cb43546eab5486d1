//! Checks a node's signers for `quorate doctor --config`.
//!
//! A test signature by this command does not show that the node can sign, because a service has its
//! own environment, sandbox and sessions. So a running node is asked what it has observed.

use std::net::SocketAddr;
use std::time::Duration;

use quorate_http::{Endpoint, Http};
use quorate_node::Config;
use quorate_node::monitoring::health::{conditions_in_ready, facts_in_ready, standing_in_ready};
use quorate_node::run::keys::open_keys;
use quorate_protocol::Rules;
use quorate_signer::SignError;
use quorate_wire::v1::{FailingKey, InfoResponse, NotReadyCause};
use serde_json::Value;

use super::Findings;

/// What a running node reports, or why it cannot be asked.
pub(super) type Observed = Result<InfoResponse, String>;

/// Reads `/ready` of the running node.
pub(super) async fn ask(config: &Config, health: Option<SocketAddr>) -> Observed {
    let address = health.ok_or("node.health_addr is none")?;
    let url = format!("http+insecure://{address}/ready").parse::<Endpoint>();
    let url = url.map_err(|error| error.to_string())?;
    let http = Http::trusting(None, "node.health_addr", Duration::from_secs(5))?;
    let answer = http
        .get(&url, url.uri())
        .await
        .map_err(|why| format!("{address}: {why}"))?;
    let ready: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    if ready["node_id"] != config.node.node_id.as_str() {
        return Err(format!("another program answers at {address}"));
    }
    // A node before version 0.3.0 does not name its cluster.
    if let Some(cluster_id) = ready["cluster_id"].as_str()
        && cluster_id != config.consensus.cluster_id.to_string()
    {
        return Err(format!(
            "the node of another account or cluster answers at {address}"
        ));
    }
    let list = |list: &str, word: &str| {
        Vec::from_iter(ready[list].as_array().into_iter().flatten().map(|it| {
            let [cause, detail, advice] =
                [word, "detail", "do"].map(|key| it[key].as_str().unwrap_or_default().to_owned());
            NotReadyCause {
                cause,
                detail,
                advice,
            }
        }))
    };
    let causes = list("causes", "cause");
    if causes.is_empty() && ready["ready"] != true {
        return Err("it has not finished its first health check".into());
    }
    let detail = |cause: &str| {
        causes
            .iter()
            .find(|it| it.cause == cause)
            .map(|it| it.detail.clone())
    };
    let mut info = InfoResponse {
        facts: facts_in_ready(&ready),
        standing: standing_in_ready(&ready),
        conditions: conditions_in_ready(&ready),
        node_id: config.node.node_id.to_string(),
        cluster_id: config.consensus.cluster_id.0.to_vec(),
        signing_stopped: detail("signing_stopped").unwrap_or_default(),
        in_service: detail("not_in_service").is_none(),
        ready: causes.is_empty(),
        warnings: list("warnings", "warning"),
        causes,
        ..InfoResponse::default()
    };
    quorate_client::older_nodes::complete_info(&mut info);
    Ok(info)
}

/// Reports what a running node has observed. Each key also makes a test signature here, because the
/// configuration may have changed since the node started. A refused PIN is not tried again.
pub(super) async fn examine(
    config: &Config,
    rules: Option<&Rules>,
    running: Option<&Observed>,
    findings: &mut Findings,
) {
    let facts = running.into_iter().flatten().flat_map(|info| &info.facts);
    let failing = Vec::from_iter(facts.flat_map(|facts| &facts.failing_keys));
    for FailingKey { name, error } in &failing {
        findings.bad(
            "signer",
            (name, format!("the running node cannot sign: {error}")),
            "repair the signer, or the node's access to it. A service has its own environment and \
             sandbox, which docs/operate/keys.md describes",
        );
    }
    // The check of the start has reported keys that cannot be opened.
    let Some(keys) = rules.and_then(|rules| open_keys(config, rules).ok()) else {
        return;
    };
    for (name, checked) in keys.check().await {
        let is_file = checked.as_ref().is_ok_and(|key| key.is_file());
        match (checked.map(|key| key.place()), &running) {
            _ if failing.iter().any(|key| key.name == name) => {}
            (Ok(place), _) if is_file => findings.good("signer", name, format!("signs in {place}")),
            (Ok(place), None) => findings.good(
                "signer",
                name,
                format!("signs in {place} for this command. Check again when the node runs"),
            ),
            (Ok(place), Some(Ok(_))) => findings.good(
                "signer",
                name,
                format!("signs in {place}, also for the running node"),
            ),
            (Ok(_), Some(Err(why))) => findings.warn(
                "signer",
                (
                    name,
                    format!("signs for this command, but the running node cannot be asked: {why}"),
                ),
                "run `quorate doctor` without --config, which asks the node as an operator",
            ),
            (Err(SignError::Unavailable(why)), Some(Ok(_))) => findings.warn(
                "signer",
                (
                    name,
                    format!("last worked for the running node, but fails for this command: {why}"),
                ),
                "run this command with the user and the environment of the node. If the key still \
                 fails, repair the signer or its settings before you restart the node",
            ),
            (Err(why), _) => findings.bad(
                "signer",
                (name, why),
                "repair the signer or the access to it. Run this command with the user and the \
                 environment of the node, because a signer's credentials may depend on them",
            ),
        }
    }
}
