//! Stores entries in `log.db` as compressed pages. An entry mostly repeats the statements of its
//! neighbours, so a page takes about a fifth of the room that its entries would take as rows.
//!
//! A page holds up to [`PAGE`] consecutive entries. Each is the digest of the log up to that entry,
//! followed by the length-delimited `BoardEntry`. Digests cannot be compressed, so most are
//! shortened and padded with zeros, and a reader computes them from the entries.

use prost::Message as _;
use quorate_protocol::log;
use quorate_protocol::wire::BoardEntry;
use rusqlite::{Connection, OptionalExtension as _, params};

use super::Marked;
use crate::record::journal::{JournalError, column};
use quorate_log::packed::{pack, unpack};

/// The entries in a full page.
const PAGE: u64 = 256;

/// One of this many entries has its whole digest. Earlier versions stored every digest whole.
const WHOLE_DIGEST_EVERY: usize = 16;

/// The bytes that remain of the other digests, so that a reader still notices a damaged entry.
const SHORT_DIGEST_LEN: usize = 4;

fn shortened(mut digest: [u8; 32]) -> [u8; 32] {
    digest[SHORT_DIGEST_LEN..].fill(0);
    digest
}

/// The page that holds a revision, and the position in that page.
fn place(revision: u64) -> (u64, usize) {
    let before = revision.saturating_sub(1);
    (before / PAGE, (before % PAGE) as usize)
}

fn damaged(number: u64) -> JournalError {
    JournalError::Corrupt(format!("page {number} of the entries cannot be read"))
}

/// A page in memory. It is empty if it was never written.
struct Page {
    number: u64,
    bytes: Vec<u8>,
    /// Where each entry begins, and where the last one ends.
    bounds: Vec<usize>,
}

impl Page {
    fn read(connection: &Connection, number: u64) -> Result<Self, JournalError> {
        let mut select = connection.prepare_cached("SELECT page FROM pages WHERE number = ?1")?;
        let packed: Option<Vec<u8>> = select
            .query_row([column(number)], |row| row.get(0))
            .optional()?;
        let bytes = packed.map_or(Some(Vec::new()), |packed| unpack(&packed));
        let bytes = bytes.ok_or_else(|| damaged(number))?;
        let (mut rest, mut bounds) = (&bytes[..], vec![0]);
        while !rest.is_empty() {
            let mut entry = rest.get(32..).ok_or_else(|| damaged(number))?;
            let len = prost::decode_length_delimiter(&mut entry).map_err(|_| damaged(number))?;
            rest = entry.get(len..).ok_or_else(|| damaged(number))?;
            bounds.push(bytes.len() - rest.len());
        }
        Ok(Self {
            number,
            bytes,
            bounds,
        })
    }

    /// The page's bytes before and from a position.
    fn split(&self, at: usize) -> (&[u8], &[u8]) {
        self.bytes
            .split_at(self.bounds.get(at).copied().unwrap_or(self.bytes.len()))
    }

    fn entry(&self, at: usize) -> Result<Option<BoardEntry>, JournalError> {
        let entry = self
            .split(at)
            .1
            .get(32..)
            .map(BoardEntry::decode_length_delimited);
        entry.transpose().map_err(|_| damaged(self.number))
    }

    /// The digest of the log up to a position. Returns `None` if the page ends earlier, or if the
    /// entries do not match their shortened digests.
    fn digest(&self, at: usize) -> Result<Option<[u8; 32]>, JournalError> {
        let Some(&stored) = self.split(at).1.first_chunk::<32>() else {
            return Ok(None);
        };
        if at.is_multiple_of(WHOLE_DIGEST_EVERY) || stored != shortened(stored) {
            return Ok(Some(stored));
        }
        let (Some(before), Some(entry)) = (self.digest(at - 1)?, self.entry(at)?) else {
            return Ok(None);
        };
        let digest = log::next(&before, &entry);
        Ok((shortened(digest) == stored).then_some(digest))
    }
}

fn write(connection: &Connection, number: u64, bytes: &[u8]) -> Result<(), JournalError> {
    let mut put = connection.prepare_cached("REPLACE INTO pages VALUES (?1, ?2)")?;
    put.execute(params![column(number), pack(bytes)])?;
    Ok(())
}

/// Stores consecutive entries. All earlier entries must be stored already.
pub(super) fn put(connection: &Connection, entries: &[Marked]) -> Result<(), JournalError> {
    let page_of = |(entry, _): &Marked| place(entry.revision).0;
    // All pages use one buffer, because a new one of this size costs page faults.
    let mut bytes = Vec::<u8>::new();
    for together in entries.chunk_by(|a, b| page_of(a) == page_of(b)) {
        let (number, at) = place(together[0].0.revision);
        let page = Page::read(connection, number)?;
        bytes.clear();
        bytes.reserve(page.bytes.len() + together.len() * 1_280);
        bytes.extend(page.split(at).0);
        for (offset, (entry, digest)) in together.iter().enumerate() {
            if (at + offset).is_multiple_of(WHOLE_DIGEST_EVERY) {
                bytes.extend_from_slice(digest);
            } else {
                bytes.extend_from_slice(&shortened(*digest));
            }
            entry
                .encode_length_delimited(&mut bytes)
                .map_err(|_| damaged(number))?;
        }
        bytes.extend(page.split(at + together.len()).1);
        write(connection, number, &bytes)?;
    }
    Ok(())
}

/// The digest of the log up to a stored entry.
pub(super) fn digest(
    connection: &Connection,
    revision: u64,
) -> Result<Option<[u8; 32]>, JournalError> {
    if revision == 0 {
        return Ok(None);
    }
    let (number, at) = place(revision);
    Page::read(connection, number)?.digest(at)
}

/// At most `limit` entries after a revision.
pub(super) fn get(
    connection: &Connection,
    after: u64,
    limit: usize,
) -> Result<Vec<BoardEntry>, JournalError> {
    let mut entries = Vec::new();
    let mut page = Page::read(connection, place(after + 1).0)?;
    for (number, at) in (after + 1..).take(limit).map(place) {
        if number != page.number {
            page = Page::read(connection, number)?;
        }
        let Some(entry) = page.entry(at)? else { break };
        entries.push(entry);
    }
    Ok(entries)
}

/// Removes the entries after a revision.
pub(super) fn cut(connection: &Connection, after: u64) -> Result<(), JournalError> {
    let (number, at) = place(after + 1);
    let page = Page::read(connection, number)?;
    connection.execute("DELETE FROM pages WHERE number > ?1", [column(number)])?;
    write(connection, number, page.split(at).0)
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::Arc;

    use super::*;

    /// Empty entries from revision 1 on, with their true digests.
    pub(crate) fn chained(count: u64) -> Vec<Marked> {
        let mut digest = [7; 32];
        let mut entries = Vec::new();
        for revision in 1..=count {
            let entry = BoardEntry {
                revision,
                ..BoardEntry::default()
            };
            digest = log::next(&digest, &entry);
            entries.push((Arc::new(entry), digest));
        }
        entries
    }

    fn empty_file() -> Connection {
        let file = Connection::open_in_memory().unwrap();
        let table = "CREATE TABLE pages (number INTEGER PRIMARY KEY, page BLOB NOT NULL)";
        file.execute_batch(table).unwrap();
        file
    }

    #[test]
    fn every_digest_comes_back_from_a_page_that_an_earlier_version_began() {
        let file = empty_file();
        let entries = chained(PAGE + 40);
        let mut earlier = Vec::<u8>::new();
        for (entry, whole) in &entries[..21] {
            earlier.extend_from_slice(whole);
            entry.encode_length_delimited(&mut earlier).unwrap();
        }
        write(&file, 0, &earlier).unwrap();
        for portion in entries[21..].chunks(50) {
            put(&file, portion).unwrap();
        }
        for (entry, whole) in &entries {
            assert_eq!(digest(&file, entry.revision).unwrap(), Some(*whole));
        }
    }

    #[test]
    fn no_digest_is_computed_from_a_damaged_entry() {
        let file = empty_file();
        let mut entries = chained(5);
        Arc::make_mut(&mut entries[3].0).time_ms = 9;
        put(&file, &entries).unwrap();
        let found = [3, 4, 5].map(|revision| digest(&file, revision).unwrap());
        assert_eq!(found, [Some(entries[2].1), None, None]);
    }

    #[test]
    fn an_empty_entry_takes_fewer_bytes_than_its_digest() {
        let file = empty_file();
        put(&file, &chained(PAGE)).unwrap();
        let sql = "SELECT length(page) FROM pages";
        let bytes: u32 = file.query_row(sql, [], |row| row.get(0)).unwrap();
        assert!(u64::from(bytes) < 24 * PAGE, "a page takes {bytes} bytes");
    }
}
