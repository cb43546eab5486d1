//! Converts between times and the days of a time zone.

use jiff::Timestamp;
use jiff::tz::TimeZone;

/// The length of a day in UTC.
pub const DAY_MS: u64 = 86_400_000;

/// A time zone of the IANA database, which is built into the program. The default is UTC.
#[derive(Clone, Debug)]
pub struct Zone(TimeZone);

impl Default for Zone {
    fn default() -> Self {
        Self(TimeZone::UTC)
    }
}

impl Zone {
    /// The zone with this name.
    ///
    /// # Errors
    /// When no zone has the name.
    pub fn named(name: &str) -> Result<Self, String> {
        match TimeZone::get(name) {
            Ok(zone) if zone.iana_name().is_some() => Ok(Self(zone)),
            _ => Err(format!(
                "{} is not a known time zone. Give a name such as America/Los_Angeles or UTC",
                quorate_invoice::quoted(name)
            )),
        }
    }

    /// The zone's name, such as `Europe/Berlin`.
    pub fn name(&self) -> &str {
        self.0.iana_name().unwrap_or("UTC")
    }

    /// When the day begins here that begins at `utc_day_ms` in UTC. A time before 1970 becomes 0.
    pub fn start_of(&self, utc_day_ms: u64) -> u64 {
        let start = instant(utc_day_ms).and_then(|midnight| {
            let day = TimeZone::UTC.to_datetime(midnight).date();
            day.to_zoned_datetime(self.0.clone()).ok()
        });
        match start {
            Some(start) => u64::try_from(start.timestamp().as_millisecond()).unwrap_or(0),
            // Only the last days of the year 9999 cannot be converted.
            None => utc_day_ms,
        }
    }

    /// Formats a time as `strftime` does. The time 0 means "unknown", and has no text.
    pub fn format(&self, time_ms: u64, format: &str) -> Option<String> {
        if time_ms == 0 {
            return None;
        }
        let local = instant(time_ms)?.to_zoned_datetime(self.0.clone());
        Some(local.strftime(format).to_string())
    }

    /// The date of a time, such as `2026-03-31`.
    pub fn date(&self, time_ms: u64) -> Option<String> {
        self.format(time_ms, "%F")
    }
}

fn instant(time_ms: u64) -> Option<Timestamp> {
    Timestamp::from_millisecond(i64::try_from(time_ms).ok()?).ok()
}

/// The headings of the columns that a zone adds to a file.
pub(crate) fn local_columns(zone: Option<&Zone>) -> &'static [&'static str] {
    match zone {
        Some(_) => &["local_date", "time_zone"],
        None => &[],
    }
}

/// The cells of those columns.
pub(crate) fn local_cells(zone: Option<&Zone>, time_ms: u64) -> Vec<String> {
    let Some(zone) = zone else {
        return Vec::new();
    };
    let date = known_time(time_ms).and_then(|time_ms| zone.date(time_ms));
    vec![date.unwrap_or_default(), zone.name().to_owned()]
}

/// A time within the first second of 1970 stands for an unknown time.
pub(crate) fn known_time(time_ms: u64) -> Option<u64> {
    (time_ms >= 1_000).then_some(time_ms)
}

#[cfg(test)]
mod tests {
    use quorate_date::{read_day, read_time};

    use super::*;

    #[test]
    fn a_day_begins_at_the_local_midnight() {
        for (zone, day, start) in [
            ("UTC", "2027-02-01", "2027-02-01T00:00:00Z"),
            ("America/Los_Angeles", "2027-02-01", "2027-02-01T08:00:00Z"),
            ("America/Los_Angeles", "2027-07-01", "2027-07-01T07:00:00Z"),
            ("Asia/Kathmandu", "2027-02-01", "2027-01-31T18:15:00Z"),
            // The clocks skipped this midnight.
            ("America/Sao_Paulo", "2018-11-04", "2018-11-04T03:00:00Z"),
            ("Asia/Tokyo", "1970-01-01", "1970-01-01T00:00:00Z"),
            ("UTC", "9999-12-31", "9999-12-31T00:00:00Z"),
        ] {
            let found = Zone::named(zone).unwrap().start_of(read_day(day).unwrap());
            assert_eq!(Some(found), read_time(start), "{day} in {zone}");
        }
    }

    #[test]
    fn an_unknown_zone_is_an_error_and_not_utc() {
        for name in ["", "Pacific", "../etc/passwd", "+02:00"] {
            let why = Zone::named(name).unwrap_err();
            assert!(why.contains("not a known time zone"), "{why}");
        }
    }
}
