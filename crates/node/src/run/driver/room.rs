//! Handles a full disk. While the journal cannot be written, the driver holds back all
//! effects that depend on the pending records, and refuses votes immediately. It resumes by
//! itself when there is space.
//!
//! Nothing is signed or sent before it is durable, and nothing that was acknowledged is
//! lost. Clients that were waiting are told to retry.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_engine::{Event, Record};
use tracing::Span;

use super::{Driver, Stopped};
use crate::monitoring::metrics::number;
use crate::record::journal::Journal;
use crate::shared::mailbox::Message;
use crate::shared::status::no_room;

/// The pause between two tries.
const AGAIN: Duration = Duration::from_millis(500);

/// While commits are faster than this, the node's other tasks wait for them. That costs less than
/// handing each commit to another thread.
pub(super) const SLOW_COMMIT: Duration = Duration::from_millis(3);

/// The most messages that are held back. Beyond that, their senders wait.
const MOST_HELD: usize = 4096;

impl Driver {
    /// Makes records durable; while there is no room, it waits.
    pub(super) async fn commit(&mut self, records: Vec<Record>) -> Result<(), Stopped> {
        if records.is_empty() {
            return Ok(());
        }
        let meter = self.ports.meter.clone();
        meter
            .batch_size
            .of(["journal"])
            .observe(number(records.len()));
        let records = std::sync::Arc::new(records);
        let mut told = false;
        loop {
            let began = std::time::Instant::now();
            let batch = records.clone();
            let claims = self.ports.claims.clone();
            let commit = move |journal: &mut Journal| {
                // A crash must not leave a vote or an approval without its claim.
                claims.as_ref().map_or(Ok(()), |it| it.sync())?;
                journal.commit(&batch)?;
                claims.inspect(|it| it.committed(&batch));
                Ok(())
            };
            let committed = match self.commit_time < SLOW_COMMIT {
                true => commit(&mut self.journal.lock()),
                false => self.journal.run(commit).await,
            };
            self.commit_time = (3 * self.commit_time + began.elapsed()) / 4;
            meter.journal_commit_duration.took(began.elapsed());
            let error = match committed {
                Ok(()) if told => {
                    // Manual: The journal can be written again.
                    tracing::info!("node.room: the journal can be written again");
                    self.set_room(true);
                    return Ok(());
                }
                Ok(()) => return Ok(()),
                Err(error) if error.is_want_of_room() => error.to_string(),
                Err(error) => return Err(Stopped::Failed(error.to_string())),
            };
            if !std::mem::replace(&mut told, true) {
                // Manual: The journal cannot be written because there is no space left. The node
                // refuses votes until space is available.
                tracing::error!(%error, "node.no_room: the journal cannot be written, so votes \
                     are refused until there is room on the disk of data_dir");
                self.set_room(false);
            }
            self.refuse_all();
            self.wait_for_room().await?;
        }
    }

    fn set_room(&self, room: bool) {
        self.pulse.send_modify(|pulse| pulse.room = room);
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

    /// Handles messages until the next attempt is due. It answers those that it can, and holds
    /// back those for the engine.
    async fn wait_for_room(&mut self) -> Result<(), Stopped> {
        let again = tokio::time::sleep(AGAIN);
        tokio::pin!(again);
        loop {
            let full = self.held.len() >= MOST_HELD;
            let message = tokio::select! {
                () = &mut again => return Ok(()),
                message = self.inbox.recv(), if !full => message,
            };
            match message {
                Some(Message::Submit(call, _)) => {
                    // The client may have gone.
                    let _ = call.answer.send(Err(no_room()));
                }
                Some(Message::Look(look)) => look(&self.engine, self.clock.now()),
                Some(Message::Waiting(answer)) => {
                    let _ = answer.send(self.clients.len());
                }
                Some(Message::Goodbye(done)) => self.goodbye(done),
                // Records that are not durable were never acknowledged, so they can be dropped.
                Some(Message::Stop) => return Err(Stopped::Shutdown),
                Some(Message::Fatal(why)) => return Err(Stopped::Failed(why)),
                Some(other) => self.held.push_back(other),
                None => return Err(Stopped::Shutdown),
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
