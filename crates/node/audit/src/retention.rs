//! Moves old rows to the archive in small batches, so that the projection never waits long.

use crate::archive::{Archived, Horizon};
use crate::error::AuditError;
use crate::store::AuditStore;

/// Transactions archived in one SQL transaction, so that a projection never waits long.
const BATCH: u32 = 500;

/// Archives one batch of rows that are older than the horizon. Returns zero counts when no such
/// rows remain.
///
/// # Errors
/// [`AuditError::Unavailable`].
pub async fn archive_some(
    store: &dyn AuditStore,
    horizon: Horizon,
) -> Result<Archived, AuditError> {
    store.archive(horizon, BATCH).await
}

/// Archives all rows that are older than the horizon, one batch at a time.
///
/// # Errors
/// [`AuditError::Unavailable`]. Batches that were already archived stay archived.
pub async fn archive_all(store: &dyn AuditStore, horizon: Horizon) -> Result<Archived, AuditError> {
    let mut sum = Archived::default();
    loop {
        let some = archive_some(store, horizon).await?;
        if some == Archived::default() {
            return Ok(sum);
        }
        sum += some;
    }
}
