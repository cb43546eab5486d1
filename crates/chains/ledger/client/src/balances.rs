//! Keeps the balances of an account whose rules name assets.
//!
//! Each payment has a row with the balance after it. Reading a balance therefore takes one look-up,
//! and undoing a block restores the earlier balance.

use prost::Message as _;
use quorate_protocol::Value;
use quorate_protocol::payment::{Asset, PaymentFormat as _};
use quorate_protocol::wire::{LedgerAsset, Payload};
use rusqlite::types::FromSqlError;
use rusqlite::{Connection, OptionalExtension as _, params};

use super::store::Identity;
use super::transaction::Transaction;

/// The table is not part of the file's version, because earlier versions of Quorate refuse rules
/// with assets, and can ignore it otherwise. Amounts are decimal numbers in the smallest unit.
pub(super) const SCHEMA: &str = "
    CREATE TABLE IF NOT EXISTS payments (
        id INTEGER PRIMARY KEY,
        block INTEGER NOT NULL
            REFERENCES blocks (number) ON DELETE CASCADE DEFERRABLE INITIALLY DEFERRED,
        time_ms INTEGER NOT NULL,
        account TEXT NOT NULL,
        asset TEXT NOT NULL,
        payee TEXT NOT NULL,
        amount TEXT NOT NULL,
        balance TEXT NOT NULL
    ) STRICT;
    CREATE INDEX IF NOT EXISTS payments_of_asset ON payments (account, asset, id);
    CREATE INDEX IF NOT EXISTS payments_in_block ON payments (block);
";

pub(super) fn of(file: &Connection, account: &str, asset: &LedgerAsset) -> rusqlite::Result<u128> {
    after(file, account, asset, i64::MAX)
}

/// The balance after a block.
pub(super) fn after(
    file: &Connection,
    account: &str,
    asset: &LedgerAsset,
    block: i64,
) -> rusqlite::Result<u128> {
    let sql = "SELECT balance FROM payments INDEXED BY payments_of_asset
        WHERE account = ?1 AND asset = ?2 AND block <= ?3 ORDER BY id DESC";
    let last: Option<String> = file
        .prepare_cached(sql)?
        .query_row(params![account, asset.symbol, block], |row| row.get(0))
        .optional()?;
    let balance = last.as_ref().unwrap_or(&asset.balance).parse();
    Ok(balance.map_err(|_| FromSqlError::InvalidType)?)
}

/// Takes what a transaction pays from its account. Returns false if the balance is too low.
pub(super) fn debit(
    file: &Connection,
    identity: &Identity,
    transaction: &Transaction,
    block: i64,
) -> rusqlite::Result<bool> {
    let assets = &identity.assets;
    let payment = || {
        let choice = Payload::decode(&*transaction.payload).ok()?.value?;
        let action = assets.decode(&Value::try_from(&choice).ok()?)?;
        let Some(Asset::Money(token)) = action.asset else {
            return None;
        };
        Some((assets.find(&token).ok()?, action.payee?, action.units))
    };
    let Some((asset, payee, units)) = payment() else {
        return Ok(true);
    };
    let account = &transaction.account;
    let Some(left) = of(file, account, asset)?.checked_sub(units) else {
        return Ok(false);
    };
    let sql = "INSERT INTO payments VALUES (NULL, ?1, unixepoch() * 1000 + ?7, ?2, ?3, ?4, ?5, ?6)";
    let (payee, units, left) = (payee.as_str(), units.to_string(), left.to_string());
    file.prepare_cached(sql)?.execute(params![
        block,
        account,
        asset.symbol,
        payee,
        units,
        left,
        identity.clock_ahead_ms
    ])?;
    Ok(true)
}

/// When the last payment up to a block was made, or 0 if there is none.
pub(super) fn time_up_to(file: &Connection, block: u64) -> rusqlite::Result<u64> {
    let sql = "SELECT coalesce(max(block), 0) FROM payments WHERE block <= ?1";
    let last: i64 = file.query_row(sql, [block.cast_signed()], |row| row.get(0))?;
    time_ms(file, last.unsigned_abs())
}

/// When a block's payments were made, or 0 if it has none.
pub(super) fn time_ms(file: &Connection, block: u64) -> rusqlite::Result<u64> {
    file.prepare_cached("SELECT coalesce(min(time_ms), 0) FROM payments WHERE block = ?1")?
        .query_row([block.cast_signed()], |row| {
            row.get(0).map(i64::unsigned_abs)
        })
}
