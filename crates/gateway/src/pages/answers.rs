//! Says in plain words where a request stands, what the person has answered, and who is missing.

use maud::{Markup, html};
use quorate_invoice::Status;
use quorate_protocol::wire::{Payment, RequestAct};

use super::View;
use super::words::{badge, count, outcome, tone};

/// A payment's status in plain words.
pub(super) fn plain<'a>(view: &View, payment: &'a Payment) -> &'a str {
    match Status::of(payment) {
        Status::Open
            if payment
                .request
                .as_ref()
                .is_some_and(|it| it.approved_by.len() < it.threshold as usize) =>
        {
            "Needs approvals"
        }
        Status::Collecting if payment.request.is_none() => "Needs votes",
        Status::Open | Status::Released | Status::Collecting | Status::ThresholdReached => {
            "Approved"
        }
        Status::Submitted if view.pays() => "Being paid",
        Status::Submitted => "Being sent",
        Status::Confirmed if view.pays() && !payment.tx_id.starts_with("rules:") => "Paid",
        Status::Confirmed => "Confirmed",
        Status::Failed => "Failed",
        Status::Declined => "Declined",
        Status::Expired => "Expired",
        Status::Cancelled => "Cancelled",
        Status::Superseded => "Id used otherwise",
        Status::AbortedTimeout => "Timed out",
        Status::AbortedSplit => "Votes were split",
        Status::AbortedByzantine => "Stopped by dissent",
        Status::Unknown => &payment.status,
    }
}

/// The same as a badge. Its title is the state's name, which the manual and the commands use.
pub(super) fn status(view: &View, payment: &Payment) -> Markup {
    html! {
        span class={ "badge " (tone(&payment.status)) } title=(payment.status) { (plain(view, payment)) }
        (outcome(payment.failure(), payment.undone_ms))
    }
}

/// The answer of the person who looks at the page, which can differ from that of their trustee.
pub(super) fn own(view: &View, payment: &Payment) -> RequestAct {
    match &view.me.name {
        // An older node knows only its trustee.
        name if name.is_empty() => payment.own_answer(),
        name if payment.approved_by_people.contains(name) => RequestAct::Approve,
        name if payment.declined_by_person == *name => RequestAct::Decline,
        _ => RequestAct::Unspecified,
    }
}

/// The person's own answer as a badge, or else that of their trustee.
pub(super) fn own_badge(view: &View, payment: &Payment) -> Option<Markup> {
    let trustee = &view.rules.node_id;
    Some(match (own(view, payment), payment.own_answer()) {
        (RequestAct::Approve, _) => badge("good", "you approved"),
        (RequestAct::Decline, _) => badge("warn", "you declined"),
        (_, RequestAct::Approve) => badge("good", &format!("{trustee} approved")),
        (_, RequestAct::Decline) => badge("warn", &format!("{trustee} declined")),
        _ => return None,
    })
}

/// Whether the person's approval would be news.
pub(super) fn may_approve(view: &View, payment: &Payment) -> bool {
    view.approves() && ![own(view, payment), payment.own_answer()].contains(&RequestAct::Approve)
}

/// Says before a person approves that the policy will not count it.
pub(super) fn uncounted(view: &View, payment: &Payment) -> Markup {
    let (name, awaited) = (&view.me.name, &payment.awaited_people);
    let why = if payment.needed_people == 0 || payment.approved_by_people.contains(name) {
        None
    } else if payment.requested_by_person == *name {
        Some("you have made this request".to_owned())
    } else if !awaited.is_empty() && !awaited.contains(name) {
        Some(format!(
            "the policy waits for {}, and you are {name}",
            awaited.join(", ")
        ))
    } else {
        (payment.needs_passkeys && view.node.person.is_none())
            .then(|| "you have not signed in with a passkey".to_owned())
    };
    html! { @if let Some(why) = why { p .notice.warn { "Your approval will not end the hold on " (payment.tx_id) ", because " (why) "." } } }
}

/// A trustee's name. The own trustee's is followed by the people who have acted for it.
pub(super) fn trustee(view: &View, node_id: &str, people: &[String]) -> String {
    let people = Vec::from_iter(
        people
            .iter()
            .filter(|it| !it.is_empty())
            .map(|it| you(view, it)),
    );
    match node_id == view.rules.node_id && !people.is_empty() {
        true => format!("{node_id} ({})", people.join(", ")),
        false => node_id.to_owned(),
    }
}

fn you<'a>(view: &View, name: &'a str) -> &'a str {
    if name == view.me.name { "you" } else { name }
}

/// The trustees that approve, and the people who approve while their trustee's policy still holds.
pub(super) fn approvers(view: &View, payment: &Payment) -> String {
    let (own, people) = (&view.rules.node_id, &payment.approved_by_people);
    let mut all = Vec::from_iter(
        payment
            .approved_by
            .iter()
            .map(|it| trustee(view, it, people)),
    );
    if !payment.approved_by.contains(own) && !people.is_empty() {
        let people = Vec::from_iter(people.iter().map(|it| you(view, it))).join(", ");
        all.push(format!("{people} ({own} still holds it)"));
    }
    all.join(", ")
}

/// Whose approvals the request still needs.
pub(super) fn missing(view: &View, payment: &Payment) -> Option<Markup> {
    let request = payment.request.as_ref().filter(|it| !it.closed)?;
    let trustees = (request.threshold as usize)
        .checked_sub(request.approved_by.len())
        .filter(|it| *it > 0)?;
    let some_of = |number: usize, names: Vec<&str>| match names.len() > number {
        true => format!("any {number} of these: {}", names.join(", ")),
        false => names.join(", "),
    };
    let people = match Vec::from_iter(payment.awaited_people.iter().map(|it| you(view, it))) {
        names if names.is_empty() => count(payment.needed_people as usize, "approval"),
        names => some_of(payment.needed_people as usize, names),
    };
    let awaited = Vec::from_iter(payment.awaited_trustees.iter().map(String::as_str));
    let is_short = (1..payment.needed_people as usize).contains(&payment.awaited_people.len());
    (!awaited.is_empty() || payment.needed_people > 0).then(|| html! {
        @if payment.needed_people > 0 {
            div {
                "People of " (view.rules.node_id) @if payment.needs_passkeys { ", with a passkey" } " – " (people)
                @if is_short { ". That is not enough, because the person who made the request does not count" }
            }
        }
        @if !awaited.is_empty() { div {
            @let declined = trustees.saturating_sub(awaited.len());
            "Trustees – " (some_of(trustees, awaited))
            @if declined > 0 { ", and " (declined) " of those that have declined" }
        } }
    })
}
