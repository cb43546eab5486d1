//! The driver is the event loop around the engine. Each iteration does the following:
//!
//! 1. It takes the waiting messages as one batch and reads the clock.
//! 2. It lets the engine handle each event.
//! 3. It makes all records of the batch durable in one commit.
//! 4. Only then does it carry out the other effects, in order.
//!
//! The driver shares one thread with the node's other tasks, because waking a second thread costs
//! more than a short iteration does. For a long iteration, those tasks move to another thread.

mod asked;
mod effects;
mod listener;
pub(crate) mod log;
mod questions;
mod room;
mod signing;
mod snapshot;

use std::collections::{HashMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_chain::{Ownership, SigningChain};
use quorate_crypto::CachedVerifier;
use quorate_engine::{
    Accepted, Answer, CallId, Effect, Engine, Event, Now, Record, Reject, StreamId,
};
use quorate_log::LogStore;
use quorate_node_common::context::NodeContext;
use quorate_node_common::monitoring::alerts::Alerts;
use quorate_node_common::monitoring::metrics::{Meter, number};
use quorate_node_common::monitoring::payments::PaymentReports;
use quorate_node_common::monitoring::traces::Traces;
use quorate_node_common::shared::beats::Loop;
use quorate_node_common::shared::clock::Clock;
use quorate_node_common::shared::disk::Disks;
use quorate_node_common::shared::faults::Faults;
use quorate_node_common::shared::keys::Keys;
use quorate_node_common::shared::mailbox::{
    EngineStatus, Mailbox, Message, Received, Reply, is_stop,
};
use quorate_node_common::shared::pace::Pace;
use quorate_node_common::shared::prewarm::Prewarmer;
use quorate_node_common::shared::queue::Queue;
use quorate_node_common::shared::restored;
use quorate_node_common::shared::rules::InForce;
use quorate_node_common::shared::status::no_room;
use quorate_protocol::wire::{Goodbye, GoodbyeReason, MessageReceived};
use quorate_telemetry::Exporter;
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tokio::task::block_in_place;
use tracing::Span;

use crate::network::Network;
use crate::peers::exchange::{Admission, Roster};
use crate::record::active_store::Switch;
use crate::record::feed::Feed;
use crate::record::held_files::HeldFiles;
use crate::record::journal::{SharedJournal, VetoReader};
use crate::record::pause_marks::Mark;
use crate::record::replica::Replica;
use crate::record::requests::VoteRequests;
use crate::record::seen::SeenAudit;
use crate::storage::Storage;
use log::PuttingBack;
use questions::Questions;
use room::SLOW_COMMIT;

pub use listener::Listener;

/// The most messages in one batch.
const MOST_IN_A_BATCH: usize = 256;

/// An iteration is long from so many events. A segment counts as the statements that fit into it.
const MANY_EVENTS: usize = 2_048;
const STATEMENT_LEN: usize = 256;

/// What only the driver gets.
pub struct DriverParts {
    /// The engine, with all its guards.
    pub engine: Engine,
    /// What the engine reads its stored vetoes from.
    pub vetoes: Arc<VetoReader>,
    /// The stores that must stay where they are.
    pub held_files: HeldFiles,
    /// The receiving end of the node's mailbox.
    pub inbox: mpsc::Receiver<Message>,
    /// Where the engine's status is published.
    pub engine_status: watch::Sender<EngineStatus>,
    /// The keys that sign what the engine asks for.
    pub keys: Keys,
    /// The handle that signs with the chain key, and sends. No other part of a node has it.
    pub chain: Arc<dyn SigningChain>,
    /// Builds the spans of ballots and requests.
    pub traces: Traces,
    /// They are told in this order.
    pub listeners: Vec<Arc<dyn Listener>>,
    /// Shows direct messages to whoever watches.
    pub messages: broadcast::Sender<MessageReceived>,
    /// Tells the server how busy the engine is.
    pub pace: Pace,
    /// Whether log output shows the values that were voted for.
    pub shows_values: bool,
}

/// The components that the driver uses to carry out effects.
struct Ports {
    prewarmer: Prewarmer,
    claims: Option<Arc<crate::record::claims::Claims>>,
    rules: InForce,
    store: Arc<dyn LogStore>,
    switch: Arc<Switch>,
    audit: Arc<SeenAudit>,
    /// Whether a payment waits until the audit store has its row.
    audits_first: bool,
    chain: Arc<dyn SigningChain>,
    reports: Arc<PaymentReports>,
    keys: Keys,
    verifier: Arc<CachedVerifier>,
    kept: Arc<Replica>,
    vetoes: Arc<VetoReader>,
    feed: Arc<Feed>,
    runs: Arc<crate::record::runs::Runs>,
    admission: Arc<Admission>,
    /// Shows direct messages to whoever watches.
    messages: broadcast::Sender<MessageReceived>,
    roster: Arc<Roster>,
    /// Takes finished spans away, if they are exported.
    exporter: Option<Exporter>,
    meter: Arc<Meter>,
    alerts: Arc<Alerts>,
    pace: Pace,
    requests: Arc<VoteRequests>,
    listeners: Vec<Arc<dyn Listener>>,
    data_dir: PathBuf,
    disks: Arc<Disks>,
    faults: Faults,
    /// Whether log output shows the values that were voted for.
    shows_values: bool,
}

/// Why the driver ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stopped {
    /// It was asked to.
    Shutdown,
    /// A fault that a test injected.
    Crash,
    /// A fatal error occurred, usually in the journal.
    Failed(String),
}

/// Whoever waits for the engine's verdict on an act.
struct Operator {
    is_stop: bool,
    answer: oneshot::Sender<Result<Accepted, Reject>>,
}

/// Owns the engine, and is the only code that carries out its effects.
pub struct Driver {
    engine: Engine,
    journal: SharedJournal,
    clock: Clock,
    ports: Ports,
    traces: Traces,
    tracer: crate::peers::exchange::Tracer,
    mailbox: Mailbox,
    inbox: mpsc::Receiver<Message>,
    streams: HashMap<StreamId, Queue>,
    clients: HashMap<CallId, oneshot::Sender<Result<Answer, Reject>>>,
    operators: HashMap<CallId, Operator>,
    /// The marks that the node's last run has left. The commit that stores their pauses clears them.
    own_marks: Vec<Mark>,
    held_files: HeldFiles,
    /// Results that may rest on a failed read. They are dropped with the driver, so that no task
    /// ends the node with another cause first.
    withheld: Vec<Reply>,
    /// Events that resulted from effects. They are handled before any new message.
    own: VecDeque<(Event, Span)>,
    /// Whether the disks had room at the beginning of this iteration.
    has_room: bool,
    /// The stopwatch's latest reading, if it waits for the next commit.
    unsaved_stopwatch: Option<Record>,
    fed: Vec<oneshot::Sender<EngineStatus>>,
    questions: Questions,
    /// Ends the deliveries that the chain's client has not answered yet.
    recall: quorate_chain::Recall,
    unsigned: Vec<signing::Unsigned>,
    /// The number of entries plus segments at which the next snapshot is due.
    snapshot_due: Option<u64>,
    /// How long the journal's recent commits have taken.
    commit_time: Duration,
    putting_back: PuttingBack,
    engine_status: watch::Sender<EngineStatus>,
    warned: Option<String>,
    /// The account ownership that the other components were last told about.
    owners: Option<Ownership>,
}

impl Driver {
    /// Builds the driver, without running it.
    pub fn new(
        node: &NodeContext,
        storage: &Storage,
        network: &Network,
        parts: DriverParts,
    ) -> Self {
        let ports = Ports {
            disks: node.disks.clone(),
            data_dir: node.data_dir.clone(),
            rules: node.rules.clone(),
            chain: parts.chain,
            reports: node.reports.clone(),
            exporter: node.exporter.clone(),
            meter: node.meter.clone(),
            alerts: node.alerts.clone(),
            faults: node.faults.clone(),
            claims: storage.claims.clone(),
            switch: storage.switch.clone(),
            store: storage.store.clone(),
            audit: storage.audit.clone(),
            audits_first: storage.audits_first,
            kept: storage.replica.clone(),
            vetoes: parts.vetoes,
            feed: storage.feed.clone(),
            runs: storage.runs.clone(),
            requests: storage.requests.clone(),
            prewarmer: network.prewarmer.clone(),
            verifier: network.verifier.clone(),
            admission: network.admission.clone(),
            roster: network.peers.roster.clone(),
            keys: parts.keys,
            messages: parts.messages,
            listeners: parts.listeners,
            pace: parts.pace,
            shows_values: parts.shows_values,
        };
        Self {
            engine: parts.engine,
            journal: storage.journal.clone(),
            clock: node.clock,
            ports,
            traces: parts.traces,
            tracer: Default::default(),
            mailbox: node.mailbox.clone(),
            inbox: parts.inbox,
            streams: HashMap::new(),
            clients: HashMap::new(),
            operators: HashMap::new(),
            own_marks: Vec::new(),
            held_files: parts.held_files,
            withheld: Vec::new(),
            own: VecDeque::new(),
            has_room: true,
            unsaved_stopwatch: None,
            fed: Vec::new(),
            questions: Questions::default(),
            recall: quorate_chain::Recall::default(),
            unsigned: Vec::new(),
            snapshot_due: None,
            commit_time: SLOW_COMMIT,
            putting_back: PuttingBack::default(),
            engine_status: parts.engine_status,
            warned: None,
            owners: None,
        }
    }

    /// Runs until it is told to stop or a fatal error occurs.
    pub async fn run(mut self) -> Stopped {
        let mut batch = Vec::with_capacity(MOST_IN_A_BATCH);
        self.obey_marks();
        loop {
            self.ports.faults.pass(Loop::Driver).await;
            self.take_snapshot().await;
            self.engine.tidy();
            self.gather(&mut batch).await;
            self.check_room();
            let (now, effects, stop) = match self.takes_long(&batch) {
                true => block_in_place(|| self.take_all(&mut batch)),
                false => self.take_all(&mut batch),
            };
            if let Err(stopped) = self.carry_out(effects).await {
                return self.end(stopped);
            }
            let reports = &self.ports.reports;
            self.traces.waiting(&self.engine, now, reports);
            self.export();
            self.publish(now);
            for fed in self.fed.drain(..) {
                // A follower that went away needs no answer.
                let _ = fed.send(self.engine_status.borrow().clone());
            }
            if let Some(stopped) = stop {
                return self.end(stopped);
            }
        }
    }

    /// Whether the engine probably needs more than about 50 ms for a batch.
    fn takes_long(&self, batch: &[Message]) -> bool {
        let events = |message: &Message| match message {
            Message::Segments { segments, .. } => {
                segments.iter().map(Vec::len).sum::<usize>() / STATEMENT_LEN
            }
            Message::Event(event, _) if matches!(**event, Event::Kept { .. }) => MANY_EVENTS,
            _ => 1,
        };
        self.own.len() + batch.iter().map(events).sum::<usize>() >= MANY_EVENTS
    }

    /// Lets the engine handle a batch. Returns the time, the effects, and whether to stop after them.
    fn take_all(
        &mut self,
        batch: &mut Vec<Message>,
    ) -> (Now, Vec<(Effect, Span)>, Option<Stopped>) {
        self.verify_small_frames(batch);
        let size = number(batch.len() + self.own.len());
        self.ports.meter.batch_size.of(["driver"]).observe(size);
        let now = self.clock.now();
        let mut effects = Vec::new();
        while let Some((event, span)) = self.own.pop_front() {
            self.handle(now, event, span, &mut effects);
        }
        let mut stop = None;
        for message in batch.drain(..) {
            if let Some(stopped) = self.take(now, message, &mut effects) {
                stop.get_or_insert(stopped);
            }
        }
        if self.engine.next_wake().is_some_and(|at| at <= now.mono_ms) {
            self.handle(now, Event::Tick, Span::current(), &mut effects);
        }
        let finished = self.engine.finish(now).into_iter();
        effects.extend(finished.map(|effect| (effect, Span::none())));
        (now, effects, stop)
    }

    /// Waits for a message, the engine's timer or an internal event, and then takes all other
    /// waiting messages, up to the batch size.
    async fn gather(&mut self, batch: &mut Vec<Message>) {
        if !self.own.is_empty() {
            // The other tasks get their turn while one internal event keeps causing the next.
            tokio::task::consume_budget().await;
            while batch.len() < MOST_IN_A_BATCH
                && let Ok(message) = self.inbox.try_recv()
            {
                batch.push(message);
            }
            return;
        }
        let wakes = [self.engine.next_wake(), self.traces.next_wake()];
        match wakes.into_iter().flatten().min() {
            None => {
                self.inbox.recv_many(batch, MOST_IN_A_BATCH).await;
            }
            Some(at) => {
                let alarm = tokio::time::sleep_until(self.clock.at(at));
                tokio::select! {
                    biased;
                    _ = self.inbox.recv_many(batch, MOST_IN_A_BATCH) => {}
                    () = alarm => {}
                }
            }
        }
    }

    fn verify_small_frames(&self, batch: &mut [Message]) {
        let small = batch.iter_mut().filter_map(|message| match message {
            Message::Frame(received) if received.is_small => Some(received),
            _ => None,
        });
        let small: Vec<_> = small.collect();
        if !small.is_empty() {
            self.ports
                .prewarmer
                .small_frames(small.iter().map(|it| &it.frame));
            let checked = Instant::now();
            small
                .into_iter()
                .for_each(|it| it.arrival.checked = checked);
        }
    }

    fn handle(&mut self, now: Now, event: Event, span: Span, effects: &mut Vec<(Effect, Span)>) {
        let began = Instant::now();
        let given = span.in_scope(|| self.engine.handle_more(now, event));
        self.traces.handled(began, Instant::now());
        effects.extend(given.into_iter().map(|effect| (effect, span.clone())));
    }

    fn event(&mut self, now: Now, event: Event, span: Span, effects: &mut Vec<(Effect, Span)>) {
        match &event {
            Event::StreamDown { stream } => {
                self.streams.remove(stream);
                self.traces.stream_down(*stream);
                self.ports.meter.stream_down(*stream);
            }
            Event::Abandon { request } => {
                self.clients.remove(request);
                self.operators.remove(request);
                self.traces.answered(*request, None);
            }
            Event::Written { ticket, result } => self.traces.written(*ticket, result),
            Event::Chain { ticket, answer } => self.traces.chain_answered(*ticket, answer),
            _ => {}
        }
        self.handle(now, event, span, effects);
    }

    fn take(
        &mut self,
        now: Now,
        message: Message,
        effects: &mut Vec<(Effect, Span)>,
    ) -> Option<Stopped> {
        match message {
            Message::Event(event, span) => self.event(now, *event, span, effects),
            Message::Answers(events) => {
                for event in events {
                    self.event(now, event, Span::none(), effects);
                }
            }
            Message::Submit(call, _) if !self.has_room => {
                // The client may have gone.
                let _ = call.answer.send(Err(no_room()));
            }
            Message::Operate(_, act, answer) if !self.has_room && !is_stop(&act) => {
                let _ = answer.send(Err(no_room()));
            }
            Message::StreamUp(up) if !self.has_room => up.queue.close(room::goodbye()),
            Message::Submit(call, span) => {
                let request = call.request;
                self.clients.insert(request, call.answer);
                let submit = call.submit;
                let (arrived, link) = (call.arrived, call.link);
                self.traces.submitted(request, &submit, arrived, link);
                self.handle(now, Event::Submit { request, submit }, span, effects);
                self.traces.checked(request);
            }
            Message::Operate(_, act, answer) if restored::forbids(&self.ports.data_dir, &act) => {
                let refusal =
                    restored::refusal(&self.ports.data_dir, self.engine.account_name(), &act);
                // The caller may have given up.
                let _ = answer.send(Err(refusal));
            }
            Message::Operate(request, act, answer) => {
                let is_stop = is_stop(&act);
                self.operators.insert(request, Operator { is_stop, answer });
                let act = *act;
                self.handle(
                    now,
                    Event::Operate { request, act },
                    Span::current(),
                    effects,
                );
            }
            Message::Frame(received) => {
                let Received {
                    stream,
                    frame,
                    arrival,
                    span,
                    room: _taken,
                    is_small: _,
                } = *received;
                self.traces.frame(stream, &frame, arrival);
                self.handle(now, Event::Frame { stream, frame }, span, effects);
            }
            Message::StreamUp(up) => {
                self.ports.meter.stream_up(up.stream, &up.peer, &up.queue);
                self.streams.insert(up.stream, up.queue);
                self.traces.stream_up(up.stream, &up.peer);
                let event = Event::StreamUp {
                    stream: up.stream,
                    peer: up.peer,
                    own_certificate: up.own_certificate,
                    peer_certificate: up.peer_certificate,
                    challenge: up.challenge,
                };
                self.handle(now, event, Span::current(), effects);
            }
            Message::Segments {
                from,
                segments,
                primary,
                arrival,
                fed,
            } => {
                self.traces.entries(arrival);
                let event = Event::Segments { from, segments };
                self.handle(now, event, Span::current(), effects);
                self.handle(now, Event::Primary(primary), Span::none(), effects);
                self.fed.push(fed);
            }
            Message::Look(look) => {
                let reply = look(&self.engine, now);
                match self.failed_read() {
                    None => reply(),
                    Some(_) => self.withheld.push(reply),
                }
            }
            Message::Goodbye(done) => self.goodbye(done),
            Message::Waiting(answer) => {
                self.clients.retain(|_, client| !client.is_closed());
                let _ = answer.send(self.clients.len());
            }
            Message::Stop => return Some(Stopped::Shutdown),
            Message::Fatal(why) => return Some(Stopped::Failed(why)),
        }
        None
    }

    /// Closes all streams, because the node stops.
    fn goodbye(&mut self, done: oneshot::Sender<()>) {
        for (_, queue) in self.streams.drain() {
            queue.close(Goodbye {
                reason: GoodbyeReason::Shutdown.into(),
                detail: "this node is shutting down".to_owned(),
            });
        }
        // Whoever asked may have gone on without.
        let _ = done.send(());
    }

    /// Passes finished spans to the exporter without waiting.
    fn export(&mut self) {
        for spans in self.traces.take_ready() {
            if let Some(exporter) = &self.ports.exporter {
                exporter.offer(spans);
            }
        }
    }

    fn publish(&mut self, now: Now) {
        let engine_status = EngineStatus {
            in_service: self.engine.is_in_service(),
            revision: self.engine.state().revision(),
            position: self.engine.position(),
            protocol: self.engine.state().protocol(),
            has_requests: self.engine.state().requests().next().is_some(),
            awaits_screening: self.engine.unscreened().next().is_some(),
            room: self.has_room,
            is_paused: self.engine.paused().is_some(),
        };
        self.ports.pace.set(self.engine.in_progress());
        self.ports.roster.connected(self.engine.connected());
        let was = self.engine_status.borrow().in_service;
        if engine_status.in_service != was {
            // Manual: The node went into service or out of service, as `in_service` says. A node is
            // in service when it has read the replicated log and takes part in the protocol.
            tracing::info!(in_service = engine_status.in_service, "node.service");
        }
        let before = self.engine_status.borrow().protocol;
        if was && engine_status.protocol > before {
            // Manual: All members support a newer protocol version, and the cluster now uses it.
            // `protocol` is that version.
            tracing::info!(protocol = engine_status.protocol, "cluster.upgraded");
        }
        self.engine_status.send_if_modified(|old| {
            let changed = *old != engine_status;
            *old = engine_status;
            changed
        });
        let stopped = self.engine.signing_stopped(now);
        if stopped.is_some() != self.warned.is_some() {
            match &stopped {
                // Manual: The node has stopped signing. The event gives the reason.
                Some(why) => tracing::error!(%why, "node.signing_stopped"),
                // Manual: The node is signing again.
                None => tracing::info!("node.signing_resumed"),
            }
            self.warned = stopped;
        }
    }

    fn end(&mut self, stopped: Stopped) -> Stopped {
        match &stopped {
            Stopped::Failed(why) => {
                // Manual: A part that the node cannot run without has failed, usually the journal.
                // The node stops.
                tracing::error!(%why, "node.failed: the node has stopped signing and is \
                     shutting down");
                self.refuse_all(why);
            }
            // Manual: A test injected a crash.
            Stopped::Crash => tracing::warn!("node.crash: a fault was injected"),
            Stopped::Shutdown => {}
        }
        stopped
    }
}
