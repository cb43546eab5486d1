//! The list of ballots, newest first, with a search and a filter by state.

use axum::extract::Query;
use maud::{Markup, html};
use quorate_protocol::ballot::{STATES, is_final, state_name};
use quorate_protocol::wire::{Ballot, ListRequest, ListResponse};
use serde::Deserialize;

use super::words::{ballot_url, choice, moment, outcome, state, table};
use super::{Page, View};
use crate::error::Problem;

const PAGE_SIZE: u32 = 50;

/// The filter for all states that are not final.
const OPEN: &str = "open";

#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Filter {
    pub(super) state: String,
    pub(super) q: String,
    pub(super) after: String,
}

pub(super) async fn page(mut view: View, Query(filter): Query<Filter>) -> Page {
    let wanted = STATES
        .into_iter()
        .filter(|it| filter.state == state_name(*it) || filter.state == OPEN && !is_final(*it));
    let (states, text): (Vec<_>, _) = (wanted.map(i32::from).collect(), filter.q.trim());
    if states.is_empty() && !filter.state.is_empty() {
        return Err(Problem::invalid(format!(
            "{} is not a valid ballot state",
            filter.state
        )));
    }
    let request = ListRequest {
        states,
        page_size: PAGE_SIZE,
        page_token: filter.after.clone(),
        tx_id_contains: text.to_owned(),
    };
    let mut list: ListResponse = view.look("VoteService/List", request).await?;
    if list.ballots.is_empty() && !text.is_empty() && filter.state.is_empty() {
        // One call searches only a part of the history, but a whole id is found at any age.
        list.ballots.extend(view.ballot(text).await);
    }
    // The node has checked all of these.
    let first = format!("./ballots?state={}&q={text}", filter.state);
    let main = html! {
        form role="search" action="./ballots" {
            label { "Transaction" input type="search" name="q" value=(text) placeholder="a part of its tx_id"; }
            label {
                "State"
                select name="state" {
                    option value="" { "any" }
                    @for name in [OPEN].into_iter().chain(STATES.map(state_name)) {
                        option selected[filter.state == name] { (name) }
                    }
                }
            }
            button { "Search" }
        }
        p #counts data-live {
            @for count in view.info.iter().flat_map(|info| &info.ballots) {
                a href={ "./ballots?state=" (state_name(count.state())) } { (state(count.state())) " " (count.count) }
            }
        }
        div #ballots data-live {
            @if !list.ballots.is_empty() {
                (table(["Transaction", "State", "Votes", "Value", "Reason", "Opened"], list.ballots.iter().map(row)))
            } @else if !list.next_page_token.is_empty() {
                p .notice { "None of the 20,000 ballots searched so far matches. Older ballots may match." }
            } @else if text.is_empty() && filter.state.is_empty() {
                p .notice { "No ballot has been opened yet. A ballot opens with its first " a href="./vote" { "vote" } "." }
            } @else {
                p .notice { "No ballot matches." }
            }
            p .actions {
                @if !filter.after.is_empty() { a .button href=(first) { "Newest" } }
                @if !list.next_page_token.is_empty() {
                    a #older .button href={ (first) "&after=" (list.next_page_token) } { "Older" }
                }
            }
        }
    };
    view.show("Ballots", &main)
}

fn row(ballot: &Ballot) -> (&'static str, [Markup; 6]) {
    let rules = ballot.rules.clone().unwrap_or_default();
    let leading = ballot.tally.first().cloned().unwrap_or_default();
    let value = choice(
        rules.encoding(),
        ballot.value.as_ref().or(leading.value.as_ref()),
    );
    let cells = [
        html! { a href=(ballot_url(&ballot.tx_id)) { (ballot.tx_id) } },
        html! { (state(ballot.state())) (outcome(ballot.failure(), ballot.undone_ms)) },
        html! { @if rules.threshold > 0 { span .whole { (leading.count) " / " (rules.threshold) } } },
        html! { (format!("{value:.40}")) @if value.chars().count() > 40 { "…" } },
        html! { span title=(ballot.reason) { (ballot.reason) } },
        moment(ballot.opened_ms),
    ];
    (
        if ballot.violations.iter().any(|it| it.proven) {
            "bad"
        } else {
            ""
        },
        cells,
    )
}
