//! Implements `ListPayments`: the inbox and the open requests, and the filters and orders of all
//! lists.

use std::sync::Arc;

use quorate_engine::Engine;
use quorate_invoice::Finding;
use quorate_node_common::shared::status::unavailable;
use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_node_payments::payments::assess::{Purpose, Row, assess};
use quorate_node_payments::payments::book::with_plain_spaces;
use quorate_node_payments::payments::facts::{Facts, Viewer};
use quorate_node_payments::payments::item::Item;
use quorate_protocol::proof::rules_value;
use quorate_protocol::request::{Request, Requested};
use quorate_protocol::wire::{
    self, BallotState, ListPaymentsRequest, ListPaymentsResponse, Payment, PaymentScope,
    PaymentSort, RequestAct, RequestState,
};
use quorate_protocol::{TxId, Value, reasons};

use super::MOST_ITEMS;
use super::history;
use crate::service::Api;
use crate::service::votes::list::{read_token, token};

const DEFAULT_PAGE: usize = 100;

pub(super) const UNKNOWN: &str = "is not a value that this node knows";

/// A request whose texts are in lower case, and whether its payee is a whole name of the book.
pub(super) struct Filter(pub(super) ListPaymentsRequest, bool);

fn has(text: &str, part: &str) -> bool {
    part.is_empty() || text.to_lowercase().contains(part)
}

impl Filter {
    pub(super) fn new(
        viewer: &Viewer<'_>,
        mut request: ListPaymentsRequest,
    ) -> Result<Self, ApiError> {
        let (book, asset) = (&viewer.book, request.asset.trim());
        // A token that the book lacks can be named as its chain does. On Cosmos that is any word, so
        // one in capitals counts as a symbol.
        let is_token = book.format.is_address(asset)
            || book.format.token(asset).is_ok() && asset.contains(char::is_lowercase);
        if let Some(known) = book.asset(asset) {
            request.asset = book.asset_of(&known.token).symbol;
        } else if request.confirmed_only
            && !asset.is_empty()
            && !is_token
            && let Err(error) = book.known_asset(asset)
        {
            // An empty export could be taken to mean "never paid".
            return Err(ApiError::NotPossible {
                reason: reasons::UNKNOWN_ASSET,
                why: format!(
                    "{}. Give one of these, or the token's address",
                    error.message
                ),
            });
        }
        for text in [&mut request.payee, &mut request.asset, &mut request.text] {
            *text = text.trim().to_lowercase();
        }
        let name = &request.payee;
        let is_name = !book.format.is_address(name) && book.payee(name).is_ok()
            || !book.former(name).is_empty();
        Ok(Self(request, is_name))
    }

    pub(super) fn matches(&self, viewer: &Viewer<'_>, payment: &Payment) -> bool {
        let pays = || payment.movements.iter().any(|it| self.pays(viewer, it));
        (!self.selects_movements() || pays()) && self.has_text(payment)
    }

    pub(super) fn has_text(&self, payment: &Payment) -> bool {
        let memo = payment.request.as_ref().map_or("", |it| &it.memo);
        has(&payment.tx_id, &self.0.text) || has(memo, &self.0.text)
    }

    fn selects_movements(&self) -> bool {
        !(self.0.payee.is_empty() && self.0.asset.is_empty())
    }

    /// Whether a movement has the wanted payee and asset.
    fn pays(&self, viewer: &Viewer<'_>, it: &wire::Movement) -> bool {
        let Self(ListPaymentsRequest { payee, asset, .. }, is_name) = self;
        let mut names = [&it.payee, &it.payee_name]
            .into_iter()
            .chain(viewer.former_name(&it.payee));
        names.any(|it| {
            if *is_name {
                with_plain_spaces(&it.to_lowercase()) == with_plain_spaces(payee)
            } else {
                has(it, payee)
            }
        }) && (asset.is_empty()
            || [&it.asset, &it.token]
                .iter()
                .any(|it| it.to_lowercase() == *asset))
    }

    /// Keeps only the wanted movements and their calls. Returns whether the payment still matches.
    pub(super) fn narrow(&self, viewer: &Viewer<'_>, payment: &mut Payment) -> bool {
        if self.selects_movements() {
            let Payment {
                calls,
                movements,
                gas,
                ..
            } = payment;
            movements.retain(|it| self.pays(viewer, it));
            calls.retain(|call| *gas == 0 || movements.iter().any(|it| it.call == call.number));
        }
        self.matches(viewer, payment)
    }

    pub(super) fn has_state(&self, payment: &Payment) -> bool {
        !self.0.confirmed_only || payment.ballot_state() == BallotState::Confirmed
    }

    /// The undone block and its time are gone, so every range that may have had it is told.
    pub(super) fn reports_undone(&self, payment: &Payment) -> bool {
        self.0.confirmed_only
            && payment.undone_ms > 0
            && (payment.ended_ms == 0 || payment.ended_ms >= self.0.from_ms)
            && (self.0.until_ms == 0 || payment.opened_ms < self.0.until_ms)
    }

    pub(super) fn is_in_time(&self, payment: &Payment) -> bool {
        let times = [payment.block_time_ms, payment.ended_ms, payment.opened_ms];
        let time_ms = times.into_iter().find(|it| *it > 0).unwrap_or(0);
        // Its block may lie before the end of the period. If this export left the payment out, and the
        // next one knew its block, no period would have it.
        let lacks_block = payment.block_time_ms == 0
            && payment
                .warnings
                .iter()
                .any(|it| it.reason == Finding::DetailsMissing);
        let earliest_ms = if lacks_block {
            payment.opened_ms
        } else {
            time_ms
        };
        time_ms >= self.0.from_ms && (self.0.until_ms == 0 || earliest_ms < self.0.until_ms)
    }

    fn sort<T>(&self, rows: &mut [T], payment: impl Fn(&T) -> &Payment) {
        match self.0.sort() {
            PaymentSort::Unspecified | PaymentSort::Time => {
                rows.sort_by_key(|it| payment(it).opened_ms)
            }
            PaymentSort::Id => rows.sort_by(|a, b| payment(a).tx_id.cmp(&payment(b).tx_id)),
            PaymentSort::Payee => rows.sort_by_cached_key(|it| {
                (
                    payment(it).payee_name.to_lowercase(),
                    payment(it).payee.to_lowercase(),
                )
            }),
            PaymentSort::Amount => rows.sort_by_cached_key(|it| {
                let it = payment(it);
                let number = if it.amount.is_empty() {
                    &it.description
                } else {
                    &it.amount
                };
                // Numbers with equally many digits before the point sort like their texts.
                (
                    it.asset.clone(),
                    number.find('.').unwrap_or(number.len()),
                    number.clone(),
                )
            }),
        }
        if self.0.descending {
            rows.reverse();
        }
    }
}

/// An entry of the inbox or of the open requests.
#[derive(Clone)]
pub(super) enum Entry {
    Request(Arc<Requested>, usize),
    /// A ballot that others have opened with a direct vote.
    Ballot(u64, Value),
    /// A proposal of new rules, and what it changes.
    Proposal(u64, Value, String),
}

impl Entry {
    pub(super) fn request(&self) -> Option<&Request> {
        match self {
            Self::Request(all, at) => all.all.get(*at),
            Self::Ballot(..) | Self::Proposal(..) => None,
        }
    }

    pub(super) fn opened_ms(&self) -> u64 {
        match self {
            Self::Request(all, at) => all.all[*at].opened_ms,
            Self::Ballot(at_ms, _) | Self::Proposal(at_ms, ..) => *at_ms,
        }
    }

    pub(super) fn item(&self, tx_id: &TxId) -> Item {
        match self {
            Self::Request(all, at) => Item::of_request(tx_id, &all.all[*at]),
            Self::Ballot(_, it) | Self::Proposal(_, it, _) => {
                Item::new(tx_id.clone(), it.clone(), None)
            }
        }
    }
}

pub(super) fn page_size(wanted: u32) -> Result<usize, ApiError> {
    match wanted as usize {
        0 => Ok(DEFAULT_PAGE),
        size @ ..=MOST_ITEMS => Ok(size),
        _ => Err(invalid("page_size", "must be 0 to 1000")),
    }
}

pub(super) fn bad_token() -> ApiError {
    let why = "is not a token of this list: start again without it";
    invalid("page_token", why)
}

pub(super) async fn list(
    api: &Api,
    caller: String,
    request: ListPaymentsRequest,
) -> Result<ListPaymentsResponse, ApiError> {
    let size = page_size(request.page_size)?;
    let scope = PaymentScope::try_from(request.scope).map_err(|_| invalid("scope", UNKNOWN))?;
    PaymentSort::try_from(request.sort).map_err(|_| invalid("sort", UNKNOWN))?;
    let mut viewer = Viewer::new(&api.services.assessor)?;
    let filter = Filter::new(&viewer, request)?;
    let given = Some(&*filter.0.page_token).filter(|token| !token.is_empty());
    if let PaymentScope::Inbox | PaymentScope::Open = scope {
        let skip = given.map_or(Ok(0), str::parse).map_err(|_| bad_token())?;
        let inbox_of = (scope == PaymentScope::Inbox).then_some(caller);
        viewer.catch_up().await?;
        return open(&viewer, &filter, inbox_of, skip, size).await;
    }
    let after = given
        .map(|it| read_token(it).ok_or_else(bad_token))
        .transpose()?;
    // An export has no place for a warning, so it would pass for a correct one.
    if filter.0.confirmed_only
        && let Some(doubt) = viewer.node.reports.doubt()
    {
        return Err(unavailable("FINALITY_BROKEN", doubt));
    }
    let (mut page, next) = history::page(&mut viewer, &filter, after, size).await?;
    if filter.0.sort() != PaymentSort::Unspecified || filter.0.descending {
        filter.sort(&mut page.payments, |it| it);
    }
    page.next_page_token = next.as_ref().map(token).unwrap_or_default();
    Ok(page)
}

/// The inbox of a client, or else all open requests.
pub(super) fn rows(engine: &Engine, inbox_of: Option<&str>) -> Vec<(TxId, Entry)> {
    let is_inbox = inbox_of.is_some();
    let (state, own, mut rows) = (engine.state(), engine.node_id(), Vec::new());
    for (tx_id, requested) in state.requests() {
        for (at, request) in requested.all.iter().enumerate() {
            let waits = || match (
                request.answer_of(own),
                state.request_state(requested, request),
            ) {
                (RequestAct::Approve, _) => {
                    !engine.signs_votes()
                        && engine
                            .owed_vote(tx_id)
                            .is_some_and(|owed| owed.holding.is_none())
                }
                (RequestAct::Decline, _) | (_, RequestState::Declined) => false,
                _ if inbox_of.is_some_and(|it| engine.has_approved(it, tx_id, request)) => false,
                _ => {
                    let ballot = requested
                        .release
                        .as_ref()
                        .and_then(|it| state.ballot(&it.ballot));
                    ballot.is_none_or(|ballot| !ballot.is_decided())
                }
            };
            if !is_inbox || waits() {
                rows.push((tx_id.clone(), Entry::Request(requested.clone(), at)));
            }
        }
    }
    if !is_inbox {
        return rows;
    }
    for ballot in state
        .unfinished()
        .filter(|it| it.is_open() && it.requested.is_none())
    {
        if let Some(leading) = ballot.leading()
            && !ballot.tx_id.is_rules()
            && !ballot.votes.contains_key(own)
        {
            rows.push((
                ballot.tx_id.clone(),
                Entry::Ballot(ballot.opened_ms, leading.value.clone()),
            ));
        }
    }
    for (_, it) in state.proposals() {
        let waits = state
            .ballot(&it.tx_id)
            .is_none_or(|it| it.is_open() && !it.votes.contains_key(own));
        if waits && state.collected(&it.tx_id).is_none() {
            let row = Entry::Proposal(
                it.time_ms,
                rules_value(it.rules.digest()),
                it.rules.changes_for_review(),
            );
            rows.push((it.tx_id.clone(), row));
        }
    }
    rows
}

async fn open(
    viewer: &Viewer<'_>,
    filter: &Filter,
    inbox_of: Option<String>,
    skip: usize,
    size: usize,
) -> Result<ListPaymentsResponse, ApiError> {
    let rows = viewer
        .node
        .look(move |engine| rows(engine, inbox_of.as_deref()))
        .await?;
    // Decoding thousands of values takes time, so it is done only if a filter or the order needs it.
    let decodes = filter.selects_movements()
        || matches!(filter.0.sort(), PaymentSort::Amount | PaymentSort::Payee);
    let outline = |(tx_id, row): (TxId, Entry)| {
        let mut payment = match decodes {
            true => Row::new(viewer, row.item(&tx_id)).payment,
            false => Payment::default(),
        };
        (payment.tx_id, payment.opened_ms) = (tx_id.to_string(), row.opened_ms());
        payment.request = Some(wire::Request {
            memo: row.request().map_or("", |it| &it.memo).to_owned(),
            ..wire::Request::default()
        });
        (filter.matches(viewer, &payment)
            && filter.has_state(&payment)
            && filter.is_in_time(&payment))
        .then(|| (Box::new(payment), (tx_id, row)))
    };
    let mut rows: Vec<_> = rows.into_iter().filter_map(outline).collect();
    filter.sort(&mut rows, |(payment, _)| payment);
    let total = rows.len();
    let page: Vec<_> = rows
        .into_iter()
        .skip(skip)
        .take(size)
        .map(|(_, row)| row)
        .collect();
    let payments = assessed(viewer, &page).await?.into_iter().flatten();
    let next = Some(skip.saturating_add(size)).filter(|next| *next < total);
    Ok(ListPaymentsResponse {
        payments: payments.collect(),
        next_page_token: next.map(|it| it.to_string()).unwrap_or_default(),
        total: total as u32,
        undone: Vec::new(),
    })
}

/// Describes and checks each entry, unless it has ended meanwhile.
pub(super) async fn assessed(
    viewer: &Viewer<'_>,
    page: &[(TxId, Entry)],
) -> Result<Vec<Option<Payment>>, ApiError> {
    let facts = viewer.look_up(page, |engine, (tx_id, row)| match row {
        Entry::Request(all, at) => {
            let request = engine
                .state()
                .requested(tx_id)?
                .of_digest(&all.all[*at].digest)?;
            Some(Facts::of_request(engine, tx_id, request))
        }
        Entry::Ballot(..) | Entry::Proposal(..) => Some(Facts::of_ballot(engine, tx_id)),
    });
    let facts = facts.await?;
    let (mut places, mut rows) = (Vec::new(), Vec::new());
    for (at, ((tx_id, entry), facts)) in page.iter().zip(facts).enumerate() {
        let Some(facts) = facts else { continue };
        let mut payment = viewer.payment(tx_id, facts);
        if let Entry::Proposal(at_ms, value, changes) = entry {
            (payment.opened_ms, payment.value) = (*at_ms, Some(value.into()));
            payment.description = format!("a change of the rules: {changes}");
        }
        rows.push(Row::of(payment, entry.item(tx_id)));
        places.push(at);
    }
    assess(viewer, &mut rows, Purpose::List, &[]).await?;
    let mut payments = vec![None; page.len()];
    for (at, row) in places.into_iter().zip(rows) {
        payments[at] = Some(Payment {
            calls: Vec::new(),
            movements: Vec::new(),
            attachment: None,
            ..row.payment
        });
    }
    Ok(payments)
}
