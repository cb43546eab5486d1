//! Shows an operator every pause that `quorate resume` would end, because a colleague may have
//! paused for a graver reason than the operator knows.

use futures_util::future::join_all;
use quorate_console::prompt::agrees;
use quorate_wire::v1::Paused;

use super::{PATIENCE, describe};
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::output::Out;
use crate::remote::Target;

/// What one node has said about its pauses.
#[derive(PartialEq)]
pub(super) enum Pauses {
    Unknown,
    None,
    Some(Paused),
}

impl Pauses {
    pub(super) async fn read(client: &Client) -> Self {
        let policy = client.get_policy(Default::default());
        match quorate_net::timeout_besides_lookups(PATIENCE, |_| true, policy).await {
            Ok(Ok(policy)) => policy.paused.map_or(Self::None, Self::Some),
            _ => Self::Unknown,
        }
    }
}

async fn read_all(targets: &[Target]) -> Vec<Pauses> {
    let read = async |target| match Client::connect(target) {
        Ok(client) => Pauses::read(&client).await,
        Err(_) => Pauses::Unknown,
    };
    join_all(targets.iter().map(read)).await
}

/// Asks until the operator has agreed to end the pauses that are in force after the answer.
pub(super) async fn confirm(targets: &[Target], out: Out) -> Outcome {
    let mut shown = read_all(targets).await;
    while shown.iter().any(|pauses| *pauses != Pauses::None) {
        for (Target { name, .. }, pauses) in targets.iter().zip(&shown) {
            match pauses {
                Pauses::None => {}
                Pauses::Unknown => out.note(format!(
                    "warning: {name} has not said who has paused it, or why"
                )),
                Pauses::Some(pauses) => {
                    for pause in pauses.all() {
                        out.note(format!("{name} was paused {}", describe(pause)));
                    }
                }
            }
        }
        let question = "Resuming ends every pause, and signs the SUBMITTED payments. Resume?";
        if !agrees(out, question) {
            return Err(Failure::failed(
                "the command was cancelled, and no pause was ended",
            ));
        }
        let current = read_all(targets).await;
        let is_seen = |(now, before): (&Pauses, &Pauses)| now == before || *now == Pauses::None;
        if current.iter().zip(&shown).all(is_seen) {
            break;
        }
        out.note("warning: the pauses have changed since you were asked, so read them again");
        shown = current;
    }
    Ok(())
}
