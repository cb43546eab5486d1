//! Implements `MoveLog`, which records that this trustee agrees to move the replicated log
//! to another store. The log moves once t trustees agree.

use std::time::{Duration, Instant};

use quorate_engine::{Engine, OperatorAct};
use quorate_node_common::shared::status::{ApiError, invalid, unavailable};
use quorate_pbft::{MAX_MEMBERS, quorum};
use quorate_protocol::state::StoreKind;
use quorate_protocol::wire::MoveLogResponse;

use super::Operators;

/// How long a call waits for the log to show the request.
const SHOWN_WITHIN: Duration = Duration::from_secs(4);

fn refused(detail: impl ToString) -> ApiError {
    invalid("coordinator", detail)
}

pub(super) async fn move_log(
    node: &Operators,
    by: &str,
    name: &str,
) -> Result<MoveLogResponse, ApiError> {
    let store: StoreKind = name.parse().map_err(refused)?;
    let before = node.look(|engine| engine.state().custody()).await?;
    let moves = store != node.switch.kind();
    if moves {
        check(node, store).await?;
    }
    node.act(OperatorAct::Move { store }, SHOWN_WITHIN).await?;
    // Manual: An operator agreed to move the replicated log to the store that `coordinator` names.
    tracing::warn!(operator = by, coordinator = %store, "operator.move_log");
    let shown = move |engine: &Engine| {
        let (custody, agreed) = (engine.state().custody(), engine.state().wishing(store));
        let agreed: Vec<_> = agreed.map(ToString::to_string).collect();
        (custody != before || agreed.contains(&engine.node_id().to_string()))
            .then_some((custody, agreed))
    };
    let (custody, agreed) = node.until(SHOWN_WITHIN, shown).await?.ok_or_else(|| {
        unavailable(
            "COORDINATOR_UNAVAILABLE",
            "the replicated log does not show the request to move yet; repeating it is \
                     safe",
        )
    })?;
    let in_use = custody.store.unwrap_or(node.switch.kind());
    let mut answer = MoveLogResponse {
        coordinator: in_use.to_string(),
        threshold: node.rules.get().threshold() as u32,
        ..MoveLogResponse::default()
    };
    if in_use != store {
        answer.agreed = agreed;
    } else if moves {
        let (paused, last) = (Instant::now(), custody.base.number);
        // Changes nothing, but gives an idle cluster something to write.
        node.act(OperatorAct::Move { store }, SHOWN_WITHIN).await?;
        let goes_on = node
            .until(SHOWN_WITHIN, move |engine| {
                (engine.position() > last).then_some(())
            })
            .await?;
        (answer.last_segment, answer.pause_ms) =
            (last, goes_on.map(|()| paused.elapsed().as_millis() as u64));
    }
    Ok(answer)
}

/// Checks that the new store is usable. If the log moved to a store that nobody can write
/// to, it could not move back.
async fn check(node: &Operators, store: StoreKind) -> Result<(), ApiError> {
    let rules = node.rules.get();
    let (total, reached) = (
        rules.total(),
        node.look(|engine| engine.connected().count() + 1).await?,
    );
    match store {
        StoreKind::Pbft if total > MAX_MEMBERS => Err(refused(format!(
            "PBFT supports at most {MAX_MEMBERS} members"
        ))),
        StoreKind::Pbft if reached < quorum(total) => Err(unavailable(
            "PEER_AWAY",
            format!(
                "PBFT needs {} of {total} nodes, but this node reaches only {reached}, counting \
                 itself: start or reconnect the others first",
                quorum(total)
            ),
        )),
        StoreKind::Pbft => Ok(()),
        StoreKind::Embedded if total > 1 && !node.shares_files => Err(refused(
            "all nodes must share one storage.embedded_dir, but this node does not set a shared \
             directory",
        )),
        _ => {
            let store = node.switch.open(store, &rules).await.map_err(refused)?;
            store.last().await.map(drop).map_err(refused)
        }
    }
}
