//! Implements `GiveUp`, `OverruleGiveUp` and `ResolveRelated`.

use quorate_engine::{Engine, Now, OperatorAct};
use quorate_node_common::shared::status::{ApiError, invalid, unavailable};
use quorate_node_payments::payments::facts::Viewer;
use quorate_protocol::ballot::state_name;
use quorate_protocol::statement::{OperatorActBody, parse};
use quorate_protocol::wire::{
    BallotState, GiveUpResponse, OverruleGiveUpResponse, PaymentOutcome, RelatedChoice,
    RelatedPayment, ResolveRelatedRequest, ResolveRelatedResponse, SignedStatement, SilencePolicy,
};
use quorate_protocol::{NodeId, TxId, command, reasons};

use super::Operators;
use super::acts::SHOWN_WITHIN;
use crate::service::in_time;

/// How many payments a warning names.
const NAMED: usize = 5;

pub(super) async fn give_up(
    node: &Operators,
    by: &str,
    tx_id: TxId,
) -> Result<GiveUpResponse, ApiError> {
    let tx_id = checked_try(node, tx_id).await?;
    let next = next_nonce(node);
    let act = OperatorAct::GiveUp {
        tx_id: tx_id.clone(),
    };
    node.act(act, SHOWN_WITHIN).await?;
    // Manual: An operator agreed to cancel a payment. The fields `also` and `let_pay` hold a choice
    // for related payments.
    tracing::warn!(operator = by, %tx_id, "operator.give_up");
    published(node, vec![tx_id.clone()]).await?;
    let outcome = Some(outcome(node, &tx_id).await?);
    let progress = node.look(move |engine| given_up(engine, &tx_id, next));
    Ok(GiveUpResponse {
        outcome,
        ..progress.await?
    })
}

/// What will become of the id of a payment or of a try.
pub(super) async fn outcome(node: &Operators, tx_id: &TxId) -> Result<PaymentOutcome, ApiError> {
    Viewer::lenient(&node.assessor).0.outcome(tx_id).await
}

/// Whether a try of an id waits for the chain.
pub(super) fn is_submitted(engine: &Engine, tx_id: &TxId) -> bool {
    let mut submitted = engine.state().submitted();
    submitted.any(|ballot| ballot.tx_id.user_id() == tx_id.user_id())
}

/// The progress of a give-up that the engine has accepted for a SUBMITTED payment. Returns `None` if
/// the other trustees may not hear of it, which the prospect then says.
pub(super) async fn cancellation(
    node: &Operators,
    tx_id: &TxId,
) -> Result<Option<GiveUpResponse>, ApiError> {
    let id = tx_id.clone();
    let current = node.look(move |engine| current_try(engine, &id)).await?;
    if published(node, vec![current.clone()]).await.is_err() {
        return Ok(None);
    }
    let next = next_nonce(node);
    let progress = node.look(move |engine| given_up(engine, &current, next));
    progress.await.map(Some)
}

pub(super) async fn overrule(
    node: &Operators,
    by: &str,
    tx_id: TxId,
) -> Result<OverruleGiveUpResponse, ApiError> {
    let id = tx_id.clone();
    let was_kept = node.look(move |engine| engine.keeps_give_up(&id)).await?;
    let id = tx_id.user_id();
    let was_signed = node
        .look(move |engine| engine.has_signed_give_up(&id))
        .await?;
    let act = OperatorAct::OverruleGiveUp {
        tx_id: tx_id.clone(),
    };
    node.act(act, SHOWN_WITHIN).await?;
    if was_kept {
        // Manual: An operator ended this trustee's give-up of a payment, so the node can approve
        // and vote for that payment again.
        tracing::warn!(operator = by, %tx_id, "operator.give_up_overruled");
    }
    let outcome = Some(outcome(node, &tx_id).await?);
    node.look(move |engine| OverruleGiveUpResponse {
        tx_id: tx_id.to_string(),
        overruled: was_kept,
        may_still_count: was_signed || is_submitted(engine, &tx_id),
        outcome,
    })
    .await
}

/// How far an accepted give-up has come.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// The node has not signed its act, or does not know the payment as SUBMITTED.
    Kept,
    /// The act is signed, and further trustees must agree.
    Signed,
    /// The node has t acts, which the replicated log lacks.
    Unwritten,
    /// The replicated log shows the payment as given up.
    Recorded,
}

fn progress(engine: &Engine, tx_id: &TxId) -> Progress {
    let Some(ballot) = engine.state().ballot(&current_try(engine, tx_id)) else {
        return Progress::Kept;
    };
    let acts = engine.give_up_acts(ballot);
    if ballot.given_up {
        Progress::Recorded
    } else if acts.len() >= ballot.rules.threshold() {
        Progress::Unwritten
    } else if acts.iter().any(|(by, _)| *by == engine.node_id()) {
        Progress::Signed
    } else {
        Progress::Kept
    }
}

/// Waits a few seconds for accepted give-ups, and fails if the other trustees may not hear of them.
async fn published(node: &Operators, all: Vec<TxId>) -> Result<(), ApiError> {
    let awaited = all.clone();
    let is_settled = move |engine: &Engine| {
        let rests = |id| matches!(progress(engine, id), Progress::Signed | Progress::Recorded);
        awaited.iter().all(rests).then_some(())
    };
    node.until(SHOWN_WITHIN, is_settled).await?;
    let has_room = node.engine_status.borrow().room;
    let look = move |engine: &Engine, now| {
        all.iter()
            .find_map(|id| unpublished(engine, now, has_room, id))
    };
    in_time(node.mailbox.look(look)).await??.map_or(Ok(()), Err)
}

/// Says what a give-up does that the node has not published.
fn effect_of_keeping(engine: &Engine, tx_id: &TxId) -> String {
    if engine.give_up_refusal(tx_id).is_none() {
        return "The node publishes it when it can, also after a restart.".into();
    }
    let exception = match engine.state().rules().silence() {
        SilencePolicy::Ban => ", except that it still sends a direct vote that it has accepted",
        _ => "",
    };
    let tx_id = tx_id.user_id();
    let state = engine.state();
    let is_known = state.requested(&tx_id).is_some() || !state.ballots_of(&tx_id).is_empty();
    let doubt = if is_known {
        ""
    } else {
        "This account has no open request and no ballot with that id, so check the spelling and the \
         account. "
    };
    format!(
        "{doubt}Until the payment has a nonce, this node neither approves it nor votes for \
         it{exception}. If the payment gets a nonce, the node publishes the give-up. The give-up \
         outlasts a restart, and ends with {}.",
        command!(on engine.account_name(), "quorate give-up {} --overrule", tx_id)
    )
}

fn unpublished(engine: &Engine, now: Now, has_room: bool, tx_id: &TxId) -> Option<ApiError> {
    let progress = progress(engine, tx_id);
    if progress == Progress::Recorded {
        return None;
    }
    let kept = |reason, cause: &str| {
        let effect = effect_of_keeping(engine, tx_id);
        let why = format!(
            "this node has kept the give-up of {tx_id}, but the other trustees may not know of it, \
             because {cause}. {effect} The payment can still be made, so \
             tell the other trustees, and check the related payments later"
        );
        Some(unavailable(reason, why))
    };
    // The engine does not know of the disk, and with t = 1 it does not miss its peers either.
    if !has_room {
        return kept(reasons::NOT_RECORDED, "the node's disk is full");
    }
    if engine.is_out_of_touch(now) {
        let cause = "the node is not in service, or lacks its peers or the replicated log";
        return kept(reasons::NOT_RECORDED, cause);
    }
    if progress != Progress::Kept {
        return None;
    }
    match engine.state().ballot(&current_try(engine, tx_id)) {
        Some(ballot) if engine.owes_give_up(ballot) => kept(
            "CHAIN_KEY_AWAY",
            "the node has not signed it yet (/ready says why)",
        ),
        Some(ballot) if ballot.state == BallotState::Submitted => kept(
            reasons::NOT_RECORDED,
            "this trustee is banned, or has no part in that ballot",
        ),
        Some(ballot) if ballot.reservation.is_some() => no_giving_up(engine, ballot.tx_id.clone()),
        _ => kept(
            reasons::NOT_RECORDED,
            "the node knows no SUBMITTED payment with this id",
        ),
    }
}

/// The [`current_try`] of each id in a field of a request.
pub(super) async fn current_tries(
    node: &Operators,
    field: &'static str,
    ids: &[String],
) -> Result<Vec<TxId>, ApiError> {
    let ids = ids
        .iter()
        .map(|id| TxId::new(id).map_err(|error| invalid(field, error)));
    let ids = ids.collect::<Result<Vec<_>, _>>()?;
    node.look(move |engine| ids.iter().map(|id| current_try(engine, id)).collect())
        .await
}

/// The ballot that an operator means by an id, because a request can have several tries. An earlier
/// try is SUBMITTED again if the chain has undone its failure.
fn current_try(engine: &Engine, tx_id: &TxId) -> TxId {
    let state = engine.state();
    let is_submitted = |it: &&TxId| {
        state
            .ballot(it)
            .is_some_and(|it| it.state == BallotState::Submitted)
    };
    let tries = state.ballots_of(&tx_id.user_id());
    let submitted = std::iter::once(tx_id).chain(&tries).find(is_submitted);
    submitted.or(tries.last()).unwrap_or(tx_id).clone()
}

/// The [`current_try`], if it can be given up.
async fn checked_try(node: &Operators, tx_id: TxId) -> Result<TxId, ApiError> {
    let look = move |engine: &Engine, now| {
        let current = current_try(engine, &tx_id);
        match no_giving_up(engine, current.clone()) {
            Some(refusal) if !engine.takes_give_up(now, &current) => Err(refusal),
            _ => Ok(current),
        }
    };
    in_time(node.mailbox.look(look)).await??
}

/// Why this transaction cannot be given up, if it cannot.
fn no_giving_up(engine: &Engine, tx_id: TxId) -> Option<ApiError> {
    let log_state = engine.state();
    let refused = |mut why: String| {
        let id = tx_id.user_id();
        if !log_state.is_used(&id) && !id.is_rules() {
            let for_good = command!(on engine.account_name(), "quorate give-up {} --for-good", id);
            why += &format!(". To end the id before it has a nonce, run {for_good}");
        }
        let reason = "NOT_SUBMITTED";
        Some(ApiError::NotPossible { reason, why })
    };
    let ended = log_state.collected(&tx_id);
    let Some(state) = log_state
        .ballot(&tx_id)
        .map(|ballot| ballot.state)
        .or(ended)
    else {
        return Some(ApiError::UnknownTransaction(tx_id.clone()));
    };
    let settlement = log_state.rules().settlement();
    if !settlement.has_cancellations() {
        return refused(format!(
            "this cluster pays {}, where a transaction cannot get stuck, so there is nothing to \
             give up on the chain",
            settlement.place()
        ));
    }
    let state_name = state_name(state);
    match state {
        BallotState::Submitted => None,
        _ if log_state.requested(&tx_id.user_id()).is_some() => refused(format!(
            "{tx_id} is not SUBMITTED, so it has no transaction to cancel, but an open request can still pay \
             it"
        )),
        _ => refused(format!(
            "{tx_id} is {state_name}: only a SUBMITTED ballot can be given up"
        )),
    }
}

/// The payments before this nonce are in blocks, so nothing can be chosen for them.
pub(super) fn next_nonce(node: &Operators) -> u64 {
    node.chain
        .parts()
        .monitor
        .map_or(0, |it| it.report().next_nonce)
}

fn given_up(engine: &Engine, tx_id: &TxId, next_nonce: u64) -> GiveUpResponse {
    let state = engine.state();
    let ballot = state.ballot(tx_id);
    let acts: Vec<(NodeId, SignedStatement)> = match ballot {
        // Those that did it, also after a restart.
        Some(ballot) if ballot.given_up => {
            let acts = ballot.cancellation.iter();
            let by = |act: &SignedStatement| parse::<OperatorActBody>(&act.statement).ok();
            acts.filter_map(|act| Some((by(act)?.0.node_id, act.clone())))
                .collect()
        }
        Some(ballot) => {
            let acts = engine.give_up_acts(ballot).into_iter();
            acts.map(|(by, act)| (by.clone(), act.clone())).collect()
        }
        None => Vec::new(),
    };
    let own = acts.iter().find(|(by, _)| by == engine.node_id());
    let mut related = engine.related(tx_id);
    related.retain(|it| it.nonce >= next_nonce);
    GiveUpResponse {
        warning: warning(&related, engine.paused().is_some()),
        related,
        tx_id: tx_id.to_string(),
        act: own.map(|(_, act)| act.clone()),
        acts_by: acts.iter().map(|(by, _)| by.to_string()).collect(),
        threshold: u32::try_from(state.rules().threshold()).unwrap_or(u32::MAX),
        given_up: ballot.is_some_and(|ballot| ballot.given_up),
        outcome: None,
    }
}

/// A later handover needs no choice, and giving it up would keep a removed key in force.
fn is_later_handover(related: &RelatedPayment) -> bool {
    !related.comes_before && TxId::new(&related.tx_id).is_ok_and(|id| id.is_rules())
}

/// Says what the operator still has to choose.
fn warning(related: &[RelatedPayment], is_paused: bool) -> String {
    let names = |applies: fn(&RelatedPayment) -> bool| {
        let mut all = related
            .iter()
            .filter(|it| applies(it) && !is_later_handover(it))
            .map(|it| it.tx_id.as_str());
        let first = Vec::from_iter(all.by_ref().take(NAMED)).join(", ");
        match all.count() {
            0 => Some(first).filter(|it| !it.is_empty()),
            more => Some(format!("{first} and {more} more")),
        }
    };
    let later = names(|it| it.choice() == RelatedChoice::Unspecified && !it.comes_before && !it.shares_transaction).map(|it| format!(
"This paused node does not send {it}, but anybody who has the signatures can do so after the cancellation. Give up each one that is not wanted."));
    let open = names(|it| it.choice() == RelatedChoice::Unspecified && (it.comes_before || it.shares_transaction)).map(|it| format!(
   "You have not chosen what becomes of {it}. Related payments can still be made, and the cancellation can make that happen sooner."));
    let ahead = names(|it| it.choice() == RelatedChoice::Unspecified && it.comes_before && it.signed).map(|it| format!(
   "Until you choose for {it}, the pause can hold up the cancellation, and the unwanted payment may be made."));
    let unsigned = names(|it| it.choice() != RelatedChoice::GiveUp && !it.signed).map(|it| format!(
   "This paused node signs no first transaction for {it}, so the cancellation may wait until you give that up too, or resume."));
    Vec::from_iter(
        open.into_iter().chain(
            ahead
                .into_iter()
                .chain(unsigned)
                .chain(later)
                .filter(|_| is_paused),
        ),
    )
    .join(" ")
}

pub(super) async fn resolve_related(
    node: &Operators,
    by: &str,
    tx_id: TxId,
    request: ResolveRelatedRequest,
) -> Result<ResolveRelatedResponse, ApiError> {
    let mut give_up = current_tries(node, "give_up", &request.give_up).await?;
    let let_pay = current_tries(node, "let_pay", &request.let_pay).await?;
    let tx_id = checked_try(node, tx_id).await?;
    let next = next_nonce(node);
    let has_choice = !give_up.is_empty() || !let_pay.is_empty();
    if has_choice {
        node.act(
            OperatorAct::ResolveRelated {
                tx_id: tx_id.clone(),
                give_up: give_up.clone(),
                let_pay,
            },
            SHOWN_WITHIN,
        )
        .await?;
        tracing::warn!(operator = by, %tx_id, also = ?request.give_up, let_pay = ?request.let_pay, "operator.give_up");
        give_up.insert(0, tx_id.clone());
        published(node, give_up).await?;
    }
    let related = node
        .look(move |engine| given_up(engine, &tx_id, next).related)
        .await?;
    Ok(ResolveRelatedResponse { related })
}
