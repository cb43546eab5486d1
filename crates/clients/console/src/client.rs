//! Adapts [`quorate_client`] to commands: it connects from a context, and turns errors into a
//! [`Failure`] with advice.

use std::sync::Arc;
use std::time::Duration;

use quorate_chains::CHAINS;
use quorate_client::{ClientPaths, ConnectError, Error};
use quorate_protocol::prospect::add_account;
use quorate_protocol::{ClusterId, Rules};
use quorate_review::{Interrupted, Session};
use quorate_tls::{CertificateFault, TlsError};
use quorate_wire::v1::simulate_request::Subject;
use quorate_wire::v1::{
    self, Ballot, GetAddressBookRequest, GetAddressBookResponse, GetCertificateRequest,
    GetCertificateResponse, GetPaymentRequest, GetPaymentResponse, GetRulesRequest,
    GetRulesResponse, PayloadEncoding, SimulateRequest, SimulateResponse, StatusRequest,
    SubmitStreamRequest, SubmitStreamResponse, WatchRequest, WatchResponse,
};
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::connection::Trouble;
use crate::contexts::Context;
use crate::failure::{Exit, Failure, Outcome};
use crate::output::{Out, Section};
use crate::reasons;
use crate::remote::Target;

/// A client of one node. The calls of `OperatorService` need an operator certificate.
#[derive(Clone, Debug)]
pub struct Client {
    endpoint: String,
    inner: quorate_client::Client,
    /// The name of the node's account, and clients of the others, if the trustee runs several.
    account: Option<String>,
    others: Vec<(String, quorate_client::Client)>,
}

impl Client {
    /// Reads the certificates; the connection is made by the first call.
    ///
    /// # Errors
    /// Fails if a certificate or key file cannot be read or is not valid.
    pub fn connect(target: &Target) -> Outcome<Self> {
        let context = &target.context;
        let other = |name: &String| Ok((name.clone(), open(&context.on(name)?, target.timeout)?));
        Ok(Self {
            endpoint: context.endpoint.clone(),
            inner: open(context, target.timeout)?,
            account: target.account().map(str::to_owned),
            others: context.accounts.keys().map(other).collect::<Outcome<_>>()?,
        })
    }

    /// The name of the node's account, if the trustee runs several.
    pub fn account(&self) -> Option<&str> {
        self.account.as_deref()
    }

    /// Prints the account and its network, if the trustee runs several accounts.
    pub async fn announce(&self, out: Out) -> Outcome {
        if let Some(account) = self.account() {
            let network = quorate_chains::network(&self.rules().await?);
            out.line(format!(
                "account {}, {}",
                out.bold(account),
                network.unwrap_or("on an unknown network".into())
            ));
        }
        Ok(())
    }

    /// Opens a stream of votes. Each request must carry [`Self::timeout`].
    pub async fn submit_stream(
        &self,
        votes: impl futures_util::Stream<Item = SubmitStreamRequest> + Send + 'static,
    ) -> Result<Streaming<SubmitStreamResponse>, Status> {
        self.inner.submit_stream(votes).await
    }

    /// How long one call may take.
    pub fn timeout(&self) -> Duration {
        self.inner.timeout()
    }

    /// Submits a vote, and repeats it until the timeout while the cluster is overloaded.
    pub async fn submit(&self, request: v1::SubmitRequest) -> Outcome<v1::SubmitResponse> {
        let once = |left| self.submit_once(request.clone(), left);
        crate::busy::repeat(&[reasons::OVERLOADED], self.timeout(), once).await
    }

    /// Submits a vote in one call, which may take as long as `timeout`.
    pub async fn submit_once(
        &self,
        request: v1::SubmitRequest,
        timeout: Duration,
    ) -> Outcome<v1::SubmitResponse> {
        self.explained(self.inner.within(timeout).submit(request).await)
    }

    /// The ballot of a transaction.
    pub async fn status(&self, tx_id: &str) -> Outcome<Ballot> {
        let answer = self.status_with_outcome(tx_id).await?;
        answer
            .ballot
            .ok_or_else(|| Failure::failed("the node answered without a ballot"))
    }

    /// The same, with what has become of the ballot's payment.
    pub async fn status_with_outcome(&self, tx_id: &str) -> Outcome<v1::StatusResponse> {
        let request = StatusRequest {
            tx_id: tx_id.to_owned(),
        };
        self.explained(self.inner.status(request).await)
    }

    /// The proofs for a ballot.
    pub async fn certificate(&self, tx_id: &str) -> Outcome<GetCertificateResponse> {
        let request = GetCertificateRequest {
            tx_id: tx_id.to_owned(),
        };
        self.explained(self.inner.get_certificate(request).await)
    }

    /// Simulates a value or an approved transaction at the node's Ethereum endpoints.
    pub async fn simulate(&self, subject: Subject) -> Outcome<SimulateResponse> {
        let subject = Some(subject);
        self.explained(self.inner.simulate(SimulateRequest { subject }).await)
    }

    /// The rules in force.
    pub async fn rules(&self) -> Outcome<GetRulesResponse> {
        self.explained(self.inner.get_rules(GetRulesRequest {}).await)
    }

    /// How the cluster's values are read.
    pub async fn encoding(&self) -> Outcome<PayloadEncoding> {
        let summary = self.rules().await?.summary;
        Ok(summary.map(|rules| rules.encoding()).unwrap_or_default())
    }

    /// Events of the log; the stream lasts until one of the two ends stops.
    pub async fn watch(&self, request: WatchRequest) -> Outcome<Streaming<WatchResponse>> {
        let watch = self.inner.watch(request).await.map_err(Error::from);
        Ok(self.explained(watch)?.events)
    }

    /// Asks for an account statement.
    pub async fn account_statement(
        &self,
        period: quorate_wire::v1::GetAccountStatementRequest,
    ) -> Outcome<quorate_client::AccountStatement> {
        self.explained_with_upgrade(self.inner.account_statement(period).await)
    }

    /// The requests and the ballots of a transaction id.
    pub async fn get_payment(&self, tx_id: &str) -> Outcome<GetPaymentResponse> {
        let request = GetPaymentRequest {
            compare: false,
            tx_id: tx_id.to_owned(),
        };
        self.explained_with_upgrade(self.inner.get_payment(request).await)
    }

    /// The same, with the warnings that the inbox has for the open requests.
    pub async fn get_compared_payment(&self, tx_id: &str) -> Outcome<GetPaymentResponse> {
        let request = GetPaymentRequest {
            compare: true,
            tx_id: tx_id.to_owned(),
        };
        self.explained_with_upgrade(self.inner.get_payment(request).await)
    }

    /// The trustee's address book, with the account's balances.
    pub async fn get_address_book(&self) -> Outcome<GetAddressBookResponse> {
        let request = GetAddressBookRequest { balances: true };
        self.explained_with_upgrade(self.inner.get_address_book(request).await)
    }

    /// The calls for a list of requests.
    pub fn session<'a>(&'a self, progress: &'a (dyn Fn(usize, usize) + Sync)) -> Session<'a> {
        Session {
            client: &self.inner,
            others: &self.others,
            progress,
        }
    }

    /// Explains the failure of such a call.
    pub fn interrupted<A>(&self, Interrupted { done, error }: Interrupted) -> Outcome<A> {
        self.explained(Err(error)).map_err(|failure| match done {
            0 => explain_old_node(failure),
            _ => failure.hint(format!(
                "the first {done} are recorded. Repeating the command is safe, and sends the others"
            )),
        })
    }

    /// Turns the error of a call into a failure with advice.
    pub fn explained<A>(&self, answer: Result<A, Error>) -> Outcome<A> {
        explained_on(&self.endpoint, self.account(), answer)
            .map_err(|failure| self.with_other_accounts(failure))
    }

    /// Whether every other account of the trustee answers that it has no ballot with this id.
    pub(crate) async fn is_unknown_elsewhere(&self, tx_id: &str) -> bool {
        let request = StatusRequest {
            tx_id: tx_id.to_owned(),
        };
        let calls = self
            .others
            .iter()
            .map(|(_, other)| other.status(request.clone()));
        let answers = futures_util::future::join_all(calls).await;
        answers.iter().all(|answer| match answer {
            Err(Error::Status(status)) => status.code() == Code::NotFound,
            _ => false,
        })
    }

    /// Asks the trustee's other accounts about an id that has ended for good on this one. A refund is
    /// safe only if none of them has the id open or paid.
    pub async fn check_other_accounts(&self, outcome: &mut v1::PaymentOutcome) {
        let prospect = outcome.prospect.as_ref();
        if prospect.is_none_or(|prospect| prospect.kind() != v1::ProspectKind::Never) {
            return;
        }
        let request = GetPaymentRequest {
            tx_id: outcome.tx_id.clone(),
            compare: false,
        };
        let others = self.others.iter();
        let calls = others.map(|(_, other)| other.get_payment(request.clone()));
        let answers = futures_util::future::join_all(calls).await;
        for ((account, other), answer) in self.others.iter().zip(answers) {
            let there = match answer {
                Err(Error::Status(status)) if status.code() == Code::NotFound => {
                    // A node that is cut off does not know the latest requests.
                    let rules = other.get_rules(GetRulesRequest::default()).await;
                    let is_current = rules.is_ok_and(|rules| !rules.may_be_outdated);
                    (!is_current).then(v1::PaymentOutcome::default)
                }
                // An outcome without a prospect leaves the account unchecked.
                answer => Some(
                    answer
                        .ok()
                        .and_then(|known| known.outcome)
                        .unwrap_or_default(),
                ),
            };
            add_account(outcome, account, there.as_ref());
        }
    }

    /// Says where else to look for something that was not found.
    fn with_other_accounts(&self, failure: Failure) -> Failure {
        // A command that prints in sections searches the other accounts too.
        if failure.exit() != Exit::NotFound || Section::is_open() {
            return failure;
        }
        let Some(own) = self.account() else {
            return failure;
        };
        let others = Vec::from_iter(self.others.iter().map(|it| &*it.0)).join(" or --account ");
        let message = format!(
            "{}. Only the account {own} was searched. To search another, use --account {others}",
            failure.message()
        );
        failure.reworded(message)
    }

    /// Rewords the failure for an unknown id, for somebody who answers or cancels a payment. The
    /// node itself would advise repeating the vote.
    pub fn if_unknown(&self, failure: Failure, message: &str) -> Failure {
        match failure.reason() {
            Some(reasons::UNKNOWN_TRANSACTION) => {
                self.with_other_accounts(failure.reworded(message.into()))
            }
            _ => failure,
        }
    }

    fn explained_for_give_up<A>(&self, answer: Result<A, Error>) -> Outcome<A> {
        let message =
            "nothing was given up, because the node knows no submitted payment with this id";
        self.explained(answer)
            .map_err(|it| self.if_unknown(it, message))
    }

    /// Explains the answer of a service that older nodes lack.
    fn explained_with_upgrade<A>(&self, answer: Result<A, Error>) -> Outcome<A> {
        self.explained(answer).map_err(explain_old_node)
    }
}

macro_rules! methods {
    ($explain:ident: $($(#[$doc:meta])* $name:ident: $request:ident -> $answer:ident;)*) => {
        impl Client {
            $(
                $(#[$doc])*
                pub async fn $name(&self, request: v1::$request) -> Outcome<v1::$answer> {
                    self.$explain(self.inner.$name(request).await)
                }
            )*
        }
    };
}

methods! {
    explained:
    /// Ballots, newest first.
    list: ListRequest -> ListResponse;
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
    /// Puts the next rules up for a vote.
    propose_rules: ProposeRulesRequest -> ProposeRulesResponse;
    /// Lets one change of the rules through the trustee's pause.
    let_rules_through: LetRulesThroughRequest -> LetRulesThroughResponse;
    /// Says what the rules of the next epoch would do.
    try_rules: TryRulesRequest -> TryRulesResponse;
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

methods! {
    explained_with_upgrade:
    /// Says what values would do, and what speaks against them.
    review: ReviewRequest -> ReviewResponse;
    /// One page of the inbox, the open requests or the history.
    list_payments: ListPaymentsRequest -> ListPaymentsResponse;
    /// The state of the trustee's policy.
    get_policy: GetPolicyRequest -> GetPolicyResponse;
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
    /// Returns a link with which a person registers a passkey.
    invite_person: InvitePersonRequest -> InvitePersonResponse;
    /// Returns a link for a further passkey.
    add_passkey: AddPasskeyRequest -> AddPasskeyResponse;
    /// Removes one of a person's passkeys.
    remove_passkey: RemovePasskeyRequest -> RemovePasskeyResponse;
    /// Lets a person use their passkey.
    activate_person: ActivatePersonRequest -> ActivatePersonResponse;
    /// Removes a person with their sessions and approvals.
    remove_person: RemovePersonRequest -> RemovePersonResponse;
    /// Ends a person's sessions.
    end_sessions: EndSessionsRequest -> EndSessionsResponse;
    /// The trustee's people.
    list_people: ListPeopleRequest -> ListPeopleResponse;
    /// The people who have an active passkey.
    list_colleagues: ListColleaguesRequest -> ListColleaguesResponse;
    /// The payees that people have proposed.
    list_payee_proposals: ListPayeeProposalsRequest -> ListPayeeProposalsResponse;
    /// Stops a proposed payee, or removes an added one.
    stop_payee: StopPayeeRequest -> StopPayeeResponse;
}

methods! {
    explained_for_give_up:
    /// Asks to cancel a payment.
    give_up: GiveUpRequest -> GiveUpResponse;
    /// Gives an id up at any stage.
    give_up_for_good: GiveUpForGoodRequest -> GiveUpForGoodResponse;
    /// Ends this trustee's give-up of a payment.
    overrule_give_up: OverruleGiveUpRequest -> OverruleGiveUpResponse;
    /// Lists the payments that are related to a cancellation, or chooses what becomes of them.
    resolve_related: ResolveRelatedRequest -> ResolveRelatedResponse;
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

/// Turns the error of a call to `endpoint` into a failure with advice.
pub fn explained<A>(endpoint: &str, answer: Result<A, Error>) -> Outcome<A> {
    explained_on(endpoint, None, answer)
}

fn explained_on<A>(endpoint: &str, account: Option<&str>, answer: Result<A, Error>) -> Outcome<A> {
    match answer {
        Ok(answer) => Ok(answer),
        Err(Error::Status(status)) => Err(Failure::from_status_on(&status, endpoint, account)),
        Err(Error::NoAnswer(timeout)) => Err(Failure::new(
            Exit::Unavailable,
            format!("{endpoint} did not answer within {} s", timeout.as_secs()),
        )
        .hint("repeat the command, or wait longer with --timeout")),
    }
}

/// Creates a client whose calls name the context's cluster.
///
/// # Errors
/// As [`channel`], and if the context's cluster id is not valid.
pub fn open(context: &Context, timeout: Duration) -> Outcome<quorate_client::Client> {
    let id = context
        .cluster_id
        .as_ref()
        .map(|it| it.parse::<ClusterId>())
        .transpose();
    let id = id.map_err(|why| {
        Failure::usage(format!("the cluster id of the context or of QUORATE_CLUSTER_ID is not valid: {why}"))
            .hint("give the 64 hexadecimal digits, as in `quorate config set-context NAME --cluster-id HEX`")
    })?;
    Ok(quorate_client::Client::new(channel(context)?, timeout).expecting(id))
}

/// Creates a channel that connects when it is first used. If the context has several endpoints, the
/// channel uses the first one that answers.
///
/// # Errors
/// Fails if a certificate or key file cannot be read or is not valid, or if an endpoint is not a
/// valid address.
pub fn channel(context: &Context) -> Outcome<Channel> {
    let paths = ClientPaths {
        ca_cert: context.cacert.clone(),
        cert: context.cert.clone(),
        key: context.key.clone(),
    };
    quorate_client::channel(&context.endpoint, &paths).map_err(|error| match error {
        // A client refuses its own certificate only when that has expired.
        ConnectError::Files(expired @ TlsError::OwnCertificate { .. }) => {
            let trouble = Trouble::Certificate(CertificateFault::Expired);
            Failure::usage(expired).hint(trouble.hint(&context.endpoint))
        }
        ConnectError::Files(e) => Failure::usage(e).hint(
            "check the certificate and key files. `quorate certs show FILE` shows what a TLS \
             certificate is for",
        ),
        ConnectError::Endpoint(e) => Failure::usage(e).hint(
            "give the address as in --endpoint localhost:9001, and separate several addresses \
             with commas",
        ),
    })
}

/// The current rules, verified epoch by epoch from the genesis.
pub fn current(answer: &GetRulesResponse) -> Outcome<Arc<Rules>> {
    let bad =
        |why: String| Failure::failed(format!("the rules from the node are not valid: {why}"));
    let cluster_id = ClusterId::try_from(&*answer.cluster_id).map_err(|e| bad(e.to_string()))?;
    let chain = answer.rules.clone().unwrap_or_default();
    let all = quorate_protocol::proof::verify_rules(
        &chain,
        &cluster_id,
        CHAINS,
        &quorate_crypto::Ed25519Verifier,
    )
    .map_err(|e| bad(e.to_string()))?;
    all.last()
        .cloned()
        .ok_or_else(|| bad("the response contains no rules".into()))
}
