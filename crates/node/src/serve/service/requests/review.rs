//! Implements `Review`, which tells a trustee what values would do before it requests or approves
//! them. A check that could not run is reported as a warning.

use std::sync::Arc;

use quorate_engine::Engine;
use quorate_engine::replacements::{failed_value, successor};
use quorate_invoice::warning::{compare, item_error, warning};
use quorate_invoice::{amount, id, quoted};
use quorate_protocol::payment::Action;
use quorate_protocol::request::RequestError;
use quorate_protocol::statement::{RequestBody, check_memo, check_request_id};
use quorate_protocol::wire::request_item::What;
use quorate_protocol::wire::{
    Attachment, Choice, ItemError, ItemReview, Payment, RequestAct, RequestItem, ReviewRequest,
    ReviewResponse, Warning,
};
use quorate_protocol::{Rules, TxId, Value};

use super::facts::{Facts, Viewer};
use super::known::{self, Known, Stage};
use super::simulated::simulate;
use super::totals::{large_share, totals};
use super::{calls, check_count, duplicates, limits, payable, uses};
use crate::serve::service::Api;
use crate::shared::clock::wall_ms;
use crate::shared::human::utc;
use crate::shared::status::ApiError;

/// An item that could be read.
#[derive(Clone)]
pub(super) struct Item {
    pub(super) tx_id: TxId,
    pub(super) value: Value,
    pub(super) attachment: Option<Arc<Attachment>>,
    /// Why it may have been meant otherwise than it was read.
    pub(super) doubts: Vec<Warning>,
}

impl Item {
    /// What the item does, as a policy sees it.
    pub(super) fn action(&self, rules: &Rules) -> Action {
        let mut action = rules.action(&self.tx_id, &self.value);
        rules.add_calls(&mut action, self.attachment.as_deref());
        action
    }

    /// The statement that requests it.
    pub(super) fn request(&self, expires_ms: u64) -> RequestBody {
        let (tx_id, value) = (self.tx_id.clone(), self.value.clone());
        RequestBody {
            attachment: self.attachment.clone(),
            ..RequestBody::new(RequestAct::Request, tx_id, value, expires_ms)
        }
    }
}

pub(super) fn busy() -> ItemError {
    item_error(
        "tx_id",
        "UNAVAILABLE",
        "the node is busy or stopping: try again",
    )
}

/// What the log says about an item.
pub(super) struct Standing {
    /// The open request for the value, or the ballot that has decided it.
    pub(super) facts: Option<Facts>,
    others: Vec<Facts>,
    /// The ballot that has used the id for another value.
    user: Option<Facts>,
    /// Why it cannot be requested.
    pub(super) refusal: Option<RequestError>,
    /// Why it cannot replace the payment that its id names.
    not_failed: Option<String>,
}

impl Standing {
    /// Why this node would not pay the item now, as a stable reason and a description.
    pub(super) fn obstacle(&self, api: &Api, item: &Item) -> Option<(&'static str, String)> {
        let blocked = || Some(("ACCOUNT_BLOCKED", api.payments.blocked()?));
        self.not_failed
            .clone()
            .map(|why| ("NOT_FAILED", why))
            .or_else(|| {
                Some((
                    "OTHER_ACCOUNT",
                    api.claims.as_ref()?.refusal(&item.tx_id, &item.value)?,
                ))
            })
            .or_else(blocked)
    }
}

pub(super) fn read_id(text: &str) -> Result<TxId, ItemError> {
    TxId::new(&id::typed(text)).map_err(|error| {
        item_error(
            "tx_id",
            "BAD_ID",
            format!("{} is not a valid id: {error}", quoted(text)),
        )
    })
}

/// The item that replaces a FAILED payment.
async fn replacement(viewer: &Viewer<'_>, failed: TxId) -> Result<Item, ItemError> {
    let refuse = |reason, why: &str| {
        let message = format!("{why}. `quorate status {failed}` says whether and how to repeat it");
        item_error("tx_id", reason, message)
    };
    if viewer.rules.settlement().attempts().is_none() {
        return Err(refuse(
            "NOT_REPLACEABLE",
            "a payment cannot be replaced on this chain",
        ));
    }
    let id = failed.user_id();
    let value = viewer
        .api
        .look(move |it| failed_value(it.state(), &id))
        .await;
    let value = value.map_err(|_| busy())?;
    let not_failed = || {
        refuse(
            "NOT_FAILED",
            &format!("{failed} is not a payment that has FAILED on the chain"),
        )
    };
    Ok(Item {
        value: value.ok_or_else(not_failed)?,
        tx_id: read_id(&successor(&failed))?,
        attachment: None,
        doubts: Vec::new(),
    })
}

pub(super) async fn read_item(viewer: &Viewer<'_>, item: &RequestItem) -> Result<Item, ItemError> {
    let tx_id = read_id(match &item.what {
        Some(What::Replace(failed)) => failed,
        _ => &item.tx_id,
    })?;
    check_memo(&item.memo).map_err(|why| item_error("memo", "BAD_MEMO", why))?;
    let (mut doubt, mut attachment) = (None, None);
    let exact =
        |value| Value::try_from(value).map_err(|error| item_error("value", "BAD_VALUE", error));
    let value = match &item.what {
        Some(What::Order(order)) => {
            doubt = amount::doubt(&order.amount).map(|it| warning("AMBIGUOUS_AMOUNT", it));
            viewer.book.encode(&viewer.rules, order)?
        }
        Some(What::Value(value)) => {
            let value = exact(value)?;
            attachment = calls::attachment_of(viewer, &tx_id, &value).await?;
            value
        }
        Some(What::Attached(it)) => {
            attachment = it.attachment.clone().map(Arc::new);
            exact(it.value.as_ref().unwrap_or(&Choice { kind: None }))?
        }
        Some(What::Calls(order)) => return calls::item(viewer, tx_id, order).await,
        Some(What::Replace(_)) if item.tx_id.is_empty() => return replacement(viewer, tx_id).await,
        Some(What::Replace(_)) => {
            let why = "the id of a replacement is derived, so leave tx_id empty";
            return Err(item_error("tx_id", "BAD_ID", why));
        }
        None => {
            return Err(item_error(
                "value",
                "BAD_VALUE",
                "give a value or a payment",
            ));
        }
    };
    if let Some(attachment) = &attachment {
        // A review must never describe other calls than the value names.
        let checked = viewer.rules.check_calls(&value, &attachment.calls);
        checked.map_err(|why| item_error("value", "BAD_CALLS", why))?;
    }
    Ok(Item {
        tx_id,
        value,
        attachment,
        doubts: Vec::from_iter(doubt),
    })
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
            it.value().is_some_and(|value| {
                state
                    .rules()
                    .settlement()
                    .does_the_same(tx_id, &value, &item.value)
            })
        })
    };
    let said = item.request(u64::MAX);
    let known = same.into_iter().next().map(facts).or_else(decided);
    Standing {
        refusal: state
            .takes_request(engine.node_id(), &said)
            .err()
            .filter(|_| known.is_none()),
        user: (known.is_none() && state.is_used(tx_id))
            .then(|| state.ballots_of(tx_id).pop())
            .flatten()
            .map(|it| Facts::of_ballot(engine, &it)),
        facts: known,
        not_failed: engine
            .check_replacement(tx_id, &item.value)
            .err()
            .map(|it| it.to_string()),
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
    let mut payment = match facts {
        None => viewer.book.describe(
            &viewer.rules,
            &item.tx_id,
            &item.value,
            item.attachment.as_deref(),
        ),
        Some(mut facts) => {
            viewer.add_closed(&item.tx_id, &mut facts);
            viewer.payment(&item.tx_id, facts)
        }
    };
    payment.warnings.extend(item.doubts.clone());
    payment
}

pub(super) async fn review(api: &Api, request: ReviewRequest) -> Result<ReviewResponse, ApiError> {
    check_count("items", request.items.len())?;
    let mut viewer = Viewer::new(api)?;
    if request.items.iter().all(|it| it.what.is_none()) {
        return uses::find(viewer, &request.items).await;
    }
    let (mut reviews, mut items, mut places) = (Vec::new(), Vec::new(), Vec::new());
    for (at, item) in request.items.iter().enumerate() {
        let read = read_item(&viewer, item).await;
        reviews.push(ItemReview {
            error: read.as_ref().err().cloned(),
            ..ItemReview::default()
        });
        places.extend(read.is_ok().then_some(at));
        items.extend(read);
    }
    let standings = viewer.look_up(&items, standing).await?;
    let judged = viewer.look_up(&items, |engine, item| {
        let action = item.action(engine.state().rules());
        (
            engine.ruling(wall_ms(), &item.tx_id, (&item.value, &action)),
            engine.signals(&action),
        )
    });
    let mut judged = judged.await?.into_iter();
    let mut payables = payable::judge(&viewer, &items).await.into_iter();
    viewer.catch_up().await?;
    let (mut unpaid, mut unpaid_at) = (Vec::new(), Vec::new());
    for ((item, standing), at) in items.iter().zip(standings).zip(places) {
        let is_decided = standing.facts.as_ref().is_some_and(Facts::is_decided);
        let obstacle = standing.obstacle(api, item).filter(|_| !is_decided);
        let obstacle = obstacle.map(|(reason, why)| item_error("tx_id", reason, why));
        let payable = payables.next().filter(|_| !is_decided).unwrap_or_default();
        let mut payment = describe(&viewer, item, standing.facts);
        payment.cost = payable.cost;
        if let Some((ruling, mut signals)) = judged.next().filter(|_| !is_decided) {
            // The warning of that name below searches the whole history.
            signals.retain(|it| it.reason != "SAME_CALL");
            payment.signals = signals
                .into_iter()
                .map(|it| warning(it.reason, it.message))
                .collect();
            payment.policy = payment.policy.or(ruling);
            payment.warnings.extend(earlier_declines(&viewer, item));
            let expires_ms = payment.request.as_ref().map(|it| it.expires_ms);
            unpaid.push(Known::new(
                &viewer.rules,
                item.tx_id.clone(),
                (item.value.clone(), item.attachment.clone()),
                Stage::Listed { expires_ms },
            ));
            unpaid_at.push(at);
        }
        if payment.request.is_none() && !standing.others.is_empty() {
            let message =
                "this id is already requested with a different value, and only one can be paid";
            payment.warnings.push(warning("COMPETING_REQUEST", message));
        }
        let mut error = error_of(item, standing.refusal.as_ref());
        if let Some((error, user)) = error.as_mut().zip(standing.user) {
            let is_decided = user.is_decided();
            let Payment {
                status,
                description,
                advice,
                ..
            } = viewer.payment(&item.tx_id, user);
            error.message += &match is_decided {
                false => format!(
                    ". It is {status} for {description}. {}",
                    advice.trim_end_matches('.')
                ),
                true => format!(
                    ". It is {status} for {description}. If this is the same invoice, leave it out, \
                 because a new id would pay it twice"
                ),
            };
        }
        for obstacle in obstacle.into_iter().chain(payable.refusal) {
            match payment.request {
                // An open request can still be declined.
                Some(_) => payment
                    .warnings
                    .push(warning(&obstacle.reason, obstacle.message)),
                None => error = error.or(Some(obstacle)),
            }
        }
        let others = standing.others.into_iter();
        reviews[at] = ItemReview {
            payment: Some(payment),
            error,
            others: others.map(|it| viewer.payment(&item.tx_id, it)).collect(),
            earlier_tx_id: String::new(),
        };
    }
    let mut response = ReviewResponse {
        reviews,
        protocol: api.look(|it| it.state().protocol()).await?,
        ..ReviewResponse::default()
    };
    let pending = known::in_memory(&viewer, |_| true).await?;
    let simulated = simulate(&viewer, &unpaid).await;
    (response.totals, response.warnings) =
        totals(&viewer, &unpaid, &pending, &request.earlier).await?;
    let waits = limits::waits(
        &viewer,
        &unpaid,
        &pending,
        &request.earlier,
        &mut response.totals,
    )
    .await?;
    let duplicates = duplicates::find(&viewer, &unpaid, &pending).await?;
    let findings = simulated.into_iter().zip(waits).zip(duplicates);
    for ((item, at), (((simulated, effects), waits), duplicates)) in
        unpaid.iter().zip(unpaid_at).zip(findings)
    {
        let review = &mut response.reviews[at];
        let payment = review.payment.get_or_insert_default();
        payment.effects = effects;
        payment
            .signals
            .extend(large_share(&viewer, item, &response.totals));
        payment.warnings.extend(
            duplicates
                .warnings
                .into_iter()
                .chain(waits)
                .chain(simulated),
        );
        if let Some((earlier, why)) = duplicates
            .same_invoice
            .filter(|_| payment.request.is_none() && review.error.is_none())
        {
            review.error = Some(item_error("tx_id", "SAME_INVOICE", why));
            review.earlier_tx_id = earlier.to_string();
        }
    }
    compare(response.reviews.iter_mut().flat_map(|it| &mut it.payment));
    Ok(response)
}

/// The declines of an earlier request with this id, which would otherwise end with that request.
fn earlier_declines(viewer: &Viewer<'_>, item: &Item) -> Vec<Warning> {
    let earlier = viewer
        .closed(&item.tx_id)
        .into_iter()
        .find(|it| !it.declines.is_empty())
        .unwrap_or_default();
    let declined = |it| {
        viewer.declined(
            it,
            &format!("the request of {} with this id", utc(earlier.opened_ms)),
        )
    };
    earlier
        .declines
        .iter()
        .map(|it| warning("DECLINED_BEFORE", declined(it)))
        .collect()
}
