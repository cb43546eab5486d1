//! Implements `OperatorService`, through which an operator inspects and controls their own
//! node. The gate has already refused all other callers. The engine decides what an act
//! means.

mod acts;
mod consent;
mod for_good;
mod give_up;
mod info;
mod let_through;
mod members;
mod moving;
mod process;
mod relay;
mod violations;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use quorate_chain::Chain;
use quorate_engine::Engine;
use quorate_grpc::v1::operator_service_server::OperatorService;
use quorate_node_common::monitoring::alerts::Alerts;
use quorate_node_common::monitoring::health::Readiness;
use quorate_node_common::monitoring::payments::PaymentReports;
use quorate_node_common::monitoring::traces::{Arrived, Calls};
use quorate_node_common::shared::mailbox::{EngineStatus, Mailbox};
use quorate_node_common::shared::rules::InForce;
use quorate_node_common::shared::status::{ApiError, invalid};
use quorate_node_driver::peers::clocks::{PeerClocks, Whereabouts};
use quorate_node_driver::peers::pbft::Streams;
use quorate_node_driver::record::active_store::Switch;
use quorate_node_driver::record::seen::SeenAudit;
use quorate_node_payments::payments::Assessor;
use quorate_node_payments::payments::forecast::Forecasts;
use quorate_node_payments::payments::old_addresses::OldAddresses;
use quorate_node_payments::people::People;
use quorate_protocol::NodeId;
use quorate_protocol::wire::{
    self, BanRequest, BanResponse, DrainRequest, DrainResponse, GiveUpRequest, GiveUpResponse,
    InfoRequest, InfoResponse, PeersRequest, PeersResponse, ReputationRequest, ReputationResponse,
    SendRequest, SendResponse, SetLogLevelRequest, SetLogLevelResponse, UnbanRequest,
    UnbanResponse, ViolationsRequest, ViolationsResponse,
};
use quorate_telemetry::LogHandle;
use quorate_tls::{PeerInfo, Registry, TlsMaterial};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

use crate::service::{in_time, tx_id};

/// What the methods need.
pub(crate) struct Operators {
    pub(crate) own: NodeId,
    pub(crate) rules: InForce,
    pub(crate) mailbox: Mailbox,
    pub(crate) next_request: Arc<AtomicU64>,
    pub(crate) engine_status: watch::Receiver<EngineStatus>,
    pub(crate) readiness: watch::Receiver<Readiness>,
    pub(crate) audit: Arc<SeenAudit>,
    pub(crate) tls: Arc<TlsMaterial>,
    pub(crate) alerts: Arc<Alerts>,
    pub(crate) calls: Arc<Calls>,
    pub(crate) clocks: Arc<PeerClocks>,
    pub(crate) peers: Whereabouts,
    pub(crate) registry: Registry,
    pub(crate) addr: SocketAddr,
    pub(crate) health_addr: Option<SocketAddr>,
    /// Milliseconds since the Unix epoch.
    pub(crate) started_ms: u64,
    pub(crate) switch: Arc<Switch>,
    pub(crate) streams: Streams,
    /// Whether `embedded_dir` differs from the node's own data directory.
    pub(crate) shares_files: bool,
    pub(crate) chain: Arc<dyn Chain>,
    pub(crate) assessor: Arc<Assessor>,
    pub(crate) people: Arc<People>,
    pub(crate) reports: Arc<PaymentReports>,
    pub(crate) forecasts: Arc<Forecasts>,
    pub(crate) old_addresses: Arc<OldAddresses>,
    /// The process's logger, if operators may change its level.
    pub(crate) log: Option<LogHandle>,
    /// Cancelled when an operator wants the node to drain.
    pub(crate) drain: CancellationToken,
}

impl Operators {
    /// Runs a read-only query on the engine.
    async fn look<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Engine) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        Ok(in_time(self.mailbox.look(|engine, _| look(engine))).await??)
    }

    /// Repeats a query until it returns a value or `limit` has passed.
    async fn until<T: Send + 'static>(
        &self,
        limit: Duration,
        look: impl Fn(&Engine) -> Option<T> + Clone + Send + 'static,
    ) -> Result<Option<T>, ApiError> {
        let looking = self.mailbox.until(&self.engine_status, look);
        match tokio::time::timeout(limit, looking).await {
            Ok(found) => Ok(Some(found?)),
            Err(_) => Ok(None),
        }
    }
}

/// The name of a trustee in a request.
fn node_id(text: &str) -> Result<NodeId, ApiError> {
    NodeId::new(text).map_err(|error| invalid("node_id", error))
}

/// Like [`node_id`], but an empty name means all trustees.
fn any_node_id(text: &str) -> Result<Option<NodeId>, ApiError> {
    match text {
        "" => Ok(None),
        text => node_id(text).map(Some),
    }
}

/// The caller's identity, for log output.
fn caller<T>(request: &Request<T>) -> String {
    let peer = request.extensions().get::<PeerInfo>();
    peer.map_or_else(String::new, |peer| peer.identity.to_string())
}

#[tonic::async_trait]
impl OperatorService for Operators {
    async fn info(&self, _: Request<InfoRequest>) -> Result<Response<InfoResponse>, Status> {
        Ok(Response::new(info::info(self).await?))
    }

    async fn peers(&self, _: Request<PeersRequest>) -> Result<Response<PeersResponse>, Status> {
        Ok(Response::new(members::peers(self).await?))
    }

    async fn reputation(
        &self,
        request: Request<ReputationRequest>,
    ) -> Result<Response<ReputationResponse>, Status> {
        let of = any_node_id(&request.get_ref().node_id)?;
        Ok(Response::new(members::reputation(self, of).await?))
    }

    async fn violations(
        &self,
        request: Request<ViolationsRequest>,
    ) -> Result<Response<ViolationsResponse>, Status> {
        let wanted = violations::Wanted::read(request.get_ref())?;
        Ok(Response::new(violations::violations(self, wanted).await?))
    }

    async fn ban(&self, request: Request<BanRequest>) -> Result<Response<BanResponse>, Status> {
        let by = caller(&request);
        let whom = node_id(&request.get_ref().node_id)?;
        Ok(Response::new(acts::ban(self, &by, whom).await?))
    }

    async fn propose_rules(
        &self,
        request: Request<wire::ProposeRulesRequest>,
    ) -> Result<Response<wire::ProposeRulesResponse>, Status> {
        let proposal =
            Some(acts::propose(self, &caller(&request), request.into_inner().document).await?);
        Ok(Response::new(wire::ProposeRulesResponse { proposal }))
    }

    async fn let_rules_through(
        &self,
        request: Request<wire::LetRulesThroughRequest>,
    ) -> Result<Response<wire::LetRulesThroughResponse>, Status> {
        let answer = let_through::let_through(self, &caller(&request), request.get_ref()).await?;
        Ok(Response::new(answer))
    }

    async fn accept_consequences(
        &self,
        request: Request<wire::AcceptConsequencesRequest>,
    ) -> Result<Response<wire::AcceptConsequencesResponse>, Status> {
        let answer = consent::accept(self, &caller(&request), request.into_inner()).await?;
        Ok(Response::new(answer))
    }

    async fn dismiss_left_behind(
        &self,
        request: Request<wire::DismissLeftBehindRequest>,
    ) -> Result<Response<wire::DismissLeftBehindResponse>, Status> {
        let answer = consent::dismiss(self, &caller(&request), request.get_ref()).await?;
        Ok(Response::new(answer))
    }

    async fn move_log(
        &self,
        request: Request<wire::MoveLogRequest>,
    ) -> Result<Response<wire::MoveLogResponse>, Status> {
        let answer =
            moving::move_log(self, &caller(&request), &request.get_ref().coordinator).await?;
        Ok(Response::new(answer))
    }

    async fn unban(
        &self,
        request: Request<UnbanRequest>,
    ) -> Result<Response<UnbanResponse>, Status> {
        let by = caller(&request);
        let answer = acts::unban(self, &by, request.into_inner()).await?;
        Ok(Response::new(answer))
    }

    async fn give_up(
        &self,
        request: Request<GiveUpRequest>,
    ) -> Result<Response<GiveUpResponse>, Status> {
        let by = caller(&request);
        let tx_id = tx_id(&request.get_ref().tx_id)?;
        let arrived = Arrived::now(request.metadata());
        self.people.codes.stop([tx_id.user_id()]);
        let answer = give_up::give_up(self, &by, tx_id.clone()).await?;
        self.calls.on_ballot(arrived, "call.give_up", &tx_id);
        Ok(Response::new(answer))
    }

    async fn give_up_for_good(
        &self,
        request: Request<wire::GiveUpForGoodRequest>,
    ) -> Result<Response<wire::GiveUpForGoodResponse>, Status> {
        let wanted = request.get_ref();
        let tx_id = tx_id(&wanted.tx_id)?.user_id();
        let by = caller(&request);
        self.people.codes.stop([&tx_id]);
        let answer = for_good::give_up(self, &by, tx_id, wanted.even_if_unknown).await?;
        Ok(Response::new(answer))
    }

    async fn overrule_give_up(
        &self,
        request: Request<wire::OverruleGiveUpRequest>,
    ) -> Result<Response<wire::OverruleGiveUpResponse>, Status> {
        let tx_id = tx_id(&request.get_ref().tx_id)?;
        let answer = give_up::overrule(self, &caller(&request), tx_id).await?;
        Ok(Response::new(answer))
    }

    async fn resolve_related(
        &self,
        request: Request<wire::ResolveRelatedRequest>,
    ) -> Result<Response<wire::ResolveRelatedResponse>, Status> {
        let (by, tx_id) = (caller(&request), tx_id(&request.get_ref().tx_id)?);
        let arrived = Arrived::now(request.metadata());
        let request = request.into_inner();
        let only_lists = request.give_up.is_empty() && request.let_pay.is_empty();
        let answer = give_up::resolve_related(self, &by, tx_id.clone(), request).await?;
        if !only_lists {
            self.calls
                .on_ballot(arrived, "call.resolve_related", &tx_id);
        }
        Ok(Response::new(answer))
    }

    async fn send(&self, request: Request<SendRequest>) -> Result<Response<SendResponse>, Status> {
        let limit = crate::service::deadline(request.metadata());
        let by = caller(&request);
        let answer = acts::send(self, &by, request.into_inner(), limit).await?;
        Ok(Response::new(answer))
    }

    async fn set_log_level(
        &self,
        request: Request<SetLogLevelRequest>,
    ) -> Result<Response<SetLogLevelResponse>, Status> {
        let by = caller(&request);
        let answer = process::set_log_level(self, &by, request.into_inner())?;
        Ok(Response::new(answer))
    }

    async fn drain(
        &self,
        request: Request<DrainRequest>,
    ) -> Result<Response<DrainResponse>, Status> {
        Ok(Response::new(process::drain(self, &caller(&request))))
    }
}
