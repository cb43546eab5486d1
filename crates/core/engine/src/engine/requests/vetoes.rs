//! Makes a person's decline or withdrawal outlast its request.
//!
//! The requester decides when a request ends, and can make the same request again. So a veto belongs
//! to the digest, which covers the id and the value. It is part of the request's [`Consent`] while
//! the request is open, and otherwise only on disk, so that memory does not grow with history.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_protocol::TxId;
use quorate_protocol::request::Request;
use quorate_protocol::wire::Stop;

use crate::api::{Consent, IdDeclines, Record, Veto};
use crate::engine::Engine;

/// Reads the records from the journal that grow with history, and that no ballot looks up.
pub trait StoredVetoes: Send + Sync {
    /// The veto for a digest, according to all records up to the last [`Engine::finish`]. If the
    /// journal cannot be read, the answer must be a veto.
    fn find(&self, digest: &[u8]) -> Option<Veto>;

    /// The same for [`Record::Ended`]. If the journal cannot be read, the answer must be 0.
    fn marks_at_end(&self, digest: &[u8]) -> Option<u64>;

    /// The same for [`Record::Declined`]. If the journal cannot be read, the answer must be 1.
    fn declined_revision(&self, digest: &[u8]) -> Option<u64>;

    /// The same for [`Record::IdDeclines`]. If the journal cannot be read, the answer must be a decline.
    fn id_declines(&self, tx_id: &TxId) -> IdDeclines;

    /// The second and later tries of an id whose [`Record::Outcome`] is a decision. Returns `None` if
    /// the journal cannot be read.
    fn decided_tries(&self, tx_id: &TxId) -> Option<Vec<TxId>>;
}

/// The journal's vetoes and ends of requests, together with those that the journal is about to have.
pub(crate) struct Vetoes {
    stored: Arc<dyn StoredVetoes>,
    unstored_vetoes: BTreeMap<Vec<u8>, Option<Veto>>,
    unstored_ends: BTreeMap<Vec<u8>, u64>,
    unstored_declined: BTreeMap<Vec<u8>, u64>,
    unstored_id_declines: BTreeMap<TxId, IdDeclines>,
}

impl Vetoes {
    pub(crate) fn new(stored: Arc<dyn StoredVetoes>) -> Self {
        Self {
            stored,
            unstored_vetoes: BTreeMap::new(),
            unstored_ends: BTreeMap::new(),
            unstored_declined: BTreeMap::new(),
            unstored_id_declines: BTreeMap::new(),
        }
    }

    /// Forgets the records that the driver is about to store.
    pub(crate) fn forget_unstored(&mut self) {
        self.unstored_vetoes.clear();
        self.unstored_ends.clear();
        self.unstored_declined.clear();
        self.unstored_id_declines.clear();
    }
}

/// Where the veto is stored that covers only this request, and no later one for its id and value.
fn key_of_one(request: &Request) -> Vec<u8> {
    let mut hasher = blake3::Hasher::new_derive_key("quorate veto of one request");
    hasher.update(&request.digest);
    hasher.update(&request.expires_ms.to_be_bytes());
    hasher.finalize().as_bytes().to_vec()
}

impl Engine {
    /// The undecided requests that the node has left to a person, each with the reason.
    pub fn left_to_people(&self) -> impl Iterator<Item = (&TxId, &str)> {
        self.gate.kept.consents.iter().filter_map(|(tx_id, all)| {
            let why = all.each.iter().find_map(Consent::open_doubt)?;
            let is_open = self.state.requested(tx_id).is_some() && !self.state.is_used(tx_id);
            if !is_open || !self.enforces() {
                return None;
            }
            Some((tx_id, why))
        })
    }

    fn keep_veto(&mut self, digest: Vec<u8>, veto: Option<Veto>) {
        self.gate.changed_consents += 1;
        self.gate
            .vetoes
            .unstored_vetoes
            .insert(digest.clone(), veto.clone());
        self.persist(Record::Veto { digest, veto });
    }

    fn stored_veto(&self, digest: &[u8]) -> Option<Veto> {
        match self.gate.vetoes.unstored_vetoes.get(digest) {
            Some(recent) => recent.clone(),
            None => self.gate.vetoes.stored.find(digest),
        }
    }

    pub(super) fn keep_end(&mut self, digest: Vec<u8>, marks: u64) {
        self.gate.vetoes.unstored_ends.insert(digest.clone(), marks);
        self.persist(Record::Ended { digest, marks });
    }

    pub(super) fn marks_at_end(&self, digest: &[u8]) -> Option<u64> {
        match self.gate.vetoes.unstored_ends.get(digest) {
            Some(recent) => Some(*recent),
            None => self.gate.vetoes.stored.marks_at_end(digest),
        }
    }

    /// A node reads a part of its log again at each start, so an earlier revision changes nothing.
    pub(super) fn keep_declined(&mut self, digest: &[u8], revision: u64) {
        if self.declined_revision(digest) < Some(revision) {
            let digest = digest.to_vec();
            let unstored = &mut self.gate.vetoes.unstored_declined;
            unstored.insert(digest.clone(), revision);
            self.persist(Record::Declined { digest, revision });
        }
    }

    pub(super) fn declined_revision(&self, digest: &[u8]) -> Option<u64> {
        match self.gate.vetoes.unstored_declined.get(digest) {
            Some(recent) => Some(*recent),
            None => self.gate.vetoes.stored.declined_revision(digest),
        }
    }

    pub(super) fn set_id_declines(&mut self, tx_id: &TxId, declines: IdDeclines) {
        let tx_id = tx_id.clone();
        let unstored = &mut self.gate.vetoes.unstored_id_declines;
        unstored.insert(tx_id.clone(), declines.clone());
        self.persist(Record::IdDeclines { tx_id, declines });
    }

    pub(super) fn id_declines(&self, tx_id: &TxId) -> IdDeclines {
        match self.gate.vetoes.unstored_id_declines.get(tx_id) {
            Some(recent) => recent.clone(),
            None => self.gate.vetoes.stored.id_declines(tx_id),
        }
    }

    pub(crate) fn decided_tries(&self, tx_id: &TxId) -> Option<Vec<TxId>> {
        self.gate.vetoes.stored.decided_tries(tx_id)
    }

    /// Ends a stop that was recovered from the replicated log, because the log goes on to show that
    /// the trustee has approved. The doubt that came with the stop stays.
    pub(super) fn forget_recovered_stop(&mut self, digest: &[u8]) {
        if let Some(mut veto) = self.stored_veto(digest)
            && veto.doubt.is_some()
        {
            veto.stops.retain(|stop| !stop.caller.is_empty());
            self.keep_veto(digest.to_vec(), Some(veto));
        }
    }

    /// All that is known against an id and a value, whether or not a request for them is open.
    pub(crate) fn vetoes_of(&self, tx_id: &TxId, digest: &[u8]) -> Consent {
        let mut each = self.consents(tx_id).each.into_iter();
        let mut consent = each
            .find(|consent| consent.digest == digest)
            .unwrap_or_default();
        if let Some(veto) = self.stored_veto(digest) {
            consent.inherit(veto);
        }
        consent
    }

    /// Stores the veto of a request that is not open, beside any that is stored already.
    pub(crate) fn store_veto(&mut self, tx_id: &TxId, ended: Consent) {
        if let Some(veto) = ended.lasting_veto()
            && !self.state.is_settled(tx_id)
        {
            let mut merged = Consent::default();
            for veto in self.stored_veto(&ended.digest).into_iter().chain([veto]) {
                merged.inherit(veto);
            }
            self.keep_veto(ended.digest, merged.lasting_veto());
        }
    }

    /// Remembers a cancellation beyond the end of its request, because a store that is rolled back
    /// can bring that very request back.
    pub(super) fn store_cancellation(&mut self, request: &Request, stop: Stop) {
        let veto = Veto {
            stops: vec![stop],
            ..Veto::default()
        };
        self.keep_veto(key_of_one(request), Some(veto));
    }

    fn recall_cancellation(&mut self, tx_id: &TxId, request: &Request) {
        let kept = self.gate.kept.consents.get(tx_id);
        let is_known = kept.iter().flat_map(|all| &all.each).any(|consent| {
            consent.digest == request.digest && consent.expires_ms == request.expires_ms
        });
        if !is_known && let Some(veto) = self.stored_veto(&key_of_one(request)) {
            let mut consents = self.consents(tx_id);
            consents
                .of(request.digest, request.expires_ms)
                .inherit(veto);
            self.keep_consents(tx_id, Some(consents));
        }
    }

    /// Brings the vetoes for the open requests of an id into their consents.
    pub(crate) fn recall_vetoes(&mut self, tx_id: &TxId) {
        let Some(requested) = self.state.requested(tx_id).cloned() else {
            return;
        };
        for request in &requested.all {
            self.recall_cancellation(tx_id, request);
            self.doubt_repetition(tx_id, request);
            let mut consents = self.consents(tx_id);
            let consent = consents.of(request.digest, request.expires_ms);
            if let Some(veto) = self.stored_veto(&request.digest) {
                consent.inherit(veto);
                // The consent is stored before the veto is deleted, so that a crash cannot lose
                // both.
                self.keep_consents(tx_id, Some(consents));
                self.keep_veto(request.digest.to_vec(), None);
            } else if consent.lasting_veto().is_some() {
                // After a lost disk, only the replicated log has the veto so far.
                self.keep_consents(tx_id, Some(consents));
            }
            // A pause can have brought a decline back, and an earlier release has not spread any.
            self.keep_id_declines(tx_id, &self.consent(tx_id, request));
            self.doubt_declined(tx_id, request);
        }
    }
}
