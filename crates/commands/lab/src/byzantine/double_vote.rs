//! The `double-vote` test. The liar signs two values for one transaction, and sends each value to
//! one half of the nodes.

use quorate_sim::liars::LiarKind;
use quorate_wire::v1::Ballot;

use super::Stage;
use crate::failure::Outcome;

/// The first value; the other one is the next number.
const FIRST: u64 = 1;

/// Casts the double vote, and returns the ballot once the liar is banned.
///
/// # Errors
/// When it cannot lie, or is not caught.
pub(crate) async fn act(stage: &Stage) -> Outcome<Ballot> {
    // Keep the streams open, because dropping a stream can lose the last frames sent on it.
    let mut player = stage.enter(LiarKind::Equivocator).await?;
    player.ask(FIRST).await;
    let caught = stage.until_caught();
    stage.insist(LiarKind::Equivocator, FIRST, caught).await
}
