//! Tests once everything that a payment needs from a network. `quorate chain check` uses this
//! module, and so does `quorate rules init` before any account exists.

use std::path::Path;
use std::sync::Arc;

use quorate_crypto::EthereumKey;
use quorate_ethereum_rules::SafeRules as _;
use quorate_ethereum_rules::contracts::{FACTORY, FALLBACK, MULTI_SEND, SAFE};
use quorate_ethereum_rules::network::{network_name, other_coin, unsupported};
use quorate_ethereum_rules::{Amount, Safe};
use quorate_http::Endpoint;
use quorate_signer::AccountKey;
use serde_json::{Value, json};

use super::Options;
use super::account::{self, number_in};
use super::blocks::{self, Header, LastFinal, LeftOut, by_hash};
use super::deliverer::terms::{PaymentCost, Terms, low};
use super::encoding::{Quantity, data, quantity};
use super::events::{self, RANGES};
use super::fees::{Fees, cap_for, words};
use super::gas::{self, GasError};
use super::network::{Network, excess_of_call_gas};
use super::refusal::Refusal;
use super::rpc::{Endpoints, RpcError};
use super::simulation::{self, FirstPayment, signed_gas, too_little_gas};
use super::wallet::{Call, GasWallet};
use quorate_chain::ChainError;
use quorate_chain::{Finding, Trouble};

/// Code that returns what the `NUMBER` opcode gives. Like the courier, it uses `PUSH0`.
const RETURNS_NUMBER: [u8; 7] = [0x43, 0x5f, 0x52, 0x60, 0x20, 0x5f, 0xf3];

/// Checks each endpoint, the network, the account, a simulated first payment and the wallet
/// that pays for gas. The findings are in the order in which they should be fixed.
///
/// # Errors
/// [`ChainError::Settings`] when nothing can be asked at all.
pub async fn check_chain(options: &Options) -> Result<Vec<Finding>, ChainError> {
    let rules = &options.rules;
    let safe = rules.safe().ok_or_else(|| {
        ChainError::Settings(
            "the rules have no Ethereum account, so there is nothing to check".into(),
        )
    })?;
    let endpoints = Arc::new(options.connect(safe)?);
    let mut left_out = LeftOut::new();
    let latest = match blocks::latest(&endpoints, &mut left_out).await {
        Ok(latest) => latest.block,
        Err(away) => return Ok(vec![Finding::new("endpoints", Err(away.detail))]),
    };
    let last = blocks::last_final(&endpoints, &mut left_out).await;
    let each = options
        .endpoints
        .iter()
        .enumerate()
        .map(|(index, endpoint)| {
            let what = format!("endpoint {endpoint}");
            if let Some(why) = left_out.remove(&endpoint.to_string()) {
                return Finding::new(what, Err(why));
            }
            match last.as_ref().ok().and_then(|last| distance(last, index)) {
                Some(distance) => Finding::of_distance(what, distance),
                None => Finding::new(what, Ok(format!("serves chain {}", safe.chain_id))),
            }
        });
    let mut findings: Vec<_> = each.collect();
    let last = final_header(last);
    let kind = kind(&endpoints, safe.chain_id, &latest).await;
    findings.extend([
        Finding::new(
            "network",
            kind.unwrap_or_else(|error| Err(error.to_string())),
        ),
        Finding::new("latest block", age(&latest)),
        Finding::new(
            "last final block",
            last.clone().map(|last| {
                let behind = latest.number.0.saturating_sub(last.number.0);
                format!("block {}, {behind} behind the latest", last.number.0)
            }),
        ),
    ]);
    if let Ok(last) = last {
        let (state, at) = state(&endpoints, safe, &last).await;
        findings.push(state);
        findings.push(Finding::new(
            "log queries",
            logs(&endpoints, safe, &last).await,
        ));
        match account::check(&endpoints, rules, options.account_name.as_deref(), &at).await {
            Ok(of_account) => findings.extend(of_account.findings),
            Err(error) => findings.push(Finding::new("account", Err(error.to_string()))),
        }
    }
    let money = money(&endpoints, safe).await.map_err(|e| e.to_string());
    findings.push(Finding::new("money", money));
    findings.extend(other_coin(safe.chain_id).map(|why| Finding::warning("coin", why)));
    let network = Network::of(safe.chain_id, &latest);
    let first = simulation::first_payment(&endpoints, network, safe, rules.threshold()).await;
    findings.extend(of_first_payment(safe, &first));
    let excess = excess_of_call_gas(safe.chain_id, safe.call_gas);
    findings.extend(excess.map(|why| Finding::warning("call_gas", why)));
    match &options.wallet {
        Some(signer) => {
            let wallet = GasWallet::new(endpoints.clone(), signer.clone(), safe.chain_id);
            let owners = tokio::sync::watch::channel(rules.clone().into()).1;
            let terms = Terms::new(
                owners,
                &options.node_id,
                safe,
                wallet,
                options.max_fee_gwei,
                options.account_name.clone(),
            );
            let found = delivery(&terms, network, first.ok()).await;
            let failed = |error: RpcError| vec![Finding::new("gas wallet", Err(error.to_string()))];
            findings.extend(found.unwrap_or_else(failed));
        }
        None => {
            let none =
                "none: this node only observes the chain, and other nodes deliver payments".into();
            findings.push(Finding::new("gas wallet", Ok(none)));
        }
    }
    findings.extend(Finding::of_rate_limits(&endpoints));
    Ok(findings)
}

fn final_header(last: Result<LastFinal, Trouble>) -> Result<Header, String> {
    Ok(last.map_err(|trouble| trouble.detail)?.shown.block)
}

/// Describes how an endpoint's final block differs from the one that counts, if it does.
fn distance(last: &LastFinal, endpoint: usize) -> Option<String> {
    let own = last.briefly_apart.get(&endpoint)?;
    let counted = last.shown.block.number.0;
    Some(format!(
        "its last final block is {own}, but another endpoint's is {counted}"
    ))
}

/// Which kind of network this is, or why a node cannot serve it correctly.
async fn kind(
    endpoints: &Endpoints,
    chain_id: u64,
    latest: &Header,
) -> Result<Result<String, String>, RpcError> {
    let name = network_name(chain_id);
    let refuse = |why: &str| Ok(Err(format!("{name} is not supported: {why}")));
    if let Some(why) = unsupported(chain_id) {
        return refuse(why);
    }
    if latest.base_fee_per_gas.is_none() {
        return refuse("its blocks have no base fee, and Quorate sends only EIP-1559 transactions");
    }
    let returned =
        match simulation::run(endpoints, &RETURNS_NUMBER, quantity(latest.number.0)).await {
            Err(error) if error.is_verdict() => {
                return refuse(&format!(
                    "it does not run the PUSH0 opcode, which the courier contract needs ({error})"
                ));
            }
            returned => returned?,
        };
    if Network::of(chain_id, latest).is_arbitrum {
        return Ok(Ok(format!("{name}, which runs Arbitrum's software")));
    }
    let number = returned.first_chunk().and_then(number_in);
    // Some clients simulate a call in the block after the one that is named.
    match number.and_then(|number| number.checked_sub(latest.number.0)) {
        Some(0 | 1) => Ok(Ok(name)),
        _ => refuse(&format!(
            "in block {} its NUMBER opcode gives {}, so a payment marker would name the wrong block",
            latest.number.0,
            number.map_or("nothing".into(), |number| number.to_string())
        )),
    }
}

fn age(latest: &Header) -> Result<String, String> {
    match blocks::stale(latest) {
        Some(stale) => Err(stale.detail),
        None => Ok(format!(
            "block {}, {} s old",
            latest.number.0,
            blocks::age(latest)
        )),
    }
}

/// Describes a check that has got "not now", which says nothing about what an endpoint can do.
fn unchecked(error: &RpcError) -> String {
    format!("not checked: {error}. Repeat the check")
}

/// Whether the state at the final block can be read, and at which block to check the account.
async fn state(endpoints: &Endpoints, safe: &Safe, last: &Header) -> (Finding, Value) {
    let at = by_hash(&last.hash.0);
    let (is, at) = match account::nonce(endpoints, &safe.account, &at).await {
        Ok(_) => (Ok("available".into()), at),
        Err(error) if error.meaning().is_none() => (Err(unchecked(&error)), at),
        Err(error) => {
            let fresh = async {
                let tip = blocks::tip(endpoints).await?;
                account::nonce(endpoints, &safe.account, &by_hash(&tip.hash.0)).await
            };
            let is = match fresh.await {
                Ok(_) => Ok(format!(
                    "{} ({error}). That works: a node reads each state while it is new, and \
                     checks the account at the latest block",
                    if error.is_gone() {
                        "pruned"
                    } else {
                        "not shown"
                    }
                )),
                Err(error) if error.meaning().is_none() => Err(unchecked(&error)),
                Err(error) => Err(format!(
                    "no state can be read by its block's hash (EIP-1898): {error}. Use another endpoint"
                )),
            };
            (is, json!("latest"))
        }
    };
    (Finding::new("state at the final block", is), at)
}

/// How many blocks one log query may cover.
async fn logs(endpoints: &Endpoints, safe: &Safe, last: &Header) -> Result<String, String> {
    let mut errors = Vec::new();
    for range in RANGES {
        errors.clear();
        let blocks = (last.number.0 + 1).saturating_sub(range)..=last.number.0;
        for (host, answer) in events::query(endpoints, &safe.account, &blocks).await {
            match answer {
                Ok(_) => {
                    let width = blocks.count();
                    return Ok(format!("{host} answers for {width} blocks at once"));
                }
                Err(error) => errors.push(error),
            }
        }
    }
    if let Some(error) = errors
        .iter()
        .find(|it| matches!(it, RpcError::Unavailable(_)))
    {
        return Err(unchecked(error));
    }
    let why = RpcError::combined(errors);
    Err(format!(
        "no endpoint serves eth_getLogs, even for one block ({why}). Without it a failed payment \
         stays SUBMITTED. Use another endpoint"
    ))
}

/// What the account has, and which payment is the next one.
async fn money(endpoints: &Endpoints, safe: &Safe) -> Result<String, RpcError> {
    let latest = json!("latest");
    let params = json!([safe.account.to_lower(), latest]);
    let Quantity(balance) = endpoints.ask("eth_getBalance", params).await?;
    let nonce = account::nonce(endpoints, &safe.account, &latest).await?;
    Ok(format!(
        "{} in the account; the next payment has nonce {nonce}",
        Amount(balance)
    ))
}

fn of_first_payment(safe: &Safe, first: &Result<FirstPayment, GasError>) -> Vec<Finding> {
    const WHAT: &str = "first payment";
    let first = match first {
        Ok(first) => first,
        Err(GasError::Endpoint(error)) if Refusal::of(error) == Refusal::Forbidden => {
            let why =
                format!("it could not be simulated: {error}. Use an endpoint that allows this");
            return vec![Finding::new(WHAT, Err(why))];
        }
        Err(GasError::Endpoint(error)) => {
            let needs = match error.meaning() {
                Some(_) => {
                    ". The simulation needs state overrides in eth_call and eth_estimateGas. Real \
                     payments need none, so only a small real payment can test this endpoint"
                }
                None => ". Repeat the check",
            };
            let why = format!("not checked, because it could not be simulated: {error}{needs}");
            return vec![Finding::warning(WHAT, why)];
        }
        Err(error) => {
            return vec![Finding::new(
                WHAT,
                Err(format!("it would not go through: {error}")),
            )];
        }
    };
    let (signed, needs) = (signed_gas(safe), first.needs);
    let simulated = format!("simulated with a gas limit of {}, and paid", first.gas);
    vec![
        Finding::new(WHAT, Ok(simulated)),
        match needs <= signed {
            true => Finding::new(
                "signed gas",
                Ok(format!(
                    "{signed}, of which a payment to a new address takes {needs}"
                )),
            ),
            false => Finding::warning(
                "signed gas",
                too_little_gas(safe, "a payment to a new address", needs, true),
            ),
        },
    ]
}

/// Whether this node can pay for gas, and whether its endpoints take its transactions.
async fn delivery(
    terms: &Terms,
    network: Network,
    first: Option<FirstPayment>,
) -> Result<Vec<Finding>, RpcError> {
    let standing = terms.wallet.standing(&json!("latest")).await?;
    let fee = match standing.price() > terms.ceiling {
        true => Err(terms.too_dear(&standing).detail),
        false => Ok(format!(
            "a unit of gas costs {}, and chain.max_fee_gwei allows {}",
            words(standing.price()),
            words(terms.ceiling)
        )),
    };
    let least = gas::least_for(signed_gas(&terms.safe)).min(network.max_gas);
    let (gas, input, plain) =
        first.map_or((least, Vec::new(), 0), |it| (it.gas, it.data, it.plain));
    let l1_fee = terms.wallet.l1_fee(input.len()).await?;
    let wallet = terms.describe(&standing, PaymentCost { plain, l1_fee });
    let cap = Some(cap_for(gas, u128::MAX)).filter(|it| *it >= standing.price());
    let fees = standing
        .bidding(terms.ceiling.min(cap.unwrap_or(u128::MAX)))
        .first();
    let enough = match low(&wallet) {
        _ if standing.balance < fees.cost(gas).saturating_add(l1_fee) => Err(terms
            .too_poor(&standing, fees.cost(gas).saturating_add(l1_fee))
            .detail),
        Some(trouble) => Err(trouble.detail),
        None => Ok(format!(
            "{} has {}, enough for {} payments",
            wallet.address,
            Amount(wallet.balance),
            wallet.payments
        )),
    };
    let mut findings = vec![Finding::new("fee", fee), Finding::new("gas wallet", enough)];
    if findings[0].is.is_ok() {
        let sent = sending(&terms.wallet, fees, gas, &input).await;
        findings.push(
            sent.unwrap_or_else(|why| Finding::warning("sending", format!("not checked: {why}"))),
        );
    }
    Ok(findings)
}

/// Sends a transaction with the size, the gas and the fees of a real one, from a throwaway key
/// that has no money. An endpoint that would take the real one objects only to the balance. The
/// error says why nothing follows from the answer.
async fn sending(
    wallet: &GasWallet,
    fees: Fees,
    gas: u64,
    input: &[u8],
) -> Result<Finding, String> {
    let key = AccountKey::from(EthereumKey::generate().map_err(|e| e.to_string())?);
    let call = Call {
        to: key.address(),
        data: input,
    };
    let poor = GasWallet::new(wallet.endpoints.clone(), key, wallet.chain_id);
    let signed = poor.sign(0, fees, gas, call).await?;
    let sent = poor
        .endpoints
        .ask::<Value>("eth_sendRawTransaction", json!([data(&signed.raw)]));
    let is = match sent.await.map_err(|error| (Refusal::of(&error), error)) {
        Ok(_) | Err((Refusal::Funds, _)) => Ok("the endpoint takes such a transaction".into()),
        Err((Refusal::Unanswered | Refusal::Other, error)) => return Err(error.to_string()),
        Err((refusal, error)) => Err(format!(
            "the endpoint would not take the transaction: {error}. {}",
            refusal.advice()
        )),
    };
    Ok(Finding::new("sending", is))
}

/// Checks that payments can be made on a network, before an account is made there. Returns
/// warnings. `safe` needs no real address.
///
/// # Errors
/// [`ChainError::Unavailable`] when the endpoint does not answer, [`ChainError::OtherChain`]
/// when it serves another chain, and [`ChainError::Settings`] with the name of a network that
/// cannot be served.
pub async fn check_network(
    endpoint: Endpoint,
    ca_path: Option<&Path>,
    safe: &Safe,
    threshold: usize,
) -> Result<Vec<String>, ChainError> {
    let endpoints = Endpoints::new(vec![endpoint], ca_path)?;
    let away = |error: RpcError| ChainError::Unavailable(error.to_string());
    let Quantity::<u64>(found) = endpoints
        .ask("eth_chainId", json!([]))
        .await
        .map_err(away)?;
    if found != safe.chain_id {
        let (found, expected) = (found.to_string(), safe.chain_id.to_string());
        return Err(ChainError::OtherChain { found, expected });
    }
    let name = network_name(found);
    let refuse = |why: String| ChainError::Settings(format!("{name} is not supported: {why}"));
    let latest = blocks::latest(&endpoints, &mut LeftOut::new()).await;
    let latest = latest
        .map_err(|trouble| ChainError::Unavailable(trouble.detail))?
        .block;
    let kind = kind(&endpoints, found, &latest).await;
    kind.map_err(away)?.map_err(ChainError::Settings)?;
    for contract in [SAFE, FACTORY, FALLBACK, MULTI_SEND] {
        let found = account::code_of(&endpoints, &contract, &json!("latest")).await;
        let found = found.map_err(away)?.is;
        found.map_err(|why| refuse(format!("{}: {why}", contract.name)))?;
    }
    let last =
        final_header(blocks::last_final(&endpoints, &mut LeftOut::new()).await).map_err(refuse)?;
    let network = Network::of(found, &latest);
    let first = simulation::first_payment(&endpoints, network, safe, threshold).await;
    if let Err(error @ (GasError::TooLarge { .. } | GasError::Refused(_))) = &first {
        return Err(ChainError::Settings(format!(
            "no payment would go through on {name} with --call-gas {}: {error}",
            safe.call_gas
        )));
    }
    let mut findings = of_first_payment(safe, &first);
    findings.push(Finding::new("latest block", age(&latest)));
    findings.push(Finding::new(
        "log queries",
        logs(&endpoints, safe, &last).await,
    ));
    let warning = |finding: Finding| Some(format!("{}: {}", finding.what, finding.is.err()?));
    Ok(findings.into_iter().filter_map(warning).collect())
}
