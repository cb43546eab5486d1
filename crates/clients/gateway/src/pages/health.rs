//! The health page: the node's alerts, its stores, and the account on the chain.

use maud::{Markup, html};
use quorate_invoice::amount::ether;
use quorate_protocol::wire::{
    AccountStanding, Ballot, BallotState, ChainStatus, Condition, FiringAlert, InfoResponse,
    ListRequest, ListResponse, StandingKind,
};

use super::words::{badge, ballot_url, for_operators, moment, span, table, technical};
use super::{Page, View};

const WEI_IN_GWEI: u128 = 1_000_000_000;

/// The short summary in the header of every page.
pub(super) fn at_a_glance(info: &InfoResponse) -> Markup {
    let firing = info
        .alerts
        .iter()
        .filter(|alert| alert.severity != "info")
        .count();
    let kind = info.standing.as_ref().map(AccountStanding::kind);
    html! {
        @match kind {
            Some(StandingKind::CannotPay) => { (badge("bad", "cannot pay")) " " }
            Some(StandingKind::CutOff) => { (badge("bad", "cut off")) " " }
            Some(StandingKind::Delayed) => { (badge("warn", "delayed")) " " }
            _ => {}
        }
        @if info.ready { (badge("good", "ready")) } @else { (badge("bad", "not ready")) }
        @if firing > 0 { " " (badge("bad", &format!("alerts: {firing}"))) }
    }
}

/// Tells approvers that their payment will wait, whatever they answer.
pub(super) fn banner(view: &View) -> Markup {
    let Some(standing) = &view.policy.standing else {
        return html! {};
    };
    let lead = match standing.kind() {
        StandingKind::CannotPay => "New payments have to wait at the moment.",
        StandingKind::CutOff => "Payments may not be completed at the moment.",
        StandingKind::Delayed => "Payments take longer than usual.",
        StandingKind::CanPay | StandingKind::Unspecified => return html! {},
    };
    html! {
        div .notice.warn .standing {
            (view.prefix()) strong { (lead) }
            " Quorate makes an approved payment as soon as it can, so do not pay it in another way. If this lasts, tell your operator."
            (technical(&html! { (standing.summary) }))
        }
    }
}

fn standing(standing: &AccountStanding) -> Markup {
    let tone = match standing.kind() {
        StandingKind::CanPay => "good",
        StandingKind::CannotPay | StandingKind::CutOff => "bad",
        StandingKind::Delayed | StandingKind::Unspecified => "warn",
    };
    html! { p #can-pay .notice.(tone) { strong { (standing.summary) } } }
}

/// The node's conditions. A node of version 0.3.0 sends only its causes and warnings.
fn conditions(info: &InfoResponse) -> Vec<Condition> {
    if !info.conditions.is_empty() {
        return info.conditions.clone();
    }
    let causes = info.causes.iter().map(|found| (found, "critical"));
    let warnings = info.warnings.iter().map(|found| (found, "warning"));
    Vec::from_iter(causes.chain(warnings).map(|(found, severity)| Condition {
        name: found.cause.clone(),
        severity: severity.to_owned(),
        detail: found.detail.clone(),
        advice: found.advice.clone(),
        ..Condition::default()
    }))
}

pub(super) async fn page(mut view: View) -> Page {
    let Some(info) = view.info.clone() else {
        return view.show("Health", &for_operators("its health, alerts and account"));
    };
    let request = ListRequest {
        states: vec![BallotState::Submitted.into()],
        page_size: 200,
        ..ListRequest::default()
    };
    let submitted: ListResponse = view.look("VoteService/List", request).await?;
    let nonce = |ballot: &&Ballot| Some(ballot.submission.as_ref()?.reservation.as_ref()?.nonce);
    let next_nonce = info
        .chain_status
        .as_ref()
        .map_or(0, |chain| chain.next_nonce);
    // What is in a block already holds nothing up.
    let unsent = submitted
        .ballots
        .iter()
        .filter(|it| nonce(it) >= Some(next_nonce));
    let first = unsent.min_by_key(nonce);
    let waiting = info
        .ballots
        .iter()
        .find(|it| it.state() == BallotState::Submitted)
        .map_or(0, |it| it.count);
    let main = html! {
        div #health data-live data-spoken=(if info.ready { "The node is ready" } else { "The node is not ready" }) {
            @if let Some(answer) = &info.standing { (standing(answer)) }
            @for found in conditions(&info) {
                p .notice.bad[found.severity == "critical"].warn[found.severity == "warning"] {
                    strong { (found.name) }
                    @if info.standing.as_ref().is_none_or(|answer| answer.summary != found.detail) { ": " (found.detail) }
                    br; (found.advice)
                }
            }
            h2 { "Alerts" }
            @if info.alerts.is_empty() {
                p { "This node has no active alerts." }
            } @else {
                (table(["Alert", "Severity", "What", "Since"], info.alerts.iter().map(alert)))
            }
            h2 { "Account" }
            dl {
                @match &info.chain_status {
                    Some(chain) => { (account(chain)) @if info.chain == "ethereum" { (gas(chain)) } }
                    None if info.chain == "none" => { dt { "Chain" } dd { "none, because this cluster only issues decision certificates" } }
                    None => { dt { "Chain" } dd { "the embedded ledger, which has no balance and no fees" } }
                }
                dt { "Payments under way" } dd { a href="./ballots?state=SUBMITTED" { (waiting) " SUBMITTED" } }
                @if let Some(first) = first {
                    dt { "Next payment" @if !submitted.next_page_token.is_empty() { ", of the latest 200" } }
                    dd { a href=(ballot_url(&first.tx_id)) { (first.tx_id) } ": " (first.reason) }
                }
            }
            h2 { "Stores" }
            (stores(&info))
            h2 { "Node" }
            dl {
                dt { "Cluster" } dd { (info.cluster_name) ", " code { (hex::encode(&info.cluster_id)) } }
                dt { "Version" } dd { (info.version) }
                dt { "Started" } dd { (moment(info.started_ms)) }
                dt { "TLS certificate expires" } dd { (moment(info.certificate_not_after_ms)) }
            }
        }
    };
    view.show("Health", &main)
}

fn alert(alert: &FiringAlert) -> (&'static str, [Markup; 4]) {
    let tone = match &*alert.severity {
        "critical" => "bad",
        "warning" => "warn",
        _ => "open",
    };
    (
        "",
        [
            html! { span .whole { (alert.name) } },
            badge(tone, &alert.severity),
            html! { (alert.detail) },
            moment(alert.since_ms),
        ],
    )
}

fn account(chain: &ChainStatus) -> Markup {
    html! {
        dt { "Account" } dd { code { (chain.account) } " on chain " (chain.chain_id) }
        dt { "Balance" } dd { @match chain.balance_wei.parse() { Ok(wei) => (ether(wei)), Err(_) if !chain.balance.is_empty() => (chain.balance), Err(_) => "not known" } }
        dt { "Next nonce" } dd { (chain.next_nonce) }
        dt { "Blocks" }
        dd { (chain.latest_block) " is the latest, " (chain.final_block) " is final; finality takes " (span(chain.finality_ms)) }
        @if !chain.fee.is_empty() { dt { "Fee" } dd { "about " (chain.fee) " for a single payment, paid by the account" } }
        @if let Some(wallet) = chain.wallet.as_ref().filter(|it| !it.balance.is_empty()) {
            dt { "Gas wallet" } dd { code { (wallet.address) } " has " (wallet.balance) ", enough for " (wallet.payments) " payments" }
        }
    }
}

fn gas(chain: &ChainStatus) -> Markup {
    html! {
        dt { "Base fee" } dd { (format!("{:.3}", chain.base_fee_wei as f64 / WEI_IN_GWEI as f64)) " gwei" }
        dt { "Gas wallet" }
        dd {
            @match &chain.wallet {
                Some(wallet) => {
                    code { (wallet.address) } " has " (ether(u128::from(wallet.balance_gwei) * WEI_IN_GWEI))
                    ", enough for " (wallet.payments) " payments"
                }
                None => "none, so other nodes send the payments",
            }
        }
    }
}

fn stores(info: &InfoResponse) -> Markup {
    let lag = info.queues.map_or(0, |queues| queues.audit_lag);
    let all = [
        (
            "Log",
            &info.coordinator,
            "board_",
            format!("at revision {}", info.board_revision),
        ),
        (
            "Audit record",
            &info.audit_store,
            "audit_",
            format!("{lag} revisions behind, as last seen"),
        ),
        ("Chain", &info.chain, "chain_", String::new()),
    ];
    let rows = all.map(|(name, kind, prefix, detail)| {
        let cause = info.causes.iter().find(|it| it.cause.starts_with(prefix));
        let state = cause.map_or_else(|| badge("good", "available"), |it| badge("bad", &it.cause));
        (
            "",
            [
                html! { (name) },
                html! { (kind) },
                html! { (state) " " (detail) },
            ],
        )
    });
    table(["Store", "Kind", "State"], rows)
}
