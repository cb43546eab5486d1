//! Opens Exchange streams to the other members for as long as the node runs.
//!
//! | if the member | this node |
//! |---|---|
//! | is connected, is refused, or has no known address | waits until that changes |
//! | has a higher id | dials at once |
//! | has a lower id | lets it dial first, then dials, because it may lack our address |
//! | is unreachable | retries with backoff, or at once when it announces a new address |
//!
//! If both nodes dial at the same time, the stream of the lower id is kept.
//!
//! The address that a member announced is tried first, then the bootstrap peers. A
//! bootstrap peer without an id is dialled whenever any member is not connected.

use std::sync::Arc;
use std::time::Duration;

use quorate_grpc::RawCodec;
use quorate_node_common::config::PeerAddress;
use quorate_node_common::shared::rules::InForce;
use quorate_protocol::{Address, NodeId};
use quorate_tasks::{Task, spawn};
use quorate_tls::DialError;
use tokio::time::Instant;
use tokio_stream::StreamExt as _;
use tonic::transport::Channel;
use tonic::{Request, Status, Streaming};

use super::session::{Ends, serve};
use super::{MAX_FRAME, PATH, Sessions};
use crate::peers::backoff::{Backoff, GOOD_LIFE};
use crate::peers::dialler::Dialler;
use crate::peers::failures::root_cause;

/// How long the node with the lower id is given to dial first. Two nodes that dial each
/// other at the same time would each close the other's stream.
const FIRST_IS_THEIRS: Duration = Duration::from_millis(500);

/// A peer that is unreachable for this long causes a warning.
const WORTH_A_WARNING: Duration = Duration::from_secs(30);

/// How long a peer that took the connection may take to open the stream.
const OPEN_TIME: Duration = Duration::from_secs(5);

/// What Exchange streams are opened with.
pub(crate) struct Opener {
    pub(crate) sessions: Arc<Sessions>,
    pub(crate) dialler: Arc<Dialler>,
    pub(crate) rules: InForce,
}

impl Opener {
    /// Keeps a stream to every member that can be found, until the node stops.
    pub(crate) fn start(self, bootstrap: Vec<PeerAddress>) {
        let opener = Arc::new(self);
        for peer in &bootstrap {
            match &peer.node_id {
                None => {
                    let peer = peer.clone();
                    let ask = Task::restarted(&opener, move |opener| opener.ask(peer.clone()));
                    spawn("dialler of a peer", ask);
                }
                Some(id) if opener.rules.get().is_member(id) => {}
                // Manual: An entry of `network.bootstrap_peers` names a node that is not a member.
                // The node does not dial it.
                Some(_) => tracing::warn!(%peer, "peer.not_a_member"),
            }
        }
        let dial = move |opener: Arc<Self>| opener.dial_members(bootstrap.clone());
        spawn("dialler of the members", Task::restarted(&opener, dial));
    }

    /// Starts a task for each member, now and whenever one joins.
    async fn dial_members(self: Arc<Self>, bootstrap: Vec<PeerAddress>) {
        let begin = |member: NodeId| {
            let of_member = |peer: &&PeerAddress| peer.node_id.as_ref() == Some(&member);
            let configured: Vec<_> = bootstrap.iter().filter(of_member).cloned().collect();
            let keep = move |opener: Arc<Self>| opener.keep(member.clone(), configured.clone());
            spawn("dialler of a peer", Task::restarted(&self, keep))
        };
        self.rules
            .clone()
            .for_each_peer(self.sessions.own.clone(), begin)
            .await;
    }

    /// Keeps a stream to one member.
    async fn keep(self: Arc<Self>, member: NodeId, configured: Vec<PeerAddress>) {
        let (mut backoff, mut vain) = (Backoff::default(), Vain::default());
        let mut turn = 0;
        loop {
            let wanted = tokio::select! {
                wanted = self.wanted(&member, &configured) => wanted,
                () = self.sessions.stopping.cancelled() => return,
            };
            if wanted.was_connected {
                (backoff, turn, vain) = (Backoff::default(), 0, Vain::default());
            }
            if member < self.sessions.own
                && tokio::time::timeout(FIRST_IS_THEIRS, self.connected(&member))
                    .await
                    .is_ok()
            {
                continue;
            }
            let learned = wanted
                .learned
                .as_ref()
                .map(|at| PeerAddress::at(&member, at));
            let addresses: Vec<_> = learned.iter().chain(&configured).collect();
            let address = addresses[turn % addresses.len()];
            turn += 1;
            let began = Instant::now();
            let result = self.connect(address).await;
            match &result {
                Ok(()) if began.elapsed() >= GOOD_LIFE => turn = 0,
                Ok(()) => {}
                Err(error) => vain.dialled(address, error),
            }
            let next = backoff.next_attempt(began, result.is_ok());
            tokio::select! {
                () = tokio::time::sleep_until(next) => {}
                () = self.moved(&member, wanted.learned.as_ref()) => {
                    (backoff, turn) = (Backoff::default(), 0);
                }
                () = self.sessions.stopping.cancelled() => return,
            }
        }
    }

    /// Opens streams to whoever answers at an address, while somebody is missing.
    async fn ask(self: Arc<Self>, address: PeerAddress) {
        let (mut backoff, mut vain) = (Backoff::default(), Vain::default());
        loop {
            let missing = async {
                let mut changes = self.sessions.roster.changes();
                while self.sessions.roster.connections() + 1 >= self.rules.get().total() {
                    if changes.changed().await.is_err() {
                        return;
                    }
                }
            };
            tokio::select! {
                () = missing => {}
                () = self.sessions.stopping.cancelled() => return,
            }
            let began = Instant::now();
            let result = self.connect(&address).await;
            if let Err(error) = &result {
                vain.dialled(&address, error);
            }
            let next = backoff.next_attempt(began, result.is_ok());
            tokio::select! {
                () = tokio::time::sleep_until(next) => {}
                () = self.sessions.stopping.cancelled() => return,
            }
        }
    }

    /// Waits until a member is to be dialled.
    async fn wanted(&self, member: &NodeId, configured: &[PeerAddress]) -> Wanted {
        let Sessions {
            roster, admission, ..
        } = &*self.sessions;
        let (mut moves, mut welcomes) = (roster.changes(), admission.changes());
        let mut was_connected = false;
        loop {
            moves.borrow_and_update();
            welcomes.borrow_and_update();
            let learned = roster.learned(member);
            let is_connected = roster.is_connected(member);
            was_connected |= is_connected;
            let somewhere = learned.is_some() || !configured.is_empty();
            let rules = self.rules.get();
            let are_members = rules.is_member(member) && rules.is_member(&self.sessions.own);
            if somewhere && are_members && !is_connected && admission.is_welcome(member) {
                return Wanted {
                    learned,
                    was_connected,
                };
            }
            // Both outlive every dialler.
            tokio::select! {
                _ = moves.changed() => {}
                _ = welcomes.changed() => {}
            }
        }
    }

    /// Waits until there is a stream with a member.
    async fn connected(&self, member: &NodeId) {
        let mut changes = self.sessions.roster.changes();
        while !self.sessions.roster.is_connected(member) {
            let _ = changes.changed().await;
        }
    }

    /// Waits until a member has said that it is somewhere else.
    async fn moved(&self, member: &NodeId, from: Option<&Address>) {
        let mut changes = self.sessions.roster.changes();
        while self.sessions.roster.learned(member).as_ref() == from {
            let _ = changes.changed().await;
        }
    }

    /// Dials once and runs the session to its end.
    async fn connect(&self, address: &PeerAddress) -> Result<(), ConnectError> {
        let sessions = &self.sessions;
        let is_needed = || {
            let member = address.node_id.as_ref();
            member.is_none_or(|member| !sessions.roster.is_connected(member))
        };
        let dialled = tokio::select! {
            dialled = self.dialler.connect_if(address, is_needed) => dialled?,
            () = sessions.stopping.cancelled() => return Err(ConnectError::Stopping),
        };
        let Some(dialled) = dialled else {
            return Ok(());
        };
        let peer = dialled.peer;
        let node_id = peer.identity.node_id.clone();
        let needless = if node_id == sessions.own {
            Some(ConnectError::Myself)
        } else if !sessions.admission.is_welcome(&node_id) {
            Some(ConnectError::Unwelcome(node_id.clone()))
        } else if sessions.roster.is_connected(&node_id) {
            // It has dialled us meanwhile, or another of its addresses led there.
            Some(ConnectError::Twice(node_id.clone()))
        } else {
            None
        };
        if let Some(needless) = needless {
            peer.cancel.cancel();
            return Err(needless);
        }
        // Two addresses of one peer would replace each other's stream again and again.
        let Some(_dialled) = sessions.dialled.enter(&node_id) else {
            peer.cancel.cancel();
            return Err(ConnectError::Twice(node_id));
        };
        let ends = open(dialled.channel).await.map_err(|status| {
            sessions
                .failures
                .stream_failed(&peer, "Exchange", &root_cause(&status));
            peer.cancel.cancel();
            ConnectError::Refused(Box::new(status))
        })?;
        serve(sessions, peer.clone(), ends).await;
        // The connection was for this stream alone.
        peer.cancel.cancel();
        Ok(())
    }
}

/// Tracks how long dialling a peer has been failing.
#[derive(Default)]
struct Vain {
    since: Option<Instant>,
    told: bool,
}

impl Vain {
    fn dialled(&mut self, peer: &PeerAddress, error: &ConnectError) {
        // Manual: One attempt to connect to a peer failed.
        tracing::debug!(%peer, %error, "peer.dial_failed");
        // Whoever answers is there, needed or not.
        if !matches!(error, ConnectError::Dial(_) | ConnectError::Refused(_)) {
            *self = Self::default();
            return;
        }
        let since = self.since.get_or_insert_with(Instant::now);
        if since.elapsed() >= WORTH_A_WARNING && !std::mem::replace(&mut self.told, true) {
            // Manual: The node has failed to connect to a member for 30 s. The event gives the
            // address and the error.
            tracing::warn!(%peer, %error, "peer.not_reached");
        }
    }
}

/// A member that is to be dialled.
struct Wanted {
    /// Where it said that it is.
    learned: Option<Address>,
    /// There was a stream since it was wanted last.
    was_connected: bool,
}

/// Why there is no stream.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectError {
    #[error(transparent)]
    Dial(#[from] DialError),
    #[error("the stream was refused: {0}")]
    Refused(Box<Status>),
    #[error("the node is stopping")]
    Stopping,
    #[error("this address leads to this node itself")]
    Myself,
    #[error("reached {0}, but this node refuses connections to it")]
    Unwelcome(NodeId),
    #[error("this node already has a stream with {0}")]
    Twice(NodeId),
}

/// Opens the stream on a connection.
pub(super) async fn open(channel: Channel) -> Result<Ends, Status> {
    let (outgoing, stream) = Ends::outgoing();
    // A peer that answers only pings would keep the connection open for ever.
    let incoming = tokio::time::timeout(OPEN_TIME, call(channel, stream))
        .await
        .map_err(|_| Status::deadline_exceeded("the stream was not opened in time"))??;
    Ok(Ends { incoming, outgoing })
}

async fn call(
    channel: Channel,
    stream: tokio_stream::wrappers::ReceiverStream<bytes::Bytes>,
) -> Result<Streaming<bytes::Bytes>, Status> {
    let mut client = tonic::client::Grpc::new(channel).max_decoding_message_size(MAX_FRAME);
    client
        .ready()
        .await
        .map_err(|e| Status::unavailable(e.to_string()))?;
    let path = http::uri::PathAndQuery::from_static(PATH);
    let request = Request::new(stream.map(|bytes| bytes));
    Ok(client
        .streaming(request, path, RawCodec)
        .await?
        .into_inner())
}

/// Dials for a session outside of any node.
#[cfg(feature = "lab")]
pub(super) async fn dial_raw(
    tls: &Arc<quorate_tls::ClientTls>,
    addr: &str,
) -> Result<(quorate_tls::PeerInfo, Ends), ConnectError> {
    use quorate_tls::{DialOptions, ExpectedPeer, Registry, dial};
    let dialled = dial(
        tls,
        addr,
        ExpectedPeer::any(),
        &Registry::new(),
        DialOptions::default(),
    )
    .await?;
    let ends = open(dialled.channel)
        .await
        .map_err(|status| ConnectError::Refused(Box::new(status)))?;
    Ok((dialled.peer, ends))
}

#[cfg(test)]
mod tests {
    use tonic::Code;
    use tonic::transport::Endpoint;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_peer_that_never_opens_the_stream_is_left() {
        // The other end takes all bytes and says nothing.
        let (near, _far) = tokio::io::duplex(64 * 1024);
        let mut once = Some(near);
        let connector = tower::service_fn(move |_: http::Uri| {
            let taken = once.take().map(hyper_util::rt::TokioIo::new);
            std::future::ready(taken.ok_or_else(|| std::io::Error::other("once")))
        });
        let endpoint = Endpoint::from_static("http://peer");
        let channel = endpoint.connect_with_connector(connector).await.unwrap();
        let opened = tokio::time::timeout(OPEN_TIME * 2, open(channel)).await;
        let status = opened.expect("it gives up").err().expect("refused");
        assert_eq!(status.code(), Code::DeadlineExceeded);
    }
}
