//! Stores the search index in `log.db`: one narrow row for each payment, in the order of time.
//!
//! Every search needs the exact number and sums of its matches, so it scans all rows of its period.
//! Rows have addresses and smallest units, because names and decimals change with the address book.
//!
//! A paid row gains its [`Block`] later. It keeps its place, so that no page of a search repeats it.

use quorate_protocol::TxId;
use quorate_protocol::request::MAX_LIFETIME_MS;
use quorate_protocol::wire::{PaymentStage, SearchPaymentsRequest};
use rusqlite::{Connection, params};

use super::{Replica, details};
use crate::record::journal::{JournalError, column};

/// How far a block's time can be outside the life of its ballot, when clocks differ.
pub const CLOCKS_MS: u64 = 3_600_000;

/// `search` is valid only while `searchable` has its one row, which is a [`Progress`]. The node fills
/// the tables again after an earlier version's are dropped.
pub(super) const TABLES: &str = "
DROP TABLE IF EXISTS search;
DROP TABLE IF EXISTS searchable;
CREATE TABLE search (time_ms INTEGER, tx_id TEXT, tag INTEGER, stage INTEGER, expires_ms INTEGER, requested_by TEXT, words TEXT, movements TEXT, opened_ms INTEGER, block_ms INTEGER, transaction_hash TEXT, PRIMARY KEY (time_ms, tx_id DESC, tag DESC)) WITHOUT ROWID;
CREATE INDEX search_named ON search (tx_id);
CREATE TABLE searchable (id INTEGER PRIMARY KEY CHECK (id = 1), after INTEGER, until INTEGER, seen INTEGER, digest BLOB);";

/// How much of the replicated log the index covers.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Progress {
    /// The ids that have changed after this revision are indexed, up to the revision `until`.
    pub after: u64,
    /// The last revision that it covers.
    pub until: u64,
    /// The latest revision of which any row knows, and the log's digest there, which reveals a fork.
    pub seen: u64,
    /// That digest.
    pub digest: Option<[u8; 32]>,
}

impl Progress {
    /// Whether the index has every payment up to this revision.
    pub fn covers(&self, revision: u64) -> bool {
        self.after == 0 && self.until >= revision
    }
}

/// Identifies a row. A payment that is undone and paid again gets another key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RowKey {
    /// The time by which the row is sorted.
    pub time_ms: u64,
    /// The payment's id.
    pub tx_id: TxId,
    /// Tells the rows of one id apart.
    pub tag: i64,
}

/// What the chain has shown of a paid payment.
#[derive(Clone, Debug, Default)]
pub struct Block<Text> {
    /// It is 0 if the block has no time.
    pub time_ms: u64,
    /// The hash of the chain's transaction, as block explorers show it. It is empty if no endpoint
    /// has shown it.
    pub transaction_hash: Text,
}

/// What the index has about one payment, apart from its run.
pub struct Indexed<Text> {
    /// When its ballot ended, or else when it was requested or opened.
    pub time_ms: u64,
    /// When the ballot of a paid payment opened. For any other payment, it is `time_ms`.
    pub opened_ms: u64,
    /// The payment's id.
    pub tx_id: Text,
    /// Tells the payments of one id apart.
    pub tag: i64,
    /// Its `PaymentStage`, as a number.
    pub stage: i32,
    /// The id and the memo, folded.
    pub words: Text,
    /// What it moves, in the form that searches and sums read.
    pub movements: Text,
}

impl Replica {
    /// How much the index covers, or `None` if that cannot be read.
    pub fn search_progress(&self) -> Option<Progress> {
        let mut found = self.select("SELECT * FROM searchable", [], |row| {
            let revision = |at| row.get::<usize, _>(at).map(i64::cast_unsigned);
            Ok(Progress {
                after: revision(1)?,
                until: revision(2)?,
                seen: revision(3)?,
                digest: row.get(4)?,
            })
        });
        found.pop()
    }

    /// Replaces the rows of some ids, or else all rows. Each row comes with its expiry and trustee.
    pub fn index(
        &self,
        ids: Option<&[TxId]>,
        rows: Vec<(Indexed<String>, (u64, String))>,
        progress: Progress,
    ) -> Result<(), JournalError> {
        let mut connection = self.connection.lock();
        let all = connection.transaction()?;
        if ids.is_none() {
            all.execute("DELETE FROM search", [])?;
        }
        for tx_id in ids.unwrap_or_default() {
            let mut delete = all.prepare_cached("DELETE FROM search WHERE tx_id = ?1")?;
            delete.execute([tx_id.as_str()])?;
        }
        for (it, (expires_ms, by)) in rows {
            let mut put =
                all.prepare_cached("REPLACE INTO search VALUES (?,?,?,?,?,?,?,?,?,NULL,NULL)")?;
            let [time, expiry, opened] = [it.time_ms, expires_ms, it.opened_ms].map(column);
            let (id, words, movements) = (&it.tx_id, it.words, it.movements);
            put.execute((
                time, id, it.tag, it.stage, expiry, by, words, movements, opened,
            ))?;
            if it.stage == i32::from(PaymentStage::Paid) {
                details::expect(&all, it.time_ms, id)?;
            }
        }
        let [after, until, seen] = [progress.after, progress.until, progress.seen].map(column);
        let sql = "REPLACE INTO searchable VALUES (1, ?, ?, ?, ?)";
        all.execute(sql, (after, until, seen, progress.digest))?;
        Ok(all.commit()?)
    }

    /// When a payment was paid: its block's time if the index has that, and else its confirmation's.
    pub fn paid_ms(&self, tx_id: &TxId, confirmed_ms: u64) -> u64 {
        self.block_ms(tx_id, confirmed_ms).unwrap_or(confirmed_ms)
    }

    /// The time of a paid payment's block, if the index has it.
    pub fn block_ms(&self, tx_id: &TxId, confirmed_ms: u64) -> Option<u64> {
        let sql = "SELECT block_ms FROM search WHERE time_ms = ?1 AND tx_id = ?2 AND block_ms > 0";
        let key = params![column(confirmed_ms), tx_id.as_str()];
        let mut found = self.select(sql, key, |row| row.get(0).map(i64::cast_unsigned));
        found.pop()
    }
}

/// The ids that may have ended unpaid from `since_ms` to `now_ms`, newest first, each with its
/// movements. An expired request is sorted by the time at which it was made, so its expiry counts too.
/// The runs take turns within the limit, so that a large one hides no other.
pub fn ended_ids(
    connection: &Connection,
    since_ms: u64,
    now_ms: u64,
    limit: usize,
) -> Result<Vec<EndedId>, JournalError> {
    let mut select = connection.prepare(
        "SELECT tx_id, movements FROM search AS ended
         WHERE time_ms >= ?1 AND stage = ?2 AND (time_ms >= ?3 OR expires_ms BETWEEN ?3 AND ?4)
           AND NOT EXISTS (SELECT 1 FROM search WHERE tx_id = ended.tx_id AND stage != ?2)
         ORDER BY row_number() OVER (PARTITION BY expires_ms, requested_by), time_ms DESC LIMIT ?5",
    )?;
    let bounds = params![
        column(since_ms.saturating_sub(MAX_LIFETIME_MS)),
        i32::from(PaymentStage::Ended),
        column(since_ms),
        column(now_ms),
        column(limit as u64),
    ];
    let rows = select.query_map(bounds, |row| {
        Ok(EndedId {
            tx_id: row.get(0)?,
            movements: row.get(1)?,
        })
    })?;
    Ok(rows.collect::<Result<_, _>>()?)
}

/// An id under which no payment is open or paid.
pub struct EndedId {
    /// The id.
    pub tx_id: String,
    /// What one of its payments would have moved.
    pub movements: String,
}

/// Whether a payment with this id and these movements is open or paid.
pub fn is_open_or_paid(
    connection: &Connection,
    tx_id: &str,
    movements: &str,
) -> Result<bool, JournalError> {
    let sql = "SELECT 1 FROM search WHERE tx_id = ?1 AND movements = ?2 AND stage != ?3";
    let wanted = params![tx_id, movements, i32::from(PaymentStage::Ended)];
    Ok(connection.prepare_cached(sql)?.exists(wanted)?)
}

/// Visits the rows of the wanted stage and run, newest first, whose blocks can be in the wanted period.
/// Each row comes with the expiry and the trustee of its run.
pub fn scan(
    connection: &Connection,
    wanted: &SearchPaymentsRequest,
    mut visit: impl FnMut(Indexed<&str>, Option<Block<&str>>, (u64, &str)),
) -> Result<(), JournalError> {
    let mut select = connection.prepare(
        "SELECT time_ms, tx_id, tag, stage, words, movements, opened_ms, block_ms, transaction_hash,
           expires_ms, requested_by
         FROM search
         WHERE time_ms >= ?1 AND opened_ms <= ?2 AND (?3 = 0 OR stage = ?3 OR stage = ?6)
           AND (?4 IS NULL OR expires_ms = ?4 AND requested_by = ?5)
         ORDER BY time_ms DESC, tx_id, tag",
    )?;
    let latest_ms = match wanted.until_ms {
        0 => u64::MAX,
        until_ms => until_ms.saturating_add(CLOCKS_MS),
    };
    // A declined payment can still be paid, so whoever looks for such payments must find it.
    let included_stage = match wanted.stage() {
        PaymentStage::Open => PaymentStage::Declined,
        stage => stage,
    };
    let mut rows = select.query(params![
        column(wanted.from_ms.saturating_sub(CLOCKS_MS)),
        column(latest_ms),
        wanted.stage,
        wanted.run.as_ref().map(|it| column(it.expires_ms)),
        wanted.run.as_ref().map(|it| &it.requested_by),
        i32::from(included_stage),
    ])?;
    while let Some(row) = rows.next()? {
        let text = |at: usize| Ok::<_, rusqlite::Error>(row.get_ref(at)?.as_str()?);
        let block = match row.get::<_, Option<i64>>(7)? {
            Some(time_ms) => Some(Block {
                time_ms: time_ms.cast_unsigned(),
                transaction_hash: text(8)?,
            }),
            None => None,
        };
        let indexed = Indexed {
            time_ms: row.get(0).map(i64::cast_unsigned)?,
            opened_ms: row.get(6).map(i64::cast_unsigned)?,
            tx_id: text(1)?,
            tag: row.get(2)?,
            stage: row.get(3)?,
            words: text(4)?,
            movements: text(5)?,
        };
        let run = (row.get(9).map(i64::cast_unsigned)?, text(10)?);
        visit(indexed, block, run);
    }
    Ok(())
}

/// A row of the index with its run.
pub struct RunRow<'a> {
    /// As in [`Indexed`], like the last three fields.
    pub time_ms: u64,
    /// The expiry of its request.
    pub expires_ms: u64,
    /// The trustee that has requested it.
    pub requested_by: &'a str,
    /// Its `PaymentStage`, as a number.
    pub stage: i32,
    /// The id, the memo and any chain memo that is a number, folded, each on its own line.
    pub words: &'a str,
    /// What it moves.
    pub movements: &'a str,
}

fn scan_rows(
    connection: &Connection,
    selection: &str,
    params: impl rusqlite::Params,
    mut visit: impl FnMut(RunRow<'_>),
) -> Result<(), JournalError> {
    let mut select = connection.prepare(&format!(
        "SELECT time_ms, expires_ms, requested_by, stage, words, movements FROM search {selection}"
    ))?;
    let mut rows = select.query(params)?;
    while let Some(row) = rows.next()? {
        let text = |at: usize| Ok::<_, rusqlite::Error>(row.get_ref(at)?.as_str()?);
        visit(RunRow {
            time_ms: row.get(0).map(i64::cast_unsigned)?,
            expires_ms: row.get(1).map(i64::cast_unsigned)?,
            requested_by: text(2)?,
            stage: row.get(3)?,
            words: text(4)?,
            movements: text(5)?,
        });
    }
    Ok(())
}

/// Visits all rows from a time on.
pub fn scan_runs(
    connection: &Connection,
    from_ms: u64,
    visit: impl FnMut(RunRow<'_>),
) -> Result<(), JournalError> {
    scan_rows(connection, "WHERE time_ms >= ?1", [column(from_ms)], visit)
}

/// Visits the rows that may still be paid, and whose requests can be open at a time.
pub fn scan_open(
    connection: &Connection,
    open_ms: u64,
    visit: impl FnMut(RunRow<'_>),
) -> Result<(), JournalError> {
    let from_ms = column(open_ms.saturating_sub(MAX_LIFETIME_MS + CLOCKS_MS));
    let open = i32::from(PaymentStage::Open);
    let selection = "WHERE time_ms >= ?1 AND stage = ?2";
    scan_rows(connection, selection, params![from_ms, open], visit)
}

/// Visits the latest paid rows, newest first.
pub fn scan_paid(
    connection: &Connection,
    most: u32,
    visit: impl FnMut(RunRow<'_>),
) -> Result<(), JournalError> {
    let selection = "WHERE stage = ?1 ORDER BY time_ms DESC LIMIT ?2";
    let paid = i32::from(PaymentStage::Paid);
    scan_rows(connection, selection, params![paid, most], visit)
}

/// When the latest paid payment was confirmed, or 0.
pub fn last_paid_ms(connection: &Connection) -> Result<u64, JournalError> {
    let mut time_ms = 0;
    scan_paid(connection, 1, |row| time_ms = row.time_ms)?;
    Ok(time_ms)
}
