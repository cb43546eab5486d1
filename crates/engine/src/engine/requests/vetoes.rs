//! Makes a person's decline or withdrawal outlast its request.
//!
//! The requester decides when a request ends, and can make the same request again. So a veto belongs
//! to the digest, which covers the id and the value. It is part of the request's [`Consent`] while
//! the request is open, and otherwise only on disk, so that memory does not grow with history.

use std::sync::Arc;

use quorate_protocol::TxId;
use quorate_protocol::request::{Request, Requested};
use quorate_protocol::statement::RequestBody;
use quorate_protocol::wire::RequestAct;

use super::consent::is_program;
use crate::api::{Consent, Consents, Now, Record, Veto};
use crate::engine::Engine;

/// Reads [`Record::Veto`] from the journal.
pub trait StoredVetoes: Send + Sync {
    /// The veto for a digest, according to all records up to the last [`Engine::finish`]. If the
    /// journal cannot be read, the answer must be a veto.
    fn find(&self, digest: &[u8]) -> Option<Veto>;
}

impl Consent {
    /// Whether a person may have declined or withdrawn, and the trustee has not approved since. A
    /// callback's decline does not last, because the callback is asked about each new request.
    pub(crate) fn has_lasting_veto(&self) -> bool {
        let is_overruled = self.overruled && self.has_person();
        self.vetoed && !is_overruled && !self.decliner.as_deref().is_some_and(is_program)
    }

    /// Notes a client's decline or withdrawal.
    pub(crate) fn veto(&mut self, said: &RequestBody, client: String) {
        if !(is_program(&client) && self.has_lasting_veto()) {
            self.decliner = (said.act == RequestAct::Decline).then_some(client);
            self.reason.clone_from(&said.memo);
        }
        (self.approvers, self.vetoed, self.overruled) = (Vec::new(), true, false);
        self.doubt = None;
    }

    /// Sets a veto that lasts like a person's withdrawal.
    pub(crate) fn leave_to_person(&mut self, doubt: Option<&str>) {
        (self.approvers, self.vetoed, self.overruled) = (Vec::new(), true, false);
        self.decliner.take_if(|it| is_program(it));
        self.doubt = doubt.map(str::to_owned);
    }

    /// Why the node has left the request to a person, until a person answers.
    pub(crate) fn open_doubt(&self) -> Option<&str> {
        self.doubt.as_deref().filter(|_| self.needs_person())
    }
}

impl Engine {
    /// Makes the engine read the vetoes of ended requests from the journal, instead of from memory.
    #[must_use]
    pub fn reading_vetoes(mut self, stored: Arc<dyn StoredVetoes>) -> Self {
        self.gate.vetoes = Some(stored);
        self
    }

    /// The time before which the journal may lack vetoes, if it was ever lost or restored.
    pub fn outdated_ms(&self) -> Option<u64> {
        self.gate.kept.outdated_ms
    }

    /// Whether the journal may have lost what happened at this time.
    pub(crate) fn predates_loss(&self, time_ms: u64) -> bool {
        self.outdated_ms().is_some_and(|lost_ms| time_ms < lost_ms)
    }

    /// Whether this trustee had other keys in an earlier epoch.
    pub(crate) fn had_other_keys(&self) -> bool {
        let (own, rules) = (&self.config.node_id, self.state.rules());
        rules.is_member(own)
            && rules
                .history()
                .any(|it| it.is_member(own) && !it.keeps(rules, own))
    }

    /// Marks the requests whose maker or whose decline may have been lost with the journal.
    pub(super) fn note_losses(&self, requested: &Requested, consents: &mut Consents) {
        for request in requested
            .all
            .iter()
            .filter(|it| self.predates_loss(it.opened_ms))
        {
            let is_kept =
                |it: &Consent| it.digest == request.digest && it.expires_ms == request.expires_ms;
            let is_lost = !consents.each.iter().any(is_kept);
            if is_lost && request.by == self.config.node_id {
                let consent = consents.of(request.digest, request.expires_ms);
                (consent.maker, consent.lacks_maker) = (None, true);
            }
            // The log has dropped the answers of the earlier keys.
            if self.had_other_keys() {
                let consent = consents.of(request.digest, request.expires_ms);
                if !consent.vetoed && !consent.has_person() {
                    consent.leave_to_person(Some(
                        "this trustee may have declined it before its keys were replaced",
                    ));
                }
            }
        }
    }

    /// The undecided requests that the node has left to a person, each with the reason.
    pub fn left_to_people(&self) -> impl Iterator<Item = (&TxId, &str)> {
        self.gate.kept.consents.iter().filter_map(|(tx_id, all)| {
            let why = all.each.iter().find_map(Consent::open_doubt)?;
            let is_open = self.state.requested(tx_id).is_some() && !self.state.is_used(tx_id);
            (is_open && self.enforces()).then_some((tx_id, why))
        })
    }

    /// Identifies the decline or withdrawal that no person has answered with an approval yet.
    pub fn last_veto(&self, tx_id: &TxId, request: &Request) -> Option<u64> {
        self.consent(tx_id, request)
            .needs_person()
            .then(|| self.consents(tx_id).counter)
    }

    fn keep_veto(&mut self, digest: Vec<u8>, veto: Option<Veto>) {
        self.gate.kept.vetoes.insert(digest.clone(), veto.clone());
        self.persist(Record::Veto { digest, veto });
    }

    /// Forgets the vetoes that the journal is about to have.
    pub(crate) fn forget_stored_vetoes(&mut self) {
        if self.gate.vetoes.is_some() {
            self.gate.kept.vetoes.clear();
        }
    }

    /// Stores the veto of a request that has ended.
    pub(crate) fn store_veto(&mut self, tx_id: &TxId, ended: Consent) {
        if ended.has_lasting_veto() && !self.state.is_used(tx_id) {
            let (decliner, reason) = (ended.decliner, ended.reason);
            self.keep_veto(ended.digest, Some(Veto { decliner, reason }));
        }
    }

    /// Brings the vetoes for the open requests of an id into their consents.
    pub(crate) fn recall_vetoes(&mut self, tx_id: &TxId) {
        let Some(requested) = self.state.requested(tx_id).cloned() else {
            return;
        };
        for request in &requested.all {
            let (digest, mut consents) = (&request.digest[..], self.consents(tx_id));
            let consent = consents.of(request.digest, request.expires_ms);
            let stored = match self.gate.kept.vetoes.get(digest) {
                Some(recent) => recent.clone(),
                None => self.gate.vetoes.as_ref().and_then(|it| it.find(digest)),
            };
            if let Some(Veto { decliner, reason }) = &stored {
                (consent.decliner, consent.reason) = (decliner.clone(), reason.clone());
                consent.vetoed = true;
            }
            if !consent.has_lasting_veto() {
                continue;
            }
            // After a lost disk or an upgrade, only the replicated log has the decline or its reason.
            if let Some(answer) = request.answers.get(&self.config.node_id)
                && answer.act == RequestAct::Decline
                && !self.is_answering(tx_id)
            {
                consent.decliner.get_or_insert_default();
                consent.reason.clone_from(&answer.reason);
            }
            self.keep_consents(tx_id, Some(consents));
            if stored.is_some() {
                self.keep_veto(digest.to_vec(), None);
            }
        }
    }

    /// Signs a person's decline again for a new request, so that all trustees see it.
    pub(crate) fn repeat_decline(&mut self, now: Now, tx_id: &TxId, requested: &Requested) {
        for request in &requested.all {
            if request.answers.contains_key(&self.config.node_id) || self.is_answering(tx_id) {
                continue;
            }
            let consent = self.consent(tx_id, request);
            if consent.has_lasting_veto() && consent.decliner.is_some() {
                let (id, value) = (tx_id.clone(), request.value.clone());
                let mut said = RequestBody::new(RequestAct::Decline, id, value, request.expires_ms);
                said.memo = consent.reason;
                // A refusal means that this trustee is banned, so that its answer would not count.
                let _ = self.say_request(now, said, self.consents(tx_id));
            }
        }
    }
}
