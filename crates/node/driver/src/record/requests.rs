//! Records which client certificate asked this node for each vote, request and approval, and what
//! the trustee's policy said.
//!
//! The replicated log knows only trustees, so this is the one place where a vote is tied to a
//! person or a program. A request is noted before the engine sees it, because its caller may be gone
//! by the time of the answer. The driver's next commit takes the noted rows into the journal, so they
//! are durable before the answer and need no sync of their own. The audit tables follow from there.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use quorate_audit::AuditStore;
use quorate_engine::{Handed, Record, Ruled};
use quorate_node_common::shared::disk::Disks;
use quorate_node_common::shared::ticks;
use quorate_protocol::statement::{VoteBody, parse};
use quorate_protocol::wire::RequestAct;
use quorate_protocol::{Choice, NodeId, TxId, Value};
use quorate_tls::PeerInfo;

use super::journal::outbox::{Assertion, AuditRows, Call, Ruling};
use super::journal::{Journal, JournalError, SharedJournal};

const EVERY: Duration = Duration::from_secs(1);

/// The most rows that wait in memory while the journal cannot be written. The node then refuses all
/// calls but stops, and further ones remain only in the log output.
const UNSTORED: usize = 40_000;

/// The audit tables that follow from the journal.
#[derive(Clone, Copy)]
enum Table {
    Calls,
    Assertions,
    Rulings,
}

/// The rows that are not in the journal yet.
#[derive(Default)]
pub struct VoteRequests {
    unstored: Mutex<AuditRows>,
    /// Why the last write to the audit store has failed.
    failure: Mutex<Option<String>>,
}

impl VoteRequests {
    /// Logs a request, and queues it for the audit store.
    pub fn note(&self, client: &PeerInfo, tx_id: TxId, handed: &Handed, now_ms: u64) {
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
    pub fn note_act(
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
        let call = Call {
            tx_id: tx_id.to_string(),
            client: client.identity.to_string(),
            serial,
            choice,
            time_ms: now_ms,
        };
        let mut unstored = self.unstored.lock();
        if unstored.len() < UNSTORED {
            unstored.calls.push(call);
        }
    }

    /// Queues the assertion of a passkey. Call it before the engine sees the approval.
    pub fn note_assertion(&self, assertion: Assertion) {
        self.unstored.lock().assertions.push(assertion);
    }

    /// Queues a result of the policy for the audit store.
    pub fn note_ruling(&self, ruled: Ruled, fingerprint: String, time_ms: u64) {
        self.unstored.lock().rulings.push(Ruling {
            tx_id: ruled.tx_id.to_string(),
            occasion: ruled.occasion.to_owned(),
            client: ruled.client,
            choice: words(&ruled.value.into()),
            ruling: ruled.ruling,
            fingerprint,
            time_ms,
        });
    }

    /// Whether a commit would store any rows.
    pub(crate) fn has_unstored(&self) -> bool {
        !self.unstored.lock().is_empty()
    }

    /// Commits the engine's records together with all queued rows.
    pub(crate) fn commit(
        &self,
        journal: &mut Journal,
        records: &[Record],
    ) -> Result<(), JournalError> {
        // The rows stay queued until they are durable, so that no answer overtakes them.
        let rows = self.unstored.lock().clone();
        journal.commit_with(records, &rows)?;
        let mut unstored = self.unstored.lock();
        unstored.calls.drain(..rows.calls.len());
        unstored.assertions.drain(..rows.assertions.len());
        unstored.rulings.drain(..rows.rulings.len());
        Ok(())
    }

    /// The warning for `/ready` while rows cannot be written.
    pub fn warning(&self) -> Option<String> {
        self.failure.lock().clone()
    }

    /// Moves the rows from the journal to the audit store, for as long as the node runs.
    pub(crate) async fn record(
        self: Arc<Self>,
        own: NodeId,
        journal: SharedJournal,
        audit: &dyn AuditStore,
        disks: &Disks,
    ) {
        // Each table has its own position, because one can be missing before a migration.
        let mut written = [Table::Calls, Table::Assertions, Table::Rulings].map(|table| (table, 0));
        loop {
            tokio::time::sleep(ticks::until_next(EVERY)).await;
            // Even deleting a row would use up the journal's reserve.
            if !disks.has_room() {
                continue;
            }
            let failure = self.write_all(&own, &journal, audit, &mut written).await.err().map(|error| {
                format!("the callers of votes and approvals wait in the journal, because they cannot be written to the audit record: {error}")
            });
            let before = std::mem::replace(&mut *self.failure.lock(), failure.clone());
            if let (Some(why), None) = (failure, before) {
                // Manual: The node could not write to the table `vote_requests`, `passkey_approvals` or
                // `policy_results`. It keeps the rows in its journal, and tries again every second.
                tracing::warn!(why, "audit.vote_requests_unrecorded");
            }
        }
    }

    async fn write_all(
        self: &Arc<Self>,
        own: &NodeId,
        journal: &SharedJournal,
        audit: &dyn AuditStore,
        written: &mut [(Table, i64)],
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        // No commit of the driver follows a call that was refused before it reached the engine.
        let mut results = Vec::new();
        if self.has_unstored() {
            let queue = self.clone();
            let stored = journal.run(move |journal| queue.commit(journal, &[])).await;
            results.push(
                stored.map_err(|error| {
                    format!("the journal cannot take further rows: {error}").into()
                }),
            );
        }
        if !journal.run(|journal| journal.has_unrecorded()).await? {
            return results.into_iter().collect();
        }
        for (table, key) in written.iter_mut() {
            results.push(write_table(own, journal, audit, *table, key).await);
        }
        let key = written.iter().map(|(_, key)| *key).min().unwrap_or(0);
        journal
            .run(move |journal| journal.forget_recorded(key))
            .await?;
        results.into_iter().collect()
    }
}

/// Writes one table's rows after the key `written`, and advances that key. A table ignores the rows
/// that it has, so they can be written again after a restart.
async fn write_table(
    own: &NodeId,
    journal: &SharedJournal,
    audit: &dyn AuditStore,
    table: Table,
    written: &mut i64,
) -> Result<(), Box<dyn Error + Send + Sync>> {
    loop {
        let (own, after) = (own.clone(), *written);
        let page = journal.run(move |journal| journal.unrecorded(&own, after));
        let Some(page) = page.await? else {
            return Ok(());
        };
        match table {
            Table::Calls if !page.calls.is_empty() => {
                audit.record_vote_requests(&page.calls).await?;
            }
            Table::Assertions if !page.assertions.is_empty() => {
                audit.record_passkey_approvals(&page.assertions).await?;
            }
            Table::Rulings if !page.rulings.is_empty() => {
                audit.record_policy_results(&page.rulings).await?;
            }
            _ => {}
        }
        *written = page.last_key;
        if !page.is_full {
            return Ok(());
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
