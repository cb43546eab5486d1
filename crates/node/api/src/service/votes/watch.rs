//! Implements `Watch`, which streams the events of the entries that this node has applied,
//! from a given revision on. It also streams direct messages that arrive in the meantime.

use std::pin::Pin;
use std::time::Duration;

use futures_util::Stream;
use quorate_engine::Engine;
use quorate_net::{Share, Shares};
use quorate_node_common::shared::status::{ApiError, invalid, unavailable};
use quorate_node_driver::record::feed::{Feed, FeedError};
use quorate_node_payments::payments::resolve::is_catching_up;
use quorate_protocol::TxId;
use quorate_protocol::wire::{BoardEvent, MessageReceived, WatchResponse};
use quorate_tasks::{Task, spawn};
use quorate_tls::Identity;
use tokio::sync::{broadcast, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::service::{Api, shutting_down};

pub(super) type WatchStream = Pin<Box<dyn Stream<Item = Result<WatchResponse, Status>> + Send>>;

/// Entries read at once.
const CHUNK: usize = 256;

/// How many events are buffered for one connection. A slow watcher delays only its own
/// stream.
const BUFFER: usize = 16;

/// How long a watch keeps the entries that it has read while its client reads nothing.
const STALLED: Duration = Duration::from_millis(100);

/// How long a watch waits for a revision that its client may have seen at a quicker node.
const BEHIND_A_PEER: Duration = Duration::from_secs(2);

/// Bounds how many of a caller's watches hold entries that they have read from the disk.
pub(crate) struct OldEntries(Shares<Identity>);

impl Default for OldEntries {
    fn default() -> Self {
        Self(Shares::new(16))
    }
}

/// Refuses a revision beyond the end of the replicated log, such as one of another account. The watch
/// would otherwise leave out every event until then.
pub(super) async fn check_cursor(api: &Api, from_revision: u64) -> Result<(), ApiError> {
    let seen = from_revision.saturating_sub(1);
    let mut heads = api.storage.feed.heads();
    let reached = heads.wait_for(|head| *head >= seen);
    if timeout(BEHIND_A_PEER, reached).await.is_ok() {
        return Ok(());
    }
    let end = |engine: &Engine| {
        let may_lag = is_catching_up(engine) || engine.out_of_touch_ms().is_some();
        (!may_lag).then(|| engine.state().revision())
    };
    match api.look(end).await? {
        Some(end) if end < seen => Err(invalid(
            "from_revision",
            format!(
                "is {from_revision}, but the replicated log of this account ends at revision {end}. \
                 Check that the cursor comes from this account"
            ),
        )),
        _ => Ok(()),
    }
}

/// Which events are sent: a `WatchRequest` that was checked.
pub(super) struct Wanted {
    pub(super) caller: Identity,
    pub(super) tx_id: Option<TxId>,
    pub(super) from_revision: u64,
    /// The stream ends after this revision.
    pub(super) last: u64,
}

/// Starts a watch, and returns it with the revision at which it begins.
pub(super) fn watch(
    api: &Api,
    wanted: Wanted,
    messages: Option<broadcast::Receiver<MessageReceived>>,
) -> (WatchStream, u64) {
    let (sender, receiver) = mpsc::channel(BUFFER);
    let feed = api.storage.feed.clone();
    let old_entries = api.old_entries.clone();
    let ending = api.node.ending.clone();
    // Fix the starting revision now, so that the watcher sees everything from this moment on.
    let head = feed.head();
    let after = match (wanted.from_revision, &wanted.tx_id) {
        (0, None) => head,
        (from, _) => from.saturating_sub(1),
    };
    let stream = async move {
        let ended = tokio::select! {
            ended = follow(&feed, &old_entries, after, &wanted, &sender) => ended,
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

/// Sends the wanted events after a revision.
async fn follow(
    feed: &Feed,
    old_entries: &OldEntries,
    mut after: u64,
    wanted: &Wanted,
    sender: &mpsc::Sender<Result<WatchResponse, Status>>,
) -> Result<(), ApiError> {
    let tx_id = wanted.tx_id.as_ref();
    let mut heads = feed.heads();
    // How many events of the next entry were sent before the client stalled.
    let mut sent = 0;
    'read: loop {
        // A stalled watch waits here, without any entries. The caller sees that a channel is closed.
        drop(sender.reserve().await.map_err(|_| shutting_down())?);
        heads.borrow_and_update();
        if let Some(tx_id) = tx_id {
            after = feed.skip_others(tx_id, after);
        }
        if after >= wanted.last {
            return Ok(());
        }
        let _share = match feed.has_in_memory(after) {
            true => Share::default(),
            false => old_entries.0.take(wanted.caller.clone(), 1).await,
        };
        let entries = feed.read(after, CHUNK).await.map_err(broken)?;
        for entry in entries.iter().take_while(|it| it.revision <= wanted.last) {
            let events = entry.events.iter().filter(|event| is_wanted(event, tx_id));
            for event in events.skip(sent) {
                let Ok(room) = timeout(STALLED, sender.reserve()).await else {
                    continue 'read;
                };
                room.map_err(|_| shutting_down())?.send(Ok(WatchResponse {
                    event: Some(event.clone()),
                    message: None,
                }));
                sent += 1;
            }
            after = entry.revision;
            sent = 0;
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
