//! Finds the payments of any age that a reviewed payment may repeat: those with the same call, with
//! a similar id, or for the same invoice.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};

use quorate_invoice::warning::warning;
use quorate_invoice::{id, listed};
use quorate_protocol::TxId;
use quorate_protocol::payment::Transfer;
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::Warning;

use super::facts::Viewer;
use super::known::{self, Known, Stage};
use crate::record::replica::history::{Key, call_keys, id_key, invoice_key};
use crate::shared::status::ApiError;

/// A payment that is repeated sooner than a weekly one would be is probably a mistake.
const RECENT_MS: u64 = 5 * 86_400_000;

/// How many payments under one key are compared with an item.
const COMPARED: usize = 12;

/// What was found for one item.
#[derive(Default)]
pub(super) struct Duplicates {
    pub(super) warnings: Vec<Warning>,
    /// The id that its invoice has already, and the refusal of a request under a second id.
    pub(super) same_invoice: Option<(TxId, String)>,
}

fn keys(it: &Known) -> impl Iterator<Item = Key> {
    let (id, call) = (it.tx_id.as_str(), it.call.as_ref());
    let invoice = call.and_then(|call| invoice_key(id, call));
    [id_key(id)]
        .into_iter()
        .chain(call.into_iter().flat_map(call_keys))
        .chain(invoice)
}

fn is_derived(tx_id: &TxId) -> bool {
    id::invoice_number(tx_id.as_str()).is_some()
}

fn is_number(tx_id: &TxId) -> bool {
    tx_id.as_str().bytes().all(|it| it.is_ascii_digit())
}

/// Compares each item with the other items, the pending payments and the whole history.
pub(super) async fn find(
    viewer: &Viewer<'_>,
    items: &[Known],
    pending: &[Known],
) -> Result<Vec<Duplicates>, ApiError> {
    let moved: Vec<_> = items
        .iter()
        .map(|it| to_other_addresses(viewer, it))
        .collect();
    let mut under: HashMap<Key, Vec<&Known>> = items
        .iter()
        .chain(moved.iter().flatten())
        .flat_map(keys)
        .map(|key| (key, Vec::new()))
        .collect();
    let mut ids: BTreeSet<_> = under
        .keys()
        .flat_map(|key| viewer.api.kept.decided_for(key))
        .collect();
    for id in items.iter().map(|it| it.tx_id.as_str()) {
        ids.extend(
            TxId::new(&id::folded(id))
                .ok()
                .filter(|it| it.as_str() != id),
        );
        if let Some(number) = id::invoice_number(id) {
            ids.extend(TxId::new(&id::folded(number)));
            ids.extend(viewer.api.kept.decided_for(&id_key(number)));
        }
    }
    let decided = known::decided(viewer, &Vec::from_iter(ids)).await?;
    let mut all: Vec<_> = pending.iter().chain(&decided).chain(items).collect();
    all.sort_by_key(|it| Reverse(it.stage));
    for it in all {
        // A long list of equal items must leave room for the earlier payments.
        let room = if matches!(it.stage, Stage::Listed { .. }) {
            2
        } else {
            COMPARED
        };
        for key in keys(it) {
            if let Some(found) = under.get_mut(&key).filter(|found| found.len() < room) {
                found.push(it);
            }
        }
    }
    let of_item = |item: &Known| {
        let others = keys(item)
            .filter_map(|key| under.get(&key))
            .flatten()
            .copied();
        let mut others: Vec<_> = others
            .filter(|it| it.marker() != item.marker() && it.tx_id != item.tx_id)
            .collect();
        others.sort_by_key(|it| (Reverse(it.stage), &it.tx_id));
        judge(item, &others, viewer.api.clock.wall_ms())
    };
    let with_moved = |(item, moved): (&Known, &Vec<Known>)| {
        moved
            .iter()
            .map(of_item)
            .fold(of_item(item), |mut all, mut more| {
                more.warnings.retain(|it| !all.warnings.contains(it));
                all.warnings.extend(more.warnings);
                all.same_invoice = all.same_invoice.or(more.same_invoice);
                all
            })
    };
    Ok(items.iter().zip(&moved).map(with_moved).collect())
}

/// The same payment to each other address that its payee has had.
fn to_other_addresses(viewer: &Viewer<'_>, item: &Known) -> Vec<Known> {
    let Some(transfer) = item.transfer() else {
        return Vec::new();
    };
    let to = |payee| {
        let mut value = viewer
            .book
            .format
            .encode(&Transfer {
                payee,
                ..transfer.clone()
            })
            .ok()?;
        if let Some(first) = &item.call.as_ref()?.again {
            value = viewer.rules.settlement().retried(first, &value)?;
        }
        Some(Known::new(
            &viewer.rules,
            item.tx_id.clone(),
            (value, None),
            item.stage,
        ))
    };
    viewer
        .book
        .other_addresses(&transfer.payee)
        .into_iter()
        .filter_map(to)
        .collect()
}

fn names(all: &[&&Known]) -> String {
    let mut seen = BTreeSet::new();
    listed(all.iter().filter(|it| seen.insert(&it.tx_id)).take(3), 3)
}

fn judge(item: &Known, others: &[&Known], now_ms: u64) -> Duplicates {
    let mut found = Duplicates::default();
    let own = BTreeSet::from_iter(item.call.iter().flat_map(call_keys));
    let mut same: Vec<_> = others.iter().collect();
    same.dedup_by_key(|it| std::ptr::from_ref(**it));
    same.retain(|it| {
        it.call
            .iter()
            .flat_map(call_keys)
            .any(|it| own.contains(&it))
    });
    if !same.is_empty() {
        let is_batch = |it: &Known| it.call.as_ref().is_some_and(|it| it.batch.is_some());
        let place = match is_batch(item) || same.iter().any(|it| is_batch(it)) {
            true => "(alone or in a batch) as",
            false => "as",
        };
        let message = format!(
            "the same payment also appears {place} {}. Go on only if it is meant to be paid more than once",
            names(&same)
        );
        let is_likely = same.iter().any(|it| match it.stage {
            Stage::Open(_) => true,
            Stage::Paid(ms) | Stage::Failed(ms) => now_ms.saturating_sub(ms) < RECENT_MS,
            Stage::Listed { .. } => false,
        });
        found
            .warnings
            .extend(is_likely.then(|| warning("LIKELY_DUPLICATE", &message)));
        found.warnings.push(warning("SAME_CALL", message));
    }
    let live = others
        .iter()
        .filter(|it| !matches!(it.stage, Stage::Listed { .. }));
    let similar: Vec<_> = live.filter(|it| is_similar(item, it)).collect();
    if !similar.is_empty() {
        found.warnings.push(warning("SIMILAR_ID", format!(
            "{} has the same id or invoice number, apart from leading zeros and letter case. If it \
                 is the same invoice, use that id. Otherwise choose a clearly different one",
            names(&similar)
        )));
    }
    found.same_invoice = similar.iter().find(|it| is_same_invoice(item, it)).map(|it| {
        let why = format!(
            "{} is the same invoice as {it}, with the same payee and about the same amount. Use \
                 that id, so that the invoice cannot be paid twice",
            item.tx_id
        );
        (it.tx_id.clone(), why)
    });
    found
}

fn is_similar(one: &Known, other: &Known) -> bool {
    let invoice = |it: &Known| invoice_key(it.tx_id.as_str(), it.call.as_ref()?);
    // A number format can show the stored id 417 as INV-0417.
    let shows = |shown: &Known, stored: &Known| {
        is_number(&stored.tx_id)
            && last_digits(&shown.tx_id) == last_digits(&stored.tx_id)
            && shown
                .tx_id
                .as_str()
                .ends_with(&format!("0{}", stored.tx_id))
    };
    id::folded(one.tx_id.as_str()) == id::folded(other.tx_id.as_str())
        || one.value == other.value && (shows(one, other) || shows(other, one))
        || (is_derived(&one.tx_id) || is_derived(&other.tx_id))
            && invoice(one).is_some()
            && invoice(one) == invoice(other)
}

/// Whether two similar ids come from reading one row in two ways. Spreadsheets drop the leading zeros
/// of numbers and round amounts, and trustees have their own names for a payee. Other similar ids
/// only get a warning, because programs may rely on their being different.
fn is_same_invoice(one: &Known, other: &Known) -> bool {
    let is_alike = match one.transfer().zip(other.transfer()) {
        Some((a, b)) => {
            (a.payee, a.token) == (b.payee, b.token) && a.units.abs_diff(b.units) <= a.units / 100
        }
        None => one.value == other.value,
    };
    is_alike && (is_number(&one.tx_id) || is_derived(&one.tx_id) || is_derived(&other.tx_id))
}

/// Refuses new requests if one is for an invoice that has another id already.
pub(super) async fn refuse_second_ids(
    viewer: &Viewer<'_>,
    new: &[RequestBody],
) -> Result<(), ApiError> {
    let item = |it: &RequestBody| {
        Known::new(
            &viewer.rules,
            it.tx_id.clone(),
            (it.value.clone(), it.attachment.clone()),
            Stage::Listed { expires_ms: None },
        )
    };
    let items: Vec<_> = new.iter().map(item).collect();
    // Programs make thousands of requests one at a time, so only the candidates are copied.
    let numbers: BTreeSet<_> = items.iter().map(|it| last_digits(&it.tx_id)).collect();
    let pending =
        known::in_memory(viewer, move |tx_id| numbers.contains(&last_digits(tx_id))).await?;
    match find(viewer, &items, &pending)
        .await?
        .into_iter()
        .find_map(|it| it.same_invoice)
    {
        Some((_, why)) => Err(ApiError::NotPossible {
            reason: "SAME_INVOICE",
            why: format!("{why}. Nothing was requested"),
        }),
        None => Ok(()),
    }
}

/// The number at the end of an id. All ids of one invoice have the same.
fn last_digits(tx_id: &TxId) -> Option<u64> {
    let id = tx_id
        .as_str()
        .trim_end_matches(|c: char| !c.is_ascii_alphanumeric());
    id.rsplit(|c: char| !c.is_ascii_digit())
        .next()?
        .parse()
        .ok()
}
