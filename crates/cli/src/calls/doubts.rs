//! What a person is asked about before a call is voted for: it cannot be taken back.

use std::io::{IsTerminal as _, stdin};

use quorate_chain::ethereum::encoding::{Data, data, quantity};
use quorate_chain::ethereum::{Endpoint, Endpoints, RpcError};
use quorate_protocol::evm::{Call, Safe, abi};
use quorate_protocol::{TxId, Value};
use quorate_wire::v1::{Ballot, ListRequest};
use serde_json::json;

use super::is_lost;
use crate::client::Client;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{Out, state_word};

/// Ballots in which the same call is looked for, latest first.
const PAGES: usize = 5;
const PAGE: u32 = 200;

/// What tokens answer with true or false. Some false ones are not worth a failure to them.
const ANSWER_BOOL: [&str; 3] = [
    "transfer(address,uint256)",
    "transferFrom(address,address,uint256)",
    "approve(address,uint256)",
];

/// Something that looks wrong, with a name for machines.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Doubt {
    reason: &'static str,
    text: String,
}

impl Doubt {
    pub(super) fn new(reason: &'static str, text: String) -> Self {
        Self { reason, text }
    }
}

/// Asks whether to vote all the same.
///
/// # Errors
/// A no; and a doubt where nobody can be asked.
pub(super) fn ask(doubts: &[Doubt], yes: bool, out: Out) -> Outcome {
    let Some(first) = doubts.first().filter(|_| !yes) else {
        return Ok(());
    };
    if !stdin().is_terminal() {
        let all: Vec<_> = doubts.iter().map(|doubt| &*doubt.text).collect();
        return Err(Failure::named(first.reason, all.join("; "))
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

/// What other ballots, and the votes in this one, say against it.
///
/// # Errors
/// When the node does not answer.
pub(super) async fn in_ballots(client: &Client, tx_id: &TxId, call: &Call) -> Outcome<Vec<Doubt>> {
    let mut doubts = Vec::new();
    match client.status(tx_id.as_str()).await {
        Err(failure) if failure.exit() == Exit::NotFound => {}
        Err(failure) => return Err(failure),
        Ok(ballot) => doubts.extend(dissent(&ballot, call)),
    }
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
    let text = format!(
        "in {} others vote for {other}: this vote would dissent",
        ballot.tx_id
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

/// What the chain says to the call, were it made now.
pub(super) async fn on_chain(
    endpoint: Option<Endpoint>,
    safe: &Safe,
    call: &Call,
    out: Out,
) -> Option<Doubt> {
    let Some(endpoint) = endpoint else {
        if !call.data.is_empty() {
            out.note("the call was not tried out: that needs --rpc-url");
        }
        return None;
    };
    match try_out(endpoint, safe, call).await {
        Ok(doubt) => doubt,
        Err(error) => {
            out.note(format!("the call was not tried out: {error}"));
            None
        }
    }
}

async fn try_out(endpoint: Endpoint, safe: &Safe, call: &Call) -> Result<Option<Doubt>, String> {
    let chain = Endpoints::new(vec![endpoint], None).map_err(|error| error.to_string())?;
    let chain = chain.of_chain(safe.chain_id);
    let latest = json!("latest");
    let code = chain.code(&call.to, &latest).await;
    if !call.data.is_empty() && code.map_err(|error| error.to_string())?.is_empty() {
        let text = format!(
            "there is no contract at {}: the call would do nothing",
            call.to
        );
        return Ok(Some(Doubt::new("NO_CONTRACT", text)));
    }
    let made = json!({
        "from": safe.account.to_lower(),
        "to": call.to.to_lower(),
        "value": quantity(call.amount.0),
        "data": data(&call.data),
        "gas": quantity(safe.call_gas),
    });
    match chain.ask("eth_call", json!([made, latest])).await {
        Ok(Data(answer)) if is_false(call, &answer) => {
            let text = format!("{} answers \"false\": nothing would be paid", call.to);
            Ok(Some(Doubt::new("ANSWERS_FALSE", text)))
        }
        Ok(_) => Ok(None),
        Err(RpcError::Refused { message, .. }) => {
            let text = format!("made now, it would fail: {message}");
            Ok(Some(Doubt::new("WOULD_FAIL", text)))
        }
        Err(error) => Err(error.to_string()),
    }
}

fn is_false(call: &Call, answer: &[u8]) -> bool {
    let asked = ANSWER_BOOL
        .iter()
        .any(|function| call.data.starts_with(&abi::selector(function)));
    asked && answer == [0; 32]
}
