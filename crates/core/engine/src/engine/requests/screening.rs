//! Holds an approval without a person back until the node has assessed the payment.
//!
//! The gate applies this to rules, watchers and callbacks alike. The findings need the address book
//! and the chain, so the driver reports them with [`crate::Event::Screened`].

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::TxId;
use quorate_protocol::message::Message;
use quorate_protocol::request::{Request, Requested};

use crate::api::{Consent, Now, ScreenedRequest, Screening};
use crate::engine::Engine;

/// An undecided request that has not passed its screening.
#[derive(Clone, Copy, Debug)]
pub struct DoubtedRequest<'a> {
    /// The id of the request.
    pub tx_id: &'a TxId,
    /// The request, as the replicated log shows it.
    pub request: &'a Request,
    /// The result of its last screening.
    pub screening: &'a Screening,
}

/// Names a request. The id comes first, so that the requests of one id form a range.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct RequestKey {
    tx_id: TxId,
    digest: Vec<u8>,
}

impl RequestKey {
    fn new(tx_id: &TxId, digest: &[u8]) -> Self {
        Self {
            tx_id: tx_id.clone(),
            digest: digest.to_vec(),
        }
    }
}

#[derive(Default)]
pub(crate) struct Screenings {
    wanted: BTreeSet<RequestKey>,
    found: BTreeMap<RequestKey, Screening>,
}

impl Screenings {
    /// Asks for everything again, because the address book may have changed.
    pub(crate) fn repeat(&mut self) {
        self.wanted.extend(self.found.keys().cloned());
    }

    /// Forgets the requests of an id that have ended.
    pub(crate) fn tidy(&mut self, tx_id: &TxId, open: &Requested) {
        let all = RequestKey::new(tx_id, &[])..=RequestKey::new(tx_id, &[0xff; 32]);
        let has_ended = |key: &RequestKey| open.of_digest(&key.digest).is_none();
        self.wanted
            .extract_if(all.clone(), has_ended)
            .for_each(drop);
        self.found
            .extract_if(all, |key, _| has_ended(key))
            .for_each(drop);
    }

    /// Forgets a request that will not be approved without a person.
    pub(crate) fn forget(&mut self, tx_id: &TxId, consent: &Consent) {
        self.found.remove(&RequestKey::new(tx_id, &consent.digest));
    }

    /// Whether an approval must wait for its screening, which is then asked for.
    pub(crate) fn awaits(&mut self, tx_id: &TxId, consent: &Consent) -> bool {
        if consent.has_person() {
            return false;
        }
        let key = RequestKey::new(tx_id, &consent.digest);
        if !self.found.contains_key(&key) {
            self.wanted.insert(key.clone());
        }
        self.wanted.contains(&key)
    }

    /// The finding because of which only a person may approve.
    pub(crate) fn hold(&self, tx_id: &TxId, consent: &Consent) -> Option<&Message> {
        match self.found.get(&RequestKey::new(tx_id, &consent.digest))? {
            Screening::Held(why) => Some(why),
            Screening::Passed | Screening::Unchecked | Screening::Failing(_) => None,
        }
    }

    /// Why the simulation fails that the approval waits for.
    pub(crate) fn failure(&self, tx_id: &TxId, consent: &Consent) -> Option<&str> {
        match self.found.get(&RequestKey::new(tx_id, &consent.digest))? {
            Screening::Failing(why) => Some(why),
            Screening::Passed | Screening::Unchecked | Screening::Held(_) => None,
        }
    }

    /// Whether a request is approved without a person.
    pub(crate) fn lets_pass(&self, tx_id: &TxId, digest: &[u8]) -> bool {
        matches!(
            self.found.get(&RequestKey::new(tx_id, digest)),
            Some(Screening::Passed | Screening::Unchecked)
        )
    }
}

impl Engine {
    fn request_at(&self, key: &RequestKey) -> Option<&Request> {
        self.state.requested(&key.tx_id)?.of_digest(&key.digest)
    }

    /// The requests that wait for their screening.
    pub fn unscreened(&self) -> impl Iterator<Item = (&TxId, &Request)> {
        let all = self.gate.screenings.wanted.iter();
        all.filter_map(|key| Some((&key.tx_id, self.request_at(key)?)))
    }

    /// The undecided requests that have not passed their screening.
    pub fn doubted(&self) -> impl Iterator<Item = DoubtedRequest<'_>> {
        let all = self.gate.screenings.found.iter();
        all.filter(|(key, screening)| {
            **screening != Screening::Passed && self.enforces() && !self.state.is_used(&key.tx_id)
        })
        .filter_map(|(key, screening)| {
            Some(DoubtedRequest {
                tx_id: &key.tx_id,
                request: self.request_at(key)?,
                screening,
            })
        })
    }

    pub(crate) fn set_screened(&mut self, now: Now, all: Vec<ScreenedRequest>) {
        for ScreenedRequest {
            tx_id,
            digest,
            screening: found,
        } in all
        {
            let own = &mut self.gate.screenings;
            let key = RequestKey::new(&tx_id, &digest);
            own.wanted.remove(&key);
            let was_held = matches!(
                own.found.get(&key),
                Some(Screening::Held(_) | Screening::Failing(_))
            );
            let is_news = !was_held && matches!(found, Screening::Held(_) | Screening::Failing(_));
            // An endpoint that fails must not end a hold.
            if !was_held || found != Screening::Unchecked {
                own.found.insert(key, found);
            }
            if is_news {
                self.rule_on(now, "approval", &tx_id, &digest);
            }
            self.revisit(now, &tx_id);
        }
    }
}
