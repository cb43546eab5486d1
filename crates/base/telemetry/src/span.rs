//! A compact representation of finished spans, and a generator for span ids.
//!
//! Spans are kept small because a node holds many of them in memory and may export only a few.

use std::borrow::Cow;
use std::sync::Arc;

use crate::trace::{SpanId, TraceContext, TraceId};

/// Whether a span describes one node or the whole cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Voice {
    /// The span describes what happened on this node.
    Node,
    /// The span is derived from the replicated log, and is identical on every node. Every node
    /// exports it, so the trace stays complete when a node dies. A collector that deduplicates
    /// spans by their content keeps one copy.
    Cluster,
}

/// The value of an attribute.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// A fixed text that is compiled into the program.
    Word(&'static str),
    /// Any text.
    Text(Arc<str>),
    /// A number.
    Number(u64),
    /// Yes or no.
    Flag(bool),
    /// Names, in order.
    List(Vec<Arc<str>>),
}

impl From<&'static str> for Value {
    fn from(word: &'static str) -> Self {
        Self::Word(word)
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text.into())
    }
}

impl From<Arc<str>> for Value {
    fn from(text: Arc<str>) -> Self {
        Self::Text(text)
    }
}

impl From<u64> for Value {
    fn from(number: u64) -> Self {
        Self::Number(number)
    }
}

impl From<usize> for Value {
    fn from(number: usize) -> Self {
        Self::Number(number as u64)
    }
}

impl From<bool> for Value {
    fn from(flag: bool) -> Self {
        Self::Flag(flag)
    }
}

impl From<Vec<Arc<str>>> for Value {
    fn from(names: Vec<Arc<str>>) -> Self {
        Self::List(names)
    }
}

/// The names and values of a span's or an event's attributes.
pub type Attributes = Vec<(&'static str, Value)>;

/// Something that happened at one moment of a span.
#[derive(Clone, Debug, PartialEq)]
pub struct SpanEvent {
    /// The time of the event, in nanoseconds since the Unix epoch.
    pub at_ns: u64,
    /// The name of the event.
    pub name: &'static str,
    /// Further details.
    pub attributes: Attributes,
}

/// A finished span.
#[derive(Clone, Debug, PartialEq)]
pub struct Span {
    /// Whether the span describes this node or the cluster.
    pub voice: Voice,
    /// The trace that the span belongs to.
    pub trace_id: TraceId,
    /// The id of the span within its trace.
    pub span_id: SpanId,
    /// The parent span, or `None` for the root span.
    pub parent: Option<SpanId>,
    /// The name of the operation.
    pub name: Cow<'static, str>,
    /// The start time, in nanoseconds since the Unix epoch.
    pub start_ns: u64,
    /// The end time, in nanoseconds since the Unix epoch.
    pub end_ns: u64,
    /// Further details.
    pub attributes: Attributes,
    /// The events that happened during the span.
    pub events: Vec<SpanEvent>,
    /// Links to related spans, in this trace or in others.
    pub links: Vec<TraceContext>,
    /// What went wrong, if something did.
    pub error: Option<Arc<str>>,
}

impl Span {
    /// Creates a span without attributes. It lasts at least one microsecond, because that is
    /// Jaeger's resolution, and Jaeger warns about a span without a duration.
    pub fn new(
        parent: TraceContext,
        span_id: SpanId,
        name: impl Into<Cow<'static, str>>,
        (start_ns, end_ns): (u64, u64),
    ) -> Self {
        Self {
            voice: Voice::Node,
            trace_id: parent.trace_id,
            span_id,
            parent: Some(parent.span_id),
            name: name.into(),
            start_ns,
            end_ns: end_ns.max(start_ns.saturating_add(1_000)),
            attributes: Vec::new(),
            events: Vec::new(),
            links: Vec::new(),
            error: None,
        }
    }

    /// Adds an attribute.
    #[must_use]
    pub fn with(mut self, name: &'static str, value: impl Into<Value>) -> Self {
        self.attributes.push((name, value.into()));
        self
    }

    /// Marks the span as failed.
    #[must_use]
    pub fn failed(mut self, why: impl Into<Arc<str>>) -> Self {
        self.error = Some(why.into());
        self
    }

    /// The value of an attribute.
    pub fn attribute(&self, name: &str) -> Option<&Value> {
        let found = self.attributes.iter().find(|(own, _)| *own == name);
        found.map(|(_, value)| value)
    }
}

/// Generates span ids. One generator never repeats an id, and two ids from different generators
/// are equal with a probability of 2^-64.
#[derive(Clone, Debug)]
pub struct SpanIds(u64);

impl SpanIds {
    /// Creates a generator. The seed should be random.
    pub fn new(seed: u64) -> Self {
        Self(seed)
    }

    /// Returns the next id. It is a counter passed through the output function of SplitMix64,
    /// which is a bijection, so ids look random and never repeat.
    pub fn next_id(&mut self) -> SpanId {
        loop {
            self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mut mixed = self.0;
            mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
            if let Some(id) = SpanId::from_bytes((mixed ^ (mixed >> 31)).to_be_bytes()) {
                return id;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn ids_differ_and_are_never_zero() {
        // The state from which the next output would be zero.
        let mut before_zero = SpanIds::new(0u64.wrapping_sub(0x9e37_79b9_7f4a_7c15));
        assert_ne!(before_zero.next_id().as_bytes(), &[0; 8]);
        let mut ids = SpanIds::new(7);
        let all: HashSet<_> = (0..10_000).map(|_| ids.next_id()).collect();
        assert_eq!(all.len(), 10_000);
    }
}
