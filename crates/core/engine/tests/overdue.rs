//! Tests a cluster that was down while very many finished ballots became overdue.

use quorate_engine::{Event, Wait};
use quorate_protocol::state::{BALLOTS_IN_A_STEP, RETENTION_MS};
use quorate_protocol::wire::BallotState;
use quorate_sim::world::hand::ByHand;
use quorate_testkit::{Cluster, Options, number, tx};

#[test]
fn an_idle_cluster_drains_its_overdue_ballots_and_a_late_node_follows_in_steps() {
    let options = Options::default().times(300_000, 0, 30_000);
    let mut world = ByHand::new(Cluster::with(3, 2, options));
    world.kill(2);
    for step in 0..12 {
        let ids = (0..BALLOTS_IN_A_STEP / 4).map(|i| tx(&format!("tx-{step}-{i}")));
        for id in ids.clone() {
            world.submit(0, &id, number(1), Wait::Recorded);
            world.submit(1, &id, number(1), Wait::Recorded);
        }
        for id in ids {
            world.until(|w| w.state(&id) == Some(BallotState::Confirmed));
        }
    }
    (0..2).for_each(|i| world.kill(i));
    world.run(RETENTION_MS + 1_000);
    (0..2).for_each(|i| world.start(i));
    world.connect(0, 1);
    world.until(|w| w.log().has_overdue());
    world.run(1_000);
    assert_eq!(world.log().ballots().count(), 0);
    let segments = world.segments().to_vec();
    world.run(5_000);
    assert_eq!(world.segments().len(), segments.len());

    world.start(2);
    world.feed(2, Event::Segments { from: 1, segments });
    assert!(world.engine(2).state().has_overdue());
}
