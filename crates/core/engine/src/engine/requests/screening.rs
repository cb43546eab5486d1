//! Holds an approval without a person back until the node has assessed the payment.
//!
//! Rules, watchers and callbacks all approve through this gate. The findings need the address book
//! and the chain, so the driver reports them with [`crate::Event::Screened`].

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::TxId;
use quorate_protocol::message::Message;
use quorate_protocol::request::{Request, Requested};

use crate::api::{Consent, Now, Screening};
use crate::engine::Engine;

/// The id and the digest of a request.
type Key = (TxId, Vec<u8>);

#[derive(Default)]
pub(crate) struct Screenings {
    is_required: bool,
    wanted: BTreeSet<Key>,
    found: BTreeMap<Key, Screening>,
}

impl Screenings {
    /// Asks for everything again, because the address book may have changed.
    pub(crate) fn repeat(&mut self) {
        self.wanted.extend(self.found.keys().cloned());
    }

    /// Forgets the requests of an id that have ended.
    pub(crate) fn tidy(&mut self, tx_id: &TxId, open: &Requested) {
        let all = (tx_id.clone(), Vec::new())..=(tx_id.clone(), vec![0xff; 32]);
        let has_ended = |it: &Key| open.of_digest(&it.1).is_none();
        self.wanted
            .extract_if(all.clone(), has_ended)
            .for_each(drop);
        self.found
            .extract_if(all, |it, _| has_ended(it))
            .for_each(drop);
    }

    /// Forgets a request that will not be approved without a person.
    pub(crate) fn forget(&mut self, tx_id: &TxId, consent: &Consent) {
        self.found.remove(&(tx_id.clone(), consent.digest.clone()));
    }

    /// Whether an approval must wait for its screening, which is then asked for.
    pub(crate) fn awaits(&mut self, tx_id: &TxId, consent: &Consent) -> bool {
        if !self.is_required || consent.has_person() {
            return false;
        }
        let key = (tx_id.clone(), consent.digest.clone());
        if !self.found.contains_key(&key) {
            self.wanted.insert(key.clone());
        }
        self.wanted.contains(&key)
    }

    /// The finding because of which only a person may approve.
    pub(crate) fn hold(&self, tx_id: &TxId, consent: &Consent) -> Option<&Message> {
        match self.found.get(&(tx_id.clone(), consent.digest.clone()))? {
            Screening::Held(why) => Some(why),
            Screening::Passed | Screening::Unchecked | Screening::Failing(_) => None,
        }
    }

    /// Why the simulation fails that the approval waits for.
    pub(crate) fn failure(&self, tx_id: &TxId, consent: &Consent) -> Option<&str> {
        match self.found.get(&(tx_id.clone(), consent.digest.clone()))? {
            Screening::Failing(why) => Some(why),
            Screening::Passed | Screening::Unchecked | Screening::Held(_) => None,
        }
    }

    /// Whether a request is approved without a person.
    pub(crate) fn lets_pass(&self, tx_id: &TxId, digest: &[u8]) -> bool {
        matches!(
            self.found.get(&(tx_id.clone(), digest.to_vec())),
            Some(Screening::Passed | Screening::Unchecked)
        )
    }
}

impl Engine {
    /// Makes approvals without a person wait for [`crate::Event::Screened`].
    #[must_use]
    pub fn screening(mut self) -> Self {
        self.gate.screenings.is_required = true;
        self
    }

    fn request_at<'a>(&'a self, (tx_id, digest): &'a Key) -> Option<(&'a TxId, &'a Request)> {
        Some((tx_id, self.state.requested(tx_id)?.of_digest(digest)?))
    }

    /// The requests that wait for their screening.
    pub fn unscreened(&self) -> impl Iterator<Item = (&TxId, &Request)> {
        let all = self.gate.screenings.wanted.iter();
        all.filter_map(|it| self.request_at(it))
    }

    /// The undecided requests that have not passed their screening.
    pub fn doubted(&self) -> impl Iterator<Item = ((&TxId, &Request), &Screening)> {
        let all = self.gate.screenings.found.iter();
        all.filter(|(key, it)| {
            **it != Screening::Passed && self.enforces() && !self.state.is_used(&key.0)
        })
        .filter_map(|(key, it)| Some((self.request_at(key)?, it)))
    }

    pub(crate) fn set_screened(&mut self, now: Now, all: Vec<(TxId, Vec<u8>, Screening)>) {
        for (tx_id, digest, found) in all {
            let (own, key) = (&mut self.gate.screenings, (tx_id.clone(), digest.clone()));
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
