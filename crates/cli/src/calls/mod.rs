//! Payments and calls that people vote for: what they type, and what is looked at before
//! anything is signed.
//!
//! [`typed`] reads the command line and [`abi`] the arguments of functions; [`doubts`] are
//! what a person is asked about. [`sendable`] is what anybody may send once it is certified.

mod abi;
mod doubts;
mod rpc;
mod sendable;
#[cfg(test)]
mod tests;
mod typed;

use std::sync::Arc;

use prost::Message as _;
use quorate_crypto::Ed25519Verifier;
use quorate_protocol::choice::MAX_DATA_LEN;
use quorate_protocol::evm::{Amount, Call, Safe};
use quorate_protocol::proof::{self, Fact, Verified};
use quorate_protocol::{Rules, TxId, Value};
use quorate_wire::v1::{Ballot, BallotState, Choice, Proof};

use crate::client::{Client, current};
use crate::failure::{Exit, Failure, Outcome};
use crate::output::Out;
use crate::remote::{RemoteArgs, Target};
use typed::Typed;

pub(crate) use rpc::RpcArgs;
pub(crate) use sendable::Sendable;
pub(crate) use typed::{CallArgs, payee};

/// What is voted for, and in which ballot.
pub(crate) struct Wanted {
    pub(crate) tx_id: TxId,
    pub(crate) value: Vec<u8>,
}

/// Makes the value of a payment or a call, shows it, and asks about what looks wrong. Gives
/// the nodes too.
///
/// # Errors
/// What is typed wrongly, what the cluster's account cannot do, and a no.
pub(crate) async fn wanted(
    args: &CallArgs,
    tx_id: Option<TxId>,
    remote: &RemoteArgs,
    out: Out,
) -> Outcome<(Wanted, Vec<Target>)> {
    // Before anything else is looked for: the quickest answer to a typing error.
    let typed = args.read()?;
    let named = args.rpc.open()?;
    let targets = remote.targets()?;
    let endpoint = match targets.iter().find_map(|t| t.context.rpc_url.as_ref()) {
        Some(url) if named.is_none() => Some(args.rpc.open_url(url)?),
        _ => named,
    };
    let (client, rules) = first_rules(&targets).await?;
    let safe = rules.safe().ok_or_else(|| {
        let message = "this cluster pays on its embedded ledger, which takes no calls";
        Failure::named("NO_CALLS_HERE", message)
            .hint("vote with --value or --data; `quorate dev --chain anvil` starts one that does")
    })?;
    let earlier = match &args.again {
        Some(tx_id) => Some(Earlier::find(&client, &rules, tx_id).await?),
        None => None,
    };
    let tx_id = match (tx_id, &earlier) {
        (Some(tx_id), _) => tx_id,
        (None, Some(earlier)) => earlier.next(&client).await?,
        (None, None) => return Err(Failure::usage("no transaction is named")),
    };
    let call = call_of(typed, earlier.as_ref())?;
    let value = value_of(&call, safe)?;
    out.line(format!("{}  {call}", out.bold(&tx_id)));
    let mut doubts = Vec::new();
    doubts.extend(earlier.as_ref().and_then(Earlier::doubt));
    let ballot = match client.status(tx_id.as_str()).await {
        Err(failure) if failure.exit() == Exit::NotFound => None,
        ballot => Some(ballot?),
    };
    let is_decided = ballot
        .as_ref()
        .is_some_and(|ballot| ballot.submission.is_some());
    doubts.extend(ballot.and_then(|ballot| doubts::dissent(&ballot, &call)));
    doubts.extend(doubts::in_ballots(&client, &tx_id, &call).await?);
    // A late vote changes nothing, and its simulation would see the payment's own effects.
    if !is_decided {
        doubts.extend(
            doubts::on_chain(rpc::of_chain(endpoint, safe), &client, safe, &call, out).await,
        );
    }
    doubts::ask(&doubts, args.yes, out)?;
    Ok((Wanted { tx_id, value }, targets))
}

/// The rules in force, by the first node that answers.
async fn first_rules(targets: &[Target]) -> Outcome<(Client, Arc<Rules>)> {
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

/// What was typed, in the place of what was voted for earlier.
fn call_of(typed: Typed, earlier: Option<&Earlier>) -> Outcome<Call> {
    let before = earlier.map(|earlier| &earlier.call);
    let to = typed.to.or(before.map(|call| call.to)).ok_or_else(|| {
        Failure::named("NO_PAYEE", "nobody is named who is paid or called")
            .hint("name the payee or the contract with --call 0x…")
    })?;
    if before.is_none() && typed.amount.is_none() && typed.data.is_none() {
        let message = "nothing is said that is paid or called";
        return Err(Failure::named("NO_AMOUNT", message)
            .hint("say it with --amount 0.1ether, --function or --call-data"));
    }
    Ok(Call {
        to,
        amount: typed
            .amount
            .or(before.map(|call| call.amount))
            .unwrap_or(Amount(0)),
        data: typed
            .data
            .or_else(|| before.map(|call| call.data.clone()))
            .unwrap_or_default(),
        again: earlier.map(|earlier| earlier.thing.clone()),
    })
}

/// The bytes that are voted for, if the account can make this call.
fn value_of(call: &Call, safe: &Safe) -> Outcome<Vec<u8>> {
    let bytes = call.to_value();
    let value = Value::data(&bytes).map_err(|_| {
        let message = format!(
            "the call takes {} bytes, and a value has room for {MAX_DATA_LEN}",
            bytes.len()
        );
        Failure::named("CALL_TOO_LARGE", message)
            .hint("call a contract that holds the long part already, or make several calls")
    })?;
    safe.call(&value)
        .map_err(|error| Failure::named("NO_PAYLOAD", error))?;
    Ok(bytes)
}

/// What was voted for before, and is to be paid in its place.
struct Earlier {
    tx_id: TxId,
    call: Call,
    /// Whose mark it leaves: that of the first of them all.
    thing: TxId,
    is_paid: bool,
}

impl Earlier {
    async fn find(client: &Client, rules: &Rules, tx_id: &TxId) -> Outcome<Self> {
        let ballot = client.status(tx_id.as_str()).await?;
        // After a day the state has only how a ballot ended; its certificate says what it was for.
        let value = match leading(&ballot) {
            Ok(value) => value,
            Err(failure) => decided(client, rules, tx_id).await?.ok_or(failure)?,
        };
        let call = Call::read(&value).map_err(|error| Failure::named("NO_PAYLOAD", error))?;
        Ok(Self {
            thing: call.again.clone().unwrap_or_else(|| tx_id.clone()),
            tx_id: tx_id.clone(),
            call,
            is_paid: ballot.state() == BallotState::Confirmed,
        })
    }

    /// The first name after it whose ballot is free, or under way for the same mark: all
    /// trustees must meet in one.
    async fn next(&self, client: &Client) -> Outcome<TxId> {
        for number in 2_u32.. {
            let name = TxId::new(&format!("{}.{number}", self.thing)).map_err(|error| {
                Failure::usage(error).hint("name the new transaction before --again")
            })?;
            match client.status(name.as_str()).await {
                Err(failure) if failure.exit() == Exit::NotFound => return Ok(name),
                Err(failure) => return Err(failure),
                Ok(ballot) => {
                    let call = leading(&ballot).ok().and_then(|v| Call::read(&v).ok());
                    let is_ours = call.is_some_and(|call| call.again.as_ref() == Some(&self.thing));
                    if is_ours && !is_lost(&ballot) {
                        return Ok(name);
                    }
                }
            }
        }
        Err(Failure::failed("there are no more names"))
    }

    fn doubt(&self) -> Option<doubts::Doubt> {
        let text = format!(
            "{} is CONFIRMED: its mark is taken, so this one would fail",
            self.tx_id
        );
        self.is_paid
            .then_some(doubts::Doubt::new("PAID_ALREADY", text))
    }
}

/// It will pay nothing any more, unless somebody kept an approval: the mark sees to that.
fn is_lost(ballot: &Ballot) -> bool {
    matches!(
        ballot.state(),
        BallotState::Failed
            | BallotState::AbortedByzantine
            | BallotState::AbortedSplit
            | BallotState::AbortedTimeout
    )
}

/// The value decided, or the one that all votes so far are for.
fn leading(ballot: &Ballot) -> Outcome<Value> {
    let value: Option<&Choice> = match (&ballot.value, ballot.tally.as_slice()) {
        (Some(value), _) => Some(value),
        (None, [only]) => only.value.as_ref(),
        _ => None,
    };
    value
        .and_then(|value| Value::try_from(value).ok())
        .ok_or_else(|| {
            Failure::failed(format!("{} has no votes for one value alone", ballot.tx_id)).hint(
                "vote for the call that is meant, under a new tx_id: an aborted ballot pays nothing",
            )
        })
}

/// Checks a proof that a node gave, under the rules that it gave.
pub(crate) fn verified(proof: &Proof, rules: &Rules) -> Outcome<Verified> {
    let bytes = proof.encode_to_vec();
    proof::verify(&bytes, &rules.cluster_id(), None, &Ed25519Verifier)
        .map_err(|error| Failure::failed(format!("the node's proof does not hold: {error}")))
}

/// What a certificate was made for, if there is one.
async fn decided(client: &Client, rules: &Rules, tx_id: &TxId) -> Outcome<Option<Value>> {
    let answer = client.certificate(tx_id.as_str()).await?;
    let Some(proof) = answer.proof else {
        return Ok(None);
    };
    Ok(match verified(&proof, rules)?.fact {
        Fact::Decided { value, .. } => Some(value),
        _ => None,
    })
}
