//! Stores this node's replica of the replicated log. The node keeps all segments
//! permanently, whereas the store keeps only the latest ones.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use quorate_log::packed::unpack;
use quorate_protocol::segment::Head;
use quorate_protocol::wire::ReadLogResponse;
use rusqlite::{Connection, OpenFlags, Row};

use super::{Journal, JournalError, column, from_sql, to_sql};

/// The most bytes of segments that are read at once; a single larger one still is.
const MOST_READ: usize = 1024 * 1024;

/// The same for a peer, which turns from a slow source to the next one only between two pages.
const MOST_SENT: usize = 256 * 1024;

/// What the store keeps: segments that are within both limits.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    /// Milliseconds since the Unix epoch.
    pub(crate) since_ms: u64,
    pub(crate) bytes: u64,
}

impl Journal {
    /// Segments of the log from this number on, in order; none where it ends.
    ///
    /// # Errors
    /// [`JournalError`].
    pub fn segments(&self, from: u64) -> Result<Vec<Vec<u8>>, JournalError> {
        page(&self.connection, from..=u64::MAX, "ASC", MOST_READ).map(|(segments, _)| segments)
    }

    /// Whether this is the log's head at some segment.
    pub fn holds(&self, head: Head) -> Result<bool, JournalError> {
        let (segments, previous) = page(
            &self.connection,
            head.number..=head.number,
            "ASC",
            MOST_READ,
        )?;
        let (Some(segment), Ok(digest)) = (segments.first(), previous.try_into()) else {
            return Ok(false);
        };
        let number = head.number - 1;
        Ok(Head { number, digest }.next(segment) == head)
    }

    /// Checks that every segment can be read, and has the digest that the next row records.
    pub fn check_segments(&self) -> Result<(), JournalError> {
        let mut select = self
            .connection
            .prepare("SELECT * FROM segment ORDER BY number")?;
        let mut rows = select.query([])?;
        let mut head = None;
        while let Some(row) = rows.next()? {
            let number = from_sql("number", row.get(0)?)?;
            let before = Head {
                number: number.saturating_sub(1),
                digest: row.get(1)?,
            };
            if head.is_some_and(|head| head != before) {
                let why = format!("segment {number} does not follow from the segment before it");
                return Err(JournalError::Corrupt(why));
            }
            head = Some(before.next(&segment_in(row)?));
        }
        Ok(())
    }

    /// The first segment that the store must have. t members were seen to hold it.
    pub fn floor(&self) -> Result<u64, JournalError> {
        let sql = "SELECT number FROM floor";
        from_sql("floor", self.connection.query_row(sql, [], |r| r.get(0))?)
    }

    /// Raises the floor past what the store need not keep, up to `committed` at most, and gives
    /// it.
    pub(crate) fn raise_floor(
        &mut self,
        committed: u64,
        keep: Retention,
    ) -> Result<u64, JournalError> {
        let floor = self.floor()?;
        let mut old = self.connection.prepare(
            "SELECT * FROM segment
             WHERE number > ?1 AND number <= ifnull((
                 SELECT min(number) FROM segment WHERE number BETWEEN ?1 AND ?2
                     AND time_ms >= ?3
                     AND total > (SELECT total FROM segment ORDER BY number DESC LIMIT 1) - ?4
             ), ?2)
             ORDER BY number DESC",
        )?;
        let limits = [floor, committed, keep.since_ms, keep.bytes];
        let mut rows = old.query(limits.map(column))?;
        while let Some(row) = rows.next()? {
            let number = from_sql("number", row.get(0)?)?;
            let before = Head {
                number: number - 1,
                digest: row.get(1)?,
            };
            // A new node verifies older segments against the store's first one, so that segment
            // must name its predecessor correctly.
            if Head::before(&segment_in(row)?) == Some(before) {
                let sql = "UPDATE floor SET number = ?1";
                self.connection.execute(sql, [to_sql(number)?])?;
                return Ok(number);
            }
        }
        Ok(floor)
    }

    /// Deletes the segments after `number`, because t other nodes hold another branch. Segments
    /// that the store may already have compacted are never deleted. Returns the number of the
    /// last remaining segment.
    ///
    /// # Errors
    /// [`JournalError`].
    pub fn forget_after(&mut self, number: u64) -> Result<u64, JournalError> {
        let stays = match self.floor()? {
            1 => number,
            floor => number.max(floor),
        };
        let sql = "DELETE FROM segment WHERE number > ?1";
        self.connection.execute(sql, [to_sql(stays)?])?;
        Ok(stays)
    }
}

/// The bytes of the segment in a whole row. Commands also read journals that no node of this version
/// has opened, and those lack the column `packed`.
fn segment_in(row: &Row<'_>) -> Result<Vec<u8>, JournalError> {
    let stored: Vec<u8> = row.get("segment")?;
    if !row.get("packed").unwrap_or(false) {
        return Ok(stored);
    }
    let number: i64 = row.get("number")?;
    unpack(&stored).ok_or_else(|| JournalError::Corrupt(format!("segment {number} cannot be read")))
}

/// Some of these segments in an `order`, and the digest before the last that was read.
fn page(
    connection: &Connection,
    numbers: RangeInclusive<u64>,
    order: &str,
    most_bytes: usize,
) -> Result<(Vec<Vec<u8>>, Vec<u8>), JournalError> {
    let mut select = connection.prepare_cached(&format!(
        "SELECT * FROM segment WHERE number BETWEEN ?1 AND ?2 ORDER BY number {order}"
    ))?;
    let mut rows = select.query([*numbers.start(), *numbers.end()].map(column))?;
    let (mut segments, mut previous, mut len) = (Vec::new(), Vec::new(), 0);
    while let Some(row) = rows.next()? {
        let segment = segment_in(row)?;
        len += segment.len();
        if len > most_bytes && !segments.is_empty() {
            break;
        }
        segments.push(segment);
        previous = row.get(1)?;
    }
    Ok((segments, previous))
}

/// Read-only access to the segments in a data directory. It never blocks the running node.
#[derive(Clone, Debug)]
pub struct SegmentReader(PathBuf);

impl SegmentReader {
    /// Reads the journal in this directory.
    pub fn in_dir(data_dir: &Path) -> Self {
        Self(data_dir.join(quorate_files::JOURNAL))
    }

    async fn page(
        &self,
        numbers: RangeInclusive<u64>,
        order: &'static str,
        most_bytes: usize,
    ) -> Result<(Vec<Vec<u8>>, Vec<u8>), JournalError> {
        let path = self.0.clone();
        let read = move || {
            let connection = Connection::open_with_flags(path, OpenFlags::SQLITE_OPEN_READ_ONLY)?;
            page(&connection, numbers, order, most_bytes)
        };
        tokio::task::spawn_blocking(read).await?
    }

    /// The first of these segments.
    pub async fn first_of(
        &self,
        numbers: RangeInclusive<u64>,
    ) -> Result<Vec<Vec<u8>>, JournalError> {
        Ok(self.page(numbers, "ASC", MOST_READ).await?.0)
    }

    /// The last of these segments.
    pub(crate) async fn last_of(
        &self,
        numbers: RangeInclusive<u64>,
    ) -> Result<ReadLogResponse, JournalError> {
        let (mut segments, previous) = self.page(numbers, "DESC", MOST_SENT).await?;
        segments.reverse();
        Ok(ReadLogResponse { previous, segments })
    }
}
