//! Implements `VoteService`, with which clients cast votes and read ballots, proofs and the rules.

mod archived;
pub(super) mod list;
pub(super) mod quota;
pub(super) mod route;
mod simulate;
mod status;
pub(super) mod stream;
mod submit;
mod unban;
pub(super) mod watch;

use std::sync::Arc;

use quorate_crypto::Ed25519Verifier;
use quorate_engine::{Engine, Verification};
use quorate_grpc::v1::vote_service_server::VoteService;
use quorate_node_common::monitoring::traces::link_of;
use quorate_node_common::shared::status::{ApiError, invalid, unavailable};
use quorate_node_driver::record::compaction::serve;
use quorate_protocol::TxId;
use quorate_protocol::ballot::is_final;
use quorate_protocol::rules::digest_of;
use quorate_protocol::wire::{
    self, ExchangeRequest, ExchangeResponse, GetCertificateRequest, GetCertificateResponse,
    GetRulesRequest, GetRulesResponse, ListRequest, ListResponse, SimulateRequest,
    SimulateResponse, StatusRequest, StatusResponse, SubmitRequest, SubmitResponse, WatchRequest,
};
use quorate_telemetry::{TraceContext, trace};
use quorate_tls::PeerInfo;
use tonic::{Request, Response, Status, Streaming};

use super::{Api, deadline, tx_id};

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
            forecast: None,
        }
    });
    all.collect()
}

#[tonic::async_trait]
impl VoteService for Api {
    type ExchangeStream = tokio_stream::Empty<Result<ExchangeResponse, Status>>;

    /// Never called: [`route::Routes`] takes this method before, as raw bytes.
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
        let position = self.node.engine_status.borrow().position;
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
        let link = link_of(request.metadata());
        let client = request.extensions().get::<PeerInfo>();
        let client = client.cloned();
        let answer = self
            .cast(client.as_ref(), request.into_inner(), deadline, link)
            .await?;
        let context = answer
            .ballot
            .as_ref()
            .and_then(|it| TxId::new(&it.tx_id).ok());
        let context = context
            .map(|tx_id| TraceContext::decision(&self.node.rules.get().cluster_id(), &tx_id));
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
        Ok(Response::new(status::status(self, tx_id).await?))
    }

    async fn simulate(
        &self,
        request: Request<SimulateRequest>,
    ) -> Result<Response<SimulateResponse>, Status> {
        let (rules, chain) = (self.node.rules.get(), self.node.chain.as_ref());
        let book = self.services.assessor.book.current_or_empty();
        let simulated = simulate::simulate(chain, rules.settlement(), &book, request.into_inner());
        Ok(Response::new(simulated.await?))
    }

    type WatchStream = watch::WatchStream;

    async fn watch(
        &self,
        request: Request<WatchRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let caller = request.extensions().get::<PeerInfo>();
        let caller = caller.ok_or(ApiError::NoIdentity)?.identity.clone();
        let request = request.into_inner();
        let tx_id = match &*request.tx_id {
            "" => None,
            text => Some(tx_id(text)?),
        };
        watch::check_cursor(self, request.from_revision).await?;
        let messages = tx_id.is_none().then(|| self.messages.subscribe());
        // Use the engine's revision, so that the stream covers everything that `Status` has
        // reported. The feed may lag.
        let last = match request.past_only {
            true => self.look(|engine| engine.state().revision()).await?,
            false => u64::MAX,
        };
        let wanted = watch::Wanted {
            caller,
            tx_id,
            from_revision: request.from_revision,
            last,
        };
        let (stream, first) = watch::watch(self, wanted, messages);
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
        Ok(Response::new(status::certificate(self, tx_id).await?))
    }

    async fn try_rules(
        &self,
        request: Request<wire::TryRulesRequest>,
    ) -> Result<Response<wire::TryRulesResponse>, Status> {
        let request = request.into_inner();
        let now = self
            .look(|engine| {
                engine
                    .is_in_service()
                    .then(|| engine.state().rules().clone())
            })
            .await?;
        // A node that has not read the whole log would miss requests.
        let now = now.ok_or_else(|| unavailable("STARTING", "this node is still starting"))?;
        let next = now.proposed(&request.document, &Ed25519Verifier);
        let next = Arc::new(next.map_err(|error| invalid("document", error))?);
        let assumed = request.assumed.unwrap_or_default();
        let forecast = self
            .services
            .forecasts
            .preview(&next, &assumed)
            .await
            .map_err(ApiError::from)?;
        Ok(Response::new(wire::TryRulesResponse {
            forecast: Some(forecast),
        }))
    }

    async fn get_rules(
        &self,
        _request: Request<GetRulesRequest>,
    ) -> Result<Response<GetRulesResponse>, Status> {
        let (read, protocol, mut proposals) = self
            .look(|engine| {
                let state = engine.state();
                (state.rules().clone(), state.protocol(), proposals(engine))
            })
            .await?;
        for proposal in proposals
            .iter_mut()
            .filter(|proposal| !is_final(proposal.state()))
        {
            proposal.forecast = self.services.forecasts.last(digest_of(&proposal.document));
        }
        self.node.rules.learn(&read);
        let rules = self.node.rules.get();
        let member = rules.member(&self.node.node_id);
        Ok(Response::new(GetRulesResponse {
            rules: Some(rules.proof()),
            // Trustees check a rules file against this answer, so it must not repeat such a file.
            handovers: read.file().handovers,
            protocol,
            may_be_outdated: !self.readiness.borrow().takes_votes(),
            // While the node replays the log, the proposals in its state may be outdated.
            proposals: if read == rules { proposals } else { Vec::new() },
            cluster_id: rules.cluster_id().0.to_vec(),
            rules_digest: rules.digest().0.to_vec(),
            summary: Some(rules.summary()),
            node_id: self.node.node_id.to_string(),
            peer_id: member.map_or_else(Vec::new, |m| m.peer_id.0.to_vec()),
            server_time_ms: self.node.clock.wall_ms(),
        }))
    }
}
