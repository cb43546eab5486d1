//! Tells a person what went wrong, and what they can do next. Programs get [`Problem::advice`].

use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use maud::{Markup, html};

use quorate_invoice::Finding;
use quorate_protocol::reasons;

use super::navigation::root_of;
use super::words::{sentence, technical};
use super::{Frame, document, sign_in};
use crate::access::Site;
use crate::error::Problem;

/// The pages' own words for the refusals whose messages advise commands. A review normally finds
/// these first, and then words them with their facts.
fn instead_of_commands(problem: &Problem) -> Option<&'static str> {
    Some(match &*problem.reason {
        reasons::ID_USED => "A payment with this reference has already been decided",
        reasons::UNKNOWN_REQUEST => "This request is no longer open",
        reasons::UPGRADE_PENDING => {
            "This works only after every trustee's operator has upgraded Quorate"
        }
        other => match Finding::of(other)? {
            Finding::OtherAccount => "This reference is approved or paid on another account",
            Finding::NotFailed => {
                "Only a failed payment with the same payee and amount can be replaced"
            }
            _ => return None,
        },
    })
}

/// What has happened, and the next step.
fn explain(problem: &Problem, only_looked: bool) -> (String, String) {
    let said = instead_of_commands(problem).unwrap_or(&problem.message);
    let again = match only_looked {
        true => "Try again in a moment, and tell your operator if it lasts",
        false => {
            "What you asked for may still have been done, so look it up before you try again. Never repeat a payment under a new reference, because both could be paid"
        }
    };
    let (what, next) = match (&*problem.reason, problem.status.as_u16()) {
        (reasons::UNKNOWN_TRANSACTION, _) => (
            "This account has no payment with that reference",
            "Search for it under Payments, which covers all accounts. A payment that was just requested may still appear, so do not pay it in another way. You cannot decline it until then, so pause if it must not be paid",
        ),
        (reasons::NO_PENDING_APPROVAL, _) => (
            said,
            "Open the payment again to see whether your approval counts, and approve it anew if it does not",
        ),
        (reasons::CODE_UNDELIVERED, _) => (
            "Nothing was approved, because the message with your code could not be posted to your notification channel",
            "Try again in a moment, and tell your operator if it lasts. You can still decline and pause",
        ),
        (reasons::TOO_MANY_CODES, _) => (
            said,
            "If you did not ask for all of those codes, tell your operator at once",
        ),
        (reasons::TOO_MUCH_TO_CONFIRM, _) => (
            said,
            "Tick fewer rows, or save the new payees first. A single request that is too long must be requested again in smaller parts",
        ),
        (reasons::WRONG_ROLE, _) => (
            "Your role does not allow this",
            "Ask a colleague who may do it, or your operator",
        ),
        (reasons::OTHER_NODES_CLIENT, _) => {
            ("Your access is not set up correctly", "Tell your operator")
        }
        (reasons::CROSS_ORIGIN, _) => (
            "The form was sent from another site, so nothing was done",
            "Start again from the overview, and tell your operator if it happens again",
        ),
        (reasons::NO_SUCH_ROUTE | reasons::UNKNOWN_ACCOUNT, _) | (_, 405) => (
            "There is no page at this address",
            "Check the link, or start from the overview",
        ),
        (reasons::NODE_TOO_OLD, _) => (
            "The account runs an older version of Quorate",
            "Ask your operator to upgrade it",
        ),
        (reasons::SECOND_CHOICE | reasons::BAD_INVITATION | reasons::BAD_PASSKEY, _) => {
            (said, problem.advice())
        }
        (reasons::STALE_CHALLENGE | reasons::PASSKEY_REQUIRED, _) => (
            said,
            "Confirm with your passkey again, which never counts twice",
        ),
        (reasons::BAD_PAYEE_NAME | reasons::BAD_ADDRESS | reasons::PAYEE_EXISTS, _) => {
            (said, "Check what you have typed")
        }
        (reasons::ID_USED | reasons::OTHER_ACCOUNT, _) => (
            said,
            "Search for it under Payments. If it is the same invoice, do not use a new reference, because both could be paid",
        ),
        (_, 403 | 501) => (said, "Ask your operator"),
        (_, 404 | 409) => (said, "Open the page again to see how things stand now"),
        (_, 410) => (said, "Start again from the overview"),
        (_, 408 | 429) => (said, again),
        (_, 400..=499) => (said, "Correct this, and try again"),
        (_, 502 | 504) => ("The account could not be reached", again),
        _ => ("Quorate cannot do this at the moment", again),
    };
    (sentence(what), sentence(next))
}

/// The reason, and the node's own words if the explanation has replaced them and an operator needs them.
fn details(problem: &Problem) -> Markup {
    let is_needed = problem.status.is_server_error()
        || problem.reason == reasons::CROSS_ORIGIN
        || instead_of_commands(problem).is_some();
    technical(&html! { code { (problem.reason) } @if is_needed { " " (problem.message) } })
}

/// Why a part of a page could not be read.
pub(super) fn brief(problem: &Problem) -> Markup {
    let (what, next) = explain(problem, true);
    html! { (what) " " (next) (details(problem)) }
}

/// Why an action has failed.
pub(super) fn notice(problem: &Problem) -> Markup {
    told(problem, false)
}

fn told(problem: &Problem, only_looked: bool) -> Markup {
    let (what, next) = explain(problem, only_looked);
    html! { div .notice.bad { p #problem { strong { (what) } } p #advice { (next) } (details(problem)) } }
}

/// The page that had a form. A proxy's prefix is unknown, so only the end of the `Referer` counts.
pub(crate) fn page_of_form(referer: &str) -> Option<Uri> {
    let uri: Uri = referer.parse().ok()?;
    let (directory, page) = uri.path().rsplit_once('/')?;
    let account = directory
        .rfind("/accounts/")
        .map_or("", |at| &directory[at..]);
    let query = uri.query().map(|it| format!("?{it}")).unwrap_or_default();
    // Without a draft, these pages exist only as the answers to forms.
    let page = match page {
        "upload" if query.is_empty() => "new",
        "confirm" if query.is_empty() => "",
        page => page,
    };
    format!("{account}/{page}{query}").parse().ok()
}

/// Renders an error as a page. After a GET, the page retries by itself while the node is down.
pub(crate) fn page(
    site: &Site,
    frame: Option<&Frame>,
    problem: &Problem,
    only_looked: bool,
    uri: &Uri,
    form: Option<&Uri>,
) -> Response {
    let (root, title) = (root_of(uri.path()), "That did not work");
    let is_live = only_looked && problem.status.is_server_error();
    let main = html! {
        div #error { (told(problem, only_looked)) }
        p .actions {
            button .scripted type="button" data-back { "Go back" }
            a .button href=(root) { "Back to the overview" }
        }
    };
    let page = match frame {
        _ if problem.status == StatusCode::UNAUTHORIZED => {
            let opened = Some(uri).filter(|it| only_looked || it.path() == "/enter");
            let main = sign_in::form(site, problem, &root, opened.or(form));
            document("Sign in", &main, false, &root)
        }
        Some(frame) => frame.show(None, title, &html! { h1 { (title) } (main) }, is_live),
        None => document(title, &main, is_live, &root),
    };
    (problem.status, page).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_node_is_not_blamed_on_the_role() {
        let refusal = Problem::new(StatusCode::FORBIDDEN, "WRONG_ROLE", "");
        assert!(brief(&refusal.of_reading()).0.contains("older version"));
    }

    #[test]
    fn a_used_reference_does_not_invite_a_new_one() {
        for reason in [reasons::ID_USED, reasons::OTHER_ACCOUNT] {
            let shown = notice(&Problem::new(StatusCode::CONFLICT, reason, "")).0;
            assert!(shown.contains("do not use a new reference"), "{shown}");
        }
    }

    #[test]
    fn a_sign_in_leads_back_to_the_form_under_any_prefix() {
        for (referer, page) in [
            ("https://a.example/pay/new?payee=a/b", "/new?payee=a/b"),
            (
                "https://a.example/pay/accounts/base/upload",
                "/accounts/base/new",
            ),
            ("https://a.example//b.example/", "/"),
        ] {
            assert_eq!(page_of_form(referer).unwrap().to_string(), page);
        }
    }
}
