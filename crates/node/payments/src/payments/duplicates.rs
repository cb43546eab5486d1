//! Finds the payments of any age that a reviewed payment may repeat: those with the same call, with
//! a similar id, or for the same invoice.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::mem::discriminant;

use quorate_invoice::Finding;
use quorate_invoice::{id, listed};
use quorate_node_common::shared::status::ApiError;
use quorate_node_driver::record::replica::details::Confirmed;
use quorate_node_driver::record::replica::history::{Key, id_key};
use quorate_protocol::ballot::state_name;
use quorate_protocol::message::Message;
use quorate_protocol::payment::Transfer;
use quorate_protocol::wire::FailureEvidence;
use quorate_protocol::{TxId, command, compose};

use super::assess::{Purpose, Row};
use super::facts::Viewer;
use super::known::{self, Known, Stage, last_digits};

/// A payment that is repeated sooner than a weekly one would be is probably a mistake.
const RECENT_MS: u64 = 5 * 86_400_000;

/// How many payments of each stage under one key are compared with an item.
const COMPARED: usize = 12;

/// A payment gets a warning of its own for each of so many likely duplicates.
const NAMED: usize = 3;

/// The same call holds `quorate vote` only within so many ballots, because scripts rely on that.
const HOLDING: usize = 1_000;

fn is_derived(tx_id: &TxId) -> bool {
    id::invoice_number(tx_id.as_str()).is_some()
}

fn is_number(tx_id: &TxId) -> bool {
    tx_id.as_str().bytes().all(|it| it.is_ascii_digit())
}

/// Compares each item with the other items, the pending payments and the whole history.
pub(super) async fn add(
    viewer: &Viewer<'_>,
    (rows, items): (&mut [&mut Row], &[Known]),
    pending: &[Known],
    purpose: Purpose,
) -> Result<(), ApiError> {
    let moved: Vec<_> = items
        .iter()
        .map(|it| to_other_addresses(viewer, it))
        .collect();
    let mut under: HashMap<Key, Vec<&Known>> = items
        .iter()
        .chain(moved.iter().flatten())
        .flat_map(Known::keys)
        .map(|key| (*key, Vec::new()))
        .collect();
    let mut ids: BTreeSet<_> = under
        .keys()
        .flat_map(|key| viewer.node.kept.decided_for(key))
        .collect();
    for id in items.iter().map(|it| it.tx_id.as_str()) {
        ids.extend(
            TxId::new(&id::folded(id))
                .ok()
                .filter(|it| it.as_str() != id),
        );
        if let Some(number) = id::invoice_number(id) {
            ids.extend(TxId::new(&id::folded(number)));
            ids.extend(viewer.node.kept.decided_for(&id_key(number)));
        }
    }
    let decided = known::decided(viewer, &Vec::from_iter(ids)).await?;
    let mut all: Vec<_> = pending.iter().chain(&decided).chain(items).collect();
    all.sort_by_key(|it| Reverse(it.stage));
    for it in all {
        let room = if matches!(it.stage, Stage::Listed { .. }) {
            2
        } else {
            COMPARED
        };
        for key in it.keys() {
            // Many open payments must leave room for the paid ones.
            if let Some(found) = under.get_mut(key)
                && found
                    .iter()
                    .nth_back(room - 1)
                    .is_none_or(|other| discriminant(&other.stage) != discriminant(&it.stage))
            {
                found.push(it);
            }
        }
    }
    if purpose == Purpose::Review {
        let mut paid = Vec::new();
        for other in under.values().flatten() {
            if let Stage::Paid(confirmed_ms) = other.stage {
                let tx_id = other.tx_id.clone();
                paid.push(Confirmed {
                    confirmed_ms,
                    tx_id,
                });
            }
        }
        viewer.node.read_dates(paid).await;
    }
    for ((row, item), moved) in rows.iter_mut().zip(items).zip(&moved) {
        let forms = Vec::from_iter([item].into_iter().chain(moved));
        let keys = forms.iter().flat_map(|it| it.keys());
        let mut others = Vec::from_iter(keys.filter_map(|key| under.get(key)).flatten().copied());
        others.retain(|it| it.marker() != item.marker() && it.tx_id != item.tx_id);
        // A request stays open while it is being paid.
        let paid = BTreeSet::from_iter(others.iter().filter(|it| is_paid(it)).map(|it| it.digest));
        others.retain(|it| is_paid(it) || !paid.contains(&it.digest));
        // What the log says about a payment comes before its place in this list.
        others.sort_by_key(|it| (is_listed(it), Reverse(it.stage), &it.tx_id));
        let mut seen = BTreeSet::new();
        others.retain(|it| seen.insert(it.digest));
        add_similar(viewer, row, &forms, &others);
        let own = BTreeSet::from_iter(forms.iter().flat_map(|it| &it.call_keys));
        others.retain(|it| it.call_keys.iter().any(|it| own.contains(it)));
        if others.is_empty() {
            continue;
        }
        let is_recent = |ms: u64| viewer.node.clock.wall_ms().saturating_sub(ms) < RECENT_MS;
        let is_likely = |it: &Known| match it.stage {
            Stage::Open(_) | Stage::Submitted(_) => true,
            Stage::Paid(ms) | Stage::Failed(ms) => is_recent(ms),
            Stage::Listed { .. } => false,
        };
        // Clients show these warnings instead of `SameCall`, which names a payment of any age.
        let others = paid_first(others);
        let hides = others.iter().any(|it| is_likely(it) || is_listed(it));
        let likely = others
            .iter()
            .enumerate()
            .filter(|(at, it)| is_likely(it) || hides && *at == 0 && is_paid(it));
        let warnings =
            likely.map(|(_, it)| Finding::LikelyDuplicate.warning(also_as(viewer, item, &[it])));
        row.payment.warnings.extend(warnings.take(NAMED));
        let same = Finding::SameCall.warning(also_as(viewer, item, &others));
        if purpose != Purpose::Vote {
            row.add(same);
        } else if let Some(why) = voted_before(viewer, item).await? {
            row.add(Finding::SameCall.warning(why));
        } else {
            row.payment.signals.push(same);
        }
    }
    Ok(())
}

fn is_listed(it: &Known) -> bool {
    matches!(it.stage, Stage::Listed { .. })
}

fn is_paid(it: &Known) -> bool {
    matches!(it.stage, Stage::Paid(_) | Stage::Submitted(_))
}

/// Moves one paid payment to the front, because only the first few are named.
fn paid_first(mut all: Vec<&Known>) -> Vec<&Known> {
    if let Some(at) = all.iter().position(|it| is_paid(it)) {
        all[..=at].rotate_right(1);
    }
    all
}

/// Names the first few of some payments.
fn named(viewer: &Viewer<'_>, payments: &[&Known]) -> Message {
    let mut names = Message::default();
    for (at, payment) in payments.iter().take(NAMED).enumerate() {
        if at > 0 {
            names.push(", ");
        }
        names.push(payment.describe(viewer));
    }
    names
}

fn also_as(viewer: &Viewer<'_>, item: &Known, same: &[&Known]) -> Message {
    let place = match item.is_batch() || same.iter().any(|it| it.is_batch()) {
        true => "(alone or in a batch) as",
        false => "as",
    };
    compose!(
        format!("the same payment also appears {place} "),
        named(viewer, same),
        ". Go on only if it is meant to be paid more than once"
    )
}

/// Names the latest ballots that have votes for exactly the same call.
async fn voted_before(viewer: &Viewer<'_>, item: &Known) -> Result<Option<String>, ApiError> {
    let latest = viewer
        .node
        .look(|it| it.state().list(&[], None, HOLDING))
        .await?;
    let views = viewer
        .look_up(&latest, |engine, (_, it)| engine.view(it))
        .await?;
    let is_same = |tx_id: &TxId, value| {
        let other = Known::new(&viewer.rules, tx_id.user_id(), (value, None), item.stage);
        other.call_keys.first() == item.call_keys.first()
            && other.marker() != item.marker()
            && other.tx_id != item.tx_id
    };
    let ballots = Vec::from_iter(latest.iter().zip(views).filter_map(|((_, tx_id), view)| {
        let view = view.filter(|it| it.failure() != FailureEvidence::Proven)?;
        let mut values = view
            .tally
            .iter()
            .filter_map(|it| it.value.as_ref()?.try_into().ok());
        values.any(|it| is_same(tx_id, it)).then_some(view)
    }));
    let names = listed(
        ballots
            .iter()
            .map(|it| format!("{} ({})", it.tx_id, state_name(it.state()))),
        10,
    );
    let Some(first) = ballots.first().map(|it| &it.tx_id) else {
        return Ok(None);
    };
    let advice = match viewer.rules.settlement().shares_markers() {
        true => format!(
            "run {} instead, so that only one is paid",
            command!(on viewer.account(), "quorate vote --again {}", first)
        ),
        false => "follow docs/pay/repeat.md".into(),
    };
    Ok(Some(format!(
        "the same payment already has votes in {names}. If you vote here too, both can be paid. \
         Unless you mean a separate payment, {advice}"
    )))
}

/// Each movement as a payment to each other address that its payee has had.
fn to_other_addresses(viewer: &Viewer<'_>, item: &Known) -> Vec<Known> {
    let moved = item.movements.iter().flat_map(|it| {
        let others = viewer.book.other_addresses(&it.transfer.payee).into_iter();
        others.map(|payee| Transfer {
            payee,
            ..it.transfer.clone()
        })
    });
    let values = moved.filter_map(|it| viewer.book.format.encode(&it).ok());
    values
        .map(|it| Known::new(&viewer.rules, item.tx_id.clone(), (it, None), item.stage))
        .collect()
}

/// `forms` are the item and its payments to other addresses.
fn add_similar(viewer: &Viewer<'_>, row: &mut Row, forms: &[&Known], others: &[&Known]) {
    let live = others.iter().copied().filter(|it| !is_listed(it));
    let similar = Vec::from_iter(live.filter(|it| forms.iter().any(|own| is_similar(own, it))));
    if !similar.is_empty() {
        row.add(Finding::SimilarId.warning(compose!(
            named(viewer, &paid_first(similar.clone())),
            " has the same id or invoice number, apart from leading zeros and letter case. If it \
             is the same invoice, use that id. Otherwise choose a clearly different one"
        )));
    }
    if let Some(it) = similar
        .iter()
        .find(|it| forms.iter().any(|own| is_same_invoice(own, it)))
    {
        row.add(Finding::SameInvoice.warning(compose!(
            Message::subject(&row.item.tx_id),
            " is the same invoice as ",
            it.describe(viewer),
            ", with the same payee and about the same amount",
            ". Use that id, so that the invoice cannot be paid twice"
        )));
        row.same_invoice = Some(it.tx_id.clone());
    }
}

fn is_similar(one: &Known, other: &Known) -> bool {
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
        || (shows(one, other) || shows(other, one))
            && (one.value == other.value
                || one.call_keys.iter().any(|it| other.call_keys.contains(it)))
        || (is_derived(&one.tx_id) || is_derived(&other.tx_id))
            && one
                .invoice_keys
                .iter()
                .any(|it| other.invoice_keys.contains(it))
}

/// Whether two similar ids come from reading one row in two ways. Spreadsheets drop the leading zeros
/// of numbers and round amounts, and trustees have their own names for a payee. Other similar ids
/// only get a warning, because programs may rely on their being different.
fn is_same_invoice(one: &Known, other: &Known) -> bool {
    let is_close = |a: &Transfer, b: &Transfer| {
        (&a.payee, &a.token) == (&b.payee, &b.token) && a.units.abs_diff(b.units) <= a.units / 100
    };
    let mut pairs = one.movements.iter().zip(&other.movements);
    let is_alike = one.value == other.value
        || one.movements.len() == other.movements.len()
            && pairs.len() > 0
            && pairs.all(|(a, b)| is_close(&a.transfer, &b.transfer));
    is_alike && (is_number(&one.tx_id) || is_derived(&one.tx_id) || is_derived(&other.tx_id))
}
