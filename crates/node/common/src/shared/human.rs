//! Formats durations and times for messages that operators read.

use std::time::Duration;

use quorate_protocol::message::{Fact, Message};

/// Formats a duration in the unit that suits its length, such as `24 h`. It rounds down.
pub fn duration(duration: Duration) -> String {
    quorate_protocol::words::span(super::clock::millis(duration))
}

/// Formats milliseconds since the Unix epoch as a date, such as `2026-12-27 10:01:05 UTC`.
pub fn utc(time_ms: u64) -> String {
    match quorate_date::Style::Plain.format(time_ms) {
        Some(text) => text + " UTC",
        None => "a date after the year 9999".to_owned(),
    }
}

/// The same as a part of a message, which a page writes in its reader's time zone.
pub fn mentioned_time(time_ms: u64) -> Message {
    Message::mention(utc(time_ms), Fact::TimeMs(time_ms))
}

/// Like [`mentioned_time`], but a terminal shows only the date.
pub fn mentioned_day(time_ms: u64) -> Message {
    Message::mention(format!("{:.10}", utc(time_ms)), Fact::TimeMs(time_ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_shown_in_the_unit_that_suits_it() {
        for (ms, shown) in [
            (250, "250 ms"),
            (119_999, "119 s"),
            (420_000, "7 min"),
            (86_488_000, "24 h"),
            (172_800_000, "2 days"),
        ] {
            assert_eq!(duration(Duration::from_millis(ms)), shown);
        }
    }

    #[test]
    fn a_time_is_shown_as_a_date() {
        assert_eq!(utc(1_798_365_665_999), "2026-12-27 10:01:05 UTC");
        assert_eq!(utc(u64::MAX), "a date after the year 9999");
    }
}
