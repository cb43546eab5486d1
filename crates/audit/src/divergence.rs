//! Finds the revision at which an audit store's projection and the replicated log diverge.

use std::collections::BTreeMap;

use quorate_protocol::TxId;
use quorate_protocol::wire::board_event::Event;
use quorate_protocol::wire::{BoardEntry, Reservation};

use crate::VerifyError;
use crate::batch::Batch;
use crate::fork::{Contradicted, Divergence};
use crate::lineage::Lineage;
use crate::mark::{self, Mark};
use crate::page::Page;
use crate::rows::ReputationRow;
use crate::store::AuditStore;

/// Digests read at once.
const CHUNK: u32 = 4096;

/// Checks whether the store was projected from a different fork than the current log.
///
/// `log` returns some entries after a given revision, and no entries at the end of the log. The
/// caller must have verified these entries. The result is `None` if everything that was projected
/// is in the log. All rows derived from the log are held in memory.
///
/// # Errors
/// [`VerifyError`] if the comparison cannot be completed.
pub async fn find<Read>(
    store: &dyn AuditStore,
    mut log: impl FnMut(u64) -> Read,
) -> Result<Option<Divergence>, VerifyError>
where
    Read: Future<Output = Result<Vec<BoardEntry>, String>>,
{
    let found = store.mark().await?;
    let Some(last) = last_common(store, store.lineage(), &found, &mut log).await? else {
        return Ok(None);
    };
    let (page, ahead) = given(store.lineage(), &last, &mut log).await?;
    Ok(Some(Divergence {
        found,
        last,
        page,
        ahead,
        contradicted: None,
    }))
}

/// Computes the correct rows after a projection failed with [`crate::AuditError::Contradiction`].
///
/// `next` holds the entries that could not be projected. The result holds the rows that the log
/// gives for their transactions at the store's current revision. `log` works as in [`find`], and
/// must be the log from which the store was projected. The result is `None` if the store's cursor
/// has moved in the meantime.
///
/// # Errors
/// [`VerifyError`] if the comparison cannot be completed.
pub async fn contradicted<Read>(
    store: &dyn AuditStore,
    next: &[BoardEntry],
    mut log: impl FnMut(u64) -> Read,
) -> Result<Option<Divergence>, VerifyError>
where
    Read: Future<Output = Result<Vec<BoardEntry>, String>>,
{
    let lineage = store.lineage();
    let found = store.mark().await?;
    if next.first().map(|entry| entry.revision) != found.revision.checked_add(1) {
        return Ok(None);
    }
    let batch = Batch::new(found.revision, next, lineage)?;
    let first = store.digests(0, 1).await?;
    let (page, ahead) = given(lineage, &found, &mut log).await?;
    Ok(Some(Divergence {
        found,
        last: found,
        page,
        ahead,
        contradicted: Some(Contradicted {
            tx_ids: batch.tx_ids(),
            knows_all: found.revision == 0 || first.first().is_some_and(|(at, _)| *at == 1),
        }),
    }))
}

/// Returns the rows derived from the log up to `last`, and the first reservation of each
/// transaction after `last`.
async fn given<Read>(
    lineage: &Lineage,
    last: &Mark,
    log: &mut impl FnMut(u64) -> Read,
) -> Result<(Page, BTreeMap<TxId, Reservation>), VerifyError>
where
    Read: Future<Output = Result<Vec<BoardEntry>, String>>,
{
    let mut page = Page::of_new_store(lineage.cluster_id());
    for member in lineage.founders() {
        let row = ReputationRow::new(member.peer_id, member.node_id);
        page.members.load(member.peer_id, row);
    }
    let mut ahead = BTreeMap::new();
    let mut after = 0;
    loop {
        let mut entries = log(after).await.map_err(VerifyError::Log)?;
        let common = entries.partition_point(|entry| entry.revision <= last.revision);
        let rest = entries.split_off(common);
        if let Some(end) = entries.last() {
            let batch = Batch::new(after, &entries, lineage)?;
            after = end.revision;
            batch.carry_out(&mut page)?;
        }
        let Some(end) = rest.last() else {
            if common == 0 {
                break;
            }
            continue;
        };
        after = end.revision;
        for event in rest.iter().flat_map(|entry| &entry.events) {
            if let (Some(Event::Reserved(reserved)), Ok(tx_id)) =
                (&event.event, TxId::new(&event.tx_id))
                && let Some(reservation) = &reserved.reservation
            {
                ahead.entry(tx_id).or_insert_with(|| reservation.clone());
            }
        }
    }
    Ok((page, ahead))
}

/// Returns the last revision that the store's fork and the log share. Returns `None` if they agree
/// up to the store's cursor or up to the end of the log.
async fn last_common<Read>(
    store: &dyn AuditStore,
    lineage: &Lineage,
    found: &Mark,
    log: &mut impl FnMut(u64) -> Read,
) -> Result<Option<Mark>, VerifyError>
where
    Read: Future<Output = Result<Vec<BoardEntry>, String>>,
{
    let mut digest = mark::first(lineage.cluster_id());
    let mut last = Mark::of(0, digest);
    let mut known: BTreeMap<u64, [u8; 32]> = BTreeMap::new();
    let mut asked = 0;
    loop {
        let entries = log(last.revision).await.map_err(VerifyError::Log)?;
        if entries.is_empty() {
            return Ok(None);
        }
        for entry in entries {
            if last.revision >= found.revision {
                return Ok(None);
            }
            if entry.revision > asked {
                known = store
                    .digests(last.revision, CHUNK)
                    .await?
                    .into_iter()
                    .collect();
                // The store has no digest for any revision that is missing from this chunk.
                asked = known
                    .last_key_value()
                    .map_or(u64::MAX, |(revision, _)| *revision);
            }
            digest = mark::next(&digest, &entry);
            let other = known.get(&entry.revision);
            if other.is_some_and(|other| *other != digest) {
                return Ok(Some(last));
            }
            last = Mark::of(entry.revision, digest);
        }
    }
}
