//! Answers a review of ids without values, with which clients look for an id on other accounts.
//!
//! The memo of an invoice's id has the payee's address, a space and the payee's name on the asking
//! account. Older nodes ignore it, whereas a value would make them review the payment.

use std::collections::{BTreeSet, HashMap};

use quorate_engine::Engine;
use quorate_invoice::id;
use quorate_node_common::shared::status::ApiError;
use quorate_node_driver::record::replica::history::{Key, id_key, invoice_key};
use quorate_protocol::TxId;
use quorate_protocol::wire::{FailureEvidence, ItemReview, RequestItem, ReviewResponse};

use super::facts::{Facts, Viewer};
use super::item::{read_id, read_item};
use super::known;

/// How many payments are named for one item.
const NAMED: usize = 5;

/// What is paid or can still be paid under an id.
fn use_of(engine: &Engine, tx_id: &TxId) -> Option<Facts> {
    let state = engine.state();
    let is_live = |it: &TxId| {
        state
            .view_of_any_age(it)
            .is_some_and(|it| it.failure() != FailureEvidence::Proven)
    };
    let ballot = state.ballots_of(tx_id).into_iter().rfind(is_live);
    let ballot = ballot.map(|it| Facts::of_ballot(engine, &it));
    match state.requested(tx_id).and_then(|it| it.all.first()) {
        Some(request) if !ballot.as_ref().is_some_and(Facts::is_decided) => {
            Some(Facts::of_request(engine, tx_id, request))
        }
        _ => ballot,
    }
}

/// The keys of an item's invoice, under each address that its payee has or had on this account.
fn invoices_of(viewer: &Viewer<'_>, item: &RequestItem) -> Vec<Key> {
    let (book, number) = (&viewer.book, id::folded_number(&item.tx_id));
    let payees = item
        .memo
        .splitn(2, ' ')
        .filter_map(|it| book.payee(it).ok());
    let payees = payees.flat_map(|it| book.other_addresses(&it).into_iter().chain([it]));
    payees.map(|it| invoice_key(&it, &number)).collect()
}

/// Finds each id, and then those that differ from it only in letter case, in leading zeros or in
/// the spelling of an invoice's payee. Decided ones come first, so that open ones cannot hide them.
pub(super) async fn find(
    mut viewer: Viewer<'_>,
    items: &[RequestItem],
) -> Result<ReviewResponse, ApiError> {
    let open = |it: &Engine| {
        (
            it.state().protocol(),
            Vec::from_iter(it.state().requests().map(|it| it.0.clone())),
        )
    };
    let (protocol, open) = viewer.node.look(open).await?;
    let open = HashMap::<_, _>::from_iter(open.into_iter().map(|it| (id::folded(it.as_str()), it)));
    let mut pending = HashMap::<Key, Vec<TxId>>::new();
    if items.iter().any(|it| !it.memo.is_empty()) {
        for it in known::in_memory(&viewer, None).await? {
            for key in &it.invoice_keys {
                pending.entry(*key).or_default().push(it.tx_id.clone());
            }
        }
    }
    viewer.catch_up().await?;
    let candidates = |item: &RequestItem| {
        let own = read_id(&item.tx_id).ok()?;
        let (folded, kept) = (id::folded(own.as_str()), &viewer.node.kept);
        let mut similar = kept.decided_for(&id_key(own.as_str()));
        let invoices = invoices_of(&viewer, item);
        similar.extend(TxId::new(&folded));
        similar.extend(invoices.iter().flat_map(|key| kept.decided_for(key)));
        similar.extend(open.get(&folded).cloned());
        similar.extend(
            invoices
                .iter()
                .filter_map(|key| pending.get(key))
                .flatten()
                .cloned(),
        );
        Some(Vec::from_iter([own].into_iter().chain(similar)))
    };
    let ids = Vec::from_iter(items.iter().map(candidates));
    let found = viewer.look_up(&ids, |engine, ids| {
        let mut seen = BTreeSet::new();
        let ids = ids.iter().flatten().filter(|it| seen.insert(*it));
        let uses = ids.filter_map(|it| Some((it.clone(), use_of(engine, it)?)));
        Vec::from_iter(uses.take(NAMED))
    });
    let (found, mut reviews) = (found.await?, Vec::new());
    for (item, found) in items.iter().zip(found) {
        reviews.push(ItemReview {
            error: read_item(&viewer, item).await.err(),
            others: Vec::from_iter(
                found
                    .into_iter()
                    .map(|(tx_id, facts)| viewer.payment(&tx_id, facts)),
            ),
            ..ItemReview::default()
        });
    }
    let uses = Vec::from_iter(reviews.iter_mut().flat_map(|review| &mut review.others));
    viewer.node.add_dates(uses).await;
    Ok(ReviewResponse {
        reviews,
        protocol,
        ..ReviewResponse::default()
    })
}
