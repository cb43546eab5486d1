//! Runs a liar in place of a node until the node is started again.
//!
//! The behaviours come from the simulator. This module keeps the liar's streams to the other nodes
//! open, and acts as the liar's client, which asks for the same votes as the other clients.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_node::peers::exchange::{RawError, RawSession};
use quorate_protocol::statement::{self, VoteBody};
use quorate_protocol::wire::frame;
use quorate_protocol::{Choice, NodeId, TxId};
use quorate_sim::liars::{self, Cue, LiarKind, Lie};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};

use crate::byzantine::Liar;
use crate::output::clock_ms;
use crate::waiting::until_time;

/// How long a node that is not reached is left alone.
const PAUSE: Duration = Duration::from_millis(500);

/// What may wait on the way to and from one node.
const WAITING: usize = 256;

/// How many transactions the liar remembers having been asked about.
const REMEMBERED: usize = 10_000;

/// After this many failed connections, a node is assumed to refuse the liar.
const TRIES: usize = 4;

/// A liar at work. It stops when this is dropped.
pub(crate) struct Standing {
    work: JoinHandle<()>,
    settled: watch::Receiver<BTreeSet<NodeId>>,
}

impl Drop for Standing {
    fn drop(&mut self) {
        self.work.abort();
    }
}

impl Standing {
    /// Puts the liar to work among these nodes and their addresses.
    pub(crate) fn start(liar: Liar, nodes: Vec<(NodeId, String)>, kind: LiarKind) -> Self {
        let (report, settled) = watch::channel(BTreeSet::new());
        let work = tokio::spawn(lie(Arc::new(liar), nodes, kind, report));
        Self { work, settled }
    }

    /// Waits until each of these nodes listens to the liar, or refuses to.
    pub(crate) async fn until_settled(&self, with: &[NodeId]) {
        let mut settled = self.settled.clone();
        let all = |settled: &BTreeSet<NodeId>| with.iter().all(|node| settled.contains(node));
        // An end of the liar is an end of the waiting.
        let _ = settled.wait_for(all).await;
    }
}

/// What the liar says to one node.
#[allow(clippy::large_enum_variant, reason = "nearly all words are frames")]
enum Words {
    Frame(frame::Body),
    Bytes(Vec<u8>),
}

/// What comes from one node.
enum News {
    Met(NodeId),
    Refused(NodeId),
    Heard(NodeId, Box<frame::Body>),
}

async fn lie(
    liar: Arc<Liar>,
    nodes: Vec<(NodeId, String)>,
    kind: LiarKind,
    report: watch::Sender<BTreeSet<NodeId>>,
) {
    let (tell, mut told) = mpsc::channel(WAITING);
    let mut lines = BTreeMap::new();
    // They end with this set.
    let mut streams = JoinSet::new();
    for (node_id, addr) in nodes {
        let (say, says) = mpsc::channel(WAITING);
        lines.insert(node_id.clone(), say);
        streams.spawn(keep_a_stream(
            liar.clone(),
            node_id,
            addr,
            says,
            tell.clone(),
        ));
    }
    let mut mind = Mind {
        liar,
        lies: kind.make(),
        lines,
        asked: BTreeSet::new(),
        since_ms: clock_ms(),
        wake: None,
    };
    mind.cue(Cue::Start);
    loop {
        tokio::select! {
            Some(news) = told.recv() => match news {
                News::Met(peer) => {
                    mind.cue(Cue::Met { peer: &peer });
                    report.send_modify(|settled| {
                        settled.insert(peer);
                    });
                }
                News::Refused(peer) => report.send_modify(|settled| {
                    settled.insert(peer);
                }),
                News::Heard(peer, body) => mind.hear(&peer, &body),
            },
            () = until_time(mind.wake) => {
                mind.wake = None;
                mind.cue(Cue::Wake);
            }
        }
    }
}

struct Mind {
    liar: Arc<Liar>,
    lies: Box<dyn liars::Liar>,
    lines: BTreeMap<NodeId, mpsc::Sender<Words>>,
    asked: BTreeSet<TxId>,
    /// When the liar replaced its node. It ignores earlier votes.
    since_ms: u64,
    wake: Option<Instant>,
}

impl Mind {
    /// Handles a frame. The first vote that the liar sees on a transaction is also treated as a
    /// request from its own client to vote the same way.
    fn hear(&mut self, peer: &NodeId, body: &frame::Body) {
        self.cue(Cue::Heard { peer, body });
        for (tx_id, choice) in votes_in(body, self.since_ms) {
            if self.asked.len() >= REMEMBERED {
                self.asked.clear();
            }
            if self.asked.insert(tx_id.clone()) {
                self.cue(Cue::Asked {
                    tx_id: &tx_id,
                    choice: &choice,
                });
            }
        }
    }

    fn cue(&mut self, cue: Cue<'_>) {
        let stage = self.liar.view();
        for lie in self.lies.cue(&stage, cue) {
            let (to, words) = match lie {
                Lie::Say { to, body } => (to, Words::Frame(body)),
                Lie::Garble { to, bytes } => (to, Words::Bytes(bytes)),
                Lie::Wake { in_ms } => {
                    let at = Instant::now() + Duration::from_millis(in_ms);
                    self.wake = Some(self.wake.map_or(at, |wake| wake.min(at)));
                    continue;
                }
                // Its node owned the store, and the chain key is not a trustee's.
                Lie::Propose { .. } | Lie::Transact { .. } => continue,
            };
            if let Some(line) = self.lines.get(&to) {
                // It does not matter if a disconnected node misses a lie.
                let _ = line.try_send(words);
            }
        }
    }
}

/// The votes in a frame that were signed since then. Others come when a stream opens, for
/// ballots that are not finished yet.
fn votes_in(body: &frame::Body, since_ms: u64) -> Vec<(TxId, Choice)> {
    let frame::Body::Batch(batch) = body else {
        return Vec::new();
    };
    let signed = batch.votes.iter().filter_map(|vote| vote.vote.as_ref());
    let votes = signed.filter_map(|vote| statement::parse::<VoteBody>(&vote.statement).ok());
    votes
        .filter(|(_, body)| body.time_ms >= since_ms)
        .map(|(_, body)| (body.tx_id.clone(), body.choice.clone()))
        .collect()
}

/// Keeps a stream to one node, for as long as that node talks to the liar.
async fn keep_a_stream(
    liar: Arc<Liar>,
    peer: NodeId,
    addr: String,
    mut says: mpsc::Receiver<Words>,
    tell: mpsc::Sender<News>,
) {
    let mut refused = 0;
    loop {
        if let Ok(mut session) = liar.session(&addr).await {
            refused = 0;
            // Discard what was queued while there was no stream.
            while says.try_recv().is_ok() {}
            if tell.send(News::Met(peer.clone())).await.is_err() {
                return;
            }
            talk(&mut session, &peer, &mut says, &tell).await;
        } else {
            refused += 1;
            if refused == TRIES && tell.send(News::Refused(peer.clone())).await.is_err() {
                return;
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn talk(
    session: &mut RawSession,
    peer: &NodeId,
    says: &mut mpsc::Receiver<Words>,
    tell: &mpsc::Sender<News>,
) {
    loop {
        tokio::select! {
            words = says.recv() => {
                let sent = match words {
                    Some(Words::Frame(body)) => session.send(body).await,
                    Some(Words::Bytes(bytes)) => session.send_bytes(bytes).await,
                    None => return,
                };
                if sent.is_err() {
                    return;
                }
            }
            heard = session.receive() => match heard {
                Ok(body) => {
                    if tell.send(News::Heard(peer.clone(), Box::new(body))).await.is_err() {
                        return;
                    }
                }
                Err(RawError::TimedOut | RawError::Unexpected(_)) => {}
                Err(_) => return,
            },
        }
    }
}
