//! Tests changes of rules (rows 16 and 17).

use prost::Message as _;
use quorate_ethereum_rules::SafeRules as _;
use quorate_protocol::TxId;
use quorate_protocol::proof::{rules_value, verify_rules};
use quorate_protocol::rules::digest_of;
use quorate_protocol::wire::RulesDocument;
use quorate_testkit::CHAINS;

use super::*;

fn log(options: Options) -> Log {
    Log::new(5, 3, options.times(300_000, 0, 30_000))
}

impl Log {
    fn propose(&mut self, document: &[u8]) -> Vec<&'static str> {
        self.now += 1;
        self.write([Said::Proposal(self.cluster.proposal(0, document, self.now))])
    }

    /// Proposes a document, and brings its ballot to its certificate.
    pub(super) fn certify(&mut self, document: &[u8]) -> TxId {
        assert_eq!(self.propose(document), ["proposed"]);
        let id = self.state.proposals().next().unwrap().1.tx_id.clone();
        let (cluster, now, value) = (
            self.cluster.clone(),
            self.now,
            rules_value(digest_of(document)),
        );
        self.write((0..cluster.t()).map(|i| Said::Vote(cluster.vote(i, &id, value.clone(), now))));
        let reserved = self.state.ballot(&id).unwrap().reservation.clone();
        self.write(
            (0..cluster.t())
                .map(|i| Said::Decision(cluster.decision(i, &id, &value, reserved.as_ref()))),
        );
        self.cluster = cluster.under(self.state.rules());
        id
    }

    pub(super) fn conclude(
        &mut self,
        id: &TxId,
        outcome: ChainOutcome,
    ) -> Vec<quorate_protocol::wire::SignedStatement> {
        let reserved = self.state.ballot(id).unwrap().reservation.clone().unwrap();
        let seen: Vec<_> = (0..3)
            .map(|i| {
                self.cluster
                    .observation_in_round(i, id, &reserved, outcome, 0)
            })
            .collect();
        self.write(seen.iter().cloned().map(Said::Observation));
        seen
    }
}

#[test]
fn an_open_ballot_goes_on_without_the_keys_that_have_left() {
    let mut log = log(Options::default());
    log.write(log.votes(0..2, 7));
    let (stays, stolen) = (log.votes([2], 7), log.votes(3..5, 7));
    log.certify(&log.cluster.amended(&[3], &[4], 4));
    assert_eq!(log.state.rules().epoch(), 2);
    assert!(log.write(stolen).is_empty());
    assert!(
        log.write(log.votes([2, 4], 7)).is_empty(),
        "under the new rules"
    );
    log.write(stays);
    assert_eq!(log.state(), BallotState::Submitted);
}

#[test]
fn a_ballot_fails_that_has_fewer_than_t_left() {
    let mut log = log(Options::default());
    log.write(log.votes(0..2, 7));
    log.certify(&log.cluster.amended(&[2, 3], &[4], 2));
    assert_eq!(log.state(), BallotState::Failed);
    log.now += RETENTION_MS;
    log.tell([0, 1, 4]);
    assert_eq!(log.state.collected(&tx("a")), Some(BallotState::Failed));
}

#[test]
fn new_rules_wait_for_what_has_a_nonce() {
    let mut log = log(Options::default());
    log.write(log.votes(0..3, 7));
    log.certify(&log.cluster.amended(&[], &[], 4));
    assert!(log.propose(&log.cluster.amended(&[], &[], 1)).is_empty());
    log.write(log.decisions(0..3, 7));
    assert_eq!(log.state.rules().epoch(), 1);
    log.conclude(&tx("a"), ChainOutcome::Confirmed);
    assert_eq!(log.state.rules().threshold(), 4);
}

#[test]
fn a_change_that_failed_on_the_chain_proves_no_epoch() {
    let mut log = log(Options::default().ethereum());
    let document = log.cluster.amended(&[4], &[], 3);
    let failed = log.certify(&document);
    let reverted = log.conclude(&failed, ChainOutcome::Reverted);
    let second = log.certify(&document);
    assert_eq!(
        (log.state.rules().epoch(), second.as_str()),
        (1, "rules:2:2")
    );
    let confirmed = log.conclude(&second, ChainOutcome::Confirmed);
    let (mut chain, cluster_id) = (log.state.rules().proof(), log.state.rules().cluster_id());
    assert_eq!(
        verify_rules(&chain, &cluster_id, CHAINS, &FakeVerifier)
            .unwrap()
            .len(),
        2
    );
    chain.links[1].justification = log.state.ballot(&failed).unwrap().certificate.clone();
    for observations in [Vec::new(), reverted, confirmed] {
        chain.links[1].observations = observations;
        assert!(verify_rules(&chain, &cluster_id, CHAINS, &FakeVerifier).is_err());
    }
}

#[test]
fn a_proposal_hides_nothing_and_brings_no_old_key_back() {
    let mut log = log(Options::default());
    let founders = log.state.rules().records();
    log.certify(&log.cluster.amended(&[4], &[], 3));
    let fair = log.cluster.amended(&[], &[], 4);
    let mut sly = RulesDocument::decode(&*fair).unwrap();
    sly.clock_skew_ms = 100;
    for document in [
        log.state
            .rules()
            .amended(founders, 3, log.state.rules().settings()),
        sly.encode_to_vec(),
        log.cluster.amended(&[], &[], 3),
    ] {
        assert!(log.propose(&document).is_empty());
    }
    let mut swapped = log
        .cluster
        .proposal(0, &log.cluster.amended(&[], &[], 2), log.now);
    swapped.document.clone_from(&fair);
    assert!(log.write([Said::Proposal(swapped)]).is_empty());

    assert_eq!(log.propose(&fair), ["proposed"]);
    let again = Said::Proposal(log.cluster.proposal(0, &fair, log.now));
    let other = log.cluster.vote(
        1,
        &TxId::rules(3, 1),
        rules_value(digest_of(b"other")),
        log.now,
    );
    assert!(log.write([again, Said::Vote(other)]).is_empty());
}

#[test]
fn settings_change_only_after_the_switch_and_only_for_new_ballots() {
    let mut log = log(Options::default());
    log.write(log.votes(0..2, 7));
    let mut settings = log.state.rules().settings();
    (settings.vote_timeout_ms, settings.settle_window_ms) = (90_000, 1_500);
    let document = log.cluster.amended_with(&[], &[], 3, settings);
    for i in 0..5 {
        log.start(i, 1, Some(if i == 4 { 5 } else { 6 }));
    }
    assert!(
        log.propose(&document).is_empty(),
        "one node would ignore it"
    );
    log.start(4, 2, Some(6));
    let third = log.votes([2], 7);
    log.certify(&document);
    assert_eq!(
        log.state.rules().changes_in_words(),
        "the vote timeout goes from 5 min to 90 s, the settle window goes from 0 ms to 1500 ms"
    );
    log.write(third);
    assert_eq!(
        log.state(),
        BallotState::Submitted,
        "it has no settle window"
    );
}

#[test]
fn a_removed_member_does_not_hold_back_protocol_7() {
    let mut log = log(Options::default());
    log.write(log.votes(3..5, 7));
    let third = log.votes([2], 7);
    log.certify(&log.cluster.amended(&[4], &[], 3));
    // The decision rewards the vote of the removed member.
    log.write(third);
    (0..4).for_each(|i| log.start(i, 1, Some(6)));
    assert_eq!(log.state.protocol(), 3, "stored logs must replay as before");
    assert_eq!(log.state.holding_back(6).count(), 4);
    (0..4).for_each(|i| log.start(i, 2, Some(7)));
    assert_eq!(log.state.protocol(), 7);
}

#[test]
fn each_nonce_keeps_the_call_gas_of_its_epoch() {
    let mut log = log(Options::default().ethereum());
    (0..5).for_each(|i| log.start(i, 1, Some(6)));
    let mut settings = log.state.rules().settings();
    let first = settings.call_gas;
    for call_gas in [700_001, 700_002] {
        settings.call_gas = call_gas;
        let change = log.certify(&log.cluster.amended_with(&[], &[], 3, settings));
        log.conclude(&change, ChainOutcome::Confirmed);
        log.cluster = log.cluster.under(log.state.rules());
    }
    let gas = [0, 1, 2, 3].map(|nonce| log.state.rules().at_nonce(nonce).safe().unwrap().call_gas);
    assert_eq!(gas, [first, 700_001, 700_002, 700_002]);
}
