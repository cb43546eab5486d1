//! Says whether a payment may be refunded, or be made in another way.

use super::words::listed;
use crate::wire::{FailureEvidence, PaymentOutcome, Prospect, ProspectKind, Refund};

const DO_NOT: &str = "Do not refund it or pay it in another way";

/// Sets [`Prospect::refund`] and its advice from the other facts. Call it whenever those change.
pub fn judge_refund(outcome: &mut PaymentOutcome) {
    let is_observed = outcome.failure() != FailureEvidence::Proven;
    let Some(prospect) = &mut outcome.prospect else {
        return;
    };
    if let Some(advice) = objection(prospect) {
        prospect.set_refund(Refund::Unsafe);
        prospect.refund_advice = advice;
        return;
    }
    let mut checks = Vec::new();
    if is_observed || !prospect.observed_tx_id.is_empty() {
        let payment = match prospect.observed_tx_id.as_str() {
            "" => "it".to_owned(),
            related if is_observed => format!("it or {related}"),
            related => related.to_owned(),
        };
        checks.push(format!(
            "check in an independent block explorer that no transaction has paid {payment}, because \
             a provider that the trustees share could have faked the failure"
        ));
    }
    if !prospect.unchecked_accounts.is_empty() {
        checks.push(format!(
            "check that it is neither open nor paid on these accounts, for which Quorate could not \
             establish that: {}",
            listed(&prospect.unchecked_accounts, "and")
        ));
    }
    if checks.is_empty() {
        prospect.set_refund(Refund::Safe);
        prospect.refund_advice = "It is safe to refund it or to pay it in another way.".to_owned();
    } else {
        prospect.set_refund(Refund::AfterChecks);
        prospect.refund_advice = format!(
            "Before you refund it or pay it in another way, {}.",
            checks.join(", and ")
        );
    }
}

/// Why a refund is not safe, if it is not.
fn objection(prospect: &Prospect) -> Option<String> {
    if prospect.kind() == ProspectKind::Paid {
        Some(String::new())
    } else if !prospect.related_tx_id.is_empty() {
        let related = &prospect.related_tx_id;
        Some(format!(
            "{DO_NOT}, because {related} may be the same payment, and is paid or can still be paid."
        ))
    } else if !prospect.other_account.is_empty() {
        let account = &prospect.other_account;
        Some(format!(
            "{DO_NOT}, because it is paid or can still be paid on the account {account}."
        ))
    } else if prospect.kind() != ProspectKind::Never {
        Some(format!("{DO_NOT} until it has ended for good."))
    } else if prospect.unknown_since_ms > 0 {
        Some(format!(
            "{DO_NOT} yet, because this node is cut off or still starting, and somebody may have \
             repeated it."
        ))
    } else {
        None
    }
}

/// Takes in what another account's node says of the same id. `there` is `None` if that node does not
/// know the id. An account whose answer is missing or unknown must stay unchecked.
pub fn add_account(outcome: &mut PaymentOutcome, account: &str, there: Option<&PaymentOutcome>) {
    let Some(prospect) = &mut outcome.prospect else {
        return;
    };
    prospect.unchecked_accounts.retain(|name| name != account);
    match there.map_or(Elsewhere::Harmless, elsewhere) {
        Elsewhere::Harmless => {}
        Elsewhere::Alive => account.clone_into(&mut prospect.other_account),
        Elsewhere::Uncertain => prospect.unchecked_accounts.push(account.to_owned()),
    }
    judge_refund(outcome);
}

/// What an id on another account means for a refund.
enum Elsewhere {
    Harmless,
    /// It, or a repetition of it, is paid or can still be paid there.
    Alive,
    Uncertain,
}

fn elsewhere(outcome: &PaymentOutcome) -> Elsewhere {
    let Some(prospect) = &outcome.prospect else {
        return Elsewhere::Uncertain;
    };
    let is_observed =
        outcome.failure() == FailureEvidence::Observed || !prospect.observed_tx_id.is_empty();
    match prospect.kind() {
        ProspectKind::Unknown | ProspectKind::Unspecified => Elsewhere::Uncertain,
        // A job that has requested the id there once can request it again.
        kind if kind != ProspectKind::Never => Elsewhere::Alive,
        _ if !prospect.related_tx_id.is_empty() => Elsewhere::Alive,
        _ if is_observed || prospect.unknown_since_ms > 0 => Elsewhere::Uncertain,
        _ => Elsewhere::Harmless,
    }
}
