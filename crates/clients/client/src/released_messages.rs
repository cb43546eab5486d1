//! Builds in full every message that clients of 0.3.0 send.
//!
//! A further field would break each Rust program that writes such a message without
//! `..Default::default()`. If this file no longer compiles, remove the field, and give the new input a
//! new method instead.

use crate::wire;

/// Writes each message with exactly these fields.
macro_rules! build_in_full {
    ($($message:ident { $($field:ident),* })*) => {$(
        let built = wire::$message { $($field: Default::default()),* };
        assert_eq!(built, wire::$message::default());
    )*};
}

#[test]
fn no_message_that_clients_send_has_gained_a_field() {
    build_in_full! {
        Abstention {}
        AcceptConsequencesRequest { digest, consent }
        AcceptedDoubt { tx_id, message }
        ActivatePersonRequest { name, code }
        AddNotesRequest { notes }
        AddPasskeyRequest { name }
        AnswerRequestsRequest { act, requests, reason }
        ApproveUnlessDeclinedRequest { requests }
        ApproveWithPasskeyRequest { assertion }
        AttachedValue { value, attachment }
        Attachment { calls, functions }
        BanRequest { node_id }
        CallOrder { to, amount, function, args, data }
        CallsOrder { calls, builder_file, gas }
        CancelRequestsRequest { requests }
        Choice { kind }
        ContinueDepositsRequest { digests }
        CreateChallengeRequest { requests, overruled }
        CreatePayeeChallengeRequest { name, address, id }
        CreateRequestsRequest { items, lifetime_ms }
        CreateRunRequest { items, lifetime_ms, expires_ms, label, doubts }
        DescribePolicyRequest {}
        DismissLeftBehindRequest { epoch, asset }
        DrainRequest {}
        EndSessionsRequest { name }
        Execution { data, nonce, signed_gas, changes_owners }
        ExplainPolicyRequest { item, client }
        ExtendRunRequest { items, expires_ms }
        FindRunsRequest { runs, name, id_prefix, tx_ids, requested_by, with_rows, await_search, continues_ms }
        GetAccountStatementRequest { from_ms, until_ms }
        GetAddressBookRequest { balances }
        GetCallerRequest {}
        GetCertificateRequest { tx_id }
        GetColumnChoiceRequest { headings }
        GetInvitationRequest { token }
        GetPaymentRequest { tx_id, compare }
        GetPolicyRequest {}
        GetReplicaRequest {}
        GetRulesRequest {}
        GiveUpRequest { tx_id }
        InfoRequest {}
        InvitePersonRequest { name, role, url }
        LetRulesThroughRequest { digest, let_pay }
        LimitShare { name, units, blocker }
        ListColleaguesRequest {}
        ListHeldDepositsRequest {}
        ListPayeeProposalsRequest {}
        ListPaymentsRequest { scope, from_ms, until_ms, payee, asset, text, confirmed_only, chain_details, sort, descending, page_size, page_token }
        ListPeopleRequest {}
        ListRequest { states, page_size, page_token, tx_id_contains }
        ListRunsRequest { scope, page_size, skip, runs }
        MatchRowsRequest { id_prefix, items }
        MoveLogRequest { coordinator }
        Overrule { request, stop_ids }
        OverruleStopsRequest { overrules }
        PasskeyAssertion { challenge, credential_id, client_data, authenticator_data, signature }
        PasskeyChallenge { text, seal }
        PauseRequest { reason }
        PaymentOrder { payee, amount, asset, chain_memo }
        PeersRequest {}
        ProposeRulesRequest { document }
        RegisterAttestationRequest { token, client_data, attestation_object, transports }
        RegisterPasskeyRequest { token, credential_id, algorithm, public_key, client_data, authenticator_data }
        RemovePasskeyRequest { name, code }
        RemovePersonRequest { name }
        ReputationRequest { node_id }
        RequestItem { tx_id, what, memo }
        RequestName { tx_id, digest, shown }
        ResolveRelatedRequest { tx_id, give_up, let_pay }
        ResumeRequest {}
        ReviewRequest { items, earlier, for_vote }
        ReviewRunRequest { items, earlier }
        RulesConsent { missing_keys, releases, leaves }
        RunId { requested_by, expires_ms }
        RunLabel { name, id_prefix, repeats, tx_ids, new_rows, file_rows, continues_ms, late_tx_ids }
        SaveColumnChoiceRequest { headings, columns }
        SearchPaymentsRequest { text, payee, asset, from_ms, until_ms, stage, run, page_size, page_token }
        SendRequest { node_id, data }
        SetLogLevelRequest { level }
        ShownWarnings { reasons }
        SignInRequest { assertion }
        SignOutRequest {}
        SignPayeeRequest { assertion }
        SignedStatement { statement, signature, approval }
        SimulateRequest { subject }
        StatusRequest { tx_id }
        StopPayeeRequest { id, reason }
        SubmitRequest { tx_id, vote, wait }
        SubmitStreamRequest { id, submit, timeout_ms }
        Total { asset, token, count, amount, balance, committed, limits, fee }
        TryRulesRequest { document, assumed }
        UnbanRequest { node_id, pardoned, acts }
        ViolationsRequest { node_id, tx_id, limit }
        WatchRequest { tx_id, from_revision, past_only }
    }
}
