//! Reads a ballot's proofs from a node's own journal. No node, etcd or PostgreSQL has to run, so
//! a certified payment can still be sent by hand when the whole cluster is down.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_node_common::config::Config;
use quorate_node_driver::record::journal::SegmentReader;
use quorate_protocol::outcome::resolve;
use quorate_protocol::wire::{Ballot, BallotState, GetCertificateResponse, PaymentOutcome};
use quorate_protocol::{Rules, TxId};

use crate::offline::audit::{Log, blocking, rules_of};
use crate::run::parts::StartError;
use crate::run::stores::open_audit;

/// What a journal holds about one payment.
pub struct Found {
    /// The certificate or abort proof and the evidence of each try, oldest first.
    pub tries: Vec<(TxId, GetCertificateResponse)>,
    /// What has become of the payment. The state forgets ended requests, so this is their last try.
    pub outcome: Option<PaymentOutcome>,
    /// The latest rules that were read.
    pub rules: Arc<Rules>,
    /// The ballots that are still SUBMITTED. Some may have to be paid before this one.
    pub submitted: Vec<Ballot>,
}

/// Replays the journal from its beginning, and verifies every signature on the way. Returns
/// `None` if the journal has no ballot of this payment. The node may be running.
///
/// # Errors
/// [`StartError`] when the rules or the journal cannot be read.
pub async fn from_journal(config: Config, tx_id: &TxId) -> Result<Option<Found>, StartError> {
    let mut log = own_log(config).await?;
    let tx_id = tx_id.user_id();
    let mut proofs = BTreeMap::new();
    let mut is_paid = false;
    // A ballot leaves the state a day after its end, so the proofs are taken on the way.
    while !is_paid && log.skip_on().await? {
        let state = log.state();
        for ballot_id in state.ballots_of(&tx_id) {
            is_paid |= state.collected(&ballot_id) == Some(BallotState::Confirmed);
            if let Some(found) = state.proofs(&ballot_id) {
                proofs.insert(ballot_id, found);
            }
        }
    }
    let state = log.state();
    let ids = (1..).map_while(|number| tx_id.request_try(number));
    let tries = Vec::from_iter(ids.map_while(|id| proofs.remove_entry(&id)));
    if tries.is_empty() {
        return Ok(None);
    }
    let cluster_id = state.rules().cluster_id();
    let outcome = resolve(
        cluster_id,
        &tx_id,
        &state.open_requests(&tx_id),
        &state.views_of(&tx_id),
    );
    let submitted = state
        .ballots()
        .filter(|it| it.state == BallotState::Submitted);
    Ok(Some(Found {
        tries,
        outcome,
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
