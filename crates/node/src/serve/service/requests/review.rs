//! Implements `Review`, which tells a trustee what values would do before it requests or approves
//! them. A check that could not run is reported as a warning.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use quorate_engine::Engine;
use quorate_protocol::evm::{Call, ChainAddress, Safe};
use quorate_protocol::request::RequestError;
use quorate_protocol::statement::{RequestBody, check_memo, check_request_id};
use quorate_protocol::wire::request_item::What;
use quorate_protocol::wire::{
    BallotState, ItemError, ItemReview, Payment, RequestAct, RequestItem, ReviewRequest,
    ReviewResponse, Total, Warning,
};
use quorate_protocol::{TxId, Value};

use super::facts::{Facts, Viewer};
use super::{AT_ONCE, check_count};
use crate::record::replica::history::call_key;
use crate::serve::service::Api;
use crate::shared::book::{Transfer, amount, does_the_same, item_error, warning};
use crate::shared::clock::wall_ms;
use crate::shared::status::ApiError;

/// How long one call simulates. A long list gets less time for each of its parts, so that it is
/// reviewed within a minute.
const SIMULATING: Duration = Duration::from_secs(10);
const SIMULATING_MANY: Duration = Duration::from_secs(2);
const MANY: usize = 500;

/// An item that could be read.
#[derive(Clone)]
pub(super) struct Item {
    pub(super) tx_id: TxId,
    pub(super) value: Value,
}

/// What the log says about an item.
pub(super) struct Standing {
    /// The open request for the value, or the ballot that has decided it.
    pub(super) facts: Option<Facts>,
    others: Vec<Facts>,
    /// Why it cannot be requested.
    pub(super) refusal: Option<RequestError>,
}

pub(super) fn read_item(viewer: &Viewer<'_>, item: &RequestItem) -> Result<Item, ItemError> {
    let tx_id = TxId::new(&item.tx_id).map_err(|error| item_error("tx_id", "BAD_ID", error))?;
    check_memo(&item.memo).map_err(|why| item_error("memo", "BAD_MEMO", why))?;
    let value = match &item.what {
        Some(What::Order(order)) => viewer.book.encode(&viewer.rules, order)?,
        Some(What::Value(value)) => {
            Value::try_from(value).map_err(|error| item_error("value", "BAD_VALUE", error))?
        }
        None => {
            return Err(item_error(
                "value",
                "BAD_VALUE",
                "give a value or a payment",
            ));
        }
    };
    Ok(Item { tx_id, value })
}

pub(super) fn standing(engine: &Engine, item: &Item) -> Standing {
    let (state, tx_id) = (engine.state(), &item.tx_id);
    let open = state.requested(tx_id).into_iter().flat_map(|it| &it.all);
    let (same, others): (Vec<_>, Vec<_>) = open.partition(|it| it.value == item.value);
    let facts = |request| Facts::of_request(engine, tx_id, request);
    let decided = || {
        let ballots = state.ballots_of(tx_id).into_iter();
        let mut ballots = ballots
            .map(|it| Facts::of_ballot(engine, &it))
            .filter(Facts::is_decided);
        ballots.find(|it| {
            it.value()
                .is_some_and(|value| does_the_same(tx_id, &value, &item.value))
        })
    };
    let said = RequestBody::new(
        RequestAct::Request,
        tx_id.clone(),
        item.value.clone(),
        u64::MAX,
    );
    let known = same.into_iter().next().map(facts).or_else(decided);
    Standing {
        refusal: state
            .takes_request(engine.node_id(), &said)
            .err()
            .filter(|_| known.is_none()),
        facts: known,
        others: others.into_iter().map(facts).collect(),
    }
}

/// Why an item cannot be requested, if it cannot.
pub(super) fn error_of(item: &Item, refusal: Option<&RequestError>) -> Option<ItemError> {
    if let Err(why) = check_request_id(&item.tx_id) {
        return Some(item_error("tx_id", "BAD_ID", why));
    }
    let field = match refusal? {
        RequestError::Value(_) | RequestError::TooLarge => "value",
        _ => "tx_id",
    };
    refusal.map(|refusal| item_error(field, refusal.reason(), refusal))
}

pub(super) fn describe(viewer: &Viewer<'_>, item: &Item, facts: Option<Facts>) -> Payment {
    match facts {
        None => viewer
            .book
            .describe(&viewer.rules, &item.tx_id, &item.value),
        Some(mut facts) => {
            viewer.add_closed(&item.tx_id, &mut facts);
            viewer.payment(&item.tx_id, facts)
        }
    }
}

pub(super) async fn review(api: &Api, request: ReviewRequest) -> Result<ReviewResponse, ApiError> {
    check_count("items", request.items.len())?;
    let mut viewer = Viewer::new(api)?;
    let (mut reviews, mut items, mut places) = (Vec::new(), Vec::new(), Vec::new());
    for (at, item) in request.items.iter().enumerate() {
        let read = read_item(&viewer, item);
        reviews.push(ItemReview {
            error: read.as_ref().err().cloned(),
            ..ItemReview::default()
        });
        places.extend(read.is_ok().then_some(at));
        items.extend(read);
    }
    let standings = viewer.look_up(&items, standing).await?;
    let judged = viewer.look_up(&items, |engine, Item { tx_id, value }| {
        (
            engine.ruling(wall_ms(), tx_id, value),
            engine.signals(tx_id, value),
        )
    });
    let mut judged = judged.await?.into_iter();
    viewer.catch_up().await?;
    let (safe, mut unpaid) = (viewer.rules.safe(), Vec::new());
    for ((item, standing), at) in items.iter().zip(standings).zip(places) {
        let is_decided = standing.facts.as_ref().is_some_and(Facts::is_decided);
        let mut payment = describe(&viewer, item, standing.facts);
        if let Some((ruling, mut signals)) = judged.next().filter(|_| !is_decided) {
            // The warning of that name below searches the whole history.
            signals.retain(|it| it.reason != "SAME_CALL");
            payment.signals = signals
                .into_iter()
                .map(|it| warning(it.reason, it.message))
                .collect();
            payment.policy = payment.policy.or(ruling);
        }
        if payment.request.is_none() && !standing.others.is_empty() {
            let message =
                "this id is already requested with a different value, and only one can be paid";
            payment.warnings.push(warning("COMPETING_REQUEST", message));
        }
        let others = standing.others.into_iter();
        reviews[at] = ItemReview {
            payment: Some(payment),
            error: error_of(item, standing.refusal.as_ref()),
            others: others.map(|it| viewer.payment(&item.tx_id, it)).collect(),
        };
        let call = safe.and_then(|safe| safe.call(&item.value).ok());
        unpaid.extend(
            call.filter(|_| !is_decided)
                .map(|call| (at, item.tx_id.clone(), call)),
        );
    }
    let mut response = ReviewResponse::default();
    let Some(safe) = safe else {
        return Ok(ReviewResponse {
            reviews,
            ..response
        });
    };
    let mut warnings = simulate(api, &unpaid).await;
    if safe.template.is_none() {
        let pending = pending(api, safe).await?;
        warnings.extend(same_calls(&viewer, &unpaid, &pending).await?);
        (response.totals, response.warnings) =
            totals(&viewer, &unpaid, &pending, &request.earlier).await?;
    }
    for (at, _, call) in &unpaid {
        if let Some(payment) = &mut reviews[*at].payment {
            payment
                .signals
                .extend(large_share(&viewer, call, &response.totals));
        }
    }
    for (at, warning) in warnings {
        reviews[at]
            .payment
            .iter_mut()
            .for_each(|it| it.warnings.push(warning.clone()));
    }
    Ok(ReviewResponse {
        reviews,
        ..response
    })
}

/// The signal for a payment of a quarter of the balance or more.
fn large_share(viewer: &Viewer<'_>, call: &Call, totals: &[Total]) -> Option<Warning> {
    let transfer = Transfer::of(call)?;
    let asset = viewer.book.asset_of(transfer.token);
    let total = totals.iter().find(|total| total.asset == asset.symbol)?;
    let balance = amount::read(&total.balance, asset.decimals).ok()?;
    let percent = transfer
        .units
        .saturating_mul(100)
        .checked_div(balance)
        .filter(|it| *it >= 25)?;
    let message = format!(
        "the amount is {percent} % of the account's {} {}",
        total.balance, total.asset
    );
    Some(warning("LARGE_SHARE", message))
}

/// A reviewed call that is not decided yet, with its position among the items.
type Unpaid = (usize, TxId, Call);

/// Simulates each call by itself, as far as the time allows.
async fn simulate(api: &Api, unpaid: &[Unpaid]) -> Vec<(usize, Warning)> {
    let time = if unpaid.len() > MANY {
        SIMULATING_MANY
    } else {
        SIMULATING
    };
    let until = tokio::time::Instant::now() + time;
    let calls = unpaid.iter().map(|(at, _, call)| (*at, call.clone()));
    let doubts = stream::iter(calls.collect::<Vec<_>>()).map(|(at, call)| async move {
        let simulated = match tokio::time::Instant::now() < until {
            true => tokio::time::timeout_at(until, api.payments.chain().simulate(&call))
                .await
                .ok(),
            false => None,
        };
        let why = match simulated {
            Some(Ok(doubt)) => return doubt.map(|it| (at, warning(&it.reason, it.detail))),
            Some(Err(error)) => error.to_string(),
            None => format!(
                "the review's {} s for simulations were used up",
                time.as_secs()
            ),
        };
        Some((
            at,
            warning(
                "NOT_SIMULATED",
                format!("the call was not simulated: {why}"),
            ),
        ))
    });
    let doubts: Vec<_> = doubts.buffered(AT_ONCE).collect().await;
    doubts.into_iter().flatten().collect()
}

/// An open request or a ballot in memory.
struct Pending {
    tx_id: TxId,
    call: Call,
    /// Whether its money is spoken for, as far as this trustee is concerned.
    is_committed: bool,
}

async fn pending(api: &Api, safe: &Safe) -> Result<Vec<Pending>, ApiError> {
    let look = |engine: &Engine| {
        let (state, mut all) = (engine.state(), Vec::new());
        for (tx_id, requested) in state.requests() {
            all.extend(requested.all.iter().map(|request| {
                let is_released = requested
                    .release
                    .as_ref()
                    .is_some_and(|it| it.digest == request.digest);
                let approves = request.answer_of(engine.node_id()) == RequestAct::Approve;
                (
                    tx_id.clone(),
                    request.value.clone(),
                    is_released || approves,
                )
            }));
        }
        for ballot in state.ballots().filter(|it| it.is_open() || it.is_decided()) {
            let is_committed = ballot.state == BallotState::Submitted && ballot.requested.is_none();
            let values = ballot.counts().into_keys();
            all.extend(values.map(|it| (ballot.tx_id.user_id(), it.clone(), is_committed)));
        }
        all
    };
    let all = api.look(look).await?.into_iter();
    let all = all.filter_map(|(tx_id, value, is_committed)| {
        let call = safe.call(&value).ok()?;
        Some(Pending {
            tx_id,
            call,
            is_committed,
        })
    });
    Ok(all.collect())
}

/// Warns where the same call is requested, voted for or was ever decided under another payment
/// marker, because both could then be paid.
async fn same_calls(
    viewer: &Viewer<'_>,
    unpaid: &[Unpaid],
    pending: &[Pending],
) -> Result<Vec<(usize, Warning)>, ApiError> {
    let mut markers: HashMap<[u8; 32], BTreeSet<TxId>> = HashMap::new();
    markers.extend(
        unpaid
            .iter()
            .map(|(.., call)| (call_key(call), BTreeSet::new())),
    );
    let decided = markers
        .keys()
        .flat_map(|key| viewer.api.kept.decided_for(key));
    let decided: Vec<TxId> = decided.collect();
    let values = viewer.look_up(&decided, |engine, it| {
        engine.state().view_of_any_age(it)?.value
    });
    let values = values.await?;
    let decided = decided.iter().zip(values).filter_map(|(tx_id, value)| {
        Some((tx_id, Call::read(&Value::try_from(&value?).ok()?).ok()?))
    });
    let mut note = |tx_id: &TxId, call: &Call| {
        if let Some(markers) = markers.get_mut(&call_key(call)) {
            markers.insert(call.again.as_ref().unwrap_or(tx_id).clone());
        }
    };
    decided.for_each(|(tx_id, call)| note(tx_id, &call));
    pending.iter().for_each(|it| note(&it.tx_id, &it.call));
    unpaid.iter().for_each(|(_, tx_id, call)| note(tx_id, call));
    let warnings = unpaid.iter().filter_map(|(at, tx_id, call)| {
        let own = call.again.as_ref().unwrap_or(tx_id);
        let others = markers.get(&call_key(call))?.iter().filter(|it| *it != own);
        let others: Vec<_> = others.take(3).map(TxId::as_str).collect();
        let message = format!(
            "the same payment also appears as {}. Go on only if it is meant to be paid more than once",
            others.join(", ")
        );
        (!others.is_empty()).then(|| (*at, warning("SAME_CALL", message)))
    });
    Ok(warnings.collect())
}

/// The sums of one asset, in its smallest unit.
#[derive(Default)]
struct Sum {
    count: u32,
    units: u128,
    committed: u128,
}

async fn totals(
    viewer: &Viewer<'_>,
    unpaid: &[Unpaid],
    pending: &[Pending],
    earlier: &[Total],
) -> Result<(Vec<Total>, Vec<Warning>), ApiError> {
    let (mut committed, mut reserved) = (BTreeMap::new(), BTreeMap::new());
    for it in pending.iter().filter(|it| it.is_committed) {
        if let Some(transfer) = Transfer::of(&it.call) {
            let sum: &mut u128 = committed.entry(transfer.token).or_default();
            *sum = sum.saturating_add(transfer.units);
            reserved.insert(&it.tx_id, transfer);
        }
    }
    let mut sums: BTreeMap<Option<ChainAddress>, Sum> = BTreeMap::new();
    for total in earlier.iter().take(super::MOST_ITEMS) {
        let token = total.token.parse().ok();
        let read = |text: &str| {
            let units = amount::read(text, viewer.book.asset_of(token).decimals);
            units.map_err(|detail| ApiError::Invalid {
                field: "earlier",
                detail,
            })
        };
        let (count, units, committed) =
            (total.count, read(&total.amount)?, read(&total.committed)?);
        sums.insert(
            token,
            Sum {
                count,
                units,
                committed,
            },
        );
    }
    for (_, tx_id, call) in unpaid {
        let Some(transfer) = Transfer::of(call) else {
            continue;
        };
        let sum = sums.entry(transfer.token).or_insert_with(|| Sum {
            committed: committed.get(&transfer.token).copied().unwrap_or(0),
            ..Sum::default()
        });
        (sum.count, sum.units) = (
            sum.count.saturating_add(1),
            sum.units.saturating_add(transfer.units),
        );
        // A payment that is already approved must not count twice.
        if reserved.get(tx_id) == Some(&transfer) {
            sum.committed = sum.committed.saturating_sub(transfer.units);
        }
    }
    let tokens: Vec<_> = sums.keys().copied().collect();
    let balances = stream::iter(tokens).map(|token| viewer.api.balance(token));
    let balances: Vec<_> = balances.buffered(AT_ONCE).collect().await;
    let (mut totals, mut warnings) = (Vec::new(), Vec::new());
    for ((token, sum), balance) in sums.into_iter().zip(balances) {
        let asset = viewer.book.asset_of(token);
        let (symbol, write) = (&asset.symbol, |units| amount::write(units, asset.decimals));
        match &balance {
            Ok(balance) if *balance >= sum.units.saturating_add(sum.committed) => {}
            Ok(balance) => {
                let (has, needs, committed) =
                    (write(*balance), write(sum.units), write(sum.committed));
                let message = format!(
                    "the account has {has} {symbol}, but this needs {needs} in addition to the \
                     {committed} that are already approved"
                );
                warnings.push(warning("BALANCE_TOO_LOW", message));
            }
            Err(why) => {
                let message = format!("the balance of {symbol} could not be read: {why}");
                warnings.push(warning("BALANCE_UNKNOWN", message));
            }
        }
        totals.push(Total {
            asset: symbol.clone(),
            token: token.map(|it| it.to_string()).unwrap_or_default(),
            count: sum.count,
            amount: write(sum.units),
            balance: balance.map(write).unwrap_or_default(),
            committed: write(sum.committed),
        });
    }
    Ok((totals, warnings))
}
