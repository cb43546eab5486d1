//! Answers an engine's requests about submissions on PostgreSQL, many in one SQL transaction.

use std::collections::{HashMap, HashSet};

use deadpool_postgres::{Client, GenericClient};
use quorate_engine::{AuditAnswer, AuditAsk, Prepared};
use quorate_protocol::TxId;
use tokio_postgres::Row;
use tokio_postgres::types::ToSql;

use super::columns::Wide;
use super::query::{get, key_row, many, named, small, submission_row};
use super::{away, is_constraint, link, lost, write};
use crate::error::AuditError;
use crate::fence::{self, Found, only_reads, tx_of};

/// Questions in one transaction: each takes one of the server's locks.
const MOST_TOGETHER: usize = 256;

/// Answers in order; what is [`AuditAnswer::Done`] is durable.
pub(super) async fn answer_all(
    client: &mut Client,
    mut asks: &[AuditAsk],
    now_ms: u64,
) -> Result<Vec<AuditAnswer>, AuditError> {
    let mut answers = Vec::with_capacity(asks.len());
    let mut most = MOST_TOGETHER;
    while let Some(first) = asks.first() {
        // A second question about a transaction must see what the first has written.
        let mut named = HashSet::new();
        let alike = |ask| only_reads(ask) == only_reads(first) && named.insert(tx_of(ask));
        let count = asks
            .iter()
            .map(alike)
            .take(most)
            .take_while(|is| *is)
            .count();
        let (together, rest) = asks.split_at(count);
        let answered = match only_reads(first) {
            true => variants(client, together).await,
            false => fenced(client, together, now_ms).await,
        };
        match answered {
            Ok(some) => answers.extend(some),
            // Retry the requests one at a time to find the request that violates a constraint.
            Err(AuditError::Contradiction(_)) if count > 1 => {
                most = 1;
                continue;
            }
            Err(AuditError::Contradiction(why)) => answers.push(AuditAnswer::Conflict(why)),
            Err(error) => return Err(error),
        }
        asks = rest;
    }
    Ok(answers)
}

fn tx_ids(asks: &[AuditAsk]) -> Vec<&str> {
    asks.iter().map(|ask| tx_of(ask).as_str()).collect()
}

/// Answers questions that write, each about another transaction.
async fn fenced(
    client: &mut Client,
    asks: &[AuditAsk],
    now_ms: u64,
) -> Result<Vec<AuditAnswer>, AuditError> {
    let all = write::begin(client).await?;
    write::lock(&all, &tx_ids(asks)).await?;
    let mut found = found(&all, asks).await?;
    let answer = |ask: &AuditAsk| {
        let found = found.remove(tx_of(ask).as_str()).unwrap_or_default();
        fence::answer(ask.clone(), found, now_ms)
    };
    let (answers, writes): (Vec<_>, Vec<_>) = asks.iter().map(answer).unzip();
    let rows: Vec<_> = writes.iter().flatten().map(|write| &write.row).collect();
    let signed = writes.iter().flatten().flat_map(|write| &write.variant);
    let signed: Vec<_> = signed.collect();
    let written = async {
        write::submissions(&all, &rows).await?;
        write::variants(&all, &signed).await
    };
    written.await.map_err(|error| match is_constraint(&error) {
        true => AuditError::Contradiction(link::causes(&error)),
        false => away(error),
    })?;
    all.commit().await.map_err(away)?;
    Ok(answers)
}

/// The rows that tell the answers, by transaction.
async fn found(
    client: &impl GenericClient,
    asks: &[AuditAsk],
) -> Result<HashMap<String, Found>, AuditError> {
    let tx_ids = tx_ids(asks);
    let of = |table: &str| format!("SELECT * FROM {table} WHERE tx_id = ANY($1)");
    let (live, keys) = (of("blockchain_submissions"), of("submission_keys"));
    let archive = of("blockchain_submissions_archive");
    let params: &[&(dyn ToSql + Sync)] = &[&tx_ids];
    let (live, archive, keys, lost, holders, stored) = tokio::try_join!(
        many(client, &live, params, submission_row),
        many(client, &archive, params, submission_row),
        many(client, &keys, params, key_row),
        lost::submissions(client, &tx_ids),
        holders(client, asks),
        stored(client, asks),
    )?;
    let mut found: HashMap<String, Found> = HashMap::new();
    for (rows, archived) in [(archive, true), (live, false)] {
        for row in rows {
            let found = found.entry(row.tx_id.to_string()).or_default();
            (found.row, found.archived) = (Some(row), archived);
        }
    }
    for key in keys {
        found.entry(key.tx_id.to_string()).or_default().final_state = Some(key.final_state);
    }
    for (tx_id, lost) in lost {
        found.entry(tx_id).or_default().lost.push(lost);
    }
    for (tx_id, holder) in holders {
        found.entry(tx_id).or_default().holder = Some(holder);
    }
    for (tx_id, raw) in stored {
        found.entry(tx_id).or_default().variant = Some(raw);
    }
    Ok(found)
}

/// For each request whose nonce is taken, returns the requesting transaction and the transaction
/// that holds the nonce.
async fn holders(
    client: &impl GenericClient,
    asks: &[AuditAsk],
) -> Result<Vec<(String, TxId)>, AuditError> {
    let places = asks.iter().filter_map(|ask| match ask {
        AuditAsk::Pending {
            tx_id, reservation, ..
        } => Some((
            tx_id.as_str(),
            &*reservation.account,
            Wide(reservation.nonce),
        )),
        _ => None,
    });
    let (askers, accounts, nonces): (Vec<_>, Vec<_>, Vec<_>) = places.collect();
    if askers.is_empty() {
        return Ok(Vec::new());
    }
    let sql = "SELECT asker, tx_id
               FROM unnest($1::text[], $2::text[], $3::numeric[]) AS asked (asker, account, nonce),
               LATERAL (SELECT tx_id FROM blockchain_submissions
                        WHERE account = asked.account AND nonce = asked.nonce
                        UNION ALL SELECT tx_id FROM blockchain_submissions_archive
                        WHERE account = asked.account AND nonce = asked.nonce LIMIT 1) AS holder";
    let read = |row: &Row| {
        let holder = named(row, "tx_id", |text| TxId::new(text).ok())?;
        Ok((get(row, "asker")?, holder))
    };
    many(client, sql, &[&askers, &accounts, &nonces], read).await
}

/// The bytes of variants that are to be stored and whose hash is there already.
async fn stored(
    client: &impl GenericClient,
    asks: &[AuditAsk],
) -> Result<Vec<(String, Vec<u8>)>, AuditError> {
    let signed = asks.iter().filter_map(|ask| match ask {
        AuditAsk::Variant {
            tx_id, prepared, ..
        } => Some((tx_id.as_str(), &*prepared.tx_hash)),
        _ => None,
    });
    let (tx_ids, hashes): (Vec<_>, Vec<_>) = signed.unzip();
    if tx_ids.is_empty() {
        return Ok(Vec::new());
    }
    let sql = "SELECT tx_id, raw FROM unnest($1::text[], $2::bytea[]) AS asked (tx_id, tx_hash),
               LATERAL (SELECT raw FROM submission_variants
                        WHERE tx_id = asked.tx_id AND tx_hash = asked.tx_hash LIMIT 1) AS variant";
    let read = |row: &Row| Ok((get(row, "tx_id")?, get(row, "raw")?));
    many(client, sql, &[&tx_ids, &hashes], read).await
}

/// Returns the signed variants for each request's nonce, if the row still has that nonce. Variants
/// for a nonce that another transaction took stay stored but are not returned.
async fn variants(client: &mut Client, asks: &[AuditAsk]) -> Result<Vec<AuditAnswer>, AuditError> {
    let sql = "SELECT tx_id, nonce, attempt, tx_hash, raw FROM submission_variants AS variant
               WHERE tx_id = ANY($1) AND (account, nonce) = (
                   SELECT account, nonce FROM blockchain_submissions WHERE tx_id = variant.tx_id)
               ORDER BY id";
    let read = |row: &Row| {
        let prepared = Prepared {
            tx_hash: get(row, "tx_hash")?,
            raw: get(row, "raw")?,
        };
        let Wide(nonce) = get(row, "nonce")?;
        Ok((
            (get(row, "tx_id")?, nonce),
            (small(row, "attempt")?, prepared),
        ))
    };
    let tx_ids = tx_ids(asks);
    let mut all: HashMap<(String, u64), Vec<_>> = HashMap::new();
    let reading = write::begin(client).await?;
    write::by_keys(&reading).await?;
    for (place, variant) in many(&reading, sql, &[&tx_ids], read).await? {
        all.entry(place).or_default().push(variant);
    }
    reading.commit().await.map_err(away)?;
    let answer = |ask: &AuditAsk| {
        let found = match ask {
            AuditAsk::Variants { tx_id, nonce } => all.remove(&(tx_id.to_string(), *nonce)),
            _ => None,
        };
        AuditAnswer::Variants(found.unwrap_or_default())
    };
    Ok(asks.iter().map(answer).collect())
}
