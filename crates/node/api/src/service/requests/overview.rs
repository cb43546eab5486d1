//! Implements `GetOverview`. The open requests come from the state in memory. `money` has the balances
//! that the node has last read, and `past` has what it has last found in the search index. Both renew
//! their data in the background, so the call waits neither for a chain nor for a long scan.

mod money;
mod past;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use quorate_engine::{Engine, Funding};
use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_node_payments::payments::book::Book;
use quorate_node_payments::payments::facts::{Facts, Viewer};
use quorate_node_payments::payments::item::Item;
use quorate_node_payments::payments::sums::{self, Sums};
use quorate_protocol::TxId;
use quorate_protocol::ballot::Ballot;
use quorate_protocol::request::Request;
use quorate_protocol::wire::{
    AttentionReason, BallotState, GetOverviewRequest, GetOverviewResponse, Payment, PaymentGroup,
    PaymentStage, RequestAct, RunId,
};

use self::money::{Needs, Shortage};
use super::list::Entry;
use super::runs::blocking;
use crate::service::Api;

const MOST_PERIODS: usize = 24;

/// How many groups the response has for each reason.
const MOST_GROUPS: usize = 20;

/// A request that lacks approvals needs attention for so long before it expires.
const EXPIRING_MS: u64 = 2 * 24 * 3_600_000;

/// What the calls remember.
#[derive(Default)]
pub(crate) struct Overview {
    readings: money::Readings,
    past: past::Past,
}

/// An open request that the overview counts or lists.
struct Row {
    tx_id: TxId,
    entry: Entry,
    reason: AttentionReason,
    /// Whether it needs attention or is the caller's own.
    is_listed: bool,
    is_committed: bool,
}

/// What the engine says of the payments that have not ended.
#[derive(Default)]
struct Open {
    /// The number of all open requests, including those that have no row.
    requests: usize,
    rows: Vec<Row>,
    /// The payments that direct votes have decided, and that the chain has not made yet.
    decided: Vec<Item>,
    shortages: Vec<Shortage>,
}

fn is_expiring(request: &Request, now_ms: u64) -> bool {
    // A request with a short lifetime would otherwise need attention from its first moment.
    let half_ms = request.expires_ms.saturating_sub(request.opened_ms) / 2;
    request.expires_ms.saturating_sub(now_ms) < EXPIRING_MS.min(half_ms)
}

/// The chain has already executed the nonces below `next_nonce`.
fn open(engine: &Engine, caller: &str, now_ms: u64, next_nonce: u64) -> Open {
    let state = engine.state();
    // The balance already lacks such a payment, so it must not count again.
    let is_executed = |ballot: &Ballot| {
        let mut reserved = ballot.reservation.iter();
        reserved.any(|reserved| reserved.nonce < next_nonce)
    };
    let mut open = Open::default();
    for (tx_id, requested) in state.requests() {
        open.requests += requested.all.len();
        for (at, request) in requested.all.iter().enumerate() {
            let release = requested.release.as_ref();
            let release = release.filter(|release| release.digest == request.digest);
            let funding = release.and_then(|release| engine.funding(&release.ballot));
            let mut answers = request.answers.values();
            let reason = match (funding, release) {
                (Some(Funding::Short { .. }), _) => AttentionReason::ShortOfMoney,
                (_, Some(_)) => AttentionReason::Unspecified,
                _ if answers.any(|answer| answer.act == RequestAct::Decline) => {
                    AttentionReason::Declined
                }
                _ if is_expiring(request, now_ms) => AttentionReason::Expiring,
                _ => AttentionReason::Unspecified,
            };
            open.shortages.extend(funding.and_then(Shortage::of));
            let is_committed = match release {
                Some(release) => !state.ballot(&release.ballot).is_some_and(is_executed),
                None => request.answer_of(engine.node_id()) == RequestAct::Approve,
            };
            let is_listed = reason != AttentionReason::Unspecified
                || engine.maker_of(tx_id, request) == Some(caller);
            if is_listed || is_committed {
                open.rows.push(Row {
                    tx_id: tx_id.clone(),
                    entry: Entry::Request(requested.clone(), at),
                    reason,
                    is_listed,
                    is_committed,
                });
            }
        }
    }
    for ballot in state.unfinished() {
        if ballot.state == BallotState::Submitted
            && ballot.requested.is_none()
            && !is_executed(ballot)
            && let Some(value) = &ballot.value
        {
            let attachment = ballot.attachment.clone();
            let item = Item::new(ballot.tx_id.user_id(), value.clone(), attachment);
            open.decided.push(item);
        }
    }
    open
}

/// Rows that stand alike, while they are added up.
struct Group<First> {
    reason: AttentionReason,
    run: Option<RunId>,
    first: First,
    count: u32,
    sums: Sums,
}

impl<First> Group<First> {
    fn new(reason: AttentionReason, run: Option<RunId>, first: First) -> Self {
        Self {
            reason,
            run,
            first,
            count: 0,
            sums: Sums::default(),
        }
    }

    /// Adds a row with these movements.
    fn add(&mut self, book: &Book, stage: PaymentStage, movements: &str) {
        self.count += 1;
        for movement in sums::read(book, movements) {
            self.sums.add(stage.into(), movement);
        }
    }

    fn described(&self, book: &Book, first: Payment) -> PaymentGroup {
        PaymentGroup {
            reason: self.reason.into(),
            run: self.run.clone(),
            run_name: String::new(),
            count: self.count,
            first: Some(Payment {
                calls: Vec::new(),
                attachment: None,
                ..first
            }),
            sums: self.sums.named(book),
        }
    }
}

/// The id and the digest of an open request.
type Name = (TxId, [u8; 32]);

/// The answers that keep the rows of a run apart. One row can then say for its whole group who has
/// declined and why, or who is missing.
fn answers(request: &Request, reason: AttentionReason) -> Vec<(&str, &str)> {
    let wanted = match reason {
        AttentionReason::Declined => RequestAct::Decline,
        AttentionReason::ShortOfMoney => return Vec::new(),
        _ => RequestAct::Approve,
    };
    let all = request.answers.iter();
    let given = all.filter(|(_, answer)| answer.act == wanted);
    Vec::from_iter(given.map(|(by, answer)| (by.as_str(), answer.reason.as_str())))
}

/// Groups the listed rows, oldest first, and adds up what is committed.
fn add_up(api: &Api, book: &Book, mut open: Open) -> (Vec<Group<Name>>, Needs) {
    let rules = api.node.rules.get();
    let mut needs = Needs::new(&open.shortages);
    for item in &open.decided {
        needs.commit(book, &sums::write(&rules, item));
    }
    open.rows.sort_by_key(|row| row.entry.opened_ms());
    let mut known = HashMap::new();
    let mut groups = Vec::new();
    let mut movements = api.inbox.movements(open.requests);
    for row in &open.rows {
        let Some(request) = row.entry.request() else {
            continue;
        };
        let write = || sums::write(&rules, &row.entry.item(&row.tx_id));
        let moved = &*movements.entry(request.digest).or_insert_with(write);
        if row.is_committed {
            needs.commit(book, moved);
        }
        if !row.is_listed {
            continue;
        }
        let answers = answers(request, row.reason);
        let key = (row.reason, request.by.as_str(), request.expires_ms, answers);
        let at = *known.entry(key).or_insert_with(|| {
            let run = RunId {
                requested_by: request.by.to_string(),
                expires_ms: request.expires_ms,
            };
            let first = (row.tx_id.clone(), request.digest);
            groups.push(Group::new(row.reason, Some(run), first));
            groups.len() - 1
        });
        groups[at].add(book, PaymentStage::Open, moved);
    }
    (groups, needs)
}

/// Keeps the first groups of each reason.
fn shorten<First>(groups: &mut Vec<Group<First>>) {
    let mut counts = BTreeMap::<_, usize>::new();
    groups.retain(|group| {
        let count = counts.entry(group.reason).or_default();
        *count += 1;
        *count <= MOST_GROUPS
    });
}

/// Describes each group by its first row, unless that has ended meanwhile.
async fn describe(
    viewer: &Viewer<'_>,
    groups: Vec<Group<Name>>,
) -> Result<Vec<PaymentGroup>, ApiError> {
    let names = Vec::from_iter(groups.iter().map(|group| group.first.clone()));
    let found = viewer.look_up(&names, |engine, (tx_id, digest)| {
        let request = engine.state().requested(tx_id)?.of_digest(digest)?;
        Some(Facts::of_request(engine, tx_id, request))
    });
    let found = groups.iter().zip(found.await?);
    Ok(Vec::from_iter(found.filter_map(|(group, facts)| {
        let first = viewer.payment(&group.first.0, facts?);
        Some(group.described(&viewer.book, first))
    })))
}

/// A run whose label cannot be read stays without a name, because its payments matter more.
fn add_names(api: &Api, groups: &mut [PaymentGroup]) {
    let cluster_id = api.node.rules.get().cluster_id();
    for group in groups {
        if let Some(run) = &group.run
            && let Ok(Some(label)) = api.storage.runs.label(cluster_id, run, false)
        {
            group.run_name = label.name;
        }
    }
}

pub(super) async fn get(
    api: &Api,
    caller: String,
    wanted: GetOverviewRequest,
) -> Result<GetOverviewResponse, ApiError> {
    let starts_ms = wanted.period_starts_ms;
    if starts_ms.len() > MOST_PERIODS || !starts_ms.is_sorted_by(|one, next| one < next) {
        let why = format!("must be at most {MOST_PERIODS} times in ascending order");
        return Err(invalid("period_starts_ms", why));
    }
    let assessor = &api.services.assessor;
    let viewer = Viewer::new(assessor)?;
    let pays = viewer.rules.settlement().payments().is_some();
    let now_ms = api.node.clock.wall_ms();
    let next_nonce = assessor.chain.report().map_or(0, |chain| chain.next_nonce);
    let mut overview = GetOverviewResponse::default();

    let present = async {
        let look = move |engine: &Engine| open(engine, &caller, now_ms, next_nonce);
        let open = api.look(look).await?;
        let node = api.clone();
        let book = viewer.book.clone();
        let (mut groups, needs) = blocking(move || Ok(add_up(&node, &book, open))).await?;
        if pays {
            money::renew(api, &viewer.book, &needs, next_nonce, wanted.renew_balances).await;
        }
        for group in &groups {
            match group.reason {
                AttentionReason::Unspecified => overview.own_payments += group.count,
                _ => overview.attention_payments += group.count,
            }
        }
        shorten(&mut groups);
        Ok::<_, ApiError>((describe(&viewer, groups).await?, needs))
    };
    let past = async {
        // A cluster that decides plain values keeps no index between searches.
        match pays && !starts_ms.is_empty() {
            true => past::latest(api, Arc::clone(&viewer.book), starts_ms).await,
            false => Ok(past::Latest::default()),
        }
    };
    let ((mut groups, needs), past) = tokio::try_join!(present, past)?;

    groups.extend(past.found.groups);
    groups.sort_by_key(|group| group.reason);
    let node = api.clone();
    let named = blocking(move || {
        add_names(&node, &mut groups);
        Ok(groups)
    });
    let is_own = |group: &PaymentGroup| group.reason() == AttentionReason::Unspecified;
    (overview.own, overview.attention) = named.await?.into_iter().partition(is_own);
    overview.attention_payments += past.found.payments;
    overview.periods = past.found.periods;
    overview.history_lags = past.lags;
    overview.caveats = past.found.caveats;
    let doubt = api.node.reports.doubt();
    overview.caveats.extend(doubt.map(str::to_owned));
    if pays {
        overview.assets = money::positions(api, &viewer.book, &needs);
    }
    Ok(overview)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_groups_of_one_reason_hide_no_other_reason() {
        let group = |reason| Group::new(reason, None, ());
        let mut groups = Vec::from_iter((0..50).map(|_| group(AttentionReason::Expiring)));
        groups.push(group(AttentionReason::Declined));
        shorten(&mut groups);
        assert_eq!(groups.len(), MOST_GROUPS + 1);
        assert_eq!(groups[MOST_GROUPS].reason, AttentionReason::Declined);
    }
}
