//! Reads and writes the ledger's SQLite tables: blocks, their transactions, and pending
//! transactions.

use std::collections::BTreeSet;

use quorate_engine::Sighting;
use quorate_ledger_rules::Assets;
use rusqlite::types::{Assign, FromSql, FromSqlError, FromSqlResult, ToSql, ValueRef};
use rusqlite::{Connection, OptionalExtension, Transaction as Sql, params};

use super::balances::debit;
use super::transaction::{Transaction, hash, marker};
use quorate_chain::{Block, BlockTransaction};

/// `user_version` of the file.
pub(super) const VERSION: u32 = 1;

/// `nonce` and `first_nonce` are `u64`s as 20 decimal digits, for SQLite's own
/// integers end at 2^63 - 1.
pub(super) const SCHEMA: &str = "
CREATE TABLE ledger (
    only_row INTEGER PRIMARY KEY CHECK (only_row = 1),
    chain_id TEXT NOT NULL,
    first_nonce TEXT NOT NULL CHECK (length(first_nonce) = 20),
    key_check BLOB,
    fork INTEGER NOT NULL DEFAULT 0,
    held INTEGER NOT NULL DEFAULT 0,
    revert_next INTEGER NOT NULL DEFAULT 0
) STRICT;
CREATE TABLE blocks (
    number INTEGER PRIMARY KEY NOT NULL,
    hash BLOB NOT NULL UNIQUE,
    parent BLOB NOT NULL,
    fork INTEGER NOT NULL
) STRICT;
CREATE TABLE transactions (
    block INTEGER NOT NULL REFERENCES blocks (number),
    position INTEGER NOT NULL,
    tx_hash BLOB NOT NULL UNIQUE,
    account TEXT NOT NULL,
    nonce TEXT NOT NULL CHECK (length(nonce) = 20),
    payload BLOB NOT NULL,
    succeeded INTEGER NOT NULL CHECK (succeeded IN (0, 1)),
    raw BLOB NOT NULL,
    PRIMARY KEY (block, position),
    UNIQUE (account, nonce)
) STRICT;
CREATE TABLE waiting (
    tx_hash BLOB PRIMARY KEY NOT NULL,
    account TEXT NOT NULL,
    nonce TEXT NOT NULL CHECK (length(nonce) = 20),
    attempt INTEGER NOT NULL,
    raw BLOB NOT NULL,
    UNIQUE (account, nonce)
) STRICT;
";

/// Finds a payment by its marker. The index is not part of the file's version, because SQLite also
/// maintains it for earlier versions of Quorate that share the file.
pub(super) const MARKERS: &str = "CREATE INDEX IF NOT EXISTS transactions_paid ON transactions (account, payload) WHERE succeeded";

/// A `u64` as 20 decimal digits: exact, and sorted like the number.
pub(super) struct Wide(pub(super) u64);

impl ToSql for Wide {
    fn to_sql(&self, parameter: Assign<'_>) -> rusqlite::Result<()> {
        parameter.assign_transient_text(format!("{:020}", self.0))
    }
}

impl FromSql for Wide {
    fn column_result(value: ValueRef<'_>) -> FromSqlResult<Self> {
        let number = value.as_str()?.parse();
        number.map(Self).map_err(|_| FromSqlError::InvalidType)
    }
}

/// The properties of a ledger that never change.
#[derive(Clone, Debug)]
pub(super) struct Identity {
    pub(super) chain_id: String,
    pub(super) first_nonce: u64,
    /// They come from the rules, and are not stored in the file.
    pub(super) assets: Assets,
    /// This belongs to one handle, and is not stored either.
    pub(super) clock_ahead_ms: i64,
}

/// The hash of a block.
pub(super) fn block_hash<'a>(
    identity: &Identity,
    number: i64,
    fork: i64,
    parent: &[u8],
    transactions: impl Iterator<Item = (&'a [u8], bool)>,
) -> Vec<u8> {
    let mut hasher = blake3::Hasher::new();
    hasher
        .update(b"quorate.ledger.block.v1\0")
        .update(&(identity.chain_id.len() as u64).to_be_bytes())
        .update(identity.chain_id.as_bytes())
        .update(&identity.first_nonce.to_be_bytes())
        .update(&number.to_be_bytes())
        .update(&fork.to_be_bytes())
        .update(&(parent.len() as u64).to_be_bytes())
        .update(parent);
    for (tx_hash, succeeded) in transactions {
        hasher.update(tx_hash).update(&[u8::from(succeeded)]);
    }
    hasher.finalize().as_bytes().to_vec()
}

/// The parent of the genesis.
pub(super) const NO_PARENT: [u8; 32] = [0; 32];

/// Writes block 0.
pub(super) fn write_genesis(all: &Sql<'_>, identity: &Identity) -> rusqlite::Result<()> {
    let hash = block_hash(identity, 0, 0, &NO_PARENT, std::iter::empty());
    all.execute(
        "INSERT INTO blocks (number, hash, parent, fork) VALUES (0, ?1, ?2, 0)",
        params![hash, NO_PARENT],
    )?;
    Ok(())
}

/// Height and hash of the latest block.
pub(super) fn head(connection: &Connection) -> rusqlite::Result<(i64, Vec<u8>)> {
    connection
        .prepare_cached("SELECT number, hash FROM blocks ORDER BY number DESC LIMIT 1")?
        .query_row([], |row| Ok((row.get(0)?, row.get(1)?)))
}

/// The nonce that the account's next transaction must have; none after the last one.
fn next_nonce(
    connection: &Connection,
    identity: &Identity,
    account: &str,
) -> rusqlite::Result<Option<u64>> {
    let last: Option<Wide> = connection
        .prepare_cached("SELECT max(nonce) FROM transactions WHERE account = ?1")?
        .query_row([account], |row| row.get(0))?;
    Ok(match last {
        None => Some(identity.first_nonce),
        Some(Wide(last)) => last.checked_add(1),
    })
}

/// A payment that has set a marker.
struct Paid {
    block_number: u64,
    block_hash: Vec<u8>,
    tx_hash: Vec<u8>,
    payload: Vec<u8>,
}

/// What an account has paid under a payload's marker.
fn paid(connection: &Connection, account: &str, payload: &[u8]) -> rusqlite::Result<Option<Paid>> {
    let Some(marker) = marker(payload) else {
        return Ok(None);
    };
    // The marker is followed by the tag of a protobuf field, which is less than 0xff.
    let beyond = [&marker[..], &[0xff]].concat();
    connection
        .prepare_cached(
            "SELECT number, hash, tx_hash, payload FROM transactions INDEXED BY transactions_paid
             JOIN blocks ON number = block
             WHERE account = ?1 AND succeeded AND payload >= ?2 AND payload < ?3",
        )?
        .query_row(params![account, marker, beyond], |row| {
            Ok(Paid {
                block_number: row.get::<_, i64>(0)?.unsigned_abs(),
                block_hash: row.get(1)?,
                tx_hash: row.get(2)?,
                payload: row.get(3)?,
            })
        })
        .optional()
}

/// What is there for (account, nonce).
pub(super) fn look(
    connection: &Connection,
    account: &str,
    nonce: u64,
) -> rusqlite::Result<Sighting> {
    let included = connection
        .prepare_cached(
            "SELECT tx_hash, payload, succeeded, number, hash,
                 (SELECT max(number) FROM blocks) - number + 1
             FROM transactions JOIN blocks ON number = block
             WHERE account = ?1 AND nonce = ?2",
        )?
        .query_row(params![account, Wide(nonce)], |row| {
            Ok(Sighting::Included {
                tx_hash: row.get(0)?,
                payload: row.get(1)?,
                succeeded: row.get(2)?,
                block_number: row.get::<_, i64>(3)?.unsigned_abs(),
                block_hash: row.get(4)?,
                depth: row.get::<_, i64>(5)?.unsigned_abs(),
            })
        })
        .optional()?;
    if let Some(mut included) = included {
        // As on Ethereum, a payment that was made before is reported with the earlier block. It has
        // succeeded if it is the very same payment, and otherwise it has no hash.
        if let Sighting::Included {
            tx_hash,
            payload,
            succeeded,
            block_number,
            block_hash,
            ..
        } = &mut included
            && !*succeeded
            && let Some(first) = paid(connection, account, payload)?
            && first.block_number <= *block_number
        {
            *succeeded = first.payload == *payload;
            *tx_hash = if *succeeded {
                first.tx_hash
            } else {
                Vec::new()
            };
            *block_number = first.block_number;
            *block_hash = first.block_hash;
        }
        return Ok(included);
    }
    let waiting: Option<(Vec<u8>, Vec<u8>)> = connection
        .prepare_cached("SELECT tx_hash, raw FROM waiting WHERE account = ?1 AND nonce = ?2")?
        .query_row(params![account, Wide(nonce)], |row| {
            Ok((row.get(0)?, row.get(1)?))
        })
        .optional()?;
    Ok(match waiting {
        None => Sighting::Nothing,
        Some((tx_hash, raw)) => Sighting::Pending {
            tx_hash,
            payload: Transaction::decode(&raw).map_or_else(Vec::new, |found| found.payload),
        },
    })
}

/// Lets a transaction wait for a block, as a chain's pool does. Nothing happens if its nonce is
/// used, or if a transaction with the same or a higher attempt waits for that nonce.
pub(super) fn enqueue(
    all: &Sql<'_>,
    identity: &Identity,
    transaction: &Transaction,
    raw: &[u8],
) -> rusqlite::Result<()> {
    let account = &transaction.account;
    let nonce = transaction.nonce;
    if next_nonce(all, identity, account)?.is_none_or(|next| nonce < next) {
        return Ok(());
    }
    all.prepare_cached(
        "INSERT INTO waiting (tx_hash, account, nonce, attempt, raw) VALUES (?1, ?2, ?3, ?4, ?5)
         ON CONFLICT (account, nonce) DO UPDATE
         SET tx_hash = ?1, attempt = ?4, raw = ?5 WHERE attempt < ?4",
    )?
    .execute(params![
        hash(raw),
        account,
        Wide(nonce),
        transaction.attempt,
        raw
    ])
    .map(drop)
}

fn forget_waiting(all: &Sql<'_>, account: &str, nonce: u64) -> rusqlite::Result<()> {
    all.prepare_cached("DELETE FROM waiting WHERE account = ?1 AND nonce = ?2")?
        .execute(params![account, Wide(nonce)])?;
    Ok(())
}

/// A transaction that may go into the next block.
struct Ready {
    tx_hash: Vec<u8>,
    signed: Transaction,
    raw: Vec<u8>,
}

/// The waiting transactions that may go into the next block, in order.
fn ready(all: &Sql<'_>, identity: &Identity) -> rusqlite::Result<Vec<Ready>> {
    let mut statement =
        all.prepare_cached("SELECT tx_hash, raw FROM waiting ORDER BY account, nonce")?;
    let waiting = statement
        .query_map([], |row| Ok((row.get(0)?, row.get(1)?)))?
        .collect::<rusqlite::Result<Vec<(Vec<u8>, Vec<u8>)>>>()?;
    let mut ready: Vec<Ready> = Vec::new();
    for (tx_hash, raw) in waiting {
        let Some(signed) = Transaction::decode(&raw) else {
            continue;
        };
        let before = ready.last().map(|last| &last.signed);
        let next = match before.filter(|last| last.account == signed.account) {
            Some(last) => last.nonce.checked_add(1),
            None => next_nonce(all, identity, &signed.account)?,
        };
        if next == Some(signed.nonce) {
            ready.push(Ready {
                tx_hash,
                signed,
                raw,
            });
        }
    }
    Ok(ready)
}

/// Makes a block of what waits and may go in; with nothing to put in, an empty one if
/// `empty` is allowed. Whether it made one.
pub(super) fn mine(all: &Sql<'_>, identity: &Identity, empty: bool) -> rusqlite::Result<bool> {
    let ready = ready(all, identity)?;
    if ready.is_empty() && !empty {
        return Ok(false);
    }
    let (fork, mut revert): (i64, bool) = all
        .prepare_cached("SELECT fork, revert_next FROM ledger")?
        .query_row([], |row| Ok((row.get(0)?, row.get(1)?)))?;
    let (last, parent) = head(all)?;
    let number = last + 1;
    let mut outcomes = Vec::new();
    let mut markers = BTreeSet::new();
    for Ready { signed, .. } in &ready {
        let marker = marker(&signed.payload).map(|marker| (&signed.account, marker));
        // A marker is paid once, also within one block. The debit comes last, because it writes.
        let succeeds = !std::mem::take(&mut revert)
            && paid(all, &signed.account, &signed.payload)?.is_none()
            && marker
                .as_ref()
                .is_none_or(|marker| !markers.contains(marker))
            && debit(all, identity, signed, number)?;
        if succeeds {
            markers.extend(marker);
        }
        outcomes.push(succeeds);
    }
    let included = ready.iter().map(|ready| &*ready.tx_hash);
    let included = included.zip(outcomes.iter().copied());
    let hash = block_hash(identity, number, fork, &parent, included);
    all.prepare_cached("INSERT INTO blocks (number, hash, parent, fork) VALUES (?1, ?2, ?3, ?4)")?
        .execute(params![number, hash, parent, fork])?;
    for (position, (ready, succeeded)) in (0_i64..).zip(ready.iter().zip(outcomes)) {
        let signed = &ready.signed;
        forget_waiting(all, &signed.account, signed.nonce)?;
        all.prepare_cached(
            "INSERT INTO transactions (block, position, tx_hash, account, nonce, payload,
                 succeeded, raw)
             VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8)",
        )?
        .execute(params![
            number,
            position,
            ready.tx_hash,
            signed.account,
            Wide(signed.nonce),
            signed.payload,
            succeeded,
            ready.raw,
        ])?;
    }
    all.prepare_cached("UPDATE ledger SET revert_next = ?1")?
        .execute([revert])?;
    Ok(true)
}

/// Undoes the latest `depth` blocks, never the genesis. What was in them waits again,
/// or is gone.
#[cfg(test)]
pub(super) fn undo(all: &Sql<'_>, depth: u32, keep: bool) -> rusqlite::Result<()> {
    let (last, _) = head(all)?;
    let stays = (last - i64::from(depth)).max(0);
    if keep {
        let mut statement =
            all.prepare_cached("SELECT tx_hash, raw FROM transactions WHERE block > ?1")?;
        let undone = statement
            .query_map([stays], |row| Ok((row.get(0)?, row.get(1)?)))?
            .collect::<rusqlite::Result<Vec<(Vec<u8>, Vec<u8>)>>>()?;
        for (tx_hash, raw) in undone {
            if let Some(found) = Transaction::decode(&raw) {
                all.execute(
                    "INSERT INTO waiting (tx_hash, account, nonce, attempt, raw)
                     VALUES (?1, ?2, ?3, ?4, ?5) ON CONFLICT DO NOTHING",
                    params![
                        tx_hash,
                        found.account,
                        Wide(found.nonce),
                        found.attempt,
                        raw
                    ],
                )?;
            }
        }
    }
    all.execute("DELETE FROM transactions WHERE block > ?1", [stays])?;
    all.execute("DELETE FROM blocks WHERE number > ?1", [stays])?;
    // So that the same transactions make another block.
    all.execute("UPDATE ledger SET fork = fork + 1", [])?;
    Ok(())
}

/// The latest blocks, newest first.
pub(super) fn recent(connection: &Connection, limit: usize) -> rusqlite::Result<Vec<Block>> {
    let limit = i64::try_from(limit).unwrap_or(i64::MAX);
    let mut blocks = connection
        .prepare_cached("SELECT number, hash, parent FROM blocks ORDER BY number DESC LIMIT ?1")?;
    let mut transactions = connection.prepare_cached(
        "SELECT tx_hash, account, nonce, payload, succeeded FROM transactions
         WHERE block = ?1 ORDER BY position",
    )?;
    blocks
        .query_map([limit], |row| {
            let number: i64 = row.get(0)?;
            let found = transactions.query_map([number], |row| {
                let Wide(nonce) = row.get(2)?;
                Ok(BlockTransaction {
                    tx_hash: row.get(0)?,
                    account: row.get(1)?,
                    nonce,
                    payload: row.get(3)?,
                    succeeded: row.get(4)?,
                })
            })?;
            Ok(Block {
                number: number.unsigned_abs(),
                hash: row.get(1)?,
                parent: row.get(2)?,
                transactions: found.collect::<rusqlite::Result<_>>()?,
            })
        })?
        .collect()
}
