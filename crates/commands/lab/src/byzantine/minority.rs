//! The `minority` test. The liar votes against the value that the honest trustees agree on.

use quorate_sim::liars::LiarKind;
use quorate_wire::v1::{Ballot, Standing};

use super::Stage;
use crate::failure::Outcome;

/// The value that the honest trustees vote for. The liar is asked for it too.
const HONEST: u64 = 1;

/// The liar dissents first, so that its vote is in the replicated log before the threshold is
/// reached. Then the honest trustees vote. Returns the ballot once the liar is banned.
///
/// # Errors
/// When it cannot lie, or is not caught.
pub(crate) async fn act(stage: &Stage) -> Outcome<Ballot> {
    let mut player = stage.enter(LiarKind::Minority).await?;
    player.ask(HONEST).await;
    let liar = stage.liar.node_id().as_str();
    let recorded = stage.until("the dissent to be in the log", |ballot| {
        ballot
            .trustees
            .iter()
            .any(|trustee| trustee.node_id == liar && trustee.standing() == Standing::Voted)
    });
    stage.insist(LiarKind::Minority, HONEST, recorded).await?;
    stage.honest_votes(HONEST).await?;
    stage.until_caught().await
}
