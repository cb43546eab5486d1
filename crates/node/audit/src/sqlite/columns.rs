//! Converts between Rust types and SQLite column values.

use rusqlite::Result;
use rusqlite::types::{Assign, FromSql, FromSqlError, FromSqlResult, ToSql, ValueRef};

use crate::sql::{Utc, Wide};
use crate::time;

/// A `u64` as 20 decimal digits: exact, and sorted like the number.
impl ToSql for Wide {
    fn to_sql(&self, parameter: Assign<'_>) -> Result<()> {
        parameter.assign_transient_text(format!("{:020}", self.0))
    }
}

impl FromSql for Wide {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        let text = value.as_str()?;
        let digits = text.len() == 20 && text.bytes().all(|b| b.is_ascii_digit());
        let number = digits.then(|| text.parse().ok()).flatten();
        number
            .map(Self)
            .ok_or_else(|| bad("not a number of 20 digits", text))
    }
}

/// A time, in milliseconds since the Unix epoch, as UTC text.
impl ToSql for Utc {
    fn to_sql(&self, parameter: Assign<'_>) -> Result<()> {
        parameter.assign_transient_text(time::to_text(self.0))
    }
}

impl FromSql for Utc {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        let text = value.as_str()?;
        time::from_text(text)
            .map(Self)
            .ok_or_else(|| bad("not a valid time", text))
    }
}

fn bad(what: &'static str, text: &str) -> FromSqlError {
    FromSqlError::Other(format!("{what}: {text:?}").into())
}
