//! Traces the calls that change a payment without a vote. Each span links to its caller's trace.

use std::sync::Arc;

use parking_lot::Mutex;
use quorate_engine::Reject;
use quorate_protocol::request::RequestError;
use quorate_protocol::statement::{RequestBody, request_digest};
use quorate_protocol::wire::RequestAct;
use quorate_protocol::{ClusterId, NodeId, TxId, Value};
use quorate_telemetry::{Exporter, Span, SpanIds, TraceContext, trace};
use tonic::metadata::MetadataMap;

use super::{Settings, is_exported, wall_ns};

/// The trace that a caller has named. An invalid header is ignored, as W3C Trace Context requires.
pub fn link_of(metadata: &MetadataMap) -> Option<TraceContext> {
    metadata.get(trace::HEADER)?.to_str().ok()?.parse().ok()
}

/// When a call has arrived, and the trace of its caller.
#[derive(Clone, Copy)]
pub struct Arrived {
    at_ns: u64,
    link: Option<TraceContext>,
}

impl Arrived {
    /// Notes the present time, and the caller's span if its metadata names one.
    pub fn now(metadata: &MetadataMap) -> Self {
        Self {
            at_ns: wall_ns(),
            link: link_of(metadata),
        }
    }
}

/// Builds the spans of calls. They do not pass through the driver, so they are exported from here.
pub struct Calls {
    own: Arc<str>,
    cluster_id: ClusterId,
    output: Option<(Settings, Exporter)>,
    ids: Mutex<SpanIds>,
}

/// A call's effect on one request.
pub struct Act<'a> {
    /// The name of the span.
    pub name: &'static str,
    /// The request's id.
    pub tx_id: &'a TxId,
    /// The request's value.
    pub value: &'a Value,
    /// When the request expires, in milliseconds since the Unix epoch.
    pub expires_ms: u64,
    /// Why the engine has refused the act, if it has.
    pub refusal: Option<&'a Reject>,
}

impl<'a> Act<'a> {
    /// Returns `None` if there is no request under which the span could hang.
    pub fn of(said: &'a RequestBody, refusal: Option<&'a Reject>) -> Option<Self> {
        let name = match (said.act, refusal) {
            (RequestAct::Unspecified, _)
            | (RequestAct::Request, Some(_))
            | (_, Some(Reject::Request(RequestError::Unknown(_)))) => return None,
            (RequestAct::Request, None) => "call.request",
            (RequestAct::Approve, _) => "call.approve",
            (RequestAct::Decline, _) => "call.decline",
            (RequestAct::Withdraw, _) => "call.withdraw",
            (RequestAct::Cancel, _) => "call.cancel",
        };
        Some(Self {
            name,
            tx_id: &said.tx_id,
            value: &said.value,
            expires_ms: said.expires_ms,
            refusal,
        })
    }
}

impl Calls {
    /// Without an `output`, no span is built. `seed` chooses the spans' ids.
    pub fn new(
        own: &NodeId,
        cluster_id: ClusterId,
        output: Option<(Settings, Exporter)>,
        seed: u64,
    ) -> Self {
        Self {
            own: own.as_str().into(),
            cluster_id,
            output,
            ids: Mutex::new(SpanIds::new(seed)),
        }
    }

    /// Whether any span can be exported.
    pub fn is_on(&self) -> bool {
        self.output.is_some()
    }

    /// The engine has taken or refused an act on a request.
    pub fn on_request(&self, arrived: Arrived, act: &Act<'_>) {
        let digest = request_digest(self.cluster_id, act.tx_id, act.value);
        let parent = TraceContext::request(&self.cluster_id, act.tx_id, &digest, act.expires_ms);
        // The messages of refusals can name the payee and the amount.
        let error = act.refusal.map(|refusal| match refusal {
            Reject::Policy { reason, .. } | Reject::Unavailable { reason, .. } => *reason,
            Reject::Request(error) => error.reason(),
            _ => "the node refused it",
        });
        self.export(arrived, act.name, parent, act.tx_id, error);
    }

    /// An operator's call has changed a ballot.
    pub fn on_ballot(&self, arrived: Arrived, name: &'static str, tx_id: &TxId) {
        let parent = TraceContext::decision(&self.cluster_id, tx_id);
        self.export(arrived, name, parent, tx_id, None);
    }

    fn export(
        &self,
        arrived: Arrived,
        name: &'static str,
        parent: TraceContext,
        tx_id: &TxId,
        error: Option<&str>,
    ) {
        let Some((settings, exporter)) = &self.output else {
            return;
        };
        if !is_exported(*settings, &parent, tx_id) {
            return;
        }
        let span_id = self.ids.lock().next_id();
        let mut span = Span::new(parent, span_id, name, (arrived.at_ns, wall_ns()))
            .with("quorate.tx_id", tx_id.to_string())
            .with("quorate.node_id", self.own.clone());
        span.links.extend(arrived.link);
        span.error = error.map(Arc::from);
        exporter.offer(vec![span]);
    }
}
