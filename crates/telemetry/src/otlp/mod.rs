//! Exports finished spans to a collector, using OTLP over gRPC.
//!
//! Handing spans to the [`Exporter`] never blocks. A background task sends them in batches.
//! Spans that do not fit into the queue, or that the collector does not accept in time, are
//! dropped and counted.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::tonic::common::v1::{
    AnyValue, ArrayValue, InstrumentationScope, KeyValue, any_value,
};
use opentelemetry_proto::tonic::resource::v1::Resource as WireResource;
use opentelemetry_proto::tonic::trace::v1::span::{Event, Link, SpanKind};
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span as WireSpan, Status};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;
use tonic::Code;
use tonic::transport::{Channel, Endpoint};

use crate::span::{Attributes, Span, Value, Voice};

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
}

impl Default for Pace {
    fn default() -> Self {
        Self {
            gather: Duration::from_millis(50),
            answer: Duration::from_secs(3),
            pause: Duration::from_secs(1),
            give_up: Duration::from_secs(15),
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

/// The collector's endpoint is not valid. The message is written to follow the name of the
/// configuration key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("is not valid ({reason}): use http://host:port, for example http://127.0.0.1:4317")]
pub struct EndpointError {
    reason: String,
}

/// Parses an endpoint of the form `http://host:port`.
///
/// # Errors
/// [`EndpointError`] with what is wrong with it.
pub fn endpoint(text: &str) -> Result<Endpoint, EndpointError> {
    let wrong = |reason: &str| EndpointError {
        reason: reason.to_owned(),
    };
    let Some(rest) = text.strip_prefix("http://") else {
        return Err(wrong("only plain http:// is supported, without TLS"));
    };
    if rest.trim_end_matches('/').contains('/') {
        return Err(wrong("a gRPC endpoint must not have a path"));
    }
    let endpoint = Endpoint::from_shared(text.to_owned()).map_err(|e| wrong(&e.to_string()))?;
    if endpoint.uri().port_u16().is_none() {
        return Err(wrong("the port is missing"));
    }
    Ok(endpoint.connect_timeout(Pace::default().answer))
}

impl Exporter {
    /// Starts a task on the current runtime that sends spans to the collector. The task
    /// connects when it first has something to send, and ends when the last clone is dropped.
    pub fn start(endpoint: &Endpoint, resource: Resource, pace: Pace) -> Self {
        let (queue, handed) = mpsc::unbounded_channel();
        let counts = Arc::new(Counts::default());
        let sender = Sender {
            client: TraceServiceClient::new(endpoint.connect_lazy()),
            resource,
            counts: counts.clone(),
            pace,
            away: false,
        };
        tokio::spawn(sender.run(handed));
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
        let taken = waiting.fetch_update(Ordering::Relaxed, Ordering::Relaxed, room);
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

    /// Returns how many spans were exported and dropped so far.
    pub fn counts(&self) -> ExportCounts {
        ExportCounts {
            exported: self.counts.exported.load(Ordering::Relaxed),
            dropped: self.counts.dropped.load(Ordering::Relaxed),
        }
    }
}

struct Sender {
    client: TraceServiceClient<Channel>,
    resource: Resource,
    counts: Arc<Counts>,
    pace: Pace,
    away: bool,
}

impl Sender {
    async fn run(mut self, mut handed: mpsc::UnboundedReceiver<Handed>) {
        let mut batch = Vec::new();
        let mut flushed = Vec::new();
        while let Some(first) = handed.recv().await {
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
            // The request is built again for each attempt, because the first one usually
            // succeeds.
            let request = request(&self.resource, &spans);
            let asked = tokio::time::timeout(pace.answer, self.client.export(request));
            let (error, passes) = match asked.await {
                Ok(Ok(answer)) => {
                    let partial = answer.into_inner().partial_success;
                    let rejected = partial.map_or(0, |partial| partial.rejected_spans);
                    break total - usize::try_from(rejected).unwrap_or(0).min(total);
                }
                Ok(Err(status)) => (status.to_string(), passes(status.code())),
                Err(_) => (format!("no answer in {:?}", pace.answer), true),
            };
            if !std::mem::replace(&mut self.away, true) {
                // Manual: The trace collector does not accept spans. The node queues them, and
                // drops them if the queue fills up or the collector stays unavailable.
                tracing::warn!(
                    %error,
                    "telemetry.collector_away: the trace collector does not accept spans; they \
                     are queued, and dropped if this lasts"
                );
            }
            if !passes || began.elapsed() + pace.pause >= pace.give_up {
                break 0;
            }
            tokio::time::sleep(pace.pause).await;
        };
        if exported > 0 && std::mem::take(&mut self.away) {
            // Manual: The trace collector accepts spans again.
            tracing::info!("telemetry.collector_back");
        }
        let counts = &self.counts;
        counts.waiting.fetch_sub(total, Ordering::Relaxed);
        counts
            .exported
            .fetch_add(exported as u64, Ordering::Relaxed);
        counts
            .dropped
            .fetch_add((total - exported) as u64, Ordering::Relaxed);
    }
}

/// Returns whether OTLP allows a retry after this status code. A request that the collector
/// cannot parse or does not permit would fail again.
fn passes(code: Code) -> bool {
    matches!(
        code,
        Code::Cancelled
            | Code::DeadlineExceeded
            | Code::ResourceExhausted
            | Code::Aborted
            | Code::OutOfRange
            | Code::Unavailable
            | Code::DataLoss
    )
}

fn take(handed: Handed, batch: &mut Vec<Span>, flushed: &mut Vec<oneshot::Sender<()>>) {
    match handed {
        Handed::Spans(spans) => batch.extend(spans),
        Handed::Flush(done) => flushed.push(done),
    }
}

/// Builds one request, with the node's spans and the cluster's spans as separate resources.
fn request(resource: &Resource, spans: &[Span]) -> ExportTraceServiceRequest {
    let (node, cluster): (Vec<_>, Vec<_>) =
        spans.iter().partition(|span| span.voice == Voice::Node);
    let text = |key, value: String| key_value(key, &Value::from(value));
    let namespace = || text("service.namespace", resource.cluster.clone());
    let own = vec![
        text("service.name", format!("quorate-{}", resource.node_id)),
        namespace(),
        text("service.instance.id", resource.node_id.clone()),
        text("service.version", env!("CARGO_PKG_VERSION").to_owned()),
    ];
    // These attributes must be identical on every node, so they do not name the node.
    let common = vec![text("service.name", "quorate".to_owned()), namespace()];
    let groups = [(own, node), (common, cluster)];
    let resource_spans = groups
        .into_iter()
        .filter(|(_, spans)| !spans.is_empty())
        .map(|(attributes, spans)| resource_spans(attributes, spans));
    ExportTraceServiceRequest {
        resource_spans: resource_spans.collect(),
    }
}

fn resource_spans(attributes: Vec<KeyValue>, spans: Vec<&Span>) -> ResourceSpans {
    ResourceSpans {
        resource: Some(WireResource {
            attributes,
            ..WireResource::default()
        }),
        scope_spans: vec![ScopeSpans {
            scope: Some(InstrumentationScope {
                name: "quorate".to_owned(),
                ..InstrumentationScope::default()
            }),
            spans: spans.into_iter().map(wire).collect(),
            ..ScopeSpans::default()
        }],
        ..ResourceSpans::default()
    }
}

fn wire(span: &Span) -> WireSpan {
    WireSpan {
        trace_id: span.trace_id.as_bytes().to_vec(),
        span_id: span.span_id.as_bytes().to_vec(),
        parent_span_id: span
            .parent
            .map_or_else(Vec::new, |id| id.as_bytes().to_vec()),
        // W3C: sampled.
        flags: 1,
        name: span.name.to_owned(),
        kind: SpanKind::Internal.into(),
        start_time_unix_nano: span.start_ns,
        end_time_unix_nano: span.end_ns,
        attributes: key_values(&span.attributes),
        events: span
            .events
            .iter()
            .map(|event| Event {
                time_unix_nano: event.at_ns,
                name: event.name.to_owned(),
                attributes: key_values(&event.attributes),
                ..Event::default()
            })
            .collect(),
        links: span
            .links
            .iter()
            .map(|link| Link {
                trace_id: link.trace_id.as_bytes().to_vec(),
                span_id: link.span_id.as_bytes().to_vec(),
                ..Link::default()
            })
            .collect(),
        status: span.error.as_ref().map(|why| Status {
            message: why.to_string(),
            code: StatusCode::Error.into(),
        }),
        ..WireSpan::default()
    }
}

fn key_values(attributes: &Attributes) -> Vec<KeyValue> {
    let pairs = attributes.iter();
    pairs.map(|(key, value)| key_value(key, value)).collect()
}

fn key_value(key: &str, value: &Value) -> KeyValue {
    use any_value::Value as Wire;
    let text = |text: &str| Wire::StringValue(text.to_owned());
    let value = match value {
        Value::Word(word) => text(word),
        Value::Text(found) => text(found),
        // No number in a span comes close to this limit.
        Value::Number(number) => Wire::IntValue(i64::try_from(*number).unwrap_or(i64::MAX)),
        Value::Flag(flag) => Wire::BoolValue(*flag),
        Value::List(names) => Wire::ArrayValue(ArrayValue {
            values: names
                .iter()
                .map(|name| AnyValue {
                    value: Some(text(name)),
                })
                .collect(),
        }),
    };
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value: Some(value) }),
        ..KeyValue::default()
    }
}

#[cfg(test)]
mod tests;
