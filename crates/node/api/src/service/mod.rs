//! The gRPC services that clients call: [`votes`], [`requests`], [`policy`] and [`people`]. They share
//! one [`Api`], and every call first passes the [`gate`] and the [`queue`].

mod confirmation;
mod deposits;
mod gate;
mod patience;
mod pause;
mod payees;
mod people;
mod policy;
mod queue;
mod requests;
mod sessions;
mod votes;

use std::sync::Arc;
use std::time::Duration;

use quorate_engine::Engine;
use quorate_invoice::id;
use quorate_node_common::context::NodeContext;
use quorate_node_common::monitoring::health::Readiness;
use quorate_node_common::monitoring::traces::Calls;
use quorate_node_common::shared::status::{ApiError, invalid, no_room};
use quorate_node_driver::peers::certificates::Certificates;
use quorate_node_driver::peers::clocks::PeerClocks;
use quorate_node_driver::record::compaction::serve;
use quorate_node_driver::storage::Storage;
use quorate_node_payments::services::Services;
use quorate_protocol::TxId;
use quorate_protocol::wire::MessageReceived;
use quorate_tls::PeerInfo;
use tokio::sync::{broadcast, watch as watch_channel};
use tonic::metadata::MetadataMap;

pub(crate) use gate::{Cluster, GateLayer, Rules as GateRules};
pub(crate) use queue::{MOST_STREAMS, QueueLayer};
pub(crate) use quorate_node_common::shared::status::{DEADLINE, in_time, shutting_down};
pub(crate) use requests::{MAX_ITEMS_LEN, MAX_ROWS_LEN, MOST_STATEMENTS};
pub(crate) use votes::proposals;
pub use votes::quota::Quota;
pub(crate) use votes::route::Routes;

/// The largest request: a statement of 16 KiB with its signature fits many times.
pub(crate) const MAX_REQUEST: usize = 256 * 1024;

/// The largest response: the default limit of gRPC clients, less a margin.
pub(crate) const MAX_RESPONSE: usize = 3 * 1024 * 1024;

/// What the methods need.
#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) node: NodeContext,
    pub(crate) storage: Storage,
    pub(crate) services: Services,
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) history: Arc<serve::History>,
    pub(crate) calls: Arc<Calls>,
    pub(crate) clocks: Arc<PeerClocks>,
    pub(crate) readiness: watch_channel::Receiver<Readiness>,
    /// What each client may keep open.
    pub(crate) quota: Arc<Quota>,
    /// Broadcasts direct messages to watchers.
    pub(crate) messages: broadcast::Sender<MessageReceived>,
    pub(crate) streams: Arc<votes::stream::OpenStreams>,
    pub(crate) old_entries: Arc<votes::watch::OldEntries>,
    pub(crate) searches: Arc<requests::search::Searches>,
    pub(crate) inbox: Arc<requests::inbox::Inbox>,
    pub(crate) overview: Arc<requests::overview::Overview>,
    /// A permit for each account statement that may be made at once.
    pub(crate) statements: Arc<tokio::sync::Semaphore>,
}

impl Api {
    /// Runs a read-only query on the engine, within the time of a call.
    async fn look<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Engine) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        Ok(in_time(self.node.mailbox.look(|engine, _| look(engine))).await??)
    }

    /// The error for an id that has no request and no ballot. It names a give-up that waits for them.
    async fn unknown(&self, tx_id: TxId) -> ApiError {
        let id = tx_id.clone();
        match self.look(move |engine| engine.give_up_refusal(&id)).await {
            Ok(Some(bar)) => ApiError::UnknownButGivenUp(tx_id, bar.to_string()),
            Ok(None) => ApiError::UnknownTransaction(tx_id),
            Err(error) => error,
        }
    }

    /// Why this node currently refuses all votes, if it does.
    fn not_now(&self) -> Option<ApiError> {
        if self.node.stopping.is_cancelled() {
            return Some(shutting_down());
        }
        (!self.node.disks.has_room()).then(|| ApiError::Rejected(no_room()))
    }
}

/// The name by which the policy knows a client.
fn name_of(client: Option<&PeerInfo>) -> String {
    client
        .and_then(|it| it.identity.name.clone())
        .unwrap_or_default()
}

/// The id of a transaction in a call. A slash is read as a hyphen, as it was when the payment was requested.
pub(crate) fn tx_id(text: &str) -> Result<TxId, ApiError> {
    exact_tx_id(&id::typed(text))
}

/// The id of a vote. Its trustee may have signed it, so it is taken as it is.
fn exact_tx_id(text: &str) -> Result<TxId, ApiError> {
    TxId::new(text).map_err(|error| invalid("tx_id", error))
}

/// The most time that [`deadline`] reserves for the request and the response to travel. It
/// is enough for a call around the world on a busy machine.
const FOR_THE_WAY: Duration = Duration::from_millis(500);

/// How long this call may take. That is slightly less than the caller's `grpc-timeout`, so
/// that the response arrives before the caller gives up. The default is [`DEADLINE`].
pub(crate) fn deadline(metadata: &MetadataMap) -> Duration {
    let asked = metadata
        .get("grpc-timeout")
        .and_then(|value| value.to_str().ok())
        .and_then(parse_timeout);
    match asked {
        None => DEADLINE,
        Some(asked) => asked - (asked / 10).min(FOR_THE_WAY),
    }
}

/// `grpc-timeout` as the protocol of gRPC over HTTP/2 defines it: at most eight digits
/// and a unit.
fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let number: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(number * 3600),
        "M" => Duration::from_secs(number * 60),
        "S" => Duration::from_secs(number),
        "m" => Duration::from_millis(number),
        "u" => Duration::from_micros(number),
        "n" => Duration::from_nanos(number),
        _ => return None,
    })
}

#[cfg(test)]
mod tests;
