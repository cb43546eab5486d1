//! The gRPC client for a node's vote, request and policy services. It connects with mutual TLS,
//! has one function for each RPC method, and turns errors into a [`Failure`] with advice.

use std::sync::Arc;
use std::time::Duration;

use quorate_grpc::v1::policy_service_client::PolicyServiceClient;
use quorate_grpc::v1::request_service_client::RequestServiceClient;
use quorate_grpc::v1::vote_service_client::VoteServiceClient;
use quorate_protocol::{ClusterId, Rules};
use quorate_tls::{ClientPaths, ClientTls, DialOptions, ExpectedPeer};
use quorate_wire::v1::simulate_request::Subject;
use quorate_wire::v1::{
    AnswerRequestsRequest, AnswerRequestsResponse, Ballot, CreateRequestsRequest,
    CreateRequestsResponse, ExplainPolicyRequest, ExplainPolicyResponse, GetAddressBookRequest,
    GetAddressBookResponse, GetCertificateRequest, GetCertificateResponse, GetPaymentRequest,
    GetPaymentResponse, GetPolicyRequest, GetPolicyResponse, GetRulesRequest, GetRulesResponse,
    ListPaymentsRequest, ListPaymentsResponse, ListRequest, ListResponse, PauseRequest,
    PauseResponse, PayloadEncoding, ResumeRequest, ResumeResponse, ReviewRequest, ReviewResponse,
    SimulateRequest, SimulateResponse, StatusRequest, SubmitRequest, SubmitResponse,
    SubmitStreamRequest, SubmitStreamResponse, WatchRequest, WatchResponse,
};
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status, Streaming};

use crate::contexts::Context;
use crate::failure::{Exit, Failure, Outcome};
use crate::remote::Target;

/// The size limit of a response. It must fit a page of ballots of a large cluster.
const MAX_ANSWER_LEN: usize = 64 * 1024 * 1024;

/// How long to wait beyond a call's deadline, so that the node can report the timeout itself.
pub(crate) const GRACE: Duration = Duration::from_secs(2);

/// A client of one node.
#[derive(Clone, Debug)]
pub(crate) struct Client {
    endpoint: String,
    timeout: Duration,
    inner: VoteServiceClient<Channel>,
    requests: RequestServiceClient<Channel>,
    policy: PolicyServiceClient<Channel>,
}

impl Client {
    /// Reads the certificates; the connection is made by the first call.
    ///
    /// # Errors
    /// Fails if a certificate or key file cannot be read or is not valid.
    pub(crate) fn connect(target: &Target) -> Outcome<Self> {
        let channel = channel(&target.context)?;
        let requests =
            RequestServiceClient::new(channel.clone()).max_decoding_message_size(MAX_ANSWER_LEN);
        let policy = PolicyServiceClient::new(channel.clone());
        let inner = VoteServiceClient::new(channel).max_decoding_message_size(MAX_ANSWER_LEN);
        Ok(Self {
            endpoint: target.context.endpoint.clone(),
            timeout: target.timeout,
            inner,
            requests,
            policy,
        })
    }

    /// Submits a vote.
    pub(crate) async fn submit(&self, request: SubmitRequest) -> Outcome<SubmitResponse> {
        let mut inner = self.inner.clone();
        self.call(request, async |request| inner.submit(request).await)
            .await
    }

    /// Opens a stream of votes. Each request must carry [`Self::timeout`].
    pub(crate) async fn submit_stream(
        &self,
        votes: impl futures_util::Stream<Item = SubmitStreamRequest> + Send + 'static,
    ) -> Result<Streaming<SubmitStreamResponse>, Status> {
        Ok(self.inner.clone().submit_stream(votes).await?.into_inner())
    }

    /// How long one call may take.
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// The ballot of a transaction.
    pub(crate) async fn status(&self, tx_id: &str) -> Outcome<Ballot> {
        let mut inner = self.inner.clone();
        let request = StatusRequest {
            tx_id: tx_id.to_owned(),
        };
        let answer = self
            .call(request, async |request| inner.status(request).await)
            .await?;
        answer
            .ballot
            .ok_or_else(|| Failure::failed("the node answered without a ballot"))
    }

    /// Ballots, newest first.
    pub(crate) async fn list(&self, request: ListRequest) -> Outcome<ListResponse> {
        let mut inner = self.inner.clone();
        self.call(request, async |request| inner.list(request).await)
            .await
    }

    /// The proofs for a ballot.
    pub(crate) async fn certificate(&self, tx_id: &str) -> Outcome<GetCertificateResponse> {
        let mut inner = self.inner.clone();
        let request = GetCertificateRequest {
            tx_id: tx_id.to_owned(),
        };
        self.call(request, async |request| {
            inner.get_certificate(request).await
        })
        .await
    }

    /// Simulates a value or an approved transaction at the node's Ethereum endpoints.
    pub(crate) async fn simulate(&self, subject: Subject) -> Outcome<SimulateResponse> {
        let (mut inner, subject) = (self.inner.clone(), Some(subject));
        self.call(SimulateRequest { subject }, async |request| {
            inner.simulate(request).await
        })
        .await
    }

    /// The rules in force.
    pub(crate) async fn rules(&self) -> Outcome<GetRulesResponse> {
        let mut inner = self.inner.clone();
        self.call(GetRulesRequest {}, async |request| {
            inner.get_rules(request).await
        })
        .await
    }

    /// How the cluster's values are read.
    pub(crate) async fn encoding(&self) -> Outcome<PayloadEncoding> {
        let summary = self.rules().await?.summary;
        Ok(summary.map(|rules| rules.encoding()).unwrap_or_default())
    }

    /// Events of the log; the stream lasts until one of the two ends stops.
    pub(crate) async fn watch(&self, request: WatchRequest) -> Outcome<Streaming<WatchResponse>> {
        let answer = self.inner.clone().watch(request).await;
        Ok(answer
            .map_err(|status| Failure::from_status(&status, &self.endpoint))?
            .into_inner())
    }

    /// The requests and the ballots of a transaction id.
    pub(crate) async fn get_payment(&self, tx_id: &str) -> Outcome<GetPaymentResponse> {
        let mut inner = self.requests.clone();
        let request = GetPaymentRequest {
            tx_id: tx_id.to_owned(),
        };
        let answer = self.call(request, async |it| inner.get_payment(it).await);
        answer.await.map_err(explain_old_node)
    }

    /// The trustee's address book, with the account's balances.
    pub(crate) async fn get_address_book(&self) -> Outcome<GetAddressBookResponse> {
        let mut inner = self.requests.clone();
        let request = GetAddressBookRequest { balances: true };
        let answer = self.call(request, async |it| inner.get_address_book(it).await);
        answer.await.map_err(explain_old_node)
    }

    /// One call with the deadline of this client.
    async fn call<Q, A>(
        &self,
        request: Q,
        send: impl AsyncFnOnce(Request<Q>) -> Result<Response<A>, Status>,
    ) -> Outcome<A> {
        timed(&self.endpoint, self.timeout, request, send).await
    }
}

macro_rules! methods {
    ($($(#[$doc:meta])* $service:ident.$name:ident: $request:ident -> $answer:ident;)*) => {
        impl Client {
            $(
                $(#[$doc])*
                pub(crate) async fn $name(&self, request: $request) -> Outcome<$answer> {
                    let mut inner = self.$service.clone();
                    let answer = self.call(request, async |it| inner.$name(it).await);
                    answer.await.map_err(explain_old_node)
                }
            )*
        }
    };
}

methods! {
    /// Says what values would do. Nothing is signed.
    requests.review: ReviewRequest -> ReviewResponse;
    /// Brings requests into the replicated log.
    requests.create_requests: CreateRequestsRequest -> CreateRequestsResponse;
    /// Approves, declines or withdraws.
    requests.answer_requests: AnswerRequestsRequest -> AnswerRequestsResponse;
    /// One page of the inbox, the open requests or the history.
    requests.list_payments: ListPaymentsRequest -> ListPaymentsResponse;
    /// The state of the trustee's policy.
    policy.get_policy: GetPolicyRequest -> GetPolicyResponse;
    /// Says which rule decides a value.
    policy.explain_policy: ExplainPolicyRequest -> ExplainPolicyResponse;
    /// Pauses the trustee.
    policy.pause: PauseRequest -> PauseResponse;
    /// Ends a pause.
    policy.resume: ResumeRequest -> ResumeResponse;
}

/// Adds advice to the failure of a node that lacks a service.
fn explain_old_node(failure: Failure) -> Failure {
    match failure.code() {
        Some(Code::Unimplemented) => {
            failure.hint("upgrade the node, because its version does not support this command")
        }
        _ => failure,
    }
}

/// Makes one call with a deadline. The deadline is sent to the node, because the node's own timeout
/// error is more informative than a local one.
pub(crate) async fn timed<Q, A>(
    endpoint: &str,
    timeout: Duration,
    request: Q,
    send: impl AsyncFnOnce(Request<Q>) -> Result<Response<A>, Status>,
) -> Outcome<A> {
    let mut request = Request::new(request);
    request.set_timeout(timeout);
    match tokio::time::timeout(timeout + GRACE, send(request)).await {
        Ok(Ok(answer)) => Ok(answer.into_inner()),
        Ok(Err(status)) => Err(Failure::from_status(&status, endpoint)),
        Err(_) => Err(Failure::new(
            Exit::Unavailable,
            format!("{endpoint} did not answer within {} s", timeout.as_secs()),
        )
        .hint("repeat the command, or wait longer with --timeout")),
    }
}

/// Creates a channel that connects when it is first used. If the context has several endpoints, the
/// channel uses the first one that answers.
///
/// # Errors
/// Fails if a certificate or key file cannot be read or is not valid, or if an endpoint is not a
/// valid address.
pub(crate) fn channel(context: &Context) -> Outcome<Channel> {
    let tls = ClientTls::load(&ClientPaths {
        ca_cert: context.cacert.clone(),
        cert: context.cert.clone(),
        key: context.key.clone(),
    })
    .map_err(|e| {
        Failure::usage(e).hint(
            "check the certificate and key files. `quorate certs show FILE` shows what a TLS \
             certificate is for",
        )
    })?;
    let endpoints: Vec<_> = context.endpoint.split(',').map(str::trim).collect();
    let (any, options) = (ExpectedPeer::any(), DialOptions::default());
    quorate_tls::connect_any(&tls, &endpoints, any, options).map_err(|e| {
        Failure::usage(e).hint(
            "give the address as in --endpoint localhost:9001, and separate several addresses \
             with commas",
        )
    })
}

/// The current rules, verified epoch by epoch from the genesis.
pub(crate) fn current(answer: &GetRulesResponse) -> Outcome<Arc<Rules>> {
    let bad =
        |why: String| Failure::failed(format!("the rules from the node are not valid: {why}"));
    let cluster_id = ClusterId::try_from(&*answer.cluster_id).map_err(|e| bad(e.to_string()))?;
    let chain = answer.rules.clone().unwrap_or_default();
    let all = quorate_protocol::proof::verify_rules(
        &chain,
        &cluster_id,
        &quorate_crypto::Ed25519Verifier,
    )
    .map_err(|e| bad(e.to_string()))?;
    all.last()
        .cloned()
        .ok_or_else(|| bad("the response contains no rules".into()))
}
