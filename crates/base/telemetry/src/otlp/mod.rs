//! Exports finished spans to a collector, using OTLP over gRPC or HTTP.
//!
//! Handing spans to the [`Exporter`] never blocks. A background task sends them in batches.
//! Spans that do not fit into the queue, or that the collector does not accept in time, are
//! dropped and counted.

mod collector;
mod message;
mod transport;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use quorate_tasks::{End, Task, spawn};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::span::Span;
use transport::{Refusal, Transport};

pub use collector::{Collector, EndpointError, Variables, endpoint};

/// The maximum number of queued spans. At about half a kilobyte each, they take 8 MB.
pub const QUEUE: usize = 16_384;

/// A request is sent as soon as it has this many spans. It can have more, because spans that
/// were handed over together are never split.
const BATCH: usize = 1_024;

/// The exporter's delays and timeouts.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// How long the first span of a batch waits for others.
    pub gather: Duration,
    /// How long the collector may take for a request.
    pub answer: Duration,
    /// The pause after a request that failed.
    pub pause: Duration,
    /// How long a batch is retried before it is dropped.
    pub give_up: Duration,
    /// How soon a failing collector is tried again when there are no spans to send.
    pub probe: Duration,
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            gather: Duration::from_millis(50),
            answer: Duration::from_secs(3),
            pause: Duration::from_secs(1),
            give_up: Duration::from_secs(15),
            probe: Duration::from_secs(10),
        }
    }
}

/// The node that exports the spans, in terms of OpenTelemetry's resource attributes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Resource {
    /// The cluster's name: `service.namespace`.
    pub cluster: String,
    /// The trustee's name: `service.instance.id`. It is also part of `service.name`, which is
    /// `quorate-<node_id>`, because Jaeger shows only the service name next to a span.
    pub node_id: String,
}

/// How many spans were exported and dropped since the start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ExportCounts {
    /// The spans that the collector accepted.
    pub exported: u64,
    /// The spans that did not fit into the queue, or that the collector did not accept.
    pub dropped: u64,
}

#[derive(Debug, Default)]
struct Counts {
    exported: AtomicU64,
    dropped: AtomicU64,
    waiting: AtomicUsize,
    /// Why the last request has failed.
    failure: Mutex<Option<String>>,
}

enum Handed {
    Spans(Vec<Span>),
    Flush(oneshot::Sender<()>),
}

/// Queues finished spans for the collector, without ever blocking. Clones share one queue.
#[derive(Clone, Debug)]
pub struct Exporter {
    queue: mpsc::UnboundedSender<Handed>,
    counts: Arc<Counts>,
}

impl Exporter {
    /// Starts a task on the current runtime that sends spans to the collector, and ends when the last
    /// clone is dropped. If `collector` is an error, every span is dropped for that reason.
    pub fn start(collector: Result<Collector, String>, resource: Resource, mut pace: Pace) -> Self {
        let (queue, handed) = mpsc::unbounded_channel();
        let counts = Arc::new(Counts::default());
        if let Ok(Collector {
            timeout: Some(timeout),
            ..
        }) = collector
        {
            pace.answer = timeout;
        }
        let handed = Arc::new(tokio::sync::Mutex::new(handed));
        let export = Task::restarted(&counts, move |counts| {
            let sender = Sender {
                collector: collector.clone(),
                transport: None,
                resource: resource.clone(),
                counts,
                pace,
            };
            let handed = handed.clone();
            async move { sender.run(&mut *handed.lock().await).await }
        });
        spawn("trace export", export);
        Self { queue, counts }
    }

    /// Queues a group of spans. If the whole group does not fit, all of its spans are dropped.
    pub fn offer(&self, spans: Vec<Span>) {
        let more = spans.len();
        if more == 0 {
            return;
        }
        // This counter bounds the queue. A bounded channel would count groups, and not spans.
        let room = |waiting: usize| (waiting + more <= QUEUE).then_some(waiting + more);
        let waiting = &self.counts.waiting;
        let taken = waiting.try_update(Ordering::Relaxed, Ordering::Relaxed, room);
        if taken.is_err() || self.queue.send(Handed::Spans(spans)).is_err() {
            self.counts
                .dropped
                .fetch_add(more as u64, Ordering::Relaxed);
        }
    }

    /// Waits until all spans that were queued earlier have been sent or dropped, but not longer
    /// than `within`.
    pub async fn flush(&self, within: Duration) {
        let (done, flushed) = oneshot::channel();
        if self.queue.send(Handed::Flush(done)).is_ok() {
            // A timeout needs no handling here, because the counts show what was exported.
            let _ = tokio::time::timeout(within, flushed).await;
        }
    }

    /// Says why spans do not reach the collector, if they do not.
    pub fn failure(&self) -> Option<String> {
        self.counts.failure.lock().clone()
    }

    /// Returns how many spans were exported and dropped so far.
    pub fn counts(&self) -> ExportCounts {
        ExportCounts {
            exported: self.counts.exported.load(Ordering::Relaxed),
            dropped: self.counts.dropped.load(Ordering::Relaxed),
        }
    }
}

struct Sender {
    collector: Result<Collector, String>,
    /// It is opened again after a failure, so that renewed TLS files need no restart.
    transport: Option<Transport>,
    resource: Resource,
    counts: Arc<Counts>,
    pace: Pace,
}

impl Sender {
    async fn run(mut self, handed: &mut mpsc::UnboundedReceiver<Handed>) -> End {
        let mut batch = Vec::new();
        let mut flushed = Vec::new();
        // An empty request shows a wrong setting before the first payment does.
        drop(self.attempt(&[]).await);
        loop {
            let is_failing = self.counts.failure.lock().is_some();
            let first = tokio::select! {
                first = handed.recv() => first,
                () = tokio::time::sleep(self.pace.probe), if is_failing => {
                    drop(self.attempt(&[]).await);
                    continue;
                }
            };
            let Some(first) = first else { return End::Done };
            take(first, &mut batch, &mut flushed);
            let gathered = tokio::time::sleep(self.pace.gather);
            tokio::pin!(gathered);
            while batch.len() < BATCH && flushed.is_empty() {
                tokio::select! {
                    more = handed.recv() => match more {
                        Some(more) => take(more, &mut batch, &mut flushed),
                        None => break,
                    },
                    () = &mut gathered => break,
                }
            }
            if !batch.is_empty() {
                self.send(std::mem::take(&mut batch)).await;
            }
            for done in flushed.drain(..) {
                // The caller of `flush` may have timed out already.
                let _ = done.send(());
            }
        }
    }

    async fn send(&mut self, spans: Vec<Span>) {
        let total = spans.len();
        let pace = self.pace;
        let began = Instant::now();
        let exported = loop {
            match self.attempt(&spans).await {
                Ok(accepted) => break accepted,
                Err(refusal)
                    if refusal.is_temporary && began.elapsed() + pace.pause < pace.give_up =>
                {
                    tokio::time::sleep(pace.pause).await;
                }
                Err(_) => break 0,
            }
        };
        let counts = &self.counts;
        counts.waiting.fetch_sub(total, Ordering::Relaxed);
        counts
            .exported
            .fetch_add(exported as u64, Ordering::Relaxed);
        counts
            .dropped
            .fetch_add((total - exported) as u64, Ordering::Relaxed);
    }

    /// Sends one request, notes whether it has failed, and returns how many spans were accepted.
    async fn attempt(&mut self, spans: &[Span]) -> Result<usize, Refusal> {
        let result = self.export(spans).await;
        let failure = result.as_ref().err().map(|refusal| match &self.collector {
            Ok(collector) => format!(
                "the trace collector at {} does not accept spans: {}",
                collector.authority(),
                collector.without_secrets(&refusal.why)
            ),
            Err(why) => format!("no traces are exported: {why}"),
        });
        let before = std::mem::replace(&mut *self.counts.failure.lock(), failure.clone());
        match (before, failure) {
            (None, Some(error)) => {
                // Manual: The trace collector does not accept spans. The node queues them, and
                // drops them if the queue fills up or the collector stays unavailable.
                tracing::warn!(
                    %error,
                    "telemetry.collector_away: the trace collector does not accept spans; they \
                     are queued, and dropped if this lasts"
                );
            }
            (Some(_), None) => {
                // Manual: The trace collector accepts spans again.
                tracing::info!("telemetry.collector_back");
            }
            _ => {}
        }
        result
    }

    async fn export(&mut self, spans: &[Span]) -> Result<usize, Refusal> {
        let lasting = |why| Refusal {
            why,
            is_temporary: false,
        };
        let patience = self.pace.answer;
        let collector = self
            .collector
            .as_ref()
            .map_err(|why| lasting(why.clone()))?;
        let mut transport = match self.transport.take() {
            Some(transport) => transport,
            None => {
                // Reading the system's CA certificates would hold up the node's thread.
                let collector = collector.clone();
                let opened =
                    tokio::task::spawn_blocking(move || Transport::open(&collector, patience));
                let opened = opened.await.map_err(|error| lasting(error.to_string()))?;
                opened.map_err(lasting)?
            }
        };
        let request = message::request(&self.resource, spans);
        let answer = tokio::time::timeout(patience, transport.export(collector, request)).await;
        let late = |_| Refusal::temporary(format!("no answer within {patience:?}"));
        let partial = answer.map_err(late)??.partial_success.unwrap_or_default();
        self.transport = Some(transport);
        let rejected = usize::try_from(partial.rejected_spans).unwrap_or(0);
        if rejected >= spans.len().max(1) {
            return Err(lasting(format!(
                "it has rejected them ({})",
                partial.error_message
            )));
        }
        Ok(spans.len() - rejected)
    }
}

fn take(handed: Handed, batch: &mut Vec<Span>, flushed: &mut Vec<oneshot::Sender<()>>) {
    match handed {
        Handed::Spans(spans) => batch.extend(spans),
        Handed::Flush(done) => flushed.push(done),
    }
}

#[cfg(test)]
mod tests;
