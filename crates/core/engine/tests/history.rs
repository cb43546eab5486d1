//! Tests that no step of the engine takes longer because more payments have ended.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_engine::{Event, Wait};
use quorate_protocol::TxId;
use quorate_protocol::state::{Alarm, Archive, Archived, ListCursor, LogState};
use quorate_protocol::wire::log_message::Said;
use quorate_protocol::wire::{BallotState, ChainOutcome};
use quorate_sim::world::hand::ByHand;
use quorate_testkit::archive::MemoryArchive;
use quorate_testkit::{Cluster, FakeVerifier, NOW, Options, number, tx};

/// An archive that counts its reads.
struct Counting(Arc<dyn Archive>, AtomicUsize);

impl Counting {
    fn read(&self) -> &dyn Archive {
        self.1.fetch_add(1, Ordering::Relaxed);
        &*self.0
    }
}

impl Archive for Counting {
    fn ballot(&self, tx_id: &TxId) -> Option<Archived> {
        self.read().ballot(tx_id)
    }
    fn reserved_for(&self, nonce: u64) -> Option<TxId> {
        self.read().reserved_for(nonce)
    }
    fn next_alarm_ms(&self, after_ms: u64) -> Option<u64> {
        self.read().next_alarm_ms(after_ms)
    }
    fn alarms(&self, after: Option<&Alarm>, until_ms: u64, limit: usize) -> Vec<Alarm> {
        self.read().alarms(after, until_ms, limit)
    }
    fn list(&self, of: BallotState, after: Option<&ListCursor>, limit: usize) -> Vec<ListCursor> {
        self.read().list(of, after, limit)
    }
    fn is_damaged(&self, tx_id: &TxId) {
        self.0.is_damaged(tx_id);
    }
}

fn alone() -> Cluster {
    Cluster::with(1, 1, Options::default().times(300_000, 0, 30_000))
}

/// How often `work` reads the archive when one payment waits and so many later ones are confirmed.
fn reads_with(later: usize) -> usize {
    let cluster = alone();
    let mut state = LogState::new(cluster.rules().clone());
    let write = |state: &mut LogState, said| {
        let head = Said::Head(cluster.head(0, &state.head(), NOW));
        let segment = cluster.segment(0, &state.head(), [head, said], NOW);
        state.apply_segment(&segment, &FakeVerifier);
    };
    for at in 0..=later {
        let id = tx(&format!("tx-{at}"));
        write(&mut state, Said::Vote(cluster.vote(0, &id, number(1), NOW)));
        let reserved = state.ballot(&id).unwrap().reservation.clone().unwrap();
        let decision = cluster.decision(0, &id, &number(1), Some(&reserved));
        write(&mut state, Said::Decision(decision));
        if at > 0 {
            let seen = cluster.observation_in_round(0, &id, &reserved, ChainOutcome::Confirmed, 0);
            write(&mut state, Said::Observation(seen));
        }
    }
    assert_eq!(state.unfinished().count(), 1);
    let snapshot = state.snapshot(0);
    let archive = Arc::new(Counting(
        MemoryArchive::default().store(&snapshot),
        0.into(),
    ));
    let state = LogState::restore(&snapshot.state, cluster.rules(), archive.clone()).unwrap();
    assert_eq!(state.work().items.len(), 1);
    archive.1.load(Ordering::Relaxed)
}

#[test]
fn a_waiting_payment_makes_a_node_read_none_of_the_later_ones() {
    assert_eq!(reads_with(50), reads_with(0));
}

#[test]
fn a_new_limit_counts_a_long_history_in_steps() {
    let mut world = ByHand::new(alone());
    for step in 0..6 {
        let ids = (0..50).map(|at| tx(&format!("tx-{step}-{at}")));
        for id in ids.clone() {
            world.submit(0, &id, number(1), Wait::Recorded);
        }
        for id in ids {
            world.until(|it| it.state(&id) == Some(BallotState::Confirmed));
        }
    }
    world.run(1_000);
    let mut policy = crate::policy::limited();
    policy.limits[0].most = 1_000;
    world.set_policy(0, policy);
    world.feed(0, Event::Tick);
    assert!(world.engine(0).usages().is_empty());
    world.until(|it| !it.engine(0).usages().is_empty());
    assert_eq!(world.engine(0).usages()[0].paid(world.wall()), 300);
}
