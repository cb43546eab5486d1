//! Shows who is paid. A name from the payee list stands alone. A name from the requester's note is
//! marked as unverified, and never appears without its address.

use maud::{Markup, html};
use quorate_invoice::named::{self, NamedMemo};
use quorate_protocol::wire::Payment;

use super::words::badge;

/// Whether the payee's only name is the one in the requester's note.
pub(super) fn is_unverified(payment: &Payment) -> bool {
    payment.payee_name.is_empty() && !payment.stated_name.is_empty()
}

/// The name with its mark, or nothing. The caller shows the address of a payee outside the list.
pub(super) fn name(payment: &Payment) -> Markup {
    html! {
        @if is_unverified(payment) { bdi { (payment.stated_name) } " " (unverified()) }
        @else { bdi { (payment.payee_name) } }
    }
}

pub(super) fn unverified() -> Markup {
    html! { span .mark title="The name comes from the requester's file, and is not in your payee list." { (badge("", "unverified")) } }
}

/// The payee, with the whole address unless the payee list has it.
pub(super) fn payee(payment: &Payment) -> Markup {
    html! {
        @if !payment.payee_name.is_empty() { (name(payment)) } @else {
            @if is_unverified(payment) { (name(payment)) " " }
            span .address { (payment.payee) }
        }
    }
}

/// A memo without the name that is already shown. A name that contradicts the payee list stays.
pub(super) fn note<'a>(payment: &Payment, memo: &'a str) -> &'a str {
    let parts = NamedMemo::read(memo);
    let is_shown = match is_unverified(payment) {
        true => parts.name == payment.stated_name,
        false => named::is_entry_of(&payment.payee_name, parts.name),
    };
    if is_shown { parts.note } else { memo }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_loses_only_a_name_that_is_shown() {
        let note_beside = |payee_name: &str| {
            let payment = Payment {
                payee_name: payee_name.into(),
                stated_name: "Hana Sato".into(),
                ..Payment::default()
            };
            note(&payment, "[Payee] Hana Sato | May")
        };
        assert_eq!(note_beside(""), "May");
        assert_eq!(note_beside("hana sato (savings)"), "May");
        assert_eq!(note_beside("Ben Okafor"), "[Payee] Hana Sato | May");
    }
}
