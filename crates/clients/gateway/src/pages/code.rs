//! Asks for the confirmation code of an approval that a passkey has signed.
//!
//! The page does not repeat the payments. People must compare the node's message with what they meant,
//! and not with a page that could lie twice.

use maud::{Markup, html};
use quorate_protocol::reasons;

use super::words::sentence;
use super::{View, passkeys};
use crate::api::Pairs;
use crate::error::Problem;

pub(super) const TITLE: &str = "Enter the code from the message";

pub(super) const FIELD: &str = "confirmation_code";

/// The button that ends the pending approval.
pub(super) const REFUSAL: &str = "refuses_code";

/// Whether the approval waits for a code after this refusal.
pub(super) fn is_wanted(problem: &Problem) -> bool {
    matches!(
        &*problem.reason,
        reasons::CODE_REQUIRED | reasons::WRONG_CODE
    )
}

/// The form that sends the approval's own fields again, with a code in place of the passkey's answer.
pub(super) fn form(view: &View, sent: &Pairs, refusal: &Problem) -> Markup {
    let is_carried = |name: &str| name != FIELD && !passkeys::FIELDS.contains(&name);
    html! {
        form #confirmation .card.fields method="post" action=(view.link("./confirm")) {
            @for (name, value) in sent.iter().filter(|(name, _)| is_carried(name)) {
                input type="hidden" name=(name) value=(value);
            }
            p { strong { "Nothing is approved yet." } " Quorate has posted what your passkey has signed to your company's notification channel." }
            p { "Read the latest message that names you. Enter its code only if it describes exactly what you meant to approve. Otherwise enter nothing, and tell your operator." }
            @if refusal.reason == reasons::WRONG_CODE { p .notice.bad role="alert" { (sentence(&refusal.message)) } }
            label {
                "Code"
                input name=(FIELD) required autofocus maxlength="40" autocomplete="off" autocapitalize="characters" spellcheck="false";
            }
            div .actions {
                button { "Confirm the approval" }
                button .quiet name=(REFUSAL) value="on" formnovalidate { "Do not approve" }
            }
            p .faint.small { "The code works for five minutes." }
        }
    }
}
