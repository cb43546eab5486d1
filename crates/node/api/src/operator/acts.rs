//! Implements `Ban`, `Unban`, `ProposeRules` and `Send`. Each passes an
//! operator's act to the engine, and then waits until the replicated log or the peer shows
//! the result.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use quorate_engine::{CallId, Engine, Event, OperatorAct};
use quorate_node_common::shared::mailbox::{Gone, Message};
use quorate_node_common::shared::status::{ApiError, invalid, unavailable};
use quorate_protocol::NodeId;
use quorate_protocol::ballot::is_aborted;
use quorate_protocol::detector::proof_digest;
use quorate_protocol::wire::{
    BallotState, BanResponse, RulesProposal, SendRequest, SendResponse, SignedStatement,
    UnbanRequest, UnbanResponse,
};

use super::{Operators, node_id, relay};
use crate::service::proposals;

/// How long a call waits for the log to show an act. The act continues after that time.
pub(super) const SHOWN_WITHIN: Duration = Duration::from_secs(5);

impl Operators {
    /// Passes an act to the engine and waits for the engine's answer.
    pub(super) async fn act(&self, act: OperatorAct, limit: Duration) -> Result<(), ApiError> {
        let request = CallId(self.next_request.fetch_add(1, Ordering::Relaxed));
        let asked = self
            .mailbox
            .ask(|answer| Message::Operate(request, Box::new(act), answer));
        match tokio::time::timeout(limit, asked).await {
            Ok(answer) => Ok(answer?.map(drop)?),
            Err(_) => {
                let abandon = self.mailbox.event(Event::Abandon { request });
                // Nobody waits for a node that is gone.
                let _: Result<(), Gone> = abandon.await;
                Err(ApiError::DeadlineExceeded)
            }
        }
    }
}

pub(super) async fn ban(node: &Operators, by: &str, whom: NodeId) -> Result<BanResponse, ApiError> {
    let node_id = whom.clone();
    node.act(OperatorAct::Ban { node_id }, SHOWN_WITHIN).await?;
    // Manual: An operator asked to ban a trustee. This node now refuses that trustee and accuses
    // it.
    tracing::warn!(operator = by, node_id = %whom, "operator.ban");
    let wanted = whom.clone();
    let shown = move |engine: &Engine| {
        Some(accused(engine, &wanted)).filter(|answer| answer.accused || answer.banned)
    };
    match node.until(SHOWN_WITHIN, shown).await? {
        Some(answer) => Ok(answer),
        // This node already refuses the peer. The accusation is written once the log is
        // available.
        None => node.look(move |engine| accused(engine, &whom)).await,
    }
}

fn accused(engine: &Engine, whom: &NodeId) -> BanResponse {
    let state = engine.state();
    let member = state.member(whom).cloned().unwrap_or_default();
    BanResponse {
        node_id: whom.to_string(),
        accused: member.accusations.contains_key(engine.node_id()),
        accused_by: member.accusations.keys().map(NodeId::to_string).collect(),
        threshold: u32::try_from(state.rules().threshold()).unwrap_or(u32::MAX),
        banned: member.ban.is_some(),
    }
}

pub(super) async fn unban(
    node: &Operators,
    by: &str,
    request: UnbanRequest,
) -> Result<UnbanResponse, ApiError> {
    let whom = node_id(&request.node_id)?;
    let pardoned = request.pardoned.iter().map(|digest| {
        let digest = <[u8; 32]>::try_from(&**digest);
        digest.map_err(|_| {
            invalid(
                "pardoned",
                "must be digests of 32 bytes, as returned by Violations",
            )
        })
    });
    let act = OperatorAct::Unban {
        node_id: whom.clone(),
        pardoned: pardoned.collect::<Result<_, _>>()?,
        acts: request.acts,
    };
    let before = whom.clone();
    let (was_banned, refused) = node
        .look(move |engine| (engine.state().is_banned(&before), engine.refuses(&before)))
        .await?;
    if !was_banned && refused {
        return Err(ApiError::NotPossible {
            reason: "NOT_BANNED",
            why: format!(
                "the cluster has not banned {whom}, so there is no ban to lift. This node \
                 refuses {whom} and has accused it. An accusation cannot be withdrawn: it ends \
                 only when a ban that is based on it is lifted"
            ),
        });
    }
    node.act(act, SHOWN_WITHIN).await?;
    if was_banned {
        // Manual: An operator agreed to lift a trustee's ban.
        tracing::warn!(operator = by, node_id = %whom, "operator.unban");
    }
    let undelivered = !is_delivered(node, whom.clone()).await?;
    let wanted = whom.clone();
    let said = move |engine: &Engine| {
        let answer = lifted(engine, &wanted, undelivered);
        let complete = answer.acts_by.len() >= answer.threshold as usize;
        Some(answer).filter(|answer| answer.lifted || (answer.act.is_some() && !complete))
    };
    if let Some(answer) = node.until(SHOWN_WITHIN, said).await? {
        return Ok(answer);
    }
    let answer = node
        .look(move |engine| lifted(engine, &whom, undelivered))
        .await?;
    if answer.act.is_some() {
        return Ok(answer);
    }
    Err(unavailable(
        "NODE_KEY_AWAY",
        "the node key did not sign the act: check /ready and the node's log output, then \
             try again",
    ))
}

/// Whether this trustee's act has reached other nodes, or will. Streams carry the act unless the
/// trustee is banned, and then it is relayed here.
async fn is_delivered(node: &Operators, whom: NodeId) -> Result<bool, ApiError> {
    let to_relay = move |engine: &Engine| {
        let answer = lifted(engine, &whom, false);
        match engine.state().is_banned(engine.node_id()) && !answer.lifted {
            true => answer.act.map(Some),
            false => Some(None),
        }
    };
    Ok(match node.until(SHOWN_WITHIN, to_relay).await?.flatten() {
        Some(act) => relay::to_peers(node, &act).await,
        None => true,
    })
}

fn lifted(engine: &Engine, whom: &NodeId, undelivered: bool) -> UnbanResponse {
    let state = engine.state();
    let ban = state.member(whom).and_then(|member| member.ban.as_ref());
    let acts = engine.unban_acts(whom);
    let own = |(by, _): &&(NodeId, SignedStatement)| by == engine.node_id();
    UnbanResponse {
        node_id: whom.to_string(),
        act: acts.iter().find(own).map(|(_, act)| act.clone()),
        pardoned: ban
            .map(|ban| proof_digest(&ban.proof).to_vec())
            .into_iter()
            .collect(),
        acts_by: acts.iter().map(|(by, _)| by.to_string()).collect(),
        threshold: u32::try_from(state.rules().threshold()).unwrap_or(u32::MAX),
        lifted: ban.is_none(),
        undelivered: undelivered && ban.is_some(),
    }
}

pub(super) async fn propose(
    node: &Operators,
    by: &str,
    document: Vec<u8>,
) -> Result<RulesProposal, ApiError> {
    let wanted = document.clone();
    let shown = move |engine: &Engine| {
        proposals(engine).into_iter().find(|it| {
            let is_lost = is_aborted(it.state()) || it.state() == BallotState::Failed;
            it.node_id == engine.node_id().as_str() && it.document == wanted && !is_lost
        })
    };
    if let Some(proposal) = node.look(shown.clone()).await? {
        return Ok(proposal);
    }
    node.act(OperatorAct::Propose { document }, SHOWN_WITHIN)
        .await?;
    // Manual: An operator proposed new rules.
    tracing::warn!(operator = by, "operator.propose_rules");
    let shown = node.until(4 * SHOWN_WITHIN, shown).await?;
    shown.ok_or_else(|| {
        unavailable(
            "COORDINATOR_UNAVAILABLE",
            "the replicated log does not show the proposal yet; repeating it is safe",
        )
    })
}

pub(super) async fn send(
    node: &Operators,
    by: &str,
    request: SendRequest,
    limit: Duration,
) -> Result<SendResponse, ApiError> {
    let to = node_id(&request.node_id)?;
    let bytes = request.data.len();
    let began = Instant::now();
    let act = OperatorAct::Send {
        node_id: to.clone(),
        data: request.data,
    };
    node.act(act, limit).await?;
    let round_trip_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    // Manual: An operator sent a direct message to another node, and that node acknowledged it.
    tracing::info!(operator = by, node_id = %to, bytes, "operator.send");
    Ok(SendResponse { round_trip_ms })
}
