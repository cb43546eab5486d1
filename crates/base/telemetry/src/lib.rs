//! Log output, metrics and traces for Quorate's processes.
//!
//! [`init`] starts the log output of a process. [`Metrics`] holds every metric of one node.
//! [`TraceContext`] is a W3C trace context that each node derives from the cluster id and the
//! `tx_id`, so all nodes add their spans to the same trace without coordinating. [`Exporter`]
//! sends each finished [`Span`] to an OTLP collector.
//!
//! Telemetry must never block its callers. When a reader or a collector does not keep up, log
//! lines and spans are dropped and counted.
//!
//! A transaction must never be a metric's label, because the number of series would have no limit.

pub mod log;
pub mod metrics;
pub mod otlp;
pub mod span;
mod stage;
pub mod trace;

pub use log::{Format, InitError, LogHandle, LogSettings, init, lost_lines};
pub use metrics::Metrics;
pub use otlp::{ExportCounts, Exporter, Pace, Resource};
pub use span::{Span, SpanIds};
pub use stage::{Stage, StageSink};
pub use trace::{SpanId, TraceContext, TraceId};
