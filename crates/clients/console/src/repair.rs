//! The output of `quorate chain repair` that is the same on every chain.

use std::fmt::Display;

use quorate_protocol::ballot::state_name;
use quorate_protocol::state::LogState;
use serde_json::json;

use crate::failure::{Failure, Outcome};
use crate::output::Out;

/// Announces the replay of the node's journal, which can take long, and waits for it.
pub async fn read_log(
    replay: impl Future<Output = Result<LogState, impl Display>>,
    out: Out,
) -> Outcome<LogState> {
    if !out.is_json() {
        out.note("Verifying this node's copy of the replicated log from its beginning.");
    }
    replay.await.map_err(Failure::failed)
}

/// Prints how far the repair has come.
pub fn report(out: Out, status: &str, missing: usize, text: &str) {
    out.json_pretty(&json!({ "status": status, "missing_signatures": missing, "message": text }));
    out.line(text);
}

/// Names a nonce together with the ballot that has reserved it.
pub fn nonce_in_words(nonce: u64, state: Option<&LogState>) -> String {
    let ballot = state.and_then(|state| {
        let tx_id = state.reserved_for(nonce)?;
        let now = state
            .ballot(tx_id)
            .map(|it| it.state)
            .or(state.collected(tx_id))?;
        Some(format!(
            " (reserved for {tx_id}, which is {})",
            state_name(now)
        ))
    });
    format!("nonce {nonce}{}", ballot.unwrap_or_default())
}
