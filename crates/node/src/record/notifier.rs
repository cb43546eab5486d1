//! Follows the replicated log, and tells the trustee's webhook of new requests and their outcomes.
//!
//! A file in the data directory holds the last revision whose events the receiver has accepted.
//! The file is written after the delivery, so a crash can repeat an event but cannot lose one.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_crypto::file;
use quorate_protocol::wire::{BoardEntry, Request, RequestChange, board_event::Event};
use quorate_protocol::{NodeId, TxId, Value};
use rand::Rng as _;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::record::feed::Feed;
use crate::shared::book::AddressBook;
use crate::shared::clock::wall_ms;
use crate::shared::mailbox::Pulse;
use crate::shared::rules::InForce;
use crate::watch::notify::{Batch, Format, Kind, Message, Webhook};

/// The name of the file in the data directory.
const CURSOR: &str = "notify.cursor";

/// How many entries are read at once.
const PAGE: usize = 256;

/// The file is also written after this many revisions without an event, so that a restart does
/// not have to read them again.
const SAVE_EVERY: u64 = 50_000;

/// A message is sent when no further event has come for this long. Slack accepts one message in a
/// second.
const QUIET: Duration = Duration::from_secs(1);

/// The first and the longest pause after a failure.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(300));

/// The longest `Retry-After` that is obeyed.
const LONGEST_ASKED: Duration = Duration::from_secs(3_600);

/// The task that sends notifications.
pub(crate) struct Notifier {
    pub(crate) webhook: Webhook,
    pub(crate) own: NodeId,
    /// Whether the node holds the vote key. If it does not, the trustee is told when to vote.
    pub(crate) signs_votes: bool,
    pub(crate) data_dir: PathBuf,
    pub(crate) feed: Arc<Feed>,
    pub(crate) rules: InForce,
    pub(crate) book: Arc<AddressBook>,
    pub(crate) pulse: watch::Receiver<Pulse>,
    /// Why notifications are delayed, for `/ready`.
    pub(crate) trouble: watch::Sender<Option<String>>,
}

impl Notifier {
    /// Sends notifications for as long as the node runs.
    pub(crate) async fn run(mut self) {
        let in_service = self.pulse.wait_for(|pulse| pulse.in_service).await;
        let Ok(present) = in_service.map(|pulse| pulse.revision) else {
            return;
        };
        // A cursor is ahead of the log if the log was restored from a backup.
        let mut cursor = self.load().await.map_or(present, |at| at.min(present));
        self.save(cursor).await;
        let mut saved = cursor;
        loop {
            let batch = self.gather(&mut cursor).await;
            let message = batch.message(self.rules.get().cluster_name(), self.own.as_str());
            if let Some(message) = &message {
                self.deliver(message).await;
                tracing::debug!(events = batch.count(), cursor, "notify.delivered");
            }
            if message.is_some() || cursor - saved >= SAVE_EVERY {
                self.save(cursor).await;
                saved = cursor;
            }
        }
    }

    /// Reads on from `cursor`. If it finds events, it waits for those that follow closely.
    async fn gather(&self, cursor: &mut u64) -> Batch {
        let mut heads = self.feed.heads();
        // This cannot fail, because `self.feed` holds the sender.
        let _ = heads.wait_for(|head| *head > *cursor).await;
        let mut batch = Batch::new(self.webhook.format);
        let mut quiet_at = Instant::now();
        let latest = quiet_at
            + Duration::from_secs(match self.webhook.format {
                Format::Json => 5,
                Format::Slack => 60,
            });
        loop {
            let before = batch.count();
            for entry in self.read(*cursor).await {
                self.add(&entry, &mut batch);
                *cursor = entry.revision;
                if batch.is_full() {
                    return batch;
                }
            }
            let now = Instant::now();
            if batch.count() > before {
                quiet_at = now + QUIET;
            }
            if batch.count() == 0 || now >= quiet_at.min(latest) {
                return batch;
            }
            let more = heads.wait_for(|head| *head > *cursor);
            if timeout_at(quiet_at.min(latest), more).await.is_err() {
                return batch;
            }
        }
    }

    async fn read(&self, after: u64) -> Vec<Arc<BoardEntry>> {
        loop {
            match self.feed.read(after, PAGE).await {
                Ok(entries) => {
                    self.report(None);
                    return entries;
                }
                Err(error) => self.report(Some(error.to_string())),
            }
            sleep(PAUSES.0).await;
        }
    }

    fn add(&self, entry: &BoardEntry, batch: &mut Batch) {
        for (index, event) in entry.events.iter().enumerate() {
            let Some(Event::RequestChanged(changed)) = &event.event else {
                continue;
            };
            let Some(request) = &changed.request else {
                continue;
            };
            let kind = match changed.change() {
                RequestChange::Requested => Kind::Created,
                RequestChange::Closed => Kind::Closed(request.state()),
                RequestChange::Released if self.must_vote(request) => Kind::VoteDue,
                _ => continue,
            };
            let describe = || {
                let tx_id = TxId::new(&request.tx_id).ok()?;
                let value = Value::try_from(request.value.as_ref()?).ok()?;
                // A broken address book has its own warning, and must not hold notifications up.
                let book = self.book.current().unwrap_or_default();
                Some(book.describe(&self.rules.get(), &tx_id, &value))
            };
            let place = (format!("{}-{index}", entry.revision), entry.time_ms);
            batch.add(place, kind, request, || describe().unwrap_or_default());
        }
    }

    fn must_vote(&self, request: &Request) -> bool {
        !self.signs_votes && request.approved_by.iter().any(|id| id == self.own.as_str())
    }

    /// Repeats the message until the receiver accepts it. Even a refusal is retried, because it
    /// usually comes from a wrong secret or URL that an operator will correct.
    async fn deliver(&self, message: &Message) {
        let mut pause = PAUSES.0;
        while let Err(failure) = self.webhook.post(message, wall_ms()).await {
            self.report(Some(failure.why));
            let asked = failure.retry_after.unwrap_or_default().min(LONGEST_ASKED);
            let jittered = pause.mul_f64(rand::rng().random_range(0.5..=1.0));
            sleep(jittered.max(asked)).await;
            pause = (pause * 2).min(PAUSES.1);
        }
        self.report(None);
    }

    fn report(&self, why: Option<String>) {
        let trouble = why.map(|why| {
            format!("Notifications are delayed, and the node keeps trying. The cause is that {why}")
        });
        if self.trouble.send_replace(trouble.clone()) != trouble
            && let Some(why) = trouble
        {
            tracing::warn!(%why, "notify.not_delivered");
        }
    }

    async fn load(&self) -> Option<u64> {
        let why = match tokio::fs::read_to_string(self.data_dir.join(CURSOR)).await {
            Ok(text) => match text.trim().parse::<u64>() {
                Ok(revision) => return Some(revision),
                Err(error) => error.to_string(),
            },
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            Err(error) => error.to_string(),
        };
        tracing::warn!(%why, "notify.cursor_unreadable: earlier events are not announced");
        None
    }

    async fn save(&self, revision: u64) {
        let (path, text) = (self.data_dir.join(CURSOR), format!("{revision}\n"));
        let write = move || file::write_atomic(&path, text.as_bytes(), file::PUBLIC);
        if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
            tracing::warn!(%error, "notify.cursor_not_saved: a restart may repeat notifications");
        }
    }
}
