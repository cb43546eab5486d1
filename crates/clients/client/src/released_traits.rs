//! Names every generated type of 0.3.0, with the traits that it had.
//!
//! prost derives `Copy`, `Eq` and `Hash` only if all fields allow it. A list of messages silently
//! takes `Eq` and `Hash` from its message and from every message around it, and any text or list takes
//! `Copy`. Rust programs that use those traits would then break.
//!
//! If this file no longer compiles, do not move the type to another list. Derive `Eq` and `Hash` for
//! it in `build.rs`. `Copy` cannot be restored, so put such a field into another message.

use std::fmt::Debug;
use std::hash::Hash;

use prost::Message;

use crate::wire;

/// Compiles only if each type has all of these traits.
macro_rules! have_traits {
    ([$($traits:tt)+] $($($segment:ident)::+)+) => {{
        fn has_traits<T: $($traits)+>() {}
        $(has_traits::<wire::$($segment)::+>();)+
    }};
}

#[test]
fn messages_keep_their_traits() {
    have_traits! {
        [Message + Debug + Default + Copy + Eq + Hash]
        Abstention AddNotesResponse BallotCount Collected DescribePolicyRequest
        DirectAcknowledgement DrainRequest DrainResponse Expired GetAccountStatementRequest
        GetAddressBookRequest GetCallerRequest GetPolicyRequest GetReplicaRequest GetRulesRequest
        GivenUp Graft InfoRequest ListColleaguesRequest ListHeldDepositsRequest
        ListPayeeProposalsRequest ListPeopleRequest PeersRequest Ping Pong Prune Queues
        ReadLogRequest ResumeRequest ResumeResponse Resync SaveColumnChoiceResponse SendResponse
        SignOutRequest SignOutResponse Silence StatePassed Supports
    }

    have_traits! {
        [Message + Debug + Default + Clone + Eq + Hash]
        AbortStatement AcceptConsequencesRequest AcceptedDoubt AccountChange AccountLine
        AccusationRecord AccusationStatement AccuseOp Accused ActivatePersonRequest AddNotesRequest
        AddPasskeyRequest AddressStatement AdvanceOp AdvanceRequestOp Announcement
        ApproveWithPasskeyRequest Asset AssetSummary AttachedRequest AttachedValue Attachment
        AttemptSignatureStatement AttemptStatement BanRequest BanResponse BatchStatement BitcoinCoin
        BitcoinPayment BootOp BootStatement Booted CallLine CallOrder ChainTrouble Challenge
        CheckpointStatement Choice CollectOp Concluded ContinueDepositsRequest
        ContinueDepositsResponse CosmosCoin CosmosNetwork CosmosPayment CreatePayeeChallengeRequest
        DecisionStatement Decline DirectMessage DismissLeftBehindRequest DismissLeftBehindResponse
        DoubleVote DueVote EnactOp EndSessionsRequest EvmCall Execution ExpireOp FailingKey
        FiringAlert GasWallet GetCallerResponse GetCertificateRequest GetColumnChoiceRequest
        GetColumnChoiceResponse GetInvitationRequest GetPaymentRequest GiveUpRequest Goodbye
        HandoverSegment HeadStatement HeldDeposit Hello HelloStatement InvitePersonRequest ItemError
        LeaseChanged LeaseOp LedgerAsset LetRulesThroughRequest LimitShare LimitUse
        ListPaymentsRequest ListRequest LogBatch LogMessage MarkSilentOp MemberRecord Mention
        MessageReceived MoveLogRequest MoveLogResponse Movement NotReadyCause ObservationStatement
        OperatorActStatement Overrule Passkey PasskeyAssertion PasskeyChallenge PasskeyCredential
        PauseRequest PauseResponse Paused Payee Payload PaymentLookup PaymentOrder PaymentOutcome
        PaymentSum PbftDelivered PbftFetch PbftPart PbftPeer PbftSignature PbftVoteStatement
        PeerNode PolicyRuling PolicySentence ProgramState ProposeRulesRequest ReadLogResponse
        RecordVoteOp RegisterAttestationRequest RegisterPasskeyRequest RelatedPayment
        RelayUnbanRequest ReleaseOp RemovePasskeyRequest RemovePersonRequest ReportedObservation
        ReputationChanged ReputationRequest RequestName RequestStatement Reservation Reserved
        ResolveRelatedRequest RowMatch RulesChanged RulesConsent RulesConsequence RulesProposed
        RulesSummary RunId RunLabel RunNote SaveColumnChoiceRequest SearchPaymentsRequest Segment
        SegmentHeader SendRequest SetLogLevelRequest SetLogLevelResponse ShownWarnings SignInRequest
        SignInResponse SignPayeeRequest SignedMemberRecord SignedProposal SignedStatement
        SimulateRequest SimulateResponse SolanaPayment SolanaToken StateChanged StatementRequest
        StatusRequest Stop StopPayeeRequest Submission SubmitError SubmitRequest SubmitStreamRequest
        SupersedeOp Tally TracedVote TrusteeReputation TrusteeSignal TrusteeStanding TryRulesRequest
        UnbanResponse Unbanned Violation ViolationsRequest VoteRecorded VoteStatement Warning
        WatchRequest
    }

    have_traits! {
        [Message + Debug + Default + Clone + PartialEq]
        AbortProof AbortProven AcceptConsequencesResponse AccountSummary AccusationProof Accusations
        ActivatePersonResponse AddPasskeyResponse Addresses AnswerRequestsRequest
        AnswerRequestsResponse AnswerResult ApproveUnlessDeclinedRequest
        ApproveUnlessDeclinedResponse ApproveWithPasskeyResponse Ballot BanOp BanProof BanRecord
        Banned Batch BitcoinAttempt BoardEntry BoardEvent BoardOp CallReview CallsOrder
        CancelRequestsRequest CancelRequestsResponse Certificate Certified CertifyOp ChainStatus
        ChainTarget Checkpoint ConcludeOp CosmosAttempt CreateChallengeRequest
        CreateChallengeResponse CreatePayeeChallengeResponse CreateRequestsRequest
        CreateRequestsResponse CreateRunRequest CreateRunResponse DecisionProof
        DescribePolicyResponse Effects EndSessionsResponse Evidence ExchangeRequest ExchangeResponse
        ExplainPolicyRequest ExplainPolicyResponse ExtendRunRequest ExtendRunResponse
        FindRunsRequest FindRunsResponse Frame GetAccountStatementResponse GetAddressBookResponse
        GetCertificateResponse GetInvitationResponse GetPaymentResponse GetPolicyResponse
        GetReplicaResponse GetRulesResponse GiveUpOp GiveUpResponse HealthFacts InfoResponse
        InvitePersonResponse ItemReview LabelledRun LetRulesThroughResponse ListColleaguesResponse
        ListHeldDepositsResponse ListPayeeProposalsResponse ListPaymentsResponse ListPeopleResponse
        ListResponse ListRunsRequest ListRunsResponse LogMessages MatchRowsRequest MatchRowsResponse
        MinorityVote Misbehaviour OverruleStopsRequest OverruleStopsResponse PayeeProposal Payment
        PbftFrame PbftHeaders PbftHello PbftMessage PbftNewView PbftPrePrepare PbftProgress
        PbftPromises PbftRecord PbftStatus PbftViewChange PbftVotes PbftWelcome PeersResponse Person
        Proof ProposeRulesResponse ProveAbortOp RegisterAttestationResponse RegisterPasskeyResponse
        RelayUnbanResponse RemovePasskeyResponse RemovePersonResponse ReportStatement
        ReputationResponse Request RequestChanged RequestItem ReserveOp ResolveRelatedResponse
        ReviewRequest ReviewResponse ReviewRunRequest ReviewRunResponse RulesChain RulesDocument
        RulesFile RulesForecast RulesLink RulesProposal Run SearchPaymentsResponse SignPayeeResponse
        SolanaAttempt StatusResponse StopPayeeResponse StoreRecord SubmitResponse
        SubmitStreamResponse Total TryRulesResponse UnbanOp UnbanRequest ViolationFound
        ViolationRecord ViolationsResponse WatchResponse
    }
}

#[test]
fn oneofs_keep_their_traits() {
    have_traits! {
        [Debug + Clone + Eq + Hash]
        choice::Kind log_message::Said mention::Fact simulate_request::Subject submit_request::Vote
    }

    have_traits! {
        [Debug + Clone + PartialEq]
        ban_proof::Kind board_event::Event board_op::Op frame::Body misbehaviour::Kind
        pbft_message::Kind pbft_record::Kind proof::Kind request_item::What
        submit_stream_response::Result
    }
}

#[test]
fn enums_keep_their_traits() {
    have_traits! {
        [Debug + Default + Copy + Ord + Hash + Into<i32> + TryFrom<i32>]
        AbortReason AccusationKind BallotState ChainKind ChainOutcome ConsequenceKind DissentPolicy
        FailureEvidence GoodbyeReason InputOption NameSource OperatorActKind PayeeState
        PayloadEncoding PaymentScope PaymentSort PaymentStage PbftPhase PersonState PolicyMode
        RelatedChoice RequestAct RequestChange RequestState SignatureScheme SilencePolicy Standing
        ViolationType WaitFor
    }
}

/// 0.3.0 had lost these traits.
#[test]
fn messages_keep_the_traits_of_0_2_0() {
    have_traits! {
        [Eq + Hash]
        ProposeRulesResponse RulesProposal
    }
}
