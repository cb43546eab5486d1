//! What a person is asked about before a call is voted for: it cannot be taken back.

use std::io::{IsTerminal as _, stdin};

use quorate_chain::ethereum::{Endpoints, simulate_call};
use quorate_protocol::evm::{Call, Safe};
use quorate_protocol::{TxId, Value};
use quorate_wire::v1::simulate_request::Subject;
use quorate_wire::v1::{Ballot, Choice, DissentPolicy, ListRequest, choice};
use tonic::Code;

use super::is_lost;
use crate::client::Client;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{Out, state_word};

/// Ballots in which the same call is looked for, latest first.
const PAGES: usize = 5;
const PAGE: u32 = 200;

const NOT_SIMULATED: &str = "NOT_SIMULATED";

/// Something that looks wrong, with a name for machines.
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

/// Asks whether to vote all the same.
///
/// # Errors
/// A no; and a doubt where nobody can be asked.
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
            .hint("nothing was signed; --yes votes for it all the same"));
    }
    for doubt in doubts {
        out.note(format!("  {}", doubt.text));
    }
    out.note("Vote for it all the same? [y/N]");
    let mut answer = String::new();
    // An end of the input is a no.
    let _ = stdin().read_line(&mut answer);
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::failed("nothing was signed")),
    }
}

/// What other ballots say against it.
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
            "the same is voted for in {}. Is this another payment? To have one of the two paid \
             only: quorate vote --again {first}",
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
        true => "Once t trustees agree, everyone who voted otherwise is banned",
        false => "The value that t trustees agree on is paid",
    };
    let (tx_id, voters) = (&ballot.tx_id, voters.join(", "));
    let text = format!(
        "in {tx_id}, {voters} voted for {other}, which is not this call, and nobody can change a \
         vote. {consequence}. If that vote is the wrong one, do not vote in this ballot. Let all \
         trustees run `quorate vote --again {tx_id}` with the right --call and --amount: only one \
         of the two ballots can be paid"
    );
    Some(Doubt::new("DISSENT", text))
}

/// A ballot that can still pay the same, or has, and does not share its mark.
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
    // What FAILED may have an approval left that somebody sends.
    let is_aborted = is_lost(ballot) && ballot.state() != quorate_wire::v1::BallotState::Failed;
    let is_other = ballot.tx_id != tx_id.as_str() && !is_aborted;
    (is_other && calls(ballot).any(is_same))
        .then(|| (ballot.tx_id.clone(), state_word(ballot.state()).0))
}

/// What a simulation says against the call. It runs at `endpoint` if there is one, and else at
/// the node's endpoints. A call that cannot be simulated is a doubt too.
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
                        "warning: the call was not simulated. Upgrade the node, or give --rpc-url",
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
