//! The loop around one engine. It takes what waits as one batch, reads the clock,
//! lets the engine handle each event, makes all that the batch must remember durable
//! in one commit, and only then carries out the rest of the effects, in order.

mod asked;
pub(crate) mod log;
mod questions;
mod room;
mod snapshot;

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Instant;

use quorate_chain::{Chain, Ownership};
use quorate_crypto::{CachedVerifier, SigningKey};
use quorate_engine::{Alert, Answer, Effect, Engine, Event, Now, Reject, RequestId, StreamId};
use quorate_log::LogStore;
use quorate_protocol::statement::KeyRole;
use quorate_protocol::wire::{Goodbye, GoodbyeReason, MessageReceived, SignedStatement};
use quorate_protocol::words::goodbye_word;
use quorate_telemetry::Exporter;
use tokio::sync::{broadcast, mpsc, oneshot, watch};
use tracing::{Instrument as _, Span};

use crate::peers::exchange::{Admission, Roster};
use crate::record::custody::Switch;
use crate::record::feed::Feed;
use crate::record::journal::SharedJournal;
use crate::record::replica::Replica;
use crate::record::seen::SeenAudit;
use crate::serve::service::Quota;
use crate::shared::beats::Loop;
use crate::shared::clock::Clock;
use crate::shared::faults::Faults;
use crate::shared::mailbox::{Mailbox, Message, Pulse, Received};
use crate::shared::prewarm::Prewarmer;
use crate::shared::queue::{Enqueued, Queue};
use crate::shared::rules::InForce;
use crate::watch::alerts::Alerts;
use crate::watch::events::tell;
use crate::watch::metrics::{Meter, number};
use crate::watch::payments::Payments;
use crate::watch::traces::Traces;
use log::PuttingBack;
use questions::Questions;

/// The most messages in one batch.
const MOST_IN_A_BATCH: usize = 256;

/// What the driver carries effects out with.
pub(crate) struct Ports {
    pub(crate) prewarmer: Prewarmer,
    pub(crate) rules: InForce,
    pub(crate) store: Arc<dyn LogStore>,
    pub(crate) switch: Arc<Switch>,
    pub(crate) audit: Arc<SeenAudit>,
    pub(crate) chain: Arc<dyn Chain>,
    pub(crate) payments: Arc<Payments>,
    pub(crate) vote_key: Option<Arc<SigningKey>>,
    pub(crate) node_key: Arc<SigningKey>,
    pub(crate) verifier: Arc<CachedVerifier>,
    pub(crate) kept: Arc<Replica>,
    pub(crate) feed: Arc<Feed>,
    pub(crate) admission: Arc<Admission>,
    /// Shows direct messages to whoever watches.
    pub(crate) messages: broadcast::Sender<MessageReceived>,
    pub(crate) roster: Arc<Roster>,
    /// Takes finished spans away, if they are exported.
    pub(crate) exporter: Option<Exporter>,
    pub(crate) meter: Arc<Meter>,
    pub(crate) alerts: Arc<Alerts>,
    pub(crate) quota: Arc<Quota>,
    pub(crate) faults: Faults,
    /// The log shows what was voted for.
    pub(crate) shows_values: bool,
}

/// Why the driver ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stopped {
    /// It was asked to.
    Shutdown,
    /// A fault that a test injected.
    Crash,
    /// Something that must not fail has failed: the journal, mostly.
    Failed(String),
}

pub(crate) struct Driver {
    engine: Engine,
    journal: SharedJournal,
    clock: Clock,
    ports: Ports,
    traces: Traces,
    mailbox: Mailbox,
    inbox: mpsc::Receiver<Message>,
    streams: HashMap<StreamId, Queue>,
    clients: HashMap<RequestId, oneshot::Sender<Result<Answer, Reject>>>,
    operators: HashMap<RequestId, oneshot::Sender<Result<(), Reject>>>,
    /// Events that carrying out effects gave, before anything from outside.
    own: VecDeque<(Event, Span)>,
    /// What came while the journal could not be written.
    held: VecDeque<Message>,
    fed: Vec<oneshot::Sender<Pulse>>,
    questions: Questions,
    /// At how many entries and segments.
    snapshot_due: Option<u64>,
    putting_back: PuttingBack,
    pulse: watch::Sender<Pulse>,
    warned: Option<String>,
    /// What the other parts were told last.
    owners: Option<Ownership>,
}

impl Driver {
    pub(crate) fn new(
        engine: Engine,
        journal: SharedJournal,
        clock: Clock,
        ports: Ports,
        traces: Traces,
        (mailbox, inbox): (Mailbox, mpsc::Receiver<Message>),
        pulse: watch::Sender<Pulse>,
    ) -> Self {
        Self {
            engine,
            journal,
            clock,
            ports,
            traces,
            mailbox,
            inbox,
            streams: HashMap::new(),
            clients: HashMap::new(),
            operators: HashMap::new(),
            own: VecDeque::new(),
            held: VecDeque::new(),
            fed: Vec::new(),
            questions: Questions::default(),
            snapshot_due: None,
            putting_back: PuttingBack::default(),
            pulse,
            warned: None,
            owners: None,
        }
    }

    /// Runs until it is told to stop or must.
    pub(crate) async fn run(mut self) -> Stopped {
        let mut batch = Vec::with_capacity(MOST_IN_A_BATCH);
        loop {
            self.ports.faults.pass(Loop::Driver).await;
            self.take_snapshot().await;
            self.engine.tidy();
            self.gather(&mut batch).await;
            self.verify_small_frames(&mut batch);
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
            if let Err(stopped) = self.carry_out(effects).await {
                return self.end(stopped);
            }
            let payments = &self.ports.payments;
            self.traces.waiting(&self.engine, now, payments);
            self.export();
            self.publish(now);
            for fed in self.fed.drain(..) {
                // A follower that went away needs no answer.
                let _ = fed.send(self.pulse.borrow().clone());
            }
            if let Some(stopped) = stop {
                return self.end(stopped);
            }
        }
    }

    /// Waits for a first message, the engine's alarm, or own events, and takes what
    /// else is there.
    async fn gather(&mut self, batch: &mut Vec<Message>) {
        if Self::take_held(&mut self.held, batch, MOST_IN_A_BATCH) {
            return;
        }
        if !self.own.is_empty() {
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
        let given = span.in_scope(|| self.engine.handle(now, event));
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
            Event::Audit { ticket, answer } => self.traces.audit_answered(*ticket, answer),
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
            Message::Submit(handover, span) => {
                let request = handover.request;
                self.clients.insert(request, handover.answer);
                let submit = handover.submit;
                let (arrived, link) = (handover.arrived, handover.link);
                self.traces.submitted(request, &submit, arrived, link);
                self.handle(now, Event::Submit { request, submit }, span, effects);
                self.traces.checked(request);
            }
            Message::Operate(request, act, answer) => {
                self.operators.insert(request, answer);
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
            Message::Segments(from, segments, arrival, fed) => {
                self.traces.entries(arrival);
                let event = Event::Segments { from, segments };
                self.handle(now, event, Span::current(), effects);
                self.fed.push(fed);
            }
            Message::Look(look) => look(&self.engine, now),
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
                detail: "this node stops".to_owned(),
            });
        }
        // Whoever asked may have gone on without.
        let _ = done.send(());
    }

    /// Carries effects out: first all that must be durable, in one commit, then the
    /// rest in order.
    async fn carry_out(&mut self, effects: Vec<(Effect, Span)>) -> Result<(), Stopped> {
        if let Some(error) = self.ports.kept.failure() {
            return Err(Stopped::Failed(error.to_string()));
        }
        let mut records = Vec::new();
        let mut rest = Vec::new();
        let mut crashed = false;
        for (effect, span) in effects {
            match effect {
                Effect::Persist(_) if crashed => {}
                Effect::Persist(record) => {
                    let effect = Effect::Persist(record);
                    crashed = self.ports.faults.crashes(&effect);
                    if let (false, Effect::Persist(record)) = (crashed, effect) {
                        records.push(record);
                    }
                }
                other => rest.push((other, span)),
            }
        }
        self.commit(records).await?;
        if crashed {
            return Err(Stopped::Crash);
        }
        self.follow_rules();
        for (effect, span) in rest {
            if self.ports.faults.crashes(&effect) {
                return Err(Stopped::Crash);
            }
            self.effect(effect, span)?;
        }
        self.ask_questions()
    }

    fn effect(&mut self, effect: Effect, span: Span) -> Result<(), Stopped> {
        match effect {
            // Committed before anything else.
            Effect::Persist(_) => {}
            Effect::Lookup { ticket, tx_id } => self.questions.journal.push((ticket, tx_id, span)),
            Effect::Sign {
                ticket,
                key,
                domain,
                statement,
                approves,
            } => {
                if key == KeyRole::Vote {
                    self.traces.guarded(&statement);
                }
                let key = match key {
                    KeyRole::Vote => self.ports.vote_key.as_ref(),
                    KeyRole::Node => Some(&self.ports.node_key),
                };
                let signed = key.map(|key| SignedStatement {
                    signature: self.ports.verifier.sign(key, domain, &statement),
                    statement,
                    approval: Vec::new(),
                });
                let result =
                    signed.ok_or_else(|| "this node does not hold the vote key".to_owned());
                match (approves, result) {
                    // The chain key may lie elsewhere, and the account is looked at first.
                    (Some(message), Ok(signed)) => {
                        let (chain, payments) =
                            (self.ports.chain.clone(), self.ports.payments.clone());
                        self.ask(span, async move {
                            let result = asked::approved(chain.as_ref(), &message, signed).await;
                            payments.approved(&result);
                            let result = result.map_err(|error| error.to_string());
                            Event::Signed { ticket, result }
                        });
                    }
                    (_, result) => self.own.push_back((Event::Signed { ticket, result }, span)),
                }
            }
            Effect::Write {
                ticket,
                head,
                batch,
                time_ms,
            } => {
                self.traces.writes(ticket, &batch);
                let store = self.ports.store.clone();
                self.ask(span, log::write(store, ticket, head, batch, time_ms));
            }
            Effect::PutBack { held } => {
                let store = self.ports.store.clone();
                self.putting_back.begin(store, self.journal.clone(), held);
            }
            Effect::Leave { after } => return self.leave(after),
            Effect::ReadHead { ticket } => self.questions.head.push(ticket),
            Effect::Chain { ticket, ask } => {
                self.traces.asks_chain(ticket, &ask, self.engine.state());
                self.questions.chain.push((ticket, ask));
            }
            Effect::Audit { ticket, ask } => {
                self.traces.asks_audit(ticket, &ask);
                self.questions.audit.push((ticket, ask));
            }
            Effect::Send { stream, frame } => self.send(stream, frame, span),
            Effect::Close { stream, goodbye } => {
                self.traces.closes(stream, &goodbye);
                if let Some(queue) = self.streams.remove(&stream) {
                    let reason = goodbye_word(goodbye.reason());
                    tracing::info!(stream = stream.0, reason, detail = %goodbye.detail, "stream.closed");
                    queue.close(goodbye);
                }
            }
            Effect::Reach { node_id, address } => self.ports.roster.learn(node_id, address),
            Effect::Admit { node_id, welcome } => self.ports.admission.set(&node_id, welcome),
            Effect::Answer { request, result } => {
                // Who is told no more was told before, and counted.
                if let Some(client) = self.clients.remove(&request) {
                    self.traces
                        .answered(request, result.as_ref().as_ref().err());
                    self.ports.meter.answered(&result);
                    // The client may have gone; its vote is where it is.
                    let _ = client.send(*result);
                }
            }
            Effect::Operated { request, result } => {
                if let Some(operator) = self.operators.remove(&request) {
                    // The operator may have gone; its act is where it is.
                    let _ = operator.send(result);
                }
            }
            Effect::Message { from, data } => {
                let bytes = data.len();
                // A peer that floods must not fill the log, too.
                tracing::debug!(node_id = %from, bytes, "message.received");
                // Whoever watches sees it; nobody need.
                let _ = self.ports.messages.send(MessageReceived {
                    node_id: from.to_string(),
                    data,
                    time_ms: self.clock.wall_ms(),
                });
            }
            Effect::Believed { entries } => {
                self.ports
                    .meter
                    .believed(&entries, self.engine.state().rules());
                self.ports.alerts.believed(&entries);
                self.ports.quota.believed(&self.engine, &entries);
                let (rules, values) = (self.engine.state().rules(), self.ports.shows_values);
                entries.iter().for_each(|entry| tell(rules, values, entry));
                let (state, now) = (self.engine.state(), self.clock.now());
                let in_service = self.engine.is_in_service();
                self.traces.believed(&entries, state, now, in_service);
                self.ports.feed.push(entries);
            }
            Effect::Alert(alert) => {
                if matches!(alert, Alert::NewerSelf { .. }) {
                    self.ports.switch.retire();
                }
                self.traces.alerted(&alert);
                self.ports.alerts.engine(&alert);
            }
        }
        Ok(())
    }

    /// Tells the other parts of new rules, before they hear of anything that stands under them.
    fn follow_rules(&mut self) {
        let state = self.engine.state();
        self.ports.rules.learn(state.rules());
        self.ports.switch.follow(&self.engine);
        let next = state.changing().map(|change| change.rules.clone());
        let owners = Ownership {
            rules: self.ports.rules.get(),
            next,
        };
        if self.owners.as_ref() != Some(&owners) {
            self.ports.audit.store().lineage().learn(&owners.rules);
            self.traces.rules = owners.rules.clone();
            self.ports.chain.expect_owners(owners.clone());
            self.owners = Some(owners);
        }
    }

    /// t others hold another log: this node's ends where theirs parts from it.
    fn leave(&self, after: u64) -> Result<(), Stopped> {
        let left = self.journal.lock().forget_after(after);
        let after = left.map_err(|error| Stopped::Failed(error.to_string()))?;
        Err(Stopped::Failed(format!(
            "t others hold another log than this node does after segment {after}: it has left its own, and takes theirs when it is started again"
        )))
    }

    /// Asks somebody in a task of its own; the answer comes back as an event.
    fn ask(&self, span: Span, question: impl Future<Output = Event> + Send + 'static) {
        let mailbox = self.mailbox.clone();
        let ask = async move {
            let event = question.await;
            // A driver that is gone needs no answers.
            let _ = mailbox.event(event).await;
        };
        tokio::spawn(ask.instrument(span));
    }

    fn send(&mut self, stream: StreamId, frame: quorate_protocol::wire::Frame, span: Span) {
        let Some(queue) = self.streams.get(&stream) else {
            return;
        };
        match queue.offer(frame) {
            Enqueued::Yes => {}
            Enqueued::Dropped => {
                self.ports.meter.gossip_messages_dropped.inc();
            }
            Enqueued::NowFull => {
                self.ports.meter.gossip_messages_dropped.inc();
                tracing::warn!(stream = stream.0, "stream.queue_full");
                self.own.push_back((Event::QueueFull { stream }, span));
            }
            // The session says StreamDown by itself.
            Enqueued::Gone => {}
        }
    }

    /// Hands finished spans over; nobody waits for where they go.
    fn export(&mut self) {
        for spans in self.traces.take_ready() {
            if let Some(exporter) = &self.ports.exporter {
                exporter.offer(spans);
            }
        }
    }

    fn publish(&mut self, now: Now) {
        let pulse = Pulse {
            in_service: self.engine.is_in_service(),
            revision: self.engine.state().revision(),
            position: self.engine.position(),
            room: true,
        };
        self.ports.roster.connected(self.engine.connected());
        let was = self.pulse.borrow().in_service;
        if pulse.in_service != was {
            tracing::info!(in_service = pulse.in_service, "node.service");
        }
        self.pulse.send_if_modified(|old| {
            let changed = *old != pulse;
            *old = pulse;
            changed
        });
        let stopped = self.engine.signing_stopped(now);
        if stopped.is_some() != self.warned.is_some() {
            match &stopped {
                Some(why) => tracing::error!(%why, "node.signing_stopped"),
                None => tracing::info!("node.signing_resumed"),
            }
            self.warned = stopped;
        }
    }

    fn end(&self, stopped: Stopped) -> Stopped {
        match &stopped {
            Stopped::Failed(why) => {
                tracing::error!(%why, "node.failed: it signs nothing more and stops");
            }
            Stopped::Crash => tracing::warn!("node.crash: a fault was injected"),
            Stopped::Shutdown => {}
        }
        stopped
    }
}
