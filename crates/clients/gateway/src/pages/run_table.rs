//! The table in which every review and every run lists its rows.

use maud::{Markup, html};
use quorate_invoice::Finding;
use quorate_protocol::wire::Payment;
use quorate_review::{Entry, has_threshold, warnings_of};

use super::words::{amount, badge, count, payment_url, status};
use super::{View, answers, calls, correction, findings, names, review, stops};

/// Whether a row must be ticked by hand, because a thief or a mistake may have made it.
fn is_suspect(row: &Payment) -> bool {
    let suspicions = [
        Finding::LookalikePayee,
        Finding::CompetingRequest,
        Finding::FormerAddress,
        Finding::OtherAddress,
    ];
    let is_raised = |finding: &Finding| warnings_of(row).iter().any(|it| it.reason == *finding);
    suspicions.iter().any(is_raised)
}

/// Leads a row with the payee's name. A reference follows only if it says something of its own.
fn row_heading(view: &View, row: &Payment) -> Markup {
    let is_nameless = row.payee_name.is_empty() && row.stated_name.is_empty();
    let is_derived = quorate_review::derived_from(row).is_some();
    let leads_with_id = row.payee.is_empty() || is_nameless && !is_derived;
    let text = html! {
        @if leads_with_id { (row.tx_id) }
        @else if is_nameless { "No name" }
        @else if names::is_unverified(row) { bdi { (row.stated_name) } }
        @else { bdi { (row.payee_name) } }
    };
    html! {
        @if row.status.is_empty() { (text) } @else { a href=(view.link(&payment_url(&row.tx_id))) title=(row.tx_id) { (text) } }
        @if names::is_unverified(row) { " " (names::unverified()) }
        @if !leads_with_id && !is_derived { " " small .reference { (row.tx_id) } }
    }
}

/// The rows in the order of their file, and with `has_status` apart for each status. Nothing is shortened.
pub(super) fn table(view: &View, rows: &[Entry], has_ticks: bool, has_status: bool) -> Markup {
    let flags = |it: &Payment| {
        let ruling = it
            .policy
            .iter()
            .filter(|it| it.enforced && it.result == "refuse")
            .map(|it| &it.result);
        let reasons = ruling.chain(warnings_of(it).into_iter().map(|it| &it.reason));
        // A row shows an unknown payee by its address, and a warning above the table counts them.
        let reasons =
            reasons.filter(|reason| it.payee.is_empty() || **reason != Finding::UnknownPayee);
        let mut all = Vec::from_iter(
            reasons
                .map(|it| (findings::tone(it), findings::title(it)))
                .filter(|it| !it.0.is_empty()),
        );
        all.dedup();
        all.extend(
            it.due_vote
                .iter()
                .map(|_| ("warn", "Your company must sign")),
        );
        all
    };
    let mut rows = Vec::from_iter(rows.iter().map(|it| (flags(&it.payment), it)));
    if has_status {
        rows.sort_by_cached_key(|(_, entry)| {
            (entry.payment.status.clone(), status(&entry.payment).0)
        });
    }
    let is_alike = |one: &Payment, next: &Payment| !has_status || status(one).0 == status(next).0;
    html! {
        @for same in rows.chunk_by(|one, next| is_alike(&one.1.payment, &next.1.payment)) {
            div .card.sheet {
                div .caption {
                    span {
                        @if has_status { (status(&same[0].1.payment)) " " }
                        (count(same.len(), "row")) @if !view.accounts.is_empty() { " from " (view.node.account) }
                    }
                    label { input .expand type="checkbox"; "Details" }
                }
                table {
                    thead { tr {
                        @if has_ticks { td .tick { input .scripted type="checkbox" data-all checked aria-label="Include all"; } }
                        th scope="col" { @if view.pays() { "Payee" } @else { "Reference" } }
                        th .wallet[view.pays()] scope="col" { @if view.pays() { "Address" } @else { "Value" } }
                        th .remark scope="col" { "Requester's note" } th .sum scope="col" { "Amount" }
                    } }
                    @for (flags, Entry { payment: it, memo, row }) in same {
                        @let is_unnamed = !it.payee.is_empty() && it.payee_name.is_empty();
                        @let whole_note = it.request.as_ref().map_or(memo, |it| &it.memo);
                        @let note = names::note(it, whole_note);
                        @let more = html! {
                            @for (tone, title) in flags { (badge(tone, title)) " " }
                            @if !it.payee_name.is_empty() && !it.stated_name.is_empty() && note == whole_note { "The requester calls this payee " q { bdi { (it.stated_name) } } ". " }
                            @if !it.chain_memo.is_empty() { "Chain memo " code { bdi { (it.chain_memo) } } " " }
                            @if !it.token.is_empty() && it.asset == it.token { "Asset " span .address { (it.token) } }
                            @if has_status && row.is_some() && (has_threshold(it) || names::note(it, memo) != note) { div { "Row " (row.unwrap_or_default()) ": " (correction::standing(view, it)) } }
                            (stops::in_row(view, it)) (calls::list(it)) (calls::effects(it))
                        };
                        tbody .unnamed[is_unnamed] {
                            tr {
                                @if has_ticks { td .tick { label { input type="checkbox" name="row" value=(review::pick(it, "")) checked[!is_suspect(it)] aria-label={ "Include " (it.tx_id) }; } } }
                                th scope="row" { (row_heading(view, it)) }
                                @if it.payee.is_empty() { td { bdi .value { (view.describe(it)) } } } @else { td .wallet { span .address { (it.payee) } } }
                                td .remark { bdi { (note) } }
                                td .sum { @if !it.payee.is_empty() { (amount(&it.amount, &it.asset, &it.token)) } }
                            }
                            @if is_unnamed { tr .below { @if has_ticks { td {} } td .address colspan="4" { (it.payee) } } }
                            tr .more.expanded[more.0.is_empty()] {
                                @if has_ticks { td {} }
                                td colspan="4" {
                                    (more)
                                    div .expanded.faint {
                                        div .again { bdi { (note) } }
                                        @if !is_unnamed { div .address.again { (it.payee) } }
                                        @if quorate_review::derived_from(it).is_some() { div { "Reference " (it.tx_id) } }
                                        @if it.request.is_some() { "Requested " (answers::asked(view, it)) }
                                        @if it.ended_ms > 0 { ". Ended " (view.time(quorate_invoice::status::dated_ms(it))) }
                                        @if has_ticks { ". " a href={ (view.link("./review")) "?act=decline&pick=" (review::pick(it, "")) } aria-label={ "Decline " (it.tx_id) } { "Decline…" } }
                                    }
                                }
                            }
                        }
                    }
                }
            }
        }
    }
}
