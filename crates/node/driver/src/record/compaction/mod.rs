//! Compacts the replicated log. The store keeps one day of it, and every node keeps all of
//! it. A node that lacks compacted segments fetches them from peers, which [`serve`]
//! them.
//!
//! Peers send segments instead of a snapshot for two reasons. The audit record,
//! `audit verify` and `Watch` are derived from the whole log, and segments can be verified
//! by their digests without further signatures.

pub(crate) mod fetch;
pub(crate) mod rests;
pub mod serve;

use std::sync::Arc;
use std::time::Duration;

use quorate_log::LogStore;
use quorate_node_common::shared::mailbox::Mailbox;
use quorate_protocol::state::RETENTION_MS;

use crate::record::journal::{Retention, SharedJournal};
use crate::record::put_back::LogError;

/// The most bytes of segments in the store: a quarter of etcd's usual quota, which counts its
/// history too.
const MOST_STORED: u64 = 512 * 1024 * 1024;

/// Between two compactions.
const EVERY: Duration = Duration::from_secs(30);

/// How often to check whether t members hold the log yet.
const SOON: Duration = Duration::from_secs(1);

/// Removes old segments from the store once t members hold them, for as long as the node
/// runs.
pub(crate) async fn compact(store: Arc<dyn LogStore>, journal: SharedJournal, mailbox: Mailbox) {
    let mut compacted = 1;
    let look = || mailbox.look(|engine, now| (engine.committed(), engine.is_in_service(), now));
    while let Ok((committed, in_service, now)) = look().await {
        if committed == 0 || !in_service {
            tokio::time::sleep(SOON).await;
            continue;
        }
        let keep = Retention {
            since_ms: now.wall_ms.saturating_sub(RETENTION_MS),
            bytes: MOST_STORED,
        };
        let round = async {
            let first = journal
                .run(move |journal| journal.raise_floor(committed, keep))
                .await?;
            if first > compacted {
                store.compact(first).await?;
                // Manual: The node removed old segments from the store. `first` is the oldest
                // segment that remains.
                tracing::debug!(first, "log.compacted: the store begins at this segment");
            }
            Ok::<_, LogError>(first)
        };
        match round.await {
            Ok(first) => compacted = first,
            // Manual: The node could not remove old segments from the store. The event gives the
            // reason, and the node tries again.
            Err(error) => tracing::warn!(%error, "log.not_compacted: the node will retry"),
        }
        tokio::time::sleep(EVERY).await;
    }
}
