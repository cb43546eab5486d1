//! Formats enum values and durations for people to read.
//!
//! An enum value loses its protobuf prefix, so `VIOLATION_TYPE_DOUBLE_VOTING` becomes
//! `DOUBLE_VOTING`. Messages, log output, spans, metrics and SQL use the short names, and proto
//! JSON keeps the full names. For ballot states see [`crate::ballot::state_name`].

use crate::wire::{
    AbortReason, AccusationKind, ChainOutcome, GoodbyeReason, RequestChange, RequestChanged,
    RequestState, ViolationType,
};

const VIOLATION: &str = "VIOLATION_TYPE_";
const ACCUSATION: &str = "ACCUSATION_KIND_";

pub(crate) fn without(prefix: &str, name: &'static str) -> &'static str {
    name.strip_prefix(prefix).unwrap_or(name)
}

/// `DOUBLE_VOTING` and the like.
pub fn violation_word(kind: ViolationType) -> &'static str {
    without(VIOLATION, kind.as_str_name())
}

/// The opposite of [`violation_word`]; none when there is no such violation.
pub fn violation_of(word: &str) -> Option<ViolationType> {
    ViolationType::from_str_name(&format!("{VIOLATION}{word}"))
}

/// `INVALID_SIGNATURE` and the like.
pub fn accusation_word(kind: AccusationKind) -> &'static str {
    without(ACCUSATION, kind.as_str_name())
}

/// The opposite of [`accusation_word`]; none when nobody is accused of that.
pub fn accusation_of(word: &str) -> Option<AccusationKind> {
    AccusationKind::from_str_name(&format!("{ACCUSATION}{word}"))
}

/// `CONFIRMED` and the like, of what the chain did.
pub fn outcome_word(outcome: ChainOutcome) -> &'static str {
    without("CHAIN_OUTCOME_", outcome.as_str_name())
}

/// `BYZANTINE` and the like, of why a ballot is aborted.
pub fn abort_word(reason: AbortReason) -> &'static str {
    without("ABORT_REASON_", reason.as_str_name())
}

/// `RELEASED` and the like, of where a request stands.
pub fn request_word(state: RequestState) -> &'static str {
    without("REQUEST_STATE_", state.as_str_name())
}

/// What has happened to a request, as a short sentence such as `node2 declined`.
pub fn request_change(changed: &RequestChanged) -> String {
    let by = &changed.node_id;
    let request = changed.request.clone().unwrap_or_default();
    let approvals = request.approved_by.len();
    let t = request.threshold;
    let last_try = request.tries.last().map_or("", String::as_str);
    match changed.change() {
        RequestChange::Requested | RequestChange::Unspecified => format!("{by} made the request"),
        RequestChange::Approved => format!("{by} approved ({approvals} of {t})"),
        RequestChange::Declined => format!("{by} declined"),
        RequestChange::Withdrawn => format!("{by} withdrew its answer"),
        RequestChange::Released => format!("the request is released, to be decided as {last_try}"),
        RequestChange::Lapsed => format!("the try {last_try} has ended without a payment"),
        RequestChange::Closed => format!("the request is {}", request_word(request.state())),
    }
}

/// Says in one phrase which step an id has taken towards its end.
pub fn ending_change(changed: &crate::wire::EndingChanged) -> String {
    use crate::wire::EndingStep;
    let names = changed.node_ids.join(", ");
    match changed.step() {
        EndingStep::GiveUp => format!("{names} has given the id up"),
        EndingStep::Aborted => format!("enough trustees have given the id up: {names}"),
        EndingStep::Promise => format!("{names} promises to decide no try of the id"),
        EndingStep::Ended => "enough trustees have promised that, so the id is used up".to_owned(),
        EndingStep::Unspecified => "the id has taken an unknown step towards its end".to_owned(),
    }
}

/// `SHUTDOWN` and the like, of why a stream ends.
pub fn goodbye_word(reason: GoodbyeReason) -> &'static str {
    without("GOODBYE_REASON_", reason.as_str_name())
}

/// The stored reason of a ballot's move, as it is shown to people.
///
/// Some stored reasons claim that nothing was paid, and advise a new `tx_id`. They are part of the
/// log's digest and cannot change. Only an abort proof justifies either, so both are left out.
pub fn shown_reason(stored: &str) -> String {
    let unproven = [
        ": vote again, under a new tx_id",
        ", and nothing was paid",
        "; nothing was submitted",
    ];
    let found = unproven.iter().filter(|claim| stored.contains(**claim));
    found.fold(stored.to_owned(), |text, claim| text.replace(claim, ""))
}

/// Formats milliseconds in the one unit that suits them, such as `24 h`. It rounds down.
pub fn span(ms: u64) -> String {
    match ms / 1_000 {
        0 => format!("{ms} ms"),
        seconds @ 1..120 => format!("{seconds} s"),
        seconds @ 120..7_200 => format!("{} min", seconds / 60),
        seconds @ 7_200..172_800 => format!("{} h", seconds / 3_600),
        seconds => format!("{} days", seconds / 86_400),
    }
}

/// Formats milliseconds for a message, such as `250 ms`, `30 s` or `24 h 2 min`. Longer durations
/// are rounded up, so a reader who waits that long has waited long enough.
pub fn duration(ms: u64) -> String {
    let seconds = ms.div_ceil(1_000);
    let minutes = seconds.div_ceil(60);
    match seconds {
        0..=10 if !ms.is_multiple_of(1_000) => format!("{ms} ms"),
        0..60 => format!("{seconds} s"),
        60..3_600 if seconds.is_multiple_of(60) => format!("{minutes} min"),
        60..3_600 => format!("{} min {} s", seconds / 60, seconds % 60),
        _ if minutes.is_multiple_of(60) => format!("{} h", minutes / 60),
        _ => format!("{} h {} min", minutes / 60, minutes % 60),
    }
}

/// Says in a sentence how a node uses its policy.
pub fn policy_mode(mode: crate::wire::PolicyMode) -> &'static str {
    use crate::wire::PolicyMode as Mode;
    match mode {
        Mode::Unspecified => "This node has no policy, so it signs whatever its clients ask for.",
        Mode::Enforce => "This node approves and votes only for what its policy allows.",
        Mode::Report => "The policy only reports, so this node signs whatever its clients ask for.",
        Mode::Unusable => "This node has no valid policy, so it refuses all approvals and votes.",
    }
}

/// A warning if a threshold of `t` among `n` members is too low to be safe.
pub fn weak_threshold(t: usize, n: usize) -> Option<String> {
    let risk = if 3 * t >= 2 * n {
        return None;
    } else if t == 1 {
        "t = 1: each trustee alone can decide anything, and remove the others".to_owned()
    } else if 2 * t <= n {
        format!(
            "t = {t} is not a majority of {n}: two halves of the cluster can each decide a \
             different value"
        )
    } else {
        format!(
            "t = {t} is less than two thirds of {n}: if the store and {} of the trustees are \
             dishonest, two different values can be decided",
            2 * t - n
        )
    };
    let advised = (2 * n).div_ceil(3);
    Some(format!(
        "{risk}. A threshold of {advised} or more is recommended"
    ))
}

/// Reads a duration such as `30s`, `15m`, `24h` or `7d`, and returns it in milliseconds.
pub fn read_duration(text: &str) -> Option<u64> {
    let units = [
        ("s", 1),
        ("m", 60),
        ("min", 60),
        ("h", 3_600),
        ("d", 86_400),
    ];
    units.iter().find_map(|(unit, seconds)| {
        let number: u64 = text.strip_suffix(unit)?.trim().parse().ok()?;
        number.checked_mul(seconds * 1_000)
    })
}

/// How a payment is related to one that is given up.
pub fn relation(related: &crate::wire::RelatedPayment) -> &'static str {
    match (related.comes_before, related.shares_transaction) {
        (true, true) => "comes before it in the same transaction",
        (false, true) => "comes after it in the same transaction",
        (false, false) => "comes after it, and is signed",
        _ if related.signed => "comes before it, and is signed",
        _ => "comes before it, and is not signed yet",
    }
}

/// The answer to "Can this account pay?" as one word.
pub fn standing_word(kind: crate::wire::StandingKind) -> &'static str {
    match kind {
        crate::wire::StandingKind::Unspecified => "UNKNOWN",
        known => &known.as_str_name()["STANDING_KIND_".len()..],
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::Refusal;
    use crate::wire::BallotState;

    /// Every value of an enum.
    fn all<E: TryFrom<i32>>() -> impl Iterator<Item = E> {
        (0..64).filter_map(|number| E::try_from(number).ok())
    }

    #[test]
    fn durations_are_rounded_up() {
        for (ms, text) in [
            (250, "250 ms"),
            (1_500, "1500 ms"),
            (30_000, "30 s"),
            (59_001, "1 min"),
            (330_000, "5 min 30 s"),
            (86_400_000, "24 h"),
            (86_487_795, "24 h 2 min"),
        ] {
            assert_eq!(super::duration(ms), text);
        }
    }

    #[test]
    fn low_thresholds_are_warned_of() {
        assert!(weak_threshold(2, 4).is_some_and(|text| text.contains("halves")));
        assert!(weak_threshold(3, 5).is_some_and(|text| text.contains("4 or more")));
        assert_eq!(weak_threshold(4, 5), None);
        assert_eq!(weak_threshold(1, 1), None);
    }

    #[test]
    fn words_have_no_prefix() {
        let violations = all::<ViolationType>().map(violation_word);
        let accusations = all::<AccusationKind>().map(accusation_word);
        let outcomes = all::<ChainOutcome>().map(outcome_word);
        let aborts = all::<AbortReason>().map(abort_word);
        let goodbyes = all::<GoodbyeReason>().map(goodbye_word);
        let words = violations.chain(accusations).chain(outcomes);
        for word in words.chain(aborts).chain(goodbyes) {
            for prefix in ["TYPE_", "KIND_", "OUTCOME_", "REASON_"] {
                assert!(!word.contains(prefix), "{word}");
            }
        }
        assert_eq!(violation_word(ViolationType::DoubleVoting), "DOUBLE_VOTING");
        assert_eq!(accusation_word(AccusationKind::Malformed), "MALFORMED");
        assert_eq!(outcome_word(ChainOutcome::Confirmed), "CONFIRMED");
        assert_eq!(abort_word(AbortReason::Byzantine), "BYZANTINE");
        assert_eq!(goodbye_word(GoodbyeReason::Shutdown), "SHUTDOWN");
    }

    #[test]
    fn messages_have_the_words() {
        let from = BallotState::Submitted;
        let to = BallotState::AbortedSplit;
        assert_eq!(
            Refusal::IllegalMove { from, to }.to_string(),
            "the ballot cannot move from SUBMITTED to ABORTED_SPLIT"
        );
        let collected = Refusal::Collected(BallotState::Confirmed).to_string();
        assert_eq!(collected, "the ballot ended as CONFIRMED");
    }

    #[test]
    fn words_are_read_back() {
        for kind in all::<ViolationType>() {
            assert_eq!(violation_of(violation_word(kind)), Some(kind));
        }
        for kind in all::<AccusationKind>() {
            assert_eq!(accusation_of(accusation_word(kind)), Some(kind));
        }
        for whole in ["VIOLATION_TYPE_DOUBLE_VOTING", "", "LATE"] {
            assert_eq!(violation_of(whole), None, "{whole}");
        }
        assert_eq!(accusation_of("ACCUSATION_KIND_MALFORMED"), None);
    }
}
