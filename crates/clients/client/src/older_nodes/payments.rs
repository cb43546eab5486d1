//! Recognises what older nodes say about payments.

use quorate_protocol::message::Fact;
use quorate_protocol::wire::{
    AccountChange, AnswerResult, GetAddressBookResponse, Mention, Payment, PolicyRuling, Warning,
};

/// Adds the facts on which clients base a decision. Other messages are shown as the node words them.
pub(super) fn complete(payment: &mut Payment) {
    if payment.states_facts {
        return;
    }
    // An id has neither spaces nor backticks, so it cannot supply these words.
    payment.replaceable = payment.advice.contains("`quorate request --replace ");
    for warning in payment.warnings.iter_mut().chain(&mut payment.signals) {
        warning.mentions = Vec::from_iter(call_in(&warning.message));
    }
    if let Some(ruling) = &mut payment.policy {
        complete_ruling(ruling);
    }
    for change in payment
        .effects
        .iter_mut()
        .flat_map(|effects| &mut effects.changes)
    {
        change.outflow = outflow(change).unwrap_or_default();
    }
}

fn call_in(message: &str) -> Option<Mention> {
    let (number, rest) = message.strip_prefix("call ")?.split_once(": ")?;
    Some(Mention {
        start: 0,
        end: (message.len() - rest.len()) as u32,
        fact: Some(Fact::Call(number.parse().ok()?)),
    })
}

fn complete_ruling(ruling: &mut PolicyRuling) {
    ruling.mentions = Vec::from_iter(call_in(&ruling.message));
    let sentences = ruling.message.split("The approval of ").skip(1);
    let names = sentences.filter_map(|sentence| sentence.split_once(", who "));
    ruling.uncounted_people = names.map(|(name, _)| name.to_owned()).collect();
}

/// Adds the facts of a hold. A current node sends them whenever it sends the text.
pub(super) fn complete_result(result: &mut AnswerResult) {
    result.payment.iter_mut().for_each(complete);
    if result.hold.is_none() && !result.held.is_empty() {
        complete_ruling(result.hold.insert(PolicyRuling {
            result: "hold".to_owned(),
            message: result.held.clone(),
            enforced: true,
            ..PolicyRuling::default()
        }));
    }
}

fn outflow(change: &AccountChange) -> Option<String> {
    let rest = change.description.strip_prefix("the account loses ")?;
    let (sum, _) = rest.rsplit_once(" (from ")?;
    Some(sum.to_owned())
}

/// Adds the findings of an address book. A current node that has such a warning has the finding too.
pub(super) fn complete_book(book: &mut GetAddressBookResponse) {
    if !book.findings.is_empty() {
        return;
    }
    for message in &book.warnings {
        if message.ends_with("are read and shown wrongly (WRONG_DECIMALS)") {
            book.findings.push(Warning {
                reason: "WRONG_DECIMALS".to_owned(),
                message: message.clone(),
                mentions: Vec::new(),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_protocol::message::Message;
    use quorate_protocol::wire::GetPaymentResponse;

    use super::*;
    use crate::older_nodes::completed;

    fn response(states_facts: bool) -> GetPaymentResponse {
        let payment = Payment {
            advice: "Only if none has made this payment, run `quorate request --replace a`.".into(),
            warnings: vec![Warning {
                message: "call 12: the payee is the paying account itself".into(),
                ..Warning::default()
            }],
            policy: Some(PolicyRuling {
                message: "The approval of ann, who made the request, does not count".into(),
                ..PolicyRuling::default()
            }),
            states_facts,
            ..Payment::default()
        };
        GetPaymentResponse {
            payments: vec![payment],
            ..GetPaymentResponse::default()
        }
    }

    #[test]
    fn the_sentences_of_an_older_node_become_facts() {
        let payment = completed(response(false)).payments.remove(0);
        assert!(payment.replaceable);
        assert_eq!(payment.policy.unwrap().uncounted_people, ["ann"]);
        let warning = &payment.warnings[0];
        let message = Message::new(&warning.message, &warning.mentions);
        assert_eq!(message.call(), Some(12));
        assert_eq!(
            message.without_call().text,
            "the payee is the paying account itself"
        );
    }

    #[test]
    fn an_approval_that_an_older_node_has_not_kept_is_uncounted() {
        let held =
            "It is approved by bo. The approval of ann, who made the request, does not count";
        let mut result = AnswerResult {
            held: held.into(),
            ..AnswerResult::default()
        };
        complete_result(&mut result);
        let hold = result.hold.unwrap();
        assert_eq!(hold.message, held);
        assert_eq!(hold.uncounted_people, ["ann"]);
    }

    #[test]
    fn the_sentences_of_a_current_node_are_not_read() {
        assert_eq!(completed(response(true)), response(true));
    }
}
