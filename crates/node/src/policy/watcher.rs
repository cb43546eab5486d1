//! Turns each final event of a source chain into a request and an approval.
//!
//! The cursor moves only when the requests are in the replicated log, so a crash repeats events and
//! loses none. A repeated event has the same id, which is paid once. Any open request that names an
//! event and lacks this watcher's approval is checked against its receipt. That covers events which
//! this node's endpoints have hidden, and approvals that a crash or a pause has dropped.

mod mapping;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use quorate_chain::ethereum::encoding::{data, quantity};
use quorate_chain::ethereum::{Source, SourceBlock, SourceEvent};
use quorate_crypto::file;
use quorate_engine::Engine;
use quorate_protocol::request::{MAX_LIFETIME_MS, RequestError};
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::RequestAct;
use quorate_protocol::{TxId, Value};
use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep, timeout};

pub(super) use self::mapping::Mapping;
use super::program::{Desk, Later, answer};
use crate::shared::book::does_the_same;

/// How many requests are passed to the engine at once, and how long they may take to reach the log.
const AT_ONCE: usize = 200;
const RECORDED: Duration = Duration::from_secs(60);

/// In one round, so many requests are checked against their receipts. A trustee's requests are left
/// for the next round after so many were not confirmed, so that a liar cannot use up the quota.
const CHECKS: usize = 200;
const MISSES: usize = 2;

/// The longest wait before a request that was not confirmed is checked again.
const LONGEST: Duration = Duration::from_secs(6 * 3_600);

/// A source chain that has no new final block for so long is reported.
const STALE: Duration = Duration::from_secs(3_600);

type Failure = Box<dyn std::error::Error + Send + Sync>;

/// A `[watcher.NAME]` table.
pub(super) struct Watcher {
    /// Its name as a client.
    pub(super) name: String,
    pub(super) source: Source,
    pub(super) mapping: Mapping,
    pub(super) every: Duration,
}

#[derive(Deserialize)]
struct Cursor {
    selection: String,
    block: SourceBlock,
}

/// What a running watcher remembers between its rounds.
struct Progress {
    path: PathBuf,
    /// The last block whose events are all in the replicated log.
    read: Option<SourceBlock>,
    /// The last final block, and when it was first seen.
    last: (u64, Instant),
    later: Later,
}

impl Watcher {
    pub(super) async fn run(mut self, desk: Desk) {
        let path = desk
            .data_dir
            .join(format!("{}.cursor", self.name.replace(':', "-")));
        let mut progress = Progress {
            path,
            read: None,
            last: (0, Instant::now()),
            later: Later::default(),
        };
        while desk
            .pulse
            .clone()
            .wait_for(|pulse| pulse.in_service)
            .await
            .is_ok()
        {
            let result = self.round(&desk, &mut progress).await;
            let block = progress.read.map_or(0, |it| it.number.0);
            desk.oversight.program(
                &self.name,
                block,
                result.as_ref().err().map(ToString::to_string),
            );
            if !matches!(result, Ok(true)) {
                sleep(self.every).await;
            }
        }
    }

    /// Reads on, and checks the requests that wait. Returns whether more blocks are to be read.
    async fn round(&mut self, desk: &Desk, progress: &mut Progress) -> Result<bool, Failure> {
        if desk
            .rules
            .get()
            .safe()
            .is_some_and(|safe| safe.template.is_some())
        {
            return Err("this cluster votes on numbers, so it cannot pay an event".into());
        }
        progress.read = self.load(&progress.path).await?;
        let last = self.source.refresh(progress.read).await?;
        if last != progress.last.0 {
            progress.last = (last, Instant::now());
        }
        let scanned = self.scan(desk, progress, last).await;
        // While the watcher catches up, it comes to the other trustees' requests by itself.
        if !matches!(scanned, Ok(true)) {
            let checked = self.check_requests(desk, &mut progress.later).await;
            scanned.and(checked)?;
            return match progress.last.1.elapsed() < STALE {
                true => Ok(false),
                false => Err(format!(
                    "the endpoints have shown no final block after {last} for an hour"
                )
                .into()),
            };
        }
        scanned
    }

    async fn scan(
        &mut self,
        desk: &Desk,
        progress: &mut Progress,
        last: u64,
    ) -> Result<bool, Failure> {
        let from = progress
            .read
            .map_or(self.mapping.from_block, |it| it.number.0.saturating_add(1));
        if from > last {
            return Ok(false);
        }
        let (events, block) = self.source.step(from).await?;
        self.pay(desk, &events).await?;
        let text = json!({
            "selection": self.mapping.selection(),
            "block": { "number": quantity(block.number.0), "hash": data(&block.hash.0) },
        });
        let (path, text) = (progress.path.clone(), format!("{text}\n"));
        tokio::task::spawn_blocking(move || {
            file::write_atomic(&path, text.as_bytes(), file::PUBLIC)
        })
        .await??;
        progress.read = Some(block);
        Ok(block.number.0 < last)
    }

    async fn load(&self, path: &Path) -> Result<Option<SourceBlock>, String> {
        let cursor = match tokio::fs::read(path).await {
            Ok(bytes) => serde_json::from_slice::<Cursor>(&bytes).map_err(|it| it.to_string()),
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => Err(error.to_string()),
        };
        let cursor = cursor.map_err(|why| {
            format!(
                "{} cannot be read: {why}. If you delete it, the watcher reads all blocks again, \
                 and skips the events that are paid",
                path.display()
            )
        })?;
        Ok((cursor.selection == self.mapping.selection()).then_some(cursor.block))
    }

    async fn check_requests(&self, desk: &Desk, later: &mut Later) -> Result<(), Failure> {
        let waiting = desk.awaited(&self.name, self.mapping.prefix()).await?;
        let (mut misses, mut checked) = (BTreeMap::<_, usize>::new(), BTreeMap::new());
        let mut result = Ok(());
        for (tx_id, request) in later.due(waiting) {
            let misses = misses.entry(request.by.clone()).or_default();
            let is_allowed = *misses < MISSES && checked.len() < CHECKS;
            let Some(hash) = self.mapping.transaction(&tx_id).filter(|_| is_allowed) else {
                continue;
            };
            later.defer(&request, self.every, LONGEST);
            let events: Vec<_> = match checked.remove(&hash) {
                Some(events) => events,
                None => self
                    .source
                    .events_of(hash)
                    .await
                    .unwrap_or_else(|error| {
                        result = Err(error);
                        None
                    })
                    .unwrap_or_default(),
            };
            let event = events
                .iter()
                .find(|it| self.mapping.id(it).as_ref() == Some(&tx_id));
            if event.is_none_or(|it| self.mapping.value(it).as_ref() != Ok(&request.value)) {
                *misses += 1;
                tracing::info!(watcher = self.name, %tx_id, requested_by = %request.by, "watcher.unconfirmed");
            }
            checked.insert(hash, events);
        }
        let events: Vec<_> = checked.into_values().flatten().collect();
        self.pay(desk, &events).await?;
        Ok(result?)
    }

    /// Requests and approves the payments for these events.
    async fn pay(&self, desk: &Desk, events: &[SourceEvent]) -> Result<(), Failure> {
        for events in events.chunks(AT_ONCE) {
            let (mut wanted, expires_ms) = (Vec::new(), desk.clock.wall_ms() + MAX_LIFETIME_MS);
            for event in events {
                let Some(tx_id) = self.mapping.id(event) else {
                    continue;
                };
                match self.mapping.value(event) {
                    Err(why) => desk.oversight.unpaid(&self.name, &tx_id, &why),
                    Ok(value) => wanted.push(RequestBody {
                        memo: format!(
                            "event in block {} of chain {}",
                            event.block, self.mapping.chain_id
                        ),
                        ..RequestBody::new(RequestAct::Request, tx_id, value, expires_ms)
                    }),
                }
            }
            self.request(desk, &wanted).await?;
            let wanted: BTreeSet<_> = wanted.into_iter().map(|it| (it.tx_id, it.value)).collect();
            let mut waiting = desk.awaited(&self.name, self.mapping.prefix()).await?;
            waiting.retain(|(tx_id, it)| wanted.contains(&(tx_id.clone(), it.value.clone())));
            // The engine reports a refusal, and the request then stays in the inbox.
            let approvals = waiting
                .iter()
                .map(|it| answer(RequestAct::Approve, it))
                .collect();
            desk.say(&self.name, approvals).await?;
        }
        Ok(())
    }

    /// Returns once each request is in the replicated log, or can never be made.
    async fn request(&self, desk: &Desk, wanted: &[RequestBody]) -> Result<(), Failure> {
        for result in desk.say(&self.name, wanted.to_vec()).await? {
            // The state of the log says below what a refused request means.
            if let Err(error @ quorate_engine::Reject::Unavailable { .. }) = result {
                return Err(error.into());
            }
        }
        let all: Arc<[RequestBody]> = wanted.into();
        let settled = desk.mailbox.until(&desk.pulse, move |engine: &Engine| {
            let mut refused = Vec::new();
            for said in all.iter().rev() {
                match engine.state().takes_request(engine.node_id(), said) {
                    Ok(true) => return None,
                    Ok(false) => {}
                    Err(_) if was_decided(engine, &said.tx_id, &said.value) => {}
                    Err(error) => refused.push((said.tx_id.clone(), error)),
                }
            }
            Some(refused)
        });
        let settled = timeout(RECORDED, settled).await;
        for (tx_id, error) in
            settled.map_err(|_| "its requests do not reach the replicated log")??
        {
            match error {
                RequestError::IdUsed(_) | RequestError::Value(_) | RequestError::TooLarge => {
                    desk.oversight
                        .unpaid(&self.name, &tx_id, &error.to_string());
                }
                _ => return Err(error.into()),
            }
        }
        Ok(())
    }
}

/// Whether the last ballot of an id was decided for this very payment.
fn was_decided(engine: &Engine, tx_id: &TxId, value: &Value) -> bool {
    let last = engine.state().ballots_of(tx_id).pop();
    let decided =
        last.and_then(|it| Value::try_from(&engine.state().view_of_any_age(&it)?.value?).ok());
    engine.state().is_used(tx_id) && decided.is_some_and(|it| does_the_same(tx_id, &it, value))
}
