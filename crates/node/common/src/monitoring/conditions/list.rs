//! Declares each condition once. The names are stable, because probes and alerting rules use them.

use std::time::Duration;

use quorate_protocol::command;
use quorate_protocol::wire::SigningState as State;

use super::Row;
use crate::monitoring::alerts::{Name, Severity};
use crate::monitoring::health::RENEWAL;
use crate::shared::disk::DISK_ADVICE;

const AT_ONCE: Duration = Duration::ZERO;
const BRIEF: Duration = Duration::from_secs(5);
const MINUTE: Duration = Duration::from_secs(60);

/// This outlasts the restart of a node, including its drain and its way back into the cluster.
const LASTING: Duration = Duration::from_secs(180);

const fn critical(manual: &'static str) -> Row {
    Row::new(Severity::Critical, manual)
}

const fn warning(manual: &'static str) -> Row {
    Row::new(Severity::Warning, manual)
}

impl Row {
    /// The alert of a condition that has none of its own.
    const fn needs_attention(self) -> Self {
        self.raises(Name::NeedsAttention, LASTING)
    }
}

const STUCK_ADVICE: &str = "Follow QuorateSubmissionStuck in docs/alerts.md, and never pay a \
    waiting payment by other means, because the cluster can still pay it.";

const UNRECORDED_ADVICE: &str = "Repair the audit store as the detail says. The node keeps the \
    rows, and records them afterwards.";

macro_rules! conditions {
    (on $account:ident; $($(#[doc = $doc:literal])+ $name:ident = $word:literal, $row:expr, $advice:expr;)*) => {
        /// Something that can be wrong with a node or its account.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Condition {
            $($(#[doc = $doc])+ $name,)*
        }

        impl Condition {
            /// All of them. Of several that keep a node from signing, it tells its peers the first.
            pub const ALL: &[Self] = &[$(Self::$name),*];

            /// Its name in JSON, in metrics and in the log output.
            pub const fn word(self) -> &'static str {
                match self { $(Self::$name => $word,)* }
            }

            /// What follows from it.
            pub const fn row(self) -> Row {
                match self { $(Self::$name => $row,)* }
            }

            /// What it means, in a sentence.
            pub fn meaning(self) -> &'static str {
                match self { $(Self::$name => concat!($($doc),+).trim(),)* }
            }

            /// What to do about it. The account has a name if the trustee runs several.
            pub fn advice(self, $account: Option<&str>) -> String {
                match self { $(Self::$name => $advice.into(),)* }
            }
        }
    };
}

conditions! {
    on account;

    // The account.

    /// The account cannot pay, or this node sees too few trustees to know that it can.
    CannotPay = "cannot_pay",
        critical("operate/monitoring.md#can-the-account-pay").raises(Name::CannotPay, LASTING),
        "Stop no other node until this has ended. Never pay a waiting payment by other means, \
         because the cluster can still pay it.";
    /// A decided payment takes longer than it should, or needs an operator.
    PaymentStuck = "payment_stuck",
        critical("alerts.md#quoratesubmissionstuck").raises(Name::SubmissionStuck, BRIEF),
        STUCK_ADVICE;
    /// A decided payment waits for something ordinary, such as a block.
    PaymentWaits = "payment_waits",
        Row::new(Severity::Info, "chains/README.md#what-a-payment-waits-for"),
        "Wait. The payment needs no operator.";
    /// An approved request waits for money, or for a simulation that succeeds.
    WaitsForMoney = "waits_for_money",
        warning("alerts.md#quoratewaitsformoney").raises(Name::WaitsForMoney, MINUTE),
        "If money is missing, fund the account that `quorate info` shows. If a simulation fails, \
         remove its cause. The request is then paid by itself, so give it up for good before you \
         pay in another way.";
    /// Another trustee is paused.
    PeerPause = "peer_pause",
        warning("operate/monitoring.md#can-the-account-pay").raises(Name::PeerPaused, BRIEF),
        "Ask that trustee why, because its node does not pass the reason on. If it suspects a \
         theft, pause too.";
    /// Another trustee has been unreachable or unable to sign for three minutes.
    PeerCannotSign = "peer_cannot_sign",
        warning("alerts.md#quoratepeercannotsign").raises(Name::PeerCannotSign, AT_ONCE),
        "Call that trustee, whose `quorate doctor` has the details. Check how many trustees are \
         left before you stop a node.";
    /// Whether the account can pay depends on a trustee to which this node has no connection.
    PeerUnheard = "peer_unheard",
        warning("operate/monitoring.md#peers").needs_attention(),
        "Ask that trustee whether its node can sign, and repair the connection that `quorate peers` \
         shows as down.";
    /// The cluster cannot lose another node.
    NoNodeToSpare = "no_node_to_spare",
        warning("operate/monitoring.md#how-many-nodes-may-be-down"),
        "Postpone any restart or upgrade until the missing trustees sign again.";
    /// This node sees fewer than t trustees at work. It comes together with `cannot_pay`.
    TooFewAtWork = "too_few_at_work",
        critical("operate/network.md#your-node-is-cut-off"),
        "This node sees too few trustees, but the others can still pay if t of them reach each \
         other. Tell their operators, and stop no other node.";
    /// So many trustees are banned that fewer than t can vote.
    TooFewTrustees = "too_few_trustees",
        critical("alerts.md#quoratetoofewtrustees").not_ready().raises(Name::TooFewTrustees, BRIEF),
        format!("No new ballot is opened until a ban is lifted. Run `quorate violations` to see why \
            trustees were banned, and lift mistaken bans with {}. Do not unban a trustee whose key \
            may be stolen.", command!(on account, "quorate unban NODE_ID"));
    /// Exactly t trustees are not banned.
    NoTrusteeToSpare = "no_trustee_to_spare",
        warning("recover/bans.md#lift-a-ban").needs_attention(),
        "Lift the bans that were mistakes, but not that of a trustee whose key may be stolen.";
    /// This trustee is banned.
    TrusteeBanned = "trustee_banned",
        critical("recover/bans.md#lift-a-ban").raises(Name::NeedsAttention, BRIEF),
        "Find the reason with `quorate violations`, fix its cause, and ask the other trustees to \
         lift the ban.";

    // What keeps this node from signing.

    /// A disk is full, so the node accepts only stops.
    NoRoom = "no_room",
        critical("operate/server.md#a-full-disk").refuses_votes().bars(State::Disk)
            .raises(Name::DiskLow, BRIEF),
        format!("The node accepts only stops, and resumes by itself when its disk has room. \
            {DISK_ADVICE}");
    /// This trustee is paused.
    Paused = "paused",
        warning("operate/policy.md#pause").bars(State::Pause).raises(Name::Paused, AT_ONCE),
        format!("Run {}, which shows who has paused and why. Ask them before an operator resumes.",
            command!(on account, "quorate policy explain"));
    /// The node signs nothing, for example in a quarantine.
    SigningStopped = "signing_stopped",
        critical("alerts.md#quoratesigningstopped").not_ready().bars(State::Stopped)
            .raises(Name::SigningStopped, MINUTE),
        "The detail says why the node does not sign. A quarantine ends by itself. For any other \
         reason, follow QuorateSigningStopped in docs/alerts.md.";
    /// A key does not sign.
    SignerUnavailable = "signer_unavailable",
        critical("operate/keys.md").not_ready().bars(State::Key)
            .raises(Name::NeedsAttention, MINUTE),
        "The detail names a key that does not sign, and why. Repair its token or service, or the \
         access to it. The node keeps trying, except with a PIN that the token has refused. \
         Meanwhile t other trustees can still decide.";
    /// The chain key has not signed a payment.
    ApprovalsWithheld = "approvals_withheld",
        critical("operate/keys.md").not_ready().bars(State::Key)
            .raises(Name::NeedsAttention, MINUTE),
        "The chain key did not sign an approval. Check its signer. Votes are still accepted, but \
         until it signs again, payments need the approvals of t other trustees.";
    /// The peers' clocks contradict this node's clock.
    ClockOff = "clock_off",
        critical("alerts.md#quorateclockskew").refuses_votes().bars(State::Clock)
            .raises(Name::Clock, BRIEF),
        "Correct this machine's clock (NTP, chrony). The node refuses votes until its clock agrees \
         with those of the other nodes.";
    /// The time of the replicated log is ahead of this node's clock.
    LogAhead = "board_ahead",
        critical("alerts.md#quorateclockskew").refuses_votes().bars(State::Clock)
            .raises(Name::Clock, BRIEF),
        "A node with a wrong clock has moved the replicated log's time into the future. Check the \
         clocks of all nodes, and wait until the time that the detail names.";
    /// The node cannot use the replicated log.
    LogUnavailable = "board_unavailable",
        critical("alerts.md#quoratelogunavailable").refuses_votes().bars(State::Log)
            .raises(Name::LogUnavailable, BRIEF),
        "The node refuses votes until it can use the replicated log. If the detail asks for a \
         restart, start this node again. Otherwise check the log's store: etcd, the disk that holds \
         embedded_dir, or with PBFT the other nodes.";
    /// The log's store answers, but does not record what the node writes.
    WritesStalled = "writes_stalled",
        critical("alerts.md#quoratelogunavailable").refuses_votes().bars(State::Log)
            .raises(Name::LogUnavailable, BRIEF),
        "The log's store answers, but does not record what this node writes. With etcd, check its \
         alarms and this node's permission to write. With the embedded store, check the disk and \
         whether a process has locked board.db. With PBFT, run `quorate info` for every node. The \
         node keeps trying.";
    /// The node has stopped reading the replicated log.
    FollowerStalled = "follower_stalled",
        critical("operate/stores.md").refuses_votes().bars(State::Log)
            .raises(Name::NeedsAttention, MINUTE),
        "The node has stopped reading the replicated log. Check the log's store, and then restart \
         the node.";
    /// The node's main loop is stuck.
    DriverStalled = "driver_stalled",
        critical("operate/monitoring.md#health").refuses_votes().bars(State::Stopped)
            .raises(Name::NeedsAttention, MINUTE),
        "The node's main loop is stuck. Check the disk that holds data_dir, take a stack trace, and \
         then restart the node.";
    /// The node's own TLS certificate is revoked.
    CertificateRevoked = "certificate_revoked",
        critical("alerts.md#quoratecertificatesnottaken").refuses_votes().bars(State::Stopped)
            .raises(Name::CertificatesNotTaken, BRIEF),
        "This node's TLS certificate is revoked, so nobody should rely on the node. Create a request \
         with a new key (`quorate certs renew FILE --new-key`), have the cluster CA sign it, and \
         replace both the key and the certificate.";
    /// The node is shutting down.
    Stopping = "stopping",
        critical("operate/monitoring.md#health").refuses_votes().bars(State::Starting),
        "The node is shutting down. Use another node, or wait until this one has restarted.";
    /// The node has not finished its start.
    NotInService = "not_in_service",
        critical("operate/monitoring.md#health").refuses_votes().bars(State::Starting)
            .needs_attention(),
        "The node is still reading the replicated log or recording its start there. Wait. If this \
         lasts, check whether board_unavailable is also reported.";

    // The chain.

    /// A block that was final has been replaced.
    FinalityBroken = "finality_broken",
        critical("alerts.md#quoratefinalitybroken").not_ready().bars(State::Chain)
            .raises(Name::FinalityBroken, BRIEF),
        format!("A block that was final has changed, so do not rely on confirmed payments for now. \
            Compare the block with an endpoint of another provider. Then stop the node, run {}, and \
            start it again. Votes are still accepted, but until then this node does not approve, \
            send or confirm payments.", command!(on account, "quorate reconcile --config FILE"));
    /// The account on the chain does not match the rules.
    AccountWrong = "account_wrong",
        critical("alerts.md#quorateaccountwrong").not_ready().bars(State::Account)
            .raises(Name::AccountWrong, BRIEF),
        "The paying account is not as the rules expect, so this node does not approve or send \
         payments. First check whether this node has missed a change of rules: compare `quorate \
         rules show` with the other trustees. Then follow the detail, and QuorateAccountWrong in \
         docs/alerts.md, which has the steps for each chain and for a lost anchor. If the account's \
         owners were changed, find out why before anybody changes them back, because that could \
         restore a removed key.";
    /// Two endpoints show different final blocks.
    EndpointsDisagree = "endpoints_disagree",
        critical("alerts.md#quorateendpointsdisagree").not_ready().bars(State::Chain)
            .raises(Name::EndpointsDisagree, BRIEF),
        "Find out which endpoint is right, for example by asking a third one, and remove the wrong \
         one as \"Change a node's endpoints\" in docs/alerts.md describes. Votes are still \
         accepted, but until then this node does not approve, send or confirm payments.";
    /// No endpoint answers, or all of them show an old block.
    ChainUnavailable = "chain_unavailable",
        critical("alerts.md#quoratechainunavailable").not_ready().bars(State::Chain)
            .raises(Name::ChainUnavailable, BRIEF),
        "Check the endpoint that the detail names, or add another one (see \"Change a node's \
         endpoints\" in docs/alerts.md). Votes are still accepted, and payments continue if t other \
         trustees can reach the chain.";
    /// An endpoint refuses a request that a payment needs.
    EndpointRefuses = "endpoint_refuses",
        critical("alerts.md#quorateendpointrefuses").not_ready().raises(Name::EndpointRefuses, BRIEF),
        "Follow the advice in the detail, or add another endpoint. Votes are still accepted. This \
         node keeps trying, and other nodes deliver the payment when it is their turn.";
    /// A payment waits for a lower fee, or for a higher ceiling.
    FeeTooHigh = "fee_too_high",
        critical("alerts.md#quoratesubmissionstuck").raises(Name::SubmissionStuck, BRIEF),
        STUCK_ADVICE;
    /// A payment waits for an earlier one that cannot be sent.
    NonceBlocked = "nonce_blocked",
        warning("alerts.md#quoratesubmissionstuck").raises(Name::SubmissionStuck, MINUTE),
        STUCK_ADVICE;
    /// A rate limit or the budget of requests delays the node.
    RateLimited = "rate_limited",
        warning("chains/endpoints.md#rate-limits").raises(Name::RateLimited, BRIEF),
        "If this lasts, add another endpoint, move to a larger plan, or raise the budget.";
    /// The node does not use one of its endpoints.
    EndpointLeftOut = "endpoint_left_out",
        warning("chains/endpoints.md#several-endpoints").raises(Name::EndpointLeftOut, LASTING),
        "If this lasts, replace the endpoint. With only two endpoints, first compare both with a \
         block explorer, because the node cannot tell which is wrong.";
    /// Blocks do not become final in the usual time.
    FinalityLate = "finality_late",
        warning("alerts.md#quoratefinalitylate").raises(Name::FinalityLate, BRIEF),
        "Compare the final block with another provider. If the whole chain is late, wait. If only \
         your endpoint is late, replace it.";
    /// The gas wallet is nearly empty.
    WalletLow = "wallet_low",
        warning("alerts.md#quoratewalletlow").raises(Name::WalletLow, BRIEF),
        "Fund the gas wallet that `quorate info` shows.";
    /// Something else sends from the gas wallet.
    WalletShared = "wallet_shared",
        warning("alerts.md#quoratewalletshared").raises(Name::WalletShared, BRIEF),
        "Give each node a gas wallet of its own, and use that wallet for nothing else.";
    /// The trustees have money that no payment will use.
    MoneyLeftBehind = "money_left_behind",
        warning("alerts.md#quoratemoneyleftbehind").raises(Name::MoneyLeftBehind, BRIEF),
        "Follow QuorateMoneyLeftBehind in docs/alerts.md.";
    /// No endpoint estimates fees.
    NoFeeEstimate = "no_fee_estimate",
        warning("alerts.md#quoratenofeeestimate").raises(Name::NoFeeEstimate, BRIEF),
        "Add an endpoint that estimates fees, or set a price as QuorateNoFeeEstimate in \
         docs/alerts.md describes.";
    /// The node's clock is far from the time of the chain's latest block.
    ClockOffChain = "clock_off_chain",
        warning("alerts.md#quorateclockskew").raises(Name::Clock, MINUTE),
        "Check this machine's time service (NTP, chrony). If the clock is right, the endpoint lags.";

    // The policy, and changes of the rules.

    /// The policy, or a file that it uses, is missing or has a mistake.
    PolicyInvalid = "policy_invalid",
        critical("operate/policy.md").raises(Name::PolicyInvalid, AT_ONCE),
        "Correct what the detail names. If none of your people has changed the file, pause, and \
         find out who has.";
    /// The address book has a mistake, so the node takes no request and no approval.
    AddressBookInvalid = "address_book_invalid",
        warning("operate/policy.md").bars(State::Policy).needs_attention(),
        "Correct the file, and then check it with `quorate addresses`.";
    /// A watcher or a callback fails, so requests wait for this trustee.
    AutomationStopped = "automation_stopped",
        critical("alerts.md#quorateautomationstopped").raises(Name::AutomationStopped, MINUTE),
        "Remove the cause that the detail gives. docs/build/bridge.md has the steps for a watcher, \
         and docs/build/callbacks.md those for a callback.";
    /// A watcher runs, but may miss deposits.
    WatcherDoubtful = "watcher_doubtful",
        warning("build/bridge.md").needs_attention(),
        "Compare the watcher's settings with its chain, as the detail says.";
    /// Deposits wait for an operator, because the node was restored or has lost its disk.
    DepositsHeld = "deposits_held",
        warning("build/bridge.md").needs_attention(),
        "Run that command, review its list with your colleagues, and then confirm it.";
    /// A warning keeps a rule from approving a request.
    ApprovalHeld = "approval_held",
        warning("reference/warnings.md").needs_attention(),
        "Read the warnings in `quorate inbox`. Remove their cause, or decline the request.";
    /// The node holds a token's payments until an endpoint has confirmed its decimals.
    DecimalsUnverified = "decimals_unverified",
        warning("operate/policy.md#wrong-decimals").needs_attention(),
        "Repair the node's endpoints. The node then compares the decimals by itself.";
    /// The policy needs more people with passkeys than the trustee has.
    PasskeysMissing = "passkeys_missing",
        warning("operate/people.md").needs_attention(),
        "Invite the missing people.";
    /// The last confirmation code was not delivered, so nobody can approve with a passkey.
    CodeUndelivered = "code_undelivered",
        warning("operate/people.md#require-a-confirmation-code").needs_attention(),
        "Repair the notification channel, and have somebody approve again. This warning ends when \
         a code is delivered.";
    /// The announcement of a new payee was not delivered, so its delay has not begun.
    PayeeUnannounced = "payee_unannounced",
        warning("build/notifications.md#new-payees").needs_attention(),
        "Repair the notification channel. The node keeps trying.";
    /// The node cannot store the progress of a new payee.
    PayeeStalled = "payee_stalled",
        warning("operate/policy.md#let-people-add-payees").needs_attention(),
        "Remove the cause that the detail gives. The node keeps trying.";
    /// The node holds its vote for new rules until an operator has accepted their consequences.
    ConsentRequired = "consent_required",
        warning("operate/rules.md").needs_attention(),
        "Read the consequences with `quorate rules diff`, and accept them only if you want them.";
    /// The node signs nothing for new rules, because it has not verified their account.
    DestinationUnverified = "destination_unverified",
        warning("operate/rules.md").needs_attention(),
        "Remove the cause that the detail gives. The node keeps trying.";
    /// The node cannot check whether another account has used an id, so it approves nothing new.
    IdsUnchecked = "ids_unchecked",
        critical("operate/accounts.md").bars(State::Stopped).needs_attention(),
        "Follow the detail. The nodes of all of this trustee's accounts must run, and must be able \
         to write to accounts.claims_dir.";

    // Stores.

    /// The audit store does not answer.
    AuditUnavailable = "audit_unavailable",
        critical("alerts.md#quoratepostgresdown").not_ready().raises(Name::AuditUnavailable, BRIEF),
        "Check PostgreSQL, or the disk that holds embedded_dir. Votes are still accepted. Payments \
         wait if chain.audit_first is on, which is the default on the development ledger. Otherwise \
         they continue and are recorded later.";
    /// The node has stopped writing to the audit store.
    ProjectorStalled = "projector_stalled",
        critical("operate/audit.md").not_ready().raises(Name::NeedsAttention, MINUTE),
        "The node has stopped writing to the audit store. Check the audit store, and then restart \
         the node.";
    /// The view `payment_outcomes` is out of date.
    OutcomesUnrecorded = "outcomes_unrecorded",
        warning("operate/audit.md#what-became-of-a-payment").needs_attention(),
        "Do not book from the view until this has ended. If the detail gives an error, repair the \
         audit store.";
    /// The audit record does not take the hashes of transactions.
    TransactionsUnrecorded = "transactions_unrecorded",
        warning("operate/upgrading.md").needs_attention(),
        UNRECORDED_ADVICE;
    /// The audit record does not take the names of callers.
    VoteRequestsUnrecorded = "vote_requests_unrecorded",
        warning("operate/upgrading.md").needs_attention(),
        UNRECORDED_ADVICE;
    /// The audit record does not take the steps of new payees.
    PayeeStepsUnrecorded = "payee_steps_unrecorded",
        warning("operate/upgrading.md").needs_attention(),
        UNRECORDED_ADVICE;
    /// etcd has nearly reached its quota.
    LogQuota = "board_quota",
        warning("alerts.md#quoratestorequota").not_ready().needs_attention(),
        "etcd is nearly full, and it refuses all writes when it reaches its quota. Compact and \
         defragment etcd, or raise the quota.";
    /// A disk is nearly full.
    DiskLow = "disk_low",
        warning("operate/server.md#a-full-disk").raises(Name::DiskLow, BRIEF),
        DISK_ADVICE;

    // Upkeep.

    /// No backup was made within `node.backup_interval_hours` and a quarter of that time.
    BackupOverdue = "backup_overdue",
        warning("operate/backups.md").raises(Name::BackupOverdue, BRIEF),
        "Find out why the job that makes the backups has failed, and make a backup now. Delete no \
         older backup until then.";
    /// A TLS certificate expires within a week.
    CertificateRenewalDue = "certificate_renewal_due",
        warning("alerts.md#quoratecertificateexpiry").raises(Name::CertificateExpiry, AT_ONCE),
        Condition::CertificateExpiring.advice(account);
    /// A TLS certificate expires within a day, or has expired.
    CertificateExpiring = "certificate_expiring",
        warning("alerts.md#quoratecertificateexpiry").not_ready()
            .raises(Name::CertificateExpiry, AT_ONCE),
        format!("If the detail names the node's own certificate, {RENEWAL}. That page also says how \
            to replace a CA. Get a new certificate for etcd from etcd's CA.");
    /// A revocation list expires within two days.
    CrlRenewalDue = "crl_renewal_due",
        warning("alerts.md#quoratecrlexpiry").raises(Name::CrlExpiry, AT_ONCE),
        Condition::CrlExpiring.advice(account);
    /// A revocation list expires within a day, or has expired.
    CrlExpiring = "crl_expiring",
        warning("alerts.md#quoratecrlexpiry").not_ready().raises(Name::CrlExpiry, AT_ONCE),
        format!("While a revocation list is expired, all certificates of its CA are refused. To \
            renew the list, {RENEWAL}.");
    /// The TLS files on the disk are invalid, so the node uses those that it loaded earlier.
    CertificatesNotTaken = "certificates_not_taken",
        warning("alerts.md#quoratecertificatesnottaken").raises(Name::CertificatesNotTaken, BRIEF),
        "Correct the file before the node restarts. The node then loads it within a second.";
    /// The node has stopped reloading its TLS files.
    CertificatesStalled = "certificates_stalled",
        critical("operate/certificates.md").not_ready().raises(Name::NeedsAttention, MINUTE),
        "The node has stopped reloading its TLS certificates. Restart the node.";
    /// The node ignores a revocation list, so a revoked TLS certificate may still work.
    RevocationsIgnored = "revocations_ignored",
        critical("operate/certificates.md#revocation-lists").raises(Name::NeedsAttention, BRIEF),
        "Install a list that the CA in force has signed, with all certificates that must stay revoked.";
    /// A revocation list was removed or replaced by an older one. The node still refuses the TLS
    /// certificates that were on it, but would accept them after the loss of its disk.
    RevocationsLost = "revocations_lost",
        warning("operate/certificates.md#a-list-was-lost").needs_attention(),
        "Revoke those serial numbers again at their CA, and install the new list. Follow \"A list \
         was lost\" in docs/operate/certificates.md.";
    /// The node could not store the revocations that it has seen, so only its lists have them.
    RevocationsNotStored = "revocations_not_stored",
        warning("operate/certificates.md#a-list-was-lost").needs_attention(),
        "Make the node's data directory writable, and keep the revocation lists as they are. The \
         node tries again every minute.";
    /// A key file no longer holds the key with which the node signs.
    KeyFileChanged = "key_file_changed",
        critical("operate/backups.md#restore-a-key-file").raises(Name::KeyFileChanged, BRIEF),
        "Do not restart the node, and delete no backup. Follow \"Restore a key file\" in \
         docs/operate/backups.md.";
    /// A key takes long to sign.
    SignerSlow = "signer_slow",
        warning("operate/keys.md").needs_attention(),
        "Check the signer and the network to it, because each payment waits for several signatures.";
    /// Clients offer more ballots than the cluster can decide.
    Overloaded = "overloaded",
        warning("build/clients.md#back-pressure").needs_attention(),
        "Send fewer ballots, or give the nodes faster machines.";
    /// A client holds all connections of its TLS certificate.
    ConnectionsExhausted = "connections_exhausted",
        warning("build/clients.md#many-calls-at-once").needs_attention(),
        "Make that program share one connection between its calls, and give it a certificate of its \
         own.";
    /// Notifications are delayed.
    WebhookFailing = "webhook_failing",
        warning("build/notifications.md#when-the-receiver-fails").needs_attention(),
        "Repair the receiver. Meanwhile, look for new requests in `quorate inbox`.";
    /// The collector of traces does not take the node's spans.
    TracesUnexported = "traces_unexported",
        warning("operate/tracing.md").needs_attention(),
        "Check the collector in telemetry.otlp_endpoint. Payments are not affected.";
    /// A background task has failed in the last 15 minutes. It raises QuorateTaskFailed by itself.
    TaskFailed = "task_failed",
        warning("alerts.md#quoratetaskfailed"),
        "This is a bug in Quorate, so report it. Follow QuorateTaskFailed in docs/alerts.md, and \
         never pay a waiting payment by other means.";
}
