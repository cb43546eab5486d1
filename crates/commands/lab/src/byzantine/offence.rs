//! Tests of misbehaviour that each node detects on its own stream, such as an invalid signature.
//! The node closes the stream, refuses further connections from the liar, and accuses it.

use quorate_sim::liars::LiarKind;
use quorate_wire::v1::Ballot;

use super::Stage;
use crate::failure::Outcome;

/// The value in forged votes.
pub(crate) const FORGED: u64 = 666;

/// What the honest trustees vote for.
const HONEST: u64 = 1;

/// Sends the invalid message to every node. When all nodes have closed their streams, the honest
/// trustees vote. Returns the ballot once it has ended and the liar is banned.
///
/// # Errors
/// When it cannot lie, or is not caught.
pub(crate) async fn act(stage: &Stage, kind: LiarKind) -> Outcome<Ballot> {
    let mut player = stage.enter(kind).await?;
    player.ask(FORGED).await;
    player.until_hung_up().await?;
    stage.honest_votes(HONEST).await?;
    stage.insist(kind, FORGED, stage.until_caught()).await
}
