//! Shows times and reads dates in the reader's time zone, which `controls.js` puts into a cookie.

use std::time::Duration;

use axum::http::{HeaderMap, header};
use maud::{Markup, html};
use quorate_date::read_day;
use quorate_export::DAY_MS;

/// How every page writes a day, and a time.
pub(super) const DATE: &str = "%-d %b %Y";
pub(super) const TIME: &str = "%-d %b %Y, %H:%M %Z";

tokio::task_local! {
    /// The zone of the request that is being answered. The node's messages are worded in many places
    /// that know nothing else of the reader.
    static READER: Zone;
}

/// A time from a node's message, as the rest of the page writes times.
pub(super) fn mentioned(time_ms: u64) -> Option<String> {
    let zone = READER.try_with(Zone::clone).unwrap_or_default();
    zone.0.format(time_ms, TIME)
}

/// The reader's time zone. It is UTC if the browser has named none that is known.
#[derive(Clone, Default)]
pub(super) struct Zone(quorate_export::Zone);

impl Zone {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let named = (headers.get_all(header::COOKIE).iter())
            .flat_map(|cookies| cookies.as_bytes().split(|byte| *byte == b';'))
            .find_map(|cookie| cookie.trim_ascii().strip_prefix(b"quorate_zone="));
        let name = named.and_then(|name| str::from_utf8(name).ok());
        let zone = name.and_then(|name| quorate_export::Zone::named(name).ok());
        Self(zone.unwrap_or_default())
    }

    /// Makes this the zone of [`mentioned`] while a request is answered.
    pub(super) async fn scope<F: Future>(self, answer: F) -> F::Output {
        READER.scope(self, answer).await
    }

    pub(super) fn name(&self) -> &str {
        self.0.name()
    }

    /// Formats milliseconds since the Unix epoch. The result for 0 is a dash.
    pub(super) fn show(&self, ms: u64, format: &str) -> Markup {
        let exact = quorate_date::rfc3339(Duration::from_millis(ms));
        html! {
            @match self.0.format(ms, format) {
                Some(text) => time datetime=[exact] { (text) },
                None => "–",
            }
        }
    }

    /// The start of the first day and the end of the last day. An empty text gives 0.
    pub(super) fn period(&self, first: &str, last: &str) -> Result<(u64, u64), String> {
        let start = |text: &str, later_ms: u64| match read_day(text) {
            Some(day_ms) => Ok(self.0.start_of(day_ms + later_ms)),
            None if text.is_empty() => Ok(0),
            None => Err(format!(
                "{text:?} is not a valid date from 1970 on. Write it as 2026-03-31."
            )),
        };
        match (start(first.trim(), 0)?, start(last.trim(), DAY_MS)?) {
            (from_ms, until_ms) if (1..=from_ms).contains(&until_ms) => {
                Err("The first day is later than the last day. Swap the two dates.".into())
            }
            period => Ok(period),
        }
    }

    /// The day of a time, as a date field has it.
    pub(super) fn day(&self, time_ms: u64) -> String {
        self.0.format(time_ms, "%F").unwrap_or_default()
    }

    /// When the month of a time has begun.
    pub(super) fn start_of_month(&self, time_ms: u64) -> u64 {
        let first = self.0.format(time_ms, "%Y-%m-01").unwrap_or_default();
        self.0.start_of(read_day(&first).unwrap_or(0))
    }

    /// The usual periods, each with its name, its first day and its last day, if that is past.
    pub(super) fn presets(&self, now_ms: u64) -> [(&'static str, String, String); 3] {
        let day = |time_ms, format| self.0.format(time_ms, format).unwrap_or_default();
        let before_ms = self.start_of_month(now_ms).saturating_sub(1);
        [
            (
                "Last month",
                day(before_ms, "%Y-%m-01"),
                day(before_ms, "%F"),
            ),
            ("This month", day(now_ms, "%Y-%m-01"), String::new()),
            ("This year", day(now_ms, "%Y-01-01"), String::new()),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn zone(name: &str) -> Zone {
        let cookie = format!("other=ü; quorate_zone={name}").into_bytes();
        let cookie = cookie.try_into().unwrap();
        Zone::of(&HeaderMap::from_iter([(header::COOKIE, cookie)]))
    }

    #[test]
    fn a_period_includes_its_last_day_whatever_its_length() {
        let (from_ms, until_ms) = zone("Europe/Berlin")
            .period("2026-03-29", "2026-03-29")
            .unwrap();
        assert_eq!(until_ms - from_ms, 23 * 3_600_000);
        let utc = zone("../nowhere");
        assert_eq!(utc.period("", ""), Ok((0, 0)));
        assert_eq!(
            utc.period("1970-01-02", "1970-01-02"),
            Ok((86_400_000, 172_800_000))
        );
        for wrong in ["2026-02-30", "31.3.2026", "1969-12-31", "2027-01-01"] {
            assert!(utc.period(wrong, "2026-12-31").is_err(), "{wrong}");
        }
    }

    #[tokio::test]
    async fn a_time_in_a_message_is_the_readers() {
        let time_ms = read_day("2027-01-02").unwrap();
        let west = zone("America/Los_Angeles").scope(async { mentioned(time_ms) });
        assert_eq!(west.await.unwrap(), "1 Jan 2027, 16:00 PST");
        assert_eq!(mentioned(time_ms).unwrap(), "2 Jan 2027, 00:00 UTC");
    }

    #[test]
    fn a_californian_afternoon_stays_in_its_day_and_month() {
        let (west, ms) = (
            zone("America/Los_Angeles"),
            quorate_date::read_day("2026-02-01").unwrap(),
        );
        assert!(
            west.show(ms, "%F %R %Z")
                .0
                .contains(">2026-01-31 16:00 PST<")
        );
        assert_eq!(
            west.presets(ms)[0],
            ("Last month", "2025-12-01".into(), "2025-12-31".into())
        );
    }
}
