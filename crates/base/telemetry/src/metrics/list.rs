//! Defines every metric of a node, with its name, type, unit, labels and help text. The table
//! in `docs/reference/metrics.md` is generated from this list, and a test compares the two.
//!
//! An exported name begins with `quorate_`, and ends with the unit and, for a counter,
//! `_total`. Each label has a small set of values: members of the rules (`node_id`), configured
//! endpoints, or fixed words. No label holds a transaction, because the number of series would
//! be unbounded.
//!
//! Counters of events in the replicated log count the entries that the node has applied and
//! that are not older than its start. Every node counts the events of the whole cluster, so
//! aggregate them with `max` over the nodes, and not with `sum`.

use super::kinds::{Counter, Field, Gauge, Histogram, Kind, Many};
use prometheus_client::registry::{Registry, Unit};

/// Upper bounds of durations within the cluster, in seconds. Every limit of
/// [`Stage`](crate::Stage) is among them.
pub(super) const SECONDS: &[f64] = &[
    0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0,
];

/// Upper bounds of durations that may include waiting for a person, in seconds.
const LONG: &[f64] = &[
    0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0, 600.0, 1800.0, 3600.0,
];

/// Upper bounds of confirmation times, in seconds. They range from the embedded ledger, which
/// is a file, to a chain whose blocks are final after a quarter of an hour.
const SETTLED: &[f64] = &[
    0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 30.0, 60.0, 300.0, 600.0, 900.0, 1200.0,
    1800.0, 3600.0,
];

/// Upper bounds of PBFT's finality, in milliseconds.
const FINALITY: &[f64] = &[
    1.0, 2.0, 5.0, 10.0, 25.0, 50.0, 100.0, 250.0, 500.0, 1000.0, 2500.0, 5000.0,
];

/// Upper bounds of batch sizes.
const SIZES: &[f64] = &[
    1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0,
];

/// One metric of the list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Described {
    /// Its name without prefix, unit and ending.
    pub base: &'static str,
    /// Its kind.
    pub kind: Kind,
    /// Its unit: `seconds`, `bytes`, or none for plain numbers.
    pub unit: Option<&'static str>,
    /// The names of its labels.
    pub labels: &'static [&'static str],
    /// The help text, without a final period.
    pub help: &'static str,
}

impl Described {
    /// The name under which it is exported.
    pub fn name(&self) -> String {
        let unit = self.unit.map(|unit| format!("_{unit}")).unwrap_or_default();
        let ending = match self.kind {
            Kind::Counter => "_total",
            Kind::Gauge | Kind::Histogram => "",
        };
        format!("quorate_{}{unit}{ending}", self.base)
    }
}

macro_rules! unit {
    () => {
        None
    };
    (seconds) => {
        Some(Unit::Seconds)
    };
    (bytes) => {
        Some(Unit::Bytes)
    };
}

macro_rules! unit_name {
    () => {
        None
    };
    ($unit:ident) => {
        Some(stringify!($unit))
    };
}

macro_rules! edges {
    () => {
        &[]
    };
    ($edges:ident) => {
        $edges
    };
}

macro_rules! list {
    ($(
        $field:ident: $type:ty $([$unit:ident])? $({$edges:ident})? = ($($label:literal),*)
        $help:literal;
    )*) => {
        /// Every metric there is, in the order of the list.
        pub const LIST: &[Described] = &[$(Described {
            base: stringify!($field),
            kind: <$type as Field>::KIND,
            unit: unit_name!($($unit)?),
            labels: &[$($label),*],
            help: $help,
        }),*];

        /// The metrics of one node. The fields are the list; a field's labels are given
        /// in the list's order.
        #[derive(Clone, Debug)]
        pub struct Metrics {
            $(#[doc = $help] pub $field: $type,)*
        }

        impl Metrics {
            /// Creates all metrics at zero, and registers them under the prefix `quorate`.
            pub(super) fn register(registry: &mut Registry) -> Self {
                let metrics = Self {
                    $($field: {
                        const LABELS: &[&str] = &[$($label),*];
                        const { assert!(LABELS.len() == <$type as Field>::LABELS) }
                        <$type as Field>::new(LABELS, edges!($($edges)?))
                    },)*
                };
                $(metrics.$field.register(registry, stringify!($field), unit!($($unit)?), $help);)*
                metrics
            }

            /// Creates one series of every metric, with empty label values. Only tests use it.
            #[doc(hidden)]
            pub fn touch_all(&self) {
                $(self.$field.touch();)*
            }
        }
    };
}

list! {
    // The account. That label is its name, or the cluster's name if the trustee has one account.
    can_pay: Many<Gauge, 1> = ("account")
        "1 if the account can pay now, 0 if it cannot or its payments are held up, and -1 if this \
         node does not know; `account` is the cluster's name unless the trustee has several accounts";
    account_standing: Many<Gauge, 2> = ("account", "standing")
        "1 for the present answer among `can_pay`, `cannot_pay`, `cut_off`, `delayed` and `unknown`, \
         otherwise 0";
    trustee_state: Many<Gauge, 3> = ("account", "node_id", "state")
        "Always 1; `state` is `signs`, `not_known`, or the cause why the trustee cannot sign";
    condition: Many<Gauge, 3> = ("account", "condition", "severity")
        "1 while the node finds this condition, otherwise 0";
    alert_firing: Many<Gauge, 3> = ("account", "alert", "condition")
        "1 while this condition has lasted long enough to raise its alert, otherwise 0";
    requests: Many<Gauge, 2> = ("account", "state")
        "Requested ids that have not ended, by whether they are still `open` or are `released`";
    account_balance: Many<Gauge, 2> = ("account", "asset")
        "Balance of the account in whole units; a token is read only when a review, a list or \
         `quorate status` needs it";
    balance_read_timestamp: Many<Gauge, 2> [seconds] = ("account", "asset")
        "Unix time to which that balance refers";
    limit_amount: Many<Gauge, 3> = ("account", "limit", "asset")
        "Amount that a rolling limit of this trustee allows in its window, in whole units";
    limit_left: Many<Gauge, 3> = ("account", "limit", "asset")
        "Part of that amount which is neither paid nor under way";
    last_backup_timestamp: Many<Gauge, 1> [seconds] = ("account")
        "Unix time of the last backup that is recorded in `data_dir`; 0 if there is none";

    // Votes and ballots, from the replicated log.
    votes_received: Many<Counter, 1> = ("node_id")
        "Votes recorded in the replicated log, by trustee";
    votes_rejected_byzantine: Many<Counter, 1> = ("type")
        "Votes that proved misbehaviour, and accusations of invalid signatures or malformed \
         frames, by type";
    threshold_reached: Counter = ()
        "Ballots that reached the threshold";
    transactions_aborted_byzantine: Counter = ()
        "Ballots that ended as `ABORTED_BYZANTINE` because a trustee misbehaved";
    ballot_moves: Many<Counter, 1> = ("state")
        "State changes of ballots, by the new state";
    ballots: Many<Gauge, 1> = ("state")
        "Ballots that are open or from the last day, by state";
    ballots_expired: Counter = ()
        "Ballots that were removed because they got too few votes to start";
    votes_wanted: Gauge = ()
        "Ballots that other trustees have opened and that are waiting for this trustee's vote";
    active_votes: Gauge = ()
        "Ballots that are collecting votes or are in their settle window";
    ballot_duration: Many<Histogram, 1> [seconds] {LONG} = ("state")
        "Time from the opening of a ballot to its final state, by the clock of the replicated log";
    last_vote_timestamp: Many<Gauge, 1> [seconds] = ("node_id")
        "Unix time at which the replicated log last recorded a vote of this trustee; subtract it \
         from time() to get the age";
    stage_duration: Many<Histogram, 1> [seconds] {SECONDS} = ("stage")
        "Time that a vote or a submission spent in one stage of the pipeline";

    // Submissions.
    blockchain_submissions: Many<Counter, 1> = ("state")
        "Submissions that were reserved, confirmed or failed, by the ballot's new state";
    submission_latency: Histogram [seconds] {SETTLED} = ()
        "Time from a payment's reservation to its confirmation, by the clock of the replicated \
         log";
    submission_age: Gauge [seconds] = ()
        "Time that the oldest SUBMITTED ballot has spent in that state; 0 if there is none, and \
         while the node is still reading the replicated log";
    etcd_active_transactions: Gauge = ()
        "Ballots that are not final, whichever store keeps the replicated log";
    postgres_active_submissions: Gauge = ()
        "PENDING submissions in the audit store, whichever database it uses";
    postgres_archived_submissions: Gauge = ()
        "Archived submissions in the audit store, whichever database it uses";

    // The chain, where it is reached over a network.
    chain_finality: Gauge [seconds] = ()
        "Measured time until a block becomes final; 0 on the embedded ledger, and until the node \
         has seen a block become final";
    chain_height: Many<Gauge, 1> = ("block")
        "Heights of the latest block and of the latest final block, as this node sees them";
    chain_base_fee: Gauge = ()
        "Base fee of the latest block, in gwei per unit of gas";
    chain_trouble: Many<Gauge, 1> = ("trouble")
        "1 while the chain, or this node's connection to it, has this problem, otherwise 0";
    chain_requests: Many<Counter, 1> = ("method")
        "JSON-RPC requests that this node has sent to its chain's endpoints, by method";
    wallet_balance: Many<Gauge, 1> = ("wallet")
        "Balance of this node's gas wallet, in ether or SOL";
    wallet_payments: Many<Gauge, 1> = ("wallet")
        "Number of payments that the gas wallet can pay for at the current fee";

    // Trustees.
    peer_reputation: Many<Gauge, 1> = ("node_id")
        "Reputation of a trustee, from 0 to 1";
    member_banned: Many<Gauge, 1> = ("node_id")
        "1 if the trustee is banned, otherwise 0";
    banned_peers: Counter = ()
        "Bans that came into force";
    violations: Many<Counter, 2> = ("node_id", "type")
        "Violations that were found, by trustee and type";
    accusations: Many<Counter, 2> = ("node_id", "type")
        "Accusations recorded in the replicated log, by accused trustee and type";
    sign_guard_refusals: Counter = ()
        "Votes that were refused because this trustee had already made a different choice";
    key_files_changed: Gauge = ()
        "Key files that no longer hold the key with which the running node signs";
    task_failed: Many<Gauge, 1> = ("task")
        "1 if a background task with this name has panicked or ended early in the last 15 minutes";

    // The trustee's policy and the anomaly signals.
    policy_results: Many<Counter, 2> = ("occasion", "result")
        "Results of this trustee's policy and of its callbacks";
    policy_trouble: Many<Gauge, 1> = ("trouble")
        "1 while this condition lasts, otherwise 0; the conditions are `paused`, `policy_invalid` \
         and `automation_stopped`";
    requests_unfunded: Gauge = ()
        "Approved requests that wait for money, or for a balance that cannot be read";
    payment_signals: Many<Counter, 1> = ("signal")
        "New requests and direct ballots that showed this anomaly signal";
    trustee_signal: Many<Gauge, 2> = ("node_id", "signal")
        "1 while a trustee's voting shows this anomaly signal; otherwise the series is absent";

    // Clients of this node.
    client_votes: Many<Counter, 1> = ("result")
        "Votes that clients submitted to this node, by result: accepted, repeated, refused, or \
         unanswered before the deadline";
    calls: Many<Counter, 2> = ("method", "code")
        "gRPC calls, by method and status code";
    call_duration: Many<Histogram, 1> [seconds] {SECONDS} = ("method")
        "Time from the start of a gRPC call to the start of its response";
    calls_forbidden: Counter = ()
        "Calls that were refused because the caller did not have the required role";
    rate_limited: Many<Counter, 1> = ("what")
        "Calls refused by the rate limit (`calls`), frames delayed by the rate limit (`frames`), \
         votes refused because the client had too many unstarted ballots (`unstarted`), and votes \
         whose client was told to retry because the cluster was overloaded (`overload`)";

    // Streams between nodes.
    peer_connected: Many<Gauge, 1> = ("node_id")
        "1 if this node has an established stream to the peer, otherwise 0";
    streams_opened: Many<Counter, 1> = ("node_id")
        "Streams that were established, by peer";
    stream_reconnects: Many<Counter, 1> = ("node_id")
        "Streams that were established after an earlier stream to the same peer, by peer";
    stream_queue_depth: Many<Gauge, 1> = ("node_id")
        "Frames that are queued to be sent to a peer";
    gossip_messages: Many<Counter, 1> = ("direction")
        "Frames sent and received on the streams between nodes";
    gossip_duplicates_dropped: Counter = ()
        "Votes from peers that were dropped because the node had recently processed them";
    gossip_messages_dropped: Counter = ()
        "Frames that were not sent because a stream's queue was full";
    gossip_messages_malformed: Counter = ()
        "Received messages that were not valid frames";
    gossip_mesh_peers: Gauge = ()
        "Peers in this node's gossip mesh; 0 in a cluster of 12 nodes or fewer, which uses no \
         mesh";
    gossip_statements: Many<Counter, 1> = ("what")
        "Copies of statements in the gossip mesh, by what happened to them: pushed, served on \
         request, duplicate (received again), announced, requested, or unanswered";
    handshakes: Many<Counter, 1> = ("result")
        "TLS handshakes, by result: accepted, or the reason for the refusal";

    // Stores.
    etcd_operation_duration: Many<Histogram, 2> [seconds] {SECONDS} = ("operation", "outcome")
        "Response time of the store that keeps the replicated log, whichever store that is";
    audit_operation_duration: Many<Histogram, 2> [seconds] {SECONDS} = ("operation", "outcome")
        "Response time of the audit store";
    chain_operation_duration: Many<Histogram, 2> [seconds] {SECONDS} = ("operation", "outcome")
        "Response time of the chain's endpoint";
    journal_commit_duration: Histogram [seconds] {SECONDS} = ()
        "Time that a commit to the node's journal took";
    longest_stall: Gauge [seconds] = ()
        "Longest time for which the node's main thread ran no timer in the last one to two minutes; \
         it can be up to 0.1 s too low";
    store_up: Many<Gauge, 1> = ("store")
        "1 if the store answered the last probe, otherwise 0; the stores are `board` (the \
         replicated log), `audit` and `chain`";
    disk_free: Many<Gauge, 1> [bytes] = ("dir")
        "Free space on each disk to which the node writes, labelled with one of the node's \
         directories on that disk";
    disk_low: Gauge = ()
        "1 if one of those disks is full or nearly full, otherwise 0";
    etcd_member_up: Many<Gauge, 1> = ("endpoint")
        "1 if the etcd member answered the last probe and reported no alarm, otherwise 0; probes \
         are 5 s apart while all is well, and 1 s apart otherwise";
    etcd_db_size: Many<Gauge, 1> [bytes] = ("endpoint")
        "Space that an etcd member uses, which counts against its quota";
    etcd_db_quota: Many<Gauge, 1> [bytes] = ("endpoint")
        "Space quota of an etcd member, if the member reports it";
    board_revision: Gauge = ()
        "Latest revision of the replicated log that this node has verified and applied";
    audit_revision: Gauge = ()
        "Revision that the audit record has reached, as this node last saw it";
    audit_projection_lag: Gauge = ()
        "Number of revisions by which the audit record is behind the replicated log";
    audit_projecting: Gauge = ()
        "1 if this node is the one that writes the audit record, otherwise 0";
    collection_failures: Counter = ()
        "Failed attempts to archive old rows of the audit record";

    // Inside the node.
    batch_size: Many<Histogram, 1> {SIZES} = ("batch")
        "Items handled in one batch: messages of the driver, records of the journal, entries of \
         the replicated log, or entries written to the audit record";
    queue_depth: Many<Gauge, 1> = ("queue")
        "Items waiting in a queue: messages for the driver, client requests, held votes, votes \
         that wait to open a ballot, requests to stores and signing keys, open transactions, or alerts to send";
    in_service: Gauge = ()
        "1 if the node has read the replicated log and takes part in the protocol, otherwise 0";
    signing_stopped: Gauge = ()
        "1 if the node has stopped signing, otherwise 0";
    ready: Gauge = ()
        "1 if the node is ready, otherwise 0";
    not_ready: Many<Gauge, 1> = ("cause")
        "1 if this cause keeps the node from being ready, otherwise 0";
    boot_generation: Gauge = ()
        "Boot generation of this process, a number that grows with each start of the node";
    start_time: Gauge [seconds] = ()
        "Unix time at which the node started";
    node_info: Many<Gauge, 5> = ("node_id", "version", "board", "audit", "chain")
        "Always 1; the labels give the node's name and version, and what it uses as replicated \
         log, audit store and chain";
    rules_info: Many<Gauge, 5> = ("cluster", "cluster_id", "digest", "total", "threshold")
        "Always 1; the labels describe the rules in force";
    file_info: Many<Gauge, 2> = ("file", "sha256")
        "Always 1; the labels give the checksum of the `policy`, the `address_book` and the \
         revocation lists (`crl`) that are in force";
    rules_epoch: Gauge = ()
        "Epoch of the rules in force";

    // Certificates.
    certificate_expiry: Many<Gauge, 1> [seconds] = ("certificate")
        "Seconds until a TLS certificate expires (the node's, its client certificate for etcd, or \
         a CA's); negative after the expiry";
    crl_expiry: Gauge [seconds] = ()
        "Seconds until the first revocation list expires; one year if there is no list";
    certificate_reload_failures: Counter = ()
        "Failed attempts to reload the TLS certificates";

    // PBFT. In these names, a vertex is a segment, and a sequence is a segment's number.
    consensus_proposals_sent: Counter = ()
        "Segments that this node proposed as the PBFT primary";
    consensus_prepares_sent: Counter = ()
        "PBFT PREPARE messages that this node sent";
    consensus_commits_sent: Counter = ()
        "PBFT COMMIT messages that this node sent";
    consensus_vertices_finalized: Counter = ()
        "Segments that this node's PBFT replica delivered";
    consensus_finality_time_ms: Histogram {FINALITY} = ()
        "Time from accepting a batch to delivering it under PBFT, in milliseconds";
    consensus_phase_duration: Many<Histogram, 1> [seconds] {SECONDS} = ("phase")
        "Time that a batch spent in each PBFT phase: spread, prepare or commit";
    consensus_byzantine_violations: Many<Counter, 1> = ("type")
        "Proven misbehaviour in PBFT's ordering of segments, by type";
    consensus_banned_nodes: Gauge = ()
        "Banned members, which cannot be the primary of a PBFT view";
    consensus_view_changes: Many<Counter, 1> = ("cause")
        "PBFT views that this node left, by cause: slow (a timeout), turn (the primary's turn \
         ended), lie (the primary lied or is banned), or followed (other replicas left first)";
    consensus_current_view: Gauge = ()
        "Current PBFT view of this node";
    consensus_current_sequence: Gauge = ()
        "Number of the last segment that this node's PBFT replica delivered";
    consensus_stable_sequence: Gauge = ()
        "Latest PBFT checkpoint: the last multiple of 100 segments that a quorum has delivered";
    consensus_lag: Gauge = ()
        "Segments that PBFT has committed and this node has not yet delivered";
    consensus_quiet: Gauge = ()
        "1 while this node casts no PBFT votes because its disk has lost some of its earlier \
         votes, otherwise 0";
    consensus_fetched: Counter [bytes] = ()
        "Bytes that this node's PBFT replica fetched to catch up";

    // Alerts.
    alerts: Many<Counter, 1> = ("alert")
        "Alerts raised by this node";
    alert_age: Many<Gauge, 1> [seconds] = ("alert")
        "Time since this process last raised the alert; absent if it has not raised it";
    alerts_delivered: Counter = ()
        "Alerts that the webhook accepted";
    alerts_dropped: Counter = ()
        "Alerts that never reached the webhook, because the queue was full, they waited too long, \
         or the webhook rejected them";
    alert_failures: Counter = ()
        "Deliveries to the webhook that failed and were retried";
    trace_spans_exported: Counter = ()
        "Spans that the trace collector accepted";
    trace_spans_dropped: Counter = ()
        "Spans that were dropped because the queue was full or the trace collector did not accept \
         them in time";
    log_lines_lost: Counter = ()
        "Lines of log output that were dropped because the reader of standard error did not keep \
         up";
    alert_delivery_duration: Histogram [seconds] {SECONDS} = ()
        "Time from the detection of an alert to the webhook's response";
}
