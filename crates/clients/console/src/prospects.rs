//! Prints what a node says about the future of ids. The sentences are the node's own, and only the
//! commands are added here.

use std::collections::BTreeMap;

use quorate_protocol::command;
use quorate_protocol::prospect::{kind_word, sentences};
use quorate_wire::v1::{PaymentOutcome, Prospect, ProspectKind};

use crate::output::{Out, Tone};

/// For so many ids, the whole prospect is printed. More would scroll the result away.
const IN_FULL: usize = 3;

fn tone(kind: ProspectKind) -> Tone {
    match kind {
        ProspectKind::Paid | ProspectKind::Never | ProspectKind::NotNow => Tone::Plain,
        _ => Tone::Warn,
    }
}

/// Prints the prospect of one id. A node before release 0.4.0 sends none.
pub fn print(out: Out, outcome: &PaymentOutcome, account: Option<&str>) {
    let Some(prospect) = &outcome.prospect else {
        return;
    };
    let mut all = sentences(prospect);
    if let Some(summary) = all.next() {
        out.line(out.paint(tone(prospect.kind()), summary));
    }
    for sentence in all {
        out.line(format!("  {sentence}"));
    }
    if prospect.missing_give_ups > 0 {
        let tx_id = &outcome.tx_id;
        let give_up = match prospect.has_nonce {
            true => command!(on account, "quorate give-up {}", tx_id),
            false => command!(on account, "quorate give-up {} --for-good", tx_id),
        };
        let hint = format!("  To give it up, an operator runs {give_up}.");
        out.line(out.paint(Tone::Faint, hint));
    }
}

/// Prints what has come of the stops of these ids. In a long list, each id that can still be paid
/// without a new answer or request gets one line.
pub fn print_all(out: Out, outcomes: &[PaymentOutcome], account: Option<&str>) {
    if outcomes.len() <= IN_FULL {
        for outcome in outcomes {
            print(out, outcome, account);
        }
        return;
    }
    let mut counts = BTreeMap::<ProspectKind, usize>::new();
    for prospect in outcomes.iter().flat_map(|outcome| &outcome.prospect) {
        *counts.entry(prospect.kind()).or_default() += 1;
        if !matches!(prospect.kind(), ProspectKind::NotNow | ProspectKind::Never) {
            out.line(out.paint(Tone::Warn, &prospect.summary));
        }
    }
    if counts.is_empty() {
        return;
    }
    let counts = counts.iter();
    let counts =
        Vec::from_iter(counts.map(|(kind, count)| format!("{count} {}", kind_word(*kind))));
    out.line(format!(
        "Will they be paid? {}. Refund one only when {} calls that safe.",
        counts.join(", "),
        command!(on account, "quorate status ID")
    ));
}

/// Of the answers of several nodes, the one that has seen most.
pub fn furthest<'a>(all: impl Iterator<Item = &'a PaymentOutcome>) -> Option<&'a PaymentOutcome> {
    let progress = |prospect: &Prospect| {
        let kind = prospect.kind();
        (
            matches!(kind, ProspectKind::Paid | ProspectKind::Never),
            prospect.has_nonce,
            prospect.given_up_by.len(),
            kind != ProspectKind::Unknown,
        )
    };
    all.max_by_key(|outcome| outcome.prospect.as_ref().map(progress))
}
