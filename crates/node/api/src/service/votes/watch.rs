//! Implements `Watch`, which streams the events of the entries that this node has applied,
//! from a given revision on. It also streams direct messages that arrive in the meantime.

use std::pin::Pin;
use std::sync::Arc;

use futures_util::Stream;
use quorate_node_common::shared::status::{ApiError, unavailable};
use quorate_node_driver::record::feed::{Feed, FeedError};
use quorate_protocol::TxId;
use quorate_protocol::wire::{BoardEvent, MessageReceived, WatchResponse};
use quorate_tasks::{Task, spawn};
use tokio::sync::{broadcast, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::service::shutting_down;

pub(super) type WatchStream = Pin<Box<dyn Stream<Item = Result<WatchResponse, Status>> + Send>>;

/// Entries read at once.
const CHUNK: usize = 256;

/// How many events are buffered for one connection. A slow watcher delays only its own
/// stream.
const BUFFER: usize = 64;

/// Which events are sent: a `WatchRequest` that was checked.
pub(super) struct Wanted {
    pub(super) tx_id: Option<TxId>,
    pub(super) from_revision: u64,
    /// The stream ends after this revision.
    pub(super) last: u64,
}

/// Starts a watch, and returns it with the revision at which it begins.
pub(super) fn watch(
    feed: &Arc<Feed>,
    ending: &CancellationToken,
    wanted: Wanted,
    messages: Option<broadcast::Receiver<MessageReceived>>,
) -> (WatchStream, u64) {
    let (sender, receiver) = mpsc::channel(BUFFER);
    let (feed, ending) = (feed.clone(), ending.clone());
    // Fix the starting revision now, so that the watcher sees everything from this moment on.
    let head = feed.head();
    let after = match (wanted.from_revision, &wanted.tx_id) {
        (0, None) => head,
        (from, _) => from.saturating_sub(1),
    };
    let stream = async move {
        let ended = tokio::select! {
            ended = follow(&feed, after, wanted.last, wanted.tx_id, &sender) => ended,
            () = show(messages, &sender) => return,
            () = sender.closed() => return,
            () = ending.cancelled() => Err(shutting_down()),
        };
        if let Err(error) = ended {
            // A watcher that went away needs no reason.
            let _ = sender.send(Err(error.into())).await;
        }
    };
    spawn("watch", Task::job(stream));
    (Box::pin(ReceiverStream::new(receiver)), after + 1)
}

/// Sends direct messages until the watcher disconnects. A slow watcher misses some, because
/// they are not stored.
async fn show(
    messages: Option<broadcast::Receiver<MessageReceived>>,
    sender: &mpsc::Sender<Result<WatchResponse, Status>>,
) {
    let Some(mut messages) = messages else {
        return std::future::pending().await;
    };
    loop {
        let message = match messages.recv().await {
            Ok(message) => Some(message),
            Err(broadcast::error::RecvError::Lagged(missed)) => {
                // Manual: A client of `Watch` read too slowly and missed some direct messages.
                tracing::warn!(missed, "watch.messages_missed");
                continue;
            }
            // The driver is gone; the events' end says so.
            Err(broadcast::error::RecvError::Closed) => return std::future::pending().await,
        };
        let event = None;
        let shown = sender.send(Ok(WatchResponse { event, message })).await;
        if shown.is_err() {
            return;
        }
    }
}

/// Sends the events after one revision up to another.
async fn follow(
    feed: &Feed,
    mut after: u64,
    last: u64,
    tx_id: Option<TxId>,
    sender: &mpsc::Sender<Result<WatchResponse, Status>>,
) -> Result<(), ApiError> {
    let mut heads = feed.heads();
    loop {
        heads.borrow_and_update();
        if let Some(tx_id) = &tx_id {
            after = feed.skip_others(tx_id, after);
        }
        if after >= last {
            return Ok(());
        }
        let entries = feed.read(after, CHUNK).await.map_err(broken)?;
        for entry in entries.iter().take_while(|entry| entry.revision <= last) {
            after = entry.revision;
            for event in entry.events.iter().filter(|e| is_wanted(e, tx_id.as_ref())) {
                let (event, message) = (Some(event.clone()), None);
                let sent = sender.send(Ok(WatchResponse { event, message })).await;
                // The caller sees that the channel is closed, and says nothing.
                sent.map_err(|_| shutting_down())?;
            }
        }
        if entries.is_empty() {
            heads.changed().await.map_err(|_| shutting_down())?;
        }
    }
}

fn is_wanted(event: &BoardEvent, tx_id: Option<&TxId>) -> bool {
    tx_id.is_none_or(|tx_id| event.tx_id == tx_id.as_str())
}

fn broken(error: FeedError) -> ApiError {
    match error {
        FeedError::Store(error) => unavailable("COORDINATOR_UNAVAILABLE", error),
        FeedError::Differs(_) => ApiError::Tampering(error.to_string()),
    }
}
