//! The task that writes the applied entries from the feed to `log.db`.

use std::sync::Arc;
use std::time::Duration;

use super::{BLOCK, Replica};
use crate::record::feed::Feed;

/// What comes within this time is written together, unless somebody waits for it. Readers find
/// those entries in memory meanwhile.
pub(super) const TOGETHER: Duration = Duration::from_secs(3);

/// The pause after an error.
const PAUSE: Duration = Duration::from_secs(1);

/// Writes applied entries to `log.db` for as long as the node runs.
pub(crate) async fn keep(feed: Arc<Feed>, kept: Arc<Replica>) {
    let mut heads = feed.heads();
    let mut failing = false;
    loop {
        if heads.wait_for(|head| *head > kept.whole()).await.is_err() {
            return;
        }
        // A busy node writes up to the end of a block, so that it compresses each page only once.
        let end = (kept.whole() / BLOCK + 1) * BLOCK;
        tokio::select! {
            _ = tokio::time::timeout(TOGETHER, heads.wait_for(|head| *head >= end)) => {}
            () = kept.awaited.notified() => {}
        }
        let entries = feed.unkept(end.saturating_sub(kept.whole()) as usize);
        let keeping = Arc::clone(&kept);
        let done = tokio::task::spawn_blocking(move || keeping.keep(&entries)).await;
        let done = done.map_err(|error| error.to_string());
        match done.and_then(|done| done.map_err(|error| error.to_string())) {
            Ok(()) => failing = false,
            Err(error) => {
                if !std::mem::replace(&mut failing, true) {
                    // Manual: The node cannot write its local replica of the replicated log. It
                    // continues when the cause is fixed.
                    tracing::warn!(%error, "kept_log.behind: cannot write log.db; the node \
                         keeps retrying");
                }
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}
