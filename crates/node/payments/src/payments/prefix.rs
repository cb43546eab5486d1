//! Implements `MatchRows`: finds the requests of any age under an id prefix, and resolves their payees
//! and assets. [`quorate_invoice::rows`] then matches them to a file's rows.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, LazyLock};

use quorate_engine::Engine;
use quorate_invoice::id::{self, Prefix};
use quorate_invoice::rows::{Earlier, Line, Match, Progress, match_rows};
use quorate_node_common::shared::status::{ApiError, shutting_down};
use quorate_protocol::payment::{Address, Token, Transfer};
use quorate_protocol::wire::request_item::What;
use quorate_protocol::wire::{MatchRowsRequest, MatchRowsResponse, RequestAct, RowMatch};
use quorate_protocol::{TxId, Value};

use super::Assessor;
use super::book::spellings;
use super::facts::Viewer;

/// So many rows or ids are read before the node's other tasks get their turn.
const STEP: usize = 200;

/// A payee and an asset. A row that cannot be read is in no group, and its review says why.
type Group = Option<(Address, Token)>;

/// An address, an amount and a chain memo.
type Paid = Option<(Address, u128, String)>;

/// A row or a request.
type Resolved = Line<Group, Paid>;

fn resolve(viewer: &Viewer<'_>, id: String, value: Option<Value>) -> Resolved {
    let transfer = value.and_then(|it| viewer.rules.payment(&it)?.transfer());
    let split = |Transfer {
                     payee,
                     token,
                     units,
                     memo,
                 }| {
        // The least of a payee's current and former addresses stands for all of them.
        let all = viewer.book.other_addresses(&payee).into_iter();
        (
            (all.fold(payee.clone(), Ord::min), token),
            (payee, units, memo),
        )
    };
    let (group, value) = transfer.map(split).unzip();
    Line { id, group, value }
}

/// A value that was requested under an id.
struct Found {
    progress: Progress,
    opened_ms: u64,
    value: Value,
    /// Whether this trustee has made the request, and whether it has approved it.
    is_own: bool,
    is_approved: bool,
}

/// What is decided or open under an id.
fn live(engine: &Engine, tx_id: &TxId) -> Vec<Found> {
    let (state, own) = (engine.state(), engine.node_id());
    let open = state.requested(tx_id).into_iter().flat_map(|it| &it.all);
    let open = Vec::from_iter(open.map(|it| {
        let is_approved = it.answer_of(own) == RequestAct::Approve;
        let progress = if is_approved {
            Progress::Approved
        } else {
            Progress::Open
        };
        Found {
            progress,
            opened_ms: it.opened_ms,
            value: it.value.clone(),
            is_own: it.by == *own,
            is_approved,
        }
    }));
    let decided = || {
        let ballot = state.view_of_any_age(&state.ballots_of(tx_id).pop()?)?;
        Some(vec![Found {
            progress: Progress::Decided,
            opened_ms: ballot.opened_ms,
            value: Value::try_from(&ballot.value?).ok()?,
            is_own: open.iter().any(|it| it.is_own),
            is_approved: open.iter().any(|it| it.is_approved),
        }])
    };
    state.is_used(tx_id).then(decided).flatten().unwrap_or(open)
}

/// Adds what the ended requests of the same id say.
fn add_ended(viewer: &Viewer<'_>, tx_id: &TxId, found: &mut Vec<Found>) {
    let own = viewer.node.own.to_string();
    for ended in viewer.closed(tx_id) {
        let Some(Ok(value)) = ended.value.as_ref().map(Value::try_from) else {
            continue;
        };
        let (is_own, is_approved) = (ended.requested_by == own, ended.approved_by.contains(&own));
        match found.first_mut() {
            None => found.push(Found {
                progress: Progress::Ended,
                opened_ms: ended.opened_ms,
                value,
                is_own,
                is_approved,
            }),
            Some(it) if it.progress == Progress::Decided && it.value == value => {
                // The oldest request comes last, and its trustee has chosen the spelling.
                it.is_own = is_own;
                it.is_approved |= is_approved;
            }
            Some(it) => it.is_own &= is_own,
        }
    }
}

/// The requests under a prefix that can match one of the rows, oldest first.
async fn under(
    viewer: &mut Viewer<'_>,
    prefix: &str,
    rows: &[Resolved],
) -> Result<Vec<Earlier<Group, Paid>>, ApiError> {
    let (start, book) = (id::batch_start(prefix), viewer.book.clone());
    // Most spellings of a prefix have no requests, and then need none of these maps.
    let by_id =
        LazyLock::new(|| HashMap::<_, _>::from_iter(rows.iter().map(|it| (&*it.id, &it.group))));
    let groups = LazyLock::new(|| BTreeSet::from_iter(rows.iter().flat_map(|it| &it.group)));
    let names = LazyLock::new(|| {
        let mut names = HashMap::<_, Vec<_>>::new();
        for (name, address) in book.all_names() {
            names.entry(address).or_default().extend(spellings(name));
        }
        names
    });
    let prefix_of = |it: &Resolved, is_own| {
        let ((_, token), (payee, ..)) = (
            it.group.as_ref().filter(|it| groups.contains(it))?,
            it.value.as_ref()?,
        );
        let assets = Vec::from_iter(book.assets().filter(|it| it.token == *token));
        let assets = assets
            .iter()
            .flat_map(|it| it.alias.into_iter().chain([&*it.symbol]));
        let assets = Vec::from_iter(assets.chain(token.iter().map(Address::as_str)));
        let names = Vec::from_iter(names.get(payee).into_iter().flatten().map(String::as_str));
        id::prefix_of(
            it.id.strip_prefix(&start)?,
            (payee.as_str(), &names),
            &assets,
            is_own,
        )
    };

    // An id moves from memory to `log.db`, so this order misses none.
    let wanted = start.clone();
    let in_memory = move |engine: &Engine| {
        let ballots = engine.state().ballots().map(|it| &it.tx_id);
        let all = engine.state().requests().map(|it| it.0).chain(ballots);
        BTreeSet::from_iter(all.filter(|it| it.as_str().starts_with(&wanted)).cloned())
    };
    let mut recent = viewer.node.look(in_memory).await?;
    viewer.catch_up().await?;
    let ended = viewer
        .unkept
        .iter()
        .filter(|it| it.tx_id.starts_with(&start));
    recent.extend(ended.flat_map(|it| TxId::new(&it.tx_id)));
    let (mut after, mut all) = (start.clone(), Vec::new());
    loop {
        let mut ids = viewer.node.kept.ids_after(&after, &start, STEP);
        after = ids.last().map_or(after, TxId::to_string);
        recent.retain(|it| ids.binary_search(it).is_err());
        if ids.is_empty() {
            ids.extend(std::iter::from_fn(|| recent.pop_first()).take(STEP));
        }
        if ids.is_empty() {
            all.sort_by_key(|it: &(u64, _)| it.0);
            return Ok(all.into_iter().map(|it| it.1).collect());
        }
        for (tx_id, mut found) in ids.iter().zip(viewer.look_up(&ids, live).await?) {
            add_ended(viewer, tx_id, &mut found);
            for it in found {
                let mut line = resolve(viewer, tx_id.to_string(), Some(it.value));
                let prefix = match by_id.get(tx_id.as_str()) {
                    Some(group) => {
                        // If a row's own id pays somebody else, the row's review must say so.
                        line.group.clone_from(group);
                        Some(Prefix::Same)
                    }
                    None => prefix_of(&line, it.is_own),
                };
                let Some(prefix) = prefix else { continue };
                let earlier = Earlier {
                    line,
                    progress: it.progress,
                    prefix,
                    is_own: it.is_own,
                    is_approved: it.is_approved,
                };
                all.push((it.opened_ms, earlier));
            }
        }
    }
}

/// Clients before release 0.3.0 read only the first three fields, which therefore name a guess too.
fn row_match(found: Match) -> RowMatch {
    let Some(guess) = found.guess else {
        return RowMatch {
            tx_id: found.id,
            requested: found.is_requested,
            similar_tx_id: found.rival.unwrap_or_default(),
            ..RowMatch::default()
        };
    };
    let (tx_id, similar_tx_id) = match guess.is_approvable {
        true => (guess.id.clone(), String::new()),
        false => (found.id.clone(), guess.id.clone()),
    };
    RowMatch {
        tx_id,
        requested: found.is_requested || guess.is_approvable,
        similar_tx_id,
        guessed_tx_id: guess.id,
        further_tx_id: found.id,
    }
}

/// Answers `MatchRows`: it finds the earlier requests that the rows of a file stand for.
pub async fn find(
    node: &Arc<Assessor>,
    request: MatchRowsRequest,
) -> Result<MatchRowsResponse, ApiError> {
    let (mut viewer, mut rows) = (Viewer::lenient(node).0, Vec::new());
    for item in request.items {
        let value = match &item.what {
            Some(What::Order(order)) => viewer.book.encode(&viewer.rules, order).ok(),
            _ => None,
        };
        rows.push(resolve(&viewer, item.tx_id, value));
        if rows.len() % STEP == 0 {
            tokio::task::yield_now().await;
        }
    }
    let (lower, prefix) = (request.id_prefix.to_lowercase(), request.id_prefix);
    let mut earlier = under(&mut viewer, &prefix, &rows).await?;
    // `March` is another prefix than `march`, but hardly on purpose.
    let first = format!("{lower:.1}");
    let capitalised = lower.replacen(&first, &first.to_uppercase(), 1);
    for other in BTreeSet::from([lower.to_uppercase(), capitalised, lower]) {
        if other != prefix {
            let found = under(&mut viewer, &other, &rows).await?.into_iter();
            let certain = found.filter(|request| request.prefix != Prefix::Doubtful);
            earlier.extend(certain.map(|request| Earlier {
                prefix: Prefix::Doubtful,
                is_approved: false,
                ..request
            }));
        }
    }
    let matched = tokio::task::spawn_blocking(move || {
        Vec::from_iter(match_rows(&rows, &earlier).into_iter().map(row_match))
    });
    let matches = matched.await.map_err(|_| shutting_down())?;
    Ok(MatchRowsResponse { matches })
}
