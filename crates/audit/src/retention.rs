//! Moves what is old into the archive, a batch at a time.

use crate::archive::{Archived, Horizon};
use crate::error::AuditError;
use crate::store::AuditStore;

/// Transactions archived in one SQL transaction, so that a projection never waits long.
const BATCH: u32 = 500;

/// Archives some of what is beyond the horizon; none when there is no more.
///
/// # Errors
/// [`AuditError::Unavailable`].
pub async fn archive_some(
    store: &dyn AuditStore,
    horizon: Horizon,
) -> Result<Archived, AuditError> {
    store.archive(horizon, BATCH).await
}

/// Archives everything beyond the horizon, some at a time.
///
/// # Errors
/// [`AuditError::Unavailable`]; what was archived until then is.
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
