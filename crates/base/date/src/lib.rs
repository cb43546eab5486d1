//! Formats and parses dates. All times are in UTC, and count from the Unix epoch.
//!
//! A pure crate must not link this crate, because its dependency `time` can read the clock.

use std::time::Duration;

use time::format_description::well_known::Rfc3339;
use time::{Date, Month, OffsetDateTime};

/// A way to write a time. Stored data and other programs rely on these forms.
#[derive(Clone, Copy, Debug)]
pub enum Style {
    /// `2026-11-18 11:06:40`, to which the caller adds the name of the time zone.
    Plain,
    /// `2026-11-18 11:06:40.120Z`
    PlainMillis,
    /// `2026-11-18T11:06:40Z`
    Iso,
    /// `2026-11-18T11:06:40.120Z`
    IsoMillis,
}

impl Style {
    /// Formats a time in milliseconds. Returns `None` after the year 9999.
    pub fn format(self, ms: u64) -> Option<String> {
        let at = moment(Duration::from_millis(ms))?;
        let (date, (hour, minute, second, milli)) = (at.date(), at.to_hms_milli());
        let time = format!("{hour:02}:{minute:02}:{second:02}");
        Some(match self {
            Self::Plain => format!("{date} {time}"),
            Self::PlainMillis => format!("{date} {time}.{milli:03}Z"),
            Self::Iso => format!("{date}T{time}Z"),
            Self::IsoMillis => format!("{date}T{time}.{milli:03}Z"),
        })
    }
}

/// Like [`Style::Iso`], with as many decimals as the time needs.
pub fn rfc3339(since_epoch: Duration) -> Option<String> {
    moment(since_epoch)?.format(&Rfc3339).ok()
}

/// Reads an RFC 3339 time from 1970 on, and returns it in milliseconds.
pub fn read_time(text: &str) -> Option<u64> {
    millis(OffsetDateTime::parse(text, &Rfc3339).ok()?)
}

/// Reads a date from 1970 on, such as `2026-03-31`, and returns its start in milliseconds.
pub fn read_day(text: &str) -> Option<u64> {
    let (year, rest) = text.split_once('-')?;
    let (month, day) = rest.split_once('-')?;
    let month = Month::try_from(month.parse::<u8>().ok()?).ok()?;
    let date = Date::from_calendar_date(year.parse().ok()?, month, day.parse().ok()?).ok()?;
    millis(date.midnight().assume_utc())
}

fn moment(since_epoch: Duration) -> Option<OffsetDateTime> {
    OffsetDateTime::from_unix_timestamp_nanos(since_epoch.as_nanos().cast_signed()).ok()
}

fn millis(at: OffsetDateTime) -> Option<u64> {
    Some(u64::try_from(at.unix_timestamp()).ok()? * 1_000 + u64::from(at.millisecond()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_style_keeps_its_form() {
        for (style, text) in [
            (Style::Plain, "2026-11-18 11:06:40"),
            (Style::PlainMillis, "2026-11-18 11:06:40.020Z"),
            (Style::Iso, "2026-11-18T11:06:40Z"),
            (Style::IsoMillis, "2026-11-18T11:06:40.020Z"),
        ] {
            assert_eq!(style.format(1_795_000_000_020).unwrap(), text);
            assert_eq!(style.format(u64::MAX), None);
        }
    }

    #[test]
    fn only_days_that_exist_are_read() {
        assert_eq!(read_day("2000-2-29"), Some(951_782_400_000));
        assert_eq!(["2100-02-29", "1969-12-31", ""].map(read_day), [None; 3]);
    }
}
