//! Finds reasons not to vote for a payment or a call on Ethereum.

use quorate_chain_ethereum::{Endpoints, simulate_call};
use quorate_ethereum_rules::{Call, Safe};
use quorate_protocol::{TxId, Value};
use quorate_wire::v1::{Ballot, Choice, DissentPolicy, choice};

use quorate_console::client::Client;
use quorate_console::doubts::{Doubt, in_recent_ballots, is_void, simulate};
use quorate_console::failure::Outcome;
use quorate_console::output::{Out, state_word};

/// Warns if another recent ballot is for the same call, because both could be paid.
///
/// # Errors
/// When the node does not answer.
pub(super) async fn in_ballots(client: &Client, tx_id: &TxId, call: &Call) -> Outcome<Vec<Doubt>> {
    let mut doubts = Vec::new();
    let same = in_recent_ballots(client, |it| same_call(it, tx_id, call)).await?;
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
    let is_other = ballot.tx_id != tx_id.as_str() && !is_void(ballot);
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
    let Some(endpoint) = endpoint else {
        return simulate(client, call.to_value(), out).await;
    };
    match simulate_call(&endpoint, safe, call).await {
        Ok(doubt) => doubt.map(|it| Doubt::new(&it.reason, it.detail)),
        Err(why) => Some(Doubt::not_simulated(why)),
    }
}
