//! The actions in the pages: voting, banning, lifting a ban, giving a payment up, and pausing.
//!
//! `GET /act` only explains the consequence. Its button repeats the same query as a `POST`, which
//! carries the action out.

use axum::Extension;
use axum::body::Bytes;
use axum::extract::{FromRequestParts as _, Query};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse as _, Redirect, Response};
use maud::{Markup, html};
use quorate_protocol::ballot::state_name;
use quorate_protocol::wire::request_item::What;
use quorate_protocol::wire::submit_request::Vote;
use quorate_protocol::wire::{
    self, Abstention, Ballot, BallotState, BanRequest, DissentPolicy, RequestItem, ResumeRequest,
    ReviewRequest, SubmitRequest, UnbanRequest, Warning,
};
use quorate_protocol::{Choice, NodeId, Value, command};
use serde::Deserialize;

use super::words::{ballot_url, choice};
use super::{Frame, Page, View, consequences, field, findings, for_good, give_up, pause, rules};
use crate::error::Problem;
use crate::node::{PATIENCE, within};

#[derive(Deserialize)]
#[serde(tag = "do", rename_all = "kebab-case")]
pub(super) enum Act {
    Vote {
        tx_id: String,
        kind: Kind,
        value: String,
    },
    Ban {
        node_id: String,
    },
    Unban {
        node_id: String,
    },
    Resume,
    GiveUp {
        tx_id: String,
    },
    GiveUpForGood {
        tx_id: String,
    },
    OverruleGiveUp {
        tx_id: String,
    },
}

/// What a person types between the amount and the address of a direct vote.
const BEFORE_ADDRESS: &str = " to ";

/// How what was typed is read.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Kind {
    Number,
    Text,
    Hex,
    Payment,
    Abstention,
}

impl Kind {
    pub(super) fn read(self, view: &View, typed: &str) -> Result<Choice, Problem> {
        let text = typed.trim();
        let data = match self {
            Self::Abstention => return Ok(Choice::Abstention),
            Self::Number => {
                let number = text.parse().map_err(|_| {
                    Problem::invalid(format!(
                        "the value must be a whole number, 0 to {}",
                        u64::MAX
                    ))
                })?;
                return Ok(Value::Number(number).into());
            }
            Self::Text => typed.into(),
            Self::Hex => hex::decode(text.strip_prefix("0x").unwrap_or(text)).map_err(|error| {
                Problem::invalid(format!("the value is not hexadecimal: {error}"))
            })?,
            Self::Payment => {
                let form =
                    "write a payment as an amount with its asset, the word to, and an address";
                let (amount, to) = text
                    .split_once(BEFORE_ADDRESS)
                    .ok_or_else(|| Problem::invalid(form))?;
                let format = view
                    .payments
                    .clone()
                    .unwrap_or_else(|| quorate_chains::payment_format(None));
                let value = format.parse(amount.trim(), to.trim());
                return Ok(value.map_err(Problem::invalid)?.into());
            }
        };
        Ok(Value::data(&data).map_err(Problem::invalid)?.into())
    }
}

/// Where a vote for a value that is in a ballot is confirmed.
pub(super) fn vote_url(tx_id: &str, value: &wire::Choice) -> String {
    let (kind, value) = match Value::try_from(value) {
        Ok(Value::Number(number)) => ("number", number.to_string()),
        Ok(Value::Data(data)) => ("hex", hex::encode(data)),
        Err(_) => ("abstention", String::new()),
    };
    format!("./act?do=vote&tx_id={tx_id}&kind={kind}&value={value}")
}

#[derive(Deserialize)]
pub(super) struct Filled {
    tx_id: Option<String>,
}

pub(super) async fn form(view: View, Query(filled): Query<Filled>) -> Page {
    let native = view
        .payments
        .iter()
        .flat_map(|it| it.assets())
        .map(|it| it.symbol)
        .next();
    let main = html! {
        p { "You vote for the trustee " strong { (view.rules.node_id) } ". Nothing is signed before you confirm it on the next page." }
        p { "A direct vote is final, and the other trustees must cast the same vote within minutes. To give them days, make a " a href="./new" { "request" } " instead." }
        form action="./act" {
            input type="hidden" name="do" value="vote";
            label { "Transaction" input name="tx_id" value=[filled.tx_id] required maxlength="128" autocapitalize="off"; }
            label {
                "Kind"
                select name="kind" {
                    @if let Some(symbol) = native {
                        option value="payment" { "a payment: 0.10 " (symbol) (BEFORE_ADDRESS) "ADDRESS" }
                    }
                    @if view.takes_plain_values() {
                        option value="number" { "a number" }
                        option value="text" { "text" }
                    }
                    option value="hex" { "bytes, in hexadecimal" }
                    option value="abstention" { "an abstention" }
                }
            }
            label { "Value" input name="value" autocomplete="off" autocapitalize="off"; }
            button { "Review" }
        }
    };
    view.show("Vote", &main)
}

/// What the node's review says against a vote.
async fn doubts(view: &View, tx_id: &str, vote: &Choice) -> Result<Vec<Warning>, Problem> {
    if vote.value().is_none() || tx_id.starts_with("rules:") {
        return Ok(Vec::new());
    }
    let item = RequestItem {
        tx_id: tx_id.to_owned(),
        what: Some(What::Value(vote.into())),
        memo: String::new(),
    };
    let request = ReviewRequest {
        items: vec![item],
        earlier: Vec::new(),
        for_vote: true,
    };
    let mut reviewed = view.node.client.review(request).await?;
    let payment = reviewed
        .reviews
        .pop()
        .and_then(|it| it.payment)
        .unwrap_or_default();
    let own = quorate_review::warnings_of(&payment).into_iter().cloned();
    Ok(own.chain(reviewed.warnings).collect())
}

/// What a query asks for. A pause is apart from the other actions, because it is not for one account.
#[derive(Deserialize)]
pub(super) struct Wanted {
    r#do: String,
}

async fn of_one_account(parts: &mut Parts) -> Result<(View, Act), Problem> {
    let Query(act) = Query::try_from_uri(&parts.uri).map_err(Problem::invalid)?;
    Ok((View::from_request_parts(parts, &()).await?, act))
}

pub(super) async fn confirm(
    Extension(frame): Extension<Frame>,
    Query(wanted): Query<Wanted>,
    mut parts: Parts,
) -> Result<Response, Problem> {
    if wanted.r#do == "pause" {
        let view = Box::pin(within(PATIENCE, View::from_request_parts(&mut parts, &()))).await;
        return Ok(pause::confirm(&frame, view.ok().as_ref()));
    }
    let (mut view, act) = of_one_account(&mut parts).await?;
    let (own, rules) = (view.rules.node_id.clone(), view.summary());
    let t = rules.threshold;
    // Anybody can make a link to here: only names go into the sentences.
    if let Act::Ban { node_id } | Act::Unban { node_id } = &act {
        NodeId::new(node_id).map_err(Problem::invalid)?;
    }
    let mut boxes = html! {};
    let (title, consequence, back) = match &act {
        Act::Vote { tx_id, kind, value } => {
            let ballot = match view.ballot(tx_id).await {
                Err(problem) if problem.status == StatusCode::NOT_FOUND => None,
                ballot => Some(ballot?),
            };
            let back = ballot
                .as_ref()
                .map_or("./".to_owned(), |_| ballot_url(tx_id));
            let vote = kind.read(&view, value)?;
            if vote.value().is_some() {
                consequences::refresh(&mut view, tx_id).await;
                boxes = consequences::boxes(&view, tx_id);
            }
            // A late vote changes nothing, and its simulation would see the payment's own effects.
            let doubts = match ballot.as_ref().is_some_and(|it| it.submission.is_some()) {
                true => Ok(Vec::new()),
                false => doubts(&view, tx_id, &vote).await,
            };
            let text = html! {
                (rules::change(&view, tx_id, Some(&(&vote).into())))
                (voting(&view, ballot, &vote))
                @if tx_id.starts_with("rules:") {
                    p { code { "quorate rules diff" } " lists the next steps." }
                }
                @match &doubts {
                    Ok(doubts) => { @for it in doubts { p .notice.warning.(findings::tone(&it.reason)) { "Warning: " (it.message) } } }
                    Err(problem) => p .notice.warn { "Warning: the value could not be reviewed: " (problem.message) },
                }
            };
            (format!("Vote on {tx_id}"), text, back)
        }
        Act::Resume => {
            let pauses = view.policy.paused.as_ref();
            boxes = html! { input type="hidden" name="pauses" value=(pause::version(pauses)); };
            let text = html! {
                @if let Some(pauses) = pauses {
                    p { "Your company's approvals are paused. Resuming ends every pause in this list, so check that each reason is gone." }
                    ul { @for one in pauses.all() { li { (pause::describe(&view, one)) } } }
                }
                p { (own) " approves and votes again. People must approve the open requests anew." }
                @if !view.accounts.is_empty() { p { "This resumes only the account " (view.node.account) "." } }
                p .notice.warn {
                    "The node at once signs every payment that is SUBMITTED, whatever its policy says. First "
                    a href="./ballots" { "look at the ballots" } ", and give up what must not be paid. "
                    "Stay paused until " (t) " trustees have given that payment up. Until then, resuming signs it even if you have given it up."
                }
            };
            (format!("Resume {own}"), text, "./policy".to_owned())
        }
        Act::Ban { node_id } => {
            let text = html! {
                p { (own) " disconnects from " (node_id) " at once, and accuses it in the replicated log." }
                p .notice.warn {
                    "When " (t) " trustees have accused it, it is banned. Its votes then no longer count, and " (t) " of the other "
                    (rules.total_nodes - 1) " must agree on each ballot. You cannot take the accusation back alone."
                }
            };
            (format!("Ban {node_id}"), text, "./trustees".to_owned())
        }
        Act::Unban { node_id } => {
            let text = html! {
                p { (own) " signs that the ban of " (node_id) " should be lifted." }
                p .notice.warn { "When " (t) " trustees have signed, its votes count again, and the offence is pardoned permanently." }
            };
            (
                format!("Lift the ban of {node_id}"),
                text,
                "./trustees".to_owned(),
            )
        }
        Act::GiveUp { tx_id } => return give_up::confirm(&mut view, tx_id).await,
        Act::GiveUpForGood { tx_id } => return for_good::confirm(&mut view, tx_id).await,
        Act::OverruleGiveUp { tx_id } => return for_good::confirm_overrule(&mut view, tx_id).await,
    };
    let main = html! {
        (consequence)
        form method="post" { (boxes) button { (title) } a .button href=(back) { "Cancel" } }
    };
    Ok(view.show(&format!("{title}?"), &main).into_response())
}

/// What a vote would do to a ballot, if there is one yet.
fn voting(view: &View, ballot: Option<Ballot>, chosen: &Choice) -> Markup {
    let (own, ballot) = (&view.rules.node_id, ballot.unwrap_or_default());
    let rules = ballot.rules.clone().unwrap_or_else(|| view.summary());
    let (wired, t) = (Some(wire::Choice::from(chosen)), rules.threshold);
    let words = |value: &Option<wire::Choice>| choice(rules.encoding(), value.as_ref());
    let (alike, others): (Vec<_>, Vec<_>) = ballot.tally.iter().partition(|it| it.value == wired);
    let count = 1 + alike.first().map_or(0, |it| it.count);
    let before = ballot
        .trustees
        .iter()
        .find(|it| it.node_id == *own && it.choice.is_some());
    html! {
        p { (own) " signs " strong .value { (words(&wired)) } ". A vote cannot be changed or taken back." }
        p .notice.warn {
            @if let Some(before) = before {
                (own) " has chosen " (words(&before.choice)) " already, and its node will not sign another choice."
            } @else if !matches!(ballot.state(), BallotState::Unspecified | BallotState::Collecting) {
                "The ballot is " (state_name(ballot.state())) " already, so the vote is only recorded."
            } @else if chosen.value().is_none() {
                "An abstention counts for no value, so " (t) " of the others must agree."
            } @else if count >= t {
                "This is vote " (count) " of the " (t) " needed: it decides, and the cluster submits the value to the chain."
            } @else {
                "This is vote " (count) " of the " (t) " needed. After the last vote, the cluster submits the value to the chain."
            }
        }
        @if let (Some(other), Some(_)) = (others.first(), chosen.value()) {
            p .notice.bad {
                (other.count) " voted for " (words(&other.value)) " instead. A trustee that votes against " (t) " others "
                @if rules.dissent() == DissentPolicy::Abort {
                    "aborts an open ballot and can be banned, for a typing error too."
                } @else {
                    "is outvoted and banned, for a typing error too."
                }
            }
        }
    }
}

pub(super) async fn carry_out(
    Extension(frame): Extension<Frame>,
    Query(wanted): Query<Wanted>,
    mut parts: Parts,
    body: Bytes,
) -> Result<Response, Problem> {
    if wanted.r#do == "pause" {
        let form = serde_urlencoded::from_bytes(&body).unwrap_or_default();
        return pause::carry_out(&frame, &form).await;
    }
    let (view, act) = of_one_account(&mut parts).await?;
    let client = &view.node.client;
    let next = match act {
        Act::Vote { tx_id, kind, value } => {
            let vote = Some(match kind.read(&view, &value)? {
                Choice::Value(Value::Number(number)) => Vote::Number(number),
                Choice::Value(Value::Data(data)) => Vote::Data(data.into()),
                Choice::Abstention => Vote::Abstention(Abstention {}),
            });
            let request = SubmitRequest {
                tx_id: tx_id.clone(),
                vote,
                ..SubmitRequest::default()
            };
            consequences::accept(&view, &tx_id, &body).await?;
            client.submit(request).await?;
            ballot_url(&tx_id)
        }
        Act::Resume => {
            let form = serde_urlencoded::from_bytes(&body).unwrap_or_default();
            let pauses = client.get_policy(Default::default()).await?.paused;
            if pauses.is_some() && field(&form, "pauses") != pause::version(pauses.as_ref()) {
                let main = html! {
                    p .notice.warn { "Nothing was resumed, because somebody has paused since you opened the page." }
                    p { a href="./act?do=resume" { "Read all pauses" } }
                };
                return Ok((StatusCode::CONFLICT, view.show("Still paused", &main)).into_response());
            }
            client.resume(ResumeRequest {}).await?;
            "./policy".to_owned()
        }
        Act::Ban { node_id } => {
            client.ban(BanRequest { node_id }).await?;
            "./trustees".to_owned()
        }
        Act::Unban { node_id } => {
            let request = UnbanRequest {
                node_id,
                ..UnbanRequest::default()
            };
            let done = client.unban(request).await?;
            if done.undelivered {
                let unban = command!(on view.account_name(), "quorate unban {}", done.node_id);
                let main = html! {
                    p .notice.warn {
                        "This trustee is banned, and its node could not reach any other node, so its act does not count yet. "
                        "Try again later, or run " code { (unban.line()) } ", which prints a command for a colleague."
                    }
                };
                return Ok(view.show("Not delivered", &main).into_response());
            }
            "./trustees".to_owned()
        }
        Act::GiveUp { tx_id } => return give_up::carry_out(&view, tx_id, &body).await,
        Act::GiveUpForGood { tx_id } => return for_good::carry_out(&view, tx_id).await,
        Act::OverruleGiveUp { tx_id } => return for_good::overrule(&view, tx_id).await,
    };
    Ok(Redirect::to(&next).into_response())
}
