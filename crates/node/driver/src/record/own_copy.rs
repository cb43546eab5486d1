//! Presents a node's own segments as a read-only log store. With PBFT there is no separate
//! store to open, so commands that inspect the log read this copy.

use quorate_engine::Written;
use quorate_log::{Derived, LogStore, StoreError};
use quorate_protocol::segment::Head;
use quorate_protocol::state::StoreKind;
use quorate_protocol::wire::BoardEntry;
use tokio::sync::watch;

use crate::record::journal::{JournalError, SegmentReader};

fn read_only<T>() -> Result<T, StoreError> {
    Err(StoreError::ReadOnly(
        "with PBFT, only running nodes can write to the replicated log".to_owned(),
    ))
}

fn away(error: JournalError) -> StoreError {
    StoreError::Unavailable(error.to_string())
}

#[tonic::async_trait]
impl LogStore for SegmentReader {
    async fn append(&self, _: u64, _: Vec<u8>) -> Result<Written, StoreError> {
        read_only()
    }

    async fn put_back(&self, _: u64, _: Vec<Vec<u8>>) -> Result<(), StoreError> {
        read_only()
    }

    async fn compact(&self, _: u64) -> Result<(), StoreError> {
        read_only()
    }

    async fn read(&self, from: u64) -> Result<Vec<Vec<u8>>, StoreError> {
        self.first_of(from..=u64::MAX).await.map_err(away)
    }

    async fn last(&self) -> Result<u64, StoreError> {
        let page = self.last_of(1..=u64::MAX).await.map_err(away)?;
        Ok(page
            .segments
            .last()
            .and_then(|it| Head::before(it))
            .map_or(0, |it| it.number + 1))
    }

    fn watch(&self) -> watch::Receiver<u64> {
        watch::channel(0).1
    }

    async fn earlier(&self, _: Derived<'_>) -> Result<Vec<BoardEntry>, StoreError> {
        Ok(Vec::new())
    }

    fn backend(&self) -> &'static str {
        StoreKind::Pbft.name()
    }
}
