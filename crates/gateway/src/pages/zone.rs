//! Shows times and reads dates in the reader's time zone, which `controls.js` puts into a cookie.

use axum::http::{HeaderMap, header};
use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan as _};
use maud::{Markup, html};

/// The reader's time zone. It is UTC if the browser has named none that is known.
#[derive(Clone)]
pub(super) struct Zone(TimeZone);

impl Zone {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let named = (headers.get_all(header::COOKIE).iter())
            .flat_map(|it| it.as_bytes().split(|byte| *byte == b';'))
            .find_map(|it| it.trim_ascii().strip_prefix(b"quorate_zone="));
        let zone = named.and_then(|it| TimeZone::get(str::from_utf8(it).ok()?).ok());
        Self(zone.unwrap_or(TimeZone::UTC))
    }

    pub(super) fn name(&self) -> &str {
        self.0.iana_name().unwrap_or("UTC")
    }

    /// Formats milliseconds since the Unix epoch. The result for 0 is a dash.
    pub(super) fn show(&self, ms: u64, format: &str) -> Markup {
        html! {
            @match instant(ms) {
                Some(at) => time datetime=(at) { (at.to_zoned_datetime(self.0.clone()).strftime(format)) },
                None => "–",
            }
        }
    }

    /// The start of the first day and the end of the last day. An empty text gives 0.
    pub(super) fn period(&self, first: &str, last: &str) -> Result<(u64, u64), String> {
        let start = |text: &str, days_later: i32| {
            let read = || {
                quorate_date::read_day(text)?;
                let day = text.parse::<Date>().ok()?.saturating_add(days_later.days());
                let at = day
                    .to_zoned_datetime(self.0.clone())
                    .map_or(Timestamp::MAX, |it| it.timestamp());
                Some(u64::try_from(at.as_millisecond()).unwrap_or(0))
            };
            read().or(text.is_empty().then_some(0)).ok_or_else(|| {
                format!("{text:?} is not a valid date from 1970 on. Write it as 2026-03-31.")
            })
        };
        match (start(first.trim(), 0)?, start(last.trim(), 1)?) {
            (from_ms, until_ms) if (1..=from_ms).contains(&until_ms) => {
                Err("The first day is later than the last day. Swap the two dates.".into())
            }
            period => Ok(period),
        }
    }

    /// The usual periods, each with its name, its first day and its last day, if that is past.
    pub(super) fn presets(&self, now_ms: u64) -> [(&'static str, String, String); 3] {
        let today = self
            .0
            .to_datetime(instant(now_ms).unwrap_or_default())
            .date();
        let before = today.first_of_month().saturating_sub(1.days());
        [
            (
                "Last month",
                before.first_of_month().to_string(),
                before.to_string(),
            ),
            (
                "This month",
                today.first_of_month().to_string(),
                String::new(),
            ),
            (
                "This year",
                today.first_of_year().to_string(),
                String::new(),
            ),
        ]
    }
}

fn instant(ms: u64) -> Option<Timestamp> {
    Timestamp::from_millisecond(i64::try_from(ms).ok().filter(|it| *it > 0)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn zone(name: &str) -> Zone {
        let cookie = format!("other=ü; quorate_zone={name}").parse().unwrap();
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
