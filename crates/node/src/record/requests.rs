//! Records which client certificate asked this node for each vote, request and approval.
//!
//! The replicated log knows only trustees, so this is the one place where a vote is tied to a
//! person or a program. A request is logged before the engine sees it, because its caller may be
//! gone by the time of the answer. The audit table `vote_requests` follows within a second.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_audit::AuditStore;
use quorate_audit::rows::VoteRequest;
use quorate_engine::Handed;
use quorate_protocol::statement::{VoteBody, parse};
use quorate_protocol::wire::RequestAct;
use quorate_protocol::{Choice, TxId, Value};
use quorate_tls::PeerInfo;

const EVERY: Duration = Duration::from_secs(1);

/// The most requests that wait while the audit store is unavailable. Older ones remain only in
/// the log output.
const KEPT: usize = 40_000;

/// The requests that are not in the audit store yet.
#[derive(Default)]
pub(crate) struct VoteRequests(Mutex<Waiting>);

#[derive(Default)]
struct Waiting {
    rows: VecDeque<VoteRequest>,
    /// Why the last write failed.
    failure: Option<String>,
}

impl VoteRequests {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Logs a request, and queues it for the audit store.
    pub(crate) fn note(&self, client: &PeerInfo, tx_id: TxId, handed: &Handed, now_ms: u64) {
        let choice = match handed {
            Handed::Choice(choice) => words(choice),
            Handed::Statement(signed) => parse::<VoteBody>(&signed.statement)
                .map_or_else(|_| String::new(), |(_, vote)| words(&vote.choice)),
        };
        tracing::info!(%tx_id, client = client.identity.to_string(), serial = client.serial.to_string(), "vote.requested");
        self.queue(client, tx_id, choice, now_ms);
    }

    /// The same for a client that makes a request, or that approves, declines or withdraws.
    pub(crate) fn note_act(
        &self,
        client: &PeerInfo,
        tx_id: TxId,
        act: RequestAct,
        value: &Choice,
        now_ms: u64,
    ) {
        let act = act
            .as_str_name()
            .trim_start_matches("REQUEST_ACT_")
            .to_lowercase();
        tracing::info!(%tx_id, act, client = client.identity.to_string(), serial = client.serial.to_string(), "request.asked");
        self.queue(client, tx_id, format!("{act} {}", words(value)), now_ms);
    }

    fn queue(&self, client: &PeerInfo, tx_id: TxId, choice: String, now_ms: u64) {
        let row = VoteRequest {
            tx_id,
            node_id: client.identity.node_id.clone(),
            client: client.identity.to_string(),
            serial: client.serial.to_string(),
            choice,
            requested_ms: now_ms,
        };
        let mut waiting = self.waiting();
        if waiting.rows.len() >= KEPT {
            waiting.rows.pop_front();
        }
        waiting.rows.push_back(row);
    }

    /// The warning for `/ready` while requests cannot be written.
    pub(crate) fn warning(&self) -> Option<(&'static str, String)> {
        Some(("vote_requests_unrecorded", self.waiting().failure.clone()?))
    }

    /// Writes the waiting requests once a second, for as long as the node runs.
    pub(crate) async fn record(&self, audit: &dyn AuditStore) {
        let mut rows = Vec::new();
        loop {
            tokio::time::sleep(EVERY).await;
            rows.extend(self.waiting().rows.drain(..));
            rows.drain(..rows.len().saturating_sub(KEPT));
            if rows.is_empty() {
                continue;
            }
            let failure = audit.record_vote_requests(&rows).await.err().map(|error| {
                format!(
                    "the clients that ask for votes are not written to the audit record: {error}"
                )
            });
            match &failure {
                None => rows.clear(),
                Some(why) if self.waiting().failure.is_none() => {
                    tracing::warn!(why, "audit.vote_requests_unrecorded");
                }
                Some(_) => {}
            }
            self.waiting().failure = failure;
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
