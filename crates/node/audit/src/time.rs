//! Formats and parses UTC times such as `2026-11-21T12:59:00.123Z`.
//!
//! This format sorts correctly as text, can be compared with a plain date, and means the same to
//! SQLite's date functions and to PostgreSQL.

use std::time::{SystemTime, UNIX_EPOCH};

use quorate_date::Style;

/// 9999-12-31T23:59:59.999Z, the last time that has four digits of a year.
pub(crate) const LAST_MS: u64 = 253_402_300_799_999;

/// Milliseconds since the Unix epoch as text; later than the year 9999 is its end.
pub(crate) fn to_text(ms: u64) -> String {
    Style::IsoMillis.format(ms.min(LAST_MS)).unwrap_or_default()
}

/// The opposite of [`to_text`]; none for any other text.
pub(crate) fn from_text(text: &str) -> Option<u64> {
    quorate_date::read_time(text).filter(|ms| to_text(*ms) == text)
}

/// Milliseconds since the Unix epoch, for what the log gives no time for.
pub(crate) fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_millis() as u64)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn known_times() {
        for (ms, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_400_000, "2000-02-29T00:00:00.000Z"),
            (1_709_164_799_999, "2024-02-28T23:59:59.999Z"),
            (1_795_000_000_123, "2026-11-18T11:06:40.123Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
            (LAST_MS, "9999-12-31T23:59:59.999Z"),
        ] {
            assert_eq!(to_text(ms), text);
            assert_eq!(from_text(text), Some(ms));
        }
        assert_eq!(to_text(u64::MAX), to_text(LAST_MS));
    }

    #[test]
    fn other_texts_are_no_times() {
        for text in [
            "",
            "2026-11-18",
            "2026-13-18T09:46:40.123Z",
            "2026-02-30T00:00:00.000Z",
            "2026-11-18T24:00:00.000Z",
            "2026-11-18T09:46:40.123+",
            "1969-12-31T23:59:59.999Z",
            "äääääääääääää",
        ] {
            assert_eq!(from_text(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn times_survive_and_sort(a in 0..=LAST_MS, b in 0..=LAST_MS) {
            prop_assert_eq!(from_text(&to_text(a)), Some(a));
            prop_assert_eq!(a.cmp(&b), to_text(a).cmp(&to_text(b)));
        }
    }
}
