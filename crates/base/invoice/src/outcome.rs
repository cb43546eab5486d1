//! Names the evidence of a failure, and labels payments for lists.

use quorate_protocol::wire::FailureEvidence;

/// `PROVEN` and the like.
pub fn evidence_word(failure: FailureEvidence) -> &'static str {
    failure
        .as_str_name()
        .trim_start_matches("FAILURE_EVIDENCE_")
}

/// What a list shows beside a state, such as `observed` and `was undone`.
pub fn labels(failure: FailureEvidence, undone_ms: u64) -> impl Iterator<Item = String> {
    let evidence = (failure != FailureEvidence::Unspecified).then(|| evidence_word(failure));
    let undone = (undone_ms > 0).then_some("was undone");
    evidence.into_iter().chain(undone).map(str::to_lowercase)
}
