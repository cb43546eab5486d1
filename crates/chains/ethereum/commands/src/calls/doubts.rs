//! Finds reasons not to vote for a payment or a call, and asks the user to confirm. A vote cannot
//! be taken back, so these checks run before anything is signed.

use std::io::{IsTerminal as _, stdin};

use quorate_chain_ethereum::{Endpoints, simulate_call};
use quorate_ethereum_rules::{Call, Safe};
use quorate_protocol::ballot::is_aborted;
use quorate_protocol::wire::FailureEvidence;
use quorate_protocol::{TxId, Value};
use quorate_wire::v1::simulate_request::Subject;
use quorate_wire::v1::{Ballot, Choice, DissentPolicy, ListRequest, choice};
use tonic::Code;

use quorate_console::client::Client;
use quorate_console::failure::{Exit, Failure, Outcome};
use quorate_console::output::{Out, state_word};

/// How many pages of recent ballots are searched for the same call.
const PAGES: usize = 5;
const PAGE: u32 = 200;

const NOT_SIMULATED: &str = "NOT_SIMULATED";

/// A warning about a call, with a machine-readable reason.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Doubt {
    reason: String,
    text: String,
}

impl Doubt {
    pub(super) fn new(reason: &str, text: String) -> Self {
        let reason = reason.to_owned();
        Self { reason, text }
    }
}

/// Shows the warnings and asks the user whether to vote anyway.
///
/// # Errors
/// Fails if the user declines, or if there is a warning and no terminal to ask on.
pub(super) fn ask(doubts: &[Doubt], yes: bool, out: Out) -> Outcome {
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
    match quorate_console::prompt::agrees(out, "Vote for it anyway?") {
        true => Ok(()),
        false => Err(Failure::failed(
            "the vote was cancelled, and nothing was signed",
        )),
    }
}

/// Warns if another recent ballot is for the same call, because both could be paid.
///
/// # Errors
/// When the node does not answer.
pub(super) async fn in_ballots(client: &Client, tx_id: &TxId, call: &Call) -> Outcome<Vec<Doubt>> {
    let mut doubts = Vec::new();
    let mut request = ListRequest {
        page_size: PAGE,
        ..ListRequest::default()
    };
    let mut same = Vec::new();
    for _ in 0..PAGES {
        let page = client.list(request.clone()).await?;
        same.extend(
            page.ballots
                .iter()
                .filter_map(|ballot| same_call(ballot, tx_id, call)),
        );
        request.page_token = page.next_page_token;
        if request.page_token.is_empty() {
            break;
        }
    }
    if let Some((first, _)) = same.first() {
        let named: Vec<_> = same
            .iter()
            .map(|(tx_id, state)| format!("{tx_id} ({state})"))
            .collect();
        let text = format!(
            "the same call already has votes in {}. If you vote here too, both can be paid. \
             Unless you mean a separate payment, run `quorate vote --again {first}` instead, so \
             that only one is paid",
            named.join(", ")
        );
        doubts.push(Doubt::new("SAME_CALL", text));
    }
    Ok(doubts)
}

/// Calls that trustees have voted for in a ballot.
fn calls(ballot: &Ballot) -> impl Iterator<Item = Call> {
    let values = ballot.tally.iter().filter_map(|tally| tally.value.as_ref());
    values.filter_map(|value| Call::read(&Value::try_from(value).ok()?).ok())
}

pub(super) fn dissent(ballot: &Ballot, call: &Call) -> Option<Doubt> {
    let other = calls(ballot).find(|other| other != call)?;
    let value = Some(Choice {
        kind: Some(choice::Kind::Data(other.to_value())),
    });
    let voters = ballot
        .trustees
        .iter()
        .filter(|trustee| trustee.choice == value);
    let voters: Vec<_> = voters.map(|trustee| &*trustee.node_id).collect();
    let bans = ballot
        .rules
        .as_ref()
        .is_none_or(|rules| rules.dissent() != DissentPolicy::Outvote);
    let consequence = match bans {
        true => "Once t trustees agree, every trustee that voted for another value is banned",
        false => "The value that t trustees agree on is paid",
    };
    let (tx_id, voters) = (&ballot.tx_id, voters.join(", "));
    let text = format!(
        "in {tx_id}, {voters} voted for {other}, which is not this call, and a vote cannot be \
         changed. {consequence}. If that vote is the wrong one, do not vote in this ballot. \
         Instead, have all trustees run `quorate vote --again {tx_id}` with the right --call and \
         --amount. Only one of the two ballots can then be paid"
    );
    Some(Doubt::new("DISSENT", text))
}

/// Returns the id and state of `ballot` if it has paid, or can still pay, the same call under a
/// different payment marker.
pub(super) fn same_call(
    ballot: &Ballot,
    tx_id: &TxId,
    call: &Call,
) -> Option<(String, &'static str)> {
    let mark = call.again.as_ref().unwrap_or(tx_id).as_str();
    let is_same = |other: Call| {
        let theirs = other.again.as_ref().map_or(&*ballot.tx_id, TxId::as_str);
        theirs != mark
            && (other.to, other.amount, &other.data) == (call.to, call.amount, &call.data)
    };
    // Without an abort proof, somebody may hold a failed ballot's approval and may send it.
    let is_void = match ballot.failure() {
        // An older node does not say whether it has the proof.
        FailureEvidence::Unspecified => is_aborted(ballot.state()),
        evidence => evidence == FailureEvidence::Proven,
    };
    let is_other = ballot.tx_id != tx_id.as_str() && !is_void;
    (is_other && calls(ballot).any(is_same))
        .then(|| (ballot.tx_id.clone(), state_word(ballot.state()).0))
}

/// Simulates the call and returns a warning if it looks wrong. The simulation runs at `endpoint` if
/// there is one, and otherwise at the node's endpoints. A call that cannot be simulated also gives
/// a warning.
pub(super) async fn on_chain(
    endpoint: Option<Endpoints>,
    client: &Client,
    safe: &Safe,
    call: &Call,
    out: Out,
) -> Option<Doubt> {
    let simulated = match endpoint {
        Some(endpoint) => {
            let doubt = simulate_call(&endpoint, safe, call).await;
            doubt
                .map(|doubt| doubt.map(|it| (it.reason, it.detail)))
                .map_err(|error| error.to_string())
        }
        None => {
            let kind = Some(choice::Kind::Data(call.to_value()));
            match client.simulate(Subject::Value(Choice { kind })).await {
                Ok(answer) => {
                    Ok(Some((answer.doubt, answer.detail)).filter(|(doubt, _)| !doubt.is_empty()))
                }
                // A node from before this method existed.
                Err(failure) if failure.code() == Some(Code::Unimplemented) => {
                    out.note(
                        "warning: the call was not simulated, because the node's version cannot \
                         simulate. Upgrade the node, or give --rpc-url",
                    );
                    Ok(None)
                }
                Err(failure) => Err(failure.message().to_owned()),
            }
        }
    };
    match simulated {
        Ok(doubt) => doubt.map(|(reason, text)| Doubt { reason, text }),
        Err(why) => Some(Doubt::new(
            NOT_SIMULATED,
            format!("the call could not be simulated: {why}"),
        )),
    }
}
