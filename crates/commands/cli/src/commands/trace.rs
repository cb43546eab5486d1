//! `quorate trace` prints a transaction's trace id and a timeline of its events. The timeline comes
//! from a node or from the audit store, so it needs no trace collector.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use quorate_audit::AuditStore;
use quorate_audit::rows::Filter;
use quorate_chains::genesis::read_genesis;
use quorate_console::tries::{Subject, TryArg};
use quorate_invoice::Status;
use quorate_node::Config;
use quorate_node::offline::audit::open_record;
use quorate_protocol::prospect::sentences;
use quorate_protocol::words::{accusation_word, violation_word};
use quorate_protocol::{ClusterId, TxId};
use quorate_telemetry::TraceContext;
use quorate_wire::v1::board_event::Event;
use quorate_wire::v1::{
    Ballot, BoardEvent, Choice, Decline, PayloadEncoding, PaymentOutcome, Prospect, Request,
    RequestChange, WatchRequest,
};
use serde_json::{Value, json};
use tokio_stream::StreamExt;
use tonic::Code;

use super::audit::{not_opened, of_store};
use crate::accounts::read_each;
use crate::args::TxArg;
use crate::client::Client;
use crate::failure::{Failure, Outcome};
use crate::output::{Out, Tone, choice_text, clock, event_text, message_json, state_word};
use crate::remote::{RemoteArgs, Target};

const EXAMPLES: &str = "\
Examples:
  quorate trace tx_001
  quorate trace tx_001 --jaeger-url http://localhost:16686
  quorate trace tx_001 --config /etc/quorate/config.toml     read the audit store directly
  quorate trace invoice-17 --try 1                           only a request's first try
  quorate trace tx_001 --json | jq -r .trace_id

The trace id is derived from the cluster id and the transaction id, so it is the same on every
node, and covers a request with all its tries. The timeline comes from the node's copy of the
replicated log, and ends with whether the id will be paid. With --config it comes from the audit
store, which works even when no node answers, but has the votes and not the approvals or declines.";

/// How long to wait for the next event. Older nodes do not say which is the last.
const NEXT: Duration = Duration::from_secs(5);

/// Show a transaction's trace id and a timeline of its events
#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(crate) struct TraceArgs {
    #[command(flatten)]
    tx: TxArg,

    #[command(flatten)]
    one_try: TryArg,

    /// The URL of the Jaeger UI. If it is given, the command prints a link to the trace
    #[arg(long, value_name = "URL", env = "QUORATE_JAEGER_URL")]
    jaeger_url: Option<String>,

    /// Read the audit store of this node's configuration instead of asking a node
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,

    #[command(flatten)]
    remote: RemoteArgs,
}

/// One thing that happened.
struct Happened {
    at_ms: u64,
    tone: Tone,
    what: String,
}

/// What is known of a transaction.
struct Story {
    source: String,
    cluster_id: ClusterId,
    state: String,
    outcome: Option<PaymentOutcome>,
    /// The deciding request, where the source has it.
    request: Option<Request>,
    /// The deciding ballot or the chosen try, where the source has it.
    ballot: Option<Ballot>,
    /// The declines of its request. None where the source does not say.
    declines: Option<Vec<Decline>>,
    /// None where the source does not say.
    prospect: Option<Prospect>,
    happened: Vec<Happened>,
}

impl Story {
    /// The trustees without a vote in the ballot.
    fn without_vote(&self) -> Option<Vec<&str>> {
        let trustees = self.ballot.as_ref()?.trustees.iter();
        let without = trustees.filter(|trustee| trustee.choice.is_none());
        Some(without.map(|trustee| trustee.node_id.as_str()).collect())
    }

    fn given_up_by(&self) -> Option<&[String]> {
        Some(&self.prospect.as_ref()?.given_up_by)
    }

    /// The trustees that have neither voted nor said why not.
    fn missing(&self) -> Vec<&str> {
        let is_called_off =
            |ballot: &Ballot| !ballot.cancelled_by.is_empty() || !ballot.given_up_by.is_empty();
        if self.ballot.as_ref().is_some_and(is_called_off) {
            return Vec::new();
        }
        let declines = self.declines.iter().flatten();
        let decliners = declines.map(|decline| &decline.node_id);
        let objectors = Vec::from_iter(decliners.chain(self.given_up_by().unwrap_or_default()));
        let mut missing = self.without_vote().unwrap_or_default();
        missing.retain(|name| !objectors.iter().any(|objector| objector == name));
        missing
    }
}

/// Appends a decline's reason. Another trustee has written it, so it is quoted and escaped.
fn with_reason(text: &str, decline: &Decline) -> String {
    match decline.reason.as_str() {
        "" => text.to_owned(),
        reason => format!("{text}: {reason:?}"),
    }
}

pub(crate) async fn run(mut args: TraceArgs, out: Out) -> Outcome {
    args.remote.pair(&mut args.config)?;
    if args.config.is_some() {
        return show(&args, &args.remote, out).await;
    }
    read_each(&args.remote, out, async |remote| {
        show(&args, remote, out).await
    })
    .await
}

async fn show(args: &TraceArgs, remote: &RemoteArgs, out: Out) -> Outcome {
    let subject = args.one_try.subject(&args.tx.tx_id())?;
    let tx_id = subject.id();
    let story = match &args.config {
        Some(config) => from_record(config.clone(), &subject).await?,
        None => from_node(&remote.target()?, &subject).await?,
    };
    let context = match &story.request {
        Some(request) => TraceContext::request(
            &story.cluster_id,
            tx_id,
            &request.digest,
            request.expires_ms,
        ),
        None => TraceContext::decision(&story.cluster_id, tx_id),
    };
    let trace_id = context.trace_id.to_string();
    let link = args
        .jaeger_url
        .as_ref()
        .filter(|url| !url.is_empty())
        .map(|url| format!("{}/trace/{trace_id}", url.trim_end_matches('/')));
    out.line(format!("{}  {}", out.bold(tx_id), story.state));
    let ending = Vec::from_iter(story.prospect.iter().flat_map(sentences));
    if let Some(outcome) = &story.outcome
        && let Some(caveat) = subject.caveat(outcome)
        && !ending.contains(&caveat)
    {
        out.line(caveat);
    }
    out.line(format!("trace    {trace_id}"));
    if let Some(link) = &link {
        out.line(format!("jaeger   {link}"));
    }
    out.line(format!("source   {}", story.source));
    for decline in story.declines.iter().flatten() {
        out.line(format!(
            "declined {}",
            with_reason(&decline.node_id, decline)
        ));
    }
    if let Some(names) = story.given_up_by().filter(|names| !names.is_empty()) {
        out.line(format!("gave up  {}", names.join(", ")));
    }
    let missing = story.missing();
    if !missing.is_empty() {
        out.line(format!("missing  {}", missing.join(", ")));
    }
    let began = story.happened.first().map_or(0, |first| first.at_ms);
    let mut table = out.table(&["time", "after", "what happened"]);
    for event in &story.happened {
        let after = format!("{} ms", event.at_ms.saturating_sub(began));
        table.add_row([
            out.cell(Tone::Faint, clock(event.at_ms)),
            out.cell(Tone::Faint, after),
            out.cell(event.tone, &event.what),
        ]);
    }
    match story.happened.is_empty() {
        true => out
            .line("No trustee has voted. The audit store does not have the answers to a request."),
        false => out.line(table),
    }
    for sentence in ending {
        out.line(sentence);
    }
    let declines = story.declines.as_ref().map(|declines| {
        Vec::from_iter(
            declines
                .iter()
                .map(|decline| message_json("Decline", decline)),
        )
    });
    let events = story.happened.iter().map(|event| {
        json!({
            "time_ms": event.at_ms,
            "after_ms": event.at_ms.saturating_sub(began),
            "what": event.what,
        })
    });
    out.json_pretty(&json!({
        "tx_id": tx_id.as_str(),
        "trace_id": trace_id,
        "root_span_id": context.span_id.to_string(),
        "jaeger": link,
        "source": story.source,
        "state": story.state,
        "outcome": story.outcome.as_ref().map(|outcome| message_json("PaymentOutcome", outcome)),
        "missing": story.without_vote(),
        "declines": declines,
        "events": events.collect::<Vec<Value>>(),
    }));
    Ok(())
}

/// Builds the timeline from a node's copy of the replicated log.
async fn from_node(target: &Target, subject: &Subject) -> Outcome<Story> {
    let client = Client::connect(target)?;
    let outcome = subject.outcome(&client).await?;
    let deciding = outcome
        .as_ref()
        .filter(|_| matches!(subject, Subject::Payment(_)));
    let ballot = match deciding.map_or(subject.id().as_str(), |outcome| &outcome.ballot_id) {
        "" => None,
        ballot_id => Some(client.status(ballot_id).await?),
    };
    let rules = client.rules().await?;
    let encoding = rules.summary.unwrap_or_default().encoding();
    let cluster_id = ClusterId::try_from(&*rules.cluster_id).map_err(Failure::failed)?;
    let mut source = format!("the replicated log at {}", target.name);
    let mut events = Vec::new();
    for (number, ballot_id) in (1..).zip(subject.ballot_ids()) {
        if number > 1 {
            match client.status(ballot_id.as_str()).await {
                Err(failure) if failure.code() == Some(Code::NotFound) => break,
                found => found?,
            };
        }
        let (past, is_whole) = past_events(&client, target, &ballot_id).await?;
        events.extend(past.into_iter().map(|event| (number, event)));
        if !is_whole {
            source.push_str("; the node stopped responding, so events may be missing");
            break;
        }
    }
    let mut tried = None;
    if let Subject::Try(ballot_id) = subject {
        tried = request_of_try(&client, target, ballot_id).await?;
        events.retain(|(_, event)| request_in(event).is_none());
    }
    events.sort_by_key(|(_, event)| event.revision);
    let digest = deciding.map(|outcome| &outcome.digest);
    let mut requests = events.iter().filter_map(|(_, event)| request_in(event));
    let request = requests.rfind(|request| Some(&request.digest) == digest);
    let has_tries = events.iter().any(|(number, _)| *number > 1);
    let happened = events.iter().map(|(number, event)| {
        let (tone, mut what) = event_text(encoding, event);
        if let Some(decline) = decline_in(event) {
            what = with_reason(&what, decline);
        }
        match request_in(event) {
            Some(rival) if Some(&rival.digest) != digest => {
                let value = choice_text(encoding, rival.value.as_ref());
                what = format!("another request, for {value}: {what}");
            }
            None if has_tries => what = format!("try {number}: {what}"),
            _ => {}
        }
        Happened {
            at_ms: event.time_ms,
            tone,
            what,
        }
    });
    let state = match (deciding, &ballot) {
        (Some(outcome), _) => outcome.status.clone(),
        (None, ballot) => state_word(ballot.as_ref().map(Ballot::state).unwrap_or_default())
            .0
            .to_owned(),
    };
    Ok(Story {
        source,
        cluster_id,
        state,
        request: request.cloned(),
        ballot,
        declines: Some(
            request
                .or(tried.as_ref())
                .map(|request| request.declines.clone())
                .unwrap_or_default(),
        ),
        prospect: outcome
            .as_ref()
            .and_then(|outcome| outcome.prospect.clone()),
        happened: happened.collect(),
        outcome,
    })
}

fn request_in(event: &BoardEvent) -> Option<&Request> {
    match &event.event {
        Some(Event::RequestChanged(changed)) => changed.request.as_ref(),
        _ => None,
    }
}

fn decline_in(event: &BoardEvent) -> Option<&Decline> {
    let Some(Event::RequestChanged(changed)) = &event.event else {
        return None;
    };
    if changed.change() != RequestChange::Declined {
        return None;
    }
    let mut declines = changed.request.as_ref()?.declines.iter();
    declines.find(|decline| decline.node_id == changed.node_id)
}

/// A request as it was before the try that follows this one.
async fn request_of_try(
    client: &Client,
    target: &Target,
    ballot_id: &TxId,
) -> Outcome<Option<Request>> {
    let (events, _) = past_events(client, target, &ballot_id.user_id()).await?;
    let mut requests = events.iter().filter_map(request_in);
    let found = requests.rfind(|request| {
        request
            .tries
            .last()
            .is_some_and(|last| last == ballot_id.as_str())
    });
    Ok(found.cloned())
}

/// The events under one id so far, and whether the node has sent all of them.
async fn past_events(
    client: &Client,
    target: &Target,
    tx_id: &TxId,
) -> Outcome<(Vec<BoardEvent>, bool)> {
    let request = WatchRequest {
        tx_id: tx_id.to_string(),
        from_revision: 0,
        past_only: true,
    };
    let mut stream = client.watch(request).await?;
    let mut events = Vec::new();
    loop {
        let answer = match tokio::time::timeout(NEXT, stream.next()).await {
            Ok(Some(answer)) => answer,
            Ok(None) => return Ok((events, true)),
            Err(_) => return Ok((events, false)),
        };
        let answer = answer.map_err(|status| {
            Failure::from_status_on(&status, &target.context.endpoint, target.account())
        })?;
        events.extend(answer.event);
    }
}

/// The rows of the audit store, in the order of their times.
async fn from_record(config: PathBuf, subject: &Subject) -> Outcome<Story> {
    let tx_id = subject.id();
    let config = Config::load(Some(&config), &[]).map_err(Failure::bad_config)?;
    let cluster_id = config.consensus.cluster_id;
    let rules = read_genesis(&config.consensus.rules_path);
    let encoding = rules
        .map(|rules| rules.chain().encoding())
        .unwrap_or_default();
    let mut source = match config.account_name() {
        Some(account) => format!("the audit store of the account {account}"),
        None => "the audit store".to_owned(),
    };
    let opened = open_record(config, false).await;
    let record = opened.map_err(|error| not_opened(&error))?;
    let mut happened = Vec::new();
    let mut state = String::new();
    for (number, ballot_id) in (1..).zip(subject.ballot_ids()) {
        let found = rows(record.as_ref(), &ballot_id, encoding).await;
        let (mut of_try, its_state) = found.map_err(|error| of_store(&error))?;
        if of_try.is_empty() {
            break;
        }
        if number > 1 {
            for event in &mut of_try {
                event.what = format!("try {number}: {}", event.what);
            }
        }
        happened.extend(of_try);
        state = its_state;
    }
    let outcome = record.outcome(&tx_id.user_id()).await.ok().flatten();
    let deciding = outcome
        .as_ref()
        .filter(|_| matches!(subject, Subject::Payment(_)));
    if happened.is_empty() && deciding.is_none() {
        return Err(Failure::failed(format!("{source} has no record of {tx_id}")).hint(
            "the store follows the nodes within seconds. With several accounts, add --account NAME",
        ));
    }
    let state = deciding.map_or(state, |outcome| outcome.status.clone());
    // An older node does not record requests, and an upgraded one needs time for its history.
    let cursor = record.outcomes_cursor().await.ok().flatten();
    let projected = record.cursor().await.map_err(|error| of_store(&error))?;
    if cursor.is_none_or(|cursor| cursor.revision < projected)
        && Status::named(&state) != Status::Confirmed
    {
        source += "; its record of requests is not up to date, so a request may still pay this id";
    }
    Ok(Story {
        source,
        cluster_id,
        state,
        outcome,
        request: None,
        ballot: None,
        declines: None,
        prospect: None,
        happened,
    })
}

async fn rows(
    record: &dyn AuditStore,
    tx_id: &TxId,
    encoding: PayloadEncoding,
) -> Result<(Vec<Happened>, String), quorate_audit::AuditError> {
    let filter = Filter::tx(tx_id);
    let mut happened = Vec::new();
    let mut add = |at_ms, tone, what: String| {
        happened.push(Happened { at_ms, tone, what });
    };
    for vote in record.votes(&filter).await? {
        let choice = choice_text(encoding, Some(&Choice::from(&vote.choice)));
        let late = if vote.late { ", late" } else { "" };
        let what = format!("{} voted {choice}{late}", vote.node_id);
        add(vote.received_at_ms, Tone::Plain, what);
    }
    for found in record.violations(&filter).await? {
        let word = violation_word(found.violation_type);
        let kind = found.proof_kind.as_str();
        let what = format!("violation by {}: {word}, {kind}", found.node_id);
        add(found.detected_at_ms, Tone::Bad, what);
    }
    for said in record.accusations(&filter).await? {
        let kind = accusation_word(said.kind);
        let what = format!("{} accuses {} of {kind}", said.by, said.accused);
        add(said.at_ms, Tone::Warn, what);
    }
    let mut state = record
        .final_state(tx_id)
        .await?
        .map_or("not ended", |state| state_word(state).0)
        .to_owned();
    if let Some(row) = record.submission(tx_id).await? {
        row.state.as_str().clone_into(&mut state);
        let what = match (&row.account, row.nonce) {
            (Some(account), Some(nonce)) => format!(
                "recorded: account {account}, nonce {nonce}, sent {} times",
                row.attempts
            ),
            _ => format!("recorded: {state}, with nothing reserved"),
        };
        add(row.submitted_at_ms, Tone::Plain, what);
        if let Some(at_ms) = row.confirmed_at_ms {
            let block = row.block_number.unwrap_or_default();
            add(at_ms, Tone::Good, format!("{state} in block {block}"));
        }
    }
    happened.sort_by_key(|event| event.at_ms);
    Ok((happened, state))
}
