//! Reads a ballot's proofs from a node's own journal. No node, etcd or PostgreSQL has to run, so
//! a certified payment can still be sent by hand when the whole cluster is down.

use std::sync::Arc;

use quorate_protocol::wire::{Ballot, BallotState, GetCertificateResponse};
use quorate_protocol::{Rules, TxId};

use crate::config::Config;
use crate::offline::audit::{Log, blocking, rules_of};
use crate::record::journal::SegmentReader;
use crate::run::parts::StartError;
use crate::run::stores::open_audit;

/// What a journal holds about one ballot.
pub struct Found {
    /// The certificate or abort proof, and the evidence.
    pub proofs: GetCertificateResponse,
    /// The latest rules that were read.
    pub rules: Arc<Rules>,
    /// The ballots that are still SUBMITTED. Some may have to be paid before this one.
    pub submitted: Vec<Ballot>,
}

/// Replays the journal from its beginning, and verifies every signature on the way. Returns
/// `None` if the journal has no such ballot. The node may be running.
///
/// # Errors
/// [`StartError`] when the rules or the journal cannot be read.
pub async fn from_journal(config: Config, tx_id: &TxId) -> Result<Option<Found>, StartError> {
    let mut log = own_log(config).await?;
    let mut proofs = None;
    // A ballot leaves the state a day after its end, so the proofs are taken on the way.
    while log.state().collected(tx_id).is_none() && log.skip_on().await? {
        proofs = log.state().proofs(tx_id).or(proofs);
    }
    let state = log.state();
    let submitted = state
        .ballots()
        .filter(|it| it.state == BallotState::Submitted);
    Ok(proofs.map(|proofs| Found {
        proofs,
        rules: state.rules().clone(),
        submitted: submitted.filter_map(|it| state.view(&it.tx_id)).collect(),
    }))
}

/// Opens the log in a node's journal at its beginning.
pub(super) async fn own_log(config: Config) -> Result<Log, StartError> {
    blocking(move || {
        let (genesis, lineage) = rules_of(&config)?;
        let dir = &config.node.data_dir;
        // The audit store is asked only for a log of format 1 that this node never copied.
        let audit = open_audit(&config.storage, lineage, false)?;
        let journal = Arc::new(SegmentReader::in_dir(dir));
        Ok(Log::new(genesis, journal, audit, Arc::default(), dir))
    })
    .await
}
