//! Follows the replicated log, and tells the trustee's webhook of new requests and their outcomes.
//!
//! A file in the data directory holds the last revision whose events the receiver has accepted or
//! refused, and the last revision whose events keep the ids of 0.2.0. Each further line holds a refused event, which is set aside and sent again later.
//! The file is written after the delivery, so a crash can repeat an event but cannot lose one.

mod events;
mod runs;

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use quorate_crypto::file;
use quorate_node_common::monitoring::notify::{
    Batch, Format, Message, Notice, Notices, Sender, Webhook,
};
use quorate_node_common::shared::clock::wall_ms;
use quorate_node_common::shared::mailbox::EngineStatus;
use quorate_node_common::shared::pages::PagesUrl;
use quorate_protocol::wire::BoardEntry;
use rand::RngExt as _;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout_at};

use crate::payments::Assessor;
use crate::payments::facts::Viewer;

/// How many entries are read at once.
const PAGE: usize = 256;

/// The file is also written after this many revisions without an event, so that a restart does
/// not have to read them again.
const SAVE_EVERY: u64 = 50_000;

/// A message is sent when no further event has come for this long. Slack accepts one message in a
/// second.
const QUIET: Duration = Duration::from_secs(1);

/// A large run arrives in parts, and its message waits so long for each of them.
const QUIET_IN_A_RUN: Duration = Duration::from_secs(10);

/// The first and the longest pause after a failure.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(300));

/// The longest `Retry-After` that is obeyed.
const LONGEST_ASKED: Duration = Duration::from_secs(3_600);

/// A larger message is split before it is sent. Express accepts 100 kB by default.
const MOST_BYTES: usize = 64_000;

/// The statuses with which receivers and their firewalls answer content that they cannot handle.
/// Any other failure is about the receiver, so sending other events would not help.
const REFUSALS: [u16; 7] = [400, 403, 406, 409, TOO_LARGE, 422, 500];
const TOO_LARGE: u16 = 413;

/// A new message is split after so many refusals.
const TRIES: u32 = 3;

/// With so many events set aside, the receiver is at fault, and later events wait.
const MOST_ASIDE: usize = 500;

/// An event that the receiver has refused in a message of its own.
#[derive(Serialize, Deserialize)]
struct Aside {
    name: String,
    why: String,
    message: Message,
}

/// The content of the file.
struct Stored {
    revision: u64,
    /// See [`Notifier::old_ids_until`]. Releases before 0.3.0 have not written it.
    old_ids_until: Option<u64>,
    aside: Vec<Aside>,
}

/// The task that sends notifications.
#[derive(Clone)]
pub(crate) struct Notifier {
    pub(crate) webhook: Arc<Webhook>,
    /// The pages of this node's account, to which messages link.
    pub(crate) pages: Option<PagesUrl>,
    pub(crate) notices: Notices,
    pub(crate) node: Arc<Assessor>,
    /// Whether the node holds the vote key. If it does not, the trustee is told when to vote.
    pub(crate) signs_votes: bool,
    pub(crate) data_dir: PathBuf,
    pub(crate) engine_status: watch::Receiver<EngineStatus>,
    /// Why notifications are delayed, for `/ready`.
    pub(crate) trouble: watch::Sender<Option<String>>,
    /// An earlier release may have sent the events up to this revision, so their ids must not change.
    /// It is read when the task starts.
    pub(crate) old_ids_until: u64,
}

impl Notifier {
    /// Sends notifications for as long as the node runs.
    pub(crate) async fn run(mut self, mut notices: watch::Receiver<Vec<Notice>>) {
        let in_service = self
            .engine_status
            .wait_for(|engine_status| engine_status.in_service)
            .await;
        let Ok(present) = in_service.map(|engine_status| engine_status.revision) else {
            return;
        };
        let stored = self.load().await.unwrap_or(Stored {
            revision: present,
            old_ids_until: Some(0),
            aside: Vec::new(),
        });
        let mut aside = stored.aside;
        // A cursor is ahead of the log if the log was restored from a backup.
        let mut cursor = stored.revision.min(present);
        self.old_ids_until = stored.old_ids_until.unwrap_or(present).min(present);
        self.save(cursor, &aside).await;
        let (mut saved, mut heads) = (cursor, self.node.feed.heads());
        let (mut pause, mut retry_at) = (PAUSES.0, Instant::now());
        loop {
            self.report(None, &aside);
            let before = aside.len();
            let is_retry = tokio::select! {
                () = tokio::time::sleep_until(retry_at), if before > 0 => true,
                _ = heads.wait_for(|head| *head > cursor), if before < MOST_ASIDE => false,
                _ = notices.wait_for(|all| !all.is_empty()), if before < MOST_ASIDE => false,
            };
            let has_changed = if is_retry {
                self.retry(&mut aside, true).await;
                pause = (pause * 2).min(PAUSES.1);
                aside.len() < before
            } else {
                let Some(mut batch) = self.gather(&mut cursor, &aside).await else {
                    return;
                };
                for run in batch.runs() {
                    self.describe_run(run).await;
                }
                self.add_outcomes(&mut batch, &aside).await;
                let has_events = batch.count() > 0;
                self.send(batch, &mut aside).await;
                has_events
            };
            if before == 0 {
                pause = PAUSES.0;
            }
            if is_retry || before == 0 {
                retry_at = Instant::now() + pause;
            }
            if has_changed || cursor - saved >= SAVE_EVERY {
                self.save(cursor, &aside).await;
                saved = cursor;
            }
        }
    }

    /// Adds what has become of the ids by now. The end of a request without that could be taken for
    /// the end of its id, so the message waits until the node can answer.
    async fn add_outcomes(&self, batch: &mut Batch, aside: &[Aside]) {
        let ids = batch.outcomes_wanted();
        if ids.is_empty() {
            return;
        }
        loop {
            let mut viewer = Viewer::lenient(&self.node).0;
            if let Ok(outcomes) = viewer.outcomes(&ids).await {
                batch.add_outcomes(&outcomes, wall_ms());
                return self.report(None, aside);
            }
            self.report(Some("the node is busy or stopping".to_owned()), aside);
            sleep(PAUSES.0).await;
        }
    }

    /// Delivers a batch. A message that is too large or is refused is halved, until the events at
    /// fault are alone and can be set aside.
    async fn send(&self, batch: Batch, aside: &mut Vec<Aside>) {
        // Without pauses between tries, a receiver is unlikely to recover just after the retry below.
        let (mut parts, mut tries) = (vec![batch], if aside.is_empty() { TRIES } else { 1 });
        while let Some(mut part) = parts.pop() {
            let rules = self.node.rules.get();
            let sender = Sender::of(&rules, &self.node.own, self.node.account_name.as_deref());
            let Some(message) = part.message(&sender, self.pages.as_ref()) else {
                continue;
            };
            if message.body.len() > MOST_BYTES
                && let Some(first) = part.split()
            {
                parts.extend([part, first]);
                continue;
            }
            // A receiver that refused everything and has recovered gets the events in their order.
            self.retry(aside, false).await;
            let Err(why) = self.deliver(&message, tries, aside).await else {
                // Manual: The webhook has accepted a notification. `events` counts the events in
                // it.
                tracing::debug!(events = part.count(), "notify.delivered");
                continue;
            };
            tries = 1;
            match part.split() {
                Some(first) => parts.extend([part, first]),
                None => {
                    let name = part.name();
                    // Manual: The receiver has refused one event. The node sends later events, and
                    // keeps trying this one.
                    tracing::warn!(name, why, "notify.set_aside");
                    aside.push(Aside { name, why, message });
                }
            }
        }
    }

    /// Sends what was set aside, oldest first: all of it, or up to the first refusal.
    async fn retry(&self, aside: &mut Vec<Aside>, all: bool) {
        let mut at = 0;
        while at < aside.len() && (all || at == 0) {
            match self.deliver(&aside[at].message, 1, aside).await {
                Ok(()) => {
                    aside.remove(at);
                    self.report(None, aside);
                }
                Err(why) => {
                    aside[at].why = why;
                    at += 1;
                }
            }
        }
    }

    /// Reads on from `cursor`. If it finds events, it waits for those that follow closely.
    /// Returns `None` if the node is stopping.
    async fn gather(&self, cursor: &mut u64, aside: &[Aside]) -> Option<Batch> {
        let mut heads = self.node.feed.heads();
        let mut batch = Batch::new(self.webhook.format);
        batch.json_declines = self.webhook.json_declines;
        let mut quiet_at = Instant::now();
        let latest = quiet_at
            + Duration::from_secs(match self.webhook.format {
                Format::Json => 5,
                Format::Slack => 60,
            });
        loop {
            let before = batch.count();
            let entries = self.read(*cursor, aside).await;
            let troubled = self.troubled(&entries).await.ok()?;
            for entry in entries {
                self.add(&entry, &troubled, &mut batch);
                *cursor = entry.revision;
                if batch.is_full() {
                    return Some(batch);
                }
            }
            self.add_notices(&mut batch);
            let now = Instant::now();
            if batch.count() > before {
                let lacks_rows = batch.runs().any(|run| self.lacks_rows(run));
                quiet_at = now + if lacks_rows { QUIET_IN_A_RUN } else { QUIET };
            }
            if batch.count() == 0 || now >= quiet_at.min(latest) {
                return Some(batch);
            }
            let more = heads.wait_for(|head| *head > *cursor);
            if timeout_at(quiet_at.min(latest), more).await.is_err() {
                return Some(batch);
            }
        }
    }

    async fn read(&self, after: u64, aside: &[Aside]) -> Vec<Arc<BoardEntry>> {
        loop {
            match self.node.feed.read(after, PAGE).await {
                Ok(entries) => {
                    self.report(None, aside);
                    return entries;
                }
                Err(error) => self.report(Some(error.to_string()), aside),
            }
            sleep(PAUSES.0).await;
        }
    }

    /// Repeats the message until the receiver accepts it, or has refused its content `tries` times.
    async fn deliver(
        &self,
        message: &Message,
        mut tries: u32,
        aside: &[Aside],
    ) -> Result<(), String> {
        let mut pause = PAUSES.0;
        while let Err(failure) = self.webhook.post(message, wall_ms()).await {
            let asked = failure.retry_after.unwrap_or_default().min(LONGEST_ASKED);
            tries -= u32::from(failure.status.is_some_and(|it| REFUSALS.contains(&it)));
            if tries == 0 || failure.status == Some(TOO_LARGE) {
                sleep(asked).await;
                return Err(failure.why);
            }
            self.report(Some(failure.why), aside);
            let jittered = pause.mul_f64(rand::rng().random_range(0.5..=1.0));
            sleep(jittered.max(asked)).await;
            pause = (pause * 2).min(PAUSES.1);
        }
        Ok(())
    }

    fn report(&self, why: Option<String>, aside: &[Aside]) {
        let trouble = why.map(|why| {
            format!("Notifications are delayed, and the node keeps trying. The cause is that {why}")
        });
        let trouble = trouble.or_else(|| {
            Some(format!(
                "These notifications are set aside, and the node keeps trying them: {}. The cause is that {}",
                quorate_invoice::listed(aside.iter().map(|it| &it.name), 10),
                aside.first()?.why
            ))
        });
        if self.trouble.send_replace(trouble.clone()) != trouble
            && let Some(why) = trouble
        {
            // Manual: The node could not deliver a
            // [notification](docs/build/notifications.md#when-the-receiver-fails). It keeps trying.
            tracing::warn!(%why, "notify.not_delivered");
        }
    }

    async fn load(&self) -> Option<Stored> {
        let why = match tokio::fs::read_to_string(self.data_dir.join(quorate_files::NOTIFY_CURSOR))
            .await
        {
            Ok(text) => {
                let mut lines = text.trim().lines();
                let mut numbers = lines.next().unwrap_or("").split_whitespace();
                match numbers.next().unwrap_or("").parse::<u64>() {
                    Ok(revision) => {
                        return Some(Stored {
                            revision,
                            old_ids_until: numbers.next().and_then(|number| number.parse().ok()),
                            aside: lines.filter_map(read_aside).collect(),
                        });
                    }
                    Err(error) => error.to_string(),
                }
            }
            Err(error) if error.kind() == ErrorKind::NotFound => return None,
            Err(error) => error.to_string(),
        };
        // Manual: The file `notify.cursor` could not be read, so events from before this start are
        // not announced. Check `quorate inbox`.
        tracing::warn!(%why, "notify.cursor_unreadable: earlier events are not announced");
        None
    }

    async fn save(&self, revision: u64, aside: &[Aside]) {
        let path = self.data_dir.join(quorate_files::NOTIFY_CURSOR);
        let mut text = format!("{revision} {}\n", self.old_ids_until);
        text.extend(
            aside
                .iter()
                .map(|it| format!("{}\n", serde_json::json!(it))),
        );
        let write = move || file::write_atomic(&path, text.as_bytes(), file::SECRET);
        if let Ok(Err(error)) = tokio::task::spawn_blocking(write).await {
            // Manual: The file `notify.cursor` could not be written, so the node may repeat
            // notifications after a restart.
            tracing::warn!(%error, "notify.cursor_not_saved: a restart may repeat notifications");
        }
    }
}

fn read_aside(line: &str) -> Option<Aside> {
    let warn = |why: &serde_json::Error| tracing::warn!(%why, "notify.cursor_unreadable: an event is not announced");
    serde_json::from_str(line).inspect_err(warn).ok()
}
