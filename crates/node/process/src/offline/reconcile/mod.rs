//! Implements `quorate reconcile`, which compares a node's own log with the store's log,
//! the audit record and the chain.
//!
//! Segments that the store has lost at its end are restored, as a running node would do by
//! itself. If the two logs have forked and neither branch is held by t nodes, an operator
//! must choose. `conflicts` shows whether it is safe to abandon this node's branch.

pub(crate) mod chain;
mod log;

use std::sync::Arc;

use quorate_audit::VerifyError;
use quorate_audit::verify::{Finding, verify};
use quorate_chain::Chain;
use quorate_crypto::CachedVerifier;
use quorate_log::{LogStore, StoreError};
use quorate_node_common::config::Config;
use quorate_node_common::shared::clock::wall_ms;
use quorate_node_driver::record::journal::{Journal, JournalError, SharedJournal};
use quorate_node_driver::record::put_back::put_back;
use quorate_node_driver::record::replica::Replica;
use quorate_protocol::Rules;
use quorate_protocol::state::{LogState, Outcome};
use quorate_protocol::wire::BoardOp;

use crate::offline::audit::{Log, blocking, rules_of};
use crate::run::chains::look_at_chain;
use crate::run::parts::StartError;
use crate::run::stores::{Purpose, open_stores};

pub use crate::offline::reconcile::chain::Reserved;

/// What to do beside comparing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// Report what would happen, without changing the store or the data directory.
    pub dry_run: bool,
    /// Let this node abandon its own branch for the store's, even if they conflict. The
    /// abandoned entries stay in its data directory for inspection.
    pub accept_loss: bool,
}

/// An entry that this node has applied and that the store no longer had.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lost {
    /// Its revision when it was applied.
    pub revision: u64,
    /// Milliseconds since the Unix epoch, as stamped on it.
    pub time_ms: u64,
    /// A human-readable description, such as "reserve for tx_7".
    pub what: String,
    /// What became of it.
    pub fate: Fate,
}

/// See [`Lost`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fate {
    /// In the store again.
    PutBack,
    /// The store's log says the same without it.
    Needless,
    /// The store's log has gone on without it.
    Refused(String),
}

/// What was compared, and what came of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reconciliation {
    /// The last revision that the node has seen.
    pub seen: u64,
    /// The last revision of the node's own log: the same.
    pub kept: u64,
    /// Where the store's log ended before anything was restored.
    pub found: u64,
    /// Up to this revision, the store has the same entries as the node.
    pub same: u64,
    /// What the store had lost.
    pub lost: Vec<Lost>,
    /// How many entries the store has in place of the lost ones. This node never applied them.
    pub others: u64,
    /// Human-readable reasons why accepting the loss would be dangerous.
    pub conflicts: Vec<String>,
    /// The revision of the audit store, or why it is unknown.
    pub audit: Result<u64, String>,
    /// Rows of the audit store that are not as the log says.
    pub audit_findings: Vec<Finding>,
    /// What the chain shows for the log's reservations.
    pub reserved: Vec<Reserved>,
    /// What the chain shows that no reservation explains.
    pub unexplained: Option<String>,
    /// Nothing keeps this node from signing any more, as far as the log goes.
    pub may_sign: bool,
}

impl Reconciliation {
    /// The store has all that this node has seen, now or from the start.
    pub fn is_whole(&self) -> bool {
        self.others == 0
    }
}

/// Why reconciliation failed.
#[derive(Debug, thiserror::Error)]
pub enum ReconcileError {
    /// Something cannot be opened.
    #[error(transparent)]
    Open(#[from] StartError),
    /// The journal or the kept log failed.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The log's store.
    #[error("the store of the replicated log: {0}")]
    Store(#[from] StoreError),
    /// The segments that the store has lost could not be restored.
    #[error("cannot restore the segments that the store has lost: {0}")]
    PutBack(String),
    /// The log that earlier versions have kept.
    #[error("cannot read the log of an earlier version: {0}")]
    Earlier(String),
}

/// What is compared.
struct Stores {
    genesis: Arc<Rules>,
    verifier: Arc<CachedVerifier>,
    store: Arc<dyn LogStore>,
    chain: Arc<dyn Chain>,
    journal: Journal,
    kept: Replica,
}

/// Compares what a stopped node has applied with the log's store, the audit store and the
/// chain, and restores segments that the store has lost.
///
/// # Errors
/// [`ReconcileError`], for example if the node is running. Repeating the call is safe.
pub async fn reconcile(config: Config, options: Options) -> Result<Reconciliation, ReconcileError> {
    let data_dir = config.node.data_dir.clone();
    let purpose = match options.dry_run {
        true => Purpose::Look,
        false => Purpose::Follow,
    };
    let opened = blocking(move || open(&config, purpose)).await?;
    let (mut stores, audit, lineage) = opened;
    let mut log = Log::new(
        stores.genesis.clone(),
        stores.store.clone(),
        audit.clone(),
        stores.verifier.clone(),
        &data_dir,
    );
    log.read_earlier().await.map_err(ReconcileError::Earlier)?;
    let compared = log::compare(&stores, &log).await?;
    let (kept, found) = (compared.own.revision(), compared.found.revision());
    let (holds_more, store_has_more) = compared.has_more;
    let has_lost = holds_more || !compared.lost.is_empty();
    let others = match has_lost {
        false => 0,
        true => (found - compared.same).max(store_has_more.into()),
    };
    let mut state = compared.found.clone();
    let lost = compared.lost.iter().map(|entry| {
        let op = entry.op.clone().unwrap_or_default();
        Lost {
            revision: entry.revision,
            time_ms: entry.time_ms,
            what: log::describe(&op),
            fate: match others {
                0 => Fate::PutBack,
                _ => fate(&mut state, &op, stores.verifier.as_ref()),
            },
        }
    });
    let mut done = Reconciliation {
        seen: kept,
        kept,
        found,
        same: compared.same,
        lost: lost.collect(),
        others,
        conflicts: Vec::new(),
        audit: Err("not compared".to_owned()),
        audit_findings: Vec::new(),
        reserved: Vec::new(),
        unexplained: None,
        may_sign: others == 0,
    };
    let state = match others {
        // The chain may have executed attempts that this node has not read yet.
        0 if store_has_more => compared.found,
        0 => {
            if !options.dry_run && has_lost {
                let journal = SharedJournal::new(stores.journal);
                let put_back = put_back(stores.store.as_ref(), journal, 0).await;
                put_back.map_err(|error| ReconcileError::PutBack(error.to_string()))?;
            }
            compared.own
        }
        _ => {
            done.conflicts = compared.conflicts();
            done.may_sign = done.conflicts.is_empty() || options.accept_loss;
            if done.may_sign && !options.dry_run {
                stores.journal.forget_after(compared.number)?;
                stores.kept.give_up_after(compared.same, wall_ms())?;
            }
            compared.found
        }
    };

    let verified = async {
        let before_segments = log.before_segments().await.map_err(VerifyError::Log)?;
        let read = async |after| log.read(after).await;
        verify(audit.as_ref(), &lineage, before_segments, read).await
    };
    match verified.await {
        Ok(report) => {
            done.audit = Ok(report.revision);
            done.audit_findings = report.findings;
        }
        Err(error) => done.audit = Err(error.to_string()),
    }
    (done.reserved, done.unexplained) =
        chain::compare(stores.chain.as_ref(), &state, Vec::new()).await;
    Ok(done)
}

/// What happens to an operation that the log continued without. Its trustee repeats
/// whatever still counts.
fn fate(state: &mut LogState, op: &BoardOp, verifier: &CachedVerifier) -> Fate {
    match state.apply(op, state.time_ms(), verifier) {
        Ok(Outcome::Unchanged) => Fate::Needless,
        Ok(Outcome::Applied(_)) => {
            Fate::Refused("the trustee that it came from sends it again".to_owned())
        }
        Err(refusal) => Fate::Refused(refusal.to_string()),
    }
}

type Opened = (
    Stores,
    Arc<dyn quorate_audit::AuditStore>,
    quorate_audit::Lineage,
);

fn open(config: &Config, purpose: Purpose) -> Result<Opened, StartError> {
    let verifier = Arc::new(CachedVerifier::default());
    let (genesis, lineage) = rules_of(config)?;
    let node = &config.node;
    // First: it says whether the node runs.
    let journal = Journal::open(&node.data_dir, &node.node_id, &genesis.cluster_id())?;
    let kept = Replica::open(&node.data_dir, genesis.settlement().payments())?;
    let (store, audit, _) = open_stores(config, &genesis, lineage.clone(), purpose)?;
    if purpose == Purpose::Follow {
        // If a final block was undone, the operator has investigated that by now.
        config
            .chain
            .provider(&genesis)
            .network()
            .map_or(Ok(()), |it| it.forget_final_block(&node.data_dir))
            .map_err(|error| StartError::ReadOnly {
                path: node.data_dir.clone(),
                reason: error.to_string(),
            })?;
    }
    let chain = look_at_chain(config, &genesis)?;
    let stores = Stores {
        genesis,
        verifier,
        store,
        chain,
        journal,
        kept,
    };
    Ok((stores, audit, lineage))
}
