//! Tests of behaviour that must not lead to a ban, because an honest trustee could do the same:
//! signing under rules that other nodes do not know yet, replaying other trustees' statements, and
//! voting on transactions that no client asked for. None of it may affect the ballot.

use quorate_sim::liars::LiarKind;
use quorate_wire::v1::Ballot;

use super::Stage;
use crate::failure::{Failure, Outcome};
use crate::waiting::{is_banned, is_final};

/// What all are asked to vote for.
const HONEST: u64 = 1;

/// Lies while the honest trustees vote. Gives the ballot when it is over.
///
/// # Errors
/// When it cannot lie, when the ballot does not end, or when the liar is banned.
pub(crate) async fn act(stage: &Stage, kind: LiarKind) -> Outcome<Ballot> {
    let mut player = stage.enter(kind).await?;
    player.ask(HONEST).await;
    stage.honest_votes(HONEST).await?;
    let ballot = tokio::select! {
        ballot = stage.until("the ballot to end despite the liar", is_final) => ballot?,
        never = player.listen() => match never {},
    };
    let liar = stage.liar.node_id();
    if is_banned(&ballot, liar.as_str()) {
        return Err(Failure::failed(format!(
            "{liar} was banned for behaviour that is also possible for an honest trustee"
        )));
    }
    Ok(ballot)
}
