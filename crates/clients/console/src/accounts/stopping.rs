//! Gives a stop to all of a trustee's accounts. The nodes have the list of those accounts, because a
//! context can be out of date.

use std::collections::BTreeSet;

use futures_util::future::{join, join_all};

use super::missed_by;
use crate::client::Client;
use crate::failure::{Exit, Failure, Outcome};
use crate::remote::{RemoteArgs, Target};
use crate::rounds::{Round, each};

/// What has become of a stop.
pub struct Reach<A> {
    /// The answer of each node that the contexts have.
    pub round: Round<A>,
    /// The accounts that the contexts lack. It is `None` if they are unknown, or if a flag names one
    /// account.
    pub missed: Option<Vec<String>>,
}

/// Gives a stop to every account of these trustees at once, unless a flag names one account. No node
/// can delay the stop of another.
///
/// # Errors
/// When --account names no account.
pub async fn stop_on_each<A>(
    remote: &RemoteArgs,
    trustees: Vec<Target>,
    stop: impl AsyncFn(&Client) -> Outcome<A>,
) -> Outcome<Reach<A>> {
    let targets = remote.on_every_account(trustees.clone())?;
    let stops = each(targets, async |target| {
        stop(&Client::connect(target)?).await
    });
    let missed = async {
        if remote.names_an_account() {
            return None;
        }
        let lists = join_all(trustees.iter().map(missed_by)).await;
        let is_known = lists.iter().all(Option::is_some);
        let names = BTreeSet::from_iter(lists.into_iter().flatten().flatten());
        (is_known || !names.is_empty()).then(|| Vec::from_iter(names))
    };
    let (round, missed) = join(stops, missed).await;
    Ok(Reach { round, missed })
}

impl<A> Reach<A> {
    /// Checks that the stop was sent to every account.
    ///
    /// # Errors
    /// When a node knows an account that its context lacks.
    pub fn check_complete(&self) -> Outcome {
        let names = self.missed.as_deref().unwrap_or_default().join(", ");
        if names.is_empty() {
            return Ok(());
        }
        let why =
            format!("other accounts may still pay, because your context does not reach {names}");
        Err(Failure::failed(why).hint(
            "call your operator now, or repeat the command with a context that has all accounts. \
             The flag --account can name only an account that your context has",
        ))
    }

    /// Ends a stop that one account carries out for the whole trustee. If several have done so, this
    /// returns the answer with the highest `rank`.
    ///
    /// # Errors
    /// When none has. The failure names the accounts that were not reached.
    pub fn any<R: Ord>(self, rank: impl Fn(&A) -> R) -> Outcome<A> {
        let missed = self.check_complete().err();
        let is_one_node = self.round.answers.len() == 1;
        let mut answers = Vec::new();
        let mut failures = Vec::new();
        for (name, result) in self.round.answers {
            match result {
                Ok(answer) => answers.push(answer),
                Err(failure) if is_one_node => failures.push(failure),
                Err(failure) => {
                    let message = format!("{name}: {}", failure.message());
                    failures.push(failure.reworded(message));
                }
            }
        }
        if let Some(answer) = answers.into_iter().max_by_key(rank) {
            return Ok(answer);
        }
        failures.extend(missed);
        let message = Vec::from_iter(failures.iter().map(Failure::message)).join("\n");
        // A node that is down may be the one that has what should be stopped.
        failures.sort_by_key(|failure| failure.exit() != Exit::Unavailable);
        let first = failures.into_iter().next();
        Err(first
            .unwrap_or_else(|| Failure::failed(""))
            .reworded(message))
    }
}
