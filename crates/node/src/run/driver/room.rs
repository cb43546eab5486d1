//! Handles a full disk. While the journal cannot be written, the driver holds back all effects,
//! refuses votes and approvals at once, and passes only stops to the engine. It resumes by itself
//! when there is space.
//!
//! Nothing is signed or sent before it is durable. A stop is acknowledged earlier, but only once
//! [`Mark::UnsavedStop`] is set, so a node that ends without storing it starts paused.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use quorate_engine::{CallId, ChainAnswer, ChainAsk, Effect, Event, OperatorAct, Record, Reject};
use quorate_protocol::wire::{self, frame};
use tracing::Span;

use super::{Driver, Stopped};
use crate::monitoring::metrics::number;
use crate::record::journal::{Journal, JournalError};
use crate::record::pause_marks::{Mark, pause_at_start};
use crate::record::replica::history::closed_by;
use crate::shared::mailbox::{Aim, Message};
use crate::shared::status::no_room;

/// The pause between two tries.
const AGAIN: Duration = Duration::from_millis(500);

/// While commits are faster than this, the node's other tasks wait for them. That costs less than
/// handing each commit to another thread.
pub(super) const SLOW_COMMIT: Duration = Duration::from_millis(3);

/// The most messages that are held back. Beyond that, their senders wait.
const MOST_HELD: usize = 4096;

/// The call of a pause for which nobody waits. The calls of clients begin at 1.
const OWN_CALL: CallId = CallId(0);

const WITHHELD: &str = "the disk of this node was full";

fn no_room_for(consequence: &str) -> Reject {
    Reject::Unavailable {
        reason: "NO_ROOM",
        why: format!("the disk that holds this node's data_dir is full, so {consequence}"),
        retry_ms: 1000,
    }
}

/// The requests that these effects report as ended.
fn ended_requests(effects: &[(Effect, Span)]) -> Vec<wire::Request> {
    let entries = effects.iter().flat_map(|(effect, _)| match effect {
        Effect::Believed { entries, .. } => entries.as_slice(),
        _ => &[],
    });
    let events = entries.flat_map(|entry| &entry.events);
    events.filter_map(closed_by).cloned().collect()
}

impl Driver {
    /// Makes a pause the engine's first event if a mark calls for one.
    pub(super) fn obey_marks(&mut self) {
        let data_dir = &self.ports.data_dir;
        let now_ms = self.clock.wall_ms();
        self.has_unsaved_stop = Mark::UnsavedStop.is_set(data_dir);
        if let Some(paused) = pause_at_start(data_dir, now_ms) {
            let event = Event::Operate {
                request: OWN_CALL,
                act: OperatorAct::Pause(Some(paused)),
            };
            self.own.push_back((event, Span::none()));
        }
    }

    /// Makes records durable. While there is no room it waits, and keeps the effects that are
    /// `waiting` for the records up to date.
    pub(super) async fn commit(
        &mut self,
        records: Vec<Record>,
        waiting: &mut Vec<(Effect, Span)>,
    ) -> Result<(), Stopped> {
        let mut records = Arc::new(records);
        let mut has_waited = false;
        // An answer without a new record, such as that of a repeated vote, also needs its caller stored.
        let is_answer = |(effect, _): &(Effect, Span)| {
            matches!(effect, Effect::Answer { .. } | Effect::Operated { .. })
        };
        let is_needed = !records.is_empty()
            || (waiting.iter().any(is_answer) && self.ports.oversight.record.has_unstored());
        while is_needed && let Err(error) = self.try_commit(records.clone()).await {
            if !error.is_want_of_room() {
                return Err(Stopped::Failed(error.to_string()));
            }
            if !std::mem::replace(&mut has_waited, true) {
                // Manual: The journal cannot be written because there is no space left. The node
                // refuses votes until space is available.
                tracing::error!(%error, "node.no_room: the journal cannot be written, so votes \
                     are refused until there is room on the disk of data_dir");
                self.set_room(false);
                self.mailbox.set_unwritten(Some(ended_requests(waiting)));
                self.refuse_all();
                self.answer_early(waiting);
            }
            self.wait_for_room(Arc::make_mut(&mut records), waiting)
                .await?;
        }
        if std::mem::take(&mut self.has_unsaved_stop) {
            Mark::UnsavedStop.clear(&self.ports.data_dir);
        }
        if has_waited {
            // Manual: The journal can be written again.
            tracing::info!("node.room: the journal can be written again");
            self.set_room(true);
            self.mailbox.set_unwritten(None);
            self.mailbox.set_crowded(false);
            self.withhold_sends(waiting);
        }
        Ok(())
    }

    async fn try_commit(&mut self, records: Arc<Vec<Record>>) -> Result<(), JournalError> {
        let meter = self.ports.meter.clone();
        let size = number(records.len());
        meter.batch_size.of(["journal"]).observe(size);
        let began = std::time::Instant::now();
        let claims = self.ports.claims.clone();
        let callers = self.ports.oversight.record.clone();
        let commit = move |journal: &mut Journal| {
            // A crash must not leave a vote or an approval without its claim.
            claims.as_ref().map_or(Ok(()), |claims| claims.sync())?;
            callers.commit(journal, &records)?;
            claims.inspect(|claims| claims.committed(&records));
            Ok(())
        };
        let committed = match self.commit_time < SLOW_COMMIT {
            true => commit(&mut self.journal.lock()),
            false => self.journal.run(commit).await,
        };
        self.commit_time = (3 * self.commit_time + began.elapsed()) / 4;
        meter.journal_commit_duration.took(began.elapsed());
        committed
    }

    fn set_room(&self, room: bool) {
        self.pulse.send_modify(|pulse| pulse.room = room);
    }

    /// Makes sure that the node starts paused unless its next commit succeeds.
    pub(super) fn mark_unsaved_stop(&mut self) -> std::io::Result<()> {
        if !self.has_unsaved_stop {
            Mark::UnsavedStop.set(&self.ports.data_dir, "")?;
            self.has_unsaved_stop = true;
        }
        Ok(())
    }

    /// Tells all clients that wait to repeat.
    fn refuse_all(&mut self) {
        for (request, client) in self.clients.drain() {
            let reject = no_room();
            self.traces.answered(request, Some(&reject));
            let refused = Err(reject);
            self.ports.meter.answered(&refused);
            // The client may have gone.
            let _ = client.send(refused);
            let span = Span::current();
            self.own.push_back((Event::Abandon { request }, span));
        }
    }

    /// Answers the acts that the engine has handled, although their records are not durable.
    fn answer_early(&mut self, effects: &[(Effect, Span)]) {
        for (effect, _) in effects {
            // The chain's client sends by itself, so a pause must reach it before there is room.
            if matches!(effect, Effect::RecallSends) {
                self.recall_sends();
            }
            let Effect::Operated { request, result } = effect else {
                continue;
            };
            let Some(operator) = self.operators.remove(request) else {
                continue;
            };
            let mut result = match operator.aim {
                Aim::Stop => result.clone(),
                Aim::GiveUp => result.clone().and(Err(no_room_for(
                    "the node signs the give-up only when there is room. Pause the trustee, make \
                     room, and then repeat the give-up",
                ))),
                Aim::Other => result.clone().and(Err(no_room_for(
                    "this takes effect only when there is room. Make room, and then repeat it",
                ))),
            };
            if operator.aim != Aim::Other
                && let Err(error) = self.mark_unsaved_stop()
            {
                result = Err(no_room_for(&format!(
                    "the node obeys this stop, but would forget it in a restart ({error}). Make \
                     room without restarting the node, and then repeat the stop"
                )));
            }
            // The operator may have disconnected, which does not affect the act.
            let _ = operator.answer.send(result);
        }
    }

    /// Reports as failed whatever could carry a signature out of the node, because a stop may have
    /// come since the engine asked for it. The engine then repeats what it still permits. It checks
    /// a statement's new signature by itself.
    fn withhold_sends(&mut self, effects: &mut Vec<(Effect, Span)>) {
        let mut failures = Vec::new();
        effects.retain(|(effect, _)| {
            match effect {
                Effect::Write { ticket, .. } => failures.push(Event::Written {
                    ticket: *ticket,
                    result: Err(WITHHELD.to_owned()),
                }),
                Effect::Chain { ticket, ask } if !matches!(ask, ChainAsk::Look { .. }) => {
                    failures.push(Event::Chain {
                        ticket: *ticket,
                        answer: ChainAnswer::Unavailable(WITHHELD.to_owned()),
                    });
                }
                Effect::Send { stream, frame }
                    if matches!(frame.body, Some(frame::Body::Batch(_))) =>
                {
                    failures.push(Event::QueueFull { stream: *stream });
                    failures.push(Event::Drained { stream: *stream });
                }
                _ => return true,
            }
            false
        });
        // The stops need a turn of the engine to be published, even if nothing has failed.
        failures.push(Event::Tick);
        self.own
            .extend(failures.into_iter().map(|event| (event, Span::none())));
    }

    /// Handles messages until the next attempt is due.
    async fn wait_for_room(
        &mut self,
        records: &mut Vec<Record>,
        waiting: &mut Vec<(Effect, Span)>,
    ) -> Result<(), Stopped> {
        let again = tokio::time::sleep(AGAIN);
        tokio::pin!(again);
        loop {
            let message = tokio::select! {
                () = &mut again => return Ok(()),
                message = self.inbox.recv() => message.ok_or(Stopped::Shutdown)?,
            };
            let mut effects = Vec::new();
            match message {
                Message::Submit(call, _) => {
                    // The client may have gone.
                    let _ = call.answer.send(Err(no_room()));
                }
                // If it were held back, an approval or a resume could undo a later stop.
                Message::Operate(_, act, answer) if Aim::of(&act) == Aim::Other => {
                    let _ = answer.send(Err(no_room_for(
                        "the node accepts only stops until you make room",
                    )));
                }
                message if message.waits_for_room() => {
                    self.held.push_back(message);
                    self.mailbox.set_crowded(self.held.len() >= MOST_HELD);
                }
                message => {
                    if let Some(stopped) = self.take(self.clock.now(), message, &mut effects) {
                        return Err(stopped);
                    }
                }
            }
            self.answer_early(&effects);
            for (effect, span) in effects {
                match effect {
                    Effect::Persist(record) => records.push(record),
                    other => {
                        if let Effect::Ruled(ruled) = &other {
                            self.ports.oversight.note_ruling(ruled);
                        }
                        waiting.push((other, span));
                    }
                }
            }
        }
    }

    /// Moves held messages into a batch. Returns true if there were any.
    pub(super) fn take_held(
        held: &mut VecDeque<Message>,
        batch: &mut Vec<Message>,
        most: usize,
    ) -> bool {
        let count = held.len().min(most);
        batch.extend(held.drain(..count));
        count > 0
    }
}
