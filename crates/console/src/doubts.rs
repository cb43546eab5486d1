//! The checks before a direct vote for a payment, on any chain. A vote cannot be taken back, so
//! they run before anything is signed.

use std::io::{IsTerminal as _, stdin};
use std::sync::Arc;

use quorate_protocol::Rules;
use quorate_protocol::ballot::is_aborted;
use quorate_wire::v1::simulate_request::Subject;
use quorate_wire::v1::{Ballot, Choice, FailureEvidence, ListRequest, choice};
use tonic::Code;

use crate::client::{Client, current};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::Out;
use crate::remote::Target;

/// How many pages of recent ballots are searched for the same call.
const PAGES: usize = 5;
const PAGE: u32 = 200;

const NOT_SIMULATED: &str = "NOT_SIMULATED";

/// A warning about a payment or a call, with a machine-readable reason.
#[derive(Debug, PartialEq, Eq)]
pub struct Doubt {
    reason: String,
    text: String,
}

impl Doubt {
    /// A warning with its reason and its text.
    pub fn new(reason: &str, text: String) -> Self {
        let reason = reason.to_owned();
        Self { reason, text }
    }

    /// The warning that a simulation has failed.
    pub fn not_simulated(why: impl std::fmt::Display) -> Self {
        Self::new(
            NOT_SIMULATED,
            format!("the call could not be simulated: {why}"),
        )
    }
}

/// Shows the warnings and asks the user whether to vote anyway.
///
/// # Errors
/// Fails if the user declines, or if there is a warning and no terminal to ask on.
pub fn ask(doubts: &[Doubt], yes: bool, out: Out) -> Outcome {
    let Some(first) = doubts.first().filter(|_| !yes) else {
        for doubt in doubts {
            out.note(format!("warning: {}", doubt.text));
        }
        return Ok(());
    };
    if !stdin().is_terminal() {
        let all: Vec<_> = doubts.iter().map(|doubt| &*doubt.text).collect();
        // An endpoint that is unavailable now may answer when the command is repeated.
        let exit = if first.reason == NOT_SIMULATED {
            Exit::Unavailable
        } else {
            Exit::Usage
        };
        return Err(Failure::named(&first.reason, all.join("; "))
            .ending(exit)
            .hint("check the call. Nothing was signed. To vote despite the warning, add --yes"));
    }
    for doubt in doubts {
        out.note(format!("  {}", doubt.text));
    }
    match crate::prompt::agrees(out, "Vote for it anyway?") {
        true => Ok(()),
        false => Err(Failure::failed(
            "the vote was cancelled, and nothing was signed",
        )),
    }
}

/// The current rules, from the first node that answers.
pub async fn first_rules(targets: &[Target]) -> Outcome<(Client, Arc<Rules>)> {
    let mut failed = Failure::usage("no node was named");
    for target in targets {
        let client = Client::connect(target)?;
        match client.rules().await {
            Ok(answer) => return Ok((client, current(&answer)?)),
            Err(failure) => failed = failure,
        }
    }
    Err(failed)
}

/// What `pick` finds in the latest ballots.
pub async fn in_recent_ballots<T>(
    client: &Client,
    pick: impl Fn(&Ballot) -> Option<T>,
) -> Outcome<Vec<T>> {
    let mut request = ListRequest {
        page_size: PAGE,
        ..ListRequest::default()
    };
    let mut found = Vec::new();
    for _ in 0..PAGES {
        let page = client.list(request.clone()).await?;
        found.extend(page.ballots.iter().filter_map(&pick));
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            break;
        }
    }
    Ok(found)
}

/// Whether a ballot can never pay. Without an abort proof, somebody may hold a failed ballot's
/// approval and may send it.
pub fn is_void(ballot: &Ballot) -> bool {
    match ballot.failure() {
        // An older node does not say whether it has the proof.
        FailureEvidence::Unspecified => is_aborted(ballot.state()),
        evidence => evidence == FailureEvidence::Proven,
    }
}

/// Simulates a value at the node's endpoints. A failed simulation also gives a warning.
pub async fn simulate(client: &Client, value: Vec<u8>, out: Out) -> Option<Doubt> {
    let kind = Some(choice::Kind::Data(value));
    match client.simulate(Subject::Value(Choice { kind })).await {
        Ok(it) => (!it.doubt.is_empty()).then(|| Doubt::new(&it.doubt, it.detail)),
        // A node from before this method existed.
        Err(failure) if failure.code() == Some(Code::Unimplemented) => {
            out.note(
                "warning: the call was not simulated, because the node's version cannot \
                 simulate. Upgrade the node, or give --rpc-url",
            );
            None
        }
        Err(failure) => Some(Doubt::not_simulated(failure.message())),
    }
}
