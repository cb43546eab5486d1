//! Stores in `log.db` what the chain has shown of each confirmed payment, because endpoints drop old
//! data. Unlike the rest of the file, these details do not follow from the replicated log.
//!
//! The search index adds an empty row for each paid payment, so the table is also the list of what the
//! node has yet to read.

use quorate_protocol::TxId;
use rusqlite::{Connection, params};

use super::Replica;
use crate::record::journal::{JournalError, column};

/// A row is to be read from `due_ms` on, and never if that is NULL. `backfill` says until when the
/// daily budget for earlier payments is spent. Stage 2 is `PAYMENT_STAGE_PAID`.
pub(super) const TABLES: &str = "
CREATE TABLE IF NOT EXISTS details (confirmed_ms INTEGER, tx_id TEXT, due_ms INTEGER, tries INTEGER NOT NULL DEFAULT 0, observed BLOB, chain_tx_hash BLOB, transaction_hash TEXT, block_number INTEGER, block_ms INTEGER, logged TEXT, PRIMARY KEY (confirmed_ms, tx_id)) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS details_due ON details (confirmed_ms, tx_id, due_ms, tries) WHERE due_ms IS NOT NULL;
CREATE TABLE IF NOT EXISTS backfill (id INTEGER PRIMARY KEY CHECK (id = 1), spent_until_ms INTEGER NOT NULL);
INSERT OR IGNORE INTO details (confirmed_ms, tx_id, due_ms, transaction_hash, block_ms) SELECT time_ms, tx_id, 0, transaction_hash, block_ms FROM search WHERE stage = 2;";

/// One confirmation of a payment. A payment that is undone and paid again gets another time, so it
/// never has the details of its undone transaction.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Confirmed {
    /// When the replicated log confirmed it.
    pub confirmed_ms: u64,
    /// The payment's id.
    pub tx_id: TxId,
}

/// The chain's transaction that has carried a payment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Carrier {
    /// Its hash. It is empty if the trustees have observed no transaction.
    pub hash: Vec<u8>,
    /// The same as block explorers show it.
    pub hash_text: String,
    /// The height of its block.
    pub block_number: u64,
}

/// What the chain has shown of a payment. A part that no endpoint has shown is `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Details {
    /// What the trustees have observed. The details are valid only for this observation. It is empty
    /// if they are from the search of 0.3.0.
    pub observed: Vec<u8>,
    /// Its transaction.
    pub carrier: Option<Carrier>,
    /// Without a carrier, its hash as text, if the search of 0.3.0 had stored that.
    pub searched_hash: String,
    /// The time of its block, or 0 if the block has no time.
    pub block_ms: Option<u64>,
    /// What tokens have logged, in the caller's own form.
    pub logged: Option<String>,
}

/// Details that are to be stored.
pub struct NewDetails {
    /// Their payment.
    pub payment: Confirmed,
    /// All parts that are known.
    pub details: Details,
    /// Whether nothing is left to read.
    pub is_complete: bool,
}

/// A payment whose details are to be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Due {
    /// The payment.
    pub payment: Confirmed,
    /// How often that was tried in vain.
    pub tries: u32,
}

/// Notes that a paid payment needs its details, and gives its rows in the index those that it has.
pub(super) fn expect(all: &Connection, confirmed_ms: u64, tx_id: &str) -> rusqlite::Result<()> {
    let sql = "INSERT OR IGNORE INTO details (confirmed_ms, tx_id, due_ms) VALUES (?1, ?2, 0)";
    let key = params![column(confirmed_ms), tx_id];
    if all.prepare_cached(sql)?.execute(key)? == 0 {
        copy_to_index(all, confirmed_ms, tx_id)?;
    }
    Ok(())
}

/// The index has its own copy of the time and the hash, because a join would slow every scan down.
fn copy_to_index(all: &Connection, confirmed_ms: u64, tx_id: &str) -> rusqlite::Result<()> {
    let mut update = all.prepare_cached(
        "UPDATE search SET (block_ms, transaction_hash) = (
             SELECT block_ms, ifnull(transaction_hash, '') FROM details
             WHERE confirmed_ms = ?1 AND tx_id = ?2)
         WHERE time_ms = ?1 AND tx_id = ?2 AND stage = 2",
    )?;
    update.execute(params![column(confirmed_ms), tx_id])?;
    Ok(())
}

impl Replica {
    /// The stored details of a payment, if there are any.
    pub fn details(&self, payment: &Confirmed) -> Option<Details> {
        let sql = "SELECT observed, chain_tx_hash, transaction_hash, block_number, block_ms, logged
                   FROM details WHERE confirmed_ms = ?1 AND tx_id = ?2";
        let key = params![column(payment.confirmed_ms), payment.tx_id.as_str()];
        let mut found = self.select(sql, key, |row| {
            let mut hash_text = row.get::<_, Option<String>>(2)?.unwrap_or_default();
            let carrier = match row.get(1)? {
                Some(hash) => Some(Carrier {
                    hash,
                    hash_text: std::mem::take(&mut hash_text),
                    block_number: row.get(3).map(i64::cast_unsigned)?,
                }),
                None => None,
            };
            Ok(Details {
                observed: row.get::<_, Option<_>>(0)?.unwrap_or_default(),
                carrier,
                searched_hash: hash_text,
                block_ms: row.get::<_, Option<i64>>(4)?.map(i64::cast_unsigned),
                logged: row.get(5)?,
            })
        });
        found.pop()
    }

    /// Stores details. A part that another reader has stored meanwhile is not lost.
    pub fn add_details(&self, added: &[NewDetails]) -> Result<(), JournalError> {
        let mut connection = self.connection.lock();
        let all = connection.transaction()?;
        for new in added {
            let confirmed_ms = column(new.payment.confirmed_ms);
            let tx_id = new.payment.tx_id.as_str();
            let details = &new.details;
            let carrier = details.carrier.as_ref();
            all.prepare_cached(
                "DELETE FROM details WHERE confirmed_ms = ?1 AND tx_id = ?2 AND observed != ?3",
            )?
            .execute(params![confirmed_ms, tx_id, details.observed])?;
            all.prepare_cached(
                "INSERT INTO details VALUES (?1, ?2, iif(?3, NULL, 0), 0, ?4, ?5, ?6, ?7, ?8, ?9)
                 ON CONFLICT DO UPDATE SET due_ms = iif(?3, NULL, due_ms), observed = ?4,
                     chain_tx_hash = ifnull(?5, chain_tx_hash),
                     transaction_hash = ifnull(?6, transaction_hash),
                     block_number = ifnull(?7, block_number),
                     block_ms = ifnull(?8, block_ms), logged = ifnull(?9, logged)",
            )?
            .execute(params![
                confirmed_ms,
                tx_id,
                new.is_complete,
                details.observed,
                carrier.map(|carrier| &carrier.hash),
                carrier.map(|carrier| &carrier.hash_text),
                carrier.map(|carrier| column(carrier.block_number)),
                details.block_ms.map(column),
                details.logged,
            ])?;
            copy_to_index(&all, new.payment.confirmed_ms, tx_id)?;
        }
        Ok(all.commit()?)
    }

    /// The latest payments that are due, were confirmed from `since_ms` on, and were tried fewer
    /// than `tries` times.
    pub fn due_details(&self, now_ms: u64, since_ms: u64, tries: u32, limit: u32) -> Vec<Due> {
        let sql = "SELECT confirmed_ms, tx_id, tries FROM details INDEXED BY details_due
                   WHERE confirmed_ms >= ?1 AND due_ms IS NOT NULL AND due_ms <= ?2 AND tries < ?3
                   ORDER BY confirmed_ms DESC LIMIT ?4";
        let bounds = params![column(since_ms), column(now_ms), tries, limit];
        let found = self.select(sql, bounds, |row| {
            let Ok(tx_id) = TxId::new(&row.get::<_, String>(1)?) else {
                return Ok(None);
            };
            let payment = Confirmed {
                confirmed_ms: row.get(0).map(i64::cast_unsigned)?,
                tx_id,
            };
            let tries = row.get(2)?;
            Ok(Some(Due { payment, tries }))
        });
        found.into_iter().flatten().collect()
    }

    /// Counts a try for each payment that is still due, and says when the next one is, if ever.
    pub fn postpone_details(&self, next: &[(Confirmed, Option<u64>)]) -> Result<(), JournalError> {
        let mut connection = self.connection.lock();
        let all = connection.transaction()?;
        for (payment, due_ms) in next {
            all.prepare_cached(
                "UPDATE details SET due_ms = ?3, tries = tries + 1
                 WHERE confirmed_ms = ?1 AND tx_id = ?2 AND due_ms IS NOT NULL",
            )?
            .execute(params![
                column(payment.confirmed_ms),
                payment.tx_id.as_str(),
                due_ms.map(column),
            ])?;
        }
        Ok(all.commit()?)
    }

    /// Until when the budget for earlier payments is spent. A restart does not renew it.
    pub fn backfill_spent_until(&self) -> u64 {
        let sql = "SELECT spent_until_ms FROM backfill";
        let mut found = self.select(sql, [], |row| row.get(0).map(i64::cast_unsigned));
        found.pop().unwrap_or(0)
    }

    /// Sets [`Self::backfill_spent_until`].
    pub fn spend_on_backfill(&self, until_ms: u64) -> Result<(), JournalError> {
        let sql = "REPLACE INTO backfill VALUES (1, ?1)";
        self.connection.lock().execute(sql, [column(until_ms)])?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::STEPS;
    use super::super::search::{Indexed, Progress};
    use super::*;

    fn confirmed(confirmed_ms: u64, id: &str) -> Confirmed {
        let tx_id = TxId::new(id).unwrap();
        Confirmed {
            confirmed_ms,
            tx_id,
        }
    }

    fn index_as_paid(kept: &Replica, payment: &Confirmed) {
        let row = Indexed {
            time_ms: payment.confirmed_ms,
            opened_ms: 1,
            tx_id: payment.tx_id.to_string(),
            tag: 0,
            stage: quorate_protocol::wire::PaymentStage::Paid.into(),
            words: String::new(),
            movements: String::new(),
        };
        let rows = vec![(row, Default::default())];
        kept.index(None, rows, Progress::default()).unwrap();
    }

    fn due(kept: &Replica, now_ms: u64) -> Vec<Confirmed> {
        let all = kept.due_details(now_ms, 0, u32::MAX, 10).into_iter();
        all.map(|due| due.payment).collect()
    }

    #[test]
    fn the_paid_payments_of_an_earlier_version_become_due() {
        let dir = tempfile::tempdir().unwrap();
        let file = Connection::open(dir.path().join("log.db")).unwrap();
        file.execute_batch(&STEPS[..10].concat()).unwrap();
        file.execute_batch(
            "INSERT INTO search VALUES (7, 'paid', 0, 2, 0, '', '', '', 1, 5, '0xab'),
                                       (8, 'open', 0, 1, 0, '', '', '', 8, NULL, NULL);
             PRAGMA user_version = 10",
        )
        .unwrap();
        let kept = Replica::open(dir.path(), None).unwrap();
        let paid = confirmed(7, "paid");
        assert_eq!(kept.block_ms(&paid.tx_id, 7), Some(5));
        assert_eq!(due(&kept, 0), std::slice::from_ref(&paid));

        // Neither a pruned endpoint nor a new index loses what the search had stored.
        let nothing = NewDetails {
            payment: paid.clone(),
            details: Details {
                observed: vec![1],
                ..Details::default()
            },
            is_complete: false,
        };
        kept.add_details(&[nothing]).unwrap();
        index_as_paid(&kept, &paid);
        let details = kept.details(&paid).unwrap();
        assert_eq!(
            (&*details.searched_hash, details.block_ms),
            ("0xab", Some(5))
        );
        let sql = "SELECT transaction_hash, block_ms FROM search WHERE tx_id = 'paid'";
        let indexed = file.query_row(sql, [], |row| <(String, i64)>::try_from(row));
        assert_eq!(indexed.unwrap(), ("0xab".into(), 5));
    }

    #[test]
    fn details_outlast_the_index_but_not_their_confirmation() {
        let dir = tempfile::tempdir().unwrap();
        let kept = Replica::open(dir.path(), None).unwrap();
        let first = confirmed(7, "inv");
        index_as_paid(&kept, &first);
        let add = |details: &Details, is_complete| {
            let new = NewDetails {
                payment: first.clone(),
                details: details.clone(),
                is_complete,
            };
            kept.add_details(&[new]).unwrap();
        };
        let mut details = Details {
            observed: vec![1],
            block_ms: Some(5),
            ..Details::default()
        };
        add(&details, false);
        kept.postpone_details(&[(first.clone(), Some(100))])
            .unwrap();
        assert_eq!((due(&kept, 99).len(), due(&kept, 100).len()), (0, 1));

        details.block_ms = None;
        details.carrier = Some(Carrier::default());
        add(&details, true);
        details.block_ms = Some(5);
        index_as_paid(&kept, &first);
        assert_eq!(kept.details(&first), Some(details));
        assert_eq!(kept.block_ms(&first.tx_id, 7), Some(5));
        assert_eq!(due(&kept, 100), []);

        let again = confirmed(9, "inv");
        index_as_paid(&kept, &again);
        assert_eq!(kept.details(&again), Some(Details::default()));
        assert_eq!(kept.block_ms(&again.tx_id, 9), None);
        assert_eq!(due(&kept, 0), [again]);
        assert!(kept.failure().is_none());
    }
}
