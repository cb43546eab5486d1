//! Words the outcome of an id for a notification.

use quorate_invoice::outcome::evidence_word;
use quorate_protocol::prospect::kind_word;
use quorate_protocol::wire::{PaymentOutcome, Prospect, ProspectKind, Refund};
use serde_json::{Value, json};

use super::message::rfc3339;

/// What this node knew of an id at some time. A message may be delivered much later.
pub(super) struct Outcome {
    known: PaymentOutcome,
    time_ms: u64,
}

impl Outcome {
    pub(super) fn new(known: PaymentOutcome, time_ms: u64) -> Self {
        Self { known, time_ms }
    }

    pub(super) fn is_paid(&self) -> bool {
        let prospect = self.known.prospect.as_ref();
        prospect.is_some_and(|prospect| prospect.kind() == ProspectKind::Paid)
    }

    /// Says whether the id will be paid, and whether it may be refunded.
    pub(super) fn text(&self) -> Option<String> {
        let prospect = self.known.prospect.as_ref()?;
        let text = format!("{} {}", prospect.summary, prospect.refund_advice);
        Some(text.trim_end().to_owned())
    }

    pub(super) fn json(&self) -> Value {
        let known = &self.known;
        json!({
            "timestamp": rfc3339(self.time_ms),
            "status": known.status,
            "ended": known.ended,
            "digest": hex::encode(&known.digest),
            "ballot_id": known.ballot_id,
            "failure": evidence_word(known.failure()),
            "prospect": known.prospect.as_ref().map(prospect_json),
        })
    }
}

fn prospect_json(prospect: &Prospect) -> Value {
    let refund = match prospect.refund() {
        Refund::Safe => "SAFE",
        Refund::AfterChecks => "AFTER_CHECKS",
        Refund::Unsafe | Refund::Unspecified => "UNSAFE",
    };
    json!({
        "kind": kind_word(prospect.kind()),
        "summary": prospect.summary,
        "waits_for": prospect.waits_for,
        "advice": prospect.advice,
        "refund": refund,
        "refund_advice": prospect.refund_advice,
        "given_up_by": prospect.given_up_by,
    })
}
