//! Tests the switch to a newer protocol version, the reports that it brings, and clusters without a
//! chain.

use quorate_protocol::NodeId;
use quorate_protocol::statement::{
    MAX_REPORTED, MAX_STATEMENT_LEN, ObservationBody, ReportBody, parse,
};
use quorate_protocol::wire::{ChainKind, Supports};

use super::*;

impl Log {
    /// Member `i` starts, and announces a version if it is new enough to do so.
    pub(super) fn start(&mut self, i: usize, generation: u64, protocol: Option<u32>) {
        let boot = Said::Boot(self.cluster.boot(i, generation, self.now));
        let supports = protocol.map(|protocol| {
            Said::Supports(Supports {
                generation,
                protocol,
            })
        });
        let segment = self.cluster.segment(
            i,
            &self.state.head(),
            [boot].into_iter().chain(supports),
            self.now,
        );
        self.read(segment);
    }

    fn holding_back(&self) -> Vec<NodeId> {
        self.state.holding_back(4).cloned().collect()
    }

    /// Four members of whom three decide, and the ballot "a" with its reservation.
    fn reserved(options: Options, upgraded: usize) -> Self {
        let mut log = Self::new(4, 3, options.times(60_000, 0, 30_000));
        for i in 0..upgraded {
            log.start(i, 1, Some(4));
        }
        log.write(log.votes(0..3, 1));
        log
    }

    fn certified(upgraded: usize) -> Self {
        let mut log = Self::reserved(Options::default(), upgraded);
        log.write(log.decisions(0..3, 1));
        log
    }

    fn report(&self, i: usize, outcome: ChainOutcome, time_ms: u64) -> Said {
        let round = self.state.ballot(&tx("a")).unwrap().round;
        let seen = self.cluster.seen(&tx("a"), &self.reservation(), outcome);
        let observations = vec![ObservationBody { round, ..seen }];
        Said::Report(self.cluster.say(
            i,
            &ReportBody {
                time_ms,
                observations,
            },
        ))
    }

    fn reports(&self, who: std::ops::Range<usize>, outcome: ChainOutcome) -> Vec<Said> {
        who.map(|i| self.report(i, outcome, self.now)).collect()
    }

    fn wants(&self, said: Said) -> bool {
        self.state.wants(&LogMessage { said: Some(said) })
    }
}

#[test]
fn a_version_takes_effect_when_every_member_has_started_with_it() {
    let mut log = Log::new(4, 3, Options::default());
    let (third, last) = (log.cluster.node_id(2), log.cluster.node_id(3));
    for i in 0..3 {
        log.start(i, 1, Some(4));
    }
    log.start(3, 1, None);
    assert_eq!((log.state.protocol(), log.holding_back()), (3, vec![last]));
    // Each boot took one revision, and the announcements took none.
    assert_eq!(log.state.revision(), 4);
    // One member goes back to the old version, and somebody repeats its announcement.
    log.start(2, 2, None);
    let repeated = Said::Supports(Supports {
        generation: 1,
        protocol: 4,
    });
    log.read(
        log.cluster
            .segment(2, &log.state.head(), [repeated], log.now),
    );
    log.start(3, 2, Some(9));
    assert_eq!((log.state.protocol(), log.holding_back()), (3, vec![third]));
    log.start(2, 3, Some(4));
    assert_eq!((log.state.protocol(), log.holding_back()), (4, vec![]));
    log.start(2, 4, None);
    assert_eq!((log.state.protocol(), log.holding_back()), (4, vec![]));
}

#[test]
fn reports_have_no_effect_before_the_switch() {
    let mut log = Log::certified(3);
    assert!(!log.wants(log.report(0, ChainOutcome::Confirmed, log.now)));
    assert!(
        log.write(log.reports(0..4, ChainOutcome::Confirmed))
            .is_empty()
    );
    log.start(3, 1, Some(4));
    assert_eq!(log.state(), BallotState::Submitted);
    // Single observations that were under way at the switch still count.
    log.write(log.seen(0..3, ChainOutcome::Confirmed));
    assert_eq!(log.state(), BallotState::Confirmed);
}

#[test]
fn the_reports_of_t_members_conclude_as_single_observations_do() {
    for outcome in [
        ChainOutcome::Confirmed,
        ChainOutcome::Reverted,
        ChainOutcome::NonceTaken,
    ] {
        let (mut single, mut log) = (Log::certified(4), Log::certified(4));
        single.write(single.seen(0..3, outcome));
        // The same member again, and one that disagrees, do not make three.
        for (i, time_ms) in [(0, 1), (1, 1), (1, 2)] {
            assert!(log.write([log.report(i, outcome, time_ms)]).is_empty());
        }
        assert!(
            log.write([log.report(2, ChainOutcome::Cancelled, 1)])
                .is_empty()
        );
        let late = log.report(2, outcome, 2);
        log.write([log.report(3, outcome, 1)]);
        assert_eq!(
            log.entries.last().unwrap().events,
            single.entries.last().unwrap().events
        );
        assert_eq!(log.state.ballot(&tx("a")), single.state.ballot(&tx("a")));
        assert!(!log.wants(late));
    }
}

#[test]
fn a_replayed_report_neither_replaces_a_newer_one_nor_counts_in_the_next_round() {
    let mut log = Log::certified(4);
    let old = log.report(0, ChainOutcome::Reverted, log.now - 1);
    let confirmed = log.reports(0..3, ChainOutcome::Confirmed);
    log.write([
        old.clone(),
        confirmed[0].clone(),
        old.clone(),
        confirmed[1].clone(),
    ]);
    assert!(!log.wants(old));
    log.write([confirmed[2].clone()]);
    assert_eq!(log.state(), BallotState::Confirmed);
    log.write(log.reports(0..3, ChainOutcome::Undone));
    assert!(log.write(confirmed).is_empty());
    assert_eq!(log.state(), BallotState::Submitted);
}

#[test]
fn reports_confirm_nothing_before_the_certificate() {
    let mut log = Log::reserved(Options::default(), 4);
    assert!(
        log.write(log.reports(0..3, ChainOutcome::Confirmed))
            .is_empty()
    );
    log.write(log.decisions(0..3, 1));
    assert_eq!(log.state(), BallotState::Confirmed);
}

#[test]
fn the_largest_report_fits_in_a_statement_and_a_longer_one_is_refused() {
    let cluster = Cluster::new(1, 1);
    let seen = ObservationBody {
        tx_id: tx(&"x".repeat(128)),
        account: "a".repeat(128),
        nonce: u64::MAX,
        outcome: ChainOutcome::NonceTaken,
        tx_hash: vec![1; 64],
        block_number: u64::MAX,
        block_hash: vec![2; 64],
        round: u32::MAX,
    };
    for (count, is_valid) in [(0, false), (MAX_REPORTED, true), (MAX_REPORTED + 1, false)] {
        let body = ReportBody {
            time_ms: u64::MAX,
            observations: vec![seen.clone(); count],
        };
        let statement = cluster.say(0, &body).statement;
        assert!(statement.len() + 63 <= MAX_STATEMENT_LEN);
        let parsed = parse::<ReportBody>(&statement).ok().map(|(_, body)| body);
        assert_eq!(parsed, is_valid.then_some(body));
    }
}

#[test]
fn without_a_chain_the_certificate_confirms_and_no_observation_counts() {
    let mut options = Options::default();
    options.chain.set_kind(ChainKind::None);
    options.chain.confirmations = 0;
    let mut log = Log::reserved(options, 4);
    let give_up = |i| {
        log.cluster
            .act(i, OperatorActKind::GiveUp, "a", Vec::new(), log.now)
    };
    let give_up: Vec<_> = (0..4).map(give_up).map(Said::Act).collect();
    assert!(log.write(give_up).is_empty());
    for outcome in [ChainOutcome::Reverted, ChainOutcome::NonceTaken] {
        assert!(log.write(log.seen(0..4, outcome)).is_empty());
        assert!(log.write(log.reports(0..4, outcome)).is_empty());
    }
    assert!(log.write(log.decisions(0..2, 1)).is_empty());
    log.write(log.decisions(0..3, 1));
    assert_eq!(log.state(), BallotState::Confirmed);
    assert!(log.write(log.seen(0..4, ChainOutcome::Undone)).is_empty());
    assert_eq!(
        log.state.ballot(&tx("a")).unwrap().path.last().unwrap().row,
        18
    );
}
