//! Tries a node's connections to its peers, and advises on the stage at which one has failed.

use std::sync::Arc;

use futures_util::stream::{self, StreamExt as _};
use quorate_node::Config;
use quorate_node::config::PeerAddress;
use quorate_protocol::Rules;
use quorate_protocol::advice::shell_word;
use quorate_protocol::wire::PeerNode;
use quorate_tls::{
    ClientPaths, ClientTls, DialCause, DialError, DialOptions, ExpectedPeer, Identity, Registry,
    Stage, dial,
};

use super::{Findings, health};
use crate::shell;

/// How many peers are dialled at a time.
const AT_ONCE: usize = 16;

/// What to do about a peer that a node reports as not connected. `accept` is the command that accepts
/// the latest cluster file.
pub(super) fn advice_for(peer: &PeerNode, accept: &str) -> String {
    let stage = Stage::named(&peer.last_error_stage);
    let cause = DialCause::named(&peer.last_error_cause);
    advice(stage, cause, &peer.last_error_address, accept)
}

/// What to do about a failure at `address`.
fn advice(stage: Option<Stage>, cause: Option<DialCause>, address: &str, accept: &str) -> String {
    let address = address.parse::<PeerAddress>();
    let host = shell_word(address.as_ref().map_or("HOST", |peer| &peer.host));
    // With its headers, such a packet has 1,500 bytes.
    let size = if host.contains(':') { 1452 } else { 1472 };
    let stalled = format!(
        "check that the peer's process is not frozen, and that large packets reach its host, \
         with `ping -M do -s {size} {host}`. A tunnel with a wrong MTU drops them"
    );
    let misdirected = format!(
        "Compare `getent ahosts {host}` and the port in network.bootstrap_peers with the peer's \
         real address"
    );
    match stage {
        Some(Stage::Lookup) => format!(
            "check the host name with `getent ahosts {host}` on the node's machine, and the \
             name servers in its /etc/resolv.conf"
        ),
        Some(Stage::Connect) => {
            "check that the peer is running, and that the firewalls at both ends let TCP \
            through to one of these addresses"
                .to_owned()
        }
        Some(Stage::Handshake) => match cause {
            Some(DialCause::Stalled) => stalled,
            Some(DialCause::OtherNode) => {
                format!("this address leads to another trustee's node. {misdirected}")
            }
            Some(DialCause::OtherHost) => format!(
                "this address may lead to another trustee's node. {misdirected}. If they match, {}",
                certificates(accept)
            ),
            None => certificates(accept),
        },
        Some(Stage::Stream) => format!(
            "check that the peer is running, and read the log output of both nodes. If the \
            stream keeps falling silent, {stalled}"
        ),
        None => "wait 20 s and repeat this command, because the node may still be connecting. If \
            nothing changes, check that the peer is running and that network.bootstrap_peers has \
            its address, and run `quorate doctor --config FILE` on the node's machine"
            .to_owned(),
    }
}

fn certificates(accept: &str) -> String {
    format!(
        "check that the peer's TLS certificate contains its host name, and run \
         `quorate doctor --config FILE` on its machine. If the cluster CA has changed, both trustees \
         must accept the latest cluster file, which you do with {accept}"
    )
}

/// Connects to each peer as the node would, which checks its address, names, CA and identity.
pub(super) async fn examine(config: &Config, rules: Option<&Arc<Rules>>, findings: &mut Findings) {
    let tls = ClientTls::load(&ClientPaths {
        ca_cert: config.mtls.ca_cert_path.clone(),
        cert: config.mtls.node_cert_path.clone(),
        key: config.mtls.node_key_path.clone(),
    });
    // Problems with these files have already been reported.
    let Ok(tls) = tls else { return };
    if config.network.bootstrap_peers.is_empty() {
        findings.warn(
            "peers",
            ("network.bootstrap_peers", "is empty"),
            "add other nodes to the list, unless this is the only node or all other nodes \
             connect to it",
        );
    }

    let accept = shell::accept(&config.mtls.ca_cert_path).to_string();
    let tls = &tls;
    let attempts = config
        .network
        .bootstrap_peers
        .iter()
        .map(|peer| async move {
            let has_left = rules.zip(peer.node_id.as_ref()).is_some_and(|(rules, id)| {
                !rules.is_member(id) && rules.history().any(|it| it.is_member(id))
            });
            match has_left {
                true => (peer, None),
                false => (peer, Some(identity_at(tls, peer).await)),
            }
        });
    let mut results = stream::iter(Vec::from_iter(attempts)).buffered(AT_ONCE);
    while let Some((peer, result)) = results.next().await {
        match result {
            None => {
                findings.good("peers", peer, "is no longer a member");
                continue;
            }
            Some(Ok(identity)) => findings.good("peers", peer, format!("is {identity}")),
            Some(Err(error)) => {
                let address = peer.to_string();
                let advice = advice(Some(error.stage()), error.dial_cause(), &address, &accept);
                findings.warn("peers", (peer, error), &advice);
            }
        }
        findings.caused_by(peer.node_id.as_ref().map(|it| health::absent(it.as_str())));
    }
}

async fn identity_at(tls: &Arc<ClientTls>, peer: &PeerAddress) -> Result<Identity, DialError> {
    let mut address = peer.clone();
    let expected = ExpectedPeer {
        node_id: address.node_id.take(),
        server_name: None,
    };
    let (registry, options) = (Registry::new(), DialOptions::default());
    let dialled = dial(tls, &address.to_string(), expected, &registry, options).await?;
    dialled.peer.cancel.cancel();
    Ok(dialled.peer.identity)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_advice_for_a_peer_follows_the_cause_and_not_the_wording() {
        for (cause, expected) in [
            ("stalled", "check that the peer's process is not frozen"),
            ("other_node", "this address leads to another"),
            ("other_host", "this address may lead to another"),
            ("", "check that the peer's TLS certificate"),
            ("of_a_newer_node", "check that the peer's TLS certificate"),
        ] {
            let peer = PeerNode {
                last_error: "the handshake did not finish".into(),
                last_error_stage: "handshake".into(),
                last_error_cause: cause.into(),
                ..PeerNode::default()
            };
            let advice = advice_for(&peer, "ACCEPT");
            assert!(advice.starts_with(expected), "{cause}: {advice}");
        }
    }
}
