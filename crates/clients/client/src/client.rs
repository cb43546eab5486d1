//! Calls the methods of one node, each with a deadline.

use std::time::Duration;

use bytes::Bytes;
use futures_util::Stream;
use http::uri::PathAndQuery;
use quorate_grpc::RawCodec;
use quorate_grpc::v1::operator_service_client::OperatorServiceClient;
use quorate_grpc::v1::people_service_client::PeopleServiceClient;
use quorate_grpc::v1::policy_service_client::PolicyServiceClient;
use quorate_grpc::v1::request_service_client::RequestServiceClient;
use quorate_grpc::v1::vote_service_client::VoteServiceClient;
use quorate_protocol::{ClusterId, wire};
use tonic::client::Grpc;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use crate::error::Error;
use crate::statement::AccountStatement;

/// How long to wait beyond a call's deadline, so that the node can report the timeout itself.
pub const GRACE: Duration = Duration::from_secs(2);

/// The size limit of a response. It must fit a page of ballots of a large cluster.
const MAX_ANSWER_LEN: usize = 64 << 20;

/// A client of one node. Clones share the connection. A failed call is not repeated.
#[derive(Clone, Debug)]
pub struct Client {
    channel: Channel,
    timeout: Duration,
    cluster: Option<AsciiMetadataValue>,
    session: Option<AsciiMetadataValue>,
    traceparent: Option<AsciiMetadataValue>,
    queued_ms: Option<AsciiMetadataValue>,
}

/// An open stream of events.
#[derive(Debug)]
pub struct Watch {
    /// The revision at which the stream begins. Older nodes do not report it.
    pub from_revision: Option<u64>,
    /// The events.
    pub events: Streaming<wire::WatchResponse>,
}

macro_rules! stub {
    ($service:ident, $client:expr) => {
        $service::new($client.channel.clone()).max_decoding_message_size(MAX_ANSWER_LEN)
    };
}

impl Client {
    /// Creates a client whose calls may each take `timeout`. The lookup of a host name has its own
    /// time, and streams have no deadline.
    pub fn new(channel: Channel, timeout: Duration) -> Self {
        Self {
            channel,
            timeout,
            cluster: None,
            session: None,
            traceparent: None,
            queued_ms: None,
        }
    }

    /// Makes every call name this cluster, so that a node of another cluster refuses it.
    #[must_use]
    pub fn expecting(mut self, cluster_id: Option<ClusterId>) -> Self {
        self.cluster = cluster_id.and_then(|it| it.to_string().parse().ok());
        self
    }

    /// The same client, acting as the person of a session from [`Self::sign_in`].
    #[must_use]
    pub fn in_session(&self, session: &str) -> Self {
        // A text that no header can hold must not leave the client with its certificate's role.
        let mut session = session
            .parse()
            .unwrap_or(AsciiMetadataValue::from_static("invalid"));
        session.set_sensitive(true);
        Self {
            session: Some(session),
            ..self.clone()
        }
    }

    /// The same client, whose calls name the caller's trace in W3C's header `traceparent`. The trace of
    /// each payment that a call changes then links to it. An invalid text is ignored.
    #[must_use]
    pub fn in_trace(&self, traceparent: &str) -> Self {
        Self {
            traceparent: traceparent.parse().ok(),
            ..self.clone()
        }
    }

    /// The same client, for a call that has already waited in a proxy's queue. Its approvals do not
    /// end the stops that the caller has made in that time.
    #[must_use]
    pub fn queued_for(&self, waited: Duration) -> Self {
        Self {
            queued_ms: u64::try_from(waited.as_millis()).ok().map(Into::into),
            ..self.clone()
        }
    }

    /// The same client with another limit for each call.
    #[must_use]
    pub fn within(&self, timeout: Duration) -> Self {
        Self {
            timeout,
            ..self.clone()
        }
    }

    /// How long one call may take.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Opens a stream of votes. Each vote carries its own timeout.
    pub async fn submit_stream(
        &self,
        votes: impl Stream<Item = wire::SubmitStreamRequest> + Send + 'static,
    ) -> Result<Streaming<wire::SubmitStreamResponse>, Status> {
        let mut stub = stub!(VoteServiceClient, self);
        Ok(stub.submit_stream(self.named(votes)).await?.into_inner())
    }

    /// Opens a stream of the events of the replicated log.
    pub async fn watch(&self, request: wire::WatchRequest) -> Result<Watch, Status> {
        let answer = stub!(VoteServiceClient, self)
            .watch(self.named(request))
            .await?;
        let first = answer.metadata().get("quorate-from-revision");
        Ok(Watch {
            from_revision: first.and_then(|value| value.to_str().ok()?.parse().ok()),
            events: answer.into_inner(),
        })
    }

    /// Asks for an account statement. The timeout applies to each of its parts.
    pub async fn account_statement(
        &self,
        period: wire::GetAccountStatementRequest,
    ) -> Result<AccountStatement, Error> {
        let mut stub = stub!(RequestServiceClient, self);
        let parts = self.answer(stub.get_account_statement(self.named(period)));
        Ok(AccountStatement {
            parts: parts.await?,
            timeout: self.timeout + GRACE,
        })
    }

    /// Calls a method by its name, such as `VoteService/Status`, with an encoded request.
    pub async fn call_encoded(&self, method: &str, request: Vec<u8>) -> Result<Bytes, Error> {
        let path = PathAndQuery::try_from(format!("/quorate.v1.{method}"))
            .map_err(|_| Status::invalid_argument(format!("{method:?} is not a valid method")))?;
        let mut grpc = stub!(Grpc, self);
        self.answer(async {
            let ready = grpc.ready().await;
            ready.map_err(|error| Status::from_error(error.into()))?;
            grpc.unary(self.request(request.into()), path, RawCodec)
                .await
        })
        .await
    }

    /// The deadline is sent to the node, because the node's own timeout error is more informative
    /// than a local one.
    fn request<Q>(&self, message: Q) -> Request<Q> {
        let mut request = self.named(message);
        request.set_timeout(self.timeout);
        request
    }

    fn named<Q>(&self, message: Q) -> Request<Q> {
        let mut request = Request::new(message);
        for (key, value) in [
            (quorate_grpc::CLUSTER_HEADER, &self.cluster),
            (quorate_grpc::SESSION_HEADER, &self.session),
            ("traceparent", &self.traceparent),
            (quorate_grpc::QUEUED_HEADER, &self.queued_ms),
        ] {
            if let Some(value) = value {
                request.metadata_mut().insert(key, value.clone());
            }
        }
        request
    }

    async fn answer<A>(
        &self,
        call: impl Future<Output = Result<Response<A>, Status>>,
    ) -> Result<A, Error> {
        match quorate_net::timeout_besides_lookups(self.timeout + GRACE, |_| true, call).await {
            Ok(answer) => Ok(answer?.into_inner()),
            Err(_) => Err(Error::NoAnswer(self.timeout)),
        }
    }
}

macro_rules! methods {
    ($service:ident: $($(#[$doc:meta])* $name:ident: $request:ident -> $answer:ident;)*) => {
        impl Client {
            $(
                $(#[$doc])*
                pub async fn $name(&self, request: wire::$request) -> Result<wire::$answer, Error> {
                    let answer = self.answer(stub!($service, self).$name(self.request(request))).await;
                    answer.map(crate::older_nodes::completed)
                }
            )*
        }
    };
}

methods! {
    VoteServiceClient:
    /// Casts a vote. Repeating the same vote is always safe.
    submit: SubmitRequest -> SubmitResponse;
    /// One ballot, and what has become of its payment.
    status: StatusRequest -> StatusResponse;
    /// One page of ballots, newest first.
    list: ListRequest -> ListResponse;
    /// Says what the rules of the next epoch would do.
    try_rules: TryRulesRequest -> TryRulesResponse;
    /// The proofs for a ballot.
    get_certificate: GetCertificateRequest -> GetCertificateResponse;
    /// The rules in force.
    get_rules: GetRulesRequest -> GetRulesResponse;
    /// Simulates a value or an approved transaction at the node's Ethereum endpoints.
    simulate: SimulateRequest -> SimulateResponse;
}

methods! {
    RequestServiceClient:
    /// Says what values would do. Nothing is signed.
    review: ReviewRequest -> ReviewResponse;
    /// Finds the earlier requests for the rows of a file without ids.
    match_rows: MatchRowsRequest -> MatchRowsResponse;
    /// Brings requests into the replicated log.
    create_requests: CreateRequestsRequest -> CreateRequestsResponse;
    /// Adds requests to a payment run of the caller.
    extend_run: ExtendRunRequest -> ExtendRunResponse;
    /// Creates requests in a payment run with a name and an order.
    create_run: CreateRunRequest -> CreateRunResponse;
    /// Reviews the rows of a file before they are requested.
    review_run: ReviewRunRequest -> ReviewRunResponse;
    /// Finds payment runs with their labels.
    find_runs: FindRunsRequest -> FindRunsResponse;
    /// Lists payment runs of any age, or one series.
    list_run_history: ListRunHistoryRequest -> ListRunHistoryResponse;
    /// The columns by which a file with this header was last requested or approved.
    get_used_columns: GetUsedColumnsRequest -> GetUsedColumnsResponse;
    /// Remembers such columns.
    save_used_columns: SaveUsedColumnsRequest -> SaveUsedColumnsResponse;
    /// What the trustee's people have chosen for the columns under a header.
    get_column_choice: GetColumnChoiceRequest -> GetColumnChoiceResponse;
    /// Remembers such a choice.
    save_column_choice: SaveColumnChoiceRequest -> SaveColumnChoiceResponse;
    /// Approves, declines or withdraws. Each result has its own error, so check all of them.
    answer_requests: AnswerRequestsRequest -> AnswerRequestsResponse;
    /// Approves the requests that this trustee has not declined.
    approve_unless_declined: ApproveUnlessDeclinedRequest -> ApproveUnlessDeclinedResponse;
    /// Approves, and ends the stops of colleagues that the caller has seen in `Payment::stops`.
    overrule_stops: OverruleStopsRequest -> OverruleStopsResponse;
    /// Ends requests that the caller has made.
    cancel_requests: CancelRequestsRequest -> CancelRequestsResponse;
    /// One page of the inbox, the open requests or the history.
    list_payments: ListPaymentsRequest -> ListPaymentsResponse;
    /// One page of the payments that match, with the sums of all.
    search_payments: SearchPaymentsRequest -> SearchPaymentsResponse;
    /// One page of the inbox or the open requests, by payment run.
    list_runs: ListRunsRequest -> ListRunsResponse;
    /// The balances, what needs attention, and the sums paid in some periods.
    get_overview: GetOverviewRequest -> GetOverviewResponse;
    /// The requests and the ballots of a transaction id.
    get_payment: GetPaymentRequest -> GetPaymentResponse;
    /// The trustee's address book.
    get_address_book: GetAddressBookRequest -> GetAddressBookResponse;
}

methods! {
    PolicyServiceClient:
    /// The state of the trustee's policy.
    get_policy: GetPolicyRequest -> GetPolicyResponse;
    /// The trustee's policy as sentences.
    describe_policy: DescribePolicyRequest -> DescribePolicyResponse;
    /// Says which rule decides a value.
    explain_policy: ExplainPolicyRequest -> ExplainPolicyResponse;
    /// Pauses the trustee.
    pause: PauseRequest -> PauseResponse;
    /// Ends a pause.
    resume: ResumeRequest -> ResumeResponse;
    /// The requests that wait because the node was restored or has lost its disk.
    list_held_deposits: ListHeldDepositsRequest -> ListHeldDepositsResponse;
    /// Lets the watchers approve such deposits again.
    continue_deposits: ContinueDepositsRequest -> ContinueDepositsResponse;
}

methods! {
    PeopleServiceClient:
    /// Returns a link with which a person registers a passkey.
    invite_person: InvitePersonRequest -> InvitePersonResponse;
    /// Lets a person use their passkey.
    activate_person: ActivatePersonRequest -> ActivatePersonResponse;
    /// Removes a person with their sessions and approvals.
    remove_person: RemovePersonRequest -> RemovePersonResponse;
    /// Ends a person's sessions.
    end_sessions: EndSessionsRequest -> EndSessionsResponse;
    /// The trustee's people.
    list_people: ListPeopleRequest -> ListPeopleResponse;
    /// Says whom an invitation is for.
    get_invitation: GetInvitationRequest -> GetInvitationResponse;
    /// Stores a person's public key.
    register_passkey: RegisterPasskeyRequest -> RegisterPasskeyResponse;
    /// Returns what a passkey must sign.
    create_challenge: CreateChallengeRequest -> CreateChallengeResponse;
    /// Starts a session.
    sign_in: SignInRequest -> SignInResponse;
    /// Ends this client's session.
    sign_out: SignOutRequest -> SignOutResponse;
    /// The name and the role of this client.
    get_caller: GetCallerRequest -> GetCallerResponse;
    /// Approves the requests in an assertion's challenge.
    approve_with_passkey: ApproveWithPasskeyRequest -> ApproveWithPasskeyResponse;
    /// Completes such an approval with its confirmation code.
    confirm_approval: ConfirmApprovalRequest -> ConfirmApprovalResponse;
    /// Returns a link with which an active person registers a further passkey.
    add_passkey: AddPasskeyRequest -> AddPasskeyResponse;
    /// Removes one of a person's passkeys.
    remove_passkey: RemovePasskeyRequest -> RemovePasskeyResponse;
    /// The trustee's active people.
    list_colleagues: ListColleaguesRequest -> ListColleaguesResponse;
    /// Stores the public key in an attestation object.
    register_attestation: RegisterAttestationRequest -> RegisterAttestationResponse;
    /// The payees that people have proposed.
    list_payee_proposals: ListPayeeProposalsRequest -> ListPayeeProposalsResponse;
    /// Returns what a passkey must sign for a new payee.
    create_payee_challenge: CreatePayeeChallengeRequest -> CreatePayeeChallengeResponse;
    /// Returns what a passkey must sign for a list of new payees.
    create_payee_list_challenge: CreatePayeeListChallengeRequest -> CreatePayeeListChallengeResponse;
    /// Says which names and addresses could become payees.
    review_payees: ReviewPayeesRequest -> ReviewPayeesResponse;
    /// Proposes or confirms the payees in an assertion's challenge.
    sign_payee: SignPayeeRequest -> SignPayeeResponse;
    /// Stops a proposed payee.
    stop_payee: StopPayeeRequest -> StopPayeeResponse;
}

methods! {
    OperatorServiceClient:
    /// The node's identity, health and queues.
    info: InfoRequest -> InfoResponse;
    /// The other trustees' nodes.
    peers: PeersRequest -> PeersResponse;
    /// The trustees' reputations and bans.
    reputation: ReputationRequest -> ReputationResponse;
    /// Violations, accusations and bans.
    violations: ViolationsRequest -> ViolationsResponse;
    /// Refuses and accuses a trustee.
    ban: BanRequest -> BanResponse;
    /// Asks to lift a ban.
    unban: UnbanRequest -> UnbanResponse;
    /// Asks to cancel a payment.
    give_up: GiveUpRequest -> GiveUpResponse;
    /// Gives an id up at any stage. Before its nonce, t trustees end it for good in this way.
    give_up_for_good: GiveUpForGoodRequest -> GiveUpForGoodResponse;
    /// Ends this trustee's give-up of a payment.
    overrule_give_up: OverruleGiveUpRequest -> OverruleGiveUpResponse;
    /// Lists the payments that are related to a cancellation, or chooses what becomes of them.
    resolve_related: ResolveRelatedRequest -> ResolveRelatedResponse;
    /// Puts the next rules up for a vote.
    propose_rules: ProposeRulesRequest -> ProposeRulesResponse;
    /// Lets one change of the rules through the trustee's pause.
    let_rules_through: LetRulesThroughRequest -> LetRulesThroughResponse;
    /// Accepts consequences of a proposed change of the rules.
    accept_consequences: AcceptConsequencesRequest -> AcceptConsequencesResponse;
    /// Stops the reports of money at an earlier address.
    dismiss_left_behind: DismissLeftBehindRequest -> DismissLeftBehindResponse;
    /// Asks to move the replicated log to another store.
    move_log: MoveLogRequest -> MoveLogResponse;
    /// Hands a message to another node.
    send: SendRequest -> SendResponse;
    /// Changes what the process logs.
    set_log_level: SetLogLevelRequest -> SetLogLevelResponse;
    /// Shuts the node down gracefully.
    drain: DrainRequest -> DrainResponse;
}
