//! Commits to the journal, and handles a disk that is full or fails.
//!
//! While a disk is full, the node is cut off from its peers and from the replicated log. It accepts
//! only stops, which it commits into the journal's [reserve](crate::record::reserve).
//!
//! A failed write is never repeated, because the node's memory may then differ from its disk. The
//! node exits instead. If a stop was under way, [`Mark::UnsavedStop`] makes it start paused.

use std::time::Duration;

use quorate_engine::{CallId, Effect, Event, OperatorAct, Record, Reject};
use quorate_node_common::monitoring::metrics::number;
use quorate_node_common::shared::mailbox::{Message, is_stop};
use quorate_protocol::wire::{Goodbye, GoodbyeReason};
use quorate_sqlite::failed_writes;
use tracing::Span;

use super::{Driver, Operator, Stopped};
use crate::record::journal::{Journal, JournalError};
use crate::record::pause_marks::{Mark, pause_at_start};

/// How long the last answers get to reach their callers after a failed write.
const FAREWELL_TIME: Duration = Duration::from_millis(250);

/// While commits are faster than this, the node's other tasks wait for them. That costs less than
/// handing each commit to another thread.
pub(super) const SLOW_COMMIT: Duration = Duration::from_millis(3);

/// The call of a pause for which nobody waits. The calls of clients begin at 1.
const OWN_CALL: CallId = CallId(0);

/// What the peers are told while a disk is full.
pub(super) fn goodbye() -> Goodbye {
    Goodbye {
        reason: GoodbyeReason::Shutdown.into(),
        detail: "the disk of this node is full".to_owned(),
    }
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

    /// Notices when a disk has become full, or has room again.
    pub(super) fn check_room(&mut self) {
        let has_room = self.ports.disks.has_room();
        if std::mem::replace(&mut self.has_room, has_room) == has_room {
            return;
        }
        if has_room {
            // Manual: The node's disks have room again, and the node resumes its work.
            tracing::info!("node.room: the disk has room again");
            return;
        }
        let detail = self.ports.disks.shortage();
        // Manual: A [disk is full](docs/operate/server.md#a-full-disk). The node accepts only stops
        // until there is room.
        tracing::error!(detail, "node.no_room: the node accepts only stops");
        // The peers must not count on a node that cannot vote.
        for (_, queue) in self.streams.drain() {
            queue.close(goodbye());
        }
    }

    /// Makes records durable before the effects that are `waiting` for them. Fails if this or any other
    /// write of the node has failed.
    pub(super) async fn commit(
        &mut self,
        records: Vec<Record>,
        waiting: &[(Effect, Span)],
    ) -> Result<(), Stopped> {
        let why = match failed_writes::first() {
            Some(why) => why.to_owned(),
            None => match self.commit_if_needed(records, waiting).await {
                Ok(()) => return Ok(()),
                Err(error) => error.to_string(),
            },
        };
        self.refuse_all(&why);
        tokio::time::sleep(FAREWELL_TIME).await;
        Err(Stopped::Failed(why))
    }

    async fn commit_if_needed(
        &mut self,
        mut records: Vec<Record>,
        waiting: &[(Effect, Span)],
    ) -> Result<(), JournalError> {
        // An answer without a new record, such as that of a repeated vote, also needs its caller stored.
        let is_answer = |(effect, _): &(Effect, Span)| {
            matches!(effect, Effect::Answer { .. } | Effect::Operated { .. })
        };
        let has_caller = waiting.iter().any(is_answer) && self.ports.requests.has_unstored();
        // A reading every few seconds would use up the reserve. Losing one only prolongs a delay.
        if !self.has_room && matches!(records[..], [Record::Stopwatch(_)]) {
            self.unsaved_stopwatch = records.pop();
        }
        if has_caller || !records.is_empty() {
            records.splice(..0, self.unsaved_stopwatch.take());
            self.write(records).await?;
        }
        if std::mem::take(&mut self.has_unsaved_stop) {
            Mark::UnsavedStop.clear(&self.ports.data_dir);
        }
        Ok(())
    }

    async fn write(&mut self, records: Vec<Record>) -> Result<(), JournalError> {
        let meter = self.ports.meter.clone();
        let size = number(records.len());
        meter.batch_size.of(["journal"]).observe(size);
        let began = std::time::Instant::now();
        let claims = self.ports.claims.clone();
        let callers = self.ports.requests.clone();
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

    /// Tells all callers why the node exits, and makes sure that it does not pay in spite of a stop.
    pub(super) fn refuse_all(&mut self, why: &str) {
        // The chain's client sends by itself.
        self.recall_sends();
        let mut operators = Vec::from_iter(self.operators.drain().map(|(_, operator)| operator));
        while let Ok(message) = self.inbox.try_recv() {
            if let Message::Operate(_, act, answer) = message {
                operators.push(Operator {
                    is_stop: is_stop(&act),
                    answer,
                });
            }
        }
        let mut why = format!("the node is exiting ({why}). Repeat this when it is back");
        if operators.iter().any(|operator| operator.is_stop) {
            why += match Mark::UnsavedStop.set(&self.ports.data_dir, "") {
                Ok(()) => ". It starts paused, because it may not have stored a stop",
                Err(_) => ". It could not store a stop, so tell your operator to keep it down",
            };
        }
        let refusal = Reject::Unavailable {
            reason: "SHUTTING_DOWN",
            why,
            retry_ms: 1000,
        };
        // The callers may have gone.
        for operator in operators {
            let _ = operator.answer.send(Err(refusal.clone()));
        }
        for (_, client) in self.clients.drain() {
            let _ = client.send(Err(refusal.clone()));
        }
    }
}
