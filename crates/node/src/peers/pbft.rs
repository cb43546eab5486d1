//! Maintains the streams that carry PBFT messages between nodes.
//!
//! They are separate from Exchange streams, because Exchange depends on the replicated log:
//! an Exchange stream ends with its epoch and excludes banned members. PBFT must keep
//! running through both.

mod hello;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, BoxStream, StreamExt as _};
use parking_lot::Mutex;
use quorate_grpc::v1::pbft_service_client::PbftServiceClient;
use quorate_grpc::v1::pbft_service_server::{PbftService, PbftServiceServer};
use quorate_log::Pbft;
use quorate_log::pbft::{MAX_FRAME, base_of};
use quorate_protocol::segment::Head;
use quorate_protocol::wire::{PbftFrame, PbftStatus};
use quorate_protocol::{Address, NodeId, Rules, command};
use quorate_tls::{ClientTls, DialOptions, ExpectedPeer, PeerInfo, Registry, Role, dial};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use crate::config::PeerAddress;
use crate::shared::network::Network;
use crate::shared::status::ApiError;
use crate::shared::ticks;

/// Between two heartbeats, and two calls to one address.
const EVERY: Duration = Duration::from_millis(500);

/// How often the node checks which peers it has to dial.
const LOOK: Duration = Duration::from_millis(200);

/// How long a peer may take to show its key.
const GREETING: Duration = Duration::from_secs(10);

/// Takes what is to be sent on a stream, one run of frames after the other.
type Say = mpsc::UnboundedSender<BoxStream<'static, PbftFrame>>;

type Error = Box<dyn std::error::Error + Send + Sync>;

/// What the streams need to know of their node.
pub struct Surroundings {
    /// The latest rules that it knows.
    pub rules: watch::Receiver<Arc<Rules>>,
    /// Where the others reach it.
    pub address: Option<Address>,
    /// What it dials with.
    pub tls: Arc<ClientTls>,
    /// Ends the connections of revoked certificates.
    pub registry: Registry,
    /// Returns the possible addresses of peers, or `None` while this node should not dial.
    pub addresses: Box<dyn Fn() -> Option<Vec<PeerAddress>> + Send + Sync>,
    /// A simulated network. A production node has none.
    pub network: Option<Network>,
    /// Ends them all.
    pub ending: CancellationToken,
}

/// A peer's last heartbeat.
struct Heartbeat {
    base: Option<Head>,
    /// Only hints: whoever answers there shows its certificate.
    addresses: BTreeMap<NodeId, PeerAddress>,
}

/// Carries the frames of a [`Pbft`] replica. Clones share the same streams.
#[derive(Clone)]
pub struct Streams {
    pbft: Arc<Pbft>,
    node: Arc<Surroundings>,
    process: u64,
    /// The rules that the node started with, which name its keys.
    started_with: Arc<Rules>,
    /// The latest rules that a peer has proven.
    proven: watch::Sender<Arc<Rules>>,
    heard: Arc<Mutex<BTreeMap<NodeId, Heartbeat>>>,
}

impl Streams {
    /// Begins to keep a stream to every member.
    pub fn start(pbft: Arc<Pbft>, node: Surroundings) -> Self {
        let started_with = node.rules.borrow().clone();
        let streams = Self {
            proven: watch::Sender::new(started_with.clone()),
            started_with,
            pbft,
            node: node.into(),
            process: rand::random(),
            heard: Arc::default(),
        };
        tokio::spawn(streams.clone().keep());
        streams
    }

    /// What takes the others' calls.
    pub fn service(&self) -> PbftServiceServer<Self> {
        PbftServiceServer::new(self.clone()).max_decoding_message_size(MAX_FRAME)
    }

    /// How the replica is, and where its peers are.
    pub fn status(&self) -> Option<PbftStatus> {
        let mut status = self.pbft.status()?;
        for mut address in self.own_words() {
            let node_id = address.node_id.take()?;
            let peer = status
                .peers
                .iter_mut()
                .filter(|it| it.node_id == node_id.as_str());
            peer.for_each(|it| it.address = address.to_string());
        }
        Some(status)
    }

    /// Where each peer says that the log last changed hands.
    pub(crate) fn bases(&self) -> Vec<Head> {
        self.heard
            .lock()
            .iter()
            .filter(|(peer, _)| self.admits(peer))
            .filter_map(|(_, it)| it.base)
            .collect()
    }

    /// Where the peers say that they are.
    pub(crate) fn own_words(&self) -> Vec<PeerAddress> {
        self.heard
            .lock()
            .iter()
            .filter_map(|(peer, it)| it.addresses.get(peer).cloned())
            .collect()
    }

    /// The latest rules that this node or its peers have proven.
    pub(crate) fn rules(&self) -> Arc<Rules> {
        std::cmp::max_by_key(
            self.proven.borrow().clone(),
            self.node.rules.borrow().clone(),
            |it| it.epoch(),
        )
    }

    /// Whether a replica runs and reaches fewer members than a quorum.
    pub(crate) fn lacks_quorum(&self) -> bool {
        self.status()
            .is_some_and(|status| status.reached < status.quorum)
    }

    /// Says that this node's keys have left the rules, if a peer has proven that. The engine may
    /// never read of it, because peers refuse such a node after the handshake.
    pub(crate) fn retirement(&self, account: Option<&str>) -> Option<String> {
        let (own, latest) = (&self.pbft.options().own, self.proven.borrow().clone());
        let since = quorate_pbft::retired_by(&latest, &self.started_with, own)?;
        let epoch = since.epoch();
        Some(match latest.is_member(own) {
            true => format!(
                "the keys of this node left the rules in epoch {epoch}: start the node with the new \
                 keys of {own} and with the rules from {}",
                command!(on account, "quorate rules export -o cluster.rules")
            ),
            false => {
                let without = latest.history().take_while(|it| !it.is_member(own));
                let epoch = without.last()?.epoch();
                format!("the trustees removed {own} in epoch {epoch}: stop this node")
            }
        })
    }

    /// The rules that name a peer's key. Members that left in the last change are included,
    /// because they may not know of the change yet, or may be the only ones who do.
    fn rules_of(&self, peer: &NodeId) -> Option<Arc<Rules>> {
        self.rules()
            .history()
            .take(2)
            .find(|it| it.is_member(peer))
            .cloned()
    }

    fn admits(&self, peer: &NodeId) -> bool {
        let is_cut = self.node.network.as_ref().is_some_and(|it| it.is_cut(peer));
        *peer != self.pbft.options().own && !is_cut && self.rules_of(peer).is_some()
    }

    fn lacks(&self, peer: &NodeId) -> bool {
        self.admits(peer) && !self.pbft.is_connected(peer)
    }

    async fn keep(self) {
        let mut calls = BTreeMap::<String, JoinHandle<()>>::new();
        while !self.node.ending.is_cancelled() {
            calls.retain(|_, call| !call.is_finished());
            if let Some(mut addresses) = (self.node.addresses)() {
                addresses.extend(
                    self.heard
                        .lock()
                        .values()
                        .flat_map(|it| it.addresses.values().cloned()),
                );
                for address in addresses
                    .into_iter()
                    .filter(|it| it.node_id.as_ref().is_none_or(|peer| self.lacks(peer)))
                {
                    let this = self.clone();
                    calls.entry(address.to_string()).or_insert_with(|| {
                        tokio::spawn(async move {
                            if let Err(error) = this.call(address.clone()).await {
                                // Manual: The node could not reach a PBFT peer at this address.
                                tracing::debug!(%address, %error, "pbft.not_reached");
                            }
                            tokio::time::sleep(EVERY).await;
                        })
                    });
                }
            }
            tokio::time::sleep(ticks::until_next(LOOK)).await;
        }
    }

    /// Returns when it may be of use to call there again.
    async fn call(&self, mut address: PeerAddress) -> Result<(), Error> {
        let expected = ExpectedPeer {
            node_id: address.node_id.take(),
            server_name: None,
        };
        let dialled = dial(
            &self.node.tls,
            &address.to_string(),
            expected,
            &self.node.registry,
            DialOptions::default(),
        )
        .await?;
        let (peer, hang_up) = (
            &dialled.peer.identity.node_id,
            dialled.peer.cancel.clone().drop_guard(),
        );
        let is_there = || *peer == self.pbft.options().own || self.pbft.is_connected(peer);
        if !is_there() {
            let (say, outgoing) = outgoing();
            let mut client =
                PbftServiceClient::new(dialled.channel).max_decoding_message_size(MAX_FRAME);
            let incoming = timeout(GREETING, client.replicate(outgoing)).await??;
            self.clone()
                .converse(dialled.peer.clone(), incoming.into_inner(), say)
                .await;
        }
        drop(hang_up);
        while is_there() {
            tokio::time::sleep(EVERY).await;
        }
        Ok(())
    }

    /// One stream, whichever end has called.
    async fn converse(self, info: PeerInfo, mut incoming: Streaming<PbftFrame>, say: Say) {
        let (peer, over) = (&info.identity.node_id, self.node.ending.child_token());
        let _over = over.clone().drop_guard();
        let talk = async {
            let (greeted, process) =
                timeout(GREETING, self.greet(&info, &mut incoming, &say)).await??;
            let _ = say.send(self.frames_for(peer, process, &over));
            while let Some(frame) = incoming.message().await?
                && self.admits(peer)
                && self
                    .rules_of(peer)
                    .is_some_and(|it| it.keeps(&greeted, peer))
            {
                match frame.message {
                    Some(_) => self.pbft.receive(peer, frame).await,
                    None => self.take_heartbeat(peer, &frame),
                }
            }
            Ok::<_, Error>(())
        };
        if let Some(Err(error)) = over.run_until_cancelled(talk).await {
            // Manual: A PBFT stream to a peer ended. The event gives the reason.
            tracing::debug!(%peer, %error, "pbft.stream_ended");
        }
    }

    fn frames_for(
        &self,
        peer: &NodeId,
        process: u64,
        over: &CancellationToken,
    ) -> BoxStream<'static, PbftFrame> {
        let mut beats = tokio::time::interval(EVERY);
        beats.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let state = (
            self.clone(),
            self.pbft.connect(peer, process),
            beats,
            over.clone().drop_guard(),
        );
        let frames = stream::unfold(state, |(this, mut outbox, mut beats, over)| async move {
            let frame = tokio::select! {
                frame = outbox.next() => frame?,
                _ = beats.tick() => this.heartbeat(),
            };
            Some((frame, (this, outbox, beats, over)))
        });
        frames.take_until(over.clone().cancelled_owned()).boxed()
    }

    fn heartbeat(&self) -> PbftFrame {
        let own = self
            .node
            .address
            .as_ref()
            .map(|it| PeerAddress::at(&self.pbft.options().own, it));
        let addresses = self
            .own_words()
            .iter()
            .chain(&own)
            .map(ToString::to_string)
            .collect();
        PbftFrame {
            addresses,
            ..self.pbft.heartbeat()
        }
    }

    fn take_heartbeat(&self, peer: &NodeId, frame: &PbftFrame) {
        let addresses = frame
            .addresses
            .iter()
            .filter_map(|it| it.parse::<PeerAddress>().ok());
        let addresses =
            addresses.filter_map(|it| Some((it.node_id.clone().filter(|id| self.admits(id))?, it)));
        let heartbeat = Heartbeat {
            base: base_of(frame),
            addresses: addresses.collect(),
        };
        self.heard.lock().insert(peer.clone(), heartbeat);
    }
}

fn outgoing() -> (Say, impl futures_util::Stream<Item = PbftFrame> + Send) {
    let (say, said) = mpsc::unbounded_channel();
    (say, UnboundedReceiverStream::new(said).flatten())
}

#[tonic::async_trait]
impl PbftService for Streams {
    type ReplicateStream = BoxStream<'static, Result<PbftFrame, Status>>;

    async fn replicate(
        &self,
        request: Request<Streaming<PbftFrame>>,
    ) -> Result<Response<Self::ReplicateStream>, Status> {
        let caller = request.extensions().get::<PeerInfo>().cloned();
        let caller = caller.ok_or(ApiError::NoIdentity)?;
        if caller.identity.role != Role::Node {
            return Err(ApiError::WrongRole {
                caller: caller.identity.to_string(),
                needed: "nodes",
            }
            .into());
        }
        let (say, outgoing) = outgoing();
        tokio::spawn(self.clone().converse(caller, request.into_inner(), say));
        Ok(Response::new(outgoing.map(Ok).boxed()))
    }
}
