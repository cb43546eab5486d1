//! Records which client certificate asked this node for each vote, request and approval, and what
//! the trustee's policy said.
//!
//! The replicated log knows only trustees, so this is the one place where a vote is tied to a
//! person or a program. A request is logged before the engine sees it, because its caller may be
//! gone by the time of the answer. The audit tables follow within a second.

use std::collections::VecDeque;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_audit::rows::{PasskeyApproval, PolicyResult, VoteRequest};
use quorate_audit::{AuditError, AuditStore};
use quorate_engine::{Handed, Ruled};
use quorate_protocol::statement::{VoteBody, parse};
use quorate_protocol::wire::RequestAct;
use quorate_protocol::{Choice, NodeId, TxId, Value};
use quorate_tls::PeerInfo;

use crate::shared::ticks;

const EVERY: Duration = Duration::from_secs(1);

/// The most requests that wait while the audit store is unavailable. Older ones remain only in
/// the log output.
const KEPT: usize = 40_000;

/// The rows that are not in the audit store yet.
#[derive(Default)]
pub(crate) struct VoteRequests {
    requests: Queue<VoteRequest>,
    results: Queue<PolicyResult>,
    assertions: Queue<PasskeyApproval>,
}

/// The waiting rows of one table, and why the last write failed.
struct Queue<T>(Mutex<(VecDeque<T>, Option<String>)>);

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> Queue<T> {
    fn push(&self, row: T) {
        let (rows, _) = &mut *self.0.lock();
        if rows.len() >= KEPT {
            rows.pop_front();
        }
        rows.push_back(row);
    }

    /// Adds the waiting rows to those that could not be written. Returns whether there are any.
    fn fill(&self, rows: &mut Vec<T>) -> bool {
        rows.extend(self.0.lock().0.drain(..));
        rows.drain(..rows.len().saturating_sub(KEPT));
        !rows.is_empty()
    }

    fn written(&self, what: &str, result: Result<(), AuditError>, rows: &mut Vec<T>) {
        let failure = result
            .err()
            .map(|error| format!("{what} are not written to the audit record: {error}"));
        let (_, before) = &mut *self.0.lock();
        match (&failure, &before) {
            (None, _) => rows.clear(),
            // Manual: The node could not write to the table `vote_requests`, `passkey_approvals` or
            // `policy_results`. It tries again every second.
            (Some(why), None) => tracing::warn!(why, "audit.vote_requests_unrecorded"),
            (Some(_), Some(_)) => {}
        }
        *before = failure;
    }
}

impl VoteRequests {
    /// Logs a request, and queues it for the audit store.
    pub(crate) fn note(&self, client: &PeerInfo, tx_id: TxId, handed: &Handed, now_ms: u64) {
        let choice = match handed {
            Handed::Choice(choice) => words(choice),
            Handed::Statement(signed) => parse::<VoteBody>(&signed.statement)
                .map_or_else(|_| String::new(), |(_, vote)| words(&vote.choice)),
        };
        // Manual: A client asked this node for a vote. `client` and `serial` identify its TLS
        // certificate. The node may still refuse the vote.
        tracing::info!(%tx_id, client = client.identity.to_string(), serial = client.serial.to_string(), "vote.requested");
        self.queue((client, false), tx_id, choice, now_ms);
    }

    /// The same for a client that makes a request, or that approves, declines or withdraws.
    pub(crate) fn note_act(
        &self,
        (client, is_session): (&PeerInfo, bool),
        tx_id: TxId,
        act: RequestAct,
        value: &Choice,
        now_ms: u64,
    ) {
        let act = act
            .as_str_name()
            .trim_start_matches("REQUEST_ACT_")
            .to_lowercase();
        // Manual: A client asked this node to make requests, or to approve, decline, withdraw or
        // cancel. `act` says which, and `client` and `serial` identify its TLS certificate. The
        // node may still refuse.
        tracing::info!(%tx_id, act, client = client.identity.to_string(), serial = client.serial.to_string(), "request.asked");
        self.queue(
            (client, is_session),
            tx_id,
            format!("{act} {}", words(value)),
            now_ms,
        );
    }

    fn queue(
        &self,
        (client, is_session): (&PeerInfo, bool),
        tx_id: TxId,
        choice: String,
        now_ms: u64,
    ) {
        // The serial number is part of the table's key, and all people of a gateway share it.
        let serial = match client.identity.name.as_ref().filter(|_| is_session) {
            Some(person) => format!("{}/{person}", client.serial),
            None => client.serial.to_string(),
        };
        let row = VoteRequest {
            tx_id,
            node_id: client.identity.node_id.clone(),
            client: client.identity.to_string(),
            serial,
            choice,
            requested_ms: now_ms,
        };
        self.requests.push(row);
    }

    /// Writes an assertion before its approval counts, because the log output does not have it. If
    /// the audit store fails, the assertion is queued, so that the store cannot stop approvals.
    pub(crate) async fn note_assertion(&self, audit: &dyn AuditStore, row: PasskeyApproval) {
        let rows = [row];
        let written = tokio::time::timeout(2 * EVERY, audit.record_passkey_approvals(&rows)).await;
        if let (Err(_) | Ok(Err(_)), [row]) = (written, rows) {
            self.assertions.push(row);
        }
    }

    /// Queues a result of the policy for the audit store.
    pub(crate) fn note_ruling(
        &self,
        own: &NodeId,
        ruled: Ruled,
        fingerprint: String,
        ruled_ms: u64,
    ) {
        let Ruled {
            tx_id,
            value,
            occasion,
            client,
            ruling,
        } = ruled;
        let (node_id, choice) = (own.clone(), words(&value.into()));
        self.results.push(PolicyResult {
            tx_id,
            node_id,
            occasion,
            client,
            choice,
            ruling,
            fingerprint,
            ruled_ms,
        });
    }

    /// The warning for `/ready` while rows cannot be written.
    pub(crate) fn warning(&self) -> Option<(&'static str, String)> {
        let failure = self.requests.0.lock().1.clone();
        let failure = failure.or_else(|| self.assertions.0.lock().1.clone());
        Some((
            "vote_requests_unrecorded",
            failure.or_else(|| self.results.0.lock().1.clone())?,
        ))
    }

    /// Writes the waiting rows once a second, for as long as the node runs.
    pub(crate) async fn record(&self, audit: &dyn AuditStore) {
        let (mut requests, mut results, mut assertions) = (Vec::new(), Vec::new(), Vec::new());
        loop {
            tokio::time::sleep(ticks::until_next(EVERY)).await;
            if self.requests.fill(&mut requests) {
                let result = audit.record_vote_requests(&requests).await;
                self.requests
                    .written("the clients that ask for votes", result, &mut requests);
            }
            if self.assertions.fill(&mut assertions) {
                let result = audit.record_passkey_approvals(&assertions).await;
                self.assertions
                    .written("the assertions of passkeys", result, &mut assertions);
            }
            if self.results.fill(&mut results) {
                let result = audit.record_policy_results(&results).await;
                self.results
                    .written("the policy's results", result, &mut results);
            }
        }
    }
}

fn words(choice: &Choice) -> String {
    match choice {
        Choice::Value(Value::Number(number)) => number.to_string(),
        Choice::Value(Value::Data(data)) => format!("0x{}", hex::encode(data)),
        Choice::Abstention => "abstention".to_owned(),
    }
}
