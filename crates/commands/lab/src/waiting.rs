//! Helpers with which the lab's commands wait for a time, or for a ballot to reach a state.

use std::time::{Duration, Instant};

use quorate_console::waiting::until_some;
use quorate_wire::v1::{Ballot, BallotState};

use crate::client::Client;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{standing_word, state_word};

/// Long enough for a loaded machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

/// How long nodes may take to come into service. This is long because each node waits for all the
/// others, and many nodes may share a small machine.
pub(crate) const START: Duration = Duration::from_secs(120);

/// Waits until this time, or forever if there is none.
pub(crate) async fn until_time(time: Option<Instant>) {
    match time {
        Some(at) => tokio::time::sleep_until(at.into()).await,
        None => std::future::pending().await,
    }
}

/// Polls a ballot at one node until it meets a condition.
///
/// # Errors
/// When the node returns an error other than "not found" or "unavailable", or when `patience` runs
/// out. A timeout error includes the last state seen.
pub(crate) async fn until_ballot(
    client: &Client,
    tx_id: &str,
    what: &str,
    patience: Duration,
    is_so: impl Fn(&Ballot) -> bool,
) -> Outcome<Ballot> {
    let mut seen = "nothing".to_owned();
    let found = until_some(what, patience, async || match client.status(tx_id).await {
        Ok(ballot) if is_so(&ballot) => Ok(Some(ballot)),
        Ok(ballot) => {
            seen = describe(&ballot);
            Ok(None)
        }
        Err(failure) if matches!(failure.exit(), Exit::NotFound | Exit::Unavailable) => {
            seen = failure.to_string();
            Ok(None)
        }
        Err(failure) => Err(failure),
    })
    .await;
    found.map_err(|failure| match failure.exit() {
        Exit::Deadline => Failure::new(Exit::Deadline, format!("{failure}; last seen: {seen}")),
        _ => failure,
    })
}

/// Whether the ballot is in a final state, which only a chain reorganisation can change.
pub(crate) fn is_final(ballot: &Ballot) -> bool {
    !matches!(
        ballot.state(),
        BallotState::Unspecified
            | BallotState::Collecting
            | BallotState::ThresholdReached
            | BallotState::Submitted
    )
}

/// Whether a trustee is banned, as a ballot shows it.
pub(crate) fn is_banned(ballot: &Ballot, node_id: &str) -> bool {
    ballot
        .trustees
        .iter()
        .any(|trustee| trustee.node_id == node_id && trustee.banned)
}

fn describe(ballot: &Ballot) -> String {
    let trustees: Vec<_> = ballot
        .trustees
        .iter()
        .map(|trustee| {
            let banned = if trustee.banned { " (banned)" } else { "" };
            format!(
                "{} {}{banned}",
                trustee.node_id,
                standing_word(trustee.standing()).0
            )
        })
        .collect();
    format!(
        "{} ({}); {}",
        state_word(ballot.state()).0,
        ballot.reason,
        trustees.join(", ")
    )
}
