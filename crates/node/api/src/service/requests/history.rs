//! Finds payments of any age: those of one transaction id, and pages of the whole history.

use std::cmp::Reverse;
use std::sync::Arc;
use std::time::Duration;

use prost::Message as _;
use quorate_engine::Engine;
use quorate_node_common::shared::status::{ApiError, unavailable};
use quorate_node_driver::record::replica::history::is_untried;
use quorate_node_driver::record::replica::search::CLOCKS_MS;
use quorate_node_payments::payments::assess::{Purpose, Row, assess};
use quorate_node_payments::payments::details::Observed;
use quorate_node_payments::payments::facts::{Facts, UnderId, Viewer};
use quorate_node_payments::payments::item::Item;
use quorate_node_payments::payments::resolve::InState;
use quorate_protocol::payment::Movement;
use quorate_protocol::state::ListCursor;
use quorate_protocol::wire::board_op::Op;
use quorate_protocol::wire::{
    Attachment, BallotState, GetPaymentResponse, ListPaymentsResponse, Payment,
};
use quorate_protocol::{TxId, Value};

use super::AT_ONCE;
use super::list::Filter;
use crate::service::{Api, MAX_RESPONSE};

/// How many entries of the history one call searches.
const SEARCHED: usize = 20_000;

/// A page ends after so long, so that a slow endpoint makes short pages and no timeouts.
const PAGE_TIME: Duration = Duration::from_secs(3);

/// The most payments of which one step asks an endpoint for details.
const DETAILED: usize = 4 * AT_ONCE;

/// How many ballots a statement holds at once.
const DECIDED: usize = 100;

pub(super) async fn get(
    api: &Api,
    tx_id: TxId,
    compares: bool,
) -> Result<GetPaymentResponse, ApiError> {
    let (mut viewer, broken) = Viewer::lenient(&api.services.assessor);
    let (id, waits) = (tx_id.clone(), api.node.reports.waits());
    let look = move |engine: &Engine| {
        (
            UnderId::of(engine, &id, waits.as_ref()),
            InState::of(engine, &id, waits.as_ref()),
        )
    };
    let (mut under, in_state) = api.look(look).await?;
    viewer.catch_up().await?;
    for ballot in &mut under.ballots {
        api.services.assessor.add_transaction(ballot).await;
    }
    let all = under.payments(&viewer);
    if in_state.is_too_early() {
        let why = format!(
            "this node is still starting, so it cannot say yet whether {tx_id} is requested or \
             paid. Ask again in a moment, and do not pay it in another way"
        );
        return Err(unavailable("STARTING", why));
    }
    // Only an open request can be declined. A record of a payment needs the book's units.
    if broken.is_some() && !all.iter().any(Facts::is_requested) {
        api.services.assessor.address_book()?;
    }
    if all.is_empty() {
        return Err(api.unknown(tx_id).await);
    }
    let outcome = Some(in_state.outcome(&mut viewer).await?);
    let mut payments = Vec::new();
    for mut facts in all {
        let is_open = facts.is_requested();
        let item = facts
            .value()
            .map(|it| Item::new(tx_id.clone(), it, facts.attachment.clone()));
        if let Some(item) = item
            .as_ref()
            .filter(|it| it.attachment.is_none() && payments.len() < 2)
        {
            facts.attachment = ended_calls(&viewer, &tx_id, &item.value).await;
        }
        let mut found = Found::new(&viewer, &tx_id, facts);
        if let Some(item) = item.filter(|_| is_open && compares) {
            let mut rows = [Row::of(found.payment, item)];
            assess(&viewer, &mut rows, Purpose::List, &[]).await?;
            [found.payment] = rows.map(|it| it.payment);
        }
        found.add_flags(&viewer, PAGE_TIME).await;
        found.payment.warnings.splice(..0, broken.clone());
        payments.push(found.payment);
    }
    viewer.add_people(&mut payments).await?;
    Ok(GetPaymentResponse {
        payments,
        ballots: under.ballots,
        outcome,
    })
}

/// The calls of a batch whose request has ended unpaid. Only the entry that requested it has them.
async fn ended_calls(viewer: &Viewer<'_>, tx_id: &TxId, value: &Value) -> Option<Arc<Attachment>> {
    viewer.rules.batch_rules(value)?;
    let (feed, mut after) = (&viewer.node.feed, 0);
    for _ in 0..SEARCHED / 1_024 {
        let entries = feed
            .read(feed.skip_others(tx_id, after), 1_024)
            .await
            .ok()?;
        after = entries.last()?.revision;
        for entry in entries
            .iter()
            .filter(|it| it.events.iter().any(|it| it.tx_id == tx_id.as_str()))
        {
            if let Some(Op::AttachedRequest(request)) =
                entry.op.as_ref().and_then(|it| it.op.as_ref())
                && let Some(attachment) = &request.attachment
                && viewer.rules.check_calls(value, &attachment.calls).is_ok()
            {
                return Some(Arc::new(attachment.clone()));
            }
        }
    }
    None
}

/// A payment, and what the trustees observed of it.
pub(super) struct Found {
    pub(super) payment: Payment,
    pub(super) observed: Observed,
    /// Its movements, once they have been compared with the chain's logs.
    pub(super) moved: Option<Vec<Movement>>,
    /// Whether the chain was asked for its logs, and has not shown all of them.
    pub(super) lacks_logs: bool,
}

impl Found {
    fn new(viewer: &Viewer<'_>, tx_id: &TxId, facts: Facts) -> Self {
        let observed = Observed::of(&facts);
        let payment = viewer.payment(tx_id, facts);
        Self {
            payment,
            observed,
            moved: None,
            lacks_logs: false,
        }
    }
}

/// Returns up to `size` matches after a position, and the position at which the search goes on.
pub(super) async fn page(
    viewer: &mut Viewer<'_>,
    filter: &Filter,
    mut after: Option<ListCursor>,
    size: usize,
) -> Result<(ListPaymentsResponse, Option<ListCursor>), ApiError> {
    let (began, wanted) = (tokio::time::Instant::now(), &filter.0);
    if after.is_none() && wanted.until_ms > 0 {
        let opened_ms = wanted.until_ms.saturating_add(CLOCKS_MS);
        after = TxId::new("-").ok().map(|least| (Reverse(opened_ms), least));
    }
    let asks_endpoints = wanted.chain_details && viewer.node.chain.report().is_some();
    let (mut page, mut searched) = (ListPaymentsResponse::default(), 0);
    let count = |page: &ListPaymentsResponse| page.payments.len() + page.undone.len();
    let mut len = 0;
    while count(&page) < size
        && len < MAX_RESPONSE
        && searched < SEARCHED
        && began.elapsed() < PAGE_TIME
    {
        let limit = size.max(200);
        let places = places(viewer, wanted.confirmed_only, after.clone(), limit).await?;
        let is_last = places.len() < limit;
        let ballots = viewer.look_up(&places, entry).await?;
        viewer.catch_up().await?;
        let (mut found, mut is_cut) = (Vec::new(), false);
        let mut unread = 0;
        for (place, facts) in places.into_iter().zip(ballots) {
            if count(&page) + found.len() >= size || len >= MAX_RESPONSE || unread >= DETAILED {
                is_cut = true;
                break;
            }
            for it in at(viewer, filter, &place, facts) {
                if filter.reports_undone(&it.payment) && filter.matches(viewer, &it.payment) {
                    len += it.payment.encoded_len();
                    page.undone.push(it.payment.clone());
                }
                len += it.payment.encoded_len();
                if filter.has_state(&it.payment) {
                    unread += usize::from(asks_endpoints && !it.inquiry(viewer).is_complete());
                    found.push(it);
                }
            }
            (after, searched) = (Some(place), searched + 1);
        }
        let viewer = &*viewer;
        if wanted.chain_details {
            add_details(viewer, &mut found).await?;
        }
        let mut detailed = Vec::new();
        for mut found in found {
            // Without its logs, nothing shows whom a contract call has not paid.
            let may_match = found.lacks_logs && found.calls_contracts();
            if filter.narrow(viewer, &mut found.payment) || may_match {
                detailed.push(found.payment);
            }
        }
        viewer.add_people(&mut detailed).await?;
        viewer.add_people(&mut page.undone).await?;
        page.payments
            .extend(detailed.into_iter().filter(|it| filter.is_in_time(it)));
        if is_last && !is_cut {
            return Ok((page, None));
        }
        len = page.encoded_len();
    }
    Ok((page, after))
}

/// Adds the details to the payments of a page. Details that are gone for good, or for which the history
/// budget has no room, only cause a warning.
async fn add_details(viewer: &Viewer<'_>, all: &mut [Found]) -> Result<(), ApiError> {
    let mut inquiries = Vec::from_iter(all.iter().map(|found| found.inquiry(viewer)));
    viewer.node.read_details_within_budget(&mut inquiries).await;
    for (found, inquiry) in all.iter_mut().zip(inquiries) {
        let kept = inquiry.result().map_err(|error| ApiError::Unavailable {
            reason: "CHAIN_UNAVAILABLE",
            why: format!(
                "cannot read the details of {}: {error}",
                found.payment.tx_id
            ),
            retry: Duration::from_secs(5),
        })?;
        found.apply(viewer, &inquiry);
        if let Err(why) = kept
            && found.payment.ballot_state() == BallotState::Confirmed
        {
            found.mark_incomplete(&why);
        }
    }
    Ok(())
}

/// The matches among the next decided ballots, without their details, and the position at which
/// the search goes on.
pub(super) async fn decided(
    viewer: &mut Viewer<'_>,
    filter: &Filter,
    after: Option<ListCursor>,
) -> Result<(Vec<Found>, Option<ListCursor>), ApiError> {
    let places = places(viewer, true, after, DECIDED).await?;
    let ballots = viewer.look_up(&places, entry).await?;
    viewer.catch_up().await?;
    let found = places.iter().zip(ballots);
    let found = found.flat_map(|(place, facts)| at(viewer, filter, place, facts));
    Ok((found.collect(), places.get(DECIDED - 1).cloned()))
}

/// The next positions of ballots and of requests that ended without a ballot.
async fn places(
    viewer: &mut Viewer<'_>,
    confirmed_only: bool,
    after: Option<ListCursor>,
    limit: usize,
) -> Result<Vec<ListCursor>, ApiError> {
    // An undone payment can be in any of these states.
    let states: &[_] = match confirmed_only {
        true => &[
            BallotState::Submitted,
            BallotState::Confirmed,
            BallotState::Failed,
        ],
        false => &[],
    };
    let from = after.clone();
    let list = move |engine: &Engine| engine.state().list(states, from.as_ref(), limit);
    let mut places = viewer.node.look(list).await?;
    if !confirmed_only {
        viewer.catch_up().await?;
        let recent = viewer.unkept.iter().filter(|it| is_untried(it));
        let recent =
            recent.filter_map(|it| Some((Reverse(it.opened_ms), TxId::new(&it.tx_id).ok()?)));
        places.extend(recent.filter(|place| Some(place) > after.as_ref()));
        places.extend(viewer.node.kept.untried_requests(after.as_ref(), limit));
        places.sort_unstable();
        places.dedup();
        places.truncate(limit);
    }
    Ok(places)
}

/// The ballot at a position, unless a later try stands for it. An undone payment is never hidden.
fn entry(engine: &Engine, (opened, ballot_id): &ListCursor) -> Option<Facts> {
    let facts = Facts::of_ballot(engine, ballot_id);
    let ballot = facts.ballot.as_ref()?;
    let is_listed = ballot.continued_as.is_empty() || ballot.undone_ms > 0;
    (ballot.opened_ms == opened.0 && is_listed).then_some(facts)
}

/// The matches at one position, apart from a check of their state and of their block time.
fn at(
    viewer: &Viewer<'_>,
    filter: &Filter,
    (opened, id): &ListCursor,
    ballot: Option<Facts>,
) -> Vec<Found> {
    let (tx_id, wanted) = (id.user_id(), &filter.0);
    // A ballot ends after its block, so this one is too early without a look at the chain.
    let is_early = |facts: &Facts| {
        let ballot = facts
            .ballot
            .as_ref()
            .filter(|it| it.state() == BallotState::Confirmed);
        ballot.is_some_and(|it| it.since_ms.saturating_add(CLOCKS_MS) < wanted.from_ms)
    };
    let mut all = Vec::from_iter(ballot.filter(|facts| !is_early(facts)));
    all.iter_mut()
        .for_each(|facts| viewer.add_closed(&tx_id, facts));
    if !wanted.confirmed_only {
        let closed = viewer.closed(id).into_iter();
        let untried = closed.filter(|it| is_untried(it) && it.opened_ms == opened.0);
        all.extend(untried.map(Facts::of_closed));
    } else if tx_id.is_rules() {
        return Vec::new();
    }
    let found = all.into_iter().map(|facts| {
        let mut found = Found::new(viewer, &tx_id, facts);
        found.payment.opened_ms = opened.0;
        if wanted.confirmed_only && found.has_logs(viewer) {
            found.show(viewer, &found.signed(viewer, &[]));
        }
        found
    });
    // Only the chain shows whom a contract call has paid.
    let may_match = |it: &Found| match wanted.chain_details && it.calls_contracts() {
        true => filter.has_text(&it.payment),
        false => filter.matches(viewer, &it.payment),
    };
    found.filter(may_match).collect()
}
