//! Simulates transactions to show their result in advance: a call that a trustee is about to vote
//! for, a decision certificate that an operator sends manually, and an account's first payment.

use std::ops::RangeInclusive;

use quorate_crypto::EthereumKey;
use quorate_engine::Delivery;
use quorate_ethereum_rules::contracts::{COURIER, FACTORY};
use quorate_ethereum_rules::{Call, ChainAddress, Safe, abi};
use quorate_invoice::Finding;
use quorate_protocol::wire::Reservation;
use serde_json::{Value, json};

use super::account::{self, nonce_slot};
use super::batch_simulation::first_without_effect;
use super::blocks;
use super::courier::{self, Bundle};
use super::encoding::{Data, data, quantity};
use super::gas::{self, FittedBundle, GasError, Simulator, floor, state_diff, unused};
use super::network::Network;
use super::rpc::{Endpoints, RpcError};
use super::tokens::{Tokens, answers_false, calls_token};
use quorate_chain::Doubt;
use quorate_chain::rpc::Meaning;

/// No known network charges more for a payment marker and a new account.
const MOST_HEADROOM: u64 = 400_000;

/// The codes that JSON-RPC leaves to a server. The others say that a request was not executed.
const SERVER_ERRORS: RangeInclusive<i64> = -32_099..=-32_000;

pub(super) async fn network(endpoints: &Endpoints, safe: &Safe) -> Result<Network, RpcError> {
    let latest = blocks::tip(endpoints).await?;
    Ok(Network::of(safe.chain_id, &latest))
}

/// The gas that the trustees sign for a payment.
pub(super) fn signed_gas(safe: &Safe) -> u64 {
    quorate_ethereum_rules::safe::signed_gas(safe.call_gas)
}

/// Says that the signed gas is too small for `what`, and what follows from that.
pub(super) fn too_little_gas(safe: &Safe, what: &str, needs: u64, is_delivered: bool) -> String {
    let consequence = match is_delivered {
        true => {
            "Quorate's nodes add the missing gas, but anybody who sends the approval with \
                 less can make the payment fail"
        }
        false => "The payment would fail",
    };
    let signed = signed_gas(safe);
    let advised = (safe.call_gas + needs.saturating_sub(signed)).next_multiple_of(50_000) + 50_000;
    format!(
        "{what} takes about {needs} gas at this network's prices, and call_gas = {} makes the \
         trustees sign for only {signed}. {consequence}. To sign for enough, give \
         `--call-gas {advised}` or more when you create the rules or propose new ones",
        safe.call_gas
    )
}

/// Simulates a call from the account at the latest block, and returns what speaks against it.
///
/// # Errors
/// When no endpoint simulates it.
pub async fn simulate_call(
    endpoints: &Endpoints,
    safe: &Safe,
    call: &Call,
) -> Result<Option<Doubt>, RpcError> {
    blocks::prefer_current_to_simulate(endpoints).await;
    Ok(match examine(endpoints, safe, call).await? {
        Prospect::Succeeds => None,
        Prospect::Doubtful(doubt) | Prospect::Fails(doubt) => Some(doubt),
    })
}

/// What a simulation says about one call.
enum Prospect {
    Succeeds,
    /// It succeeds, but a trustee should know this.
    Doubtful(Doubt),
    /// It reverts, runs out of gas, or pays nothing.
    Fails(Doubt),
}

fn would_fail(reason: &str) -> Doubt {
    Doubt::new(
        Finding::WouldFail,
        format!("if the call were made now, it would fail: {reason}"),
    )
}

/// Executes a call. A payee's code can fail in more ways than any list of words names, so an error
/// that is not understood is the call's own if the same request succeeds for an empty account.
async fn execute(chain: &Simulator<'_>, call: &Call) -> Result<Vec<u8>, RpcError> {
    let gas = chain.network.max_gas;
    let mut result = chain.call((call.to, call.amount.0, &call.data), gas).await;
    if let Err(RpcError::Refused { meaning, code, .. }) = &mut result
        && *meaning == Meaning::NotUnderstood
        && SERVER_ERRORS.contains(code)
    {
        chain.call((ChainAddress([0; 20]), 0, &[]), gas).await?;
        *meaning = Meaning::Verdict;
    }
    result
}

/// Why a call would fail or pay nothing. Every requested payment waits for this answer, so the usual
/// cases take one request, and only the others get the full simulation.
pub(super) async fn failure_of(
    endpoints: &Endpoints,
    safe: &Safe,
    tokens: &Tokens,
    call: &Call,
) -> Result<Option<Doubt>, RpcError> {
    blocks::prefer_current_to_simulate(endpoints).await;
    let asked = json!({
        "from": safe.account.to_lower(),
        "to": call.to.to_lower(),
        "value": quantity(call.amount.0),
        "gas": quantity(signed_gas(safe)),
        "data": data(&call.data),
    });
    match endpoints.ask("eth_call", json!([asked, "latest"])).await {
        // USDT returns nothing, and so does an address without a contract.
        Ok(Data(returned)) if returned.is_empty() && calls_token(call) => {
            return Ok(tokens.describe(endpoints, call.to).await?.doubt);
        }
        Ok(Data(returned)) if !answers_false(call, &returned) => return Ok(None),
        Err(error) if error.meaning().is_none() => return Err(error),
        // A delivery has more gas than is signed, so a revert here is not a verdict yet.
        Ok(_) | Err(_) => {}
    }
    Ok(match examine(endpoints, safe, call).await? {
        Prospect::Fails(doubt) => Some(doubt),
        Prospect::Succeeds | Prospect::Doubtful(_) => None,
    })
}

async fn examine(endpoints: &Endpoints, safe: &Safe, call: &Call) -> Result<Prospect, RpcError> {
    let network = network(endpoints, safe).await?;
    if !call.data.is_empty() && endpoints.code(&call.to, &json!("latest")).await?.is_empty() {
        let to = call.to;
        let why = format!("there is no contract at {to}: the call would do nothing");
        return Ok(Prospect::Doubtful(Doubt::new(Finding::NoContract, why)));
    }
    let chain = Simulator {
        endpoints,
        network,
        safe,
        from: safe.account,
        overrides: None,
    };
    let simulated = async {
        let returned = execute(&chain, call).await?;
        Ok::<_, RpcError>((
            returned,
            chain.payload_gas(&gas::payload_of(safe, call)?).await?,
        ))
    };
    let (returned, needs) = match simulated.await {
        Ok(simulated) => simulated,
        Err(error) => match &error {
            RpcError::Refused { message, .. } if error.is_verdict() => {
                return Ok(Prospect::Fails(would_fail(message)));
            }
            _ => return Err(error),
        },
    };
    if answers_false(call, &returned)
        && let Some(futile) = first_without_effect(&chain, std::slice::from_ref(call), &[0]).await?
    {
        let why = match futile.is_measured {
            true => format!("{} answers \"false\": nothing would be paid", call.to),
            false => format!(
                "{} answers \"false\", and the endpoint could not compare the payee's balance. If \
                 this token pays all the same, add an endpoint that supports state overrides in \
                 eth_call",
                call.to
            ),
        };
        return Ok(Prospect::Fails(Doubt::new(Finding::AnswersFalse, why)));
    }
    if needs <= signed_gas(safe) {
        return Ok(Prospect::Succeeds);
    }
    let headroom = match chain.plain().await {
        Ok(headroom) => Some(headroom),
        // An account without ether cannot simulate the plain payment that the headroom is taken from.
        Err(error) if error.meaning().is_some() => None,
        Err(error) => return Err(error),
    };
    let is_delivered = needs <= signed_gas(safe) + headroom.unwrap_or(0);
    let doubt = Doubt::new(
        Finding::GasTooSmall,
        too_little_gas(safe, "this call", needs, is_delivered),
    );
    Ok(
        if needs <= signed_gas(safe) + headroom.unwrap_or(MOST_HEADROOM) {
            Prospect::Doubtful(doubt)
        } else {
            Prospect::Fails(doubt)
        },
    )
}

/// The gas limit of a transaction that sends one approval straight to the account.
///
/// # Errors
/// When no endpoint simulates it, or the account refuses it.
pub async fn gas_to_send(
    endpoints: &Endpoints,
    safe: &Safe,
    approval: &Delivery,
) -> Result<u64, GasError> {
    let from = ChainAddress(unused()?);
    // The approval is simulated at its own nonce, because others may have to go first.
    let nonce = [(nonce_slot(), abi::number(approval.nonce))];
    let overrides = json!({
        from.to_lower(): {"balance": quantity(u64::MAX)},
        safe.account.to_lower(): {"stateDiff": state_diff(&nonce)},
    });
    let network = network(endpoints, safe).await?;
    let chain = Simulator {
        endpoints,
        network,
        safe,
        from,
        overrides: Some(overrides),
    };
    let shares = chain.shares(approval).await?;
    // The same data, sent to an address without code, costs what the transaction itself does.
    let bare = (ChainAddress(unused()?), 0, &*approval.call);
    let itself = chain.estimate(bare, network.max_gas).await?;
    Ok((itself + floor(approval.gas) + shares.extra).min(network.max_gas))
}

/// A gas limit for the same transaction, for when no endpoint can be asked. It allows the
/// Safe's own work and the marker several times what any known network charges for them.
pub fn unmeasured_gas(approval: &Delivery) -> u64 {
    let per_byte = if approval.changes_owners { 2_000 } else { 400 };
    let gas = floor(approval.gas) + 600_000 + per_byte * approval.call.len() as u64;
    gas.min(1 << 24)
}

/// What the simulation of a first payment has shown.
#[derive(Clone, Debug)]
pub(super) struct FirstPayment {
    /// The gas limit of the transaction that delivers it.
    pub(super) gas: u64,
    /// That transaction's data.
    pub(super) data: Vec<u8>,
    /// The gas that the marker and the payment take of the signed gas.
    pub(super) needs: u64,
    /// The gas of a plain payment's own transaction.
    pub(super) plain: u64,
}

/// Simulates the delivery of a first payment to a new address, in the way that a node
/// prepares a real one. No trustee signs anything: state overrides put a new account with
/// `threshold` throwaway owners on the chain, and the courier too.
pub(super) async fn first_payment(
    endpoints: &Endpoints,
    network: Network,
    real: &Safe,
    threshold: usize,
) -> Result<FirstPayment, GasError> {
    let key = || EthereumKey::generate().map_err(|error| RpcError::Unavailable(error.to_string()));
    let mut keys = (0..threshold)
        .map(|_| key())
        .collect::<Result<Vec<_>, _>>()?;
    keys.sort_by_key(EthereumKey::address);
    let owners: Vec<_> = keys.iter().map(EthereumKey::address).collect();
    let safe = &Safe {
        account: ChainAddress(unused()?),
        ..real.clone()
    };
    let singleton = account::singleton_of(endpoints, &real.account).await?;
    let (from, rich) = (ChainAddress(unused()?), quantity(u64::MAX));
    let overrides = json!({
        from.to_lower(): {"balance": rich},
        COURIER.address.to_lower(): {"code": data(&courier::CODE)},
        safe.account.to_lower(): {
            "balance": rich,
            "code": data(&proxy_code(endpoints, &singleton).await?),
            "stateDiff": state_diff(&account::storage_of(&singleton, &owners)),
        },
    });
    let chain = Simulator {
        endpoints,
        network,
        safe,
        from,
        overrides: Some(overrides),
    };

    let payload = gas::payload_of(safe, &gas::plain_payment()?)?;
    let tx = safe.payment(
        &Reservation {
            payload: payload.clone(),
            ..Reservation::default()
        },
        &[],
    );
    let message = safe.message(&tx);
    let signatures: Vec<_> = keys.iter().flat_map(|key| key.sign(&message)).collect();
    let approval = safe.approved(&tx, &signatures);
    let shares = chain.shares(&approval).await?;
    let bundle = Bundle::new(&safe.account, [&approval], shares.extra, network.max_len);
    let FittedBundle { bundle, gas } = chain.fit(&bundle, network.max_gas).await?;
    if !chain
        .succeeds(&approval, floor(approval.gas) + shares.extra)
        .await?
    {
        let why = "the payment did not succeed, or the endpoint ignores state overrides";
        return Err(RpcError::Unavailable(why.into()).into());
    }
    Ok(FirstPayment {
        gas,
        data: bundle.data().to_vec(),
        needs: chain.payload_gas(&payload).await?,
        plain: shares.plain,
    })
}

/// Runs code without putting it on the chain, and returns what it returns.
pub(super) async fn run(
    endpoints: &Endpoints,
    code: &[u8],
    at: Value,
) -> Result<Vec<u8>, RpcError> {
    let Data(returned) = endpoints
        .ask("eth_call", json!([{"data": data(code)}, at]))
        .await?;
    Ok(returned)
}

/// The code that the factory gives every account.
async fn proxy_code(endpoints: &Endpoints, singleton: &ChainAddress) -> Result<Vec<u8>, RpcError> {
    let input = abi::call("proxyCreationCode()", &[]);
    let call = json!({"to": FACTORY.address.to_lower(), "data": data(&input)});
    let Data(encoded) = endpoints.ask("eth_call", json!([call, "latest"])).await?;
    // The answer is an offset, a length, and that many bytes.
    let creation = encoded.get(32..).and_then(|rest| {
        let (len, bytes) = rest.split_first_chunk()?;
        bytes.get(..usize::try_from(account::number_in(len)?).ok()?)
    });
    let none = || RpcError::Unavailable("the Safe's factory does not answer".into());
    let code = [creation.ok_or_else(none)?, &abi::address(singleton)].concat();
    run(endpoints, &code, json!("latest")).await
}
