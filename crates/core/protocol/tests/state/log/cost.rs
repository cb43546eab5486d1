//! Counts the work that applying a segment takes.

use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_protocol::chain_key::ChainAddress;
use quorate_protocol::{Domain, PublicKey, Verifier};

use super::*;

/// Counts how often votes and decisions are verified.
#[derive(Default)]
struct Counting(AtomicUsize);

impl Verifier for Counting {
    fn verify(&self, key: &PublicKey, domain: Domain, statement: &[u8], signature: &[u8]) -> bool {
        if matches!(domain, Domain::Vote | Domain::Decision) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
        FakeVerifier.verify(key, domain, statement, signature)
    }

    fn is_sound_key(&self, key: &PublicKey) -> bool {
        FakeVerifier.is_sound_key(key)
    }

    fn approves(&self, signer: &ChainAddress, message: &[u8], signature: &[u8]) -> bool {
        FakeVerifier.approves(signer, message, signature)
    }
}

impl Log {
    fn verifications(&mut self, said: Vec<Said>) -> usize {
        let segment = self.cluster.segment(0, &self.state.head(), said, self.now);
        let verifier = Counting::default();
        self.state.apply_segment(&segment, &verifier);
        verifier.0.into_inner()
    }
}

#[test]
fn each_vote_and_each_decision_is_verified_once() {
    let mut log = Log::new(5, 4, Options::default().times(300_000, 0, 30_000));
    assert_eq!(log.verifications(log.votes(0..5, 7)), 5);
    assert_eq!(log.verifications(log.decisions(0..4, 7)), 4);
    assert!(log.state.ballot(&tx("a")).unwrap().certificate.is_some());
}

#[test]
fn a_decision_with_a_bad_signature_does_not_complete_a_certificate() {
    let mut log = Log::new(5, 4, Options::default().times(300_000, 0, 30_000));
    log.write(log.votes(0..5, 7));
    let mut decisions = log.decisions(0..4, 7);
    let Said::Decision(last) = &mut decisions[3] else {
        unreachable!()
    };
    last.signature[0] ^= 1;
    assert!(log.write(decisions).is_empty());
    assert_eq!(log.write(log.decisions(0..4, 7)), ["certified", "lease"]);
}
