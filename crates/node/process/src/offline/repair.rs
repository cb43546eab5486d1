//! Gives `quorate chain repair` a node's copy of the replicated log, and repairs the ledger.

use quorate_chain::{Chain, ChainError};
use quorate_engine::{ChainAnswer, Delivery, LookHint, Sighting};
use quorate_node_common::config::Config;
use quorate_protocol::state::LogState;
use quorate_protocol::wire::Reservation;

use crate::offline::proofs::own_log;
use crate::run::parts::StartError;

/// Replays the node's journal to its end. The node may be running.
///
/// # Errors
/// [`StartError`] if the rules or the journal cannot be read.
pub async fn own_state(config: Config) -> Result<LogState, StartError> {
    let mut log = own_log(config).await?;
    log.read_all().await?;
    Ok(log.state)
}

/// The transactions for all nonces that the ledger has lost and that no node sends again.
///
/// # Errors
/// [`ChainError::Unavailable`] if the ledger cannot be read.
pub async fn ledger_gaps(
    ledger: &dyn Chain,
    state: &LogState,
) -> Result<Vec<Delivery>, ChainError> {
    let mut gaps = Vec::new();
    for nonce in state.reserved_nonces().rev() {
        let reservation = Reservation {
            account: state.rules().chain().account.clone(),
            nonce,
            payload: Vec::new(),
        };
        let hint = LookHint::default();
        match ledger.look_up(reservation, hint).await {
            ChainAnswer::Seen(Sighting::Included { .. }) => break,
            ChainAnswer::Seen(Sighting::Nothing) => gaps.extend(state.ledger_repair(nonce)),
            ChainAnswer::Unavailable(why) => return Err(ChainError::Unavailable(why)),
            _ => {}
        }
    }
    gaps.reverse();
    Ok(gaps)
}
