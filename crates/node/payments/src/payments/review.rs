//! Implements `Review`, which tells a trustee what values would do before it requests or approves
//! them. A check that could not run is reported as a warning.

use std::sync::Arc;

use quorate_engine::{Caller, Engine, Now};
use quorate_invoice::finding::Response;
use quorate_invoice::warning::item_error;
use quorate_invoice::{Finding, Origin, Status};
use quorate_node_common::shared::human::mentioned_time;
use quorate_node_common::shared::status::ApiError;
use quorate_protocol::message::Message;
use quorate_protocol::request::RequestError;
use quorate_protocol::statement::check_request_id;
use quorate_protocol::wire::{ItemError, ItemReview, ReviewRequest, ReviewResponse};
use quorate_protocol::{TxId, compose};

use super::assess::{Purpose, Row, assess};
use super::details::confirmation_of_ballot;
use super::facts::{Facts, Viewer};
use super::item::{Item, read_item, refused_by_log};
use super::{Assessor, outcome, uses};

/// What the log says about an item.
pub struct Standing {
    /// The open request for the value, or the ballot that has decided it.
    facts: Option<Facts>,
    others: Vec<Facts>,
    /// The ballot that has used the id for another value.
    user: Option<UsedId>,
    /// Why it cannot be requested.
    pub refusal: Option<RequestError>,
}

/// A ballot that has used an id up.
struct UsedId {
    facts: Facts,
    /// What to do instead of requesting the id again.
    advice: Message,
}

impl UsedId {
    fn by(engine: &Engine, ballot_id: &TxId) -> Self {
        let facts = Facts::of_ballot(engine, ballot_id);
        let advice = match &facts.ballot {
            Some(ballot) if !facts.is_decided() => {
                let mut advice = outcome::advice(engine, ballot_id, ballot).message;
                // The message of an error has no full stop, because clients continue it.
                advice
                    .text
                    .truncate(advice.text.trim_end_matches('.').len());
                advice
            }
            Some(_) => {
                "If this is the same invoice, leave it out, because a new id would pay it twice"
                    .into()
            }
            None => Message::default(),
        };
        Self { facts, advice }
    }
}

fn standing(engine: &Engine, item: &Item) -> Standing {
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
    let refusal = state.takes_request(engine.node_id(), &said).err();
    // The refusal of a given-up id is the whole story, and its last try would only distract.
    let is_given_up = matches!(refusal, Some(RequestError::GivenUp(_)));
    Standing {
        refusal: refusal.filter(|_| known.is_none()),
        user: (known.is_none() && state.is_used(tx_id) && !is_given_up)
            .then(|| state.ballots_of(tx_id).pop())
            .flatten()
            .map(|ballot_id| UsedId::by(engine, &ballot_id)),
        facts: known,
        others: others.into_iter().map(facts).collect(),
    }
}

/// Why an item cannot be requested, if it cannot.
pub fn error_of(
    item: &Item,
    refusal: Option<&RequestError>,
    account: Option<&str>,
) -> Option<ItemError> {
    if let Err(why) = check_request_id(&item.tx_id) {
        return Some(item_error("tx_id", "BAD_ID", why));
    }
    let field = match refusal? {
        RequestError::Value(_) | RequestError::TooLarge => "value",
        _ => "tx_id",
    };
    refusal.map(|refusal| refused_by_log(field, refusal, account))
}

/// Describes items with what the replicated log says about them.
pub async fn rows(
    viewer: &mut Viewer<'_>,
    items: Vec<Item>,
) -> Result<(Vec<Row>, Vec<Standing>), ApiError> {
    let mut standings = viewer.look_up(&items, standing).await?;
    viewer.catch_up().await?;
    let row = |(item, standing): (Item, &mut Standing)| {
        let mut row = match standing.facts.take() {
            None => Row::new(viewer, item),
            Some(mut facts) => {
                viewer.add_closed(&item.tx_id, &mut facts);
                Row::of(viewer.payment(&item.tx_id, facts), item)
            }
        };
        let (book, rules) = (&viewer.book, &viewer.rules);
        book.add_own_file(rules, &row.item, &mut row.payment);
        if row.payment.request.is_none() && !standing.others.is_empty() {
            let why =
                "this id is already requested with a different value, and only one can be paid";
            row.add(Finding::CompetingRequest.warning(why));
        }
        row
    };
    Ok((
        items.into_iter().zip(&mut standings).map(row).collect(),
        standings,
    ))
}

fn conclude(viewer: &Viewer<'_>, row: Row, standing: Standing) -> ItemReview {
    let describe = |facts| viewer.payment(&row.item.tx_id, facts);
    let mut error = error_of(&row.item, standing.refusal.as_ref(), viewer.account());
    if let Some((error, used)) = error.as_mut().zip(standing.user) {
        let user = describe(used.facts);
        let when = match Status::of(&user) {
            Status::Confirmed => {
                let paid_ms = viewer.node.kept.paid_ms(&row.item.tx_id, user.ended_ms);
                compose!(", and was paid on ", mentioned_time(paid_ms))
            }
            _ => Message::default(),
        };
        compose!(
            ". It is ",
            Message::status(&user.status),
            format!(
                " for {}",
                quorate_invoice::text::value_of(&user, quorate_invoice::text::BRIEF)
            ),
            when,
            ". ",
            used.advice
        )
        .append_to(&mut error.message, &mut error.mentions);
    }
    // An open request can still be declined, so it gets only the warning.
    let error = error.or_else(|| row.stop(Origin::Request).filter(|_| row.is_new()));
    let is_same_invoice = error
        .as_ref()
        .is_some_and(|it| it.reason == Finding::SameInvoice);
    let earlier = row.same_invoice.filter(|_| is_same_invoice);
    ItemReview {
        others: standing.others.into_iter().map(describe).collect(),
        earlier_tx_id: earlier.map(|it| it.to_string()).unwrap_or_default(),
        payment: Some(row.payment),
        error,
    }
}

/// Whether a finding would refuse an approval, or would hold the vote back after it.
fn is_hindered(row: &Row) -> bool {
    let mut findings = (row.payment.warnings.iter()).filter_map(|it| Finding::of(&it.reason));
    findings.any(|it| match it.response(Origin::Approval) {
        Response::Skip | Response::Warn => false,
        Response::Delay | Response::Hold | Response::Refuse | Response::RefuseBatch => true,
    })
}

fn would_release(engine: &Engine, (now, by, item): &(Now, Caller, Item)) -> bool {
    let requested = engine.state().requested(&item.tx_id);
    let request = requested.and_then(|it| it.of_value(&item.value));
    request.is_some_and(|it| engine.would_release(*now, by, &item.tx_id, it))
}

/// Whom a review is for.
pub enum Reviewer {
    /// A caller who may request, approve or vote next. `approver` is that caller, if it may approve.
    Anybody {
        /// The approver whose policy the review applies, if one is known.
        approver: Option<Caller>,
    },
    /// The maker of a file, who leaves out the rows that are already requested.
    Maker,
}

/// Answers `Review`: it describes and checks payments, and signs nothing.
pub async fn review(
    node: &Arc<Assessor>,
    request: ReviewRequest,
    reviewer: Reviewer,
) -> Result<ReviewResponse, ApiError> {
    let purpose = if request.for_vote {
        Purpose::Vote
    } else {
        Purpose::Review
    };
    if request.items.iter().all(|it| it.what.is_none()) {
        return uses::find(Viewer::new(node)?, &request.items).await;
    }
    let (mut viewer, broken) = Viewer::lenient(node);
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
    let (mut rows, standings) = rows(&mut viewer, items).await?;
    // A direct vote and an open request name their payees by address.
    if broken.is_some()
        && !request.for_vote
        && (rows.len() < reviews.len() || rows.iter().any(Row::is_new))
    {
        node.address_book()?;
    }
    for (row, at) in rows.iter_mut().zip(&places) {
        row.add(broken.clone());
        row.is_left_out = matches!(reviewer, Reviewer::Maker) && !row.is_new();
        row.memo.clone_from(&request.items[*at].memo);
    }
    let (totals, warnings) = assess(&viewer, &mut rows, purpose, &request.earlier).await?;
    // Any row may be the one that waits if the balance does not cover the totals.
    if let Reviewer::Anybody { approver: Some(by) } = reviewer
        && warnings.is_empty()
        && !request.for_vote
    {
        let now = node.clock.now();
        let asked = Vec::from_iter(rows.iter().map(|it| (now, by.clone(), it.item.clone())));
        let released = viewer.look_up(&asked, would_release).await?;
        for (row, releases) in rows.iter_mut().zip(released) {
            row.payment.approval_sends = releases && !is_hindered(row);
        }
    }
    if purpose == Purpose::Review {
        node.add_dates(rows.iter_mut().map(|row| &mut row.payment).collect())
            .await;
        let users = standings.iter().flat_map(|standing| &standing.user);
        let ballots = users.flat_map(|user| &user.facts.ballot);
        let paid = Vec::from_iter(ballots.filter_map(confirmation_of_ballot));
        node.read_dates(paid).await;
    }
    for ((row, standing), at) in rows.into_iter().zip(standings).zip(places) {
        reviews[at] = conclude(&viewer, row, standing);
    }
    Ok(ReviewResponse {
        reviews,
        totals,
        warnings,
        protocol: node.look(|it| it.state().protocol()).await?,
    })
}
