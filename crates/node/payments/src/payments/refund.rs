//! Finds what could still pay an id that has ended for good: a repetition, a replacement, or another
//! account.

use std::collections::BTreeSet;

use quorate_engine::Engine;
use quorate_engine::replacements::{predecessors, successor};
use quorate_invoice::id;
use quorate_node_common::shared::status::ApiError;
use quorate_node_driver::record::replica::history::{call_keys, id_key, marker_key};
use quorate_protocol::prospect::{IdState, judge_refund};
use quorate_protocol::wire::{FailureEvidence, PaymentOutcome, ProspectKind};
use quorate_protocol::{Rules, TxId, Value};

use super::facts::Viewer;
use super::resolve::{InState, is_known, kind_of};

/// The values that were requested or decided under an id.
fn values(id: &IdState) -> impl Iterator<Item = Value> {
    let requested = id.requests.iter().flat_map(|request| &request.value);
    let decided = id.ballots.iter().flat_map(|ballot| &ballot.value);
    let all = decided.chain(requested);
    all.filter_map(|value| Value::try_from(value).ok())
}

/// The ids whose payment markers an id has or may get. All payments with one marker are the same.
fn markers(rules: &Rules, id: &IdState) -> BTreeSet<TxId> {
    let repeated = values(id).filter_map(|value| rules.payment(&value)?.again);
    repeated.chain([id.tx_id.clone()]).collect()
}

/// The first payment of a line of replacements.
fn original(rules: &Rules, tx_id: &TxId) -> TxId {
    let earliest = predecessors(rules, tx_id).last();
    earliest.unwrap_or_else(|| tx_id.clone())
}

/// The ids that may be the same payment as one with these markers.
fn candidates(engine: &Engine, tx_id: &TxId, markers: &BTreeSet<TxId>) -> BTreeSet<TxId> {
    let state = engine.state();
    let rules = state.rules();
    let mut found = markers.clone();
    // The state forgets an ended request, so each row includes the first id that it does not know.
    let mut add_row = |row: &mut dyn Iterator<Item = TxId>| {
        for id in row {
            let is_last = state.requested(&id).is_none() && state.ballots_of(&id).is_empty();
            found.insert(id);
            if is_last {
                break;
            }
        }
    };
    if rules.settlement().attempts().is_some() {
        let next = |id: &TxId| TxId::new(&successor(id)).ok();
        add_row(&mut std::iter::successors(
            Some(original(rules, tx_id)),
            next,
        ));
    }
    if !rules.settlement().shares_markers() {
        return found;
    }
    for first in markers {
        let numbered = |number: u32| TxId::new(&format!("{first}.{number}")).ok();
        add_row(&mut (2..).map_while(numbered));
    }
    // A program can repeat a payment under any id.
    let repeats = |value: &Value| {
        let again = rules.payment(value).and_then(|payment| payment.again);
        again.is_some_and(|first| markers.contains(&first))
    };
    for (id, requested) in state.requests() {
        if requested.all.iter().any(|request| repeats(&request.value)) {
            found.insert(id.clone());
        }
    }
    for ballot in state.unfinished() {
        if ballot.counts().keys().any(|value| repeats(value)) {
            found.insert(ballot.tx_id.user_id());
        }
    }
    found
}

/// The decided payments that have one of these markers. Releases before 0.4.0 have not indexed
/// markers, so this includes the payments that do the same as one of the id's values.
fn decided_alike(viewer: &Viewer<'_>, id: &IdState, markers: &BTreeSet<TxId>) -> Vec<TxId> {
    let Some(format) = viewer.rules.settlement().payments() else {
        return Vec::new();
    };
    let actions = values(id).map(|value| viewer.rules.action(&id.tx_id, &value));
    let keys = actions.flat_map(|action| call_keys(&*format, &action));
    let keys = keys.chain(markers.iter().map(marker_key));
    let decided = keys.flat_map(|key| viewer.node.kept.decided_for(&key));
    decided.map(|ballot| ballot.user_id()).collect()
}

/// The outcomes of an id's repetitions and replacements.
async fn relatives(viewer: &mut Viewer<'_>, id: &IdState) -> Result<Vec<PaymentOutcome>, ApiError> {
    let rules = viewer.rules.clone();
    let own_markers = markers(&rules, id);
    let tx_id = id.tx_id.clone();
    let wanted = own_markers.clone();
    let decided = decided_alike(viewer, id, &own_markers);
    let found = viewer.node.look(move |engine| {
        let mut all = candidates(engine, &tx_id, &wanted);
        all.extend(decided);
        all.remove(&tx_id);
        Vec::from_iter(all.iter().map(|other| InState::of(engine, other, None)))
    });
    let found = found.await?;
    viewer.catch_up().await?;
    let mut outcomes = Vec::new();
    for mut other in found {
        let outcome = other.own_outcome(viewer);
        let other = other.id();
        let is_same_payment = !markers(&rules, other).is_disjoint(&own_markers)
            || original(&rules, &other.tx_id) == original(&rules, &id.tx_id);
        if is_same_payment && is_known(&outcome) {
            outcomes.push(outcome);
        }
    }
    Ok(outcomes)
}

/// An id that is open or decided, and that somebody may have meant by an id which nobody has
/// requested. It differs in letter case or leading zeros, or it has a payee in front.
async fn similar_id(viewer: &mut Viewer<'_>, tx_id: &TxId) -> Result<Option<String>, ApiError> {
    let typed = id::folded(tx_id.as_str());
    let mut all = viewer.node.kept.decided_for(&id_key(tx_id.as_str()));
    all.extend(TxId::new(&typed).ok());
    let tx_id = tx_id.clone();
    let found = viewer.node.look(move |engine| {
        let is_similar = |other: &&TxId| {
            let number = other.as_str().rsplit("::").next().unwrap_or_default();
            id::folded(other.as_str()) == typed || id::folded(number) == typed
        };
        let open = engine.state().requests().map(|(other, _)| other);
        all.extend(open.filter(is_similar).cloned());
        all.retain(|other| *other != tx_id);
        Vec::from_iter(all.iter().map(|other| InState::of(engine, other, None)))
    });
    let found = found.await?;
    viewer.catch_up().await?;
    let mut outcomes = found.into_iter().map(|mut other| other.own_outcome(viewer));
    let alive = outcomes.find(|other| is_known(other) && kind_of(other) != ProspectKind::Never);
    Ok(alive.map(|other| other.tx_id))
}

/// Adds to the prospect of an id that has ended for good whether it may be refunded.
pub(super) async fn check(
    viewer: &mut Viewer<'_>,
    id: &IdState,
    outcome: &mut PaymentOutcome,
) -> Result<(), ApiError> {
    let relatives = relatives(viewer, id).await?;
    let similar = match outcome.digest.is_empty() {
        true => similar_id(viewer, &id.tx_id).await?,
        false => None,
    };
    let Some(prospect) = &mut outcome.prospect else {
        return Ok(());
    };
    prospect.related_tx_id = similar.unwrap_or_default();
    for relative in relatives {
        if kind_of(&relative) != ProspectKind::Never {
            prospect.related_tx_id = relative.tx_id;
        } else if relative.failure() != FailureEvidence::Proven {
            prospect.observed_tx_id = relative.tx_id;
        }
    }
    // The claims show only what this trustee has approved there, so only that account's own node
    // can clear an account.
    if let Some(claims) = &viewer.node.claims {
        let markers = markers(&viewer.rules, id);
        let mut holders = markers.iter().filter_map(|id| claims.holding_account(id));
        prospect.other_account = holders.next().unwrap_or_default();
        prospect.unchecked_accounts = claims.accounts().into_iter().skip(1).collect();
    }
    judge_refund(outcome);
    Ok(())
}
