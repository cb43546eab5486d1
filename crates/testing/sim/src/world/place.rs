//! A simulated machine, with its engine, disk and clock. A machine's index is called its `place`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_engine::{
    Alert, Approval, Durable, Engine, GuardedOutcome, GuardedVote, IdDeclines, JournalEntry,
    LoadedPolicy, PolicyRecords, Record, StoredVetoes, Veto,
};
use quorate_protocol::wire::SignedStatement;
use quorate_protocol::{Address, Domain, NodeId, TxId};

use super::Due;
use super::checks::Checks;
use super::guards::Claims;
use crate::liars::Liar;
use crate::plan::Disk;

/// What survives a crash: the journal.
#[derive(Clone, Debug, Default)]
pub struct Journal {
    /// What an engine starts from.
    pub durable: Durable,
    /// What it looks up.
    pub entries: BTreeMap<TxId, JournalEntry>,
    /// The log, as far as it was read.
    pub segments: Vec<Vec<u8>>,
    /// The requests that its trustee approves.
    pub approvals: BTreeMap<TxId, Approval>,
    /// What it keeps for its trustee's policy.
    pub policy: PolicyRecords,
    /// Where members are reached.
    pub addresses: BTreeMap<NodeId, SignedStatement>,
    /// What an engine reads about ended requests while it runs.
    pub(super) stops: SharedStops,
}

/// The stops of ended requests, which an engine reads from the journal and does not keep in memory.
#[derive(Debug, Default)]
pub(super) struct SharedStops(pub(super) Arc<StopTables>);

#[derive(Debug, Default)]
pub(super) struct StopTables(Mutex<Stops>);

#[derive(Clone, Debug, Default)]
struct Stops {
    vetoes: BTreeMap<Vec<u8>, Option<Veto>>,
    ended: BTreeMap<Vec<u8>, u64>,
    declined: BTreeMap<Vec<u8>, u64>,
    id_declines: BTreeMap<TxId, IdDeclines>,
    /// The later tries that have a decision in the journal.
    decided_tries: BTreeSet<TxId>,
    promises: BTreeSet<TxId>,
}

impl StopTables {
    fn lock(&self) -> MutexGuard<'_, Stops> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A copy of a journal does not follow the original.
impl Clone for SharedStops {
    fn clone(&self) -> Self {
        Self(Arc::new(StopTables(Mutex::new(self.0.lock().clone()))))
    }
}

impl StoredVetoes for StopTables {
    fn find(&self, digest: &[u8]) -> Option<Veto> {
        self.lock().vetoes.get(digest)?.clone()
    }

    fn marks_at_end(&self, digest: &[u8]) -> Option<u64> {
        self.lock().ended.get(digest).copied()
    }

    fn declined_revision(&self, digest: &[u8]) -> Option<u64> {
        self.lock().declined.get(digest).copied()
    }

    fn id_declines(&self, tx_id: &TxId) -> IdDeclines {
        let declines = self.lock().id_declines.get(tx_id).cloned();
        declines.unwrap_or_default()
    }

    fn decided_tries(&self, tx_id: &TxId) -> Option<Vec<TxId>> {
        let stops = self.lock();
        let tries = stops.decided_tries.iter();
        Some(tries.filter(|id| id.user_id() == *tx_id).cloned().collect())
    }
}

impl Journal {
    /// What the trustee's other accounts read about an id.
    pub fn id_declines(&self, tx_id: &TxId) -> IdDeclines {
        self.stops.0.id_declines(tx_id)
    }

    /// Writes a record. An error means that the engine asked for something that is never allowed.
    fn write(&mut self, record: Record) -> Result<(), String> {
        match record {
            Record::Generation {
                generation,
                acknowledged,
            } => {
                self.durable.generation = generation;
                self.durable.acknowledged = acknowledged;
            }
            Record::Guard {
                tx_id,
                choice,
                statement,
            } => {
                let entry = self.entries.entry(tx_id.clone()).or_default();
                if let Some(GuardedVote { choice: first, .. }) = &entry.guard
                    && *first != choice
                {
                    return Err(format!(
                        "the guard of {tx_id} goes from {first} to {choice}"
                    ));
                }
                entry.guard = Some(GuardedVote { choice, statement });
            }
            Record::LastNonce { tx_id, nonce } => {
                self.entries.entry(tx_id).or_default().last_nonce = Some(nonce);
            }
            Record::Outcome {
                tx_id,
                domain,
                statement,
            } => {
                let entry = self.entries.entry(tx_id.clone()).or_default();
                if let Some(GuardedOutcome { domain: first, .. }) = &entry.outcome
                    && *first != domain
                {
                    return Err(format!(
                        "the signed outcome of {tx_id} goes from {first:?} to {domain:?}"
                    ));
                }
                entry.outcome = Some(GuardedOutcome { domain, statement });
                if domain == Domain::Decision && tx_id.tried_for().is_some() {
                    self.stops.0.lock().decided_tries.insert(tx_id);
                }
            }
            Record::Promise { tx_id } => drop(self.stops.0.lock().promises.insert(tx_id)),
            Record::Declined { digest, revision } => {
                self.stops.0.lock().declined.insert(digest, revision);
            }
            Record::IdDeclines { tx_id, declines } => {
                self.stops.0.lock().id_declines.insert(tx_id, declines);
            }
            Record::GiveUpForGood { tx_id, stands } => {
                self.policy.give_ups_for_good.remove(&tx_id);
                self.policy
                    .give_ups_for_good
                    .extend(stands.then_some(tx_id));
            }
            Record::Final { tx_id, state } => {
                self.entries.entry(tx_id).or_default().ended = Some(state);
            }
            Record::Approval { tx_id, approval } => {
                self.approvals.remove(&tx_id);
                self.approvals.extend(approval.map(|it| (tx_id, it)));
            }
            Record::Consents { tx_id, consents } => {
                self.policy.consents.remove(&tx_id);
                self.policy.consents.extend(consents.map(|it| (tx_id, it)));
            }
            Record::Veto { digest, veto } => drop(self.stops.0.lock().vetoes.insert(digest, veto)),
            Record::Stopwatch(stopwatch) => self.policy.stopwatch = Some(stopwatch),
            Record::Ended { digest, marks } => {
                self.stops.0.lock().ended.insert(digest, marks);
            }
            Record::Loss(loss) => self.policy.loss = Some(loss),
            Record::Quarantine(generation) => self.policy.quarantine = generation,
            Record::Pause(paused) => self.policy.paused = paused,
            Record::GiveUp { tx_id, stands } => {
                self.policy.give_ups.remove(&tx_id);
                self.policy.give_ups.extend(stands.then_some(tx_id));
            }
            Record::Learned { nonce, time_ms } => {
                self.policy.learned.remove(&nonce);
                self.policy.learned.extend(time_ms.map(|it| (nonce, it)));
            }
            Record::Surcharge { key, surcharge } => {
                self.policy.surcharges.remove(&key);
                let stored = surcharge.map(|surcharge| (key, surcharge));
                self.policy.surcharges.extend(stored);
            }
            Record::Address { node_id, signed } => {
                self.addresses.insert(node_id, signed);
            }
            Record::Segment {
                number, segment, ..
            } => {
                let next = self.segments.len() as u64 + 1;
                if number != next {
                    return Err(format!(
                        "segment {number} is stored directly after segment {}",
                        next - 1
                    ));
                }
                self.segments.push(segment);
            }
        }
        Ok(())
    }

    /// What the journal holds about one transaction.
    pub fn lookup(&self, tx_id: &TxId) -> JournalEntry {
        JournalEntry {
            has_promised: self.stops.0.lock().promises.contains(&tx_id.user_id()),
            ..self.entries.get(tx_id).cloned().unwrap_or_default()
        }
    }

    /// What is said of a transaction in this domain, if anything.
    pub fn outcome(&self, tx_id: &TxId) -> Option<Domain> {
        Some(self.entries.get(tx_id)?.outcome.as_ref()?.domain)
    }
}

/// A scheduled crash.
#[derive(Clone, Copy, Debug)]
pub(super) struct Doom {
    /// After so many more effects.
    pub(super) effects: u32,
    /// With this left.
    pub(super) disk: Disk,
    /// Down for so long, in milliseconds.
    pub(super) down_ms: u64,
}

/// One machine of one member.
pub struct Machine {
    /// The keys that lie on this machine, and its rules file.
    pub(super) keys: Arc<quorate_testkit::Cluster>,
    pub(super) member: usize,
    pub(super) node_id: NodeId,
    pub(super) engine: Option<Box<Engine>>,
    pub(super) runs_engine: bool,
    pub(super) liar: Option<Box<dyn Liar>>,
    /// Counts the starts of its process: what was meant for an earlier one is lost.
    pub(super) life: u64,
    pub(super) journal: Journal,
    pub(super) pbft: super::pbft::Host,
    pub(super) loaded_policy: LoadedPolicy,
    /// Whether that policy refuses the amount [`crate::plan::guards::REFUSED`].
    pub(super) refuses: bool,
    /// It is `None` if the trustee has only one account.
    pub(super) claims: Option<Arc<Claims>>,
    pub(super) checks: Checks,
    pub(super) unsynced: Vec<Record>,
    pub(super) backup: Journal,
    pub(super) doom: Option<Doom>,
    /// How far the wall clock is off, and by how much it jumped.
    pub(super) clock_off_ms: i64,
    pub(super) clock_jump_ms: i64,
    /// When the engine's next tick is scheduled.
    pub(super) tick_at: Option<u64>,
    pub(super) feed_due: bool,
    /// While its process is paused: the events that wait for it, in order.
    pub(super) paused: Option<Vec<Due>>,
    /// When the liar is woken next; it has one alarm.
    pub(super) wake_at: Option<u64>,
    pub(super) view: usize,
    pub(super) alerts: Vec<Alert>,
    /// All that the liar's engine says to peers and to the store is so late. What it
    /// hears and signs is not, or no greeting would ever be in time.
    pub(super) lag_ms: u64,
    /// Nothing that its engine submits gets on its way.
    pub(super) idles: bool,
    /// Where its engine says that it is reached, and which protocol versions it speaks, if not
    /// the usual ones.
    pub(super) advertises: Option<Address>,
    pub(super) speaks: Option<(u32, u32)>,
    /// Whom the engine does not want to speak with.
    pub(super) unwelcome: std::collections::BTreeSet<NodeId>,
}

impl Machine {
    /// Which member's.
    pub fn member(&self) -> usize {
        self.member
    }

    /// The engine, while its process runs.
    pub fn engine(&self) -> Option<&Engine> {
        self.engine.as_deref()
    }

    /// The journal as far as it is durable.
    pub fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Whether its backup is a plain copy of the disk, which nothing marks as old.
    pub fn has_plain_copy(&self) -> bool {
        self.backup.durable.generation > 0
    }

    pub(crate) fn refuses(&self) -> bool {
        self.refuses
    }

    pub(crate) fn claims(&self) -> Option<&Claims> {
        self.claims.as_deref()
    }

    /// What it told its operator so far.
    pub fn alerts(&self) -> &[Alert] {
        &self.alerts
    }

    /// Which of the store's logs it is shown.
    pub fn view(&self) -> usize {
        self.view
    }

    /// Whom its engine does not want to speak with.
    pub fn unwelcome(&self) -> impl Iterator<Item = &NodeId> {
        self.unwelcome.iter()
    }

    /// Makes durable what was written.
    pub(super) fn sync(&mut self) -> Result<(), String> {
        // Asked before each effect, and mostly there is nothing.
        if self.unsynced.is_empty() {
            return Ok(());
        }
        for record in std::mem::take(&mut self.unsynced) {
            self.journal.write(record)?;
        }
        Ok(())
    }

    /// The process is gone; this is left.
    pub(super) fn lose(&mut self, disk: Disk) -> Result<(), String> {
        match disk {
            Disk::Kept => self.sync()?,
            Disk::Unsynced => {}
            Disk::Lost => self.journal = Journal::default(),
            Disk::Restored => self.journal = self.backup.clone(),
        }
        self.unsynced.clear();
        self.pbft.lose(disk);
        self.engine = None;
        self.checks = Checks::default();
        self.life += 1;
        self.doom = None;
        self.tick_at = None;
        self.feed_due = false;
        self.paused = None;
        self.unwelcome.clear();
        Ok(())
    }
}
