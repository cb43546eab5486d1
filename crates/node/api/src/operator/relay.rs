//! Carries a banned trustee's wish to lift a ban to the other nodes.
//!
//! A banned trustee's act counts towards the t that lift a ban, but no node keeps a stream with
//! a banned node. Without this call, a cluster with fewer than t unbanned trustees could never
//! decide again. The act is signed and is kept once for each signer and ban, so a banned node
//! gains nothing else by the call.

use std::time::Duration;

use futures_util::future::join_all;
use quorate_engine::OperatorAct;
use quorate_grpc::v1::vote_service_client::VoteServiceClient;
use quorate_node_common::config::PeerAddress;
use quorate_protocol::wire::{RelayUnbanRequest, SignedStatement};

use super::Operators;

/// How long one peer may take to answer.
const ANSWER: Duration = Duration::from_secs(3);

/// Sends this trustee's act to all other nodes, and keeps the acts that they answer with.
/// Returns whether any node took the act.
pub(super) async fn to_peers(node: &Operators, act: &SignedStatement) -> bool {
    let peers = node.peers.all();
    let calls = peers.iter().map(async |peer| {
        let sent = quorate_net::timeout_besides_lookups(
            ANSWER,
            |host| host == peer.host,
            send(node, peer, act),
        )
        .await;
        let sent = sent.unwrap_or_else(|_| Err("it did not answer in time".to_owned()));
        // Manual: This node is banned, and it could not pass its operator's `unban` on to one peer.
        sent.inspect_err(|why| tracing::debug!(%peer, why, "peer.unban_not_relayed"))
            .is_ok()
    });
    join_all(calls).await.contains(&true)
}

async fn send(node: &Operators, peer: &PeerAddress, act: &SignedStatement) -> Result<(), String> {
    let dialled = node.peers.dialler.connect_once(peer).await?;
    let _hang_up = dialled.peer.cancel.clone().drop_guard();
    if dialled.peer.identity.node_id == node.own {
        return Err("the address leads to this node".to_owned());
    }
    let act = Some(act.clone());
    let mut client = VoteServiceClient::new(dialled.channel);
    let answer = client.relay_unban(RelayUnbanRequest { act }).await;
    let mut acts = answer
        .map_err(|status| format!("{:.200}", status.message()))?
        .into_inner()
        .acts;
    // Each act costs a signature check, and an honest node has at most one for each member.
    acts.truncate(node.rules.get().total());
    let kept = node.act(OperatorAct::KeepUnbans { acts }, ANSWER).await;
    kept.map_err(|error| tonic::Status::from(error).message().to_owned())
}
