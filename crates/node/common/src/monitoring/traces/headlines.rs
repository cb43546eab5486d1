//! Builds the first rows of a trace, which name its result, its stops and its liars.
//!
//! A collector cannot change a span, and `request` and `decision` are exported before their result
//! is known. Each headline is therefore a root span of its own. Jaeger sorts roots by their start and
//! names the trace after the first, so each headline starts slightly before the previous one.

use std::collections::{HashMap, VecDeque};

use quorate_protocol::TxId;
use quorate_protocol::state::LogState;
use quorate_protocol::wire::{
    BoardEvent, EndingChanged, EndingStep, Request, RequestChange, RequestChanged, RequestState,
    ViolationFound,
};
use quorate_protocol::words::{request_word, violation_word};
use quorate_telemetry::span::{Attributes, Value, Voice};
use quorate_telemetry::{Span, SpanId, TraceContext};

use super::{Traces, is_exported};

/// How many ids are remembered. The oldest are forgotten first.
pub(super) const REMEMBERED: usize = 20_000;

/// A result starts one microsecond earlier for each such part of its id's age. A node that has
/// restarted can then put its headline above those that it has forgotten.
const AGE_MS_PER_LEAD_US: u64 = 100;

/// A lie starts before the other spans, but after every result, so that the result names the trace.
const LEAD_OF_LIES_US: u64 = 1;

/// The most trustees in a span's name. Collectors index the names, so there must be few of them.
const NAMED: usize = 3;

/// What is remembered of the headlines of one id.
#[derive(Debug)]
struct Top {
    /// When the id's first request or ballot was opened, in milliseconds since the Unix epoch.
    began_ms: u64,
    /// How long before that time the latest result starts.
    lead_us: u64,
    /// The state in the latest result.
    state: Option<&'static str>,
    /// Whether any headline was exported.
    is_shown: bool,
}

/// The tops of the latest traces.
#[derive(Debug, Default)]
pub(super) struct Tops {
    by_id: HashMap<TxId, Top>,
    oldest_first: VecDeque<TxId>,
}

impl Tops {
    /// Notes that a request or a ballot of an id was opened at this time.
    pub(super) fn opened(&mut self, tx_id: &TxId, opened_ms: u64) {
        self.of(tx_id, opened_ms);
    }

    fn of(&mut self, tx_id: &TxId, opened_ms: u64) -> &mut Top {
        let tx_id = tx_id.user_id();
        if !self.by_id.contains_key(&tx_id) {
            self.oldest_first.push_back(tx_id.clone());
            if self.oldest_first.len() > REMEMBERED
                && let Some(oldest) = self.oldest_first.pop_front()
            {
                self.by_id.remove(&oldest);
            }
        }
        let top = self.by_id.entry(tx_id).or_insert(Top {
            began_ms: opened_ms,
            lead_us: LEAD_OF_LIES_US,
            state: None,
            is_shown: false,
        });
        top.began_ms = top.began_ms.min(opened_ms);
        top
    }

    fn is_shown(&self, tx_id: &TxId) -> bool {
        let top = self.by_id.get(&tx_id.user_id());
        top.is_some_and(|top| top.is_shown)
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }
}

/// What a headline is about.
#[derive(Clone, Copy)]
enum Topic {
    /// A request or a ballot has this state.
    State(&'static str),
    /// Trustees have given the id up, but it has not ended yet.
    GiveUp,
    Violation,
}

impl Traces {
    /// `opened_ms` is the time of the request or the ballot that the headline is about.
    fn headline(
        &mut self,
        tx_id: &TxId,
        event: &BoardEvent,
        opened_ms: u64,
        topic: Topic,
        name: String,
    ) -> Span {
        let top = self.tops.of(tx_id, opened_ms);
        top.is_shown = true;
        let age_ms = event.time_ms.saturating_sub(top.began_ms);
        let above_all_us = top.lead_us.max(age_ms / AGE_MS_PER_LEAD_US) + 1;
        let (word, lead_us) = match topic {
            Topic::State(_) => ("state", above_all_us),
            Topic::GiveUp => ("give_up", above_all_us),
            Topic::Violation => ("violation", LEAD_OF_LIES_US),
        };
        top.lead_us = top.lead_us.max(lead_us);
        let began_ns = top.began_ms.saturating_mul(1_000_000);
        let start_ns = began_ns.saturating_sub(lead_us * 1_000);
        let end_ns = event.time_ms.saturating_mul(1_000_000);
        // Nodes that remember different starts must not export different spans under one id.
        let span_id = SpanId::in_log(&self.cluster_id, tx_id, (&name, event.revision, start_ns));
        let trace = TraceContext::decision(&self.cluster_id, tx_id);
        let mut span = Span::new(trace, span_id, name, (start_ns, end_ns))
            .with("quorate.tx_id", tx_id.to_string())
            .with("quorate.revision", event.revision)
            .with("quorate.headline", word);
        span.voice = Voice::Cluster;
        span.parent = None;
        if let Topic::State(state) = topic {
            top.state = Some(state);
            span = span.with("quorate.state", state);
        }
        span
    }

    /// Names the result of a ballot, unless a request or the id's give-ups decide the result.
    pub(super) fn ballot_headline(&mut self, tx_id: &TxId, ended: &Ended<'_>, log: &LogState) {
        let user_id = tx_id.user_id();
        let awaits_request = log.requested(&user_id).is_some() && !log.is_used(&user_id);
        if awaits_request
            || self.request_of(tx_id, log).is_some()
            || log.is_given_up_for_good(&user_id)
        {
            return;
        }
        let is_sampled = self.ballots.get(tx_id).is_some_and(|ballot| ballot.shown);
        if !is_sampled && !self.tops.is_shown(tx_id) {
            return;
        }
        let topic = Topic::State(ended.state);
        let name = ended.state.to_owned();
        let mut span = self.headline(tx_id, ended.event, ended.opened_ms, topic, name);
        span.error = ended.error.clone();
        self.ready.push(vec![span]);
    }

    /// Names a request's end, each answer that holds it back, and each change that outdates those.
    pub(super) fn request_headline(
        &mut self,
        tx_id: &TxId,
        event: &BoardEvent,
        changed: &RequestChanged,
        log: &LogState,
    ) {
        let (Some(settings), Some(request)) = (self.settings, &changed.request) else {
            return;
        };
        let state = request_word(request.state());
        let top = self.tops.of(tx_id, request.opened_ms);
        let is_news = match changed.change() {
            RequestChange::Declined | RequestChange::Withdrawn | RequestChange::Closed => true,
            _ => top.state.is_some_and(|shown| shown != state),
        };
        let trace = TraceContext::decision(&self.cluster_id, tx_id);
        // The aborted tries of a request are always exported, so its end must be too.
        let has_aborted_try = request.tries.len() > 1
            || request.closed
                && !request.tries.is_empty()
                && request.state() != RequestState::Confirmed;
        let is_wanted = top.is_shown || has_aborted_try || is_exported(settings, &trace, tx_id);
        if !is_news || !is_wanted || !self.is_on() || !speaks_for_id(tx_id, changed, request, log) {
            return;
        }
        let name = request_name(changed, request);
        let mut span = self.headline(tx_id, event, request.opened_ms, Topic::State(state), name);
        span.attributes.extend(declines(request, settings.values));
        if request.state() == RequestState::Failed {
            span = span.failed("the payment has failed");
        }
        self.ready.push(vec![span]);
    }

    /// Names a trustee that has misbehaved. Only signed evidence makes that a lie and an error.
    pub(super) fn violation_headline(
        &mut self,
        tx_id: &TxId,
        event: &BoardEvent,
        found: &ViolationFound,
        log: &LogState,
    ) -> Span {
        let kind = violation_word(found.r#type());
        let accused = &found.node_id;
        let name = match found.misbehaviour {
            Some(_) => format!("{accused} lied: {kind}"),
            None => format!("{accused} is accused: {kind}"),
        };
        let opened_ms = first_opened_ms(tx_id, event, log);
        let span = self
            .headline(tx_id, event, opened_ms, Topic::Violation, name)
            .with("quorate.accused", accused.clone())
            .with("quorate.kind", kind);
        match found.misbehaviour {
            Some(_) => span.failed(format!("{kind} by {accused}")),
            None => span,
        }
    }

    /// An id has come closer to its end. That is rare, so it is exported without sampling.
    pub(super) fn ending_changed(
        &mut self,
        (index, event): (u64, &BoardEvent),
        tx_id: &TxId,
        changed: &EndingChanged,
        log: &LogState,
    ) {
        if !self.is_on() {
            return;
        }
        let names = changed.node_ids.join(", ");
        let (topic, name) = match changed.step() {
            EndingStep::Unspecified => return,
            EndingStep::GiveUp => (Topic::GiveUp, format!("give-up by {names}")),
            EndingStep::Aborted => (Topic::GiveUp, "given up, but not final yet".to_owned()),
            EndingStep::Ended => {
                let state = request_word(RequestState::Failed);
                (Topic::State(state), format!("{state}: given up for good"))
            }
            EndingStep::Promise => {
                let name = ("ending.promised", event.revision, index);
                let span = self.common(tx_id, name, (event.time_ms, event.time_ms));
                return self.emit(tx_id, vec![span.with("quorate.trustee", names)]);
            }
        };
        let opened_ms = first_opened_ms(tx_id, event, log);
        let trustees = changed.node_ids.iter().map(|name| name.as_str().into());
        let span = self
            .headline(tx_id, event, opened_ms, topic, name)
            .with("quorate.trustees", Value::List(trustees.collect()));
        self.ready.push(vec![span]);
    }
}

/// The end of a ballot.
pub(super) struct Ended<'a> {
    pub(super) event: &'a BoardEvent,
    pub(super) opened_ms: u64,
    pub(super) state: &'static str,
    pub(super) error: Option<std::sync::Arc<str>>,
}

/// When the oldest request or ballot of an id was opened, as far as the state still knows.
fn first_opened_ms(tx_id: &TxId, event: &BoardEvent, log: &LogState) -> u64 {
    let user_id = tx_id.user_id();
    let requests = log.requested(&user_id).into_iter();
    let requests = requests.flat_map(|requested| &requested.all);
    let first_ballot = log.ballot(&user_id).map(|ballot| ballot.opened_ms);
    let times = requests.map(|request| request.opened_ms);
    times.chain(first_ballot).fold(event.time_ms, u64::min)
}

/// Whether a request's state is also that of its id. A trace must not be named CANCELLED while
/// another request can pay the id.
fn speaks_for_id(
    tx_id: &TxId,
    changed: &RequestChanged,
    request: &Request,
    log: &LogState,
) -> bool {
    if log.is_given_up_for_good(tx_id) {
        return false;
    }
    match request.state() {
        RequestState::Superseded => false,
        RequestState::Confirmed | RequestState::Failed | RequestState::Released => true,
        _ if changed.change() == RequestChange::Requested => true,
        _ => !log
            .open_requests(tx_id)
            .iter()
            .any(|other| other.digest != request.digest && other.state() != RequestState::Declined),
    }
}

fn request_name(changed: &RequestChanged, request: &Request) -> String {
    let state = request_word(request.state());
    let by = &changed.node_id;
    let requester = &request.requested_by;
    match (request.state(), changed.change()) {
        (RequestState::Declined, RequestChange::Closed) => format!("{state}, and has expired"),
        (RequestState::Declined, _) => format!("{state} by {}", decliners(request)),
        (RequestState::Cancelled, _) if request.tries.is_empty() => {
            format!("{state} by {requester}")
        }
        (RequestState::Cancelled, _) => format!("{state} by {requester} after release"),
        (_, RequestChange::Requested) => format!("{state}: requested again"),
        (_, RequestChange::Approved) => format!("{state}: {by} approved"),
        (_, RequestChange::Declined) => format!("{state}: {by} declined"),
        (_, RequestChange::Withdrawn) => format!("{state}: {by} withdrew"),
        (_, RequestChange::Lapsed) => format!("{state}: a try was aborted"),
        _ => state.to_owned(),
    }
}

fn decliners(request: &Request) -> String {
    let all = request.declines.iter();
    let names = Vec::from_iter(all.map(|decline| decline.node_id.as_str()));
    match names.len() {
        ..=NAMED => names.join(", "),
        count => format!("{count} trustees"),
    }
}

fn declines(request: &Request, shows_values: bool) -> Attributes {
    if request.declines.is_empty() {
        return Vec::new();
    }
    let all = request.declines.iter();
    let names = all.clone().map(|decline| decline.node_id.as_str().into());
    let mut attributes = vec![("quorate.declined_by", Value::List(names.collect()))];
    // A reason can name the payee and the amount.
    if shows_values {
        let reasons = all.map(|decline| format!("{}: {}", decline.node_id, decline.reason).into());
        attributes.push(("quorate.reasons", Value::List(reasons.collect())));
    }
    attributes
}
