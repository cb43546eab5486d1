//! The page of one ballot: who voted for what and when, its time line, and its proofs.

use std::sync::Arc;

use axum::extract::{Query, State};
use maud::{Markup, html};
use quorate_protocol::ballot::{is_aborted, state_name};
use quorate_protocol::statement::{VoteBody, parse};
use quorate_protocol::wire::misbehaviour::Kind;
use quorate_protocol::wire::{
    Ballot, BallotState, Evidence, FailureEvidence, GetCertificateRequest, GetCertificateResponse,
    PayloadEncoding, Standing, TrusteeStanding,
};
use quorate_protocol::words::violation_word;
use quorate_protocol::{ClusterId, TxId};
use quorate_telemetry::TraceId;
use serde::Deserialize;

use super::act::vote_url;
use super::words::{
    advice, badge, ballot_url, choice, copy, copyable, moment, outcome, payment_url, state, table,
};
use super::{Page, View, rules};
use crate::access::Site;

#[derive(Deserialize)]
pub(super) struct Which {
    pub(super) tx_id: String,
}

pub(super) async fn page(
    mut view: View,
    State(site): State<Arc<Site>>,
    Query(Which { tx_id }): Query<Which>,
) -> Page {
    let ballot = view.ballot(&tx_id).await?;
    let is_certified = ballot.submission.as_ref().is_some_and(|it| it.certified);
    // Proofs are large: they are fetched only for what the ballot does not say.
    let proofs: GetCertificateResponse =
        match is_aborted(ballot.state()) || ballot.violations.iter().any(|it| it.proven) {
            true => {
                view.look(
                    "VoteService/GetCertificate",
                    GetCertificateRequest {
                        tx_id: tx_id.clone(),
                    },
                )
                .await?
            }
            false => GetCertificateResponse::default(),
        };
    let is_void = is_aborted(ballot.state()) || ballot.failure() == FailureEvidence::Proven;
    let has_proof = is_certified
        || ballot.failure() == FailureEvidence::Proven
        || proofs.proof.is_some()
        || ballot.state() == BallotState::Confirmed;
    let names = ClusterId::try_from(&*view.rules.cluster_id)
        .ok()
        .zip(TxId::new(&tx_id).ok());
    let trace = names
        .map(|(cluster_id, tx_id)| TraceId::of(&cluster_id, &tx_id).to_string())
        .unwrap_or_default();
    let encoding = view.summary().encoding();
    let has_own_hash = quorate_chains::has_safe_hashes(encoding);
    let file = format!("./v1/ballot/proof?tx_id={tx_id}");
    let main = html! {
        div #ballot data-live data-spoken={ (tx_id) " is " (state_name(ballot.state())) } {
            p #state { (state(ballot.state())) (outcome(ballot.failure(), ballot.undone_ms)) " " (ballot.reason) }
            (advice(&ballot.advice))
            @if !ballot.continued_as.is_empty() {
                p .notice.warn {
                    "The request continued in the ballot " a href=(ballot_url(&ballot.continued_as)) { (ballot.continued_as) }
                    ". Look at that ballot before you pay again, so that you do not pay twice."
                }
            }
            (rules::change(&view, &tx_id, ballot.value.as_ref().or(ballot.tally.first().and_then(|it| it.value.as_ref()))))
            p .actions {
                (actions(&view, &ballot))
                @if has_proof {
                    a .button href=(file) download {
                        @if is_void { "Download the abort proof" } @else { "Download the certificate" }
                    }
                }
            }
            dl {
                dt { "Id" } dd { (copyable(&tx_id, "id")) " " a href=(payment_url(&tx_id)) { "Show as a payment" } }
                @if ballot.value.is_some() { dt { "Value" } dd .value { (choice(encoding, ballot.value.as_ref())) } }
                @if let Some(rules) = &ballot.rules {
                    dt { "Rules" } dd { (rules.threshold) " of " (rules.total_nodes) " decide, epoch " (rules.epoch) }
                }
                @if let Some(submission) = &ballot.submission {
                    @if let Some(it) = &submission.reservation { dt { "Nonce" } dd { (it.nonce) " of " (it.account) } }
                    @for id in submission.attempt_ids.iter().filter(|_| submission.chain_tx_hash.is_empty()) {
                        dt { "Attempt" } dd { (copyable(&hex::encode(id), "hash")) }
                    }
                    @if !submission.tx_hash.is_empty() && submission.block_number > 0 {
                        @if let Some(real) = quorate_review::transaction_hash(submission) {
                            dt { "Transaction" }
                            dd {
                                "block " (submission.block_number) ", "
                                @if submission.explorer_url.starts_with("http") {
                                    a href=(submission.explorer_url) rel="noreferrer" { code { (real) } }
                                } @else { code { (real) } }
                                (copy(&real, "hash"))
                            }
                        }
                        @if has_own_hash {
                            dt { "Safe's own hash" }
                            dd {
                                @if submission.chain_tx_hash.is_empty() { "block " (submission.block_number) ", " }
                                (copyable(&format!("0x{}", hex::encode(&submission.tx_hash)), "hash"))
                            }
                        } @else if encoding == PayloadEncoding::QuorateV1 {
                            dt { "Receipt" }
                            dd { "block " (submission.block_number) ", " (copyable(&format!("0x{}", hex::encode(&submission.tx_hash)), "hash")) }
                        }
                    }
                }
                dt { "Trace" }
                dd {
                    @match &site.jaeger_url {
                        Some(url) => a href={ (url) "/trace/" (trace) } { code { (trace) } },
                        None => { code { (trace) } " (start with " code { "--jaeger-url" } " to get a link)" }
                    }
                }
            }
            @if !ballot.violations.is_empty() {
                h2 { "Violations" }
                (violations(&ballot, &proofs.evidence, encoding, &file))
            }
            @if !ballot.is_collected() {
                h2 { "Votes" }
                (table(["Trustee", "Standing", "Choice", "Signed"], ballot.trustees.iter().map(|it| vote(it, encoding))))
                h2 { "Time line" }
                (time_line(&ballot))
            }
        }
    };
    view.show(&tx_id, &main)
}

/// What this caller can do about it.
fn actions(view: &View, ballot: &Ballot) -> Markup {
    let (tx_id, encoding) = (&ballot.tx_id, view.summary().encoding());
    let own = ballot
        .trustees
        .iter()
        .find(|it| it.node_id == view.rules.node_id);
    let is_change = tx_id.starts_with("rules:");
    let hangs = ballot.state() == BallotState::Submitted && ballot.submission.is_some();
    let is_given_up = ballot.submission.as_ref().is_some_and(|it| it.given_up);
    html! {
        @if view.operates() && own.is_some_and(|own| own.standing() == Standing::Missing) && !is_aborted(ballot.state()) {
            @for value in ballot.tally.iter().flat_map(|tally| &tally.value) {
                a .button href=(vote_url(tx_id, value)) {
                    "Vote for " @if is_change { "this change" } @else { (format!("{:.60}", choice(encoding, Some(value)))) } "…"
                }
            }
            @if is_change { (rules::decline(view, tx_id)) }
            @else { a .button href={ "./vote?tx_id=" (tx_id) } { "Vote for another value…" } }
        }
        @if hangs && view.node.is_operator && encoding != PayloadEncoding::QuorateV1 {
            a .button href={ "./act?do=give-up&tx_id=" (tx_id) } { @if is_given_up { "Related payments…" } @else { "Give up…" } }
        }
    }
}

fn vote(trustee: &TrusteeStanding, encoding: PayloadEncoding) -> (&'static str, [Markup; 4]) {
    let (tone, word) = match trustee.standing() {
        Standing::Agreed => ("good", "agreed"),
        Standing::Voted | Standing::Unspecified => ("open", "voted"),
        Standing::Abstained => ("open", "abstained"),
        Standing::Late => ("open", "late"),
        Standing::Missing => ("warn", "missing"),
        Standing::Silent => ("warn", "silent"),
        Standing::Dissented => ("bad", "dissented"),
        Standing::Equivocated => ("bad", "signed two choices"),
        Standing::Banned => ("bad", "banned"),
    };
    let cells = [
        html! { (trustee.node_id) },
        html! { (badge(tone, word)) @if trustee.banned && trustee.standing() != Standing::Banned { " " (badge("bad", "banned")) } },
        html! { span .value { (choice(encoding, trustee.choice.as_ref())) } },
        moment(trustee.time_ms),
    ];
    (if tone == "bad" { tone } else { "" }, cells)
}

/// The node gives evidence in the order of the violations that it proves.
fn violations(
    ballot: &Ballot,
    evidence: &[Evidence],
    encoding: PayloadEncoding,
    file: &str,
) -> Markup {
    let mut evidence = evidence.iter().zip(1..);
    let rows = ballot.violations.iter().map(|violation| {
        let shown = html! {
            @match violation.proven.then(|| evidence.next()).flatten() {
                Some((evidence, number)) => {
                    (lie(evidence, encoding)) " "
                    a href={ (file) "&evidence=" (number) } download { "Download the evidence" }
                }
                None => "This was counted from the replicated log. No signature proves it.",
            }
        };
        let tone = if violation.proven { "bad" } else { "warn" };
        (
            "",
            [
                html! { (violation.node_id) },
                badge(tone, violation_word(violation.r#type())),
                shown,
                moment(violation.detected_ms),
            ],
        )
    });
    table(["Trustee", "Violation", "Evidence", "Found"], rows)
}

fn lie(evidence: &Evidence, encoding: PayloadEncoding) -> String {
    let (one, link, other) = match evidence
        .misbehaviour
        .as_ref()
        .and_then(|it| it.kind.as_ref())
    {
        Some(Kind::DoubleVote(it)) => (it.first.as_ref(), "and also", it.second.as_ref()),
        Some(Kind::MinorityVote(it)) => (
            it.dissent.as_ref(),
            "and t others signed",
            it.majority.first(),
        ),
        None => return String::new(),
    };
    let [one, other] = [one, other].map(|signed| {
        let vote = signed.and_then(|signed| parse::<VoteBody>(&signed.statement).ok());
        choice(
            encoding,
            vote.map(|(_, vote)| (&vote.choice).into()).as_ref(),
        )
    });
    format!("It signed {one}, {link} {other}.")
}

/// Votes are placed by their signers' clocks, and changes of state by the log's clock.
fn time_line(ballot: &Ballot) -> Markup {
    let voted = ballot.trustees.iter().filter(|it| it.time_ms > 0);
    let votes = voted.map(|it| (it.time_ms, html! { (it.node_id) " votes" }));
    let states = ballot.path.iter().map(|it| (it.at_ms, state(it.state())));
    let mut steps: Vec<_> = votes.chain(states).collect();
    steps.sort_by_key(|(at_ms, _)| *at_ms);
    let first_ms = steps.first().map_or(0, |(at_ms, _)| *at_ms);
    html! {
        ol .line {
            @for (at_ms, what) in steps {
                li { code { (format!("+{:.3} s", (at_ms - first_ms) as f64 / 1e3)) } " " (what) }
            }
        }
    }
}
