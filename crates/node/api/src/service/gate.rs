//! The gate is a tower layer that every call passes before it reaches its method. It
//! identifies the caller, checks the caller's rate and role, and opens a tracing span.

use std::future::Future;
use std::num::NonZeroU32;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use governor::clock::{Clock as _, DefaultClock};
use governor::{DefaultKeyedRateLimiter, Quota, RateLimiter};
use quorate_node_common::monitoring::metrics::Meter;
use quorate_node_common::shared::clock::Clock;
use quorate_node_common::shared::status::{ApiError, refine, unavailable};
use quorate_node_driver::peers::clocks;
use quorate_node_driver::peers::exchange::Admission;
use quorate_node_payments::people::People;
use quorate_protocol::NodeId;
use quorate_telemetry::{TraceContext, trace};
use quorate_tls::{Identity, PeerInfo, Role};
use tonic::Status;
use tonic::body::Body;
use tower::{Layer, Service};
use tracing::Instrument as _;

use super::{patience, sessions};
use crate::limits::Limits;

/// After this many calls, the rate limiter forgets identities that have been idle for long.
const FORGET_EVERY: u32 = 4096;

/// The stops, and the reads that commands and pages make before them. Each has a small reserve beyond
/// the caller's rate limit, so that a runaway program cannot lock out whoever shares its certificate.
pub(super) const STOP_METHODS: &[&str] = &[
    "Pause",
    "AnswerRequests",
    "CancelRequests",
    "GiveUp",
    "GiveUpForGood",
    "ResolveRelated",
    "StopPayee",
    "RemovePerson",
    "RemovePasskey",
    "EndSessions",
    "GetPayment",
    "GetPolicy",
    "GetRules",
    "GetCaller",
];

/// The calls per second in each such reserve.
const RESERVE: NonZeroU32 = NonZeroU32::MIN.saturating_add(19);

/// Who may call what.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Allowed {
    /// Nodes.
    Nodes,
    /// Nodes, even banned ones.
    AllNodes,
    /// The people of this node who have at least these rights.
    Own(Rights),
    /// Any caller with a certificate. This covers health, reflection, unknown methods, and
    /// PBFT, which checks membership itself.
    Anybody,
}

/// What a person may do. Each level includes the levels before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rights {
    Read,
    Request,
    Approve,
    Vote,
    Operate,
}

impl Rights {
    fn of(role: Role) -> Option<Self> {
        match role {
            Role::Node => None,
            Role::Reader => Some(Self::Read),
            Role::Requester => Some(Self::Request),
            Role::Approver => Some(Self::Approve),
            Role::Client => Some(Self::Vote),
            Role::Operator => Some(Self::Operate),
        }
    }

    fn holders(self) -> &'static str {
        match self {
            Self::Read => "readers, requesters, approvers, clients and operators of this node",
            Self::Request => "requesters, approvers, clients and operators of this node",
            Self::Approve => "approvers, clients and operators of this node",
            Self::Vote => "clients and operators of this node",
            Self::Operate => "operators of this node",
        }
    }
}

fn allowed(path: &str) -> Allowed {
    let ours = path.strip_prefix("/quorate.v1.");
    Allowed::Own(match ours.and_then(|rest| rest.split_once('/')) {
        Some(("OperatorService", _)) => Rights::Operate,
        Some(("VoteService", method)) => match method {
            "Exchange" | "ReadLog" => return Allowed::Nodes,
            "RelayUnban" => return Allowed::AllNodes,
            "TryRules" => Rights::Read,
            "Status" | "Watch" | "List" | "GetCertificate" | "GetRules" | "Simulate" => {
                Rights::Read
            }
            _ => Rights::Vote,
        },
        Some(("RequestService", method)) => match method {
            "Review" | "ListPayments" | "GetPayment" | "GetAddressBook" => Rights::Read,
            "GetAccountStatement" | "MatchRows" | "SearchPayments" | "ListRuns" => Rights::Read,
            "GetOverview" => Rights::Read,
            "ReviewRun" | "FindRuns" | "GetColumnChoice" => Rights::Read,
            "ListRunHistory" | "GetUsedColumns" => Rights::Read,
            "CreateRequests" | "ExtendRun" | "CancelRequests" => Rights::Request,
            "CreateRun" | "SaveColumnChoice" | "SaveUsedColumns" => Rights::Request,
            "AnswerRequests" | "ApproveUnlessDeclined" | "OverruleStops" => Rights::Approve,
            _ => Rights::Vote,
        },
        Some(("PolicyService", method)) => match method {
            "GetPolicy" | "DescribePolicy" | "ExplainPolicy" => Rights::Read,
            "Pause" => Rights::Approve,
            _ => Rights::Operate,
        },
        Some(("PeopleService", method)) => match method {
            "GetInvitation" | "RegisterPasskey" | "CreateChallenge" | "SignIn" | "SignOut"
            | "GetCaller" => Rights::Read,
            "RegisterAttestation" | "ListColleagues" | "ListPayeeProposals" => Rights::Read,
            "CreatePayeeChallenge" | "SignPayee" | "StopPayee" => Rights::Request,
            "CreatePayeeListChallenge" | "ReviewPayees" => Rights::Request,
            "ApproveWithPasskey" | "ConfirmApproval" => Rights::Approve,
            _ => Rights::Operate,
        },
        _ => return Allowed::Anybody,
    })
}

/// The cluster that this node serves.
pub(crate) struct Cluster {
    pub(crate) name: String,
    pub(crate) id: String,
    /// Whether calls must name the id. A call that names none is meant for a trustee's first account.
    pub(crate) must_be_named: bool,
}

impl Cluster {
    /// A trustee's accounts share TLS certificates, so only this stops a call to the wrong port.
    fn check(&self, headers: &http::HeaderMap) -> Result<(), ApiError> {
        let (own, key) = (&self.id, quorate_grpc::CLUSTER_HEADER);
        let (reason, why) = match headers.get(key).map(|it| it.to_str().unwrap_or_default()) {
            Some(id) if !id.eq_ignore_ascii_case(own) => (
                "WRONG_CLUSTER",
                format!(
                    "the call is for the cluster {id:.64}, but this node serves the cluster {own}, so \
                     nothing was done. Check the port, and the cluster id in your context"
                ),
            ),
            None if self.must_be_named => (
                "CLUSTER_NOT_NAMED",
                format!(
                    "this node serves an added account, so calls must name the cluster that they \
                     expect. Check the port. Then use a context with this account, or give its id with \
                     --cluster-id, QUORATE_CLUSTER_ID or the metadata {key}"
                ),
            ),
            _ => return Ok(()),
        };
        Err(ApiError::NotPossible { reason, why })
    }
}

/// The state of the gate, shared by all calls.
pub(crate) struct Rules {
    own: NodeId,
    cluster: Cluster,
    admission: Arc<Admission>,
    limiter: DefaultKeyedRateLimiter<Identity>,
    reserves: DefaultKeyedRateLimiter<(Identity, &'static str)>,
    calls: AtomicU32,
    meter: Arc<Meter>,
    clock: Clock,
    patience: Duration,
    /// Without them, no session is valid.
    pub(crate) people: Option<Arc<People>>,
}

impl Rules {
    pub(crate) fn new(
        own: NodeId,
        cluster: Cluster,
        admission: Arc<Admission>,
        limits: &Limits,
        meter: Arc<Meter>,
        clock: Clock,
    ) -> Self {
        let quota = Quota::per_second(limits.calls_per_sec).allow_burst(limits.burst);
        Self {
            own,
            cluster,
            admission,
            limiter: RateLimiter::keyed(quota),
            reserves: RateLimiter::keyed(Quota::per_second(RESERVE)),
            calls: AtomicU32::new(0),
            meter,
            clock,
            patience: limits.request_time,
            people: None,
        }
    }

    /// Adds this node's time and version to the headers of a response.
    fn stamp(&self, answer: &mut http::Response<Body>) {
        let now = self.clock.wall_ms().into();
        answer.headers_mut().insert(clocks::HEADER, now);
        let version = http::HeaderValue::from_static(env!("CARGO_PKG_VERSION"));
        answer.headers_mut().insert(clocks::VERSION_HEADER, version);
    }

    /// Puts the person of a call's session in the place of its TLS certificate's holder.
    fn resume_session(&self, request: &mut http::Request<Body>) -> Result<(), ApiError> {
        let Some(session) = request.headers().get(quorate_grpc::SESSION_HEADER) else {
            return Ok(());
        };
        let peer = request
            .extensions()
            .get::<PeerInfo>()
            .ok_or(ApiError::NoIdentity)?;
        let resume = || {
            self.judge(Allowed::Own(Rights::Read), &peer.identity)?;
            // A stream of events would outlast the session.
            if request.uri().path().ends_with("/Watch") {
                let (caller, needed) = (
                    "a person's session".to_owned(),
                    "holders of TLS certificates",
                );
                return Err(ApiError::WrongRole { caller, needed });
            }
            let people = self.people.as_ref().ok_or(ApiError::NoSession)?;
            sessions::resume(
                people,
                peer,
                session.to_str().unwrap_or_default(),
                self.clock.wall_ms(),
            )
        };
        let (person, signed_in) =
            resume().or_else(|error| self.limit(&peer.identity).and(Err(error)))?;
        request.extensions_mut().insert(person);
        request.extensions_mut().insert(signed_in);
        Ok(())
    }

    /// Whether this caller may make this call now.
    fn admit(
        &self,
        path: &str,
        headers: &http::HeaderMap,
        peer: Option<&PeerInfo>,
    ) -> Result<(), ApiError> {
        let peer = peer.ok_or(ApiError::NoIdentity)?;
        self.admit_identity(path, &peer.identity)?;
        match allowed(path) {
            Allowed::Own(_) => self.cluster.check(headers),
            _ => Ok(()),
        }
    }

    fn admit_identity(&self, path: &str, caller: &Identity) -> Result<(), ApiError> {
        // Limit the rate first, and for nodes too, because each refusal writes a line of log
        // output.
        self.limit_method(caller, method(path))?;
        let forbidden = self.judge(allowed(path), caller);
        if forbidden.is_err() {
            self.meter.calls_forbidden.inc();
            return forbidden;
        }
        Ok(())
    }

    fn judge(&self, allowed: Allowed, caller: &Identity) -> Result<(), ApiError> {
        let wrong = |needed| ApiError::WrongRole {
            caller: caller.to_string(),
            needed,
        };
        match allowed {
            _ if caller.cluster != self.cluster.name => {
                Err(wrong("members and clients of this cluster"))
            }
            Allowed::Anybody => Ok(()),
            Allowed::Nodes | Allowed::AllNodes if caller.role != Role::Node => Err(wrong("nodes")),
            Allowed::Nodes | Allowed::AllNodes if self.admission.is_cut(&caller.node_id) => {
                Err(unavailable(
                    "NETWORK_CUT",
                    format!(
                        "the network between {} and {} is cut",
                        self.own, caller.node_id
                    ),
                ))
            }
            Allowed::Nodes if !self.admission.is_welcome(&caller.node_id) => {
                Err(ApiError::Rejected(quorate_engine::Reject::Banned {
                    node_id: caller.node_id.clone(),
                    reason: "misbehaviour: see GetCertificate and List for the evidence".into(),
                }))
            }
            Allowed::Nodes | Allowed::AllNodes => Ok(()),
            Allowed::Own(needed) if Rights::of(caller.role) < Some(needed) => {
                Err(wrong(needed.holders()))
            }
            Allowed::Own(_) if caller.node_id != self.own => Err(ApiError::OtherNodesClient {
                caller: caller.to_string(),
                own: self.own.to_string(),
            }),
            Allowed::Own(_) => Ok(()),
        }
    }

    /// Counts one call, or one vote on a stream, against the caller's rate limit.
    pub(super) fn limit(&self, caller: &Identity) -> Result<(), ApiError> {
        self.limit_method(caller, "other")
    }

    fn limit_method(&self, caller: &Identity, method: &'static str) -> Result<(), ApiError> {
        if self.calls.fetch_add(1, Ordering::Relaxed) % FORGET_EVERY == FORGET_EVERY - 1 {
            self.limiter.retain_recent();
            self.reserves.retain_recent();
        }
        let mut counted = self.limiter.check_key(caller);
        if counted.is_err() && STOP_METHODS.contains(&method) {
            counted = self.reserves.check_key(&(caller.clone(), method));
        }
        counted.map_err(|not_until| {
            self.meter.rate_limited.of(["calls"]).inc();
            let retry = not_until.wait_time_from(DefaultClock::default().now());
            // The wait may already be over by now, and zero would mean "retry immediately".
            let retry = retry.max(Duration::from_millis(1));
            ApiError::RateLimited { retry }
        })
    }
}

/// How long the refusal of a rate-limited call is delayed. A badly behaved caller retries
/// immediately, and a timer costs less than its next refusal.
pub(super) const REFUSED_AFTER: Duration = Duration::from_millis(100);

/// Puts the gate before a service.
#[derive(Clone)]
pub(crate) struct GateLayer(pub(crate) Arc<Rules>);

impl<S> Layer<S> for GateLayer {
    type Service = Gate<S>;

    fn layer(&self, inner: S) -> Gate<S> {
        Gate {
            rules: self.0.clone(),
            inner,
        }
    }
}

/// A service behind the gate.
#[derive(Clone)]
pub(crate) struct Gate<S> {
    rules: Arc<Rules>,
    inner: S,
}

impl<S> Service<http::Request<Body>> for Gate<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Response, Self::Error>> + Send>>;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let resumed = self.rules.resume_session(&mut request);
        let peer = request.extensions().get::<PeerInfo>();
        let span = span(&request, peer);
        let method = method(request.uri().path());
        let admit = |()| {
            self.rules
                .admit(request.uri().path(), request.headers(), peer)
        };
        if let Err(error) = resumed.and_then(admit) {
            let too_many = matches!(error, ApiError::RateLimited { .. });
            let status = Status::from(error);
            self.rules.meter.called(method, status.code());
            let reason = status.message();
            span.in_scope(|| match too_many {
                // Logging each call of a flood would flood the log output. A metric counts them.
                // Manual: The node refused a gRPC call. The level is info for a wrong role or a
                // missing identity, and debug for a rate limit.
                true => tracing::debug!(code = ?status.code(), reason, "call.refused"),
                false => tracing::info!(code = ?status.code(), reason, "call.refused"),
            });
            let mut answer = status.into_http();
            self.rules.stamp(&mut answer);
            return Box::pin(async move {
                if too_many {
                    tokio::time::sleep(REFUSED_AFTER).await;
                }
                Ok(answer)
            });
        }
        let began = Instant::now();
        let mut request = patience::within(self.rules.patience, request);
        if method == "SubmitStream" {
            request.extensions_mut().insert(self.rules.clone());
        }
        let answer = self.inner.call(request);
        let rules = self.rules.clone();
        let call = async move {
            let meter = &rules.meter;
            let mut response = refine(answer.await?);
            rules.stamp(&mut response);
            let micros = u64::try_from(began.elapsed().as_micros()).unwrap_or(u64::MAX);
            meter.call_duration.of([method]).took(began.elapsed());
            let status = Status::from_header_map(response.headers());
            let code = status.as_ref().map_or(tonic::Code::Ok, Status::code);
            meter.called(method, code);
            match status {
                Some(status) if status.code() != tonic::Code::Ok => {
                    // Manual: The node answered a gRPC call with an error, which the event gives.
                    tracing::debug!(micros, code = ?status.code(), message = status.message(), "call.failed");
                }
                // Manual: The node answered a gRPC call successfully.
                _ => tracing::debug!(micros, "call.answered"),
            }
            Ok(response)
        };
        Box::pin(call.instrument(span))
    }
}

/// The methods that have their own metric label. All other paths share the label `other`.
const METHODS: &[&str] = &[
    "Replicate",
    "MoveLog",
    "Exchange",
    "ReadLog",
    "RelayUnban",
    "Submit",
    "SubmitStream",
    "Status",
    "Watch",
    "List",
    "GetCertificate",
    "GetRules",
    "Simulate",
    "Review",
    "CreateRequests",
    "AnswerRequests",
    "ApproveUnlessDeclined",
    "OverruleStops",
    "ListPayments",
    "GetPayment",
    "GetAddressBook",
    "GetAccountStatement",
    "GetPolicy",
    "ExplainPolicy",
    "Pause",
    "Resume",
    "ListHeldDeposits",
    "ContinueDeposits",
    "Check",
    "Info",
    "Peers",
    "Reputation",
    "Violations",
    "Ban",
    "Unban",
    "GiveUp",
    "GiveUpForGood",
    "OverruleGiveUp",
    "ResolveRelated",
    "ProposeRules",
    "LetRulesThrough",
    "TryRules",
    "AcceptConsequences",
    "DismissLeftBehind",
    "Send",
    "SetLogLevel",
    "Drain",
    "InvitePerson",
    "ActivatePerson",
    "RemovePerson",
    "EndSessions",
    "ListPeople",
    "GetInvitation",
    "RegisterPasskey",
    "CreateChallenge",
    "SignIn",
    "SignOut",
    "GetCaller",
    "ApproveWithPasskey",
    "ConfirmApproval",
    "CancelRequests",
    "MatchRows",
    "ExtendRun",
    "CreateRun",
    "ReviewRun",
    "FindRuns",
    "GetColumnChoice",
    "SaveColumnChoice",
    "GetUsedColumns",
    "SaveUsedColumns",
    "ListRunHistory",
    "SearchPayments",
    "ListRuns",
    "GetOverview",
    "DescribePolicy",
    "AddPasskey",
    "RemovePasskey",
    "ListColleagues",
    "RegisterAttestation",
    "ListPayeeProposals",
    "CreatePayeeChallenge",
    "CreatePayeeListChallenge",
    "ReviewPayees",
    "SignPayee",
    "StopPayee",
];

/// A method's name as a label: callers may ask for any path.
pub(super) fn method(path: &str) -> &'static str {
    let name = path.rsplit('/').next().unwrap_or_default();
    let known = METHODS.iter().find(|known| **known == name);
    known.copied().unwrap_or("other")
}

/// A call's span, with the caller's trace if it sent one.
fn span(request: &http::Request<Body>, peer: Option<&PeerInfo>) -> tracing::Span {
    let span = tracing::info_span!(
        "call",
        method = request.uri().path(),
        caller = tracing::field::Empty,
        trace_id = tracing::field::Empty,
        parent_span_id = tracing::field::Empty,
    );
    if let Some(peer) = peer {
        span.record("caller", tracing::field::display(&peer.identity));
    }
    let context = request.headers().get(trace::HEADER);
    let context = context.and_then(|value| value.to_str().ok());
    if let Some(context) = context.and_then(|text| text.parse::<TraceContext>().ok()) {
        span.record("trace_id", tracing::field::display(context.trace_id));
        span.record("parent_span_id", tracing::field::display(context.span_id));
    }
    span
}

#[cfg(test)]
mod tests;
