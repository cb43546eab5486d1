//! Simulates transactions to show their result in advance: a call that a trustee is about to vote
//! for, a decision certificate that an operator sends manually, and an account's first payment.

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
use super::list_simulation;
use super::network::Network;
use super::rpc::{Endpoints, RpcError};
use super::tokens::{Tokens, answers_false, calls_token};
use quorate_chain::Doubt;

/// No known network charges more for a payment marker and a new account.
const MOST_HEADROOM: u64 = 400_000;

pub(super) async fn network(endpoints: &Endpoints, safe: &Safe) -> Result<Network, RpcError> {
    let latest = blocks::tip(endpoints).await?;
    Ok(Network::of(safe.chain_id, &latest))
}

/// Prepares the simulation of what the account would do. The sender is an unused address, because a
/// contract can see it as `tx.origin`, which is never the Safe in a real payment.
pub(super) async fn through_safe<'a>(
    endpoints: &'a Endpoints,
    safe: &'a Safe,
    known: Option<Network>,
) -> Result<Simulator<'a>, RpcError> {
    blocks::prefer_current_to_simulate(endpoints).await;
    let network = match known {
        Some(known) => known,
        None => network(endpoints, safe).await?,
    };
    Ok(Simulator {
        endpoints,
        network,
        safe,
        from: ChainAddress(unused()?),
        overrides: None,
    })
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
    doubt_about(&through_safe(endpoints, safe, None).await?, call).await
}

/// What speaks against a call.
pub(super) async fn doubt_about(
    chain: &Simulator<'_>,
    call: &Call,
) -> Result<Option<Doubt>, RpcError> {
    Ok(match examine(chain, call).await? {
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

/// Why a call would fail or pay nothing.
pub(super) async fn failure_of(
    chain: &Simulator<'_>,
    tokens: &Tokens,
    call: &Call,
) -> Result<Option<Doubt>, RpcError> {
    Ok(match examine(chain, call).await? {
        Prospect::Fails(doubt) => Some(doubt),
        Prospect::Doubtful(doubt) if doubt.reason == Finding::NoContract && calls_token(call) => {
            tokens.describe(chain.endpoints, call.to).await?.doubt
        }
        Prospect::Succeeds | Prospect::Doubtful(_) => None,
    })
}

async fn examine(chain: &Simulator<'_>, call: &Call) -> Result<Prospect, RpcError> {
    let safe = chain.safe;
    let record = list_simulation::alone(chain, call).await?;
    if !record.succeeded {
        return Ok(Prospect::Fails(would_fail(&record.reason(call))));
    }
    if !call.data.is_empty() && !record.has_code {
        let to = call.to;
        let why = format!("there is no contract at {to}: the call would do nothing");
        return Ok(Prospect::Doubtful(Doubt::new(Finding::NoContract, why)));
    }
    if answers_false(call, &record.output)
        && let Some(futile) = first_without_effect(chain, std::slice::from_ref(call), &[0]).await?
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
    let needs = match chain.payload_gas(&gas::payload_of(safe, call)?).await {
        Ok(needs) => needs,
        Err(error) => match &error {
            RpcError::Refused { message, .. } if error.is_verdict() => {
                return Ok(Prospect::Fails(would_fail(message)));
            }
            _ => return Err(error),
        },
    };
    if needs <= signed_gas(safe) {
        return Ok(Prospect::Succeeds);
    }
    // The plain payment needs a sender with ether, and calls no contract that could tell senders apart.
    let with_ether = Simulator {
        from: safe.account,
        overrides: None,
        ..*chain
    };
    let headroom = match with_ether.plain().await {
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
