//! The first lines of `quorate doctor`, which say whether each account can pay.

use quorate_node::monitoring::health::standing_to_json;
use quorate_wire::v1::{AccountStanding, InfoResponse, StandingKind};
use serde_json::{Value, json};

use super::health::first_line;
use crate::output::{Out, Tone};

/// What one node says about its account.
pub(crate) struct Headline {
    subject: String,
    standing: AccountStanding,
}

/// The colour of an answer.
pub(crate) fn tone_of(standing: Option<&AccountStanding>) -> Tone {
    match standing.map(AccountStanding::kind) {
        Some(StandingKind::CanPay) => Tone::Good,
        Some(StandingKind::CannotPay | StandingKind::CutOff) => Tone::Bad,
        Some(StandingKind::Delayed | StandingKind::Unspecified) | None => Tone::Warn,
    }
}

impl Headline {
    /// `info` is absent if the node has not answered.
    pub(super) fn new(subject: &str, info: Option<&InfoResponse>) -> Self {
        let summary = match info {
            Some(info) => first_line(info.standing.as_ref()),
            None => "The node does not answer, so it is not known whether the account can pay.",
        };
        let standing = AccountStanding {
            summary: summary.to_owned(),
            ..info
                .and_then(|info| info.standing.clone())
                .unwrap_or_default()
        };
        Self {
            subject: subject.to_owned(),
            standing,
        }
    }

    /// Prints one line for each distinct answer, and returns all of them as JSON.
    pub(crate) fn print(all: &[Self], out: Out) -> Value {
        let mut shown = Vec::new();
        for Self { standing, .. } in all {
            if shown.contains(&&standing.summary) {
                continue;
            }
            shown.push(&standing.summary);
            let alike = all
                .iter()
                .filter(|other| other.standing.summary == standing.summary);
            let subjects = quorate_invoice::listed(alike.map(|other| &other.subject), 6);
            out.line(format!(
                "{subjects}: {}",
                out.paint(tone_of(Some(standing)), &standing.summary)
            ));
        }
        let entry = |one: &Self| json!({"subject": one.subject, "standing": standing_to_json(&one.standing)});
        all.iter().map(entry).collect()
    }
}
