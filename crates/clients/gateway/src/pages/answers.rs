//! Says in plain words what the person has answered, what they may do, and who is missing.

use maud::{Markup, html};
use quorate_invoice::{Finding, Status};
use quorate_protocol::state::WITH_ENDINGS;
use quorate_protocol::wire::{Payment, PolicyRuling, RequestAct};
use quorate_review::{has_threshold, is_open};

use super::View;
use super::words::{badge, count, is_short, payment_tone};

/// The answer of the person who looks at the page, which can differ from that of their trustee.
pub(super) fn own(view: &View, payment: &Payment) -> RequestAct {
    match &view.me.name {
        // An older node knows only its trustee.
        name if name.is_empty() => payment.own_answer(),
        name if payment.approved_by_people.contains(name) => RequestAct::Approve,
        name if payment.declined_by_person == *name || has_own_decline(view, payment) => {
            RequestAct::Decline
        }
        _ => RequestAct::Unspecified,
    }
}

/// Whether a decline of the person is in force.
fn has_own_decline(view: &View, payment: &Payment) -> bool {
    let mut stops = payment.stops.iter();
    stops.any(|stop| stop.is_by(&view.me.name) && stop.act() == RequestAct::Decline)
}

/// The person's own answer as a badge, or else that of their trustee.
pub(super) fn own_badge(view: &View, payment: &Payment) -> Option<Markup> {
    // A row names its stops, and the trustee's published answer can be older than they are.
    if !payment.stops.is_empty() {
        return None;
    }
    let trustee = &view.rules.node_id;
    Some(match (own(view, payment), payment.own_answer()) {
        (RequestAct::Approve, _) if uncounted(view, payment).is_some() => {
            badge("warn", "your approval does not count")
        }
        (RequestAct::Approve, _) => badge("open", "you approved"),
        (RequestAct::Decline, _) => badge("warn", "you declined"),
        (_, RequestAct::Approve) => badge("open", &format!("{trustee} approved")),
        (_, RequestAct::Decline) => badge("warn", &format!("{trustee} declined")),
        _ => return None,
    })
}

/// Whether the person is offered an act. The node decides whether it is allowed.
pub(super) fn may(view: &View, act: RequestAct, payment: &Payment) -> bool {
    let (own, trustee) = (own(view, payment), payment.own_answer());
    let is_nobodys = payment.approved_by_people.is_empty() && payment.declined_by_person.is_empty();
    is_open(payment)
        && Status::of(payment) != Status::Submitted
        && match act {
            RequestAct::Cancel => payment.request.iter().any(|it| {
                let is_operator =
                    view.me.role == "operator" && it.requested_by == view.rules.node_id;
                let is_in_time = it.tries.is_empty() || view.rules.protocol >= WITH_ENDINGS;
                is_in_time && view.requests() && (is_operator || is_maker(view, payment))
            }),
            _ if !view.approves() => false,
            RequestAct::Approve if has_threshold(payment) => false,
            RequestAct::Approve => !payment.stops.is_empty() || (own != act && trustee != act),
            // Each person's decline is separate, except on an older node.
            RequestAct::Decline if payment.states_facts => !has_own_decline(view, payment),
            RequestAct::Decline => trustee != act,
            // A colleague's answer is replaced by an answer of one's own, and not by a withdrawal.
            _ => own != RequestAct::Unspecified || trustee != own && is_nobodys,
        }
}

/// Whether a pause or an unusable policy makes the node refuse every approval.
pub(super) fn is_stopped(payment: &Payment) -> bool {
    payment
        .warnings
        .iter()
        .any(|it| it.reason == Finding::NotSigning)
}

/// Whether the node refuses this payment, whoever approves it. The payment must be as the node has
/// sent it, because a plan also warns of requests on other accounts that prevent nothing.
pub(super) fn is_refused(payment: &Payment) -> bool {
    let mut warnings = payment.warnings.iter();
    let is_withheld = warnings.any(|warning| {
        warning.reason == Finding::OtherAccount || warning.reason == Finding::GivenUp
    });
    let mut rulings = payment.policy.iter();
    let is_forbidden = rulings.any(|ruling| ruling.enforced && ruling.result == "refuse");
    // Once somebody has approved, the ruling may apply only to that approver.
    is_withheld || (is_forbidden && payment.approved_by_people.is_empty())
}

fn is_maker(view: &View, payment: &Payment) -> bool {
    !view.me.name.is_empty() && payment.requested_by_person == view.me.name
}

/// Whether the person has given an approval that does not count towards a hold.
pub(super) fn is_discounted(view: &View, ruling: &PolicyRuling) -> bool {
    ruling.uncounted_people.contains(&view.me.name)
}

/// Why the policy does not count the person's approval, whether or not they have given it.
pub(super) fn uncounted(view: &View, payment: &Payment) -> Option<&'static str> {
    let (name, awaited) = (&view.me.name, &payment.awaited_people);
    let is_other = match payment.approved_by_people.contains(name) {
        true => payment
            .policy
            .iter()
            .any(|ruling| is_discounted(view, ruling)),
        false => !awaited.is_empty() && !awaited.contains(name),
    };
    if payment.needed_people == 0 {
        None
    } else if is_maker(view, payment) {
        Some("you made the request")
    } else if payment.needs_passkeys && view.node.person.is_none() {
        Some("you have not signed in with a passkey")
    } else {
        is_other.then_some("your policy asks for other approvals")
    }
}

/// The people who have acted for the own trustee, or else the trustee's name.
pub(super) fn who(view: &View, node_id: &str, people: &[String]) -> String {
    let people = Vec::from_iter(people.iter().map(|it| you(view, it))).join(", ");
    match node_id == view.rules.node_id && !people.is_empty() {
        true => people,
        false => node_id.to_owned(),
    }
}

fn you<'a>(view: &View, name: &'a str) -> &'a str {
    if name == view.me.name && !name.is_empty() {
        "you"
    } else {
        name
    }
}

/// The colleagues and the other trustees that approve.
pub(super) fn approvers(view: &View, payment: &Payment) -> String {
    let (own, people) = (&view.rules.node_id, &payment.approved_by_people);
    let held = Some(own).filter(|it| !payment.approved_by.contains(it) && !people.is_empty());
    let all = held.into_iter().chain(&payment.approved_by);
    Vec::from_iter(all.map(|it| who(view, it, people))).join(", ")
}

fn some_of(number: usize, names: &[&str], noun: &str) -> String {
    match names {
        [] => count(number, noun),
        _ if names.len() < number => format!(
            "{} and {}",
            names.join(", "),
            count(number - names.len(), noun)
        ),
        [only] if number == 1 => (*only).to_owned(),
        [first @ .., last] if names.len() == number => format!("{} and {last}", first.join(", ")),
        _ if number == 1 => names.join(" or "),
        _ => format!("any {number} of {}", names.join(", ")),
    }
}

/// Whose approvals a request still needs, as a sentence.
pub(super) fn waiting(view: &View, payment: &Payment) -> Option<String> {
    let request = payment
        .request
        .as_ref()
        .filter(|_| Status::of(payment) == Status::Open)?;
    let missing = (request.threshold as usize)
        .checked_sub(request.approved_by.len())
        .filter(|it| *it > 0)?;
    if payment.stop_unpublished {
        return Some("Your company has stopped this payment.".to_owned());
    }
    let own = &view.rules.node_id;
    let mut others = Vec::from_iter(payment.awaited_trustees.iter().map(String::as_str));
    let (needed, people) = (payment.needed_people as usize, &payment.awaited_people);
    let own = others.iter().position(|it| it == own).map(|at| {
        others.remove(at);
        let names = Vec::from_iter(people.iter().map(|it| you(view, it)));
        match needed {
            0 if !payment.approved_by_people.is_empty() => "your policy's delay".to_owned(),
            0 if view.approves() => "you".to_owned(),
            0 => "a colleague".to_owned(),
            _ => some_of(needed, &names, "more colleague"),
        }
    });
    let mut text = match (own, missing) {
        (None, _) => some_of(missing, &others, "more trustee"),
        (Some(own), 1) if others.is_empty() => own,
        (Some(own), 1) => format!("{own}, or for {}", others.join(" or ")),
        (Some(own), _) => format!(
            "{own}, and for {}",
            some_of(missing - 1, &others, "more trustee")
        ),
    };
    if (1..needed).contains(&people.len()) {
        text += ". Your policy names too few people, because the requester does not count";
    }
    Some(format!("Waiting for {text}."))
}

/// The tone and the words that confirm the person's approval. Green says that the approval counts.
pub(super) fn approved(view: &View, payment: &Payment) -> (&'static str, String) {
    let next = waiting(view, payment);
    match (uncounted(view, payment), Status::of(payment)) {
        (Some(why), _) => (
            "warn",
            format!(
                "Your approval does not count, because {why}. {}",
                next.unwrap_or_default()
            ),
        ),
        (_, Status::Declined) => (
            "warn",
            "You approved, but too many others have declined.".to_owned(),
        ),
        _ => (
            "good",
            format!(
                "Approved. {}",
                next.as_deref().unwrap_or("No further approval is needed.")
            ),
        ),
    }
}

/// The same for the page of a payment or a run, whose colour says whether the payee will be paid.
pub(super) fn after_approval(view: &View, payment: &Payment) -> (&'static str, String) {
    match approved(view, payment) {
        _ if is_short(payment) => ("bad", "Approved, but waiting for money.".to_owned()),
        ("good", text) => (payment_tone(payment), text),
        other => other,
    }
}

/// Who has made a request, and when.
pub(super) fn asked(view: &View, payment: &Payment) -> Markup {
    html! {
        @if let Some(request) = &payment.request {
            "by " bdi { (who(view, &request.requested_by, std::slice::from_ref(&payment.requested_by_person))) }
            ", " (view.time(request.opened_ms))
        }
    }
}

/// A held request as it would be if only the own trustee were missing.
pub(super) fn own_part(view: &View, mut payment: Payment) -> Payment {
    payment.awaited_trustees = vec![view.rules.node_id.clone()];
    if let Some(request) = &mut payment.request {
        request.threshold = request.approved_by.len() as u32 + 1;
    }
    payment
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ruled(result: &str, enforced: bool) -> Payment {
        Payment {
            policy: Some(PolicyRuling {
                result: result.into(),
                enforced,
                ..PolicyRuling::default()
            }),
            ..Payment::default()
        }
    }

    #[test]
    fn only_a_certain_refusal_takes_the_approval_away() {
        assert!(is_refused(&ruled("refuse", true)));
        assert!(!is_refused(&ruled("refuse", false)));
        assert!(!is_refused(&ruled("wait", true)));

        let mut approved = ruled("refuse", true);
        approved.approved_by_people.push("ann".into());
        assert!(!is_refused(&approved));

        let mut claimed = ruled("allow", true);
        claimed.warnings.push(Finding::OtherAccount.warning("paid"));
        assert!(is_refused(&claimed));
    }
}
