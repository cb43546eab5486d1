//! Maintains the streams that carry PBFT messages between nodes.
//!
//! They are separate from Exchange streams, because Exchange depends on the replicated log:
//! an Exchange stream ends with its epoch and excludes banned members. PBFT must keep
//! running through both.

mod calls;
mod hello;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, BoxStream, StreamExt as _};
use parking_lot::Mutex;
use quorate_grpc::v1::pbft_service_server::{PbftService, PbftServiceServer};
use quorate_log::Pbft;
use quorate_log::meter::{Meter, MeteredService};
use quorate_log::pbft::{MAX_FRAME, Process, base_of};
use quorate_node_common::config::PeerAddress;
use quorate_node_common::shared::network::Network;
use quorate_node_common::shared::status::ApiError;
use quorate_protocol::segment::Head;
use quorate_protocol::wire::{PbftFrame, PbftStatus};
use quorate_protocol::{Address, NodeId, Rules, command};
use quorate_tasks::{Handle, Task, spawn};
use quorate_tls::{PeerInfo, Role};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status, Streaming};

use crate::peers::dialler::Dialler;
use crate::peers::failures::root_cause;

/// A heartbeat that has not changed is repeated after this time for each address in it, so that
/// the bytes a second to one peer do not grow with the cluster.
const REPEAT_PER_ADDRESS: Duration = Duration::from_secs(1);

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
    pub dialler: Arc<Dialler>,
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

/// A stream that a peer has opened.
struct Accepted {
    process: u64,
    over: CancellationToken,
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
    /// What this node tells its peers.
    heartbeat: watch::Sender<PbftFrame>,
    /// The addresses that may lead to a missing peer.
    wanted: Arc<Mutex<BTreeSet<String>>>,
    /// The task that calls each of those addresses. It outlasts a restart of the dialler.
    calls: Arc<Mutex<BTreeMap<String, Handle>>>,
    /// The latest stream that each peer has opened.
    accepted: Arc<Mutex<BTreeMap<NodeId, Accepted>>>,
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
            heartbeat: watch::Sender::default(),
            wanted: Arc::default(),
            calls: Arc::default(),
            accepted: Arc::default(),
        };
        spawn("PBFT dialler", Task::restarted(&streams, Self::keep));
        streams
    }

    /// What takes the others' calls.
    pub fn service(&self) -> MeteredService<PbftServiceServer<Self>> {
        MeteredService(PbftServiceServer::new(self.clone()).max_decoding_message_size(MAX_FRAME))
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
    pub fn lacks_quorum(&self) -> bool {
        self.status()
            .is_some_and(|status| status.reached < status.quorum)
    }

    /// Whether a replica runs and has no stream with this peer.
    pub fn misses(&self, peer: &NodeId) -> bool {
        !self.pbft.is_connected(peer)
            && (self.node.addresses)().is_some()
            && self.pbft.status().is_some()
    }

    /// Says that this node's keys have left the rules, if a peer has proven that. The engine may
    /// never read of it, because peers refuse such a node after the handshake.
    pub fn retirement(&self, account: Option<&str>) -> Option<String> {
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

    /// Whether both ends have dialled at once. The stream of the lower id is then kept.
    fn is_superseded(&self, info: &PeerInfo, process: Process) -> bool {
        let peer = &info.identity.node_id;
        let is_same =
            |theirs: &Accepted| theirs.process == process.id && !theirs.over.is_cancelled();
        info.outgoing
            && *peer < self.pbft.options().own
            && self.accepted.lock().get(peer).is_some_and(is_same)
    }

    /// One stream, whichever end has called.
    async fn converse(
        self,
        info: PeerInfo,
        mut incoming: Streaming<PbftFrame>,
        meter: Meter,
        say: Say,
    ) {
        let (peer, over) = (&info.identity.node_id, self.node.ending.child_token());
        let _over = over.clone().drop_guard();
        let talk = async {
            let (greeted, process) = timeout(GREETING, self.greet(&info, &mut incoming, &say))
                .await
                .map_err(|_| "the peer's hello did not arrive in time")??;
            if !info.outgoing {
                let accepted = Accepted {
                    process: process.id,
                    over: over.clone(),
                };
                self.accepted.lock().insert(peer.clone(), accepted);
            }
            let _ = say.send(self.frames_for(peer, process, &over));
            let arriving = |bytes| self.pbft.arriving(peer, bytes);
            while let Some(frame) = meter.reporting(incoming.message(), arriving).await?
                && self.admits(peer)
                && self
                    .rules_of(peer)
                    .is_some_and(|it| it.keeps(&greeted, peer))
            {
                if frame.message.is_none() && frame.compressed_batch.is_empty() {
                    self.take_heartbeat(peer, &frame);
                } else {
                    self.pbft.receive(peer, frame).await;
                }
                if self.is_superseded(&info, process) {
                    break;
                }
            }
            Ok::<_, Error>(())
        };
        let ended = over.run_until_cancelled(talk).await;
        let failures = &self.node.dialler.failures;
        if let Some(Err(error)) = ended {
            failures.stream_failed(&info, "PBFT", &root_cause(&*error));
            // Manual: A PBFT stream to a peer ended. The event gives the reason.
            tracing::debug!(%peer, %error, "pbft.stream_ended");
        } else {
            failures.stream_closed(&info, "PBFT");
        }
    }

    fn frames_for(
        &self,
        peer: &NodeId,
        process: Process,
        over: &CancellationToken,
    ) -> BoxStream<'static, PbftFrame> {
        let state = (self.pbft.connect(peer, process), over.clone().drop_guard());
        // The end of the outbox drops the guard, which ends the heartbeats too.
        let messages = stream::unfold(state, |(mut outbox, guard)| async move {
            Some((outbox.next().await?, (outbox, guard)))
        });
        let state = (self.heartbeat.subscribe(), Instant::now());
        let heartbeats = stream::unfold(state, |(mut latest, due)| async move {
            tokio::select! {
                changed = latest.changed() => changed.ok()?,
                () = sleep_until(due) => {}
            }
            let frame = latest.borrow_and_update().clone();
            let pause = REPEAT_PER_ADDRESS * frame.addresses.len().max(1) as u32;
            Some((frame, (latest, Instant::now() + pause)))
        });
        stream::select(heartbeats, messages)
            .take_until(over.clone().cancelled_owned())
            .boxed()
    }

    /// Has every stream send the heartbeat if it has changed.
    fn refresh_heartbeat(&self) {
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
        let frame = PbftFrame {
            addresses,
            ..self.pbft.heartbeat()
        };
        if *self.heartbeat.borrow() != frame {
            self.heartbeat.send_replace(frame);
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
        let meter = request.extensions().get().cloned().unwrap_or_default();
        let stream = self
            .clone()
            .converse(caller, request.into_inner(), meter, say);
        spawn("PBFT stream", Task::job(stream));
        Ok(Response::new(outgoing.map(Ok).boxed()))
    }
}
