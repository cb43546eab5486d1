//! Runs one PBFT replica on its own thread.
//!
//! Each iteration takes the pending inputs, steps the replica, syncs the write-ahead log once, and
//! then sends the messages that depend on that write.

use std::collections::{BTreeSet, HashMap, VecDeque};
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::Mutex;
use quorate_pbft::{Config, Digest, Message, Notice, Replica, Role, To};
use quorate_protocol::NodeId;
use quorate_protocol::segment::Head;
use quorate_protocol::wire::PbftStatus;
use quorate_sqlite::failed_writes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};

use super::links::Links;
use super::wal::{Reader, Writer};
use super::{HasRoom, MAX_FRAME, Observer, Signer};

/// The most inputs before a step.
const TOGETHER: usize = 256;

/// So many times of finality are kept.
const TIMES: usize = 1_000;

pub(super) enum Input {
    Message(usize, Box<Message>, OwnedSemaphorePermit),
    /// A signed batch, and who wants to know its segment.
    Batch(Bytes, oneshot::Sender<u64>),
    /// The same for messages that the replica is to sign.
    Messages(Vec<u8>, oneshot::Sender<u64>),
    /// So many more bytes of a member's unfinished message have arrived.
    Arriving(usize, u64),
    Connected(usize),
    Banned(BTreeSet<usize>),
    Stop,
}

/// What others see of the replica.
#[derive(Default)]
pub(super) struct Shown {
    pub(super) status: PbftStatus,
    pub(super) is_current: bool,
    pub(super) finality_ms: VecDeque<u64>,
}

pub(super) struct Instance {
    pub(super) base: Head,
    /// The last segment that the node knew of at the start.
    pub(super) held: u64,
    pub(super) members: Vec<NodeId>,
    /// Bytes that each member may have in the inbox.
    pub(super) room: Vec<Arc<Semaphore>>,
    pub(super) reader: Arc<Reader>,
    pub(super) shown: watch::Receiver<Shown>,
    inbox: mpsc::Sender<Input>,
    stopping: Arc<AtomicBool>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

/// What outlives an instance.
#[derive(Clone)]
pub(super) struct Ports {
    pub(super) links: Arc<Links>,
    pub(super) heads: watch::Sender<u64>,
    pub(super) observer: Observer,
    pub(super) has_room: HasRoom,
}

/// Makes the replica wait while the node key is unavailable, which its peers see as a slow member.
/// If the instance stops meanwhile, the replica gets an empty signature, and the output of that
/// step is discarded as in a crash.
pub(super) fn patient(signer: Signer, stopping: Arc<AtomicBool>) -> quorate_pbft::Signer {
    Arc::new(move |domain, statement| {
        loop {
            match signer(domain, statement) {
                Some(signature) => return signature,
                None if stopping.load(Ordering::SeqCst) => return Vec::new(),
                None => std::thread::sleep(Duration::from_millis(250)),
            }
        }
    })
}

impl Instance {
    /// Restores the replica from its files, and starts its thread.
    pub(super) fn start(
        dir: &Path,
        config: Config,
        role: Role,
        ports: Ports,
        stopping: Arc<AtomicBool>,
    ) -> io::Result<Self> {
        let members: Vec<_> = config
            .rules
            .members()
            .map(|it| it.node_id.clone())
            .collect();
        let (base, mut replica) = (config.base, Replica::new(config));
        let wal = Writer::open(dir, &mut replica)?;
        replica.assume(role);
        let ((inbox, inputs), reader) = (mpsc::channel(), wal.reader.clone());
        let (show, shown) = watch::channel(Shown {
            status: replica.status(),
            ..Shown::default()
        });
        let mut host = Host {
            replica,
            wal,
            base,
            members: members.clone(),
            ports,
            show,
            waiting: HashMap::new(),
            stopping: stopping.clone(),
        };
        let thread = quorate_tasks::spawn_thread("quorate-pbft", move || {
            if let Err(error) = host.run(&inputs) {
                // Manual: The replica stopped, because it cannot write to `data_dir/pbft`.
                // The node exits.
                tracing::error!(%error, "pbft.stopped: cannot write to the disk");
                failed_writes::note_file(&host.wal.reader.dir, &error);
                host.show.send_modify(|shown| {
                    (shown.is_current, shown.status.active) = (false, false);
                    shown.status.summary = format!("stopped: cannot write to the disk ({error})");
                    (host.ports.observer)(&[], &shown.status);
                });
            }
        })?;
        let room = members
            .iter()
            .map(|_| Semaphore::new(2 * MAX_FRAME).into())
            .collect();
        Ok(Self {
            held: role.known_end(),
            base,
            members,
            room,
            reader,
            shown,
            inbox,
            stopping,
            thread: Mutex::new(Some(thread)),
        })
    }

    pub(super) fn place(&self, member: &NodeId) -> Option<usize> {
        self.members.iter().position(|it| it == member)
    }

    /// A replica that has stopped says so in its status.
    pub(super) fn tell(&self, input: Input) {
        let _ = self.inbox.send(input);
    }

    /// Its files are free when this returns.
    pub(super) fn stop(&self) {
        self.stopping.store(true, Ordering::SeqCst);
        self.tell(Input::Stop);
        let _ = self.thread.lock().take().map(JoinHandle::join);
    }
}

impl Drop for Instance {
    fn drop(&mut self) {
        self.stop();
    }
}

struct Host {
    replica: Replica,
    wal: Writer,
    base: Head,
    members: Vec<NodeId>,
    ports: Ports,
    show: watch::Sender<Shown>,
    waiting: HashMap<Digest, oneshot::Sender<u64>>,
    stopping: Arc<AtomicBool>,
}

impl Host {
    fn run(&mut self, inputs: &mpsc::Receiver<Input>) -> io::Result<()> {
        let (began, mut sealed_ms) = (Instant::now(), 0);
        loop {
            let wait =
                Duration::from_millis(self.replica.wake_ms()).saturating_sub(began.elapsed());
            let first = inputs.recv_timeout(wait).ok();
            let now_ms = began.elapsed().as_millis() as u64;
            for input in first.into_iter().chain(inputs.try_iter()).take(TOGETHER) {
                match input {
                    Input::Message(from, message, _room) => {
                        self.replica.receive(now_ms, from, *message)
                    }
                    Input::Batch(batch, answer) => self.submit(now_ms, batch, answer),
                    Input::Messages(messages, answer) => {
                        // Equal messages of one moment would be one batch.
                        sealed_ms = now_ms.max(sealed_ms + 1);
                        self.submit(now_ms, self.replica.seal(sealed_ms, messages), answer)
                    }
                    Input::Arriving(from, bytes) => self.replica.arriving(now_ms, from, bytes),
                    Input::Connected(member) => self.replica.connected(member),
                    Input::Banned(members) => self.replica.set_banned(&members),
                    Input::Stop => return Ok(()),
                }
            }
            let output = self.replica.step(now_ms);
            if self.stopping.load(Ordering::SeqCst) {
                return Ok(());
            }
            self.send(output.at_once);
            if !output.records.is_empty() {
                // The peers see a slow member meanwhile, because nothing is sent before the write.
                while !(self.ports.has_room)() {
                    if self.stopping.load(Ordering::SeqCst) {
                        return Ok(());
                    }
                    std::thread::sleep(Duration::from_millis(250));
                }
                self.wal.write(output.records, &self.replica)?;
            }
            self.send(output.messages);
            self.publish(&output.notices);
        }
    }

    fn submit(&mut self, now_ms: u64, batch: Bytes, answer: oneshot::Sender<u64>) {
        self.waiting.extend(
            self.replica
                .submit(now_ms, batch)
                .map(|digest| (digest, answer)),
        );
    }

    fn send(&self, messages: Vec<(To, Message)>) {
        for (to, message) in messages {
            let peers = match to {
                To::All => &self.members[..],
                To::Member(member) => &self.members[member..=member],
                To::Members(members) => {
                    &Vec::from_iter(members.iter().map(|member| self.members[*member].clone()))
                }
            };
            self.ports.links.send(peers, self.base, message);
        }
    }

    fn publish(&mut self, notices: &[Notice]) {
        let (status, proven) = (self.replica.status(), self.wal.reader.proven());
        (self.ports.observer)(notices, &status);
        self.show.send_modify(|shown| {
            if (status.view, status.active) != (shown.status.view, shown.status.active) {
                // Manual: The view or the [state](docs/operate/stores.md#pbft) of this node's PBFT
                // replica changed.
                tracing::info!(status = status.summary, "pbft.status");
            }
            shown.status = status;
            shown.is_current = self.replica.is_current() && !self.replica.lacks_voters();
            for notice in notices {
                match notice {
                    Notice::Ordered {
                        batch,
                        number,
                        phases_ms,
                    } => {
                        shown.finality_ms.truncate(TIMES - 1);
                        shown.finality_ms.push_front(phases_ms.iter().sum());
                        let _ = self
                            .waiting
                            .remove(batch)
                            .map(|answer| answer.send(*number));
                    }
                    Notice::Equivocation(member) => {
                        // Manual: A member signed two different segments for the same position. The
                        // node writes the evidence to the replicated log.
                        tracing::error!(node_id = %self.members[*member], "pbft.equivocation: a \
                            member signed conflicting PBFT messages; the evidence will be added \
                            to the replicated log")
                    }
                    // Manual: The replica left its view. `cause` is `slow` (it timed out), `turn`
                    // (the primary's turn ended), `lie` (the primary lied or is banned) or
                    // `followed` (other replicas left first).
                    Notice::Left(cause) => tracing::info!(cause = cause.word(), "pbft.view_left"),
                    _ => {}
                }
            }
        });
        self.ports
            .heads
            .send_if_modified(|head| std::mem::replace(head, proven) != proven);
    }
}
