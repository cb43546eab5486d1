//! Writes spans as a request of OTLP.

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::{
    AnyValue, ArrayValue, InstrumentationScope, KeyValue, any_value,
};
use opentelemetry_proto::tonic::resource::v1::Resource as WireResource;
use opentelemetry_proto::tonic::trace::v1::span::{Event, Link, SpanKind};
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span as WireSpan, Status};

use super::Resource;
use crate::span::{Attributes, Span, Value, Voice};

/// Builds one request, with the node's spans and the cluster's spans as separate resources.
pub(super) fn request(resource: &Resource, spans: &[Span]) -> ExportTraceServiceRequest {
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
        name: span.name.to_string(),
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
