//! Builds the value of a vote for an Ethereum payment or contract call, and checks it before
//! anything is signed.
//!
//! `typed` reads the command line. `doubts` finds the
//! warnings that the user must confirm. `sendable` turns a decision certificate into a
//! transaction that any wallet can send.

mod rpc;
mod sendable;
#[cfg(test)]
mod tests;
mod typed;

use prost::Message as _;
use quorate_chain_ethereum::simulate_call;
use quorate_chains::CHAINS;
use quorate_crypto::Ed25519Verifier;
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::{Amount, Call, Safe};
use quorate_invoice::Finding;
use quorate_protocol::ballot::is_aborted;
use quorate_protocol::choice::MAX_DATA_LEN;
use quorate_protocol::proof::{self, Fact, Verified};
use quorate_protocol::{Rules, TxId, Value, command};
use quorate_wire::v1::{Ballot, BallotState, Choice, Proof, Warning};

use quorate_console::client::Client;
use quorate_console::doubts::{Intended, first_rules, not_simulated};
use quorate_console::failure::{Exit, Failure, Outcome};
use quorate_console::output::Out;
use quorate_console::remote::{RemoteArgs, Target};
use typed::Typed;

pub use rpc::RpcArgs;
pub use sendable::Sendable;
pub use typed::{CallArgs, payee};

/// What is voted for, and in which ballot.
pub struct Wanted {
    /// The ballot.
    pub tx_id: TxId,
    /// The encoded call.
    pub value: Vec<u8>,
}

/// Builds the value for a payment or a call, prints it, and asks the user to confirm any warning.
/// Also returns the nodes to vote at.
///
/// # Errors
/// Fails if the arguments are not valid, if the cluster's account cannot make the call, or if the
/// user declines.
pub async fn wanted(
    args: &CallArgs,
    tx_id: Option<TxId>,
    remote: &RemoteArgs,
    out: Out,
) -> Outcome<(Wanted, Vec<Target>)> {
    // Parse first, so that a typing error is reported without contacting a node.
    let typed = args.read()?;
    let named = args.rpc.open()?;
    let targets = remote.targets()?;
    let endpoint = match targets.iter().find_map(|t| t.context.rpc_url.as_ref()) {
        Some(url) if named.is_none() => Some(args.rpc.open_url(url)?),
        _ => named,
    };
    let (client, rules) = first_rules(&targets).await?;
    if let Some(tx_id) = &args.again
        && rules.settlement().attempts().is_some()
    {
        let place = rules.settlement().place();
        let message =
            format!("--again could pay twice, because there are no payment markers {place}");
        return Err(Failure::named("NO_CALLS_HERE", message).hint(format!(
            "docs/pay/repeat.md says when {} is safe",
            command!(on client.account(), "quorate request --replace {}", tx_id)
        )));
    }
    let safe = rules.safe().ok_or_else(|| {
        let message = format!(
            "this cluster pays {}, so it cannot make Ethereum payments or calls",
            rules.settlement().place()
        );
        Failure::named("NO_CALLS_HERE", message).hint(
            "vote with --pay, --value or --data. To try payments and calls, start a cluster with \
                 `quorate dev --chain anvil`",
        )
    })?;
    let earlier = match &args.again {
        Some(tx_id) => Some(Earlier::find(&client, &rules, tx_id).await?),
        None => None,
    };
    let tx_id = match (tx_id, &earlier) {
        (Some(tx_id), _) => tx_id,
        (None, Some(earlier)) => earlier.next(&client).await?,
        (None, None) => return Err(Failure::usage("no transaction id was given")),
    };
    let call = call_of(typed, earlier.as_ref())?;
    let value = value_of(&call, safe)?;
    out.line(format!("{}  {call}", out.bold(&tx_id)));
    let mut vote = Intended {
        tx_id: &tx_id,
        value: &Value::Data(value[..].into()),
        doubt: earlier.as_ref().and_then(Earlier::doubt),
        simulated: None,
    };
    if let Some(endpoint) = rpc::of_chain(endpoint, safe) {
        vote.simulated = Some(match simulate_call(&endpoint, safe, &call).await {
            Ok(doubt) => doubt.map(Warning::from),
            Err(why) => Some(not_simulated(why)),
        });
    }
    vote.confirm(&client, &rules, args.yes, out).await?;
    Ok((Wanted { tx_id, value }, targets))
}

/// Builds the call from the arguments. With `--again`, missing parts come from the earlier call.
fn call_of(typed: Typed, earlier: Option<&Earlier>) -> Outcome<Call> {
    let before = earlier.map(|earlier| &earlier.call);
    let to = typed.to.or(before.map(|call| call.to)).ok_or_else(|| {
        Failure::named("NO_PAYEE", "no payee or contract was given")
            .hint("name the payee or the contract with --call 0x…")
    })?;
    if before.is_none() && typed.amount.is_none() && typed.data.is_none() {
        let message = "no amount and no call data were given";
        return Err(Failure::named("NO_AMOUNT", message)
            .hint("give --amount 0.1ether, --function or --call-data"));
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
        again: earlier.map(|earlier| earlier.first.clone()),
    })
}

/// The bytes that are voted for, if the account can make this call.
fn value_of(call: &Call, safe: &Safe) -> Outcome<Vec<u8>> {
    let bytes = call.to_value();
    let value = Value::data(&bytes).map_err(|_| {
        let message = format!(
            "the call is {} bytes long, but a vote's value can have at most {MAX_DATA_LEN} bytes",
            bytes.len()
        );
        Failure::named("CALL_TOO_LARGE", message)
            .hint("use `request --call` instead of `vote --call`, because it takes up to 48 KiB")
    })?;
    safe.call(&value)
        .map_err(|error| Failure::named("NO_PAYLOAD", error))?;
    Ok(bytes)
}

/// The earlier ballot that `--again` repeats.
struct Earlier {
    tx_id: TxId,
    call: Call,
    /// The transaction whose payment marker all repetitions share, which is the first of them.
    first: TxId,
    is_paid: bool,
}

impl Earlier {
    async fn find(client: &Client, rules: &Rules, tx_id: &TxId) -> Outcome<Self> {
        let ballot = client.status(tx_id.as_str()).await?;
        // After a day the state keeps only how a ballot ended, so the value must be read from its
        // decision certificate.
        let value = match leading(&ballot) {
            Ok(value) => value,
            Err(failure) => decided(client, rules, tx_id).await?.ok_or(failure)?,
        };
        let call = Call::read(&value).map_err(|error| Failure::named("NO_PAYLOAD", error))?;
        Ok(Self {
            first: call.again.clone().unwrap_or_else(|| tx_id.clone()),
            tx_id: tx_id.clone(),
            call,
            is_paid: ballot.state() == BallotState::Confirmed,
        })
    }

    /// Finds the first id `TX.2`, `TX.3`, … that is unused, or whose ballot has the same payment
    /// marker and has not failed. This makes all trustees vote in the same ballot.
    async fn next(&self, client: &Client) -> Outcome<TxId> {
        for number in 2_u32.. {
            let name = TxId::new(&format!("{}.{number}", self.first)).map_err(|error| {
                Failure::usage(error).hint(format!(
                    "give an id for the new transaction, as in {}",
                    command!(on client.account(), "quorate vote NEW_TX --again {}", self.tx_id)
                ))
            })?;
            match client.status(name.as_str()).await {
                Err(failure) if failure.exit() == Exit::NotFound => return Ok(name),
                Err(failure) => return Err(failure),
                Ok(ballot) => {
                    let call = leading(&ballot).ok().and_then(|v| Call::read(&v).ok());
                    let is_ours = call.is_some_and(|call| call.again.as_ref() == Some(&self.first));
                    if is_ours && !is_lost(&ballot) {
                        return Ok(name);
                    }
                }
            }
        }
        Err(Failure::failed(
            "no unused transaction id is left for --again",
        ))
    }

    fn doubt(&self) -> Option<Warning> {
        let text = format!(
            "{} is already CONFIRMED, so its payment marker is used and this payment would fail",
            self.tx_id
        );
        self.is_paid.then_some(Finding::PaidAlready.warning(text))
    }
}

/// Whether the ballot has failed or was aborted. It will not pay unless somebody kept an approval,
/// and the payment marker prevents a second payment in that case.
fn is_lost(ballot: &Ballot) -> bool {
    ballot.state() == BallotState::Failed || is_aborted(ballot.state())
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
            Failure::failed(format!(
                "cannot tell which call to repeat, because {} does not have votes for exactly \
                 one value",
                ballot.tx_id
            ))
            .hint(
                "request the intended payment under the same id, because `request` \
                 cannot pay twice. Before you use a new tx_id, follow docs/pay/repeat.md",
            )
        })
}

/// Verifies a proof from a node against the cluster id of `rules`.
pub fn verified(proof: &Proof, rules: &Rules) -> Outcome<Verified> {
    let bytes = proof.encode_to_vec();
    proof::verify(&bytes, &rules.cluster_id(), None, CHAINS, &Ed25519Verifier)
        .map_err(|error| Failure::failed(format!("the proof from the node is not valid: {error}")))
}

/// The value in the transaction's decision certificate, if it has one.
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
