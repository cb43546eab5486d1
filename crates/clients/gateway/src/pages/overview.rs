//! The parts of the first page beside the inbox: the balances, what needs attention, the caller's own
//! requests, and the sums paid in each month. An account whose node gives no overview keeps its inbox.

mod attention;
mod chart;

use axum::http::StatusCode;
use maud::{Markup, html};
use quorate_protocol::wire::{
    AssetPosition, GetOverviewRequest, GetOverviewResponse, StandingKind,
};

pub(super) use self::attention::{attention, own_requests, summary};
pub(super) use self::chart::months;
use super::accounts::{LIST_GRACE, ask_all};
use super::words::{amount, badge};
use super::{View, problem};
use crate::error::Problem;

pub(super) const METHOD: &str = "RequestService/GetOverview";

/// How many months the chart has.
const MONTHS: usize = 6;

/// An account with up to so many assets also shows those that it lacks.
const MOST_ALWAYS_SHOWN: usize = 3;

const MINUTE_MS: u64 = 60_000;

/// What one account's node has answered.
pub(super) type Answer = Result<GetOverviewResponse, Problem>;

/// An account with its answer.
pub(super) type Account<'a> = (&'a View, &'a Answer);

/// When the months of the chart begin in the reader's time zone, oldest first.
fn month_starts(view: &View) -> Vec<u64> {
    let zone = &view.frame.zone;
    let this = zone.start_of_month(view.rules.server_time_ms);
    let before = |start_ms: &u64| Some(zone.start_of_month(start_ms.checked_sub(1)?));
    let mut all = Vec::from_iter(std::iter::successors(Some(this), before).take(MONTHS));
    all.reverse();
    all
}

/// The question to each account's node.
pub(super) fn ask(views: &[View]) -> impl Future<Output = Vec<Answer>> + use<> {
    let questions = Vec::from_iter(views.iter().map(|view| {
        let node = view.node.clone();
        let fresh = view.fresh;
        let request = GetOverviewRequest {
            period_starts_ms: month_starts(view),
            renew_balances: fresh,
        };
        async move { Ok(node.look(METHOD, request, fresh).await?.0) }
    }));
    ask_all(views[0].fresh.then_some(LIST_GRACE), questions)
}

/// The overviews that the nodes have given.
fn answered<'a>(all: &[Account<'a>]) -> Vec<(&'a View, &'a GetOverviewResponse)> {
    let with_overview = |&(view, answer): &Account<'a>| Some((view, answer.as_ref().ok()?));
    all.iter().filter_map(with_overview).collect()
}

/// Whether an account can pay. The banner of every page says what follows if it cannot.
fn ability(view: &View, is_short: bool) -> Markup {
    let kind = view.policy.standing.as_ref().map(|it| it.kind());
    match kind.unwrap_or_default() {
        _ if view.rules.may_be_outdated => badge("bad", "Out of reach"),
        StandingKind::CanPay if is_short => badge("bad", "Short of money"),
        StandingKind::CanPay => badge("good", "Can pay"),
        StandingKind::CannotPay => badge("bad", "Cannot pay now"),
        StandingKind::CutOff => badge("bad", "May not be able to pay"),
        StandingKind::Delayed => badge("warn", "Pays with a delay"),
        StandingKind::Unspecified => badge("", "Not known whether it can pay"),
    }
}

fn position(asset: &AssetPosition) -> Markup {
    let sum = |figure: &str| amount(figure, &asset.asset, &asset.token);
    let has_commitments = asset.committed != "0";
    html! {
        li {
            @if asset.balance.is_empty() {
                strong .faint { (asset.asset) " not known" }
                small { "The balance has not been read." @if has_commitments { " " (sum(&asset.committed)) " is committed." } }
            } @else if asset.available.is_empty() {
                strong .faint { (asset.asset) " is being read" }
                small { "The balance was " (sum(&asset.balance)) ", but payments may have been made since." }
            } @else {
                strong .bad[asset.available.starts_with('-')] { (sum(&asset.available)) }
                @if has_commitments { small { (sum(&asset.balance)) " less " (sum(&asset.committed)) " committed" } }
                @else { small { "Nothing is committed" } }
            }
        }
    }
}

/// An asset that the account neither has nor needs would only take room.
fn is_idle(asset: &AssetPosition) -> bool {
    asset.balance == "0" && asset.committed == "0"
}

fn card(view: &View, answer: &Answer) -> Markup {
    let assets = answer.iter().flat_map(|overview| &overview.assets);
    let has_many = assets.clone().count() > MOST_ALWAYS_SHOWN;
    let mut shown = Vec::from_iter(assets.clone().filter(|asset| !has_many || !is_idle(asset)));
    if shown.is_empty() {
        shown.extend(assets.take(1));
    }
    let read = shown.iter().filter(|asset| !asset.balance.is_empty());
    // With its seconds, the time would change the page at every refresh.
    let oldest_ms = read
        .map(|asset| asset.read_ms / MINUTE_MS * MINUTE_MS)
        .min();
    html! {
        section .card {
            div .caption {
                h2 { @if view.accounts.is_empty() { "Available to pay" } @else { "Available on " (view.node.account) } }
                (ability(view, shown.iter().any(|asset| !asset.to_deposit.is_empty())))
                @if let Some(time_ms) = oldest_ms { small { "as of " (view.time(time_ms)) } }
            }
            @match answer {
                Ok(_) => ul { @for asset in &shown { (position(asset)) } },
                Err(why) if why.status == StatusCode::NOT_IMPLEMENTED => p .small {
                    "This account's overview appears once your operator has upgraded Quorate. Until then, see its "
                    a href=(view.top("./balances")) { "balances" } "."
                },
                Err(why) => div .small { "The overview could not be read. " (problem::brief(why)) },
            }
        }
    }
}

/// Each account's balances, less what is committed.
pub(super) fn balances(all: &[Account<'_>]) -> Markup {
    html! {
        div #available data-live {
            @for (view, answer) in all.iter().filter(|(view, _)| view.pays()) { (card(view, answer)) }
        }
    }
}
