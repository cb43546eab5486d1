//! Formats protocol values for display: states, choices, hashes, times and durations.

use std::time::{SystemTime, UNIX_EPOCH};

use quorate_invoice::status::{Outlook, Status};
use quorate_invoice::text;
use quorate_protocol::Value;
use quorate_protocol::ballot::state_name;
use quorate_protocol::words::span;
use quorate_wire::v1::choice::Kind;
use quorate_wire::v1::{self, Ballot, BallotState, PayloadEncoding, PeerNode, Standing};

use super::Tone;

/// A state without its prefix, and its colour.
pub fn state_word(state: BallotState) -> (&'static str, Tone) {
    let word = state_name(state);
    let tone = match Status::named(word).outlook() {
        Outlook::Good => Tone::Good,
        Outlook::Bad => Tone::Bad,
        Outlook::Stopped => Tone::Warn,
        Outlook::Open => Tone::Plain,
    };
    (word, tone)
}

/// A standing in lower case, and its colour.
pub fn standing_word(standing: Standing) -> (&'static str, Tone) {
    match standing {
        Standing::Unspecified => ("unknown", Tone::Plain),
        Standing::Voted => ("voted", Tone::Plain),
        Standing::Agreed => ("agreed", Tone::Good),
        Standing::Dissented => ("dissented", Tone::Bad),
        Standing::Abstained => ("abstained", Tone::Plain),
        Standing::Equivocated => ("equivocated", Tone::Bad),
        Standing::Late => ("late", Tone::Faint),
        Standing::Missing => ("missing", Tone::Warn),
        Standing::Silent => ("silent", Tone::Warn),
        Standing::Banned => ("banned", Tone::Bad),
    }
}

/// How the values of a ballot are read.
pub fn encoding_of(ballot: &Ballot) -> PayloadEncoding {
    let rules = ballot.rules.as_ref();
    rules.map(v1::RulesSummary::encoding).unwrap_or_default()
}

/// What the bytes of a value do on the chain, whole, where they are a payment or a call.
pub(super) fn call_text(encoding: PayloadEncoding, data: &[u8]) -> Option<String> {
    quorate_chains::words(encoding, &Value::data(data).ok()?)
}

/// A choice; a dash where there is none.
pub fn choice_text(encoding: PayloadEncoding, choice: Option<&v1::Choice>) -> String {
    match choice.and_then(|choice| choice.kind.as_ref()) {
        None => "-".into(),
        Some(Kind::Number(number)) => number.to_string(),
        Some(Kind::Data(data)) => call_text(encoding, data)
            .or_else(|| text::phrase(data, text::BRIEF))
            .unwrap_or_else(|| format!("0x{}", short_hex(data))),
        Some(Kind::Abstention(_)) => "abstains".into(),
    }
}

/// Hexadecimal, shortened in the middle past 16 bytes: three of them fit beside a
/// node_id in 80 columns.
pub fn short_hex(bytes: &[u8]) -> String {
    if bytes.len() <= 16 {
        return hex::encode(bytes);
    }
    let (head, tail) = (&bytes[..6], &bytes[bytes.len() - 3..]);
    format!("{}…{}", hex::encode(head), hex::encode(tail))
}

/// Milliseconds since the Unix epoch, by this machine's clock.
pub fn clock_ms() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map(|since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
        .unwrap_or_default()
}

/// A moment in UTC, to the millisecond; a dash for 0.
pub fn clock(ms: u64) -> String {
    if ms == 0 {
        return "-".into();
    }
    let text = quorate_date::Style::PlainMillis.format(ms);
    text.unwrap_or_else(|| format!("{ms} ms"))
}

/// How long ago (or ahead) a moment is, in the unit that suits it.
pub fn ago(ms: u64, now_ms: u64) -> String {
    let text = span(now_ms.abs_diff(ms));
    if ms > now_ms {
        format!("in {text}")
    } else {
        format!("{text} ago")
    }
}

/// The state of a peer that is down, and whose start is not in this node's replicated log.
pub const NEVER_SEEN: &str = "never seen";

/// The state of the connection to a peer, and its colour.
pub fn stream_word(peer: &PeerNode) -> (&'static str, Tone) {
    match (peer.banned, peer.refused, peer.connected) {
        (true, ..) => ("banned", Tone::Bad),
        (_, true, _) => ("refused by this node", Tone::Bad),
        (_, _, true) => ("up", Tone::Good),
        _ if peer.missing_streams == ["pbft"] => ("partly down", Tone::Warn),
        _ if peer.generation == 0 => (NEVER_SEEN, Tone::Warn),
        _ => ("down", Tone::Warn),
    }
}

/// Says what a peer lacks and where its last connection failed, if the node has reported either.
pub fn peer_trouble(peer: &PeerNode) -> Option<String> {
    if peer.missing_streams.is_empty() || peer.banned || peer.refused {
        return None;
    }
    let partly = match peer.missing_streams == ["pbft"] {
        true => "The Exchange stream works, but the PBFT stream does not. ",
        false => "",
    };
    Some(match peer.last_error_ms {
        0 => format!(
            "{partly}No attempt has failed yet, so the node is still connecting or knows no address"
        ),
        at => format!(
            "{partly}The last error was at {}: {}",
            clock(at),
            peer.last_error
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_lose_their_prefixes() {
        assert_eq!(
            state_word(BallotState::AbortedByzantine).0,
            "ABORTED_BYZANTINE"
        );
    }

    #[test]
    fn moments_are_readable() {
        assert_eq!(clock(0), "-");
        assert_eq!(clock(1_700_000_000_123), "2023-11-14 22:13:20.123Z");
        assert_eq!(ago(1_000, 3_500), "2 s ago");
        assert_eq!(ago(63_000, 3_000), "in 60 s");
    }

    #[test]
    fn long_bytes_are_shortened() {
        assert_eq!(short_hex(&[1, 2]), "0102");
        assert_eq!(short_hex(&[0xab; 32]), "abababababab…ababab");
    }
}
