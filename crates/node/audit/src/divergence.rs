//! Finds the revision at which an audit store's projection and the replicated log diverge.

use std::collections::BTreeMap;

use quorate_protocol::wire::BoardEntry;

use crate::VerifyError;
use crate::batch::Batch;
use crate::fork::Divergence;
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
    let page = given(store.lineage(), &last, &mut log).await?;
    Ok(Some(Divergence {
        found,
        last,
        page,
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
    let page = given(lineage, &found, &mut log).await?;
    Ok(Some(Divergence {
        found,
        last: found,
        page,
        contradicted: Some(batch.tx_ids()),
    }))
}

/// Returns the rows derived from the log up to `last`.
async fn given<Read>(
    lineage: &Lineage,
    last: &Mark,
    log: &mut impl FnMut(u64) -> Read,
) -> Result<Page, VerifyError>
where
    Read: Future<Output = Result<Vec<BoardEntry>, String>>,
{
    let mut page = Page::of_new_store(lineage.cluster_id());
    for member in lineage.founders() {
        let row = ReputationRow::new(member.peer_id, member.node_id);
        page.members.load(member.peer_id, row);
    }
    let mut after = 0;
    while after < last.revision {
        let mut entries = log(after).await.map_err(VerifyError::Log)?;
        entries.retain(|entry| entry.revision <= last.revision);
        let Some(end) = entries.last() else { break };
        Batch::new(after, &entries, lineage)?.carry_out(&mut page)?;
        after = end.revision;
    }
    Ok(page)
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
