//! Carries out the engine's effects. All records are made durable before any other effect
//! of the same batch happens.

use quorate_chain::{Chain, Ownership};
use quorate_engine::{Alert, Effect, Event, StreamId};
use quorate_node_common::monitoring::events::tell;
use quorate_node_common::shared::queue::Enqueued;
use quorate_protocol::statement::KeyRole;
use quorate_protocol::wire::MessageReceived;
use quorate_protocol::words::goodbye_word;
use quorate_tasks::{End, Task, spawn};
use tracing::{Instrument as _, Span};

use super::signing::Unsigned;
use super::{Driver, Stopped, log};

impl Driver {
    /// Carries effects out: first all that must be durable, in one commit, then the
    /// rest in order.
    pub(super) async fn carry_out(&mut self, effects: Vec<(Effect, Span)>) -> Result<(), Stopped> {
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
                other => {
                    // Its row for the audit record belongs in this commit.
                    if let Effect::Ruled(ruled) = &other {
                        for listener in &self.ports.listeners {
                            listener.will_commit(ruled);
                        }
                    }
                    rest.push((other, span));
                }
            }
        }
        self.commit(records, &rest).await?;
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
        self.sign_all();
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
                self.unsigned.push(Unsigned {
                    ticket,
                    key,
                    domain,
                    statement,
                    approves,
                    span,
                });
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
            Effect::RecallSends => self.recall_sends(),
            Effect::ReadHead { ticket } => self.questions.head.push(ticket),
            Effect::Chain { ticket, ask } => {
                self.traces.asks_chain(ticket, &ask, self.engine.state());
                self.questions.chain.push((ticket, ask));
            }
            Effect::Send { stream, frame } => self.send(stream, frame, span),
            Effect::Close { stream, goodbye } => {
                self.traces.closes(stream, &goodbye);
                if let Some(queue) = self.streams.remove(&stream) {
                    let reason = goodbye_word(goodbye.reason());
                    // Manual: This node closed a stream to a peer. The event gives the reason.
                    tracing::info!(stream = stream.0, reason, detail = %goodbye.detail, "stream.closed");
                    queue.close(goodbye);
                }
            }
            Effect::Reach { node_id, address } => self.ports.roster.learn(node_id, address),
            Effect::Admit { node_id, welcome } => self.ports.admission.set(&node_id, welcome),
            Effect::Answer { request, result } => {
                // A client that is missing here was already answered and counted.
                if let Some(client) = self.clients.remove(&request) {
                    self.traces
                        .answered(request, result.as_ref().as_ref().err());
                    self.ports.meter.answered(&result);
                    // The client may have disconnected, which does not affect its vote.
                    let _ = client.send(*result);
                }
            }
            Effect::Operated { request, result } => {
                if let Some(operator) = self.operators.remove(&request) {
                    // The operator may have disconnected, which does not affect the act.
                    let _ = operator.answer.send(result);
                }
            }
            Effect::Message { from, data } => {
                let bytes = data.len();
                // Log at debug level, so that a flooding peer cannot fill the log output.
                // Manual: A direct message arrived from another trustee's node.
                tracing::debug!(node_id = %from, bytes, "message.received");
                // It is not an error if nobody is watching.
                let _ = self.ports.messages.send(MessageReceived {
                    node_id: from.to_string(),
                    data,
                    time_ms: self.clock.wall_ms(),
                });
            }
            Effect::Note { from, data } => {
                let cluster_id = self.engine.state().rules().cluster_id();
                let now_ms = self.engine.state().time_ms().max(self.clock.wall_ms());
                self.ports.runs.queue_note(cluster_id, from, &data, now_ms);
            }
            Effect::Believed { entries, replayed } => {
                self.ports
                    .meter
                    .believed(&entries, self.engine.state().rules());
                self.ports.meter.recount(&entries, self.engine.state());
                self.ports.alerts.believed(&entries);
                for listener in &self.ports.listeners {
                    listener.applied(&self.engine, &entries);
                }
                let (rules, values) = (self.engine.state().rules(), self.ports.shows_values);
                if !replayed {
                    entries.iter().for_each(|entry| tell(rules, values, entry));
                }
                let (state, now) = (self.engine.state(), self.clock.now());
                let in_service = self.engine.is_in_service();
                self.traces.believed(&entries, state, now, in_service);
                self.ports.feed.push(entries);
            }
            Effect::Ruled(ruled) => {
                self.traces.ruled(&ruled, self.engine.state());
                for listener in &self.ports.listeners {
                    listener.committed(&ruled);
                }
            }
            Effect::Alert(alert) => {
                if matches!(alert, Alert::NewerSelf { .. }) {
                    // This waits for the replica, which may wait for a task that signs.
                    tokio::task::block_in_place(|| self.ports.switch.retire());
                }
                self.traces.alerted(&alert);
                self.ports.alerts.engine(&alert);
            }
        }
        Ok(())
    }

    /// Tells the other components about new rules, before they see anything that was signed
    /// under those rules.
    fn follow_rules(&mut self) {
        let state = self.engine.state();
        self.ports.rules.learn(state.rules());
        let rules = self.ports.rules.get();
        self.ports.switch.follow(&self.engine, &rules);
        let next = state.changing().map(|change| change.rules.clone());
        let owners = Ownership {
            rules,
            next,
            is_current: self.engine.is_in_service(),
        };
        if self.owners.as_ref() != Some(&owners) {
            if let Some(next) = &owners.next {
                // This blocks, so that the file is durable before this node signs the handover.
                quorate_node_common::shared::rules::save_decided(&self.ports.data_dir, next);
            }
            self.ports.audit.store().lineage().learn(&owners.rules);
            self.traces.rules = owners.rules.clone();
            let chain: &dyn Chain = &*self.ports.chain;
            chain.expect_owners(owners.clone());
            self.owners = Some(owners);
        }
    }

    /// Handles a fork in which t other nodes hold another branch. Discards this node's segments
    /// after the fork, and stops the node.
    fn leave(&self, after: u64) -> Result<(), Stopped> {
        let left = self.journal.lock().forget_after(after);
        let after = left.map_err(|error| Stopped::Failed(error.to_string()))?;
        Err(Stopped::Failed(format!(
            "the replicated log has forked after segment {after}, and t other nodes hold a \
             different branch. This node has discarded its own branch and will join theirs when \
             it is started again"
        )))
    }

    /// Runs a request in its own task. The answer comes back as an event.
    pub(super) fn ask(&self, span: Span, question: impl Future<Output = Event> + Send + 'static) {
        let mailbox = self.mailbox.clone();
        let ask = async move {
            let event = question.await;
            // A driver that is gone needs no answers.
            let _ = mailbox.event(event).await;
            End::Done
        };
        // The engine would wait for ever for a signature or a write whose answer is lost.
        spawn("signature or write", Task::vital(ask.instrument(span)));
    }

    fn send(&mut self, stream: StreamId, mut frame: quorate_protocol::wire::Frame, span: Span) {
        let Some(queue) = self.streams.get(&stream) else {
            return;
        };
        self.tracer.trace(&mut frame);
        match queue.offer(frame) {
            Enqueued::Yes => {}
            Enqueued::Dropped => {
                self.ports.meter.gossip_messages_dropped.inc();
            }
            Enqueued::NowFull => {
                self.ports.meter.gossip_messages_dropped.inc();
                // Manual: The send queue for a peer is full, because the peer does not keep up. The
                // node drops frames, and resynchronises the peer later.
                tracing::warn!(stream = stream.0, "stream.queue_full");
                self.own.push_back((Event::QueueFull { stream }, span));
            }
            // The session says StreamDown by itself.
            Enqueued::Gone => {}
        }
    }
}
