//! Accepts, obeys and publishes the stops of this trustee's callers.
//!
//! A stop takes effect in the journal, which needs no key, no peer and no right clock. The node
//! publishes it whenever the replicated log differs from the journal, so it also does after a restart.

use quorate_protocol::request::{Request, RequestError, Requested};
use quorate_protocol::statement::{RequestBody, request_digest};
use quorate_protocol::wire::{RequestAct, Stop};
use quorate_protocol::{TxId, reasons};

use crate::api::{Consent, Now, Reject, is_program};
use crate::engine::Engine;

/// Says who has stopped a payment, and why.
pub(super) fn stop_words(stop: &Stop) -> String {
    let who = match stop.caller.as_str() {
        "" => "somebody at this trustee",
        caller => caller,
    };
    match (stop.act(), stop.reason.as_str()) {
        (RequestAct::Decline, "") => format!("{who} has declined it"),
        (RequestAct::Decline, reason) => format!("{who} has declined it (\"{reason}\")"),
        (RequestAct::Cancel, _) => format!("{who} has asked to cancel it"),
        _ => format!("{who} has withdrawn this trustee's approval"),
    }
}

/// Refuses an approval or a vote if any of these stops is in its way.
pub(crate) fn refuse_for<'a>(
    tx_id: &TxId,
    stops: impl Iterator<Item = &'a Stop>,
) -> Result<(), Reject> {
    let words = Vec::from_iter(stops.map(stop_words));
    if words.is_empty() {
        return Ok(());
    }
    Err(Reject::Policy {
        reason: reasons::DECLINED,
        why: format!(
            "{tx_id} stays stopped, because {}. Only whoever has stopped a payment, or somebody \
             who has reviewed that stop and overrules it, can approve the payment",
            words.join(", and ")
        ),
    })
}

/// The answer with which the trustee shows its standing stops. A decline outweighs a withdrawal.
fn answer_for(tx_id: &TxId, request: &Request, consent: &Consent) -> RequestBody {
    let value = request.value.clone();
    let mut said = RequestBody::new(
        RequestAct::Withdraw,
        tx_id.clone(),
        value,
        request.expires_ms,
    );
    if let Some(decline) = consent.latest_stop(RequestAct::Decline) {
        said.act = RequestAct::Decline;
        said.memo.clone_from(&decline.reason);
    }
    said
}

impl Engine {
    /// Makes a stop durable, and publishes it if the node can.
    ///
    /// # Errors
    /// [`RequestError::Unknown`] if no such request is open. The stop then waits for that request.
    pub(crate) fn accept_stop(
        &mut self,
        now: Now,
        tx_id: &TxId,
        digest: [u8; 32],
        mut stop: Stop,
    ) -> Result<(), Reject> {
        stop.id = now.wall_ms;
        // The approval and the waiting votes go first, so that the stop also holds if its request
        // is unknown or nothing can be signed.
        self.drop_approval_of(tx_id, digest);
        let requested = self.state.requested(tx_id).cloned().unwrap_or_default();
        if let Err(refusal) = refuse_for(tx_id, std::iter::once(&stop)) {
            let cluster_id = self.state.rules().cluster_id();
            self.refuse_waiting_votes(tx_id, |_, value| {
                (request_digest(cluster_id, tx_id, value) == digest).then(|| refusal.clone())
            });
        }
        let Some(request) = requested.of_digest(&digest) else {
            let mut unseen = Consent {
                digest: digest.to_vec(),
                ..Consent::default()
            };
            unseen.add_stop(stop);
            self.keep_id_declines(tx_id, &unseen);
            self.store_veto(tx_id, unseen);
            return Err(RequestError::Unknown(tx_id.clone()).into());
        };
        self.recall_vetoes(tx_id);
        let mut consents = self.consents(tx_id);
        let consent = consents.of(digest, request.expires_ms);
        // Any person's approval ends a program's withdrawal. A person's withdrawal stays until that
        // person approves or a colleague overrules it, because a colleague who has not seen it
        // could otherwise approve the payment.
        if is_program(&stop.caller) && stop.act() == RequestAct::Withdraw {
            consent.leave_to_person(&stop_words(&stop));
            self.keep_consents(tx_id, Some(consents));
            self.revisit(now, tx_id);
            return Ok(());
        }
        let is_cancellation = stop.act() == RequestAct::Cancel;
        consent.add_stop(stop.clone());
        self.keep_id_declines(tx_id, consent);
        // A job that knows nothing of an operator's cancellation would get a rule to pay it.
        if is_cancellation && consent.maker.as_deref() != Some(&stop.caller) {
            let why = format!("{} has cancelled an earlier request for it", stop.caller);
            consent.doubt.get_or_insert(why);
        }
        let mut said = answer_for(tx_id, request, consent);
        if is_cancellation {
            self.store_cancellation(request, stop);
            said.act = RequestAct::Cancel;
            said.memo.clear();
        }
        self.keep_consents(tx_id, Some(consents.clone()));
        // The node obeys the stop even if it cannot sign now. `publish_stops` then tries again.
        let _ = self.say_request(now, said, consents);
        Ok(())
    }

    /// The statement that the replicated log still lacks for the standing stops of a request.
    fn owed_for_stops(&self, tx_id: &TxId, request: &Request) -> Option<RequestBody> {
        let own = &self.config.node_id;
        let consent = self.consent(tx_id, request);
        if !consent.is_stopped() || self.state.is_used(tx_id) {
            return None;
        }
        let mut said = answer_for(tx_id, request, &consent);
        let shown = request.answers.get(own);
        if shown.is_none_or(|answer| answer.act != said.act || answer.reason != said.memo) {
            return Some(said);
        }
        consent.latest_stop(RequestAct::Cancel)?;
        said.act = RequestAct::Cancel;
        said.memo.clear();
        // The log refuses to cancel a request that has its nonce.
        if self.state.takes_request(own, &said) != Ok(true) {
            return None;
        }
        Some(said)
    }

    /// Whether this node obeys a stop of which the other trustees may not have heard.
    pub fn has_unpublished_stop(&self, tx_id: &TxId, request: &Request) -> bool {
        if !self.gate.kept.consents.contains_key(tx_id) {
            return false;
        }
        self.owed_for_stops(tx_id, request).is_some()
            || self.is_answering(tx_id) && self.consent(tx_id, request).is_stopped()
    }

    /// Signs the next statement that the stops of an id call for. Its arrival leads here again.
    pub(crate) fn publish_stops(&mut self, now: Now, tx_id: &TxId, requested: &Requested) {
        for request in &requested.all {
            if !self.is_answering(tx_id)
                && let Some(said) = self.owed_for_stops(tx_id, request)
            {
                // A refusal means that this trustee is banned, so that its answer would not count.
                let _ = self.say_request(now, said, self.consents(tx_id));
            }
        }
    }

    /// Whether the node knows that a stop would not reach the replicated log soon.
    pub fn cannot_publish(&self, now: Now) -> bool {
        self.check_live().is_err() || self.back_pressure(now).is_some()
    }

    /// The ids of the stops of a request that nobody has ended, in ascending order.
    pub fn stop_ids(&self, tx_id: &TxId, request: &Request) -> Vec<u64> {
        let consent = self.consent(tx_id, request);
        consent.standing_stops().map(|stop| stop.id).collect()
    }
}
