//! Commits to the journal, and handles a disk that is full or fails.
//!
//! While a disk is full, the node is cut off from its peers and from the replicated log. It accepts
//! only stops, which it commits into the journal's [reserve](crate::record::reserve).
//!
//! A failed write is never repeated, because the node's memory may then differ from its disk. The
//! node exits instead. If a stop was under way, [`Mark::UnsavedStop`] makes it start paused.
//!
//! The node also exits after a failed read, and when one of its [files](crate::record::held_files)
//! was deleted or replaced. Nothing that the engine has concluded in that batch is stored or sent.

use std::time::Duration;

use quorate_engine::{CallId, Effect, Event, OperatorAct, Record, Reject};
use quorate_node_common::monitoring::metrics::number;
use quorate_node_common::shared::mailbox::{Message, is_stop};
use quorate_protocol::wire::{Goodbye, GoodbyeReason};
use quorate_sqlite::failed_writes;
use tracing::Span;

use super::{Driver, Operator, Stopped};
use crate::record::journal::{Journal, JournalError};
use crate::record::pause_marks::{Mark, pauses_at_start};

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
    /// Makes the pauses that the marks call for the engine's first events.
    pub(super) fn obey_marks(&mut self) {
        let data_dir = &self.ports.data_dir;
        let now_ms = self.clock.wall_ms();
        self.own_marks = vec![Mark::UnsavedStop, Mark::JournalReplaced];
        self.own_marks.retain(|mark| mark.is_set(data_dir));
        for paused in pauses_at_start(data_dir, now_ms) {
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
    /// write of the node has failed, if a read of the engine has failed, or if a file is lost.
    pub(super) async fn commit(
        &mut self,
        records: Vec<Record>,
        waiting: &[(Effect, Span)],
    ) -> Result<(), Stopped> {
        let Err(failure) = self.try_commit(records, waiting).await else {
            return Ok(());
        };
        // A lost file can make a read or a write fail, and is then the cause to report.
        let why = self.lost_file().unwrap_or(failure);
        self.refuse_all(&why);
        tokio::time::sleep(FAREWELL_TIME).await;
        Err(Stopped::Failed(why))
    }

    /// The first error that has given the engine a wrong answer from the disk.
    pub(super) fn failed_read(&self) -> Option<String> {
        let of_journal = self.ports.vetoes.failure().map(str::to_owned);
        of_journal.or_else(|| Some(self.ports.kept.failure()?.to_string()))
    }

    fn lost_file(&mut self) -> Option<String> {
        let lost = self.held_files.check_all(self.ports.store.backend());
        lost.as_ref().map(ToString::to_string)
    }

    async fn try_commit(
        &mut self,
        records: Vec<Record>,
        waiting: &[(Effect, Span)],
    ) -> Result<(), String> {
        if let Some(why) = failed_writes::first() {
            return Err(why.to_owned());
        }
        if let Some(why) = self.failed_read() {
            return Err(why);
        }
        if self.held_files.is_check_due()
            && let Some(why) = self.lost_file()
        {
            return Err(why);
        }
        self.commit_if_needed(records, waiting).await
    }

    async fn commit_if_needed(
        &mut self,
        mut records: Vec<Record>,
        waiting: &[(Effect, Span)],
    ) -> Result<(), String> {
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
            let written = self.write(records).await;
            written.map_err(|error| error.to_string())?;
            // A write to a deleted journal succeeds, but the next start would not find it.
            if let Some(lost) = self.held_files.check_journal() {
                return Err(lost.to_string());
            }
        }
        for mark in self.own_marks.drain(..) {
            mark.clear(&self.ports.data_dir);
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
        if self.held_files.check_journal().is_some() {
            // This fails if the whole directory is gone. The next start then finds a lost disk.
            let _ = Mark::JournalReplaced.set(&self.ports.data_dir, "");
        }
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
