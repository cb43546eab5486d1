//! Implements `ReadLog`, which gives peers the segments that they lack.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{BoxStream, StreamExt as _, try_unfold};
use parking_lot::Mutex;
use quorate_node_common::shared::rules::InForce;
use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_protocol::NodeId;
use quorate_protocol::wire::{ReadLogRequest, ReadLogResponse};
use quorate_tls::Identity;
use tokio::sync::Semaphore;
use tonic::Status;

use crate::record::journal::SegmentReader;

/// The answer to `ReadLog`.
pub type Pages = BoxStream<'static, Result<ReadLogResponse, Status>>;

/// This node's log, for members.
pub struct History {
    replica: SegmentReader,
    /// Allows one call per member, so a member that asks repeatedly and never reads holds only
    /// one page in memory.
    turns: Mutex<BTreeMap<NodeId, Arc<Semaphore>>>,
    rules: InForce,
}

impl History {
    /// Serves the segments of this journal to the members under these rules.
    pub fn new(replica: SegmentReader, rules: InForce) -> Self {
        Self {
            replica,
            turns: Mutex::default(),
            rules,
        }
    }

    /// Returns `None` if the caller is not a member.
    fn turn(&self, node_id: &NodeId) -> Option<Arc<Semaphore>> {
        self.rules.get().member(node_id)?;
        let mut turns = self.turns.lock();
        Some(
            turns
                .entry(node_id.clone())
                .or_insert_with(|| Semaphore::new(1).into())
                .clone(),
        )
    }

    /// The pages that a caller asks for, of a node that holds the log up to `position`.
    pub fn pages(
        &self,
        caller: &Identity,
        ReadLogRequest { first, last }: ReadLogRequest,
        position: u64,
    ) -> Result<Pages, ApiError> {
        if first == 0 || first > last || last > position {
            return Err(invalid(
                "last",
                format!("this node has segments 1 to {position}, not {first} to {last}"),
            ));
        }
        let turn = self
            .turn(&caller.node_id)
            .ok_or_else(|| ApiError::WrongRole {
                caller: caller.to_string(),
                needed: "members",
            })?;
        let retry = Duration::from_secs(1);
        let turn = turn.clone().try_acquire_owned();
        let turn = turn.map_err(|_| ApiError::RateLimited { retry })?;
        let begin = (self.replica.clone(), last, turn);
        let pages = try_unfold(begin, move |(replica, last, turn)| async move {
            let page = replica.last_of(first..=last).await;
            let page = page.map_err(|error| ApiError::Internal(error.to_string()))?;
            let count = page.segments.len() as u64;
            Ok((count > 0).then(|| (page, (replica, last - count, turn))))
        });
        Ok(pages.boxed())
    }
}
