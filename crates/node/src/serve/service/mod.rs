//! Implements the client methods of `VoteService`. Each method checks its request, passes
//! it to the engine through the mailbox, and converts the answer.

mod archived;
mod gate;
mod list;
mod patience;
mod people;
mod quota;
mod requests;
mod route;
mod sessions;
mod simulate;
mod stream;
mod unban;
mod watch;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use quorate_engine::{Answer, CallId, Engine, Event, Handed, Reject, Submit, Verification, Wait};
use quorate_grpc::v1::vote_service_server::VoteService;
use quorate_protocol::statement::{self, VoteBody};
use quorate_protocol::wire::{
    self, ExchangeRequest, ExchangeResponse, GetCertificateRequest, GetCertificateResponse,
    GetRulesRequest, GetRulesResponse, ListRequest, ListResponse, MessageReceived, SimulateRequest,
    SimulateResponse, StatusRequest, StatusResponse, SubmitRequest, SubmitResponse, WaitFor,
    WatchRequest, submit_request,
};
use quorate_protocol::{Choice, TxId, Value};
use quorate_telemetry::{TraceContext, trace};
use quorate_tls::{Identity, PeerInfo};
use tokio::sync::{broadcast, watch as watch_channel};
use tokio_util::sync::CancellationToken;
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status, Streaming};

use crate::monitoring::metrics::Meter;
use crate::monitoring::payments::Payments;
use crate::payments::Assessor;
use crate::payments::book::AddressBook;
use crate::payments::destinations::Destinations;
use crate::payments::view::ballot_of;
use crate::peers::certificates::Certificates;
use crate::peers::clocks::PeerClocks;
use crate::policy::oversight::Oversight;
use crate::record::compaction::serve;
use crate::record::feed::Feed;
use crate::record::requests::VoteRequests;
use crate::record::seen::SeenAudit;
use crate::shared::clock::Clock;
use crate::shared::locks::{is_locked_out, repeats};
use crate::shared::mailbox::{Gone, Mailbox, Message, Pulse, VoteCall};
use crate::shared::rules::InForce;
use crate::shared::status::{ApiError, invalid, no_room};

pub(crate) use crate::shared::status::{DEADLINE, in_time, shutting_down};
pub(crate) use gate::{Cluster, GateLayer, Rules as GateRules};
pub(crate) use quota::Quota;
pub(crate) use requests::{MAX_ITEMS_LEN, MAX_ROWS_LEN, MOST_STATEMENTS};
pub(crate) use route::Routes;

/// The largest request: a statement of 16 KiB with its signature fits many times.
pub(crate) const MAX_REQUEST: usize = 256 * 1024;

/// The largest response: the default limit of gRPC clients, less a margin.
pub(crate) const MAX_RESPONSE: usize = 3 * 1024 * 1024;

/// What the methods need.
#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) assessor: Arc<Assessor>,
    pub(crate) destinations: Destinations,
    pub(crate) people: Arc<crate::people::People>,
    pub(crate) rules: InForce,
    pub(crate) own: quorate_protocol::NodeId,
    pub(crate) mailbox: Mailbox,
    pub(crate) feed: Arc<Feed>,
    pub(crate) book: Arc<AddressBook>,
    pub(crate) certificates: Arc<Certificates>,
    pub(crate) oversight: Arc<Oversight>,
    pub(crate) history: Arc<serve::History>,
    pub(crate) audit: Arc<SeenAudit>,
    pub(crate) meter: Arc<Meter>,
    pub(crate) clock: Clock,
    pub(crate) clocks: Arc<PeerClocks>,
    pub(crate) pulse: watch_channel::Receiver<Pulse>,
    /// What each client may keep open.
    pub(crate) quota: Arc<Quota>,
    /// Cancelled when the node begins to stop. No new work is accepted after that.
    pub(crate) stopping: CancellationToken,
    /// Cancelled later in the shutdown, to end `Watch` streams.
    pub(crate) ending: CancellationToken,
    pub(crate) next_request: Arc<AtomicU64>,
    /// Broadcasts direct messages to watchers.
    pub(crate) messages: broadcast::Sender<MessageReceived>,
    pub(crate) payments: Arc<Payments>,
    pub(crate) requests: Arc<VoteRequests>,
    pub(crate) streams: Arc<stream::OpenStreams>,
    /// A permit for each account statement that may be made at once.
    pub(crate) statements: Arc<tokio::sync::Semaphore>,
}

/// Tells the engine that a request was abandoned, when its caller disconnects.
struct Abandon {
    request: CallId,
    mailbox: Option<Mailbox>,
}

impl Drop for Abandon {
    fn drop(&mut self) {
        let (request, Some(mailbox)) = (self.request, self.mailbox.take()) else {
            return;
        };
        // A drop cannot wait for room in the mailbox, and the threads may be ending.
        if let Ok(handle) = tokio::runtime::Handle::try_current() {
            handle.spawn(async move {
                let _ = mailbox.event(Event::Abandon { request }).await;
            });
        }
    }
}

impl Api {
    /// Casts one vote, whether it came by `Submit` or on a `SubmitStream`.
    async fn cast(
        &self,
        client: Option<&PeerInfo>,
        request: SubmitRequest,
        deadline: Duration,
        link: Option<TraceContext>,
    ) -> Result<SubmitResponse, ApiError> {
        let arrived = Instant::now();
        let mut submit = read_submit(request).inspect_err(|_| {
            self.meter.client_votes.of(["refused"]).inc();
        })?;
        submit.client = name_of(client);
        if let Some((client, tx_id)) = client.zip(named(&submit)) {
            self.requests
                .note(client, tx_id, &submit.handed, self.clock.wall_ms());
        }
        let client = client.map(|peer| &peer.identity);
        let mut answer = self
            .submit_vote(client, submit, deadline, (arrived, link))
            .await?;
        if answer.ballot.failure != 0 || answer.ballot.undone_ms > 0 {
            let id = tx_id(&answer.ballot.tx_id)?;
            let advised = self.look(move |engine| ballot_of(engine, &id, None)).await;
            answer.ballot = advised.ok().flatten().unwrap_or(answer.ballot);
        }
        self.payments.add_transaction(&mut answer.ballot).await;
        Ok(SubmitResponse {
            ballot: Some(answer.ballot),
            vote: Some(answer.vote),
            repeated: answer.repeated,
        })
    }

    async fn submit_vote(
        &self,
        client: Option<&Identity>,
        submit: Submit,
        deadline: Duration,
        (arrived, link): (Instant, Option<TraceContext>),
    ) -> Result<Answer, ApiError> {
        if let Some(why) = self.not_now() {
            self.meter.client_votes.of(["refused"]).inc();
            return Err(why);
        }
        let tx_id = named(&submit);
        if let Some(tx_id) = &tx_id {
            let checked = self.assessor.check_submit(tx_id, &submit.handed).await;
            checked.inspect_err(|_| {
                self.meter.client_votes.of(["refused"]).inc();
            })?;
        }
        let entered = match client.zip(tx_id.as_ref()) {
            Some((client, tx_id)) => self.enter(client, tx_id).await?,
            None => None,
        };
        let request = CallId(self.next_request.fetch_add(1, Ordering::Relaxed));
        let span = self.span(tx_id.as_ref());
        let mut abandon = Abandon {
            request,
            mailbox: Some(self.mailbox.clone()),
        };
        let whole = async {
            if let Some(tx_id) = tx_id.clone().filter(TxId::is_rules)
                && submit.handed != Handed::Choice(Choice::Abstention)
            {
                self.destinations.before_vote(tx_id).await?;
            }
            let message = |answer| {
                let handover = VoteCall {
                    request,
                    submit: submit.clone(),
                    answer,
                    arrived,
                    link,
                };
                Message::Submit(Box::new(handover), span.clone())
            };
            let mut pauses = repeats();
            loop {
                let answer = self.mailbox.ask(message).await?;
                match pauses.next().filter(|_| is_locked_out(&answer)) {
                    Some(pause) => tokio::time::sleep(pause).await,
                    None => return Ok(answer),
                }
            }
        };
        let outcome: Result<Result<Answer, Reject>, Gone> =
            match tokio::time::timeout(deadline, whole).await {
                Ok(outcome) => outcome,
                Err(_) => {
                    self.meter.client_votes.of(["unanswered"]).inc();
                    return Err(ApiError::DeadlineExceeded);
                }
            };
        abandon.mailbox = None;
        let outcome = outcome?;
        match (&outcome, entered) {
            (Ok(answer), Some(entered)) if answer.ballot.started => entered.opened_none(),
            (Ok(_), Some(entered)) => entered.recorded(),
            // The vote may be recorded despite this error.
            (Err(Reject::Unavailable { .. }), _) => {}
            (Err(_), Some(entered)) => entered.opened_none(),
            (_, None) => {}
        }
        Ok(outcome?)
    }

    /// Why this node currently refuses all votes, if it does.
    fn not_now(&self) -> Option<ApiError> {
        if self.stopping.is_cancelled() {
            return Some(shutting_down());
        }
        if !self.pulse.borrow().room {
            return Some(ApiError::Rejected(no_room()));
        }
        let off = self.clocks.off()?;
        Some(ApiError::Unavailable {
            reason: "NODE_CLOCK_OFF",
            why: format!("{off}. This node accepts votes again once its clock is correct"),
            retry: Duration::from_secs(10),
        })
    }

    /// The span that a vote goes through the node in, under its transaction's trace.
    fn span(&self, tx_id: Option<&TxId>) -> tracing::Span {
        match tx_id {
            None => tracing::Span::current(),
            Some(tx_id) => {
                let context = TraceContext::decision(&self.rules.get().cluster_id(), tx_id);
                tracing::info_span!("vote.receive", %tx_id, trace_id = %context.trace_id)
            }
        }
    }

    async fn look<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Engine) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        self.assessor.look(look).await
    }
}

/// The name by which the policy knows a client.
fn name_of(client: Option<&PeerInfo>) -> String {
    client
        .and_then(|it| it.identity.name.clone())
        .unwrap_or_default()
}

/// The transaction that a vote is for, if it names one.
fn named(submit: &Submit) -> Option<TxId> {
    match (&submit.tx_id, &submit.handed) {
        (Some(tx_id), _) => Some(tx_id.clone()),
        (None, Handed::Statement(signed)) => statement::parse::<VoteBody>(&signed.statement)
            .ok()
            .map(|(_, body)| body.tx_id),
        (None, Handed::Choice(_)) => None,
    }
}

/// The name of a transaction in a request.
pub(crate) fn tx_id(text: &str) -> Result<TxId, ApiError> {
    TxId::new(text).map_err(|error| invalid("tx_id", error))
}

fn read_submit(request: SubmitRequest) -> Result<Submit, ApiError> {
    let wait = match WaitFor::try_from(request.wait) {
        Ok(WaitFor::Unspecified | WaitFor::Recorded) => Wait::Recorded,
        Ok(WaitFor::Decided) => Wait::Decided,
        Ok(WaitFor::Confirmed) => Wait::Confirmed,
        Err(_) => {
            let detail = format!(
                "{} is not a WaitFor value that this node knows",
                request.wait
            );
            return Err(invalid("wait", detail));
        }
    };
    let handed = match request.vote {
        None => {
            let detail = "must be a number, data, an abstention, or a statement";
            return Err(invalid("vote", detail));
        }
        Some(submit_request::Vote::Number(number)) => Handed::Choice(Value::Number(number).into()),
        Some(submit_request::Vote::Data(data)) => {
            let value = Value::data(&data).map_err(|e| invalid("data", e))?;
            Handed::Choice(value.into())
        }
        Some(submit_request::Vote::Abstention(_)) => Handed::Choice(Choice::Abstention),
        Some(submit_request::Vote::Statement(statement)) => Handed::Statement(statement),
    };
    let tx_id = match (&handed, &*request.tx_id) {
        (Handed::Statement(_), "") => None,
        (_, text) => Some(tx_id(text)?),
    };
    Ok(Submit {
        tx_id,
        handed,
        wait,
        client: String::new(),
    })
}

/// The most time that [`deadline`] reserves for the request and the response to travel. It
/// is enough for a call around the world on a busy machine.
const FOR_THE_WAY: Duration = Duration::from_millis(500);

/// How long this call may take. That is slightly less than the caller's `grpc-timeout`, so
/// that the response arrives before the caller gives up. The default is [`DEADLINE`].
pub(crate) fn deadline(metadata: &MetadataMap) -> Duration {
    let asked = metadata
        .get("grpc-timeout")
        .and_then(|value| value.to_str().ok())
        .and_then(parse_timeout);
    match asked {
        None => DEADLINE,
        Some(asked) => asked - (asked / 10).min(FOR_THE_WAY),
    }
}

/// `grpc-timeout` as the protocol of gRPC over HTTP/2 defines it: at most eight digits
/// and a unit.
fn parse_timeout(text: &str) -> Option<Duration> {
    let (digits, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let number: u64 = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(number * 3600),
        "M" => Duration::from_secs(number * 60),
        "S" => Duration::from_secs(number),
        "m" => Duration::from_millis(number),
        "u" => Duration::from_micros(number),
        "n" => Duration::from_nanos(number),
        _ => return None,
    })
}

/// What is proposed for the next epoch, and how far each ballot has come.
pub(crate) fn proposals(engine: &Engine) -> Vec<wire::RulesProposal> {
    let log_state = engine.state();
    let all = log_state.proposals().map(|(node_id, proposal)| {
        let ballot = log_state.ballot(&proposal.tx_id);
        let state = ballot
            .map(|it| it.state)
            .or(log_state.collected(&proposal.tx_id));
        let votes = ballot.iter().flat_map(|it| it.counted_votes());
        let votes = votes.filter(|vote| vote.body.choice.value().is_some());
        let found = engine.verification(&proposal.tx_id);
        wire::RulesProposal {
            tx_id: proposal.tx_id.to_string(),
            node_id: node_id.to_string(),
            document: proposal.rules.document().to_vec(),
            state: state.unwrap_or_default().into(),
            voters: votes.map(|vote| vote.node_id.to_string()).collect(),
            checked_by_node: engine.destination(&proposal.tx_id).is_some(),
            problem: found.and_then(Verification::problem).unwrap_or_default(),
            warning: match found {
                Some(Verification::Right(Some(why))) => why.clone(),
                _ => String::new(),
            },
        }
    });
    all.collect()
}

#[tonic::async_trait]
impl VoteService for Api {
    type ExchangeStream = tokio_stream::Empty<Result<ExchangeResponse, Status>>;

    /// Never called: [`Routes`] takes this method before, as raw bytes.
    async fn exchange(
        &self,
        _request: Request<Streaming<ExchangeRequest>>,
    ) -> Result<Response<Self::ExchangeStream>, Status> {
        Err(ApiError::Internal("Exchange was routed to the wrong handler".into()).into())
    }

    type ReadLogStream = serve::Pages;

    async fn read_log(
        &self,
        request: Request<wire::ReadLogRequest>,
    ) -> Result<Response<Self::ReadLogStream>, Status> {
        let peer = request.extensions().get::<PeerInfo>();
        let caller = &peer.ok_or(ApiError::NoIdentity)?.identity;
        let position = self.pulse.borrow().position;
        Ok(Response::new(self.history.pages(
            caller,
            *request.get_ref(),
            position,
        )?))
    }

    async fn relay_unban(
        &self,
        request: Request<wire::RelayUnbanRequest>,
    ) -> Result<Response<wire::RelayUnbanResponse>, Status> {
        Ok(Response::new(
            unban::relayed(self, request.into_inner()).await?,
        ))
    }

    async fn submit(
        &self,
        request: Request<SubmitRequest>,
    ) -> Result<Response<SubmitResponse>, Status> {
        let deadline = deadline(request.metadata());
        // The caller's trace is only linked, because the transaction has its own trace.
        let link = request.metadata().get(trace::HEADER);
        let link = link.and_then(|text| text.to_str().ok()?.parse().ok());
        let client = request.extensions().get::<PeerInfo>();
        let client = client.cloned();
        let answer = self
            .cast(client.as_ref(), request.into_inner(), deadline, link)
            .await?;
        let context = answer
            .ballot
            .as_ref()
            .and_then(|it| TxId::new(&it.tx_id).ok());
        let context =
            context.map(|tx_id| TraceContext::decision(&self.rules.get().cluster_id(), &tx_id));
        let mut response = Response::new(answer);
        // Where the caller finds its transaction's trace.
        if let Some(value) = context.and_then(|c| c.to_string().parse().ok()) {
            response.metadata_mut().insert(trace::HEADER, value);
        }
        Ok(response)
    }

    type SubmitStreamStream = stream::Results;

    async fn submit_stream(
        &self,
        request: Request<Streaming<wire::SubmitStreamRequest>>,
    ) -> Result<Response<Self::SubmitStreamStream>, Status> {
        Ok(Response::new(stream::open(
            Arc::new(self.clone()),
            request,
        )?))
    }

    async fn status(
        &self,
        request: Request<StatusRequest>,
    ) -> Result<Response<StatusResponse>, Status> {
        let tx_id = tx_id(&request.get_ref().tx_id)?;
        let wanted = tx_id.clone();
        let waits = self.payments.waits();
        let ballot = self.look(move |engine| ballot_of(engine, &wanted, waits.as_ref()));
        let ballot = ballot.await?;
        let mut ballot = ballot.ok_or(ApiError::UnknownTransaction(tx_id))?;
        self.payments.add_transaction(&mut ballot).await;
        let ballot = Some(ballot);
        Ok(Response::new(StatusResponse { ballot }))
    }

    async fn simulate(
        &self,
        request: Request<SimulateRequest>,
    ) -> Result<Response<SimulateResponse>, Status> {
        let (rules, chain) = (self.rules.get(), self.payments.chain());
        let book = self.book.current_or_empty();
        let simulated = simulate::simulate(chain, rules.settlement(), &book, request.into_inner());
        Ok(Response::new(simulated.await?))
    }

    type WatchStream = watch::WatchStream;

    async fn watch(
        &self,
        request: Request<WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let request = request.into_inner();
        let tx_id = match &*request.tx_id {
            "" => None,
            text => Some(tx_id(text)?),
        };
        let messages = tx_id.is_none().then(|| self.messages.subscribe());
        // Use the engine's revision, so that the stream covers everything that `Status` has
        // reported. The feed may lag.
        let last = match request.past_only {
            true => self.look(|engine| engine.state().revision()).await?,
            false => u64::MAX,
        };
        let wanted = watch::Wanted {
            tx_id,
            from_revision: request.from_revision,
            last,
        };
        let (stream, first) = watch::watch(&self.feed, &self.ending, wanted, messages);
        let mut response = Response::new(stream);
        // A watcher that is cut off before its first event resumes from here.
        response
            .metadata_mut()
            .insert("quorate-from-revision", first.into());
        Ok(response)
    }

    async fn list(&self, request: Request<ListRequest>) -> Result<Response<ListResponse>, Status> {
        let query = list::Query::read(request.into_inner())?;
        Ok(Response::new(list::list(self, query).await?))
    }

    async fn get_certificate(
        &self,
        request: Request<GetCertificateRequest>,
    ) -> Result<Response<GetCertificateResponse>, Status> {
        let tx_id = tx_id(&request.get_ref().tx_id)?;
        let wanted = tx_id.clone();
        let found = self
            .look(move |engine| {
                if engine.state().collected(&wanted).is_some() {
                    return Some(None);
                }
                engine.state().proofs(&wanted).map(Some)
            })
            .await?;
        let found = match found {
            Some(Some(found)) => found,
            Some(None) => archived::certificate(self.audit.store(), &tx_id).await?,
            None => return Err(ApiError::UnknownTransaction(tx_id).into()),
        };
        Ok(Response::new(found))
    }

    async fn get_rules(
        &self,
        _request: Request<GetRulesRequest>,
    ) -> Result<Response<GetRulesResponse>, Status> {
        let (read, protocol, proposals) = self
            .look(|engine| {
                let state = engine.state();
                (state.rules().clone(), state.protocol(), proposals(engine))
            })
            .await?;
        self.rules.learn(&read);
        let rules = self.rules.get();
        let member = rules.member(&self.own);
        Ok(Response::new(GetRulesResponse {
            rules: Some(rules.proof()),
            // Trustees check a rules file against this answer, so it must not repeat such a file.
            handovers: read.file().handovers,
            protocol,
            // While the node replays the log, the proposals in its state may be outdated.
            proposals: if read == rules { proposals } else { Vec::new() },
            cluster_id: rules.cluster_id().0.to_vec(),
            rules_digest: rules.digest().0.to_vec(),
            summary: Some(rules.summary()),
            node_id: self.own.to_string(),
            peer_id: member.map_or_else(Vec::new, |m| m.peer_id.0.to_vec()),
            server_time_ms: self.clock.wall_ms(),
        }))
    }
}

#[cfg(test)]
mod tests;
