//! Implements `Peers` and `Reputation`, which describe the trustees as this node and the
//! replicated log see them.

use quorate_engine::Engine;
use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_protocol::NodeId;
use quorate_protocol::wire::{
    PeerNode, PeersResponse, ReputationResponse, TrusteeReputation, ViolationType,
};
use quorate_tls::{PeerInfo, Role};

use super::Operators;

pub(super) async fn peers(node: &Operators) -> Result<PeersResponse, ApiError> {
    let mut peers = node.look(seen).await?;
    let connections: Vec<_> = node.registry.connections();
    for (id, peer) in &mut peers {
        let of_peer =
            |info: &&PeerInfo| info.identity.role == Role::Node && info.identity.node_id == *id;
        if let Some(connection) = connections.iter().find(of_peer).filter(|_| peer.connected) {
            peer.remote_addr = connection.remote_addr.to_string();
            peer.outgoing = connection.outgoing;
            peer.certificate_not_after_ms = connection.not_after_ms;
        }
        peer.version = node.clocks.version(&peer.node_id);
        for (stream, is_missing) in [
            ("exchange", !peer.connected),
            ("pbft", node.streams.misses(id)),
        ] {
            peer.missing_streams
                .extend(is_missing.then(|| stream.to_owned()));
        }
        peer.connected = peer.missing_streams.is_empty();
        if !peer.connected {
            node.peers.dialler.failures.describe(id, peer);
        }
    }
    Ok(PeersResponse {
        node_id: node.own.to_string(),
        peers: peers.into_iter().map(|(_, peer)| peer).collect(),
    })
}

fn seen(engine: &Engine) -> Vec<(NodeId, PeerNode)> {
    let state = engine.state();
    let others = state.rules().members();
    let others = others.filter(|member| member.node_id != *engine.node_id());
    let peer = |member: &quorate_protocol::rules::Member| PeerNode {
        node_id: member.node_id.to_string(),
        peer_id: member.peer_id.0.to_vec(),
        connected: engine.connected().any(|id| *id == member.node_id),
        banned: state.is_banned(&member.node_id),
        refused: engine.refuses(&member.node_id),
        generation: state.member(&member.node_id).map_or(0, |m| m.generation),
        last_heard_ms: engine.last_heard_ms(&member.node_id).unwrap_or(0),
        ..PeerNode::default()
    };
    others.map(|it| (it.node_id.clone(), peer(it))).collect()
}

pub(super) async fn reputation(
    node: &Operators,
    of: Option<NodeId>,
) -> Result<ReputationResponse, ApiError> {
    let rules = node.rules.get();
    if let Some(node_id) = of.as_ref().filter(|id| !rules.is_member(id)) {
        let members: Vec<_> = rules.members().map(|m| m.node_id.as_str()).collect();
        return Err(invalid(
            "node_id",
            format!(
                "{node_id} is not a trustee of this cluster: the trustees are {}",
                members.join(", ")
            ),
        ));
    }
    let trustees = node
        .look(move |engine| standing(engine, of.as_ref()))
        .await?;
    Ok(ReputationResponse { trustees })
}

fn standing(engine: &Engine, of: Option<&NodeId>) -> Vec<TrusteeReputation> {
    let log_state = engine.state();
    let members = log_state.rules().members();
    let members = members.filter(|member| of.is_none_or(|of| member.node_id == *of));
    let standing = |member: &quorate_protocol::rules::Member| {
        let node_id = &member.node_id;
        let state = log_state.member(node_id).cloned().unwrap_or_default();
        let ban = state.ban.as_ref();
        let acts = engine.unban_acts(node_id);
        TrusteeReputation {
            node_id: node_id.to_string(),
            peer_id: member.peer_id.0.to_vec(),
            thousandths: state.reputation,
            total_votes: state.total_votes,
            violations: state.violations,
            absences: state.absences,
            banned: ban.is_some(),
            banned_for: ban
                .map_or(ViolationType::Unspecified, |ban| ban.kind)
                .into(),
            banned_since_ms: ban.map_or(0, |ban| ban.since_ms),
            accused_by: state.accusations.keys().map(NodeId::to_string).collect(),
            unban_acts_by: acts.iter().map(|(by, _)| by.to_string()).collect(),
        }
    };
    members.map(standing).collect()
}
