//! Shows the segment of the replicated log that began an epoch. Nobody signs that segment into the
//! rules, so trustees have to compare it.

use quorate_protocol::{Rules, command};
use serde_json::{Value, json};

use crate::output::Out;

/// What a trustee does with the segment in a file that it has received.
pub(crate) fn comparison(account: Option<&str>) -> String {
    format!(
        "Before you start your node, compare the line `began at` with what {} prints for the \
         other trustees. The cluster id does not prove it.",
        command!(on account, "quorate rules show")
    )
}

/// What to do about rules that lack their segment.
pub(crate) const ADVICE: &str = "get a rules file from `quorate rules export -o FILE` on an \
    upgraded node that has caught up, and compare its line `began at` with the other trustees";

/// The segment's number and its whole digest.
pub(crate) fn text(rules: &Rules) -> Option<String> {
    let head = rules.handover_segment()?;
    Some(format!(
        "segment {}, digest {}",
        head.number,
        hex::encode(head.digest)
    ))
}

pub(crate) fn json(rules: &Rules) -> Option<Value> {
    let head = rules.handover_segment()?;
    Some(json!({ "number": head.number, "digest": hex::encode(head.digest) }))
}

/// The risk of rules of a later epoch that lack their segment.
pub(crate) fn missing(rules: &Rules) -> Option<String> {
    (rules.epoch() > 1 && rules.handover_segment().is_none()).then(|| {
        format!(
            "these rules do not name the segment that began epoch {}, so a store could show \
             another branch of the replicated log to a node that starts with an empty disk",
            rules.epoch()
        )
    })
}

/// The same risk, together with the advice.
pub(crate) fn warning(rules: &Rules) -> Option<String> {
    missing(rules).map(|why| format!("{why}: {ADVICE}"))
}

pub(crate) fn print(out: Out, rules: &Rules) {
    if let Some(segment) = text(rules) {
        out.line(format!("began at    {segment}"));
    }
    if let Some(warning) = warning(rules) {
        out.note(format!("warning: {warning}"));
    }
}
