//! `RelayUnban`: takes a banned trustee's signed wish to lift a ban. `operator/relay.rs` sends it.

use std::sync::atomic::Ordering;

use quorate_engine::{CallId, OperatorAct};
use quorate_node_common::shared::mailbox::Message;
use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_protocol::NodeId;
use quorate_protocol::statement::{OperatorActBody, parse};
use quorate_protocol::wire::{RelayUnbanRequest, RelayUnbanResponse};

use crate::service::{Api, in_time};

/// Keeps the act, and answers with all acts that this node holds for the same ban.
pub(super) async fn relayed(
    api: &Api,
    request: RelayUnbanRequest,
) -> Result<RelayUnbanResponse, ApiError> {
    let act = request.act.unwrap_or_default();
    let (_, body) =
        parse::<OperatorActBody>(&act.statement).map_err(|error| invalid("act", error))?;
    let banned = NodeId::new(&body.subject).map_err(|error| invalid("act", error))?;
    let id = CallId(api.node.next_request.fetch_add(1, Ordering::Relaxed));
    let keep = Box::new(OperatorAct::KeepUnbans { acts: vec![act] });
    in_time(
        api.node
            .mailbox
            .ask(|answer| Message::Operate(id, keep, answer)),
    )
    .await???;
    let acts = api.look(move |engine| engine.unban_acts(&banned)).await?;
    Ok(RelayUnbanResponse {
        acts: acts.into_iter().map(|(_, act)| act).collect(),
    })
}
