//! Makes a client's decline belong to the id, and not only to one value.
//!
//! A job that repeats a payment with a slightly different amount, or on another account, would
//! otherwise pass the decline unseen. Withdrawals and the declines of rules and programs do not
//! spread, because a dishonest trustee could then block an id by requesting a wrong value first.

use quorate_protocol::wire::RequestAct;
use quorate_protocol::{TxId, reasons};

use crate::api::{Caller, Consent, IdDecline, Reject, is_program};
use crate::engine::Engine;

/// The most declines that are kept for one id. The latest ones stay.
const MOST_DECLINES: usize = 16;

impl Engine {
    /// The declines of this trustee's clients under an id, except those of the request with this
    /// digest. They include the declines on the trustee's other accounts.
    pub fn other_declines(&self, tx_id: &TxId, digest: &[u8]) -> Vec<IdDecline> {
        let mut all = self.id_declines(tx_id).all;
        // A give-up has no digest. On its own account, the gate obeys it directly.
        all.retain(|decline| decline.digest != digest && !decline.digest.is_empty());
        if let Some(claimed) = &self.gate.claimed {
            all.extend(claimed.declines_elsewhere(tx_id));
        }
        all
    }

    /// Records the standing declines of a request under its id.
    pub(super) fn keep_id_declines(&mut self, tx_id: &TxId, consent: &Consent) {
        let stops = consent.standing_stops();
        let by_clients =
            stops.filter(|stop| stop.act() == RequestAct::Decline && !is_program(&stop.caller));
        for stop in by_clients {
            let decline = IdDecline {
                digest: consent.digest.clone(),
                caller: stop.caller.clone(),
                reason: stop.reason.clone(),
                account: String::new(),
            };
            let mut declines = self.id_declines(tx_id);
            if declines.all.contains(&decline) {
                continue;
            }
            let all = &mut declines.all;
            all.retain(|known| known.digest != decline.digest || known.caller != decline.caller);
            all.push(decline);
            all.drain(..all.len().saturating_sub(MOST_DECLINES));
            self.set_id_declines(tx_id, declines);
        }
    }

    /// Records a give-up as a decline of all values, so that the trustee's other accounts leave the id
    /// to a person. It may have been refunded.
    pub(crate) fn spread_give_up(&mut self, tx_id: &TxId) {
        let give_up = IdDecline {
            caller: "an operator".to_owned(),
            reason: "it was given up for good, and may have been refunded".to_owned(),
            ..IdDecline::default()
        };
        let mut declines = self.id_declines(tx_id);
        if !declines.all.contains(&give_up) {
            declines.all.push(give_up);
            self.set_id_declines(tx_id, declines);
        }
    }

    /// Takes [`Self::spread_give_up`] back.
    pub(crate) fn forget_spread_give_up(&mut self, tx_id: &TxId) {
        self.forget_id_declines(tx_id, &[]);
    }

    /// Forgets the declines of a request that this trustee approves after all.
    pub(super) fn forget_id_declines(&mut self, tx_id: &TxId, digest: &[u8]) {
        let mut declines = self.id_declines(tx_id);
        let count = declines.all.len();
        declines.all.retain(|decline| decline.digest != digest);
        if declines.all.len() < count {
            self.set_id_declines(tx_id, declines);
        }
    }

    /// Refuses a client's approval or direct vote, unless that client has made or read the declines
    /// of other values.
    pub(crate) fn check_other_declines(
        &self,
        tx_id: &TxId,
        digest: &[u8],
        client: &Caller,
    ) -> Result<(), Reject> {
        let declines = self.other_declines(tx_id, digest);
        if client.seen_declines >= declines.len() {
            return Ok(());
        }
        let is_unseen =
            |decline: &&IdDecline| decline.caller.is_empty() || decline.caller != client.name;
        let Some(unseen) = declines.iter().find(is_unseen) else {
            return Ok(());
        };
        Err(Reject::Policy {
            reason: reasons::OTHER_VALUE_DECLINED,
            why: format!(
                "{}. Only that caller, or a person who has read this in the review of a request, \
                 can approve {tx_id}",
                unseen.words()
            ),
        })
    }

    /// Why no rule and no callback may approve a request, if that is so. A watcher still may,
    /// because it has verified the deposit itself.
    pub(super) fn lacks_reviewer(&self, tx_id: &TxId, consent: &Consent) -> Option<String> {
        if consent.has_person() || consent.has_watcher() {
            return None;
        }
        let requested = self.state.requested(tx_id);
        let request = requested.and_then(|requested| requested.of_digest(&consent.digest))?;
        if self.has_lost_its_requester(tx_id, request) {
            let requester = &request.by;
            return Some(format!(
                "its requester {requester} was removed or has lost its keys"
            ));
        }
        // A correction is often approved first, and the wrong value is declined afterwards.
        let approval = self.approvals.approved.get(tx_id);
        if approval.is_some_and(|approval| approval.digest == request.digest) {
            return None;
        }
        let declines = self.other_declines(tx_id, &request.digest);
        declines.last().map(IdDecline::words)
    }
}
