//! Collects events into one message, and writes that message as JSON or for Slack.

use std::collections::{BTreeMap, BTreeSet};

use quorate_invoice::Finding;
use quorate_invoice::outcome::evidence_word;
use quorate_protocol::ballot::state_name;
use quorate_protocol::wire::{BallotState, Payment, PaymentOutcome, Request, RequestState};
use quorate_protocol::words::request_word;
use quorate_protocol::{NodeId, Rules, TxId};
use serde_json::{Value, json};

use super::Format;
use super::outcome::Outcome;
use crate::shared::pages::PagesUrl;

/// A JSON message is sent as soon as it has this many events.
const JSON_EVENTS: usize = 200;

/// A Slack message shows this many events, and only counts the others.
const SLACK_EVENTS: usize = 10;

/// The most characters of a description or a memo in Slack. Slack refuses a section of more than
/// 3,000 characters, and escaping can make a text five times as long.
const SLACK_TEXT: usize = 256;

/// The most bytes of a value that is text. It shares its section with the memo.
const SLACK_VALUE_BYTES: usize = 900;

/// What a trustee is told.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// The trustee has been paused.
    Paused,
    /// The chain has undone a confirmed payment.
    Undone,
    /// The chain has undone a failure, so the payment can be made after all.
    Reopened,
    /// A ballot that was undone or reopened has ended again.
    Ended(BallotState),
    /// An id that was given up before its nonce has ended for good.
    EndedForGood,
    /// The request is released, and the trustee's client must sign the vote.
    VoteDue,
    /// A request has been made.
    Created,
    /// One of the trustee's people has approved, and its policy still holds the request.
    Held,
    /// A trustee has declined.
    Declined,
    /// A trustee has taken its answer back.
    Withdrawn,
    /// This node's vote waits for a rolling limit.
    Limited,
    /// A request has ended in this state.
    Closed(RequestState),
}

impl Kind {
    /// Whether only Slack gets it. A program that reads the JSON does not expect these types.
    fn is_for_people(self) -> bool {
        matches!(
            self,
            Self::Paused | Self::Held | Self::Declined | Self::Withdrawn | Self::Limited
        )
    }

    /// Whether a reader could take it for the id's result, so that it must come with the id's outcome.
    fn needs_outcome(self) -> bool {
        match self {
            Self::Undone
            | Self::Reopened
            | Self::Ended(_)
            | Self::EndedForGood
            | Self::Declined
            | Self::Withdrawn
            | Self::Closed(_) => true,
            Self::Paused | Self::VoteDue | Self::Created | Self::Held | Self::Limited => false,
        }
    }

    /// Whether it announces that a payment was made.
    fn is_payment(self) -> bool {
        matches!(
            self,
            Self::Closed(RequestState::Confirmed) | Self::Ended(BallotState::Confirmed)
        )
    }

    fn name(self) -> &'static str {
        match self {
            Self::Paused => "trustee.paused",
            Self::Held => "request.held",
            Self::Declined => "request.declined",
            Self::Withdrawn => "request.withdrawn",
            Self::Limited => "request.limited",
            Self::Undone => "payment.undone",
            Self::Reopened => "payment.reopened",
            // A receiver may refuse a type that it does not know, and the outcome tells these apart.
            Self::Ended(_) | Self::EndedForGood => "payment.ended",
            Self::VoteDue => "request.vote_due",
            Self::Created => "request.created",
            Self::Closed(_) => "request.closed",
        }
    }

    fn words(self) -> String {
        match self {
            Self::Undone => "undone by the chain".into(),
            Self::Reopened => "no longer failed".into(),
            Self::Ended(state) => format!(
                "{} after a reorganisation",
                state_name(state).to_lowercase()
            ),
            Self::EndedForGood => "given up for good".into(),
            Self::VoteDue => "waiting for your vote".into(),
            Self::Created => "new".into(),
            Self::Paused => "pause".into(),
            Self::Held => "approved by a colleague".into(),
            Self::Declined => "declined by a trustee".into(),
            Self::Withdrawn => "short of an answer again".into(),
            Self::Limited => "waiting for a limit".into(),
            Self::Closed(state) => request_word(state).to_lowercase(),
        }
    }
}

struct Event {
    id: String,
    time_ms: u64,
    kind: Kind,
    request: Request,
    payment: Payment,
    /// What has become of the id when the message is written, which may be long after the event.
    outcome: Option<Outcome>,
    /// In Slack, the first new request of a run stands for all of them.
    run: Option<NewRun>,
}

/// Several new requests of one payment run.
pub struct NewRun {
    /// The run's requests.
    pub rows: Vec<Request>,
    /// The requester's name for the run. It may be empty.
    pub name: String,
    /// The sum in each asset, in human-readable form.
    pub totals: Vec<String>,
}

/// A message and its id. Both stay the same when the message is sent again.
#[derive(serde::Serialize, serde::Deserialize)]
pub struct Message {
    /// The id by which a receiver recognises a repetition.
    pub id: String,
    /// The JSON that is posted.
    pub body: String,
}

/// The node from which a message comes.
#[derive(Default)]
pub struct Sender<'a> {
    pub(super) cluster: &'a str,
    pub(super) cluster_id: String,
    pub(super) node_id: &'a str,
    /// The account's name, if the trustee runs several.
    pub(super) account: Option<&'a str>,
}

impl<'a> Sender<'a> {
    /// Names this node, its cluster and its account.
    pub fn of(rules: &'a Rules, own: &'a NodeId, account: Option<&'a str>) -> Self {
        Self {
            cluster: rules.cluster_name(),
            cluster_id: hex::encode(rules.cluster_id().0),
            node_id: own.as_str(),
            account,
        }
    }

    /// Names the cluster, the node and the account in a sentence.
    pub(super) fn place(&self) -> String {
        let account = self.account.map(|name| format!(" on the account {name}"));
        format!(
            "{} at {}{}",
            self.cluster,
            self.node_id,
            account.unwrap_or_default()
        )
    }
}

/// The events of the next message.
pub struct Batch {
    format: Format,
    /// Whether JSON has declines too.
    pub json_declines: bool,
    shown: Vec<Event>,
    counts: BTreeMap<Kind, usize>,
}

impl Batch {
    /// An empty batch for a receiver of this format.
    pub fn new(format: Format) -> Self {
        Self {
            format,
            json_declines: false,
            shown: Vec::new(),
            counts: BTreeMap::new(),
        }
    }

    /// The number of events, including those that are only counted.
    pub fn count(&self) -> usize {
        self.counts.values().sum()
    }

    /// Whether no further event may be added.
    pub fn is_full(&self) -> bool {
        self.format == Format::Json && self.shown.len() >= JSON_EVENTS
    }

    /// Adds an event. `describe` is called only if the message will show the event.
    pub fn add(
        &mut self,
        (id, time_ms): (String, u64),
        kind: Kind,
        request: &Request,
        describe: impl FnOnce() -> Payment,
    ) {
        let is_wanted = kind == Kind::Declined && self.json_declines;
        if self.format == Format::Json && kind.is_for_people() && !is_wanted {
            return;
        }
        *self.counts.entry(kind).or_default() += 1;
        if self.format == Format::Slack
            && kind == Kind::Created
            && let Some(first) = self.shown.iter_mut().find(|event| event.begins(request))
        {
            let run = first.run.get_or_insert_with(|| NewRun {
                rows: vec![first.request.clone()],
                name: String::new(),
                totals: Vec::new(),
            });
            run.rows.push(request.clone());
            return;
        }
        // A pause is shown however many events come before it.
        let is_first_pause = kind == Kind::Paused && self.counts.get(&kind) == Some(&1);
        if self.format == Format::Json || self.shown.len() < SLACK_EVENTS || is_first_pause {
            self.shown.push(Event {
                id,
                time_ms,
                kind,
                request: request.clone(),
                payment: describe(),
                outcome: None,
                run: None,
            });
        }
    }

    /// The new runs, which the caller names and adds up.
    pub fn runs(&mut self) -> impl Iterator<Item = &mut NewRun> {
        self.shown.iter_mut().filter_map(|event| event.run.as_mut())
    }

    /// The ids whose outcomes the message needs. Events that are only counted need none.
    pub fn outcomes_wanted(&self) -> Vec<TxId> {
        let events = self.shown.iter().filter(|event| event.kind.needs_outcome());
        let ids = events.filter_map(|event| TxId::new(&event.request.tx_id).ok());
        Vec::from_iter(BTreeSet::from_iter(ids))
    }

    /// Adds the outcomes of those ids, as they are at `now_ms`.
    pub fn add_outcomes(&mut self, outcomes: &[PaymentOutcome], now_ms: u64) {
        let events = self.shown.iter_mut();
        for event in events.filter(|event| event.kind.needs_outcome()) {
            let found = outcomes
                .iter()
                .find(|outcome| outcome.tx_id == event.request.tx_id);
            event.outcome = found.map(|outcome| Outcome::new(outcome.clone(), now_ms));
        }
    }

    /// Whether the message only counts some events that a reader could take for an unpaid id.
    fn leaves_out_a_stop(&self) -> bool {
        self.counts.iter().any(|(kind, count)| {
            let shown = self.shown.iter().filter(|event| event.kind == *kind);
            kind.needs_outcome() && !kind.is_payment() && shown.count() < *count
        })
    }

    /// Takes the earlier half of the events out, unless the message shows only one.
    pub fn split(&mut self) -> Option<Self> {
        let mut first = Self::new(self.format);
        first.shown.extend(self.shown.drain(..self.shown.len() / 2));
        for event in &first.shown {
            *first.counts.entry(event.kind).or_default() += event.count();
            self.counts
                .entry(event.kind)
                .and_modify(|count| *count -= event.count());
        }
        self.counts.retain(|_, count| *count > 0);
        (!first.shown.is_empty()).then_some(first)
    }

    /// Names the first event for an operator.
    pub fn name(&self) -> String {
        let name = |it: &Event| format!("{} for {}", it.kind.name(), it.request.tx_id);
        self.shown.first().map(name).unwrap_or_default()
    }

    /// Writes the message, or returns `None` if there are no events.
    pub fn message(&self, sender: &Sender<'_>, pages: Option<&PagesUrl>) -> Option<Message> {
        let (first, last) = (self.shown.first()?, self.shown.last()?);
        let body = match self.format {
            Format::Slack => self.slack(&format!("Requests in {}", sender.place()), pages),
            Format::Json => json!({
                "type": "requests.changed",
                "timestamp": rfc3339(last.time_ms),
                "data": {
                    "cluster": sender.cluster,
                    "cluster_id": sender.cluster_id,
                    "account": sender.account.unwrap_or_default(),
                    "node_id": sender.node_id,
                    "events": self.shown.iter().map(|it| it.json(pages)).collect::<Value>(),
                },
            }),
        };
        let body = body.to_string();
        let digest = blake3::hash(format!("{}{body}", first.id).as_bytes());
        let id = format!("msg_{}", &digest.to_hex()[..32]);
        Some(Message { id, body })
    }

    /// Uses plain text for all but the links, so that a memo cannot format the message or mention anybody.
    fn slack(&self, title: &str, pages: Option<&PagesUrl>) -> Value {
        let counts = self.counts.iter();
        let counts: Vec<_> = counts
            .map(|(kind, n)| format!("{n} {}", kind.words()))
            .collect();
        let summary = format!("{title}: {}", counts.join(", "));
        let section = |text: String| {
            let text = json!({"type": "plain_text", "text": text, "emoji": false});
            json!({"type": "section", "text": text})
        };
        let link = |url: String, label: &str| {
            let text =
                json!({"type": "mrkdwn", "text": format!("<{url}|{label}>"), "verbatim": true});
            json!({"type": "section", "text": text})
        };
        let mut blocks = vec![section(summary.clone())];
        for event in &self.shown {
            if let Some(run) = &event.run {
                let Request {
                    requested_by,
                    expires_ms,
                    ..
                } = &event.request;
                let url = pages.map(|pages| inert(&pages.run(requested_by, *expires_ms)));
                blocks.push(section(run.slack(requested_by)));
                blocks.extend(url.map(|url| link(url, "Open this run")));
                continue;
            }
            blocks.extend(event.slack().map(section));
            blocks.extend(event.slack_outcome().map(section));
            let advice = Some(&event.payment.advice).filter(|it| !it.is_empty());
            blocks.extend(advice.map(|it| match event.kind.is_for_people() {
                true => section(escaped(it)),
                false => section(it.clone()),
            }));
            blocks.extend(event.url(pages).map(|url| link(url, "Open this request")));
        }
        let shown: usize = self.shown.iter().map(Event::count).sum();
        if let more @ 1.. = self.count() - shown {
            let mut text = format!(
                "This message leaves out {more} more. `quorate inbox` lists what waits for you."
            );
            if self.leaves_out_a_stop() {
                text += " A payment that is declined or has ended may still be paid, so look it up \
                         before you refund it or pay it in another way.";
            }
            blocks.push(section(text));
            blocks.extend(pages.map(|it| link(it.to_string(), "Open the inbox")));
        }
        json!({
            "text": summary,
            "blocks": blocks,
            "unfurl_links": false,
            "unfurl_media": false,
        })
    }
}

impl NewRun {
    fn slack(&self, requested_by: &str) -> String {
        let rows = self.rows.len();
        let mut text = format!("A run of {rows} payments is new (requested by {requested_by})");
        if !self.name.is_empty() {
            text += &format!("\nName (not verified): {}", escaped(&self.name));
        }
        if !self.totals.is_empty() {
            text += &format!("\nTotal: {}", escaped(&self.totals.join(", ")));
        }
        text
    }
}

impl Event {
    /// How many events it stands for.
    fn count(&self) -> usize {
        self.run.as_ref().map_or(1, |run| run.rows.len())
    }

    /// Whether it announces the run that a request belongs to.
    fn begins(&self, request: &Request) -> bool {
        self.kind == Kind::Created
            && self.request.requested_by == request.requested_by
            && self.request.expires_ms == request.expires_ms
    }

    fn url(&self, pages: Option<&PagesUrl>) -> Option<String> {
        Some(pages?.payment(&TxId::new(&self.request.tx_id).ok()?))
    }

    fn json(&self, pages: Option<&PagesUrl>) -> Value {
        let (request, payment) = (&self.request, &self.payment);
        let state = match self.kind {
            Kind::Undone | Kind::Reopened => state_name(BallotState::Submitted),
            Kind::Ended(state) => state_name(state),
            Kind::EndedForGood => request_word(RequestState::Failed),
            _ => request_word(request.state()),
        };
        let declined_by = request.declines.iter().map(|decline| &*decline.node_id);
        json!({
            "id": self.id,
            "type": self.kind.name(),
            "timestamp": rfc3339(self.time_ms),
            "tx_id": request.tx_id,
            "digest": hex::encode(&request.digest),
            "url": self.url(pages).unwrap_or_default(),
            "state": state,
            "failure": evidence_word(payment.failure()),
            "advice": payment.advice,
            "description": payment.description,
            "text": payment.text,
            "payee": payment.payee,
            "payee_name": payment.payee_name,
            "asset": payment.asset,
            "token": payment.token,
            "amount": payment.amount,
            "chain_memo": payment.chain_memo,
            "memo": request.memo,
            "requested_by": request.requested_by,
            "approved_by": request.approved_by,
            "declined_by": declined_by.collect::<Value>(),
            "threshold": request.threshold,
            "expires": rfc3339(request.expires_ms).filter(|_| request.expires_ms > 0),
            "ballot_id": request.tries.last().map_or("", String::as_str),
            "outcome": self.outcome.as_ref().map(Outcome::json),
        })
    }

    fn slack_outcome(&self) -> Option<String> {
        let outcome = self.outcome.as_ref()?;
        // The event has just said the same.
        if self.kind.is_payment() && outcome.is_paid() {
            return None;
        }
        outcome.text().map(|text| inert(&text))
    }

    fn slack(&self) -> Option<String> {
        let request = Some(&self.request).filter(|it| !it.tx_id.is_empty())?;
        let mut text = format!("{} is {}", request.tx_id, self.kind.words());
        if !request.requested_by.is_empty() {
            text += &format!(" (requested by {})", request.requested_by);
        }
        if !self.payment.text.is_empty() {
            text += &slack_text(&self.payment);
        } else if !self.payment.description.is_empty() {
            text += &format!("\n{}", escaped(&self.payment.description));
        }
        if !request.memo.is_empty() {
            text += &format!("\nMemo (not verified): {}", escaped(&request.memo));
        }
        for it in request
            .declines
            .iter()
            .filter(|_| self.kind == Kind::Declined)
            .take(1)
        {
            text += &format!(
                "\n{} has declined: {:.200}",
                it.node_id,
                escaped(&it.reason)
            );
        }
        Some(text)
    }
}

/// The first lines of a value that is text, each in its frame.
fn slack_text(payment: &Payment) -> String {
    let mut shown = "\nIts value is this text:".to_owned();
    for line in quorate_invoice::text::framed(&payment.text) {
        let line = inert(&line);
        if shown.len() + line.len() > SLACK_VALUE_BYTES {
            shown += "\nThe text is shortened here. Read all of it before you approve.";
            break;
        }
        shown += &format!("\n{line}");
    }
    if payment
        .warnings
        .iter()
        .any(|it| it.reason == Finding::MixedScripts)
    {
        shown += "\nWarning: it mixes the letters of several scripts.";
    }
    shown
}

/// Shortens a text to one line, and escapes it.
fn escaped(text: &str) -> String {
    let breaks = |c: char| c.is_control() || c.is_whitespace();
    let mut chars = text.chars().map(|c| if breaks(c) { ' ' } else { c });
    let mut line: String = chars.by_ref().take(SLACK_TEXT).collect();
    line.extend(chars.next().map(|_| '…'));
    inert(&line)
}

/// Escapes the three characters that Slack interprets.
pub(super) fn inert(line: &str) -> String {
    line.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}

pub(super) fn rfc3339(time_ms: u64) -> Option<String> {
    quorate_date::rfc3339(std::time::Duration::from_millis(time_ms))
}

#[cfg(test)]
mod tests;
