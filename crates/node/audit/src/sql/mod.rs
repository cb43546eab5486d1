//! Defines the SQL that both backends share. This module does no I/O.
//!
//! Statements name their parameters `$1`, `$2` and so on, which the SQLite backend rewrites.

use tokio_postgres::types::ToSql;

pub(crate) mod read;
pub(crate) mod select;
pub(crate) mod writes;

/// A `u64`, which does not fit the integer type of either database.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Wide(pub(crate) u64);

/// A time in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Utc(pub(crate) u64);

/// A value that both databases accept.
trait Param: rusqlite::ToSql + ToSql + Send + Sync {}

impl<T: rusqlite::ToSql + ToSql + Send + Sync> Param for T {}

/// The values of one parameter, one for each row.
trait Column: Send + Sync {
    fn sqlite(&self, row: usize) -> &dyn rusqlite::ToSql;
    fn postgres(&self, row: usize) -> &(dyn ToSql + Sync);
    fn array(&self) -> &(dyn ToSql + Sync);
}

impl<T: Param> Column for Vec<T> {
    fn sqlite(&self, row: usize) -> &dyn rusqlite::ToSql {
        &self[row]
    }

    fn postgres(&self, row: usize) -> &(dyn ToSql + Sync) {
        &self[row]
    }

    fn array(&self) -> &(dyn ToSql + Sync) {
        self
    }
}

/// A statement that runs once for each row of its parameters.
pub(crate) struct Statement<'a> {
    pub(crate) sql: String,
    /// A PostgreSQL statement that handles all rows at once, and takes [`Self::arrays`].
    pub(crate) bulk: Option<String>,
    pub(crate) rows: usize,
    columns: Vec<Box<dyn Column + 'a>>,
}

impl<'a> Statement<'a> {
    /// Starts a statement that runs once.
    fn new(sql: impl Into<String>) -> Self {
        Self {
            sql: sql.into(),
            bulk: None,
            rows: 1,
            columns: Vec::new(),
        }
    }

    /// Adds the next parameter of a statement that runs once.
    fn bind(mut self, value: impl Param + 'a) -> Self {
        self.columns.push(Box::new(vec![value]));
        self
    }

    pub(crate) fn sqlite_sql(&self) -> String {
        self.sql.replace('$', "?")
    }

    pub(crate) fn sqlite_params(&self, row: usize) -> Vec<&dyn rusqlite::ToSql> {
        self.columns.iter().map(|it| it.sqlite(row)).collect()
    }

    pub(crate) fn postgres_params(&self, row: usize) -> Vec<&(dyn ToSql + Sync)> {
        self.columns.iter().map(|it| it.postgres(row)).collect()
    }

    pub(crate) fn arrays(&self) -> Vec<&(dyn ToSql + Sync)> {
        self.columns.iter().map(|it| it.array()).collect()
    }
}
