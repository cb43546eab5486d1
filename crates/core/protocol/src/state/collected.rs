//! Collects the ballots that ended a day ago. A collected ballot accepts no more statements, except
//! that t members can observe that the chain has undone its result. It then returns by row 13.

use std::sync::Arc;

use super::moves::not_before;
use super::step::{Effect, OpContext, tx_id, unproven};
use super::{LogState, RETENTION_MS, Refusal, WITH_TRUE_RESULTS};
use crate::ballot::{Ballot, is_final};
use crate::ids::TxId;
use crate::wire::board_event::Event;
use crate::wire::{self, CollectOp, Collected};

/// What is kept of a collected ballot.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Remains {
    /// How clients last saw it.
    pub(super) view: wire::Ballot,
    /// The ballot itself, if it has a result on a chain.
    pub(super) ballot: Option<Arc<Ballot>>,
}

impl LogState {
    /// A ballot that observations can still change, even if it was collected.
    pub fn observable(&self, tx_id: &TxId) -> Option<&Ballot> {
        self.ballot(tx_id).or_else(|| {
            let kept = self.ballots.remains(tx_id)?.ballot.as_deref();
            // Older nodes cannot undo a collected ballot, and would derive a different state.
            if self.protocol < WITH_TRUE_RESULTS {
                return None;
            }
            kept
        })
    }

    /// The latest CONFIRMED and the latest FAILED ballot that were collected. A chain that undoes
    /// an older result undoes these too, so nodes need to watch no others.
    pub fn last_collected(&self) -> impl Iterator<Item = &Ballot> {
        let nonces = self.last_collected.values();
        nonces.filter_map(|nonce| self.observable(self.reserved_for(*nonce)?))
    }

    pub(super) fn collect(
        &mut self,
        op: &CollectOp,
        step: &mut OpContext<'_>,
    ) -> Result<Effect, Refusal> {
        let tx_id = tx_id(&op.tx_id)?;
        if self.collected(&tx_id).is_some() {
            return Ok(Effect::None);
        }
        let ballot = self.known_ballot(&tx_id)?;
        let state = ballot.state;
        if !is_final(state) {
            return unproven("only a ballot that has ended can be collected");
        }
        not_before(ballot.since_ms.saturating_add(RETENTION_MS), step)?;
        let nonce = ballot.observed.as_ref().map(|seen| seen.nonce);
        if let Some(nonce) = nonce {
            let last = self.last_collected.entry(state).or_default();
            *last = nonce.max(*last);
        }
        let view = self.view_to_keep(&tx_id);
        let removed = self.ballots.remove(&tx_id);
        // The chain can undo a result of any age, and the ballot must then be sent again.
        let ballot = if nonce.is_some() { removed } else { None };
        self.ballots
            .collected
            .insert(tx_id.clone(), Remains { view, ballot }.into());
        step.event(
            Some(&tx_id),
            Event::Collected(Collected {
                state: state.into(),
            }),
        );
        Ok(Effect::Changed)
    }
}
